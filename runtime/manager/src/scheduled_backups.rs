//! Backups for `upload`. The Swarm leader takes them, and the Swarm records the last upload, so a new
//! leader keeps the interval.

use std::time::Duration;

use kit_graph::Script;
use kit_model::{BackupSchedule, Level, RevisionId, Spec, StateStore as _, Versioned};
use kit_operator::{BACKUP_FAILURE, TRANSFER_TIMEOUT, backup_file_name};
use kit_planner::RESTORE_PAUSE;
use kit_system::process::run_script_with_secrets;
use kit_system::{ResultExt as _, atomic_file, codes, private_directory};
use tokio::time::{Instant, sleep};

use crate::{Result, ThisManager};

/// Interval at which the leader checks the schedule.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Pause after a failure, unless the interval is shorter or a new revision is committed.
const RETRY_AFTER: Duration = Duration::from_mins(5);

impl ThisManager {
    /// Takes and uploads due backups while it is the Swarm leader.
    pub(crate) async fn back_up_while_leading(self) {
        let failure = self.file(BACKUP_FAILURE);
        // The revision whose backup has failed, and the time of the next attempt.
        let mut retry: Option<(RevisionId, Instant)> = None;
        loop {
            sleep(POLL_INTERVAL).await;
            if !self.leads().await {
                let _ = atomic_file::remove(&failure);
                continue;
            }
            let spec = self.committed();
            retry.take_if(|(revision, at)| *revision != spec.revision || Instant::now() >= *at);
            let (Some(schedule), None) = (&spec.backup, &retry) else {
                continue;
            };
            let Some(upload) = &schedule.upload else {
                continue;
            };
            if !self.is_backup_due(&spec, schedule).await {
                continue;
            }
            // The status only lacks a warning if its file cannot be written.
            match self.upload_backup(&spec, schedule, upload).await {
                Ok(name) => {
                    let _ = atomic_file::remove(&failure);
                    self.emit(Level::Info, "backup", format!("uploaded the backup {name}"));
                }
                Err(error) => {
                    let pause = RETRY_AFTER.min(schedule.every);
                    retry = Some((spec.revision.clone(), Instant::now() + pause));
                    let message = format!(
                        "the scheduled backup failed, and is repeated every {}: {error}",
                        kit_model::short_duration(pause)
                    );
                    let _ = atomic_file::replace(&failure, message.as_bytes());
                    self.emit(Level::Error, "backup-failed", message);
                }
            }
        }
    }

    async fn is_backup_due(&self, spec: &Spec, schedule: &BackupSchedule) -> bool {
        let Ok(Some(Versioned { value: state, .. })) = self.engine.cluster_state().await else {
            return false;
        };
        let now = self.operator.now().wall;
        // Backups during a restore or a destruction could displace good ones.
        !state.destroying
            && state.paused.as_deref() != Some(RESTORE_PAUSE)
            && state.revision == spec.revision
            && (self.engine.last_upload().await).is_ok_and(|last| schedule.is_due(last, now))
    }

    /// Takes a backup, and runs the script `upload`. Returns the name of its file.
    async fn upload_backup(
        &self,
        spec: &Spec,
        schedule: &BackupSchedule,
        upload: &Script,
    ) -> Result<String> {
        let (engine, code) = (&self.engine, codes::BACKUP_FAILED);
        let backup = self.operator.take_backup(&schedule.recipients).await?;
        let name = backup_file_name(&spec.cluster, backup.origin.taken_at);
        let directory = private_directory::temporary().with_code(code)?;
        let path = directory.path().join(&name);
        tokio::fs::write(&path, backup.bytes).await.at_path(&path)?;
        let secrets = engine
            .secrets_by_name(&spec.fingerprints, upload.secrets())
            .await;
        let secrets = secrets.with_code(code)?;
        let variables = [
            ("KIT_BACKUP", path.display().to_string()),
            ("KIT_BACKUP_NAME", name.clone()),
            // Upload tools read their settings there, and systemd does not set it.
            ("HOME", "/root".to_owned()),
        ];
        run_script_with_secrets(upload, "`upload`", &variables, &secrets, TRANSFER_TIMEOUT)
            .await
            .with_code(code)?;
        let recorded = engine.record_upload(backup.origin.taken_at).await;
        recorded.context(
            code,
            format!("{name} was uploaded, but the Swarm cannot record that"),
        )?;
        Ok(name)
    }
}
