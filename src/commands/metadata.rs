//! `kitc metadata`: queries data sources and writes snapshots.

mod query;
mod tree;

use std::io::Write as _;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use kit_compiler::Snapshot;

use crate::input::Input;
use crate::input::arguments::InputArgs;
use crate::output::formats::{Format, json_line};
use crate::output::printable::printable;
use crate::output::timestamp::now_rfc3339;
use crate::{Console, Exit, Failure, codes};

/// Query data sources, or write a snapshot
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kitc metadata ls                                        list the data sources of all providers
  kitc metadata tree -f cluster.kit                       show the data sources of a file
  kitc metadata cat sim.region
  kitc metadata cat 'sim.image(\"debian-13\")' -f cluster.kit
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

#[derive(Debug, Subcommand)]
enum Verb {
    /// List the data sources directly below a path
    Ls(ListArgs),
    /// Print the answer of a data source
    Cat(Cat),
    /// Show all data sources below a path, with types, documentation and the values on this machine
    Tree(ListArgs),
    /// Query all data sources of a file and write a snapshot of the answers, without secrets
    Snapshot(Write),
}

/// Options that select the data sources and the output format.
#[derive(Debug, Args)]
struct SourceArgs {
    /// File whose data sources are used; without it, those of the standard library
    #[arg(long, short)]
    file: Option<PathBuf>,

    #[command(flatten)]
    input_args: InputArgs,

    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

impl SourceArgs {
    fn inputs(&self) -> InputArgs {
        let file = self.file.clone().unwrap_or_default();
        Input::new(file, self.input_args.clone()).all_inputs()
    }
}

/// Options of `ls` and `tree`.
#[derive(Debug, Args)]
struct ListArgs {
    /// Path, such as aws or env
    #[arg(default_value = "", hide_default_value = true)]
    path: String,

    #[command(flatten)]
    of: SourceArgs,
}

/// Options of `cat`.
#[derive(Debug, Args)]
struct Cat {
    /// Path, with arguments if it needs them: aws.region, 'aws.image("debian-13-*")'
    path: String,

    #[command(flatten)]
    of: SourceArgs,
}

/// Options of `snapshot`.
#[derive(Debug, Args)]
struct Write {
    #[command(flatten)]
    input: Input,

    /// Write to this file instead of standard output
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

impl Metadata {
    /// Runs the subcommand.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        match self.verb {
            Verb::Ls(below) => tree::ls(&below, console),
            Verb::Tree(below) => tree::tree(&below, console),
            Verb::Cat(cat) => cat.run(console),
            Verb::Snapshot(write) => write.run(console),
        }
    }
}

impl Cat {
    fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let mut question = query::Question::read(&self.path, &self.of)?;
        let (value, origin) = question.answered(console)?;
        let out = console.out();
        match (self.of.format, &value) {
            // Print strings without quotes, but escape control characters.
            (Format::Human, kit_graph::Value::String(text)) => {
                writeln!(out, "{}", printable(text))?
            }
            // `none` is the word of the language; JSON has `null`.
            (Format::Human, kit_graph::Value::Null) => writeln!(out, "none")?,
            (Format::Human, value) => writeln!(out, "{}", printable(&json_line(value)))?,
            (Format::Json, value) => {
                let (by, at) = origin.map_or((None, None), |origin| (Some(origin.by), origin.at));
                let entry = serde_json::json!({
                    "path": self.path,
                    "value": value,
                    "answered_by": by,
                    "asked_at": at,
                });
                writeln!(out, "{entry:#}")?;
            }
        }
        Ok(Exit::Success)
    }
}

impl Write {
    fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let graph = self.input.graph(console)?;
        let snapshot = Snapshot {
            asked_at: Some(now_rfc3339()),
            answers: graph.as_written().lookups,
        };
        let text = snapshot.to_text();
        console.write_output(self.output.as_deref(), text.as_bytes())?;
        Ok(Exit::Success)
    }
}

/// Returns the error for an unknown path.
fn no_path(path: &str, help: String) -> Failure {
    Failure::new(
        codes::NO_METADATA,
        format!("unknown data source {}", printable(path)),
    )
    .with_help(help)
}
