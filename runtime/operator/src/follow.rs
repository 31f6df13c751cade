//! Progress of a cluster until it is up to date.

mod obstacles;
mod steps;
mod through_provider;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{Address, ClusterState, GroupSpec, Kitc, Spec, Versioned};
use kit_planner::{Drift, DriftKind, drift};
use kit_system::{OperatorError, codes};
use tokio::time::Instant;

use self::obstacles::{check_services_have_nodes, held_by_pause, stopped_for_services};
use crate::driver::launches::SeenTerminations;
use crate::services::health_of_services;
use crate::status::conditions::about_address;
use crate::{ClusterView, Operator, Progress, Result, TargetProgress};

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
        let mut lost_since = None;
        loop {
            let error = match self.reach_unverified(Some(spec)).await {
                Ok(reached) => match reached.cluster_state {
                    Some(state) if restarts && state.value.destroying => {
                        not_converged("the leader has not taken over the restarted cluster yet")
                    }
                    Some(state) => return Ok(state),
                    None => self.not_formed(),
                },
                Err(error) => error,
            };
            progress.waits_for(&error.in_one_line());
            self.recover_if_lost(spec, &mut lost_since, progress).await;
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
    ) -> Result<()> {
        let mut poller = self.poller(time_limit);
        let (mut lost_since, mut refusals) = (None, BTreeMap::new());
        let (mut complete_since, mut has_changed_nodes) = (None, false);
        let mut terminations = SeenTerminations::default();
        let begun = Instant::now();
        let mut election_until = begun + ELECTION_PATIENCE;
        loop {
            let view = self.view(Some(spec)).await;
            let state = view.as_ref().ok().and_then(state_with_next_slots);
            let spec = &state.map_or_else(|| Arc::clone(spec), |state| spec.scaled(&state));
            let waits = match view.map(|view| (seen(spec, &view), view)) {
                Ok((Ok(_), view)) if let Some(error) = stopped_for_services(&view) => {
                    return Err(error);
                }
                Ok((Ok(found), view))
                    if found.iter().all(|drift| is_postponed(drift, spec, &view)) =>
                {
                    check_services_have_nodes(&view)?;
                    let since = *complete_since.get_or_insert_with(Instant::now);
                    let is_early =
                        has_changed_nodes && since.elapsed() < RETURN_PATIENCE && !poller.is_over();
                    let Some(name) = returning_service(&view).filter(|_| is_early) else {
                        show(progress, spec, &[], Some(&view), "");
                        return Ok(());
                    };
                    let text = format!("service {name} to start");
                    show(progress, spec, &[], Some(&view), &text);
                    text
                }
                Ok((Ok(found), view)) => {
                    has_changed_nodes = true;
                    election_until = Instant::now() + ELECTION_PATIENCE;
                    if let Some(error) = held_by_pause(&found, spec, &view) {
                        return Err(error);
                    }
                    self.check_refusals(&view, &mut refusals)?;
                    self.check_launches(view.require_inventory()?, &mut terminations, progress)?;
                    self.check_action_required(self.require_state(&view)?, spec)?;
                    let of_cluster = found.iter().find(|drift| drift.address.is_none());
                    let text = view
                        .leader_listing_error()
                        .or(of_cluster.map(|drift| drift.why.clone()));
                    show(
                        progress,
                        spec,
                        &found,
                        Some(&view),
                        text.as_deref().unwrap_or_default(),
                    );
                    text.unwrap_or(summary(&found))
                }
                Ok((Err(why), view)) => {
                    if let Some(over) = self.if_destroyed(Some(spec)).await {
                        return Err(over);
                    }
                    self.recover_if_lost(spec, &mut lost_since, progress).await;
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
                Err(error) => {
                    progress.waits_for(&error.in_one_line());
                    error.in_one_line()
                }
            };
            // The nodes of a new cluster join within seconds.
            let interval = (begun.elapsed() / 8).clamp(POLL_INTERVAL / 4, POLL_INTERVAL);
            if !poller.rest(interval).await {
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
    let (Some(plan), Some(own)) = (view.leader_plan(&spec.revision), &drift.address) else {
        return false;
    };
    plan.blocked
        .iter()
        .filter(|blocked| blocked.reason.is_postponed())
        .flat_map(|blocked| &blocked.address)
        .any(|address| {
            own == address || (drift.kind == DriftKind::Outdated && own.group() == address.as_str())
        })
}

/// Returns the differences to `spec`, or why they are unknown.
fn seen(spec: &Spec, view: &ClusterView) -> Result<Vec<Drift>> {
    let inventory = view.require_inventory()?;
    if view.via.is_ok() && view.state().is_none() {
        return Err(not_converged(
            "the first manager has not created the cluster yet",
        ));
    }
    let mut found = drift(spec, inventory, Some(view.require_swarm()?), view.state());
    steps::explain_waits(&mut found, view);
    // Nodes that only wait for their turn come last.
    found.sort_by_key(|drift| is_queued(drift, view));
    Ok(found)
}

/// True if an outdated node only waits for its turn.
fn is_queued(drift: &Drift, view: &ClusterView) -> bool {
    drift.kind == DriftKind::Outdated
        && drift
            .address
            .iter()
            .all(|address| view.operation_of(address).is_none())
        && view.state().is_none_or(|state| {
            !state
                .data_moves
                .homes
                .values()
                .any(|home| drift.address.as_ref() == Some(home))
        })
}

/// Returns the resources, members and slots.
pub(crate) fn targets_of(spec: &Spec) -> impl Iterator<Item = Address> {
    let resources = spec
        .resources
        .iter()
        .map(|resource| resource.address.clone());
    resources.chain(spec.groups.values().flat_map(GroupSpec::addresses))
}

/// Shows the state of each target of `spec`, and of machines that it no longer has.
fn show(
    progress: &dyn Progress,
    spec: &Spec,
    found: &[Drift],
    view: Option<&ClusterView>,
    text: &str,
) {
    let found = found.iter().rev();
    let drifts =
        BTreeMap::from_iter(found.filter_map(|drift| Some((drift.address.as_ref()?, drift))));
    let addresses = targets_of(spec).chain(drifts.keys().copied().cloned());
    let targets = addresses.unique().map(|address| {
        let drift = drifts.get(&address);
        TargetProgress {
            is_machine: spec.resource(&address).is_none(),
            step: drift
                .zip(view)
                .and_then(|(drift, view)| steps::step_of(drift, view)),
            waits_for: drift.map(|drift| drift.why.clone()),
            is_queued: drift
                .zip(view)
                .is_some_and(|(drift, view)| is_queued(drift, view)),
            address,
        }
    });
    progress.targets(targets.collect(), text);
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

/// Returns the error of a wait that ends before the cluster is as wanted.
pub(crate) fn not_converged(why: impl Display) -> OperatorError {
    OperatorError::new(codes::NOT_CONVERGED, why)
}

/// Returns the error after `time_limit`. `who` continues without this process.
fn not_up_to_date(time_limit: Duration, waits: &str, who: &str) -> OperatorError {
    let why = format!(
        "the cluster is not up to date after {} s: {waits}",
        time_limit.as_secs()
    );
    not_converged(why).with_help(format!(
        "the {who} continue; `{}` shows the reason",
        Kitc::Status
    ))
}
