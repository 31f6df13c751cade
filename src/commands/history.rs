//! `kitc history`: lists the revisions of a cluster, the newest first.

use std::io::{IsTerminal as _, Write as _};

use clap::Args;
use itertools::Itertools as _;
use kit_model::{AuditEntry, Kitc, RevisionId};
use kit_operator::Operator;

use crate::cluster::AnyCluster;
use crate::output::formats::{Format, write_json};
use crate::output::plan::changed;
use crate::output::printable::{printable, printable_line};
use crate::output::timestamp::date_and_minute;
use crate::{Console, Exit, Failure, codes};

/// Maximum number of changed values that are printed for a revision.
const MAX_CHANGES: usize = 6;

/// List the revisions of a cluster and their changes
#[derive(Args)]
#[command(after_help = "Examples:
  kitc history
  kitc history --commands                                   who did what
  kitc history --source --via ssh://bob@m1 > cluster.kit    get the committed file")]
pub(crate) struct History {
    #[command(flatten)]
    cluster: AnyCluster,

    /// List who has changed the cluster, and with which command
    #[arg(long)]
    commands: bool,

    /// Print the file of the committed revision, or a module or another file that it reads
    #[arg(long, value_name = "PATH", num_args = 0..=1, require_equals = true, default_missing_value = "", conflicts_with_all = ["commands", "format"])]
    source: Option<String>,

    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

impl History {
    /// Prints the list.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self
            .cluster
            .announced_if_simulated(console)
            .await?
            .for_display();
        if let Some(name) = &self.source {
            return write_source(&operator, name, console).await;
        }
        if self.commands {
            return write_commands(&operator, self.format, console).await;
        }
        let history = operator.history().await?;
        match self.format {
            Format::Json => write_json(console.out(), &history)?,
            Format::Human => {
                for (index, entry) in history.iter().enumerate() {
                    let mark = if entry.current { "*" } else { " " };
                    let groups: Vec<String> = entry
                        .groups
                        .iter()
                        .map(|(name, count)| format!("{name} {count}"))
                        .collect();
                    let asks = if groups.is_empty() {
                        "cannot be read".to_owned()
                    } else {
                        groups.join(", ")
                    };
                    let unknown_time = if index + 1 == history.len() {
                        "initial"
                    } else {
                        "-"
                    };
                    let when = entry
                        .at
                        .map_or_else(|| unknown_time.to_owned(), date_and_minute);
                    let by = entry
                        .by
                        .as_ref()
                        .map(|by| format!("  by {by}"))
                        .unwrap_or_default();
                    let line = format!("{mark} {}  {when:<17}  {asks}{by}", entry.revision.short());
                    writeln!(console.out(), "{}", printable_line(&line))?;
                    for moved in &entry.moves {
                        writeln!(
                            console.out(),
                            "      {}",
                            printable_line(&moved.to_string())
                        )?;
                    }
                    for value in entry.changed.iter().take(MAX_CHANGES) {
                        writeln!(console.out(), "      {}", changed(value))?;
                    }
                    let more = entry.changed.len().saturating_sub(MAX_CHANGES);
                    if more > 0 {
                        writeln!(
                            console.out(),
                            "      and {more} more (--format json lists all)"
                        )?;
                    }
                }
                if history.len() > 2 {
                    console.flush()?;
                    writeln!(
                        console.err(),
                        "Each revision is listed once, with its differences from the one below it."
                    )?;
                }
            }
        }
        Ok(Exit::Success)
    }
}

/// Prints the last commands of operators.
async fn write_commands(
    operator: &Operator,
    format: Format,
    console: &mut Console,
) -> Result<Exit, Failure> {
    let entries = operator.audit_log().await?;
    match format {
        Format::Json => write_json(console.out(), &entries)?,
        Format::Human if entries.is_empty() => writeln!(console.out(), "no commands are recorded")?,
        Format::Human => {
            let width = entries
                .iter()
                .map(|entry| entry.by.len())
                .max()
                .unwrap_or(0)
                .min(40);
            for AuditEntry { by, at, command } in entries {
                let line = format!("{}  {by:<width$}  {command}", date_and_minute(at));
                writeln!(console.out(), "{}", printable_line(&line))?;
            }
        }
    }
    Ok(Exit::Success)
}

/// Prints a source file of the committed revision. The cluster's own file has the empty `name`.
async fn write_source(
    operator: &Operator,
    name: &str,
    console: &mut Console,
) -> Result<Exit, Failure> {
    let (graph, is_cached) = match operator.committed_graph().await {
        Ok(graph) => (graph, false),
        Err(error) => (operator.cached_graph().await.ok_or(error)?, true),
    };
    let revision = RevisionId::new(graph.hash.as_str());
    let revision = revision.short();
    if is_cached {
        let why = "no manager answers for the Swarm, so this is the last known revision";
        writeln!(console.err(), "warning: {why}: {revision}")?;
    }
    let files = graph.source_files();
    let modules = files.keys().filter(|module| !module.is_empty()).join(", ");
    let modules = printable_line(&modules);
    let Some(text) = files.get(name) else {
        return Err(if files.is_empty() {
            Failure::new(
                codes::NOT_FOUND,
                format!("revision {revision} was stored without its file"),
            )
            .with_help(format!(
                "the next `{}` that changes the cluster stores it",
                Kitc::Apply
            ))
        } else {
            let help = match &*modules {
                "" => "it has no other files".to_owned(),
                modules => format!("it has {modules}"),
            };
            Failure::new(
                codes::NOT_FOUND,
                format!("revision {revision} has no file {name}"),
            )
            .with_help(help)
        });
    };
    if name.is_empty() && !modules.is_empty() {
        writeln!(
            console.err(),
            "the file reads other files, which `--source=PATH` prints: {modules}"
        )?;
    }
    // A file gets the exact text.
    if std::io::stdout().is_terminal() {
        write!(console.out(), "{}", printable(text))?;
    } else {
        console.flush()?;
        std::io::stdout().write_all(text.as_bytes())?;
    }
    Ok(Exit::Success)
}
