//! Forecast for the services whose image other nodes cannot pull.

use std::collections::BTreeSet;

use kit_model::{Availability, ImagePulls, NodeId, SwarmView};

use crate::reports::forecast::services::{
    AffectedService, ServiceForecast, gets_successor, size_of,
};
use crate::scheduling::budget::service_health;
use crate::scheduling::data::DataView;
use crate::scheduling::images::{Departure, Fallback, StayingNodes};
use crate::scheduling::placement::new_nodes;

impl ServiceForecast {
    /// Corrects the effects that count on a refused image. The arguments are those of [`Self::new`].
    /// Returns the pulls that it counts on without an answer.
    pub(super) fn add_images(
        &mut self,
        view: DataView<'_>,
        [before, after]: [&SwarmView; 2],
        leaving: &BTreeSet<&NodeId>,
    ) -> ImagePulls {
        let (spec, mut unchecked) = (view.observed.spec, ImagePulls::default());
        if before.images.is_empty() {
            return unchecked;
        }
        // The tasks are still on their nodes when the other ones get their labels.
        let mut open = after.clone();
        for (node, former) in open.nodes.iter_mut().zip(&before.nodes) {
            if node.availability == Availability::Drain {
                node.availability = former.availability;
            }
        }
        let staying = StayingNodes::new(view, open.nodes.iter().filter(|it| !spec.removes(it)));
        for health in service_health(&open, open.workload.services(), |_| false) {
            let service = health.service;
            for node in &after.nodes {
                let ends = leaving.contains(&node.id);
                let departs =
                    ends || node.availability == Availability::Drain || !service.fits(node);
                let Some(address) = node.address.as_ref().filter(|_| departs) else {
                    continue;
                };
                let outlook = Departure {
                    node,
                    address,
                    ends,
                }
                .outlook(&health, &staying);
                let Some(outlook) = outlook.filter(|it| it.fallback != Fallback::OtherNode) else {
                    continue;
                };
                let Some(why) = outlook.refusal else {
                    unchecked.order(address, &service.image, outlook.silent.as_slice());
                    continue;
                };
                // The `setup` of a new machine may load the image.
                let may_arrive = (ends && !spec.removes(node) && gets_successor(node, spec))
                    || new_nodes(service, after, spec) > 0;
                let (what, needs_approval) = match outlook.fallback {
                    Fallback::OwnNode => ("stops during that node's update", false),
                    _ if may_arrive => (
                        "stops the change there, unless a new node has the image",
                        false,
                    ),
                    _ => ("may end permanently", true),
                };
                self.correct(AffectedService {
                    name: service.name.clone(),
                    effect: format!("({}, image on {address}) {what}: {why}", size_of(&health)),
                    needs_approval,
                });
            }
        }
        unchecked
    }

    /// Replaces the effect on a service, unless that needs an approval.
    fn correct(&mut self, service: AffectedService) {
        match self
            .affected
            .binary_search_by(|other| other.name.cmp(&service.name))
        {
            Ok(index) if self.affected[index].needs_approval => {}
            Ok(index) => self.affected[index] = service,
            Err(index) => {
                self.stay_up = self.stay_up.saturating_sub(1);
                self.affected.insert(index, service);
            }
        }
    }
}
