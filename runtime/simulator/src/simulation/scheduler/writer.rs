//! The writer, and the check of I32.
//!
//! On each node that runs it, a service writes one row a second to each mount. A row belongs to
//! the disk that has that mount, and to the copies of that disk from later snapshots.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use kit_model::{Address, Availability, LocalData, TaskState, Timestamp};
use kit_sim::DiskId;

use super::{Host, HostsById, RunningService};
use crate::simulation::Simulation;
use crate::stack::DataOutcome;

/// Rows of one service.
#[derive(Debug, Clone, Default)]
pub(super) struct Rows {
    written: BTreeMap<Store, Writes>,
    /// Stores to which tasks have written since the last tick.
    open: BTreeSet<Store>,
    /// Disks whose loss the operator has accepted. Tasks may write to one until it is replaced.
    pub(super) discarded: BTreeSet<DiskId>,
}

/// One place of a service's data on one disk.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Store {
    /// Position in the service's list of data.
    pub(super) place: usize,
    pub(super) disk: DiskId,
}

#[derive(Debug, Clone)]
struct Writes {
    /// Member or slot that had the disk.
    address: Address,
    /// Times in which tasks wrote, the earliest first. Never empty.
    times: Vec<Range<Timestamp>>,
    /// True if the operator has given these rows up, and no task has returned to them.
    is_given_up: bool,
}

impl Writes {
    /// Returns the number of rows that are newer than `time`.
    fn rows_after(&self, time: Timestamp) -> u64 {
        let times = self.times.iter();
        let total: Duration = times
            .map(|span| span.end.max(time) - span.start.max(time))
            .sum();
        total.as_secs() + u64::from(total.subsec_nanos() > 0)
    }
}

impl Rows {
    /// Returns the stores in which `address` has written rows.
    pub(super) fn stores_of(&self, address: &Address) -> impl Iterator<Item = &Store> {
        let written = self.written.iter();
        written.filter_map(move |(store, writes)| (writes.address == *address).then_some(store))
    }

    /// Returns the stores that have rows.
    pub(super) fn stores(&self) -> impl Iterator<Item = &Store> {
        self.written.keys()
    }

    /// Records that the operator has given up the rows on the disks that `address` has had so far.
    pub(super) fn give_up(&mut self, address: &Address) {
        for writes in self.written.values_mut() {
            writes.is_given_up |= writes.address == *address;
        }
    }

    /// Records that the operator accepts the loss of the disks that `address` has had so far, except
    /// those that it `keeps`.
    pub(super) fn discard(&mut self, address: &Address, keeps: &[DiskId]) {
        let own = self
            .written
            .iter()
            .filter(|(_, writes)| writes.address == *address);
        let disks = own.map(|(store, _)| store.disk.clone());
        self.discarded
            .extend(disks.filter(|disk| !keeps.contains(disk)));
    }

    /// Confirms the rows since the last tick, and continues in `stores`.
    fn write(&mut self, stores: BTreeMap<Store, &Address>, at: Timestamp) {
        for store in &self.open {
            let writes = self.written.get_mut(store);
            if let Some(span) = writes.and_then(|writes| writes.times.last_mut()) {
                span.end = at;
            }
        }
        for (store, &address) in stores
            .iter()
            .filter(|(store, _)| !self.open.contains(store))
        {
            let writes = self.written.entry(store.clone()).or_insert_with(|| Writes {
                address: address.clone(),
                times: Vec::new(),
                is_given_up: false,
            });
            writes.times.push(at..at);
            writes.is_given_up = false;
        }
        self.open = stores.into_keys().collect();
    }
}

impl Simulation {
    /// Returns the address of the volume on which a member has `place`. `None` for a root disk.
    pub(super) fn volume_with(&self, place: &LocalData, address: &Address) -> Option<Address> {
        let mut specs = self.history.specs.values();
        let spec = specs.find(|spec| spec.has_volume(address))?;
        let data_volume = spec.volume(&address.data_volume());
        let mount = data_volume.and_then(|volume| volume.properties.get("mount")?.as_str());
        if mount.is_some_and(|mount| place.is_in(mount)) {
            return Some(address.data_volume());
        }
        let is_in_docker = matches!(place, LocalData::Volume(_)) || place.is_in("/var/lib/docker");
        (is_in_docker || self.cluster.has_hosts()).then(|| address.clone())
    }

    /// Records that a person joins `member` as an active node, which no hold can prevent.
    pub(in crate::simulation) fn note_join_by_hand(&mut self, member: &Address) {
        let present = Vec::from_iter(
            self.cloud
                .volumes_at(member)
                .map(kit_sim::SimVolume::disk_id),
        );
        for service in &mut self.scheduler.services {
            service.rows.discard(member, &present);
        }
    }

    /// Returns the disks of [`Self::stores_on`].
    pub(super) fn disks_on(&self, service: &RunningService, host: &Host) -> Vec<DiskId> {
        self.stores_on(service, host)
            .into_iter()
            .map(|store| store.disk)
            .collect()
    }

    /// Returns the stores that a task of `service` would use on `host`.
    pub(super) fn stores_on(&self, service: &RunningService, host: &Host) -> Vec<Store> {
        let store = |(place, data)| {
            let disk = match self.volume_with(data, &host.actual.address) {
                Some(volume) => self.cloud.volumes_at(&volume).next()?.disk_id(),
                None => self.cloud.machine(host.actual.machine.as_ref()?)?.disk_id(),
            };
            Some(Store { place, disk })
        };
        service
            .listed
            .data
            .iter()
            .enumerate()
            .filter_map(store)
            .collect()
    }

    /// Returns the time up to which `reader` has the rows of `store`. `None` if it has none.
    pub(super) fn readable_until(&self, store: &Store, reader: &DiskId) -> Option<Timestamp> {
        match reader {
            _ if *reader == store.disk => Some(self.at),
            DiskId::Root(..) => None,
            DiskId::Volume(id, _) => {
                let mut copies = self.cloud.volume(id)?.disk.copies.iter();
                copies
                    .find(|(disk, _)| *disk == store.disk)
                    .map(|(_, at)| *at)
            }
        }
    }

    /// Lets the tasks of all services write, and checks I32. Tasks also write without a leader.
    pub(super) fn write_rows(&mut self, hosts: &HostsById) {
        let mut services = std::mem::take(&mut self.scheduler.services);
        for service in services
            .iter_mut()
            .filter(|service| !service.listed.data.is_empty())
        {
            let tasks = service
                .tasks_in(TaskState::Running)
                .filter(|task| !task.is_dead);
            let writers = tasks.filter_map(|task| task.host(hosts));
            let stores = writers.filter(|host| host.actual.runs).flat_map(|host| {
                let stores = self.stores_on(service, host).into_iter();
                stores.map(move |store| (store, &host.actual.address))
            });
            let stores = stores.collect();
            service.rows.write(stores, self.at);
            let is_member = |host: &&Host| host.actual.address.slot().is_none();
            for host in hosts
                .values()
                .filter(|host| host.actual.healthy)
                .filter(is_member)
            {
                let unnamed = self.unnamed_loss(service, host);
                if unnamed > 0 && host.listed.availability == Availability::Active {
                    let (name, address) = (&service.listed.name, &host.actual.address);
                    let what = format!(
                        "{address} accepts tasks, although its disk lacks {unnamed} rows of {name}"
                    );
                    self.report_violation("I32", what);
                }
            }
        }
        self.scheduler.services = services;
    }

    /// Returns the number of rows that the volumes of a member had and now lack, except those that the
    /// operator was told of and gave up.
    fn unnamed_loss(&self, service: &mut RunningService, host: &Host) -> u64 {
        let (address, mut missing) = (&host.actual.address, 0);
        let own = |(store, writes): &(&Store, &Writes)| {
            writes.address == *address && matches!(store.disk, DiskId::Volume(..))
        };
        for (store, writes) in service.rows.written.iter().filter(own) {
            let mut current = self.stores_on(service, host).into_iter();
            let Some(current) = current.find(|current| current.place == store.place) else {
                continue;
            };
            let until = self.present_until(service, store, &current.disk);
            if until.is_some() && matches!(service.listed.data[store.place], LocalData::Volume(_)) {
                // Each node reports the names of its volumes, also a new node on an old disk.
                service.listed.used_nodes.insert(host.listed.id.clone());
            }
            if !writes.is_given_up && !service.rows.discarded.contains(&store.disk) {
                let accepted = service
                    .backups
                    .accepted_from(store)
                    .map_or(0, |time| writes.rows_after(time));
                missing += writes
                    .rows_after(until.unwrap_or(Timestamp::ZERO))
                    .saturating_sub(accepted);
            }
        }
        missing
    }

    /// Counts the rows that each service cannot read at the end of the run, and checks that Kit has
    /// named each lost volume, also that of a member that takes no tasks anyway.
    pub(in crate::simulation) fn count_lost_rows(&mut self) {
        if self.scheduler.is_empty() {
            return;
        }
        let hosts = self.hosts_of_tasks();
        self.write_rows(&hosts);
        let mut services = std::mem::take(&mut self.scheduler.services);
        for service in &mut services {
            for host in hosts.values().filter(|host| host.actual.healthy) {
                if self.violation.is_none() && self.unnamed_loss(service, host) > 0 {
                    let (name, address) = (&service.listed.name, &host.actual.address);
                    let what = format!("Kit never said that {address} has lost rows of {name}");
                    self.report_violation("I32", what);
                }
            }
            let places = 0..service.listed.data.len();
            let counts = places.map(|place| self.lost_and_all_rows(service, place));
            let Some(((lost, all), outage)) = counts.max().zip(service.outage.as_mut()) else {
                continue;
            };
            (outage.lost_rows, outage.rows) = (lost, all);
            if lost > 0 {
                outage.data_outcome = service.data.outcome.max(DataOutcome::LostInFailure);
            }
        }
        self.scheduler.services = services;
    }

    fn lost_and_all_rows(&self, service: &RunningService, place: usize) -> (u64, u64) {
        let Rows { written, open, .. } = &service.rows;
        let mut readers = Vec::from_iter(open.iter().map(|store| store.disk.clone()));
        let mut wanted = service.tasks.iter().filter(|task| task.is_wanted());
        if open.is_empty() || wanted.any(|task| task.state != TaskState::Running) {
            // A task that waits may return to any disk that exists.
            let volumes = self.cloud.volumes().filter(|volume| !volume.retired);
            readers.extend(volumes.map(kit_sim::SimVolume::disk_id));
            let machines = self
                .cloud
                .machines()
                .filter(|machine| !machine.state.is_terminal());
            readers.extend(machines.map(kit_sim::SimMachine::disk_id));
        }
        let (mut lost, mut all) = (0, 0);
        for (store, writes) in written.iter().filter(|(store, _)| store.place == place) {
            let times = readers
                .iter()
                .filter_map(|reader| self.present_until(service, store, reader));
            let times = times.chain(
                readers
                    .iter()
                    .filter_map(|reader| service.moved.copied_until(&store.disk, reader)),
            );
            lost += writes.rows_after(times.max().unwrap_or(Timestamp::ZERO));
            all += writes.rows_after(Timestamp::ZERO);
        }
        (lost, all)
    }
}
