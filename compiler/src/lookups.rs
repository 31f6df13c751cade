//! Lookups: queries of data sources that a compilation needs.

use kit_graph::{Instance, Properties};
use kit_lang::{Diagnostic, Span};

use crate::codes;
use crate::disclosure::{is_local, is_sent, refused};
use crate::eval::Evaluator;
use crate::eval::expand::Expanded;
use crate::examples;
use crate::hir::MetaKind;
use crate::inputs::{Inputs, MAX_LOOKUP_ROUNDS};
use crate::report::{Report, suggest};
use crate::suggested::FileCommand;
use crate::value::Data;

/// A query of a data source.
#[derive(Debug, Clone, PartialEq)]
pub struct Lookup {
    /// The key of its value: `aws.image("debian-13-amd64-*")`.
    pub key: String,
    /// The path: `aws.image`.
    pub path: String,
    /// All arguments by name, in the order of the declaration.
    pub args: Vec<(String, kit_graph::Value)>,
    /// True if the provider of the cluster is not queried.
    pub ambient: bool,
    /// True if the value is secret. Snapshots do not contain it.
    pub secret: bool,
    /// True if the value can be `none`.
    pub optional: bool,
    /// The provider to query. None if it is not needed, or if its settings need other lookups.
    pub provider: Option<Instance>,
    /// A value of the declared type, for commands that query nothing.
    pub placeholder: kit_graph::Value,
    /// The place of the expression.
    pub span: Span,
}

/// Selects the lookups of the next round. None if no lookup is possible, which is reported.
pub(crate) fn next_lookups(
    mut needed: Vec<Lookup>,
    inputs: &Inputs,

    report: &mut Report,
) -> Option<Vec<Lookup>> {
    let span = needed.first()?.span;
    // The settings of the provider come first.
    let first = needed.first()?.path.clone();
    needed.retain(|lookup| lookup.ambient || lookup.provider.is_some());
    if needed.is_empty() {
        report.error(
            codes::NEEDED_EARLIER,
            span,
            format!(
                "`meta.{first}` queries the provider, and the settings of the provider depend on it"
            ),
        );
        return None;
    }
    if inputs.has_snapshot {
        missing_in_snapshot(inputs, &needed, report);
        return None;
    }
    if inputs.rounds >= MAX_LOOKUP_ROUNDS {
        let message = format!(
            "the arguments of data sources depend on more than {MAX_LOOKUP_ROUNDS} other data sources"
        );
        report.error(codes::TOO_MANY_ROUNDS, span, message);
        return None;
    }
    next_round(needed, inputs, report)
}

/// Selects the lookups of the next round: local ones only if there are no others. None if a request
/// depends on local data, which is reported.
pub(crate) fn next_round(
    needed: Vec<Lookup>,
    inputs: &Inputs,
    report: &mut Report,
) -> Option<Vec<Lookup>> {
    let (local, other): (Vec<_>, Vec<_>) = needed
        .into_iter()
        .partition(|lookup| is_local(&lookup.path));
    if inputs.answers.keys().any(|key| is_local(key)) {
        let sent: Vec<&Lookup> = other
            .iter()
            .filter(|lookup| is_sent(&lookup.path))
            .collect();
        for lookup in &sent {
            report.push(refused(
                &lookup.path,
                "the value of `meta.env` or `meta.file`",
                lookup.span,
            ));
        }
        if !sent.is_empty() {
            return None;
        }
    }
    Some(if other.is_empty() { local } else { other })
}

/// Reports lookups without a value in the snapshot.
pub(crate) fn missing_in_snapshot(inputs: &Inputs, needed: &[Lookup], report: &mut Report) {
    for lookup in needed {
        report.push_with(|| {
            let message = format!("the snapshot has no value for `{}`", lookup.key);
            let error = Diagnostic::error(codes::SNAPSHOT_LACKS, lookup.span, message);
            suggest(
                error,
                &lookup.key,
                inputs.answers.keys().map(String::as_str),
                "",
            )
            .or_help(format!("`{}` updates the snapshot", FileCommand::Snapshot))
        });
    }
}

/// The lookups without a value.
pub(crate) fn needed(evaluator: &Evaluator<'_>, expanded: &Expanded) -> Vec<Lookup> {
    let program = evaluator.program;
    let provider = provider_of(evaluator, expanded);
    evaluator
        .lookups
        .iter()
        .filter(|(_, lookup)| !lookup.answered)
        .filter_map(|(key, lookup)| {
            let path = program.meta_name(&lookup.path);
            let MetaKind::Value { ambient, ty, .. } = &program.meta_entry(&lookup.path)?.kind
            else {
                return None;
            };
            // Data sources of a file do not depend on the provider.
            let ambient = *ambient || !program.module(lookup.path.module).is_std;
            Some(Lookup {
                key: key.clone(),
                args: lookup.args.clone(),
                ambient,
                secret: program.is_secret(ty),
                optional: program.is_optional(program.strip_secret(ty)),
                provider: provider.clone().filter(|_| !ambient),
                placeholder: examples::placeholder(program, ty, &path),
                path,
                span: lookup.span,
            })
        })
        .collect()
}

/// The name of the cluster, if it is known.
pub(crate) fn name_of(expanded: &Expanded) -> Option<String> {
    match &expanded.name.as_ref()?.data {
        Data::Str(text) => Some(text.to_string()),
        _ => None,
    }
}

/// The known fields of the cluster's provider, if it is a plugin.
pub(crate) fn plugin_fields(evaluator: &Evaluator<'_>, expanded: &Expanded) -> Properties {
    match expanded.provider.as_ref().map(|it| &it.data) {
        Some(Data::Config(config)) if evaluator.program.module(config.def.module).is_plugin => {
            let fields = config.set_fields(evaluator.program);
            let known = fields.filter(|(_, value)| value.first_unresolved().is_none());
            known
                .map(|(name, value)| (name.to_owned(), evaluator.to_graph(value)))
                .collect()
        }
        _ => Properties::new(),
    }
}

/// The provider of the cluster, if its settings are known. Operators have credentials of their own,
/// so a secret may lack its value. It then has an empty name.
pub(crate) fn provider_of(evaluator: &Evaluator<'_>, expanded: &Expanded) -> Option<Instance> {
    let Data::Config(config) = &expanded.provider.as_ref()?.data else {
        return None;
    };
    let mut properties = Properties::new();
    for (name, value) in config.set_fields(evaluator.program) {
        let value = match value.first_unresolved() {
            None => evaluator.to_graph(value),
            Some(_) if value.has_secret(evaluator.program) => {
                kit_graph::Value::Secret(String::new())
            }
            Some(_) => return None,
        };
        properties.insert(name.to_owned(), value);
    }
    Some(Instance {
        kind: evaluator.program.kind_of(config.def),
        properties,
    })
}
