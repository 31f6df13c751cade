//! Services of the Swarm, as `kitc status`, `kitc plan` and the metrics show them.

use itertools::Itertools as _;
use kit_model::{
    Address, Availability, BUDGET_LABEL, DATA_LABEL, DATA_LABEL_VALUES, DrainHazard, MEMBER_LABEL,
    Node, NodeState, ORDER_LABEL, START_FIRST, ServiceMode, ServiceShortage, Spec, SwarmService,
    SwarmView, Workload,
};
use kit_planner::{
    DataEffect, DataFate, ServiceHealth, data_at_risk, service_health, stranded_services,
};
use serde::Serialize;

use crate::condition::ConditionReport;
use crate::view::ClusterView;

/// Code of a service that has lost all its nodes.
pub(crate) const NO_NODE: &str = "KIT7097";

const USE_A_VOLUME: &str = "move it into a named volume, such as `volumes: [\"data:/data\"]`";
const LABEL_ITS_MEMBERS: &str = "give the members with its data a label in `nodes`, and add a \
    constraint on it and `max_replicas_per_node: 1`";

/// Services of the Swarm, without jobs.
#[derive(Debug, Clone, Default, Serialize)]
pub struct ServicesReport {
    pub count: usize,
    /// Those that lack tasks, in order of name.
    pub lacking: Vec<ServiceShortage>,
}

impl ServicesReport {
    /// Counts the tasks of all services. `None` if they were not read, or the state of their nodes
    /// is unknown, as after an election.
    pub(crate) fn from_swarm(swarm: &SwarmView) -> Option<Self> {
        let Workload::Services(services) = &swarm.workload else {
            return None;
        };
        if !services.is_empty() && has_unknown_tasks(swarm) {
            return None;
        }
        let all = service_health(swarm, services, |_| false);
        let lacking = all
            .iter()
            .filter(|health| health.missing() > 0)
            .map(|health| health.shortage());
        Some(Self {
            count: all.len(),
            lacking: lacking.collect(),
        })
    }
}

/// Returns the health of each service. None if the services were not read.
pub(crate) fn health_of_services(swarm: &SwarmView) -> Option<Vec<ServiceHealth<'_>>> {
    match &swarm.workload {
        Workload::Services(services) => Some(service_health(swarm, services, |_| false)),
        Workload::NotRead | Workload::Unreadable(_) => None,
    }
}

pub(crate) fn has_unknown_tasks(swarm: &SwarmView) -> bool {
    swarm
        .nodes
        .iter()
        .any(|node| node.state == NodeState::Unknown && node.running_tasks > 0)
}

/// Returns warnings about services that cannot be read, labels that Kit ignores, and finished jobs.
pub(crate) fn service_warnings(swarm: &SwarmView) -> Vec<String> {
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

/// Data that the failure of a machine would delete or leave behind.
#[derive(Debug, Clone, Serialize)]
pub struct DataRisk {
    /// Name of the service or container.
    pub owner: String,
    pub message: String,
    /// The change that makes it safe.
    pub remedy: String,
}

impl DataRisk {
    /// `effects` differ only in their node.
    fn new(effects: &[DataEffect], spec: &Spec, swarm: &SwarmView) -> Self {
        let DataEffect {
            fate,
            owner,
            address,
            is_container,
            is_old_copy,
            ..
        } = &effects[0];
        let kind = if *is_container {
            "container"
        } else {
            "service"
        };
        let harm = match fate {
            DataFate::Deleted => "which is deleted with the machine",
            DataFate::LeftBehind | DataFate::Kept => {
                "and starts empty on another node after a failure"
            }
        };
        // The label has the member's first address.
        let constraint = |member: &str| {
            format!(
                "`constraints: [node.labels.{MEMBER_LABEL} == {member}]` under `deploy.placement`"
            )
        };
        let service = swarm
            .workload
            .services()
            .iter()
            .find(|service| service.name == *owner);
        let is_single = service.is_some_and(|service| service.mode == ServiceMode::Replicated(1));
        let former = service.iter().flat_map(|service| {
            service
                .used_nodes
                .iter()
                .filter(|node| !service.has_task_on(node))
        });
        let former = former
            .filter_map(|node| Some(swarm.node(node)?.address.as_ref()?.current(&spec.moves)))
            .join(", ");
        let (any, own) = (constraint("GROUP.MEMBER"), constraint(address.as_str()));
        let mut remedy = match fate {
            _ if *is_old_copy => "check if the service lacks something of that copy".to_owned(),
            DataFate::Deleted if spec.has_volume(address) => USE_A_VOLUME.to_owned(),
            DataFate::Deleted if *is_container => "move it to a member with a volume".to_owned(),
            DataFate::Deleted => format!("move it to a member with a volume, and add {any}"),
            _ if is_single && former.is_empty() => format!("add {own}"),
            _ if is_single => format!("add {any}"),
            _ => LABEL_ITS_MEMBERS.to_owned(),
        };
        if *fate != DataFate::Deleted && !former.is_empty() {
            remedy = format!(
                "it has moved, and left a copy on {former}. Check which copy it needs, then {remedy}"
            );
        }
        let places = spec.moves.in_text(&DataEffect::describe_places(effects));
        Self {
            owner: owner.clone(),
            message: format!("{kind} {owner} has {places}, {harm}"),
            remedy,
        }
    }
}

impl ClusterView {
    /// Returns the data at risk, the worst first.
    pub(crate) fn data_risks(&self) -> Vec<DataRisk> {
        let (Some(spec), Ok(inventory), Ok(swarm)) =
            (self.committed(), &self.inventory, &self.swarm)
        else {
            return Vec::new();
        };
        let effects = data_at_risk(&self.specs, spec, inventory, swarm);
        effects
            .chunk_by(DataEffect::is_like)
            .map(|effects| DataRisk::new(effects, spec, swarm))
            .collect()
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

    /// Returns a condition for each service that has lost all its nodes.
    pub(crate) fn services_without_node(&self) -> Vec<ConditionReport> {
        let (Some(spec), Some(state), Ok(swarm)) = (self.committed(), self.state(), &self.swarm)
        else {
            return Vec::new();
        };
        let condition = |service: &SwarmService| {
            let name_of = |node: &Node| {
                node.address
                    .as_ref()
                    .map_or_else(|| node.id.to_string(), ToString::to_string)
            };
            let fitting = Vec::from_iter(swarm.nodes.iter().filter(|node| service.fits(node)));
            if fitting
                .iter()
                .any(|node| node.availability == Availability::Active)
            {
                let message = "Docker does not place its task, because the service was changed while that had no node";
                return no_node(
                    service,
                    message.to_owned(),
                    format!("docker service update --force {}", service.name),
                );
            }
            let homes = swarm
                .nodes
                .iter()
                .filter(|node| service.is_pinned_to(&node.id))
                .map(name_of)
                .join(", ");
            let constraints = service
                .constraints
                .iter()
                .map(|text| format!("`{text}`"))
                .join(" and ");
            let why = match fitting.first() {
                Some(node) if node.availability == Availability::Drain => {
                    format!("{} is drained", name_of(node))
                }
                Some(node) => format!("{} is paused", name_of(node)),
                None if constraints.is_empty() => "none has its platform or its data".to_owned(),
                None if homes.is_empty() => format!("none meets {constraints}"),
                None => format!("its data is on {homes}, which does not meet {constraints}"),
            };
            let is_active_in_file = |address: &&Address| {
                spec.contains(address)
                    && spec
                        .group_of(address)
                        .is_some_and(|group| group.availability_of(address) == Availability::Active)
            };
            let command = match fitting
                .first()
                .and_then(|node| node.address.as_ref())
                .filter(is_active_in_file)
            {
                Some(address) => format!("kitc drain {address} --undo"),
                None => format!("kitc explain {NO_NODE}"),
            };
            no_node(service, format!("no node accepts it: {why}"), command)
        };
        stranded_services(swarm, spec, state)
            .map(condition)
            .collect()
    }
}

fn no_node(service: &SwarmService, message: String, command: String) -> ConditionReport {
    ConditionReport {
        address: Some(service.address()),
        code: NO_NODE,
        message,
        action_required: true,
        command: Some(command),
    }
}
