//! The services that concern one node. The gate asks for each node of a wave, and must not read all
//! services or all nodes each time.

use itertools::Itertools as _;
use kit_model::{Node, NodeId, ServiceMode, SwarmService, Task, TaskState};
use rustc_hash::FxHashMap;

use crate::facts::Facts;
use crate::observation::grouped;
use crate::reconcile_state::timers::Timer;
use crate::scheduling::budget::ServiceHealth;
use crate::step::StepResult;

/// Selections of [`Facts::services`], each in the same order. A number is a
/// [`ServiceHealth::index`].
pub(crate) struct ServiceIndex<'a> {
    all: &'a [ServiceHealth<'a>],
    global: Vec<usize>,
    /// Services with a task that a drain of the node stops.
    by_node: FxHashMap<&'a NodeId, Vec<usize>>,
    /// The service of each failed task of the node.
    failed: FxHashMap<&'a NodeId, Vec<usize>>,
    /// Services that Docker rolls out.
    pub(crate) updating: Vec<&'a ServiceHealth<'a>>,
    /// Services with a task that waits for a node.
    pub(crate) waiting: Vec<&'a ServiceHealth<'a>>,
    /// True if the revision removes a node, which may be the last place for any service.
    pub(crate) has_removed_nodes: bool,
}

impl<'s> Facts<'s> {
    /// Returns the index of [`Self::services`].
    ///
    /// # Errors
    /// While the tasks are unknown.
    pub(crate) fn service_index(&'s self) -> StepResult<&'s ServiceIndex<'s>> {
        let all = self.services()?;
        Ok(self
            .service_index
            .get_or_init(|| ServiceIndex::new(self, all)))
    }

    /// Returns the services and jobs that are stopped for a backup or a restore.
    pub(crate) fn stopped_services(&self) -> &[&'s SwarmService] {
        let all = self.swarm.workload.services().iter();
        self.stopped_services
            .get_or_init(|| all.filter(|it| it.stop.is_some()).collect())
    }
}

impl<'a> ServiceIndex<'a> {
    fn new(facts: &Facts<'_>, all: &'a [ServiceHealth<'a>]) -> Self {
        let nodes = |health: &'a ServiceHealth<'a>| health.nodes().map(|node| (node, health.index));
        let failures = |health: &'a ServiceHealth<'a>| {
            let tasks = health.service.tasks.iter();
            tasks
                .filter(|task| task.state == TaskState::Failed)
                .filter_map(|task| Some((task.node.as_ref()?, health.index)))
        };
        let waits = |it: &&ServiceHealth<'_>| {
            it.unplaced > 0 || facts.elapsed(Timer::Placeable, &it.service.name).is_some()
        };
        Self {
            all,
            global: all
                .iter()
                .positions(|it| it.service.mode == ServiceMode::Global)
                .collect(),
            by_node: grouped(all.iter().flat_map(nodes)),
            failed: grouped(all.iter().flat_map(failures)),
            updating: all.iter().filter(|it| it.service.is_updating).collect(),
            waiting: all.iter().filter(waits).collect(),
            has_removed_nodes: !facts.observed.removed.is_empty()
                && facts.swarm.nodes.iter().any(|it| facts.spec.removes(it)),
        }
    }

    /// Returns the services with a task that a drain of `node` stops.
    pub(crate) fn on(&self, node: &Node) -> impl Iterator<Item = &'a ServiceHealth<'a>> {
        let own = self.by_node.get(&node.id).into_iter().flatten();
        own.map(|index| &self.all[*index])
    }

    /// Returns `others`, and the services that have a task on `node`, have failed there, or are
    /// global. During a removal, it returns all.
    pub(crate) fn around(
        &self,
        node: &Node,
        others: impl Iterator<Item = usize>,
    ) -> Vec<&'a ServiceHealth<'a>> {
        if self.has_removed_nodes {
            return self.all.iter().collect();
        }
        let lists = [
            self.by_node.get(&node.id),
            self.failed.get(&node.id),
            Some(&self.global),
        ];
        let indexes = lists.into_iter().flatten().flatten().copied().chain(others);
        indexes
            .sorted_unstable()
            .dedup()
            .map(|index| &self.all[index])
            .collect()
    }

    /// True if the tasks of a service have failed again and again on `node`.
    pub(crate) fn fails_on(&self, health: &ServiceHealth<'_>, node: &Node) -> bool {
        let failed = self.failed.get(&node.id).into_iter().flatten();
        failed.filter(|index| **index == health.index).count() >= Task::FAILURES_OF_A_LOOP
    }
}
