//! Creates the provider of a graph.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use kit_docker::{DockerProvider, PROVIDER};
use kit_graph::Graph;
use kit_model::Provider;

use crate::codes;
use crate::error::OperatorError;
#[cfg(feature = "aws")]
use crate::join_protocol;
use crate::machine::BOOT_DOCUMENT;
use crate::operator::Revision;
use crate::own_program::OWN_PROGRAM;
use crate::ssh::{self, SshProvider};

/// Machine from which a provider is accessed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProviderAccess {
    /// A manager's machine.
    Manager,
    /// The operator's machine.
    Operator,
}

/// Returns the Docker Engine's socket if the provider names none.
pub(crate) fn default_socket() -> Result<PathBuf, String> {
    kit_swarm::engine_socket().map_err(|error| error.to_string())
}

/// Returns the provider of `graph`.
///
/// # Errors
/// If this `kitc` does not support the provider, or a setting is invalid.
pub fn provider_of(graph: &Graph, from: ProviderAccess) -> Result<Arc<dyn Provider>, OperatorError> {
    let provider = &graph.cluster.provider;
    #[cfg(feature = "aws")]
    if provider.kind == kit_aws::PROVIDER {
        let made = kit_aws::AwsProvider::of(&graph.cluster.name, provider).map_err(|why| crate::aws::cannot(&why))?;
        let made = made.with_release(crate::aws::release());
        return Ok(Arc::new(match crate::own_program::own_sha256() {
            Ok(sha256) if from == ProviderAccess::Manager => {
                made.with_kitc(join_protocol::PORT, format!("{}{sha256}", join_protocol::PROGRAM_PATH))
            }
            _ => made,
        }));
    }
    if provider.kind == ssh::PROVIDER {
        let unreadable = |why| OperatorError::new(codes::STATE_UNREADABLE, why);
        return Ok(Arc::new(match from {
            ProviderAccess::Manager => SshProvider::on_manager(Path::new(BOOT_DOCUMENT)).map_err(unreadable)?,
            ProviderAccess::Operator => SshProvider::of(&Revision::of(graph)?.spec)?,
        }));
    }
    if provider.kind != PROVIDER {
        return Err(crate::backends::unsupported_provider(&provider.kind));
    }
    let made = match from {
        ProviderAccess::Manager => DockerProvider::inside_machine(provider),
        ProviderAccess::Operator => DockerProvider::on_host(provider, default_socket),
    };
    let made = made.map_err(|why| OperatorError::new(codes::CANNOT_APPLY, format!("{PROVIDER}: {why}")))?;
    Ok(Arc::new(made.with_kitc(OWN_PROGRAM)))
}
