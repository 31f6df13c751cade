//! The [`Transport`] of each route.

use std::collections::BTreeMap;
use std::path::Path;

use async_trait::async_trait;
use kit_model::Address;
use kit_provider::{AccessError, Transport};
use kit_system::machine::ENGINE_STATE;
use kit_system::process::RootCommand;
use kit_system::ssh::{SshLogin, SshTunnel};
use parking_lot::Mutex;

use super::Endpoints;
use super::logins::Logins;
use super::manager::Manager;
use crate::{Connection, Operator};

impl Connection {
    pub(super) fn transport(&self) -> Result<&dyn Transport, AccessError> {
        match &self.endpoints {
            Endpoints::Simulated(_) => {
                Err("kitc cannot run commands on the machines of this cluster from here".into())
            }
            Endpoints::OnManager(_) => Err("a manager cannot run commands on the others".into()),
            Endpoints::ThroughManager(remote) => Ok(&**remote),
            Endpoints::Direct(machines) => Ok(&**machines),
            Endpoints::ProviderOnly { logins, .. } => Ok(logins),
        }
    }

    /// Runs a command on the machine of `member`, and returns its output.
    ///
    /// # Errors
    /// If this route does not lead there, or the command fails.
    pub async fn run(
        &self,
        member: &Address,
        command: RootCommand<'_>,
    ) -> Result<Vec<u8>, AccessError> {
        let output = self.transport()?.run(member, command).await;
        output.map_err(AccessError::of_kitc)
    }

    /// Returns the archive of a new backup from the manager `member`. It is not encrypted.
    pub(crate) async fn backup_archive(&self, member: &Address) -> Result<Vec<u8>, AccessError> {
        let Ok(manager) = self.this_manager() else {
            return self.run(member, RootCommand::backup()).await;
        };
        let (directory, now) = (Path::new(ENGINE_STATE), self.clock_now().wall);
        let backup = manager.engine.take_backup(member, directory, now).await;
        backup
            .and_then(|backup| backup.to_archive())
            .map_err(AccessError::other)
    }
}

impl Operator {
    /// Installs the `kitc` at `program`, with this SHA-256, on a manager or a host.
    ///
    /// # Errors
    /// If this route does not lead there, or the new version does not run.
    pub async fn install_kitc(
        &self,
        member: &Address,
        program: &Path,
        sha256: &str,
    ) -> Result<(), AccessError> {
        // The revision cannot tell: it may be unknown, or may have removed a manager that still runs.
        let has_controller = self
            .direct_hosts()
            .is_none_or(|hosts| hosts.managers().contains(member));
        let install = RootCommand::install_kitc(program, sha256, has_controller);
        self.connection.run(member, install).await.map(drop)
    }
}

/// A manager at the end of a tunnel.
pub(super) struct RemoteManager {
    pub(super) manager: Manager,
    pub(super) tunnel: SshTunnel,
    pub(super) logins: Logins,
    /// Those of `logins` whose last command has succeeded.
    pub(super) working: Mutex<BTreeMap<Address, SshLogin>>,
}

impl RemoteManager {
    /// Returns the chosen manager, or another one while that does not answer.
    pub(super) fn current(&self) -> &Address {
        self.tunnel
            .fallback_manager()
            .and_then(|ip| self.manager.peers.get(&ip))
            .unwrap_or(&self.manager.member)
    }
}

#[async_trait]
impl Transport for RemoteManager {
    async fn run(
        &self,
        member: &Address,
        command: RootCommand<'_>,
    ) -> Result<Vec<u8>, AccessError> {
        if member == self.current() {
            return Ok(self.tunnel.login().run(command).await?);
        }
        let ip = self.manager.ip_of(member);
        let ip = ip.ok_or_else(|| format!("{member} is not a manager"))?;
        if self.tunnel.found_login().is_none() {
            return Ok(self.tunnel.login().jump_to(ip).run(command).await?);
        }
        // After an error, the next call searches again: the machine may have been replaced.
        let known = self.working.lock().remove(member);
        let login = match known {
            Some(login) => login,
            None => self.logins.of_member(member).await?,
        };
        let output = login.run(command).await?;
        self.working.lock().insert(member.clone(), login);
        Ok(output)
    }
}

#[async_trait]
impl Transport for Logins {
    async fn run(
        &self,
        member: &Address,
        command: RootCommand<'_>,
    ) -> Result<Vec<u8>, AccessError> {
        Ok(self.of_member(member).await?.run(command).await?)
    }

    /// No manager has answered, so a status does not wait for more logins.
    async fn controller_file(&self, _: &Address, _: &str) -> Result<Option<Vec<u8>>, AccessError> {
        Ok(None)
    }
}
