//! State machine of one controller: observe, plan, commit the cluster state, send requests. Events
//! go in, effects come out.

mod commit;
mod hooks;
pub(crate) mod lease_guard;
mod observation;
mod quorum_recovery;
mod reports;
pub(crate) mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Address, BlockedCondition, BootInstant, Call, CallId, ClusterState, CommitResult,
    ControllerIdentity, Effect, EffectError, EffectId, Epoch, Event, Inventory, Level, Machine,
    Now, Outcome, Plan, Policy, RevisionId, Spec, StateVersion, Step, SwarmView, Versioned,
};

use crate::observation::members::Specs;
use crate::reconcile_state::ReconcileState;
use crate::reconcile_state::pace::RequestPace;
use crate::reconciler::lease_guard::LeaseGuard;
use crate::reconciler::quorum_recovery::QuorumLoss;
use crate::reconciler::reports::report;
use crate::reconciler::status::ControllerRole;

/// State machine of one controller.
#[derive(Debug, Clone, Default)]
pub struct Reconciler {
    identity: ControllerIdentity,
    policy: Policy,
    /// Revision of the boot document, if this is the first manager.
    first_revision: Option<RevisionId>,
    last_effect: u64,
    last_call: u64,
    last_state: Option<SeenState>,
    specs: Specs,
    /// Version of the cluster state whose revisions are all loaded.
    loaded_for: Option<StateVersion>,
    loading: BTreeMap<EffectId, RevisionId>,
    /// A revision that could not be loaded, the error, and the time of the next attempt.
    unloadable: Option<(RevisionId, String, BootInstant)>,
    reconcile_state: Option<ReconcileState>,
    observing: Option<Pending>,
    writing: Option<PendingWrite>,
    requests: Option<SentRequests>,
    hooks: BTreeMap<EffectId, hooks::RunningHook>,
    lease_guard: LeaseGuard,
    /// True while the local Docker Engine reports itself as leader.
    leads: bool,
    /// True while the plans need the Swarm's tasks.
    reads_tasks: bool,
    /// End of the time in which an earlier quorum recovery may still send requests.
    recovery_until: BootInstant,
    quorum_loss: QuorumLoss,
    /// Time of the last write or answer. Earlier observations may lack its effect.
    settled_at: BootInstant,
    next_observation_at: BootInstant,
    /// Time until which an observation like the last one changes nothing.
    idle_until: BootInstant,
    stopping_engine: Option<Pending>,
    unknown_writes: u32,
    /// Highest epoch of a write without an answer. It is never used again.
    tried_epoch: Epoch,
    role: ControllerRole,
    last: LastRun,
    /// Terminated managers, until a new machine is listed. Providers forget them.
    dead: BTreeMap<Address, Machine>,
    engine_started_at: Option<BootInstant>,
    reported: BTreeSet<(Option<Address>, &'static str, bool)>,
}

/// A version of the cluster state, and the time when this controller first read it.
#[derive(Debug, Clone)]
struct SeenState {
    state: Versioned<Arc<ClusterState>>,
    first_seen_at: BootInstant,
}

/// An effect without an answer.
#[derive(Debug, Clone, Copy)]
struct Pending {
    id: EffectId,
    started_at: BootInstant,
}

/// A write of the cluster state without an answer.
#[derive(Debug, Clone)]
struct PendingWrite {
    effect: Pending,
    state: Box<ClusterState>,
    then: AfterCommit,
}

/// Next action after a committed write.
#[derive(Debug, Clone, PartialEq, Eq)]
enum AfterCommit {
    Nothing,
    Send(Vec<Step>),
    TransferLeadership(Address),
}

/// Requests of one lease that are not all answered.
#[derive(Debug, Clone)]
struct SentRequests {
    calls: BTreeMap<CallId, Call>,
    /// Groups and results that were reported.
    reported: BTreeSet<(String, String)>,
    deadline: BootInstant,
    /// True if one of them is for a manager.
    is_urgent: bool,
}

/// The last observation and plan, for the status.
#[derive(Debug, Clone, Default)]
struct LastRun {
    inventory: Option<Arc<Inventory>>,
    swarm: Option<Arc<SwarmView>>,
    plan: Plan,
    /// Time of the plan.
    planned: Option<Now>,
    converged: bool,
}

impl Reconciler {
    /// Creates a controller that has not observed anything.
    #[must_use]
    pub fn new(identity: ControllerIdentity, policy: Policy) -> Self {
        Self {
            identity,
            policy,
            ..Self::default()
        }
    }

    /// Lets this controller write the first cluster state, because its machine was created as the
    /// first manager from `revision`.
    #[must_use]
    pub fn with_first_revision(mut self, revision: RevisionId) -> Self {
        self.first_revision = Some(revision);
        self
    }

    /// Restores the cluster state that is cached on the state volume. Only quorum recovery uses it.
    pub fn restore(&mut self, state: Versioned<ClusterState>, spec: Arc<Spec>, now: Now) {
        self.specs.insert(spec);
        self.last_state.get_or_insert(SeenState {
            state: state.map(Arc::new),
            first_seen_at: now.boot,
        });
    }

    /// The requests that may be sent now. The driver reads it after each [`Self::handle`].
    #[must_use]
    pub const fn lease_guard(&self) -> LeaseGuard {
        self.lease_guard
    }

    /// Limits of the requests. The driver reads them after each [`Self::handle`].
    #[must_use]
    pub fn pace(&self) -> RequestPace {
        self.reconcile_state
            .as_ref()
            .map(|it| it.pace)
            .unwrap_or_default()
    }

    /// Limits and waiting times.
    #[must_use]
    pub const fn policy(&self) -> &Policy {
        &self.policy
    }

    /// State between observations, while this controller leads.
    #[must_use]
    pub const fn reconcile_state(&self) -> Option<&ReconcileState> {
        self.reconcile_state.as_ref()
    }

    /// Highest epoch of a write without an answer. Plans start from it, if the cluster state has a
    /// lower one.
    #[must_use]
    pub const fn tried_epoch(&self) -> Epoch {
        self.tried_epoch
    }

    /// Conditions of the last plan. Cheaper than [`Self::status`].
    #[must_use]
    pub fn blocked(&self) -> &[BlockedCondition] {
        &self.last.plan.blocked
    }

    /// Orders of the last plan for the nodes, while this controller acts as the leader.
    #[must_use]
    pub fn traffic_plan(&self) -> Option<&kit_model::TrafficPlan> {
        (self.role == ControllerRole::LeaseHolder).then_some(&self.last.plan.traffic)
    }

    /// Current addresses in the last known revision, for messages.
    #[must_use]
    pub fn moves(&self) -> Option<&kit_graph::Moves> {
        Some(&self.specs.get(&self.cluster_state()?.value.revision)?.moves)
    }

    /// True if this controller has read a revision of its cluster state. A quorum recovery needs one.
    #[must_use]
    pub fn has_revision(&self) -> bool {
        self.cluster_state().is_some_and(|state| {
            let mut revisions = state.value.revisions();
            revisions.any(|revision| self.specs.get(revision).is_some())
        })
    }

    /// The last cluster state, for the cache on the state volume.
    #[must_use]
    pub fn cluster_state(&self) -> Option<&Versioned<Arc<ClusterState>>> {
        self.last_state.as_ref().map(|seen| &seen.state)
    }

    /// Returns the time of the boot clock until which this controller does nothing but observe, as
    /// long as each observation is the same as the last one. The simulator skips those
    /// observations.
    #[must_use]
    pub fn idle_until(&self) -> BootInstant {
        let is_busy = self.observing.is_some()
            || self.writing.is_some()
            || self.requests.is_some()
            || self.stopping_engine.is_some()
            || !self.loading.is_empty()
            || self.unloadable.is_some();
        if is_busy {
            BootInstant::ZERO
        } else {
            self.idle_until
        }
    }

    /// Continues as if the last observation had been repeated until `last`, which is before
    /// [`Self::idle_until`]. The next one starts at `next`.
    pub fn skip_observations(&mut self, last: BootInstant, next: BootInstant) {
        self.next_observation_at = next;
        // The timers outlast a Docker that does not answer, but only a leader's observations count.
        if let Some(reconcile_state) = self.reconcile_state.as_mut().filter(|_| self.leads) {
            reconcile_state.repeat_observation(last);
        }
    }

    /// Processes an event and returns the effects to execute.
    #[must_use]
    pub fn handle(&mut self, event: Event, now: Now) -> Vec<Effect> {
        let mut out = Vec::new();
        self.idle_until = BootInstant::ZERO;
        match event {
            Event::Tick | Event::EngineStarted(_, Ok(())) => {}
            Event::Observed(id, observation) => {
                if self
                    .observing
                    .take_if(|observing| observing.id == id)
                    .is_some()
                {
                    self.on_observation(*observation, now, &mut out);
                }
            }
            Event::Revision(id, revision, answer) => {
                self.on_revision(id, revision, answer, now, &mut out)
            }
            Event::Committed(id, result) => self.on_write_result(id, result, now, &mut out),
            Event::Called(id, outcome) => self.on_call_result(id, &outcome, now, &mut out),
            Event::HookAnswered(id, value) => self.on_hook_result(id, value, now),
            Event::EngineStopped(id, answer) => self.on_engine_stopped(id, answer, now, &mut out),
            Event::EngineStarted(_, Err(why)) => {
                let text = format!("cannot start the local Docker Engine: {why}");
                out.push(report(Level::Warn, "engine-started", None, text));
            }
        }
        self.expire(now, &mut out);
        self.schedule(now, &mut out);
        out
    }

    fn effect_id(&mut self) -> EffectId {
        self.last_effect += 1;
        EffectId(self.last_effect)
    }

    /// Returns a new effect that starts now.
    fn pending(&mut self, now: Now) -> Pending {
        Pending {
            id: self.effect_id(),
            started_at: now.boot,
        }
    }

    /// Time until an effect counts as lost. The driver answers within half of it.
    const fn timeout(&self) -> Duration {
        self.policy.call_timeout.saturating_mul(2)
    }

    /// Ends effects that were never answered.
    fn expire(&mut self, now: Now, out: &mut Vec<Effect>) {
        let timeout = self.timeout();
        let is_lost = |effect: &Pending| now.since(effect.started_at) >= timeout;
        self.observing.take_if(|observing| is_lost(observing));
        let write = self.writing.as_ref().map(|writing| writing.effect);
        if let Some(Pending { id, .. }) = write.filter(is_lost) {
            self.on_write_result(id, CommitResult::Unknown("no answer".to_owned()), now, out);
        }
        let lost = self
            .requests
            .iter()
            .filter(|requests| now.boot >= requests.deadline);
        for id in lost
            .flat_map(|requests| requests.calls.keys().copied())
            .collect::<Vec<_>>()
        {
            self.on_call_result(id, &Outcome::Unknown("no answer".to_owned()), now, out);
        }
        if let Some(Pending { id, .. }) = self.stopping_engine.filter(is_lost) {
            self.on_engine_stopped(id, Err(EffectError::new("no answer")), now, out);
        }
    }

    /// Starts the next observation when it is due and nothing is pending, and the hooks that are
    /// due.
    fn schedule(&mut self, now: Now, out: &mut Vec<Effect>) {
        let timeout = self.timeout();
        let pending = [
            self.observing
                .map(|observing| observing.started_at + timeout),
            self.writing
                .as_ref()
                .map(|writing| writing.effect.started_at + timeout),
            self.requests.as_ref().map(|requests| requests.deadline),
        ];
        let at = match pending.into_iter().flatten().min() {
            Some(at) => at,
            None if now.boot < self.next_observation_at => self.next_observation_at,
            None => {
                let effect = self.pending(now);
                self.observing = Some(effect);
                let full = self.leads
                    || self.role == ControllerRole::Recovering
                    || self.quorum_loss.takes_listing(now);
                out.push(Effect::Observe {
                    id: effect.id,
                    full,
                    tasks: self.leads && self.reads_tasks,
                });
                now.boot + timeout
            }
        };
        let at = self
            .start_hooks(now, out)
            .map_or(at, |hook_at| hook_at.min(at));
        out.push(Effect::WakeAt { at });
    }

    fn observe_in(&mut self, wait: Duration, now: Now) {
        self.next_observation_at = now.boot + wait;
    }

    /// Shortest pause between two observations that concern only workers. Listing thousands of
    /// machines takes seconds and many requests.
    fn listing_pause(&self) -> Duration {
        let machines = self
            .last
            .inventory
            .as_ref()
            .map_or(0, |inventory| inventory.machines.len() as u32);
        if machines < MANY_MACHINES {
            Duration::ZERO
        } else {
            let longest = (MAX_PAUSE / self.pace().factor()).max(PAUSE_AT_FULL_PACE);
            (machines * PAUSE_PER_MACHINE).min(longest)
        }
    }
}

/// Number of listed machines from which observations have a pause, and its length for each machine.
const MANY_MACHINES: u32 = 100;

const PAUSE_PER_MACHINE: Duration = Duration::from_millis(2);

/// Longest such pause. The leader notices the loss of another manager that much later.
const MAX_PAUSE: Duration = Duration::from_secs(20);

/// Longest such pause while the provider accepts the most requests. A listing of 10,000 machines
/// takes the leader a second of CPU time.
const PAUSE_AT_FULL_PACE: Duration = Duration::from_secs(5);
