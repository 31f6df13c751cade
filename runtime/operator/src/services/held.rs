//! Members that take no task, because they have lost a disk with data.

use itertools::Itertools as _;
use kit_model::{Address, Condition, Kitc, ServiceMode};
use kit_system::{OperatorError, codes};

use crate::{Changed, ClusterView, ConditionReport, Operator, Result};

impl ClusterView {
    /// Returns a condition for each lost disk. It comes from the cluster state, so it does not end
    /// during an election or a pause.
    pub(crate) fn lost_disks(&self) -> Vec<ConditionReport> {
        let workload = self
            .swarm
            .as_ref()
            .map(|swarm| swarm.workload.clone())
            .unwrap_or_default();
        let records = self.last_state().into_iter().flat_map(|state| &state.disks);
        let lost = records.filter(|(_, record)| record.is_lost);
        lost.filter_map(|(volume, record)| {
            let owners = record
                .undecided(&workload)
                .filter(|owners| !owners.is_empty())?;
            let moved = workload.services().iter().filter(|service| {
                let placed = service.task_nodes().count();
                owners.contains(&service.name)
                    && matches!(service.mode, ServiceMode::Replicated(wanted @ 1..) if placed >= wanted as usize)
            });
            let moved = moved.map(|service| &service.name).join(", ");
            let mut report = ConditionReport::new(Some(volume), &Condition::DataLost { owners }, self.wording);
            if !record.predecessors.is_empty() {
let data = record.predecessors.iter().map(|(service, home)| format!("{service} on {home}")).join(", ");
report.message.problem = format!("it is new, and lacks the data of {data}, so its node takes no task");
}
if !moved.is_empty() {
                report.message.advice += &format!(". Docker already runs {moved} on other nodes, without that data");
            }
            if self.last_spec().is_some_and(|spec| spec.repository().is_some()) {
                let member = volume.owner().unwrap_or_else(|| volume.clone());
                report.command = Some(Kitc::Restore(member.as_str().into()).to_string());
            }
            Some(report)
        })
        .collect()
    }
}

impl Operator {
    /// Records that a held member has the data of `services` again. Returns the services that it
    /// still waits for. `began_with` is an observation from before the restore; the default is now.
    ///
    /// # Errors
    /// If no manager answers, or the member does not wait for one of them.
    pub async fn confirm_restored(
        &self,
        member: &Address,
        services: &[String],
        began_with: Option<&ClusterView>,
    ) -> Result<(Changed, Vec<String>)> {
        let spec = self.spec_to_change(None).await?;
        let view = self.view(Some(&spec)).await?;
        let workload = &view.require_swarm()?.workload;
        let awaited = |state: &kit_model::ClusterState| {
            let lost = state.disks_of(member).filter(|(_, record)| record.is_lost);
            let names = lost.filter_map(|(_, record)| record.undecided(workload));
            names.flatten().unique().collect_vec()
        };
        let before = awaited(self.require_state(&view)?);
        if let Some(other) = services.iter().find(|name| !before.contains(name)) {
            let why =
                format!("{member} does not wait for the data of {other}; nothing was changed");
            return Err(
                OperatorError::new(codes::CHANGE_REFUSED, why).with_help(format!(
                    "`{}` names the members that wait, and their services",
                    Kitc::Status
                )),
            );
        }
        let mut nodes = began_with
            .unwrap_or(&view)
            .require_swarm()?
            .nodes_of(member);
        let node = nodes
            .find(|node| node.is_ready() && node.is_recorded_as(member))
            .map(|node| &node.id);
        let changed = self
            .change_state(None, None, &|state| {
                let mut next = state.clone();
                for name in services {
                    next.confirm_restored(member, node, name);
                }
                Ok(next)
            })
            .await?;
        let left = awaited(&changed.now.value);
        Ok((changed, left))
    }
}
