//! Variables in Compose files: `$NAME`, `${NAME}`, and `${NAME-text}` with `-`, `+` or `?`. A colon
//! before the operator treats an empty variable as unset. `$$` is a dollar sign.

use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of variables inside each other.
const MAX_NESTING: usize = 16;

/// Environment variables.
#[derive(Default)]
pub(super) struct Variables {
    pub(super) values: BTreeMap<String, String>,
    /// Variables that were used without a value and a default. They are empty, as in Docker.
    pub(super) unset: BTreeSet<String>,
}

/// Reason why the variables in a text cannot be replaced.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum VariableError {
    #[error("expected a variable such as ${{NAME:-default}}; write $$ for a dollar sign")]
    Malformed,
    #[error("the variable {name} needs a value: {why}")]
    Required { name: String, why: String },
}

impl Variables {
    /// Replaces the variables in `text`.
    pub(super) fn interpolate(&mut self, mut text: &str) -> Result<String, VariableError> {
        let mut result = String::new();
        while let Some((before, after)) = text.split_once('$') {
            let (value, rest) = match split_name(after) {
                _ if after.starts_with('{') => {
                    let end = closing_brace(after).ok_or(VariableError::Malformed)?;
                    (self.evaluate(&after[1..end])?, &after[end + 1..])
                }
                ("", rest) => ("$".to_owned(), rest.strip_prefix('$').unwrap_or(rest)),
                (name, rest) => (self.evaluate(name)?, rest),
            };
            result.extend([before, &value]);
            text = rest;
        }
        Ok(result + text)
    }

    /// Returns the value of the text between `${` and `}`.
    fn evaluate(&mut self, expression: &str) -> Result<String, VariableError> {
        let (name, rest) = split_name(expression);
        if name.is_empty() {
            return Err(VariableError::Malformed);
        }
        let value = self.values.get(name).cloned();
        if rest.is_empty() {
            self.unset.extend(value.is_none().then(|| name.to_owned()));
            return Ok(value.unwrap_or_default());
        }
        let (value, rest) = match rest.strip_prefix(':') {
            Some(rest) => (value.filter(|value| !value.is_empty()), rest),
            None => (value, rest),
        };
        match (rest.split_at_checked(1), value) {
            (Some(("-" | "?", _)), Some(value)) => Ok(value),
            (Some(("-", text)), None) | (Some(("+", text)), Some(_)) => self.interpolate(text),
            (Some(("+", _)), None) => Ok(String::new()),
            (Some(("?", why)), None) => Err(VariableError::Required {
                name: name.to_owned(),
                why: why.to_owned(),
            }),
            _ => Err(VariableError::Malformed),
        }
    }
}

/// Returns the name at the start of `text`, which may be empty, and the rest.
fn split_name(text: &str) -> (&str, &str) {
    let rest =
        text.trim_start_matches(|letter: char| letter.is_ascii_alphanumeric() || letter == '_');
    text.split_at(text.len() - rest.len())
}

/// Returns the position of the brace that closes the one at the start of `text`.
fn closing_brace(text: &str) -> Option<usize> {
    let mut depth = 0;
    for (position, brace) in text.match_indices(['{', '}']) {
        depth = if brace == "{" { depth + 1 } else { depth - 1 };
        if depth == 0 || depth > MAX_NESTING {
            return (depth == 0).then_some(position);
        }
    }
    None
}
