//! Changes of the cluster state in one planning run.

use std::collections::BTreeMap;

use kit_model::{
    Address, Approval, Batch, ClusterState, Condition, Failures, Generation, MAX_STATE_BYTES, Operation, OperationKind,
    Policy, RevisionId, Scaling, ServiceMember, StoppedUpdate,
};

/// Maximum size of an operation in the cluster state: address, revision, two hashes and a machine ID.
const OPERATION_BYTES: usize = 420;
/// Maximum size of a new batch.
const BATCH_BYTES: usize = 320;
/// Free space for failures, batches that are split, and changes by operators.
const RESERVED_BYTES: usize = 3 << 10;

/// Maximum number of slots of one group with recorded failures. More failures than that are caused by the group's configuration, so
/// no further slots are created. They need about 5 of the cluster state's 16 KiB.
pub(crate) const MAX_FAILED_SLOTS: usize = 48;
/// Maximum length of a member's recorded error. The log has the complete one.
const MAX_ERROR_CHARS: usize = 160;
/// Maximum length of a slot's recorded error.
const MAX_SLOT_ERROR_CHARS: usize = 40;

/// A cluster state that is being changed.
pub(crate) struct StateUpdate {
    state: ClusterState,
    /// Maximum size with all operations of this run, once one was started.
    bytes: Option<usize>,
    now_wall_ms: u64,
}

impl StateUpdate {
    pub(crate) fn new(state: &ClusterState, now_wall_ms: u64) -> Self {
        Self { state: state.clone(), bytes: None, now_wall_ms }
    }

    pub(crate) fn state(&self) -> &ClusterState {
        &self.state
    }

    /// Returns the new state, or `None` if it is equal to `before`.
    pub(crate) fn finish(mut self, before: &ClusterState) -> Option<Box<ClusterState>> {
        self.state.format = self.state.needed_format();
        (self.state != *before).then(|| Box::new(self.state))
    }

    /// Generation of the operations that this run starts.
    pub(crate) fn generation(&self) -> Generation {
        Generation(self.state.epoch.0.saturating_add(1))
    }

    /// Reserves space, and returns false if there is not enough.
    fn reserve(&mut self, bytes: usize) -> bool {
        let measured = || self.state.to_bytes().map_or(MAX_STATE_BYTES, |state| state.len());
        let used = self.bytes.unwrap_or_else(measured);
        let fits = used + bytes + RESERVED_BYTES <= MAX_STATE_BYTES;
        self.bytes = Some(if fits { used + bytes } else { used });
        fits
    }

    /// Starts an operation for `address`, or restarts it with a new generation. `reserved` operations stay free for others.
    pub(crate) fn start(
        &mut self,
        address: &Address,
        kind: OperationKind,
        revision: &RevisionId,
        reserved: usize,
        policy: &Policy,
    ) -> Result<(), Condition> {
        let former = self.state.operations.get(address);
        let mut operation = Operation::new(kind, self.generation(), revision.clone(), self.now_wall_ms);
        if let Some(former) = former {
            operation.pending_termination.clone_from(&former.pending_termination);
            operation.availability = former.availability;
        } else {
            let is_full = self.state.operations.len() + reserved >= policy.max_open_operations;
            if is_full || !self.reserve(OPERATION_BYTES) {
                return Err(Condition::TooManyOperations);
            }
            self.leave_batch(address);
        }
        self.state.operations.insert(address.clone(), operation);
        // The new generation has a new join ticket.
        self.state.redeemed.remove(address);
        Ok(())
    }

    /// Cancels the operation of `address` if this run started it.
    pub(crate) fn cancel(&mut self, address: &Address) {
        let generation = self.generation();
        if self.state.operations.get(address).is_some_and(|operation| operation.generation == generation) {
            self.state.operations.remove(address);
        }
    }

    /// Starts a batch, with the generation of this run.
    pub(crate) fn start_batch(&mut self, batch: Batch, policy: &Policy) -> Result<(), Condition> {
        if self.state.batches.len() >= policy.max_batches || !self.reserve(BATCH_BYTES) {
            return Err(Condition::TooManyOperations);
        }
        self.state.batches.push(batch);
        Ok(())
    }

    /// Returns the operation of `address` to be changed. One in a batch is separated from it.
    ///
    /// # Errors
    /// When there is none, or no space for it.
    pub(crate) fn operation(&mut self, address: &Address) -> Result<&mut Operation, Condition> {
        if !self.state.operations.contains_key(address) {
            let operation = self.state.operation(address).ok_or(Condition::TooManyOperations)?;
            if !self.reserve(OPERATION_BYTES) {
                return Err(Condition::TooManyOperations);
            }
            self.leave_batch(address);
            self.state.operations.insert(address.clone(), operation);
        }
        self.state.operations.get_mut(address).ok_or(Condition::TooManyOperations)
    }

    fn leave_batch(&mut self, address: &Address) {
        let Some(slot) = address.slot() else { return };
        for batch in self.state.batches.iter_mut().filter(|batch| batch.group == address.group()) {
            if let Some(at) = batch.slots.iter().position(|&(first, last)| first <= slot && slot <= last) {
                let (first, last) = batch.slots[at];
                let parts = [(first, slot.saturating_sub(1)), (slot.saturating_add(1), last)];
                batch.slots.splice(at..=at, parts.into_iter().filter(|(first, last)| first <= last));
            }
        }
        self.state.batches.retain(|batch| !batch.slots.is_empty());
    }

    pub(crate) fn retain_batches(&mut self, keep: impl FnMut(&Batch) -> bool) {
        self.state.batches.retain(keep);
    }

    /// Ends the operation of `address`.
    pub(crate) fn end(&mut self, address: &Address) {
        self.state.operations.remove(address);
        self.leave_batch(address);
        self.state.redeemed.remove(address);
    }

    /// Number of slots of `group` with recorded failures.
    pub(crate) fn failed_slots(&self, group: &str) -> usize {
        self.state.failures.keys().filter(|address| address.slot().is_some() && address.group() == group).count()
    }

    /// Records a failure of `address`.
    pub(crate) fn fail(&mut self, address: &Address, why: &str) {
        let is_slot = address.slot().is_some();
        let is_new = !self.state.failures.contains_key(address);
        if is_slot && is_new && self.failed_slots(address.group()) >= MAX_FAILED_SLOTS {
            // The recorded failures already pause the group.
            return;
        }
        let failures = self.state.failures.entry(address.clone()).or_insert(Failures { count: 0, last: String::new() });
        failures.count = failures.count.saturating_add(1);
        failures.last = why.chars().take(if is_slot { MAX_SLOT_ERROR_CHARS } else { MAX_ERROR_CHARS }).collect();
    }

    pub(crate) fn reset_failures(&mut self, address: &Address) {
        self.state.failures.remove(address);
    }

    /// Stops the rolling update of `group`, because `address` failed.
    pub(crate) fn stop_update(&mut self, group: &str, address: &Address) {
        let why = self.state.failures.get(address).map(|failures| failures.last.clone()).unwrap_or_default();
        let stopped = StoppedUpdate { revision: self.state.revision.clone(), because: address.clone(), why };
        self.state.stopped_updates.entry(group.to_owned()).or_insert(stopped);
    }

    /// Removes all approvals for `address`, but not its order.
    pub(crate) fn use_approvals(&mut self, address: &Address) {
        self.state.approvals.retain(|approval| approval.address() != address || approval.is_order());
    }

    /// Removes the order for `address`, which is carried out.
    pub(crate) fn end_order(&mut self, address: &Address) {
        self.state.approvals.retain(|approval| approval.address() != address || !approval.is_order());
    }

    pub(crate) fn approve(&mut self, approval: Approval) {
        self.state.approvals.insert(approval);
    }

    pub(crate) fn withdraw(&mut self, approval: &Approval) {
        self.state.approvals.remove(approval);
    }

    pub(crate) fn set_last_good(&mut self, group: &str, revision: &RevisionId) {
        self.state.last_good.insert(group.to_owned(), revision.clone());
    }

    /// Sets the members of a stateful service.
    pub(crate) fn set_service(&mut self, group: &str, members: BTreeMap<String, ServiceMember>) {
        self.state.services.insert(group.to_owned(), members);
    }

    /// Sets the count of an autoscaled group.
    pub(crate) fn set_scaling(&mut self, group: &str, scaling: Scaling) {
        self.state.scaling.insert(group.to_owned(), scaling);
    }

    /// Forgets which machines a destruction terminated.
    pub(crate) fn forget_destroyed(&mut self) {
        self.state.ended.clear();
    }

    /// Removes the data of groups that no longer exist.
    pub(crate) fn retain_groups(&mut self, mut keep: impl FnMut(&str) -> bool) {
        self.state.last_good.retain(|group, _| keep(group));
        self.state.stopped_updates.retain(|group, _| keep(group));
        self.state.services.retain(|group, _| keep(group));
    }
}

#[cfg(test)]
mod tests {
    use kit_model::{NodeRole, Nonce, Redemption};

    use super::*;

    #[test]
    fn redeemed_ticket_ends_with_its_operation() {
        let (address, other): (Address, Address) = ("managers.m2".into(), "managers.m3".into());
        let (revision, policy) = ("A".into(), Policy::default());
        let mut state = ClusterState::first("u".into(), "A".into());
        for address in [&address, &other] {
            let redeemed =
                Redemption { generation: Generation(1), role: NodeRole::Manager, nonce: Nonce::new([1; 16]).hash() };
            state.redeemed.insert(address.clone(), redeemed);
        }
        let mut update = StateUpdate::new(&state, 0);
        update.end(&address);
        assert_eq!(update.finish(&state).unwrap().redeemed.keys().collect::<Vec<_>>(), [&other]);
        let mut update = StateUpdate::new(&state, 0);
        update.start(&other, OperationKind::Repair, &revision, 0, &policy).unwrap();
        assert_eq!(update.finish(&state).unwrap().redeemed.keys().collect::<Vec<_>>(), [&address]);
    }
}
