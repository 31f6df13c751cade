//! The graph format: output of the compiler, input of the runtime.
//!
//! A [`Graph`] is pure data: literals, references to runtime fields, concatenations, names of
//! secrets, and scripts. The runtime needs no evaluator. The same input gives the same bytes on
//! every machine.
//!
//! ```
//! // Each graph comes from `kitc compile`. Other bytes give an error, never a part of a graph.
//! assert!(kit_graph::Graph::from_bytes(b"{}").is_err());
//! // Sizes and durations are stored as text.
//! assert_eq!(kit_graph::parse_bytes("20GiB"), Ok(20 << 30));
//! ```

mod binding;
mod canonical;
mod error;
mod explain;
mod fingerprint;
mod graph;
mod moves;
mod quantity;
mod script;
mod secret;
mod value;

/// JSON Schema of the graph format.
pub const SCHEMA: &str = include_str!("../graph.schema.json");

pub use binding::{Binding, BindingError};
pub use canonical::{MAX_GRAPH_BYTES, sha256_hex};
pub use error::GraphError;
pub use explain::Explained;
pub use fingerprint::{ClusterKey, KEY_BYTES, secrets_in};
pub use graph::{
    Cluster, FORMAT_VERSION, Graph, Group, Instance, Member, Origin, OriginKind, PLUGIN,
    Population, Resource,
};
pub use moves::{Moves, address_below, address_prefixes};
pub use quantity::{
    QuantityError, format_bytes, format_duration, parse_bytes, parse_duration, parse_percent,
};
pub use script::{
    MAX_SCRIPT_BYTES, Rendered, Script, ScriptError, Shell, check_script, shell_of, why_no_variable,
};
pub use secret::{InvalidSecrets, SecretText, Secrets};
pub use value::{Properties, Value};
