//! Tests of the simulator, in one program.

mod clusters;
mod mutations;
mod regressions;
mod search;
mod services;
