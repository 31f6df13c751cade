//! Rules of the gate about the Swarm's services. Only updates and removals wait for them.
//!
//! The nodes that one plan admits form a wave. Its first node records what services lack already.

use std::time::Duration;

use kit_model::{
    Address, Availability, Batch, Condition, Generation, GroupSpec, Node, NodeState, Operation,
    OperationKind, Phase, Role, ServiceGuard, SwarmService, Task, TaskState,
};

use crate::budget::ServiceHealth;
use crate::placement::{ends_with_promotion, unmet_on_new_node};
use crate::plan::gate::{Cause, Disruption, Harm, refuse, wait_for};
use crate::plan::life_cycle::tasks::failure_on_new_nodes;
use crate::plan::{PlanInput, Planner, StepResult};
use crate::timers::Timer;

impl<'s> Planner<'s> {
    /// After a service was harmed, no further node is drained.
    pub(super) fn no_service_harmed(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        self.serving_node(disruption)
            .map_or(Ok(()), |_| self.check_not_stopped())
    }

    /// Checks that no harm to a service has stopped the voluntary disruptions.
    pub(crate) fn check_not_stopped(&self) -> StepResult {
        match &self.next_state.guard.stopped {
            Some(harm) => Err(Condition::ServiceHarmed(harm.clone())),
            None => Ok(()),
        }
    }

    /// Returns the ready node of a disruption. The only manager is never drained.
    fn serving_node(&self, disruption: &Disruption<'_, 's>) -> Option<&'s Node> {
        disruption.node.filter(|node| {
            node.is_ready() && !self.input.is_only_manager(&disruption.member.address)
        })
    }

    /// Returns the node that a disruption adds to this plan's wave. A removal joins it with its drain.
    pub(super) fn joining_node(
        &self,
        disruption: &Disruption<'_, 's>,
    ) -> StepResult<Option<&'s Node>> {
        let joins = |node: &&Node| match disruption.harm {
            Harm::Begin => self.input.spec.contains(&disruption.member.address),
            _ => node.availability != Availability::Drain && disruption.cause != Cause::Decided,
        };
        Ok(match self.serving_node(disruption).filter(joins) {
            Some(node)
                if !self.input.services()?.is_empty()
                    && self.wave.iter().all(|other| other.id != node.id) =>
            {
                Some(node)
            }
            _ => None,
        })
    }

    /// A wave starts after the last one has ended. The first node with a new configuration goes alone.
    pub(super) fn one_wave_at_a_time(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (input, member) = (self.input, disruption.member);
        let address = &member.address;
        let is_removal = !input.spec.contains(address);
        let has_begun = disruption.harm == Harm::Drain
            && (!is_removal
                || self
                    .operation(address)
                    .is_some_and(|operation| operation.availability.is_some()));
        if has_begun || self.joining_node(disruption)?.is_none() {
            return Ok(());
        }
        // The update of a manager may wait for the member that needs this IP address.
        wait_for(
            input
                .open_wave(is_removal || input.is_in_the_way(member))
                .as_ref()
                .filter(|other| *other != address),
        )?;
        let first = self.wave.first().and_then(|first| first.address.as_ref());
        wait_for(first.filter(|_| {
            !is_removal
                && !member
                    .group
                    .addresses()
                    .any(|other| input.is_updated(&other))
        }))
    }

    /// No service loses more tasks at a time than its budget (I26).
    pub(super) fn services_have_room(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (input, member) = (self.input, disruption.member);
        let Some(node) = self.joining_node(disruption)? else {
            return Ok(());
        };
        let services = input.services()?;
        input.check_nodes_known()?;
        input.check_placement_is_final(node, services)?;
        let earlier = input
            .state
            .operations
            .iter()
            .filter(|(address, operation)| input.is_in_wave(address, operation));
        // The slots of one wave were admitted together, and do not wait for each other.
        let other_waves = input
            .slot_waves()
            .filter(|wave| input.state.wave_of(&member.address) != Some(wave));
        let others = earlier
            .map(|(address, _)| address.clone())
            .chain(other_waves.flat_map(Batch::addresses));
        let is_drained = |node: &&Node| node.is_ready() && node.availability == Availability::Drain;
        // Both machines of a removed slot are terminated together. Two slots that have drained one
        // node each would wait for each other.
        let has_begun = member.observed.nodes.iter().any(is_drained);
        let nodes = others
            .filter(|address| *address != member.address && !has_begun)
            .flat_map(|address| input.observed.member(&address).nodes.iter().copied());
        let drained = Vec::from_iter(nodes.filter(is_drained));
        let baseline = self.baseline(member.group, services);
        for health in services.iter().filter(|health| health.is_guarded()) {
            // A task that is about to run is never excused: its sibling may be the last one that serves.
            let excused = baseline
                .excused(&health.service.name)
                .unwrap_or(0)
                .min(self.broken_tasks(health, member.group));
            let lost = health.missing().saturating_sub(excused)
                + health.left_behind(&drained)
                + input.lost_by_promotions(health, node);
            if !health.allows(node, &self.wave, lost) {
                return Err(health.over_budget());
            }
        }
        Ok(())
    }

    /// No drain ends a service permanently, unless an operator has allowed that.
    pub(super) fn services_survive(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let node = self.joining_node(disruption)?;
        // A node that Kit has paused has passed this rule, and no longer counts as a place for tasks.
        let former = self
            .operation(&disruption.member.address)
            .and_then(|operation| operation.availability);
        let is_untouched = |node: &&Node| former.is_none_or(|former| former == node.availability);
        let Some(node) = node
            .filter(|_| !self.input.state.guard.may_end)
            .filter(is_untouched)
        else {
            return Ok(());
        };
        refuse(self.input.services()?.iter().find_map(|health| {
            Some(Condition::ServiceWouldEnd {
                why: self.why_ends(health, node)?,
                service: health.service.name.clone(),
            })
        }))
    }

    fn why_ends(&self, health: &ServiceHealth<'_>, node: &Node) -> Option<String> {
        // An empty node may be the last place for the tasks of the others.
        let is_needed = health.tasks_on(&node.id) > 0
            || (health.service.fits(node) && health.service.hazard.is_none());
        let leaving = self.wave.iter().map(|other| &other.id).chain([&node.id]);
        (is_needed && health.is_guarded())
            .then(|| health.why_ends(&leaving.collect(), self.input.spec))?
    }

    /// A node that serves is drained before its machine ends, also if it has come back since that was
    /// decided (I15). A repair does not wait for that.
    pub(super) fn node_is_drained(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (input, member) = (self.input, disruption.member);
        let is_repair = input.spec.contains(&member.address)
            && self
                .operation(&member.address)
                .is_some_and(|operation| operation.kind == OperationKind::Repair);
        let Some(machine) = disruption.machine.filter(|_| !is_repair) else {
            return Ok(());
        };
        self.nodes_to_drain(member, machine)?
            .into_iter()
            .try_for_each(|node| self.check_empty(node, member.group))
    }

    /// Returns the number of tasks that a service will not get by waiting. A task can also hang before
    /// it runs, for example in the pull of its image.
    pub(super) fn broken_tasks(&self, health: &ServiceHealth<'_>, group: &GroupSpec) -> u32 {
        match self
            .input
            .left(Timer::Starting, &health.service.name, group.service_timeout)
        {
            Duration::ZERO => health.missing(),
            _ => health.broken(),
        }
    }

    /// Returns the record with the tasks that services lacked before the wave.
    fn baseline(&self, group: &GroupSpec, services: &[ServiceHealth<'_>]) -> ServiceGuard {
        let mut guard = self.next_state.guard.clone();
        if self.wave.is_empty() && self.input.are_waves_untouched() {
            // A loss that an operator has allowed stays excused while the node is only paused.
            let is_paused = |node: &Node| node.availability == Availability::Pause;
            if !guard.may_end || !self.input.swarm.nodes.iter().any(is_paused) {
                guard.excused.clear();
            }
            for health in services.iter().filter(|health| health.is_guarded()) {
                let broken = self.broken_tasks(health, group);
                if broken > 0 || failure_on_new_nodes(health, self.input.updated_nodes()).is_some()
                {
                    let name = &health.service.name;
                    guard.excuse(name, broken.max(guard.excused(name).unwrap_or(0)));
                }
            }
        }
        guard
    }

    /// Adds the node of a permit to this plan's wave, and records the losses that are excused.
    pub(super) fn join_wave(&mut self, disruption: &Disruption<'_, 's>) -> StepResult {
        let Some(node) = self.joining_node(disruption)? else {
            return Ok(());
        };
        let services = self.input.services()?;
        let mut guard = self.baseline(disruption.member.group, services);
        for health in services.iter().filter(|health| health.is_guarded()) {
            let name = &health.service.name;
            let excused = guard.excused(name).unwrap_or(0);
            // A member keeps its node, and with it the failed tasks of its former machine.
            let failed = health.service.tasks.iter().filter(|task| {
                task.state == TaskState::Failed && task.node.as_ref() == Some(&node.id)
            });
            if guard.may_end && self.why_ends(health, node).is_some() {
                let taken: u32 = self
                    .wave
                    .iter()
                    .map(|other| health.tasks_on(&other.id))
                    .sum();
                guard.excuse(name, taken.max(excused) + health.tasks_on(&node.id));
            } else if failed.count() >= Task::FAILURES_OF_A_LOOP {
                guard.excuse(name, excused);
            }
        }
        self.next_state.set_guard(guard)?;
        self.wave.push(node);
        Ok(())
    }
}

impl<'s> PlanInput<'s> {
    /// Checks that the Swarm knows the nodes of all tasks. After an election, it does not.
    pub(crate) fn check_nodes_known(&self) -> StepResult {
        match self
            .swarm
            .nodes
            .iter()
            .find(|node| node.state == NodeState::Unknown && node.running_tasks > 0)
        {
            Some(node) => Err(Condition::TasksUnknown {
                why: Some(format!("the state of node {} is unknown", node.id)),
            }),
            None => Ok(()),
        }
    }

    /// Checks that no task without a place is about to get one, on a node that joins or has just come
    /// to fit it. It would pass for broken, or arrive on `node` just before the drain.
    fn check_placement_is_final(&self, node: &Node, services: &[ServiceHealth<'_>]) -> StepResult {
        for health in services
            .iter()
            .filter(|health| health.is_guarded() && health.service.fits(node))
        {
            let placeable_for = self.elapsed(Timer::Placeable, &health.service.name);
            if placeable_for
                .is_some_and(|elapsed| !self.timer(self.policy.stable_for, elapsed).is_zero())
                || (health.unplaced > 0
                    && health.tasks_on(&node.id) > 0
                    && self.awaits_node_for(health.service))
            {
                return Err(health.over_budget());
            }
        }
        Ok(())
    }

    /// Returns the number of tasks outside of `drained` that end because they need a worker. A
    /// promotion waits for no budget.
    fn lost_by_promotions(&self, health: &ServiceHealth<'_>, drained: &Node) -> u32 {
        self.spec
            .managers()
            .iter()
            .flat_map(|address| self.observed.member(address).nodes.iter())
            .filter(|node| {
                node.id != drained.id && ends_with_promotion(health.service, node, self.spec)
            })
            .map(|node| health.tasks_on(&node.id))
            .sum()
    }

    /// True while a new machine has time left to join as a node that fits `service`.
    fn awaits_node_for(&self, service: &SwarmService) -> bool {
        self.inventory.live_machines().any(|machine| {
            let address = &machine.ownership.address;
            let Some((group, elapsed)) = self
                .spec
                .group_of(address)
                .zip(self.elapsed(Timer::Joining, machine.id.as_str()))
            else {
                return false;
            };
            matches!(group.role, Role::Manager | Role::Worker)
                && unmet_on_new_node(service, self.spec, address, false).is_none()
                && !self
                    .timer(self.policy.start_timeout(group), elapsed)
                    .is_zero()
        })
    }

    /// Returns a member, slot or group of an earlier plan's wave, which must end first.
    ///
    /// A removal waits for no update, because a new machine may need the place of a removed one.
    /// The budgets still hold for it.
    fn open_wave(&self, is_removal: bool) -> Option<Address> {
        let is_open = |(address, operation): &(&Address, &Operation)| {
            let is_ready = self
                .observed
                .member(address)
                .nodes
                .iter()
                .any(|node| node.is_ready());
            let must_end = if self.spec.contains(address) {
                !is_removal
            } else {
                is_ready
            };
            must_end && self.is_in_wave(address, operation)
        };
        let of_slots = || {
            self.slot_waves()
                .find(|_| !is_removal)
                .map(|wave| Address::from(wave.group.as_str()))
        };
        self.state
            .operations
            .iter()
            .find(is_open)
            .map(|(address, _)| address.clone())
            .or_else(of_slots)
    }

    /// Returns the waves of slots that may disrupt services.
    fn slot_waves(&self) -> impl Iterator<Item = &'s Batch> {
        let has_nodes = |wave: &Batch| {
            self.spec
                .groups
                .get(&wave.group)
                .is_none_or(|group| group.role == Role::Worker)
        };
        self.state
            .waves()
            .filter(move |wave| wave.phase != Phase::Undo && has_nodes(wave))
    }

    /// True if no open wave has drained a node or created a machine yet.
    fn are_waves_untouched(&self) -> bool {
        let is_untouched = |address: &Address, generation: Generation| {
            let member = self.observed.member(address);
            let accepts = |node: &Node| node.is_ready() && node.availability != Availability::Drain;
            member.has_machine()
                && member.live().all(|machine| {
                    machine.ownership.generation < generation
                        && member.node_of(machine).is_some_and(accepts)
                })
        };
        let mut operations = self
            .state
            .operations
            .iter()
            .filter(|(address, operation)| self.is_in_wave(address, operation));
        operations.all(|(address, operation)| is_untouched(address, operation.generation))
            && self.slot_waves().all(|wave| {
                wave.addresses()
                    .all(|address| is_untouched(&address, wave.generation))
            })
    }

    pub(crate) fn is_in_wave(&self, address: &Address, operation: &Operation) -> bool {
        match self
            .spec
            .content_of(address)
            .and(self.spec.group_of(address))
        {
            Some(group) if operation.is_update() => {
                matches!(group.role, Role::Manager | Role::Worker)
            }
            // The second machine of a slot is removed.
            Some(_) => {
                operation.availability.is_some()
                    && self.observed.member(address).live().nth(1).is_some()
            }
            None => operation.availability.is_some(),
        }
    }
}
