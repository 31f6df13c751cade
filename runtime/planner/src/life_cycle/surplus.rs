//! A member or slot with several machines outside of a wave: after a wave was cancelled, or a
//! creation arrived late. One of them stays.

use kit_model::{
    Action, Condition, Machine, MachineState, OperationKind, Phase, Role, UnfinishedMachine,
};

use crate::builder::{PlanBuilder, RESERVED_OPERATIONS};
use crate::facts::member::MemberContext;
use crate::gate::{Cause, Disruption, Harm};
use crate::life_cycle::drain::{vacate, withdraw};
use crate::life_cycle::start::{start_condition, start_left};
use crate::life_cycle::terminate::{end_machine, terminate};
use crate::life_cycle::undo::{restore_availability, undo};
use crate::repair;
use crate::step::StepResult;

/// Removes one of the machines of a member or slot.
pub(super) fn remove_surplus<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
) -> StepResult {
    member.check_machines_known()?;
    plan.facts.check_listing()?;
    let Some(survivor) = plan.kept_machine(member) else {
        return Ok(());
    };
    let others = || {
        member
            .observed
            .live()
            .filter(|machine| machine.id != survivor.id)
    };
    let Some(surplus) = others().find(|machine| machine.state != MachineState::ShuttingDown) else {
        return Ok(others().try_for_each(repair::check_running)?);
    };
    if member.member.is_none() {
        return remove_surplus_of_slot(plan, member, survivor, surplus);
    }
    let machines = member
        .observed
        .live()
        .map(|machine| machine.id.clone())
        .collect();
    plan.wait(Some(&member.address), Condition::TwoMachines { machines });
    if member.address == *plan.facts.me {
        return Ok(());
    }
    let permit = plan
        .gate()
        .admit(Disruption::new(Harm::Terminate, Cause::Broken, member).of_machine(surplus))?;
    plan.start_repair(&member.address)?;
    terminate(
        plan,
        permit,
        &format!("machine {} replaced it", survivor.id),
    )
}

/// Discards the unfinished machines of members without an operation. An operation finishes its
/// own one, and its creation discards the others.
pub(crate) fn discard_unfinished_machines(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    for machine in &facts.inventory.unfinished {
        let address = &machine.address;
        let is_idle = facts.state.intent(address).is_none()
            && plan.operation(address).is_none()
            && !plan.has_step(address);
        if is_idle {
            // No member waits for this, so a pause between two attempts is no condition.
            let _ = discard(plan, machine);
        }
    }
}

pub(crate) fn discard(plan: &mut PlanBuilder<'_>, machine: &UnfinishedMachine) -> StepResult {
    let action = Action::DiscardMachine {
        machine: machine.id.clone(),
    };
    let why = format!("machine {} never started, and is not needed", machine.id);
    plan.add_step(&machine.address, action, why)
}

/// Removes a machine of a slot. Its node is drained like that of an update.
fn remove_surplus_of_slot<'s>(
    plan: &mut PlanBuilder<'s>,
    slot: &MemberContext<'s>,
    survivor: &Machine,
    surplus: &'s Machine,
) -> StepResult {
    let (facts, address) = (plan.facts, &slot.address);
    slot.check_nodes_known()?;
    let operation = facts.state.intent(address);
    let node = slot.observed.node_of(surplus);
    let is_awaited =
        operation.is_some_and(|operation| operation.generation == surplus.ownership.generation);
    if is_awaited && node.is_none() && !start_left(facts, slot, surplus).is_zero() {
        return Err(start_condition(facts, slot, surplus).into());
    }
    if facts
        .state
        .operations
        .get(address)
        .is_some_and(|operation| operation.phase == Phase::Undo)
    {
        return undo(plan, slot);
    }
    // The choice changes with a rollback, and when a node fails.
    if let Some(node) = slot.observed.node_of(survivor)
        && restore_availability(plan, address, node)?.is_sent()
    {
        return Ok(());
    }
    if node.is_some() && !slot.observed.serves(surplus, Role::Worker) {
        facts.check_election()?;
    }
    if plan
        .next_state
        .operations
        .get(address)
        .is_none_or(|operation| operation.kind == OperationKind::Repair)
    {
        if operation.is_none() {
            plan.begin(
                plan.gate().admit(
                    Disruption::new(Harm::Begin, Cause::Removal, slot).of_machine(surplus),
                )?,
            )?;
        }
        let revision = plan.repair_revision(slot.group, address, None);
        plan.state_mut().start(
            address,
            OperationKind::Remove,
            revision,
            RESERVED_OPERATIONS,
        )?;
    }
    withdraw(plan, slot, surplus, Cause::Removal)?;
    if vacate(plan, slot, surplus, Cause::Removal)?.is_sent() {
        return Ok(());
    }
    end_machine(
        plan,
        slot,
        surplus,
        Cause::Removal,
        &format!(
            "machine {} is not needed, because {} stays",
            surplus.id, survivor.id
        ),
    )
}
