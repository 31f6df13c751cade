//! Runs the examples in `test/corpus`. They have the format of `tree-sitter test`, but do not need
//! that program.

use std::fs;
use std::path::Path;

/// Minimum length of separator lines: `===` around the name of an example, `---` between its text
/// and tree.
const RULE: usize = 20;

struct Example {
    name: String,
    text: String,
    tree: String,
}

fn is_rule(line: &str, sign: char) -> bool {
    line.len() >= RULE && line.chars().all(|c| c == sign)
}

fn examples(file: &str) -> Vec<Example> {
    let mut examples: Vec<Example> = Vec::new();
    let mut lines = file.lines().peekable();
    let mut in_tree = false;
    while let Some(line) = lines.next() {
        if is_rule(line, '=') {
            let name = lines.next().unwrap_or_default().to_owned();
            assert!(
                lines.next().is_some_and(|line| is_rule(line, '=')),
                "{name}: no rule below the name"
            );
            examples.push(Example {
                name,
                text: String::new(),
                tree: String::new(),
            });
            in_tree = false;
            continue;
        }
        let Some(example) = examples.last_mut() else {
            continue;
        };
        if is_rule(line, '-') {
            in_tree = true;
        } else if in_tree {
            example.tree.push_str(line.trim());
            example.tree.push(' ');
        } else {
            example.text.push_str(line);
            example.text.push('\n');
        }
    }
    examples
}

/// Formats a tree as an S-expression of its named nodes.
fn tree(node: tree_sitter::Node<'_>) -> String {
    let mut cursor = node.walk();
    let inner: Vec<String> = node.named_children(&mut cursor).map(tree).collect();
    let kind = if node.is_missing() {
        format!("MISSING {}", node.kind())
    } else {
        node.kind().to_owned()
    };
    if inner.is_empty() {
        format!("({kind})")
    } else {
        format!("({kind} {})", inner.join(" "))
    }
}

#[test]
fn corpus_trees() {
    let mut parser = tree_sitter::Parser::new();
    parser
        .set_language(&tree_sitter_kit::LANGUAGE.into())
        .expect("a grammar of a version that is known");
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("test/corpus");
    let mut seen = 0;
    for entry in fs::read_dir(directory).expect("the corpus") {
        let file = fs::read_to_string(entry.expect("an entry").path()).expect("a text");
        for example in examples(&file) {
            let parsed = parser
                .parse(example.text.trim_start_matches('\n'), None)
                .expect("no time limit was set");
            assert_eq!(
                tree(parsed.root_node()),
                example.tree.trim(),
                "{}",
                example.name
            );
            seen += 1;
        }
    }
    assert!(seen >= 20, "only {seen} examples");
}
