//! Revisions in the store of the Swarm.

use std::sync::Arc;

use kit_controller::spec_of;
use kit_graph::Graph;
use kit_model::{ClusterState, RevisionId, Spec, StateStore, StoreError};
use kit_provider::{Revision, damaged};
use kit_system::{OperatorError, ResultExt as _, codes};

use super::commit::refused;
use crate::connection::reach::Reached;
use crate::{Operator, Progress, Result};

impl Operator {
    /// Returns the revision that a rollback restores.
    ///
    /// # Errors
    /// If no manager answers, or the revision does not exist.
    pub async fn rollback_target(&self, wanted: Option<&str>) -> Result<RevisionId> {
        let reached = self.reach_for(None).await?;
        kit_planner::rollback_target(&self.state_at(&reached).await?.value, wanted).map_err(refused)
    }

    /// Returns a stored revision. A rollback commits it again.
    ///
    /// # Errors
    /// If no manager answers, or it cannot be read.
    pub async fn stored_revision(&self, revision: &RevisionId) -> Result<Revision> {
        self.revision_at(&*self.reach_for(None).await?.engine, revision)
            .await
    }

    /// Returns the graph of the committed revision.
    ///
    /// # Errors
    /// If no manager answers, nothing was committed yet, or it cannot be read.
    pub async fn committed_graph(&self) -> Result<Graph> {
        self.committed(None).await?.1.graph()
    }

    /// Returns the graph of the committed revision. While no manager answers, returns the last one
    /// that this machine knows, which may be outdated.
    ///
    /// # Errors
    /// Those of [`Self::committed_graph`], if this machine knows no revision.
    pub async fn last_known_graph(&self) -> Result<Graph> {
        match self.committed_graph().await {
            Ok(committed) => Ok(committed),
            Err(error) => self.cached_graph().await.ok_or(error),
        }
    }

    /// Returns the graph of the last revision that this machine knows.
    pub async fn cached_graph(&self) -> Option<Graph> {
        let uid = self.existing_uid().await.ok()?;
        let (_, bytes) = self.cached_revision(&uid).await?;
        Graph::from_bytes(&bytes).ok()
    }

    /// Returns the moves of the last known revision. Empty if there is none.
    pub async fn moves(&self) -> kit_graph::Moves {
        let known = self.last_known_graph().await;
        known.map(|graph| graph.moves()).unwrap_or_default()
    }

    /// Returns the specification of the committed revision.
    ///
    /// # Errors
    /// If no manager answers, or the revision cannot be read.
    pub async fn committed_spec(&self) -> Result<Arc<Spec>> {
        Ok(self.committed(None).await?.1.spec)
    }

    /// Stores the committed revision again if its copy in the Swarm is damaged.
    ///
    /// # Errors
    /// If no manager answers, or the copy stays damaged.
    pub async fn repair_revision(
        &self,
        revision: &Revision,
        progress: &dyn Progress,
    ) -> Result<()> {
        let reached = self.reach_for(Some(&revision.spec)).await?;
        let id = &revision.spec.revision;
        if self.revision_at(&*reached.engine, id).await.is_ok() {
            return Ok(());
        }
        self.put(&reached, revision).await?;
        if let Err(mut error) = self.revision_at(&*reached.engine, id).await {
            // Its help suggests this repair.
            error.help = None;
            return Err(error);
        }
        progress.step(&format!("stored revision {} again", id.short()));
        Ok(())
    }

    pub(crate) async fn put(&self, reached: &Reached, revision: &Revision) -> Result<()> {
        let id = &revision.spec.revision;
        // The ID is the hash of the configuration. The origin of its values is not part of the
        // hash, and may differ in the stored revision.
        if self.revision_at(&*reached.engine, id).await.is_ok() {
            return Ok(());
        }
        let stored = self
            .in_time(reached.engine.put_revision(id, &revision.bytes))
            .await;
        match stored {
            Err(StoreError::TooLarge { .. }) => stored.with_code(codes::CHANGE_REFUSED),
            _ => stored.with_code(codes::NO_MANAGER_ANSWERS),
        }
    }

    /// Returns the cluster state, and its revision with the current counts.
    pub(crate) async fn committed(&self, spec: Option<&Spec>) -> Result<(ClusterState, Revision)> {
        let reached = self.reach_for(spec).await?;
        let state = &self.state_at(&reached).await?.value;
        let mut revision = self.revision_at(&*reached.engine, &state.revision).await?;
        revision.spec = revision.spec.scaled(state);
        Ok((state.clone(), revision))
    }

    /// Reads a revision from a manager, and verifies it.
    pub(crate) async fn revision_at(
        &self,
        store: &dyn StateStore,
        revision: &RevisionId,
    ) -> Result<Revision> {
        let bytes = self.in_time(store.revision(revision)).await;
        let bytes = bytes.map_err(|error| unreadable(revision, error))?;
        let spec = spec_of(&bytes, revision).map_err(|error| damaged(revision, error))?;
        Ok(Revision {
            spec: Arc::new(spec),
            bytes,
        })
    }
}

/// Returns the error of a revision that the cluster state refers to, and the store does not return.
pub(crate) fn unreadable(revision: &RevisionId, error: StoreError) -> OperatorError {
    match error {
        StoreError::Corrupt(why) => damaged(revision, why),
        StoreError::NoRevision(_) => damaged(revision, "the Swarm no longer has it"),
        error => {
            let what = format!("cannot read revision {}", revision.short());
            OperatorError::caused_by(codes::NO_MANAGER_ANSWERS, what, error)
        }
    }
}
