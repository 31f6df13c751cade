//! Changes that the revision and the operators ask for. A proposal chooses members and their
//! order; the gate decides, and the life cycle does the work.

pub(crate) mod autoscale;
pub(crate) mod consents;
pub(crate) mod disks;
pub(crate) mod drains;
pub(crate) mod ensemble;
pub(crate) mod groups;
pub(crate) mod hook;
pub(crate) mod maintenance;
pub(crate) mod records;
pub(crate) mod removal;
pub(crate) mod snapshots;
pub(crate) mod successors;
