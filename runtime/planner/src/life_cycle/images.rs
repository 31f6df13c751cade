//! Images before a drain: other nodes pull them. If they cannot, the service is pinned to the nodes
//! that have the image, or the change stops before it does harm.

use std::collections::BTreeSet;

use kit_model::{
    Address, Condition, Generation, Node, Phase, Pin, ServiceChange, ServiceHarm, ServiceShortage,
    SwarmService,
};

use crate::builder::PlanBuilder;
use crate::gate::ServiceEdit;
use crate::life_cycle::drain::edit_service;
use crate::scheduling::images::Image;
use crate::scheduling::placement::lacks_placed_tasks;

/// Does what the gate's rule `images_are_ready` waits for.
pub(crate) fn prepare_images(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    if facts.swarm.images.is_empty() {
        return;
    }
    if let Some(transfer) = &facts.state.data_moves.transfer {
        for outlook in facts.image_outlooks_of_move() {
            plan.pulls
                .order(&transfer.from, &outlook.service.image, &outlook.asked);
        }
    }
    // An eviction has no operation until the gate admits it.
    let refused = BTreeSet::from_iter(plan.blocked.iter().filter_map(
        |blocked| match blocked.reason {
            Condition::PullingImage { .. }
            | Condition::PinningToImage { .. }
            | Condition::ImageUnavailable { .. } => blocked.address.clone(),
            _ => None,
        },
    ));
    for (address, node) in facts.data().nodes() {
        let is_refused = refused.contains(address);
        let ends = !facts.spec.contains(address)
            || plan
                .operation(address)
                .is_some_and(|it| it.phase != Phase::Evict);
        let is_successor = plan
            .operation(address)
            .is_some_and(|it| node.generation >= Some(it.generation));
        if facts.is_departing(node) || (is_refused && !(ends && is_successor)) {
            prepare_node(plan, address, node, ends, is_refused);
        }
    }
}

/// Orders the pulls for the tasks of `node`. Their failure has an effect only once the drain
/// `is_refused` for nothing else.
fn prepare_node<'s>(
    plan: &mut PlanBuilder<'s>,
    address: &Address,
    node: &'s Node,
    ends: bool,
    is_refused: bool,
) {
    let facts = plan.facts;
    for outlook in facts.image_outlooks(node, ends) {
        plan.pulls
            .order(address, &outlook.service.image, &outlook.asked);
        match facts
            .image_obstacle(address, &outlook)
            .filter(|_| is_refused)
        {
            Some(Condition::PinningToImage { why, .. }) => {
                pin_to_image(plan, outlook.service, &why)
            }
            // The stop opens its port again. A mere refusal would create one successor after another.
            Some(Condition::ImageUnavailable { service, why }) if facts.is_departing(node) => {
                stop(plan, address, &service, why)
            }
            _ => {}
        }
    }
}

fn stop(plan: &mut PlanBuilder<'_>, address: &Address, service: &str, why: String) {
    let mut services = plan.facts.services().unwrap_or_default().iter();
    if let Some(health) = services.find(|health| health.service.name == service) {
        let shortage = ServiceShortage {
            why: Some(why),
            ..health.shortage()
        };
        plan.state_mut().guard.stopped.get_or_insert(ServiceHarm {
            address: address.clone(),
            shortage,
        });
    }
}

fn pin_to_image<'s>(plan: &mut PlanBuilder<'s>, service: &'s SwarmService, why: &str) {
    let image = Image::of(service, plan.facts.swarm);
    let pin = Pin {
        nodes: image
            .holders()
            .map(|node| (node.id.as_str().into(), node.id.clone()))
            .collect(),
        max_per_node: None,
        most_per_node: 1,
        generation: Generation(0),
        image: Some(service.image.clone()),
    };
    plan.pinned.insert(&service.name);
    edit_service(
        plan,
        ServiceEdit::Pin,
        service,
        ServiceChange::Pin(pin),
        why,
    );
}

/// Removes a pin for an image once none of its nodes changes. It also ends with one of them, for another image, and for
/// a waiting task whose image has arrived on another node.
pub(super) fn release_image_pin<'s>(
    plan: &mut PlanBuilder<'s>,
    service: &'s SwarmService,
    pin: &Pin,
) {
    let swarm = plan.facts.swarm;
    let is_changing = pin
        .nodes
        .values()
        .filter_map(|id| swarm.node(id)?.address.as_ref())
        .any(|address| plan.operation(address).is_some() || plan.pulls.waiting.contains(address));
    let image = Image::of(service, swarm);
    let has_arrived = |node: &Node| {
        node.is_ready()
            && !service.is_pinned_to(&node.id)
            && service.fits_with(&node.id, &node.labels)
            && image.is_on(&node.id)
    };
    if !is_changing
        || pin.nodes.values().any(|id| swarm.node(id).is_none())
        || pin.image.as_ref() != Some(&service.image)
        || (lacks_placed_tasks(service) && swarm.nodes.iter().any(has_arrived))
    {
        edit_service(
            plan,
            ServiceEdit::Unpin,
            service,
            ServiceChange::Restore,
            "its tasks no longer wait for a node with their image",
        );
    }
}
