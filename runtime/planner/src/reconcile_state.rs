//! State that the leader keeps between observations. A new leader starts with an empty one.

pub(crate) mod pace;
pub(crate) mod retries;
pub(crate) mod timers;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::time::Duration;

use kit_model::{
    Action, Address, Availability, Batch, BootInstant, BootReport, BootStage, Call, ClusterState,
    ContentHash, EffectError, ErrorClass, Inventory, Machine, MachineId, MachineState, Node,
    NodeId, Now, Operation, OperationKind, Outcome, Phase, Policy, Redemption, RevisionId, Role,
    Spec, SwarmService, SwarmView, TaskState, TransferPhase,
};
use serde::{Deserialize, Serialize};

use crate::observation::members::{MemberHealth, NodeHealth, ObservedState};
use crate::observation::quorum::{EnsemblePeers, leaving_ensemble_members, updated_manager};
use crate::reconcile_state::pace::RequestPace;
use crate::reconcile_state::retries::RetryTracker;
use crate::reconcile_state::timers::{Timer, Timers};
use crate::scheduling::budget::service_health;

/// Pause of an update after the provider has refused its new machine. An attempt takes about ten
/// requests for each group, and Hetzner allows 3,600 in an hour.
pub(crate) const UNAVAILABLE_FOR: Duration = Duration::from_mins(2);

/// Timers and results of requests, as one leader observed them. Times are those of its boot clock.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReconcileState {
    /// Time of the first observation.
    #[serde(rename = "began_ms")]
    began_at: BootInstant,
    /// Node of the Swarm leader, and the time since it leads.
    leader: Option<(NodeId, BootInstant)>,
    /// True if the Swarm knew the state of the leader's own node at the last observation.
    was_leader_known: bool,
    /// Version of that node at the last observation, if it was ready.
    leader_version: Option<u64>,
    #[serde(rename = "looked_ms")]
    observed_at: Option<BootInstant>,
    pub(crate) timers: Timers,
    /// Machine with which a member was healthy last.
    #[serde(rename = "served")]
    healthy_machines: BTreeMap<Address, MachineId>,
    /// Managers that were not healthy for a reason other than their creation or update, and have not
    /// been stable since.
    failed: BTreeSet<Address>,
    /// Members and slots without a machine in the listings.
    pub(crate) absent: BTreeMap<Address, Absence>,
    /// Members without a volume in the listings.
    absent_volumes: BTreeMap<Address, Absence>,
    /// Nodes that a request without an answer may still change, with the version that it names.
    node_requests: BTreeMap<NodeId, (u64, BootInstant)>,
    #[serde(rename = "attempts")]
    pub(crate) retries: RetryTracker,
    pub(crate) pace: RequestPace,
    /// Creations that may still take effect.
    #[serde(rename = "unknown")]
    unconfirmed: BTreeMap<Address, BootInstant>,
    /// Last request without an answer.
    #[serde(rename = "unanswered_ms")]
    unanswered_at: BootInstant,
    /// Reboots of open operations that were sent or may have been, and the time since that is
    /// known.
    #[serde(rename = "reboot_results")]
    reboots: BTreeMap<Address, (Reboot, BootInstant)>,
    /// Machine of each member that this leader asked to reboot last.
    rebooted: BTreeMap<Address, MachineId>,
    /// Terminations that this leader requested.
    #[serde(rename = "ends")]
    terminations: BTreeMap<Address, BootInstant>,
    /// Boot reports of machines.
    findings: BTreeMap<Address, BootReport>,
    /// Refused creations that are not in the cluster state yet.
    pub(crate) refused: BTreeMap<Address, String>,
    /// Configurations of machines that the provider has refused recently, with the time and its error.
    pub(crate) unavailable: BTreeMap<ContentHash, (BootInstant, String)>,
    /// Last answer of the hook of each autoscaled group.
    hook_answers: BTreeMap<String, HookAnswer>,
}

/// Progress of the reboot that an operation has recorded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Reboot {
    /// No request has left this leader, or the provider asked to send it later.
    Unsent,
    /// A request has no answer, or an earlier leader may have sent one. It may still take effect.
    Unconfirmed {
        /// Number of such requests of this leader.
        sent: u32,
    },
    /// The provider confirmed it.
    Done,
    /// The provider refused it permanently, with this error.
    Refused(String),
}

/// Result of one run of an autoscaling hook.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HookAnswer {
    /// Revision of the hook.
    revision: RevisionId,
    /// Count of the group when the run began.
    pub(crate) count: u32,
    /// Time of the answer.
    #[serde(rename = "at_ms")]
    pub(crate) at: BootInstant,
    /// Wanted number of machines, or the error.
    pub(crate) wanted: Result<u32, EffectError>,
}

/// Reads the value of a hook, and rounds it up. A negative one is 0.
fn machines_in(value: &str) -> Result<u32, EffectError> {
    /// Rounding errors are smaller: 0.1 * 3 / 0.1 is not 3, but needs no fourth machine.
    const TOLERANCE: f64 = 1e-9;
    const QUOTED_CHARS: usize = 40;
    let value = value.trim();
    match value.parse::<f64>() {
        Ok(number) if number.is_finite() => Ok((number - TOLERANCE).ceil() as u32),
        _ => Err(format!(
            "expected one number, found {:?}",
            value.chars().take(QUOTED_CHARS).collect::<String>()
        )
        .into()),
    }
}

/// A machine or volume that complete listings do not show.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Absence {
    #[serde(rename = "first_ms")]
    pub(crate) first_at: BootInstant,
    pub(crate) confirmed: bool,
}

/// Longest pause between two observations in which no election can have happened unnoticed. A
/// partitioned leader still reports itself as leader for 11 to 20 s, so none is elected again
/// sooner.
const UNSEEN_ELECTION: Duration = Duration::from_secs(20);

/// Time from a request to reboot a machine until the Swarm shows it. Until then, a ready node
/// proves nothing.
const UNSEEN_REBOOT: Duration = Duration::from_secs(10);

/// Longest usual time between two observations: the pause of a large cluster, and a lease.
const LONGEST_ROUND: Duration = Duration::from_secs(30);

/// Time that a listing usually takes at most.
const LISTING_TIME: Duration = Duration::from_secs(5);

/// Returns the time from which a listing that arrives `now` is evidence of absence: its start,
/// unless the controller was frozen since.
pub(crate) fn evidence_time(inventory: &Inventory, now: Now) -> BootInstant {
    inventory.at.boot.max(now.boot - LISTING_TIME)
}

/// Input of one [`ReconcileState::observe`], and the absences before it.
struct Observation<'a> {
    absent: BTreeMap<Address, Absence>,
    absent_volumes: BTreeMap<Address, Absence>,
    inventory: &'a Inventory,
    state: &'a ClusterState,
    now: Now,
    policy: &'a Policy,
}

impl ReconcileState {
    /// Creates the state of a new leader.
    #[must_use]
    pub fn new(now: Now) -> Self {
        Self {
            began_at: now.boot,
            ..Self::default()
        }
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
        self.update_timers(
            &ObservedState::new(spec, inventory, swarm),
            state,
            now,
            policy,
        );
    }

    /// [`Self::observe`] for an observation that is already grouped.
    pub(crate) fn update_timers(
        &mut self,
        observed: &ObservedState<'_>,
        state: &ClusterState,
        now: Now,
        policy: &Policy,
    ) {
        let ObservedState {
            spec,
            inventory,
            swarm,
            ..
        } = *observed;
        self.observe_leader(swarm, now);
        if self.observed_at.is_none() {
            self.inherit_requests(swarm, state, now);
            // Only a leader that hands over has checked the other managers.
            if state
                .holder
                .as_ref()
                .is_some_and(|holder| updated_manager(state) != Some(&holder.member))
            {
                self.failed.extend(spec.managers().iter().cloned());
            }
        }
        self.reboots.retain(|address, (reboot, _)| {
            state.operations.get(address).is_some_and(|operation| {
                operation.reboots() || matches!(reboot, Reboot::Unconfirmed { .. })
            })
        });
        // Docker refuses a request that names an outdated version.
        let mut requests = take(&mut self.node_requests);
        for node in &swarm.nodes {
            let request = requests.remove_entry(&node.id);
            self.node_requests
                .extend(request.filter(|(_, (version, since))| {
                    *version == node.version && now.since(*since) < policy.settle_time
                }));
        }
        self.observed_at = Some(now.boot);
        self.terminations
            .retain(|_, sent_at| now.since(*sent_at) < policy.settle_time);
        let seen = Observation {
            absent: take(&mut self.absent),
            absent_volumes: take(&mut self.absent_volumes),
            inventory,
            state,
            now,
            policy,
        };
        for group in spec.groups.values() {
            for address in group.addresses() {
                self.observe_member(
                    &seen,
                    &address,
                    group.role,
                    spec.has_volume(&address),
                    observed,
                );
                if group.role == Role::Manager {
                    self.observe_health(&seen, &address, observed);
                }
            }
        }
        for volume in spec
            .members
            .values()
            .filter_map(|member| member.data_volume())
        {
            if observed.member(&volume.address).volumes.is_empty() {
                seen.note_absence(
                    &mut self.absent_volumes,
                    &seen.absent_volumes,
                    &volume.address,
                );
            }
        }
        let leaving = Vec::from_iter(leaving_ensemble_members(state, spec));
        for address in &leaving {
            self.timers
                .confirm(Timer::Demotion, address.as_str(), 0, now);
        }
        let watched = BTreeSet::from_iter(
            state
                .operations
                .keys()
                .chain(state.failures.keys())
                .chain(observed.removed_voters())
                .chain(&leaving),
        );
        for address in watched
            .into_iter()
            .filter(|address| state.wave_of(address).is_none())
        {
            self.observe_health(&seen, address, observed);
            if !spec.contains(address) {
                let is_leaving = leaving.contains(address);
                let role = if is_leaving {
                    Role::Stateful
                } else {
                    Role::Plain
                };
                self.observe_member(&seen, address, role, is_leaving, observed);
            }
        }
        for (address, operation) in &state.operations {
            self.timers.confirm(
                Timer::Operation,
                address.as_str(),
                operation.generation.0,
                now,
            );
            let closes_port = match operation.phase {
                Phase::Surge | Phase::Undo => false,
                Phase::Demote => !operation.pending_termination.is_empty(),
                _ => true,
            };
            // A paused leader gives no orders, so the port may still be open.
            if state.paused.is_none() && closes_port {
                let level = withdrawal_level(observed, address, operation);
                self.timers
                    .confirm(Timer::PortClosed, address.as_str(), level, now);
            }
            if operation.phase == Phase::Evict {
                for node in observed.member(address).nodes.iter() {
                    self.timers
                        .confirm(Timer::Evicting, node.id.as_str(), node.version, now);
                }
            }
            if operation.phase == Phase::Demote {
                self.timers
                    .confirm(Timer::Demotion, address.as_str(), 0, now);
            }
            self.observe_drains(swarm.nodes_of(address), swarm, now);
        }
        for wave in state.waves() {
            self.observe_wave(&seen, wave, observed);
        }
        self.observe_votes(swarm, now);
        self.observe_unready(observed, now);
        self.observe_tasks(swarm, now);
        self.observe_ports(swarm, now);
        self.observe_transfer(swarm, state, now);
        self.timers.end_unconfirmed();
        self.observe_failures(observed, state, now, policy);
        self.confirm_requests(observed, state, now, policy);
    }

    fn observe_failures(
        &mut self,
        observed: &ObservedState<'_>,
        state: &ClusterState,
        now: Now,
        policy: &Policy,
    ) {
        let stable_for = observed.spec.swarm.options.for_heartbeat(policy.stable_for);
        self.failed.retain(|address| {
            let healthy = self.timers.get(Timer::Healthy, address.as_str());
            healthy.is_none_or(|timer| now.since(timer.since) < stable_for)
        });
        let is_expected = |address: &Address| {
            let is_planned = match state.intent(address).map(|operation| operation.kind) {
                Some(kind) => matches!(kind, OperationKind::Create | OperationKind::Update),
                None => !state.voters.members.contains(address),
            };
            // After the election that a hand-over causes, all nodes are unknown.
            let is_unknown = |health: MemberHealth| health.node == NodeHealth::Unknown;
            (is_planned && !state.failures.contains_key(address))
                || (updated_manager(state).is_some()
                    && observed.health_of(address).is_some_and(is_unknown))
        };
        let managers = observed.spec.managers().iter();
        for address in managers.chain(observed.removed_voters()) {
            if !observed.is_healthy(address) && !is_expected(address) {
                self.failed.insert(address.clone());
            }
        }
    }

    /// True if a manager has failed, and has not been healthy for [`Policy::stable_for`] since.
    pub(crate) fn has_failed(&self, manager: &Address) -> bool {
        self.failed.contains(manager)
    }

    /// True if this leader knows of a machine of `address`, or has requested one.
    pub(crate) fn has_seen_machine(&self, address: &Address) -> bool {
        self.healthy_machines.contains_key(address)
            || self.is_unconfirmed(address)
            || self.retries.has_created(address)
    }

    fn observe_ports(&mut self, swarm: &SwarmView, now: Now) {
        let results = swarm.traffic.values().flat_map(|report| &report.ports);
        let answered = BTreeSet::from_iter(results.filter(|(_, it)| **it).map(|(port, _)| port));
        for (node, report) in swarm.traffic.iter() {
            let is_silent = |(port, answers): (&u16, &bool)| !answers && answered.contains(port);
            if report.ports.iter().any(is_silent) {
                self.timers.confirm(Timer::Silent, node.as_str(), 0, now);
            }
        }
    }

    fn observe_transfer(&mut self, swarm: &SwarmView, state: &ClusterState, now: Now) {
        let Some(transfer) = state
            .data_moves
            .transfer
            .as_ref()
            .filter(|_| state.paused.is_none())
        else {
            return;
        };
        if transfer.phase != TransferPhase::Copy {
            let level = (transfer.phase == TransferPhase::Start).into();
            self.timers
                .confirm(Timer::Transfer, transfer.to.as_str(), level, now);
        }
        for node in &transfer.nodes {
            if swarm
                .transfers
                .get(node)
                .is_none_or(|report| report.id != transfer.id)
            {
                self.timers.confirm(
                    Timer::Unreported,
                    node.as_str(),
                    transfer.id.as_millis(),
                    now,
                );
            }
        }
    }

    fn observe_votes(&mut self, swarm: &SwarmView, now: Now) {
        for node in &swarm.nodes {
            let (id, votes) = (node.id.as_str(), node.may_vote());
            if votes || self.timers.get(Timer::Demoted, id).is_some() {
                self.timers
                    .confirm(Timer::Demoted, id, (!votes).into(), now);
            }
        }
    }

    fn observe_unready(&mut self, observed: &ObservedState<'_>, now: Now) {
        let groups = || observed.spec.groups.values();
        if groups().all(|group| group.task_range().is_none()) {
            return;
        }
        for address in groups().flat_map(|group| group.active_nodes()) {
            if !observed
                .member(&address)
                .nodes
                .iter()
                .any(|node| node.is_ready())
            {
                self.timers
                    .confirm(Timer::Unready, address.as_str(), 0, now);
            }
        }
    }

    fn observe_tasks(&mut self, swarm: &SwarmView, now: Now) {
        let services = swarm.workload.services();
        let has =
            |service: &SwarmService, state| service.tasks.iter().any(|task| task.state == state);
        let accepts = |node: &&Node| node.is_ready() && node.availability == Availability::Active;
        let open_nodes = swarm.nodes.iter().filter(accepts).count();
        for service in services {
            if has(service, TaskState::Unplaced) {
                self.timers
                    .confirm(Timer::Unplaced, &service.name, open_nodes as u64, now);
            }
            let lacks_room = service.needs_room() && has(service, TaskState::Unplaced);
            if lacks_room || self.timers.get(Timer::Placed, &service.name).is_some() {
                self.timers
                    .confirm(Timer::Placed, &service.name, (!lacks_room).into(), now);
            }
            if service.stop.is_some() {
                self.timers.confirm(Timer::Stopped, &service.name, 0, now);
            }
            if has(service, TaskState::Starting) {
                self.timers.confirm(Timer::Starting, &service.name, 0, now);
            } else {
                let failed = service.tasks.iter().filter(|task| !task.is_wanted());
                let level = failed.filter(|task| !task.occupies_node()).count() + open_nodes;
                self.timers
                    .confirm(Timer::Running, &service.name, level as u64, now);
            }
        }
        if !services
            .iter()
            .any(|service| has(service, TaskState::Unplaced))
        {
            return;
        }
        for health in service_health(swarm, services, |_| false) {
            if health.unplaced > 0
                && let nodes @ 1.. = health.destinations_with_room().count()
            {
                self.timers
                    .confirm(Timer::Placeable, &health.service.name, nodes as u64, now);
            }
        }
    }

    /// Returns the first time after `after` at which a request expires or may be repeated, or an
    /// absence is confirmed.
    pub(crate) fn next_expiry(&self, after: BootInstant, policy: &Policy) -> Option<BootInstant> {
        let requests = self.terminations.values().chain(self.unconfirmed.values());
        let requests = requests.map(|sent_at| *sent_at + policy.settle_time);
        let absences = self
            .absent
            .values()
            .chain(self.absent_volumes.values())
            .filter(|absence| !absence.confirmed);
        let absences = absences.map(|absence| absence.first_at + policy.absence_interval);
        requests
            .chain(absences)
            .chain(self.retries.expiries(policy))
            .filter(|at| *at > after)
            .min()
    }

    /// Records that an observation at this time was the same as the last one.
    pub(crate) fn repeat_observation(&mut self, boot: BootInstant) {
        self.observed_at = self.observed_at.map(|observed_at| observed_at.max(boot));
    }

    /// Gives operations the time back in which this controller was frozen or could not observe.
    /// New machines need it for their volumes and tickets, and former ones to lose their traffic.
    pub(crate) fn discount_interruption(&mut self, now: Now) {
        let pause = now.since(self.observed_at.unwrap_or(now.boot));
        if pause > LONGEST_ROUND {
            // No node has got an order in any part of that time.
            self.timers.discount(Timer::PortClosed, pause);
            self.timers.discount(Timer::Operation, pause);
            self.timers
                .discount(Timer::Joining, pause.saturating_sub(LONGEST_ROUND));
        }
    }

    /// Restarts the time since the last election. A write stays unanswered if the quorum is lost,
    /// and the same manager may lead again before its next observation.
    pub(crate) fn suspect_election(&mut self) {
        self.leader = None;
    }

    /// Stores the boot reports of machines.
    pub fn record_boot_reports(&mut self, findings: &[(Address, BootReport)]) {
        self.findings = findings.iter().cloned().collect();
    }

    /// Stores the value or error of the hook of `group`. It ran with the settings of `revision`,
    /// while the group had `count` machines.
    pub fn record_hook_answer(
        &mut self,
        group: &str,
        revision: RevisionId,
        count: u32,
        value: Result<String, EffectError>,
        now: Now,
    ) {
        let wanted = value.and_then(|value| machines_in(&value));
        self.hook_answers.insert(
            group.to_owned(),
            HookAnswer {
                revision,
                count,
                at: now.boot,
                wanted,
            },
        );
    }

    /// Returns the last answer of the hook that `group` has in `revision`.
    pub(crate) fn hook_answer(&self, group: &str, revision: &RevisionId) -> Option<&HookAnswer> {
        self.hook_answers
            .get(group)
            .filter(|answer| answer.revision == *revision)
    }

    fn observe_wave(&mut self, seen: &Observation<'_>, wave: &Batch, observed: &ObservedState<'_>) {
        let level = (wave.generation.0 << u8::BITS) + wave.phase as u64;
        if seen.state.paused.is_none() || wave.phase != Phase::Drain {
            self.timers
                .confirm(Timer::Operation, &wave.group, level, seen.now);
        }
        let role = observed
            .spec
            .groups
            .get(&wave.group)
            .map_or(Role::Worker, |group| group.role);
        for address in wave
            .addresses()
            .filter(|address| !seen.state.operations.contains_key(address))
        {
            let member = observed.member(&address);
            self.observe_drains(member.nodes.iter().copied(), observed.swarm, seen.now);
            // The health of a slot in a wave is that of its successor.
            if let Some(successor) = member.newest()
                && successor.ownership.generation >= wave.generation
                && member.serves(successor, role)
            {
                self.timers.confirm(
                    Timer::Healthy,
                    address.as_str(),
                    successor.ownership.generation.0,
                    seen.now,
                );
                self.healthy_machines
                    .insert(address.clone(), successor.id.clone());
            }
        }
    }

    fn observe_drains<'n>(
        &mut self,
        nodes: impl Iterator<Item = &'n Node>,
        swarm: &SwarmView,
        now: Now,
    ) {
        for node in nodes {
            let mut confirm =
                |timer, level| self.timers.confirm(timer, node.id.as_str(), level, now);
            match node.availability {
                Availability::Active => {}
                Availability::Pause => {
                    let services = swarm.workload.services().iter();
                    let moves = services.filter(|service| service.is_leaving(&node.id));
                    confirm(Timer::Paused, moves.count() as u64);
                }
                Availability::Drain => {
                    confirm(Timer::Draining, 0);
                    if swarm.workload.has_services() && node.running_tasks == 0 {
                        confirm(Timer::Emptied, 0);
                    }
                }
            }
        }
    }

    fn observe_leader(&mut self, swarm: &SwarmView, now: Now) {
        let leader = swarm
            .nodes
            .iter()
            .find(|node| node.manager.is_some_and(|status| status.leader));
        let unseen = self
            .observed_at
            .is_some_and(|observed| now.since(observed) >= UNSEEN_ELECTION);
        // An election rewrites each ready node. So the same version proves that there was none,
        // however long a slow request has delayed this observation.
        let ready = leader.filter(|node| node.is_ready());
        let version = ready.map(|node| node.version);
        let former = std::mem::replace(&mut self.leader_version, version);
        let unseen = unseen && (version.is_none() || version != former);
        // Each election makes the state of all nodes unknown, also if the same manager wins it.
        let is_known = leader.is_some_and(|node| !node.is_unknown());
        let unseen =
            (std::mem::replace(&mut self.was_leader_known, is_known) && !is_known) || unseen;
        let is_same = |node: &Node| {
            !unseen
                && self
                    .leader
                    .as_ref()
                    .is_some_and(|(known, _)| *known == node.id)
        };
        if !leader.is_some_and(is_same) {
            self.leader = leader.map(|node| (node.id.clone(), now.boot));
        }
    }

    /// Records the requests that an earlier leader may have sent in the open phases.
    fn inherit_requests(&mut self, swarm: &SwarmView, state: &ClusterState, now: Now) {
        for (address, operation) in &state.operations {
            let mut note_reboot = |reboot| self.reboots.insert(address.clone(), (reboot, now.boot));
            match operation.phase {
                Phase::Reboot => drop(note_reboot(Reboot::Unconfirmed { sent: 0 })),
                Phase::Rebooted => drop(note_reboot(Reboot::Done)),
                _ => {}
            }
        }
        for node in &swarm.nodes {
            let operation = node
                .address
                .as_ref()
                .and_then(|address| state.intent(address));
            let may_change = |operation: &Operation| match operation.phase {
                Phase::Demote | Phase::Drain | Phase::Undo => true,
                // Of two machines of a slot, the one that Kit began to drain may stay.
                _ => {
                    operation.availability.is_some() && node.generation < Some(operation.generation)
                }
            };
            if operation.is_some_and(may_change) {
                self.node_requests
                    .insert(node.id.clone(), (node.version, now.boot));
            }
        }
    }

    fn observe_member(
        &mut self,
        seen: &Observation<'_>,
        address: &Address,
        role: Role,
        has_volume: bool,
        observed: &ObservedState<'_>,
    ) {
        let (member, now) = (observed.member(address), seen.now);
        if has_volume && member.volumes.is_empty() {
            seen.note_absence(&mut self.absent_volumes, &seen.absent_volumes, address);
        }
        let Some(machine) = member.newest() else {
            seen.note_absence(&mut self.absent, &seen.absent, address);
            return;
        };
        if seen.inventory.is_unreachable(&machine.id) {
            let is_down = member.has_only_down_nodes();
            self.timers
                .confirm(Timer::Unreachable, address.as_str(), is_down.into(), now);
        }
        let is_running = machine.is_running();
        let node = member.assess(role, has_volume).node;
        if node.is_ready() || (node == NodeHealth::NotNeeded && is_running) {
            return;
        }
        // A slot stays down while its second machine is being terminated.
        let runs_with_down_node = |machine: &Machine| {
            let node = member.node_of(machine);
            machine.is_running()
                && node.is_some_and(|node| node.state == kit_model::NodeState::Down)
        };
        if (is_running && matches!(node, NodeHealth::Down | NodeHealth::NotPromoted))
            || (machine.state == MachineState::ShuttingDown
                && member.live().any(runs_with_down_node))
        {
            let peers = EnsemblePeers::of(address, seen.state, observed);
            let level = peers.check_started().is_ok().into();
            self.timers
                .confirm(Timer::Down, address.as_str(), level, now);
        }
        let is_new = node == NodeHealth::Missing || seen.state.intent(address).is_some();
        if is_new && (is_running || machine.state == MachineState::Pending) {
            // Kit interrupts no script and no package manager of a host, so the time counts from
            // their end. A boot that has failed gets no new time.
            let is_in_setup = seen.inventory.busy.contains_key(&machine.id)
                && !seen.inventory.problems.contains_key(&machine.id);
            self.timers
                .confirm(Timer::Joining, machine.id.as_str(), 0, now);
            if let Some(redeemed) = seen.state.redeemed.get(address)
                && redeemed.generation == machine.ownership.generation
            {
                self.timers.confirm(
                    Timer::Admitted,
                    machine.id.as_str(),
                    redeemed.has_turn.into(),
                    now,
                );
            }
            let has_turn = |(other, redeemed): (&Address, &Redemption)| {
                let member = observed.member(other);
                other != address
                    && redeemed.has_turn
                    && member.nodes.is_empty()
                    && member.has_machine()
            };
            let awaits_turn = role == Role::Manager
                && member.nodes.is_empty()
                && seen.state.redeemed.iter().any(has_turn);
            // Only the machine says so. It must not hold its place once it can no longer join.
            let installs = self.boot_report(address)
                == Some(&BootReport::Stage(
                    machine.ownership.generation,
                    BootStage::Packages,
                ))
                && seen.state.intent(address).is_some_and(|intent| {
                    now.wall
                        <= intent.begun_at
                            + observed.spec.ticket_lifetime(seen.policy.ticket_lifetime)
                });
            if is_in_setup || installs || awaits_turn {
                self.timers
                    .postpone(Timer::Joining, machine.id.as_str(), now.boot);
            }
        }
    }

    fn observe_health(
        &mut self,
        seen: &Observation<'_>,
        address: &Address,
        observed: &ObservedState<'_>,
    ) {
        if !observed.is_healthy(address) {
            return;
        }
        let member = observed.member(address);
        let Some(machine) = member.live().next() else {
            return;
        };
        self.healthy_machines
            .insert(address.clone(), machine.id.clone());
        // Docker starts with the host. The agent, which probes the ports, starts after the boot.
        let maintenance = seen.inventory.maintenance.get(&machine.id);
        if maintenance.is_some_and(|it| it.is_pending) && seen.state.intent(address).is_some() {
            return;
        }
        let has_labels = member
            .node_of(machine)
            .is_none_or(|node| node.claims(address));
        self.timers.confirm(
            Timer::Healthy,
            address.as_str(),
            has_labels.into(),
            seen.now,
        );
        if let Some((Reboot::Done, confirmed_at)) = self.reboots.get(address) {
            self.timers.postpone(
                Timer::Healthy,
                address.as_str(),
                *confirmed_at + UNSEEN_REBOOT,
            );
        }
    }

    /// Removes requests that had a visible effect, or can no longer have one.
    fn confirm_requests(
        &mut self,
        observed: &ObservedState<'_>,
        state: &ClusterState,
        now: Now,
        policy: &Policy,
    ) {
        self.unconfirmed.retain(|address, since| {
            let generation = state.intent(address).map(|intent| intent.generation);
            let machines = &observed.member(address).machines;
            let is_listed = machines.iter().any(|machine| {
                generation.is_none_or(|requested| machine.ownership.generation >= requested)
            });
            !is_listed && now.since(*since) < policy.settle_time
        });
        self.retries
            .note_created(|address, token| observed.created_with(address, token));
        let is_done = |address: &Address| {
            self.timers.get(Timer::Healthy, address.as_str()).is_some()
                && !state.operations.contains_key(address)
                && state.wave_of(address).is_none()
        };
        self.retries.forget(is_done, now, policy);
        self.pace.expire(now);
        self.unavailable
            .retain(|_, (since, _)| now.since(*since) < UNAVAILABLE_FOR);
    }

    /// Records that a request is being sent.
    pub fn sent(&mut self, call: &Call, now: Now, policy: &Policy) {
        self.retries.sent(call, now, policy);
        match &call.action {
            Action::RebootMachine { machine } => {
                self.rebooted.insert(call.address.clone(), machine.clone());
                let sent = match self.reboot(&call.address, now) {
                    (Reboot::Unconfirmed { sent }, _) => sent + 1,
                    _ => 1,
                };
                self.reboots.insert(
                    call.address.clone(),
                    (Reboot::Unconfirmed { sent }, now.boot),
                );
            }
            Action::TerminateMachine { .. } => {
                self.terminations.insert(call.address.clone(), now.boot);
            }
            _ => {}
        }
    }

    /// Records the result of a request.
    pub fn answered(&mut self, call: &Call, outcome: &Outcome, now: Now, policy: &Policy) {
        self.pace.answered(&call.action, outcome);
        if matches!(outcome, Outcome::Unknown(_)) {
            self.unanswered_at = now.boot;
            if let Action::SetAvailability { node, version, .. }
            | Action::SetRole { node, version, .. } = &call.action
            {
                self.node_requests
                    .insert(node.clone(), (*version, now.boot));
            }
        }
        if matches!(call.action, Action::RebootMachine { .. }) {
            let reboot = match outcome {
                Outcome::Done | Outcome::Begun(_) => Reboot::Done,
                Outcome::Unknown(_) => self.reboot(&call.address, now).0.clone(),
                Outcome::Refused(error) if error.class == ErrorClass::Fatal => {
                    Reboot::Refused(error.message.clone())
                }
                Outcome::Refused(_) | Outcome::NotSent(_) => Reboot::Unsent,
            };
            self.reboots
                .insert(call.address.clone(), (reboot, now.boot));
        }
        // Another refusal of a creation counts as a failure.
        if let Outcome::Refused(error) = outcome
            && let (Action::CreateMachine(request), ErrorClass::Capacity)
            | (Action::ReserveMachine(request), ErrorClass::Capacity | ErrorClass::Fatal) =
                (&call.action, error.class)
        {
            self.unavailable
                .insert(request.content.clone(), (now.boot, error.to_string()));
        }
        let creates = matches!(
            call.action,
            Action::CreateMachine(_)
                | Action::CreateVolume { .. }
                | Action::ReturnVolume { .. }
                | Action::CreateResource { .. }
        );
        if !self.retries.answered(call, outcome, now, policy) || !creates {
            return;
        }
        match outcome {
            // Until a listing shows the result, nothing else is created in its place.
            Outcome::Done | Outcome::Begun(_) | Outcome::Unknown(_) => {
                self.unconfirmed.insert(call.address.clone(), now.boot);
            }
            Outcome::Refused(error)
                if matches!(error.class, ErrorClass::Conflict | ErrorClass::Fatal) =>
            {
                self.refused.insert(call.address.clone(), error.to_string());
            }
            Outcome::Refused(_) | Outcome::NotSent(_) => {}
        }
    }

    pub(crate) fn absence(&self, address: &Address) -> Option<Absence> {
        self.absent.get(address).copied()
    }

    pub(crate) fn volume_absence(&self, address: &Address) -> Option<Absence> {
        self.absent_volumes.get(address).copied()
    }

    /// True if the member was healthy with this machine under this leader.
    pub(crate) fn was_healthy_with(&self, address: &Address, machine: &MachineId) -> bool {
        self.healthy_machines.get(address) == Some(machine)
    }

    /// Time in which each request got an answer. For an earlier leader, that is not known.
    pub(crate) fn answered_for(&self, now: Now) -> Duration {
        now.since(self.unanswered_at.max(self.began_at))
    }

    /// Time since a request without an answer was sent that may still change `node`.
    pub(crate) fn node_request_for(&self, node: &NodeId, now: Now) -> Option<Duration> {
        self.node_requests
            .get(node)
            .map(|(_, since)| now.since(*since))
    }

    pub(crate) fn boot_report(&self, address: &Address) -> Option<&BootReport> {
        self.findings.get(address)
    }

    /// Time since the last election.
    pub(crate) fn elected_for(&self, now: Now) -> Duration {
        now.since(
            self.leader
                .as_ref()
                .map_or(now.boot, |(_, since)| *since)
                .max(self.began_at),
        )
    }

    /// Time since the last creation for `address` that may still take effect. For requests of an
    /// earlier leader, it counts from the start of this one.
    pub(crate) fn unconfirmed_for(&self, address: &Address, now: Now) -> Duration {
        now.since(
            self.unconfirmed
                .get(address)
                .copied()
                .unwrap_or(self.began_at)
                .max(self.began_at),
        )
    }

    /// Progress of the reboot in the operation of `address`, and the time since then.
    pub(crate) fn reboot(&self, address: &Address, now: Now) -> (&Reboot, Duration) {
        self.reboots
            .get(address)
            .map_or((&Reboot::Unsent, Duration::ZERO), |(reboot, since)| {
                (reboot, now.since(*since))
            })
    }

    /// True if this leader asked to reboot this very machine.
    pub(crate) fn has_rebooted(&self, machine: &Machine) -> bool {
        self.rebooted.get(&machine.ownership.address) == Some(&machine.id)
    }

    /// True if a request of this leader to terminate the machine of `address` can still take
    /// effect.
    pub(crate) fn may_be_terminated(&self, address: &Address) -> bool {
        self.terminations.contains_key(address)
    }

    pub(crate) fn is_unconfirmed(&self, address: &Address) -> bool {
        self.unconfirmed.contains_key(address)
    }

    /// Members and slots with a creation that may still take effect.
    pub(crate) fn unconfirmed(&self) -> impl Iterator<Item = &Address> {
        self.unconfirmed.keys()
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
        let listed_at = self.inventory.at.boot;
        let first_at = known.map_or(evidence_time(self.inventory, self.now), |known| {
            known.first_at
        });
        let confirmed =
            self.inventory.strong || listed_at - first_at >= self.policy.absence_interval;
        // An incomplete listing proves nothing, so an earlier result stays.
        let absence = if self.inventory.complete {
            Some(Absence {
                first_at,
                confirmed,
            })
        } else {
            known
        };
        absences.extend(absence.map(|absence| (address.clone(), absence)));
    }
}

/// Returns a number that changes whenever a readiness port of `address` needs its whole delay again.
fn withdrawal_level(observed: &ObservedState<'_>, address: &Address, operation: &Operation) -> u64 {
    let mut machines = observed.member(address).live();
    let flags = [
        operation.phase == Phase::Drain,
        // Autoscaling may give a slot back, and remove it again.
        observed.spec.contains(address),
        // A node whose machine is unknown gets no order, and opens its port by itself after a restart.
        machines.any(Machine::is_running),
    ];
    flags
        .into_iter()
        .fold(operation.generation.0, |level, flag| {
            level << 1 | u64::from(flag)
        })
}
