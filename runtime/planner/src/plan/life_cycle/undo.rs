//! Phase `Undo`, and the other reactions to a refusal of the gate.
//!
//! An operation that must wait for long gives back what it holds: its drain, and the managers' turn.
//! So no two operations wait for each other.

use kit_model::{Address, Availability, Condition, Node, Phase, Role};

use crate::plan::gate::{Cause, Disruption, Harm, refuse};
use crate::plan::life_cycle::is_former;
use crate::plan::{MemberContext, Planner, Progress, StepResult};

impl<'s> Planner<'s> {
    /// Reacts to the condition with which the step of a member has ended, and reports it.
    pub(crate) fn finish_step(&mut self, member: &MemberContext<'s>, result: StepResult) {
        let result = result.or_else(|condition| self.resolve(member, condition));
        self.report(&member.address, result);
    }

    fn resolve(&mut self, member: &MemberContext<'s>, condition: Condition) -> StepResult {
        let (input, address) = (self.input, &member.address);
        if self.must_give_way(member, &condition) {
            let operation = self.next_state.operation(address)?;
            operation.pending_termination.clear();
            // Quorum recovery must know of a demotion that may still arrive.
            if operation.phase != Phase::Demote {
                operation.phase = Phase::Undo;
            }
            self.undo(member)?;
            return refuse(
                (!matches!(condition, Condition::PromotedByHand { .. })).then_some(condition),
            );
        }
        match &condition {
            Condition::PromotedByHand { node } => Err(self.demote_worker(node)?),
            Condition::TransferringLeadership => {
                let cause = match self.pending_machine(member) {
                    Some(_) => Cause::Decided,
                    None => Cause::Update,
                };
                match self.admit(Disruption::new(Harm::HandOver, cause, member)) {
                    Ok(permit) => Err(self.hand_over(permit)?),
                    // The rollout may need this node.
                    Err(stuck @ Condition::RolloutStuck { .. }) => self.resolve(member, stuck),
                    Err(condition) => Err(condition),
                }
            }
            Condition::DataKept { machine, owners } => {
                let machines = member
                    .observed
                    .machine(machine)
                    .zip(input.state.intent(address));
                if input.spec.contains(address)
                    && machines.is_some_and(|(machine, operation)| is_former(operation, machine))
                {
                    // It has failed during its update, and a reboot may bring it back.
                    self.reboot_now(member)?;
                    return Err(Condition::DataAtRisk {
                        owners: owners.clone(),
                    });
                }
                self.next_state.keep_machine(machine, owners);
                self.give_up(address);
                Err(condition)
            }
            _ => Err(condition),
        }
    }

    /// True if the member still serves, and `condition` does not end by itself within seconds.
    fn must_give_way(&self, member: &MemberContext<'s>, condition: &Condition) -> bool {
        let (input, address) = (self.input, &member.address);
        let Some(operation) = self.next_state.operations.get(address) else {
            return false;
        };
        let is_voter = input.is_manager(address) || member.group.role == Role::Stateful;
        let is_lasting = match condition {
            Condition::AnotherDisrupted { address: other } if is_voter => {
                let is_ending = self
                    .operation(other)
                    .is_some_and(|other| matches!(other.phase, Phase::Join | Phase::Undo))
                    && input.spec.managers().contains(other)
                    && input.observed.is_healthy(other);
                !is_ending && input.member(other).check_nodes_known().is_ok()
            }
            Condition::PromotedByHand { .. } => is_voter,
            // The stop is committed first.
            Condition::ServiceHarmed(_) => input.state.guard.stopped.is_some(),
            Condition::WouldLoseQuorum { .. }
            | Condition::ServiceQuorum { .. }
            | Condition::NeedsOutage
            | Condition::RolloutStuck { .. }
            | Condition::DataAtRisk { .. } => true,
            Condition::ServiceWouldEnd { .. } => operation.is_update(),
            Condition::ServiceBudget { .. } => {
                operation.is_update()
                    && operation.availability.is_none()
                    && member
                        .observed
                        .live()
                        .all(|machine| self.check_deregistered(machine).is_ok())
                    && !self
                        .wave
                        .iter()
                        .any(|node| node.address.as_ref() == Some(address))
            }
            _ => false,
        };
        if !is_lasting {
            return false;
        }
        if self.pending_machine(member).is_some() {
            // It has come back, and no request to terminate it can arrive any more.
            return !input.reconcile_state.may_be_terminated(address)
                && input
                    .healthy_left(address, input.policy.settle_time)
                    .is_zero();
        }
        let serves = if is_voter {
            input.observed.is_healthy(address)
        } else {
            member.ready_node().is_some()
        };
        serves
            && (matches!(operation.phase, Phase::Drain | Phase::Demote)
                || (!input.spec.contains(address) && input.is_stable(address)))
    }

    /// Takes back the drain of a member. Its operation ends once none of its requests can arrive late.
    pub(crate) fn undo(&mut self, member: &MemberContext<'s>) -> StepResult {
        for node in member.observed.nodes.iter() {
            if self.restore_availability(&member.address, node)?.is_sent() {
                return Ok(());
            }
        }
        self.input.check_settled(member)?;
        if let Some(machine) = member
            .observed
            .newest()
            .filter(|_| self.input.observed.is_healthy(&member.address))
        {
            self.check_registered(member, machine)?;
        }
        if self.next_state.operations.contains_key(&member.address) {
            self.end(&member.address);
        }
        Ok(())
    }

    /// Gives a node the availability that it had before its operation paused or drained it.
    pub(crate) fn restore_availability(
        &mut self,
        address: &Address,
        node: &'s Node,
    ) -> StepResult<Progress> {
        let input = self.input;
        let former = self
            .operation(address)
            .and_then(|operation| operation.availability);
        if former.is_none_or(|former| former == node.availability) {
            return Ok(Progress::Done);
        }
        if input.state.guard.moving && node.availability == Availability::Pause {
            self.staying.insert(&node.id);
            // On an active node, Docker would stop the task that the service's temporary constraint
            // excludes.
            let leaving = input
                .services()?
                .iter()
                .find(|health| health.service.is_leaving(&node.id));
            refuse(leaving.map(|health| Condition::RestoringService {
                service: health.service.name.clone(),
            }))?;
        }
        self.lift_restriction(address, node, "restore its availability")
            .map(Progress::sent)
    }

    /// Ends the operation of a member that has failed too often, and returns that condition.
    pub(crate) fn give_up_after_failures(&mut self, address: &Address) -> StepResult {
        self.check_failures(address)
            .inspect_err(|_| self.give_up(address))
    }

    /// Ends an operation that cannot continue without an operator, after it has taken back the drain
    /// of a node that can return.
    pub(crate) fn give_up(&mut self, address: &Address) {
        let member = self.input.member(address);
        let is_gone =
            self.input.inventory.complete && !member.has_volume() && !member.observed.has_machine();
        for node in member.observed.nodes.iter() {
            if is_gone || self.has_step(address) {
                break;
            }
            if let Err(condition) = self.restore_availability(address, node) {
                return self.wait(Some(address), condition);
            }
        }
        self.end(address);
    }
}
