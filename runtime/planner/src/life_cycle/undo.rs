//! Phase `Undo`, and the other reactions to a refusal of the gate.
//!
//! An operation that must wait for long gives back what it holds: its drain, and the managers' turn.
//! So no two operations wait for each other.

use kit_model::{Address, Availability, Condition, Node, Phase, Role, Spec};

use crate::builder::PlanBuilder;
use crate::facts::member::{MemberContext, is_former};
use crate::gate::{Cause, Disruption, Harm};
use crate::life_cycle::demote::demote_worker;
use crate::life_cycle::load_balancer::check_registered;
use crate::life_cycle::reboot::reboot_now;
use crate::observation::node_settings::NO_TASKS;
use crate::step::{Progress, Refusal, StepResult};

/// Reacts to the refusal with which the step of a member has ended, and reports it.
pub(crate) fn finish_step<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    result: StepResult,
) {
    let result = result.or_else(|refusal| resolve(plan, member, refusal));
    plan.report(&member.address, result);
}

fn resolve<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    refusal: Refusal,
) -> StepResult {
    let (facts, address) = (plan.facts, &member.address);
    match &refusal.condition {
        Condition::DataKept { machine, owners } => {
            let machines = member
                .observed
                .machine(machine)
                .zip(facts.state.intent(address));
            if facts.spec.contains(address)
                && machines.is_some_and(|(machine, operation)| is_former(operation, machine))
            {
                // It has failed during its update, and a reboot may bring it back.
                reboot_now(plan, member)?;
                return Err(Condition::DataAtRisk {
                    owners: owners.clone(),
                }
                .into());
            }
            plan.state_mut().keep_machine(machine, owners);
            give_up(plan, address);
            Err(refusal)
        }
        condition if refusal.gives_way() && can_give_way(plan, member) => {
            let operation = plan.state_mut().operation(address)?;
            operation.pending_termination.clear();
            // Quorum recovery must know of a demotion that may still arrive.
            if operation.phase != Phase::Demote {
                operation.phase = Phase::Undo;
            }
            undo(plan, member)?;
            match condition {
                // It describes another member, which the next plan demotes.
                Condition::PromotedByHand { .. } => Ok(()),
                _ => Err(refusal),
            }
        }
        Condition::PromotedByHand { node } => Err(demote_worker(plan, node)?.into()),
        Condition::TransferringLeadership => {
            let cause = match plan.pending_machine(member) {
                Some(_) => Cause::Decided,
                None => Cause::Update,
            };
            match plan
                .gate()
                .admit(Disruption::new(Harm::HandOver, cause, member))
            {
                Ok(permit) => Err(plan.hand_over(permit)?.into()),
                Err(refusal) => resolve(plan, member, refusal),
            }
        }
        _ => Err(refusal),
    }
}

/// True if the member has an operation that it can take back, because it still serves.
fn can_give_way<'s>(plan: &PlanBuilder<'s>, member: &MemberContext<'s>) -> bool {
    let (facts, address) = (plan.facts, &member.address);
    let Some(operation) = plan.next_state.operations.get(address) else {
        return false;
    };
    let is_voter = facts.is_manager(address) || member.group.role == Role::Stateful;
    if plan.has_step(address) {
        return false;
    }
    if plan.pending_machine(member).is_some() {
        // It has come back, and no request to terminate it can arrive any more.
        return !facts.reconcile_state.may_be_terminated(address)
            && facts
                .healthy_left(address, facts.policy.settle_time)
                .is_zero();
    }
    let serves = if is_voter {
        facts.observed.is_healthy(address)
    } else {
        member.ready_node().is_some()
    };
    serves
        && (matches!(
            operation.phase,
            Phase::Surge | Phase::Drain | Phase::Demote | Phase::Evict
        ) || (!facts.spec.contains(address) && facts.is_stable(address)))
}

/// Takes back the drain of a member. Its operation ends once none of its requests can arrive late.
pub(crate) fn undo<'s>(plan: &mut PlanBuilder<'s>, member: &MemberContext<'s>) -> StepResult {
    for node in member.observed.nodes.iter() {
        if restore_availability(plan, &member.address, node)?.is_sent() {
            return Ok(());
        }
    }
    plan.facts.check_settled(member)?;
    if let Some(machine) = member
        .observed
        .newest()
        .filter(|_| plan.facts.observed.is_healthy(&member.address))
    {
        check_registered(plan, member, machine)?;
    }
    if plan.next_state.operations.contains_key(&member.address) {
        plan.end(&member.address);
    }
    Ok(())
}

/// Gives a node the availability that it had before its operation paused or drained it.
pub(super) fn restore_availability<'s>(
    plan: &mut PlanBuilder<'s>,
    address: &Address,
    node: &'s Node,
) -> StepResult<Progress> {
    let facts = plan.facts;
    // A new node lacks Kit's mark, so it would keep a restriction that the file no longer has.
    let restricts = |spec: &Spec| restricts(spec, address);
    if let Some(operation) = plan.next_state.operations.get(address)
        && operation
            .availability
            .is_some_and(|it| it != Availability::Active)
        && !node.is_recorded_as(address)
        && (!restricts(facts.spec) || node.availability == Availability::Active)
        && (restricts(facts.spec)
            || facts
                .specs
                .get(&operation.revision)
                .is_some_and(|it| restricts(it))
            || facts.last_good(address.group()).is_some_and(restricts))
    {
        plan.state_mut().operation(address)?.availability = Some(Availability::Active);
    }
    let former = plan
        .operation(address)
        .and_then(|operation| operation.availability);
    if former.is_none_or(|former| former == node.availability) || plan.next_state.is_held(address) {
        return Ok(Progress::Done);
    }
    plan.await_end_of_moves(node)?;
    plan.lift_restriction(address, node, "restore its availability")
        .map(Progress::sent)
}

/// Lets the next node of a member be active if the file had restricted the former one, and no
/// longer does. That cannot wait for the next node: another attempt has another revision, and the
/// former node with Kit's mark may be gone by then.
pub(super) fn forget_lifted_restriction<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
) -> StepResult {
    let (facts, address) = (plan.facts, &member.address);
    let Some(operation) = plan.next_state.operations.get(address) else {
        return Ok(());
    };
    let was_restricted = || match &member.observed.nodes[..] {
        [] => facts
            .specs
            .get(&operation.revision)
            .is_some_and(|spec| restricts(spec, address)),
        nodes => nodes.iter().any(|node| node.labels.contains_key(NO_TASKS)),
    };
    if matches!(
        operation.phase,
        Phase::Terminate | Phase::Create | Phase::Join
    ) && operation
        .availability
        .is_some_and(|it| it != Availability::Active)
        && !restricts(facts.spec, address)
        && was_restricted()
    {
        plan.state_mut().operation(address)?.availability = Some(Availability::Active);
    }
    Ok(())
}

/// True if the file drains or pauses the node of `address`.
fn restricts(spec: &Spec, address: &Address) -> bool {
    spec.group_of(address)
        .is_some_and(|it| it.availability_of(address) != Availability::Active)
}

/// Ends the operation of a member that has failed too often, and returns that condition.
pub(super) fn give_up_after_failures(plan: &mut PlanBuilder<'_>, address: &Address) -> StepResult {
    plan.gate()
        .check_failures(address)
        .inspect_err(|_| give_up(plan, address))
}

/// Ends an operation that cannot continue without an operator, after it has taken back the drain
/// of a node that can return.
pub(crate) fn give_up(plan: &mut PlanBuilder<'_>, address: &Address) {
    let member = plan.facts.member(address);
    let is_gone =
        plan.facts.inventory.complete && !member.has_volume() && !member.observed.has_machine();
    for node in member.observed.nodes.iter() {
        if is_gone || plan.has_step(address) {
            break;
        }
        if let Err(refusal) = restore_availability(plan, address, node) {
            return plan.wait(Some(address), refusal);
        }
    }
    plan.end(address);
}
