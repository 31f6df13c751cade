//! The nodes of a transfer, and the check of I32 for data that follows its label.
//!
//! The nodes obey the cluster state, as Kit's agent does. The check reads only containers, disks,
//! the operator's file and the operator's consents.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kit_model::{
    Address, CopyProgress, LocalData, NodeId, Spec, TaskState, Timestamp, Transfer, TransferPhase,
    TransferReport, TransferState,
};
use kit_planner::{DataEffect, DataFate};
use kit_sim::DiskId;

use super::{Host, HostsById, RunningService, TICK};
use crate::simulation::Simulation;
use crate::stack::DataOutcome;
use crate::{FaultKind, TimelineActor};

/// Time of the copy while the services run, and of the last pass.
const COPY_TIME: Duration = Duration::from_secs(15);
const FINISH_TIME: Duration = Duration::from_secs(5);

/// Kit's agents on the two nodes of a transfer.
#[derive(Debug, Clone, Default)]
pub(super) struct Agents {
    /// The transfer that they know, with their result.
    work: Option<(Timestamp, TransferState)>,
    /// Duration of the present pass so far.
    worked: Duration,
    pub(super) reports: BTreeMap<NodeId, TransferReport>,
}

/// Containers and copies of one service.
#[derive(Debug, Clone, Default)]
pub(super) struct MovedRows {
    /// Nodes on which a container writes. One that is cut off continues without its task.
    writers: BTreeSet<NodeId>,
    /// Member, disks and time of the last confirmed row.
    last_row: Option<(Address, Vec<DiskId>, Timestamp)>,
    /// For each disk with a copy, the time up to which it has the rows of other disks.
    copies: BTreeMap<DiskId, BTreeMap<DiskId, Timestamp>>,
    /// True from a consent until the service has started elsewhere, and has one writer again.
    is_given_up: bool,
}

impl MovedRows {
    pub(super) fn copied_until(&self, written: &DiskId, reader: &DiskId) -> Option<Timestamp> {
        self.copies.get(reader)?.get(written).copied()
    }

    pub(super) fn note_consent(&mut self, loss: &DataEffect) {
        self.is_given_up |= loss.fate != DataFate::Deleted || !loss.is_old_copy;
    }

    /// Returns the member with the last row, if these disks of another one lack that.
    fn lacks_row_of(&self, member: &Address, disks: &[DiskId]) -> Option<&Address> {
        let (former, written, at) = self.last_row.as_ref()?;
        let mut pairs = written.iter().zip(disks);
        (former != member
            && pairs.any(|(written, reader)| self.copied_until(written, reader) < Some(*at)))
        .then_some(former)
    }
}

/// True if a label that only one member has in `spec` places the data of `service`.
fn has_one_member(service: &RunningService, spec: &Spec) -> bool {
    spec.unique_labels()
        .keys()
        .any(|label| label.places_data_of(&service.listed))
}

impl Simulation {
    /// Lets the nodes of a transfer work for one tick.
    pub(super) fn advance_transfer(&mut self) {
        let transfer = self
            .history
            .state
            .as_ref()
            .and_then(|state| state.data_moves.transfer.clone());
        let Some(transfer) = transfer.filter(|it| it.phase != TransferPhase::Start) else {
            return;
        };
        self.relist_services();
        let hosts = self.hosts_of_tasks();
        let ends = transfer
            .nodes
            .each_ref()
            .map(|node| hosts.get(node).filter(|host| host.actual.runs));
        let state = match (self.scheduler.transfer.work.take(), ends) {
            (Some((id, state)), [Some(from), Some(to)]) if id == transfer.id => {
                self.next_transfer_state(&transfer, state, [from, to])
            }
            _ if transfer.stops_services() => TransferState::Failed("it has restarted".to_owned()),
            _ => {
                self.scheduler.transfer.worked = Duration::ZERO;
                TransferState::Copying
            }
        };
        let report = TransferReport {
            id: transfer.id,
            state: state.clone(),
            progress: CopyProgress::default(),
        };
        let senders = ends
            .into_iter()
            .flatten()
            .filter(|host| host.actual.healthy);
        let reports = senders
            .map(|host| (host.listed.id.clone(), report.clone()))
            .collect();
        self.scheduler.transfer.work = Some((transfer.id, state));
        if self.scheduler.transfer.reports != reports {
            self.scheduler.transfer.reports = reports;
            self.wake_controllers();
        }
    }

    fn next_transfer_state(
        &mut self,
        transfer: &Transfer,
        state: TransferState,
        [from, to]: [&Host; 2],
    ) -> TransferState {
        let moves = |service: &RunningService| {
            transfer
                .labels
                .iter()
                .any(|label| label.places_data_of(&service.listed))
        };
        let is_quiet = self
            .scheduler
            .services
            .iter()
            .filter(|it| moves(it))
            .all(|it| {
                transfer
                    .nodes
                    .iter()
                    .all(|node| !it.moved.writers.contains(node))
            });
        let (time, next) = match (&state, transfer.phase) {
            _ if !from.actual.healthy
                || !to.actual.healthy
                || self.source_of_orders().is_none() =>
            {
                return state;
            }
            (TransferState::Copying, _) => (COPY_TIME, TransferState::CaughtUp),
            (TransferState::CaughtUp, TransferPhase::Finish) if is_quiet => {
                (FINISH_TIME, TransferState::Verified)
            }
            _ => return state,
        };
        self.scheduler.transfer.worked += TICK;
        if self.scheduler.transfer.worked < time {
            return state;
        }
        self.scheduler.transfer.worked = Duration::ZERO;
        if next == TransferState::Verified {
            let mut services = std::mem::take(&mut self.scheduler.services);
            for service in services.iter_mut().filter(|it| moves(it)) {
                self.copy_rows(service, from, to);
            }
            self.scheduler.services = services;
            self.advance_tasks();
        }
        next
    }

    fn copy_rows(&mut self, service: &mut RunningService, from: &Host, to: &Host) {
        for (source, target) in self
            .disks_on(service, from)
            .into_iter()
            .zip(self.disks_on(service, to))
        {
            let mut rows = service
                .moved
                .copies
                .get(&source)
                .cloned()
                .unwrap_or_default();
            rows.insert(source, self.at);
            service.moved.copies.insert(target, rows);
        }
        service.data.add_home(&to.actual.address);
        let what = format!(
            "{} has a verified copy of the data of {}",
            to.actual.address, service.listed.name
        );
        self.log(
            TimelineActor::Swarm,
            "copied",
            Some(&to.actual.address),
            what,
        );
    }

    /// Follows the containers of the services that a label places, and checks I32.
    pub(super) fn check_moved_rows(&mut self, hosts: &HostsById) {
        let mut services = std::mem::take(&mut self.scheduler.services);
        for service in services.iter_mut().filter(|it| {
            !it.listed.data.is_empty()
                && it.listed.constraints().any(|it| it.node_label().is_some())
        }) {
            self.report_copies(service, hosts);
            let before = std::mem::take(&mut service.moved.writers);
            let writes = |host: &&Host| {
                let id = &host.listed.id;
                let has = |state| {
                    service
                        .tasks_in(state)
                        .any(|task| !task.is_dead && task.node.as_ref() == Some(id))
                };
                host.actual.runs
                    && (has(TaskState::Running)
                        || (before.contains(id)
                            && (has(TaskState::Stopping) || !host.actual.healthy)))
            };
            let writers = Vec::from_iter(hosts.values().filter(writes));
            service.moved.writers = writers.iter().map(|host| host.listed.id.clone()).collect();
            if let Some((_, _, at)) = service
                .moved
                .last_row
                .as_mut()
                .filter(|_| !before.is_empty())
            {
                *at = self.at;
            }
            if service.moved.writers != before
                && self
                    .history
                    .specs
                    .values()
                    .all(|spec| has_one_member(service, spec))
            {
                self.check_writers(service, &writers);
            }
        }
        self.scheduler.services = services;
    }

    /// Each node reports the names of its volumes, also a new node on an old disk.
    fn report_copies(&self, service: &mut RunningService, hosts: &HostsById) {
        if service.moved.copies.is_empty()
            || !service
                .listed
                .data
                .iter()
                .any(|it| matches!(it, LocalData::Volume(_)))
        {
            return;
        }
        for host in hosts.values().filter(|host| host.actual.healthy) {
            if self
                .disks_on(service, host)
                .iter()
                .any(|disk| service.moved.copies.contains_key(disk))
            {
                service.listed.used_nodes.insert(host.listed.id.clone());
            }
        }
    }

    fn check_writers(&mut self, service: &mut RunningService, writers: &[&Host]) {
        let name = &service.listed.name;
        match writers {
            [one, other, ..] if !service.moved.is_given_up => {
                self.report_violation(
                    "I32",
                    format!(
                        "{name} writes on both {} and {}",
                        one.actual.address, other.actual.address
                    ),
                );
            }
            [host] => {
                let (member, disks) = (&host.actual.address, self.disks_on(service, host));
                if let Some(former) = service.moved.lacks_row_of(member, &disks).cloned()
                    && !std::mem::take(&mut service.moved.is_given_up)
                    && !service
                        .moved
                        .last_row
                        .iter()
                        .flat_map(|(_, disks, _)| disks)
                        .any(|disk| {
                            service.rows.discarded.contains(disk)
                                || self.has_lost_root_disk(disk, &former)
                        })
                {
                    self.report_violation(
                        "I32",
                        format!("{name} starts on {member} without its last rows from {former}"),
                    );
                }
                service.moved.last_row = Some((member.clone(), disks, self.at));
            }
            _ => {}
        }
    }

    /// True if a fault has hit `member`, and this root disk is gone.
    fn has_lost_root_disk(&self, disk: &DiskId, member: &Address) -> bool {
        matches!(disk, DiskId::Root(..))
            && self.damage.was_hit(member, Timestamp::ZERO)
            && self
                .cloud
                .live_machines_at(member)
                .all(|machine| machine.disk_id() != *disk)
    }

    /// True if the operator has left data behind.
    pub(in crate::simulation) fn has_given_up_data(&self) -> bool {
        self.scheduler
            .services
            .iter()
            .any(|it| it.data.outcome >= DataOutcome::NeedsConsent)
    }

    /// True if each revision has one member for the volumes of this service, and the operator has
    /// given up no move. No change then needs a consent for it.
    pub(in crate::simulation) fn can_always_move(&self, name: &str) -> bool {
        self.has_fault(FaultKind::MoveData)
            && self.scheduler.services.iter().any(|it| {
                // After the loss of a node or a disk, an old copy may be the last one.
                let is_lost = |(member, ..): &(Address, _, _)| self.may_have_lost_state(member);
                let mut homes = self.wanted.unique_labels().into_values();
                it.listed.name == name
                    && !it.moved.last_row.iter().any(is_lost)
                    && !homes.any(|home| self.may_have_lost_state(home))
                    && it.data.outcome == DataOutcome::Kept
                    && it
                        .listed
                        .data
                        .iter()
                        .all(|place| matches!(place, LocalData::Volume(_)))
                    && self
                        .history
                        .specs
                        .values()
                        .all(|spec| has_one_member(it, spec))
            })
    }
}
