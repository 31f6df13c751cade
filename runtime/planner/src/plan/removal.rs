//! Members and slots that the revision no longer has: first their vote, then their tasks, machine
//! and node. Volumes stay.
//!
//! Only the vote concerns the quorum. Voters are demoted one after another; everything else happens
//! to workers.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Action, Address, Amount, Availability, Condition, ContentHash, Generation, GroupSpec, Machine,
    MachineState, NodeRole, NodeState, OperationKind, Role, SERVICE_TIMEOUT, ServiceStage,
    SkippedSlots,
};

use super::groups::MAX_REPORTED_SLOTS;
use super::{MemberContext, PlanInput, Planner, StepResult, outcome_unknown};
use crate::budget::saturating_count;
use crate::observed::{NodeHealth, ObservedMember};
use crate::repair::{self, RepairStep};

/// Time for the tasks of a node to move, if its group no longer exists.
const DRAIN_TIMEOUT: Duration = Duration::from_mins(5);

/// Number of operations that removals of workers leave free. It is smaller than for creations,
/// because slots may wait for a removal, and must not fill the cluster state before it.
const RESERVED_WHILE_REMOVING: usize = 5;

impl PlanInput<'_> {
    /// Returns the settings of a group, or default ones if the revision no longer has it.
    pub(super) fn group_or_removed(&self, name: &str) -> &GroupSpec {
        self.spec
            .groups
            .get(name)
            .unwrap_or_else(|| self.removed_workers.get_or_init(group_without_spec))
    }
}

impl<'s> Planner<'s> {
    /// Demotes the voters that the revision no longer has.
    pub(super) fn demote_removed_voters(&mut self) {
        let input = self.input;
        let mut voters = self.removed(|member| member.may_vote());
        // Open operations first, the leader last. Voters that do not answer go before others, which
        // makes the quorum safer.
        voters.sort_by_key(|it| {
            let is_open = input.state.operations.contains_key(&it.address);
            (
                it.address == *input.me,
                !is_open,
                it.observed.has_healthy_voter(),
            )
        });
        for it in &voters {
            let result = self.demote_removed(it);
            self.report(&it.address, result);
        }
    }

    /// Removes members and slots without a vote, and operations that are no longer needed.
    pub(super) fn remove_workers(&mut self) {
        let input = self.input;
        let mut workers = self.removed(|member| !member.may_vote());
        // A wave first gives its nodes back, or terminates their machines.
        workers.retain(|it| input.state.wave_of(&it.address).is_none());
        workers.retain(|worker| !self.has_new_slots(worker.address.group()));
        // Open operations first, because their number is limited. Slots go from the last one down.
        workers.sort_by_cached_key(|it| {
            (
                !input.state.operations.contains_key(&it.address),
                it.address.group().to_owned(),
                Reverse(it.address.slot()),
            )
        });
        let successor = if workers.is_empty() {
            None
        } else {
            self.unready_successor()
        };
        for it in &workers {
            let result = self.remove_worker(it, successor.as_ref());
            let is_full = result == Err(Condition::TooManyOperations);
            self.report(&it.address, result);
            if is_full {
                break;
            }
        }
        self.end_unused_operations();
    }

    fn end_unused_operations(&mut self) {
        let input = self.input;
        for (address, operation) in &input.state.operations {
            let observed = input.observed.member(address);
            let is_unused = observed.machines.is_empty() && observed.nodes.is_empty();
            let is_resource = input
                .spec
                .resources
                .iter()
                .any(|resource| resource.address == *address);
            // A new service may still need the machine of a first member.
            let members = self.next_state.state().services.get(address.group());
            let member = members.and_then(|members| members.get(address.within_group()?));
            let is_first = member.is_some_and(|member| member.stage == ServiceStage::First);
            if is_unused && !is_resource && !is_first && !input.spec.contains(address) {
                let mut result = input.check_machine_absence(address);
                if operation.request_hash.is_some() {
                    result = result.and_then(|()| self.check_no_late_machine(address));
                }
                match result {
                    Ok(()) if input.reconcile_state.is_unconfirmed(address) => {}
                    Ok(()) => self.next_state.end(address),
                    Err(condition) => self.wait(Some(address), condition),
                }
            }
        }
        for batch in input
            .state
            .batches
            .iter()
            .filter(|batch| batch.stage.is_none())
        {
            for address in batch
                .addresses()
                .filter(|address| !input.spec.contains(address))
            {
                // A machine that this plan terminates needs its operation.
                if self.next_state.state().operations.contains_key(&address) {
                    continue;
                }
                if let Err(condition) = self.check_creation_is_known(&address, batch.generation) {
                    if self.blocked.len() < MAX_REPORTED_SLOTS {
                        self.wait(Some(&address), condition);
                    }
                } else {
                    self.next_state.end(&address);
                }
            }
        }
    }

    /// Checks that no request for a machine can still arrive. Until then its record stays, so that a
    /// revision that has the address again repeats the request, and sends no second one.
    fn check_no_late_machine(&self, address: &Address) -> StepResult {
        match self.confirmation_wait(address) {
            Duration::ZERO => Ok(()),
            left => Err(outcome_unknown("create machine", left)),
        }
    }

    /// [`Self::check_no_late_machine`], unless the machine of this `generation` is listed.
    fn check_creation_is_known(&self, address: &Address, generation: Generation) -> StepResult {
        let mut machines = self.input.observed.member(address).machines.iter();
        if machines.any(|machine| machine.ownership.generation >= generation) {
            return Ok(());
        }
        self.check_no_late_machine(address)
    }

    /// Returns the members and slots that the revision does not have, and that still have a
    /// machine, a node or an operation.
    fn removed(&self, is_selected: impl Fn(&ObservedMember<'s>) -> bool) -> Vec<MemberContext<'s>> {
        let input = self.input;
        let exists = |address: &&Address| {
            let observed = input.observed.member(address);
            let is_left = observed.live().next().is_some() || !observed.nodes.is_empty();
            is_selected(observed) && (is_left || input.state.operations.contains_key(*address))
        };
        let context = |address: &Address| {
            MemberContext::new(input, input.group_or_removed(address.group()), address)
        };
        input
            .observed
            .removed
            .iter()
            .copied()
            .filter(exists)
            .map(context)
            .collect()
    }

    /// Returns a new worker that is not ready yet.
    fn unready_successor(&self) -> Option<Address> {
        let input = self.input;
        let groups = input
            .spec
            .groups
            .values()
            .filter(|group| group.role != Role::Manager);
        // The slots of a group that shrinks wait for its removals.
        let mut groups =
            groups.filter(|group| !group.members.is_empty() || self.surplus(group).is_none());
        groups.find_map(|group| {
            let former = self.input.last_good(&group.name);
            let is_new = |address: &Address| {
                // After a rollback, the last good revision also has workers that were removed
                // since.
                let observed = input.observed.member(address);
                former.is_none_or(|former| !former.contains(address))
                    || input
                        .state
                        .intent(address)
                        .is_some_and(|intent| intent.kind == OperationKind::Create)
                    || (group.role == Role::Worker && observed.nodes.is_empty())
            };
            let is_ready = |address: &Address| {
                input.observed.is_healthy(address)
                    && self.next_state.state().intent(address).is_none()
            };
            group.addresses().find(|address| {
                is_new(address) && !is_ready(address) && !self.needs_removals(address)
            })
        })
    }

    /// True if a new member needs the IP address of a slot that cannot be replaced before the
    /// removals of its group.
    fn needs_removals(&self, address: &Address) -> bool {
        let input = self.input;
        let Some(ip) = input.spec.ip_of(address) else {
            return false;
        };
        let holders = input
            .inventory
            .live_machines()
            .filter(|it| it.ip == Some(ip));
        let staying = holders
            .map(|machine| &machine.ownership.address)
            .filter(|it| input.spec.contains(it));
        let mut groups = staying.filter_map(|holder| input.spec.group_of(holder));
        groups.any(|group| group.members.is_empty() && self.surplus(group).is_some())
    }

    /// Checks that a worker may start to leave. One that serves stays until its `successor` is
    /// ready. Those of a group that no longer exists leave within that group's budget.
    fn may_leave(&self, it: &MemberContext<'s>, successor: Option<&Address>) -> StepResult {
        let input = self.input;
        let name = it.address.group();
        let group = self.removed_group(name).unwrap_or(it.group);
        let health = it.observed.assess(group.role, false);
        // A listing may not show yet that a new machine runs.
        let is_ready = it
            .observed
            .nodes
            .iter()
            .any(|node| node.state == NodeState::Ready);
        let serves = is_ready
            || health.may_run() && !matches!(health.node, NodeHealth::Down | NodeHealth::Missing);
        // A new member may need its IP address, and a hook has decided for itself.
        let is_urgent = it
            .observed
            .live()
            .any(|machine| input.uses_ip_of_another(machine))
            || group.autoscale.is_some() && input.spec.groups.contains_key(name);
        if !serves || is_urgent {
            return Ok(());
        }
        if let Some(successor) = successor {
            return Err(Condition::WaitingForSuccessor {
                successor: successor.clone(),
            });
        }
        let Some(group) = self.removed_group(name) else {
            return Ok(());
        };
        let leaving = self
            .next_state
            .state()
            .operations
            .keys()
            .filter(|address| address.group() == name)
            .count();
        let (unavailable, allowed) = (
            saturating_count(leaving),
            group.max_unavailable.of(group.count),
        );
        if unavailable < allowed.max(1) {
            Ok(())
        } else {
            Err(Condition::Budget {
                unavailable,
                allowed,
            })
        }
    }

    /// Returns the last good settings of a group that the revision no longer has.
    fn removed_group(&self, name: &str) -> Option<&'s GroupSpec> {
        self.input
            .last_good(name)?
            .groups
            .get(name)
            .filter(|_| !self.input.spec.groups.contains_key(name))
    }

    /// Plans the next step of the removal of a member or slot without a vote.
    fn remove_worker(&mut self, it: &MemberContext<'s>, successor: Option<&Address>) -> StepResult {
        let (input, address) = (self.input, &it.address);
        if let Err(condition) = self.has_left_service(it) {
            return self.keep_in_service(it, condition);
        }
        self.check_listed(it)?;
        if !input.state.operations.contains_key(address) {
            if let Some(creation) = input.state.intent(address)
                && it.observed.live().next().is_none()
            {
                self.check_creation_is_known(address, creation.generation)?;
            }
            self.may_leave(it, successor)?;
            for machine in it.observed.live() {
                self.keep_data(it, machine)?;
            }
            self.start(
                address,
                OperationKind::Remove,
                &input.spec.revision,
                RESERVED_WHILE_REMOVING,
            )?;
        }
        let live: Vec<&Machine> = it.observed.live().collect();
        if !live.is_empty() {
            self.check_cannot_vote(it)?;
            return self.terminate_removed(it, &live);
        }
        if let Some(operation) = input
            .state
            .operations
            .get(address)
            .filter(|operation| operation.request_hash.is_some())
            && it
                .observed
                .machines
                .iter()
                .all(|machine| machine.ownership.generation < operation.generation)
            && let left = self.confirmation_wait(&it.address)
            && !left.is_zero()
        {
            // A machine that no listing shows yet could return as the node.
            return Err(outcome_unknown("create machine", left));
        }
        // A recovery may still start it, and it would return as the node.
        let mut unfinished = input.inventory.unfinished.iter();
        if let Some(machine) = unfinished.find(|machine| machine.address == *address) {
            return self.discard(machine);
        }
        if it.observed.dead().is_none() {
            input.check_machine_absence(address)?;
        }
        if let Some(node) = it
            .observed
            .nodes
            .iter()
            .find(|node| it.observed.is_gone(node))
        {
            self.remove_node(address, node, "removed from the revision".to_owned())?;
            if it.observed.volume().is_some() {
                // If the member is added again, the state of this node is of no use.
                self.next_state.order_rejoin(address);
            }
            return Ok(());
        }
        self.end(address);
        self.next_state.reset_failures(address);
        Ok(())
    }

    /// Checks that a new manager cannot join any more, before it is terminated like a worker. Its
    /// ticket becomes void with the next generation, and a join that has begun gets time to end.
    fn check_cannot_vote(&mut self, it: &MemberContext<'s>) -> StepResult {
        let (input, address) = (self.input, &it.address);
        let may_join = it.is_manager() && it.observed.nodes.is_empty();
        let running = it
            .observed
            .live()
            .find(|machine| machine.state == MachineState::Running);
        let (true, Some(machine), Some(operation)) =
            (may_join, running, input.state.operations.get(address))
        else {
            return Ok(());
        };
        if operation.pending_termination.contains(&machine.id) {
            return Ok(());
        }
        let waited = if operation.generation == machine.ownership.generation {
            self.next_state
                .start(address, OperationKind::Remove, &input.spec.revision, 0)?;
            Duration::ZERO
        } else {
            input.reconcile_state.operation_for(address, input.now)
        };
        match input.timer(input.policy.stable_for, waited) {
            Duration::ZERO => Ok(()),
            left => Err(Condition::Backoff {
                why: "its removal waits for a join that may have begun".to_owned(),
                left,
            }),
        }
    }

    /// Starts a member that has to leave its service, and attaches its volume, while no other
    /// member can remove it. The members that stay may need it for their quorum. A terminated
    /// machine is not replaced.
    fn keep_in_service(&mut self, it: &MemberContext<'s>, condition: Condition) -> StepResult {
        if condition == (Condition::LeavingService { by: None }) && self.create_first_member(it)? {
            return Ok(());
        }
        let is_needed = condition == Condition::LeavingService { by: None }
            && it.observed.live().next().is_some();
        let has_volume = it.observed.volume().is_some();
        match repair::next_step(it.observed, None, has_volume, self.input.inventory) {
            Ok(RepairStep::Send(action, why)) if is_needed => {
                self.start(
                    &it.address,
                    OperationKind::Repair,
                    &self.input.spec.revision,
                    RESERVED_WHILE_REMOVING,
                )?;
                self.add_step(&it.address, action, why)
            }
            _ => Err(condition),
        }
    }

    /// Continues the creation of a first member that the revision has removed, while no member has
    /// ever been healthy. The others have started with its vote in their list. Returns false for any
    /// other member.
    fn create_first_member(&mut self, it: &MemberContext<'s>) -> StepResult<bool> {
        let input = self.input;
        let members = self.next_state.state().services.get(&it.group.name);
        let is_new =
            members.is_some_and(|all| all.values().all(|it| it.stage == ServiceStage::First));
        let operation = input.state.operations.get(&it.address).filter(|operation| {
            is_new && operation.kind == OperationKind::Create && it.observed.machines.is_empty()
        });
        let former = operation.and_then(|operation| input.specs.get(&operation.revision));
        let member = former.and_then(|spec| spec.members.get(&it.address));
        let Some(operation) = operation.filter(|_| member.is_some()) else {
            return Ok(false);
        };
        input.check_machine_absence(&it.address)?;
        let address = it.address.clone();
        self.create_machine(
            &MemberContext {
                address,
                member,
                ..*it
            },
            operation,
        )?;
        Ok(true)
    }

    /// Checks that the listing shows all machines of a member with their states.
    fn check_listed(&self, it: &MemberContext<'s>) -> StepResult {
        it.check_machines_known()?;
        self.input.check_listing()
    }

    /// Plans the next step of the demotion of a removed voter. The leader demotes itself, too: the
    /// Swarm then elects another one.
    fn demote_removed(&mut self, it: &MemberContext<'s>) -> StepResult {
        let (input, address) = (self.input, &it.address);
        let Some(voter) = it.observed.nodes.iter().find(|node| node.may_vote()) else {
            return Ok(());
        };
        self.check_listed(it)?;
        // It may have joined after its removal was committed. Until it is demoted, a quorum
        // recovery must know of its vote.
        let votes =
            self.is_manager(address) && voter.role == NodeRole::Manager && voter.is_healthy_voter();
        if let Some(volume) = it
            .observed
            .volume()
            .filter(|volume| votes && !volume.formed)
        {
            let action = Action::MarkFormed {
                volume: volume.id.clone(),
            };
            return self.add_step(address, action, "volume has the state of a manager");
        }
        if !self.is_manager(address) && !input.state.operations.contains_key(address) {
            self.may_leave(it, self.unready_successor().as_ref())?;
        }
        self.check_wave_is_final(address)?;
        if voter.role == NodeRole::Manager && voter.state != NodeState::Down {
            // The demotion stops the tasks that need a manager.
            input.check_data(voter, true)?;
        }
        if voter.is_healthy_voter() {
            self.may_demote(it)?;

            if !input.state.operations.contains_key(address) {
                self.check_only_managers_vote()?;
            }
        } else {
            // It may just have joined.
            it.check_nodes_known()?;
            self.may_repair(it)?;
        }
        self.start(address, OperationKind::Remove, &input.spec.revision, 0)?;
        // The slot leaves its wave, which records no demotion.
        self.next_state.operation(address)?;
        if voter.role == NodeRole::Manager && !voter.is_recorded_as(address) {
            // The member may be added again before its node is removed, and only recorded nodes are
            // promoted.
            return self.record_node(address, voter);
        }
        self.note_stopped(it);
        if voter.role == NodeRole::Worker {
            return Err(Condition::Demoting {
                node: voter.id.clone(),
            });
        }
        self.set_role(
            address,
            voter,
            NodeRole::Worker,
            "removed from the revision",
        )
    }

    fn terminate_removed(&mut self, it: &MemberContext<'s>, live: &[&Machine]) -> StepResult {
        let operation = self.input.state.operations.get(&it.address);
        // Of two machines of a slot, one may have been given up before the removal.
        let is_pending = |machine: &&Machine| {
            operation.is_some_and(|it| it.pending_termination.contains(&machine.id))
        };
        let is_terminating = live.iter().all(is_pending);
        let runs = live
            .iter()
            .any(|machine| machine.state == MachineState::Running);
        // After an election its tasks may still run.
        if runs || !is_terminating {
            it.check_nodes_known()?;
        }
        self.check_deregistered(it)?;
        if self.leave_stopped_wave(it)? {
            return Ok(());
        }
        let group = self.removed_group(it.address.group()).unwrap_or(it.group);
        let is_draining = operation.is_some_and(|operation| operation.availability.is_some());
        for node in it
            .observed
            .nodes
            .iter()
            .filter(|node| node.state == NodeState::Ready)
        {
            if !is_terminating {
                self.check_not_stopped()?;
            }
            self.input.services()?;
            // An empty node would get the tasks of the others.
            if node.running_tasks > 0
                || (self.input.swarm.workload.has_services() && !is_terminating)
            {
                if !is_draining && !is_terminating && node.availability != Availability::Drain {
                    self.join_wave(it, node)?;
                }
                let is_empty = match is_terminating {
                    true => self.drain(&it.address, node, group.drain_timeout)?,
                    false => self.empty_node(it, node, group)?,
                };
                if !is_empty {
                    return Ok(());
                }
            }
            if is_draining && !is_terminating {
                self.check_tasks_moved(&it.address, node, group, false)?;
            }
        }
        for machine in live {
            let result = match machine.state {
                MachineState::ShuttingDown => repair::check_running(machine),
                _ => self.mark_and_terminate(it, machine, "removed from the revision"),
            };
            self.report(&it.address, result);
        }
        Ok(())
    }
}

/// Returns the configuration for members of a group that no longer exists.
fn group_without_spec() -> GroupSpec {
    GroupSpec {
        name: String::new(),
        role: Role::Worker,
        machine: Arc::new(kit_graph::Instance {
            kind: String::new(),
            properties: kit_graph::Properties::new(),
        }),
        content: ContentHash::new(""),
        count: 0,
        skipped: SkippedSlots::default(),
        members: Vec::new(),
        max_unavailable: Amount::Count(0),
        max_surge: Amount::Count(0),
        health: None,
        drain_timeout: DRAIN_TIMEOUT,
        service_timeout: SERVICE_TIMEOUT,
        grace: Duration::ZERO,
        start_timeout: None,
        labels: BTreeMap::new(),
        tasks: true,
        nodes: BTreeMap::new(),
        window: None,
        service: None,
        autoscale: None,
    }
}
