//! Reads the fields of a graph: `optional(fields, "grace", duration)`.
//!
//! The compiler has checked them, so only a graph from another source can have an invalid one.

use std::error::Error;
use std::str::FromStr;
use std::time::Duration;

use kit_graph::{Properties, Script, Value, parse_duration, parse_percent};

/// Result of reading a value.
pub(crate) type Parsed<T> = Result<T, Source>;

pub(crate) type Source = Box<dyn Error + Send + Sync>;

#[derive(Debug, thiserror::Error)]
#[error("{name}: {source}")]
pub(crate) struct InvalidField {
    pub(crate) name: String,
    pub(crate) source: Source,
}

/// Reads a field that may be missing or `none`.
pub(crate) fn optional<'v, T>(
    fields: &'v Properties,
    name: &'static str,
    read: impl FnOnce(&'v Value) -> Parsed<T>,
) -> Parsed<Option<T>> {
    let value = fields.get(name).filter(|value| **value != Value::Null);
    value.map(read).transpose().map_err(|source| {
        InvalidField {
            name: name.to_owned(),
            source,
        }
        .into()
    })
}

pub(crate) fn required<'v, T>(
    fields: &'v Properties,
    name: &'static str,
    read: impl FnOnce(&'v Value) -> Parsed<T>,
) -> Parsed<T> {
    optional(fields, name, read)?.ok_or_else(|| format!("{name} is missing").into())
}

pub(crate) fn text(value: &Value) -> Parsed<&str> {
    Ok(value.as_str().ok_or("expected a string")?)
}

/// Reads a string as any type, such as an IP address.
pub(crate) fn from_text<T: FromStr<Err: Error + Send + Sync + 'static>>(
    value: &Value,
) -> Parsed<T> {
    Ok(text(value)?.parse()?)
}

pub(crate) fn duration(value: &Value) -> Parsed<Duration> {
    Ok(parse_duration(text(value)?)?)
}

pub(crate) fn percent(value: &Value) -> Parsed<u32> {
    Ok(parse_percent(text(value)?)?)
}

pub(crate) fn number<T: TryFrom<i64, Error: Error + Send + Sync + 'static>>(
    value: &Value,
) -> Parsed<T> {
    Ok(value.as_int().ok_or("expected a number")?.try_into()?)
}

pub(crate) fn record(value: &Value) -> Parsed<&Properties> {
    Ok(value.as_map().ok_or("expected a map")?)
}

pub(crate) fn list(value: &Value) -> Parsed<&[Value]> {
    match value {
        Value::List(items) => Ok(items),
        _ => Err("expected a list".into()),
    }
}

pub(crate) fn script(value: &Value) -> Parsed<Script> {
    Ok(value.as_script().ok_or("expected a script")?.clone())
}

/// Reads a script without runtime fields.
pub(crate) fn resolved_script(value: &Value) -> Parsed<Script> {
    let mut result = script(value);
    value.each_ref(&mut |field| {
        result = Err(format!("the script reads {field}, which only `setup` can do").into());
    });
    result
}

/// Reads a script without runtime fields and without secrets.
pub(crate) fn public_script(value: &Value) -> Parsed<Script> {
    let script = resolved_script(value)?;
    if let Some(secret) = script.secrets().first() {
        return Err(format!(
            "the script reads the secret {secret}: only `setup` can do so, and write it to a file"
        )
        .into());
    }
    Ok(script)
}
