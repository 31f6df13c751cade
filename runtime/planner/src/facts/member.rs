//! Facts about one member or slot.

use kit_model::{
    Address, Availability, BootReport, Condition, GroupSpec, Machine, MachineState, MemberSpec,
    Node, NodeRole, Operation, Phase, Role,
};

use crate::facts::Facts;
use crate::observation::members::{NodeHealth, ObservedMember};
use crate::observation::node_settings::has_wanted_settings;
use crate::repair::check_running;
use crate::step::StepResult;

/// A member or slot with its configuration and its observed machines, volumes and nodes.
pub(crate) struct MemberContext<'s> {
    pub(crate) address: Address,
    pub(crate) group: &'s GroupSpec,
    pub(crate) member: Option<&'s MemberSpec>,
    pub(crate) observed: &'s ObservedMember<'s>,
}

impl<'s> MemberContext<'s> {
    pub(crate) fn has_volume(&self) -> bool {
        self.member.is_some_and(|member| member.volume.is_some())
    }

    pub(crate) fn is_manager(&self) -> bool {
        self.group.role == Role::Manager
    }

    /// The ready nodes of its machines. Only a slot with a successor has two.
    pub(crate) fn ready_nodes(&self) -> impl Iterator<Item = &'s Node> {
        let nodes = self
            .observed
            .live()
            .filter_map(|machine| self.observed.node_of(machine));
        nodes.filter(|node| node.is_ready())
    }

    pub(crate) fn ready_node(&self) -> Option<&'s Node> {
        self.ready_nodes().next()
    }

    /// The node of `machine` if it has neither engine labels nor a record. Only the machine's IP
    /// address then tells whose it is.
    pub(crate) fn anonymous_node(&self, machine: &Machine) -> Option<&'s Node> {
        self.observed
            .node_of(machine)
            .filter(|node| !node.claims(&self.address) && !node.is_recorded_as(&self.address))
    }

    pub(crate) fn node_health(&self) -> NodeHealth {
        self.observed.assess(self.group.role, false).node
    }

    pub(crate) fn volume_deleted(&self) -> Condition {
        Condition::VolumeDeleted {
            has_snapshots: self.member.is_some_and(|member| member.snapshots.is_some()),
        }
    }

    /// Returns why the server on a machine is not healthy, if it has reported that.
    pub(crate) fn ensemble_failure(&self, machine: &Machine) -> Option<String> {
        self.observed.ensemble_on(machine)?.failure.clone()
    }

    /// Checks that the provider reports the state of each live machine.
    pub(crate) fn check_machines_known(&self) -> StepResult {
        self.observed
            .live()
            .filter(|machine| machine.state == MachineState::Unknown)
            .try_for_each(check_running)
            .map_err(Into::into)
    }

    /// Checks that the Swarm reports the state of each node.
    pub(crate) fn check_nodes_known(&self) -> StepResult {
        match self.observed.nodes.iter().find(|node| node.is_unknown()) {
            Some(node) => Err(Condition::NodeUnknown {
                node: node.id.clone(),
            }
            .into()),
            None => Ok(()),
        }
    }
}

impl<'s> Facts<'s> {
    /// True if nothing can save the disk of `machine` any more.
    pub(crate) fn is_given_up(&self, machine: &Machine) -> bool {
        machine.state == MachineState::ShuttingDown
            || self.inventory.ending.contains(&machine.id)
            || self
                .state
                .is_pending_termination(&machine.id, &machine.ownership)
    }

    /// True if a spot worker reported a rebalance recommendation. Nothing confirms the report, so
    /// it only starts an update, within the group's budget.
    pub(crate) fn must_rebalance(&self, member: &MemberContext<'s>) -> bool {
        let Some(BootReport::Rebalance(generation)) =
            self.reconcile_state.boot_report(&member.address)
        else {
            return false;
        };
        member.group.role == Role::Worker
            && !member.has_volume()
            && member
                .observed
                .live()
                .any(|machine| machine.ownership.generation == *generation)
    }
}

/// True if Docker has accepted the demotion of a node, which still votes.
pub(crate) fn is_being_demoted(node: &Node) -> bool {
    node.manager.is_some() && node.role == NodeRole::Worker
}

/// True if a machine runs with a ready node, which answers if it is a voter.
pub(crate) fn works(member: &MemberContext<'_>, machine: &Machine) -> bool {
    let answers = |node: &Node| node.manager.is_none() || node.is_healthy_voter();
    member.observed.serves(machine, Role::Worker)
        && member.observed.node_of(machine).is_some_and(answers)
}

/// Returns the phase of an operation once `machine` is its member's only one, and is not pending
/// termination. A slot of a wave can be ahead of the wave.
pub(crate) fn phase_with(operation: &Operation, machine: &Machine) -> Phase {
    match operation.phase {
        Phase::Demote => Phase::Demote,
        _ if machine.ownership.generation >= operation.generation => Phase::Join,
        // Quorum recovery has created this machine, or it is the one of two that stays.
        Phase::Terminate | Phase::Create => Phase::Join,
        // Its removal was taken back.
        Phase::Drain if !operation.is_update() => Phase::Undo,
        Phase::Surge if machine.ownership.address.slot().is_none() => Phase::Surge,
        Phase::Surge | Phase::Drain => Phase::Drain,
        phase @ (Phase::Reboot | Phase::Rebooted | Phase::Join | Phase::Undo | Phase::Evict) => {
            phase
        }
    }
}

/// True if an operation has yet to drain and terminate this machine.
pub(crate) fn is_former(operation: &Operation, machine: &Machine) -> bool {
    operation.is_update() && phase_with(operation, machine) == Phase::Drain
}

/// True if a slot has one machine, and its node is ready with the settings of the group.
pub(crate) fn is_healthy_slot(member: &MemberContext<'_>) -> bool {
    let is_settled = match member.observed.nodes[..] {
        _ if member.group.role == Role::Plain => true,
        [node] => {
            node.availability != Availability::Drain
                && has_wanted_settings(member.group, &member.address, node)
        }
        _ => false,
    };
    is_settled
        && member
            .observed
            .assess(member.group.role, false)
            .is_healthy()
}
