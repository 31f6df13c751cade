//! Quorum recovery: the only changes without a committed write.
//!
//! Too few voters run to commit anything, so a member's IP address and volume are the lock. Every
//! controller arrives at the same token, at the same address, with the same volume.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Action, Address, Authority, BootInstant, ClusterState, Condition, Effect, Epoch, Inventory,
    Leadership, Level, Machine, Now, Observation, Operation, Phase, Plan, Policy, Role, Spec,
    SwarmView, Token, Volume, short_duration,
};

use crate::observation::members::ObservedState;
use crate::observation::quorum::{Vote, majority, recorded_voters};
use crate::observation::saturating_count;
use crate::operator::{NextStep, add};
use crate::reconcile_state::evidence_time;
use crate::reconcile_state::retries::RetryTracker;
use crate::reconciler::Reconciler;
use crate::reconciler::lease_guard::LeaseGuard;
use crate::reconciler::reports::report;
use crate::reconciler::status::ControllerRole;
use crate::repair::{self, LostMachine, RepairStep};

/// Number of turns by which a recovery waits longer while managers that join or leave would be
/// enough for a majority.
const UNCERTAIN_TURNS: usize = 2;

/// Interval of listings without a leader. A recovery needs two, a minute apart.
const LISTING_EVERY: Duration = Duration::from_secs(5);

/// Time in which running managers boot and elect a leader. After it, a person must
/// look.
const ELECTION_TIMEOUT: Duration = Duration::from_mins(5);

/// Detects the loss of the quorum.
#[derive(Debug, Clone, Default)]
pub(super) struct QuorumLoss {
    /// Start of the time without a leader. Short interruptions by a leader do not end it.
    no_leader_since: Option<BootInstant>,
    /// Start of the time without any leader.
    leaderless_since: Option<BootInstant>,
    /// Start of the time in which only an election is missing.
    electing_since: Option<BootInstant>,
    /// Start of the time with a leader.
    followed_since: Option<BootInstant>,
    /// Start of the last listing without a leader.
    listed_at: Option<BootInstant>,
    /// First complete listing with too few running managers.
    short_since: Option<BootInstant>,
    /// First complete listing in which so many managers are terminated that no leader can exist.
    terminated_at: Option<BootInstant>,
    /// True if there was such a listing, so that a recovery may have started early.
    may_be_early: bool,
    /// True if managers that join or leave would have been enough for a majority in the last such
    /// listing.
    was_uncertain: bool,
    /// Managers without any listed machine, and the first listing without one.
    absent_since: BTreeMap<Address, BootInstant>,
    /// Requests of the recovery.
    pub(super) retries: RetryTracker,
    /// Tokens of the created machines. All but the last one of a member failed.
    created: BTreeMap<Address, BTreeSet<Token>>,
    /// First observation of a leader. Before it, another controller may have been in a recovery.
    first_led_at: Option<BootInstant>,
}

impl QuorumLoss {
    /// Resets everything, because this controller leads.
    pub(super) fn reset(&mut self, now: Now) {
        *self = Self {
            first_led_at: self.first_led_at.or(Some(now.boot)),
            ..Self::default()
        };
    }

    fn forget_shortage(&mut self) {
        (self.short_since, self.terminated_at) = (None, None);
    }

    /// Records that another controller leads.
    fn note_leader(&mut self, policy: &Policy, now: Now) {
        self.forget_shortage();
        self.leaderless_since = None;
        self.electing_since = None;
        let since = *self.followed_since.get_or_insert(now.boot);
        let first_led_at = Some(*self.first_led_at.get_or_insert(now.boot));
        if now.since(since) >= policy.takeover_wait {
            *self = Self {
                followed_since: Some(since),
                first_led_at,
                ..Self::default()
            };
        }
    }

    /// Returns the time until which a recovery of another controller may still send requests. Each
    /// recovery ends with the first leader, and the next one starts after a minute without one. A
    /// new controller does not know about earlier ones, unless it `was_last_holder`.
    pub(super) fn other_recovery_deadline(
        &self,
        was_last_holder: bool,
        policy: &Policy,
        now: Now,
    ) -> BootInstant {
        let may_run_now = self.may_be_early
            || self
                .no_leader_since
                .is_some_and(|since| now.since(since) >= policy.recovery_after);
        let led_at = if may_run_now { None } else { self.first_led_at };
        if was_last_holder && !may_run_now {
            BootInstant::ZERO
        } else {
            led_at.unwrap_or(now.boot) + policy.takeover_wait
        }
    }

    /// True if a recovery may start and the next listing is due. Elections are observed more often,
    /// and must not wait for the provider.
    pub(super) fn takes_listing(&mut self, now: Now) -> bool {
        let is_due = self
            .listed_at
            .is_none_or(|listed| now.since(listed) >= LISTING_EVERY);
        let takes = self.no_leader_since.is_some() && is_due;
        if takes {
            self.listed_at = Some(now.boot);
        }
        takes
    }

    /// Returns the time of the next listing. There is none after a leader has lasted.
    pub(super) fn idle_until(&self, policy: &Policy, now: Now) -> BootInstant {
        if self.no_leader_since.is_none() {
            return BootInstant::MAX;
        }
        let listing_at = self
            .listed_at
            .map_or(now.boot, |listed_at| listed_at + LISTING_EVERY);
        listing_at.min(
            self.followed_since
                .map_or(BootInstant::MAX, |since| since + policy.takeover_wait),
        )
    }

    fn note_absent(&mut self, managers: &[Address], inventory: &Inventory, now: Now) {
        let before = std::mem::take(&mut self.absent_since);
        for address in managers
            .iter()
            .filter(|address| inventory.machines_of(address).next().is_none())
        {
            let since = before
                .get(address)
                .copied()
                .unwrap_or(evidence_time(inventory, now));
            self.absent_since.insert(address.clone(), since);
        }
    }
}

impl Reconciler {
    /// Starts or continues a quorum recovery if its conditions hold and it is this controller's
    /// turn.
    pub(super) fn consider_recovery(
        &mut self,
        seen: &Observation,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        let Some(why) = seen.leadership.why_no_leader() else {
            self.quorum_loss.note_leader(&self.policy, now);
            self.end_recovery();
            self.record_plan(Plan::default(), now, out);
            return;
        };
        self.quorum_loss
            .no_leader_since
            .get_or_insert(seen.begun.boot);
        self.quorum_loss
            .leaderless_since
            .get_or_insert(seen.begun.boot);
        self.quorum_loss.followed_since = None;
        // A leader may have come and gone while this controller waited for the answers.
        let is_stale = |planned: Now| seen.begun.since(planned.boot) > self.policy.takeover_wait;
        if self.role == ControllerRole::Recovering && self.last.planned.is_some_and(is_stale) {
            self.quorum_loss.forget_shortage();
            self.end_recovery();
        }
        // Between two listings, the condition of the last one stays.
        if seen.inventory.is_none() && !self.reported.is_empty() {
            return;
        }
        let electing_since = self.quorum_loss.electing_since.take();
        if let Err(mut condition) = self.recover(seen, why, now, out) {
            if matches!(condition, Condition::NoQuorum { .. }) {
                let waited = now.since(
                    *self
                        .quorum_loss
                        .electing_since
                        .insert(electing_since.unwrap_or(now.boot)),
                );
                if waited >= ELECTION_TIMEOUT && self.is_retired(seen) {
                    self.end_recovery();
                    return self.record_plan(Plan::default(), now, out);
                }
                if waited >= ELECTION_TIMEOUT {
                    let why = format!(
                        "{} has seen no leader for {} ({why})",
                        self.identity.member,
                        short_duration(waited)
                    );
                    condition = Condition::NeedsRecovery { why };
                }
            }
            if !matches!(
                condition,
                Condition::PartialListing | Condition::ListingFailed { .. }
            ) {
                self.end_recovery();
            }
            self.wait(condition, now, out);
        }
    }

    /// True if this manager is removed and demoted, and the machines of the others run. It never sees
    /// a leader again, and its own machine may wait for a consent for days.
    fn is_retired(&self, seen: &Observation) -> bool {
        let spec = self
            .cluster_state()
            .and_then(|state| self.specs.get(&state.value.revision));
        let Some((spec, inventory)) = spec.zip(self.last.inventory.as_ref()) else {
            return false;
        };
        seen.leadership == Leadership::NotManager
            && !spec.contains(&self.identity.member)
            && spec
                .managers()
                .iter()
                .all(|manager| inventory.running_machine_of(manager).is_some())
    }

    /// Sends the next requests of a recovery.
    fn recover(
        &mut self,
        seen: &Observation,
        why: &str,
        now: Now,
        out: &mut Vec<Effect>,
    ) -> Result<(), Condition> {
        let no_quorum = || Condition::NoQuorum {
            why: why.to_owned(),
        };
        let state = Arc::clone(&self.cluster_state().ok_or_else(no_quorum)?.value);
        if state.destroying {
            return Err(Condition::Destroying);
        }
        // The quorum can end between the reads of a cluster state and of its revision. A manager that
        // still votes then continues like one that has missed that commit.
        let votes = matches!(seen.leadership, Leadership::NoLeader(_));
        let spec = state
            .revisions()
            .filter(|revision| votes || **revision == state.revision)
            .find_map(|revision| self.specs.get(revision))
            .cloned()
            .ok_or_else(no_quorum)?;
        let inventory = match &seen.inventory {
            Some(Ok(inventory)) if inventory.complete => Arc::clone(inventory),
            // The list of hosts stays incomplete until a person switches them on.
            Some(Ok(inventory))
                if inventory
                    .machines
                    .iter()
                    .any(|machine| inventory.is_unreachable(&machine.id)) =>
            {
                return Err(no_quorum());
            }
            Some(Ok(_)) => return Err(Condition::PartialListing),
            Some(Err(failed)) => {
                return Err(Condition::ListingFailed {
                    why: failed.to_string(),
                });
            }
            None => return Err(no_quorum()),
        };
        let voters = &recorded_voters(&state, &spec, &inventory);
        let has_left = self.may_be_outside_swarm(&seen.leadership, &spec, &inventory);
        let managers = &Vec::from_iter(voters.keys().cloned());
        self.quorum_loss.note_absent(managers, &inventory, now);
        let swarm = SwarmView::default();
        let input = RecoveryInput {
            observed: &ObservedState::new(&spec, &inventory, &swarm),
            state: &state,
            spec: &spec,
            inventory: &inventory,
            managers,
            voters,
        };
        let shortage = self.recoverable_shortage(input, has_left, no_quorum, now, out)?;
        let turn_at = self.schedule_turn(input, &shortage, now);
        if inventory.at.boot < turn_at {
            check_any_ip_is_free(&spec, managers, &inventory)?;
            return Err(Condition::RecoveryPending {
                left: turn_at - now.boot,
                why: why.to_owned(),
            });
        }
        if self.role != ControllerRole::Recovering {
            self.role = ControllerRole::Recovering;
            let text = inventory.wording().choose(
                "quorum lost: this controller starts stopped managers and replaces missing ones",
                "quorum lost: this controller starts Docker where Kit stopped it",
            );
            out.push(report(Level::Warn, "recovery", None, text.to_owned()));
        }
        self.send_recovery_steps(input, now, out);
        Ok(())
    }

    /// Returns true if the Swarm may have a leader that this manager cannot see.
    fn may_be_outside_swarm(
        &self,
        leadership: &Leadership,
        spec: &Spec,
        inventory: &Inventory,
    ) -> bool {
        // A removed manager that is demoted sees no leader even if there is one, and no later
        // cluster state.
        let is_removed = !spec.members.contains_key(&self.identity.member);
        match leadership {
            // It may have been removed while it was cut off, and any other host may lead.
            Leadership::NotManager => {
                let mut running = inventory
                    .live_machines()
                    .map(|machine| &machine.ownership.address);
                let is_other_manager = |address: &Address| {
                    *address != self.identity.member && spec.managers().contains(address)
                };
                // A later revision may have it again, although its demotion has taken effect.
                let operation = self
                    .cluster_state()
                    .and_then(|state| state.value.intent(&self.identity.member));
                is_removed
                    || operation.is_some_and(|operation| operation.phase == Phase::Demote)
                    || spec
                        .members
                        .keys()
                        .any(|address| inventory.has_unreachable_host(address))
                    || (inventory.self_reported && running.any(is_other_manager))
            }
            Leadership::Unknown(_) => is_removed,
            Leadership::Leader | Leadership::Follower(_) | Leadership::NoLeader(_) => false,
        }
    }

    /// Returns the shortage of voters, or the reason why this controller does not recover.
    fn recoverable_shortage(
        &mut self,
        input: RecoveryInput<'_>,
        has_left: bool,
        no_quorum: impl Fn() -> Condition,
        now: Now,
        out: &mut Vec<Effect>,
    ) -> Result<Shortage, Condition> {
        let RecoveryInput {
            state,
            spec,
            inventory,
            managers,
            ..
        } = input;
        let Some(shortage) = self.recovery_turn(input).filter(|_| !has_left) else {
            self.quorum_loss.forget_shortage();
            if state.paused.is_none() {
                self.start_engine(now, out);
            }
            return Err(no_quorum());
        };
        // A manager that has just joined may still complete a majority, and a host that does
        // not answer may never have joined.
        let last_good = spec
            .leader
            .as_ref()
            .and_then(|group| self.specs.get(state.last_good.get(group)?));
        let is_new =
            |address: &Address| last_good.is_none_or(|good| !good.members.contains_key(address));
        let may_elect = shortage.is_uncertain || managers.iter().any(is_new);
        let obstacle = if state.paused.is_some() {
            Some("the cluster is paused".to_owned())
        } else {
            if managers
                .iter()
                .any(|address| inventory.has_unreachable_host(address))
            {
                // A host that does not answer may run, and wait for the vote of this manager.
                self.start_engine(now, out);
            }
            shortage.obstacle.clone()
        };
        let Some(why) = obstacle else {
            return Ok(shortage);
        };
        self.quorum_loss.forget_shortage();
        Err(if may_elect {
            no_quorum()
        } else {
            Condition::NeedsRecovery { why }
        })
    }

    /// Records the evidence of a shortage. Returns the boot time from which a listing lets this
    /// controller recover.
    fn schedule_turn(
        &mut self,
        input: RecoveryInput<'_>,
        shortage: &Shortage,
        now: Now,
    ) -> BootInstant {
        let RecoveryInput {
            state,
            spec,
            inventory,
            managers,
            ..
        } = input;
        let Shortage {
            mut turn,
            is_uncertain,
            proof,
            ..
        } = *shortage;
        if is_uncertain {
            turn += UNCERTAIN_TURNS;
        }
        if std::mem::replace(&mut self.quorum_loss.was_uncertain, is_uncertain)
            && !is_uncertain
            && self.role != ControllerRole::Recovering
        {
            // The Swarm may have had a quorum until now.
            self.quorum_loss.forget_shortage();
        }
        if is_outdated(managers, inventory, state.epoch) {
            // Controllers with a later cluster state go first.
            turn += managers.len();
        }
        // Two complete listings that far apart prove the loss.
        let short_since = *self
            .quorum_loss
            .short_since
            .get_or_insert(evidence_time(inventory, now));
        let proven_at = short_since.max(
            self.quorum_loss
                .no_leader_since
                .unwrap_or(BootInstant::ZERO),
        ) + self.policy.recovery_after;
        // A recovery that has begun replaces the terminated machines, and with them the proof.
        if self.role != ControllerRole::Recovering {
            let loss = &mut self.quorum_loss;
            // The proof holds for as long as the shortage, also after the provider has forgotten
            // the terminated machines.
            let has_proof = proof != Proof::Absence || loss.terminated_at.is_some();
            let is_proven =
                has_proof && !is_uncertain && managers.iter().all(|address| spec.contains(address));
            loss.terminated_at = is_proven.then(|| loss.terminated_at.unwrap_or(inventory.at.boot));
            loss.may_be_early |= is_proven;
        }
        let lease_duration = if proof == Proof::OnlySurvivor {
            Duration::ZERO
        } else {
            self.policy.takeover_wait
        };
        let proven_at = match self.quorum_loss.terminated_at {
            Some(_) if self.role == ControllerRole::Recovering && turn == 0 => BootInstant::ZERO,
            Some(terminated_at) => proven_at.min(terminated_at + lease_duration),
            None => proven_at,
        };
        proven_at + self.policy.recovery_stagger.saturating_mul(turn as u32)
    }

    fn send_recovery_steps(&mut self, input: RecoveryInput<'_>, now: Now, out: &mut Vec<Effect>) {
        let RecoveryInput {
            state,
            observed,
            inventory,
            managers,
            ..
        } = input;
        let mut plan = Plan::default();
        for address in managers {
            let Some(spec) = &self
                .specs
                .with_member(state, address)
                .filter(|_| !inventory.has_unreachable_host(address))
                .cloned()
            else {
                continue;
            };
            let next = self.recovery_step(state, spec, observed, address, now);
            add(&mut plan, address, next);
        }
        let steps = plan.steps.clone();
        self.record_plan(plan, now, out);
        if steps.is_empty() {
            self.lease_guard = LeaseGuard::Closed;
            return;
        }
        let not_after = now.boot + self.policy.lease_duration;
        self.lease_guard = LeaseGuard::Recovery { not_after };

        self.send(steps, Authority::Recovery, not_after, now, out);
    }

    /// Returns the next request for one manager: start it, attach its volume, or create it again.
    fn recovery_step(
        &mut self,
        state: &ClusterState,
        spec: &Spec,
        observed: &ObservedState<'_>,
        address: &Address,
        now: Now,
    ) -> NextStep {
        let inventory = observed.inventory;
        let member = observed.member(address);
        let volume = member.volume().ok_or(Condition::VolumeDeleted {
            has_snapshots: false,
        })?;
        let dead = member.dead().or_else(|| self.dead.get(address));
        if !member.has_machine() && dead.is_none() {
            self.check_absence(address, inventory)?;
        }
        let ip = spec.ip_of(address);
        let (action, why) = match repair::next_step(member, ip, true, inventory)? {
            RepairStep::Done => return Ok(None),
            RepairStep::Send(action, why) => (action, why),
            RepairStep::Create => {
                // The revision of the dead machine, unless the current one creates the same.
                let is_current = dead
                    .is_none_or(|dead| spec.content_of(address) == Some(&dead.ownership.content));
                let former = dead.filter(|_| !is_current);
                let former = former
                    .and_then(|dead| self.specs.with_content(address, &dead.ownership.content));
                let spec = former.unwrap_or(spec);
                let lost = LostMachine::of(dead, volume, spec);
                let why = match dead {
                    _ if inventory.self_reported => "Docker is stopped".to_owned(),
                    Some(dead) => format!("machine {} is terminated", dead.id),
                    None => "the provider no longer lists its machine".to_owned(),
                };
                let retries = &mut self.quorum_loss.retries;
                let action =
                    repair::recreate(&state.uid, spec, address, &lost, retries, inventory.at);
                let action = action.ok_or(Condition::CannotReproduce)?;
                self.count_creation(address, &action, &why)?;
                (action, why)
            }
        };
        let retries = &self.quorum_loss.retries;
        retries.may_send(address, &action, now)?;
        Ok(Some((action, why)))
    }

    /// Checks that listings have not shown a machine of `address` for long enough.
    fn check_absence(&self, address: &Address, inventory: &Inventory) -> Result<(), Condition> {
        let absence_interval = if inventory.strong {
            Duration::ZERO
        } else {
            self.policy.absence_interval
        };
        let seen_at = self
            .quorum_loss
            .absent_since
            .get(address)
            .copied()
            .unwrap_or(inventory.at.boot);
        let until = seen_at + absence_interval;
        if inventory.at.boot >= until {
            return Ok(());
        }
        Err(Condition::ConfirmingAbsence { seen_at, until })
    }

    /// Limits the machines that a recovery creates for one member, because no failures can be
    /// committed.
    fn count_creation(
        &mut self,
        address: &Address,
        action: &Action,
        why: &str,
    ) -> Result<(), Condition> {
        let Action::CreateMachine(request) = action else {
            return Ok(());
        };
        let created = self.quorum_loss.created.entry(address.clone()).or_default();
        let failed = saturating_count(created.len());
        if failed >= self.policy.max_failures && !created.contains(&request.token) {
            return Err(Condition::RecoveryFailed {
                made: failed,
                last: why.to_owned(),
            });
        }
        created.insert(request.token.clone());
        Ok(())
    }

    /// Starts the local Docker Engine: enough managers run, but none leads, perhaps because this
    /// one stopped its Engine for a successor that then failed.
    fn start_engine(&mut self, now: Now, out: &mut Vec<Effect>) {
        let since = self
            .quorum_loss
            .leaderless_since
            .max(self.engine_started_at)
            .unwrap_or(now.boot);
        let is_paused = self.cluster_state().is_some_and(|state| {
            state
                .value
                .paused_members
                .contains_key(&self.identity.member)
        });
        if now.since(since) < self.policy.recovery_after
            || self.stopping_engine.is_some()
            || is_paused
        {
            return;
        }
        let text = "this manager sees no Swarm leader, and starts its Docker if that is stopped";
        out.push(report(Level::Info, "engine-started", None, text));
        self.engine_started_at = Some(now.boot);
        let id = self.effect_id();
        out.push(Effect::StartLocalEngine { id });
    }

    fn end_recovery(&mut self) {
        if self.role == ControllerRole::Recovering {
            self.role = ControllerRole::Standby;
        }
        self.lease_guard = LeaseGuard::Closed;
    }

    /// Returns this controller's turn if the running managers may be no majority of the voters.
    ///
    /// One vote changes at a time. So if they are too few with or without that vote, the others
    /// cannot have a leader that this manager does not see.
    ///
    /// A host that does not answer does not count as running: no provider will ever report its
    /// state. That is safe, because a recovery only starts Docker on hosts that answer, and each host
    /// accepts one machine at a time.
    fn recovery_turn(&self, input: RecoveryInput<'_>) -> Option<Shortage> {
        let RecoveryInput {
            state,
            spec,
            inventory,
            managers,
            voters,
            observed,
        } = input;
        let me = &self.identity.member;
        let answers = |address: &&Address| !inventory.has_unreachable_host(address);
        let (mut running, missing): (Vec<_>, Vec<_>) = managers.iter().partition(|address| {
            observed.member(address).assess(Role::Plain, true).may_run() && answers(address)
        });
        let certain = |addresses: &[&Address]| {
            addresses
                .iter()
                .filter(|address| **address == me || voters[**address] == Vote::Certain)
                .count()
        };
        if certain(&running) > missing.len() {
            return None;
        }
        let (answering, needed) = (
            managers.iter().filter(answers).count(),
            majority(saturating_count(managers.len())) as usize,
        );
        let obstacle = (answering < needed || !missing.iter().any(answers)).then(|| format!("{me} reaches the hosts of {answering} of {} managers, and the Swarm needs {needed}", managers.len()));
        // The controller of a manager without a vote may never act.
        running.sort_by_key(|address| voters[*address] == Vote::Changing);
        // A host reports its own state, which proves nothing.
        let terminated = missing
            .iter()
            .filter(|address| !inventory.self_reported && is_terminated(state, observed, address))
            .count();
        let mut others = inventory
            .live_machines()
            .map(|machine| &machine.ownership.address);
        let proof = match () {
            // This controller may have missed the join of another member.
            () if 2 * terminated < managers.len().max(spec.managers().len()) => Proof::Absence,
            () if others.any(|other| other.group() == me.group() && other != me) => {
                Proof::Termination
            }
            () => Proof::OnlySurvivor,
        };
        Some(Shortage {
            turn: running.iter().position(|address| *address == me)?,
            is_uncertain: running.len() > certain(&missing),
            obstacle,
            proof,
        })
    }
}

/// True if the machine of a manager is terminated, and nothing points to a new one that the
/// provider does not list yet. Docker lists no removed container, so a strongly consistent listing
/// without the machine proves the same.
fn is_terminated(state: &ClusterState, observed: &ObservedState<'_>, address: &Address) -> bool {
    let member = observed.member(address);
    let dead = member.dead();
    if member.has_machine() || (dead.is_none() && !observed.inventory.strong) {
        return false;
    }
    let is_requested = |operation: &Operation| {
        operation.request_hash.is_some()
            && dead.is_none_or(|dead| operation.generation > dead.ownership.generation)
    };
    !state.operations.get(address).is_some_and(is_requested)
        && member
            .volume()
            .and_then(Volume::holder)
            .is_none_or(|holder| member.machine(&holder.machine).is_some())
}

/// Evidence that the Swarm has no leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Proof {
    /// Too few managers run. They may only be starting, or missing in a listing, so a second
    /// listing must confirm it.
    Absence,
    /// So many managers are terminated that the others are no majority. Only the lease of one of
    /// those may still be open.
    Termination,
    /// The same, and no other manager has a machine that could use a lease.
    OnlySurvivor,
}

/// Too few running voters, as one controller sees them.
struct Shortage {
    /// Number of controllers that recover before this one.
    turn: usize,
    /// True if managers that join or leave would be enough for a majority.
    is_uncertain: bool,
    /// Why no recovery by a controller can reach a majority.
    obstacle: Option<String>,
    proof: Proof,
}

/// Inputs of the decision on a recovery.
#[derive(Clone, Copy)]
struct RecoveryInput<'a> {
    state: &'a ClusterState,
    spec: &'a Spec,
    inventory: &'a Inventory,
    /// The listing by member, without nodes.
    observed: &'a ObservedState<'a>,
    /// The keys of `voters`.
    managers: &'a [Address],
    voters: &'a BTreeMap<Address, Vote>,
}

/// Checks that a recovery will have a step: not every manager that must return has lost its IP
/// address to an unmanaged resource.
fn check_any_ip_is_free(
    spec: &Spec,
    managers: &[Address],
    inventory: &Inventory,
) -> Result<(), Condition> {
    let holders: Option<Vec<_>> = managers
        .iter()
        .filter(|address| inventory.running_machine_of(address).is_none())
        .map(|address| repair::unmanaged_holder(spec.ip_of(address), inventory))
        .collect();
    holders.into_iter().flatten().next().map_or(Ok(()), Err)
}

/// True if a manager was created after this epoch: this controller has not read the last cluster
/// state.
fn is_outdated(managers: &[Address], inventory: &Inventory, epoch: Epoch) -> bool {
    let mut machines = managers
        .iter()
        .flat_map(|address| inventory.machines_of(address));
    machines.any(|machine: &Machine| machine.ownership.generation.0 > epoch.0)
}
