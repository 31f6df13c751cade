//! Commands of the compiler: read the modules of a file, check it, and compile it to a graph.

use std::collections::BTreeMap;

use kit_graph::{Graph, Instance, SecretText};
use kit_lang::{Diagnostic, Severity, SourceId, Span};

use crate::check::{Checked, Checker};
use crate::eval::expand::Expanded;
use crate::eval::{Evaluator, Mode, RecordedValues};
use crate::hir::{Def, DefKind, ExprId, Item, Program, TestDecl};
use crate::index::Index;
use crate::input_values::hide_inputs;
use crate::inputs::{InputSource, Inputs};
use crate::lookups::{
    Lookup, missing_in_snapshot, name_of, needed, next_lookups, next_round, plugin_fields,
    provider_of,
};
use crate::lower::Lowering;
use crate::modules::ModuleReader;
use crate::report::Report;
use crate::sources::Sources;
use crate::{codes, diagnostics, policies, warnings};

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
        self.omitted > 0
            || self
                .diagnostics
                .iter()
                .any(|diagnostic| diagnostic.severity == Severity::Error)
    }

    pub(crate) fn of(report: Report) -> Self {
        Self {
            omitted: report.dropped,
            diagnostics: report.into_sorted(),
        }
    }
}

/// A compiled file.
#[derive(Debug)]
pub struct Compiled {
    pub graph: Graph,
    /// The values of secrets, by their names in the graph. Only machines with the key of the
    /// cluster get them.
    pub secrets: BTreeMap<String, SecretText>,
    /// The values of the file's parameters, in the order of the file.
    pub parameters: Vec<ParameterValue>,
    pub warnings: Vec<Diagnostic>,
}

/// The value of a parameter. For a secret, this is its name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParameterValue {
    /// The parameter's name.
    pub name: String,
    pub value: kit_graph::Value,
    /// Source of the value: a flag, a file or a variable. None for a default.
    pub source: Option<InputSource>,
    /// True if its type is a secret, or contains one.
    pub is_secret: bool,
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

/// Checks a file without parameters and data sources. Values that depend on them are not checked.
/// With errors, only warnings about strings are reported.
pub fn check(sources: &mut Sources, root: SourceId) -> Findings {
    checked(Program::new(), sources, root, &Inputs::new()).0
}

/// Checks the file of a cluster like [`check`], and reports a missing group of managers: only their
/// controllers keep machines.
pub fn check_cluster(sources: &mut Sources, root: SourceId) -> Findings {
    let (mut found, program, ..) = checked(Program::new(), sources, root, &Inputs::new());
    let is_leader = |item: &Item| matches!(item, Item::Field { name, .. } if program.names.text(*name) == "leader");
    let module = program.module(0);
    let cluster = module
        .clusters
        .first()
        .filter(|cluster| !cluster.items.iter().any(is_leader));
    let has_machines = module
        .defs
        .iter()
        .any(|def| matches!(def.kind, DefKind::Group { .. }));
    let has_managers = program
        .defs(0)
        .any(|(group, _)| program.is_manager_group(group));
    if let Some(cluster) = cluster.filter(|_| has_machines && !has_managers && !found.has_errors())
    {
        let missing =
            diagnostics::missing_cluster_field(program.span(0, cluster.keyword), "leader");
        let help = "managers of a Swarm keep all machines of a cluster: add a group of `swarm.Manager`, or name the one in a component as `leader`";
        found.diagnostics.push(missing.with_help(help));
    }
    found
}

/// Checks a file like [`check`], and returns its names, types and values for editors.
pub fn analyse(sources: &mut Sources, root: SourceId) -> (Findings, Index) {
    let (found, program, checked, values) =
        checked(Program::recording(), sources, root, &Inputs::new());
    (found, Index::new(program, checked, values))
}

/// Checks and evaluates a file, and adds its warnings.
pub(crate) fn checked(
    program: Program,
    sources: &mut Sources,
    root: SourceId,
    inputs: &Inputs,
) -> (Findings, Program, Checked, RecordedValues) {
    let mut report = Report::default();
    let (program, checked) = load_into(program, sources, root, &[], inputs, &mut report);
    let mut evaluator = Evaluator::new(&program, &checked, &mut report, Mode::Check, inputs);
    evaluator.expand();
    let may_have_lost_a_value = evaluator.has_unexplained();
    let values = evaluator.take_recorded();
    // A check also has error values for what it cannot know, such as the leader of an unused
    // component. Only a compilation tells them from a bug, which must not wait for `kitc plan`.
    if may_have_lost_a_value
        && sources.are_all_loaded()
        && let Step::Failed(failed) = compile(sources, root, inputs)
    {
        report.extend(
            failed
                .diagnostics
                .into_iter()
                .filter(|found| found.code == codes::UNEXPLAINED),
        );
    }
    if report.has_errors() {
        report.retain_warnings(|_| false);
    }
    warnings::find(&program, sources, &mut report);
    (Findings::of(report), program, checked, values)
}

/// Checks a file with the given parameters. A snapshot of data sources must be complete.
pub fn check_with(sources: &mut Sources, root: SourceId, inputs: &Inputs) -> Findings {
    let mut report = Report::default();
    let (program, checked) = load(sources, root, inputs, &mut report);

    let mut evaluator = Evaluator::new(&program, &checked, &mut report, Mode::Check, inputs);
    let expanded = evaluator.expand();
    let mut needed = needed(&evaluator, &expanded);
    needed.retain(|lookup| !lookup.secret);
    if inputs.has_snapshot && !evaluator.report.has_errors() {
        missing_in_snapshot(inputs, &needed, evaluator.report);
    }
    warnings::allow(&program, &mut report);
    Findings::of(report)
}

/// Returns the condition of each `require` and `prefer` that [`check`] reports for a file, also in
/// its modules. This measures which rules of a schema a set of test files covers.
pub fn failed_rules(sources: &mut Sources, root: SourceId) -> Vec<Span> {
    let (mut report, inputs) = (Report::default(), Inputs::new());
    let (program, checked) = load(sources, root, &inputs, &mut report);
    Evaluator::new(&program, &checked, &mut report, Mode::Check, &inputs).expand();
    [codes::REQUIRE_FAILED, codes::ADVICE]
        .into_iter()
        .flat_map(|code| report.causes(code))
        .map(|cause| program.expr_span(cause.module, ExprId(cause.expr)))
        .collect()
}

/// Compiles a file, or returns the lookups that it needs.
pub fn compile(sources: &mut Sources, root: SourceId, inputs: &Inputs) -> Step {
    let mut report = Report::default();
    let (program, checked) = load(sources, root, inputs, &mut report);

    evaluate_and_lower(&program, &checked, sources, report, inputs, None)
}

/// Compiles a program, with the conditions of a test.
pub(crate) fn evaluate_and_lower(
    program: &Program,
    checked: &Checked,
    sources: &Sources,
    mut report: Report,
    inputs: &Inputs,
    test: Option<&TestDecl>,
) -> Step {
    // The first evaluation has no values of data sources. It finds errors of values that must not
    // depend on them.
    let mut evaluator = Evaluator::new(program, checked, &mut report, Mode::Compile, inputs);
    evaluator.answers = None;
    let mut expanded = evaluator.expand_with(test);
    if !evaluator.report.has_errors() && !evaluator.lookups.is_empty() {
        // The second evaluation finds these again, and would count them as repetitions.
        evaluator
            .report
            .retain_warnings(|found| found.code != codes::ADVICE);
        evaluator = Evaluator::new(program, checked, evaluator.report, Mode::Compile, inputs);
        expanded = evaluator.expand_with(test);
    }
    if evaluator.report.has_errors() {
        return failed(program, report);
    }
    let mut needed = needed(&evaluator, &expanded);
    // Snapshots, previews and tests have no secrets, and no other value depends on a secret.
    let has_secrets = !inputs.has_snapshot && !inputs.is_preview && test.is_none();
    needed.retain(|lookup| !lookup.secret || has_secrets);
    if needed.is_empty() {
        return lower(evaluator, &expanded, sources, inputs);
    }
    match next_lookups(needed, inputs, &mut report) {
        Some(lookups) => Step::Need(lookups),
        None => failed(program, report),
    }
}

fn failed(program: &Program, mut report: Report) -> Step {
    warnings::allow(program, &mut report);
    Step::Failed(Findings::of(report))
}

fn lower(
    mut evaluator: Evaluator<'_>,
    expanded: &Expanded,
    sources: &Sources,
    inputs: &Inputs,
) -> Step {
    if !evaluator.all_explained() {
        return failed(evaluator.program, std::mem::take(evaluator.report));
    }
    let graph = Lowering::new(&mut evaluator, sources).graph(expanded);
    if let Some(graph) = &graph {
        crate::secrecy::check_graph(graph, &mut evaluator);
    }
    if !evaluator.all_explained() {
        return failed(evaluator.program, std::mem::take(evaluator.report));
    }
    warnings::allow(evaluator.program, evaluator.report);
    let parameters = parameters(&mut evaluator, inputs);
    let found = Findings::of(std::mem::take(evaluator.report));
    let secrets = std::mem::take(&mut evaluator.secrets);
    match graph {
        // A module has no graph. Its tests pass if there are no errors.
        Some(graph) if !found.has_errors() => Step::Done(Box::new(Compiled {
            graph,
            secrets,
            parameters,
            warnings: found.diagnostics,
        })),
        _ => Step::Failed(found),
    }
}

/// The values of the parameters.
fn parameters(evaluator: &mut Evaluator<'_>, inputs: &Inputs) -> Vec<ParameterValue> {
    let program = evaluator.program;
    let value_of = |(param, def): (_, &Def)| {
        let value = evaluator.def_value(param);
        let name = program.def_name(param);
        ParameterValue {
            name: name.to_owned(),
            value: match &def.kind {
                DefKind::Param { ty, .. } => evaluator.to_stored(&value, ty),
                _ => evaluator.to_graph(&value),
            },
            source: inputs.params.get(name).map(|input| input.by),
            is_secret: program.may_be_secret(name),
        }
    };
    program.params(0).map(value_of).collect()
}

/// Reads a file, its modules and the parameter files, resolves their names and checks their types.
/// It hides the secrets of the inputs in the sources.
pub(crate) fn load(
    sources: &mut Sources,
    root: SourceId,
    inputs: &Inputs,
    report: &mut Report,
) -> (Program, Checked) {
    load_into(Program::new(), sources, root, &[], inputs, report)
}

/// Like [`load`], with the policies for the cluster of the file. The file is the module 0.
pub(crate) fn load_into(
    mut program: Program,
    sources: &mut Sources,
    root: SourceId,
    policies: &[SourceId],
    inputs: &Inputs,
    report: &mut Report,
) -> (Program, Checked) {
    program.files = crate::files::text_files(sources);
    let mut reader = ModuleReader {
        program: &mut program,
        sources,
        report,
        resolved: BTreeMap::new(),
        open: Vec::new(),
    };
    reader.read(root, "", false);
    if reader.program.root_is_policy() {
        reader.program.policies.push(0);
    }
    let first = reader.program.next_module();
    for source in policies {
        reader.program.policies.push(reader.program.next_module());
        reader.read(*source, "", false);
    }
    program.policy_modules = first..program.next_module();
    for policy in &program.policies {
        policies::check_declarations(&program, *policy, report);
    }
    program.secrecy.clone_from(&inputs.secrecy);
    crate::params_files::read(&mut program, sources, inputs, report);
    hide_inputs(&program, sources, inputs);
    let mut checker = Checker::new(&program, report);
    for (index, module) in (0..).zip(&program.modules) {
        // The standard library too, because the evaluator needs the conversions that the checker finds.
        if !module.is_component {
            checker.check_module(index);
        }
    }
    let checked = checker.finish();
    sources.script_files.clone_from(&checked.script_files);
    (program, checked)
}

/// The cluster of a file, as far as it is known.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Identity {
    /// The name of the cluster.
    pub name: Option<String>,
    pub provider: Option<Instance>,
    /// The known fields of a plugin's provider, with its program. Empty for other providers.
    pub plugin_fields: kit_graph::Properties,
    /// Lookups that the settings of the provider need.
    pub needed: Vec<Lookup>,
    /// The values of the secrets in those settings that the inputs have, by name.
    pub secrets: BTreeMap<String, SecretText>,
}

/// Returns the name and the provider of a cluster. Other parts of the file can have errors and
/// missing parameters.
pub fn identify(sources: &mut Sources, root: SourceId, inputs: &Inputs) -> Identity {
    let mut report = Report::default();
    let (program, checked) = load(sources, root, inputs, &mut report);
    let mut evaluator = Evaluator::new(&program, &checked, &mut report, Mode::Check, inputs);
    let expanded = evaluator.cluster();
    let mut needed = needed(&evaluator, &expanded);
    needed.retain(|lookup| !lookup.secret);
    let (name, provider) = (name_of(&expanded), provider_of(&evaluator, &expanded));
    let plugin_fields = plugin_fields(&evaluator, &expanded);
    let secrets = std::mem::take(&mut evaluator.secrets);
    let needed =
        next_round(needed, inputs, &mut report).filter(|_| !report.has(codes::LOCAL_DATA_SENT));
    Identity {
        name,
        provider,
        plugin_fields,
        needed: needed.unwrap_or_default(),
        secrets,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hir::{BinaryOp, Expr, Module, Ty};

    #[test]
    fn definitions_of_the_example_have_their_types() {
        let mut sources = Sources::new();
        let root = sources.add(
            "swarm-sim.kit",
            include_str!("../../examples/swarm-sim.kit"),
        );
        let mut report = Report::default();
        let (program, _) = load(&mut sources, root, &Inputs::new(), &mut report);
        let mut checker = Checker::new(&program, &mut report);
        let lines = program.defs(0).map(|(at, def)| {
            let ty = match &def.kind {
                DefKind::Type { ty, .. } => ty.clone(),
                _ => checker.def_type(at, None),
            };
            let line = sources
                .get(root)
                .unwrap()
                .position(def.name_span.start)
                .line;
            let (kind, name) = (def.kind.kind().name(), program.def_name(at));
            format!("{line}: {kind} {name}: {}\n", program.show(&ty))
        });
        assert_eq!(
            String::from_iter(lines),
            include_str!("../../tests/goldens/swarm-sim.types")
        );
    }

    #[test]
    fn empty_default_in_a_rule_of_the_standard_library_is_a_map() {
        let mut sources = Sources::new();
        let root = sources.add("tags.kit", "use std/aws\n");
        let (program, checked) = load(&mut sources, root, &Inputs::new(), &mut Report::default());
        // The `tags ?? {}` in the rules of `aws.Machine`.
        let is_map = |(module, contents): (u16, &Module)| {
            (0..).zip(&contents.exprs).any(|(index, expr)| {
                let is_default = matches!(
                    expr,
                    Expr::Binary {
                        op: BinaryOp::Coalesce,
                        ..
                    }
                );
                is_default
                    && matches!(
                        checked.completed_by(module, ExprId(index)),
                        Some(Ty::Map(_))
                    )
            })
        };
        assert!((0..).zip(&program.modules).any(is_map));
    }

    #[test]
    fn standard_library_has_no_type_errors() {
        let uses: String = crate::stdlib::MODULES
            .iter()
            .map(|module| format!("use {}\n", module.path))
            .collect();
        let mut sources = Sources::new();
        let root = sources.add("all.kit", uses);
        let mut report = Report::default();
        let (program, _) = load(&mut sources, root, &Inputs::new(), &mut report);
        let files = program
            .modules
            .iter()
            .filter(|module| !module.is_component)
            .count();
        assert_eq!(files, 1 + crate::stdlib::MODULES.len());
        let mut checker = Checker::new(&program, &mut report);
        for module in 0..program.modules.len() {
            checker.check_module(u16::try_from(module).unwrap_or(u16::MAX));
        }
        checker.finish();
        assert_eq!(Findings::of(report).diagnostics, []);
    }
}
