//! Hosts that do not answer. Kit did not create them and cannot replace them; it can only run their
//! power command.

use std::time::Duration;

use kit_model::Condition;

use crate::builder::PlanBuilder;
use crate::facts::member::MemberContext;
use crate::gate::{Cause, Disruption, Harm};
use crate::life_cycle::maintenance::check_planned_reboot;
use crate::life_cycle::reboot::time_to_repair;
use crate::reconcile_state::Reboot;
use crate::reconcile_state::timers::Timer;
use crate::step::{Refusal, StepResult};

fn host_restarts(why: &str, is_restarted: bool, left: Duration) -> Condition {
    Condition::HostRestarts {
        why: why.to_owned(),
        is_restarted,
        left,
    }
}

fn host_unreachable(why: &str, because: &str) -> Condition {
    Condition::HostUnreachable {
        why: why.to_owned(),
        because: because.to_owned(),
    }
}

/// Waits for the revision with the address at which a stopped host is listed. Before that, Docker
/// would start as the former node, which advertises the former address.
pub(super) fn check_address(plan: &PlanBuilder<'_>, member: &MemberContext<'_>) -> StepResult {
    let listed = member.observed.dead().and_then(|machine| machine.ip);
    match listed.zip(plan.facts.spec.ip_of(&member.address)) {
        Some((ip, declared)) if plan.facts.inventory.self_reported && ip != declared => {
            Err(Condition::HostReaddressed { ip }.into())
        }
        _ => Ok(()),
    }
}

/// Runs the power command of a host after its node was down for the grace period. `why` is the
/// error of the connection.
pub(super) fn restart_host<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,

    why: &str,
    has_power: bool,
) -> StepResult {
    let (facts, address) = (plan.facts, &member.address);
    let waits = |left| host_restarts(why, false, left);
    let stays = |because: &str| host_unreachable(why, because);
    end_host_operation(plan, member, why)?;
    let down_for = facts
        .elapsed(Timer::Unreachable, address.as_str())
        .unwrap_or_default();
    let grace_left = facts.timer(member.group.grace, down_for);
    let is_unknown = member.observed.nodes.iter().any(|node| node.is_unknown());
    if grace_left.is_zero() && !member.observed.has_only_down_nodes() && !is_unknown {
        return Err(
            stays("the Swarm does not report its node as down, so check its SSH server").into(),
        );
    }
    // One slow login needs no person, and a leader that is cut off reaches no host.
    if !has_power && (member.observed.has_only_down_nodes() || grace_left.is_zero()) {
        return Err(
            stays("Kit cannot create a host: restart it, or replace it in the file").into(),
        );
    }
    if let Err(Refusal {
        condition: Condition::PausedAfterFailures { failures, last },
        ..
    }) = plan.gate().check_failures(address)
    {
        return Err(stays(&format!(
            "{failures} restarts failed ({last}): repair it, or replace it in the file"
        ))
        .into());
    }
    if let Some(node) = member
        .observed
        .nodes
        .first()
        .filter(|_| !member.observed.has_only_down_nodes())
    {
        return Err(Condition::NodeStillReady {
            node: node.id.clone(),
        }
        .into());
    }
    if !grace_left.is_zero() {
        return Err(waits(time_to_repair(plan, member, grace_left)?).into());
    }
    if facts.state.operations.contains_key(address) {
        // The end of the former operation is committed first, so that its reboot does not count
        // for the next one.
        return Err(waits(Duration::ZERO).into());
    }
    let permit = plan
        .gate()
        .admit(Disruption::new(Harm::Reboot, Cause::Down, member))
        .inspect_err(|_| plan.wait(Some(address), waits(Duration::ZERO)))?;
    let why = format!("host does not answer for {} s", down_for.as_secs());
    plan.reboot(permit, why)
        .inspect_err(|_| plan.state_mut().cancel(address))
}

/// Waits for an operator to set up a host that runs, and refuses Kit with the error `why`.
pub(super) fn await_access<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    why: &str,
) -> StepResult {
    match end_host_operation(plan, member, why) {
        Ok(())
        | Err(Refusal {
            condition: Condition::HostUnreachable { .. },
            ..
        }) => Err(Condition::HostRefuses {
            why: why.to_owned(),
        }
        .into()),
        waits => waits,
    }
}

/// Ends the open operation of a host that does not answer, unless it must still wait.
fn end_host_operation<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    why: &str,
) -> StepResult {
    let (facts, address) = (plan.facts, &member.address);
    let Some(operation) = plan.operation(address).cloned() else {
        return Ok(());
    };
    check_planned_reboot(plan, member, &operation)?;
    let stays = |because: &str| host_unreachable(why, because);

    let boot_timeout = member
        .group
        .at_least_start_timeout(facts.policy.host_boot_timeout);
    let failure = match facts.reboot(address) {
        _ if !operation.reboots()
            && !facts
                .operation_left(address, facts.policy.start_timeout(member.group))
                .is_zero() =>
        {
            return Err(stays("Kit continues its work on the host when it answers").into());
        }
        (Reboot::Done, since) if since < boot_timeout => {
            return Err(host_restarts(why, true, facts.timer(boot_timeout, since)).into());
        }
        (Reboot::Done, _) => Some("no answer after a restart"),
        (Reboot::Refused(error), _) => Some(error.as_str()),
        (Reboot::Unconfirmed { .. }, _) => {
            facts.check_reboot_settled(address)?;
            Some("its power command did not report a result")
        }
        (Reboot::Unsent, _) => None,
    };
    // Other members must not wait for it. A drained node keeps its operation, which
    // restores its availability.
    if operation.availability.is_some() {
        return Err(stays("restart it, or remove it from the file").into());
    }
    if let Some(failure) = failure {
        plan.state_mut().fail(address, failure);
    }
    plan.end(address);
    Ok(())
}
