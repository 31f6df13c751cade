//! Errors when reading a graph.

/// Reason why bytes are not a valid graph.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum GraphError {
    /// Longer than [`crate::MAX_GRAPH_BYTES`].
    #[error(
        "graph too large: {bytes} bytes, the limit is {}",
        crate::MAX_GRAPH_BYTES
    )]
    TooLarge {
        /// Length in bytes.
        bytes: usize,
    },
    /// Invalid JSON or wrong structure, with the reason.
    #[error("invalid graph: {0}")]
    Malformed(String),
    /// Unsupported format version.
    #[error(
        "unsupported graph format version {found}; this kitc supports version {}",
        crate::FORMAT_VERSION
    )]
    UnknownVersion {
        /// The version found.
        found: u64,
    },
    /// The hash does not match the content.
    #[error("wrong graph hash: found {written}, expected {computed}")]
    HashMismatch {
        /// Hash in the graph.
        written: String,
        /// Hash of the content.
        computed: String,
    },
}
