//! Time and stack limits of the parser for large, deeply nested and invalid texts.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::unwrap_used
)]

use std::num::NonZeroUsize;
use std::time::{Duration, Instant};

use kit_lang::ast::AstNode as _;
use kit_lang::{MAX_DEPTH, MAX_DIAGNOSTICS, SourceId, format, parse};

/// Maximum number of grammar rules that pest may call for a text of about 100 KB. A linear parser
/// needs up to fifty calls per byte, and one with repeated backtracking thousands. Calls are
/// counted because the time depends on other tests.
const MAX_CALLS: NonZeroUsize = NonZeroUsize::new(20_000_000).unwrap();

/// Time limit for parsing and error messages. All texts take less than a second in a debug build;
/// with quadratic time they would take minutes.
const LIMIT: Duration = Duration::from_secs(30);

#[track_caller]
fn quick(what: &str, text: &str) {
    // The limit applies to all tests of this process.
    pest::set_call_limit(Some(MAX_CALLS));
    let start = Instant::now();
    let parsed = parse(text);
    let found = parsed.diagnostics(SourceId(0));
    let took = start.elapsed();
    assert!(took < LIMIT, "{what}: {took:?}");
    assert_eq!(parsed.syntax().text(), text);
    assert!(found.len() <= MAX_DIAGNOSTICS);
    // Without remaining calls, the parser rejects the whole text.
    let refused = found
        .first()
        .is_some_and(|error| error.code.as_str() == "KIT1009" && error.span.start == 0);
    assert!(!refused, "{what}: more than {MAX_CALLS} calls");
}

/// All nested constructs, with the text that opens and closes them.
const NESTS: &[(&str, &str, &str)] = &[
    ("lists", "[", "]"),
    ("parentheses", "(", ")"),
    ("records", "{ a = ", " }"),
    ("records on lines", "{\n a = ", "\n}"),
    ("calls", "f(", ")"),
    ("indexes", "a[", "]"),
    ("interpolations", "\"${", "}\""),
    ("comprehensions", "[for x in xs { ", " }]"),
    ("conditional elements", "[if c { ", " }]"),
    ("constructions", "A { b = ", " }"),
    ("with", "a with { b = ", " }"),
    ("matches", "match a { _ => ", " }"),
    ("scrutinees", "match (", ") { _ => 1 }"),
    ("mixed", "[{ a = (f(", ")) }]"),
];

/// Texts that are nested more deeply than the count of brackets shows. pest's stack limit, which
/// needs its feature `std`, rejects them.
#[test]
fn hidden_nesting_is_rejected() {
    for (what, before, line) in [
        (
            "a line that begins as a declaration does",
            "let x = ",
            format!("{}\nlet in ", "[".repeat(60)),
        ),
        (
            "components on one line",
            "",
            format!("{}\nlet a = 1, ", "component a { ".repeat(60)),
        ),
        ("a comment that is none", "let x = ", "[\"${#\",".to_owned()),
    ] {
        let text = format!("{before}{}", line.repeat(200_000 / line.len()));
        let parsed = parse(&text);
        assert!(parsed.has_errors(), "{what}");
        assert_eq!(parsed.syntax().text(), text.as_str(), "{what}");
    }
}

#[track_caller]
fn read(text: &str) {
    let parsed = parse(text);
    assert_eq!(parsed.file().syntax().text(), text);
    let _ = parsed.diagnostics(SourceId(0));
}

/// Incomplete texts, as an editor sends them.
#[test]
fn incomplete_texts_are_parsed() {
    let whole = include_str!("syntax.kit");
    for end in (0..whole.len())
        .filter(|end| whole.is_char_boundary(*end))
        .step_by(7)
    {
        read(&whole[..end]);
    }
    for half in [
        "sh\"\"\"z.o",
        "\"\"\"z.o",
        "sh \"\"\"z.o",
        "bash\"\"\"z.o",
        "\"z.o",
        "\"${z.o",
        "z.o # hi",
        "<<X\nz.o",
    ] {
        for before in ["", "[", "{ a = ", "(", "[{ a = f(", "{\n  a = "] {
            for after in ["", "\n", "\n}\n", "\nfor sh\"\"\"(.", "\nlet b = 1\n"] {
                read(&format!("let a = {before}{half}{after}"));
            }
        }
    }
}

#[test]
fn deeply_nested_brackets_are_fast() {
    for (what, open, close) in NESTS {
        quick(
            what,
            &format!("let x = {}1{}\n", open.repeat(1_000), close.repeat(1_000)),
        );
        quick(what, &format!("let x = {}\n", open.repeat(200)));
        quick(what, &format!("let x = {}\nlet y = 1\n", open.repeat(50)));
        quick(what, &format!("let x = 1{}\n", close.repeat(200)));
    }
    for (open, close) in [("list<", ">"), ("{ a: ", " }"), ("(", ")")] {
        quick(
            open,
            &format!(
                "type X = {}int{}\n",
                open.repeat(1_000),
                close.repeat(1_000)
            ),
        );
        quick(open, &format!("type X = {}\n", open.repeat(60)));
    }
    for open in [
        "group a: B {\n",
        "component A {\n",
        "metadata a { b {\n",
        "cluster { if a {\n",
        "for x in {",
        "member a {",
    ] {
        quick(open, &open.repeat(200));
        quick(open, &open.repeat(20));
    }
}

#[test]
fn long_chains_are_fast() {
    for piece in [
        "1 + ",
        "!",
        "-",
        "if a then ",
        "if a then b else ",
        "if ",
        "a.",
        "a ?? ",
        "a == ",
        "else ",
        "then ",
        "match ",
        "a with {} with {} ",
    ] {
        quick(piece, &format!("let x = {}1\n", piece.repeat(5_000)));
    }
    quick(
        "quotes after words",
        &format!("let x = [{}]\n", "a\"x\", ".repeat(2_000)),
    );
    quick(
        "unclosed strings",
        &format!("let x = [{}\n", "\"a } ) ] ".repeat(2_001)),
    );
    quick(
        "unclosed strings on lines",
        &format!("let x = [\n{}]\n", "  \"a } ) ], b\n".repeat(2_000)),
    );
    quick(
        "heredocs on a line",
        &format!("let x = {{ {}}}\n", "a = <<X, ".repeat(6_000)),
    );
    quick(
        "heredocs",
        &format!("let x = {{\n{}}}\n", "  , a = <<X\n  b\n".repeat(5_000)),
    );
    quick("optional", &format!("type X = int{}\n", "?".repeat(5_000)));
    quick(
        "union",
        &format!("type X = int{}\n", " | int".repeat(5_000)),
    );
    quick(
        "continuations",
        &format!("let x = a{}\n", "\n.b".repeat(5_000)),
    );
    quick("comments", &format!("let x = (a{}", "\n# c".repeat(5_000)));
}

#[test]
fn maximum_depth_is_parsed() {
    for (what, open, close) in NESTS {
        // Some constructs open two brackets, and the string of an interpolation also counts.
        for depth in [MAX_DEPTH / 4, MAX_DEPTH / 2, MAX_DEPTH] {
            let text = format!("let x = {}1{}\n", open.repeat(depth), close.repeat(depth));
            let parsed = parse(&text);
            assert_eq!(parsed.syntax().text(), text.as_str());
            if depth <= MAX_DEPTH / 4 {
                assert!(
                    !parsed.has_errors(),
                    "{what}: {:?}",
                    parsed.diagnostics(SourceId(0))
                );
            }
            let _ = format(&text);
        }
    }
}

#[test]
fn long_operator_chains_are_rejected() {
    let row = |n: usize| format!("let x = 1{}\n", " + 1".repeat(n));
    assert!(!parse(&row(200)).has_errors());
    let refused = parse(&row(2_000)).diagnostics(SourceId(0));
    assert_eq!(refused.len(), 1);
    assert_eq!(refused[0].code.as_str(), "KIT1009");
}

/// Only `sh` before three quotes begins a script. Other words must not hide the following text.
#[test]
fn only_sh_begins_a_script() {
    for word in ["fish", "_sh", "sh_sh", "1sh", "Ash"] {
        for line in [
            format!("let a = {word}\"\"\""),
            format!("{word}\"\"\""),
            format!("let a = [{word}\"\"\""),
        ] {
            let parsed = parse(&format!("{line}\nlet b = 1\n"));
            assert!(
                parsed
                    .file()
                    .declarations()
                    .any(|decl| decl.syntax().text() == "let b = 1"),
                "{line}"
            );
            let deep = parse(&format!("{line}\n{}\n", "(".repeat(1_000))).diagnostics(SourceId(0));
            assert_eq!(deep.len(), 1, "{line}");
            assert!(
                deep[0].code.as_str() == "KIT1009" && deep[0].span.start as usize > line.len(),
                "{line}: {deep:?}"
            );
        }
    }
    let script = format!("let a = [sh\"\"\"\n{}\n\"\"\"]\n", "(".repeat(1_000));
    assert!(!parse(&script).has_errors());
}

/// Regression test from fuzzing: quotes on a later line were taken for those of a script that had
/// ended.
#[test]
fn quotes_after_an_invalid_script() {
    let text = "ah\"\"\"l\nl=\"\"\"\"\"\"";
    assert_eq!(parse(text).syntax().text(), text);
}

/// Alternatives of the grammar must not parse nested text twice at each depth.
#[test]
fn nested_errors_are_parsed_once() {
    for (what, open, close) in [
        (
            "arms without a comma",
            "match a { 1 => 1 \"${",
            "}\" => 2 }",
        ),
        ("values below a colon", "{\n a:\n f(", ") b\n}"),
        (
            "multi-line values below a colon",
            "{\n a:\n b\n + f(",
            ") c\n}",
        ),
    ] {
        let depth = MAX_DEPTH / 3;
        quick(
            what,
            &format!("let x = {}1{}\n", open.repeat(depth), close.repeat(depth)),
        );
    }
}

#[test]
fn invalid_lines_are_fast() {
    quick("words", &"lorem ipsum dolor sit amet\n".repeat(5_000));
    quick("marks", &"@@ ;; }} ]] )) '' ??\n".repeat(5_000));
    quick("units", &"let a = 10GB\n".repeat(5_000));
    quick(
        "fields",
        &format!("cluster {{\n{}}}\n", "  a: 1GB\n".repeat(5_000)),
    );
    quick("open braces", &"resource a = B {\n".repeat(5_000));
    quick("open strings", &"let a = \"b\n".repeat(5_000));
    quick("open interpolations", &"let a = \"${b\n".repeat(5_000));
    let parsed = parse(&"let a = 10GB\n".repeat(5_000));
    assert_eq!(parsed.error_count(), 5_000);
    assert_eq!(parsed.diagnostics(SourceId(0)).len(), MAX_DIAGNOSTICS);
}
