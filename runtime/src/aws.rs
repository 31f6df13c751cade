//! Clusters on EC2, as seen with AWS credentials: machines, volumes and networks, but not the Swarm, which is reached through a manager.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use kit_aws::{AwsProvider, Program};
use kit_graph::{Cluster, Instance, Secrets};
use kit_model::{
    Address, BootDocument, BootReport, ClusterUid, Generation, Inventory, Now, Policy, Provider, ProviderError, Token,
};
use kit_swarm::ManagerEngine;

use crate::backend::ClusterBackend;
use crate::clock::{Clock as _, SystemClock};
use crate::controller::{Context, Host, HostState};
use crate::error::OperatorError;
use crate::logins::{Logins, ManagerLogin, first_success, running_managers};
use crate::manager_backend::{EngineLocation, ManagerBackend};
use crate::operator::Revision;
use crate::own_program::{KITC, own_sha256};
use crate::providers::provider_of;
use crate::remote_manager::{self, RemoteManager};
use crate::ssh_tunnel::{FindManagers, SshTunnel, held};
use crate::{atomic_file, codes, file_name, private_directory};

/// The provider type of this backend.
pub(crate) const PROVIDER: &str = kit_aws::PROVIDER;

/// File in a cluster's directory with its provider. A cache, so that commands find the cluster without its file.
pub(crate) const BACKEND_FILE: &str = "aws.json";

/// Maximum size of this file. A provider has only a few fields.
const MAX_SAVED_BYTES: usize = 64 * 1024;

/// Error of requests to a manager that [`ClusterBackend::connect`] did not try.
const NOT_CONNECTED: &str = "has no running machine that has joined the Swarm";

/// A cluster on EC2.
pub(crate) struct AwsBackend {
    cluster: String,
    directory: PathBuf,
    provider: Arc<AwsProvider>,
    /// Why the last attempt to connect failed, for each manager.
    connection_errors: Mutex<BTreeMap<Address, String>>,
}

/// Error for a wrong field of the provider.
pub(crate) fn cannot(why: &str) -> OperatorError {
    OperatorError::new(codes::CANNOT_APPLY, format!("{PROVIDER}: {why}"))
}

impl AwsBackend {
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
        Ok(Self {
            cluster: cluster.to_owned(),
            directory: clusters.join(file_name::of(cluster)),
            provider: Arc::new(AwsProvider::of(cluster, provider).map_err(|why| cannot(&why))?.with_release(release())),
            connection_errors: Mutex::default(),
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
}

#[async_trait]
impl ClusterBackend for AwsBackend {
    fn cluster(&self) -> &str {
        &self.cluster
    }

    fn provider(&self) -> Arc<dyn Provider> {
        Arc::clone(&self.provider) as _
    }

    fn context_of(&self, member: &Address) -> Context {
        let why = held(&self.connection_errors).get(member).map_or(NOT_CONNECTED, String::as_str).to_owned();
        remote_manager::context(&self.cluster, self.provider(), ApiOnlyMachine { why })
    }

    async fn connect(&self) -> Result<Option<Arc<dyn ClusterBackend>>, OperatorError> {
        let inventory = inventory_of(&*self.provider, &self.cluster).await;
        let inventory = inventory.map_err(|error| OperatorError::new(codes::PROVIDER_SILENT, error.to_string()))?;
        let (logins, mut errors) = Logins::of(self).of_managers(inventory).await;
        let attempts: Vec<_> = logins.into_iter().map(|login| self.connect_to(login)).collect();
        match first_success(attempts).await {
            Ok(backend) => return Ok(Some(Arc::new(backend))),
            // The error of a manager's best login counts.
            Err(failures) => errors.extend(failures.into_iter().rev()),
        }
        let causes = Vec::from_iter(errors.iter().map(|(address, why)| format!("{address}: {why}")));
        *held(&self.connection_errors) = errors;
        if causes.is_empty() {
            return Ok(None);
        }
        let why = format!("cannot reach a manager of {}", self.cluster);
        Err(OperatorError::new(codes::NOT_REACHABLE, why).with_causes(causes))
    }

    async fn run_kitc(&self, member: &Address, arguments: &[&str]) -> Result<Vec<u8>, String> {
        let inventory = inventory_of(&*self.provider, &self.cluster).await.map_err(|error| error.to_string())?;
        let machine = running_managers(&inventory).into_iter().find(|machine| machine.ownership.address == *member);
        let login = Logins::of(self).working(&inventory, machine.ok_or(NOT_CONNECTED)?).await;
        let login = login.map_err(|error| error.to_string())?;
        login.run_as_root(&format!("{KITC} {}", arguments.join(" ")), Stdio::null()).await
    }

    fn policy(&self) -> Policy {
        Policy::default()
    }

    fn clock_now(&self) -> Now {
        SystemClock.now()
    }

    fn initial_revision(&self, revision: &Revision) -> Result<Revision, OperatorError> {
        let Err(too_much) = self.check_user_data_size(revision) else { return Ok(revision.clone()) };
        let leaders = revision.managers_only()?;
        self.check_user_data_size(&leaders).map_err(|why| match leaders.spec.revision == revision.spec.revision {
            true => cannot(&too_much),
            false => cannot(&format!("{why}, even with only the group of managers")),
        })?;
        Ok(leaders)
    }

    async fn set_first_revision(&self, _seed: &Address, revision: &Revision) -> Result<(), OperatorError> {
        self.provider.set_first_revision(revision.spec.revision.clone(), Arc::clone(&revision.bytes));
        self.provider.set_first_spec(&revision.spec);
        // The controller of the first manager creates the other machines, and needs the role for that.
        let ready = self.provider.ensure_manager_role(&revision.spec).await;
        ready.map_err(|error| {
            OperatorError::new(codes::PROVIDER_SILENT, format!("cannot set up the managers' IAM role: {error}"))
        })
    }

    fn set_first_secrets(&self, secrets: Secrets) {
        self.provider.set_first_secrets(secrets);
    }

    fn directory(&self) -> &Path {
        &self.directory
    }

    fn poll_interval(&self) -> Duration {
        // The managers share the account's request limits.
        Duration::from_secs(2)
    }

    fn is_provider_api_only(&self) -> bool {
        true
    }

    fn hosts(&self, _member: &Address) -> bool {
        false
    }

    fn has_remote_controllers(&self) -> bool {
        true
    }
}

/// Returns the running `kitc` with the URL that its release is served from. None for a build that is no release.
#[must_use]
pub fn release() -> Option<Program> {
    Program::new(option_env!("KIT_RELEASE_URL")?, own_sha256().ok()?).ok()
}

/// Lists a cluster. The listing is empty if the cluster does not exist.
async fn inventory_of(provider: &dyn Provider, cluster: &str) -> Result<Inventory, ProviderError> {
    match provider.cluster_claim(cluster).await? {
        Some(claim) => provider.list(&claim.uid, &[]).await,
        None => Ok(Inventory::default()),
    }
}

impl AwsBackend {
    /// Opens a tunnel to a manager, and reads the cluster through it. Its files on this machine are in this backend's directory, so that
    /// the last committed revision is known while no manager answers.
    fn connect_to(
        &self,
        manager: ManagerLogin,
    ) -> impl Future<Output = Result<ManagerBackend, (Address, String)>> + use<> {
        let (cluster, find) = (self.cluster.clone(), self.manager_finder());
        let clusters = self.directory.parent().map(Path::to_owned).unwrap_or_default();
        async move {
            let ManagerLogin { address, login, .. } = manager;
            let tunnel = tokio::task::spawn_blocking(move || SshTunnel::open_found(&login, find)).await;
            let failed = |error: OperatorError| (address.clone(), error.message);
            let tunnel = tunnel.map_err(|error| (address.clone(), error.to_string()))?.map_err(failed)?;
            ManagerBackend::open(EngineLocation::Remote(tunnel), Some(&cluster), &clusters, &provider_of)
                .await
                .map_err(failed)
        }
    }

    /// Returns the search for managers that a tunnel runs on its own thread. After an error, the tunnel tries again.
    fn manager_finder(&self) -> FindManagers {
        let (provider, logins, cluster) = (self.provider(), Logins::of(self), self.cluster.clone());
        Arc::new(move || {
            let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
                return Vec::new();
            };
            runtime.block_on(async {
                let inventory = inventory_of(&*provider, &cluster).await.unwrap_or_default();
                let (managers, _) = logins.of_managers(inventory).await;
                managers.into_iter().map(|manager| (manager.ip, manager.login)).collect()
            })
        })
    }

    /// Checks that a revision fits into the user data of the first manager.
    fn check_user_data_size(&self, revision: &Revision) -> Result<(), String> {
        // As long as a real ID, and with more different characters, so that it compresses worse.
        let uid = ClusterUid::from("7dzf3k52-w86b-49xq-b3h5-0cpf8nv2ay17");
        let seed = revision.spec.seed().and_then(|seed| {
            let token = Token::of_generation(&uid, &seed.address, Generation(0));
            kit_planner::machine_request(&uid, &revision.spec, &seed.address, Generation(0), token)
        });
        seed.map_or(Ok(()), |seed| self.provider.check_user_data_size(&seed, &revision.bytes))
    }
}

/// A machine that is only visible through the AWS API.
#[derive(Clone)]
struct ApiOnlyMachine {
    /// Why its Docker Engine is not reached.
    why: String,
}

#[async_trait]
impl Host for ApiOnlyMachine {
    async fn state(&self) -> HostState {
        HostState::Down(self.why.clone())
    }

    async fn boot_document(&self) -> Option<BootDocument> {
        None
    }

    async fn boot_reports(&self) -> Vec<(Address, BootReport)> {
        Vec::new()
    }
}

#[async_trait]
impl RemoteManager for ApiOnlyMachine {
    async fn manager(&self) -> Result<ManagerEngine, String> {
        Err(self.why.clone())
    }
}
