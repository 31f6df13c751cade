//! Warnings about a running cluster that require no action.

use kit_model::{
    Address, Availability, BUDGET_LABEL, ClusterState, DATA_LABEL, DATA_LABEL_VALUES, DrainHazard,
    GroupSpec, Kitc, Monitoring, ORDER_LABEL, SCALE_DOWN_LABEL, START_FIRST, Spec, SwarmService,
    SwarmView, Workload, overlap,
};

use super::conditions::list;
use super::table::MAX_ROWS_PER_GROUP;
use crate::{ClusterView, MemberReport};

impl ClusterView {
    /// Returns warnings that do not depend on a change of the revision.
    pub(crate) fn warnings(&self, spec: &Spec) -> Vec<String> {
        let mut warnings = Vec::new();
        for pool in &self.overlay_pools {
            if let Some(network) = spec.network()
                && overlap(pool, &network)
            {
                warnings.push(format!(
                    "overlay networks use addresses of {pool}, which overlaps the machines' network {network}: containers cannot reach \
                     machines at these addresses. Create overlay networks with a subnet outside of {network}: \
                     `docker network create --driver overlay --subnet SUBNET NAME`"
                ));
            }
        }
        if let (Ok(swarm), Some(state)) = (&self.swarm, self.state()) {
            warnings.extend(drain_warning(swarm, state, spec));
            warnings.extend(restore_warning(swarm, state));
        }
        warnings.extend(self.swarm.iter().flat_map(service_warnings));
        warnings
    }
}

/// Returns a warning if a service has temporary settings that no controller will take back.
fn restore_warning(swarm: &SwarmView, state: &ClusterState) -> Option<String> {
    let services = || swarm.workload.services().iter();
    if let Some(service) = services().find(|service| service.pin.is_some() && !state.guard.pinning)
    {
        return Some(format!(
            "service {} still has the constraint of Kit's label `kit.pin`; deploying its stack removes it",
            service.name
        ));
    }
    let service = services().find(|service| service.leaving.is_some() && !state.guard.moving)?;
    Some(format!(
        "service {} still has Kit's temporary settings for a drain; deploying its stack removes them",
        service.name
    ))
}

/// Returns a warning if operators have drained all nodes that `spec` keeps.
fn drain_warning(swarm: &SwarmView, state: &ClusterState, spec: &Spec) -> Option<String> {
    let is_drained = |address: &Address| {
        state.intent(address).is_none()
            && swarm
                .nodes_of(address)
                .any(|node| node.availability == Availability::Drain)
    };
    let mut addresses = spec.groups.values().flat_map(GroupSpec::active_nodes);
    let first = addresses.next().filter(is_drained)?;
    addresses
        .all(|address| is_drained(&address))
        .then(|| format!("all remaining nodes are drained, such as {first}, so no service can run"))
}

/// Returns a warning if nodes report other SSH keys than `spec` has.
pub(super) fn key_warning(spec: &Spec, members: &[MemberReport]) -> Option<String> {
    let keys = &spec.monitoring.authorized_keys;
    let wanted = Monitoring::hash_of_keys(keys);
    let outdated = members.iter().filter(|member| {
        member.facts.as_ref().is_some_and(|facts| {
            facts
                .authorized_keys
                .as_ref()
                .map_or(!keys.is_empty(), |hash| *hash != wanted)
        })
    });
    let addresses = list(outdated.map(|member| &member.address), MAX_ROWS_PER_GROUP)?;
    Some(format!(
        "{addresses}: the committed `authorized_keys` are not confirmed yet. That takes about a minute; a machine with an older kitc needs `{}`",
        Kitc::Replace("ADDRESS".into())
    ))
}

/// Returns a warning for each container that should run, and has failed to start.
pub(super) fn container_warnings(swarm: &SwarmView) -> impl Iterator<Item = String> {
    swarm.containers.iter().flat_map(|(node, containers)| {
        let failed = containers.iter().filter(|container| container.has_failed);
        failed.filter_map(|container| {
            Some(format!(
                "{}: container {} has failed to start. If it lacks only its overlay network, Kit \
                 starts it within a minute once the node is active",
                swarm.node(node)?.address.as_ref()?,
                container.name
            ))
        })
    })
}

/// True if only its pin keeps a service from one of the nodes.
fn is_kept_by_pin_alone(service: &SwarmService, swarm: &SwarmView) -> bool {
    let mut nodes = swarm.nodes.iter();
    nodes.any(|node| service.fits_with(&node.id, &node.labels) && !service.fits(node))
}

/// Returns warnings about services that cannot be read, labels that Kit ignores, and finished jobs.
fn service_warnings(swarm: &SwarmView) -> Vec<String> {
    if let Workload::Unreadable(why) = &swarm.workload {
        return vec![format!(
            "cannot read the Swarm's services, so updates wait: {why}"
        )];
    }
    let mut warnings = Vec::new();
    for service in swarm.workload.services() {
        let name = &service.name;
        let invalid_data = service
            .data_label
            .as_deref()
            .filter(|label| !DATA_LABEL_VALUES.contains(label));
        for (label, invalid, expected, fallback) in [
            (
                BUDGET_LABEL,
                service.invalid_budget(),
                "a number or a percentage above 0",
                "uses 25%",
            ),
            (
                ORDER_LABEL,
                service.invalid_order(),
                START_FIRST,
                "ignores it",
            ),
            (
                SCALE_DOWN_LABEL,
                service.invalid_scale_down(),
                "true or false",
                "keeps its nodes",
            ),
            (
                DATA_LABEL,
                invalid_data,
                &DATA_LABEL_VALUES.join(" or "),
                "ignores it",
            ),
        ] {
            warnings.extend(invalid.map(|value| format!("service {name} has the label {label}={value}: expected {expected}. Kit {fallback}")));
        }
        if service.order_label.as_deref() == Some(START_FIRST)
            && service.has_data()
            && let Some(data) = service.data.first()
        {
            warnings.push(format!("service {name} has data in {data}, so Kit ignores its label {ORDER_LABEL}: the new task would start empty"));
        }
        if service.is_pinned_to_image() {
            warnings.push(format!("service {name} is pinned to the nodes that have {}, because another node cannot pull it. Kit removes the pin after the change of its node", service.image_name()));
        } else if is_kept_by_pin_alone(service, swarm) {
            warnings.push(format!(
                "service {name} is pinned to its data. Do not deploy it now: that removes the \
                 pin, and it may start empty on another node"
            ));
        }
        if let Some(hazard @ DrainHazard::FinishedJob) = service.hazard {
            warnings.push(format!(
                "job {name} has finished tasks. {hazard}. Remove the job when it is done"
            ));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use kit_model::ServiceMode;
    use serde_json::{from_value, json};

    use super::*;

    fn warns_about_pin(constraints: &[&str]) -> bool {
        let node = |(id, labels)| {
            let node = json!({
                "id": id, "labels": labels, "role": "worker", "availability": "active",
                "state": "ready", "running_tasks": 0, "version": 1,
            });
            from_value(node).unwrap()
        };
        let pin = json!({ "nodes": { "db.d1": "n1" }, "most_per_node": 1, "generation": 0 });
        let service = SwarmService {
            constraints: constraints.iter().map(|&it| it.to_owned()).collect(),
            pin: from_value(pin).unwrap(),
            ..SwarmService::new("db", ServiceMode::Replicated(1))
        };
        let nodes = [("n1", json!({ "database": "true" })), ("n2", json!({}))];
        let swarm = SwarmView {
            nodes: nodes.map(node).into(),
            workload: Workload::Services([service].into()),
            ..SwarmView::default()
        };
        !service_warnings(&swarm).is_empty()
    }

    #[test]
    fn deployment_is_a_risk_only_if_another_node_fits_without_the_pin() {
        assert!(warns_about_pin(&[]));
        assert!(!warns_about_pin(&["node.labels.database==true"]));
    }
}
