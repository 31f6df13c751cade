//! The backups in a repository, and which of them a restore takes or an expiry deletes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use itertools::Itertools as _;
use kit_model::{BackupSummary, Timestamp};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use serde::{Deserialize, Serialize};

use crate::{Error, Result};

/// [`StoredBackup::name`] in the repository of the Swarm. No service can have it.
pub const SWARM: &str = "(swarm)";

/// Tag of a snapshot with data. Kit deletes no snapshot of others.
pub(crate) const DATA_TAG: &str = "kit";

/// Start of the tag of a receipt. A [`StoredBackup`] follows, as JSON.
const RECEIPT_TAG: &str = "kit.receipt=";

/// restic splits tags at commas.
const ESCAPED: &AsciiSet = &CONTROLS.add(b',').add(b'%');

/// A backup that was complete.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredBackup {
    /// ID of the snapshot with the data.
    pub id: String,
    /// `SERVICE`, or `SERVICE.SLOT` if each replica has its own data.
    pub name: String,
    /// Position among the backups of that name.
    pub number: u64,
    #[serde(flatten)]
    pub summary: BackupSummary,
    /// Path in the snapshot, by the path in the container. Empty for a dump.
    pub(crate) paths: BTreeMap<String, PathBuf>,
    /// Identity of the directories, or of the cluster. It changes if they are created again.
    pub(crate) origin: String,
    /// Hash of the settings. A change makes a backup due.
    pub(crate) settings: String,
    /// The database in a live copy.
    pub(crate) database: Option<String>,
    /// ID of the receipt's snapshot.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) receipt: String,
}

/// Splits a [`StoredBackup::name`]. Docker allows no dot in that of a service.
pub(crate) fn service_and_slot(name: &str) -> (&str, Option<&str>) {
    name.split_once('.')
        .map_or((name, None), |(service, slot)| (service, Some(slot)))
}

impl StoredBackup {
    #[must_use]
    pub fn service(&self) -> &str {
        service_and_slot(&self.name).0
    }

    /// Returns the ID as restic prints it.
    #[must_use]
    pub fn short_id(&self) -> &str {
        self.id.get(..8).unwrap_or(&self.id)
    }

    /// True if it has less than half of the data of an `earlier` one.
    #[must_use]
    pub fn has_shrunk_from(&self, earlier: &Self) -> bool {
        self.summary.bytes < earlier.summary.bytes / 2
    }

    pub(crate) fn is_good(&self) -> bool {
        self.summary.consistency.is_good()
    }

    pub(crate) fn tag(&self) -> Result<String> {
        Ok(format!(
            "{RECEIPT_TAG}{}",
            utf8_percent_encode(&serde_json::to_string(self)?, ESCAPED)
        ))
    }
}

/// An entry of `restic snapshots --json`.
#[derive(Deserialize)]
pub(crate) struct Snapshot {
    id: String,
    #[serde(default)]
    tags: Vec<String>,
    /// Its first ID, if a person has given it another one with `restic copy`, `tag` or `repair`.
    original: Option<String>,
}

#[derive(Default)]
pub(crate) struct Catalog {
    /// By name, and then the oldest first.
    pub(crate) backups: Vec<StoredBackup>,
    /// Snapshots of failed attempts, and receipts without their data.
    leftovers: Vec<String>,
}

impl Catalog {
    pub(crate) fn new(snapshots: &[Snapshot]) -> Self {
        // A changed snapshot may lack files, so it is no good backup. But it may be the only copy.
        let former_ids = BTreeSet::from_iter(snapshots.iter().flat_map(|it| &it.original));
        let with_data = snapshots
            .iter()
            .filter(|it| it.original.is_none())
            .filter(|it| it.tags.iter().any(|tag| tag == DATA_TAG));
        let mut unclaimed = BTreeSet::from_iter(with_data.map(|it| &it.id));
        let (mut catalog, mut knows_all) = (Self::default(), true);
        for Snapshot { id, tags, .. } in snapshots {
            let Some(text) = tags.iter().find_map(|tag| tag.strip_prefix(RECEIPT_TAG)) else {
                continue;
            };
            match serde_json::from_str::<StoredBackup>(
                &percent_decode_str(text).decode_utf8_lossy(),
            ) {
                Ok(backup) if unclaimed.remove(&backup.id) => catalog.add(StoredBackup {
                    receipt: id.clone(),
                    ..backup
                }),
                Ok(backup) if former_ids.contains(&backup.id) => {}
                Ok(_) => catalog.leftovers.push(id.clone()),
                // A later version may have written it.
                Err(_) => knows_all = false,
            }
        }
        catalog
            .leftovers
            .extend(unclaimed.into_iter().filter(|_| knows_all).cloned());
        catalog
    }

    pub(crate) fn add(&mut self, backup: StoredBackup) {
        let position = self
            .backups
            .partition_point(|it| (&it.name, it.number) <= (&backup.name, backup.number));
        self.backups.insert(position, backup);
    }

    /// Returns the backups of a name, the newest first.
    pub(crate) fn of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a StoredBackup> {
        self.backups
            .iter()
            .rev()
            .filter(move |backup| backup.name == name)
    }

    /// Returns the IDs of the snapshots to delete. Each name keeps its `keep` newest good backups,
    /// and as many that were the last one before a loss: a database that starts empty has good
    /// backups too.
    pub(crate) fn expired(&self, keep: usize) -> Vec<&str> {
        let mut expired = Vec::from_iter(self.leftovers.iter().map(String::as_str));
        for all in self.backups.chunk_by(|one, other| one.name == other.name) {
            let good = || all.iter().rev().filter(|it| it.is_good());
            let before_loss = good().tuple_windows().filter_map(|(later, earlier)| {
                (later.origin != earlier.origin || later.has_shrunk_from(earlier))
                    .then_some(earlier)
            });
            let retained = all
                .iter()
                .rev()
                .take(keep)
                .chain(good().take(keep))
                .chain(before_loss.take(keep));
            let retained = BTreeSet::from_iter(retained.map(|it| &it.id));
            let others = all.iter().filter(|it| !retained.contains(&it.id));
            expired.extend(others.flat_map(|it| [it.id.as_str(), it.receipt.as_str()]));
        }
        expired
    }
}

/// The backup that a person wants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Choice {
    Latest,
    /// The newest one that began until then.
    Until(Timestamp),
    /// The start of an ID.
    Id(String),
}

/// Returns the backup of `service`, or one for each slot.
///
/// # Errors
/// If there is none, or it is not good. An earlier good one may be from before the database had a
/// file, so a person must choose.
pub fn choose<'a>(
    backups: &'a [StoredBackup],
    service: &str,
    choice: &Choice,
) -> Result<Vec<&'a StoredBackup>> {
    let fits = |backup: &&StoredBackup| {
        backup.service() == service
            && match choice {
                Choice::Latest => true,
                Choice::Until(time) => backup.summary.taken_at <= *time,
                Choice::Id(id) => backup.id.starts_with(id),
            }
    };
    let newest_first = backups
        .iter()
        .filter(fits)
        .sorted_by_key(|it| it.number)
        .rev();
    let mut chosen = newest_first.unique_by(|it| &it.name).collect_vec();
    // The service may have changed between one volume and one for each slot.
    if let Some(last) = chosen.iter().copied().max_by_key(|it| it.summary.taken_at) {
        chosen.retain(|it| (it.name == service) == (last.name == service));
    }
    match chosen
        .iter()
        .find(|it| !it.is_good() && !matches!(choice, Choice::Id(_)))
    {
        Some(live) => Err(Error::NotGood(
            live.name.clone(),
            live.short_id().to_owned(),
        )),
        None if chosen.is_empty() => Err(Error::NoBackup(service.to_owned())),
        None => Ok(chosen),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::assert_matches;

    use kit_model::Consistency;

    use super::*;

    pub(crate) fn backup(number: u64) -> StoredBackup {
        StoredBackup {
            id: format!("d{number}"),
            name: "db".to_owned(),
            number,
            summary: BackupSummary {
                taken_at: Timestamp::from_millis(number),
                consistency: Consistency::Dump,
                bytes: 100,
            },
            paths: [("/data".to_owned(), "/srv/a,%2C".into())].into(),
            origin: String::new(),
            settings: String::new(),
            database: None,
            receipt: format!("r{number}"),
        }
    }

    /// Returns the backups 1 to 5, with a change in those after the second.
    fn catalog(change: fn(&mut StoredBackup)) -> Catalog {
        let mut backups = Vec::from_iter((1..=5).map(backup));
        backups[2..].iter_mut().for_each(change);
        Catalog {
            backups,
            leftovers: Vec::new(),
        }
    }

    fn snapshot(id: &str, tag: &str) -> Snapshot {
        Snapshot {
            id: id.to_owned(),
            tags: tag.split(',').map(str::to_owned).collect(),
            original: None,
        }
    }

    #[test]
    fn only_data_with_a_receipt_is_a_backup() {
        let mut snapshots = vec![
            snapshot("d1", DATA_TAG),
            snapshot("r1", &backup(1).tag().unwrap()),
            snapshot("d2", DATA_TAG),
            snapshot("r3", &backup(3).tag().unwrap()),
            snapshot("by-hand", ""),
        ];
        assert_eq!(Catalog::new(&snapshots).backups, [backup(1)]);
        assert_eq!(Catalog::new(&snapshots).expired(1), ["r3", "d2"]);
        snapshots.push(snapshot("r2", "kit.receipt=of a later version"));
        assert_eq!(Catalog::new(&snapshots).expired(1), ["r3"]);
    }

    #[test]
    fn snapshots_that_a_person_has_copied_do_not_expire() {
        let copies = [
            snapshot("d1", DATA_TAG),
            snapshot("r1", &backup(1).tag().unwrap()),
        ]
        .map(|first| Snapshot {
            id: format!("copy of {}", first.id),
            original: Some(first.id),
            tags: first.tags,
        });
        assert!(Catalog::new(&copies).expired(1).is_empty());
    }

    #[test]
    fn last_good_backup_before_a_loss_does_not_expire() {
        assert!(catalog(|_| ()).expired(1).contains(&"d2"));
        for catalog in [
            catalog(|it| it.origin = "new disk".to_owned()),
            catalog(|it| it.summary.bytes = 10),
            catalog(|it| it.summary.consistency = Consistency::LiveDatabase),
        ] {
            assert_eq!(catalog.expired(1), ["d1", "r1", "d3", "r3", "d4", "r4"]);
        }
    }

    #[test]
    fn backup_from_a_wrong_clock_is_not_the_latest() {
        let mut catalog = catalog(|_| ());
        catalog.backups[0].summary.taken_at = Timestamp::MAX;
        let chosen = |choice| choose(&catalog.backups, "db", &choice).unwrap()[0].number;
        assert_eq!(chosen(Choice::Latest), 5);
        assert_eq!(chosen(Choice::Until(Timestamp::from_millis(3))), 3);
        assert_eq!(catalog.expired(4), ["d1", "r1"]);
    }

    #[test]
    fn live_copy_of_a_database_needs_its_id() {
        let backups = catalog(|it| it.summary.consistency = Consistency::LiveDatabase).backups;
        assert_matches!(
            choose(&backups, "db", &Choice::Latest),
            Err(Error::NotGood(..))
        );
        assert!(choose(&backups, "db", &Choice::Id("d5".to_owned())).is_ok());
    }
}
