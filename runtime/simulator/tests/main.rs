//! Tests of the simulator, in one program.

mod autoscaling;
mod clusters;
mod creation;
mod data;
mod data_moves;
mod drawn;
mod large_waves;
mod mutations;
mod regressions;
mod restores;
mod search;
mod services;
mod traffic;
