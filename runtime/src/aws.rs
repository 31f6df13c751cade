//! Clusters on EC2, as seen with AWS credentials: machines, volumes and networks, but not the Swarm, which is reached through a manager.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use kit_aws::{AwsProvider, Program};
use kit_graph::{Cluster, Instance, Secrets};
use kit_model::{Address, BootDocument, BootReport, ClusterUid, Generation, Now, Policy, Provider, Token};
use kit_swarm::ManagerEngine;

use crate::backend::ClusterBackend;
use crate::clock::{Clock as _, SystemClock};
use crate::controller::{Context, Host, HostState};
use crate::error::OperatorError;
use crate::operator::Revision;
use crate::own_program::own_sha256;
use crate::remote_manager::{self, RemoteManager};
use crate::{atomic_file, codes, file_name, private_directory};

/// The provider type of this backend.
pub(crate) const PROVIDER: &str = kit_aws::PROVIDER;

/// File in a cluster's directory with its provider. A cache, so that commands find the cluster without its file.
pub(crate) const BACKEND_FILE: &str = "aws.json";

/// Maximum size of this file. A provider has only a few fields.
const MAX_SAVED_BYTES: usize = 64 * 1024;

/// Error of requests to the Swarm.
const NOT_REACHABLE: &str = "the Swarm is reachable only through a manager: add `--via ssh://USER@MANAGER`";

/// A cluster on EC2.
pub(crate) struct AwsBackend {
    cluster: String,
    directory: PathBuf,
    provider: Arc<AwsProvider>,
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

    fn context_of(&self, _member: &Address) -> Context {
        remote_manager::context(&self.cluster, self.provider(), ApiOnlyMachine)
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

impl AwsBackend {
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
struct ApiOnlyMachine;

#[async_trait]
impl Host for ApiOnlyMachine {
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

#[async_trait]
impl RemoteManager for ApiOnlyMachine {
    async fn manager(&self) -> Result<ManagerEngine, String> {
        Err(NOT_REACHABLE.to_owned())
    }
}
