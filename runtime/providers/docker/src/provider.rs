//! Implementation of `kit_model::Provider` for a Docker Engine.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use bollard::models::{ContainerInspectResponse, ContainerStateStatusEnum};
use kit_graph::{Instance, Secrets, Value};
use kit_model::{
    Action, Address, Admission, BootDocument, Call, ClusterClaim, ClusterUid, ErrorClass,
    GuardedCall, Inventory, MachineId, Outcome, Provider, ProviderError, RevisionId, VolumeId,
};
use kit_system::clock::{Clock as _, SystemClock};
use parking_lot::Mutex;

use crate::addresses::ReservedIps;
use crate::engine::{Engine, EngineError, machine_id, refused};
use crate::machines::{Creation, labels_of};
use crate::records::{FORMED, RETIRED};
use crate::seed::SeedFiles;
use crate::{labels, names};

/// The provider type of this crate.
pub const PROVIDER: &str = "docker.Provider";

/// Path in a manager's machine of the socket of the Docker Engine on which the machine runs.
pub const MACHINE_SOCKET: &str = "/run/kit-engine.sock";

/// Provider whose machines are containers.
#[derive(Debug)]
pub struct DockerProvider {
    engine: Engine,
    /// The socket as a path on the Engine's host, which managers get mounted. None on a manager
    /// whose provider does not name it: its own container shows it.
    host_socket: Option<PathBuf>,
    chosen: ReservedIps,
    /// The first revision, for the machine that initializes the Swarm.
    revision: Mutex<Option<(RevisionId, Arc<[u8]>)>>,
    /// All secrets of the cluster, for the same machine.
    secrets: Mutex<Option<Arc<Secrets>>>,
    /// The `kitc` program for machines whose image has none.
    kitc: Option<PathBuf>,
}

/// State of a member's machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MachineStatus {
    /// Running.
    Running {
        /// The container's ID.
        machine: MachineId,
        /// Its start time, as Docker writes it. Changes with each boot.
        since: String,
        /// Its boot document.
        boot: Option<Box<BootDocument>>,
    },
    /// Paused: its processes are suspended.
    Frozen,
    /// Not running; the reason.
    Down(String),
}

impl DockerProvider {
    /// Returns the Engine that `provider` names, or else the one at `default`, as a process on its
    /// host reaches it. Sends no request.
    ///
    /// # Errors
    /// If it is not at a socket of this machine.
    pub fn on_host(
        provider: &Instance,
        default: impl FnOnce() -> Result<PathBuf, String>,
    ) -> Result<Self, String> {
        let socket = socket_of(provider)?.map_or_else(default, Ok)?;
        Ok(Self::at(socket.clone(), Some(socket)))
    }

    /// Returns the same Docker Engine, as a manager's machine reaches it that runs on it.
    ///
    /// # Errors
    /// If it is not at a socket of its host.
    pub fn inside_machine(provider: &Instance) -> Result<Self, String> {
        Ok(Self::at(MACHINE_SOCKET.into(), socket_of(provider)?))
    }

    fn at(socket: PathBuf, host_socket: Option<PathBuf>) -> Self {
        Self {
            engine: Engine::at(socket),
            host_socket,
            chosen: ReservedIps::default(),
            revision: Mutex::new(None),
            secrets: Mutex::new(None),
            kitc: None,
        }
    }

    /// Sets the `kitc` program that is copied into machines whose image has none.
    #[must_use]
    pub fn with_kitc(mut self, path: impl Into<PathBuf>) -> Self {
        self.kitc = Some(path.into());
        self
    }

    /// Returns the Docker Engine's socket, as this process reaches it.
    #[must_use]
    pub fn socket(&self) -> &Path {
        self.engine.socket()
    }

    /// Sets the first revision, which the first manager writes into the Swarm.
    pub fn set_first_revision(&self, revision: RevisionId, bytes: Arc<[u8]>) {
        *self.revision.lock() = Some((revision, bytes));
    }

    /// Sets all secrets of the cluster, by fingerprint, for the first manager.
    pub fn set_first_secrets(&self, secrets: Secrets) {
        *self.secrets.lock() = Some(Arc::new(secrets));
    }

    /// Returns the state of the machine of `member`.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub(crate) async fn machine_status(
        &self,
        cluster: &str,
        member: &Address,
    ) -> Result<MachineStatus, EngineError> {
        let cluster_claim = self.engine.cluster_claim(cluster).await;
        let cluster_claim =
            cluster_claim.map_err(|error| EngineError::Silent(error.to_string()))?;
        let Some(ClusterClaim { uid }) = cluster_claim else {
            return Ok(MachineStatus::Down(format!(
                "cluster {cluster} does not exist"
            )));
        };
        let name = match member.slot() {
            Some(_) => self.newest_container(&uid, member).await?,
            None => None,
        };
        let name = name.unwrap_or_else(|| names::machine(&uid, member));
        let container = self.engine.container(&name).await?;
        let ours = |container: &ContainerInspectResponse| {
            labels::ownership(&labels_of(container), &uid).is_some()
        };
        let Some(container) = container.filter(ours) else {
            return Ok(MachineStatus::Down("machine not found".to_owned()));
        };
        let machine = machine_id(container.id.as_deref());
        let state = container.state.as_ref();
        Ok(match state.and_then(|state| state.status) {
            Some(ContainerStateStatusEnum::RUNNING) => {
                let since = state
                    .and_then(|state| state.started_at.clone())
                    .unwrap_or_default();
                let boot = labels_of(&container)
                    .get(labels::BOOT)
                    .and_then(|text| serde_json::from_str(text).ok());
                MachineStatus::Running {
                    machine,
                    since,
                    boot,
                }
            }
            Some(ContainerStateStatusEnum::PAUSED) => MachineStatus::Frozen,
            Some(other) => MachineStatus::Down(format!("container {machine} is {other}")),
            None => MachineStatus::Down(format!("the state of container {machine} is unknown")),
        })
    }

    /// Returns the ID of the newest container of a slot.
    async fn newest_container(
        &self,
        uid: &ClusterUid,
        slot: &Address,
    ) -> Result<Option<String>, EngineError> {
        let containers = self
            .engine
            .containers()
            .await?
            .into_iter()
            .filter_map(|container| {
                let ownership = labels::ownership(container.labels.as_ref()?, uid)
                    .filter(|it| it.address == *slot)?;
                Some((ownership.generation, container.id?))
            });
        Ok(containers.max().map(|(_, id)| id))
    }

    /// Returns the state of the machine of `member`, with its boot document.
    ///
    /// # Errors
    /// If Docker does not answer; the reason.
    pub async fn machine_of(
        &self,
        cluster: &str,
        member: &Address,
    ) -> Result<MachineStatus, String> {
        self.machine_status(cluster, member)
            .await
            .map_err(|error| error.into_provider().message)
    }

    /// Reads the file at `path` on the machine of `member`. None if the file does not exist or the
    /// machine does not run.
    ///
    /// # Errors
    /// If Docker does not answer; the reason.
    pub async fn file_of(
        &self,
        cluster: &str,
        member: &Address,
        path: &str,
    ) -> Result<Option<Vec<u8>>, String> {
        let read = async {
            match self.machine_status(cluster, member).await? {
                MachineStatus::Running { machine, .. } => self.engine.file_of(&machine, path).await,
                MachineStatus::Frozen | MachineStatus::Down(_) => Ok(None),
            }
        };
        read.await.map_err(|error| error.into_provider().message)
    }

    pub(crate) const fn engine(&self) -> &Engine {
        &self.engine
    }

    fn revision_for(&self, boot: &BootDocument) -> Option<Arc<[u8]>> {
        let first = self.revision.lock();
        first
            .as_ref()
            .filter(|(revision, _)| *revision == boot.revision)
            .map(|(_, bytes)| Arc::clone(bytes))
    }

    async fn execute(
        &self,
        uid: &ClusterUid,
        action: &Action,
        call: &mut GuardedCall<'_>,
    ) -> Result<(), Outcome> {
        let engine = &self.engine;
        let secrets = self.secrets.lock().clone();
        let seed_files = SeedFiles {
            revision: None,
            secrets: secrets.as_deref(),
            setup: None,
            kitc: self.kitc.as_deref(),
        };
        match action {
            Action::CreateResource {
                address,
                instance,
                content,
                token,
                ..
            } => {
                engine
                    .create_network(uid, address, instance, content, token, call)
                    .await
            }
            Action::CreateVolume {
                address,
                generation,
                properties,
                token,
                ..
            } => {
                engine
                    .create_volume(uid, address, *generation, properties, token, call)
                    .await
            }
            Action::CreateMachine(request) => {
                let revision = self.revision_for(&request.boot);
                let creation = Creation {
                    uid,
                    request,
                    seed_files: SeedFiles {
                        revision: revision.as_deref(),
                        ..seed_files
                    },
                    host_socket: self.host_socket.as_deref(),
                    chosen: &self.chosen,
                };
                engine.create_machine(&creation, call).await
            }
            Action::StartMachine { machine } => {
                engine
                    .start_machine(
                        uid,
                        machine,
                        |boot| self.revision_for(boot),
                        seed_files,
                        call,
                    )
                    .await
            }
            Action::RebootMachine { machine } => engine.reboot_machine(uid, machine, call).await,
            Action::TerminateMachine { machine } => {
                engine.terminate_machine(uid, machine, call).await
            }
            Action::AttachVolume { volume, machine } => engine.attach(uid, volume, machine).await,
            Action::ForceDetach { volume, machine } => {
                engine.force_detach(uid, volume, machine).await
            }
            Action::MarkFormed { volume } => engine.note(uid, volume, FORMED, call).await,
            Action::RetireVolume { volume } => engine.note(uid, volume, RETIRED, call).await,
            Action::ReturnVolume { volume } => engine.return_volume(uid, volume, call).await,
            Action::ChangeVolume { .. }
            | Action::TakeSnapshot { .. }
            | Action::ChangeTags { .. }
            | Action::RegisterTargets { .. }
            | Action::DeregisterTargets { .. } => {
                let why = "Docker has no snapshots and no load balancers, and cannot change volumes or tags".to_owned();
                Err(refused(ErrorClass::Fatal, "Unsupported", why))
            }
            Action::SetAvailability { .. }
            | Action::SetRole { .. }
            | Action::SetLabels { .. }
            | Action::RemoveNode { .. }
            | Action::ChangeService { .. } => {
                let why = format!(
                    "\"{}\" is a request for the Swarm, not for the provider",
                    action.verb()
                );
                Err(refused(ErrorClass::Fatal, "NotTheProviders", why))
            }
        }
    }
}

#[async_trait]
impl Provider for DockerProvider {
    async fn cluster_claim(&self, cluster: &str) -> Result<Option<ClusterClaim>, ProviderError> {
        self.engine.cluster_claim(cluster).await
    }

    async fn claim_cluster(
        &self,
        cluster: &str,
        uid: ClusterUid,
    ) -> Result<ClusterClaim, ProviderError> {
        self.engine.claim_cluster(cluster, &uid).await
    }

    async fn release_cluster(&self, cluster: &str, uid: &ClusterUid) -> Result<(), ProviderError> {
        self.engine.release_cluster(cluster, uid).await
    }

    async fn list(&self, uid: &ClusterUid, ips: &[IpAddr]) -> Result<Inventory, ProviderError> {
        let at = SystemClock.now();
        self.engine.list(uid, ips, at).await
    }

    async fn send(&self, uid: &ClusterUid, call: &Call, admission: Admission<'_>) -> Outcome {
        let mut admitted = GuardedCall::by(admission);
        match self.execute(uid, &call.action, &mut admitted).await {
            Ok(()) => Outcome::Done,
            Err(outcome) => outcome,
        }
    }

    async fn remove_resource(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<(), ProviderError> {
        self.engine.remove_network(uid, address).await
    }

    async fn remove_volume(
        &self,
        uid: &ClusterUid,
        volume: &VolumeId,
    ) -> Result<(), ProviderError> {
        self.engine.remove_volume(uid, volume).await
    }
}

/// Returns the socket in the provider's `host`. None for the default.
fn socket_of(provider: &Instance) -> Result<Option<PathBuf>, String> {
    if provider.kind != PROVIDER {
        return Err(format!(
            "expected provider {PROVIDER}, found {}",
            provider.kind
        ));
    }
    let host = provider.properties.get("host").and_then(Value::as_str);
    let Some(host) = host else { return Ok(None) };
    match host.strip_prefix("unix://") {
        Some(path) if path.starts_with('/') => Ok(Some(path.into())),
        Some(path) => Err(format!(
            "`host`: expected an absolute path after unix://, found \"{path}\""
        )),
        None => Err(format!(
            "`host`: expected a unix socket of this machine (unix:///PATH), found {host}"
        )),
    }
}
