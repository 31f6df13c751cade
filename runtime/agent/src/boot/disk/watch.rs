//! Waits for new disks with inotify.

use std::path::{Path, PathBuf};
use std::time::Duration;

#[cfg(target_os = "linux")]
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use tokio::net::unix::pipe;
use tokio::time::{sleep, timeout};

/// Maximum interval between searches. Some changes cause no inotify event, and inotify may be
/// unavailable.
pub(super) const SEARCH_INTERVAL: Duration = Duration::from_secs(5);

/// Watched directories, of which some may not exist yet.
pub(super) struct Watch {
    #[cfg_attr(
        not(target_os = "linux"),
        expect(dead_code, reason = "only Linux has inotify")
    )]
    paths: Vec<PathBuf>,
    /// The inotify events. None if inotify is unavailable: then only the interval applies.
    events: Option<pipe::Receiver>,
    at_least_every: Duration,
}

impl Watch {
    pub(super) fn of(paths: &[&Path], at_least_every: Duration) -> Self {
        #[cfg(not(target_os = "linux"))]
        let events = None;
        #[cfg(target_os = "linux")]
        let events = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).ok();
        // An inotify descriptor can be read like a pipe. The checked conversion would refuse it.
        let events = events.and_then(|events| pipe::Receiver::from_owned_fd_unchecked(events).ok());
        Self {
            paths: paths.iter().map(|path| (*path).to_owned()).collect(),
            events,
            at_least_every,
        }
    }

    /// Watches the directories that exist. Must be called before each search, so that no change is
    /// missed.
    pub(super) fn begin(&self) {
        #[cfg(target_os = "linux")]
        if let Some(events) = &self.events {
            let flags = WatchFlags::CREATE
                | WatchFlags::MOVED_TO
                | WatchFlags::ATTRIB
                | WatchFlags::ONLYDIR;
            for path in &self.paths {
                // A missing directory is created in a watched one.
                let _ = inotify::add_watch(events, path, flags);
            }
        }
    }

    /// Returns after a change, after `time_limit`, or when the next search is due.
    pub(super) async fn changed(&self, time_limit: Duration) {
        let time_limit = time_limit.min(self.at_least_every);
        let Some(events) = &self.events else {
            sleep(time_limit).await;
            return;
        };
        if let Ok(Ok(())) = timeout(time_limit, events.readable()).await {
            // Only the fact that there was an event matters.
            let mut buffer = [0; 4096];
            while events.try_read(&mut buffer).is_ok_and(|bytes| bytes > 0) {}
        }
    }
}
