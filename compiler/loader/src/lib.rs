//! Module loader.
//!
//! The compiler reads no files: it follows links between the texts in its
//! [`Sources`](kit_compiler::Sources). This crate reads the module for each `use "…"`, directly or
//! indirectly, and creates these links.
//!
//! ```
//! let directory = tempfile::tempdir()?;
//! let path = directory.path().join("cluster.kit");
//! let text = r#"use "./sizes.kit" as sizes"#;
//! std::fs::write(&path, text)?;
//! std::fs::write(directory.path().join("sizes.kit"), "let small = 3")?;
//!
//! let mut sources = kit_compiler::Sources::new();
//! let root = sources.add("cluster.kit", text);
//! // Remote modules come only from their locked copies.
//! let project = kit_loader::Project::of(&path);
//! let mut remotes = kit_loader::Locked::in_files(&project, Some(&path));
//! let findings = kit_loader::load(&mut sources, root, Some(&path), &project, &mut remotes).found;
//! assert!(!findings.has_errors() && sources.is_linked(root, "./sizes.kit"));
//! # Ok::<(), std::io::Error>(())
//! ```

mod codes;
mod disk;
mod display_path;
#[cfg(feature = "fetch")]
mod fetch;
mod files;
mod load;
mod location;
mod lock;
mod locked;
#[cfg(feature = "fetch")]
mod locking;
mod parameter_files;
mod project;
mod remotes;
mod test_files;

pub use codes::CODES;
pub use disk::Disk;
#[cfg(feature = "fetch")]
pub use fetch::{FetchError, Fetcher, Limits, MAX_REDIRECTS};
pub use files::Files;
pub use load::{Loaded, MAX_PROGRAM_BYTES, load};
pub use lock::{LOCK_NAME, Lock, MAX_LOCK_BYTES, NoLock, Pin};
pub use locked::{COPIES_NAME, Locked};
#[cfg(feature = "fetch")]
pub use locking::{Change, Locking, Write};
pub use parameter_files::{
    NoClusterFile, cluster_file_of, environment_of, is_cluster_file, is_named_as_parameters,
    is_parameter_file, may_be_parameter_file,
};
pub use project::Project;
pub use remotes::{Placed, Refusal, Remotes};
pub use test_files::{Joined, tested, tested_file_missing, tests_of};
