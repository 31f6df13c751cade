//! Copies of the cluster state and its revisions, for the time in which no manager answers.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kit_controller::{CACHED_STATE, StateDirectory, spec_of};
use kit_model::{Address, ClusterState, ClusterUid, Spec, Versioned};
use kit_planner::Specs;
use tempfile::TempDir;

use crate::Operator;
use crate::connection::remote_files::entries_of;

impl Operator {
    /// True if the cached cluster state changed within `time`.
    pub(crate) fn state_changed_within(&self, time: Duration) -> bool {
        let changed = self.cache_directories().filter_map(|path| {
            path.join(CACHED_STATE)
                .metadata()
                .ok()?
                .modified()
                .ok()?
                .elapsed()
                .ok()
        });
        changed.min().is_some_and(|age| age < time)
    }

    /// Returns the latest cluster state in the caches on this machine, with its specification.
    pub(crate) async fn cached(&self, uid: &ClusterUid) -> Option<(ClusterState, Arc<Spec>)> {
        let (state, bytes) = self.cached_revision(uid).await?;
        let spec = Arc::new(spec_of(&bytes, &state.revision).ok()?).scaled(&state);
        Some((state, spec))
    }

    /// Returns the latest cluster state in the caches of controllers and operators on this machine,
    /// and of the managers on hosts, with its revision.
    pub(crate) async fn cached_revision(
        &self,
        uid: &ClusterUid,
    ) -> Option<(ClusterState, Arc<[u8]>)> {
        // Another operator may have committed since this machine has.
        let copies = self.copy_caches_of_hosts().await;
        latest_state(&self.caches(copies.as_ref()), uid).await
    }

    /// Returns the caches of controllers and operators on this machine, and those in `copies`.
    fn caches(&self, copies: Option<&TempDir>) -> Vec<StateDirectory> {
        self.cache_directories()
            .chain(
                copies
                    .into_iter()
                    .flat_map(|copies| entries_of(copies.path())),
            )
            .filter_map(open_cache)
            .collect()
    }

    /// Returns a former revision, if the cached cluster state shows that managers of it are being
    /// removed and may still vote.
    pub(crate) async fn revision_with_removed_voters(&self) -> Option<Arc<Spec>> {
        let uid = self.existing_uid().await.ok()?;
        let (cluster_state, committed) = self.cached(&uid).await?;
        let mut specs = Specs::from_iter([Arc::clone(&committed)]);
        let former_revisions = specs.missing(&cluster_state);
        if former_revisions.is_empty() {
            return None;
        }
        let copies = self.copy_caches_of_hosts().await;
        let caches = self.caches(copies.as_ref());
        for revision in &former_revisions {
            let bytes = read_revision(&caches, revision).await;
            if let Some(spec) = bytes.and_then(|bytes| spec_of(&bytes, revision).ok()) {
                specs.insert(Arc::new(spec));
            }
        }
        let inventory = self.list(&uid, Some(&committed)).await.ok()?;
        specs.with_removed_voters(&cluster_state, &inventory)
    }

    /// Returns the managers of the last committed revision that this machine knows.
    pub async fn committed_managers(&self) -> Vec<Address> {
        if let Ok(uid) = self.existing_uid().await
            && let Some((_, spec)) = self.cached(&uid).await
        {
            return spec.managers().to_vec();
        }
        Vec::new()
    }

    /// Returns the directories of controllers on this machine.
    pub(crate) fn member_directories(&self) -> impl Iterator<Item = PathBuf> {
        entries_of(&self.directory().join("members"))
    }

    /// Returns the directories that may have a copy of the cluster state.
    fn cache_directories(&self) -> impl Iterator<Item = PathBuf> {
        self.member_directories().chain([self.own_cache()])
    }

    /// Returns the directory in which operators on this machine cache the cluster state.
    fn own_cache(&self) -> PathBuf {
        self.directory().join("operator")
    }

    /// Caches a cluster state, and its revision if available, for display while no manager answers.
    /// Errors are ignored.
    pub async fn remember(&self, cluster_state: &Versioned<ClusterState>, revision: Option<&[u8]>) {
        let Ok(state) = StateDirectory::open(self.own_cache()) else {
            return;
        };
        let _ = state.cache_state(cluster_state);
        if let Some(bytes) = revision {
            let _ = state
                .revisions()
                .put_revision(&cluster_state.value.revision, bytes)
                .await;
        }
        let _ = state
            .revisions()
            .prune_unnamed(cluster_state.value.revisions());
    }
}

/// Returns a revision from the first cache that has it.
async fn read_revision(
    caches: &[StateDirectory],
    revision: &kit_model::RevisionId,
) -> Option<Arc<[u8]>> {
    for cache in caches {
        if let Ok(bytes) = cache.revisions().revision(revision).await {
            return Some(bytes);
        }
    }
    None
}

/// Opens the cache in `directory`, without creating one.
pub(crate) fn open_cache(directory: PathBuf) -> Option<StateDirectory> {
    directory
        .join(CACHED_STATE)
        .exists()
        .then(|| StateDirectory::open(directory).ok())?
}

/// Returns the latest state of the cluster `uid` in `caches`, with its revision.
pub(crate) async fn latest_state(
    caches: &[StateDirectory],
    uid: &ClusterUid,
) -> Option<(ClusterState, Arc<[u8]>)> {
    let states = caches.iter().filter_map(StateDirectory::cached_state);
    // The name may have belonged to another cluster before.
    let state = states
        .filter(|state| state.value.uid == *uid)
        .max_by_key(|state| state.version)?;
    let bytes = read_revision(caches, &state.value.revision).await?;
    Some((state.value, bytes))
}
