//! Provider for hosts that Kit did not create, and reaches over SSH (`std/ssh`).
//!
//! The planner's terms map to a host like this. [`kit_model::Wording`] selects them in messages.
//!
//! | planner | host |
//! | --- | --- |
//! | volume | Docker's data directory |
//! | create machine | write a boot document and run `kitc boot`; a node of the Swarm is adopted without a restart |
//! | terminate machine | stop Docker and Kit; all data stays |
//! | reboot machine | `systemctl reboot`, or the power command if the host does not answer |
//!
//! | file | content |
//! | --- | --- |
//! | `inspect.rs`, `preflight.rs`, `requirements.rs` | state of a host before Kit is on it, and whether it can join |
//! | `enroll.rs` | the operator installs Kit on hosts, and removes it |
//! | `evict.rs` | the operator removes a host that was stolen |
//! | `host_list.rs` | hosts of a cluster with their public keys |
//! | `protocol.rs`, `connection.rs` | requests to a host, over `ssh` |
//! | `agent.rs`, `authorized_keys.rs` | `kitc host`, which executes them |
//! | `shared_reports.rs` | the reports of all hosts, through one manager |
//! | `provider.rs`, `operator.rs` | access of controllers and of operators |
//!
//! ```
//! // No API lists the hosts, so they come from the cluster's file.
//! assert_eq!(kit_ssh::DEFINITION.kind(), "ssh.Provider");
//! assert!(kit_ssh::DEFINITION.hosts.is_some());
//! ```

mod agent;
mod authorized_keys;
mod connection;
mod docker_offers;
mod enroll;
mod error;
mod evict;
mod host_list;
mod inspect;
mod network;
mod new_address;
mod operator;
mod preflight;
mod protocol;
mod provider;
mod requirements;
mod restore;
mod shared_reports;

pub use agent::serve_host;
pub use inspect::{FoundNode, FoundSwarm, inspect_swarm};
pub use operator::{DEFINITION, find_cluster, release_hosts};
