//! The reboot of a machine whose node or server is down. If that does not help, the machine is
//! replaced.
//!
//! An operation records the reboot before it is sent. It counts as done only after the provider has
//! confirmed it.

use std::time::Duration;

use kit_model::{Condition, Machine, Phase, Role};

use crate::builder::PlanBuilder;
use crate::facts::member::MemberContext;
use crate::gate::{Cause, Disruption, Harm};
use crate::life_cycle::start::{grace, start_condition, start_left};
use crate::life_cycle::terminate::terminate;
use crate::life_cycle::undo::give_up_after_failures;
use crate::observation::members::NodeHealth;
use crate::reconcile_state::Reboot;
use crate::reconcile_state::timers::Timer;
use crate::repair::is_from_recovery;
use crate::step::{Refusal, StepResult};

/// Number of reboots without an answer after which a machine is replaced.
const MAX_UNCONFIRMED: u32 = 2;

/// Reboots a machine without an operation, after its node or server was down for the grace period.
pub(super) fn repair_node<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    machine: &Machine,
) -> StepResult {
    if member.node_health() == NodeHealth::Missing {
        // Quorum recovery or an earlier leader has created it, or a new leader lacks its reports.
        if member.group.role == Role::Stateful || !start_left(plan.facts, member, machine).is_zero()
        {
            return Err(start_condition(plan.facts, member, machine).into());
        }
    } else if let left = plan.facts.left(
        Timer::Down,
        member.address.as_str(),
        grace(plan.facts, member, machine),
    ) && !left.is_zero()
    {
        let grace_left = time_to_repair(plan, member, left)?;
        return Err(match member.ensemble_failure(machine) {
            Some(why) => Condition::EnsembleMemberDown {
                why,
                grace_left: Some(grace_left),
            }
            .into(),
            None => Condition::NodeDown { grace_left }.into(),
        });
    }
    reboot_now(plan, member)
}

/// Returns the time until the reboot of a member, if the gate has no other objection. The status
/// shows it as a promise.
pub(super) fn time_to_repair<'s>(
    plan: &PlanBuilder<'s>,
    member: &MemberContext<'s>,
    grace_left: Duration,
) -> StepResult<Duration> {
    let is_known = || {
        plan.facts
            .swarm
            .nodes
            .iter()
            .all(|node| !member.is_manager() || !node.may_vote() || !node.is_unknown())
    };
    match plan
        .gate()
        .admit(Disruption::new(Harm::Reboot, Cause::Down, member))
    {
        Err(Refusal {
            condition: Condition::AfterElection { left },
            ..
        }) if is_known() => Ok(left.max(grace_left)),
        Ok(_)
        | Err(
            Refusal {
                condition: Condition::PromotedByHand { .. },
                ..
            }
            | Refusal {
                condition: Condition::TransferringLeadership,
                ..
            },
        ) => Ok(grace_left),
        Err(refusal) => Err(refusal),
    }
}

pub(super) fn reboot_now<'s>(plan: &mut PlanBuilder<'s>, member: &MemberContext<'s>) -> StepResult {
    let permit = plan
        .gate()
        .admit(Disruption::new(Harm::Reboot, Cause::Down, member))?;
    let what = if member.group.role == Role::Stateful {
        "server"
    } else {
        "node"
    };
    let why = match plan.facts.elapsed(Timer::Down, member.address.as_str()) {
        Some(down_for) => format!("{what} is down for {} s", down_for.as_secs()),
        None => format!("it has no working {what}"),
    };
    plan.reboot(permit, why)
}

/// Continues an operation with a reboot while the node is still down.
pub(super) fn continue_reboot<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    machine: &Machine,
) -> StepResult {
    let facts = plan.facts;
    match facts.reboot(&member.address) {
        (
            Reboot::Unconfirmed {
                sent: MAX_UNCONFIRMED..,
            },
            _,
        ) => {
            facts.check_reboot_settled(&member.address)?;
            replace_after_reboot(
                plan,
                member,
                machine,
                "it is down, and no reboot was confirmed",
            )
        }
        (Reboot::Unsent | Reboot::Unconfirmed { .. }, _) => {
            facts.check_reboot_settled(&member.address)?;
            reboot_now(plan, member)
        }
        // A recovery may have created the machine after the reboot.
        (Reboot::Done, _)
            if is_from_recovery(machine) && !facts.reconcile_state.has_rebooted(machine) =>
        {
            repair_node(plan, member, machine)
        }
        (Reboot::Refused(error), _) => replace_after_reboot(
            plan,
            member,
            machine,
            &format!("it is down, and its reboot was refused: {error}"),
        ),
        (Reboot::Done, elapsed) => {
            // After a stop and a start, the time counts from the start.
            let down_for = facts.elapsed(Timer::Down, member.address.as_str());
            let reboot_timeout = member
                .group
                .at_least_start_timeout(facts.policy.reboot_timeout);
            match facts.timer(
                reboot_timeout,
                down_for.map_or(elapsed, |down| down.min(elapsed)),
            ) {
                Duration::ZERO => {
                    replace_after_reboot(plan, member, machine, "it stayed down after a reboot")
                }
                left => Err(Condition::Rebooting { left }.into()),
            }
        }
    }
}

/// Records the reboots that the provider confirmed, for later leaders.
pub(crate) fn confirm_reboots(plan: &mut PlanBuilder<'_>) {
    for (address, operation) in &plan.facts.state.operations {
        if operation.phase == Phase::Reboot && *plan.facts.reboot(address).0 == Reboot::Done {
            plan.state_mut().advance(address, Some(Phase::Rebooted));
        }
    }
}

/// Replaces a machine that a reboot did not repair.
fn replace_after_reboot<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    machine: &Machine,
    why: &str,
) -> StepResult {
    let permit = plan
        .gate()
        .admit(Disruption::new(Harm::Terminate, Cause::Down, member))?;
    let has_joined = !member.is_manager() && member.observed.node_of(machine).is_some();
    if !has_joined
        && !plan
            .facts
            .reconcile_state
            .was_healthy_with(&member.address, &machine.id)
    {
        plan.state_mut().fail(&member.address, why);
        give_up_after_failures(plan, &member.address)?;
    }
    terminate(plan, permit, why)
}
