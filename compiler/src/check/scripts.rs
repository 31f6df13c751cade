//! Variables of scripts.

use super::{Checker, ValueContext};
use crate::diagnostics;
use crate::hir::{Expr, ExprId, Item, Ty};
use crate::types::general;

impl Checker<'_> {
    /// Checks the items after the `with` of a script.
    pub(super) fn script_variables(&mut self, items: &[Item]) {
        let program = self.program;
        self.each_item(
            items,
            "among the variables of a script",
            &mut |checker, item| {
                let (name, span, value) = match item {
                    Item::Field { name, span, value } => {
                        (Some(program.names.text(*name)), checker.span(*span), *value)
                    }
                    Item::Entry { key, value } => {
                        checker.check(*key, &Ty::Str, ValueContext::Unnamed);
                        let name = match checker.expr(*key) {
                            Expr::Str(text) => Some(&**text),
                            _ => None,
                        };
                        (name, checker.expr_span(*key), *value)
                    }
                    _ => return false,
                };
                checker.script_variable(value);
                if let Some(error) =
                    name.and_then(|name| diagnostics::script_variable_name(name, span))
                {
                    checker.report.push(|_| error);
                    checker.mark_error(value);
                }
                true
            },
        );
    }

    /// Checks that a value is scalar, or a scalar secret.
    fn script_variable(&mut self, value: ExprId) {
        let program = self.program;
        if matches!(self.expr(value), Expr::File(_)) {
            return self.check(value, &Ty::Str, ValueContext::Unnamed);
        }
        let ty = self.infer(value);
        let plain = program.strip_secret(&ty);
        if matches!(plain, Ty::Error) || program.is_scalar(plain) {
            return;
        }
        let written = self.quoted(value);
        self.reject(value, |span| match plain {
            Ty::None | Ty::Opt(_) => diagnostics::may_be_none(span, "", "a scalar value", written),
            _ => diagnostics::script_variable_value(span, &program.show(&general(plain)), written),
        });
    }
}
