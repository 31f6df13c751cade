//! Errors that an operator reads.

use std::error::Error;
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;

use crate::codes;

/// I/O error with the path of its file or directory.
#[derive(Debug, Error)]
#[error("{}: {source}", path.display())]
pub struct PathError {
    path: PathBuf,
    source: io::Error,
}

impl PathError {
    /// Returns a function for `map_err` that adds `path` to an error.
    pub fn at(path: &Path) -> impl Fn(io::Error) -> Self + Copy {
        move |source| Self {
            path: path.to_owned(),
            source,
        }
    }
}

/// Error with a stable code, which `kitc explain` describes.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{message}")]
pub struct OperatorError {
    /// The stable code.
    pub code: &'static str,
    pub message: String,
    /// Underlying errors, such as one of each manager.
    pub causes: Vec<String>,
    /// The suggested fix.
    pub help: Option<String>,
}

impl OperatorError {
    /// Returns an error with one of the [`crate::codes`].
    pub fn new(code: &'static str, message: impl Display) -> Self {
        Self {
            code,
            message: message.to_string(),
            causes: Vec::new(),
            help: None,
        }
    }

    /// Returns the error of a file with Kit's state that cannot be read or written.
    pub fn at_path(path: &Path, why: impl Display) -> Self {
        Self::new(
            codes::STATE_UNREADABLE,
            format!("{}: {why}", path.display()),
        )
    }

    /// Sets the suggested fix.
    pub fn with_help(mut self, help: impl Into<String>) -> Self {
        self.help = Some(help.into());
        self
    }

    /// Replaces the message.
    pub fn about(self, message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            ..self
        }
    }

    /// Sets the underlying errors.
    pub fn with_causes(mut self, causes: Vec<String>) -> Self {
        self.causes = causes;
        self
    }

    /// Returns the message with the underlying errors in one line.
    #[must_use]
    pub fn in_one_line(&self) -> String {
        if self.causes.is_empty() {
            return self.message.clone();
        }
        format!("{} ({})", self.message, self.causes.join("; "))
    }
}

/// Converts the error of a result to an [`OperatorError`].
pub trait ResultExt<T> {
    /// Gives the error one of the [`crate::codes`]. Its message stays.
    fn with_code(self, code: &'static str) -> Result<T, OperatorError>;

    /// Gives the error a code, and the message `WHAT: ERROR`.
    fn context(self, code: &'static str, what: impl Display) -> Result<T, OperatorError>;

    /// Converts the error with [`OperatorError::at_path`].
    fn at_path(self, path: &Path) -> Result<T, OperatorError>;
}

impl<T, E: Display> ResultExt<T> for Result<T, E> {
    fn with_code(self, code: &'static str) -> Result<T, OperatorError> {
        self.map_err(|error| OperatorError::new(code, error))
    }

    fn context(self, code: &'static str, what: impl Display) -> Result<T, OperatorError> {
        self.map_err(|error| OperatorError::new(code, format!("{what}: {error}")))
    }

    fn at_path(self, path: &Path) -> Result<T, OperatorError> {
        self.map_err(|error| OperatorError::at_path(path, error))
    }
}

/// Returns the last error in the chain of sources of `error`.
pub fn root_cause<'a>(error: &'a (dyn Error + 'static)) -> &'a dyn Error {
    error.source().map_or(error, root_cause)
}
