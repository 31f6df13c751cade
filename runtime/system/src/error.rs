//! Errors that an operator reads.

use std::error::Error;
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::Serialize;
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
#[derive(Debug, Clone, PartialEq, Eq, Error, Serialize)]
#[error("{message}")]
pub struct OperatorError {
    /// The stable code.
    pub code: &'static str,
    /// The complete text for the operator, including that of the source.
    #[serde(rename = "why")]
    pub message: String,
    /// Underlying errors, such as one of each manager.
    #[serde(skip)]
    pub causes: Vec<String>,
    /// The suggested fix.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub help: Option<String>,
    #[source]
    #[serde(skip)]
    source: Option<Source>,
}

/// Error of any type, or a message.
pub type AnyError = Box<dyn Error + Send + Sync>;

/// Source of an [`OperatorError`]. Clones share it, and it is compared as its message.
#[derive(Debug, Clone, derive_more::Deref)]
#[deref(forward)]
struct Source(Arc<dyn Error + Send + Sync>);

impl PartialEq for Source {
    fn eq(&self, other: &Self) -> bool {
        self.0.to_string() == other.0.to_string()
    }
}

impl Eq for Source {}

impl OperatorError {
    /// Returns an error with one of the [`crate::codes`].
    pub fn new(code: &'static str, message: impl Display) -> Self {
        Self {
            code,
            message: message.to_string(),
            causes: Vec::new(),
            help: None,
            source: None,
        }
    }

    /// Returns an error with this source, and with its message.
    pub fn from_source(code: &'static str, source: impl Into<AnyError>) -> Self {
        let source = source.into();
        Self::new(code, &source).with_source(source)
    }

    /// Returns an error with this source, and the message `WHAT: SOURCE`.
    pub fn caused_by(code: &'static str, what: impl Display, source: impl Into<AnyError>) -> Self {
        let source = source.into();
        Self::new(code, format_args!("{what}: {source}")).with_source(source)
    }

    /// Sets the source. The message stays.
    pub fn with_source(mut self, source: impl Into<AnyError>) -> Self {
        self.source = Some(Source(source.into().into()));
        self
    }

    /// Returns the error of a file with Kit's state that cannot be read or written.
    pub fn at_path(path: &Path, source: impl Into<AnyError>) -> Self {
        Self::caused_by(codes::STATE_UNREADABLE, path.display(), source)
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

/// Makes the error of a result the source of an [`OperatorError`].
pub trait ResultExt<T> {
    /// Gives the error one of the [`crate::codes`]. Its message stays.
    fn with_code(self, code: &'static str) -> Result<T, OperatorError>;

    /// Gives the error a code, and the message `WHAT: ERROR`.
    fn context(self, code: &'static str, what: impl Display) -> Result<T, OperatorError>;

    /// Converts the error with [`OperatorError::at_path`].
    fn at_path(self, path: &Path) -> Result<T, OperatorError>;
}

impl<T, E: Into<AnyError>> ResultExt<T> for Result<T, E> {
    fn with_code(self, code: &'static str) -> Result<T, OperatorError> {
        self.map_err(|error| OperatorError::from_source(code, error))
    }

    fn context(self, code: &'static str, what: impl Display) -> Result<T, OperatorError> {
        self.map_err(|error| OperatorError::caused_by(code, what, error))
    }

    fn at_path(self, path: &Path) -> Result<T, OperatorError> {
        self.map_err(|error| OperatorError::at_path(path, error))
    }
}

/// Returns the last error in the chain of sources of `error`.
pub fn root_cause<'a>(error: &'a (dyn Error + 'static)) -> &'a dyn Error {
    error.source().map_or(error, root_cause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn context_keeps_the_source_and_shows_its_message() {
        let result: io::Result<()> = Err(io::Error::other("disk full"));
        let error = result
            .context(codes::STATE_UNREADABLE, "cannot write")
            .unwrap_err();
        assert_eq!(error.to_string(), "cannot write: disk full");
        assert!(error.source().unwrap().is::<io::Error>());
    }
}
