//! Scope of `kitc metadata`: the data sources of a file, of a cluster, or of all providers.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use itertools::Itertools as _;
use kit_graph::Value;
use kit_lang::SourceId;

use crate::cluster::ClusterArgs;
use crate::cluster::committed::Committed;
use crate::commands::block_on;
use crate::input::Input;
use crate::input::arguments::InputArgs;
use crate::input::load::{cluster_file, load_program};
use crate::output::findings::Findings;
use crate::output::formats::Format;
use crate::{Console, Failure};

// The options of `ls`, `tree` and `cat`.
#[derive(Args)]
pub(super) struct ScopeArgs {
    /// Use the data sources and the provider of this cluster file or environment file
    #[arg(long, short, conflicts_with_all = ["cluster", "state_dir", "via"])]
    file: Option<PathBuf>,

    #[command(flatten)]
    input_args: InputArgs,

    #[command(flatten)]
    cluster_args: ClusterArgs,

    /// Output format
    #[arg(long, value_enum, default_value_t)]
    pub(super) format: Format,
}

pub(super) enum Scope {
    /// The declarations and the provider of a file.
    File(Box<Input>),
    /// The standard library, with the provider and the answers of a revision. Its stored file is not
    /// compiled, because a revision lacks remote modules.
    Cluster(Box<Committed>),
    /// The standard library alone.
    Library,
}

impl ScopeArgs {
    /// Returns the scope that the options select. Without any, a manager uses its own cluster.
    pub(super) fn open(&self, console: &mut Console) -> Result<Scope, Failure> {
        if let Some(file) = &self.file {
            let input = Input::new(file.clone(), self.input_args.clone());
            return Ok(Scope::File(Box::new(input)));
        }
        self.input_args
            .check_unused()
            .map_err(|failure| failure.with_help("add --file FILE"))?;
        block_on(async {
            if !self.cluster_args.is_given() {
                return Ok(self.of_this_machine(console).await);
            }
            let operator = self.cluster_args.operator().await?;
            Ok(Scope::of(operator.last_known_graph().await?))
        })
    }

    /// Never fails: `aws/instance` must answer on a worker too, and before a Swarm exists.
    async fn of_this_machine(&self, console: &mut Console) -> Scope {
        let Ok(Some(operator)) = self.cluster_args.manager().await else {
            return Scope::Library;
        };
        match operator.last_known_graph().await {
            Ok(graph) => Scope::of(graph),
            Err(error) => {
                let why = error.in_one_line();
                console.warn(&format!("the committed answers are not available: {why}"));
                Scope::Library
            }
        }
    }
}

impl Scope {
    fn of(graph: kit_graph::Graph) -> Self {
        Self::Cluster(Box::new(Committed::new(graph)))
    }

    /// Reads the text that declares the data sources. None after an error, which `findings` has.
    pub(super) fn load(&self, findings: &mut Findings) -> Option<SourceId> {
        if let Self::File(input) = self {
            return load_program(&cluster_file(&input.file), findings);
        }
        let modules = kit_compiler::stdlib::MODULES.iter();
        let text = modules
            .map(|module| format!("use {}", module.path))
            .join("\n");
        Some(findings.sources.add("the standard library", text))
    }

    /// Returns the answers of the committed revision by their keys. It has none of secrets.
    pub(super) fn committed_answers(&self) -> BTreeMap<String, Value> {
        let Self::Cluster(committed) = self else {
            return BTreeMap::new();
        };
        let mut answers = committed.graph.lookups.clone();
        // The table also has the parameters and the moves, under keys without a dot.
        answers.retain(|key, _| key.contains('.'));
        answers
    }
}
