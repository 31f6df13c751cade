//! Stateful services, such as etcd. Their members join, stop and leave one at a time, while all others are healthy.
//!
//! A service that gets several members at once, or a longer list of members before its old ones know it, splits or loses its data.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use kit_model::{
    Address, BootReport, ClusterState, Condition, Generation, GroupSpec, Machine, Membership, Operation, OperationKind,
    ServiceMember, ServiceReport, ServiceStage, Spec,
};

use super::{MemberContext, Planner, RESERVED_OPERATIONS, StepResult};
use crate::observed::NodeHealth;

/// Member that leaves a service.
struct Removal {
    address: Address,
    member: ServiceMember,
    /// Healthy member whose machine removes it.
    by: Address,
}

/// Returns the members of the service of `address`, for the orders of its machine. `None` if neither the revision nor the service has
/// this member, or the service was not created yet.
#[must_use]
pub fn membership(
    state: &ClusterState,
    spec: &Spec,
    services: &BTreeMap<Address, ServiceReport>,
    address: &Address,
) -> Option<Membership> {
    let group = spec.group_of(address).filter(|group| group.service.is_some())?;
    let (id, members) = (address.within_group()?, state.services.get(&group.name)?);
    let recorded = members.get(id).filter(|member| member.stage != ServiceStage::Joining);
    // A member that has to leave still counts for the quorum of the service, so it must be able to start.
    let ip = spec.members.get(address).and_then(|member| member.ip).or(recorded.map(|member| member.ip))?;
    let is_member = recorded.is_some();
    let others = members.iter().map(|(id, member)| (id.clone(), member.ip));
    let members = others.chain([(id.to_owned(), ip)]).collect();
    let removal = next_removal(state, group, services).filter(|removal| removal.by == *address);
    Some(Membership { ip, members, is_member, remove: removal.map(|removal| (removal.address, removal.member)) })
}

/// Returns [`membership`] for all machines of stateful services that reported their state.
#[must_use]
pub fn memberships(
    state: &ClusterState,
    spec: &Spec,
    findings: &[(Address, BootReport)],
) -> BTreeMap<Address, Membership> {
    let services = service_reports(findings);
    let of = |address: &Address| Some((address.clone(), membership(state, spec, &services, address)?));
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

/// Returns the next member to remove from a service, while every joined member that stays is healthy, which proves that the service has a
/// quorum. Members that are down leave first. Others wait until all new members joined.
fn next_removal(
    state: &ClusterState,
    group: &GroupSpec,
    services: &BTreeMap<Address, ServiceReport>,
) -> Option<Removal> {
    let members = state.services.get(&group.name)?;
    if members.keys().all(|id| group.members.iter().any(|address| address.within_group() == Some(id))) {
        return None;
    }
    let is_healthy = |address: &Address| services.get(address).is_some_and(|report| report.failure.is_none());
    let has_joined = |address: &&Address| {
        let member = address.within_group().and_then(|id| members.get(id));
        member.is_some_and(|member| member.stage == ServiceStage::Joined)
    };
    let joined: Vec<&Address> = group.members.iter().filter(has_joined).collect();
    if !joined.iter().all(|address| is_healthy(address)) {
        return None;
    }
    let is_complete = joined.len() == group.members.len();
    let all = members.iter().map(|(id, member)| (Address::new(format!("{}.{id}", group.name)), *member));
    let leaving = all.filter(|(address, _)| !group.members.contains(address) && (is_complete || !is_healthy(address)));
    let (address, member) = leaving.min_by_key(|(address, _)| (is_healthy(address), Reverse(address.clone())))?;
    Some(Removal { address, member, by: (*joined.first()?).clone() })
}

impl<'s> Planner<'s> {
    /// Plans the next steps of a stateful service.
    pub(super) fn plan_service(&mut self, group: &'s GroupSpec) {
        self.record_members(group);
        for address in &group.members {
            let it = MemberContext::new(self.input, group, address);
            if self.service_member(&it).is_some() {
                self.plan_member(&it);
            } else {
                let result = self.start_joining(&it);
                self.report(address, result);
            }
        }
        let members = self.next_state.state().services.get(&group.name);
        let has_changed = members.is_none_or(|members| {
            members.len() != group.members.len() || members.values().any(|member| member.stage == ServiceStage::Joining)
        });
        if !has_changed {
            self.update_members(group);
        }
    }

    /// Records who belongs to a service: all members when it is created, later those that join, until another one removed them.
    fn record_members(&mut self, group: &GroupSpec) {
        let input = self.input;
        let Some(members) = self.next_state.state().services.get(&group.name) else {
            // If the group existed before, its volumes have the data of the service, and members without one join it.
            let has_data = |address: &&Address| input.observed.member(address).volume().is_some();
            let returns = group.members.iter().any(|address| has_data(&address));
            let stage = if returns { ServiceStage::Joined } else { ServiceStage::First };
            let since = self.next_state.generation();
            let member = |address: &Address| {
                let ip = input.spec.members.get(address)?.ip?;
                Some((address.within_group()?.to_owned(), ServiceMember { ip, since, stage }))
            };
            let first = group.members.iter().filter(|address| !returns || has_data(address));
            let members = first.filter_map(member).collect();
            return self.next_state.set_service(&group.name, members);
        };
        let mut members = members.clone();
        for (by, report) in &input.swarm.services {
            let Some((removed, since)) = &report.removed else { continue };
            if by.group() == group.name && removed.group() == group.name && removed != by {
                members.retain(|id, member| removed.within_group() != Some(id) || member.since != *since);
            }
        }
        for (id, member) in &mut members {
            let address = Address::new(format!("{}.{id}", group.name));
            // The former machine of a member that joins again may still seem healthy.
            let is_new = |machine: &Machine| machine.ownership.generation >= member.since;
            if input.observed.is_healthy(&address) && input.observed.member(&address).live().all(is_new) {
                member.stage = ServiceStage::Joined;
            }
        }
        self.next_state.set_service(&group.name, members);
    }

    /// Returns the record of a member in its service.
    pub(super) fn service_member(&self, it: &MemberContext<'s>) -> Option<ServiceMember> {
        self.next_state.state().services.get(&it.group.name)?.get(it.address.within_group()?).copied()
    }

    /// Records that a member joins its service, or joins it again because its data is lost. If no other one has data, it starts the service.
    pub(super) fn join_service(&mut self, it: &MemberContext<'s>, since: Generation) {
        let (Some(members), Some(id)) =
            (self.next_state.state().services.get(&it.group.name), it.address.within_group())
        else {
            return;
        };
        let Some(ip) = it.member.and_then(|member| member.ip) else { return };
        let mut members = members.clone();
        let has_data = members.iter().any(|(other, member)| other != id && member.stage == ServiceStage::Joined);
        let stage = if has_data { ServiceStage::Joining } else { ServiceStage::First };
        members.insert(id.to_owned(), ServiceMember { ip, since, stage });
        self.next_state.set_service(&it.group.name, members);
    }

    /// Creates the machine of a new member, if all others are healthy and none of them is being replaced.
    fn start_joining(&mut self, it: &MemberContext<'s>) -> StepResult {
        let is_busy = |(address, operation): &(&Address, &Operation)| {
            it.group.members.contains(address) && operation.kind != OperationKind::Remove
        };
        let busy = self.next_state.state().operations.iter().find(is_busy).map(|(address, _)| address.clone());
        if let Some(address) = busy.or_else(|| self.unhealthy_member(it)) {
            return Err(Condition::AnotherDisrupted { address });
        }
        let revision = &self.input.spec.revision;
        self.next_state.start(&it.address, OperationKind::Create, revision, RESERVED_OPERATIONS, self.input.policy)?;
        self.join_service(it, self.next_state.generation());
        match it.observed.live().next() {
            Some(machine) => self.mark_and_terminate(it, machine, "it has left the service, and joins again"),
            None => {
                self.plan_member(it);
                Ok(())
            }
        }
    }

    /// Checks that the machine of a member may be stopped: its service reported that it is down, or is healthy on all other members.
    pub(super) fn may_stop_service(&self, it: &MemberContext<'s>) -> StepResult {
        let is_down = it.observed.assess(it.group.role, it.has_volume()).node == NodeHealth::Down;
        match self.unhealthy_member(it).filter(|_| !is_down) {
            Some(address) => Err(Condition::AnotherDisrupted { address }),
            None => Ok(()),
        }
    }

    /// Another member of the service that is not healthy.
    fn unhealthy_member(&self, it: &MemberContext<'s>) -> Option<Address> {
        let members = self.next_state.state().services.get(&it.group.name)?;
        let mut others = members.keys().map(|id| Address::new(format!("{}.{id}", it.group.name)));
        others.find(|address| *address != it.address && !self.input.observed.is_healthy(address))
    }

    /// Checks that a member that the revision no longer has left its service.
    pub(super) fn has_left_service(&self, it: &MemberContext<'s>) -> StepResult {
        if it.group.service.is_none() || self.service_member(it).is_none() {
            return Ok(());
        }
        let removal = next_removal(self.next_state.state(), it.group, &self.input.swarm.services);
        Err(Condition::LeavingService { by: removal.map(|removal| removal.by) })
    }
}
