//! Waves of voluntary disruptions: the nodes that an update or a removal drains together. Repairs
//! never pass through here.
//!
//! 1. [`Planner::join_wave`] admits nodes while all budgets of services allow it. The first one
//!    records what services lack already.
//! 2. [`Planner::check_tasks_moved`] keeps each old machine until its tasks run elsewhere.
//! 3. [`Planner::check_tasks_returned`] keeps the wave open until the new node is there, and all
//!    tasks run again.
//!
//! If step 2 or 3 exceeds the group's `service_timeout`, all voluntary disruptions stop, and
//! [`Planner::leave_stopped_wave`] gives the old machines their tasks back. In a Swarm without
//! services, nothing waits.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kit_model::{
    Address, Availability, Batch, BlockedCondition, Condition, Generation, GroupSpec, MachineState,
    Node, NodeId, NodeState, Operation, OperationKind, Role, ServiceGuard, ServiceHarm,
    ServiceShortage, Task, TaskState, WaveStage, Workload,
};

use super::member::is_former;
use super::{MemberContext, PlanInput, Planner, StepResult};
use crate::budget::{ServiceHealth, service_health};

/// Number of failed tasks on updated nodes from which a service counts as unable to run there.
/// After five, Docker prefers other nodes, and the service looks healthy until the last old node is
/// drained.
const FAILURES_ON_NEW_NODES: usize = 3;

impl<'s> PlanInput<'s> {
    /// Returns the health of the Swarm's services, and asks the next observation to read them, too.
    pub(super) fn services(&'s self) -> StepResult<&'s [ServiceHealth<'s>]> {
        self.reads_tasks.set(true);
        match &self.swarm.workload {
            Workload::NotRead => Err(Condition::TasksUnknown { why: None }),
            Workload::Unreadable(why) => Err(Condition::TasksUnknown {
                why: Some(why.clone()),
            }),
            Workload::Services(services) => Ok(self
                .services
                .get_or_init(|| service_health(self.swarm, services, |node| self.is_lost(node)))),
        }
    }

    /// True if the provider lists the machine of a node as stopped or gone. The Swarm needs half a
    /// minute to notice that.
    fn is_lost(&self, node: &Node) -> bool {
        let Some(address) = &node.address else {
            return false;
        };
        let (member, address_has_one_node) =
            (self.observed.member(address), address.slot().is_none());
        let may_run = |state| {
            matches!(
                state,
                MachineState::Pending | MachineState::Running | MachineState::Unknown
            )
        };
        // A slot may have another machine, for another node.
        let own = || {
            member.machines.iter().filter(|it| {
                address_has_one_node || node.generation == Some(it.ownership.generation)
            })
        };
        own().next().is_some() && !own().any(|machine| may_run(machine.state))
    }

    /// Checks that the Swarm knows the nodes of all tasks. After an election, it does not.
    fn check_nodes_known(&self) -> StepResult {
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

    /// Checks that no task without a place is about to get one on a node that has just come to fit
    /// it. It would pass for broken, or arrive on `node` just before the drain.
    fn check_placement_is_final(&self, node: &Node, services: &[ServiceHealth<'_>]) -> StepResult {
        for health in services
            .iter()
            .filter(|health| health.is_guarded() && health.service.fits(node))
        {
            let placeable_for = self
                .reconcile_state
                .placeable_for(&health.service.name, self.now);
            if placeable_for.is_some_and(|ms| !self.timer(self.policy.stable_for, ms).is_zero()) {
                return Err(Condition::ServiceBudget {
                    shortage: health.shortage(),
                    budget: health.budget(),
                });
            }
        }
        Ok(())
    }

    /// True if the running update has given a member or slot its new machine.
    fn is_updated(&self, address: &Address) -> bool {
        let former = self.last_good(address.group());
        let wanted = self.spec.content_of(address);
        former.is_some_and(|former| former.content_of(address) != wanted)
            && self
                .observed
                .member(address)
                .live()
                .any(|machine| Some(&machine.ownership.content) == wanted)
    }

    /// Returns the addresses of updated nodes by node ID.
    fn updated_nodes(&self) -> &BTreeMap<&'s NodeId, &'s Address> {
        let is_current = |node: &Node, address: &Address| {
            let member = self.observed.member(address);
            let mut updated = member
                .live()
                .filter(|it| Some(&it.ownership.content) == self.spec.content_of(address));
            updated.any(|machine| member.node_of(machine).is_some_and(|own| own.id == node.id))
        };
        self.updated_nodes.get_or_init(|| {
            let nodes = self
                .swarm
                .nodes
                .iter()
                .filter_map(|node| Some((node, node.address.as_ref()?)));
            let updated = nodes
                .filter(|(node, address)| self.is_updated(address) && is_current(node, address));
            updated.map(|(node, address)| (&node.id, address)).collect()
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
                .any(|node| node.state == NodeState::Ready);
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
            .filter(move |wave| wave.stage != Some(WaveStage::Cancel) && has_nodes(wave))
    }

    /// True if no open wave has drained a node or created a machine yet.
    fn are_waves_untouched(&self) -> bool {
        let is_untouched = |address: &Address, generation: Generation| {
            let member = self.observed.member(address);
            let accepts = |node: &Node| {
                node.state == NodeState::Ready && node.availability != Availability::Drain
            };
            member.live().next().is_some()
                && member.live().all(|it| {
                    it.ownership.generation < generation && member.node_of(it).is_some_and(accepts)
                })
        };
        let mut operations = self
            .state
            .operations
            .iter()
            .filter(|(address, it)| self.is_in_wave(address, it));
        operations.all(|(address, operation)| is_untouched(address, operation.generation))
            && self.slot_waves().all(|wave| {
                wave.addresses()
                    .all(|address| is_untouched(&address, wave.generation))
            })
    }

    fn is_in_wave(&self, address: &Address, operation: &Operation) -> bool {
        match self
            .spec
            .content_of(address)
            .and(self.spec.group_of(address))
        {
            Some(group) if operation.kind == OperationKind::Update => {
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

/// Returns how a service fails on the updated nodes of a group, if it runs on none of them.
fn failure_on_new_nodes(
    health: &ServiceHealth<'_>,
    updated: &BTreeMap<&NodeId, &Address>,
) -> Option<ServiceShortage> {
    let tasks = || {
        health
            .service
            .tasks
            .iter()
            .filter_map(|task| Some((task, *updated.get(task.node.as_ref()?)?)))
    };
    let failed = || tasks().filter(|(task, _)| task.state == TaskState::Failed);
    let is_failing = |group: &str| {
        failed()
            .filter(|(_, address)| address.group() == group)
            .count()
            >= FAILURES_ON_NEW_NODES
            && !tasks()
                .any(|(task, address)| task.state == TaskState::Running && address.group() == group)
    };
    let (task, address) = failed()
        .rev()
        .find(|(_, address)| is_failing(address.group()))?;
    let why = format!(
        "its tasks fail on the updated {address}: {}",
        task.error.as_deref().unwrap_or("no reason given")
    );
    Some(ServiceShortage {
        why: Some(why),
        ..health.shortage()
    })
}

impl<'s> Planner<'s> {
    /// Checks that no harm to a service has stopped the voluntary disruptions.
    pub(super) fn check_not_stopped(&self) -> StepResult {
        match &self.next_state.state().guard.stopped {
            Some(harm) => Err(Condition::ServiceHarmed(harm.clone())),
            None => Ok(()),
        }
    }

    /// [`Self::join_wave`] for the only node of `it`, if that is ready.
    pub(super) fn join_wave_with_own_node(&mut self, it: &MemberContext<'s>) -> StepResult {
        it.ready_node()
            .map_or(Ok(()), |node| self.join_wave(it, node))
    }

    /// Adds a node of `it` to this plan's wave, before its update starts or its removal drains it.
    ///
    /// # Errors
    /// While another wave is open, a service would exceed its budget or end permanently, or an
    /// earlier wave has harmed a service.
    pub(super) fn join_wave(&mut self, it: &MemberContext<'s>, node: &'s Node) -> StepResult {
        let input = self.input;
        self.check_not_stopped()?;
        input.check_data(node, true)?;
        let services = input.services()?;
        if services.is_empty() {
            return Ok(());
        }
        let is_removal = !input.spec.contains(&it.address);
        // The update of a manager may wait for the member that needs this IP address.
        let is_in_the_way = it
            .observed
            .live()
            .any(|machine| input.uses_ip_of_another(machine));
        if let Some(address) = input
            .open_wave(is_removal || is_in_the_way)
            .filter(|address| *address != it.address)
        {
            return Err(Condition::AnotherDisrupted { address });
        }
        // The first node of a group with the new configuration goes alone.
        if let Some(address) = self.wave.first().and_then(|first| first.address.as_ref())
            && !is_removal
            && !it
                .group
                .addresses()
                .any(|address| input.is_updated(&address))
        {
            return Err(Condition::AnotherDisrupted {
                address: address.clone(),
            });
        }
        self.admit(it, node, services)
    }

    /// Checks the budgets again before the drain of an update that has waited, for example for a
    /// load balancer. If they no longer allow it, the operation ends, and starts again with a later
    /// wave.
    pub(super) fn confirm_wave(&mut self, it: &MemberContext<'s>, node: &'s Node) -> StepResult {
        let input = self.input;
        let services = input.services()?;
        let is_admitted =
            services.is_empty() || self.wave.iter().any(|admitted| admitted.id == node.id);
        let mut result = input.check_data(node, true);
        if result.is_ok() && !is_admitted {
            result = self.admit(it, node, services);
        }
        // An earlier request to drain it may still arrive, and only the operation can take that
        // back.
        let operation = self.next_state.state().operations.get(&it.address);
        if result.is_err()
            && operation
                .is_some_and(|it| it.availability.is_none() && it.kind == OperationKind::Update)
        {
            self.end(&it.address);
        }
        result
    }

    fn admit(
        &mut self,
        it: &MemberContext<'s>,
        node: &'s Node,
        services: &'s [ServiceHealth<'s>],
    ) -> StepResult {
        let input = self.input;
        input.check_nodes_known()?;
        input.check_placement_is_final(node, services)?;
        // A task can also hang before it runs, for example in the pull of its image.
        let broken = |health: &ServiceHealth<'_>| {
            let starting_for = input
                .reconcile_state
                .starting_for(&health.service.name, input.now);
            let hangs =
                starting_for.is_some_and(|ms| input.timer(it.group.service_timeout, ms).is_zero());
            if hangs {
                health.missing()
            } else {
                health.broken()
            }
        };
        let mut guard = self.next_state.state().guard.clone();
        let earlier = || {
            input
                .state
                .operations
                .iter()
                .filter(|(address, it)| input.is_in_wave(address, it))
        };
        if self.wave.is_empty() && input.are_waves_untouched() {
            guard = ServiceGuard {
                excused: BTreeMap::new(),
                ..guard
            };
            let updated = input.updated_nodes();
            for health in services.iter().filter(|health| health.is_guarded()) {
                if broken(health) > 0 || failure_on_new_nodes(health, updated).is_some() {
                    guard.excuse(&health.service.name, broken(health));
                }
            }
        }
        let is_drained = |node: &&Node| {
            node.state == NodeState::Ready && node.availability == Availability::Drain
        };
        // The slots of one wave were admitted together, and do not wait for each other.
        let other_waves = input
            .slot_waves()
            .filter(|wave| input.state.wave_of(&it.address) != Some(wave));
        let others = earlier()
            .map(|(address, _)| address.clone())
            .chain(other_waves.flat_map(Batch::addresses));
        // Both machines of a removed slot are terminated together.
        let others = others.filter(|address| *address != it.address);
        let nodes =
            others.flat_map(|address| input.observed.member(&address).nodes.iter().copied());
        let drained: Vec<&Node> = nodes.filter(is_drained).collect();
        let leaving: BTreeSet<&NodeId> = self
            .wave
            .iter()
            .chain([&node])
            .map(|node| &node.id)
            .collect();
        for health in services.iter().filter(|health| health.is_guarded()) {
            let name = &health.service.name;
            let excused = guard.excused(name).unwrap_or(0);
            // A task that is about to run is never excused: its sibling may be the last one that
            // serves.
            let lost = health.missing().saturating_sub(excused.min(broken(health)))
                + health.left_behind(&drained);
            if !health.allows(node, &self.wave, lost) {
                return Err(Condition::ServiceBudget {
                    shortage: health.shortage(),
                    budget: health.budget(),
                });
            }
            // A member keeps its node, and with it the failed tasks of its former machine.
            let has_failed_here = |task: &&Task| {
                task.state == TaskState::Failed && task.node.as_ref() == Some(&node.id)
            };
            if health.service.tasks.iter().filter(has_failed_here).count()
                >= Task::FAILURES_OF_A_LOOP
            {
                guard.excuse(name, excused);
            }
            // An empty node may be the last place for the tasks of the others.
            let (own, taken) = (
                health.tasks_on(&node.id),
                leaving.iter().map(|id| health.tasks_on(id)).sum::<u32>(),
            );
            let is_needed =
                own > 0 || (health.service.fits(node) && health.service.hazard.is_none());
            match health.why_ends(&leaving, input.spec).filter(|_| is_needed) {
                Some(_) if guard.may_end => guard.excuse(name, taken.max(excused + own)),
                Some(why) => {
                    return Err(Condition::ServiceWouldEnd {
                        service: name.clone(),
                        why,
                    });
                }
                None => {}
            }
        }
        self.next_state.set_guard(guard)?;
        self.wave.push(node);
        Ok(())
    }

    /// Checks that the tasks of a drained node run elsewhere, before its machine is terminated. If
    /// the node `returns` on a new machine, tasks without a place wait for that.
    pub(super) fn check_tasks_moved(
        &mut self,
        address: &Address,
        node: &Node,
        group: &GroupSpec,
        returns: bool,
    ) -> StepResult {
        let input = self.input;
        let services = input.services()?;
        if services.is_empty() {
            return Ok(());
        }
        self.check_not_stopped()?;
        input.check_nodes_known()?;
        let guard = &self.next_state.state().guard;
        let is_down_until_return = |health: &ServiceHealth<'_>| {
            health.running == 0
                && health.unplaced > guard.excused(&health.service.name).unwrap_or(0)
        };
        // Each second here would prolong that outage, and other services may fail until it ends.
        if returns
            && services
                .iter()
                .filter(|health| health.is_guarded())
                .any(is_down_until_return)
        {
            return Ok(());
        }
        // The time counts from the end of the drain.
        let left = match input.reconcile_state.emptied_for(node, input.now) {
            Some(emptied_for) => input.timer(group.service_timeout, emptied_for),
            None => {
                let drained_for = input.reconcile_state.draining_for(node, input.now);
                input.timer(
                    group.drain_timeout.saturating_add(group.service_timeout),
                    drained_for,
                )
            }
        };
        self.wait_for_services(address, services, returns, left)
    }

    /// Checks that all tasks run again after an update, before its operation ends.
    pub(super) fn check_tasks_returned(&mut self, it: &MemberContext<'s>) -> StepResult {
        if !matches!(it.group.role, Role::Manager | Role::Worker)
            || self.check_not_stopped().is_err()
        {
            return Ok(());
        }
        if !self.is_last_of_wave(it) {
            // The last node of the wave waits for all. Tasks that are pinned to it cannot run
            // before.
            return Ok(());
        }
        match self.check_services_recovered(it) {
            Err(Condition::ServiceHarmed(_)) => Ok(()),
            result => result,
        }
    }

    /// Checks that all services have the tasks that they had before the wave, within the time after
    /// the node of `it` became ready.
    pub(super) fn check_services_recovered(&mut self, it: &MemberContext<'s>) -> StepResult {
        let input = self.input;
        let services = input.services()?;
        if services.is_empty() {
            return Ok(());
        }
        input.check_nodes_known()?;
        let left = input.healthy_left(&it.address, it.group.service_timeout);
        self.wait_for_services(&it.address, services, false, left)
    }

    /// True if no other update of the wave is open after the steps of this plan so far.
    fn is_last_of_wave(&self, it: &MemberContext<'s>) -> bool {
        let state = self.next_state.state();
        let is_other = |(address, operation): (&Address, &Operation)| {
            *address != it.address
                && self.input.spec.contains(address)
                && self.input.is_in_wave(address, operation)
        };
        let own_wave = state.wave_of(&it.address);
        !state.operations.iter().any(is_other)
            && !state
                .waves()
                .any(|wave| wave.stage == Some(WaveStage::Terminate) && Some(wave) != own_wave)
    }

    /// Waits for the first service that has fewer tasks than before the wave. When no time is left,
    /// stops the voluntary disruptions. If the node of `address` still `returns`, tasks without a
    /// place wait for it, and do not count.
    fn wait_for_services(
        &mut self,
        address: &Address,
        services: &[ServiceHealth<'_>],
        returns: bool,
        left: Duration,
    ) -> StepResult {
        let updated = self.input.updated_nodes();
        let guard = &self.next_state.state().guard;
        let harm = |health: &ServiceHealth<'_>| {
            let excused = guard.excused(&health.service.name);
            let failure = failure_on_new_nodes(health, updated).filter(|_| excused.is_none());
            let missing =
                health
                    .missing()
                    .saturating_sub(if returns { health.unplaced } else { 0 });
            failure.or_else(|| (missing > excused.unwrap_or(0)).then(|| health.shortage()))
        };
        let harmed = services
            .iter()
            .filter(|health| health.is_guarded())
            .filter_map(harm);
        let Some(shortage) = harmed.min_by_key(|shortage| shortage.why.is_none()) else {
            return Ok(());
        };
        if !left.is_zero() {
            return Err(Condition::WaitingForTasks { shortage, left });
        }
        Err(self.stop_disruptions(address, shortage))
    }

    /// Stops all voluntary disruptions, because the one of `address` has harmed a service.
    pub(super) fn stop_disruptions(
        &mut self,
        address: &Address,
        shortage: ServiceShortage,
    ) -> Condition {
        let harm = ServiceHarm {
            address: address.clone(),
            shortage,
        };
        self.next_state.stop_disruptions(harm.clone());
        Condition::ServiceHarmed(harm)
    }

    /// Takes back the drain of a node whose machine still runs, after a service was harmed. Returns
    /// false if there is nothing to take back.
    pub(super) fn leave_stopped_wave(&mut self, it: &MemberContext<'s>) -> StepResult<bool> {
        let input = self.input;
        let operation = input
            .state
            .operations
            .get(&it.address)
            .filter(|_| input.state.guard.stopped.is_some());
        let Some(operation) = operation.filter(|_| it.ready_node().is_some()) else {
            return Ok(false);
        };
        let is_removal = !input.spec.contains(&it.address);
        let has_second_machine = it.ready_nodes().nth(1).is_some();
        let is_kept = it.observed.live().any(|machine| match is_removal {
            true => !operation.pending_termination.contains(&machine.id),
            false => {
                is_former(operation, machine)
                    || (has_second_machine && operation.pending_termination.is_empty())
            }
        });
        if !is_kept || !input.is_in_wave(&it.address, operation) {
            return Ok(false);
        }
        match self.undo_drain(it, "the update has stopped, so it takes tasks again")? {
            true => {}
            false if is_removal => self.next_state.operation(&it.address)?.availability = None,
            false => self.end(&it.address),
        }
        Ok(true)
    }

    /// Reports a stop once, for the whole cluster. Forgets the last wave and its approval when
    /// nothing is left to do.
    pub(super) fn finish_waves(&mut self) {
        self.blocked
            .retain(|blocked| !matches!(blocked.reason, Condition::ServiceHarmed(_)));
        if let Err(condition) = self.check_not_stopped() {
            return self.wait(None, condition);
        }
        let is_idle = self.steps.is_empty()
            && self.input.state.operations.is_empty()
            && self.input.state.skipped == self.next_state.state().skipped;
        let has_waves = self
            .input
            .state
            .waves()
            .chain(self.next_state.state().waves())
            .next()
            .is_some();
        if is_idle
            && !has_waves
            && self.next_state.state().operations.is_empty()
            && self.input.inventory.complete
        {
            // These can last for weeks, and a consent must not apply to a later change.
            let is_lasting = |blocked: &BlockedCondition| {
                matches!(
                    blocked.reason,
                    Condition::MemberPaused { .. }
                        | Condition::HookFailed { .. }
                        | Condition::DataKept { .. }
                )
            };
            if self.blocked.is_empty() {
                self.next_state.forget_guard();
            } else if self.blocked.iter().all(is_lasting) {
                self.next_state.forget_consent();
            }
        }
    }
}
