//! Search for a manager through which the cluster state can be read.

use std::sync::Arc;

use kit_controller::Context;
use kit_model::{
    Address, ClusterState, HostState, Inventory, Leadership, Spec, StateStore, StoreError,
    Versioned,
};
use kit_provider::AccessError;
use kit_system::{OperatorError, codes};
use tokio::time::timeout;

use crate::{Operator, Route};

/// A manager that answered.
#[derive(Clone)]
pub struct Reached {
    /// The manager.
    pub via: Address,
    /// The Swarm leader, as it reports.
    pub leader: Option<Address>,
    pub cluster_state: Option<Versioned<ClusterState>>,
    /// Access to its Docker Engine and machine.
    pub context: Context,
}

impl Reached {
    /// Returns the store of this manager.
    #[must_use]
    pub fn store(&self) -> &Arc<dyn StateStore> {
        &self.context.store
    }
}

/// Returns the members that may be managers: those of the managers' group, and all machines of
/// members.
pub(crate) fn candidates(spec: Option<&Spec>, inventory: Option<&Inventory>) -> Vec<Address> {
    let mut found: Vec<Address> = spec
        .and_then(Spec::manager_group)
        .map(|group| group.members.clone())
        .unwrap_or_default();
    for machine in inventory.into_iter().flat_map(Inventory::live_machines) {
        let address = &machine.ownership.address;
        // Slots are workers, which do not have the cluster state.
        if address.slot().is_none() && !found.contains(address) {
            found.push(address.clone());
        }
    }
    found
}

impl Operator {
    /// Finds a manager through which the cluster state can be read. Prefers the Swarm leader: a
    /// follower that lost its connection may return an old state.
    ///
    /// # Errors
    /// If none answers; with the error of each.
    pub async fn reach(&self, candidates: &[Address]) -> Result<Reached, OperatorError> {
        let only = self.connection.manager().map(std::slice::from_ref);
        let candidates = only.unwrap_or(candidates);
        let mut errors = Vec::new();
        let mut following = None;
        for via in candidates {
            match self.ask(via).await {
                Ok(reached) if reached.leader.as_ref() == Some(via) => return Ok(reached),
                Ok(reached) => {
                    following.get_or_insert(reached);
                }
                Err(why) => errors.push(format!("{via}: {why}")),
            }
        }
        following.ok_or_else(|| {
            let message = if errors.is_empty() {
                format!("cluster {} has no manager yet", self.cluster())
            } else {
                format!("no manager of {} answers", self.cluster())
            };
            OperatorError::new(codes::NO_MANAGER_ANSWERS, message).with_causes(errors).with_help(
                "`kitc status` shows which machines run; if the Swarm just lost its leader, try again in 20 s",
            )
        })
    }

    /// Like [`Self::reach`]. If none of `candidates` answers, tries the other machines with the
    /// volume of a manager: the file may have renamed or replaced all managers.
    pub(crate) async fn reach_any_manager(
        &self,
        candidates: &[Address],
    ) -> Result<Reached, OperatorError> {
        let error = match self.reach(candidates).await {
            Err(error)
                if self.connection.manager().is_none() && self.route() != Route::ProviderOnly =>
            {
                error
            }
            result => return result,
        };
        let Some(inventory) = self.try_list(None).await else {
            return Err(error);
        };
        let mut others = self::candidates(None, Some(&inventory));
        others.retain(|member| !candidates.contains(member) && inventory.has_joined(member));
        self.reach(&others).await.map_err(|_| error)
    }

    async fn ask(&self, via: &Address) -> Result<Reached, AccessError> {
        let context = self.connection.context_of(via);
        let time_limit = self.time_limit();
        let answer = async {
            match context.host.state().await {
                HostState::Running(_) => {}
                HostState::Frozen => return Err("does not answer".into()),
                HostState::Down(why) => return Err(why.into()),
            }
            let leader = match context.detector.observe().await {
                Leadership::Leader => Some(via.clone()),
                Leadership::Follower(leader) => leader,
                other => return Err(other.why_no_leader().unwrap_or_default().into()),
            };
            let cluster_state =
                context
                    .store
                    .cluster_state()
                    .await
                    .map_err(|error| match error {
                        StoreError::Unavailable(why) => AccessError::Unavailable(why),
                        other => AccessError::other(other),
                    })?;
            Ok::<_, AccessError>((leader, cluster_state))
        };
        let (leader, cluster_state) = timeout(time_limit, answer)
            .await
            .map_err(|_| format!("no answer within {} s", time_limit.as_secs()))??;
        Ok(Reached {
            via: via.clone(),
            leader,
            cluster_state,
            context,
        })
    }
}
