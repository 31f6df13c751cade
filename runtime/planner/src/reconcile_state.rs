//! State that the leader keeps between observations. A new leader starts with an empty one.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use kit_model::{
    Action, Address, Availability, BootFinding, Call, CallError, ClusterState, ErrorClass, Generation, Inventory,
    MachineId, MachineState, Node, NodeId, Now, Outcome, Policy, RevisionId, Role, Spec, SwarmView,
};
use serde::{Deserialize, Serialize};

use crate::observed::{NodeHealth, ObservedMember, ObservedState};
use crate::retry::RetryTracker;

/// Timers and results of requests, as one leader observed them. Times are milliseconds of its boot clock.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReconcileState {
    /// Time of the first observation.
    began_ms: u64,
    /// Node of the Swarm leader, and the time since it leads.
    leader: Option<(NodeId, u64)>,
    #[serde(rename = "looked_ms")]
    observed_ms: Option<u64>,
    /// Healthy managers, and healthy members with an open operation or failures.
    #[serde(rename = "whole")]
    healthy: BTreeMap<Address, u64>,
    /// Machine with which a member was healthy last.
    #[serde(rename = "served")]
    healthy_machines: BTreeMap<Address, MachineId>,
    /// Members and slots without a machine in the listings.
    absent: BTreeMap<Address, Absence>,
    /// Members without a volume in the listings.
    absent_volumes: BTreeMap<Address, Absence>,
    /// Nodes that are down although their machine runs.
    down: BTreeMap<Address, u64>,
    /// Hosts that do not answer, and whether their nodes are down.
    unreachable: BTreeMap<Address, (bool, u64)>,
    /// New machines without a node yet.
    joining: BTreeMap<Address, (MachineId, u64)>,
    /// Open operations.
    operations: BTreeMap<Address, (Generation, u64)>,
    /// Drained nodes with an open operation.
    draining: BTreeMap<NodeId, u64>,
    #[serde(rename = "attempts")]
    pub(crate) retries: RetryTracker,
    /// Creations that may still take effect.
    #[serde(rename = "unknown")]
    unconfirmed: BTreeMap<Address, u64>,
    /// Answered reboots of this leader.
    reboots: BTreeMap<Address, u64>,
    /// Errors of reboots that certainly had no effect.
    failed_reboots: BTreeMap<Address, String>,
    /// Terminations that this leader requested.
    #[serde(rename = "ends")]
    terminations: BTreeMap<Address, u64>,
    /// Boot reports of machines.
    findings: BTreeMap<Address, BootFinding>,
    /// Refused creations that are not in the cluster state yet.
    refused: BTreeMap<Address, String>,
    /// Last answer of the hook of each autoscaled group.
    hook_answers: BTreeMap<String, HookAnswer>,
}

/// Result of one run of an autoscaling hook.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HookAnswer {
    /// Revision of the hook.
    revision: RevisionId,
    /// Count of the group when the run began.
    pub(crate) count: u32,
    /// Time of the answer.
    pub(crate) at_ms: u64,
    /// Wanted number of machines, or the error.
    pub(crate) wanted: Result<u32, String>,
}

/// Reads the value of a hook, and rounds it up. A negative one is 0.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
fn machines_in(value: &str) -> Result<u32, String> {
    /// Rounding errors are smaller: 0.1 * 3 / 0.1 is not 3, but needs no fourth machine.
    const TOLERANCE: f64 = 1e-9;
    const QUOTED_CHARS: usize = 40;
    let value = value.trim();
    match value.parse::<f64>() {
        Ok(number) if number.is_finite() => Ok((number - TOLERANCE).ceil() as u32),
        _ => Err(format!("expected one number, found {:?}", value.chars().take(QUOTED_CHARS).collect::<String>())),
    }
}

/// A machine or volume that complete listings do not show.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Absence {
    pub(crate) first_ms: u64,
    pub(crate) confirmed: bool,
}

/// Longest pause between two observations in which no election can have happened unnoticed. A partitioned leader still reports
/// itself as leader for 11 to 20 s, so none is elected again sooner.
const UNSEEN_ELECTION_MS: u64 = 20_000;

/// Input of one [`ReconcileState::observe`], and the timers before it.
struct Observation<'a> {
    before: ReconcileState,
    inventory: &'a Inventory,
    state: &'a ClusterState,
    now: Now,
    policy: &'a Policy,
}

impl ReconcileState {
    /// Creates the state of a new leader.
    #[must_use]
    pub fn new(now: Now) -> Self {
        Self { began_ms: now.boot_ms, ..Self::default() }
    }

    /// Updates all timers. `inventory` and `swarm` are from the same observation.
    pub fn observe(
        &mut self,
        spec: &Spec,
        inventory: &Inventory,
        swarm: &SwarmView,
        state: &ClusterState,
        now: Now,
        policy: &Policy,
    ) {
        self.observe_leader(swarm, now);
        self.observed_ms = Some(now.boot_ms);
        self.terminations.retain(|_, sent_ms| now.since(*sent_ms) < policy.settle_ms);
        // Each timer continues only if its condition still holds.
        let before = Self {
            healthy: take(&mut self.healthy),
            absent: take(&mut self.absent),
            absent_volumes: take(&mut self.absent_volumes),
            down: take(&mut self.down),
            unreachable: take(&mut self.unreachable),
            joining: take(&mut self.joining),
            operations: take(&mut self.operations),
            draining: take(&mut self.draining),
            ..Self::default()
        };
        let seen = Observation { before, inventory, state, now, policy };
        let observed = ObservedState::new(spec, inventory, swarm);
        for group in spec.groups.values() {
            for address in group.addresses() {
                self.observe_member(&seen, &address, group.role, spec.has_volume(&address), observed.member(&address));
                if group.role == Role::Manager {
                    self.observe_health(&seen, &address, &observed);
                }
            }
        }
        for volume in spec.members.values().filter_map(|member| member.data_volume()) {
            if observed.member(&volume.address).volumes.is_empty() {
                seen.note_absence(&mut self.absent_volumes, &seen.before.absent_volumes, &volume.address);
            }
        }
        let watched: BTreeSet<&Address> = state.operations.keys().chain(state.failures.keys()).collect();
        for address in watched {
            self.observe_health(&seen, address, &observed);
            if spec.content_of(address).is_none() {
                self.observe_member(&seen, address, Role::Plain, false, observed.member(address));
            }
        }
        for (address, operation) in &state.operations {
            let since = match seen.before.operations.get(address) {
                Some((generation, since)) if *generation == operation.generation => *since,
                _ => now.boot_ms,
            };
            self.operations.insert(address.clone(), (operation.generation, since));
            for node in observed.member(address).nodes.iter().filter(|node| node.availability == Availability::Drain) {
                let since = seen.before.draining.get(&node.id).copied().unwrap_or(now.boot_ms);
                self.draining.insert(node.id.clone(), since);
            }
        }
        self.confirm_requests(&observed, state, now, policy);
    }

    /// Stores the boot reports of machines.
    pub fn hear_boots(&mut self, findings: &[(Address, BootFinding)]) {
        self.findings = findings.iter().cloned().collect();
    }

    /// Stores the value or error of the hook of `group`. It ran with the settings of `revision`, while the group had `count` machines.
    pub fn hear_hook(
        &mut self,
        group: &str,
        revision: RevisionId,
        count: u32,
        value: Result<String, String>,
        now: Now,
    ) {
        let wanted = value.and_then(|value| machines_in(&value));
        self.hook_answers.insert(group.to_owned(), HookAnswer { revision, count, at_ms: now.boot_ms, wanted });
    }

    /// Returns the last answer of the hook that `group` has in `revision`.
    pub(crate) fn hook_answer(&self, group: &str, revision: &RevisionId) -> Option<&HookAnswer> {
        self.hook_answers.get(group).filter(|answer| answer.revision == *revision)
    }

    fn observe_leader(&mut self, swarm: &SwarmView, now: Now) {
        let leader = swarm.nodes.iter().find(|node| node.manager.is_some_and(|status| status.leader));
        let unseen = self.observed_ms.is_some_and(|observed| now.since(observed) >= UNSEEN_ELECTION_MS);
        let is_same = |node: &Node| !unseen && self.leader.as_ref().is_some_and(|(known, _)| *known == node.id);
        if !leader.is_some_and(is_same) {
            self.leader = leader.map(|node| (node.id.clone(), now.boot_ms));
        }
    }

    fn observe_member(
        &mut self,
        seen: &Observation<'_>,
        address: &Address,
        role: Role,
        has_volume: bool,
        member: &ObservedMember<'_>,
    ) {
        let Observation { before, now, .. } = seen;
        if has_volume && member.volumes.is_empty() {
            seen.note_absence(&mut self.absent_volumes, &before.absent_volumes, address);
        }
        let Some(machine) = member.live().last() else {
            seen.note_absence(&mut self.absent, &before.absent, address);
            return;
        };
        if seen.inventory.is_unreachable(&machine.id) {
            let is_down = member.has_only_down_nodes();
            let known = before.unreachable.get(address).copied().filter(|(was_down, _)| *was_down == is_down);
            self.unreachable.insert(address.clone(), known.unwrap_or((is_down, now.boot_ms)));
        }
        let is_running = machine.state == MachineState::Running;
        let node = member.assess(role, has_volume).node;
        if node.is_ready() || (node == NodeHealth::NotNeeded && is_running) {
            return;
        }
        if is_running && matches!(node, NodeHealth::Down | NodeHealth::NotPromoted) {
            let since = before.down.get(address).copied().unwrap_or(now.boot_ms);
            self.down.insert(address.clone(), since);
        }
        let is_new = node == NodeHealth::Missing || seen.state.intent(address).is_some();
        if is_new && (is_running || machine.state == MachineState::Pending) {
            let since = match before.joining.get(address) {
                Some((id, since)) if *id == machine.id => *since,
                _ => now.boot_ms,
            };
            self.joining.insert(address.clone(), (machine.id.clone(), since));
        }
    }

    fn observe_health(&mut self, seen: &Observation<'_>, address: &Address, observed: &ObservedState<'_>) {
        if !observed.is_healthy(address) {
            return;
        }
        let since = seen.before.healthy.get(address).copied().unwrap_or(seen.now.boot_ms);
        self.healthy.insert(address.clone(), since);
        if let Some(machine) = observed.member(address).live().next() {
            self.healthy_machines.insert(address.clone(), machine.id.clone());
        }
    }

    /// Removes requests that had a visible effect, or can no longer have one.
    fn confirm_requests(&mut self, observed: &ObservedState<'_>, state: &ClusterState, now: Now, policy: &Policy) {
        self.unconfirmed.retain(|address, since| {
            let generation = state.intent(address).map(|intent| intent.generation);
            let machines = &observed.member(address).machines;
            let is_listed = machines.iter().any(|it| generation.is_none_or(|made| it.ownership.generation >= made));
            !is_listed && now.since(*since) < policy.settle_ms
        });
        self.retries.note_created(|address, token| observed.created_with(address, token));
        let is_done = |address: &Address| self.healthy.contains_key(address) && !state.operations.contains_key(address);
        self.retries.forget(is_done, now, policy);
    }

    /// Records that a request is being sent.
    pub fn sent(&mut self, call: &Call, now: Now, policy: &Policy) {
        self.retries.sent(call, now, policy);
        match call.action {
            Action::RebootMachine { .. } => {
                self.reboots.remove(&call.address);
                self.failed_reboots.remove(&call.address);
            }
            Action::TerminateMachine { .. } => {
                self.terminations.insert(call.address.clone(), now.boot_ms);
            }
            _ => {}
        }
    }

    /// Records the result of a request.
    pub fn answered(&mut self, call: &Call, outcome: &Outcome, now: Now, policy: &Policy) {
        if matches!(call.action, Action::RebootMachine { .. }) && !matches!(outcome, Outcome::Unknown(_)) {
            self.reboots.insert(call.address.clone(), now.boot_ms);
            if let Outcome::NotSent(why) | Outcome::Refused(CallError { message: why, .. }) = outcome {
                self.failed_reboots.insert(call.address.clone(), why.clone());
            }
        }
        let creates = matches!(
            call.action,
            Action::CreateMachine(_) | Action::CreateVolume { .. } | Action::CreateResource { .. }
        );
        if !self.retries.answered(call, outcome, now, policy) || !creates {
            return;
        }
        match outcome {
            // Until a listing shows the result, nothing else is created in its place.
            Outcome::Done | Outcome::Unknown(_) => {
                self.unconfirmed.insert(call.address.clone(), now.boot_ms);
            }
            Outcome::Refused(error) if matches!(error.class, ErrorClass::Conflict | ErrorClass::Fatal) => {
                self.refused.insert(call.address.clone(), error.to_string());
            }
            Outcome::Refused(_) | Outcome::NotSent(_) => {}
        }
    }

    /// Forgets refused creations, after the cluster state with their failures was committed.
    pub(crate) fn forget_refused(&mut self) {
        self.refused.clear();
    }

    /// Refused creations and their errors.
    pub(crate) fn refused(&self) -> impl Iterator<Item = (&Address, &str)> {
        self.refused.iter().map(|(address, why)| (address, why.as_str()))
    }

    pub(crate) fn absence(&self, address: &Address) -> Option<Absence> {
        self.absent.get(address).copied()
    }

    pub(crate) fn volume_absence(&self, address: &Address) -> Option<Absence> {
        self.absent_volumes.get(address).copied()
    }

    /// Time since the member is healthy; 0 if it is not.
    pub(crate) fn healthy_for(&self, address: &Address, now: Now) -> u64 {
        self.healthy.get(address).map_or(0, |since| now.since(*since))
    }

    /// True if the member was healthy with this machine under this leader.
    pub(crate) fn was_healthy_with(&self, address: &Address, machine: &MachineId) -> bool {
        self.healthy_machines.get(address) == Some(machine)
    }

    pub(crate) fn down_for(&self, address: &Address, now: Now) -> Option<u64> {
        self.down.get(address).map(|since| now.since(*since))
    }

    /// Time since a host does not answer and its node is as it is now: down or not.
    pub(crate) fn unreachable_for(&self, address: &Address, now: Now) -> u64 {
        self.unreachable.get(address).map_or(0, |(_, since)| now.since(*since))
    }

    /// Time since this new machine is expected to join.
    pub(crate) fn joining_for(&self, address: &Address, machine: &MachineId, now: Now) -> u64 {
        self.joining.get(address).map_or(0, |(id, since)| if id == machine { now.since(*since) } else { 0 })
    }

    pub(crate) fn operation_for(&self, address: &Address, now: Now) -> u64 {
        self.operations.get(address).map_or(0, |(_, since)| now.since(*since))
    }

    /// Time since a node is drained. An operation may begin long before it drains its node.
    pub(crate) fn draining_for(&self, node: &Node, now: Now) -> u64 {
        self.draining.get(&node.id).map_or(0, |since| now.since(*since))
    }

    pub(crate) fn finding(&self, address: &Address) -> Option<&BootFinding> {
        self.findings.get(address)
    }

    /// Time until the Swarm's node states are reliable after the last election.
    pub(crate) fn election_left(&self, now: Now, policy: &Policy) -> u64 {
        let since = self.leader.as_ref().map_or(now.boot_ms, |(_, since)| *since).max(self.began_ms);
        policy.after_election_ms.saturating_sub(now.since(since))
    }

    /// Time in which a creation for `address` may still take effect. For requests of an earlier leader, it counts from the start of
    /// this one.
    pub(crate) fn unconfirmed_left(&self, address: &Address, now: Now, policy: &Policy) -> u64 {
        let since = self.unconfirmed.get(address).copied().unwrap_or(self.began_ms).max(self.began_ms);
        policy.settle_ms.saturating_sub(now.since(since))
    }

    /// Time in which a reboot of `address` may still take effect.
    pub(crate) fn reboot_left(&self, address: &Address, now: Now, policy: &Policy) -> u64 {
        if self.reboots.contains_key(address) {
            return 0;
        }
        let since = self.operations.get(address).map_or(self.began_ms, |(_, since)| *since);
        policy.settle_ms.saturating_sub(now.since(since))
    }

    /// Error of the last reboot of `address`, if it had no effect.
    pub(crate) fn failed_reboot(&self, address: &Address) -> Option<&str> {
        self.failed_reboots.get(address).map(String::as_str)
    }

    /// True if no termination of `address` can still take effect, and it has been healthy for as long.
    pub(crate) fn survived_termination(&self, address: &Address, now: Now, policy: &Policy) -> bool {
        let sent = self.terminations.get(address).is_some_and(|sent| now.since(*sent) < policy.settle_ms);
        !sent && self.healthy_for(address, now) >= policy.settle_ms
    }

    pub(crate) fn is_unconfirmed(&self, address: &Address) -> bool {
        self.unconfirmed.contains_key(address)
    }

    /// Members and slots with a creation that may still take effect.
    pub(crate) fn unconfirmed(&self) -> impl Iterator<Item = &Address> {
        self.unconfirmed.keys()
    }

    /// Members and slots with a node that is down, on a running machine or on a host that does not answer.
    pub(crate) fn down(&self) -> impl Iterator<Item = &Address> {
        let hosts = self.unreachable.iter().filter(|(_, (is_down, _))| *is_down);
        self.down.keys().chain(hosts.map(|(address, _)| address))
    }

    /// Members and slots without a machine in the listings.
    pub(crate) fn absent(&self) -> impl Iterator<Item = &Address> {
        self.absent.keys()
    }
}

impl Observation<'_> {
    fn note_absence(
        &self,
        absences: &mut BTreeMap<Address, Absence>,
        before: &BTreeMap<Address, Absence>,
        address: &Address,
    ) {
        let known = before.get(address).copied();
        let listed_ms = self.inventory.at.boot_ms;
        let first_ms = known.map_or(listed_ms, |known| known.first_ms);
        let confirmed = self.inventory.strong || listed_ms.saturating_sub(first_ms) >= self.policy.absence_ms;
        // An incomplete listing proves nothing, so an earlier result stays.
        let absence = if self.inventory.complete { Some(Absence { first_ms, confirmed }) } else { known };
        absences.extend(absence.map(|absence| (address.clone(), absence)));
    }
}
