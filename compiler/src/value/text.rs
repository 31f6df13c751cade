//! Values as text: in strings and in messages.

use std::fmt::Write as _;
use std::time::Duration;

use super::{Data, RuntimeValue, Value};
use crate::hir::Program;

/// Writes a scalar value. Returns false for other values.
pub(crate) fn write_scalar(data: &Data, out: &mut String) -> bool {
    // Writing to a String cannot fail.
    match data {
        Data::Bool(truth) => out.push_str(if *truth { "true" } else { "false" }),
        Data::Int(number) => {
            let _ = write!(out, "{number}");
        }
        Data::Str(text) => out.push_str(text),
        Data::Ip(ip) => {
            let _ = write!(out, "{ip}");
        }
        Data::Cidr(cidr) => {
            let _ = write!(out, "{cidr}");
        }
        Data::Bytes(bytes) => out.push_str(&signed(*bytes, kit_graph::format_bytes)),
        Data::Duration(duration_ms) => {
            let format = |millis| kit_graph::format_duration(Duration::from_millis(millis));
            out.push_str(&signed(*duration_ms, format))
        }
        Data::Percent(percent) => {
            let _ = write!(out, "{percent}%");
        }
        _ => return false,
    }
    true
}

/// Formats a quantity that can be negative.
fn signed(amount: i64, format: fn(u64) -> String) -> String {
    let text = format(amount.unsigned_abs());
    if amount < 0 { format!("-{text}") } else { text }
}

/// A value for a message, shortened.
pub(crate) fn show_value(program: &Program, value: &Value) -> String {
    let mut text = String::new();
    show(program, &value.data, &mut text, 0);
    text
}

/// The maximum depth of a value in a message.
const MAX_SHOWN_DEPTH: u32 = 2;

/// The maximum number of elements in a message.
const MAX_SHOWN_ELEMENTS: usize = 4;

/// The maximum length of a string in a message, in bytes.
const MAX_SHOWN_TEXT: usize = 60;

fn show(program: &Program, data: &Data, out: &mut String, depth: u32) {
    match data {
        Data::Str(text) => {
            out.push('"');
            let end = text
                .char_indices()
                .map(|(at, _)| at)
                .find(|at| *at >= MAX_SHOWN_TEXT)
                .unwrap_or(text.len());
            out.push_str(&text[..end]);
            out.push_str(if end < text.len() { "…\"" } else { "\"" });
        }
        Data::None => out.push_str("none"),
        Data::Error | Data::Missing | Data::Unknown(_) => out.push('?'),
        Data::Range(first, last) => {
            let _ = write!(out, "{first}..={last}");
        }
        Data::Runtime(runtime) => match &**runtime {
            RuntimeValue::Field(_, address) => out.push_str(address),
            RuntimeValue::Concat(_) => out.push_str("a string known at run time"),
            RuntimeValue::Secret(name) => {
                let _ = write!(out, "the secret `{name}`");
            }
        },
        Data::Script(_) => out.push_str("sh\"\"\"…\"\"\""),
        Data::Resource(resource) => out.push_str(&program.path_of(resource.def)),
        Data::Config(config) => {
            let _ = write!(out, "{} {{ … }}", program.path_of(config.def));
        }
        Data::List(_) | Data::Map(_) | Data::Record(_) if depth >= MAX_SHOWN_DEPTH => out.push('…'),
        Data::List(items) => {
            out.push('[');
            for (index, item) in items.iter().enumerate().take(MAX_SHOWN_ELEMENTS) {
                if index > 0 {
                    out.push_str(", ");
                }
                show(program, &item.data, out, depth + 1);
            }
            out.push_str(if items.len() > MAX_SHOWN_ELEMENTS {
                ", …]"
            } else {
                "]"
            });
        }
        Data::Map(entries) if entries.is_empty() => out.push_str("{}"),
        Data::Record(fields) if fields.is_empty() => out.push_str("{}"),
        Data::Map(entries) => {
            out.push_str("{ ");
            for (index, (key, value)) in entries.iter().enumerate().take(MAX_SHOWN_ELEMENTS) {
                let _ = write!(out, "{}\"{key}\" = ", if index > 0 { ", " } else { "" });
                show(program, &value.data, out, depth + 1);
            }
            out.push_str(" }");
        }
        Data::Record(fields) => {
            out.push_str("{ ");
            for (index, (name, value)) in fields.iter().enumerate().take(MAX_SHOWN_ELEMENTS) {
                let _ = write!(
                    out,
                    "{}{} = ",
                    if index > 0 { ", " } else { "" },
                    program.names.text(*name)
                );
                show(program, &value.data, out, depth + 1);
            }
            out.push_str(" }");
        }
        scalar => {
            write_scalar(scalar, out);
        }
    }
}
