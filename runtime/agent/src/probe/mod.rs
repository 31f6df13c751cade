//! Probes of the network between the nodes of a Swarm: each port, and the largest packet that
//! arrives. The managers name the nodes to probe, and get the results with the node's facts.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, SocketAddrV4};
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{NetworkFacts, NodeId, ProbeTarget, ProbeTargets, SwarmPort};
use kit_system::own_address;
use socket2::{Domain, Socket, Type};
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::Instant;

use self::echo::{Carrier, Echo, Responder, SMALLEST};
use self::history::{History, Round};
use self::listeners::SteadyListeners;
pub(crate) use self::listeners::listeners;

mod echo;
mod history;
mod listeners;

/// Timeout of a TCP connection. Linux repeats the first packet after one second.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Time to wait for the reply to one UDP packet, and its minimum once the round trip is known.
const PATIENCE: Duration = Duration::from_secs(1);
const MIN_PATIENCE: Duration = Duration::from_millis(100);

/// Largest IP packet, in bytes.
const MAX_PACKET: u32 = 65_535;

/// Time for which a successful probe replaces the gossip of a node. Docker logs an error for each
/// such probe, so they are sent only while real gossip is missing.
const GOSSIP_PROBE_LASTS: Duration = Duration::from_mins(10);

/// Prober of this node, and the responder to other nodes.
pub(crate) struct Prober {
    /// Empty if this machine allows no raw socket. It then probes only TCP ports.
    responder: JoinSet<()>,
    data_path_port: watch::Sender<Option<u16>>,
    /// True while this node has a task in an encrypted overlay network.
    pub(crate) uses_esp: bool,
    listeners: SteadyListeners,
    history: History,
    /// Number of nodes in the last round. None before the first one.
    probed: Option<u32>,
    gossip_probed_at: BTreeMap<NodeId, Instant>,
}

impl Prober {
    /// Starts to answer other nodes, until it is dropped. Also returns why it cannot answer.
    pub(crate) fn start() -> (Self, Option<io::Error>) {
        let (data_path_port, port) = watch::channel(None);
        let mut responder = JoinSet::new();
        let started = [Carrier::Udp, Carrier::Esp]
            .into_iter()
            .try_for_each(|carrier| {
                responder.spawn(Responder::open(carrier)?.serve(port.clone()));
                Ok(())
            });
        let prober = Self {
            responder,
            data_path_port,
            uses_esp: false,
            listeners: SteadyListeners::default(),
            history: History::default(),
            probed: None,
            gossip_probed_at: BTreeMap::new(),
        };
        (prober, started.err())
    }

    pub(crate) fn knows_data_path_port(&self) -> bool {
        self.data_path_port.borrow().is_some()
    }

    pub(crate) fn set_data_path_port(&self, port: u16) {
        self.data_path_port.send_replace(Some(port));
    }

    /// Returns the results so far, and the ports that other nodes may probe.
    pub(crate) fn facts(&mut self, data_path_ip: Option<IpAddr>) -> NetworkFacts {
        let data_path_port = *self.data_path_port.borrow();
        let tcp = self.listeners.ports();
        let has_tcp = |port: SwarmPort| tcp.contains(&port.number(0));
        let answers_udp = !self.responder.is_empty() && data_path_port.is_some();
        let listens = |port: &SwarmPort| match port {
            SwarmPort::GossipUdp | SwarmPort::DataPath => {
                answers_udp && has_tcp(SwarmPort::GossipTcp)
            }
            _ => has_tcp(*port),
        };
        let findings = self.history.facts();
        let facts = NetworkFacts {
            listens: SwarmPort::ALL.into_iter().filter(listens).collect(),
            uses_esp: self.uses_esp && answers_udp,
            data_path_ip,
            data_path_port,
            probed: self.probed.unwrap_or(0),
            is_settled: self.probed.is_some() && findings.is_settled,
            ..findings
        };
        facts.sanitized()
    }

    /// Probes the nodes that the managers have named. `orders` has the answer of each manager that
    /// has taken the report which was sent at `asked_at`.
    pub(crate) async fn round(&mut self, orders: &[(IpAddr, ProbeTargets)], asked_at: Instant) {
        let Some((_, largest)) = orders.iter().max_by_key(|(_, order)| order.nodes) else {
            return;
        };
        self.set_data_path_port(largest.data_path_port);
        let peers = orders.iter().flat_map(|(_, order)| &order.peers);
        let newest_first = peers.sorted_by_key(|peer| peer.age);
        self.gossip_probed_at
            .retain(|_, at| at.elapsed() < GOSSIP_PROBE_LASTS);
        let probes = newest_first.unique_by(|peer| &peer.node).map(|peer| {
            let probe = Probe {
                peer: peer.clone(),
                needs_esp: self.uses_esp && peer.uses_esp,
                data_path_port: largest.data_path_port,
                // Each node pings one other node a second, in a new order for each pass.
                max_gossip_silence: Duration::from_secs(10 + 2 * u64::from(largest.nodes)),
                is_gossip_probed: self.gossip_probed_at.contains_key(&peer.node),
                has_taken_report: orders.iter().any(|(manager, _)| *manager == peer.ip),
            };
            probe.run()
        });
        let results = JoinSet::from_iter(probes).join_all().await;
        let now = Instant::now();
        self.probed = u32::try_from(results.len()).ok();
        for (peer, round, gossip) in results {
            match gossip {
                Gossip::Arrives => drop(self.gossip_probed_at.remove(&peer.node)),
                Gossip::ProbeArrives => drop(self.gossip_probed_at.insert(peer.node.clone(), now)),
                Gossip::Missing => {}
            }
            if let Some(reported_at) = asked_at.checked_sub(peer.age) {
                self.history.add(peer.node, &round, reported_at, now);
            }
        }
        self.history.end_round(now);
    }
}

/// Evidence about the UDP port of gossip.
enum Gossip {
    Arrives,
    ProbeArrives,
    Missing,
}

/// One round for one node.
struct Probe {
    peer: ProbeTarget,
    /// True if both nodes have tasks in encrypted overlay networks.
    needs_esp: bool,
    data_path_port: u16,
    max_gossip_silence: Duration,
    /// True if a recent probe has reached its UDP port of gossip.
    is_gossip_probed: bool,
    /// True if its join service has just answered. That logs a connection without a request.
    has_taken_report: bool,
}

impl Probe {
    async fn run(self) -> (ProbeTarget, Round, Gossip) {
        let (management, join, gossip_tcp, (mut round, gossip)) = tokio::join!(
            self.connect(SwarmPort::Management),
            self.connect(SwarmPort::Join),
            self.connect(SwarmPort::GossipTcp),
            self.probe_udp(),
        );
        round
            .ports
            .extend([management, join, gossip_tcp].into_iter().flatten());
        (self.peer, round, gossip)
    }

    /// Returns the result for a TCP port. None if the node does not listen there.
    async fn connect(&self, port: SwarmPort) -> Option<(SwarmPort, bool)> {
        self.peer.ports.get(&port)?;
        if port == SwarmPort::Join && self.has_taken_report {
            return Some((port, true));
        }
        let to = SocketAddr::new(self.peer.ip, port.number(self.data_path_port));
        let socket = tcp_socket(to, port).ok()?;
        // A thread closes it sooner than a task of a busy process does.
        let connect = move || socket.connect_timeout(&to.into(), CONNECT_TIMEOUT).is_ok();
        Some((port, spawn_blocking(connect).await.ok()?))
    }

    /// Returns an echo for a UDP port. None if it cannot be probed, as with IPv6.
    async fn echo(&self, port: SwarmPort, ip: IpAddr) -> Option<Echo> {
        let (carrier, listened) = match port {
            SwarmPort::Esp => (Carrier::Esp, SwarmPort::DataPath),
            port => (Carrier::Udp, port),
        };
        self.peer.ports.get(&listened)?;
        let (IpAddr::V4(ip), IpAddr::V4(own)) = (ip, own_address::toward(self.peer.ip)?) else {
            return None;
        };
        let to = SocketAddrV4::new(ip, port.number(self.data_path_port));
        Echo::open(carrier, to, own).await.ok()
    }

    async fn probe_udp(&self) -> (Round, Gossip) {
        let (mut round, mut gossip) = (Round::default(), Gossip::Missing);
        let (data_path_ip, mut is_open) = (self.peer.data_path_ip, false);
        if let Some(echo) = self.echo(SwarmPort::DataPath, data_path_ip).await {
            let reply = echo.send(SMALLEST, PATIENCE).await;
            round.ports.insert(SwarmPort::DataPath, reply.is_some());
            if let Some((reply, limit)) = reply.zip(own_address::mtu_toward(data_path_ip)) {
                let patience = (reply.round_trip * 4).clamp(MIN_PATIENCE, PATIENCE);
                let arrives = async |size| echo.send(size, patience).await.is_some();
                let limit = limit.min(MAX_PACKET);
                let mtu = largest_packet(limit, arrives).await;
                // A busy node may only have answered late.
                if mtu == limit || echo.send(mtu + 1, PATIENCE).await.is_none() {
                    round.mtu = Some(mtu);
                }
                if reply.gossip_silence <= self.max_gossip_silence {
                    gossip = Gossip::Arrives;
                }
                is_open = matches!(gossip, Gossip::Arrives) || self.is_gossip_probed;
            }
        }
        // The reply comes by UDP. Blocked ESP is a fault only with an encrypted network.
        if !self.needs_esp {
            round.ports.insert(SwarmPort::Esp, true);
        } else if round.ports.get(&SwarmPort::DataPath) == Some(&true)
            && let Some(echo) = self.echo(SwarmPort::Esp, data_path_ip).await
        {
            let is_open = echo.send(SMALLEST, PATIENCE).await.is_some();
            round.ports.insert(SwarmPort::Esp, is_open);
        }
        if is_open {
            round.ports.insert(SwarmPort::GossipUdp, true);
        } else if let Some(echo) = self.echo(SwarmPort::GossipUdp, self.peer.ip).await {
            let is_open = echo.send(SMALLEST, PATIENCE).await.is_some();
            round.ports.insert(SwarmPort::GossipUdp, is_open);
            if is_open {
                gossip = Gossip::ProbeArrives;
            }
        }
        (round, gossip)
    }
}

/// Returns a socket for the probe of a TCP port.
///
/// Docker 20.10 logs a warning for each connection to a manager without a TLS handshake. So that
/// socket delays its last packet of the TCP handshake, and sends a reset instead when it is closed.
fn tcp_socket(to: SocketAddr, port: SwarmPort) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(to), Type::STREAM, None)?;
    if port == SwarmPort::Management {
        socket.set_linger(Some(Duration::ZERO))?;
        #[cfg(target_os = "linux")]
        socket.set_tcp_quickack(false)?;
    }
    Ok(socket)
}

/// Returns the largest size up to `limit` that arrives. The smallest one is known to arrive.
async fn largest_packet<Sent>(limit: u32, arrives: impl Fn(u32) -> Sent) -> u32
where
    Sent: Future<Output = bool>,
{
    let (mut good, mut lost, mut size) = (SMALLEST, limit + 1, limit);
    while good + 1 < lost {
        if arrives(size).await {
            good = size;
        } else {
            lost = size;
        }
        size = good.midpoint(lost);
    }
    good
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn largest_packet_is_exact() {
        for (limit, path) in [(1500, 1500), (1500, 1499), (9001, 1280), (1500, SMALLEST)] {
            let found = largest_packet(limit, async |size| size <= path).await;
            assert_eq!(found, path);
        }
    }
}
