//! Handles observations: checks the leadership, loads missing revisions, waits for the previous lease, and plans.

use std::sync::Arc;

use kit_model::{
    Approval, BlockedCondition, ClusterState, Condition, Effect, EffectId, Inventory, Leadership, LeaseHolder,
    LeaseState, Level, Now, Observation, RevisionId, Spec, StateError, StoreError, SwarmView, Versioned,
};

use super::hooks::count_changes;
use super::{ControllerRole, Pending, Reconciler, SeenState, Then, Writing, report};
use crate::identity::identify_nodes;
use crate::lease_guard::LeaseGuard;
use crate::observed::ObservedState;
use crate::plan::{plan, service_reports};
use crate::reconcile_state::ReconcileState;

/// Maximum number of revisions that are loaded at the same time.
const MAX_LOADS: usize = 8;

/// Interval between the starts of observations without a leader: a new leader acts at once.
const ELECTION_POLL_MS: u64 = 500;

impl Reconciler {
    pub(super) fn observed(&mut self, mut seen: Observation, now: Now, out: &mut Vec<Effect>) {
        if let (Some(Ok(inventory)), Some(Ok(swarm))) = (&seen.inventory, &mut seen.swarm) {
            let services = service_reports(&seen.boot_findings);
            *swarm = Arc::new(SwarmView { services, ..identify_nodes(swarm, inventory) });
        }
        self.observe_in(self.policy.standby_every_ms, now);
        let former = self.note_state(&seen, now);
        // Only the controller on the leader logs the changes of operators.
        if let (Some(former), Some(seen), Leadership::Leader) = (&former, &self.seen, &seen.leadership) {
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
            self.wait(Condition::TooOld { format: *format }, out);
            return;
        }
        let leads = seen.leadership == Leadership::Leader;
        let led = std::mem::replace(&mut self.leads, leads);
        if leads {
            if !led {
                let others_end_ms = self.quorum_loss.others_end_ms(self.acted_alone(&seen), &self.policy, now);
                self.recovery_until_ms = self.recovery_until_ms.max(others_end_ms);
                self.reconcile_state = Some(ReconcileState::new(now));
                self.lease_guard = LeaseGuard::closed();
                self.role = ControllerRole::Waiting;
                out.push(report(Level::Info, "leads", None, "elected as Swarm leader".to_owned()));
            }
            self.quorum_loss.reset(now);
            self.observe_in(self.policy.observe_every_ms, now);
            if let Err(condition) = self.reconcile(&seen, now, out) {
                self.wait(condition, out);
            }
            return;
        }
        if led {
            out.push(report(Level::Info, "follows", None, "no longer Swarm leader".to_owned()));
        }
        if self.role != ControllerRole::Recovering {
            self.stand_down(ControllerRole::Standby);
        }
        if !matches!(seen.leadership, Leadership::Follower(_)) {
            self.observe_in(ELECTION_POLL_MS.saturating_sub(now.since(seen.begun.boot_ms)), now);
        }
        // A quorum recovery needs the revisions, and could not read them any more.
        self.load_missing(now, out);
        self.consider_recovery(&seen, now, out);
    }

    pub(super) fn me(&self) -> LeaseHolder {
        LeaseHolder { member: self.identity.member.clone(), boot_id: self.identity.boot_id.clone() }
    }

    /// Reports a condition of the whole cluster.
    fn wait(&mut self, reason: Condition, out: &mut Vec<Effect>) {
        self.report_conditions(vec![BlockedCondition { address: None, reason }], out);
    }

    /// True if no other controller acted since the machine booted, as in a new cluster or after a restart of kitc.
    fn acted_alone(&self, seen: &Observation) -> bool {
        match &seen.cluster_state {
            Ok(Some(state)) => state.value.holder.as_ref().is_none_or(|holder| *holder == self.me()),
            Ok(None) => true,
            Err(_) => false,
        }
    }

    /// Stores a new version of the cluster state, and returns the former one.
    fn note_state(&mut self, seen: &Observation, now: Now) -> Option<SeenState> {
        let Ok(Some(state)) = &seen.cluster_state else { return None };
        if self.seen.as_ref().is_some_and(|known| known.state.version == state.version) {
            return None;
        }
        let is_other = state.value.holder.as_ref().is_some_and(|holder| *holder != self.me());
        if is_other && self.reconcile_state.is_some() {
            // After changes by another controller, the timers and results of this one are outdated.
            self.reconcile_state = Some(ReconcileState::new(now));
        }
        // A redeemed join ticket opens no lease. Otherwise many joins would delay the leader again and again.
        let same = self.seen.as_ref().filter(|known| known.state.value.differs_only_in_tickets(&state.value));
        let first_ms = same.map_or(now.boot_ms, |known| known.first_ms);
        self.seen.replace(SeenState { state: state.clone(), first_ms })
    }

    fn stand_down(&mut self, role: ControllerRole) {
        self.role = role;
        self.lease_guard = LeaseGuard::closed();
        self.reconcile_state = None;
        self.last.converged = false;
    }

    /// Plans and commits the next steps, if this controller may act.
    fn reconcile(&mut self, seen: &Observation, now: Now, out: &mut Vec<Effect>) -> Result<(), Condition> {
        let state = match &seen.cluster_state {
            Err(StoreError::Corrupt(why)) => return Err(Condition::StoreCorrupt { why: why.clone() }),
            Err(error) => return Err(Condition::NoQuorum { why: error.to_string() }),
            Ok(None) => return self.write_first_state(seen, now, out),
            Ok(Some(state)) => {
                let mut state = state.clone();
                // A write without an answer may still be committed, with the generations of its epoch.
                state.value.epoch = state.value.epoch.max(self.tried_epoch);
                state
            }
        };
        if let Some(error) = &seen.state_unreadable {
            return Err(Condition::RevisionUnreadable { why: error.to_string() });
        }
        if self.identity.uid.as_ref().is_some_and(|uid| *uid != state.value.uid) {
            let why = format!("it belongs to {}, another cluster", state.value.uid);
            return Err(Condition::RevisionUnreadable { why });
        }
        if self.load_missing(now, out) {
            let unloadable = self.unloadable.as_ref().map(|(revision, why, _)| format!("{revision}: {why}"));
            return unloadable.map_or(Ok(()), |why| Err(Condition::RevisionUnreadable { why }));
        }
        let fresh_ms = self.wait_for_lease(&state.value, now)?;
        let (Some(inventory), Some(swarm)) = (&seen.inventory, &seen.swarm) else {
            self.observe_in(0, now);
            return Ok(());
        };
        // An earlier listing may lack changes under the previous cluster state.
        if seen.begun.boot_ms < fresh_ms {
            self.observe_in(0, now);
            return Ok(());
        }
        let inventory = inventory.as_ref().map_err(|why| Condition::ListingFailed { why: why.clone() })?;
        let swarm = swarm.as_ref().map_err(|why| Condition::SwarmUnreadable { why: why.clone() })?;
        if self.role != ControllerRole::LeaseHolder {
            self.role = ControllerRole::LeaseHolder;
            out.push(report(Level::Info, "took-over", None, "this controller now manages the cluster".to_owned()));
        }
        if self.stopping_engine.is_none() {
            self.plan(seen, state, inventory, swarm, now, out);
        }
        Ok(())
    }

    /// Waits until no earlier leader and no quorum recovery can send requests. Returns the earliest start of a usable observation.
    fn wait_for_lease(&mut self, state: &ClusterState, now: Now) -> Result<u64, Condition> {
        let first_ms = self.seen.as_ref().map_or(now.boot_ms, |seen| seen.first_ms);
        let is_mine = state.holder.as_ref().is_none_or(|holder| *holder == self.me());
        let is_open = !is_mine && state.lease == LeaseState::Open;
        let lease_ms = if is_open { first_ms.saturating_add(self.policy.takeover_ms) } else { 0 };
        let until_boot_ms = if now.boot_ms < self.recovery_until_ms { self.recovery_until_ms } else { lease_ms };
        if now.boot_ms < until_boot_ms {
            self.role = ControllerRole::Waiting;
            self.next_observation_ms = until_boot_ms.min(now.boot_ms + self.policy.observe_every_ms);
            return Err(Condition::PreviousLease { until_boot_ms });
        }
        Ok(first_ms.max(self.settled_ms).max(self.recovery_until_ms).max(lease_ms))
    }

    fn plan(
        &mut self,
        seen: &Observation,
        state: Versioned<ClusterState>,
        inventory: &Inventory,
        swarm: &SwarmView,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        let Some(spec) = self.specs.committed(&state.value) else { return };
        let timers = self.reconcile_state.get_or_insert_with(|| ReconcileState::new(now));
        timers.hear_boots(&seen.boot_findings);
        timers.observe(&spec, inventory, swarm, &state.value, now, &self.policy);
        let (specs, me) = (&self.specs, &self.identity);
        let planned = plan(specs, inventory, swarm, &state.value, timers, &self.policy, me, now);
        self.report_conditions(planned.blocked.clone(), out);
        self.commit(state, planned, now, out);
    }

    /// Remembers terminated managers for a quorum recovery.
    fn note_dead_managers(&mut self) {
        let (Some(inventory), Some(seen)) = (&self.last.inventory, &self.seen) else { return };
        let Some(spec) = self.specs.get(&seen.state.value.revision) else { return };
        let swarm = SwarmView::default();
        let observed = ObservedState::new(spec, inventory, &swarm);
        for address in spec.leader_group().into_iter().flat_map(|group| &group.members) {
            let member = observed.member(address);
            if member.live().next().is_some() {
                self.dead.remove(address);
            } else if let Some(dead) = member.dead() {
                self.dead.insert(address.clone(), dead.clone());
            }
        }
    }

    /// Writes the first cluster state. Only the first manager does, and only if no volume was ever formed.
    fn write_first_state(&mut self, seen: &Observation, now: Now, out: &mut Vec<Effect>) -> Result<(), Condition> {
        let inventory = match &seen.inventory {
            Some(Ok(inventory)) => inventory,
            Some(Err(why)) => return Err(Condition::ListingFailed { why: why.clone() }),
            None => {
                self.observe_in(0, now);
                return Ok(());
            }
        };
        if self.seen.is_some() || crate::is_formed(inventory) {
            return Err(Condition::StoreLost);
        }
        if !inventory.complete {
            return Err(Condition::PartialListing);
        }
        let uid = self.identity.uid.clone().or_else(|| seen.cluster_claim.as_ref().map(|claim| claim.uid.clone()));
        let (Some(revision), Some(uid), Some(_)) =
            (self.first_revision.clone(), uid, inventory.volume_of(&self.identity.member))
        else {
            return Err(Condition::NotFormed);
        };
        let effect = Pending { id: self.effect_id(), started_ms: now.boot_ms };
        let state = Box::new(ClusterState::first(uid, revision.clone()));
        out.push(Effect::CreateState { id: effect.id, cluster_state: state.clone(), revision });
        out.push(report(Level::Info, "forms", None, "new cluster: writing the first cluster state".to_owned()));
        self.writing = Some(Writing { effect, state, then: Then::Nothing });
        Ok(())
    }

    /// Loads revisions that are needed. Returns true if some are missing.
    fn load_missing(&mut self, now: Now, out: &mut Vec<Effect>) -> bool {
        let Some(seen) = &self.seen else { return false };
        self.specs.retain(&seen.state.value);
        let missing = self.specs.missing(&seen.state.value);
        self.unloadable.take_if(|(revision, ..)| !missing.contains(revision));
        if self.unloadable.as_ref().is_some_and(|(_, _, retry_ms)| now.boot_ms < *retry_ms) {
            return true;
        }
        for revision in missing.iter().take(MAX_LOADS) {
            if !self.loading.values().any(|loading| loading == revision) {
                let id = self.effect_id();
                self.loading.insert(id, revision.clone());
                out.push(Effect::LoadRevision { id, revision: revision.clone() });
            }
        }
        !missing.is_empty()
    }

    pub(super) fn revision_loaded(
        &mut self,
        id: EffectId,
        revision: RevisionId,
        answer: Result<Arc<Spec>, String>,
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
                    self.observe_in(0, now);
                }
            }
            answer => {
                let why = answer.map_or_else(|why| why, |spec| format!("it contains revision {}", spec.revision));
                out.push(report(Level::Warn, "revision", None, format!("cannot read revision {revision}: {why}")));
                self.unloadable = Some((revision, why, now.boot_ms.saturating_add(self.policy.backoff_ms)));
            }
        }
    }
}

/// Returns a log entry for each change that an operator made between two cluster states.
fn operator_changes(before: &ClusterState, now: &ClusterState) -> Vec<Effect> {
    let mut entries = Vec::new();
    let mut add = |kind: &str, address, message: String| entries.push(report(Level::Info, kind, address, message));
    if now.revision != before.revision {
        let by = now.commits.get(&now.revision).map_or_else(String::new, |commit| format!("{} committed ", commit.by));
        let text = format!("{by}revision {}, replacing {}", now.revision.short(), before.revision.short());
        add("committed", None, text);
    }
    match (&before.paused, &now.paused) {
        (Some(_), None) => add("resumed", None, "the cluster is no longer paused".to_owned()),
        (was, Some(why)) if was.as_ref() != Some(why) => add("paused", None, why.clone()),
        _ => {}
    }
    for approval in now.approvals.difference(&before.approvals) {
        let text = match approval {
            Approval::ReplaceVolume(_) => "replacing its volume with an empty one was approved",
            Approval::Outage(_) => "replacing it was approved, although the Swarm has no leader until it is back",
            Approval::Rejoin(_) => "rejoining as a new node with the data on its volume was approved",
            Approval::Replace { .. } => "an operator wants a new machine for it",
            Approval::Restore { snapshot, .. } => &format!("an operator wants its volume restored from {snapshot}"),
        };
        add("approved", Some(approval.address().clone()), text.to_owned());
    }
    if now.destroying && !before.destroying {
        add("destroying", None, "the cluster is being destroyed; repairs have ended".to_owned());
    }
    entries
}
