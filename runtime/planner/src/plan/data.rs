//! Holds each change that would lose data without consent, and keeps failed machines with data.

use std::collections::BTreeSet;

use kit_model::{Condition, Machine, MachineState, Node, NodeState, OperationKind, Role};

use super::member::is_former;
use super::{MemberContext, PlanInput, Planner, StepResult};
use crate::data::{DataEffect, DataFate, DataView};

impl<'s> PlanInput<'s> {
    pub(super) const fn data(&self) -> DataView<'s> {
        DataView {
            observed: self.observed,
            specs: self.specs,
        }
    }

    /// Returns the services and containers that lose data, and lack an operator's consent.
    fn without_consent(&self, effects: Vec<DataEffect>) -> BTreeSet<String> {
        let owners = effects
            .into_iter()
            .filter(DataEffect::is_loss)
            .map(|effect| effect.owner);
        owners
            .filter(|owner| !self.state.guard.may_lose_data_of(owner))
            .collect()
    }

    /// Checks that the settings of `node` lose no data, nor the end of its machine if that `ends`.
    pub(super) fn check_data(&'s self, node: &Node, ends: bool) -> StepResult {
        self.services()?;
        if self
            .data()
            .machine_of(node)
            .is_some_and(|machine| self.is_given_up(machine))
        {
            return Ok(());
        }
        let owners = Vec::from_iter(self.without_consent(self.data().effects(node, ends)));
        if owners.is_empty() {
            Ok(())
        } else {
            Err(Condition::DataAtRisk { owners })
        }
    }

    /// True if nothing can save the disk of `machine` any more.
    fn is_given_up(&self, machine: &Machine) -> bool {
        machine.state == MachineState::ShuttingDown
            || self.inventory.ending.contains(&machine.id)
            || self
                .state
                .is_pending_termination(&machine.id, &machine.ownership)
    }
}

impl<'s> Planner<'s> {
    /// Checks that the termination of `machine` loses no data. If its node is down, Kit records that it
    /// keeps the machine, and ends its operation, so that no other member waits for it.
    pub(super) fn keep_data(
        &mut self,
        member: &MemberContext<'s>,
        machine: &Machine,
    ) -> StepResult {
        let (input, address) = (self.input, &member.address);
        let is_restart = input.inventory.self_reported && input.spec.contains(address);
        if is_restart || input.is_given_up(machine) {
            return Ok(());
        }
        let mut effects = Vec::new();
        if let Some(node) = member.observed.node_of(machine) {
            match input.services() {
                // The quorum must not depend on the list of tasks.
                Err(Condition::TasksUnknown { why: Some(_) })
                    if member.is_manager() && !node.is_healthy_voter() => {}
                Err(condition) => return Err(condition),
                Ok(_) if node.state == NodeState::Unknown || works(member, machine) => {
                    return input.check_data(node, true);
                }
                Ok(_) => effects = input.data().effects(node, true),
            }
        }
        effects.retain(|effect| effect.fate == DataFate::Deleted);
        let is_given_up = |owner: &str| {
            let mut services = input.swarm.workload.services().iter();
            input.state.guard.may_lose_data_of(owner)
                || services.any(|service| {
                    service.name == owner && service.data.is_empty() && service.data_label.is_some()
                })
        };
        let recorded = input
            .state
            .guard
            .kept
            .get(&machine.id)
            .into_iter()
            .flatten();
        // A consent is for the machines of a change, and for those that had failed before it.
        let is_new_failure = input.spec.contains(address)
            && !self.is_outdated(member)
            && !input.state.guard.kept.contains_key(&machine.id);
        let mut owners = if is_new_failure {
            effects.into_iter().map(|effect| effect.owner).collect()
        } else {
            input.without_consent(effects)
        };
        owners.extend(recorded.filter(|owner| !is_given_up(owner)).cloned());
        let owners = Vec::from_iter(owners);
        if owners.is_empty() {
            return Ok(());
        }
        if input.spec.contains(address)
            && input
                .state
                .operation(address)
                .is_some_and(|operation| is_former(&operation, machine))
        {
            // It has failed during its update, and a reboot may bring it back.
            self.reboot(member, machine, false)?;
            self.next_state.operation(address)?.kind = OperationKind::Repair;
            return Err(Condition::DataAtRisk { owners });
        }
        self.next_state.keep_machine(&machine.id, &owners);
        self.give_up(address);
        Err(Condition::DataKept {
            machine: machine.id.clone(),
            owners,
        })
    }

    /// True if this plan changes the slots of a group. The next one creates and removes machines.
    pub(super) fn has_new_slots(&self, group: &str) -> bool {
        self.next_state.state().skipped.get(group) != self.input.state.skipped.get(group)
    }

    /// Forgets the kept machines that work again or are gone, and chooses the slots of each group.
    pub(super) fn update_slots_and_kept_machines(&mut self) {
        let input = self.input;
        if !input.inventory.complete {
            return;
        }
        for id in input.state.guard.kept.keys() {
            let has_failed = |machine: &Machine| {
                let address = &machine.ownership.address;
                !works(
                    &MemberContext::new(input, input.group_or_removed(address.group()), address),
                    machine,
                )
            };
            if !input
                .inventory
                .live_machines()
                .any(|machine| machine.id == *id && has_failed(machine))
            {
                self.next_state.forget_machine(id);
            }
        }
        for group in input.spec.groups.values() {
            if let Some(skipped) = input.data().better_slots(group, self.next_state.state()) {
                self.next_state.set_slots(&group.name, skipped);
            }
        }
    }
}

/// True if a machine runs with a ready node, which answers if it is a voter.
fn works(member: &MemberContext<'_>, machine: &Machine) -> bool {
    let answers = |node: &Node| node.manager.is_none() || node.is_healthy_voter();
    member.observed.serves(machine, Role::Worker)
        && member.observed.node_of(machine).is_some_and(answers)
}
