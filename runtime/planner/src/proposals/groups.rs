//! Rolling updates, and the slots of groups with a count.

use std::collections::BTreeSet;

use kit_model::{
    Address, Availability, BlockedCondition, Condition, GroupSpec, Machine, OperationKind, Phase,
    Role,
};

use crate::builder::{MAX_REPORTED_SLOTS, PlanBuilder, RESERVED_OPERATIONS};
use crate::facts::member::{MemberContext, is_healthy_slot, works};
use crate::gate::{Cause, Disruption, Harm};
use crate::life_cycle::batch::{free_slots, limit_ranges, new_batch};
use crate::life_cycle::create::send_creation;
use crate::life_cycle::maintenance::last_maintenance;
use crate::life_cycle::plan_member;
use crate::life_cycle::undo::finish_step;
use crate::life_cycle::wave::continue_wave;
use crate::observation::saturating_count;
use crate::step::{Refusal, StepResult};

/// Plans the next step of each member. Open operations come first, and of those the ones
/// without a machine: the gate must know whether they are held up.
pub(crate) fn repair_members<'s>(plan: &mut PlanBuilder<'s>, group: &'s GroupSpec) {
    let mut members = Vec::from_iter(
        group
            .members
            .iter()
            .map(|address| plan.facts.member(address)),
    );
    members.sort_by_cached_key(|member| {
        plan.operation(&member.address)
            .map_or((true, true), |_| (false, member.observed.has_machine()))
    });
    for member in &members {
        plan_member(plan, member);
    }
}

/// Healthy members with an outdated machine and without an operation.
pub(crate) fn outdated_members<'s>(
    plan: &PlanBuilder<'s>,
    group: &'s GroupSpec,
) -> Vec<MemberContext<'s>> {
    let members = plan.facts.members(group);
    let is_idle = |member: &MemberContext<'s>| {
        plan.operation(&member.address).is_none() && plan.facts.observed.is_healthy(&member.address)
    };
    let mut outdated =
        Vec::from_iter(members.filter(|member| plan.is_outdated(member) && is_idle(member)));
    if !plan.next_state.maintenance.is_empty() {
        // Otherwise short windows would never reach the last hosts.
        outdated.sort_by_key(|member| last_maintenance(plan.facts, member));
    }
    outdated
}

/// Replaces outdated managers one at a time, the leader last.
pub(crate) fn update_managers<'s>(plan: &mut PlanBuilder<'s>, group: &'s GroupSpec) {
    let mut outdated = outdated_members(plan, group);
    // The target of that move may be waiting for its turn.
    outdated.retain(|member| !plan.facts.moves_data_first(&member.address));
    // The next manager goes instead of a paused one.
    outdated.retain(|member| plan.gate().check_not_paused(&member.address).is_ok());
    outdated.retain(|member| match plan.gate().check_update_is_due(member) {
        Ok(()) => true,
        Err(refusal) => {
            plan.wait(Some(&member.address), refusal);
            false
        }
    });
    // The update may cure a node that fails requests, and the others need it as their standby.
    outdated.sort_by_key(|member| {
        !member
            .observed
            .nodes
            .iter()
            .any(|node| plan.facts.fails_requests(node))
    });
    // An order does not wait behind an update that the gate holds up.
    outdated.sort_by_key(|member| !plan.is_ordered(member));
    let next = outdated
        .iter()
        .find(|member| member.address != *plan.facts.me)
        .or_else(|| outdated.first());
    let Some(next) = next else { return };
    for other in outdated
        .iter()
        .filter(|other| other.address != next.address)
    {
        plan.wait(
            Some(&other.address),
            Condition::NextAfter {
                after: next.address.clone(),
            },
        );
    }
    let result = start_update(plan, next);
    finish_step(plan, next, result);
}

/// Opens the update of a member or slot, and plans its first step.
fn start_update<'s>(plan: &mut PlanBuilder<'s>, member: &MemberContext<'s>) -> StepResult {
    let is_own = |blocked: &BlockedCondition| blocked.address.as_ref() == Some(&member.address);
    if plan.facts.state.operations.contains_key(&member.address) && plan.blocked.iter().any(is_own)
    {
        // It has given way in this plan, and has reported why.
        return Ok(());
    }
    let permit = plan
        .gate()
        .admit(Disruption::new(Harm::Begin, Cause::Update, member))?;
    plan.begin(permit)?;
    let (address, revision) = (&member.address, plan.update_revision(member));
    plan.start(
        address,
        OperationKind::Update,
        revision,
        RESERVED_OPERATIONS,
    )?;
    if member.member.is_some() && plan.facts.inventory.creates_in_steps {
        plan.state_mut().advance(address, Some(Phase::Surge));
    }
    plan_member(plan, member);
    Ok(())
}

/// Replaces outdated members of a group without managers.
pub(crate) fn update_members<'s>(plan: &mut PlanBuilder<'s>, group: &'s GroupSpec) {
    start_updates(plan, &outdated_members(plan, group));
}

/// Opens updates until the gate refuses one for a reason that holds for the others, too.
fn start_updates<'s>(plan: &mut PlanBuilder<'s>, outdated: &[MemberContext<'s>]) {
    let reported = plan.blocked.len();
    for member in outdated {
        let Err(refusal) = start_update(plan, member) else {
            continue;
        };
        let lets_next_go = refusal.lets_next_go;
        // The member has reported its pause itself.
        if !matches!(refusal.condition, Condition::MemberPaused { .. }) {
            plan.wait(Some(&member.address), refusal);
        }
        if !lets_next_go {
            break;
        }
    }
    plan.limit_conditions(reported);
}

/// True if this plan changes the slots of a group. The next one creates and removes machines.
pub(crate) fn has_new_slots(plan: &PlanBuilder<'_>, group: &str) -> bool {
    plan.next_state.skipped.get(group) != plan.facts.state.skipped.get(group)
}

/// Forgets the kept machines that work again or are gone, and chooses the slots of each group.
pub(crate) fn update_slots_and_kept_machines(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    if !facts.inventory.complete {
        return;
    }
    for id in facts.state.guard.kept.keys() {
        let has_failed = |machine: &Machine| {
            let address = &machine.ownership.address;
            !works(&facts.member(address), machine)
        };
        if !facts
            .inventory
            .live_machines()
            .any(|machine| machine.id == *id && has_failed(machine))
        {
            plan.state_mut().guard.kept.remove(id);
        }
    }
    for group in facts.spec.groups.values() {
        if let Some(skipped) = facts.data().better_slots(group, &plan.next_state) {
            plan.state_mut().set_slots(&group.name, skipped);
        }
    }
}

/// Repairs, creates and updates the slots of a group with a count.
pub(crate) fn repair_and_update_slots<'s>(plan: &mut PlanBuilder<'s>, group: &'s GroupSpec) {
    let facts = plan.facts;
    let state = facts.state;
    let (mut healthy, mut in_wave) = (0, 0);
    let mut unfinished = BTreeSet::new();
    let (mut outdated, mut empty, mut broken) = (Vec::new(), Vec::new(), Vec::new());
    for address in group.addresses() {
        let is_single = state.operations.contains_key(&address);
        let batch = state.batch_of(&address).filter(|_| !is_single);
        if batch.is_some_and(|batch| batch.is_wave()) {
            in_wave += 1;
            continue;
        }
        let slot = facts.member(&address);
        let is_idle = batch.is_none() && !is_single;
        let is_ending = slot
            .observed
            .live()
            .any(|machine| facts.inventory.ending.contains(&machine.id));
        if is_healthy_slot(&slot) && !is_ending && !(is_idle && state.drains.contains(&address)) {
            healthy += u32::from(!is_single);
            if is_single {
                broken.push(slot);
            } else if is_idle && plan.is_outdated(&slot) {
                outdated.push(slot);
            }
            continue;
        }
        unfinished.extend(batch.map(|batch| batch.generation));

        let is_empty =
            is_idle && !slot.observed.has_machine() && !state.failures.contains_key(&address);
        if is_empty { &mut empty } else { &mut broken }.push(slot);
    }
    plan.state_mut().batches.retain(|batch| {
        batch.group != group.name
            || batch.is_wave()
            || unfinished.contains(&batch.generation)
            // The removal of these slots decides when they leave the batch.
            || batch.addresses().any(|slot| !facts.spec.contains(&slot))
    });

    // Open operations first, because their number is limited.
    broken.sort_by_key(|slot| !state.operations.contains_key(&slot.address));
    let reported = plan.blocked.len();
    for slot in &broken {
        plan_member(plan, slot);
    }
    if plan.blocked.len() - reported > MAX_REPORTED_SLOTS {
        let conditions = plan.blocked.split_off(reported);
        plan.blocked.extend(
            conditions
                .into_iter()
                .filter(|blocked| blocked.reason.needs_action()),
        );
    }
    let group_address = Address::from(group.name.as_str());
    let result = create_slots(plan, group, &empty);
    plan.report(&group_address, result);
    let missing = group.count - healthy - in_wave;
    if missing as usize > MAX_REPORTED_SLOTS {
        plan.wait(
            Some(&group_address),
            Condition::CreatingNodes {
                healthy: healthy + in_wave,
                of: group.count,
            },
        );
    }

    // Updates come last, because they count the slots that are being repaired.
    if let Some(wave) = state.waves().find(|wave| wave.group == group.name) {
        continue_wave(plan, group, wave);
    } else if !outdated.is_empty() {
        let result = update_slots(plan, group, outdated);
        plan.report(&group_address, result);
    }
}

/// Starts to update `outdated` slots.
fn update_slots<'s>(
    plan: &mut PlanBuilder<'s>,
    group: &'s GroupSpec,
    mut outdated: Vec<MemberContext<'s>>,
) -> StepResult {
    let mut window = Ok(());
    outdated.retain(|slot| {
        window = plan.gate().check_update_is_due(slot);
        !matches!(
            window,
            Err(Refusal {
                condition: Condition::OutsideWindow { .. },
                ..
            })
        )
    });
    if outdated.is_empty() {
        return window;
    }
    if let Some(surplus) = plan.facts.surplus(group) {
        // A replaced machine could not be created again before that.
        return Err(Condition::WaitingForRemoval {
            surplus: surplus.clone(),
        }
        .into());
    }

    let (ordinary, mut others): (Vec<_>, Vec<_>) =
        outdated.into_iter().partition(|slot| fits_wave(plan, slot));
    if plan.stopped_update(group).is_some() && others.len() > MAX_REPORTED_SLOTS {
        others.sort_by_key(|slot| !plan.is_ordered(slot));
        others.truncate(1);
    }
    let before = plan.next_state.operations.len();
    start_updates(plan, &others);
    if ordinary.is_empty() || plan.next_state.operations.len() > before {
        return Ok(());
    }
    start_wave(plan, group, &ordinary)
}

/// Creates machines for empty slots, as many as one lease allows. Several slots become one
/// batch.
fn create_slots<'s>(
    plan: &mut PlanBuilder<'s>,
    group: &'s GroupSpec,
    empty: &[MemberContext<'s>],
) -> StepResult {
    let facts = plan.facts;
    let room = facts.max_requests().saturating_sub(plan.steps.len());
    if empty.is_empty() || room == 0 {
        return Ok(());
    }
    facts.check_resources()?;
    let free = free_slots(plan, group, 0)?;
    let reported = plan.blocked.len();
    let mut chosen: Vec<&MemberContext<'s>> = Vec::new();
    for slot in empty {
        if chosen.len() >= room.min(free) || plan.blocked.len() - reported > MAX_REPORTED_SLOTS {
            break;
        }
        let mut result = may_create_slot(plan, slot);
        if facts.reconcile_state.is_unconfirmed(&slot.address) {
            result = result.and_then(|()| facts.check_no_late_machine(&slot.address));
        }
        chosen.extend(result.is_ok().then_some(slot));
        plan.report(&slot.address, result);
    }
    limit_ranges(&mut chosen);
    let (Some(first), Some(last)) = (chosen.first(), chosen.last()) else {
        return Ok(());
    };
    // Providers still list the machines that autoscaling removed. A machine that failed also
    // has a node.
    let has_failed =
        |slot: &MemberContext<'s>| slot.observed.dead().is_some() && group.autoscale.is_none();
    let was_used = |slot: &&MemberContext<'s>| has_failed(slot) || !slot.observed.nodes.is_empty();
    let kind = if chosen.iter().any(was_used) {
        OperationKind::Repair
    } else {
        OperationKind::Create
    };
    let revision = plan.repair_revision(group, &last.address, None);
    if chosen.len() == 1 {
        plan.start(&first.address, kind, revision, RESERVED_OPERATIONS)?;
        plan_member(plan, first);
        return Ok(());
    }
    let generation = plan.next_state.generation();
    let Some(batch) = new_batch(plan, group, kind, revision, &chosen) else {
        return Ok(());
    };
    plan.state_mut().start_batch(batch)?;
    for request in chosen
        .iter()
        .filter_map(|slot| facts.request(revision, &slot.address, generation))
    {
        let address = request.address.clone();
        let result = send_creation(plan, &address, request, "none exists".to_owned());
        plan.report(&address, result);
    }
    Ok(())
}

/// Checks that the former machine of an empty slot is gone.
fn may_create_slot<'s>(plan: &PlanBuilder<'s>, member: &MemberContext<'s>) -> StepResult {
    let facts = plan.facts;
    plan.gate().check_failures(&member.address)?;
    if member.observed.dead().is_some()
        && facts.inventory.complete
        && member.group.role != Role::Plain
    {
        return Ok(());
    }
    facts.check_machine_absence(&member.address)?;
    if member.observed.nodes.is_empty() {
        Ok(())
    } else {
        plan.gate().check_mass_failure(member)
    }
}

/// True if a wave can update this healthy slot. Others need an operation of their own, which
/// records more.
fn fits_wave<'s>(plan: &PlanBuilder<'s>, member: &MemberContext<'s>) -> bool {
    member.observed.nodes.iter().all(|node| node.availability == Availability::Active && !node.may_vote())
        // A member waits for that IP address.
        && !plan.facts.is_in_the_way(member)
        && plan.stopped_update(member.group).is_none()
}

/// Starts a wave with as many `outdated` slots as the gate allows.
fn start_wave<'s>(
    plan: &mut PlanBuilder<'s>,
    group: &'s GroupSpec,
    outdated: &[MemberContext<'s>],
) -> StepResult {
    let facts = plan.facts;
    facts.check_listing()?;
    facts.check_resources()?;
    plan.state_mut().check_space_for_wave()?;
    let reported = plan.blocked.len();
    let mut chosen: Vec<&MemberContext<'s>> = Vec::new();
    for slot in outdated {
        let disruption = Disruption::new(Harm::Begin, Cause::Update, slot)
            .in_wave(saturating_count(chosen.len()));
        match plan
            .gate()
            .admit(disruption)
            .and_then(|permit| plan.begin(permit))
        {
            Ok(()) => chosen.push(slot),
            Err(refusal) if matches!(refusal.condition, Condition::Budget { .. }) => {
                if chosen.is_empty() {
                    return Err(refusal);
                }
                break;
            }
            Err(refusal) => {
                let lets_next_go = refusal.lets_next_go;
                plan.wait(Some(&slot.address), refusal);
                if !lets_next_go {
                    break;
                }
            }
        }
    }
    plan.limit_conditions(reported);
    limit_ranges(&mut chosen);
    if let Some(batch) = new_batch(
        plan,
        group,
        OperationKind::Update,
        &facts.spec.revision,
        &chosen,
    ) {
        plan.state_mut().start_batch(batch)?;
        plan.state_mut().set_wave_phase(
            &group.name,
            match group.max_surge.of(group.count) {
                0 => Phase::Drain,
                _ => Phase::Surge,
            },
        );
    }
    Ok(())
}
