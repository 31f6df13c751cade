//! `kitc history`: lists the revisions of a cluster, the newest first.

use std::io::Write as _;

use clap::Args;

use crate::cluster::AnyCluster;
use crate::output::formats::{Format, write_json};
use crate::output::plan::changed;
use crate::output::printable::printable_line;
use crate::output::timestamp::date_and_minute;
use crate::{Console, Exit, Failure};

/// Maximum number of changed values that are printed for a revision.
const MAX_CHANGES: usize = 6;

/// List the revisions of a cluster and their changes
#[derive(Debug, Args)]
pub(crate) struct History {
    #[command(flatten)]
    cluster: AnyCluster,

    /// Output format: human or json
    #[arg(long, value_enum, default_value_t, hide_possible_values = true)]
    format: Format,
}

impl History {
    /// Prints the list.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self.cluster.operator(console).await?;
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
            }
        }
        Ok(Exit::Success)
    }
}
