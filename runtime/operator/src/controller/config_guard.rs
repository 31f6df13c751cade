//! Protection of Kit's configs in the Swarm against cleanup jobs.

use std::time::Duration;

use kit_model::{Address, Leadership};
use tokio::time::sleep;

use crate::Operator;

/// Interval between checks. Each one reads all revisions.
const CHECK_EVERY: Duration = Duration::from_secs(30);

impl Operator {
    /// Restores the service that guards the configs, while `manager`, which is this machine, is the
    /// Swarm leader. A person may delete it.
    pub async fn guard_configs_while_leading(self, manager: Address) {
        while let Some(engine) = self.connection.local_engine() {
            if self.leadership_at(&manager).await == Leadership::Leader
                && let Err(error) = engine.guard_configs().await
            {
                tracing::warn!("cannot protect Kit's configs against deletion: {error}");
            }
            sleep(CHECK_EVERY).await;
        }
    }
}
