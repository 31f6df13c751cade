//! Lists the data sources of a file, and evaluates one query of them, for `kitc metadata`.

use kit_lang::{Diagnostic, SourceId};

use crate::codes;
use crate::compile::{Findings, load};
use crate::eval::expand::Expanded;
use crate::eval::{Evaluator, Mode};
use crate::hir::{FnParam, MetaEntry, MetaKind, Program};
use crate::inputs::Inputs;
use crate::lookups::{Lookup, missing_in_snapshot, needed, next_lookups, next_round};
use crate::report::Report;
use crate::sources::Sources;
use crate::value::{Data, Unknown};

/// The declaration of a data source, or of a group of them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DataSource {
    /// The path after `meta.`, such as `aws.image`.
    pub path: String,
    pub doc: Option<String>,
    /// The type of its value. None for a group.
    pub ty: Option<String>,
    /// Each parameter as `name: type = default`. None if it is used without parentheses.
    pub params: Option<Vec<String>>,
}

/// Returns the data sources of a file and its modules. A group comes before its contents.
pub fn data_sources(sources: &mut Sources, root: SourceId) -> (Vec<DataSource>, Findings) {
    let mut report = Report::default();
    let (program, _) = load(sources, root, &Inputs::new(), &mut report);
    let mut all = Vec::new();
    for module in program.with_used_modules(0) {
        for entry in &program.module(module).metadata {
            all.extend(declared(&program, sources, module, entry, ""));
        }
    }
    (all, Findings::of(report))
}

/// Returns `entry` and its contents, with `prefix` before their paths.
fn declared(
    program: &Program,
    sources: &Sources,
    module: u16,
    entry: &MetaEntry,
    prefix: &str,
) -> Vec<DataSource> {
    let as_written = |param: &FnParam| {
        let default = param.default.and_then(|default| {
            let span = program.expr_span(module, default);
            Some(format!(
                " = {}",
                sources.text(span.source).get(span.bytes())?
            ))
        });
        let (name, ty) = (program.names.text(param.name), program.show(&param.ty));
        format!("{name}: {ty}{}", default.unwrap_or_default())
    };
    let own = DataSource {
        path: format!("{prefix}{}", program.names.text(entry.name)),
        doc: entry.doc.clone(),
        ..DataSource::default()
    };
    match &entry.kind {
        MetaKind::Group(entries) => {
            let prefix = format!("{}.", own.path);
            let inner = entries
                .iter()
                .flat_map(|entry| declared(program, sources, module, entry, &prefix));
            std::iter::once(own).chain(inner).collect()
        }
        MetaKind::Value { params, ty, .. } => vec![DataSource {
            ty: Some(program.show(ty)),
            params: params
                .as_ref()
                .map(|all| all.iter().map(as_written).collect()),
            ..own
        }],
    }
}

/// The result of [`evaluate_query`].
#[derive(Debug)]
pub enum QueryStep {
    /// Values of data sources are needed. Add them with [`Inputs::answer`], and evaluate again.
    Need(Vec<Lookup>),
    /// The value.
    Done(kit_graph::Value),
    /// The file or the inputs have errors.
    Failed(Findings),
}

/// Evaluates the constant `name` of a file. It needs only its own parameters and data sources, and
/// those of the provider if it queries that. Without a `cluster` block, lookups have no provider.
pub fn evaluate_query(
    sources: &mut Sources,
    root: SourceId,
    inputs: &Inputs,
    name: &str,
) -> QueryStep {
    let mut report = Report::default();
    let (program, checked) = load(sources, root, inputs, &mut report);
    let def = program
        .names
        .find(name)
        .and_then(|name| program.find_def(0, name));
    let Some(def) = def.filter(|_| !report.has_errors()) else {
        return QueryStep::Failed(Findings::of(report));
    };
    let mut evaluator = Evaluator::new(&program, &checked, &mut report, Mode::Check, inputs);
    let value = evaluator.def_value(def);
    if let Data::Unknown(Unknown::Param(param)) = &value.data {
        let name = program.path_of(*param);
        let error = Diagnostic::error(
            codes::PARAM_MISSING,
            program.def_span(*param),
            format!("the parameter `{name}` has no value"),
        );
        evaluator
            .report
            .push(error.with_help(format!("add --set {name}=VALUE")));
    }
    let mut lookups = needed(&evaluator, &Expanded::default());
    let has_cluster = !program.module(0).clusters.is_empty();
    let asks_provider = has_cluster && lookups.iter().any(|lookup| !lookup.ambient);
    if asks_provider {
        let cluster = evaluator.cluster();
        lookups = needed(&evaluator, &cluster);
        // Operators have credentials of their own.
        lookups.retain(|lookup| !lookup.secret);
        if lookups
            .iter()
            .all(|it| !it.ambient && it.provider.is_none())
        {
            let message =
                "the settings of the provider are not known: give their parameters with --set";
            evaluator.report.error(
                codes::NEEDED_EARLIER,
                program.span(0, program.module(0).clusters[0].keyword),
                message,
            );
        }
    }
    let next = if evaluator.report.has_errors() {
        None
    } else if lookups.is_empty() {
        return QueryStep::Done(evaluator.to_graph(&value));
    } else if has_cluster {
        next_lookups(lookups, inputs, &mut report)
    } else if inputs.has_snapshot {
        missing_in_snapshot(inputs, &lookups, &mut report);
        None
    } else {
        next_round(lookups, inputs, &mut report)
    };
    next.map_or_else(|| QueryStep::Failed(Findings::of(report)), QueryStep::Need)
}
