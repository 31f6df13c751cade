//! Errors and notes of one import.

use std::collections::BTreeMap;

use kit_lang::{Code, Diagnostic, MAX_DIAGNOSTICS, Span};

use super::json::{Node, Object, Position, Value};
use crate::codes;

/// Reason for fields that have no equivalent.
const NO_EQUIVALENT: &str = "Kit has no equivalent";

/// Suggested fix for a template.
pub(super) const RENDER: &str =
    "render it with InfraKit first: `infrakit template --final URL > groups.json`";

/// Type of a note.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The value is not in the file.
    NotConverted,
    /// The value differs, or was assumed.
    Changed,
    /// Kit does this itself.
    NotNeeded,
}

/// Part of the file that a note belongs to.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum Section {
    #[default]
    Cluster,
    Network,
    /// The group with this number in the document.
    Group(usize),
}

/// Difference between the document and the file.
#[derive(Debug)]
pub(crate) struct Note {
    pub(crate) outcome: Outcome,
    /// Path of the value, such as `[0].Properties.ID`.
    pub(crate) path: String,
    /// Line in the document, from 1.
    pub(crate) line: usize,
    /// Reason, and what to do.
    pub(crate) why: String,
    pub(super) start: u32,
    pub(super) place: Section,
}

/// Groups notes by their reason, in the order of their first note.
pub(crate) fn by_reason<'n>(
    notes: impl Iterator<Item = &'n Note>,
) -> Vec<(&'n str, Vec<&'n Note>)> {
    let mut reasons: Vec<(&str, Vec<&Note>)> = Vec::new();
    for note in notes {
        match reasons.iter_mut().find(|(why, _)| *why == note.why) {
            Some((_, all)) => all.push(note),
            None => reasons.push((&note.why, vec![note])),
        }
    }
    reasons
}

/// Collects errors and notes while the document is converted.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) errors: Vec<Diagnostic>,
    pub(super) notes: Vec<Note>,
    /// The place of the next notes.
    pub(super) place: Section,
    ids: BTreeMap<String, Span>,
}

impl Report {
    pub(super) fn error(&mut self, code: Code, at: &Position, message: String) {
        self.push(Diagnostic::error(code, at.span, message));
    }

    fn push(&mut self, error: Diagnostic) {
        if self.errors.len() < MAX_DIAGNOSTICS {
            self.errors.push(error);
        }
    }

    pub(super) fn unexpected(&mut self, node: &Node, expected: &str) {
        if !self.is_template(node) {
            let path = if node.at.path.is_empty() {
                "the document"
            } else {
                &node.at.path
            };
            let message = format!("{path}: expected {expected}, found {}", node.kind());
            self.error(codes::NOT_GROUPS, &node.at, message);
        }
    }

    /// Reports a string that contains a template.
    fn is_template(&mut self, node: &Node) -> bool {
        let found = matches!(&node.value, Value::String(text) if text.contains("{{"));
        if found {
            let message = format!("{}: template is not rendered", node.at.path);
            self.push(
                Diagnostic::error(codes::NOT_RENDERED, node.at.span, message).with_help(RENDER),
            );
        }
        found
    }

    /// Reports an ID that was used before.
    pub(super) fn check_unique(&mut self, kind: &str, id: &str, at: &Position) {
        let key = format!("{kind} {id}");
        if let Some(first) = self.ids.get(&key) {
            let error = Diagnostic::error(
                codes::NOT_GROUPS,
                at.span,
                format!("duplicate {kind} \"{id}\""),
            );
            self.push(error.with_label(*first, "first use"));
        } else {
            self.ids.insert(key, at.span);
        }
    }

    pub(super) fn note(&mut self, outcome: Outcome, at: &Position, why: impl Into<String>) {
        let (path, start) = (at.path.clone(), at.span.start);
        self.notes.push(Note {
            outcome,
            path,
            line: 0,
            why: why.into(),
            start,
            place: self.place,
        });
    }

    pub(super) fn object(&mut self, node: Node, expected: &str) -> Option<Object> {
        if let Value::Object(object) = node.value {
            return Some(object);
        }
        self.unexpected(&node, expected);
        None
    }

    /// Reads an object with a plugin. Returns its name in lower case, the position of the name and
    /// its properties.
    pub(super) fn plugin(&mut self, node: Node) -> Option<(String, Position, Option<Node>)> {
        let mut fields = self.object(node, "an object with a plugin")?;
        let plugin = fields.take("Plugin")?;
        let name = self.string(&plugin, "the name of a plugin")?;
        let properties = fields.take("Properties");
        self.note_rest(fields);
        Some((name.to_ascii_lowercase(), plugin.at, properties))
    }

    /// Returns the fields of an optional object.
    pub(super) fn fields(&mut self, node: Option<Node>) -> Object {
        node.and_then(|node| self.object(node, "an object"))
            .unwrap_or_default()
    }

    pub(super) fn list(&mut self, node: Node, expected: &str) -> Vec<Node> {
        if let Value::List(items) = node.value {
            return items;
        }
        self.unexpected(&node, expected);
        Vec::new()
    }

    pub(super) fn string(&mut self, node: &Node, expected: &str) -> Option<String> {
        match &node.value {
            Value::String(text) if !self.is_template(node) => Some(text.clone()),
            Value::String(_) => None,
            _ => {
                self.unexpected(node, expected);
                None
            }
        }
    }

    pub(super) fn optional_string(&mut self, node: Option<Node>) -> Option<String> {
        node.and_then(|node| self.string(&node, "a string"))
    }

    pub(super) fn number(&mut self, node: &Node, expected: &str) -> Option<u64> {
        if let Value::Number(Some(number)) = node.value {
            return Some(number);
        }
        self.unexpected(node, expected);
        None
    }

    /// Returns the entries of an object whose values are strings.
    pub(super) fn strings(&mut self, node: Node) -> Vec<(String, String)> {
        let Some(fields) = self.object(node, "an object with strings") else {
            return Vec::new();
        };
        fields
            .into_rest()
            .filter_map(|(name, node)| Some((name, self.string(&node, "a string")?)))
            .collect()
    }

    /// Adds a note for the field, if it is set.
    pub(super) fn note_field(
        &mut self,
        fields: &mut Object,
        name: &str,
        outcome: Outcome,
        why: &str,
    ) {
        if let Some(node) = fields.take(name) {
            self.note(outcome, &node.at, why);
        }
    }

    /// Adds a note for each remaining field.
    pub(super) fn note_rest(&mut self, fields: Object) {
        for (_, node) in fields.into_rest() {
            self.note(Outcome::NotConverted, &node.at, NO_EQUIVALENT);
        }
    }
}
