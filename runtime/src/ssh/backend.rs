//! Clusters on hosts, as an operator sees them with their own SSH login.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use kit_graph::{ClusterKey, Graph, Secrets};
use kit_model::{Address, BootDocument, BootId, BootReport, Now, Policy, Provider, StoreError};
use kit_swarm::ManagerEngine;

use super::enroll::install_kitc;
use super::protocol::Request;
use super::provider::{SshProvider, Target, targets_of};
use crate::backend::ClusterBackend;
use crate::clock::{Clock as _, SystemClock};
use crate::controller::{Context, Host, HostState};
use crate::error::OperatorError;
use crate::operator::{Progress, Revision};
use crate::own_program::KITC;
use crate::remote_manager::{self, RemoteManager};
use crate::ssh_tunnel::{AS_ROOT, SshLogin, SshTunnel, held, output_of};
use crate::{atomic_file, codes, file_name, private_directory};

/// File in a cluster's directory with the logins of its hosts. A cache, so that commands find the cluster without its file.
pub(crate) const BACKEND_FILE: &str = "ssh.json";

/// Tunnels to the Docker Engines of managers. Each is opened on first use.
type Tunnels = Arc<Mutex<BTreeMap<IpAddr, Arc<SshTunnel>>>>;

/// A cluster on hosts.
pub(crate) struct SshBackend {
    directory: PathBuf,
    provider: Arc<SshProvider>,
    tunnels: Tunnels,
}

impl SshBackend {
    /// Returns the backend of the cluster of `graph`, without any request.
    pub(crate) fn of(graph: &Graph, clusters: &Path) -> Result<Self, OperatorError> {
        Ok(Self::at(&graph.cluster.name, targets_of(&Revision::of(graph)?.spec)?, clusters))
    }

    /// Returns the backend of a cluster from its directory.
    pub(crate) fn load(cluster: &str, clusters: &Path) -> Result<Self, OperatorError> {
        let targets = super::agent::read(&clusters.join(file_name::of(cluster)).join(BACKEND_FILE));
        let targets = targets.map_err(|why| OperatorError::new(codes::STATE_UNREADABLE, why))?;
        Ok(Self::at(cluster, targets.unwrap_or_default(), clusters))
    }

    /// True if both have a host in common.
    pub(crate) fn shares_a_host(&self, other: &Self) -> bool {
        held(&self.provider.targets).keys().any(|ip| held(&other.provider.targets).contains_key(ip))
    }

    fn at(cluster: &str, targets: BTreeMap<IpAddr, Target>, clusters: &Path) -> Self {
        let provider = Arc::new(SshProvider::new(cluster, targets));
        Self { directory: clusters.join(file_name::of(cluster)), provider, tunnels: Arc::default() }
    }

    /// Writes the logins into the cluster's directory, so that commands find the cluster by its name.
    pub(crate) fn save(&self) -> Result<(), OperatorError> {
        let path = self.directory.join(BACKEND_FILE);
        let write = || {
            private_directory::create(&self.directory)?;
            atomic_file::replace(&path, &serde_json::to_vec_pretty(&*held(&self.provider.targets))?)
        };
        write().map_err(|error| OperatorError::new(codes::STATE_UNREADABLE, format!("{}: {error}", path.display())))
    }

    fn host(&self, member: &Address) -> MemberHost {
        MemberHost { member: member.clone(), provider: Arc::clone(&self.provider), tunnels: Arc::clone(&self.tunnels) }
    }

    /// Sends a request to one manager after another until one answers. None if the Swarm is not initialized yet.
    async fn call_a_manager<T, Answer>(&self, ask: impl Fn(ManagerEngine) -> Answer) -> Result<Option<T>, OperatorError>
    where
        Answer: Future<Output = Result<T, StoreError>>,
    {
        remote_manager::ask_any(&*self.provider, self.cluster(), |member| self.host(member), ask).await
    }
}

/// Removes Kit from the hosts of a cluster, after `confirm` has accepted their members and addresses, and the errors of hosts that are left out.
/// Docker and the Swarm keep running.
///
/// # Errors
/// If a host refuses, Kit is on none that answers, or `confirm` fails.
pub async fn release_hosts<E: From<OperatorError>>(
    graph: &Graph,
    clusters: &Path,
    confirm: impl FnOnce(&[(Address, IpAddr)], &[String]) -> Result<(), E>,
    progress: &dyn Progress,
) -> Result<(), E> {
    let backend = SshBackend::of(graph, clusters)?;
    let failed = |why: String| {
        OperatorError::new(codes::HOST_REFUSED, why)
            .with_help("correct this, and run the same command again to continue")
    };
    let (hosts, silent) = backend.provider.enrolled_hosts().await.map_err(failed)?;
    if hosts.is_empty() {
        let why = format!("no host that answers belongs to cluster {}", backend.cluster());
        return Err(OperatorError::new(codes::NO_CLUSTER, why).with_causes(silent).into());
    }
    confirm(&Vec::from_iter(hosts.into_iter().map(|(ip, own)| (own.address, ip))), &silent)?;
    backend.provider.release(&|line| progress.step(line)).await.map_err(failed)?;
    Ok(atomic_file::remove(&backend.directory).map_err(|why| OperatorError::new(codes::STATE_UNREADABLE, why))?)
}

#[async_trait]
impl ClusterBackend for SshBackend {
    fn cluster(&self) -> &str {
        &self.provider.cluster
    }

    fn provider(&self) -> Arc<dyn Provider> {
        Arc::clone(&self.provider) as _
    }

    fn context_of(&self, member: &Address) -> Context {
        remote_manager::context(self.cluster(), self.provider(), self.host(member))
    }

    fn policy(&self) -> Policy {
        Policy::default()
    }

    fn clock_now(&self) -> Now {
        let now = SystemClock.now();
        // Times in the managers' files are those of their own clocks.
        let ahead_ms = held(&self.tunnels).values().next().map_or(0, |tunnel| tunnel.ahead_ms());
        Now { wall_ms: now.wall_ms.saturating_add_signed(ahead_ms), ..now }
    }

    async fn prepare(&self, revision: &Revision, _progress: &dyn Progress) -> Result<(), OperatorError> {
        // The managers of an adopted Swarm need it as soon as the hosts are prepared.
        *held(&self.provider.first_revision) = Some(Arc::clone(&revision.bytes));
        Ok(())
    }

    async fn set_first_revision(&self, _seed: &Address, _revision: &Revision) -> Result<(), OperatorError> {
        Ok(())
    }

    fn set_first_secrets(&self, secrets: Secrets) {
        *held(&self.provider.first_secrets) = secrets;
    }

    async fn swarm_key(&self) -> Result<Option<ClusterKey>, OperatorError> {
        Ok(self.call_a_manager(|manager| async move { manager.key().await }).await?.flatten())
    }

    async fn store_swarm_key(&self, key: &ClusterKey) -> Result<(), OperatorError> {
        let is_kept = self.call_a_manager(|manager| async move { manager.store_key(key).await }).await?;
        remote_manager::check_key(self.cluster(), is_kept)
    }

    async fn store_secrets(&self, secrets: &Secrets, needed: &[String]) -> Result<Vec<String>, OperatorError> {
        let missing =
            self.call_a_manager(|manager| async move { manager.store_secrets(secrets, needed).await }).await?;
        Ok(missing.unwrap_or_default())
    }

    fn directory(&self) -> &Path {
        &self.directory
    }

    fn hosts(&self, _member: &Address) -> bool {
        false
    }

    fn has_remote_controllers(&self) -> bool {
        true
    }

    fn has_remote_files(&self) -> bool {
        true
    }

    async fn remote_file(&self, member: &Address, name: &str) -> Result<Option<Vec<u8>>, String> {
        let connection = self.provider.connection(self.provider.ip_of(member)?)?;
        let text: Option<String> = connection.read(Request::ReadFile { name: name.to_owned() }).await?;
        Ok(text.map(String::into_bytes))
    }

    async fn run_kitc(&self, member: &Address, arguments: &[&str]) -> Result<Vec<u8>, String> {
        let mut ssh = self.provider.login(self.host(member).running_ip().await?)?.batch_command(&[]);
        ssh.arg(format!("{AS_ROOT} {KITC} {}", arguments.join(" ")));
        output_of(ssh, Stdio::null()).await
    }

    async fn install_kitc(&self, member: &Address, program: &Path, sha256: &str) -> Result<(), String> {
        let ip = self.provider.ip_of(member)?;
        let is_manager = self.provider.known_list().is_some_and(|list| list.managers().contains(&ip));
        install_kitc(&self.provider.login(ip)?, program, sha256, is_manager).await
    }

    fn login(&self, member: &Address) -> Option<SshLogin> {
        self.provider.login(self.provider.ip_of(member).ok()?).ok()
    }

    async fn check_lost_managers(&self) -> Result<(), String> {
        self.provider.check_lost_managers().await
    }

    async fn fence(&self, managers: &[Address]) -> Result<(), String> {
        self.provider.fence(managers).await
    }
}

/// The host of a member.
#[derive(Clone)]
struct MemberHost {
    member: Address,
    provider: Arc<SshProvider>,
    tunnels: Tunnels,
}

impl MemberHost {
    /// Returns its IP address, if it answers and Kit runs on it.
    async fn running_ip(&self) -> Result<IpAddr, String> {
        let ip = self.provider.ip_of(&self.member)?;
        let report = self.provider.connection(ip)?.report().await?.ok_or("Kit is not installed on it")?;
        report.record.live_machine().map(|_| ip).ok_or_else(|| "Kit has not started Docker on it".to_owned())
    }
}

#[async_trait]
impl RemoteManager for MemberHost {
    async fn manager(&self) -> Result<ManagerEngine, String> {
        let claim = self.provider.cluster_claim(&self.provider.cluster).await.map_err(|error| error.to_string())?;
        let uid = claim.ok_or_else(|| format!("cluster {} does not exist", self.provider.cluster))?.uid;
        let ip = self.provider.ip_of(&self.member)?;
        if !self.provider.known_list().is_some_and(|list| list.managers().contains(&ip)) {
            return Err("it is not a manager".to_owned());
        }
        let open = held(&self.tunnels).get(&ip).cloned();
        let tunnel = match open {
            Some(tunnel) => tunnel,
            None => {
                let url = self.provider.login(self.running_ip().await?)?.url();
                let opened = tokio::task::spawn_blocking(move || SshTunnel::open(&url)).await;
                let tunnel = opened.map_err(|error| error.to_string())?.map_err(|error| error.message)?;
                Arc::clone(held(&self.tunnels).entry(ip).or_insert(Arc::new(tunnel)))
            }
        };
        remote_manager::engine(tunnel.engine(), uid)
    }
}

#[async_trait]
impl Host for MemberHost {
    async fn state(&self) -> HostState {
        self.running_ip().await.map_or_else(HostState::Down, |_| HostState::Running(BootId::from("elsewhere")))
    }

    async fn boot_document(&self) -> Option<BootDocument> {
        None
    }

    async fn boot_reports(&self) -> Vec<(Address, BootReport)> {
        Vec::new()
    }
}
