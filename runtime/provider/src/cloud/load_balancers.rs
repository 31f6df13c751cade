//! Targets of load balancers.

use kit_model::{ClusterUid, MachineId, ResourceId};

use super::provider::change;
use super::{CloudError, CloudProvider, CloudResult, Scope};

impl CloudProvider {
    /// Adds machines of the cluster to one of its load balancers, or removes them. Machines that
    /// are gone are left out.
    pub(super) async fn set_targets(
        &self,
        uid: &ClusterUid,
        id: &ResourceId,
        ids: &[MachineId],
        is_target: bool,
    ) -> CloudResult {
        let (resources, machines) =
            tokio::try_join!(self.resources(uid), self.machines_in(Scope::Cluster(uid)))?;
        let found = resources.iter().find_map(|(_, resource)| {
            let load_balancer = resource.load_balancer.as_ref()?;
            (load_balancer.id == *id).then_some((resource, load_balancer))
        });
        let Some((resource, listed)) = found else {
            let why = format!("the cluster has no load balancer {id}");
            return Err(CloudError::NotFound(why));
        };
        let needs_change = |id: &MachineId| match is_target {
            true => !listed.is_registered(id),
            false => listed.error.is_some() || listed.targets.contains_key(id),
        };
        let is_own = |id: &MachineId| {
            machines
                .iter()
                .any(|machine| machine.id == *id && machine.owner(uid).is_some())
        };
        let ids = Vec::from_iter(
            ids.iter()
                .filter(|id| is_own(id) && needs_change(id))
                .cloned(),
        );
        if ids.is_empty() {
            return Ok(());
        }
        change(
            "change targets",
            self.cloud.set_targets(resource, &ids, is_target),
        )
        .await
    }
}
