//! The method `json`, which encodes a value.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::Checker;
use crate::codes;
use crate::hir::{DefKind, DefRef, Expr, ExprId, Item, Program, Ty};
use crate::types::general;
use crate::walk::nested;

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

/// Returns the type of a text that is computed from values.
pub(super) fn text_type(has_secret: bool) -> Ty {
    if has_secret {
        Ty::Secret(Rc::new(Ty::Str))
    } else {
        Ty::Str
    }
}

/// Returns the constants without a type that have no other use than to be encoded.
fn documents(program: &Program) -> BTreeSet<DefRef> {
    let mut documents = BTreeSet::new();
    let Some(json) = program.names.find(JSON) else {
        return documents;
    };
    let (mut other_uses, mut encoded) = (BTreeMap::<DefRef, usize>::new(), Vec::new());
    for (module, content) in (0..)
        .zip(&program.modules)
        .filter(|(_, module)| !module.is_std)
    {
        for expr in &content.exprs {
            match expr {
                Expr::Def(def) => *other_uses.entry(*def).or_default() += 1,
                Expr::CallMethod {
                    base, name, args, ..
                } if *name == json && args.is_empty() => {
                    encoded.push((module, *base));
                }
                _ => {}
            }
        }
    }
    while let Some((module, expr)) = encoded.pop() {
        match program.expr(module, expr) {
            Expr::Record(items) | Expr::List(items) => {
                for item in nested(items) {
                    if let Item::Field { value, .. }
                    | Item::Entry { value, .. }
                    | Item::Element(value) = item
                    {
                        encoded.push((module, *value));
                    }
                }
            }
            Expr::Def(def)
                if let DefKind::Let { ty: None, value } = program.def(*def).kind
                    && !program.module(def.module).is_std
                    && let Expr::Record(_) | Expr::List(_) = program.expr(def.module, value)
                    && let Some(uses) = other_uses.get_mut(def) =>
            {
                *uses = uses.saturating_sub(1);
                if *uses == 0 && documents.insert(*def) {
                    encoded.push((def.module, value));
                }
            }
            _ => {}
        }
    }
    documents
}

impl Checker<'_> {
    /// True for a constant that is only encoded. It is checked like a literal before `.json()`.
    pub(super) fn is_document(&mut self, def: DefRef) -> bool {
        let program = self.program;
        !program.module(def.module).is_std
            && self
                .documents
                .get_or_insert_with(|| documents(program))
                .contains(&def)
    }

    /// Checks the value of such a constant. Its type says only whether it has a secret.
    pub(super) fn document(&mut self, value: ExprId) -> Ty {
        match self.encoded(value) {
            true => Ty::Secret(Rc::new(Ty::Any)),
            false => Ty::Any,
        }
    }

    /// Checks a value that is encoded, and returns true if it has a secret. The values in a literal
    /// need no common type, so that it can be any JSON document.
    pub(super) fn encoded(&mut self, expr: ExprId) -> bool {
        let mut has_secret = false;
        let mut check_part = |checker: &mut Self, part| has_secret |= checker.encoded(part);
        match self.expr(expr) {
            Expr::Record(items) => self.each_map_value(items, &mut check_part),
            Expr::List(items) => self.each_element(items, &mut check_part),
            Expr::Def(def) if self.is_document(*def) => {
                return matches!(self.infer(expr), Ty::Secret(_));
            }
            _ => {
                let program = self.program;
                let ty = self.infer(expr);
                if let Some(part) = without_notation(program, &ty) {
                    let message =
                        format!("`json` does not support {}", program.show(&general(part)));
                    self.fail(codes::MISMATCH, expr, message, None);
                }
                return program.holds_secret(&ty);
            }
        }
        has_secret
    }
}
