//! Commands of the compiler: check a file, and compile it to a graph.

use std::collections::BTreeMap;

use kit_graph::{Graph, Instance, SecretText};
use kit_lang::{Diagnostic, Severity, SourceId, Span};

use crate::check::{Checked, Checker};
use crate::codes;
use crate::convert;
use crate::eval::RecordedValues;
use crate::eval::expand::Expanded;
use crate::eval::{Evaluator, Mode};
use crate::given::{given_params, hide_given};
use crate::hir::{Def, DefKind, DefRef, Item, Program, TestDecl};
use crate::index::Index;
use crate::inputs::{GivenBy, Inputs};
use crate::lookups::{Lookup, missing_in_snapshot, name_of, needed, next_lookups, next_round, provider_of};
use crate::lower::Lowering;
use crate::report::Report;
use crate::sources::Sources;
use crate::warnings;

/// Diagnostics, sorted by place.
#[derive(Debug, Clone, Default)]
pub struct Findings {
    /// The diagnostics, up to a limit.
    pub diagnostics: Vec<Diagnostic>,
    /// The number of further diagnostics.
    pub omitted: usize,
}

impl Findings {
    /// True if there is an error.
    #[must_use]
    pub fn has_errors(&self) -> bool {
        self.omitted > 0 || self.diagnostics.iter().any(|diagnostic| diagnostic.severity == Severity::Error)
    }

    pub(crate) fn of(report: Report) -> Self {
        let omitted = report.dropped();
        Self { diagnostics: report.into_sorted(), omitted }
    }
}

/// A compiled file.
#[derive(Debug)]
pub struct Compiled {
    /// The graph.
    pub graph: Graph,
    /// The canonical bytes of the graph, from which its hash is computed.
    pub bytes: Vec<u8>,
    /// The values of secrets, by their names in the graph. Only machines with the key of the cluster get them.
    pub secrets: BTreeMap<String, SecretText>,
    /// The values of the file's parameters, in the order of the file.
    pub parameters: Vec<ParameterValue>,
    /// Warnings.
    pub warnings: Vec<Diagnostic>,
}

/// The value of a parameter. For a secret, this is its name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParameterValue {
    /// The parameter's name.
    pub name: String,
    /// Its value.
    pub value: kit_graph::Value,
    /// Source of the value: a flag, a file or a variable. None for a default.
    pub given: Option<GivenBy>,
}

/// The result of [`compile`].
#[derive(Debug)]
pub enum Step {
    /// Values of data sources are needed. Add them with [`Inputs::answer`], and compile again.
    Need(Vec<Lookup>),
    /// The compiled file.
    Done(Box<Compiled>),
    /// The file or the inputs have errors.
    Failed(Findings),
}

/// Checks a file without parameters and data sources. Values that depend on them are not checked. With errors, only warnings about strings are
/// reported.
pub fn check(sources: &mut Sources, root: SourceId) -> Findings {
    checked(Program::new(), sources, root).0
}

/// Checks the file of a cluster like [`check`], and reports a missing group of managers: only their controllers keep machines.
pub fn check_cluster(sources: &mut Sources, root: SourceId) -> Findings {
    let (mut found, program, ..) = checked(Program::new(), sources, root);
    let is_leader = |item: &Item| matches!(item, Item::Field { name, .. } if program.names.text(*name) == "leader");
    let module = program.module(0);
    let cluster = module.clusters.first().filter(|cluster| !cluster.items.iter().any(is_leader));
    let has_machines = module.defs.iter().any(|def| matches!(def.kind, DefKind::Group { .. }));
    if let Some(cluster) = cluster.filter(|_| has_machines && !found.has_errors()) {
        let start = cluster.span.start;
        let span = Span { source: module.source, start, end: start + 7 };
        let missing = Diagnostic::error(codes::MISSING_FIELD, span, "missing field `leader` of the cluster");
        let help = "managers of a Swarm keep all machines of a cluster: write `leader = managers`, with a group of `swarm.Manager`";
        found.diagnostics.push(missing.with_help(help));
    }
    found
}

/// Checks a file like [`check`], and returns its names, types and values for editors.
pub fn analyse(sources: &mut Sources, root: SourceId) -> (Findings, Index) {
    let (found, program, checked, values) = checked(Program::recording(), sources, root);
    (found, Index::new(program, checked, values))
}

pub(crate) fn checked(
    program: Program,
    sources: &mut Sources,
    root: SourceId,
) -> (Findings, Program, Checked, RecordedValues) {
    let mut report = Report::default();
    let (program, checked) = load_into(program, sources, root, &Inputs::new(), &mut report);
    let (found, values) = evaluated(&program, &checked, sources, report);
    (found, program, checked, values)
}

/// Evaluates a program without inputs, and adds its warnings.
pub(crate) fn evaluated(
    program: &Program,
    checked: &Checked,
    sources: &Sources,
    mut report: Report,
) -> (Findings, RecordedValues) {
    let params = BTreeMap::new();
    let mut evaluator = Evaluator::new(program, checked, &mut report, Mode::Check, &params, None);
    evaluator.recorded = program.is_recording().then(RecordedValues::default);
    evaluator.expand();
    let values = evaluator.take_recorded();
    if report.has_errors() {
        report.retain_warnings(|_| false);
    }
    warnings::find(program, sources, &mut report);
    (Findings::of(report), values)
}

/// Checks a file with the given parameters. A snapshot of data sources must be complete.
pub fn check_with(sources: &mut Sources, root: SourceId, inputs: &Inputs) -> Findings {
    let mut report = Report::default();
    let (program, checked) = load_with(sources, root, inputs, &mut report);
    hide_given(&program, sources, inputs);
    let params = given_params(&program, inputs, &mut report);
    let mut evaluator = Evaluator::new(&program, &checked, &mut report, Mode::Check, &params, Some(&inputs.answers));
    let expanded = evaluator.expand();
    let mut needed = needed(&evaluator, &expanded);
    needed.retain(|lookup| !lookup.secret);
    if inputs.has_snapshot && !evaluator.report.has_errors() {
        missing_in_snapshot(inputs, &needed, evaluator.report);
    }
    warnings::allow(&program, &mut report);
    Findings::of(report)
}

/// Compiles a file, or returns the lookups that it needs.
pub fn compile(sources: &mut Sources, root: SourceId, inputs: &Inputs) -> Step {
    let mut report = Report::default();
    let (program, checked) = load_with(sources, root, inputs, &mut report);
    hide_given(&program, sources, inputs);
    step(&program, &checked, sources, report, inputs, None)
}

/// Compiles a program, with the conditions of a test.
pub(crate) fn step(
    program: &Program,
    checked: &Checked,
    sources: &Sources,
    mut report: Report,
    inputs: &Inputs,
    test: Option<&TestDecl>,
) -> Step {
    let params = given_params(program, inputs, &mut report);
    // The first evaluation has no values of data sources. It finds errors of values that must not depend on them.
    let mut evaluator = Evaluator::new(program, checked, &mut report, Mode::Compile, &params, None);
    let expanded = evaluator.expand_with(test);
    if evaluator.report.has_errors() {
        return failed(program, report);
    }
    if evaluator.lookups.is_empty() {
        return lower(evaluator, &expanded, sources, inputs);
    }
    drop(evaluator);
    let mut evaluator = Evaluator::new(program, checked, &mut report, Mode::Compile, &params, Some(&inputs.answers));
    let expanded = evaluator.expand_with(test);
    if evaluator.report.has_errors() {
        return failed(program, report);
    }
    let mut needed = needed(&evaluator, &expanded);
    // Snapshots and tests have no secrets, and no other value depends on a secret.
    needed.retain(|lookup| !lookup.secret || (!inputs.has_snapshot && test.is_none()));
    if needed.is_empty() {
        return lower(evaluator, &expanded, sources, inputs);
    }
    match next_lookups(needed, inputs, true, &mut report) {
        Some(lookups) => Step::Need(lookups),
        None => failed(program, report),
    }
}

fn failed(program: &Program, mut report: Report) -> Step {
    warnings::allow(program, &mut report);
    Step::Failed(Findings::of(report))
}

fn lower(mut evaluator: Evaluator<'_>, expanded: &Expanded, sources: &Sources, inputs: &Inputs) -> Step {
    if !evaluator.all_explained() {
        return failed(evaluator.program, std::mem::take(evaluator.report));
    }
    let graph = Lowering::new(&mut evaluator, sources).graph(expanded);
    if !evaluator.all_explained() {
        return failed(evaluator.program, std::mem::take(evaluator.report));
    }
    warnings::allow(evaluator.program, evaluator.report);
    let parameters = parameters(&mut evaluator, inputs);
    let found = Findings::of(std::mem::take(evaluator.report));
    let secrets = std::mem::take(&mut evaluator.secrets);
    match graph {
        // A module has no graph. Its tests pass if there are no errors.
        Some((graph, bytes)) if !found.has_errors() => {
            Step::Done(Box::new(Compiled { graph, bytes, secrets, parameters, warnings: found.diagnostics }))
        }
        _ => Step::Failed(found),
    }
}

/// The values of the parameters.
fn parameters(evaluator: &mut Evaluator<'_>, inputs: &Inputs) -> Vec<ParameterValue> {
    let program = evaluator.program;
    let defs = (0..).zip(&program.module(0).defs);
    let declared = defs.filter(|(_, def)| matches!(def.kind, DefKind::Param { .. }));
    let value_of = |(index, def): (u32, &Def)| {
        let value = evaluator.def_value(DefRef { module: 0, index });
        let name = program.names.text(def.name).to_owned();
        let given = inputs.params.get(&name).map(|input| input.by);
        ParameterValue {
            value: convert::to_graph(program, &value, &|resource| evaluator.address(resource)),
            name,
            given,
        }
    };
    declared.map(value_of).collect()
}

/// Lists the definitions of a file with their types, one a line. For tests and for developers of the compiler.
pub fn describe(sources: &mut Sources, root: SourceId) -> String {
    let mut report = Report::default();
    let (program, _) = load(sources, root, &mut report);
    let mut checker = Checker::new(&program, &mut report);
    let mut text = String::new();
    for (index, def) in program.module(0).defs.iter().enumerate() {
        let kind = def.kind.kind().name();
        let at = DefRef { module: 0, index: u32::try_from(index).unwrap_or(u32::MAX) };
        let ty = match &def.kind {
            DefKind::Type { ty, .. } => ty.clone(),
            _ => checker.def_type(at, None),
        };
        let line = sources.get(root).map_or(0, |source| source.position(def.name_span.start).line);
        text.push_str(&format!("{line}: {kind} {}: {}\n", program.names.text(def.name), program.show(&ty)));
    }
    text
}

/// Reads a file and its modules, resolves their names and checks their types.
pub(crate) fn load(sources: &mut Sources, root: SourceId, report: &mut Report) -> (Program, Checked) {
    load_with(sources, root, &Inputs::new(), report)
}

/// Like [`load`], with parameter files.
pub(crate) fn load_with(
    sources: &mut Sources,
    root: SourceId,
    inputs: &Inputs,
    report: &mut Report,
) -> (Program, Checked) {
    load_into(Program::new(), sources, root, inputs, report)
}

pub(crate) fn load_into(
    program: Program,
    sources: &mut Sources,
    root: SourceId,
    inputs: &Inputs,
    report: &mut Report,
) -> (Program, Checked) {
    let mut program = crate::modules::read_into(program, sources, root, report);
    crate::params_files::read(&mut program, sources, inputs, report);
    let mut checker = Checker::new(&program, report);
    for module in 0..program.modules.len() {
        // Definitions of the standard library are checked when they are used.
        if !program.modules[module].is_std && !program.modules[module].is_component {
            checker.check_module(u16::try_from(module).unwrap_or(u16::MAX));
        }
    }
    let checked = checker.finish();
    (program, checked)
}

/// The cluster of a file, as far as it is known.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Identity {
    /// The name of the cluster.
    pub name: Option<String>,
    /// Its provider.
    pub provider: Option<Instance>,
    /// Lookups that the settings of the provider need.
    pub needed: Vec<Lookup>,
}

/// Returns the name and the provider of a cluster. Other parts of the file can have errors and missing parameters.
pub fn identify(sources: &mut Sources, root: SourceId, inputs: &Inputs) -> Identity {
    let mut report = Report::default();
    let (program, checked) = load_with(sources, root, inputs, &mut report);
    let params = given_params(&program, inputs, &mut report);
    let mut evaluator = Evaluator::new(&program, &checked, &mut report, Mode::Check, &params, Some(&inputs.answers));
    let expanded = evaluator.cluster();
    let mut needed = needed(&evaluator, &expanded);
    needed.retain(|lookup| !lookup.secret);
    let (name, provider) = (name_of(&expanded), provider_of(&evaluator, &expanded));
    let needed = next_round(needed, inputs, &mut report).filter(|_| !report.has(codes::LOCAL_DATA_SENT));
    Identity { name, provider, needed: needed.unwrap_or_default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standard_library_has_no_type_errors() {
        let uses: String = crate::stdlib::MODULES.iter().map(|module| format!("use {}\n", module.path)).collect();
        let mut sources = Sources::new();
        let root = sources.add("all.kit", uses);
        let mut report = Report::default();
        let (program, _) = load(&mut sources, root, &mut report);
        let files = program.modules.iter().filter(|module| !module.is_component).count();
        assert_eq!(files, 1 + crate::stdlib::MODULES.len());
        let mut checker = Checker::new(&program, &mut report);
        for module in 0..program.modules.len() {
            checker.check_module(u16::try_from(module).unwrap_or(u16::MAX));
        }
        checker.finish();
        assert_eq!(Findings::of(report).diagnostics, []);
    }
}
