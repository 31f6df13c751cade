//! Availability and disruption budgets of the Swarm's services. The planner, the forecast of
//! `kitc plan`, `kitc status` and `kitc drain` all count tasks here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kit_model::{
    Amount, Availability, Node, NodeId, Resources, ServiceMode, ServiceShortage, Spec,
    SwarmService, SwarmView, Task, TaskState,
};
use rustc_hash::FxHashMap;

use crate::observation::saturating_count;
use crate::scheduling::placement::{grows_for, unmet_on_new_node};

/// Tasks of one service, counted on the nodes that can serve.
#[derive(Debug, Clone)]
pub struct ServiceHealth<'a> {
    pub service: &'a SwarmService,
    /// Its place in the result of [`service_health`].
    pub(crate) index: usize,
    /// Its replicas. For a global service, the nodes that have a task of it and are not drained.
    pub wanted: u32,
    /// Tasks that run, healthy, on a ready node that is not drained.
    pub running: u32,
    /// Tasks that no node fits.
    pub unplaced: u32,
    /// Tasks that will probably run soon: they start for the first time, or Docker has yet to move
    /// them.
    pub(crate) coming: u32,
    /// Docker's latest reason for a task without a node.
    why_unplaced: Option<&'a str>,
    /// Docker's latest reason for a failed task.
    why_failed: Option<&'a str>,
    /// Its wanted tasks on each node that is ready and not drained.
    by_node: FxHashMap<&'a NodeId, NodeTasks>,
    /// Nodes that accept its tasks, in order of ID. Services with the same placement share them.
    destinations: Arc<[&'a Node]>,
    /// See [`SwarmView::failing`]. Docker still gives them tasks.
    failing: &'a BTreeMap<NodeId, kit_model::Probe>,
    /// Memory and CPUs that the tasks of all services leave on each node that can serve.
    free: Arc<FxHashMap<&'a NodeId, Resources>>,
}

/// Numbers of tasks of one service on one node.
#[derive(Debug, Clone, Copy, Default)]
struct NodeTasks {
    wanted: u32,
    running: u32,
}

/// Returns the health of all services except jobs. `is_lost` is true for a node whose machine is
/// known to be gone, although the Swarm may still report it as ready.
pub fn service_health<'a>(
    swarm: &'a SwarmView,
    services: &'a [SwarmService],
    is_lost: impl Fn(&Node) -> bool,
) -> Vec<ServiceHealth<'a>> {
    if services.is_empty() {
        return Vec::new();
    }
    let serves = |node: &&Node| node.is_ready() && node.availability != Availability::Drain;
    let mut serving = Vec::from_iter(
        swarm
            .nodes
            .iter()
            .filter(serves)
            .filter(|node| !is_lost(node)),
    );
    serving.sort_by_key(|node| &node.id);
    let free = Arc::new(free_resources(&serving, services));
    serving.retain(|node| node.availability == Availability::Active);
    let mut by_placement: BTreeMap<_, Arc<[&Node]>> = BTreeMap::new();
    let health = |(index, service): (usize, &'a SwarmService)| {
        let pinned = service.pin.as_ref().map(|pin| &pin.nodes);
        let destinations = by_placement
            .entry((&service.constraints, &service.eligible, pinned))
            .or_insert_with(|| {
                serving
                    .iter()
                    .copied()
                    .filter(|it| service.fits(it))
                    .collect()
            });
        ServiceHealth {
            service,
            index,
            wanted: 0,
            running: 0,
            unplaced: 0,
            coming: 0,
            why_unplaced: None,
            why_failed: None,
            by_node: FxHashMap::default(),
            destinations: Arc::clone(destinations),
            failing: &swarm.failing,
            free: Arc::clone(&free),
        }
        .counted()
    };
    let long_running = services
        .iter()
        .filter(|service| service.mode != ServiceMode::Job);
    long_running.enumerate().map(health).collect()
}

fn free_resources<'a>(
    nodes: &[&'a Node],
    services: &'a [SwarmService],
) -> FxHashMap<&'a NodeId, Resources> {
    let mut free = FxHashMap::from_iter(nodes.iter().map(|node| (&node.id, node.resources)));
    for task in services.iter().flat_map(|service| &service.tasks) {
        if task.reserved != Resources::NONE
            && task.is_wanted()
            && task.occupies_node()
            && let Some(left) = task.node.as_ref().and_then(|node| free.get_mut(node))
        {
            *left = left.without(task.reserved);
        }
    }
    free
}

/// Takes room for the tasks that wait for a node, on the emptiest nodes that accept them. Docker
/// places them as soon as a change opens such a node.
pub(crate) fn reserve_for_waiting_tasks(services: &mut [ServiceHealth<'_>]) {
    let Some(first) = services.first() else {
        return;
    };
    let mut free = FxHashMap::clone(&first.free);
    for health in services
        .iter()
        .filter(|health| health.service.reserved != Resources::NONE)
    {
        let reserved = health.service.reserved;
        for _ in 0..health.unplaced {
            let room = |node: &&Node| free[&node.id].room_for(reserved);
            let Some(node) = health
                .destinations()
                .filter(|node| room(node) > 0)
                .max_by_key(room)
            else {
                break;
            };
            free.insert(&node.id, free[&node.id].without(reserved));
        }
    }
    let free = Arc::new(free);
    for health in services {
        health.free = Arc::clone(&free);
    }
}

impl<'a> ServiceHealth<'a> {
    fn counted(mut self) -> Self {
        let service = self.service;
        self.by_node
            .reserve(service.tasks.len().min(self.free.len()));
        service.tasks.iter().for_each(|task| self.count(task));
        self.wanted = match service.mode {
            ServiceMode::Replicated(replicas) => replicas,
            ServiceMode::Global | ServiceMode::Job => saturating_count(self.by_node.len()),
        };
        self
    }

    fn count(&mut self, task: &'a Task) {
        match (task.state, &task.error) {
            (TaskState::Unplaced, Some(why)) => self.why_unplaced = Some(why),
            (TaskState::Failed, Some(why)) => self.why_failed = Some(why),
            _ => {}
        }
        let serving = task
            .node
            .as_ref()
            .and_then(|node| self.free.get_key_value(node));
        // The tasks of a global service do not move, so those of other nodes are not missed.
        if !task.is_wanted() || (self.service.mode == ServiceMode::Global && serving.is_none()) {
            return;
        }
        match task.state {
            TaskState::Running if serving.is_some() => self.running += 1,
            TaskState::Running | TaskState::Starting => self.coming += 1,
            TaskState::Unplaced => self.unplaced += 1,
            TaskState::Restarting | TaskState::Stopping | TaskState::Failed => {}
        }
        if let Some((node, _)) = serving {
            let tasks = self.by_node.entry(node).or_default();
            tasks.wanted += 1;
            tasks.running += u32::from(task.state == TaskState::Running);
        }
    }

    /// Number of tasks that it lacks.
    #[must_use]
    pub const fn missing(&self) -> u32 {
        self.wanted.saturating_sub(self.running)
    }

    /// Number of tasks that it lacks, and will not get by waiting.
    #[must_use]
    pub const fn broken(&self) -> u32 {
        self.missing().saturating_sub(self.coming)
    }

    /// True if each task that it lacks beyond the `excused` ones waits for room or has just got that.
    /// False if it was complete, and no node fits it any more.
    pub(crate) fn lacks_only_room(&self, excused: u32) -> bool {
        self.service.needs_room()
            && self.unplaced > 0
            && (excused > 0 || !self.destinations.is_empty())
            && self.broken().saturating_sub(self.unplaced) <= excused
    }

    /// Number of tasks that it may lose at a time. At least one.
    #[must_use]
    pub fn budget(&self) -> u32 {
        self.service.budget().of(self.wanted).max(1)
    }

    /// False if its label says that Kit need not wait for it.
    #[must_use]
    pub fn is_guarded(&self) -> bool {
        self.service.budget() != Amount::Percent(100)
    }

    /// Number of its tasks that a drain of `node` stops.
    #[must_use]
    pub fn tasks_on(&self, node: &NodeId) -> u32 {
        self.by_node.get(node).map_or(0, |tasks| tasks.wanted)
    }

    /// Number of those that run.
    pub(crate) fn running_on(&self, node: &NodeId) -> u32 {
        self.by_node.get(node).map_or(0, |tasks| tasks.running)
    }

    /// Nodes whose drain stops some of its tasks, in no order.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &'a NodeId> {
        self.by_node.keys().copied()
    }

    /// Number of its tasks that wait to start on `node`, if that fails a probe. Only a drain helps them.
    pub(crate) fn stuck_on(&self, node: &NodeId) -> u32 {
        if !self.failing.contains_key(node) {
            return 0;
        }
        let is_stuck =
            |task: &&Task| task.state == TaskState::Starting && task.node.as_ref() == Some(node);
        saturating_count(self.service.tasks.iter().filter(is_stuck).count())
    }

    /// Returns what it lacks, with Docker's latest reason if waiting does not help.
    #[must_use]
    pub fn shortage(&self) -> ServiceShortage {
        let failure = self.why_failed.filter(|_| self.broken() > 0);
        ServiceShortage {
            service: self.service.name.clone(),
            running: self.running,
            wanted: self.wanted,
            why: self.why_unplaced.or(failure).map(str::to_owned),
        }
    }

    /// Returns the condition of a drain that must wait for this service.
    pub(crate) fn over_budget(&self) -> kit_model::Condition {
        kit_model::Condition::ServiceBudget {
            shortage: self.shortage(),
            budget: self.budget(),
        }
    }

    /// True if it starts first, and still needs its tasks on `node`. Without another node that
    /// fits, it cannot leave.
    #[must_use]
    pub fn must_leave(&self, node: &NodeId) -> bool {
        if !self.service.starts_first() {
            return false;
        }
        let here = self.running_on(node);
        here > 0
            && self.running.saturating_sub(here) < self.wanted
            && (self.service.is_leaving(node)
                || self.destinations_with_room().any(|other| other.id != *node))
    }

    /// True if the successor of a task waits for room, and no other one is starting.
    pub(crate) fn is_move_out_of_room(&self) -> bool {
        self.service.has_successor()
            && self.service.needs_room()
            && self.unplaced > 0
            && self.coming == 0
    }

    /// True if a task on `node` may be about to replace one on a node that the service leaves.
    pub(crate) fn may_arrive_on(&self, node: &NodeId) -> bool {
        let mut leaving = self.service.leaving.iter().flatten();
        self.tasks_on(node) > 0
            && !self.service.is_leaving(node)
            && leaving.any(|other| self.tasks_on(other) > 0)
    }

    /// Returns why it has not left a node in time.
    #[must_use]
    pub fn failed_move(&self) -> ServiceShortage {
        let why = match self
            .service
            .tasks
            .iter()
            .rev()
            .find_map(|task| task.error.as_ref())
        {
            _ if self.service.leaving.is_none() => {
                "an update of it is still running, so Kit cannot move it".to_owned()
            }
            Some(error) => format!("it does not start on another node: {error}"),
            None => "it does not become healthy on another node".to_owned(),
        };
        ServiceShortage {
            why: Some(why),
            ..self.shortage()
        }
    }

    /// Nodes that accept its tasks.
    pub(crate) fn destinations(&self) -> impl ExactSizeIterator<Item = &'a Node> {
        self.destinations.iter().copied()
    }

    /// True if `node` is one of [`Self::destinations`].
    pub(crate) fn is_destination(&self, node: &Node) -> bool {
        node.availability == Availability::Active
            && self.free.contains_key(&node.id)
            && self.service.fits(node)
    }

    /// Returns a member that would get its tasks from a source, and fails a probe.
    pub(crate) fn failing_destination(
        &self,
        is_source: impl Fn(&Node) -> bool,
    ) -> Option<&'a kit_model::Address> {
        self.destinations()
            .find(|node| self.failing.contains_key(&node.id) && !is_source(node))?
            .address
            .as_ref()
    }

    /// Nodes that accept another task of it. The host ports of other services do not count here.
    pub(crate) fn destinations_with_room(&self) -> impl Iterator<Item = &'a Node> {
        self.destinations()
            .filter(|node| self.places_on(node) > self.tasks_on(&node.id))
    }

    /// Number of its tasks that `node` can hold, with those that it has.
    pub(super) fn places_on(&self, node: &Node) -> u32 {
        if self.failing.contains_key(&node.id) {
            return self.tasks_on(&node.id);
        }
        let free = self.free.get(&node.id).copied().unwrap_or_default();
        free.room_for(self.service.reserved)
            .saturating_add(self.tasks_on(&node.id))
            .min(self.service.max_per_node.unwrap_or(u32::MAX))
    }

    fn tasks_on_paused_nodes(&self) -> u32 {
        let on_others: u32 = self
            .destinations()
            .map(|node| self.tasks_on(&node.id))
            .sum();
        self.by_node.values().map(|it| it.wanted).sum::<u32>() - on_others
    }

    /// Number of its tasks that the nodes which `stay` can hold, and `new` nodes of unknown size.
    pub(crate) fn places(&self, stay: impl Fn(&Node) -> bool, new: usize) -> u32 {
        let per_node = self.service.max_per_node.unwrap_or(u32::MAX);
        self.destinations()
            .filter(|node| stay(node))
            .map(|node| self.places_on(node))
            .fold(
                saturating_count(new).saturating_mul(per_node),
                u32::saturating_add,
            )
    }

    /// Returns the number of its tasks on the fullest node, once they are spread over `nodes`
    /// nodes.
    pub(crate) fn most_per_node(&self, nodes: u32) -> u32 {
        match self.service.mode {
            ServiceMode::Replicated(replicas) => replicas
                .div_ceil(nodes.max(1))
                .min(self.service.max_per_node.unwrap_or(u32::MAX)),
            ServiceMode::Global | ServiceMode::Job => 1,
        }
    }

    /// Returns the number of tasks that it has lost with the `drained` nodes, and that
    /// [`Self::missing`] does not count: those of a global service.
    pub(crate) fn left_behind(&self, drained: &[&Node]) -> u32 {
        match self.service.mode {
            ServiceMode::Global => {
                saturating_count(drained.iter().filter(|it| self.service.fits(it)).count())
            }
            ServiceMode::Replicated(_) | ServiceMode::Job => 0,
        }
    }

    /// Returns why the service may end permanently if the nodes `leaving` are replaced or removed,
    /// as `spec` wants it.
    pub(crate) fn why_ends(&self, leaving: &BTreeSet<&NodeId>, spec: &Spec) -> Option<String> {
        if !leaving.iter().any(|node| self.tasks_on(node) > 0) {
            return None;
        }
        self.why_ends_without(|node| leaving.contains(&node.id), spec)
    }

    /// [`Self::why_ends`] for nodes of which some have its tasks.
    pub(crate) fn why_ends_without(
        &self,
        is_leaving: impl Fn(&Node) -> bool,
        spec: &Spec,
    ) -> Option<String> {
        if let Some(hazard) = self.service.hazard {
            return Some(hazard.to_string());
        }
        let is_removed = |node: &Node| is_leaving(node) && spec.removes(node);
        if let ServiceMode::Replicated(replicas) = self.service.mode
            && self.destinations().any(is_removed)
            && !self.destinations().all(is_removed)
            && let room = self
                .places(|node| !is_removed(node), 0)
                .saturating_add(self.tasks_on_paused_nodes())
            && room < replicas
        {
            if let Some(failing) = self.failing_destination(is_removed) {
                return Some(format!(
                    "{failing} fails a probe, so the remaining nodes take {room} of its {replicas} tasks"
                ));
            }
            let limit = match (self.service.reserved, self.service.max_per_node) {
                (Resources::NONE, _) => "host port or `max_replicas_per_node`".to_owned(),
                (reserved, None) => format!("reservation of {reserved}"),
                (reserved, Some(max)) => {
                    format!("reservation of {reserved}, and at most {max} on each")
                }
            };
            return Some(format!(
                "with its {limit}, the remaining nodes take {room} of its {replicas} tasks"
            ));
        }
        // Kit removes its pin if the node does not return.
        if self.service.pin.is_some()
            || self
                .destinations()
                .any(|node| !is_leaving(node) && !spec.removes(node))
        {
            return None;
        }
        let mut reasons = self
            .destinations()
            .map(|node| self.why_never_fits_again(node, spec));
        let first = reasons.next().flatten()?;
        reasons.all(|reason| reason.is_some()).then_some(first)
    }

    /// Returns why the service has no place at the address of `node` after its machine is gone.
    fn why_never_fits_again(&self, node: &Node, spec: &Spec) -> Option<String> {
        let address = node.address.as_ref()?;
        if !spec.contains(address) {
            // A global service returns with the next node of a group that has shrunk to none.
            let returns =
                self.service.mode == ServiceMode::Global && grows_for(self.service, spec, address);
            return (!returns).then(|| format!("no other node fits it, and {address} is removed"));
        }
        // Only a member with a volume returns as the same node. The slots of earlier versions get
        // another host name once.
        let keeps_name = address.slot().is_none();
        let unmet = unmet_on_new_node(self.service, spec, address, keeps_name);
        let key = unmet.filter(|_| !spec.has_volume(address))?.key;
        Some(format!(
            "it is pinned to {address} by `{key}`, which the new node does not inherit"
        ))
    }
}
