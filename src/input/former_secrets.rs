//! A secret of one revision stays a secret in the next one.

use std::collections::BTreeSet;

use kit_compiler::{Lookup, NOT_DECLARED_SECRET, ParameterValue, source_of_secret};
use kit_graph::{Graph, Value};
use kit_lang::Diagnostic;
use kit_system::OperatorError;

const HELP: &str =
    "declare it as `secret<…>` again; a value that may be printed needs another name";

/// Names of the secrets of a revision, such as `login.password` or `meta.env.TOKEN`.
#[derive(Default)]
pub(crate) struct FormerSecrets(BTreeSet<String>);

impl FormerSecrets {
    pub(crate) fn of(graph: &Graph) -> Self {
        let mut names = graph.secrets();
        if let Some(parameters) = graph.parameters() {
            kit_graph::secrets_in(parameters, &mut names);
        }
        Self(
            names
                .into_iter()
                .map(|name| source_of_secret(name).to_owned())
                .collect(),
        )
    }

    /// Refuses the plain queries for one of the secrets. Their answers must not be read, because an
    /// error could quote them.
    pub(crate) fn check_queries(&self, lookups: &[Lookup]) -> Result<(), Vec<Diagnostic>> {
        for lookup in lookups.iter().filter(|lookup| !lookup.secret) {
            if let Some(name) = self.0.get(&format!("meta.{}", lookup.key)) {
                let error = Diagnostic::error(NOT_DECLARED_SECRET, lookup.span, message(name));
                return Err(vec![error.with_help(HELP)]);
            }
        }
        Ok(())
    }

    /// Refuses a revision that has a plain parameter or answer in the place of one of the secrets.
    pub(crate) fn check(
        &self,
        graph: &Graph,
        parameters: &[ParameterValue],
    ) -> Result<(), OperatorError> {
        let parameters = parameters.iter().map(|it| (it.name.clone(), &it.value));
        let answers = graph
            .lookups
            .iter()
            .map(|(key, value)| (format!("meta.{key}"), value));
        match parameters
            .chain(answers)
            .find_map(|(path, value)| self.plain_in(&path, value))
        {
            Some(name) => {
                Err(OperatorError::new(NOT_DECLARED_SECRET.as_str(), message(name)).with_help(HELP))
            }
            None => Ok(()),
        }
    }

    /// Rewrites an error about the kept value of a parameter, and returns true, if that is a secret.
    pub(crate) fn explain(&self, parameter: &str, error: &mut Diagnostic) -> bool {
        let is_secret = self.0.contains(parameter);
        if is_secret {
            (error.code, error.message) = (NOT_DECLARED_SECRET, message(parameter));
            error.help = Some(HELP.to_owned());
        }
        is_secret
    }

    /// Returns the name of a secret that is plain in `value`, which is at `path`.
    fn plain_in(&self, path: &str, value: &Value) -> Option<&String> {
        match value {
            _ if !self.0.iter().any(|name| name.starts_with(path)) => None,
            Value::Null | Value::Secret(_) | Value::Concat(_) => None,
            Value::List(items) => (items.iter().enumerate())
                .find_map(|(index, item)| self.plain_in(&format!("{path}[{index}]"), item)),
            // A graph does not tell records from maps.
            Value::Map(entries) => entries.iter().find_map(|(key, entry)| {
                let as_field = self.plain_in(&format!("{path}.{key}"), entry);
                as_field.or_else(|| self.plain_in(&format!("{path}[{key:?}]"), entry))
            }),
            _ => self.0.get(path),
        }
    }
}

fn message(name: &str) -> String {
    format!("`{name}` was a secret, and is no longer declared as one")
}
