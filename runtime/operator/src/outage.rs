//! Replacement of the only manager. A controller does not terminate its own machine, so the
//! operator's process does it.

use std::collections::BTreeMap;
use std::time::Duration;

use kit_model::{Address, Approval, BootInstant, ClusterState, Spec};
use kit_planner::{Resume, RetryTracker};
use kit_system::{OperatorError, codes};
use tokio::time::Instant;

use crate::apply::check_not_fatal;
use crate::boots::BootWatch;
use crate::{Operator, Progress};

/// Interval between checks.
const POLL_INTERVAL: Duration = Duration::from_millis(1000);

impl Operator {
    /// Replaces the machine of the only manager, if it is outdated: approves the outage, terminates
    /// the machine that the cluster state lists for that, and creates a new one until the manager
    /// answers. May be interrupted and repeated. Once the machine is terminated, `recover` does the
    /// same.
    ///
    /// # Errors
    /// If the group has other managers, the provider refuses permanently, or it takes longer than
    /// `time_limit`.
    pub async fn carry_out_outage(
        &self,
        spec: &Spec,
        time_limit: Duration,
        progress: &dyn Progress,
    ) -> Result<(), OperatorError> {
        let members = spec.managers();
        let [member] = members else {
            return Err(OperatorError::new(
                codes::CHANGE_REFUSED,
                "the cluster has more than one manager, so no outage is needed",
            )
            .with_help("leave out `--allow-outage`: managers are replaced one after another"));
        };
        let uid = self.existing_uid().await?;
        let deadline = Instant::now() + time_limit;
        let mut attempts = RetryTracker::default();
        let mut first_absent: BTreeMap<Address, BootInstant> = BTreeMap::new();
        let mut last: Option<ClusterState> = None;
        let mut waits_for = "an answer from the manager".to_owned();
        let mut boots = BootWatch::default();
        loop {
            if let Ok(reached) = self.reach_for(Some(spec)).await
                && let Some(cluster_state) = reached.cluster_state
            {
                if !self.is_outage_due(spec, member, &cluster_state.value).await {
                    return Ok(());
                }
                let approval = Approval::Outage(member.clone());
                let pending_termination = cluster_state
                    .value
                    .operations
                    .get(member)
                    .is_some_and(|it| !it.pending_termination.is_empty());
                if !pending_termination && !cluster_state.value.approvals.contains(&approval) {
                    // Only this address: a pause and failures of others stay.
                    let what = Resume {
                        address: Some(member.clone()),
                        outages: vec![member.clone()],
                        ..Resume::default()
                    };
                    self.resume(Some(spec), &what).await?;
                    progress.step(&format!(
                        "{member}: replacement approved; the Swarm has no leader until it is back"
                    ));
                }
                last = Some(cluster_state.value);
            }
            if let Some(cluster_state) = &last
                && let Ok(inventory) = self.list(&uid, Some(spec)).await
            {
                let absent = self.confirmed_absent(spec, &inventory, &mut first_absent);
                let now = self.connection.clock_now();
                let plan = kit_planner::outage(
                    spec,
                    &uid,
                    cluster_state,
                    &inventory,
                    &absent,
                    &mut attempts,
                    now,
                )
                .unwrap_or_default();
                for step in &plan.steps {
                    let outcome = self.send(&uid, step, &mut attempts, progress).await;
                    check_not_fatal(step, outcome.as_ref())?;
                }
                waits_for = match plan.blocked.first() {
                    Some(blocked) => format!("{member}: {}", blocked.reason),
                    None => format!("the new machine of {member}"),
                };
                waits_for = self
                    .watch_boots(spec, &inventory, &mut boots, progress)
                    .await?
                    .unwrap_or(waits_for);
            }
            progress.waits_for(&self.translate(&waits_for));
            if Instant::now() >= deadline {
                let message = format!(
                    "the only manager was not replaced within {} s; waiting for {waits_for}",
                    time_limit.as_secs()
                );
                return Err(OperatorError::new(codes::NOT_CONVERGED, message).with_help(
                    "run the same command again; if no manager runs, run `kitc recover`",
                ));
            }
            self.wait_to_list(POLL_INTERVAL).await;
        }
    }

    /// True if the member's machine is outdated, or must still be terminated.
    async fn is_outage_due(
        &self,
        spec: &Spec,
        member: &Address,
        cluster_state: &ClusterState,
    ) -> bool {
        let Some(inventory) = self.try_list(Some(spec)).await else {
            return true;
        };
        let pending_termination = cluster_state
            .operations
            .get(member)
            .map(|operation| &operation.pending_termination);
        let mut live = inventory.live_machines_of(member).peekable();
        !inventory.complete
            || live.peek().is_none()
            || live.any(|machine| {
                Some(&machine.ownership.content) != spec.content_of(member)
                    || pending_termination.is_some_and(|pending_termination| {
                        pending_termination.contains(&machine.id)
                    })
            })
    }
}
