//! Progress of a cluster until it is up to date.

mod obstacles;
mod through_provider;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{Address, ClusterState, Condition, EffectError, Spec, Versioned};
use kit_planner::{Drift, DriftKind, drift};
use kit_system::{OperatorError, codes};
use tokio::time::Instant;

use self::obstacles::{check_services_have_nodes, held_by_pause, stopped_for_services};
use crate::driver::launches::SeenTerminations;
use crate::recovery::automatic::Lost;
use crate::services::health_of_services;
use crate::status::conditions::about_address;
use crate::{ClusterView, Operator, Progress, Result};

/// Interval between checks. Short for a person, and few requests for the provider.
const POLL_INTERVAL: Duration = Duration::from_millis(1000);

/// Time without a leader after which the progress shows the error of each manager. Each update of
/// the leader causes an election.
const ELECTION_PATIENCE: Duration = Duration::from_mins(1);

/// Time for which a complete change waits for a service that has got its node back.
const RETURN_PATIENCE: Duration = Duration::from_secs(45);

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
    ) -> Result<Versioned<ClusterState>> {
        let mut poller = self.poller(time_limit);
        let mut lost = Lost::default();
        loop {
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
            self.recover_if_lost(spec, &mut lost, progress).await;
            if !poller.rest(POLL_INTERVAL).await {
                return Err(error);
            }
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
    ) -> Result<ClusterView> {
        let mut poller = self.poller(time_limit);
        let (mut lost, mut refusals) = (Lost::default(), BTreeMap::new());
        let mut complete_since = None;
        let mut terminations = SeenTerminations::default();
        let mut election_until = Instant::now() + ELECTION_PATIENCE;
        loop {
            let observe = self.view(Some(spec)).await;
            let state = observe.as_ref().ok().and_then(state_with_next_slots);
            let spec = &state.map_or_else(|| Arc::clone(spec), |state| spec.scaled(&state));
            let total = targets_of(spec);
            let waits = match observe {
                Ok(view) => match seen(spec, &view) {
                    Ok(_) if let Some(error) = stopped_for_services(&view) => return Err(error),
                    Ok(found) if found.iter().all(|drift| is_postponed(drift, spec, &view)) => {
                        check_services_have_nodes(&view)?;
                        let since = *complete_since.get_or_insert_with(Instant::now);
                        let is_early =
                            Instant::now() < poller.deadline.min(since + RETURN_PATIENCE);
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
                        let text = view
                            .leader_listing_error()
                            .unwrap_or_else(|| summary(&found));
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

                        self.recover_if_lost(spec, &mut lost, progress).await;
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
            if !poller.rest(POLL_INTERVAL).await {
                return Err(not_up_to_date(time_limit, &waits, "controllers"));
            }
        }
    }
}

/// Returns the cluster state with the slots that the controller is about to choose.
fn state_with_next_slots(view: &ClusterView) -> Option<ClusterState> {
    let mut state = view.state()?.clone();
    if let (Ok(inventory), Ok(swarm)) = (&view.inventory, &view.swarm) {
        kit_planner::choose_slots(&view.specs, inventory, swarm, &mut state);
    }
    Some(state)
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
        let is_known_only_to_leader = matches!(
            blocked.reason,
            Condition::ServiceBudget { .. }
                | Condition::WaitingForTasks { .. }
                | Condition::PinningService { .. }
                | Condition::MovingTasks { .. }
                | Condition::Backoff { .. }
                | Condition::BootFailed { .. }
        );
        if is_known_only_to_leader
            && let Some(drift) = found
                .iter_mut()
                .find(|drift| drift.address == blocked.address)
        {
            drift.why = blocked.reason.message_in(inventory.wording());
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
    let is_wanted = |address: &Address| spec.contains(address) || spec.resource(address).is_some();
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

/// Returns the error after `time_limit`. `who` continues without this process.
fn not_up_to_date(time_limit: Duration, waits: &str, who: &str) -> OperatorError {
    let why = format!(
        "the cluster is not up to date after {} s: {waits}",
        time_limit.as_secs()
    );
    OperatorError::new(codes::NOT_CONVERGED, why).with_help(format!(
        "the {who} continue; `kitc status` shows the reason"
    ))
}
