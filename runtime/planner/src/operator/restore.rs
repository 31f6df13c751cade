//! Restore of a backup, after all managers have lost their Swarm state.
//!
//! The operator creates a machine for the manager of the backup ([`OperatorPlanner::restore`]). Its boot
//! starts the Swarm from the backup, and pauses the cluster ([`begin_restore`]), because the
//! machines are newer than the state. The operator then compares them with the nodes, and ends the
//! pause ([`finish_restore`]).

use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Action, Address, Approval, ClusterState, Condition, Epoch, Generation, Inventory, LeaseState,
    MAX_STATE_BYTES, Machine, MachineState, MemberSpec, Node, Operation, OperationKind, Plan, Role,
    Spec, SwarmView, Timestamp, Workload,
};

use crate::observation::members::ObservedState;
use crate::operator::{NextStep, OperatorPlanner, add, terminate};
use crate::repair::{self, RepairStep, leader_request, with_boot};
use crate::scheduling::volumes::data_written_on;
use crate::step::waits;

/// Reason of the pause between [`begin_restore`] and [`finish_restore`].
pub const RESTORE_PAUSE: &str =
    "until `kitc restore` has finished; if it was interrupted, run it again";

/// Returns the generation of the restored manager, which becomes the epoch. `epoch` is that of the
/// backup, which is `age` old.
///
/// A token or join ticket must never be used twice, so the result exceeds each generation since the
/// backup. Some of these machines are no longer listed: one lease a second is the bound for them.
#[must_use]
pub fn restore_generation(epoch: Epoch, age: Duration, inventory: &Inventory) -> Generation {
    let machines = inventory.machines.iter().map(|it| &it.ownership);
    let volumes = inventory.all_volumes().map(|it| &it.ownership);
    let listed = machines.chain(volumes).map(|tags| tags.generation.0);
    let newest = listed.fold(epoch.0.saturating_add(age.as_secs()), u64::max);
    Generation(newest.saturating_add(1))
}

impl OperatorPlanner<'_> {
    /// Plans the machine on which a backup is restored: missing resources, a volume if `member` has
    /// none, and a machine of `generation` that waits for the backup. The plan is empty once it runs.
    #[must_use]
    pub fn restore(mut self, member: &MemberSpec, generation: Generation) -> Plan {
        if !self.inventory.complete {
            return waits(Condition::PartialListing);
        }
        let mut plan = self.create_resources(generation);
        let address = &member.address;
        let mut live = self.inventory.live_machines_of(address);
        let next = match live.find(|machine| machine.ownership.generation != generation) {
            Some(former)
                if matches!(
                    former.state,
                    MachineState::ShuttingDown | MachineState::Unknown
                ) =>
            {
                repair::check_running(former).map(|()| None)
            }
            Some(former) => {
                self.unless_pending(address, terminate(former), "it has lost its Swarm state")
            }
            None if plan == Plan::default() => self.restore_step(member, generation),
            None => Ok(None),
        };
        add(&mut plan, address, next);
        plan
    }

    fn restore_step(&mut self, member: &MemberSpec, generation: Generation) -> NextStep {
        if let Some(step) = self.volume_step(&member.address, generation)? {
            return Ok(Some(step));
        }
        let (address, swarm) = (&member.address, SwarmView::default());
        let observed = ObservedState::new(self.spec, self.inventory, &swarm);
        match repair::next_step(observed.member(address), member.ip, true, self.inventory)? {
            RepairStep::Send(action, why) => Ok(Some((action, why))),
            RepairStep::Done => Ok(None),
            RepairStep::Create => {
                let request = leader_request(self.uid, self.spec, address, generation)
                    .ok_or(Condition::CannotReproduce)?;
                let request = with_boot(request, |boot| boot.restores = true);
                let action = Action::CreateMachine(Arc::new(request));
                self.unless_pending(address, action, "it restores the backup")
            }
        }
    }
}

/// Returns the cluster state of a backup, paused, for the restored manager of `generation`.
///
/// Approvals and orders are dropped: they may have been carried out since, and would discard data
/// again. Of the operations, only those stay that must give a drained node its availability back.
#[must_use]
pub fn begin_restore(state: &ClusterState, generation: Generation) -> ClusterState {
    let mut next = state.clone();
    next.epoch = Epoch(state.epoch.0.max(generation.0));
    (next.holder, next.lease) = (None, LeaseState::Closed);
    next.paused = Some(RESTORE_PAUSE.to_owned());
    next.destroying = false;
    next.operations.retain(|_, it| it.availability.is_some());
    next.batches.retain(|batch| batch.is_wave());
    next.approvals.clear();
    next.guard.may_lose.clear();
    for record in next.disks.values_mut() {
        record.decided.clear();
        record.restored_on = None;
    }
    next.maintenance.clear();
    next.paused_members.clear();
    next.drains.clear();
    next.data_moves.transfer = None;
    next.data_moves.is_restored = !next.data_moves.homes.is_empty();
    next.failures.clear();
    next.redeemed.clear();
    next.tokens_used.clear();
    next
}

/// Holds `member`, which has restored a backup on a blank disk, if services had data on its former
/// one. Returns its node, which the caller must drain. The leader names the services later.
pub fn hold_restored_manager<'a>(
    state: &mut ClusterState,
    swarm: &'a SwarmView,
    member: &Address,
) -> Option<&'a Node> {
    let mut nodes = swarm.nodes.iter();
    let node = nodes.find(|node| node.manager.is_some_and(|status| status.leader))?;
    if let Workload::Services(services) = &swarm.workload
        && services
            .iter()
            .all(|service| data_written_on(service, node, swarm).is_empty())
    {
        return None;
    }
    let record = state.disks.entry(member.clone()).or_default();
    if !record.is_lost {
        *record = kit_model::DiskRecord {
            is_lost: true,
            ..Default::default()
        };
    }
    Some(node)
}

/// Returns the running machines that are no nodes of the restored Swarm: the other managers, and
/// workers that joined after the backup. Docker never accepts these workers, and they report no
/// error. `swarm` has identified nodes.
pub fn machines_outside<'a>(
    spec: &Spec,
    inventory: &'a Inventory,
    swarm: &SwarmView,
) -> Vec<&'a Machine> {
    let is_outside = |machine: &&Machine| {
        let (address, generation) = (&machine.ownership.address, machine.ownership.generation);
        let mut nodes = swarm.nodes_of(address);
        match spec.group_of(address).map(|group| group.role) {
            Some(Role::Manager) => !nodes.any(|node| node.manager.is_some()),
            // A known worker that is only down gets the usual repair.
            Some(Role::Worker) => {
                !nodes.any(|it| it.is_ready() || it.generation == Some(generation))
            }
            Some(Role::Plain | Role::Stateful) | None => false,
        }
    };
    let machines = inventory.live_machines();
    machines
        .filter(|it| it.is_running() && spec.contains(&it.ownership.address))
        .filter(is_outside)
        .collect()
}

/// Returns the cluster state that ends a restore: the other managers and the machines of
/// [`machines_outside`] join as new nodes. `paused` is the pause that the backup had.
#[must_use]
pub fn finish_restore(
    state: &ClusterState,
    spec: &Spec,
    inventory: &Inventory,
    swarm: &SwarmView,
    paused: Option<&str>,
    now: Timestamp,
) -> ClusterState {
    let mut next = state.clone();
    if state.paused.as_deref() != Some(RESTORE_PAUSE) {
        return next;
    }
    next.paused = paused.filter(|it| *it != RESTORE_PAUSE).map(str::to_owned);
    for address in spec.members.keys() {
        let is_manager = spec.managers().contains(address);
        if inventory.volume_of(address).is_none() {
            // The volume of a worker in a cloud has data, and its loss needs a person's decision.
            if is_manager || inventory.self_reported {
                let approval = Approval::ReplaceVolume(address.clone());
                next.approvals.insert(approval);
            }
        } else if is_manager && !swarm.nodes_of(address).any(|it| it.manager.is_some()) {
            next.approvals.insert(Approval::Rejoin(address.clone()));
        }
    }
    for machine in machines_outside(spec, inventory, swarm) {
        let address = &machine.ownership.address;
        // The usual repair replaces the remaining slots, after their timeout.
        if address.slot().is_some() && next.size() > MAX_STATE_BYTES / 2 {
            continue;
        }
        if spec.has_volume(address) {
            next.approvals.insert(Approval::Rejoin(address.clone()));
        }
        let (kind, generation) = (OperationKind::Repair, Generation(state.epoch.0));
        let mut operation = Operation::new(
            kind,
            kit_model::Phase::Terminate,
            generation,
            state.revision.clone(),
            now,
        );
        operation.pending_termination.insert(machine.id.clone());
        next.operations.insert(address.clone(), operation);
    }
    next
}
