//! Changes of the voters: phase `Demote`, promotions, and the record that quorum recovery reads.

use kit_model::{
    Action, Address, Condition, Machine, Node, NodeId, NodeRole, OperationKind, Phase, Reachability,
};

use crate::builder::PlanBuilder;
use crate::facts::member::MemberContext;
use crate::gate::{Cause, Disruption, Harm, Permit};
use crate::life_cycle::undo::undo;
use crate::life_cycle::wave::check_wave_is_final;
use crate::reconcile_state::timers::Timer;
use crate::step::{Progress, Refusal, StepResult, wait_until};

/// Records the managers with a vote, and ends the turn of one without an operation.
pub(crate) fn record_voters(plan: &mut PlanBuilder<'_>) {
    let (facts, state) = (plan.facts, &*plan.next_state);
    // A node that was just promoted may still join the voters before its demotion arrives.
    let awaits_demotion = |node: &Node| {
        let operation = node.address.as_ref().and_then(|own| state.intent(own));
        node.may_vote() && operation.is_some_and(|it| it.phase == Phase::Demote)
    };
    let nodes = facts.swarm.nodes.iter();
    let voters = nodes.filter(|node| node.manager.is_some() || awaits_demotion(node));
    let voters = Vec::from_iter(voters.map(|node| node.address.as_ref()));
    let has_turn = state
        .voters
        .turn
        .as_ref()
        .is_some_and(|address| state.operations.contains_key(address));
    let record = &mut plan.state_mut().voters;
    record.turn.take_if(|_| !has_turn);
    // A voter that the listing does not identify may be any of them.
    record.members.retain(|member| {
        voters
            .iter()
            .any(|voter| voter.is_none_or(|voter| voter == member))
    });
    record.members.extend(
        voters
            .into_iter()
            .flatten()
            .filter(|address| facts.is_manager(address))
            .cloned(),
    );
}

/// Asks the gate for the demotion of `node`, unless Docker has accepted that already.
fn admit_demotion<'m, 's>(
    plan: &PlanBuilder<'s>,
    member: &'m MemberContext<'s>,
    node: &'s Node,
    cause: Cause,
) -> StepResult<Permit<'m, 's>> {
    if node.role == NodeRole::Worker {
        return Err(Condition::Demoting {
            node: node.id.clone(),
        }
        .into());
    }
    if node.is_unknown() {
        return Err(Condition::NodeUnknown {
            node: node.id.clone(),
        }
        .into());
    }
    plan.gate()
        .admit(Disruption::new(Harm::Demote, cause, member).of_node(node))
}

/// Demotes a manager that the revision removes. The leader demotes itself, too.
pub(crate) fn demote_removed<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    voter: &'s Node,
) -> StepResult {
    let (facts, address) = (plan.facts, &member.address);
    if mark_formed(plan, member, voter)?.is_sent() {
        return Ok(());
    }

    if voter.is_healthy_voter() {
        // A late reboot would meet a node that has given up its Raft state, and not yet its certificate.
        facts.check_reboot_settled(address)?;
    }
    let permit = admit_demotion(plan, member, voter, Cause::Removal)?;
    plan.start(address, OperationKind::Remove, &facts.spec.revision, 0)?;
    let operation = plan.state_mut().operation(address)?;
    if operation.kind == OperationKind::Create {
        // If it is added again, it must be stable before the next disruption, unlike a new one (I2).
        operation.kind = OperationKind::Remove;
    }
    operation.phase = Phase::Demote;
    if !voter.is_recorded_as(address) {
        // The member may be added again before its node is removed, and only recorded nodes are
        // promoted.
        return plan.record_node(address, voter);
    }
    if voter.is_healthy_voter() {
        // Each standby reads the phase first, in case that the leader fails right after the request.
        let left = facts.left(
            Timer::Demotion,
            address.as_str(),
            2 * facts.policy.standby_every,
        );
        wait_until(left, |_| Condition::Demoting {
            node: voter.id.clone(),
        })?;
    }
    plan.demote(permit, "no longer wanted")
}

/// Demotes a worker that a person has promoted. Returns the condition to wait for.
pub(super) fn demote_worker(plan: &mut PlanBuilder<'_>, id: &NodeId) -> StepResult<Condition> {
    if let Some(node) = plan.facts.swarm.node(id)
        && let Some(address) = node
            .address
            .as_ref()
            .filter(|address| !plan.has_step(address))
    {
        let worker = plan.facts.member(address);
        let permit = admit_demotion(plan, &worker, node, Cause::Broken)?;
        check_wave_is_final(plan.facts, address)?;
        plan.demote(
            permit,
            "it was promoted by hand, but is a worker in the file",
        )?;
    }
    Ok(Condition::Demoting { node: id.clone() })
}

/// Demotes the entry of a manager that has lost its state.
pub(super) fn demote_lost<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    node: &'s Node,
) -> StepResult {
    let permit = admit_demotion(plan, member, node, Cause::Broken)?;
    plan.demote(
        permit,
        format!(
            "node {} lost its state and still counts as a voter",
            node.id
        ),
    )
}

/// Demotes a manager entry at an address where another manager answers.
pub(crate) fn demote_stale_voter<'s>(
    plan: &mut PlanBuilder<'s>,
    address: &Address,
    node: &'s Node,
) -> StepResult {
    let member = plan.facts.member(address);
    // Until one of them stops answering, the stale one cannot be told from the new one.
    let is_down =
        !node.is_ready() && !node.is_unknown() && !node.manager.is_some_and(|status| status.leader);
    let Some(successor) = member
        .observed
        .nodes
        .iter()
        .find(|other| is_down && other.is_healthy_voter())
    else {
        return Ok(plan.facts.voters.check_stale()?);
    };
    let permit = admit_demotion(plan, &member, node, Cause::Broken)?;
    if !successor.is_recorded_as(address) {
        // A person has joined it. Only a recorded node gets its vote back after a demotion.
        plan.start_repair(address)?;
        return plan.record_node(address, successor);
    }
    plan.demote(
        permit,
        format!(
            "node {} was replaced at {address} and still counts as a voter",
            node.id
        ),
    )
}

/// Promotes the node of a manager. The entry that it replaces is demoted first.
pub(super) fn promote<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    node: &'s Node,
    machine: &Machine,
) -> StepResult {
    let address = &member.address;
    let mut others = member.observed.nodes.iter();
    if let Some(former) = others.find(|other| other.manager.is_some() && !other.is_ready()) {
        return demote_lost(plan, member, former);
    }
    // A task that needs a worker may have moved here. The quorum must not depend on the list of tasks.
    match plan
        .gate()
        .admit(Disruption::new(Harm::Settings, Cause::Update, member).of_node(node))
    {
        Ok(_)
        | Err(Refusal {
            condition: Condition::TasksUnknown { why: Some(_) },
            ..
        }) => {}
        Err(refusal) if refusal.gives_way() => return undo(plan, member).and(Err(refusal)),
        Err(refusal) => return Err(refusal),
    }
    plan.start_repair(address)?;
    plan.state_mut().advance(address, Some(Phase::Join));
    if node.role == NodeRole::Manager {
        return Err(Condition::Joining {
            machine: machine.id.clone(),
        }
        .into());
    }
    let action = Action::SetRole {
        node: node.id.clone(),
        version: node.version,
        role: NodeRole::Manager,
    };
    plan.add_step(address, action, "node is not a manager yet")
}

/// Tags the volume of a manager as soon as its node votes, which is before it is ready.
pub(super) fn mark_formed<'s>(
    plan: &mut PlanBuilder<'s>,
    member: &MemberContext<'s>,
    node: &Node,
) -> StepResult<Progress> {
    let votes = node
        .manager
        .is_some_and(|status| status.reachability != Reachability::Unreachable);
    let Some(volume) = member
        .observed
        .volume()
        .filter(|volume| votes && !volume.formed)
    else {
        return Ok(Progress::Done);
    };
    if member.member.is_some() {
        plan.start(
            &member.address,
            OperationKind::Create,
            &plan.facts.spec.revision,
            0,
        )?;
    }
    let action = Action::MarkFormed {
        volume: volume.id.clone(),
    };
    plan.add_step(
        &member.address,
        action,
        plan.facts
            .words("volume has the state of a manager", "the host is a manager"),
    )
    .map(Progress::sent)
}
