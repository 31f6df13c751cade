//! Inputs of a compilation: parameters and values of data sources.

use std::collections::BTreeMap;
use std::fmt;

use kit_graph::Value;
use kit_lang::{Diagnostic, SourceId, Span};

use crate::codes;
use crate::data_object::entries;
use crate::files::Format;
use crate::input_secrecy::Secrecy;
use crate::places::Places;
use crate::sources::Sources;

/// The maximum number of rounds of lookups. The answers of a round can be arguments in the next
/// one.
pub const MAX_LOOKUP_ROUNDS: u32 = 8;

/// The value of a parameter before its conversion.
#[derive(Clone, PartialEq)]
pub enum ParamValue {
    /// Text of a flag or an environment variable. The type of the parameter decides how it is
    /// converted.
    Text(String),
    /// Data from a file. Strings are not converted to numbers.
    Data(Value),
    /// An expression in a `.kit` parameter file.
    InParamsFile,
    /// A line of a `.kit` parameter file with a syntax error, which is reported.
    Unparsed,
    /// An invalid value, which is reported. Values that depend on it cause no more errors.
    Refused,
}

impl fmt::Debug for ParamValue {
    /// Hides the value, which may be a secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ParamValue(…)")
    }
}

/// A parameter with its source.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ParamInput {
    pub(crate) value: ParamValue,
    /// The place of the name.
    pub(crate) name: Span,
    /// The place of the value: in a flag, a file or a variable.
    pub(crate) places: Places,
    /// The kind of the source.
    pub(crate) by: InputSource,
}

/// The key with which a parameter file names its JSON Schema, for editors.
pub(crate) const SCHEMA_KEY: &str = "$schema";

/// The source of a parameter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InputSource {
    /// A flag. Other users can read it in the process list, and it is in the shell history.
    Flag,
    /// An environment variable. It may be for another file.
    Variable,
    File {
        /// True if only its owner can read it.
        private: bool,
    },
    /// `--secret`: a file, an environment variable or standard input.
    Secret,
    /// An earlier revision of the cluster. It has only the names of secrets.
    Revision,
}

/// The answer to a lookup.
#[derive(Debug, Clone, PartialEq)]
pub struct Answer {
    /// The value: text, which is converted to the declared type, or data.
    pub value: ParamValue,
    /// The name of the source, for messages.
    pub by: String,
    /// The place of the value if it is in a file.
    pub places: Option<Places>,
}

impl From<Value> for Answer {
    fn from(value: Value) -> Self {
        Self {
            value: ParamValue::Data(value),
            by: String::new(),
            places: None,
        }
    }
}

/// Parameters and values of data sources.
///
/// Later parameters override earlier ones: add files first, then environment variables, then flags.
#[derive(Debug, Clone, Default)]
pub struct Inputs {
    pub(crate) params: BTreeMap<String, ParamInput>,
    pub(crate) answers: BTreeMap<String, Answer>,
    pub(crate) rounds: u32,
    /// Parameter files in the Kit language.
    pub(crate) files: Vec<SourceId>,
    /// With a snapshot, no data source is queried.
    pub(crate) has_snapshot: bool,
    /// True if the graph is only compared, and so needs no secrets.
    pub(crate) is_preview: bool,
    pub(crate) secrecy: Secrecy,
}

impl Inputs {
    /// Returns empty inputs.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Compiles a graph that is only compared with another one. Secrets need no values, and a
    /// snapshot that was added need not be complete.
    pub fn for_preview(&mut self) {
        self.is_preview = true;
        self.has_snapshot = false;
    }

    /// Adds a parameter whose name is at `name_span`.
    pub(crate) fn param(
        &mut self,
        name: &str,
        name_span: Span,
        value: ParamValue,
        places: Places,
        by: InputSource,
    ) {
        let input = ParamInput {
            value,
            name: name_span,
            places,
            by,
        };
        self.params.insert(name.to_owned(), input);
    }

    /// Adds the parameter of a flag `--set name=value`.
    ///
    /// # Errors
    /// If there is no name or no `=`.
    pub fn set(&mut self, sources: &mut Sources, assignment: &str) -> Result<(), Box<Diagnostic>> {
        let source = sources.add("--set", assignment);
        let span = |start, end| Span::from_bytes(source, start..end);
        let name = assignment.split('=').next().unwrap_or_default();
        if name.is_empty() || name.len() == assignment.len() {
            let diagnostic = Diagnostic::error(
                codes::INPUT_UNREADABLE,
                span(0, assignment.len()),
                format!("--set: expected name=value, found `{assignment}`"),
            )
            .with_help("for example --set size=4");
            return Err(Box::new(diagnostic));
        }
        let start = name.len() + 1;
        let text = &assignment[start..];
        let places = Places::of_text(text, span(start, assignment.len()));
        let value = ParamValue::Text(text.to_owned());
        self.param(name, span(0, name.len()), value, places, InputSource::Flag);
        Ok(())
    }

    /// Adds the parameter of an environment variable.
    pub fn variable(&mut self, sources: &mut Sources, variable: &str, name: &str, text: &str) {
        let source = sources.add(variable, text);
        let value = ParamValue::Text(text.to_owned());
        let span = Span::from_bytes(source, 0..text.len());
        self.param(
            name,
            span,
            value,
            Places::of_text(text, span),
            InputSource::Variable,
        );
    }

    /// Adds a secret parameter. Diagnostics have the text `label` instead of the value.
    pub fn secret(&mut self, sources: &mut Sources, label: &str, name: &str, text: String) {
        let source = sources.add("--secret", label);
        let span = Span::from_bytes(source, 0..label.len());
        let name_span = if label.starts_with(name) {
            Span::from_bytes(source, 0..name.len())
        } else {
            span
        };
        self.param(
            name,
            name_span,
            ParamValue::Text(text),
            Places::at(span),
            InputSource::Secret,
        );
        self.keep_secret(sources, source);
    }

    /// Adds a parameter of an earlier revision, unless it has a new value. `revision` is the name
    /// for diagnostics. Returns the source text of the value.
    pub fn add_committed(
        &mut self,
        sources: &mut Sources,
        revision: &str,
        name: &str,
        value: Value,
    ) -> Option<SourceId> {
        if self.params.contains_key(name) {
            return None;
        }
        let json = serde_json::to_string(&value).unwrap_or_default();
        let source = sources.add(revision, format!("{name} = {json}"));
        let start = name.len() + " = ".len();
        let span = Span::from_bytes(source, start..start + json.len());
        let places = Places::of_text(&json, span);
        let name_span = Span::from_bytes(source, 0..name.len());
        self.param(
            name,
            name_span,
            ParamValue::Data(value),
            places,
            InputSource::Revision,
        );
        Some(source)
    }

    /// Adds the parameters of a file: TOML if its name ends in `.toml`, otherwise JSON. `private`:
    /// only its owner can read it, so it may have secrets.
    ///
    /// # Errors
    /// All errors of the file. Valid parameters are added nevertheless.
    pub fn params_file(
        &mut self,
        sources: &Sources,
        source: SourceId,
        private: bool,
    ) -> Result<(), Vec<Diagnostic>> {
        let (format, example) = match Format::from_path(sources.name(source)) {
            Some(Format::Toml) => (Format::Toml, "size = 4"),
            _ => (Format::Json, "{\"size\": 4}"),
        };
        let (found, errors) = entries(sources.text(source), source, format, example);
        for entry in found {
            if entry.key == SCHEMA_KEY && matches!(entry.value, Some(Value::String(_))) {
                continue;
            }
            let value = entry.value.map_or(ParamValue::Refused, ParamValue::Data);
            self.param(
                &entry.key,
                entry.name,
                value,
                entry.places,
                InputSource::File { private },
            );
        }
        if errors.is_empty() {
            Ok(())
        } else {
            Err(errors)
        }
    }

    /// Adds the values of a round of lookups, by key.
    pub fn answer<A: Into<Answer>>(&mut self, answers: impl IntoIterator<Item = (String, A)>) {
        self.rounds += 1;
        self.answers.extend(
            answers
                .into_iter()
                .map(|(key, answer)| (key, answer.into())),
        );
    }
}
