//! Nodes that a service can use, now and once a revision is applied.

use std::collections::{BTreeMap, BTreeSet};

use kit_model::{
    Address, Availability, ClusterState, Constraint, Generation, MEMBER_LABEL, Node, Pin, Role,
    ServiceMode, Spec, SwarmService, SwarmView,
};

use crate::observation::node_settings::{wanted_availability, wanted_labels};
use crate::observation::saturating_count;

/// True if tasks of `service` may stay on `node` with the settings of `spec`. Kit's pin and a drain
/// by hand do not count.
pub(crate) fn may_stay(service: &SwarmService, node: &Node, spec: &Spec) -> bool {
    let Some(address) = &node.address else {
        return service.fits_with(&node.id, &node.labels);
    };
    spec.group_of(address).is_some_and(|group| {
        let labels = wanted_labels(group, address, node);
        !ends_with_promotion(service, node, spec)
            && spec.contains(address)
            && group.availability_of(address) != Availability::Drain
            && service.fits_with(&node.id, labels.as_ref().unwrap_or(&node.labels))
    })
}

/// True if `service` needs a worker, and `node` is a demoted manager that gets its vote back.
pub(crate) fn ends_with_promotion(service: &SwarmService, node: &Node, spec: &Spec) -> bool {
    !node.may_vote()
        && node
            .address
            .iter()
            .any(|address| spec.managers().contains(address))
        && excludes_role(service, "manager")
}

/// True if `service` needs a manager, and `node` is a worker that a person has promoted.
pub(crate) fn relies_on_promotion(service: &SwarmService, node: &Node, spec: &Spec) -> bool {
    let is_worker = |address| spec.contains(address) && !spec.managers().contains(address);
    node.may_vote() && node.address.iter().any(is_worker) && excludes_role(service, "worker")
}

/// True if the demotion of `node` takes a task of `service` away from its data.
pub(crate) fn needs_manager_on(service: &SwarmService, node: &Node) -> bool {
    runs_with_data_on(service, node) && excludes_role(service, "worker")
}

/// True if the demotion of `node` stops a task of `service`.
pub(crate) fn ends_with_demotion(service: &SwarmService, node: &Node) -> bool {
    service.has_task_on(&node.id) && excludes_role(service, "worker")
}

/// True if a constraint keeps `service` off the nodes with this value of `node.role`.
fn excludes_role(service: &SwarmService, role: &str) -> bool {
    service.constraints().any(|constraint| {
        constraint.attribute().as_deref() == Some("node.role") && !constraint.allows_value(role)
    })
}

/// Returns a constraint that a new node at `address` does not meet. Attributes that only the node
/// knows, such as its platform, are assumed to fit.
pub(crate) fn unmet_on_new_node<'a>(
    service: &'a SwarmService,
    spec: &Spec,
    address: &Address,
    keeps_host_name: bool,
) -> Option<Constraint<'a>> {
    let group = spec.group_of(address)?;
    let host_name = address.host_name();
    let is_met = |constraint: &Constraint<'_>| {
        let value = match (constraint.node_label(), constraint.attribute().as_deref()) {
            (Some(MEMBER_LABEL), _) if address.slot().is_none() => address.as_str(),
            (Some(name), _) => group
                .labels_of(address)
                .get(name)
                .map_or("", String::as_str),
            (_, Some("node.role")) if group.role == Role::Manager => "manager",
            (_, Some("node.role")) => "worker",
            (_, Some("node.hostname")) if !keeps_host_name => &host_name,
            (_, Some("node.id")) => "",
            _ => return true,
        };
        constraint.allows_value(value)
    };
    service.constraints().find(|constraint| !is_met(constraint))
}

/// Returns the number of nodes that `spec` adds, and that fit `service`.
pub(crate) fn new_nodes(service: &SwarmService, swarm: &SwarmView, spec: &Spec) -> usize {
    let known = BTreeSet::from_iter(swarm.nodes.iter().filter_map(|node| node.address.as_ref()));
    let addresses = spec
        .groups
        .values()
        .flat_map(kit_model::GroupSpec::active_nodes);
    addresses
        .filter(|address| {
            !known.contains(address) && unmet_on_new_node(service, spec, address, false).is_none()
        })
        .count()
}

/// True if `spec` has a node for new tasks of `service`, or a group that can grow by one.
pub(crate) fn has_place(service: &SwarmService, swarm: &SwarmView, spec: &Spec) -> bool {
    let is_paused = |address: &Address| {
        let group = spec.group_of(address);
        group.is_some_and(|group| group.availability_of(address) == Availability::Pause)
    };
    let accepts =
        |node: &Node| may_stay(service, node, spec) && !node.address.iter().any(is_paused);
    swarm.nodes.iter().any(accepts)
        || spec.groups.values().any(|group| {
            let mut addresses = group.active_nodes();
            grows_for(service, spec, &Address::of_slot(&group.name, 1))
                || addresses.any(|it| unmet_on_new_node(service, spec, &it, false).is_none())
        })
}

/// True if the group of a slot grows for waiting tasks, and its new nodes fit `service`.
pub(crate) fn grows_for(service: &SwarmService, spec: &Spec, slot: &Address) -> bool {
    let range = spec
        .group_of(slot)
        .and_then(kit_model::GroupSpec::task_range);
    range.is_some_and(|range| range.max > 0)
        && unmet_on_new_node(service, spec, slot, false).is_none()
}

/// True if a replicated service has fewer tasks on nodes than it wants.
pub(crate) fn lacks_placed_tasks(service: &SwarmService) -> bool {
    matches!(service.mode, ServiceMode::Replicated(replicas) if service.task_nodes().count() < replicas as usize)
}

/// True if a second task that waits could return to the node of the first one, which lacks its
/// volume.
pub(crate) fn could_swap_nodes(service: &SwarmService) -> bool {
    let mut pinned = service.pin.iter().flat_map(|pin| pin.nodes.values());
    service.has_data_per_slot()
        && lacks_placed_tasks(service)
        && pinned.any(|node| !service.has_task_on(node))
}

/// True if a node accepts new tasks of `service`, or keeps one that it has.
pub(crate) fn has_node(service: &SwarmService, swarm: &SwarmView) -> bool {
    swarm
        .nodes
        .iter()
        .filter(|node| service.fits(node))
        .any(|node| match node.availability {
            Availability::Active => true,
            Availability::Pause => service.has_task_on(&node.id),
            Availability::Drain => false,
        })
}

/// Returns the services that have lost all their nodes, and get none back from a running change or
/// repair, and those whose only tasks Docker no longer places.
pub fn stranded_services<'a>(
    swarm: &'a SwarmView,
    spec: &'a Spec,
    state: &'a ClusterState,
) -> impl Iterator<Item = &'a SwarmService> {
    let will_accept = |service: &SwarmService, node: &Node| {
        let is_changing = node.address.as_ref().is_some_and(|address| {
            let group = spec.group_of(address);
            state.intent(address).is_some()
                || state.is_held(address)
                || !node.is_ready()
                || group.is_some_and(|group| {
                    wanted_labels(group, address, node).is_some()
                        || wanted_availability(group, address, node).is_some()
                })
        });
        is_changing
            && may_stay(service, node, spec)
            && (service.pin.is_none() || service.is_pinned_to(&node.id))
    };
    swarm.workload.services().iter().filter(move |service| {
        service.was_placed
            && !matches!(service.mode, ServiceMode::Job | ServiceMode::Replicated(0))
            && (!has_node(service, swarm)
                || (service.has_stale_task && service.task_nodes().next().is_none()))
            && !swarm.nodes.iter().any(|node| will_accept(service, node))
            && new_nodes(service, swarm, spec) == 0
            && !spec.groups.values().any(|group| {
                group.count == 0 && grows_for(service, spec, &Address::of_slot(&group.name, 1))
            })
    })
}

/// True if a replicated service with data has a task on `node`.
pub(crate) fn runs_with_data_on(service: &SwarmService, node: &Node) -> bool {
    !service.data_on(&node.id).is_empty()
        && matches!(service.mode, ServiceMode::Replicated(_))
        && service.has_task_on(&node.id)
}

/// True if Docker could start the task of `node` on another node, away from its data.
#[must_use]
pub(crate) fn needs_pin(
    service: &SwarmService,
    node: &Node,
    swarm: &SwarmView,
    spec: &Spec,
) -> bool {
    // Its owner may add nodes for the other replicas at any time.
    let is_short = matches!(service.mode, ServiceMode::Replicated(replicas) if swarm.nodes.iter().filter(|it| service.fits_with(&it.id, &it.labels)).count() < replicas as usize);
    let could_take = |other: &Node| {
        let is_full =
            service.max_per_node == Some(1) && service.has_task_on(&other.id) && !is_short;
        other.id != node.id
            && !is_full
            && (service.fits_with(&other.id, &other.labels) || may_stay(service, other, spec))
    };
    let also_fits =
        |other: &Node| other.id != node.id && service.fits_with(&other.id, &other.labels);
    // The next revision, or a demotion, may add a node of its role while the task waits.
    let needs_only_a_role = (!service.constraints.is_empty() || swarm.nodes.iter().any(also_fits))
        && service
            .constraints()
            .all(|constraint| constraint.attribute().as_deref() == Some("node.role"));
    let may_grow = |group: &kit_model::GroupSpec| {
        let slot = Address::of_slot(&group.name, 1);
        group.autoscale.is_some() && unmet_on_new_node(service, spec, &slot, false).is_none()
    };
    runs_with_data_on(service, node)
        && (needs_only_a_role
            || spec.groups.values().any(may_grow)
            || swarm.nodes.iter().any(could_take)
            || new_nodes(service, swarm, spec) > 0)
}

/// Returns the pin that keeps all tasks of `service` where they are, or where they wait to return.
#[must_use]
pub(crate) fn pin_in_place(
    service: &SwarmService,
    swarm: &SwarmView,
    generation: Generation,
) -> Pin {
    let former = service.pin.as_ref().filter(|_| lacks_placed_tasks(service));
    let mut nodes = former.map_or_else(BTreeMap::new, |pin| pin.nodes.clone());
    let mut most_per_node = former.map_or(1, |pin| pin.most_per_node);
    for node in swarm
        .nodes
        .iter()
        .filter(|node| service.has_task_on(&node.id))
    {
        // A slot can have two nodes.
        let member = node
            .address
            .clone()
            .filter(|address| address.slot().is_none());
        nodes.insert(
            member.unwrap_or_else(|| node.id.as_str().into()),
            node.id.clone(),
        );
        let tasks = service
            .task_nodes()
            .filter(|other| **other == node.id)
            .count();
        most_per_node = most_per_node.max(saturating_count(tasks));
    }
    Pin {
        max_per_node: (nodes.len() > 1).then_some(1),
        image: None,
        nodes,
        most_per_node,
        generation,
    }
}
