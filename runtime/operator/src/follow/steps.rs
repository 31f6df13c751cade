//! The step of each machine during a change, and what it waits for.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use kit_model::{Address, Availability, Condition, Phase, SwarmService, TaskState, short_duration};
use kit_planner::{Drift, DriftKind};

use crate::ClusterView;
use crate::status::conditions::{MAX_NAMES, list};

/// Returns the step of the open operation of a member or slot.
pub(super) fn step_of(drift: &Drift, view: &ClusterView) -> Option<&'static str> {
    let operation = view.state()?.intent(drift.address.as_ref()?)?;
    Some(match operation.phase {
        Phase::Surge => "preparing",
        Phase::Demote => "demoting",
        Phase::Drain | Phase::Evict => "draining",
        Phase::Reboot | Phase::Rebooted => "rebooting",
        Phase::Terminate => view.wording.choose("terminating", "stopping Docker"),
        Phase::Join if drift.kind == DriftKind::Stabilizing => "checking",
        Phase::Create | Phase::Join => view.wording.choose("starting", "setting up"),
        Phase::Undo => "undoing the drain",
    })
}

/// Replaces each difference with the leader's reason for it. Only the leader has the boot reports of
/// machines, the errors of the provider, and the verdicts of the gate.
pub(super) fn explain_waits(drifts: &mut [Drift], view: &ClusterView) {
    let conditions = view
        .leader_conditions()
        .iter()
        // A stopped update ends the command, so this one is of the revision before.
        .filter(|it| !matches!(it.reason, Condition::UpdateStopped { .. }))
        // The difference of each slot says more.
        .filter(|it| {
            !matches!(it.reason, Condition::CreatingNodes { .. })
                && !it.reason.is_about_autoscaling()
        });
    let reasons: BTreeMap<_, _> = conditions
        .filter_map(|it| Some((it.address.as_ref()?.as_str(), &it.reason)))
        .collect();
    for drift in drifts {
        let Some(address) = &drift.address else {
            continue;
        };
        // A wave has one condition for all its slots.
        let of_group = reasons
            .get(address.group())
            .filter(|_| drift.kind != DriftKind::NotReady);
        drift.why = match reasons.get(address.as_str()).or(of_group) {
            Some(Condition::Draining { left, .. }) => match services_on(address, view) {
                Some(names) => format!("waits for {names}, {} at most", short_duration(*left)),
                None => "waits for its tasks to stop".to_owned(),
            },
            // The leader's last plan may be older than this observation.
            Some(Condition::Joining { .. }) if drift.kind == DriftKind::Stabilizing => continue,
            Some(Condition::WouldLoseQuorum { .. }) => {
                "waits until the other managers are ready".to_owned()
            }
            // Without the advice, which may be the command that is running.
            Some(reason) => reason.finding_in(view.wording).problem,
            None if drift.kind == DriftKind::Outdated && view.operation_of(address).is_some() => {
                "in progress".to_owned()
            }
            None => continue,
        };
    }
}

/// Lists the first few services that have yet to leave a member or slot.
fn services_on(address: &Address, view: &ClusterView) -> Option<String> {
    let swarm = view.swarm.as_ref().ok()?;
    let runs_there = |service: &&SwarmService| {
        let left = swarm
            .nodes_of(address)
            .filter(|node| node.availability != Availability::Active || !service.fits(node));
        let nodes = left.map(|node| Some(&node.id)).collect_vec();
        service.tasks.iter().any(|task| {
            matches!(task.state, TaskState::Running | TaskState::Stopping)
                && nodes.contains(&task.node.as_ref())
        })
    };
    let services = swarm.workload.services().iter().filter(runs_there);
    list(services.map(|service| &service.name), MAX_NAMES)
}
