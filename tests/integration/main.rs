//! Tests that run the `kitc` program. They are one test binary, so that they are linked once and
//! wait at the same time.

use std::path::Path;

mod cli;
#[cfg(feature = "aws")]
mod cloudformation;
mod clusters;
mod dependency_rules;
mod docker;
mod docs;
#[cfg(feature = "aws")]
mod ec2;
mod emacs;
mod examples;
mod files;
mod formats;
mod installer;
mod listen;
mod logins;
mod managers;
mod metadata;
mod moves;
mod nvim;
mod pages;
mod plugins;
mod pull_requests;
mod secrets;
mod shell;
mod simulate;
mod team;
mod tools;
mod wrong;

/// The root of the repository.
fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}
