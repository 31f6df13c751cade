//! Which services `kitc apply --rebalance` restarts: those that Docker's scheduler would then spread more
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
    /// The tasks that its disruption budget lets restart at a time, or why it is not restarted.
    pub parallelism: Result<u32, RebalanceObstacle>,
}

impl UnevenService<'_> {
    /// Returns the change that restarts it.
    ///
    /// # Errors
    /// Why it is not restarted.
    pub fn change(&self) -> Result<ServiceChange, RebalanceObstacle> {
        Ok(ServiceChange::Spread {
            parallelism: self.parallelism?,
            starts_first: self.service.starts_first(),
        })
    }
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
type Load<'a> = BTreeMap<&'a NodeId, u32>;

/// Returns the uneven services in order of name. Each assumes that the ones before it have been
/// restarted.
#[must_use]
pub fn uneven_services<'a>(services: &[ServiceHealth<'a>]) -> Vec<UnevenService<'a>> {
    let mut load = Load::new();
    for (node, tasks) in services.iter().flat_map(ServiceHealth::tasks_by_node) {
        *load.entry(node).or_default() += tasks;
    }
    let mut uneven = Vec::new();
    for health in services {
        let (service, own) = (health.service, Load::from_iter(health.tasks_by_node()));
        if let ServiceMode::Replicated(_) = service.mode
            && let Some([own_after, load_after]) = restart(health, own.clone(), load.clone())
            && [&own_after, &load_after].map(unevenness) < [&own, &load].map(unevenness)
        {
            let parallelism = parallelism_of(health);
            if parallelism.is_ok() {
                load = load_after;
            }
            uneven.push(UnevenService {
                service,
                parallelism,
            });
        }
    }
    uneven
}

/// Sum of squares: the smaller, the more even.
fn unevenness(load: &Load<'_>) -> u64 {
    load.values().map(|&tasks| u64::from(tasks).pow(2)).sum()
}

/// Returns the service's `own` tasks and all tasks on each node after a restart of each task.
/// Docker chooses the node with the fewest tasks of the service, and of those the one with the
/// fewest of all. `None` if a task would find no node.
fn restart<'a>(
    health: &ServiceHealth<'a>,
    mut own: Load<'a>,
    mut load: Load<'a>,
) -> Option<[Load<'a>; 2]> {
    let service = health.service;

    for from in health
        .tasks_by_node()
        .flat_map(|(node, tasks)| (0..tasks).map(move |_| node))
    {
        // A task that stops first has already left its node.
        let left = |node: &NodeId| u32::from(node == from && !service.starts_first());
        let rank = |node: &&NodeId| {
            [&own, &load].map(|counts| counts.get(*node).unwrap_or(&0) - left(node))
        };
        let has_room = |node: &&NodeId| service.max_per_node.is_none_or(|max| rank(node)[0] < max);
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
    Some([own, load])
}

fn parallelism_of(health: &ServiceHealth<'_>) -> Result<u32, RebalanceObstacle> {
    let service = health.service;
    match service.hazard {
        Some(DrainHazard::PausedUpdate) => Err(RebalanceObstacle::PausedUpdate),
        _ if !service.data.is_empty() => Err(RebalanceObstacle::HasData),
        _ if service.is_updating => Err(RebalanceObstacle::Updating),
        _ if health.missing() > 0 => Err(RebalanceObstacle::LacksTasks),
        _ if health.wanted == 1 && !service.starts_first() && health.is_guarded() => {
            Err(RebalanceObstacle::SingleReplica)
        }
        _ => Ok(health.budget()),
    }
}
