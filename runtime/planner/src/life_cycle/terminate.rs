//! Phase `Terminate`, and the machines that Kit replaces without a reboot.

use kit_model::{
    BootReport, Condition, HostProblem, Machine, NewNodeReason, Node, Operation, OperationKind,
    Phase, Role, Volume,
};

use crate::builder::PlanBuilder;
use crate::facts::Facts;
use crate::facts::member::MemberContext;
use crate::gate::{Cause, Disruption, Harm, Permit};
use crate::life_cycle::create::count_failure;
use crate::life_cycle::drain::drain_nodes;
use crate::life_cycle::start::{is_in_setup, start_left};
use crate::life_cycle::volume::{had_volume, is_rejoining, replace_lost_state};
use crate::observation::members::NodeHealth;
use crate::step::{Progress, Refusal, StepResult};

/// Terminates a machine in the member's open operation.
pub(crate) fn end_machine<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    machine: &'s Machine,
    cause: Cause,
    why: &str,
) -> StepResult {
    match plan
        .gate()
        .admit(Disruption::new(Harm::Terminate, cause, member).of_machine(machine))
    {
        // Its node has come back.
        Err(Refusal {
            condition: Condition::Draining { .. },
            ..
        }) => drain_nodes(plan, member, machine, cause).map(drop),
        permit => terminate(plan, permit?, why),
    }
}

/// Terminates the member's machine in a new operation, which then creates the next one.
pub(super) fn replace<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    cause: Cause,
    kind: OperationKind,
    why: &str,
) -> StepResult {
    let permit = plan
        .gate()
        .admit(Disruption::new(Harm::Terminate, cause, member))?;
    let revision = match kind {
        OperationKind::Update | OperationKind::Create => &plan.facts.spec.revision,
        OperationKind::Repair | OperationKind::Remove => {
            plan.repair_revision(member.group, &member.address, member.observed.newest())
        }
    };
    plan.restart(&member.address, kind, revision)?;
    terminate(plan, permit, why)
}

/// Replaces a worker that the provider will end within minutes, as soon as its tasks have moved.
pub(super) fn replace_ending<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    machine: &'s Machine,
) -> StepResult {
    plan.start_repair(&member.address)?;
    if drain_nodes(plan, member, machine, Cause::Decided)?.is_sent() {
        return Ok(());
    }
    plan.gate().check_deregistered(machine)?;
    end_machine(
        plan,
        member,
        machine,
        Cause::Decided,
        "the provider will end it",
    )
}

/// Replaces a machine without a ready node, if neither time nor a reboot would help.
pub(super) fn replace_broken<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: Option<&Operation>,
    machine: &'s Machine,
) -> StepResult<Progress> {
    let (facts, address) = (plan.facts, &member.address);
    if facts.state.guard.kept.contains_key(&machine.id) {
        plan.gate().check_disk(member, machine)?;
    }
    let creation =
        operation.filter(|operation| operation.generation == machine.ownership.generation);
    let has_correction = plan.is_outdated(member) && plan.stopped_update(member.group).is_none();
    let result = if let Some(loss) = lost_state(
        plan,
        member,
        operation,
        machine,
        member.observed.node_of(machine),
    ) {
        // The image may be the reason as well as the Swarm state. So Kit tries another image before a
        // person must decide about the state.
        const WHY: &str = "Docker fails at every start";
        let docker_fails = matches!(
            facts.reconcile_state.boot_report(address),
            Some(BootReport::DockerFails(_))
        );
        match creation {
            Some(update) if docker_fails && update.is_update() => {
                count_failure(plan, member, update, WHY)
            }
            _ if docker_fails && has_correction && plan.gate().check_failures(address).is_ok() => {
                replace(plan, member, Cause::Broken, OperationKind::Update, WHY)
            }
            _ => replace_lost_state(plan, member, loss),
        }
    } else if let Some(creation) = creation
        && creation.revision != facts.spec.revision
        && has_correction
        && matches!(
            facts.inventory.problems.get(&machine.id),
            Some(HostProblem::BootFailed(_))
        )
    {
        replace(
            plan,
            member,
            Cause::Broken,
            creation.kind,
            "its boot fails, and its configuration has changed",
        )
    } else if member.node_health() == NodeHealth::Down
        && plan.is_ordered(member)
        && operation.is_none_or(|operation| operation.phase == Phase::Rebooted)
        && !matches!(
            plan.gate().check_disk(member, machine),
            Err(Refusal {
                condition: Condition::DataKept { .. },
                ..
            })
        )
    {
        replace(
            plan,
            member,
            Cause::Down,
            OperationKind::Repair,
            &plan.update_reason(member, machine),
        )
    } else {
        return Ok(Progress::Done);
    };
    result.map(Progress::sent)
}

/// Returns the reason why the machine cannot return as the node on its volume, if one is known.
fn lost_state<'s>(
    plan: &PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: Option<&Operation>,
    machine: &Machine,
    node: Option<&Node>,
) -> Option<Condition> {
    let is_old_state = member.has_volume() && !is_rejoining(plan, member, operation, machine);
    // Only the volumes of managers are tagged. A worker without Swarm state joins without an
    // approval.
    let is_formed = is_old_state && member.observed.volume().is_some_and(|volume| volume.formed);
    let has_no_node =
        is_old_state && member.group.role != Role::Stateful && member.observed.nodes.is_empty();
    let (why, keeps_disk) = match plan.facts.reconcile_state.boot_report(&member.address) {
        Some(BootReport::Refused(why)) => (why.clone(), false),
        Some(BootReport::NewNode(reason))
            if is_formed || (is_old_state && *reason != NewNodeReason::NoState) =>
        {
            (reason.to_string(), true)
        }
        Some(BootReport::DockerFails(why)) if is_formed || has_no_node => {
            (format!("Docker fails at every start: {why}"), true)
        }
        _ if has_no_node
            && (is_formed || has_lost_node(plan.facts, member, operation, machine)) =>
        {
            (NewNodeReason::NodeRemoved.to_string(), true)
        }
        _ => return None,
    };
    Some(Condition::NewNode {
        node: node.map(|node| node.id.clone()),
        why,
        keeps_disk,
    })
}

/// True if a worker without a node had one on this volume, and does not join again by itself.
fn has_lost_node<'s>(
    facts: &'s Facts<'s>,
    member: &MemberContext<'s>,
    operation: Option<&Operation>,
    machine: &Machine,
) -> bool {
    let is_used = |volume: &Volume| volume.ownership.generation < machine.ownership.generation;
    let is_late =
        start_left(facts, member, machine).is_zero() && !is_in_setup(facts, member, machine);
    let had_joined = facts
        .reconcile_state
        .was_healthy_with(&member.address, &machine.id);
    // A machine can join only once, and only during its operation.
    let cannot_join = operation.is_none()
        || had_joined
        || (is_late && member.observed.volume().is_some_and(is_used));
    cannot_join && had_volume(facts, member) && !facts.state.failures.contains_key(&member.address)
}

/// Records a machine as pending termination in the open operation, and requests that.
pub(crate) fn terminate<'s>(
    plan: &mut PlanBuilder<'s>,
    permit: Permit<'_, 's>,
    why: &str,
) -> StepResult {
    let (member, machine) = (permit.member, permit.target_machine());
    if let Some(node) = member.anonymous_node(machine) {
        return plan.record_node(&member.address, node);
    }
    if plan
        .next_state
        .is_pending_termination(&machine.id, &machine.ownership)
    {
        return plan.request_termination(permit, why);
    }
    plan.decide_termination(permit)?;
    end_machine(plan, member, machine, Cause::Decided, why)
}
