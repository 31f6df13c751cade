//! Errors of a command that have no position in a file.

use std::fmt::Display;

use kit_lang::Code;
use kit_system::OperatorError;

use crate::{Exit, codes};

/// Condition for which a command stopped.
#[derive(Debug)]
pub(crate) enum Failure {
    /// An error with a code that `kitc explain` describes, and the exit code of the process.
    Coded(OperatorError, Exit),
    /// Errors that were already printed as diagnostics.
    Reported,
    /// Wrong usage, which was already printed.
    Usage,
    /// Standard output is a closed pipe.
    OutputClosed,
}

impl Failure {
    /// Creates an error with exit code 1.
    pub(crate) fn new(code: impl Into<Code>, message: impl Display) -> Self {
        OperatorError::new(code.into().as_str(), message).into()
    }

    /// Creates an error with exit code 2, for arguments that contradict each other.
    pub(crate) fn wrong_usage(code: Code, message: impl Display) -> Self {
        Self::Coded(OperatorError::new(code.as_str(), message), Exit::WrongUsage)
    }

    /// Adds a suggested fix.
    #[must_use]
    pub(crate) fn with_help(self, text: impl Into<String>) -> Self {
        match self {
            Self::Coded(error, exit) => Self::Coded(error.with_help(text), exit),
            other => other,
        }
    }

    /// Adds a suggested fix if the error has this code.
    #[must_use]
    pub(crate) fn with_help_for(self, code: &str, text: impl Into<String>) -> Self {
        match &self {
            Self::Coded(error, _) if error.code == code => self.with_help(text),
            _ => self,
        }
    }

    /// Returns the exit code of the process.
    pub(crate) fn exit(&self) -> Exit {
        match self {
            Self::Coded(_, exit) => *exit,
            Self::Reported => Exit::Problem,
            Self::Usage => Exit::WrongUsage,
            Self::OutputClosed => Exit::Success,
        }
    }
}

/// Converts an error on standard output. A closed pipe is not an error.
impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        if error.kind() == std::io::ErrorKind::BrokenPipe {
            return Self::OutputClosed;
        }
        Self::new(
            codes::NOT_WRITTEN,
            format!("standard output cannot be written: {error}"),
        )
    }
}

impl From<OperatorError> for Failure {
    fn from(error: OperatorError) -> Self {
        Self::Coded(error, Exit::Problem)
    }
}

#[cfg(feature = "full")]
impl From<kit_agent::BootError> for Failure {
    fn from(error: kit_agent::BootError) -> Self {
        OperatorError::from(error).into()
    }
}
