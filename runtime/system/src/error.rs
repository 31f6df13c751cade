//! Errors that an operator reads.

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
    pub fn new(code: &'static str, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
            causes: Vec::new(),
            help: None,
        }
    }

    /// Returns the error of a file with Kit's state that cannot be read or written.
    pub fn at_path(path: &Path, why: impl std::fmt::Display) -> Self {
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
