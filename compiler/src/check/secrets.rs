//! Secrets: they can be passed on, but not read, compared or shown.

use kit_lang::{Diagnostic, Span};

use super::{Checker, ValueContext};
use crate::diagnostics;
use crate::hir::{BinaryOp, Expr, ExprId, Ty};

/// The use of a secret by an operator, a method or a field.
pub(super) const COMPUTED: &str = "be used in a condition or calculation";

impl Checker<'_> {
    /// True if an operator would reveal something about a secret.
    pub(super) fn uses_secret(&self, op: BinaryOp, left: &Ty, right: &Ty) -> bool {
        let program = self.program;
        let is_none = |ty: &Ty| matches!(program.strip(ty), Ty::None);
        let is_allowed = match op {
            BinaryOp::Coalesce => true,
            BinaryOp::Equal | BinaryOp::NotEqual => is_none(left) || is_none(right),
            // The keys of a map are not secret.
            BinaryOp::In => {
                !program.holds_secret(left) && matches!(program.strip(right), Ty::Map(_))
            }
            _ => false,
        };
        !is_allowed && (program.holds_secret(left) || program.holds_secret(right))
    }

    /// Reports that a secret cannot `action`, and returns the error type.
    pub(super) fn secret_used(&mut self, expr: ExprId, span: Span, action: &str) -> Ty {
        self.mark_error(expr);
        self.report.push(diagnostics::secret_used(span, action));
        Ty::Error
    }

    /// The error of a secret where no secret is allowed, or of a literal where a secret is
    /// expected.
    pub(super) fn secret_mismatch(
        &self,
        expr: ExprId,
        expected: &Ty,
        found: &Ty,
        place: ValueContext,
    ) -> Option<Diagnostic> {
        let program = self.program;
        let span = self.expr_span(expr);
        if program.holds_secret(found) && !program.holds_secret(expected) {
            return Some(match place {
                ValueContext::Computed => diagnostics::secret_used(span, COMPUTED),
                ValueContext::Unnamed => diagnostics::secret_shown(span, "this value"),
                ValueContext::Named(name) => {
                    diagnostics::secret_shown(span, &format!("`{}`", program.names.text(name)))
                }
            });
        }
        let Ty::Secret(inner) = program.strip_optional(expected) else {
            return None;
        };
        let literal = self.expr(expr);
        let is_literal = literal.is_literal() && !matches!(literal, Expr::None);
        (is_literal && program.fits(found, inner)).then(|| diagnostics::secret_in_file(span))
    }

    /// Reports a secret that is not a single value.
    pub(super) fn secret_type(&mut self, span: Span, ty: &Ty) {
        if self.program.secret_of_many(ty) {
            self.report.push(diagnostics::secret_type(span));
        }
    }
}
