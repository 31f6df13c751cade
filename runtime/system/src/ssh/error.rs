//! Errors of commands on other machines.

use thiserror::Error;
use tokio::task::JoinError;

use crate::PathError;
use crate::process::ProcessError;

/// Error of a command that ssh runs on another machine.
#[derive(Debug, Error)]
pub enum SshError {
    /// ssh or the command failed.
    #[error(transparent)]
    Process(#[from] ProcessError),
    /// The file to send cannot be opened.
    #[error(transparent)]
    LocalFile(#[from] PathError),
    /// There is no login to try.
    #[error("no running machine has a login")]
    NoLogin,
    /// The task that asks the provider for logins panicked or was cancelled.
    #[error(transparent)]
    Search(#[from] JoinError),
    /// This path would need quotes in a shell.
    #[error("cannot read {0:?}: unsupported characters in the path")]
    UnsupportedPath(String),
    /// The file at this path on the other machine cannot be read.
    #[error("cannot read {0}: {1}")]
    RemoteFile(String, #[source] ProcessError),
}
