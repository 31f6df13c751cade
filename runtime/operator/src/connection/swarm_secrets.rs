//! The cluster's key and its secrets, which are stored in the Swarm.

use std::sync::Arc;

use kit_graph::{ClusterKey, Secrets};
use kit_model::{MachineState, StoreError};
use kit_provider::AccessError;
use kit_swarm::ManagerEngine;
use kit_system::{OperatorError, ResultExt as _, codes};

use super::Endpoints;
use super::search::inventory_of;
use crate::{Connection, Result};

impl Connection {
    /// Returns the cluster's key from its Swarm. None if it is not stored there, or this route does
    /// not lead there.
    ///
    /// # Errors
    /// If the Swarm does not answer.
    pub async fn swarm_key(&self) -> Result<Option<ClusterKey>> {
        Ok(self
            .ask_a_manager(|manager| async move { manager.key().await })
            .await?
            .flatten())
    }

    /// Stores the cluster's key in its Swarm, if this route leads there.
    ///
    /// # Errors
    /// If the Swarm does not answer, or has another key. Fingerprints that were computed with this
    /// one are then invalid.
    pub async fn store_swarm_key(&self, key: &ClusterKey) -> Result<()> {
        if self
            .ask_a_manager(|manager| async move { manager.store_key(key).await })
            .await?
            != Some(false)
        {
            return Ok(());
        }
        let why = format!(
            "the Swarm of {} already has another key for its secrets",
            self.cluster
        );
        Err(OperatorError::new(codes::CHANGE_REFUSED, why)
            .with_help("run the command again; it then uses the key of the Swarm"))
    }

    /// Stores secrets in the Swarm, by fingerprint. Returns those of `needed` that are in neither
    /// `secrets` nor the Swarm.
    ///
    /// # Errors
    /// If the Swarm does not answer.
    pub async fn store_secrets(&self, secrets: &Secrets, needed: &[String]) -> Result<Vec<String>> {
        let missing = self
            .ask_a_manager(|manager| async move { manager.store_secrets(secrets, needed).await })
            .await?;
        Ok(missing.unwrap_or_default())
    }

    /// Sends a request to one manager after another until one answers. None if the Swarm is not
    /// initialized yet, or this route does not lead to a real one.
    async fn ask_a_manager<T, Answer: Future<Output = Result<T, StoreError>>>(
        &self,
        ask: impl Fn(Arc<ManagerEngine>) -> Answer,
    ) -> Result<Option<T>> {
        match &self.endpoints {
            Endpoints::Simulated(_) | Endpoints::ProviderOnly { .. } => return Ok(None),
            Endpoints::OnManager(manager) | Endpoints::ThroughManager(manager, _) => {
                let answer = ask(Arc::clone(&manager.engine)).await;
                return answer.map(Some).with_code(codes::NO_MANAGER_ANSWERS);
            }
            Endpoints::Direct(_) => {}
        }
        let cluster = &self.cluster;
        let inventory = inventory_of(&*self.provider, cluster)
            .await
            .with_code(codes::PROVIDER_SILENT)?;
        if !kit_planner::is_formed(&inventory) {
            return Ok(None);
        }
        let mut errors = Vec::new();
        // Slots are workers, which do not have the cluster state.
        let running = inventory
            .machines
            .iter()
            .filter(|machine| machine.state == MachineState::Running);
        for member in running
            .map(|machine| &machine.ownership.address)
            .filter(|address| address.slot().is_none())
        {
            let answer = async {
                ask(self.engine_of(member).await?)
                    .await
                    .map_err(AccessError::other)
            };
            match answer.await {
                Ok(answer) => return Ok(Some(answer)),
                Err(why) => errors.push(format!("{member}: {why}")),
            }
        }
        let message = format!("no manager of {cluster} answers");
        Err(OperatorError::new(codes::NO_MANAGER_ANSWERS, message).with_causes(errors))
    }
}
