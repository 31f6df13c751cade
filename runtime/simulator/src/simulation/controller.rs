//! A `kitc` controller on a manager: its process, its clocks, and its files.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kit_model::{
    Address, BootId, BootInstant, Call, ClusterState, ControllerIdentity, Effect, EnsembleReport,
    Event, Inventory, MachineId, Now, RevisionId, SwarmView, Timestamp, Versioned, millis,
};
use kit_planner::{Reconciler, Specs, identify_nodes, identify_observed, plan};

use super::idle::Polling;
use crate::fault::FaultKind;
use crate::history::{History, View};

/// Wall clock at the start of a run: 2026-01-01.
const WALL_START: Timestamp = Timestamp::from_millis(1_767_225_600_000);

/// Boot clock when kitc starts first.
const BOOT_START: BootInstant = BootInstant::from_millis(5_000);

/// Clocks of one machine.
#[derive(Debug, Clone, Copy)]
pub(super) struct Clocks {
    /// Time of the boot.
    pub(super) booted_at: Timestamp,
    /// Error of the boot clock's speed, in millionths.
    pub(super) drift_ppm: i64,
    /// Error of the wall clock.
    pub(super) wall_skew_ms: i64,
}

impl Clocks {
    pub(super) fn now(&self, at: Timestamp) -> Now {
        let elapsed = millis(at - self.booted_at);
        let drift = i64::try_from(elapsed).unwrap_or(0) * self.drift_ppm / 1_000_000;
        Now {
            boot: BOOT_START + Duration::from_millis(elapsed.saturating_add_signed(drift)),
            wall: (WALL_START + at.since_epoch()).with_skew(self.wall_skew_ms),
        }
    }

    /// Returns the virtual time when the boot clock shows `boot`, but not before `at`.
    pub(super) fn when(&self, boot: BootInstant, at: Timestamp) -> Timestamp {
        let elapsed = i64::try_from(millis(boot - BOOT_START)).unwrap_or(i64::MAX / 2_000_000);
        let virtual_ms = i128::from(elapsed) * 1_000_000 / i128::from(1_000_000 + self.drift_ppm);
        let virtual_ms = u64::try_from(virtual_ms).unwrap_or(u64::MAX / 4);
        let mut when = self.booted_at + Duration::from_millis(virtual_ms);
        // An earlier wake-up because of rounding would repeat forever.
        while self.now(when).boot < boot {
            when += Duration::from_millis(1);
        }
        when.max(at)
    }
}

/// Fault that starts with the next write or request of a controller, and its duration.
pub(super) type PendingFault = (FaultKind, Duration);

/// Controller of a manager after the boot of its machine.
#[derive(Debug, Clone)]
pub(super) struct Controller {
    pub(super) machine: MachineId,
    /// Number of the machine's boot.
    pub(super) boot: u32,
    pub(super) boot_id: BootId,
    pub(super) clocks: Clocks,
    /// Number of the current process. Answers to earlier ones are dropped.
    pub(super) process: u64,
    /// None until the supervisor has started it.
    pub(super) running: Option<Running>,
    pub(super) frozen_until: Timestamp,
    pub(super) pending_faults: Vec<PendingFault>,
}

/// Nodes of one observation. They are identified only on demand, because most observations lead to
/// no request.
#[derive(Debug, Clone)]
pub(super) struct ListedNodes {
    pub(super) inventory: Arc<Inventory>,
    pub(super) swarm: Arc<SwarmView>,
    pub(super) ensembles: BTreeMap<Address, EnsembleReport>,
    pub(super) identified: OnceLock<Arc<SwarmView>>,
}

/// State of a process.
#[derive(Debug, Clone)]
pub(super) struct Running {
    pub(super) reconciler: Reconciler,
    /// Last observation without its nodes. [`Self::view`] returns all of it.
    pub(super) listings: View,
    pub(super) nodes: Option<ListedNodes>,
    /// Requests that are not sent yet.
    pub(super) calls: VecDeque<Call>,
    /// Number of requests without an answer.
    pub(super) in_flight: usize,
    pub(super) polling: Polling,
    /// True if the last observation asked for the tasks of services.
    pub(super) reads_tasks: bool,
}

impl Running {
    pub(super) fn new(reconciler: Reconciler) -> Self {
        Self {
            reconciler,
            listings: View::default(),
            calls: VecDeque::new(),
            in_flight: 0,
            nodes: None,
            polling: Polling::default(),
            reads_tasks: false,
        }
    }

    /// Returns the last observation, for the invariants.
    pub(super) fn view(&self) -> View {
        let swarm = self.nodes.as_ref().map(|nodes| {
            let identify = || {
                Arc::new(SwarmView {
                    ensembles: nodes.ensembles.clone(),
                    ..identify_nodes(&nodes.swarm, &nodes.inventory)
                })
            };
            Arc::clone(nodes.identified.get_or_init(identify))
        });
        View {
            swarm,
            ..self.listings.clone()
        }
    }
}

impl Controller {
    /// Removes and returns the first matching pending fault.
    pub(super) fn take_fault(
        &mut self,
        matches: impl Fn(FaultKind) -> bool,
    ) -> Option<PendingFault> {
        let index = self
            .pending_faults
            .iter()
            .position(|(kind, _)| matches(*kind))?;
        Some(self.pending_faults.remove(index))
    }
}

/// Files of a controller on the member's state volume.
#[derive(Debug, Clone, Default)]
pub(super) struct StateVolume {
    pub(super) revisions: BTreeSet<RevisionId>,
    pub(super) state: Option<Versioned<Arc<ClusterState>>>,
}

/// Handles an event again and calls `plan` for the same observation. Returns the difference, if any
/// (I14).
pub(super) fn check_determinism(
    mut former: Reconciler,
    event: Event,
    decided: &Reconciler,
    effects: &[Effect],
    history: &History,
    now: Now,
) -> Option<String> {
    let again = former.handle(event.clone(), now);
    if again != effects {
        return Some(
            "the same controller decided differently after the same observation".to_owned(),
        );
    }
    let Event::Observed(_, seen) = event else {
        return None;
    };
    let commits = effects
        .iter()
        .any(|effect| matches!(effect, Effect::CommitState { .. }));
    let (true, Some(Ok(inventory)), Some(Ok(swarm)), Ok(Some(state)), Some(reconcile_state)) = (
        commits,
        &seen.inventory,
        &seen.swarm,
        &seen.cluster_state,
        decided.reconcile_state(),
    ) else {
        return None;
    };
    let status = decided.status();
    let specs: Specs = history.specs.values().cloned().collect();
    let me = ControllerIdentity {
        member: status.member.clone(),
        boot_id: "".into(),
        uid: Some(state.value.uid.clone()),
    };
    let swarm = identify_observed(&seen, swarm, inventory, &me.member);
    let state = ClusterState {
        epoch: state.value.epoch.max(decided.tried_epoch()),
        ..ClusterState::clone(&state.value)
    };
    let planned = plan(
        &specs,
        inventory,
        &swarm,
        &state,
        reconcile_state,
        &history.policy,
        &me,
        now,
    );
    let steps = planned.steps.iter().map(|step| {
        (
            step.address.clone(),
            step.action.verb().to_owned(),
            step.why.clone(),
        )
    });
    let steps: Vec<_> = steps.collect();
    (steps != status.steps).then(|| {
        format!(
            "plan returned {steps:?}, but the controller sent {:?}",
            status.steps
        )
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kit_model::Timestamp;

    use super::Clocks;

    #[test]
    fn wake_up_is_never_early() {
        for drift_ppm in [-20_000, -1, 0, 1, 20_000] {
            let clocks = Clocks {
                booted_at: Timestamp::from_millis(123_456),
                drift_ppm,
                wall_skew_ms: 0,
            };
            for at in [123_456, 200_000, 5_000_000, 80_000_000].map(Timestamp::from_millis) {
                let now = clocks.now(at);
                let when = clocks.when(now.boot + Duration::from_millis(1_500), at);
                assert!(clocks.now(when).boot >= now.boot + Duration::from_millis(1_500));
                assert!(
                    when <= at + Duration::from_millis(1_600),
                    "{drift_ppm} {at:?} {when:?}"
                );
            }
        }
    }
}
