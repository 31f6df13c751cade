//! Evaluation of a `test`: with its own parameters.

use super::super::{ErrorSite, Evaluator};
use super::Expanded;
use crate::codes;
use crate::hir::{Binding, DefKind, DefRef, ExprId, Item, TestDecl};
use crate::names::Name;
use crate::value::{Data, Value};

impl<'a> Evaluator<'a> {
    /// Evaluates all declarations with the parameters of a test, and then the test.
    pub(crate) fn expand_with(&mut self, test: Option<&'a TestDecl>) -> Expanded {
        let Some(test) = test else {
            return self.expand();
        };
        self.in_test = true;
        let by_name = &self.program.module(0).by_name;
        let param = |item: &Item| match item {
            Item::Field { name, value, .. } => match by_name.get(name)? {
                Binding::Def(index) => Some((*index, *value)),
                Binding::Module(..) => None,
            },
            _ => None,
        };
        self.given_by_test = test.parameters.iter().filter_map(param).collect();
        let expanded = self.expand();
        self.test(test);
        expanded
    }

    fn test(&mut self, test: &'a TestDecl) {
        let outer = std::mem::replace(&mut self.base, self.stack.len());
        let mut names: Vec<Name> = Vec::with_capacity(test.lets.len());
        for declared in &test.lets {
            let value = self.eval(0, declared.value);
            let value = match &declared.ty {
                Some(ty) => self.coerce(value, ty, &ErrorSite::default()),
                None => value,
            };
            self.stack.push(value);
            names.push(declared.name);
        }
        self.requires(0, &test.items, &names, None);
        self.stack.truncate(self.base);
        self.base = outer;
    }

    /// The value of a parameter in a test.
    pub(crate) fn param_of_test(&mut self, def: DefRef, test_value: ExprId) -> Value {
        let program = self.program;
        let DefKind::Param { ty, refinement, .. } = &program.def(def).kind else {
            return Value::new(Data::Error, Self::def_origin(def));
        };
        let value = self.eval(def.module, test_value);
        let site = ErrorSite {
            mismatch: codes::PARAM_TYPE,
            refinement: codes::PARAM_REFINED,
            span: Some(program.expr_span(def.module, test_value)),
            ..ErrorSite::default()
        };
        let value = self.coerce(value, ty, &site);
        self.refined(
            value,
            refinement.as_ref(),
            &site,
            program.names.text(program.def(def).name),
        )
    }
}
