//! `kitc apply --rebalance`: spreads the tasks of services over all nodes again.

use std::io::Write as _;
use std::time::Duration;

use kit_operator::Operator;
use kit_planner::UnevenService;

use crate::output::printable::printable_line;
use crate::{Console, Failure};

/// Time without progress after which the restart of a service fails.
const PATIENCE: Duration = Duration::from_mins(5);

/// Restarts the uneven services, and prints a line for each.
pub(super) async fn run(
    operator: &Operator,
    dry_run: bool,
    console: &mut Console,
) -> Result<(), Failure> {
    let (mut restarted, mut skipped) = (0, 0);
    let mut report = |uneven: &UnevenService<'_>| {
        let what = match uneven.parallelism {
            Ok(parallelism) => {
                restarted += 1;
                let verb = if dry_run {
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
    operator.rebalance(dry_run, PATIENCE, &mut report).await?;
    if restarted > 0 && !dry_run {
        operator.record_command().await;
    }
    match (restarted, skipped) {
        (0, 0) => writeln!(
            console.out(),
            "No restart would spread the tasks more evenly."
        )?,
        _ if dry_run => writeln!(console.out(), "Dry run: nothing was changed.")?,
        _ => writeln!(
            console.out(),
            "Services: {restarted} restarted, {skipped} skipped."
        )?,
    }
    Ok(())
}
