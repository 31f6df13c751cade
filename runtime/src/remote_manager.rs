//! Managers as an operator's process reaches them. The connection is opened for each request, because a manager may come and go.

use std::sync::Arc;

use async_trait::async_trait;
use kit_model::{
    Address, Admission, Call, ClusterState, ClusterUid, CommitResult, IpNet, LeaderDetector, Leadership, MachineState,
    Outcome, Provider, ProviderError, RevisionId, StateStore, StateVersion, StoreError, SwarmControl, SwarmView,
    Versioned,
};
use kit_swarm::{Engine, ManagerEngine, ServiceCommands};

use crate::clock::SystemClock;
use crate::codes;
use crate::controller::{Context, Host};
use crate::error::OperatorError;

/// Machine of a member that may be a manager.
#[async_trait]
pub(crate) trait RemoteManager: Host + Clone + 'static {
    /// Returns its Docker Engine, or the reason why that cannot be reached.
    async fn manager(&self) -> Result<ManagerEngine, String>;
}

/// Returns a manager for an operator, who reads and commits. Only the machine itself stops and starts its Docker Engine.
pub(crate) fn engine(engine: Engine, uid: ClusterUid) -> Result<ManagerEngine, String> {
    let service = Arc::new(ServiceCommands::of_commands(Vec::new(), Vec::new()));
    ManagerEngine::new(engine, uid, service).map_err(|unfit| unfit.to_string())
}

/// Returns the context that reaches the Swarm through `machine`.
pub(crate) fn context(cluster: &str, provider: Arc<dyn Provider>, machine: impl RemoteManager) -> Context {
    let connected = Arc::new(Connected(machine.clone()));
    Context {
        cluster: cluster.to_owned(),
        provider,
        detector: Arc::clone(&connected) as _,
        swarm: Arc::clone(&connected) as _,
        store: connected,
        host: Arc::new(machine),
        clock: Arc::new(SystemClock),
    }
}

/// Sends a request to one manager after another until one answers. None if the Swarm is not initialized yet.
pub(crate) async fn ask_any<M: RemoteManager, T, Answer: Future<Output = Result<T, StoreError>>>(
    provider: &dyn Provider,
    cluster: &str,
    machine_of: impl Fn(&Address) -> M,
    ask: impl Fn(ManagerEngine) -> Answer,
) -> Result<Option<T>, OperatorError> {
    let silent = |error: ProviderError| OperatorError::new(codes::PROVIDER_SILENT, error.to_string());
    let Some(cluster_claim) = provider.cluster_claim(cluster).await.map_err(silent)? else { return Ok(None) };
    let inventory = provider.list(&cluster_claim.uid, &[]).await.map_err(silent)?;
    if !kit_planner::is_formed(&inventory) {
        return Ok(None);
    }
    let mut errors = Vec::new();
    // Slots are workers, which do not have the cluster state.
    let running = inventory.machines.iter().filter(|machine| machine.state == MachineState::Running);
    for member in running.map(|machine| &machine.ownership.address).filter(|address| address.slot().is_none()) {
        let asked = match machine_of(member).manager().await {
            Ok(manager) => ask(manager).await.map_err(|error| error.to_string()),
            Err(why) => Err(why),
        };
        match asked {
            Ok(answer) => return Ok(Some(answer)),
            Err(why) => errors.push(format!("{member}: {why}")),
        }
    }
    let message = format!("no manager of {cluster} answers");
    Err(OperatorError::new(codes::NO_MANAGER_ANSWERS, message).with_causes(errors))
}

/// Checks the answer of [`ManagerEngine::store_key`]. Before the Swarm is initialized, there is none.
pub(crate) fn check_key(cluster: &str, is_kept: Option<bool>) -> Result<(), OperatorError> {
    if is_kept != Some(false) {
        return Ok(());
    }
    let why = format!("the Swarm of {cluster} already has another key for its secrets");
    Err(OperatorError::new(codes::CHANGE_REFUSED, why)
        .with_help("run the command again; it then uses the key of the Swarm"))
}

/// The Swarm and its store, through one manager.
struct Connected<M>(M);

#[async_trait]
impl<M: RemoteManager> LeaderDetector for Connected<M> {
    async fn observe(&self) -> Leadership {
        match self.0.manager().await {
            Ok(manager) => manager.observe().await,
            Err(why) => Leadership::Unknown(why),
        }
    }
}

#[async_trait]
impl<M: RemoteManager> SwarmControl for Connected<M> {
    async fn nodes(&self) -> Result<SwarmView, String> {
        self.0.manager().await?.nodes().await
    }

    async fn nodes_with_tasks(&self) -> Result<SwarmView, String> {
        self.0.manager().await?.nodes_with_tasks().await
    }

    async fn overlay_pools(&self) -> Result<Vec<IpNet>, String> {
        self.0.manager().await?.overlay_pools().await
    }

    async fn send(&self, call: &Call, admission: Admission<'_>) -> Outcome {
        match self.0.manager().await {
            Ok(manager) => SwarmControl::send(&manager, call, admission).await,
            Err(why) => Outcome::NotSent(why),
        }
    }

    async fn stop_local_engine(&self) -> Result<(), String> {
        self.0.manager().await?.stop_local_engine().await
    }

    async fn start_local_engine(&self) -> Result<(), String> {
        self.0.manager().await?.start_local_engine().await
    }
}

#[async_trait]
impl<M: RemoteManager> StateStore for Connected<M> {
    async fn cluster_state(&self) -> Result<Option<Versioned<ClusterState>>, StoreError> {
        match self.0.manager().await {
            Ok(manager) => manager.cluster_state().await,
            Err(why) => Err(StoreError::Unavailable(why)),
        }
    }

    async fn create_state(&self, cluster_state: &ClusterState) -> CommitResult {
        match self.0.manager().await {
            Ok(manager) => manager.create_state(cluster_state).await,
            // Nothing was sent. The caller may try again.
            Err(why) => CommitResult::Unknown(why),
        }
    }

    async fn update_state(&self, base: StateVersion, cluster_state: &ClusterState) -> CommitResult {
        match self.0.manager().await {
            Ok(manager) => manager.update_state(base, cluster_state).await,
            Err(why) => CommitResult::Unknown(why),
        }
    }

    async fn revision(&self, revision: &RevisionId) -> Result<Arc<[u8]>, StoreError> {
        match self.0.manager().await {
            Ok(manager) => manager.revision(revision).await,
            Err(why) => Err(StoreError::Unavailable(why)),
        }
    }

    async fn put_revision(&self, revision: &RevisionId, bytes: &[u8]) -> Result<(), StoreError> {
        match self.0.manager().await {
            Ok(manager) => manager.put_revision(revision, bytes).await,
            Err(why) => Err(StoreError::Unavailable(why)),
        }
    }

    async fn revisions(&self) -> Result<Vec<RevisionId>, StoreError> {
        match self.0.manager().await {
            Ok(manager) => manager.revisions().await,
            Err(why) => Err(StoreError::Unavailable(why)),
        }
    }
}
