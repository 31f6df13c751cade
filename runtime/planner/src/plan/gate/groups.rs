//! Rules of the gate about a member's group: pauses, windows, its budget, and failures.

use kit_model::{Address, Condition, GroupSpec, OperationKind, Phase, Role, WindowState};

use crate::budget::saturating_count;
use crate::observed::NodeHealth;
use crate::plan::gate::{Cause, Disruption, refuse};
use crate::plan::proposals::groups::is_healthy_slot;
use crate::plan::{MemberContext, PlanInput, Planner, StepResult};
use crate::reconcile_state::UNAVAILABLE_FOR;
use crate::timers::Timer;

impl<'s> Planner<'s> {
    /// Kit leaves a paused member alone (I31).
    pub(super) fn member_is_unpaused(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        self.check_not_paused(&disruption.member.address)
    }

    /// Checks that no operator has paused the member.
    pub(crate) fn check_not_paused(&self, address: &Address) -> StepResult {
        match self.next_state.paused_members.get(address) {
            Some(why) => Err(Condition::MemberPaused { why: why.clone() }),
            None => Ok(()),
        }
    }

    pub(super) fn update_may_start(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        self.check_update_is_due(disruption.member)
    }

    /// Checks that no failure has stopped the group's update, and that its window is open. An
    /// operator's order needs neither, and an urgent replacement needs no window.
    pub(crate) fn check_update_is_due(&self, member: &MemberContext<'s>) -> StepResult {
        // Without its network, the new machine could not be created.
        self.input.check_resources()?;
        if self.is_ordered(member) {
            return Ok(());
        }
        refuse(
            self.stopped_update(member.group)
                .map(|stopped| Condition::UpdateStopped {
                    because: stopped.because.clone(),
                    why: stopped.why.clone(),
                }),
        )?;
        let is_limited = member
            .group
            .window
            .as_ref()
            .is_some_and(|window| window.limits_updates);
        let is_urgent = || {
            self.needs_maintenance(member)
                || self.must_rebalance(member)
                || self.input.is_in_the_way(member)
        };
        match self.input.window_of(member.group) {
            Some(WindowState::Closed { left }) if is_limited && !is_urgent() => {
                Err(Condition::OutsideWindow { left })
            }
            _ => Ok(()),
        }
    }

    /// A healthy machine stays while the provider refuses machines like its successor.
    pub(super) fn successor_is_likely(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        self.check_available(disruption.member)
    }

    /// Checks that the provider has not just refused the machine that an update would create.
    pub(crate) fn check_available(&self, member: &MemberContext<'s>) -> StepResult {
        let input = self.input;
        let spec = input.specs.get(self.update_revision(member));
        let refusal = spec.and_then(|spec| {
            input
                .reconcile_state
                .unavailable
                .get(spec.content_of(&member.address)?)
        });
        match refusal {
            Some((since, why))
                if !input
                    .timer(UNAVAILABLE_FOR, input.now.since(*since))
                    .is_zero() =>
            {
                Err(Condition::NoSuccessor { why: why.clone() })
            }
            _ => Ok(()),
        }
    }

    /// A removed worker that serves stays until the new workers of the revision are ready (I15).
    pub(super) fn successors_serve(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        if !self.is_removed_at_leisure(disruption.member) {
            return Ok(());
        }
        let successor = self
            .unready_successor
            .get_or_init(|| self.unready_successor());
        refuse(
            successor
                .clone()
                .map(|successor| Condition::WaitingForSuccessor { successor }),
        )
    }

    /// True for a removed member that serves, and whose removal is not urgent.
    fn is_removed_at_leisure(&self, member: &MemberContext<'s>) -> bool {
        let input = self.input;
        let health = member.observed.assess(member.group.role, false);
        // A listing may not show yet that a new machine runs.
        let serves = member.observed.nodes.iter().any(|node| node.is_ready())
            || (health.may_run() && !matches!(health.node, NodeHealth::Down | NodeHealth::Missing));
        let is_autoscaled = input
            .spec
            .group_of(&member.address)
            .is_some_and(|group| group.autoscale.is_some());
        serves
            && !input.spec.contains(&member.address)
            && !is_autoscaled
            && !input.is_in_the_way(member)
    }

    /// Returns a new worker that is not ready yet.
    fn unready_successor(&self) -> Option<Address> {
        let input = self.input;
        let groups = input
            .spec
            .groups
            .values()
            .filter(|group| group.role != Role::Manager);
        // The slots of a group that shrinks wait for its removals.
        let mut groups =
            groups.filter(|group| !group.members.is_empty() || self.surplus(group).is_none());
        groups.find_map(|group| {
            let former = self.input.last_good(&group.name);
            let is_new = |address: &Address| {
                // After a rollback, the last good revision also has workers that were removed
                // since.
                let observed = input.observed.member(address);
                former.is_none_or(|former| !former.contains(address))
                    || input
                        .state
                        .intent(address)
                        .is_some_and(|intent| intent.kind == OperationKind::Create)
                    || (group.role == Role::Worker && observed.nodes.is_empty())
            };
            let is_ready = |address: &Address| {
                input.observed.is_healthy(address) && self.operation(address).is_none()
            };
            group.addresses().find(|address| {
                is_new(address) && !is_ready(address) && !self.needs_removals(address)
            })
        })
    }

    /// True if a new member needs the IP address of a slot that cannot be replaced before the
    /// removals of its group.
    fn needs_removals(&self, address: &Address) -> bool {
        let input = self.input;
        let Some(ip) = input.spec.ip_of(address) else {
            return false;
        };
        let holders = input
            .inventory
            .live_machines()
            .filter(|machine| machine.ip == Some(ip));
        let staying = holders
            .map(|machine| &machine.ownership.address)
            .filter(|holder| input.spec.contains(holder));
        let mut groups = staying.filter_map(|holder| input.spec.group_of(holder));
        groups.any(|group| group.members.is_empty() && self.surplus(group).is_some())
    }

    /// An update stays within `max_unavailable` and `max_surge`, and so does the removal of a whole
    /// group (I15).
    pub(super) fn group_has_room(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (input, member, group) = (self.input, disruption.member, disruption.member.group);
        let operations = self.next_state.operations.keys();
        let open = operations.filter(|address| address.group() == group.name);
        let allowed = group.max_unavailable.of(group.count).max(1);
        let (unavailable, room) = if disruption.cause == Cause::Removal {
            if input.spec.groups.contains_key(&group.name) || !self.is_removed_at_leisure(member) {
                return Ok(());
            }
            (saturating_count(open.count()), allowed)
        } else if member.is_manager() {
            return Ok(());
        } else {
            let census = self.census(group);
            let started = open.filter(|address| {
                input.spec.contains(address) && is_available(input, &input.member(address))
            });
            let unavailable = census.unavailable + saturating_count(started.count());
            let room = match group.max_surge.of(group.count) {
                0 => allowed.saturating_sub(unavailable),
                surge => surge
                    .saturating_sub(census.additional)
                    .min(surge.max(allowed).saturating_sub(unavailable)),
            };
            (unavailable, room)
        };
        let is_full =
            unavailable >= allowed || disruption.wave_size.is_some_and(|size| size >= room);
        refuse(is_full.then_some(Condition::Budget {
            unavailable,
            allowed,
        }))
    }

    /// Counts the members of a group, once in each plan.
    fn census(&self, group: &'s GroupSpec) -> Census {
        let count = || {
            let mut census = Census::default();
            for member in self.input.members(group) {
                census.unavailable += u32::from(!is_available(self.input, &member));
                census.additional += u32::from(member.observed.live().nth(1).is_some());
                census.failed += u32::from(has_failed_unexpectedly(self.input, &member));
            }
            census
        };
        *self
            .censuses
            .borrow_mut()
            .entry(&group.name)
            .or_insert_with(count)
    }

    /// No fourth replacement follows three failed ones (I16).
    pub(super) fn failures_are_few(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        self.check_failures(&disruption.member.address)
    }

    /// Checks that replacements of `address` are not paused after failures.
    pub(crate) fn check_failures(&self, address: &Address) -> StepResult {
        let (failures, last) = match self.next_state.failures.get(address) {
            Some(failures) if failures.count >= self.input.policy.max_failures => {
                (failures.count, failures.last.clone())
            }
            None if !self.next_state.can_record_failure(address) => {
                (0, "too many other nodes have failed".to_owned())
            }
            _ => return Ok(()),
        };
        Err(Condition::PausedAfterFailures { failures, last })
    }

    pub(super) fn failure_is_local(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let member = disruption.member;
        match self
            .operation(&member.address)
            .map(|operation| (operation.kind, operation.phase))
        {
            // The new machine of an update or of a new member has never served.
            Some((OperationKind::Update | OperationKind::Create, Phase::Join)) => Ok(()),
            _ => self.check_mass_failure(member),
        }
    }

    /// Checks that not too many members of the group are down at once, which machines alone rarely
    /// cause (I22). An operator's order or approval for this member ends the doubt.
    pub(crate) fn check_mass_failure(&self, member: &MemberContext<'s>) -> StepResult {
        let input = self.input;
        let (unhealthy, total) = (self.census(member.group).failed, member.group.count);
        let is_mass = unhealthy >= 2
            && u64::from(unhealthy) * 100
                > u64::from(total) * u64::from(input.policy.mass_failure_percent);
        let is_ordered = input
            .state
            .approvals
            .iter()
            .any(|approval| approval.asks_for_repair_of(&member.address));
        refuse((is_mass && !is_ordered).then_some(Condition::MassFailure { unhealthy, total }))
    }

    /// Kit interrupts neither its own scripts on a host nor the package manager.
    pub(super) fn host_is_idle(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let work = disruption
            .machine
            .and_then(|machine| self.input.inventory.busy.get(&machine.id));
        refuse(work.map(|work| Condition::HostBusy { work: *work }))
    }
}

/// Numbers of members of one group, before this plan.
#[derive(Clone, Copy, Default)]
pub(crate) struct Census {
    /// Not healthy, or in an operation.
    unavailable: u32,
    /// With a second machine.
    additional: u32,
    /// Down for no reason that Kit knows.
    failed: u32,
}

fn is_available(input: &PlanInput<'_>, member: &MemberContext<'_>) -> bool {
    let is_healthy = match member.member {
        Some(_) => input.observed.is_healthy(&member.address),
        None => is_healthy_slot(member),
    };
    is_healthy && !input.state.operations.contains_key(&member.address)
}

fn has_failed_unexpectedly(input: &PlanInput<'_>, member: &MemberContext<'_>) -> bool {
    let (address, observed, state) = (&member.address, member.observed, input.state);
    let timer = |timer| input.reconcile_state.timers.get(timer, address.as_str());
    let is_down = timer(Timer::Down).is_some()
        || timer(Timer::Unreachable).is_some_and(|running| running.level > 0);
    // After a destruction all machines are gone.
    let is_lost = observed.machines.is_empty()
        && !observed.nodes.is_empty()
        && state.ended.is_empty()
        && input.reconcile_state.absence(address).is_some();
    // A person may turn a paused machine off. One that runs can be cut off like the others.
    let is_turned_off = state.paused_members.contains_key(address)
        && !observed.live().any(|machine| machine.is_running());
    let is_given_up = state
        .failures
        .get(address)
        .is_some_and(|failures| failures.count >= input.policy.max_failures);
    let is_expected = state
        .intent(address)
        .is_some_and(|operation| match operation.kind {
            OperationKind::Repair | OperationKind::Remove => false,
            OperationKind::Create => observed.nodes.is_empty(),
            OperationKind::Update => operation.phase != Phase::Undo,
        });
    (is_down || is_lost) && !is_turned_off && !is_given_up && !is_expected
}
