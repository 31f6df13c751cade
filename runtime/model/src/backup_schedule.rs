//! Scheduled backups: the field `backup` of the managers.

use std::collections::BTreeSet;
use std::time::Duration;

use kit_graph::{Script, Value};

use crate::fields::{Parsed, duration, from_text, list, optional, record, required, script};
use crate::{RepositorySettings, Timestamp};

/// Settings of scheduled backups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupSchedule {
    /// Time between two backups.
    pub every: Duration,
    /// Public keys of age.
    pub recipients: Vec<String>,
    /// Script that stores a backup of the Swarm outside of the cluster.
    pub upload: Option<Script>,
    /// Storage for the Swarm and the data of services.
    pub repository: Option<RepositorySettings>,
}

impl BackupSchedule {
    /// Reads the field `backup`.
    pub(crate) fn from_field(field: &Value) -> Parsed<Self> {
        let fields = record(field)?;
        Ok(Self {
            every: required(fields, "every", duration)?,
            recipients: required(fields, "recipients", |keys| {
                list(keys)?.iter().map(from_text).collect()
            })?,
            upload: optional(fields, "upload", script)?,
            repository: RepositorySettings::from_fields(fields)?,
        })
    }

    /// Returns the names of its secrets.
    #[must_use]
    pub fn secrets(&self) -> BTreeSet<&str> {
        let of_repository = self.repository.iter().flat_map(RepositorySettings::secrets);
        self.upload
            .iter()
            .flat_map(Script::secrets)
            .chain(of_repository)
            .collect()
    }

    /// True if the next backup is due. `last` is the time of the last uploaded one. A time far in
    /// the future is from a wrong clock, and must not prevent backups.
    #[must_use]
    pub fn is_due(&self, last: Option<Timestamp>, now: Timestamp) -> bool {
        last.is_none_or(|last| (now - last).max(last - now) >= self.every)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_is_due_at_first_after_its_interval_and_after_a_wrong_clock() {
        let minutes = |count| Timestamp::ZERO + Duration::from_mins(count);
        let schedule = BackupSchedule {
            every: Duration::from_mins(60),
            recipients: Vec::new(),
            upload: None,
            repository: None,
        };
        let is_due = |last| schedule.is_due(Some(minutes(last)), minutes(100));
        assert!(schedule.is_due(None, minutes(100)));
        assert!(is_due(40));
        assert!(!is_due(41));
        assert!(!is_due(101), "the clock of the former leader was ahead");
        assert!(is_due(100_000));
    }
}
