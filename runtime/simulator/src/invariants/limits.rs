//! Numbers of machines, disruptions, failures and repetitions: I15, I16, I21.

use std::collections::BTreeSet;
use std::time::Duration;

use kit_model::{
    Action, Address, Approval, Authority, Availability, Batch, ClusterState, GroupSpec, MachineId,
    MachineRequest, MachineState, Node, NodeState, OperationKind, Phase, Role, Spec, Workload,
};
use kit_sim::SimMachine;

use super::observations::view_of;
use super::{CheckInput, CheckResult, breach};
use crate::history::{Event, SentCall};

/// Time until the leader must know that a worker is down.
const MAX_UNNOTICED: Duration = Duration::from_mins(1);

/// Time from the start of an operation, from which its drain counts, to the drain request: one
/// lease and one retry.
const DRAIN_TOLERANCE: Duration = Duration::from_secs(20);

/// Maximum number of identical requests without an effect.
const MAX_REPEATS: u32 = 3;

pub(super) fn i15(input: &CheckInput<'_>) -> CheckResult {
    match input.event {
        Event::Sending(sent) => match &sent.call.action {
            // I4 checks members with an IP address.
            Action::CreateMachine(request) if request.ip.is_none() => check_surplus(input, request),
            Action::TerminateMachine { machine } => check_drained(input, sent, machine),
            _ => Ok(()),
        },
        Event::Committed { old, new } => {
            let Some(spec) = input.history.specs.get(&new.revision) else {
                return Ok(());
            };
            check_budget(input, spec, old, new)?;
            check_surge(input, spec, old, new)?;
            check_lost_successors(input, spec, old, new)?;
            check_successors(input, spec, old, new)
        }
        _ => Ok(()),
    }
}

fn check_surplus(input: &CheckInput<'_>, request: &MachineRequest) -> CheckResult {
    let (address, token) = (&request.address, &request.token);
    let Some(state) = input.planned_state() else {
        return Ok(());
    };
    let revisions = state
        .revisions()
        .filter(|it| **it == state.revision || !state.history.contains(it));
    // The history has the counts of the last commit, which may be later than the lease.
    let spec_of = |revision| Some(input.history.specs.get(revision)?.scaled(state));
    let counts = revisions.filter_map(|revision| Some(spec_of(revision)?.group_of(address)?.count));
    let wanted = counts.max().unwrap_or(0);
    let is_gone = |state| matches!(state, MachineState::Terminated | MachineState::ShuttingDown);
    let counts =
        |machine: &&SimMachine| machine.ownership.token != *token && !is_gone(machine.state);
    // `check_surge` has limited the successors. Counting the group for each new machine would be
    // quadratic.
    let is_successor =
        state.wave_of(address).is_some() && input.cloud.machines_at(address).next().is_some();
    if is_successor || input.cloud.live_machine_count() < wanted {
        return Ok(());
    }
    let machines = input
        .cloud
        .machines()
        .filter(|machine| machine.ownership.address.group() == address.group());
    // Removed machines stay as long as services or a floating IP need them.
    let planned = spec_of(&state.revision);
    let floating_ip = planned
        .as_ref()
        .and_then(|spec| spec.group_of(address)?.floating_ip());
    let is_counted = |address: &&Address| {
        (input.history.tasks.is_none() && floating_ip.is_none())
            || planned.iter().any(|spec| spec.contains(address))
    };
    let slots = machines
        .filter(counts)
        .map(|machine| &machine.ownership.address)
        .filter(is_counted);
    let live = slots.collect::<BTreeSet<_>>().len();
    let is_repeated = input
        .cloud
        .machines_at(address)
        .any(|machine| machine.ownership.token == *token);
    if live >= wanted as usize && !is_repeated {
        return Err(breach!(
            "a machine is created for {address} although its group has {live} of {wanted}"
        ));
    }
    Ok(())
}

/// Checks that a new wave and the second machines of other slots stay within `max_surge`.
fn check_surge(
    input: &CheckInput<'_>,
    spec: &Spec,
    old: Option<&ClusterState>,
    new: &ClusterState,
) -> CheckResult {
    for wave in new
        .waves()
        .filter(|wave| wave.phase == Phase::Surge && phase_in(old, wave).is_none())
    {
        let Some(group) = spec.groups.get(&wave.group) else {
            continue;
        };
        let has_two = |address: &Address| {
            let mut live = input
                .cloud
                .live_machines_at(address)
                .filter(|it| it.state != MachineState::ShuttingDown);
            live.nth(1).is_some()
        };
        let additional = wave.addresses().count() + group.addresses().filter(has_two).count();
        let allowed = group.max_surge.of(group.count) as usize;
        if additional > allowed {
            return Err(breach!(
                "an update gives {} {additional} additional machines; the maximum is {allowed}",
                group.name
            ));
        }
    }
    Ok(())
}

/// Checks that a wave stays within `max_unavailable` if successors have ended during its drain.
fn check_lost_successors(
    input: &CheckInput<'_>,
    spec: &Spec,
    old: Option<&ClusterState>,
    new: &ClusterState,
) -> CheckResult {
    let gives_up =
        |wave: &&Batch| wave.phase == Phase::Terminate && phase_in(old, wave) == Some(Phase::Drain);
    for wave in new.waves().filter(gives_up) {
        let Some((group, write)) = spec
            .groups
            .get(&wave.group)
            .zip(input.history.write_of(new))
        else {
            continue;
        };
        // The leader cannot know of a successor that has ended since its listing.
        let listed = write.view.machines().filter(|machine| {
            machine.ownership.generation == wave.generation && !machine.state.is_terminal()
        });
        let covered = BTreeSet::from_iter(listed.map(|machine| &machine.ownership.address));
        let serves = |address: &Address| input.nodes_at(address).any(|node| node.healthy);
        let lost = wave
            .addresses()
            .filter(|address| !covered.contains(address) && serves(address))
            .count();
        let allowed = group.max_unavailable.of(group.count).max(1) as usize;
        if lost > allowed {
            return Err(breach!(
                "an update gives up {lost} of {} without successors; the maximum is {allowed}",
                group.name
            ));
        }
    }
    Ok(())
}

/// Returns the phase that a wave had in an earlier cluster state.
fn phase_in(state: Option<&ClusterState>, wave: &Batch) -> Option<Phase> {
    state?
        .waves()
        .find(|other| other.group == wave.group && other.generation == wave.generation)
        .map(|wave| wave.phase)
}

/// Checks that a node was drained before an update or its removal.
fn check_drained(input: &CheckInput<'_>, sent: &SentCall, machine: &MachineId) -> CheckResult {
    let address = &sent.call.address;
    let operation = input.history.intent(address);
    if !operation.is_some_and(|it| matches!(it.kind, OperationKind::Update | OperationKind::Remove))
    {
        return Ok(());
    }
    let Some(mut node) = input.cloud.node_on(machine) else {
        return Ok(());
    };
    let is_manager = input
        .planned_spec()
        .is_some_and(|spec| spec.managers().contains(address));
    let is_approved =
        |kind: fn(Address) -> Approval| input.history.is_approved(&kind(address.clone()));
    match &input.history.tasks {
        // The only manager is not drained.
        Some(_) if is_approved(Approval::Outage) => return Ok(()),

        // The first services were deployed after the observation.
        Some(_)
            if view_of(input, sent).swarm.as_ref().is_some_and(
                |swarm| matches!(&swarm.workload, Workload::Services(seen) if seen.is_empty()),
            ) =>
        {
            return Ok(());
        }
        Some(tasks) => node.tasks = tasks.get(&node.id).copied().unwrap_or(0),
        // Without services, the tasks of the simulated cloud only make the drains of workers last.
        None if is_manager || node.votes => return Ok(()),
        None => {}
    }
    // A worker that claims another identity may lose its tasks.
    if !node.healthy || node.impersonates || node.tasks == 0 {
        return Ok(());
    }
    // A node that the Swarm reported as down may return while the request is on its way, and a new
    // one may join.
    let seen = view_of(input, sent).node(&node.id);
    if seen.is_none_or(|seen| seen.state == NodeState::Down) {
        return Ok(());
    }
    let group = input.planned_spec().and_then(|spec| spec.group_of(address));
    let drain_timeout = group.map_or(Duration::ZERO, |group| group.drain_timeout);
    let drained_for = input.at - node.availability_since;
    let tasks = node.tasks;
    if drained_for + DRAIN_TOLERANCE < drain_timeout {
        return Err(breach!(
            "{machine} of {address} is terminated with {tasks} tasks after {} of {} ms",
            drained_for.as_millis(),
            drain_timeout.as_millis()
        ));
    }
    if node.availability != Availability::Drain {
        return Err(breach!(
            "{machine} of {address} is terminated with {tasks} tasks and without a drain"
        ));
    }
    Ok(())
}

/// Checks that an update does not make too many workers unavailable.
fn check_budget(
    input: &CheckInput<'_>,
    spec: &Spec,
    old: Option<&ClusterState>,
    new: &ClusterState,
) -> CheckResult {
    let down_since = &input.history.worker_down_since;
    // The write of a leader that has lost its quorum may be committed minutes later.
    let write = input.history.write_of(new);
    let planned_at = write.map_or(input.at, |write| write.started_at);
    for group in spec
        .groups
        .values()
        .filter(|group| group.role != Role::Manager)
    {
        let of_group = |address: &&Address| address.group() == group.name && spec.contains(address);
        let updates = new
            .operations
            .iter()
            .filter(|(_, operation)| operation.kind == OperationKind::Update);
        let mut updated: BTreeSet<&Address> = updates
            .map(|(address, _)| address)
            .filter(of_group)
            .collect();
        let is_old = |address: &Address| old.is_some_and(|old| old.intent(address).is_some());
        let starts = updated
            .iter()
            .any(|address| !is_old(address) && !down_since.contains_key(*address));
        let without_successors = slots_without_successors(input, old, new, group);
        if !starts
            && without_successors
                .iter()
                .all(|address| down_since.contains_key(address))
        {
            continue;
        }
        updated.extend(&without_successors);
        let is_ready = |address: &Address| {
            input.nodes_at(address).any(|node| node.healthy)
                || input.cloud.ensemble_of(address).is_some()
        };
        let down = down_since
            .iter()
            .filter(|(_, since)| since.is_some_and(|since| planned_at - since > MAX_UNNOTICED));
        let down = down.map(|(address, _)| address).filter(of_group);
        // An outdated worker is available.
        let down = down.filter(|it| !is_ready(it));
        let unavailable = updated
            .iter()
            .copied()
            .chain(down)
            .collect::<BTreeSet<_>>()
            .len();
        let allowed = group.max_unavailable.of(group.count) as usize;
        if unavailable > allowed {
            return Err(breach!(
                "an update makes {unavailable} of {} unavailable; the maximum is {allowed}",
                group.name
            ));
        }
    }
    Ok(())
}

/// Returns the slots of `group` that a wave begins to drain although it has not created their
/// successors.
fn slots_without_successors(
    input: &CheckInput<'_>,
    old: Option<&ClusterState>,
    new: &ClusterState,
    group: &GroupSpec,
) -> Vec<Address> {
    let begins =
        |wave: &&Batch| wave.phase == Phase::Drain && phase_in(old, wave) != Some(wave.phase);
    let Some(wave) = new
        .waves()
        .filter(begins)
        .find(|wave| wave.group == group.name)
    else {
        return Vec::new();
    };
    let has_successor = |address: &Address| {
        input
            .cloud
            .machines_at(address)
            .any(|it| it.ownership.generation == wave.generation)
    };
    wave.addresses()
        .filter(|address| !has_successor(address))
        .collect()
}

/// Checks that the ready workers of a removed group stay while a slot of another one has no node
/// yet.
fn check_successors(
    input: &CheckInput<'_>,
    spec: &Spec,
    old: Option<&ClusterState>,
    new: &ClusterState,
) -> CheckResult {
    let starts = |address: &Address| old.is_some_and(|old| !old.operations.contains_key(address));
    let mut removed = new
        .operations
        .keys()
        .filter(|it| spec.group_of(it).is_none() && starts(it))
        .peekable();
    if removed.peek().is_none() {
        return Ok(());
    }
    let write = input.history.write_of(new);
    let Some(swarm) = write.and_then(|write| write.view.swarm.as_ref()) else {
        return Ok(());
    };
    // The slots of a group that shrinks wait for its removals.
    let shrinks = |group: &GroupSpec| {
        let mut listed = write.iter().flat_map(|write| write.view.machines());
        listed.any(|it| {
            it.ownership.address.group() == group.name && !spec.contains(&it.ownership.address)
        })
    };
    let counted = spec
        .groups
        .values()
        .filter(|group| group.role == Role::Worker && group.members.is_empty());
    let mut slots = counted
        .filter(|group| !shrinks(group))
        .flat_map(GroupSpec::addresses);
    let Some(successor) = slots.find(|slot| swarm.nodes_of(slot).next().is_none()) else {
        return Ok(());
    };
    let pinned_ips = spec.pinned_ips();
    let serves = |address: &&Address| {
        let is_needed = |node: &Node| {
            node.manager.is_some() || node.ip.is_some_and(|ip| pinned_ips.contains(&ip))
        };
        input
            .nodes_at(address)
            .any(|node| node.healthy && !node.impersonates)
            && swarm
                .nodes_of(address)
                .any(|node| node.state == NodeState::Ready)
            && !swarm.nodes_of(address).any(is_needed)
    };
    match removed.find(serves) {
        Some(address) => Err(breach!(
            "{address} is removed before {successor} has a node"
        )),
        None => Ok(()),
    }
}

pub(super) fn i16(input: &CheckInput<'_>) -> CheckResult {
    let Some((sent, Action::CreateMachine(request))) = input.request() else {
        return Ok(());
    };
    let creations = input
        .history
        .creations
        .get(&request.address)
        .into_iter()
        .flatten();
    let failed = creations
        .filter(|creation| creation.failed && creation.generation != request.generation)
        .count();
    if sent.call.authority != Authority::Operator
        && failed >= input.history.policy.max_failures as usize
    {
        return Err(breach!(
            "{} is created again after {failed} failures in a row",
            request.address
        ));
    }
    Ok(())
}

pub(super) fn i21(input: &CheckInput<'_>) -> CheckResult {
    let Event::Executed { sent, .. } = input.event else {
        return Ok(());
    };
    match input.history.repeats.get(&sent.call.address) {
        Some(repeat) if repeat.count > MAX_REPEATS => Err(breach!(
            "\"{}\" succeeded for {} {} times without an effect",
            sent.call.action.verb(),
            sent.call.address,
            repeat.count
        )),
        _ => Ok(()),
    }
}
