//! Kit's model of Docker's scheduler: where tasks can run, what they need, and where their data is.

pub(crate) mod budget;
pub(crate) mod data;
pub(crate) mod data_moves;
pub(crate) mod images;
pub(crate) mod packing;
pub(crate) mod placement;
pub(crate) mod volumes;
pub(crate) mod wave;
