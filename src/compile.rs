//! `kitc compile`: reads a file and its modules, and compiles it to the resource graph. Other subcommands read and compile their files here too.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use clap::Args;
use kit_compiler::{Compiled, Inputs, MAX_LOOKUP_ROUNDS, ParameterValue, Sources, Step};
use kit_graph::{Graph, Instance, SecretText, Value};
use kit_lang::ast::{AstNode as _, Decl};
use kit_lang::{Diagnostic, MAX_SOURCE_BYTES, SourceId, Span};
use kit_loader::Joined;
use serde::Serialize;

use crate::cluster::ClusterArgs;
use crate::committed::{CompiledForCluster, ParameterSource, RefreshArgs};
use crate::console::Console;
use crate::data_sources::{AnswerOrigin, DataSourceResolver, PLACEHOLDER};
use crate::exit::Exit;
use crate::failure::{CodedFailure, Failure};
use crate::files::{STANDARD_INPUT, display_path};
use crate::findings::Findings;
use crate::formats::DiagnosticArgs;
use crate::inputs::InputArgs;
use crate::printable::printable;
use crate::{cluster, codes, files, formats};

/// Result of a compilation.
struct Built {
    graph: Graph,
    /// Canonical bytes of the graph.
    bytes: Vec<u8>,
    /// Given secrets, by their names in the graph.
    secrets: BTreeMap<String, SecretText>,
    /// Values of the file's parameters.
    parameters: Vec<ParameterValue>,
    /// Source of the compiled file.
    root: SourceId,
}

/// A data source whose answer changed since the commit.
#[derive(Debug, Serialize)]
pub(crate) struct NewAnswer {
    /// `meta.aws.image("debian-13-*")`
    pub(crate) data_source: String,
    /// The answer that the cluster uses.
    pub(crate) committed: Value,
    /// The answer now.
    pub(crate) now: Value,
}

/// A file and its inputs.
#[derive(Debug, Args)]
pub(crate) struct Input {
    /// Cluster file; - reads standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,

    #[command(flatten)]
    input_args: InputArgs,
}

impl Input {
    /// Combines a file with its inputs.
    pub(crate) fn new(file: PathBuf, input_args: InputArgs) -> Input {
        Input { file, input_args }
    }

    /// Returns the path of the file.
    pub(crate) fn file(&self) -> &Path {
        &self.file
    }

    /// Compiles the file. Prints all diagnostics.
    pub(crate) fn graph(&self, console: &mut Console) -> Result<Graph, Failure> {
        let mut resolver = DataSourceResolver::new(&self.file, &cluster::default_state_directory());
        Ok(self.built(&mut resolver, console)?.graph)
    }

    /// Compiles the file without a network. Also returns the source of each data source's answer; those that need a network get
    /// placeholders.
    pub(crate) fn offline_graph(
        &self,
        console: &mut Console,
    ) -> Result<(Graph, BTreeMap<String, AnswerOrigin>), Failure> {
        self.build_offline(console).map(|(built, origins)| (built.graph, origins))
    }

    /// Compiles the file like [`Self::offline_graph`]. Also returns a shell command that runs `subcommand` with the same file and inputs.
    pub(crate) fn offline_graph_with_command(
        &self,
        subcommand: &str,
        console: &mut Console,
    ) -> Result<(Graph, String), Failure> {
        let (built, _) = self.build_offline(console)?;
        Ok((built.graph, self.input_args.command(subcommand, &self.file, &built.parameters)))
    }

    fn build_offline(&self, console: &mut Console) -> Result<(Built, BTreeMap<String, AnswerOrigin>), Failure> {
        let mut resolver = DataSourceResolver::new(&self.file, &cluster::default_state_directory()).offline();
        let built = self.built(&mut resolver, console)?;
        let asked = resolver.into_origins();
        let open = asked.iter().filter(|(_, asked)| asked.by == PLACEHOLDER).map(|(key, _)| format!("meta.{key}"));
        let open: Vec<String> = open.collect();
        if !open.is_empty() {
            let keys = printable(&open.join(", ")).into_owned();
            writeln!(
                console.err(),
                "no network is used: placeholder values for {keys}; --metadata SNAPSHOT.json gives the real ones"
            )?;
        }
        Ok((built, asked))
    }

    /// Compiles the file for a CloudFormation template. Returns the graph with its parameters, and those that the template can ask for.
    #[cfg(feature = "aws")]
    pub(crate) fn stack(&self, console: &mut Console) -> Result<(Graph, Vec<kit_aws::StackParameter>), Failure> {
        let resolver = || DataSourceResolver::new(&self.file, &cluster::default_state_directory());
        let Built { graph, parameters, .. } = self.built(&mut resolver(), console)?;
        let schema = self.schema(&mut Findings::default()).and_then(|(bytes, _)| serde_json::from_slice(&bytes).ok());
        let schema: serde_json::Value = schema.unwrap_or_default();
        let (mut asked, mut recorded) = (Vec::new(), kit_graph::Properties::new());
        for ParameterValue { name, value, source: given } in parameters {
            let compile = |text: &str| {
                let other = Input::new(self.file.clone(), self.input_args.clone().with(&name, text));
                let mut resolver = resolver().offline().keeping(String::new(), graph.lookups.clone());
                Some(other.compile(&mut Findings::default(), &mut resolver)?.graph)
            };
            let parameter =
                kit_aws::StackParameter::of_file(&graph, &name, &value, &schema["properties"][&name], &compile);
            let parameter = parameter.filter(|it| !asked.iter().any(|other| it.conflicts_with(other)));
            if given.is_some() || parameter.is_some() {
                recorded.insert(name, value);
            }
            asked.extend(parameter);
        }
        Ok((graph.with_parameters(recorded), asked))
    }

    /// Returns a JSON Schema of the file's parameters. None if the file has errors.
    fn schema(&self, findings: &mut Findings) -> Option<(Vec<u8>, SourceId)> {
        let root = load_program(&self.file, findings).filter(|_| !findings.has_errors())?;
        match kit_compiler::parameter_schema(&mut findings.sources, root) {
            // All keys are strings, so serialization cannot fail.
            Ok(schema) => Some((format!("{schema:#}\n").into_bytes(), root)),
            Err(found) => {
                findings.diagnostics.extend(found.diagnostics);
                findings.omitted += found.omitted;
                None
            }
        }
    }

    /// Compiles the file for a change of its cluster. Values of the committed revision are kept, except as `keep` says. An unsupported
    /// provider is reported first, before missing parameters.
    pub(crate) fn for_cluster(
        &self,
        cluster_args: &ClusterArgs,
        keep: &RefreshArgs,
        console: &mut Console,
    ) -> Result<CompiledForCluster, Failure> {
        let mut findings = Findings::default();
        let compiled = self.compile_for_cluster(cluster_args, keep, &mut findings);
        if !findings.diagnostics.is_empty() {
            formats::show(&findings, console);
        }
        compiled?.ok_or(Failure::Reported)
    }

    /// Same as [`Self::for_cluster`], but prints nothing and returns none on errors.
    pub(crate) fn for_cluster_quietly(&self, cluster_args: &ClusterArgs) -> Option<CompiledForCluster> {
        self.compile_for_cluster(cluster_args, &RefreshArgs::default(), &mut Findings::default()).ok().flatten()
    }

    /// Queries the data sources of [`Self::for_cluster`] again. Returns those whose answer differs from the committed one. A data source that does
    /// not answer now is left out.
    pub(crate) fn new_answers(
        &self,
        cluster_args: &ClusterArgs,
        keep: &RefreshArgs,
        compiled: &CompiledForCluster,
    ) -> Vec<NewAnswer> {
        if keep.refresh || compiled.graph.lookups.keys().all(|key| !key.contains('.')) {
            return Vec::new();
        }
        let keep = RefreshArgs { refresh: true, ..keep.clone() };
        let Ok(Some(fresh)) = self.compile_for_cluster(cluster_args, &keep, &mut Findings::default()) else {
            return Vec::new();
        };
        let committed = compiled.graph.lookups.iter().filter(|(key, _)| key.contains('.'));
        let differs = committed.filter_map(|(key, before)| {
            let after = fresh.graph.lookups.get(key).filter(|after| *after != before)?;
            Some(NewAnswer { data_source: format!("meta.{key}"), committed: before.clone(), now: after.clone() })
        });
        differs.collect()
    }

    fn compile_for_cluster(
        &self,
        cluster_args: &ClusterArgs,
        keep: &RefreshArgs,
        findings: &mut Findings,
    ) -> Result<Option<CompiledForCluster>, Failure> {
        if let Some(provider) = self.provider() {
            cluster_args.check_provider(&provider)?;
        }
        let Some((root, mut inputs)) = self.read(findings) else { return Ok(None) };
        let mut resolver = DataSourceResolver::new(&self.file, cluster_args.clusters().directory);
        let committed = cluster_args.committed(&identify(root, &inputs, &mut findings.sources, &mut resolver))?;
        let mut kept = BTreeMap::new();
        if let Some(committed) = &committed {
            if !keep.refresh {
                resolver = resolver.keeping(committed.label(), committed.graph.lookups.clone());
            }
            let parameters = committed.graph.parameters().filter(|_| !self.input_args.replaces_all());
            for (name, value) in parameters.into_iter().flatten().filter(|(name, _)| !keep.unset.contains(name)) {
                let text = inputs.add_committed(&mut findings.sources, &committed.label(), name, value.clone());
                kept.extend(text.map(|text| (text, name)));
            }
        }
        let built = self.compile_with_lookups(root, inputs, findings, &mut resolver);
        for found in &mut findings.diagnostics {
            let Some(name) = kept.get(&found.span.source) else { continue };
            found.help = Some(match found.help.take().filter(|_| found.span.start == 0) {
                // The error is in the name: the file has no such parameter.
                Some(help) => format!("add --unset {name} to drop the committed value; {help}"),
                None => format!("add --set {name}=VALUE, or --unset {name} to use the file's default"),
            });
        }
        let Some(built) = built else { return Ok(None) };
        let parameters =
            built.parameters.into_iter().map(|one| ParameterSource::new(one, committed.as_ref())).collect();
        let mut compiled = CompiledForCluster::new(built.graph, parameters, committed.as_ref());
        compiled.check_unset_parameters(&keep.unset, committed.as_ref())?;
        compiled.graph = cluster_args.with_fingerprints(compiled.graph, &built.secrets, committed.as_ref())?;
        Ok(Some(compiled))
    }

    /// Returns the cluster that the file defines, as far as the given parameters determine it. Ignores other errors in the file.
    pub(crate) fn cluster(&self, cluster_args: &ClusterArgs, console: &mut Console) -> Result<FileCluster, Failure> {
        let mut findings = Findings::default();
        let Some(root) = load_program(&self.file, &mut findings) else {
            formats::show(&findings, console);
            return Err(Failure::Reported);
        };
        let (inputs, _) = self.input_args.read(&mut findings.sources);
        Ok(identify(
            root,
            &inputs,
            &mut findings.sources,
            &mut DataSourceResolver::new(&self.file, cluster_args.clusters().directory),
        ))
    }

    /// Returns the declaration of the parameter or `let` called `name`.
    pub(crate) fn declaration(&self, name: &str) -> Option<Declared> {
        if self.file == Path::new(STANDARD_INPUT) {
            return None;
        }
        let mut sources = kit_compiler::Sources::default();
        let (root, _) = load(&self.file, &mut sources);
        let source = sources.get(root)?;
        let parse = kit_lang::parse(&source.text);
        let (span, is_param) = parse.file().declarations().find_map(|one| match one {
            Decl::Param(param) if param.name()?.text() == name => Some((param.span(root), true)),
            Decl::Let(value) if value.name()?.text() == name => Some((value.span(root), false)),
            _ => None,
        })?;
        let text = source.text.get(span.start as usize..span.end as usize)?;
        let (first, last) = (source.position(span.start), source.position(span.end));
        Some(Declared {
            name: name.to_owned(),
            is_param,
            file: source.name.clone(),
            text: text.lines().next().unwrap_or_default().to_owned(),
            line: first.line,
            last_line: last.line,
            column: first.column,
        })
    }

    /// Returns the provider in the file, if it is written as a provider of the standard library.
    fn provider(&self) -> Option<String> {
        let mut sources = kit_compiler::Sources::default();
        let (root, unreadable) = load(&self.file, &mut sources);
        if unreadable.is_some() {
            return None;
        }
        let parse = kit_lang::parse(&sources.get(root)?.text);
        let cluster = parse.file().declarations().find_map(|one| match one {
            Decl::Cluster(cluster) => cluster.block(),
            _ => None,
        })?;
        let named = |field: &kit_lang::ast::Field| {
            field.key().and_then(|key| key.plain_text()).is_some_and(|key| key == "provider")
        };
        let value = cluster.fields().find(named)?.value()?.syntax().text().to_string();
        let kind = value.split('{').next()?.trim().to_owned();
        let module = kind.strip_suffix(".Provider")?;
        kit_compiler::stdlib::module(&format!("std/{module}")).map(|_| kind)
    }

    /// Compiles the file. Prints all diagnostics.
    fn built(&self, resolver: &mut DataSourceResolver, console: &mut Console) -> Result<Built, Failure> {
        let mut findings = Findings::default();
        let built = self.compile(&mut findings, resolver);
        if !findings.diagnostics.is_empty() {
            formats::show(&findings, console);
        }
        built.ok_or(Failure::Reported)
    }

    fn compile(&self, findings: &mut Findings, resolver: &mut DataSourceResolver) -> Option<Built> {
        let (root, inputs) = self.read(findings)?;
        self.compile_with_lookups(root, inputs, findings, resolver)
    }

    /// Reads the file and its inputs. None if either has errors.
    fn read(&self, findings: &mut Findings) -> Option<(SourceId, Inputs)> {
        let root = load_program(&self.file, findings);
        let (inputs, wrong) = self.input_args.read(&mut findings.sources);
        findings.diagnostics.extend(wrong);
        let root = root?;
        if findings.has_errors() {
            // Report all other errors of the file and its inputs in the same run.
            let found = kit_compiler::check_with(&mut findings.sources, root, &inputs);
            findings.diagnostics.extend(found.diagnostics);
            findings.omitted += found.omitted;
            return None;
        }
        Some((root, inputs))
    }

    fn compile_with_lookups(
        &self,
        root: SourceId,
        mut inputs: Inputs,
        findings: &mut Findings,
        resolver: &mut DataSourceResolver,
    ) -> Option<Built> {
        // One more than the rounds: the last iteration ends with a graph or an error.
        for _ in 0..=MAX_LOOKUP_ROUNDS {
            match kit_compiler::compile(&mut findings.sources, root, &inputs) {
                Step::Done(compiled) => {
                    findings.diagnostics.extend(compiled.warnings);
                    if let Some(path) = self.input_args.snapshot() {
                        let at = inputs.snapshot_asked_at().map(str::to_owned);
                        resolver.answered_by(compiled.graph.lookups.keys(), &display_path(path), at);
                    }
                    let Compiled { graph, bytes, secrets, parameters, .. } = *compiled;
                    return Some(Built { graph, bytes, secrets, parameters, root });
                }
                Step::Failed(found) => {
                    findings.diagnostics.extend(found.diagnostics);
                    findings.omitted += found.omitted;
                    return None;
                }
                Step::Need(asked) => match resolver.answer(&asked) {
                    Ok(answers) => inputs.answer(answers),
                    Err(unanswered) => {
                        findings.diagnostics.extend(unanswered);
                        return None;
                    }
                },
            }
        }
        None
    }
}

/// Returns the cluster that a file defines. Settings of the provider may need data sources; without answers only the name is returned.
fn identify(root: SourceId, inputs: &Inputs, sources: &mut Sources, resolver: &mut DataSourceResolver) -> FileCluster {
    let mut inputs = inputs.clone();
    let mut identity = kit_compiler::identify(sources, root, &inputs);
    for _ in 0..MAX_LOOKUP_ROUNDS {
        let Some(answers) = Some(&identity.needed).filter(|needed| !needed.is_empty()) else { break };
        let Ok(answers) = resolver.answer(answers) else { break };
        inputs.answer(answers);
        identity = kit_compiler::identify(sources, root, &inputs);
    }
    let has_hosts =
        identity.provider.as_ref().is_some_and(|provider| crate::providers::PROVIDERS.has_hosts(&provider.kind));
    let graph = has_hosts.then(|| graph_quietly(root, inputs, sources, resolver)).flatten();
    FileCluster { name: identity.name, provider: identity.provider, graph }
}

/// Compiles a file without reporting its errors.
fn graph_quietly(
    root: SourceId,
    mut inputs: Inputs,
    sources: &mut Sources,
    resolver: &mut DataSourceResolver,
) -> Option<Graph> {
    for _ in 0..=MAX_LOOKUP_ROUNDS {
        match kit_compiler::compile(sources, root, &inputs) {
            Step::Done(compiled) => return Some(compiled.graph),
            Step::Need(asked) => inputs.answer(resolver.answer(&asked).ok()?),
            Step::Failed(_) => break,
        }
    }
    None
}

/// The cluster that a file defines.
#[derive(Debug)]
pub(crate) struct FileCluster {
    /// Name. None if it depends on missing parameters.
    pub(crate) name: Option<String>,
    /// Provider. None if its settings are not known.
    pub(crate) provider: Option<Instance>,
    /// The graph with the given parameters, if the cluster can only be found through its hosts.
    pub(crate) graph: Option<Graph>,
}

/// Declaration of a parameter or a `let`.
#[derive(Debug)]
pub(crate) struct Declared {
    pub(crate) name: String,
    /// True for a parameter, false for a `let`.
    pub(crate) is_param: bool,
    /// Name of the file.
    pub(crate) file: String,
    /// Text of the first line.
    pub(crate) text: String,
    /// Number of the first line, from 1.
    pub(crate) line: u32,
    /// Number of the last line.
    pub(crate) last_line: u32,
    /// Column of the first character, from 1.
    pub(crate) column: u32,
}

/// Print the resource graph of a file as JSON
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kitc compile cluster.kit --set size=5
  kitc compile cluster.kit --params production.toml -o graph.json
  kitc compile cluster.kit --metadata snapshot.json --pretty
  kitc compile cluster.kit --schema > parameters.schema.json
  kitc compile cluster.kit -o graph.json --deny warnings --format github

The same input gives the same bytes.

Precedence of parameters, highest first: --secret, --set, environment variables KIT_PARAM_NAME,
--params (later files override earlier ones), defaults in the file.")]
pub(crate) struct Compile {
    #[command(flatten)]
    input: Input,

    /// Write to this file instead of standard output
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,

    /// Indent the JSON
    #[arg(long)]
    pretty: bool,

    /// Print a JSON Schema of the file's parameters instead of the graph
    #[arg(long, conflicts_with = "pretty")]
    schema: bool,

    #[command(flatten)]
    reporting: DiagnosticArgs,
}

impl Compile {
    /// Compiles the file and writes the graph or the schema.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        if self.output.is_none() && !self.reporting.is_for_people() {
            let what = "--format writes diagnostics to standard output, where the graph would go too";
            return Err(
                Failure::wrong_usage(codes::OUTPUT_TWICE, what).with_help("add -o FILE to write the graph to a file")
            );
        }
        let mut findings = Findings::default();
        let made = if self.schema { self.input.schema(&mut findings) } else { self.graph(&mut findings) };
        if let Some((_, root)) = made {
            self.reporting.add_warnings(root, &mut findings);
        }
        self.reporting.judge(&mut findings);
        // Success prints no summary for people.
        if !self.reporting.is_for_people() {
            self.reporting.write(std::slice::from_ref(&findings), console)?;
        } else if !findings.diagnostics.is_empty() {
            formats::show(&findings, console);
        }
        let Some((bytes, _)) = made.filter(|_| !findings.has_errors()) else { return Err(Failure::Reported) };
        match &self.output {
            Some(path) => files::write_atomically(path, &bytes)?,
            None => console.out().write_all(&bytes)?,
        }
        Ok(Exit::Fine)
    }

    fn graph(&self, findings: &mut Findings) -> Option<(Vec<u8>, SourceId)> {
        let mut resolver = DataSourceResolver::new(&self.input.file, &cluster::default_state_directory());
        let Built { graph, bytes, root, .. } = self.input.compile(findings, &mut resolver)?;
        let bytes = if self.pretty { graph.to_pretty_string().into_bytes() } else { bytes };
        // The process ends soon; freeing a large graph would only cost time.
        std::mem::forget(graph);
        Some((bytes, root))
    }
}

/// Reads a file into `sources`. Also returns an error if the file, or a part of it, could not be read.
pub(crate) fn load(path: &Path, sources: &mut Sources) -> (SourceId, Option<Diagnostic>) {
    let name = if path == Path::new(STANDARD_INPUT) { "<stdin>".to_owned() } else { display_path(path) };
    // ID of the source that is added below.
    let next = sources.next_id();
    let (text, found) = match read(path) {
        Ok(bytes) => kit_lang::decode(&bytes, next),
        Err(unreadable) => {
            let span = Span { source: next, start: 0, end: 0 };
            let mut found = Diagnostic::error(unreadable.code, span, unreadable.message);
            found.help = unreadable.help;
            (String::new(), Some(found))
        }
    };
    (sources.add(name, text), found)
}

/// Reads a file and all modules that it uses. Errors are added to `findings`. None if the file itself could not be read.
pub(crate) fn load_program(path: &Path, findings: &mut Findings) -> Option<SourceId> {
    let (root, unreadable) = load(path, &mut findings.sources);
    if unreadable.is_some() {
        findings.diagnostics.extend(unreadable);
        return None;
    }
    load_modules(path, root, findings);
    Some(root)
}

/// Reads a test file and joins it with the file that it tests and all modules. `text` replaces the content of the test file.
/// Returns the source ID of the joined text. `Joined` is missing if errors make further checks useless.
pub(crate) fn load_tests(
    file: &Path,
    tests: &Path,
    text: Option<&str>,
    findings: &mut Findings,
) -> (SourceId, Option<Joined>) {
    let (tested, unreadable) = load(file, &mut findings.sources);
    if let Some(unreadable) = unreadable {
        let is_missing = unreadable.code == codes::NOT_FOUND;
        let alone = || kit_loader::tested_file_missing(&display_path(tests), &display_path(file), unreadable.span);
        findings.diagnostics.push(if is_missing { alone() } else { unreadable });
        return (findings.sources.next_id(), None);
    }
    let text = match text {
        Some(text) => text.to_owned(),
        None => {
            let (alone, unreadable) = load(tests, &mut findings.sources);
            if unreadable.is_some() {
                findings.diagnostics.extend(unreadable);
                return (alone, None);
            }
            findings.sources.get(alone).map_or_else(String::new, |source| source.text.clone())
        }
    };
    let (joined, found) = Joined::new(&mut findings.sources, &display_path(tests), &text, tested);
    let is_whole = !found.has_errors();
    findings.add(found);
    if is_whole {
        load_modules(file, joined.root, findings);
        joined.map_diagnostics(&mut findings.diagnostics);
    }
    (joined.root, is_whole.then_some(joined))
}

/// Reads all modules that a file uses.
pub(crate) fn load_modules(path: &Path, root: SourceId, findings: &mut Findings) {
    let on_disk = Some(path).filter(|path| *path != Path::new(STANDARD_INPUT));
    let found = kit_loader::load(
        &mut findings.sources,
        root,
        on_disk,
        &kit_loader::Disk,
        &mut kit_loader::Locked::for_root(on_disk),
    );
    findings.add(found);
}

/// Reads a file, up to one byte more than a source may have, so that `decode` can report a file that is too large.
fn read(path: &Path) -> Result<Vec<u8>, CodedFailure> {
    let limit = MAX_SOURCE_BYTES as u64 + 1;
    let mut bytes = Vec::new();
    if path == Path::new(STANDARD_INPUT) {
        // Standard input can be read only once, but a command may compile its file twice.
        static READ: OnceLock<Vec<u8>> = OnceLock::new();
        if READ.get().is_none() {
            io::stdin().lock().take(limit).read_to_end(&mut bytes).map_err(|error| unreadable(path, &error))?;
        }
        return Ok(READ.get_or_init(|| bytes).clone());
    }
    let file = File::open(path).map_err(|error| unreadable(path, &error))?;
    let metadata = file.metadata().map_err(|error| unreadable(path, &error))?;
    if metadata.is_dir() {
        return Err(CodedFailure::new(codes::IS_DIRECTORY, format!("`{}` is a directory", display_path(path)))
            .with_help("list the files, for example `*.kit`"));
    }
    bytes.reserve_exact(usize::try_from(metadata.len().min(limit)).unwrap_or(0));
    file.take(limit).read_to_end(&mut bytes).map_err(|error| unreadable(path, &error))?;
    Ok(bytes)
}

fn unreadable(path: &Path, error: &io::Error) -> CodedFailure {
    match error.kind() {
        io::ErrorKind::NotFound => {
            let failure = CodedFailure::new(codes::NOT_FOUND, format!("there is no file `{}`", display_path(path)));
            match nearest(path) {
                Some(found) => failure.with_help(format!("did you mean `{}`?", display_path(&found))),
                None => failure,
            }
        }
        _ => CodedFailure::new(codes::UNREADABLE, format!("`{}` cannot be read: {error}", display_path(path))),
    }
}

/// Maximum number of directory entries that are compared with a missing name.
const MAX_ENTRIES_COMPARED: usize = 1000;

/// Returns a file in the same directory with a similar name.
fn nearest(path: &Path) -> Option<PathBuf> {
    let wanted = path.file_name()?.to_str()?;
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let entries = fs::read_dir(parent.unwrap_or(Path::new("."))).ok()?;
    let names = entries.take(MAX_ENTRIES_COMPARED).flatten().filter_map(|entry| entry.file_name().into_string().ok());
    let limit = (wanted.chars().count() / 3).max(1);
    let best = names
        .map(|name| (strsim::damerau_levenshtein(wanted, &name), name))
        .filter(|(distance, _)| *distance <= limit)
        .min()?;
    Some(path.with_file_name(best.1))
}
