//! `kitc metadata snapshot`: writes the answers of data sources.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use kit_compiler::Snapshot;

use crate::input::Input;
use crate::output::timestamp::now_rfc3339;
use crate::{Console, Exit, Failure};

/// Write a snapshot of the data sources
#[derive(Args)]
#[command(after_help = "Examples:
  kitc metadata snapshot cluster.kit -o snapshot.json     all answers, for `kitc check --metadata`

The standard library declares the data sources of providers. A file declares those of `env`,
`file`, `http` and `terraform` itself:
  metadata env { HOME: string }
  metadata file { motd(path: string = \"motd.txt\"): string }
Text answers are parsed like the values of --set: lists, maps and records are JSON.")]
pub(crate) struct Metadata {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Query all data sources of a file and write a snapshot of the answers, without secrets
    Snapshot {
        #[command(flatten)]
        input: Input,
        /// Write to this file instead of standard output
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
    },
}

impl Metadata {
    /// Writes the snapshot.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let Verb::Snapshot { input, output } = self.verb;
        let snapshot = Snapshot {
            asked_at: Some(now_rfc3339()),
            answers: input.graph(console)?.as_written().lookups,
        };
        console.write_output(output.as_deref(), snapshot.to_text().as_bytes())?;
        Ok(Exit::Success)
    }
}
