//! Patches and planned reboots of a host, as part of its update.

use std::sync::Arc;

use kit_model::{
    Condition, Generation, HostWork, Kitc, Machine, MachineRequest, Maintenance, Operation,
};

use crate::builder::PlanBuilder;
use crate::facts::Facts;
use crate::facts::groups::is_in_force;
use crate::facts::member::MemberContext;
use crate::life_cycle::start::start_condition;
use crate::reconcile_state::timers::Timer;
use crate::repair::with_boot;
use crate::step::{StepResult, wait_until};

/// Returns the generation of the last maintenance, if the member's host reports it.
pub(crate) fn last_maintenance<'s>(
    facts: &'s Facts<'s>,
    member: &MemberContext<'s>,
) -> Option<Generation> {
    let reports = &facts.inventory.maintenance;
    let machines = member.observed.machines.iter();
    machines
        .filter_map(|machine| Some(reports.get(&machine.id)?.done))
        .max()
}

/// Returns the work for the boot that `operation` starts. Each update that began while an order
/// was in force carries it out, unless the host has done so before.
fn maintenance_of<'s>(
    plan: &PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: &Operation,
) -> Option<Maintenance> {
    let (facts, state) = (plan.facts, &*plan.next_state);
    if !operation.is_update() || state.maintenance.is_empty() {
        return None;
    }
    let done = last_maintenance(facts, member);
    let window = member.group.window.as_ref();
    let window = window.map(|window| window.at(operation.begun_at));
    Maintenance::ordered(state, facts.spec, &member.address, |order| {
        done < Some(order.after)
            && order.after <= operation.generation
            && is_in_force(order, window)
    })
}

/// Adds the maintenance of `operation` to the request for its machine. A host that only needs
/// that does not run its `setup` again.
pub(super) fn with_maintenance<'s>(
    plan: &PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: &Operation,
    mut request: MachineRequest,
) -> MachineRequest {
    let Some(maintenance) = maintenance_of(plan, member, operation) else {
        return request;
    };
    // A second termination follows a failed boot, whose `setup` may not have ended.
    let is_first_attempt = operation.pending_termination.len() == 1;
    let is_current = |dead: &Machine| dead.ownership.content == request.content;
    let wants_setup = plan
        .facts
        .state
        .approvals
        .iter()
        .any(|order| order.asks_for_repair_of(&member.address));
    if is_first_attempt && !wants_setup && member.observed.dead().is_some_and(is_current) {
        Arc::make_mut(&mut request.machine)
            .properties
            .remove("setup");
    }
    with_boot(request, |boot| boot.maintenance = Some(maintenance))
}

/// Checks that the host has ended its maintenance, before its node gets tasks again. A patch
/// script may start Docker before the reboot.
pub(super) fn check_maintenance_is_over<'s>(
    facts: &'s Facts<'s>,
    member: &MemberContext<'s>,
    machine: &Machine,
) -> StepResult {
    let report = facts.inventory.maintenance.get(&machine.id);
    if !report.is_some_and(|report| report.is_pending) {
        return Ok(());
    }
    Err(match start_condition(facts, member, machine) {
        // Docker starts with the host, before the boot records the reboot.
        Condition::Joining { .. } => Condition::HostBusy {
            work: HostWork::Reboot,
        }
        .into(),
        condition => condition.into(),
    })
}

/// Returns the error of the maintenance that `operation` has ordered. None if a later commit may
/// have corrected it: the maintenance is then still due, and runs again with that revision.
pub(super) fn maintenance_failure<'s>(
    plan: &PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: &Operation,
    machine: &Machine,
) -> Option<String> {
    if operation.revision != plan.facts.state.revision
        && plan.stopped_update(member.group).is_none()
    {
        return None;
    }
    let is_undone = maintenance_of(plan, member, operation).is_some();
    let why = match plan.facts.inventory.maintenance.get(&machine.id) {
        Some(report) if report.failure.is_some() => return report.failure.clone(),
        // Otherwise a host that denies its maintenance would be drained again and again.
        Some(_) if operation.generation == machine.ownership.generation => {
            "the host does not confirm its maintenance"
        }
        Some(_) => return None,
        None => &format!(
            "its kitc is too old to patch or reboot the host; run `{}`",
            Kitc::Upgrade
        ),
    };
    is_undone.then(|| why.to_owned())
}

/// Waits for a host that does not answer during its maintenance, for as long as a boot may take.
pub(super) fn check_planned_reboot<'s>(
    plan: &PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: &Operation,
) -> StepResult {
    let facts = plan.facts;
    if operation.request_hash.is_none() || maintenance_of(plan, member, operation).is_none() {
        return Ok(());
    }
    let limit = member
        .group
        .at_least_start_timeout(facts.policy.host_boot_timeout);
    wait_until(
        facts.left(Timer::Unreachable, member.address.as_str(), limit),
        |left| Condition::PlannedReboot { left },
    )
}
