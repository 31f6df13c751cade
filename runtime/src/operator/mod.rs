//! Operations of the operator's process: it creates a cluster, changes its state, and shows it.
//!
//! Once the Swarm is initialized, the controllers create and delete machines. The operator's process does that only in `recover` and `destroy`.

mod account;
mod apply;
mod author;
mod autoscale;
mod boots;
mod change;
mod changes;
mod condition;
mod destroy;
mod destroyed;
mod drain;
mod dry_run;
mod evict;
mod expired;
mod follow;
mod health;
mod history;
mod hosts;
mod launches;
mod lost;
mod outage;
mod outputs;
mod quorum;
mod reach;
mod rebalance;
mod recover;
mod remote_files;
mod removed_hosts;
mod report;
mod resources;
mod secrets;
mod swarm_services;
mod versions;
mod view;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{ClusterClaim, ClusterUid, Inventory, ProviderError, Spec};
use tokio::time::timeout;

pub use apply::Revision;
pub use apply::{Bootstrapped, random_uid};
pub(crate) use apply::{damaged, describe_failure};
pub use autoscale::AutoscaleReport;
pub use change::{Change, Changed};
pub use changes::{ChangeKind, PlannedChange};
pub use condition::{ConditionGroup, ConditionReport};
pub use destroy::{DestroyPlan, Destroyed};
pub use destroyed::DestroyOutcome;
pub use dry_run::{ChangedValue, DryRun, PlannedStep, Refusal};
pub use evict::check_eviction;
pub use expired::Recovery;
pub use health::{Health, MemberState, Row};
pub use history::HistoryEntry;
pub use quorum::{Quorum, QuorumForecast};
pub use reach::Reached;
pub use rebalance::Rebalancing;
pub use recover::Recovered;
pub use remote_files::CopiedFiles;
pub use report::{
    ControllerReport, ControllerStatus, MachineReport, MemberReport, NodeReport, Report, ResourceReport, VolumeReport,
};
pub use swarm_services::ServicesReport;
pub use view::ClusterView;

use crate::backend::ClusterBackend;
use crate::codes;
use crate::error::OperatorError;

/// Operations of an operator on one cluster.
#[derive(Clone)]
pub struct Operator {
    /// Access to the cluster.
    pub backend: Arc<dyn ClusterBackend>,
}

/// Receiver of progress messages.
pub trait Progress: Send + Sync {
    /// Something was done or decided.
    fn step(&self, message: &str);

    /// `done` of `total` are up to date. The message is what the command waits for.
    fn waiting(&self, done: usize, total: usize, message: &str);

    /// The message is what the command waits for. The last counts stay.
    fn waits_for(&self, message: &str);
}

impl Operator {
    /// Returns the operations on the cluster of `backend`.
    #[must_use]
    pub fn new(backend: Arc<dyn ClusterBackend>) -> Self {
        Self { backend }
    }

    /// Returns a message about machines and volumes in the words of the cluster's provider.
    #[must_use]
    pub fn translate(&self, message: &str) -> String {
        self.backend.provider().wording().translate(message)
    }

    pub(crate) fn time_limit(&self) -> Duration {
        Duration::from_millis(self.backend.policy().call_timeout_ms)
    }

    /// Returns the cluster's claim on its name, if it exists.
    ///
    /// # Errors
    /// If the provider does not answer.
    pub async fn cluster_claim(&self) -> Result<Option<ClusterClaim>, OperatorError> {
        self.call_provider(self.backend.provider().cluster_claim(self.backend.cluster())).await
    }

    /// Returns the cluster's inventory.
    ///
    /// # Errors
    /// If the provider does not answer.
    pub async fn list(&self, uid: &ClusterUid, spec: Option<&Spec>) -> Result<Inventory, OperatorError> {
        let ips: BTreeSet<IpAddr> =
            spec.iter().flat_map(|spec| spec.members.values()).filter_map(|member| member.ip).collect();
        let ips: Vec<IpAddr> = ips.into_iter().collect();
        self.call_provider(self.backend.provider().list(uid, &ips)).await
    }

    pub(crate) async fn call_provider<T>(
        &self,
        question: impl Future<Output = Result<T, ProviderError>>,
    ) -> Result<T, OperatorError> {
        let answer = self.within_time_limit(question).await;
        answer.map_err(|error| self.provider_error(&error))
    }

    /// Converts an error of the provider, with its remedy.
    fn provider_error(&self, error: &ProviderError) -> OperatorError {
        self.with_remedy(OperatorError::new(codes::PROVIDER_SILENT, error.to_string()), &error.code)
    }

    /// Adds what a person must do about the provider's error `code`, if the provider knows that.
    fn with_remedy(&self, error: OperatorError, code: &str) -> OperatorError {
        OperatorError { help: self.backend.provider().remedy(code).map(str::to_owned).or(error.help.clone()), ..error }
    }

    /// Returns the operator that works through a manager, which the provider finds. None if no manager runs, or if this one needs none.
    ///
    /// # Errors
    /// If the provider or none of the running managers answers.
    pub async fn connect(&self) -> Result<Option<Self>, OperatorError> {
        Ok(self.backend.connect().await?.map(Self::new))
    }

    /// Returns the provider's answer. After a timeout, a request that changes something may still take effect.
    async fn within_time_limit<T>(
        &self,
        request: impl Future<Output = Result<T, ProviderError>>,
    ) -> Result<T, ProviderError> {
        let time_limit = self.time_limit();
        let silent =
            |_| ProviderError::new("", format!("the provider did not answer within {} s", time_limit.as_secs()));
        timeout(time_limit, request).await.map_err(silent)?
    }
}
