//! The `docker` provider: machines as containers of a Docker Engine, with its volumes and networks.
//!
//! Labels identify everything that Kit created. Names serve as locks: they depend on the cluster
//! and the address, and Docker gives each name to one container, volume or network.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() {
//! use kit_provider::{Cloud as _, Scope};
//!
//! let cloud = kit_docker::DockerCloud::at("/no/docker.sock".into());
//! // A listing that fails is never an empty one.
//! assert!(cloud.machines(Scope::All).await.is_err());
//! # }
//! ```

mod boot_method;
mod commands;
mod engine;
mod images;
mod machines;
mod metadata;
mod names;
mod networks;
mod privileges;
mod provider;
mod seed;
mod volumes;

pub use provider::{DEFINITION, DockerCloud, MACHINE_SOCKET};
pub use seed::USER_DATA;
