//! Revisions of a cluster.

use std::collections::BTreeMap;

use kit_controller::spec_of;
use kit_graph::Graph;
use kit_model::{RevisionId, Timestamp};
use kit_system::OperatorError;
use serde::Serialize;

use crate::Operator;
use crate::dry_run::{ChangedValue, changed_values};

/// One revision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct HistoryEntry {
    pub revision: RevisionId,
    /// True for the committed revision.
    pub current: bool,
    /// Author of the last commit, as `user@host`. None for the cluster's first revision.
    pub by: Option<String>,
    /// Time of the commit.
    #[serde(rename = "at_wall_ms")]
    pub at: Option<Timestamp>,
    /// Groups that were completely updated to it.
    pub good_for: Vec<String>,
    /// Number of machines by group, or the minimum of a range. Empty if the revision cannot be
    /// read.
    pub groups: BTreeMap<String, u32>,
    /// Values that differ from the previous revision. Empty for the first one, or if one of the two
    /// cannot be read.
    pub changed: Vec<ChangedValue>,
    /// Addresses that differ from the previous revision.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<kit_planner::Move>,
}

impl Operator {
    /// Returns the committed revision and the previous ones, newest first.
    ///
    /// # Errors
    /// If no manager answers, or nothing was committed yet.
    pub async fn history(&self) -> Result<Vec<HistoryEntry>, OperatorError> {
        let reached = self.reach_for(None).await?;
        let cluster_state = self.state_at(&reached).await?;
        let mut entries: Vec<HistoryEntry> = Vec::new();
        let mut after: Option<Graph> = None;
        for revision in std::iter::once(&cluster_state.revision).chain(&cluster_state.history) {
            let bytes = self.revision_at(&reached, revision).await.ok();
            let spec = bytes
                .as_deref()
                .and_then(|bytes| spec_of(bytes, revision).ok());
            let graph = bytes
                .as_deref()
                .and_then(|bytes| Graph::from_bytes(bytes).ok());
            if let (Some(entry), Some(before), Some(after)) = (entries.last_mut(), &graph, &after) {
                entry.changed = changed_values(before, after);
                if let (Some(before), Ok(after)) = (&spec, kit_model::Spec::from_graph(after)) {
                    entry.moves = kit_planner::moves_between(before, &after);
                }
            }
            after = graph;
            let commit = cluster_state.commits.get(revision);
            let moves = after.as_ref().map(Graph::moves).unwrap_or_default();
            entries.push(HistoryEntry {
                revision: revision.clone(),
                current: *revision == cluster_state.revision,
                by: commit.map(|commit| commit.by.clone()),
                at: commit.map(|commit| commit.at),
                good_for: (spec.iter().flat_map(|spec| spec.groups.keys()))
                    .filter(|group| cluster_state.last_good.get(group) == Some(revision))
                    .map(|group| moves.current(group))
                    .collect(),
                groups: spec
                    .into_iter()
                    .flat_map(|spec| spec.groups)
                    .map(|(name, group)| (moves.current(&name), group.count))
                    .collect(),
                changed: Vec::new(),
                moves: Vec::new(),
            });
        }
        Ok(entries)
    }
}
