//! The Docker Engine of a manager, with access to the Swarm and the cluster state.

use std::fs::File;
use std::io::{self, Read as _};
use std::sync::Arc;

use async_trait::async_trait;
use bollard::models::NodeSpec;
use kit_graph::{ClusterKey, KEY_BYTES, SecretText, Secrets};
use kit_model::{
    Address, Admission, BootDocument, BootEntry, Call, ClusterState, ClusterUid, CommitResult, IpNet, LeaderDetector,
    Leadership, MEMBER_LABEL, NodeId, Outcome, RevisionId, SpecStore, StateVersion, StoreError, SwarmControl,
    SwarmView, Ticket, TicketKey, Versioned,
};
use tokio::sync::Mutex;

use crate::engine::Engine;
use crate::leadership::OwnNode;
use crate::local_engine::EngineService;
use crate::names::{Names, UnfitUid};
use crate::store::{all_named, cluster_state, key, remove, revisions, secrets};
use crate::{control, leadership, nodes};

/// The Docker Engine of a manager.
#[derive(Debug, Clone)]
pub struct ManagerEngine {
    engine: Engine,
    uid: ClusterUid,
    names: Names,
    service: Arc<dyn EngineService>,
    own_node: Arc<OwnNode>,
    /// Locked while the cluster state is written and read back.
    writing: Arc<Mutex<()>>,
}

impl ManagerEngine {
    /// Returns the manager of the cluster `uid` at `engine`, which `service` stops and starts. Sends nothing.
    ///
    /// # Errors
    /// If the ID cannot be part of a name.
    pub fn new(engine: Engine, uid: ClusterUid, service: Arc<dyn EngineService>) -> Result<Self, UnfitUid> {
        let names = Names::of(&uid)?;
        Ok(Self { engine, uid, names, service, own_node: Arc::default(), writing: Arc::default() })
    }

    /// Returns the client of the Docker Engine.
    #[must_use]
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Returns the cluster's key from the Swarm. None if it has none yet.
    ///
    /// # Errors
    /// If the Swarm does not answer, or the key is invalid.
    pub async fn key(&self) -> Result<Option<ClusterKey>, StoreError> {
        Ok(key::read(&self.engine, &self.names.key()).await?.map(ClusterKey::new))
    }

    /// Stores the key of a cluster that has none yet. Returns false if it has another one.
    ///
    /// # Errors
    /// If the Swarm does not answer.
    pub async fn keep_key(&self, key: &ClusterKey) -> Result<bool, StoreError> {
        key::keep(&self.engine, &self.names.key(), key.expose()).await
    }

    /// Stores secrets of the cluster, by fingerprint. Returns those of `needed` that the Swarm still lacks.
    ///
    /// # Errors
    /// If the Swarm does not answer.
    pub async fn keep_secrets(&self, secrets: &Secrets, needed: &[String]) -> Result<Vec<String>, StoreError> {
        for (fingerprint, secret) in secrets.iter() {
            secrets::put(&self.engine, &self.names, fingerprint, secret).await?;
        }
        let mut missing = Vec::new();
        for fingerprint in needed.iter().filter(|fingerprint| secrets.get(fingerprint).is_none()) {
            if self.secret(fingerprint).await?.is_none() {
                missing.push(fingerprint.clone());
            }
        }
        Ok(missing)
    }

    /// Returns the secret with this fingerprint, if the Swarm has it.
    ///
    /// # Errors
    /// If the Swarm does not answer, or the secret is not valid UTF-8.
    pub async fn secret(&self, fingerprint: &str) -> Result<Option<SecretText>, StoreError> {
        secrets::read(&self.engine, &self.names, fingerprint).await
    }

    /// Records that `node` belongs to `member`. Only for a node that an operator has verified.
    ///
    /// # Errors
    /// If the Swarm does not answer, or lacks the node.
    pub async fn record_member(&self, node: &NodeId, member: &Address) -> Result<(), String> {
        let found = self.nodes().await?.nodes.into_iter().find(|found| found.id == *node);
        let found = found.ok_or_else(|| format!("the Swarm has no node {node}"))?;
        control::edit_node(&self.engine, &found, |spec| {
            spec.labels.get_or_insert_default().insert(MEMBER_LABEL.to_owned(), member.to_string());
        })
        .await
    }

    /// Deletes the cluster's configs, and Kit's labels of all nodes. A node that Kit has drained gets its availability back. Only for a Swarm that Kit no
    /// longer manages. May be repeated.
    ///
    /// # Errors
    /// If the Swarm does not answer.
    pub async fn delete_cluster(&self) -> Result<(), String> {
        let operations = self
            .cluster_state()
            .await
            .ok()
            .flatten()
            .map(|cluster_state| cluster_state.value.operations)
            .unwrap_or_default();
        for node in self.nodes().await?.nodes {
            let operation = node.claim.as_ref().and_then(|claim| operations.get(&claim.address));
            let edit = |spec: &mut NodeSpec| {
                spec.labels.iter_mut().for_each(|labels| labels.retain(|name, _| !name.starts_with("kit.")));
                if let Some(former) = operation.and_then(|operation| operation.availability) {
                    control::set_availability(spec, former);
                }
            };
            control::edit_node(&self.engine, &node, edit).await?;
        }
        for config in all_named(&self.engine, self.names.prefix()).await.map_err(|error| error.to_string())? {
            remove(&self.engine, &config.id).await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Returns the key of the cluster's join tickets. Creates a missing one.
    ///
    /// # Errors
    /// If the Swarm does not answer, or the key is invalid.
    pub async fn ticket_key(&self) -> Result<TicketKey, StoreError> {
        let name = self.names.tickets();
        if let Some(kept) = key::read(&self.engine, &name).await? {
            return Ok(TicketKey::new(kept));
        }
        let new = chance().map_err(|error| StoreError::Unavailable(format!("cannot read /dev/urandom: {error}")))?;
        if key::keep(&self.engine, &name, &new).await? {
            return Ok(TicketKey::new(new));
        }
        // Another process created it first.
        let kept = key::read(&self.engine, &name).await?;
        kept.map(TicketKey::new)
            .ok_or_else(|| StoreError::Corrupt(format!("config {name} was deleted by another process")))
    }
}

#[async_trait]
impl LeaderDetector for ManagerEngine {
    async fn observe(&self) -> Leadership {
        leadership::observe(&self.engine, &self.uid, &self.own_node).await
    }
}

#[async_trait]
impl SwarmControl for ManagerEngine {
    async fn nodes(&self) -> Result<SwarmView, String> {
        nodes::list(&self.engine, &self.uid).await
    }

    async fn overlay_pools(&self) -> Result<Vec<IpNet>, String> {
        self.engine.overlay_pools().await.map_err(|error| error.to_string())
    }

    async fn send(&self, call: &Call, admission: Admission<'_>) -> Outcome {
        control::send(&self.engine, call, admission).await
    }

    async fn stop_local_engine(&self) -> Result<(), String> {
        self.service.stop().await
    }

    async fn start_local_engine(&self) -> Result<(), String> {
        self.service.start().await
    }

    async fn entry(&self, boot: &BootDocument) -> Result<Option<BootEntry>, String> {
        // A machine without known managers joins no Swarm.
        if boot.seed || boot.manager_ips.is_empty() {
            return Ok(None);
        }
        let key = self.ticket_key().await.map_err(|error| error.to_string())?;
        let ticket = Ticket::of(&key, &boot.uid, &boot.address, boot.generation);
        let pin = self.engine.swarm_pin().await.map_err(|error| error.to_string())?;
        Ok(Some(BootEntry { ticket, pin }))
    }
}

#[async_trait]
impl SpecStore for ManagerEngine {
    async fn cluster_state(&self) -> Result<Option<Versioned<ClusterState>>, StoreError> {
        cluster_state::read(&self.engine, &self.names).await
    }

    async fn create_state(&self, cluster_state: &ClusterState) -> CommitResult {
        let _writing = self.writing.lock().await;
        cluster_state::create(&self.engine, &self.names, cluster_state).await
    }

    async fn update_state(&self, base: StateVersion, cluster_state: &ClusterState) -> CommitResult {
        let _writing = self.writing.lock().await;
        cluster_state::update(&self.engine, &self.names, base, cluster_state).await
    }

    async fn revision(&self, revision: &RevisionId) -> Result<Arc<[u8]>, StoreError> {
        revisions::read(&self.engine, &self.names, revision).await
    }

    async fn put_revision(&self, revision: &RevisionId, bytes: &[u8]) -> Result<(), StoreError> {
        revisions::put(&self.engine, &self.names, revision, bytes).await?;
        // Errors are ignored: the next call deletes old secrets.
        if let Ok(kept) = self.revisions().await {
            let _ = secrets::prune(&self.engine, &self.names, &kept).await;
        }
        Ok(())
    }

    async fn revisions(&self) -> Result<Vec<RevisionId>, StoreError> {
        revisions::list(&self.engine, &self.names).await
    }
}

/// Returns random bytes from the kernel.
fn chance() -> io::Result<[u8; KEY_BYTES]> {
    let mut bytes = [0; KEY_BYTES];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes)
}
