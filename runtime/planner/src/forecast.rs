//! Forecast of what the replacement and removal of nodes does to the Swarm's services.

use std::collections::BTreeSet;
use std::fmt;

use kit_model::{Address, Node, NodeId, ServiceMode, Spec, SwarmService, SwarmView};
use serde::Serialize;

use crate::budget::{ServiceHealth, saturating_count, service_health};

/// Number of services that the text names. JSON has all.
const MAX_NAMED: usize = 10;

/// Effect of a change on the services. Jobs are left out: they get the drain time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct ServiceForecast {
    /// Number of services that stay within their disruption budget.
    pub stay_up: usize,
    /// The other services, in order of name.
    pub affected: Vec<AffectedService>,
}

/// Service that a change takes below its budget.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AffectedService {
    pub name: String,
    /// The effect on it, as the rest of a sentence that starts with its name.
    pub effect: String,
    /// True if it may end permanently, which an operator must allow.
    pub needs_approval: bool,
}

impl ServiceForecast {
    /// Forecasts the replacement or removal of the machines at `changed`. `spec` is the new
    /// revision.
    ///
    /// It assumes that no node fails during the change, and that each node that fits a service has
    /// the CPU and memory for it.
    #[must_use]
    pub fn new(
        swarm: &SwarmView,
        services: &[SwarmService],
        spec: &Spec,
        changed: &BTreeSet<&Address>,
    ) -> Self {
        let is_changed = |node: &&Node| {
            node.address
                .as_ref()
                .is_some_and(|address| changed.contains(address))
        };
        let leaving: Vec<&Node> = swarm.nodes.iter().filter(is_changed).collect();
        let known: BTreeSet<&Address> = swarm
            .nodes
            .iter()
            .filter_map(|node| node.address.as_ref())
            .collect();
        let groups = spec.groups.values();
        let new_nodes = groups
            .flat_map(kit_model::GroupSpec::active_nodes)
            .filter(|address| !known.contains(address))
            .count();
        let mut forecast = Self::default();
        for health in service_health(swarm, services, |_| false)
            .iter()
            .filter(|health| expected(health) > 0)
        {
            let name = health.service.name.clone();
            match effect_on(health, &leaving, new_nodes, spec) {
                Some((effect, ends)) => {
                    let needs_approval = ends && health.is_guarded();
                    forecast.affected.push(AffectedService {
                        name,
                        effect,
                        needs_approval,
                    });
                }
                None => forecast.stay_up += 1,
            }
        }
        forecast
    }

    /// Returns the services that may end permanently.
    pub fn needing_approval(&self) -> impl Iterator<Item = &AffectedService> {
        self.affected
            .iter()
            .filter(|service| service.needs_approval)
    }
}

/// Returns the number of tasks that run, or will when the change begins: Kit waits for those that
/// start.
const fn expected(health: &ServiceHealth<'_>) -> u32 {
    health.wanted - health.broken()
}

/// Returns what happens to a service, and whether it may end permanently. `None` if it stays within
/// its budget.
fn effect_on(
    health: &ServiceHealth<'_>,
    leaving: &[&Node],
    new_nodes: usize,
    spec: &Spec,
) -> Option<(String, bool)> {
    let fullest = leaving
        .iter()
        .copied()
        .max_by_key(|node| health.tasks_on(&node.id))?;
    let address = fullest
        .address
        .as_ref()
        .filter(|_| health.tasks_on(&fullest.id) > 0)?;
    let ids: BTreeSet<&NodeId> = leaving.iter().map(|node| &node.id).collect();
    let is_removed = |node: &Node| {
        node.address
            .as_ref()
            .is_some_and(|address| !spec.contains(address))
    };
    // Whether a new node fits is known only once it exists. The controller checks that before the
    // drain.
    let may_move_to_new_node =
        new_nodes > 0 && health.destinations().any(is_removed) && health.service.hazard.is_none();
    if let Some(why) = health
        .why_ends(&ids, spec)
        .filter(|_| !may_move_to_new_node)
    {
        return Some((format!("may end permanently: {why}"), true));
    }
    let size = match (health.service.mode, health.wanted) {
        (ServiceMode::Replicated(_), 1) => "1 replica".to_owned(),
        (ServiceMode::Replicated(_), replicas) => format!("{replicas} replicas"),
        (_, 1) => "global, 1 node".to_owned(),
        (_, nodes) => format!("global, {nodes} nodes"),
    };
    let surges = |node: &Node| {
        let group = node
            .address
            .as_ref()
            .and_then(|address| spec.group_of(address));
        ids.contains(&node.id)
            && !is_removed(node)
            && group.is_some_and(|group| group.max_surge.of(group.count) > 0)
    };
    // A successor is one more node that fits, if no node that is replaced lacks one.
    let replaced = || {
        health
            .destinations()
            .filter(|node| ids.contains(&node.id) && !is_removed(node))
    };
    let has_successors = replaced().next().is_some() && replaced().all(surges);
    let staying = health
        .destinations()
        .filter(|node| !is_removed(node))
        .count()
        + usize::from(has_successors);
    let room = saturating_count(staying.saturating_sub(usize::from(!is_removed(fullest))));
    if health.service.starts_first()
        && room.saturating_mul(health.service.max_per_node.unwrap_or(u32::MAX)) >= health.wanted
    {
        return None;
    }
    if staying <= 1 && !is_removed(fullest) && health.tasks_on(&fullest.id) >= expected(health) {
        return Some((
            format!("({size}, pinned to {address}) stops during that node's update"),
            false,
        ));
    }
    // The tasks of the first node crowd on the others, and a later drain takes them together.
    let others = saturating_count(staying.saturating_sub(1));
    let crowded = if replaced().count() > 1 {
        health.most_per_node(others)
    } else {
        0
    };
    let lost = health.tasks_on(&fullest.id).max(crowded);
    let place = match lost > health.tasks_on(&fullest.id) {
        true => format!(", only {staying} nodes fit"),
        false if lost > 1 => format!(", {lost} on {address}"),
        false if expected(health) < health.wanted => format!(", {} running", expected(health)),
        false => String::new(),
    };
    if lost >= expected(health) {
        Some((
            format!("({size}{place}) is down while it starts on another node"),
            false,
        ))
    } else {
        (lost > health.budget()).then(|| {
            (
                format!("({size}{place}) loses {lost} tasks at a time"),
                false,
            )
        })
    }
}

impl fmt::Display for ServiceForecast {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Services: {} {} up",
            self.stay_up,
            if self.stay_up == 1 { "stays" } else { "stay" }
        )?;
        let others = self
            .affected
            .iter()
            .filter(|service| !service.needs_approval);
        for service in self.needing_approval().chain(others).take(MAX_NAMED) {
            write!(f, "; {} {}", service.name, service.effect)?;
        }
        match self.affected.len().saturating_sub(MAX_NAMED) {
            0 => Ok(()),
            more => write!(f, "; {more} more are affected (--format json lists all)"),
        }
    }
}
