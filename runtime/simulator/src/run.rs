//! Runs of a cluster with faults, and their results.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{Address, Level, Policy, Timestamp};

use crate::cluster::SimulatedCluster;
use crate::fault::{Fault, FaultKind, Origin};
use crate::invariants::InvariantViolation;
use crate::schedule::{
    dense_schedule, random_schedule, schedule_of_changes, schedule_of_moves, shrink,
};
use crate::simulation::Simulation;
use crate::stack::ServiceOutage;

/// Seed for the creation of the cluster. All runs that start with a ready cluster share it.
const BOOTSTRAP_SEED: u64 = 0;

/// Maximum time from the last fault until the cluster is healthy. An update of
/// seven managers takes a quarter of an hour, three failed creations take as long, and an operator
/// needs a few minutes.
pub(crate) const CONVERGENCE_BOUND: Duration = Duration::from_hours(1);

/// Runs a cluster with different seeds and faults.
#[derive(Debug, Clone)]
pub struct Simulator {
    /// The cluster when it was ready for the first time, or when its creation broke an invariant.
    ready: Box<Simulation>,
    /// Timeline of its creation.
    timeline: Option<Vec<Line>>,
}

/// Result of a run. Times are milliseconds since the operator started to create the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    /// Seed of all random numbers.
    pub seed: u64,
    pub faults: Vec<Fault>,
    /// The first broken invariant.
    pub violation: Option<InvariantViolation>,
    /// Time when the cluster was ready for the first time.
    pub ready_at: Option<Timestamp>,
    /// End of the run.
    pub ended_at: Timestamp,
    /// First time after the last fault at which the cluster was healthy, if no invariant broke.
    pub converged_at: Timestamp,
    /// End of the last fault.
    pub faults_over_at: Timestamp,
    /// Members with faults.
    pub recoveries: Vec<Recovery>,
    /// Timeline, if requested. It names all invariants that the same event broke.
    pub lines: Vec<Line>,
    pub(crate) moments: Vec<crate::search::Moment>,
    /// Final numbers.
    pub totals: Totals,
    /// Availability of each service of the Swarm.
    pub outages: Vec<ServiceOutage>,
}

/// Numbers at the end of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Totals {
    /// Machines that are not terminated.
    pub machines: usize,
    /// Healthy voters.
    pub voters: usize,
    /// Committed epoch.
    pub epoch: u64,
    /// Machines created during the run.
    pub created: u64,
    /// Number of times that updates stopped because a service did not recover.
    pub stops: u32,
}

/// Recovery of a member from a fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovery {
    pub address: Address,
    /// Time of its first fault.
    pub faulted_at: Timestamp,
    /// Time since it is healthy again.
    pub healthy_at: Option<Timestamp>,
    /// True if it has another machine.
    pub other_machine: bool,
    /// True if it has the same IP address.
    pub same_ip: bool,
    /// True if it has the same volume.
    pub same_volume: bool,
    /// True if it is the same Swarm node.
    pub same_node: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub enum TimelineActor {
    Operator,
    /// The schedule of faults.
    Fault,
    Swarm,
    /// The controller of this member.
    Controller(Address),
    /// A broken invariant.
    Invariant(&'static str),
}

/// Line of a timeline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    pub at: Timestamp,
    /// Actor.
    pub who: TimelineActor,
    /// Kind of the event, such as `fault`, `leader` or `step`.
    pub kind: String,
    /// Severity.
    pub level: Level,
    /// Member, slot or resource.
    pub address: Option<Address>,
    pub what: String,
}

impl Simulator {
    /// Creates the cluster without faults.
    #[must_use]
    pub fn new(cluster: SimulatedCluster, policy: Policy) -> Self {
        let mut ready = Box::new(Simulation::new(Arc::new(cluster), policy, BOOTSTRAP_SEED));
        ready.timeline = Some(Vec::new());
        ready.run_until_ready();
        let timeline = ready.timeline.take();
        Self { ready, timeline }
    }

    #[must_use]
    pub fn cluster(&self) -> &SimulatedCluster {
        &self.ready.cluster
    }

    /// Returns the random schedule of a seed with faults of these kinds.
    #[must_use]
    pub fn schedule(&self, seed: u64, kinds: &BTreeSet<FaultKind>) -> Vec<Fault> {
        random_schedule(seed, self.cluster(), kinds)
    }

    /// Returns a schedule of `seed` with 8 to 14 events of few kinds in a few minutes.
    #[must_use]
    pub fn dense_schedule(&self, seed: u64, kinds: &BTreeSet<FaultKind>) -> Vec<Fault> {
        dense_schedule(seed, self.cluster(), kinds)
    }

    /// Returns a schedule of `seed` with 2 to 5 overlapping changes, and at most three faults.
    #[must_use]
    pub fn schedule_of_changes(&self, seed: u64, kinds: &BTreeSet<FaultKind>) -> Vec<Fault> {
        schedule_of_changes(seed, self.cluster(), kinds)
    }

    /// Returns a schedule of `seed` with moves of data among other changes and faults.
    #[must_use]
    pub fn schedule_of_moves(&self, seed: u64, kinds: &BTreeSet<FaultKind>) -> Vec<Fault> {
        schedule_of_moves(seed, self.cluster(), kinds)
    }

    /// Runs the cluster with `faults` until it is healthy again, and for at least `at_least`.
    #[must_use]
    pub fn run(&self, seed: u64, faults: &[Fault], at_least: Duration, timeline: bool) -> Run {
        let mut simulation;
        if faults.iter().any(|fault| fault.from == Origin::Boot) {
            let Simulation {
                cluster, policy, ..
            } = &*self.ready;
            simulation = Simulation::new(Arc::clone(cluster), policy.clone(), seed);
            simulation.timeline = timeline.then(Vec::new);
            simulation.randomize_cloud(seed);
            simulation.schedule_faults(Origin::Boot, faults);
            simulation.run_until_ready();
        } else {
            simulation = Simulation::clone(&self.ready);
            if timeline {
                simulation.timeline.clone_from(&self.timeline);
            }
            simulation.reseed(seed);
            simulation.randomize_cloud(seed);
        }
        simulation.run_with(faults, at_least);
        simulation.into_run(seed, faults)
    }

    /// Returns the shortest schedule that breaks the same invariant as `run`, which lasted
    /// `at_least`.
    #[must_use]
    pub fn shortest(&self, run: &Run, at_least: Duration) -> Vec<Fault> {
        let Some(violation) = &run.violation else {
            return run.faults.clone();
        };
        shrink(&run.faults, |faults| {
            let again = self.run(run.seed, faults, at_least, false).violation;
            again.is_some_and(|again| again.invariant == violation.invariant)
        })
    }
}
