//! Progress of a cluster until it is up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{
    Address, BlockedCondition, ClusterState, Condition, EffectError, MachineState, Spec, Versioned,
};
use kit_planner::{Drift, DriftKind, drift};
use kit_system::{OperatorError, codes};
use tokio::time::{Instant, sleep};

use crate::condition::about_address;
use crate::launches::SeenTerminations;
use crate::lost::Lost;
use crate::swarm_services::health_of_services;
use crate::view::ClusterView;
use crate::{Operator, Progress};

/// Interval between checks. Short for a person, and few requests for the provider.
const POLL_INTERVAL: Duration = Duration::from_millis(1000);

/// Time for which the provider must refuse a machine, for a reason that needs a person, before the
/// command ends. A new IAM policy takes some seconds to work.
const REFUSAL_PATIENCE: Duration = Duration::from_secs(30);

/// Time without a leader after which the progress shows the error of each manager. Each update of
/// the leader causes an election.
const ELECTION_PATIENCE: Duration = Duration::from_mins(1);

/// Time for which a complete change waits for a service that has got its node back.
const RETURN_PATIENCE: Duration = Duration::from_secs(45);

/// Refusals of one machine.
struct Refusals {
    first_seen: Instant,
    /// Time until the leader's next attempt, as last seen. It grows only with another refusal.
    left: Duration,
}

impl Operator {
    /// Waits until a manager returns the cluster state: after the Swarm was initialized, and during
    /// an election. If the cluster `restarts`, also until its leader has ended the destruction.
    ///
    /// # Errors
    /// If none does within `time_limit`.
    pub async fn cluster_state(
        &self,
        spec: &Spec,
        restarts: bool,
        time_limit: Duration,
        progress: &dyn Progress,
    ) -> Result<Versioned<ClusterState>, OperatorError> {
        let deadline = Instant::now() + time_limit;
        let mut lost = Lost::default();
        loop {
            let begun = Instant::now();
            let error = match self.reach_for(Some(spec)).await {
                Ok(reached) => match reached.cluster_state {
                    Some(cluster_state) if restarts && cluster_state.value.destroying => {
                        let why = "the leader has not taken over the restarted cluster yet";
                        OperatorError::new(codes::NOT_CONVERGED, why)
                    }
                    Some(cluster_state) => return Ok(cluster_state),
                    None => self.not_formed(),
                },
                Err(error) => error,
            };
            progress.waits_for(&error.in_one_line());
            if let Err(error) = self.recover_if_lost(spec, &mut lost, progress).await {
                progress.waits_for(&error.in_one_line());
            }
            if Instant::now() >= deadline {
                return Err(error);
            }
            sleep(POLL_INTERVAL.max(self.connection.rest_after(begun.elapsed()))).await;
        }
    }

    /// Waits until the cluster is up to date, except for paused members and updates that wait for a
    /// maintenance window. The controllers do the work, also without this process.
    ///
    /// # Errors
    /// If it takes longer than `time_limit`, needs a person, or another revision is committed.
    pub async fn follow(
        &self,
        spec: &Arc<Spec>,
        time_limit: Duration,
        progress: &dyn Progress,
    ) -> Result<ClusterView, OperatorError> {
        let deadline = Instant::now() + time_limit;
        let (mut lost, mut refusals) = (Lost::default(), BTreeMap::new());
        let mut complete_since = None;
        let mut terminations = SeenTerminations::default();
        let mut election_until = Instant::now() + ELECTION_PATIENCE;
        loop {
            let begun = Instant::now();
            let observe = self.view(Some(spec)).await;
            let state = observe.as_ref().ok().and_then(state_with_next_slots);
            let spec = &state.map_or_else(|| Arc::clone(spec), |state| spec.scaled(&state));
            let total = targets_of(spec);
            let waits = match observe {
                Ok(view) => match seen(spec, &view) {
                    Ok(_) if let Some(error) = stopped_for_services(&view) => return Err(error),
                    Ok(found) if found.iter().all(|drift| is_postponed(drift, spec, &view)) => {
                        check_services_have_nodes(&view)?;
                        let since = *complete_since.get_or_insert(begun);
                        let is_early = Instant::now() < deadline.min(since + RETURN_PATIENCE);
                        let Some(name) = returning_service(&view).filter(|_| is_early) else {
                            progress.waiting(total, total, "done");
                            return Ok(view);
                        };
                        let text = format!("service {name} to start");
                        progress.waiting(total, total, &text);
                        text
                    }
                    Ok(found) if let Some(error) = held_by_pause(&found, spec, &view) => {
                        return Err(error);
                    }
                    Ok(found) => {
                        election_until = Instant::now() + ELECTION_PATIENCE;
                        self.check_refusals(&view, &mut refusals)?;
                        if let Ok(inventory) = &view.inventory {
                            self.check_launches(inventory, &mut terminations, progress)?;
                        }
                        if let Some(why) = view
                            .state()
                            .and_then(|state| self.check_action_required(state))
                        {
                            return Err(why);
                        }
                        let text = view.leader_listing_error();
                        let text = self.translate(&text.unwrap_or_else(|| summary(&found)));
                        progress.waiting(total.saturating_sub(missing(spec, &found)), total, &text);
                        if let Some(state) =
                            view.state().filter(|state| state.revision != spec.revision)
                        {
                            let why = format!(
                                "another revision was committed: {}",
                                state.revision.short()
                            );
                            return Err(OperatorError::new(codes::BASE_MOVED, why));
                        }
                        text
                    }
                    Err(why) => {
                        if let Some(over) = self.if_destroyed(Some(spec)).await {
                            return Err(over);
                        }
                        // After an error, the next check tries again.
                        if let Err(error) = self.recover_if_lost(spec, &mut lost, progress).await {
                            progress.waits_for(&error.in_one_line());
                        }
                        let why = if view.via.is_err()
                            && view.inventory.is_ok()
                            && Instant::now() < election_until
                        {
                            "a Swarm leader to answer; an election takes about 20 s".to_owned()
                        } else {
                            why.to_string()
                        };
                        progress.waits_for(&why);
                        why
                    }
                },
                Err(error) => {
                    progress.waits_for(&error.in_one_line());
                    error.in_one_line()
                }
            };
            if Instant::now() >= deadline {
                return Err(OperatorError::new(
                    codes::NOT_CONVERGED,
                    format!(
                        "the cluster is not up to date after {} s: {waits}",
                        time_limit.as_secs()
                    ),
                )
                .with_help("the controllers continue; `kitc status` shows the reason"));
            }
            sleep(POLL_INTERVAL.max(self.connection.rest_after(begun.elapsed()))).await;
        }
    }

    /// Fails if the provider keeps refusing the leader a machine, and only a person can change
    /// that, as with a quota. One from before this command does not count: the operator may have
    /// raised the quota since.
    fn check_refusals(
        &self,
        view: &ClusterView,
        refusals: &mut BTreeMap<Address, Refusals>,
    ) -> Result<(), OperatorError> {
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
            let Some(remedy) = why
                .split_once(':')
                .and_then(|(code, _)| self.provider().remedy(code))
            else {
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
    fn check_action_required(&self, cluster_state: &ClusterState) -> Option<OperatorError> {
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
                failures.count,
                self.translate(&failures.last)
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
            format!(": {}", self.translate(&stopped.why))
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
fn stopped_for_services(view: &ClusterView) -> Option<OperatorError> {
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

/// Returns the cluster state with the slots that the controller is about to choose.
fn state_with_next_slots(view: &ClusterView) -> Option<ClusterState> {
    let mut state = view.state()?.clone();
    if let (Ok(inventory), Ok(swarm)) = (&view.inventory, &view.swarm) {
        kit_planner::choose_slots(&view.specs, inventory, swarm, &mut state);
    }
    Some(state)
}

fn check_services_have_nodes(view: &ClusterView) -> Result<(), OperatorError> {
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

/// Returns a service that has run before, and whose first task is about to run again.
fn returning_service(view: &ClusterView) -> Option<&str> {
    let services = health_of_services(view.swarm.as_ref().ok()?)?;
    let mut stopped = services
        .iter()
        .filter(|health| health.service.was_placed && health.is_guarded() && health.running == 0);
    let health = stopped.find(|health| health.broken() < health.missing() + health.unplaced)?;
    Some(&health.service.name)
}

/// True if the leader has planned for `spec`, and leaves this difference for later.
fn is_postponed(drift: &Drift, spec: &Spec, view: &ClusterView) -> bool {
    let leader = view.leader_status();
    let is_current = leader.is_some_and(|it| it.status.revision.as_ref() == Some(&spec.revision));
    let is_for = |address: &Address| {
        let own = drift.address.as_ref();
        own.is_some_and(|own| {
            own == address || (drift.kind == DriftKind::Outdated && own.group() == address.as_str())
        })
    };
    is_current
        && view
            .leader_conditions()
            .iter()
            .any(|it| it.reason.is_postponed() && it.address.as_ref().is_some_and(is_for))
}

/// Returns an error if all differences that are not postponed wait for paused members.
fn held_by_pause(found: &[Drift], spec: &Spec, view: &ClusterView) -> Option<OperatorError> {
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

fn seen(spec: &Spec, view: &ClusterView) -> Result<Vec<Drift>, EffectError> {
    let inventory = view
        .inventory
        .as_ref()
        .map_err(|error| EffectError::new(error.clone()))?;
    let cluster_state = view.state().ok_or_else(|| {
        let error = view.via.as_ref().err();
        error.map_or(
            "the first manager has not initialized the Swarm yet".to_owned(),
            OperatorError::in_one_line,
        )
    })?;
    let swarm = view.swarm.as_ref().map_err(Clone::clone)?;
    let mut found = drift(spec, inventory, Some(swarm), Some(cluster_state));
    // Only the leader has the boot reports of machines, the errors of the provider, and the service
    // that an update waits for.
    for blocked in view.leader_conditions() {
        let is_for_service = matches!(
            blocked.reason,
            Condition::ServiceBudget { .. }
                | Condition::WaitingForTasks { .. }
                | Condition::PinningService { .. }
                | Condition::MovingTasks { .. }
        );
        let is_refusal = matches!(&blocked.reason, Condition::Backoff { why, .. } if !why.contains("no effect yet"));
        if (is_for_service || is_refusal || matches!(blocked.reason, Condition::BootFailed { .. }))
            && let Some(drift) = found
                .iter_mut()
                .find(|drift| drift.address == blocked.address)
        {
            drift.why = blocked.reason.to_string();
        }
    }
    // Nodes that only wait for their turn come last.
    found.sort_by_key(|drift| {
        let is_in_progress = |address| cluster_state.intent(address).is_some();
        drift.kind == DriftKind::Outdated && !drift.address.as_ref().is_some_and(is_in_progress)
    });
    Ok(found)
}

/// Returns the number of resources, members and slots.
pub(crate) fn targets_of(spec: &Spec) -> usize {
    spec.resources.len()
        + spec
            .groups
            .values()
            .map(|group| group.count as usize)
            .sum::<usize>()
}

/// Returns the number of resources, members and slots that are not ready or outdated.
fn missing(spec: &Spec, found: &[Drift]) -> usize {
    let is_wanted = |address: &Address| {
        spec.contains(address)
            || spec
                .resources
                .iter()
                .any(|resource| resource.address == *address)
    };
    let counts = |drift: &&Drift| {
        drift.kind != DriftKind::Stabilizing && drift.address.as_ref().is_some_and(is_wanted)
    };
    found.iter().filter(counts).count()
}

/// The first few differences, and the number of the others.
fn summary(found: &[Drift]) -> String {
    const SHOWN: usize = 3;
    let text = |drift: &Drift| about_address(drift.address.as_ref(), &drift.why);
    let mut texts: Vec<String> = found.iter().take(SHOWN).map(text).collect();
    if found.len() > SHOWN {
        texts.push(format!("and {} more", found.len() - SHOWN));
    }
    texts.join("; ")
}
