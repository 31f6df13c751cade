//! `kitc rebalance`: spreads the tasks of services over all nodes again.

use std::io::Write as _;
use std::time::Duration;

use clap::Args;
use kit_planner::UnevenService;

use crate::cluster::ClusterOfCommand;
use crate::output::printable::printable_line;
use crate::{Console, Exit, Failure};

/// Spread the tasks of services over all nodes again
#[derive(Debug, Args)]
#[command(
    after_help = "Docker moves no running task by itself, so a node stays empty after its update or repair.
This restarts the uneven services, one after another, each within its disruption budget.

Examples:
  kitc rebalance --dry-run
  kitc rebalance"
)]
pub(crate) struct Rebalance {
    /// Only show which services would be restarted
    #[arg(long)]
    dry_run: bool,

    /// Fail if the restart of a service makes no progress for this time
    #[arg(long, value_name = "DURATION", default_value = "5min", value_parser = crate::input::arguments::duration)]
    timeout: Duration,

    #[command(flatten)]
    cluster: ClusterOfCommand,
}

impl Rebalance {
    /// Restarts the uneven services, and prints a line for each.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let operator = self.cluster.operator(console).await?;
        let (mut restarted, mut skipped) = (0, 0);
        let mut report = |uneven: &UnevenService<'_>| {
            let what = match uneven.parallelism {
                Ok(parallelism) => {
                    restarted += 1;
                    let verb = if self.dry_run {
                        "would restart"
                    } else {
                        "restarting"
                    };
                    format!("{verb} its tasks, {parallelism} at a time")
                }
                Err(obstacle) => {
                    skipped += 1;
                    format!("not restarted: {obstacle}")
                }
            };
            // The summary below reports a closed output.
            let _ = writeln!(
                console.out(),
                "{}: {what}",
                printable_line(&uneven.service.name)
            );
            let _ = console.flush();
        };
        operator
            .rebalance(self.dry_run, self.timeout, &mut report)
            .await?;
        if restarted > 0 && !self.dry_run {
            operator.record_command().await;
        }
        match (restarted, skipped) {
            (0, 0) => writeln!(
                console.out(),
                "No restart would spread the tasks more evenly."
            )?,
            _ if self.dry_run => writeln!(console.out(), "Dry run: nothing was changed.")?,
            _ => writeln!(
                console.out(),
                "Services: {restarted} restarted, {skipped} skipped."
            )?,
        }
        Ok(Exit::Success)
    }
}
