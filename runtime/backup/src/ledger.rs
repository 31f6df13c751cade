//! The state of a member between its jobs: the newest backups, and failures.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{BackupFacts, Consistency, DataFacts, DataService, RevisionId, Timestamp};
use kit_system::{atomic_file, private_directory};
use serde::{Deserialize, Serialize};

use crate::catalog::{Catalog, service_and_slot};
use crate::{Error, Result, StoredBackup};

/// Pause after the first failure, and between two backups. It doubles with each failure, because an
/// attempt may stop a service.
const FIRST_PAUSE: Duration = Duration::from_mins(1);

/// Interval of live copies while the data is empty, as just after a deployment.
const EMPTY_EVERY: Duration = Duration::from_mins(10);

const MAX_BYTES: usize = 16 << 20;

/// Files of the two ledgers.
pub(crate) const OF_DATA: &str = "data.json";
pub(crate) const OF_SWARM: &str = "swarm.json";

/// Directories of the jobs on a member. Only root can read them.
#[derive(Debug, Clone)]
pub struct Directories {
    /// In memory, so that it works with a full disk.
    pub run: PathBuf,
    /// On the disk with Docker's volumes.
    pub state: PathBuf,
    pub cache: PathBuf,
}

impl Directories {
    /// Returns the state of the backups, for the managers.
    #[must_use]
    pub fn facts(&self) -> BackupFacts {
        let facts = |name| self.ledger(name).map(|ledger| ledger.facts());
        BackupFacts {
            swarm: facts(OF_SWARM).map(Box::new),
            progress: std::fs::read_to_string(self.progress()).ok(),
            ..facts(OF_DATA).unwrap_or_default()
        }
        .sanitized()
    }

    /// Returns the directory for the secrets of one job. The next job empties it.
    pub(crate) fn scratch(&self) -> PathBuf {
        self.run.join("job")
    }

    /// Returns the file that exists while the data with this `name` may be half replaced.
    pub(crate) fn exchanging(&self, name: &str) -> PathBuf {
        self.state.join(format!("exchanging-{name}"))
    }

    /// Fails if a restore has ended during the exchange of the data with this `name`.
    ///
    /// # Errors
    /// Also if the disk cannot be read.
    pub fn check_whole(&self, name: &str) -> Result<()> {
        let marker = self.exchanging(name);
        match marker.try_exists()? {
            true => Err(Error::HalfRestored(marker)),
            false => Ok(()),
        }
    }

    /// Records that the data of `service` arrives with this transfer. That makes a backup due, also
    /// if this member has a recent one from an earlier stay.
    ///
    /// # Errors
    /// If the disk cannot be written.
    pub fn note_arrival(&self, service: &str, transfer: Timestamp) -> Result<()> {
        private_directory::create(&self.state)?;
        let id = transfer.as_millis().to_string();
        Ok(atomic_file::replace_unsynced(
            &self.arrival(service),
            id.as_bytes(),
        )?)
    }

    fn arrival(&self, service: &str) -> PathBuf {
        self.state.join(format!("arrival-{service}"))
    }

    /// Adds the last arrival of a running service to the hash of its `settings`.
    pub(crate) fn with_arrival(&self, settings: String, service: &DataService) -> String {
        match std::fs::read_to_string(self.arrival(&service.name)) {
            Ok(id) if !service.is_idle => format!("{settings}-{id}"),
            _ => settings,
        }
    }

    pub(crate) fn progress(&self) -> PathBuf {
        self.scratch().join("progress")
    }

    pub(crate) fn ledger(&self, name: &str) -> Option<Ledger> {
        [&self.run, &self.state]
            .into_iter()
            .find_map(|it| atomic_file::read_json(&it.join(name), MAX_BYTES).ok()?)
    }

    /// Writes or deletes a ledger, if it has changed.
    pub(crate) fn save(&self, name: &str, ledger: Option<&Ledger>) -> Result<()> {
        if self.ledger(name).as_ref() != ledger {
            let bytes = serde_json::to_vec(&ledger)?;
            atomic_file::replace_unsynced(&self.run.join(name), &bytes)?;
            // Without it, the first job after a reboot asks the repository.
            let _ = atomic_file::replace_unsynced(&self.state.join(name), &bytes);
        }
        Ok(())
    }
}

/// Attempts since the last success.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Attempts {
    count: u32,
    last: Timestamp,
    /// Their settings. Other ones get an attempt at once.
    settings: String,
    pub(crate) error: Option<String>,
}

impl Attempts {
    /// True if the pause after them is over. It lasts at most `longest`.
    pub(crate) fn allow(&self, settings: &str, longest: Duration, now: Timestamp) -> bool {
        let pause = FIRST_PAUSE * (1 << self.count.clamp(1, 16)) / 2;
        self.count == 0
            || self.settings != settings
            || has_passed(pause.min(longest), self.last, now)
    }

    /// Counts an attempt before its start, because it may end with its machine.
    pub(crate) fn begin(&mut self, settings: &str, now: Timestamp) {
        let earlier = if self.settings == settings {
            self.count
        } else {
            0
        };
        (self.count, self.last, self.settings) =
            (earlier.saturating_add(1), now, settings.to_owned());
    }

    pub(crate) fn end<T>(&mut self, result: &Result<T>, now: Timestamp) {
        match result {
            Ok(_) => *self = Self::default(),
            Err(error) => (self.error, self.last) = (Some(error.to_string()), now),
        }
    }
}

/// A time in the future is from a wrong clock, and must not prevent backups.
pub(crate) fn has_passed(pause: Duration, since: Timestamp, now: Timestamp) -> bool {
    (now - since).max(since - now) >= pause
}

/// State of one repository.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Ledger {
    pub(crate) location: String,
    /// The revision whose credentials have opened it.
    pub(crate) opened_with: Option<RevisionId>,
    /// The newest good and the newest other backup of each name, the newest first.
    newest: Vec<StoredBackup>,
    /// The names that each service had last on this member.
    pub(crate) names: BTreeMap<String, Vec<String>>,
    pub(crate) backups: BTreeMap<String, Attempts>,
    pub(crate) opening: Attempts,
    pub(crate) check: Attempts,
    pub(crate) checked_at: Option<Timestamp>,
    /// The part of the data that the next check reads. It stays until it passes.
    pub(crate) check_part: u32,
    pub(crate) expiry_failure: Option<String>,
    /// Error of the last proof, by service.
    pub(crate) proof_failures: BTreeMap<String, String>,
}

impl Ledger {
    pub(crate) fn new(location: &str) -> Self {
        Self {
            location: location.to_owned(),
            ..Self::default()
        }
    }

    /// Records the end of an attempt to open the repository. The first backup creates it, so a
    /// member that has neither data nor backups needs none.
    pub(crate) fn end_opening<T>(
        &mut self,
        opened: &Result<T>,
        revision: &RevisionId,
        has_data: bool,
        now: Timestamp,
    ) {
        let is_needed = has_data || !self.newest.is_empty();
        match opened {
            Err(error) if is_needed || !matches!(error, Error::NoRepository(_)) => {
                self.opening.end(opened, now);
            }
            _ => (self.opening, self.opened_with) = (Attempts::default(), Some(revision.clone())),
        }
    }

    pub(crate) fn note(&mut self, catalog: &Catalog) {
        let newest_first = catalog.backups.iter().rev();
        self.newest = newest_first
            .unique_by(|it| (&it.name, it.is_good()))
            .cloned()
            .collect();
    }

    /// Returns the hash of the settings for a backup of `name`. The order for an idle service lacks
    /// its labels, which is no change of them.
    pub(crate) fn settings_of(&self, name: &str, service: &DataService) -> String {
        let settings = serde_json::json!([service.labels, service.mounts, service.files]);
        match self.newest.iter().find(|backup| backup.name == name) {
            Some(last) if service.is_idle => last.settings.clone(),
            _ => kit_graph::sha256_hex(settings.to_string().as_bytes()),
        }
    }

    pub(crate) fn is_due(
        &self,
        name: &str,
        settings: &str,
        every: Duration,
        now: Timestamp,
    ) -> bool {
        if let Some(failed) = self.backups.get(name).filter(|it| it.count > 0) {
            return failed.allow(settings, every, now);
        }
        self.newest
            .iter()
            .find(|it| it.name == name)
            .is_none_or(|last| {
                let pause = match (last.summary.consistency, last.summary.bytes) {
                    _ if last.settings != settings => FIRST_PAUSE,
                    (Consistency::Live, 0) => every.min(EMPTY_EVERY),
                    _ => every,
                };
                has_passed(pause, last.summary.taken_at, now)
            })
    }

    fn facts(&self) -> BackupFacts {
        let names = self
            .backups
            .keys()
            .chain(self.newest.iter().map(|it| &it.name))
            .unique();
        let data = names.filter_map(|name| {
            let service = service_and_slot(name).0;
            let own = || self.newest.iter().filter(|it| it.name == *name);
            let live = || Some(Error::LiveDatabase(own().next()?.database.clone()?).to_string());
            self.names
                .get(service)
                .is_none_or(|names| names.contains(name))
                .then(|| DataFacts {
                    service: service.to_owned(),
                    proof_failure: self.proof_failures.get(service).cloned(),
                    last_good: own().find(|it| it.is_good()).map(|it| it.summary),
                    failure: self
                        .backups
                        .get(name)
                        .and_then(|it| it.error.clone())
                        .or_else(live),
                })
        });
        BackupFacts {
            data: data.collect(),
            failure: self.opening.error.clone(),
            check_failure: self.check.error.clone(),
            expiry_failure: self.expiry_failure.clone(),
            checked_at: self.checked_at,
            ..BackupFacts::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::tests::backup;

    const DAY: Duration = Duration::from_hours(24);

    fn minute(number: u64) -> Timestamp {
        Timestamp::ZERO + Duration::from_mins(number)
    }

    #[test]
    fn backup_is_due_after_its_interval_a_new_label_or_a_wrong_clock() {
        let mut ledger = Ledger {
            newest: vec![backup(0)],
            ..Ledger::default()
        };
        assert!(!ledger.is_due("db", "", DAY, minute(1439)));
        assert!(ledger.is_due("db", "", DAY, minute(1440)));
        assert!(ledger.is_due("db", "new", DAY, minute(1)));
        ledger.newest[0].summary.taken_at = Timestamp::MAX;
        assert!(ledger.is_due("db", "", DAY, minute(1)));
    }

    fn reports_failure(
        newest: Vec<StoredBackup>,
        has_data: bool,
        error: fn(String) -> Error,
    ) -> bool {
        let mut ledger = Ledger {
            newest,
            ..Ledger::default()
        };
        let opened: Result<()> = Err(error("shop.workers.w2".to_owned()));
        ledger.end_opening(&opened, &RevisionId::new("r1"), has_data, minute(0));
        ledger.facts().failure.is_some()
    }

    #[test]
    fn new_member_that_waits_for_data_needs_no_repository() {
        assert!(!reports_failure(vec![], false, Error::NoRepository));
        assert!(reports_failure(vec![], false, Error::WrongKey));
    }

    #[test]
    fn missing_repository_is_a_failure_with_data_or_earlier_backups() {
        assert!(reports_failure(vec![], true, Error::NoRepository));
        assert!(reports_failure(vec![backup(0)], false, Error::NoRepository));
    }

    #[test]
    fn attempts_that_never_end_stop_a_service_less_and_less_often() {
        let mut ledger = Ledger::default();
        let attempts = (0..60).filter(|now| {
            let is_due = ledger.is_due("db", "", DAY, minute(*now));
            if is_due {
                ledger
                    .backups
                    .entry("db".to_owned())
                    .or_default()
                    .begin("", minute(*now));
            }
            is_due
        });
        assert_eq!(attempts.collect_vec(), [0, 1, 3, 7, 15, 31]);
    }

    #[test]
    fn data_that_moves_back_gets_a_backup() {
        let root = tempfile::tempdir().unwrap();
        let [run, state, cache] = ["run", "state", "cache"].map(|name| root.path().join(name));
        let directories = Directories { run, state, cache };
        let ledger = Ledger {
            newest: vec![backup(0)],
            ..Ledger::default()
        };
        let service = DataService::default();
        let is_due = || {
            ledger.is_due(
                "db",
                &directories.with_arrival(backup(0).settings, &service),
                DAY,
                minute(5),
            )
        };
        assert!(!is_due());
        directories.note_arrival(&service.name, minute(4)).unwrap();
        assert!(is_due());
    }

    #[test]
    fn end_of_a_job_makes_no_backup_due() {
        let ledger = Ledger {
            newest: vec![backup(0)],
            ..Ledger::default()
        };
        let is_due = |is_idle| {
            let service = DataService {
                is_idle,
                ..DataService::default()
            };
            ledger.is_due("db", &ledger.settings_of("db", &service), DAY, minute(5))
        };
        assert_eq!([true, false].map(is_due), [false, true]);
    }
}
