//! `kitc compile`: prints the resource graph of a file.

use std::path::PathBuf;

use clap::Args;
use kit_compiler::Compiled;

use crate::data_sources::DataSourceResolver;
use crate::input::Input;
use crate::{Console, Exit, Failure};

/// Print the resource graph of a file as JSON
#[derive(Args)]
#[command(after_help = "Examples:
  kitc compile cluster.kit --set size=5
  kitc compile cluster.kit --params production.params.toml -o graph.json
  kitc compile cluster.kit --metadata snapshot.json --pretty

The same input gives the same bytes.

Precedence of parameters, highest first: --secret, --set, environment variables KIT_PARAM_NAME,
--params (later files override earlier ones), defaults in the file.")]
pub(crate) struct Compile {
    #[command(flatten)]
    input: Input,

    /// Write to this file instead of standard output
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,

    /// Indent the JSON
    #[arg(long)]
    pretty: bool,
}

impl Compile {
    /// Compiles the file and writes the graph.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let mut resolver = DataSourceResolver::for_file(&self.input.file);
        let Compiled { graph, .. } = self.input.built(&mut resolver, console)?;
        let bytes = match self.pretty {
            true => graph.to_pretty_string().into_bytes(),
            false => graph.to_canonical_bytes(),
        };
        // The process ends soon; freeing a large graph would only cost time.
        std::mem::forget(graph);
        console.write_output(self.output.as_deref(), &bytes)?;
        Ok(Exit::Success)
    }
}
