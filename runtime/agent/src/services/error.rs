//! Errors of the service managers.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use kit_swarm::{CommandError, EngineServiceError};
use kit_system::PathError;
use thiserror::Error;

/// Reason why systemd or the service supervisor does not change a service.
#[derive(Debug, Error)]
pub enum ServiceError {
    /// `systemctl` failed.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// A unit file or a rule cannot be changed.
    #[error(transparent)]
    File(#[from] PathError),
    /// The mounts cannot be read.
    #[error(transparent)]
    Mounts(io::Error),
    /// The first directory cannot be mounted at the second.
    #[error("cannot mount {} at {}: {}", .0.display(), .1, .2)]
    Mount(PathBuf, &'static str, #[source] io::Error),
    /// Systemd rejects a unit file.
    #[error("systemd did not load it ({state}); `systemctl status {unit}` shows the reason")]
    NotLoaded {
        /// Name of the unit, with its suffix.
        unit: String,
        /// Its `LoadState`.
        state: String,
    },
    /// The supervisor does not listen at this socket, or its answer is invalid.
    #[error("cannot reach the service supervisor at {}: {}", .0.display(), .1)]
    SupervisorUnreachable(PathBuf, #[source] io::Error),
    /// The supervisor does not answer in time.
    #[error("the service supervisor did not answer within {} s", .0.as_secs())]
    SupervisorTimeout(Duration),
    /// The supervisor answered with this error.
    #[error("{0}")]
    SupervisorRefused(String),
}

impl From<ServiceError> for EngineServiceError {
    fn from(error: ServiceError) -> Self {
        Self::Other(Box::new(error))
    }
}
