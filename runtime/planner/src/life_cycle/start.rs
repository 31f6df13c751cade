//! Machines that start: how long they may need, and what they report in that time.

use std::time::Duration;

use kit_graph::format_duration;
use kit_model::{BootReport, BootStage, Condition, HostProblem, Kitc, Machine, RevisionId, Role};

use crate::facts::Facts;
use crate::facts::member::MemberContext;
use crate::reconcile_state::timers::Timer;
use crate::repair::is_from_recovery;
use crate::step::StepResult;

/// Time that a machine has after its admission, also beyond `start_timeout`. Docker gives up a join
/// after 20 s.
const JOIN_TIME: Duration = Duration::from_secs(30);

/// Returns the time that a new machine has left to start and join.
pub(super) fn start_left<'s>(
    facts: &'s Facts<'s>,
    member: &MemberContext<'s>,
    machine: &Machine,
) -> Duration {
    let (id, limit) = (
        machine.id.as_str(),
        facts.policy.start_timeout(member.group),
    );
    match (
        facts.left(Timer::Joining, id, limit),
        facts.elapsed(Timer::Admitted, id),
    ) {
        (Duration::ZERO, Some(elapsed)) => facts.timer(JOIN_TIME, elapsed),
        (left, _) => left,
    }
}

/// Returns the condition of a running machine whose node is not ready yet.
pub(super) fn start_condition<'s>(
    facts: &'s Facts<'s>,
    member: &MemberContext<'s>,
    machine: &Machine,
) -> Condition {
    if member.group.role == Role::Stateful {
        let why = member
            .ensemble_failure(machine)
            .unwrap_or_else(|| "its machine has not reported yet".to_owned());
        Condition::EnsembleMemberDown {
            why,
            grace_left: None,
        }
    } else if let Some(why) = boot_error(facts, member, machine) {
        Condition::BootFailed {
            why: why.to_owned(),
        }
    } else if let Some(&work) = facts.inventory.busy.get(&machine.id) {
        Condition::HostBusy { work }
    } else if boot_stage(facts, member, machine) == Some(&BootStage::Packages) {
        Condition::InstallingPackages
    } else if is_in_setup(facts, member, machine) {
        Condition::SetupRunning {
            left: start_left(facts, member, machine),
        }
    } else {
        Condition::Joining {
            machine: machine.id.clone(),
        }
    }
}

/// Returns the error of a running machine whose node has not joined in time.
pub(super) fn why_not_joined<'s>(
    facts: &'s Facts<'s>,
    member: &MemberContext<'s>,
    machine: &Machine,
) -> String {
    match boot_error(facts, member, machine) {
        Some(why) => why.to_owned(),
        None if is_in_setup(facts, member, machine) => start_timed_out(facts, member, "not set up"),
        None if member.group.role == Role::Worker
            && member.has_volume()
            && member.observed.nodes.is_empty() =>
        {
            format!(
                "not joined within `start_timeout`; if its volume is from a removed node, run `{}`",
                Kitc::Rejoin((&member.address).into())
            )
        }
        None if member.observed.node_of(machine).is_some() => {
            start_timed_out(facts, member, "not ready")
        }
        None => start_timed_out(facts, member, "not joined"),
    }
}

/// Returns the error of a start that took too long. It is short for a slot, of whose error the
/// cluster state keeps only 40 characters.
pub(super) fn start_timed_out<'s>(
    facts: &'s Facts<'s>,
    member: &MemberContext<'s>,
    state: &str,
) -> String {
    let limit = format_duration(facts.policy.start_timeout(member.group));
    match member.member {
        Some(_) => {
            format!(
                "{state} after {limit}; to allow more time, set `start_timeout` in group {}",
                member.group.name
            )
        }
        None => format!("{state} after {limit} (`start_timeout`)"),
    }
}

/// Waits until the group's `health` script has passed on a new machine of `revision`. Returns
/// the failure once the time is over, or at once if its Docker has another version than declared.
pub(super) fn health_failure<'s>(
    facts: &'s Facts<'s>,
    member: &MemberContext<'s>,
    machine: &Machine,
    revision: &RevisionId,
) -> StepResult<Option<String>> {
    // Only a machine that was created with a script asks for it.
    let created_with = facts
        .specs
        .get(revision)
        .and_then(|spec| spec.groups.get(&member.group.name));
    // A source that has dropped the version must not stop patches and reboots.
    let former = facts
        .last_good(&member.group.name)
        .and_then(|it| it.content_of(&member.address));
    if let Some(declared) = created_with.and_then(|group| group.docker_version.as_deref())
        && let Some(found) = member
            .observed
            .node_of(machine)
            .and_then(|it| it.engine_version)
        && !found.is_in(declared)
        && former != Some(&machine.ownership.content)
    {
        return Ok(Some(format!(
            "it runs Docker {found} instead of {declared}"
        )));
    }
    // That needs a join ticket, which a recovery and the operator's process cannot give.
    let has_ticket =
        !(is_from_recovery(machine) || (member.is_manager() && member.group.count == 1));
    if member.group.health.is_none()
        || created_with.is_none_or(|group| group.health.is_none())
        || !has_ticket
    {
        return Ok(None);
    }
    let why = match facts.reconcile_state.boot_report(&member.address) {
        Some(BootReport::Health(generation, failure))
            if *generation == machine.ownership.generation =>
        {
            failure.clone()
        }
        _ => Some("the script `health` has not reported a result".to_owned()),
    };
    match (
        why,
        facts.healthy_left(&member.address, member.group.service_timeout),
    ) {
        (Some(why), left) if !left.is_zero() => Err(Condition::HealthCheck { why, left }.into()),
        (failure, _) => Ok(failure),
    }
}

/// Returns the [`health_failure`] that stops the committed update. None for a machine that this
/// update replaces anyway, because a later commit may have corrected the cause.
pub(super) fn uncorrected_health_failure<'s>(
    facts: &'s Facts<'s>,
    member: &MemberContext<'s>,
    machine: &Machine,
    revision: &RevisionId,
) -> StepResult<Option<String>> {
    let is_kept = facts.spec.content_of(&member.address) == Some(&machine.ownership.content);
    let failure = health_failure(facts, member, machine, revision)?;
    Ok(failure.filter(|_| is_kept || *revision == facts.state.revision))
}

/// Returns the time that the node of a running machine may be down. A machine of a quorum
/// recovery has the node of the lost one, which is down while the machine starts.
pub(super) fn grace<'s>(
    facts: &'s Facts<'s>,
    member: &MemberContext<'s>,
    machine: &Machine,
) -> Duration {
    let may_be_starting = member.is_manager()
        && member.group.start_timeout.is_some()
        && !facts
            .reconcile_state
            .was_healthy_with(&member.address, &machine.id)
        && is_from_recovery(machine);
    if may_be_starting {
        member.group.at_least_start_timeout(member.group.grace)
    } else {
        member.group.grace
    }
}

/// True if the machine reports that its `setup` script or a package manager is running.
pub(super) fn is_in_setup<'s>(
    facts: &'s Facts<'s>,
    member: &MemberContext<'s>,
    machine: &Machine,
) -> bool {
    matches!(
        boot_stage(facts, member, machine),
        Some(BootStage::Setup | BootStage::Packages)
    )
}

fn boot_stage<'s>(
    facts: &'s Facts<'s>,
    member: &MemberContext<'s>,
    machine: &Machine,
) -> Option<&'s BootStage> {
    match facts.reconcile_state.boot_report(&member.address)? {
        BootReport::Stage(generation, stage) if *generation == machine.ownership.generation => {
            Some(stage)
        }
        _ => None,
    }
}

/// Returns the error of the machine's last boot. A host tells it over SSH, and another machine
/// reports it.
fn boot_error<'s>(
    facts: &'s Facts<'s>,
    member: &MemberContext<'s>,
    machine: &Machine,
) -> Option<&'s str> {
    match (
        facts.inventory.problems.get(&machine.id),
        boot_stage(facts, member, machine),
    ) {
        (Some(HostProblem::BootFailed(why)), _) | (_, Some(BootStage::Failed(why))) => Some(why),
        _ => None,
    }
}
