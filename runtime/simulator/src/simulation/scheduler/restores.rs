//! Backups of the writer's rows, and their restore on a held member.
//!
//! A restore fills one place at each check of the operator, so a fault can interrupt it. The
//! operator accepts only the loss of the rows after the backup: I32 still counts all others.

use std::collections::BTreeMap;

use kit_model::{Address, NodeId, Timestamp};
use kit_sim::DiskId;

use super::writer::Store;
use super::{Host, RunningService};
use crate::simulation::Simulation;
use crate::stack::DataOutcome;

/// The time up to which a copy has the rows of each store.
type Contents = BTreeMap<Store, Timestamp>;

/// Backups of one service.
#[derive(Debug, Clone, Default)]
pub(super) struct Backups {
    /// The newest one of each member.
    newest: BTreeMap<Address, Contents>,
    /// Rows that restores have written to each store.
    restored: BTreeMap<Store, Contents>,
    /// The rows that the operator was promised. Later ones may be lost.
    promised: Contents,
}

impl Backups {
    /// Returns the time after which the operator has accepted the loss of the rows of `store`.
    pub(super) fn accepted_from(&self, store: &Store) -> Option<Timestamp> {
        self.promised.get(store).copied()
    }
}

/// State of `kitc restore` for one service.
pub(in crate::simulation) enum RestoreProgress {
    NoBackup,
    Unfinished,
    /// The disk of this node has all places.
    Complete(NodeId),
}

impl Simulation {
    /// Like [`Self::readable_until`], with the rows that a restore has written to `reader`, or to
    /// the origin of its snapshot.
    pub(super) fn present_until(
        &self,
        service: &RunningService,
        store: &Store,
        reader: &DiskId,
    ) -> Option<Timestamp> {
        let restored = service.backups.restored.iter().filter(|(target, _)| {
            target.place == store.place && self.readable_until(target, reader).is_some()
        });
        let times = restored.filter_map(|(_, contents)| contents.get(store).copied());
        times.chain(self.readable_until(store, reader)).max()
    }

    /// Takes a backup on each node on which a task answers.
    pub(in crate::simulation) fn back_up_rows(&mut self) {
        let hosts = self.hosts_of_tasks();
        let mut services = std::mem::take(&mut self.scheduler.services);
        for service in &mut services {
            let homes = service.serves_on.iter().filter_map(|node| hosts.get(node));
            for host in homes.filter(|host| host.actual.healthy) {
                let contents = self.contents_on(service, host);
                service
                    .backups
                    .newest
                    .insert(host.actual.address.clone(), contents);
            }
        }
        self.scheduler.services = services;
    }

    fn contents_on(&self, service: &RunningService, host: &Host) -> Contents {
        let own = self.stores_on(service, host);
        let present = |store: &Store| {
            let reader = own.iter().find(|own| own.place == store.place)?;
            Some((
                store.clone(),
                self.present_until(service, store, &reader.disk)?,
            ))
        };
        service.rows.stores().filter_map(present).collect()
    }

    /// Restores the next place of the service `name` on `member`, if its node works.
    pub(in crate::simulation) fn continue_restore(
        &mut self,
        member: &Address,
        name: &str,
    ) -> RestoreProgress {
        let mut services = self.scheduler.services.iter();
        let Some(index) = services
            .position(|it| it.listed.name == name && it.backups.newest.contains_key(member))
        else {
            return RestoreProgress::NoBackup;
        };
        let hosts = self.hosts_of_tasks();
        let works = |host: &&Host| host.actual.healthy && host.listed.is_recorded_as(member);
        let Some(host) = hosts.values().find(works) else {
            return RestoreProgress::Unfinished;
        };
        let targets = self.stores_on(&self.scheduler.services[index], host);
        let RunningService {
            backups,
            rows,
            data,
            ..
        } = &mut self.scheduler.services[index];
        let contents = &backups.newest[member];
        for store in rows
            .stores_of(member)
            .filter(|store| !targets.contains(store))
        {
            let until = contents.get(store).copied().unwrap_or(Timestamp::ZERO);
            backups.promised.insert(store.clone(), until);
        }
        data.outcome = data.outcome.max(DataOutcome::LostWithVolume);
        let Some(next) = targets
            .into_iter()
            .find(|target| !backups.restored.contains_key(target))
        else {
            return RestoreProgress::Complete(host.listed.id.clone());
        };
        backups.restored.insert(next, contents.clone());
        RestoreProgress::Unfinished
    }
}
