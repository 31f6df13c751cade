//! Files in which a controller publishes its state: `status.json`, and `memory.json` while it has
//! the lease.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{Address, BootId, BootInstant, Now, Timestamp};
use kit_planner::{ReconcileState, Reconciler, Status};
use serde::{Deserialize, Serialize};

use crate::state_directory::StateDirectory;

/// File in a state directory with the [`PublishedStatus`].
pub const STATUS: &str = "status.json";

/// File in a state directory with the [`PublishedState`].
pub const MEMORY: &str = "memory.json";

/// Minimum interval between writes of the status.
const STATUS_EVERY: Duration = Duration::from_millis(250);

/// Maximum interval between writes of the status. Its age shows if the controller is alive.
pub const STATUS_AT_LEAST_EVERY: Duration = Duration::from_secs(5);

/// Minimum interval between writes of the reconcile state, which is large. Only `kitc plan` reads
/// it.
const MEMORY_EVERY: Duration = Duration::from_secs(5);

/// Status file of a controller.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PublishedStatus {
    /// Member of the controller.
    #[serde(rename = "replica")]
    pub controller: Address,
    /// Boot ID of its machine.
    pub boot_id: BootId,
    /// Process ID.
    pub process: u32,
    /// Time of the last write.
    #[serde(rename = "wall_ms")]
    pub at: Timestamp,
    /// Newest format of the cluster state that it reads.
    pub state_format: u32,
    pub status: Status,
}

/// Published reconcile state of the lease holder.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PublishedState {
    /// Member of the controller.
    #[serde(rename = "replica")]
    pub controller: Address,
    /// Boot ID of its machine. The times in the state are those of its boot clock.
    pub boot_id: BootId,
    /// Time of the last write.
    #[serde(rename = "wall_ms")]
    pub at: Timestamp,
    /// The reconcile state.
    pub memory: ReconcileState,
}

/// Returns the status of the controller with this directory. None if it has not published one.
///
/// # Errors
/// If the file cannot be read.
pub fn status_in(directory: &Path) -> std::io::Result<Option<PublishedStatus>> {
    StateDirectory::observe(directory, STATUS)
}

/// Writer of both files.
pub(crate) struct StatusFiles {
    state: Arc<StateDirectory>,
    member: Address,
    boot_id: BootId,
    last: Option<(BootInstant, Status)>,
    /// Time of the last write, by the boot clock.
    written_at: BootInstant,
    last_memory: Option<(BootInstant, ReconcileState)>,
}

impl StatusFiles {
    pub(crate) const fn new(state: Arc<StateDirectory>, member: Address, boot_id: BootId) -> Self {
        Self {
            state,
            member,
            boot_id,
            last: None,
            written_at: BootInstant::ZERO,
            last_memory: None,
        }
    }

    pub(crate) fn write_status(&mut self, reconciler: &Reconciler, now: Now) {
        if self
            .last
            .as_ref()
            .is_some_and(|(at, _)| now.since(*at) < STATUS_EVERY)
        {
            return;
        }
        let status = reconciler.status();
        if let Some((at, last)) = &mut self.last
            && *last == status
            && now.since(self.written_at) < STATUS_AT_LEAST_EVERY
        {
            *at = now.boot;
            return;
        }
        let published = PublishedStatus {
            controller: self.member.clone(),
            boot_id: self.boot_id.clone(),
            process: std::process::id(),
            at: now.wall,
            state_format: kit_model::STATE_FORMAT,
            status,
        };
        // A write error must not stop the controller. The next status is written again.
        if self.state.show(STATUS, &published).is_ok() {
            self.last = Some((now.boot, published.status));
            self.written_at = now.boot;
        }
    }

    pub(crate) fn write_memory(&mut self, reconciler: &Reconciler, now: Now) {
        let Some(memory) = reconciler.reconcile_state() else {
            return;
        };
        if self
            .last_memory
            .as_ref()
            .is_some_and(|(at, last)| now.since(*at) < MEMORY_EVERY || last == memory)
        {
            return;
        }
        let published = PublishedState {
            controller: self.member.clone(),
            boot_id: self.boot_id.clone(),
            at: now.wall,
            memory: memory.clone(),
        };
        if self.state.show(MEMORY, &published).is_ok() {
            self.last_memory = Some((now.boot, published.memory));
        }
    }
}
