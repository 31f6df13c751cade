//! Rules of the gate about the room for tasks, and about the nodes that autoscaling removes (I34).
//!
//! No operator orders such a removal, so no consent applies to it, and it never asks for one.

use kit_model::{
    Address, Amount, Availability, Condition, KeepReason, Node, NodeState, ServiceMode,
    SwarmService,
};

use crate::facts::Facts;
use crate::gate::{Cause, Disruption, Gate};
use crate::observation::node_settings::has_labels;
use crate::observation::saturating_count;
use crate::scheduling::packing::can_spread;
use crate::scheduling::placement::unmet_on_new_node;
use crate::step::{StepResult, Verdict, refuse, wait_for};

impl<'s> Gate<'_, 's> {
    /// A node whose successor has joined is drained only if its tasks have room. Other tasks may have
    /// filled the successor. A service may be left with as many tasks as it had before the wave.
    pub(super) fn tasks_fit_elsewhere(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (facts, member) = (self.facts, disruption.member);
        let guard = &self.decisions.next_state.guard;
        let Some(node) = disruption
            .node
            .filter(|node| !guard.may_end && facts.is_replaced(node))
        else {
            return Ok(());
        };
        let capacity = facts.capacity()?;
        if node.availability == Availability::Drain {
            return Ok(());
        }
        let mut services = capacity.stranded_services().iter();
        refuse(services.find_map(|&(health, tasks)| {
            let name = &health.service.name;
            let is_harmed =
                health.is_guarded() && tasks + health.unplaced > guard.excused(name).unwrap_or(0);
            is_harmed.then(|| Condition::WaitingForRoom {
                service: name.clone(),
                tasks,
                is_overdue: facts
                    .operation_left(&member.address, member.group.service_timeout)
                    .is_zero(),
            })
        }))
    }

    /// The other nodes have room for its tasks, and the group would not grow again for one that
    /// waits. In a group with a hook, the hook answers that.
    pub(super) fn node_is_unneeded(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (facts, member) = (self.facts, disruption.member);
        if member.group.task_range().is_none() {
            return Ok(());
        }
        let capacity = facts.capacity()?;
        let slots = self.decisions.scaled_down.iter().chain([&member.address]);
        let leaving = Vec::from_iter(
            slots.flat_map(|slot| facts.observed.member(slot).nodes.iter().copied()),
        );
        let fits = if disruption.cause == Cause::Decided {
            capacity.removals_fit()
        } else {
            let (tasks, rooms) = capacity.without(&leaving);
            can_spread(tasks, &rooms)
        };
        let is_needed = !fits || capacity.would_grow_at(&member.address, &leaving);
        Verdict::GiveWay.refuse(is_needed.then_some(Condition::NodeNeeded))
    }

    pub(super) fn node_is_disposable(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        self.check_disposable(&disruption.member.address)
    }

    /// Checks that a slot has no data, no job, no task that would not return, and no task of a
    /// service whose label keeps its nodes.
    pub(crate) fn check_disposable(&self, slot: &Address) -> StepResult {
        let facts = self.facts;
        let load = &facts.capacity()?.load;
        let why = facts.observed.member(slot).nodes.iter().find_map(|node| {
            let mut services = load.on(node).iter().map(|task| task.service);
            kept_for_data(facts, slot, node)
                .or_else(|| services.find_map(|service| kept_for_task(facts, slot, service)))
        });
        Verdict::GiveWay.refuse(why.map(|why| Condition::NodeKept { why }))
    }

    /// A group shrinks during no other change, and by what is left of `max_unavailable` (I15).
    pub(super) fn group_is_at_rest(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (facts, group) = (self.facts, disruption.member.group);
        let state = &*self.decisions.next_state;
        facts.check_listing()?;
        let removed = facts.observed.removed.iter().copied().filter(|address| {
            let member = facts.observed.member(address);
            member.has_machine() || !member.nodes.is_empty()
        });
        let mut changing = state.operations.keys().chain(removed);
        wait_for(changing.find(|address| address.group() == group.name))?;
        // Other labels change which nodes can take the tasks.
        let awaits_labels = |address: &Address| {
            let mut nodes = facts.observed.member(address).nodes.iter();
            nodes.any(|node| node.is_ready() && !has_labels(group.labels_of(address), node))
        };
        wait_for(group.addresses().find(awaits_labels).as_ref())?;
        let batch = state.batches.iter().find(|batch| batch.group == group.name);
        wait_for(batch.map(|_| Address::from(group.name.as_str())).as_ref())?;
        let allowed = group.max_unavailable.of(group.count);
        let unavailable = facts.census(group).unhealthy_staying
            + saturating_count(self.decisions.scaled_down.len());
        refuse((unavailable >= allowed).then_some(Condition::Budget {
            unavailable,
            allowed,
        }))
    }
}

fn kept_for_data<'s>(facts: &'s Facts<'s>, slot: &Address, node: &Node) -> Option<KeepReason> {
    if let Some(effect) = facts.data().effects(node, true).first() {
        let owner = effect.owner.clone();
        return Some(KeepReason::Data { owner });
    }
    let reports = &facts.swarm.containers;
    let is_silent = !reports.is_empty() && !reports.contains_key(&node.id);
    (is_silent && node.state != NodeState::Down && facts.spec.contains(slot))
        .then_some(KeepReason::Unreported)
}

fn kept_for_task(facts: &Facts<'_>, slot: &Address, service: &SwarmService) -> Option<KeepReason> {
    let name = || service.name.clone();
    match (service.mode, service.hazard) {
        _ if service.keeps_its_nodes() => Some(KeepReason::Label { service: name() }),
        (ServiceMode::Job, _) => Some(KeepReason::Job { job: name() }),
        (_, Some(hazard)) if service.budget() != Amount::Percent(100) => Some(KeepReason::Hazard {
            service: name(),
            hazard,
        }),
        (ServiceMode::Global, _) => unmet_on_new_node(service, facts.spec, slot, true)
            .map(|_| KeepReason::Placement { service: name() }),
        _ => None,
    }
}
