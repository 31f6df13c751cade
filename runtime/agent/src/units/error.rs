//! Errors of the init systems.

use std::io;
use std::path::PathBuf;

use kit_swarm::CommandError;
use kit_system::PathError;
use thiserror::Error;

/// Reason why systemd or the supervisor does not change a unit.
#[derive(Debug, Error)]
pub enum UnitError {
    /// `systemctl` failed.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// Docker did not start, and has logged these lines.
    #[error("{0}; Docker's log ends with: {1}")]
    EngineStart(#[source] CommandError, String),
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
    /// The supervisor does not listen at this socket, or its answer is late or invalid.
    #[error("cannot reach the supervisor at {}: {}", .0.display(), .1)]
    SupervisorUnreachable(PathBuf, #[source] io::Error),
    /// The supervisor answered with this error.
    #[error("{0}")]
    SupervisorRefused(String),
}
