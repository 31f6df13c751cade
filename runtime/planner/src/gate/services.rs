//! Rules of the gate about the Swarm's services. No repair waits for them.
//!
//! The nodes that one plan admits form a wave. Its first node records what services lack already.

use kit_model::{
    Address, Availability, Condition, GroupSpec, Node, Operation, OperationKind, Phase,
    ServiceGuard, TaskState,
};

use crate::gate::{Cause, Disruption, Gate, Harm, MemberContext};
use crate::reconcile_state::timers::Timer;
use crate::scheduling::budget::ServiceHealth;
use crate::scheduling::placement::{ends_with_demotion, may_stay, unmet_on_new_node};
use crate::step::{Refusal, StepResult, Verdict, refuse, wait_for};

impl<'s> Gate<'_, 's> {
    /// After a service was harmed, no further node is drained.
    pub(super) fn no_service_harmed(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        self.serving_node(disruption)
            .map_or(Ok(()), |_| self.check_not_stopped())
    }

    /// Checks that no harm to a service has stopped the voluntary disruptions.
    pub(crate) fn check_not_stopped(&self) -> StepResult {
        // The stop is committed before a member takes its drain back.
        let verdict = match self.facts.state.guard.stopped {
            Some(_) => Verdict::AskPerson,
            None => Verdict::Wait,
        };
        let harm = self.decisions.next_state.guard.stopped.clone();
        verdict
            .refuse(harm.map(Condition::ServiceHarmed))
            .map_err(Refusal::for_group)
    }

    /// Returns the ready node of a disruption. An update never drains the only manager.
    pub(super) fn serving_node(&self, disruption: &Disruption<'_, 's>) -> Option<&'s Node> {
        disruption.node.filter(|node| {
            node.is_ready()
                && (disruption.harm == Harm::Evict
                    || !self.facts.is_only_manager(&disruption.member.address))
        })
    }

    /// Returns the node that a disruption adds to this plan's wave. A removal joins it with its drain.
    pub(crate) fn joining_node(
        &self,
        disruption: &Disruption<'_, 's>,
    ) -> StepResult<Option<&'s Node>> {
        let joins = |node: &&Node| match disruption.harm {
            Harm::Begin => self.facts.spec.contains(&disruption.member.address),
            _ => node.availability != Availability::Drain && disruption.cause != Cause::Decided,
        };
        Ok(match self.serving_node(disruption).filter(joins) {
            Some(node)
                if !self.facts.services()?.is_empty() && !self.decisions.wave.contains(node) =>
            {
                Some(node)
            }
            _ => None,
        })
    }

    /// Returns the services that can suffer if `node` joins this plan's wave, and maybe others.
    pub(crate) fn concerned_services(&self, node: &Node) -> StepResult<Vec<&'s ServiceHealth<'s>>> {
        let index = self.facts.service_index()?;
        Ok(index.around(node, self.decisions.wave.short_of_nodes()))
    }

    /// True if Kit guards a service, and the disruption would stop its tasks on the node.
    pub(super) fn is_at_stake(
        &self,
        disruption: &Disruption<'_, 's>,
        health: &ServiceHealth<'_>,
    ) -> bool {
        health.is_guarded()
            && (disruption.harm != Harm::Evict
                || self
                    .facts
                    .evicts(disruption.member, disruption.target_node(), health.service))
    }

    /// A label that moves arrives before it leaves, and new workers are ready before the managers
    /// give up their tasks (I26).
    pub(super) fn new_place_is_ready(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (facts, node) = (self.facts, disruption.target_node());
        for health in facts.services()? {
            let service = health.service;
            let stays = |other: &Node| other.id != node.id && may_stay(service, other, facts.spec);
            if health.tasks_on(&node.id) == 0
                || !self.is_at_stake(disruption, health)
                || health.destinations().any(stays)
            {
                continue;
            }
            let is_coming = |address: &Address| {
                let other = facts.member(address);
                match other.ready_node() {
                    // Two nodes that swap their labels would wait for each other.
                    Some(ready) => {
                        stays(ready)
                            && !facts.has_wanted_settings(&other, ready)
                            && facts.stops_tasks(&other, ready) == Ok(false)
                    }
                    None => unmet_on_new_node(service, facts.spec, address, true).is_none(),
                }
            };
            let mut addresses = facts.spec.groups.values().flat_map(GroupSpec::active_nodes);
            let successor = addresses.find(is_coming);
            Verdict::GiveWay
                .refuse(successor.map(|successor| Condition::WaitingForSuccessor { successor }))?;
        }
        Ok(())
    }

    /// A wave starts after the last one has ended. The first node with a new configuration goes alone.
    pub(super) fn one_wave_at_a_time(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (facts, member) = (self.facts, disruption.member);
        let address = &member.address;
        let is_removal = !facts.spec.contains(address);
        let has_begun = disruption.harm == Harm::Drain
            && (!is_removal
                || self
                    .decisions
                    .operation(address)
                    .is_some_and(|operation| operation.availability.is_some()));
        let is_eviction = disruption.harm == Harm::Evict;
        if has_begun
            || (is_eviction && self.decisions.is_evicting(address))
            || (self.joining_node(disruption)?.is_none() && !self.begins_outage(disruption)?)
        {
            return Ok(());
        }
        // The update of a manager may wait for the member that needs this IP address.
        let is_urgent = is_removal || facts.is_in_the_way(member);
        let outage = || self.open_outage().filter(|_| !is_urgent).cloned();
        let open = facts.open_wave(is_urgent).or_else(outage);
        if let Some(address) = open.filter(|other| other != address) {
            let verdict = disruption.wait_if_begun();
            return Err(verdict
                .because(Condition::AnotherDisrupted { address })
                .for_group());
        }
        let first = self
            .decisions
            .wave
            .nodes()
            .first()
            .and_then(|first| first.address.as_ref());
        wait_for(first.filter(|_| {
            !is_removal
                && !is_eviction
                && !member
                    .group
                    .addresses()
                    .any(|other| facts.is_updated(&other))
        }))
    }

    /// True if a disruption opens the update of the only manager. That stops its tasks in place, so
    /// it is a wave of its own.
    fn begins_outage(&self, disruption: &Disruption<'_, 's>) -> StepResult<bool> {
        Ok(disruption.harm == Harm::Begin
            && self.facts.is_only_manager(&disruption.member.address)
            && disruption.node.is_some_and(Node::is_ready)
            && !self.facts.services()?.is_empty())
    }

    /// Returns the only manager if its update is open, also since this plan.
    fn open_outage(&self) -> Option<&'s Address> {
        self.facts.spec.managers().first().filter(|manager| {
            let operation = self.decisions.operation(manager);
            self.facts.is_only_manager(manager) && operation.is_some_and(Operation::is_update)
        })
    }

    /// No service loses more tasks at a time than its budget (I26).
    pub(super) fn services_have_room(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (facts, member) = (self.facts, disruption.member);
        let Some(node) = self.joining_node(disruption)? else {
            return Ok(());
        };
        let waiting = &facts.service_index()?.waiting;
        facts.check_nodes_known()?;
        if let Some(health) = facts.service_being_placed(node, waiting) {
            return Err(self.over_budget(disruption, health));
        }
        let earlier = facts
            .state
            .operations
            .iter()
            .filter(|(address, operation)| facts.is_in_wave(address, operation));
        // The slots of one wave were admitted together, and do not wait for each other.
        let other_waves = facts
            .slot_waves()
            .filter(|wave| facts.state.wave_of(&member.address) != Some(wave));

        let is_drained = |node: &&Node| node.is_ready() && node.availability == Availability::Drain;
        // Both machines of a removed slot are terminated together. Two slots that have drained one
        // node each would wait for each other.
        let has_begun = member.observed.nodes.iter().any(is_drained);
        let nodes = earlier
            .flat_map(|(address, _)| facts.observed.member(address).nodes.iter())
            .chain(other_waves.flat_map(|wave| facts.drained_in(wave)));
        let drained = Vec::from_iter(nodes.take_while(|_| !has_begun).copied().filter(is_drained));
        let baseline = self.baseline(member.group);
        for health in self
            .concerned_services(node)?
            .into_iter()
            .filter(|health| self.is_at_stake(disruption, health))
        {
            // A task that is about to run is never excused: its sibling may be the last one that serves.
            let mut excused = baseline
                .excused(&health.service.name)
                .unwrap_or(0)
                .min(facts.broken_tasks(health, member.group));
            if disruption.harm == Harm::Evict {
                // The file may close the node that such a task waits for. An eviction that began
                // now would not wait for it either.
                excused = excused.max(health.unplaced.min(health.broken()));
            }
            let lost = health
                .missing()
                .saturating_sub(excused + health.stuck_on(&node.id))
                + health.left_behind(&drained)
                + facts.lost_by_promotions(health, node);
            if !self.decisions.wave.allows(health, node, lost) {
                return Err(self.over_budget(disruption, health));
            }
        }
        Ok(())
    }

    /// An update that has moved no task yet gives way, because the service may stay short for long.
    fn over_budget(&self, disruption: &Disruption<'_, 's>, health: &ServiceHealth<'_>) -> Refusal {
        let member = disruption.member;
        let operation = self.decisions.next_state.operations.get(&member.address);
        let is_untouched = operation.is_some_and(|it| {
            it.availability.is_none()
                && (it.phase == Phase::Evict
                    || (it.is_update()
                        && member
                            .observed
                            .live()
                            .all(|machine| self.check_deregistered(machine).is_ok())))
        });
        let verdict = if is_untouched || self.has_only_closed_ports(member) {
            Verdict::GiveWay
        } else {
            Verdict::Wait
        };
        verdict.because(health.over_budget()).for_member()
    }

    /// True if the wave of a slot has closed readiness ports, and has done nothing else yet.
    fn has_only_closed_ports(&self, member: &MemberContext<'s>) -> bool {
        let facts = self.facts;
        let wave = facts
            .state
            .wave_of(&member.address)
            .filter(|wave| wave.phase == Phase::Drain);
        member.group.readiness.is_some()
            && wave.is_some_and(|wave| {
                wave.addresses().all(|address| {
                    let slot = facts.observed.member(&address);
                    !self.decisions.has_step(&address)
                        && slot
                            .live()
                            .all(|machine| machine.ownership.generation < wave.generation)
                        && slot
                            .nodes
                            .iter()
                            .all(|node| node.availability == Availability::Active)
                })
            })
    }

    /// A demotion stops the tasks that need a manager, so it waits while their services start others
    /// (I26). A task that hangs counts only for `service_timeout`.
    pub(super) fn demotion_has_room(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let Some(node) = disruption.node.filter(|node| node.is_healthy_voter()) else {
            return Ok(());
        };
        let limit = disruption.member.group.service_timeout;
        let is_moving = |health: &&ServiceHealth<'_>| {
            let service = health.service;
            (health.is_guarded() || service.is_leaving(&node.id))
                && ends_with_demotion(service, node)
                && service
                    .tasks
                    .iter()
                    .any(|task| task.state == TaskState::Starting)
                && !self
                    .facts
                    .left(Timer::Starting, &service.name, limit)
                    .is_zero()
        };
        refuse(
            self.facts
                .services()?
                .iter()
                .find(is_moving)
                .map(ServiceHealth::over_budget),
        )
    }

    /// No drain ends a service permanently, unless an operator has allowed that.
    pub(super) fn services_survive(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let node = self.joining_node(disruption)?;
        // A node that Kit has paused has passed this rule, and no longer counts as a place for tasks.
        let former = self
            .decisions
            .operation(&disruption.member.address)
            .and_then(|operation| operation.availability);
        let is_untouched = |node: &&Node| former.is_none_or(|former| former == node.availability);
        let Some(node) = node
            .filter(|_| !self.facts.state.guard.may_end)
            .filter(is_untouched)
        else {
            return Ok(());
        };
        Verdict::AskPerson.refuse(self.concerned_services(node)?.iter().find_map(|health| {
            Some(Condition::ServiceWouldEnd {
                why: self.why_ends(disruption, health, node)?,
                service: health.service.name.clone(),
            })
        }))
    }

    pub(crate) fn why_ends(
        &self,
        disruption: &Disruption<'_, 's>,
        health: &ServiceHealth<'_>,
        node: &Node,
    ) -> Option<String> {
        if disruption.harm == Harm::Evict {
            // The node stays, so a task that only lacks a place returns with the former settings.
            let is_stopped = health.tasks_on(&node.id) > 0 && self.is_at_stake(disruption, health);
            return health
                .service
                .hazard
                .filter(|_| is_stopped)
                .map(|hazard| hazard.to_string());
        }
        // Both nodes of a removed slot go together.
        let own = disruption
            .member
            .observed
            .nodes
            .iter()
            .filter(|own| self.facts.spec.removes(own));
        let (wave, own) = (&self.decisions.wave, own.chain([&node]));
        // An empty node may be the last place for the tasks of the others.
        let is_needed = own.clone().any(|node| health.tasks_on(&node.id) > 0)
            || (wave.tasks_of(health) > 0
                && health.service.fits(node)
                && health.service.hazard.is_none());
        let keeps_a_node = wave.nodes().len() + 1 < health.destinations().len()
            && self
                .facts
                .service_index()
                .is_ok_and(|it| !it.has_removed_nodes);
        if !is_needed || (keeps_a_node && health.service.hazard.is_none()) || !health.is_guarded() {
            return None;
        }
        let is_leaving = |it: &Node| wave.contains(it) || own.clone().any(|own| own.id == it.id);
        health.why_ends_without(is_leaving, self.facts.spec)
    }

    /// A node that serves is drained before its machine ends, also if it has come back since that was
    /// decided (I15). A repair does not wait for that.
    pub(super) fn node_is_drained(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (facts, member) = (self.facts, disruption.member);
        let is_repair = facts.spec.contains(&member.address)
            && self
                .decisions
                .operation(&member.address)
                .is_some_and(|operation| operation.kind == OperationKind::Repair);
        let Some(machine) = disruption.machine.filter(|_| !is_repair) else {
            return Ok(());
        };
        facts
            .nodes_to_drain(member, machine)?
            .into_iter()
            .try_for_each(|node| facts.check_empty(node, member.group))
    }

    /// Returns the record with the tasks that services lacked before the wave.
    pub(crate) fn baseline(&self, group: &GroupSpec) -> ServiceGuard {
        let mut guard = self.decisions.next_state.guard.clone();
        if self.decisions.wave.nodes().is_empty() && self.facts.are_waves_untouched() {
            // A loss that an operator has allowed stays excused while the node is only paused.
            let is_paused = |node: &Node| node.availability == Availability::Pause;
            if !guard.may_end || !self.facts.swarm.nodes.iter().any(is_paused) {
                guard.excused.clear();
            }
            for &(name, broken) in self.facts.shortfalls(group).iter() {
                guard.excuse(name, broken.max(guard.excused(name).unwrap_or(0)));
            }
        }
        guard
    }
}
