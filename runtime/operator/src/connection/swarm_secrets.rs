//! The cluster's key and its secrets, which are stored in the Swarm.

use kit_graph::ClusterKey;
use kit_model::StoreError;
use kit_provider::AccessError;
use kit_swarm::ManagerEngine;
use kit_system::{OperatorError, ResultExt as _, codes};

use super::reach::candidates;
use super::search::inventory_of;
use crate::{Connection, Result, Route};

impl Connection {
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
            self.cluster
        );
        Err(OperatorError::new(codes::CHANGE_REFUSED, why)
            .with_help("run the command again; it then uses the key of the Swarm"))
    }

    /// Sends a request to one manager after another until one answers. None if the Swarm is not
    /// initialized yet, or this route does not lead to a real one.
    pub(crate) async fn ask_a_manager<T>(
        &self,
        ask: impl AsyncFn(&ManagerEngine) -> Result<T, StoreError>,
    ) -> Result<Option<T>> {
        let mut members = Vec::from_iter(self.manager().cloned());
        if self.route() == Route::Direct {
            let inventory = inventory_of(&*self.provider, &self.cluster)
                .await
                .with_code(codes::PROVIDER_SILENT)?;
            if !kit_planner::is_formed(&inventory) {
                return Ok(None);
            }
            members = candidates(None, Some(&inventory));
            members.retain(|member| inventory.running_machine_of(member).is_some());
        } else if members.is_empty() {
            return Ok(None);
        }
        let mut errors = Vec::new();
        for member in &members {
            let answer = async {
                ask(&*self.engine_of(member).await?)
                    .await
                    .map_err(AccessError::other)
            };
            match answer.await {
                Ok(answer) => return Ok(Some(answer)),
                Err(why) => errors.push(format!("{member}: {why}")),
            }
        }
        let message = format!("no manager of {} answers", self.cluster);
        Err(OperatorError::new(codes::NO_MANAGER_ANSWERS, message).with_causes(errors))
    }
}
