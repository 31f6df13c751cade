//! Volume of a member. It is created once, detached only from terminated machines, and replaced only with an operator's approval.

use std::sync::Arc;

use kit_model::{
    Action, Address, Approval, Condition, Generation, Machine, Node, Operation, OperationKind, Role, ServiceStage,
    SnapshotId, Token, Volume,
};

use super::{MemberContext, Planner, StepResult};
use crate::repair;

impl<'s> Planner<'s> {
    /// Prepares the volume for a new machine. Returns true once it is free.
    pub(super) fn prepare_volume(&mut self, it: &MemberContext<'s>, operation: &Operation) -> StepResult<bool> {
        let input = self.input;
        let address = &it.address;
        let mut restore = self.restore_order(address);
        if restore.as_ref().is_some_and(|(_, after)| operation.generation < *after) {
            let left_ms = self.unconfirmed_left(it);
            let has_volume = it.observed.volume().is_some();
            if left_ms == 0 || (operation.request.is_none() && has_volume) {
                // With the generation of this operation, a new volume would look like one from before the order.
                return self
                    .update
                    .start(address, operation.kind, &operation.revision, 0, input.policy)
                    .map(|()| false);
            }
            if !has_volume {
                return Err(Condition::OutcomeUnknown { what: "create volume".to_owned(), left_ms });
            }
            // It may have created a machine already, which gets the former volume. The order follows.
            restore = None;
        }
        // The data of a member that left its service is of no use when it joins again.
        let joined = self.service_member(it).filter(|member| member.stage == ServiceStage::Joining);
        let joins_service = joined.is_some();
        let is_replaced =
            restore.is_some() || joins_service || self.is_approved(&Approval::ReplaceVolume(address.clone()));
        let Some(volume) = it.observed.volume() else {
            input.check_absence(input.reconcile_state.volume_absence(address))?;
            if self.has_lost_volume(it) {
                if !is_replaced {
                    let is_started = self.update.state().operations.contains_key(address);
                    if is_started && operation.request.is_none() && !operation.stops_machine() {
                        // Other members do not wait until an operator decides.
                        self.end(address);
                    }
                    return Err(it.volume_deleted());
                }
                if !self.remove_nodes(it)? {
                    return Ok(false);
                }
                if restore.is_none() {
                    self.join_service(it, operation.generation);
                }
            }
            self.create_volume(it, operation)?;
            return Ok(false);
        };
        let newest = match (&restore, joined) {
            (Some((_, after)), _) => *after,
            (None, Some(member)) => member.since,
            (None, None) => operation.generation,
        };
        let is_former = is_replaced && volume.ownership.generation < newest;
        let is_new_node = is_former || self.is_approved(&Approval::Rejoin(address.clone()));
        if (is_new_node && !self.remove_nodes(it)?) || !self.free_volume(it, volume)? {
            return Ok(false);
        }
        if is_former {
            self.send(
                address,
                Action::RetireVolume { volume: volume.id.clone() },
                match () {
                    () if restore.is_some() => "a snapshot replaces it",
                    () if joins_service => "its member joins the service again",
                    () => "replacing the volume was approved",
                },
            )?;
        } else if restore.is_some() {
            self.update.end_order(address);
        } else if is_replaced {
            // An approval to rejoin stays: the volume may be from a snapshot that the operator gave up.
            self.update.withdraw(&Approval::ReplaceVolume(address.clone()));
        }
        Ok(!is_former)
    }

    /// Detaches a volume from a terminated machine. Returns true once it is free.
    pub(super) fn free_volume(&mut self, it: &MemberContext<'s>, volume: &Volume) -> StepResult<bool> {
        let Some((action, why)) = repair::volume_step(volume, None, self.input.inventory)? else { return Ok(true) };
        self.start_repair(&it.address)?;
        self.send(&it.address, action, why)?;
        Ok(false)
    }

    fn create_volume(&mut self, it: &MemberContext<'s>, operation: &Operation) -> StepResult {
        let input = self.input;
        let Some((member, properties)) = it.member.and_then(|member| Some((member, member.volume.clone()?))) else {
            return Ok(());
        };
        let token = Token::of_volume(&input.state.uid, &it.address, operation.generation);
        if input.reconcile_state.retries.is_lost(&it.address, &token, input.inventory.at) {
            return self.count_failure(it, operation, "the provider does not list the new volume", None);
        }
        let snapshot = self.restore_order(&it.address).map(|(snapshot, _)| snapshot);
        let action = Action::CreateVolume {
            address: it.address.clone(),
            generation: operation.generation,
            properties,
            machine: Arc::clone(&member.machine),
            ip: member.ip,
            snapshot: snapshot.clone(),
            token,
        };
        if snapshot.is_some() {
            // Its Swarm state is as old as the snapshot: a manager with an old Raft log could break the promises of the quorum.
            self.update.approve(Approval::Rejoin(it.address.clone()));
        }
        self.send(&it.address, action, "none exists")
    }

    /// Returns the snapshot that an operator wants for a member, and the first generation of its new volume.
    pub(super) fn restore_order(&self, address: &Address) -> Option<(SnapshotId, Generation)> {
        self.update.state().approvals.iter().find_map(|approval| match approval {
            Approval::Restore { address: of, after, snapshot } if of == address => Some((snapshot.clone(), *after)),
            _ => None,
        })
    }

    /// Takes due snapshots of healthy members. Others wait, so that no request of a repair is lost among them.
    pub(super) fn take_snapshots(&mut self) {
        let input = self.input;
        for wanted in input.spec.volumes() {
            let (address, member) = (&wanted.address, &wanted.member.address);
            let Some(policy) = wanted.snapshots else { continue };
            let Some(volume) = input.observed.member(address).volume() else { continue };
            let since_wall_ms = input.now.wall_ms.saturating_sub(policy.every_ms);
            let is_due = input.inventory.snapshots.get(&volume.id).is_some_and(|last| *last <= since_wall_ms);
            let is_idle =
                self.update.state().intent(member).is_none() && !self.steps.iter().any(|it| it.address == *address);
            // An old snapshot may be the one that is wanted.
            if is_due && is_idle && self.restore_order(address).is_none() && input.observed.is_healthy(member) {
                let action = Action::TakeSnapshot { volume: volume.id.clone(), since_wall_ms, keep: policy.keep };
                let result = self.send(address, action, "it is due");
                self.report(address, result);
            }
        }
    }

    /// True if a member without a volume had one with state: the Swarm, the provider or the cluster state remembers it.
    fn has_lost_volume(&self, it: &MemberContext<'s>) -> bool {
        if let Some(member) = self.service_member(it) {
            return member.stage == ServiceStage::Joined;
        }
        let had_volume = || {
            let last_good = self.input.state.last_good.get(&it.group.name);
            last_good
                .and_then(|revision| self.input.specs.get(revision))
                .is_some_and(|spec| spec.has_volume(&it.address))
        };
        !it.observed.nodes.is_empty() || (!it.is_manager() && (!it.observed.machines.is_empty() || had_volume()))
    }

    /// Removes the nodes of a member that lost its state, after the demotion of managers. Returns true once none is left.
    fn remove_nodes(&mut self, it: &MemberContext<'s>) -> StepResult<bool> {
        let nodes = &it.observed.nodes;
        if let Some(voter) = nodes.iter().find(|node| node.manager.is_some()) {
            self.demote(it, voter)?;
            return Ok(false);
        }
        let Some(first) = nodes.first() else { return Ok(true) };
        let gone: Option<&&Node> = nodes.iter().find(|node| it.observed.is_gone(node));
        let node = gone.ok_or_else(|| Condition::NodeUnknown { node: first.id.clone() })?;
        self.remove_node(&it.address, node, format!("node {} cannot come back", node.id))?;
        Ok(false)
    }

    /// Creates the missing volume of a running machine.
    pub(super) fn replace_missing_volume(&mut self, it: &MemberContext<'s>, machine: &Machine) -> StepResult {
        self.input.check_absence(self.input.reconcile_state.volume_absence(&it.address))?;
        if self.has_lost_volume(it) {
            return self.replace_lost_state(it, machine, it.volume_deleted());
        }
        self.start_repair(&it.address)?;
        let operation = self.update.state().operation(&it.address);
        operation.map_or(Ok(()), |operation| self.create_volume(it, &operation))
    }

    /// Replaces a member that lost its Swarm state by a new node, after an operator approved `loss`.
    pub(super) fn replace_lost_state(
        &mut self,
        it: &MemberContext<'s>,
        machine: &Machine,
        loss: Condition,
    ) -> StepResult {
        let address = &it.address;
        let may_rejoin = matches!(loss, Condition::NewNode { keeps_disk: true, .. });
        let is_approved = (may_rejoin && self.is_approved(&Approval::Rejoin(address.clone())))
            || self.is_approved(&Approval::ReplaceVolume(address.clone()))
            || self.restore_order(address).is_some();
        if !is_approved {
            return Err(loss);
        }
        self.check_failures(address)?;
        if it.is_manager() {
            self.may_repair(it)?;
        }
        let revision = self.repair_revision(it.group, address, Some(machine));
        self.update.start(address, OperationKind::Repair, revision, 0, self.input.policy)?;
        self.mark_and_terminate(it, machine, "replacing it was approved")
    }

    /// True if the machine of `operation` must discard the Swarm state on its volume, because the Swarm has no node of the member.
    /// For a manager, Kit must have removed the node itself, or an operator must have approved it.
    pub(super) fn joins_as_new_node(&self, it: &MemberContext<'s>, operation: &Operation) -> bool {
        let may_rejoin = self.is_approved(&Approval::Rejoin(it.address.clone()));
        let was_used = |volume: &Volume| volume.ownership.generation < operation.generation;
        it.has_volume()
            && it.observed.nodes.is_empty()
            && match it.group.role {
                Role::Manager => may_rejoin,
                Role::Worker => may_rejoin || it.observed.volume().is_some_and(was_used),
                Role::Plain | Role::Stateful => false,
            }
    }
}
