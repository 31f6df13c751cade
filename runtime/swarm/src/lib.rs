//! Client of a Docker Swarm: its leader and nodes, and the cluster state with its revisions, which
//! are stored in the Swarm's configs.
//!
//! All requests use a unix socket. Each has a timeout and is sent once. This crate makes no
//! decisions.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() {
//! let engine = kit_swarm::Engine::at("/no/docker.sock");
//! let identity = engine.identity(std::time::Duration::from_secs(1)).await;
//! // Without an answer, a request may still have had an effect. `Refused` proves that it had none.
//! assert!(matches!(identity, Err(kit_swarm::EngineError::Silent(_))));
//! # }
//! ```

mod backup;
mod contents;
mod control;
mod data_services;
mod discovery;
mod endpoints;
mod engine;
mod engine_facts;
pub mod failpoints;
mod identity;
mod images;
mod local_engine;
mod manager;
mod membership;
mod names;
mod on_disk;
mod options;
mod overlap;
mod overlay;
mod probe_container;
mod raft_data;
mod raft_log;
mod registry_logins;
mod running_tasks;
mod service_change;
mod service_stop;
mod store;
mod workload;

pub use backup::{Backup, BackupError, BackupOrigin};
pub use data_services::ServiceDefinition;
pub use discovery::{Discovery, ServiceTables};
pub use endpoints::Endpoints;
pub use engine::{
    DEFAULT_SOCKET, Engine, EngineError, SocketError, docker_client, engine_socket,
    is_no_leader_error,
};
pub use identity::{EngineStorage, Identity};
pub use images::RegistryRefusal;
pub use local_engine::{CommandError, EngineUnit, output_within, run_command};
pub use manager::{ManagerEngine, SwarmError};
pub use membership::{NodeAddresses, SwarmMembership};
pub use names::{ADDRESS_LABEL, GENERATION_LABEL, InvalidUid, UID_LABEL};
pub use on_disk::{NodeOnDisk, data_path_on_disk, node_on_disk};
pub use overlap::{TaskChange, TaskContainer, TaskEvent};
pub use overlay::{DEFAULT_MTU, MTU_OPTION};
pub use raft_log::{RaftError, committed_on_disk};
pub use registry_logins::registry_logins;
pub use running_tasks::RunningTask;
pub use store::MAX_REVISION_BYTES;
