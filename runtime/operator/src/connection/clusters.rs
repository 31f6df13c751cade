//! The clusters that an operator's computer knows. Each has a directory, with its provider's
//! settings: commands then need no file.

use std::fs;
use std::path::{Path, PathBuf};

use itertools::Itertools as _;
use kit_graph::{Cluster, Graph};
use kit_model::Kitc;
use kit_provider::{OperatorProvider, ProviderDefinition, Registry, Revision};
use kit_system::atomic_file::if_exists;
use kit_system::{OperatorError, ResultExt as _, atomic_file, codes, file_name, private_directory};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::Endpoints;
use crate::{Operator, Result, SimulatedCloud, is_simulated};

/// Maximum size of a provider's settings, in bytes. A host has about 150.
const MAX_SETTINGS_BYTES: usize = 16 << 20;

/// The directory with the clusters of this computer.
#[derive(Clone, Copy)]
pub struct Clusters<'a> {
    /// It need not exist.
    pub directory: &'a Path,
    /// Clusters of other providers are ignored.
    pub providers: &'static Registry,
    /// The connection that an earlier step of this command has opened.
    pub open: &'a OpenCluster,
}

/// The last connection of a command to a cluster on hosts, with their settings. A command finds its
/// cluster to compile, to plan and to commit, and each new connection would log in again.
#[derive(Default)]
pub struct OpenCluster(Mutex<Option<(Value, Operator)>>);

impl Clusters<'_> {
    /// Returns the directory of a cluster.
    #[must_use]
    pub fn directory_of(&self, cluster: &str) -> PathBuf {
        self.directory.join(file_name::of(cluster))
    }

    /// Checks that clusters can run on the provider with this type.
    ///
    /// # Errors
    /// If this build does not have it.
    pub fn check_provider(&self, kind: &str) -> Result<()> {
        if is_simulated(kind) {
            Ok(())
        } else {
            self.providers.definition(kind).map(drop)
        }
    }

    /// Checks that the name of `cluster` does not belong to a cluster on another provider. Both would
    /// have one directory, and a command without a file could not tell them apart. A simulation
    /// never holds up a real cluster that is known here.
    ///
    /// # Errors
    /// If it does.
    pub fn check_name(&self, cluster: &Cluster) -> Result<()> {
        let (name, kind) = (&cluster.name, &cluster.provider.kind);
        let own = self.providers.definition(kind).ok();
        let other = match self.stored_providers(name).next() {
            _ if own.is_some_and(|own| self.settings_file(name, own).is_file()) => return Ok(()),
            Some(other) => format!("a cluster on the provider {}", other.name),
            None if self.has_cloud(name) && !is_simulated(kind) => "a simulated cluster".to_owned(),
            None => return Ok(()),
        };
        let why = format!("the name {name} belongs to {other}, but this one uses {kind}");
        Err(OperatorError::new(codes::NAME_IN_USE, why).with_help(format!(
            "choose another name, or another directory with `--state-dir DIR`. If you no longer need the other cluster, destroy it, and delete {}",
            self.directory_of(name).display()
        )))
    }

    /// Connects to the cluster of `graph`, and stores its provider's settings. Creates a missing
    /// simulated cloud.
    ///
    /// # Errors
    /// If the provider is not supported or has a wrong field, the name is in use, or the directory
    /// cannot be written.
    pub fn create(&self, graph: &Graph) -> Result<Operator> {
        self.check_name(&graph.cluster)?;
        if is_simulated(&graph.cluster.provider.kind) {
            return Ok(self.create_cloud(graph)?.operator());
        }
        let definition = self.providers.definition(&graph.cluster.provider.kind)?;
        let settings = settings_of(definition, graph)?;
        let operator = self.connect(definition, &graph.cluster.name, &settings)?;
        let path = self.settings_file(&graph.cluster.name, definition);
        private_directory::create(operator.directory())
            .and_then(|()| atomic_file::replace(&path, format!("{settings:#}").as_bytes()))
            .at_path(&path)?;
        Ok(operator)
    }

    /// Like [`Self::create`], but writes nothing. None for a simulated cluster that does not exist.
    ///
    /// # Errors
    /// If the provider is not supported, or has a wrong field.
    pub fn of_graph(&self, graph: &Graph) -> Result<Option<Operator>> {
        if is_simulated(&graph.cluster.provider.kind) {
            return self.of_cluster(&graph.cluster);
        }
        let definition = self.providers.definition(&graph.cluster.provider.kind)?;
        self.connect(
            definition,
            &graph.cluster.name,
            &settings_of(definition, graph)?,
        )
        .map(Some)
    }

    /// Like [`Self::of_graph`], without the groups. None also for hosts, unless this computer has
    /// applied their cluster.
    ///
    /// # Errors
    /// If the provider is not supported or has a wrong field, or stored settings cannot be read.
    pub fn of_cluster(&self, cluster: &Cluster) -> Result<Option<Operator>> {
        let name = &cluster.name;
        if is_simulated(&cluster.provider.kind) {
            self.check_name(cluster)?;
            return self
                .has_cloud(name)
                .then(|| Ok(self.load_cloud(name)?.operator()))
                .transpose();
        }
        let definition = self.providers.definition(&cluster.provider.kind)?;
        match definition.hosts {
            // Only the provider knows whether the cluster exists.
            None => self
                .connect(definition, name, &json!(cluster.provider))
                .map(Some),
            Some(_) if self.settings_file(name, definition).is_file() => {
                self.load(name, definition).map(Some)
            }
            Some(_) => Ok(None),
        }
    }

    /// True if this computer has applied a cluster with the name of `graph`, but on none of its
    /// hosts.
    #[must_use]
    pub fn has_other_hosts(&self, graph: &Graph) -> bool {
        let shares_a_host = || {
            let definition = self
                .providers
                .definition(&graph.cluster.provider.kind)
                .ok()?;
            let hosts = definition.hosts?(&Revision::of(graph).ok()?.spec).ok()?;
            let stored =
                read_settings(&self.settings_file(&graph.cluster.name, definition)).ok()?;
            Some(hosts.keys().any(|ip| stored.get(ip).is_some()))
        };
        shares_a_host() == Some(false)
    }

    /// Connects to the cluster with this name, or to the only one. A simulated cloud in the
    /// directory of a real cluster is ignored: a repository may have brought it.
    ///
    /// # Errors
    /// If there is none, there are several, or its files cannot be read.
    pub fn find(&self, cluster: Option<&str>) -> Result<Operator> {
        let name = self.choose(cluster, |name| self.has(name))?;
        match self.stored_providers(&name).at_most_one() {
            Ok(Some(definition)) => self.load(&name, definition),
            Ok(None) => Ok(self.load_cloud(&name)?.operator()),
            Err(several) => {
                let providers = several.map(|definition| definition.name).join(" and ");
                let why = format!("the name {name} belongs to clusters on {providers}");
                Err(OperatorError::new(codes::NAME_IN_USE, why)
                    .with_help("add the cluster's file to the command"))
            }
        }
    }

    /// True if a command without a file and a name finds `cluster`, or will once that exists.
    #[must_use]
    pub fn is_only(&self, cluster: &str) -> bool {
        let other = self.choose(None, |name| name != cluster && self.has(name));
        other.is_err_and(|error| error.code == codes::NO_CLUSTER)
    }

    fn has(&self, cluster: &str) -> bool {
        self.has_cloud(cluster) || self.stored_providers(cluster).next().is_some()
    }

    /// Connects to a cluster through a provider that is open already. Writes nothing.
    #[must_use]
    pub fn of_provider(&self, cluster: &str, provider: OperatorProvider) -> Operator {
        let endpoints = match provider.machines {
            Some(machines) => Endpoints::Direct(machines),
            None => Endpoints::ProviderOnly {
                providers: self.providers,
                errors: Mutex::default(),
            },
        };
        Operator {
            bootstrap: Some(provider.bootstrap),
            ..Operator::new(
                cluster,
                self.directory_of(cluster),
                provider.provider,
                endpoints,
            )
        }
    }

    /// Returns the simulated cloud with this name, or the only one.
    ///
    /// # Errors
    /// As [`Self::find`].
    pub fn find_simulated(&self, cluster: Option<&str>) -> Result<SimulatedCloud> {
        self.load_cloud(&self.choose(cluster, |name| self.has_cloud(name))?)
    }

    /// Returns the name `wanted`, or that of the only cluster, among those that `has_cluster` accepts.
    fn choose(&self, wanted: Option<&str>, has_cluster: impl Fn(&str) -> bool) -> Result<String> {
        let entries = if_exists(fs::read_dir(self.directory)).at_path(self.directory)?;
        let known = entries
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|entry| file_name::text_of(entry.file_name().to_str()?))
            .filter(|name| has_cluster(name))
            .sorted()
            .collect_vec();
        let (directory, names) = (self.directory.display(), known.join(", "));
        let help = match (wanted, &known[..]) {
            (Some(name), _) if known.iter().any(|other| other == name) => {
                return Ok(name.to_owned());
            }
            (None, [only]) => return Ok(only.clone()),
            (Some(_), []) => &format!(
                "create one with `{}`, or set another directory with `--state-dir DIR`",
                Kitc::Apply
            ),
            (Some(_), _) => &format!("it has: {names}"),
            (None, []) => {
                "add the cluster's file, `--via ssh://USER@MANAGER`, or another directory with `--state-dir DIR`"
            }
            (None, _) => {
                let why = format!("{directory} has several clusters: {names}");
                return Err(OperatorError::new(codes::MANY_CLUSTERS, why)
                    .with_help("choose one with `--cluster NAME`"));
            }
        };
        let why = match wanted {
            Some(name) => format!("no cluster {name} in {directory}"),
            None => format!("no cluster in {directory}"),
        };
        Err(OperatorError::new(codes::NO_CLUSTER, why).with_help(help))
    }

    fn stored_providers(&self, cluster: &str) -> impl Iterator<Item = &ProviderDefinition> {
        self.providers
            .providers
            .iter()
            .filter(move |definition| self.settings_file(cluster, definition).is_file())
    }

    fn settings_file(&self, cluster: &str, definition: &ProviderDefinition) -> PathBuf {
        self.directory_of(cluster)
            .join(format!("{}.json", definition.name))
    }

    fn load(&self, cluster: &str, definition: &ProviderDefinition) -> Result<Operator> {
        let path = self.settings_file(cluster, definition);
        self.connect(definition, cluster, &read_settings(&path)?)
            .map_err(|error| match error.code {
                codes::STATE_UNREADABLE => OperatorError::at_path(&path, error),
                _ => error,
            })
    }

    fn connect(
        &self,
        definition: &ProviderDefinition,
        cluster: &str,
        settings: &Value,
    ) -> Result<Operator> {
        let mut open = self.open.0.lock();
        if let Some((known, operator)) = &*open
            && known == settings
            && operator.cluster() == cluster
        {
            return Ok(operator.clone());
        }
        let operator = self.of_provider(cluster, (definition.for_operator)(cluster, settings)?);
        *open = definition
            .hosts
            .map(|_| (settings.clone(), operator.clone()));
        Ok(operator)
    }
}

/// Opens the provider of `graph` on an operator's computer.
pub(crate) fn operator_provider(providers: &Registry, graph: &Graph) -> Result<OperatorProvider> {
    let definition = providers.definition(&graph.cluster.provider.kind)?;
    (definition.for_operator)(&graph.cluster.name, &settings_of(definition, graph)?)
}

fn settings_of(definition: &ProviderDefinition, graph: &Graph) -> Result<Value> {
    Ok(match definition.hosts {
        Some(hosts) => Value::Object(hosts(&Revision::of(graph)?.spec)?),
        None => json!(graph.cluster.provider),
    })
}

fn read_settings(path: &Path) -> Result<Value> {
    let settings = atomic_file::read_json(path, MAX_SETTINGS_BYTES).at_path(path)?;
    settings.ok_or("file not found").at_path(path)
}
