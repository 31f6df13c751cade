//! Copies of the files of controllers on other machines. With the docker provider, all managers are
//! accessible. Over SSH, only the manager at the other end is.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use futures_util::future::join_all;
use kit_controller::{CACHED_STATE, StateDirectory};
use kit_model::Address;
use kit_provider::AccessError;
use kit_system::event_log::{EVENTS, FORMER_EVENTS, PEERS};
use serde::de::DeserializeOwned;
use tempfile::TempDir;
use tokio::time::timeout;

use super::reach::candidates;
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
        self.directories().next().is_none()
    }

    /// Returns the directories of all members.
    pub(crate) fn directories(&self) -> impl Iterator<Item = PathBuf> {
        let members = fs::read_dir(self.members()).into_iter().flatten();
        members.flatten().map(|member| member.path())
    }

    /// Returns the directory of a member.
    #[must_use]
    pub fn of(&self, member: &Address) -> PathBuf {
        self.directory.path().join(member.as_str())
    }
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

    /// Copies files of the controllers of `members`. After an error, the last copy stays.
    ///
    /// # Errors
    /// The last error.
    async fn copy_files(
        &self,
        copies: &CopiedFiles,
        members: &[Address],
        names: &[String],
    ) -> Result<(), AccessError> {
        let mut outcome = Ok(());
        for member in members {
            let directory = copies.of(member);
            for name in names {
                let answer =
                    timeout(self.time_limit(), self.connection.remote_file(member, name)).await;
                match answer
                    .unwrap_or_else(|_| Err(format!("{member} did not answer in time").into()))
                {
                    // A file that cannot be written is not shown.
                    Ok(Some(bytes)) => {
                        let path = directory.join(name);
                        let _ = kit_system::atomic_file::create_parent(&path)
                            .and_then(|()| fs::write(&path, bytes));
                    }
                    Ok(None) => {}
                    Err(error) => outcome = Err(error),
                }
            }
        }
        outcome
    }

    /// Copies the event logs of all managers. Through one manager, they are its own log and its
    /// copies of the others.
    ///
    /// # Errors
    /// The last error of a copy.
    pub async fn copy_events(&self, copies: &CopiedFiles) -> Result<(), AccessError> {
        let mut names = vec![EVENTS.to_owned(), FORMER_EVENTS.to_owned()];
        for peer in self.connection.other_managers() {
            names.extend([EVENTS, FORMER_EVENTS].map(|name| format!("{PEERS}/{peer}/{name}")));
        }
        self.copy_files(copies, &self.remote_managers().await, &names)
            .await
    }

    /// Copies the cluster state and its revisions that the controllers on hosts have cached. That
    /// needs no quorum. None for other clusters.
    pub(crate) async fn copy_caches_of_hosts(&self) -> Option<CopiedFiles> {
        let hosts = self
            .provider()
            .hosts()
            .filter(|_| self.route() == Route::Direct)?;
        let (copies, managers) = (CopiedFiles::create().ok()?, hosts.managers());
        let copy = async |manager: &Address| {
            let only = std::slice::from_ref(manager);
            self.copy_files(&copies, only, &[CACHED_STATE.into()])
                .await
                .ok()?;
            let state = StateDirectory::open(copies.of(manager))
                .ok()?
                .cached_state()?;
            let revisions = BTreeSet::from_iter(state.value.revisions());
            let names = Vec::from_iter(revisions.into_iter().map(StateDirectory::revision_file));

            self.copy_files(&copies, only, &names).await.ok()
        };
        // Managers that do not answer are left out.
        join_all(managers.iter().map(copy)).await;
        Some(copies)
    }

    /// Returns the managers on other machines whose files are accessible.
    async fn remote_managers(&self) -> Vec<Address> {
        if let Some(only) = self.connection.manager() {
            return vec![only.clone()];
        }
        candidates(None, self.try_list(None).await.as_ref())
    }
}
