//! The method `json`, which encodes a value.

use std::rc::Rc;

use kit_lang::Diagnostic;

use super::Checker;
use crate::codes;
use crate::hir::{Expr, ExprId, Program, Ty};
use crate::types::general;

/// The name of the method.
pub(crate) const JSON: &str = "json";

/// Returns the first part of a type that JSON has no notation for.
pub(super) fn without_notation<'t>(program: &'t Program, ty: &'t Ty) -> Option<&'t Ty> {
    match program.strip(ty) {
        ty @ (Ty::Any
        | Ty::Script
        | Ty::Config(_)
        | Ty::Ref(_)
        | Ty::Group(_)
        | Ty::Members(_)
        | Ty::Member(_)) => Some(ty),
        ty => ty
            .inner_types()
            .find_map(|inner| without_notation(program, inner)),
    }
}

/// Returns the type of the JSON text of a value.
pub(super) fn text_type(has_secret: bool) -> Ty {
    if has_secret {
        Ty::Secret(Rc::new(Ty::Str))
    } else {
        Ty::Str
    }
}

impl Checker<'_> {
    /// Checks a value that is encoded, and returns true if it has a secret. The values in a literal
    /// need no common type, so that it can be any JSON document.
    pub(super) fn encoded(&mut self, expr: ExprId) -> bool {
        let mut has_secret = false;
        let mut check_part = |checker: &mut Self, part| has_secret |= checker.encoded(part);
        match self.expr(expr) {
            Expr::Record(items) => self.each_map_value(items, &mut check_part),
            Expr::List(items) => self.each_element(items, &mut check_part),
            _ => {
                let program = self.program;
                let ty = self.infer(expr);
                if let Some(part) = without_notation(program, &ty) {
                    let message =
                        format!("`json` does not support {}", program.show(&general(part)));
                    self.reject(expr, |span| {
                        Diagnostic::error(codes::MISMATCH, span, message)
                    });
                }
                return program.holds_secret(&ty);
            }
        }
        has_secret
    }
}
