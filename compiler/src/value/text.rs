//! Values as text: in strings and in messages.

use std::fmt::Write as _;
use std::time::Duration;

use itertools::Itertools as _;

use super::{Data, RuntimeValue, Value};
use crate::hir::Program;

/// Writes a scalar value. Returns false for other values.
pub(crate) fn write_scalar(data: &Data, out: &mut String) -> bool {
    // Writing to a String cannot fail.
    let _ = match data {
        Data::Bool(truth) => write!(out, "{truth}"),
        Data::Int(number) => write!(out, "{number}"),
        Data::Str(text) => out.write_str(text),
        Data::Ip(ip) => write!(out, "{ip}"),
        Data::Cidr(cidr) => write!(out, "{cidr}"),
        Data::Bytes(bytes) => out.write_str(&signed(*bytes, kit_graph::format_bytes)),
        Data::Duration(duration_ms) => {
            let format = |millis| kit_graph::format_duration(Duration::from_millis(millis));
            out.write_str(&signed(*duration_ms, format))
        }
        Data::Percent(percent) => write!(out, "{percent}%"),
        _ => return false,
    };
    true
}

/// Formats a quantity that can be negative.
fn signed(amount: i64, format: fn(u64) -> String) -> String {
    let text = format(amount.unsigned_abs());
    if amount < 0 { format!("-{text}") } else { text }
}

/// A value for a message, shortened.
pub(crate) fn show_value(program: &Program, value: &Value) -> String {
    show(program, value, 0)
}

/// The maximum depth of a value in a message.
const MAX_SHOWN_DEPTH: u32 = 2;

/// The maximum number of elements in a message.
const MAX_SHOWN_ELEMENTS: usize = 4;

/// The maximum length of a string in a message, in bytes.
const MAX_SHOWN_TEXT: usize = 60;

fn show(program: &Program, value: &Value, depth: u32) -> String {
    let inner = |value| show(program, value, depth + 1);
    match &value.data {
        Data::Str(text) => {
            let end = text.ceil_char_boundary(MAX_SHOWN_TEXT);
            let more = if end < text.len() { "…" } else { "" };
            format!("\"{}{more}\"", &text[..end])
        }
        Data::None => "none".into(),
        Data::Error | Data::Missing | Data::Unknown(_) => "?".into(),
        Data::Range(first, last) => format!("{first}..={last}"),
        Data::Runtime(runtime) => match &**runtime {
            RuntimeValue::Field(_, address) => address.clone(),
            RuntimeValue::Concat(_) => "a string known at run time".into(),
            RuntimeValue::Secret(name) => format!("the secret `{name}`"),
        },
        Data::Script(_) => "sh\"\"\"…\"\"\"".into(),
        Data::Resource(resource) => program.path_of(resource.def),
        Data::Config(config) => format!("{} {{ … }}", program.path_of(config.def)),
        Data::List(_) | Data::Map(_) | Data::Record(_) if depth >= MAX_SHOWN_DEPTH => "…".into(),
        Data::List(items) => {
            let elements = items.iter().take(MAX_SHOWN_ELEMENTS).map(inner).join(", ");
            let more = if items.len() > MAX_SHOWN_ELEMENTS {
                ", …"
            } else {
                ""
            };
            format!("[{elements}{more}]")
        }
        Data::Map(entries) => in_braces(
            entries
                .iter()
                .map(|(key, value)| format!("\"{key}\" = {}", inner(value))),
        ),
        Data::Record(fields) => in_braces(
            fields
                .iter()
                .map(|(name, value)| format!("{} = {}", program.names.text(*name), inner(value))),
        ),
        scalar => {
            let mut text = String::new();
            write_scalar(scalar, &mut text);
            text
        }
    }
}

fn in_braces(entries: impl Iterator<Item = String>) -> String {
    match entries.take(MAX_SHOWN_ELEMENTS).join(", ").as_str() {
        "" => "{}".into(),
        fields => format!("{{ {fields} }}"),
    }
}
