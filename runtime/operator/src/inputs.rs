//! Inputs of a cluster's file that Kit stores: secrets and their key.

pub(crate) mod cluster_key;
mod secrets;
