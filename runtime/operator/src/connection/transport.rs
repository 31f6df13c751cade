//! The [`Transport`] of each route.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use kit_model::Address;
use kit_provider::{AccessError, Transport};
use kit_swarm::ManagerEngine;
use kit_system::machine::ENGINE_STATE;
use kit_system::process::RootCommand;
use kit_system::ssh::{SshLogin, SshTunnel};
use parking_lot::Mutex;

use super::Endpoints;
use crate::Operator;

impl Operator {
    /// Returns the archive of a new backup from the manager `member`. It is not encrypted.
    pub(crate) async fn backup_archive(&self, member: &Address) -> Result<Vec<u8>, AccessError> {
        let Ok(manager) = self.this_manager() else {
            return self.run(member, RootCommand::backup()).await;
        };
        let (directory, now) = (Path::new(ENGINE_STATE), self.now().wall);
        let backup = manager.engine.take_backup(member, directory, now).await;
        backup
            .and_then(|backup| backup.to_archive())
            .map_err(AccessError::other)
    }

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
        self.run(member, install).await.map(drop)
    }
}

/// A manager at the end of a tunnel.
pub(crate) struct RemoteManager {
    /// The chosen one.
    pub(super) member: Address,
    pub(super) engine: Arc<ManagerEngine>,
    pub(super) tunnel: SshTunnel,
    /// All managers of the cluster, and their IP addresses.
    pub(super) managers: BTreeMap<Address, IpAddr>,
    /// Logins from the provider whose last command has succeeded.
    pub(super) working: Mutex<BTreeMap<Address, SshLogin>>,
}

impl RemoteManager {
    /// Returns the chosen manager, or another one while that does not answer.
    pub(super) fn current(&self) -> &Address {
        let fallback = self.tunnel.fallback_manager();
        let found = self.managers.iter().find(|(_, ip)| Some(**ip) == fallback);
        found.map_or(&self.member, |(member, _)| member)
    }

    async fn run(
        &self,
        operator: &Operator,
        member: &Address,
        command: RootCommand<'_>,
    ) -> Result<Vec<u8>, AccessError> {
        if member == self.current() {
            return Ok(self.tunnel.login().run(command).await?);
        }
        let ip = self.managers.get(member);
        let ip = ip.ok_or_else(|| format!("{member} is not a manager"))?;
        if self.tunnel.found_login().is_none() {
            return Ok(self.tunnel.login().jump_to(*ip).run(command).await?);
        }
        // After an error, the next call searches again: the machine may have been replaced.
        let known = self.working.lock().remove(member);
        let login = match known {
            Some(login) => login,
            None => operator.member_login(member).await?,
        };
        let output = login.run(command).await?;
        self.working.lock().insert(member.clone(), login);
        Ok(output)
    }
}

#[async_trait]
impl Transport for Operator {
    async fn run(
        &self,
        member: &Address,
        command: RootCommand<'_>,
    ) -> Result<Vec<u8>, AccessError> {
        let output = match &*self.endpoints {
            Endpoints::Simulated(_) => {
                Err("kitc cannot run commands on the machines of this cluster from here".into())
            }
            Endpoints::OnManager(_) => Err("a manager cannot run commands on the others".into()),
            Endpoints::ThroughManager(remote) => remote.run(self, member, command).await,
            Endpoints::Direct(machines) => machines.run(member, command).await,
            Endpoints::ProviderOnly { .. } => {
                let login = self.member_login(member).await?;
                login.run(command).await.map_err(AccessError::from)
            }
        };
        output.map_err(AccessError::of_kitc)
    }
}
