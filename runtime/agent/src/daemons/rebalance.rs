//! Rebalance recommendations of a spot instance. The provider shows them only to the instance, so
//! it reports them to the Swarm leader.

use std::time::Duration;

use kit_model::BootReport;
use kit_provider::Registry;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::boot::join::JoinAttempts;
use crate::boot::{BootPaths, document_of};
use crate::error::BootError;

/// Name of the unit with `kitc boot --rebalance`.
pub(crate) const UNIT: &str = "kit-rebalance";

/// Interval of checks. Source: "EC2 instance rebalance recommendations" in the EC2 User Guide.
const CHECK_EVERY: Duration = Duration::from_secs(5);

/// Interval of accepted reports. The leader keeps one for two minutes, and lists the machines for
/// each.
const REPORT_EVERY: Duration = Duration::from_secs(60);

/// Waits for a rebalance recommendation, then reports it until the machine is terminated.
///
/// # Errors
/// If this machine has no boot document or no join ticket.
pub async fn report_rebalance(paths: &BootPaths, providers: &Registry) -> Result<!, BootError> {
    let document = document_of(paths)?;
    let managers = JoinAttempts::required(&document, &paths.document)?;
    // The boot document does not name the provider. That of another cloud never answers.
    let mut waits = JoinSet::from_iter(
        providers
            .providers
            .iter()
            .filter_map(|it| Some(it.rebalance_recommendation?(CHECK_EVERY))),
    );
    if waits.join_next().await.is_none() {
        std::future::pending::<()>().await;
    }
    loop {
        let is_accepted = managers
            .send_report(&BootReport::Rebalance(document.generation))
            .await
            .is_ok();
        sleep(if is_accepted {
            REPORT_EVERY
        } else {
            CHECK_EVERY
        })
        .await;
    }
}
