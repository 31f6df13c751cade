//! Values in a graph.

use std::fmt;

use derive_more::{Deref, DerefMut, IntoIterator};
use litemap::LiteMap;
use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde::ser::{Serialize, Serializer};

use crate::script::Script;

/// Fields by name, in the order of their names.
#[derive(
    Debug,
    Clone,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    serde::Deserialize,
    Deref,
    DerefMut,
    IntoIterator,
)]
#[into_iterator(owned, ref)]
pub struct Properties(LiteMap<String, Value>);

impl Properties {
    /// Returns a record without fields.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// True if there are no fields.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromIterator<(String, Value)> for Properties {
    fn from_iter<I: IntoIterator<Item = (String, Value)>>(fields: I) -> Self {
        Self(fields.into_iter().collect())
    }
}

impl Serialize for Properties {
    // `LiteMap` itself becomes a list in JSON if it is empty.
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_map(self.iter())
    }
}

/// A value that needs no evaluation: a literal, a reference to a resource, a concatenation, the
/// name of a secret, or a script.
///
/// IP addresses, networks, sizes (`20GiB`), durations (`30s`) and percentages (`25%`) are strings
/// in canonical form, see [`crate::parse_bytes`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Value {
    /// `none`.
    Null,
    Bool(bool),
    Int(i64),
    /// A string, also for IP addresses, sizes and the other types in canonical form.
    String(String),
    List(Vec<Value>),
    /// A record or a map.
    Map(Properties),
    /// `{"$ref": "net.id"}`: a resource or one of its runtime fields.
    Ref(String),
    /// `{"$concat": […]}`: a string with parts that are known only at run time.
    Concat(Vec<Value>),
    /// `{"$secret": "name"}`: a secret, represented by its name.
    Secret(String),
    /// `{"$script": {"text": "…", "variables": {…}}}`: a shell script.
    Script(Box<Script>),
}

impl Value {
    /// Returns the string, if the value is one.
    #[must_use]
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::String(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the integer, if the value is one.
    #[must_use]
    pub fn as_int(&self) -> Option<i64> {
        match self {
            Self::Int(number) => Some(*number),
            _ => None,
        }
    }

    /// Returns the Boolean, if the value is one.
    #[must_use]
    pub fn as_bool(&self) -> Option<bool> {
        match self {
            Self::Bool(truth) => Some(*truth),
            _ => None,
        }
    }

    /// Returns the fields, if the value is a record or map.
    #[must_use]
    pub fn as_map(&self) -> Option<&Properties> {
        match self {
            Self::Map(fields) => Some(fields),
            _ => None,
        }
    }

    /// Returns the script, if the value is one.
    #[must_use]
    pub fn as_script(&self) -> Option<&Script> {
        match self {
            Self::Script(script) => Some(script),
            _ => None,
        }
    }

    /// Returns a field of a record or map.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.as_map().and_then(|fields| fields.get(name))
    }

    /// Calls `visit` for each address that the value refers to.
    pub fn each_ref(&self, visit: &mut impl FnMut(&str)) {
        self.each_leaf(&mut |leaf| {
            if let Self::Ref(address) = leaf {
                visit(address);
            }
        });
    }

    /// Visits the values that contain no others, at any depth.
    pub(crate) fn each_leaf<'v>(&'v self, visit: &mut impl FnMut(&'v Self)) {
        match self {
            Self::List(items) | Self::Concat(items) => {
                items.iter().for_each(|item| item.each_leaf(visit))
            }
            Self::Map(fields) => fields.values().for_each(|item| item.each_leaf(visit)),
            Self::Script(script) => script
                .variables
                .values()
                .for_each(|item| item.each_leaf(visit)),
            leaf => visit(leaf),
        }
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::String(text.to_owned())
    }
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Null => out.serialize_unit(),
            Self::Bool(truth) => out.serialize_bool(*truth),
            Self::Int(number) => out.serialize_i64(*number),
            Self::String(text) => out.serialize_str(text),
            Self::List(items) => items.serialize(out),
            Self::Map(fields) => fields.serialize(out),
            Self::Ref(address) => out.collect_map([("$ref", address)]),
            Self::Concat(parts) => out.collect_map([("$concat", parts)]),
            Self::Secret(name) => out.collect_map([("$secret", name)]),
            Self::Script(script) => out.collect_map([("$script", script)]),
        }
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        input.deserialize_any(ValueVisitor)
    }
}

struct ValueVisitor;

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string, integer, Boolean, null, list or object")
    }

    fn visit_unit<E: de::Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E: de::Error>(self, truth: bool) -> Result<Value, E> {
        Ok(Value::Bool(truth))
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Value, E> {
        Ok(Value::Int(number))
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Value, E> {
        i64::try_from(number)
            .map(Value::Int)
            .map_err(|_| E::custom("integer does not fit into 64 bits"))
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<Value, E> {
        Err(E::custom(format!("expected integer, found {number}")))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Value, E> {
        Ok(Value::String(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element()? {
            list.push(item);
        }
        Ok(Value::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut fields: Vec<(String, Value)> = Vec::new();
        while let Some(field) = entries.next_entry()? {
            fields.push(field);
        }
        fields.sort_by(|(a, _), (b, _)| a.cmp(b));
        if let Some([(key, _), _]) = fields.array_windows().find(|[(a, _), (b, _)]| a == b) {
            return Err(de::Error::custom(format!("duplicate key \"{key}\"")));
        }
        let is_special = matches!(&fields[..], [(key, _)] if key.starts_with('$'));
        match fields.pop_if(|_| is_special) {
            Some((key, Value::String(address))) if key == "$ref" => Ok(Value::Ref(address)),
            Some((key, Value::String(name))) if key == "$secret" => Ok(Value::Secret(name)),
            Some((key, Value::List(parts))) if key == "$concat" => Ok(Value::Concat(parts)),
            Some((key, Value::Map(fields))) if key == "$script" => script(fields),
            Some((key, _)) => Err(de::Error::custom(format!(
                "invalid special value \"{key}\""
            ))),
            None => Ok(Value::Map(fields.into_iter().collect())),
        }
    }
}

/// Converts the fields of a `$script` object to a script.
fn script<E: de::Error>(mut fields: Properties) -> Result<Value, E> {
    let text = match fields.remove("text") {
        Some(Value::String(text)) => text,
        _ => return Err(E::custom("missing or invalid \"text\" of a script")),
    };
    let variables = match fields.remove("variables") {
        None => Properties::new(),
        Some(Value::Map(variables)) => variables,
        Some(_) => return Err(E::custom("\"variables\" of a script must be an object")),
    };
    let single = |value: &Value| {
        matches!(
            value,
            Value::Bool(_)
                | Value::Int(_)
                | Value::String(_)
                | Value::Ref(_)
                | Value::Concat(_)
                | Value::Secret(_)
        )
    };
    if let Some((name, _)) = variables.iter().find(|(_, value)| !single(value)) {
        return Err(E::custom(format!(
            "variable {name:?} of a script must be a single value"
        )));
    }
    match fields.keys().next() {
        Some(name) => Err(E::custom(format!("unknown field {name:?} of a script"))),
        None => Ok(Value::Script(Box::new(Script { text, variables }))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_json_round_trip() {
        let variables = [
            ("A".to_owned(), Value::Secret("token".to_owned())),
            ("B".to_owned(), Value::Int(1)),
        ];
        let script = Value::Script(Box::new(Script {
            text: "echo\n".to_owned(),
            variables: variables.into_iter().collect(),
        }));
        let text = serde_json::to_string(&script).unwrap();
        assert_eq!(
            text,
            r#"{"$script":{"text":"echo\n","variables":{"A":{"$secret":"token"},"B":1}}}"#
        );
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), script);
        let bare = Value::Script(Box::new(Script {
            text: String::new(),
            variables: Properties::new(),
        }));
        let text = serde_json::to_string(&bare).unwrap();
        assert_eq!(text, r#"{"$script":{"text":""}}"#);
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), bare);
    }

    #[test]
    fn invalid_script_json_is_an_error() {
        for wrong in [
            r#"{"$script": "echo"}"#,
            r#"{"$script": {}}"#,
            r#"{"$script": {"text": 1}}"#,
            r#"{"$script": {"text": "", "variables": []}}"#,
            r#"{"$script": {"text": "", "variables": {"A": []}}}"#,
            r#"{"$script": {"text": "", "variables": {"A": {"$script": {"text": ""}}}}}"#,
            r#"{"$script": {"text": "", "shell": "bash"}}"#,
        ] {
            assert!(serde_json::from_str::<Value>(wrong).is_err(), "{wrong}");
        }
    }
}
