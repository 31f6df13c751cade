//! Removal of Kit from hosts that have left the cluster, after the operator's process has ended.

use std::time::Duration;

use kit_model::Level;
use tokio::time::sleep;

use crate::ThisManager;

/// Interval at which a manager looks for marked hosts. Without one, it sends no request.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

impl ThisManager {
    /// Runs [`kit_operator::Operator::prune_hosts`] whenever it is the Swarm leader.
    pub(crate) async fn prune_hosts_while_leading(self) {
        let Some(hosts) = self.operator.provider().hosts() else {
            return;
        };
        let emit = |level, message: &str| self.emit(level, "removed-host", message);
        let mut last_error = None;
        loop {
            sleep(POLL_INTERVAL).await;
            if hosts.removed_hosts().is_empty() || !self.leads().await {
                continue;
            }
            let error = self
                .operator
                .prune_hosts(&|line| emit(Level::Info, line))
                .await
                .err();
            if let Some(error) = error.as_ref().filter(|_| error != last_error) {
                emit(
                    Level::Warn,
                    &format!(
                        "cannot remove a host from the list yet: {}",
                        error.in_one_line()
                    ),
                );
            }
            last_error = error;
        }
    }
}
