//! Rolling updates, and the slots of groups with a count.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kit_model::{
    Address, Approval, Availability, Batch, BootReport, Condition, GroupSpec, Inventory, Machine,
    MachineState, OperationKind, RevisionId, Role, Spec,
};

use super::node_settings::has_wanted_settings;
use super::{MemberContext, Planner, RESERVED_OPERATIONS, StepResult};
use crate::budget::saturating_count;
use crate::observed::ObservedState;
use crate::reconcile_state::ReconcileState;
use crate::repair::leader_request;

/// Number of slots of a group that report their own conditions. For more of them, the group reports
/// how many are ready.
pub(super) const MAX_REPORTED_SLOTS: usize = 16;

/// Maximum number of ranges of slots in a new batch, so that it fits into the cluster state.
pub(super) const MAX_RANGES: usize = 64;

impl<'s> Planner<'s> {
    /// Plans the next step of each member. Members with an open operation come first, in the order
    /// of their turns.
    pub(super) fn repair_members(&mut self, group: &'s GroupSpec) {
        let members = group
            .members
            .iter()
            .map(|address| MemberContext::new(self.input, group, address));
        let mut members: Vec<_> = members.collect();
        members.sort_by_cached_key(|it| {
            let priority = self.priority(&it.address);
            (priority.is_none(), priority)
        });
        for it in &members {
            self.plan_member(it);
        }
    }

    /// True if the machine does not match the revision or uses the IP address of another member, or
    /// an operator or the provider wants a new one.
    pub(super) fn is_outdated(&self, it: &MemberContext<'s>) -> bool {
        let wanted = it
            .member
            .map_or(&it.group.content, |member| &member.content);
        it.observed.live().any(|machine| {
            machine.ownership.content != *wanted || self.input.uses_ip_of_another(machine)
        }) || self.is_ordered(it)
            || self.must_rebalance(it)
            || self.needs_maintenance(it)
    }

    /// Checks that the group's window lets the update of a machine start. An order, a machine that
    /// the provider will take away, and a member that waits for its IP address need none.
    pub(super) fn check_may_update(&self, it: &MemberContext<'s>) -> StepResult {
        self.check_window(it.group).or_else(|condition| {
            let mut live = it.observed.live();
            let is_urgent = self.is_ordered(it)
                || self.needs_maintenance(it)
                || self.must_rebalance(it)
                || live.any(|machine| self.input.uses_ip_of_another(machine));
            if is_urgent { Ok(()) } else { Err(condition) }
        })
    }

    /// True if a spot worker reported a rebalance recommendation. Nothing confirms the report, so
    /// it only starts an update, within the group's budget.
    fn must_rebalance(&self, it: &MemberContext<'s>) -> bool {
        let Some(BootReport::Rebalance(generation)) =
            self.input.reconcile_state.boot_report(&it.address)
        else {
            return false;
        };
        it.group.role == Role::Worker
            && !it.has_volume()
            && it
                .observed
                .live()
                .any(|machine| machine.ownership.generation == *generation)
    }

    /// True if an operator wants a new machine or another volume, and the member still has the old
    /// one.
    fn is_ordered(&self, it: &MemberContext<'s>) -> bool {
        self.next_state
            .state()
            .approvals
            .iter()
            .any(|approval| match approval {
                Approval::Replace { address, after } if *address == it.address => it
                    .observed
                    .live()
                    .any(|machine| machine.ownership.generation < *after),
                _ => approval.restoration().is_some_and(|(source, after)| {
                    let address = approval.address();
                    *address.owner().as_ref().unwrap_or(address) == it.address
                        && self
                            .input
                            .observed
                            .member(address)
                            .volume()
                            .is_none_or(|volume| !source.is_restored(volume, after))
                }),
            })
    }

    /// Revision for the new machine of an update. While the update to the committed one is stopped,
    /// only an order replaces machines.
    pub(super) fn update_revision(&self, it: &MemberContext<'s>) -> StepResult<&'s RevisionId> {
        // Without its network, the new machine could not be created.
        self.input.check_resources()?;
        // An earlier step of this plan may have stopped it.
        let stopped = self.next_state.state().stopped_updates.get(&it.group.name);
        match stopped.filter(|stopped| stopped.revision == self.input.state.revision) {
            Some(stopped) if !self.is_ordered(it) => Err(Condition::UpdateStopped {
                because: stopped.because.clone(),
                why: stopped.why.clone(),
            }),
            Some(_) => Ok(self.repair_revision(it.group, &it.address, None)),
            None => self
                .check_may_update(it)
                .map(|()| &self.input.spec.revision),
        }
    }

    /// Returns why the machine of an update is replaced.
    pub(super) fn update_reason(&self, it: &MemberContext<'s>, machine: &Machine) -> String {
        match machine.ip {
            Some(ip) if self.input.uses_ip_of_another(machine) => {
                format!("its IP address {ip} now belongs to another member")
            }
            _ if self.is_ordered(it) => "an operator wants a new one".to_owned(),
            _ if self.must_rebalance(it) => {
                "the provider recommends replacing this spot instance".to_owned()
            }
            _ if self.needs_maintenance(it) => "its maintenance is due".to_owned(),
            _ => "machine is outdated".to_owned(),
        }
    }

    /// Healthy members with an outdated machine and without an operation.
    fn outdated_members(&self, group: &'s GroupSpec) -> Vec<MemberContext<'s>> {
        let members = group
            .members
            .iter()
            .map(|address| MemberContext::new(self.input, group, address));
        let is_idle = |it: &MemberContext<'s>| {
            self.next_state.state().intent(&it.address).is_none()
                && self.input.observed.is_healthy(&it.address)
                && self.check_not_paused(&it.address).is_ok()
        };
        let mut outdated = Vec::from_iter(members.filter(|it| self.is_outdated(it) && is_idle(it)));
        if !self.next_state.state().maintenance.is_empty() {
            // Otherwise short windows would never reach the last hosts.
            outdated.sort_by_key(|it| self.last_maintenance(it));
        }
        outdated
    }

    /// Replaces outdated managers one at a time, the leader last.
    pub(super) fn update_managers(&mut self, group: &'s GroupSpec) {
        let mut outdated = self.outdated_members(group);
        outdated.retain(|it| match self.update_revision(it) {
            Ok(_) => true,
            Err(condition) => {
                self.wait(Some(&it.address), condition);
                false
            }
        });
        let next = outdated
            .iter()
            .find(|it| it.address != *self.input.me)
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
        let result = self.update_manager(next);
        self.report(&next.address, result);
    }

    fn update_manager(&mut self, it: &MemberContext<'s>) -> StepResult {
        if it.address == *self.input.me {
            return Err(self.replace_leader(it));
        }
        self.may_disrupt(it)?;
        self.check_failures(&it.address)?;
        let revision = self.update_revision(it)?;
        self.join_wave_with_own_node(it)?;
        self.start(&it.address, OperationKind::Update, revision, 0)?;
        self.check_deregistered(it)?;
        if !self.drain_for_update(it)? {
            return Ok(());
        }
        let machine = it.observed.live().next();
        machine.map_or(Ok(()), |machine| {
            self.mark_and_terminate(it, machine, &self.update_reason(it, machine))
        })
    }

    /// Replaces outdated members of a group without managers.
    pub(super) fn update_members(&mut self, group: &'s GroupSpec) {
        let outdated = self.outdated_members(group);
        let is_unavailable = |address: &&Address| {
            self.next_state.state().intent(address).is_some()
                || !self.input.observed.is_healthy(address)
        };
        let unavailable = group.members.iter().filter(is_unavailable).count();
        self.update_within_budget(group, outdated, unavailable);
    }

    /// Replaces outdated members as long as the group may have more unavailable ones.
    fn update_within_budget(
        &mut self,
        group: &'s GroupSpec,
        outdated: Vec<MemberContext<'s>>,
        unavailable: usize,
    ) {
        let mut unavailable = saturating_count(unavailable);
        let allowed = group.max_unavailable.of(group.count);
        let reported = self.blocked.len();
        for it in outdated {
            let address = &it.address;
            let revision = match self.update_revision(&it) {
                Ok(revision) => revision,
                Err(condition) => {
                    self.wait(Some(address), condition);
                    continue;
                }
            };
            if unavailable >= allowed {
                // The others wait for the same.
                return self.wait(
                    Some(address),
                    Condition::Budget {
                        unavailable,
                        allowed,
                    },
                );
            } else if let Err(condition) = self.check_failures(address) {
                self.wait(Some(address), condition);
            } else if let Err(condition) = self.join_wave_with_own_node(&it) {
                // Another node may fit the budgets of services.
                let is_own = matches!(
                    condition,
                    Condition::ServiceBudget { .. }
                        | Condition::ServiceWouldEnd { .. }
                        | Condition::DataAtRisk { .. }
                );
                if self.blocked.len() - reported < MAX_REPORTED_SLOTS {
                    self.wait(Some(address), condition);
                }
                if !is_own {
                    return;
                }
            } else {
                if let Err(condition) = self.start(
                    address,
                    OperationKind::Update,
                    revision,
                    RESERVED_OPERATIONS,
                ) {
                    return self.wait(Some(address), condition);
                }
                unavailable = unavailable.saturating_add(1);
                self.plan_member(&it);
            }
        }
    }

    /// Repairs, creates and updates the slots of a group with a count.
    pub(super) fn repair_and_update_slots(&mut self, group: &'s GroupSpec) {
        let input = self.input;
        let state = input.state;
        let (mut healthy, mut in_wave, mut additional) = (0, 0, 0);
        let mut unfinished = BTreeSet::new();
        let (mut outdated, mut empty, mut broken) = (Vec::new(), Vec::new(), Vec::new());
        for address in group.addresses() {
            let is_single = state.operations.contains_key(&address);
            let batch = state.batch_of(&address).filter(|_| !is_single);
            if batch.is_some_and(|batch| batch.stage.is_some()) {
                in_wave += 1;
                continue;
            }
            let it = MemberContext::new(input, group, &address);
            let is_idle = batch.is_none() && !is_single;
            let is_ending = it
                .observed
                .live()
                .any(|machine| input.inventory.ending.contains(&machine.id));
            if is_healthy_slot(&it) && !is_ending {
                healthy += u32::from(!is_single);
                if is_single {
                    broken.push(it);
                } else if is_idle && self.is_outdated(&it) {
                    outdated.push(it);
                }
                continue;
            }
            unfinished.extend(batch.map(|batch| batch.generation));
            additional += u32::from(it.observed.live().nth(1).is_some());
            let is_empty = is_idle
                && it.observed.live().next().is_none()
                && !state.failures.contains_key(&address);
            if is_empty { &mut empty } else { &mut broken }.push(it);
        }
        self.next_state.retain_batches(|batch| {
            batch.group != group.name
                || batch.stage.is_some()
                || unfinished.contains(&batch.generation)
                // The removal of these slots decides when they leave the batch.
                || batch.addresses().any(|slot| !input.spec.contains(&slot))
        });

        // Open operations first, because their number is limited.
        broken.sort_by_key(|it| !state.operations.contains_key(&it.address));
        let reported = self.blocked.len();
        for it in &broken {
            self.plan_member(it);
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
            let result = self.update_slots(group, outdated, missing, additional);
            self.report(&group_address, result);
        }
    }

    /// Starts to update `outdated` slots. `unavailable` slots are not healthy, and `additional`
    /// ones have a second machine.
    fn update_slots(
        &mut self,
        group: &'s GroupSpec,
        mut outdated: Vec<MemberContext<'s>>,
        unavailable: u32,
        additional: u32,
    ) -> StepResult {
        outdated.retain(|it| self.check_may_update(it).is_ok());
        if outdated.is_empty() {
            return self.check_window(group);
        }
        if let Some(surplus) = self.surplus(group) {
            // A replaced machine could not be created again before that.
            return Err(Condition::WaitingForRemoval {
                surplus: surplus.clone(),
            });
        }
        let operations = self
            .next_state
            .state()
            .operations
            .keys()
            .filter(|address| address.group() == group.name);
        let unavailable = unavailable.max(saturating_count(operations.count()));
        let (ordinary, mut others): (Vec<_>, Vec<_>) =
            outdated.into_iter().partition(|it| self.fits_wave(it));
        if self.stopped_update(group).is_some() && others.len() > MAX_REPORTED_SLOTS {
            others.sort_by_key(|it| !self.is_ordered(it));
            others.truncate(1);
        }
        let before = self.next_state.state().operations.len();
        self.update_within_budget(group, others, unavailable as usize);
        if ordinary.is_empty() || self.next_state.state().operations.len() > before {
            return Ok(());
        }
        self.start_wave(group, ordinary, unavailable, additional)
    }

    /// Shortens the conditions from the index `first` on, so that a wave of thousands of slots has
    /// a readable status.
    pub(super) fn limit_conditions(&mut self, first: usize) {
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
    pub(super) fn new_batch(
        &self,
        group: &GroupSpec,
        kind: OperationKind,
        revision: &RevisionId,
        slots: &[&MemberContext<'s>],
    ) -> Option<Batch> {
        let (input, first) = (self.input, &slots.first()?.address);
        let generation = self.next_state.generation();
        Some(Batch {
            kind,
            stage: None,
            group: group.name.clone(),
            slots: ranges(slots.iter().filter_map(|it| it.address.slot())),
            generation,
            revision: revision.clone(),
            request: leader_request(
                &input.state.uid,
                input.specs.get(revision)?,
                first,
                generation,
            )?
            .hash,
            request_slot: first.slot()?,
            begun_at: input.now.wall,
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
        for it in empty {
            if chosen.len() >= room.min(free) || self.blocked.len() - reported > MAX_REPORTED_SLOTS
            {
                break;
            }
            let is_unconfirmed = input.reconcile_state.is_unconfirmed(&it.address);
            let wait = is_unconfirmed.then(|| self.confirmation_wait(&it.address));
            match (self.may_create_slot(it), wait) {
                (Ok(()), None | Some(Duration::ZERO)) => chosen.push(it),
                (Ok(()), Some(left)) => {
                    let what = "create machine".to_owned();
                    self.wait(Some(&it.address), Condition::OutcomeUnknown { what, left });
                }
                (result, _) => self.report(&it.address, result),
            }
        }
        limit_ranges(&mut chosen);
        let (Some(first), Some(last)) = (chosen.first(), chosen.last()) else {
            return Ok(());
        };
        // Providers still list the machines that autoscaling removed. A machine that failed also
        // has a node.
        let has_failed =
            |it: &MemberContext<'s>| it.observed.dead().is_some() && group.autoscale.is_none();
        let was_used = |it: &&MemberContext<'s>| has_failed(it) || !it.observed.nodes.is_empty();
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
        let Some(spec) = input.specs.get(revision) else {
            return Ok(());
        };
        let generation = self.next_state.generation();
        let request =
            |address: &Address| leader_request(&input.state.uid, spec, address, generation);
        let Some(batch) = self.new_batch(group, kind, revision, &chosen) else {
            return Ok(());
        };
        self.next_state.start_batch(batch)?;
        for request in chosen.iter().filter_map(|it| request(&it.address)) {
            let address = request.address.clone();
            let result = self.send_creation(&address, request, "none exists".to_owned());
            self.report(&address, result);
        }
        Ok(())
    }

    /// Checks that the former machine of an empty slot is gone.
    fn may_create_slot(&self, it: &MemberContext<'s>) -> StepResult {
        let input = self.input;
        self.check_failures(&it.address)?;
        if it.observed.dead().is_some() && input.inventory.complete && it.group.role != Role::Plain
        {
            return Ok(());
        }
        input.check_machine_absence(&it.address)?;
        if it.observed.nodes.is_empty() {
            Ok(())
        } else {
            self.check_mass_failure(it)
        }
    }

    /// True if this controller renders the same requests as the one that started the batch of
    /// `address`.
    pub(super) fn reproduces_batch(&self, address: &Address, spec: &Spec) -> bool {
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
    pub(super) fn surplus(&self, group: &GroupSpec) -> Option<&'s Address> {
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
    pub(super) fn check_surplus(&self, address: &Address, group: &GroupSpec) -> StepResult {
        self.free_slots(
            group,
            usize::from(self.input.reconcile_state.is_unconfirmed(address)),
        )
        .map(drop)
    }
}

/// Returns the number of machines in each group, with requested ones that no listing shows yet.
pub(super) fn group_sizes<'a>(
    inventory: &'a Inventory,
    reconcile_state: &'a ReconcileState,
    observed: &ObservedState<'_>,
) -> BTreeMap<&'a str, usize> {
    let live = inventory
        .machines
        .iter()
        .filter(|machine| counts(machine))
        .map(|machine| &machine.ownership.address);
    let requested = reconcile_state
        .unconfirmed()
        .filter(|address| !observed.member(address).live().any(counts));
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
pub(super) fn is_healthy_slot(it: &MemberContext<'_>) -> bool {
    let is_settled = match it.observed.nodes[..] {
        _ if it.group.role == Role::Plain => true,
        [node] => {
            node.availability != Availability::Drain
                && has_wanted_settings(it.group, &it.address, node)
        }
        _ => false,
    };
    is_settled && it.observed.assess(it.group.role, false).is_healthy()
}

/// Keeps the slots of the first [`MAX_RANGES`] ranges.
pub(super) fn limit_ranges(slots: &mut Vec<&MemberContext<'_>>) {
    if let Some(&(first, _)) =
        ranges(slots.iter().filter_map(|it| it.address.slot())).get(MAX_RANGES)
    {
        slots.retain(|it| it.address.slot() < Some(first));
    }
}

/// Returns ascending numbers as ranges that include both ends.
pub(super) fn ranges(slots: impl Iterator<Item = u32>) -> Vec<(u32, u32)> {
    let mut ranges: Vec<(u32, u32)> = Vec::new();
    for slot in slots {
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == slot => *last = slot,
            _ => ranges.push((slot, slot)),
        }
    }
    ranges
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
