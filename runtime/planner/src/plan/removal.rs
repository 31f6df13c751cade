//! Members and slots that the revision no longer has: first their vote, then their tasks, machine and node. Volumes stay.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use kit_model::{
    Action, Address, Amount, Condition, ContentHash, GroupSpec, MEMBER_LABEL, Machine, MachineState, Node, NodeRole,
    NodeState, OperationKind, Role,
};

use super::{MemberContext, Planner, StepResult};
use crate::observed::NodeHealth;
use crate::repair::{self, RepairStep};

/// Time for the tasks of a node to move, if its group no longer exists.
const DRAIN_MS: u64 = 300_000;

/// Number of operations that removals of workers leave free. It is smaller than for creations, because slots may wait for a removal, and
/// must not fill the cluster state before it.
const RESERVED_WHILE_REMOVING: usize = 5;

impl<'s> Planner<'s> {
    /// Removes managers, and all other nodes that still vote.
    pub(super) fn remove_managers(&mut self) {
        self.remove_members(true);
    }

    /// Removes all other members and slots, and operations that are no longer needed.
    pub(super) fn remove_workers(&mut self) {
        self.remove_members(false);
        let input = self.input;
        for address in input.state.operations.keys() {
            let observed = input.observed.member(address);
            let is_unused = observed.machines.is_empty() && observed.nodes.is_empty();
            let is_resource = input.spec.resources.iter().any(|resource| resource.address == *address);
            if is_unused && !is_resource && input.spec.content_of(address).is_none() {
                match input.check_absence(input.reconcile_state.absence(address)) {
                    Ok(()) if input.reconcile_state.is_unconfirmed(address) => {}
                    Ok(()) => self.next_state.end(address),
                    Err(condition) => self.wait(Some(address), condition),
                }
            }
        }
        for batch in &input.state.batches {
            for address in batch.addresses().filter(|address| input.spec.content_of(address).is_none()) {
                // A machine that this plan terminates needs its operation.
                if !self.next_state.state().operations.contains_key(&address) {
                    self.next_state.end(&address);
                }
            }
        }
    }

    fn remove_members(&mut self, managers: bool) {
        let input = self.input;
        let is_due = |address: &&Address| {
            let observed = input.observed.member(address);
            let is_manager = observed.nodes.iter().any(|node| node.manager.is_some())
                || input.spec.leader.as_deref() == Some(address.group());
            let exists = observed.live().next().is_some() || !observed.nodes.is_empty();
            is_manager == managers && (exists || input.state.operations.contains_key(*address))
        };
        let mut removed: Vec<&Address> = input.observed.removed.iter().copied().filter(is_due).collect();
        // Open operations first, the leader last. Managers that do not answer go before others, which makes the quorum safer. Slots
        // go from the last one down.
        removed.sort_by_key(|address| {
            let is_open = input.state.operations.contains_key(*address);
            let answers = input.observed.member(address).has_healthy_voter();
            (managers && *address == input.me, !is_open, answers, address.group(), Reverse(address.slot()))
        });
        let successor = if managers || removed.is_empty() { None } else { self.unready_successor() };
        for address in removed {
            let result = self.remove_member(address, managers, successor.as_ref());
            let is_full = result == Err(Condition::TooManyOperations);
            self.report(address, result);
            if is_full {
                break;
            }
        }
    }

    /// Returns a worker that its group's last good revision does not have, and that is not ready yet.
    fn unready_successor(&self) -> Option<Address> {
        let input = self.input;
        let groups = input.spec.groups.values().filter(|group| group.role != Role::Manager);
        // The slots of a group that shrinks wait for its removals.
        let mut groups = groups.filter(|group| !group.members.is_empty() || self.surplus(group).is_none());
        groups.find_map(|group| {
            let former = self.last_good(&group.name);
            let is_new = |address: &Address| former.is_none_or(|former| former.content_of(address).is_none());
            let is_ready = |address: &Address| {
                input.observed.is_healthy(address) && self.next_state.state().intent(address).is_none()
            };
            group.addresses().find(|address| is_new(address) && !is_ready(address))
        })
    }

    /// Checks that a worker may start to leave. One that serves stays until its `successor` is ready. Those of a group that no longer
    /// exists leave within that group's budget.
    fn may_leave(&self, it: &MemberContext<'s>, successor: Option<&Address>) -> StepResult {
        let input = self.input;
        let name = it.address.group();
        let group = self.removed_group(name).unwrap_or(it.group);
        let health = it.observed.assess(group.role, false);
        let serves = health.may_run() && !matches!(health.node, NodeHealth::Down | NodeHealth::Missing);
        // A new member may need its IP address, and a hook has decided for itself.
        let is_urgent = it.observed.live().any(|machine| input.uses_ip_of_another(machine))
            || group.autoscale.is_some() && input.spec.groups.contains_key(name);
        if !serves || is_urgent {
            return Ok(());
        }
        if let Some(successor) = successor {
            return Err(Condition::WaitingForSuccessor { successor: successor.clone() });
        }
        let Some(group) = self.removed_group(name) else { return Ok(()) };
        let leaving = self.next_state.state().operations.keys().filter(|address| address.group() == name).count();
        let (unavailable, allowed) =
            (u32::try_from(leaving).unwrap_or(u32::MAX), group.max_unavailable.of(group.count));
        if unavailable < allowed.max(1) { Ok(()) } else { Err(Condition::Budget { unavailable, allowed }) }
    }

    /// Returns the last good settings of a group that the revision no longer has.
    fn removed_group(&self, name: &str) -> Option<&'s GroupSpec> {
        self.last_good(name)?.groups.get(name).filter(|_| !self.input.spec.groups.contains_key(name))
    }

    /// Plans the next step of the removal of one member or slot.
    fn remove_member(&mut self, address: &'s Address, is_manager: bool, successor: Option<&Address>) -> StepResult {
        let input = self.input;
        let removed = if is_manager {
            input.removed_managers.get_or_init(|| group_without_spec(Role::Manager))
        } else {
            input.removed_workers.get_or_init(|| group_without_spec(Role::Worker))
        };
        let group = input.spec.groups.get(address.group()).unwrap_or(removed);
        let it = MemberContext::new(input, group, address);
        if let Err(condition) = self.has_left_service(&it) {
            return self.keep_in_service(&it, condition);
        }
        let live: Vec<&Machine> = it.observed.live().collect();
        if let Some(unknown) = live.iter().find(|machine| machine.state == MachineState::Unknown) {
            return repair::check_running(unknown);
        }
        if !input.inventory.complete {
            return Err(Condition::PartialListing);
        }
        let voter = it.observed.nodes.iter().copied().find(|node| node.manager.is_some());
        let operation = input.state.operations.get(address);
        let is_terminating = operation.is_some_and(|operation| !operation.pending_termination.is_empty());
        match voter {
            Some(voter) if voter.is_healthy_voter() => self.may_demote(&it)?,
            None if is_terminating || !is_manager || live.is_empty() => {}
            _ => self.may_repair(&it)?,
        }
        if operation.is_none() {
            if !is_manager {
                self.may_leave(&it, successor)?;
            } else if voter.is_some_and(Node::is_healthy_voter) {
                self.check_only_managers_vote()?;
            }
            self.start(address, OperationKind::Remove, &input.spec.revision, RESERVED_WHILE_REMOVING)?;
        }
        // Of two managers, the leader demotes itself: without its Docker Engine the other one would have no majority.
        let demotes_itself = voter.is_some() && input.voters.may_stop(address).is_err();
        if address == input.me && !demotes_itself {
            return Err(self.replace_leader(&it));
        }
        if let Some(voter) = voter {
            return self.demote_removed(&it, voter);
        }
        if !live.is_empty() {
            return self.terminate_removed(&it, &live);
        }
        if it.observed.dead().is_none() {
            input.check_absence(input.reconcile_state.absence(address))?;
        }
        if let Some(node) = it.observed.nodes.iter().find(|node| it.observed.is_gone(node)) {
            self.remove_node(address, node, "removed from the revision".to_owned())?;
            if it.observed.volume().is_some() {
                // If the member is added again, the state of this node is of no use.
                self.next_state.order_rejoin(address);
            }
            return Ok(());
        }
        self.end(address);
        self.next_state.reset_failures(address);
        Ok(())
    }

    /// Starts a member that has to leave its service, and attaches its volume, while no other member can remove it. The members that stay
    /// may need it for their quorum. A terminated machine is not replaced.
    fn keep_in_service(&mut self, it: &MemberContext<'s>, condition: Condition) -> StepResult {
        let is_needed = condition == Condition::LeavingService { by: None } && it.observed.live().next().is_some();
        let has_volume = it.observed.volume().is_some();
        match repair::next_step(it.observed, None, has_volume, self.input.inventory) {
            Ok(RepairStep::Send(action, why)) if is_needed => {
                self.start(&it.address, OperationKind::Repair, &self.input.spec.revision, RESERVED_WHILE_REMOVING)?;
                self.add_step(&it.address, action, why)
            }
            _ => Err(condition),
        }
    }

    fn demote_removed(&mut self, it: &MemberContext<'s>, voter: &Node) -> StepResult {
        let address = &it.address;
        let (node, version) = (voter.id.clone(), voter.version);
        if voter.role == NodeRole::Manager && !voter.is_recorded_as(address) {
            // The member may be added again before its node is removed, and only recorded nodes are promoted.
            let mut labels = BTreeMap::clone(&voter.labels);
            labels.insert(MEMBER_LABEL.to_owned(), address.to_string());
            let action = Action::SetLabels { node, version, labels };
            return self.add_step(address, action, "set the member of this node in the Swarm");
        }
        self.note_stopped(it);
        if voter.role == NodeRole::Worker {
            return Err(Condition::Demoting { node });
        }
        self.add_step(address, Action::SetRole { node, version, role: NodeRole::Worker }, "removed from the revision")
    }

    fn terminate_removed(&mut self, it: &MemberContext<'s>, live: &[&Machine]) -> StepResult {
        let operation = self.input.state.operations.get(&it.address);
        let is_terminating = operation
            .is_some_and(|operation| live.iter().any(|machine| operation.pending_termination.contains(&machine.id)));
        if let Some(node) = it.observed.nodes.iter().find(|node| node.is_unknown())
            && !is_terminating
        {
            // After an election its tasks may still run.
            return Err(Condition::NodeUnknown { node: node.id.clone() });
        }
        self.check_deregistered(it)?;
        let is_busy = |node: &&&Node| node.state == NodeState::Ready && node.running_tasks > 0;
        let group = self.removed_group(it.address.group()).unwrap_or(it.group);
        let drain_ms = if group.role == Role::Worker { group.drain_ms } else { DRAIN_MS };
        if let Some(node) = it.observed.nodes.iter().find(is_busy)
            && !self.drain(&it.address, node, drain_ms)?
        {
            return Ok(());
        }
        for machine in live {
            let result = match machine.state {
                MachineState::ShuttingDown => repair::check_running(machine),
                _ => self.mark_and_terminate(it, machine, "removed from the revision"),
            };
            self.report(&it.address, result);
        }
        Ok(())
    }
}

/// Returns the configuration for members of a group that no longer exists.
fn group_without_spec(role: Role) -> GroupSpec {
    GroupSpec {
        name: String::new(),
        role,
        machine: Arc::new(kit_graph::Instance { kind: String::new(), properties: kit_graph::Properties::new() }),
        content: ContentHash::new(""),
        count: 0,
        members: Vec::new(),
        max_unavailable: Amount::Count(0),
        drain_ms: DRAIN_MS,
        grace_ms: 0,
        start_timeout_ms: None,
        labels: BTreeMap::new(),
        tasks: true,
        service: None,
        autoscale: None,
    }
}
