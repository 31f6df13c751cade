//! The controller on each manager: it passes observations to the planner's reconciler, and executes
//! the effects. It decides nothing.
//!
//! A [`Controller`] needs a [`Context`] with the provider, the Swarm and the store. On a real
//! manager, a [`JoinService`] runs with it. Its files are in a [`StateDirectory`], whose lock
//! allows one controller of a member on a machine:
//!
//! ```
//! let directory = tempfile::tempdir()?;
//! let state = kit_controller::StateDirectory::open(directory.path())?;
//! let first = state.lock()?;
//! assert!(first.is_some() && state.lock()?.is_none());
//! # Ok::<(), std::io::Error>(())
//! ```

#[cfg(test)]
#[path = "../../join/tests/support/certificates.rs"]
mod certificates;
mod controller;
mod hook;
mod join_service;
#[cfg(test)]
#[path = "../tests/support/memory_store.rs"]
mod memory_store;
mod monitor;
mod paced_listing;
mod request_log;
mod revision;
mod revision_cache;
mod state_directory;
mod status_file;
mod this_machine;
mod traffic_board;
mod witness_board;

pub use controller::{Context, Controller, ControllerExit, IfRunning};
pub use hook::Hooks;
pub use join_service::JoinService;
pub use monitor::{Monitor, PublishedMonitor};
pub use paced_listing::{PacedListing, SwarmFingerprint};
pub use request_log::{describe_failure, logged};
pub use revision::{RevisionError, spec_of};
pub use revision_cache::RevisionCache;
pub use state_directory::{CACHED_STATE, StateDirectory};
pub use status_file::{
    MEMORY, PublishedState, PublishedStatus, STATUS, STATUS_AT_LEAST_EVERY, status_in,
};
pub use this_machine::ThisMachine;
