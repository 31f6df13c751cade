//! Targets of load balancers. A machine is registered once it is healthy, and deregistered before a
//! planned termination.
//!
//! The load balancer's own health checks handle machines that fail. Each wait has a limit, and no
//! repair waits.

use std::time::Duration;

use kit_model::{Action, Address, Condition, LoadBalancer, Machine, MachineId, TargetState};

use crate::builder::PlanBuilder;
use crate::facts::Facts;
use crate::facts::member::MemberContext;
use crate::life_cycle::traffic::check_announced;
use crate::step::StepResult;

/// Maximum time for the first health checks of a target. A Network Load Balancer takes minutes to
/// register one.
const REGISTER_TIMEOUT: Duration = Duration::from_mins(5);

/// Number of machines in one request.
const MAX_TARGETS: usize = 200;

/// Registers and deregisters machines of the cluster. Other targets are unmanaged, and stay.
pub(crate) fn update_targets(plan: &mut PlanBuilder<'_>) {
    let balancers = plan.facts.inventory.load_balancers.iter();
    for (address, balancer) in balancers.filter(|(_, balancer)| balancer.error.is_none()) {
        let result = update_targets_of(plan, address, balancer);
        plan.report(address, result);
    }
}

fn update_targets_of(
    plan: &mut PlanBuilder<'_>,
    address: &Address,
    balancer: &LoadBalancer,
) -> StepResult {
    let facts = plan.facts;
    let is_wanted = |machine: &Machine| {
        let member = &machine.ownership.address;
        // A removed machine serves until the gate lets it go, which may wait for its successors.
        let was_target = || {
            balancer.is_registered(&machine.id)
                || facts
                    .last_good(member.group())
                    .is_some_and(|former| former.is_target_of(member, address))
        };
        (facts.spec.is_target_of(member, address) || (!facts.spec.contains(member) && was_target()))
            && !plan.is_leaving(machine)
    };
    let select = |is_due: &dyn Fn(&Machine) -> bool| -> Vec<MachineId> {
        facts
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
            && is_ready_target(facts, machine)
    });
    let load_balancer = balancer.id.clone();
    // Deregistrations first: a load balancer with the maximum number of targets refuses new
    // ones.
    if !leaving.is_empty() {
        let action = Action::DeregisterTargets {
            load_balancer,
            machines: leaving,
        };
        plan.add_step(address, action, "machines are leaving")
    } else if !new.is_empty() {
        plan.add_step(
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
fn is_ready_target<'s>(facts: &'s Facts<'s>, machine: &Machine) -> bool {
    let address = &machine.ownership.address;
    match facts
        .spec
        .group_of(address)
        .filter(|_| address.slot().is_some())
    {
        Some(group) => facts.observed.member(address).serves(machine, group.role),
        None => facts.observed.is_healthy(address),
    }
}

/// Checks that the new machine of an update gets connections, before the next machine is
/// deregistered.
pub(super) fn check_registered<'s>(
    plan: &PlanBuilder<'s>,
    member: &MemberContext<'s>,
    machine: &Machine,
) -> StepResult {
    let facts = plan.facts;
    for (address, balancer) in &facts.inventory.load_balancers {
        let is_done = match balancer.targets.get(&machine.id) {
            Some(TargetState::Healthy) => true,
            // Without any healthy target, no service is deployed.
            Some(TargetState::Unhealthy) => balancer.healthy() == 0,
            _ => false,
        };
        let left = facts.healthy_left(&member.address, REGISTER_TIMEOUT);
        if !is_done && !left.is_zero() && facts.spec.is_target_of(&member.address, address) {
            return Err(Condition::JoiningLoadBalancer {
                load_balancer: address.clone(),
                left,
            }
            .into());
        }
    }
    let node = member.observed.node_of(machine);
    node.map_or(Ok(()), |node| check_announced(plan, member, node))
}
