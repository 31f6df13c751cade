//! Processes that run for as long as the machine does. The boot starts each as a unit.

pub(crate) mod data_jobs;
pub(crate) mod ensemble;
pub(crate) mod facts;
mod fencing;
mod images;
mod operator_keys;
pub(crate) mod rebalance;
mod transfers;
