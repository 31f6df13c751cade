//! This node as a witness: it connects to the endpoints of other nodes.
//!
//! A node cannot test its own ports: its connections need no forwarding, and pass other rules of the
//! firewall.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use futures_util::future::join_all;
use kit_model::{Endpoint, NodeId, SwarmPort, WitnessResults, WitnessTargets};
use kit_system::own_address;
use socket2::Socket;
use tokio::time::{Instant, timeout};

use super::connection::{connect, cross_overlay, socket_in};
use super::{CONFIRM_EVERY, CONFIRMED_AFTER, Effects, PROBE_EVERY, Streak, in_thread};

/// Time for which an endpoint in an overlay network must fail. Docker repeats lost gossip about it
/// every 30 s.
const GOSSIP_ARRIVES: Duration = Duration::from_secs(40);

/// The same after its node was cut off or down. Docker looks for lost nodes once a minute.
const GOSSIP_RECOVERS: Duration = Duration::from_secs(150);

/// Time for which an interruption is remembered while its node is no target.
const REMEMBERED_FOR: Duration = Duration::from_hours(24);

/// Number of connections that must pass this node's own mesh. IPVS gives each to the next task.
const MESH_CONTROLS: usize = 3;

/// The targets of this node, and its namespace in each overlay network.
#[derive(Default, Clone, PartialEq)]
pub(super) struct Round {
    pub(super) targets: WitnessTargets,
    pub(super) namespaces: BTreeMap<String, PathBuf>,
}

#[derive(Clone)]
enum Outcome {
    Answer,
    Failure(String),
    /// The node's Docker does not answer either. The Swarm and the probes of its ports report that.
    CutOff,
    /// The fault may be on this side, or in the service.
    Unknown,
}

/// Probes until it is dropped.
pub(super) async fn follow(effects: &Effects) {
    let (mut rounds, mut history) = (effects.round.subscribe(), History::default());
    loop {
        let round = rounds.borrow_and_update().clone();
        let (results, is_pending) = history.add(round.run().await);
        effects.findings.send_if_modified(|it| {
            let former = std::mem::replace(&mut it.results, results);
            // Answers can wait for the next report.
            !failures(&former).eq(failures(&it.results))
        });
        let pause = if is_pending {
            CONFIRM_EVERY
        } else {
            PROBE_EVERY
        };
        let _ = timeout(pause, rounds.changed()).await;
    }
}

fn failures(results: &WitnessResults) -> impl Iterator<Item = &Endpoint> {
    let all = results.values().flatten();
    all.filter_map(|(endpoint, result)| result.is_err().then_some(endpoint))
}

impl Round {
    async fn run(self) -> Vec<(NodeId, Endpoint, Outcome)> {
        let attempts = in_thread(move || {
            let mut attempts = Vec::new();
            for (node, (ip, endpoints)) in self.targets {
                for endpoint in endpoints {
                    let socket = endpoint
                        .network()
                        .and_then(|name| socket_in(self.namespaces.get(name)?).ok());
                    attempts.push((node.clone(), ip, endpoint, socket));
                }
            }
            attempts
        });
        let attempts = attempts.await.unwrap_or_default().into_iter();
        join_all(attempts.map(|(node, ip, endpoint, socket)| async move {
            let outcome = attempt(ip, &endpoint, socket).await;
            (node, endpoint, outcome)
        }))
        .await
    }
}

async fn attempt(node: IpAddr, endpoint: &Endpoint, socket: Option<Socket>) -> Outcome {
    let result = match (endpoint, socket) {
        (Endpoint::HostPort { port, .. } | Endpoint::MeshPort(port), _) => {
            connect((node, *port)).await
        }
        (Endpoint::Overlay { ip, .. }, Some(socket)) => cross_overlay(socket, *ip).await,
        (Endpoint::Overlay { .. }, None) => return Outcome::Unknown,
    };
    let Err(error) = result else {
        return Outcome::Answer;
    };
    let gossip = connect((node, SwarmPort::GossipTcp.number(0))).await;
    let Some(own) = gossip.ok().and_then(|()| own_address::toward(node)) else {
        return Outcome::CutOff;
    };
    if let Endpoint::MeshPort(port) = *endpoint {
        for _ in 0..MESH_CONTROLS {
            if connect((own, port)).await.is_err() {
                return Outcome::Unknown;
            }
        }
    }
    Outcome::Failure(error.to_string())
}

#[derive(Default)]
struct History {
    streaks: BTreeMap<(NodeId, Endpoint), Streak>,
    /// When each node was last cut off, until all its endpoints have a result again.
    interrupted: BTreeMap<NodeId, Instant>,
}

impl History {
    /// Adds a round. Returns the results, and whether a failure waits for its confirmation.
    fn add(&mut self, outcomes: Vec<(NodeId, Endpoint, Outcome)>) -> (WitnessResults, bool) {
        let mut former = std::mem::take(&mut self.streaks);
        let (mut results, mut pending) = (WitnessResults::new(), BTreeSet::new());
        for (node, endpoint, outcome) in outcomes {
            let result = match outcome {
                Outcome::Answer => Some(Ok(())),
                Outcome::Unknown => continue,
                Outcome::CutOff => {
                    self.interrupted.insert(node.clone(), Instant::now());
                    None
                }
                Outcome::Failure(error) => {
                    let limit = match endpoint {
                        Endpoint::HostPort { .. } => CONFIRMED_AFTER,
                        _ if self.interrupted.contains_key(&node) => GOSSIP_RECOVERS,
                        _ => GOSSIP_ARRIVES,
                    };
                    let key = (node.clone(), endpoint.clone());
                    let streak = former.remove(&key).unwrap_or_default();
                    self.streaks
                        .entry(key)
                        .or_insert(streak)
                        .add(Some(error), limit)
                        .map(Err)
                }
            };
            match result {
                Some(result) => results.entry(node).or_default().push((endpoint, result)),
                None => drop(pending.insert(node)),
            }
        }
        self.interrupted.retain(|node, at| {
            at.elapsed() < REMEMBERED_FOR && (pending.contains(node) || !results.contains_key(node))
        });
        (results, !pending.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Has the same outcome every five seconds. Returns true if that ever gives a failure.
    async fn fails(history: &mut History, outcome: &Outcome, seconds: u64) -> bool {
        let mut fails = false;
        for _ in 0..seconds / 5 {
            let (results, _) =
                history.add(vec![("n1".into(), Endpoint::MeshPort(80), outcome.clone())]);
            fails |= failures(&results).count() > 0;
            tokio::time::advance(CONFIRM_EVERY).await;
        }
        fails
    }

    #[tokio::test(start_paused = true)]
    async fn node_that_was_cut_off_gets_more_time_once() {
        let (history, failure) = (&mut History::default(), &Outcome::Failure(String::new()));
        assert!(!fails(history, &Outcome::CutOff, 600).await);
        history.add(Vec::new());
        assert!(!fails(history, failure, 120).await);
        assert!(!fails(history, &Outcome::Answer, 5).await);
        assert!(!fails(history, failure, 35).await);
        assert!(fails(history, failure, 10).await);
    }
}
