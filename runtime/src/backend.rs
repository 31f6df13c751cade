//! Backend of a cluster: its provider, and the connections to its machines.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use kit_graph::{ClusterKey, Secrets};
use kit_model::{Address, Now, Policy, Provider};

use crate::controller::Context;
use crate::error::OperatorError;
use crate::operator::{Progress, Revision};
use crate::ssh_tunnel::SshLogin;

/// Access to one cluster.
#[async_trait]
pub trait ClusterBackend: Send + Sync {
    /// Returns the cluster's name.
    fn cluster(&self) -> &str;

    /// Returns the provider, as used by the operator's process.
    fn provider(&self) -> Arc<dyn Provider>;

    /// Returns the context of `member`: where its controller runs, and how to reach the Swarm and the store through it.
    fn context_of(&self, member: &Address) -> Context;

    /// Returns the limits for this cluster's controllers.
    fn policy(&self) -> Policy;

    /// Returns the time of the clock that leases are measured with.
    fn clock_now(&self) -> Now;

    /// Sends the first manager the revision to store when it initializes the Swarm. In real clouds, it is part of the user data.
    ///
    /// # Errors
    /// When it cannot be sent.
    async fn set_first_revision(&self, seed: &Address, revision: &Revision) -> Result<(), OperatorError>;

    /// Returns the revision to create the cluster with: `revision`, or the part of it that fits into the first machine's user data.
    ///
    /// # Errors
    /// When even that part is too large.
    fn initial_revision(&self, revision: &Revision) -> Result<Revision, OperatorError> {
        Ok(revision.clone())
    }

    /// Prepares the first requests of `kitc apply`, such as by downloading missing images.
    ///
    /// # Errors
    /// When an image cannot be downloaded.
    async fn prepare(&self, _revision: &Revision, _progress: &dyn Progress) -> Result<(), OperatorError> {
        Ok(())
    }

    /// Returns the only member that can be reached from here, or `None` if all can. The status of other controllers is then
    /// available only on their own machines.
    fn only_reachable_member(&self) -> Option<&Address> {
        None
    }

    /// Returns the time between two observations while an operator creates the cluster.
    fn poll_interval(&self) -> Duration {
        Duration::from_millis(500)
    }

    /// Returns true if only the provider can be reached from here. This is enough to create and watch a cluster; changes go
    /// through a manager.
    fn is_provider_api_only(&self) -> bool {
        false
    }

    /// Finds a manager through the provider, and returns the access through it. None if no manager runs, or if this backend reaches the
    /// Swarm itself.
    ///
    /// # Errors
    /// When the provider or none of the running managers answers.
    async fn connect(&self) -> Result<Option<Arc<dyn ClusterBackend>>, OperatorError> {
        Ok(None)
    }

    /// Returns the login to the manager that [`Self::connect`] found.
    fn found_login(&self) -> Option<SshLogin> {
        None
    }

    /// Returns true if the controller of `member` can run in this process.
    fn hosts(&self, member: &Address) -> bool {
        self.only_reachable_member().is_none_or(|only| only == member)
    }

    /// Returns true if some controllers write their status on other machines.
    fn has_remote_controllers(&self) -> bool {
        self.only_reachable_member().is_some()
    }

    /// Reads the file `name` of `member`'s controller on another machine. Returns `None` if it does not exist or cannot be
    /// accessed.
    ///
    /// # Errors
    /// When it cannot be read, with the reason.
    async fn remote_file(&self, _member: &Address, _name: &str) -> Result<Option<Vec<u8>>, String> {
        Ok(None)
    }

    /// Runs `kitc` with these arguments as root on the machine of `member` and returns its output.
    ///
    /// # Errors
    /// When commands cannot be run there, or `kitc` fails, with the reason.
    async fn run_kitc(&self, _member: &Address, _arguments: &[&str]) -> Result<Vec<u8>, String> {
        Err("kitc cannot run commands on the machines of this cluster from here".to_owned())
    }

    /// Installs the `kitc` at `program`, with this SHA-256, on the machine of `member`, and waits until its controller runs it.
    ///
    /// # Errors
    /// If that is not possible from here, or the new version does not run, with the reason.
    async fn install_kitc(&self, _member: &Address, _program: &Path, _sha256: &str) -> Result<(), String> {
        Err("the controllers of this cluster run in `kitc apply --watch`; start that again with the new version"
            .to_owned())
    }

    /// Returns the login to the host of a member. None for machines that Kit created.
    fn login(&self, _member: &Address) -> Option<SshLogin> {
        None
    }

    /// Checks that the managers that do not answer are lost for the other managers too.
    ///
    /// # Errors
    /// If only this process cannot reach one, with the reason.
    async fn check_lost_managers(&self) -> Result<(), String> {
        Ok(())
    }

    /// Stops these managers, now or as soon as they answer again, before the Swarm starts again without them.
    ///
    /// # Errors
    /// If that is not possible, with the reason.
    async fn fence(&self, _managers: &[Address]) -> Result<(), String> {
        Err("only hosts of std/ssh can be left out of a recovery".to_owned())
    }

    /// Returns true if controllers run on other machines and their files can be read.
    fn has_remote_files(&self) -> bool {
        false
    }

    /// Returns the cluster's key from its Swarm, or `None` if it is not stored there.
    ///
    /// # Errors
    /// When the Swarm does not answer.
    async fn swarm_key(&self) -> Result<Option<ClusterKey>, OperatorError> {
        Ok(None)
    }

    /// Stores the cluster's key in its Swarm, if the cluster is managed through a manager.
    ///
    /// # Errors
    /// When the Swarm does not answer, or contains another key, which makes results computed with this one invalid.
    async fn store_swarm_key(&self, _key: &ClusterKey) -> Result<(), OperatorError> {
        Ok(())
    }

    /// Sends the first manager all secrets of the cluster, by fingerprint.
    fn set_first_secrets(&self, _secrets: Secrets) {}

    /// Stores secrets in the cluster's Swarm, by fingerprint. Returns the ones in `needed` that are missing in both `secrets` and
    /// the Swarm.
    ///
    /// # Errors
    /// When the Swarm does not answer.
    async fn store_secrets(&self, _secrets: &Secrets, _needed: &[String]) -> Result<Vec<String>, OperatorError> {
        Ok(Vec::new())
    }

    /// Returns this cluster's directory on this machine.
    fn directory(&self) -> &Path;

    /// Returns the directory of `member`'s controller.
    fn member_directory(&self, member: &Address) -> PathBuf {
        self.directory().join("members").join(member.as_str())
    }
}
