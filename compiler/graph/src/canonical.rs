//! Canonical serialization and content hash.

use std::collections::BTreeMap;

use serde::Serialize;
use sha2::{Digest, Sha256};

use crate::error::GraphError;
use crate::graph::{FORMAT_VERSION, Graph};

/// Maximum size of a graph in bytes, to limit memory use when reading. A graph of 10,000 members
/// with provenance has about 6 MB.
pub const MAX_GRAPH_BYTES: usize = 64 << 20;

/// Returns the SHA-256 digest as `sha256:` and 64 hexadecimal digits.
#[must_use]
pub fn sha256_hex(bytes: &[u8]) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(bytes)))
}

/// A graph without `hash` and `provenance`. The field order must be the same as in [`Graph`].
#[derive(Serialize)]
struct Content<'a> {
    version: u32,
    cluster: &'a crate::Cluster,
    resources: &'a [crate::Resource],
    groups: &'a [crate::Group],
    outputs: &'a crate::Properties,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    lookups: &'a BTreeMap<String, crate::Value>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    fingerprints: &'a BTreeMap<String, String>,
}

fn to_json(value: &impl Serialize) -> Vec<u8> {
    // Cannot fail: values contain no floats, and all map keys are strings.
    serde_json::to_vec(value).unwrap_or_default()
}

impl Graph {
    /// Returns the hash of everything except `hash` and `provenance`.
    #[must_use]
    pub fn content_hash(&self) -> String {
        sha256_hex(&to_json(&self.content()))
    }

    /// Sets [`Graph::hash`] to the content hash.
    #[must_use]
    pub fn sealed(mut self) -> Self {
        self.hash = self.content_hash();
        self
    }

    fn content(&self) -> Content<'_> {
        Content {
            version: self.version,
            cluster: &self.cluster,
            resources: &self.resources,
            groups: &self.groups,
            outputs: &self.outputs,
            lookups: &self.lookups,
            fingerprints: &self.fingerprints,
        }
    }

    /// Returns the canonical serialization: JSON with fixed field order, without whitespace, with a
    /// final newline.
    #[must_use]
    pub fn to_canonical_bytes(&self) -> Vec<u8> {
        let mut bytes = to_json(self);
        bytes.push(b'\n');
        bytes
    }

    /// Returns indented JSON for people.
    #[must_use]
    pub fn to_pretty_string(&self) -> String {
        let mut text = serde_json::to_string_pretty(self).unwrap_or_default();
        text.push('\n');
        text
    }

    /// Parses a graph and checks its version and hash.
    ///
    /// # Errors
    /// If the graph is too large, malformed, has another format version, or its hash is wrong.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, GraphError> {
        #[derive(serde::Deserialize)]
        struct Version {
            version: Option<u64>,
        }
        if bytes.len() > MAX_GRAPH_BYTES {
            return Err(GraphError::TooLarge { bytes: bytes.len() });
        }
        let malformed = |error: serde_json::Error| GraphError::Malformed(error.to_string());
        // Check the version first, because a newer format may have unknown fields.
        let Version { version } = serde_json::from_slice(bytes).map_err(malformed)?;
        match version {
            Some(found) if found != u64::from(FORMAT_VERSION) => {
                return Err(GraphError::UnknownVersion { found });
            }
            Some(_) => {}
            None => return Err(GraphError::Malformed("it has no version".to_owned())),
        }
        let graph: Self = serde_json::from_slice(bytes).map_err(malformed)?;
        let computed = graph.content_hash();
        if graph.hash != computed {
            return Err(GraphError::HashMismatch {
                written: graph.hash,
                computed,
            });
        }
        Ok(graph)
    }
}
