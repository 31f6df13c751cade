//! Members and slots that the revision no longer has: first their vote, then their tasks, machine
//! and node. Volumes stay.
//!
//! Only the vote concerns the quorum. Voters are demoted one after another; everything else happens
//! to workers.

use std::cmp::Reverse;

use kit_model::{Address, Condition, Machine, NodeState, OperationKind, Phase};

use crate::builder::{MAX_REPORTED_SLOTS, PlanBuilder};
use crate::facts::Facts;
use crate::facts::member::MemberContext;
use crate::gate::{Cause, Disruption, Harm};
use crate::life_cycle::demote::demote_removed;
use crate::life_cycle::drain::{vacate, withdraw};
use crate::life_cycle::join::remove_node;
use crate::life_cycle::surplus::discard;
use crate::life_cycle::terminate::end_machine;
use crate::life_cycle::undo::{finish_step, undo};
use crate::life_cycle::volume::use_rejoin_order;
use crate::proposals::groups::has_new_slots;
use crate::step::StepResult;

/// Number of operations that removals of workers leave free. It is smaller than for creations,
/// because slots may wait for a removal, and must not fill the cluster state before it.
const RESERVED_WHILE_REMOVING: usize = 5;

/// Demotes the voters that the revision no longer has.
pub(crate) fn demote_removed_voters(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    let mut voters = removed(facts, |address| facts.is_manager(address));
    // Open operations first, the leader last. Voters that do not answer go before others, which
    // makes the quorum safer.
    voters.sort_by_key(|voter| {
        let is_open = facts.state.operations.contains_key(&voter.address);
        (
            voter.address == *facts.me,
            !is_open,
            voter.observed.has_healthy_voter(),
        )
    });
    for voter in &voters {
        let result = remove(plan, voter);
        finish_step(plan, voter, result);
    }
}

/// Removes members and slots without a vote, and operations that are no longer needed.
pub(crate) fn remove_workers(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    let mut workers = removed(facts, |address| !facts.is_manager(address));
    // A wave first gives its nodes back, or terminates their machines.
    workers.retain(|worker| facts.state.wave_of(&worker.address).is_none());
    workers.retain(|worker| !has_new_slots(plan, worker.address.group()));
    // Kit repairs the member of an ensemble until it has left.
    workers.retain(|worker| {
        worker.group.ensemble.is_none()
            || !facts.spec.groups.contains_key(&worker.group.name)
            || plan.ensemble_member(worker).is_none()
    });
    // Open operations first, because their number is limited. Slots go from the last one down.
    workers.sort_by_cached_key(|worker| {
        (
            !facts.state.operations.contains_key(&worker.address),
            worker.address.group().to_owned(),
            Reverse(worker.address.slot()),
        )
    });

    for worker in &workers {
        let result = remove(plan, worker);
        let is_full = result == Err(Condition::TooManyOperations.into());
        finish_step(plan, worker, result);
        if is_full {
            break;
        }
    }
    end_unused_operations(plan);
}

fn end_unused_operations(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    for (address, operation) in &facts.state.operations {
        let observed = facts.observed.member(address);
        let is_unused = observed.machines.is_empty() && observed.nodes.is_empty();
        let is_resource = facts.spec.resource(address).is_some();
        let is_in_ensemble = facts.spec.group_of(address).is_some()
            && plan.ensemble_member(&facts.member(address)).is_some();
        if is_unused && !is_resource && !is_in_ensemble && !facts.spec.contains(address) {
            let mut result = facts.check_machine_absence(address);
            if operation.request_hash.is_some() {
                result = result.and_then(|()| facts.check_no_late_machine(address));
            }
            match result {
                Ok(()) if facts.reconcile_state.is_unconfirmed(address) => {}
                Ok(()) => plan.state_mut().end(address),
                Err(refusal) => plan.wait(Some(address), refusal),
            }
        }
    }
    for batch in facts.state.batches.iter().filter(|batch| !batch.is_wave()) {
        for address in batch
            .addresses()
            .filter(|address| !facts.spec.contains(address))
        {
            // A machine that this plan terminates needs its operation.
            if plan.next_state.operations.contains_key(&address) {
                continue;
            }
            if let Err(refusal) = facts.check_creation_is_known(&address, batch.generation) {
                if plan.blocked.len() < MAX_REPORTED_SLOTS {
                    plan.wait(Some(&address), refusal);
                }
            } else {
                plan.state_mut().end(&address);
            }
        }
    }
}

/// Returns the members and slots that the revision does not have, and that still have a
/// machine, a node or an operation.
fn removed<'s>(
    facts: &'s Facts<'s>,
    is_selected: impl Fn(&Address) -> bool,
) -> Vec<MemberContext<'s>> {
    let exists = |address: &&Address| {
        let observed = facts.observed.member(address);
        let is_left = observed.has_machine() || !observed.nodes.is_empty();
        is_selected(address) && (is_left || facts.state.operations.contains_key(*address))
    };

    facts
        .observed
        .removed
        .iter()
        .copied()
        .filter(exists)
        .map(|address| facts.member(address))
        .collect()
}

/// Plans the next step of a removal. It continues an open operation of any kind.
fn remove<'s>(plan: &mut PlanBuilder<'s>, member: &MemberContext<'s>) -> StepResult {
    let (facts, address) = (plan.facts, &member.address);
    member.check_machines_known()?;
    facts.check_listing()?;
    // An earlier step of this plan may have ended it.
    let operation = facts
        .state
        .operations
        .get(address)
        .filter(|_| plan.operation(address).is_some());
    if member.ready_node().is_some() {
        use_rejoin_order(plan, member, operation);
    }
    if operation.is_some_and(|operation| operation.phase == Phase::Undo)
        && member.ready_node().is_some()
    {
        return undo(plan, member);
    }
    let has_machine = member.observed.has_machine();
    match member.observed.nodes.iter().find(|node| node.may_vote()) {
        Some(voter) if member.is_manager() => return demote_removed(plan, member, voter),
        Some(voter) if operation.is_some() || !has_machine || voter.state == NodeState::Down => {
            return Err(Condition::PromotedByHand {
                node: voter.id.clone(),
            }
            .into());
        }
        _ => {}
    }

    if let Some(creation) = facts.state.intent(address)
        && !has_machine
        && (operation.is_none() || creation.request_hash.is_some())
    {
        // A machine that no listing shows yet could return as the node.
        facts.check_creation_is_known(address, creation.generation)?;
    }
    if operation.is_none() {
        let disruption = Disruption::new(Harm::Begin, Cause::Removal, member);
        for machine in member.observed.live() {
            plan.begin(plan.gate().admit(disruption.of_machine(machine))?)?;
        }
        plan.start(
            address,
            OperationKind::Remove,
            &facts.spec.revision,
            RESERVED_WHILE_REMOVING,
        )?;
    }
    if has_machine {
        return terminate_removed(plan, member);
    }
    // A recovery may still start it, and it would return as the node.
    let mut unfinished = facts.inventory.unfinished.iter();
    if let Some(machine) = unfinished.find(|machine| machine.address == *address) {
        return discard(plan, machine);
    }
    if member.observed.dead().is_none() {
        facts.check_machine_absence(address)?;
    }
    if let Some(node) = member
        .observed
        .nodes
        .iter()
        .find(|node| member.observed.is_gone(node))
    {
        remove_node(plan, address, node, "no longer wanted".to_owned())?;
        if member.observed.volume().is_some() {
            // If the member is added again, the state of this node is of no use.
            plan.state_mut().order_rejoin(address);
        }
        return Ok(());
    }
    plan.end(address);
    plan.state_mut().failures.remove(address);
    Ok(())
}

/// Drains all machines of a removed member or slot, and then terminates them together.
fn terminate_removed<'s>(plan: &mut PlanBuilder<'s>, member: &MemberContext<'s>) -> StepResult {
    let (facts, address) = (plan.facts, &member.address);
    let cause = |machine: &Machine| match facts
        .state
        .is_pending_termination(&machine.id, &machine.ownership)
    {
        true => Cause::Decided,
        false => Cause::Removal,
    };
    for machine in member
        .observed
        .live()
        .filter(|machine| cause(machine) == Cause::Removal)
    {
        let has_ticket = plan
            .operation(address)
            .is_some_and(|operation| operation.generation == machine.ownership.generation);
        if has_ticket && member.is_manager() && member.observed.nodes.is_empty() {
            // The next generation voids the ticket.
            plan.state_mut()
                .start(address, OperationKind::Remove, &facts.spec.revision, 0)?;
        }
        withdraw(plan, member, machine, Cause::Removal)?;
        member.check_nodes_known()?;
        if vacate(plan, member, machine, Cause::Removal)?.is_sent() {
            return Ok(());
        }
    }
    let mut result = Ok(());
    for machine in member.observed.live() {
        result = result.and(end_machine(
            plan,
            member,
            machine,
            cause(machine),
            "no longer wanted",
        ));
    }
    result
}
