//! Which services `kitc rebalance` restarts: those that Docker's scheduler would then spread more
//! evenly.

use std::collections::BTreeMap;

use kit_model::{
    DrainHazard, NodeId, ORDER_LABEL, START_FIRST, ServiceChange, ServiceMode, SwarmService,
};

use crate::budget::ServiceHealth;

/// Service whose tasks a restart spreads more evenly.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnevenService<'a> {
    pub service: &'a SwarmService,
    /// The change that does so within its disruption budget, or why there is none.
    pub change: Result<ServiceChange, RebalanceObstacle>,
}

/// Reason why a service is not restarted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum RebalanceObstacle {
    /// It has one task, and does not start first.
    #[display(
        "its only task would be down; the label {ORDER_LABEL}={START_FIRST} lets two run at once"
    )]
    SingleReplica,
    /// It has data on the disks of its nodes.
    #[display("its tasks would start without their data")]
    HasData,
    /// Some of its tasks do not run.
    #[display("it lacks tasks")]
    LacksTasks,
    /// Docker rolls out an update of it.
    #[display("an update of it is running")]
    Updating,
    /// Its last update is paused, so a restart would roll out the version that failed.
    #[display("its last update is paused after a failure")]
    PausedUpdate,
}

/// Number of tasks on each node.
type Load<'a> = BTreeMap<&'a NodeId, u64>;

/// Returns the uneven services in order of name. Each assumes that the ones before it have been
/// restarted.
#[must_use]
pub fn uneven_services<'a>(services: &[ServiceHealth<'a>]) -> Vec<UnevenService<'a>> {
    let mut load = Load::new();
    for (node, tasks) in services.iter().flat_map(ServiceHealth::tasks_by_node) {
        *load.entry(node).or_default() += u64::from(tasks);
    }
    let mut uneven = Vec::new();
    for health in services
        .iter()
        .filter(|health| matches!(health.service.mode, ServiceMode::Replicated(_)))
    {
        let own: Load<'a> = health
            .tasks_by_node()
            .map(|(node, tasks)| (node, u64::from(tasks)))
            .collect();
        let Some((own_after, load_after)) = restart(health, own.clone(), load.clone()) else {
            continue;
        };
        if (unevenness(&own_after), unevenness(&load_after))
            >= (unevenness(&own), unevenness(&load))
        {
            continue;
        }
        let change = change_of(health);
        if change.is_ok() {
            load = load_after;
        }
        uneven.push(UnevenService {
            service: health.service,
            change,
        });
    }
    uneven
}

/// Sum of squares: the smaller, the more even.
fn unevenness(load: &Load<'_>) -> u64 {
    load.values().map(|tasks| tasks * tasks).sum()
}

/// Returns the service's `own` tasks and all tasks on each node after a restart of each task.
/// Docker chooses the node with the fewest tasks of the service, and of those the one with the
/// fewest of all. `None` if a task would find no node.
fn restart<'a>(
    health: &ServiceHealth<'a>,
    mut own: Load<'a>,
    mut load: Load<'a>,
) -> Option<(Load<'a>, Load<'a>)> {
    let service = health.service;
    let tasks_on = |load: &Load<'a>, node: &NodeId| load.get(node).copied().unwrap_or(0);
    for from in health
        .tasks_by_node()
        .flat_map(|(node, tasks)| (0..tasks).map(move |_| node))
    {
        // A task that stops first has already left its node.
        let left = |node: &NodeId| u64::from(node == from && !service.starts_first());
        let rank = |node: &&NodeId| {
            (
                tasks_on(&own, node) - left(node),
                tasks_on(&load, node) - left(node),
            )
        };
        let has_room = |node: &&NodeId| {
            service
                .max_per_node
                .is_none_or(|max| rank(node).0 < u64::from(max))
        };
        let to = health
            .destinations()
            .map(|node| &node.id)
            .filter(has_room)
            .min_by_key(rank)?;
        for counts in [&mut own, &mut load] {
            *counts.entry(to).or_default() += 1;
            counts.entry(from).and_modify(|tasks| *tasks -= 1);
        }
    }
    Some((own, load))
}

fn change_of(health: &ServiceHealth<'_>) -> Result<ServiceChange, RebalanceObstacle> {
    let service = health.service;
    match service.hazard {
        Some(DrainHazard::PausedUpdate) => Err(RebalanceObstacle::PausedUpdate),
        _ if !service.data.is_empty() => Err(RebalanceObstacle::HasData),
        _ if service.is_updating => Err(RebalanceObstacle::Updating),
        _ if health.missing() > 0 => Err(RebalanceObstacle::LacksTasks),
        _ if health.wanted == 1 && !service.starts_first() && health.is_guarded() => {
            Err(RebalanceObstacle::SingleReplica)
        }
        _ => Ok(ServiceChange::Spread {
            parallelism: health.budget(),
            starts_first: service.starts_first(),
        }),
    }
}
