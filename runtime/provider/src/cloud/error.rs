//! Errors of requests to a cloud.

use kit_model::{CallError, ErrorClass, Outcome, ProviderError};
use kit_system::root_cause;
use thiserror::Error;

type Source = Box<dyn std::error::Error + Send + Sync>;

/// Error of a request to a cloud.
#[derive(Debug, Error)]
pub enum CloudError {
    /// The cloud refused it. Its class decides about a repetition.
    #[error("{}", .0.message)]
    Refused(CallError),
    /// The object that it names does not exist.
    #[error("{0}")]
    NotFound(String),
    /// It was not sent, because no connection could be opened.
    #[error(transparent)]
    Unreachable(Source),
    /// It has no clear answer, and may have taken effect.
    #[error(transparent)]
    Unknown(Source),
    /// It was not sent, because the lease has ended, or a request before it has failed.
    #[error("{0}")]
    NotSent(String),
    /// A command on a machine has failed, with this line of its error output.
    #[error("{0}")]
    CommandFailed(String),
}

/// A request that failed on its way.
#[derive(Debug, Error)]
#[error("{context}: {}", root_cause(source.as_ref()))]
struct TransportError {
    context: String,
    source: Source,
}

impl CloudError {
    /// Returns a refusal. `code` is one word, such as `NameInUse`.
    pub fn refused(class: ErrorClass, code: &str, message: impl Into<String>) -> Self {
        Self::Refused(CallError {
            class,
            code: code.to_owned(),
            message: message.into(),
        })
    }

    /// Returns a refusal of the class [`ErrorClass::Fatal`].
    pub fn fatal(code: &str, message: impl Into<String>) -> Self {
        Self::refused(ErrorClass::Fatal, code, message)
    }

    /// Returns the refusal of a file that does not fit the cloud.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::fatal("InvalidField", message)
    }

    /// Returns the error with `context` before its message, if the cloud has answered.
    #[must_use]
    pub fn about(mut self, context: &str) -> Self {
        if let Self::Refused(CallError { message, .. }) | Self::NotFound(message) = &mut self {
            *message = format!("{context}: {message}");
        }
        self
    }

    /// Returns a refusal of the class [`ErrorClass::NotYet`].
    pub fn not_yet(code: &str, message: impl Into<String>) -> Self {
        Self::refused(ErrorClass::NotYet, code, message)
    }

    /// Returns a refusal of the class [`ErrorClass::Conflict`].
    pub fn conflict(code: &str, message: impl Into<String>) -> Self {
        Self::refused(ErrorClass::Conflict, code, message)
    }

    /// Returns the error of a request that may have taken effect.
    pub fn unknown(source: impl Into<Source>) -> Self {
        Self::Unknown(source.into())
    }

    /// Returns the error of a request to `server` that has failed on its way.
    pub fn in_transport(server: &str, may_be_sent: bool, source: impl Into<Source>) -> Self {
        let source = source.into();
        if may_be_sent {
            let context = format!("{server} did not answer");
            return Self::unknown(TransportError { context, source });
        }
        let context = format!("cannot connect to {server}");
        Self::Unreachable(TransportError { context, source }.into())
    }

    /// Returns the error of a command that has failed with this error output.
    #[must_use]
    pub fn command_failed(error_output: &[u8]) -> Self {
        let output = String::from_utf8_lossy(error_output);
        let line = output.lines().map(str::trim).find(|line| !line.is_empty());
        let line = line.unwrap_or("the command failed without an error message");
        Self::CommandFailed(line.to_owned())
    }

    pub(super) fn unsupported(feature: &str) -> Self {
        let message = format!("the provider does not support {feature}");
        Self::fatal("Unsupported", message)
    }

    /// True for a refusal that only a person or another request can end.
    pub(super) const fn is_lasting(&self) -> bool {
        matches!(self, Self::Refused(error) if matches!(error.class, ErrorClass::Fatal | ErrorClass::Conflict))
    }
}

impl From<CloudError> for Outcome {
    fn from(error: CloudError) -> Self {
        let not_yet = |code: &str| {
            Self::Refused(CallError {
                class: ErrorClass::NotYet,
                code: code.to_owned(),
                message: error.to_string(),
            })
        };
        match error {
            CloudError::Refused(error) => Self::Refused(error),
            // Another process has deleted it since the listing.
            CloudError::NotFound(_) => not_yet("NotFound"),
            CloudError::Unreachable(_) => not_yet("Unreachable"),
            CloudError::NotSent(why) => Self::NotSent(why),
            CloudError::Unknown(_) | CloudError::CommandFailed(_) => {
                Self::Unknown(error.to_string())
            }
        }
    }
}

impl From<CloudError> for ProviderError {
    fn from(error: CloudError) -> Self {
        match error {
            CloudError::Refused(error) => Self {
                is_permanent: error.class == ErrorClass::Fatal,
                code: error.code,
                message: error.message,
            },
            error => Self::new("", error.to_string()),
        }
    }
}

impl From<ProviderError> for CloudError {
    fn from(error: ProviderError) -> Self {
        match error.is_permanent {
            true => Self::fatal(&error.code, error.message),
            false => Self::not_yet(&error.code, error.message),
        }
    }
}
