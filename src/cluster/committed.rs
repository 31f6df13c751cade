//! The committed revision of a cluster, and the values that a change keeps from it: parameters,
//! secrets and answers of data sources.

use std::path::PathBuf;

use clap::Args;
use itertools::Itertools as _;
use kit_compiler::{InputSource, ParameterValue};
use kit_graph::{Graph, Properties, Value};
use kit_model::RevisionId;
use kit_operator::DryRun;
use kit_system::OperatorError;
use serde::Serialize;

use crate::output::printable::printable;
use crate::{Failure, codes};

/// Options for a new revision: the values that it does not keep from the committed one, and its policies.
#[derive(Clone, Default, Args)]
pub(crate) struct RefreshArgs {
    /// Query all data sources again, instead of keeping the answers of the committed revision
    #[arg(long, requires = "file")]
    pub(crate) refresh: bool,

    /// Use the file's default for a parameter, instead of its committed value; may be repeated
    #[arg(long, value_name = "NAME", requires = "file")]
    pub(crate) unset: Vec<String>,

    /// Refuse a revision that breaks the rules in this file, or in the files of this directory; may
    /// be repeated
    #[arg(long = "policy", value_name = "FILE", requires = "file")]
    pub(crate) policies: Vec<PathBuf>,
}

/// A committed revision.
#[derive(Debug)]
pub(crate) struct Committed {
    pub(crate) revision: RevisionId,
    pub(crate) graph: Graph,
}

/// Result of the search for a cluster's committed revision.
#[derive(Debug)]
pub(crate) enum CommittedLookup {
    /// The revision, or the last one that this machine knows.
    Found(Box<Committed>),
    /// The cluster does not exist, or has no revision yet.
    Nothing,
    /// The cluster may have a revision, but does not answer.
    Unreadable(OperatorError),
}

impl Committed {
    pub(crate) fn new(graph: Graph) -> Self {
        let revision = RevisionId::new(graph.hash.as_str());
        Self { revision, graph }
    }

    /// Returns it for another commit, with the parameters that were given for it.
    pub(crate) fn again(self) -> CompiledForCluster {
        let recorded = self.graph.parameters().into_iter().flatten();
        let parameters = recorded.map(|(name, value)| ParameterSource {
            name: name.clone(),
            value: value.clone(),
            from: ValueFrom::Revision(self.revision.clone()),
        });
        CompiledForCluster::new(self.graph.clone(), parameters.collect(), Some(&self))
    }

    /// Returns the name of the revision in diagnostics.
    pub(crate) fn label(&self) -> String {
        format!("revision {}", self.revision.short())
    }
}

/// A compiled file with its inputs, for a change of its cluster.
#[derive(Debug)]
pub(crate) struct CompiledForCluster {
    pub(crate) graph: Graph,
    /// The values of the file's parameters.
    pub(crate) parameters: Vec<ParameterSource>,
    /// The committed revision that values were kept from.
    kept_from: Option<RevisionId>,
    /// True if that revision has secrets, and so the cluster has a key.
    pub(crate) has_committed_secrets: bool,
}

/// A parameter's value and where it comes from.
#[derive(Debug, Serialize)]
pub(crate) struct ParameterSource {
    pub(crate) name: String,
    pub(crate) value: Value,
    pub(crate) from: ValueFrom,
}

/// Source of the value of a parameter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ValueFrom {
    /// A flag, parameter file or environment variable of this command.
    Given,
    /// This committed revision.
    Revision(RevisionId),
    /// The default in the file.
    Default,
}

impl ParameterSource {
    /// Returns the parameter with its source. `committed` is the revision that values were kept
    /// from.
    pub(crate) fn new(parameter: ParameterValue, committed: Option<&Committed>) -> Self {
        let from = match (parameter.source, committed) {
            (None, _) => ValueFrom::Default,
            (Some(InputSource::Revision), Some(committed)) => {
                ValueFrom::Revision(committed.revision.clone())
            }
            (Some(_), _) => ValueFrom::Given,
        };
        Self {
            name: parameter.name,
            value: parameter.value,
            from,
        }
    }
}

impl CompiledForCluster {
    /// Records the given parameters in the graph.
    pub(crate) fn new(
        graph: Graph,
        parameters: Vec<ParameterSource>,
        committed: Option<&Committed>,
    ) -> Self {
        let explicit = parameters
            .iter()
            .filter(|one| one.from != ValueFrom::Default);
        let explicit: Properties = explicit
            .map(|one| (one.name.clone(), one.value.clone()))
            .collect();
        Self {
            graph: graph.with_parameters(explicit),
            parameters,
            kept_from: committed.map(|committed| committed.revision.clone()),
            has_committed_secrets: committed
                .is_some_and(|committed| !committed.graph.fingerprints.is_empty()),
        }
    }

    /// Returns the revision that was committed when the command began, if it is known.
    pub(crate) fn committed_revision(&self) -> Option<&RevisionId> {
        self.kept_from.as_ref()
    }

    /// Returns the files that the revision stores next to the cluster's own.
    pub(crate) fn stored_files(&self) -> Vec<String> {
        let names = self.graph.source_files().into_keys();
        names
            .filter(|name| !name.is_empty())
            .map(|name| name.to_string())
            .collect()
    }

    /// Returns true if this is the committed revision.
    pub(crate) fn is_committed(&self) -> bool {
        self.kept_from
            .as_ref()
            .is_some_and(|committed| committed.as_str() == self.graph.hash)
    }

    /// Fails if the plan has another base than the revision that values were kept from: they would
    /// undo the changes in between.
    pub(crate) fn check_base_revision(&self, planned: &DryRun) -> Result<(), Failure> {
        let is_other = |base: &&RevisionId| {
            self.kept_from.as_ref() != Some(base) && **base != planned.revision
        };
        let Some(base) = planned.base.as_ref().filter(is_other) else {
            return Ok(());
        };
        let why = match self.kept_from {
            Some(_) => format!("revision {} was committed in the meantime", base.short()),
            None => format!(
                "revision {} is committed, but was not available when this command began",
                base.short()
            ),
        };
        Err(Failure::new(kit_system::codes::BASE_MOVED, why)
            .with_help("run the same command again"))
    }

    /// Fails if `--unset` names a parameter that neither the file nor the committed revision has.
    pub(crate) fn check_unset_parameters(
        &self,
        unset: &[String],
        committed: Option<&Committed>,
    ) -> Result<(), Failure> {
        let committed_values = committed.and_then(|committed| committed.graph.parameters());
        let known = |name: &String| {
            self.parameters.iter().any(|one| one.name == *name)
                || committed_values
                    .is_some_and(|committed_values| committed_values.contains_key(name))
        };
        let Some(name) = unset.iter().find(|name| !known(name)) else {
            return Ok(());
        };
        let names = committed_values
            .into_iter()
            .flatten()
            .map(|(name, _)| name)
            .join(", ");
        let help = if names.is_empty() {
            "it has none".to_owned()
        } else {
            format!("it has {names}")
        };
        let why = format!(
            "--unset {}: the committed revision has no such parameter",
            printable(name)
        );
        Err(Failure::wrong_usage(codes::WRONG_USAGE, why).with_help(help))
    }
}
