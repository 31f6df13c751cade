//! The decisions of a plan so far: the permits that it has used, and the cluster state after them.

pub(crate) mod state_update;
mod updates;

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use kit_model::{
    Address, Approval, EnsembleMember, Generation, GroupSpec, Machine, MachineState, Node, NodeId,
    Operation, OperationKind, Phase, Step, VolumeSource,
};
use rustc_hash::FxHashSet;

use crate::decisions::state_update::StateUpdate;
use crate::facts::Facts;
use crate::facts::member::{MemberContext, is_former};
use crate::observation::quorum::ensemble_address;
use crate::scheduling::wave::Wave;

/// The decisions of a plan so far. The builder owns them, and lends them only for reading.
pub(crate) struct Decisions<'s> {
    pub(crate) facts: &'s Facts<'s>,
    /// The cluster state after this plan. Its operations record the permits that are in force.
    pub(crate) next_state: StateUpdate<'s>,
    /// The requests, in order.
    pub(crate) steps: Vec<Step>,
    /// The addresses of `steps`.
    pub(crate) addressed: FxHashSet<Address>,
    /// Nodes that this plan starts to disrupt voluntarily, in a Swarm with services.
    pub(crate) wave: Wave<'s>,
    /// Nodes of waves whose readiness ports this plan may close.
    pub(crate) withdrawn: BTreeSet<&'s NodeId>,
    /// Slots of one group with a permit to leave it, until the cluster state records that.
    pub(crate) scaled_down: Vec<Address>,
    /// Managers whose next step has to wait.
    pub(crate) waiting_managers: BTreeSet<Address>,
    /// A new worker that is not ready yet, once a removal has asked for it.
    pub(crate) unready_successor: OnceCell<Option<Address>>,
}

impl<'s> Decisions<'s> {
    /// Returns the open operation of `address` after the steps of this plan so far.
    pub(crate) fn operation(&self, address: &Address) -> Option<&Operation> {
        self.next_state.intent(address)
    }

    /// True if the plan has a request for `address`.
    pub(crate) fn has_step(&self, address: &Address) -> bool {
        self.addressed.contains(address)
    }

    /// True if an operator approved it, and this plan has not used the approval yet.
    pub(crate) fn is_approved(&self, approval: &Approval) -> bool {
        self.next_state.approvals.contains(approval)
    }

    /// True if an operator has ordered a restore of this volume, or has approved an empty one.
    pub(crate) fn gets_other_volume(&self, address: &Address) -> bool {
        self.restore_order(address).is_some()
            || self.is_approved(&Approval::ReplaceVolume(address.clone()))
    }

    /// True if a manager has no machine, and this plan could not request one. That may last for days,
    /// so other members do not wait for it.
    pub(crate) fn is_held_up(&self, address: &Address) -> bool {
        self.facts.inventory.complete
            && !self.facts.observed.member(address).has_machine()
            && !self.facts.reconcile_state.is_unconfirmed(address)
            && !self.has_step(address)
            && self.waiting_managers.contains(address)
    }

    /// Returns a machine that the member's own operation has given up, and that still exists.
    pub(crate) fn pending_machine(&self, member: &MemberContext<'s>) -> Option<&'s Machine> {
        let operation = self.next_state.operations.get(&member.address)?;
        member
            .observed
            .live()
            .find(|machine| operation.pending_termination.contains(&machine.id))
    }

    /// Returns the data that an operator wants for a member, and the first generation of its new
    /// volume.
    pub(crate) fn restore_order(&self, address: &Address) -> Option<(VolumeSource, Generation)> {
        let approvals = self.next_state.approvals.iter();
        approvals
            .filter(|approval| approval.address() == address)
            .find_map(Approval::restoration)
    }

    /// True if a machine must get no connections: a permit has withdrawn it, or it ends anyway.
    pub(crate) fn is_leaving(&self, machine: &Machine) -> bool {
        let (facts, state, address) = (self.facts, &*self.next_state, &machine.ownership.address);
        let operation = state.operations.get(address);
        let phase = state
            .wave_of(address)
            .and_then(|wave| wave.phase_of_former(&machine.ownership));
        let is_surplus = || {
            let member = facts.member(address);
            self.kept_machine(&member)
                .is_some_and(|survivor| survivor.id != machine.id)
        };
        matches!(
            machine.state,
            MachineState::ShuttingDown | MachineState::Terminated
        ) || matches!(phase, Some(Phase::Drain | Phase::Terminate))
            || operation.is_some_and(|operation| {
                matches!(operation.phase, Phase::Drain | Phase::Terminate)
                    && (!facts.spec.contains(address)
                        || (operation.kind == OperationKind::Remove && is_surplus()))
            })
            || facts.inventory.ending.contains(&machine.id)
            || operation.is_some_and(|operation| {
                is_former(operation, machine) || operation.pending_termination.contains(&machine.id)
            })
    }

    /// Returns the members of a group's service in the next cluster state.
    pub(crate) fn members_of(
        &self,
        group: &GroupSpec,
    ) -> Option<&BTreeMap<String, EnsembleMember>> {
        self.next_state.ensembles.get(&group.name)
    }

    /// Returns the record of a member in its service.
    pub(crate) fn ensemble_member(&self, member: &MemberContext<'s>) -> Option<EnsembleMember> {
        self.members_of(member.group)?
            .get(member.address.within_group()?)
            .copied()
    }

    /// Returns the other members of a member's service.
    pub(crate) fn ensemble_peers(
        &self,
        member: &MemberContext<'s>,
    ) -> impl Iterator<Item = (Address, EnsembleMember)> {
        let all = self.members_of(member.group).into_iter().flatten();
        all.map(|(id, peer)| (ensemble_address(member.group, id), *peer))
            .filter(|(address, _)| *address != member.address)
    }

    /// Returns the machine that stays of a member or slot with several.
    pub(crate) fn kept_machine(&self, member: &MemberContext<'s>) -> Option<&'s Machine> {
        self.facts
            .observed
            .kept_machine(&member.address, &self.next_state)
    }

    /// True if a node can hold a floating IP, and no operation is about to change that.
    pub(crate) fn is_standby(&self, node: &Node) -> bool {
        let state = &*self.next_state;
        let is_idle = |address| state.intent(address).is_none();
        node.address.as_ref().is_some_and(is_idle) && self.keeps_ip(node)
    }

    /// True if a node can hold a floating IP, and no permit takes it away.
    pub(crate) fn keeps_ip(&self, node: &Node) -> bool {
        let operation = node.address.as_ref().and_then(|own| self.operation(own));
        self.facts.can_hold_ip(node)
            && !self.withdrawn.contains(&node.id)
            && !operation.is_some_and(|it| it.reboots() || it.phase == Phase::Evict)
            && self
                .facts
                .data()
                .machine_of(node)
                .is_none_or(|machine| !self.is_leaving(machine))
    }

    /// True if a move of data sets the labels of `address` in this plan.
    pub(crate) fn is_labelled_by_move(&self, address: &Address) -> bool {
        let mut transfers = [self.facts.state, &*self.next_state]
            .into_iter()
            .flat_map(|state| &state.data_moves.transfer);
        transfers.any(|it| it.stops_services() && it.involves(address))
            || (!self.facts.data_moves.is_empty() && self.has_step(address))
    }

    /// True if a permit lets the settings of `address` stop tasks.
    pub(crate) fn is_evicting(&self, address: &Address) -> bool {
        self.operation(address)
            .is_some_and(|it| it.phase == Phase::Evict)
    }

    /// True if a node that is about to lose tasks leaves its floating IP to another one. Without one, it
    /// keeps its port open, because the routing mesh still answers on it.
    pub(crate) fn yields_ip(&self, node: &Node) -> bool {
        let facts = self.facts;
        node.address
            .as_ref()
            .is_some_and(|own| self.is_evicting(own))
            && facts
                .floating_ip_of(node)
                .is_some_and(|ip| facts.peers(node, ip).any(|peer| self.keeps_ip(peer)))
    }
}
