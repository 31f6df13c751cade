//! Images tie a task to a node. Docker's scheduler ignores them: it moves a task to a node that
//! cannot pull, and repeats that for as long as the former node is drained.
//!
//! The gate and the forecast both ask [`Departure::outlook`].

use itertools::Itertools as _;
use kit_model::{Address, ImageKey, Node, NodeId, ServiceMode, SwarmService, SwarmView, TaskState};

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
        Self {
            service,
            swarm,
            key: ImageKey::of(&service.image),
        }
    }

    /// True if a node is known to have it.
    pub(crate) fn is_on(&self, node: &NodeId) -> bool {
        let mut tasks = self.service.tasks.iter();
        self.swarm
            .images
            .get(node)
            .is_some_and(|it| it.present.contains(&self.key))
            || tasks
                .any(|task| task.state == TaskState::Running && task.node.as_ref() == Some(node))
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

impl<'a> Departure<'a> {
    /// Returns the outlook for a service whose tasks the departure stops. `None` if it needs no registry.
    /// `stays` is false for the nodes that lose their tasks at the same time.
    pub(crate) fn outlook(
        self,
        health: &ServiceHealth<'a>,
        view: DataView<'a>,
        stays: impl Fn(&Node) -> bool,
    ) -> Option<ImageOutlook<'a>> {
        let (service, swarm, spec) = (health.service, view.observed.swarm, view.observed.spec);
        if !health.is_guarded()
            || health.tasks_on(&self.node.id) == 0
            || !swarm.images.contains_key(&self.node.id)
        {
            return None;
        }
        let image = Image::of(service, swarm);
        let fits = may_stay(service, self.node, spec);
        let keeps_image = !self.ends || view.keeps_docker_data(self.address);
        // A task with data waits for its node in any case, and one without its image has nothing to lose.
        if (fits && keeps_image && service.has_data()) || !image.is_on(&self.node.id) {
            return None;
        }
        let is_other = |node: &&Node| node.id != self.node.id && stays(node);
        // Docker knows nothing of probes.
        let is_failing = |node: &&Node| swarm.failing.contains_key(&node.id);
        let targets = Vec::from_iter(
            health
                .destinations_with_room()
                .chain(health.destinations().filter(is_failing))
                .filter(is_other)
                .filter(|node| {
                    service.mode != ServiceMode::Global && may_stay(service, node, spec)
                }),
        );
        if targets.is_empty() {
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
        let fallback = if targets
            .iter()
            .any(|node| !is_failing(node) && image.is_on(&node.id))
        {
            Fallback::OtherNode
        } else if self.ends && fits && keeps_image {
            Fallback::OwnNode
        } else {
            Fallback::Nowhere
        };
        // The order of Docker's scheduler (swarmkit, `scheduleTaskGroup`).
        let likely = targets.into_iter().k_smallest_by_key(ASKED_NODES, |node| {
            (
                health.tasks_on(&node.id),
                node.running_tasks,
                node.id.clone(),
            )
        });
        image.ask(
            likely
                .filter(|node| image.is_missing_on(&node.id))
                .collect(),
            fallback,
        )
    }
}
