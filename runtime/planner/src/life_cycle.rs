//! The life cycle of a member or slot: its stored phase and one observation give its next step.
//!
//! ```text
//! creation                                 Create ─► Join ─► end
//! update    Surge ─► Drain ─► Terminate ─► Create ─► Join ─► end
//! removal  Demote ─► Drain ─► Terminate ─► end
//! settings  Evict ─► end
//! repair   Reboot ─► Rebooted ─► Terminate ─► Create ─► Join ─► end
//!
//! a machine that stays after all ─► Undo ─► end     a machine that is gone ─► Create
//! ```
//!
//! A plan has at most one step for a member, and the next plan starts from a new observation.
//! `life_cycle/` has the steps. None checks a rule about harm: it asks the gate.

pub(crate) mod batch;
mod capacity;
pub(crate) mod create;
pub(crate) mod data_move;
mod data_volume;
pub(crate) mod demote;
pub(crate) mod drain;
pub(crate) mod ensemble;
pub(crate) mod hold;
mod host;
pub(crate) mod images;
pub(crate) mod join;
pub(crate) mod load_balancer;
pub(crate) mod maintenance;
mod node_settings;
pub(crate) mod pin;
pub(crate) mod reboot;
mod start;
pub(crate) mod surplus;
pub(crate) mod tasks;
pub(crate) mod terminate;
pub(crate) mod traffic;
pub(crate) mod undo;
pub(crate) mod volume;
pub(crate) mod wave;

use kit_model::{Condition, HostProblem, Machine, NodeState, Operation, Phase};

use crate::builder::PlanBuilder;
use crate::facts::member::{MemberContext, is_being_demoted, phase_with};
use crate::gate::Cause;
use crate::life_cycle::capacity::{reservation_fits, reserve_successor};
use crate::life_cycle::create::replace_machine;
use crate::life_cycle::demote::promote;
use crate::life_cycle::drain::update_machine;
use crate::life_cycle::host::restart_host;
use crate::life_cycle::join::{finish_operation, start_machine, wait_for_node};
use crate::life_cycle::node_settings::evict;
use crate::life_cycle::reboot::{continue_reboot, repair_node};
use crate::life_cycle::surplus::remove_surplus;
use crate::life_cycle::terminate::{end_machine, replace_broken, replace_ending};
use crate::life_cycle::undo::{
    finish_step, forget_lifted_restriction, give_up_after_failures, undo,
};
use crate::life_cycle::volume::{use_rejoin_order, use_volume_approval};
use crate::observation::members::NodeHealth;
use crate::step::StepResult;

/// Plans the next step of a member or slot, or records what it waits for.
pub(crate) fn plan_member<'s>(plan: &mut PlanBuilder<'s>, member: &MemberContext<'s>) {
    let result = next_step(plan, member);
    finish_step(plan, member, result);
}

/// Handles what may happen in any phase, until the member has one machine that runs.
fn next_step<'s>(plan: &mut PlanBuilder<'s>, member: &MemberContext<'s>) -> StepResult {
    let address = &member.address;
    // A member with an operation cannot be paused. A later one has only demoted its node.
    plan.gate()
        .check_not_paused(address)
        .inspect_err(|_| plan.end(address))?;
    let mut nodes = member
        .observed
        .nodes
        .iter()
        .filter(|_| !member.is_manager());
    if let Some(node) = nodes.find(|node| node.may_vote() && node.state == NodeState::Down) {
        return Err(Condition::PromotedByHand {
            node: node.id.clone(),
        }
        .into());
    }
    forget_lifted_restriction(plan, member)?;
    let operation = plan.operation(address).cloned();
    let operation = operation.as_ref();
    use_volume_approval(plan, member, operation);
    use_rejoin_order(plan, member, operation);
    if let Some(machine) = plan.pending_machine(member) {
        let why = format!("machine {} must be terminated", machine.id);
        return end_machine(
            plan,
            member,
            machine,
            Cause::Decided,
            plan.facts.words(&why, "Docker must stop"),
        );
    }
    if member.observed.live().nth(1).is_some() {
        return remove_surplus(plan, member);
    }
    if operation.is_some_and(|operation| operation.availability.is_some()) {
        give_up_after_failures(plan, address)?;
    }
    let Some(machine) = member.observed.newest() else {
        host::check_address(plan, member)?;
        return replace_machine(plan, member, operation);
    };
    if let Some(HostProblem::Unreachable {
        why,
        has_power,
        is_running,
    }) = plan.facts.inventory.problems.get(&machine.id)
    {
        return match is_running {
            true => host::await_access(plan, member, why),
            false => restart_host(plan, member, why, *has_power),
        };
    }
    let phase = operation.map(|operation| phase_with(operation, machine));
    plan.state_mut().advance(address, phase);
    if start_machine(plan, member, operation, machine)?.is_sent() {
        return Ok(());
    }
    step_in_phase(plan, member, machine, phase.zip(operation))
}

/// The next step of a member whose machine runs with its volume.
fn step_in_phase<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    machine: &'s Machine,
    open: Option<(Phase, &Operation)>,
) -> StepResult {
    use Phase::{Create, Demote, Drain, Evict, Join, Reboot, Rebooted, Surge, Terminate, Undo};
    let operation = open.map(|(_, operation)| operation);
    let is_ready = match (member.node_health(), member.observed.node_of(machine)) {
        (NodeHealth::NotPromoted, Some(node)) => return promote(plan, member, node, machine),
        // Docker delays a demotion while the quorum needs the vote. It would take effect
        // whenever another manager returns, also just before Kit reboots that one (I1).
        (NodeHealth::Ready, Some(node))
            if member.is_manager()
                && is_being_demoted(node)
                && node.is_recorded_as(&member.address)
                && plan.facts.voters.may_demote(Some(&member.address)).is_err() =>
        {
            return promote(plan, member, node, machine);
        }
        (NodeHealth::Unknown, Some(node)) => {
            return Err(Condition::NodeUnknown {
                node: node.id.clone(),
            }
            .into());
        }
        (NodeHealth::Ready, Some(_))
            if !member.is_manager() && plan.facts.inventory.ending.contains(&machine.id) =>
        {
            return replace_ending(plan, member, machine);
        }
        (health, _) => health.is_ready() || health == NodeHealth::NotNeeded,
    };
    if !is_ready && replace_broken(plan, member, operation, machine)?.is_sent() {
        return Ok(());
    }
    match (open, is_ready) {
        (Some((Surge, operation)), _) => reserve_successor(plan, member, operation, machine),
        (Some((Drain, operation)), _)
            if reservation_fits(plan.facts, member, operation, plan.update_revision(member))
                == Some(false) =>
        {
            plan.state_mut().advance(&member.address, Some(Undo));
            undo(plan, member)
        }
        (Some((Drain, _)), _) => update_machine(plan, member, machine),
        (Some((Evict, _)), _) => evict(plan, member),
        // The revision has a removed manager again.
        (Some((Demote | Undo, _)), _) => undo(plan, member),
        (Some((Reboot | Rebooted, _)), false) => continue_reboot(plan, member, machine),
        (Some((Terminate | Create | Join, operation)), false) => {
            wait_for_node(plan, member, operation, machine)
        }
        (None, false) => repair_node(plan, member, machine),
        (Some((Reboot | Rebooted | Terminate | Create | Join, _)) | None, true) => {
            finish_operation(plan, member, operation, machine)
        }
    }
}
