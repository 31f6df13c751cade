//! Properties for all texts: the tree has the text of the file, nothing panics, and the formatter
//! only changes whitespace and commas.
#![allow(clippy::disallowed_methods, clippy::unwrap_used)]

use kit_lang::{
    NodeOrToken, Parse, SourceId, SyntaxKind, decode, format, format_parsed, format_within, parse,
};
use proptest::prelude::*;

/// Parts of random texts that are similar to Kit.
const PIECES: &[&str] = &[
    "use ",
    "param ",
    "let ",
    "type ",
    "fn ",
    "cluster ",
    "resource ",
    "group ",
    "component ",
    "metadata ",
    "moved ",
    " -> ",
    "require ",
    "output ",
    "test ",
    "extern resource ",
    "extern role ",
    "member ",
    "for ",
    "in ",
    "if ",
    "then ",
    "else ",
    "where ",
    "with ",
    "match ",
    "live ",
    "mutable ",
    "ambient ",
    "true",
    "false",
    "none",
    "x",
    "y",
    "it",
    "Foo",
    "aws.Machine",
    "list<",
    ">",
    "{",
    "}",
    "(",
    ")",
    "[",
    "]",
    "=",
    "==",
    "=>",
    ":",
    ",",
    ".",
    "..=",
    "?",
    "??",
    "|",
    "||",
    "&&",
    "!",
    "!=",
    "+",
    "-",
    "*",
    "<",
    "<=",
    "\"",
    "${",
    "\\",
    "sh\"\"\"",
    "\"\"\"",
    "1",
    "20GiB",
    "10GB",
    "10.0.0.0/16",
    "fd00::1",
    "25%",
    "\n",
    "\n",
    "\n",
    " ",
    " ",
    "  ",
    "\r\n",
    "\t",
    "# c\n",
    "## d\n",
    "@",
    "é",
    ";",
    "//",
    "'",
    "a = 1\n",
    "x = { y = 1 }",
];

/// Valid files. The tests damage them.
const FILES: &[&str] = &[
    include_str!("../../examples/swarm-aws.kit"),
    include_str!("../../stdlib/std/swarm.kit"),
    include_str!("syntax.kit"),
];

fn nearly_kit() -> impl Strategy<Value = String> {
    prop::collection::vec(prop::sample::select(PIECES), 0..60).prop_map(|pieces| pieces.concat())
}

fn damaged_kit() -> impl Strategy<Value = String> {
    damaged(prop::sample::select(FILES))
}

/// Damages single declarations, because breaking long lines parses a text several times.
fn damaged_declaration() -> impl Strategy<Value = String> {
    let parts: Vec<&str> = FILES.iter().flat_map(|file| file.split("\n\n")).collect();
    damaged(prop::sample::select(parts))
}

fn damaged(file: impl Strategy<Value = &'static str>) -> impl Strategy<Value = String> {
    let piece = prop::sample::select(PIECES);
    (file, any::<prop::sample::Index>(), 0usize..12, piece).prop_map(|(file, at, cut, piece)| {
        let places: Vec<usize> = file.char_indices().map(|(place, _)| place).collect();
        let from = at.index(places.len());
        let to = (from + cut).min(places.len() - 1);
        format!("{}{piece}{}", &file[..places[from]], &file[places[to]..])
    })
}

/// Returns the tokens without trivia and commas. Line breaks can replace commas.
fn meaning(parsed: &Parse) -> Vec<(SyntaxKind, String)> {
    tokens(parsed, |kind| {
        !kind.is_trivia() && kind != SyntaxKind::COMMA
    })
}

fn comments(parsed: &Parse) -> Vec<(SyntaxKind, String)> {
    tokens(parsed, SyntaxKind::is_comment)
        .into_iter()
        .map(|(kind, text)| (kind, text.trim_end().to_owned()))
        .collect()
}

fn tokens(parsed: &Parse, wanted: impl Fn(SyntaxKind) -> bool) -> Vec<(SyntaxKind, String)> {
    parsed
        .syntax()
        .descendants_with_tokens()
        .filter_map(NodeOrToken::into_token)
        .filter(|token| wanted(token.kind()))
        .map(|token| (token.kind(), token.text().to_owned()))
        .collect()
}

#[track_caller]
fn check_text(text: &str) {
    check_parsed(&parse(text), text);
}

#[track_caller]
fn check_parsed(parsed: &Parse, text: &str) {
    assert_eq!(parsed.syntax().text(), text);
    for found in parsed.diagnostics(SourceId(0)) {
        assert!(
            found.span.start <= found.span.end && found.span.end as usize <= text.len(),
            "{found:?} in {text:?}"
        );
        for place in [found.span.start, found.span.end] {
            assert!(
                text.is_char_boundary(place as usize),
                "{found:?} in {text:?}"
            );
        }
    }
    // Parses the text only once, because these tests are slow.
    match format_parsed(parsed, text) {
        Err(errors) => assert!(parsed.has_errors() && !errors.is_empty()),
        Ok(once) => {
            assert!(!parsed.has_errors());
            if once == text {
                return;
            }
            let formatted = parse(&once);
            let twice = format_parsed(&formatted, &once)
                .unwrap_or_else(|errors| panic!("{text:?} became {once:?}: {errors:?}"));
            assert_eq!(once, twice, "formatting is not idempotent for {text:?}");
            assert_eq!(meaning(parsed), meaning(&formatted), "of {text:?}");
            assert_eq!(comments(parsed), comments(&formatted), "of {text:?}");
        }
    }
}

/// Checks the same properties with a small line length, which breaks most brackets.
#[track_caller]
fn check_format(parsed: &Parse, text: &str, width: usize) {
    let once = format_within(parsed, text, width).unwrap();
    // The second run would have the same input.
    if once == text {
        return;
    }
    let formatted = parse(&once);
    let twice = format_within(&formatted, &once, width)
        .unwrap_or_else(|errors| panic!("{text:?} became {once:?}: {errors:?}"));
    assert_eq!(
        once, twice,
        "formatting with {width} characters is not idempotent for {text:?}"
    );
    assert_eq!(
        meaning(parsed),
        meaning(&formatted),
        "within {width}, of {text:?}"
    );
    assert_eq!(
        comments(parsed),
        comments(&formatted),
        "within {width}, of {text:?}"
    );
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_bytes(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        check_text(&decode(&bytes, SourceId(0)).0);
    }

    #[test]
    fn any_text(text in "\\PC*") {
        check_text(&text);
    }

    /// Valid and invalid numbers, addresses and units.
    #[test]
    fn any_literal(text in "[0-9]{1,3}([.:][0-9]{0,3}){0,8}(/[0-9]{0,3})?|[0-9]([0-9a-f.:/%x_-]|GiB|ms|min){0,16}") {
        check_text(&format!("let a = {text}\n"));
    }

    #[test]
    fn pieces(text in nearly_kit(), width in 1usize..100) {
        let parsed = parse(&text);
        check_parsed(&parsed, &text);
        if !parsed.has_errors() {
            check_format(&parsed, &text, width);
        }
    }

    #[test]
    fn damaged_files(text in damaged_kit()) {
        check_text(&text);
    }

    #[test]
    fn any_room(text in damaged_declaration(), width in 1usize..100) {
        let parsed = parse(&text);
        if !parsed.has_errors() {
            check_format(&parsed, &text, width);
        }
    }
}

#[test]
fn cuts_of_a_file() {
    for file in FILES {
        let declarations = parse(file).syntax().children();
        let starts =
            Vec::from_iter(declarations.map(|node| usize::from(node.text_range().start())));
        // Every 13th character, to cut all kinds of tokens.
        for (at, _) in file.char_indices().step_by(13) {
            // The complete declarations before the cut one do not affect it.
            let start = starts
                .iter()
                .copied()
                .rfind(|start| *start < at)
                .unwrap_or(0);
            let parsed = parse(&file[start..at]);
            assert_eq!(parsed.syntax().text().len(), rowan_size(at - start));
        }
    }
}

fn rowan_size(at: usize) -> kit_lang::TextSize {
    kit_lang::TextSize::try_from(at).unwrap()
}

#[test]
fn formatting_is_idempotent() {
    for file in FILES {
        assert_eq!(format(file).as_deref(), Ok(*file));
        check_text(file);
        let parsed = parse(file);
        for width in [1, 20, 40, 60, 80, 99] {
            check_format(&parsed, file, width);
        }
        // Single declarations, because breaking long lines parses a text several times.
        for part in file.split("\n\n") {
            let parsed = parse(part);
            if parsed.has_errors() {
                continue;
            }
            for width in 1..100 {
                check_format(&parsed, part, width);
            }
        }
    }
}

/// Comments and blank lines between any two tokens are kept, or give an error.
#[test]
fn comments_between_tokens_are_kept() {
    let mut kept = 0;
    // Single declarations, because each position is tested with a new text.
    for part in FILES
        .iter()
        .flat_map(|file| file.split("\n\n"))
        .filter(|part| format(part).is_ok())
    {
        let tokens = parse(part)
            .syntax()
            .descendants_with_tokens()
            .filter_map(NodeOrToken::into_token);
        // Every third token, which covers all kinds.
        for at in tokens
            .map(|token| usize::from(token.text_range().end()))
            .step_by(3)
        {
            for between in [" # so\n", "\n# so\n", " # so\n\n"] {
                let text = format!("{}{between}{}", &part[..at], &part[at..]);
                let parsed = parse(&text);
                if !parsed.has_errors() {
                    kept += 1;
                    check_parsed(&parsed, &text);
                    if kept % 4 == 0 {
                        check_format(&parsed, &text, 20);
                    }
                }
            }
        }
    }
    assert!(kept > 500, "only {kept} texts are valid");
}
