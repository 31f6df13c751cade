//! Access to a cluster through the Docker Engine of one of its managers, which has the cluster state, the revisions and the nodes. The engine
//! runs on this machine, or is reached over SSH.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use kit_graph::{ClusterKey, Graph, Secrets};
use kit_model::{
    Address, BootDocument, BootId, BootReport, Call, ClusterClaim, ClusterUid, Inventory, LeaderDetector, Leadership,
    Now, Outcome, Policy, Provider, ProviderError, RevisionId, Spec, StateStore as _, StoreError,
};
use kit_swarm::{Engine, ManagerEngine};

use crate::backend::ClusterBackend;
use crate::clock::{Clock as _, SystemClock};
use crate::controller::{Context, Host, HostState};
use crate::error::OperatorError;
use crate::event_log::{EventLog, EventSink};
use crate::join_service::{EventReporter, JoinService};
use crate::machine::{ENGINE_STATE, ThisMachine, controller_file_path};
use crate::operator::{Revision, damaged};
use crate::providers::ProviderAccess;
use crate::ssh_tunnel::{SshLogin, SshTunnel};
use crate::state_directory::StateDirectory;
use crate::{codes, file_name, services};

/// Timeout of the first request to Docker.
const DOCKER_TIMEOUT: Duration = Duration::from_secs(3);

/// Creates the provider of a graph for this machine.
pub type ProviderFactory<'a> = &'a (dyn Fn(&Graph, ProviderAccess) -> Result<Arc<dyn Provider>, OperatorError> + Sync);

/// A cluster that is reached through one of its managers.
pub struct ManagerBackend {
    cluster: String,
    member: Address,
    provider: Arc<dyn Provider>,
    manager: Arc<ManagerEngine>,
    host: Arc<dyn Host>,
    directory: PathBuf,
    /// The SSH tunnel, if the manager is another machine.
    tunnel: Option<SshTunnel>,
    /// The cluster's managers by IP address.
    managers: BTreeMap<IpAddr, Address>,
}

/// The Docker Engine of a manager.
pub enum EngineLocation {
    /// The one on this machine.
    Local(Engine),
    /// The one on another machine, over SSH.
    Remote(SshTunnel),
}

impl ManagerBackend {
    /// Opens the cluster of the manager `through`. If `wanted` is set, the cluster must have that name. Its files on this machine are in
    /// `directory`, or in a subdirectory with its name if the manager is another machine.
    ///
    /// # Errors
    /// If the manager does not answer, or is not a manager of the cluster.
    pub async fn open(
        through: EngineLocation,
        wanted: Option<&str>,
        directory: &Path,
        provider: ProviderFactory<'_>,
    ) -> Result<Self, OperatorError> {
        let (engine, host, tunnel): (Engine, Arc<dyn Host>, _) = match through {
            EngineLocation::Local(engine) => (engine, Arc::new(ThisMachine::new(crate::machine::BOOT_DOCUMENT)), None),
            EngineLocation::Remote(tunnel) => (tunnel.engine(), Arc::new(RemoteMachine), Some(tunnel)),
        };
        let at = tunnel.as_ref().map_or_else(|| "this machine".to_owned(), |tunnel| tunnel.to().to_owned());
        let silent = |why: String| match &tunnel {
            // The error names the local end of the tunnel, which means nothing to the operator.
            Some(tunnel) => {
                let why = why.replace(&tunnel.engine().socket().display().to_string(), tunnel.to());
                OperatorError::new(codes::NO_MANAGER_ANSWERS, why).with_help(format!(
                    "`docker --host {} info` must show a Swarm with a leader, and your user there must be in the group \
                     docker. Without a leader, use `kitc status FILE` without --via",
                    tunnel.to()
                ))
            }
            None => OperatorError::new(codes::NO_MANAGER_ANSWERS, why)
                .with_help("`docker info` must show a Swarm with a leader"),
        };
        let identity = engine.identity(DOCKER_TIMEOUT).await.map_err(|error| silent(error.to_string()))?;
        let no_manager = |why: &str| {
            OperatorError::new(codes::NOT_A_MANAGER, format!("{at} {why}"))
                .with_help("choose a manager of the cluster with `--via ssh://USER@MANAGER`")
        };
        if !identity.is_manager {
            return Err(no_manager("is not a Swarm manager"));
        }
        let known = engine.clusters().await.map_err(|error| silent(error.to_string()))?;
        let uid = match identity.uid.filter(|uid| known.contains(uid)).or_else(|| only(known)) {
            Some(uid) => uid,
            None => return Err(no_manager("is a manager of a Swarm that Kit did not create")),
        };
        let unfit = |error: kit_swarm::InvalidUid| no_manager(&format!("has an invalid cluster state: {error}"));
        let manager = ManagerEngine::new(engine, uid, services::engine_of_this_machine()).map_err(unfit)?;
        let graph = committed(&manager).await.map_err(|error| match error.code {
            codes::NO_MANAGER_ANSWERS => silent(error.message),
            _ => error.with_help(
                "on a manager, `sudo kitc apply FILE` stores it again, if you give it the same file and parameters",
            ),
        })?;
        let from = if tunnel.is_none() { ProviderAccess::Manager } else { ProviderAccess::Operator };
        // A manager without the label of its member can answer, too.
        let member = identity.address.unwrap_or_else(|| Address::from("this-manager"));
        let managers = managers_of(&graph);
        if let Some(tunnel) = &tunnel {
            tunnel.add_managers(managers.iter().filter(|(_, other)| **other != member).map(|(ip, _)| *ip).collect());
        }
        let backend = Self {
            managers,
            provider: provider(&graph, from).unwrap_or_else(|error| Arc::new(UnavailableProvider(error))),
            directory: match &tunnel {
                None => directory.to_owned(),
                Some(_) => directory.join(file_name::of(&graph.cluster.name)),
            },
            cluster: graph.cluster.name,
            member,
            manager: Arc::new(manager),
            host,
            tunnel,
        };
        backend.must_be(wanted)?;
        Ok(backend)
    }

    /// Opens the cluster of this machine, which must be one of its managers. Also returns the committed graph. If the Swarm does not answer,
    /// the graph comes from the cache in `directory`, or from the files for the machine's first boot.
    ///
    /// # Errors
    /// If this machine is not a manager, or no graph is available yet: then try again.
    pub async fn of_this_machine(
        machine: &ThisMachine,
        engine: Engine,
        directory: impl Into<PathBuf>,
        provider: ProviderFactory<'_>,
    ) -> Result<(Self, Graph), OperatorError> {
        let directory = directory.into();
        let made = machine.read_boot_document()?;
        if !made.manager {
            let why = format!("this machine is {}, which is not a manager, so it runs no controller", made.address);
            return Err(OperatorError::new(codes::NOT_A_MANAGER, why));
        }
        let unfit = |error: kit_swarm::InvalidUid| OperatorError::new(codes::NOT_A_MANAGER, error.to_string());
        let manager =
            ManagerEngine::new(engine, made.uid.clone(), services::engine_of_this_machine()).map_err(unfit)?;
        let graph = match committed(&manager).await {
            Ok(graph) => graph,
            Err(error) => match cached(&directory, &made).await.or_else(|| machine.boot_revision(&made.revision)) {
                Some(graph) => graph,
                None => return Err(OperatorError::new(codes::NO_MANAGER_ANSWERS, error.to_string())),
            },
        };
        let backend = Self {
            managers: BTreeMap::new(),
            cluster: graph.cluster.name.clone(),
            member: made.address,
            provider: provider(&graph, ProviderAccess::Manager)?,
            manager: Arc::new(manager),
            host: Arc::new(machine.clone()),
            directory,
            tunnel: None,
        };
        Ok((backend, graph))
    }

    /// Copies the first revision from the boot files of `machine`. The controller writes it into the Swarm once that is initialized.
    ///
    /// # Errors
    /// If it cannot be written.
    pub async fn save_first_revision(&self, machine: &ThisMachine) -> Result<(), OperatorError> {
        let made = machine.read_boot_document()?;
        let Some(graph) = machine.boot_revision(&made.revision).filter(|_| made.seed) else { return Ok(()) };
        let unreadable = |why: String| OperatorError::new(codes::STATE_UNREADABLE, why);
        let directory = self.member_directory(&self.member);
        let state = StateDirectory::open(&directory)
            .map_err(|error| unreadable(format!("cannot create {}: {error}", directory.display())))?;
        let revision = RevisionId::new(graph.hash.as_str());
        let kept = state.revisions().put_revision(&revision, &graph.to_canonical_bytes()).await;
        kept.map_err(|error| unreadable(error.to_string()))
    }

    /// Returns the service that lets new machines join the Swarm while this machine is the Swarm leader.
    ///
    /// # Errors
    /// If the graph is invalid, or Kit did not create the machine.
    pub fn join_service(
        &self,
        machine: &ThisMachine,
        graph: &Graph,
        events: Arc<dyn EventSink>,
    ) -> Result<JoinService, OperatorError> {
        let context = self.context_of(&self.member);
        Ok(JoinService {
            document: machine.read_boot_document()?,
            findings: machine.findings().clone(),
            certificates: Path::new(ENGINE_STATE).join("swarm/certificates"),
            tokens: Arc::clone(&self.manager) as _,
            spec: Revision::of(graph)?.spec,
            policy: self.policy(),
            reporter: Arc::new(EventReporter {
                member: self.member.clone(),
                clock: Arc::clone(&context.clock),
                log: EventLog::in_directory(&self.member_directory(&self.member)),
                events,
            }),
            context,
        })
    }

    /// Checks the cluster's name.
    ///
    /// # Errors
    /// If `wanted` is another one.
    pub fn must_be(&self, wanted: Option<&str>) -> Result<(), OperatorError> {
        match wanted.filter(|wanted| *wanted != self.cluster) {
            None => Ok(()),
            Some(wanted) => {
                let at = self.tunnel.as_ref().map_or("this machine", |tunnel| tunnel.to());
                let why = format!("{at} is a manager of cluster {}, not of {wanted}", self.cluster);
                Err(OperatorError::new(codes::NO_CLUSTER, why))
            }
        }
    }

    /// Returns the manager that answers: the chosen one, or another one while that does not answer.
    #[must_use]
    pub fn member(&self) -> &Address {
        let detour = self.tunnel.as_ref().and_then(SshTunnel::fallback_manager);
        detour.and_then(|ip| self.managers.get(&ip)).unwrap_or(&self.member)
    }
}

fn managers_of(graph: &Graph) -> BTreeMap<IpAddr, Address> {
    let Ok(spec) = Spec::from_graph(graph) else { return BTreeMap::new() };
    let managers = spec.manager_group().into_iter().flat_map(|group| &group.members);
    managers.filter_map(|address| Some((spec.members.get(address)?.ip?, address.clone()))).collect()
}

fn only(mut known: Vec<ClusterUid>) -> Option<ClusterUid> {
    known.pop().filter(|_| known.is_empty())
}

/// Returns the last graph that the controller of this machine used.
async fn cached(directory: &Path, made: &BootDocument) -> Option<Graph> {
    let place = directory.join("members").join(made.address.as_str());
    // Opening a missing directory would create it.
    let state = StateDirectory::open(Some(place).filter(|place| place.exists())?).ok()?;
    let cluster_state = state.cached_state().filter(|cluster_state| cluster_state.value.uid == made.uid)?;
    let bytes = state.revisions().revision(&cluster_state.value.revision).await.ok()?;
    Graph::from_bytes(&bytes).ok()
}

/// Returns the committed graph.
async fn committed(manager: &ManagerEngine) -> Result<Graph, OperatorError> {
    let silent = |error: StoreError| OperatorError::new(codes::NO_MANAGER_ANSWERS, error.to_string());
    let nothing = || silent(StoreError::Unavailable("the cluster state is missing from the Swarm".to_owned()));
    let revision = manager.cluster_state().await.map_err(silent)?.ok_or_else(nothing)?.value.revision;
    match manager.revision(&revision).await {
        Ok(bytes) => Graph::from_bytes(&bytes).map_err(|error| damaged(&revision, &error.to_string())),
        Err(StoreError::Corrupt(why)) => Err(damaged(&revision, &why)),
        Err(StoreError::NoRevision(_)) => Err(damaged(&revision, "the Swarm no longer has it")),
        Err(error) => Err(silent(error)),
    }
}

#[async_trait]
impl ClusterBackend for ManagerBackend {
    fn cluster(&self) -> &str {
        &self.cluster
    }

    fn provider(&self) -> Arc<dyn Provider> {
        Arc::clone(&self.provider)
    }

    fn context_of(&self, member: &Address) -> Context {
        let (host, detector): (Arc<dyn Host>, Arc<dyn LeaderDetector>) = if member == self.member() {
            (Arc::clone(&self.host), Arc::clone(&self.manager) as _)
        } else {
            (Arc::new(UnreachableHost), Arc::new(UnreachableHost))
        };
        Context {
            cluster: self.cluster.clone(),
            provider: Arc::clone(&self.provider),
            detector,
            swarm: Arc::clone(&self.manager) as _,
            store: Arc::clone(&self.manager) as _,
            host,
            clock: Arc::new(SystemClock),
        }
    }

    fn policy(&self) -> Policy {
        Policy::default()
    }

    fn clock_now(&self) -> Now {
        let now = SystemClock.now();
        // Times in the manager's files are those of its own clock.
        let ahead_ms = self.tunnel.as_ref().map_or(0, SshTunnel::ahead_ms);
        Now { wall_ms: now.wall_ms.saturating_add_signed(ahead_ms), ..now }
    }

    async fn set_first_revision(&self, seed: &Address, _revision: &Revision) -> Result<(), OperatorError> {
        Err(OperatorError::new(
            codes::CANNOT_APPLY,
            format!("cannot create {seed} as the first manager: cluster {} already has managers", self.cluster),
        ))
    }

    fn directory(&self) -> &Path {
        &self.directory
    }

    fn only_reachable_member(&self) -> Option<&Address> {
        Some(self.member())
    }

    fn has_remote_files(&self) -> bool {
        self.tunnel.is_some()
    }

    fn found_login(&self) -> Option<SshLogin> {
        self.tunnel.as_ref()?.found_login()
    }

    async fn remote_file(&self, member: &Address, name: &str) -> Result<Option<Vec<u8>>, String> {
        let path = controller_file_path(member, name);
        match (&self.tunnel, self.managers.iter().find(|(_, address)| *address == member)) {
            (Some(tunnel), _) if member == self.member() => tunnel.file(&path).await,
            (Some(tunnel), Some((ip, _))) => tunnel.file_on(*ip, &path).await.map(Some),
            _ => Ok(None),
        }
    }

    async fn run_kitc(&self, member: &Address, arguments: &[&str]) -> Result<Vec<u8>, String> {
        let tunnel = self.tunnel.as_ref().ok_or("a manager cannot run commands on the others")?;
        let ip = self.managers.iter().find(|(_, address)| *address == member).map(|(ip, _)| *ip);
        let ip = ip.ok_or_else(|| format!("{member} is not a manager"))?;
        tunnel.run_kitc(ip, arguments).await
    }

    async fn install_kitc(&self, member: &Address, program: &Path, sha256: &str) -> Result<(), String> {
        let Some(tunnel) = &self.tunnel else {
            return Err("a manager cannot reach the others: run this on your own computer".to_owned());
        };
        let ip = self.managers.iter().find(|(_, address)| *address == member).map(|(ip, _)| *ip);
        tunnel.install_kitc(ip.filter(|_| member != self.member()), program, sha256).await
    }

    async fn swarm_key(&self) -> Result<Option<ClusterKey>, OperatorError> {
        self.manager.key().await.map_err(|error| OperatorError::new(codes::NO_MANAGER_ANSWERS, error.to_string()))
    }

    async fn store_swarm_key(&self, key: &ClusterKey) -> Result<(), OperatorError> {
        match self.manager.store_key(key).await {
            Ok(true) => Ok(()),
            Ok(false) => {
                let why = format!("another process just set the secrets key of {}", self.cluster);
                Err(OperatorError::new(codes::CHANGE_REFUSED, why).with_help("run the command again"))
            }
            Err(error) => Err(OperatorError::new(codes::NO_MANAGER_ANSWERS, error.to_string())),
        }
    }

    async fn store_secrets(&self, secrets: &Secrets, needed: &[String]) -> Result<Vec<String>, OperatorError> {
        let missing = self.manager.store_secrets(secrets, needed).await;
        missing.map_err(|error| OperatorError::new(codes::NO_MANAGER_ANSWERS, error.to_string()))
    }

    fn hosts(&self, member: &Address) -> bool {
        self.tunnel.is_none() && member == self.member()
    }
}

/// A machine of which only the Docker Engine is reached.
struct RemoteMachine;

#[async_trait]
impl Host for RemoteMachine {
    async fn state(&self) -> HostState {
        // Requests to its Docker Engine show whether it answers.
        HostState::Running(BootId::from("elsewhere"))
    }

    async fn boot_document(&self) -> Option<BootDocument> {
        None
    }

    async fn boot_reports(&self) -> Vec<(Address, BootReport)> {
        Vec::new()
    }
}

/// A machine that cannot be reached from here.
struct UnreachableHost;

const NOT_REACHABLE: &str = "not reachable from this machine";

#[async_trait]
impl LeaderDetector for UnreachableHost {
    async fn observe(&self) -> Leadership {
        Leadership::Unknown(NOT_REACHABLE.to_owned())
    }
}

#[async_trait]
impl Host for UnreachableHost {
    async fn state(&self) -> HostState {
        HostState::Down(NOT_REACHABLE.to_owned())
    }

    async fn boot_document(&self) -> Option<BootDocument> {
        None
    }

    async fn boot_reports(&self) -> Vec<(Address, BootReport)> {
        Vec::new()
    }
}

/// A provider that cannot be used on this machine. The cluster state and the revisions are still available.
struct UnavailableProvider(OperatorError);

impl UnavailableProvider {
    fn provider_error(&self) -> ProviderError {
        ProviderError::new(self.0.code, &self.0.message).permanent()
    }
}

#[async_trait]
impl Provider for UnavailableProvider {
    async fn cluster_claim(&self, _cluster: &str) -> Result<Option<ClusterClaim>, ProviderError> {
        Err(self.provider_error())
    }

    async fn claim_cluster(&self, _cluster: &str, _uid: ClusterUid) -> Result<ClusterClaim, ProviderError> {
        Err(self.provider_error())
    }

    async fn release_cluster(&self, _cluster: &str, _uid: &ClusterUid) -> Result<(), ProviderError> {
        Err(self.provider_error())
    }

    async fn list(&self, _uid: &ClusterUid, _ips: &[std::net::IpAddr]) -> Result<Inventory, ProviderError> {
        Err(self.provider_error())
    }

    async fn send(&self, _uid: &ClusterUid, _call: &Call, _admission: kit_model::Admission<'_>) -> Outcome {
        Outcome::NotSent(self.0.message.clone())
    }

    async fn remove_resource(&self, _uid: &ClusterUid, _address: &Address) -> Result<(), ProviderError> {
        Err(self.provider_error())
    }

    async fn remove_volume(&self, _uid: &ClusterUid, _volume: &kit_model::VolumeId) -> Result<(), ProviderError> {
        Err(self.provider_error())
    }
}
