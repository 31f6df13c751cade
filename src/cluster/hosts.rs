//! Running machines of a cluster, and how to log in to them. A machine has no say in the login to
//! another one.

use std::net::IpAddr;
use std::process::Command;
use std::sync::Arc;

use kit_model::{Address, Inventory, Kitc, Machine, MachineId, MachineState, Spec};
use kit_operator::{ClusterView, Operator, Route};
use kit_provider::Shell;
use kit_system::codes::PROVIDER_FAILED;
use kit_system::ssh::SshLogin;
use kit_system::{OperatorError, ResultExt as _};

use crate::Failure;
use crate::cluster::ClusterArgs;
use crate::cluster::addresses::first_address_in;

/// Machines of a cluster, with its last known revision.
pub(crate) struct Hosts {
    /// The revision, or why it is not known. A login to an instance needs none.
    pub(crate) spec: Result<Arc<Spec>, OperatorError>,
    pub(crate) running: Vec<Host>,
}

pub(crate) struct Host {
    pub(crate) address: Address,
    pub(crate) machine: MachineId,
    pub(crate) ip: IpAddr,
    pub(crate) is_leader: bool,
    pub(crate) access: Access,
}

/// Way to run commands on a machine.
pub(crate) enum Access {
    Ssh(SshLogin),
    /// The provider's own commands.
    Shell(Shell),
}

impl Access {
    /// Returns the way to the running machine with this first address.
    pub(crate) async fn to(
        operator: &Operator,
        view: ClusterView,
        cluster_args: &ClusterArgs,
        address: &Address,
    ) -> Result<Self, Failure> {
        let hosts =
            Hosts::in_view(operator, view, cluster_args, None, Some(address.as_str())).await?;
        let found = hosts.running.into_iter().next();
        found.map(|host| host.access).ok_or_else(|| {
            Failure::new(
                kit_system::codes::NO_SUCH_MEMBER,
                format!("{address} has no running machine"),
            )
            .with_help(format!("`{}` lists the machines", Kitc::Status))
        })
    }

    /// Returns the command that runs a program as root, with exactly these arguments.
    pub(crate) fn as_root(&self, words: &[&str], has_terminal: bool) -> Command {
        match self {
            Self::Ssh(login) => {
                // Only a NUL cannot be quoted, and no argument of a process has one.
                let line = shlex::try_join(words.iter().copied()).unwrap_or_default();
                login.session_as_root(&line, has_terminal)
            }
            Self::Shell(shell) => {
                let own = if has_terminal {
                    &shell.terminal
                } else {
                    &shell.exec
                };
                let mut command = Command::new(own.first().map_or("", String::as_str));
                command.args(own.iter().skip(1)).args(words);
                command
            }
        }
    }
}

impl Hosts {
    /// Lists the machines, also while the Swarm has no leader. `user` overrides the SSH user. With
    /// `only`, the others are left out.
    pub(crate) async fn of(
        operator: &Operator,
        cluster_args: &ClusterArgs,
        user: Option<&str>,
        only: Option<&str>,
    ) -> Result<Self, Failure> {
        Self::in_view(
            operator,
            operator.view(None).await?,
            cluster_args,
            user,
            only,
        )
        .await
    }

    async fn in_view(
        operator: &Operator,
        view: ClusterView,
        cluster_args: &ClusterArgs,
        user: Option<&str>,
        only: Option<&str>,
    ) -> Result<Self, Failure> {
        let spec = view.last_spec().cloned();
        let spec = spec.ok_or_else(|| view.via.err().unwrap_or_else(|| operator.not_formed()));
        let only = match (&spec, only) {
            (Ok(spec), Some(only)) => Some(first_address_in(spec, only)?),
            _ => only.map(Address::new),
        };
        let only = only.as_ref().map(Address::as_str);
        let inventory = view.inventory.with_code(PROVIDER_FAILED)?;
        let mut shells = match operator.machines() {
            Some(machines) => machines.shells().await.with_code(PROVIDER_FAILED)?,
            None => Default::default(),
        };
        let has_login = |it: &Machine| operator.login(&it.ownership.address).is_some();
        if let Err(why) = &spec
            && shells.is_empty()
            && !inventory.machines.iter().any(has_login)
            && operator.route() != Route::ProviderOnly
        {
            return Err(why.clone().into());
        }
        let mut running = Vec::new();
        // During an update, a slot has two machines. Commands reach the new one.
        let mut machines: Vec<&Machine> = inventory.machines.iter().collect();
        machines
            .retain(|machine| only.is_none_or(|only| machine.ownership.address.as_str() == only));
        machines.sort_by_key(|machine| std::cmp::Reverse(machine.ownership.generation));
        for machine in machines {
            let (MachineState::Running, Some(ip)) = (machine.state, machine.ip) else {
                continue;
            };
            let address = machine.ownership.address.clone();
            let with_user = |login: SshLogin| login.with_user(user).map_err(OperatorError::from);
            let access = match shells.remove(&machine.id) {
                Some(shell) => Access::Shell(shell),
                None if let Some(login) = found_login(
                    operator,
                    &inventory,
                    machine,
                    spec.as_deref().ok(),
                    only.is_none(),
                )
                .await =>
                {
                    Access::Ssh(with_user(login)?)
                }
                None => {
                    let is_via = operator.manager() == Some(&address);
                    let hosts = spec.as_ref().ok().filter(|_| operator.has_hosts());
                    let member = hosts.and_then(|spec| spec.members.get(&address));
                    let of_revision = member
                        .map(|member| SshLogin::of_host(member, ip))
                        .transpose();
                    let of_revision = of_revision.map_err(OperatorError::from)?;
                    let own = operator.login(&address);
                    // With `--via`, that has the operator's own user.
                    let of_revision =
                        of_revision.filter(|_| own.is_none() || cluster_args.via().is_none());
                    Access::Ssh(match of_revision.or(own) {
                        Some(login) => with_user(login)?,
                        None => {
                            let details = inventory.details.get(machine.id.as_str());
                            let port = details.and_then(|it| it.ssh_port).filter(|_| !is_via);
                            SshLogin::new(cluster_args.via(), is_via, ip, user)?
                                .with_default_port(port)
                        }
                    })
                }
            };
            let is_leader = view.leader.as_ref() == Some(&address);
            running.push(Host {
                address,
                machine: machine.id.clone(),
                ip,
                is_leader,
                access,
            });
        }
        running.sort_by(|a, b| a.address.cmp(&b.address));
        running.dedup_by(|a, b| a.address == b.address);
        Ok(Self { spec, running })
    }
}

/// Returns the login that the provider shows, unless `--via` chooses the way. One that
/// `is_for_others` is added to `known_hosts`.
async fn found_login(
    operator: &Operator,
    inventory: &Inventory,
    machine: &Machine,
    spec: Option<&Spec>,
    is_for_others: bool,
) -> Option<SshLogin> {
    if operator.route() != Route::ProviderOnly && operator.found_login().is_none() {
        return None;
    }

    let login = operator.login_to(inventory, machine, spec).await;
    if let Some(login) = login.as_ref().filter(|_| is_for_others) {
        login.add_to_known_hosts().await;
    }
    login
}
