//! Leader elections of the Raft group, and leaders that do not know yet that they were replaced.

use std::sync::Arc;
use std::time::Duration;

use kit_model::{Address, NodeState, StateVersion, Timestamp, millis};

use super::{Link, StaleLeader, Swarm};
use crate::SimSettings;
use crate::cloud::{SimCloud, Timer};
use crate::records::{Key, SimMachine};

/// Everything that a manager's Docker tells a standby: its role, the leader, and the version of the
/// cluster state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftView(RaftState, Option<Address>, Option<StateVersion>);

/// State of a machine in the Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RaftState {
    /// Docker does not answer.
    Down,
    /// The node is not a manager.
    NotManager,
    /// Leader that can commit.
    Leader,
    /// Partitioned leader that cannot commit, but still reports itself as leader.
    StaleLeader,
    /// Follower that reaches the leader.
    Follower,
    /// Follower that lost the leader a moment ago.
    StaleFollower,
    /// Follower without a leader.
    NoLeader,
}

impl Swarm {
    /// True if the node of a machine is a voter.
    pub(super) fn has_vote(&self, machine: &SimMachine) -> bool {
        machine.node.is_some_and(|node| self.voters.contains(&node))
    }
}

impl SimCloud {
    /// Number of voters that run in a network partition.
    pub(crate) fn voters_on(&self, island: u64) -> usize {
        self.swarm
            .voters
            .iter()
            .filter(|node| self.node_island(**node) == Some(island))
            .count()
    }

    /// Returns the network partition of a node, if it runs.
    pub(crate) fn node_island(&self, node: Key) -> Option<u64> {
        let entry = self.swarm.entries.get(&node)?;
        let machine = self.machines.get(&entry.machine?)?;
        (machine.engine_runs() && machine.broken.is_none()).then_some(machine.island)
    }

    /// Returns what a standby on `member` observes now.
    #[must_use]
    pub fn raft_view(&self, member: &Address) -> RaftView {
        RaftView(
            self.raft_state(member),
            self.swarm.last_leader.clone(),
            self.swarm.cluster_state.as_ref().map(|state| state.version),
        )
    }

    /// Returns the first time at which [`Self::raft_view`] may differ although [`Self::changes`]
    /// does not.
    #[must_use]
    pub fn next_raft_change_at(&self, member: &Address) -> Timestamp {
        match self.raft_state(member) {
            RaftState::StaleLeader | RaftState::StaleFollower => self.next_change_at(),
            _ => Timestamp::MAX,
        }
    }

    /// Returns the state of `member`'s machine in the Raft group.
    pub(crate) fn raft_state(&self, member: &Address) -> RaftState {
        let running = self
            .machine_of(member)
            .and_then(|key| Some((key, self.machine_with_engine(key)?)));
        let Some((key, machine)) = running else {
            return RaftState::Down;
        };
        let (swarm, now) = (&self.swarm, self.now);
        if !swarm.has_vote(machine) {
            return RaftState::NotManager;
        }
        if swarm.leader == Some(key) {
            return RaftState::Leader;
        }
        if swarm
            .stale_leaders
            .get(&key)
            .is_some_and(|claim| now < claim.until)
        {
            return RaftState::StaleLeader;
        }
        if swarm.leader.is_some() && swarm.home == machine.island {
            return RaftState::Follower;
        }
        let lost_at = machine.island_since.max(if swarm.leader.is_none() {
            swarm.lost_at
        } else {
            Timestamp::ZERO
        });
        if now < lost_at + self.settings.belief.max {
            RaftState::StaleFollower
        } else {
            RaftState::NoLeader
        }
    }

    /// Updates the node of a changed machine, and the Raft group.
    pub(crate) fn update_node(&mut self, key: Key) {
        self.touch();
        if self.machine_with_engine(key).is_some() && self.swarm.waiting.contains(&key) {
            self.schedule_with_jitter(self.settings.join_time, Timer::Join(key));
        }
        let Some(node) = self.machines.get(&key).and_then(|machine| machine.node) else {
            return;
        };
        self.update_link(node);
        if self.swarm.voters.contains(&node) {
            self.update_raft();
        }
    }

    /// Updates the connection between a node and the leader.
    pub(crate) fn update_link(&mut self, node: Key) {
        let now = self.now;
        let island = self.node_island(node);
        let swarm = &mut self.swarm;
        let up = island == Some(swarm.home);
        if let Some(entry) = swarm
            .entries
            .get_mut(&node)
            .filter(|entry| entry.link.up != up)
        {
            let before = entry
                .link
                .state(node, swarm.elected_at, now, &self.settings);
            entry.link = Link {
                up,
                since: now,
                before,
            };
        }
    }

    /// Removes a leader without a majority, and starts an election if one is possible.
    pub(crate) fn update_raft(&mut self) {
        let (swarm, needed) = (&self.swarm, self.majority());
        if let Some(leader) = swarm.leader {
            if self.leader_votes(leader) < needed {
                self.remove_leader(leader);
            } else if self.machines[&leader].island != swarm.home {
                self.set_leader(leader, false);
            }
            return;
        }
        // A partitioned leader that reaches a majority again continues, if no other one was
        // elected.
        let due = swarm.election_due;
        let again = swarm
            .stale_leaders
            .iter()
            .find(|(key, claim)| {
                self.now < claim.until && due.is_some() && self.leader_votes(**key) >= needed
            })
            .map(|(key, _)| *key);
        if let Some(leader) = again {
            self.set_leader(leader, false);
            return;
        }
        if due.is_none() && self.electable_island().is_some() {
            let delay = self.settings.re_election.pick(&mut self.random);
            self.schedule_election(delay);
        }
    }

    /// Returns the number of voters that a leader on this machine reaches, or 0 if it cannot lead.
    fn leader_votes(&self, key: Key) -> usize {
        self.machine_with_engine(key)
            .filter(|machine| machine.broken.is_none() && self.swarm.has_vote(machine))
            .map_or(0, |machine| self.voters_on(machine.island))
    }

    fn remove_leader(&mut self, leader: Key) {
        let is_partitioned = self.machines.get(&leader).is_some_and(|machine| {
            (machine.engine_runs() || machine.frozen) && machine.booted && machine.broken.is_none()
        });
        let claim_time = self.settings.claim.pick(&mut self.random);
        if is_partitioned {
            let claim = StaleLeader {
                until: self.now + claim_time,
                cluster_state: self.swarm.cluster_state.clone(),
                nodes: Arc::new(self.true_nodes()),
            };
            self.swarm.stale_leaders.insert(leader, claim);
        }
        self.swarm.leader = None;
        self.swarm.lost_at = self.now;
        let delay = self.settings.election.pick(&mut self.random);
        self.schedule_election(delay);
    }

    fn schedule_election(&mut self, delay: Duration) {
        let due = self.now + delay;
        self.swarm.election_due = Some(due);
        self.schedule(delay, Timer::Election(due));
    }

    /// Returns the network partition with a majority of the voters.
    fn electable_island(&self) -> Option<u64> {
        self.swarm
            .voters
            .iter()
            .filter_map(|node| self.node_island(*node))
            .find(|island| self.voters_on(*island) >= self.majority())
    }

    pub(crate) fn election(&mut self, due: Timestamp) {
        let is_due = self.swarm.election_due.take_if(|at| *at == due).is_some();
        if !is_due || self.swarm.leader.is_some() {
            return;
        }
        // Without a majority, the next voter that returns starts another election.
        let Some(island) = self.electable_island() else {
            return;
        };
        let candidates: Vec<Key> = self
            .swarm
            .voters
            .iter()
            .filter(|node| self.node_island(**node) == Some(island))
            .filter_map(|node| self.swarm.entries.get(node)?.machine)
            .collect();
        let chosen = self.random.below(candidates.len() as u64);
        self.set_leader(candidates[chosen as usize], true);
    }

    /// Makes the machine the leader, with or without an election.
    pub(crate) fn set_leader(&mut self, leader: Key, elected: bool) {
        let (swarm, machine, now) = (&mut self.swarm, &self.machines[&leader], self.now);
        let moved = swarm.home != machine.island;
        swarm.leader = Some(leader);
        swarm.last_leader = Some(machine.boot.address.clone());
        swarm.home = machine.island;
        swarm.election_due = None;
        swarm.stale_leaders.remove(&leader);
        let machines = &self.machines;
        // No time passes on a frozen machine.
        let frozen = |key: &Key| machines.get(key).is_some_and(|machine| machine.frozen);
        swarm
            .stale_leaders
            .retain(|key, claim| now < claim.until || frozen(key));
        if elected {
            swarm.elected_at = now;
            // Docker rewrites all nodes that are not down. The planner needs only the leader's.
            if let Some(node) = machine.node {
                swarm.renew_version(node);
            }
        }
        if moved {
            let nodes: Vec<Key> = swarm.entries.keys().copied().collect();
            for node in nodes {
                self.update_link(node);
            }
        }
        self.commit_replicated(elected);
        self.retry_joins();
        self.touch();
    }

    /// Lets a partitioned or frozen leader report itself as leader a little longer after its
    /// repair.
    pub(crate) fn extend_claim(&mut self, key: Key) {
        let belief = self.settings.belief.pick(&mut self.random);
        if self.swarm.leader.is_some_and(|leader| leader != key)
            && let Some(claim) = self.swarm.stale_leaders.get_mut(&key)
        {
            claim.until = self.now + belief;
        }
    }
}

impl Link {
    /// Returns the time from which the leader reports a node without a connection as down. It
    /// differs between nodes.
    pub(crate) fn down_at(
        self,
        node: Key,
        elected_at: Timestamp,
        settings: &SimSettings,
    ) -> Timestamp {
        let spread = millis(settings.down.max.saturating_sub(settings.down.min)) + 1;
        self.since.max(elected_at) + settings.down.min + Duration::from_millis(node % spread)
    }

    /// Returns the state of a node that the leader reports.
    pub(crate) fn state(
        self,
        node: Key,
        elected_at: Timestamp,
        now: Timestamp,
        settings: &SimSettings,
    ) -> NodeState {
        if self.up {
            if self.since < elected_at {
                // A new leader has not heard from it yet.
                return if now >= elected_at + settings.unknown_for {
                    NodeState::Ready
                } else {
                    NodeState::Unknown
                };
            }
            if self.before == NodeState::Ready || now >= self.since + settings.ready_after {
                return NodeState::Ready;
            }
            return self.before;
        }
        if now >= self.down_at(node, elected_at, settings) {
            NodeState::Down
        } else if self.since < elected_at {
            NodeState::Unknown
        } else {
            self.before
        }
    }
}
