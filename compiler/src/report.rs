//! Diagnostics of a compilation, and suggestions for misspelt names.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use kit_lang::{Code, Diagnostic, DiagnosticSink, Severity, Span};

/// The maximum number of names compared for one suggestion.
const MAX_COMPARISONS: usize = 1_000;

/// The maximum number of labels of a diagnostic.
const MAX_LABELS: usize = 8;

/// The maximum number of repetitions whose labels are added to the first diagnostic.
const MAX_MERGED: usize = 64;

/// The expression that causes a diagnostic. It may be evaluated several times: in a `for`, for
/// members, in instances of a component.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Cause {
    pub(crate) module: u16,
    pub(crate) expr: u32,
}

/// The diagnostics so far.
#[derive(Debug, Default)]
pub(crate) struct Report {
    sink: DiagnosticSink,
    /// Causes and numbers of repetitions, by the index of the first diagnostic.
    repetitions: BTreeMap<usize, (Cause, usize)>,

    /// The declaration of the instance of a component that is being evaluated.
    pub(crate) instance: Option<Span>,
    /// Text that an unclosed bracket puts into the wrong block. Its errors follow from the bracket.
    pub(crate) misplaced: Vec<Span>,
}

impl Report {
    /// Adds a diagnostic, unless the report has it already.
    pub(crate) fn push(&mut self, diagnostic: Diagnostic) {
        self.push_with(|| diagnostic);
    }

    /// True if a further warning would be dropped, so that its suggestion is not worth computing.
    pub(crate) fn is_full(&self) -> bool {
        self.sink.is_full()
    }

    /// Like [`Self::push`], for a diagnostic with a suggestion. It is not created if the report is
    /// full: 5,000 unknown names would need millions of comparisons.
    pub(crate) fn push_with(&mut self, create: impl FnOnce() -> Diagnostic) {
        if self.sink.is_full() {
            if self
                .sink
                .as_slice()
                .iter()
                .all(|earlier| earlier.severity == Severity::Error)
            {
                self.sink.count_dropped();
                return;
            }
            let diagnostic = self.with_context(create());
            if let Some(index) = self.sink.replace_warning(diagnostic) {
                self.repetitions.remove(&index);
            }
            return;
        }
        let diagnostic = self.with_context(create());
        let is_same = |earlier: &Diagnostic| {
            (earlier.span, earlier.code, &earlier.message)
                == (diagnostic.span, diagnostic.code, &diagnostic.message)
        };
        let is_inside = |text: &Span| {
            text.source == diagnostic.span.source
                && (text.start..text.end).contains(&diagnostic.span.start)
        };
        if !self.sink.as_slice().iter().any(is_same) && !self.misplaced.iter().any(is_inside) {
            self.sink.push(diagnostic);
        }
    }

    /// Adds a diagnostic of an expression. Later ones with the same cause and place are counted,
    /// and add their labels.
    pub(crate) fn push_of(
        &mut self,
        cause: Cause,
        code: Code,
        span: Span,
        create: impl FnOnce() -> Diagnostic,
    ) {
        let diagnostics = self.sink.as_slice();
        let same = self.repetitions.iter_mut().find(|(index, (known, _))| {
            let earlier = &diagnostics[**index];
            (*known, earlier.code, earlier.span) == (cause, code, span)
        });
        let Some((&first, (_, count))) = same else {
            let index = diagnostics.len();
            self.push_with(create);
            if self.sink.as_slice().len() > index {
                self.repetitions.insert(index, (cause, 0));
            }
            return;
        };
        *count += 1;
        if *count <= MAX_MERGED {
            let labels = self.with_context(create()).labels;
            self.sink.amend(first, |diagnostics| {
                for label in labels {
                    if diagnostics.labels.len() < MAX_LABELS
                        && diagnostics
                            .labels
                            .iter()
                            .all(|known| known.span != label.span)
                    {
                        diagnostics.labels.push(label);
                    }
                }
            });
        }
    }

    /// Adds the label of the current instance, unless the diagnostic has a place in it.
    fn with_context(&self, mut diagnostic: Diagnostic) -> Diagnostic {
        if let Some(instance) = self.instance {
            let mut places = std::iter::once(diagnostic.span)
                .chain(diagnostic.labels.iter().map(|label| label.span));
            let is_inside = |place: Span| {
                place.source == instance.source
                    && instance.start <= place.start
                    && place.end <= instance.end
            };
            if !places.any(is_inside) {
                diagnostic = diagnostic.with_label(instance, "in this instance");
            }
        }
        diagnostic.labels.truncate(MAX_LABELS);
        diagnostic
    }

    /// Adds a warning if there is room.
    pub(crate) fn warn(
        &mut self,
        code: Code,
        span: Span,
        message: impl Into<String>,
        help: impl Into<String>,
    ) {
        if !self.sink.is_full() {
            self.push(Diagnostic::warning(code, span, message).with_help(help));
        }
    }

    /// Adds an error without labels and help.
    pub(crate) fn error(&mut self, code: Code, span: Span, message: impl Into<String>) {
        self.push(Diagnostic::error(code, span, message));
    }

    pub(crate) fn extend(&mut self, diagnostics: impl IntoIterator<Item = Diagnostic>) {
        self.sink.extend(diagnostics);
    }

    pub(crate) fn retain_warnings(&mut self, keep: impl FnMut(&Diagnostic) -> bool) {
        self.sink.retain_warnings(keep);
    }

    /// True if there is a diagnostic with this code.
    pub(crate) fn has(&self, code: Code) -> bool {
        self.sink
            .as_slice()
            .iter()
            .any(|diagnostic| diagnostic.code == code)
    }

    pub(crate) fn has_errors(&self) -> bool {
        self.sink.has_errors()
    }

    /// The number of errors with their repetitions, and of dropped diagnostics.
    pub(crate) fn error_count(&self) -> usize {
        let diagnostics = self.sink.as_slice().iter().enumerate();
        let errors = diagnostics.filter(|(_, diagnostic)| diagnostic.severity == Severity::Error);
        let repetitions = |index| self.repetitions.get(&index).map_or(0, |(_, count)| *count);
        errors
            .map(|(index, _)| 1 + repetitions(index))
            .sum::<usize>()
            + self.sink.dropped()
    }

    pub(crate) fn dropped(&self) -> usize {
        self.sink.dropped()
    }

    /// The diagnostics, sorted by their places.
    pub(crate) fn into_sorted(mut self) -> Vec<Diagnostic> {
        for (index, (_, count)) in self.repetitions.iter().filter(|(_, (_, count))| *count > 0) {
            self.sink.amend(*index, |first| {
                first.message.push_str(&format!(" (and {count} more)"))
            });
        }
        self.sink.into_sorted()
    }
}

/// The candidate that is most similar to `text`, and true if the difference is certainly a typing
/// error.
pub(crate) fn nearest<'c>(
    text: &str,
    candidates: impl IntoIterator<Item = &'c str>,
) -> Option<(&'c str, bool)> {
    let length = text.chars().count();
    let limit = if length < 2 { 0 } else { (length / 3).max(1) };
    let without_digits = |text: &str| text.replace(|c: char| c.is_ascii_digit(), "");
    let distance = |candidate: &str| match candidate.eq_ignore_ascii_case(text) {
        true => 1,
        false => strsim::damerau_levenshtein(text, candidate),
    };
    let best = candidates
        .into_iter()
        .filter(|candidate| candidate.chars().count().abs_diff(length) <= limit)
        .take(MAX_COMPARISONS)
        // `m3` is not `m1` misspelt.
        .filter(|candidate| without_digits(candidate) != without_digits(text))
        .map(|candidate| (candidate, distance(candidate)))
        .min_set_by_key(|(_, distance)| *distance);
    let (name, distance) = *best.first().filter(|(_, distance)| *distance <= limit)?;
    // The first letter is rarely wrong: `xlarge` is not `large` misspelt.
    let same_first = name.chars().next() == text.chars().next();
    let is_safe = best.iter().all_equal()
        && same_first
        && length > 3
        && distance <= if length < 8 { 1 } else { 2 };
    Some((name, is_safe))
}

/// True if `short` is the beginning or the last word of `long`: `net` of `network`, `type` of
/// `instance_type`.
fn is_part(long: &str, short: &str) -> bool {
    let begins = long
        .strip_prefix(short)
        .is_some_and(|rest| !rest.bytes().all(|byte| byte.is_ascii_digit()));
    let ends = long
        .strip_suffix(short)
        .is_some_and(|rest| rest.ends_with(['_', '.', '-']));
    short.len() > 2 && (begins || ends)
}

/// Adds a suggestion to the error of an unknown name, with a fix, or the list of all names.
pub(crate) fn suggest<'c>(
    error: Diagnostic,
    text: &str,
    candidates: impl IntoIterator<Item = &'c str>,
    list: &str,
) -> Diagnostic {
    let candidates = Vec::from_iter(candidates);
    let related = candidates
        .iter()
        .filter(|other| is_part(text, other) || is_part(other, text));
    let suggestion = nearest(text, candidates.iter().copied())
        .or_else(|| Some((*related.exactly_one().ok()?, false)));
    let Some((name, is_safe)) = suggestion else {
        let has_list = !list.is_empty() && !candidates.is_empty();
        return error.maybe_help(has_list.then(|| format!("{list}: {}", listed(candidates))));
    };
    let span = error.span;
    if span.bytes().len() == text.len() + 2 {
        let quoted = format!("\"{name}\"");
        return error
            .with_help(format!("did you mean {quoted}?"))
            .with_fix(span, quoted, is_safe);
    }
    let error = error.with_help(format!("did you mean `{name}`?"));
    match span.bytes().len() == text.len() {
        true => error.with_fix(span, name, is_safe),
        false => error,
    }
}

/// `a`, `b`, `c`; at most a line of them.
pub(crate) fn listed<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    const MAX_LISTED: usize = 12;
    let all: Vec<&str> = names.into_iter().collect();
    let listed = all
        .iter()
        .take(MAX_LISTED)
        .map(|name| format!("`{name}`"))
        .join(", ");
    match all.len().saturating_sub(MAX_LISTED) {
        0 => listed,
        rest => format!("{listed} and {rest} more"),
    }
}
