//! Errors of definitions that depend on themselves.

use itertools::Itertools as _;
use kit_lang::{Diagnostic, Span};

use crate::codes;

/// The maximum number of names in a message.
const MAX_NAMES: usize = 6;

/// The maximum number of labels.
const MAX_LABELS: usize = 4;

/// A definition in a cycle, and the place where the previous one uses it.
pub(crate) type Step = (String, Option<Span>);

/// The error of a cycle. `closing` is the place where the last definition uses the first one, and
/// `declared` that of the first definition.
pub(crate) fn error(
    message: &str,
    cycle: &[Step],
    closing: Option<Span>,
    declared: Span,
) -> Diagnostic {
    let mut names = cycle.iter().map(|(name, _)| name.as_str());
    let mut path = Vec::from_iter(names.clone().take(MAX_NAMES));
    if cycle.len() > MAX_NAMES {
        path.push("…");
    }
    path.extend(names.next());
    let message = match cycle.len() {
        1 => message.to_owned(),
        _ => format!("{message}: {}", path.join(" -> ")),
    };
    let last_use = cycle.iter().skip(1).rev().find_map(|(_, used)| *used);
    let span = closing.or(last_use).unwrap_or(declared);
    let mut error = Diagnostic::error(codes::CYCLE, span, message);
    for ((user, _), (name, used)) in cycle.iter().tuple_windows().take(MAX_LABELS) {
        let used = used.filter(|used| *used != span);
        error = error.maybe_label(used.map(|used| (used, format!("`{user}` uses `{name}`"))));
    }
    error
}
