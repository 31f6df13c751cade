//! The method `json`, which encodes a value.

use std::rc::Rc;

use kit_graph::SecretText;

use super::{Evaluator, MAX_TEXT_BYTES};
use crate::hir::ExprId;
use crate::value::{Data, Origin, RuntimeValue, Value, write_scalar};
use crate::{codes, secret_names};

/// JSON text with secrets in it.
#[derive(Default)]
struct Encoded {
    /// Texts and secrets before `text`.
    parts: Vec<Data>,
    text: String,
    /// The length of `parts` in bytes. A secret counts with its name.
    parts_length: usize,
}

/// The reason why a value has no JSON text.
enum NotEncoded {
    TooLong,
    /// A runtime field, by its address.
    RuntimeField(String),
    /// A part that is not yet known or has an error.
    Unresolved(Value),
}

impl Encoded {
    fn push_secret(&mut self, name: String) {
        self.parts_length += self.text.len() + name.len();
        let before = std::mem::take(&mut self.text);
        if !before.is_empty() {
            self.parts.push(Data::Str(before.into()));
        }
        self.parts.push(Data::secret(name));
    }

    fn into_value(mut self, origin: Origin) -> Value {
        let last = Data::Str(self.text.into());
        if self.parts.is_empty() {
            return Value::new(last, origin);
        }
        self.parts.push(last);
        let parts = self.parts.into_iter().map(|part| Value::new(part, origin));
        let concat = RuntimeValue::Concat(parts.collect());
        Value::new(Data::Runtime(Rc::new(concat)), origin)
    }
}

/// Returns a text as the content of a JSON string, without the quotes.
fn escaped(text: &str) -> String {
    let mut quoted = serde_json::to_string(text).unwrap_or_default();
    quoted.pop();
    quoted.drain(..quoted.len().min(1));
    quoted
}

impl Evaluator<'_> {
    /// Returns the value of `base` as compact JSON. Keys are sorted, so their order in the file
    /// does not change the graph.
    pub(super) fn json(&mut self, module: u16, expr: ExprId, base: ExprId) -> Value {
        let origin = Origin::expr(module, expr);
        let value = self.eval(module, base);
        let mut encoded = Encoded::default();
        let result = self.encode(&value, &mut encoded);
        self.count_parts(encoded.parts_length + encoded.text.len());
        match result {
            Ok(()) => encoded.into_value(origin),
            Err(NotEncoded::RuntimeField(address)) => {
                let message =
                    format!("`json` cannot encode `{address}`, which is known only at run time");
                self.fail(codes::RUNTIME_VALUE_USED, module, base, message, None)
            }
            Err(NotEncoded::Unresolved(part)) => self.undecided(module, base, part, origin),
            Err(NotEncoded::TooLong) => self.too_long(module, expr),
        }
    }

    fn encode(&mut self, value: &Value, out: &mut Encoded) -> Result<(), NotEncoded> {
        let names = &self.program.names;
        match &value.data {
            Data::None => out.text.push_str("null"),
            Data::Bool(_) | Data::Int(_) => drop(write_scalar(&value.data, &mut out.text)),
            Data::Range(first, last) => {
                let numbers = (*first..=*last).map(|it| Value::new(Data::Int(it), value.origin));
                self.encode_list(numbers, out)?;
            }
            Data::List(items) => self.encode_list(items.iter().cloned(), out)?,
            Data::Map(entries) => {
                let entries = entries.iter().map(|(key, entry)| (&**key, entry));
                self.encode_object(entries.collect(), out)?;
            }
            Data::Record(fields) => {
                let set_fields = fields.iter().filter(|(_, field)| !field.is_none());
                let entries = set_fields.map(|(name, field)| (names.text(*name), field));
                self.encode_object(entries.collect(), out)?;
            }
            _ => {
                out.text.push('"');
                self.encode_text(value, out)?;
                out.text.push('"');
            }
        }
        if out.parts_length + out.text.len() > MAX_TEXT_BYTES {
            return Err(NotEncoded::TooLong);
        }
        Ok(())
    }

    fn encode_list(
        &mut self,
        items: impl Iterator<Item = Value>,
        out: &mut Encoded,
    ) -> Result<(), NotEncoded> {
        out.text.push('[');
        for (index, item) in items.enumerate() {
            if index > 0 {
                out.text.push(',');
            }
            self.encode(&item, out)?;
        }
        out.text.push(']');
        Ok(())
    }

    fn encode_object(
        &mut self,
        mut entries: Vec<(&str, &Value)>,
        out: &mut Encoded,
    ) -> Result<(), NotEncoded> {
        entries.sort_by_key(|(key, _)| *key);
        out.text.push('{');
        for (index, (key, entry)) in entries.into_iter().enumerate() {
            let separator = if index > 0 { "," } else { "" };
            out.text
                .push_str(&format!("{separator}\"{}\":", escaped(key)));
            self.encode(entry, out)?;
        }
        out.text.push('}');
        Ok(())
    }

    /// Writes the content of a JSON string.
    fn encode_text(&mut self, value: &Value, out: &mut Encoded) -> Result<(), NotEncoded> {
        let mut text = String::new();
        if write_scalar(&value.data, &mut text) {
            out.text.push_str(&escaped(&text));
            return Ok(());
        }
        let Data::Runtime(runtime) = &value.data else {
            return Err(NotEncoded::Unresolved(value.clone()));
        };
        match &**runtime {
            RuntimeValue::Concat(parts) => parts
                .iter()
                .try_for_each(|part| self.encode_text(part, out)),
            // The escaped text is a secret of its own. So machines only insert it, as any other.
            RuntimeValue::Secret(name) => {
                let escaped_name = secret_names::escaped_name(name);
                if let Some(secret) = self.secrets.get(&**name) {
                    let secret = SecretText::new(escaped(secret.expose()));
                    self.secrets.insert(escaped_name.clone(), secret);
                }
                out.push_secret(escaped_name);
                Ok(())
            }
            RuntimeValue::Field(_, address) => Err(NotEncoded::RuntimeField(address.clone())),
        }
    }
}
