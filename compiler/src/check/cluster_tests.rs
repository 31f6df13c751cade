//! `test` declarations.

use super::{Checker, ValueContext};
use crate::diagnostics;
use crate::hir::{Binding, DefKind, DefRef, ExprId, Item, NameUse, Target, TestDecl, TextSpan};
use crate::names::Name;
use crate::types::Ty;

impl Checker<'_> {
    pub(super) fn test(&mut self, module: u16, test: &TestDecl) {
        for item in &test.parameters {
            match item {
                Item::Field { name, span, value } => self.test_param(module, *name, *span, *value),
                other => self.misplaced(module, other, "in the parameters of a test"),
            }
        }
        let before = self.locals.len();
        for declared in &test.lets {
            let ty = match &declared.ty {
                Some(ty) => {
                    self.check(
                        module,
                        declared.value,
                        ty,
                        ValueContext::Named(declared.name),
                    );
                    ty.clone()
                }
                None => self.infer(module, declared.value),
            };
            self.locals.push(ty);
        }
        self.requires(module, &test.items);
        self.locals.truncate(before);
    }

    /// Checks the value that a test gives to a parameter.
    fn test_param(&mut self, module: u16, name: Name, span: TextSpan, value: ExprId) {
        let program = self.program;
        let inside = program.module(module);
        let (span, text) = (program.span(module, span), program.names.text(name));
        let def = match inside.by_name.get(&name) {
            Some(Binding::Def(index)) => Some(DefRef {
                module,
                index: *index,
            }),
            _ => None,
        };
        if let Some(def) = def
            && let DefKind::Param { ty, .. } = &program.def(def).kind
        {
            program.record_name(|| NameUse::new(span, Target::Def(def)));
            if let Ty::Secret(_) = program.strip(ty) {
                self.report
                    .push(|_| diagnostics::secret_in_test(span, text));
            } else {
                self.check(module, value, ty, ValueContext::Named(name));
            }
            return;
        }
        self.infer(module, value);
        if !inside.may_declare(name, text) {
            let params = inside
                .defs
                .iter()
                .filter(|def| matches!(def.kind, DefKind::Param { .. }));
            let params = params.map(|def| program.names.text(def.name));
            self.report
                .push(|names| diagnostics::unknown_parameter(names, span, text, params));
        }
    }
}
