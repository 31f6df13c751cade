//! One planning run: from an observation to the next requests. [`plan`] lists its steps in order.
//!
//! | file | content |
//! | --- | --- |
//! | `plan/member.rs` | the next step of one member or slot: its volume, its machine, its node |
//! | `plan/volume.rs` | the volume of a member |
//! | `plan/node_settings.rs` | labels and availability of a node |
//! | `plan/surplus.rs` | a member or slot with several machines, and unfinished machines |
//! | `plan/disruption.rs` | when a manager may be rebooted, demoted or terminated |
//! | `plan/wave.rs` | when a node may be drained, and when its services have recovered |
//! | `plan/drain.rs` | the drain of a node, and services that leave it first |
//! | `plan/data.rs` | changes and repairs that would lose data |
//! | `plan/pin.rs` | services that wait for the nodes with their data |
//! | `plan/groups.rs` | rolling updates, and slots of groups with a count |
//! | `plan/slot_wave.rs` | the update of many slots at once |
//! | `plan/autoscale.rs` | the count of groups with a range |
//! | `plan/host.rs` | hosts that do not answer, and that Kit cannot replace |
//! | `plan/data_volume.rs` | the second volume of a worker |
//! | `plan/load_balancer.rs` | the targets of load balancers |
//! | `plan/service.rs` | members of stateful services |
//! | `plan/removal.rs` | members and slots that the revision no longer has |
//! | `plan/reboot.rs` | the reboot of a machine whose node is down |
//! | `plan/maintenance.rs` | windows, planned reboots of hosts, and paused members |
//! | `plan/state_update.rs` | changes of the cluster state, and the space that workers may use |

mod autoscale;
mod data;
mod data_volume;
mod disruption;
mod drain;
mod groups;
mod host;
mod load_balancer;
mod maintenance;
mod member;
mod node_settings;
mod pin;
mod reboot;
mod removal;
mod service;
mod slot_wave;
mod start;
mod state_update;
mod surplus;
mod volume;
mod wave;

use std::cell::{Cell, OnceCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Action, Address, Approval, Availability, BlockedCondition, ClusterState, Condition,
    ControllerIdentity, GroupSpec, Inventory, Machine, MachineState, MemberSpec, Node, NodeId,
    NodeRole, NodeState, Now, OperationKind, Plan, Policy, RevisionId, Risk, Role, Spec, Step,
    StoppedUpdate, SwarmView, WaveStage,
};

pub(crate) use self::member::is_former;
pub(crate) use self::node_settings::{has_labels, wanted_availability, wanted_labels};
pub use self::service::{membership, memberships, service_reports};
use self::state_update::{StateUpdate, WORKER_LIMIT};
pub(crate) use self::state_update::{order_limit, state_limit};
use crate::budget::ServiceHealth;
use crate::change::restarted;
use crate::observed::{ObservedMember, ObservedState, Specs};
use crate::quorum::Voters;
use crate::reconcile_state::{Absence, ReconcileState};
use crate::repair::check_running;

/// Number of operations that creations, updates and reboots of workers leave free for removals and
/// small repairs, which they may wait for.
const RESERVED_OPERATIONS: usize = 8;

/// Result of a planning step: an error is the condition that the member waits for.
type StepResult<T = ()> = Result<T, Condition>;

/// Immutable input of one planning run.
struct PlanInput<'a> {
    specs: &'a Specs,
    spec: &'a Spec,
    inventory: &'a Inventory,
    swarm: &'a SwarmView,
    state: &'a ClusterState,
    reconcile_state: &'a ReconcileState,
    policy: &'a Policy,
    me: &'a Address,
    /// Each comparison with it goes through [`Self::timer`].
    now: Now,
    next_timer: Cell<Option<Duration>>,
    observed: &'a ObservedState<'a>,
    voters: Voters,
    /// IP addresses of all members, once they are needed.
    pinned_ips: OnceCell<Arc<BTreeSet<IpAddr>>>,
    /// Number of machines in each group, with requested ones.
    group_sizes: BTreeMap<&'a str, usize>,
    /// Configuration of workers without a group in the revision, once it is needed.
    removed_workers: OnceCell<GroupSpec>,
    /// Health of the Swarm's services, once it is needed.
    services: OnceCell<Vec<ServiceHealth<'a>>>,
    /// Addresses of the nodes that the running update has created, once they are needed.
    updated_nodes: OnceCell<BTreeMap<&'a NodeId, &'a Address>>,
    reads_tasks: Cell<bool>,
}

/// Plan under construction.
struct Planner<'s> {
    input: &'s PlanInput<'s>,
    next_state: StateUpdate<'s>,
    steps: Vec<Step>,
    blocked: Vec<BlockedCondition>,
    transfer_leadership: Option<Address>,
    /// Healthy managers that the steps of this plan stop.
    stopped_managers: BTreeSet<Address>,
    /// Nodes that this plan starts to disrupt voluntarily, in a Swarm with services.
    wave: Vec<&'s Node>,
    /// Paused nodes that this plan wants to be active again.
    staying: BTreeSet<&'s NodeId>,
    /// Services whose pins the steps of this plan rely on.
    pinned: BTreeSet<&'s str>,
}

/// A member or slot with its configuration and its observed machines, volumes and nodes.
struct MemberContext<'s> {
    address: Address,
    group: &'s GroupSpec,
    member: Option<&'s MemberSpec>,
    observed: &'s ObservedMember<'s>,
}

/// Plans the next requests and the changes of the cluster state.
///
/// `specs` must hold every revision that `state` needs ([`Specs::missing`] is empty). The same
/// input gives the same plan.
#[must_use]
#[allow(
    clippy::too_many_arguments,
    reason = "the complete input of a pure function"
)]
pub fn plan(
    specs: &Specs,
    inventory: &Inventory,
    swarm: &SwarmView,
    state: &ClusterState,
    reconcile_state: &ReconcileState,
    policy: &Policy,
    me: &ControllerIdentity,
    now: Now,
) -> Plan {
    let Some(spec) = specs.committed(state) else {
        return waits(Condition::RevisionUnreadable {
            why: format!("{} is not loaded", state.revision),
        });
    };
    plan_observed(
        specs,
        &ObservedState::new(&spec, inventory, swarm),
        state,
        reconcile_state,
        policy,
        me,
        now,
    )
}

/// Returns a plan in which the whole cluster waits.
pub(crate) fn waits(reason: Condition) -> Plan {
    Plan {
        blocked: vec![BlockedCondition {
            address: None,
            reason,
        }],
        ..Plan::default()
    }
}

/// [`plan`] for an observation that is already grouped by the committed revision.
pub(crate) fn plan_observed(
    specs: &Specs,
    observed: &ObservedState<'_>,
    state: &ClusterState,
    reconcile_state: &ReconcileState,
    policy: &Policy,
    me: &ControllerIdentity,
    now: Now,
) -> Plan {
    let ObservedState {
        spec,
        inventory,
        swarm,
        ..
    } = *observed;
    if state.destroying {
        let machine = inventory
            .machines_of(&me.member)
            .find(|machine| machine.state == MachineState::Running);
        return match machine.and_then(|machine| restarted(state, machine)) {
            Some(next) => Plan {
                cluster_state: Some(Box::new(next)),
                ..Plan::default()
            },
            None => waits(Condition::Destroying),
        };
    }
    if let Some(why) = &state.paused {
        return waits(Condition::Paused { why: why.clone() });
    }
    let specs = &specs.scaled(state);
    let input = PlanInput {
        specs,
        spec,
        inventory,
        swarm,
        state,
        reconcile_state,
        policy,
        me: &me.member,
        now,
        next_timer: Cell::new(None),
        group_sizes: groups::group_sizes(inventory, reconcile_state, observed),
        observed,
        voters: Voters::of(swarm),
        pinned_ips: OnceCell::new(),
        removed_workers: OnceCell::new(),
        services: OnceCell::new(),
        updated_nodes: OnceCell::new(),
        reads_tasks: Cell::new(false),
    };
    let mut planner = Planner::new(&input);
    if !input.is_formed() {
        planner.finish_first_manager();
        return planner.finish();
    }
    // Managers come first, so that they get the requests of this lease and the space in the cluster
    // state.
    planner.plan_managers();
    planner.plan_workers();
    let plan = planner.finish();

    let bytes = plan.cluster_state.as_ref().map_or(0, |next| next.size());
    if bytes <= WORKER_LIMIT {
        return plan;
    }
    // The repair of a manager never depends on workers: if they need more than their space, only
    // they wait.
    let mut planner = Planner::new(&input);
    planner.plan_managers();
    if bytes <= planner.next_state.state().size() {
        return plan;
    }
    planner.wait(
        None,
        Condition::StateFull {
            bytes,
            limit: WORKER_LIMIT,
        },
    );
    planner.finish()
}

/// Returns the condition of a request that may still take effect for `left`.
fn outcome_unknown(verb: &str, left: Duration) -> Condition {
    Condition::OutcomeUnknown {
        what: verb.to_owned(),
        left,
    }
}

impl PlanInput<'_> {
    /// Returns the time that is left of `duration`, and records it for [`Plan::next_timer`].
    fn timer(&self, duration: Duration, elapsed: Duration) -> Duration {
        let left = duration.saturating_sub(elapsed);
        if !left.is_zero() && self.next_timer.get().is_none_or(|next| left < next) {
            self.next_timer.set(Some(left));
        }
        left
    }

    /// Returns the time until a member has been healthy for `duration`. All of it is left for
    /// one that is not healthy.
    fn healthy_left(&self, address: &Address, duration: Duration) -> Duration {
        let healthy_for = self.reconcile_state.healthy_for(address, self.now);
        healthy_for.map_or(duration, |healthy_for| self.timer(duration, healthy_for))
    }

    /// Returns the time until the Swarm's node states are reliable after the last election.
    fn election_left(&self) -> Duration {
        self.timer(
            self.policy.after_election,
            self.reconcile_state.elected_for(self.now),
        )
    }

    /// Returns the time until no request of this leader or an earlier one can arrive without an
    /// answer.
    fn settle_left(&self) -> Duration {
        self.timer(
            self.policy.settle_time,
            self.reconcile_state.answered_for(self.now),
        )
    }

    /// Checks that a healthy member has been so for long enough to disrupt another one.
    fn check_stable(&self, address: &Address) -> StepResult {
        match self.healthy_left(address, self.policy.stable_for) {
            Duration::ZERO => Ok(()),
            left => Err(Condition::Stabilizing { left }),
        }
    }

    /// True if the Swarm was initialized. Several voters prove it even if the first volume is lost.
    fn is_formed(&self) -> bool {
        let leader = self.spec.leader.as_deref();
        let is_formed = |volume: &kit_model::Volume| {
            volume.formed && leader == Some(volume.ownership.address.group())
        };
        self.inventory.volumes.iter().any(is_formed) || self.voters.entries() > 1
    }

    /// Checks that the declared resources that machines need are ready.
    fn check_resources(&self) -> StepResult {
        let is_ready = |address: &Address| {
            self.inventory
                .resources
                .iter()
                .any(|it| it.address == *address && it.ready)
        };
        match self
            .spec
            .resources
            .iter()
            .find(|it| !it.is_load_balancer() && !is_ready(&it.address))
        {
            Some(resource) => Err(Condition::DependsOn {
                address: resource.address.clone(),
            }),
            None => Ok(()),
        }
    }

    fn pinned_ips(&self) -> &Arc<BTreeSet<IpAddr>> {
        self.pinned_ips.get_or_init(|| self.spec.pinned_ips())
    }

    /// True if a machine uses the IP address of another member.
    fn uses_ip_of_another(&self, machine: &Machine) -> bool {
        let own = self.spec.ip_of(&machine.ownership.address);
        machine
            .ip
            .is_some_and(|ip| own != Some(ip) && self.pinned_ips().contains(&ip))
    }

    /// True if the member has been healthy for long enough to disrupt another one.
    fn is_stable(&self, address: &Address) -> bool {
        self.check_stable(address).is_ok()
    }

    /// Checks that a machine or volume is gone: one complete listing proves it if listings are
    /// strongly consistent, else two.
    fn check_absence(&self, absence: Option<Absence>) -> StepResult {
        if !self.inventory.complete {
            return Err(Condition::PartialListing);
        }
        if self.inventory.strong || absence.is_some_and(|absence| absence.confirmed) {
            return Ok(());
        }
        let seen_at = absence.map_or(self.now.boot, |absence| absence.first_at);
        let until = seen_at + self.policy.absence_interval;
        Err(Condition::ConfirmingAbsence { seen_at, until })
    }

    /// Checks that the Swarm's node states are reliable after the last election.
    fn check_election(&self) -> StepResult {
        match self.election_left() {
            Duration::ZERO => Ok(()),
            left => Err(Condition::AfterElection { left }),
        }
    }

    fn check_listing(&self) -> StepResult {
        if self.inventory.complete {
            Ok(())
        } else {
            Err(Condition::PartialListing)
        }
    }

    /// Checks that a member or slot provably has no machine.
    fn check_machine_absence(&self, address: &Address) -> StepResult {
        self.check_absence(self.reconcile_state.absence(address))
    }

    /// Returns the last revision that `group` completely ran.
    fn last_good(&self, group: &str) -> Option<&Spec> {
        self.specs
            .get(self.state.last_good.get(group)?)
            .map(Arc::as_ref)
    }
}

impl<'s> MemberContext<'s> {
    fn new(input: &'s PlanInput<'s>, group: &'s GroupSpec, address: &Address) -> Self {
        let member = input.spec.members.get(address);
        Self {
            address: address.clone(),
            group,
            member,
            observed: input.observed.member(address),
        }
    }

    fn has_volume(&self) -> bool {
        self.member.is_some_and(|member| member.volume.is_some())
    }

    fn is_manager(&self) -> bool {
        self.group.role == Role::Manager
    }

    /// The ready nodes of its machines. Only a slot with a successor has two.
    fn ready_nodes(&self) -> impl Iterator<Item = &'s Node> {
        let nodes = self
            .observed
            .live()
            .filter_map(|machine| self.observed.node_of(machine));
        nodes.filter(|node| node.state == NodeState::Ready)
    }

    fn ready_node(&self) -> Option<&'s Node> {
        self.ready_nodes().next()
    }

    /// The node of `machine` if it has neither engine labels nor a record. Only the machine's IP
    /// address then tells whose it is.
    fn anonymous_node(&self, machine: &Machine) -> Option<&'s Node> {
        self.observed
            .node_of(machine)
            .filter(|node| !node.claims(&self.address) && !node.is_recorded_as(&self.address))
    }

    fn volume_deleted(&self) -> Condition {
        Condition::VolumeDeleted {
            has_snapshots: self.member.is_some_and(|member| member.snapshots.is_some()),
        }
    }

    /// Returns why the service on a machine is not healthy, if it has reported that.
    fn service_failure(&self, machine: &Machine) -> Option<String> {
        self.observed.service_on(machine)?.failure.clone()
    }

    /// Checks that the provider reports the state of each live machine.
    fn check_machines_known(&self) -> StepResult {
        self.observed
            .live()
            .filter(|machine| machine.state == MachineState::Unknown)
            .try_for_each(check_running)
    }

    /// Checks that the Swarm reports the state of each node.
    fn check_nodes_known(&self) -> StepResult {
        match self.observed.nodes.iter().find(|node| node.is_unknown()) {
            Some(node) => Err(Condition::NodeUnknown {
                node: node.id.clone(),
            }),
            None => Ok(()),
        }
    }
}

impl<'s> Planner<'s> {
    fn new(input: &'s PlanInput<'s>) -> Self {
        Self {
            input,
            next_state: StateUpdate::new(
                input.state,
                input.spec.leader.as_deref(),
                input.inventory,
                input.policy,
                input.now.wall,
            ),
            steps: Vec::new(),
            blocked: Vec::new(),
            transfer_leadership: None,
            stopped_managers: BTreeSet::new(),
            wave: Vec::new(),
            staying: BTreeSet::new(),
            pinned: BTreeSet::new(),
        }
    }

    /// Updates the records of all members, and plans the next steps of the managers.
    fn plan_managers(&mut self) {
        // The records come first, because they decide which steps are allowed.
        self.count_refused_requests();
        self.confirm_reboots();
        self.reset_old_failures();
        self.withdraw_unused_approvals();
        self.update_maintenance_orders();
        // A stale voter blocks every other disruption.
        self.demote_stale_voters();
        if let Some(managers) = self.input.spec.manager_group() {
            self.repair_members(managers);
            self.update_managers(managers);
        }
        // New managers join before old ones leave.
        self.demote_removed_voters();
    }

    /// Plans the next steps of all other groups, and records which groups run the revision.
    fn plan_workers(&mut self) {
        self.update_slots_and_kept_machines();
        let spec = self.input.spec;
        for group in spec
            .groups
            .values()
            .filter(|group| spec.leader.as_ref() != Some(&group.name))
        {
            if self.has_new_slots(&group.name) {
                continue;
            }
            if group.service.is_some() {
                self.plan_service(group);
            } else if group.members.is_empty() {
                self.repair_and_update_slots(group);
            } else {
                self.repair_members(group);
                self.update_members(group);
            }
        }
        self.continue_removed_waves();

        self.remove_workers();
        // These steps depend on the operations that the ones above have started.
        self.autoscale();
        self.update_targets();
        self.take_snapshots();
        self.discard_unfinished_machines();
        self.restore_services();
        self.update_pins();
        self.finish_updates();
        self.finish_waves();
    }

    /// Marks the volume of the first manager as formed. Nothing else happens before that.
    fn finish_first_manager(&mut self) {
        let input = self.input;
        if let Some(group) = input.spec.group_of(input.me)
            && input.observed.is_healthy(input.me)
        {
            self.plan_member(&MemberContext::new(input, group, input.me));
        }
        self.wait(None, Condition::NotFormed);
    }

    /// Counts creations that the provider refused as failures.
    fn count_refused_requests(&mut self) {
        for (address, why) in self.input.reconcile_state.refused() {
            let wave = self
                .input
                .state
                .wave_of(address)
                .filter(|wave| wave.stage != Some(WaveStage::Terminate));
            if let Some(wave) = wave {
                self.fail_wave(wave, address, why);
            } else if self.next_state.operation(address).is_ok() {
                self.next_state.fail(address, why);
                if self.check_failures(address).is_err() {
                    self.give_up(address);
                }
            }
        }
    }

    /// Resets the failures of members that have been healthy for a long time, and of removed ones.
    /// While other workers wait for their space, a short time is enough.
    fn reset_old_failures(&mut self) {
        let input = self.input;
        let policy = input.policy;
        let needed = if self.next_state.has_many_failures() {
            policy.stable_for
        } else {
            policy.reset_failures_after
        };
        for address in input.state.failures.keys() {
            let is_removed = !input.spec.contains(address) && input.state.intent(address).is_none();
            let needed = if self.is_manager(address) {
                policy.reset_failures_after
            } else {
                needed
            };
            if is_removed || input.healthy_left(address, needed).is_zero() {
                self.next_state.reset_failures(address);
            }
        }
        self.next_state.trim_failures();
    }

    /// Withdraws approvals to discard state for members that are healthy: an approval is only for
    /// the loss that the operator saw. Also withdraws orders that are carried out, or whose member
    /// no longer exists.
    fn withdraw_unused_approvals(&mut self) {
        let input = self.input;
        for approval in &input.state.approvals {
            let is_unused = match approval {
                Approval::Rejoin(address) if !input.spec.contains(address) => {
                    input.inventory.complete && input.observed.member(address).volumes.is_empty()
                }
                Approval::ReplaceVolume(address) | Approval::Rejoin(address) => match address
                    .owner()
                {
                    Some(member) => {
                        input.observed.is_healthy(&member) && input.state.intent(&member).is_none()
                    }
                    None => input.is_stable(address) && input.state.intent(address).is_none(),
                },
                Approval::Replace { address, after } => {
                    // A successor may still fail while the former machine runs.
                    let generations = input
                        .observed
                        .member(address)
                        .live()
                        .map(|machine| machine.ownership.generation);
                    !input.spec.contains(address)
                        || generations.min().is_some_and(|oldest| oldest >= *after)
                }
                Approval::Restore { address, .. } => input.spec.volume(address).is_none(),
                Approval::ReturnVolume {
                    address, volume, ..
                } => {
                    let is_listed = input
                        .inventory
                        .all_volumes()
                        .any(|listed| listed.id == *volume && listed.ownership.address == *address);
                    input.spec.volume(address).is_none() || (input.inventory.complete && !is_listed)
                }
                Approval::Outage(_) => false,
            };
            if is_unused {
                self.next_state.withdraw(approval);
            }
        }
    }

    /// Demotes manager entries at an address where another manager answers.
    fn demote_stale_voters(&mut self) {
        let input = self.input;
        for node in input
            .swarm
            .nodes
            .iter()
            .filter(|node| input.voters.stale().contains(&node.id))
        {
            if let Some(address) = &node.address {
                let result = self.demote_stale_voter(address, node);
                self.report(address, result);
            }
        }
    }

    /// Records the revision as the last good one of each group that runs it on all members.
    fn finish_updates(&mut self) {
        let input = self.input;
        let is_running = |address: &Address| {
            let machine = input.observed.member(address).live().next();
            let content = machine.map(|machine| &machine.ownership.content);
            content == input.spec.content_of(address) && input.observed.is_healthy(address)
        };
        // A removed manager that still votes is needed if the quorum is lost, and only the former
        // revision has it.
        let has_vote = |address: &Address| {
            input
                .observed
                .member(address)
                .nodes
                .iter()
                .any(|node| node.manager.is_some())
        };
        let removed: BTreeSet<&str> = input
            .observed
            .removed
            .iter()
            .filter(|it| has_vote(it))
            .map(|it| it.group())
            .collect();
        if !input.state.ended.is_empty() && input.reconcile_state.absent().next().is_none() {
            self.next_state.forget_destroyed();
        }
        self.next_state.retain_groups(input.spec);
        self.report_stopped_updates();
        if !input.inventory.complete {
            return;
        }
        let state = self.next_state.state();
        let mut busy: BTreeSet<&str> = state
            .operations
            .keys()
            .map(Address::group)
            .chain(removed)
            .collect();
        busy.extend(
            state
                .batches
                .iter()
                .map(|batch| &batch.group)
                .chain(state.stopped_updates.keys())
                .map(String::as_str),
        );
        let last_good = |group: &'s GroupSpec| {
            let recorded = state.last_good.get(&group.name);
            let is_settled = !busy.contains(group.name.as_str()) && state.guard.stopped.is_none();
            let is_good = recorded != Some(&state.revision)
                && is_settled
                && group.addresses().all(|it| is_running(&it));
            (
                group.name.as_str(),
                if is_good {
                    Some(&state.revision)
                } else {
                    recorded
                },
            )
        };
        // The removal of a group follows its last good settings.
        let leaving = input
            .observed
            .removed
            .iter()
            .filter(|it| input.observed.member(it).live().next().is_some());
        let mut groups: BTreeMap<_, _> = leaving
            .map(|it| (it.group(), state.last_good.get(it.group())))
            .collect();
        groups.extend(input.spec.groups.values().map(last_good));
        let groups = groups
            .into_iter()
            .map(|(group, revision)| (group.to_owned(), revision.cloned()));
        let last_good = state.last_good.replaced_by(groups);
        self.next_state.set_last_good(last_good);
    }

    /// Reports a stopped update that no member waits for, because a `health` or `patch` script has
    /// failed on the last one, or the window has closed.
    fn report_stopped_updates(&mut self) {
        let input = self.input;
        for (name, stopped) in input
            .state
            .stopped_updates
            .iter()
            .filter(|(_, it)| it.revision == input.state.revision)
        {
            let reason = Condition::UpdateStopped {
                because: stopped.because.clone(),
                why: stopped.why.clone(),
            };
            let has_script = input
                .spec
                .groups
                .get(name)
                .is_some_and(|group| group.health.is_some() || group.window.is_some());
            if has_script && !self.blocked.iter().any(|blocked| blocked.reason == reason) {
                self.wait(None, reason);
            }
        }
    }

    fn finish(mut self) -> Plan {
        if !self.steps.is_empty()
            && let Some(address) = self.transfer_leadership.take()
            && !self
                .blocked
                .iter()
                .any(|it| it.reason == Condition::TransferringLeadership)
        {
            // A leader that steps down can send nothing more, so its requests go first.
            self.wait(Some(&address), Condition::TransferringLeadership);
        }
        self.blocked
            .sort_by(|one, other| one.address.cmp(&other.address));
        let voters = &self.input.voters;
        let stopped = u32::try_from(self.stopped_managers.len()).unwrap_or(u32::MAX);
        Plan {
            cluster_state: self.next_state.finish(self.input.state),
            steps: self.steps,
            blocked: self.blocked,
            transfer_leadership: self.transfer_leadership,
            next_timer: self.input.next_timer.get(),
            reads_tasks: self.input.reads_tasks.get(),
            risk: Risk {
                voters: voters.entries(),
                majority: voters.majority(),
                healthy_before: voters.healthy(),
                healthy_during: voters.healthy().saturating_sub(stopped),
                healthy_after: self
                    .input
                    .spec
                    .manager_group()
                    .map_or(0, |group| group.count),
            },
        }
    }

    fn wait(&mut self, address: Option<&Address>, reason: Condition) {
        self.blocked.push(BlockedCondition {
            address: address.cloned(),
            reason,
        });
    }

    fn report(&mut self, address: &Address, result: StepResult) {
        let Err(condition) = result else { return };
        let hides_failure = matches!(
            condition,
            Condition::Rebooting { .. } | Condition::MassFailure { .. }
        );
        self.wait(Some(address), condition);
        let service = self
            .input
            .observed
            .member(address)
            .service
            .filter(|_| hides_failure);
        if let Some(why) = service.and_then(|service| service.failure.clone()) {
            self.wait(
                Some(address),
                Condition::ServiceDown {
                    why,
                    grace_left: None,
                },
            );
        }
    }

    /// Adds a request to the plan.
    ///
    /// # Errors
    /// While an earlier identical request may still take effect, and when the plan has as many
    /// requests as fit into one lease.
    fn add_step(
        &mut self,
        address: &Address,
        action: Action,
        why: impl Into<String>,
    ) -> StepResult {
        let input = self.input;
        if self.steps.len() >= input.policy.max_requests {
            return Err(Condition::TooManyOperations);
        }
        let retries = &input.reconcile_state.retries;
        retries
            .may_send(address, &action, input.now)
            .map_err(|(why, left)| Condition::Backoff { why, left })?;
        self.steps.push(Step {
            address: address.clone(),
            action,
            why: why.into(),
        });
        Ok(())
    }

    /// Makes sure that the cluster state has an operation for `address`.
    fn start(
        &mut self,
        address: &Address,
        kind: OperationKind,
        revision: &RevisionId,
        reserved: usize,
    ) -> StepResult {
        if self.next_state.state().intent(address).is_some() {
            return Ok(());
        }
        self.next_state.start(address, kind, revision, reserved)
    }

    /// Makes sure that the cluster state has an operation for the repair of `address`.
    fn start_repair(&mut self, address: &Address) -> StepResult {
        self.start(address, OperationKind::Repair, &self.input.spec.revision, 0)
    }

    /// True if the plan has a request for `address`.
    fn has_step(&self, address: &Address) -> bool {
        self.steps.iter().any(|it| it.address == *address)
    }

    /// Ends the operation of a member that has failed too often, and returns that condition.
    fn give_up_after_failures(&mut self, address: &Address) -> StepResult {
        self.check_failures(address)
            .inspect_err(|_| self.give_up(address))
    }

    /// Requests another role for the node of a member.
    fn set_role(
        &mut self,
        address: &Address,
        node: &Node,
        role: NodeRole,
        why: impl Into<String>,
    ) -> StepResult {
        let action = Action::SetRole {
            node: node.id.clone(),
            version: node.version,
            role,
        };
        self.add_step(address, action, why)
    }

    /// Ends the operation of `address`, unless this plan has a request for it.
    fn end(&mut self, address: &Address) {
        if !self.has_step(address) {
            self.next_state.end(address);
        }
    }

    /// Ends the operation of a member whose replacements are paused. If it drained a node that can
    /// return, that is undone first.
    fn give_up(&mut self, address: &Address) {
        let input = self.input;
        let former = self
            .next_state
            .state()
            .operations
            .get(address)
            .and_then(|operation| operation.availability);
        let former = former
            .filter(|former| *former != Availability::Drain && input.spec.has_volume(address));
        let drained = input
            .observed
            .member(address)
            .nodes
            .iter()
            .find(|node| Some(node.availability) != former);
        let Some((availability, node)) = former.zip(drained) else {
            return self.end(address);
        };
        if !self.has_step(address) {
            let result =
                self.restore_availability(address, node, availability, "restore its availability");
            self.report(address, result);
        }
    }

    /// Checks that replacements of `address` are not paused after failures.
    fn check_failures(&self, address: &Address) -> StepResult {
        let (failures, last) = match self.next_state.state().failures.get(address) {
            Some(failures) if failures.count >= self.input.policy.max_failures => {
                (failures.count, failures.last.clone())
            }
            None if !self.next_state.can_record_failure(address) => {
                (0, "too many other nodes have failed".to_owned())
            }
            _ => return Ok(()),
        };
        Err(Condition::PausedAfterFailures { failures, last })
    }

    /// True if an operator approved it, and this plan has not used the approval yet.
    fn is_approved(&self, approval: &Approval) -> bool {
        self.next_state.state().approvals.contains(approval)
    }

    /// Revision for a new machine of `address`: the last good one while an update is stopped, or
    /// while it runs and the lost machine was not updated yet.
    fn repair_revision(
        &self,
        group: &GroupSpec,
        address: &Address,
        dead: Option<&Machine>,
    ) -> &'s RevisionId {
        let input = self.input;
        let current = &input.spec.revision;
        let Some(last_good) = input.state.last_good.get(&group.name) else {
            return current;
        };
        let Some(former) = input
            .specs
            .get(last_good)
            .filter(|former| former.contains(address))
        else {
            return current;
        };
        if self.needs_new_data_volume(group, address, former) {
            return current;
        }
        let is_update = |(address, operation): (&Address, &kit_model::Operation)| {
            operation.kind == OperationKind::Update && address.group() == group.name
        };
        let was_former = dead.is_none_or(|dead| {
            former
                .groups
                .get(&group.name)
                .is_some_and(|former| former.content == dead.ownership.content)
        });
        let is_updating = input.state.operations.iter().any(is_update)
            || input.state.waves().any(|wave| wave.group == group.name);
        let is_stopped =
            self.stopped_update(group).is_some() || input.state.guard.stopped.is_some();
        if is_stopped || (is_updating && was_former) {
            last_good
        } else {
            current
        }
    }

    /// The failure that stopped the update of `group` to this revision.
    fn stopped_update(&self, group: &GroupSpec) -> Option<&'s StoppedUpdate> {
        let stopped = self.input.state.stopped_updates.get(&group.name)?;
        (stopped.revision == self.input.state.revision).then_some(stopped)
    }
}
