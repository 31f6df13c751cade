//! One planning run: from an observation to the next requests. [`plan`] lists its steps in order.
//!
//! ```text
//! observation ─► facts ─► proposals ─► gate ─► permit ─► life cycle ─► requests
//!                                        └─► condition ─► status, plan, alerts
//! ```

mod facts;
mod gate;
mod held_updates;
mod life_cycle;
mod load_balancer;
mod pin;
mod proposals;
mod snapshots;
mod state_update;
mod traffic;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kit_model::{
    Address, Approval, BlockedCondition, ClusterState, Condition, ControllerIdentity, GroupSpec,
    Inventory, Machine, MachineState, MemberSpec, Node, NodeId, Now, Operation, OperationKind,
    Phase, Plan, Policy, RevisionId, Role, Spec, StoppedUpdate, SwarmView,
};

pub(crate) use self::held_updates::held_updates;
pub(crate) use self::life_cycle::is_former;
pub(crate) use self::proposals::node_settings::{has_labels, wanted_availability, wanted_labels};
pub use self::proposals::service::{membership, memberships, service_reports};
pub(crate) use self::state_update::{order_limit, state_limit};
use crate::budget::ServiceHealth;
use crate::change::restarted;
use crate::observed::{NodeHealth, ObservedMember, ObservedState, Specs};
use crate::plan::gate::groups::Census;
use crate::plan::gate::permit::Steps;
use crate::plan::state_update::{StateUpdate, WORKER_LIMIT};
use crate::quorum::Voters;
use crate::reconcile_state::ReconcileState;
use crate::repair::check_running;

/// Number of operations that creations, updates and reboots of workers leave free for removals and
/// small repairs, which they may wait for.
const RESERVED_OPERATIONS: usize = 8;

/// Result of a planning step: an error is the condition that the member waits for.
type StepResult<T = ()> = Result<T, Condition>;

/// Result of a part of a step that did not have to wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
enum Progress {
    /// Nothing is left to do, so the next part follows.
    Done,
    /// The plan has a request or a record for it. The next observation shows the result.
    Sent,
}

impl Progress {
    const fn sent((): ()) -> Self {
        Self::Sent
    }

    fn is_sent(self) -> bool {
        self == Self::Sent
    }
}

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
    /// Number of machines in each group, with requested ones, once it is needed.
    group_sizes: OnceCell<BTreeMap<&'a str, usize>>,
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
    steps: Steps,
    blocked: Vec<BlockedCondition>,
    transfer_leadership: Option<Address>,

    /// Nodes that this plan starts to disrupt voluntarily, in a Swarm with services.
    wave: Vec<&'s Node>,
    /// Paused nodes that this plan wants to be active again.
    staying: BTreeSet<&'s NodeId>,
    /// Services whose pins the steps of this plan rely on.
    pinned: BTreeSet<&'s str>,
    /// Counts that the gate needs for many members.
    censuses: RefCell<BTreeMap<&'s str, Census>>,
    unready_successor: OnceCell<Option<Address>>,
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
    if state.destroying {
        let machine = observed.inventory.running_machine_of(&me.member);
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
    let input = PlanInput::new(
        specs,
        observed,
        state,
        reconcile_state,
        policy,
        &me.member,
        now,
    );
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
    if bytes <= planner.next_state.size() {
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

impl<'a> PlanInput<'a> {
    fn new(
        specs: &'a Specs,
        observed: &'a ObservedState<'a>,
        state: &'a ClusterState,
        reconcile_state: &'a ReconcileState,
        policy: &'a Policy,
        me: &'a Address,
        now: Now,
    ) -> Self {
        Self {
            specs,
            spec: observed.spec,
            inventory: observed.inventory,
            swarm: observed.swarm,
            state,
            reconcile_state,
            policy,
            me,
            now,
            next_timer: Cell::new(None),
            group_sizes: OnceCell::new(),
            observed,
            voters: Voters::of(observed.swarm),
            removed_workers: OnceCell::new(),
            services: OnceCell::new(),
            updated_nodes: OnceCell::new(),
            reads_tasks: Cell::new(false),
        }
    }
}

impl<'s> MemberContext<'s> {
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
        nodes.filter(|node| node.is_ready())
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

    fn node_health(&self) -> NodeHealth {
        self.observed.assess(self.group.role, false).node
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
            steps: Steps::default(),
            censuses: RefCell::default(),
            unready_successor: OnceCell::new(),
            blocked: Vec::new(),
            transfer_leadership: None,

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
        if self.scale_for_tasks() {
            // All other steps depend on the slots. The next plan follows the write at once.
            return;
        }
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
        self.scale_for_hooks();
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
        if input.observed.is_healthy(input.me) {
            self.plan_member(&input.member(input.me));
        }
        self.wait(None, Condition::NotFormed);
    }

    /// Counts creations that the provider refused as failures.
    fn count_refused_requests(&mut self) {
        for (address, why) in &self.input.reconcile_state.refused {
            let wave = self
                .input
                .state
                .wave_of(address)
                .filter(|wave| wave.phase != Phase::Terminate);
            if let Some(wave) = wave {
                self.fail_wave(wave, address, why);
            } else if self.operation(address).is_some()
                && self.next_state.operation(address).is_ok()
            {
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
            let is_removed = !input.spec.contains(address)
                && input.state.intent(address).is_none()
                && self.service_member(&input.member(address)).is_none();
            let needed = if input.is_manager(address) {
                policy.reset_failures_after
            } else {
                needed
            };
            if is_removed || input.healthy_left(address, needed).is_zero() {
                self.next_state.failures.remove(address);
            }
        }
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
                // It was given for a Swarm with one manager.
                Approval::Outage(address) => {
                    input.spec.managers().len() > 1 && input.state.intent(address).is_none()
                }
            };
            if is_unused {
                self.next_state.approvals.remove(approval);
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
            input.is_manager(address) || self.service_member(&input.member(address)).is_some()
        };
        let removed: BTreeSet<&str> = input
            .observed
            .removed
            .iter()
            .filter(|address| has_vote(address))
            .map(|address| address.group())
            .collect();
        if !input.state.ended.is_empty() && input.reconcile_state.absent.is_empty() {
            self.next_state.ended.clear();
        }
        self.next_state.retain_groups(input.spec);
        self.report_stopped_updates();
        if !input.inventory.complete {
            return;
        }
        let state = &*self.next_state;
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
                && group.addresses().all(|address| is_running(&address));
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
            .filter(|address| input.observed.member(address).has_machine());
        let mut groups: BTreeMap<_, _> = leaving
            .map(|address| (address.group(), state.last_good.get(address.group())))
            .collect();
        groups.extend(input.spec.groups.values().map(last_good));
        let groups = groups
            .into_iter()
            .map(|(group, revision)| (group.to_owned(), revision.cloned()));
        self.next_state.last_good = groups.collect();
    }

    /// Reports a stopped update that no member waits for, because a `health` or `patch` script has
    /// failed on the last one, or the window has closed.
    fn report_stopped_updates(&mut self) {
        let input = self.input;
        for (name, stopped) in input
            .state
            .stopped_updates
            .iter()
            .filter(|(_, stopped)| stopped.revision == input.state.revision)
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
        self.record_voters();
        if !self.steps.is_empty()
            && let Some(address) = self.transfer_leadership.take()
            && !self
                .blocked
                .iter()
                .any(|blocked| blocked.reason == Condition::TransferringLeadership)
        {
            // A leader that steps down can send nothing more, so its requests go first.
            self.wait(Some(&address), Condition::TransferringLeadership);
        }
        self.blocked
            .sort_by(|one, other| one.address.cmp(&other.address));

        let traffic = self.plan_traffic();
        Plan {
            traffic,
            cluster_state: self.next_state.finish(self.input.state),
            steps: self.steps.into(),
            blocked: self.blocked,
            transfer_leadership: self.transfer_leadership,
            next_timer: self.input.next_timer.get(),
            reads_tasks: self.input.reads_tasks.get(),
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

    /// Returns the open operation of `address` after the steps of this plan so far.
    fn operation(&self, address: &Address) -> Option<&Operation> {
        self.next_state.intent(address)
    }

    /// Starts the next attempt to give `address` a machine, in a new generation.
    fn restart(
        &mut self,
        address: &Address,
        kind: OperationKind,
        revision: &RevisionId,
    ) -> StepResult {
        // A removal that was taken back would give the new machine no join ticket.
        let kind = if kind == OperationKind::Remove {
            OperationKind::Repair
        } else {
            kind
        };
        self.next_state.start(address, kind, revision, 0)
    }

    /// Returns the committed revision, or for a removed member the last one that has it.
    fn revision_of(&self, address: &Address) -> &'s RevisionId {
        let input = self.input;
        input
            .specs
            .with_member(input.state, address)
            .map_or(&input.spec.revision, |spec| &spec.revision)
    }

    /// Makes sure that the cluster state has an operation for `address`.
    fn start(
        &mut self,
        address: &Address,
        kind: OperationKind,
        revision: &RevisionId,
        reserved: usize,
    ) -> StepResult {
        if self.operation(address).is_some() {
            return Ok(());
        }
        self.next_state.start(address, kind, revision, reserved)
    }

    /// Makes sure that the cluster state has an operation for the repair of `address`.
    fn start_repair(&mut self, address: &Address) -> StepResult {
        self.start(address, OperationKind::Repair, self.revision_of(address), 0)
    }

    /// True if the plan has a request for `address`.
    fn has_step(&self, address: &Address) -> bool {
        self.steps.iter().any(|step| step.address == *address)
    }

    /// Ends the operation of `address`, unless this plan has a request for it.
    fn end(&mut self, address: &Address) {
        if !self.has_step(address) {
            self.next_state.end(address);
        }
    }

    /// True if an operator approved it, and this plan has not used the approval yet.
    fn is_approved(&self, approval: &Approval) -> bool {
        self.next_state.approvals.contains(approval)
    }

    /// True if an operator has ordered a restore of this volume, or has approved an empty one.
    fn gets_other_volume(&self, address: &Address) -> bool {
        self.restore_order(address).is_some()
            || self.is_approved(&Approval::ReplaceVolume(address.clone()))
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
        let current = self.revision_of(address);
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
            operation.is_update() && address.group() == group.name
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
    fn stopped_update(&self, group: &GroupSpec) -> Option<&StoppedUpdate> {
        let stopped = self.next_state.stopped_updates.get(&group.name)?;
        (stopped.revision == self.input.state.revision).then_some(stopped)
    }
}
