//! Diagnostics of a run, with the sources that they refer to.

use std::io::Write as _;

use kit_compiler::Sources;
use kit_lang::{Diagnostic, Severity};
use serde_json::json;

use crate::output::json_diagnostics::entries;
use crate::output::render::render;
use crate::{Console, Failure};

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

    /// Adds the diagnostics that were not found before.
    pub(crate) fn add_new(&mut self, mut found: kit_compiler::Findings) {
        found
            .diagnostics
            .retain(|one| !self.diagnostics.contains(one));
        self.add(found);
    }

    /// Returns true if there are errors.
    pub(crate) fn has_errors(&self) -> bool {
        self.errors() > 0
    }

    /// Returns the number of errors, including those that are not kept.
    pub(crate) fn errors(&self) -> usize {
        self.omitted + self.diagnostics.len() - self.warnings()
    }

    /// Returns the number of warnings.
    pub(crate) fn warnings(&self) -> usize {
        self.diagnostics
            .iter()
            .filter(|found| found.severity == Severity::Warning)
            .count()
    }

    /// Prints the diagnostics on standard error.
    pub(crate) fn show(&self, console: &mut Console) {
        if !self.diagnostics.is_empty() {
            console
                .errors
                .extend(entries(self).map(|entry| json!(entry)));
            // An error on standard error does not change the result.
            let _ = render(self, console.color_err(), console.err());
        }
    }

    /// Like [`Self::show`], with an empty line after the diagnostics.
    pub(crate) fn show_as_block(&self, console: &mut Console) {
        if !self.diagnostics.is_empty() {
            self.show(console);
            let _ = writeln!(console.err());
        }
    }

    /// Prints the diagnostics and fails, if there are errors.
    pub(crate) fn fail_on_errors(&self, console: &mut Console) -> Result<(), Failure> {
        if self.has_errors() {
            self.show(console);
            return Err(Failure::Reported);
        }
        Ok(())
    }
}
