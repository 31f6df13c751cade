//! JSON values with their positions in the document.

use std::collections::BTreeMap;

use kit_lang::{SourceId, Span};
use serde_json::value::RawValue;

/// Position of a value.
#[derive(Debug, Clone)]
pub(super) struct Position {
    /// Path from the root of the document, such as `[0].Properties.ID`.
    pub(super) path: String,
    /// The first line of the value.
    pub(super) span: Span,
}

/// Value with its position.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) at: Position,
    pub(super) value: Value,
}

#[derive(Debug)]
pub(super) enum Value {
    Object(Object),
    List(Vec<Node>),
    String(String),
    Number(Option<u64>),
    Bool(bool),
    Null,
}

/// Fields of an object, without zero values: InfraKit writes null, false, 0 and empty values for
/// unset fields.
#[derive(Debug, Default)]
pub(super) struct Object(BTreeMap<String, Node>);

impl Node {
    /// Parses a document.
    pub(super) fn parse(source: SourceId, document: &str) -> Result<Self, serde_json::Error> {
        // A raw value is not fully validated, and its depth is not limited.
        serde_json::from_str::<serde_json::Value>(document)?;
        Self::read(
            source,
            document,
            serde_json::from_str(document)?,
            String::new(),
        )
    }

    fn read(
        source: SourceId,
        document: &str,
        raw: &RawValue,
        path: String,
    ) -> Result<Self, serde_json::Error> {
        let text = raw.get();
        let start = text.as_ptr() as usize - document.as_ptr() as usize;
        let end = start + text.lines().next().unwrap_or_default().len();
        let span = Span::from_bytes(source, start..end);
        let value = match text.as_bytes().first() {
            Some(b'{') => {
                let mut fields = BTreeMap::new();
                for (name, raw) in serde_json::from_str::<BTreeMap<String, &RawValue>>(text)? {
                    let node = Self::read(source, document, raw, field_path(&path, &name))?;
                    if !node.is_zero() {
                        fields.insert(name, node);
                    }
                }
                Value::Object(Object(fields))
            }
            Some(b'[') => {
                let items = serde_json::from_str::<Vec<&RawValue>>(text)?
                    .into_iter()
                    .enumerate();
                let items = items.map(|(index, raw)| {
                    Self::read(source, document, raw, format!("{path}[{index}]"))
                });
                Value::List(items.collect::<Result<_, _>>()?)
            }
            Some(b'"') => Value::String(serde_json::from_str(text)?),
            Some(b't') => Value::Bool(true),
            Some(b'f') => Value::Bool(false),
            Some(b'n') => Value::Null,
            _ => Value::Number(serde_json::from_str(text).ok()),
        };
        Ok(Self {
            at: Position { path, span },
            value,
        })
    }

    fn is_zero(&self) -> bool {
        match &self.value {
            Value::Object(Object(fields)) => fields.is_empty(),
            Value::List(items) => items.is_empty(),
            Value::String(text) => text.is_empty(),
            Value::Number(number) => *number == Some(0),
            Value::Bool(value) => !value,
            Value::Null => true,
        }
    }

    /// Returns the name of the value's type.
    pub(super) const fn kind(&self) -> &'static str {
        match self.value {
            Value::Object(_) => "an object",
            Value::List(_) => "a list",
            Value::String(_) => "a string",
            Value::Number(_) => "a number",
            Value::Bool(_) => "a boolean",
            Value::Null => "null",
        }
    }
}

fn field_path(path: &str, name: &str) -> String {
    let is_word = !name.is_empty()
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-');
    match (is_word, path) {
        (false, _) => format!("{path}[{name:?}]"),
        (true, "") => name.to_owned(),
        (true, _) => format!("{path}.{name}"),
    }
}

impl Object {
    /// Removes and returns a field. Ignores case, as Go does.
    pub(super) fn take(&mut self, name: &str) -> Option<Node> {
        let key = self
            .0
            .keys()
            .find(|key| key.eq_ignore_ascii_case(name))?
            .clone();
        self.0.remove(&key)
    }

    /// Returns all fields that were not taken.
    pub(super) fn into_rest(self) -> impl Iterator<Item = (String, Node)> {
        self.0.into_iter()
    }
}
