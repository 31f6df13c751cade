//! Secrecy follows a value from its source. The author of a file may be a stranger, so no
//! declaration and no expression can end it.
//!
//! A secret becomes a name before the file's expressions see it. A derived secret keeps the name of
//! its source, by which [`check_graph`] decides who may have it.

use std::collections::BTreeSet;

use kit_graph::{Graph, Group, secrets_in};
use kit_lang::Diagnostic;

use crate::codes;
use crate::eval::Evaluator;

/// End of the name of a secret that is escaped for JSON.
const ESCAPED: &str = ".json()";

/// Returns the name of the secret that has the text of `secret`, escaped for JSON.
pub(crate) fn escaped_name(secret: &str) -> String {
    format!("{secret}{ESCAPED}")
}

/// Returns the name of the parameter or data source from which a secret of a graph is derived.
#[must_use]
pub fn source_of_secret(secret: &str) -> &str {
    secret.trim_end_matches(ESCAPED)
}

/// Reports each credential of the operator that the finished graph has outside of the settings of
/// its own provider, which only managers get.
pub(crate) fn check_graph(graph: &Graph, evaluator: &mut Evaluator<'_>) {
    let (provider, mut names) = (&graph.cluster.provider, BTreeSet::new());
    secrets_in(&provider.properties, &mut names);
    names.retain(|name| name.split('.').nth(1) != provider.kind.split('.').next());
    let resources = graph.resources.iter().map(|resource| &resource.properties);
    let groups = graph.groups.iter().flat_map(Group::all_properties);
    for properties in resources.chain(groups).chain([&graph.outputs]) {
        secrets_in(properties, &mut names);
    }
    let program = evaluator.program;
    let sources = BTreeSet::from_iter(names.into_iter().map(source_of_secret));
    for name in sources.into_iter().filter(|it| program.is_credential(it)) {
        let lookup = evaluator.lookups.get(name.trim_start_matches("meta."));
        let start = kit_lang::Span::from_bytes(program.module(0).source, 0..0);
        let span = lookup.map_or(start, |lookup| lookup.span);
        let message =
            format!("`{name}` is the operator's credential: only its own provider can have it");
        let help =
            "declare a parameter of type `secret<string>`, and give it a credential of its own";
        let error = Diagnostic::error(codes::SECRET_SHOWN, span, message);
        evaluator.report.push(error.with_help(help));
    }
}
