//! Removal of Kit and of the managers' keys from hosts that have left the cluster.
//!
//! Each commit first marks the hosts that its revision does not have. The leader removes a marked
//! host once the committed revision does not have its member and its node is gone, so the
//! operator's process may end at any time. `kitc apply` runs the same function before it returns.

use kit_model::{Address, ClusterState, Spec, StepLog, SwarmView};

use super::host_refused;
use crate::{Operator, Result};

impl Operator {
    /// Removes Kit from the marked hosts that have left the cluster, and the keys of such managers
    /// from all other hosts.
    ///
    /// # Errors
    /// If the provider does not answer, or a manager does not store the new list of hosts.
    pub async fn prune_hosts(&self, step: StepLog<'_>) -> Result<()> {
        let Some(hosts) = self.provider().hosts() else {
            return Ok(());
        };
        let mut members = hosts.removed_hosts();
        if members.is_empty() {
            return Ok(());
        }
        let view = self.view(None).await?;
        let (Some(state), Some(spec), Ok(swarm), Ok(_)) =
            (view.state(), view.committed(), &view.swarm, &view.inventory)
        else {
            return Ok(());
        };
        members.retain(|member| has_left(member, spec, state, swarm));
        if members.is_empty() {
            return Ok(());
        }
        hosts
            .prune_hosts(&members, step)
            .await
            .map_err(host_refused)
    }
}

/// True if the controller has finished the removal of `member`. Until then, it needs the member's
/// host in its listings.
fn has_left(member: &Address, committed: &Spec, state: &ClusterState, swarm: &SwarmView) -> bool {
    state.paused.is_none()
        && !committed.contains(member)
        && state.intent(member).is_none()
        && swarm
            .nodes
            .iter()
            .all(|node| node.address.as_ref() != Some(member))
}
