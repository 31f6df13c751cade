//! The count of groups with a hook. The hook only proposes a number: bounds, cool-down and budget
//! are decided here.

use std::time::Duration;

use kit_model::{Address, Autoscale, GroupSpec, HOOK_TIMEOUT, Scaling};

use crate::builder::PlanBuilder;
use crate::observation::saturating_count;
use crate::proposals::autoscale::hold;

/// Changes the counts in the cluster state. The next plan creates or removes the machines.
pub(crate) fn scale_for_hooks(plan: &mut PlanBuilder<'_>) {
    for group in plan.facts.spec.groups.values() {
        if let Some(autoscale) = group
            .autoscale
            .as_ref()
            .filter(|range| range.hook.is_some())
        {
            // The cool-down depends on the wall clock, which may jump.
            plan.facts.timer(Duration::from_millis(1), Duration::ZERO);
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
    };
    let count = match wanted_count(plan, group, autoscale) {
        Some(_) if !autoscale.cooldown_left(&current, now).is_zero() => group.count,
        Some(wanted) if wanted < group.count => {
            let lowest = wanted.max(group.count.saturating_sub(removable(plan, group)));
            lowest.max(slots_with_data(plan, group))
        }
        wanted => wanted.unwrap_or(group.count),
    };
    if count == group.count {
        current
    } else {
        Scaling {
            count,
            cooldown_from: Some(now),
            size: None,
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
            hold(plan, group, why.to_string());
            None
        }
    }
}

/// Number of slots that autoscaling must keep for their data. Reports if that is all of them.
fn slots_with_data(plan: &mut PlanBuilder<'_>, group: &GroupSpec) -> u32 {
    let facts = plan.facts;
    if facts.services().is_err() {
        return group.count;
    }
    let count = saturating_count(
        group
            .addresses()
            .filter(|slot| facts.data().has_data(slot))
            .count(),
    );
    if count == group.count {
        let why = "each remaining node has data; see `kitc explain KIT7096`".to_owned();
        hold(plan, group, why);
    }
    count
}

/// Number of machines that may be removed now: none during another change of the group, else
/// what is left of `max_unavailable`.
pub(super) fn removable(plan: &PlanBuilder<'_>, group: &GroupSpec) -> u32 {
    let (observed, state) = (&plan.facts.observed, &*plan.next_state);
    let is_left = |address: &&Address| {
        let member = observed.member(address);
        address.group() == group.name && (member.has_machine() || !member.nodes.is_empty())
    };
    let is_changing = state
        .operations
        .keys()
        .any(|address| address.group() == group.name)
        || state.batches.iter().any(|batch| batch.group == group.name)
        || observed.removed.iter().any(is_left);
    if is_changing || !plan.facts.inventory.complete {
        return 0;
    }
    let allowed = group.max_unavailable.of(group.count);
    let staying = group
        .addresses()
        .take(group.count.saturating_sub(allowed) as usize);
    let unavailable = staying
        .filter(|address| !observed.is_healthy(address))
        .count();
    allowed.saturating_sub(saturating_count(unavailable))
}
