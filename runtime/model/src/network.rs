//! Network between the nodes of a Swarm: the settings that Docker fixes at `swarm init`, its ports,
//! and the results of probes. The planner does not use the results.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use itertools::Itertools;
use serde::{Deserialize, Serialize};

use crate::{Address, NodeId};

/// Docker's default UDP port for the traffic of overlay networks.
pub const DOCKER_DATA_PATH_PORT: u16 = 4789;

/// Docker's default prefix length of an overlay network.
const DOCKER_OVERLAY_PREFIX: u16 = 24;

/// Maximum number of nodes that a report names for one port. A report has at most 4 KiB.
const MAX_NODES_PER_PORT: usize = 8;

/// Maximum length of a node's ID in a report. Docker's have 25 characters.
const MAX_NODE_ID_CHARS: usize = 32;

/// Number of members that a message names at each end of the paths.
const MAX_NAMED: usize = 3;

/// Settings of `docker swarm init`, other than the address pool. A file without one gets Docker's
/// default, or accepts that of a Swarm that exists.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SwarmSettings {
    /// UDP port of overlay networks.
    pub data_path_port: Option<u16>,
    /// Prefix length of each overlay network.
    pub overlay_prefix: Option<u16>,
    /// MTU of the network `ingress`. `None` for that of the first manager's interface.
    pub ingress_mtu: Option<u16>,
    /// The only ones that can change later.
    pub options: crate::SwarmOptions,
}

/// Setting that a Swarm has with another value than a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display(
    "{field} would change from {formed} to {new}; Docker fixes it when the Swarm is formed: \
     write `{field} = {formed}` in the group that leads"
)]
pub struct SettingDifference {
    /// Name of the field in the managers' group.
    pub field: &'static str,
    /// Value of the Swarm.
    pub formed: u16,
    /// Value of the file.
    pub new: u16,
}

impl SwarmSettings {
    /// Returns the settings of a Swarm from Docker's fields `DataPathPort` and `SubnetSize`. A Swarm
    /// from before Docker 19.03 has 0 in them.
    #[must_use]
    pub fn from_docker(data_path_port: Option<u64>, subnet_size: Option<u64>) -> Self {
        let number = |field: Option<u64>| u16::try_from(field?).ok().filter(|it| *it != 0);
        Self {
            data_path_port: number(data_path_port),
            overlay_prefix: number(subnet_size),
            ..Self::default()
        }
    }

    /// Returns `data_path_port`, or Docker's default.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.data_path_port.unwrap_or(DOCKER_DATA_PATH_PORT)
    }

    /// Returns `overlay_prefix`, or Docker's default.
    #[must_use]
    pub fn prefix(&self) -> u16 {
        self.overlay_prefix.unwrap_or(DOCKER_OVERLAY_PREFIX)
    }

    /// Returns the first setting of a Swarm that the file's `new` would change. The MTU does not
    /// count, because an operator can create `ingress` again.
    #[must_use]
    pub fn difference(&self, new: &Self) -> Option<SettingDifference> {
        let settings = [
            ("data_path_port", self.port(), new.data_path_port),
            ("overlay_prefix", self.prefix(), new.overlay_prefix),
        ];
        settings.into_iter().find_map(|(field, formed, new)| {
            let new = new.filter(|new| *new != formed)?;
            Some(SettingDifference { field, formed, new })
        })
    }
}

/// Port that the nodes of a Swarm need of each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SwarmPort {
    /// Raft, and the connections of workers. Only on managers.
    Management,
    /// Kit's join service. Only on managers.
    Join,
    GossipTcp,
    GossipUdp,
    /// VXLAN packets of overlay networks.
    DataPath,
    /// IP protocol 50, which replaces them in encrypted overlay networks. It has no port, and earlier
    /// versions do not know it, so it is only in [`NetworkFacts::closed`].
    Esp,
}

impl SwarmPort {
    pub const ALL: [Self; 5] = [
        Self::Management,
        Self::Join,
        Self::GossipTcp,
        Self::GossipUdp,
        Self::DataPath,
    ];

    /// Returns its number in a Swarm with this port for overlay networks. Encrypted packets have
    /// that port inside.
    #[must_use]
    pub const fn number(self, data_path_port: u16) -> u16 {
        match self {
            Self::Management => 2377,
            Self::Join => 24865,
            Self::GossipTcp | Self::GossipUdp => 7946,
            Self::DataPath | Self::Esp => data_path_port,
        }
    }

    /// Returns `tcp`, `udp` or `esp`.
    #[must_use]
    pub const fn protocol(self) -> &'static str {
        match self {
            Self::Management | Self::Join | Self::GossipTcp => "tcp",
            Self::GossipUdp | Self::DataPath => "udp",
            Self::Esp => "esp",
        }
    }

    /// Returns it as firewalls write it: `4789/udp`.
    #[must_use]
    pub fn name(self, data_path_port: u16) -> String {
        match self {
            Self::Esp => self.protocol().to_owned(),
            _ => format!("{}/{}", self.number(data_path_port), self.protocol()),
        }
    }

    #[must_use]
    pub const fn is_only_on_managers(self) -> bool {
        matches!(self, Self::Management | Self::Join)
    }

    /// Returns the consequence if it is closed, as a clause.
    const fn consequence(self) -> &'static str {
        match self {
            Self::Management => "nodes cannot connect to the manager",
            Self::Join => "machines cannot join or report through the manager",
            Self::GossipTcp | Self::GossipUdp => "nodes may not find each other's containers",
            Self::DataPath => "overlay networks lose their traffic",
            Self::Esp => "encrypted overlay networks lose their traffic",
        }
    }
}

/// Describes a port that is closed on `paths`, each from one member to another.
#[must_use]
pub fn describe_closed_port(
    port: SwarmPort,
    data_path_port: u16,
    paths: &[(&Address, &Address)],
) -> crate::Finding {
    let names = |members: Vec<&Address>| {
        let named = members.iter().take(MAX_NAMED).join(", ");
        match members.len().saturating_sub(MAX_NAMED) {
            0 => named,
            more => format!("{named} and {more} more"),
        }
    };
    let mut text = match port {
        SwarmPort::Esp => "IP protocol 50 (ESP) is blocked".to_owned(),
        _ => format!("port {} is closed", port.name(data_path_port)),
    };
    let mut targets = BTreeSet::from_iter(paths.iter().map(|(_, to)| *to));
    if let Some(first) = targets.pop_first() {
        let sources = paths
            .iter()
            .filter_map(|&(from, to)| (to == first).then_some(from));
        text += &format!(" from {} to {first}", names(sources.collect()));
    }
    if !targets.is_empty() {
        text += &format!(
            ", and from some nodes to {}",
            names(Vec::from_iter(targets))
        );
    }
    let problem = format!("{text}, so {}", port.consequence());
    let advice = "Open it in the firewall, to the other nodes only".to_owned();
    crate::Finding { problem, advice }
}

/// State of the network, as one node sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkFacts {
    /// Ports at which it answers probes now, and has since its last report.
    pub listens: BTreeSet<SwarmPort>,
    /// True if it has a task in an encrypted overlay network, and answers probes of ESP.
    pub uses_esp: bool,
    /// Address for its overlay traffic, if Docker has a separate one.
    pub data_path_ip: Option<IpAddr>,
    /// Port of the Swarm's overlay networks. None until a manager has named it.
    pub data_path_port: Option<u16>,
    /// Number of nodes that it has probed in its last round.
    pub probed: u32,
    /// False while a result is not confirmed by a second round.
    pub is_settled: bool,
    /// Nodes that it cannot reach, by port. At most eight for each.
    pub closed: BTreeMap<SwarmPort, BTreeSet<NodeId>>,
    /// The path with the smallest MTU.
    pub narrowest: Option<PathMtu>,
}

/// Largest packet that arrives at a node without fragmentation.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PathMtu {
    /// Size of the IP packet, in bytes.
    pub mtu: u32,
    pub to: NodeId,
}

impl NetworkFacts {
    /// Limits the size, and removes IDs that Docker would not make.
    #[must_use]
    pub fn sanitized(mut self) -> Self {
        let is_id = |node: &NodeId| {
            let id = node.as_str();
            id.len() <= MAX_NODE_ID_CHARS && id.chars().all(|one| one.is_ascii_alphanumeric())
        };
        for nodes in self.closed.values_mut() {
            let valid = std::mem::take(nodes).into_iter().filter(is_id);
            *nodes = valid.take(MAX_NODES_PER_PORT).collect();
        }
        self.closed.retain(|_, nodes| !nodes.is_empty());
        self.narrowest = self.narrowest.filter(|path| is_id(&path.to));
        self
    }
}

/// Order of a manager for the next round of a node's probes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeTargets {
    pub data_path_port: u16,
    /// Number of all nodes that report.
    pub nodes: u32,
    pub peers: Vec<ProbeTarget>,
    /// None from earlier versions.
    #[serde(default)]
    pub witness: Option<crate::WitnessOrder>,
}

/// Node that another one probes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeTarget {
    pub node: NodeId,
    /// Address from which it has reported.
    pub ip: IpAddr,
    pub data_path_ip: IpAddr,
    pub ports: BTreeSet<SwarmPort>,
    /// See [`NetworkFacts::uses_esp`].
    #[serde(default)]
    pub uses_esp: bool,
    /// Time since its last report.
    pub age: Duration,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_and_prefix_are_fixed_but_the_mtu_is_not() {
        let formed = SwarmSettings::default();
        let mut new = formed;
        new.ingress_mtu = Some(1400);
        assert_eq!(formed.difference(&new), None);
        new.data_path_port = Some(4790);
        let difference = formed.difference(&new).unwrap().to_string();
        assert!(difference.contains("write `data_path_port = 4789`"));
    }

    #[test]
    fn file_may_state_or_omit_the_port_of_a_swarm_that_was_taken_over() {
        let formed = SwarmSettings::from_docker(Some(4790), Some(0));
        assert_eq!(formed.difference(&formed), None);
        assert_eq!(formed.difference(&SwarmSettings::default()), None);
    }

    #[test]
    fn closed_port_names_both_ends_of_a_path() {
        let [m1, m2, w1] = ["managers.m1", "managers.m2", "workers.w1"].map(Address::from);
        let paths = [(&m1, &w1), (&m1, &m2), (&w1, &m2)];
        let text = describe_closed_port(SwarmPort::DataPath, 4790, &paths).problem;
        let start = "port 4790/udp is closed from managers.m1, workers.w1 to managers.m2, and from some nodes to workers.w1, so";
        assert!(text.starts_with(start), "{text}");
    }

    #[test]
    fn largest_report_leaves_room_for_other_facts() {
        let nodes = BTreeSet::from_iter((0..100).map(|n| NodeId::new(format!("{n:032}"))));
        let facts = NetworkFacts {
            closed: SwarmPort::ALL.map(|port| (port, nodes.clone())).into(),
            narrowest: Some(PathMtu {
                mtu: 1400,
                to: "\u{1b}[2J".into(),
            }),
            ..NetworkFacts::default()
        }
        .sanitized();
        assert_eq!(facts.narrowest, None);
        assert!(serde_json::to_vec(&facts).unwrap().len() < 2048);
    }
}
