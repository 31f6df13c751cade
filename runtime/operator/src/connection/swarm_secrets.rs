//! The cluster's key and its secrets, which are stored in the Swarm.

use kit_graph::ClusterKey;
use kit_model::StoreError;
use kit_swarm::ManagerEngine;
use kit_system::{OperatorError, ResultExt as _, codes};

use crate::{Operator, Result, Route};

impl Operator {
    /// Returns the cluster's key from its Swarm. None if it is not stored there, or this route does
    /// not lead there.
    ///
    /// # Errors
    /// If the Swarm does not answer.
    pub async fn swarm_key(&self) -> Result<Option<ClusterKey>> {
        Ok(self
            .ask_a_manager(async |manager| manager.key().await)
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
            .ask_a_manager(async |manager| manager.store_key(key).await)
            .await?
            != Some(false)
        {
            return Ok(());
        }
        let why = format!(
            "the Swarm of {} already has another key for its secrets",
            self.cluster()
        );
        Err(OperatorError::new(codes::CHANGE_REFUSED, why)
            .with_help("run the command again; it then uses the key of the Swarm"))
    }

    /// Sends a request to a manager that answers. None if the Swarm is not initialized yet, or this
    /// route does not lead to a real one.
    pub(crate) async fn ask_a_manager<T>(
        &self,
        ask: impl AsyncFn(&ManagerEngine) -> Result<T, StoreError>,
    ) -> Result<Option<T>> {
        let reaches_swarm = match self.route() {
            Route::OnManager | Route::ThroughManager => true,
            Route::Direct => self.is_formed().await?,
            Route::Simulated | Route::ProviderOnly => false,
        };
        if !reaches_swarm {
            return Ok(None);
        }
        let manager = self.reach_for(None).await?.via;
        let engine = self.connection.engine_of(&manager).await;
        let engine = engine.context(codes::NO_MANAGER_ANSWERS, &manager)?;
        ask(&engine)
            .await
            .map(Some)
            .context(codes::NO_MANAGER_ANSWERS, manager)
    }
}
