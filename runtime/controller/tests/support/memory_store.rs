//! A store in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use kit_model::{
    ClusterState, CommitResult, RevisionId, StateStore, StateVersion, StoreError, Versioned,
};
use parking_lot::Mutex;

#[derive(Default)]
pub(crate) struct MemoryStore {
    /// The version and the bytes of the cluster state.
    state: Mutex<Option<(u64, Vec<u8>)>>,
    revisions: Mutex<BTreeMap<RevisionId, Arc<[u8]>>>,
}

impl MemoryStore {
    fn write_state(&self, base: Option<u64>, cluster_state: &ClusterState) -> CommitResult {
        let mut state = self.state.lock();
        if state.as_ref().map(|(version, _)| *version) != base {
            return CommitResult::Stale;
        }
        let next = base.map_or(1, |version| version + 1);
        *state = Some((next, cluster_state.to_bytes().unwrap()));
        CommitResult::Committed(StateVersion(next))
    }
}

#[async_trait]
impl StateStore for MemoryStore {
    async fn cluster_state(&self) -> Result<Option<Versioned<ClusterState>>, StoreError> {
        let state = self.state.lock();
        Ok(state.as_ref().map(|(version, bytes)| Versioned {
            version: StateVersion(*version),
            value: ClusterState::from_bytes(bytes).unwrap(),
        }))
    }

    async fn create_state(&self, cluster_state: &ClusterState) -> CommitResult {
        self.write_state(None, cluster_state)
    }

    async fn update_state(&self, base: StateVersion, cluster_state: &ClusterState) -> CommitResult {
        self.write_state(Some(base.0), cluster_state)
    }

    async fn revision(&self, revision: &RevisionId) -> Result<Arc<[u8]>, StoreError> {
        let bytes = self.revisions.lock().get(revision).cloned();
        bytes.ok_or_else(|| StoreError::NoRevision(revision.as_str().to_owned()))
    }

    async fn put_revision(&self, revision: &RevisionId, bytes: &[u8]) -> Result<(), StoreError> {
        let mut revisions = self.revisions.lock();
        revisions.entry(revision.clone()).or_insert(bytes.into());
        Ok(())
    }

    async fn revisions(&self) -> Result<Vec<RevisionId>, StoreError> {
        Ok(self.revisions.lock().keys().cloned().collect())
    }
}
