//! Sizes for the moves of data in a plan. Only the member with the data knows them.

use std::time::Duration;

use kit_backup::Job;
use kit_operator::{DataLayout, DryRun, Operator};
use kit_planner::PlannedMove;
use tokio::time::timeout;

use crate::cluster::ClusterArgs;
use crate::cluster::data_jobs::exchange;
use crate::cluster::hosts::Access;

/// Time for a member to list its files.
const MEASURE_WITHIN: Duration = Duration::from_secs(30);

/// Adds the size of each move. It stays unknown without a login on the member, which the move
/// itself does not need.
pub(crate) async fn with_sizes(
    mut plan: DryRun,
    operator: &Operator,
    cluster_args: &ClusterArgs,
) -> DryRun {
    let moves = &mut plan.review.forecast.data_moves;
    if !moves.is_empty()
        && !operator.is_simulated()
        && let Ok(layout) = operator.data_layout().await
    {
        for planned in moves.iter_mut().filter(|it| it.obstacle.is_none()) {
            match timeout(
                MEASURE_WITHIN,
                measure(planned, &layout, operator, cluster_args),
            )
            .await
            {
                Ok(Some(kit_backup::Outcome {
                    bytes: Some(bytes), ..
                })) => planned.set_size(bytes),
                Ok(Some(outcome)) => plan.warnings.extend(
                    outcome
                        .failures
                        .iter()
                        .map(|why| format!("the move from {} may fail: {why}", planned.from)),
                ),
                Ok(None) | Err(_) => {}
            }
        }
    }
    plan
}

async fn measure(
    planned: &PlannedMove,
    layout: &DataLayout,
    operator: &Operator,
    cluster_args: &ClusterArgs,
) -> Option<kit_backup::Outcome> {
    let definitions = planned
        .services
        .iter()
        .filter_map(|name| layout.definitions.get(name));
    let services = definitions.map(|it| it.data.only_mounts()).collect();
    let access = Access::to(operator, layout.view.clone(), cluster_args, &planned.from)
        .await
        .ok()?;
    exchange(&access, &Job::Measure { services }, &drop)
        .await
        .ok()
}
