//! The cluster's key and its secrets, which are stored in the Swarm.

use kit_graph::ClusterKey;
use kit_model::{Condition, StoreError};
use kit_provider::Transport as _;
use kit_swarm::ManagerEngine;
use kit_system::process::RootCommand;
use kit_system::{OperatorError, ResultExt as _, codes};

use crate::{Operator, Result, Route};

impl Operator {
    /// Returns the cluster's key from its Swarm. None if it is not stored there, or this route does
    /// not lead there.
    ///
    /// # Errors
    /// If the Swarm does not answer, or this user cannot become root on a manager.
    pub async fn swarm_key(&self) -> Result<Option<ClusterKey>> {
        if self.route() == Route::OnManager || self.is_swarm_key_sealed().await? != Some(true) {
            let key = self.ask_a_manager(async |manager| manager.key().await);
            return if_stored(key.await);
        }
        let manager = self.reach_for(None).await?.via;
        let bytes = self.run(&manager, RootCommand::boot("--key")).await;
        let key =
            bytes.and_then(|bytes| Ok(bytes.try_into().map_err(|_| "its answer is no key")?));
        let key = key.map_err(|error| {
            let what = format!("cannot read the key of the cluster's secrets on {manager}");
            OperatorError::caused_by(codes::NO_MANAGER_ANSWERS, what, error)
                .with_help("to give a secret, your user needs sudo on the managers")
        });
        Ok(Some(ClusterKey::new(key?)))
    }

    /// Returns whether the cluster's key is encrypted. None if its Swarm has no key, or this route
    /// does not lead there.
    ///
    /// # Errors
    /// If the Swarm does not answer.
    pub async fn is_swarm_key_sealed(&self) -> Result<Option<bool>> {
        let is_sealed = self.ask_a_manager(async |manager| manager.is_key_sealed().await);
        if_stored(is_sealed.await)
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
        let engine = self.engine_of(&manager).await;
        let engine = engine.context(codes::NO_MANAGER_ANSWERS, &manager)?;
        ask(&engine)
            .await
            .map(Some)
            .context(codes::NO_MANAGER_ANSWERS, manager)
    }
}

/// Returns what was read from the Swarm. One without the cluster state has nothing of this cluster:
/// its file must still compile, for `kitc destroy` and `kitc restore`.
fn if_stored<T>(answer: Result<Option<Option<T>>>) -> Result<Option<T>> {
    match answer {
        Err(error) if error.code == Condition::StoreLost.code() => Ok(None),
        answer => answer.map(Option::flatten),
    }
}
