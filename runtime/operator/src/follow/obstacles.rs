//! Reasons why a cluster cannot become up to date without a person. They end the wait for it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{Address, BlockedCondition, ClusterState, Condition, MachineState, Spec};
use kit_planner::{Drift, DriftKind};
use kit_system::{OperatorError, codes};
use tokio::time::Instant;

use super::is_postponed;
use crate::status::conditions::about_address;
use crate::{ClusterView, Operator, Result};

/// Time for which the provider must refuse a machine, for a reason that needs a person, before the
/// command ends. A new IAM policy takes some seconds to work.
const REFUSAL_PATIENCE: Duration = Duration::from_secs(30);

/// Refusals of one machine.
pub(super) struct Refusals {
    first_seen: Instant,
    /// Time until the leader's next attempt, as last seen. It grows only with another refusal.
    left: Duration,
}

impl Operator {
    /// Fails if the provider keeps refusing the leader a machine, and only a person can change
    /// that, as with a quota. One from before this command does not count: the operator may have
    /// raised the quota since.
    pub(super) fn check_refusals(
        &self,
        view: &ClusterView,
        refusals: &mut BTreeMap<Address, Refusals>,
    ) -> Result<()> {
        let Ok(inventory) = &view.inventory else {
            return Ok(());
        };
        // An update without spare quota removes old machines first, and they use the quota until
        // they have ended.
        let frees_quota = inventory
            .machines
            .iter()
            .any(|machine| machine.state == MachineState::ShuttingDown);
        refusals.retain(|address, _| {
            !frees_quota && inventory.live_machines_of(address).next().is_none()
        });
        for blocked in view.leader_conditions() {
            let (Some(address), Condition::Backoff { why, left }) =
                (&blocked.address, &blocked.reason)
            else {
                continue;
            };
            let Some(remedy) = self.remedy_for(why) else {
                continue;
            };
            let seen = refusals.entry(address.clone()).or_insert(Refusals {
                first_seen: Instant::now(),
                left: *left,
            });
            let is_new = std::mem::replace(&mut seen.left, *left) < *left;
            if is_new && seen.first_seen.elapsed() >= REFUSAL_PATIENCE {
                return Err(OperatorError::new(
                    codes::NOT_CONVERGED,
                    format!("the managers cannot create {address}: {why}"),
                )
                .with_help(format!(
                    "{remedy}. The revision is committed; `kitc status` shows when the managers try again"
                )));
            }
        }
        Ok(())
    }

    /// Returns an error if the cluster cannot become up to date without a person.
    pub(super) fn check_action_required(
        &self,
        cluster_state: &ClusterState,
    ) -> Option<OperatorError> {
        let error = |message: String| OperatorError::new(codes::NOT_CONVERGED, message);
        if cluster_state.destroying {
            return Some(error("the cluster is being destroyed".to_owned()));
        }
        if let Some(why) = &cluster_state.paused {
            return Some(
                error(format!("the cluster is paused: {why}"))
                    .with_help("`kitc resume` continues with the committed revision"),
            );
        }
        if let Some((address, failures)) = cluster_state
            .failures
            .iter()
            .find(|(_, failures)| failures.count >= self.connection.policy().max_failures)
        {
            let message = format!(
                "{address}: replacement failed {} times and is on hold; last error: {}",
                failures.count, failures.last
            );
            return Some(error(message).with_help(format!("`kitc resume {address}` tries again")));
        }
        let (group, stopped) = cluster_state
            .stopped_updates
            .iter()
            .find(|(_, stopped)| stopped.revision == cluster_state.revision)?;
        let why = if stopped.why.is_empty() {
            String::new()
        } else {
            format!(": {}", stopped.why)
        };
        Some(
            error(format!(
                "the update of {group} stopped because {} failed{why}",
                stopped.because
            ))
            .with_help("`kitc rollback` restores the previous revision; `kitc resume` tries again"),
        )
    }
}

/// Returns an error if a service keeps the update from continuing without a person.
pub(super) fn stopped_for_services(view: &ClusterView) -> Option<OperatorError> {
    let state = view.state()?;
    let harmed = state.guard.stopped.clone().map(|harm| BlockedCondition {
        address: None,
        reason: Condition::ServiceHarmed(harm),
    });
    let leader = view.leader_status();
    let is_current = leader.is_some_and(|it| it.status.revision.as_ref() == Some(&state.revision));
    let is_idle = state
        .operations
        .values()
        .all(|operation| operation.kind != kit_model::OperationKind::Create)
        && state.batches.is_empty()
        && leader.is_some_and(|leader| leader.status.steps.is_empty());
    // The leader may not have seen a consent yet.
    let lacks_consent = |blocked: &&BlockedCondition| match &blocked.reason {
        Condition::ServiceWouldEnd { .. } => !state.guard.may_end,
        Condition::NeedsOutage => {
            is_idle
                && state.approvals.is_empty()
                && state.operations.is_empty()
                && view
                    .committed()
                    .is_some_and(|spec| spec.managers().len() == 1)
        }
        Condition::DataAtRisk { owners } | Condition::DataKept { owners, .. } => {
            is_idle
                && !owners
                    .iter()
                    .all(|owner| state.guard.may_lose_data_of(owner))
        }
        _ => false,
    };
    let conditions = view.leader_conditions().iter();
    let blocked = harmed.or_else(|| {
        conditions
            .filter(|_| is_current)
            .find(lacks_consent)
            .cloned()
    })?;
    let command = blocked.reason.command(blocked.address.as_ref())?;
    let error = OperatorError::new(
        codes::NOT_CONVERGED,
        about_address(blocked.address.as_ref(), &blocked.reason),
    );
    Some(error.with_help(match blocked.reason {
        Condition::DataAtRisk { .. } | Condition::DataKept { .. } => {
            format!("`{command}` shows how; Kit then continues by itself")
        }
        Condition::NeedsOutage => {
            "to allow it, run `kitc apply` with the same file and --allow-outage".to_owned()
        }
        reason => format!(
            "`{command}` continues; `kitc explain {}` has the details",
            reason.code()
        ),
    }))
}

pub(super) fn check_services_have_nodes(view: &ClusterView) -> Result<()> {
    let conditions = view.services_without_node();
    let Some(command) = conditions
        .first()
        .and_then(|condition| condition.command.as_ref())
    else {
        return Ok(());
    };
    let causes = conditions
        .iter()
        .map(|condition| about_address(condition.address.as_ref(), &condition.message));
    Err(OperatorError::new(
        codes::NOT_CONVERGED,
        "the change is complete, but not all services have a node",
    )
    .with_causes(causes.collect())
    .with_help(format!("run `{command}`")))
}

/// Returns an error if all differences that are not postponed wait for paused members.
pub(super) fn held_by_pause(
    found: &[Drift],
    spec: &Spec,
    view: &ClusterView,
) -> Option<OperatorError> {
    let (state, status) = (view.state()?, &view.leader_status()?.status);
    if status.revision.as_ref() != Some(&spec.revision) || !status.steps.is_empty() {
        return None;
    }
    let (mut waiting, mut paused) = (Vec::new(), BTreeSet::new());
    for drift in found.iter().filter(|it| !is_postponed(it, spec, view)) {
        let address = drift.address.as_ref()?;
        // Only the next member of a group has the reason. The others wait for their turn.
        let is_queued = drift.kind == DriftKind::Outdated && state.intent(address).is_none();
        let applies = |blocked: &&BlockedCondition| {
            let other = blocked.address.as_ref();
            other.is_some_and(|it| it == address || (is_queued && it.group() == address.group()))
        };
        let reasons = status.blocked.iter().filter(applies);
        let mut awaited = reasons.map(|it| awaited_pauses(&it.reason, address, state, found));
        paused.extend(awaited.find(|members| !members.is_empty())?);
        waiting.push(address);
    }
    let message = format!(
        "the update of {} waits while {} is paused",
        waiting.first()?.group(),
        paused.iter().join(" or ")
    );
    let mut commands = paused.iter().map(|it| format!("`kitc resume {it}`"));
    let help = format!(
        "the revision is committed; the update continues after {}",
        commands.join(" and ")
    );
    Some(OperatorError::new(codes::NOT_CONVERGED, message).with_help(help))
}

/// Returns the paused members that are the `reason` why `address` waits.
fn awaited_pauses<'a>(
    reason: &Condition,
    address: &Address,
    state: &'a ClusterState,
    found: &[Drift],
) -> Vec<&'a Address> {
    let paused = state.paused_members.keys();
    let is_down = |member: &&Address| {
        let mut not_ready = found.iter().filter(|it| it.kind == DriftKind::NotReady);
        member.group() == address.group() && not_ready.any(|it| it.address.as_ref() == Some(member))
    };
    let down = Vec::from_iter(paused.clone().filter(is_down));
    match reason {
        Condition::AnotherDisrupted { address } => paused.filter(|it| *it == address).collect(),
        Condition::WouldLoseQuorum { .. } => down,
        Condition::Budget { allowed, .. } if down.len() >= *allowed as usize => down,
        _ => Vec::new(),
    }
}
