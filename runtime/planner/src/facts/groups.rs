//! Facts about a group: its window, and the numbers of its members and machines.

use std::collections::BTreeMap;

use kit_model::{
    Address, GroupSpec, Machine, MachineState, MaintenanceCause, MaintenanceOrder, OperationKind,
    Phase, WindowState,
};

use crate::facts::Facts;
use crate::facts::member::{MemberContext, is_healthy_slot};
use crate::reconcile_state::timers::Timer;

/// Numbers of members of one group, before this plan.
#[derive(Clone, Copy, Default)]
pub(crate) struct Census {
    /// Not healthy, or in an operation.
    pub(crate) unavailable: u32,
    /// Like `unavailable`, without those whose former machine serves until it has a successor.
    pub(crate) out_of_service: u32,
    /// In a wave, with the former machine and without a successor.
    pub(crate) without_successor: u32,
    /// Not healthy, and not among the last `max_unavailable` slots of a group with a range.
    pub(crate) unhealthy_staying: u32,
    /// Slots that autoscaling has added, and that have no node yet.
    pub(crate) added: u32,
    /// With a second machine.
    pub(crate) additional: u32,
    /// Down for no reason that Kit knows.
    pub(crate) failed: u32,
}

impl<'s> Facts<'s> {
    /// Counts the members of a group, once in each plan.
    pub(crate) fn census(&'s self, group: &'s GroupSpec) -> Census {
        let count = || {
            let mut census = Census::default();
            for member in self.members(group) {
                if !is_available(self, &member) {
                    census.unavailable += 1;
                    census.out_of_service += u32::from(!is_surging(self, &member));
                }
                if let Some(wave) = self.state.wave_of(&member.address) {
                    let newest = member.observed.newest();
                    census.without_successor += u32::from(
                        newest.is_some_and(|it| it.ownership.generation < wave.generation),
                    );
                }
                let intent = self.state.intent(&member.address);
                census.added += u32::from(
                    group.task_range().is_some()
                        && member.observed.nodes.is_empty()
                        && intent.is_none_or(|open| open.kind == OperationKind::Create),
                );
                census.additional += u32::from(member.observed.live().nth(1).is_some());
                census.failed += u32::from(has_failed_unexpectedly(self, &member));
            }
            if group.autoscale.is_some() {
                let staying = group
                    .count
                    .saturating_sub(group.max_unavailable.of(group.count));
                for address in group.addresses().take(staying as usize) {
                    census.unhealthy_staying += u32::from(!self.observed.is_healthy(&address));
                }
            }
            census
        };
        *self
            .censuses
            .borrow_mut()
            .entry(&group.name)
            .or_insert_with(count)
    }

    /// A machine of `group` that the revision removes and that still runs.
    pub(crate) fn surplus(&self, group: &GroupSpec) -> Option<&'s Address> {
        let observed = &self.observed;
        let is_surplus = |address: &&&Address| {
            address.group() == group.name && observed.member(address).live().any(counts)
        };
        observed.removed.iter().find(is_surplus).copied()
    }

    /// Returns the state of the group's window, and records the timer of its next change.
    pub(crate) fn window_of(&self, group: &GroupSpec) -> Option<WindowState> {
        let state = group.window.as_ref()?.at(self.now.wall);
        let (WindowState::Open { left, .. } | WindowState::Closed { left }) = state;
        self.timer(left, std::time::Duration::ZERO);
        Some(state)
    }
}

pub(crate) fn is_available(facts: &Facts<'_>, member: &MemberContext<'_>) -> bool {
    let is_healthy = match member.member {
        Some(_) => facts.observed.is_healthy(&member.address),
        None => is_healthy_slot(member),
    };
    is_healthy && !facts.state.operations.contains_key(&member.address)
}

fn has_failed_unexpectedly(facts: &Facts<'_>, member: &MemberContext<'_>) -> bool {
    let (address, observed, state) = (&member.address, member.observed, facts.state);
    let timer = |timer| facts.reconcile_state.timers.get(timer, address.as_str());
    let is_down = timer(Timer::Down).is_some()
        || timer(Timer::Unreachable).is_some_and(|running| running.level > 0);
    // After a destruction all machines are gone.
    let is_lost = observed.machines.is_empty()
        && !observed.nodes.is_empty()
        && state.ended.is_empty()
        && facts.reconcile_state.absence(address).is_some();
    // A person may turn a paused machine off. One that runs can be cut off like the others.
    let is_turned_off = state.paused_members.contains_key(address)
        && !observed.live().any(|machine| machine.is_running());
    let is_given_up = state
        .failures
        .get(address)
        .is_some_and(|failures| failures.count >= facts.policy.max_failures);
    let is_expected = state
        .intent(address)
        .is_some_and(|operation| match operation.kind {
            OperationKind::Repair | OperationKind::Remove => false,
            OperationKind::Create => observed.nodes.is_empty(),
            OperationKind::Update => operation.phase != Phase::Undo,
        });
    (is_down || is_lost) && !is_turned_off && !is_given_up && !is_expected
}

/// Returns the number of machines in each group, with requested ones that no listing shows yet.
pub(crate) fn group_sizes<'a>(facts: &Facts<'a>) -> BTreeMap<&'a str, usize> {
    let live = facts
        .inventory
        .machines
        .iter()
        .filter(|machine| counts(machine))
        .map(|machine| &machine.ownership.address);
    let requested = facts
        .reconcile_state
        .unconfirmed()
        .filter(|address| !facts.observed.member(address).live().any(counts));
    let mut sizes = BTreeMap::new();
    for address in live.chain(requested) {
        *sizes.entry(address.group()).or_default() += 1;
    }
    sizes
}

/// True if a machine counts against the size of its group. One that is shutting down no longer
/// works.
fn counts(machine: &Machine) -> bool {
    !matches!(
        machine.state,
        MachineState::Terminated | MachineState::ShuttingDown
    )
}

/// True if `order` may start the maintenance of a host while the group's window is in this state.
pub(crate) fn is_in_force(order: &MaintenanceOrder, window: Option<WindowState>) -> bool {
    match (order.cause, window) {
        (MaintenanceCause::Operator(_), _) => true,
        (MaintenanceCause::Window(start), Some(WindowState::Open { since, .. })) => start == since,
        (MaintenanceCause::Window(_), _) => false,
    }
}

/// True if a member serves while Kit creates its successor.
fn is_surging(facts: &Facts<'_>, member: &MemberContext<'_>) -> bool {
    let observed = member.observed;
    facts
        .state
        .intent(&member.address)
        .is_some_and(|it| it.phase == Phase::Surge)
        && match member.member {
            Some(_) => facts.observed.is_healthy(&member.address),
            None => observed
                .live()
                .any(|machine| observed.serves(machine, member.group.role)),
        }
}
