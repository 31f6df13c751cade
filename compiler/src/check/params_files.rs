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
                let text = program.names.text(*name);
                let param = program.param_named(text);
                // Such a value is never used, and an error about its type would quote it.
                if program.is_private(program.module(file.module).source, text)
                    && !param.is_some_and(|(_, ty)| program.holds_secret(ty))
                {
                    continue;
                }
                let Some((_, ty)) = param else {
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
