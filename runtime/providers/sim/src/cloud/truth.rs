//! Actual state of the cloud and the Swarm, for the invariants of the simulator and for tests. Kit
//! never decides by it.

use std::collections::VecDeque;
use std::sync::Arc;

use kit_model::{
    Address, Availability, ClusterState, Generation, MachineId, NodeId, NodeRole, NodeState,
    Timestamp, VolumeId,
};

use super::SimCloud;
use crate::records::{
    Key, SimMachine, SimVolume, SimVolumeState, machine_id, machine_key, node_key, volume_key,
};

/// Maximum number of violations and of committed states that are kept.
const MAX_RECORDS: usize = 100;

/// Broken rules and committed cluster states. Not part of a cloud's file.
#[derive(Debug, Clone, Default)]
pub(crate) struct History {
    violations: Vec<Violation>,
    commits: VecDeque<Arc<ClusterState>>,
}

/// Broken invariant that the cloud itself detected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// Name of the invariant, such as `I3`.
    pub invariant: &'static str,
    /// Description of the event.
    pub what: String,
}

/// Node of the Swarm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SimNode {
    pub id: NodeId,
    /// Member or slot.
    pub address: Address,
    /// Generation of its machine.
    pub generation: Generation,
    /// The machine that runs as this node. None for a stale voter.
    pub machine: Option<MachineId>,
    /// True if its engine claims to be another member.
    pub impersonates: bool,
    /// True if it votes.
    pub votes: bool,
    /// True if its Docker Engine runs.
    pub runs: bool,
    /// True if the leader can reach it.
    pub healthy: bool,
    /// True if it accepts tasks.
    pub availability: Availability,
    /// Time of the last change of the availability.
    pub availability_since: Timestamp,
    pub tasks: u32,
}

impl History {
    pub(crate) fn violated(&mut self, invariant: &'static str, what: String) {
        if self.violations.len() < MAX_RECORDS {
            self.violations.push(Violation { invariant, what });
        }
    }

    pub(crate) fn committed(&mut self, state: Arc<ClusterState>) {
        if self.commits.len() >= MAX_RECORDS {
            self.commits.pop_front();
        }
        self.commits.push_back(state);
    }
}

impl SimCloud {
    /// Returns the broken invariants that the cloud itself detected.
    #[must_use]
    pub fn violations(&self) -> &[Violation] {
        &self.history.violations
    }

    /// Returns the cluster states that were committed since the last call, the oldest first.
    pub fn take_commits(&mut self) -> VecDeque<Arc<ClusterState>> {
        std::mem::take(&mut self.history.commits)
    }

    /// Machines that are still listed, in order of ID.
    pub fn machines(&self) -> impl Iterator<Item = &SimMachine> {
        self.machines.values()
    }

    /// Returns the machine with this ID.
    #[must_use]
    pub fn machine(&self, id: &MachineId) -> Option<&SimMachine> {
        self.machines.get(&machine_key(id)?)
    }

    /// Returns the ID of a machine, also of one that is no longer listed.
    pub(crate) fn machine_id(&self, key: Key) -> MachineId {
        self.machines
            .get(&key)
            .map_or_else(|| machine_id(key), |machine| machine.id.clone())
    }

    /// Machines of `address` that are still listed, the oldest first.
    pub fn machines_at<'a>(&'a self, address: &Address) -> impl Iterator<Item = &'a SimMachine> {
        self.by_address
            .get(address)
            .into_iter()
            .flatten()
            .filter_map(|key| self.machines.get(key))
    }

    /// Machines of `address` that are not terminated.
    pub fn live_machines_at<'a>(
        &'a self,
        address: &Address,
    ) -> impl Iterator<Item = &'a SimMachine> {
        self.machines_at(address)
            .filter(|machine| !machine.state.is_terminal())
    }

    /// Number of machines that are not terminated.
    #[must_use]
    pub const fn live_machine_count(&self) -> u32 {
        self.live_machines
    }

    /// Number of machines that were ever created, except those that never started.
    #[must_use]
    pub const fn created_machine_count(&self) -> u64 {
        self.created_machines
    }

    /// All volumes, retired ones too, in order of ID.
    pub fn volumes(&self) -> impl Iterator<Item = &SimVolume> {
        self.volumes.values()
    }

    /// Returns the volume with this ID.
    #[must_use]
    pub fn volume(&self, id: &VolumeId) -> Option<&SimVolume> {
        self.volumes.get(&volume_key(id)?)
    }

    /// Volumes of `address` that are not retired.
    pub fn volumes_at<'a>(&'a self, address: &'a Address) -> impl Iterator<Item = &'a SimVolume> {
        self.volumes()
            .filter(move |volume| !volume.retired && volume.ownership.address == *address)
    }

    /// True if the volume of the machine's member is attached to it.
    #[must_use]
    pub fn has_own_volume(&self, machine: &SimMachine) -> bool {
        let is_attached = |volume: &SimVolume| matches!(volume.state, SimVolumeState::Attached(key) if self.machine_id(key) == machine.id);
        self.volumes_at(&machine.ownership.address).any(is_attached)
    }

    /// Returns the machine that `volume` is attached to, being attached to or being detached from.
    #[must_use]
    pub fn holder_of(&self, volume: &SimVolume) -> Option<MachineId> {
        volume.state.holder().map(machine_id)
    }

    /// True if the controller on the machine of `member` runs.
    #[must_use]
    pub fn machine_runs(&self, member: &Address) -> bool {
        self.newest_machine(member).is_some_and(SimMachine::runs)
    }

    /// Returns the leader that can commit.
    #[must_use]
    pub fn leader(&self) -> Option<Address> {
        let leader = self.machines.get(&self.swarm.leader?)?;
        Some(leader.boot.address.clone())
    }

    /// Returns the time of the last election.
    #[must_use]
    pub const fn elected_at(&self) -> Timestamp {
        self.swarm.elected_at
    }

    /// Returns all voters, stale ones too.
    #[must_use]
    pub fn voters(&self) -> Vec<SimNode> {
        let voters = self.swarm.voters.iter();
        voters.filter_map(|key| self.sim_node(*key)).collect()
    }

    /// True if a node was promoted or demoted, and its vote has not followed yet.
    #[must_use]
    pub fn has_pending_role_change(&self) -> bool {
        let mut entries = self.swarm.entries.iter();
        entries.any(|(key, entry)| {
            (entry.role == NodeRole::Manager) != self.swarm.voters.contains(key)
        })
    }

    /// Returns the number of voters that must agree. Stale voters count too.
    #[must_use]
    pub fn majority(&self) -> usize {
        self.swarm.voters.len() / 2 + 1
    }

    /// All nodes of the Swarm.
    pub fn sim_nodes(&self) -> impl Iterator<Item = SimNode> {
        let keys = self.swarm.entries.keys();
        keys.filter_map(|key| self.sim_node(*key))
    }

    /// Returns the node with this ID.
    #[must_use]
    pub fn node(&self, node: &NodeId) -> Option<SimNode> {
        self.sim_node(node_key(node)?)
    }

    /// Returns the node of a machine.
    #[must_use]
    pub fn node_on(&self, machine: &MachineId) -> Option<SimNode> {
        self.sim_node(self.machine(machine)?.node?)
    }

    /// Returns the node of a machine like [`Self::node_on`], without searching for the machine.
    #[must_use]
    pub fn node_of_machine(&self, machine: &SimMachine) -> Option<SimNode> {
        self.sim_node(machine.node?)
    }

    fn sim_node(&self, key: Key) -> Option<SimNode> {
        let swarm = &self.swarm;
        let entry = swarm.entries.get(&key)?;
        let island = self.node_island(key);
        Some(SimNode {
            id: entry.id.clone(),
            address: entry.address.clone(),
            generation: entry.generation,
            machine: entry.machine.map(|key| self.machine_id(key)),
            impersonates: entry.false_claim.is_some(),
            votes: swarm.voters.contains(&key),
            runs: island.is_some(),
            healthy: island == Some(swarm.home),
            availability: entry.availability,
            availability_since: entry.availability_since,
            tasks: if island.is_some() {
                self.tasks_of(entry, NodeState::Ready)
            } else {
                0
            },
        })
    }
}
