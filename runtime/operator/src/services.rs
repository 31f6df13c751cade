//! Services of the Swarm, as `kitc status`, `kitc plan` and the metrics show them.

pub(crate) mod data_risks;
mod drain;
mod held;
pub(crate) mod layout;
mod tasks;

use itertools::Itertools as _;
use kit_model::{
    Address, Availability, Kitc, Node, NodeState, ServiceMode, ServiceShortage, Spec, SwarmService,
    SwarmView, Workload,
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
    /// Names of those that should run, and have no task that runs or is about to.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub down: Vec<String>,
    /// Names of those whose first task is starting.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub starting: Vec<String>,
}

impl ServicesReport {
    /// Counts the tasks of all services. `None` if they were not read, or the state of their nodes
    /// is unknown, as after an election. With `has_empty_group`, a global service may have no node.
    pub(crate) fn from_swarm(swarm: &SwarmView, has_empty_group: bool) -> Option<Self> {
        let all =
            health_of_services(swarm).filter(|all| all.is_empty() || !has_unknown_tasks(swarm))?;
        let lacking = all
            .iter()
            .filter(|health| health.missing() > 0)
            .map(|health| health.shortage());
        let must_run = |service: &SwarmService| match service.mode {
            ServiceMode::Replicated(replicas) => replicas > 0,
            _ => {
                service.stop.is_none()
                    && (!has_empty_group
                        || swarm.nodes.iter().any(|node| {
                            node.availability == Availability::Active && service.fits(node)
                        }))
            }
        };
        let names = |is_starting| {
            let idle = all
                .iter()
                .filter(|it| it.running == 0 && must_run(it.service));
            idle.filter(|it| (it.broken() < it.wanted) == is_starting)
                .map(|it| it.service.name.clone())
                .collect()
        };
        Some(Self {
            count: all.len(),
            down: names(false),
            starting: names(true),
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

#[cfg(test)]
mod tests {
    use kit_model::{Resources, Task, TaskState};

    use super::*;

    /// Returns the numbers of services that are down and that start.
    fn counts(mode: ServiceMode, state: Option<TaskState>, has_empty_group: bool) -> [usize; 2] {
        let (mut service, mut swarm) = (SwarmService::new("web", mode), SwarmView::default());
        service.tasks.extend(state.map(|state| Task {
            node: None,
            state,
            error: None,
            reserved: Resources::NONE,
        }));
        swarm.set_services([service].into());
        let report = ServicesReport::from_swarm(&swarm, has_empty_group).unwrap();
        [report.down.len(), report.starting.len()]
    }

    #[test]
    fn service_without_a_task_is_down_unless_it_starts_or_wants_none() {
        let one = ServiceMode::Replicated(1);
        assert_eq!(counts(one, Some(TaskState::Unplaced), true), [1, 0]);
        assert_eq!(counts(one, Some(TaskState::Restarting), false), [1, 0]);
        assert_eq!(counts(one, Some(TaskState::Starting), false), [0, 1]);
        assert_eq!(counts(ServiceMode::Replicated(0), None, false), [0, 0]);
        assert_eq!(counts(ServiceMode::Global, None, false), [1, 0]);
        assert_eq!(counts(ServiceMode::Global, None, true), [0, 0]);
    }
}
