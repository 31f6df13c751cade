//! `kitc metadata`: browses data sources like a file system, and writes snapshots of their answers.

mod query;
mod scope;
mod tree;

use std::io::Write as _;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use kit_compiler::Snapshot;
use kit_graph::Value;

use self::scope::ScopeArgs;
use self::tree::Tree;
use crate::input::Input;
use crate::output::formats::{Format, json_line, write_json};
use crate::output::printable::printable;
use crate::output::timestamp::now_rfc3339;
use crate::{Console, Exit, Failure};

/// Browse the data sources, or write a snapshot of them
#[derive(Args)]
#[command(after_help = "Examples:
  kitc metadata ls aws/instance                           one level of the data sources
  kitc metadata tree -f cluster.kit                       all data sources of a file
  kitc metadata cat sim/region
  kitc metadata cat 'sim/image(\"debian-13\")' -f cluster.kit
  kitc metadata tree --via ssh://bob@m1                   with the answers that a cluster uses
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
    /// List the data sources directly below a path
    Ls(Below),
    /// Show all data sources below a path, with types, documentation and known values
    Tree(Below),
    /// Print the answer of a data source
    Cat {
        /// Path, with arguments if it needs them: aws/region, 'aws/image("debian-13-*")'
        path: String,
        #[command(flatten)]
        options: ScopeArgs,
    },
    /// Query all data sources of a file and write a snapshot of the answers, without secrets
    Snapshot {
        #[command(flatten)]
        input: Input,
        /// Write to this file instead of standard output
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
    },
}

// The arguments of `ls` and `tree`.
#[derive(Args)]
struct Below {
    /// Path with slashes or dots, such as aws/instance
    #[arg(default_value = "/")]
    path: String,
    #[command(flatten)]
    options: ScopeArgs,
}

impl Metadata {
    /// Runs the subcommand.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        match self.verb {
            Verb::Ls(Below { path, options }) => {
                let tree = Tree::read(&options.open(console)?, console)?;
                tree.below(&dotted(&path))?.list(options.format, console)?;
            }
            Verb::Tree(Below { path, options }) => {
                let scope = options.open(console)?;
                let mut tree = Tree::read(&scope, console)?.below(&dotted(&path))?;
                tree.add_local_values(&scope);
                tree.show(options.format, console)?;
            }
            Verb::Cat { path, options } => cat(&dotted(&path), &options, console)?,
            Verb::Snapshot { input, output } => {
                let snapshot = Snapshot {
                    asked_at: Some(now_rfc3339()),
                    answers: input.graph(console)?.as_written().lookups,
                };
                console.write_output(output.as_deref(), snapshot.to_text().as_bytes())?;
            }
        }
        Ok(Exit::Success)
    }
}

fn cat(path: &str, options: &ScopeArgs, console: &mut Console) -> Result<(), Failure> {
    let scope = options.open(console)?;
    let key = Tree::read(&scope, console)?.key_of(path)?;
    let value = query::answer(&scope, &key).map_err(|findings| {
        findings.show(console);
        Failure::Reported
    })?;
    let out = console.out();
    match (options.format, &value) {
        (Format::Json, _) => write_json(out, &serde_json::json!({ "path": key, "value": value }))?,
        (Format::Human, Value::String(text)) => writeln!(out, "{}", printable(text))?,
        (Format::Human, _) => writeln!(out, "{}", printable(&literal(&value)))?,
    }
    Ok(())
}

/// Formats a value in one line: as JSON, but with the language's word for a missing one.
fn literal(value: &Value) -> String {
    match value {
        Value::Null => "none".to_owned(),
        _ => json_line(value),
    }
}

/// Splits a path before the parenthesis of its arguments, which may have dots and slashes.
fn split_arguments(path: &str) -> (&str, &str) {
    path.split_at(path.find('(').unwrap_or(path.len()))
}

/// Returns a path as a file has it after `meta.`: `aws.region` for `/aws/region`.
fn dotted(path: &str) -> String {
    let (names, arguments) = split_arguments(path);
    let names = names.split(['.', '/']).filter(|name| !name.is_empty());
    Vec::from_iter(names.skip_while(|name| *name == "meta")).join(".") + arguments
}
