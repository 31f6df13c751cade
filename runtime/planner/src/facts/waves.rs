//! Facts about the waves that earlier plans have begun.

use kit_model::{Address, Availability, Batch, Generation, Node, Operation, Phase, Role};

use crate::facts::Facts;

impl<'s> Facts<'s> {
    /// Returns a member, slot or group of an earlier plan's wave, which must end first.
    ///
    /// A removal waits for no update, because a new machine may need the place of a removed one.
    /// The budgets still hold for it.
    pub(crate) fn open_wave(&self, is_removal: bool) -> Option<Address> {
        let is_open = |(address, operation): &(&Address, &Operation)| {
            let is_ready = self
                .observed
                .member(address)
                .nodes
                .iter()
                .any(|node| node.is_ready());
            let must_end = if self.spec.contains(address) {
                !is_removal
            } else {
                is_ready
            };
            must_end && self.is_in_wave(address, operation)
        };
        let of_slots = || {
            self.slot_waves()
                .find(|_| !is_removal)
                .map(|wave| Address::from(wave.group.as_str()))
        };
        self.state
            .operations
            .iter()
            .find(is_open)
            .map(|(address, _)| address.clone())
            .or_else(of_slots)
    }

    /// Returns the waves of slots that may disrupt services.
    pub(crate) fn slot_waves(&self) -> impl Iterator<Item = &'s Batch> {
        let has_nodes = |wave: &Batch| {
            self.spec
                .groups
                .get(&wave.group)
                .is_none_or(|group| group.role == Role::Worker)
        };
        self.state
            .waves()
            .filter(move |wave| wave.phase != Phase::Undo && has_nodes(wave))
    }

    /// True if no open wave has drained a node or created a machine yet.
    pub(crate) fn are_waves_untouched(&self) -> bool {
        let is_untouched = |address: &Address, generation: Generation| {
            let member = self.observed.member(address);
            let accepts = |node: &Node| node.is_ready() && node.availability != Availability::Drain;
            // The removal of a new machine is a new wave, in the operation of its update.
            let is_removed = !self.spec.contains(address) && self.state.wave_of(address).is_none();
            member.has_machine()
                && member.live().all(|machine| {
                    (machine.ownership.generation < generation || is_removed)
                        && member.node_of(machine).is_some_and(accepts)
                })
        };
        let mut operations = self
            .state
            .operations
            .iter()
            .filter(|(address, operation)| self.is_in_wave(address, operation));
        operations.all(|(address, operation)| {
            operation.phase != Phase::Evict && is_untouched(address, operation.generation)
        }) && self.slot_waves().all(|wave| {
            wave.addresses()
                .all(|address| is_untouched(&address, wave.generation))
        })
    }

    pub(crate) fn is_in_wave(&self, address: &Address, operation: &Operation) -> bool {
        match self
            .spec
            .content_of(address)
            .and(self.spec.group_of(address))
        {
            Some(group) if operation.is_update() => {
                matches!(group.role, Role::Manager | Role::Worker)
            }
            _ if operation.phase == Phase::Evict => true,
            // The second machine of a slot is removed.
            Some(_) => {
                operation.availability.is_some()
                    && self.observed.member(address).live().nth(1).is_some()
            }
            None => operation.availability.is_some(),
        }
    }
}
