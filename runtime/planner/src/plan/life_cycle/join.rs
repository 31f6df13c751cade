//! Phase `Join`: from a machine that exists to a ready node, and the end of the operation.

use kit_model::{
    Action, Address, Approval, Condition, Machine, MachineState, Node, NodeState, Operation,
    OperationKind,
};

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
        if machine.state == MachineState::Running
            && member.has_volume()
            && member.observed.volume().is_none()
        {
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
            Some(why) if operation.kind == OperationKind::Update => {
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

    /// Finishes the operation of a member after its node is ready: former nodes, node settings, and
    /// time to stabilize.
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
                || self.restore_availability(address, node)?.is_sent()
                || self.change_node(member, node)?.is_sent())
        {
            return Ok(());
        }
        let Some(operation) = operation else {
            // The approval was for an earlier loss.
            self.next_state
                .withdraw(&Approval::ReplaceVolume(address.clone()));
            return Ok(());
        };
        if input.state.wave_of(address).is_some() {
            // The wave checks all its slots together.
            return Ok(());
        }
        input.check_settled(member)?;
        if member.member.is_none() && operation.kind == OperationKind::Remove {
            self.check_nodes_noticed(member.group, |claimed| claimed == address)?;
        }
        // A new machine has Kit's engine labels. A node without them may be that of the former
        // machine, which is not reported as down yet.
        let may_be_former =
            operation.request_hash.is_some() && node.is_some_and(|node| !node.claims(address));
        // A promoted worker may have come back before its demotion took effect.
        let votes = member.is_manager() || member.observed.may_vote();
        let must_stabilize = operation.kind == OperationKind::Update
            || (votes && operation.kind != OperationKind::Create)
            || may_be_former;
        if must_stabilize {
            input.check_stable(address)?;
        }
        if operation.kind == OperationKind::Update {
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

    /// Removes the node of a former machine.
    fn remove_former_node(
        &mut self,
        member: &MemberContext<'s>,
        own: &Node,
    ) -> StepResult<Progress> {
        let is_removable = |node: &&&Node| {
            node.id != own.id && node.manager.is_none() && member.observed.is_gone(node)
        };
        let former = member.observed.nodes.iter().find(is_removable);
        // An incomplete listing may lack the machine that returns as this node.
        let Some(node) = former.filter(|_| self.input.inventory.complete) else {
            return Ok(Progress::Done);
        };
        self.start_repair(&member.address)?;
        self.remove_node(
            &member.address,
            node,
            format!("node {} cannot come back", node.id),
        )?;
        Ok(Progress::Sent)
    }

    /// Removes a node from the Swarm. Docker refuses that while the node is ready.
    pub(crate) fn remove_node(
        &mut self,
        address: &Address,
        node: &Node,
        why: String,
    ) -> StepResult {
        if node.state == NodeState::Ready {
            return Err(Condition::NodeStillReady {
                node: node.id.clone(),
            });
        }
        self.add_step(
            address,
            Action::RemoveNode {
                node: node.id.clone(),
            },
            why,
        )
    }
}
