//! False reports: root on a machine can send the leader any report about its own member.

use std::time::Duration;

use kit_model::{
    Address, BootReport, ClusterState, Generation, NewNodeReason, Observation, millis,
};

use super::Simulation;

/// Time for which a machine repeats one false report.
const SAME_REPORT_FOR: Duration = Duration::from_secs(15);

impl Simulation {
    /// Replaces the reports of the members that lie.
    pub(super) fn falsify_reports(&self, seen: &mut Observation) {
        let Ok(Some(state)) = &seen.cluster_state else {
            return;
        };
        let turn = usize::try_from(self.at.as_millis() / millis(SAME_REPORT_FOR)).unwrap_or(0);
        for liar in &self.liars {
            let mut reports = seen.boot_reports.iter_mut();
            if let Some((_, BootReport::Ensemble(report))) =
                reports.find(|(address, _)| address == liar)
            {
                report.removed = false_removal(&state.value, liar, turn).or(report.removed.take());
            } else if let Some(report) = self.false_boot_report(liar, turn) {
                seen.boot_reports.retain(|(address, _)| address != liar);
                seen.boot_reports.push((liar.clone(), report));
            }
        }
    }

    /// Returns a report of trouble, if the node of `liar` has none.
    fn false_boot_report(&self, liar: &Address, turn: usize) -> Option<BootReport> {
        let machine = self.cloud.newest_machine(liar)?;
        self.cloud
            .node_of_machine(machine)
            .filter(|node| node.healthy)?;
        Some(match turn % 4 {
            0 => BootReport::NewNode(NewNodeReason::NoState),
            1 => BootReport::Refused("the disk is blank".to_owned()),
            2 => BootReport::DockerFails("exit status: 1".to_owned()),
            _ => BootReport::Rebalance(machine.ownership.generation),
        })
    }
}

/// Returns another member of the ensemble of `liar`, which `liar` has no order to remove.
fn false_removal(
    state: &ClusterState,
    liar: &Address,
    turn: usize,
) -> Option<(Address, Generation)> {
    let members = state.ensembles.get(liar.group())?;
    let own_ip = members.get(liar.within_group()?)?.ip;
    let (id, victim) = members.iter().nth(turn % members.len())?;
    let is_false = victim.ip != own_ip && victim.removed_by != Some(own_ip);
    is_false.then(|| (Address::new(format!("{}.{id}", liar.group())), victim.since))
}
