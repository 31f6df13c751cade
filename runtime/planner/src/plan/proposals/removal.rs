//! Members and slots that the revision no longer has: first their vote, then their tasks, machine
//! and node. Volumes stay.
//!
//! Only the vote concerns the quorum. Voters are demoted one after another; everything else happens
//! to workers.

use std::cmp::Reverse;

use kit_model::{Address, Condition, Generation, Machine, NodeState, OperationKind, Phase};

use crate::plan::gate::{Cause, Disruption, Harm};
use crate::plan::proposals::groups::MAX_REPORTED_SLOTS;
use crate::plan::{MemberContext, Planner, StepResult};

/// Number of operations that removals of workers leave free. It is smaller than for creations,
/// because slots may wait for a removal, and must not fill the cluster state before it.
const RESERVED_WHILE_REMOVING: usize = 5;

impl<'s> Planner<'s> {
    /// Demotes the voters that the revision no longer has.
    pub(crate) fn demote_removed_voters(&mut self) {
        let input = self.input;
        let mut voters = self.removed(|address| input.is_manager(address));
        // Open operations first, the leader last. Voters that do not answer go before others, which
        // makes the quorum safer.
        voters.sort_by_key(|voter| {
            let is_open = input.state.operations.contains_key(&voter.address);
            (
                voter.address == *input.me,
                !is_open,
                voter.observed.has_healthy_voter(),
            )
        });
        for voter in &voters {
            let result = self.remove(voter);
            self.finish_step(voter, result);
        }
    }

    /// Removes members and slots without a vote, and operations that are no longer needed.
    pub(crate) fn remove_workers(&mut self) {
        let input = self.input;
        let mut workers = self.removed(|address| !input.is_manager(address));
        // A wave first gives its nodes back, or terminates their machines.
        workers.retain(|worker| input.state.wave_of(&worker.address).is_none());
        workers.retain(|worker| !self.has_new_slots(worker.address.group()));
        // Kit repairs the member of a service until it has left.
        workers.retain(|worker| {
            worker.group.service.is_none()
                || !input.spec.groups.contains_key(&worker.group.name)
                || self.service_member(worker).is_none()
        });
        // Open operations first, because their number is limited. Slots go from the last one down.
        workers.sort_by_cached_key(|worker| {
            (
                !input.state.operations.contains_key(&worker.address),
                worker.address.group().to_owned(),
                Reverse(worker.address.slot()),
            )
        });

        for worker in &workers {
            let result = self.remove(worker);
            let is_full = result == Err(Condition::TooManyOperations);
            self.finish_step(worker, result);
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
            let is_resource = input.spec.resource(address).is_some();
            let is_in_service = input.spec.group_of(address).is_some()
                && self.service_member(&input.member(address)).is_some();
            if is_unused && !is_resource && !is_in_service && !input.spec.contains(address) {
                let mut result = input.check_machine_absence(address);
                if operation.request_hash.is_some() {
                    result = result.and_then(|()| self.input.check_no_late_machine(address));
                }
                match result {
                    Ok(()) if input.reconcile_state.is_unconfirmed(address) => {}
                    Ok(()) => self.next_state.end(address),
                    Err(condition) => self.wait(Some(address), condition),
                }
            }
        }
        for batch in input.state.batches.iter().filter(|batch| !batch.is_wave()) {
            for address in batch
                .addresses()
                .filter(|address| !input.spec.contains(address))
            {
                // A machine that this plan terminates needs its operation.
                if self.next_state.operations.contains_key(&address) {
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

    /// Checks that no creation can still arrive, unless the machine of this `generation` is listed.
    pub(crate) fn check_creation_is_known(
        &self,
        address: &Address,
        generation: Generation,
    ) -> StepResult {
        let mut machines = self.input.observed.member(address).machines.iter();
        if machines.any(|machine| machine.ownership.generation >= generation) {
            return Ok(());
        }
        self.input.check_no_late_machine(address)
    }

    /// Returns the members and slots that the revision does not have, and that still have a
    /// machine, a node or an operation.
    fn removed(&self, is_selected: impl Fn(&Address) -> bool) -> Vec<MemberContext<'s>> {
        let input = self.input;
        let exists = |address: &&Address| {
            let observed = input.observed.member(address);
            let is_left = observed.has_machine() || !observed.nodes.is_empty();
            is_selected(address) && (is_left || input.state.operations.contains_key(*address))
        };

        input
            .observed
            .removed
            .iter()
            .copied()
            .filter(exists)
            .map(|address| input.member(address))
            .collect()
    }

    /// Plans the next step of a removal. It continues an open operation of any kind.
    fn remove(&mut self, member: &MemberContext<'s>) -> StepResult {
        let (input, address) = (self.input, &member.address);
        member.check_machines_known()?;
        input.check_listing()?;
        // An earlier step of this plan may have ended it.
        let operation = input
            .state
            .operations
            .get(address)
            .filter(|_| self.operation(address).is_some());
        if member.ready_node().is_some() {
            self.use_rejoin_order(member, operation);
        }
        if operation.is_some_and(|operation| operation.phase == Phase::Undo)
            && member.ready_node().is_some()
        {
            return self.undo(member);
        }
        let has_machine = member.observed.has_machine();
        match member.observed.nodes.iter().find(|node| node.may_vote()) {
            Some(voter) if member.is_manager() => return self.demote_removed(member, voter),
            Some(voter)
                if operation.is_some() || !has_machine || voter.state == NodeState::Down =>
            {
                return Err(Condition::PromotedByHand {
                    node: voter.id.clone(),
                });
            }
            _ => {}
        }

        if let Some(creation) = input.state.intent(address)
            && !has_machine
            && (operation.is_none() || creation.request_hash.is_some())
        {
            // A machine that no listing shows yet could return as the node.
            self.check_creation_is_known(address, creation.generation)?;
        }
        if operation.is_none() {
            let disruption = Disruption::new(Harm::Begin, Cause::Removal, member);
            for machine in member.observed.live() {
                self.begin(self.admit(disruption.of_machine(machine))?)?;
            }
            self.start(
                address,
                OperationKind::Remove,
                &input.spec.revision,
                RESERVED_WHILE_REMOVING,
            )?;
        }
        if has_machine {
            return self.terminate_removed(member);
        }
        // A recovery may still start it, and it would return as the node.
        let mut unfinished = input.inventory.unfinished.iter();
        if let Some(machine) = unfinished.find(|machine| machine.address == *address) {
            return self.discard(machine);
        }
        if member.observed.dead().is_none() {
            input.check_machine_absence(address)?;
        }
        if let Some(node) = member
            .observed
            .nodes
            .iter()
            .find(|node| member.observed.is_gone(node))
        {
            self.remove_node(address, node, "no longer wanted".to_owned())?;
            if member.observed.volume().is_some() {
                // If the member is added again, the state of this node is of no use.
                self.next_state.order_rejoin(address);
            }
            return Ok(());
        }
        self.end(address);
        self.next_state.failures.remove(address);
        Ok(())
    }

    /// Drains all machines of a removed member or slot, and then terminates them together.
    fn terminate_removed(&mut self, member: &MemberContext<'s>) -> StepResult {
        let (input, address) = (self.input, &member.address);
        let cause = |machine: &Machine| match input
            .state
            .is_pending_termination(&machine.id, &machine.ownership)
        {
            true => Cause::Decided,
            false => Cause::Removal,
        };
        for machine in member
            .observed
            .live()
            .filter(|machine| cause(machine) == Cause::Removal)
        {
            let has_ticket = self
                .operation(address)
                .is_some_and(|operation| operation.generation == machine.ownership.generation);
            if has_ticket && member.is_manager() && member.observed.nodes.is_empty() {
                // The next generation voids the ticket.
                self.next_state
                    .start(address, OperationKind::Remove, &input.spec.revision, 0)?;
            }
            self.next_state.advance(address, Some(Phase::Drain));
            member.check_nodes_known()?;
            if self.vacate(member, machine, Cause::Removal)?.is_sent() {
                return Ok(());
            }
        }
        let mut result = Ok(());
        for machine in member.observed.live() {
            result =
                result.and(self.end_machine(member, machine, cause(machine), "no longer wanted"));
        }
        result
    }
}
