//! Pins services to the nodes with their data, so that their tasks wait for a drained node instead
//! of starting empty on another one.
//!
//! A rolling update pins the services of all its members when it begins, and until it ends. So they
//! also wait for a node that fails during the update. A label of the service records its pin, and any
//! leader continues from there.

use std::collections::BTreeMap;

use kit_model::{
    Address, Availability, Condition, Generation, Node, NodeId, Operation, Phase, Pin,
    ServiceChange, ServiceMode, SwarmService,
};

use crate::builder::PlanBuilder;
use crate::facts::Facts;
use crate::gate::ServiceEdit;
use crate::life_cycle::drain::edit_service;
use crate::life_cycle::images::release_image_pin;
use crate::observation::saturating_count;
use crate::scheduling::placement::{
    lacks_placed_tasks, may_stay, needs_pin, pin_in_place, runs_with_data_on,
};
use crate::step::StepResult;

const WHY_PINNED: &str = "its tasks wait for the nodes with their data";

/// Pins the services that Docker would move away from their data on `node`.
pub(super) fn pin_movable_services(
    plan: &mut PlanBuilder<'_>,
    address: &Address,
    node: &Node,
) -> StepResult {
    let facts = plan.facts;
    pin_services(plan, address, node, |service| {
        needs_pin(service, node, facts.swarm, facts.spec)
    })
}

/// Pins the `affected` services with data on `node`, before their tasks stop.
///
/// # Errors
/// Until an observation shows all pins.
pub(super) fn pin_services(
    plan: &mut PlanBuilder<'_>,
    address: &Address,
    node: &Node,
    affected: impl Fn(&SwarmService) -> bool,
) -> StepResult {
    let facts = plan.facts;
    let intent = plan.operation(address);
    let generation = intent.map_or(Generation(0), |intent| intent.generation);
    let mut result: StepResult = Ok(());
    for health in facts.services()? {
        let service = health.service;
        if !runs_with_data_on(service, node) || !affected(service) {
            continue;
        }
        plan.pinned.insert(&service.name);
        let permit = plan.gate().admit_edit(ServiceEdit::Pin, service)?;
        if service
            .pin
            .as_ref()
            .is_some_and(|pin| pin.generation >= generation)
        {
            continue;
        }
        let pin = pin_in_place(service, facts.swarm, generation);
        plan.change_service(permit, ServiceChange::Pin(pin), WHY_PINNED);
        result = Err(Condition::PinningService {
            service: service.name.clone(),
            is_updating: false,
        }
        .into());
    }
    result
}

fn send_pin<'s>(
    plan: &mut PlanBuilder<'s>,
    edit: ServiceEdit,
    service: &'s SwarmService,
    pin: Pin,
) {
    edit_service(plan, edit, service, ServiceChange::Pin(pin), WHY_PINNED);
}

/// Pins the services that wait for a member with a lost disk. Otherwise their tasks would start empty
/// on the first other node that fits them, such as one that autoscaling adds.
pub(crate) fn pin_to_held_members(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    for service in facts.swarm.workload.services() {
        if service.has_data()
            && lacks_placed_tasks(service)
            && service.pin.is_none()
            && !service.is_updating
            && service.hazard.is_none()
            && let Some(pin) = pin_for_lost_disks(facts, service)
        {
            send_pin(plan, ServiceEdit::Pin, service, pin);
        }
    }
}

/// Returns the pin to the nodes of its tasks and of its lost disks. `None` if it has lost none, or
/// if a task may be waiting for another node with its data.
fn pin_for_lost_disks(facts: &Facts<'_>, service: &SwarmService) -> Option<Pin> {
    let ServiceMode::Replicated(replicas) = service.mode else {
        return None;
    };
    let mut homes = facts
        .state
        .disks
        .iter()
        .filter(|(_, record)| {
            let owners = record.undecided(&facts.swarm.workload);
            owners.is_some_and(|owners| owners.contains(&service.name))
        })
        .peekable();
    homes.peek()?;
    let mut pin = pin_in_place(service, facts.swarm, Generation(0));
    for (volume, record) in homes {
        let member = volume.owner().unwrap_or_else(|| volume.clone());
        let is_gone = facts.inventory.complete && facts.observed.member(volume).volume().is_none();
        let node = facts
            .swarm
            .nodes_of(&member)
            .max_by_key(|node| node.is_ready())?;
        if !(record.is_lost || is_gone) || !may_stay(service, node, facts.spec) {
            return None;
        }
        pin.nodes.insert(member.clone(), node.id.clone());
    }
    let nodes = saturating_count(pin.nodes.len());
    pin.max_per_node = (nodes > 1).then_some(1);
    pin.most_per_node = service
        .max_per_node
        .unwrap_or(pin.most_per_node.max(replicas.div_ceil(nodes)));
    let mut copies = service
        .used_nodes
        .iter()
        .filter_map(|node| facts.swarm.node(node));
    let is_pinned = |node: &Node| {
        service.has_task_on(&node.id)
            || node
                .address
                .iter()
                .any(|member| pin.nodes.contains_key(member))
    };
    (nodes <= replicas && copies.all(is_pinned)).then_some(pin)
}

/// Pins the services of the members that an update has yet to reach, and removes the pins that are
/// no longer needed.
pub(crate) fn update_pins(plan: &mut PlanBuilder<'_>) {
    let (facts, state) = (plan.facts, &*plan.next_state);
    let is_open = state.has_open_update();
    let services = facts.swarm.workload.services();
    let has_work = if state.guard.pinning {
        facts.services().is_ok()
    } else {
        is_open && services.iter().any(SwarmService::has_data)
    };
    if !has_work {
        return;
    }
    let upcoming = upcoming_nodes(plan);
    for service in services {
        let mut homes = service
            .task_nodes()
            .filter_map(|node| facts.swarm.node(node));
        let is_protected = !lacks_placed_tasks(service)
            && (facts.state.guard.may_lose.is_empty()
                || !homes.any(|node| facts.may_leave(service, node)));
        match &service.pin {
            _ if plan.pinned.contains(service.name.as_str()) => {}
            Some(pin) if pin.image.is_some() => release_image_pin(plan, service, pin),
            Some(pin) => update_pin(
                plan,
                service,
                pin,
                is_protected && (is_open || !upcoming.is_empty()),
            ),
            None if is_open
                && is_protected
                && service.hazard.is_none()
                && upcoming
                    .iter()
                    .any(|node| needs_pin(service, node, facts.swarm, facts.spec)) =>
            {
                send_pin(
                    plan,
                    ServiceEdit::Pin,
                    service,
                    pin_in_place(service, facts.swarm, Generation(0)),
                );
            }
            None => {}
        }
    }
    let is_free =
        |service: &SwarmService| service.pin.is_none() && !plan.has_step(&service.address());
    if plan.pinned.is_empty() && services.iter().all(is_free) && facts.settle_left().is_zero() {
        plan.state_mut().guard.pinning = false;
    }
}

/// Returns the nodes of the members with a volume that Kit will update without an operator.
fn upcoming_nodes<'s>(plan: &PlanBuilder<'s>) -> Vec<&'s Node> {
    let facts = plan.facts;
    if plan.gate().check_not_stopped().is_err()
        || plan
            .blocked
            .iter()
            .any(|blocked| blocked.reason.needs_action())
    {
        return Vec::new();
    }
    facts
        .spec
        .members
        .keys()
        .map(|address| facts.member(address))
        .filter(|member| {
            member.has_volume()
                && plan.is_outdated(member)
                && plan.gate().check_update_is_due(member).is_ok()
                && plan.gate().check_not_paused(&member.address).is_ok()
        })
        .flat_map(|member| member.observed.nodes.iter().copied())
        .collect()
}

/// Corrects a pin, or removes it once all tasks are back, unless an update `continues`.
fn update_pin<'s>(
    plan: &mut PlanBuilder<'s>,
    service: &'s SwarmService,
    pin: &Pin,
    continues: bool,
) {
    let facts = plan.facts;
    let is_protected = |member: &&Address| {
        service.has_data() && !facts.state.guard.may_leave(&service.name, member)
    };
    // A member was removed while its node was down, or no longer fits.
    let mut never_returning = pin.nodes.iter().filter_map(|(key, id)| {
        let Some(node) = facts.swarm.node(id) else {
            return pin
                .members()
                .find(|member| *member == key && !facts.spec.contains(member));
        };
        // The pin names the node of a slot by its ID.
        node.address.as_ref().filter(|member| {
            facts.spec.contains(member)
                && !service.has_task_on(id)
                && facts.state.intent(member).is_none()
                && facts.data().moves_away(service, node)
        })
    });
    if let Some(member) = never_returning.find(is_protected) {
        let owners = vec![service.name.clone()];
        return plan.wait(Some(member), Condition::DataAtRisk { owners });
    }
    let current = |(address, id): (&Address, &NodeId)| {
        let id = if facts.spec.has_volume(address) {
            // A member can return with its data as a new node.
            let member = facts.observed.member(address);
            member
                .newest()
                .and_then(|machine| member.node_of(machine))
                .map_or(id, |node| &node.id)
        } else {
            &facts.swarm.node(id)?.id
        };
        Some((address.clone(), id.clone()))
    };
    let nodes: BTreeMap<Address, NodeId> = pin.nodes.iter().filter_map(current).collect();
    let is_awaited = nodes.values().any(|id| is_awaited(facts, service, id));
    // The operation of a member that is back may wait for a task that only the pin keeps from running.
    let is_back = |operation: &Operation, node| {
        operation.phase == Phase::Join && service.has_task_on(node) && lacks_placed_tasks(service)
    };
    let is_changing = nodes.iter().any(|(address, node)| {
        facts.spec.has_volume(address)
            && plan.operation(address).is_some_and(|it| !is_back(it, node))
    });
    let (is_short, own_max) = (
        lacks_placed_tasks(service),
        pin.max_per_node.map(|_| pin.most_per_node),
    );
    // The drain of a stopped update may still arrive.
    let may_be_drained = facts.state.guard.stopped.is_some() && !facts.settle_left().is_zero();
    let is_void = nodes.is_empty() || !service.has_data();
    if !is_void && nodes != pin.nodes {
        send_pin(
            plan,
            ServiceEdit::Correct,
            service,
            Pin {
                nodes,
                ..pin.clone()
            },
        );
    } else if !is_void && !is_awaited && is_short && pin.max_per_node != own_max {
        // Each node has a task again, and some had several.
        send_pin(
            plan,
            ServiceEdit::Correct,
            service,
            Pin {
                max_per_node: own_max,
                ..pin.clone()
            },
        );
    } else if is_void || !(is_awaited || is_changing || continues || may_be_drained) {
        let why = "its tasks no longer wait for a node";
        let edit = if is_void {
            ServiceEdit::Correct
        } else {
            ServiceEdit::Unpin
        };
        edit_service(plan, edit, service, ServiceChange::Restore, why);
    }
}

/// True if a task of a pinned service waits for this node, or is about to.
fn is_awaited<'s>(facts: &'s Facts<'s>, service: &SwarmService, id: &NodeId) -> bool {
    let Some(node) = facts.swarm.node(id) else {
        return true;
    };
    let returns = may_stay(service, node, facts.spec)
        && node.address.as_ref().is_some_and(|address| {
            facts.spec.has_volume(address) && !facts.state.drains.contains(address)
        });
    let accepts = node.is_ready()
        && node.availability == Availability::Active
        && service.fits(node)
        && may_stay(service, node, facts.spec);
    (returns || !facts.may_leave(service, node))
        && (!accepts || (lacks_placed_tasks(service) && !service.has_task_on(id)))
}
