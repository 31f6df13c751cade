//! Changes of the labels and the availability of a node.

use kit_model::{Availability, Condition, Node, Phase, SwarmService};

use crate::builder::PlanBuilder;
use crate::facts::member::MemberContext;
use crate::gate::{Cause, Disruption, Harm, Permit};
use crate::life_cycle::drain::pause_for_moves;
use crate::life_cycle::hold::continue_hold;
use crate::life_cycle::pin::pin_services;
use crate::life_cycle::tasks::wait_for_services;
use crate::life_cycle::undo;
use crate::observation::node_settings::wanted_labels;
use crate::reconcile_state::timers::Timer;
use crate::scheduling::placement::{may_stay, needs_pin};
use crate::step::{Progress, StepResult, wait_until};

/// Gives a node its labels and its availability, or begins phase `Evict` if those stop tasks.
pub(super) fn change_node<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    node: &'s Node,
) -> StepResult<Progress> {
    let (facts, address) = (plan.facts, &member.address);
    if plan.is_labelled_by_move(address) {
        return Ok(Progress::Done);
    }
    if plan.next_state.is_held(address) {
        return continue_hold(plan, member, node);
    }
    if facts.has_wanted_settings(member, node) {
        return Ok(Progress::Done);
    }
    // An empty node may hold the floating IP, or be the place for the tasks of a wave.
    let is_ordered = facts.is_drain_ordered(member, node) && facts.evicts_tasks(member, node);
    let permit = match facts.stops_tasks(member, node).map(|it| it || is_ordered) {
        // The open operation ends first.
        Ok(true) if plan.next_state.operations.contains_key(address) => return Ok(Progress::Done),
        Ok(true) if plan.next_state.wave_of(address).is_none() => {
            let eviction = Disruption::new(Harm::Evict, Cause::Update, member);
            plan.gate().admit(eviction.of_node(node))
        }
        Ok(_) => admit(plan, Harm::Settings, member, node),
        Err(refusal) => Err(refusal),
    };
    match permit {
        Ok(permit) if permit.harm == Harm::Evict => {
            plan.begin_eviction(permit)?;
            evict(plan, member).map(Progress::sent)
        }
        Ok(permit) => {
            plan.start_repair(address)?;
            plan.apply_settings(permit).map(Progress::sent)
        }
        // A repair of this node ends without its settings.
        Err(refusal) => {
            plan.wait(Some(address), refusal);
            Ok(Progress::Done)
        }
    }
}

/// Returns the permit for new settings, once the services with data on `node` are pinned. One that is
/// left without a node then returns to this one after a rollback.
fn admit<'m, 's>(
    plan: &mut PlanBuilder<'s>,
    harm: Harm,
    member: &'m MemberContext<'s>,
    node: &'s Node,
) -> StepResult<Permit<'m, 's>> {
    let facts = plan.facts;
    let permit = plan
        .gate()
        .admit(Disruption::new(harm, Cause::Update, member).of_node(node))?;
    if facts.evicts_tasks(member, node) {
        let is_evicted = |service: &SwarmService| {
            // No pin helps a service that can only wait for the end of an operator's drain.
            let only_waits = may_stay(service, node, facts.spec)
                && !needs_pin(service, node, facts.swarm, facts.spec);
            !only_waits && facts.evicts(member, node, service) && !facts.may_leave(service, node)
        };
        pin_services(plan, &member.address, node, is_evicted)?;
    }
    Ok(permit)
}

/// Plans the next step of phase `Evict`: the labels, the services that start first, the drain, and
/// the wait until the tasks run elsewhere.
pub(super) fn evict<'s>(plan: &mut PlanBuilder<'s>, member: &MemberContext<'s>) -> StepResult {
    let (facts, address) = (plan.facts, &member.address);
    let has_restricted = plan
        .operation(address)
        .is_some_and(|it| it.availability.is_some());
    let is_wanted = |node: &&Node| {
        member.node_health().is_ready() && (!has_restricted || facts.will_drain(member, node))
    };
    let Some(node) = member.ready_node().filter(is_wanted) else {
        return cancel_eviction(plan, member);
    };
    if facts.has_wanted_settings(member, node) || !facts.evicts_tasks(member, node) {
        check_evicted(plan, member, node)?;
        plan.end(address);
        return Ok(());
    }
    let permit = admit(plan, Harm::Evict, member, node)?;
    // New labels would stop the tasks that are still moving, so they follow the drain.
    let is_moving = has_restricted && node.availability == Availability::Pause;
    let needs_labels = !is_moving && wanted_labels(member.group, address, node).is_some();
    if needs_labels || !facts.will_drain(member, node) {
        return plan.apply_settings(permit);
    }
    plan.restrict(permit, |plan| {
        let why = facts.availability_reason(member, Availability::Drain);
        let pause = pause_for_moves(plan, member, node)?;
        Ok(pause.unwrap_or_else(|| (Availability::Drain, why.to_owned())))
    })
}

/// Ends an eviction whose node has failed, or must not be drained any more.
fn cancel_eviction<'s>(plan: &mut PlanBuilder<'s>, member: &MemberContext<'s>) -> StepResult {
    let facts = plan.facts;
    let stays_drained =
        |node: &&Node| node.availability == Availability::Drain && facts.will_drain(member, node);
    let operation = plan.state_mut().operation(&member.address)?;
    operation.phase = Phase::Undo;
    operation
        .availability
        .take_if(|_| member.observed.nodes.iter().any(stays_drained));
    undo(plan, member)
}

/// Checks that the tasks have left `node`, and that those with a place run there.
fn check_evicted<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    node: &Node,
) -> StepResult {
    let (facts, group) = (plan.facts, member.group);
    let services = facts.services()?;
    plan.gate().check_not_stopped()?;
    facts.check_nodes_known()?;
    let left_of = |limit| facts.left(Timer::Evicting, node.id.as_str(), limit);
    let evicted = services.iter().filter(|health| !health.service.fits(node));
    let tasks = match node.availability {
        Availability::Drain => node.running_tasks,
        _ => evicted.map(|health| health.tasks_on(&node.id)).sum(),
    };
    if tasks > 0 {
        wait_until(left_of(group.drain_timeout), |left| Condition::Draining {
            tasks,
            left,
        })?;
    }
    let left = left_of(group.drain_timeout.saturating_add(group.service_timeout));
    wait_for_services(plan, &member.address, services, true, left)
}
