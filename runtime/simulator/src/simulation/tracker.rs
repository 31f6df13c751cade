//! Tracks changes of the cloud after each event: commits, boots, voters, workers, recoveries, and
//! convergence.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Action, Address, Call, ClusterState, ControllerIdentity, Event, MachineId, MachineState,
    NodeId, Outcome, Phase, Role, Timestamp, VolumeId,
};
use kit_planner::Reconciler;
use kit_sim::{SimMachine, SimNode};

use super::controller::{Clocks, Controller, Running};
use super::{ControllerTask, Simulation};
use crate::fault::Fault;
use crate::history::{self, Disruption, Repeat, Span};
use crate::run::{Recovery, Run, TimelineActor, Totals};

/// Usual time from the boot of a machine until kitc starts.
const START_TIME: Duration = Duration::from_millis(800);

/// Maximum error of a boot clock's speed, in millionths. Ten times that of real hardware, to use
/// the margin of the lease.
const MAX_DRIFT_PPM: i64 = 10_000;

/// Maximum error of a wall clock, in milliseconds.
const MAX_SKEW_MS: i64 = 2_000;

/// Interval at which controllers without a leader list the machines.
const RECOVERY_LISTS_EVERY: Duration = Duration::from_secs(5);

/// Number of machines from which workers are checked only at intervals.
const MANY_MACHINES: u32 = 100;

/// Shortest such interval, and its length for each machine. An update lasts longer
/// with more machines, so it gets about the same number of checks at each size.
const MIN_CHECK_EVERY: Duration = Duration::from_secs(20);
const CHECK_EVERY_PER_MACHINE: Duration = Duration::from_millis(12);

/// State of the last checks.
#[derive(Debug, Clone, Default)]
pub(super) struct Tracker {
    /// True if something may have changed since the last check.
    has_changed: bool,
    /// True if something changed since the cluster was last found not to be healthy.
    may_have_converged: bool,
    workers_checked_at: Timestamp,
    /// Number of times that a service has stopped the updates.
    stops: u32,
    /// True if there are so many workers that the last change was not checked for them.
    has_unchecked_workers: bool,
    /// [`kit_sim::SimCloud::changes`] at the last check.
    changes: u64,
    /// Target of each fault that has started.
    targets: BTreeMap<usize, Address>,
    faulted: BTreeMap<Address, FaultedMember>,
}

/// Member with a fault.
#[derive(Debug, Clone, Default)]
struct FaultedMember {
    faulted_at: Timestamp,
    healthy_at: Option<Timestamp>,
    before: Identity,
    after: Identity,
    /// True once it was not healthy.
    was_unhealthy: bool,
    /// True if it has recovered from its last fault. A later update or removal is no part of that.
    is_over: bool,
}

/// Resources of a member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Identity {
    machine: Option<MachineId>,
    ip: Option<IpAddr>,
    volume: Option<VolumeId>,
    node: Option<NodeId>,
}

impl Tracker {
    pub(super) fn note_fault(
        &mut self,
        fault: usize,
        target: &Address,
        at: Timestamp,
        before: Identity,
    ) {
        self.targets.insert(fault, target.clone());
        self.faulted
            .entry(target.clone())
            .or_insert_with(|| FaultedMember {
                faulted_at: at,
                before,
                ..FaultedMember::default()
            })
            .is_over = false;
    }

    /// Returns the target of a fault, if it has started.
    pub(super) fn target_of(&self, fault: usize) -> Option<&Address> {
        self.targets.get(&fault)
    }
}

impl Simulation {
    pub(super) const fn touch(&mut self) {
        self.tracker.has_changed = true;
        self.tracker.may_have_converged = true;
    }

    /// Records a check by the operator, or a change of tasks. The run may be over afterwards.
    pub(super) fn note_check(&mut self) {
        self.tracker.may_have_converged = true;
        self.tracker.has_changed |= self.tracker.has_unchecked_workers;
    }

    pub(super) const fn has_untracked_changes(&self) -> bool {
        self.cloud.changes() != self.tracker.changes
    }

    /// Records all changes since the last event, and checks the invariants.
    pub(super) fn track_changes(&mut self) {
        if self.has_untracked_changes() {
            self.touch();
        }
        if !std::mem::take(&mut self.tracker.has_changed) || self.violation.is_some() {
            return;
        }
        self.repeat_faults();
        if self.has_untracked_changes() {
            self.wake_observers_of_cloud();
        }
        self.tracker.changes = self.cloud.changes();
        self.track_commits();
        self.track_boots();
        let voters = self.cloud.voters();
        self.track_voters(&voters);
        self.track_disruptions(&voters);
        self.track_leader();
        self.track_workers();
        self.track_recoveries();
        self.track_damage();
        self.touch_traffic();
        self.check_invariants(history::Event::Changed(&voters));
    }

    /// Records new commits of the cluster state.
    pub(super) fn track_commits(&mut self) {
        for state in self.cloud.take_commits() {
            let old = self.history.state.clone();
            if let Some(holder) = &state.holder
                && let Some(write) = self
                    .history
                    .writes
                    .get_mut(&(holder.member.clone(), state.epoch))
            {
                write.committed = true;
            }
            self.check_invariants(history::Event::Committed {
                old: old.as_deref(),
                new: &state,
            });
            self.check_deleted_data(old.as_deref(), &state);
            self.note_repairs(&state);
            for spec in self.history.specs.values_mut().chain([&mut self.wanted]) {
                *spec = spec.scaled(&state);
            }
            // A new member or slot may later get the name of a removed one, whose machines have all ended.
            self.history.created.retain(|address| {
                self.wanted.contains(address)
                    || state.intent(address).is_some()
                    || self
                        .cloud
                        .live_machines_at(address)
                        .any(|machine| machine.state != MachineState::ShuttingDown)
            });
            let was_stopped = old.is_some_and(|old| old.guard.stopped.is_some());
            self.tracker.stops += u32::from(state.guard.stopped.is_some() && !was_stopped);
            self.history.note_committed(state, self.at);
            self.touch();
        }
    }

    /// Starts controllers on managers that have booted, and ends those of other boots.
    fn track_boots(&mut self) {
        let cluster = Arc::clone(&self.cluster);
        for member in cluster.managers() {
            let machine = self.cloud.newest_machine(member);
            let machine = machine.filter(|machine| machine.state == MachineState::Running);
            let booted = machine.and_then(|machine| Some((machine, machine.completed_boot()?)));
            let known = self
                .controllers
                .get(member)
                .map(|controller| (&controller.machine, controller.boot));
            if booted.map(|(machine, boot)| (&machine.id, boot)) == known {
                continue;
            }
            let booted =
                booted.map(|(machine, boot)| (machine.id.clone(), boot, machine.boot_id()));
            self.controllers.remove(member);
            self.cancel_tasks_of(member);
            let Some((machine, boot, boot_id)) = booted else {
                continue;
            };
            self.processes += 1;
            let mut error =
                |max: i64| self.random.below(2 * max.unsigned_abs() + 1).cast_signed() - max;
            let drift_ppm = error(MAX_DRIFT_PPM);
            let clocks = Clocks {
                booted_at: self.at,
                drift_ppm,
                wall_skew_ms: error(MAX_SKEW_MS),
            };
            let controller = Controller {
                machine,
                boot,
                boot_id,
                clocks,
                process: self.processes,
                running: None,
                frozen_until: Timestamp::ZERO,
                pending_faults: Vec::new(),
            };
            self.controllers.insert(member.clone(), controller);
            let start = self.at + self.random.latency(START_TIME);
            self.schedule_for(member, start, ControllerTask::Start);
        }
    }

    /// Starts kitc, as the supervisor does.
    pub(super) fn start_controller(&mut self, member: &Address) {
        let Some(controller) = self.controllers.get_mut(member) else {
            return;
        };
        let identity = ControllerIdentity {
            member: member.clone(),
            boot_id: controller.boot_id.clone(),
            uid: Some(self.uid.clone()),
        };
        let now = controller.clocks.now(self.at);
        let mut reconciler = Reconciler::new(identity, self.policy.clone());
        let boot = self
            .cloud
            .newest_machine(member)
            .map(|machine| &*machine.boot);
        if let Some(boot) = boot.filter(|boot| boot.seed) {
            reconciler = reconciler.with_first_revision(boot.revision.clone());
        }
        if let Some(state) = self
            .volumes
            .get(member)
            .and_then(|volume| volume.state.clone())
            && boot.is_none_or(|boot| kit_planner::may_restore(boot, &state.value))
            && let Some(spec) = self.history.specs.get(&state.value.revision)
        {
            reconciler.restore(state.map(Arc::unwrap_or_clone), Arc::clone(spec), now);
        }
        controller.running = Some(Running::new(reconciler));
        self.handle(member, Event::Tick);
    }

    fn track_voters(&mut self, voters: &[SimNode]) {
        let at = self.at;
        let history = &mut self.history;
        history
            .voter_since
            .retain(|node, _| voters.iter().any(|voter| voter.id == *node));
        let was_down: Vec<NodeId> = history.voter_down_since.keys().cloned().collect();
        history.voter_down_since.retain(|node, _| {
            voters
                .iter()
                .any(|voter| voter.id == *node && !voter.healthy)
        });
        for voter in voters {
            history.voter_since.entry(voter.id.clone()).or_insert(at);
            if !voter.healthy {
                history
                    .voter_down_since
                    .entry(voter.id.clone())
                    .or_insert(at);
            } else if was_down.contains(&voter.id) {
                history.voter_back_at.insert(voter.address.clone(), at);
            }
        }
        if !voters.is_empty() {
            let cloud = &self.cloud;
            let is_up = |machine: &SimMachine| {
                machine.state == MachineState::Running && cloud.has_own_volume(machine)
            };
            let runs = |id: &MachineId| cloud.machine(id).is_some_and(is_up);
            let is_present = |member: &&Address| cloud.live_machines_at(member).any(is_up);
            let managers = self.cluster.managers();
            let present = managers.iter().filter(is_present).count();
            // A manager that has not joined yet runs, but does not vote.
            let voting = voters
                .iter()
                .filter(|voter| voter.machine.as_ref().is_some_and(runs))
                .count();
            let healthy = voters.iter().filter(|voter| voter.healthy).count();
            let has_quorum =
                present > managers.len().max(voters.len()) / 2 && voting > voters.len() / 2;
            // A recovery cannot know a vote that is changing, or that has changed since its last cluster
            // state. It is right if the Swarm really has no quorum.
            let mut cached = self
                .controllers
                .keys()
                .filter_map(|member| self.volumes.get(member)?.state.as_ref());
            let has_quorum = has_quorum
                && (healthy > voters.len() / 2
                    || cached.all(|state| proves_voters(&state.value, voters)));
            // A new machine without its volume has no vote, and no listing may show it yet.
            let has_state = |voter: &&SimNode| {
                cloud
                    .live_machines_at(&voter.address)
                    .any(|it| cloud.has_own_volume(it))
            };
            let with_machine = voters.iter().filter(has_state);
            if with_machine.count() <= voters.len() / 2 && !history.has_hosts {
                history.majority_terminated_at = Some(at);
            }
            let unnoticed = self.policy.standby_every + RECOVERY_LISTS_EVERY;
            note_span(&mut history.no_quorum, !has_quorum, at, unnoticed);
            note_span(
                &mut history.no_answers,
                healthy <= voters.len() / 2,
                at,
                unnoticed,
            );
        }
        if history.formed_since.is_none() && self.cloud.volumes().any(|volume| volume.formed) {
            history.formed_since = Some(at);
        }
        let cluster = Arc::clone(&self.cluster);
        for member in cluster.managers() {
            if self.history.creations.contains_key(member)
                || self.history.repeats.contains_key(member)
            {
                self.note_service(member, self.serves(member));
            }
        }
    }

    /// Ends the disruption of managers that answer again, or that are removed.
    fn track_disruptions(&mut self, voters: &[SimNode]) {
        let at = self.at;
        let spec = self.history.spec().cloned();
        let state = self.history.state.as_deref();
        self.history.disruptions.retain(|member, disruption| {
            let is_removed = spec
                .as_ref()
                .is_some_and(|spec| !spec.managers().contains(member));
            if is_removed && !voters.iter().any(|voter| voter.address == *member) {
                return false;
            }
            // An operator gave up its state.
            let mut approvals = state.into_iter().flat_map(|state| &state.approvals);
            let is_lost = approvals
                .any(|approval| approval.address() == member && approval.discards_swarm_state());
            let answers = voters
                .iter()
                .any(|voter| voter.healthy && voter.address == *member);
            disruption.was_down |= !answers;
            if disruption.ended_at.is_none() && (is_lost || (answers && disruption.was_down)) {
                disruption.ended_at = Some(at);
            }
            // Without an operation, the request never takes effect.
            let operation = state.and_then(|state| state.operations.get(member));
            let is_pending = |it: &kit_model::Operation| {
                disruption.what != "terminated" || !it.pending_termination.is_empty()
            };
            disruption.was_down || operation.is_some_and(is_pending)
        });
    }

    fn track_leader(&mut self) {
        self.history.elected_at = self.cloud.elected_at();
        let leader = self.cloud.leader();
        if leader == self.history.leader {
            return;
        }
        let what = match &leader {
            Some(leader) => format!("{leader} is the leader"),
            None => "the Swarm has no leader".to_owned(),
        };
        self.log(TimelineActor::Swarm, "leader", leader.as_ref(), what);
        self.history.leader = leader;
    }

    /// True if it is time for a check that reads all machines, and was last made at `checked_at`.
    pub(super) fn is_check_due(&self, checked_at: Timestamp) -> bool {
        let specs = self.history.spec().into_iter();
        let groups = specs.flat_map(|spec| spec.groups.values());
        let machines: u32 = groups.map(|group| group.count).sum();
        let every = (machines * CHECK_EVERY_PER_MACHINE).max(MIN_CHECK_EVERY);
        machines <= MANY_MACHINES || self.at >= checked_at + every
    }

    fn track_workers(&mut self) {
        let Some(spec) = self.history.spec().cloned() else {
            return;
        };
        self.tracker.has_unchecked_workers = !self.is_check_due(self.tracker.workers_checked_at);
        if self.tracker.has_unchecked_workers {
            return;
        }
        self.tracker.workers_checked_at = self.at;
        let before = std::mem::take(&mut self.history.worker_down_since);
        let groups = spec
            .groups
            .values()
            .filter(|group| group.role != Role::Manager);
        for address in groups.flat_map(|group| group.addresses()) {
            let serves = self.serves(&address);
            self.note_service(&address, serves);
            if !serves {
                let since = before.get(&address).copied().flatten().unwrap_or(self.at);
                let since = (!self.is_ready(&address)).then_some(since);
                self.history.worker_down_since.insert(address, since);
            }
        }
    }

    fn track_recoveries(&mut self) {
        let mut faulted = std::mem::take(&mut self.tracker.faulted);
        for (address, member) in faulted.iter_mut().filter(|(_, member)| !member.is_over) {
            if !self.is_healthy(address) {
                member.was_unhealthy = true;
                member.healthy_at = None;
            } else if member.was_unhealthy && member.healthy_at.is_none() {
                member.healthy_at = Some(self.at);
                member.is_over = true;
                member.after = self.identity(address);
                let seconds = (self.at - member.faulted_at).as_secs();
                self.log(
                    TimelineActor::Swarm,
                    "recovered",
                    Some(address),
                    format!("{address} recovered in {seconds} s"),
                );
            }
        }
        self.tracker.faulted = faulted;
    }

    /// Records if a member serves: then its machine did not fail, and earlier requests had an
    /// effect.
    fn note_service(&mut self, address: &Address, serves: bool) {
        let is_held = self
            .history
            .state
            .as_ref()
            .is_some_and(|state| state.is_held(address));
        if serves
            || (self.history.creations.contains_key(address) && self.has_ready_successor(address))
            || (is_held && self.is_ready(address))
        {
            self.history.creations.remove(address);
        }
        if serves {
            if self
                .history
                .repeats
                .get(address)
                .is_some_and(|repeat| repeat.was_down)
            {
                self.history.repeats.remove(address);
            }
        } else if let Some(repeat) = self.history.repeats.get_mut(address) {
            repeat.was_down = true;
        }
    }

    /// True if the newer one of two machines of a slot has a healthy node.
    fn has_ready_successor(&self, address: &Address) -> bool {
        let live = || self.cloud.live_machines_at(address);
        let newest = live()
            .max_by_key(|machine| machine.ownership.generation)
            .filter(|_| live().nth(1).is_some());
        newest
            .and_then(|machine| self.cloud.node_of_machine(machine))
            .is_some_and(|node| node.healthy)
    }

    /// Records that Kit disrupts a manager.
    pub(super) fn note_disruption(&mut self, address: &Address, what: &'static str) {
        let was_down = !self
            .cloud
            .voters()
            .iter()
            .any(|voter| voter.healthy && voter.address == *address);
        let operation = self.history.operation(address);
        let is_planned = operation.is_some_and(|it| it.kind == kit_model::OperationKind::Update);
        self.history.disruptions.insert(
            address.clone(),
            Disruption {
                what,
                was_down,
                is_planned,
                ended_at: None,
            },
        );
    }

    /// Counts identical requests that succeeded without an effect.
    pub(super) fn note_repeat(&mut self, call: &Call, outcome: &Outcome) {
        if *outcome != Outcome::Done {
            return;
        }
        let action = match &call.action {
            // The version of a node changes with other writes.
            Action::SetAvailability {
                node, availability, ..
            } => format!("availability {node} {availability:?}"),
            Action::SetRole { node, role, .. } => format!("role {node} {role:?}"),
            Action::SetLabels { node, labels, .. } => format!("labels {node} {labels:?}"),
            Action::CreateMachine(request) => format!("create machine {}", request.token),
            other => format!("{other:?}"),
        };
        let what = format!("{action} {:?}", self.identity(&call.address));
        match self.history.repeats.get_mut(&call.address) {
            Some(repeat) if repeat.what == what => repeat.count += 1,
            _ => {
                self.history.repeats.insert(
                    call.address.clone(),
                    Repeat {
                        what,
                        count: 1,
                        was_down: false,
                    },
                );
            }
        }
    }

    pub(super) fn identity(&self, address: &Address) -> Identity {
        let machine = self.cloud.live_machines_at(address).next();
        Identity {
            ip: machine.and_then(|machine| machine.ip),
            volume: self
                .cloud
                .volumes_at(address)
                .next()
                .map(|volume| volume.id.clone()),
            node: machine
                .and_then(|machine| self.cloud.node_of_machine(machine))
                .map(|node| node.id),
            machine: machine.map(|machine| machine.id.clone()),
        }
    }

    /// True if a member or slot serves, and its machine matches the revision.
    pub(super) fn is_healthy(&self, address: &Address) -> bool {
        self.serves(address) && self.is_up_to_date(address)
    }

    pub(super) fn is_up_to_date(&self, address: &Address) -> bool {
        let wanted = self.wanted.content_of(address);
        self.cloud
            .live_machines_at(address)
            .any(|machine| Some(&machine.ownership.content) == wanted)
    }

    /// True if a member or slot has one machine, with its IP address, its volume and a ready node.
    pub(super) fn serves(&self, address: &Address) -> bool {
        let spec = &self.wanted;
        let mut live = self.cloud.live_machines_at(address);
        let (Some(machine), None) = (live.next(), live.next()) else {
            return false;
        };
        let Some(group) = spec.group_of(address) else {
            return false;
        };
        let ip = spec.ip_of(address);
        if machine.state != MachineState::Running
            || (ip.is_some() && ip != machine.ip)
            || (spec.has_volume(address) && !self.cloud.has_own_volume(machine))
        {
            return false;
        }
        let is_ready = |node: SimNode| {
            node.healthy
                && node.availability == group.availability_of(address)
                && node.generation == machine.ownership.generation
                && (group.role != Role::Manager || node.votes)
        };
        match group.role {
            Role::Plain => true,
            Role::Stateful => self.cloud.ensemble_of(address).is_some(),
            Role::Manager | Role::Worker => {
                self.cloud.node_of_machine(machine).is_some_and(is_ready)
            }
        }
    }

    /// True if the cluster is as the operator wants it, and nothing is under way.
    pub(super) fn is_converged(&mut self) -> bool {
        std::mem::take(&mut self.tracker.may_have_converged) && self.missing().is_none()
    }

    /// Describes why the cluster has not converged.
    pub(super) fn describe_missing(&self) -> String {
        let mut text = self
            .missing()
            .unwrap_or_else(|| "the run has too many events".to_owned());
        for blocked in self.blocked() {
            let address = blocked.address.as_ref().map_or("cluster", Address::as_str);
            text.push_str(&format!("; {address}: {}", blocked.reason));
        }
        let start = super::settings_of(&self.cluster).pending_time;
        let groups = self.wanted.groups.values();
        for group in groups.filter(|group| self.policy.start_timeout(group) <= start) {
            let start = kit_graph::format_duration(start);
            text.push_str(&format!(
                "; a start takes {start}: set a longer `start_timeout` in group {}",
                group.name
            ));
        }
        text
    }

    fn missing(&self) -> Option<String> {
        if !self.operator.is_done() {
            let why = self
                .cloud
                .leader()
                .map_or("the Swarm has no leader", |_| "the operator is busy");
            return Some(why.to_owned());
        }
        self.unfinished_change().or_else(|| self.missing_traffic())
    }

    /// True if no change and no repair is under way.
    pub(super) fn is_at_rest(&self) -> bool {
        self.requests_in_flight == 0 && self.unfinished_change().is_none()
    }

    fn unfinished_change(&self) -> Option<String> {
        let wanted = &self.wanted;
        let Some(state) = self.history.state.as_deref() else {
            return Some("no cluster state exists".to_owned());
        };
        if state.revision != wanted.revision {
            return Some("the last revision is not committed".to_owned());
        }
        if let Some(why) = &state.paused {
            return Some(format!("the cluster is paused: {why}"));
        }
        // The order of a window stays until the window closes.
        if let Some((target, _)) = state
            .maintenance
            .iter()
            .find(|(_, order)| matches!(order.cause, kit_model::MaintenanceCause::Operator(_)))
        {
            return Some(format!("{target} waits for its reboot"));
        }
        if let Some(address) = state.operations.keys().next() {
            return Some(format!("{address} has an open operation"));
        }
        if let Some(label) = state.data_moves.homes.keys().next() {
            return Some(format!("the label {label} waits for its data"));
        }
        if let Some(volume) = state.disks.keys().next() {
            return Some(format!(
                "the cluster state still records the data on {volume}"
            ));
        }
        let mut orders = state.approvals.iter();
        if let Some(order) = orders.find(|order| order.is_order()) {
            return Some(format!("{} waits for its new machine", order.address()));
        }
        // A batch has several events for each machine, and the checks below read all nodes.
        if let Some(batch) = state.batches.first() {
            return Some(format!("{} has an open batch", batch.group));
        }
        if let Some(service) = self.scheduler.starting_service() {
            return Some(format!("a task of service {service} is starting"));
        }
        if let Some(node) = self
            .cloud
            .sim_nodes()
            .find(|node| self.scheduler.awaits(node))
        {
            return Some(format!("{} gets no tasks yet", node.address));
        }
        if let Some(service) = self.scheduler.changed_service(&self.cloud) {
            return Some(format!("service {service} has Kit's temporary settings"));
        }
        if let Some(what) = self.unfinished_scaling() {
            return Some(what);
        }
        let mut addresses = wanted.groups.values().flat_map(|group| group.addresses());
        if let Some(address) = addresses.find(|address| !self.is_healthy(address)) {
            return Some(format!("{address} is not healthy"));
        }
        if let Some(address) = self.mislabelled_member() {
            return Some(format!("{address} lacks a label of the file"));
        }
        if let Some(machine) = self.cloud.unfinished_machines().next() {
            return Some(format!("{} has an unfinished machine", machine.address));
        }
        if self.cloud.has_pending_role_change() {
            return Some("a promotion or demotion has not taken effect".to_owned());
        }
        let count = |is_node: bool| {
            let groups = wanted
                .groups
                .values()
                .filter(|group| !is_node || matches!(group.role, Role::Manager | Role::Worker));
            groups.map(|group| group.count as usize).sum::<usize>()
        };
        let machines = self.cloud.live_machine_count() as usize;
        if machines != count(false) {
            return Some(format!(
                "there are {machines} machines instead of {}",
                count(false)
            ));
        }
        // The node of a former engine may have to stay until its machine is replaced.
        let must_be_wanted = |node: &SimNode| {
            let mut live = self.cloud.live_machines_at(&node.address);
            node.votes
                || node.machine.is_some()
                || !live.any(|machine| machine.ownership.generation == node.generation)
        };
        let nodes = self.cloud.sim_nodes().filter(must_be_wanted).count();
        (nodes != count(true))
            .then(|| format!("the Swarm has {nodes} nodes instead of {}", count(true)))
    }

    /// Returns a member or slot whose node lacks a label of the revision.
    fn mislabelled_member(&self) -> Option<Address> {
        self.cloud.true_nodes().nodes.iter().find_map(|node| {
            let address = self.cloud.node(&node.id).filter(|it| it.healthy)?.address;
            let mut wanted = self.wanted.group_of(&address)?.labels_of(&address).iter();
            let lacks_one = wanted.any(|(name, value)| node.labels.get(name) != Some(value));
            lacks_one.then_some(address)
        })
    }

    /// Returns the result of the run.
    pub(crate) fn into_run(mut self, seed: u64, faults: &[Fault]) -> Run {
        self.count_lost_rows();
        let mut outages = std::mem::take(&mut self.scheduler).into_outages();
        self.add_requests(&mut outages);
        let unhealthy = self
            .tracker
            .faulted
            .into_iter()
            .filter(|(_, member)| member.was_unhealthy);
        let recoveries = unhealthy.map(|(address, member)| {
            let (before, after) = (member.before, member.after);
            Recovery {
                address,
                faulted_at: member.faulted_at,
                healthy_at: member.healthy_at,
                other_machine: after.machine.is_some() && after.machine != before.machine,
                same_ip: after.ip == before.ip,
                same_volume: before.volume.is_some() && after.volume == before.volume,
                same_node: before.node.is_some() && after.node == before.node,
            }
        });

        let totals = Totals {
            machines: self.cloud.live_machine_count() as usize,
            voters: self
                .cloud
                .voters()
                .iter()
                .filter(|voter| voter.healthy)
                .count(),
            epoch: self.history.state.as_ref().map_or(0, |state| state.epoch.0),
            created: self.cloud.created_machine_count(),
            stops: self.tracker.stops,
        };
        Run {
            seed,
            faults: faults.to_vec(),
            violation: self.violation,
            ready_at: self.ready_at,
            ended_at: self.at,
            converged_at: self.converged_at,
            faults_over_at: self.faults_over_at,
            recoveries: recoveries.collect(),
            lines: self.timeline.unwrap_or_default(),
            moments: self.moments,
            totals,
            outages,
        }
    }
}

/// Updates the last time span in which a condition held. An interruption of less than
/// `unnoticed` may not have been observed, so it does not count.
fn note_span(span: &mut Option<Span>, holds: bool, at: Timestamp, unnoticed: Duration) {
    match span {
        Some((_, until @ None)) if !holds => *until = Some(at),
        Some((_, Some(until))) if holds && at - *until < unnoticed => {
            *span = span.map(|(since, _)| (since, None));
        }
        None | Some((_, Some(_))) if holds => *span = Some((at, None)),
        _ => {}
    }
}

/// True if a cluster state records exactly these voters, and no change of one of them.
fn proves_voters(state: &ClusterState, voters: &[SimNode]) -> bool {
    let recorded = &state.voters.members;
    let is_manager = |address: &Address| {
        recorded
            .first()
            .is_some_and(|first| first.group() == address.group())
    };
    voters.len() == recorded.len()
        && voters.iter().all(|voter| recorded.contains(&voter.address))
        && !state
            .approvals
            .iter()
            .any(|order| order.discards_swarm_state() && recorded.contains(order.address()))
        && state.operations.iter().all(|(address, operation)| {
            operation.phase != Phase::Demote && (recorded.contains(address) || !is_manager(address))
        })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kit_model::Timestamp;

    use super::note_span;

    #[test]
    fn short_interruption_does_not_end_a_span() {
        let mut span = None;
        note_span(
            &mut span,
            true,
            Timestamp::from_millis(1_000),
            Duration::from_secs(2),
        );
        note_span(
            &mut span,
            false,
            Timestamp::from_millis(70_000),
            Duration::from_secs(2),
        );
        note_span(
            &mut span,
            true,
            Timestamp::from_millis(71_999),
            Duration::from_secs(2),
        );
        assert_eq!(span, Some((Timestamp::from_millis(1_000), None)));
        note_span(
            &mut span,
            false,
            Timestamp::from_millis(80_000),
            Duration::from_secs(2),
        );
        note_span(
            &mut span,
            true,
            Timestamp::from_millis(82_000),
            Duration::from_secs(2),
        );
        assert_eq!(span, Some((Timestamp::from_millis(82_000), None)));
    }
}
