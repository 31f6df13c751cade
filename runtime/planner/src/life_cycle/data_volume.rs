//! Second volume of a worker, with its own address: `database.db/data`. It has no Swarm state, so
//! the node stays the same if it is replaced.

use std::time::Duration;

use kit_model::{Action, Approval, Condition, Machine, Operation, VolumeSpec};

use crate::builder::PlanBuilder;
use crate::facts::Facts;
use crate::facts::member::MemberContext;
use crate::life_cycle::volume::{add_volume_step, free_volume};
use crate::repair;
use crate::step::{Progress, StepResult, outcome_unknown};

/// Prepares the data volume for a new machine. Done once it is free.
pub(super) fn prepare_data_volume<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    wanted: &VolumeSpec<'_>,
    operation: &Operation,
) -> StepResult<Progress> {
    let address = &wanted.address;
    let Some(volume) = plan.facts.observed.member(address).volume() else {
        return create_data_volume(plan, member, wanted, operation).map(Progress::sent);
    };
    if free_volume(plan, member, volume)?.is_sent() {
        return Ok(Progress::Sent);
    }
    let approval = Approval::ReplaceVolume(address.clone());
    let is_former = match plan.restore_order(address) {
        // A machine may exist that expects this volume.
        _ if operation.request_hash.is_some() => return Ok(Progress::Done),
        Some((source, after)) => !source.is_restored(volume, after),
        None if plan.is_approved(&approval) => volume.ownership.generation < operation.generation,
        None => return Ok(Progress::Done),
    };
    if is_former {
        plan.add_step(
            &member.address,
            Action::RetireVolume {
                volume: volume.id.clone(),
            },
            "an operator replaces it",
        )?;
        return Ok(Progress::Sent);
    }
    plan.state_mut().end_order(address);
    plan.state_mut().approvals.remove(&approval);
    Ok(Progress::Done)
}

/// Creates the first data volume of a member. Another one needs an operator's approval or a
/// snapshot.
fn create_data_volume<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    wanted: &VolumeSpec<'_>,
    operation: &Operation,
) -> StepResult {
    let facts = plan.facts;
    let address = &wanted.address;
    let restore = plan.restore_order(address);
    // Also after Kit retired the former one: an earlier leader may have created its successor.
    facts.check_absence(facts.reconcile_state.volume_absence(address))?;
    if !plan.gets_other_volume(address) && had_data_volume(facts, member, wanted) {
        plan.wait(
            Some(address),
            Condition::VolumeDeleted {
                has_snapshots: wanted.snapshots.is_some(),
            },
        );
        return Err(Condition::DependsOn {
            address: address.clone(),
        }
        .into());
    }
    if operation.request_hash.is_some()
        || restore
            .as_ref()
            .is_some_and(|(_, after)| operation.generation < *after)
    {
        // The tokens of this generation belong to the former volume.
        return match facts.creation_left(&member.address) {
            Duration::ZERO => plan.restart(&member.address, operation.kind, &operation.revision),
            left => Err(outcome_unknown("create volume", left).into()),
        };
    }
    add_volume_step(plan, member, wanted, operation)
}

/// True if a former machine of the member had a data volume.
fn had_data_volume<'s>(
    facts: &'s Facts<'s>,
    member: &MemberContext<'s>,
    wanted: &VolumeSpec<'_>,
) -> bool {
    let last_good = facts.last_good(&member.group.name);
    member
        .observed
        .machines
        .iter()
        .any(|machine| machine.ownership.content == wanted.member.content)
        || last_good.map_or(!member.observed.nodes.is_empty(), |spec| {
            spec.volume(&wanted.address).is_some()
        })
}

/// Attaches the data volume to a running machine that was created with one.
pub(super) fn attach_data_volume<'s>(
    plan: &mut PlanBuilder<'s>,
    context: &MemberContext<'s>,
    machine: &Machine,
) -> StepResult<Progress> {
    let facts = plan.facts;
    let revision = facts
        .state
        .operations
        .get(&context.address)
        .map_or(&facts.spec.revision, |operation| &operation.revision);
    let member = facts
        .specs
        .get(revision)
        .and_then(|spec| spec.members.get(&context.address));
    let member = member.filter(|member| member.content == machine.ownership.content);
    let Some(wanted) = member.and_then(|member| member.data_volume()) else {
        return Ok(Progress::Done);
    };
    // Without it, the machine does not start Docker and is replaced.
    let Some(volume) = facts.observed.member(&wanted.address).volume() else {
        return Ok(Progress::Done);
    };
    let Some((action, why)) = repair::volume_step(volume, Some(machine), facts.inventory)? else {
        return Ok(Progress::Done);
    };
    plan.start_repair(&context.address)?;
    plan.add_step(&wanted.address, action, why)
        .map(Progress::sent)
}
