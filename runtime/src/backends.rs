//! Supported providers, and the clusters that have a directory on this machine.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kit_graph::{Cluster, Graph};

#[cfg(feature = "aws")]
use crate::aws::{self, AwsBackend};
use crate::backend::ClusterBackend;
use crate::docker::DockerBackend;
use crate::error::OperatorError;
use crate::simulated::SimulatedBackend;
use crate::ssh::SshBackend;
use crate::{codes, docker, file_name, simulated, ssh};

/// Supported providers.
const SUPPORTED: &[&str] = &[
    simulated::PROVIDER,
    docker::PROVIDER,
    ssh::PROVIDER,
    #[cfg(feature = "aws")]
    aws::PROVIDER,
];

/// Checks that a provider is supported.
///
/// # Errors
/// If it is not.
pub fn check_provider(provider: &str) -> Result<(), OperatorError> {
    if SUPPORTED.contains(&provider) {
        return Ok(());
    }
    Err(unsupported_provider(provider))
}

/// Message of a build without EC2.
#[cfg(not(feature = "aws"))]
pub const BUILT_WITHOUT_EC2: &str = "this kitc was built without EC2: install a release, or build it with `cargo install --locked --path . --features aws`";

/// Error for an unsupported provider.
pub(crate) fn unsupported_provider(provider: &str) -> OperatorError {
    #[cfg(not(feature = "aws"))]
    if provider == "aws.Provider" {
        return OperatorError::new(codes::PROVIDER_NOT_SERVED, BUILT_WITHOUT_EC2);
    }
    OperatorError::new(
        codes::PROVIDER_NOT_SERVED,
        format!("provider {provider} is not supported; expected {}", SUPPORTED.join(" or ")),
    )
    .with_help("`kitc check` and `kitc compile` still work with this file")
}

/// True if clusters on this provider are simulated.
#[must_use]
pub fn is_simulated(provider: &str) -> bool {
    provider == simulated::PROVIDER
}

/// True if the machines of this provider are hosts that Kit did not create.
#[must_use]
pub fn has_hosts(provider: &str) -> bool {
    provider == ssh::PROVIDER
}

/// Returns the backend of the cluster of `graph`, as [`create_backend`] does, but creates nothing. None for a simulated cluster that does not exist.
///
/// # Errors
/// As [`create_backend`].
pub fn backend_of(graph: &Graph, clusters: &Path) -> Result<Option<Arc<dyn ClusterBackend>>, OperatorError> {
    match graph.cluster.provider.kind.as_str() {
        ssh::PROVIDER => Ok(Some(Arc::new(SshBackend::of(graph, clusters)?))),
        _ => backend_of_provider(&graph.cluster, clusters),
    }
}

/// True if this machine has applied a cluster with the name of `graph`, but on other hosts.
#[must_use]
pub fn has_other_hosts(graph: &Graph, clusters: &Path) -> bool {
    let both = || Some((SshBackend::of(graph, clusters).ok()?, SshBackend::load(&graph.cluster.name, clusters).ok()?));
    has_hosts(&graph.cluster.provider.kind) && both().is_some_and(|(of_file, kept)| !of_file.shares_a_host(&kept))
}

/// Like [`backend_of`], without the graph. None also for hosts, unless this machine has applied their cluster.
///
/// # Errors
/// As [`create_backend`].
pub fn backend_of_provider(
    cluster: &Cluster,
    clusters: &Path,
) -> Result<Option<Arc<dyn ClusterBackend>>, OperatorError> {
    match cluster.provider.kind.as_str() {
        // Only Docker knows whether the cluster exists.
        docker::PROVIDER => Ok(Some(Arc::new(DockerBackend::of(cluster, clusters)?))),
        #[cfg(feature = "aws")]
        aws::PROVIDER => Ok(Some(Arc::new(AwsBackend::of(cluster, clusters)?))),
        simulated::PROVIDER if kind_of(&cluster.name, clusters).is_some_and(Kind::is_simulated) => {
            Ok(Some(Arc::new(simulated::load(&cluster.name, clusters)?)))
        }
        ssh::PROVIDER if kind_of(&cluster.name, clusters) == Some(Kind::Ssh) => {
            Ok(Some(Arc::new(SshBackend::load(&cluster.name, clusters)?)))
        }
        simulated::PROVIDER | ssh::PROVIDER => Ok(None),
        other => Err(unsupported_provider(other)),
    }
}

/// Returns the backend of the cluster of `graph`. `clusters` is the directory for clusters on this machine. Creates a missing simulated cloud.
///
/// # Errors
/// If the provider is not supported, or has a wrong field.
pub fn create_backend(graph: &Graph, clusters: &Path) -> Result<Arc<dyn ClusterBackend>, OperatorError> {
    let provider = &graph.cluster.provider;
    check_provider(&provider.kind)?;
    if provider.kind == docker::PROVIDER {
        let backend = DockerBackend::of(&graph.cluster, clusters)?;
        backend.save(provider)?;
        return Ok(Arc::new(backend));
    }
    if provider.kind == ssh::PROVIDER {
        let backend = SshBackend::of(graph, clusters)?;
        backend.save()?;
        return Ok(Arc::new(backend));
    }
    #[cfg(feature = "aws")]
    if provider.kind == aws::PROVIDER {
        let backend = AwsBackend::of(&graph.cluster, clusters)?;
        backend.save(provider)?;
        return Ok(Arc::new(backend));
    }
    Ok(Arc::new(simulated::make(graph, clusters)?))
}

/// Returns the backend of the cluster with this name, or of the only one in `clusters`.
///
/// # Errors
/// If there is none, there are several, or its files cannot be read.
pub fn find_backend(cluster: Option<&str>, clusters: &Path) -> Result<Arc<dyn ClusterBackend>, OperatorError> {
    let (name, kind) = named(cluster, clusters, clusters_in(clusters)?)?;
    Ok(match kind {
        Kind::Simulated => Arc::new(simulated::load(&name, clusters)?),
        Kind::Ssh => Arc::new(SshBackend::load(&name, clusters)?),
        Kind::Docker => Arc::new(DockerBackend::load(&name, clusters)?),
        #[cfg(feature = "aws")]
        Kind::Aws => Arc::new(AwsBackend::load(&name, clusters)?),
    })
}

/// Returns the simulated cluster with this name, or the only one.
///
/// # Errors
/// As [`find_backend`].
pub fn find_simulated(cluster: Option<&str>, clusters: &Path) -> Result<SimulatedBackend, OperatorError> {
    let kept = clusters_in(clusters)?.into_iter().filter(|(_, kind)| kind.is_simulated()).collect();
    simulated::load(&named(cluster, clusters, kept)?.0, clusters)
}

/// Kind of a cluster's provider.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Simulated,
    Docker,
    Ssh,
    #[cfg(feature = "aws")]
    Aws,
}

impl Kind {
    fn is_simulated(self) -> bool {
        self == Self::Simulated
    }
}

fn kind_of(cluster: &str, clusters: &Path) -> Option<Kind> {
    kind_in(&clusters.join(file_name::of(cluster)))
}

fn kind_in(directory: &Path) -> Option<Kind> {
    match () {
        () if directory.join(simulated::BACKEND_FILE).is_file() => Some(Kind::Simulated),
        () if directory.join(docker::BACKEND_FILE).is_file() => Some(Kind::Docker),
        () if directory.join(ssh::BACKEND_FILE).is_file() => Some(Kind::Ssh),
        #[cfg(feature = "aws")]
        () if directory.join(aws::BACKEND_FILE).is_file() => Some(Kind::Aws),
        () => None,
    }
}

/// Returns the directory that keeps a cluster's state on this machine.
#[must_use]
pub fn directory_of(cluster: &str, clusters: &Path) -> PathBuf {
    clusters.join(file_name::of(cluster))
}

/// Returns the clusters in `clusters`, by name.
fn clusters_in(clusters: &Path) -> Result<Vec<(String, Kind)>, OperatorError> {
    let entries = match fs::read_dir(clusters) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => {
            return Err(OperatorError::new(codes::STATE_UNREADABLE, format!("{}: {error}", clusters.display())));
        }
    };
    let mut kept: Vec<(String, Kind)> = entries
        .flatten()
        .filter_map(|entry| Some((file_name::text_of(entry.file_name().to_str()?)?, kind_in(&entry.path())?)))
        .collect();
    kept.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(kept)
}

/// Returns the cluster with this name, or the only one.
fn named(
    cluster: Option<&str>,
    clusters: &Path,
    mut kept: Vec<(String, Kind)>,
) -> Result<(String, Kind), OperatorError> {
    let no_cluster = |message: String| OperatorError::new(codes::NO_CLUSTER, message);
    let names = |kept: &[(String, Kind)]| kept.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ");
    if let Some(cluster) = cluster {
        if let Some(at) = kept.iter().position(|(name, _)| name == cluster) {
            return Ok(kept.swap_remove(at));
        }
        let error = no_cluster(format!("no cluster {cluster} in {}", clusters.display()));
        return Err(match kept.as_slice() {
            [] => error.with_help("create one with `kitc apply FILE`, or set another directory with `--state-dir DIR`"),
            kept => error.with_help(format!("it has: {}", names(kept))),
        });
    }
    match kept.as_slice() {
        [_] => Ok(kept.swap_remove(0)),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsupported_provider_lists_the_supported_ones() {
        for served in SUPPORTED {
            assert!(check_provider(served).is_ok(), "{served}");
        }
        let error = check_provider("azure.Provider").unwrap_err();
        assert_eq!(error.code, codes::PROVIDER_NOT_SERVED);
        assert!(error.message.contains("expected sim.Provider or docker.Provider"), "{}", error.message);
    }
}
