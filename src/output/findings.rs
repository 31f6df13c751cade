//! Diagnostics of a run, with the sources that they refer to.

use kit_compiler::Sources;
use kit_lang::{Diagnostic, Severity};

/// Diagnostics of one run.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// Files, modules and arguments that diagnostics refer to.
    pub(crate) sources: Sources,
    /// Diagnostics in the order of the output.
    pub(crate) diagnostics: Vec<Diagnostic>,
    /// Number of errors beyond the limit, which are not kept.
    pub(crate) omitted: usize,
}

impl Findings {
    /// Adds diagnostics of the compiler or the module loader.
    pub(crate) fn add(&mut self, found: kit_compiler::Findings) {
        self.diagnostics.extend(found.diagnostics);
        self.omitted += found.omitted;
    }

    /// Returns true if there are errors.
    pub(crate) fn has_errors(&self) -> bool {
        self.omitted > 0
            || self
                .diagnostics
                .iter()
                .any(|found| found.severity == Severity::Error)
    }

    /// Returns the number of errors, including those that are not kept.
    pub(crate) fn errors(&self) -> usize {
        self.omitted
            + self
                .diagnostics
                .iter()
                .filter(|found| found.severity == Severity::Error)
                .count()
    }

    /// Returns the number of warnings.
    pub(crate) fn warnings(&self) -> usize {
        self.diagnostics
            .iter()
            .filter(|found| found.severity == Severity::Warning)
            .count()
    }
}
