//! Voters: I1, I2, I20, I25, I27.

use std::collections::BTreeSet;
use std::time::Duration;

use kit_model::{
    Action, Address, Approval, BlockedCondition, ClusterState, Condition, Epoch, MAX_STATE_BYTES,
    MachineId, Node, NodeRole, Operation,
};
use kit_sim::SimNode;

use super::observations::view_of;
use super::{CheckInput, CheckResult, breach};
use crate::history::{Actor, Event, SentCall};

/// Time until the leader must know that a voter is down: missed heartbeats, an observation, a
/// write, and a lease.
const MAX_UNNOTICED: Duration = Duration::from_mins(1);

/// Tolerance for clocks with different speeds over 30 s, and for one answer.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(2);

/// Returns the manager that Kit is about to disrupt, and how.
pub(crate) fn disruption(input: &CheckInput<'_>) -> Option<(Address, &'static str)> {
    match input.event {
        Event::Sending(sent) => disrupted(input, sent),
        Event::TransferringLeadership { member, .. } => Some((member.clone(), "stopped")),
        _ => None,
    }
}

fn disrupted(input: &CheckInput<'_>, sent: &SentCall) -> Option<(Address, &'static str)> {
    let of_machine = |machine: &MachineId, what| {
        let found = input.cloud.machine(machine)?;
        let votes = input.cloud.node_of_machine(found)?.votes;
        (!found.state.is_terminal() && votes).then(|| (found.ownership.address.clone(), what))
    };
    match &sent.call.action {
        Action::RebootMachine { machine } => of_machine(machine, "rebooted"),
        Action::TerminateMachine { machine } => of_machine(machine, "terminated"),
        Action::SetRole {
            node,
            role: NodeRole::Worker,
            ..
        } => {
            let voters = input.cloud.voters();
            let voter = voters.iter().find(|voter| voter.id == *node)?;
            // The demotion of a stale voter disrupts nothing.
            let is_stale = voters
                .iter()
                .any(|other| other.id != *node && other.address == voter.address);
            (!is_stale).then(|| (voter.address.clone(), "demoted"))
        }
        _ => None,
    }
}

/// True if a voter joined at the address of another one so recently that the leader may not know
/// it.
fn has_just_joined(input: &CheckInput<'_>, voter: &SimNode, voters: &[SimNode]) -> bool {
    let since = |voter: &SimNode| {
        input
            .history
            .voter_since
            .get(&voter.id)
            .copied()
            .unwrap_or(input.at)
    };
    let joined_at = since(voter);
    input.at - joined_at < MAX_UNNOTICED
        && voters
            .iter()
            .any(|other| other.address == voter.address && since(other) < joined_at)
}

/// True if a person promoted or demoted a node so recently that the request was planned before.
fn has_just_changed_by_hand(input: &CheckInput<'_>) -> bool {
    let history = input.history;
    history
        .voters_changed_at
        .is_some_and(|at| input.at < at + 2 * history.policy.lease_duration)
}

/// True if a voter was down when the request was planned, and returned less than two leases before
/// it is sent.
fn has_just_returned(input: &CheckInput<'_>, address: &Address) -> bool {
    let (history, Event::Sending(sent)) = (input.history, input.event) else {
        return false;
    };
    let mut seen = view_of(input, sent).nodes_of(address);
    history
        .voter_back_at
        .get(address)
        .is_some_and(|back_at| input.at < *back_at + 2 * history.policy.lease_duration)
        && !seen.any(Node::is_healthy_voter)
}

const fn majority(entries: usize) -> usize {
    entries / 2 + 1
}

pub(super) fn i1(input: &CheckInput<'_>) -> CheckResult {
    let Some((address, what)) = disruption(input) else {
        return Ok(());
    };
    let voters = input.cloud.voters();
    let answers = |voter: &&SimNode| {
        let down_since = input.history.voter_down_since.get(&voter.id);
        voter.healthy || down_since.is_none_or(|since| input.at - *since < MAX_UNNOTICED)
    };
    let others = voters.iter().filter(|voter| voter.address != address);
    let left: BTreeSet<&Address> = others.filter(answers).map(|voter| &voter.address).collect();
    let known = voters
        .iter()
        .filter(|voter| !has_just_joined(input, voter, &voters))
        .count();
    let demoted = usize::from(what == "demoted");
    // An operator may approve the outage of the only manager, but never the loss of a quorum.
    if voters.len() <= 1
        && input
            .history
            .is_approved(&Approval::Outage(address.clone()))
    {
        return Ok(());
    }
    let needed = majority(known.saturating_sub(demoted));
    if left.len() < needed && !has_just_changed_by_hand(input) {
        return Err(breach!(
            "{address} is {what}, which leaves {} of {} voters; {needed} are needed",
            left.len(),
            voters.len()
        ));
    }
    // The observation that the decision is based on.
    let (member, view) = match input.event {
        Event::TransferringLeadership { member, view } => (member, view),
        Event::Sending(
            sent @ SentCall {
                by: Actor::Controller { member, .. },
                ..
            },
        ) => {
            // I8 checks that the write exists.
            let Some(write) = input.history.lease_write(sent) else {
                return Ok(());
            };
            (member, &write.view)
        }
        _ => return Ok(()),
    };
    let nodes = view.nodes();
    let healthy = nodes
        .iter()
        .filter(|node| node.is_healthy_voter() && node.address.as_ref() != Some(&address));
    let healthy: BTreeSet<_> = healthy
        .map(|node| (&node.address, node.address.is_none().then_some(&node.id)))
        .collect();
    let entries = nodes.iter().filter(|node| node.manager.is_some()).count();
    if healthy.len() < majority(entries.saturating_sub(demoted)) {
        let seen = healthy.len();
        return Err(breach!(
            "{address} is {what} by {member}, which saw only {seen} other healthy voters of {entries}"
        ));
    }
    Ok(())
}

pub(super) fn i2(input: &CheckInput<'_>) -> CheckResult {
    let Some((address, what)) = disruption(input) else {
        return Ok(());
    };
    let history = input.history;
    if history.promoted.contains(&address) && has_just_changed_by_hand(input) {
        return Ok(());
    }
    // The disruption of a manager that is down stops nothing. It waits only for another one that is
    // being repaired.
    let voters = input.cloud.voters();
    let is_down = voters
        .iter()
        .all(|voter| voter.address != address || !voter.healthy)
        || has_just_returned(input, &address);
    let operations = history.state.iter().flat_map(|state| &state.operations);

    // A repair begins with its commit. An election can delay its first request.
    let begun_at = history
        .operation(&address)
        .filter(|own| own.reboots())
        .and_then(|own| history.epochs.get(&Epoch(own.generation.0)))
        .map_or(input.at, |commit| commit.at);
    let is_repaired = |other: &Address| {
        let mut live = input.cloud.live_machines_at(other);
        history.operation(other).is_some() && live.any(|machine| machine.created_at <= begun_at)
    };
    let must_wait = |other: &Address| !is_down || is_repaired(other);
    let leader = history.spec().and_then(|spec| spec.leader.as_deref());
    // A removed manager without a vote is a worker.
    let is_manager = |other: &Address| {
        input
            .planned_spec()
            .is_some_and(|spec| spec.members.contains_key(other))
            || voters.iter().any(|voter| voter.address == *other)
    };
    let is_other = |other: &Address| {
        *other != address && leader == Some(other.group()) && is_manager(other) && must_wait(other)
    };
    for (other, operation) in operations.filter(|(other, _)| is_other(other)) {
        if is_down && (what == "demoted" || operation.reboots()) {
            continue;
        }
        // After its termination, the disruption below counts until the member is healthy and stable
        // again.
        let is_pending = |operation: &Operation| {
            let mut live = input.cloud.live_machines_at(other);
            live.any(|machine| operation.pending_termination.contains(&machine.id))
        };
        if operation.reboots() || is_pending(operation) {
            let done = if operation.reboots() {
                "rebooted"
            } else {
                "pending termination"
            };
            return Err(breach!("{address} is {what} while {other} is {done}"));
        }
    }
    // A second repair may start while the first one has no machine. If both then fail, one of them
    // has to continue.
    if is_down
        && history
            .disruptions
            .get(&address)
            .is_some_and(|own| own.ended_at.is_none())
    {
        return Ok(());
    }
    for (other, disruption) in &history.disruptions {
        // Docker delays a demotion while the quorum needs the vote, so the repair of a manager that
        // is down cannot wait for it.
        let still_votes = disruption.what == "demoted" && !disruption.was_down;
        // Nor may it wait for a worker that a person has promoted (I25).
        let is_worker = leader != Some(other.group());
        if *other == address || (is_down && (what == "demoted" || still_votes || is_worker)) {
            continue;
        }
        match disruption.ended_at {
            None if must_wait(other) => {
                return Err(breach!(
                    "{address} is {what} while {other}, {} before, is not healthy",
                    disruption.what
                ));
            }
            Some(ended_at)
                if !is_down
                    && !disruption.is_planned
                    && input.at + CLOCK_TOLERANCE < ended_at + history.policy.stable_for =>
            {
                return Err(breach!(
                    "{address} is {what} {} s after {other}, {} before, was healthy again",
                    (input.at - ended_at).as_secs(),
                    disruption.what
                ));
            }
            _ => {}
        }
    }
    Ok(())
}

pub(super) fn i20(input: &CheckInput<'_>) -> CheckResult {
    let Event::Sending(sent) = input.event else {
        return Ok(());
    };
    let Actor::Controller {
        member,
        machine: own,
    } = &sent.by
    else {
        return Ok(());
    };
    match &sent.call.action {
        Action::TerminateMachine { machine }
        | Action::RebootMachine { machine }
        | Action::ForceDetach { machine, .. }
            if machine == own =>
        {
            Err(breach!(
                "{member} sent \"{}\" for {machine}, its own machine",
                sent.call.action.verb()
            ))
        }
        _ => Ok(()),
    }
}

/// True if workers may be the cause of a condition.
pub(crate) fn may_depend_on_workers(blocked: &BlockedCondition) -> bool {
    match (&blocked.reason, &blocked.address) {
        (Condition::AnotherDisrupted { address: other }, Some(address)) => {
            other.group() != address.group()
        }
        (Condition::TooManyOperations | Condition::StateFull { .. }, _) => true,
        _ => false,
    }
}

pub(super) fn i25(input: &CheckInput<'_>) -> CheckResult {
    let Event::Waits(BlockedCondition { address, reason }) = input.event else {
        return Ok(());
    };
    // Below the limit of the whole state, only the changes of workers are left out.
    if address.is_none()
        && matches!(reason, Condition::StateFull { limit, .. } if *limit < MAX_STATE_BYTES)
    {
        return Ok(());
    }
    let managers = input
        .history
        .spec()
        .into_iter()
        .flat_map(|spec| spec.managers());
    let mut waiting =
        managers.filter(|manager| address.as_ref().is_none_or(|address| address == *manager));
    match waiting.find(|manager| input.cloud.live_machines_at(manager).next().is_none()) {
        Some(manager) => Err(breach!("{manager} has no machine, and waits: {reason}")),
        None => Ok(()),
    }
}

pub(super) fn i27(input: &CheckInput<'_>) -> CheckResult {
    let leader = input.history.spec().and_then(|spec| spec.leader.as_deref());
    let (Event::Changed(voters), Some(leader)) = (input.event, leader) else {
        return Ok(());
    };
    let is_worker = |voter: &SimNode| voter.address.group() != leader;
    match voters
        .iter()
        .find(|voter| is_worker(voter) && !input.history.promoted.contains(&voter.address))
    {
        Some(worker) => Err(breach!("{} of {} votes", worker.id, worker.address)),
        None => Ok(()),
    }
}

/// Checks that no member is ordered out of an ensemble while one that stays is paused.
fn check_removal_orders(
    input: &CheckInput<'_>,
    old: &ClusterState,
    new: &ClusterState,
) -> CheckResult {
    let is_leaving = |state: &ClusterState, group: &str, id: Option<&str>| {
        let member = id.and_then(|id| state.ensembles.get(group)?.get(id));
        member.is_none_or(|member| member.removed_by.is_some())
    };
    for paused in new.paused_members.keys() {
        let group = paused.group();
        let mut members = new.ensembles.get(group).into_iter().flatten();
        if let Some((id, _)) = members
            .find(|(id, member)| member.removed_by.is_some() && !is_leaving(old, group, Some(id)))
            && !is_leaving(new, group, paused.within_group())
            && input.cloud.ensemble_of(paused).is_some()
        {
            return Err(breach!(
                "{group}.{id} has to leave its ensemble while {paused} is paused"
            ));
        }
    }
    Ok(())
}

pub(super) fn i31(input: &CheckInput<'_>) -> CheckResult {
    if let Event::Committed {
        old: Some(old),
        new,
    } = input.event
    {
        return check_removal_orders(input, old, new);
    }
    let Some((sent, Action::TerminateMachine { machine } | Action::RebootMachine { machine })) =
        input.request()
    else {
        return Ok(());
    };
    let Some(state) = input.history.leased_state(sent.call.authority) else {
        return Ok(());
    };
    let (address, view) = (&sent.call.address, view_of(input, sent));
    let votes = || {
        let report = view
            .swarm
            .as_ref()
            .and_then(|swarm| swarm.ensembles.get(address));
        view.nodes_of(address).any(Node::is_healthy_voter)
            || (report.is_some_and(|report| report.failure.is_none())
                && input.cloud.ensemble_of(address).is_some())
    };
    match state
        .paused_members
        .keys()
        .find(|paused| *paused == address || (paused.group() == address.group() && votes()))
    {
        Some(paused) => Err(breach!(
            "{machine} of {address} is stopped while {paused} is paused"
        )),
        None => Ok(()),
    }
}
