//! Moves the tasks off a node before its machine is terminated, and lets a node that stays take
//! tasks again.
//!
//! Docker stops a task of a drained node before it starts the next one. A service with
//! [`kit_model::ORDER_LABEL`] leaves the node before that, in an order that lost no request with
//! Docker Engine 28.5:
//!
//! 1. The node is paused.
//! 2. The service gets a constraint against the node, and the update order `start-first`.
//! 3. Once it runs elsewhere, the node is drained.
//! 4. The service gets its own settings back. If the node stays, that comes before the node is
//!    active again.
//!
//! A label of the service records step 2, so that any leader continues.

use std::time::Duration;

use kit_model::{
    Action, Address, Availability, Condition, GroupSpec, Machine, Node, NodeId, NodeState,
    OperationKind, Role, ServiceChange,
};

use super::{MemberContext, Planner, StepResult};
use crate::budget::ServiceHealth;

impl<'s> Planner<'s> {
    /// Drains the node of an update. Returns true once its tasks run elsewhere, and at once for a
    /// manager of a Swarm without services.
    pub(super) fn drain_for_update(&mut self, it: &MemberContext<'s>) -> StepResult<bool> {
        let input = self.input;
        // After an election, a node in an unknown state may run tasks.
        let may_run_tasks = |node: &&Node| {
            node.state == NodeState::Unknown && node.availability != Availability::Drain
        };
        let unknown = it.observed.nodes.iter().copied().find(may_run_tasks);
        // A member that has lost its disk may have joined as a second node.
        let is_busy = |node: &&Node| {
            it.member.is_some() && node.state == NodeState::Ready && node.running_tasks > 0
        };
        let busy = it.observed.nodes.iter().copied().find(is_busy);
        let Some(node) = busy.or_else(|| it.ready_node()).or(unknown) else {
            return Ok(true);
        };
        input.services()?;
        let operation = self.next_state.state().operations.get(&it.address);
        let is_draining = operation.is_some_and(|operation| operation.availability.is_some());
        if it.is_manager() && !is_draining && !input.swarm.workload.has_services() {
            return Ok(true);
        }
        if node.state == NodeState::Unknown {
            return Err(Condition::NodeUnknown {
                node: node.id.clone(),
            });
        }
        if !self.empty_node(it, node, it.group)? {
            return Ok(false);
        }
        self.check_tasks_moved(&it.address, node, it.group, true)?;
        Ok(true)
    }

    /// Drains a node within the budgets of services. Returns true once it has no tasks, or the
    /// drain time of `group` is over. An empty node is drained too, so that it gets no task of
    /// another one.
    pub(super) fn empty_node(
        &mut self,
        it: &MemberContext<'s>,
        node: &'s Node,
        group: &GroupSpec,
    ) -> StepResult<bool> {
        if node.availability != Availability::Drain {
            self.confirm_wave(it, node)?;
            if !self.move_services(&it.address, node, group)? {
                return Ok(false);
            }
        }
        self.drain(&it.address, node, group.drain_timeout)
    }

    /// Drains a node that has come back since its termination was recorded, before that is
    /// requested again. A voter of a Swarm without services needs no drain.
    pub(super) fn drain_returned(
        &mut self,
        it: &MemberContext<'s>,
        machine: &Machine,
    ) -> StepResult<bool> {
        let is_repair = self
            .input
            .state
            .intent(&it.address)
            .is_some_and(|intent| intent.kind == OperationKind::Repair);
        let is_in_swarm = matches!(it.group.role, Role::Worker | Role::Manager);
        let has_returned =
            |node: &&Node| node.state == NodeState::Ready && is_in_swarm && !is_repair;
        let Some(node) = it.observed.node_of(machine).filter(has_returned) else {
            return Ok(true);
        };
        if it.is_manager() && node.may_vote() {
            self.input.services()?;
            if !self.input.swarm.workload.has_services() {
                return Ok(true);
            }
        }
        self.drain(&it.address, node, it.group.drain_timeout)
    }

    /// Drains a node. Returns true once its tasks have stopped, or the time is over.
    pub(super) fn drain(
        &mut self,
        address: &Address,
        node: &Node,
        drain_timeout: Duration,
    ) -> StepResult<bool> {
        let input = self.input;
        let left = input.timer(
            drain_timeout,
            input.reconcile_state.draining_for(node, input.now),
        );
        if node.availability == Availability::Drain {
            if left.is_zero() {
                return Ok(true);
            }
            input.services()?;
            return match node.running_tasks {
                0 => Ok(true),
                tasks => Err(Condition::Draining { tasks, left }),
            };
        }
        if input.spec.has_volume(address) {
            self.pin_movable_services(address, node)?;
        }
        let why = "moving its tasks to other nodes before its machine is replaced";
        match self.restrict(address, node, Availability::Drain, why) {
            Err(condition) if !left.is_zero() => Err(condition),
            sent => Ok(sent.is_err()),
        }
    }

    /// Pauses or drains a node. Its operation records the former availability, for the case that
    /// the node stays.
    fn restrict(
        &mut self,
        address: &Address,
        node: &Node,
        availability: Availability,
        why: &str,
    ) -> StepResult {
        if self.next_state.state().wave_of(address).is_none() {
            self.next_state
                .operation(address)?
                .availability
                .get_or_insert(node.availability);
        }
        let action = Action::SetAvailability {
            node: node.id.clone(),
            version: node.version,
            availability,
        };
        self.add_step(address, action, why)
    }

    /// Moves the services that start first off a node. Returns true once none is left.
    fn move_services(
        &mut self,
        address: &Address,
        node: &Node,
        group: &GroupSpec,
    ) -> StepResult<bool> {
        let input = self.input;
        let mut services = input
            .services()?
            .iter()
            .filter(|_| input.state.guard.moving);
        if let Some(health) = services.find(|health| health.may_arrive_on(&node.id)) {
            return Err(Condition::ServiceBudget {
                shortage: health.shortage(),
                budget: health.budget(),
            });
        }
        let moving: Vec<&ServiceHealth<'_>> = input
            .services()?
            .iter()
            .filter(|it| it.must_leave(&node.id))
            .collect();
        let Some(first) = moving.first() else {
            return Ok(true);
        };
        if node.availability == Availability::Active {
            let why = format!(
                "service {} starts on another node first",
                first.service.name
            );
            return self
                .restrict(address, node, Availability::Pause, &why)
                .map(|()| false);
        }
        let left = input.timer(
            group.service_timeout,
            input.reconcile_state.paused_for(node, input.now),
        );
        if left.is_zero() {
            return Err(self.stop_disruptions(address, first.failed_move()));
        }
        // `kitc drain` may have begun the move.
        self.next_state.set_moving(true);
        for service in moving
            .iter()
            .map(|health| health.service)
            .filter(|service| !service.is_leaving(&node.id))
        {
            // Kit's settings would replace those of a rollout that the service's owner has started.
            if !service.is_updating || service.leaving.is_some() {
                let action = service.action(ServiceChange::LeaveNode(node.id.clone()));
                self.change_service(
                    &service.address(),
                    action,
                    format!("it leaves {address} before the drain"),
                );
            }
        }
        Err(Condition::MovingTasks {
            service: first.service.name.clone(),
            left,
        })
    }

    /// Adds a request for a service, unless this plan has one. A second one would name an outdated
    /// version.
    pub(super) fn change_service(&mut self, address: &Address, action: Action, why: String) {
        if !self.has_step(address) {
            let result = self.add_step(address, action, why);
            self.report(address, result);
        }
    }

    /// Gives a node the availability that it had before Kit paused or drained it.
    pub(super) fn restore_availability(
        &mut self,
        address: &Address,
        node: &'s Node,
        availability: Availability,
        why: &str,
    ) -> StepResult {
        let input = self.input;
        if input.state.guard.moving && node.availability == Availability::Pause {
            self.staying.insert(&node.id);
            // On an active node, Docker would stop the task that the service's temporary constraint
            // excludes.
            if let Some(health) = input
                .services()?
                .iter()
                .find(|health| health.service.is_leaving(&node.id))
            {
                return Err(Condition::RestoringService {
                    service: health.service.name.clone(),
                });
            }
        }
        let action = Action::SetAvailability {
            node: node.id.clone(),
            version: node.version,
            availability,
        };
        self.add_step(address, action, why)
    }

    /// Restores the availability of a ready node that its operation has changed. Returns false if
    /// there is nothing to restore.
    pub(super) fn undo_drain(&mut self, it: &MemberContext<'s>, why: &str) -> StepResult<bool> {
        let former = self
            .input
            .state
            .operations
            .get(&it.address)
            .and_then(|operation| operation.availability);
        let Some(former) = former.filter(|former| *former != Availability::Drain) else {
            return Ok(false);
        };
        let Some(node) = it.ready_nodes().find(|node| node.availability != former) else {
            return Ok(false);
        };
        self.restore_availability(&it.address, node, former, why)
            .map(|()| true)
    }

    /// Gives each service its own settings back once it no longer leaves a node.
    pub(super) fn restore_services(&mut self) {
        let input = self.input;
        if !input.state.guard.moving {
            return;
        }
        let Ok(services) = input.services() else {
            return;
        };
        let mut is_restored = true;
        for service in services.iter().map(|health| health.service) {
            // Without any node, `kitc rebalance` has changed it, and restores it.
            let Some(nodes) = service.leaving.as_ref().filter(|nodes| !nodes.is_empty()) else {
                continue;
            };
            is_restored = false;
            if !nodes.iter().any(|node| self.waits_for_move(node)) {
                let why = "Kit no longer moves its tasks".to_owned();
                self.change_service(
                    &service.address(),
                    service.action(ServiceChange::Restore),
                    why,
                );
            }
        }
        let is_changing = self
            .steps
            .iter()
            .any(|step| matches!(step.action, Action::ChangeService { .. }));
        let is_waiting = self
            .blocked
            .iter()
            .any(|it| matches!(it.reason, Condition::MovingTasks { .. }));
        if is_restored && !is_changing && !is_waiting && input.settle_left().is_zero() {
            self.next_state.set_moving(false);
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
