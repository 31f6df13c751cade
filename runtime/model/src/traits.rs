//! Interfaces to the provider, the Docker Engine and the store. All implementations pass the tests
//! of `kit-conformance`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use ipnet::IpNet;

use crate::{
    Address, BootDocument, BootId, BootReport, Call, ClusterClaim, ClusterState, ClusterUid,
    CommitResult, Console, EffectError, Epoch, Hosts, Inventory, JoinCredentials, Leadership,
    MachineRequest, NodeContents, NodeId, Outcome, Permissions, RevisionId, SecretStore, Snapshots,
    Spec, StateVersion, StoreError, SwarmView, Versioned,
};

/// Final check of a provider before it sends a signed request. An error has the reason why the
/// request must not be sent.
pub type Admission<'a> = &'a (dyn Fn() -> Result<(), Refusal> + Send + Sync);

/// Reason why a request must not be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// This process has no lease.
    #[error("no lease")]
    NoLease,
    /// The request belongs to another lease.
    #[error("the lease of epoch {call} was replaced by epoch {open}")]
    OtherEpoch {
        /// Epoch of the request.
        call: Epoch,
        /// Epoch of the current lease.
        open: Epoch,
    },
    #[error("the lease has expired")]
    Expired,
    /// The lease is about to expire.
    #[error("the lease expires in {} ms; {} ms are needed", .left.as_millis(), .needed.as_millis())]
    TooLate { left: Duration, needed: Duration },
    /// Quorum recovery may not send this request.
    #[error("automatic quorum recovery may not send this request")]
    NotForRecovery,
}

/// Target of the `tracing` events with which a provider records each request. `KIT_TRACE` writes
/// them to a file for bug reports, so they have no secrets, user data or account IDs.
pub const TRACE_TARGET: &str = "kit::trace";

/// Error of a provider query.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{code}{}{message}", if .code.is_empty() { "" } else { ": " })]
pub struct ProviderError {
    /// Error code. Empty without an answer.
    pub code: String,
    pub message: String,
    /// True if the request fails again until a person removes the cause, such as a missing
    /// permission.
    pub is_permanent: bool,
}

impl ProviderError {
    /// Returns an error that may end by itself.
    #[must_use]
    pub fn new(code: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            code: code.into(),
            message: message.into(),
            is_permanent: false,
        }
    }

    /// Marks the error as one that a retry does not change.
    #[must_use]
    pub fn permanent(self) -> Self {
        Self {
            is_permanent: true,
            ..self
        }
    }
}

/// Provider of machines, volumes and networks.
#[async_trait]
pub trait Provider: Send + Sync {
    /// Returns the claim of a cluster name, if there is one.
    async fn cluster_claim(&self, cluster: &str) -> Result<Option<ClusterClaim>, ProviderError>;

    /// Claims a cluster name. The loser of a race gets the claim of the winner.
    async fn claim_cluster(
        &self,
        cluster: &str,
        uid: ClusterUid,
    ) -> Result<ClusterClaim, ProviderError>;

    /// Releases a cluster name, at the end of a destruction.
    async fn release_cluster(&self, cluster: &str, uid: &ClusterUid) -> Result<(), ProviderError>;

    /// Checks that machines of `spec` can be created, without creating one. Returns the first that
    /// cannot, and the reason.
    async fn check_machines(
        &self,
        _spec: &Spec,
        _machines: &[MachineRequest],
    ) -> Result<(), (Address, String)> {
        Ok(())
    }

    /// Returns warnings for the plan of `spec`, such as a permission that the caller lacks. A new
    /// cluster has no `committed` one. Changes nothing.
    async fn warnings(&self, _spec: &Spec, _committed: Option<&Spec>) -> Vec<String> {
        Vec::new()
    }

    /// Compares the existing resources and machines with `spec`. Changes nothing.
    /// [`crate::Action::CreateResource`] and [`crate::Action::ChangeMachines`] correct the differences.
    async fn differences(
        &self,
        _uid: &ClusterUid,
        _spec: &Spec,
    ) -> Result<Vec<crate::Difference>, ProviderError> {
        Ok(Vec::new())
    }

    /// Returns the price of the machines, volumes and resources of `spec`, if the provider has
    /// prices. Changes nothing.
    async fn monthly_cost(
        &self,
        _spec: &Spec,
    ) -> Result<Option<crate::MonthlyCost>, ProviderError> {
        Ok(None)
    }

    /// Returns what a person must do about an error with this code. None if it can end by itself,
    /// or is not known.
    fn remedy(&self, _code: &str) -> Option<String> {
        None
    }

    /// Returns the console output of machines, if the provider has one. Operators need it to verify
    /// host keys.
    fn console(&self) -> Option<&dyn Console> {
        None
    }

    /// Returns the operations on hosts, if the machines exist without Kit.
    fn hosts(&self) -> Option<&dyn Hosts> {
        None
    }

    /// Returns the snapshots of volumes, if the provider takes them.
    fn snapshots(&self) -> Option<&dyn Snapshots> {
        None
    }

    /// Returns the permissions of the managers, if Kit sets them at the provider.
    fn permissions(&self) -> Option<&dyn Permissions> {
        None
    }

    /// Returns the store from which the first manager reads the cluster's secrets. Without one,
    /// they are in a file on its machine.
    fn secret_store(&self) -> Option<&dyn SecretStore> {
        None
    }

    /// Returns how often it may be listed now, if it limits requests. Sends no request.
    fn listing_pace(&self) -> crate::ListingPace {
        crate::ListingPace::default()
    }

    /// Changes the time between a shutdown and the power cut, if Kit cuts the power. The
    /// conformance tests need it: a machine that has just started ignores a shutdown.
    fn set_shutdown_timeout(&self, _timeout: std::time::Duration) {}

    /// Lists all resources with the tags of `uid`, and unmanaged resources at `ips`.
    async fn list(
        &self,
        uid: &ClusterUid,
        ips: &[std::net::IpAddr],
    ) -> Result<Inventory, ProviderError>;

    /// Sends a request once. `admission` is the last check before that.
    async fn send(&self, uid: &ClusterUid, call: &Call, admission: Admission<'_>) -> Outcome;

    /// Removes a declared resource, in a destruction.
    async fn remove_resource(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<(), ProviderError>;

    /// Removes a volume that an operator named. Controllers never do.
    async fn remove_volume(
        &self,
        uid: &ClusterUid,
        volume: &crate::VolumeId,
    ) -> Result<(), ProviderError>;
}

/// Machine of a controller. Simulated machines exist only in the state of the simulated cloud.
#[async_trait]
pub trait Host: Send + Sync {
    async fn state(&self) -> HostState;

    /// Returns its boot document. None if Kit did not create the machine.
    async fn boot_document(&self) -> Option<BootDocument>;

    /// Returns the boot reports of other machines that this machine has received.
    async fn boot_reports(&self) -> Vec<(Address, BootReport)>;

    /// Returns the last contents that nodes have reported to this machine.
    fn node_contents(&self) -> BTreeMap<NodeId, NodeContents> {
        BTreeMap::new()
    }

    /// Returns the recent reports of nodes about their traffic. `None` if this machine gets none.
    fn traffic_reports(&self) -> Option<BTreeMap<NodeId, crate::TrafficReport>> {
        None
    }

    /// Sets the orders with which it answers those reports. `None` unless it acts as the leader.
    fn set_traffic_plan(&self, _plan: Option<&crate::TrafficPlan>) {}

    /// Returns [`crate::SwarmView::transfers`].
    fn transfer_reports(&self) -> BTreeMap<NodeId, crate::TransferReport> {
        BTreeMap::new()
    }
}

/// State of a controller's machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HostState {
    /// It is running, with this boot ID.
    Running(BootId),
    /// It is suspended, and continues later in the same boot.
    Frozen,
    /// It is not running, for this reason.
    Down(String),
}

/// Detects the Swarm leader through the local Docker Engine.
#[async_trait]
pub trait LeaderDetector: Send + Sync {
    /// Returns the current leadership. Errors are part of the result.
    async fn observe(&self) -> Leadership;
}

/// Controls the Swarm through the local Docker Engine.
#[async_trait]
pub trait SwarmControl: Send + Sync {
    /// Returns all nodes. It need not read their tasks.
    async fn nodes(&self) -> Result<SwarmView, EffectError>;

    /// Returns all nodes, and all services with their tasks. If only the tasks cannot be read,
    /// [`SwarmView::workload`] has the error. The default is for implementations whose
    /// [`Self::nodes`] has them.
    async fn nodes_with_tasks(&self) -> Result<SwarmView, EffectError> {
        self.nodes().await
    }

    /// Returns the address pools of overlay networks. Empty if they are not known.
    async fn overlay_pools(&self) -> Result<Vec<IpNet>, EffectError>;

    /// Returns the settings of `docker swarm init`. A simulated Swarm has none.
    async fn settings(&self) -> Result<Option<crate::SwarmSettings>, EffectError> {
        Ok(None)
    }

    /// Sets the `options` that have a value, as `docker swarm update` does. Only for a Swarm that has
    /// [`Self::settings`].
    async fn set_options(&self, _options: crate::SwarmOptions) -> Result<(), EffectError> {
        Ok(())
    }

    /// Returns the overlay networks. A simulated Swarm has none.
    async fn overlay_networks(&self) -> Result<Vec<crate::OverlayNetwork>, EffectError> {
        Ok(Vec::new())
    }

    /// Sends a request for which [`crate::Action::is_for_swarm`] is true.
    async fn send(&self, call: &Call, admission: Admission<'_>) -> Outcome;

    /// Stops the local Docker Engine.
    async fn stop_local_engine(&self) -> Result<(), EffectError>;

    /// Starts the local Docker Engine. No error if it runs.
    async fn start_local_engine(&self) -> Result<(), EffectError>;

    /// Returns the join ticket and the pinned managers for a boot document. It is the same until
    /// the CA of the Swarm changes. `None` for machines that do not join.
    async fn join_credentials(
        &self,
        _boot: &BootDocument,
    ) -> Result<Option<JoinCredentials>, EffectError> {
        Ok(None)
    }
}

/// Store of the cluster state and the revisions.
///
/// - An update names the version that it replaces, and is refused if that is not the current one.
/// - Versions never repeat. The cluster state is never deleted, and a revision never changes.
/// - After [`CommitResult::Committed`], every later read through the same leader returns the new
///   state.
/// - After [`CommitResult::Unknown`], the write may be committed now, later or never.
#[async_trait]
pub trait StateStore: Send + Sync {
    /// Reads the cluster state.
    async fn cluster_state(&self) -> Result<Option<Versioned<ClusterState>>, StoreError>;

    /// Writes the first cluster state. [`CommitResult::Stale`] if there is one.
    async fn create_state(&self, cluster_state: &ClusterState) -> CommitResult;

    /// Replaces version `base` of the cluster state.
    async fn update_state(&self, base: StateVersion, cluster_state: &ClusterState) -> CommitResult;

    /// Reads a revision.
    async fn revision(&self, revision: &RevisionId) -> Result<Arc<[u8]>, StoreError>;

    /// Stores a revision. Storing it again is no error.
    async fn put_revision(&self, revision: &RevisionId, bytes: &[u8]) -> Result<(), StoreError>;

    /// Lists the stored revisions in order of ID.
    async fn revisions(&self) -> Result<Vec<RevisionId>, StoreError>;

    /// Reads the last commands of operators, the newest first. Only a real Swarm keeps them.
    async fn audit_log(&self) -> Result<Vec<AuditEntry>, StoreError> {
        Ok(Vec::new())
    }

    /// Adds a command to that log, and drops the oldest one of a full log.
    async fn add_to_audit_log(&self, _entry: &AuditEntry) -> Result<(), StoreError> {
        Ok(())
    }
}

/// Command with which an operator has changed the cluster. It is information only: everyone with
/// access to a manager's Docker can edit it.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct AuditEntry {
    /// User and host of the operator.
    pub by: String,
    #[serde(rename = "at_wall_ms")]
    pub at: crate::Timestamp,
    /// The command line, without the values of parameters.
    pub command: String,
}
