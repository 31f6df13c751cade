//! Results of the store.

use serde::{Deserialize, Serialize};

/// Version of the cluster state. An update must name the version that it replaces.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    derive_more::Display,
)]
#[serde(transparent)]
pub struct StateVersion(pub u64);

/// Result of a write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommitResult {
    /// Committed with this version.
    Committed(StateVersion),
    /// Refused, because the cluster state has another version.
    Stale,
    /// No answer. It may be committed now, later or never, and opens no lease.
    Unknown(String),
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The Swarm has no leader, or the store does not answer.
    #[error("the store does not answer: {0}")]
    Unavailable(String),
    /// The content cannot be parsed, for this reason.
    #[error("cannot parse the content of the store: {0}")]
    Corrupt(String),
    /// The content is too large.
    #[error("{bytes} bytes exceed the limit of {limit}")]
    TooLarge {
        /// Size in bytes.
        bytes: usize,
        /// Limit in bytes.
        limit: usize,
    },
    /// The revision does not exist.
    #[error("the store has no revision {0}")]
    NoRevision(String),
    /// A newer kitc wrote the cluster state.
    #[error(
        "the cluster state has format {format}, which this kitc is too old for: upgrade kitc on this machine"
    )]
    TooNew { format: u64 },
}

impl From<String> for StoreError {
    fn from(why: String) -> Self {
        Self::Unavailable(why)
    }
}

impl StoreError {
    /// Fails with [`Self::TooLarge`] if `content` has more than `limit` bytes.
    pub fn check_size(content: &[u8], limit: usize) -> Result<(), Self> {
        match content.len() {
            bytes if bytes > limit => Err(Self::TooLarge { bytes, limit }),
            _ => Ok(()),
        }
    }
}
