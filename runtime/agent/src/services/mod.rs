//! Services of this machine: Docker and the controller. Systemd runs them, or `kitc` itself if it
//! is the first process of the machine.

#[cfg(target_os = "linux")]
mod as_privileged;
mod error;
mod processes;
mod restarting;
mod supervised;
mod supervisor;
mod systemctl;
mod systemd;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
pub use error::ServiceError;
use kit_swarm::EngineService;
pub(crate) use restarting::{RestartUntil, ServiceEvents, SupervisedService};
use supervised::Supervised;
pub use supervisor::{Supervision, supervise};
pub(crate) use systemctl::Systemctl;
pub(crate) use systemd::SYSTEMD;

/// Name of Docker's service.
const ENGINE: &str = "docker";

/// Socket of the service supervisor. If it exists, the machine does not use systemd. Each boot
/// deletes it.
pub const SERVICES_SOCKET: &str = "/run/kit/services.sock";

/// A service that runs whenever the machine does.
#[derive(Debug, Clone)]
pub(crate) struct Service {
    pub(crate) name: &'static str,
    pub(crate) description: &'static str,
    /// The program and its arguments, without spaces.
    pub(crate) command: Vec<String>,
}

/// Storage that the boot of a machine prepares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Storage {
    /// Docker's data directory. Docker does not start before [`EngineService::start`].
    Docker,
    /// The volume of a stateful service.
    Service,
    /// None: a host has its own disks.
    Host,
}

/// Service manager of a machine.
#[async_trait]
pub(crate) trait Services: EngineService {
    /// Runs the service with this command, now and after each boot. Returns false if it does
    /// already.
    async fn keep_running(&self, service: &Service) -> Result<bool, ServiceError>;

    /// Runs `boot` at each start of the machine. Returns false if this is set up already,
    /// and none if the machine does not need it.
    async fn install_boot_service(
        &self,
        boot: &Service,
        storage: Storage,
    ) -> Result<Option<bool>, ServiceError>;

    /// Allows other programs to start Docker until it is stopped, such as the package that installs
    /// it.
    fn let_engine_start(&self) -> Result<(), ServiceError> {
        Ok(())
    }

    /// Moves containerd's data to `on_volume`. Returns false if it is there already, or if this
    /// machine does not need that.
    async fn move_containerd(&self, _on_volume: &Path) -> Result<bool, ServiceError> {
        Ok(false)
    }

    /// Reloads sshd, if it runs, so that it reads its keys again.
    async fn renew_ssh(&self) -> Result<(), ServiceError> {
        Ok(())
    }

    /// Returns true if Docker can be a package with a unit of systemd.
    fn is_systemd(&self) -> bool {
        false
    }

    /// Returns the end of the log of a Docker that has failed so often that it stays off.
    async fn engine_failure(&self) -> Option<String> {
        None
    }

    /// True while the service manager waits for a Docker process to finish its start.
    async fn is_engine_starting(&self) -> bool {
        false
    }

    /// Returns the command that shows Docker's log.
    fn engine_log(&self) -> &'static str;
}

/// Returns the service manager of this machine. `units` is systemd's directory.
pub(crate) fn of_this_machine(units: &Path) -> Box<dyn Services> {
    if Path::new(SERVICES_SOCKET).exists() {
        Box::new(Supervised::at(SERVICES_SOCKET))
    } else {
        Box::new(Systemctl::of_units(units))
    }
}

/// Returns Docker's service on this machine.
#[must_use]
pub fn engine_of_this_machine() -> Arc<dyn EngineService> {
    if Path::new(SERVICES_SOCKET).exists() {
        Arc::new(Supervised::at(SERVICES_SOCKET))
    } else {
        Arc::new(SYSTEMD)
    }
}
