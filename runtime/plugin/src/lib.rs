//! Providers that are programs in any language. `docs/contributing/plugin-protocol.md` describes
//! the protocol.
//!
//! A [`Plugin`] is one more [`kit_provider::Cloud`], so [`kit_provider::CloudProvider`] gives it the
//! lease check, names, labels and the steps of a creation. This crate runs the program, and checks
//! its answers. It does not ask for the operator's consent: the caller must.
//!
//! ```
//! let directory = tempfile::tempdir()?;
//! let program = kit_plugin::Program::new("#!/bin/sh\n", directory.path());
//! assert_eq!(&program.sha256()[..12], "a8076d3d28d2");
//! # Ok::<(), std::io::Error>(())
//! ```

mod client;
mod cloud;
pub mod conformance;
mod exec;
mod listing;
mod program;
pub mod protocol;

pub use client::{Caller, Plugin, UNSUPPORTED};
pub use listing::claim_name;
pub use program::Program;
