//! Services of the Swarm, as `kitc status`, `kitc plan` and the metrics show them.

pub(crate) mod data_risks;
mod drain;
mod held;
pub(crate) mod layout;
mod tasks;

use itertools::Itertools as _;
use kit_model::{
    Address, Availability, Kitc, Node, NodeState, ServiceShortage, Spec, SwarmService, SwarmView,
    Workload,
};
use kit_planner::{ServiceHealth, service_health, stranded_services};
use serde::Serialize;

use crate::{ClusterView, ConditionReport};

/// Code of a service that has lost all its nodes.
pub const NO_NODE: &str = "KIT7097";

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
        let all =
            health_of_services(swarm).filter(|all| all.is_empty() || !has_unknown_tasks(swarm))?;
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

fn has_unknown_tasks(swarm: &SwarmView) -> bool {
    swarm
        .nodes
        .iter()
        .any(|node| node.state == NodeState::Unknown && node.running_tasks > 0)
}

impl ClusterView {
    /// Returns a condition for each service that has lost all its nodes.
    pub(crate) fn services_without_node(&self) -> Vec<ConditionReport> {
        let (Some(spec), Some(state), Ok(swarm)) = (self.committed(), self.state(), &self.swarm)
        else {
            return Vec::new();
        };
        let condition = |service: &SwarmService| {
            let (message, command) = explain_stranded(service, swarm, spec);
            ConditionReport {
                address: Some(service.address()),
                ..ConditionReport::urgent(NO_NODE, message, Some(command))
            }
        };
        stranded_services(swarm, spec, state)
            .map(condition)
            .collect()
    }
}

/// Returns why a service has no node, and the command that helps.
fn explain_stranded(service: &SwarmService, swarm: &SwarmView, spec: &Spec) -> (String, Kitc) {
    let name_of = |node: &Node| {
        node.address
            .as_ref()
            .map_or(node.id.to_string(), Address::to_string)
    };
    let fitting = || swarm.nodes.iter().filter(|node| service.fits(node));
    if fitting().any(|node| node.availability == Availability::Active) {
        let message = "Docker does not place its task, because the service was changed while that had no node";
        return (
            message.to_owned(),
            Kitc::ForceUpdate((&service.name).into()),
        );
    }
    let homes = swarm
        .nodes
        .iter()
        .filter(|node| service.is_pinned_to(&node.id))
        .map(name_of)
        .join(", ");
    let constraints = service.constraints.join("` and `");
    let first = fitting().next();
    let why = match first {
        Some(node) if node.availability == Availability::Drain => {
            format!("{} is drained", name_of(node))
        }
        Some(node) => format!("{} is paused", name_of(node)),
        None if constraints.is_empty() => "none has its platform or its data".to_owned(),
        None if homes.is_empty() => format!("none meets `{constraints}`"),
        None => format!("its data is on {homes}, which does not meet `{constraints}`"),
    };
    let command = if let Some(address) = first.and_then(|node| node.address.as_ref())
        && let Some(group) = spec.group_of(address)
        && spec.contains(address)
        && group.availability_of(address) == Availability::Active
    {
        Kitc::UndoDrain(address.into())
    } else {
        Kitc::Explain(NO_NODE.into())
    };
    (format!("no node accepts it: {why}"), command)
}
