//! Members of ensembles, such as etcd: their reports, and which one leaves next.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

use kit_model::{
    Address, BootReport, ClusterState, EnsembleMember, EnsembleReport, EnsembleStage, GroupSpec,
};

use crate::observation::quorum::ensemble_address;

/// Member that leaves an ensemble.
pub(crate) struct Removal {
    pub(crate) address: Address,
    pub(crate) member: EnsembleMember,
    /// Healthy member whose machine removes it.
    pub(crate) by: Address,
    pub(crate) by_ip: IpAddr,
}

/// Returns the reports about ensembles.
#[must_use]
pub fn ensemble_reports(findings: &[(Address, BootReport)]) -> BTreeMap<Address, EnsembleReport> {
    let report = |(address, found): &(Address, BootReport)| match found {
        BootReport::Ensemble(report) => Some((address.clone(), report.clone())),
        _ => None,
    };
    findings.iter().filter_map(report).collect()
}

/// Returns the next member to remove from an ensemble.
/// Members that are down leave first. Others
/// wait until all new members joined.
///
/// An order may have been carried out already. So it is finished first, even if the revision has
/// its member again.
pub(crate) fn next_removal(
    state: &ClusterState,
    group: &GroupSpec,
    ensembles: &BTreeMap<Address, EnsembleReport>,
) -> Option<Removal> {
    let members = state.ensembles.get(&group.name)?;
    if members.iter().all(|(id, member)| stays(group, id, member)) {
        return None;
    }
    let is_healthy = |address: &Address| {
        ensembles
            .get(address)
            .is_some_and(|report| report.failure.is_none())
    };
    let has_joined = |address: &&Address| {
        let member = address.within_group().and_then(|id| members.get(id));
        member.is_some_and(|member| {
            member.stage == EnsembleStage::Joined && member.removed_by.is_none()
        })
    };
    let joined: Vec<&Address> = group.members.iter().filter(has_joined).collect();
    let is_complete = joined.len() == group.members.len();
    let all = members
        .iter()
        .map(|(id, member)| (ensemble_address(group, id), *member));
    let leaving = all.filter(|(address, member)| {
        member.removed_by.is_some()
            || (!group.members.contains(address) && (is_complete || !is_healthy(address)))
    });
    let turn = |(address, member): &(Address, EnsembleMember)| {
        (
            member.removed_by.is_none(),
            is_healthy(address),
            Reverse(address.clone()),
        )
    };
    let (address, member) = leaving.min_by_key(turn)?;
    let by = *joined.first()?;
    Some(Removal {
        address,
        member,
        by: by.clone(),
        by_ip: members.get(by.within_group()?)?.ip,
    })
}

/// True if the revision has a member, and its removal is not ordered.
pub(crate) fn stays(group: &GroupSpec, id: &str, member: &EnsembleMember) -> bool {
    member.removed_by.is_none()
        && group
            .members
            .iter()
            .any(|address| address.within_group() == Some(id))
}
