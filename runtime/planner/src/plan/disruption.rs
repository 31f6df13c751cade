//! When a voter may be rebooted, demoted or terminated: one at a time, and never below the quorum.

use std::cmp::Reverse;
use std::time::Duration;

use kit_model::{
    Action, Address, Approval, ClusterState, Condition, Machine, MachineState, Node, NodeRole,
    NodeState, Operation, OperationKind, Role, Step, WaveStage,
};

use super::{MemberContext, Planner, StepResult, outcome_unknown};
use crate::budget::saturating_count;
use crate::quorum::majority;

impl<'s> Planner<'s> {
    /// True for a member of the group of managers. One that the revision removes counts only as
    /// long as it may vote; then it is removed like a worker, and no manager waits for it.
    pub(super) fn is_manager(&self, address: &Address) -> bool {
        let input = self.input;
        input.spec.leader.as_deref() == Some(address.group())
            && (input.spec.members.contains_key(address)
                || input.observed.member(address).may_vote())
    }

    /// True for a worker that a person has promoted.
    fn is_promoted(&self, node: &Node) -> bool {
        node.may_vote() && node.address.iter().any(|it| !self.is_manager(it))
    }

    /// Open operations of other managers.
    fn other_operations(&self, address: &Address) -> impl Iterator<Item = (&Address, &Operation)> {
        let operations = &self.next_state.state().operations;
        operations
            .iter()
            .filter(move |(other, _)| *other != address && self.is_manager(other))
    }

    /// Records that a request of this plan stops a manager that answers.
    pub(super) fn note_stopped(&mut self, it: &MemberContext<'s>) {
        if it.observed.has_healthy_voter() {
            self.stopped_managers.insert(it.address.clone());
        }
    }

    /// Checks that a machine may be rebooted or terminated now. The leader's own machine is left to
    /// its successor.
    pub(super) fn may_stop(&mut self, it: &MemberContext<'s>) -> StepResult {
        self.check_host_is_idle(it)?;
        if it.address == *self.input.me {
            return Err(self.replace_leader(it));
        }
        match it.group.role {
            Role::Manager => self.may_repair(it),
            Role::Stateful => self.may_stop_service(it),
            Role::Worker | Role::Plain => self.check_no_vote(it),
        }
    }

    /// Checks that a manager without a node cannot get a vote while it is terminated, if the quorum
    /// would then need that vote. The new generation of its operation voids its ticket, and a join
    /// that has begun gets time to end.
    pub(super) fn check_join_is_over(
        &self,
        it: &MemberContext<'s>,
        machine: &Machine,
    ) -> StepResult {
        let input = self.input;
        let may_join = it.is_manager()
            && it.observed.nodes.is_empty()
            && machine.state == MachineState::Running;
        if !may_join || input.voters.healthy() >= majority(input.voters.entries() + 1) {
            return Ok(());
        }
        let generation =
            |state: &ClusterState| state.operations.get(&it.address).map(|it| it.generation);
        let is_committed = generation(input.state) == generation(self.next_state.state());
        let waited = if is_committed {
            input.reconcile_state.operation_for(&it.address, input.now)
        } else {
            Duration::ZERO
        };
        match input.timer(input.policy.stable_for, waited) {
            Duration::ZERO => Ok(()),
            left => Err(Condition::Backoff {
                why: "waiting for a join that may have begun".to_owned(),
                left,
            }),
        }
    }

    /// Checks that a worker has no vote. One that a person promoted is demoted first, by the rules
    /// for managers.
    pub(super) fn check_no_vote(&mut self, it: &MemberContext<'s>) -> StepResult {
        let Some(node) = it.observed.nodes.iter().find(|node| node.may_vote()) else {
            return Ok(());
        };
        if node.role == NodeRole::Manager && node.is_healthy_voter() {
            self.may_demote(it)?;
        }
        Err(self.demote_worker(&it.address, node))
    }

    /// Checks that only managers vote, and demotes a worker that does. Kit does that before it
    /// moves the leadership, because a worker has no controller, and before it removes a manager,
    /// because the quorum must not depend on a machine that cannot return as its node.
    pub(super) fn check_only_managers_vote(&mut self) -> StepResult {
        let input = self.input;
        let is_worker =
            |address: &&Address| !self.is_manager(address) && input.spec.contains(address);
        let mut voters = input.swarm.nodes.iter().filter(|node| node.may_vote());
        let Some((address, node)) =
            voters.find_map(|node| Some((node.address.as_ref().filter(is_worker)?, node)))
        else {
            return Ok(());
        };
        Err(self.demote_worker(address, node))
    }

    /// Demotes a worker that a person promoted. Returns the condition to wait for.
    fn demote_worker(&mut self, address: &Address, node: &Node) -> Condition {
        let is_planned = |step: &Step| matches!(&step.action, Action::SetRole { node: id, .. } if *id == node.id);
        let result = if node.role == NodeRole::Worker || self.steps.iter().any(is_planned) {
            Ok(())
        } else if node.is_unknown() {
            Err(Condition::NodeUnknown {
                node: node.id.clone(),
            })
        } else if let Err(condition) = self.check_wave_is_final(address) {
            Err(condition)
        } else {
            (self
                .input
                .voters
                .may_demote(node.is_healthy_voter().then_some(address)))
            .and_then(|()| self.start_repair(address))
            // A batch records no demotion.
            .and_then(|()| self.next_state.operation(address).map(drop))
            .and_then(|()| {
                self.set_role(
                    address,
                    node,
                    NodeRole::Worker,
                    "it was promoted by hand, but is a worker in the file",
                )
            })
        };
        result.err().unwrap_or_else(|| Condition::Demoting {
            node: node.id.clone(),
        })
    }

    /// Returns the milliseconds until the repair of a member starts, if nothing but time is in its
    /// way. `grace_left` is the rest of its grace period. The status shows the result as a
    /// promise.
    pub(super) fn time_to_repair(
        &mut self,
        it: &MemberContext<'s>,
        grace_left: Duration,
    ) -> StepResult<Duration> {
        let input = self.input;
        self.check_failures(&it.address)?;
        self.check_mass_failure(it)?;
        // For the leader's own machine, and for a promoted worker, the check would already take a
        // step.
        if it.address != *input.me && matches!(it.group.role, Role::Manager | Role::Stateful) {
            // After an election, the states of the other nodes are unknown, and not a reason.
            self.may_stop(it)
                .map_err(|condition| input.check_election().err().unwrap_or(condition))?;
        }
        Ok(grace_left.max(input.election_left()))
    }

    /// Checks that a manager may be repaired, which may stop it.
    ///
    /// Of several open operations, the one with the first [`Self::priority`] continues. An
    /// operation that has not stopped anything yet waits for the others, so that no two wait for
    /// each other.
    pub(super) fn may_repair(&self, it: &MemberContext<'s>) -> StepResult {
        let input = self.input;
        let wait_for = |address: &Address| {
            Err(Condition::AnotherDisrupted {
                address: address.clone(),
            })
        };
        input.voters.may_stop(&it.address)?;
        // One per plan. An operation that fails in this plan restarts with a later turn.
        let stops = |action: &Action| {
            matches!(
                action,
                Action::TerminateMachine { .. } | Action::RebootMachine { .. }
            )
        };
        let is_other = |address: &Address| *address != it.address && self.is_manager(address);
        if let Some(step) = self
            .steps
            .iter()
            .find(|step| is_other(&step.address) && stops(&step.action))
        {
            return wait_for(&step.address);
        }
        // The repair of a manager that does not answer stops nothing.
        let answers = it.observed.has_healthy_voter();
        let own = self
            .priority(&it.address)
            .map(|priority| (priority, &it.address));
        for (address, operation) in self.other_operations(&it.address) {
            // The update or repair of a removed manager that answers ends with its demotion, which
            // waits for the demotion of removed ones that are down.
            let is_abandoned = operation.kind != OperationKind::Remove
                && !input.spec.members.contains_key(address)
                && !input.spec.members.contains_key(&it.address)
                && input.observed.member(address).has_healthy_voter();
            let is_idle = self.is_waiting(address, operation)
                || (!answers && (is_abandoned || self.is_held_up(address)));
            let is_first = own.is_none_or(|own| {
                self.priority(address)
                    .is_some_and(|priority| (priority, address) < own)
            });
            if !is_idle && is_first {
                return wait_for(address);
            }
        }
        if answers {
            // A member with paused replacements is still down.
            let is_paused = |address: &Address| {
                self.check_failures(address).is_err() && !input.is_stable(address)
            };
            let failed = self.next_state.state().failures.keys();
            if let Some(address) = failed
                .filter(|address| is_other(address))
                .find(|address| is_paused(address))
            {
                return wait_for(address);
            }
            if let Some(address) = self.half_joined(it).filter(|_| own.is_none()) {
                return wait_for(address);
            }
        }
        let is_own = |id: &kit_model::NodeId| it.observed.nodes.iter().any(|node| node.id == *id);
        if answers || !input.voters.stale().iter().all(is_own) {
            input.voters.check_stale()?;
        }
        Ok(())
    }

    /// Checks that a manager that answers may be stopped: all others are healthy and stable.
    pub(super) fn may_disrupt(&self, it: &MemberContext<'s>) -> StepResult {
        self.input.voters.check_stale()?;
        self.input.voters.may_stop(&it.address)?;
        self.others_are_stable(it)
    }

    /// Checks that a manager that answers may be demoted.
    pub(super) fn may_demote(&self, it: &MemberContext<'s>) -> StepResult {
        self.input.voters.check_stale()?;
        self.input.voters.may_demote(Some(&it.address))?;
        self.others_are_stable(it)
    }

    /// Checks that no other manager has an open operation, and that each has been healthy for a
    /// while.
    fn others_are_stable(&self, it: &MemberContext<'s>) -> StepResult {
        let input = self.input;
        if let Some(address) = self
            .other_open(it)
            .or_else(|| self.other_demoted(it))
            .or_else(|| self.other_joining(it))
            .or_else(|| self.other_paused(it))
        {
            return Err(Condition::AnotherDisrupted {
                address: address.clone(),
            });
        }
        // The node of a terminated worker has no proven slot for some seconds, and its demotion
        // counts too.
        let is_demoted = |node: &&Node| {
            node.address.is_none() && node.manager.is_some() && node.role == NodeRole::Worker
        };
        if let Some(node) = input.swarm.nodes.iter().find(is_demoted) {
            return Err(Condition::Demoting {
                node: node.id.clone(),
            });
        }
        let managers = input.spec.managers().iter();
        // A manager that the revision removes again may have got its vote back a moment ago.
        let removed = self.other_operations(&it.address).map(|(other, _)| other);
        let removed = removed.chain(input.observed.removed_voters());
        let managers = managers.chain(removed.filter(|other| input.observed.is_healthy(other)));
        match managers
            .filter(|other| **other != it.address)
            .find(|other| !input.is_stable(other))
        {
            Some(other) if input.observed.is_healthy(other) => input.check_stable(other),
            Some(other) => Err(Condition::AnotherDisrupted {
                address: other.clone(),
            }),
            None => Ok(()),
        }
    }

    /// Another manager with an open operation that `it` must wait for.
    fn other_open(&self, it: &MemberContext<'s>) -> Option<&Address> {
        // Two updates are open after a manager was removed and added again. Each would wait for the
        // other.
        let is_updated = self
            .input
            .state
            .operations
            .get(&it.address)
            .is_some_and(|it| it.kind == OperationKind::Update);
        let turn = |address| self.priority(address).map(|priority| (priority, address));
        let comes_later = |address, operation: &Operation| {
            let is_behind = operation.kind == OperationKind::Update
                && is_updated
                && turn(&it.address) < turn(address);
            self.is_removed_before(it, address, operation)
                || (is_behind && self.is_waiting(address, operation))
        };
        let mut operations = self.other_operations(&it.address);
        operations
            .find(|(address, operation)| !comes_later(address, operation))
            .map(|(address, _)| address)
    }

    /// Another manager that is being demoted, or that this plan demotes.
    fn other_demoted(&self, it: &MemberContext<'s>) -> Option<&Address> {
        let demotes = |action: &Action| {
            matches!(
                action,
                Action::SetRole {
                    role: NodeRole::Worker,
                    ..
                }
            )
        };
        let planned = self
            .steps
            .iter()
            .filter(|step| demotes(&step.action))
            .map(|step| &step.address);
        // A promoted worker that is down is demoted at once, perhaps later in this plan. The
        // demotion of a healthy one waits for operations of managers, so only new ones wait for it.
        let is_open = |address| self.next_state.state().operations.contains_key(address);
        let is_due = |node: &'s Node| {
            !node.is_healthy_voter() || (node.address.iter().any(is_open) && !is_open(&it.address))
        };
        let pending = self.input.swarm.nodes.iter().filter(|node| {
            (node.manager.is_some() && node.role == NodeRole::Worker)
                || (self.is_promoted(node) && is_due(node))
        });
        planned
            .chain(pending.filter_map(|node| node.address.as_ref()))
            .find(|address| **address != it.address)
    }

    /// Another manager that is paused. Its operator may stop it at any time.
    fn other_paused(&self, it: &MemberContext<'s>) -> Option<&Address> {
        let mut paused = self.input.state.paused_members.keys();
        paused.find(|address| **address != it.address && self.is_manager(address))
    }

    /// Another manager that the revision removes before it has joined. It may get a vote at any
    /// time until its machine has stopped.
    fn other_joining(&self, it: &MemberContext<'s>) -> Option<&Address> {
        let input = self.input;
        let machines = input.inventory.machines.iter();
        machines
            .filter(|it| matches!(it.state, MachineState::Pending | MachineState::Running))
            .map(|machine| &machine.ownership.address)
            .find(|address| {
                **address != it.address
                    && input.spec.leader.as_deref() == Some(address.group())
                    && !input.spec.members.contains_key(*address)
                    && input.observed.member(address).nodes.is_empty()
            })
    }

    /// True if the revision removes `it`, and the operation of `other` has to wait for that.
    /// Otherwise each would wait for the other.
    fn is_removed_before(
        &self,
        it: &MemberContext<'s>,
        other: &Address,
        operation: &Operation,
    ) -> bool {
        let members = &self.input.spec.members;
        if self.input.spec.contains(&it.address) {
            return false;
        }
        if members.contains_key(other) {
            return self.is_waiting(other, operation);
        }
        if operation.kind == OperationKind::Remove
            && !self.input.observed.member(other).has_healthy_voter()
        {
            // The demotion of a voter that is down does not wait for its turn, and may be on its
            // way.
            return false;
        }
        let priority = |address| self.priority(address).map(|priority| (priority, address));
        priority(&it.address)
            .is_some_and(|own| priority(other).is_some_and(|priority| own < priority))
    }

    /// Another manager that is being created, repaired or replaced right now.
    pub(super) fn other_busy(&self, it: &MemberContext<'s>) -> Option<&Address> {
        let mut operations = self.other_operations(&it.address);
        let is_busy = |address: &Address, operation| {
            !self.is_waiting(address, operation) && !self.is_held_up(address)
        };
        operations
            .find(|(address, operation)| is_busy(address, operation))
            .map(|(address, _)| address)
    }

    /// True if an operation has not stopped its member yet, and the member is healthy.
    fn is_waiting(&self, address: &Address, operation: &Operation) -> bool {
        let is_removed = operation.kind == OperationKind::Remove
            || !self.input.spec.members.contains_key(address);
        let mut live = self.input.observed.member(address).live();
        (operation.kind == OperationKind::Update || is_removed)
            && !live.any(|machine| operation.pending_termination.contains(&machine.id))
            && !self.stopped_managers.contains(address)
            && self.input.is_stable(address)
    }

    /// True if an operation cannot continue now: its member has no machine, and creating one fails,
    /// for example for lack of capacity. This may last for days, so other members do not wait for
    /// it.
    fn is_held_up(&self, address: &Address) -> bool {
        self.input.inventory.complete
            && self.input.observed.member(address).live().next().is_none()
            && !self.input.reconcile_state.is_unconfirmed(address)
            && !self.has_step(address)
            && self
                .blocked
                .iter()
                .any(|blocked| blocked.address.as_ref() == Some(address))
    }

    /// Position of an open operation among those of the managers: a recorded termination comes
    /// first, then members that are down or have no vote, then removals, whose demotion may be on
    /// its way, then the oldest operation. Of members that the revision removes, one with a reboot
    /// is first, and then the latest one: only its demotion can still be on its way, also after a
    /// rollback. A failed operation restarts with a new generation, but its member is still down
    /// and keeps its position.
    pub(super) fn priority(&self, address: &Address) -> Option<impl Ord + Copy + use<'s>> {
        let operation = self.next_state.state().operations.get(address)?;
        let has_vote = |node: &&Node| node.manager.is_some() && node.role == NodeRole::Manager;
        let is_down = (operation.stops_machine() && !self.is_waiting(address, operation))
            || !self
                .input
                .observed
                .member(address)
                .nodes
                .iter()
                .any(has_vote);
        let mut live = self.input.observed.member(address).live();
        let terminates = live.any(|machine| operation.pending_termination.contains(&machine.id));
        let is_removed = !self.input.spec.members.contains_key(address);
        // The turn of a removed voter must not end when it becomes stable: its demotion may be on its way.
        let is_back = is_removed
            && !operation.rebooted
            && self
                .input
                .observed
                .member(address)
                .nodes
                .iter()
                .any(|node| has_vote(node) && node.is_healthy_voter());
        Some((
            !terminates,
            !is_down || is_back,
            operation.kind != OperationKind::Remove,
            is_removed.then_some((!operation.rebooted, Reverse(operation.generation))),
            operation.generation,
        ))
    }

    /// Another manager that has a machine but no node and no operation: it lost its entry and has
    /// not rejoined.
    fn half_joined(&self, it: &MemberContext<'s>) -> Option<&'s Address> {
        let input = self.input;
        let is_half_joined = |address: &&Address| {
            let observed = input.observed.member(address);
            **address != it.address
                && observed.live().next().is_some()
                && observed.nodes.is_empty()
                && self.next_state.state().intent(address).is_none()
        };
        input.spec.managers().iter().find(is_half_joined)
    }

    /// Prepares the replacement of the leader's own machine: another manager must lead first.
    /// Returns the condition to wait for.
    pub(super) fn replace_leader(&mut self, it: &MemberContext<'s>) -> Condition {
        let result = if it.group.count == 1 && self.input.voters.entries() <= 1 {
            self.replace_only_manager(it)
        } else {
            self.prepare_transfer(it)
        };
        result.err().unwrap_or(Condition::TransferringLeadership)
    }

    fn prepare_transfer(&mut self, it: &MemberContext<'s>) -> StepResult {
        self.may_disrupt(it)?;
        let input = self.input;
        let operation = input.state.operations.get(&it.address);
        let is_pending = |machine: &Machine| {
            operation.is_some_and(|it| it.pending_termination.contains(&machine.id))
        };
        let is_promoted = |node| self.is_promoted(node);
        if it.observed.live().any(is_pending) && input.swarm.nodes.iter().any(is_promoted) {
            // The request of an earlier leader could arrive during the demotion.
            let left = input.healthy_left(&it.address, input.policy.settle_time);
            return Err(outcome_unknown("terminate machine", left));
        }
        self.check_only_managers_vote()?;
        let revision = self
            .update_revision(it)
            .unwrap_or(&self.input.spec.revision);
        if self.next_state.state().intent(&it.address).is_none() {
            self.join_wave_with_own_node(it)?;
        }
        self.start(&it.address, OperationKind::Update, revision, 0)?;
        self.check_deregistered(it)?;
        let operation = self.next_state.state().operations.get(&it.address);
        let is_update =
            operation.is_some_and(|it| it.kind == OperationKind::Update && !it.stops_machine());
        if is_update && !self.drain_for_update(it)? {
            let tasks = it.ready_node().map_or(0, |node| node.running_tasks);
            return Err(Condition::Draining {
                tasks,
                left: it.group.drain_timeout,
            });
        }
        self.note_stopped(it);
        self.transfer_leadership = Some(it.address.clone());
        Ok(())
    }

    /// The only manager has no successor. After an operator approved the outage, its machine is
    /// marked for termination, which the operator's process requests. Until then its Docker Engine
    /// continues to run.
    fn replace_only_manager(&mut self, it: &MemberContext<'s>) -> StepResult {
        let address = &it.address;
        let machine = it
            .observed
            .live()
            .next()
            .ok_or(Condition::PartialListing)?
            .id
            .clone();
        let operation = self.next_state.state().operations.get(address);
        if !operation.is_some_and(|operation| operation.pending_termination.contains(&machine)) {
            // It was drained while other managers existed, and may be the only node for tasks now.
            if self.undo_drain(it, "it is the only manager, and waits for an approval")? {
                return Err(Condition::NeedsOutage);
            }
            if let Some(other) = self.other_open(it) {
                return Err(Condition::AnotherDisrupted {
                    address: other.clone(),
                });
            }
            if !self.is_approved(&Approval::Outage(address.clone())) {
                return Err(Condition::NeedsOutage);
            }
            if let Some(node) = it.ready_node() {
                self.input.check_data(node, true)?;
                // Docker schedules its tasks again when it is back.
                self.pin_movable_services(address, node)?;
            }
            self.start(address, OperationKind::Update, &self.input.spec.revision, 0)?;
            self.next_state
                .operation(address)?
                .pending_termination
                .insert(machine.clone());
            // The operator creates the new machine with the same generation, which would never
            // fulfil an order.
            let is_order = |approval: &&Approval| {
                matches!(approval, Approval::Replace { .. }) && approval.address() == address
            };
            self.input
                .state
                .approvals
                .iter()
                .filter(is_order)
                .for_each(|order| self.next_state.withdraw(order));
        }
        Err(Condition::OperatorTerminates { machine })
    }

    /// Checks that not too many members of the group are down at once, which machines alone rarely
    /// cause. An operator's order or approval for this member ends the doubt.
    pub(super) fn check_mass_failure(&self, it: &MemberContext<'s>) -> StepResult {
        let input = self.input;
        if input
            .state
            .approvals
            .iter()
            .any(|approval| approval.asks_for_repair_of(&it.address))
        {
            return Ok(());
        }
        // A cancelled wave does not explain why the machine that it leaves running is down.
        let is_spared_by_wave = |address: &Address| {
            input.state.wave_of(address).is_some_and(|wave| {
                let is_former_and_runs = |machine: &Machine| {
                    machine.state == MachineState::Running
                        && machine.ownership.generation < wave.generation
                };
                wave.stage == Some(WaveStage::Cancel)
                    && input
                        .observed
                        .member(address)
                        .live()
                        .any(is_former_and_runs)
            })
        };
        let is_expected = |address: &Address| {
            let failures = input
                .state
                .failures
                .get(address)
                .map_or(0, |failures| failures.count);
            // A person may turn a paused machine off. One that runs can be cut off like the others.
            let is_running = |machine: &Machine| machine.state == MachineState::Running;
            let is_turned_off = input.state.paused_members.contains_key(address)
                && !input.observed.member(address).live().any(is_running);
            failures >= input.policy.max_failures
                || is_turned_off
                || match input.state.intent(address).map(|intent| intent.kind) {
                    None | Some(OperationKind::Repair) => false,
                    Some(OperationKind::Create) => input.observed.member(address).nodes.is_empty(),
                    // A slot that stays only loses its second machine.
                    Some(OperationKind::Remove) => {
                        address.slot().is_none() || !input.spec.contains(address)
                    }
                    Some(OperationKind::Update) => !is_spared_by_wave(address),
                }
        };
        let is_lost = |address: &Address| {
            let observed = input.observed.member(address);
            observed.machines.is_empty() && !observed.nodes.is_empty()
        };
        // After a destruction all machines are gone.
        let absent = input
            .reconcile_state
            .absent()
            .filter(|_| input.state.ended.is_empty());
        let failed = input
            .reconcile_state
            .down()
            .chain(absent.filter(|address| is_lost(address)));
        let failed = failed
            .filter(|address| address.group() == it.group.name && !is_expected(address))
            .count();
        let unhealthy = saturating_count(failed);
        let total = it.group.count;
        let is_mass = u64::from(unhealthy) * 100
            > u64::from(total) * u64::from(input.policy.mass_failure_percent);
        if unhealthy >= 2 && is_mass {
            Err(Condition::MassFailure { unhealthy, total })
        } else {
            Ok(())
        }
    }

    /// Demotes a manager entry at an address where another manager answers.
    pub(super) fn demote_stale_voter(&mut self, address: &Address, node: &Node) -> StepResult {
        let input = self.input;
        // Until one of them stops answering, the stale one cannot be told from the new one.
        let is_replaced = |other: &&Node| other.id != node.id && other.is_healthy_voter();
        let is_stale = node.state != NodeState::Ready
            && !node.is_unknown()
            && input.observed.member(address).nodes.iter().any(is_replaced);
        if !is_stale || node.manager.is_some_and(|status| status.leader) {
            return input.voters.check_stale();
        }
        input.voters.may_demote(None)?;
        self.start(address, OperationKind::Repair, &input.state.revision, 0)?;
        let nodes = &input.observed.member(address).nodes;
        if let Some(successor) = nodes.iter().find(|it| is_replaced(it))
            && !successor.is_recorded_as(address)
        {
            // A person has joined it. Only a recorded node gets its vote back after a demotion.
            return self.record_node(address, successor);
        }
        self.set_role(
            address,
            node,
            NodeRole::Worker,
            format!(
                "node {} was replaced at {address} and still counts as a voter",
                node.id
            ),
        )
    }
}
