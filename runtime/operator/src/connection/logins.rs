//! SSH logins to the machines of a cloud, found through its provider.
//!
//! The provider has the addresses, and its console output or its listing has the user and the host
//! key. A login accepts only the key of its machine: clusters share private addresses, so the
//! user's `known_hosts` may have the keys of several for one address.

use std::collections::BTreeMap;
use std::fs;
use std::net::IpAddr;

use futures_util::future::{FutureExt as _, join_all};
use itertools::{Itertools as _, chain};
use kit_model::{Address, Inventory, Machine, MachineLogin, MachineState, ProviderError, Spec};
use kit_provider::AccessError;
use kit_system::console::ConsoleLog;
use kit_system::process::ProcessError;
use kit_system::ssh::{
    InvalidLogin, PinnedKey, SharedLogin, SshLogin, SshSettings, first_success, working_login,
};
use kit_system::{PathError, atomic_file, file_name, private_directory};
use thiserror::Error;

use super::search::NOT_CONNECTED;
use crate::{Operator, Result};

/// Directory of a cluster with a `known_hosts` file for each machine. It outlasts the console
/// output, of which EC2 keeps 64 KiB.
const HOST_KEYS: &str = "host-keys";

/// A host that no configuration of ssh names. Its settings are the user's defaults.
const UNCONFIGURED_HOST: &str = "unconfigured.invalid";

/// Reason why a machine has no login.
#[derive(Debug, Error)]
enum LoginError {
    #[error("cannot read its console output: {0}")]
    Console(#[from] ProviderError),
    #[error("its console output has no host key; add `--via ssh://USER@MANAGER`")]
    NoHostKey,
    #[error("its labels have no host key; add `--via ssh://USER@MANAGER`")]
    NotListed,
    /// `ssh -G` failed, with this message.
    #[error("cannot read the configuration of ssh: {0}")]
    Configuration(#[from] ProcessError),
    #[error("cannot store its host key in {0}")]
    Store(#[from] PathError),
    #[error(transparent)]
    Invalid(#[from] InvalidLogin),
}

/// One way to a manager.
pub(super) struct ManagerLogin {
    pub(super) address: Address,
    pub(super) ip: IpAddr,
    pub(super) login: SshLogin,
}

impl Operator {
    /// Returns the first login to a machine that works.
    pub(crate) async fn working_login(
        &self,
        inventory: &Inventory,
        machine: &Machine,
    ) -> Result<SshLogin, AccessError> {
        let logins = self.logins(inventory, machine).await;
        Ok(working_login(logins.map_err(AccessError::other)?).await?)
    }

    /// Like [`Self::working_login`], and the login stays open for further commands.
    pub(crate) async fn shared_login(
        &self,
        inventory: &Inventory,
        machine: &Machine,
    ) -> Result<(SshLogin, SharedLogin), AccessError> {
        let mut candidates = Vec::new();
        for login in self
            .logins(inventory, machine)
            .await
            .map_err(AccessError::other)?
        {
            let shared = SharedLogin::new().map_err(AccessError::other)?;
            candidates.push((login.within(&shared), shared));
        }
        let found =
            working_login(candidates.iter().map(|(login, _)| login.clone()).collect()).await?;
        Ok(candidates
            .into_iter()
            .find(|(login, _)| *login == found)
            .ok_or(NOT_CONNECTED)?)
    }

    /// Returns a login to the running machine of `member`, which need not be in the Swarm.
    pub(super) async fn member_login(&self, member: &Address) -> Result<SshLogin, AccessError> {
        let inventory = self.inventory().await.map_err(AccessError::other)?;
        let machine = inventory.running_machine_of(member).ok_or(NOT_CONNECTED)?;
        let logins = self.logins(&inventory, machine).await;
        let logins = logins.map_err(AccessError::other)?;
        // Its firewall may be closed, unlike that of the manager in use.
        let private_ip = machine.ip.map(|ip| ip.to_string());
        let private = logins
            .iter()
            .find(|login| Some(login.host()) == private_ip.as_deref());
        let jump = private.cloned().zip(self.found_login());
        let through_manager = jump.map(|(private, manager)| {
            async move {
                manager.add_to_known_hosts().await;
                working_login(vec![private.through(&manager)]).await
            }
            .boxed()
        });
        let attempts = Vec::from_iter(chain([working_login(logins).boxed()], through_manager));
        first_success(attempts)
            .await
            .map_err(|mut errors| errors.swap_remove(0).into())
    }

    /// Returns the logins to a machine, the best first: its instance ID or private address if the
    /// user's configuration of ssh has a proxy for that, such as Session Manager or a jump host;
    /// its public address; its private address, as through a VPN.
    async fn logins(
        &self,
        inventory: &Inventory,
        machine: &Machine,
    ) -> Result<Vec<SshLogin>, LoginError> {
        let details = inventory.details.get(machine.id.as_str());
        let listed = details.and_then(|details| details.login.as_ref());
        let (pinned, default_user) = self.pin_key(machine, listed).await?;
        let public_ip = details.and_then(|details| details.public_ip);
        let port = details.and_then(|details| details.ssh_port);
        let defaults = SshSettings::of(UNCONFIGURED_HOST).await?;
        let ips = [public_ip, machine.ip]
            .into_iter()
            .flatten()
            .map(|ip| (ip.to_string(), true));
        let mut logins = Vec::new();
        for (host, is_address) in std::iter::once((machine.id.to_string(), false)).chain(ips) {
            let settings = SshSettings::of(&host).await?;
            let is_own = |name: &str| {
                settings.get(name).is_some() && settings.get(name) != defaults.get(name)
            };
            let has_proxy = is_own("proxycommand") || is_own("proxyjump");
            if has_proxy || is_address {
                let user = default_user.as_deref().filter(|_| !is_own("user"));
                logins.push((
                    has_proxy,
                    SshLogin::direct(&host, user, port)?.with_pinned_key(pinned.clone()),
                ));
            }
        }
        logins.sort_by_key(|(has_proxy, _)| !has_proxy);
        Ok(logins.into_iter().map(|(_, login)| login).collect())
    }

    /// Returns the logins to all running managers, with the best login of each before the others,
    /// and the errors of managers without one.
    pub(super) async fn manager_logins(
        &self,
    ) -> Result<(Vec<ManagerLogin>, BTreeMap<Address, String>)> {
        let inventory = self.inventory().await?;
        // The oldest first: a new one may still boot.
        let machines = inventory
            .machines
            .iter()
            .filter(|machine| {
                machine.state == MachineState::Running
                    && inventory.has_joined(&machine.ownership.address)
            })
            .sorted_by_key(|machine| inventory.details.get(machine.id.as_str())?.created_at);
        let logins = machines
            .clone()
            .map(|machine| self.logins(&inventory, machine));
        let (mut ranked, mut errors) = (Vec::new(), BTreeMap::new());
        for (machine, logins) in machines.zip(join_all(logins).await) {
            let address = &machine.ownership.address;
            match (logins, machine.ip) {
                (Ok(logins), Some(ip)) => {
                    let way = |login| ManagerLogin {
                        address: address.clone(),
                        ip,
                        login,
                    };
                    ranked.extend(logins.into_iter().map(way).enumerate());
                }
                (Ok(_), None) => {}
                (Err(error), _) => drop(errors.insert(address.clone(), error.to_string())),
            }
        }
        ranked.sort_by_key(|(rank, _)| *rank);
        Ok((ranked.into_iter().map(|(_, login)| login).collect(), errors))
    }

    /// Stores the `listed` host key of a machine, or that from its console output, with the default
    /// user as its comment. Returns the file and that user. Without a key, the stored one stays.
    async fn pin_key(
        &self,
        machine: &Machine,
        listed: Option<&MachineLogin>,
    ) -> Result<(PinnedKey, Option<String>), LoginError> {
        let alias = machine.id.to_string();
        let directory = self.directory.join(HOST_KEYS);
        let path = directory.join(file_name::of(&alias));
        let not_stored = PathError::at(&path);
        let entry = fs::read_to_string(&path).ok();
        let stored_user = entry
            .as_deref()
            .and_then(|entry| entry.split_whitespace().nth(3))
            .map(str::to_owned);
        let console = match (listed, self.provider.console()) {
            (Some(login), _) => ConsoleLog::from_login(login),
            (None, None) => return Err(LoginError::NotListed),
            (None, Some(console)) => match console.output(&machine.id).await {
                Err(_) if entry.is_some() => ConsoleLog::default(),
                output => ConsoleLog::parse(&output?),
            },
        };
        let user = console.user.or(stored_user);
        if let Some(key) = console.host_key {
            let current = format!("{alias} {key} {}\n", user.as_deref().unwrap_or_default());
            if entry.as_ref() != Some(&current) {
                private_directory::create(&directory).map_err(not_stored)?;
                atomic_file::replace(&path, current.as_bytes()).map_err(not_stored)?;
            }
        } else if entry.is_none() {
            return Err(LoginError::NoHostKey);
        }
        Ok((
            PinnedKey {
                alias,
                file: std::path::absolute(&path).map_err(not_stored)?,
            },
            user,
        ))
    }

    /// Returns the login to a machine of a cloud, by the same kind of address as that of the
    /// manager in use. That manager is the jump host if the firewalls of `spec` close the machine's
    /// public address. None if the provider does not show its host key.
    pub async fn login_to(
        &self,
        inventory: &Inventory,
        machine: &Machine,
        spec: Option<&Spec>,
    ) -> Option<SshLogin> {
        let logins = self.logins(inventory, machine).await.ok()?;
        let Some(manager) = self.found_login() else {
            // If none works, ssh shows the error of the best one, or asks for a passphrase.
            return working_login(logins.clone())
                .await
                .ok()
                .or_else(|| logins.into_iter().next());
        };
        // None for an instance ID.
        let is_private = |login: &SshLogin| {
            let ip = login.host().parse().ok()?;
            Some(
                inventory
                    .machines
                    .iter()
                    .any(|machine| machine.ip == Some(ip)),
            )
        };
        let with_address = |kind| {
            logins
                .iter()
                .find(|login| is_private(login) == kind)
                .cloned()
        };
        let is_closed = is_private(&manager) == Some(false)
            && spec.is_some_and(|spec| {
                kit_provider::needs_jump_host(spec, &machine.ownership.address)
            });
        if let Some(login) = with_address(is_private(&manager)).filter(|_| !is_closed) {
            return Some(login);
        }
        manager.add_to_known_hosts().await;
        Some(with_address(Some(true))?.through(&manager))
    }
}
