//! The Swarm through the machine of one member. Each request connects again, because a manager may
//! come and go.

use std::sync::Arc;

use async_trait::async_trait;
use kit_controller::Context;
use kit_model::{
    Address, Admission, AuditEntry, BootDocument, BootReport, Call, ClusterState, CommitResult,
    EffectError, Host, HostState, IpNet, LeaderDetector, Leadership, Outcome, Provider, RevisionId,
    StateStore, StateVersion, StoreError, SwarmControl, SwarmView, Versioned,
};
use kit_provider::MachineAccess;
use kit_swarm::{Engine, ManagerEngine};
use kit_system::clock::SystemClock;

use super::Connection;

/// The machine of a member that may be a manager.
pub(super) struct MemberMachine {
    cluster: String,
    member: Address,
    provider: Arc<dyn Provider>,
    /// The error is the reason why this process cannot reach it.
    machines: Result<Arc<dyn MachineAccess>, EffectError>,
}

impl MemberMachine {
    pub(super) fn new(
        connection: &Connection,
        member: &Address,
        machines: Result<Arc<dyn MachineAccess>, EffectError>,
    ) -> Self {
        Self {
            cluster: connection.cluster.clone(),
            member: member.clone(),
            provider: Arc::clone(&connection.provider),
            machines,
        }
    }

    pub(super) fn into_context(self) -> Context {
        let machine = Arc::new(self);
        Context {
            cluster: machine.cluster.clone(),
            provider: Arc::clone(&machine.provider),
            detector: Arc::clone(&machine) as _,
            swarm: Arc::clone(&machine) as _,
            store: Arc::clone(&machine) as _,
            host: machine,
            clock: Arc::new(SystemClock),
        }
    }

    /// Returns its Docker Engine. Reads the cluster's ID each time, because the name may belong to
    /// a new cluster.
    pub(super) async fn manager(&self) -> Result<ManagerEngine, EffectError> {
        let machines = self.machines.clone()?;
        let claim = self
            .provider
            .cluster_claim(&self.cluster)
            .await
            .map_err(EffectError::new)?;
        let uid = claim
            .ok_or_else(|| format!("cluster {} does not exist", self.cluster))?
            .uid;
        let engine = Engine::at(
            machines
                .engine_socket(&self.member)
                .await
                .map_err(EffectError::new)?,
        )
        .with_connect_time(machines.connect_time());
        ManagerEngine::without_service(engine, uid).map_err(EffectError::new)
    }

    async fn store(&self) -> Result<ManagerEngine, StoreError> {
        self.manager()
            .await
            .map_err(|error| StoreError::Unavailable(error.into()))
    }
}

#[async_trait]
impl Host for MemberMachine {
    async fn state(&self) -> HostState {
        match &self.machines {
            Ok(machines) => machines.state(&self.member).await,
            Err(why) => HostState::Down(why.to_string()),
        }
    }

    async fn boot_document(&self) -> Option<BootDocument> {
        None
    }

    async fn boot_reports(&self) -> Vec<(Address, BootReport)> {
        // Machines send them to the controllers.
        Vec::new()
    }
}

#[async_trait]
impl LeaderDetector for MemberMachine {
    async fn observe(&self) -> Leadership {
        match self.manager().await {
            Ok(manager) => manager.observe().await,
            Err(why) => Leadership::Unknown(why.into()),
        }
    }
}

#[async_trait]
impl SwarmControl for MemberMachine {
    async fn nodes(&self) -> Result<SwarmView, EffectError> {
        self.manager().await?.nodes().await
    }

    async fn nodes_with_tasks(&self) -> Result<SwarmView, EffectError> {
        self.manager().await?.nodes_with_tasks().await
    }

    async fn overlay_networks(&self) -> Result<Vec<kit_model::OverlayNetwork>, EffectError> {
        self.manager().await?.overlay_networks().await
    }

    async fn settings(&self) -> Result<Option<kit_model::SwarmSettings>, EffectError> {
        self.manager().await?.settings().await
    }

    async fn overlay_pools(&self) -> Result<Vec<IpNet>, EffectError> {
        self.manager().await?.overlay_pools().await
    }

    async fn send(&self, call: &Call, admission: Admission<'_>) -> Outcome {
        match self.manager().await {
            Ok(manager) => SwarmControl::send(&manager, call, admission).await,
            Err(why) => Outcome::NotSent(why.into()),
        }
    }

    async fn stop_local_engine(&self) -> Result<(), EffectError> {
        self.manager().await?.stop_local_engine().await
    }

    async fn start_local_engine(&self) -> Result<(), EffectError> {
        self.manager().await?.start_local_engine().await
    }
}

#[async_trait]
impl StateStore for MemberMachine {
    async fn cluster_state(&self) -> Result<Option<Versioned<ClusterState>>, StoreError> {
        self.store().await?.cluster_state().await
    }

    async fn create_state(&self, cluster_state: &ClusterState) -> CommitResult {
        match self.manager().await {
            Ok(manager) => manager.create_state(cluster_state).await,
            // Nothing was sent. The caller may try again.
            Err(why) => CommitResult::Unknown(why.into()),
        }
    }

    async fn update_state(&self, base: StateVersion, cluster_state: &ClusterState) -> CommitResult {
        match self.manager().await {
            Ok(manager) => manager.update_state(base, cluster_state).await,
            Err(why) => CommitResult::Unknown(why.into()),
        }
    }

    async fn revision(&self, revision: &RevisionId) -> Result<Arc<[u8]>, StoreError> {
        self.store().await?.revision(revision).await
    }

    async fn put_revision(&self, revision: &RevisionId, bytes: &[u8]) -> Result<(), StoreError> {
        self.store().await?.put_revision(revision, bytes).await
    }

    async fn revisions(&self) -> Result<Vec<RevisionId>, StoreError> {
        self.store().await?.revisions().await
    }

    async fn audit_log(&self) -> Result<Vec<AuditEntry>, StoreError> {
        self.store().await?.audit_log().await
    }

    async fn add_to_audit_log(&self, entry: &AuditEntry) -> Result<(), StoreError> {
        self.store().await?.add_to_audit_log(entry).await
    }
}
