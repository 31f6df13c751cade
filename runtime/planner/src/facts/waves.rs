//! Facts about the waves that earlier plans have begun.

use kit_model::{Address, Availability, Batch, Generation, Node, Operation, Phase, Role};

use crate::facts::Facts;
use crate::observation::grouped;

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

    /// Returns the nodes of one of [`Self::slot_waves`] that are ready and drained.
    pub(crate) fn drained_in(&self, wave: &Batch) -> &[&'s Node] {
        let drained = |wave: &'s Batch| {
            wave.addresses()
                .flat_map(|address| self.observed.member(&address).nodes.iter())
                .filter(|node| node.is_ready() && node.availability == Availability::Drain)
                .map(|node| (wave.group.as_str(), *node))
        };
        self.drained_in_waves
            .get_or_init(|| grouped(self.slot_waves().flat_map(drained)))
            .get(wave.group.as_str())
            .map_or(&[], Vec::as_slice)
    }

    /// True if no open wave has drained a node or created a machine yet.
    pub(crate) fn are_waves_untouched(&self) -> bool {
        *self
            .are_waves_untouched
            .get_or_init(|| self.has_only_untouched_waves())
    }

    fn has_only_untouched_waves(&self) -> bool {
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
