//! JSON objects given by the operator. All errors are reported, each at its place.

use std::collections::BTreeMap;
use std::rc::Rc;

use kit_graph::Value;
use kit_lang::{Diagnostic, SourceId, Span};
use serde_json::error::Category;

use crate::codes;
use crate::json_spans::{JsonSpans, raw_entries, raw_fields};
use crate::sources::Sources;

/// The maximum nesting of a value with errors. `serde_json` has the same limit.
const MAX_DEPTH: u32 = 128;

/// The error of a string that is valid in JSON's grammar, but is no Unicode text.
const INVALID_ESCAPE: &str =
    "invalid Unicode escape: `\\ud800` to `\\udfff` are valid only as a surrogate pair";

/// A field of a JSON object.
pub(crate) struct Entry {
    pub(crate) key: String,
    /// The place of the key, with its quotes.
    pub(crate) name: Span,
    /// None for an unsupported value, which is reported.
    pub(crate) value: Option<Value>,
    /// The place of the value.
    pub(crate) span: Span,
    /// The places of the values in it.
    pub(crate) parts: Option<Rc<JsonSpans>>,
}

/// The fields of a JSON object, and its errors. `example` is a valid object for the messages.
pub(crate) fn entries(
    sources: &Sources,
    source: SourceId,
    example: &str,
) -> (Vec<Entry>, Vec<Diagnostic>) {
    let text = sources.text(source);
    let raw = match raw_fields(text) {
        Ok(raw) => raw,
        Err(error) => {
            return (
                Vec::new(),
                vec![invalid_object(text, source, &error, example)],
            );
        }
    };
    let (mut found, mut errors) = (Vec::with_capacity(raw.len()), Vec::new());
    let mut seen: BTreeMap<String, Span> = BTreeMap::new();
    let mut before = text.find('{').map_or(0, |brace| brace + 1);
    for (key, raw) in raw {
        // The raw value is a slice of the text.
        let start = (raw.get().as_ptr() as usize).saturating_sub(text.as_ptr() as usize);
        let span = Span::from_bytes(source, start..start + raw.get().len());
        let name = between_quotes(text, before, start)
            .map_or(span, |(start, end)| Span::from_bytes(source, start..end));
        before = start + raw.get().len();
        if let Some(first) = seen.get(&key) {
            errors.push(duplicate(&key, name, *first));
            continue;
        }
        seen.insert(key.clone(), name);
        let value = serde_json::from_str::<Value>(raw.get()).ok();
        if value.is_none() {
            let known = errors.len();
            find_errors(raw.get(), span, MAX_DEPTH, &mut errors);
            if errors.len() == known {
                let message = "a key in this value has an invalid Unicode escape, or is reserved because it begins with `$`";
                errors.push(Diagnostic::error(codes::INPUT_UNREADABLE, span, message));
            }
        }
        let parts = value
            .as_ref()
            .and_then(|_| JsonSpans::of_json(raw.get(), span));
        found.push(Entry {
            key,
            name,
            value,
            span,
            parts,
        });
    }
    (found, errors)
}

/// The error of a text that is not a JSON object.
fn invalid_object(
    text: &str,
    source: SourceId,
    error: &serde_json::Error,
    example: &str,
) -> Diagnostic {
    let at = offset_of(text, error.line(), error.column());
    let found = |message: String| {
        Diagnostic::error(
            codes::INPUT_UNREADABLE,
            Span::from_bytes(source, at..at),
            message,
        )
    };
    let first = text.trim_start().chars().next();
    let is_json = matches!(first, Some('{' | '[' | '"'));
    let what = match (error.classify(), first) {
        (Category::Syntax, _) if is_json => {
            let reason = error.to_string();
            return found(format!(
                "invalid JSON: {}",
                reason.split(" at line ").next().unwrap_or_default()
            ));
        }
        (Category::Eof, Some(_)) => {
            return found("invalid JSON: unexpected end".to_owned())
                .with_help("a string, list or object is not closed");
        }
        (_, None) => "an empty text",
        (Category::Syntax, _) => "another format",
        (_, Some('[')) => "a list",
        (_, Some('"')) => "a string",
        (_, Some('-' | '0'..='9')) => "a number",
        _ => "another value",
    };
    found(format!("expected a JSON object, found {what}"))
        .with_help(format!("for example {example}"))
}

/// The quoted key between the previous value and its own value.
fn between_quotes(text: &str, from: usize, to: usize) -> Option<(usize, usize)> {
    let between = text.get(from..to)?;
    let (first, last) = (between.find('"')?, between.rfind('"')?);
    (first < last).then_some((from + first, from + last + 1))
}

fn duplicate(key: &str, span: Span, first: Span) -> Diagnostic {
    Diagnostic::error(
        codes::INPUT_UNREADABLE,
        span,
        format!("duplicate key `{key}`"),
    )
    .with_label(first, "first value")
}

/// Reports unsupported numbers, invalid strings and duplicate keys in a value. The messages do not
/// repeat the value, which may be a secret.
fn find_errors(text: &str, at: Span, depth: u32, errors: &mut Vec<Diagnostic>) {
    let error = |message: &str| Diagnostic::error(codes::INPUT_UNREADABLE, at, message);
    if !text.starts_with(['[', '{']) {
        if serde_json::from_str::<Value>(text).is_err() {
            if text.starts_with('"') {
                errors.push(error(INVALID_ESCAPE));
                return;
            }
            let message = match text.contains(['.', 'e', 'E']) {
                true => "numbers with a fraction or an exponent are not supported",
                false => "the number exceeds 64 bits",
            };
            errors.push(error(message).with_help("use a string"));
        }
        return;
    }
    let Some(depth) = depth.checked_sub(1) else {
        errors.push(error("the value is nested too deeply"));
        return;
    };
    let mut seen: BTreeMap<String, Span> = BTreeMap::new();
    for (key, raw) in raw_entries(text) {
        let start = at.start as usize
            + (raw.get().as_ptr() as usize).saturating_sub(text.as_ptr() as usize);
        let span = Span::from_bytes(at.source, start..start + raw.get().len());
        if let Some(first) = seen.get(&key) {
            errors.push(duplicate(&key, span, *first));
            continue;
        }
        find_errors(raw.get(), span, depth, errors);
        seen.insert(key, span);
    }
}

/// The byte at a line and a column of `serde_json`. Both begin with 1.
pub(crate) fn offset_of(text: &str, line: usize, column: usize) -> usize {
    let start: usize = text
        .split_inclusive('\n')
        .take(line.saturating_sub(1))
        .map(str::len)
        .sum();
    text.floor_char_boundary(start + column.saturating_sub(1))
}
