//! Compiles a file for its cluster: with the committed parameters, secrets and answers of data
//! sources.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use itertools::Itertools as _;
use kit_compiler::{Inputs, MAX_LOOKUP_ROUNDS, Sources};
use kit_graph::{Graph, Instance};
use kit_lang::ast::{AstNode as _, Decl};
use kit_lang::{Source, SourceId};
use kit_system::OperatorError;

use crate::cluster::ClusterArgs;
use crate::cluster::committed::{
    Committed, CommittedLookup, CompiledForCluster, ParameterSource, RefreshArgs,
};
use crate::data_sources::DataSourceResolver;
use crate::files::relative_path;
use crate::input::former_secrets::FormerSecrets;
use crate::input::load::{cluster_file, load, load_program};
use crate::input::{Input, compile_with_lookups};
use crate::input::{environment, policies};
use crate::output::findings::Findings;
use crate::{Console, Failure, plugins};

impl Input {
    /// Compiles the file for a change of its cluster. Values of the committed revision are kept,
    /// except as `keep` says. An unsupported provider is reported first, before missing parameters.
    pub(crate) async fn for_cluster(
        &self,
        cluster_args: &ClusterArgs,
        keep: &RefreshArgs,
        console: &mut Console,
    ) -> Result<CompiledForCluster, Failure> {
        let mut findings = Findings::default();
        let compiled = self
            .compile_for_cluster(cluster_args, keep, None, &mut findings)
            .await;
        findings.show(console);
        let compiled = compiled?.ok_or(Failure::Reported)?;
        console.moves = compiled.graph.moves();
        console.suggestions =
            cluster_args.suggestions(&compiled.graph.cluster.name, Some(&self.file));
        Ok(compiled)
    }

    /// Returns the graph of [`Self::for_cluster`], with all values of the committed revision kept.
    pub(crate) async fn cluster_graph(
        &self,
        cluster_args: &ClusterArgs,
        console: &mut Console,
    ) -> Result<Graph, Failure> {
        let keep = RefreshArgs::default();
        Ok(self.for_cluster(cluster_args, &keep, console).await?.graph)
    }

    /// Compiles the file with the values of `stored`, the revision in a backup. Asks no manager, so
    /// the graph has no fingerprints of secrets.
    pub(crate) async fn graph_after(
        &self,
        stored: Committed,
        cluster_args: &ClusterArgs,
        console: &mut Console,
    ) -> Result<Graph, Failure> {
        let (keep, mut findings) = (RefreshArgs::default(), Findings::default());
        let compiled = self
            .compile_for_cluster(cluster_args, &keep, Some(stored), &mut findings)
            .await;
        findings.show(console);
        Ok(compiled?.ok_or(Failure::Reported)?.graph)
    }

    /// Same as [`Self::for_cluster`], but prints nothing and returns none on errors.
    pub(crate) async fn for_cluster_quietly(
        &self,
        cluster_args: &ClusterArgs,
    ) -> Option<CompiledForCluster> {
        self.compile_for_cluster(
            cluster_args,
            &RefreshArgs::default(),
            None,
            &mut Findings::default(),
        )
        .await
        .ok()
        .flatten()
    }

    async fn compile_for_cluster(
        &self,
        cluster_args: &ClusterArgs,
        keep: &RefreshArgs,
        stored: Option<Committed>,
        findings: &mut Findings,
    ) -> Result<Option<CompiledForCluster>, Failure> {
        if let Some(provider) = self.provider() {
            cluster_args.check_provider(&provider).await?;
        }
        let Some((root, mut inputs)) = self.read(findings) else {
            return Ok(None);
        };
        let mut resolver = DataSourceResolver::for_file(&self.file);
        let asks_cluster = stored.is_none();
        let (mut committed, mut read_error) = (stored, None);
        if asks_cluster {
            let cluster = identify(root, &inputs, &mut findings.sources, &mut resolver);
            environment::check_name(&self.file, cluster.name.as_deref())?;
            environment::check_unique(&self.file)?;
            match cluster_args.committed(&cluster).await? {
                CommittedLookup::Found(revision) => committed = Some(*revision),
                CommittedLookup::Nothing => {}
                CommittedLookup::Unreadable(error) => read_error = Some(error),
            }
        }
        let replaces_all = self.all_inputs().replaces_all();
        let mut committed_names = BTreeMap::new();
        if let Some(committed) = &committed {
            if !keep.refresh {
                resolver = resolver.keeping(committed.label(), committed.graph.lookups.clone());
            }
            let parameters = committed.graph.parameters().filter(|_| !replaces_all);
            for (name, value) in parameters
                .into_iter()
                .flatten()
                .filter(|(name, _)| !keep.unset.contains(name))
            {
                let text = inputs.add_committed(
                    &mut findings.sources,
                    &committed.label(),
                    name,
                    value.clone(),
                );
                committed_names.extend(text.map(|text| (text, name)));
            }
        }
        let former = committed
            .as_ref()
            .map(|it| FormerSecrets::of(&it.graph))
            .unwrap_or_default();
        let built = findings.compile(root, &mut inputs, |lookups| {
            former.check_queries(lookups)?;
            resolver.answer(lookups)
        });
        if let Some(error) = read_error.filter(|_| !replaces_all) {
            explain_missing_parameters(findings, &error);
        }
        for found in &mut findings.diagnostics {
            let Some(name) = committed_names.get(&found.span.source) else {
                continue;
            };
            // Its usual help would put the secret on the command line.
            if found.span.start > 0 && former.explain(name, found) {
                continue;
            }
            // The value may be intended, and the help says how to allow it.
            if found.severity == kit_lang::Severity::Warning && found.span.start > 0 {
                continue;
            }
            found.help = Some(match found.help.take().filter(|_| found.span.start == 0) {
                // The error is in the name: the file has no such parameter.
                Some(help) => format!("add --unset {name} to drop the committed value; {help}"),
                None => {
                    format!("add --set {name}=VALUE, or --unset {name} to use the file's default")
                }
            });
        }
        let Some(built) = built else { return Ok(None) };
        former.check(&built.graph, &built.parameters)?;
        plugins::add_secrets(&built.secrets);
        plugins::set_fields_of_file(kit_graph::Properties::new());
        // Also through a manager: a commit makes the managers run it.
        plugins::require_consent(&built.graph.cluster.provider)?;
        let parameters = built
            .parameters
            .into_iter()
            .map(|one| ParameterSource::new(one, committed.as_ref()))
            .collect();
        let mut compiled = CompiledForCluster::new(built.graph, parameters, committed.as_ref());
        add_source_files(&mut compiled.graph, root, &findings.sources);
        let policies = policies::files(&keep.policies)?;
        if let Some(violations) = policies::apply(&policies, root, &inputs, findings) {
            findings.add(violations);
        }
        if findings.has_errors() {
            return Ok(None);
        }
        compiled.check_unset_parameters(&keep.unset, committed.as_ref())?;
        if asks_cluster {
            compiled.graph = cluster_args
                .with_fingerprints(compiled.graph, &built.secrets, committed.as_ref())
                .await?;
        }
        Ok(Some(compiled))
    }

    /// Returns the cluster that the file defines, as far as the given parameters determine it.
    /// Ignores other errors in the file.
    pub(crate) fn cluster(&self, console: &mut Console) -> Result<FileCluster, Failure> {
        let mut findings = Findings::default();
        let Some(root) = load_program(&cluster_file(&self.file), &mut findings) else {
            findings.show(console);
            return Err(Failure::Reported);
        };
        let (inputs, mut errors) = self.all_inputs().read(&mut findings.sources);
        // Without its parameters, the file may name another cluster.
        errors.extend(
            self.input_args
                .other_environments(&cluster_file(&self.file), root),
        );
        if !errors.is_empty() {
            findings.diagnostics = errors;
            findings.show(console);
            return Err(Failure::Reported);
        }
        let mut resolver = DataSourceResolver::for_file(&self.file);
        let cluster = identify(root, &inputs, &mut findings.sources, &mut resolver);
        if cluster.name.is_none() {
            // The user may have given the name, from a private source.
            findings.diagnostics =
                kit_compiler::check_with(&mut findings.sources, root, &inputs).diagnostics;
            findings
                .diagnostics
                .retain(|it| it.code == kit_compiler::NOT_DECLARED_SECRET);
            findings.fail_on_errors(console)?;
        }
        Ok(cluster)
    }

    /// Returns the names of the files that a compilation reads: modules, data files and parameters.
    pub(crate) fn source_names(&self) -> Vec<PathBuf> {
        let mut findings = Findings::default();
        self.read(&mut findings);
        findings
            .sources
            .iter()
            .map(|source| PathBuf::from(&source.name))
            .collect()
    }

    /// Returns the provider in the file, if it is written as a provider of the standard library.
    fn provider(&self) -> Option<String> {
        let mut sources = Sources::new();
        let (root, unreadable) = load(&cluster_file(&self.file), &mut sources);
        if unreadable.is_some() {
            return None;
        }
        let parse = kit_lang::parse(sources.text(root));
        let cluster = parse.file().declarations().find_map(|one| match one {
            Decl::Cluster(cluster) => cluster.block(),
            _ => None,
        })?;
        let value = cluster
            .field("provider")?
            .value()?
            .syntax()
            .text()
            .to_string();
        let kind = value.split('{').next()?.trim().to_owned();
        let module = kind.strip_suffix(".Provider")?;
        kit_compiler::stdlib::module(&format!("std/{module}")).map(|_| kind)
    }
}

/// Adds to the errors about missing parameters that the cluster may have their values.
fn explain_missing_parameters(findings: &mut Findings, read_error: &OperatorError) {
    let diagnostics = findings.diagnostics.iter_mut();
    for missing in diagnostics.filter(|it| it.code == kit_compiler::MISSING_PARAMETER) {
        let remedy = missing.help.take().unwrap_or_default();
        missing.help = Some(format!(
            "{remedy}. If you have committed a value before, kitc cannot read it now: {}",
            read_error.in_one_line()
        ));
    }
}

/// Maximum size of the files of `file("…")` that a revision stores, in bytes. It is half of the
/// limit of a revision, so that a large inventory cannot prevent a commit.
const MAX_STORED_FILE_BYTES: usize = 500_000;

/// Records the file, its local modules and the files that they read in `graph`. Files of parameters
/// are left out, because they may have secrets.
fn add_source_files(graph: &mut Graph, root: SourceId, sources: &Sources) {
    graph.add_source_file("", sources.text(root));
    let directory = Path::new(sources.name(root))
        .parent()
        .unwrap_or(Path::new(""));
    let is_local = |source: &&Source| !source.name.contains("://");
    let mut bytes = 0;
    let text_files = sources.text_files().filter(is_local);
    let text_files = text_files
        .sorted_by_key(|file| file.text.len())
        .take_while(|file| {
            bytes += file.text.len();
            bytes <= MAX_STORED_FILE_BYTES
        });
    for module in sources.used_files().filter(is_local).chain(text_files) {
        let path = relative_path(directory, Path::new(&module.name));
        graph.add_source_file(&path.to_string_lossy(), &module.text);
    }
}

/// Returns the cluster that a file defines. Settings of the provider may need data sources; without
/// answers only the name is returned.
fn identify(
    root: SourceId,
    inputs: &Inputs,
    sources: &mut Sources,
    resolver: &mut DataSourceResolver,
) -> FileCluster {
    let mut inputs = inputs.clone();
    let mut identity = kit_compiler::identify(sources, root, &inputs);
    for _ in 0..MAX_LOOKUP_ROUNDS {
        if identity.needed.is_empty() {
            break;
        }
        let Ok(answers) = resolver.answer(&identity.needed) else {
            break;
        };
        inputs.answer(answers);
        identity = kit_compiler::identify(sources, root, &inputs);
    }
    plugins::add_secrets(&identity.secrets);
    plugins::set_fields_of_file(identity.plugin_fields);
    let has_hosts = identity
        .provider
        .as_ref()
        .is_some_and(|provider| crate::providers::PROVIDERS.has_hosts(&provider.kind));
    let compiled = has_hosts.then(|| {
        compile_with_lookups(sources, root, &mut inputs, |lookups| {
            resolver.answer(lookups)
        })
    });
    FileCluster {
        name: identity.name,
        provider: identity.provider,
        graph: compiled.and_then(Result::ok).map(|compiled| compiled.graph),
    }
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
