//! Parts of a provider that only an operator's computer needs.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use kit_graph::{SecretText, Secrets};
use kit_model::{Address, MachineId, MachineRequest, Provider, ProviderError, StepLog};
use kit_system::OperatorError;
use kit_system::machine::controller_file_path;
use kit_system::machine_program::ProgramError;
use kit_system::process::{ProcessError, RootCommand};
use kit_system::ssh::{SshError, SshLogin};
use serde::{Deserialize, Serialize};

use crate::user_data::UserDataError;
use crate::{CloudError, Revision};

/// A provider on an operator's computer.
#[derive(Clone)]
pub struct OperatorProvider {
    /// The same interface as on a manager, with the operator's credentials.
    pub provider: Arc<dyn Provider>,
    /// Creation of a new cluster.
    pub bootstrap: Arc<dyn Bootstrap>,
    /// None for a cloud: the operator then logs in over SSH, with the host keys from
    /// [`Provider::console`] or from the listing.
    pub machines: Option<Arc<dyn MachineAccess>>,
}

/// Input of the first manager, which has no Swarm to read it from. The operator calls the methods
/// in this order, and may repeat them.
#[async_trait]
pub trait Bootstrap: Send + Sync {
    /// Sets all secrets of the cluster, by fingerprint.
    fn set_secrets(&self, secrets: Secrets);

    /// Checks that the provider accepts new credentials of the managers. Wrong ones would stop all
    /// repairs.
    async fn check_credentials(&self, _secret: &SecretText) -> Result<(), ProviderError> {
        Ok(())
    }

    /// Returns those secrets, if the operator must send them to the first manager.
    fn first_secrets(&self) -> Option<Secrets> {
        None
    }

    /// Checks that the canonical bytes of a `revision` fit into the request for the first manager.
    ///
    /// # Errors
    /// If they do not. The cluster then starts with only its managers, and a commit adds the rest.
    fn check_size(&self, _seed: &MachineRequest, _revision: &[u8]) -> Result<(), UserDataError> {
        Ok(())
    }

    /// Sets the revision that the first manager stores, before the cluster's name is claimed.
    /// `step` gets a line for slow work, such as a download.
    async fn prepare(&self, revision: &Revision, step: StepLog<'_>) -> Result<(), OperatorError>;

    /// Creates what the first manager needs from the claim, such as its permissions. It is not
    /// called once the Swarm is initialized.
    async fn finish_claim(&self, _revision: &Revision) -> Result<(), OperatorError> {
        Ok(())
    }

    /// True if the operator must send managers `kitc` and the first secrets through the provider's
    /// own [`Transport`].
    fn is_supplied_through_api(&self) -> bool {
        false
    }
}

/// Commands of an operator's computer for one machine. Each is a program with its first arguments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shell {
    /// Runs the following arguments as root, with standard input.
    pub exec: Vec<String>,
    /// The same on a terminal.
    pub terminal: Vec<String>,
    /// Prints the machine's log, and takes `-n LINES` and `-f`. None if `journalctl` has it.
    pub logs: Option<Vec<String>>,
    /// Variables with which Ansible connects.
    pub ansible: Vec<(&'static str, String)>,
}

/// Reason why an operator cannot reach a machine. Its message ends a sentence about the member.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// The member has no machine that can answer, or its answer is an error.
    #[error("{0}")]
    Unavailable(String),
    /// The cloud does not answer, or a command has failed.
    #[error(transparent)]
    Cloud(#[from] CloudError),
    /// The provider does not answer.
    #[error(transparent)]
    Provider(#[from] ProviderError),
    /// A file or a socket of this computer cannot be used.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// ssh or its command has failed.
    #[error(transparent)]
    Ssh(#[from] SshError),
    /// This computer has no `kitc` for the machine.
    #[error(transparent)]
    Program(#[from] ProgramError),
    /// `kitc` has run on the machine, and has failed.
    #[error(transparent)]
    Kitc(KitcError),
    /// The file at this path on the machine cannot be read.
    #[error("cannot read {}: {}", .0.escape_debug(), .1)]
    File(String, #[source] Box<Self>),
    /// Docker has answered that the Swarm has no leader.
    #[error("{0}")]
    NoLeader(String),
    /// Any other error.
    #[error(transparent)]
    Other(Box<dyn std::error::Error + Send + Sync>),
}

/// Error of `kitc boot --format json` in a mode that operators run: one line of its error output.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct KitcError {
    /// The code for `kitc explain`.
    pub code: String,
    pub message: String,
}

impl AccessError {
    /// Decodes the [`KitcError`] of a failed command. Other errors stay as they are, also the text
    /// that an older `kitc` prints.
    #[must_use]
    pub fn of_kitc(self) -> Self {
        match &self {
            Self::Ssh(SshError::Process(ProcessError::Failed(line)))
            | Self::Cloud(CloudError::CommandFailed(line)) => {
                serde_json::from_str(line).map_or(self, Self::Kitc)
            }
            _ => self,
        }
    }

    /// Wraps an error that has no variant of its own.
    pub fn other(error: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self::Other(Box::new(error))
    }
}

impl From<String> for AccessError {
    fn from(why: String) -> Self {
        Self::Unavailable(why)
    }
}

impl From<&str> for AccessError {
    fn from(why: &str) -> Self {
        Self::Unavailable(why.to_owned())
    }
}

/// Runs commands on the machines of one cluster.
#[async_trait]
pub trait Transport: Send + Sync {
    /// Runs a command on the machine of `member`, and returns its standard output. Without such a
    /// machine, the error is [`AccessError::Unavailable`].
    async fn run(&self, member: &Address, command: RootCommand<'_>)
    -> Result<Vec<u8>, AccessError>;

    /// Reads the file `name` of the member's controller. None if it or the machine does not exist.
    async fn controller_file(
        &self,
        member: &Address,
        name: &str,
    ) -> Result<Option<Vec<u8>>, AccessError> {
        let path = controller_file_path(member, name);
        match self.run(member, RootCommand::read_file(&path)).await {
            Ok(bytes) => Ok(Some(bytes).filter(|bytes| !bytes.is_empty())),
            Err(AccessError::Unavailable(_)) => Ok(None),
            Err(error) => Err(AccessError::File(path, Box::new(error))),
        }
    }
}

/// A provider's own transport, which also leads to the Docker Engine of each manager.
#[async_trait]
pub trait MachineAccess: Transport {
    /// Checks that the machine of `member` runs.
    async fn check_running(&self, member: &Address) -> Result<(), AccessError>;

    /// Returns a socket on this computer that leads to the Docker Engine of `member`.
    async fn engine_socket(&self, member: &Address) -> Result<PathBuf, AccessError>;

    /// Returns the time that each connection to that socket may need, if that is long.
    fn connect_time(&self) -> std::time::Duration {
        std::time::Duration::ZERO
    }

    /// Returns the commands with which a person reaches each machine without SSH.
    async fn shells(&self) -> Result<BTreeMap<MachineId, Shell>, AccessError> {
        Ok(BTreeMap::new())
    }

    /// Returns the operator's login to the machine, if it has an SSH server.
    fn login(&self, _member: &Address) -> Option<SshLogin> {
        None
    }

    /// Returns the machines that the operator's own settings name. None if only a listing has them.
    fn configured_machines(&self) -> Option<Vec<KnownMachine>> {
        None
    }

    /// Returns by how many milliseconds the managers' clocks are ahead of this computer's.
    fn clock_ahead_ms(&self) -> i64 {
        0
    }
}

/// A machine as the operator's file or the provider describes it, and not the machine itself.
#[derive(Debug, Clone)]
pub struct KnownMachine {
    pub member: Address,
    pub is_manager: bool,
    /// The hosts by which `ssh` may reach it: IP addresses, names, or its ID.
    pub hosts: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_of_kitc_is_decoded_on_each_route() {
        let line = r#"{"code":"KIT8057","message":"no state"}"#;
        let over_ssh = SshError::from(ProcessError::Failed(line.to_owned()));
        let in_cloud = CloudError::command_failed(line.as_bytes());
        for error in [over_ssh.into(), in_cloud.into()].map(AccessError::of_kitc) {
            assert!(matches!(&error, AccessError::Kitc(error) if error.code == "KIT8057"));
            assert_eq!(error.to_string(), "no state");
        }
    }

    #[test]
    fn text_of_an_older_kitc_stays() {
        let line = "error[KIT8057]: no state";
        let error = AccessError::from(CloudError::command_failed(line.as_bytes()));
        assert_eq!(error.of_kitc().to_string(), line);
    }
}
