//! The clusters that an operator's computer knows. Each has a directory, with its provider's
//! settings: commands then need no file.

use std::fs;
use std::path::{Path, PathBuf};

use itertools::Itertools as _;
use kit_graph::{Cluster, Graph};
use kit_provider::{OperatorProvider, ProviderDefinition, Registry, Revision};
use kit_system::atomic_file::if_exists;
use kit_system::{OperatorError, ResultExt as _, atomic_file, codes, file_name, private_directory};
use serde_json::{Value, json};

use super::simulated::CLOUD_FILE;
use crate::{Connection, Result, SimulatedCloud, is_simulated};

/// Maximum size of a provider's settings, in bytes. A host has about 150.
const MAX_SETTINGS_BYTES: usize = 16 << 20;

/// The directory with the clusters of this computer.
#[derive(Debug, Clone, Copy)]
pub struct Clusters<'a> {
    /// It need not exist.
    pub directory: &'a Path,
    /// Clusters of other providers are ignored.
    pub providers: &'static Registry,
}

/// Provider of a cluster that has a directory.
#[derive(Clone, Copy)]
enum Kind {
    Simulated,
    Real(&'static ProviderDefinition),
}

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

    /// Connects to the cluster of `graph`, and stores its provider's settings. Creates a missing
    /// simulated cloud.
    ///
    /// # Errors
    /// If the provider is not supported or has a wrong field, or the directory cannot be written.
    pub fn create(&self, graph: &Graph) -> Result<Connection> {
        if is_simulated(&graph.cluster.provider.kind) {
            return Ok(SimulatedCloud::create(graph, self.directory)?.connection());
        }
        let definition = self.providers.definition(&graph.cluster.provider.kind)?;
        let settings = settings_of(definition, graph)?;
        let connection = self.connect(definition, &graph.cluster.name, &settings)?;
        let path = settings_file(connection.directory(), definition);
        private_directory::create(connection.directory())
            .and_then(|()| atomic_file::replace(&path, format!("{settings:#}").as_bytes()))
            .at_path(&path)?;
        Ok(connection)
    }

    /// Like [`Self::create`], but writes nothing. None for a simulated cluster that does not exist.
    ///
    /// # Errors
    /// If the provider is not supported, or has a wrong field.
    pub fn of_graph(&self, graph: &Graph) -> Result<Option<Connection>> {
        match self.providers.definition(&graph.cluster.provider.kind) {
            Ok(definition) => self
                .connect(
                    definition,
                    &graph.cluster.name,
                    &settings_of(definition, graph)?,
                )
                .map(Some),
            Err(_) => self.of_cluster(&graph.cluster),
        }
    }

    /// Like [`Self::of_graph`], without the groups. None also for hosts, unless this computer has
    /// applied their cluster.
    ///
    /// # Errors
    /// If the provider is not supported or has a wrong field, or stored settings cannot be read.
    pub fn of_cluster(&self, cluster: &Cluster) -> Result<Option<Connection>> {
        let (name, directory) = (&cluster.name, self.directory_of(&cluster.name));
        if is_simulated(&cluster.provider.kind) {
            return directory
                .join(CLOUD_FILE)
                .is_file()
                .then(|| self.load(name, Kind::Simulated))
                .transpose();
        }
        let definition = self.providers.definition(&cluster.provider.kind)?;
        match definition.hosts {
            // Only the provider knows whether the cluster exists.
            None => self
                .connect(definition, name, &json!(cluster.provider))
                .map(Some),
            Some(_) if settings_file(&directory, definition).is_file() => {
                self.load(name, Kind::Real(definition)).map(Some)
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
            let stored = read_settings(&settings_file(
                &self.directory_of(&graph.cluster.name),
                definition,
            ))
            .ok()?;
            Some(hosts.keys().any(|ip| stored.get(ip).is_some()))
        };
        shares_a_host() == Some(false)
    }

    /// Connects to the cluster with this name, or to the only one.
    ///
    /// # Errors
    /// If there is none, there are several, or its files cannot be read.
    pub fn find(&self, cluster: Option<&str>) -> Result<Connection> {
        let (name, kind) = named(cluster, self.directory, self.list()?)?;
        self.load(&name, kind)
    }

    /// Connects to a cluster through a provider that is open already. Writes nothing.
    #[must_use]
    pub fn of_provider(&self, cluster: &str, provider: OperatorProvider) -> Connection {
        Connection::through_provider(
            cluster,
            self.directory_of(cluster),
            provider,
            self.providers,
        )
    }

    /// Returns the simulated cloud with this name, or the only one.
    ///
    /// # Errors
    /// As [`Self::find`].
    pub fn find_simulated(&self, cluster: Option<&str>) -> Result<SimulatedCloud> {
        let mut known = self.list()?;
        known.retain(|(_, kind)| matches!(kind, Kind::Simulated));
        SimulatedCloud::load(&named(cluster, self.directory, known)?.0, self.directory)
    }

    fn load(&self, cluster: &str, kind: Kind) -> Result<Connection> {
        let Kind::Real(definition) = kind else {
            return Ok(SimulatedCloud::load(cluster, self.directory)?.connection());
        };
        let path = settings_file(&self.directory_of(cluster), definition);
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
    ) -> Result<Connection> {
        let opened = (definition.for_operator)(cluster, settings)?;
        Ok(self.of_provider(cluster, opened))
    }

    /// Returns the clusters in order of name.
    fn list(&self) -> Result<Vec<(String, Kind)>> {
        let entries = if_exists(fs::read_dir(self.directory)).at_path(self.directory)?;
        let mut known: Vec<(String, Kind)> = entries
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|entry| {
                Some((
                    file_name::text_of(entry.file_name().to_str()?)?,
                    self.kind_in(&entry.path())?,
                ))
            })
            .collect();
        known.sort_by(|a, b| a.0.cmp(&b.0));
        Ok(known)
    }

    fn kind_in(&self, directory: &Path) -> Option<Kind> {
        if directory.join(CLOUD_FILE).is_file() {
            return Some(Kind::Simulated);
        }
        self.providers
            .providers
            .iter()
            .find(|definition| settings_file(directory, definition).is_file())
            .map(Kind::Real)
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

fn settings_file(directory: &Path, definition: &ProviderDefinition) -> PathBuf {
    directory.join(format!("{}.json", definition.name))
}

fn read_settings(path: &Path) -> Result<Value> {
    let settings = atomic_file::read_json(path, MAX_SETTINGS_BYTES).at_path(path)?;
    settings.ok_or("file not found").at_path(path)
}

/// Returns the cluster with this name, or the only one.
fn named(
    cluster: Option<&str>,
    clusters: &Path,
    mut known: Vec<(String, Kind)>,
) -> Result<(String, Kind)> {
    let no_cluster = |message: String| OperatorError::new(codes::NO_CLUSTER, message);
    let names = |known: &[(String, Kind)]| known.iter().map(|(name, _)| name).join(", ");
    if let Some(cluster) = cluster {
        if let Some(at) = known.iter().position(|(name, _)| name == cluster) {
            return Ok(known.swap_remove(at));
        }
        let error = no_cluster(format!("no cluster {cluster} in {}", clusters.display()));
        return Err(match known.as_slice() {
            [] => error.with_help("create one with `kitc apply FILE`, or set another directory with `--state-dir DIR`"),
            known => error.with_help(format!("it has: {}", names(known))),
        });
    }
    match known.as_slice() {
        [_] => Ok(known.swap_remove(0)),
        [] => Err(no_cluster(format!("no cluster in {}", clusters.display())).with_help(
            "add the cluster's file, `--via ssh://USER@MANAGER`, or another directory with `--state-dir DIR`",
        )),
        several => Err(OperatorError::new(
            codes::MANY_CLUSTERS,
            format!("{} has several clusters: {}", clusters.display(), names(several)),
        )
        .with_help("choose one with `--cluster NAME`")),
    }
}
