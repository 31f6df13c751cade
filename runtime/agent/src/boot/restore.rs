//! Backups on a manager: taking one, and the boot that starts the Swarm from one.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use kit_graph::ClusterKey;
use kit_model::{
    BootDocument, CommitResult, Kitc, NodeRole, StateStore as _, StoreError, SwarmControl as _,
};
use kit_planner::{BootRefusal, BootStep, VolumeRecord, begin_restore, boot};
use kit_swarm::{Backup, BackupError, Engine, ManagerEngine};
use kit_system::atomic_file;
use kit_system::atomic_file::if_exists;
use kit_system::clock::{Clock as _, SystemClock};
use kit_system::machine::{RESTORED_BACKUP, controller_file_path};

use super::new_cluster::has_raft_log;
use super::{BootPaths, JOIN_TIMEOUT, Machine, RETURN_TIMEOUT, document_of, retry_for, wait_for};
use crate::error::{BootError, ErrorKind, ResultExt as _};

/// The archive that the operator has sent, in the directory of the boot document.
pub(super) const ARCHIVE: &str = "backup.tar";

/// File on the volume that exists until the restore is complete. The Swarm state next to it is a
/// copy of the backup, and may be incomplete.
pub(super) const RESTORING: &str = "kit/restoring";

/// Time in which the engine of a manager learns that its tasks are no longer wanted. Docker sends
/// such changes in batches of 100 ms, and does not report their arrival.
const DRAIN_ARRIVES_WITHIN: Duration = Duration::from_secs(3);

/// Returns the archive of a new backup. It is not encrypted.
///
/// # Errors
/// If this machine is no manager of a Swarm with a leader, or no copy passes the verification.
pub async fn take_backup(paths: &BootPaths) -> Result<Vec<u8>, BootError> {
    let document = document_of(paths)?;
    let manager = manager_of(Engine::at(&paths.socket), &document)?;
    let backup = manager
        .take_backup(&document.address, &paths.state, SystemClock.now().wall)
        .await;
    backup
        .and_then(|mut backup| {
            backup.origin.host_name = Some(super::host_name::current());
            backup.to_archive()
        })
        .with_kind(ErrorKind::BackupFailed)
}

/// Returns the key for the fingerprints of the cluster's secrets.
///
/// # Errors
/// If this machine is no manager of a Swarm with a leader, or cannot decrypt the key.
pub async fn cluster_key(paths: &BootPaths) -> Result<Option<ClusterKey>, BootError> {
    let manager = manager_of(Engine::at(&paths.socket), &document_of(paths)?)?;
    manager.key().await.with_kind(ErrorKind::NoManagerAnswers)
}

/// Gives the archive of a backup to the boot that waits for it.
///
/// # Errors
/// If the boot does not wait for one, or the backup is damaged or from another manager.
pub fn receive_backup(paths: &BootPaths, archive: &[u8]) -> Result<(), BootError> {
    let document = document_of(paths)?;
    if !document.restores || !paths.state.join(RESTORING).exists() {
        let why = "its boot does not wait for a backup";
        return Err(BootError::new(ErrorKind::NotInSwarm, why));
    }
    read_backup(archive, &document)?;
    let path = paths.file(ARCHIVE);
    atomic_file::replace_private(&path, archive).at_path(&path)
}

fn read_backup(archive: &[u8], document: &BootDocument) -> Result<Backup, BootError> {
    let backup = Backup::from_archive(archive).context(ErrorKind::BadBackup, "invalid backup")?;
    let (uid, member) = (&backup.origin.uid, &backup.origin.member);
    if (uid, member) != (&document.uid, &document.address) {
        let why = format!(
            "the backup is from {member} of cluster {uid}, but this machine is {} of cluster {}",
            document.address, document.uid
        );
        return Err(BootError::new(ErrorKind::BadBackup, why));
    }
    Ok(backup)
}

pub(super) fn manager_of(
    engine: Engine,
    document: &BootDocument,
) -> Result<ManagerEngine, BootError> {
    ManagerEngine::without_unit(engine, document.uid.clone()).with_kind(ErrorKind::NotAManager)
}

/// Makes room for a backup. The remains of a former node are renamed, and those of an unfinished
/// restore are deleted.
fn clear_swarm_directory(state: &Path) -> Result<(), BootError> {
    let (swarm, marker) = (state.join("swarm"), state.join(RESTORING));
    if marker.exists() {
        return atomic_file::remove(&swarm).with_kind(ErrorKind::File);
    }
    let aside = swarm.with_extension(format!("retired-{}", SystemClock.now().wall.as_millis()));
    if_exists(fs::rename(&swarm, aside)).at_path(&swarm)?;
    atomic_file::create_parent(&marker)
        .and_then(|()| atomic_file::replace(&marker, b""))
        .at_path(&marker)
}

/// Keeps Docker from creating containers until it is dropped. A restored manager can be drained only
/// after its Swarm has started, and a task without a restart delay is faster.
///
/// Docker fails without the directory of its containers, and creates that at its next start. So a
/// crash leaves nothing to repair.
pub(super) struct NoContainers {
    directory: PathBuf,
    former: fs::Metadata,
}

impl NoContainers {
    /// Returns `None` if Docker has a container already.
    fn begin(state: &Path) -> Option<Self> {
        let directory = state.join("containers");
        let former = directory.metadata().ok()?;
        fs::remove_dir(&directory).ok()?;
        Some(Self { directory, former })
    }
}

impl Drop for NoContainers {
    fn drop(&mut self) {
        let Self { directory, former } = &*self;
        let _ = fs::create_dir(directory)
            .and_then(|()| chown(directory, Some(former.uid()), Some(former.gid())))
            .and_then(|()| fs::set_permissions(directory, former.permissions()));
    }
}

impl Machine<'_> {
    /// Keeps tasks off a blank disk on which the Swarm starts from a backup.
    pub(super) fn prevent_containers(&self) -> Option<NoContainers> {
        (self.backup.is_some() && self.state_volume.is_blank())
            .then(|| NoContainers::begin(&self.paths.state))?
    }

    /// Waits for the operator's backup, and unpacks it on the volume. Does nothing if the volume
    /// has a Raft log other than that of an unfinished restore, or belongs to another machine.
    pub(super) async fn unpack_backup(&mut self) -> Result<(), BootError> {
        let (state, path) = (&self.paths.state, self.paths.file(ARCHIVE));
        let is_foreign = matches!(
            boot(&self.document, &self.state_volume.observe()?),
            BootStep::Refuse(
                BootRefusal::NoVolume | BootRefusal::Another(_) | BootRefusal::Unclaimed(_)
            )
        );
        if is_foreign || (has_raft_log(state)? && !state.join(RESTORING).exists()) {
            return atomic_file::remove(&path).with_kind(ErrorKind::File);
        }
        if self.engine_runs {
            self.stop_engine().await?;
        }
        clear_swarm_directory(state)?;
        self.state_volume.write(&VolumeRecord {
            uid: self.document.uid.clone(),
            address: self.document.address.clone(),
            node: None,
            discarded_by: None,
        })?;
        self.steps.is("boot-restore", "waiting for the backup");
        if !wait_for(&path, JOIN_TIMEOUT).await {
            let why = "this machine waits for a backup";
            return Err(BootError::new(ErrorKind::NotInSwarm, why)
                .with_help(format!("run `{}` again", Kitc::RestoreCluster)));
        }
        let archive = fs::read(&path).at_path(&path)?;
        let backup = read_backup(&archive, &self.document)?;
        backup.unpack(state).with_kind(ErrorKind::File)?;
        // The controller's copy of the cluster state may be newer than the backup.
        let cached_state = controller_file_path(&self.document.address, "head.json");
        atomic_file::remove(cached_state.as_ref()).with_kind(ErrorKind::File)?;
        let record = PathBuf::from(controller_file_path(
            &self.document.address,
            RESTORED_BACKUP,
        ));
        let taken_at = backup.origin.taken_at.as_millis().to_string();
        kit_system::private_directory::create_parent(&record)
            .and_then(|()| atomic_file::replace(&record, taken_at.as_bytes()))
            .at_path(&record)?;
        self.steps.did("boot-restore", "unpacked the backup");
        self.backup = Some(backup);
        self.force_new_cluster = true;
        Ok(())
    }

    /// Completes the restore once the Swarm has started from the backup, before the controller
    /// runs.
    pub(super) async fn complete_restore(&mut self) -> Result<(), BootError> {
        let Some(backup) = self.backup.take() else {
            return Ok(());
        };
        let manager = manager_of(self.engine.clone(), &self.document)?;
        retry_for(RETURN_TIMEOUT, || self.prepare_swarm(&manager, &backup))
            .await
            .context(ErrorKind::NotInSwarm, "cannot use the restored Swarm")?;
        for path in [self.paths.state.join(RESTORING), self.paths.file(ARCHIVE)] {
            atomic_file::remove(&path).with_kind(ErrorKind::File)?;
        }
        let what = "restored the Swarm, and rotated its join tokens";
        self.steps.did("boot-restore", what);
        Ok(())
    }

    async fn prepare_swarm(
        &self,
        manager: &ManagerEngine,
        backup: &Backup,
    ) -> Result<(), BackupError> {
        // Docker creates an empty Swarm if it finds no state.
        let swarm = self.engine.swarm_pin().await?.swarm;
        let state = manager.cluster_state().await?;
        let Some(state) = state.filter(|_| swarm == backup.origin.swarm) else {
            let why = format!("Swarm {swarm} does not have the state of the backup");
            return Err(StoreError::Corrupt(why).into());
        };
        let mut paused = begin_restore(&state.value, self.document.generation);
        // This node does not join, so it needs a drain.
        if self.state_volume.is_blank() {
            let swarm = manager.nodes_with_tasks().await;
            let swarm = swarm.map_err(|error| StoreError::Unavailable(error.to_string()))?;
            if let Some(node) =
                kit_planner::hold_restored_manager(&mut paused, &swarm, &self.document.address)
            {
                self.state_volume
                    .set_held(true)
                    .map_err(|error| StoreError::Unavailable(error.to_string()))?;
                let drained = manager.drain_node(node).await;
                drained.map_err(|error| StoreError::Unavailable(error.to_string()))?;
                tokio::time::sleep(DRAIN_ARRIVES_WITHIN).await;
            }
        }
        // Tokens that were rotated since the backup are valid again.
        let roles = [NodeRole::Manager, NodeRole::Worker].into();
        self.engine.rotate_join_tokens(&roles).await?;
        let why = match manager.update_state(state.version, &paused).await {
            CommitResult::Committed(_) => return Ok(()),
            CommitResult::Stale => "another process changed the cluster state".to_owned(),
            CommitResult::Unknown(why) => why,
        };
        Err(StoreError::Unavailable(why).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn former_state_is_renamed_and_an_unfinished_restore_is_deleted() {
        let directory = tempfile::tempdir().unwrap();
        let state = directory.path();
        for content in ["former node", "half a backup"] {
            fs::create_dir(state.join("swarm")).unwrap();
            fs::write(state.join("swarm/file"), content).unwrap();
            clear_swarm_directory(state).unwrap();
            assert!(!state.join("swarm").exists());
        }
        let entries = fs::read_dir(state).unwrap();
        let contents: Vec<String> = entries
            .filter_map(|entry| fs::read_to_string(entry.unwrap().path().join("file")).ok())
            .collect();
        assert_eq!(contents, ["former node"]);
    }
}
