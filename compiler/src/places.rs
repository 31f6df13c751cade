//! Places of a value from outside of the file and of the values in it, for errors.

use std::collections::BTreeMap;
use std::rc::Rc;

use kit_lang::{SourceId, Span};

use crate::files::{Content, Format, Node};

/// The place of a value, and the places of the values in it.
#[derive(Debug, Clone, PartialEq)]
pub struct Places {
    /// The place of the value.
    pub span: Span,
    /// The values in it, by key or by index, such as `[0]`.
    inside: Rc<BTreeMap<String, Self>>,
}

impl Places {
    /// The place of a value without known parts.
    pub(crate) fn at(span: Span) -> Self {
        Self {
            span,
            inside: Rc::default(),
        }
    }

    /// The place of a text, with its parts if it is JSON.
    pub(crate) fn of_text(text: &str, span: Span) -> Self {
        match Format::Json.parse(text, span.source) {
            Ok(node) => Self {
                span,
                ..Self::of(&node, span.source, span.start as usize)
            },
            Err(_) => Self::at(span),
        }
    }

    /// Returns the places in a value whose text begins at the byte `start` of its source.
    pub(crate) fn of(node: &Node, source: SourceId, start: usize) -> Self {
        let of = |node| Self::of(node, source, start);
        let inside = match &node.content {
            Content::List(items) => (0..).map(element).zip(items.iter().map(of)).collect(),
            Content::Object(fields) => fields
                .iter()
                .map(|(key, node)| (key.clone(), of(node)))
                .collect(),
            _ => BTreeMap::new(),
        };
        let span = Span::from_bytes(source, start + node.range.start..start + node.range.end);
        Self {
            span,
            inside: Rc::new(inside),
        }
    }

    /// The places in an inner value, or these places if it has none.
    pub(crate) fn step(&self, step: &str) -> &Self {
        self.inside.get(step).unwrap_or(self)
    }
}

/// The name of an element of a list in a path.
pub(crate) fn element(index: usize) -> String {
    format!("[{index}]")
}
