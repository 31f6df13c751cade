//! The result of this machine's last boot, from its file of events.

use std::fs;

use kit_system::event_log::{EVENTS, EventRecord};

use super::BootPaths;

/// Returns the last event of the last boot that has ended.
pub(super) fn last_boot(paths: &BootPaths) -> Option<EventRecord> {
    let events = fs::read_to_string(paths.file(EVENTS)).ok()?;
    let mut events = events
        .lines()
        .rev()
        .filter_map(|line| serde_json::from_str::<EventRecord>(line).ok());
    events.find(|event| matches!(event.report.kind.as_str(), "booted" | "boot-failed"))
}

/// Returns the error of the last boot that has ended, if it failed.
#[must_use]
pub fn last_boot_error(paths: &BootPaths) -> Option<String> {
    last_boot(paths)
        .filter(|event| event.report.kind == "boot-failed")
        .map(|event| event.report.message)
}
