//! Copies of the files of controllers on other machines. With the docker provider, all managers are
//! accessible. Over SSH, only the manager at the other end is.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use futures_util::future::join_all;
use itertools::iproduct;
use kit_controller::{CACHED_STATE, StateDirectory};
use kit_model::Address;
use kit_provider::{AccessError, Transport};
use kit_system::event_log::{EVENTS, FORMER_EVENTS, PEERS};
use kit_system::{atomic_file, private_directory};
use serde::de::DeserializeOwned;
use tempfile::TempDir;

use super::Endpoints;
use crate::state::cache::open_cache;
use crate::{Operator, Result};

/// Returns the paths in a directory. Empty if it cannot be read.
pub(crate) fn entries_of(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten();
    entries.flatten().map(|entry| entry.path())
}

impl Operator {
    /// Reads a file of the controller on `manager`. None if it is missing.
    pub(crate) async fn read_file(
        &self,
        manager: &Address,
        name: &str,
    ) -> Result<Option<Vec<u8>>, AccessError> {
        let transport: &dyn Transport = match &*self.endpoints {
            Endpoints::Simulated(_) | Endpoints::OnManager(_) => {
                return Ok(fs::read(self.member_directory(manager).join(name)).ok());
            }
            // No manager has answered, so a status does not wait for more logins.
            Endpoints::ProviderOnly { .. } => return Ok(None),
            Endpoints::ThroughManager(_) => self,
            Endpoints::Direct(machines) => &**machines,
        };
        self.in_time(transport.controller_file(manager, name)).await
    }

    /// The same for a JSON file. None also after an error.
    pub(crate) async fn controller_json<T: DeserializeOwned>(
        &self,
        manager: &Address,
        name: &str,
    ) -> Option<T> {
        serde_json::from_slice(&self.read_file(manager, name).await.ok()??).ok()
    }

    /// Copies a file of the controller of `member` into its subdirectory of `copies`. After an error,
    /// the last copy stays.
    async fn copy_file(
        &self,
        copies: &Path,
        member: &Address,
        name: &str,
    ) -> Result<(), AccessError> {
        if let Some(bytes) = self.read_file(member, name).await? {
            let path = copies.join(member.as_str()).join(name);
            // A file that cannot be written is not shown.
            let _ = atomic_file::create_parent(&path).and_then(|()| fs::write(&path, bytes));
        }
        Ok(())
    }

    /// Copies the event logs of all managers into the directory `copies`. Through one manager, they
    /// are its own log and its copies of the others.
    ///
    /// # Errors
    /// The last error of a copy.
    pub async fn copy_events(&self, copies: &Path) -> Result<(), AccessError> {
        let members = self.candidates(None, None).await.unwrap_or_default();
        let mut directories = vec![String::new()];
        if let Endpoints::ThroughManager(remote) = &*self.endpoints {
            let others = remote
                .managers
                .keys()
                .filter(|peer| !members.contains(peer));
            directories.extend(others.map(|peer| format!("{PEERS}/{peer}/")));
        }
        let mut outcome = Ok(());
        for (member, directory, name) in
            iproduct!(members.iter(), &directories, [EVENTS, FORMER_EVENTS])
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
    pub(crate) async fn copy_caches_of_hosts(&self) -> Option<TempDir> {
        let managers = self.direct_hosts()?.managers();
        let directory = private_directory::temporary().ok()?;
        let copies = directory.path();
        let copy = async |manager: &Address| {
            self.copy_file(copies, manager, CACHED_STATE).await.ok()?;
            let state = open_cache(copies.join(manager.as_str()))?.cached_state()?;
            for revision in BTreeSet::from_iter(state.value.revisions()) {
                let _ = self
                    .copy_file(copies, manager, &StateDirectory::revision_file(revision))
                    .await;
            }
            Some(())
        };
        // Managers that do not answer are left out.
        join_all(managers.iter().map(copy)).await;
        Some(directory)
    }
}
