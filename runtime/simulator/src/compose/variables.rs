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

const MALFORMED: &str = "expected a variable such as ${NAME:-default}; write $$ for a dollar sign";

impl Variables {
    /// Replaces the variables in `text`.
    pub(super) fn interpolate(&mut self, mut text: &str) -> Result<String, String> {
        let mut result = String::new();
        while let Some((before, after)) = text.split_once('$') {
            let (value, rest) = match split_name(after) {
                _ if after.starts_with('{') => {
                    let end = closing_brace(after).ok_or(MALFORMED)?;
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
    fn evaluate(&mut self, expression: &str) -> Result<String, String> {
        let (name, rest) = split_name(expression);
        if name.is_empty() {
            return Err(MALFORMED.to_owned());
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
            (Some(("?", why)), None) => Err(format!("the variable {name} needs a value: {why}")),
            _ => Err(MALFORMED.to_owned()),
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
