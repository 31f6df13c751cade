//! Phase `Drain`: connections and tasks leave a machine before it is terminated.
//!
//! Docker stops a task of a drained node before it starts the next one. A service with
//! [`kit_model::ORDER_LABEL`] leaves the node before that, in an order that lost no request with
//! Docker Engine 28.5:
//!
//! 1. The node is paused.
//! 2. The service gets a constraint against the node, and the update order `start-first`.
//! 3. Once it runs elsewhere, the node is drained.
//! 4. The service gets its own settings back. If the node stays, that comes before the node is
//!    active again, and after Docker has stopped the successors that have not started.
//!
//! A label of the service records step 2, so that any leader continues.

use kit_model::{
    Action, Availability, Condition, Machine, Node, NodeId, ServiceChange, SwarmService,
};

use crate::builder::PlanBuilder;
use crate::facts::member::MemberContext;
use crate::gate::{Cause, Disruption, Harm, ServiceEdit};
use crate::life_cycle::pin::pin_movable_services;
use crate::life_cycle::tasks::{check_tasks_moved, stop_disruptions};
use crate::life_cycle::terminate::end_machine;
use crate::reconcile_state::timers::Timer;
use crate::scheduling::budget::ServiceHealth;
use crate::scheduling::placement::has_place;
use crate::step::{Progress, StepResult};

/// Begins this phase, in which `machine` gets no new connections.
pub(crate) fn withdraw<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    machine: &'s Machine,
    cause: Cause,
) -> StepResult {
    let disruption = Disruption::new(Harm::Withdraw, cause, member).of_machine(machine);
    plan.withdraw(plan.gate().admit(disruption)?)
}

/// Drains the former machine of an update, and then terminates it.
pub(super) fn update_machine<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    machine: &'s Machine,
) -> StepResult {
    if vacate(plan, member, machine, Cause::Update)?.is_sent() {
        return Ok(());
    }
    if let Some(node) = member
        .ready_node()
        .filter(|_| plan.facts.is_only_manager(&member.address))
    {
        // Docker schedules its tasks again when it is back.
        pin_movable_services(plan, &member.address, node)?;
    }
    end_machine(
        plan,
        member,
        machine,
        Cause::Update,
        &plan.update_reason(member, machine),
    )
}

/// Done once no load balancer uses `machine`, and its tasks run elsewhere.
pub(crate) fn vacate<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    machine: &'s Machine,
    cause: Cause,
) -> StepResult<Progress> {
    if empty_machine(plan, member, machine, cause)?.is_sent() {
        return Ok(Progress::Sent);
    }
    let returns = plan.facts.spec.contains(&member.address);
    // Kit does not answer for the tasks of a removed node that a person has drained.
    if returns
        || plan
            .operation(&member.address)
            .is_some_and(|operation| operation.availability.is_some())
    {
        for node in plan.facts.nodes_to_drain(member, machine)? {
            check_tasks_moved(plan, &member.address, node, member.group, returns)?;
        }
    }
    Ok(Progress::Done)
}

/// Done once no load balancer uses `machine`, and its tasks have stopped.
pub(super) fn empty_machine<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    machine: &'s Machine,
    cause: Cause,
) -> StepResult<Progress> {
    // The gate may have closed since the drain began.
    drop(
        plan.gate()
            .admit(Disruption::new(Harm::Drain, cause, member).of_machine(machine))?,
    );
    plan.gate().check_deregistered(machine)?;
    drain_nodes(plan, member, machine, cause)
}

/// Done once the nodes of `machine` pass `Facts::check_empty`.
pub(super) fn drain_nodes<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    machine: &'s Machine,
    cause: Cause,
) -> StepResult<Progress> {
    let address = &member.address;
    for node in plan.facts.nodes_to_drain(member, machine)? {
        if node.availability == Availability::Drain {
            plan.facts.check_empty(node, member.group)?;
            continue;
        }
        let permit = plan.gate().admit(
            Disruption::new(Harm::Drain, cause, member)
                .of_machine(machine)
                .of_node(node),
        )?;
        let prepare = |plan: &mut PlanBuilder<'s>| {
            if cause != Cause::Decided
                && let Some(pause) = pause_for_moves(plan, member, node)?
            {
                return Ok(pause);
            }
            if member.has_volume() {
                pin_movable_services(plan, address, node)?;
            }
            let why = plan.facts.words(
                "moving its tasks to other nodes before its machine ends",
                "moving its tasks to other nodes before Docker stops",
            );
            Ok((Availability::Drain, why.to_owned()))
        };
        return plan.restrict(permit, prepare).map(Progress::sent);
    }
    Ok(Progress::Done)
}

/// Moves the services that start first off a node. Returns the pause that must come before that,
/// with its reason, and `None` once no such service is left.
pub(super) fn pause_for_moves<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    node: &Node,
) -> StepResult<Option<(Availability, String)>> {
    let (facts, address, group) = (plan.facts, &member.address, member.group);
    let index = facts.service_index()?;
    let mut services = index.on(node).filter(|_| facts.state.guard.moving);
    if let Some(health) = services.find(|health| health.may_arrive_on(&node.id)) {
        return Err(health.over_budget().into());
    }
    let moving: Vec<&ServiceHealth<'_>> = index
        .on(node)
        .filter(|health| health.must_leave(&node.id))
        // The file may close the last other node during the move.
        .filter(|health| {
            health.destinations().next().is_some()
                || has_place(health.service, facts.swarm, facts.spec)
        })
        // With `--allow-outage`, a task whose successor has no room stops first.
        .filter(|health| !(facts.state.guard.may_end && health.is_move_out_of_room()))
        .collect();
    let Some(first) = moving.first() else {
        return Ok(None);
    };
    if node.availability == Availability::Active {
        let why = format!(
            "service {} starts on another node first",
            first.service.name
        );
        return Ok(Some((Availability::Pause, why)));
    }
    plan.state_mut().guard.moving = true;
    for service in moving
        .iter()
        .map(|health| health.service)
        .filter(|service| !service.is_leaving(&node.id))
    {
        let change = ServiceChange::LeaveNode(node.id.clone());
        let why = format!("it leaves {address} before the drain");
        edit_service(plan, ServiceEdit::Move, service, change, &why);
    }
    // The gate or a failure may have delayed the move for longer than it may take.
    let begins = |health: &&ServiceHealth<'_>| plan.has_step(&health.service.address());
    let left = match moving.iter().any(begins) {
        true => group.service_timeout,
        false => facts.left(Timer::Paused, node.id.as_str(), group.service_timeout),
    };
    if left.is_zero() {
        return Err(stop_disruptions(plan, address, first.failed_move()).into());
    }
    Err(Condition::MovingTasks {
        service: first.service.name.clone(),
        left,
    }
    .into())
}

/// Changes a service if the gate allows that now. Otherwise a later plan asks again.
pub(super) fn edit_service<'s>(
    plan: &mut PlanBuilder<'s>,
    edit: ServiceEdit,
    service: &'s SwarmService,
    change: ServiceChange,
    why: &str,
) {
    if let Ok(permit) = plan.gate().admit_edit(edit, service) {
        plan.change_service(permit, change, why);
    }
}

/// Gives each service its own settings back once it no longer leaves a node.
pub(crate) fn restore_services(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    if !facts.state.guard.moving {
        return;
    }
    let Ok(services) = facts.services() else {
        return;
    };
    let opens_nodes = plan.steps.iter().any(|step| {
        matches!(
            step.action,
            Action::SetAvailability {
                availability: Availability::Active,
                ..
            } | Action::SetLabels { .. }
        )
    });
    let mut is_restored = true;
    for service in services.iter().map(|health| health.service) {
        let Some(nodes) = &service.leaving else {
            continue;
        };
        is_restored = false;
        if nodes.iter().any(|node| waits_for_move(plan, node)) {
            continue;
        }
        // After a drain, only the successor can run.
        let is_drained = |node: &NodeId| {
            let node = facts.swarm.node(node);
            node.is_none_or(|node| node.availability == Availability::Drain)
        };
        let change = match nodes.iter().all(is_drained) {
            true => Some(ServiceChange::Restore),
            // A successor without a node would get one just before the service is restored.
            false if service.has_successor() && opens_nodes => None,
            false => service.end_of_move(),
        };
        if let Some(change) = change {
            edit_service(
                plan,
                ServiceEdit::Correct,
                service,
                change,
                "Kit no longer moves its tasks",
            );
        }
    }
    let is_changing = plan
        .steps
        .iter()
        .any(|step| matches!(step.action, Action::ChangeService { .. }));
    let is_waiting = plan
        .blocked
        .iter()
        .any(|blocked| matches!(blocked.reason, Condition::MovingTasks { .. }));
    if is_restored && !is_changing && !is_waiting && facts.settle_left().is_zero() {
        plan.state_mut().guard.moving = false;
    }
}

/// True if an open operation has paused this node, and still wants to drain it.
fn waits_for_move(plan: &PlanBuilder<'_>, id: &NodeId) -> bool {
    let Some(node) = plan.facts.swarm.node(id) else {
        return false;
    };
    node.availability == Availability::Pause
        && !plan.staying.contains(id)
        && node
            .address
            .as_ref()
            .is_some_and(|address| plan.facts.state.intent(address).is_some())
}
