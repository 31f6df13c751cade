//! The data that must follow its label, and what prevents that. The planner and the forecast both
//! ask here.

use std::collections::{BTreeMap, BTreeSet};

use kit_model::{
    Address, Availability, ClusterState, LocalData, MoveObstacle, Node, NodeLabel, NodeState, Spec,
    SwarmService, SwarmView, Workload,
};

use crate::observation::node_settings::NO_TASKS;
use crate::scheduling::data::lives_on;
use crate::scheduling::placement::unmet_on_new_node;

/// Number of failed transfers in a row after which Kit asks a person. Each may have been an outage.
const MAX_FAILURES: u32 = 3;

/// Labels with the same home and the same target. Their services may share a volume, so they move
/// together.
pub(crate) struct DataMove<'a> {
    pub(crate) labels: BTreeSet<NodeLabel>,
    pub(crate) home: &'a Address,
    /// The only member with these labels in the revision. After a move or a rollback, it is `home`.
    pub(crate) target: Option<&'a Address>,
    /// Empty while the services are unknown.
    pub(crate) services: Vec<&'a SwarmService>,
}

/// Returns the moves that `state` records, except for labels whose services have no data, or have
/// a consent to leave it behind. `spec` is the revision as it was committed.
pub(crate) fn data_moves<'a>(
    spec: &'a Spec,
    swarm: &'a SwarmView,
    state: &'a ClusterState,
) -> Vec<DataMove<'a>> {
    if state.data_moves.homes.is_empty() {
        return Vec::new();
    }
    let (targets, services) = (spec.unique_labels(), swarm.workload.services());
    let mut routes = BTreeMap::<_, BTreeSet<NodeLabel>>::new();
    for (label, home) in &state.data_moves.homes {
        let is_protected = |it: &SwarmService| {
            label.places_data_of(it)
                && !state.guard.may_leave_behind(&it.name, home)
                && !is_shared(it, home, swarm)
        };
        if !matches!(swarm.workload, Workload::Services(_)) || services.iter().any(is_protected) {
            routes
                .entry((home, targets.get(label).copied()))
                .or_default()
                .insert(label.clone());
        }
    }
    let moves = routes.into_iter().map(|((home, target), labels)| DataMove {
        services: services
            .iter()
            .filter(|it| labels.iter().any(|label| label.places_data_of(it)))
            .collect(),
        labels,
        home,
        target,
    });
    moves.collect()
}

/// True if `home` reports that the mounts of `service` are on a network file system.
fn is_shared(service: &SwarmService, home: &Address, swarm: &SwarmView) -> bool {
    only_node(swarm, home).is_some_and(|node| service.data_on(&node.id).is_empty())
}

/// Returns the node of a member, if it has exactly one, and Kit has recorded that.
pub(crate) fn only_node<'a>(swarm: &'a SwarmView, member: &Address) -> Option<&'a Node> {
    let mut nodes = swarm.nodes.iter().filter(|node| belongs_to(node, member));
    nodes
        .next()
        .filter(|node| node.is_recorded_as(member) && nodes.next().is_none())
}

fn belongs_to(node: &Node, member: &Address) -> bool {
    node.address.as_ref() == Some(member) || node.is_recorded_as(member)
}

/// True unless the Swarm has lost a node. After an election, it knows the state of none.
pub(crate) const fn may_answer(node: &Node) -> bool {
    matches!(node.state, NodeState::Ready | NodeState::Unknown)
}

fn includes(outer: &LocalData, inner: &LocalData) -> bool {
    match outer {
        LocalData::Path(path) => inner.is_in(path),
        LocalData::Volume(name) => outer == inner && !name.contains("{{"),
    }
}

fn can_be_copied(data: &LocalData) -> bool {
    let (LocalData::Volume(name) | LocalData::Path(name)) = data;
    let mut templates = name.split("{{").skip(1);
    !data.is_in("/dev") && templates.all(|it| it.trim_start().starts_with(".Service.Name"))
}

impl DataMove<'_> {
    /// True if the revision takes the labels from their home.
    pub(crate) fn is_leaving(&self) -> bool {
        self.target != Some(self.home)
    }

    pub(crate) fn owners(&self) -> Vec<String> {
        self.services.iter().map(|it| it.name.clone()).collect()
    }

    /// Returns why the data cannot leave its home now. `all` are the moves of `state`.
    pub(crate) fn obstacle(
        &self,
        all: &[Self],
        spec: &Spec,
        swarm: &SwarmView,
        state: &ClusterState,
    ) -> Option<MoveObstacle> {
        let Some(target) = self.target else {
            return Some(MoveObstacle::NoTarget);
        };
        if state.is_held(self.home) {
            return Some(MoveObstacle::SourceHeld);
        }
        let mut nodes = swarm.nodes.iter();
        let Some(source) = nodes.find(|node| belongs_to(node, self.home) && may_answer(node))
        else {
            return Some(MoveObstacle::SourceDown);
        };
        let is_elsewhere = |label: &&NodeLabel| {
            swarm
                .nodes
                .iter()
                .any(|node| label.is_in(&node.labels) && !belongs_to(node, self.home))
        };
        let has_same_name =
            |other: &&NodeLabel| self.labels.iter().any(|it| it.name() == other.name());
        let mut of_target = all
            .iter()
            .filter(|it| it.home == target)
            .flat_map(|it| &it.labels);
        if let Some(label) = self.labels.iter().find(is_elsewhere) {
            Some(MoveObstacle::SecondNode(label.clone()))
        } else if let Some(label) = of_target.find(has_same_name) {
            Some(MoveObstacle::LabelInUse(label.clone()))
        } else if let Some(obstacle) = self.obstacle_of_services(target, spec, swarm) {
            Some(obstacle)
        } else if state.data_moves.is_restored {
            Some(MoveObstacle::Restored)
        } else if source.ip.is_some() && source.ip == spec.ip_of(target) {
            Some(MoveObstacle::SameIp)
        } else if self.stays_paused(source, spec, state) {
            Some(MoveObstacle::SourcePaused)
        } else {
            state
                .data_moves
                .failures
                .clone()
                .filter(|it| it.count >= MAX_FAILURES)
                .map(MoveObstacle::Failed)
        }
    }

    fn obstacle_of_services(
        &self,
        target: &Address,
        spec: &Spec,
        swarm: &SwarmView,
    ) -> Option<MoveObstacle> {
        let later = spec.with_labels_at(self.labels.iter().map(|label| (label, target)));
        for service in &self.services {
            if !service.data.iter().all(can_be_copied) {
                return Some(MoveObstacle::Mount(service.name.clone()));
            }
            if unmet_on_new_node(service, &later, target, true).is_some() {
                return Some(MoveObstacle::Constraint(service.name.clone()));
            }
        }
        // It would continue on the old copy, or lose its own data to the new one.
        let shares = |other: &&SwarmService| {
            let mut moving = self.services.iter().flat_map(|it| &it.data);
            let mut ends = swarm.nodes_of(self.home).chain(swarm.nodes_of(target));
            self.services.iter().all(|it| it.name != other.name)
                && moving.any(|place| {
                    other
                        .data
                        .iter()
                        .any(|it| includes(it, place) || includes(place, it))
                })
                && ends.any(|node| {
                    other.fits(node) && lives_on(other, node) && !other.data_on(&node.id).is_empty()
                })
        };
        let other = swarm.workload.services().iter().find(shares)?;
        Some(MoveObstacle::Shared(other.name.clone()))
    }

    /// True if tasks run on a node that is or will be paused. Docker checks no constraint there.
    fn stays_paused(&self, source: &Node, spec: &Spec, state: &ClusterState) -> bool {
        let group = spec
            .group_of(self.home)
            .filter(|_| spec.contains(self.home));
        let is_paused = match group.map(|group| group.availability_of(self.home)) {
            Some(Availability::Pause) => true,
            Some(Availability::Active) if source.labels.contains_key(NO_TASKS) => false,
            _ => source.availability == Availability::Pause && state.intent(self.home).is_none(),
        };
        is_paused && self.services.iter().any(|it| it.has_task_on(&source.id))
    }
}
