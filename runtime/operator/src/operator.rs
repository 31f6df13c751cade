//! The operator, and its calls of the provider.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kit_controller::PacedListing;
use kit_model::{
    Address, ClusterClaim, ClusterUid, Hosts, Inventory, Kitc, Provider, ProviderError, Spec,
    Wording,
};
use kit_provider::Bootstrap;
use kit_swarm::ManagerEngine;
use kit_system::{OperatorError, codes};
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::connection::Endpoints;
use crate::{Result, Route};

/// Operations on one cluster. Opening one sends no request, unless it goes to a manager.
#[derive(Clone)]
pub struct Operator {
    pub(crate) cluster: String,
    pub(crate) directory: PathBuf,
    pub(crate) provider: Arc<dyn Provider>,
    /// None if the cluster is simulated, or this machine is one of its managers.
    pub(crate) bootstrap: Option<Arc<dyn Bootstrap>>,
    pub(crate) endpoints: Arc<Endpoints>,
    /// The listing of the last view.
    pub(crate) listing: Arc<PacedListing>,
    /// Clients of the managers on a [`Route::Direct`]. A new client asks for `/version` and `/info`,
    /// and Docker starts six processes for those. In each round of a wait, that overloads a slow
    /// manager.
    pub(crate) engines: Arc<Mutex<EnginesBySocket>>,
    /// The group of the managers, once a listing has shown it.
    pub(crate) manager_group: Arc<Mutex<Option<String>>>,
    /// The manager that has last answered as the Swarm leader.
    pub(crate) last_leader: Arc<Mutex<Option<Address>>>,
    /// The revisions of the last view. A revision never changes.
    pub(crate) specs: Arc<Mutex<kit_planner::Specs>>,
}

type EnginesBySocket = BTreeMap<(PathBuf, ClusterUid), Arc<ManagerEngine>>;

/// Receiver of progress messages.
pub trait Progress: Send + Sync {
    /// Something was done or decided.
    fn step(&self, message: &str);

    /// A request is sent to the provider.
    fn request(&self, message: &str);

    /// The state of each resource, member and slot. `message` is what else the command waits for, or
    /// empty.
    fn targets(&self, targets: Vec<TargetProgress>, message: &str);

    /// The message is what the command waits for. The last targets stay.
    fn waits_for(&self, message: &str);
}

/// State of a resource, member or slot on its way to a revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TargetProgress {
    pub address: Address,
    /// False for a resource, such as a network.
    pub is_machine: bool,
    /// Its present step, such as `draining`. None without an open operation.
    pub step: Option<&'static str>,
    /// Reason for its wait. None if it is up to date.
    pub waits_for: Option<String>,
    /// True if it only waits for its turn.
    pub is_queued: bool,
}

impl Operator {
    pub(crate) fn new(
        cluster: &str,
        directory: PathBuf,
        provider: Arc<dyn Provider>,
        endpoints: Endpoints,
    ) -> Self {
        Self {
            cluster: cluster.to_owned(),
            directory,
            provider,
            bootstrap: None,
            endpoints: Arc::new(endpoints),
            listing: Arc::default(),
            engines: Arc::default(),
            manager_group: Arc::default(),
            last_leader: Arc::default(),
            specs: Arc::default(),
        }
    }

    /// Returns the cluster's name.
    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Returns the provider, with the credentials of this process.
    #[must_use]
    pub fn provider(&self) -> &Arc<dyn Provider> {
        &self.provider
    }

    /// Returns the words of the cluster's platform.
    #[must_use]
    pub fn wording(&self) -> Wording {
        if self.has_hosts() {
            Wording::Hosts
        } else {
            Wording::Machines
        }
    }

    /// True if the cluster's machines are hosts that Kit did not create.
    #[must_use]
    pub fn has_hosts(&self) -> bool {
        self.provider().hosts().is_some()
    }

    /// Returns the operator for a command that changes nothing. A manager may then answer for all
    /// hosts, with reports that are some seconds old.
    #[must_use]
    pub fn for_display(self) -> Self {
        if let Some(hosts) = self.provider().hosts() {
            hosts.list_for_display();
        }
        self
    }

    /// Returns the timeout of a question to a manager, including the login to its machine.
    pub(crate) fn time_limit(&self) -> Duration {
        self.policy().call_timeout + self.connect_time()
    }

    /// Returns the answer of a manager, or an error after [`Self::time_limit`].
    pub(crate) async fn in_time<T, E: From<String>>(
        &self,
        request: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        within(self.time_limit(), request).await
    }

    /// Returns the provider's operations on hosts, if this process can log in to each.
    pub(crate) fn direct_hosts(&self) -> Option<&dyn Hosts> {
        self.provider()
            .hosts()
            .filter(|_| self.route() == Route::Direct)
    }

    /// Returns how long the machine of a manager may take to boot.
    pub(crate) fn boot_timeout(&self, spec: &Spec) -> Duration {
        let policy = self.policy();
        let timeout = if self.has_hosts() {
            policy.host_boot_timeout
        } else {
            policy.join_timeout
        };
        spec.manager_group()
            .map_or(timeout, |group| group.at_least_start_timeout(timeout))
    }

    /// Returns the cluster's claim on its name, if it exists.
    ///
    /// # Errors
    /// If the provider does not answer.
    pub async fn cluster_claim(&self) -> Result<Option<ClusterClaim>> {
        self.call_provider(self.provider().cluster_claim(self.cluster()))
            .await
    }

    /// Returns the cluster's inventory.
    ///
    /// # Errors
    /// If the provider does not answer.
    pub async fn list(&self, uid: &ClusterUid, spec: Option<&Spec>) -> Result<Inventory> {
        let ips = spec.map(Spec::pinned_ips).unwrap_or_default();
        let ips = Vec::from_iter(ips.iter().copied());
        let inventory = self.call_provider(self.provider().list(uid, &ips)).await?;
        Ok(spec
            .and_then(|spec| spec.with_current_hashes(&inventory))
            .unwrap_or(inventory))
    }

    /// Lists the cluster. The listing is empty if the cluster does not exist.
    pub(crate) async fn inventory(&self) -> Result<Inventory> {
        match self.cluster_claim().await? {
            Some(claim) => self.list(&claim.uid, None).await,
            None => Ok(Inventory::default()),
        }
    }

    /// Lists the cluster's resources. None if it does not exist, or the provider does not answer.
    pub(crate) async fn try_list(&self, spec: Option<&Spec>) -> Option<Inventory> {
        self.list(&self.existing_uid().await.ok()?, spec).await.ok()
    }

    /// Returns true if the Swarm was initialized, by the tags of the volumes.
    ///
    /// # Errors
    /// If the provider does not answer.
    pub async fn is_formed(&self) -> Result<bool> {
        Ok(kit_planner::is_formed(&self.inventory().await?))
    }

    pub(crate) async fn call_provider<T>(
        &self,
        question: impl Future<Output = Result<T, ProviderError>>,
    ) -> Result<T> {
        self.within_time_limit(question).await.map_err(|error| {
            self.with_remedy(
                OperatorError::from_source(codes::PROVIDER_FAILED, error.clone()),
                &error.code,
            )
        })
    }

    /// Adds what a person must do about the provider's error `code`, if the provider knows that.
    pub(crate) fn with_remedy(&self, error: OperatorError, code: &str) -> OperatorError {
        match self.provider().remedy(code) {
            Some(remedy) => error.with_help(remedy),
            None => error,
        }
    }

    /// Returns the provider's answer. After a timeout, a request that changes something may still
    /// take effect.
    pub(crate) async fn within_time_limit<T>(
        &self,
        request: impl Future<Output = Result<T, ProviderError>>,
    ) -> Result<T, ProviderError> {
        timeout(self.time_limit(), request).await.map_err(|_| {
            let seconds = self.time_limit().as_secs();
            ProviderError::new(
                "",
                format!("the provider did not answer within {seconds} s"),
            )
        })?
    }

    /// Returns the ID of a cluster that must exist.
    pub(crate) async fn existing_uid(&self) -> Result<ClusterUid> {
        let claim = self.cluster_claim().await?;
        Ok(claim.ok_or_else(|| self.not_formed())?.uid)
    }

    /// Error of a command that needs a cluster with an initialized Swarm.
    #[must_use]
    pub fn not_formed(&self) -> OperatorError {
        OperatorError::new(
            codes::NOT_FORMED,
            format!("cluster {} is not created yet", self.cluster()),
        )
        .with_help(format!("create it with `{}`", Kitc::Apply))
    }
}

/// Returns the answer of a machine, or an error after `time_limit`.
pub(crate) async fn within<T, E: From<String>>(
    time_limit: Duration,
    request: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    timeout(time_limit, request)
        .await
        .map_err(|_| format!("no answer within {} s", time_limit.as_secs()))?
}
