//! The turns of the nodes of a global service, which are all due for a backup together.

use std::collections::BTreeMap;
use std::time::Duration;

use kit_model::{NodeId, NodeState, SwarmService, SwarmView, TaskState};
use tokio::time::Instant;

/// Time for which one node can keep another from its stop: twice the default `kit.backup.max-stop`.
const PATIENCE: Duration = Duration::from_mins(30);

/// For each service and waiting node: when it first had to wait for each other node. The age of a
/// stop would not do, because a stolen node can end its stop and begin another.
#[derive(Default)]
pub(super) struct StopTurns(BTreeMap<(String, NodeId), BTreeMap<NodeId, Instant>>);

impl StopTurns {
    /// True if `node` must wait for another one, on which `service` is stopped or starting.
    pub(super) fn must_wait(
        &mut self,
        service: &SwarmService,
        node: &NodeId,
        swarm: &SwarmView,
        now: Instant,
    ) -> bool {
        self.0
            .retain(|(_, waiting), others| !others.is_empty() && swarm.node(waiting).is_some());
        let starting = service
            .tasks
            .iter()
            .filter(|task| task.state == TaskState::Starting);
        let busy = starting
            .flat_map(|task| &task.node)
            .chain(service.stopped_nodes().map(|(node, _)| node));
        let is_up = |other: &&NodeId| {
            swarm
                .node(other)
                .is_some_and(|other| other.state != NodeState::Down)
        };
        let since = self
            .0
            .entry((service.name.clone(), node.clone()))
            .or_default();
        let waits = busy
            .filter(|other| *other != node)
            .filter(is_up)
            .map(|other| now - *since.entry(other.clone()).or_insert(now));
        waits.min().is_some_and(|shortest| shortest < PATIENCE)
    }

    /// Notes that `node` has had its turn.
    pub(super) fn end_wait(&mut self, service: &SwarmService, node: &NodeId) {
        self.0.remove(&(service.name.clone(), node.clone()));
    }
}
