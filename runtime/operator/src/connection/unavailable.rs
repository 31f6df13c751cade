//! A provider that cannot be used on this machine.

use std::net::IpAddr;
use std::sync::Arc;

use async_trait::async_trait;
use kit_model::{
    Address, Call, ClusterClaim, ClusterUid, Inventory, Outcome, Provider, ProviderError,
};
use kit_system::OperatorError;

use crate::Result;

/// A provider that cannot be used on this machine. The cluster state and the revisions are still
/// available.
struct UnavailableProvider(ProviderError);

/// Returns a provider that answers each request with `error`.
pub(super) fn unavailable(error: OperatorError) -> Arc<dyn Provider> {
    let error = ProviderError::new(error.code, error.message).permanent();
    Arc::new(UnavailableProvider(error))
}

#[async_trait]
impl Provider for UnavailableProvider {
    async fn cluster_claim(&self, _cluster: &str) -> Result<Option<ClusterClaim>, ProviderError> {
        Err(self.0.clone())
    }

    async fn claim_cluster(
        &self,
        _cluster: &str,
        _uid: ClusterUid,
    ) -> Result<ClusterClaim, ProviderError> {
        Err(self.0.clone())
    }

    async fn release_cluster(
        &self,
        _cluster: &str,
        _uid: &ClusterUid,
    ) -> Result<(), ProviderError> {
        Err(self.0.clone())
    }

    async fn list(&self, _uid: &ClusterUid, _ips: &[IpAddr]) -> Result<Inventory, ProviderError> {
        Err(self.0.clone())
    }

    async fn send(
        &self,
        _uid: &ClusterUid,
        _call: &Call,
        _admission: kit_model::Admission<'_>,
    ) -> Outcome {
        Outcome::NotSent(self.0.message.clone())
    }

    async fn remove_resource(
        &self,
        _uid: &ClusterUid,
        _address: &Address,
    ) -> Result<(), ProviderError> {
        Err(self.0.clone())
    }

    async fn remove_volume(
        &self,
        _uid: &ClusterUid,
        _volume: &kit_model::VolumeId,
    ) -> Result<(), ProviderError> {
        Err(self.0.clone())
    }
}
