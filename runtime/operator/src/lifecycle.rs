//! Changes of the infrastructure that no controller can make: the creation of a cluster, its
//! declared resources, the replacement of its only manager, and its destruction.

pub(crate) mod bootstrap;
pub(crate) mod destroy;
mod first_manager;
pub(crate) mod kept_volumes;
mod outage;
mod resources;
mod restarts;
mod swarm_options;
mod teardown;
