//! Prose tests: Markdown files whose examples show the diagnostics they produce.
//!
//! A diagnostic is a comment below its line: `#  ^^^^ KIT3001: message (help)`, and
//! `#  ^^^^ label: text` for its other places. One outside of the example follows at the end:
//! `# at --set:1:6: KIT4002: message (help)`. `KIT_UPDATE=1 cargo test -p kit-compiler` writes
//! these comments.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use kit_lang::{Diagnostic, Span};

use crate::frame::{How, Outcome, framed, place, run, show};

fn is_annotation(line: &str) -> bool {
    let comment = line.trim_start().strip_prefix('#').map(str::trim_start);
    comment.is_some_and(|comment| comment.starts_with('^') || comment.starts_with("at "))
}

/// The example with the diagnostics that it produces.
fn annotated(example: &str, how: &How, with_details: bool) -> String {
    let plain: String = example
        .split_inclusive('\n')
        .filter(|line| !is_annotation(line))
        .collect();
    let text = if how.alone {
        plain.clone()
    } else {
        framed(&plain)
    };
    let outcome = run("example.kit", &text, how);
    let lines = u32::try_from(plain.lines().count()).unwrap();
    let mut below: BTreeMap<u32, String> = BTreeMap::new();
    for diagnostic in &outcome.findings.diagnostics {
        add(
            &mut below,
            &outcome,
            lines,
            diagnostic.span,
            &message(diagnostic, with_details),
        );
        for label in diagnostic.labels.iter().filter(|_| with_details) {
            add(
                &mut below,
                &outcome,
                lines,
                label.span,
                &format!("label: {}", label.message),
            );
        }
    }
    let mut result = String::new();
    for (line, number) in plain.split_inclusive('\n').zip(1..) {
        result += line;
        result += below.get(&number).map_or("", String::as_str);
    }
    result + below.get(&u32::MAX).map_or("", String::as_str)
}

fn message(diagnostic: &Diagnostic, with_details: bool) -> String {
    let help = diagnostic
        .help
        .iter()
        .filter(|_| with_details)
        .map(|help| format!(" ({help})"));
    format!(
        "{}: {}{}",
        diagnostic.code,
        diagnostic.message,
        help.collect::<String>()
    )
}

/// Adds a comment below the line of a place. Places outside of the example come last.
fn add(below: &mut BTreeMap<u32, String>, outcome: &Outcome, lines: u32, span: Span, text: &str) {
    let (source, line, column, end) = place(&outcome.sources, span);
    if source.0 == 0 && line <= lines {
        // The `#` is in the first column.
        let start = column.max(2);
        let line_end = outcome
            .sources
            .get(source)
            .unwrap()
            .text
            .lines()
            .nth(line as usize - 1)
            .unwrap_or_default();
        let end = end
            .min(u32::try_from(line_end.chars().count()).unwrap() + 1)
            .max(start + 1);
        let (space, carets) = (
            " ".repeat(start as usize - 2),
            "^".repeat((end - start) as usize),
        );
        *below.entry(line).or_default() += &format!("#{space}{carets} {text}\n");
        return;
    }
    let name = &outcome.sources.get(source).unwrap().name;
    let at = if source.0 == 0 {
        "the added lines".to_owned()
    } else {
        format!("{name}:{line}:{column}")
    };
    *below.entry(u32::MAX).or_default() += &format!("# at {at}: {text}\n");
}

/// The Markdown files of a directory.
fn files(directory: &str) -> Vec<PathBuf> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("..")
        .join(directory);
    let mut paths: Vec<_> = std::fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "md"));
    paths.sort();
    paths
}

/// Calls `change` with each example of a text and the words after its ```` ```kit ````. Returns the
/// changed text.
fn map_examples(text: &str, mut change: impl FnMut(&str, &str) -> String) -> String {
    let mut result = String::new();
    let mut rest = text;
    while let Some(at) = rest.find("```kit") {
        let (info, body) = rest[at + "```kit".len()..].split_once('\n').unwrap();
        let (example, next) = body.split_once("```").unwrap();
        result += &format!("{}```kit{info}\n{}```", &rest[..at], change(example, info));
        rest = next;
    }
    result + rest
}

#[track_caller]
fn check_directory(directory: &str, with_details: bool) {
    let mut problems = String::new();
    let mut count = 0;
    for path in files(directory) {
        let text = std::fs::read_to_string(&path).unwrap();
        let found = map_examples(&text, |example, info| {
            count += 1;
            annotated(example, &How::read(info), with_details)
        });
        if found == text {
            continue;
        }
        if std::env::var_os("KIT_UPDATE").is_some() {
            std::fs::write(&path, found).unwrap();
        } else {
            let difference = similar::TextDiff::from_lines(&text, &found);
            problems += &format!(
                "{}\n{}\n",
                path.display(),
                difference.unified_diff().context_radius(3)
            );
        }
    }
    assert!(
        problems.is_empty(),
        "\n{problems}\nKIT_UPDATE=1 updates the expected diagnostics"
    );
    assert!(count > 40, "only {count} examples");
}

#[test]
fn language_examples_show_their_diagnostics() {
    check_directory("tests/lang", true);
}

#[test]
fn reference_examples_show_their_diagnostics() {
    check_directory("docs/reference", false);
}

/// Line ends, comments, empty lines and the formatter do not change the result.
#[test]
fn valid_examples_are_valid_in_any_layout() {
    let text = std::fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/lang/valid.md"),
    )
    .unwrap();
    let mut wrong = String::new();
    let mut count = 0;
    map_examples(&text, |example, info| {
        let how = How::read(info);
        // A file with several modules has markers at line starts.
        let has_modules = example.contains("# -- ");
        let mut layouts = vec![("empty lines before", "\n".repeat(500) + example)];
        if !has_modules {
            layouts.push(("CRLF", example.replace('\n', "\r\n")));
            layouts.push(("formatted", kit_lang::format(example).unwrap()));
        }
        if !has_modules && !example.contains("\"\"\"") {
            layouts.push(("comments", example.replace('\n', " # comment\n")));
        }
        for (layout, example) in layouts {
            count += 1;
            let text = if how.alone {
                example.clone()
            } else {
                framed(&example)
            };
            let outcome = run("example.kit", &text, &how);
            if !outcome.findings.diagnostics.is_empty() {
                wrong += &format!(
                    "{layout}:\n{example}\n{}\n",
                    show(&outcome.sources, &outcome.findings)
                );
            }
        }
        String::new()
    });
    assert!(wrong.is_empty(), "\n{wrong}");
    assert!(count > 150, "only {count} layouts");
}
