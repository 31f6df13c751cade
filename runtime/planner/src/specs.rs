//! Loaded revisions.

use std::collections::BTreeMap;
use std::sync::Arc;

use kit_model::{Address, ClusterState, ContentHash, RevisionId, Spec};

/// Loaded revisions that the cluster state references.
#[derive(Debug, Clone, Default)]
pub struct Specs {
    loaded: BTreeMap<RevisionId, Arc<Spec>>,
}

impl Specs {
    /// Creates an empty set.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a revision.
    pub fn insert(&mut self, spec: Arc<Spec>) {
        self.loaded.insert(spec.revision.clone(), spec);
    }

    /// Returns a revision if it is loaded.
    #[must_use]
    pub fn get(&self, revision: &RevisionId) -> Option<&Arc<Spec>> {
        self.loaded.get(revision)
    }

    /// Returns the committed revision with its current counts, if it is loaded.
    pub(crate) fn committed(&self, state: &ClusterState) -> Option<Arc<Spec>> {
        Some(self.get(&state.revision)?.scaled(state))
    }

    /// Returns the revisions with the current counts in the committed one. The others have their maximum, so that a repair can use the
    /// last good revision for each slot.
    #[must_use]
    pub fn scaled(&self, state: &ClusterState) -> Self {
        let scaled =
            |spec: &Arc<Spec>| if spec.revision == state.revision { spec.scaled(state) } else { spec.at_maximum() };
        self.loaded.values().map(scaled).collect()
    }

    /// Returns the first revision in which the machine of `address` has this content.
    pub(crate) fn with_content(&self, address: &Address, content: &ContentHash) -> Option<&Spec> {
        self.loaded.values().map(Arc::as_ref).find(|spec| spec.content_of(address) == Some(content))
    }

    /// Returns the revision with the most managers for which `votes` returns true, if any has one.
    pub(crate) fn with_voters(&self, votes: impl Fn(&Address) -> bool) -> Option<&Arc<Spec>> {
        let count =
            |spec: &Spec| spec.leader_group().map_or(0, |group| group.members.iter().filter(|it| votes(it)).count());
        self.loaded.values().filter(|spec| count(spec) > 0).max_by_key(|spec| count(spec))
    }

    /// Returns the revisions that a plan needs and that are not loaded.
    #[must_use]
    pub fn missing(&self, state: &ClusterState) -> Vec<RevisionId> {
        let needed = std::iter::once(&state.revision)
            .chain(state.last_good.values())
            .chain(state.operations.values().map(|operation| &operation.revision))
            .chain(state.batches.iter().map(|batch| &batch.revision))
            .chain(self.unfinished(state));
        let mut missing: Vec<_> = needed.filter(|revision| !self.loaded.contains_key(*revision)).cloned().collect();
        missing.sort();
        missing.dedup();
        missing
    }

    /// Returns the revisions that were replaced before all their managers ran. Only one of them may have a manager that still votes,
    /// which a quorum recovery needs.
    fn unfinished<'a>(&self, state: &'a ClusterState) -> impl Iterator<Item = &'a RevisionId> {
        let leaders = self.get(&state.revision).and_then(|spec| spec.leader_group());
        let good = leaders.and_then(|group| state.last_good.get(&group.name));
        let is_unfinished = leaders.is_some() && good != Some(&state.revision);
        state.history.iter().take_while(move |revision| is_unfinished && good != Some(revision))
    }

    /// Removes the revisions that the cluster state does not reference.
    pub fn retain(&mut self, state: &ClusterState) {
        self.loaded.retain(|revision, _| state.revisions().any(|named| named == revision));
    }
}

impl FromIterator<Arc<Spec>> for Specs {
    fn from_iter<T: IntoIterator<Item = Arc<Spec>>>(specs: T) -> Self {
        Self { loaded: specs.into_iter().map(|spec| (spec.revision.clone(), spec)).collect() }
    }
}
