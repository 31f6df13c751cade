//! Questions that several operations ask about a listing of the provider.

use kit_model::{Address, Inventory, Machine, MachineState, Spec};

pub(crate) trait InventoryExt {
    /// Returns the machines that are not terminated.
    fn live_machines(&self) -> impl Iterator<Item = &Machine>;

    /// True if the tag of its volume shows that `member` has joined the Swarm as a manager.
    fn has_joined(&self, member: &Address) -> bool;

    fn live_machines_of(&self, address: &Address) -> impl Iterator<Item = &Machine> {
        self.live_machines()
            .filter(move |machine| machine.ownership.address == *address)
    }

    fn running_machine_of(&self, address: &Address) -> Option<&Machine> {
        self.live_machines_of(address)
            .find(|machine| machine.state == MachineState::Running)
    }

    /// Returns the managers of `spec` that have joined the Swarm, which are its voters.
    fn joined_managers<'a>(&self, spec: &'a Spec) -> Vec<&'a Address> {
        spec.managers()
            .iter()
            .filter(|member| self.has_joined(member))
            .collect()
    }
}

impl InventoryExt for Inventory {
    fn live_machines(&self) -> impl Iterator<Item = &Machine> {
        self.machines
            .iter()
            .filter(|machine| !machine.state.is_terminal())
    }

    fn has_joined(&self, member: &Address) -> bool {
        self.volume_of(member).is_some_and(|volume| volume.formed)
    }
}
