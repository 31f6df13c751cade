//! `kitc metadata`: queries data sources, sets values for a cluster and writes snapshots.

mod query;
mod tree;

use std::io::Write as _;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use kit_compiler::Snapshot;
use kit_operator::VarsStore;

use crate::cluster::ClusterArgs;
use crate::input::Input;
use crate::input::arguments::InputArgs;
use crate::output::formats::{Format, json_line};
use crate::output::printable::printable;
use crate::output::timestamp::now_rfc3339;
use crate::{Console, Exit, Failure, codes};

/// Query data sources, set values for a cluster, or write a snapshot
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kitc metadata ls                                        list the data sources of all providers
  kitc metadata tree -f cluster.kit                       show the data sources of a file
  kitc metadata cat sim.region
  kitc metadata cat 'sim.image(\"debian-13\")' -f cluster.kit
  kitc metadata set workers=5 db.zone=b -f cluster.kit    values that the file reads as meta.vars
  kitc metadata snapshot cluster.kit -o snapshot.json     all answers, for `kitc check --metadata`

The standard library declares the data sources of providers. A file declares those of `env`,
`file`, `http`, `terraform` and `vars` itself:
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
    /// Set values for a cluster, which its file reads as meta.vars
    Set(Set),
    /// Remove values of a cluster
    Unset(Unset),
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

    /// Output format: human or json
    #[arg(long, value_enum, default_value_t, hide_possible_values = true)]
    format: Format,
}

/// Options of `ls` and `tree`.
#[derive(Debug, Args)]
struct ListArgs {
    /// Path, such as aws or vars.db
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

/// Options of `set`.
#[derive(Debug, Args)]
struct Set {
    /// Values to set, such as workers=5
    #[arg(required = true, value_name = "NAME=VALUE", value_parser = crate::input::arguments::assignment)]
    values: Vec<String>,

    /// Cluster file, whose declarations check the values
    #[arg(long, short)]
    file: Option<PathBuf>,

    #[command(flatten)]
    input_args: InputArgs,

    #[command(flatten)]
    cluster_args: ClusterArgs,
}

/// Options of `unset`.
#[derive(Debug, Args)]
struct Unset {
    /// Names of the values to remove
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,

    #[command(flatten)]
    cluster_args: ClusterArgs,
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
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        match self.verb {
            Verb::Ls(below) => tree::ls(&below, console),
            Verb::Tree(below) => tree::tree(&below, console),
            Verb::Cat(cat) => cat.run(console),
            Verb::Set(set) => set.run(console).await,
            Verb::Unset(unset) => unset.run(console).await,
            Verb::Snapshot(write) => write.run(console),
        }
    }
}

impl Cat {
    fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let mut question = query::Question::new(
            &self.path,
            self.of.file.as_deref(),
            &self.of.input_args,
            console,
        )?;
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

impl Set {
    async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let mut cluster = None;
        let mut changes = Vec::with_capacity(self.values.len());
        let mut has_error = false;
        for assignment in &self.values {
            let (name, value) = assignment.split_once('=').unwrap_or((assignment, ""));
            if let Some(file) = &self.file {
                // Report the errors of all values in one run.
                match query::checked_value(assignment, file, &self.input_args, console) {
                    Ok(named) => cluster = Some(named),
                    Err(Failure::Reported) => has_error = true,
                    Err(other) => return Err(other),
                }
            }
            changes.push((name.to_owned(), Some(value.to_owned())));
        }
        if has_error {
            return Err(Failure::Reported);
        }
        change(&self.cluster_args, cluster, &changes, console).await
    }
}

impl Unset {
    async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let changes: Vec<(String, Option<String>)> =
            self.names.into_iter().map(|name| (name, None)).collect();
        change(&self.cluster_args, None, &changes, console).await
    }
}

async fn change(
    cluster_args: &ClusterArgs,
    cluster: Option<String>,
    changes: &[(String, Option<String>)],
    console: &mut Console,
) -> Result<Exit, Failure> {
    let cluster = cluster_args.name(cluster).await?;
    let store = VarsStore::of(cluster_args.state_directory(), &cluster);
    let before = store.read()?;
    let now = store.change(changes).await?;
    let out = console.out();
    for (name, _) in changes {
        let describe =
            |value: Option<&String>| value.map_or("none".to_owned(), |value| format!("{value:?}"));
        let (old, new) = (
            describe(before.values.get(name)),
            describe(now.values.get(name)),
        );
        if old == new {
            writeln!(out, "{name} is unchanged: {}", printable(&new))?;
        } else {
            writeln!(out, "{name}: {} -> {}", printable(&old), printable(&new))?;
        }
    }
    if now.version != before.version {
        writeln!(
            out,
            "updated the values of cluster {}, version {}; `kitc plan FILE --refresh` shows the resulting changes",
            printable(&cluster),
            now.version
        )?;
    }
    Ok(Exit::Success)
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
