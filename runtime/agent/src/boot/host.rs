//! Files and units of Kit on a host that it did not create. A cloud's user data does the same
//! for other machines.

use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use kit_graph::Value;
use kit_model::{BootDocument, HostProblem, HostWork, NodeId, Timestamp};
use kit_planner::{FoundRecord, FoundSwarm, VolumeRecord};
use kit_swarm::{CommandError, Engine, EngineUnit as _, Identity, node_on_disk};
use kit_system::event_log::EVENTS;
use kit_system::file_lock::FileLock;
use kit_system::machine::{REVISION, TICKET};
use kit_system::{AnyError, PathError, atomic_file};
use rustix::process::{FlockType, fcntl_getlk};
use thiserror::Error;
use tokio::time::{Instant, sleep, timeout};

use super::engine_startup::{INFO_TIMEOUT, is_machine_of};
use super::last_boot::last_boot;
use super::state_volume::{RECORD, RETIRED_RECORD, StateVolume};
use super::{BOOT, BootPaths, CONTROLLER, POLL_INTERVAL, boot_unit, maintenance, secrets, setup};
use crate::daemons::facts;
use crate::error::BootError;
use crate::units::{InitSystem as _, SYSTEMD, Storage, Systemctl, UnitError};

/// File with the member of a host, in the directory of the boot document. Machines that Kit created
/// have none.
pub const HOST_RECORD: &str = "host.json";

/// Timeout for Docker to read its configuration again.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for Docker to answer a ping.
const PING_TIMEOUT: Duration = Duration::from_secs(2);

/// Files that apt, dpkg and rpm lock with `fcntl` while they change packages. Dnf, yum and zypper
/// use the lock of rpm.
const PACKAGE_LOCKS: [&str; 5] = [
    "/var/lib/apt/lists/lock",
    "/var/lib/dpkg/lock-frontend",
    "/var/lib/dpkg/lock",
    "/var/lib/rpm/.rpm.lock",
    "/usr/lib/sysimage/rpm/.rpm.lock",
];

/// Reason why the [`Installation`] cannot be read or changed.
#[derive(Debug, Error)]
pub enum InstallationError {
    /// A file cannot be read or changed.
    #[error(transparent)]
    File(#[from] PathError),
    /// The content of a file cannot be serialized.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// Docker's configuration, or the record in its data directory, cannot be used.
    #[error(transparent)]
    EngineFiles(#[from] BootError),
    /// `systemctl` failed.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// A unit of Kit cannot be installed or removed.
    #[error(transparent)]
    Unit(#[from] UnitError),
    /// Docker does not stop.
    #[error(transparent)]
    EngineUnit(#[from] AnyError),
    /// Docker does not use the labels in this configuration file.
    #[error("Docker did not reload {}, and was left as it is; `journalctl -u docker` shows the reason", .0.display())]
    NotReloaded(PathBuf),
}

/// Kit's installation on this host.
pub struct Installation<'a> {
    /// Files of the installation.
    pub paths: &'a BootPaths,
}

impl Installation<'_> {
    /// Returns the path of a file in the directory of the boot document.
    pub fn file(&self, name: &str) -> PathBuf {
        self.paths.file(name)
    }

    /// Returns the Swarm node whose state is on the disk.
    pub fn node(&self) -> Result<Option<NodeId>, InstallationError> {
        Ok(node_on_disk(&self.paths.state)?.map(|found| found.node))
    }

    /// Records the member that owns Docker's data directory.
    pub fn claim_data(&self, record: &VolumeRecord) -> Result<(), InstallationError> {
        StateVolume::at(&self.paths.state).write(record)?;
        Ok(())
    }

    /// Moves the Swarm state aside, so that the host can join as a new node. Images, containers and
    /// volumes stay. So does the state of a Docker that a person has started again, or has joined
    /// to a Swarm, since Kit stopped it.
    pub async fn retire_data(&self, now: Timestamp) -> Result<(), InstallationError> {
        let swarm = self.paths.state.join("swarm");
        if swarm.exists() && self.record_of_other_node()?.is_none() && !self.engine_runs().await {
            let aside = swarm.with_extension(format!("retired-{}", now.as_millis()));
            fs::rename(&swarm, aside).map_err(PathError::at(&swarm))?;
        }
        let record = self.paths.state.join(RECORD);
        let retired = self.paths.state.join(RETIRED_RECORD);
        atomic_file::if_exists(fs::rename(&record, retired)).map_err(PathError::at(&record))?;
        Ok(())
    }

    /// Returns the record for the node on the disk, if that is not the recorded one.
    fn record_of_other_node(&self) -> Result<Option<VolumeRecord>, InstallationError> {
        let found = StateVolume::at(&self.paths.state).observe()?;
        Ok(match (found.record, found.swarm) {
            (FoundRecord::Valid(record), FoundSwarm::Node { node, .. })
                if record.node.as_ref().is_some_and(|known| *known != node) =>
            {
                Some(VolumeRecord {
                    node: Some(node),
                    ..record
                })
            }
            _ => None,
        })
    }

    /// Accepts a node that the host's administrators have created, for which the boot would stop
    /// Docker.
    pub(super) fn accept_other_node(&self) -> Result<(), InstallationError> {
        self.record_of_other_node()?
            .map_or(Ok(()), |record| self.claim_data(&record))
    }

    /// Writes the files of the next boot. The first manager also gets the `revision` and the
    /// cluster's `secrets`, as JSON.
    pub async fn configure(
        &self,
        document: &BootDocument,
        setup: Option<&Value>,
        patch: Option<&Value>,
        revision: Option<&str>,
        secrets: Option<&str>,
    ) -> Result<(), InstallationError> {
        if self.engine_runs().await {
            self.reload_labels(Some(document)).await?;
        }
        self.remove_files()?;
        let setup = setup.map(serde_json::to_string).transpose()?;
        let patch = patch.map(serde_json::to_string).transpose()?;
        let document = serde_json::to_string(document)?;
        let files = [
            (self.file(maintenance::SCRIPT), patch.as_deref()),
            (self.file(setup::SCRIPT), setup.as_deref()),
            (self.file(REVISION), revision),
            (self.file(secrets::OF_CLUSTER), secrets),
            (self.paths.document.clone(), Some(&document)),
        ];
        for (path, text) in files
            .iter()
            .filter_map(|(path, text)| Some((path, (*text)?)))
        {
            let written = atomic_file::replace_private(path, text.as_bytes());
            written.map_err(PathError::at(path))?;
        }
        Ok(())
    }

    /// Gives the running Docker the labels of the member, or none of Kit. Its containers keep
    /// running.
    pub(super) async fn reload_labels(
        &self,
        document: Option<&BootDocument>,
    ) -> Result<(), InstallationError> {
        let engine = Engine::at(&self.paths.socket);
        let has_labels = |identity: Identity| match document {
            Some(document) => is_machine_of(&identity, document),
            None => identity.uid.is_none(),
        };
        let _labels = self.paths.engine_config().set_temporary_labels(document)?;
        SYSTEMD.run(&["reload", "docker.service"]).await?;
        let begun = Instant::now();
        loop {
            // Without a leader, an answer is 20 s old.
            let is_last = begun.elapsed() > RELOAD_TIMEOUT;
            if engine.identity(INFO_TIMEOUT).await.is_ok_and(has_labels) {
                return Ok(());
            }
            if is_last {
                let path = self.paths.engine_config.clone();
                return Err(InstallationError::NotReloaded(path));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn engine_runs(&self) -> bool {
        SYSTEMD.is_active("docker.service").await
    }

    /// Starts the boot, now and whenever the host starts.
    pub async fn start(&self) -> Result<(), InstallationError> {
        Systemctl::of_units(&self.paths.units)
            .install_boot_unit(&boot_unit(self.paths), Storage::Host)
            .await?;
        SYSTEMD.run(&["restart", "--no-block", BOOT]).await?;
        Ok(())
    }

    /// True if the boot runs whenever the host starts.
    pub fn is_started(&self) -> bool {
        Systemctl::of_units(&self.paths.units).is_enabled(BOOT)
    }

    /// Returns the error of the last boot, or that Docker does not answer.
    pub async fn problem(&self) -> Option<HostProblem> {
        let last = last_boot(self.paths)?;
        if last.report.kind == "boot-failed" {
            return Some(HostProblem::BootFailed(last.report.message));
        }
        let answers = timeout(PING_TIMEOUT, Engine::at(&self.paths.socket).answers()).await;
        (answers != Ok(true)).then_some(HostProblem::DockerDown)
    }

    /// Takes the lock that keeps the `setup` script from starting. Returns none while the script
    /// runs.
    pub fn lock_setup(&self) -> io::Result<Option<FileLock>> {
        FileLock::try_take(&self.file(setup::LOCK))
    }

    /// Returns the work on this host that Kit must not interrupt.
    pub fn work(&self) -> Option<HostWork> {
        let script_runs = matches!(self.lock_setup(), Ok(None));
        // Kit also holds the lock while it stops Docker.
        let has_setup = self.file(setup::SCRIPT).exists() && !self.file(setup::DONE).exists();
        maintenance::work(self.paths, script_runs)
            .or((script_runs && has_setup).then_some(HostWork::Setup))
            .or_else(|| package_manager_runs().then_some(HostWork::PackageManager))
    }

    /// Stops the boot and the controller for all time. Docker keeps running.
    pub async fn stop_kit(&self) -> Result<(), InstallationError> {
        for name in [BOOT, facts::UNIT, CONTROLLER] {
            Systemctl::of_units(&self.paths.units).remove(name).await?;
        }
        self.paths.keepalived().leave().await;
        Ok(())
    }

    /// Stops Kit and Docker. Neither starts with the host, until [`Self::enable_engine`].
    pub async fn stop(&self) -> Result<(), InstallationError> {
        self.stop_kit().await?;
        super::replaced_engine::remember();
        if has_engine().await? {
            SYSTEMD
                .run(&["disable", "docker.service", "docker.socket"])
                .await?;
            Systemctl::of_units(&self.paths.units).stop().await?;
        }
        Ok(self.remove_files()?)
    }

    /// Lets Docker start with the host, so that services do not depend on Kit. Does nothing while
    /// Docker is not installed.
    pub async fn enable_engine(&self) -> Result<(), InstallationError> {
        // With a script in /etc/init.d, this reloads systemd three times, also for an enabled unit.
        if !Systemctl::of_units(&self.paths.units).is_enabled("docker") && has_engine().await? {
            SYSTEMD.run(&["enable", "docker.service"]).await?;
        }
        Ok(())
    }

    /// True if Docker is installed, also by a script that has written its unit without a reload.
    pub(super) async fn finds_engine(&self) -> Result<bool, InstallationError> {
        if self.file(setup::SCRIPT).exists() && !has_engine().await? {
            SYSTEMD.run(&["daemon-reload"]).await?;
        }
        has_engine().await
    }

    /// Starts Docker, now and with the host.
    pub async fn start_engine(&self) -> Result<(), InstallationError> {
        if has_engine().await? {
            SYSTEMD.run(&["enable", "--now", "docker.service"]).await?;
        }
        Ok(())
    }

    /// Removes Kit's units, labels and files, except the program and [`HOST_RECORD`]. Docker
    /// keeps running.
    pub async fn uninstall(&self) -> Result<(), InstallationError> {
        self.stop_kit().await?;
        self.paths.engine_config().set_labels(None)?;
        if self.engine_runs().await {
            // A Docker that hangs loses the labels with its next start.
            let _ = self.reload_labels(None).await;
        }
        self.remove_files()?;
        super::package_guards::remove()?;
        atomic_file::remove(super::install_docker::PIN.as_ref())?;
        atomic_file::remove(&self.paths.run.join(kit_system::machine::MONITOR))?;
        Ok(atomic_file::remove(&self.paths.state.join("kit"))?)
    }

    fn remove_files(&self) -> Result<(), PathError> {
        atomic_file::remove(&self.paths.document)?;
        let names = [
            setup::SCRIPT,
            setup::DONE,
            maintenance::SCRIPT,
            super::ingress::PENDING,
            super::install_docker::INSTALLATION_FAILED,
            crate::effects::REACHED_PORTS,
            TICKET,
            REVISION,
            secrets::OF_CLUSTER,
            secrets::IN_SWARM,
            super::restore::ARCHIVE,
            EVENTS,
        ];
        names
            .into_iter()
            .try_for_each(|name| atomic_file::remove(&self.file(name)))
    }
}

/// True if apt, dpkg or rpm has locked its database.
pub(super) fn package_manager_runs() -> bool {
    PACKAGE_LOCKS.iter().any(|path| {
        let lock = fs::File::open(path)
            .and_then(|file| Ok(fcntl_getlk(file, &FlockType::WriteLock.into())?));
        matches!(lock, Ok(Some(_)))
    })
}

/// True if Docker is installed as a unit.
async fn has_engine() -> Result<bool, InstallationError> {
    Ok(SYSTEMD.show("LoadState", "docker.service").await? != "not-found")
}
