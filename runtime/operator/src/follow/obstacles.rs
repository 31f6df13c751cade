//! Reasons why a cluster cannot become up to date without a person. They end the wait for it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{
    Address, BlockedCondition, ClusterState, Condition, Kitc, MachineState, MoveObstacle, Spec,
};
use kit_planner::{Drift, DriftKind};
use kit_system::{OperatorError, codes};
use tokio::time::Instant;

use super::{is_postponed, is_queued, not_converged};
use crate::status::conditions::about_address;
use crate::{ClusterView, Operator, Result};

/// Time for which the provider must refuse a machine, for a reason that needs a person, before the
/// command ends. A new IAM policy takes some seconds to work.
const REFUSAL_PATIENCE: Duration = Duration::from_secs(30);

/// Refusals of one machine.
pub(crate) struct Refusals {
    first_seen: Instant,
    /// Time until the leader's next attempt, as last seen. It grows only with another refusal.
    left: Duration,
}

impl Operator {
    /// Fails if a change that the leader has begun cannot end without a person.
    pub(crate) fn check_change_can_end(
        &self,
        view: &ClusterView,
        spec: &Spec,
        refusals: &mut BTreeMap<Address, Refusals>,
    ) -> Result<()> {
        if let Some(error) = stopped_for_services(view) {
            return Err(error);
        }
        if view.require_inventory().is_ok() {
            self.check_refusals(view, refusals)?;
        }
        view.state()
            .map_or(Ok(()), |state| self.check_action_required(state, spec))
    }

    /// Fails if the provider keeps refusing the leader a machine, and only a person can change
    /// that, as with a quota. One from before this command does not count: the operator may have
    /// raised the quota since.
    pub(super) fn check_refusals(
        &self,
        view: &ClusterView,
        refusals: &mut BTreeMap<Address, Refusals>,
    ) -> Result<()> {
        let inventory = view.require_inventory()?;
        // An update without spare quota removes old machines first, and they use the quota until
        // they have ended.
        let frees_quota = inventory
            .machines
            .iter()
            .any(|machine| machine.state == MachineState::ShuttingDown);
        refusals.retain(|address, _| {
            !frees_quota && inventory.live_machines_of(address).next().is_none()
        });
        for BlockedCondition { address, reason } in view.leader_conditions() {
            if let (
                Some(address),
                Condition::Backoff {
                    why,
                    code: Some(code),
                    left,
                },
            ) = (address, reason)
                && let Some(remedy) = self.provider().remedy(code)
            {
                let seen = refusals.entry(address.clone()).or_insert(Refusals {
                    first_seen: Instant::now(),
                    left: *left,
                });
                if seen.left < *left && seen.first_seen.elapsed() >= REFUSAL_PATIENCE {
                    let error =
                        not_converged(format!("the managers cannot create {address}: {why}"));
                    return Err(error.with_help(format!(
                        "{remedy}. The revision is committed; `{}` shows when the managers \
                         try again",
                        Kitc::Status
                    )));
                }
                seen.left = *left;
            }
        }
        Ok(())
    }

    /// Fails if the cluster cannot become up to date with `spec` without a person.
    pub(super) fn check_action_required(&self, state: &ClusterState, spec: &Spec) -> Result<()> {
        let fail = |why: String, help: &str| Err(not_converged(why).with_help(help));
        if state.destroying {
            return Err(not_converged(Condition::Destroying));
        }
        if let Some(why) = state.paused.clone() {
            return fail(
                Condition::Paused { why }.to_string(),
                &format!("`{}` continues with the committed revision", Kitc::Resume),
            );
        }
        for (address, failures) in &state.failures {
            if failures.count >= self.policy().max_failures {
                let on_hold = Condition::PausedAfterFailures {
                    failures: failures.count,
                    last: failures.last.clone(),
                };
                let why = format!("{address}: {on_hold}");
                return fail(
                    why,
                    &format!("`{}` tries again", Kitc::ResumeMember(address.into())),
                );
            }
        }
        for (group, stopped) in &state.stopped_updates {
            if stopped.revision == state.revision {
                let colon = if stopped.why.is_empty() { "" } else { ": " };
                return fail(
                    format!(
                        "the update of {group} stopped because {} failed{colon}{}",
                        stopped.because, stopped.why
                    ),
                    &format!(
                        "`{}` restores the previous revision; `{}` tries again",
                        Kitc::Rollback,
                        Kitc::Resume
                    ),
                );
            }
        }
        if state.revision != spec.revision {
            let why = format!("another revision was committed: {}", state.revision.short());
            return Err(OperatorError::new(codes::BASE_MOVED, why));
        }
        Ok(())
    }
}

/// Returns an error if a service keeps the update from continuing without a person.
pub(super) fn stopped_for_services(view: &ClusterView) -> Option<OperatorError> {
    let state = view.state()?;
    let plan = view.leader_plan(&state.revision);
    let is_idle = state
        .operations
        .values()
        .all(|operation| operation.kind != kit_model::OperationKind::Create)
        && state.batches.is_empty()
        && plan.is_some_and(|plan| plan.steps.is_empty());
    // The leader may not have seen a consent yet.
    let lacks_consent = |blocked: &&BlockedCondition| match &blocked.reason {
        Condition::ServiceWouldEnd { .. } => !state.guard.may_end,
        Condition::MoveBlocked {
            why: MoveObstacle::Failed(_),
            ..
        } => state.data_moves.failures.is_some(),
        Condition::NeedsOutage => {
            is_idle
                && state.approvals.is_empty()
                && state.operations.is_empty()
                && view
                    .committed()
                    .is_some_and(|spec| spec.managers().len() == 1)
        }
        Condition::DataAtRisk { owners }
        | Condition::MoveBlocked { owners, .. }
        | Condition::DataKept { owners, .. } => {
            let is_allowed = |owner: &String| {
                let mut addresses = blocked.address.iter();
                addresses.any(|address| state.guard.may_leave(owner, address))
            };
            is_idle && !owners.iter().all(is_allowed)
        }
        _ => false,
    };
    let (address, reason) = match state.guard.stopped.clone() {
        Some(harm) => (None, &Condition::ServiceHarmed(harm)),
        None => {
            let blocked = plan?.blocked.iter().find(lacks_consent)?;
            (blocked.address.as_ref(), &blocked.reason)
        }
    };
    let command = reason.command(address)?;
    let error = not_converged(about_address(address, &reason.message_in(view.wording)));
    Some(error.with_help(match reason {
        Condition::DataAtRisk { .. }
        | Condition::DataKept { .. }
        | Condition::MoveBlocked { .. }
            if matches!(command, Kitc::Explain(_)) =>
        {
            format!("`{command}` shows how; Kit then continues by itself")
        }
        Condition::NeedsOutage => {
            format!("to allow it, run `{command}` with the same options")
        }
        Condition::ServiceHarmed(_) => format!("after that, `{command}` continues"),
        reason => format!(
            "`{command}` continues; `{}` has the details",
            Kitc::Explain(reason.code().into())
        ),
    }))
}

pub(super) fn check_services_have_nodes(view: &ClusterView) -> Result<()> {
    let conditions = [view.lost_disks(), view.services_without_node()].concat();
    let Some(command) = conditions
        .first()
        .and_then(|condition| condition.command.as_ref())
    else {
        return Ok(());
    };
    let causes = conditions
        .iter()
        .map(|condition| about_address(condition.address.as_ref(), &condition.message));
    Err(
        not_converged("the change is complete, but not all services have a node")
            .with_causes(causes.collect())
            .with_help(format!("run `{command}`")),
    )
}

/// Returns an error if all differences that are not postponed wait for paused members.
pub(super) fn held_by_pause(
    found: &[Drift],
    spec: &Spec,
    view: &ClusterView,
) -> Option<OperatorError> {
    let state = view.state()?;
    let plan = view
        .leader_plan(&spec.revision)
        .filter(|plan| plan.steps.is_empty())?;
    let (mut group, mut paused) = (None, BTreeSet::new());
    for drift in found
        .iter()
        .filter(|drift| !is_postponed(drift, spec, view))
    {
        let address = drift.address.as_ref()?;
        // Only the next member of a group has the reason. The others wait for their turn.
        let applies = |other: &Address| {
            other == address || (other.group() == address.group() && is_queued(drift, view))
        };
        let awaited = plan
            .blocked
            .iter()
            .filter(|blocked| blocked.address.iter().any(applies))
            .map(|blocked| awaited_pauses(&blocked.reason, address, state, found))
            .find(|members| !members.is_empty())?;
        paused.extend(awaited);
        group.get_or_insert(address.group());
    }
    let message = format!(
        "the update of {} waits while {} is paused",
        group?,
        paused.iter().join(" or ")
    );
    let mut commands = paused
        .iter()
        .map(|member| format!("`{}`", Kitc::ResumeMember(member.into())));
    let help = format!(
        "the revision is committed; the update continues after {}",
        commands.join(" and ")
    );
    Some(not_converged(message).with_help(help))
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
        member.group() == address.group()
            && found.iter().any(|drift| {
                drift.kind == DriftKind::NotReady && drift.address.as_ref() == Some(member)
            })
    };
    let down = Vec::from_iter(paused.clone().filter(is_down));
    match reason {
        Condition::AnotherDisrupted { address } => {
            paused.filter(|member| *member == address).collect()
        }
        Condition::WouldLoseQuorum { .. } => down,
        Condition::Budget { allowed, .. } if down.len() >= *allowed as usize => down,
        _ => Vec::new(),
    }
}
