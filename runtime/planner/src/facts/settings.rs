//! Facts about the labels and the availability that a node must get.

use kit_model::{Availability, Node, Phase, SwarmService};

use crate::facts::Facts;
use crate::facts::member::MemberContext;
use crate::observation::node_settings::{
    NO_TASKS, OWN_LABELS, has_labels, wanted_availability, wanted_labels,
};
use crate::scheduling::placement::may_stay;
use crate::step::StepResult;

impl<'s> Facts<'s> {
    /// Returns the availability that Kit must give a node, if it has another one.
    pub(crate) fn wanted_availability(
        &self,
        member: &MemberContext<'s>,
        node: &Node,
    ) -> Option<Availability> {
        if self.is_drain_ordered(member, node) {
            return (node.availability != Availability::Drain).then_some(Availability::Drain);
        }
        wanted_availability(member.group, &member.address, node)
    }

    /// True if an order of `kitc drain` applies now. Another operation of the member comes first,
    /// and so do a hold and an availability of the file.
    pub(crate) fn is_drain_ordered(&self, member: &MemberContext<'s>, node: &Node) -> bool {
        let address = &member.address;
        self.state.drains.contains(address)
            && !self.state.is_held(address)
            && self
                .state
                .intent(address)
                .is_none_or(|it| it.phase == Phase::Evict)
            && member.group.availability_of(address) == Availability::Active
            && !node.labels.contains_key(NO_TASKS)
    }

    /// Returns why a node gets `availability`, for the log.
    pub(crate) fn availability_reason(
        &self,
        member: &MemberContext<'s>,
        availability: Availability,
    ) -> &'static str {
        match availability {
            Availability::Drain if self.state.drains.contains(&member.address) => {
                "an operator has ordered it"
            }
            _ if member.group.nodes.contains_key(&member.address) => {
                "the file sets its availability"
            }
            Availability::Active => "its group runs services",
            Availability::Drain | Availability::Pause => "its group runs no services",
        }
    }

    pub(crate) fn has_wanted_settings(&self, member: &MemberContext<'s>, node: &Node) -> bool {
        wanted_labels(member.group, &member.address, node).is_none()
            && self.wanted_availability(member, node).is_none()
    }

    /// True if a node must be drained and stay so, whether it is drained already or not.
    pub(crate) fn will_drain(&self, member: &MemberContext<'s>, node: &Node) -> bool {
        member.group.availability_of(&member.address) == Availability::Drain
            || self.is_drain_ordered(member, node)
    }

    /// True if the settings of the file may stop tasks on `node`.
    pub(crate) fn evicts_tasks(&self, member: &MemberContext<'s>, node: &Node) -> bool {
        let address = &member.address;
        // The step that records a new node also marks it, and its drain follows.
        let is_new = (!node.is_recorded_as(address) || node.labels.contains_key(NO_TASKS))
            && self
                .state
                .intent(address)
                .is_some_and(|intent| node.generation == Some(intent.generation));
        let relabels = !has_labels(member.group.labels_of(address), node);
        let evicts = match is_new {
            // Tasks may depend on the labels that it has got from an earlier revision.
            true => relabels && node.labels.contains_key(OWN_LABELS),
            false => {
                relabels
                    || self.will_drain(member, node)
                    || (member.is_manager() && !node.may_vote())
            }
        };
        evicts && node.availability != Availability::Drain
    }

    /// True if `service` cannot run on `node` once that has its settings.
    pub(crate) fn evicts(
        &self,
        member: &MemberContext<'s>,
        node: &Node,
        service: &SwarmService,
    ) -> bool {
        self.will_drain(member, node) || !may_stay(service, node, self.spec)
    }

    /// True if the settings of `node` stop a task that it has now.
    pub(crate) fn stops_tasks(
        &'s self,
        member: &MemberContext<'s>,
        node: &Node,
    ) -> StepResult<bool> {
        Ok(self.evicts_tasks(member, node)
            && self.services()?.iter().any(|health| {
                health.tasks_on(&node.id) > 0 && self.evicts(member, node, health.service)
            }))
    }
}
