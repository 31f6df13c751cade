//! From an observation to a plan: the leadership, missing revisions, and the previous lease.

use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    BootInstant, ClusterState, Condition, Effect, EffectError, EffectId, Inventory, Leadership,
    LeaseHolder, LeaseState, Level, Now, Observation, Phase, RevisionId, Spec, StoreError,
    SwarmView, Versioned, Workload,
};

use crate::enrollment::first_machines::adopt_first_machines;
use crate::observation::identity::identify_observed;
use crate::observation::members::{ObservedMember, ObservedState};
use crate::operator::is_formed;
use crate::plan::plan_observed;
use crate::reconcile_state::ReconcileState;
use crate::reconcile_state::timers::Timer;
use crate::reconciler::hooks::count_changes;
use crate::reconciler::lease_guard::LeaseGuard;
use crate::reconciler::reports::{operator_changes, report};
use crate::reconciler::status::ControllerRole;
use crate::reconciler::{AfterCommit, PendingWrite, Reconciler, SeenState};
use crate::step::waits;

/// Maximum number of revisions that are loaded at the same time.
const MAX_LOADS: usize = 8;

/// Interval between the starts of observations without a leader: a new leader acts at once.
const ELECTION_POLL: Duration = Duration::from_millis(500);

impl Reconciler {
    pub(super) fn on_observation(
        &mut self,
        mut seen: Observation,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        if let Some(Ok(inventory)) = &mut seen.inventory {
            self.specs.use_current_hashes(inventory);
        }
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
            // The former leader has logged its own changes.
            if self.leads {
                out.extend(count_changes(&former.state.value, &seen.state.value));
            }
        }
        if let Some(Ok(inventory)) = &seen.inventory {
            self.last.inventory = Some(Arc::clone(inventory));
        }
        if let Some(Ok(swarm)) = &seen.swarm {
            self.last.swarm = Some(Arc::clone(swarm));
        }
        self.note_dead_managers();
        if let Err(StoreError::TooNew { format }) = &seen.cluster_state {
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
                self.lease_guard = LeaseGuard::Closed;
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

    pub(super) fn me(&self) -> LeaseHolder {
        LeaseHolder {
            member: self.identity.member.clone(),
            boot_id: self.identity.boot_id.clone(),
        }
    }

    /// Reports a condition of the whole cluster.
    pub(super) fn wait(&mut self, reason: Condition, now: Now, out: &mut Vec<Effect>) {
        self.record_plan(waits(reason), now, out);
    }

    /// True if another controller wrote `state` last.
    fn has_other_holder(&self, state: &ClusterState) -> bool {
        state.holder.iter().any(|holder| *holder != self.me())
    }

    /// True if no other controller acted since the machine booted, as in a new cluster or after a
    /// restart of kitc.
    fn was_last_holder(&self, seen: &Observation) -> bool {
        match &seen.cluster_state {
            Ok(Some(state)) => !self.has_other_holder(&state.value),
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
        // An idle leader writes nothing, so an operator's write still names the former one.
        let is_still_idle = self
            .last_state
            .as_ref()
            .is_some_and(|known| stays_idle(&known.state.value, &state.value));
        if self.has_other_holder(&state.value) && self.reconcile_state.is_some() && !is_still_idle {
            // After changes by another controller, the timers and results of this one are outdated.
            self.reconcile_state = Some(ReconcileState::new(now));
        }
        if let Some((known, memory)) = self.last_state.as_ref().zip(self.reconcile_state.as_mut())
            && has_commit_between(&known.state.value, &state.value)
        {
            // A member can get orders from a revision that no plan has seen.
            memory.timers.reset(Timer::Demotion);
            // It may open a port again, or keep the other one of a slot's two machines. Only the update
            // of a member goes on in any revision.
            for (address, operation) in &state.value.operations {
                if address.slot().is_some()
                    || !operation.is_update()
                    || operation.phase != Phase::Drain
                {
                    memory
                        .timers
                        .postpone(Timer::PortClosed, address.as_str(), now.boot);
                }
            }
        }
        // A redeemed join ticket opens no lease. Otherwise many joins would delay the leader again
        // and again.
        let same = self
            .last_state
            .as_ref()
            .filter(|known| known.state.value.differs_only_in_tickets(&state.value));
        let first_seen_at = same.map_or(now.boot, |known| known.first_seen_at);
        self.last_state.replace(SeenState {
            state: state.clone(),
            first_seen_at,
        })
    }

    fn stand_down(&mut self, role: ControllerRole) {
        self.role = role;
        self.lease_guard = LeaseGuard::Closed;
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
            return self.check_loadable();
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
        let is_open = self.has_other_holder(state) && state.lease == LeaseState::Open;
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
        timers.discount_interruption(now);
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
        for address in &planned.traffic.pulls.waiting {
            timers
                .timers
                .confirm(Timer::Pulling, address.as_str(), 0, now);
        }
        let timer_at = planned.next_timer.map(|left| now.boot + left);
        let expiry = timers.next_expiry(seen.begun.boot, &self.policy);
        self.idle_until = timer_at
            .into_iter()
            .chain(expiry)
            .min()
            .unwrap_or(BootInstant::MAX);
        self.reads_tasks =
            planned.reads_tasks || (self.reads_tasks && state.value.has_open_update());
        if self.reads_tasks && swarm.workload == Workload::NotRead {
            self.idle_until = BootInstant::ZERO;
        }
        self.record_plan(planned, now, out);
        self.commit_and_lease(state, now, out);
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
        if self.last_state.is_some() || is_formed(inventory) {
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
        let mut state = Box::new(ClusterState::first(uid, revision.clone()));
        // Its token tells whether an operator may have requested the other machines.
        let own = inventory.live_machines_of(&self.identity.member).next();
        if own.is_none() && !inventory.strong {
            return Err(Condition::NotFormed);
        }
        if own.is_some_and(|own| own.ownership.token.is_marked()) {
            let Some(spec) = self.specs.get(&revision) else {
                self.load(&[revision], now, out);
                return self.check_loadable();
            };
            adopt_first_machines(&mut state, spec, now.wall);
        }
        let effect = self.pending(now);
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
        self.load(&missing, now, out);
        !missing.is_empty()
    }

    /// Fails if the last attempt to load a needed revision has failed.
    fn check_loadable(&self) -> Result<(), Condition> {
        match &self.unloadable {
            Some((revision, why, _)) => Err(Condition::RevisionUnreadable {
                why: format!("{revision}: {why}"),
            }),
            None => Ok(()),
        }
    }

    fn load<'r>(
        &mut self,
        missing: impl IntoIterator<Item = &'r RevisionId>,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        if self
            .unloadable
            .as_ref()
            .is_some_and(|(_, _, retry_at)| now.boot < *retry_at)
        {
            return;
        }
        for revision in missing.into_iter().take(MAX_LOADS) {
            if !self.loading.values().any(|loading| loading == revision) {
                let id = self.effect_id();
                self.loading.insert(id, revision.clone());
                out.push(Effect::LoadRevision {
                    id,
                    revision: revision.clone(),
                });
            }
        }
    }

    pub(super) fn on_revision(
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

/// True if an operator has committed a revision between two versions, even if a second commit has
/// returned to the first revision.
fn has_commit_between(before: &ClusterState, after: &ClusterState) -> bool {
    before.revision != after.revision
        || before.commits.get(&before.revision) != after.commits.get(&after.revision)
}

/// True if no controller has opened a lease between two versions, and neither has an operation.
fn stays_idle(before: &ClusterState, after: &ClusterState) -> bool {
    let is_idle = |state: &ClusterState| {
        state.lease != LeaseState::Open && state.operations.is_empty() && state.batches.is_empty()
    };
    (before.epoch, &before.holder) == (after.epoch, &after.holder)
        && is_idle(before)
        && is_idle(after)
}
