//! Questions to managers, through the `kitc` on their machines. That works without a Swarm leader.

use std::time::Duration;

use futures_util::future::join_all;
use itertools::Itertools as _;
use kit_model::{Address, Inventory, MachineState, ManagerState, Spec, Volume};
use kit_provider::{AccessError, Transport as _};
use kit_system::process::RootCommand;
use kit_system::ssh::SshTunnel;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::{Operator, Result, Route};

/// Timeout for a manager to report a leader, with the login. Without one, Docker answers after 20
/// s.
pub(crate) const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// The managers of a Swarm that may have no leader.
pub(crate) struct Managers<'a> {
    pub(super) operator: &'a Operator,
    pub(super) spec: &'a Spec,
    /// See [`crate::Recovery::tunnel`].
    tunnel: Option<&'a SshTunnel>,
}

impl<'a> Managers<'a> {
    pub(crate) const fn new(
        operator: &'a Operator,
        spec: &'a Spec,
        tunnel: Option<&'a SshTunnel>,
    ) -> Self {
        Self {
            operator,
            spec,
            tunnel,
        }
    }

    /// Runs `kitc boot` with this option on the machine of `member`.
    pub(super) async fn run_boot(
        &self,
        member: &Address,
        option: &str,
    ) -> Result<Vec<u8>, AccessError> {
        let command = RootCommand::boot(option);
        let Some((tunnel, ip)) = self.tunnel.zip(self.spec.ip_of(member)) else {
            return self.operator.run(member, command).await;
        };
        let output = tunnel.login().jump_to(ip).run(command).await;
        output.map_err(|error| AccessError::from(error).of_kitc())
    }

    /// Like [`Self::run_boot`], for an option that answers with JSON.
    async fn ask<T: DeserializeOwned>(
        &self,
        member: &Address,
        option: &str,
    ) -> Result<T, AccessError> {
        let answer = self.operator.in_time(self.run_boot(member, option));
        serde_json::from_slice(&answer.await?).map_err(AccessError::other)
    }

    /// Returns the error of the last boot of `member`.
    pub(crate) async fn last_boot_error(
        &self,
        member: &Address,
    ) -> Result<Option<String>, AccessError> {
        self.ask(member, "--last-error").await
    }

    /// Returns the Swarm state on the volume of `member`.
    pub(super) async fn state_of(&self, member: &Address) -> Result<ManagerState, AccessError> {
        Ok(self
            .read_state(member)
            .await?
            .ok_or("its volume has no Swarm state")?)
    }

    /// Like [`Self::state_of`], but returns none if the volume has no state.
    pub(crate) async fn read_state(
        &self,
        member: &Address,
    ) -> Result<Option<ManagerState>, AccessError> {
        self.ask(member, "--state").await
    }

    /// Returns one of `members` whose Docker reports a leader.
    pub(super) async fn with_leader(&self, members: Vec<&Address>) -> Option<Address> {
        let leads = async |member: &Address| {
            let state = timeout(LEADER_TIMEOUT, self.state_of(member)).await;
            matches!(state, Ok(Ok(state)) if state.has_leader).then(|| member.clone())
        };
        join_all(members.into_iter().map(leads))
            .await
            .into_iter()
            .flatten()
            .next()
    }

    /// Returns the error of each running manager, if this process sees only the provider, and can
    /// log in to none of them.
    pub(super) async fn login_errors(&self, inventory: &Inventory) -> Option<Vec<String>> {
        if self.operator.route() != Route::ProviderOnly || self.tunnel.is_some() {
            return None;
        }
        let mut errors = Vec::new();
        for member in self.present(inventory) {
            for machine in inventory.live_machines_of(member) {
                let login = self.operator.working_login(inventory, machine);
                errors.push(format!("{member}: {}", login.await.err()?));
            }
        }
        Some(errors)
    }

    /// Returns the managers that run with their volumes, if they are enough to elect a leader.
    pub(super) fn electors(&self, inventory: &Inventory) -> Option<String> {
        let present = self.present(inventory);
        // The tag of its volume shows that a member is a voter.
        (present.len() > inventory.joined_managers(self.spec).len() / 2)
            .then(|| present.iter().join(", "))
    }

    /// Returns the managers whose machine runs with its volume, or is in an unknown state.
    pub(super) fn present(&self, inventory: &Inventory) -> Vec<&'a Address> {
        let is_present = |address: &&Address| {
            let volume = inventory.volume_of(address).filter(|volume| volume.formed);
            let holder = volume
                .and_then(Volume::holder)
                .map(|holder| &holder.machine);
            inventory.machines_of(address).any(|machine| {
                machine.state == MachineState::Unknown
                    || machine.state == MachineState::Running && holder == Some(&machine.id)
            })
        };
        self.spec.managers().iter().filter(is_present).collect()
    }
}
