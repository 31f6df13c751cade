//! Scheduled backups. The Swarm leader takes them, and the Swarm records the last upload, so a new
//! leader keeps the interval.

use std::sync::Arc;
use std::time::Duration;

use kit_model::{Address, BackupSchedule, Leadership, Level, Spec};
use kit_planner::RESTORE_PAUSE;
use kit_swarm::ManagerEngine;
use kit_system::event_log::{EventSink, report};
use kit_system::process::run_script_with_secrets;
use kit_system::{ResultExt as _, atomic_file, codes, private_directory};
use tokio::time::{Instant, sleep, timeout};

use super::TRANSFER_TIMEOUT;
use crate::connection::committed::committed_revision;
use crate::{Operator, Result, backup_file_name};

/// Interval at which the leader checks the schedule.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Pause after a failure, unless the interval is shorter or a new revision is committed.
const RETRY_AFTER: Duration = Duration::from_mins(5);

/// File of the controller with the error of its last scheduled backup, if that failed.
const FAILURE: &str = "backup-failure";

impl Operator {
    /// Takes and uploads due backups while `manager`, which is this machine, is the Swarm leader.
    /// Never returns.
    pub async fn back_up_while_leading(self, manager: Address, events: Arc<dyn EventSink>) {
        let Some(engine) = self.connection.local_engine() else {
            return;
        };
        let failure = self.connection.member_directory(&manager).join(FAILURE);
        let (mut spec, mut retry_at) = (None, Instant::now());
        loop {
            sleep(POLL_INTERVAL).await;
            if self.leadership_at(&manager).await != Leadership::Leader {
                let _ = atomic_file::remove(&failure);
                continue;
            }
            let former = spec.take();
            // Backups during a restore or a destruction could displace good ones.
            if let Some((state, committed)) = committed_revision(engine, former.as_ref()).await
                && !state.destroying
                && state.paused.as_deref() != Some(RESTORE_PAUSE)
            {
                spec = Some(committed);
            }
            let Some((spec, schedule)) =
                spec.as_ref().and_then(|it| Some((it, it.backup.as_ref()?)))
            else {
                continue;
            };
            let now = self.now().wall;
            let is_new_revision = former.is_none_or(|former| former.revision != spec.revision);
            let is_due = (is_new_revision || Instant::now() >= retry_at)
                && (engine.last_upload().await).is_ok_and(|last| schedule.is_due(last, now));
            if !is_due {
                continue;
            }
            // The status only lacks a warning if its file cannot be written.
            let report = match self.upload_backup(engine, spec, schedule).await {
                Ok(name) => {
                    let _ = atomic_file::remove(&failure);
                    report(Level::Info, "backup", format!("uploaded the backup {name}"))
                }
                Err(error) => {
                    let pause = RETRY_AFTER.min(schedule.every);
                    retry_at = Instant::now() + pause;
                    let message = format!(
                        "the scheduled backup failed, and is repeated every {}: {error}",
                        kit_model::short_duration(pause)
                    );
                    let _ = atomic_file::replace(&failure, message.as_bytes());
                    report(Level::Error, "backup-failed", message)
                }
            };
            self.log_event(&manager, &*events, report);
        }
    }

    /// Takes a backup, and runs the script `upload`. Returns the name of its file.
    async fn upload_backup(
        &self,
        engine: &ManagerEngine,
        spec: &Spec,
        schedule: &BackupSchedule,
    ) -> Result<String> {
        let code = codes::BACKUP_FAILED;
        let backup = self.take_backup(&schedule.recipients).await?;
        let name = backup_file_name(&spec.cluster, backup.origin.taken_at);
        let directory = private_directory::temporary().with_code(code)?;
        let path = directory.path().join(&name);
        tokio::fs::write(&path, backup.bytes).await.at_path(&path)?;
        let secrets = engine
            .secrets_by_name(spec, schedule.upload.secrets())
            .await;
        let secrets = secrets.with_code(code)?;
        let variables = [
            ("KIT_BACKUP", path.display().to_string()),
            ("KIT_BACKUP_NAME", name.clone()),
            // Upload tools read their settings there, and systemd does not set it.
            ("HOME", "/root".to_owned()),
        ];
        let upload = run_script_with_secrets(&schedule.upload, "`upload`", &variables, &secrets);
        timeout(TRANSFER_TIMEOUT, upload)
            .await
            .context(code, "`upload` did not end in 15 minutes")?
            .with_code(code)?;
        let recorded = engine.record_upload(backup.origin.taken_at).await;
        recorded.context(
            code,
            format!("{name} was uploaded, but the Swarm cannot record that"),
        )?;
        Ok(name)
    }

    /// Returns the error of the last scheduled backup on `leader`, if it failed.
    pub(crate) async fn backup_failure(&self, leader: &Address) -> Option<String> {
        String::from_utf8(self.controller_file(leader, FAILURE).await?).ok()
    }
}
