//! Copies of the files of controllers on other machines. With the docker provider, all managers are
//! accessible. Over SSH, only the manager at the other end is.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use futures_util::future::join_all;
use itertools::iproduct;
use kit_controller::{CACHED_STATE, StateDirectory};
use kit_model::Address;
use kit_provider::AccessError;
use kit_system::event_log::{EVENTS, FORMER_EVENTS, PEERS};
use serde::de::DeserializeOwned;
use tempfile::TempDir;
use tokio::time::timeout;

use super::Endpoints;
use super::reach::candidates;
use crate::state::cache::open_cache;
use crate::{Operator, Result, Route};

/// Temporary directory with copied files, in a subdirectory for each member.
pub struct CopiedFiles {
    directory: TempDir,
}

impl CopiedFiles {
    /// Creates the directory.
    ///
    /// # Errors
    /// If it cannot be created.
    pub fn create() -> std::io::Result<Self> {
        Ok(Self {
            directory: tempfile::Builder::new().prefix("kit-").tempdir()?,
        })
    }

    /// Returns the path of the directory.
    #[must_use]
    pub fn members(&self) -> &Path {
        self.directory.path()
    }

    /// True if nothing was copied yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        entries_of(self.members()).next().is_none()
    }

    /// Returns the directory of a member.
    #[must_use]
    pub fn of(&self, member: &Address) -> PathBuf {
        self.directory.path().join(member.as_str())
    }
}

/// Returns the paths in a directory. Empty if it cannot be read.
pub(crate) fn entries_of(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten();
    entries.flatten().map(|entry| entry.path())
}

impl Operator {
    /// Reads a file of the controller on `manager`. None if it is missing, and after an error.
    pub(crate) async fn controller_file(&self, manager: &Address, name: &str) -> Option<Vec<u8>> {
        if matches!(self.route(), Route::OnManager | Route::Simulated) {
            return fs::read(self.connection.member_directory(manager).join(name)).ok();
        }
        self.in_time(self.connection.remote_file(manager, name))
            .await
            .ok()?
    }

    /// The same for a JSON file.
    pub(crate) async fn controller_json<T: DeserializeOwned>(
        &self,
        manager: &Address,
        name: &str,
    ) -> Option<T> {
        serde_json::from_slice(&self.controller_file(manager, name).await?).ok()
    }

    /// Copies a file of the controller of `member`. After an error, the last copy stays.
    async fn copy_file(
        &self,
        copies: &CopiedFiles,
        member: &Address,
        name: &str,
    ) -> Result<(), AccessError> {
        let answer = timeout(self.time_limit(), self.connection.remote_file(member, name)).await;
        if let Some(bytes) = answer.map_err(|_| format!("{member} did not answer in time"))?? {
            let path = copies.of(member).join(name);
            // A file that cannot be written is not shown.
            let _ = kit_system::atomic_file::create_parent(&path)
                .and_then(|()| fs::write(&path, bytes));
        }
        Ok(())
    }

    /// Copies the event logs of all managers. Through one manager, they are its own log and its
    /// copies of the others.
    ///
    /// # Errors
    /// The last error of a copy.
    pub async fn copy_events(&self, copies: &CopiedFiles) -> Result<(), AccessError> {
        let members = match self.connection.manager() {
            Some(only) => vec![only.clone()],
            None => candidates(None, self.try_list(None).await.as_ref()),
        };
        let mut directories = vec![String::new()];
        if let Endpoints::ThroughManager(manager, _) = &self.connection.endpoints {
            let others = manager
                .peers
                .values()
                .filter(|peer| !members.contains(peer));
            directories.extend(others.map(|peer| format!("{PEERS}/{peer}/")));
        }
        let mut outcome = Ok(());
        for (member, directory, name) in iproduct!(&members, &directories, [EVENTS, FORMER_EVENTS])
        {
            outcome = self
                .copy_file(copies, member, &format!("{directory}{name}"))
                .await
                .and(outcome);
        }
        outcome
    }

    /// Copies the cluster state and its revisions that the controllers on hosts have cached. That
    /// needs no quorum. None for other clusters.
    pub(crate) async fn copy_caches_of_hosts(&self) -> Option<CopiedFiles> {
        let managers = self.direct_hosts()?.managers();
        let copies = CopiedFiles::create().ok()?;
        let copy = async |manager: &Address| {
            self.copy_file(&copies, manager, CACHED_STATE).await.ok()?;
            let state = open_cache(copies.of(manager))?.cached_state()?;
            for revision in BTreeSet::from_iter(state.value.revisions()) {
                let _ = self
                    .copy_file(&copies, manager, &StateDirectory::revision_file(revision))
                    .await;
            }
            Some(())
        };
        // Managers that do not answer are left out.
        join_all(managers.iter().map(copy)).await;
        Some(copies)
    }
}
