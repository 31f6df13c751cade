//! The end of the orders of `kitc drain`. Phase `Evict` carries them out.

use kit_model::{Address, Availability};

use crate::builder::PlanBuilder;
use crate::step::StepResult;

/// Removes each order that is done or void. Its node stays drained until an operator changes that.
pub(crate) fn finish_drains(plan: &mut PlanBuilder<'_>) {
    for address in &plan.facts.state.drains {
        match is_finished(plan, address) {
            Ok(true) => _ = plan.state_mut().drains.remove(address),
            Ok(false) => {}
            Err(refusal) => plan.wait(Some(address), refusal),
        }
    }
}

fn is_finished(plan: &PlanBuilder<'_>, address: &Address) -> StepResult<bool> {
    let facts = plan.facts;
    if !facts.spec.contains(address) {
        return Ok(true);
    }
    let member = facts.member(address);
    if member.group.availability_of(address) != Availability::Active {
        return Ok(true);
    }
    let mut nodes = member
        .ready_node()
        .into_iter()
        .chain(member.observed.nodes.iter().copied());
    let Some(node) = nodes.next().filter(|node| {
        node.availability == Availability::Drain
            && facts.is_drain_ordered(&member, node)
            && plan.operation(address).is_none()
    }) else {
        return Ok(false);
    };
    // With a consent, the order also releases the services that wait for the node.
    let mut services = facts.services()?.iter().map(|health| health.service);
    Ok(!services.any(|it| it.is_pinned_to(&node.id) && plan.has_step(&it.address())))
}
