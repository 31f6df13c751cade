//! Raft state of a manager, through the `kitc` on its machine. That works without a Swarm leader.

use std::time::Duration;

use futures_util::future::join_all;
use kit_model::{Address, ManagerState, Spec};
use kit_planner::majority;
use kit_provider::AccessError;
use kit_system::codes;
use tokio::time::timeout;

use crate::connection::commands::remote_failure;
use crate::{Operator, Progress, Recovery, Result};

/// Timeout for a manager to report a leader, with the login. Without one, Docker answers after 20
/// s.
pub(crate) const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

impl Operator {
    /// Starts the Swarm again from the Raft state of `member`, as its only manager.
    pub(crate) async fn force_new_cluster(
        &self,
        spec: &Spec,
        member: &Address,
        recovery: &Recovery,
        progress: &dyn Progress,
    ) -> Result<()> {
        progress.step(&format!(
            "{member}: start the Swarm again from its Raft state"
        ));
        let started = self
            .run_kitc(spec, member, recovery, &["boot", "--force-new-cluster"])
            .await;
        started.map(drop).map_err(|error| {
            remote_failure(codes::NOT_IN_SWARM, member, error)
                .with_help("run the same command again to continue")
        })
    }

    /// Returns the Swarm state on the volume of `member`.
    pub(crate) async fn state_of(
        &self,
        spec: &Spec,
        member: &Address,
        recovery: &Recovery,
    ) -> Result<ManagerState, AccessError> {
        let state = self.read_state(spec, member, recovery).await?;
        state.ok_or_else(|| "its volume has no Swarm state".into())
    }

    /// Like [`Self::state_of`], but returns none if the volume has no state.
    pub(crate) async fn read_state(
        &self,
        spec: &Spec,
        member: &Address,
        recovery: &Recovery,
    ) -> Result<Option<ManagerState>, AccessError> {
        let answer = self.run_kitc(spec, member, recovery, &["boot", "--state"]);
        serde_json::from_slice(&self.in_time(answer).await?).map_err(AccessError::other)
    }

    async fn run_kitc(
        &self,
        spec: &Spec,
        member: &Address,
        recovery: &Recovery,
        arguments: &[&str],
    ) -> Result<Vec<u8>, AccessError> {
        match (&recovery.tunnel, spec.ip_of(member)) {
            (Some(tunnel), Some(ip)) => Ok(tunnel.run_kitc(ip, arguments).await?),
            _ => self.connection.run_kitc(member, arguments).await,
        }
    }

    /// Returns one of `managers` whose Docker reports a leader, by asking the `kitc` on their
    /// machines.
    pub(crate) async fn manager_with_leader(
        &self,
        spec: &Spec,
        managers: &[Address],
        recovery: &Recovery,
    ) -> Option<Address> {
        let leads = async |member: &Address| {
            let state = timeout(LEADER_TIMEOUT, self.state_of(spec, member, recovery)).await;
            matches!(state, Ok(Ok(state)) if state.has_leader).then(|| member.clone())
        };
        join_all(managers.iter().map(leads))
            .await
            .into_iter()
            .flatten()
            .next()
    }
}

/// Returns the number of voters that an election needs.
pub(super) fn majority_of(voters: usize) -> usize {
    majority(u32::try_from(voters).unwrap_or(u32::MAX)) as usize
}
