//! Compiler of `.kit` files: resolves names, checks types, evaluates the file, and returns the
//! graph of a cluster.
//!
//! The compiler does no I/O. The caller loads the texts into [`Sources`] and queries the data
//! sources that [`compile`] returns as lookups. [`check`] needs neither parameters nor data
//! sources.
//!
//! ```
//! let mut sources = kit_compiler::Sources::new();
//! let root = sources.add("cluster.kit", r#"param size: int = "three""#);
//! assert!(kit_compiler::check(&mut sources, root).has_errors());
//! ```

mod any;
mod check;
mod cluster_tests;
mod codes;
mod compile;
mod convert;
mod cycles;
mod data_object;
mod diagnostics;
mod disclosure;
mod error_regions;
mod eval;
mod examples;
mod files;
mod hir;
mod index;
mod input_secrecy;
mod input_values;
mod inputs;
mod lookups;
mod lower;
mod metadata;
mod modules;
mod names;
mod parameter_checks;
mod params_files;
mod places;
mod policies;
mod policy_check;
mod report;
mod resolve;
mod schema;
mod secrecy;
mod secret_names;
mod snapshot;
mod sources;
pub mod stdlib;
mod suggested;
mod types;
mod value;
mod walk;
mod warnings;

pub use cluster_tests::{TestOutcome, TestRun, run_tests};
pub use codes::CODES;
pub use compile::{
    Compiled, Findings, Identity, ParameterValue, Step, analyse, check, check_cluster, check_with,
    compile, failed_rules, identify,
};
pub use files::{FilePath, file_paths, normalized_text};
pub use hir::{SymbolId, SymbolKind, Use};
pub use index::{Completed, Index, Known, Named, Seen, Signature};
pub use inputs::{Answer, InputSource, Inputs, MAX_LOOKUP_ROUNDS, ParamValue};
pub use kit_graph::address_below;
pub use lookups::Lookup;
pub use metadata::{DataSource, QueryStep, data_sources, evaluate_query};
pub use modules::MAX_MODULES;
pub use names::{BUILT_IN_NAMES, BUILT_IN_TYPES};
pub use parameter_checks::{analyse_parameter_file, check_inputs};
pub use places::Places;
pub use policy_check::check_policies;
pub use schema::parameter_schema;
pub use secrecy::PUBLIC_PARAMETERS;
pub use secret_names::source_of_secret;
pub use snapshot::Snapshot;
pub use sources::Sources;
pub use suggested::{Argument, FileCommand};

/// Error code for a file that is used as a cluster file, and has no `cluster` block.
pub const NO_CLUSTER_BLOCK: kit_lang::Code = codes::CLUSTER_COUNT;

/// Code of the error about a parameter that has neither a value nor a default.
pub const MISSING_PARAMETER: kit_lang::Code = codes::PARAM_MISSING;

/// Code of the error about a secret that a file does not declare as one.
pub const NOT_DECLARED_SECRET: kit_lang::Code = codes::NO_SECRET;
