//! A member or slot with several machines outside of a wave: after a wave was cancelled, or a
//! creation arrived late. One of them stays.

use std::cmp::Reverse;

use kit_model::{
    Action, Condition, Machine, MachineState, OperationKind, Phase, Role, UnfinishedMachine, Volume,
};

use crate::plan::gate::{Cause, Disruption, Harm};
use crate::plan::{MemberContext, Planner, RESERVED_OPERATIONS, StepResult};
use crate::repair;

impl<'s> Planner<'s> {
    /// Removes one of the machines of a member or slot.
    pub(crate) fn remove_surplus(&mut self, member: &MemberContext<'s>) -> StepResult {
        member.check_machines_known()?;
        self.input.check_listing()?;
        let Some(survivor) = self.kept_machine(member) else {
            return Ok(());
        };
        let others = || {
            member
                .observed
                .live()
                .filter(|machine| machine.id != survivor.id)
        };
        let Some(surplus) = others().find(|machine| machine.state != MachineState::ShuttingDown)
        else {
            return others().try_for_each(repair::check_running);
        };
        if member.member.is_none() {
            return self.remove_surplus_of_slot(member, survivor, surplus);
        }
        let machines = member
            .observed
            .live()
            .map(|machine| machine.id.clone())
            .collect();
        self.wait(Some(&member.address), Condition::TwoMachines { machines });
        if member.address == *self.input.me {
            return Ok(());
        }
        let permit = self
            .admit(Disruption::new(Harm::Terminate, Cause::Broken, member).of_machine(surplus))?;
        self.start_repair(&member.address)?;
        self.terminate(permit, &format!("machine {} replaced it", survivor.id))
    }

    /// Discards the unfinished machines of members without an operation. An operation finishes its
    /// own one, and its creation discards the others.
    pub(crate) fn discard_unfinished_machines(&mut self) {
        let input = self.input;
        for machine in &input.inventory.unfinished {
            let address = &machine.address;
            let is_idle = input.state.intent(address).is_none()
                && self.operation(address).is_none()
                && !self.has_step(address);
            if is_idle {
                // No member waits for this, so a pause between two attempts is no condition.
                let _ = self.discard(machine);
            }
        }
    }

    pub(crate) fn discard(&mut self, machine: &UnfinishedMachine) -> StepResult {
        let action = Action::DiscardMachine {
            machine: machine.id.clone(),
        };
        let why = format!("machine {} never started, and is not needed", machine.id);
        self.add_step(&machine.address, action, why)
    }

    /// Returns the machine that stays: the one with the volume, with a ready node, and with the
    /// wanted configuration, in this order. Of two others the older one stays, because it has
    /// proven itself.
    pub(crate) fn kept_machine(&self, member: &MemberContext<'s>) -> Option<&'s Machine> {
        let holder = member
            .observed
            .volume()
            .and_then(Volume::holder)
            .map(|holder| &holder.machine);
        let wanted = self.input.spec.content_of(&member.address);
        // Only a wave runs the group's `health` script on a successor.
        let trusts_successors =
            member.group.health.is_none() && self.stopped_update(member.group).is_none();
        member.observed.live().max_by_key(|machine| {
            let node = member.observed.node_of(machine);
            let generation = machine.ownership.generation;
            let is_wanted = trusts_successors && wanted == Some(&machine.ownership.content);
            let runs = machine.is_running();
            (
                machine.state != MachineState::ShuttingDown,
                holder == Some(&machine.id),
                runs && node.is_some_and(|node| node.is_ready()),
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
        slot: &MemberContext<'s>,
        survivor: &Machine,
        surplus: &'s Machine,
    ) -> StepResult {
        let (input, address) = (self.input, &slot.address);
        slot.check_nodes_known()?;
        let operation = input.state.intent(address);
        let node = slot.observed.node_of(surplus);
        let is_awaited =
            operation.is_some_and(|operation| operation.generation == surplus.ownership.generation);
        if is_awaited && node.is_none() && !self.start_left(slot, surplus).is_zero() {
            return Err(self.start_condition(slot, surplus));
        }
        if input
            .state
            .operations
            .get(address)
            .is_some_and(|operation| operation.phase == Phase::Undo)
        {
            return self.undo(slot);
        }
        // The choice changes with a rollback, and when a node fails.
        if let Some(node) = slot.observed.node_of(survivor)
            && self.restore_availability(address, node)?.is_sent()
        {
            return Ok(());
        }
        if node.is_some() && !slot.observed.serves(surplus, Role::Worker) {
            input.check_election()?;
        }
        if self
            .next_state
            .operations
            .get(address)
            .is_none_or(|operation| operation.kind == OperationKind::Repair)
        {
            if operation.is_none() {
                self.begin(self.admit(
                    Disruption::new(Harm::Begin, Cause::Removal, slot).of_machine(surplus),
                )?)?;
            }
            let revision = self.repair_revision(slot.group, address, None);
            self.next_state.start(
                address,
                OperationKind::Remove,
                revision,
                RESERVED_OPERATIONS,
            )?;
        }
        self.next_state.advance(address, Some(Phase::Drain));
        if self.vacate(slot, surplus, Cause::Removal)?.is_sent() {
            return Ok(());
        }
        self.end_machine(
            slot,
            surplus,
            Cause::Removal,
            &format!(
                "machine {} is not needed, because {} stays",
                surplus.id, survivor.id
            ),
        )
    }
}
