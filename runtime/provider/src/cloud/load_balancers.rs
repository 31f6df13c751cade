//! Targets of load balancers.

use kit_model::{Admission, ClusterUid, MachineId, ResourceId};

use super::provider::change;
use super::{CloudError, CloudProvider, CloudResult};

impl CloudProvider {
    /// Adds machines of the cluster to one of its load balancers, or removes them. Machines that
    /// are gone are left out.
    pub(super) async fn set_targets(
        &self,
        uid: &ClusterUid,
        id: &ResourceId,
        ids: &[MachineId],
        is_target: bool,
        lease: Admission<'_>,
    ) -> CloudResult {
        let (resources, machines) = tokio::try_join!(self.resources(uid), self.machines())?;
        let found = resources.iter().find_map(|(_, resource)| {
            let load_balancer = resource.load_balancer.as_ref()?;
            (load_balancer.id == *id).then_some((resource, &load_balancer.targets))
        });
        let Some((resource, targets)) = found else {
            let why = format!("the cluster has no load balancer {id}");
            return Err(CloudError::NotFound(why));
        };
        for machine in machines.iter().filter(|it| ids.contains(&it.id)) {
            if machine.owner(uid).is_some() && targets.contains_key(&machine.id) != is_target {
                let request = self.cloud.set_target(resource, machine, is_target);
                change("change target", lease, request).await?;
            }
        }
        Ok(())
    }
}
