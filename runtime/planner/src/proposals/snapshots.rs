//! Snapshots of volumes, at the intervals of the file.

use kit_model::Action;

use crate::builder::PlanBuilder;

/// Takes due snapshots of healthy members. Others wait, so that no request of a repair is lost
/// among them.
pub(crate) fn take_snapshots(plan: &mut PlanBuilder<'_>) {
    let facts = plan.facts;
    for wanted in facts.spec.volumes() {
        let (address, member) = (&wanted.address, &wanted.member.address);
        let Some(policy) = wanted.snapshots else {
            continue;
        };
        let Some(volume) = facts.observed.member(address).volume() else {
            continue;
        };
        let since = facts.now.wall - policy.every;
        let is_due = facts
            .inventory
            .snapshots
            .get(&volume.id)
            .is_some_and(|last| {
                facts
                    .timer(last.since_epoch(), since.since_epoch())
                    .is_zero()
            });
        let is_idle = plan.operation(member).is_none() && !plan.has_step(address);
        // An old snapshot may be the one that is wanted.
        if is_due
            && is_idle
            // Snapshots of an empty disk would displace those with the data.
            && !plan.next_state.is_held(member)
            && plan.restore_order(address).is_none()
            && facts.observed.is_healthy(member)
        {
            let action = Action::TakeSnapshot {
                volume: volume.id.clone(),
                since,
                keep: policy.keep,
            };
            let result = plan.add_step(address, action, "it is due");
            plan.report(address, result);
        }
    }
}
