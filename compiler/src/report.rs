//! Diagnostics of a compilation, and suggestions for misspelt names.

use itertools::Itertools as _;
use kit_lang::{Code, Diagnostic, MAX_DIAGNOSTICS, Severity, Span};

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

/// A diagnostic that the report keeps.
#[derive(Debug)]
struct Kept {
    diagnostic: Diagnostic,
    cause: Option<Cause>,
    /// The number of later diagnostics with the same cause, code and place.
    repetitions: usize,
}

impl Kept {
    fn new(diagnostic: Diagnostic) -> Self {
        Self {
            diagnostic,
            cause: None,
            repetitions: 0,
        }
    }

    fn is_error(&self) -> bool {
        self.diagnostic.severity == Severity::Error
    }
}

/// The diagnostics so far. It keeps the first `MAX_DIAGNOSTICS` errors, and counts further ones. It
/// keeps as many warnings of each code, so that those of one code cannot hide a denied one.
#[derive(Debug, Default)]
pub(crate) struct Report {
    kept: Vec<Kept>,
    /// The number of errors that were not kept.
    pub(crate) dropped: usize,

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

    /// True if a further error would be dropped, so that its suggestion is not worth computing.
    pub(crate) fn is_full(&self) -> bool {
        self.kept.iter().filter(|kept| kept.is_error()).count() >= MAX_DIAGNOSTICS
    }

    /// True if a further warning with this code would be dropped.
    pub(crate) fn has_enough(&self, code: &str) -> bool {
        let same = self
            .kept
            .iter()
            .filter(|kept| kept.diagnostic.code.as_str() == code);
        same.count() >= MAX_DIAGNOSTICS
    }

    /// Like [`Self::push`], for a diagnostic with a suggestion. It is not created if the report is
    /// full: 5,000 unknown names would need millions of comparisons.
    pub(crate) fn push_with(&mut self, create: impl FnOnce() -> Diagnostic) {
        if self.is_full() {
            self.dropped += 1;
            return;
        }
        let diagnostic = self.with_context(create());
        let is_same = |Kept {
                           diagnostic: earlier,
                           ..
                       }: &Kept| {
            (earlier.span, earlier.code, &earlier.message)
                == (diagnostic.span, diagnostic.code, &diagnostic.message)
        };
        let is_inside = |text: &Span| {
            text.source == diagnostic.span.source
                && (text.start..text.end).contains(&diagnostic.span.start)
        };
        if !self.kept.iter().any(is_same) && !self.misplaced.iter().any(is_inside) {
            self.extend([diagnostic]);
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
        let same = self.kept.iter().position(|kept| {
            (kept.cause, kept.diagnostic.code, kept.diagnostic.span) == (Some(cause), code, span)
        });
        let Some(first) = same else {
            let index = self.kept.len();
            self.push_with(create);
            if let Some(new) = self.kept.get_mut(index) {
                new.cause = Some(cause);
            }
            return;
        };
        self.kept[first].repetitions += 1;
        if self.kept[first].repetitions <= MAX_MERGED {
            for label in self.with_context(create()).labels {
                let labels = &mut self.kept[first].diagnostic.labels;
                if labels.len() < MAX_LABELS && labels.iter().all(|known| known.span != label.span)
                {
                    labels.push(label);
                }
            }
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
        if !self.is_full() {
            self.push(Diagnostic::warning(code, span, message).with_help(help));
        }
    }

    /// Adds an error without labels and help.
    pub(crate) fn error(&mut self, code: Code, span: Span, message: impl Into<String>) {
        self.push(Diagnostic::error(code, span, message));
    }

    /// Adds diagnostics as they are, without a search for duplicates.
    pub(crate) fn extend(&mut self, diagnostics: impl IntoIterator<Item = Diagnostic>) {
        for new in diagnostics.into_iter().map(Kept::new) {
            if new.is_error() && self.is_full() {
                self.dropped += 1;
            } else if new.is_error() || !self.has_enough(new.diagnostic.code.as_str()) {
                self.kept.push(new);
            }
        }
    }

    /// Removes the warnings for which `keep` returns false.
    pub(crate) fn retain_warnings(&mut self, mut keep: impl FnMut(&Diagnostic) -> bool) {
        self.kept
            .retain(|kept| kept.is_error() || keep(&kept.diagnostic));
    }

    /// True if there is a diagnostic with this code.
    pub(crate) fn has(&self, code: Code) -> bool {
        self.kept.iter().any(|kept| kept.diagnostic.code == code)
    }

    /// The expressions that have caused diagnostics with this code.
    pub(crate) fn causes(&self, code: Code) -> impl Iterator<Item = Cause> {
        let same = self
            .kept
            .iter()
            .filter(move |kept| kept.diagnostic.code == code);
        same.filter_map(|kept| kept.cause)
    }

    pub(crate) fn has_errors(&self) -> bool {
        self.dropped > 0 || self.kept.iter().any(Kept::is_error)
    }

    /// The number of errors with their repetitions, and of dropped diagnostics.
    pub(crate) fn error_count(&self) -> usize {
        let errors = self.kept.iter().filter(|kept| kept.is_error());
        errors.map(|kept| 1 + kept.repetitions).sum::<usize>() + self.dropped
    }

    /// The diagnostics, sorted by their places.
    pub(crate) fn into_sorted(mut self) -> Vec<Diagnostic> {
        self.kept.sort_by_key(|kept| kept.diagnostic.span);
        for kept in self.kept.iter_mut().filter(|kept| kept.repetitions > 0) {
            kept.diagnostic.message += &format!(" (and {} more)", kept.repetitions);
        }
        self.kept.into_iter().map(|kept| kept.diagnostic).collect()
    }
}

/// The candidate that is most similar to `text`, and true if the difference is probably a typing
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
    let is_typo = best.iter().all_equal()
        && same_first
        && length > 3
        && distance <= if length < 8 { 1 } else { 2 };
    Some((name, is_typo))
}

/// True if two similar names differ only in the order or the doubling of letters. Other differences
/// can have a meaning, as in `min_size` and `max_size`, or in `m6g` and `m6i`.
fn is_slip(text: &str, name: &str) -> bool {
    let [text, name] = [text, name].map(str::to_lowercase);
    let is_swap = text.chars().sorted().eq(name.chars().sorted())
        && strsim::damerau_levenshtein(&text, &name) <= 1;
    // `xxlarge` is not `xlarge`.
    let is_doubled = text.chars().dedup().eq(name.chars().dedup())
        && text.matches('x').count() == name.matches('x').count();
    (is_swap || is_doubled) && !text.contains(|letter: char| letter.is_ascii_digit())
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
        .map(|(name, is_typo)| (name, is_typo && is_slip(text, name)))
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
