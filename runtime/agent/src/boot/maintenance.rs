//! The `patch` script and the planned reboot of a host. Both come before Docker starts, while the
//! node is drained.
//!
//! A failure does not fail the boot. Docker starts, and the managers stop the update.

use std::path::Path;
use std::time::Duration;

use kit_graph::Secrets;
use kit_model::{Generation, HostWork, Maintenance, MaintenanceReport, RebootPolicy};
use kit_system::file_lock::FileLock;
use kit_system::{atomic_file, private_directory};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::host::package_manager_runs;
use super::setup::{self, ScriptKind};
use super::{BootPaths, Machine};
use crate::error::{BootError, ErrorKind, ResultExt as _};
use crate::units::SYSTEMD;

/// The `patch` script of the next boot, in the directory of the boot document.
pub(super) const SCRIPT: &str = "patch.json";

/// File with the [`Record`], in the directory of the boot document. It outlives a generation.
const RECORD: &str = "maintenance.json";

/// File in memory that exists from the decision to reboot until the host has done so.
const REBOOTING: &str = "rebooting";

/// Written by the package managers of Debian and Ubuntu, and of SUSE.
const REBOOT_FLAGS: [&str; 2] = ["/run/reboot-required", "/run/reboot-needed"];

/// Time for systemd to end this process after it has accepted a reboot. Each service has 90 s.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_mins(10);

/// Interval for polling the lock of a package manager.
const PACKAGE_POLL: Duration = Duration::from_secs(2);

/// Progress of the last maintenance.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    /// Generation of the last maintenance that succeeded.
    done: Generation,
    /// Generation of the last one that began, and its stage.
    last: Option<(Generation, Stage)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Stage {
    Patching,
    Rebooting,
    Done,
    Failed(String),
}

impl Record {
    /// A damaged record counts as none, so that the host is patched again.
    fn read(paths: &BootPaths) -> Self {
        let record = atomic_file::read_json(&paths.file(RECORD), 1 << 16);
        record.ok().flatten().unwrap_or_default()
    }

    fn stage_of(&self, generation: Generation) -> Option<&Stage> {
        let (begun, stage) = self.last.as_ref()?;
        (*begun == generation).then_some(stage)
    }
}

/// Returns the maintenance that keeps this host busy. `script_runs` is true while the lock of
/// scripts is held.
pub(super) fn work(paths: &BootPaths, script_runs: bool) -> Option<HostWork> {
    let is_patching = || matches!(Record::read(paths).last, Some((_, Stage::Patching)));
    if paths.run.join(REBOOTING).exists() {
        Some(HostWork::Reboot)
    } else {
        (script_runs && is_patching()).then_some(HostWork::Patch)
    }
}

/// Returns the state of this host's maintenance.
#[must_use]
pub fn maintenance_report(paths: &BootPaths) -> MaintenanceReport {
    let record = Record::read(paths);
    let document = super::document_of(paths).ok();
    let ordered = document.filter(|document| document.maintenance.is_some());
    let stage = ordered.map(|document| record.stage_of(document.generation));
    MaintenanceReport {
        done: record.done,
        is_pending: matches!(stage, Some(None | Some(Stage::Patching | Stage::Rebooting))),
        failure: match stage {
            Some(Some(Stage::Failed(why))) => Some(why.clone()),
            _ => None,
        },
        requires_reboot: requires_reboot(),
    }
}

/// True if the package manager has asked for a reboot, or has replaced the running Docker.
pub(crate) fn requires_reboot() -> bool {
    REBOOT_FLAGS.iter().any(|flag| Path::new(flag).exists())
        || super::replaced_engine::is_replaced()
}

impl Machine<'_> {
    /// Does the maintenance of the boot document, or continues it after the reboot.
    pub(super) async fn maintain(&mut self) -> Result<(), BootError> {
        let Some(maintenance) = self.document.maintenance else {
            return Ok(());
        };
        let marker = self.paths.run.join(REBOOTING);
        let stage = match Record::read(self.paths).stage_of(self.document.generation) {
            Some(Stage::Done | Stage::Failed(_)) => return Ok(()),
            // A second run of a script that reboots the host would never end.
            Some(Stage::Patching) => Stage::Failed(
                "the patch script was interrupted; it must leave the reboot to Kit".to_owned(),
            ),
            Some(Stage::Rebooting) if !marker.exists() => Stage::Done,
            Some(Stage::Rebooting) => self.reboot().await,
            None => {
                let stage = self.patch_and_reboot(maintenance, &marker).await?;
                // A new package of Docker starts it, without Kit's labels.
                self.stop_engine().await?;
                stage
            }
        };
        match &stage {
            Stage::Failed(why) => self.steps.warn("boot-patch", why.clone()),
            _ => self.steps.did("boot-patch", "the maintenance is complete"),
        }
        self.record_stage(stage)?;
        atomic_file::remove(&marker).with_kind(ErrorKind::File)
    }

    /// Returns the last stage, unless a reboot ends this process.
    async fn patch_and_reboot(
        &mut self,
        maintenance: Maintenance,
        marker: &Path,
    ) -> Result<Stage, BootError> {
        let paths = self.paths;
        let _lock = FileLock::take(&paths.file(setup::LOCK), setup::LOCK_TIMEOUT)
            .await
            .with_kind(ErrorKind::File)?;
        if let Some(script) = setup::script_at(&paths.file(SCRIPT))? {
            self.record_stage(Stage::Patching)?;
            self.wait_for_package_manager().await;
            self.steps.is("boot-patch", "running the patch script");
            let (kind, secrets) = (ScriptKind::Patch, Secrets::default());
            let ran = setup::run(kind, &script, &secrets, &[], &paths.document, &paths.run);
            if let Err(error) = ran.await {
                return Ok(Stage::Failed(error.message));
            }
        }
        let must_reboot = match maintenance.reboot {
            RebootPolicy::Never => false,
            RebootPolicy::IfRequired => requires_reboot(),
            RebootPolicy::Always => true,
        };
        if !must_reboot {
            return Ok(Stage::Done);
        }
        // The marker comes first: without it, the stage would mean that the host has rebooted.
        private_directory::create_parent(marker)
            .and_then(|()| atomic_file::replace(marker, b""))
            .at_path(marker)?;
        self.record_stage(Stage::Rebooting)?;
        Ok(self.reboot().await)
    }

    /// Reboots the host. Returns only if that fails.
    async fn reboot(&mut self) -> Stage {
        self.wait_for_package_manager().await;
        self.steps.is("boot-patch", "rebooting the host");
        if let Err(error) = SYSTEMD.run(&["reboot", "--no-block"]).await {
            return Stage::Failed(format!("cannot reboot the host: {error}"));
        }
        sleep(SHUTDOWN_TIMEOUT).await;
        Stage::Failed("the host did not shut down within 10 minutes".to_owned())
    }

    async fn wait_for_package_manager(&mut self) {
        if package_manager_runs() {
            self.steps.is("boot-patch", "waiting for a package manager");
        }
        while package_manager_runs() {
            sleep(PACKAGE_POLL).await;
        }
    }

    fn record_stage(&self, stage: Stage) -> Result<(), BootError> {
        let (mut record, generation) = (Record::read(self.paths), self.document.generation);
        if stage == Stage::Done {
            record.done = generation;
        }
        record.last = Some((generation, stage));
        let path = self.paths.file(RECORD);
        atomic_file::replace(&path, serde_json::json!(record).to_string().as_bytes()).at_path(&path)
    }
}
