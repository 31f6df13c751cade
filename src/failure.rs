//! Errors of a command that have no position in a file.

use std::fmt::Display;

use kit_lang::Code;
use kit_system::OperatorError;

use crate::{Exit, codes};

/// Condition for which a command stopped.
#[derive(Debug)]
pub(crate) enum Failure {
    /// An error with a code.
    Coded(CodedFailure),
    /// Errors that were already printed as diagnostics.
    Reported,
    /// Wrong usage, which was already printed.
    Usage,
    /// Standard output is a closed pipe.
    OutputClosed,
}

/// An error with a code that `kitc explain` describes.
#[derive(Debug)]
pub(crate) struct CodedFailure {
    /// Stable code.
    pub(crate) code: Code,
    /// The problem, with its values.
    pub(crate) message: String,
    /// Underlying errors, one per line.
    pub(crate) causes: Vec<String>,
    /// Suggested fix.
    pub(crate) help: Option<String>,
    /// Exit code of the process.
    pub(crate) exit: Exit,
}

impl CodedFailure {
    /// Creates an error with exit code 1.
    pub(crate) fn new(code: impl Into<Code>, message: impl Display) -> Self {
        Self {
            code: code.into(),
            message: message.to_string(),
            causes: Vec::new(),
            help: None,
            exit: Exit::Problem,
        }
    }

    /// Adds a suggested fix.
    #[must_use]
    pub(crate) fn with_help(self, text: impl Into<String>) -> Self {
        Self {
            help: Some(text.into()),
            ..self
        }
    }
}

impl Failure {
    /// Creates an error with exit code 1.
    pub(crate) fn new(code: impl Into<Code>, message: impl Display) -> Self {
        Self::Coded(CodedFailure::new(code, message))
    }

    /// Creates an error with exit code 2, for arguments that contradict each other.
    pub(crate) fn wrong_usage(code: Code, message: impl Display) -> Self {
        Self::Coded(CodedFailure {
            exit: Exit::WrongUsage,
            ..CodedFailure::new(code, message)
        })
    }

    /// Adds a suggested fix.
    #[must_use]
    pub(crate) fn with_help(self, text: impl Into<String>) -> Self {
        match self {
            Self::Coded(failure) => Self::Coded(failure.with_help(text)),
            other => other,
        }
    }

    /// Adds a suggested fix if the error has this code.
    #[must_use]
    pub(crate) fn with_help_for(self, code: &str, text: impl Into<String>) -> Self {
        match &self {
            Self::Coded(failure) if failure.code.as_str() == code => self.with_help(text),
            _ => self,
        }
    }

    /// Returns the exit code of the process.
    pub(crate) fn exit(&self) -> Exit {
        match self {
            Self::Coded(failure) => failure.exit,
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
        Self::Coded(CodedFailure {
            causes: error.causes,
            help: error.help,
            ..CodedFailure::new(error.code, error.message)
        })
    }
}
