//! Changes of the cluster state by an operator. A change applies only to the version that was read.

use std::time::Duration;

use kit_controller::spec_of;
use kit_graph::Graph;
use kit_model::{
    ClusterState, ClusterUid, CommitResult, RevisionId, Spec, StateVersion, StoreError, Versioned,
};
use kit_swarm::failpoints::{Point, fail_point};
use kit_system::{OperatorError, ResultExt as _, codes};
use tokio::time::{sleep, timeout};

use crate::reach::candidates;
use crate::versions::NeededFormat;
use crate::{Operator, Reached};

/// Maximum number of attempts, if a controller changes the cluster state at the same time. Its
/// writes take milliseconds, every few seconds.
const MAX_TRIES: u32 = 30;

/// Pause between attempts.
const TRY_AGAIN_AFTER: Duration = Duration::from_millis(300);

/// Computes the new cluster state. Must be pure and idempotent.
pub type Change<'a> =
    dyn Fn(&ClusterState) -> Result<ClusterState, OperatorError> + Send + Sync + 'a;

/// Result of a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Changed {
    /// The cluster state before.
    pub before: ClusterState,
    /// The cluster state now, and its version.
    pub now: Versioned<ClusterState>,
    /// True if there was nothing to change.
    pub unchanged: bool,
}

impl Operator {
    /// Changes the cluster state with `change`. Stores `revision` before, if it is set.
    ///
    /// `change` runs before anything is written, so if it fails, nothing is changed. It runs again
    /// if another process changed the state.
    ///
    /// # Errors
    /// If no manager answers, `change` fails, the managers' `kitc` is too old for the change, or
    /// the result of the write stays unknown.
    pub async fn change_state(
        &self,
        spec: Option<&Spec>,
        revision: Option<(&RevisionId, &[u8])>,
        change: &Change<'_>,
    ) -> Result<Changed, OperatorError> {
        let graph = revision.and_then(|(_, bytes)| Graph::from_bytes(bytes).ok());
        let mut checked_format = None;
        let mut put = false;
        let mut lost = None;
        let mut first = None;
        for _ in 0..MAX_TRIES {
            let reached = match self.reach_for(spec).await {
                Ok(reached) => reached,
                // Once a write was sent, its result must be found out, even if that takes an
                // election.
                Err(error) if lost.is_none() => return Err(error),
                Err(_) => {
                    sleep(TRY_AGAIN_AFTER).await;
                    continue;
                }
            };
            let Some(base) = reached.cluster_state.clone() else {
                return Err(self.no_state().await);
            };
            let next = change(&base.value)?;
            let before = first.get_or_insert_with(|| base.value.clone()).clone();
            if next == base.value {
                let unchanged = lost.is_none();
                return Ok(Changed {
                    before,
                    now: base,
                    unchanged,
                });
            }
            let needed = NeededFormat::for_change(&base.value, &next, graph.as_ref());
            if needed > checked_format {
                let committed = self.spec_at(&reached, &base.value.revision).await?;
                self.check_versions(&committed, needed).await?;
                checked_format = needed;
                // The check takes time, in which the leader may have written the state.
                continue;
            }
            // Not sent, so certainly not committed.
            if let Err(error) = next.to_bytes() {
                return Err(OperatorError::new(codes::CHANGE_REFUSED, error).with_help(
                    "wait until running operations have ended, or retry failed ones with `kitc resume`; then try again",
                ));
            }
            if let (Some((revision, bytes)), false) = (revision, put) {
                self.put(&reached, revision, bytes).await?;
                fail_point(Point::CommitRevisionPut, "");
                put = true;
            }
            match self.write(&reached, base.version, &next).await {
                CommitResult::Committed(version) => {
                    fail_point(Point::CommitWritten, "");
                    let now = Versioned {
                        version,
                        value: next,
                    };
                    self.remember(&now, revision.map(|(_, bytes)| bytes)).await;
                    self.record_command_at(&reached).await;
                    return Ok(Changed {
                        before,
                        now,
                        unchanged: false,
                    });
                }
                CommitResult::Stale => {}
                // Reads the state again: if the write arrived, `change` finds nothing to do. If it
                // arrives after the next write, its version is outdated and it is refused.
                CommitResult::Unknown(why) => lost = Some(why),
            }
            sleep(TRY_AGAIN_AFTER).await;
        }
        Err(match lost {
            Some(why) => OperatorError::new(
                codes::COMMIT_UNKNOWN,
                format!("cannot tell if the change was committed: {why}"),
            )
            .with_help("`kitc history` shows it within a minute"),
            None => OperatorError::new(
                codes::NO_MANAGER_ANSWERS,
                format!(
                    "other processes changed the cluster state during all {MAX_TRIES} attempts; try again"
                ),
            ),
        })
    }

    /// Finds a manager that answers. The managers come from `spec`, or else from the provider.
    ///
    /// # Errors
    /// If none answers.
    pub async fn reach_for(&self, spec: Option<&Spec>) -> Result<Reached, OperatorError> {
        let members = match spec {
            Some(spec) => candidates(Some(spec), None),
            None if self.connection.manager().is_some() => Vec::new(),
            None => {
                let uid = self.existing_uid().await?;
                let inventory = self.list(&uid, None).await?;
                self.candidates(&uid, None, Some(&inventory)).await
            }
        };
        match self.reach_any_manager(&members).await {
            Ok(reached) => Ok(reached),
            // A destroyed cluster has no manager.
            Err(error) => Err(self.if_destroyed(spec).await.unwrap_or(error)),
        }
    }

    pub(crate) async fn put(
        &self,
        reached: &Reached,
        revision: &RevisionId,
        bytes: &[u8],
    ) -> Result<(), OperatorError> {
        let time_limit = self.time_limit();
        // The ID is the hash of the configuration. The origin of its values is not part of the
        // hash, and may differ in the stored revision.
        if let Ok(Ok(stored)) = timeout(time_limit, reached.store().revision(revision)).await
            && spec_of(&stored, revision).is_ok()
        {
            return Ok(());
        }
        let stored = timeout(time_limit, reached.store().put_revision(revision, bytes))
            .await
            .map_err(|_| format!("the Swarm did not answer within {} s", time_limit.as_secs()))
            .with_code(codes::NO_MANAGER_ANSWERS)?;
        match stored {
            Err(StoreError::TooLarge { .. }) => stored.with_code(codes::CHANGE_REFUSED),
            _ => stored.with_code(codes::NO_MANAGER_ANSWERS),
        }
    }

    async fn write(
        &self,
        reached: &Reached,
        base: StateVersion,
        cluster_state: &ClusterState,
    ) -> CommitResult {
        let time_limit = self.time_limit();
        timeout(
            time_limit,
            reached.store().update_state(base, cluster_state),
        )
        .await
        .unwrap_or_else(|_| {
            CommitResult::Unknown(format!("no answer within {} s", time_limit.as_secs()))
        })
    }

    /// Returns the ID of a cluster that must exist.
    pub(crate) async fn existing_uid(&self) -> Result<ClusterUid, OperatorError> {
        let claim = self.cluster_claim().await?;
        Ok(claim.ok_or_else(|| self.not_formed())?.uid)
    }

    /// Error of a command that needs a cluster with an initialized Swarm.
    #[must_use]
    pub fn not_formed(&self) -> OperatorError {
        OperatorError::new(
            codes::NOT_FORMED,
            format!("cluster {} is not created yet", self.cluster()),
        )
        .with_help("create it with `kitc apply FILE`")
    }
}
