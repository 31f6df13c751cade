//! Objects that the operator gives in a data file: parameters, and snapshots of data sources.

use std::collections::BTreeMap;
use std::ops::Range;

use kit_graph::Value;
use kit_lang::{Diagnostic, SourceId, Span};

use crate::codes;
use crate::files::{Content, Format, Node};
use crate::places::Places;

/// A field of the object.
pub(crate) struct Entry {
    pub(crate) key: String,
    /// The place of the key.
    pub(crate) name: Span,
    /// None for an unsupported value, which is reported.
    pub(crate) value: Option<Value>,
    pub(crate) places: Places,
}

/// Returns the fields of the object in `text`, and its errors. `example` is a valid object for the
/// messages. No message repeats a value, which may be a secret.
pub(crate) fn entries(
    text: &str,
    source: SourceId,
    format: Format,
    example: &str,
) -> (Vec<Entry>, Vec<Diagnostic>) {
    let mut reader = Reader {
        source,
        errors: Vec::new(),
    };
    let error = match format.parse(text, source) {
        Ok(root) => match &root.content {
            Content::Object(fields) => return (reader.entries(fields), reader.errors),
            _ => reader.error(&root.range, "expected an object"),
        },
        Err(error) => Diagnostic::error(codes::INPUT_UNREADABLE, error.span, error.message),
    };
    let help = format!("for example {example}");
    (Vec::new(), vec![error.with_help(help)])
}

struct Reader {
    source: SourceId,
    errors: Vec<Diagnostic>,
}

impl Reader {
    fn span(&self, range: &Range<usize>) -> Span {
        Span::from_bytes(self.source, range.clone())
    }

    fn error(&self, range: &Range<usize>, message: impl Into<String>) -> Diagnostic {
        Diagnostic::error(codes::INPUT_UNREADABLE, self.span(range), message)
    }

    fn entries(&mut self, fields: &[(String, Node)]) -> Vec<Entry> {
        let fields = self.without_duplicates(fields).into_iter();
        let entries = fields
            .map(|(key, node)| Entry {
                key: key.clone(),
                name: self.span(&node.key),
                value: self.value(node),
                places: Places::of(node, self.source, 0),
            })
            .collect();
        self.errors.sort_by_key(|error| error.span.start);
        entries
    }

    /// Returns the first field with each key, and reports the others.
    fn without_duplicates<'n>(&mut self, fields: &'n [(String, Node)]) -> Vec<&'n (String, Node)> {
        let mut seen = BTreeMap::new();
        let is_first = |(key, node): &&(String, Node)| {
            let first = *seen.entry(key.clone()).or_insert(self.span(&node.key));
            let is_first = first == self.span(&node.key);
            if !is_first {
                let error = self.error(&node.key, format!("duplicate key `{key}`"));
                self.errors.push(error.with_label(first, "first value"));
            }
            is_first
        };
        fields.iter().filter(is_first).collect()
    }

    /// Converts a value. None if it has errors.
    fn value(&mut self, node: &Node) -> Option<Value> {
        let known = self.errors.len();
        let value = serde_json::from_value(self.json(node));
        if value.is_err() {
            let message = "a key in this value is reserved, because it begins with `$`";
            self.errors.push(self.error(&node.range, message));
        }
        value.ok().filter(|_| self.errors.len() == known)
    }

    /// Returns a value as JSON, in which a graph has its values. Reports the unsupported parts.
    fn json(&mut self, node: &Node) -> serde_json::Value {
        match &node.content {
            Content::Null => serde_json::Value::Null,
            Content::Bool(truth) => (*truth).into(),
            Content::Int(number) => (*number).into(),
            Content::Str(text) => text.as_str().into(),
            Content::List(items) => items.iter().map(|item| self.json(item)).collect(),
            Content::Object(fields) => {
                let fields = self.without_duplicates(fields).into_iter();
                fields.map(|(key, field)| (key, self.json(field))).collect()
            }
            Content::Unsupported(what) => {
                let error = self.error(&node.range, format!("{what} is not supported"));
                self.errors.push(error.with_help("use a string"));
                serde_json::Value::Null
            }
        }
    }
}
