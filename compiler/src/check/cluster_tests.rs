//! `test` declarations.

use kit_lang::Diagnostic;

use super::{Checker, ValueContext};
use crate::hir::{DefKind, ExprId, Item, Target, TestDecl, TextSpan};
use crate::names::Name;
use crate::{codes, diagnostics};

impl Checker<'_> {
    pub(super) fn test(&mut self, test: &TestDecl) {
        for item in &test.parameters {
            match item {
                Item::Field { name, span, value } => self.test_param(*name, *span, *value),
                other => self.misplaced(other, "in the parameters of a test"),
            }
        }
        self.check_module(test.body);
    }

    /// Checks the value that a test gives to a parameter.
    fn test_param(&mut self, name: Name, span: TextSpan, value: ExprId) {
        let program = self.program;
        let inside = program.module(self.module);
        let (span, text) = (self.span(span), program.names.text(name));
        if let Some(def) = program.find_def(self.module, name)
            && let DefKind::Param { ty, .. } = &program.def(def).kind
        {
            program.record_use(span, Target::Def(def));
            if program.is_secret(ty) {
                let message = format!("a test cannot set the secret `{text}`");
                let help = "remove it: tests use placeholders for secrets";
                self.report
                    .push(Diagnostic::error(codes::MISMATCH, span, message).with_help(help));
            } else {
                self.check(value, ty, ValueContext::Named(name));
            }
            return;
        }
        self.infer(value);
        if !inside.may_declare(name, text) {
            let params = program
                .params(self.module)
                .map(|(_, def)| program.names.text(def.name));
            self.report
                .push_with(|| diagnostics::unknown_parameter(span, text, params));
        }
    }
}
