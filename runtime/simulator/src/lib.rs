//! Runs the production reconciler in virtual time on the simulated cloud, with faults, and checks
//! the invariants.
//!
//! ```
//! use kit_simulator::{Fault, FaultKind, SimulatedCluster, Simulator};
//!
//! let cluster = SimulatedCluster::of_size(3, 1).unwrap();
//! let simulator = Simulator::new(cluster, kit_model::Policy::default());
//! let kill = Fault::parse(FaultKind::named("kill").unwrap(), "leader@1min").unwrap();
//! assert_eq!(simulator.run(7, &[kill], Default::default(), false).violation, None);
//! ```

mod cluster;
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

pub use cluster::{MAX_MACHINES, SimulatedCluster, SimulatedClusterError, shape_of};
pub use compose::{StackError, Stacks, parse_stacks};
pub use fault::{
    FAULTS, Fault, FaultError, FaultInfo, FaultKind, MAX_FAULT_TIME, Origin, Shape, Target,
    parse_time,
};
pub use invariants::{INVARIANTS, Invariant, InvariantViolation};
pub use run::{CONVERGENCE_BOUND, Line, Recovery, Run, Simulator, TimelineActor, Totals};
pub use search::SearchNode;
pub use stack::{DataOutcome, ServiceOutage, StackService};
