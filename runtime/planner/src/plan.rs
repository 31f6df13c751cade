//! One planning run: from an observation to the next requests. [`plan`] lists its steps in order.
//!
//! | file | content |
//! | --- | --- |
//! | `plan/member.rs` | the next step of one member or slot: its volume, its machine, its node |
//! | `plan/disruption.rs` | when a manager may be rebooted, demoted or terminated |
//! | `plan/groups.rs` | rolling updates, and slots of groups with a count |
//! | `plan/autoscale.rs` | the count of groups with a range |
//! | `plan/host.rs` | hosts that do not answer, and that Kit cannot replace |
//! | `plan/data_volume.rs` | the second volume of a worker |
//! | `plan/load_balancer.rs` | the targets of load balancers |
//! | `plan/service.rs` | members of stateful services |
//! | `plan/removal.rs` | members and slots that the revision no longer has |

mod autoscale;
mod data_volume;
mod disruption;
mod groups;
mod host;
mod load_balancer;
mod member;
mod removal;
mod service;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use kit_model::{
    Action, Address, Approval, Batch, BlockedCondition, ClusterState, Condition, ControllerIdentity, Failures,
    Generation, GroupSpec, Inventory, MAX_STATE_BYTES, Machine, MachineState, MemberSpec, Now, Operation,
    OperationKind, Plan, Policy, RevisionId, Risk, Role, Scaling, ServiceMember, Spec, Step, StoppedUpdate, SwarmView,
};

pub use self::member::has_labels_of;
pub use self::service::{membership, memberships, service_reports};
use crate::change::restarted;
use crate::observed::Specs;
use crate::observed::{ObservedMember, ObservedState};
use crate::quorum::Voters;
use crate::reconcile_state::{Absence, ReconcileState};

/// Number of operations that only managers may use, so that workers never delay the repair of a manager.
const RESERVED_FOR_MANAGERS: usize = 8;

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
    now: Now,
    observed: ObservedState<'a>,
    voters: Voters,
    /// IP addresses of all members.
    pinned_ips: Arc<BTreeSet<IpAddr>>,
    /// Number of machines in each group, with requested ones.
    group_sizes: BTreeMap<&'a str, usize>,
    /// Configuration of managers and workers without a group in the revision.
    removed_managers: GroupSpec,
    removed_workers: GroupSpec,
}

/// Plan under construction.
struct Planner<'s> {
    input: &'s PlanInput<'s>,
    next_state: StateUpdate,
    steps: Vec<Step>,
    blocked: Vec<BlockedCondition>,
    transfer_leadership: Option<Address>,
    /// Healthy managers that the steps of this plan stop.
    stopped_managers: BTreeSet<Address>,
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
/// `specs` must hold every revision that `state` needs ([`Specs::missing`] is empty). The same input gives the same plan.
#[must_use]
#[allow(clippy::too_many_arguments, reason = "the complete input of a pure function")]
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
    let waits = |reason| Plan { blocked: vec![BlockedCondition { address: None, reason }], ..Plan::default() };
    if state.destroying {
        let machine = inventory.machines_of(&me.member).find(|machine| machine.state == MachineState::Running);
        return match machine.and_then(|machine| restarted(state, machine)) {
            Some(next) => Plan { cluster_state: Some(Box::new(next)), ..Plan::default() },
            None => waits(Condition::Destroying),
        };
    }
    if let Some(why) = &state.paused {
        return waits(Condition::Paused { why: why.clone() });
    }
    let specs = &specs.scaled(state);
    let Some(spec) = specs.get(&state.revision) else {
        return waits(Condition::RevisionUnreadable { why: format!("{} is not loaded", state.revision) });
    };
    let observed = ObservedState::new(spec, inventory, swarm);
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
        group_sizes: groups::group_sizes(inventory, reconcile_state, &observed),
        observed,
        voters: Voters::of(swarm),
        pinned_ips: spec.pinned_ips(),
        removed_managers: removal::group_without_spec(Role::Manager),
        removed_workers: removal::group_without_spec(Role::Worker),
    };
    let mut planner = Planner::new(&input);
    if !input.is_formed() {
        planner.finish_first_manager();
        return planner.finish();
    }

    planner.count_refused_requests();
    planner.reset_old_failures();
    planner.withdraw_unused_approvals();
    planner.demote_stale_voters();
    if let Some(managers) = spec.manager_group() {
        planner.repair_members(managers);
        planner.update_managers(managers);
    }
    planner.remove_managers();
    for group in spec.groups.values().filter(|group| spec.leader.as_ref() != Some(&group.name)) {
        if group.service.is_some() {
            planner.plan_service(group);
        } else if group.members.is_empty() {
            planner.repair_and_update_slots(group);
        } else {
            planner.repair_members(group);
            planner.update_members(group);
        }
    }
    planner.remove_workers();
    planner.autoscale();
    planner.update_targets();
    planner.take_snapshots();
    planner.finish_updates();
    planner.finish()
}

impl PlanInput<'_> {
    /// True if the Swarm was initialized. Several voters prove it even if the first volume is lost.
    fn is_formed(&self) -> bool {
        let leader = self.spec.leader.as_deref();
        let is_formed = |volume: &kit_model::Volume| volume.formed && leader == Some(volume.ownership.address.group());
        self.inventory.volumes.iter().any(is_formed) || self.voters.entries() > 1
    }

    /// Checks that the declared resources that machines need are ready.
    fn check_resources(&self) -> StepResult {
        let is_ready = |address: &Address| self.inventory.resources.iter().any(|it| it.address == *address && it.ready);
        match self.spec.resources.iter().find(|it| !it.is_load_balancer() && !is_ready(&it.address)) {
            Some(resource) => Err(Condition::DependsOn { address: resource.address.clone() }),
            None => Ok(()),
        }
    }

    /// True if a machine uses the IP address of another member.
    fn uses_ip_of_another(&self, machine: &Machine) -> bool {
        let own = self.spec.members.get(&machine.ownership.address).and_then(|member| member.ip);
        machine.ip.is_some_and(|ip| own != Some(ip) && self.pinned_ips.contains(&ip))
    }

    /// True if the member has been healthy for long enough to disrupt another one.
    fn is_stable(&self, address: &Address) -> bool {
        self.reconcile_state.healthy_for(address, self.now) >= self.policy.stable_ms
    }

    /// Checks that a machine or volume is gone: one complete listing proves it if listings are strongly consistent, else two.
    fn check_absence(&self, absence: Option<Absence>) -> StepResult {
        if !self.inventory.complete {
            return Err(Condition::PartialListing);
        }
        if self.inventory.strong || absence.is_some_and(|absence| absence.confirmed) {
            return Ok(());
        }
        let seen_boot_ms = absence.map_or(self.now.boot_ms, |absence| absence.first_ms);
        let until_boot_ms = seen_boot_ms.saturating_add(self.policy.absence_ms);
        Err(Condition::ConfirmingAbsence { seen_boot_ms, until_boot_ms })
    }

    /// Checks that the Swarm's node states are reliable after the last election.
    fn check_election(&self) -> StepResult {
        match self.reconcile_state.election_left(self.now, self.policy) {
            0 => Ok(()),
            left_ms => Err(Condition::AfterElection { left_ms }),
        }
    }
}

impl<'s> MemberContext<'s> {
    fn new(input: &'s PlanInput<'s>, group: &'s GroupSpec, address: &Address) -> Self {
        let member = input.spec.members.get(address);
        Self { address: address.clone(), group, member, observed: input.observed.member(address) }
    }

    fn has_volume(&self) -> bool {
        self.member.is_some_and(|member| member.volume.is_some())
    }

    fn is_manager(&self) -> bool {
        self.group.role == Role::Manager
    }

    fn volume_deleted(&self) -> Condition {
        Condition::VolumeDeleted { has_snapshots: self.member.is_some_and(|member| member.snapshots.is_some()) }
    }

    /// Number of operations that stay free for more important members.
    fn reserved(&self) -> usize {
        if self.is_manager() { 0 } else { RESERVED_FOR_MANAGERS }
    }
}

impl<'s> Planner<'s> {
    fn new(input: &'s PlanInput<'s>) -> Self {
        Self {
            input,
            next_state: StateUpdate::new(input.state, input.now.wall_ms),
            steps: Vec::new(),
            blocked: Vec::new(),
            transfer_leadership: None,
            stopped_managers: BTreeSet::new(),
        }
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
            if self.next_state.operation(address).is_ok() {
                self.next_state.fail(address, why);
                if self.check_failures(address).is_err() {
                    self.next_state.end(address);
                }
            }
        }
    }

    /// Resets the failures of members that have been healthy for a long time, and of removed ones.
    fn reset_old_failures(&mut self) {
        let input = self.input;
        for address in input.state.failures.keys() {
            let healthy_ms = input.reconcile_state.healthy_for(address, input.now);
            let is_removed = input.spec.content_of(address).is_none() && input.state.intent(address).is_none();
            if is_removed || healthy_ms >= input.policy.reset_failures_ms {
                self.next_state.reset_failures(address);
            }
        }
    }

    /// Withdraws approvals to discard state for members that are healthy: an approval is only for the loss that the operator saw. Also withdraws
    /// orders that are carried out, or whose member no longer exists.
    fn withdraw_unused_approvals(&mut self) {
        let input = self.input;
        for approval in &input.state.approvals {
            let is_unused = match approval {
                Approval::ReplaceVolume(address) | Approval::Rejoin(address) => match address.owner() {
                    Some(member) => input.observed.is_healthy(&member) && input.state.intent(&member).is_none(),
                    None => input.is_stable(address) && input.state.intent(address).is_none(),
                },
                Approval::Replace { address, after } => {
                    let mut live = input.observed.member(address).live();
                    input.spec.content_of(address).is_none()
                        || live.any(|machine| machine.ownership.generation >= *after)
                }
                Approval::Restore { address, .. } => input.spec.volume(address).is_none(),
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
        for node in input.swarm.nodes.iter().filter(|node| input.voters.stale().contains(&node.id)) {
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
        // A removed manager that still votes is needed if the quorum is lost, and only the former revision has it.
        let has_vote =
            |address: &Address| input.observed.member(address).nodes.iter().any(|node| node.manager.is_some());
        let removed: BTreeSet<&str> =
            input.observed.removed.iter().filter(|it| has_vote(it)).map(|it| it.group()).collect();
        if !input.state.ended.is_empty() && input.reconcile_state.absent().next().is_none() {
            self.next_state.forget_destroyed();
        }
        self.next_state.retain_groups(|name| input.spec.groups.contains_key(name));
        for group in input.spec.groups.values().filter(|group| !removed.contains(group.name.as_str())) {
            let state = self.next_state.state();
            let is_busy = state.operations.keys().any(|address| address.group() == group.name)
                || state.batches.iter().any(|batch| batch.group == group.name)
                || state.stopped_updates.contains_key(&group.name);
            let is_recorded = state.last_good.get(&group.name) == Some(&input.state.revision);
            if !is_recorded && !is_busy && input.inventory.complete && group.addresses().all(|it| is_running(&it)) {
                self.next_state.set_last_good(&group.name, &input.state.revision);
            }
        }
    }

    fn finish(mut self) -> Plan {
        if !self.steps.is_empty()
            && let Some(address) = self.transfer_leadership.take()
        {
            // A leader that steps down can send nothing more, so its requests go first.
            self.wait(Some(&address), Condition::TransferringLeadership);
        }
        self.blocked.sort_by(|one, other| one.address.cmp(&other.address));
        let voters = &self.input.voters;
        let stopped = u32::try_from(self.stopped_managers.len()).unwrap_or(u32::MAX);
        Plan {
            cluster_state: self.next_state.finish(self.input.state),
            steps: self.steps,
            blocked: self.blocked,
            transfer_leadership: self.transfer_leadership,
            risk: Risk {
                voters: voters.entries(),
                majority: voters.majority(),
                healthy_before: voters.healthy(),
                healthy_during: voters.healthy().saturating_sub(stopped),
                healthy_after: self.input.spec.manager_group().map_or(0, |group| group.count),
            },
        }
    }

    fn wait(&mut self, address: Option<&Address>, reason: Condition) {
        self.blocked.push(BlockedCondition { address: address.cloned(), reason });
    }

    fn report(&mut self, address: &Address, result: StepResult) {
        let Err(condition) = result else { return };
        let hides_failure = matches!(condition, Condition::Rebooting { .. } | Condition::MassFailure { .. });
        self.wait(Some(address), condition);
        let service = self.input.observed.member(address).service.filter(|_| hides_failure);
        if let Some(why) = service.and_then(|service| service.failure.clone()) {
            self.wait(Some(address), Condition::ServiceDown { why, grace_left_ms: None });
        }
    }

    /// Adds a request to the plan.
    ///
    /// # Errors
    /// While an earlier identical request may still take effect, and when the plan has as many requests as fit into one lease.
    fn add_step(&mut self, address: &Address, action: Action, why: impl Into<String>) -> StepResult {
        let input = self.input;
        if self.steps.len() >= input.policy.max_requests {
            return Err(Condition::TooManyOperations);
        }
        let retries = &input.reconcile_state.retries;
        retries.may_send(address, &action, input.now).map_err(|(why, left_ms)| Condition::Backoff { why, left_ms })?;
        self.steps.push(Step { address: address.clone(), action, why: why.into() });
        Ok(())
    }

    /// Makes sure that the cluster state has an operation for `address`.
    fn start(&mut self, address: &Address, kind: OperationKind, revision: &RevisionId, reserved: usize) -> StepResult {
        if self.next_state.state().intent(address).is_some() {
            return Ok(());
        }
        self.next_state.start(address, kind, revision, reserved, self.input.policy)
    }

    /// Makes sure that the cluster state has an operation for the repair of `address`.
    fn start_repair(&mut self, address: &Address) -> StepResult {
        self.start(address, OperationKind::Repair, &self.input.spec.revision, 0)
    }

    /// Ends the operation of `address`, unless this plan has a request for it.
    fn end(&mut self, address: &Address) {
        if !self.steps.iter().any(|step| step.address == *address) {
            self.next_state.end(address);
        }
    }

    /// Checks that replacements of `address` are not paused after failures.
    fn check_failures(&self, address: &Address) -> StepResult {
        let (failures, last) = match self.next_state.state().failures.get(address) {
            Some(failures) if failures.count >= self.input.policy.max_failures => {
                (failures.count, failures.last.clone())
            }
            None if address.slot().is_some() && self.next_state.failed_slots(address.group()) >= MAX_FAILED_SLOTS => {
                (0, format!("{MAX_FAILED_SLOTS} other nodes of the group failed"))
            }
            _ => return Ok(()),
        };
        Err(Condition::PausedAfterFailures { failures, last })
    }

    /// True if an operator approved it, and this plan has not used the approval yet.
    fn is_approved(&self, approval: &Approval) -> bool {
        self.next_state.state().approvals.contains(approval)
    }

    /// Revision for a new machine of `address`: the last good one while an update is stopped, or while it runs and the lost machine
    /// was not updated yet.
    fn repair_revision(&self, group: &GroupSpec, address: &Address, dead: Option<&Machine>) -> &'s RevisionId {
        let input = self.input;
        let current = &input.spec.revision;
        let Some(last_good) = input.state.last_good.get(&group.name) else { return current };
        let Some(former) = input.specs.get(last_good).filter(|former| former.content_of(address).is_some()) else {
            return current;
        };
        if self.needs_new_data_volume(group, address, former) {
            return current;
        }
        let is_update = |(address, operation): (&Address, &kit_model::Operation)| {
            operation.kind == OperationKind::Update && address.group() == group.name
        };
        let was_former = dead.is_none_or(|dead| {
            former.groups.get(&group.name).is_some_and(|former| former.content == dead.ownership.content)
        });
        let is_updating = input.state.operations.iter().any(is_update);
        if self.stopped_update(group).is_some() || (is_updating && was_former) { last_good } else { current }
    }

    /// The failure that stopped the update of `group` to this revision.
    fn stopped_update(&self, group: &GroupSpec) -> Option<&'s StoppedUpdate> {
        let stopped = self.input.state.stopped_updates.get(&group.name)?;
        (stopped.revision == self.input.state.revision).then_some(stopped)
    }
}

/// Maximum size of an operation in the cluster state: address, revision, two hashes and a machine ID.
const OPERATION_BYTES: usize = 420;
/// Maximum size of a new batch.
const BATCH_BYTES: usize = 320;
/// Free space for failures, batches that are split, and changes by operators.
const RESERVED_BYTES: usize = 3 << 10;

/// Maximum number of slots of one group with recorded failures. More failures than that are caused by the group's configuration, so
/// no further slots are created. They need about 5 of the cluster state's 16 KiB.
pub(crate) const MAX_FAILED_SLOTS: usize = 48;
/// Maximum length of a member's recorded error. The log has the complete one.
const MAX_ERROR_CHARS: usize = 160;
/// Maximum length of a slot's recorded error.
const MAX_SLOT_ERROR_CHARS: usize = 40;

/// A cluster state that is being changed.
pub(crate) struct StateUpdate {
    state: ClusterState,
    /// Maximum size with all operations of this run, once one was started.
    bytes: Option<usize>,
    now_wall_ms: u64,
}

impl StateUpdate {
    pub(crate) fn new(state: &ClusterState, now_wall_ms: u64) -> Self {
        Self { state: state.clone(), bytes: None, now_wall_ms }
    }

    pub(crate) fn state(&self) -> &ClusterState {
        &self.state
    }

    /// Returns the new state, or `None` if it is equal to `before`.
    pub(crate) fn finish(mut self, before: &ClusterState) -> Option<Box<ClusterState>> {
        self.state.format = self.state.needed_format();
        (self.state != *before).then(|| Box::new(self.state))
    }

    /// Generation of the operations that this run starts.
    pub(crate) fn generation(&self) -> Generation {
        Generation(self.state.epoch.0.saturating_add(1))
    }

    /// Reserves space, and returns false if there is not enough.
    fn reserve(&mut self, bytes: usize) -> bool {
        let measured = || self.state.to_bytes().map_or(MAX_STATE_BYTES, |state| state.len());
        let used = self.bytes.unwrap_or_else(measured);
        let fits = used + bytes + RESERVED_BYTES <= MAX_STATE_BYTES;
        self.bytes = Some(if fits { used + bytes } else { used });
        fits
    }

    /// Starts an operation for `address`, or restarts it with a new generation. `reserved` operations stay free for others.
    pub(crate) fn start(
        &mut self,
        address: &Address,
        kind: OperationKind,
        revision: &RevisionId,
        reserved: usize,
        policy: &Policy,
    ) -> Result<(), Condition> {
        let former = self.state.operations.get(address);
        let mut operation = Operation::new(kind, self.generation(), revision.clone(), self.now_wall_ms);
        if let Some(former) = former {
            operation.pending_termination.clone_from(&former.pending_termination);
            operation.availability = former.availability;
        } else {
            let is_full = self.state.operations.len() + reserved >= policy.max_open_operations;
            if is_full || !self.reserve(OPERATION_BYTES) {
                return Err(Condition::TooManyOperations);
            }
            self.leave_batch(address);
        }
        self.state.operations.insert(address.clone(), operation);
        // The new generation has a new join ticket.
        self.state.redeemed.remove(address);
        Ok(())
    }

    /// Cancels the operation of `address` if this run started it.
    pub(crate) fn cancel(&mut self, address: &Address) {
        let generation = self.generation();
        if self.state.operations.get(address).is_some_and(|operation| operation.generation == generation) {
            self.state.operations.remove(address);
        }
    }

    /// Starts a batch, with the generation of this run.
    pub(crate) fn start_batch(&mut self, batch: Batch, policy: &Policy) -> Result<(), Condition> {
        if self.state.batches.len() >= policy.max_batches || !self.reserve(BATCH_BYTES) {
            return Err(Condition::TooManyOperations);
        }
        self.state.batches.push(batch);
        Ok(())
    }

    /// Returns the operation of `address` to be changed. One in a batch is separated from it.
    ///
    /// # Errors
    /// When there is none, or no space for it.
    pub(crate) fn operation(&mut self, address: &Address) -> Result<&mut Operation, Condition> {
        if !self.state.operations.contains_key(address) {
            let operation = self.state.operation(address).ok_or(Condition::TooManyOperations)?;
            if !self.reserve(OPERATION_BYTES) {
                return Err(Condition::TooManyOperations);
            }
            self.leave_batch(address);
            self.state.operations.insert(address.clone(), operation);
        }
        self.state.operations.get_mut(address).ok_or(Condition::TooManyOperations)
    }

    fn leave_batch(&mut self, address: &Address) {
        let Some(slot) = address.slot() else { return };
        for batch in self.state.batches.iter_mut().filter(|batch| batch.group == address.group()) {
            if let Some(at) = batch.slots.iter().position(|&(first, last)| first <= slot && slot <= last) {
                let (first, last) = batch.slots[at];
                let parts = [(first, slot.saturating_sub(1)), (slot.saturating_add(1), last)];
                batch.slots.splice(at..=at, parts.into_iter().filter(|(first, last)| first <= last));
            }
        }
        self.state.batches.retain(|batch| !batch.slots.is_empty());
    }

    pub(crate) fn retain_batches(&mut self, keep: impl FnMut(&Batch) -> bool) {
        self.state.batches.retain(keep);
    }

    /// Ends the operation of `address`.
    pub(crate) fn end(&mut self, address: &Address) {
        self.state.operations.remove(address);
        self.leave_batch(address);
        self.state.redeemed.remove(address);
    }

    /// Number of slots of `group` with recorded failures.
    pub(crate) fn failed_slots(&self, group: &str) -> usize {
        self.state.failures.keys().filter(|address| address.slot().is_some() && address.group() == group).count()
    }

    /// Records a failure of `address`.
    pub(crate) fn fail(&mut self, address: &Address, why: &str) {
        let is_slot = address.slot().is_some();
        let is_new = !self.state.failures.contains_key(address);
        if is_slot && is_new && self.failed_slots(address.group()) >= MAX_FAILED_SLOTS {
            // The recorded failures already pause the group.
            return;
        }
        let failures = self.state.failures.entry(address.clone()).or_insert(Failures { count: 0, last: String::new() });
        failures.count = failures.count.saturating_add(1);
        failures.last = why.chars().take(if is_slot { MAX_SLOT_ERROR_CHARS } else { MAX_ERROR_CHARS }).collect();
    }

    pub(crate) fn reset_failures(&mut self, address: &Address) {
        self.state.failures.remove(address);
    }

    /// Stops the rolling update of `group`, because `address` failed.
    pub(crate) fn stop_update(&mut self, group: &str, address: &Address) {
        let why = self.state.failures.get(address).map(|failures| failures.last.clone()).unwrap_or_default();
        let stopped = StoppedUpdate { revision: self.state.revision.clone(), because: address.clone(), why };
        self.state.stopped_updates.entry(group.to_owned()).or_insert(stopped);
    }

    /// Removes all approvals for `address`, but not its order.
    pub(crate) fn use_approvals(&mut self, address: &Address) {
        self.state.approvals.retain(|approval| approval.address() != address || approval.is_order());
    }

    /// Removes the order for `address`, which is carried out.
    pub(crate) fn end_order(&mut self, address: &Address) {
        self.state.approvals.retain(|approval| approval.address() != address || !approval.is_order());
    }

    pub(crate) fn approve(&mut self, approval: Approval) {
        self.state.approvals.insert(approval);
    }

    pub(crate) fn withdraw(&mut self, approval: &Approval) {
        self.state.approvals.remove(approval);
    }

    pub(crate) fn set_last_good(&mut self, group: &str, revision: &RevisionId) {
        self.state.last_good.insert(group.to_owned(), revision.clone());
    }

    /// Sets the members of a stateful service.
    pub(crate) fn set_service(&mut self, group: &str, members: BTreeMap<String, ServiceMember>) {
        self.state.services.insert(group.to_owned(), members);
    }

    /// Sets the count of an autoscaled group.
    pub(crate) fn set_scaling(&mut self, group: &str, scaling: Scaling) {
        self.state.scaling.insert(group.to_owned(), scaling);
    }

    /// Forgets which machines a destruction terminated.
    pub(crate) fn forget_destroyed(&mut self) {
        self.state.ended.clear();
    }

    /// Removes the data of groups that no longer exist.
    pub(crate) fn retain_groups(&mut self, mut keep: impl FnMut(&str) -> bool) {
        self.state.last_good.retain(|group, _| keep(group));
        self.state.stopped_updates.retain(|group, _| keep(group));
        self.state.services.retain(|group, _| keep(group));
    }
}

#[cfg(test)]
mod tests {
    use kit_model::{NodeRole, Nonce, Redemption};

    use super::*;

    #[test]
    fn redeemed_ticket_ends_with_its_operation() {
        let (address, other): (Address, Address) = ("managers.m2".into(), "managers.m3".into());
        let (revision, policy) = ("A".into(), Policy::default());
        let mut state = ClusterState::first("u".into(), "A".into());
        for address in [&address, &other] {
            let redeemed =
                Redemption { generation: Generation(1), role: NodeRole::Manager, nonce: Nonce::new([1; 16]).hash() };
            state.redeemed.insert(address.clone(), redeemed);
        }
        let mut update = StateUpdate::new(&state, 0);
        update.end(&address);
        assert_eq!(update.finish(&state).unwrap().redeemed.keys().collect::<Vec<_>>(), [&other]);
        let mut update = StateUpdate::new(&state, 0);
        update.start(&other, OperationKind::Repair, &revision, 0, &policy).unwrap();
        assert_eq!(update.finish(&state).unwrap().redeemed.keys().collect::<Vec<_>>(), [&address]);
    }
}
