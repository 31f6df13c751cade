//! Access to remote modules.

use std::rc::Rc;

use kit_lang::Code;
use url::Url;

/// A source of remote modules.
pub trait Remotes {
    /// Returns the module at an address. Called at most once per address and program.
    ///
    /// # Errors
    /// If the module is unavailable or does not match its hash.
    fn get(&mut self, url: &Url) -> Result<Vec<u8>, Refusal>;
}

/// Error of loading a remote module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub code: Code,
    /// The cause, for the user.
    pub message: String,
    /// The suggested fix.
    pub help: Option<String>,
    /// Position of the cause, if it is in a file such as `kit.lock`.
    pub placed: Option<Placed>,
}

/// A position in a file that is not part of the program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placed {
    /// Name of the file.
    pub name: String,
    /// Text of the file.
    pub text: Rc<str>,
    /// Byte offset.
    pub at: usize,
}

impl Refusal {
    pub(crate) fn new(code: Code, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
            help: None,
            placed: None,
        }
    }

    pub(crate) fn with_help(self, help: impl Into<String>) -> Self {
        Self {
            help: Some(help.into()),
            ..self
        }
    }
}

#[cfg(feature = "fetch")]
impl From<crate::fetch::FetchError> for Refusal {
    fn from(error: crate::fetch::FetchError) -> Self {
        Self {
            code: crate::codes::DOWNLOAD_FAILED,
            message: error.message,
            help: error.help,
            placed: None,
        }
    }
}
