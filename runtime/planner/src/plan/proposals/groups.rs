//! Rolling updates, and the slots of groups with a count.

use std::collections::{BTreeMap, BTreeSet};

use kit_model::{
    Address, Availability, Batch, BootReport, Condition, GroupSpec, Machine, MachineState,
    Operation, OperationKind, Phase, RevisionId, Role, Spec,
};

use crate::outdated::Outdated;
use crate::plan::gate::data::works;
use crate::plan::gate::{Cause, Disruption, Harm};
use crate::plan::proposals::maintenance::is_in_force;
use crate::plan::proposals::node_settings::has_wanted_settings;
use crate::plan::{MemberContext, PlanInput, Planner, RESERVED_OPERATIONS, StepResult};
use crate::repair::leader_request;

/// Number of slots of a group that report their own conditions. For more of them, the group reports
/// how many are ready.
pub(crate) const MAX_REPORTED_SLOTS: usize = 16;

/// Maximum number of ranges of slots in a new batch, so that it fits into the cluster state.
pub(crate) const MAX_RANGES: usize = 64;

impl<'s> Planner<'s> {
    /// Plans the next step of each member. Open operations come first, and of those the ones
    /// without a machine: the gate must know whether they are held up.
    pub(crate) fn repair_members(&mut self, group: &'s GroupSpec) {
        let mut members = Vec::from_iter(
            group
                .members
                .iter()
                .map(|address| self.input.member(address)),
        );
        members.sort_by_cached_key(|member| {
            self.operation(&member.address)
                .map_or((true, true), |_| (false, member.observed.has_machine()))
        });
        for member in &members {
            self.plan_member(member);
        }
    }

    /// True if a machine of the member is [`Outdated`], or the provider wants a new one.
    pub(crate) fn is_outdated(&self, member: &MemberContext<'s>) -> bool {
        let mut machines = member.observed.live();
        machines.any(|machine| self.why_outdated(member, machine).is_some())
            || self.must_rebalance(member)
    }

    fn why_outdated(&self, member: &MemberContext<'s>, machine: &Machine) -> Option<Outdated> {
        let (input, state) = (self.input, &*self.next_state);
        input.observed.why_outdated(machine, Some(state), |order| {
            is_in_force(order, input.window_of(member.group))
        })
    }

    /// True if a spot worker reported a rebalance recommendation. Nothing confirms the report, so
    /// it only starts an update, within the group's budget.
    pub(crate) fn must_rebalance(&self, member: &MemberContext<'s>) -> bool {
        let Some(BootReport::Rebalance(generation)) =
            self.input.reconcile_state.boot_report(&member.address)
        else {
            return false;
        };
        member.group.role == Role::Worker
            && !member.has_volume()
            && member
                .observed
                .live()
                .any(|machine| machine.ownership.generation == *generation)
    }

    pub(crate) fn is_ordered(&self, member: &MemberContext<'s>) -> bool {
        let state = &*self.next_state;
        self.input.observed.is_ordered(&member.address, state)
    }

    /// Returns why the machine of an update is replaced.
    pub(crate) fn update_reason(&self, member: &MemberContext<'s>, machine: &Machine) -> String {
        match self.why_outdated(member, machine) {
            None if self.must_rebalance(member) => {
                "the provider recommends replacing this spot instance".to_owned()
            }
            // A later revision may have the configuration of this machine again.
            why => why
                .unwrap_or(Outdated::Configuration)
                .describe(self.input.inventory.wording()),
        }
    }

    /// Healthy members with an outdated machine and without an operation.
    pub(crate) fn outdated_members(&self, group: &'s GroupSpec) -> Vec<MemberContext<'s>> {
        let members = self.input.members(group);
        let is_idle = |member: &MemberContext<'s>| {
            self.operation(&member.address).is_none()
                && self.input.observed.is_healthy(&member.address)
        };
        let mut outdated =
            Vec::from_iter(members.filter(|member| self.is_outdated(member) && is_idle(member)));
        if !self.next_state.maintenance.is_empty() {
            // Otherwise short windows would never reach the last hosts.
            outdated.sort_by_key(|member| self.last_maintenance(member));
        }
        outdated
    }

    /// Replaces outdated managers one at a time, the leader last.
    pub(crate) fn update_managers(&mut self, group: &'s GroupSpec) {
        let mut outdated = self.outdated_members(group);
        // The next manager goes instead of a paused one.
        outdated.retain(|member| self.check_not_paused(&member.address).is_ok());
        outdated.retain(|member| match self.check_update_is_due(member) {
            Ok(()) => true,
            Err(condition) => {
                self.wait(Some(&member.address), condition);
                false
            }
        });
        // An order does not wait behind an update that the gate holds up.
        outdated.sort_by_key(|member| !self.is_ordered(member));
        let next = outdated
            .iter()
            .find(|member| member.address != *self.input.me)
            .or_else(|| outdated.first());
        let Some(next) = next else { return };
        for other in outdated
            .iter()
            .filter(|other| other.address != next.address)
        {
            self.wait(
                Some(&other.address),
                Condition::NextAfter {
                    after: next.address.clone(),
                },
            );
        }
        let result = self.start_update(next);
        self.finish_step(next, result);
    }

    /// Opens the update of a member or slot, and plans its first step.
    fn start_update(&mut self, member: &MemberContext<'s>) -> StepResult {
        let permit = self.admit(Disruption::new(Harm::Begin, Cause::Update, member))?;
        self.begin(permit)?;
        let (address, revision) = (&member.address, self.update_revision(member));
        self.start(
            address,
            OperationKind::Update,
            revision,
            RESERVED_OPERATIONS,
        )?;
        if member.member.is_some() && self.input.inventory.creates_in_steps {
            self.next_state.advance(address, Some(Phase::Surge));
        }
        self.plan_member(member);
        Ok(())
    }

    /// Returns the revision of an update that starts now. While the update to the committed one is
    /// stopped, an order gets the last good one.
    pub(crate) fn update_revision(&self, member: &MemberContext<'s>) -> &'s RevisionId {
        match self.stopped_update(member.group) {
            Some(_) => self.repair_revision(member.group, &member.address, None),
            None => &self.input.spec.revision,
        }
    }

    /// Replaces outdated members of a group without managers.
    pub(crate) fn update_members(&mut self, group: &'s GroupSpec) {
        self.start_updates(&self.outdated_members(group));
    }

    /// Opens updates until the gate refuses one for a reason that holds for the others, too.
    fn start_updates(&mut self, outdated: &[MemberContext<'s>]) {
        let reported = self.blocked.len();
        for member in outdated {
            let Err(condition) = self.start_update(member) else {
                continue;
            };
            let is_own = concerns_one_member(&condition);
            // The member has reported its pause itself.
            if !matches!(condition, Condition::MemberPaused { .. }) {
                self.wait(Some(&member.address), condition);
            }
            if !is_own {
                break;
            }
        }
        self.limit_conditions(reported);
    }

    /// True if this plan changes the slots of a group. The next one creates and removes machines.
    pub(crate) fn has_new_slots(&self, group: &str) -> bool {
        self.next_state.skipped.get(group) != self.input.state.skipped.get(group)
    }

    /// Forgets the kept machines that work again or are gone, and chooses the slots of each group.
    pub(crate) fn update_slots_and_kept_machines(&mut self) {
        let input = self.input;
        if !input.inventory.complete {
            return;
        }
        for id in input.state.guard.kept.keys() {
            let has_failed = |machine: &Machine| {
                let address = &machine.ownership.address;
                !works(&input.member(address), machine)
            };
            if !input
                .inventory
                .live_machines()
                .any(|machine| machine.id == *id && has_failed(machine))
            {
                self.next_state.guard.kept.remove(id);
            }
        }
        for group in input.spec.groups.values() {
            if let Some(skipped) = input.data().better_slots(group, &self.next_state) {
                self.next_state.set_slots(&group.name, skipped);
            }
        }
    }

    /// Repairs, creates and updates the slots of a group with a count.
    pub(crate) fn repair_and_update_slots(&mut self, group: &'s GroupSpec) {
        let input = self.input;
        let state = input.state;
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
            let slot = input.member(&address);
            let is_idle = batch.is_none() && !is_single;
            let is_ending = slot
                .observed
                .live()
                .any(|machine| input.inventory.ending.contains(&machine.id));
            if is_healthy_slot(&slot) && !is_ending {
                healthy += u32::from(!is_single);
                if is_single {
                    broken.push(slot);
                } else if is_idle && self.is_outdated(&slot) {
                    outdated.push(slot);
                }
                continue;
            }
            unfinished.extend(batch.map(|batch| batch.generation));

            let is_empty =
                is_idle && !slot.observed.has_machine() && !state.failures.contains_key(&address);
            if is_empty { &mut empty } else { &mut broken }.push(slot);
        }
        self.next_state.batches.retain(|batch| {
            batch.group != group.name
                || batch.is_wave()
                || unfinished.contains(&batch.generation)
                // The removal of these slots decides when they leave the batch.
                || batch.addresses().any(|slot| !input.spec.contains(&slot))
        });

        // Open operations first, because their number is limited.
        broken.sort_by_key(|slot| !state.operations.contains_key(&slot.address));
        let reported = self.blocked.len();
        for slot in &broken {
            self.plan_member(slot);
        }
        if self.blocked.len() - reported > MAX_REPORTED_SLOTS {
            let conditions = self.blocked.split_off(reported);
            self.blocked.extend(
                conditions
                    .into_iter()
                    .filter(|blocked| blocked.reason.needs_action()),
            );
        }
        let group_address = Address::from(group.name.as_str());
        let result = self.create_slots(group, &empty);
        self.report(&group_address, result);
        let missing = group.count - healthy - in_wave;
        if missing as usize > MAX_REPORTED_SLOTS {
            self.wait(
                Some(&group_address),
                Condition::CreatingNodes {
                    healthy: healthy + in_wave,
                    of: group.count,
                },
            );
        }

        // Updates come last, because they count the slots that are being repaired.
        if let Some(wave) = state.waves().find(|wave| wave.group == group.name) {
            self.continue_wave(group, wave, missing);
        } else if !outdated.is_empty() {
            let result = self.update_slots(group, outdated);
            self.report(&group_address, result);
        }
    }

    /// Starts to update `outdated` slots.
    fn update_slots(
        &mut self,
        group: &'s GroupSpec,
        mut outdated: Vec<MemberContext<'s>>,
    ) -> StepResult {
        let mut window = Ok(());
        outdated.retain(|slot| {
            window = self.check_update_is_due(slot);
            !matches!(window, Err(Condition::OutsideWindow { .. }))
        });
        if outdated.is_empty() {
            return window;
        }
        if let Some(surplus) = self.surplus(group) {
            // A replaced machine could not be created again before that.
            return Err(Condition::WaitingForRemoval {
                surplus: surplus.clone(),
            });
        }

        let (ordinary, mut others): (Vec<_>, Vec<_>) =
            outdated.into_iter().partition(|slot| self.fits_wave(slot));
        if self.stopped_update(group).is_some() && others.len() > MAX_REPORTED_SLOTS {
            others.sort_by_key(|slot| !self.is_ordered(slot));
            others.truncate(1);
        }
        let before = self.next_state.operations.len();
        self.start_updates(&others);
        if ordinary.is_empty() || self.next_state.operations.len() > before {
            return Ok(());
        }
        self.start_wave(group, &ordinary)
    }

    /// Shortens the conditions from the index `first` on, so that a wave of thousands of slots has
    /// a readable status.
    pub(crate) fn limit_conditions(&mut self, first: usize) {
        let excess = self
            .blocked
            .split_off(self.blocked.len().min(first + MAX_REPORTED_SLOTS));
        self.blocked.extend(
            excess
                .into_iter()
                .filter(|blocked| blocked.reason.needs_action())
                .take(MAX_REPORTED_SLOTS),
        );
    }

    /// Returns a batch of this plan's generation for `slots`, in ascending order. `None` without
    /// any.
    pub(crate) fn new_batch(
        &self,
        group: &GroupSpec,
        kind: OperationKind,
        revision: &RevisionId,
        slots: &[&MemberContext<'s>],
    ) -> Option<Batch> {
        let (input, first) = (self.input, &slots.first()?.address);
        let generation = self.next_state.generation();
        Some(Batch {
            operation: Operation::new(
                kind,
                Phase::Join,
                generation,
                revision.clone(),
                input.now.wall,
            ),
            group: group.name.clone(),
            slots: ranges(slots.iter().filter_map(|slot| slot.address.slot())),

            request: input.request(revision, first, generation)?.hash,
            request_slot: first.slot()?,
        })
    }

    /// Creates machines for empty slots, as many as one lease allows. Several slots become one
    /// batch.
    fn create_slots(&mut self, group: &'s GroupSpec, empty: &[MemberContext<'s>]) -> StepResult {
        let input = self.input;
        let room = input.policy.max_requests.saturating_sub(self.steps.len());
        if empty.is_empty() || room == 0 {
            return Ok(());
        }
        input.check_resources()?;
        let free = self.free_slots(group, 0)?;
        let reported = self.blocked.len();
        let mut chosen: Vec<&MemberContext<'s>> = Vec::new();
        for slot in empty {
            if chosen.len() >= room.min(free) || self.blocked.len() - reported > MAX_REPORTED_SLOTS
            {
                break;
            }
            let mut result = self.may_create_slot(slot);
            if input.reconcile_state.is_unconfirmed(&slot.address) {
                result = result.and_then(|()| input.check_no_late_machine(&slot.address));
            }
            chosen.extend(result.is_ok().then_some(slot));
            self.report(&slot.address, result);
        }
        limit_ranges(&mut chosen);
        let (Some(first), Some(last)) = (chosen.first(), chosen.last()) else {
            return Ok(());
        };
        // Providers still list the machines that autoscaling removed. A machine that failed also
        // has a node.
        let has_failed =
            |slot: &MemberContext<'s>| slot.observed.dead().is_some() && group.autoscale.is_none();
        let was_used =
            |slot: &&MemberContext<'s>| has_failed(slot) || !slot.observed.nodes.is_empty();
        let kind = if chosen.iter().any(was_used) {
            OperationKind::Repair
        } else {
            OperationKind::Create
        };
        let revision = self.repair_revision(group, &last.address, None);
        if chosen.len() == 1 {
            self.start(&first.address, kind, revision, RESERVED_OPERATIONS)?;
            self.plan_member(first);
            return Ok(());
        }
        let generation = self.next_state.generation();
        let Some(batch) = self.new_batch(group, kind, revision, &chosen) else {
            return Ok(());
        };
        self.next_state.start_batch(batch)?;
        for request in chosen
            .iter()
            .filter_map(|slot| input.request(revision, &slot.address, generation))
        {
            let address = request.address.clone();
            let result = self.send_creation(&address, request, "none exists".to_owned());
            self.report(&address, result);
        }
        Ok(())
    }

    /// Checks that the former machine of an empty slot is gone.
    fn may_create_slot(&self, member: &MemberContext<'s>) -> StepResult {
        let input = self.input;
        self.check_failures(&member.address)?;
        if member.observed.dead().is_some()
            && input.inventory.complete
            && member.group.role != Role::Plain
        {
            return Ok(());
        }
        input.check_machine_absence(&member.address)?;
        if member.observed.nodes.is_empty() {
            Ok(())
        } else {
            self.check_mass_failure(member)
        }
    }

    /// True if this controller renders the same requests as the one that started the batch of
    /// `address`.
    pub(crate) fn reproduces_batch(&self, address: &Address, spec: &Spec) -> bool {
        let state = self.input.state;
        let batch = state
            .batch_of(address)
            .filter(|_| !state.operations.contains_key(address));
        batch.is_none_or(|batch| {
            let first = Address::of_slot(&batch.group, batch.request_slot);
            let request = leader_request(&state.uid, spec, &first, batch.generation);
            request.is_some_and(|request| request.hash == batch.request)
        })
    }

    /// A machine of `group` that the revision removes and that still runs.
    pub(crate) fn surplus(&self, group: &GroupSpec) -> Option<&'s Address> {
        let observed = &self.input.observed;
        let is_surplus = |address: &&&Address| {
            address.group() == group.name && observed.member(address).live().any(counts)
        };
        observed.removed.iter().find(is_surplus).copied()
    }

    /// Number of machines that may be created for slots of `group`: removed machines count until
    /// they are gone, so that there are never more than the revision wants, in a Swarm without
    /// services. `repeated` requests were counted before.
    fn free_slots(&self, group: &GroupSpec, repeated: usize) -> StepResult<usize> {
        let is_removed = |address: &&Address| {
            address.group() == group.name && !self.input.spec.contains(address)
        };
        let requested = || self.input.reconcile_state.unconfirmed().find(is_removed);
        let Some(surplus) = self.surplus(group).or_else(requested) else {
            return Ok(usize::MAX);
        };
        // A service can hold up a removal for ever, and no repair waits for a service.
        match self.input.services() {
            Ok([])
                if self.input.state.guard.kept.is_empty()
                    && !self.input.data().has_data(surplus) => {}
            Err(condition @ Condition::TasksUnknown { why: None }) => return Err(condition),
            Ok(_) | Err(_) => return Ok(usize::MAX),
        }
        let existing = self
            .input
            .group_sizes
            .get_or_init(|| group_sizes(self.input))
            .get(group.name.as_str())
            .copied()
            .unwrap_or(0);
        let creates =
            |step: &&kit_model::Step| matches!(step.action, kit_model::Action::CreateMachine(_));
        let planned = self
            .steps
            .iter()
            .filter(creates)
            .filter(|step| step.address.group() == group.name)
            .count();
        match (group.count as usize + repeated).saturating_sub(existing + planned) {
            0 => Err(Condition::WaitingForRemoval {
                surplus: surplus.clone(),
            }),
            free => Ok(free),
        }
    }

    /// Checks that a machine may be created for the slot `address`.
    pub(crate) fn check_surplus(&self, address: &Address, group: &GroupSpec) -> StepResult {
        self.free_slots(
            group,
            usize::from(self.input.reconcile_state.is_unconfirmed(address)),
        )
        .map(drop)
    }
}

/// Returns the number of machines in each group, with requested ones that no listing shows yet.
fn group_sizes<'a>(input: &PlanInput<'a>) -> BTreeMap<&'a str, usize> {
    let live = input
        .inventory
        .machines
        .iter()
        .filter(|machine| counts(machine))
        .map(|machine| &machine.ownership.address);
    let requested = input
        .reconcile_state
        .unconfirmed()
        .filter(|address| !input.observed.member(address).live().any(counts));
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

/// True if a slot has one machine, and its node is ready with the settings of the group.
pub(crate) fn is_healthy_slot(member: &MemberContext<'_>) -> bool {
    let is_settled = match member.observed.nodes[..] {
        _ if member.group.role == Role::Plain => true,
        [node] => {
            node.availability != Availability::Drain
                && has_wanted_settings(member.group, &member.address, node)
        }
        _ => false,
    };
    is_settled
        && member
            .observed
            .assess(member.group.role, false)
            .is_healthy()
}

/// Keeps the slots of the first [`MAX_RANGES`] ranges.
pub(crate) fn limit_ranges(slots: &mut Vec<&MemberContext<'_>>) {
    if let Some(&(first, _)) =
        ranges(slots.iter().filter_map(|slot| slot.address.slot())).get(MAX_RANGES)
    {
        slots.retain(|slot| slot.address.slot() < Some(first));
    }
}

/// Returns ascending numbers as ranges that include both ends.
pub(crate) fn ranges(slots: impl Iterator<Item = u32>) -> Vec<(u32, u32)> {
    let mut ranges: Vec<(u32, u32)> = Vec::new();
    for slot in slots {
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == slot => *last = slot,
            _ => ranges.push((slot, slot)),
        }
    }
    ranges
}

/// True if the gate may admit another member of the group although it has refused one for this.
pub(crate) const fn concerns_one_member(condition: &Condition) -> bool {
    !matches!(condition, Condition::ServiceHarmed(_))
        && (condition.needs_action()
            || condition.is_postponed()
            || matches!(
                condition,
                Condition::ServiceBudget { .. } | Condition::RolloutRunning { .. }
            ))
}

#[cfg(test)]
mod tests {
    use super::ranges;

    #[test]
    fn ranges_contain_each_slot_once() {
        assert_eq!(ranges([].into_iter()), []);
        assert_eq!(ranges([4].into_iter()), [(4, 4)]);
        assert_eq!(
            ranges([1, 2, 3, 7, 9, 10].into_iter()),
            [(1, 3), (7, 7), (9, 10)]
        );
    }
}
