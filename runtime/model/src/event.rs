//! Events and effects of the reconciler.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    Address, BootId, BootInstant, BootReport, Call, CallId, ClusterClaim, ClusterState, ClusterUid,
    CommitResult, Condition, EffectError, HookRun, Inventory, Leadership, Now, Outcome, RevisionId,
    Spec, StateVersion, StoreError, SwarmView, Versioned,
};

/// Number of an effect, unique for one reconciler. Its answer has the same one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EffectId(pub u64);

/// One observation of the cluster. Parts without an answer are errors, never absent.
#[derive(Debug, Clone)]
pub struct Observation {
    /// Start time.
    pub begun: Now,
    /// Leadership, as reported by the local Docker Engine.
    pub leadership: Leadership,
    /// Cluster state, or `Ok(None)` if the store has none.
    pub cluster_state: Result<Option<Versioned<Arc<ClusterState>>>, StoreError>,
    /// Machines and volumes, in a full observation.
    pub inventory: Option<Result<Arc<Inventory>, EffectError>>,
    /// Nodes of the Swarm, in a full observation.
    pub swarm: Option<Result<Arc<SwarmView>, EffectError>>,
    /// Boot reports of machines, if this is the leader.
    pub boot_reports: Vec<(Address, BootReport)>,
    /// Claim of the cluster name, in a full observation.
    pub cluster_claim: Option<ClusterClaim>,
}

/// Event for the reconciler.
#[derive(Debug, Clone, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Event {
    /// The time of [`Effect::WakeAt`], or the start of the controller.
    Tick,
    /// Answer to [`Effect::Observe`].
    Observed(EffectId, Box<Observation>),
    /// Answer to [`Effect::LoadRevision`].
    Revision(EffectId, RevisionId, Result<Arc<Spec>, EffectError>),
    /// Answer to [`Effect::CommitState`] or [`Effect::CreateState`].
    Committed(EffectId, CommitResult),
    /// Answer to [`Effect::Mutate`].
    Called(CallId, Outcome),
    /// Answer to [`Effect::StopLocalEngine`].
    EngineStopped(EffectId, Result<(), EffectError>),
    /// Answer to [`Effect::StartLocalEngine`].
    EngineStarted(EffectId, Result<(), EffectError>),
    /// Answer to [`Effect::RunHook`]: the value as the hook wrote it, or its error.
    HookAnswered(EffectId, Result<String, EffectError>),
}

/// Effect for the driver, to be executed once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Observes the cluster.
    Observe {
        id: EffectId,
        /// True to list machines and nodes too.
        full: bool,
        /// True to list the services and their tasks with the nodes.
        tasks: bool,
    },
    /// Loads a revision from the store or its cache.
    LoadRevision { id: EffectId, revision: RevisionId },
    /// Writes the first cluster state. Only the first manager does.
    CreateState {
        id: EffectId,
        cluster_state: Box<ClusterState>,
        /// Revision of the boot document, to be stored first.
        revision: RevisionId,
    },
    /// Replaces the cluster state.
    CommitState {
        id: EffectId,
        /// Version to replace.
        base: StateVersion,
        cluster_state: Box<ClusterState>,
    },
    /// Sends a request, if the lease guard still allows it.
    Mutate(Call),
    /// Stops the local Docker Engine, so that another manager becomes leader.
    StopLocalEngine { id: EffectId },
    /// Starts the local Docker Engine if it does not run, because the Swarm has no leader.
    StartLocalEngine { id: EffectId },
    /// Runs the autoscaling hook of a group. The driver always answers, at the latest after
    /// [`crate::HOOK_TIMEOUT`].
    RunHook {
        id: EffectId,
        /// The hook and its input.
        run: HookRun,
    },
    /// Logs an entry.
    Report(Report),
    /// Sends [`Event::Tick`] at this time. The latest such effect replaces earlier ones.
    WakeAt { at: BootInstant },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    /// Details.
    Debug,
    /// A change or a decision.
    Info,
    /// A problem that may need attention.
    Warn,
    /// A problem that needs an operator.
    Error,
}

/// Log entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub level: Level,
    /// Stable name of the event, such as `took-over`, `step`, `outcome` or `pending`.
    pub kind: String,
    /// Member, slot or resource.
    pub address: Option<Address>,
    pub message: String,
    /// Condition, if the entry reports one.
    pub reason: Option<Condition>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ControllerIdentity {
    /// Member on which it runs.
    pub member: Address,
    /// Current boot of the machine.
    pub boot_id: BootId,
    /// Cluster, from the boot document or the cache.
    pub uid: Option<ClusterUid>,
}
