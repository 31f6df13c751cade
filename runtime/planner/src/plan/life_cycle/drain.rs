//! Phase `Drain`: connections and tasks leave a machine before it is terminated.
//!
//! Docker stops a task of a drained node before it starts the next one. A service with
//! [`kit_model::ORDER_LABEL`] leaves the node before that, in an order that lost no request with
//! Docker Engine 28.5:
//!
//! 1. The node is paused.
//! 2. The service gets a constraint against the node, and the update order `start-first`.
//! 3. Once it runs elsewhere, the node is drained.
//! 4. The service gets its own settings back. If the node stays, that comes before the node is
//!    active again, and after Docker has stopped the successors that have not started.
//!
//! A label of the service records step 2, so that any leader continues.

use kit_model::{
    Action, Address, Availability, Condition, GroupSpec, Machine, MachineState, Node, NodeId,
    NodeState, ServiceChange, SwarmService,
};

use crate::budget::ServiceHealth;
use crate::plan::gate::{Cause, Disruption, Harm, refuse};
use crate::plan::{MemberContext, Planner, Progress, StepResult};
use crate::timers::Timer;

impl<'s> Planner<'s> {
    /// Drains the former machine of an update, and then terminates it.
    pub(crate) fn update_machine(
        &mut self,
        member: &MemberContext<'s>,
        machine: &'s Machine,
    ) -> StepResult {
        if self.vacate(member, machine, Cause::Update)?.is_sent() {
            return Ok(());
        }
        if let Some(node) = member
            .ready_node()
            .filter(|_| self.input.is_only_manager(&member.address))
        {
            // Docker schedules its tasks again when it is back.
            self.pin_movable_services(&member.address, node)?;
        }
        self.end_machine(
            member,
            machine,
            Cause::Update,
            &self.update_reason(member, machine),
        )
    }

    /// Done once no load balancer uses `machine`, and its tasks run elsewhere.
    pub(crate) fn vacate(
        &mut self,
        member: &MemberContext<'s>,
        machine: &'s Machine,
        cause: Cause,
    ) -> StepResult<Progress> {
        // The gate may have closed since the drain began.
        drop(self.admit(Disruption::new(Harm::Drain, cause, member).of_machine(machine))?);
        self.check_deregistered(machine)?;
        if self.drain_nodes(member, machine, cause)?.is_sent() {
            return Ok(Progress::Sent);
        }
        let returns = self.input.spec.contains(&member.address);
        // Kit does not answer for the tasks of a removed node that a person has drained.
        if returns
            || self
                .operation(&member.address)
                .is_some_and(|operation| operation.availability.is_some())
        {
            for node in self.nodes_to_drain(member, machine)? {
                self.check_tasks_moved(&member.address, node, member.group, returns)?;
            }
        }
        Ok(Progress::Done)
    }

    /// Returns the nodes of `machine` that must be drained before it ends. An empty one is among them,
    /// so that it gets no task of another one.
    ///
    /// # Errors
    /// While the tasks are not read, or a node in an unknown state may run some.
    pub(crate) fn nodes_to_drain(
        &self,
        member: &MemberContext<'s>,
        machine: &Machine,
    ) -> StepResult<Vec<&'s Node>> {
        let (input, address) = (self.input, &member.address);
        let mut nodes = input.nodes_on(member, machine);
        nodes.retain(|node| matches!(node.state, NodeState::Ready | NodeState::Unknown));
        let may_run = matches!(machine.state, MachineState::Pending | MachineState::Running);
        if nodes.is_empty() || !may_run || input.is_only_manager(address) {
            return Ok(Vec::new());
        }
        // The provider does not wait until the tasks are known.
        if !input.inventory.ending.contains(&machine.id)
            && input.services()?.is_empty()
            && !input.swarm.workload.has_services()
        {
            nodes.retain(|node| {
                !input.is_manager(address)
                    && (input.spec.contains(address) || node.running_tasks > 0)
            });
        }
        let unknown = nodes.iter().find(|node| node.state == NodeState::Unknown);
        refuse(unknown.map(|node| Condition::NodeUnknown {
            node: node.id.clone(),
        }))?;
        Ok(nodes)
    }

    /// Checks that a node is drained, and that its tasks have stopped or their time is over.
    pub(crate) fn check_empty(&self, node: &Node, group: &GroupSpec) -> StepResult {
        let (tasks, left) = (
            node.running_tasks,
            self.input
                .left(Timer::Draining, node.id.as_str(), group.drain_timeout),
        );
        if node.availability == Availability::Drain && !left.is_zero() {
            self.input.services()?;
        }
        let is_empty = node.availability == Availability::Drain && (tasks == 0 || left.is_zero());
        refuse((!is_empty).then_some(Condition::Draining { tasks, left }))
    }

    /// Done once the nodes of `machine` pass [`Self::check_empty`].
    pub(crate) fn drain_nodes(
        &mut self,
        member: &MemberContext<'s>,
        machine: &'s Machine,
        cause: Cause,
    ) -> StepResult<Progress> {
        let address = &member.address;
        for node in self.nodes_to_drain(member, machine)? {
            if node.availability == Availability::Drain {
                self.check_empty(node, member.group)?;
                continue;
            }
            let permit = self.admit(
                Disruption::new(Harm::Drain, cause, member)
                    .of_machine(machine)
                    .of_node(node),
            )?;
            let prepare = |planner: &mut Self| {
                if cause != Cause::Decided
                    && let Some(service) = planner.move_services(address, node, member.group)?
                {
                    return Ok((
                        Availability::Pause,
                        format!("service {service} starts on another node first"),
                    ));
                }
                if member.has_volume() {
                    planner.pin_movable_services(address, node)?;
                }
                let why = planner.input.words(
                    "moving its tasks to other nodes before its machine ends",
                    "moving its tasks to other nodes before Docker stops",
                );
                Ok((Availability::Drain, why.to_owned()))
            };
            return self.restrict(permit, prepare).map(Progress::sent);
        }
        Ok(Progress::Done)
    }

    /// Moves the services that start first off a node. Returns the name of one for which the
    /// node must be paused first, and `None` once none is left.
    fn move_services(
        &mut self,
        address: &Address,
        node: &Node,
        group: &GroupSpec,
    ) -> StepResult<Option<&'s str>> {
        let input = self.input;
        let mut services = input
            .services()?
            .iter()
            .filter(|_| input.state.guard.moving);
        if let Some(health) = services.find(|health| health.may_arrive_on(&node.id)) {
            return Err(health.over_budget());
        }
        let moving: Vec<&ServiceHealth<'_>> = input
            .services()?
            .iter()
            .filter(|health| health.must_leave(&node.id))
            .collect();
        let Some(first) = moving.first() else {
            return Ok(None);
        };
        if node.availability == Availability::Active {
            return Ok(Some(&first.service.name));
        }
        // `kitc drain` may have begun the move.
        self.next_state.guard.moving = true;
        for service in moving
            .iter()
            .map(|health| health.service)
            .filter(|service| !service.is_leaving(&node.id))
        {
            // Kit's settings would replace those of a rollout that the service's owner has started.
            if !service.is_updating || service.leaving.is_some() {
                let change = ServiceChange::LeaveNode(node.id.clone());
                self.change_service(
                    service,
                    change,
                    &format!("it leaves {address} before the drain"),
                );
            }
        }
        // The gate or a failure may have delayed the move for longer than it may take.
        let begins = |health: &&ServiceHealth<'_>| self.has_step(&health.service.address());
        let left = match moving.iter().any(begins) {
            true => group.service_timeout,
            false => input.left(Timer::Paused, node.id.as_str(), group.service_timeout),
        };
        if left.is_zero() {
            return Err(self.stop_disruptions(address, first.failed_move()));
        }
        Err(Condition::MovingTasks {
            service: first.service.name.clone(),
            left,
        })
    }

    /// Adds a request for a service, unless this plan has one. A second one would name an outdated
    /// version.
    pub(crate) fn change_service(
        &mut self,
        service: &SwarmService,
        change: ServiceChange,
        why: &str,
    ) {
        let address = &service.address();
        if !self.has_step(address) {
            let result = self.add_step(address, service.action(change), why);
            self.report(address, result);
        }
    }

    /// Gives each service its own settings back once it no longer leaves a node.
    pub(crate) fn restore_services(&mut self) {
        let input = self.input;
        if !input.state.guard.moving {
            return;
        }
        let Ok(services) = input.services() else {
            return;
        };
        let mut is_restored = true;
        for service in services.iter().map(|health| health.service) {
            let Some(nodes) = &service.leaving else {
                continue;
            };
            is_restored = false;
            if nodes.iter().any(|node| self.waits_for_move(node)) {
                continue;
            }
            // After a drain, only the successor can run.
            let is_drained = |node: &NodeId| {
                let node = input.swarm.node(node);
                node.is_none_or(|node| node.availability == Availability::Drain)
            };
            let change = match nodes.iter().all(is_drained) {
                true => Some(ServiceChange::Restore),
                false => service.end_of_move(),
            };
            if let Some(change) = change {
                self.change_service(service, change, "Kit no longer moves its tasks");
            }
        }
        let is_changing = self
            .steps
            .iter()
            .any(|step| matches!(step.action, Action::ChangeService { .. }));
        let is_waiting = self
            .blocked
            .iter()
            .any(|blocked| matches!(blocked.reason, Condition::MovingTasks { .. }));
        if is_restored && !is_changing && !is_waiting && input.settle_left().is_zero() {
            self.next_state.guard.moving = false;
        }
    }

    /// True if an open operation has paused this node, and still wants to drain it.
    fn waits_for_move(&self, id: &NodeId) -> bool {
        let Some(node) = self.input.swarm.node(id) else {
            return false;
        };
        node.availability == Availability::Pause
            && !self.staying.contains(id)
            && node
                .address
                .as_ref()
                .is_some_and(|address| self.input.state.intent(address).is_some())
    }
}
