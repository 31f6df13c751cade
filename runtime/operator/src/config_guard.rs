//! Protection of Kit's configs in the Swarm against cleanup jobs, and the error if they are gone.

use std::time::Duration;

use kit_model::{Address, Condition, Leadership};
use kit_system::OperatorError;
use tokio::time::sleep;

use crate::Operator;

/// Interval between checks. Each one reads all revisions.
const CHECK_EVERY: Duration = Duration::from_secs(30);

impl Operator {
    /// Restores the service that guards the configs, while `manager`, which is this machine, is the
    /// Swarm leader. A person may delete it, and clusters of earlier versions lack it.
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

    /// Error of a command for which a manager has answered without a cluster state.
    pub(crate) async fn no_state(&self) -> OperatorError {
        match self.try_list(None).await {
            Some(inventory) if kit_planner::is_formed(&inventory) => self.state_lost(),
            _ => self.not_formed(),
        }
    }

    /// The same, if the cluster is known to have had one.
    pub(crate) fn state_lost(&self) -> OperatorError {
        let help = if self.has_hosts() {
            "run `kitc release FILE` and then `kitc apply FILE`: Kit takes the Swarm over again, and its services keep running"
        } else {
            "`kitc explain KIT7004` has the steps that replace this Swarm with a backup"
        };
        let lost = Condition::StoreLost;
        OperatorError::new(lost.code(), lost.to_string()).with_help(help)
    }
}
