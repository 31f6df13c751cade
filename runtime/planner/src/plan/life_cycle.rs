//! The life cycle of a member or slot: its stored phase and one observation give its next step.
//!
//! ```text
//! creation                                 Create ─► Join ─► end
//! update    Surge ─► Drain ─► Terminate ─► Create ─► Join ─► end
//! removal  Demote ─► Drain ─► Terminate ─► end
//! repair   Reboot ─► Rebooted ─► Terminate ─► Create ─► Join ─► end
//!
//! a machine that stays after all ─► Undo ─► end     a machine that is gone ─► Create
//! ```
//!
//! A plan has at most one step for a member, and the next plan starts from a new observation.
//! `life_cycle/` has the steps. None checks a rule about harm: it asks the gate.

pub(crate) mod capacity;
pub(crate) mod create;
pub(crate) mod data_volume;
pub(crate) mod demote;
pub(crate) mod drain;
pub(crate) mod host;
pub(crate) mod join;
pub(crate) mod reboot;
pub(crate) mod start;
pub(crate) mod tasks;
pub(crate) mod terminate;
pub(crate) mod undo;
pub(crate) mod volume;
pub(crate) mod wave;

use kit_model::{Condition, HostProblem, Machine, NodeState, Operation, Phase};

use crate::observed::NodeHealth;
use crate::plan::facts::is_being_demoted;
use crate::plan::gate::Cause;
use crate::plan::{MemberContext, Planner, StepResult};

impl<'s> Planner<'s> {
    /// Plans the next step of a member or slot, or records what it waits for.
    pub(crate) fn plan_member(&mut self, member: &MemberContext<'s>) {
        let result = self.next_step(member);
        self.finish_step(member, result);
    }

    /// Handles what may happen in any phase, until the member has one machine that runs.
    fn next_step(&mut self, member: &MemberContext<'s>) -> StepResult {
        let address = &member.address;
        // A member with an operation cannot be paused. A later one has only demoted its node.
        self.check_not_paused(address)
            .inspect_err(|_| self.end(address))?;
        let mut nodes = member
            .observed
            .nodes
            .iter()
            .filter(|_| !member.is_manager());
        if let Some(node) = nodes.find(|node| node.may_vote() && node.state == NodeState::Down) {
            return Err(Condition::PromotedByHand {
                node: node.id.clone(),
            });
        }
        let operation = self.operation(address).cloned();
        let operation = operation.as_ref();
        self.use_volume_approval(member, operation);
        self.use_rejoin_order(member, operation);
        if let Some(machine) = self.pending_machine(member) {
            let why = format!("machine {} must be terminated", machine.id);
            return self.end_machine(
                member,
                machine,
                Cause::Decided,
                self.input.words(&why, "Docker must stop"),
            );
        }
        if member.observed.live().nth(1).is_some() {
            return self.remove_surplus(member);
        }
        if operation.is_some_and(|operation| operation.availability.is_some()) {
            self.give_up_after_failures(address)?;
        }
        let Some(machine) = member.observed.newest() else {
            return self.replace_machine(member, operation);
        };
        if let Some(HostProblem::Unreachable { why, has_power }) =
            self.input.inventory.problems.get(&machine.id)
        {
            return self.restart_host(member, why, *has_power);
        }
        let phase = operation.map(|operation| phase_with(operation, machine));
        self.next_state.advance(address, phase);
        if self.start_machine(member, operation, machine)?.is_sent() {
            return Ok(());
        }
        self.step(member, machine, phase.zip(operation))
    }

    /// The next step of a member whose machine runs with its volume.
    fn step(
        &mut self,
        member: &MemberContext<'s>,
        machine: &'s Machine,
        open: Option<(Phase, &Operation)>,
    ) -> StepResult {
        use Phase::{Create, Demote, Drain, Join, Reboot, Rebooted, Surge, Terminate, Undo};
        let operation = open.map(|(_, operation)| operation);
        let is_ready = match (member.node_health(), member.observed.node_of(machine)) {
            (NodeHealth::NotPromoted, Some(node)) => return self.promote(member, node, machine),
            // Docker delays a demotion while the quorum needs the vote. It would take effect
            // whenever another manager returns, also just before Kit reboots that one (I1).
            (NodeHealth::Ready, Some(node))
                if member.is_manager()
                    && is_being_demoted(node)
                    && node.is_recorded_as(&member.address)
                    && self.input.voters.may_demote(Some(&member.address)).is_err() =>
            {
                return self.promote(member, node, machine);
            }
            (NodeHealth::Unknown, Some(node)) => {
                return Err(Condition::NodeUnknown {
                    node: node.id.clone(),
                });
            }
            (NodeHealth::Ready, Some(_))
                if !member.is_manager() && self.input.inventory.ending.contains(&machine.id) =>
            {
                return self.replace_ending(member, machine);
            }
            (health, _) => health.is_ready() || health == NodeHealth::NotNeeded,
        };
        if !is_ready && self.replace_broken(member, operation, machine)?.is_sent() {
            return Ok(());
        }
        match (open, is_ready) {
            (Some((Surge, operation)), _) => self.reserve_successor(member, operation, machine),
            (Some((Drain, operation)), _)
                if self.reservation_fits(member, operation, self.update_revision(member))
                    == Some(false) =>
            {
                self.next_state.advance(&member.address, Some(Undo));
                self.undo(member)
            }
            (Some((Drain, _)), _) => self.update_machine(member, machine),
            // The revision has a removed manager again.
            (Some((Demote | Undo, _)), _) => self.undo(member),
            (Some((Reboot | Rebooted, _)), false) => self.continue_reboot(member, machine),
            (Some((Terminate | Create | Join, operation)), false) => {
                self.wait_for_node(member, operation, machine)
            }
            (None, false) => self.repair_node(member, machine),
            (Some((Reboot | Rebooted | Terminate | Create | Join, _)) | None, true) => {
                self.finish_operation(member, operation, machine)
            }
        }
    }
}

/// Returns the phase of an operation once `machine` is its member's only one, and is not pending
/// termination. A slot of a wave can be ahead of the wave.
fn phase_with(operation: &Operation, machine: &Machine) -> Phase {
    match operation.phase {
        Phase::Demote => Phase::Demote,
        _ if machine.ownership.generation >= operation.generation => Phase::Join,
        // Quorum recovery has created this machine, or it is the one of two that stays.
        Phase::Terminate | Phase::Create => Phase::Join,
        // Its removal was taken back.
        Phase::Drain if !operation.is_update() => Phase::Undo,
        Phase::Surge if machine.ownership.address.slot().is_none() => Phase::Surge,
        Phase::Surge | Phase::Drain => Phase::Drain,
        phase @ (Phase::Reboot | Phase::Rebooted | Phase::Join | Phase::Undo) => phase,
    }
}

/// True if an operation has yet to drain and terminate this machine.
pub(crate) fn is_former(operation: &Operation, machine: &Machine) -> bool {
    operation.is_update() && phase_with(operation, machine) == Phase::Drain
}
