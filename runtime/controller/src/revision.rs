//! The specification in a stored revision.

use kit_graph::{Graph, GraphError};
use kit_model::{RevisionId, Spec, SpecError, StoreError};
use thiserror::Error;

/// Reason why the specification of a revision cannot be read.
#[derive(Debug, Error)]
pub enum RevisionError {
    /// The store does not return the revision.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Its bytes are not a graph.
    #[error(transparent)]
    Graph(#[from] GraphError),
    /// The revision has a graph with this other hash.
    #[error("expected graph {0}, found {1}")]
    OtherGraph(RevisionId, String),
    /// The graph does not describe a cluster.
    #[error(transparent)]
    Spec(#[from] SpecError),
}

/// Returns the specification in `bytes`.
///
/// # Errors
/// If they are not the graph of `revision`, or that graph does not describe a cluster.
pub fn spec_of(bytes: &[u8], revision: &RevisionId) -> Result<Spec, RevisionError> {
    let graph = Graph::from_bytes(bytes)?;
    if graph.hash != revision.as_str() {
        return Err(RevisionError::OtherGraph(revision.clone(), graph.hash));
    }
    Ok(Spec::from_graph(&graph)?)
}
