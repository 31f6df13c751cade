//! State of the Swarm, as reported by one Docker Engine.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    Address, Container, EnsembleReport, Generation, NodeId, Resources, SwarmService, Timestamp,
    TrafficReport, Workload,
};

/// Leadership, as reported by the local Docker Engine. Only a committed write proves it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Leadership {
    /// It reports itself as leader. A partitioned leader does so for another 11 to 20 s.
    Leader,
    /// It follows this leader, if it knows the address.
    Follower(Option<Address>),
    /// It does not know a leader, for this reason.
    NoLeader(String),
    /// It is a worker, or in no Swarm.
    NotManager,
    /// It does not answer, or its node does not work, for this reason.
    Unknown(String),
}

impl Leadership {
    /// Returns why the Docker Engine knows no leader, or `None` if it knows one.
    #[must_use]
    pub fn why_no_leader(&self) -> Option<&str> {
        match self {
            Self::Leader | Self::Follower(_) => None,
            Self::NotManager => Some("Docker is not a Swarm manager"),
            Self::NoLeader(why) | Self::Unknown(why) => Some(why),
        }
    }
}

/// Nodes of the Swarm.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SwarmView {
    /// All nodes, in order of ID. One address may have two: a stale voter counts as a voter.
    pub nodes: Vec<Node>,
    /// Reports of the machines of ensembles to the leader, in this minute.
    #[serde(default)]
    #[serde(rename = "services")]
    pub ensembles: BTreeMap<Address, EnsembleReport>,
    /// Services of the Swarm with their tasks.
    #[serde(default)]
    pub workload: Workload,
    /// Containers outside of services, for each node that has reported them. Empty unless
    /// `workload` was read.
    #[serde(default)]
    pub containers: BTreeMap<NodeId, Vec<Container>>,
    /// Images of the nodes that report them, if the services were read.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub images: BTreeMap<NodeId, crate::NodeImages>,
    /// Recent reports of nodes to the leader.
    #[serde(default)]
    pub traffic: BTreeMap<NodeId, TrafficReport>,
    /// Nodes that report a failed probe, each with its worst one. They are no room for tasks.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failing: BTreeMap<NodeId, crate::Probe>,
    /// Recent reports of the two nodes of a transfer of data.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub transfers: BTreeMap<NodeId, crate::TransferReport>,
}

/// Overlay network of the Swarm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverlayNetwork {
    pub name: String,
    /// True for the network of published ports.
    pub is_ingress: bool,
    /// False if Docker could not give it addresses, as with the subnet of another network.
    pub is_allocated: bool,
    /// Size of its largest packets between nodes. Containers get 50 bytes less, for VXLAN's header.
    pub mtu: u32,
}

/// Node label that records the member or slot of a node. Only managers can change node labels.
pub const MEMBER_LABEL: &str = "kit.member";

/// Member or slot that a Docker Engine reports in its labels. Root on its machine can change them,
/// so a claim is never proof.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// Member or slot.
    pub address: Address,
    /// Generation of its machine.
    pub generation: Generation,
}

/// Node of the Swarm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// ID in its certificate.
    pub id: NodeId,
    /// Claim of its Docker Engine.
    #[serde(default)]
    pub claim: Option<Claim>,
    /// Proven member or slot. `None` for unmanaged nodes, and before [`Node`]s are identified.
    pub address: Option<Address>,
    /// Generation of its machine, if it is known.
    pub generation: Option<Generation>,
    /// Source address of its connection to the managers. `None` for the leader and before the first
    /// connection.
    pub ip: Option<IpAddr>,
    /// Host name, as its Docker Engine reports it. `None` for simulated nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host_name: Option<String>,
    /// Version, as its Docker Engine reports it. `None` for simulated nodes and development builds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub engine_version: Option<crate::EngineVersion>,
    /// Memory and CPUs, as its Docker Engine reports them. Root on its machine can change that.
    #[serde(default)]
    pub resources: Resources,
    /// Wanted role.
    pub role: NodeRole,
    /// Availability for tasks.
    pub availability: Availability,
    pub state: NodeState,
    /// Set while it is a voter of the Raft group.
    pub manager: Option<ManagerStatus>,
    /// Number of tasks that run, start or stop on it, jobs included. 0 if it is down, or
    /// [`SwarmView::workload`] was not read.
    pub running_tasks: u32,
    /// Time of the last change of its state or settings, by the leader's clock. None if the Swarm
    /// does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed_at: Option<Timestamp>,
    pub labels: Arc<BTreeMap<String, String>>,
    /// Version. An update must name it.
    pub version: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeRole {
    /// Manager with a vote.
    Manager,
    Worker,
}

/// Availability of a node for tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, strum::EnumString)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum Availability {
    /// Accepts tasks.
    Active,
    /// Keeps its tasks, and accepts no new ones.
    Pause,
    /// Moves its tasks to other nodes.
    Drain,
}

/// State of a node. After an election it is unknown for a while.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeState {
    /// It answers.
    Ready,
    /// It missed its heartbeats.
    Down,
    /// Not known. Never treated as down.
    Unknown,
    /// It left the Swarm.
    Disconnected,
}

/// Status of a voter in the Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagerStatus {
    /// True for the leader.
    pub leader: bool,
    /// Connection to the leader.
    pub reachability: Reachability,
}

/// Connection of a voter to the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reachability {
    Reachable,
    Unreachable,
    /// Not known.
    Unknown,
}

impl Node {
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.state == NodeState::Ready
    }

    /// True if its Docker Engine claims to run on a machine of `address`.
    #[must_use]
    pub fn claims(&self, address: &Address) -> bool {
        self.claim
            .as_ref()
            .is_some_and(|claim| claim.address == *address)
    }

    /// True if a manager recorded it as the node of `address`.
    #[must_use]
    pub fn is_recorded_as(&self, address: &Address) -> bool {
        self.labels
            .get(MEMBER_LABEL)
            .is_some_and(|member| member == address.as_str())
    }

    /// True if its state or reachability is not known. Never treated as down.
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        self.state == NodeState::Unknown
            || self
                .manager
                .is_some_and(|status| status.reachability == Reachability::Unknown)
    }

    /// True if it has a vote, or gets one as soon as the Swarm has completed its promotion.
    #[must_use]
    pub fn may_vote(&self) -> bool {
        self.manager.is_some() || self.role == NodeRole::Manager
    }

    /// True if it is ready, and reachable in the Raft group.
    #[must_use]
    pub fn is_healthy_voter(&self) -> bool {
        self.is_ready()
            && self
                .manager
                .is_some_and(|status| status.reachability == Reachability::Reachable)
    }
}

impl SwarmView {
    /// Returns the number of tasks that run, start or stop on each node.
    #[must_use]
    pub fn tasks_by_node(services: &[SwarmService]) -> BTreeMap<NodeId, u32> {
        let mut counts = BTreeMap::new();
        let tasks = services.iter().flat_map(|service| &service.tasks);
        let tasks = tasks.filter(|task| task.occupies_node());
        for node in tasks.filter_map(|task| task.node.clone()) {
            *counts.entry(node).or_default() += 1;
        }
        counts
    }

    /// Adds the services, and counts their tasks on each node.
    pub fn set_services(&mut self, services: Arc<[SwarmService]>) {
        let counts = Self::tasks_by_node(&services);
        // The tasks of a node that is down are unknown, and do not move.
        for node in &mut self.nodes {
            node.running_tasks = counts
                .get(&node.id)
                .copied()
                .filter(|_| node.state != NodeState::Down)
                .unwrap_or(0);
        }
        self.workload = Workload::Services(services);
    }

    #[must_use]
    pub fn node(&self, id: &NodeId) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == *id)
    }

    /// Returns the nodes of `address`.
    pub fn nodes_of(&self, address: &Address) -> impl Iterator<Item = &Node> {
        self.nodes
            .iter()
            .filter(move |node| node.address.as_ref() == Some(address))
    }
}
