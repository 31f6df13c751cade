//! `kitc status`: shows the health of a cluster, its problems and its nodes.

use std::io::Write as _;

use clap::Args;

use crate::cluster::AnyCluster;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::console::Console;
use crate::output::formats::Format;
use crate::output::status::write;

/// Show the health of a cluster, its problems and its nodes
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kitc status                        the only cluster on this machine
  kitc status cluster.kit
  kitc status > /dev/null || page    exits with 1 if a person should look
  kitc status --format json | jq '.members[] | select(.state != \"ready\")'")]
pub(crate) struct Status {
    #[command(flatten)]
    cluster: AnyCluster,

    /// List the nodes of large groups one by one
    #[arg(long)]
    all: bool,

    /// Output format: human or json
    #[arg(
        long,
        value_name = "FORMAT",
        value_enum,
        default_value_t,
        hide_possible_values = true
    )]
    format: Format,
}

impl Status {
    /// Prints the state. Exits with 1 if a person should look.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self.cluster.operator(console).await?;
        let mut report = operator.report(None).await?;
        if report.revision.is_none()
            && let Some(revision) = self.cluster.of_file().await
        {
            // Nothing is committed yet, or this machine does not know it: the file names the nodes.
            report = operator.report(Some(&revision.spec)).await?;
        }
        match self.format {
            Format::Human => write(
                &report,
                self.all,
                &|command| self.cluster.complete(command, &report.cluster),
                console,
            )?,
            Format::Json => {
                serde_json::to_writer_pretty(&mut *console.out(), &report)
                    .map_err(std::io::Error::from)?;
                writeln!(console.out())?;
            }
        }
        Ok(if report.health.needs_attention() {
            Exit::Problem
        } else {
            Exit::Success
        })
    }
}
