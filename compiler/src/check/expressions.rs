//! Types of expressions: inferred, or checked against an expected type.

use kit_lang::Code;

use super::json::text_type;
use super::{Checker, MAX_DEPENDENCY_DEPTH, ValueContext};
use crate::hir::{Expr, ExprId, Item, Lit, Piece, Ty, UnaryOp};
use crate::types::general;
use crate::{codes, diagnostics};

impl Checker<'_> {
    /// Infers the type of an expression. An expression with an error has the error type, which fits
    /// everywhere.
    pub(crate) fn infer(&mut self, expr: ExprId) -> Ty {
        if self.depth >= MAX_DEPENDENCY_DEPTH {
            return self.reject(expr, diagnostics::too_deep);
        }
        self.depth += 1;
        let ty = self.infer_inner(expr);
        self.depth -= 1;
        if matches!(ty, Ty::Error) {
            self.mark_error(expr);
        }
        if let Some(recorded) = &mut self.checked.recorded {
            recorded.found(self.module, expr, &ty);
        }
        ty
    }

    fn infer_inner(&mut self, expr: ExprId) -> Ty {
        match self.expr(expr) {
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
            Expr::File(file) => self.infer_file(expr, file),
            Expr::Interpolation(pieces) => self.interpolation(pieces),
            Expr::Local(slot) => {
                let ty = self.local(*slot);
                self.narrowed(expr, ty)
            }
            Expr::Def(def) => {
                let ty = self.def_type(*def, Some(self.expr_span(expr)));
                self.narrowed(expr, ty)
            }
            Expr::Meta(path, args) => self.data_source(expr, path, args.as_deref()),
            Expr::Field {
                base,
                name,
                name_start,
            } => {
                let base_ty = self.infer(*base);
                let span = self.name_span(*name, *name_start);
                let ty = self.field_of(*base, &base_ty, *name, span);
                self.narrowed(expr, ty)
            }
            Expr::Index { base, index } => self.index(*base, *index),
            Expr::CallFn { function, args } => self.call(expr, *function, args),
            Expr::CallMethod {
                base,
                name,
                name_start,
                args,
            } => self.method(expr, *base, *name, *name_start, args),
            Expr::Unary { op, operand } => {
                let ty = if *op == UnaryOp::Not {
                    Ty::Bool
                } else {
                    Ty::Int
                };
                let errors = self.report.error_count();
                self.check(*operand, &ty, ValueContext::Computed);
                // `-5s` is one mistake, also where a duration is expected.
                if self.report.error_count() == errors {
                    ty
                } else {
                    Ty::Error
                }
            }
            Expr::Binary { op, left, right } => self.binary(expr, *op, *left, *right),
            Expr::With { base, items } => self.with(expr, *base, items),
            Expr::Record(items) => self.infer_braces(expr, items),
            Expr::Construct { def, items } => {
                let ty = self.component_used(expr, *def);
                self.config_fields(items, *def);
                ty
            }
            Expr::List(items) => self.infer_list(expr, items),
            Expr::If {
                condition,
                then,
                otherwise,
            } => {
                let a = self.under_condition(*condition, |checker| checker.infer(*then));
                let b = self.assuming(*condition, false, |checker| checker.infer(*otherwise));
                self.joined(expr, (&a, *then), (&b, *otherwise))
            }
            Expr::Match { value, arms } => self.infer_match(expr, *value, arms, None),
        }
    }

    /// The type of a path after conditions and patterns: without `?` if it is not `none`.
    fn narrowed(&self, expr: ExprId, ty: Ty) -> Ty {
        if let Some(matched) = self.matched_type(expr) {
            return matched.clone();
        }
        match self.program.strip(&ty) {
            Ty::Opt(inner) if self.is_present(expr) => (**inner).clone(),
            _ => ty,
        }
    }

    /// Checks an expression against an expected type.
    pub(crate) fn check(&mut self, expr: ExprId, wanted: &Ty, place: ValueContext) {
        if self.depth >= MAX_DEPENDENCY_DEPTH {
            self.reject(expr, diagnostics::too_deep);
            return;
        }
        if let Some(recorded) = &mut self.checked.recorded {
            recorded.wanted(self.module, expr, wanted);
        }
        self.depth += 1;
        self.check_inner(expr, wanted, place);
        self.depth -= 1;
    }

    fn check_inner(&mut self, expr: ExprId, wanted: &Ty, place: ValueContext) {
        let program = self.program;
        match (self.expr(expr), program.strip_optional(wanted)) {
            (Expr::File(file), _) => self.check_file(expr, file, wanted, place),
            (Expr::Record(items), Ty::Record(record)) => self.record_fields(expr, items, record),
            (Expr::Record(items), Ty::Config(def)) => self.config_fields(items, *def),
            (Expr::Record(items), Ty::Map(value)) => self.map_entries(items, value),
            (Expr::List(items), Ty::List(element)) => self.each_element(items, |checker, value| {
                checker.check(value, element, ValueContext::Unnamed)
            }),
            // A record can be used as a map, also after `with`.
            (Expr::With { base, items }, Ty::Map(value)) if self.is_record_literal(*base) => {
                self.check(*base, wanted, place);
                self.map_entries(items, value);
            }
            (
                Expr::If {
                    condition,
                    then,
                    otherwise,
                },
                _,
            ) => {
                self.under_condition(*condition, |checker| checker.check(*then, wanted, place));
                self.assuming(*condition, false, |checker| {
                    checker.check(*otherwise, wanted, place)
                });
            }
            (Expr::Match { value, arms }, _) => {
                self.infer_match(expr, *value, arms, Some((wanted, place)));
            }
            _ => {
                let found = self.infer(expr);
                if !program.fits(&found, wanted) {
                    self.mismatch(expr, wanted, &found, place);
                }
            }
        }
    }

    fn is_record_literal(&self, expr: ExprId) -> bool {
        match self.expr(expr) {
            Expr::Record(_) => true,
            Expr::With { base, .. } => self.is_record_literal(*base),
            _ => false,
        }
    }

    fn interpolation(&mut self, pieces: &[Piece]) -> Ty {
        let program = self.program;
        let mut has_secret = false;
        for piece in pieces {
            let Piece::Value(value) = piece else { continue };
            let ty = self.infer(*value);
            has_secret |= program.is_secret(&ty);
            self.expect_scalar(*value, &ty, codes::MISMATCH, "a scalar value in a string");
        }
        text_type(has_secret)
    }

    /// Reports an expression whose type `ty` is not scalar, or a scalar secret.
    pub(super) fn expect_scalar(&mut self, expr: ExprId, ty: &Ty, code: Code, expected: &str) {
        let (program, written) = (self.program, self.quoted(expr));
        match program.strip_secret(ty) {
            Ty::Error | Ty::Never => {}
            plain if program.is_scalar(plain) => {}
            Ty::Opt(_) | Ty::None => {
                self.reject(expr, |span| {
                    diagnostics::may_be_none(span, "", "a scalar value", written)
                });
            }
            other => {
                let message = diagnostics::expected("", expected, &program.show(&general(other)));
                let help = matches!(other, Ty::List(_))
                    .then(|| format!("use `{}.join(\" \")`", written.unwrap_or("list")));
                self.fail(code, expr, message, help.as_deref());
            }
        }
    }

    /// The common type of two branches.
    pub(super) fn joined(
        &mut self,
        expr: ExprId,
        (a, first): (&Ty, ExprId),
        (b, second): (&Ty, ExprId),
    ) -> Ty {
        let program = self.program;
        if let Some(ty) = program.join(a, b) {
            self.complete(expr, a, &ty);
            self.complete(expr, b, &ty);
            return ty;
        }
        let (first, second) = (self.expr_span(first), self.expr_span(second));
        let (a, b) = (program.show(&general(a)), program.show(&general(b)));
        self.report
            .push(diagnostics::mismatch(second, "", &a, &b).with_label(first, format!("{a} here")));
        Ty::Error
    }

    fn with(&mut self, expr: ExprId, base: ExprId, items: &[Item]) -> Ty {
        let program = self.program;
        let ty = self.infer(base);
        // Literal types are widened, because `with` may set other values.
        let whole = if matches!(ty, Ty::Alias(_)) {
            ty.clone()
        } else {
            general(&ty)
        };
        match program.strip(&whole) {
            Ty::Config(def) => self.config_fields(items, *def),
            Ty::Record(record) => self.fields(items, record, super::blocks::Owner::Record),
            Ty::Map(value) => self.map_entries(items, value),
            Ty::Script => {
                self.script_variables(items);
                return Ty::Script;
            }
            other => {
                self.infer_braces(expr, items);
                return match other {
                    Ty::Error => Ty::Error,
                    Ty::Secret(_) => self.secret_used(base, self.expr_span(base), "be changed"),
                    other => self.unexpected(
                        base,
                        "",
                        "a record, a map, a script or a resource configuration",
                        other,
                    ),
                };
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
            self.checked
                .completed
                .insert((self.module, expr), whole.clone());
        }
        whole
    }
}
