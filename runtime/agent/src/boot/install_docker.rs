//! Installation of Docker, by one rule on all machines with systemd: after `setup`, Kit installs
//! what is missing.

use std::process::Command;

use kit_system::file_lock::FileLock;
use kit_system::process::output_of;

use super::image_store::ImageStore;
use super::package_guards::{self, EngineState};
use super::{Installation, Machine, setup};
use crate::error::{BootError, ErrorKind, ResultExt as _};

const SCRIPT: &str = include_str!("install_docker.sh");

impl Machine<'_> {
    /// Installs Docker and its client, unless the machine has them in the version of the file. On a
    /// host, Docker then starts with the host.
    pub(super) async fn provide_engine(&mut self) -> Result<(), BootError> {
        const ERROR_KIND: ErrorKind = ErrorKind::EngineNotStarted;
        let installation = Installation { paths: self.paths };
        let has_engine = installation.finds_engine().await.with_kind(ERROR_KIND)?;
        let version = self.document.docker_version.clone().unwrap_or_default();
        let may_install_engine = !has_engine || !version.is_empty();
        if may_install_engine {
            self.prepare_for_package().await?;
        }
        let lock = FileLock::take(&self.paths.file(setup::LOCK), setup::LOCK_TIMEOUT).await;
        let _lock = lock.context(ERROR_KIND, "cannot check if the setup script runs")?;
        let mut shell = Command::new("sh");
        shell
            .args(["-c", SCRIPT, "sh", &has_engine.to_string(), &version])
            .envs(setup::environment());
        match output_of(shell).await {
            Ok(packages) if packages.is_empty() => {}
            Ok(packages) => {
                let packages = String::from_utf8_lossy(&packages);
                self.steps.did(
                    "boot-engine",
                    format!("installed Docker: {}", packages.trim()),
                );
                // The package has started it, perhaps without the labels.
                self.stop_engine().await?;
            }
            Err(why) if may_install_engine => {
                return Err(why).context(ERROR_KIND, "cannot install Docker");
            }
            // The node works without it.
            Err(why) => self.steps.warn(
                "boot-engine",
                format!("cannot install Docker's client: {why}"),
            ),
        }
        package_guards::apply(EngineState::Stopped, &self.steps).await;
        if self.is_host() {
            installation.enable_engine().await.with_kind(ERROR_KIND)?;
        }
        Ok(())
    }

    /// Docker's package starts it at once, so the volume and the labels must be ready.
    pub(super) async fn prepare_for_package(&mut self) -> Result<(), BootError> {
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
