//! Ensembles, such as etcd. Their members join, stop and leave one at a time, while all
//! others are healthy.
//!
//! An ensemble that gets several members at once, or a longer list of members before its old ones
//! know it, splits or loses its data.
//!
//! A member's report is never an order. A removal counts only if the cluster state ordered it from
//! the member that reports it. A member that joins again gives up its volume only with an
//! operator's approval.

use std::collections::BTreeMap;

use kit_model::{
    Address, Approval, BootReport, ClusterState, Condition, EnsembleMember, EnsembleReport,
    EnsembleStage, GroupSpec, Machine, Membership, OperationKind, Spec,
};

use crate::builder::{PlanBuilder, RESERVED_OPERATIONS};
use crate::facts::Facts;
use crate::facts::member::MemberContext;
use crate::gate::ensembles::unreliable_member;
use crate::gate::{Cause, Disruption, Harm};
use crate::life_cycle::ensemble::{former_volume, join_ensemble, others_have_data};
use crate::life_cycle::plan_member;
use crate::life_cycle::terminate::terminate;
use crate::observation::ensembles::{Removal, ensemble_reports, next_removal, stays};
use crate::observation::quorum::{ensemble_address, leaving_ensemble_members};
use crate::proposals::groups::update_members;
use crate::step::{StepResult, wait_for};

/// Plans the next steps of an ensemble.
pub(crate) fn plan_ensemble<'s>(plan: &mut PlanBuilder<'s>, group: &'s GroupSpec) {
    record_members(plan, group);
    order_removal(plan, group);
    for address in &group.members {
        let context = plan.facts.member(address);
        if plan.ensemble_member(&context).is_some()
            || plan.gate().check_not_paused(address).is_err()
        {
            plan_member(plan, &context);
        } else {
            let result = start_joining(plan, &context);
            plan.report(address, result);
        }
    }
    repair_leaving_members(plan, group);
    let members = plan.members_of(group);
    let has_changed = members.is_none_or(|members| {
        let changes = |member: &EnsembleMember| {
            member.stage == EnsembleStage::Joining || member.removed_by.is_some()
        };
        members.len() != group.members.len() || members.values().any(changes)
    });
    if !has_changed {
        update_members(plan, group);
    }
}

/// Records who belongs to an ensemble: all members when it is created, later those that join,
/// until another one removed them.
fn record_members(plan: &mut PlanBuilder<'_>, group: &GroupSpec) {
    let facts = plan.facts;
    let Some(members) = plan.members_of(group) else {
        if !facts.inventory.complete {
            return;
        }
        // If the group existed before, its volumes have the data of the ensemble, and members
        // without one join it.
        let has_data = |address: &&Address| facts.observed.member(address).volume().is_some();
        let returns = group.members.iter().any(|address| has_data(&address));
        let stage = if returns {
            EnsembleStage::Joined
        } else {
            EnsembleStage::First
        };
        let since = plan.next_state.generation();
        let member = |address: &Address| {
            let ip = facts.spec.members.get(address)?.ip?;
            Some((
                address.within_group()?.to_owned(),
                EnsembleMember {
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
        plan.state_mut()
            .ensembles
            .insert(group.name.clone(), members);
        return;
    };
    let mut members = members.clone();
    if members
        .iter()
        .all(|(id, member)| has_never_started(facts, group, id, member))
    {
        // No machine has the first list of members yet, and later none could change it without
        // the removed ones.
        members.retain(|id, member| stays(group, id, member));
    }
    for (by, report) in &facts.swarm.ensembles {
        let Some((removed, since)) = &report.removed else {
            continue;
        };
        if by.group() == group.name && removed.group() == group.name && removed != by {
            let Some(reporter) = by.within_group().and_then(|id| members.get(id)).copied() else {
                continue;
            };
            let is_ordered = |member: &EnsembleMember| member.removed_by == Some(reporter.ip);
            members.retain(|id, member| {
                removed.within_group() != Some(id) || member.since != *since || !is_ordered(member)
            });
        }
    }
    for (id, member) in &mut members {
        let address = ensemble_address(group, id);
        // The former machine of a member that joins again may still seem healthy.
        let is_new = |machine: &Machine| machine.ownership.generation >= member.since;
        if facts.observed.is_healthy(&address) && facts.observed.member(&address).live().all(is_new)
        {
            member.stage = EnsembleStage::Joined;
        }
    }
    plan.state_mut()
        .ensembles
        .insert(group.name.clone(), members);
}

/// True if no machine was ever requested for a first member of an ensemble.
fn has_never_started<'s>(
    facts: &'s Facts<'s>,
    group: &GroupSpec,
    id: &str,
    member: &EnsembleMember,
) -> bool {
    if member.stage != EnsembleStage::First || !facts.inventory.complete {
        return false;
    }
    let address = ensemble_address(group, id);
    facts.observed.member(&address).machines.is_empty()
        && !facts.state.failures.contains_key(&address)
        && facts
            .state
            .operations
            .get(&address)
            .is_none_or(|operation| operation.request_hash.is_none())
}

/// Records which member removes which one next. Its machine gets the order once it is
/// committed.
fn order_removal(plan: &mut PlanBuilder<'_>, group: &GroupSpec) {
    if let Some(removal) = next_removal(&plan.next_state, group, &plan.facts.swarm.ensembles) {
        let member = plan.facts.member(&removal.address);
        // `repair_leaving_members` reports the wait.
        if let Ok(permit) = plan.gate().admit(Disruption::new(
            Harm::LeaveEnsemble,
            Cause::Removal,
            &member,
        )) {
            let result = plan.leave_ensemble(permit, removal.by_ip);
            plan.report(&member.address, result);
        }
    }
    if let Some(members) = plan.state_mut().ensembles.get_mut(&group.name)
        && !members
            .iter()
            .any(|(id, member)| stays(group, id, member) && member.stage == EnsembleStage::Joined)
    {
        // No member is left to carry out an order.
        members
            .values_mut()
            .for_each(|member| member.removed_by = None);
    }
}

/// Creates the machine of a new member, if all others are healthy and none of them is being
/// replaced.
fn start_joining<'s>(plan: &mut PlanBuilder<'s>, member: &MemberContext<'s>) -> StepResult {
    // It may have a volume and a machine from before its removal.
    plan.facts.check_listing()?;
    let is_approved = plan.is_approved(&Approval::ReplaceVolume(member.address.clone()));
    if let Some(volume) = member.observed.volume().filter(|_| {
        !is_approved
            && plan.restore_order(&member.address).is_none()
            && others_have_data(plan, member)
    }) {
        return Err(former_volume(volume).into());
    }
    // A repair from before its removal may still create a machine, which would get the former
    // volume.
    let has_requested = plan
        .facts
        .state
        .operations
        .get(&member.address)
        .is_some_and(|own| own.request_hash.is_some());
    let former = member.observed.newest();
    if has_requested && former.is_none() {
        plan.facts.check_no_late_machine(&member.address)?;
    }
    let busy = plan
        .ensemble_peers(member)
        .map(|(address, _)| address)
        .find(|peer| member.group.members.contains(peer) && plan.operation(peer).is_some());
    wait_for(
        busy.or_else(|| plan.gate().unhealthy_member(member))
            .as_ref(),
    )?;
    // One commit must record the new member and mark its former machine for termination.
    let permit = former
        .map(|_| {
            plan.gate()
                .admit(Disruption::new(Harm::Terminate, Cause::Broken, member))
        })
        .transpose()?;
    let revision = &plan.facts.spec.revision;
    plan.state_mut().start(
        &member.address,
        OperationKind::Create,
        revision,
        RESERVED_OPERATIONS,
    )?;
    join_ensemble(plan, member, plan.next_state.generation());
    match permit {
        Some(permit) => terminate(plan, permit, "it has left the ensemble, and joins again"),
        None => {
            plan_member(plan, member);
            Ok(())
        }
    }
}

/// Repairs the members that the revision removes, as long as no other member can take them out of
/// the ensemble. Those that stay may need their votes.
fn repair_leaving_members<'s>(plan: &mut PlanBuilder<'s>, group: &'s GroupSpec) {
    let (facts, state) = (plan.facts, &*plan.next_state);
    let by = next_removal(state, group, &facts.swarm.ensembles)
        .filter(|_| unreliable_member(state, group, &facts.swarm.ensembles).is_none())
        .map(|removal| removal.by);
    let leaving = Vec::from_iter(
        leaving_ensemble_members(state, facts.spec).filter(|address| address.group() == group.name),
    );
    for address in &leaving {
        let former = facts.specs.with_member(facts.state, address);
        let member = MemberContext {
            member: former.and_then(|spec| spec.members.get(address)),
            ..facts.member(address)
        };
        let needs_work = !facts.observed.is_healthy(address) || plan.operation(address).is_some();
        // Only a rollback lets an operator give it another volume.
        let is_lost = member.observed.volume().is_none()
            && plan
                .ensemble_member(&member)
                .is_some_and(|own| own.stage == EnsembleStage::Joined);
        if by.is_none() && member.member.is_some() && needs_work && !is_lost {
            plan_member(plan, &member);
        } else {
            plan.wait(Some(address), Condition::LeavingEnsemble { by: by.clone() });
        }
    }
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
            // A member may have failed since the permit.
            && unreliable_member(state, group, ensembles).is_none()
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
