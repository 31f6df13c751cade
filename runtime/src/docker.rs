//! Clusters on a Docker Engine, as seen from its host.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use kit_docker::{DockerProvider, EngineProxy, MachineStatus};
use kit_graph::{Cluster, ClusterKey, Instance, Secrets, Value};
use kit_model::{Address, BootDocument, BootId, BootReport, Now, Policy, Provider, StoreError};
use kit_swarm::{Engine, ManagerEngine};
use tempfile::TempDir;

use crate::backend::ClusterBackend;
use crate::clock::{Clock as _, SystemClock};
use crate::controller::{Context, Host, HostState};
use crate::error::OperatorError;
use crate::machine::controller_file_path;
use crate::operator::{Progress, Revision};
use crate::own_program::{INSTALL, KITC, OWN_PROGRAM};
use crate::providers::default_socket;
use crate::remote_manager::{self, RemoteManager};
use crate::{atomic_file, codes, file_name, private_directory};

/// The provider type of this backend.
pub(crate) const PROVIDER: &str = kit_docker::PROVIDER;

/// File in a cluster's directory with its provider. A cache, so that commands find the cluster without its file.
pub(crate) const BACKEND_FILE: &str = "docker.json";

/// Maximum size of this file. A provider has only a few fields.
const MAX_SAVED_BYTES: usize = 64 * 1024;

/// A cluster on a Docker Engine.
pub(crate) struct DockerBackend {
    cluster: String,
    directory: PathBuf,
    provider: Arc<DockerProvider>,
    proxies: Mutex<Proxies>,
}

/// Proxies to the Docker Engines of machines. Each is opened once in an event loop.
#[derive(Default)]
struct Proxies {
    directory: Option<TempDir>,
    open: BTreeMap<Address, EngineProxy>,
    /// Number of proxies so far, for unique names.
    opened: usize,
}

impl DockerBackend {
    /// Returns the backend of `cluster`, without any request.
    pub(crate) fn of(cluster: &Cluster, clusters: &Path) -> Result<Self, OperatorError> {
        Self::at(&cluster.name, &cluster.provider, clusters)
    }

    /// Returns the backend of a cluster from its directory.
    pub(crate) fn load(cluster: &str, clusters: &Path) -> Result<Self, OperatorError> {
        let path = clusters.join(file_name::of(cluster)).join(BACKEND_FILE);
        let unreadable =
            |why: String| OperatorError::new(codes::STATE_UNREADABLE, format!("{}: {why}", path.display()));
        let bytes = atomic_file::read_limited(&path, MAX_SAVED_BYTES).map_err(|error| unreadable(error.to_string()))?;
        let bytes = bytes.ok_or_else(|| unreadable("file not found".to_owned()))?;
        let provider: Instance = serde_json::from_slice(&bytes).map_err(|error| unreadable(error.to_string()))?;
        Self::at(cluster, &provider, clusters)
    }

    fn at(cluster: &str, provider: &Instance, clusters: &Path) -> Result<Self, OperatorError> {
        let provider = DockerProvider::on_host(provider, default_socket)
            .map_err(|why| OperatorError::new(codes::CANNOT_APPLY, format!("{PROVIDER}: {why}")))?;
        Ok(Self {
            cluster: cluster.to_owned(),
            directory: clusters.join(file_name::of(cluster)),
            provider: Arc::new(provider.with_kitc(OWN_PROGRAM)),
            proxies: Mutex::default(),
        })
    }

    /// Writes the provider into the cluster's directory, so that commands find the cluster by its name.
    pub(crate) fn save(&self, provider: &Instance) -> Result<(), OperatorError> {
        let path = self.directory.join(BACKEND_FILE);
        let bytes = serde_json::to_vec_pretty(provider).map_err(std::io::Error::from);
        bytes
            .and_then(|bytes| {
                private_directory::create(&self.directory).and_then(|()| atomic_file::replace(&path, &bytes))
            })
            .map_err(|error| OperatorError::new(codes::STATE_UNREADABLE, format!("{}: {error}", path.display())))
    }

    /// Returns the member's machine, with the proxy to its Docker Engine.
    fn machine_of(&self, member: &Address) -> MachineOfMember {
        MachineOfMember {
            cluster: self.cluster.clone(),
            member: member.clone(),
            provider: Arc::clone(&self.provider),
            socket: self.proxy(member).map_err(|error| format!("cannot open a socket for its Docker Engine: {error}")),
        }
    }

    /// Sends a request to one manager after another until one answers. None if the Swarm is not initialized yet.
    async fn of_a_manager<T, Answer>(&self, ask: impl Fn(ManagerEngine) -> Answer) -> Result<Option<T>, OperatorError>
    where
        Answer: Future<Output = Result<T, StoreError>>,
    {
        remote_manager::ask_any(&*self.provider, &self.cluster, |member| self.machine_of(member), ask).await
    }

    /// Returns the socket of the proxy to the Docker Engine of `member`.
    fn proxy(&self, member: &Address) -> std::io::Result<PathBuf> {
        let mut proxies = self.proxies.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(proxy) = proxies.open.get(member).filter(|proxy| !proxy.is_closed()) {
            return Ok(proxy.socket().to_owned());
        }
        let directory = match &proxies.directory {
            Some(directory) => directory.path().to_owned(),
            None => proxies.directory.insert(tempfile::Builder::new().prefix("kit-").tempdir()?).path().to_owned(),
        };
        let proxy = EngineProxy::open(&self.provider, &self.cluster, member, &directory, proxies.opened)?;
        proxies.opened += 1;
        let socket = proxy.socket().to_owned();
        proxies.open.insert(member.clone(), proxy);
        Ok(socket)
    }
}

#[async_trait]
impl ClusterBackend for DockerBackend {
    fn cluster(&self) -> &str {
        &self.cluster
    }

    fn provider(&self) -> Arc<dyn Provider> {
        Arc::clone(&self.provider) as _
    }

    fn context_of(&self, member: &Address) -> Context {
        remote_manager::context(&self.cluster, self.provider(), self.machine_of(member))
    }

    fn policy(&self) -> Policy {
        Policy::default()
    }

    fn clock_now(&self) -> Now {
        SystemClock.now()
    }

    async fn set_first_revision(&self, _seed: &Address, revision: &Revision) -> Result<(), OperatorError> {
        self.provider.set_first_revision(revision.spec.revision.clone(), Arc::clone(&revision.bytes));
        Ok(())
    }

    async fn prepare(&self, revision: &Revision, progress: &dyn Progress) -> Result<(), OperatorError> {
        let spec = &revision.spec;
        let machines = spec.groups.values().map(|group| &group.machine);
        let machines = machines.chain(spec.members.values().map(|member| &member.machine));
        let images: BTreeSet<&str> =
            machines.filter_map(|machine| machine.properties.get("image").and_then(Value::as_str)).collect();
        for image in images {
            let silent = |why: String| OperatorError::new(codes::PROVIDER_SILENT, why);
            if self.provider.has_image(image).await.map_err(silent)? {
                continue;
            }
            progress.step(&format!("pulling image {image}"));
            self.provider.fetch_image(image).await.map_err(|why| {
                let message = format!("Docker has no image {image} and cannot pull it");
                OperatorError::new(codes::NO_IMAGE, message).with_causes(vec![why]).with_help(format!(
                    "run `docker pull {image}`, after `docker login` if the registry needs an account"
                ))
            })?;
        }
        Ok(())
    }

    fn directory(&self) -> &Path {
        &self.directory
    }

    async fn swarm_key(&self) -> Result<Option<ClusterKey>, OperatorError> {
        let key = self.of_a_manager(|manager| async move { manager.key().await }).await?;
        Ok(key.flatten())
    }

    async fn store_swarm_key(&self, key: &ClusterKey) -> Result<(), OperatorError> {
        let is_kept = self.of_a_manager(|manager| async move { manager.store_key(key).await }).await?;
        remote_manager::check_key(&self.cluster, is_kept)
    }

    fn set_first_secrets(&self, secrets: Secrets) {
        self.provider.set_first_secrets(secrets);
    }

    async fn store_secrets(&self, secrets: &Secrets, needed: &[String]) -> Result<Vec<String>, OperatorError> {
        let missing = self.of_a_manager(|manager| async move { manager.store_secrets(secrets, needed).await }).await?;
        Ok(missing.unwrap_or_default())
    }

    fn hosts(&self, _member: &Address) -> bool {
        // Each controller runs on its own machine.
        false
    }

    fn has_remote_controllers(&self) -> bool {
        true
    }

    fn has_remote_files(&self) -> bool {
        true
    }

    async fn remote_file(&self, member: &Address, name: &str) -> Result<Option<Vec<u8>>, String> {
        self.provider.file_of(&self.cluster, member, &controller_file_path(member, name)).await
    }

    async fn run_kitc(&self, member: &Address, arguments: &[&str]) -> Result<Vec<u8>, String> {
        self.provider.run(&self.cluster, member, &[&[KITC], arguments].concat(), None).await
    }

    async fn install_kitc(&self, member: &Address, program: &Path, sha256: &str) -> Result<(), String> {
        let input = std::fs::File::open(program).map_err(|error| format!("{}: {error}", program.display()))?;
        let command = ["sh", "-c", INSTALL, "sh", KITC, sha256];
        self.provider.run(&self.cluster, member, &command, Some(input)).await.map(|_| ())
    }
}

/// A member's machine and its Docker Engine.
#[derive(Clone)]
struct MachineOfMember {
    cluster: String,
    member: Address,
    provider: Arc<DockerProvider>,
    socket: Result<PathBuf, String>,
}

#[async_trait]
impl RemoteManager for MachineOfMember {
    /// Reads the cluster's ID each time, because the name may belong to a new cluster.
    async fn manager(&self) -> Result<ManagerEngine, String> {
        let socket = self.socket.clone()?;
        let cluster_claim = self.provider.cluster_claim(&self.cluster).await.map_err(|error| error.to_string())?;
        let cluster_claim = cluster_claim.ok_or_else(|| format!("cluster {} does not exist", self.cluster))?;
        remote_manager::engine(Engine::at(socket), cluster_claim.uid)
    }
}

#[async_trait]
impl Host for MachineOfMember {
    async fn state(&self) -> HostState {
        match self.provider.machine_of(&self.cluster, &self.member).await {
            Ok(MachineStatus::Running { machine, since, .. }) => {
                HostState::Running(BootId::new(format!("{machine} since {since}")))
            }
            Ok(MachineStatus::Frozen) => HostState::Frozen,
            Ok(MachineStatus::Down(why)) | Err(why) => HostState::Down(why),
        }
    }

    async fn boot_document(&self) -> Option<BootDocument> {
        match self.provider.machine_of(&self.cluster, &self.member).await {
            Ok(MachineStatus::Running { boot, .. }) => boot.map(|boot| *boot),
            _ => None,
        }
    }

    async fn boot_reports(&self) -> Vec<(Address, BootReport)> {
        // Machines report them to the controllers.
        Vec::new()
    }
}

#[cfg(test)]
mod tests {
    use kit_graph::Properties;

    use super::*;

    fn event_loop() -> tokio::runtime::Runtime {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
    }

    #[test]
    fn proxy_reopens_after_its_runtime_ended() {
        let provider = Instance { kind: PROVIDER.to_owned(), properties: Properties::new() };
        let backend = DockerBackend::at("demo", &provider, Path::new("nowhere")).unwrap();
        let members = ["managers.m1", "managers.m2"].map(Address::from);
        let sockets = || members.iter().map(|member| backend.proxy(member).unwrap()).collect::<Vec<_>>();
        let first = event_loop();
        let before = first.block_on(async { sockets() });
        assert_eq!(first.block_on(async { sockets() }), before, "each is opened once");
        drop(first);
        let second = event_loop();
        second.block_on(async {
            for socket in sockets() {
                tokio::net::UnixStream::connect(&socket).await.unwrap();
            }
        });
    }
}
