//! `kitc compile`: prints the resource graph of a file.

use std::path::PathBuf;

use clap::Args;
use kit_compiler::Compiled;

use crate::data_sources::DataSourceResolver;
use crate::input::Input;
use crate::input::load::{cluster_file, load_program};
use crate::output::findings::Findings;
use crate::{Console, Exit, Failure};

/// Print the resource graph of a file as JSON
#[derive(Args)]
#[command(after_help = "Examples:
  kitc compile cluster.kit --set size=5
  kitc compile cluster.kit --params production.params.toml -o graph.json
  kitc compile cluster.kit --metadata snapshot.json --pretty
  kitc compile cluster.kit --schema -o parameters.schema.json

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

    /// Print a JSON Schema of the file's parameters instead of the graph; needs no values
    #[arg(long)]
    schema: bool,
}

impl Compile {
    /// Compiles the file and writes the graph.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        if self.schema {
            return self.write_schema(console);
        }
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

    fn write_schema(&self, console: &mut Console) -> Result<Exit, Failure> {
        let mut findings = Findings::default();
        let schema =
            load_program(&cluster_file(&self.input.file), &mut findings).and_then(|root| {
                let schema = kit_compiler::parameter_schema(&mut findings.sources, root);
                schema.map_err(|found| findings.add(found)).ok()
            });
        findings.fail_on_errors(console)?;
        let text = format!("{:#}\n", schema.ok_or(Failure::Reported)?);
        console.write_output(self.output.as_deref(), text.as_bytes())?;
        Ok(Exit::Success)
    }
}
