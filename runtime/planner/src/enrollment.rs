//! The way from a new machine to a node: the decisions of its boot, and its join ticket.

pub(crate) mod boot;
pub(crate) mod first_machines;
pub(crate) mod join;
