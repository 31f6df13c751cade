//! Volume of a member. It is created once, detached only from terminated machines, and replaced
//! only with an operator's approval.

use std::sync::Arc;

use kit_model::{
    Action, Approval, BootReport, Condition, EnsembleStage, Machine, Node, Operation,
    OperationKind, Role, Token, Volume, VolumeSource, VolumeSpec,
};

use crate::builder::PlanBuilder;
use crate::facts::Facts;
use crate::facts::member::MemberContext;
use crate::gate::Cause;
use crate::life_cycle::create::count_failure;
use crate::life_cycle::demote::demote_lost;
use crate::life_cycle::ensemble::{former_volume, join_ensemble, keep_ensemble_data};
use crate::life_cycle::hold::check_space_for_hold;
use crate::life_cycle::join::remove_gone_node;
use crate::life_cycle::terminate::replace;
use crate::observation::members::NodeHealth;
use crate::repair::{self, with_boot};
use crate::step::{Progress, StepResult, outcome_unknown};

/// Prepares the volume for a new machine. Done once it is free.
pub(super) fn prepare_volume<'s>(
    plan: &mut PlanBuilder<'s>,
    context: &MemberContext<'s>,
    operation: &Operation,
) -> StepResult<Progress> {
    let facts = plan.facts;
    let address = &context.address;
    let mut restore = plan.restore_order(address);
    if restore
        .as_ref()
        .is_some_and(|(_, after)| operation.generation < *after)
    {
        let left = facts.creation_left(&context.address);
        let has_volume = context.observed.volume().is_some();
        if left.is_zero() || (operation.request_hash.is_none() && has_volume) {
            // With the generation of this operation, a new volume would look like one from
            // before the order.
            return plan
                .restart(address, operation.kind, &operation.revision)
                .map(Progress::sent);
        }
        if !has_volume {
            return Err(outcome_unknown("create volume", left).into());
        }
        // It may have created a machine already, which gets the former volume. The order
        // follows.
        restore = None;
    }
    // The data of a member that left its ensemble is of no use when it joins again.
    let joined = plan
        .ensemble_member(context)
        .filter(|member| member.stage == EnsembleStage::Joining);
    let is_replaced =
        restore.is_some() || plan.is_approved(&Approval::ReplaceVolume(address.clone()));
    let Some(volume) = context.observed.volume() else {
        facts.check_absence(facts.reconcile_state.volume_absence(address))?;
        if has_lost_volume(plan, context) {
            if !is_replaced {
                let is_started = plan.next_state.operations.contains_key(address);
                if is_started && operation.request_hash.is_none() && !operation.stops_machine() {
                    // Other members do not wait until an operator decides.
                    plan.end(address);
                }
                return Err(context.volume_deleted().into());
            }
            if remove_nodes(plan, context)?.is_sent() {
                return Ok(Progress::Sent);
            }
            if restore.is_none() {
                join_ensemble(plan, context, operation.generation);
            }
        }
        create_volume(plan, context, operation)?;
        return Ok(Progress::Sent);
    };
    let is_former = match (&restore, joined) {
        (Some((source, after)), _) => !source.is_restored(volume, *after),
        (None, Some(member)) => volume.ownership.generation < member.since,
        (None, None) => is_replaced && volume.ownership.generation < operation.generation,
    };
    if is_former && !is_replaced {
        return Err(former_volume(volume).into());
    }
    let is_new_node = is_former || plan.is_approved(&Approval::Rejoin(address.clone()));
    if (is_new_node && remove_nodes(plan, context)?.is_sent())
        || free_volume(plan, context, volume)?.is_sent()
    {
        return Ok(Progress::Sent);
    }
    if is_former {
        plan.add_step(
            address,
            Action::RetireVolume {
                volume: volume.id.clone(),
            },
            if restore.is_some() {
                "an operator restores another one"
            } else {
                facts.words(
                    "replacing the volume was approved",
                    "joining as a new node was approved",
                )
            },
        )?;
    } else if restore.is_some() {
        plan.state_mut().end_order(address);
        keep_ensemble_data(plan, context);
    } else if is_replaced {
        // An approval to rejoin stays: the volume may be from a snapshot that the operator gave
        // up.
        plan.state_mut()
            .approvals
            .remove(&Approval::ReplaceVolume(address.clone()));
    }
    Ok(if is_former {
        Progress::Sent
    } else {
        Progress::Done
    })
}

/// Withdraws the approval to replace a volume once the operation has created the new one, so
/// that it never retires that one, too. Only if a machine refuses the new volume, an approval
/// can be meant for it.
pub(super) fn use_volume_approval<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: Option<&Operation>,
) {
    let Some((operation, volume)) = operation.zip(member.observed.volume()) else {
        return;
    };
    let is_refused = matches!(
        plan.facts.reconcile_state.boot_report(&member.address),
        Some(BootReport::Refused(_))
    );
    if volume.ownership.generation >= operation.generation && !is_refused {
        plan.state_mut()
            .approvals
            .remove(&Approval::ReplaceVolume(member.address.clone()));
    }
}

/// Detaches a volume from a terminated machine. Done once it is free.
pub(super) fn free_volume<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    volume: &Volume,
) -> StepResult<Progress> {
    let Some((action, why)) = repair::volume_step(volume, None, plan.facts.inventory)? else {
        return Ok(Progress::Done);
    };
    plan.start_repair(&member.address)?;
    plan.add_step(&member.address, action, why)?;
    Ok(Progress::Sent)
}

fn create_volume<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: &Operation,
) -> StepResult {
    let facts = plan.facts;
    let Some(wanted) = facts
        .specs
        .get(facts.revision_of(&member.address))
        .and_then(|spec| spec.volume(&member.address))
    else {
        return Ok(());
    };
    if operation.request_hash.is_some() {
        // The volume existed when the machine was requested, so the token of this generation
        // may be used.
        facts.check_creation_is_known(&member.address, operation.generation)?;
        return count_failure(
            plan,
            member,
            operation,
            "its volume was deleted before it was ready",
        );
    }
    add_volume_step(plan, member, &wanted, operation)
}

/// Requests a missing volume: the retired one if an operator wants it back, or else a new one.
pub(super) fn add_volume_step<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    wanted: &VolumeSpec<'_>,
    operation: &Operation,
) -> StepResult {
    let facts = plan.facts;
    check_space_for_hold(plan, member)?;
    let is_own = wanted.address == member.address;
    let (noun, why) = if is_own {
        (
            "volume",
            facts.words("none exists", "it is new in the cluster"),
        )
    } else {
        ("data volume", "it has no data volume")
    };
    let token = Token::of_volume(&facts.state.uid, &wanted.address, operation.generation);
    let retries = &facts.reconcile_state.retries;
    if retries.is_lost(&member.address, &token, facts.inventory.at) {
        let why = format!("the provider does not list the new {noun}");
        return count_failure(plan, member, operation, &why);
    }
    let restore = plan.restore_order(&wanted.address);
    if is_own && restore.is_some() {
        // Its Swarm state is as old as its data: a manager with an old Raft log could break the
        // promises of the quorum.
        plan.state_mut()
            .approvals
            .insert(Approval::Rejoin(member.address.clone()));
    }
    let snapshot = match restore {
        Some((VolumeSource::Retired(volume), _)) => {
            let action = Action::ReturnVolume { volume };
            return plan.add_step(&member.address, action, "an operator wants it back");
        }
        Some((VolumeSource::Snapshot(snapshot), _)) => Some(snapshot),
        None => None,
    };
    let action = Action::CreateVolume {
        address: wanted.address.clone(),
        generation: operation.generation,
        properties: Arc::new(wanted.properties.clone()),
        machine: Arc::clone(&wanted.member.machine),
        ip: wanted.member.ip,
        snapshot,
        token,
    };
    plan.add_step(&member.address, action, why)
}

/// True if a member without a volume had one with state: the Swarm, the provider or the cluster
/// state remembers it.
fn has_lost_volume<'s>(plan: &PlanBuilder<'s>, context: &MemberContext<'s>) -> bool {
    if let Some(member) = plan.ensemble_member(context) {
        return member.stage == EnsembleStage::Joined;
    }
    !context.observed.nodes.is_empty()
        || plan.is_approved(&Approval::Rejoin(context.address.clone()))
        || (!context.is_manager()
            && (!context.observed.machines.is_empty() || had_volume(plan.facts, context)))
}

/// True if the member was healthy with a volume in the last good revision of its group.
pub(super) fn had_volume<'s>(facts: &'s Facts<'s>, member: &MemberContext<'s>) -> bool {
    facts
        .last_good(&member.group.name)
        .is_some_and(|spec| spec.has_volume(&member.address))
}

/// Removes the nodes of a member that lost its state, after the demotion of managers. Done
/// once none is left.
fn remove_nodes<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
) -> StepResult<Progress> {
    let nodes = &member.observed.nodes;
    if let Some(voter) = nodes.iter().find(|node| node.manager.is_some()) {
        demote_lost(plan, member, voter)?;
        return Ok(Progress::Sent);
    }
    let Some(first) = nodes.first() else {
        // A manager that a person demoted before Kit had recorded it counts as the member's
        // node only once it is down.
        let unrecorded = plan.facts.swarm.nodes_of(&member.address).next();
        return unrecorded.map_or(Ok(Progress::Done), |node| {
            Err(Condition::NodeStillReady {
                node: node.id.clone(),
            }
            .into())
        });
    };
    let gone: Option<&&Node> = nodes.iter().find(|node| member.observed.is_gone(node));
    let node = gone.ok_or_else(|| Condition::NodeUnknown {
        node: first.id.clone(),
    })?;
    remove_gone_node(plan, &member.address, node).map(Progress::sent)
}

/// Creates the missing volume of a running machine.
pub(super) fn replace_missing_volume<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
) -> StepResult {
    plan.facts
        .check_absence(plan.facts.reconcile_state.volume_absence(&member.address))?;
    if has_lost_volume(plan, member) {
        return replace_lost_state(plan, member, member.volume_deleted());
    }
    plan.start_repair(&member.address)?;
    let operation = plan.operation(&member.address).cloned();
    operation.map_or(Ok(()), |operation| create_volume(plan, member, &operation))
}

/// Replaces a member that lost its Swarm state by a new node, after an operator approved
/// `loss`.
pub(super) fn replace_lost_state<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    loss: Condition,
) -> StepResult {
    let address = &member.address;
    let may_rejoin = matches!(
        loss,
        Condition::NewNode {
            keeps_disk: true,
            ..
        }
    );
    let is_approved = (may_rejoin && plan.is_approved(&Approval::Rejoin(address.clone())))
        || plan.gets_other_volume(address);
    if !is_approved {
        return Err(loss.into());
    }
    replace(
        plan,
        member,
        Cause::Broken,
        OperationKind::Repair,
        "replacing it was approved",
    )
}

/// True if a new machine must discard the Swarm state on its volume. Only the cluster state
/// orders that: an operator approved it, or Kit itself removed the member's node. A missing
/// node is no order.
pub(super) fn joins_as_new_node<'s>(plan: &PlanBuilder<'s>, member: &MemberContext<'s>) -> bool {
    member.has_volume()
        && matches!(member.group.role, Role::Manager | Role::Worker)
        && member.observed.nodes.is_empty()
        && plan.is_approved(&Approval::Rejoin(member.address.clone()))
}

/// Withdraws the order to discard the Swarm state once `operation` has a new node. The order
/// was for the former node.
pub(crate) fn use_rejoin_order<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: Option<&Operation>,
) {
    // An order for a machine that has lost the new node, too, is a later one.
    let report = plan.facts.reconcile_state.boot_report(&member.address);
    if matches!(report, Some(BootReport::NewNode(_))) && member.node_health() == NodeHealth::Down {
        return;
    }
    let has_node = |operation: &&Operation| {
        member
            .observed
            .nodes
            .iter()
            .any(|node| node.generation == Some(operation.generation))
    };
    if operation
        .filter(has_node)
        .is_some_and(|operation| requests_new_node(plan, member, operation))
    {
        plan.state_mut()
            .approvals
            .remove(&Approval::Rejoin(member.address.clone()));
    }
}

/// True if `operation` created `machine` with the order to discard the Swarm state on its
/// volume.
pub(super) fn is_rejoining<'s>(
    plan: &PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: Option<&Operation>,
    machine: &Machine,
) -> bool {
    operation.is_some_and(|operation| {
        operation.generation == machine.ownership.generation
            && requests_new_node(plan, member, operation)
    })
}

/// True if the recorded request of `operation` has the order to discard the Swarm state, and
/// that order is still open.
fn requests_new_node<'s>(
    plan: &PlanBuilder<'s>,
    member: &MemberContext<'s>,
    operation: &Operation,
) -> bool {
    if !plan.is_approved(&Approval::Rejoin(member.address.clone())) {
        return false;
    }
    let request = plan
        .facts
        .request(&operation.revision, &member.address, operation.generation);
    let hash = request.map(|request| with_boot(request, |boot| boot.new_node = true).hash);
    hash == operation.request_hash
}
