//! Variables of scripts.

use super::{Checker, ValueContext};
use crate::hir::{Expr, ExprId, Item, Ty};
use crate::{codes, diagnostics};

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
                    checker.report.push(error);
                    checker.mark_error(value);
                }
                true
            },
        );
    }

    /// Checks that a value is scalar, or a scalar secret.
    fn script_variable(&mut self, value: ExprId) {
        if matches!(self.expr(value), Expr::File(_)) {
            return self.check(value, &Ty::Str, ValueContext::Unnamed);
        }
        let ty = self.infer(value);
        self.expect_scalar(
            value,
            &ty,
            codes::SCRIPT_VALUE,
            "a scalar value for a script variable",
        );
    }
}
