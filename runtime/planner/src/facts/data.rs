//! Facts about the data of services on members.

use kit_model::{Address, Node, SwarmService};

use crate::facts::Facts;

impl Facts<'_> {
    /// True if data must leave `member` before its next change. The move itself waits for the
    /// volume that an operator has chosen.
    pub(crate) fn moves_data_first(&self, member: &Address) -> bool {
        self.data_moves
            .iter()
            .any(|it| it.home == member && it.is_leaving())
            && !self.awaits_restore(member)
    }

    /// True if an operator has ordered another volume or data volume for `member`.
    pub(crate) fn awaits_restore(&self, member: &Address) -> bool {
        self.state
            .approvals
            .iter()
            .any(|it| it.restoration().is_some() && it.member() == *member)
    }

    /// True if an operator has given up the data that `service` has on `node`.
    pub(crate) fn may_leave(&self, service: &SwarmService, node: &Node) -> bool {
        let mut addresses = node.address.iter();
        addresses.any(|address| self.state.guard.may_leave(&service.name, address))
    }
}
