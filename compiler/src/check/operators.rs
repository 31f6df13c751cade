//! Operators.

use std::rc::Rc;

use kit_lang::Diagnostic;

use super::secrets::COMPUTED;
use super::{Checker, ValueContext};
use crate::codes;
use crate::hir::{BinaryOp, DefKind, Expr, ExprId, Item, Lit, Ty, is_comparison};
use crate::names::own;
use crate::types::{base, general, widen};

impl Checker<'_> {
    /// True for a name with fields. Only the type of such an expression may be inferred twice: the
    /// time would double with each nesting level.
    pub(super) fn is_path(&self, expr: ExprId) -> bool {
        match self.expr(expr) {
            Expr::Def(_) | Expr::Local(_) | Expr::Meta(_, None) => true,
            Expr::Field { base, .. } => self.is_path(*base),
            Expr::Index { base, index } => {
                self.is_path(*base)
                    && (self.is_path(*index)
                        || matches!(self.expr(*index), Expr::Int(_) | Expr::Str(_)))
            }
            _ => false,
        }
    }

    pub(super) fn binary(&mut self, expr: ExprId, op: BinaryOp, left: ExprId, right: ExprId) -> Ty {
        let program = self.program;
        match op {
            BinaryOp::And | BinaryOp::Or => {
                self.check(left, &Ty::Bool, ValueContext::Computed);
                self.assuming(left, op == BinaryOp::And, |checker| {
                    checker.check(right, &Ty::Bool, ValueContext::Computed)
                });
                return Ty::Bool;
            }
            BinaryOp::Range => {
                let before = self.report.error_count();
                self.check(left, &Ty::Int, ValueContext::Computed);
                if self.report.error_count() == before {
                    self.check(right, &Ty::Int, ValueContext::Computed);
                }
                return Ty::list(Ty::Int);
            }
            _ => {}
        }
        let left_ty = self.infer(left);
        // Ranges of other types than int are allowed only after `in`: `disk in 10GiB..=1TiB`.
        if op == BinaryOp::In
            && let Some((first, last)) = self.expr(right).as_range()
            && let ty @ (Ty::Bytes | Ty::Duration | Ty::Percent | Ty::Ip) =
                base(program.strip(&left_ty))
        {
            self.check(first, &ty, ValueContext::Computed);
            self.check(last, &ty, ValueContext::Computed);
            return Ty::Bool;
        }
        let right_ty = self.infer(right);
        let (a, b) = (
            base(program.strip(&left_ty)),
            base(program.strip(&right_ty)),
        );
        if matches!(a, Ty::Error) || matches!(b, Ty::Error) {
            return Ty::Error;
        }
        if op == BinaryOp::Add
            && let Some(ty) = self.combined(expr, &a, &b)
        {
            return ty;
        }
        let merges = op == BinaryOp::Add && matches!(a, Ty::Map(_) | Ty::Record(_));
        if !merges && self.uses_secret(op, &left_ty, &right_ty) {
            let action = if is_comparison(op) || op == BinaryOp::In {
                "be compared"
            } else {
                COMPUTED
            };
            return self.secret_used(expr, self.expr_span(expr), action);
        }
        if op == BinaryOp::Coalesce {
            return self.coalesce(expr, (left, &left_ty), (right, &right_ty));
        }
        let result = self.result_type(op, (left, &left_ty), (right, &right_ty));
        let Some(result) = result else {
            let (left_name, right_name) = (program.show(&general(&a)), program.show(&general(&b)));
            let message = format!(
                "`{}` does not support {left_name} and {right_name}",
                op.as_str()
            );
            let hint = super::literal_hint(self.expr(right), &a)
                .or_else(|| super::literal_hint(self.expr(left), &b))
                .map(|(help, _)| help);
            let is_sum = op == BinaryOp::Add && a != Ty::Script && b != Ty::Script;
            let help = match (&a, &b) {
                (Ty::Str, _) | (_, Ty::Str) if is_sum => Some("use \"${a}${b}\""),
                (Ty::List(_), _) if is_sum => Some("use [for x in a { x }, for x in b { x }]"),
                (Ty::Opt(_), _) | (_, Ty::Opt(_)) if hint.is_none() => {
                    Some("add a default with `??`")
                }
                _ => hint.as_deref(),
            };
            return self.fail(codes::BAD_OPERANDS, expr, message, help);
        };
        if matches!(op, BinaryOp::Equal | BinaryOp::NotEqual | BinaryOp::In) {
            self.never_equal((left, &left_ty), (right, &right_ty));
            self.complete_compared(op, (left, &left_ty), (right, &right_ty));
        }
        result
    }

    /// Returns the type of joined scripts or merged maps. Neither reads a secret in its operands.
    fn combined(&mut self, expr: ExprId, left: &Ty, right: &Ty) -> Option<Ty> {
        let program = self.program;
        if (left, right) == (&Ty::Script, &Ty::Script) {
            // A revision stores its parameters, and has no notation for the parts of a script.
            if program
                .params_files
                .iter()
                .any(|it| it.module == self.module)
            {
                let message = "a parameter file cannot join scripts";
                self.fail(codes::UNSUPPORTED, expr, message, None);
            }
            return Some(Ty::Script);
        }
        let values = |ty: &Ty| match ty {
            Ty::Map(values) => Some((**values).clone()),
            Ty::Record(record) => self.common_type(record),
            _ => None,
        };
        let map = Ty::Map(Rc::new(program.join(&values(left)?, &values(right)?)?));
        self.complete(expr, left, &map);
        self.complete(expr, right, &map);
        Some(map)
    }

    /// Returns the type of arithmetic or a comparison, or none if the operands do not fit.
    fn result_type(
        &mut self,
        op: BinaryOp,
        (left, left_ty): (ExprId, &Ty),
        (right, right_ty): (ExprId, &Ty),
    ) -> Option<Ty> {
        let program = self.program;
        let (a, b) = (base(program.strip(left_ty)), base(program.strip(right_ty)));
        match op {
            BinaryOp::Add | BinaryOp::Subtract => (a == b
                && matches!(a, Ty::Int | Ty::Bytes | Ty::Duration | Ty::Percent))
            .then(|| a.clone()),
            BinaryOp::Multiply => match (&a, &b) {
                (Ty::Int, ty @ (Ty::Int | Ty::Bytes | Ty::Duration | Ty::Percent))
                | (ty @ (Ty::Bytes | Ty::Duration | Ty::Percent), Ty::Int) => Some(ty.clone()),
                _ => None,
            },
            BinaryOp::Less
            | BinaryOp::LessOrEqual
            | BinaryOp::Greater
            | BinaryOp::GreaterOrEqual => {
                let is_ordered = matches!(
                    a,
                    Ty::Int | Ty::Bytes | Ty::Duration | Ty::Percent | Ty::Str | Ty::Ip
                );
                (is_ordered && a == b).then_some(Ty::Bool)
            }
            BinaryOp::Equal | BinaryOp::NotEqual => {
                let is_presence = (matches!(a, Ty::None) && self.is_optional_identity(right))
                    || (matches!(b, Ty::None) && self.is_optional_identity(left));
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
    fn complete_compared(&mut self, op: BinaryOp, left: (ExprId, &Ty), right: (ExprId, &Ty)) {
        let program = self.program;
        let whole = |ty: &Ty| match program.strip(ty) {
            Ty::Opt(inner) => (**inner).clone(),
            _ => ty.clone(),
        };
        let (a, b) = (whole(left.1), whole(right.1));
        let common = |a: &Ty, b: &Ty| {
            program
                .join(a, b)
                .map(|common| Ty::optional(general(&common)))
        };
        if op != BinaryOp::In {
            if let Some(common) = common(&a, &b) {
                self.complete(left.0, &a, &common);
                self.complete(right.0, &b, &common);
            }
        } else if let Ty::List(of) = program.strip(&b)
            && let Some(common) = common(&a, &whole(of))
        {
            self.complete(left.0, &a, &common);
            self.complete(right.0, &b, &Ty::list(common));
        }
    }

    /// True if the type of a path is declared, not inferred from the current value of a constant.
    fn is_declared(&mut self, expr: ExprId) -> bool {
        match self.expr(expr) {
            Expr::Def(def) => {
                matches!(
                    self.program.def(*def).kind,
                    DefKind::Param { .. } | DefKind::Let { ty: Some(_), .. }
                )
            }
            Expr::Local(slot) => !self.loop_variables.contains(&(self.base + *slot as usize)),
            Expr::Field { base, .. } if self.is_path(*base) => {
                let owner = self.infer(*base);
                matches!(owner, Ty::Alias(_))
                    || matches!(self.program.strip(&owner), Ty::Config(_) | Ty::Ref(_))
            }
            _ => false,
        }
    }

    /// Reports a comparison with a literal that the other side can never be: `kind == "smal"`.
    fn never_equal(&mut self, left: (ExprId, &Ty), right: (ExprId, &Ty)) {
        let program = self.program;
        for (literal, (path, of)) in [(left.0, right), (right.0, left)] {
            let of = match program.strip(of) {
                Ty::Opt(inner) | Ty::List(inner) => program.strip(inner),
                other => other,
            };
            let is_choice = matches!(of, Ty::Union(all) if all.iter().all(|one| matches!(program.strip(one), Ty::Lit(_))));
            if !is_choice || !self.is_declared(path) {
                continue;
            }
            let literals: Vec<ExprId> = match self.expr(literal) {
                Expr::List(items) => items
                    .iter()
                    .filter_map(|item| match item {
                        Item::Element(element) => Some(*element),
                        _ => None,
                    })
                    .collect(),
                _ => vec![literal],
            };
            let place = match self.expr(path) {
                Expr::Def(def) => ValueContext::Named(program.def(*def).name),
                _ => ValueContext::Unnamed,
            };
            for expr in literals {
                let literal = match self.expr(expr) {
                    Expr::Str(text) => Ty::Lit(Lit::Str(text.clone())),
                    Expr::Int(number) => Ty::Lit(Lit::Int(*number)),
                    _ => continue,
                };
                if !program.fits(&literal, of) {
                    self.mismatch(expr, of, &literal, place);
                }
            }
        }
    }

    fn coalesce(&mut self, expr: ExprId, left: (ExprId, &Ty), right: (ExprId, &Ty)) -> Ty {
        let program = self.program;
        let inner = match program.strip(left.1) {
            Ty::Opt(inner) => (**inner).clone(),
            Ty::None => return right.1.clone(),
            other if self.is_optional_identity(left.0) => other.clone(),
            _ => {
                let span = self.expr_span(left.0);
                let help = match self.expr(left.0) {
                    Expr::Index { .. } => "use `.get(key) ?? …` for a key that may be missing",
                    _ => "remove `??` and the default",
                };
                let message = "this is never `none`, so the default after `??` is not used";
                self.report
                    .push(Diagnostic::error(codes::BAD_OPERANDS, span, message).with_help(help));
                return left.1.clone();
            }
        };
        // The default of a named record type has its conditions, too.
        if matches!(
            (&inner, program.strip(&inner)),
            (Ty::Alias(_), Ty::Record(_))
        ) && program.fits(right.1, &inner)
        {
            self.checked
                .completed
                .insert((self.module, expr), inner.clone());
            return inner;
        }
        match program.join(&inner, right.1) {
            Some(ty) => {
                self.complete(expr, &inner, &ty);
                self.complete(expr, right.1, &ty);
                ty
            }
            None => {
                self.report_mismatch(self.expr_span(right.0), &inner, &widen(right.1));
                Ty::Error
            }
        }
    }

    /// True for the IP or volume of a member. Conditions may compare it with `none`, also if all
    /// current members have one.
    fn is_optional_identity(&mut self, expr: ExprId) -> bool {
        let Expr::Field { base, name, .. } = self.expr(expr) else {
            return false;
        };
        if !matches!(*name, own::IP | own::VOLUME) || !self.is_path(*base) {
            return false;
        }
        let owner = self.infer(*base);
        matches!(self.program.strip(&owner), Ty::Member(_))
    }
}
