//! Traffic at the nodes: published ports, the readiness port, and what the leader and a node tell
//! each other about them.
//!
//! A node reports only about itself. A false report can pass or fail the check of its own update.
//! The leader expects a port of another node only if a manager or a second node confirms it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use kit_graph::Properties;
use serde::{Deserialize, Serialize};

use crate::fields::{Parsed, duration, from_text, number, optional, record, required};
use crate::{FloatingIp, Generation, NodeId};

/// Maximum number of ports that a node probes. Those with the lowest numbers count.
pub const MAX_PROBED_PORTS: usize = 32;

/// Maximum number of ports and of services in [`MeshFacts`].
const MAX_FACTS: usize = 256;

/// Port that a service publishes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PublishedPort {
    pub number: u16,
    /// `tcp`, `udp` or `sctp`.
    pub protocol: String,
    /// True if each node has it, through the routing mesh. False for `mode: host`.
    pub is_ingress: bool,
}

/// The fields `readiness` and `floating_ip` of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readiness {
    /// TCP port that is open while the node may get connections.
    pub port: u16,
    /// `None` for the address at which the node reaches the managers.
    pub ip: Option<IpAddr>,
    /// Time for which the port is closed before the node is drained.
    pub delay: Duration,
    /// The first address that one of the nodes with an open port has. The same nodes can take the
    /// other ones, so the planner needs only this one.
    #[serde(default)]
    pub floating_ip: Option<Ipv4Addr>,
}

impl Default for Readiness {
    /// Returns `readiness = {}` of `std/swarm`.
    fn default() -> Self {
        Self {
            port: 24867,
            ip: None,
            delay: Duration::from_secs(10),
            floating_ip: None,
        }
    }
}

/// Time for a floating IP to leave a node: 2 s for open requests, 1 s for the next holder, and a reserve.
const FLOATING_IP_DELAY: Duration = Duration::from_secs(5);

impl Readiness {
    /// Reads the fields of a role. A floating IP implies a readiness port.
    pub(crate) fn of_role(fields: &Properties) -> Parsed<Option<Self>> {
        let floating_ip = FloatingIp::of_role(fields)?.first().map(|it| it.ip);
        let own = optional(fields, "readiness", Self::from_field)?;
        let readiness = own.or(floating_ip.map(|_| Self {
            delay: FLOATING_IP_DELAY,
            ..Self::default()
        }));
        Ok(readiness.map(|readiness| Self {
            floating_ip,
            ..readiness
        }))
    }

    fn from_field(field: &kit_graph::Value) -> Parsed<Self> {
        let fields = record(field)?;
        Ok(Self {
            port: required(fields, "port", number)?,
            ip: optional(fields, "ip", from_text)?,
            delay: required(fields, "delay", duration)?,
            floating_ip: None,
        })
    }
}

/// Report of a node to the leader. A manager sends it from the process of its controller.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficReport {
    /// Generation of its machine. A member keeps its node across machines.
    pub generation: Generation,
    /// True while its readiness port is open.
    pub serves: bool,
    /// True once an order has kept that port closed for [`Readiness::delay`].
    pub is_withdrawn: bool,
    /// True if keepalived runs, or ran until the readiness port closed. With an open port, the node
    /// can then take the floating IP of its group.
    #[serde(default)]
    pub runs_keepalived: bool,
    /// See [`TrafficOrder::uses_legacy_vrrp`]. `None` from a version that knows nothing else.
    #[serde(default)]
    pub uses_legacy_vrrp: Option<bool>,
    /// For each port that it has probed at its own address, whether a task accepts connections.
    pub ports: BTreeMap<u16, bool>,
    /// See [`crate::ProbeFacts::worst_failure`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_probe: Option<crate::Probe>,
}

/// Answer of a manager to a [`TrafficReport`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficOrder {
    /// False if the manager does not act as the leader. It then knows only `readiness`.
    pub is_from_leader: bool,
    pub readiness: Option<Readiness>,
    /// True if the revision lacks the node's group. The node then keeps its `readiness`.
    pub is_group_removed: bool,
    /// All floating IPs of the group. `None` from earlier versions.
    #[serde(default)]
    pub floating_ips: Option<Vec<FloatingIp>>,
    /// True while a node of the group knows only VRRP 3, as in e1e5eafd. Nodes with different
    /// versions of VRRP would both take the first address. With `None`, it stays as it is.
    #[serde(default)]
    pub uses_legacy_vrrp: Option<bool>,
    /// Wanted state of the readiness port. With `None`, it stays as it is.
    pub serves: Option<bool>,
    /// Published TCP ports to probe.
    pub probes: BTreeSet<u16>,
    /// Time until the next report.
    pub next_in: Duration,
    /// See [`crate::Monitoring::authorized_keys`]. `None` from earlier versions.
    pub authorized_keys: Option<Vec<String>>,
    /// True if the node must ask for a [`crate::Transfer`].
    #[serde(default)]
    pub has_transfer: bool,
    /// Images that the node must get. For one that it has, it only asks the registry.
    #[serde(default)]
    pub pulls: BTreeSet<String>,
}

/// Orders of one plan for all nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrafficPlan {
    /// See [`TrafficOrder::serves`].
    pub serves: BTreeMap<NodeId, bool>,
    /// Nodes that probe `ports`. A probe is a connection without a request, which a service may log,
    /// so none is sent without a reason.
    pub probing: BTreeSet<NodeId>,
    pub ports: BTreeSet<u16>,
    /// Floating IPs that are still the own address of a machine. No node may take them.
    pub taken_ips: BTreeSet<IpAddr>,
    /// See [`TrafficOrder::uses_legacy_vrrp`].
    pub uses_legacy_vrrp: BTreeMap<NodeId, bool>,
    /// The proven group of each node with a readiness port. Clients expect the same ports of them.
    pub groups: BTreeMap<NodeId, String>,
    /// See [`TrafficOrder::has_transfer`].
    pub transferring: BTreeSet<NodeId>,
    pub pulls: crate::ImagePulls,
}

/// Faults of the routing mesh and of service discovery, as one node finds them without a probe.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MeshFacts {
    /// True if its kernel has no IPVS, and cannot load it.
    pub lacks_ipvs: bool,
    /// TCP ports with a listener and without a rule of the routing mesh. Docker listens at each
    /// ingress port only to reserve it, so a connection to one of these hangs.
    pub unrouted: BTreeSet<u16>,
    /// Services with a running task on it that Docker has not entered into DNS.
    pub unregistered: BTreeSet<String>,
}

impl MeshFacts {
    /// Limits the size. The names are only compared with those that the Swarm lists.
    #[must_use]
    pub fn sanitized(self) -> Self {
        let is_name = |name: &String| {
            let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
            name.len() <= 63 && name.chars().all(is_plain)
        };
        let names = self.unregistered.into_iter().filter(is_name);
        Self {
            lacks_ipvs: self.lacks_ipvs,
            unrouted: self.unrouted.into_iter().take(MAX_FACTS).collect(),
            unregistered: names.take(MAX_FACTS).collect(),
        }
    }
}
