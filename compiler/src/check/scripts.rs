//! Variables of scripts.

use super::{Checker, ValueContext};
use crate::diagnostics;
use crate::hir::{Expr, ExprId, Item};
use crate::types::{Ty, general};

impl Checker<'_> {
    /// Checks the items after the `with` of a script.
    pub(super) fn script_variables(&mut self, module: u16, items: &[Item]) {
        let program = self.program;
        self.each_item(
            module,
            items,
            "among the variables of a script",
            &mut |checker, item| {
                let (name, span, value) = match item {
                    Item::Field { name, span, value } => (
                        Some(program.names.text(*name)),
                        program.span(module, *span),
                        *value,
                    ),
                    Item::Entry { key, value } => {
                        checker.check(module, *key, &Ty::Str, ValueContext::Unnamed);
                        let name = match checker.expr(module, *key) {
                            Expr::Str(text) => Some(&**text),
                            _ => None,
                        };
                        (name, program.expr_span(module, *key), *value)
                    }
                    _ => return false,
                };
                checker.script_variable(module, value);
                if let Some(error) =
                    name.and_then(|name| diagnostics::script_variable_name(name, span))
                {
                    checker.report.push(|_| error);
                    checker.mark_error(module, value);
                }
                true
            },
        );
    }

    /// Checks that a value is scalar, or a scalar secret.
    fn script_variable(&mut self, module: u16, value: ExprId) {
        let program = self.program;
        let ty = self.infer(module, value);
        let plain = match program.strip(&ty) {
            Ty::Secret(inner) => program.strip(inner),
            other => other,
        };
        if matches!(plain, Ty::Error) || program.is_scalar(plain) {
            return;
        }
        let span = program.expr_span(module, value);
        self.mark_error(module, value);
        self.report.push(|_| match plain {
            Ty::None | Ty::Opt(_) => {
                diagnostics::may_be_none(span, "", "a scalar value", program.quoted(module, value))
            }
            _ => diagnostics::script_variable_value(
                span,
                &program.show(&general(plain)),
                program.quoted(module, value),
            ),
        });
    }
}
