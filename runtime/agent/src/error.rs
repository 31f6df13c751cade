//! Errors of a machine's boot and of its daemons.

use std::fmt::Display;
use std::path::Path;

use kit_system::own_address::OwnAddressError;
use kit_system::{AnyError, OperatorError, codes};
use thiserror::Error;

/// The part of a boot that failed. `kitc explain` describes each by its code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ErrorKind {
    BadDocument,
    NoVolume,
    WrongVolume,
    DataNotOnVolume,
    SetupFailed,
    EngineStaysOff,
    EngineNotStarted,
    TicketRefused,
    NotInSwarm,
    ControllerNotStarted,
    NotAManager,
    NoManagerAnswers,
    ProviderNotServed,
    ProviderSilent,
    BackupFailed,
    BadBackup,
    File,
}

impl ErrorKind {
    pub(crate) const fn code(self) -> &'static str {
        match self {
            Self::BadDocument => codes::BAD_BOOT_DOCUMENT,
            Self::NoVolume => codes::NO_VOLUME,
            Self::WrongVolume => codes::WRONG_VOLUME,
            Self::DataNotOnVolume => codes::DATA_NOT_ON_VOLUME,
            Self::SetupFailed => codes::SETUP_FAILED,
            Self::EngineStaysOff => codes::ENGINE_STAYS_OFF,
            Self::EngineNotStarted => codes::ENGINE_NOT_STARTED,
            Self::TicketRefused => codes::TICKET_REFUSED,
            Self::NotInSwarm => codes::NOT_IN_SWARM,
            Self::ControllerNotStarted => codes::REPLICA_NOT_STARTED,
            Self::NotAManager => codes::NOT_A_MANAGER,
            Self::NoManagerAnswers => codes::NO_MANAGER_ANSWERS,
            Self::ProviderNotServed => codes::PROVIDER_NOT_SERVED,
            Self::ProviderSilent => codes::PROVIDER_FAILED,
            Self::BackupFailed => codes::BACKUP_FAILED,
            Self::BadBackup => codes::BAD_BACKUP,
            Self::File => codes::STATE_UNREADABLE,
        }
    }
}

/// Reason why a machine does not boot, or why one of its daemons ends.
#[derive(Debug, Error)]
#[error("{message}")]
pub struct BootError {
    pub(crate) kind: ErrorKind,
    /// The complete text, including that of the source: managers get only this.
    pub(crate) message: String,
    /// The suggested fix.
    pub(crate) help: Option<String>,
    #[source]
    source: Option<AnyError>,
}

impl BootError {
    pub(crate) fn new(kind: ErrorKind, message: impl Display) -> Self {
        Self {
            kind,
            message: message.to_string(),
            help: None,
            source: None,
        }
    }

    pub(crate) fn with_help(mut self, help: impl Into<String>) -> Self {
        self.help = Some(help.into());
        self
    }

    fn from_source(kind: ErrorKind, source: AnyError) -> Self {
        let mut error = Self::new(kind, &source);
        error.source = Some(source);
        error
    }
}

impl From<OwnAddressError> for BootError {
    fn from(error: OwnAddressError) -> Self {
        Self::from_source(ErrorKind::NotInSwarm, error.into())
    }
}

impl From<BootError> for OperatorError {
    fn from(error: BootError) -> Self {
        let help = error.help.clone();
        let mut converted = Self::from_source(error.kind.code(), error);
        converted.help = help;
        converted
    }
}

/// Makes the error of a result the source of a [`BootError`].
pub(crate) trait ResultExt<T>: Sized {
    /// Keeps the error's message.
    fn with_kind(self, kind: ErrorKind) -> Result<T, BootError>;

    /// Gives the error the message `WHAT: ERROR`.
    fn context(self, kind: ErrorKind, what: impl Display) -> Result<T, BootError> {
        self.with_kind(kind).map_err(|error| BootError {
            message: format!("{what}: {error}"),
            ..error
        })
    }

    /// Names the file that cannot be read or written.
    fn at_path(self, path: &Path) -> Result<T, BootError> {
        self.context(ErrorKind::File, path.display())
    }
}

impl<T, E: Into<AnyError>> ResultExt<T> for Result<T, E> {
    fn with_kind(self, kind: ErrorKind) -> Result<T, BootError> {
        self.map_err(|error| BootError::from_source(kind, error.into()))
    }
}
