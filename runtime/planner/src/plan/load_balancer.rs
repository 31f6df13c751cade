//! Targets of load balancers. A machine is registered once it is healthy, and deregistered before a
//! planned termination.
//!
//! The load balancer's own health checks handle machines that fail. Each wait has a limit, and no
//! repair waits.

use std::time::Duration;

use kit_model::{
    Action, Address, Condition, LoadBalancer, Machine, MachineId, MachineState, OperationKind,
    Phase, TargetState,
};

use crate::plan::life_cycle::is_former;
use crate::plan::{MemberContext, Planner, StepResult};

/// Maximum time for a deregistration, from the start of the operation.
const DEREGISTER_TIMEOUT: Duration = Duration::from_mins(3);

/// Maximum time for the first health checks of a target. A Network Load Balancer takes minutes to
/// register one.
const REGISTER_TIMEOUT: Duration = Duration::from_mins(5);

/// Number of machines in one request.
const MAX_TARGETS: usize = 200;

impl<'s> Planner<'s> {
    /// Registers and deregisters machines of the cluster. Other targets are unmanaged, and stay.
    pub(crate) fn update_targets(&mut self) {
        let balancers = self.input.inventory.load_balancers.iter();
        for (address, balancer) in balancers.filter(|(_, balancer)| balancer.error.is_none()) {
            let result = self.update_targets_of(address, balancer);
            self.report(address, result);
        }
    }

    fn update_targets_of(&mut self, address: &Address, balancer: &LoadBalancer) -> StepResult {
        let input = self.input;
        let is_wanted = |machine: &Machine| {
            input.spec.is_target_of(&machine.ownership.address, address)
                && !self.is_leaving(machine)
        };
        let select = |is_due: &dyn Fn(&Machine) -> bool| -> Vec<MachineId> {
            input
                .inventory
                .machines
                .iter()
                .filter(|machine| is_due(machine))
                .take(MAX_TARGETS)
                .map(|machine| machine.id.clone())
                .collect()
        };
        let leaving = select(&|machine| {
            !is_wanted(machine)
                && balancer
                    .targets
                    .get(&machine.id)
                    .is_some_and(|state| *state != TargetState::Draining)
        });
        let new = select(&|machine| {
            is_wanted(machine)
                && !balancer.is_registered(&machine.id)
                && self.is_ready_target(machine)
        });
        let load_balancer = balancer.id.clone();
        // Deregistrations first: a load balancer with the maximum number of targets refuses new
        // ones.
        if !leaving.is_empty() {
            let action = Action::DeregisterTargets {
                load_balancer,
                machines: leaving,
            };
            self.add_step(address, action, "machines are leaving")
        } else if !new.is_empty() {
            self.add_step(
                address,
                Action::RegisterTargets {
                    load_balancer,
                    machines: new,
                },
                "machines are ready",
            )
        } else {
            Ok(())
        }
    }

    /// True if a machine may get connections. A successor does while the former machine of its slot
    /// still runs.
    fn is_ready_target(&self, machine: &Machine) -> bool {
        let (input, address) = (self.input, &machine.ownership.address);
        match input
            .spec
            .group_of(address)
            .filter(|_| address.slot().is_some())
        {
            Some(group) => input.observed.member(address).serves(machine, group.role),
            None => input.observed.is_healthy(address),
        }
    }

    /// True if a machine is terminated, or will be soon.
    pub(crate) fn is_leaving(&self, machine: &Machine) -> bool {
        let (input, state, address) = (self.input, &*self.next_state, &machine.ownership.address);
        let operation = state.operations.get(address);
        let phase = state
            .wave_of(address)
            .and_then(|wave| wave.phase_of_former(&machine.ownership));
        let is_surplus = || {
            let member = input.member(address);
            self.kept_machine(&member)
                .is_some_and(|survivor| survivor.id != machine.id)
        };
        matches!(
            machine.state,
            MachineState::ShuttingDown | MachineState::Terminated
        ) || matches!(phase, Some(Phase::Drain | Phase::Terminate))
            || (operation.is_some_and(|operation| operation.kind == OperationKind::Remove)
                && is_surplus())
            || self.input.inventory.ending.contains(&machine.id)
            || operation.is_some_and(|operation| {
                is_former(operation, machine) || operation.pending_termination.contains(&machine.id)
            })
    }

    /// Checks that no load balancer has connections to the machine of an open operation.
    pub(crate) fn check_deregistered(&self, machine: &Machine) -> StepResult {
        let (input, member) = (self.input, &machine.ownership.address);
        for (address, balancer) in &input.inventory.load_balancers {
            let is_target = match balancer.error {
                Some(_) => input.spec.is_target_of(member, address),
                None => balancer.targets.contains_key(&machine.id),
            };
            let left = input.operation_left(member, DEREGISTER_TIMEOUT);
            // No other manager could take the connections of the only one.
            if is_target && !left.is_zero() && !input.is_only_manager(member) {
                return Err(Condition::LeavingLoadBalancer {
                    load_balancer: address.clone(),
                    left,
                });
            }
        }
        Ok(())
    }

    /// Checks that the new machine of an update gets connections, before the next machine is
    /// deregistered.
    pub(crate) fn check_registered(
        &self,
        member: &MemberContext<'s>,
        machine: &Machine,
    ) -> StepResult {
        let input = self.input;
        for (address, balancer) in &input.inventory.load_balancers {
            let is_done = match balancer.targets.get(&machine.id) {
                Some(TargetState::Healthy) => true,
                // Without any healthy target, no service is deployed.
                Some(TargetState::Unhealthy) => balancer.healthy() == 0,
                _ => false,
            };
            let left = input.healthy_left(&member.address, REGISTER_TIMEOUT);
            if !is_done && !left.is_zero() && input.spec.is_target_of(&member.address, address) {
                return Err(Condition::JoiningLoadBalancer {
                    load_balancer: address.clone(),
                    left,
                });
            }
        }
        let node = member.observed.node_of(machine);
        node.map_or(Ok(()), |node| self.check_announced(member, node))
    }
}
