//! Diagnostics as a JSON array, for editors and scripts.

use kit_lang::{Diagnostic, LineColumn, Span};
use serde::Serialize;

use crate::codes;
use crate::output::findings::Findings;

#[derive(Serialize)]
pub(super) struct Entry<'a> {
    pub(super) code: &'a str,
    pub(super) severity: &'a str,
    pub(super) message: String,
    #[serde(flatten)]
    pub(super) place: Location<'a>,
    pub(super) labels: Vec<Label<'a>>,
    pub(super) help: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) fix: Option<Fix<'a>>,
}

/// A suggested fix.
#[derive(Serialize)]
pub(super) struct Fix<'a> {
    pub(super) title: &'a str,
    /// True if a program can apply it without a review.
    safe: bool,
    pub(super) edits: Vec<Edit<'a>>,
}

#[derive(Serialize)]
pub(super) struct Edit<'a> {
    #[serde(flatten)]
    pub(super) place: Location<'a>,
    pub(super) replacement: &'a str,
}

#[derive(Serialize)]
pub(super) struct Label<'a> {
    #[serde(flatten)]
    pub(super) place: Location<'a>,
    pub(super) message: &'a str,
}

#[derive(Serialize)]
pub(super) struct Location<'a> {
    pub(super) file: &'a str,
    pub(super) line: u32,
    pub(super) column: u32,
    pub(super) end_line: u32,
    pub(super) end_column: u32,
}

/// Returns the diagnostics of one file, and an entry for those that are not kept. Lines and columns
/// start at 1; columns count characters. The end is exclusive.
pub(super) fn entries(findings: &Findings) -> impl Iterator<Item = Entry<'_>> {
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
            edits: vec![Edit {
                place: place(findings, fix.span),
                replacement: &fix.replacement,
            }],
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
