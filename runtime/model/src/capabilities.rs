//! Optional capabilities of a [`crate::Provider`]. Callers ask the provider for one, and never test
//! its name.

use std::collections::BTreeMap;

use async_trait::async_trait;
use kit_graph::Secrets;

use crate::{Address, ClusterUid, MachineId, Node, ProviderError, Snapshot, Spec};

/// Receiver of progress messages.
pub type StepLog<'a> = &'a (dyn Fn(&str) + Send + Sync);

/// Planned change of a host that is not part of the cluster yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewHost {
    /// True if it is a node of the Swarm already, and stays that node.
    pub is_adopted: bool,
    /// True if it is a member already, and was installed again.
    pub is_reinstalled: bool,
    /// True if it is a member already, and has a new IP address.
    pub is_readdressed: bool,
    /// Description for a plan.
    pub what: String,
}

/// Result of checking the hosts of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostPlan {
    /// Hosts that are not part of the cluster yet, by member.
    pub new: BTreeMap<Address, NewHost>,
    /// Versions of Docker that the new and the changed hosts have, and that they will get.
    pub engines: Vec<(Address, crate::EngineVersion)>,
    /// Findings about the hosts and their network that do not stop the change.
    pub warnings: Vec<String>,
}

/// Price of a cluster for a month, without taxes.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, derive_more::Display)]
#[display("{}.{:02} {currency}", cents / 100, cents % 100)]
pub struct MonthlyCost {
    /// Hundredths of the currency's unit.
    pub cents: u64,
    /// Code of ISO 4217, such as `EUR`.
    pub currency: String,
}

/// Console output of machines.
#[async_trait]
pub trait Console: Send + Sync {
    /// Returns the end of a machine's output. It is empty until the machine has written some.
    async fn output(&self, machine: &MachineId) -> Result<String, ProviderError>;
}

/// Machines that exist without Kit. Kit installs itself on them, and can neither create nor delete
/// one.
#[async_trait]
pub trait Hosts: Send + Sync {
    /// Checks the hosts of `spec`, and describes what Kit does to each new one. Changes nothing.
    async fn check_hosts(&self, spec: &Spec) -> Result<HostPlan, ProviderError>;

    /// Prepares the hosts of `spec` before it is committed, so that the managers can reach them.
    /// Only operators call it. `step` gets a line for each change. Returns the members with a host
    /// that was installed again, and has lost its Swarm state.
    async fn prepare_hosts(
        &self,
        spec: &Spec,
        step: StepLog<'_>,
    ) -> Result<Vec<Address>, ProviderError>;

    /// Lets a manager answer later listings, instead of each host. They may be some seconds old, so
    /// the process must change nothing because of them.
    fn list_for_display(&self);

    /// Logs in to each host, so that later listings show what this process can reach. Otherwise the
    /// leader may answer for a worker.
    async fn connect_to_all(&self) -> Result<(), ProviderError>;

    /// Returns the manager that the operator has named with `--via`. Sends no request.
    fn named_manager(&self) -> Option<Address>;

    /// Returns the members that have the host of a manager. Sends no request.
    fn managers(&self) -> Vec<Address>;

    /// Lets this process treat the hosts of `spec` as the cluster `uid`, if no manager knows a
    /// cluster any more. Changes no host.
    async fn expect_cluster(&self, spec: &Spec, uid: &ClusterUid) -> Result<(), ProviderError>;

    /// Returns the members that still have a host, although the last call of
    /// [`Hosts::prepare_hosts`] did not have them. Sends no request.
    fn removed_hosts(&self) -> Vec<Address>;

    /// Ends the access between the cluster and the hosts of `members`, which have left the Swarm.
    /// `step` gets a line for each host.
    async fn prune_hosts(
        &self,
        members: &[Address],
        step: StepLog<'_>,
    ) -> Result<(), ProviderError>;

    /// Removes the host of a worker from the cluster without its help, and its nodes from the
    /// Swarm, although they may be ready. `nodes` are all nodes of the Swarm. The committed
    /// revision does not have `address`.
    async fn evict_host(
        &self,
        address: &Address,
        nodes: &[Node],
        step: StepLog<'_>,
    ) -> Result<(), ProviderError>;

    /// Fails if a manager that does not answer this process answers another manager: it is not
    /// lost.
    async fn confirm_lost_managers(&self) -> Result<(), ProviderError>;

    /// Stops these managers, now or as soon as they answer again, before the Swarm starts again
    /// without them.
    async fn fence_managers(&self, managers: &[Address]) -> Result<(), ProviderError>;
}

/// Snapshots of volumes. [`crate::Action::TakeSnapshot`] takes them.
#[async_trait]
pub trait Snapshots: Send + Sync {
    /// Returns the snapshots of a member's volumes, the newest first.
    async fn snapshots_of(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<Vec<Snapshot>, ProviderError>;

    /// True if the snapshots of a volume stay after its deletion.
    fn outlive_their_volume(&self) -> bool {
        true
    }
}

/// Permissions of the managers at the provider, such as an IAM role.
#[async_trait]
pub trait Permissions: Send + Sync {
    /// Adds the permissions that this version needs for the machines of `spec`. Only operators may
    /// call it. Returns the name of the changed role for a message, or none if nothing was missing.
    async fn update_permissions(&self, spec: &Spec) -> Result<Option<String>, ProviderError>;
}

/// Store that passes the secrets of a new cluster to its first manager. User data never has them.
#[async_trait]
pub trait SecretStore: Send + Sync {
    /// Returns the secrets of a cluster by fingerprint. None if the store has none.
    async fn secrets(&self, uid: &ClusterUid) -> Result<Option<Secrets>, ProviderError>;

    /// Deletes them, after the Swarm has them. It is no error if the store has none.
    async fn forget_secrets(&self, uid: &ClusterUid) -> Result<(), ProviderError>;
}
