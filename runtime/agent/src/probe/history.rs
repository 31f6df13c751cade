//! Results of several rounds of probes. One lost packet, or a node that restarts, is no finding.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kit_model::{NetworkFacts, NodeId, PathMtu, SwarmPort};
use tokio::time::Instant;

/// Time for which the results of a node stay while it is not probed, such as during its reboot.
const KEPT_FOR: Duration = Duration::from_mins(10);

/// Results of one round for one node.
#[derive(Debug, Default)]
pub(super) struct Round {
    /// True for each port that has answered.
    pub(super) ports: BTreeMap<SwarmPort, bool>,
    pub(super) mtu: Option<u32>,
}

impl Round {
    /// True if the node was alive. ESP also counts as open when it is not probed.
    fn has_answer(&self) -> bool {
        let mut ports = self.ports.iter();
        ports.any(|(port, is_open)| *is_open && *port != SwarmPort::Esp)
    }
}

/// Rounds in a row in which a port has not answered.
#[derive(Debug)]
struct Failure {
    /// End of the first round after the node's last known report.
    at: Instant,
    /// Number of the node's reports that have followed one of these rounds.
    reports: u32,
}

#[derive(Debug)]
struct Path {
    probed_at: Instant,
    failing: BTreeMap<SwarmPort, Failure>,
    closed: BTreeSet<SwarmPort>,
    /// MTU of the last round, and the last one that two rounds in a row have measured.
    last_mtu: Option<u32>,
    mtu: Option<u32>,
}

/// Paths to the nodes that were probed recently.
#[derive(Debug, Default)]
pub(super) struct History(BTreeMap<NodeId, Path>);

impl History {
    /// Adds a round that has ended at `now`. At `reported_at`, the node said that it listens.
    ///
    /// A port is closed if it has failed before and after such a report. A node that answers at no
    /// port may have died since, so it must report once more.
    pub(super) fn add(&mut self, node: NodeId, round: &Round, reported_at: Instant, now: Instant) {
        let path = self.0.entry(node).or_insert_with(|| Path {
            probed_at: now,
            failing: BTreeMap::new(),
            closed: BTreeSet::new(),
            last_mtu: None,
            mtu: None,
        });
        path.probed_at = now;
        let fails = |port: &SwarmPort| round.ports.get(port) == Some(&false);
        // A port at which the node does not listen now stays as it was.
        path.closed
            .retain(|port| round.ports.get(port) != Some(&true));
        path.failing
            .retain(|port, _| fails(port) || path.closed.contains(port));
        let needed_reports = if round.has_answer() { 1 } else { 2 };
        for port in round.ports.keys().filter(|port| fails(port)) {
            let failure = path.failing.entry(*port).or_insert(Failure {
                at: now,
                reports: 0,
            });
            if failure.at < reported_at {
                failure.at = now;
                failure.reports += 1;
            }
            if failure.reports >= needed_reports {
                path.closed.insert(*port);
            }
        }
        if round.mtu.is_some() && round.mtu == path.last_mtu {
            path.mtu = round.mtu;
        }
        path.last_mtu = round.mtu;
    }

    /// Ends the round of `now`. A failure of a node that was left out proves nothing later.
    pub(super) fn end_round(&mut self, now: Instant) {
        self.0.retain(|_, path| now - path.probed_at < KEPT_FOR);
        for path in self.0.values_mut().filter(|path| path.probed_at != now) {
            path.failing.retain(|port, _| path.closed.contains(port));
            path.last_mtu = path.mtu;
        }
    }

    /// Returns the findings. The other fields have their defaults.
    pub(super) fn facts(&self) -> NetworkFacts {
        let mut facts = NetworkFacts {
            is_settled: true,
            ..NetworkFacts::default()
        };
        for (node, path) in &self.0 {
            for port in &path.closed {
                facts.closed.entry(*port).or_default().insert(node.clone());
            }
            let is_new_mtu = path.last_mtu.is_some() && path.last_mtu != path.mtu;
            facts.is_settled &= path.failing.len() == path.closed.len() && !is_new_mtu;
        }
        let mtus = self.0.iter().filter_map(|(node, path)| {
            Some(PathMtu {
                mtu: path.mtu?,
                to: node.clone(),
            })
        });
        facts.narrowest = mtus.min();
        facts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the facts after rounds of: its second, that of the node's report, and its MTU. A
    /// round without an MTU has lost all packets to the data path, but reached the port of gossip.
    fn after(rounds: &[(u64, u64, Option<u32>)]) -> NetworkFacts {
        after_rounds(rounds, true)
    }

    fn after_rounds(rounds: &[(u64, u64, Option<u32>)], has_gossip: bool) -> NetworkFacts {
        let (mut history, start) = (History::default(), Instant::now());
        let at = |second| start + Duration::from_secs(second);
        for &(second, reported, mtu) in rounds {
            let ports = BTreeMap::from([
                (SwarmPort::DataPath, mtu.is_some()),
                (SwarmPort::GossipTcp, has_gossip),
                (SwarmPort::Esp, true),
            ]);
            history.add("n1".into(), &Round { ports, mtu }, at(reported), at(second));
            history.end_round(at(second));
        }
        history.facts()
    }

    #[test]
    fn port_is_closed_if_it_fails_before_and_after_a_report_of_the_node() {
        let facts = after(&[(10, 5, None), (30, 25, None)]);
        assert_eq!(facts.closed[&SwarmPort::DataPath], ["n1".into()].into());
        assert!(facts.is_settled);
    }

    #[test]
    fn node_that_has_died_has_no_closed_port() {
        let facts = after(&[(10, 5, None), (30, 5, None)]);
        assert!(facts.closed.is_empty() && !facts.is_settled);
    }

    #[test]
    fn node_that_hangs_and_dies_after_its_next_report_has_no_closed_port() {
        let facts = after_rounds(&[(10, 5, None), (30, 25, None), (50, 25, None)], false);
        assert!(facts.closed.is_empty() && !facts.is_settled);
    }

    #[test]
    fn node_that_keeps_reporting_may_have_only_closed_ports() {
        let facts = after_rounds(&[(10, 5, None), (30, 25, None), (50, 45, None)], false);
        assert_eq!(facts.closed.len(), 2);
    }

    #[test]
    fn one_answer_opens_a_port() {
        let facts = after(&[(10, 5, None), (30, 25, None), (50, 45, Some(1500))]);
        assert!(facts.closed.is_empty());
    }

    #[test]
    fn mtu_needs_two_equal_rounds() {
        let mtu_after = |mtus: &[u32]| {
            let rounds = Vec::from_iter(mtus.iter().map(|mtu| (1, 0, Some(*mtu))));
            after(&rounds).narrowest.map(|path| path.mtu)
        };
        assert_eq!(mtu_after(&[1500]), None);
        assert_eq!(mtu_after(&[1500, 1500, 700]), Some(1500));
        assert_eq!(mtu_after(&[1500, 1500, 1400, 1400]), Some(1400));
    }
}
