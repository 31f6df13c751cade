//! Snapshots of volumes, at the intervals of the file.

use kit_model::Action;

use crate::plan::Planner;

impl<'s> Planner<'s> {
    /// Takes due snapshots of healthy members. Others wait, so that no request of a repair is lost
    /// among them.
    pub(crate) fn take_snapshots(&mut self) {
        let input = self.input;
        for wanted in input.spec.volumes() {
            let (address, member) = (&wanted.address, &wanted.member.address);
            let Some(policy) = wanted.snapshots else {
                continue;
            };
            let Some(volume) = input.observed.member(address).volume() else {
                continue;
            };
            let since = input.now.wall - policy.every;
            let is_due = input
                .inventory
                .snapshots
                .get(&volume.id)
                .is_some_and(|last| {
                    input
                        .timer(last.since_epoch(), since.since_epoch())
                        .is_zero()
                });
            let is_idle = self.operation(member).is_none() && !self.has_step(address);
            // An old snapshot may be the one that is wanted.
            if is_due
                && is_idle
                && self.restore_order(address).is_none()
                && input.observed.is_healthy(member)
            {
                let action = Action::TakeSnapshot {
                    volume: volume.id.clone(),
                    since,
                    keep: policy.keep,
                };
                let result = self.add_step(address, action, "it is due");
                self.report(address, result);
            }
        }
    }
}
