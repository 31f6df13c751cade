//! Phase `Create`: a new machine for a member or slot without one, and attempts that have failed.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use kit_model::{
    Action, Address, Condition, ContentHash, Machine, MachineId, MachineRequest, MachineState,
    Operation, OperationKind, Phase, RevisionId, Role, Token,
};

use crate::builder::{PlanBuilder, RESERVED_OPERATIONS};
use crate::facts::Facts;
use crate::facts::member::MemberContext;
use crate::gate::{Cause, Disruption, Harm};
use crate::life_cycle::batch::{check_surplus, reproduces_batch};
use crate::life_cycle::capacity::{reservation_fits, try_other_type};
use crate::life_cycle::data_volume::prepare_data_volume;
use crate::life_cycle::hold::drain_before_return;
use crate::life_cycle::maintenance::with_maintenance;
use crate::life_cycle::terminate::terminate;
use crate::life_cycle::undo::give_up_after_failures;
use crate::life_cycle::volume::{joins_as_new_node, prepare_volume};
use crate::repair::{self, machine_request, with_boot};
use crate::step::{StepResult, wait_for};

/// Replaces a machine that is terminated or no longer listed.
pub(super) fn replace_machine<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: Option<&Operation>,
) -> StepResult {
    let facts = plan.facts;
    let address = &member.address;
    let dead = member.observed.dead();
    let newest_node = member
        .observed
        .nodes
        .iter()
        .filter_map(|node| node.generation)
        .max();
    let is_terminated = dead
        .is_some_and(|dead| newest_node.is_none_or(|node| node <= dead.ownership.generation))
        && (member.group.role != Role::Plain || facts.inventory.strong)
        && facts.inventory.complete;
    if !is_terminated {
        facts.check_machine_absence(address)?;
    }
    give_up_after_failures(plan, address)?;
    let Some(operation) = operation else {
        if !is_terminated {
            plan.gate().check_mass_failure(member)?;
        }
        return start_creation(plan, member, dead);
    };
    plan.state_mut().advance(
        address,
        Some(match operation.request_hash {
            Some(_) => Phase::Join,
            None => Phase::Create,
        }),
    );
    if let Some(dead) = dead.filter(|dead| dead.ownership.generation >= operation.generation) {
        if operation.pending_termination.contains(&dead.id) {
            // Kit terminated the machine of this operation, as after a removal that was taken
            // back. Its token is used.
            let wanted = wanted_revision(plan, member, operation, Some(dead));
            return plan.restart(address, operation.kind, wanted);
        }
        return restart_creation(plan, member, operation, &dead.id);
    }
    if try_other_type(plan, member, operation)?.is_sent() {
        return Ok(());
    }
    let wanted = wanted_revision(plan, member, operation, dead);
    let is_new_volume = member.has_volume() && member.observed.volume().is_none();
    // Before a request is recorded, only a volume may have been requested.
    let is_unsent = operation.request_hash.is_none()
        && facts.state.operations.contains_key(address)
        && !is_new_volume;
    // A wave stays together as long as its revision creates the right machines.
    let content = |revision| {
        facts
            .specs
            .get(revision)
            .and_then(|spec| spec.content_of(address))
    };
    let is_right = *wanted == operation.revision
        || reservation_fits(facts, member, operation, wanted) == Some(true)
        || (facts.state.wave_of(address).is_some()
            && content(wanted) == content(&operation.revision));
    if operation.kind == OperationKind::Remove
        || (!is_right && (is_unsent || facts.creation_left(address).is_zero()))
    {
        plan.restart(address, operation.kind, wanted)?;
        let restarted = plan.operation(address).cloned();
        return restarted.map_or(Ok(()), |restarted| create_machine(plan, member, &restarted));
    }
    create_machine(plan, member, operation)
}

/// Revision that the machine of an open operation should have now.
fn wanted_revision<'s>(
    plan: &PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: &Operation,
    dead: Option<&Machine>,
) -> &'s RevisionId {
    let current = plan.facts.revision_of(&member.address);
    let is_update = operation.is_update() && plan.stopped_update(member.group).is_none();
    if is_update || operation.revision == *current {
        current
    } else {
        plan.repair_revision(member.group, &member.address, dead)
    }
}

/// Starts the operation that creates a machine.
fn start_creation<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    dead: Option<&Machine>,
) -> StepResult {
    let address = &member.address;
    let is_new = dead.is_none() && member.observed.nodes.is_empty();
    if is_new && member.is_manager() {
        // New managers boot together. The join service lets them in one after another.
        let is_new = |other: &Address| {
            plan.operation(other)
                .is_some_and(|operation| operation.kind == OperationKind::Create)
        };
        wait_for(plan.gate().manager_in_turn().filter(|other| !is_new(other)))?;
    }
    if is_new && plan.facts.reconcile_state.is_unconfirmed(address) {
        plan.facts.check_no_late_machine(address)?;
    }
    let kind = if is_new {
        OperationKind::Create
    } else {
        OperationKind::Repair
    };
    let revision = plan.repair_revision(member.group, address, dead);
    let steps = plan.steps.len();
    plan.start(address, kind, revision, RESERVED_OPERATIONS)?;
    let operation = plan.operation(address).cloned();
    let result = operation.map_or(Ok(()), |operation| create_machine(plan, member, &operation));
    if plan.steps.len() == steps {
        // Other members do not wait for an operation that cannot send anything yet.
        plan.state_mut().cancel(address);
    }
    result
}

/// Creates the machine of an open operation, after its volume.
fn create_machine<'s>(
    plan: &mut PlanBuilder<'s>,
    context: &MemberContext<'s>,
    operation: &Operation,
) -> StepResult {
    let facts = plan.facts;
    let address = &context.address;
    repair::check_ip(context.member.and_then(|member| member.ip), facts.inventory)?;
    if context.has_volume() && prepare_volume(plan, context, operation)?.is_sent() {
        return Ok(());
    }
    facts.check_resources()?;
    if context.member.is_none() {
        check_surplus(plan, address, context.group)?;
    }
    let Some(spec) = facts.specs.get(&operation.revision) else {
        return Err(Condition::RevisionUnreadable {
            why: format!("{} is not loaded", operation.revision),
        }
        .into());
    };
    if let Some(volume) = spec
        .members
        .get(address)
        .and_then(|member| member.data_volume())
        && prepare_data_volume(plan, context, &volume, operation)?.is_sent()
    {
        return Ok(());
    }
    if drain_before_return(plan, context)?.is_sent() {
        return Ok(());
    }
    let token = Token::of_generation(&facts.state.uid, address, operation.generation);
    let request = machine_request(&facts.state.uid, spec, address, operation.generation, token);
    let Some(mut request) = request else {
        return Err(Condition::CannotReproduce.into());
    };
    if joins_as_new_node(plan, context) {
        request = with_boot(request, |boot| boot.new_node = true);
    }
    let request = with_maintenance(plan, context, operation, request);
    let is_recorded = match &operation.request_hash {
        Some(recorded) => *recorded == request.hash,
        None => reproduces_batch(facts, address, spec),
    };
    if !is_recorded {
        if facts.creation_left(&context.address).is_zero() {
            let revision = plan.repair_revision(context.group, address, None);
            plan.restart(address, operation.kind, revision)?;
        }
        return Err(Condition::CannotReproduce.into());
    }
    let retries = &facts.reconcile_state.retries;
    if let Some(gone) = retries.created_machine(address, &request.token) {
        if context.observed.machine(gone).is_none() {
            // A listing may lack a new machine that an earlier one showed.
            facts.check_machine_absence(address)?;
        }
        return restart_creation(plan, context, operation, gone);
    }
    // A listing that lags may lack a machine whose node has just joined.
    if facts.inventory.strong && !context.has_volume() && has_former_node(context, operation) {
        // Another leader created its machine, and the provider has forgotten it. A second
        // machine of this generation could not join.
        facts.check_machine_absence(address)?;
        let wanted = wanted_revision(plan, context, operation, context.observed.dead());
        return plan.restart(address, operation.kind, wanted);
    }
    if facts.is_creation_lost(address, &request.token)? {
        return count_failure(
            plan,
            context,
            operation,
            "the provider does not list the new machine",
        );
    }

    let hash = request.hash.clone();
    let why = match context.observed.dead() {
        Some(dead) => facts
            .words(&format!("machine {} is gone", dead.id), "Docker is stopped")
            .to_owned(),
        None => facts
            .words("none exists", "it is new in the cluster")
            .to_owned(),
    };
    send_creation(plan, address, request, why)?;
    record_creation(plan, context, operation, hash)
}

/// Updates the operation after the request for its machine was planned.
fn record_creation<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: &Operation,
    hash: ContentHash,
) -> StepResult {
    let (facts, address) = (plan.facts, &member.address);

    let is_new = operation.generation == plan.next_state.generation();
    if operation.request_hash.is_none() && (is_new || facts.state.operations.contains_key(address))
    {
        plan.state_mut().operation(address)?.request_hash = Some(hash);
        plan.state_mut().advance(address, Some(Phase::Join));
        if has_stopped_by_itself(facts, member, operation) {
            plan.state_mut().fail(
                address,
                "its host was found stopped, and no operation had stopped it",
            );
        }
    }
    Ok(())
}

/// True if a host says that its machine is gone, and `operation` did not terminate it. The next
/// machine gets a join ticket and secrets, so each such claim counts as a failure, which limits
/// them.
fn has_stopped_by_itself<'s>(
    facts: &'s Facts<'s>,
    member: &MemberContext<'s>,
    operation: &Operation,
) -> bool {
    facts.inventory.self_reported
        && match member.observed.dead() {
            Some(dead) => !operation.pending_termination.contains(&dead.id),
            None => operation.kind == OperationKind::Repair,
        }
}

/// Requests a machine. It may get any free IP address that no member of the current revision
/// owns.
pub(crate) fn send_creation(
    plan: &mut PlanBuilder<'_>,
    address: &Address,
    request: MachineRequest,
    why: String,
) -> StepResult {
    let request = MachineRequest {
        reserved_ips: reserved_ips(plan.facts),
        ..request
    };
    plan.add_step(address, Action::CreateMachine(Arc::new(request)), why)
}

/// Returns the IP addresses that only their members may get.
pub(super) fn reserved_ips<'s>(facts: &'s Facts<'s>) -> Arc<BTreeSet<IpAddr>> {
    let mut reserved_ips = Arc::clone(facts.observed.pinned_ips());
    // A removed member of an ensemble needs its address until it has left.
    for member in facts
        .state
        .ensembles
        .values()
        .flat_map(|members| members.values())
    {
        if !reserved_ips.contains(&member.ip) {
            Arc::make_mut(&mut reserved_ips).insert(member.ip);
        }
    }
    reserved_ips
}

/// Restarts an operation after its new machine is gone. Unless the machine was healthy before,
/// that is a failure. The first one does not stop an update, because anything may have
/// terminated the machine.
fn restart_creation<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: &Operation,
    machine: &MachineId,
) -> StepResult {
    // The failure of a host is counted with its next machine.
    if !plan
        .facts
        .reconcile_state
        .was_healthy_with(&member.address, machine)
        && !has_stopped_by_itself(plan.facts, member, operation)
    {
        let why = format!("machine {machine} ended before it was ready");
        let why = plan
            .facts
            .words(&why, "Docker was stopped before its node was ready");
        let is_first = !plan.next_state.failures.contains_key(&member.address);
        if !operation.is_update() || !is_first {
            return count_failure(plan, member, operation, why);
        }
        plan.state_mut().fail(&member.address, why);
    }
    let wanted = wanted_revision(plan, member, operation, member.observed.dead());
    plan.restart(&member.address, operation.kind, wanted)
}

/// Counts a failed creation. Then it is repeated, or paused after too many failures.
pub(super) fn count_failure<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: &Operation,
    why: &str,
) -> StepResult {
    let facts = plan.facts;
    let address = &member.address;
    plan.gate().check_failures(address)?;
    // Only a machine that runs can be cut off from the Swarm.
    let cause = |machine: &Machine| match machine.state {
        MachineState::Running => Cause::Down,
        _ => Cause::Broken,
    };
    let failed = member
        .observed
        .newest()
        .map(|machine| Disruption::new(Harm::Terminate, cause(machine), member));
    let permit = failed
        .map(|disruption| plan.gate().admit(disruption))
        .transpose()?;
    // Without space for the next attempt, the same failure would be counted in each plan.
    plan.state_mut().operation(address)?;
    // A node that registers just as its former session expires stays down until Docker starts
    // again (20.10.24; SwarmKit's `Dispatcher.register`). So the first such failure stops no update.
    let is_repeated = operation.is_update()
        && has_former_node(member, operation)
        && !plan.next_state.failures.contains_key(address);
    plan.state_mut().fail(address, why);
    let last_good = facts.state.last_good.get(&member.group.name);
    let last_good = last_good.filter(|last_good| {
        operation.is_update()
            && !is_repeated
            && operation.revision == facts.state.revision
            && **last_good != facts.state.revision
    });
    if last_good.is_some() {
        plan.state_mut().stop_update(&member.group.name, address);
    }
    give_up_after_failures(plan, address)?;
    let kind = if last_good.is_some() {
        OperationKind::Repair
    } else {
        operation.kind
    };
    let revision = match last_good {
        Some(last_good) => last_good,
        None if is_repeated => wanted_revision(plan, member, operation, None),
        None => plan.repair_revision(member.group, address, None),
    };
    plan.restart(address, kind, revision)?;
    permit.map_or(Ok(()), |permit| terminate(plan, permit, why))
}

/// True if a machine of `operation` has joined the Swarm, and its node is no longer ready.
fn has_former_node(member: &MemberContext<'_>, operation: &Operation) -> bool {
    member.observed.nodes.iter().any(|node| {
        node.generation == Some(operation.generation)
            && node.claims(&member.address)
            && !node.is_ready()
    })
}
