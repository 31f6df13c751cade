//! The definition that a provider's crate exports.

use std::fmt::Display;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use kit_graph::{Cluster, Instance};
use kit_model::{MetadataSource, Provider, Spec};
use kit_system::{OperatorError, ResultExt as _, codes};
use serde_json::{Map, Value};

use crate::{Credentials, OperatorProvider};

type OpenResult<T> = Result<T, OperatorError>;

/// Hosts of a cluster by IP address. Only the provider reads the values.
type HostTable = Map<String, Value>;

type Wait = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A provider, before any cluster is known. None of its functions sends a request.
#[derive(Debug)]
pub struct ProviderDefinition {
    /// Name of its module in `std/`, such as `aws`. Its type in a graph is `NAME.Provider`.
    pub name: &'static str,
    /// True if the cloud has idempotency tokens, as EC2 does. `kitc simulate` chooses its cloud by
    /// this.
    pub has_tokens: bool,
    /// Opens it on a manager of a cluster.
    pub for_manager: fn(&Cluster, Credentials) -> OpenResult<Arc<dyn Provider>>,
    /// Opens it on an operator's computer, from the cluster's name and its settings. The settings
    /// are the graph's provider as JSON, or the result of `hosts`. Operators store them, so later
    /// versions must read them.
    pub for_operator: fn(&str, &Value) -> OpenResult<OperatorProvider>,
    /// Returns the hosts of a revision, if the machines exist without Kit. No API lists them, so
    /// they are the provider's settings.
    pub hosts: Option<fn(&Spec) -> OpenResult<HostTable>>,
    /// Returns its data source, `meta.NAME`.
    pub data_source: Option<fn() -> Arc<dyn MetadataSource>>,
    /// Waits on a spot machine until the provider recommends its replacement. The argument is the
    /// interval of checks.
    pub rebalance_recommendation: Option<fn(Duration) -> Wait>,
}

impl ProviderDefinition {
    /// Returns its type in a graph, such as `aws.Provider`.
    #[must_use]
    pub fn kind(&self) -> String {
        format!("{}.Provider", self.name)
    }

    /// Parses the settings of a provider without `hosts`.
    ///
    /// # Errors
    /// If the stored file is damaged.
    pub fn instance(settings: &Value) -> OpenResult<Instance> {
        serde_json::from_value(settings.clone()).with_code(codes::STATE_UNREADABLE)
    }
}

/// Returns the error for a wrong field of the provider with this type.
pub fn invalid_settings(kind: &str, why: impl Display) -> OperatorError {
    OperatorError::new(codes::CANNOT_APPLY, format!("{kind}: {why}"))
}
