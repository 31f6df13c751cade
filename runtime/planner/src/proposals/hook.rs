//! The count of groups with a hook. The hook only proposes a number: bounds and cool-down are
//! decided here, and the gate admits each slot that leaves.

use kit_model::{Autoscale, GroupSpec, HOOK_TIMEOUT, Scaling};

use crate::builder::PlanBuilder;
use crate::gate::{Cause, Disruption, Harm};
use crate::proposals::autoscale::{Hold, hold, longer_cooldown};
use crate::proposals::groups::has_new_slots;

/// Changes the counts in the cluster state. The next plan creates or removes the machines.
pub(crate) fn scale_for_hooks(plan: &mut PlanBuilder<'_>) {
    for group in plan.facts.spec.groups.values() {
        if let Some(autoscale) = group
            .autoscale
            .as_ref()
            .filter(|range| range.hook.is_some())
        {
            plan.facts.watch_wall_clock();
            let scaling = next_scaling(plan, group, autoscale);
            plan.state_mut().set_scaling(&group.name, scaling);
        }
    }
}

fn next_scaling<'s>(
    plan: &mut PlanBuilder<'s>,
    group: &'s GroupSpec,
    autoscale: &Autoscale,
) -> Scaling {
    let now = plan.facts.now.wall;
    let Some(recorded) = plan.facts.state.scaling.get(&group.name) else {
        return Scaling {
            count: group.count,
            ..Scaling::default()
        };
    };
    // The clock of an earlier leader may have been ahead.
    let current = Scaling {
        count: group.count,
        cooldown_from: recorded.cooldown_from.map(|at| at.min(now)),
        size: None,
        ..*recorded
    };
    let is_cooling = current
        .cooldown_from
        .is_some_and(|at| now - at < autoscale.cooldown);
    let count = match wanted_count(plan, group, autoscale) {
        Some(_) if is_cooling => group.count,
        Some(wanted) if wanted < group.count => match longer_cooldown(autoscale, &current, now) {
            Some(why) => {
                hold(plan, group, &why);
                group.count
            }
            None => shrink(plan, group, wanted),
        },
        wanted => wanted.unwrap_or(group.count),
    };
    if count == group.count {
        current
    } else {
        Scaling {
            cooldown_from: Some(now),
            ..autoscale.resized(current, count, now)
        }
    }
}

/// Returns the hook's last answer within the bounds, if it is recent and for the current count.
/// Reports its error.
fn wanted_count(
    plan: &mut PlanBuilder<'_>,
    group: &GroupSpec,
    autoscale: &Autoscale,
) -> Option<u32> {
    let facts = plan.facts;
    let answer = facts
        .reconcile_state
        .hook_answer(&group.name, &facts.spec.revision)?;
    let is_recent = facts.now.since(answer.at) <= autoscale.interval.saturating_add(HOOK_TIMEOUT);
    match &answer.wanted {
        // A command such as `echo $((KIT_COUNT + 1))` must not count twice.
        Ok(wanted) => (is_recent && answer.count == group.count).then(|| autoscale.limit(*wanted)),
        Err(why) => {
            hold(plan, group, &Hold::HookFailed(why));
            None
        }
    }
}

/// Removes the last slots that the gate admits, down to the count `wanted`. Returns the new count.
fn shrink(plan: &mut PlanBuilder<'_>, group: &GroupSpec, wanted: u32) -> u32 {
    if has_new_slots(plan, &group.name) {
        return group.count;
    }
    let (mut slots, mut obstacle) = (Vec::from_iter(group.addresses()), None);
    while plan.scaled_down.len() < (group.count - wanted) as usize
        && let Some(address) = slots.pop()
    {
        let slot = plan.facts.member(&address);
        let permit = plan
            .gate()
            .admit(Disruption::new(Harm::ScaleDown, Cause::Removal, &slot));
        match permit.and_then(|permit| plan.scale_down(permit)) {
            Ok(()) => {}
            Err(refusal) if refusal.lets_next_go => {
                obstacle.get_or_insert(Hold::NodeStays(address, refusal.condition));
            }
            Err(_) => return plan.remove_slots(group),
        }
    }
    if let Some(why) = obstacle.filter(|_| plan.scaled_down.is_empty()) {
        hold(plan, group, &why);
    }
    plan.remove_slots(group)
}
