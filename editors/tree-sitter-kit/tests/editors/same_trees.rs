//! Compares the tree-sitter grammar with the compiler's parser: the same tree for every valid text
//! in the repository, and an error for every text with a syntax error.

use crate::texts::{self, Text};
use kit_lang::{NodeOrToken, SyntaxKind, SyntaxNode};

/// A node or token: name, start and end.
type Piece = (String, usize, usize);

fn parse(text: &str) -> tree_sitter::Tree {
    let mut parser = tree_sitter::Parser::new();
    parser
        .set_language(&tree_sitter_kit::LANGUAGE.into())
        .expect("a grammar of a version that is known");
    parser.parse(text, None).expect("no time limit was set")
}

/// The tree-sitter name of a compiler node. `None` if tree-sitter has no such node, because it
/// would contain only one token.
fn node_name(kind: SyntaxKind) -> Option<String> {
    use SyntaxKind::*;
    let name = format!("{kind:?}").to_lowercase();
    Some(match kind {
        LITERAL_EXPR => return None,
        TYPE_DECL => "type_declaration".to_owned(),
        USE | PARAM | LET | FN | CLUSTER | RESOURCE | GROUP | COMPONENT | METADATA | OUTPUT
        | MOVED | TEST => {
            format!("{name}_declaration")
        }
        _ => name,
    })
}

/// The tree-sitter name of a token. Keywords and punctuation are named by their text.
fn token_name(kind: SyntaxKind, text: &str) -> String {
    use SyntaxKind::*;
    match kind {
        IDENT if text == "as" => "as".to_owned(),
        IDENT => "identifier".to_owned(),
        TYPE_IDENT => "type_identifier".to_owned(),
        INT => "integer".to_owned(),
        MODULE_PATH | ADDRESS | IP | CIDR | BYTES | DURATION | PERCENT | STRING_TEXT
        | SCRIPT_TEXT | COMMENT | DOC_COMMENT => format!("{kind:?}").to_lowercase(),
        _ => text.to_owned(),
    }
}

fn pieces_of_compiler(node: &SyntaxNode, into: &mut Vec<Piece>) {
    let range = node.text_range();
    // The range of the root node differs: only the compiler includes surrounding whitespace.
    if let Some(name) = node_name(node.kind()).filter(|name| name != "file") {
        into.push((name, range.start().into(), range.end().into()));
    }
    for child in node.children_with_tokens() {
        match child {
            NodeOrToken::Node(node) => pieces_of_compiler(&node, into),
            NodeOrToken::Token(token) => {
                if !matches!(token.kind(), SyntaxKind::WHITESPACE | SyntaxKind::NEWLINE) {
                    let range = token.text_range();
                    into.push((
                        token_name(token.kind(), token.text()),
                        range.start().into(),
                        range.end().into(),
                    ));
                }
            }
        }
    }
}

fn pieces_of_editor(node: tree_sitter::Node<'_>, into: &mut Vec<Piece>) {
    let (start, end) = (node.start_byte(), node.end_byte());
    match node.kind() {
        // The compiler has no separate tokens for escapes: merge them with the text.
        "string_text" | "escape" => match into.last_mut() {
            Some((name, _, last)) if name == "string_text" && *last == start => *last = end,
            _ => into.push(("string_text".to_owned(), start, end)),
        },
        "file" => {}
        kind => into.push((kind.to_owned(), start, end)),
    }
    let mut cursor = node.walk();
    for child in node.children(&mut cursor) {
        pieces_of_editor(child, into);
    }
}

/// Separates comments from the other nodes. The two grammars may attach a comment at the edge of a
/// node differently.
fn rows(mut pieces: Vec<Piece>) -> (Vec<Piece>, Vec<Piece>) {
    pieces.retain(|(_, start, end)| start < end);
    pieces
        .into_iter()
        .partition(|(name, ..)| !name.ends_with("comment"))
}

/// The start of a text, for messages.
fn beginning(text: &str) -> String {
    text.chars().take(40).collect()
}

fn compare(text: &Text) -> Result<(), String> {
    let tree = parse(&text.text);
    let root = tree.root_node();
    let parsed = kit_lang::parse(&text.text);
    if parsed.has_errors() {
        return Err("the compiler finds an error in it".to_owned());
    }
    if root.has_error() {
        return Err(format!(
            "the editors' grammar finds an error where the compiler finds none: {}",
            root.to_sexp()
        ));
    }
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    pieces_of_compiler(&parsed.syntax(), &mut ours);
    pieces_of_editor(root, &mut theirs);
    let ((ours, our_comments), (theirs, their_comments)) = (rows(ours), rows(theirs));
    for (our, their) in ours
        .iter()
        .zip(&theirs)
        .chain(our_comments.iter().zip(&their_comments))
    {
        if our != their {
            return Err(format!(
                "the compiler has {our:?} {:?}, the editors' grammar {their:?} {:?}",
                beginning(&text.text[our.1..our.2]),
                beginning(&text.text[their.1..their.2])
            ));
        }
    }
    if ours.len() != theirs.len() || our_comments.len() != their_comments.len() {
        return Err("one tree has more pieces than the other".to_owned());
    }
    Ok(())
}

#[test]
fn valid_texts_have_equal_trees() {
    let texts = texts::all();
    let (right, _): (Vec<_>, Vec<_>) = texts
        .iter()
        .partition(|text| !kit_lang::parse(&text.text).has_errors());
    assert!(right.len() > 300, "only {} right texts", right.len());
    let wrong: Vec<String> = right
        .iter()
        // A role in lower case is an error for both, but the compiler finds it after parsing.
        .filter(|text| !text.text.contains("expected a role, found the module"))
        .filter_map(|text| {
            compare(text)
                .err()
                .map(|why| format!("{}: {why}", text.name))
        })
        .collect();
    assert!(
        wrong.is_empty(),
        "{} of {}:\n{}",
        wrong.len(),
        right.len(),
        wrong.join("\n")
    );
}

/// Errors that tree-sitter does not detect: the compiler finds them after parsing.
const NOT_DETECTED: &[&str] = &[
    "KIT1006", // IP address with a part above 255
    "KIT1007", // host bits
    "KIT1008", // number too large
    "KIT1009", // nesting too deep
    "KIT1017", // wrong case of the first letter of a name
    "KIT1018", // chained comparisons
];

/// Invalid texts that tree-sitter accepts: file name or a part of the text, and the reason.
const ACCEPTED: &[(&str, &str)] = &[
    (
        "tests/wrong/syntax-keyword-as-name.kit",
        "`let for = 4`: without reserved words, `for` is a name where no keyword is valid",
    ),
    (
        "group workers: swarm.Worker\n{\n",
        "a `{` on its own line: the compiler checks this after parsing",
    ),
];

#[test]
fn syntax_errors_are_errors_in_tree_sitter() {
    let (mut seen, mut taken) = (0, Vec::new());
    for text in texts::all() {
        let parsed = kit_lang::parse(&text.text);
        let taken_anyway = ACCEPTED
            .iter()
            .any(|(which, _)| *which == text.name || text.text.contains(which));
        let codes: Vec<String> = parsed
            .diagnostics(kit_lang::SourceId::default())
            .iter()
            .map(|found| found.code.to_string())
            .filter(|code| !NOT_DETECTED.contains(&code.as_str()))
            .collect();
        if codes.is_empty() {
            continue;
        }
        seen += 1;
        if parse(&text.text).root_node().has_error() == taken_anyway {
            taken.push(format!("{}: {}", text.name, codes.join(" ")));
        }
    }
    assert!(seen > 50, "only {seen} wrong texts");
    assert!(
        taken.is_empty(),
        "{} of {seen}:\n{}",
        taken.len(),
        taken.join("\n")
    );
}

#[test]
fn syntax_error_keeps_other_declarations() {
    let text =
        "param a: int\n\nlet b = = 3\n\ngroup g: swarm.Worker {\n  count = 3\n}\n\noutput c = a\n";
    let tree = parse(text);
    let mut pieces = Vec::new();
    pieces_of_editor(tree.root_node(), &mut pieces);
    for name in [
        "param_declaration",
        "group_declaration",
        "output_declaration",
    ] {
        assert!(
            pieces.iter().any(|(kind, ..)| kind == name),
            "{name}: {}",
            tree.root_node().to_sexp()
        );
    }
}
