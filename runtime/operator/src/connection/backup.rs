//! Transfer of backups from and to a manager.

use std::path::Path;

use kit_model::Address;
use kit_provider::AccessError;
use kit_swarm::ManagerEngine;
use kit_system::machine::ENGINE_STATE;
use kit_system::own_program::KITC;

use super::search::{NOT_CONNECTED, inventory_of};
use super::{Connection, Endpoints};
use crate::logins::Logins;

const TAKE_BACKUP: [&str; 2] = ["boot", "--backup"];

impl Connection {
    /// Returns the Docker Engine of this machine, if it is a manager.
    pub(crate) fn local_engine(&self) -> Option<&ManagerEngine> {
        match &self.endpoints {
            Endpoints::OnManager(manager) => Some(&manager.engine),
            _ => None,
        }
    }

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
            Endpoints::ThroughManager(_, tunnel) => Ok(tunnel.pipe_kitc(&TAKE_BACKUP).await?),
            _ => self.pipe_kitc(member, &TAKE_BACKUP, &[]).await,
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
        let login = Logins::of(self).working(&inventory, machine).await;
        let line = format!("{KITC} {}", arguments.join(" "));
        let login = login.map_err(AccessError::other)?;
        Ok(login.pipe_as_root(&line, input).await?)
    }
}
