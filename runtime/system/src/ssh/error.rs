//! Errors of commands on other machines.

use thiserror::Error;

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
    /// This word of a command would need quotes in a shell.
    #[error("unsupported characters in {0:?}")]
    UnsupportedWord(String),
}
