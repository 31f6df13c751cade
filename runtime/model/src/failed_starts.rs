//! Nodes that do not start the tasks of a service, by Docker's list of tasks. Each node reports only
//! the state of its own tasks there.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    Availability, Node, NodeId, Probe, ServiceMode, SwarmService, SwarmView, Task, TaskState,
    plain_text,
};

/// Number of tasks of one service that a node must have failed to start. Docker remembers four.
const FAILED_STARTS: usize = 3;

/// Words of errors that leave a node good for other services.
const OF_ONE_SERVICE: [&str; 4] = [
    "No such image",
    "mount",
    "already in use",
    "already allocated",
];

impl SwarmView {
    /// Sets [`Self::failing`] to the `reported` probes, and to the nodes that start no tasks.
    pub fn set_failing(&mut self, reported: impl IntoIterator<Item = (NodeId, Probe)>) {
        let mut starts = self.failed_starts();
        starts.retain(|_, why| !OF_ONE_SERVICE.iter().any(|words| why.contains(words)));
        self.failing = starts
            .into_keys()
            .map(|node| (node, Probe::Tasks))
            .collect();
        self.failing.extend(reported);
    }

    /// Returns the service and the error for each node that does not start a task.
    #[must_use]
    pub fn failed_starts(&self) -> BTreeMap<NodeId, String> {
        let mut found = BTreeMap::new();
        for service in self.workload.services() {
            let with_error = service.tasks.iter().filter(|task| task.error.is_some());
            let nodes = BTreeSet::from_iter(with_error.filter_map(|task| task.node.as_ref()));
            found.extend(
                nodes
                    .into_iter()
                    .filter_map(|id| Some((id.clone(), failed_start(service, self.node(id)?)?))),
            );
        }
        found
    }
}

/// Describes a task that hangs on `node`, or a service that keeps failing to start only there. The
/// container of the probe has no network, image or mount that could cause this.
fn failed_start(service: &SwarmService, node: &Node) -> Option<String> {
    let here = || {
        service
            .tasks
            .iter()
            .filter(|task| task.node.as_ref() == Some(&node.id))
    };
    let errors = || here().filter_map(|task| task.error.as_deref());
    let last = errors().next_back()?;
    let describe = |error| {
        format!(
            "service {}: {}",
            service.name,
            plain_text(error, usize::MAX)
        )
    };
    if let Some(hang) = errors().find(|error| error.starts_with(Task::HANGS)) {
        return Some(describe(hang));
    }
    let count = |state| service.tasks.iter().filter(|it| it.state == state).count();
    let running = count(TaskState::Running);
    let is_wanted = match service.mode {
        ServiceMode::Replicated(replicas) => {
            running + count(TaskState::Starting) + count(TaskState::Unplaced) < replicas as usize
        }
        ServiceMode::Global => true,
        ServiceMode::Job => false,
    };
    // In a rollout, the tasks on other nodes may have another version.
    let runs_elsewhere = running > 0 && !service.is_updating && service.hazard.is_none();
    // A program that has run and exited is a matter of its service, and so is one that a reboot ended.
    let is_refusal =
        |error: &&str| !error.starts_with("task: ") && !error.starts_with("No such container");
    let keeps_failing = here()
        .all(|it| matches!(it.state, TaskState::Failed | TaskState::Restarting))
        && errors().rev().take_while(is_refusal).count() >= FAILED_STARTS;
    let fits = node.availability == Availability::Active && service.fits(node);
    (is_wanted && fits && runs_elsewhere && keeps_failing).then(|| describe(last))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a Swarm whose global service has three failed tasks on `n1`, and one `other` task.
    fn swarm(error: &str, other: (&str, TaskState)) -> SwarmView {
        let task = |(node, state): (&str, _), error: Option<&str>| Task {
            node: Some(node.into()),
            state,
            error: error.map(str::to_owned),
            reserved: crate::Resources::NONE,
        };
        let mut service = SwarmService::new("web", ServiceMode::Global);
        service.tasks = vec![task(("n1", TaskState::Failed), Some(error)); 3];
        service.tasks.push(task(other, None));
        let node = json!({
            "id": "n1", "role": "worker", "availability": "active", "state": "ready",
            "running_tasks": 0, "labels": {}, "version": 1,
        });
        SwarmView {
            nodes: vec![serde_json::from_value(node).unwrap()],
            workload: crate::Workload::Services([service].into()),
            ..SwarmView::default()
        }
    }

    #[test]
    fn node_is_named_only_for_tasks_that_start_elsewhere() {
        let finding = |error, other| swarm(error, other).failed_starts().into_values().next();
        let error = "network sandbox join failed";
        assert_eq!(
            finding(error, ("n2", TaskState::Running)).unwrap(),
            format!("service web: {error}")
        );
        assert_eq!(finding(error, ("n2", TaskState::Failed)), None);
        assert_eq!(finding(error, ("n1", TaskState::Running)), None);
        assert_eq!(
            finding("task: non-zero exit (1)", ("n2", TaskState::Running)),
            None
        );
    }

    #[test]
    fn missing_image_leaves_a_node_good_for_other_services() {
        for (error, failing) in [
            ("network sandbox join failed", 1),
            ("No such image: web", 0),
        ] {
            let mut swarm = swarm(error, ("n2", TaskState::Running));
            swarm.set_failing([]);
            assert_eq!(swarm.failing.len(), failing);
        }
    }
}
