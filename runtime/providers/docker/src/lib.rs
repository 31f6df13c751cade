//! The `docker` provider: machines as containers of a Docker Engine, with its volumes and networks.
//!
//! Labels identify everything that Kit created. Names serve as locks: they depend on the cluster
//! and the address, and Docker gives each name to one container, volume or network.

mod boot_method;
mod commands;
mod engine;
mod images;
mod machines;
mod names;
mod networks;
mod privileges;
mod provider;
mod seed;
mod volumes;

pub use provider::{DEFINITION, DockerCloud, MACHINE_SOCKET};
pub use seed::{BOOT_DOCUMENT, REVISION, USER_DATA};
