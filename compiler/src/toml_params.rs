//! Parameter files in TOML.

use std::collections::BTreeSet;
use std::rc::Rc;

use kit_graph::{Properties, Value};
use kit_lang::{Diagnostic, SourceId, Span};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::inputs::{InputSource, Inputs, ParamInput, ParamValue};
use crate::json_spans::JsonSpans;
use crate::{Sources, codes};

impl Inputs {
    /// Adds the parameters of a TOML file. `private`: only its owner can read it, so it may have
    /// secrets. Returns all errors; valid parameters are added nevertheless.
    pub fn params_in_toml(
        &mut self,
        sources: &Sources,
        source: SourceId,
        private: bool,
    ) -> Vec<Diagnostic> {
        let text = sources.text(source);
        let (table, errors) = DeTable::parse_recoverable(text);
        let mut diagnostics = Vec::new();
        // Offsets of lines with an error. Only the first error of a line is reported: the others follow
        // from it.
        let mut broken: BTreeSet<usize> = BTreeSet::new();
        for error in &errors {
            let at = error.span().unwrap_or(0..0);
            if broken.insert(start_of_line(text, at.start)) {
                let message = format!(
                    "invalid TOML: {}",
                    error.message().lines().next().unwrap_or_default()
                );
                diagnostics.push(
                    Diagnostic::error(
                        codes::INPUT_UNREADABLE,
                        Span::from_bytes(source, at),
                        message,
                    )
                    .with_help("write a parameter as `name = value`"),
                );
            }
        }
        for (name, value) in table.get_ref() {
            // The value of a line with an error is not reliable.
            let lines =
                start_of_line(text, name.span().start)..value.span().end.max(name.span().end);
            let is_broken = broken.range(lines).next().is_some();
            let read = to_value(value, source, &mut diagnostics);
            let input = ParamInput {
                value: read
                    .filter(|_| !is_broken)
                    .map_or(ParamValue::Refused, ParamValue::Data),
                name: Span::from_bytes(source, name.span()),
                span: Span::from_bytes(source, value.span()),
                by: InputSource::File { private },
                parts: Some(parts(value, source)),
            };
            self.param(name.get_ref().to_string(), input);
        }
        diagnostics.sort_by_key(|found| found.span.start);
        diagnostics
    }
}

/// Returns the offset at which the line of `at` begins.
fn start_of_line(text: &str, at: usize) -> usize {
    text.get(..at)
        .and_then(|before| before.rfind('\n'))
        .map_or(0, |newline| newline + 1)
}

/// Returns the source positions of a TOML value and the values in it.
fn parts(value: &Spanned<DeValue<'_>>, source: SourceId) -> Rc<JsonSpans> {
    let inside = match value.get_ref() {
        DeValue::Array(items) => {
            let named = |(index, item)| (format!("[{index}]"), parts(item, source));
            items.iter().enumerate().map(named).collect()
        }
        DeValue::Table(entries) => entries
            .iter()
            .map(|(name, value)| (name.get_ref().to_string(), parts(value, source)))
            .collect(),
        _ => Vec::new(),
    };
    Rc::new(JsonSpans {
        span: Span::from_bytes(source, value.span()),
        inside,
    })
}

/// Converts a TOML value to a value of the graph. None if it contains an unsupported value; each
/// one adds an error to `errors`.
fn to_value(
    value: &Spanned<DeValue<'_>>,
    source: SourceId,
    errors: &mut Vec<Diagnostic>,
) -> Option<Value> {
    let none = match value.get_ref() {
        DeValue::String(text) => return Some(Value::String(text.to_string())),
        DeValue::Boolean(value) => return Some(Value::Bool(*value)),
        DeValue::Integer(number) => match i64::from_str_radix(number.as_str(), number.radix()) {
            Ok(number) => return Some(Value::Int(number)),
            Err(_) => "integer of more than 64 bits",
        },
        DeValue::Array(items) => {
            // Convert all items, so that each error is reported.
            let all: Vec<Option<Value>> = items
                .iter()
                .map(|item| to_value(item, source, errors))
                .collect();
            return all.into_iter().collect::<Option<_>>().map(Value::List);
        }
        DeValue::Table(entries) => {
            let all: Vec<(String, Option<Value>)> = entries
                .iter()
                .map(|(name, value)| (name.get_ref().to_string(), to_value(value, source, errors)))
                .collect();
            let whole: Option<Properties> = all
                .into_iter()
                .map(|(name, value)| Some((name, value?)))
                .collect();
            return whole.map(Value::Map);
        }
        DeValue::Float(_) => "float",
        DeValue::Datetime(_) => "date",
    };
    let found = Diagnostic::error(
        codes::INPUT_UNREADABLE,
        Span::from_bytes(source, value.span()),
        format!("unsupported value: {none}"),
    );
    errors.push(found.with_help("write it as a string, in the syntax of a `.kit` file"));
    None
}
