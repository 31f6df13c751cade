//! Facts about the images that the tasks of a node need on other nodes.

use std::time::Duration;

use kit_model::{
    Address, Availability, Condition, Node, Phase, SwarmService, TransferPhase, short_duration,
};

use crate::facts::Facts;
use crate::reconcile_state::timers::Timer;
use crate::scheduling::images::{
    Departure, Fallback, Image, ImageOutlook, StayingNodes, failed_pull,
};

/// Maximum number of nodes in a pin for an image. Each costs two writes of its labels.
const MAX_PINNED_NODES: usize = 16;

impl<'s> Facts<'s> {
    /// True if the open operation of a node has taken its tasks, or does that next.
    pub(crate) fn is_departing(&self, node: &Node) -> bool {
        let operation = node
            .address
            .as_ref()
            .and_then(|address| self.state.intent(address));
        operation.is_some_and(|it| {
            it.phase == Phase::Evict
                || (it.phase == Phase::Drain && node.generation < Some(it.generation))
        })
    }

    fn staying_nodes(&self) -> &StayingNodes<'s> {
        let nodes = self.swarm.nodes.iter().filter(|it| !self.is_departing(it));
        self.staying_nodes
            .get_or_init(|| StayingNodes::new(self.data(), nodes))
    }

    /// Returns the outlooks for the tasks that `node` has yet to lose. See [`Departure::ends`].
    pub(crate) fn image_outlooks(&'s self, node: &'s Node, ends: bool) -> Vec<ImageOutlook<'s>> {
        let serves = self.swarm.images.contains_key(&node.id)
            && node.is_ready()
            && node.availability != Availability::Drain;
        let Some(address) = node.address.as_ref().filter(|_| serves) else {
            return Vec::new();
        };
        let (departure, member) = (
            Departure {
                node,
                address,
                ends,
            },
            self.member(address),
        );
        self.service_index()
            .into_iter()
            .flat_map(|index| index.on(node))
            .filter(|health| ends || self.evicts(&member, node, health.service))
            .filter_map(|health| departure.outlook(health, self.staying_nodes()))
            .collect()
    }

    /// Returns the outlooks for the services that follow their data, while that is copied.
    pub(crate) fn image_outlooks_of_move(&self) -> Vec<ImageOutlook<'s>> {
        let transfer = self
            .state
            .data_moves
            .transfer
            .as_ref()
            .filter(|it| it.phase == TransferPhase::Copy);
        let Some([Some(source), Some(target)]) =
            transfer.map(|it| it.nodes.each_ref().map(|id| self.swarm.node(id)))
        else {
            return Vec::new();
        };
        let mut remaining = (*source.labels).clone();
        for data in self
            .data_moves
            .iter()
            .filter(|it| source.address.as_ref() == Some(it.home))
        {
            remaining.retain(|name, _| data.labels.iter().all(|label| label.name() != *name));
        }
        self.swarm
            .workload
            .services()
            .iter()
            .filter(|service| {
                service.has_task_on(&source.id) && !service.fits_with(&source.id, &remaining)
            })
            .map(|service| Image::of(service, self.swarm))
            .filter(|image| image.is_missing_on(&target.id))
            .filter_map(|image| image.ask(vec![target], Fallback::Nowhere))
            .collect()
    }

    fn has_many_copies(&self, service: &SwarmService) -> bool {
        Image::of(service, self.swarm)
            .holders()
            .nth(MAX_PINNED_NODES)
            .is_some()
    }

    /// Returns what keeps the tasks of a service on the node of `address`, if anything.
    pub(crate) fn image_obstacle(
        &self,
        address: &Address,
        outlook: &ImageOutlook<'_>,
    ) -> Option<Condition> {
        let service = outlook.service.name.clone();
        // One slow node must not hold up each drain while another one has the image.
        let is_optional = outlook.fallback == Fallback::OtherNode;
        let limit = match is_optional {
            true => self.policy.report_timeout,
            false => self.group_or_removed(address.group()).service_timeout,
        };
        let left = outlook.silent.map_or(Duration::ZERO, |_| {
            self.timer(
                limit,
                self.elapsed(Timer::Pulling, address.as_str())
                    .unwrap_or_default(),
            )
        });
        if !left.is_zero() {
            let image = outlook.service.image_name().to_owned();
            return Some(Condition::PullingImage {
                service,
                image,
                left,
            });
        }
        let why = outlook.refusal.clone().or_else(|| {
            let node = outlook.silent.filter(|_| !is_optional)?;
            Some(failed_pull(
                outlook.service,
                node,
                &format!("not finished after {}", short_duration(limit)),
            ))
        })?;
        match outlook.fallback {
            // A service has one temporary placement: its move, or the pin to its data.
            Fallback::OtherNode if outlook.service.starts_first() || outlook.service.has_data() => {
                None
            }
            Fallback::OtherNode if self.has_many_copies(outlook.service) => None,
            Fallback::OtherNode | Fallback::OwnNode => (!outlook.service.is_pinned_to_image())
                .then_some(Condition::PinningToImage { service, why }),
            Fallback::Nowhere => {
                (!self.state.guard.may_end).then_some(Condition::ImageUnavailable { service, why })
            }
        }
    }
}
