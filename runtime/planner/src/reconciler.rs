//! State machine of one controller: observe, plan, commit the cluster state, send requests. Events
//! go in, effects come out.

mod hooks;
mod quorum_recovery;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Address, Approval, Authority, BlockedCondition, BootInstant, Call, CallId, ClusterState,
    CommitResult, Condition, ControllerIdentity, Effect, EffectError, EffectId, Epoch, Event,
    Inventory, Leadership, Lease, LeaseHolder, LeaseState, Level, MAX_STATE_BYTES, Machine,
    MaintenanceCause, Now, Observation, OperationKind, Outcome, Plan, Policy, Report, RevisionId,
    Spec, StateError, StateVersion, Step, StoreError, SwarmView, Versioned, Workload,
};

use self::hooks::count_changes;
use self::quorum_recovery::QuorumLoss;
pub use self::status::{ControllerRole, GroupStatus, Status};
use crate::identity::identify_observed;
use crate::lease_guard::LeaseGuard;
use crate::observed::{ObservedMember, ObservedState, Specs};
use crate::plan::plan_observed;
use crate::reconcile_state::ReconcileState;

/// State machine of one controller.
#[derive(Debug, Clone)]
pub struct Reconciler {
    identity: ControllerIdentity,
    policy: Policy,
    /// Revision of the boot document, if this is the first manager.
    first_revision: Option<RevisionId>,
    next_effect: u64,
    next_call: u64,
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
    reported: BTreeSet<(Option<Address>, &'static str)>,
}

/// A version of the cluster state, and the time when this controller first read it.
#[derive(Debug, Clone)]
struct SeenState {
    state: Versioned<ClusterState>,
    first_seen_at: BootInstant,
}

/// An effect without an answer.
#[derive(Debug, Clone)]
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
    is_recovery: bool,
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
            first_revision: None,
            next_effect: 1,
            next_call: 1,
            last_state: None,
            specs: Specs::new(),
            loaded_for: None,
            loading: BTreeMap::new(),
            unloadable: None,
            reconcile_state: None,
            observing: None,
            writing: None,
            requests: None,
            hooks: BTreeMap::new(),
            lease_guard: LeaseGuard::closed(),
            leads: false,
            reads_tasks: false,
            recovery_until: BootInstant::ZERO,
            quorum_loss: QuorumLoss::default(),
            settled_at: BootInstant::ZERO,
            next_observation_at: BootInstant::ZERO,
            idle_until: BootInstant::ZERO,
            stopping_engine: None,
            unknown_writes: 0,
            tried_epoch: Epoch(0),
            role: ControllerRole::Standby,
            last: LastRun::default(),
            dead: BTreeMap::new(),
            engine_started_at: None,
            reported: BTreeSet::new(),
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
            state,
            first_seen_at: now.boot,
        });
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

    /// Current addresses in the last known revision, for messages.
    #[must_use]
    pub fn moves(&self) -> Option<&kit_graph::Moves> {
        Some(&self.specs.get(&self.cluster_state()?.value.revision)?.moves)
    }

    /// The last cluster state, for the cache on the state volume.
    #[must_use]
    pub fn cluster_state(&self) -> Option<&Versioned<ClusterState>> {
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
        if let Some(reconcile_state) = &mut self.reconcile_state {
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
        let id = EffectId(self.next_effect);
        self.next_effect += 1;
        id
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
        if let Some(id) = self
            .writing
            .as_ref()
            .filter(|writing| is_lost(&writing.effect))
            .map(|it| it.effect.id)
        {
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
        if let Some(id) = self
            .stopping_engine
            .as_ref()
            .filter(|stopping| is_lost(stopping))
            .map(|it| it.id)
        {
            self.on_engine_stopped(id, Err(EffectError::new("no answer")), now, out);
        }
    }

    /// Starts the next observation when it is due and nothing is pending, and the hooks that are
    /// due.
    fn schedule(&mut self, now: Now, out: &mut Vec<Effect>) {
        let timeout = self.timeout();
        let pending = [
            self.observing
                .as_ref()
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
                let id = self.effect_id();
                self.observing = Some(Pending {
                    id,
                    started_at: now.boot,
                });
                let full = self.leads
                    || self.role == ControllerRole::Recovering
                    || self.quorum_loss.takes_listing(now);
                out.push(Effect::Observe {
                    id,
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
            (machines * PAUSE_PER_MACHINE).min(MAX_PAUSE)
        }
    }

    /// Reports each new condition once. Members of a group with the same condition share one
    /// report. A plan with steps resolves nothing yet, because they may be refused again.
    fn report_conditions(
        &mut self,
        blocked: Vec<BlockedCondition>,
        steps: &[Step],
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        let key = |blocked: &BlockedCondition| (blocked.address.clone(), blocked.reason.code());
        let mut new: Vec<(&BlockedCondition, usize)> = Vec::new();
        for one in blocked
            .iter()
            .filter(|one| !self.reported.contains(&key(one)))
        {
            let group = |blocked: &BlockedCondition| {
                blocked
                    .address
                    .as_ref()
                    .map(|address| address.group().to_owned())
            };
            let is_same = |other: &BlockedCondition| {
                !one.reason.needs_action()
                    && other.reason.code() == one.reason.code()
                    && group(other) == group(one)
            };
            match new.iter_mut().find(|(first, _)| is_same(first)) {
                Some((_, others)) => *others += 1,
                None => new.push((one, 0)),
            }
        }
        for (one, others) in new {
            let kind = if one.reason.needs_action() {
                "action-required"
            } else {
                "pending"
            };
            let more = if others > 0 {
                format!(" (and {others} more of the group)")
            } else {
                String::new()
            };
            out.push(Effect::Report(Report {
                level: level_of(&one.reason),
                kind: kind.to_owned(),
                address: one.address.clone(),
                message: format!("{}{more}", one.reason.message_in(self.wording())),
                reason: Some(one.reason.clone()),
            }));
        }
        if !blocked.is_empty() {
            self.reported = blocked.iter().map(key).collect();
        } else if steps.is_empty() && !self.reported.is_empty() {
            self.reported.clear();
            out.push(report(Level::Info, "resolved", None, "nothing is pending"));
        }
        self.last.plan = Plan {
            blocked,
            risk: self.last.plan.risk,
            ..Plan::default()
        };
        self.last.planned = Some(now);
        self.last.converged = false;
    }
}

fn report(
    level: Level,
    kind: &str,
    address: Option<Address>,
    message: impl Into<String>,
) -> Effect {
    Effect::Report(Report {
        level,
        kind: kind.to_owned(),
        address,
        message: message.into(),
        reason: None,
    })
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
        | Condition::NoSurge { .. }
        | Condition::Backoff { .. }
        | Condition::OutcomeUnknown { .. } => Level::Warn,
        _ => Level::Info,
    }
}

/// Maximum number of revisions that are loaded at the same time.
const MAX_LOADS: usize = 8;

/// Number of listed machines from which observations have a pause, and its length for each machine.
const MANY_MACHINES: u32 = 100;
const PAUSE_PER_MACHINE: Duration = Duration::from_millis(2);

/// Longest such pause. The leader notices the loss of another manager that much later.
const MAX_PAUSE: Duration = Duration::from_secs(20);

/// Interval between the starts of observations without a leader: a new leader acts at once.
const ELECTION_POLL: Duration = Duration::from_millis(500);

/// Handles observations: checks the leadership, loads missing revisions, waits for the previous
/// lease, and plans.
impl Reconciler {
    fn on_observation(&mut self, mut seen: Observation, now: Now, out: &mut Vec<Effect>) {
        if let (Some(Ok(inventory)), Some(Ok(swarm))) = (&seen.inventory, &seen.swarm) {
            seen.swarm = Some(Ok(Arc::new(identify_observed(
                &seen,
                swarm,
                inventory,
                &self.identity.member,
            ))));
        }
        self.observe_in(self.policy.standby_every, now);
        let former = self.note_state(&seen, now);
        // Only the controller on the leader logs the changes of operators.
        if let (Some(former), Some(seen), Leadership::Leader) =
            (&former, &self.last_state, &seen.leadership)
        {
            out.extend(operator_changes(&former.state.value, &seen.state.value));
            out.extend(count_changes(&former.state.value, &seen.state.value));
        }
        if let Some(Ok(inventory)) = &seen.inventory {
            self.last.inventory = Some(Arc::clone(inventory));
        }
        if let Some(Ok(swarm)) = &seen.swarm {
            self.last.swarm = Some(Arc::clone(swarm));
        }
        self.note_dead_managers();
        if let Some(StateError::TooNew { format }) = &seen.state_unreadable {
            self.stand_down(ControllerRole::TooOld);
            self.wait(Condition::TooOld { format: *format }, now, out);
            return;
        }
        let leads = seen.leadership == Leadership::Leader;
        let led = std::mem::replace(&mut self.leads, leads);
        if leads {
            if !led {
                let other_recovery_deadline = self.quorum_loss.other_recovery_deadline(
                    self.was_last_holder(&seen),
                    &self.policy,
                    now,
                );
                self.recovery_until = self.recovery_until.max(other_recovery_deadline);
                self.reconcile_state
                    .get_or_insert_with(|| ReconcileState::new(now));
                self.lease_guard = LeaseGuard::closed();
                self.role = ControllerRole::Waiting;
                out.push(report(Level::Info, "leads", None, "is the Swarm leader"));
            }
            self.quorum_loss.reset(now);
            self.observe_in(self.policy.observe_every, now);
            if let Err(condition) = self.reconcile(&seen, now, out) {
                self.wait(condition, now, out);
            }
            return;
        }
        if led {
            let message = match &seen.leadership {
                Leadership::Unknown(why) => {
                    format!("stops acting until Docker confirms the Swarm leader: {why}")
                }
                _ => "no longer Swarm leader".to_owned(),
            };
            out.push(report(Level::Info, "follows", None, message));
        }
        // A slow answer of Docker is no change of leader, so the timers continue.
        let timers = self
            .reconcile_state
            .take()
            .filter(|_| matches!(seen.leadership, Leadership::Unknown(_)));
        if self.role != ControllerRole::Recovering {
            self.stand_down(ControllerRole::Standby);
            self.reconcile_state = timers;
        }
        if !matches!(seen.leadership, Leadership::Follower(_)) {
            self.observe_in(
                ELECTION_POLL.saturating_sub(now.since(seen.begun.boot)),
                now,
            );
        }
        // A quorum recovery needs the revisions, and could not read them any more.
        self.load_missing(now, out);
        self.consider_recovery(&seen, now, out);
        if self.role == ControllerRole::Standby {
            self.idle_until = self.quorum_loss.idle_until(&self.policy, now);
        }
    }

    fn me(&self) -> LeaseHolder {
        LeaseHolder {
            member: self.identity.member.clone(),
            boot_id: self.identity.boot_id.clone(),
        }
    }

    /// Reports a condition of the whole cluster.
    fn wait(&mut self, reason: Condition, now: Now, out: &mut Vec<Effect>) {
        self.report_conditions(
            vec![BlockedCondition {
                address: None,
                reason,
            }],
            &[],
            now,
            out,
        );
    }

    /// True if no other controller acted since the machine booted, as in a new cluster or after a
    /// restart of kitc.
    fn was_last_holder(&self, seen: &Observation) -> bool {
        match &seen.cluster_state {
            Ok(Some(state)) => state
                .value
                .holder
                .as_ref()
                .is_none_or(|holder| *holder == self.me()),
            Ok(None) => true,
            Err(_) => false,
        }
    }

    /// Stores a new version of the cluster state, and returns the former one.
    fn note_state(&mut self, seen: &Observation, now: Now) -> Option<SeenState> {
        let Ok(Some(state)) = &seen.cluster_state else {
            return None;
        };
        if self
            .last_state
            .as_ref()
            .is_some_and(|known| known.state.version == state.version)
        {
            return None;
        }
        let is_other = state
            .value
            .holder
            .as_ref()
            .is_some_and(|holder| *holder != self.me());
        if is_other && self.reconcile_state.is_some() {
            // After changes by another controller, the timers and results of this one are outdated.
            self.reconcile_state = Some(ReconcileState::new(now));
        }
        // A redeemed join ticket opens no lease. Otherwise many joins would delay the leader again
        // and again.
        let same = self
            .last_state
            .as_ref()
            .filter(|known| known.state.value.differs_only_in_tickets(&state.value));
        let first_seen_at = same.map_or(now.boot, |known| known.first_seen_at);
        self.last_state.replace(SeenState {
            state: state.clone().map(Arc::unwrap_or_clone),
            first_seen_at,
        })
    }

    fn stand_down(&mut self, role: ControllerRole) {
        self.role = role;
        self.lease_guard = LeaseGuard::closed();
        self.reconcile_state = None;
        self.last.converged = false;
    }

    /// Plans and commits the next steps, if this controller may act.
    fn reconcile(
        &mut self,
        seen: &Observation,
        now: Now,
        out: &mut Vec<Effect>,
    ) -> Result<(), Condition> {
        let state = match &seen.cluster_state {
            Err(StoreError::Corrupt(why)) => {
                return Err(Condition::StoreCorrupt { why: why.clone() });
            }
            Err(error) => {
                return Err(Condition::NoQuorum {
                    why: error.to_string(),
                });
            }
            Ok(None) => return self.write_first_state(seen, now, out),
            Ok(Some(state)) => {
                let mut state = state.clone();
                // A write without an answer may still be committed, with the generations of its
                // epoch.
                if state.value.epoch < self.tried_epoch {
                    Arc::make_mut(&mut state.value).epoch = self.tried_epoch;
                }
                state
            }
        };
        if let Some(error) = &seen.state_unreadable {
            return Err(Condition::RevisionUnreadable {
                why: error.to_string(),
            });
        }
        if self
            .identity
            .uid
            .as_ref()
            .is_some_and(|uid| *uid != state.value.uid)
        {
            let why = format!("it belongs to {}, another cluster", state.value.uid);
            return Err(Condition::RevisionUnreadable { why });
        }
        if self.load_missing(now, out) {
            let unloadable = self
                .unloadable
                .as_ref()
                .map(|(revision, why, _)| format!("{revision}: {why}"));
            return unloadable.map_or(Ok(()), |why| Err(Condition::RevisionUnreadable { why }));
        }
        let fresh_from = self.check_previous_lease(&state.value, now)?;
        let (Some(inventory), Some(swarm)) = (&seen.inventory, &seen.swarm) else {
            self.observe_in(Duration::ZERO, now);
            return Ok(());
        };
        // An earlier listing may lack changes under the previous cluster state.
        if seen.begun.boot < fresh_from {
            self.observe_in(Duration::ZERO, now);
            return Ok(());
        }
        let inventory = inventory.as_ref().map_err(|why| Condition::ListingFailed {
            why: why.to_string(),
        })?;
        let swarm = swarm.as_ref().map_err(|why| Condition::SwarmUnreadable {
            why: why.to_string(),
        })?;
        if self.role != ControllerRole::LeaseHolder {
            self.role = ControllerRole::LeaseHolder;
            out.push(report(
                Level::Info,
                "took-over",
                None,
                "this controller now manages the cluster",
            ));
        }
        if self.stopping_engine.is_none() {
            self.plan(seen, state, inventory, swarm, now, out);
        }
        Ok(())
    }

    /// Waits until no earlier leader and no quorum recovery can send requests. Returns the earliest
    /// start of a usable observation.
    fn check_previous_lease(
        &mut self,
        state: &ClusterState,
        now: Now,
    ) -> Result<BootInstant, Condition> {
        let first_seen_at = self
            .last_state
            .as_ref()
            .map_or(now.boot, |seen| seen.first_seen_at);
        let is_mine = state
            .holder
            .as_ref()
            .is_none_or(|holder| *holder == self.me());
        let is_open = !is_mine && state.lease == LeaseState::Open;
        let lease_duration = if is_open {
            first_seen_at + self.policy.takeover_wait
        } else {
            BootInstant::ZERO
        };
        let until = if now.boot < self.recovery_until {
            self.recovery_until
        } else {
            lease_duration
        };
        if now.boot < until {
            self.role = ControllerRole::Waiting;
            self.next_observation_at = until.min(now.boot + self.policy.observe_every);
            return Err(Condition::PreviousLease { until });
        }
        Ok(first_seen_at
            .max(self.settled_at)
            .max(self.recovery_until)
            .max(lease_duration))
    }

    fn plan(
        &mut self,
        seen: &Observation,
        state: Versioned<Arc<ClusterState>>,
        inventory: &Inventory,
        swarm: &SwarmView,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        let Some(spec) = self.specs.committed(&state.value) else {
            return;
        };
        let timers = self
            .reconcile_state
            .get_or_insert_with(|| ReconcileState::new(now));
        timers.record_boot_reports(&seen.boot_reports);
        let observed = ObservedState::new(&spec, inventory, swarm);
        timers.update_timers(&observed, &state.value, now, &self.policy);
        let (specs, me) = (&self.specs, &self.identity);
        let planned = plan_observed(
            specs,
            &observed,
            &state.value,
            timers,
            &self.policy,
            me,
            now,
        );
        let timer_at = planned.next_timer.map(|left| now.boot + left);
        let expiry = timers.next_expiry(seen.begun.boot, &self.policy);
        self.idle_until = timer_at
            .into_iter()
            .chain(expiry)
            .min()
            .unwrap_or(BootInstant::MAX);
        let is_updating = state
            .value
            .operations
            .values()
            .any(|operation| operation.kind == OperationKind::Update)
            || state.value.waves().next().is_some();
        self.reads_tasks = planned.reads_tasks || (self.reads_tasks && is_updating);
        if self.reads_tasks && swarm.workload == Workload::NotRead {
            self.idle_until = BootInstant::ZERO;
        }
        self.report_conditions(planned.blocked.clone(), &planned.steps, now, out);
        self.commit_and_lease(state, planned, now, out);
    }

    /// Remembers terminated managers for a quorum recovery.
    fn note_dead_managers(&mut self) {
        let (Some(inventory), Some(seen)) = (&self.last.inventory, &self.last_state) else {
            return;
        };
        let Some(spec) = self.specs.get(&seen.state.value.revision) else {
            return;
        };
        for address in spec.managers() {
            if inventory.live_machines_of(address).next().is_some() {
                self.dead.remove(address);
                continue;
            }
            let member = ObservedMember {
                machines: inventory.machines_of(address).collect(),
                ..Default::default()
            };
            if let Some(dead) = member.dead() {
                self.dead.insert(address.clone(), dead.clone());
            }
        }
    }

    /// Writes the first cluster state. Only the first manager does, and only if no volume was ever
    /// formed.
    fn write_first_state(
        &mut self,
        seen: &Observation,
        now: Now,
        out: &mut Vec<Effect>,
    ) -> Result<(), Condition> {
        let inventory = match &seen.inventory {
            Some(Ok(inventory)) => inventory,
            Some(Err(why)) => {
                return Err(Condition::ListingFailed {
                    why: why.to_string(),
                });
            }
            None => {
                self.observe_in(Duration::ZERO, now);
                return Ok(());
            }
        };
        if self.last_state.is_some() || crate::is_formed(inventory) {
            return Err(Condition::StoreLost);
        }
        if !inventory.complete {
            return Err(Condition::PartialListing);
        }
        let uid = self
            .identity
            .uid
            .clone()
            .or_else(|| seen.cluster_claim.as_ref().map(|claim| claim.uid.clone()));
        let (Some(revision), Some(uid), Some(_)) = (
            self.first_revision.clone(),
            uid,
            inventory.volume_of(&self.identity.member),
        ) else {
            return Err(Condition::NotFormed);
        };
        let effect = Pending {
            id: self.effect_id(),
            started_at: now.boot,
        };
        let state = Box::new(ClusterState::first(uid, revision.clone()));
        out.push(Effect::CreateState {
            id: effect.id,
            cluster_state: state.clone(),
            revision,
        });
        out.push(report(
            Level::Info,
            "forms",
            None,
            "new cluster: writing the first cluster state",
        ));
        self.writing = Some(PendingWrite {
            effect,
            state,
            then: AfterCommit::Nothing,
        });
        Ok(())
    }

    /// Loads revisions that are needed. Returns true if some are missing.
    fn load_missing(&mut self, now: Now, out: &mut Vec<Effect>) -> bool {
        let Some(seen) = &self.last_state else {
            return false;
        };
        if self.loaded_for == Some(seen.state.version) {
            return false;
        }
        self.specs.retain(&seen.state.value);
        let missing = self.specs.missing(&seen.state.value);
        self.loaded_for = missing.is_empty().then_some(seen.state.version);
        self.unloadable
            .take_if(|(revision, ..)| !missing.contains(revision));
        if self
            .unloadable
            .as_ref()
            .is_some_and(|(_, _, retry_at)| now.boot < *retry_at)
        {
            return true;
        }
        for revision in missing.iter().take(MAX_LOADS) {
            if !self.loading.values().any(|loading| loading == revision) {
                let id = self.effect_id();
                self.loading.insert(id, revision.clone());
                out.push(Effect::LoadRevision {
                    id,
                    revision: revision.clone(),
                });
            }
        }
        !missing.is_empty()
    }

    fn on_revision(
        &mut self,
        id: EffectId,
        revision: RevisionId,
        answer: Result<Arc<Spec>, EffectError>,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        if self.loading.remove(&id).is_none() {
            return;
        }
        match answer {
            Ok(spec) if spec.revision == revision => {
                self.specs.insert(spec);
                self.unloadable = None;
                if self.loading.is_empty() && self.leads {
                    self.observe_in(Duration::ZERO, now);
                }
            }
            answer => {
                let why = answer.map_or_else(String::from, |spec| {
                    format!("it contains revision {}", spec.revision)
                });
                out.push(report(
                    Level::Warn,
                    "revision",
                    None,
                    format!("cannot read revision {revision}: {why}"),
                ));
                self.unloadable = Some((revision, why, now.boot + self.policy.backoff));
            }
        }
    }
}

/// Returns a log entry for each change that an operator made between two cluster states.
fn operator_changes(before: &ClusterState, now: &ClusterState) -> Vec<Effect> {
    let mut entries = Vec::new();
    let mut add = |kind: &str, address, message: &str| {
        entries.push(report(Level::Info, kind, address, message))
    };
    // A commit, and a rollback too, puts the revision that it replaces into the history.
    if before.history.contains(&now.revision)
        && now.revision != before.revision
        && !now.history.contains(&before.revision)
    {
        let (earlier, lost) = (now.revision.short(), before.revision.short());
        let text = format!(
            "the Swarm's state is from before revision {lost}, as after a restore; Kit returns to revision {earlier}"
        );
        return vec![report(Level::Warn, "restored", None, text)];
    }
    if now.revision != before.revision {
        let by = now
            .commits
            .get(&now.revision)
            .map_or_else(String::new, |commit| format!("{} committed ", commit.by));
        let text = format!(
            "{by}revision {}, replacing {}",
            now.revision.short(),
            before.revision.short()
        );
        add("committed", None, &text);
    }
    match (&before.paused, &now.paused) {
        (Some(_), None) => add("resumed", None, "the cluster is no longer paused"),
        (was, Some(why)) if was.as_ref() != Some(why) => add("paused", None, why),
        _ => {}
    }
    for (address, why) in &now.paused_members {
        if before.paused_members.get(address) != Some(why) {
            add("paused", Some(address.clone()), why);
        }
    }
    for address in before.paused_members.keys() {
        if !now.paused_members.contains_key(address) {
            add("resumed", Some(address.clone()), "it is no longer paused");
        }
    }
    for (target, order) in &now.maintenance {
        if before.maintenance.get(target) != Some(order)
            && let MaintenanceCause::Operator(_) = order.cause
        {
            add(
                "approved",
                Some(target.clone()),
                "an operator wants a reboot",
            );
        }
    }
    for approval in now.approvals.difference(&before.approvals) {
        let text = match approval {
            Approval::ReplaceVolume(_) => "replacing its volume with an empty one was approved",
            Approval::Outage(_) => {
                "replacing it was approved, although the Swarm has no leader until it is back"
            }
            Approval::Rejoin(_) => {
                "rejoining as a new node with the data on its volume was approved"
            }
            Approval::Replace { .. } => "an operator wants a new machine for it",
            Approval::ReturnVolume { volume, .. } => {
                &format!("an operator wants its retired volume {volume} back")
            }
            Approval::Restore { snapshot, .. } => {
                &format!("an operator wants its volume restored from {snapshot}")
            }
        };
        add("approved", Some(approval.address().clone()), text);
    }
    if now.destroying && !before.destroying {
        add(
            "destroying",
            None,
            "the cluster is being destroyed; repairs have ended",
        );
    }
    entries
}

/// From a plan to its results: commits the cluster state, sends the requests under its lease, and
/// handles their answers.
impl Reconciler {
    /// Commits the changes of a plan. Without requests and changes, nothing is written.
    fn commit_and_lease(
        &mut self,
        state: Versioned<Arc<ClusterState>>,
        plan: Plan,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        let Versioned {
            version,
            value: state,
        } = state;
        let is_busy = !state.operations.is_empty() || !state.batches.is_empty();
        let changes = plan.cluster_state.is_some();
        // More observations do not help a hook that fails.
        let is_waiting = plan
            .blocked
            .iter()
            .any(|one| !matches!(one.reason, Condition::HookFailed { .. }));
        let is_idle = !changes && plan.steps.is_empty() && !is_busy && !is_waiting;
        self.last.converged = is_idle && plan.transfer_leadership.is_none();
        let then = if let Some(address) = &plan.transfer_leadership {
            AfterCommit::TransferLeadership(address.clone())
        } else if !plan.steps.is_empty() {
            AfterCommit::Send(plan.steps.clone())
        } else {
            AfterCommit::Nothing
        };
        let changed_state = plan.cluster_state.clone();
        self.last.plan = plan;
        let closing_at = self.lease_closing_at(&state, is_busy);
        if then == AfterCommit::Nothing
            && !changes
            && closing_at.is_none_or(|closing_at| now.boot < closing_at)
        {
            self.schedule_observation(&state, is_idle, closing_at, now);
            return;
        }
        self.idle_until = BootInstant::ZERO;
        let mut next = changed_state.unwrap_or_else(|| Box::new(ClusterState::clone(&state)));
        self.take_lease(&mut next, state.epoch, matches!(then, AfterCommit::Send(_)));
        if let Err(error) = next.to_bytes() {
            out.push(report(Level::Error, "pending", None, error.to_string()));
            self.wait(
                Condition::StateFull {
                    bytes: next.size(),
                    limit: MAX_STATE_BYTES,
                },
                now,
                out,
            );
            return;
        }
        self.lease_guard = LeaseGuard::closed();
        let effect = Pending {
            id: self.effect_id(),
            started_at: now.boot,
        };
        out.push(Effect::CommitState {
            id: effect.id,
            base: version,
            cluster_state: next.clone(),
        });
        self.writing = Some(PendingWrite {
            effect,
            state: next,
            then,
        });
    }

    /// Sets the time of the next observation after a plan that writes nothing.
    fn schedule_observation(
        &mut self,
        state: &ClusterState,
        is_idle: bool,
        closing_at: Option<BootInstant>,
        now: Now,
    ) {
        let is_urgent = state
            .operations
            .keys()
            .any(|address| address.group() == self.identity.member.group());
        let every = if is_idle {
            self.policy.idle_every
        } else {
            self.policy.observe_every
        };
        self.observe_in(
            if is_urgent {
                every
            } else {
                every.max(self.listing_pause())
            },
            now,
        );
        self.idle_until = self.idle_until.min(closing_at.unwrap_or(BootInstant::MAX));
    }

    /// Makes this controller the holder in `next`. The lease is open only if it `sends` requests.
    fn take_lease(&self, next: &mut ClusterState, epoch: Epoch, sends: bool) {
        let starts = next
            .operations
            .values()
            .any(|operation| operation.generation.0 > epoch.0)
            || next
                .batches
                .iter()
                .any(|batch| batch.generation.0 > epoch.0);
        if sends || starts {
            next.epoch.0 = epoch.0.saturating_add(1);
        }
        next.holder = Some(self.me());
        next.lease = if sends {
            LeaseState::Open
        } else {
            LeaseState::Closed
        };
    }

    /// Returns the time from which the lease of this controller is no longer needed, if it is open
    /// in the cluster state. With a closed lease, a successor does not have to wait.
    fn lease_closing_at(&self, state: &ClusterState, is_busy: bool) -> Option<BootInstant> {
        let is_halted = state.destroying || state.paused.is_some();
        let is_open = state.lease == LeaseState::Open && state.holder.as_ref() == Some(&self.me());
        let needed = self.last_state.as_ref().filter(|_| is_busy);
        (is_open && !is_halted).then(|| {
            needed.map_or(BootInstant::ZERO, |seen| {
                seen.first_seen_at + self.policy.lease_duration
            })
        })
    }

    fn on_write_result(
        &mut self,
        id: EffectId,
        result: CommitResult,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        let Some(writing) = self.writing.take_if(|writing| writing.effect.id == id) else {
            return;
        };
        self.settled_at = now.boot;
        self.observe_in(Duration::ZERO, now);
        let version = match result {
            CommitResult::Committed(version) => version,
            CommitResult::Stale => {
                let text = "another controller changed the cluster state first; reading it again";
                out.push(report(Level::Info, "stale", None, text));
                return;
            }
            CommitResult::Unknown(why) => {
                // A partitioned leader retries more and more slowly.
                self.unknown_writes = self.unknown_writes.saturating_add(1);
                self.tried_epoch = self.tried_epoch.max(writing.state.epoch);
                if let Some(reconcile_state) = &mut self.reconcile_state {
                    reconcile_state.suspect_election();
                }
                let wait = self
                    .policy
                    .observe_every
                    .saturating_mul(self.unknown_writes.min(8));
                self.observe_in(wait, now);
                let text = format!(
                    "cannot tell if the cluster state was written ({why}); reading it again"
                );
                out.push(report(Level::Warn, "unknown-write", None, text));
                return;
            }
        };
        self.unknown_writes = 0;
        let epoch = writing.state.epoch;
        let state = Versioned {
            version,
            value: *writing.state,
        };
        out.extend(
            self.last_state
                .iter()
                .flat_map(|seen| count_changes(&seen.state.value, &state.value)),
        );
        self.last_state = Some(SeenState {
            state,
            first_seen_at: now.boot,
        });
        if let Some(reconcile_state) = &mut self.reconcile_state {
            reconcile_state.forget_refused();
        }
        // The lease lasts from the start of the write.
        let lease = Lease {
            epoch,
            not_after: writing.effect.started_at + self.policy.lease_duration,
        };
        match writing.then {
            AfterCommit::Nothing => {}
            AfterCommit::TransferLeadership(address) => {
                // After a longer write, the quorum may have changed.
                if now.boot < lease.not_after {
                    self.stop_engine(address, now, out);
                } else {
                    let text = "writing the cluster state took too long; checking the quorum again";
                    out.push(report(Level::Warn, "late", Some(address), text));
                }
            }
            AfterCommit::Send(steps) => {
                if now.boot + self.policy.lease_margin >= lease.not_after {
                    let text = "writing the cluster state took longer than the lease; trying again";
                    out.push(report(Level::Warn, "late", None, text));
                    return;
                }
                self.lease_guard = LeaseGuard::lease(lease);
                self.send(steps, Authority::Lease(epoch), lease.not_after, now, out);
            }
        }
    }

    fn stop_engine(&mut self, address: Address, now: Now, out: &mut Vec<Effect>) {
        let id = self.effect_id();
        self.stopping_engine = Some(Pending {
            id,
            started_at: now.boot,
        });
        let text =
            "stopping its Docker Engine, so that another manager becomes leader and replaces it";
        out.push(report(Level::Info, "hand-over", Some(address), text));
        out.push(Effect::StopLocalEngine { id });
    }

    /// Sends requests.
    fn send(
        &mut self,
        steps: Vec<Step>,
        authority: Authority,
        not_after: BootInstant,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        let mut calls = BTreeMap::new();
        for step in steps {
            let id = CallId(self.next_call);
            self.next_call += 1;
            let text = format!("{}: {}", step.action.verb_in(self.wording()), step.why);
            out.push(report(
                Level::Info,
                "step",
                Some(step.address.clone()),
                text,
            ));
            let call = Call {
                id,
                address: step.address,
                authority,
                not_after,
                action: step.action,
            };
            if authority == Authority::Recovery {
                self.quorum_loss.retries.sent(&call, now, &self.policy);
            } else if let Some(reconcile_state) = &mut self.reconcile_state {
                reconcile_state.sent(&call, now, &self.policy);
            }
            out.push(Effect::Mutate(call.clone()));
            calls.insert(id, call);
        }
        if !calls.is_empty() {
            let deadline = not_after + self.timeout();
            let is_recovery = authority == Authority::Recovery;
            let is_urgent = calls
                .values()
                .any(|call| call.address.group() == self.identity.member.group());
            self.requests = Some(SentRequests {
                calls,
                reported: BTreeSet::new(),
                deadline,
                is_recovery,
                is_urgent,
            });
        }
    }

    /// Handles the result of a request.
    fn on_call_result(&mut self, id: CallId, outcome: &Outcome, now: Now, out: &mut Vec<Effect>) {
        let wording = self.wording();
        let Some(requests) = &mut self.requests else {
            return;
        };
        let Some(call) = requests.calls.remove(&id) else {
            return;
        };
        let verb = call.action.verb_in(wording);
        let (level, text) = match outcome {
            Outcome::Done => (Level::Debug, format!("{verb}: done")),
            Outcome::Begun(what) => (Level::Info, format!("{verb}: {what}")),
            Outcome::NotSent(why) => (Level::Info, format!("{verb}: not sent: {why}")),
            Outcome::Refused(error) => (Level::Warn, format!("{verb}: refused: {error}")),
            Outcome::Unknown(why) => (Level::Warn, format!("{verb}: result unknown: {why}")),
        };
        // The same result of many requests for a group is reported once.
        if requests
            .reported
            .insert((call.address.group().to_owned(), text.clone()))
        {
            out.push(report(level, "outcome", Some(call.address.clone()), text));
        }
        if requests.is_recovery {
            self.quorum_loss
                .retries
                .answered(&call, outcome, now, &self.policy);
        } else if let Some(reconcile_state) = &mut self.reconcile_state {
            reconcile_state.answered(&call, outcome, now, &self.policy);
        }
        if requests.calls.is_empty() {
            // The time that the requests took counts as a pause.
            let elapsed = self
                .last
                .planned
                .map_or(Duration::ZERO, |planned| now.since(planned.boot));
            let has_more = self.last.plan.steps.len() >= self.policy.max_requests;
            let pause = if requests.is_urgent || has_more {
                Duration::ZERO
            } else {
                self.listing_pause().saturating_sub(elapsed)
            };
            self.requests = None;
            self.lease_guard = LeaseGuard::closed();
            self.settled_at = now.boot;
            self.observe_in(pause, now);
        }
    }

    fn on_engine_stopped(
        &mut self,
        id: EffectId,
        answer: Result<(), EffectError>,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        if self
            .stopping_engine
            .take_if(|stopping| stopping.id == id)
            .is_none()
        {
            return;
        }
        let (level, text) = match answer {
            Ok(()) => (Level::Info, "stopped the local Docker Engine".to_owned()),
            Err(why) => {
                self.observe_in(self.policy.backoff, now);
                (
                    Level::Warn,
                    format!("cannot stop the local Docker Engine: {why}"),
                )
            }
        };
        out.push(report(level, "engine-stopped", None, text));
    }
}
