//! Runs of a cluster with faults, and their results.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{Address, Level, MachineId, Policy, Timestamp};

use crate::cluster::SimulatedCluster;
use crate::fault::{Fault, FaultKind, Origin};
use crate::invariants::InvariantViolation;
use crate::schedule::{dense_schedule, random_schedule, shrink};
use crate::simulation::Simulation;
use crate::stack::ServiceOutage;

/// Seed for the creation of the cluster. All runs that start with a ready cluster share it.
const BOOTSTRAP_SEED: u64 = 0;

/// Maximum time from the last fault until the cluster is healthy. An update of
/// seven managers takes a quarter of an hour, three failed creations take as long, and an operator
/// needs a few minutes.
pub const CONVERGENCE_BOUND: Duration = Duration::from_hours(1);

/// Maximum number of lines in a timeline.
const MAX_LINES: usize = 10_000;

/// Runs a cluster with different seeds and faults.
#[derive(Debug, Clone)]
pub struct Simulator {
    cluster: Arc<SimulatedCluster>,
    policy: Policy,
    /// The cluster when it was ready for the first time.
    ready: Box<Simulation>,
    /// Timeline of its creation.
    lines: Vec<Line>,
    /// Invariant that broke during its creation.
    violation: Option<InvariantViolation>,
}

/// Result of a run. Times are milliseconds since the operator started to create the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    /// Seed of all random numbers.
    pub seed: u64,
    pub faults: Vec<Fault>,
    /// The first broken invariant.
    pub violation: Option<InvariantViolation>,
    /// Other invariants that the same event broke.
    pub also_broken: Vec<InvariantViolation>,
    /// Time when the cluster was ready for the first time.
    pub ready_at: Option<Timestamp>,
    /// End of the run.
    pub ended_at: Timestamp,
    /// End of the last fault.
    pub faults_over_at: Timestamp,
    /// Members with faults.
    pub recoveries: Vec<Recovery>,
    /// Timeline, if requested.
    pub lines: Vec<Line>,
    /// Number of simulated events.
    pub steps: u64,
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
    pub machine: Option<MachineId>,
    /// True if it has the same IP address.
    pub same_ip: bool,
    /// True if it has the same volume.
    pub same_volume: bool,
    /// True if it is the same Swarm node.
    pub same_node: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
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

/// Lines of a run, or nothing if they are not requested.
#[derive(Debug, Clone, Default)]
pub(crate) struct Timeline(Option<Vec<Line>>);

impl Simulator {
    /// Creates the cluster without faults.
    #[must_use]
    pub fn new(cluster: SimulatedCluster, policy: Policy) -> Self {
        let cluster = Arc::new(cluster);
        let mut ready = Simulation::new(
            Arc::clone(&cluster),
            policy.clone(),
            BOOTSTRAP_SEED,
            Timeline::new(true),
        );
        ready.run_until_converged();
        ready.deploy_stack();
        let violation = ready.violation.take();
        if violation.is_none() {
            ready.note_ready();
        }
        let lines = std::mem::take(&mut ready.timeline).into_lines();
        Self {
            cluster,
            policy,
            ready: Box::new(ready),
            lines,
            violation,
        }
    }

    #[must_use]
    pub fn cluster(&self) -> &SimulatedCluster {
        &self.cluster
    }

    /// Returns the invariant that broke without faults.
    #[must_use]
    pub const fn violation(&self) -> Option<&InvariantViolation> {
        self.violation.as_ref()
    }

    /// Returns the random schedule of a seed with faults of these kinds.
    #[must_use]
    pub fn schedule(&self, seed: u64, kinds: &BTreeSet<FaultKind>) -> Vec<Fault> {
        random_schedule(seed, &self.cluster, kinds)
    }

    /// Returns a schedule of `seed` with 8 to 14 events of few kinds in a few minutes.
    #[must_use]
    pub fn dense_schedule(&self, seed: u64, kinds: &BTreeSet<FaultKind>) -> Vec<Fault> {
        dense_schedule(seed, &self.cluster, kinds)
    }

    /// Runs the cluster with `faults` until it is healthy again, and for at least `at_least`.
    #[must_use]
    pub fn run(&self, seed: u64, faults: &[Fault], at_least: Duration, timeline: bool) -> Run {
        let mut lines = Vec::new();
        let mut simulation;
        if faults.iter().any(|fault| fault.from == Origin::Boot) {
            let timeline = Timeline::new(timeline);
            simulation = Simulation::new(
                Arc::clone(&self.cluster),
                self.policy.clone(),
                seed,
                timeline,
            );
            simulation.randomize_cloud(seed);
            simulation.schedule_faults(Origin::Boot, faults);
            simulation.run_until_converged();
            simulation.deploy_stack();
            if simulation.violation.is_none() {
                simulation.note_ready();
            }
        } else {
            simulation = Simulation::clone(&self.ready);
            simulation.violation.clone_from(&self.violation);
            if timeline {
                lines.clone_from(&self.lines);
                simulation.timeline = Timeline::new(true);
            }
            simulation.reseed(seed);
            simulation.randomize_cloud(seed);
        }
        if simulation.violation.is_none() {
            simulation.schedule_faults(Origin::Ready, faults);
            simulation.continue_until(simulation.at + at_least);
            simulation.run_until_converged();
        }
        let mut run = simulation.into_run(seed, faults);
        lines.append(&mut run.lines);
        run.lines = lines;
        run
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

impl Timeline {
    pub(crate) fn new(is_requested: bool) -> Self {
        Self(is_requested.then(Vec::new))
    }

    pub(crate) fn add(
        &mut self,
        at: Timestamp,
        who: TimelineActor,
        kind: &str,
        level: Level,
        address: Option<&Address>,
        what: impl FnOnce() -> String,
    ) {
        if let Some(lines) = self.0.as_mut().filter(|lines| lines.len() < MAX_LINES) {
            lines.push(Line {
                at,
                who,
                kind: kind.to_owned(),
                level,
                address: address.cloned(),
                what: what(),
            });
        }
    }

    pub(crate) fn into_lines(self) -> Vec<Line> {
        self.0.unwrap_or_default()
    }
}

impl std::fmt::Display for TimelineActor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Operator => f.pad("operator"),
            Self::Fault => f.pad("fault"),
            Self::Swarm => f.pad("swarm"),
            Self::Controller(member) => f.pad(member.as_str()),
            Self::Invariant(name) => f.pad(name),
        }
    }
}
