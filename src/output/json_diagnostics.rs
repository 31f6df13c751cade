//! Diagnostics as a JSON array, for editors and scripts.

use std::io::{self, Write};

use kit_lang::{Diagnostic, LineColumn, Span};
use serde::Serialize;

use crate::codes;
use crate::output::findings::Findings;
use crate::output::formats::write_json;

#[derive(Serialize)]
struct Entry<'a> {
    code: &'a str,
    severity: &'a str,
    message: String,
    #[serde(flatten)]
    place: Location<'a>,
    labels: Vec<Label<'a>>,
    help: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    fix: Option<Fix<'a>>,
}

/// A suggested fix.
#[derive(Serialize)]
struct Fix<'a> {
    title: &'a str,
    /// True if a program can apply it without a review.
    safe: bool,
    edits: Vec<Edit<'a>>,
}

#[derive(Serialize)]
struct Edit<'a> {
    #[serde(flatten)]
    place: Location<'a>,
    replacement: &'a str,
}

#[derive(Serialize)]
struct Label<'a> {
    #[serde(flatten)]
    place: Location<'a>,
    message: &'a str,
}

#[derive(Serialize)]
struct Location<'a> {
    file: &'a str,
    line: u32,
    column: u32,
    end_line: u32,
    end_column: u32,
}

/// Writes the diagnostics of all files. Lines and columns start at 1; columns count characters. The
/// end is exclusive.
pub(crate) fn write(all: &[Findings], out: &mut impl Write) -> io::Result<()> {
    write_json(out, &Vec::from_iter(all.iter().flat_map(entries)))
}

/// Returns the elements that [`write`] has for one file.
pub(crate) fn values(findings: &Findings) -> impl Iterator<Item = serde_json::Value> {
    entries(findings).map(|entry| serde_json::json!(entry))
}

fn entries(findings: &Findings) -> impl Iterator<Item = Entry<'_>> {
    let last = findings.diagnostics.last().filter(|_| findings.omitted > 0);
    let rest = last.map(|last| Entry {
        code: codes::NOT_LISTED.as_str(),
        severity: "error",
        message: format!("and {} more errors", findings.omitted),
        labels: Vec::new(),
        help: Some("fix the listed errors and check again"),
        fix: None,
        ..entry(findings, last)
    });
    let listed = findings.diagnostics.iter();
    listed.map(|found| entry(findings, found)).chain(rest)
}

fn entry<'a>(findings: &'a Findings, found: &'a Diagnostic) -> Entry<'a> {
    let label = |label: &'a kit_lang::Label| Label {
        place: place(findings, label.span),
        message: &label.message,
    };
    let edit = |edit: &'a kit_lang::Edit| Edit {
        place: place(findings, edit.span),
        replacement: &edit.replacement,
    };
    Entry {
        code: found.code.as_str(),
        severity: found.severity.as_str(),
        message: found.message.clone(),
        place: place(findings, found.span),
        labels: found.labels.iter().map(label).collect(),
        help: found.help.as_deref(),
        fix: found.fix.as_deref().map(|fix| Fix {
            title: &fix.title,
            safe: fix.safe,
            edits: fix.edits.iter().map(edit).collect(),
        }),
    }
}

fn place(findings: &Findings, span: Span) -> Location<'_> {
    let source = findings.sources.get(span.source);
    let [start, end] = [span.start, span.end.max(span.start)].map(|offset| {
        source.map_or(LineColumn { line: 1, column: 1 }, |source| {
            source.position(offset)
        })
    });
    Location {
        file: findings.sources.name(span.source),
        line: start.line,
        column: start.column,
        end_line: end.line,
        end_column: end.column,
    }
}
