//! Rebalance recommendations of a spot instance. The provider shows them only to the instance, so
//! it reports them to the Swarm leader.

use std::convert::Infallible;
use std::time::Duration;

use kit_model::BootReport;
use kit_provider::Registry;
use kit_system::{OperatorError, codes};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::join::JoinAttempts;
use super::{BootPaths, Machine, document_of};
use crate::services::Service;

/// Name of the service with `kitc boot --rebalance`.
const SERVICE: &str = "kit-rebalance";

/// Interval of checks. Source: "EC2 instance rebalance recommendations" in the EC2 User Guide.
const CHECK_EVERY: Duration = Duration::from_secs(5);

/// Interval of accepted reports. The leader keeps one for two minutes, and lists the machines for
/// each.
const REPORT_EVERY: Duration = Duration::from_secs(60);

impl Machine<'_> {
    /// Starts the service on a spot instance. The machine also works without it.
    pub(super) async fn watch_rebalance(&mut self) {
        if !self.document.spot || self.document.join.is_none() {
            return;
        }
        let service = Service {
            name: SERVICE,
            description: "Kit reports rebalance recommendations",
            command: self.paths.boot_command(&["--rebalance"]),
        };
        match self.services.keep_running(&service).await {
            Ok(true) => self.steps.did(
                "boot-units",
                format!("{SERVICE}.service reports rebalance recommendations"),
            ),
            Ok(false) => {}
            Err(why) => self.steps.warn(
                "boot-units",
                format!("cannot start {SERVICE}.service: {why}"),
            ),
        }
    }
}

/// Waits for a rebalance recommendation, then reports it until the machine is terminated.
///
/// # Errors
/// If this machine has no boot document or no join ticket.
pub async fn report_rebalance(
    paths: &BootPaths,
    providers: &Registry,
) -> Result<Infallible, OperatorError> {
    let document = document_of(paths)?;
    let managers = JoinAttempts::of(&document, &paths.document)?.ok_or_else(|| {
        OperatorError::new(codes::BAD_BOOT_DOCUMENT, "this machine has no join ticket")
    })?;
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
            .await;
        sleep(if is_accepted {
            REPORT_EVERY
        } else {
            CHECK_EVERY
        })
        .await;
    }
}
