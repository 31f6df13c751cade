//! Errors when reading a graph.

use std::fmt;

/// Reason why bytes are not a valid graph.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GraphError {
    /// Longer than [`crate::MAX_GRAPH_BYTES`].
    TooLarge {
        /// Length in bytes.
        bytes: usize,
    },
    /// Invalid JSON or wrong structure, with the reason.
    Malformed(String),
    /// Unsupported format version.
    UnknownVersion {
        /// The version found.
        found: u64,
    },
    /// The hash does not match the content.
    HashMismatch {
        /// Hash in the graph.
        written: String,
        /// Hash of the content.
        computed: String,
    },
}

impl fmt::Display for GraphError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLarge { bytes } => {
                write!(
                    f,
                    "graph too large: {bytes} bytes, the limit is {}",
                    crate::MAX_GRAPH_BYTES
                )
            }
            Self::Malformed(why) => write!(f, "invalid graph: {why}"),
            Self::UnknownVersion { found } => {
                write!(
                    f,
                    "unsupported graph format version {found}; this kitc supports version {}",
                    crate::FORMAT_VERSION
                )
            }
            Self::HashMismatch { written, computed } => {
                write!(f, "wrong graph hash: found {written}, expected {computed}")
            }
        }
    }
}

impl std::error::Error for GraphError {}
