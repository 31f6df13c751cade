//! Test files: `cluster.test.kit` contains tests of `cluster.kit` and can use all its names.

use std::path::{Path, PathBuf};

use kit_compiler::{Findings, Sources};
use kit_lang::ast::{AstNode as _, Decl};
use kit_lang::{Diagnostic, Severity, SourceId, Span, to_u32};

use crate::codes;

/// File name suffix of test files.
const SUFFIX: &str = ".test.kit";

/// Byte order mark, allowed only at the start of a file.
const BYTE_ORDER_MARK: char = '\u{feff}';

/// Returns the file that a test file tests, or `None` if `path` is not a test file.
#[must_use]
pub fn tested(path: &Path) -> Option<PathBuf> {
    let stem = path.file_name()?.to_str()?.strip_suffix(SUFFIX)?;
    (!stem.is_empty()).then(|| path.with_file_name(format!("{stem}.kit")))
}

/// Returns the path of the test file that belongs to a file. It may not exist.
#[must_use]
pub fn tests_of(path: &Path) -> Option<PathBuf> {
    let name = path.file_name()?.to_str()?;
    let stem = name
        .strip_suffix(".kit")
        .filter(|_| !name.ends_with(SUFFIX))?;
    Some(path.with_file_name(format!("{stem}{SUFFIX}")))
}

/// Error for a test file without a tested file.
#[must_use]
pub fn tested_file_missing(tests: &str, file: &str, span: Span) -> Diagnostic {
    Diagnostic::error(
        codes::TESTED_FILE_MISSING,
        span,
        format!("`{tests}` contains tests of `{file}`, which does not exist"),
    )
    .with_help("a test file is in the same directory as the tested file: cluster.test.kit tests cluster.kit")
}

/// A test file and the tested file, joined to one text for the compiler. The tests come first, so
/// that their positions do not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Joined {
    /// The joined text, with the name of the test file.
    pub root: SourceId,
    /// The tested file.
    pub file: SourceId,
    /// Start of the tested file in the joined text.
    tested_start: u32,
    /// Length of the omitted byte order mark.
    skipped: u32,
}

impl Joined {
    /// Joins the text of a test file with the tested file. Also returns the errors of each file by
    /// itself; if there are any, checking the joined text is pointless.
    pub fn new(sources: &mut Sources, name: &str, tests: &str, file: SourceId) -> (Self, Findings) {
        let whole = sources.text(file);
        let text = whole.strip_prefix(BYTE_ORDER_MARK).unwrap_or(whole);
        let tested_start = to_u32(tests.len() + 1);
        let skipped = to_u32(whole.len() - text.len());
        let root = sources.add(name, format!("{tests}\n{text}"));
        let joined = Self {
            root,
            file,
            tested_start,
            skipped,
        };

        let mut found = Findings::default();
        let tests_only = kit_lang::parse(tests);
        for (source, parsed) in [(file, sources.parse(file)), (root, tests_only.clone())] {
            let diagnostics = parsed.diagnostics(source);
            found.omitted += parsed.error_count().saturating_sub(diagnostics.len());
            found.diagnostics.extend(diagnostics);
        }
        found
            .diagnostics
            .extend(not_tests(root, tests, &tests_only));
        (joined, found)
    }

    /// Returns the part of the joined text that belongs to the test file.
    #[must_use]
    pub fn tests<'t>(&self, text: &'t str) -> &'t str {
        text.get(..self.tested_start.saturating_sub(1) as usize)
            .unwrap_or(text)
    }

    /// Returns true if a position is in the test file.
    #[must_use]
    pub fn is_of_tests(&self, span: Span) -> bool {
        span.source == self.root && span.start < self.tested_start
    }

    /// Maps a span of the joined text to the file that contains it.
    #[must_use]
    pub fn original_span(&self, span: Span) -> Span {
        if span.source != self.root || span.start < self.tested_start {
            return span;
        }
        let offset = |at: u32| at.saturating_sub(self.tested_start) + self.skipped;
        Span {
            source: self.file,
            start: offset(span.start),
            end: offset(span.end),
        }
    }

    /// Maps the spans of diagnostics to the two files.
    pub fn map_diagnostics(&self, diagnostics: &mut [Diagnostic]) {
        for diagnostic in diagnostics {
            diagnostic.span = self.original_span(diagnostic.span);
            for label in &mut diagnostic.labels {
                label.span = self.original_span(label.span);
            }
            if let Some(fix) = &mut diagnostic.fix {
                fix.span = self.original_span(fix.span);
            }
        }
    }

    /// Converts the result of checking the joined text. Omits warnings about the tested file, which
    /// are reported when that file itself is checked.
    #[must_use]
    pub fn of_tests(&self, mut found: Findings) -> Findings {
        found
            .diagnostics
            .retain(|one| one.severity == Severity::Error || self.is_of_tests(one.span));
        self.map_diagnostics(&mut found.diagnostics);
        found
    }
}

/// Errors for all declarations other than tests.
fn not_tests(source: SourceId, text: &str, parsed: &kit_lang::Parse) -> Vec<Diagnostic> {
    let others = parsed
        .file()
        .declarations()
        .filter(|one| !matches!(one, Decl::Test(_)));
    others
        .map(|one| {
            let span = one.span(source);
            let word = text.get(span.bytes());
            let word = word
                .and_then(|text| text.split_whitespace().next())
                .unwrap_or_default();
            let end = span.start + to_u32(word.len());
            Diagnostic::error(
                codes::NOT_A_TEST,
                Span { end, ..span },
                format!("expected a test, found `{word}`: a test file contains only tests"),
            )
            .with_help("move it to the tested file: tests can use all its names")
        })
        .collect()
}
