//! Units of this machine: Docker and the controller. Systemd runs them, or `kitc` itself if it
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
pub use error::UnitError;
use kit_swarm::EngineUnit;
pub(crate) use restarting::{RestartUntil, SupervisedUnit, UnitEvents};
use supervised::Supervised;
pub use supervisor::{Supervision, supervise};
pub(crate) use systemctl::Systemctl;
pub(crate) use systemd::SYSTEMD;

/// Name of Docker's unit.
const ENGINE: &str = "docker";

/// Socket of the supervisor. If it exists, the machine does not use systemd. Each boot
/// deletes it.
pub const SUPERVISOR_SOCKET: &str = "/run/kit/services.sock";

/// A unit that runs whenever the machine does.
#[derive(Debug, Clone)]
pub(crate) struct Unit {
    pub(crate) name: &'static str,
    pub(crate) description: &'static str,
    /// The program and its arguments, without spaces.
    pub(crate) command: Vec<String>,
}

/// Storage that the boot of a machine prepares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Storage {
    /// Docker's data directory. Docker does not start before [`EngineUnit::start`].
    Docker,
    /// The volume of an ensemble.
    Ensemble,
    /// None: a host has its own disks.
    Host,
}

/// Init system of a machine.
#[async_trait]
pub(crate) trait InitSystem: EngineUnit {
    /// Runs the unit with this command, now and after each boot. Returns false if it does
    /// already.
    async fn keep_running(&self, unit: &Unit) -> Result<bool, UnitError>;

    /// Runs `boot` at each start of the machine. Returns false if this is set up already,
    /// and none if the machine does not need it.
    async fn install_boot_unit(
        &self,
        boot: &Unit,
        storage: Storage,
    ) -> Result<Option<bool>, UnitError>;

    /// Allows other programs to start Docker until it is stopped, such as the package that installs
    /// it.
    fn let_engine_start(&self) -> Result<(), UnitError> {
        Ok(())
    }

    /// Moves containerd's data to `on_volume`. Returns false if it is there already, or if this
    /// machine does not need that.
    async fn move_containerd(&self, _on_volume: &Path) -> Result<bool, UnitError> {
        Ok(false)
    }

    /// Reloads sshd, if it runs, so that it reads its keys again.
    async fn renew_ssh(&self) -> Result<(), UnitError> {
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

    /// True while the init system waits for a Docker process to finish its start.
    async fn is_engine_starting(&self) -> bool {
        false
    }

    /// Returns the command that shows Docker's log.
    fn engine_log(&self) -> &'static str;
}

/// Returns the init system of this machine. `units` is systemd's directory.
pub(crate) fn of_this_machine(units: &Path) -> Box<dyn InitSystem> {
    if Path::new(SUPERVISOR_SOCKET).exists() {
        Box::new(Supervised::at(SUPERVISOR_SOCKET))
    } else {
        Box::new(Systemctl::of_units(units))
    }
}

/// Returns Docker's unit on this machine.
#[must_use]
pub fn engine_of_this_machine() -> Arc<dyn EngineUnit> {
    if Path::new(SUPERVISOR_SOCKET).exists() {
        Arc::new(Supervised::at(SUPERVISOR_SOCKET))
    } else {
        Arc::new(SYSTEMD)
    }
}
