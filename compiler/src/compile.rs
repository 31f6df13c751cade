//! Commands of the compiler: read the modules of a file, check it, and compile it to a graph.

use std::collections::BTreeMap;
use std::rc::Rc;

use kit_graph::{Graph, Instance, SecretText};
use kit_lang::ast::{self, AstNode as _, UsePath};
use kit_lang::{Diagnostic, Severity, SourceId, Span};

use crate::check::{Checked, Checker};
use crate::error_regions::{ErrorRegions, misplaced_text};
use crate::eval::expand::Expanded;
use crate::eval::{Evaluator, Mode, RecordedValues};
use crate::hir::{Def, DefKind, Item, Module, Program, Target, TestDecl, TextSpan};
use crate::index::Index;
use crate::input_values::{hide_inputs, input_params};
use crate::inputs::{InputSource, Inputs};
use crate::lookups::{
    Lookup, missing_in_snapshot, name_of, needed, next_lookups, next_round, plugin_fields,
    provider_of,
};
use crate::lower::Lowering;
use crate::names::is_word_char;
use crate::report::Report;
use crate::resolve::{Used, resolve};
use crate::sources::Sources;
use crate::warnings::allowances_in;
use crate::{any, codes, diagnostics, policies, stdlib, warnings};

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
        let omitted = report.dropped();
        Self {
            diagnostics: report.into_sorted(),
            omitted,
        }
    }
}

/// A compiled file.
#[derive(Debug)]
pub struct Compiled {
    pub graph: Graph,
    /// The canonical bytes of the graph, from which its hash is computed.
    pub bytes: Vec<u8>,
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
    checked(Program::new(), sources, root).0
}

/// Checks the file of a cluster like [`check`], and reports a missing group of managers: only their
/// controllers keep machines.
pub fn check_cluster(sources: &mut Sources, root: SourceId) -> Findings {
    let (mut found, program, ..) = checked(Program::new(), sources, root);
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
    hide_inputs(&program, sources, inputs);
    let params = input_params(&program, inputs, &mut report);
    let mut evaluator = Evaluator::new(
        &program,
        &checked,
        &mut report,
        Mode::Check,
        &params,
        Some(&inputs.answers),
    );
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
    hide_inputs(&program, sources, inputs);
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
    let params = input_params(program, inputs, &mut report);
    // The first evaluation has no values of data sources. It finds errors of values that must not
    // depend on them.
    let mut evaluator = Evaluator::new(program, checked, &mut report, Mode::Compile, &params, None);
    let expanded = evaluator.expand_with(test);
    if evaluator.report.has_errors() {
        return failed(program, report);
    }
    if evaluator.lookups.is_empty() {
        return lower(evaluator, &expanded, sources, inputs);
    }
    drop(evaluator);
    let mut evaluator = Evaluator::new(
        program,
        checked,
        &mut report,
        Mode::Compile,
        &params,
        Some(&inputs.answers),
    );
    let expanded = evaluator.expand_with(test);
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
    match next_lookups(needed, inputs, true, &mut report) {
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
    if !evaluator.all_explained() {
        return failed(evaluator.program, std::mem::take(evaluator.report));
    }
    warnings::allow(evaluator.program, evaluator.report);
    let parameters = parameters(&mut evaluator, inputs);
    let found = Findings::of(std::mem::take(evaluator.report));
    let secrets = std::mem::take(&mut evaluator.secrets);
    match graph {
        // A module has no graph. Its tests pass if there are no errors.
        Some((graph, bytes)) if !found.has_errors() => Step::Done(Box::new(Compiled {
            graph,
            bytes,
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
                DefKind::Param { ty, .. } => {
                    crate::convert::to_stored(program, &value, ty, &|value| {
                        evaluator.to_graph(value)
                    })
                }
                _ => evaluator.to_graph(&value),
            },
            source: inputs.params.get(name).map(|input| input.by),
            is_secret: program.may_be_secret(name),
        }
    };
    program.params(0).map(value_of).collect()
}

/// Lists the definitions of a file with their types, one a line. For tests and for developers of
/// the compiler.
pub fn describe(sources: &mut Sources, root: SourceId) -> String {
    let mut report = Report::default();
    let (program, _) = load(sources, root, &mut report);
    let mut checker = Checker::new(&program, &mut report);
    let mut text = String::new();
    for (at, def) in program.defs(0) {
        let kind = def.kind.kind().name();
        let ty = match &def.kind {
            DefKind::Type { ty, .. } => ty.clone(),
            _ => checker.def_type(at, None),
        };
        let line = sources
            .get(root)
            .map_or(0, |source| source.position(def.name_span.start).line);
        text.push_str(&format!(
            "{line}: {kind} {}: {}\n",
            program.names.text(def.name),
            program.show(&ty)
        ));
    }
    text
}

/// Reads a file and its modules, resolves their names and checks their types.
pub(crate) fn load(
    sources: &mut Sources,
    root: SourceId,
    report: &mut Report,
) -> (Program, Checked) {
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
    let program = read_into(program, sources, root, report);
    check_types(program, sources, inputs, report)
}

/// Like [`load_with`], with the policies for the cluster of the file.
pub(crate) fn load_with_policies(
    sources: &mut Sources,
    root: SourceId,
    policies: &[SourceId],
    inputs: &Inputs,
    report: &mut Report,
) -> (Program, Checked) {
    let (mut program, mut known) = (Program::new(), BTreeMap::new());
    let next_module = |program: &Program| u16::try_from(program.modules.len()).unwrap_or(u16::MAX);
    read_file(&mut program, &mut known, sources, root, report);
    let first = next_module(&program);
    for source in policies {
        let policy = next_module(&program);
        program.policies.push(policy);
        read_file(&mut program, &mut known, sources, *source, report);
        policies::check_declarations(&program, policy, report);
    }
    program.policy_modules = first..next_module(&program);
    check_types(program, sources, inputs, report)
}

/// Adds the parameter files to a program, and checks its types.
fn check_types(
    mut program: Program,
    sources: &mut Sources,
    inputs: &Inputs,
    report: &mut Report,
) -> (Program, Checked) {
    crate::params_files::read(&mut program, sources, inputs, report);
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
    let (program, checked) = load_with(sources, root, inputs, &mut report);
    let params = input_params(&program, inputs, &mut report);
    let mut evaluator = Evaluator::new(
        &program,
        &checked,
        &mut report,
        Mode::Check,
        &params,
        Some(&inputs.answers),
    );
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

/// The maximum number of modules of a program, without the standard library.
pub const MAX_MODULES: usize = 256;

#[derive(Clone, Copy, PartialEq)]
enum Progress {
    /// Its modules are being read.
    Open,
    Resolved,
}

/// A file whose modules are being read.
struct OpenFile {
    module: u16,
    source: SourceId,
    file: ast::File,
    errors: ErrorRegions,
    uses: std::vec::IntoIter<ast::Use>,
    used: Vec<Used>,
}

/// A module in a `use` declaration.
struct UsedModule {
    /// None for an error that is reported.
    source: Option<SourceId>,
    name: String,
    is_std: bool,
    /// The place of the path.
    span: Span,
}

/// Reads a file and its modules into a program. The file gets the number 0.
pub(crate) fn read_into(
    mut program: Program,
    sources: &mut Sources,
    root: SourceId,
    report: &mut Report,
) -> Program {
    read_file(&mut program, &mut BTreeMap::new(), sources, root, report);
    if program.root_is_policy() {
        program.policies.push(0);
        policies::check_declarations(&program, 0, report);
    }
    program
}

/// Adds a file to a program, and those of its modules that are not `known`.
fn read_file(
    program: &mut Program,
    known: &mut BTreeMap<SourceId, (u16, Progress)>,
    sources: &mut Sources,
    root: SourceId,
    report: &mut Report,
) {
    program.files = crate::files::text_files(sources);
    let mut open = vec![parse_module(
        program,
        known,
        sources,
        root,
        Rc::from(""),
        false,
        report,
    )];
    while let Some(mut file) = open.pop() {
        let Some(declaration) = file.uses.next() else {
            record_modules(program, &file);
            resolve(
                program,
                report,
                &file.file,
                file.module,
                file.used,
                file.errors,
            );
            known.insert(file.source, (file.module, Progress::Resolved));
            continue;
        };
        let used = match file.errors.touches(&declaration) {
            true => None,
            false => used_module(sources, &declaration, file.source, report),
        };
        let Some(UsedModule {
            source,
            name: stem,
            is_std,
            span,
        }) = used
        else {
            open.push(file);
            continue;
        };
        let text_span = TextSpan {
            start: span.start,
            end: span.end,
        };
        let name = module_name(&declaration, &stem, source.is_some(), span, report);
        let Some(name) = name.map(|name| program.names.intern(&name)) else {
            open.push(file);
            continue;
        };
        let mut module = None;
        let mut next = None;
        match source.map(|source| (source, known.get(&source).copied())) {
            None => {}
            Some((_, Some((known, Progress::Resolved)))) => module = Some(known),
            Some((source, Some((_, Progress::Open)))) => {
                let users = open.iter().chain([&file]).map(|open| open.source);
                let cycle = cycle_names(sources, users, source);
                report.push(|_| diagnostics::module_cycle(span, &cycle));
            }
            Some((_, None)) if !is_std && has_too_many_modules(program) => {
                report.push(|_| diagnostics::too_many_modules(span, MAX_MODULES));
            }
            Some((source, None)) => {
                let begun = parse_module(
                    program,
                    known,
                    sources,
                    source,
                    Rc::from(stem),
                    is_std,
                    report,
                );
                if !is_std {
                    check_is_module(&begun, span, report);
                }
                module = Some(begun.module);
                next = Some(begun);
            }
        }
        file.used.push((name, module, text_span));
        open.push(file);
        open.extend(next);
    }
}

/// Returns the name that a `use` declares. `stem` is the name of the module's file.
fn module_name(
    declaration: &ast::Use,
    stem: &str,
    is_found: bool,
    span: Span,
    report: &mut Report,
) -> Option<String> {
    match declaration.alias() {
        Some(alias) => Some(alias.text().to_owned()),
        None if !is_found || is_name(stem) => Some(stem.to_owned()),
        None => {
            report.push(|_| diagnostics::invalid_module_name(span, stem));
            None
        }
    }
}

/// Returns the names of the files in a cycle of `use` declarations, from `source` back to it.
fn cycle_names(
    sources: &Sources,
    users: impl Iterator<Item = SourceId>,
    source: SourceId,
) -> Vec<&str> {
    users
        .skip_while(|user| *user != source)
        .chain([source])
        .map(|source| sources.name(source))
        .collect()
}

fn has_too_many_modules(program: &Program) -> bool {
    program
        .modules
        .iter()
        .filter(|module| !module.is_std && !module.is_test)
        .count()
        > MAX_MODULES
}

/// Records the names of the modules of a file for editors.
fn record_modules(program: &Program, file: &OpenFile) {
    if !program.is_recording() {
        return;
    }
    for declaration in file.file.uses() {
        let Some(path) = declaration.path_span(file.source) else {
            continue;
        };
        let used = file
            .used
            .iter()
            .find(|(_, _, span)| (span.start, span.end) == (path.start, path.end));
        let Some((_, Some(module), _)) = used else {
            continue;
        };
        let target = Target::Module(*module);
        match declaration.alias() {
            Some(alias) => {
                program.record_use(path, target.clone());
                program.record_declaration(alias.span(file.source), target);
            }
            None => program.record_declaration(path, target),
        }
    }
}

/// Reports the file of a cluster that is used as a module.
fn check_is_module(used: &OpenFile, span: Span, report: &mut Report) {
    let mut declarations = used.file.declarations();
    let Some(cluster) = declarations.find(|one| matches!(one, ast::Decl::Cluster(_))) else {
        return;
    };
    let cluster = cluster.span(used.source);
    report.push(|_| diagnostics::cluster_as_module(span, cluster));
}

/// Parses a file and adds an empty module for it.
fn parse_module(
    program: &mut Program,
    known: &mut BTreeMap<SourceId, (u16, Progress)>,
    sources: &mut Sources,
    source: SourceId,
    name: Rc<str>,
    is_std: bool,
    report: &mut Report,
) -> OpenFile {
    let parsed = sources.take_parsed(source);
    let text = sources.text(source);
    let found = parsed.diagnostics_in(text, source);
    let errors = ErrorRegions::new(&found, &parsed.syntax(), text);
    report.misplaced.extend(misplaced_text(&found, text));
    for error in found {
        match error.code {
            kit_lang::codes::MISPLACED => report.push(|_| error),
            _ => report.extend([error]),
        }
    }
    let module = u16::try_from(program.modules.len()).unwrap_or(u16::MAX);
    if is_std && &*name == any::MODULE {
        program.any = Some(module);
    }
    let mut empty = Module::empty(source, name, is_std);
    if !is_std {
        empty.allowances = allowances_in(text, &parsed);
        program.texts.insert(source, Rc::from(text));
    }
    program.modules.push(empty);
    known.insert(source, (module, Progress::Open));
    let file = parsed.file();
    let uses = file.uses().collect::<Vec<_>>().into_iter();
    OpenFile {
        module,
        source,
        file,
        errors,
        uses,
        used: Vec::new(),
    }
}

fn used_module(
    sources: &mut Sources,
    declaration: &ast::Use,
    user: SourceId,
    report: &mut Report,
) -> Option<UsedModule> {
    let path = declaration.path_text()?;
    let span = declaration.path_span(user)?;
    let last = path.rsplit('/').next().unwrap_or(&path);
    if let Some(UsePath::Location(_)) = declaration.path() {
        let name = last.strip_suffix(".kit").unwrap_or(last).to_owned();
        let linked = sources.linked(user, &path);
        if linked.is_none() {
            report.push(|_| diagnostics::module_not_loaded(span, &path));
        }
        return Some(UsedModule {
            source: linked.flatten(),
            name,
            is_std: false,
            span,
        });
    }
    if let Some(module) = stdlib::module(&path) {
        return Some(UsedModule {
            source: Some(sources.module(module)),
            name: module.name.to_owned(),
            is_std: true,
            span,
        });
    }
    let known = stdlib::MODULES.iter().map(|module| module.path);
    let nearest = stdlib::MODULES.iter().find(|module| module.name == last);
    let nearest = nearest.or_else(|| {
        report
            .nearest(&path, known.clone())
            .and_then(stdlib::module)
    });
    report.push(|names| diagnostics::unknown_module(names, span, &path, known));
    // The name is declared, so that its uses are not reported.
    let name = nearest.map_or(last, |module| module.name).to_owned();
    Some(UsedModule {
        source: None,
        name,
        is_std: true,
        span,
    })
}

/// True if the stem of a file can be a name.
fn is_name(stem: &str) -> bool {
    stem.starts_with(|first: char| first.is_ascii_lowercase() || first == '_')
        && stem.chars().all(is_word_char)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hir::{BinaryOp, Expr, ExprId, Ty};

    #[test]
    fn empty_default_in_a_rule_of_the_standard_library_is_a_map() {
        let mut sources = Sources::new();
        let root = sources.add("tags.kit", "use std/aws\n");
        let (program, checked) = load(&mut sources, root, &mut Report::default());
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
        let (program, _) = load(&mut sources, root, &mut report);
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
