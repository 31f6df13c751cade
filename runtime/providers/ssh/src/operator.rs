//! The provider's definition, and the hosts as an operator sees them with their own SSH login.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use kit_graph::{Graph, Secrets};
use kit_model::{Address, Spec, StepLog};
use kit_provider::{
    AccessError, Bootstrap, KnownMachine, MachineAccess, OperatorProvider, ProviderDefinition,
    Revision, Transport,
};
use kit_system::machine::BOOT_DOCUMENT;
use kit_system::process::RootCommand;
use kit_system::ssh::{SshLogin, SshTunnel};
use kit_system::{OperatorError, atomic_file, codes};
use parking_lot::Mutex;
use serde::Deserialize as _;
use serde_json::{Map, Value, json};
use tokio::task::spawn_blocking;

use crate::connection::{Connection, Route};
use crate::error::HostError;
use crate::host_list::HostList;
use crate::protocol::Request;
use crate::provider::{SshProvider, Via, targets_of};

/// The provider of `std/ssh`.
pub const DEFINITION: ProviderDefinition = ProviderDefinition {
    name: "ssh",
    has_tokens: true,
    for_manager: |_cluster, _credentials| {
        let provider = SshProvider::on_manager(Path::new(BOOT_DOCUMENT));
        Ok(Arc::new(provider.map_err(unreadable)?))
    },
    for_operator: |cluster, hosts| {
        let targets = BTreeMap::deserialize(hosts).map_err(unreadable)?;
        Ok(operator_provider(SshProvider::new(cluster, targets)))
    },
    hosts: Some(hosts),
    data_source: None,
    rebalance_recommendation: None,
};

fn unreadable(why: impl ToString) -> OperatorError {
    OperatorError::new(codes::STATE_UNREADABLE, why.to_string())
}

fn hosts(spec: &Spec) -> Result<Map<String, Value>, OperatorError> {
    Ok(targets_of(spec)?
        .into_iter()
        .map(|(ip, target)| (ip.to_string(), json!(target)))
        .collect())
}

/// Returns the name and the provider of the cluster whose manager has the login `via`. That needs
/// neither Docker nor a quorum. All later logins have the same user.
///
/// None if the login fails, or the machine is not the host of a manager.
pub async fn find_cluster(via: &SshLogin) -> Option<(String, OperatorProvider)> {
    let connection = Connection::new(Route::Operator(via.clone()), true);
    let own = Arc::clone(&connection)
        .report()
        .await
        .ok()??
        .record
        .enrollment;
    let list: HostList = Arc::clone(&connection)
        .read(Request::GetList)
        .await
        .ok()??;
    if !own.is_manager {
        return None;
    }
    let mut provider = SshProvider::new(&own.cluster, BTreeMap::new());
    provider.via = Some(Via {
        login: via.clone(),
        ip: Some(own.ip),
    });
    provider.save_list(Some(list));
    provider.keep_connection(own.ip, connection);
    Some((own.cluster, operator_provider(provider)))
}

fn operator_provider(provider: SshProvider) -> OperatorProvider {
    let provider = Arc::new(provider);
    let machines = SshMachines {
        provider: Arc::clone(&provider),
        tunnels: Mutex::default(),
    };
    OperatorProvider {
        provider: Arc::clone(&provider) as _,
        bootstrap: provider,
        machines: Some(Arc::new(machines)),
    }
}

/// Removes Kit from the hosts of a cluster, after `confirm` has accepted their members and
/// addresses, and the errors of hosts that are left out. Docker and the Swarm keep running. Deletes
/// the cluster's `directory` on this computer. The user of `via` replaces that of the file.
///
/// # Errors
/// If a host refuses, Kit is on none that answers, or `confirm` fails.
pub async fn release_hosts<E: From<OperatorError>>(
    graph: &Graph,
    directory: &Path,
    via: Option<SshLogin>,
    confirm: impl FnOnce(&[(Address, IpAddr)], &[String]) -> Result<(), E>,
    step: StepLog<'_>,
) -> Result<(), E> {
    let revision = Revision::of(graph)?;
    let targets = targets_of(&revision.spec).map_err(OperatorError::from)?;
    let mut provider = SshProvider::new(&revision.spec.cluster, targets);
    provider.via = via.map(|login| Via { login, ip: None });
    let failed = |error: HostError| {
        OperatorError::from_source(codes::HOST_REFUSED, error)
            .with_help("correct this, and run the same command again to continue")
    };
    let (hosts, silent) = provider.enrolled_hosts().await.map_err(failed)?;
    if hosts.is_empty() {
        let why = format!(
            "no host that answers belongs to cluster {}",
            provider.cluster
        );
        return Err(OperatorError::new(codes::NO_CLUSTER, why)
            .with_causes(silent)
            .into());
    }
    confirm(
        &Vec::from_iter(hosts.into_iter().map(|(ip, own)| (own.address, ip))),
        &silent,
    )?;
    provider.release(step).await.map_err(failed)?;
    Ok(atomic_file::remove(directory).map_err(unreadable)?)
}

#[async_trait]
impl Bootstrap for SshProvider {
    fn set_secrets(&self, secrets: Secrets) {
        *self.first_secrets.lock() = secrets;
    }

    async fn prepare(&self, revision: &Revision, _step: StepLog<'_>) -> Result<(), OperatorError> {
        *self.first_revision.lock() = Some(Arc::clone(&revision.bytes));
        Ok(())
    }
}

const NOT_A_MANAGER: &str = "it is not a manager";

/// The hosts of one cluster.
struct SshMachines {
    provider: Arc<SshProvider>,
    /// Tunnels to the Docker Engines of managers. Each is opened on first use.
    tunnels: Mutex<BTreeMap<IpAddr, SshTunnel>>,
}

impl SshMachines {
    /// Returns the IP address of a member's host, if it answers and Kit runs on it.
    async fn running_ip(&self, member: &Address) -> Result<IpAddr, HostError> {
        let ip = self.provider.ip_of(member)?;
        let report = self
            .provider
            .connection(ip)?
            .report()
            .await?
            .ok_or(HostError::NotInstalled)?;
        report
            .record
            .live_machine()
            .map(|_| ip)
            .ok_or(HostError::NotStarted)
    }

    /// True for a listed worker. It has no controller and no cluster state, so a login is of no use.
    fn is_worker(&self, member: &Address) -> bool {
        let list = self.provider.known_list();
        list.is_some_and(|list| {
            list.find(member)
                .is_some_and(|(_, host)| !host.is_manager())
        })
    }

    fn is_manager(&self, ip: IpAddr) -> bool {
        self.provider
            .known_list()
            .is_some_and(|list| list.managers().contains(&ip))
    }
}

#[async_trait]
impl Transport for SshMachines {
    async fn run(
        &self,
        member: &Address,
        command: RootCommand<'_>,
    ) -> Result<Vec<u8>, AccessError> {
        // An upgrade must also reach a host whose `kitc` is broken.
        let ip = if command.runs_kitc() {
            self.running_ip(member).await?
        } else {
            self.provider.ip_of(member)?
        };
        Ok(self.provider.login(ip)?.run(command).await?)
    }

    /// Uses the open session to the host, which saves a login for each file.
    async fn controller_file(
        &self,
        member: &Address,
        name: &str,
    ) -> Result<Option<Vec<u8>>, AccessError> {
        if self.is_worker(member) {
            return Ok(None);
        }
        let connection = self.provider.connection(self.provider.ip_of(member)?)?;
        let text: Option<String> = connection
            .read(Request::ReadFile {
                name: name.to_owned(),
            })
            .await
            .map_err(HostError::Connection)?;
        Ok(text.map(String::into_bytes))
    }
}

#[async_trait]
impl MachineAccess for SshMachines {
    fn configured_machines(&self) -> Option<Vec<KnownMachine>> {
        let targets = self.provider.targets.lock();
        let machines = targets.iter().map(|(ip, target)| KnownMachine {
            member: target.address.clone(),
            is_manager: target.is_manager,
            hosts: vec![ip.to_string(), target.login.host().to_owned()],
        });
        Some(machines.collect())
    }

    async fn check_running(&self, member: &Address) -> Result<(), AccessError> {
        if self.is_worker(member) {
            return Err(NOT_A_MANAGER.into());
        }
        self.running_ip(member).await?;
        Ok(())
    }

    async fn engine_socket(&self, member: &Address) -> Result<PathBuf, AccessError> {
        let ip = self.provider.ip_of(member)?;
        if !self.is_manager(ip) {
            return Err(NOT_A_MANAGER.into());
        }
        if let Some(tunnel) = self.tunnels.lock().get(&ip) {
            return Ok(tunnel.socket().to_owned());
        }
        let url = self.provider.login(self.running_ip(member).await?)?.url();
        let shared = self.provider.connection(ip)?.shared_login().await;
        let opened = spawn_blocking(move || SshTunnel::open_within(&url, shared)).await;
        let tunnel = opened
            .map_err(|error| error.to_string())?
            .map_err(|error| error.message)?;
        Ok(self
            .tunnels
            .lock()
            .entry(ip)
            .or_insert(tunnel)
            .socket()
            .to_owned())
    }

    fn login(&self, member: &Address) -> Option<SshLogin> {
        self.provider.login(self.provider.ip_of(member).ok()?).ok()
    }

    fn clock_ahead_ms(&self) -> i64 {
        self.tunnels
            .lock()
            .values()
            .next()
            .map_or(0, SshTunnel::ahead_ms)
    }
}
