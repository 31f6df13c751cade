//! The agent on each machine of a cluster: it mounts the member's volume, starts Docker, joins the
//! Swarm, and keeps units running.
//!
//! [`boot_machine`] is `kitc boot`. It needs root, and changes the machine that it runs on. Each
//! step can be repeated, so a boot that was interrupted is completed by the next one.
//!
//! ```
//! let directory = tempfile::tempdir()?;
//! let at = |name| directory.path().join(name);
//! let paths = kit_agent::BootPaths {
//!     document: at("boot.json"),
//!     state: at("docker"),
//!     engine_config: at("daemon.json"),
//!     ssh: at("ssh"),
//!     console: at("console"),
//!     units: at("systemd"),
//!     run: at("run"),
//!     socket: at("docker.sock"),
//!     program: at("kitc"),
//! };
//! // A machine that has never booted has no error to report.
//! assert_eq!(kit_agent::last_boot_error(&paths), None);
//! # Ok::<(), std::io::Error>(())
//! ```

pub mod authorized_keys;
mod boot;
#[cfg(test)]
#[path = "../../join/tests/support/certificates.rs"]
mod certificates;
mod daemons;
mod effects;
mod error;
mod probe;
mod traffic;
mod units;

pub use boot::{
    BootPaths, HOST_RECORD, Installation, InstallationError, boot_machine, cluster_key,
    docker_script, keep_host_name, last_boot_error, maintenance_report, manager_state,
    receive_backup, take_backup,
};
pub use daemons::data_jobs::run_data_job;
pub use daemons::ensemble::run_ensemble;
pub use daemons::facts::report_facts;
pub use daemons::rebalance::report_rebalance;
pub use error::BootError;
pub use units::{SUPERVISOR_SOCKET, Supervision, UnitError, engine_of_this_machine, supervise};
