//! Replacement of the only manager. A controller does not terminate its own machine, so the
//! operator's process does it.

use std::collections::BTreeMap;
use std::time::Duration;

use kit_model::{Address, Approval, ClusterState, Condition, Kitc, Spec, Versioned};
use kit_planner::Resume;
use kit_system::{OperatorError, codes};

use crate::driver::Driver;
use crate::{ClusterView, Operator, Progress, Result};

impl Operator {
    /// Replaces the machine of the only manager, if it is outdated: approves the outage, terminates
    /// the machine that the cluster state lists for that, and creates a new one until the manager
    /// answers. May be interrupted and repeated. Once the machine is terminated, `recover` does the
    /// same.
    ///
    /// # Errors
    /// If the group has other managers, the provider refuses permanently, the cluster is paused, a
    /// change that comes first needs a person, or it takes longer than `time_limit`.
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
        let (mut last, mut refusals) = (None, BTreeMap::new());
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
                let is_paused = state.paused.is_some();
                if (is_paused || !pending_termination)
                    && let Ok(view) = self.view(Some(spec)).await
                {
                    let other = change_before(&view, member);
                    // Failures of other members do not hold the outage back.
                    if is_paused || other.is_some() {
                        self.check_change_can_end(&view, spec, &mut refusals)?;
                    }
                    obstacle = Some(self.describe_obstacle(&view, member, other));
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

    /// Describes why the leader has not decided the termination of `member` yet. The change of
    /// `other` must end first.
    fn describe_obstacle(
        &self,
        view: &ClusterView,
        member: &Address,
        other: Option<&Address>,
    ) -> String {
        let what = match other {
            Some(other) => format!("the change of {other}, which comes first"),
            None => format!("the leader to prepare the outage of {member}"),
        };
        // The leader may not have seen the approval yet.
        let mut reasons = conditions_of(view, other.unwrap_or(member));
        match reasons.find(|reason| **reason != Condition::NeedsOutage) {
            Some(reason) => format!("{what}: {}", reason.message_in(self.wording())),
            None => what,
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

/// Returns the leader's conditions of a member, or of the members of a group.
fn conditions_of<'v>(
    view: &'v ClusterView,
    address: &Address,
) -> impl Iterator<Item = &'v Condition> {
    let is_about = move |own: &Address| own == address || own.group() == address.as_str();
    let all = view.leader_conditions().iter();
    all.filter(move |blocked| blocked.address.as_ref().is_some_and(is_about))
        .map(|blocked| &blocked.reason)
}

/// Returns the node or group whose change must end before that of `member`.
fn change_before<'v>(view: &'v ClusterView, member: &Address) -> Option<&'v Address> {
    conditions_of(view, member).find_map(|reason| match reason {
        Condition::AnotherDisrupted { address } => Some(address),
        _ => None,
    })
}
