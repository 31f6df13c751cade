//! Probes of what a node is for: its disk, its tasks, its published ports and its overlay networks.
//!
//! A node runs the first two alone. For the others, it *offers* endpoints, and three other nodes,
//! its *witnesses*, connect to them. A manager tells the node what all of them agree on. Only the
//! node itself reports that it fails.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use serde::{Deserialize, Serialize};

use crate::{NodeId, plain_text};

/// Number of nodes that connect to each endpoint, in a Swarm of any size.
pub const WITNESSES: usize = 3;

/// Maximum number of ports that a node offers, and that of its networks.
const MAX_OFFERS: usize = 16;

/// Maximum length of a failure, and that of a name or of a connection's error.
const MAX_FAILURE_CHARS: usize = 1000;
const MAX_NAME_CHARS: usize = 64;

/// A probe. The failure of a later one is worse for the node's clients.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, strum::IntoStaticStr,
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum Probe {
    /// Docker starts a container.
    Tasks,
    /// A file reaches Docker's disk.
    Disk,
    /// TCP passes the overlay networks.
    Overlay,
    /// The published ports answer.
    Ports,
}

impl Probe {
    /// True if its failure also harms the tasks that run already.
    #[must_use]
    pub const fn fails_requests(self) -> bool {
        matches!(self, Self::Overlay | Self::Ports)
    }
}

/// Results of the probes of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProbeFacts {
    /// Each probe that keeps failing, with the words of Docker or of the kernel.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failures: BTreeMap<Probe, String>,
    /// For each node that it does not reach by TCP in an overlay network, the name of that network
    /// and the error. The manager fills this in.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unreached: BTreeMap<NodeId, (String, String)>,
    /// Number of endpoints of other nodes that have answered it in its last round.
    pub reached: usize,
    /// False while its process is too new to have found a failure again.
    pub is_settled: bool,
}

impl ProbeFacts {
    #[must_use]
    pub fn worst_failure(&self) -> Option<Probe> {
        self.failures.keys().max().copied()
    }

    pub(crate) fn sanitized(mut self) -> Self {
        for text in self.failures.values_mut() {
            *text = plain_text(text, MAX_FAILURE_CHARS);
        }
        self.unreached.clear();
        self
    }
}

/// A place at which a node answers TCP. An `id` is the start of Docker's, so that a result about a
/// task or an endpoint that has ended does not count for its successor.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Endpoint {
    /// A port of a task, with `mode: host`.
    HostPort { port: u16, id: u32 },
    /// A port of the routing mesh.
    MeshPort(u16),
    /// The node's own address in an overlay network.
    Overlay {
        network: String,
        ip: Ipv4Addr,
        id: u32,
    },
}

impl Endpoint {
    #[must_use]
    pub const fn port(&self) -> Option<u16> {
        match self {
            Self::HostPort { port, .. } | Self::MeshPort(port) => Some(*port),
            Self::Overlay { .. } => None,
        }
    }

    #[must_use]
    pub fn network(&self) -> Option<&str> {
        match self {
            Self::Overlay { network, .. } => Some(network),
            _ => None,
        }
    }

    fn is_plain(&self) -> bool {
        self.network()
            .is_none_or(|name| plain_text(name, MAX_NAME_CHARS) == name)
    }
}

/// Results of a witness for the endpoints of other nodes. One that has only begun to fail, or whose
/// node does not answer at all, has none.
pub type WitnessResults = BTreeMap<NodeId, Vec<(Endpoint, Result<(), String>)>>;

/// The offers of a node, and its results as a witness.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WitnessReport {
    pub offers: BTreeSet<Endpoint>,
    pub results: WitnessResults,
}

impl WitnessReport {
    /// Limits the size, and removes markup.
    #[must_use]
    pub fn sanitized(mut self) -> Self {
        let (mut ports, networks): (Vec<_>, Vec<_>) = self
            .offers
            .into_iter()
            .filter(Endpoint::is_plain)
            .partition(|it| it.port().is_some());
        ports.sort_by_key(Endpoint::port);
        self.offers = [ports, networks]
            .into_iter()
            .flat_map(|all| all.into_iter().take(MAX_OFFERS))
            .collect();
        let mut room = 2 * MAX_OFFERS * WITNESSES;
        self.results.retain(|node, results| {
            results.retain(|(endpoint, _)| endpoint.is_plain());
            results.truncate(room);
            room -= results.len();
            for error in results.iter_mut().filter_map(|it| it.1.as_mut().err()) {
                *error = plain_text(error, MAX_NAME_CHARS);
            }
            !results.is_empty() && node.as_str().len() <= MAX_NAME_CHARS
        });
        self
    }
}

/// Endpoints to connect to, by node, with the address from which that node reports.
pub type WitnessTargets = BTreeMap<NodeId, (IpAddr, BTreeSet<Endpoint>)>;

/// Answer of a manager to a [`WitnessReport`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WitnessOrder {
    pub targets: WitnessTargets,
    /// Agreements about the endpoints of the sender. Networks that work are left out.
    pub agreements: Vec<Agreement>,
}

/// The same result of all witnesses of an endpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Agreement {
    pub endpoint: Endpoint,
    pub witnesses: BTreeSet<NodeId>,
    pub result: Result<(), String>,
    /// True if the port is silent here, and answers one of them on another node of the group.
    pub answers_in_group: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sanitized_report_is_small_and_has_no_markup() {
        let overlay = |network: &str| Endpoint::Overlay {
            network: network.to_owned(),
            ip: Ipv4Addr::LOCALHOST,
            id: 0,
        };
        let offers = BTreeSet::from_iter(
            (1..999)
                .map(Endpoint::MeshPort)
                .chain(["<!here>", "front"].map(overlay)),
        );
        let results = offers
            .iter()
            .map(|it| (it.clone(), Err("<".to_owned() + &"a".repeat(999))));
        let results = [("n1".into(), results.collect())].into();
        let json = serde_json::to_string(&WitnessReport { offers, results }.sanitized()).unwrap();
        assert!(json.len() < 12 << 10 && json.contains("front") && !json.contains('<'));
    }
}
