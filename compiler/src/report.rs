//! Diagnostics of a compilation, and suggestions for misspelt names.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use kit_lang::{Code, Diagnostic, DiagnosticSink, Label, Severity, Span};

/// The maximum number of names compared for suggestions. 5,000 unknown names among 5,000 known ones
/// would need 25 million comparisons.
const MAX_COMPARISONS: usize = 50_000;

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
    suggester: Suggester,
    /// Label of all diagnostics, unless they have a place in it: the instance of a component.
    pub(crate) context: Option<(Span, String)>,
    /// Text that an unclosed bracket puts into the wrong block. Its errors follow from the bracket.
    pub(crate) misplaced: Vec<Span>,
}

impl Report {
    /// Adds a diagnostic. It is not created if the report is full, and dropped if the report has it
    /// already.
    pub(crate) fn push(&mut self, create: impl FnOnce(&mut Suggester) -> Diagnostic) {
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
            let diagnostic = self.create(create);
            if let Some(index) = self.sink.replace_warning(diagnostic) {
                self.repetitions.remove(&index);
            }
            return;
        }
        let diagnostic = self.create(create);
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
        create: impl FnOnce(&mut Suggester) -> Diagnostic,
    ) {
        let diagnostics = self.sink.as_slice();
        let is_same =
            |index: &usize| diagnostics[*index].code == code && diagnostics[*index].span == span;
        let same_cause = self
            .repetitions
            .iter_mut()
            .filter(|(_, (known, _))| *known == cause);
        let Some((first, (_, count))) = same_cause
            .map(|(index, known)| (*index, known))
            .find(|(index, _)| is_same(index))
        else {
            let index = diagnostics.len();
            self.push(create);
            if self.sink.as_slice().len() > index {
                self.repetitions.insert(index, (cause, 0));
            }
            return;
        };
        *count += 1;
        if *count <= MAX_MERGED {
            let labels = self.create(create).labels;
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

    fn create(&mut self, create: impl FnOnce(&mut Suggester) -> Diagnostic) -> Diagnostic {
        let mut diagnostic = create(&mut self.suggester);
        if let Some((span, message)) = &self.context {
            let mut places = std::iter::once(diagnostic.span)
                .chain(diagnostic.labels.iter().map(|label| label.span));
            let is_inside = |place: Span| {
                place.source == span.source && span.start <= place.start && place.end <= span.end
            };
            if !places.any(is_inside) {
                diagnostic.labels.push(Label {
                    span: *span,
                    message: message.clone(),
                });
            }
        }
        diagnostic.labels.truncate(MAX_LABELS);
        diagnostic
    }

    /// Adds a warning if there is room.
    pub(crate) fn warn(&mut self, create: impl FnOnce(&mut Suggester) -> Diagnostic) {
        if !self.sink.is_full() {
            self.push(create);
        }
    }

    /// Adds an error without labels and help.
    pub(crate) fn error(&mut self, code: Code, span: Span, message: impl FnOnce() -> String) {
        self.push(|_| Diagnostic::error(code, span, message()));
    }

    pub(crate) fn extend(&mut self, diagnostics: impl IntoIterator<Item = Diagnostic>) {
        self.sink.extend(diagnostics);
    }

    /// The candidate that is most similar to `text`.
    pub(crate) fn nearest<'c>(
        &mut self,
        text: &str,
        candidates: impl IntoIterator<Item = &'c str>,
    ) -> Option<&'c str> {
        self.suggester
            .nearest(text, candidates)
            .map(|(name, _)| name)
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

/// Suggests names for misspelt ones.
#[derive(Debug, Default)]
pub(crate) struct Suggester {
    comparisons: usize,
}

impl Suggester {
    /// The candidate that is most similar to `text`, and true if the difference is certainly a
    /// typing error.
    fn nearest<'c>(
        &mut self,
        text: &str,
        candidates: impl IntoIterator<Item = &'c str>,
    ) -> Option<(&'c str, bool)> {
        let length = text.chars().count();
        let limit = if length < 2 { 0 } else { (length / 3).max(1) };
        let without_digits = |text: &str| {
            text.chars()
                .filter(|c| !c.is_ascii_digit())
                .collect::<String>()
        };
        let mut nearest: Option<(&str, usize, bool)> = None;
        for candidate in candidates {
            if candidate == text || candidate.chars().count().abs_diff(length) > limit {
                continue;
            }
            if self.comparisons >= MAX_COMPARISONS {
                break;
            }
            self.comparisons += 1;
            let distance = match candidate.eq_ignore_ascii_case(text) {
                true => 1,
                false => strsim::damerau_levenshtein(text, candidate),
            };
            // `m3` is not `m1` misspelt.
            if distance > limit || without_digits(candidate) == without_digits(text) {
                continue;
            }
            match nearest {
                Some((_, least, _)) if distance > least => {}
                Some((name, least, _)) if distance == least => {
                    nearest = Some((name, least, name == candidate))
                }
                _ => nearest = Some((candidate, distance, true)),
            }
        }
        let (name, distance, is_unique) = nearest?;
        // The first letter is rarely wrong: `xlarge` is not `large` misspelt.
        let same_first = name.chars().next() == text.chars().next();
        let is_safe =
            is_unique && same_first && length > 3 && distance <= if length < 8 { 1 } else { 2 };
        Some((name, is_safe))
    }

    /// The only candidate that is the beginning or the last word of `text`, or the reverse: `net`
    /// for `network`, `type` for `instance_type`.
    fn part<'c>(
        &mut self,
        text: &str,
        candidates: impl IntoIterator<Item = &'c str>,
    ) -> Option<&'c str> {
        let is_part = |long: &str, short: &str| {
            let begins = long
                .strip_prefix(short)
                .is_some_and(|rest| !rest.bytes().all(|byte| byte.is_ascii_digit()));
            let ends = long
                .strip_suffix(short)
                .is_some_and(|rest| rest.ends_with(['_', '.', '-']));
            short.len() > 2 && (begins || ends)
        };
        let left = MAX_COMPARISONS.saturating_sub(self.comparisons);
        let compared = candidates
            .into_iter()
            .take(left)
            .inspect(|_| self.comparisons += 1);
        let mut similar =
            compared.filter(|candidate| is_part(text, candidate) || is_part(candidate, text));
        similar.next().filter(|_| similar.next().is_none())
    }

    /// Adds a suggestion to the error of an unknown name, with a fix, or the list of all names.
    pub(crate) fn suggest<'c>(
        &mut self,
        error: Diagnostic,
        text: &str,
        candidates: impl IntoIterator<Item = &'c str> + Clone,
        list: &str,
    ) -> Diagnostic {
        let nearest = self.nearest(text, candidates.clone());
        match nearest.or_else(|| Some((self.part(text, candidates.clone())?, false))) {
            Some((name, is_safe)) => {
                let span = error.span;
                let is_quoted = (span.end - span.start) as usize == text.len() + 2;
                let name = if is_quoted {
                    format!("\"{name}\"")
                } else {
                    name.to_owned()
                };
                let is_whole = is_quoted || (span.end - span.start) as usize == text.len();
                let quote = if is_quoted { "" } else { "`" };
                let error = error.with_help(format!("did you mean {quote}{name}{quote}?"));
                if is_whole {
                    error.with_fix(span, name, is_safe)
                } else {
                    error
                }
            }
            None if list.is_empty() || candidates.clone().into_iter().next().is_none() => error,
            None => error.with_help(format!("{list}: {}", listed(candidates))),
        }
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
