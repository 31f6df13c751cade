//! Errors of `kitc host`, and of the operators and managers that use it.

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use kit_agent::InstallationError;
use kit_model::{Address, CallError, ErrorClass, HostWork, Kitc};
use kit_provider::AccessError;
use kit_swarm::{CommandError, InvalidUid, SwarmError};
use kit_system::PathError;
use kit_system::machine_program::ProgramError;
use kit_system::process::ProcessError;
use kit_system::ssh::{InvalidLogin, SshError};
use thiserror::Error;

use super::connection::ConnectionError;
use super::evict::NotEvictable;
use super::inspect::InspectError;
use super::protocol::refusal;

/// Reason why this host cannot execute a request.
#[derive(Debug, Error)]
pub(crate) enum AgentError {
    /// A refusal with its class. Any other error may end if the request is repeated.
    #[error("{1}")]
    Refused(ErrorClass, String),
    #[error("{}: {source}{}", path.display(), permission_hint(source))]
    Read { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Write(#[from] PathError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Command(#[from] CommandError),
    #[error(transparent)]
    Installation(#[from] InstallationError),
    #[error(transparent)]
    Swarm(#[from] SwarmError),
    #[error(transparent)]
    Uid(#[from] InvalidUid),
    #[error(transparent)]
    AuthorizedKeys(#[from] kit_agent::authorized_keys::KeysError),
    #[error("cannot check if the setup script runs: {0}")]
    SetupLock(#[source] io::Error),
    #[error("{0}")]
    Busy(HostWork),
    #[error("Kit is installing or stopping Docker on the host, and waits until that ends")]
    EngineChanges,
    #[error("it has no `power`")]
    NoPower,
    #[error(transparent)]
    PowerPermissions(io::Error),
    #[error("the script `power` failed: {0}")]
    PowerFailed(#[source] ProcessError),
    #[error("the script `power` did not end within {} s", .0.as_secs())]
    PowerTimeout(Duration),
}

impl From<AgentError> for CallError {
    fn from(error: AgentError) -> Self {
        match error {
            AgentError::Refused(class, why) => refusal(class, why),
            error => refusal(ErrorClass::NotYet, error),
        }
    }
}

fn permission_hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => "; use sudo",
        _ => "",
    }
}

/// Reason why an operator or a manager cannot read or change hosts.
#[derive(Debug, Error)]
pub(crate) enum HostError {
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    #[error(transparent)]
    Inspect(#[from] InspectError),
    #[error(transparent)]
    Ssh(#[from] SshError),
    #[error(transparent)]
    InvalidLogin(#[from] InvalidLogin),
    #[error(transparent)]
    OwnFiles(#[from] AgentError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    NotEvictable(#[from] NotEvictable),
    #[error(transparent)]
    Program(#[from] ProgramError),

    #[error("this host is not part of a cluster")]
    NotEnrolled,
    #[error("{0} is not a host of the cluster")]
    UnknownHost(IpAddr),
    #[error("the host of {0} is not set up; run `{apply}`", apply = Kitc::Apply)]
    NotSetUp(Address),
    #[error("the revision has no member {0}")]
    UnknownMember(Address),
    #[error("{0} has no list of hosts")]
    NoListOn(IpAddr),
    #[error("no manager has the list of hosts")]
    NoList,

    #[error("kitc is missing")]
    NoKitc,
    #[error("Kit is not installed on it")]
    NotInstalled,
    #[error("Kit has not started Docker on it")]
    NotStarted,
    #[error("{0} does not answer")]
    Silent(IpAddr),
    #[error("cannot log in as root or with sudo: {0}")]
    NoRootLogin(#[source] InspectError),

    #[error("the name of its user has unsupported characters")]
    UnsupportedUser,
    #[error("{0}: `power`: {1}")]
    InvalidPower(Address, #[source] kit_graph::ScriptError),
    /// Finding of a check of hosts or of their logins, which the operator must correct.
    #[error("{0}")]
    Check(String),
    #[error("no manager has removed its node: {0}")]
    NodeNotRemoved(#[source] Box<Self>),

    #[error("{0}: {1}")]
    OnHost(IpAddr, #[source] Box<Self>),
    #[error("{0} ({1}): {2}")]
    OnMember(Address, IpAddr, #[source] Box<Self>),
    #[error("{}", Vec::from_iter(.0.iter().map(Self::to_string)).join("; "))]
    Several(Vec<Self>),
}

impl HostError {
    /// Adds the member and the host that the error is about.
    pub(crate) fn on_member(self, address: &Address, ip: IpAddr) -> Self {
        Self::OnMember(address.clone(), ip, Box::new(self))
    }
}

impl From<HostError> for AccessError {
    fn from(error: HostError) -> Self {
        Self::other(error)
    }
}
