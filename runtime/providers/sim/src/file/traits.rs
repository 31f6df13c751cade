//! The traits of `kit-model` for a simulated cloud in a file.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use async_trait::async_trait;
use kit_model::{
    Address, Admission, BootDocument, BootId, BootReport, Call, ClusterClaim, ClusterState,
    ClusterUid, CommitResult, EffectError, Inventory, LeaderDetector, Leadership, Membership,
    Outcome, Provider, ProviderError, RevisionId, Snapshot, Snapshots, StateStore, StateVersion,
    StoreError, SwarmControl, SwarmView, Timestamp, Versioned, VolumeId,
};

use super::{SimFile, SimFileError};
use crate::cloud::SimCloud;
use crate::records::Sender;

/// API of the simulated cloud.
#[derive(Debug, Clone)]
pub struct SimProvider {
    file: SimFile,
    sender: Sender,
}

/// Simulated cloud as seen from one member's machine: its Docker Engine, the Swarm's store and the
/// cloud's API. While the machine does not run, all requests fail.
#[derive(Debug, Clone)]
pub struct SimMember {
    member: Address,
    provider: SimProvider,
}

impl SimFile {
    /// Returns the cloud's API for an operator's process.
    #[must_use]
    pub fn provider(&self) -> SimProvider {
        SimProvider {
            file: self.clone(),
            sender: Sender::Operator,
        }
    }

    /// Returns the view of `member`'s machine.
    #[must_use]
    pub fn on_member(&self, member: Address) -> SimMember {
        let provider = SimProvider {
            file: self.clone(),
            sender: Sender::Member(member.clone()),
        };
        SimMember { member, provider }
    }
}

impl From<SimFileError> for ProviderError {
    fn from(error: SimFileError) -> Self {
        Self::new("SimFile", error.to_string())
    }
}

impl From<SimFileError> for StoreError {
    fn from(error: SimFileError) -> Self {
        match error {
            SimFileError::Damaged(..) | SimFileError::Foreign(_) | SimFileError::Newer(..) => {
                Self::Corrupt(error.to_string())
            }
            _ => Self::Unavailable(error.to_string()),
        }
    }
}

impl SimProvider {
    /// Sends a request, if the sender can reach the cloud.
    fn request<T>(
        &self,
        request: impl FnOnce(&mut SimCloud, Timestamp) -> Result<T, ProviderError>,
    ) -> Result<T, ProviderError> {
        self.file.with(|cloud| {
            cloud.check_reachable(&self.sender)?;
            let now = cloud.now();
            request(cloud, now)
        })?
    }

    fn send_if(
        &self,
        admission: Admission<'_>,
        send: impl FnOnce(&mut SimCloud, Timestamp) -> Outcome,
    ) -> Outcome {
        let sent = self.file.with(|cloud| {
            // The last step before the request takes effect.
            if let Err(why) = admission() {
                return Outcome::NotSent(why);
            }
            let now = cloud.now();
            match cloud.check_reachable(&self.sender) {
                Ok(()) => send(cloud, now),
                Err(error) => Outcome::Unknown(error.message),
            }
        });
        sent.unwrap_or_else(|error| Outcome::Unknown(error.to_string()))
    }
}

#[async_trait]
impl Provider for SimProvider {
    async fn cluster_claim(&self, cluster: &str) -> Result<Option<ClusterClaim>, ProviderError> {
        self.request(|cloud, _| Ok(cloud.cluster_claim(cluster)))
    }

    async fn claim_cluster(
        &self,
        cluster: &str,
        uid: ClusterUid,
    ) -> Result<ClusterClaim, ProviderError> {
        self.request(|cloud, now| Ok(cloud.claim_cluster(cluster, uid, now)))
    }

    async fn release_cluster(&self, cluster: &str, uid: &ClusterUid) -> Result<(), ProviderError> {
        self.request(|cloud, now| cloud.release_cluster(cluster, uid, now))
    }

    async fn list(&self, uid: &ClusterUid, ips: &[IpAddr]) -> Result<Inventory, ProviderError> {
        let at = self.file.now();
        self.request(|cloud, now| {
            let inventory = cloud.list(&self.sender, uid, ips, at, now)?;
            Ok(Inventory {
                details: cloud.details(uid, at),
                ..inventory
            })
        })
    }

    async fn send(&self, uid: &ClusterUid, call: &Call, admission: Admission<'_>) -> Outcome {
        self.send_if(admission, |cloud, now| {
            cloud.execute(&self.sender, uid, call, now)
        })
    }

    async fn remove_resource(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<(), ProviderError> {
        self.request(|cloud, now| cloud.remove_resource(uid, address, now))
    }

    async fn remove_volume(
        &self,
        uid: &ClusterUid,
        volume: &VolumeId,
    ) -> Result<(), ProviderError> {
        self.request(|cloud, now| cloud.remove_volume(uid, volume, now))
    }

    fn snapshots(&self) -> Option<&dyn Snapshots> {
        Some(self)
    }
}

#[async_trait]
impl Snapshots for SimProvider {
    async fn snapshots_of(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<Vec<Snapshot>, ProviderError> {
        let at = self.file.now();
        self.request(|cloud, _| Ok(cloud.snapshots(uid, address, at)))
    }
}

impl SimMember {
    /// Returns the member's address.
    #[must_use]
    pub const fn member(&self) -> &Address {
        &self.member
    }

    /// Returns the ID of the machine's current boot, or `None` while it is frozen or does not run.
    ///
    /// # Errors
    /// When the file cannot be used.
    pub fn boot_id(&self) -> Result<Option<BootId>, SimFileError> {
        self.query_cloud(|cloud, member, _| {
            cloud.boot_id(member).filter(|_| cloud.machine_runs(member))
        })
    }

    /// Returns true if the machine is frozen. Its controller pauses, and later continues with its
    /// old state.
    ///
    /// # Errors
    /// When the file cannot be used.
    pub fn is_frozen(&self) -> Result<bool, SimFileError> {
        self.query_cloud(|cloud, member, _| {
            cloud
                .live_machines_at(member)
                .last()
                .is_some_and(|machine| machine.frozen)
        })
    }

    /// Returns the machine's boot document.
    ///
    /// # Errors
    /// When the file cannot be used.
    pub fn boot_document(&self) -> Result<Option<BootDocument>, SimFileError> {
        self.query_cloud(|cloud, member, _| cloud.boot_document(member).cloned())
    }

    /// Returns the boot reports of all machines that this one can reach.
    ///
    /// # Errors
    /// When the file cannot be used.
    pub fn boot_reports(&self) -> Result<Vec<(Address, BootReport)>, SimFileError> {
        self.query_cloud(SimCloud::boot_reports)
    }

    /// Lets the machines of stateful services follow the orders of this leader.
    ///
    /// # Errors
    /// When the file cannot be used.
    pub fn order_services(
        &self,
        orders: &BTreeMap<Address, Membership>,
    ) -> Result<(), SimFileError> {
        self.query_cloud(|cloud, _, now| cloud.order_services(orders, now))
    }

    fn query_cloud<T>(
        &self,
        question: impl FnOnce(&mut SimCloud, &Address, Timestamp) -> T,
    ) -> Result<T, SimFileError> {
        self.provider.file.with(|cloud| {
            let now = cloud.now();
            question(cloud, &self.member, now)
        })
    }
}

#[async_trait]
impl Provider for SimMember {
    async fn cluster_claim(&self, cluster: &str) -> Result<Option<ClusterClaim>, ProviderError> {
        self.provider.cluster_claim(cluster).await
    }

    async fn claim_cluster(
        &self,
        cluster: &str,
        uid: ClusterUid,
    ) -> Result<ClusterClaim, ProviderError> {
        self.provider.claim_cluster(cluster, uid).await
    }

    async fn release_cluster(&self, cluster: &str, uid: &ClusterUid) -> Result<(), ProviderError> {
        self.provider.release_cluster(cluster, uid).await
    }

    async fn list(&self, uid: &ClusterUid, ips: &[IpAddr]) -> Result<Inventory, ProviderError> {
        self.provider.list(uid, ips).await
    }

    async fn send(&self, uid: &ClusterUid, call: &Call, admission: Admission<'_>) -> Outcome {
        Provider::send(&self.provider, uid, call, admission).await
    }

    async fn remove_resource(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<(), ProviderError> {
        self.provider.remove_resource(uid, address).await
    }

    async fn remove_volume(
        &self,
        uid: &ClusterUid,
        volume: &VolumeId,
    ) -> Result<(), ProviderError> {
        self.provider.remove_volume(uid, volume).await
    }

    fn snapshots(&self) -> Option<&dyn Snapshots> {
        self.provider.snapshots()
    }
}

#[async_trait]
impl LeaderDetector for SimMember {
    async fn observe(&self) -> Leadership {
        self.query_cloud(SimCloud::leadership)
            .unwrap_or_else(|error| Leadership::Unknown(error.to_string()))
    }
}

#[async_trait]
impl SwarmControl for SimMember {
    async fn overlay_pools(&self) -> Result<Vec<kit_model::IpNet>, EffectError> {
        Ok(Vec::new())
    }

    async fn nodes(&self) -> Result<SwarmView, EffectError> {
        let with_traffic = |cloud: &mut SimCloud, via: &Address, now| {
            let mut swarm = cloud.nodes(via, now)?;
            swarm.traffic = swarm
                .nodes
                .iter()
                .filter_map(|node| cloud.traffic_of(node))
                .collect();
            Ok::<_, String>(swarm)
        };
        self.query_cloud(with_traffic)
            .map_err(EffectError::new)?
            .map_err(EffectError::new)
    }

    async fn send(&self, call: &Call, admission: Admission<'_>) -> Outcome {
        self.provider
            .send_if(admission, |cloud, now| match cloud.swarm_uid().cloned() {
                Some(uid) => cloud.execute(&self.provider.sender, &uid, call, now),
                None => {
                    Outcome::Unknown(format!("Docker on {} is not part of a Swarm", self.member))
                }
            })
    }

    async fn stop_local_engine(&self) -> Result<(), EffectError> {
        self.query_cloud(SimCloud::stop_engine)
            .map_err(EffectError::new)?
            .map_err(EffectError::new)
    }

    async fn start_local_engine(&self) -> Result<(), EffectError> {
        self.query_cloud(SimCloud::start_engine)
            .map_err(EffectError::new)?
            .map_err(EffectError::new)
    }
}

#[async_trait]
impl StateStore for SimMember {
    async fn cluster_state(&self) -> Result<Option<Versioned<ClusterState>>, StoreError> {
        self.query_cloud(SimCloud::cluster_state)?
    }

    async fn create_state(&self, cluster_state: &ClusterState) -> CommitResult {
        self.query_cloud(|cloud, member, now| cloud.create_state(member, cluster_state, now))
            .unwrap_or_else(|error| CommitResult::Unknown(error.to_string()))
    }

    async fn update_state(&self, base: StateVersion, cluster_state: &ClusterState) -> CommitResult {
        self.query_cloud(|cloud, member, now| cloud.update_state(member, base, cluster_state, now))
            .unwrap_or_else(|error| CommitResult::Unknown(error.to_string()))
    }

    async fn revision(&self, revision: &RevisionId) -> Result<Arc<[u8]>, StoreError> {
        self.query_cloud(|cloud, member, now| cloud.revision(member, revision, now))?
    }

    async fn put_revision(&self, revision: &RevisionId, bytes: &[u8]) -> Result<(), StoreError> {
        self.query_cloud(|cloud, member, now| cloud.put_revision(member, revision, bytes, now))?
    }

    async fn revisions(&self) -> Result<Vec<RevisionId>, StoreError> {
        self.query_cloud(SimCloud::revisions)?
    }
}
