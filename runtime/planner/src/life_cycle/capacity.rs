//! Updates while the provider lacks capacity.
//!
//! A member has one IP address and one volume, so its successor cannot run next to the former
//! machine. Where a machine can be created stopped, phase `Surge` does that first. Elsewhere, a
//! member whose new type is sold out returns to its former type.

use std::sync::Arc;

use kit_model::{
    Action, Condition, ErrorClass, Machine, MachineRequest, Operation, OperationKind, RevisionId,
    StoppedUpdate, Token,
};

use crate::builder::PlanBuilder;
use crate::facts::Facts;
use crate::facts::member::MemberContext;
use crate::life_cycle::Cause;
use crate::life_cycle::create::reserved_ips;
use crate::life_cycle::drain::{update_machine, withdraw};
use crate::step::{Progress, Refusal, StepResult};

/// Number of refusals of one creation after which Kit tries another way.
pub(super) const REFUSALS: u32 = 2;

/// Number of refusals of the former type after which Kit tries the new one again. Their pauses add
/// up to minutes.
const REFUSALS_OF_FORMER_TYPE: u32 = 6;

/// Creates the stopped successor of a member, and then begins to drain `machine`.
pub(super) fn reserve_successor<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: &Operation,
    machine: &'s Machine,
) -> StepResult {
    let (facts, address) = (plan.facts, &member.address);
    let request = facts.request(&operation.revision, address, operation.generation);
    let is_wanted = operation.revision == *plan.update_revision(member)
        && facts.observed.is_healthy(address)
        && plan.gate().check_available(member).is_ok();
    let Some(request) = request.filter(|_| is_wanted) else {
        // Nothing is disrupted yet, and a late request leaves only an unfinished machine.
        plan.end(address);
        return Ok(());
    };
    let action = Action::ReserveMachine(Arc::new(MachineRequest {
        reserved_ips: reserved_ips(facts),
        ..request
    }));
    match facts.reconcile_state.retries.answer_to(address, &action) {
        // After these refusals, only the end of the former machine makes room.
        Some(Ok(()) | Err(ErrorClass::Quota | ErrorClass::Conflict)) => {
            withdraw(plan, member, machine, Cause::Update)?;
            update_machine(plan, member, machine)
        }
        _ => plan.add_step(
            address,
            action,
            format!("machine {} runs until its successor exists", machine.id),
        ),
    }
}

/// Returns whether the successor that `operation` has reserved is still the machine that the
/// revision `wanted` would create. None for an operation that reserves none.
pub(super) fn reservation_fits<'s>(
    facts: &'s Facts<'s>,
    member: &MemberContext<'s>,
    operation: &Operation,
    wanted: &RevisionId,
) -> Option<bool> {
    let address = &member.address;
    let machine_in = |revision| {
        let spec = facts.specs.get(revision)?;
        let ip = spec.members.get(address)?.ip;
        Some((
            spec.content_of(address),
            spec.machine_of(address),
            ip,
            spec.managers(),
        ))
    };
    let reserves = operation.is_update() && facts.inventory.creates_in_steps;
    reserves.then_some(machine_in(&operation.revision)? == machine_in(wanted)?)
}

/// Restarts a creation whose type is sold out: with the type of the last good revision instead
/// of the committed one, or the other way round. That stops the update, because each further
/// attempt would cost a healthy machine.
pub(super) fn try_other_type<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: &Operation,
) -> StepResult<Progress> {
    let (facts, address, group) = (plan.facts, &member.address, member.group);
    let (current, last_good) = (
        &facts.state.revision,
        facts.state.last_good.get(&group.name),
    );
    let is_sold_out = plan
        .stopped_update(group)
        .is_some_and(|stopped| stopped.is_sold_out);
    let (other, times) = match last_good {
        Some(last_good) if operation.revision == *current => (last_good, REFUSALS),
        _ if is_sold_out => (current, REFUSALS_OF_FORMER_TYPE),
        _ => return Ok(Progress::Done),
    };
    let token = Token::of_generation(&facts.state.uid, address, operation.generation);
    let refusal =
        facts
            .reconcile_state
            .retries
            .refusal(address, &token, ErrorClass::Capacity, times);
    let type_in = |revision: &RevisionId| {
        facts
            .specs
            .get(revision)?
            .machine_of(address)?
            .properties
            .get("type")
    };
    let has_other_type =
        || type_in(other).is_some() && type_in(other) != type_in(&operation.revision);
    let Some(why) = refusal.filter(|_| has_other_type() && facts.creation_left(address).is_zero())
    else {
        return Ok(Progress::Done);
    };
    match plan.restart(address, OperationKind::Repair, other) {
        Err(Refusal {
            condition: Condition::TooManyOperations,
            ..
        }) => return Ok(Progress::Done),
        result => result?,
    }
    let stopped = StoppedUpdate {
        revision: current.clone(),
        because: address.clone(),
        why: why.to_owned(),
        is_sold_out: true,
    };
    plan.state_mut().record_stop(&group.name, stopped);
    Ok(Progress::Sent)
}
