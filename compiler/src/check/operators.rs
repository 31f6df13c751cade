//! Operators.

use std::rc::Rc;

use super::secrets::COMPUTED;
use super::{Checker, ValueContext};
use crate::diagnostics;
use crate::hir::{BinaryOp, DefKind, Expr, ExprId, Item};
use crate::names::own;
use crate::types::{Lit, Ty, base, general, widen};

impl Checker<'_> {
    /// True for a name with fields. Only the type of such an expression may be inferred twice: the
    /// time would double with each nesting level.
    pub(super) fn is_path(&self, module: u16, expr: ExprId) -> bool {
        match self.expr(module, expr) {
            Expr::Def(_) | Expr::Local(_) | Expr::Meta(_, None) => true,
            Expr::Field { base, .. } => self.is_path(module, *base),
            Expr::Index { base, index } => {
                self.is_path(module, *base)
                    && (self.is_path(module, *index)
                        || matches!(self.expr(module, *index), Expr::Int(_) | Expr::Str(_)))
            }
            _ => false,
        }
    }

    pub(super) fn binary(
        &mut self,
        module: u16,
        expr: ExprId,
        op: BinaryOp,
        left: ExprId,
        right: ExprId,
    ) -> Ty {
        let program = self.program;
        match op {
            BinaryOp::And | BinaryOp::Or => return self.logical(module, expr, op, left, right),
            BinaryOp::Range => {
                let before = self.report.error_count();
                self.check(module, left, &Ty::Int, ValueContext::Computed);
                if self.report.error_count() == before {
                    self.check(module, right, &Ty::Int, ValueContext::Computed);
                }
                return Ty::List(Rc::new(Ty::Int));
            }
            _ => {}
        }
        let left_ty = self.infer(module, left);
        // Ranges of other types than int are allowed only after `in`: `disk in 10GiB..=1TiB`.
        if let (
            BinaryOp::In,
            Expr::Binary {
                op: BinaryOp::Range,
                left: first,
                right: last,
            },
        ) = (op, self.expr(module, right))
            && let ty @ (Ty::Bytes | Ty::Duration | Ty::Percent | Ty::Ip) =
                base(program.strip(&left_ty))
        {
            self.check(module, *first, &ty, ValueContext::Computed);
            self.check(module, *last, &ty, ValueContext::Computed);
            return Ty::Bool;
        }
        let right_ty = self.infer(module, right);
        let (a, b) = (
            base(program.strip(&left_ty)),
            base(program.strip(&right_ty)),
        );
        if matches!(a, Ty::Error) || matches!(b, Ty::Error) {
            return Ty::Error;
        }
        if self.uses_secret(op, &left_ty, &right_ty) {
            let action = if op.compares() || op == BinaryOp::In {
                "be compared"
            } else {
                COMPUTED
            };
            return self.secret_used(module, expr, program.expr_span(module, expr), action);
        }
        if op == BinaryOp::Coalesce {
            return self.coalesce(module, expr, (left, &left_ty), (right, &right_ty));
        }
        let result = self.result_type(module, op, (left, &left_ty), (right, &right_ty));
        let Some(result) = result else {
            let span = program.expr_span(module, expr);
            let (left_name, right_name) = (program.show(&general(&a)), program.show(&general(&b)));
            let hint = super::literal_hint(self.expr(module, right), &a)
                .or_else(|| super::literal_hint(self.expr(module, left), &b));
            self.report.push(|_| {
                let hint = hint.map(|(help, _)| help);
                diagnostics::operands(span, op.symbol(), &left_name, &right_name, hint)
            });
            return Ty::Error;
        };
        if matches!(op, BinaryOp::Eq | BinaryOp::NotEq | BinaryOp::In) {
            self.never_equal(module, (left, &left_ty), (right, &right_ty));
            self.complete_compared(module, op, (left, &left_ty), (right, &right_ty));
        }
        result
    }

    /// Checks `&&` and `||`.
    fn logical(
        &mut self,
        module: u16,
        expr: ExprId,
        op: BinaryOp,
        left: ExprId,
        right: ExprId,
    ) -> Ty {
        let program = self.program;
        if op == BinaryOp::Or && self.is_path(module, left) {
            let found = self.infer(module, left);
            if let Ty::Opt(_) = program.strip(&found) {
                let (left, right) = (program.show(&found), self.infer(module, right));
                let span = program.expr_span(module, expr);
                let hint = Some("use `??` for a default value".to_owned());
                let right = program.show(&general(&right));
                self.report
                    .push(|_| diagnostics::operands(span, "||", &left, &right, hint));
                return Ty::Error;
            }
        }
        self.check(module, left, &Ty::Bool, ValueContext::Computed);
        self.assuming(module, left, op == BinaryOp::And, |checker| {
            checker.check(module, right, &Ty::Bool, ValueContext::Computed);
        });
        Ty::Bool
    }

    /// Returns the type of arithmetic or a comparison, or none if the operands do not fit.
    fn result_type(
        &mut self,
        module: u16,
        op: BinaryOp,
        (left, left_ty): (ExprId, &Ty),
        (right, right_ty): (ExprId, &Ty),
    ) -> Option<Ty> {
        let program = self.program;
        let (a, b) = (base(program.strip(left_ty)), base(program.strip(right_ty)));
        match op {
            BinaryOp::Add | BinaryOp::Sub => (a == b
                && matches!(a, Ty::Int | Ty::Bytes | Ty::Duration | Ty::Percent))
            .then(|| a.clone()),
            BinaryOp::Mul => match (&a, &b) {
                (Ty::Int, ty @ (Ty::Int | Ty::Bytes | Ty::Duration | Ty::Percent))
                | (ty @ (Ty::Bytes | Ty::Duration | Ty::Percent), Ty::Int) => Some(ty.clone()),
                _ => None,
            },
            BinaryOp::Less | BinaryOp::LessEq | BinaryOp::Greater | BinaryOp::GreaterEq => {
                let is_ordered = matches!(
                    a,
                    Ty::Int | Ty::Bytes | Ty::Duration | Ty::Percent | Ty::Str | Ty::Ip
                );
                (is_ordered && a == b).then_some(Ty::Bool)
            }
            BinaryOp::Eq | BinaryOp::NotEq => {
                let is_presence = (matches!(a, Ty::None)
                    && self.is_optional_identity(module, right))
                    || (matches!(b, Ty::None) && self.is_optional_identity(module, left));
                (is_presence || program.comparable(left_ty, right_ty)).then_some(Ty::Bool)
            }
            BinaryOp::In => {
                let fits = match (&a, &b) {
                    (element, Ty::List(of)) => program.comparable(element, of),
                    (Ty::Str, Ty::Map(_)) | (Ty::Ip | Ty::Cidr, Ty::Cidr) => true,
                    // A record can be used as a map if its fields have a common type.
                    (Ty::Str, Ty::Record(record)) => self.common_type(record).is_some(),
                    _ => false,
                };
                fits.then_some(Ty::Bool)
            }
            BinaryOp::And | BinaryOp::Or | BinaryOp::Range | BinaryOp::Coalesce => None,
        }
    }

    /// Compared values are converted to their common type: in `labels == {}`, `{}` is a map.
    fn complete_compared(
        &mut self,
        module: u16,
        op: BinaryOp,
        left: (ExprId, &Ty),
        right: (ExprId, &Ty),
    ) {
        let program = self.program;
        let whole = |ty: &Ty| match program.strip(ty) {
            Ty::Opt(inner) => (**inner).clone(),
            _ => ty.clone(),
        };
        let (a, b) = (whole(left.1), whole(right.1));
        let common = |a: &Ty, b: &Ty| {
            program
                .join(a, b)
                .map(|common| Ty::Opt(Rc::new(general(&common))))
        };
        if op != BinaryOp::In {
            if let Some(common) = common(&a, &b) {
                self.complete(module, left.0, &a, &common);
                self.complete(module, right.0, &b, &common);
            }
        } else if let Ty::List(of) = program.strip(&b)
            && let Some(common) = common(&a, &whole(of))
        {
            self.complete(module, left.0, &a, &common);
            self.complete(module, right.0, &b, &Ty::List(Rc::new(common)));
        }
    }

    /// True if the type of a path is declared, not inferred from the current value of a constant.
    fn is_declared(&mut self, module: u16, expr: ExprId) -> bool {
        match self.expr(module, expr) {
            Expr::Def(def) => {
                matches!(
                    self.program.def(*def).kind,
                    DefKind::Param { .. } | DefKind::Let { ty: Some(_), .. }
                )
            }
            Expr::Local(slot) => !self.loop_variables.contains(&(self.base + *slot as usize)),
            Expr::Field { base, .. } if self.is_path(module, *base) => {
                let owner = self.infer(module, *base);
                matches!(owner, Ty::Alias(_))
                    || matches!(self.program.strip(&owner), Ty::Config(_) | Ty::Ref(_))
            }
            _ => false,
        }
    }

    /// Reports a comparison with a literal that the other side can never be: `kind == "smal"`.
    fn never_equal(&mut self, module: u16, left: (ExprId, &Ty), right: (ExprId, &Ty)) {
        let program = self.program;
        for (literal, (path, of)) in [(left.0, right), (right.0, left)] {
            let of = match program.strip(of) {
                Ty::Opt(inner) | Ty::List(inner) => program.strip(inner),
                other => other,
            };
            let is_choice = matches!(of, Ty::Union(all) if all.iter().all(|one| matches!(program.strip(one), Ty::Lit(_))));
            if !is_choice || !self.is_declared(module, path) {
                continue;
            }
            let literals: Vec<ExprId> = match self.expr(module, literal) {
                Expr::List(items) => items
                    .iter()
                    .filter_map(|item| match item {
                        Item::Element(element) => Some(*element),
                        _ => None,
                    })
                    .collect(),
                _ => vec![literal],
            };
            let place = match self.expr(module, path) {
                Expr::Def(def) => ValueContext::Named(program.def(*def).name),
                _ => ValueContext::Unnamed,
            };
            for expr in literals {
                let literal = match self.expr(module, expr) {
                    Expr::Str(text) => Ty::Lit(Lit::Str(text.clone())),
                    Expr::Int(number) => Ty::Lit(Lit::Int(*number)),
                    _ => continue,
                };
                if !program.fits(&literal, of) {
                    self.mismatch(module, expr, of, &literal, place);
                }
            }
        }
    }

    fn coalesce(
        &mut self,
        module: u16,
        expr: ExprId,
        left: (ExprId, &Ty),
        right: (ExprId, &Ty),
    ) -> Ty {
        let program = self.program;
        let inner = match program.strip(left.1) {
            Ty::Opt(inner) => (**inner).clone(),
            Ty::None => return right.1.clone(),
            other if self.is_optional_identity(module, left.0) => other.clone(),
            _ => {
                let span = program.expr_span(module, left.0);
                let is_index = matches!(self.expr(module, left.0), Expr::Index { .. });
                self.report
                    .push(|_| diagnostics::never_none(span, is_index));
                return left.1.clone();
            }
        };
        // The default of a named record type has its conditions, too.
        if matches!(
            (&inner, program.strip(&inner)),
            (Ty::Alias(_), Ty::Record(_))
        ) && program.fits(right.1, &inner)
        {
            self.checked.completed.insert((module, expr), inner.clone());
            return inner;
        }
        match program.join(&inner, right.1) {
            Some(ty) => {
                self.complete(module, expr, &inner, &ty);
                self.complete(module, expr, right.1, &ty);
                ty
            }
            None => {
                let span = program.expr_span(module, right.0);
                let (expected, found) = (program.show(&inner), program.show(&widen(right.1)));
                self.report
                    .push(|_| diagnostics::mismatch(span, "", &expected, &found));
                Ty::Error
            }
        }
    }

    /// True for the IP or volume of a member. Conditions may compare it with `none`, also if all
    /// current members have one.
    fn is_optional_identity(&mut self, module: u16, expr: ExprId) -> bool {
        let Expr::Field { base, name, .. } = self.expr(module, expr) else {
            return false;
        };
        if !matches!(*name, own::IP | own::VOLUME) || !self.is_path(module, *base) {
            return false;
        }
        let owner = self.infer(module, *base);
        matches!(self.program.strip(&owner), Ty::Member(_))
    }
}
