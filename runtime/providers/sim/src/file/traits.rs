//! The traits of `kit-model` for a simulated cloud in a file.

use std::net::IpAddr;
use std::sync::Arc;

use async_trait::async_trait;
use kit_model::{
    Address, Admission, Call, ClusterClaim, ClusterState, ClusterUid, CommitResult, EffectError,
    Inventory, LeaderDetector, Leadership, Outcome, Provider, ProviderError, RevisionId, Snapshot,
    Snapshots, StateStore, StateVersion, StoreError, SwarmControl, SwarmView, Versioned, VolumeId,
};

use super::{SimFile, SimFileError};
use crate::cloud::{CloudFault, SimCloud};
use crate::records::Sender;

/// API of the simulated cloud.
#[derive(Clone)]
pub struct SimProvider {
    file: SimFile,
    sender: Sender,
}

/// Docker Engine on one member's machine, with the Swarm's store. While the machine does not run,
/// all requests fail.
#[derive(Clone)]
pub struct SimMember {
    file: SimFile,
    member: Address,
}

impl SimFile {
    /// Returns the cloud's API for an operator's process, or on a member's machine.
    #[must_use]
    pub fn provider(&self, sender: Sender) -> SimProvider {
        let file = self.clone();
        SimProvider { file, sender }
    }

    /// Returns the Docker Engine on `member`'s machine.
    #[must_use]
    pub fn on_member(&self, member: Address) -> SimMember {
        let file = self.clone();
        SimMember { file, member }
    }

    /// Sends a mutating request, unless the sender is not admitted or cannot reach the cloud.
    fn send_if(
        &self,
        sender: &Sender,
        admission: Admission<'_>,
        send: impl FnOnce(&mut SimCloud) -> Outcome,
    ) -> Outcome {
        let sent = self.with(|cloud| {
            // The last step before the request takes effect.
            if let Err(why) = admission() {
                return Outcome::NotSent(why.to_string());
            }
            match cloud.check_reachable(sender) {
                Ok(()) => send(cloud),
                Err(error) => Outcome::Unknown(error.message),
            }
        });
        sent.unwrap_or_else(|error| Outcome::Unknown(error.to_string()))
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
        request: impl FnOnce(&mut SimCloud) -> Result<T, ProviderError>,
    ) -> Result<T, ProviderError> {
        self.file.with(|cloud| {
            cloud.check_reachable(&self.sender)?;
            request(cloud)
        })?
    }
}

#[async_trait]
impl Provider for SimProvider {
    async fn cluster_claim(&self, cluster: &str) -> Result<Option<ClusterClaim>, ProviderError> {
        self.request(|cloud| Ok(cloud.cluster_claim(cluster)))
    }

    async fn claim_cluster(
        &self,
        cluster: &str,
        uid: ClusterUid,
    ) -> Result<ClusterClaim, ProviderError> {
        self.request(|cloud| Ok(cloud.claim_cluster(cluster, uid)))
    }

    async fn release_cluster(&self, cluster: &str, uid: &ClusterUid) -> Result<(), ProviderError> {
        self.request(|cloud| cloud.release_cluster(cluster, uid))
    }

    async fn list(&self, uid: &ClusterUid, ips: &[IpAddr]) -> Result<Inventory, ProviderError> {
        let at = (self.file.clock)();
        self.request(|cloud| {
            let inventory = cloud.list(&self.sender, uid, ips, at)?;
            Ok(Inventory {
                details: cloud.details(uid, at),
                ..inventory
            })
        })
    }

    async fn send(&self, uid: &ClusterUid, call: &Call, admission: Admission<'_>) -> Outcome {
        self.file.send_if(&self.sender, admission, |cloud| {
            cloud.execute(&self.sender, uid, call)
        })
    }

    async fn remove_resource(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<(), ProviderError> {
        self.request(|cloud| cloud.remove_resource(uid, address))
    }

    async fn remove_volume(
        &self,
        uid: &ClusterUid,
        volume: &VolumeId,
    ) -> Result<(), ProviderError> {
        self.request(|cloud| cloud.remove_volume(uid, volume))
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
        let at = (self.file.clock)();
        self.request(|cloud| Ok(cloud.snapshots(uid, address, at)))
    }
}

impl SimMember {
    /// Stops or starts Docker, if the machine runs.
    fn change_engine(&self, change: fn(Address) -> CloudFault) -> Result<(), EffectError> {
        let member = &self.member;
        let result = self.file.with(|cloud| {
            if !cloud.machine_runs(member) {
                return Err(crate::InjectError::NotRunning(member.clone()));
            }
            cloud.inject(&change(member.clone()))
        });
        result.map_err(EffectError::new)?.map_err(EffectError::new)
    }

    fn write_state(&self, base: Option<StateVersion>, state: &ClusterState) -> CommitResult {
        self.file
            .with(|cloud| cloud.write_state(&self.member, base, state))
            .unwrap_or_else(|error| CommitResult::Unknown(error.to_string()))
    }
}

#[async_trait]
impl LeaderDetector for SimMember {
    async fn observe(&self) -> Leadership {
        self.file
            .with(|cloud| cloud.leadership(&self.member))
            .unwrap_or_else(|error| Leadership::Unknown(error.to_string()))
    }
}

#[async_trait]
impl SwarmControl for SimMember {
    async fn overlay_pools(&self) -> Result<Vec<kit_model::IpNet>, EffectError> {
        Ok(Vec::new())
    }

    async fn nodes(&self) -> Result<SwarmView, EffectError> {
        let swarm = self.file.with(|cloud| {
            let mut swarm = cloud.nodes(&self.member)?;
            let nodes = swarm.nodes.iter();
            swarm.traffic = nodes.filter_map(|node| cloud.traffic_of(node)).collect();
            Ok::<_, StoreError>(swarm)
        });
        swarm.map_err(EffectError::new)?.map_err(EffectError::new)
    }

    async fn send(&self, call: &Call, admission: Admission<'_>) -> Outcome {
        let sender = Sender::Member(self.member.clone());
        self.file
            .send_if(&sender, admission, |cloud| match cloud.swarm.uid.clone() {
                Some(uid) => cloud.execute(&sender, &uid, call),
                None => {
                    Outcome::Unknown(format!("Docker on {} is not part of a Swarm", self.member))
                }
            })
    }

    async fn stop_local_engine(&self) -> Result<(), EffectError> {
        self.change_engine(CloudFault::FailDocker)
    }

    async fn start_local_engine(&self) -> Result<(), EffectError> {
        self.change_engine(CloudFault::StartDocker)
    }
}

#[async_trait]
impl StateStore for SimMember {
    async fn cluster_state(&self) -> Result<Option<Versioned<ClusterState>>, StoreError> {
        let state = self
            .file
            .with(|cloud| cloud.cluster_state(&self.member))??;
        Ok(state.map(|state| state.map(Arc::unwrap_or_clone)))
    }

    async fn create_state(&self, cluster_state: &ClusterState) -> CommitResult {
        self.write_state(None, cluster_state)
    }

    async fn update_state(&self, base: StateVersion, cluster_state: &ClusterState) -> CommitResult {
        self.write_state(Some(base), cluster_state)
    }

    async fn revision(&self, revision: &RevisionId) -> Result<Arc<[u8]>, StoreError> {
        self.file
            .with(|cloud| cloud.revision(&self.member, revision))?
    }

    async fn put_revision(&self, revision: &RevisionId, bytes: &[u8]) -> Result<(), StoreError> {
        self.file
            .with(|cloud| cloud.put_revision(&self.member, revision, bytes))?
    }

    async fn revisions(&self) -> Result<Vec<RevisionId>, StoreError> {
        self.file.with(|cloud| cloud.revisions(&self.member))?
    }
}
