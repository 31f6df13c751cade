//! Quorum rule: every manager entry counts as a voter, but each address only once as healthy.

use std::collections::BTreeMap;
use std::net::IpAddr;

use itertools::Itertools as _;
use kit_model::{
    Address, ClusterState, Condition, EnsembleStage, GroupSpec, Inventory, Node, NodeId, Phase,
    Role, Spec, SwarmView,
};

use crate::observation::members::{NodeHealth, ObservedState};
use crate::observation::saturating_count;

/// Identity of a voter. Two entries with the same one are one manager.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum VoterKey<'a> {
    Address(&'a Address),
    Ip(IpAddr),
    Node(&'a NodeId),
}

const fn voter_key(node: &Node) -> VoterKey<'_> {
    match (&node.address, node.ip) {
        (Some(address), _) => VoterKey::Address(address),
        (None, Some(ip)) => VoterKey::Ip(ip),
        (None, None) => VoterKey::Node(&node.id),
    }
}

/// Voters of a Swarm.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Voters {
    entries: u32,
    /// Member of each manager that answers, if it has one.
    healthy: Vec<Option<Address>>,
    stale: Vec<NodeId>,
}

/// Returns the majority of `entries` voters.
#[must_use]
pub const fn majority(entries: u32) -> u32 {
    entries / 2 + 1
}

impl Voters {
    /// Counts the voters among the Swarm's nodes.
    #[must_use]
    pub fn of(swarm: &SwarmView) -> Self {
        let mut nodes = Vec::from_iter(swarm.nodes.iter().filter(|node| node.manager.is_some()));
        nodes.sort_by_key(|node| voter_key(node));
        let mut voters = Self::default();
        for entries in nodes.chunk_by(|one, other| voter_key(one) == voter_key(other)) {
            voters.entries += saturating_count(entries.len());
            if entries.len() > 1 {
                voters.stale.extend(stale_among(entries));
            }
            if entries.iter().any(|node| node.is_healthy_voter()) {
                voters.healthy.push(entries[0].address.clone());
            }
        }
        voters
    }

    /// Number of manager entries, stale voters included.
    #[must_use]
    pub const fn entries(&self) -> u32 {
        self.entries
    }

    /// Number of voters that must agree.
    #[must_use]
    pub const fn majority(&self) -> u32 {
        majority(self.entries)
    }

    /// Number of managers that answer.
    #[must_use]
    pub fn healthy(&self) -> u32 {
        saturating_count(self.healthy.len())
    }

    fn healthy_without(&self, address: &Address) -> u32 {
        let is_healthy = self.healthy.iter().flatten().contains(address);
        self.healthy().saturating_sub(u32::from(is_healthy))
    }

    /// Checks that the Swarm has no stale voters. They block every disruption except their own
    /// demotion.
    ///
    /// # Errors
    /// The entries at an address where another one answers, or all entries there if none or several
    /// are ready.
    pub fn check_stale(&self) -> Result<(), Condition> {
        if self.stale.is_empty() {
            Ok(())
        } else {
            Err(Condition::StaleVoter {
                nodes: self.stale.clone(),
            })
        }
    }

    /// Stale voters: see [`Self::check_stale`].
    pub(crate) fn stale(&self) -> &[NodeId] {
        &self.stale
    }

    /// Checks that the quorum survives when the manager at `address` stops.
    ///
    /// # Errors
    /// With the number of managers that would be left.
    pub fn may_stop(&self, address: &Address) -> Result<(), Condition> {
        check_majority(Role::Manager, self.healthy_without(address), self.entries)
    }

    /// Checks that the demotion of one entry can be committed, and that the quorum survives it.
    /// `healthy` is the manager that no longer answers then, if it does now.
    ///
    /// # Errors
    /// With the number of managers that would be left.
    pub fn may_demote(&self, healthy: Option<&Address>) -> Result<(), Condition> {
        check_majority(Role::Manager, self.healthy(), self.entries)?;
        let left = healthy.map_or(self.healthy(), |address| self.healthy_without(address));
        check_majority(Role::Manager, left, self.entries.saturating_sub(1))
    }
}

/// Returns all entries at one address except the only one that is ready. If none or several are
/// ready, returns all.
fn stale_among(nodes: &[&Node]) -> Vec<NodeId> {
    let only_ready = nodes
        .iter()
        .filter(|node| node.is_ready())
        .exactly_one()
        .ok();
    let stale = nodes
        .iter()
        .filter(|node| only_ready.is_none_or(|ready| ready.id != node.id));
    stale.map(|node| node.id.clone()).collect()
}

/// The quorum rule of the managers and of stateful groups: `healthy` of `entries` members must be a
/// majority.
fn check_majority(role: Role, healthy: u32, entries: u32) -> Result<(), Condition> {
    match majority(entries) {
        needed if healthy >= needed => Ok(()),
        needed if role == Role::Stateful => Err(Condition::EnsembleQuorum { healthy, needed }),
        needed => Err(Condition::WouldLoseQuorum { healthy, needed }),
    }
}

/// The other members of a member's ensemble, without those that have yet to join.
pub(crate) struct EnsemblePeers {
    /// Size of the ensemble, with the member itself.
    pub(crate) entries: u32,
    healthy: u32,
    /// Those whose machine may run, and has reported the state of its ensemble.
    started: u32,
}

impl EnsemblePeers {
    pub(crate) fn of(own: &Address, state: &ClusterState, observed: &ObservedState<'_>) -> Self {
        let mut peers = Self {
            entries: 1,
            healthy: 0,
            started: 0,
        };
        let name = own.group();
        let Some((group, members)) = observed
            .spec
            .groups
            .get(name)
            .zip(state.ensembles.get(name))
        else {
            return peers;
        };
        for (id, member) in members {
            if member.stage == EnsembleStage::Joining || own.within_group() == Some(id) {
                continue;
            }
            peers.entries += 1;
            if let Some(health) = observed.health_of(&ensemble_address(group, id)) {
                peers.healthy += u32::from(health.is_healthy());
                peers.started += u32::from(health.may_run() && health.node != NodeHealth::Missing);
            }
        }
        peers
    }

    /// Checks that the ensemble keeps its quorum without the member.
    pub(crate) fn may_stop(&self) -> Result<(), Condition> {
        check_majority(Role::Stateful, self.healthy, self.entries)
    }

    /// Checks that a majority has started, with the member. Until then, the failure of its ensemble
    /// says nothing about its machine.
    pub(crate) fn check_started(&self) -> Result<(), Condition> {
        check_majority(Role::Stateful, self.started + 1, self.entries)
    }
}

/// Returns the manager that Kit has stopped for its update, or that has handed over the leadership.
pub(crate) fn updated_manager(state: &ClusterState) -> Option<&Address> {
    let manager = state.voters.turn.as_ref()?;
    state.intent(manager)?.is_update().then_some(manager)
}

/// Vote of a manager, as far as the cluster state proves it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Vote {
    Certain,
    /// It may have joined, been demoted or lost its Swarm state since the last write.
    Changing,
}

/// Returns the managers that may vote, for a recovery without a leader. `spec` is committed.
pub(crate) fn recorded_voters(
    state: &ClusterState,
    spec: &Spec,
    inventory: &Inventory,
) -> BTreeMap<Address, Vote> {
    let recorded = &state.voters.members;
    let vote = |address: &Address| {
        let is_formed = inventory.has_joined(address);
        let rejoins = state
            .approvals
            .iter()
            .any(|approval| approval.address() == address && approval.discards_swarm_state());
        // The first plan of a new or upgraded cluster writes the record.
        let is_recorded = recorded.contains(address) || (recorded.is_empty() && is_formed);
        match (
            is_recorded,
            state.intent(address).map(|operation| operation.phase),
        ) {
            (true, Some(Phase::Demote)) | (false, Some(Phase::Join)) => Some(Vote::Changing),
            (true, _) => Some(if rejoins {
                Vote::Changing
            } else {
                Vote::Certain
            }),
            // Kit has given up a machine whose join may have begun.
            (false, Some(Phase::Drain | Phase::Terminate)) if rejoins || !is_formed => {
                Some(Vote::Changing)
            }
            (false, _) => None,
        }
    };
    let known = spec
        .managers()
        .iter()
        .chain(recorded)
        .chain(state.operations.keys());
    known
        .filter(|address| spec.is_in_manager_group(address))
        .filter_map(|address| Some((address.clone(), vote(address)?)))
        .collect()
}

/// Returns the address of the member `id` of an ensemble, which the revision may have removed.
pub(crate) fn ensemble_address(group: &GroupSpec, id: &str) -> Address {
    let known = group
        .members
        .iter()
        .find(|address| address.within_group() == Some(id));
    known
        .cloned()
        .unwrap_or_else(|| Address::new(format!("{}.{id}", group.name)))
}

/// Returns the members that `spec` removes, and that still count for the quorum of their ensemble.
pub(crate) fn leaving_ensemble_members(
    state: &ClusterState,
    spec: &Spec,
) -> impl Iterator<Item = Address> {
    let groups = state
        .ensembles
        .iter()
        .filter_map(|(name, members)| Some((spec.groups.get(name)?, members)));
    groups.flat_map(|(group, members)| {
        members
            .keys()
            .map(|id| ensemble_address(group, id))
            .filter(|address| !group.members.contains(address))
    })
}

#[cfg(test)]
mod tests {

    use kit_model::{Availability, ManagerStatus, NodeRole, Reachability};

    use kit_model::NodeState;

    use super::*;

    fn voter(id: &str, address: &str, state: NodeState, reachability: Reachability) -> Node {
        Node {
            id: NodeId::from(id),
            claim: None,
            address: Some(Address::from(address)),
            generation: None,
            ip: None,
            role: NodeRole::Manager,
            availability: Availability::Active,
            state,
            manager: Some(ManagerStatus {
                leader: false,
                reachability,
            }),
            host_name: None,
            engine_version: None,
            resources: kit_model::Resources::NONE,
            running_tasks: 0,
            changed_at: None,
            labels: std::sync::Arc::default(),
            version: 1,
        }
    }

    fn ready(id: &str, address: &str) -> Node {
        voter(id, address, NodeState::Ready, Reachability::Reachable)
    }

    fn down(id: &str, address: &str) -> Node {
        voter(id, address, NodeState::Down, Reachability::Unreachable)
    }

    fn swarm(nodes: Vec<Node>) -> Voters {
        Voters::of(&SwarmView {
            nodes,
            ..SwarmView::default()
        })
    }

    #[test]
    fn one_of_three_managers_may_stop() {
        let voters = swarm(vec![
            ready("a", "m.1"),
            ready("b", "m.2"),
            ready("c", "m.3"),
        ]);
        assert_eq!(
            (voters.entries(), voters.majority(), voters.healthy()),
            (3, 2, 3)
        );
        assert_eq!(voters.may_stop(&Address::from("m.1")), Ok(()));
    }

    #[test]
    fn only_the_down_manager_may_stop() {
        let voters = swarm(vec![down("a", "m.1"), ready("b", "m.2"), ready("c", "m.3")]);
        assert_eq!(voters.may_stop(&Address::from("m.1")), Ok(()));
        assert_eq!(
            voters.may_stop(&Address::from("m.2")),
            Err(Condition::WouldLoseQuorum {
                healthy: 1,
                needed: 2
            })
        );
    }

    #[test]
    fn stale_voter_counts_as_entry_but_not_as_healthy() {
        // Measured: a wiped manager rejoined at its address, and Raft reports both entries as
        // reachable.
        let stale = voter("a", "m.1", NodeState::Down, Reachability::Reachable);
        let voters = swarm(vec![
            stale,
            ready("b", "m.2"),
            ready("c", "m.3"),
            ready("d", "m.1"),
        ]);
        assert_eq!(
            (voters.entries(), voters.majority(), voters.healthy()),
            (4, 3, 3)
        );
        assert_eq!(voters.stale(), [NodeId::from("a")]);
        assert!(voters.may_stop(&Address::from("m.2")).is_err());
        assert_eq!(
            voters.may_demote(None),
            Ok(()),
            "the stale voter may be demoted"
        );
    }

    #[test]
    fn unknown_is_not_healthy() {
        let unknown = voter("a", "m.1", NodeState::Unknown, Reachability::Reachable);
        let voters = swarm(vec![unknown.clone(), ready("b", "m.2")]);
        assert_eq!(voters.healthy(), 1);
        let voters = swarm(vec![
            unknown,
            voter("b", "m.1", NodeState::Unknown, Reachability::Reachable),
        ]);
        assert_eq!(voters.stale().len(), 2);
    }

    #[test]
    fn second_manager_may_be_demoted_but_not_stopped() {
        let voters = swarm(vec![ready("a", "m.1"), ready("b", "m.2")]);
        assert!(voters.may_stop(&Address::from("m.2")).is_err());
        assert_eq!(voters.may_demote(Some(&Address::from("m.2"))), Ok(()));
    }
}
