//! The end of consents to the loss of data.

use kit_model::{Address, Node, Pin};

use crate::builder::PlanBuilder;
use crate::facts::traffic::running_nodes;

/// Ends the consents for each member or slot whose own change is over. Other changes may wait for
/// weeks, and its next loss must need a new consent.
pub(crate) fn end_consents(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    if facts.state.guard.may_lose.is_empty() || !facts.inventory.complete {
        return;
    }
    if (facts.state.guard.pinning || !facts.data_moves.is_empty()) && facts.services().is_err() {
        return;
    }
    end_used_consents(plan);
    let services = facts.swarm.workload.services().iter();
    let pinned = services
        .flat_map(|service| &service.pin)
        .flat_map(Pin::members);
    let removed = facts.observed.removed.iter().copied().filter(|address| {
        let member = facts.observed.member(address);
        member.has_machine() || !member.nodes.is_empty()
    });
    let wanted = facts
        .spec
        .groups
        .values()
        .flat_map(|group| group.addresses());
    let mut changing = Vec::from_iter(wanted.filter(|address| is_changing(plan, address)));
    changing.extend(pinned.chain(removed).cloned());
    plan.state_mut().guard.retain_consents(changing.into_iter());
}

/// Ends the consent for a deleted disk once its service writes to the next one of that member.
fn end_used_consents(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    for service in facts
        .swarm
        .workload
        .services()
        .iter()
        .filter(|service| service.has_data())
    {
        let nodes = running_nodes(service).filter_map(|node| facts.swarm.node(node));
        for machine in nodes.filter_map(|node| facts.data().machine_of(node)) {
            let address = &machine.ownership.address;
            let live = facts
                .observed
                .member(address)
                .live()
                .map(|machine| &machine.id);
            plan.state_mut()
                .guard
                .end_used_consents(&service.name, address, live);
        }
    }
}

/// True if Kit has yet to replace a machine of `address`, or to take a service off its node.
fn is_changing(plan: &PlanBuilder<'_>, address: &Address) -> bool {
    let facts = plan.facts;
    let member = facts.member(address);
    let differs = |node: &Node| {
        let mut services = facts.swarm.workload.services().iter();
        !facts.has_wanted_settings(&member, node)
            || node.may_vote() != member.is_manager()
            || services.any(|service| service.is_pinned_to(&node.id))
    };
    plan.operation(address).is_some()
        || plan.next_state.drains.contains(address)
        || facts
            .state
            .data_moves
            .homes
            .values()
            .any(|home| home == address)
        || facts.data_moves.iter().any(|it| it.target == Some(address))
        || plan.is_outdated(&member)
        || member.observed.live().nth(1).is_some()
        || member
            .observed
            .live()
            .any(|machine| facts.state.guard.kept.contains_key(&machine.id))
        || member.observed.nodes.iter().copied().any(differs)
}
