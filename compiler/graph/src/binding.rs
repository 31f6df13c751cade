//! Parameters that get their value after compiling, such as those of a CloudFormation stack.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::{Graph, Value};

/// Places in a graph with the value of one parameter: JSON pointers (RFC 6901), each with the
/// offset that is added to a number.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Binding(pub BTreeMap<String, i64>);

/// Reason why a parameter cannot get its value.
#[derive(Debug, thiserror::Error)]
pub enum BindingError {
    /// The graph has no value at this JSON pointer.
    #[error("the graph has no {0}")]
    NoPlace(String),
    /// The JSON pointer leads to a number, and the text is none.
    #[error("{0}: expected a whole number, found \"{1}\"")]
    NotANumber(String, String),
    /// The graph is invalid with this value.
    #[error("invalid value {0}: {1}")]
    InvalidValue(String, #[source] serde_json::Error),
}

impl Binding {
    /// Returns the places where `other` differs from `graph`, which was compiled with `value`.
    /// [`Graph::with_value`] shows if they explain the whole difference.
    #[must_use]
    pub fn between(graph: &Graph, other: &Graph, value: &Value) -> Self {
        let other = json!(other);
        Self::of(graph, |pointer, leaf| {
            match (leaf.as_i64(), value.as_int()) {
                _ if other.pointer(pointer) == Some(leaf) => None,
                (Some(number), Some(value)) => number.checked_sub(value),
                _ => Some(0),
            }
        })
    }

    /// Returns all places with this string.
    #[must_use]
    pub fn of_string(graph: &Graph, text: &str) -> Self {
        Self::of(graph, |_, leaf| (leaf == text).then_some(0))
    }

    fn of(graph: &Graph, offset: impl Fn(&str, &Json) -> Option<i64>) -> Self {
        let graph = json!(graph);
        let (mut places, mut open) = (BTreeMap::new(), vec![(String::new(), &graph)]);
        while let Some((pointer, value)) = open.pop() {
            let below =
                |name: &str| format!("{pointer}/{}", name.replace('~', "~0").replace('/', "~1"));
            match value {
                _ if matches!(pointer.as_str(), "/hash" | "/provenance") => {}
                Json::Object(fields) => {
                    open.extend(fields.iter().map(|(name, value)| (below(name), value)))
                }
                Json::Array(items) => open.extend(
                    items
                        .iter()
                        .enumerate()
                        .map(|(n, it)| (below(&n.to_string()), it)),
                ),
                leaf => places.extend(offset(&pointer, leaf).map(|offset| (pointer, offset))),
            }
        }
        Self(places)
    }
}

impl Graph {
    /// Returns the graph with `text` as the value of a parameter, and its new hash.
    ///
    /// # Errors
    /// If the graph lacks one of the places, or the value does not fit there.
    pub fn with_value(&self, binding: &Binding, text: &str) -> Result<Self, BindingError> {
        let mut graph = json!(self);
        for (pointer, offset) in &binding.0 {
            let place = graph
                .pointer_mut(pointer)
                .ok_or_else(|| BindingError::NoPlace(pointer.clone()))?;
            *place = if place.is_number() {
                let number = text
                    .parse::<i64>()
                    .ok()
                    .and_then(|number| number.checked_add(*offset));
                number
                    .ok_or_else(|| BindingError::NotANumber(pointer.clone(), text.to_owned()))?
                    .into()
            } else {
                text.into()
            };
        }
        let graph: Self = serde_json::from_str(&graph.to_string())
            .map_err(|why| BindingError::InvalidValue(text.to_owned(), why))?;
        Ok(graph.sealed())
    }
}
