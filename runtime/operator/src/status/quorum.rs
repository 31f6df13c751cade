//! Quorum of the Swarm's managers.

use std::fmt;

use kit_model::{Address, Inventory, MachineState, Node, SwarmView};
use kit_planner::Voters;
use serde::Serialize;

/// Voting managers of the Swarm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Quorum {
    /// All voting managers.
    pub voters: u32,
    /// Voting managers that answer.
    pub healthy: u32,
    /// The majority: with fewer, the Swarm has no leader.
    pub needed: u32,
}

impl Quorum {
    /// Counts the voting managers. Those whose machine does not run do not answer, even if the
    /// Swarm has not noticed yet.
    ///
    /// None just after an election, until the new leader has heard from each manager.
    pub(crate) fn of(swarm: &SwarmView, inventory: &Inventory) -> Option<Self> {
        let is_unknown = |node: &Node| node.manager.is_some() && node.is_unknown();
        let voters = Voters::of(swarm);
        if voters.entries() == 0 || swarm.nodes.iter().any(is_unknown) {
            return None;
        }
        let is_stopped = |address: &&Address| {
            let states = || inventory.machines_of(address).map(|machine| machine.state);
            inventory.complete
                && states().next().is_some()
                && !states()
                    .any(|state| matches!(state, MachineState::Running | MachineState::Unknown))
        };
        let healthy = swarm.nodes.iter().filter(|node| node.is_healthy_voter());
        let stopped = healthy.flat_map(|node| &node.address).filter(is_stopped);
        Some(Self {
            voters: voters.entries(),
            healthy: voters.healthy().saturating_sub(stopped.count() as u32),
            needed: voters.majority(),
        })
    }
}

impl fmt::Display for Quorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Quorum {}/{}, ", self.healthy, self.voters)?;
        match self.healthy.checked_sub(self.needed) {
            // The numbers come from a leader, so the quorum is not lost yet.
            None => write!(f, "at risk: {} needed", self.needed),
            Some(1) => write!(f, "tolerates 1 failure"),
            Some(count) => write!(f, "tolerates {count} failures"),
        }
    }
}
