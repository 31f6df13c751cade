//! Commands that show the data sources of a file and evaluate single constants.

use kit_graph::Value as GraphValue;
use kit_lang::SourceId;

use crate::compile::{Findings, load, load_with};
use crate::diagnostics;
use crate::eval::expand::Expanded;
use crate::eval::{Evaluator, Mode};
use crate::hir::{MetaEntry, MetaKind, Program};
use crate::input_values::input_params;
use crate::inputs::Inputs;
use crate::lookups::{Lookup, needed, next_lookups};
use crate::report::Report;
use crate::sources::Sources;
use crate::value::{Data, Unknown};

/// A data source, or a group of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetadataNode {
    /// The last part of the path.
    pub name: String,
    /// The path, such as `aws.image`.
    pub path: String,
    pub doc: Option<String>,
    /// Its contents.
    pub kind: MetadataKind,
}

/// The contents of a [`MetadataNode`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MetadataKind {
    /// A group.
    Branch(Vec<MetadataNode>),
    /// A data source.
    Leaf {
        /// The type of its value.
        ty: String,
        /// The parameters, if it has any.
        params: Option<Vec<MetadataParam>>,
        /// True if the provider of the cluster is not queried.
        ambient: bool,
        /// True if the value is secret.
        secret: bool,
    },
}

/// A parameter of a data source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetadataParam {
    pub name: String,
    pub ty: String,
    /// The source text of its default.
    pub default: Option<String>,
}

/// Returns the data sources of a file and its modules.
pub fn metadata(sources: &mut Sources, root: SourceId) -> (Vec<MetadataNode>, Findings) {
    let mut report = Report::default();
    let (program, _) = load(sources, root, &mut report);
    let mut nodes: Vec<MetadataNode> = program
        .with_used_modules(0)
        .flat_map(|module| {
            nodes(
                &program,
                sources,
                module,
                &program.module(module).metadata,
                "",
            )
        })
        .collect();
    nodes.sort_by(|a, b| a.name.cmp(&b.name));
    (nodes, Findings::of(report))
}

fn nodes(
    program: &Program,
    sources: &Sources,
    module: u16,
    entries: &[MetaEntry],
    above: &str,
) -> Vec<MetadataNode> {
    let written = |expr| {
        let span = program.expr_span(module, expr);
        let text = sources.text(span.source);
        text.get(span.bytes()).unwrap_or_default().to_owned()
    };
    entries
        .iter()
        .map(|entry| {
            let name = program.names.text(entry.name).to_owned();
            let path = if above.is_empty() {
                name.clone()
            } else {
                format!("{above}.{name}")
            };
            let kind = match &entry.kind {
                MetaKind::Group(inner) => {
                    MetadataKind::Branch(nodes(program, sources, module, inner, &path))
                }
                MetaKind::Value {
                    ambient,
                    params,
                    ty,
                } => MetadataKind::Leaf {
                    ty: program.show(ty),
                    params: params.as_ref().map(|params| {
                        params
                            .iter()
                            .map(|param| MetadataParam {
                                name: program.names.text(param.name).to_owned(),
                                ty: program.show(&param.ty),
                                default: param.default.map(written),
                            })
                            .collect()
                    }),
                    ambient: *ambient || !program.module(module).is_std,
                    secret: program.is_secret(ty),
                },
            };
            MetadataNode {
                name,
                path,
                doc: entry.doc.clone(),
                kind,
            }
        })
        .collect()
}

/// The result of [`evaluate`].
#[derive(Debug)]
pub enum Evaluation {
    /// Values of data sources are needed. Add them to the inputs and call [`evaluate`] again.
    Need(Vec<Lookup>),
    /// The value.
    Done(GraphValue),
    /// The file or the inputs have errors.
    Failed(Findings),
}

/// Evaluates a constant of a file. Only the parameters and data sources that it uses are needed.
pub fn evaluate(sources: &mut Sources, root: SourceId, inputs: &Inputs, name: &str) -> Evaluation {
    let mut report = Report::default();
    let (program, checked) = load_with(sources, root, inputs, &mut report);
    let params = input_params(&program, inputs, &mut report);
    let found = program
        .names
        .find(name)
        .and_then(|name| program.find_def(0, name));
    let (Some(def), false) = (found, report.has_errors()) else {
        return Evaluation::Failed(Findings::of(report));
    };
    let mut evaluator = Evaluator::new(
        &program,
        &checked,
        &mut report,
        Mode::Check,
        &params,
        Some(&inputs.answers),
    );
    let value = evaluator.def_value(def);
    let lookups = evaluator.lookups.clone();
    // Without a `cluster` block, providers have their default settings.
    let has_cluster = !program.module(0).clusters.is_empty();
    let expanded = if has_cluster {
        evaluator.cluster()
    } else {
        Expanded::default()
    };
    evaluator.lookups = lookups;
    if evaluator.report.has_errors() {
        return Evaluation::Failed(Findings::of(report));
    }
    let needed = needed(&evaluator, &expanded);
    match &value.data {
        Data::Unknown(Unknown::Param(def)) => {
            let span = evaluator.origin_span(value.origin);
            let name = program.path_of(*def);
            report.push(|_| {
                diagnostics::missing_parameter(span, &name).with_help(format!("use --set {name}=…"))
            });
        }
        _ if needed.is_empty() => return Evaluation::Done(evaluator.to_graph(&value)),
        _ => {
            if let Some(lookups) = next_lookups(needed, inputs, has_cluster, &mut report) {
                return Evaluation::Need(lookups);
            }
        }
    }
    Evaluation::Failed(Findings::of(report))
}
