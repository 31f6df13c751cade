//! Errors of definitions that depend on themselves.

use kit_lang::{Diagnostic, Span};

use crate::codes;

/// The maximum number of names in a message.
const MAX_NAMES: usize = 6;

/// The maximum number of labels.
const MAX_LABELS: usize = 4;

/// A definition in a cycle.
pub(crate) struct Step {
    pub(crate) name: String,
    /// The place where the previous definition uses it. For the first one, the previous one is the
    /// last.
    pub(crate) used: Option<Span>,
}

/// The error of a cycle, at the place where it closes. `declared` is the place of its first
/// definition.
pub(crate) fn error(message: &str, declared: Span, cycle: &[Step]) -> Diagnostic {
    let mut path: Vec<&str> = cycle
        .iter()
        .take(MAX_NAMES)
        .map(|step| step.name.as_str())
        .collect();
    if cycle.len() > MAX_NAMES {
        path.push("…");
    }
    path.extend(cycle.first().map(|first| first.name.as_str()));
    let path = if cycle.len() > 1 {
        format!(": {}", path.join(" -> "))
    } else {
        String::new()
    };
    let closes = cycle
        .first()
        .into_iter()
        .chain(cycle.iter().rev())
        .find_map(|step| step.used);
    let span = closes.unwrap_or(declared);
    let mut error = Diagnostic::error(codes::CYCLE, span, format!("{message}{path}"));
    for pair in cycle.windows(2).take(MAX_LABELS) {
        if let Some(used) = pair[1].used.filter(|used| *used != span) {
            error = error.with_label(used, format!("`{}` uses `{}`", pair[0].name, pair[1].name));
        }
    }
    error
}
