//! Warnings about a running cluster that require no action.

use std::collections::BTreeSet;

use kit_model::{
    Address, BUDGET_LABEL, DATA_LABEL, DATA_LABEL_VALUES, DrainHazard, IpNet, ORDER_LABEL,
    START_FIRST, Spec, SwarmView, Workload, overlap,
};

use crate::ClusterView;

impl ClusterView {
    /// Returns warnings that do not depend on a change of the revision.
    #[must_use]
    pub fn warnings(&self, spec: &Spec) -> Vec<String> {
        let of_services = self.swarm.iter().flat_map(service_warnings);
        let own = self
            .drain_warning(spec)
            .into_iter()
            .chain(self.restore_warning());
        self.overlay_warnings(spec)
            .into_iter()
            .chain(own)
            .chain(of_services)
            .collect()
    }

    /// Returns a warning if a service has temporary settings that no controller will take back.
    fn restore_warning(&self) -> Option<String> {
        let services = self.swarm.as_ref().ok()?.workload.services();
        if !self.state()?.guard.pinning
            && let Some(service) = services.iter().find(|service| service.pin.is_some())
        {
            return Some(format!(
                "service {} still has the constraint of Kit's label `kit.pin`; deploying its stack removes it",
                service.name
            ));
        }
        let service = services.iter().find(|service| service.leaving.is_some())?;
        (!self.state()?.guard.moving).then(|| {
            format!(
                "service {} has temporary settings from `kitc drain` or `kitc rebalance`; if that has ended early, run it again",
                service.name
            )
        })
    }

    /// Returns a warning if operators have drained all nodes that `spec` keeps.
    fn drain_warning(&self, spec: &Spec) -> Option<String> {
        let (nodes, state) = (&self.swarm.as_ref().ok()?.nodes, self.state()?);
        let drained = nodes
            .iter()
            .filter(|node| node.availability == kit_model::Availability::Drain);
        let drained: BTreeSet<&Address> =
            drained.filter_map(|node| node.address.as_ref()).collect();
        let is_drained =
            |address: &Address| drained.contains(address) && state.intent(address).is_none();
        let groups = spec.groups.values();
        let mut addresses = groups.flat_map(kit_model::GroupSpec::active_nodes);
        let first = addresses.next().filter(is_drained)?;
        addresses.all(|it| is_drained(&it)).then(|| {
            format!("all remaining nodes are drained, such as {first}, so no service can run")
        })
    }

    fn overlay_warnings(&self, spec: &Spec) -> Vec<String> {
        let Some(network) = spec.network() else {
            return Vec::new();
        };
        let overlapping = self
            .overlay_pools
            .iter()
            .filter(|pool| overlap(pool, &network));
        let warning = |pool: &IpNet| {
            format!(
                "overlay networks use addresses of {pool}, which overlaps the machines' network {network}: containers cannot reach \
                 machines at these addresses. Create overlay networks with a subnet outside of {network}: \
                 `docker network create --driver overlay --subnet SUBNET NAME`"
            )
        };
        overlapping.map(warning).collect()
    }

    /// Returns a warning for each container that should run, and has failed to start.
    pub(crate) fn container_warnings(&self) -> Vec<String> {
        let Ok(swarm) = &self.swarm else {
            return Vec::new();
        };
        let mut warnings = Vec::new();
        for (node, containers) in &swarm.containers {
            let Some(address) = swarm.node(node).and_then(|node| node.address.as_ref()) else {
                continue;
            };
            for container in containers.iter().filter(|container| container.has_failed) {
                warnings.push(format!(
                    "{address}: container {} has failed to start. If it lacks only its overlay \
                     network, Kit starts it within a minute once the node is active",
                    container.name
                ));
            }
        }
        warnings
    }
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
                DATA_LABEL,
                invalid_data,
                &DATA_LABEL_VALUES.join(" or "),
                "ignores it",
            ),
        ] {
            warnings.extend(invalid.map(|value| format!("service {name} has the label {label}={value}: expected {expected}. Kit {fallback}")));
        }
        if service.order_label.as_deref() == Some(START_FIRST)
            && let Some(data) = service.data.first()
        {
            warnings.push(format!("service {name} has data in {data}, so Kit ignores its label {ORDER_LABEL}: the new task would start empty"));
        }
        if service.pin.is_some() {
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
