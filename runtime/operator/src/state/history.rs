//! Revisions of a cluster.

use std::collections::BTreeMap;

use kit_model::{RevisionId, Timestamp};
use kit_provider::Revision;
use serde::Serialize;

use crate::preview::values::changed_values;
use crate::{ChangedValue, Operator, Result};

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
    pub async fn history(&self) -> Result<Vec<HistoryEntry>> {
        let reached = self.reach_for(None).await?;
        let state = &self.state_at(&reached).await?.value;
        let mut entries = Vec::new();
        let mut previous: Option<Revision> = None;
        for revision in state.history.iter().rev().chain([&state.revision]) {
            let stored = self.revision_at(&*reached.engine, revision).await.ok();
            let commit = state.commits.get(revision);
            let mut groups = BTreeMap::new();
            if let Some(Revision { spec, .. }) = &stored {
                for (name, group) in &spec.groups {
                    groups.insert(spec.moves.current(name), group.count);
                }
            }
            let (changed, moves) = previous
                .zip(stored.as_ref())
                .map(|(before, after)| {
                    (
                        changed_values(&before, after),
                        kit_planner::moves_between(&before.spec, &after.spec),
                    )
                })
                .unwrap_or_default();
            entries.push(HistoryEntry {
                revision: revision.clone(),
                current: *revision == state.revision,
                by: commit.map(|commit| commit.by.clone()),
                at: commit.map(|commit| commit.at),
                groups,
                changed,
                moves,
            });
            previous = stored;
        }
        entries.reverse();
        Ok(entries)
    }
}
