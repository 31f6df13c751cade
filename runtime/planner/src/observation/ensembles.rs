//! Members of ensembles, such as etcd, and the orders for their machines.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

use kit_model::{
    Address, BootReport, ClusterState, EnsembleMember, EnsembleReport, EnsembleStage, GroupSpec,
    Membership, Spec,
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

/// Returns the members of the ensemble of `address`, for the orders of its machine. `None` if
/// the ensemble does not have this member, or its join is cancelled.
#[must_use]
pub fn membership(
    state: &ClusterState,
    spec: &Spec,
    ensembles: &BTreeMap<Address, EnsembleReport>,
    address: &Address,
) -> Option<Membership> {
    let group = spec
        .group_of(address)
        .filter(|group| group.ensemble.is_some())?;
    let (id, members) = (address.within_group()?, state.ensembles.get(&group.name)?);
    let own = members.get(id)?;
    let is_member = own.stage != EnsembleStage::Joining;
    // A member that has to leave still counts for the quorum of the ensemble, so it must be able to
    // start. One that has yet to join could do so after its removal.
    if !is_member && !stays(group, id, own) {
        return None;
    }
    let is_ordered = |removal: &Removal| {
        removal.by == *address && removal.member.removed_by == Some(removal.by_ip)
    };
    let removal = next_removal(state, group, ensembles).filter(is_ordered);
    Some(Membership {
        ip: own.ip,
        members: members
            .iter()
            .map(|(id, member)| (id.clone(), member.ip))
            .collect(),
        is_member,
        remove: removal.map(|removal| (removal.address, removal.member)),
    })
}

/// Returns [`membership`] for all machines of ensembles that reported their state.
#[must_use]
pub fn memberships(
    state: &ClusterState,
    spec: &Spec,
    findings: &[(Address, BootReport)],
) -> BTreeMap<Address, Membership> {
    let ensembles = ensemble_reports(findings);
    let of = |address: &Address| {
        Some((
            address.clone(),
            membership(state, spec, &ensembles, address)?,
        ))
    };
    ensembles.keys().filter_map(of).collect()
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

/// Returns the next member to remove from an ensemble, while every joined member that stays is
/// healthy, which proves that the ensemble has a quorum. Members that are down leave first. Others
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
    // A termination that was safe with all members may still arrive.
    let is_ending = |address: &Address| {
        state
            .operations
            .get(address)
            .is_some_and(|operation| !operation.pending_termination.is_empty())
    };
    // An operator may stop a paused member at any time (I31).
    let is_reliable = |address: &&Address| {
        is_healthy(address) && !is_ending(address) && !state.paused_members.contains_key(*address)
    };
    if !joined.iter().all(is_reliable) {
        return None;
    }
    // A first member that has not started yet needs the same list of members as those that have.
    if members
        .iter()
        .any(|(id, member)| member.stage == EnsembleStage::First && stays(group, id, member))
    {
        return None;
    }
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
