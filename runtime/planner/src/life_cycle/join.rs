//! Phase `Join`: from a machine that exists to a ready node, and the end of the operation.

use kit_model::{
    Action, Address, Approval, Availability, Condition, Machine, MachineState, Node, NodeState,
    Operation, OperationKind, Spec, Workload,
};

use crate::builder::PlanBuilder;
use crate::facts::Facts;
use crate::facts::member::MemberContext;
use crate::gate::Cause;
use crate::life_cycle::create::count_failure;
use crate::life_cycle::data_volume::attach_data_volume;
use crate::life_cycle::demote::mark_formed;
use crate::life_cycle::ensemble::has_failed_lastingly;
use crate::life_cycle::load_balancer::check_registered;
use crate::life_cycle::maintenance::{check_maintenance_is_over, maintenance_failure};
use crate::life_cycle::node_settings::change_node;
use crate::life_cycle::start::{
    start_condition, start_left, start_timed_out, uncorrected_health_failure, why_not_joined,
};
use crate::life_cycle::tasks::check_tasks_returned;
use crate::life_cycle::terminate::replace;
use crate::life_cycle::traffic::port_failure;
use crate::life_cycle::undo::restore_availability;
use crate::life_cycle::volume::replace_missing_volume;
use crate::life_cycle::wave::remove_ended_nodes;
use crate::repair::{self, RepairStep};
use crate::scheduling::budget::ServiceHealth;
use crate::step::{Progress, StepResult, wait_until};

/// Brings a machine to running, with its volumes attached and tagged.
pub(super) fn start_machine<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: Option<&Operation>,
    machine: &Machine,
) -> StepResult<Progress> {
    if let Some(operation) = operation
        && machine.state == MachineState::Pending
        && start_left(plan.facts, member, machine).is_zero()
    {
        return count_failure(
            plan,
            member,
            operation,
            &start_timed_out(plan.facts, member, "not started"),
        )
        .map(Progress::sent);
    }
    if machine.is_running() && member.has_volume() && member.observed.volume().is_none() {
        return replace_missing_volume(plan, member).map(Progress::sent);
    }
    if let RepairStep::Send(action, why) = repair::next_step(
        member.observed,
        None,
        member.has_volume(),
        plan.facts.inventory,
    )? {
        plan.start_repair(&member.address)?;
        return plan
            .add_step(&member.address, action, why)
            .map(Progress::sent);
    }
    match member.observed.node_of(machine) {
        Some(node) if member.is_manager() => mark_formed(plan, member, node),
        _ => attach_data_volume(plan, member, machine),
    }
}

/// Waits while the machine of an operation may still join. After that, counts a failure.
pub(super) fn wait_for_node<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: &Operation,
    machine: &Machine,
) -> StepResult {
    let starts = || start_condition(plan.facts, member, machine);
    wait_until(start_left(plan.facts, member, machine), |_| starts())?;
    let why = match member.ensemble_failure(machine) {
        None => why_not_joined(plan.facts, member, machine),
        Some(why) if operation.is_update() => {
            format!("its script `health` did not pass within `start_timeout`: {why}")
        }
        // Outside of an update, a member may need hours to copy its data.
        Some(why) if !plan.is_outdated(member) => {
            return Err(Condition::EnsembleMemberNotStarted { why }.into());
        }
        Some(_) if !has_failed_lastingly(plan.facts, member) => return Err(starts().into()),
        Some(_) => {
            let why = plan.update_reason(member, machine);
            return replace(plan, member, Cause::Down, operation.kind, &why);
        }
    };
    count_failure(plan, member, operation, &why)
}

/// Finishes the operation of a member after its node is ready: former nodes, published ports,
/// node settings, and the evidence that it is back.
pub(super) fn finish_operation<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: Option<&Operation>,
    machine: &Machine,
) -> StepResult {
    let facts = plan.facts;
    let address = &member.address;
    let node = member.observed.node_of(machine);
    check_maintenance_is_over(facts, member, machine)?;
    if let Some(node) = node
        && (remove_former_node(plan, member, node)?.is_sent()
            || await_ports(plan, member, operation, node)?.is_sent()
            || restore_availability(plan, address, node)?.is_sent()
            || change_node(plan, member, node)?.is_sent())
    {
        return Ok(());
    }
    let Some(operation) = operation else {
        // The approval was for an earlier loss.
        plan.state_mut()
            .approvals
            .remove(&Approval::ReplaceVolume(address.clone()));
        return Ok(());
    };
    if facts.state.wave_of(address).is_some() {
        // The wave checks all its slots together.
        return Ok(());
    }
    facts.check_settled(member)?;
    if member.member.is_none()
        && matches!(
            operation.kind,
            OperationKind::Remove | OperationKind::Update
        )
        && remove_ended_nodes(plan, member.group, |claimed| claimed == address)?.is_sent()
    {
        return Ok(());
    }
    // A new machine has Kit's engine labels. A node without them may be that of the former
    // machine, which is not reported as down yet.
    let may_be_former =
        operation.request_hash.is_some() && node.is_some_and(|node| !node.claims(address));
    // A promoted worker may have come back before its demotion took effect.
    let votes = member.is_manager() || member.observed.may_vote();
    let must_stabilize = match operation.kind {
        _ if may_be_former => true,
        OperationKind::Create => false,
        OperationKind::Update => !is_proven(facts, member, node),
        OperationKind::Repair | OperationKind::Remove => votes,
    };
    if must_stabilize {
        facts.check_stable(address)?;
    }
    if operation.is_update() {
        check_registered(plan, member, machine)?;
        let unhealthy = uncorrected_health_failure(facts, member, machine, &operation.revision)?;
        let failure = maintenance_failure(plan, member, operation, machine).or(unhealthy);
        check_tasks_returned(plan, member)?;
        // Only with the end of the operation, or the next plan would undo a `kitc resume`.
        if let Some(why) = failure {
            plan.state_mut().fail(address, &why);
            plan.state_mut().stop_update(&member.group.name, address);
        }
    }
    if facts.state.operations.contains_key(address) {
        plan.end(address);
    }
    plan.state_mut().use_approvals(address);
    Ok(())
}

/// True if the new machine of an update needs no time to prove itself. The Swarm has heard from
/// its node. For a manager, the leader's Raft messages also arrive, and its controller has
/// reported. Machines outside of the Swarm give no such evidence.
pub(super) fn is_proven<'s>(
    facts: &'s Facts<'s>,
    member: &MemberContext<'s>,
    node: Option<&Node>,
) -> bool {
    node.is_some_and(|node| match member.is_manager() {
        true => {
            facts.traffic_of(node).is_some()
                && facts.observed.is_healthy(&member.address)
                && !facts.reconcile_state.has_failed(&member.address)
        }
        false => !node.may_vote(),
    })
}

/// Keeps a node drained until the published ports answer on it. If they do not, its update stops,
/// and the member gets its last good configuration back.
fn await_ports<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: Option<&Operation>,
    node: &'s Node,
) -> StepResult<Progress> {
    let (facts, address) = (plan.facts, &member.address);
    let Some(operation) = operation.filter(|_| facts.state.wave_of(address).is_none()) else {
        return Ok(Progress::Done);
    };
    let is_drained = node.availability == Availability::Drain
        && operation.availability == Some(Availability::Active);
    let is_untried = operation.is_update()
        || (operation.kind == OperationKind::Repair && has_former(plan, member, operation));
    // Only an operator can replace the only manager again.
    if facts.spec.is_only_manager(address) || (!is_untried && !is_drained) {
        return Ok(Progress::Done);
    }
    let result = port_failure(facts, member, node);
    let waits = |health: &ServiceHealth<'_>| health.unplaced > 0 && health.service.fits(node);
    if result != Ok(None) && is_drained && facts.services().is_ok_and(|all| all.iter().any(waits)) {
        // A task has no other place.
        return restore_availability(plan, address, node);
    }
    let Some(why) = result? else {
        return Ok(Progress::Done);
    };
    if stop_at_silent_node(plan, member, operation, &why)?.is_sent() {
        return Ok(Progress::Sent);
    }
    match is_drained {
        true => Err(Condition::NotServing { why }.into()),
        false => Ok(Progress::Done),
    }
}

/// Stops an update whose new node does not serve. Replaces that node if another configuration
/// is known: a correction, or the last good one.
pub(super) fn stop_at_silent_node<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: &Operation,
    why: &str,
) -> StepResult<Progress> {
    let (address, group) = (&member.address, member.group);
    let is_stopped = plan.stopped_update(group).is_some();
    if plan.is_outdated(member) && (!is_stopped || plan.is_ordered(member)) {
        return replace(plan, member, Cause::Broken, OperationKind::Update, why)
            .map(Progress::sent);
    }
    let has_former = has_former(plan, member, operation);
    // A repair, too, can create the first machine of a new configuration.
    if !is_stopped && (operation.is_update() || has_former) {
        plan.state_mut().fail(address, why);
        plan.state_mut().stop_update(&group.name, address);
    }
    if !has_former {
        return Ok(Progress::Done);
    }
    replace(plan, member, Cause::Broken, OperationKind::Repair, why).map(Progress::sent)
}

/// True if the member can return to a last good configuration, and its machine has another one.
fn has_former<'s>(
    plan: &PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: &Operation,
) -> bool {
    let (address, group) = (&member.address, member.group);
    // Otherwise a repair would create the same machine again.
    let can_return = |former: &&Spec| {
        operation.is_update() || !plan.needs_new_data_volume(group, address, former)
    };
    let former = plan.facts.last_good(&group.name).filter(can_return);
    let former = former.and_then(|former| former.content_of(address));
    let own = member.observed.newest().map(|it| &it.ownership.content);
    former.is_some() && former != own
}

/// Removes the node of a former machine.
fn remove_former_node<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    own: &Node,
) -> StepResult<Progress> {
    let is_removable = |node: &&&Node| {
        node.id != own.id
            && node.manager.is_none()
            && (member.observed.is_gone(node) || plan.facts.has_ended(node))
    };
    let former = member.observed.nodes.iter().find(is_removable);
    // An incomplete listing may lack the machine that returns as this node.
    let Some(node) = former.filter(|_| plan.facts.inventory.complete) else {
        return Ok(Progress::Done);
    };
    plan.start_repair(&member.address)?;
    remove_gone_node(plan, &member.address, node).map(Progress::sent)
}

pub(super) fn remove_gone_node(
    plan: &mut PlanBuilder<'_>,
    address: &Address,
    node: &Node,
) -> StepResult {
    remove_node(
        plan,
        address,
        node,
        format!("node {} cannot come back", node.id),
    )
}

/// Removes a node from the Swarm. One that is still ready must be known to have ended.
pub(crate) fn remove_node(
    plan: &mut PlanBuilder<'_>,
    address: &Address,
    node: &Node,
    why: String,
) -> StepResult {
    if plan.facts.spec.has_volume(address) && plan.facts.swarm.workload == Workload::NotRead {
        // Its tasks tell which services have data on the member's volume.
        plan.facts.services()?;
    }
    let force = node.state != NodeState::Down && plan.facts.has_ended(node);
    if node.is_ready() && !force {
        return Err(Condition::NodeStillReady {
            node: node.id.clone(),
        }
        .into());
    }
    plan.add_step(
        address,
        Action::RemoveNode {
            node: node.id.clone(),
            force,
        },
        why,
    )
}
