//! Tests of the tree-sitter queries, and golden files with the highlighting of each example.
//! `KIT_UPDATE=1` updates them.

use std::fmt::Write as _;

use tree_sitter::{Parser, Query, QueryCursor, StreamingIterator as _};
use tree_sitter_highlight::{HighlightConfiguration, HighlightEvent, Highlighter};

use crate::texts;

#[path = "../../../../tests/support/golden.rs"]
mod golden;

const QUERIES: [(&str, &str); 5] = [
    ("highlights", tree_sitter_kit::HIGHLIGHTS_QUERY),
    ("locals", tree_sitter_kit::LOCALS_QUERY),
    ("injections", tree_sitter_kit::INJECTIONS_QUERY),
    ("folds", tree_sitter_kit::FOLDS_QUERY),
    ("indents", tree_sitter_kit::INDENTS_QUERY),
];

fn language() -> tree_sitter::Language {
    tree_sitter_kit::LANGUAGE.into()
}

/// All captures of a query: capture name and text.
fn captures(query: &str, text: &str) -> Vec<(String, String)> {
    let query = Query::new(&language(), query).expect("a query");
    let mut parser = Parser::new();
    parser
        .set_language(&language())
        .expect("a grammar of a version that is known");
    let tree = parser.parse(text, None).expect("no time limit was set");
    let mut cursor = QueryCursor::new();
    let mut found = Vec::new();
    let mut matches = cursor.matches(&query, tree.root_node(), text.as_bytes());
    while let Some(one) = matches.next() {
        for capture in one.captures() {
            let name = query.capture_names()[capture.index as usize].to_owned();
            found.push((name, text[capture.node.byte_range()].to_owned()));
        }
    }
    found
}

#[test]
fn queries_are_valid() {
    for (name, query) in QUERIES {
        if let Err(why) = Query::new(&language(), query) {
            panic!("{name}: {why}");
        }
    }
}

/// The text with highlight names: `‹keyword:let› ‹variable:a› …`.
fn shown(text: &str) -> String {
    let mut configuration = HighlightConfiguration::new(
        language(),
        "kit",
        tree_sitter_kit::HIGHLIGHTS_QUERY,
        tree_sitter_kit::INJECTIONS_QUERY,
        tree_sitter_kit::LOCALS_QUERY,
    )
    .expect("queries");
    let names: Vec<String> = configuration
        .names()
        .iter()
        .map(|name| (*name).to_owned())
        .collect();
    configuration.configure(&names);
    let mut highlighter = Highlighter::new();
    let events = highlighter
        .highlight(&configuration, text.as_bytes(), None, None, |_| None)
        .expect("a text");
    let mut out = String::new();
    let mut open: Vec<&str> = Vec::new();
    for event in events {
        match event.expect("an event") {
            HighlightEvent::HighlightStart(highlight) => open.push(&names[highlight.0]),
            HighlightEvent::HighlightEnd => {
                open.pop();
            }
            HighlightEvent::Source { start, end } => match open.last() {
                // Writing to a String cannot fail.
                Some(name) => {
                    let _ = write!(out, "‹{name}:{}›", &text[start..end]);
                }
                None => out.push_str(&text[start..end]),
            },
        }
    }
    out
}

#[test]
fn example_highlights() {
    let goldens = texts::root().join("editors/tree-sitter-kit/tests/editors/goldens");
    let mut stale = Vec::new();
    for text in texts::all() {
        let Some(name) = text
            .name
            .strip_prefix("examples/")
            .and_then(|name| name.strip_suffix(".kit"))
        else {
            continue;
        };
        let path = goldens.join(format!("{}.txt", name.replace('/', "-")));
        let found = shown(&text.text);
        stale.extend(golden::check(&path, &found).err());
    }
    assert!(stale.is_empty(), "{}", stale.join("\n"));
}

#[test]
fn every_token_is_highlighted() {
    for text in texts::all() {
        if !text.name.starts_with("examples/")
            && !text.name.starts_with("stdlib/")
            && text.name != "lang/tests/syntax.kit"
        {
            continue;
        }
        let shown = shown(&text.text);
        let mut bare = String::new();
        let mut is_named = false;
        for c in shown.chars() {
            match c {
                '‹' => is_named = true,
                '›' => is_named = false,
                c if !is_named && !c.is_whitespace() => bare.push(c),
                _ => {}
            }
        }
        assert_eq!(bare, "", "{}", text.name);
    }
}

#[test]
fn member_name_ip_and_volume_highlights() {
    let found = captures(
        tree_sitter_kit::HIGHLIGHTS_QUERY,
        "group g: swarm.Manager {\n  member m1 { ip = 10.0.0.1, volume = { size = 1GiB } }\n}\n",
    );
    for (name, text) in [
        ("tag", "m1"),
        ("attribute", "ip"),
        ("attribute", "volume"),
        ("property", "size"),
        ("string.special", "10.0.0.1"),
    ] {
        assert!(
            found.contains(&(name.to_owned(), text.to_owned())),
            "{text} is no {name}: {found:?}"
        );
    }
}

#[test]
fn script_is_injected_as_bash() {
    let text = "let a = sh\"\"\"\n  echo \"$A\"\n\"\"\" with { A = 1 }\n";
    assert_eq!(
        captures(tree_sitter_kit::INJECTIONS_QUERY, text),
        [(
            "injection.content".to_owned(),
            "\n  echo \"$A\"\n".to_owned()
        )]
    );
}

#[test]
fn locals_query_captures() {
    let text = "param a: int\n\nlet b = [for a in [1] { a }]\n\nlet c = a\n";
    let found = captures(tree_sitter_kit::LOCALS_QUERY, text);
    let of = |wanted: &str| found.iter().filter(|(name, _)| name == wanted).count();
    assert_eq!(
        (
            of("local.definition"),
            of("local.reference"),
            of("local.scope")
        ),
        (4, 2, 2),
        "{found:?}"
    );
}

#[test]
fn folds_and_indents_queries() {
    let text = "group g: swarm.Manager {\n  list = [\n    1,\n  ]\n}\n";
    let folds = captures(tree_sitter_kit::FOLDS_QUERY, text);
    assert_eq!(folds.len(), 2, "{folds:?}");
    let indents = captures(tree_sitter_kit::INDENTS_QUERY, text);
    assert_eq!(
        indents
            .iter()
            .filter(|(name, _)| name == "indent.begin")
            .count(),
        2,
        "{indents:?}"
    );
    assert_eq!(
        indents
            .iter()
            .filter(|(name, _)| name == "indent.end")
            .count(),
        2,
        "{indents:?}"
    );
}
