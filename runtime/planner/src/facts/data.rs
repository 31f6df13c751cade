//! Facts about the data of services on members.

use kit_model::{Node, SwarmService};

use crate::facts::Facts;

impl Facts<'_> {
    /// True if an operator has given up the data that `service` has on `node`.
    pub(crate) fn may_leave(&self, service: &SwarmService, node: &Node) -> bool {
        let mut addresses = node.address.iter();
        addresses.any(|address| self.state.guard.may_leave(&service.name, address))
    }
}
