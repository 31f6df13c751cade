//! Services of the Swarm and their tasks. Kit deploys none of them: it reads them so that its
//! updates keep them up.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kit_graph::parse_percent;
use serde::{Deserialize, Serialize};

use crate::{
    Action, Address, Amount, Constraint, Generation, LocalData, Node, NodeId, PublishedPort,
    Resources, ServiceChange,
};

/// Label of a service with its disruption budget: a number of tasks, or a percentage. With `100%`,
/// Kit never waits for the service.
pub const BUDGET_LABEL: &str = "kit.max-unavailable";

/// Label of a service that Kit may change before a drain. With the value [`START_FIRST`], a new
/// task is healthy before the old one stops.
pub const ORDER_LABEL: &str = "kit.drain-order";

/// The value of [`ORDER_LABEL`] that allows that, named as in Docker's `update_config.order`. The
/// default is `stop-first`.
pub const START_FIRST: &str = "start-first";

/// Label of a service. With the value `false`, autoscaling removes no node that has a task of it.
/// Updates and repairs ignore it.
pub const SCALE_DOWN_LABEL: &str = "kit.scale-down";

/// Budget of a service without a valid [`BUDGET_LABEL`].
const DEFAULT_BUDGET: Amount = Amount::Percent(25);

/// Services of the Swarm in one observation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Workload {
    /// The observation did not read them. The list of tasks is large, so a controller reads it only
    /// while it disrupts nodes, or if they decide the count of a group.
    #[default]
    NotRead,
    /// Reading them failed with this error.
    Unreadable(String),
    /// All services, in order of name.
    Services(Arc<[SwarmService]>),
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwarmService {
    /// Unique name, such as `shop_web`.
    pub name: String,
    /// Version. An update must name it.
    pub version: u64,
    pub mode: ServiceMode,
    /// Reference of its image, with the digest if Docker has resolved one.
    #[serde(default)]
    pub image: String,
    /// Value of [`BUDGET_LABEL`], as its owner wrote it.
    pub budget_label: Option<String>,
    /// Value of [`ORDER_LABEL`], as its owner wrote it.
    pub order_label: Option<String>,
    /// Value of [`SCALE_DOWN_LABEL`], as its owner wrote it.
    pub scale_down_label: Option<String>,
    /// While it has Kit's temporary settings, the nodes that they exclude. [`Self::eligible`]
    /// ignores them.
    pub leaving: Option<BTreeSet<NodeId>>,
    /// True while Docker rolls out an update of it, or rolls one back.
    pub is_updating: bool,
    /// Nodes that fit its platforms, and its constraints except those on node labels, in any state.
    /// `None` if all do.
    pub eligible: Option<BTreeSet<NodeId>>,
    /// Its own placement constraints, such as `node.labels.disk == ssd`.
    pub constraints: Vec<String>,
    /// Places of its data, as its mounts declare them. See [`Self::data_on`].
    pub data: Vec<LocalData>,
    /// The real places on each node that has reported others.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub reported_data: BTreeMap<NodeId, Vec<LocalData>>,
    /// Value of [`crate::DATA_LABEL`], as its owner wrote it.
    pub data_label: Option<String>,
    /// True if its [`crate::BACKUP_LABEL`] is `none`.
    #[serde(default)]
    pub skips_backup: bool,
    /// Set while Kit has stopped it for a backup or a restore.
    pub stop: Option<crate::ServiceStop>,
    /// Nodes on which a task of it has started, as far as Docker remembers, or that have its volume.
    pub used_nodes: BTreeSet<NodeId>,
    /// True if it has had a node, also one that no longer exists.
    pub was_placed: bool,
    /// True if a task without a node is older than the service's last change. Docker does not try to
    /// place it again (swarmkit, `noSuitableNode`).
    pub has_stale_task: bool,
    /// Number of its slots whose last [`Task::REJECTIONS_OF_A_LOOP`] tasks were rejected.
    #[serde(default)]
    pub rejected: u32,
    /// Kit's temporary placement. The other fields ignore it.
    pub pin: Option<Pin>,
    /// Maximum number of its tasks on one node.
    pub max_per_node: Option<u32>,
    /// Reservations of each new task.
    pub reserved: Resources,
    pub ports: Vec<PublishedPort>,
    /// True if it has a virtual IP in an overlay network.
    pub has_virtual_ip: bool,
    /// Why Docker may not replace a task that a drain stops.
    pub hazard: Option<DrainHazard>,
    /// Its tasks, the oldest first, without those that ended normally. A global service also has
    /// the successors that Docker is about to create.
    pub tasks: Vec<Task>,
}

/// Temporary placement that keeps the tasks of a service on the nodes with their data or image. The task of
/// a drained node then waits for that node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pin {
    /// The only nodes that fit, by their member. The key of another node is its ID.
    pub nodes: BTreeMap<Address, NodeId>,
    /// Limit of tasks on a node. It is 1 during a drain, so that no task joins another one on its
    /// volume. `None` with one node.
    pub max_per_node: Option<u32>,
    /// Number of tasks on the fullest node before the pin.
    pub most_per_node: u32,
    /// Generation of the last operation that relies on it. Each one writes the service again, so
    /// that Docker refuses a late request to remove the pin.
    pub generation: Generation,
    /// The image that only these nodes have, if that is the reason instead of data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ServiceMode {
    /// This number of tasks on any eligible nodes.
    Replicated(u32),
    /// One task on each eligible node.
    #[default]
    Global,
    /// Tasks that run to their end. A drain does not stop them.
    Job,
}

/// Reason why a drain can end a service permanently. Measured with Docker Engine 28.5.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(rename_all = "kebab-case")]
pub enum DrainHazard {
    /// Its update is paused after a failure. Docker replaces a working task by one of the new
    /// version.
    #[display("its update is paused, so Docker replaces a drained task by the version that failed")]
    PausedUpdate,
    /// Its restart condition is `none`.
    #[display("its restart condition is `none`, so Docker does not replace a drained task")]
    NoRestart,
    /// It has `max_attempts` without a `window`. Each drain counts as an attempt.
    #[display("it has `max_attempts` without a `window`, and each drain counts as an attempt")]
    RestartLimit,
    /// A task has used up `max_attempts`. Docker counts the `window` back from the task's start, and
    /// not from the drain.
    #[display("it has used up `max_attempts`, and its `window` does not pass while the task runs")]
    AttemptsUsed,
    /// It is a job with finished tasks, and with reservations or constraints on labels. Docker checks
    /// these tasks like running ones whenever their node changes.
    #[display(
        "Docker may run it again, or stop other tasks for its reservations, when a node changes"
    )]
    FinishedJob,
}

/// Task of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    /// Its node, once it is scheduled.
    pub node: Option<NodeId>,
    /// Its state, as its node reported it last. The tasks of a dead node keep theirs.
    pub state: TaskState,
    /// Docker's reason, for a task that is unplaced or has failed. See also [`Self::HANGS`].
    pub error: Option<String>,
    /// Its reservations. During an update, they may differ from those of its service.
    pub reserved: Resources,
}

/// State of a task, from Docker's desired and actual state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TaskState {
    /// No node fits it.
    Unplaced,
    /// It is being started, or its health check has not passed yet.
    Starting,
    /// The same, after its last [`Task::FAILURES_OF_A_LOOP`] predecessors have failed.
    Restarting,
    /// It runs, and is healthy if it has a health check.
    Running,
    /// It still runs, but Docker wants it to end.
    Stopping,
    /// It has failed, or its node has rejected it.
    Failed,
}

impl Pin {
    /// Returns the members among its nodes that have data.
    pub fn members(&self) -> impl Iterator<Item = &Address> {
        self.nodes
            .iter()
            .filter(|(key, node)| self.image.is_none() && key.as_str() != node.as_str())
            .map(|(member, _)| member)
    }
}

impl Workload {
    /// Returns the services and jobs. Empty if they are unknown.
    #[must_use]
    pub fn services(&self) -> &[SwarmService] {
        match self {
            Self::Services(services) => services,
            Self::NotRead | Self::Unreadable(_) => &[],
        }
    }

    /// True if the Swarm is known to have a service or a job.
    #[must_use]
    pub fn has_services(&self) -> bool {
        !self.services().is_empty()
    }
}

impl Task {
    /// Number of failures in a row from which a task counts as broken. One failure is also the
    /// result of each reboot.
    pub const FAILURES_OF_A_LOOP: usize = 2;

    /// Number of rejections in a row from which waiting does not help. Docker prepares the second task at
    /// once, so a short fault of an overlay network can cause two.
    pub const REJECTIONS_OF_A_LOOP: usize = 3;

    /// Start of the error of a task that its node neither starts nor rejects.
    pub const HANGS: &str = "its task has been in the state";

    /// True if Docker wants it to run.
    #[must_use]
    pub const fn is_wanted(&self) -> bool {
        !matches!(self.state, TaskState::Stopping | TaskState::Failed)
    }

    /// True if its container may be running.
    #[must_use]
    pub const fn occupies_node(&self) -> bool {
        !matches!(self.state, TaskState::Unplaced | TaskState::Failed)
    }
}

impl SwarmService {
    /// Returns a service without constraints and tasks.
    #[must_use]
    pub fn new(name: impl Into<String>, mode: ServiceMode) -> Self {
        Self {
            name: name.into(),
            mode,
            ..Self::default()
        }
    }

    /// Returns the places of its data on the disks of `node`. Only the report of that node changes
    /// them.
    #[must_use]
    pub fn data_on(&self, node: &NodeId) -> &[LocalData] {
        self.reported_data.get(node).unwrap_or(&self.data)
    }

    /// True if it has data on a node on which it runs or for which it waits. Without such a node,
    /// its mounts decide.
    #[must_use]
    pub fn has_data(&self) -> bool {
        let pinned = self.pin.iter().flat_map(|pin| pin.nodes.values());
        let mut homes = self.task_nodes().chain(pinned).peekable();
        !self.data.is_empty()
            && (homes.peek().is_none() || homes.any(|node| !self.data_on(node).is_empty()))
    }

    /// True if each replica has a volume of its own. Only one may wait for its node at a time, because
    /// two could swap their nodes.
    #[must_use]
    pub fn has_data_per_slot(&self) -> bool {
        let is_per_slot = |(LocalData::Volume(name) | LocalData::Path(name)): &LocalData| {
            name.contains(".Task.Slot")
        };
        matches!(self.mode, ServiceMode::Replicated(2..))
            && self.data.iter().any(is_per_slot)
            && self.has_data()
    }

    /// Returns the disruption budget: that of its label, or a quarter.
    #[must_use]
    pub fn budget(&self) -> Amount {
        if self.has_data_per_slot() {
            return Amount::Count(1);
        }
        self.budget_label
            .as_deref()
            .and_then(parse_budget)
            .unwrap_or(DEFAULT_BUDGET)
    }

    /// Returns its [`BUDGET_LABEL`] if that is no budget.
    #[must_use]
    pub fn invalid_budget(&self) -> Option<&str> {
        self.budget_label
            .as_deref()
            .filter(|label| parse_budget(label).is_none())
    }

    /// True if Kit moves its tasks before a drain. An update of a service whose last one is paused
    /// would roll out the failed version, and a task with data would start without it.
    #[must_use]
    pub fn starts_first(&self) -> bool {
        self.order_label.as_deref() == Some(START_FIRST)
            && matches!(self.mode, ServiceMode::Replicated(_))
            && !self.has_data()
            && self.hazard != Some(DrainHazard::PausedUpdate)
    }

    /// Returns its [`ORDER_LABEL`] if that is no order.
    #[must_use]
    pub fn invalid_order(&self) -> Option<&str> {
        self.order_label
            .as_deref()
            .filter(|label| ![START_FIRST, "stop-first"].contains(label))
    }

    /// True if autoscaling must keep the nodes of its tasks. A misspelt value keeps them, too.
    #[must_use]
    pub fn keeps_its_nodes(&self) -> bool {
        self.scale_down_label
            .as_deref()
            .is_some_and(|label| label != "true")
    }

    /// Returns its [`SCALE_DOWN_LABEL`] if that is neither `true` nor `false`.
    #[must_use]
    pub fn invalid_scale_down(&self) -> Option<&str> {
        let label = self.scale_down_label.as_deref();
        label.filter(|label| label.parse::<bool>().is_err())
    }

    /// True if a node takes only a limited number of its tasks.
    #[must_use]
    pub fn needs_room(&self) -> bool {
        self.reserved != Resources::NONE || self.max_per_node.is_some()
    }

    /// True if Kit's temporary settings exclude `node`.
    #[must_use]
    pub fn is_leaving(&self, node: &NodeId) -> bool {
        self.leaving
            .as_ref()
            .is_some_and(|nodes| nodes.contains(node))
    }

    /// Returns its address in requests and events, such as `service/shop_web`.
    #[must_use]
    pub fn address(&self) -> Address {
        Self::address_of(&self.name)
    }

    /// Returns the address of the service with this name.
    #[must_use]
    pub fn address_of(name: &str) -> Address {
        Address::new(format!("service/{name}"))
    }

    /// Returns the request for a change of this version.
    #[must_use]
    pub fn action(&self, change: ServiceChange) -> Action {
        Action::ChangeService {
            service: self.name.clone(),
            version: self.version,
            change,
        }
    }

    /// Returns its own constraints.
    pub fn constraints(&self) -> impl Iterator<Item = Constraint<'_>> {
        self.constraints
            .iter()
            .filter_map(|text| Constraint::parse(text))
    }

    /// True if its constraints and Kit's pin allow tasks on `node`.
    #[must_use]
    pub fn fits(&self, node: &Node) -> bool {
        self.fits_with(&node.id, &node.labels)
            && (self.pin.is_none() || self.is_pinned_to(&node.id))
    }

    /// True if its own constraints allow tasks on `node` while that has these labels.
    #[must_use]
    pub fn fits_with(&self, node: &NodeId, labels: &BTreeMap<String, String>) -> bool {
        self.eligible
            .as_ref()
            .is_none_or(|eligible| eligible.contains(node))
            && self
                .constraints()
                .all(|constraint| constraint.allows_labels(labels))
    }

    /// Returns its image for messages: without the digest.
    #[must_use]
    pub fn image_name(&self) -> &str {
        self.image
            .split_once('@')
            .map_or(&self.image, |(name, _)| name)
    }

    /// True if it has a [`Pin`] to the nodes with its image.
    #[must_use]
    pub fn is_pinned_to_image(&self) -> bool {
        self.pin.as_ref().is_some_and(|pin| pin.image.is_some())
    }

    /// True if it has a [`Pin`] with this node.
    #[must_use]
    pub fn is_pinned_to(&self, node: &NodeId) -> bool {
        self.pin
            .iter()
            .flat_map(|pin| pin.nodes.values())
            .any(|pinned| pinned == node)
    }

    /// Returns the TCP ports that it publishes through the routing mesh.
    pub fn mesh_ports(&self) -> impl Iterator<Item = u16> {
        let is_probed = |port: &&PublishedPort| port.is_ingress && port.protocol == "tcp";
        self.ports.iter().filter(is_probed).map(|port| port.number)
    }

    /// True if a slot has a second task.
    #[must_use]
    pub fn has_successor(&self) -> bool {
        self.successors() > 0
    }

    /// Returns the number of slots with a second task. Tasks without a node count, because
    /// `replicas` has their slots.
    #[must_use]
    pub fn successors(&self) -> usize {
        let ServiceMode::Replicated(replicas) = self.mode else {
            return 0;
        };
        let tasks = self.tasks.iter().filter(|task| task.is_wanted()).count();
        tasks.saturating_sub(replicas as usize)
    }

    /// Returns the next change that ends a move, or `None` while Docker has to start or stop a task first.
    ///
    /// Of two tasks in one slot that both fit, Docker keeps one by chance, healthy or not (26.1.5 and
    /// 28.5.2). So the nodes of the successors that have not started are excluded first.
    #[must_use]
    pub fn end_of_move(&self) -> Option<ServiceChange> {
        let nodes_in = |states: &[TaskState]| {
            let tasks = self.tasks.iter();
            let tasks = tasks.filter(|task| states.contains(&task.state));
            BTreeSet::from_iter(tasks.filter_map(|task| task.node.clone()))
        };
        let has_successor = self.has_successor();
        let running = nodes_in(&[TaskState::Running]);
        if has_successor && !nodes_in(&[TaskState::Starting]).is_disjoint(&running) {
            // That node cannot be excluded, and the service is known to start there.
            return None;
        }
        let excluded = &nodes_in(&[TaskState::Starting, TaskState::Restarting]) - &running;
        if excluded.is_empty() || !has_successor {
            return Some(ServiceChange::Restore);
        }
        (self.leaving.as_ref() != Some(&excluded)).then_some(ServiceChange::TurnBack(excluded))
    }

    /// Returns the node of each task that Docker wants to run.
    pub fn task_nodes(&self) -> impl Iterator<Item = &NodeId> {
        self.tasks
            .iter()
            .filter(|task| task.is_wanted())
            .filter_map(|task| task.node.as_ref())
    }

    /// True if Docker wants a task of it to run on `node`.
    #[must_use]
    pub fn has_task_on(&self, node: &NodeId) -> bool {
        self.task_nodes().any(|other| other == node)
    }
}

/// Parses `2` or `50%`. Zero is no budget: it would stop all updates for ever.
fn parse_budget(text: &str) -> Option<Amount> {
    if text.ends_with('%') {
        parse_percent(text)
            .ok()
            .filter(|percent| (1..=100).contains(percent))
            .map(Amount::Percent)
    } else {
        text.parse()
            .ok()
            .filter(|count| *count > 0)
            .map(Amount::Count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budget_is_a_positive_number_or_percentage() {
        assert_eq!(parse_budget("2"), Some(Amount::Count(2)));
        assert_eq!(parse_budget("100%"), Some(Amount::Percent(100)));
        for invalid in ["", "0", "0%", "101%", "-1", "half", "1.5", "%"] {
            assert_eq!(parse_budget(invalid), None, "{invalid}");
        }
    }
}
