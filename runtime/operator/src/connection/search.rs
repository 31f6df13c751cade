//! Search for a manager through the provider of a cloud.

use std::path::Path;
use std::sync::Arc;

use futures_util::TryFutureExt as _;
use kit_system::ssh::{FindManagers, SshTunnel, first_success};
use kit_system::{OperatorError, ResultExt as _, codes};
use tokio::task::spawn_blocking;

use super::Endpoints;
use super::logins::ManagerLogin;
use crate::{Connection, EngineLocation, Result};

/// Error of requests to a manager that [`Connection::find_manager`] did not try.
pub(super) const NOT_CONNECTED: &str = "has no running machine that has joined the Swarm";

impl Connection {
    /// Finds a manager through the provider, and returns the connection through it. None if no
    /// manager runs, or if this connection already reaches the Swarm.
    pub(crate) async fn find_manager(&self) -> Result<Option<Self>> {
        let Endpoints::ProviderOnly {
            providers,
            logins,
            errors: last_errors,
        } = &self.endpoints
        else {
            return Ok(None);
        };
        let inventory = logins.inventory().await.with_code(codes::PROVIDER_SILENT)?;
        let (logins, mut errors) = logins.of_managers(inventory).await;
        // The files of the new connection are in the same directory, so that the last committed
        // revision is known while no manager answers.
        let clusters = self.directory.parent().unwrap_or(Path::new(""));
        let connect = |ManagerLogin { address, login, .. }| {
            let (cluster, clusters) = (self.cluster.clone(), clusters.to_owned());
            let (find, providers) = (self.manager_finder(), *providers);
            async move {
                let tunnel = spawn_blocking(move || SshTunnel::open_found(&login, find)).await;
                let engine =
                    EngineLocation::Remote(Box::new(tunnel.with_code(codes::NOT_REACHABLE)??));
                Self::to_manager(engine, Some(&cluster), &clusters, providers).await
            }
            .map_err(|error| (address, error.message))
        };
        let attempts = Vec::from_iter(logins.into_iter().map(connect));
        match first_success(attempts).await {
            Ok(connection) => return Ok(Some(connection)),
            // The error of a manager's best login counts.
            Err(failures) => errors.extend(failures.into_iter().rev()),
        }
        let causes = Vec::from_iter(
            errors
                .iter()
                .map(|(address, why)| format!("{address}: {why}")),
        );
        *last_errors.lock() = errors;
        if causes.is_empty() {
            return Ok(None);
        }
        let why = format!("cannot reach a manager of {}", self.cluster);
        Err(OperatorError::new(codes::NOT_REACHABLE, why).with_causes(causes))
    }

    /// Returns the search for managers that a tunnel runs on its own thread. After an error, the
    /// tunnel tries again.
    fn manager_finder(&self) -> FindManagers {
        let logins = self.logins();
        Arc::new(move || {
            let Ok(runtime) = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
            else {
                return Vec::new();
            };
            runtime.block_on(async {
                let inventory = logins.inventory().await.unwrap_or_default();
                let (managers, _) = logins.of_managers(inventory).await;
                managers
                    .into_iter()
                    .map(|manager| (manager.ip, manager.login))
                    .collect()
            })
        })
    }
}
