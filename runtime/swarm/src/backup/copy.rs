//! Copy of the Raft state of a manager whose Docker is running.
//!
//! A plain copy has two faults. It lacks the last confirmed write, because the log marks an entry
//! as committed only with the next one. And it may be torn, because Docker appends to the log and
//! replaces snapshots during the copy.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::time::Duration;

use kit_graph::{Graph, Secrets};
use kit_model::{Address, Spec, StateStore as _, StoreError, Timestamp};
use kit_system::PathError;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::{
    Backup, BackupError, BackupOrigin, Files, NODE_FILES, NODE_KEY, REVISION, SETUP_SECRETS,
    SNAPSHOTS, is_raft_file,
};
use crate::ManagerEngine;
use crate::on_disk::{CERTIFICATE, parse_node};
use crate::raft_log::{LOG, valid_length};
use crate::store::{Labels, label};

/// Label of the marker config with the time of the last uploaded backup, in milliseconds since
/// 1970.
const UPLOADED_LABEL: &str = "kit.uploaded";

/// Attempts to get a copy that passes the verification.
const MAX_TRIES: u32 = 20;

/// Pause between them, in which a follower receives the marker.
const TRY_AGAIN_AFTER: Duration = Duration::from_millis(250);

impl ManagerEngine {
    /// Takes a backup of the Swarm, with each change that was confirmed before `now`. This machine
    /// is the manager `member`, and Docker's data is in `data_directory`.
    ///
    /// # Errors
    /// If the Swarm has no leader, or no copy passes the verification.
    pub async fn take_backup(
        &self,
        member: &Address,
        data_directory: &Path,
        now: Timestamp,
    ) -> Result<Backup, BackupError> {
        let raft_index = self.write_marker(Labels::new()).await?;
        let state = self.cluster_state().await?.map(|state| state.value);
        let state = state.ok_or_else(|| corrupt("the cluster state is missing"))?;
        let revision = self.revision(&state.revision).await?;
        let secrets = self.setup_secrets(&revision, member).await?;
        let swarm = self.engine().swarm_pin().await?.swarm;
        let mut tries = 0;
        loop {
            let directory = data_directory.to_owned();
            let copied = spawn_blocking(move || copy_files(&directory)).await;
            let copied = copied.map_err(|error| PathError::at(data_directory)(error.into()))?;
            let backup = copied.and_then(|mut files| {
                let node = parse_node(&files[CERTIFICATE], true)
                    .ok_or_else(|| BackupError::Damaged(CERTIFICATE.to_owned()))?;
                files.insert(REVISION.to_owned(), revision.to_vec());
                files.insert(SETUP_SECRETS.to_owned(), secrets.to_json().to_vec());
                let origin = BackupOrigin {
                    uid: state.uid.clone(),
                    swarm: swarm.clone(),
                    member: member.clone(),
                    host_name: None,
                    node: node.node,
                    taken_at: now,
                    raft_index,
                    epoch: state.epoch,
                    paused: state.paused.clone(),
                };
                Backup::new(origin, files)
            });
            tries += 1;
            match backup {
                Err(
                    BackupError::Changed
                    | BackupError::Raft(_)
                    | BackupError::NoRaftKey
                    | BackupError::OtherCa,
                ) if tries < MAX_TRIES => {}
                result => return result,
            }
            self.write_marker(Labels::new()).await?;
            sleep(TRY_AGAIN_AFTER).await;
        }
    }

    /// Writes the marker config, and adds `labels` to it. Returns its version: a Raft index that
    /// includes each earlier write.
    async fn write_marker(&self, labels: Labels) -> Result<u64, StoreError> {
        let name = self.names.backup();
        self.engine.update_labels(&name, |_| labels.clone()).await?;
        let marker = self.engine.config(&name).await?;
        let deleted = || StoreError::Unavailable(format!("another process deleted config {name}"));
        Ok(marker.ok_or_else(deleted)?.version)
    }

    /// Returns the secrets that the machine of `member` gets in a revision, by name.
    async fn setup_secrets(
        &self,
        revision: &[u8],
        member: &Address,
    ) -> Result<Secrets, StoreError> {
        let graph = Graph::from_bytes(revision).map_err(corrupt)?;
        let spec = Spec::from_graph(&graph).map_err(corrupt)?;
        if !spec.managers().contains(member) {
            return Err(StoreError::Unavailable(format!(
                "{member} is being removed; try again when another manager leads"
            )));
        }
        self.secrets_by_name(&spec.fingerprints, spec.secrets_of(member))
            .await
    }

    /// Returns secrets by name. `fingerprints` are those of a revision.
    ///
    /// # Errors
    /// If the Swarm does not answer, or lacks one.
    pub async fn secrets_by_name(
        &self,
        fingerprints: &BTreeMap<String, String>,
        names: BTreeSet<&str>,
    ) -> Result<Secrets, StoreError> {
        let mut secrets = Vec::new();
        for name in names {
            let missing = || corrupt(format!("secret {name} is missing"));
            let fingerprint = fingerprints.get(name).ok_or_else(missing)?;
            let secret = self.secret(fingerprint).await?.ok_or_else(missing)?;
            secrets.push((name.to_owned(), secret));
        }
        Ok(secrets.into_iter().collect())
    }

    /// Returns the time of the last scheduled backup that was uploaded.
    ///
    /// # Errors
    /// If the Swarm does not answer.
    pub async fn last_upload(&self) -> Result<Option<Timestamp>, StoreError> {
        let marker = self.engine.config(&self.names.backup()).await?;
        let millis = marker.and_then(|marker| marker.label(UPLOADED_LABEL)?.parse().ok());
        Ok(millis.map(Timestamp::from_millis))
    }

    /// Records that the backup of this time was uploaded.
    ///
    /// # Errors
    /// If the Swarm does not answer.
    pub async fn record_upload(&self, taken_at: Timestamp) -> Result<(), StoreError> {
        self.write_marker(label(UPLOADED_LABEL, taken_at.as_millis()))
            .await
            .map(drop)
    }
}

fn corrupt(why: impl ToString) -> StoreError {
    StoreError::Corrupt(why.to_string())
}

/// Reads the node's files, the newest snapshot and the log up to its last complete record.
pub(crate) fn copy_files(directory: &Path) -> Result<Files, BackupError> {
    let read = |name: &str| {
        let path = directory.join(name);
        fs::read(&path).map_err(PathError::at(&path))
    };
    // The log comes last, so that it has the record of the snapshot.
    let raft_files = || {
        let snapshot = list(directory, SNAPSHOTS, ".snap")?.pop();
        let log = list(directory, LOG, ".wal")?;
        Ok::<_, PathError>(Vec::from_iter(snapshot.into_iter().chain(log)))
    };
    let names = raft_files()?;
    let mut files = Files::new();
    let copied: Result<(), PathError> = NODE_FILES
        .into_iter()
        .chain(names.iter().map(String::as_str))
        .try_for_each(|name| {
            let mut bytes = read(name)?;
            if name.starts_with(LOG) {
                // Docker preallocates 64 MB.
                bytes.truncate(valid_length(&bytes));
                bytes.shrink_to_fit();
            }
            files.insert(name.to_owned(), bytes);
            Ok(())
        });
    // A file that Docker has deleted is no error of the disk.
    if raft_files()? != names {
        return Err(BackupError::Changed);
    }
    copied?;
    if read(NODE_KEY)? != files[NODE_KEY] || read(CERTIFICATE)? != files[CERTIFICATE] {
        return Err(BackupError::Changed);
    }
    Ok(files)
}

/// Returns the Raft files in a subdirectory, the oldest first.
fn list(directory: &Path, subdirectory: &str, extension: &str) -> Result<Vec<String>, PathError> {
    let path = directory.join(subdirectory);
    let mut names = Vec::new();
    for entry in fs::read_dir(&path).map_err(PathError::at(&path))? {
        let name = entry.map_err(PathError::at(&path))?.file_name();
        names.push(format!("{subdirectory}/{}", name.display()));
    }
    names.retain(|name| is_raft_file(name, subdirectory, extension));
    names.sort();
    Ok(names)
}
