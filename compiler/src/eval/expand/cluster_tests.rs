//! Evaluation of a `test`: with its own parameters.

use super::super::Evaluator;
use super::{Expanded, Kind};
use crate::hir::{Item, TestDecl};

impl<'a> Evaluator<'a> {
    /// Evaluates all declarations with the parameters of a test, and then the test.
    pub(crate) fn expand_with(&mut self, test: Option<&'a TestDecl>) -> Expanded {
        let Some(test) = test else {
            return self.expand();
        };
        self.test_body = Some(test.body);
        let param = |(name, _, value)| Some((self.program.find_def(0, name)?.index, value));
        let fields = test.parameters.iter().filter_map(Item::as_field);
        self.given_by_test = fields.filter_map(param).collect();
        // The rules of a policy read the resources of the test.
        let is_policy = self.program.policies.contains(&0);
        if is_policy {
            self.test_declarations(test.body);
        }
        let expanded = self.expand();
        if !is_policy {
            self.test_declarations(test.body);
        }
        let rules = &self.program.module(test.body).requires;
        self.requires(test.body, rules, &[], None);
        expanded
    }

    /// Evaluates the constants, resources and groups of a test. They are not part of the file's
    /// cluster, so they can have another provider, other managers and the same addresses.
    fn test_declarations(&mut self, body: u16) {
        let (leads, of_cluster) = (std::mem::take(&mut self.leads), self.groups.len());
        self.resources(body, None, Kind::ProviderResource);
        self.declarations(body, None);
        self.duplicate_addresses(of_cluster);
        self.leads = leads;
    }
}
