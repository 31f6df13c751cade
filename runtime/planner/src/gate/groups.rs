//! Rules of the gate about a member's group: pauses, windows, its budget, and failures.

use kit_model::{Address, Condition, Operation, OperationKind, Phase, Role, WindowState};

use crate::facts::groups::is_available;
use crate::facts::member::MemberContext;
use crate::gate::{Cause, Disruption, Gate};
use crate::observation::members::NodeHealth;
use crate::observation::saturating_count;
use crate::reconcile_state::UNAVAILABLE_FOR;
use crate::step::{Refusal, StepResult, Verdict, refuse};

impl<'s> Gate<'_, 's> {
    /// Kit leaves a paused member alone (I31).
    pub(super) fn member_is_unpaused(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        self.check_not_paused(&disruption.member.address)
    }

    /// Checks that no operator has paused the member.
    pub(crate) fn check_not_paused(&self, address: &Address) -> StepResult {
        match self.decisions.next_state.paused_members.get(address) {
            Some(why) => {
                Err(Verdict::GiveWay.because(Condition::MemberPaused { why: why.clone() }))
            }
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
        self.facts.check_resources()?;
        if self.decisions.is_ordered(member) {
            return Ok(());
        }
        Verdict::AskPerson.refuse(self.decisions.stopped_update(member.group).map(|stopped| {
            Condition::UpdateStopped {
                because: stopped.because.clone(),
                why: stopped.why.clone(),
            }
        }))?;
        let is_limited = member
            .group
            .window
            .as_ref()
            .is_some_and(|window| window.limits_updates);
        let is_urgent = || {
            self.decisions.needs_maintenance(member)
                || self.facts.must_rebalance(member)
                || self.facts.is_in_the_way(member)
        };
        match self.facts.window_of(member.group) {
            Some(WindowState::Closed { left }) if is_limited && !is_urgent() => {
                Err(Verdict::GiveWay.because(Condition::OutsideWindow { left }))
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
        let facts = self.facts;
        let spec = facts.specs.get(self.decisions.update_revision(member));
        let refusal = spec.and_then(|spec| {
            facts
                .reconcile_state
                .unavailable
                .get(spec.content_of(&member.address)?)
        });
        match refusal {
            Some((since, why))
                if !facts
                    .timer(UNAVAILABLE_FOR, facts.now.since(*since))
                    .is_zero() =>
            {
                Err(Condition::NoSuccessor { why: why.clone() }.into())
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
            .decisions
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
        let facts = self.facts;
        let health = member.observed.assess(member.group.role, false);
        // A listing may not show yet that a new machine runs.
        let serves = member.observed.nodes.iter().any(|node| node.is_ready())
            || (health.may_run() && !matches!(health.node, NodeHealth::Down | NodeHealth::Missing));
        let is_autoscaled = facts
            .spec
            .group_of(&member.address)
            .is_some_and(|group| group.autoscale.is_some());
        serves
            && !facts.spec.contains(&member.address)
            && !is_autoscaled
            && !facts.is_in_the_way(member)
    }

    /// Returns a new worker that is not ready yet.
    pub(crate) fn unready_successor(&self) -> Option<Address> {
        let facts = self.facts;
        let groups = facts
            .spec
            .groups
            .values()
            .filter(|group| group.role != Role::Manager);
        // The slots of a group that shrinks wait for its removals.
        let mut groups =
            groups.filter(|group| !group.members.is_empty() || facts.surplus(group).is_none());
        groups.find_map(|group| {
            let former = facts.last_good(&group.name);
            let is_new = |address: &Address| {
                // After a rollback, the last good revision also has workers that were removed
                // since.
                let observed = facts.observed.member(address);
                former.is_none_or(|former| !former.contains(address))
                    || facts
                        .state
                        .intent(address)
                        .is_some_and(|intent| intent.kind == OperationKind::Create)
                    || (group.role == Role::Worker && observed.nodes.is_empty())
            };
            let is_ready = |address: &Address| {
                facts.observed.is_healthy(address) && self.decisions.operation(address).is_none()
            };
            group.addresses().find(|address| {
                is_new(address) && !is_ready(address) && !self.needs_removals(address)
            })
        })
    }

    /// True if a new member needs the IP address of a slot that cannot be replaced before the
    /// removals of its group.
    fn needs_removals(&self, address: &Address) -> bool {
        let facts = self.facts;
        let Some(ip) = facts.spec.ip_of(address) else {
            return false;
        };
        let holders = facts
            .inventory
            .live_machines()
            .filter(|machine| machine.ip == Some(ip));
        let staying = holders
            .map(|machine| &machine.ownership.address)
            .filter(|holder| facts.spec.contains(holder));
        let mut groups = staying.filter_map(|holder| facts.spec.group_of(holder));
        groups.any(|group| group.members.is_empty() && facts.surplus(group).is_some())
    }

    /// An update stays within `max_unavailable` and `max_surge`, and so does the removal of a whole
    /// group (I15).
    pub(super) fn group_has_room(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (facts, member, group) = (self.facts, disruption.member, disruption.member.group);
        let operations = self.decisions.next_state.operations.keys();
        let open = operations.filter(|address| address.group() == group.name);
        let allowed = group.max_unavailable.of(group.count).max(1);
        let (unavailable, room) = if disruption.cause == Cause::Removal {
            if facts.spec.groups.contains_key(&group.name) || !self.is_removed_at_leisure(member) {
                return Ok(());
            }
            (saturating_count(open.count()), allowed)
        } else if member.is_manager() {
            return Ok(());
        } else {
            let census = facts.census(group);
            let started = open.filter(|address| {
                facts.spec.contains(address) && is_available(facts, &facts.member(address))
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
        Verdict::GiveWay
            .refuse(is_full.then_some(Condition::Budget {
                unavailable,
                allowed,
            }))
            .map_err(Refusal::for_group)
    }

    /// Other members may have failed while Kit tried to create the successor (I15).
    pub(super) fn group_can_spare(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (member, group) = (disruption.member, disruption.member.group);
        if member.is_manager() || member.observed.live().nth(1).is_some() {
            return Ok(());
        }
        let has_just_left = |(address, before): &(&Address, &Operation)| {
            address.group() == group.name
                && before.phase == Phase::Surge
                && self
                    .decisions
                    .operation(address)
                    .is_some_and(|now| matches!(now.phase, Phase::Drain | Phase::Terminate))
        };
        let others = self.facts.state.operations.iter().filter(has_just_left);
        let unavailable = self.facts.census(group).out_of_service
            + saturating_count(others.count())
            + disruption.wave_size.unwrap_or(0);
        let allowed = group.max_unavailable.of(group.count).max(1);
        Verdict::GiveWay.refuse((unavailable >= allowed).then_some(Condition::Budget {
            unavailable,
            allowed,
        }))
    }

    /// A successor may end, and be forgotten, between two plans (I15).
    pub(super) fn successors_remain(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (facts, member, group) = (self.facts, disruption.member, disruption.member.group);
        if facts.state.wave_of(&member.address).is_none() {
            return Ok(());
        }
        let unavailable = facts.census(group).without_successor;
        let allowed = group.max_unavailable.of(group.count).max(1);
        Verdict::GiveWay.refuse((unavailable > allowed).then_some(Condition::Budget {
            unavailable,
            allowed,
        }))
    }

    /// No fourth replacement follows three failed ones (I16).
    pub(super) fn failures_are_few(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        self.check_failures(&disruption.member.address)
    }

    /// Checks that replacements of `address` are not paused after failures.
    pub(crate) fn check_failures(&self, address: &Address) -> StepResult {
        let (failures, last) = match self.decisions.next_state.failures.get(address) {
            Some(failures) if failures.count >= self.facts.policy.max_failures => {
                (failures.count, failures.last.clone())
            }
            None if !self.decisions.next_state.can_record_failure(address) => {
                (0, "too many other nodes have failed".to_owned())
            }
            _ => return Ok(()),
        };
        Err(Verdict::AskPerson.because(Condition::PausedAfterFailures { failures, last }))
    }

    pub(super) fn failure_is_local(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let member = disruption.member;
        match self
            .decisions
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
        let facts = self.facts;
        let census = facts.census(member.group);
        // A group that grows for the tasks of these nodes proves nothing until its new ones join.
        let (unhealthy, total) = (census.failed, member.group.count - census.added);
        let is_mass = unhealthy >= 2
            && u64::from(unhealthy) * 100
                > u64::from(total) * u64::from(facts.policy.mass_failure_percent);
        let is_ordered = facts
            .state
            .approvals
            .iter()
            .any(|approval| approval.asks_for_repair_of(&member.address));
        Verdict::AskPerson
            .refuse((is_mass && !is_ordered).then_some(Condition::MassFailure { unhealthy, total }))
    }

    /// Kit interrupts neither its own scripts on a host nor the package manager.
    pub(super) fn host_is_idle(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let work = disruption
            .machine
            .and_then(|machine| self.facts.inventory.busy.get(&machine.id));
        refuse(work.map(|work| Condition::HostBusy { work: *work }))
    }
}
