//! Values in parameter files.

use super::{Checker, ValueContext};
use crate::diagnostics;

impl Checker<'_> {
    /// Checks the values against the types of the parameters.
    pub(crate) fn params_files(&mut self) {
        let program = self.program;
        for file in &program.params_files {
            self.module = file.module;
            for (name, value) in &file.values {
                let Some((_, ty)) = program.param_named(program.names.text(*name)) else {
                    // Unknown parameters are reported when the values are read.
                    self.infer(*value);
                    continue;
                };
                let outer = std::mem::take(self.report);
                self.check(
                    *value,
                    &program.without_secrets(ty),
                    ValueContext::Named(*name),
                );
                let found = std::mem::replace(self.report, outer).into_sorted();
                self.report.extend(match program.holds_secret(ty) {
                    true => diagnostics::without_values(found),
                    false => found,
                });
            }
        }
    }
}
