//! A member or slot with several machines outside of a wave: after a wave was cancelled, or a
//! creation arrived late. One of them stays.

use std::cmp::Reverse;

use kit_model::{
    Action, Availability, Condition, Machine, MachineState, Node, NodeState, OperationKind,
    UnfinishedMachine, Volume,
};

use super::{MemberContext, Planner, RESERVED_OPERATIONS, StepResult};
use crate::repair;

impl<'s> Planner<'s> {
    /// Terminates one of the `live` machines.
    pub(super) fn terminate_surplus(
        &mut self,
        it: &MemberContext<'s>,
        live: &[&'s Machine],
    ) -> StepResult {
        it.check_machines_known()?;
        self.input.check_listing()?;
        let Some(survivor) = self.kept_machine(it) else {
            return Ok(());
        };
        let others = || {
            live.iter()
                .copied()
                .filter(|machine| machine.id != survivor.id)
        };
        let Some(surplus) = others().find(|machine| machine.state != MachineState::ShuttingDown)
        else {
            return others().try_for_each(repair::check_running);
        };
        if it.member.is_none() {
            return self.remove_surplus_of_slot(it, survivor, surplus);
        }
        let machines = live.iter().map(|machine| machine.id.clone()).collect();
        self.wait(Some(&it.address), Condition::TwoMachines { machines });
        if it.address == *self.input.me {
            return Ok(());
        }
        if it.is_manager() {
            self.may_repair(it)?;
        }
        self.start_repair(&it.address)?;
        self.mark_and_terminate(it, surplus, &format!("machine {} replaced it", survivor.id))
    }

    /// Discards the unfinished machines of members without an operation. An operation finishes its
    /// own one, and its creation discards the others.
    pub(super) fn discard_unfinished_machines(&mut self) {
        let input = self.input;
        for machine in &input.inventory.unfinished {
            let address = &machine.address;
            let is_idle = input.state.intent(address).is_none()
                && self.next_state.state().intent(address).is_none()
                && !self.has_step(address);
            if is_idle {
                // No member waits for this, so a pause between two attempts is no condition.
                let _ = self.discard(machine);
            }
        }
    }

    pub(super) fn discard(&mut self, machine: &UnfinishedMachine) -> StepResult {
        let action = Action::DiscardMachine {
            machine: machine.id.clone(),
        };
        let why = format!("machine {} never started, and is not needed", machine.id);
        self.add_step(&machine.address, action, why)
    }

    /// Returns the machine that stays: the one with the volume, with a ready node, and with the
    /// wanted configuration, in this order. Of two others the older one stays, because it has
    /// proven itself.
    pub(super) fn kept_machine(&self, it: &MemberContext<'s>) -> Option<&'s Machine> {
        let holder = it
            .observed
            .volume()
            .and_then(Volume::holder)
            .map(|holder| &holder.machine);
        let wanted = self.input.spec.content_of(&it.address);
        // Only a wave runs the group's `health` script on a successor.
        let trusts_successors =
            it.group.health.is_none() && self.stopped_update(it.group).is_none();
        it.observed.live().max_by_key(|machine| {
            let node = it.observed.node_of(machine);
            let generation = machine.ownership.generation;
            let is_wanted = trusts_successors && wanted == Some(&machine.ownership.content);
            let runs = machine.state == MachineState::Running;
            (
                machine.state != MachineState::ShuttingDown,
                holder == Some(&machine.id),
                runs && node.is_some_and(|node| node.state == NodeState::Ready),
                (runs, node.is_some()),
                is_wanted.then_some(generation),
                Reverse(generation),
                &machine.id,
            )
        })
    }

    /// Removes a machine of a slot. Its node is drained like that of an update.
    fn remove_surplus_of_slot(
        &mut self,
        it: &MemberContext<'s>,
        survivor: &Machine,
        surplus: &Machine,
    ) -> StepResult {
        let (input, address) = (self.input, &it.address);
        it.check_nodes_known()?;
        let operation = input.state.operation(address);
        let node = it.observed.node_of(surplus);
        let is_awaited = operation
            .as_ref()
            .is_some_and(|it| it.generation == surplus.ownership.generation);
        if is_awaited && node.is_none() && !self.start_left(it, surplus).is_zero() {
            return Err(self.start_condition(it, surplus));
        }
        // The choice changes with a rollback, and when a node fails.
        if let Some(former) = operation
            .as_ref()
            .and_then(|operation| operation.availability)
            && let Some(node) = it
                .observed
                .node_of(survivor)
                .filter(|node| node.availability != former)
        {
            return self.restore_availability(address, node, former, "it stays after all");
        }
        let is_ready =
            |node: &&Node| node.state == NodeState::Ready && surplus.state == MachineState::Running;
        let ready = node.filter(is_ready);
        match ready {
            Some(node) if node.availability != Availability::Drain && operation.is_none() => {
                self.join_wave(it, node)?
            }
            None if node.is_some() => input.check_election()?,
            _ => {}
        }
        if !input.state.operations.contains_key(address) {
            let revision = self.repair_revision(it.group, address, None);
            self.next_state.start(
                address,
                OperationKind::Remove,
                revision,
                RESERVED_OPERATIONS,
            )?;
        }
        if let Some(node) = ready {
            self.check_no_vote(it)?;
            // Both machines are healthy, so nothing is left to repair.
            let operation = self.next_state.operation(address)?;
            if operation.kind == OperationKind::Repair {
                operation.kind = OperationKind::Remove;
            }
            self.check_machine_deregistered(address, surplus)?;
            if !self.empty_node(it, node, it.group)? {
                return Ok(());
            }
            // A task may have found its place only because the slot had a second node.
            self.check_tasks_moved(address, node, it.group, true)?;
        }
        self.mark_and_terminate(
            it,
            surplus,
            &format!(
                "machine {} is not needed, because {} stays",
                surplus.id, survivor.id
            ),
        )
    }
}
