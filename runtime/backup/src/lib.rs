//! Backups and restores of the data on one machine, with restic.
//!
//! [`Member::run`] runs a [`Job`] as root. restic exits with 0 for many copies that are useless, so
//! only a [`StoredBackup`] counts, and never `latest`.
//!
//! ```
//! use kit_backup::{Choice, choose};
//!
//! let error = choose(&[], "shop_db", &Choice::Latest).unwrap_err();
//! assert_eq!(error.to_string(), "the repository has no such backup of shop_db");
//! ```

mod back_up;
mod catalog;
mod databases;
mod error;
mod job;
mod journal;
mod labels;
mod ledger;
mod places;
mod restic;
mod restore;
mod sandbox;
mod staging;
mod stop;
mod store;
pub mod transfer;

pub use catalog::{Choice, SWARM, StoredBackup, choose};
pub use error::Error;
pub use job::{Cluster, Job, Member, Message, Outcome};
pub use ledger::Directories;
pub use restore::fetch_swarm;

type Result<T, E = Error> = std::result::Result<T, E>;

/// Receiver of the current step of a job, such as `copying shop_db: 1.2GiB of 2.0GiB`.
pub type Progress<'a> = &'a dyn Fn(String);

fn now() -> kit_model::Timestamp {
    kit_system::clock::Clock::now(&kit_system::clock::SystemClock).wall
}

/// Returns a walk of a service's data. By default, walkdir 3 keeps each level of directories open,
/// and a service decides how many there are.
fn walk(path: &std::path::Path) -> walkdir::WalkDir {
    walkdir::WalkDir::new(path).max_open(32)
}

/// Runs work on the disk in a thread, so that a stop is still renewed.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(std::io::Error::from)?
}
