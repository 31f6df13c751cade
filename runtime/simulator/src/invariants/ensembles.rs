//! Ensembles and their volumes: I23, I28.

use kit_model::{Action, Address, OwnershipTags};

use super::{CheckInput, CheckResult, breach};

/// A volume with data is retired only if the operator gave up this very volume.
pub(super) fn i23(input: &CheckInput<'_>) -> CheckResult {
    let Some((_, Action::RetireVolume { volume })) = input.request() else {
        return Ok(());
    };
    let history = input.history;
    let is_released = |tags: &OwnershipTags| {
        let origin = (tags.address.clone(), tags.generation);
        history.released_volumes.contains(volume) || history.released_generations.contains(&origin)
    };
    match input.cloud.volume(volume) {
        Some(found) if found.disk.formatted && !is_released(&found.ownership) => Err(breach!(
            "{volume} of {} is retired, but no operator ordered that",
            found.ownership.address
        )),
        _ => Ok(()),
    }
}

/// A member may only be stopped if the others have a majority, as far as the leader knew.
pub(super) fn i28(input: &CheckInput<'_>) -> CheckResult {
    let Some((
        sent,
        action @ (Action::TerminateMachine { machine } | Action::RebootMachine { machine }),
    )) = input.request()
    else {
        return Ok(());
    };
    let Some(address) = input.member_of(machine) else {
        return Ok(());
    };
    let Some((members, others)) = input.cloud.ensemble_of(address) else {
        return Ok(());
    };
    let group = input.planned_spec().and_then(|spec| spec.group_of(address));
    let is_pair = members == 2 && group.is_some_and(|group| group.count == 2);
    if members == 1 || is_pair || others > members / 2 {
        return Ok(());
    }
    let Some(swarm) = input
        .history
        .lease_write(sent)
        .and_then(|write| write.view.swarm.as_ref())
    else {
        return Ok(());
    };
    let is_ending = |other: &Address| {
        input
            .history
            .operation(other)
            .is_some_and(|operation| !operation.pending_termination.is_empty())
    };
    let counts =
        |other: &Address| other.group() == address.group() && other != address && !is_ending(other);
    let seen = swarm
        .ensembles
        .iter()
        .filter(|(other, report)| counts(other) && report.failure.is_none())
        .count();
    if seen > members / 2 {
        return Ok(());
    }
    Err(breach!(
        "{} for {address} leaves {others} of {members} members of its ensemble",
        action.verb()
    ))
}
