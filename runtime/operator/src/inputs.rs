//! Inputs of a cluster's file that Kit stores: secrets, their key, and the values of `meta.vars`.

pub(crate) mod cluster_key;
mod secrets;
pub(crate) mod vars;
