//! Commands of `kitc` on other machines, and its installation there.

use std::path::Path;

use kit_model::Address;
use kit_provider::AccessError;
use kit_system::machine::ENGINE_STATE;
use kit_system::machine_program::Architecture;
use kit_system::own_program::KITC;

use super::Endpoints;
use super::search::{NOT_CONNECTED, inventory_of};
use crate::{Connection, Result};

/// Returns the arguments for a mode of `kitc boot`. [`AccessError::of_kitc`] decodes its error.
pub(crate) const fn boot_arguments(mode: &str) -> [&str; 4] {
    ["boot", mode, "--format", "json"]
}

impl Connection {
    /// Returns the archive of a new backup from the manager `member`. It is not encrypted.
    pub(crate) async fn backup_archive(&self, member: &Address) -> Result<Vec<u8>, AccessError> {
        match &self.endpoints {
            Endpoints::OnManager(manager) => {
                let (directory, now) = (Path::new(ENGINE_STATE), self.clock_now().wall);
                let backup = manager.engine.take_backup(member, directory, now).await;
                backup
                    .and_then(|backup| backup.to_archive())
                    .map_err(AccessError::other)
            }
            _ => self.ask_boot(member, "--backup").await,
        }
    }

    /// Returns the output of a mode of `kitc boot` on `member`, the manager that this route reaches.
    pub(crate) async fn ask_boot(
        &self,
        member: &Address,
        mode: &str,
    ) -> Result<Vec<u8>, AccessError> {
        let arguments = boot_arguments(mode);
        match &self.endpoints {
            Endpoints::ThroughManager(_, tunnel) => Ok(tunnel.pipe_kitc(&arguments).await?),
            _ => self.pipe_kitc(member, &arguments, &[]).await,
        }
    }

    /// Runs `kitc` as root with a standard input, on a machine that need not be in the Swarm.
    pub(crate) async fn pipe_kitc(
        &self,
        member: &Address,
        arguments: &[&str],
        input: &[u8],
    ) -> Result<Vec<u8>, AccessError> {
        if let Endpoints::Direct(machines) = &self.endpoints {
            return machines.pipe_kitc(member, arguments, input).await;
        }
        let inventory = inventory_of(&*self.provider, &self.cluster).await?;
        let machine = inventory.running_machine_of(member).ok_or(NOT_CONNECTED)?;
        let login = self.working_login(&inventory, machine).await?;
        let line = format!("{KITC} {}", arguments.join(" "));
        Ok(login.pipe_as_root(&line, input).await?)
    }

    /// Runs `kitc` with these arguments as root on the machine of `member`, and returns its output.
    ///
    /// # Errors
    /// If this route does not lead there, or `kitc` fails.
    pub async fn run_kitc(
        &self,
        member: &Address,
        arguments: &[&str],
    ) -> Result<Vec<u8>, AccessError> {
        match &self.endpoints {
            Endpoints::Simulated(_) => {
                Err("kitc cannot run commands on the machines of this cluster from here".into())
            }
            Endpoints::OnManager(_) => Err("a manager cannot run commands on the others".into()),
            Endpoints::ThroughManager(manager, tunnel) => {
                let ip = manager
                    .ip_of(member)
                    .ok_or_else(|| format!("{member} is not a manager"))?;
                Ok(tunnel.run_kitc(ip, arguments).await?)
            }
            Endpoints::Direct(machines) => machines.run_kitc(member, arguments).await,
            Endpoints::ProviderOnly { .. } => self.pipe_kitc(member, arguments, &[]).await,
        }
    }

    /// Asks the machine of `member` for its architecture, on the route of [`Self::install_kitc`].
    ///
    /// # Errors
    /// If this route does not lead there.
    pub async fn architecture(&self, member: &Address) -> Result<Architecture, AccessError> {
        match &self.endpoints {
            Endpoints::ThroughManager(manager, tunnel) => {
                let other = manager
                    .ip_of(member)
                    .filter(|_| self.manager() != Some(member));
                Ok(tunnel.architecture(other).await?)
            }
            Endpoints::Direct(machines) => machines.architecture(member).await,
            _ => Err(self.cannot_install()),
        }
    }

    /// Installs the `kitc` at `program`, with this SHA-256, on the machine of `member`, and waits
    /// until its controller runs it.
    ///
    /// # Errors
    /// If this route does not lead there, or the new version does not run.
    pub async fn install_kitc(
        &self,
        member: &Address,
        program: &Path,
        sha256: &str,
    ) -> Result<(), AccessError> {
        match &self.endpoints {
            Endpoints::ThroughManager(manager, tunnel) => {
                let other = manager
                    .ip_of(member)
                    .filter(|_| self.manager() != Some(member));
                Ok(tunnel.install_kitc(other, program, sha256).await?)
            }
            Endpoints::Direct(machines) => machines.install_kitc(member, program, sha256).await,
            _ => Err(self.cannot_install()),
        }
    }

    /// Returns the reason why this route installs nothing.
    fn cannot_install(&self) -> AccessError {
        AccessError::from(match &self.endpoints {
            Endpoints::Simulated(_) => {
                "the controllers of this cluster run in `kitc apply --watch`; start that again with the new version"
            }
            Endpoints::OnManager(_) => {
                "a manager cannot reach the others: run this on your own computer"
            }
            _ => "this computer cannot log in to a manager; `kitc status` shows why",
        })
    }
}
