//! Search for a manager through the provider of a cloud.

use std::path::Path;
use std::sync::Arc;

use kit_model::{Address, Inventory, Provider, ProviderError};
use kit_provider::Registry;
use kit_system::ssh::{FindManagers, SshTunnel, first_success};
use kit_system::{OperatorError, ResultExt as _, codes};

use super::Endpoints;
use super::logins::{Logins, ManagerLogin};
use crate::{Connection, EngineLocation, Result};

/// Error of requests to a manager that [`Connection::find_manager`] did not try.
pub(super) const NOT_CONNECTED: &str = "has no running machine that has joined the Swarm";

/// Lists a cluster. The listing is empty if the cluster does not exist.
pub(super) async fn inventory_of(
    provider: &dyn Provider,
    cluster: &str,
) -> Result<Inventory, ProviderError> {
    match provider.cluster_claim(cluster).await? {
        Some(claim) => provider.list(&claim.uid, &[]).await,
        None => Ok(Inventory::default()),
    }
}

impl Connection {
    /// Finds a manager through the provider, and returns the connection through it. None if no
    /// manager runs, or if this connection already reaches the Swarm.
    pub(crate) async fn find_manager(&self) -> Result<Option<Self>> {
        let Endpoints::ProviderOnly {
            providers,
            errors: last_errors,
        } = &self.endpoints
        else {
            return Ok(None);
        };
        let inventory = inventory_of(&*self.provider, &self.cluster)
            .await
            .with_code(codes::PROVIDER_SILENT)?;
        let (logins, mut errors) = Logins::of(self).of_managers(inventory).await;
        let attempts: Vec<_> = logins
            .into_iter()
            .map(|login| self.connect_to(login, providers))
            .collect();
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

    /// Opens a tunnel to a manager, and reads the cluster through it. Its files on this machine are
    /// in this connection's directory, so that the last committed revision is known while no
    /// manager answers.
    fn connect_to(
        &self,
        manager: ManagerLogin,
        providers: &'static Registry,
    ) -> impl Future<Output = Result<Self, (Address, String)>> + use<> {
        let (cluster, find) = (self.cluster.clone(), self.manager_finder());
        let clusters = self
            .directory
            .parent()
            .map(Path::to_owned)
            .unwrap_or_default();
        async move {
            let ManagerLogin { address, login, .. } = manager;
            let tunnel =
                tokio::task::spawn_blocking(move || SshTunnel::open_found(&login, find)).await;
            let failed = |error: OperatorError| (address.clone(), error.message);
            let tunnel = tunnel
                .map_err(|error| (address.clone(), error.to_string()))?
                .map_err(failed)?;
            Self::to_manager(
                EngineLocation::Remote(Box::new(tunnel)),
                Some(&cluster),
                &clusters,
                providers,
            )
            .await
            .map_err(failed)
        }
    }

    /// Returns the search for managers that a tunnel runs on its own thread. After an error, the
    /// tunnel tries again.
    fn manager_finder(&self) -> FindManagers {
        let (provider, logins, cluster) = (
            Arc::clone(&self.provider),
            Logins::of(self),
            self.cluster.clone(),
        );
        Arc::new(move || {
            let Ok(runtime) = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
            else {
                return Vec::new();
            };
            runtime.block_on(async {
                let inventory = inventory_of(&*provider, &cluster).await.unwrap_or_default();
                let (managers, _) = logins.of_managers(inventory).await;
                managers
                    .into_iter()
                    .map(|manager| (manager.ip, manager.login))
                    .collect()
            })
        })
    }
}
