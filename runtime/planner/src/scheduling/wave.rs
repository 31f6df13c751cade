//! Nodes that are drained together, and what that takes from each service.
//!
//! A wave can have thousands of nodes. It keeps sums, so that the cost of one more node does not
//! depend on their number.

use std::cell::RefCell;
use std::collections::BTreeSet;

use kit_model::{Availability, Node, NodeId, ServiceMode};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::observation::saturating_count;
use crate::scheduling::budget::ServiceHealth;

/// Nodes that are drained together. It knows a service by [`ServiceHealth::index`].
#[derive(Default)]
pub(crate) struct Wave<'a> {
    nodes: Vec<&'a Node>,
    ids: FxHashSet<&'a NodeId>,
    losses: FxHashMap<usize, Loss>,
    /// The services with a loss, after their [`spare_nodes`].
    by_spare_nodes: BTreeSet<(usize, usize)>,
    /// Only services without further spare nodes need this.
    rests: RefCell<FxHashMap<usize, Rest>>,
}

/// Tasks of one service on the nodes of a wave.
#[derive(Clone, Copy, Default)]
struct Loss {
    tasks: u32,
    /// Sum of [`at_stake`].
    at_stake: u32,
}

/// The room that the first `counted` nodes of a wave leave to one service.
#[derive(Clone, Copy)]
struct Rest {
    counted: usize,
    nodes: u32,
    places: u64,
}

impl<'a> Wave<'a> {
    pub(crate) fn nodes(&self) -> &[&'a Node] {
        &self.nodes
    }

    pub(crate) fn contains(&self, node: &Node) -> bool {
        self.ids.contains(&node.id)
    }

    /// Adds a node. `services` must include the global ones, and those with a task on it.
    pub(crate) fn add(&mut self, node: &'a Node, services: &[&ServiceHealth<'_>]) {
        self.nodes.push(node);
        self.ids.insert(&node.id);
        for health in services.iter().filter(|it| at_stake(it, node) > 0) {
            let loss = self.losses.entry(health.index).or_insert_with(|| {
                self.by_spare_nodes
                    .insert((spare_nodes(health), health.index));
                Loss::default()
            });
            loss.tasks += health.tasks_on(&node.id);
            loss.at_stake += at_stake(health, node);
        }
    }

    /// Returns the number of tasks that a service has on its nodes.
    pub(crate) fn tasks_of(&self, health: &ServiceHealth<'_>) -> u32 {
        self.losses.get(&health.index).map_or(0, |it| it.tasks)
    }

    /// Returns the services whose drained tasks may need the next node, even if that has none of them.
    pub(crate) fn short_of_nodes(&self) -> impl Iterator<Item = usize> {
        let short = self.by_spare_nodes.range(..(self.nodes.len() + 1, 0));
        short.map(|(_, service)| *service)
    }

    /// True if `node` may be drained, too, while the service has already lost `lost` tasks.
    ///
    /// One node alone may always be drained if nothing is lost, even with more tasks than the
    /// budget: Kit cannot move a part of them.
    pub(crate) fn allows(&self, health: &ServiceHealth<'_>, node: &Node, lost: u32) -> bool {
        let (own, budget) = (at_stake(health, node), health.budget());
        let taken = self.losses.get(&health.index).map_or(0, |it| it.at_stake);
        // Tasks that it has long lacked use none of its budget, but they serve no request either.
        let takes_all = taken + own >= health.running && budget < health.wanted;
        if own > 0 && lost + taken > 0 && (takes_all || lost + taken + own > budget) {
            return false;
        }
        self.nodes.is_empty()
            || own + taken == 0
            || self.nodes.len() < spare_nodes(health)
            || self.rest_of(health).without(node, health).suffices(health)
    }

    fn rest_of(&self, health: &ServiceHealth<'_>) -> Rest {
        let mut rests = self.rests.borrow_mut();
        let rest = rests
            .entry(health.index)
            .or_insert_with(|| Rest::all(health));
        for node in &self.nodes[rest.counted..] {
            *rest = rest.without(node, health);
        }
        *rest
    }
}

impl Rest {
    fn all(health: &ServiceHealth<'_>) -> Self {
        let places = health.destinations().map(|node| health.places_on(node));
        Self {
            counted: 0,
            nodes: saturating_count(places.len()),
            places: places.map(u64::from).sum(),
        }
    }

    fn without(mut self, node: &Node, health: &ServiceHealth<'_>) -> Self {
        self.counted += 1;
        self.nodes = self.nodes.saturating_sub(health.service.fits(node).into());
        if health.is_destination(node) {
            self.places = self.places.saturating_sub(health.places_on(node).into());
        }
        self
    }

    /// With too few nodes left, the tasks crowd on one, and its drain takes them all.
    fn suffices(self, health: &ServiceHealth<'_>) -> bool {
        let service = health.service;
        let is_full =
            self.nodes == 0 || (service.needs_room() && self.places < health.running.into());
        !(service.starts_first() && is_full)
            && health.most_per_node(self.nodes) <= crowding_limit(health)
    }
}

/// Returns the number of tasks that the drain of `node` may stop. A node that has just become ready
/// may get its global task before the drain arrives.
fn at_stake(health: &ServiceHealth<'_>, node: &Node) -> u32 {
    let is_due = health.service.mode == ServiceMode::Global
        && node.availability == Availability::Active
        && health.service.fits(node);
    health.tasks_on(&node.id).max(is_due.into())
}

/// Returns the number of tasks of a service that a wave may drive to one node. At least one.
fn crowding_limit(health: &ServiceHealth<'_>) -> u32 {
    let others = saturating_count(health.destinations().len()).saturating_sub(1);
    health.budget().max(health.most_per_node(others))
}

/// Returns a size up to which any wave leaves a service a node, and a [`Rest`] that suffices.
fn spare_nodes(health: &ServiceHealth<'_>) -> usize {
    if health.service.starts_first() && health.service.needs_room() {
        return 0;
    }
    let limit = crowding_limit(health);
    let needed = if health.most_per_node(1) <= limit {
        1
    } else {
        health.wanted.div_ceil(limit)
    };
    health.destinations().len().saturating_sub(needed as usize)
}
