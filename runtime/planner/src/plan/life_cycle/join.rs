//! Phase `Join`: from a machine that exists to a ready node, and the end of the operation.

use kit_model::{
    Action, Address, Approval, Availability, Condition, Machine, MachineState, Node, NodeState,
    Operation, OperationKind, Spec,
};

use crate::budget::ServiceHealth;
use crate::plan::facts::wait_until;
use crate::plan::gate::Cause;
use crate::plan::{MemberContext, Planner, Progress, StepResult};
use crate::repair::{self, RepairStep};

impl<'s> Planner<'s> {
    /// Brings a machine to running, with its volumes attached and tagged.
    pub(crate) fn start_machine(
        &mut self,
        member: &MemberContext<'s>,
        operation: Option<&Operation>,
        machine: &Machine,
    ) -> StepResult<Progress> {
        if let Some(operation) = operation
            && machine.state == MachineState::Pending
            && self.start_left(member, machine).is_zero()
        {
            return self
                .count_failure(
                    member,
                    operation,
                    &self.start_timed_out(member, "not started"),
                )
                .map(Progress::sent);
        }
        if machine.is_running() && member.has_volume() && member.observed.volume().is_none() {
            return self.replace_missing_volume(member).map(Progress::sent);
        }
        if let RepairStep::Send(action, why) = repair::next_step(
            member.observed,
            None,
            member.has_volume(),
            self.input.inventory,
        )? {
            self.start_repair(&member.address)?;
            return self
                .add_step(&member.address, action, why)
                .map(Progress::sent);
        }
        match member.observed.node_of(machine) {
            Some(node) if member.is_manager() => self.mark_formed(member, node),
            _ => self.attach_data_volume(member, machine),
        }
    }

    /// Waits while the machine of an operation may still join. After that, counts a failure.
    pub(crate) fn wait_for_node(
        &mut self,
        member: &MemberContext<'s>,
        operation: &Operation,
        machine: &Machine,
    ) -> StepResult {
        let starts = || self.start_condition(member, machine);
        wait_until(self.start_left(member, machine), |_| starts())?;
        let why = match member.service_failure(machine) {
            None => self.why_not_joined(member, machine),
            Some(why) if operation.is_update() => {
                format!("its service did not become healthy within `start_timeout`: {why}")
            }
            // Outside of an update, a member may need hours to copy its data.
            Some(why) if !self.is_outdated(member) => {
                return Err(Condition::ServiceNotStarted { why });
            }
            Some(_) if !self.has_failed_lastingly(member) => return Err(starts()),
            Some(_) => {
                let why = self.update_reason(member, machine);
                return self.replace(member, Cause::Down, operation.kind, &why);
            }
        };
        self.count_failure(member, operation, &why)
    }

    /// Finishes the operation of a member after its node is ready: former nodes, published ports,
    /// node settings, and the evidence that it is back.
    pub(crate) fn finish_operation(
        &mut self,
        member: &MemberContext<'s>,
        operation: Option<&Operation>,
        machine: &Machine,
    ) -> StepResult {
        let input = self.input;
        let address = &member.address;
        let node = member.observed.node_of(machine);
        self.check_maintenance_is_over(member, machine)?;
        if let Some(node) = node
            && (self.remove_former_node(member, node)?.is_sent()
                || self.await_ports(member, operation, node)?.is_sent()
                || self.restore_availability(address, node)?.is_sent()
                || self.change_node(member, node)?.is_sent())
        {
            return Ok(());
        }
        let Some(operation) = operation else {
            // The approval was for an earlier loss.
            self.next_state
                .approvals
                .remove(&Approval::ReplaceVolume(address.clone()));
            return Ok(());
        };
        if input.state.wave_of(address).is_some() {
            // The wave checks all its slots together.
            return Ok(());
        }
        input.check_settled(member)?;
        if member.member.is_none()
            && matches!(
                operation.kind,
                OperationKind::Remove | OperationKind::Update
            )
            && self
                .remove_ended_nodes(member.group, |claimed| claimed == address)?
                .is_sent()
        {
            return Ok(());
        }
        // A new machine has Kit's engine labels. A node without them may be that of the former
        // machine, which is not reported as down yet.
        let may_be_former =
            operation.request_hash.is_some() && node.is_some_and(|node| !node.claims(address));
        // A promoted worker may have come back before its demotion took effect.
        let votes = member.is_manager() || member.observed.may_vote();
        let must_stabilize = match operation.kind {
            _ if may_be_former => true,
            OperationKind::Create => false,
            OperationKind::Update => !self.is_proven(member, node),
            OperationKind::Repair | OperationKind::Remove => votes,
        };
        if must_stabilize {
            input.check_stable(address)?;
        }
        if operation.is_update() {
            self.check_registered(member, machine)?;
            let failure = self.maintenance_failure(member, operation, machine);
            if let Some(why) =
                failure.or(self.health_failure(member, machine, &operation.revision)?)
            {
                self.next_state.fail(address, &why);
                self.next_state.stop_update(&member.group.name, address);
            }
            self.check_tasks_returned(member)?;
        }
        if input.state.operations.contains_key(address) {
            self.end(address);
        }
        self.next_state.use_approvals(address);
        Ok(())
    }

    /// True if the new machine of an update needs no time to prove itself. The Swarm has heard from
    /// its node. For a manager, the leader's Raft messages also arrive, and its controller has
    /// reported. Machines outside of the Swarm give no such evidence.
    pub(crate) fn is_proven(&self, member: &MemberContext<'s>, node: Option<&Node>) -> bool {
        let input = self.input;
        node.is_some_and(|node| match member.is_manager() {
            true => {
                input.traffic_of(node).is_some()
                    && input.observed.is_healthy(&member.address)
                    && !input.reconcile_state.has_failed(&member.address)
            }
            false => !node.may_vote(),
        })
    }

    /// Keeps a node drained until the published ports answer on it. If they do not, its update stops,
    /// and the member gets its last good configuration back.
    pub(crate) fn await_ports(
        &mut self,
        member: &MemberContext<'s>,
        operation: Option<&Operation>,
        node: &'s Node,
    ) -> StepResult<Progress> {
        let (input, address) = (self.input, &member.address);
        let Some(operation) = operation.filter(|_| input.state.wave_of(address).is_none()) else {
            return Ok(Progress::Done);
        };
        let is_drained = node.availability == Availability::Drain
            && operation.availability == Some(Availability::Active);
        let is_untried = operation.is_update()
            || (operation.kind == OperationKind::Repair && self.has_former(member, operation));
        // Only an operator can replace the only manager again.
        if input.spec.is_only_manager(address) || (!is_untried && !is_drained) {
            return Ok(Progress::Done);
        }
        let result = self.port_failure(member, node);
        let waits = |health: &ServiceHealth<'_>| health.unplaced > 0 && health.service.fits(node);
        if result != Ok(None)
            && is_drained
            && input.services().is_ok_and(|all| all.iter().any(waits))
        {
            // A task has no other place.
            return self.restore_availability(address, node);
        }
        let Some(why) = result? else {
            return Ok(Progress::Done);
        };
        if self.stop_at_silent_node(member, operation, &why)?.is_sent() {
            return Ok(Progress::Sent);
        }
        match is_drained {
            true => Err(Condition::NotServing { why }),
            false => Ok(Progress::Done),
        }
    }

    /// Stops an update whose new node does not serve. Replaces that node if another configuration
    /// is known: a correction, or the last good one.
    pub(crate) fn stop_at_silent_node(
        &mut self,
        member: &MemberContext<'s>,
        operation: &Operation,
        why: &str,
    ) -> StepResult<Progress> {
        let (address, group) = (&member.address, member.group);
        let is_stopped = self.stopped_update(group).is_some();
        if self.is_outdated(member) && (!is_stopped || self.is_ordered(member)) {
            return self
                .replace(member, Cause::Broken, OperationKind::Update, why)
                .map(Progress::sent);
        }
        let has_former = self.has_former(member, operation);
        // A repair, too, can create the first machine of a new configuration.
        if !is_stopped && (operation.is_update() || has_former) {
            self.next_state.fail(address, why);
            self.next_state.stop_update(&group.name, address);
        }
        if !has_former {
            return Ok(Progress::Done);
        }
        self.replace(member, Cause::Broken, OperationKind::Repair, why)
            .map(Progress::sent)
    }

    /// True if the member can return to a last good configuration, and its machine has another one.
    fn has_former(&self, member: &MemberContext<'s>, operation: &Operation) -> bool {
        let (address, group) = (&member.address, member.group);
        // Otherwise a repair would create the same machine again.
        let can_return = |former: &&Spec| {
            operation.is_update() || !self.needs_new_data_volume(group, address, former)
        };
        let former = self.input.last_good(&group.name).filter(can_return);
        let former = former.and_then(|former| former.content_of(address));
        let own = member.observed.newest().map(|it| &it.ownership.content);
        former.is_some() && former != own
    }

    /// Removes the node of a former machine.
    fn remove_former_node(
        &mut self,
        member: &MemberContext<'s>,
        own: &Node,
    ) -> StepResult<Progress> {
        let is_removable = |node: &&&Node| {
            node.id != own.id
                && node.manager.is_none()
                && (member.observed.is_gone(node) || self.input.has_ended(node))
        };
        let former = member.observed.nodes.iter().find(is_removable);
        // An incomplete listing may lack the machine that returns as this node.
        let Some(node) = former.filter(|_| self.input.inventory.complete) else {
            return Ok(Progress::Done);
        };
        self.start_repair(&member.address)?;
        self.remove_gone_node(&member.address, node)
            .map(Progress::sent)
    }

    pub(crate) fn remove_gone_node(&mut self, address: &Address, node: &Node) -> StepResult {
        self.remove_node(address, node, format!("node {} cannot come back", node.id))
    }

    /// Removes a node from the Swarm. One that is still ready must be known to have ended.
    pub(crate) fn remove_node(
        &mut self,
        address: &Address,
        node: &Node,
        why: String,
    ) -> StepResult {
        let force = node.state != NodeState::Down && self.input.has_ended(node);
        if node.is_ready() && !force {
            return Err(Condition::NodeStillReady {
                node: node.id.clone(),
            });
        }
        self.add_step(
            address,
            Action::RemoveNode {
                node: node.id.clone(),
                force,
            },
            why,
        )
    }
}
