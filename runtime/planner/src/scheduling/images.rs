//! Images tie a task to a node. Docker's scheduler ignores them: it moves a task to a node that
//! cannot pull, and repeats that for as long as the former node is drained.
//!
//! The gate and the forecast both ask [`Departure::outlook`].

use std::cell::{OnceCell, RefCell};

use itertools::Itertools as _;
use kit_model::{Address, ImageKey, Node, NodeId, ServiceMode, SwarmService, SwarmView, TaskState};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::observation::grouped;
use crate::scheduling::budget::ServiceHealth;
use crate::scheduling::data::DataView;
use crate::scheduling::placement::may_stay;

/// Number of nodes that get an image before a drain. Each pull counts against a registry's limit, and
/// a registry that serves three nodes probably serves the others.
const ASKED_NODES: usize = 3;

/// The image of one service on the nodes of a Swarm.
pub(crate) struct Image<'a> {
    service: &'a SwarmService,
    swarm: &'a SwarmView,
    key: ImageKey,
    /// Nodes on which the service runs.
    running: FxHashSet<&'a NodeId>,
}

/// The nodes that keep their tasks during some departures. All of those share the work here.
pub(crate) struct StayingNodes<'a> {
    view: DataView<'a>,
    /// Those with the fewest tasks come first.
    by_load: Vec<&'a Node>,
    by_id: FxHashMap<&'a NodeId, &'a Node>,
    by_image: OnceCell<FxHashMap<&'a ImageKey, Vec<&'a Node>>>,
    /// By [`ServiceHealth::index`].
    targets: RefCell<FxHashMap<usize, Targets<'a>>>,
}

/// Nodes that could get the tasks of a service. Each list has one more than a departure needs,
/// because its own node may be among them.
struct Targets<'a> {
    image: Image<'a>,
    /// Those that Docker prefers.
    likely: Vec<&'a Node>,
    /// Some that have the image, and fail no probe.
    prepared: Vec<&'a Node>,
}

/// A node that is about to lose its tasks.
#[derive(Clone, Copy)]
pub(crate) struct Departure<'a> {
    pub(crate) node: &'a Node,
    pub(crate) address: &'a Address,
    /// True if its machine ends, false if only its labels or its availability change.
    pub(crate) ends: bool,
}

/// Effect of the image of a service on a [`Departure`].
pub(crate) struct ImageOutlook<'a> {
    pub(crate) service: &'a SwarmService,
    /// Nodes that must ask the registry.
    pub(crate) asked: Vec<&'a Node>,
    /// The first of them that has no answer yet.
    pub(crate) silent: Option<&'a Node>,
    /// The first failure, with the words of the registry.
    pub(crate) refusal: Option<String>,
    pub(crate) fallback: Fallback,
}

/// Place of the tasks if a pull fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fallback {
    /// Another node with room has the image.
    OtherNode,
    /// Their own node returns with the image.
    OwnNode,
    Nowhere,
}

impl<'a> Image<'a> {
    pub(crate) fn of(service: &'a SwarmService, swarm: &'a SwarmView) -> Self {
        let running = service
            .tasks
            .iter()
            .filter(|it| it.state == TaskState::Running);
        Self {
            service,
            swarm,
            key: ImageKey::of(&service.image),
            running: running.filter_map(|task| task.node.as_ref()).collect(),
        }
    }

    /// True if a node is known to have it.
    pub(crate) fn is_on(&self, node: &NodeId) -> bool {
        self.running.contains(node)
            || self
                .swarm
                .images
                .get(node)
                .is_some_and(|it| it.present.contains(&self.key))
    }

    /// Returns the nodes that have it, and fit its service.
    pub(crate) fn holders(&self) -> impl Iterator<Item = &'a Node> {
        self.swarm
            .nodes
            .iter()
            .filter(|node| self.service.fits(node) && self.is_on(&node.id))
    }

    /// True if a node is known to lack it. One with an earlier version of Kit reports no images.
    pub(crate) fn is_missing_on(&self, node: &NodeId) -> bool {
        self.swarm.images.contains_key(node) && !self.is_on(node)
    }

    /// Returns the outlook from the answers of the `asked` nodes. `None` without such nodes.
    pub(crate) fn ask(&self, asked: Vec<&'a Node>, fallback: Fallback) -> Option<ImageOutlook<'a>> {
        let answer = |node: &Node| self.swarm.images.get(&node.id)?.pulls.get(&self.key);
        (!asked.is_empty()).then(|| ImageOutlook {
            service: self.service,
            silent: asked.iter().copied().find(|node| answer(node).is_none()),
            refusal: asked.iter().find_map(|node| {
                Some(failed_pull(
                    self.service,
                    node,
                    answer(node)?.as_ref().err()?,
                ))
            }),
            asked,
            fallback,
        })
    }
}

/// Describes why `node` does not get the image of a service.
pub(crate) fn failed_pull(service: &SwarmService, node: &Node, why: &str) -> String {
    let name = node
        .address
        .as_ref()
        .map_or(node.id.as_str(), Address::as_str);
    format!("{name} cannot pull {} ({why})", service.image_name())
}

impl<'a> StayingNodes<'a> {
    pub(crate) fn new(view: DataView<'a>, nodes: impl Iterator<Item = &'a Node>) -> Self {
        let mut by_load = Vec::from_iter(nodes);
        by_load.sort_by_key(|node| &node.id);
        by_load.sort_by_key(|node| node.running_tasks);
        Self {
            view,
            by_id: by_load.iter().map(|node| (&node.id, *node)).collect(),
            by_load,
            by_image: OnceCell::new(),
            targets: RefCell::default(),
        }
    }

    fn targets_of(&self, health: &ServiceHealth<'a>) -> Targets<'a> {
        let (service, observed) = (health.service, self.view.observed);
        let image = Image::of(service, observed.swarm);
        // Docker knows nothing of probes.
        let is_failing = |node: &Node| observed.swarm.failing.contains_key(&node.id);
        let is_target = |node: &&Node| {
            service.mode != ServiceMode::Global
                && health.is_destination(node)
                && (health.places_on(node) > health.tasks_on(&node.id) || is_failing(node))
                && may_stay(service, node, observed.spec)
        };
        // The order of Docker's scheduler (swarmkit, `scheduleTaskGroup`).
        let targets = || self.by_load.iter().copied().filter(is_target);
        let unused = targets().filter(|node| health.tasks_on(&node.id) == 0);
        let mut likely = Vec::from_iter(unused.take(ASKED_NODES + 1));
        if likely.len() <= ASKED_NODES {
            let order = |node: &&'a Node| (health.tasks_on(&node.id), node.running_tasks, &node.id);
            likely = targets()
                .k_smallest_by_key(ASKED_NODES + 1, order)
                .collect();
        }
        let running = image.running.iter().filter_map(|id| self.by_id.get(id));
        let reporting = std::iter::once_with(|| self.by_image().get(&image.key))
            .flatten()
            .flatten();
        let prepared = running
            .chain(reporting)
            .copied()
            .filter(|node| is_target(node) && !is_failing(node))
            .dedup_by(|one, other| one.id == other.id)
            .take(likely.len().min(2))
            .collect();
        Targets {
            image,
            likely,
            prepared,
        }
    }

    fn by_image(&self) -> &FxHashMap<&'a ImageKey, Vec<&'a Node>> {
        let images = |node: &'a Node| {
            let report = self.view.observed.swarm.images.get(&node.id);
            report
                .into_iter()
                .flat_map(|it| &it.present)
                .map(move |key| (key, node))
        };
        self.by_image
            .get_or_init(|| grouped(self.by_load.iter().copied().flat_map(images)))
    }
}

impl<'a> Departure<'a> {
    /// Returns the outlook for a service whose tasks the departure stops. `None` if it needs no registry.
    pub(crate) fn outlook(
        self,
        health: &ServiceHealth<'a>,
        staying: &StayingNodes<'a>,
    ) -> Option<ImageOutlook<'a>> {
        let view = staying.view;
        let (service, swarm, spec) = (health.service, view.observed.swarm, view.observed.spec);
        if !health.is_guarded()
            || health.tasks_on(&self.node.id) == 0
            || !swarm.images.contains_key(&self.node.id)
        {
            return None;
        }
        let mut known = staying.targets.borrow_mut();
        let Targets {
            image,
            likely,
            prepared,
        } = known
            .entry(health.index)
            .or_insert_with(|| staying.targets_of(health));
        let fits = may_stay(service, self.node, spec);
        let keeps_image = !self.ends || view.keeps_docker_data(self.address);
        // A task with data waits for its node in any case, and one without its image has nothing to lose.
        if (fits && keeps_image && service.has_data()) || !image.is_on(&self.node.id) {
            return None;
        }
        let is_other =
            |node: &&Node| node.id != self.node.id && staying.by_id.contains_key(&node.id);
        if !likely.iter().any(is_other) {
            // The next machine of this node must pull it.
            let is_last_copy = fits
                && !keeps_image
                && !swarm
                    .nodes
                    .iter()
                    .filter(is_other)
                    .any(|node| service.fits(node) && image.is_on(&node.id));
            return image
                .ask(vec![self.node], Fallback::Nowhere)
                .filter(|_| is_last_copy);
        }
        let fallback = if prepared.iter().any(is_other) {
            Fallback::OtherNode
        } else if self.ends && fits && keeps_image {
            Fallback::OwnNode
        } else {
            Fallback::Nowhere
        };
        let likely = likely.iter().copied().filter(is_other).take(ASKED_NODES);
        image.ask(
            likely
                .filter(|node| image.is_missing_on(&node.id))
                .collect(),
            fallback,
        )
    }
}
