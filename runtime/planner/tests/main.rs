//! Tests of the planner, in one program.

mod cluster;
mod damaged_store;
mod data_moves;
mod forecast;
mod join;
mod layers;
mod model_check;
mod properties;
mod quorum_recovery;
mod restore;
mod scenarios;
mod takeover;
