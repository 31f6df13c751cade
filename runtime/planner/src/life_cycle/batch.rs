//! Batches: one record in the cluster state for the new machines of many slots.

use kit_model::{
    Address, Batch, Condition, GroupSpec, Operation, OperationKind, Phase, RevisionId, Spec,
};

use crate::builder::PlanBuilder;
use crate::decisions::state_update::MAX_RANGES;
use crate::facts::Facts;
use crate::facts::groups::group_sizes;
use crate::facts::member::MemberContext;
use crate::repair::leader_request;
use crate::step::StepResult;

/// Returns a batch of this plan's generation for `slots`, in ascending order. `None` without
/// any.
pub(crate) fn new_batch<'s>(
    plan: &PlanBuilder<'s>,
    group: &GroupSpec,
    kind: OperationKind,
    revision: &RevisionId,
    slots: &[&MemberContext<'s>],
) -> Option<Batch> {
    let (facts, first) = (plan.facts, &slots.first()?.address);
    let generation = plan.next_state.generation();
    Some(Batch {
        operation: Operation::new(
            kind,
            Phase::Join,
            generation,
            revision.clone(),
            facts.now.wall,
        ),
        group: group.name.clone(),
        slots: ranges(slots.iter().filter_map(|slot| slot.address.slot())),

        request: facts.request(revision, first, generation)?.hash,
        request_slot: first.slot()?,
    })
}

/// True if this controller renders the same requests as the one that started the batch of
/// `address`.
pub(super) fn reproduces_batch<'s>(facts: &'s Facts<'s>, address: &Address, spec: &Spec) -> bool {
    let state = facts.state;
    let batch = state
        .batch_of(address)
        .filter(|_| !state.operations.contains_key(address));
    batch.is_none_or(|batch| {
        let first = Address::of_slot(&batch.group, batch.request_slot);
        let request = leader_request(&state.uid, spec, &first, batch.generation);
        request.is_some_and(|request| request.hash == batch.request)
    })
}

/// Number of machines that may be created for slots of `group`: removed machines count until
/// they are gone, so that there are never more than the revision wants, in a Swarm without
/// services. `repeated` requests were counted before.
pub(crate) fn free_slots(
    plan: &PlanBuilder<'_>,
    group: &GroupSpec,
    repeated: usize,
) -> StepResult<usize> {
    let is_removed =
        |address: &&Address| address.group() == group.name && !plan.facts.spec.contains(address);
    let requested = || plan.facts.reconcile_state.unconfirmed().find(is_removed);
    let Some(surplus) = plan.facts.surplus(group).or_else(requested) else {
        return Ok(usize::MAX);
    };
    // The removed node may have to keep the floating IP until a new one can take it.
    if group.floating_ip().is_some() {
        return Ok(usize::MAX);
    }
    // A service can hold up a removal for ever, and no repair waits for a service.
    match plan.facts.services() {
        Ok([])
            if plan.facts.state.guard.kept.is_empty() && !plan.facts.data().has_data(surplus) => {}
        Err(refusal) if refusal.condition == (Condition::TasksUnknown { why: None }) => {
            return Err(refusal);
        }
        Ok(_) | Err(_) => return Ok(usize::MAX),
    }
    let existing = plan
        .facts
        .group_sizes
        .get_or_init(|| group_sizes(plan.facts))
        .get(group.name.as_str())
        .copied()
        .unwrap_or(0);
    let creates =
        |step: &&kit_model::Step| matches!(step.action, kit_model::Action::CreateMachine(_));
    let planned = plan
        .steps
        .iter()
        .filter(creates)
        .filter(|step| step.address.group() == group.name)
        .count();
    match (group.count as usize + repeated).saturating_sub(existing + planned) {
        0 => Err(Condition::WaitingForRemoval {
            surplus: surplus.clone(),
        }
        .into()),
        free => Ok(free),
    }
}

/// Checks that a machine may be created for the slot `address`.
pub(super) fn check_surplus(
    plan: &PlanBuilder<'_>,
    address: &Address,
    group: &GroupSpec,
) -> StepResult {
    free_slots(
        plan,
        group,
        usize::from(plan.facts.reconcile_state.is_unconfirmed(address)),
    )
    .map(drop)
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
