//! Installation of Docker, by one rule on all machines with systemd: after `setup`, Kit installs
//! what is missing.

use std::process::Command;

use kit_model::{BootStage, DockerSource};
use kit_system::file_lock::FileLock;
use kit_system::process::{ProcessError, output_of};
use tokio::time::Instant;

use super::image_store::ImageStore;
use super::package_guards::{self, EngineState};
use super::{Installation, Machine, setup};
use crate::error::{BootError, ErrorKind, ResultExt as _};

const SCRIPT: &str = include_str!("install_docker.sh");

/// File with which the script holds the packages.
pub(super) const PIN: &str = "/etc/apt/preferences.d/kit-docker";

/// File in Kit's directory that exists while the last installation has failed. The version of the
/// engine does not show that, because both sources may have the same one.
pub(crate) const INSTALLATION_FAILED: &str = "docker.failed";

/// Returns a shell script that runs `call` with the functions of `install_docker.sh`, for this
/// declaration of Docker.
#[must_use]
pub fn docker_script(source: Option<&DockerSource>, version: Option<&str>, call: &str) -> String {
    let (repository, key) = match source {
        Some(DockerSource::DockerCe {
            repository,
            key_fingerprint,
        }) => (repository.as_str(), key_fingerprint.as_str()),
        Some(DockerSource::Distribution) | None => ("", ""),
    };
    let variables = [
        ("source", source.map_or("", DockerSource::name)),
        ("version", version.unwrap_or_default()),
        ("repository", repository),
        ("fingerprint", key),
    ];
    let lines =
        variables.map(|(name, value)| format!("{name}='{}'\n", value.replace('\'', r"'\''")));
    format!("{}{SCRIPT}{call}\n", lines.concat())
}

impl Machine<'_> {
    async fn run_docker_script(&self, call: &str) -> Result<Vec<u8>, ProcessError> {
        let source = self.document.docker_source.as_deref();
        let script = docker_script(source, self.document.docker_version.as_deref(), call);
        let mut shell = Command::new("sh");
        shell.args(["-c", &script]).envs(setup::environment());
        output_of(shell).await
    }

    /// Runs the installer, and tells the managers if it is slow. Returns the names of new packages.
    async fn install_packages(&self, has_engine: bool) -> Result<Vec<u8>, ProcessError> {
        let (call, begun) = (format!("provide {has_engine}"), Instant::now());
        let packages = tokio::select! {
            result = self.run_docker_script(&call) => result?,
            never = self.report_work(BootStage::PackagesDone) => never,
        };
        if begun.elapsed() >= setup::FIRST_REPORT_AFTER {
            self.report_stage(BootStage::PackagesDone).await;
        }
        Ok(packages)
    }

    /// Installs and holds the Docker of the file. One that runs, as after a takeover, is only held.
    pub(super) async fn provide_engine(&mut self) -> Result<(), BootError> {
        if !self.is_host() && !self.init_system.is_systemd() {
            return Ok(());
        }
        if !self.engine_runs {
            return self.install_engine().await;
        }
        if let Err(why) = self.run_docker_script("hold").await {
            let what = format!("cannot hold Docker's packages: {why}");
            self.steps.warn("boot-engine", what);
        }
        Ok(())
    }

    /// Installs what the machine lacks. On a host, Docker then starts with the host.
    ///
    /// # Errors
    /// If the machine has no engine afterwards. With another version its node works, and the
    /// leader stops an update.
    async fn install_engine(&mut self) -> Result<(), BootError> {
        const ERROR_KIND: ErrorKind = ErrorKind::EngineNotStarted;
        let installation = Installation { paths: self.paths };
        let has_engine = installation.finds_engine().await.with_kind(ERROR_KIND)?;
        let document = &self.document;
        if !has_engine || document.docker_version.is_some() || document.docker_source.is_some() {
            self.prepare_for_package().await?;
        }
        let lock = FileLock::take(&self.paths.file(setup::LOCK), setup::LOCK_TIMEOUT).await;
        let _lock = lock.context(ERROR_KIND, "cannot check if the setup script runs")?;
        // A host gets its labels with a reload, and one without a node has no other new setting.
        let may_keep_running =
            self.is_host() && !has_engine && matches!(installation.node(), Ok(None));
        let installed = self.install_packages(has_engine).await;
        self.record_installation(installed.is_ok());
        match installed {
            Ok(packages) if packages.is_empty() => {}
            Ok(packages) => {
                let packages = String::from_utf8_lossy(&packages);
                self.steps.did(
                    "boot-engine",
                    format!("installed Docker: {}", packages.trim()),
                );
                // The package has started it, perhaps without the labels.
                if !may_keep_running {
                    self.stop_engine().await?;
                }
            }
            Err(why) if has_engine && installation.finds_engine().await.unwrap_or(false) => {
                let what =
                    format!("starting the installed Docker, because an installation failed: {why}");
                self.warn_managers("boot-engine", what).await;
                self.stop_engine().await?;
            }
            Err(why) => return Err(why).context(ERROR_KIND, "cannot install Docker"),
        }
        package_guards::apply(EngineState::Stopped, &self.steps).await;
        if self.is_host() {
            installation.enable_engine().await.with_kind(ERROR_KIND)?;
        }
        if may_keep_running {
            // Gives it the labels. It counts as started by this boot, which checks its image store.
            self.engine_is_ours().await?;
        }
        Ok(())
    }

    /// Keeps the result for the facts. A full disk must not keep the former engine from starting.
    fn record_installation(&self, has_succeeded: bool) {
        let record = self.paths.file(INSTALLATION_FAILED);
        let _ = match has_succeeded {
            true => std::fs::remove_file(record),
            false => std::fs::write(record, ""),
        };
    }

    /// Docker's package starts it at once, so the volume and the labels must be ready.
    pub(super) async fn prepare_for_package(&mut self) -> Result<(), BootError> {
        if self.is_host() && self.document.docker_version.is_none() {
            // The pin of an earlier revision would keep `setup` from upgrading Docker.
            kit_system::atomic_file::remove(PIN.as_ref()).with_kind(ErrorKind::File)?;
        }
        self.move_containerd().await;
        ImageStore(self.paths).configure().await?;
        if !self.is_host() {
            self.paths
                .engine_config()
                .set_labels(Some(&self.document))?;
        }
        self.init_system
            .let_engine_start()
            .with_kind(ErrorKind::EngineNotStarted)
    }
}
