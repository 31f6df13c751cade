//! Changes of the cluster state by an operator. A change applies only to the version that was read.

mod audit_log;
mod author;
pub(crate) mod cache;
pub(crate) mod commit;
pub(crate) mod history;
pub(crate) mod orders;
mod pause;
pub(crate) mod revisions;
mod versions;

use std::time::Duration;

use kit_model::{ClusterState, CommitResult, Condition, Kitc, Spec, Versioned};
use kit_provider::Revision;
use kit_swarm::failpoints::{Point, fail_point};
use kit_system::{OperatorError, codes};
use tokio::time::{sleep, timeout};

use crate::connection::reach::Reached;
use crate::{Operator, Result};

/// Maximum number of attempts, if a controller changes the cluster state at the same time. Its
/// writes take milliseconds, every few seconds.
const MAX_TRIES: u32 = 30;

/// Pause between attempts.
const TRY_AGAIN_AFTER: Duration = Duration::from_millis(300);

/// Computes the new cluster state. Must be pure and idempotent.
type Change<'a> = dyn Fn(&ClusterState) -> Result<ClusterState> + Send + Sync + 'a;

/// Result of a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Changed {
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
    /// If no manager answers, `change` fails, or the result of the write stays unknown.
    pub(crate) async fn change_state(
        &self,
        spec: Option<&Spec>,
        revision: Option<&Revision>,
        change: &Change<'_>,
    ) -> Result<Changed> {
        let mut unstored = revision;
        let mut lost = None;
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
            let base = self.state_at(&reached).await?.clone();
            let next = change(&base.value)?;
            if next == base.value {
                let unchanged = lost.is_none();
                return Ok(Changed {
                    now: base,
                    unchanged,
                });
            }
            // Not sent, so certainly not committed.
            if let Err(error) = next.to_bytes() {
                return Err(
                    OperatorError::from_source(codes::CHANGE_REFUSED, error).with_help(format!(
                        "wait until running operations have ended, or retry failed ones with \
                         `{}`; then try again",
                        Kitc::Resume
                    )),
                );
            }
            if let Some(revision) = unstored.take() {
                self.put(&reached, revision).await?;
                fail_point(Point::CommitRevisionPut, "");
            }
            let time_limit = self.time_limit();
            let written =
                timeout(time_limit, reached.engine.update_state(base.version, &next)).await;
            let no_answer =
                |_| CommitResult::Unknown(format!("no answer within {} s", time_limit.as_secs()));
            match written.unwrap_or_else(no_answer) {
                CommitResult::Committed(version) => {
                    fail_point(Point::CommitWritten, "");
                    let now = Versioned {
                        version,
                        value: next,
                    };
                    self.remember(&now, revision.map(|revision| &*revision.bytes))
                        .await;
                    self.record_command_at(&reached).await;
                    return Ok(Changed {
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
            .with_help(format!("`{}` shows it within a minute", Kitc::History)),
            None => OperatorError::new(
                codes::NO_MANAGER_ANSWERS,
                format!(
                    "other processes changed the cluster state during all {MAX_TRIES} attempts; try again"
                ),
            ),
        })
    }

    /// Error for a manager that answers without the cluster state that the cluster once had.
    pub(crate) fn state_lost(&self) -> OperatorError {
        let help = if self.has_hosts() {
            format!(
                "run `{}` and then `{}`: Kit takes the Swarm over again, and its services keep running",
                Kitc::Release,
                Kitc::Apply
            )
        } else {
            format!(
                "`{}` has the steps that replace this Swarm with a backup",
                Kitc::Explain("KIT7004".into())
            )
        };
        let lost = Condition::StoreLost;
        OperatorError::new(lost.code(), lost.to_string()).with_help(help)
    }

    /// Returns the cluster state of a manager that answered, if the Swarm is initialized.
    pub(crate) async fn state_at<'a>(
        &self,
        reached: &'a Reached,
    ) -> Result<&'a Versioned<ClusterState>> {
        if let Some(state) = &reached.cluster_state {
            return Ok(state);
        }
        Err(match self.try_list(None).await {
            Some(inventory) if kit_planner::is_formed(&inventory) => self.state_lost(),
            _ => self.not_formed(),
        })
    }
}
