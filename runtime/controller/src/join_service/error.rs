//! Temporary errors of the join service.

use std::sync::Arc;

use kit_model::{EffectError, ProviderError, StoreError};
use kit_swarm::EngineError;
use thiserror::Error;

use crate::RevisionError;

/// Reason why the join service cannot decide now. The machine asks again.
#[derive(Debug, Error)]
pub(crate) enum JoinServiceError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Provider(#[from] ProviderError),
    #[error(transparent)]
    Revision(#[from] RevisionError),
    /// Error of an observation that the reports of a batch share.
    #[error(transparent)]
    Shared(#[from] Arc<Self>),
    /// Error of [`kit_model::SwarmControl::nodes`].
    #[error("{0}")]
    Nodes(#[source] EffectError),
    #[error("the provider did not answer in time")]
    ProviderTimeout,
    #[error("the cluster state does not exist yet")]
    NoState,
    #[error("the cluster state does not have it as a member of its ensemble")]
    NoMembers,
    #[error("cannot tell if the cluster state was written: {0}")]
    UnknownCommit(String),
    #[error("other processes changed the cluster state at the same time")]
    Conflict,
    #[error(
        "the Swarm does not have the secret {0}; commit the file again with `--secret {0}=@FILE`"
    )]
    MissingSecret(String),
}
