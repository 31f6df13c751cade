//! Changes that a person makes to the Swarm with Docker's own commands.

use kit_model::{Action, NodeId, NodeRole};

use crate::cloud::SimCloud;
use crate::records::{Key, node_id, node_key};

/// Change of a node by a person.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeChange {
    /// `docker node promote`.
    Promote,
    /// `docker node demote`.
    Demote,
    /// `docker swarm leave --force` on the machine. It erases the Swarm state there, and the node
    /// stays in the list.
    Leave,
    /// `docker node rm --force`, for a manager after its demotion. The machine keeps the state of
    /// the removed node.
    Remove,
    /// Writes `daemon.json` without Kit's engine labels. The next boot adds them again.
    RemoveEngineLabels,
}

impl SimCloud {
    /// Removes a node whose machine is gone, with `docker node rm`, for a manager after its
    /// demotion.
    pub fn remove_node_by_hand(&mut self, node: &NodeId) {
        if let Some(key) = node_key(node) {
            self.remove_entry(key);
            self.update_raft();
        }
    }

    /// Changes the node of a machine. Returns `None` if Docker would refuse it.
    pub(crate) fn change_by_hand(&mut self, key: Key, change: NodeChange) -> Option<()> {
        let node = self.machine_with_engine(key)?.node?;
        let leader = self.swarm.leader;
        let entry = self.swarm.entries.get_mut(&node)?;
        match change {
            NodeChange::RemoveEngineLabels => entry.is_unlabelled = true,
            NodeChange::Leave => {
                self.forget_node(key);
                self.write_disk(key, None);
                self.update_raft();
            }
            NodeChange::Promote | NodeChange::Demote => {
                let role = if change == NodeChange::Promote {
                    NodeRole::Manager
                } else {
                    NodeRole::Worker
                };
                let action = leader.map(|_| Action::SetRole {
                    node: node_id(node),
                    version: entry.version,
                    role,
                })?;
                self.apply_to_swarm(&action).ok()?;
            }
            NodeChange::Remove => {
                leader.filter(|leader| *leader != key)?;
                // Only a boot reports to the managers.
                let report = self.machines[&key].finding.clone();
                self.remove_entry(node);
                self.machine_mut(key).finding = report;
                self.update_raft();
            }
        }
        Some(())
    }
}
