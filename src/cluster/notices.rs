//! Steps and warnings that the commands which change a cluster have in common.

use kit_model::{Kitc, Spec};
use kit_operator::{Operator, Progress};

use crate::{Console, Failure};

/// Adds missing permissions to the managers' role. An error is only a warning: the managers
/// continue and report each denied request.
pub(crate) async fn update_iam_policy(operator: &Operator, spec: &Spec, progress: &dyn Progress) {
    match operator.update_iam_policy(spec).await {
        Ok(None) => {}
        Ok(Some(whose)) => progress.step(&format!(
            "{whose} has all permissions that the managers need"
        )),
        Err(error) => progress.step(&format!(
            "warning: the managers may lack permissions: {}; `{}` prints the policy to update them",
            error.message,
            Kitc::AwsPolicyOfAdministrator
        )),
    }
}

/// Warns if committed changes do not start now: the cluster is paused, or no controller runs.
pub(crate) async fn warn_if_on_hold(
    operator: &Operator,
    paused: Option<&str>,
    console: &mut Console,
) -> Result<(), Failure> {
    let report = operator.report(None).await?;
    if let Some(why @ kit_planner::RESTORE_PAUSE) = paused {
        console.warn(&format!("the cluster is paused {why}"));
    } else if let Some(why) = paused {
        console.warn(&format!(
            "the cluster is paused ({why}): changes start after `{}`",
            Kitc::Resume
        ));
    }
    if let Some(why) = &report.controller_down {
        console.warn(&match report.controllers_elsewhere {
            true => format!("controller {why}: changes and repairs are on hold"),
            false => controller_down(why),
        });
    }
    Ok(())
}

/// Warning for a simulated cluster without a controller.
pub(crate) fn controller_down(why: &str) -> String {
    format!(
        "controller {why}: changes and repairs are on hold until you run `{}`",
        Kitc::ApplyAndWatch
    )
}
