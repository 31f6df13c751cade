//! `kitc status`: shows the health of a cluster, its problems and its nodes.

use std::io::Write as _;
use std::time::Duration;

use clap::Args;
use kit_operator::Operator;

use crate::cluster::AnyCluster;
use crate::output::formats::{Format, write_json};
use crate::output::status::write;
use crate::{Console, Exit, Failure};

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

    /// List the nodes of large groups one by one, and the facts that all nodes report
    #[arg(long)]
    all: bool,

    /// Output format: human or json
    #[arg(long, value_enum, default_value_t, hide_possible_values = true)]
    format: Format,
}

impl Status {
    /// Prints the state. Exits with 1 if a person should look.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self.cluster.operator(console).await?.for_display();
        let result = self.show(&operator, console).await;
        // `watch kitc status` would otherwise use up the requests that a repair needs.
        let pause = operator.provider().listing_pace().shortest.as_secs();
        if pause > 0 {
            writeln!(
                console.err(),
                "note: less than half of the provider's API requests are left; pausing for {pause} s, so that a loop leaves some for repairs"
            )?;
            console.flush()?;
            tokio::time::sleep(Duration::from_secs(pause)).await;
        }
        result
    }

    async fn show(&self, operator: &Operator, console: &mut Console) -> Result<Exit, Failure> {
        let mut report = operator.report(None).await?;
        if report.revision.is_none()
            && let Some(revision) = self.cluster.of_file().await
        {
            // Nothing is committed yet, or this machine does not know it: the file names the nodes.
            report = operator.report(Some(&revision.spec)).await?;
        }
        let report = report.at_current_addresses();
        match self.format {
            Format::Human => write(
                &report,
                self.all,
                &|command| self.cluster.complete(command, &report.cluster),
                console,
            )?,
            Format::Json => write_json(console.out(), &report)?,
        }
        Ok(Exit::problem_if(report.health.needs_attention()))
    }
}
