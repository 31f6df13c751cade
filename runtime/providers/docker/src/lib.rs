//! The `docker` provider: machines as containers of a Docker Engine, with its volumes and networks.
//!
//! Labels identify everything that Kit created. Names serve as locks: they depend on the cluster
//! and the address, and Docker gives each name to one container, volume or network.

mod addresses;
mod boot_method;
mod commands;
mod engine;
mod engine_proxy;
mod images;
mod labels;
mod listing;
mod machines;
mod names;
mod networks;
mod operator;
mod privileges;
mod provider;
mod records;
mod seed;
mod volumes;

pub use engine_proxy::EngineProxy;
pub use operator::DEFINITION;
pub use provider::{DockerProvider, MACHINE_SOCKET, MachineStatus, PROVIDER};
pub use seed::{BOOT_DOCUMENT, KITC, REVISION, USER_DATA};
