//! Availability and disruption budgets of the Swarm's services. The planner, the forecast of
//! `kitc plan`, `kitc status` and `kitc drain` all count tasks here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kit_model::{
    Amount, Availability, Node, NodeId, Resources, ServiceMode, ServiceShortage, Spec,
    SwarmService, SwarmView, Task, TaskState,
};

use crate::observation::saturating_count;
use crate::scheduling::packing::Load;
use crate::scheduling::placement::{grows_for, unmet_on_new_node};

/// Tasks of one service, counted on the nodes that can serve.
#[derive(Debug, Clone)]
pub struct ServiceHealth<'a> {
    pub service: &'a SwarmService,
    /// Its replicas. For a global service, the nodes that have a task of it and are not drained.
    pub wanted: u32,
    /// Tasks that run, healthy, on a ready node that is not drained.
    pub running: u32,
    /// Tasks that no node fits.
    pub unplaced: u32,
    /// Tasks that will probably run soon: they start for the first time, or Docker has yet to move
    /// them.
    pub(crate) coming: u32,
    /// Number of wanted tasks on each node that is ready and not drained.
    by_node: BTreeMap<&'a NodeId, u32>,
    /// Nodes that accept its tasks.
    destinations: Vec<&'a Node>,
    /// See [`SwarmView::failing`]. Docker still gives them tasks.
    failing: &'a BTreeMap<NodeId, kit_model::Probe>,
    /// Memory and CPUs that the tasks of all services leave on each node.
    free: Arc<BTreeMap<&'a NodeId, Resources>>,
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
    let serving: BTreeMap<&NodeId, &Node> = swarm
        .nodes
        .iter()
        .filter(serves)
        .filter(|node| !is_lost(node))
        .map(|node| (&node.id, node))
        .collect();
    let load = Load::new(services);
    let free = serving
        .iter()
        .map(|(id, node)| (*id, load.free_on(node, node.resources)));
    let free = Arc::new(BTreeMap::from_iter(free));
    let long_running = services
        .iter()
        .filter(|service| service.mode != ServiceMode::Job);
    long_running
        .map(|service| ServiceHealth::count(service, &serving, &swarm.failing, Arc::clone(&free)))
        .collect()
}

/// Takes room for the tasks that wait for a node, on the emptiest nodes that accept them. Docker
/// places them as soon as a change opens such a node.
pub(crate) fn reserve_for_waiting_tasks(services: &mut [ServiceHealth<'_>]) {
    let Some(first) = services.first() else {
        return;
    };
    let mut free = BTreeMap::clone(&first.free);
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

fn count<T>(items: impl Iterator<Item = T>) -> u32 {
    saturating_count(items.count())
}

impl<'a> ServiceHealth<'a> {
    fn count(
        service: &'a SwarmService,
        serving: &BTreeMap<&'a NodeId, &'a Node>,
        failing: &'a BTreeMap<NodeId, kit_model::Probe>,
        free: Arc<BTreeMap<&'a NodeId, Resources>>,
    ) -> Self {
        let is_serving = |task: &Task| {
            task.node
                .as_ref()
                .is_some_and(|node| serving.contains_key(node))
        };
        // The tasks of a global service do not move, so those of other nodes are not missed.
        let counts = |task: &&Task| {
            task.is_wanted() && (service.mode != ServiceMode::Global || is_serving(task))
        };
        let tasks = || service.tasks.iter().filter(counts);
        let mut by_node = BTreeMap::new();
        for node in tasks()
            .filter(|task| is_serving(task))
            .filter_map(|task| task.node.as_ref())
        {
            *by_node.entry(node).or_default() += 1;
        }
        let is_coming = |task: &&Task| {
            task.state == TaskState::Starting
                || (task.state == TaskState::Running && !is_serving(task))
        };
        let accepts =
            |node: &&Node| node.availability == Availability::Active && service.fits(node);
        Self {
            service,
            wanted: match service.mode {
                ServiceMode::Replicated(replicas) => replicas,
                ServiceMode::Global | ServiceMode::Job => count(by_node.keys()),
            },
            running: count(
                tasks().filter(|task| task.state == TaskState::Running && is_serving(task)),
            ),
            unplaced: count(tasks().filter(|task| task.state == TaskState::Unplaced)),
            coming: count(tasks().filter(is_coming)),
            by_node,
            destinations: serving.values().copied().filter(accepts).collect(),
            failing,
            free,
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
        self.by_node.get(node).copied().unwrap_or(0)
    }

    /// Number of its tasks that wait to start on `node`, if that fails a probe. Only a drain helps them.
    pub(crate) fn stuck_on(&self, node: &NodeId) -> u32 {
        if !self.failing.contains_key(node) {
            return 0;
        }
        count(
            self.service.tasks.iter().filter(|task| {
                task.state == TaskState::Starting && task.node.as_ref() == Some(node)
            }),
        )
    }

    /// Returns what it lacks, with Docker's latest reason if waiting does not help.
    #[must_use]
    pub fn shortage(&self) -> ServiceShortage {
        let error_of = |state: TaskState| {
            self.service
                .tasks
                .iter()
                .rev()
                .filter(|task| task.state == state)
                .find_map(|task| task.error.clone())
        };
        let failure = || error_of(TaskState::Failed).filter(|_| self.broken() > 0);
        ServiceShortage {
            service: self.service.name.clone(),
            running: self.running,
            wanted: self.wanted,
            why: error_of(TaskState::Unplaced).or_else(failure),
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
        let runs_here =
            |task: &&Task| task.state == TaskState::Running && task.node.as_ref() == Some(node);
        let here = count(self.service.tasks.iter().filter(runs_here));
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
    pub(crate) fn destinations(&self) -> impl Iterator<Item = &'a Node> {
        self.destinations.iter().copied()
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
    fn places_on(&self, node: &Node) -> u32 {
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
        self.by_node.values().sum::<u32>() - on_others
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
        let is_global = self.service.mode == ServiceMode::Global;
        count(
            drained
                .iter()
                .filter(|node| is_global && self.service.fits(node)),
        )
    }

    /// True if `node` may be drained together with `wave`, while the service has already lost
    /// `lost` tasks.
    ///
    /// One node alone may always be drained if nothing is lost, even with more tasks than the
    /// budget: Kit cannot move a part of them.
    pub(crate) fn allows(&self, node: &Node, wave: &[&Node], lost: u32) -> bool {
        // A node that has just become ready may get its global task before the drain arrives.
        let is_due =
            |node: &Node| self.service.mode == ServiceMode::Global && self.service.fits(node);
        let at_stake = |node: &Node| {
            self.tasks_on(&node.id).max(u32::from(
                is_due(node) && node.availability == Availability::Active,
            ))
        };
        let own = at_stake(node);
        let taken: u32 = wave.iter().map(|other| at_stake(other)).sum();
        // Tasks that it has long lacked use none of its budget, but they serve no request either.
        let takes_all = taken + own >= self.running && self.budget() < self.wanted;
        if own > 0 && lost + taken > 0 && (takes_all || lost + taken + own > self.budget()) {
            return false;
        }
        if wave.is_empty() || own + taken == 0 {
            return true;
        }
        // With too few nodes left, the tasks crowd on one, and its drain takes them all.
        let all = count(self.destinations());
        let away = count(
            wave.iter()
                .copied()
                .chain([node])
                .filter(|node| self.service.fits(node)),
        );
        let stays = |other: &Node| other.id != node.id && wave.iter().all(|it| it.id != other.id);
        if self.service.starts_first()
            && (away >= all || (self.service.needs_room() && self.places(stays, 0) < self.running))
        {
            return false;
        }
        self.most_per_node(all.saturating_sub(away))
            <= self.budget().max(self.most_per_node(all.saturating_sub(1)))
    }

    /// Returns why the service may end permanently if the nodes `leaving` are replaced or removed,
    /// as `spec` wants it.
    pub(crate) fn why_ends(&self, leaving: &BTreeSet<&NodeId>, spec: &Spec) -> Option<String> {
        if !leaving.iter().any(|node| self.tasks_on(node) > 0) {
            return None;
        }
        if let Some(hazard) = self.service.hazard {
            return Some(hazard.to_string());
        }
        let is_removed = |node: &Node| leaving.contains(&node.id) && spec.removes(node);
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
                .any(|node| !leaving.contains(&node.id) && !spec.removes(node))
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
