//! A graph in the forms that providers and the Swarm's store need.

use std::sync::Arc;

use kit_graph::Graph;
use kit_model::{Kitc, RevisionId, Spec};
use kit_system::{AnyError, OperatorError, ResultExt as _, codes};

/// A revision ready to be committed.
#[derive(Debug, Clone)]
pub struct Revision {
    pub spec: Arc<Spec>,
    /// The graph's canonical bytes.
    pub bytes: Arc<[u8]>,
}

impl Revision {
    /// Returns the revision of a graph.
    ///
    /// # Errors
    /// If the graph cannot be applied.
    pub fn of(graph: &Graph) -> Result<Self, OperatorError> {
        let spec = Spec::from_graph(graph)
            .context(codes::CANNOT_APPLY, "cannot apply this configuration")?;
        if spec.seed().is_none() {
            return Err(OperatorError::new(
                codes::CANNOT_APPLY,
                "the cluster has no group of managers",
            )
            .with_help(
                "add a group of `swarm.Manager`, or name the one in a component as `leader`",
            ));
        }
        Ok(Self {
            spec: Arc::new(spec),
            bytes: graph.to_canonical_bytes().into(),
        })
    }

    /// Parses the graph.
    ///
    /// # Errors
    /// If the bytes are damaged.
    pub fn graph(&self) -> Result<Graph, OperatorError> {
        Graph::from_bytes(&self.bytes).map_err(|error| damaged(&self.spec.revision, error))
    }

    /// Returns the part of the revision with which a cluster can be created: the managers and all
    /// resources. A commit adds the other groups.
    ///
    /// # Errors
    /// If that part cannot be applied.
    pub fn managers_only(&self) -> Result<Self, OperatorError> {
        let mut graph = self.graph()?;
        graph
            .groups
            .retain(|group| self.spec.leader.as_ref() == Some(&group.name));
        // Outputs may refer to the other groups.
        graph.outputs.clear();
        Self::of(&graph.sealed())
    }
}

/// Returns the error of a stored revision that the Swarm returns in an unusable state.
#[must_use]
pub fn damaged(revision: &RevisionId, source: impl Into<AnyError>) -> OperatorError {
    let what = format!("the stored revision {} is damaged", revision.short());
    OperatorError::caused_by(codes::STATE_UNREADABLE, what, source).with_help(format!(
        "`{}` stores the committed revision again, if you give it the same file and parameters",
        Kitc::Apply
    ))
}
