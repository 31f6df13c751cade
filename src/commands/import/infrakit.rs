//! `kitc import infrakit`: converts InfraKit groups to a cluster file.
//!
//! Each value that is not converted becomes a note, which the file has as a comment. Missing values
//! become parameters.

mod cluster;
mod groups;
mod json;
mod machines;
mod report;
#[cfg(test)]
mod tests;
mod write;

use std::io::Write as _;
use std::path::PathBuf;

use clap::Args;
use json::Node;
use kit_lang::{Diagnostic, SourceId, Span};
use report::{Note, Outcome, RENDER, Report, by_reason};

use crate::output::findings::Findings;
use crate::output::printable::printable;
use crate::{Console, Exit, Failure, codes, files};

/// Convert a rendered groups document (JSON) of InfraKit to a cluster file
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kitc import infrakit groups.json                        print the result
  kitc import infrakit groups.json -o cluster.kit
  infrakit template --final URL | kitc import infrakit - -o cluster.kit

Standard error lists what could not be converted, with its position in the document. The file has
the same notes as comments. The result is checked before it is written.")]
pub(super) struct Infrakit {
    /// Document to convert; - reads standard input
    #[arg(value_name = "FILE")]
    document: PathBuf,

    /// Write to this file instead of standard output
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,

    /// Name of the cluster [default: from its tags, or "imported"]
    #[arg(long)]
    name: Option<String>,
}

/// Converted document.
#[derive(Debug)]
struct Converted {
    text: String,
    /// Notes in the order of the document.
    notes: Vec<Note>,
}

impl Infrakit {
    pub(super) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let mut findings = Findings::default();
        let document = if files::is_stdio(&self.document) {
            "standard input".to_owned()
        } else {
            self.document
                .file_name()
                .map_or_else(String::new, |name| name.to_string_lossy().into_owned())
        };
        let mut converted = None;
        if let Some(id) = findings.load(&self.document) {
            match convert(
                id,
                findings.sources.text(id),
                &document,
                self.name.as_deref(),
            ) {
                Ok(found) => converted = Some(found),
                Err(found) => findings.diagnostics.extend(found),
            }
        }
        if let Some(converted) = &converted {
            let root = findings.sources.add(
                format!("<imported from {document}>"),
                converted.text.clone(),
            );
            let found = kit_compiler::check(&mut findings.sources, root);
            findings.add(found);
        }
        findings.show(console);
        let Some(converted) = converted.filter(|_| !findings.has_errors()) else {
            return Err(Failure::Reported);
        };
        console.write_output(self.output.as_deref(), converted.text.as_bytes())?;
        // Ignore write errors on standard error.
        let _ = console
            .err()
            .write_all(printable(&summary(&converted.notes, &document)).as_bytes());
        Ok(Exit::Success)
    }
}

/// Converts a document. `name` is the name of the cluster.
fn convert(
    source: SourceId,
    text: &str,
    document: &str,
    name: Option<&str>,
) -> Result<Converted, Vec<Diagnostic>> {
    let root = Node::parse(source, text).map_err(|error| vec![invalid(source, text, &error)])?;
    let mut report = Report::default();
    let groups = groups::read(&mut report, root);
    if groups.is_empty() && report.errors.is_empty() {
        let place = Span::from_bytes(source, 0..0);
        report.errors.push(Diagnostic::error(
            codes::NOT_GROUPS,
            place,
            "the document has no groups",
        ));
    }
    if !report.errors.is_empty() {
        report.errors.sort_by_key(|error| error.span.start);
        return Err(report.errors);
    }
    let cluster = cluster::assemble(&mut report, groups, name);
    let mut notes = report.notes;
    notes.sort_by_key(|note| note.start);
    let (mut line, mut end) = (1, 0);
    for note in &mut notes {
        let start = note.start as usize;
        line += text[end..start].matches('\n').count();
        (note.line, end) = (line, start);
    }
    Ok(Converted {
        text: write::file(&cluster, &notes, document),
        notes,
    })
}

/// Returns the error for a document that is not JSON.
fn invalid(source: SourceId, text: &str, error: &serde_json::Error) -> Diagnostic {
    let place = |start: usize, length: usize| Span::from_bytes(source, start..start + length);
    if let Some(start) = text.find("{{") {
        let length = text[start..].find("}}").map_or(2, |length| length + 2);
        return Diagnostic::error(
            codes::NOT_RENDERED,
            place(start, length),
            "template is not rendered",
        )
        .with_help(RENDER);
    }
    let before: usize = text
        .split_inclusive('\n')
        .take(error.line().saturating_sub(1))
        .map(str::len)
        .sum();
    // The column is a number of bytes and starts at 1.
    let start = text.floor_char_boundary(before + error.column().saturating_sub(1));
    let length = text[start..]
        .chars()
        .next()
        .filter(|c| *c != '\n')
        .map_or(0, char::len_utf8);
    let why = error.to_string();
    let why = why.split(" at line ").next().unwrap_or_default();
    let found = Diagnostic::error(
        codes::NOT_JSON,
        place(start, length),
        format!("invalid JSON: {why}"),
    );
    if text.trim_start().starts_with(['{', '[']) {
        return found;
    }
    found.with_help("to convert YAML, run `yq -o json groups.yml > groups.json`")
}

/// Lists everything that needs a review, the most important first.
fn summary(notes: &[Note], document: &str) -> String {
    let mut text = String::new();
    for (outcome, title) in [
        (Outcome::NotConverted, "not converted"),
        (Outcome::Changed, "changed"),
        (Outcome::NotNeeded, "no longer needed"),
    ] {
        let reasons = by_reason(notes.iter().filter(|note| note.outcome == outcome));
        if !reasons.is_empty() {
            text += &format!("{title}:\n");
        }
        for (why, notes) in reasons {
            for note in notes {
                text += &format!("  {document}:{}: {}\n", note.line, note.path);
            }
            text += &format!("    {why}\n");
        }
    }
    if text.is_empty() {
        "everything was converted\n".to_owned()
    } else {
        text
    }
}
