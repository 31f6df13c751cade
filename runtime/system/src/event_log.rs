//! Structured events of controllers.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use itertools::Itertools as _;
use kit_model::{Address, Level, Report, Timestamp};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::atomic_file::{self, if_exists};
use crate::{OperatorError, ResultExt as _};

/// Size at which the log is rotated, in bytes. With one rotated file, the log has about 10,000
/// events.
const MAX_LOG_BYTES: u64 = 1 << 20;

/// Name of the log.
pub const EVENTS: &str = "events.jsonl";
/// Name of the rotated log.
pub const FORMER_EVENTS: &str = "events.1.jsonl";

/// Directory next to a manager's log, with a directory for the copy of each other manager's log.
pub const PEERS: &str = "peers";

/// Size of the end of a log that counts as its newest events, in bytes: several hundred.
const NEWEST_BYTES: u64 = 128 << 10;

/// Event of a controller.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventRecord {
    /// Time by the clock of the controller's machine.
    #[serde(rename = "wall_ms")]
    pub at: Timestamp,
    /// Member of the controller. None for the operator's process.
    #[serde(rename = "replica", default, skip_serializing_if = "Option::is_none")]
    pub controller: Option<Address>,
    /// Error code of a condition (`kitc explain`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// The event itself.
    #[serde(flatten)]
    pub report: Report,
}

impl EventRecord {
    /// Creates the record of a report.
    #[must_use]
    pub fn new(at: Timestamp, controller: Option<Address>, report: Report) -> Self {
        let code = report
            .reason
            .as_ref()
            .map(|reason| reason.code().to_owned());
        Self {
            at,
            controller,
            code,
            report,
        }
    }

    /// True for the start or the end of a wait that needs no attention.
    #[must_use]
    pub fn is_routine(&self) -> bool {
        let reason = self.report.reason.as_ref();
        self.report.kind == "resolved" || reason.is_some_and(kit_model::Condition::is_routine)
    }
}

/// Returns a report without an address.
pub fn report(level: Level, kind: &str, message: impl Into<String>) -> Report {
    Report {
        level,
        kind: kind.to_owned(),
        address: None,
        message: message.into(),
        reason: None,
    }
}

/// Receiver of events.
pub trait EventSink: Send + Sync {
    /// Handles one event. Errors are ignored.
    fn event(&self, event: &EventRecord);
}

/// Log file with one event per line, in JSON. It is rotated at a fixed size.
#[derive(Debug)]
pub struct EventLog {
    path: PathBuf,
    /// Held during a write, so that lines are not mixed.
    writing: Mutex<()>,
}

impl EventLog {
    /// Opens the log in `directory`.
    #[must_use]
    pub fn in_directory(directory: &Path) -> Self {
        let path = directory.join(EVENTS);
        // A crash may have left an incomplete last line. The next event needs a new line.
        if fs::read(&path).is_ok_and(|bytes| bytes.last().is_some_and(|last| *last != b'\n')) {
            let _ = atomic_file::append(&path, b"\n");
        }
        Self {
            path,
            writing: Mutex::new(()),
        }
    }

    /// Opens the copy of another manager's log.
    pub fn copy_of(&self, member: &Address) -> Self {
        let directory = self.path.with_file_name(PEERS).join(member.as_str());
        // Without it, the writes fail too, and are ignored.
        let _ = fs::create_dir_all(&directory);
        Self::in_directory(&directory)
    }

    /// Returns the newest events, the oldest first. None if the log cannot be read.
    pub fn newest(&self) -> Vec<EventRecord> {
        let mut bytes = Vec::new();
        for path in [self.path.clone(), self.path.with_file_name(FORMER_EVENTS)] {
            let wanted = NEWEST_BYTES.saturating_sub(bytes.len() as u64);
            let offset = fs::metadata(&path)
                .map_or(0, |file| file.len())
                .saturating_sub(wanted);
            bytes.splice(..0, read_from(&path, offset).unwrap_or_default());
        }
        events_in(&bytes).collect()
    }

    fn append(&self, event: &EventRecord) -> std::io::Result<()> {
        let _writing = self.writing.lock();
        if fs::metadata(&self.path).is_ok_and(|file| file.len() > MAX_LOG_BYTES) {
            fs::rename(&self.path, self.path.with_file_name(FORMER_EVENTS))?;
        }
        let mut line = serde_json::to_vec(event)?;
        line.push(b'\n');
        // With a single write, a crash can truncate a line, but never mix two.
        atomic_file::append(&self.path, &line)
    }
}

impl EventSink for EventLog {
    fn event(&self, event: &EventRecord) {
        // A full disk must not stop the controller. Its decisions are also in the cluster state.
        let _ = self.append(event);
    }
}

/// Reader of the logs of all controllers of a cluster.
pub struct EventReader {
    members: PathBuf,
    /// Number of bytes that were read from each log.
    read: BTreeMap<PathBuf, u64>,
}

impl EventReader {
    /// Returns a reader for the cluster with this directory. The first read returns all events.
    #[must_use]
    pub fn new(cluster: &Path) -> Self {
        Self::of(&cluster.join("members"))
    }

    /// Returns a reader for the members' directories in `members`.
    #[must_use]
    pub fn of(members: &Path) -> Self {
        Self {
            members: members.to_owned(),
            read: BTreeMap::new(),
        }
    }

    /// Returns the events since the last call, sorted by time: those of the members, and their
    /// copies of the other managers' events, which arrive within about ten seconds.
    ///
    /// # Errors
    /// If a log cannot be read.
    pub fn new_events(&mut self) -> Result<(Vec<EventRecord>, Vec<EventRecord>), OperatorError> {
        let members = directories_in(&self.members).at_path(&self.members)?;
        let copies = members
            .iter()
            .flat_map(|it| directories_in(&it.join(PEERS)).unwrap_or_default())
            .collect();
        Ok((self.read_logs(members)?, self.read_logs(copies)?))
    }

    fn read_logs(&mut self, directories: Vec<PathBuf>) -> Result<Vec<EventRecord>, OperatorError> {
        let mut events = Vec::new();
        for directory in directories {
            let before = self.read.get(&directory).copied();
            let length = fs::metadata(directory.join(EVENTS)).map_or(0, |file| file.len());
            let begun = before.filter(|read| length >= *read);
            let old = match begun {
                Some(_) => Vec::new(),
                // The log is new to this reader or was rotated, so the rest of the previous file
                // comes first.
                None => read_from(&directory.join(FORMER_EVENTS), before.unwrap_or(0))
                    .at_path(&directory)?,
            };
            let begun = begun.unwrap_or(0);
            let new = read_from(&directory.join(EVENTS), begun).at_path(&directory)?;
            // An incomplete line is read again with the next call.
            let whole = new
                .iter()
                .rposition(|byte| *byte == b'\n')
                .map_or(0, |last| last + 1);
            self.read.insert(directory, begun + whole as u64);
            events.extend(events_in(&old).chain(events_in(&new[..whole])));
        }
        events.sort_by_key(|event| event.at);
        Ok(events)
    }
}

/// Returns the events in the lines of a log. Skips invalid lines.
fn events_in(log: &[u8]) -> impl Iterator<Item = EventRecord> {
    log.split(|byte| *byte == b'\n')
        .filter_map(|line| serde_json::from_slice(line).ok())
}

fn directories_in(path: &Path) -> std::io::Result<Vec<PathBuf>> {
    let entries = if_exists(fs::read_dir(path))?.into_iter().flatten();
    let mut found: Vec<PathBuf> = entries.map_ok(|entry| entry.path()).try_collect()?;
    found.sort();
    Ok(found)
}

/// Returns the content of the file from `offset`. Empty if the file does not exist.
fn read_from(path: &Path, offset: u64) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(mut file) = if_exists(fs::File::open(path))? {
        file.seek(SeekFrom::Start(offset))?;
        // The log never grows to twice the rotation size.
        file.take(2 * MAX_LOG_BYTES).read_to_end(&mut bytes)?;
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn event(number: u64, message: &str) -> EventRecord {
        EventRecord::new(
            Timestamp::from_millis(number),
            Some(Address::from("managers.m1")),
            report(Level::Info, "step", message),
        )
    }

    fn reader(members: &Path) -> EventReader {
        EventReader::of(members)
    }

    #[test]
    fn log_is_rotated_and_readers_miss_no_event() {
        let members = tempfile::tempdir().unwrap();
        let directory = members.path().join("managers.m1");
        fs::create_dir(&directory).unwrap();
        let log = EventLog::in_directory(&directory);
        let message = "x".repeat(1000);
        let mut keeps_up = reader(members.path());
        let mut seen = 0;
        for number in 0..3000 {
            log.event(&event(number, &message));
            if number % 100 == 99 {
                for read in keeps_up.new_events().unwrap().0 {
                    assert_eq!(read.at.as_millis(), seen);
                    seen += 1;
                }
            }
        }
        assert_eq!(seen, 3000);
        let late = reader(members.path()).new_events().unwrap().0;
        assert_eq!(late.last().unwrap().at, Timestamp::from_millis(2999));
        assert!(
            late.windows(2)
                .all(|pair| pair[0].at + Duration::from_millis(1) == pair[1].at)
        );
        let size: u64 = fs::read_dir(&directory)
            .unwrap()
            .map(|file| file.unwrap().metadata().unwrap().len())
            .sum();
        assert!(size < 3 * MAX_LOG_BYTES, "{size}");
    }

    #[test]
    fn incomplete_line_is_skipped() {
        let members = tempfile::tempdir().unwrap();
        let directory = members.path().join("managers.m1");
        fs::create_dir(&directory).unwrap();
        EventLog::in_directory(&directory).event(&event(1, "whole"));
        let path = directory.join(EVENTS);
        let mut bytes = fs::read(&path).unwrap();
        bytes.extend_from_slice(b"{\"wall_ms\":2,\"lev");
        fs::write(&path, bytes).unwrap();
        EventLog::in_directory(&directory).event(&event(3, "next"));
        assert_eq!(
            reader(members.path()).new_events().unwrap().0,
            [event(1, "whole"), event(3, "next")]
        );
    }
}
