//! Steps and warnings that the commands which change a cluster have in common.

use std::io::Write as _;

use kit_model::Spec;
use kit_operator::Operator;

use crate::cluster::ClusterArgs;
use crate::output::printable::printable_line;
use crate::{Console, Failure};

/// Updates the managers' permissions and prints the result on standard error.
pub(crate) async fn update_permissions(operator: &Operator, spec: &Spec, console: &mut Console) {
    if let Some(line) = update_iam_policy(operator, spec).await {
        let _ = writeln!(console.err(), "{line}");
    }
}

/// Adds missing permissions to the managers' role. Returns a line for the user, or none if there is
/// nothing to report. An error is only a warning: the managers continue and report each denied
/// request.
pub(crate) async fn update_iam_policy(operator: &Operator, spec: &Spec) -> Option<String> {
    match operator.update_iam_policy(spec).await {
        Ok(whose) => {
            whose.map(|whose| format!("{whose} has all permissions that the managers need"))
        }
        Err(error) => Some(format!(
            "warning: the managers may lack permissions: {}; `kitc aws iam FILE --of administrator` prints the policy to update them",
            printable_line(&error.message)
        )),
    }
}

/// Warns if committed changes do not start now: the cluster is paused, or no controller runs.
pub(crate) async fn warn_if_on_hold(
    operator: &Operator,
    paused: Option<&str>,
    cluster_args: &ClusterArgs,
    console: &mut Console,
) -> Result<(), Failure> {
    let report = operator.report(None).await?;
    let complete = |command: &str| cluster_args.complete(command, &report.cluster, None);
    let mut lines = Vec::new();
    if let Some(why @ kit_planner::RESTORE_PAUSE) = paused {
        lines.push(format!("the cluster is paused {why}"));
    } else if let Some(why) = paused {
        let command = complete("kitc resume");
        lines.push(format!(
            "the cluster is paused ({}): changes start after `{command}`",
            printable_line(why)
        ));
    }
    if let Some(why) = &report.controller_down {
        lines.push(match report.controllers_elsewhere {
            true => format!("controller {why}: changes and repairs are on hold"),
            false => controller_down(why, &complete(WATCH)),
        });
    }
    for line in lines {
        // An error on standard error has nowhere to be reported.
        let _ = writeln!(console.err(), "warning: {line}");
    }
    Ok(())
}

/// Command that runs the controllers of a simulated cluster.
pub(crate) const WATCH: &str = "kitc apply FILE --watch";

/// Warning for a cluster without a controller.
pub(crate) fn controller_down(why: &str, command: &str) -> String {
    format!("controller {why}: changes and repairs are on hold until you run `{command}`")
}
