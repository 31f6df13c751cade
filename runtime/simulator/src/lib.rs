//! Runs the production reconciler in virtual time on the simulated cloud, with faults, and checks
//! the invariants.

mod cluster;
mod fault;
mod history;
mod invariants;
mod random;
mod run;
mod schedule;
mod simulation;
mod stack;

pub use cluster::{MAX_MACHINES, SimulatedCluster, SimulatedClusterError, shape_of};
pub use fault::{
    FAULTS, Fault, FaultError, FaultInfo, FaultKind, MAX_FAULT_TIME, Origin, Shape, Target,
    parse_time,
};
pub use invariants::{INVARIANTS, Invariant, InvariantViolation};
pub use run::{CONVERGENCE_BOUND, Line, Recovery, Run, Simulator, TimelineActor, Totals};
pub use stack::{ServiceOutage, StackService};
