//! Rule of the gate about data: no change loses any without consent (I29).

use std::collections::BTreeSet;

use kit_model::{Availability, Condition, Machine, MachineState, Node, NodeState, Role};

use crate::data::{DataEffect, DataFate, DataView};
use crate::placement::needs_manager_on;
use crate::plan::gate::{Cause, Disruption, Harm, refuse};
use crate::plan::{MemberContext, PlanInput, Planner, StepResult};

impl<'s> PlanInput<'s> {
    pub(crate) const fn data(&self) -> DataView<'s> {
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
    fn check_data(&'s self, node: &Node, ends: bool) -> StepResult {
        self.services()?;
        if self
            .data()
            .machine_of(node)
            .is_some_and(|machine| self.is_given_up(machine))
        {
            return Ok(());
        }
        let owners = Vec::from_iter(self.without_consent(self.data().effects(node, ends)));
        check_none_at_risk(owners)
    }

    /// Checks that no task has to leave its data if `node` becomes a worker.
    fn check_demotion(&'s self, node: &Node) -> StepResult {
        let services = self.services()?.iter().map(|health| health.service);
        let evicted = services.filter(|service| {
            needs_manager_on(service, node) && !self.state.guard.may_lose_data_of(&service.name)
        });
        check_none_at_risk(evicted.map(|service| service.name.clone()).collect())
    }

    /// True if nothing can save the disk of `machine` any more.
    pub(crate) fn is_given_up(&self, machine: &Machine) -> bool {
        machine.state == MachineState::ShuttingDown
            || self.inventory.ending.contains(&machine.id)
            || self
                .state
                .is_pending_termination(&machine.id, &machine.ownership)
    }
}

impl<'s> Planner<'s> {
    pub(super) fn data_survives(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let Disruption {
            member,
            node,
            machine,
            ..
        } = *disruption;
        let (node, ends) = match (disruption.harm, disruption.cause) {
            (_, Cause::Decided) => return Ok(()),
            (Harm::Terminate, _) | (Harm::Begin, Cause::Removal) => {
                return machine.map_or(Ok(()), |machine| self.check_disk(member, machine));
            }
            (Harm::Settings, _) => (node.filter(|node| self.evicts_tasks(member, node)), false),
            // A demotion stops the tasks that need a manager.
            (Harm::Demote, Cause::Removal) => {
                (node.filter(|node| node.state != NodeState::Down), true)
            }
            (Harm::Demote, _) => {
                let working = node.filter(|node| node.is_healthy_voter());
                return working.map_or(Ok(()), |node| self.input.check_demotion(node));
            }
            _ => (
                node.filter(|node| {
                    node.is_ready()
                        && (disruption.harm == Harm::Begin
                            || node.availability != Availability::Drain)
                }),
                true,
            ),
        };
        node.map_or(Ok(()), |node| self.input.check_data(node, ends))
    }

    /// Checks that the termination of `machine` loses no data.
    pub(crate) fn check_disk(&self, member: &MemberContext<'s>, machine: &Machine) -> StepResult {
        let (input, address) = (self.input, &member.address);
        let is_restart = input.inventory.self_reported && input.spec.contains(address);
        if is_restart || input.is_given_up(machine) {
            return Ok(());
        }
        let mut effects = Vec::new();
        // A machine that has lost its Swarm state may have run as two nodes, and the member may no
        // longer count either as its own.
        let nodes = || {
            input
                .swarm
                .nodes_of(address)
                .filter(|node| node.generation == Some(machine.ownership.generation))
        };
        if let Some(node) = member.observed.node_of(machine).or_else(|| nodes().next()) {
            match input.services() {
                // The quorum must not depend on the list of tasks.
                Err(Condition::TasksUnknown { why: Some(_) })
                    if member.is_manager() && !node.is_healthy_voter() => {}
                Err(condition) => return Err(condition),
                Ok(_) if node.state == NodeState::Unknown || works(member, machine) => {
                    return nodes().try_for_each(|node| input.check_data(node, true));
                }
                Ok(_) => effects.extend(nodes().flat_map(|node| input.data().effects(node, true))),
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

        Err(Condition::DataKept {
            machine: machine.id.clone(),
            owners,
        })
    }
}

fn check_none_at_risk(owners: Vec<String>) -> StepResult {
    refuse((!owners.is_empty()).then_some(Condition::DataAtRisk { owners }))
}

/// True if a machine runs with a ready node, which answers if it is a voter.
pub(crate) fn works(member: &MemberContext<'_>, machine: &Machine) -> bool {
    let answers = |node: &Node| node.manager.is_none() || node.is_healthy_voter();
    member.observed.serves(machine, Role::Worker)
        && member.observed.node_of(machine).is_some_and(answers)
}
