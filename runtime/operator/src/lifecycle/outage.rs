//! Replacement of the only manager. A controller does not terminate its own machine, so the
//! operator's process does it.

use std::time::Duration;

use kit_model::{Address, Approval, ClusterState, Condition, Kitc, Spec, Versioned};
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
        let [member] = spec.managers() else {
            return Err(OperatorError::new(
                codes::CHANGE_REFUSED,
                "the cluster has more than one manager, so no outage is needed",
            )
            .with_help("leave out `--allow-outage`: managers are replaced one after another"));
        };
        let uid = self.existing_uid().await?;
        let mut driver = Driver::new(self, &uid, spec, time_limit, progress);
        let mut last = None;
        let mut waits_for = "an answer from the manager".to_owned();

        loop {
            let mut obstacle = None;
            if let Ok(reached) = self.reach_for(Some(spec)).await
                && let Some(Versioned { value: state, .. }) = reached.cluster_state
            {
                if !self.is_outage_due(spec, member, &state).await {
                    return Ok(());
                }
                let approval = Approval::Outage(member.clone());
                let pending_termination = state
                    .operations
                    .get(member)
                    .is_some_and(|operation| !operation.pending_termination.is_empty());
                if !pending_termination && !state.approvals.contains(&approval) {
                    // Only this address: a pause and failures of others stay.
                    let what = Resume {
                        address: Some(member.clone()),
                        outages: vec![member.clone()],
                        ..Resume::default()
                    };
                    self.resume(Some(spec), &what).await?;
                    progress.step(&format!(
                        "{member}: replacement approved; the Swarm has no leader while it is away"
                    ));
                }
                if !state.operations.contains_key(member) {
                    obstacle = self.obstacle_to_outage(spec, member).await;
                }
                last = Some(state);
            }
            if let Some(cluster_state) = &last
                && let Ok(inventory) = driver.list().await
            {
                let absent = driver.confirmed_absent(&inventory);
                let plan = driver
                    .planner(&inventory)
                    .outage(cluster_state, &absent)
                    .unwrap_or_default();
                driver.send_all(&plan.steps).await?;
                waits_for = driver
                    .watch_boots(&inventory)
                    .await?
                    .or(driver.first_condition(&plan))
                    .or(obstacle)
                    .unwrap_or_else(|| format!("the new machine of {member}"));
            }
            let help = format!(
                "run the same command again; if no manager runs, run `{}`",
                Kitc::Recover
            );
            driver
                .wait_for(&waits_for, "the only manager was not replaced", &help)
                .await?;
        }
    }

    /// Describes the change of another node or group that must end first, and what that waits for.
    async fn obstacle_to_outage(&self, spec: &Spec, member: &Address) -> Option<String> {
        let view = self.view(Some(spec)).await.ok()?;
        let conditions_of = |address: &Address| {
            let all = view.leader_conditions().iter();
            Vec::from_iter(all.filter(|blocked| {
                let mut own = blocked.address.iter();
                own.any(|own| own == address || own.group() == address.as_str())
            }))
        };
        let own = conditions_of(member);
        let other = own.iter().find_map(|blocked| match &blocked.reason {
            Condition::AnotherDisrupted { address } => Some(address),
            _ => None,
        })?;
        let why = conditions_of(other)
            .first()
            .map(|blocked| format!(": {}", blocked.reason.message_in(self.wording())));
        Some(format!(
            "the change of {other}, which comes first{}",
            why.unwrap_or_default()
        ))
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
