//! Replacement of the only manager. A controller does not terminate its own machine, so the
//! operator's process does it.

use std::time::Duration;

use kit_model::{Address, Approval, ClusterState, Spec};
use kit_planner::Resume;
use kit_system::{OperatorError, codes};

use crate::driver::Driver;
use crate::{Operator, Progress, Result};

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
    ) -> Result<()> {
        let members = spec.managers();
        let [member] = members else {
            return Err(OperatorError::new(
                codes::CHANGE_REFUSED,
                "the cluster has more than one manager, so no outage is needed",
            )
            .with_help("leave out `--allow-outage`: managers are replaced one after another"));
        };
        let uid = self.existing_uid().await?;
        let mut driver = Driver::new(self, &uid, spec, time_limit, progress);
        let mut last: Option<ClusterState> = None;
        let mut waits_for = "an answer from the manager".to_owned();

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
                && let Ok(inventory) = driver.list().await
            {
                let absent = driver.confirmed_absent(&inventory);
                let plan = kit_planner::outage(
                    spec,
                    &uid,
                    cluster_state,
                    &inventory,
                    &absent,
                    &mut driver.retries,
                    self.now(),
                )
                .unwrap_or_default();
                driver.send_all(&plan.steps).await?;
                waits_for = driver
                    .watch_boots(&inventory)
                    .await?
                    .or(driver.first_condition(&plan))
                    .unwrap_or_else(|| format!("the new machine of {member}"));
            }
            if !driver.wait_for(&waits_for).await {
                let message = format!(
                    "the only manager was not replaced within {} s; waiting for {waits_for}",
                    time_limit.as_secs()
                );
                return Err(OperatorError::new(codes::NOT_CONVERGED, message).with_help(
                    "run the same command again; if no manager runs, run `kitc recover`",
                ));
            }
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
        let mut live = inventory.live_machines_of(member).peekable();
        !inventory.complete
            || live.peek().is_none()
            || live.any(|machine| {
                Some(&machine.ownership.content) != spec.content_of(member)
                    || cluster_state.is_pending_termination(&machine.id, &machine.ownership)
            })
    }
}
