//! Files of one controller on its machine. They are on the member's volume, so that the member's
//! next machine has them, too. The cluster state is stored in the Swarm. These copies are used for
//! quorum recovery, when the Swarm has no leader, and for display.

use std::io;
use std::path::{Path, PathBuf};

use kit_model::{ClusterState, MAX_STATE_BYTES, RevisionId, Versioned};
use kit_system::file_lock::FileLock;
use kit_system::{atomic_file, file_name, private_directory};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::revision_cache::RevisionCache;

/// Maximum size of a status or reconcile state when it is read, in bytes. That of 10,000 members
/// has about 10 MB.
const MAX_FILE_BYTES: usize = 64 << 20;

/// File with the cached cluster state.
pub const CACHED_STATE: &str = "head.json";

/// Directory of one controller.
#[derive(Debug)]
pub struct StateDirectory {
    path: PathBuf,
    revisions: RevisionCache,
}

impl StateDirectory {
    /// Opens the directory at `path`, and creates a missing one.
    ///
    /// # Errors
    /// If it cannot be created.
    pub fn open(path: impl Into<PathBuf>) -> io::Result<Self> {
        let path = path.into();
        private_directory::create(&path)?;
        Ok(Self {
            revisions: RevisionCache::open(path.join("cache"))?,
            path,
        })
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Takes the lock of the member's controller. None if another process holds it.
    ///
    /// # Errors
    /// If the lock file cannot be opened.
    pub fn lock(&self) -> io::Result<Option<FileLock>> {
        FileLock::try_take(&self.path.join("replica.lock"))
    }

    /// Returns the cache of revisions.
    #[must_use]
    pub const fn revisions(&self) -> &RevisionCache {
        &self.revisions
    }

    /// Returns the path of a cached revision, relative to a controller's directory.
    #[must_use]
    pub fn revision_file(revision: &RevisionId) -> String {
        format!("cache/revisions/{}", file_name::of(revision.as_str()))
    }

    /// Returns the cached cluster state. None if there is none, or it cannot be read.
    #[must_use]
    pub fn cached_state(&self) -> Option<Versioned<ClusterState>> {
        atomic_file::read_json(&self.path.join(CACHED_STATE), 2 * MAX_STATE_BYTES).ok()?
    }

    /// Caches a cluster state.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn cache_state(&self, cluster_state: &Versioned<ClusterState>) -> io::Result<()> {
        atomic_file::replace(
            &self.path.join(CACHED_STATE),
            &serde_json::to_vec(cluster_state)?,
        )
    }

    /// Writes a file for display, without a sync.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn show<T: Serialize>(&self, name: &str, content: &T) -> io::Result<()> {
        let (path, bytes) = (self.path.join(name), serde_json::to_vec(content)?);
        match atomic_file::replace_unsynced(&path, &bytes) {
            // The blocks of the old file are still available. With an old status, `kitc status`
            // would say that the controller does not respond.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                let mut file = std::fs::File::options().write(true).open(&path)?;
                io::Write::write_all(&mut file, &bytes)?;
                file.set_len(bytes.len() as u64)
            }
            result => result,
        }
    }

    /// Reads a file that [`StateDirectory::show`] wrote. Creates nothing.
    ///
    /// # Errors
    /// If it exists and cannot be read.
    pub fn observe<T: DeserializeOwned>(path: &Path, name: &str) -> io::Result<Option<T>> {
        atomic_file::read_json(&path.join(name), MAX_FILE_BYTES)
    }
}
