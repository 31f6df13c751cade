//! Evaluation of a `test`: with its own parameters.

use super::super::{ErrorSite, Evaluator};
use super::Expanded;
use crate::codes;
use crate::hir::{DefRef, ExprId, Item, Refinement, TestDecl, Ty};
use crate::names::Name;
use crate::value::Value;

impl<'a> Evaluator<'a> {
    /// Evaluates all declarations with the parameters of a test, and then the test.
    pub(crate) fn expand_with(&mut self, test: Option<&'a TestDecl>) -> Expanded {
        let Some(test) = test else {
            return self.expand();
        };
        self.in_test = true;
        let param = |item: &Item| match item {
            Item::Field { name, value, .. } => {
                Some((self.program.find_def(0, *name)?.index, *value))
            }
            _ => None,
        };
        self.given_by_test = test.parameters.iter().filter_map(param).collect();
        let expanded = self.expand();
        self.test(test);
        expanded
    }

    fn test(&mut self, test: &'a TestDecl) {
        let outer = self.enter_body();
        let mut names: Vec<Name> = Vec::with_capacity(test.lets.len());
        for declared in &test.lets {
            let value = self.eval_as(0, declared.value, declared.ty.as_ref());
            self.stack.push(value);
            names.push(declared.name);
        }
        self.requires(0, &test.items, &names, None);
        self.leave_body(outer);
    }

    /// The value of a parameter in a test.
    pub(crate) fn param_of_test(
        &mut self,
        def: DefRef,
        test_value: ExprId,
        ty: &Ty,
        refinement: Option<&Refinement>,
    ) -> Value {
        let program = self.program;
        let value = self.eval(def.module, test_value);
        let span = program.expr_span(def.module, test_value);
        let site = ErrorSite::new(codes::PARAM_TYPE, codes::PARAM_REFINED, Some(span));
        let value = self.coerce(value, ty, &site);
        self.refined(value, refinement, &site, program.def_name(def))
    }
}
