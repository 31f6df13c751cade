//! Property tests: after random edits and requests, the server still runs, and its diagnostics
//! equal those of a fresh check.

use std::fs;
use std::path::Path;

use kit_compiler::Sources;
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::client::{Client, url};

/// Fragments inserted by edits: complete and broken syntax.
const PIECES: &[&str] = &[
    "",
    "\n",
    "  ",
    "{",
    "}",
    "(",
    ")",
    "[",
    "]",
    "\"",
    "\"\"\"",
    "sh\"\"\"",
    "${",
    "#",
    "## words\n",
    "\u{e9}\u{1f600}",
    "\r\n",
    "=",
    ":",
    ".",
    ",",
    "|",
    "let x = 1\n",
    "let y = x + 1\n",
    "use std/sim\n",
    "use \"./other.kit\"\n",
    "param p: int = 3\n",
    "fn f(a: int): int = a * 2\n",
    "f(1)",
    "net.subnet",
    "member m9 { }",
    "group g: swarm.Worker {\n",
    "component C {\n  param a: int\n  output b = a\n}\n",
    "resource c = C { a = 1 }\n",
    "for n in 1..=3 { n }",
    "if true { ",
    "match x { 1 => 2, _ => 3 }",
    "10.0.0.0/16",
    "20GiB",
    "meta.env.HOME",
    "metadata env { HOME: string }\n",
    "test \"t\" {\n  require x == 1\n}\n",
    "with { a = 1 }",
    "where it > 3 else \"no\"",
];

/// Requests to send at random positions.
const REQUESTS: &[&str] = &[
    "textDocument/hover",
    "textDocument/definition",
    "textDocument/references",
    "textDocument/rename",
    "textDocument/documentSymbol",
    "textDocument/formatting",
    "textDocument/completion",
    "textDocument/signatureHelp",
    "textDocument/foldingRange",
    "textDocument/codeAction",
];

#[derive(Clone, Debug)]
enum Step {
    /// Replaces a part of the text by a fragment. Start and length are in thousandths of the text.
    Edit(u32, u32, usize),
    /// Deletes a part of the text.
    Cut(u32, u32),
    Ask(usize, u32, u32),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        3 => (0..=1000u32, 0..30u32, 0..PIECES.len()).prop_map(|(at, length, piece)| Step::Edit(at, length, piece)),
        1 => (0..=1000u32, 0..100u32).prop_map(|(at, length)| Step::Cut(at, length)),
        3 => (0..REQUESTS.len(), 0..60u32, 0..90u32).prop_map(|(request, line, column)| Step::Ask(request, line, column)),
    ];
    proptest::collection::vec(step, 1..12)
}

const BEGIN: &str = include_str!("dialogue/cluster.kit");

/// A test file and the file it tests.
const TESTS: &str = include_str!("dialogue/test_file/cluster.test.kit");
const TESTED: &str = include_str!("dialogue/test_file/cluster.kit");

/// The LSP position of a byte offset, in UTF-16 units.
fn position(text: &str, at: usize) -> Value {
    let before = &text[..at];
    let line = before.matches('\n').count();
    let start = before.rfind('\n').map_or(0, |newline| newline + 1);
    json!({ "line": line, "character": before[start..].encode_utf16().count() })
}

fn at_boundary(text: &str, thousandth: u32) -> usize {
    let mut at = text.len() * usize::try_from(thousandth).unwrap() / 1000;
    while !text.is_char_boundary(at) {
        at -= 1;
    }
    // LSP has no position between `\r` and `\n`.
    if text[..at].ends_with('\r') && text[at..].starts_with('\n') {
        at - 1
    } else {
        at
    }
}

fn params(uri: &str, line: u32, column: u32) -> Value {
    let position = json!({ "line": line, "character": column });
    let range = json!({ "start": position, "end": { "line": line + 2, "character": column } });
    let options = json!({ "tabSize": 2, "insertSpaces": true });
    json!({
        "textDocument": { "uri": uri }, "position": position, "range": range,
        "context": { "diagnostics": [], "includeDeclaration": true, "triggerKind": 1, "isRetrigger": false }, "newName": "renamed",
        "options": options,
    })
}

/// Diagnostics of a test file and the file it tests, from a fresh check.
fn fresh_tests(tested: &Path, text: &str) -> Vec<(String, String, u32)> {
    let mut sources = Sources::new();
    let file = sources.add(tested.to_string_lossy(), TESTED);
    let (joined, mut found) = kit_loader::Joined::new(&mut sources, "tests", text, file);
    if !found.has_errors() {
        let mut locked = kit_loader::Locked::for_root(Some(tested));
        let loaded = kit_loader::load(
            &mut sources,
            joined.root,
            Some(tested),
            &kit_loader::Disk,
            &mut locked,
        )
        .found;
        found = kit_compiler::check(&mut sources, joined.root);
        found.diagnostics.extend(loaded.diagnostics);
        found = joined.of_tests(found);
    }
    said(found.diagnostics, joined.root)
}

/// Diagnostics of a fresh check of the same text: code, message and byte offset.
fn fresh(path: &Path, text: &str) -> Vec<(String, String, u32)> {
    if let Some(tested) = kit_loader::tested(path) {
        return fresh_tests(&tested, text);
    }
    let mut sources = Sources::new();
    let root = sources.add(path.to_string_lossy(), text);
    let file = sources.parse(root).file();
    if kit_loader::is_parameter_file(path, &file) {
        let mut found = sources.parse(root).diagnostics(root);
        found.extend(kit_loader::NoClusterFile::Unnamed { nearest: None }.warning(root, text));
        return said(found, root);
    }
    let loaded = kit_loader::load(
        &mut sources,
        root,
        Some(path),
        &kit_loader::Disk,
        &mut kit_loader::Locked::for_root(Some(path)),
    )
    .found;
    let mut found = loaded.diagnostics;
    found.extend(kit_compiler::check(&mut sources, root).diagnostics);
    said(found, root)
}

fn said(found: Vec<kit_lang::Diagnostic>, root: kit_lang::SourceId) -> Vec<(String, String, u32)> {
    let own = found.into_iter().filter(|found| found.span.source == root);
    let mut all: Vec<_> = own
        .map(|found| {
            let help = found
                .help
                .map(|help| format!("\nhelp: {help}"))
                .unwrap_or_default();
            (
                found.code.to_string(),
                format!("{}{help}", found.message),
                found.span.start,
            )
        })
        .collect();
    all.sort();
    all.dedup();
    all
}

fn bytes(text: &str, position: &Value) -> u32 {
    let line = usize::try_from(position["line"].as_u64().unwrap()).unwrap();
    let column = usize::try_from(position["character"].as_u64().unwrap()).unwrap();
    let start: usize = text.split_inclusive('\n').take(line).map(str::len).sum();
    let mut units = 0;
    for (at, character) in text[start..].char_indices() {
        if units >= column {
            return u32::try_from(start + at).unwrap();
        }
        units += character.len_utf16();
    }
    u32::try_from(text.len()).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases(), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn diagnostics_equal_fresh_check(steps in steps(), of_tests in any::<bool>()) {
        let directory = tempfile::tempdir().unwrap();
        let real = fs::canonicalize(directory.path()).unwrap();
        let work = real.join("work");
        let (path, begin) = if of_tests { (work.join("one.test.kit"), TESTS) } else { (work.join("one.kit"), BEGIN) };
        fs::create_dir_all(work.join(".git")).unwrap();
        if of_tests {
            fs::write(work.join("one.kit"), TESTED).unwrap();
        }
        fs::write(work.join("other.kit"), "let shared = 7\n").unwrap();
        let mut client = Client::start(&[&work], &real.join("pages"));
        let mut text = begin.to_owned();
        client.open(&path, &text);
        let uri = url(&path);
        for (version, step) in (2..).zip(&steps) {
            match step {
                Step::Edit(at, length, piece) => edit(&mut client, &path, &mut text, version, (*at, *length), PIECES[*piece]),
                Step::Cut(at, length) => edit(&mut client, &path, &mut text, version, (*at, *length), ""),
                Step::Ask(request, line, column) => {
                    let method = REQUESTS[*request];
                    let answer = client.request(method, params(&uri, *line, *column));
                    if let Err(message) = answer {
                        prop_assert!(!message.contains("bug in kitc"), "{method} at {line}:{column} of\n{text}");
                        prop_assert!(!message.contains("missing field"), "{message}");
                    }
                }
            }
        }
        client.settle();
        let shown = client.diagnostics.get(&uri).cloned().unwrap_or_default();
        let mut shown: Vec<(String, String, u32)> = shown
            .iter()
            .map(|one| {
                let at = bytes(&text, &one["range"]["start"]);
                (one["code"].as_str().unwrap().to_owned(), one["message"].as_str().unwrap().to_owned(), at)
            })
            .collect();
        shown.sort();
        // LSP has no position between `\r` and `\n`.
        let in_crlf = |at: u32| text[..at as usize].ends_with('\r') && text[at as usize..].starts_with('\n');
        let expected: Vec<_> = fresh(&path, &text)
            .into_iter()
            .map(|(code, message, at)| (code, message, if in_crlf(at) { at - 1 } else { at }))
            .collect();
        prop_assert_eq!(&shown, &expected, "{}", text);
        prop_assert_eq!(&client.logged, &Vec::<String>::new());
        prop_assert_eq!(client.end(), kit_lsp::Ended::Properly);
    }
}

fn cases() -> u32 {
    std::env::var("PROPTEST_CASES")
        .ok()
        .and_then(|cases| cases.parse().ok())
        .unwrap_or(64)
}

fn edit(
    client: &mut Client,
    path: &Path,
    text: &mut String,
    version: i32,
    (at, length): (u32, u32),
    piece: &str,
) {
    let start = at_boundary(text, at);
    let end = at_boundary(text, (at + length).min(1000)).max(start);
    let range = json!({ "start": position(text, start), "end": position(text, end) });
    client.change(path, version, json!([{ "range": range, "text": piece }]));
    text.replace_range(start..end, piece);
}
