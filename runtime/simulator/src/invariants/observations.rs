//! Observations that a request is based on: I10, I17, I19, I22.

use std::collections::BTreeSet;
use std::time::Duration;

use kit_model::{
    Action, Address, Authority, ClusterState, Inventory, Machine, MachineId, MachineState, Node,
    NodeState, Operation, OperationKind, Outcome, Phase, Timestamp,
};
use kit_sim::SimMachine;

use super::{CheckInput, CheckResult, breach};
use crate::history::{Event, SentCall, View, Write};

/// Delay from which a request is late: longer than a lease.
const LATE_AFTER: Duration = Duration::from_secs(10);

/// Tolerance for clocks with different speeds over a minute, and for one answer.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(3);

/// Returns a live machine of a member that gets a new one.
fn other_live_machine<'a>(input: &'a CheckInput<'_>, sent: &SentCall) -> Option<&'a SimMachine> {
    let Action::CreateMachine(request) = &sent.call.action else {
        return None;
    };
    let operation = input.history.operation(&request.address);
    let wave = input
        .planned_state()
        .and_then(|state| state.wave_of(&request.address));
    // The former machine of a slot may still exist, because a slot has no IP address of its own.
    // I15 limits the surge.
    let is_leaving = |machine: &SimMachine| {
        machine.state == MachineState::ShuttingDown
            || wave.and_then(|wave| wave.phase_of_former(&machine.ownership)) == Some(Phase::Surge)
            || operation
                .is_some_and(|operation| operation.pending_termination.contains(&machine.id))
    };
    let mut live = input.cloud.live_machines_at(&request.address);
    live.find(|machine| {
        machine.ownership.token != request.token && (request.ip.is_some() || !is_leaving(machine))
    })
}

/// Returns the observation that a request is based on.
pub(super) fn view_of<'a>(input: &'a CheckInput<'_>, sent: &'a SentCall) -> &'a View {
    input
        .history
        .lease_write(sent)
        .map_or(&sent.view, |write| &write.view)
}

pub(super) fn i10(input: &CheckInput<'_>) -> CheckResult {
    let Event::Sending(sent) = input.event else {
        return Ok(());
    };
    let view = view_of(input, sent);
    let inventory = view.inventory.as_deref();
    if let (Action::CreateMachine(request), Some(inventory)) = (&sent.call.action, inventory)
        && sent.call.authority != Authority::Operator
        && !input.history.tokens.contains_key(&request.token)
    {
        let address = &request.address;
        let mut listed = inventory.machines_of(address);
        // An incomplete listing proves only what it shows: a terminated machine.
        if !inventory.complete
            && !listed.any(|machine| machine.state.is_terminal())
            && input.cloud.machines_at(address).next().is_some()
        {
            return Err(breach!(
                "{address} is created again after an incomplete listing without a terminated machine"
            ));
        }
        // A complete listing records an absence only for `SimulatedCluster::watched`.
        let is_watched = !inventory.complete || view.absent_since.contains_key(address);
        // Without strong consistency, two complete listings must lack the machine.
        if !inventory.strong
            && is_watched
            && input.history.created.contains(address)
            && !view.seen_dead.contains(address)
            && inventory.machines_of(address).next().is_none()
        {
            let since = view
                .absent_since
                .get(address)
                .copied()
                .unwrap_or(inventory.at.boot);
            let absent_for = inventory.at.boot - since;
            if absent_for < input.history.policy.absence_interval {
                return Err(breach!(
                    "{address} is created again after listings lacked its machine for {} ms",
                    absent_for.as_millis()
                ));
            }
        }
    }
    if let Action::CreateVolume { address, token, .. } = &sent.call.action
        && input
            .cloud
            .volumes_at(address)
            .any(|volume| volume.ownership.token != *token)
    {
        return Err(breach!(
            "a second volume is created for {address}, because no listing showed the first one"
        ));
    }
    let is_incomplete =
        view.listing_failed || inventory.is_some_and(|inventory| !inventory.complete);
    match other_live_machine(input, sent) {
        Some(machine) if is_incomplete && view.state_of(&machine.id).is_none() => Err(breach!(
            "{} is created again after an incomplete listing without {}, which is {:?}",
            sent.call.address,
            machine.id,
            machine.state
        )),
        _ => Ok(()),
    }
}

/// Checks that no second machine is created for a member although the listing showed the first one.
/// Part of I4.
pub(super) fn second_machine(input: &CheckInput<'_>) -> CheckResult {
    let Event::Sending(sent) = input.event else {
        return Ok(());
    };
    let Some(machine) = other_live_machine(input, sent) else {
        return Ok(());
    };
    match view_of(input, sent).state_of(&machine.id) {
        // I22 checks unknown states.
        Some(MachineState::Unknown) => Ok(()),
        // The new machine of a quorum recovery may not be listed yet. Its IP address prevents a
        // second one.
        None if !input
            .history
            .generations
            .values()
            .any(|token| *token == machine.ownership.token) =>
        {
            Ok(())
        }
        // The same holds for a late request of a leader, if a recovery sends this one.
        None if !matches!(sent.call.authority, Authority::Lease(_)) => Ok(()),
        _ => Err(breach!(
            "a machine is created for {}, which has {} ({:?})",
            sent.call.address,
            machine.id,
            machine.state
        )),
    }
}

pub(super) fn i17(input: &CheckInput<'_>) -> CheckResult {
    let Some((sent, Action::RemoveNode { node, .. })) = input.request() else {
        return Ok(());
    };
    let Some(found) = input.cloud.node(node) else {
        return Ok(());
    };
    if found.votes {
        return Err(breach!(
            "{node} of {} is removed while it still votes",
            found.address
        ));
    }
    // A worker that claims the identity of a former machine harms only itself.
    if found.impersonates {
        return Ok(());
    }
    // An operator gives up a host that does not answer by removing it from the file. If it returns,
    // Kit stops its Docker.
    let address = &found.address;
    let is_removed = input
        .planned_spec()
        .is_some_and(|spec| !spec.contains(address));
    let is_silent = |seen: &Inventory| {
        seen.has_unreachable_host(address) || seen.machines_of(address).next().is_none()
    };
    if input.history.has_hosts
        && is_removed
        && view_of(input, sent)
            .inventory
            .as_deref()
            .is_some_and(is_silent)
    {
        return Ok(());
    }
    // The member's volume had the state of another node, which may have stopped since.
    let is_successor = |seen: &Node| {
        let real = input.cloud.node(&seen.id);
        seen.id != *node
            && seen.state == NodeState::Ready
            && real.is_some_and(|real| real.address == *address && !real.impersonates)
    };
    let has_volume = input.cloud.volumes_at(address).next().is_some();
    let runs_as_node = |machine: &SimMachine| found.machine.as_ref() == Some(&machine.id);
    if has_volume
        && !input.cloud.live_machines_at(address).any(runs_as_node)
        && view_of(input, sent).nodes_of(address).any(is_successor)
    {
        return Ok(());
    }
    // Without a volume, the state of a node is only on its own machine, until that loses it.
    let live = input.cloud.live_machines_at(address);
    let mut live = live.filter(|machine| has_volume || runs_as_node(machine));
    match live.find(|machine| {
        input
            .cloud
            .node_on(&machine.id)
            .is_none_or(|own| own.id == *node)
    }) {
        Some(machine) => Err(breach!(
            "{node} is removed while {}, which is {:?}, may return as it",
            machine.id,
            machine.state
        )),
        None => Ok(()),
    }
}

pub(super) fn i19(input: &CheckInput<'_>) -> CheckResult {
    let Event::Executed {
        sent,
        outcome: Outcome::Done,
        late,
        was_ready,
    } = input.event
    else {
        return Ok(());
    };
    if late < LATE_AFTER {
        return Ok(());
    }
    let address = &sent.call.address;
    let operation = input.history.operation(address);
    let harm = match &sent.call.action {
        Action::CreateMachine(request) => {
            // The former machine of a slot may run next to the successor that its wave or operation
            // still expects.
            let intent = input.history.intent(address);
            let is_expected = request.ip.is_none()
                && intent.is_some_and(|it| it.generation == request.generation);
            let live = input.cloud.live_machines_at(address);
            let live = live.filter(|machine| {
                !is_expected || machine.ownership.generation >= request.generation
            });
            let count = live
                .filter(|machine| machine.state != MachineState::ShuttingDown)
                .count();
            let is_new = input
                .cloud
                .live_machines_at(address)
                .any(|machine| machine.created_at == input.at);
            (count > 1 && is_new).then(|| format!("{address} has {count} machines"))
        }
        Action::CreateVolume { .. } => {
            let count = input.cloud.volumes_at(address).count();
            (count > 1).then(|| format!("{address} has {count} volumes"))
        }
        Action::TerminateMachine { machine } if was_ready => (input.history.state.as_deref())
            .is_none_or(|state| !input.is_pending_termination(state, address, machine))
            .then(|| format!("{machine} of {address} was ready, and is not pending termination")),
        Action::RebootMachine { machine } if was_ready => operation
            .is_none()
            .then(|| format!("{machine} of {address} was ready, and has no operation")),
        _ => None,
    };
    let verb = sent.call.action.verb();
    harm.map_or(Ok(()), |harm| {
        Err(breach!(
            "\"{verb}\" arrived {} s late: {harm}",
            late.as_secs()
        ))
    })
}

pub(super) fn i22(input: &CheckInput<'_>) -> CheckResult {
    match input.event {
        Event::Sending(sent) => {
            let Some(machine) = other_live_machine(input, sent) else {
                return Ok(());
            };
            match view_of(input, sent).state_of(&machine.id) {
                Some(MachineState::Unknown) => Err(breach!(
                    "{} is created again while the state of {} is unknown",
                    sent.call.address,
                    machine.id
                )),
                _ => Ok(()),
            }
        }
        Event::Committed { old, new } => {
            let (Some(holder), Some(write)) = (&new.holder, input.history.write_of(new)) else {
                return Ok(());
            };
            let leads = input.history.leader.as_ref() == Some(&holder.member)
                && write.started_at >= input.history.elected_at;
            new.operations.iter().try_for_each(|(address, operation)| {
                let former = old.and_then(|old| old.operations.get(address));
                let decision = Decision {
                    address,
                    operation,
                    former,
                    write,
                    leads,
                };
                decision.check_machine_state()?;
                // Only a repair depends on the health, and only of members that the revision still
                // has.
                let spec = input.history.specs.get(&new.revision);
                let is_removed = spec.is_some_and(|spec| !spec.contains(address));
                if operation.kind != OperationKind::Repair || is_removed {
                    return Ok(());
                }
                decision.check_health(input, old, new)
            })
        }
        _ => Ok(()),
    }
}

/// Change of one operation in a write.
struct Decision<'a> {
    address: &'a Address,
    operation: &'a Operation,
    former: Option<&'a Operation>,
    write: &'a Write,
    /// False if there was an election since the write started.
    leads: bool,
}

impl Decision<'_> {
    /// Machines that the write adds as pending termination.
    fn terminated(&self) -> impl Iterator<Item = &MachineId> {
        let is_new = |id: &&MachineId| {
            !self
                .former
                .is_some_and(|former| former.pending_termination.contains(*id))
        };
        self.operation.pending_termination.iter().filter(is_new)
    }

    /// Checks that no machine with an unknown state is terminated.
    fn check_machine_state(&self) -> CheckResult {
        let is_unknown =
            |machine: &&MachineId| self.write.view.state_of(machine) == Some(MachineState::Unknown);
        match self.terminated().find(is_unknown) {
            Some(machine) => Err(breach!(
                "{machine} of {} is terminated in an unknown state",
                self.address
            )),
            None => Ok(()),
        }
    }

    /// Checks that a running machine is rebooted or terminated only if its node is known to be
    /// down.
    fn check_health(
        &self,
        input: &CheckInput<'_>,
        old: Option<&ClusterState>,
        new: &ClusterState,
    ) -> CheckResult {
        let Self {
            address,
            operation,
            write,
            ..
        } = self;
        let history = input.history;
        let inventory = write.view.inventory.as_deref();
        let is_rebooted =
            operation.reboots() && !self.former.is_some_and(|former| former.reboots());
        let terminated = self.terminated().next();
        let runs = terminated
            .is_some_and(|machine| write.view.state_of(machine) == Some(MachineState::Running));
        if !is_rebooted && (!runs || operation.reboots()) {
            return Ok(());
        }
        // An approved or proven loss of the volume does not depend on the node.
        let is_approved = |state: &ClusterState| {
            state
                .approvals
                .iter()
                .any(|approval| approval.address() == *address && approval.discards_swarm_state())
        };
        let spec = history.specs.get(&new.revision);
        let has_lost_volume = spec.is_some_and(|spec| spec.has_volume(address))
            && inventory.is_some_and(|inventory| inventory.volume_of(address).is_none());
        if is_approved(new) || old.is_some_and(is_approved) || has_lost_volume {
            return Ok(());
        }
        if let Some(former) = self
            .former
            .filter(|former| former.reboots() && !operation.reboots())
            && let Some(machine) = terminated.and_then(|id| input.cloud.machine(id))
            && machine.ownership.generation < former.generation
            && !history
                .rebooted
                .contains(&((*address).clone(), machine.ownership.generation))
        {
            return Err(breach!(
                "{} of {address} is terminated after a reboot that was never sent",
                machine.id
            ));
        }
        let what = if is_rebooted {
            "rebooted"
        } else {
            "terminated"
        };
        if self.has_only_nodes(address, Node::is_unknown) {
            return Err(breach!(
                "{address} is {what} while the state of its node is unknown"
            ));
        }
        let since = write.started_at - history.elected_at;
        if self.leads
            && history.elected_at > Timestamp::ZERO
            && since + CLOCK_TOLERANCE < history.policy.after_election
        {
            return Err(breach!(
                "{address} is {what} {} s after an election",
                since.as_secs()
            ));
        }
        self.check_mass_failure(input, old, new, what)
    }

    /// Returns true if the writer saw nodes of `address`, and `is` holds for all of them.
    fn has_only_nodes(&self, address: &Address, is: fn(&Node) -> bool) -> bool {
        let mut nodes = self.write.view.nodes_of(address).peekable();
        nodes.peek().is_some() && nodes.all(is)
    }

    /// Checks that the machine is not repaired while too many members of its group are down.
    fn check_mass_failure(
        &self,
        input: &CheckInput<'_>,
        old: Option<&ClusterState>,
        new: &ClusterState,
        what: &str,
    ) -> CheckResult {
        let Self { address, write, .. } = self;
        let history = input.history;
        let spec = history.specs.get(&new.revision);
        let group = address.group();
        let total = spec
            .and_then(|spec| spec.groups.get(group))
            .map_or(0, |group| u64::from(group.count));
        // The node of a former machine says nothing about a new one that has not joined.
        let has_joined = |machine: &&Machine| {
            let tags = &machine.ownership;
            write
                .view
                .nodes_of(&tags.address)
                .any(|node| node.generation == Some(tags.generation))
        };
        let running = write
            .view
            .machines()
            .filter(|machine| machine.state == MachineState::Running)
            .filter(has_joined);
        let running = running.map(|machine| &machine.ownership.address);
        let is_paused = |address: &Address| {
            new.failures
                .get(address)
                .is_some_and(|failures| failures.count >= history.policy.max_failures)
        };
        let is_updated = |address: &Address| {
            old.and_then(|old| old.intent(address))
                .is_some_and(|it| it.kind == OperationKind::Update)
        };
        // The failed new machine of an update is rolled back, regardless of the other members.
        if is_updated(address) && !self.operation.reboots() {
            return Ok(());
        }
        let is_wanted = |address: &Address| spec.is_some_and(|spec| spec.contains(address));
        let running = running.filter(|address| is_wanted(address) && !is_updated(address));
        let is_down = |address: &&Address| {
            address.group() == group
                && self.has_only_nodes(address, |node| node.state == NodeState::Down)
                && !is_paused(address)
        };
        let down = running.filter(is_down).collect::<BTreeSet<_>>().len() as u64;
        let is_ordered = old
            .iter()
            .flat_map(|old| &old.approvals)
            .any(|order| order.asks_for_repair_of(address));
        if !is_ordered
            && total > 1
            && down > 1
            && down * 100 > total * u64::from(history.policy.mass_failure_percent)
        {
            return Err(breach!(
                "{address} is {what} while {down} of {total} members of its group are down"
            ));
        }
        Ok(())
    }
}
