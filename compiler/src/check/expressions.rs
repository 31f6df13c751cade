//! Types of expressions: inferred, or checked against an expected type.

use std::rc::Rc;

use super::blocks::CommonType;
use super::{Checker, MAX_DEPENDENCY_DEPTH, ValueContext};
use crate::diagnostics;
use crate::hir::{Expr, ExprId, Item, Piece, UnaryOp};
use crate::types::{Lit, Ty, general};

impl Checker<'_> {
    /// Infers the type of an expression. An expression with an error has the error type, which fits
    /// everywhere.
    pub(crate) fn infer(&mut self, module: u16, expr: ExprId) -> Ty {
        if self.depth >= MAX_DEPENDENCY_DEPTH {
            self.too_deep(self.program.expr_span(module, expr));
            self.mark_error(module, expr);
            return Ty::Error;
        }
        self.depth += 1;
        let ty = self.infer_inner(module, expr);
        self.depth -= 1;
        if matches!(ty, Ty::Error) {
            self.mark_error(module, expr);
        }
        if let Some(recorded) = &mut self.checked.recorded {
            recorded.found(module, expr, &ty);
        }
        ty
    }

    fn infer_inner(&mut self, module: u16, expr: ExprId) -> Ty {
        match self.expr(module, expr) {
            Expr::Error => Ty::Error,
            Expr::None => Ty::None,
            Expr::Bool(_) => Ty::Bool,
            Expr::Int(number) => Ty::Lit(Lit::Int(*number)),
            Expr::Str(text) => Ty::Lit(Lit::Str(text.clone())),
            Expr::Ip(_) => Ty::Ip,
            Expr::Cidr(_) => Ty::Cidr,
            Expr::Bytes(_) => Ty::Bytes,
            Expr::Duration(_) => Ty::Duration,
            Expr::Percent(_) => Ty::Percent,
            Expr::Script(_) => Ty::Script,
            Expr::Interpolation(pieces) => self.interpolation(module, pieces),
            Expr::Local(slot) => {
                let ty = self.local(*slot);
                self.narrowed(module, expr, ty)
            }
            Expr::Def(def) => {
                let ty = self.def_type(*def, Some((module, expr)));
                self.narrowed(module, expr, ty)
            }
            Expr::Meta(path, args) => self.data_source(module, expr, path, args.as_deref()),
            Expr::Field {
                base,
                name,
                name_start,
            } => {
                let base_ty = self.infer(module, *base);
                let ty = self.field_of(module, *base, &base_ty, *name, *name_start);
                self.narrowed(module, expr, ty)
            }
            Expr::Index { base, index } => self.index(module, *base, *index),
            Expr::CallFn { function, args } => self.call(module, expr, *function, args),
            Expr::CallMethod {
                base,
                name,
                name_start,
                args,
            } => self.method(module, expr, *base, *name, *name_start, args),
            Expr::Unary { op, operand } => {
                let ty = if *op == UnaryOp::Not {
                    Ty::Bool
                } else {
                    Ty::Int
                };
                self.check(module, *operand, &ty, ValueContext::Computed);
                ty
            }
            Expr::Binary { op, left, right } => self.binary(module, expr, *op, *left, *right),
            Expr::With { base, items } => self.with(module, expr, *base, items),
            Expr::Record(items) => self.infer_braces(module, expr, items),
            Expr::Construct { def, items } => {
                let ty = self.component_used(module, expr, *def);
                self.config_fields(module, items, *def);
                ty
            }
            Expr::List(items) => {
                let mut elements = CommonType::default();
                self.infer_elements(module, items, &mut elements);
                self.collection(module, expr, elements, Ty::List)
            }
            Expr::If {
                condition,
                then,
                otherwise,
            } => {
                self.check(module, *condition, &Ty::Bool, ValueContext::Computed);
                let a = self.assuming(module, *condition, true, |checker| {
                    checker.infer(module, *then)
                });
                let b = self.assuming(module, *condition, false, |checker| {
                    checker.infer(module, *otherwise)
                });
                self.joined(module, expr, (&a, *then), (&b, *otherwise))
            }
            Expr::Match { value, arms } => self.infer_match(module, expr, *value, arms, None),
        }
    }

    /// The type of a path after conditions and patterns: without `?` if it is not `none`.
    fn narrowed(&self, module: u16, expr: ExprId, ty: Ty) -> Ty {
        if let Some(matched) = self.matched_type(module, expr) {
            return matched.clone();
        }
        match self.program.strip(&ty) {
            Ty::Opt(inner) if self.is_present(module, expr) => (**inner).clone(),
            _ => ty,
        }
    }

    /// Checks an expression against an expected type.
    pub(crate) fn check(&mut self, module: u16, expr: ExprId, wanted: &Ty, place: ValueContext) {
        if self.depth >= MAX_DEPENDENCY_DEPTH {
            self.too_deep(self.program.expr_span(module, expr));
            self.mark_error(module, expr);
            return;
        }
        if let Some(recorded) = &mut self.checked.recorded {
            recorded.wanted(module, expr, wanted);
        }
        self.depth += 1;
        self.check_inner(module, expr, wanted, place);
        self.depth -= 1;
    }

    fn check_inner(&mut self, module: u16, expr: ExprId, wanted: &Ty, place: ValueContext) {
        let program = self.program;
        let target = match program.strip(wanted) {
            Ty::Opt(inner) => program.strip(inner),
            other => other,
        };
        match (self.expr(module, expr), target) {
            (Expr::Record(items), Ty::Record(record)) => {
                self.record_fields(module, expr, items, record)
            }
            (Expr::Record(items), Ty::Config(def)) => self.config_fields(module, items, *def),
            (Expr::Record(items), Ty::Map(value)) => self.map_entries(module, items, value),
            (Expr::List(items), Ty::List(element)) => self.list_elements(module, items, element),
            // A record can be used as a map, also after `with`.
            (Expr::With { base, items }, Ty::Map(value))
                if self.is_record_literal(module, *base) =>
            {
                self.check(module, *base, wanted, place);
                self.map_entries(module, items, value);
            }
            (
                Expr::If {
                    condition,
                    then,
                    otherwise,
                },
                _,
            ) => {
                self.check(module, *condition, &Ty::Bool, ValueContext::Computed);
                self.assuming(module, *condition, true, |checker| {
                    checker.check(module, *then, wanted, place)
                });
                self.assuming(module, *condition, false, |checker| {
                    checker.check(module, *otherwise, wanted, place)
                });
            }
            (Expr::Match { value, arms }, _) => {
                self.infer_match(module, expr, *value, arms, Some((wanted, place)));
            }
            _ => {
                let found = self.infer(module, expr);
                if !program.fits(&found, wanted) {
                    self.mismatch(module, expr, wanted, &found, place);
                }
            }
        }
    }

    fn is_record_literal(&self, module: u16, expr: ExprId) -> bool {
        match self.expr(module, expr) {
            Expr::Record(_) => true,
            Expr::With { base, .. } => self.is_record_literal(module, *base),
            _ => false,
        }
    }

    fn interpolation(&mut self, module: u16, pieces: &[Piece]) -> Ty {
        let program = self.program;
        let mut has_secret = false;
        for piece in pieces {
            let Piece::Value(value) = piece else { continue };
            let ty = self.infer(module, *value);
            let inner = match program.strip(&ty) {
                Ty::Secret(inner) => {
                    has_secret = true;
                    program.strip(inner)
                }
                other => other,
            };
            if matches!(inner, Ty::Error | Ty::Never) || program.is_scalar(inner) {
                continue;
            }
            let span = program.expr_span(module, *value);
            self.mark_error(module, *value);
            self.report.push(|_| match inner {
                Ty::Opt(_) | Ty::None => diagnostics::may_be_none(
                    span,
                    "",
                    "a scalar value",
                    program.quoted(module, *value),
                ),
                other => diagnostics::not_scalar(span, "a string", &program.show(&general(other))),
            });
        }
        if has_secret {
            Ty::Secret(Rc::new(Ty::Str))
        } else {
            Ty::Str
        }
    }

    /// The common type of two branches.
    pub(super) fn joined(
        &mut self,
        module: u16,
        expr: ExprId,
        (a, first): (&Ty, ExprId),
        (b, second): (&Ty, ExprId),
    ) -> Ty {
        let program = self.program;
        if let Some(ty) = program.join(a, b) {
            self.complete(module, expr, a, &ty);
            self.complete(module, expr, b, &ty);
            return ty;
        }
        let (first, second) = (
            program.expr_span(module, first),
            program.expr_span(module, second),
        );
        let (a, b) = (program.show(&general(a)), program.show(&general(b)));
        self.report
            .push(|_| diagnostics::different_types(second, &b, (first, &a)));
        Ty::Error
    }

    fn with(&mut self, module: u16, expr: ExprId, base: ExprId, items: &[Item]) -> Ty {
        let program = self.program;
        let ty = self.infer(module, base);
        // Literal types are widened, because `with` may set other values.
        let whole = if matches!(ty, Ty::Alias(_)) {
            ty.clone()
        } else {
            general(&ty)
        };
        match program.strip(&whole) {
            Ty::Config(def) => self.config_fields(module, items, *def),
            Ty::Record(record) => self.fields(module, items, record, super::blocks::Owner::Record),
            Ty::Map(value) => self.map_entries(module, items, value),
            Ty::Script => {
                self.script_variables(module, items);
                return Ty::Script;
            }
            other => {
                self.infer_braces(module, expr, items);
                let span = program.expr_span(module, base);
                match other {
                    Ty::Error => {}
                    Ty::Secret(_) => drop(self.secret_used(module, base, span, "be changed")),
                    other => self
                        .report
                        .push(|_| diagnostics::invalid_with(span, &program.show(other))),
                }
                return Ty::Error;
            }
        }
        let has_conditions = match program.strip(&whole) {
            Ty::Record(record) => record
                .fields
                .iter()
                .any(|field| field.refinement.is_some() || program.needs_coercion(&field.ty)),
            Ty::Map(values) => program.needs_coercion(values),
            _ => false,
        };
        if has_conditions || matches!(whole, Ty::Alias(_)) {
            self.checked.completed.insert((module, expr), whole.clone());
        }
        whole
    }
}
