//! Places of the values in a JSON value, for errors.

use std::fmt;
use std::rc::Rc;

use kit_lang::{SourceId, Span, to_u32};
use serde::de::{Deserializer as _, Error as _, MapAccess, SeqAccess, Unexpected, Visitor};
use serde_json::value::RawValue;

/// The place of a value, and the places of the values in it.
#[derive(Debug, Clone, PartialEq)]
pub struct JsonSpans {
    /// The place of the value.
    pub span: Span,
    /// The values in it, by key or by index, such as `[0]`.
    pub inside: Vec<(String, Rc<JsonSpans>)>,
}

impl JsonSpans {
    /// Reads the places in a JSON value at a place of its source. None for scalar values.
    pub(crate) fn of_json(text: &str, at: Span) -> Option<Rc<Self>> {
        text.trim_start()
            .starts_with(['[', '{'])
            .then(|| Self::read(text, at.source, at.start))
    }

    fn read(text: &str, source: SourceId, start: u32) -> Rc<Self> {
        let offset = |length: usize| start.saturating_add(to_u32(length));
        let mut inside = Vec::new();
        if text.trim_start().starts_with(['[', '{']) {
            let entries = raw_entries(text);
            inside.reserve_exact(entries.len());
            for (key, raw) in entries {
                // The raw value is a slice of the text.
                let before = (raw.get().as_ptr() as usize).saturating_sub(text.as_ptr() as usize);
                inside.push((key, Self::read(raw.get(), source, offset(before))));
            }
        }
        Rc::new(Self {
            span: Span {
                source,
                start,
                end: offset(text.len()),
            },
            inside,
        })
    }

    /// The places in an inner value.
    pub(crate) fn step(&self, step: &str) -> Option<&Rc<Self>> {
        self.inside
            .iter()
            .find(|(known, _)| known == step)
            .map(|(_, parts)| parts)
    }

    /// The place of the innermost value that exists on a path.
    pub(crate) fn span_at(&self, steps: &[String]) -> Span {
        match steps
            .split_first()
            .and_then(|(first, rest)| Some(self.step(first)?.span_at(rest)))
        {
            Some(span) => span,
            None => self.span,
        }
    }
}

/// The values in an object or a list, by key or by index. Empty for other values.
pub(crate) fn raw_entries(text: &str) -> Vec<(String, &RawValue)> {
    read(text, true).unwrap_or_default()
}

/// The values in an object, by key.
///
/// # Errors
/// If the text is not a JSON object.
pub(crate) fn raw_fields(text: &str) -> serde_json::Result<Vec<(String, &RawValue)>> {
    read(text, false)
}

fn read(text: &str, takes_lists: bool) -> serde_json::Result<Vec<(String, &RawValue)>> {
    let mut reader = serde_json::Deserializer::from_str(text);
    let entries = reader.deserialize_any(RawEntries { takes_lists })?;
    reader.end()?;
    Ok(entries)
}

/// The name of an element of a list in a path.
pub(crate) fn element(index: usize) -> String {
    format!("[{index}]")
}

/// Reads an object or a list without its values.
struct RawEntries {
    takes_lists: bool,
}

impl<'de> Visitor<'de> for RawEntries {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.takes_lists {
            "an object or a list"
        } else {
            "an object"
        })
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut all = Vec::new();
        while let Some(entry) = map.next_entry()? {
            all.push(entry);
        }
        Ok(all)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        if !self.takes_lists {
            return Err(A::Error::invalid_type(Unexpected::Seq, &self));
        }
        let mut all = Vec::new();
        while let Some(raw) = list.next_element()? {
            all.push((element(all.len()), raw));
        }
        Ok(all)
    }
}
