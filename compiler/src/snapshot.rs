//! Snapshots of data sources: a readable JSON file with the values of all lookups.

use std::collections::BTreeMap;

use kit_graph::Value;
use kit_lang::{Diagnostic, SourceId, Span};

use crate::codes;
use crate::data_object::{Entry, entries};
use crate::files::Format;
use crate::inputs::{Answer, Inputs};
use crate::sources::Sources;
use crate::suggested::FileCommand;

/// The version of the file format.
const VERSION: i64 = 1;

/// Values of lookups by key, such as
/// `{"version": 1, "aws.region": "eu-west-1", "aws.image(\"debian-13-*\")": "ami-1"}`.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Snapshot {
    /// The time of the lookups.
    pub asked_at: Option<String>,
    /// The values, without secrets.
    pub answers: BTreeMap<String, Value>,
}

impl Snapshot {
    /// The text of the file: one value a line, sorted by key, which is easy to compare.
    #[must_use]
    pub fn to_text(&self) -> String {
        let mut lines = vec![line("version", &Value::Int(VERSION))];
        if let Some(asked_at) = &self.asked_at {
            lines.push(line("asked_at", &asked_at.as_str().into()));
        }
        lines.extend(self.answers.iter().map(|(key, value)| line(key, value)));
        format!("{{\n{}\n}}\n", lines.join(",\n"))
    }
}

impl Inputs {
    /// Adds a snapshot of data sources. A lookup without a value in it is an error.
    ///
    /// # Errors
    /// All errors of the file.
    pub fn snapshot(&mut self, sources: &Sources, source: SourceId) -> Result<(), Vec<Diagnostic>> {
        let (found, mut errors) = entries(
            sources.text(source),
            source,
            Format::Json,
            "{\"version\": 1, \"aws.region\": \"eu-west-1\"}",
        );
        let mut answers = Vec::new();
        for Entry {
            key,
            name,
            value,
            places,
        } in found
        {
            let Some(value) = value else { continue };
            let span = places.span;
            match (key.as_str(), value) {
                (_, value) if key.contains('.') => {
                    let answer = Answer {
                        by: sources.name(source).to_owned(),
                        places: Some(places),
                        ..value.into()
                    };
                    answers.push((key, answer));
                }
                ("version", Value::Int(VERSION)) => {}
                ("version", _) => errors.push(invalid(
                    span,
                    &format!("expected version {VERSION} of the snapshot format"),
                )),
                ("asked_at", Value::String(_)) => {}
                ("asked_at", _) => errors.push(invalid(span, "`asked_at`: expected a string")),
                _ => errors.push(invalid(name, &format!("`{key}` is not a data source"))),
            }
        }
        if !errors.is_empty() {
            return Err(errors);
        }
        self.answers.extend(answers);
        self.has_snapshot = true;
        Ok(())
    }
}

fn line(key: &str, value: &Value) -> String {
    let value = serde_json::to_string(value).unwrap_or_default();
    format!("  {}: {value}", serde_json::Value::from(key))
}

fn invalid(span: Span, message: &str) -> Diagnostic {
    Diagnostic::error(codes::INPUT_UNREADABLE, span, message).with_help(format!(
        "`{}` writes a valid snapshot",
        FileCommand::Snapshot
    ))
}
