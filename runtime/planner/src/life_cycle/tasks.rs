//! Waits of an update or removal for the Swarm's services: a former machine stays until its tasks
//! run elsewhere, and the operation stays open until all tasks run again. If that exceeds the group's
//! `service_timeout`, all voluntary disruptions stop.

use std::time::Duration;

use kit_model::{
    Address, Availability, Condition, GroupSpec, Node, Operation, Phase, Role, ServiceHarm,
    ServiceShortage,
};

use crate::builder::PlanBuilder;
use crate::facts::member::MemberContext;
use crate::facts::services::failure_on_new_nodes;
use crate::reconcile_state::timers::Timer;
use crate::scheduling::budget::ServiceHealth;
use crate::scheduling::placement::has_place;
use crate::step::{Refusal, StepResult, refuse};

/// Checks that the tasks of a drained node run elsewhere, before its machine is terminated. If
/// the node `returns` on a new machine, tasks without a place wait for that.
pub(super) fn check_tasks_moved(
    plan: &mut PlanBuilder<'_>,
    address: &Address,
    node: &Node,
    group: &GroupSpec,
    returns: bool,
) -> StepResult {
    let facts = plan.facts;
    let services = facts.services()?;
    if services.is_empty() {
        return Ok(());
    }
    plan.gate().check_not_stopped()?;
    facts.check_nodes_known()?;
    let guard = &plan.next_state.guard;
    let is_down_until_return = |health: &ServiceHealth<'_>| {
        health.running == 0 && health.unplaced > guard.excused(&health.service.name).unwrap_or(0)
    };
    // Each second here would prolong that outage, and other services may fail until it ends.
    if returns
        && services
            .iter()
            .filter(|health| health.is_guarded())
            .any(is_down_until_return)
    {
        return Ok(());
    }
    // The time counts from the end of the drain.
    let id = node.id.as_str();
    let left = match facts.elapsed(Timer::Emptied, id) {
        Some(_) => facts.left(Timer::Emptied, id, group.service_timeout),
        None => facts.left(
            Timer::Draining,
            id,
            group.drain_timeout.saturating_add(group.service_timeout),
        ),
    };
    wait_for_services(plan, address, services, returns, left)
}

/// Checks that all tasks run again after an update, before its operation ends.
pub(super) fn check_tasks_returned<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
) -> StepResult {
    if !matches!(member.group.role, Role::Manager | Role::Worker)
        || plan.gate().check_not_stopped().is_err()
        // Its tasks wait for an operator.
        || plan.next_state.is_held(&member.address)
    {
        return Ok(());
    }
    if !is_last_of_wave(plan, member) {
        // The last node of the wave waits for all. Tasks that are pinned to it cannot run
        // before.
        return Ok(());
    }
    match check_services_recovered(plan, member) {
        Err(Refusal {
            condition: Condition::ServiceHarmed(_),
            ..
        }) => Ok(()),
        result => result,
    }
}

/// Checks that all services have the tasks that they had before the wave, within the time after
/// the node of the member became ready.
pub(super) fn check_services_recovered<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
) -> StepResult {
    let facts = plan.facts;
    let services = facts.services()?;
    if services.is_empty() {
        return Ok(());
    }
    facts.check_nodes_known()?;
    let left = facts.healthy_left(&member.address, member.group.service_timeout);
    // The only manager joins no wave, so nothing records the tasks that had no place before.
    let is_unrecorded = facts.is_only_manager(&member.address);
    wait_for_services(plan, &member.address, services, is_unrecorded, left)?;
    // Without a health check, a task counts as running until it fails. And a global service gets
    // its task only a moment after the node accepts one.
    let (guard, policy) = (&plan.next_state.guard, facts.policy);
    let is_fresh = |health: &&ServiceHealth<'_>| {
        let name = &health.service.name;
        health.is_guarded()
            && guard.excused(name).is_none()
            && !facts
                .left(Timer::Running, name, policy.monitor_tasks_for)
                .is_zero()
            && !facts.is_stable(&member.address)
    };
    refuse(
        services
            .iter()
            .find(is_fresh)
            .map(|health| Condition::WatchingTasks {
                service: health.service.name.clone(),
            }),
    )
}

/// True if no other update of the wave is open after the steps of this plan so far.
fn is_last_of_wave<'s>(plan: &PlanBuilder<'s>, member: &MemberContext<'s>) -> bool {
    let state = &*plan.next_state;
    let is_other = |(address, operation): (&Address, &Operation)| {
        *address != member.address
            && plan.facts.spec.contains(address)
            && plan.facts.is_in_wave(address, operation)
    };
    let own_wave = state.wave_of(&member.address);
    !state.operations.iter().any(is_other)
        && !state
            .waves()
            .any(|wave| wave.phase == Phase::Terminate && Some(wave) != own_wave)
}

/// Waits for the first service that has fewer tasks than before the wave. When no time is left,
/// stops the voluntary disruptions. If the node of `address` still `returns`, tasks without a
/// place wait for it, and do not count.
pub(super) fn wait_for_services(
    plan: &mut PlanBuilder<'_>,
    address: &Address,
    services: &[ServiceHealth<'_>],
    returns: bool,
    left: Duration,
) -> StepResult {
    let updated = plan.facts.updated_nodes();
    let guard = &plan.next_state.guard;
    let harm = |health: &ServiceHealth<'_>| {
        let excused = guard.excused(&health.service.name);
        let failure = failure_on_new_nodes(health, updated).filter(|_| excused.is_none());
        // The file itself may leave a service no node, as the forecast has said.
        let is_expected = returns
            || (health.unplaced > 0
                && !has_place(health.service, plan.facts.swarm, plan.facts.spec));
        let missing =
            health
                .missing()
                .saturating_sub(if is_expected { health.unplaced } else { 0 });
        failure.or_else(|| (missing > excused.unwrap_or(0)).then(|| health.shortage()))
    };
    let harmed = services
        .iter()
        .filter(|health| health.is_guarded())
        .filter_map(harm);
    let Some(shortage) = harmed.min_by_key(|shortage| shortage.why.is_none()) else {
        return Ok(());
    };
    if !left.is_zero() {
        return Err(Condition::WaitingForTasks { shortage, left }.into());
    }
    Err(stop_disruptions(plan, address, shortage).into())
}

/// Returns the condition of an update whose time is over, if the service only lacks room. A stop
/// would outlast the load that has taken the room. A removal stops, which gives its node back,
/// unless an operator has allowed an outage.
fn wait_for_room(
    plan: &mut PlanBuilder<'_>,
    address: &Address,
    shortage: &ServiceShortage,
) -> Option<Condition> {
    let (facts, name) = (plan.facts, &shortage.service);
    let may_end = facts.state.guard.may_end;
    let update = facts
        .state
        .intent(address)
        .filter(|_| may_end || facts.spec.contains(address))?;
    let health = facts
        .services()
        .ok()?
        .iter()
        .find(|health| health.service.name == *name)?;
    let excused = plan.next_state.guard.excused(name).unwrap_or(0);
    if failure_on_new_nodes(health, facts.updated_nodes()).is_some() {
        return None;
    }
    let waiting = |left| Condition::WaitingForTasks {
        shortage: shortage.clone(),
        left,
    };
    let is_accepted =
        may_end && health.unplaced > 0 && health.missing() <= health.unplaced + excused;
    if !is_accepted && !health.lacks_only_room(excused) {
        // Tasks that have just got their room have the whole time to start.
        let timeout = facts.group_or_removed(address.group()).service_timeout;
        let left = facts.timer(timeout, facts.elapsed(Timer::Placed, name)?);
        return (!left.is_zero()).then(|| waiting(left));
    }
    // The next revision may bring the room, and must not wait for this update.
    let goes_on = may_end || update.revision != facts.state.revision;
    if goes_on && health.missing() > excused {
        let mut guard = plan.next_state.guard.clone();
        guard.excuse(name, health.missing());
        plan.state_mut().set_guard(guard).ok()?;
        return Some(waiting(Duration::ZERO));
    }
    Some(Condition::WaitingForRoom {
        service: name.clone(),
        tasks: health.unplaced,
        is_overdue: true,
    })
}

/// Stops all voluntary disruptions, because the one of `address` has harmed a service. An update
/// that only lacks room waits instead.
pub(super) fn stop_disruptions(
    plan: &mut PlanBuilder<'_>,
    address: &Address,
    shortage: ServiceShortage,
) -> Condition {
    if let Some(condition) = wait_for_room(plan, address, &shortage) {
        return condition;
    }
    let harm = ServiceHarm {
        address: address.clone(),
        shortage,
    };
    plan.state_mut().guard.stopped.get_or_insert(harm.clone());
    Condition::ServiceHarmed(harm)
}

/// Ends a drain at once if the other nodes reject all new tasks of a service, as without its image or
/// the source of a bind mount. With `--allow-outage`, the change goes on without these tasks.
pub(crate) fn stop_at_rejections(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    if facts
        .swarm
        .workload
        .services()
        .iter()
        .all(|service| service.rejected == 0)
    {
        return;
    }
    let drained = Vec::from_iter(facts.data().nodes().filter(|(_, node)| {
        node.is_ready() && node.availability == Availability::Drain && facts.is_departing(node)
    }));
    if drained.is_empty() {
        return;
    }
    for health in facts.services().unwrap_or_default() {
        let (service, guard) = (health.service, &plan.next_state.guard);
        let Some((address, _)) = drained
            .iter()
            .find(|(_, node)| service.used_nodes.contains(&node.id))
        else {
            continue;
        };
        let lost = service.rejected.min(health.missing());
        if !health.is_guarded()
            || health.coming > 0
            || lost <= guard.excused(&service.name).unwrap_or(0)
        {
            continue;
        }
        if guard.may_end {
            let mut guard = guard.clone();
            guard.excuse(&service.name, health.missing());
            let result = plan.state_mut().set_guard(guard);
            plan.report(address, result);
        } else {
            stop_disruptions(plan, address, health.shortage());
        }
    }
}

/// Reports a stop once, for the whole cluster. Forgets the last wave and its approval when
/// nothing is left to do.
pub(crate) fn finish_waves(plan: &mut PlanBuilder<'_>) {
    plan.blocked
        .retain(|blocked| !matches!(blocked.reason, Condition::ServiceHarmed(_)));
    if let Err(refusal) = plan.gate().check_not_stopped() {
        return plan.wait(None, refusal);
    }
    let is_idle = plan.steps.is_empty()
        && plan.facts.state.operations.is_empty()
        && plan.facts.state.skipped == plan.next_state.skipped;
    let has_waves = plan
        .facts
        .state
        .waves()
        .chain(plan.next_state.waves())
        .next()
        .is_some();
    if is_idle
        && !has_waves
        && plan.next_state.operations.is_empty()
        && plan.facts.inventory.complete
        && plan.blocked.is_empty()
    {
        plan.state_mut().forget_guard();
    }
}
