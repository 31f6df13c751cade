//! Creation of a cluster by the operator: its name, the declared resources, the managers' volumes and the first manager. Once that has
//! initialized the Swarm, the controllers create everything else.

use std::time::Duration;

use kit_model::{ClusterClaim, ClusterUid, ErrorClass, Inventory, Outcome, Plan, RevisionId, Step};
use kit_planner::RetryTracker;
use tokio::time::{Instant, sleep};

use super::commit::Revision;
use super::follow::targets_of;
use super::hosts::boot_failure;
use super::send::{refused, trouble};
use super::{Operator, Progress};
use crate::codes;
use crate::error::OperatorError;

/// Result of the creation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Begun {
    /// The cluster's ID.
    pub uid: ClusterUid,
    /// True if the Swarm was already initialized before.
    pub was_formed: bool,
}

impl Operator {
    /// Claims the cluster's name, or returns the existing claim.
    ///
    /// # Errors
    /// If the provider does not answer.
    pub async fn claim(&self) -> Result<ClusterClaim, OperatorError> {
        if let Some(cluster_claim) = self.cluster_claim().await? {
            return Ok(cluster_claim);
        }
        let uid = random_uid().map_err(|error| {
            OperatorError::new(codes::STATE_UNREADABLE, format!("cannot read a random ID from the kernel: {error}"))
        })?;
        self.asked(self.backend.provider().claim_cluster(self.backend.cluster(), uid)).await
    }

    /// Creates the cluster until its first manager has initialized the Swarm. May be interrupted and repeated, also by several operators at once.
    ///
    /// # Errors
    /// If the provider refuses permanently, or the Swarm is not initialized within `timeout`.
    pub async fn bootstrap(
        &self,
        revision: &Revision,
        timeout: Duration,
        progress: &dyn Progress,
    ) -> Result<Begun, OperatorError> {
        let revision = &self.backend.beginning(revision)?;
        self.backend.prepare(revision, progress).await?;
        self.prepare_hosts(&revision.spec, progress).await?;
        let uid = self.claim().await?.uid;
        let deadline = Instant::now() + timeout;
        let total = targets_of(&revision.spec);
        let mut waits_for = String::new();
        let mut given = false;
        let mut first = true;
        let mut attempts = RetryTracker::default();
        loop {
            match self.list(&uid, Some(&revision.spec)).await {
                // Checked before each request: once the Swarm is initialized, the operator creates nothing more.
                Ok(inventory) if kit_planner::is_formed(&inventory) => {
                    if given {
                        // The first manager usually deleted them already. After an error, they are deleted with the cluster.
                        let _ = self.backend.provider().forget_secrets(&uid).await;
                    }
                    return Ok(Begun { uid, was_formed: first });
                }
                Ok(inventory) => {
                    if let (false, Some(seed)) = (given, revision.spec.seed()) {
                        self.backend.give_revision(&seed.address, revision).await?;
                        given = true;
                    }
                    let now = self.backend.clock_now();
                    let plan = kit_planner::bootstrap(&revision.spec, &uid, &inventory, &mut attempts, now);
                    // Members count once they are ready, which is later.
                    let done = inventory.resources.iter().filter(|live| live.ready).count();
                    let mut sends = false;
                    for step in &plan.steps {
                        // A request that was sent shortly before does not block the others.
                        sends = self.bootstrap_step(&uid, step, &mut attempts, progress, &mut waits_for).await?;
                        if sends {
                            break;
                        }
                    }
                    if plan.steps.is_empty() {
                        waits_for = what_waits(&plan, &inventory).unwrap_or(waits_for);
                    }
                    if !sends {
                        progress.waiting(done.min(total), total, &waits_for);
                    }
                    // The next step follows at once. The same one is repeated only after a pause, because listings may lag.
                    if sends && Instant::now() < deadline {
                        first = false;
                        continue;
                    }
                }
                Err(error) => waits_for = error.in_one_line(),
            }
            first = false;
            if Instant::now() >= deadline {
                let message = format!(
                    "the Swarm of {} was not initialized within {} s (--timeout)",
                    self.backend.cluster(),
                    timeout.as_secs()
                );
                return Err(OperatorError::new(codes::NOT_FORMED, format!("{message}; waiting for {waits_for}"))
                    .with_help("run the same command again to continue"));
            }
            sleep(self.backend.poll_interval()).await;
        }
    }

    /// Returns the error of an operator that found no cluster to change, when another one created it first, as `revision`.
    #[must_use]
    pub fn formed_meanwhile(&self, revision: &RevisionId) -> OperatorError {
        let why = format!("another process created {} first, as revision {}", self.backend.cluster(), revision.short());
        OperatorError::new(codes::BASE_MOVED, why)
            .with_help("run the same command again: it shows the changes and commits them")
    }

    /// Sends a step, and sets `waits_for`. Returns false if it was sent shortly before.
    async fn bootstrap_step(
        &self,
        uid: &ClusterUid,
        step: &Step,
        attempts: &mut RetryTracker,
        progress: &dyn Progress,
        waits_for: &mut String,
    ) -> Result<bool, OperatorError> {
        let Some(outcome) = self.send(uid, step, attempts, progress).await else { return Ok(false) };
        if let Outcome::Refused(error) = &outcome
            && matches!(error.class, ErrorClass::Fatal | ErrorClass::Conflict)
        {
            return Err(refused(step, error));
        }
        *waits_for = format!("{}: {}", step.address, step.action.verb());
        if let Some(trouble) = trouble(&outcome) {
            waits_for.push_str(&format!(": {trouble}"));
            sleep(self.backend.poll_interval()).await;
        }
        Ok(true)
    }
}

/// Returns the first condition of a plan without steps.
fn what_waits(plan: &Plan, inventory: &Inventory) -> Option<String> {
    plan.blocked.first().map(|blocked| match &blocked.address {
        Some(address) => format!("{address}: {}", boot_failure(inventory, address).as_ref().unwrap_or(&blocked.reason)),
        None => blocked.reason.to_string(),
    })
}

/// Returns a random ID for a cluster, with 122 random bits.
///
/// # Errors
/// If the kernel does not return it.
pub fn random_uid() -> std::io::Result<ClusterUid> {
    let text = std::fs::read_to_string("/proc/sys/kernel/random/uuid")?;
    Ok(ClusterUid::new(text.trim()))
}
