//! Members of ensembles, such as etcd, and the orders for their machines.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

use kit_model::{
    Address, BootReport, ClusterState, GroupSpec, Membership, ServiceMember, ServiceReport,
    ServiceStage, Spec,
};

use crate::observation::quorum::service_address;

/// Member that leaves a service.
pub(crate) struct Removal {
    pub(crate) address: Address,
    pub(crate) member: ServiceMember,
    /// Healthy member whose machine removes it.
    pub(crate) by: Address,
    pub(crate) by_ip: IpAddr,
}

/// Returns the members of the service of `address`, for the orders of its machine. `None` if
/// the service does not have this member, or its join is cancelled.
#[must_use]
pub fn membership(
    state: &ClusterState,
    spec: &Spec,
    services: &BTreeMap<Address, ServiceReport>,
    address: &Address,
) -> Option<Membership> {
    let group = spec
        .group_of(address)
        .filter(|group| group.service.is_some())?;
    let (id, members) = (address.within_group()?, state.services.get(&group.name)?);
    let own = members.get(id)?;
    let is_member = own.stage != ServiceStage::Joining;
    // A member that has to leave still counts for the quorum of the service, so it must be able to
    // start. One that has yet to join could do so after its removal.
    if !is_member && !stays(group, id, own) {
        return None;
    }
    let is_ordered = |removal: &Removal| {
        removal.by == *address && removal.member.removed_by == Some(removal.by_ip)
    };
    let removal = next_removal(state, group, services).filter(is_ordered);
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

/// Returns [`membership`] for all machines of stateful services that reported their state.
#[must_use]
pub fn memberships(
    state: &ClusterState,
    spec: &Spec,
    findings: &[(Address, BootReport)],
) -> BTreeMap<Address, Membership> {
    let services = service_reports(findings);
    let of = |address: &Address| {
        Some((
            address.clone(),
            membership(state, spec, &services, address)?,
        ))
    };
    services.keys().filter_map(of).collect()
}

/// Returns the reports about stateful services.
#[must_use]
pub fn service_reports(findings: &[(Address, BootReport)]) -> BTreeMap<Address, ServiceReport> {
    let report = |(address, found): &(Address, BootReport)| match found {
        BootReport::Service(report) => Some((address.clone(), report.clone())),
        _ => None,
    };
    findings.iter().filter_map(report).collect()
}

/// Returns the next member to remove from a service, while every joined member that stays is
/// healthy, which proves that the service has a quorum. Members that are down leave first. Others
/// wait until all new members joined.
///
/// An order may have been carried out already. So it is finished first, even if the revision has
/// its member again.
pub(crate) fn next_removal(
    state: &ClusterState,
    group: &GroupSpec,
    services: &BTreeMap<Address, ServiceReport>,
) -> Option<Removal> {
    let members = state.services.get(&group.name)?;
    if members.iter().all(|(id, member)| stays(group, id, member)) {
        return None;
    }
    let is_healthy = |address: &Address| {
        services
            .get(address)
            .is_some_and(|report| report.failure.is_none())
    };
    let has_joined = |address: &&Address| {
        let member = address.within_group().and_then(|id| members.get(id));
        member.is_some_and(|member| {
            member.stage == ServiceStage::Joined && member.removed_by.is_none()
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
        .any(|(id, member)| member.stage == ServiceStage::First && stays(group, id, member))
    {
        return None;
    }
    let is_complete = joined.len() == group.members.len();
    let all = members
        .iter()
        .map(|(id, member)| (service_address(group, id), *member));
    let leaving = all.filter(|(address, member)| {
        member.removed_by.is_some()
            || (!group.members.contains(address) && (is_complete || !is_healthy(address)))
    });
    let turn = |(address, member): &(Address, ServiceMember)| {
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
pub(crate) fn stays(group: &GroupSpec, id: &str, member: &ServiceMember) -> bool {
    member.removed_by.is_none()
        && group
            .members
            .iter()
            .any(|address| address.within_group() == Some(id))
}
