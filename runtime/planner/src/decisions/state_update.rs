//! Changes of the cluster state in one plan, and the space that they may use.
//!
//! The state has [`MAX_STATE_BYTES`]. Managers may use all of it. Everything that concerns workers
//! stays below a lower limit, so that a manager can always be repaired.

use crate::step::StepResult;

use derive_more::{Deref, DerefMut};
use kit_model::{
    Address, Approval, Availability, Batch, ClusterState, Condition, Failures, Generation,
    Inventory, MAX_STATE_BYTES, MachineId, MaintenanceCause, MaintenanceOrder, Operation,
    OperationKind, Phase, Policy, RevisionId, STATE_FORMAT, Scaling, ServiceGuard, SkippedSlots,
    Spec, StoppedUpdate, Timestamp, Transfer, TransferPhase,
};

/// Maximum number of ranges of slots in a new batch, so that it fits into the cluster state.
pub(crate) const MAX_RANGES: usize = 64;

/// Size up to which changes of workers may fill the cluster state. The rest holds the operations,
/// failures and tickets of three managers.
pub(crate) const WORKER_LIMIT: usize = MAX_STATE_BYTES - (3 << 10);

/// Size up to which operations of workers start. The rest is for their join tickets, and for
/// batches that are split.
const OPERATION_LIMIT: usize = WORKER_LIMIT - 1536;

/// Size up to which operators may add orders for workers. The rest is for the operations that carry
/// them out.
const ORDER_LIMIT: usize = 9 << 10;

/// Number of approvals up to which Kit adds its own for removed workers. Each has about 40 bytes,
/// and stays as long as the volume.
const MAX_REJOIN_ORDERS: usize = 32;

/// Maximum size of an operation: address, revision, a hash and a machine ID.
const OPERATION_BYTES: usize = 420;

/// Space that stays free for each reserved operation. Few of them are needed at the same time.
const RESERVED_OPERATION_BYTES: usize = OPERATION_BYTES / 3;

/// Maximum size of a new batch without its slots.
const BATCH_BYTES: usize = 360;

/// Number of batches that waves leave free for repairs.
const RESERVED_BATCHES: usize = 8;

/// Maximum size of one range of slots in a batch.
const RANGE_BYTES: usize = 14;

/// Maximum size of the record of one broken service.
const EXCUSED_BYTES: usize = 16;

/// Maximum number of recorded machines that Kit keeps for their data, and of the names for each.
const MAX_KEPT_MACHINES: usize = 16;

const MAX_KEPT_NAMES: usize = 3;

/// Space for the failures and stopped updates of all workers. A member whose failure could not be
/// recorded is not replaced.
const FAILURE_BYTES: usize = 3 << 10;

/// Part of it that groups with failures may fill. So many failures are caused by a configuration,
/// and must not stop other groups.
const REPEATED_FAILURE_BYTES: usize = 2 << 10;

/// Part of it in which errors have [`MAX_ERROR_CHARS`].
const DETAILED_FAILURE_BYTES: usize = 1 << 10;

/// Maximum length of a recorded error. The log has the complete one.
const MAX_ERROR_CHARS: usize = 200;

/// Maximum length of a worker's recorded error after [`DETAILED_FAILURE_BYTES`].
const MAX_SHORT_ERROR_CHARS: usize = 40;

/// A cluster state that is being changed. Operations, batches and failures are added only through
/// its methods, which check that they fit.
#[derive(Deref, DerefMut)]
pub(crate) struct StateUpdate<'a> {
    #[deref]
    #[deref_mut]
    state: ClusterState,
    /// Name of the group of managers.
    managers: Option<&'a str>,
    inventory: &'a Inventory,
    policy: &'a Policy,
    /// Size after all open operations have grown to their maximum. It is measured when the first
    /// one of this run starts.
    bytes: Option<usize>,
    now: Timestamp,
}

impl<'a> StateUpdate<'a> {
    pub(crate) fn new(
        state: &ClusterState,
        managers: Option<&'a str>,
        inventory: &'a Inventory,
        policy: &'a Policy,
        now: Timestamp,
    ) -> Self {
        Self {
            state: ClusterState {
                format: STATE_FORMAT,
                ..state.clone()
            },
            managers,
            inventory,
            policy,
            bytes: None,
            now,
        }
    }

    fn is_manager(&self, address: &Address) -> bool {
        self.managers == Some(address.group())
    }

    /// Returns the new state, or `None` if it is equal to `before`.
    pub(crate) fn finish(self, before: &ClusterState) -> Option<Box<ClusterState>> {
        (self.state != *before).then(|| Box::new(self.state))
    }

    /// Generation of the operations that this run starts.
    pub(crate) fn generation(&self) -> Generation {
        Generation(self.state.epoch.0.saturating_add(1))
    }

    /// Takes space for a change of workers, if `spare` more bytes stay free.
    fn reserve(&mut self, bytes: usize, spare: usize) -> StepResult {
        let used = *self.bytes.get_or_insert_with(|| {
            let operations = std::mem::take(&mut self.state.operations);
            let used = self.state.size() + operations.len() * OPERATION_BYTES;
            self.state.operations = operations;
            used
        });
        let bytes_after = used + bytes;
        if bytes_after + spare <= OPERATION_LIMIT {
            self.bytes = Some(bytes_after);
            Ok(())
        } else if self.state.operations.is_empty() && self.state.batches.is_empty() {
            // Nothing ends by itself, so no space becomes free.
            Err(Condition::StateFull {
                bytes: bytes_after + spare,
                limit: OPERATION_LIMIT,
            }
            .into())
        } else {
            Err(Condition::TooManyOperations.into())
        }
    }

    /// Starts an operation for `address`, or restarts it with a new generation. `reserved`
    /// operations stay free for other workers. Managers always get one.
    pub(crate) fn start(
        &mut self,
        address: &Address,
        kind: OperationKind,
        revision: &RevisionId,
        reserved: usize,
    ) -> StepResult {
        let phase = match kind {
            OperationKind::Remove => Phase::Drain,
            _ if self.inventory.live_machines_of(address).next().is_none() => Phase::Create,
            OperationKind::Update => Phase::Drain,
            OperationKind::Create | OperationKind::Repair => Phase::Join,
        };
        let mut operation =
            Operation::new(kind, phase, self.generation(), revision.clone(), self.now);
        if !self.state.operations.contains_key(address) && !self.is_manager(address) {
            let open = self
                .state
                .operations
                .keys()
                .filter(|other| !self.is_manager(other))
                .count();
            if open + reserved >= self.policy.max_open_operations {
                return Err(Condition::TooManyOperations.into());
            }
            self.reserve(OPERATION_BYTES, reserved * RESERVED_OPERATION_BYTES)?;
        }
        if let Some(former) = self.own_operation(address) {
            operation.pending_termination = former.pending_termination;
            operation.availability = former.availability;
        }
        self.leave_batch(address);
        self.state.operations.insert(address.clone(), operation);
        // The new generation has a new join ticket.
        self.state.redeemed.remove(address);
        Ok(())
    }

    /// Returns the open operation of `address` with all that its batch has ordered.
    fn own_operation(&self, address: &Address) -> Option<Operation> {
        let mut operation = self.state.intent(address).cloned()?;
        if self.state.wave_of(address).is_some() {
            let live = self.inventory.live_machines_of(address);
            let pending = live.filter(|machine| {
                self.state
                    .is_pending_termination(&machine.id, &machine.ownership)
            });
            operation
                .pending_termination
                .extend(pending.map(|machine| machine.id.clone()));
        }
        Some(operation)
    }

    /// Cancels the operation of `address` if this run started it.
    pub(crate) fn cancel(&mut self, address: &Address) {
        let generation = self.generation();
        if self
            .state
            .operations
            .get(address)
            .is_some_and(|operation| operation.generation == generation)
        {
            self.state.operations.remove(address);
        }
    }

    /// Starts a batch, with the generation of this run.
    pub(crate) fn start_batch(&mut self, batch: Batch) -> StepResult {
        if self.state.batches.len() >= self.policy.max_batches {
            return Err(Condition::TooManyOperations.into());
        }
        self.reserve(
            BATCH_BYTES + batch.slots.len() * RANGE_BYTES,
            OPERATION_BYTES,
        )?;
        self.state.batches.push(batch);
        Ok(())
    }

    /// Starts a transfer of data, if there is space for it.
    pub(crate) fn start_transfer(&mut self, transfer: Transfer) -> StepResult {
        self.reserve(2 * OPERATION_BYTES, 0)?;
        self.state.data_moves.transfer = Some(transfer);
        Ok(())
    }

    pub(crate) const fn advance_transfer(&mut self, phase: TransferPhase) {
        if let Some(transfer) = &mut self.state.data_moves.transfer {
            transfer.phase = phase;
        }
    }

    /// Checks that a wave of any size can start, and leaves space for repairs.
    pub(crate) fn check_space_for_wave(&mut self) -> StepResult {
        if self.state.batches.len() + RESERVED_BATCHES >= self.policy.max_batches {
            return Err(Condition::TooManyOperations.into());
        }
        self.reserve(
            0,
            BATCH_BYTES + MAX_RANGES * RANGE_BYTES + RESERVED_BATCHES * RESERVED_OPERATION_BYTES,
        )
    }

    /// Moves the wave of `group` to a phase. One in [`Phase::Undo`] stays there.
    pub(crate) fn set_wave_phase(&mut self, group: &str, phase: Phase) {
        for wave in &mut self.state.batches {
            if wave.is_wave() && wave.group == group && wave.phase != Phase::Undo {
                wave.operation.phase = phase;
                // Only active nodes join a wave.
                wave.operation.availability =
                    (phase != Phase::Surge).then_some(Availability::Active);
                // Join tickets count from here, so that a long drain does not use them up.
                wave.operation.begun_at = self.now;
            }
        }
    }

    /// Moves the operation of `address` to a phase. A batch keeps its own.
    pub(crate) fn advance(&mut self, address: &Address, phase: Option<Phase>) {
        if let Some((operation, phase)) = self.state.operations.get_mut(address).zip(phase) {
            if (operation.phase, phase) == (Phase::Surge, Phase::Drain) {
                // A slow reservation must not use up the join ticket.
                operation.begun_at = self.now;
            }
            operation.phase = phase;
        }
    }

    pub(crate) fn end_wave(&mut self, group: &str) {
        self.state
            .batches
            .retain(|batch| !batch.is_wave() || batch.group != group);
    }

    /// Returns the open operation of `address` to be changed. One in a batch is separated from it.
    ///
    /// # Errors
    /// When there is no space for that.
    pub(crate) fn operation(&mut self, address: &Address) -> StepResult<&mut Operation> {
        let operation = self
            .own_operation(address)
            .expect("a step runs in an open operation");
        if !self.state.operations.contains_key(address) {
            self.reserve(OPERATION_BYTES, 0)?;
            self.leave_batch(address);
        }
        Ok(self
            .state
            .operations
            .entry(address.clone())
            .or_insert(operation))
    }

    fn leave_batch(&mut self, address: &Address) {
        let Some(slot) = address.slot() else { return };
        for batch in self
            .state
            .batches
            .iter_mut()
            .filter(|batch| batch.group == address.group())
        {
            if let Some(at) = batch
                .slots
                .iter()
                .position(|&(first, last)| first <= slot && slot <= last)
            {
                let (first, last) = batch.slots[at];
                let parts = [
                    (first, slot.saturating_sub(1)),
                    (slot.saturating_add(1), last),
                ];
                batch.slots.splice(
                    at..=at,
                    parts.into_iter().filter(|(first, last)| first <= last),
                );
            }
        }
        self.state.batches.retain(|batch| !batch.slots.is_empty());
    }

    /// Ends the operation of `address`.
    pub(crate) fn end(&mut self, address: &Address) {
        self.state.operations.remove(address);
        self.leave_batch(address);
        self.state.redeemed.remove(address);
    }

    /// Returns the size of the failures and stopped updates of workers.
    fn failure_bytes(&self) -> usize {
        let failures = self
            .state
            .failures
            .iter()
            .filter(|(address, _)| !self.is_manager(address));
        let failures =
            failures.map(|(address, failures)| address.as_str().len() + failures.last.len() + 25);
        let stopped = self
            .state
            .stopped_updates
            .values()
            .filter(|stopped| !self.is_manager(&stopped.because));
        let stopped =
            stopped.map(|stopped| 2 * stopped.because.as_str().len() + stopped.why.len() + 110);
        failures.chain(stopped).sum()
    }

    /// True if so many workers have failed that the groups with failures get no further attempts.
    pub(crate) fn has_many_failures(&self) -> bool {
        self.failure_bytes() >= REPEATED_FAILURE_BYTES
    }

    /// True if there is space to record a failure of `address`.
    pub(crate) fn can_record_failure(&self, address: &Address) -> bool {
        let failures = &self.state.failures;
        if self.is_manager(address) || failures.contains_key(address) || !self.has_many_failures() {
            return true;
        }
        self.failure_bytes() < FAILURE_BYTES
            && failures
                .keys()
                .all(|other| other.group() != address.group())
    }

    /// Records a failure of `address`, if there is space for it.
    pub(crate) fn fail(&mut self, address: &Address, why: &str) {
        if !self.can_record_failure(address) {
            return;
        }
        let is_detailed = self.is_manager(address) || self.failure_bytes() < DETAILED_FAILURE_BYTES;
        let failures = self
            .state
            .failures
            .entry(address.clone())
            .or_insert(Failures {
                count: 0,
                last: String::new(),
            });
        failures.count = failures.count.saturating_add(1);
        failures.last = why
            .chars()
            .take(if is_detailed {
                MAX_ERROR_CHARS
            } else {
                MAX_SHORT_ERROR_CHARS
            })
            .collect();
    }

    /// Stops the rolling update of `group`, because `address` failed.
    pub(crate) fn stop_update(&mut self, group: &str, address: &Address) {
        let why = self
            .state
            .failures
            .get(address)
            .map(|failures| failures.last.clone())
            .unwrap_or_default();
        let stopped = StoppedUpdate {
            revision: self.state.revision.clone(),
            because: address.clone(),
            why,
            is_sold_out: false,
        };
        self.record_stop(group, stopped);
    }

    /// Stops the update of a group. An earlier stop keeps its reason.
    pub(crate) fn record_stop(&mut self, group: &str, mut stopped: StoppedUpdate) {
        stopped.why = stopped.why.chars().take(MAX_ERROR_CHARS).collect();
        self.state
            .stopped_updates
            .entry(group.to_owned())
            .or_insert(stopped);
    }

    /// Replaces the record of the Swarm's services, if there is space for it.
    pub(crate) fn set_guard(&mut self, guard: ServiceGuard) -> StepResult {
        let added = guard
            .excused
            .len()
            .saturating_sub(self.state.guard.excused.len());
        if added > 0 {
            self.reserve(added * EXCUSED_BYTES, 0)?;
        }
        self.state.guard = guard;
        Ok(())
    }

    pub(crate) fn forget_guard(&mut self) {
        self.state.guard = ServiceGuard {
            moving: self.state.guard.moving,
            pinning: self.state.guard.pinning,
            may_lose: std::mem::take(&mut self.state.guard.may_lose),
            kept: std::mem::take(&mut self.state.guard.kept),
            ..ServiceGuard::default()
        };
    }

    /// Records a failed machine with data of `owners`, if there is space for it.
    pub(crate) fn keep_machine(&mut self, machine: &MachineId, owners: &[String]) {
        let (kept, named) = (
            &self.state.guard.kept,
            &owners[..owners.len().min(MAX_KEPT_NAMES)],
        );
        let bytes = machine.as_str().len() + named.iter().map(|name| name.len() + 6).sum::<usize>();
        if !kept.contains_key(machine)
            && kept.len() < MAX_KEPT_MACHINES
            && self.reserve(bytes, OPERATION_BYTES).is_ok()
        {
            self.state
                .guard
                .kept
                .insert(machine.clone(), named.to_vec());
        }
    }

    pub(crate) fn set_slots(&mut self, group: &str, skipped: SkippedSlots) {
        self.state.skipped.insert(group.to_owned(), skipped);
        self.state.skipped.retain(|_, skipped| skipped.gaps() > 0);
    }

    /// Removes all approvals for `address`, but not its order.
    pub(crate) fn use_approvals(&mut self, address: &Address) {
        self.state
            .approvals
            .retain(|approval| approval.address() != address || approval.is_order());
    }

    /// Removes the order for `address`, which is carried out.
    pub(crate) fn end_order(&mut self, address: &Address) {
        self.state
            .approvals
            .retain(|approval| approval.address() != address || !approval.is_order());
    }

    /// Orders that a removed member joins as a new node if it is added again. Without space for
    /// that, an operator has to approve it then.
    pub(crate) fn order_rejoin(&mut self, address: &Address) {
        if self.is_manager(address) || self.state.approvals.len() < MAX_REJOIN_ORDERS {
            self.state
                .approvals
                .insert(Approval::Rejoin(address.clone()));
        }
    }

    /// Orders the maintenance of a window that opened at `since`, unless it has done so before.
    pub(crate) fn order_maintenance(&mut self, group: &str, since: Timestamp) {
        let order = MaintenanceOrder {
            after: self.generation(),
            cause: MaintenanceCause::Window(since),
        };
        let key = MaintenanceOrder::window_key(group);
        self.state.maintenance.entry(key).or_insert(order);
    }

    /// Sets the count of an autoscaled group.
    pub(crate) fn set_scaling(&mut self, group: &str, scaling: Scaling) {
        self.state.scaling.insert(group.to_owned(), scaling);
    }

    /// Removes the data of groups that `spec` does not have.
    pub(crate) fn retain_groups(&mut self, spec: &Spec) {
        self.state.skipped.retain(|group, skipped| {
            skipped.gaps() > 0
                && (spec.groups.contains_key(group) || self.state.last_good.get(group).is_some())
        });
        self.state
            .stopped_updates
            .retain(|group, _| spec.groups.contains_key(group));
        self.state
            .ensembles
            .retain(|group, _| spec.groups.contains_key(group));
    }
}

/// Returns the size in bytes up to which a change for `address` may fill the cluster state.
pub(crate) fn state_limit(spec: &Spec, address: &Address) -> usize {
    if spec.is_in_manager_group(address) {
        MAX_STATE_BYTES
    } else {
        WORKER_LIMIT
    }
}

/// Returns the size in bytes up to which an operator's order for `address` may fill the cluster
/// state.
pub(crate) fn order_limit(spec: &Spec, address: &Address) -> usize {
    if spec.is_in_manager_group(address) {
        MAX_STATE_BYTES
    } else {
        ORDER_LIMIT
    }
}

#[cfg(test)]
mod tests {
    use kit_model::{NodeRole, Nonce, Redemption};

    use super::*;

    #[test]
    fn redeemed_ticket_ends_with_its_operation() {
        let (address, other): (Address, Address) = ("managers.m2".into(), "managers.m3".into());
        let (revision, policy, inventory) = ("A".into(), Policy::default(), Inventory::default());
        let mut state = ClusterState::first("u".into(), "A".into());
        for address in [&address, &other] {
            let redeemed = Redemption {
                generation: Generation(1),
                role: NodeRole::Manager,
                nonce: Nonce::new([1; 16]).hash(),
                has_turn: false,
            };
            state.redeemed.insert(address.clone(), redeemed);
        }
        let mut update = StateUpdate::new(&state, None, &inventory, &policy, Timestamp::ZERO);
        update.end(&address);
        assert_eq!(
            update
                .finish(&state)
                .unwrap()
                .redeemed
                .keys()
                .collect::<Vec<_>>(),
            [&other]
        );
        let mut update = StateUpdate::new(&state, None, &inventory, &policy, Timestamp::ZERO);
        update
            .start(&other, OperationKind::Repair, &revision, 0)
            .unwrap();
        assert_eq!(
            update
                .finish(&state)
                .unwrap()
                .redeemed
                .keys()
                .collect::<Vec<_>>(),
            [&address]
        );
    }
}
