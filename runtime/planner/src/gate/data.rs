//! Rule of the gate about data: no change loses any without consent (I29).

use std::collections::BTreeSet;

use kit_model::{Availability, Condition, Machine, Node, NodeState};

use crate::facts::member::{MemberContext, works};
use crate::gate::{Cause, Disruption, Gate, Harm};
use crate::scheduling::data::{DataEffect, DataFate};
use crate::scheduling::placement::needs_manager_on;
use crate::step::{Refusal, StepResult, Verdict};

impl<'s> Gate<'_, 's> {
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
            (Harm::Settings | Harm::Evict, _) => (
                node.filter(|node| self.facts.evicts_tasks(member, node)),
                false,
            ),
            // A demotion stops the tasks that need a manager.
            (Harm::Demote, Cause::Removal) => {
                (node.filter(|node| node.state != NodeState::Down), true)
            }
            (Harm::Demote, _) => {
                let working = node.filter(|node| node.is_healthy_voter());
                return working.map_or(Ok(()), |node| self.check_demotion(node));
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
        node.map_or(Ok(()), |node| self.check_data(node, ends))
    }

    /// Checks that the termination of `machine` loses no data.
    pub(crate) fn check_disk(&self, member: &MemberContext<'s>, machine: &Machine) -> StepResult {
        let (facts, address) = (self.facts, &member.address);
        let is_restart = facts.inventory.self_reported && facts.spec.contains(address);
        if is_restart || facts.is_given_up(machine) {
            return Ok(());
        }
        let mut effects = Vec::new();
        // A machine that has lost its Swarm state may have run as two nodes, and the member may no
        // longer count either as its own.
        let nodes = || {
            facts
                .nodes_of(member)
                .into_iter()
                .filter(|node| node.generation == Some(machine.ownership.generation))
        };
        if let Some(node) = member.observed.node_of(machine).or_else(|| nodes().next()) {
            match facts.services() {
                // The quorum must not depend on the list of tasks.
                Err(Refusal {
                    condition: Condition::TasksUnknown { why: Some(_) },
                    ..
                }) if member.is_manager() && !node.is_healthy_voter() => {}
                Err(refusal) => return Err(refusal),
                Ok(_) if node.state == NodeState::Unknown || works(member, machine) => {
                    return nodes().try_for_each(|node| self.check_data(node, true));
                }
                Ok(_) => effects.extend(nodes().flat_map(|node| facts.data().effects(node, true))),
            }
        }
        effects.retain(|effect| effect.fate == DataFate::Deleted);
        let is_given_up = |owner: &str| {
            let mut services = facts.swarm.workload.services().iter();
            facts.state.guard.may_delete(owner, address, &machine.id)
                || services.any(|service| {
                    service.name == owner && service.data.is_empty() && service.data_label.is_some()
                })
        };
        let recorded = facts
            .state
            .guard
            .kept
            .get(&machine.id)
            .into_iter()
            .flatten();
        let mut owners = self.without_consent(effects);
        owners.extend(recorded.filter(|owner| !is_given_up(owner)).cloned());
        let owners = Vec::from_iter(owners);
        if owners.is_empty() {
            return Ok(());
        }

        Err(Verdict::AskPerson.because(Condition::DataKept {
            machine: machine.id.clone(),
            owners,
        }))
    }

    /// Returns the services and containers that lose data, and lack an operator's consent.
    fn without_consent(&self, effects: Vec<DataEffect>) -> BTreeSet<String> {
        let losses = effects.into_iter().filter_map(|effect| effect.loss());
        losses
            .filter(|loss| !self.facts.state.allows(loss))
            .map(|loss| loss.owner)
            .collect()
    }

    /// Checks that the settings of `node` lose no data, nor the end of its machine if that `ends`.
    fn check_data(&self, node: &Node, ends: bool) -> StepResult {
        self.facts.services()?;
        if self
            .facts
            .data()
            .machine_of(node)
            .is_some_and(|machine| self.facts.is_given_up(machine))
        {
            return Ok(());
        }
        let owners = Vec::from_iter(self.without_consent(self.facts.data().effects(node, ends)));
        check_none_at_risk(owners)
    }

    /// Checks that no task has to leave its data if `node` becomes a worker.
    fn check_demotion(&self, node: &Node) -> StepResult {
        let services = self.facts.services()?.iter().map(|health| health.service);
        let evicted = services.filter(|service| {
            needs_manager_on(service, node) && !self.facts.may_leave(service, node)
        });
        check_none_at_risk(evicted.map(|service| service.name.clone()).collect())
    }
}

pub(super) fn check_none_at_risk(owners: Vec<String>) -> StepResult {
    Verdict::AskPerson.refuse((!owners.is_empty()).then_some(Condition::DataAtRisk { owners }))
}
