//! Runs the production reconciler in virtual time on the simulated cloud, with faults, and checks
//! the invariants.
//!
//! ```
//! use kit_simulator::{Fault, FaultKind, SimulatedCluster, Simulator};
//!
//! fn survives_the_loss_of_its_leader(graph: kit_graph::Graph) -> bool {
//!     let cluster = SimulatedCluster::new(graph).unwrap();
//!     let simulator = Simulator::new(cluster, kit_model::Policy::default());
//!     let kill = Fault::parse(FaultKind::Kill, "leader@1min").unwrap();
//!     let run = simulator.run(7, &[kill], Default::default(), false);
//!     run.violation.is_none()
//! }
//! ```

#[cfg(test)]
extern crate self as kit_simulator;

mod cluster;
#[cfg(test)]
#[path = "../tests/clusters.rs"]
mod clusters;
mod compose;
mod fault;
mod history;
mod invariants;
mod random;
mod run;
mod schedule;
mod search;
mod simulation;
mod stack;

pub use cluster::{SimulatedCluster, SimulatedClusterError};
pub use compose::{StackError, Stacks, parse_stacks};
pub use fault::{
    FAULTS, Fault, FaultError, FaultInfo, FaultKind, Origin, Shape, Target, TimeError, parse_time,
};
pub use invariants::{INVARIANTS, Invariant, InvariantViolation};
pub use run::{Line, Recovery, Run, Simulator, TimelineActor, Totals};
pub use search::SearchNode;
pub use stack::{DataOutcome, REQUESTS_PER_SECOND, ServiceOutage, StackService};
