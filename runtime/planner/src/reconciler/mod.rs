//! State machine of one controller: observe, plan, commit the cluster state, send requests. Events go in, effects come out.

mod hooks;
mod observe;
mod quorum_recovery;
mod send;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kit_model::{
    Address, BlockedCondition, Call, CallId, ClusterState, CommitResult, Condition, ControllerIdentity, Effect,
    EffectId, Epoch, Event, Inventory, Level, Machine, Now, Outcome, Plan, Policy, Report, RevisionId, Spec, Step,
    SwarmView, Versioned,
};

use crate::lease_guard::LeaseGuard;
use crate::reconcile_state::ReconcileState;
use crate::specs::Specs;
use quorum_recovery::QuorumLoss;
pub use status::{ControllerRole, GroupStatus, MemberStatus, Status};

/// State machine of one controller.
#[derive(Debug, Clone)]
pub struct Reconciler {
    identity: ControllerIdentity,
    policy: Policy,
    /// Revision of the boot document, if this is the first manager.
    first_revision: Option<RevisionId>,
    next_effect: u64,
    next_call: u64,
    seen: Option<SeenState>,
    specs: Specs,
    loading: BTreeMap<EffectId, RevisionId>,
    /// A revision that could not be loaded, the error, and the time of the next attempt.
    unloadable: Option<(RevisionId, String, u64)>,
    reconcile_state: Option<ReconcileState>,
    observing: Option<Pending>,
    writing: Option<Writing>,
    requests: Option<SentRequests>,
    hooks: BTreeMap<EffectId, hooks::RunningHook>,
    lease_guard: LeaseGuard,
    /// True while the local Docker Engine reports itself as leader.
    leads: bool,
    /// End of the time in which an earlier quorum recovery may still send requests.
    recovery_until_ms: u64,
    quorum_loss: QuorumLoss,
    /// Time of the last write or answer. Earlier observations may lack its effect.
    settled_ms: u64,
    next_observation_ms: u64,
    stopping_engine: Option<Pending>,
    unknown_writes: u32,
    /// Highest epoch of a write without an answer. It is never used again.
    tried_epoch: Epoch,
    role: ControllerRole,
    last: LastRun,
    /// Terminated managers, until a new machine is listed. Providers forget them.
    dead: BTreeMap<Address, Machine>,
    engine_started_ms: Option<u64>,
    reported: BTreeSet<(Option<Address>, &'static str)>,
}

/// A version of the cluster state, and the time when this controller first read it.
#[derive(Debug, Clone)]
struct SeenState {
    state: Versioned<ClusterState>,
    first_ms: u64,
}

/// An effect without an answer.
#[derive(Debug, Clone)]
struct Pending {
    id: EffectId,
    started_ms: u64,
}

/// A write of the cluster state without an answer.
#[derive(Debug, Clone)]
struct Writing {
    effect: Pending,
    state: Box<ClusterState>,
    then: Then,
}

/// Next action after a committed write.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Then {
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
    timeout_ms: u64,
    is_recovery: bool,
}

/// The last observation and plan, for the status.
#[derive(Debug, Clone, Default)]
struct LastRun {
    inventory: Option<Arc<Inventory>>,
    swarm: Option<Arc<SwarmView>>,
    plan: Plan,
    converged: bool,
}

impl Reconciler {
    /// Creates a controller that has not observed anything.
    #[must_use]
    pub fn new(identity: ControllerIdentity, policy: Policy) -> Self {
        Self {
            identity,
            policy,
            first_revision: None,
            next_effect: 1,
            next_call: 1,
            seen: None,
            specs: Specs::new(),
            loading: BTreeMap::new(),
            unloadable: None,
            reconcile_state: None,
            observing: None,
            writing: None,
            requests: None,
            hooks: BTreeMap::new(),
            lease_guard: LeaseGuard::closed(),
            leads: false,
            recovery_until_ms: 0,
            quorum_loss: QuorumLoss::default(),
            settled_ms: 0,
            next_observation_ms: 0,
            stopping_engine: None,
            unknown_writes: 0,
            tried_epoch: Epoch(0),
            role: ControllerRole::Standby,
            last: LastRun::default(),
            dead: BTreeMap::new(),
            engine_started_ms: None,
            reported: BTreeSet::new(),
        }
    }

    /// Lets this controller write the first cluster state, because its machine was created as the first manager from `revision`.
    #[must_use]
    pub fn with_first_revision(mut self, revision: RevisionId) -> Self {
        self.first_revision = Some(revision);
        self
    }

    /// Restores the cluster state that is cached on the state volume. Only quorum recovery uses it.
    pub fn restore(&mut self, state: Versioned<ClusterState>, spec: Arc<Spec>, now: Now) {
        self.specs.insert(spec);
        self.seen.get_or_insert(SeenState { state, first_ms: now.boot_ms });
    }

    /// The requests that may be sent now. The driver reads it after each [`Self::handle`].
    #[must_use]
    pub const fn lease_guard(&self) -> LeaseGuard {
        self.lease_guard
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

    /// Conditions of the last plan. Cheaper than [`Self::status`].
    #[must_use]
    pub fn blocked(&self) -> &[BlockedCondition] {
        &self.last.plan.blocked
    }

    /// The last cluster state, for the cache on the state volume.
    #[must_use]
    pub fn cluster_state(&self) -> Option<&Versioned<ClusterState>> {
        self.seen.as_ref().map(|seen| &seen.state)
    }

    /// Processes an event and returns the effects to execute.
    #[must_use]
    pub fn handle(&mut self, event: Event, now: Now) -> Vec<Effect> {
        let mut out = Vec::new();
        match event {
            Event::Tick | Event::EngineStarted(_, Ok(())) => {}
            Event::Observed(id, observation) => {
                if self.observing.take_if(|observing| observing.id == id).is_some() {
                    self.observed(*observation, now, &mut out);
                }
            }
            Event::Revision(id, revision, answer) => self.revision_loaded(id, revision, answer, now, &mut out),
            Event::Committed(id, result) => self.committed(id, result, now, &mut out),
            Event::Called(id, outcome) => self.answered(id, &outcome, now, &mut out),
            Event::HookAnswered(id, value) => self.hook_answered(id, value, now),
            Event::EngineStopped(id, answer) => self.engine_stopped(id, answer, now, &mut out),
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
        let id = EffectId(self.next_effect);
        self.next_effect += 1;
        id
    }

    /// Time until an effect counts as lost. The driver answers within half of it.
    const fn timeout_ms(&self) -> u64 {
        self.policy.call_timeout_ms.saturating_mul(2)
    }

    /// Ends effects that were never answered.
    fn expire(&mut self, now: Now, out: &mut Vec<Effect>) {
        let timeout_ms = self.timeout_ms();
        let is_lost = |effect: &Pending| now.since(effect.started_ms) >= timeout_ms;
        self.observing.take_if(|observing| is_lost(observing));
        if let Some(id) = self.writing.as_ref().filter(|writing| is_lost(&writing.effect)).map(|it| it.effect.id) {
            self.committed(id, CommitResult::Unknown("no answer".to_owned()), now, out);
        }
        let lost = self.requests.iter().filter(|requests| now.boot_ms >= requests.timeout_ms);
        for id in lost.flat_map(|requests| requests.calls.keys().copied()).collect::<Vec<_>>() {
            self.answered(id, &Outcome::Unknown("no answer".to_owned()), now, out);
        }
        if let Some(id) = self.stopping_engine.as_ref().filter(|stopping| is_lost(stopping)).map(|it| it.id) {
            self.engine_stopped(id, Err("no answer".to_owned()), now, out);
        }
    }

    /// Starts the next observation when it is due and nothing is pending, and the hooks that are due.
    fn schedule(&mut self, now: Now, out: &mut Vec<Effect>) {
        let timeout_ms = self.timeout_ms();
        let pending = [
            self.observing.as_ref().map(|observing| observing.started_ms + timeout_ms),
            self.writing.as_ref().map(|writing| writing.effect.started_ms + timeout_ms),
            self.requests.as_ref().map(|requests| requests.timeout_ms),
        ];
        let boot_ms = match pending.into_iter().flatten().min() {
            Some(boot_ms) => boot_ms,
            None if now.boot_ms < self.next_observation_ms => self.next_observation_ms,
            None => {
                let id = self.effect_id();
                self.observing = Some(Pending { id, started_ms: now.boot_ms });
                let full = self.leads || self.role == ControllerRole::Recovering || self.quorum_loss.takes_listing(now);
                out.push(Effect::Observe { id, full });
                now.boot_ms + timeout_ms
            }
        };
        let boot_ms = self.start_hooks(now, out).map_or(boot_ms, |hook_ms| hook_ms.min(boot_ms));
        out.push(Effect::WakeAt { boot_ms });
    }

    fn observe_in(&mut self, wait_ms: u64, now: Now) {
        self.next_observation_ms = now.boot_ms.saturating_add(wait_ms);
    }

    /// Reports each new condition once. Members of a group with the same condition share one report.
    fn report_conditions(&mut self, blocked: Vec<BlockedCondition>, out: &mut Vec<Effect>) {
        let key = |blocked: &BlockedCondition| (blocked.address.clone(), blocked.reason.code());
        let mut new: Vec<(&BlockedCondition, usize)> = Vec::new();
        for one in blocked.iter().filter(|one| !self.reported.contains(&key(one))) {
            let group = |blocked: &BlockedCondition| blocked.address.as_ref().map(|address| address.group().to_owned());
            let is_same = |other: &BlockedCondition| {
                !one.reason.needs_action() && other.reason.code() == one.reason.code() && group(other) == group(one)
            };
            match new.iter_mut().find(|(first, _)| is_same(first)) {
                Some((_, others)) => *others += 1,
                None => new.push((one, 0)),
            }
        }
        for (one, others) in new {
            let kind = if one.reason.needs_action() { "action-required" } else { "pending" };
            let more = if others > 0 { format!(" (and {others} more of the group)") } else { String::new() };
            out.push(Effect::Report(Report {
                level: level_of(&one.reason),
                kind: kind.to_owned(),
                address: one.address.clone(),
                message: format!("{}{more}", one.reason),
                reason: Some(one.reason.clone()),
            }));
        }
        if blocked.is_empty() && !self.reported.is_empty() {
            out.push(report(Level::Info, "resolved", None, "nothing is pending".to_owned()));
        }
        self.reported = blocked.iter().map(key).collect();
        self.last.plan = Plan { blocked, risk: self.last.plan.risk, ..Plan::default() };
        self.last.converged = false;
    }
}

fn report(level: Level, kind: &str, address: Option<Address>, message: String) -> Effect {
    Effect::Report(Report { level, kind: kind.to_owned(), address, message, reason: None })
}

/// Log level of a condition.
fn level_of(condition: &Condition) -> Level {
    match condition {
        condition if condition.needs_action() => Level::Error,
        Condition::WouldLoseQuorum { .. }
        | Condition::StaleVoter { .. }
        | Condition::TwoMachines { .. }
        | Condition::NoQuorum { .. }
        | Condition::RecoveryPending { .. }
        | Condition::TooManyOperations
        | Condition::CannotReproduce
        | Condition::OperatorTerminates { .. }
        | Condition::ListingFailed { .. }
        | Condition::SwarmUnreadable { .. }
        | Condition::HookFailed { .. }
        | Condition::Backoff { .. }
        | Condition::OutcomeUnknown { .. } => Level::Warn,
        _ => Level::Info,
    }
}
