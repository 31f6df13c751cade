//! Stateful services, such as etcd. Their members join, stop and leave one at a time, while all
//! others are healthy.
//!
//! A service that gets several members at once, or a longer list of members before its old ones
//! know it, splits or loses its data.
//!
//! A member's report is never an order. A removal counts only if the cluster state ordered it from
//! the member that reports it. A member that joins again gives up its volume only with an
//! operator's approval.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

use kit_model::{
    Address, Approval, BootReport, ClusterState, Condition, Generation, GroupSpec, Machine,
    Membership, OperationKind, ServiceMember, ServiceReport, ServiceStage, Spec, Volume,
};

use crate::plan::gate::{Cause, Disruption, Harm, wait_for};
use crate::plan::{MemberContext, Planner, RESERVED_OPERATIONS, StepResult};
use crate::quorum::{leaving_service_members, service_address};
use crate::timers::Timer;

/// Member that leaves a service.
struct Removal {
    address: Address,
    member: ServiceMember,
    /// Healthy member whose machine removes it.
    by: Address,
    by_ip: IpAddr,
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
fn next_removal(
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
fn stays(group: &GroupSpec, id: &str, member: &ServiceMember) -> bool {
    member.removed_by.is_none()
        && group
            .members
            .iter()
            .any(|address| address.within_group() == Some(id))
}

/// Returns the condition of a member that must join its service again, and has a volume from
/// before.
pub(crate) fn former_volume(volume: &Volume) -> Condition {
    let why = format!(
        "the member has left its service, and can join again only with an empty one. Kit keeps {}",
        volume.id
    );
    Condition::NewNode {
        node: None,
        why,
        keeps_disk: false,
    }
}

impl<'s> Planner<'s> {
    /// Returns the members of a group's service in the next cluster state.
    fn members_of(&self, group: &GroupSpec) -> Option<&BTreeMap<String, ServiceMember>> {
        self.next_state.services.get(&group.name)
    }

    /// Plans the next steps of a stateful service.
    pub(crate) fn plan_service(&mut self, group: &'s GroupSpec) {
        self.record_members(group);
        self.order_removal(group);
        for address in &group.members {
            let context = self.input.member(address);
            if self.service_member(&context).is_some() || self.check_not_paused(address).is_err() {
                self.plan_member(&context);
            } else {
                let result = self.start_joining(&context);
                self.report(address, result);
            }
        }
        self.repair_leaving_members(group);
        let members = self.members_of(group);
        let has_changed = members.is_none_or(|members| {
            let changes = |member: &ServiceMember| {
                member.stage == ServiceStage::Joining || member.removed_by.is_some()
            };
            members.len() != group.members.len() || members.values().any(changes)
        });
        if !has_changed {
            self.update_members(group);
        }
    }

    /// Records who belongs to a service: all members when it is created, later those that join,
    /// until another one removed them.
    fn record_members(&mut self, group: &GroupSpec) {
        let input = self.input;
        let Some(members) = self.members_of(group) else {
            if !input.inventory.complete {
                return;
            }
            // If the group existed before, its volumes have the data of the service, and members
            // without one join it.
            let has_data = |address: &&Address| input.observed.member(address).volume().is_some();
            let returns = group.members.iter().any(|address| has_data(&address));
            let stage = if returns {
                ServiceStage::Joined
            } else {
                ServiceStage::First
            };
            let since = self.next_state.generation();
            let member = |address: &Address| {
                let ip = input.spec.members.get(address)?.ip?;
                Some((
                    address.within_group()?.to_owned(),
                    ServiceMember {
                        ip,
                        since,
                        stage,
                        removed_by: None,
                    },
                ))
            };
            let first = group
                .members
                .iter()
                .filter(|address| !returns || has_data(address));
            let members = first.filter_map(member).collect();
            self.next_state.services.insert(group.name.clone(), members);
            return;
        };
        let mut members = members.clone();
        if members
            .iter()
            .all(|(id, member)| self.has_never_started(group, id, member))
        {
            // No machine has the first list of members yet, and later none could change it without
            // the removed ones.
            members.retain(|id, member| stays(group, id, member));
        }
        for (by, report) in &input.swarm.services {
            let Some((removed, since)) = &report.removed else {
                continue;
            };
            if by.group() == group.name && removed.group() == group.name && removed != by {
                let Some(reporter) = by.within_group().and_then(|id| members.get(id)).copied()
                else {
                    continue;
                };
                let is_ordered = |member: &ServiceMember| member.removed_by == Some(reporter.ip);
                members.retain(|id, member| {
                    removed.within_group() != Some(id)
                        || member.since != *since
                        || !is_ordered(member)
                });
            }
        }
        for (id, member) in &mut members {
            let address = service_address(group, id);
            // The former machine of a member that joins again may still seem healthy.
            let is_new = |machine: &Machine| machine.ownership.generation >= member.since;
            if input.observed.is_healthy(&address)
                && input.observed.member(&address).live().all(is_new)
            {
                member.stage = ServiceStage::Joined;
            }
        }
        self.next_state.services.insert(group.name.clone(), members);
    }

    /// True if no machine was ever requested for a first member of a service.
    fn has_never_started(&self, group: &GroupSpec, id: &str, member: &ServiceMember) -> bool {
        let input = self.input;
        if member.stage != ServiceStage::First || !input.inventory.complete {
            return false;
        }
        let address = service_address(group, id);
        input.observed.member(&address).machines.is_empty()
            && !input.state.failures.contains_key(&address)
            && input
                .state
                .operations
                .get(&address)
                .is_none_or(|operation| operation.request_hash.is_none())
    }

    /// Records which member removes which one next. Its machine gets the order once it is
    /// committed.
    fn order_removal(&mut self, group: &GroupSpec) {
        let Some(members) = self.members_of(group) else {
            return;
        };
        if members.iter().all(|(id, member)| stays(group, id, member)) {
            return;
        }
        let mut members = members.clone();
        if let Some(removal) = next_removal(&self.next_state, group, &self.input.swarm.services)
            && !self.may_be_joining(&removal)
            && let Some(member) = removal
                .address
                .within_group()
                .and_then(|id| members.get_mut(id))
        {
            member.removed_by = Some(removal.by_ip);
            // Those that have not started yet could no longer start with the first list of members.
            for member in members
                .values_mut()
                .filter(|member| member.stage == ServiceStage::First)
            {
                member.removed_by.get_or_insert(removal.by_ip);
            }
        }
        if !members
            .iter()
            .any(|(id, member)| stays(group, id, member) && member.stage == ServiceStage::Joined)
        {
            // No member is left to carry out an order.
            members
                .values_mut()
                .for_each(|member| member.removed_by = None);
        }
        self.next_state.services.insert(group.name.clone(), members);
    }

    /// True if a script may still add a member to its service, with orders from before the revision.
    fn may_be_joining(&self, removal: &Removal) -> bool {
        let (input, address) = (self.input, &removal.address);
        removal.member.stage == ServiceStage::Joining
            && removal.member.removed_by.is_none()
            && !input
                .left(
                    Timer::Demotion,
                    address.as_str(),
                    Membership::VALID_FOR + Membership::SCRIPT_TIMEOUT,
                )
                .is_zero()
    }

    /// Returns the record of a member in its service.
    pub(crate) fn service_member(&self, member: &MemberContext<'s>) -> Option<ServiceMember> {
        self.members_of(member.group)?
            .get(member.address.within_group()?)
            .copied()
    }

    /// Records that a member joins its service, or joins it again because its data is lost. If no
    /// other one has data, it starts the service.
    pub(crate) fn join_service(&mut self, context: &MemberContext<'s>, since: Generation) {
        let stage = if self.others_have_data(context) {
            ServiceStage::Joining
        } else {
            ServiceStage::First
        };
        if let Some(members) = self.next_state.services.get_mut(&context.group.name)
            && let Some(id) = context.address.within_group()
            && let Some(ip) = context.member.and_then(|member| member.ip)
        {
            members.insert(
                id.to_owned(),
                ServiceMember {
                    ip,
                    since,
                    stage,
                    removed_by: None,
                },
            );
        }
    }

    /// Records that a member does not join its service, because an operator gave it a volume with
    /// data.
    pub(crate) fn keep_service_data(&mut self, context: &MemberContext<'s>) {
        if let Some(members) = self.next_state.services.get_mut(&context.group.name)
            && let Some(id) = context.address.within_group()
            && let Some(member) = members.get_mut(id)
        {
            member.stage = ServiceStage::Joined;
        }
    }

    /// True if another member has the data of the service.
    fn others_have_data(&self, member: &MemberContext<'s>) -> bool {
        self.service_peers(member)
            .any(|(_, peer)| peer.stage == ServiceStage::Joined)
    }

    /// Creates the machine of a new member, if all others are healthy and none of them is being
    /// replaced.
    fn start_joining(&mut self, member: &MemberContext<'s>) -> StepResult {
        // It may have a volume and a machine from before its removal.
        self.input.check_listing()?;
        let is_approved = self.is_approved(&Approval::ReplaceVolume(member.address.clone()));
        if let Some(volume) = member.observed.volume().filter(|_| {
            !is_approved
                && self.restore_order(&member.address).is_none()
                && self.others_have_data(member)
        }) {
            return Err(former_volume(volume));
        }
        // A repair from before its removal may still create a machine, which would get the former
        // volume.
        let has_requested = self
            .input
            .state
            .operations
            .get(&member.address)
            .is_some_and(|own| own.request_hash.is_some());
        let former = member.observed.newest();
        if has_requested && former.is_none() {
            self.input.check_no_late_machine(&member.address)?;
        }
        let busy = self
            .service_peers(member)
            .map(|(address, _)| address)
            .find(|peer| member.group.members.contains(peer) && self.operation(peer).is_some());
        wait_for(busy.or_else(|| self.unhealthy_member(member)).as_ref())?;
        // One commit must record the new member and mark its former machine for termination.
        let permit = former
            .map(|_| self.admit(Disruption::new(Harm::Terminate, Cause::Broken, member)))
            .transpose()?;
        let revision = &self.input.spec.revision;
        self.next_state.start(
            &member.address,
            OperationKind::Create,
            revision,
            RESERVED_OPERATIONS,
        )?;
        self.join_service(member, self.next_state.generation());
        match permit {
            Some(permit) => self.terminate(permit, "it has left the service, and joins again"),
            None => {
                self.plan_member(member);
                Ok(())
            }
        }
    }

    /// True if a member reports a failure, and no member's report has changed for a while. After a
    /// slow boot, the first reports come from a service that is still starting, and a member that
    /// starts late may complete the quorum of the others.
    pub(crate) fn has_failed_lastingly(&self, member: &MemberContext<'s>) -> bool {
        let input = self.input;
        let has_lasted = |timer, address: &Address| {
            input
                .left(timer, address.as_str(), input.policy.stable_for)
                .is_zero()
        };
        let is_unchanged = |address: &Address| {
            [Timer::Down, Timer::Healthy].into_iter().all(|timer| {
                input.elapsed(timer, address.as_str()).is_none() || has_lasted(timer, address)
            })
        };
        has_lasted(Timer::Down, &member.address) && member.group.members.iter().all(is_unchanged)
    }

    /// Returns the other members of a member's service.
    pub(crate) fn service_peers(
        &self,
        member: &MemberContext<'s>,
    ) -> impl Iterator<Item = (Address, ServiceMember)> {
        let all = self.members_of(member.group).into_iter().flatten();
        all.map(|(id, peer)| (service_address(member.group, id), *peer))
            .filter(|(address, _)| *address != member.address)
    }

    /// Another member of the service that is not healthy, or is paused: its operator may stop it.
    pub(crate) fn unhealthy_member(&self, member: &MemberContext<'s>) -> Option<Address> {
        let mut peers = self.service_peers(member).map(|(address, _)| address);
        peers.find(|peer| {
            !self.input.observed.is_healthy(peer) || self.check_not_paused(peer).is_err()
        })
    }

    /// Repairs the members that the revision removes, as long as no other member can take them out of
    /// the service. Those that stay may need their votes.
    fn repair_leaving_members(&mut self, group: &'s GroupSpec) {
        let (input, state) = (self.input, &*self.next_state);
        let by = next_removal(state, group, &input.swarm.services).map(|removal| removal.by);
        let leaving = Vec::from_iter(
            leaving_service_members(state, input.spec)
                .filter(|address| address.group() == group.name),
        );
        for address in &leaving {
            let former = input.specs.with_member(input.state, address);
            let member = MemberContext {
                member: former.and_then(|spec| spec.members.get(address)),
                ..input.member(address)
            };
            let needs_work =
                !input.observed.is_healthy(address) || self.operation(address).is_some();
            // Only a rollback lets an operator give it another volume.
            let is_lost = member.observed.volume().is_none()
                && self
                    .service_member(&member)
                    .is_some_and(|own| own.stage == ServiceStage::Joined);
            if by.is_none() && member.member.is_some() && needs_work && !is_lost {
                self.plan_member(&member);
            } else {
                self.wait(Some(address), Condition::LeavingService { by: by.clone() });
            }
        }
    }
}
