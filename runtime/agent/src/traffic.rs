//! Traffic at this node: it reports to the leader, probes the published ports that the leader
//! names, and opens and closes its readiness port.

pub(crate) mod floating_ip;
pub(crate) mod mesh;
mod readiness;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use kit_join::{NodeAnswer, NodeRequest, PORT, ask_as_node};
use kit_model::{FloatingIp, Generation, MAX_PROBED_PORTS, Readiness, TrafficOrder, TrafficReport};
use kit_system::{atomic_file, own_address};
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use self::readiness::{BindError, ReadinessPort};
use crate::probe::listeners;

/// Interval of reports while no manager answers, and its limit otherwise.
const RETRY_EVERY: Duration = Duration::from_secs(2);
const MAX_PAUSE: Duration = Duration::from_mins(5);

/// Timeout of the report to one manager.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout of one connection to a published port. Linux repeats the first packet after a second.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Number of connections in one probe. IPVS gives each to the next task.
const CONNECTIONS: usize = 3;

/// Time for which a port that has answered is not probed again.
const ANSWER_LASTS: Duration = Duration::from_secs(30);

/// The readiness port while it is open, with the generation of the machine.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct OpenPort(Generation, Readiness, #[serde(default)] Option<Vrrp>);

/// The leader's last order for keepalived.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Vrrp {
    ips: Vec<FloatingIp>,
    /// See [`TrafficOrder::uses_legacy_vrrp`].
    is_legacy: bool,
}

impl Vrrp {
    /// Returns what an earlier version does with `readiness`.
    fn legacy(readiness: Option<Readiness>) -> Self {
        let ip = readiness.and_then(|it| it.floating_ip);
        Self {
            ips: Vec::from_iter(ip.map(FloatingIp::new)),
            is_legacy: ip.is_some(),
        }
    }
}

/// State of this node between two reports.
#[derive(Default)]
pub(crate) struct Traffic {
    generation: Option<Generation>,
    /// The address at which it has last reached the managers.
    own: Option<IpAddr>,
    leader: Option<IpAddr>,
    readiness: Option<Readiness>,
    vrrp: Vrrp,
    /// Interval of reports in the leader's last order.
    report_every: Duration,
    /// Ports that the leader wants probed.
    probes: BTreeSet<u16>,
    port: ReadinessPort,
    /// True if keepalived ran when the port was last open. It stops while that is closed.
    has_keepalived: bool,
    /// For each probed port, when it has answered.
    answers: BTreeMap<u16, Option<Instant>>,
    /// Time of the next report. `None` for at once.
    due_at: Option<Instant>,
    /// [`Self::state`] in the last report.
    reported: [bool; 3],
    /// The SSH keys in the leader's last order. Another manager may have an earlier revision.
    pub(crate) authorized_keys: Option<Vec<String>>,
    /// See [`TrafficOrder::has_transfer`].
    pub(crate) has_transfer: bool,
    /// See [`TrafficOrder::pulls`].
    pub(crate) pulls: BTreeSet<String>,
}

/// This node and its managers.
pub(crate) struct Sender<'a> {
    pub(crate) group: &'a str,
    pub(crate) generation: Generation,
    pub(crate) certificates: &'a Path,
    pub(crate) managers: &'a [IpAddr],
    pub(crate) runs_keepalived: bool,
    pub(crate) failed_probe: Option<kit_model::Probe>,
}

impl Traffic {
    /// Continues where the last process of this boot has ended, so that a new `kitc` takes no node
    /// out of its load balancers. Without a readable `file`, the readiness port waits for an order.
    pub(crate) fn resume(file: &Path) -> Self {
        let mut traffic = Self::default();
        if let Ok(Some(Some(OpenPort(generation, readiness, vrrp)))) =
            atomic_file::read_json(file, 4 << 10)
        {
            traffic.vrrp = vrrp.unwrap_or_else(|| Vrrp::legacy(Some(readiness)));
            (traffic.generation, traffic.readiness) = (Some(generation), Some(readiness));
            traffic.port.set_wanted(Some(true));
        }
        traffic
    }

    /// Returns what [`Self::resume`] reads from its file.
    pub(crate) fn open_port(&self) -> Option<OpenPort> {
        let port = OpenPort(self.generation?, self.readiness?, Some(self.vrrp.clone()));
        self.port.is_open().then_some(port)
    }

    /// Returns what keepalived must do. None without a floating IP.
    pub(crate) fn floating_ip(&self) -> Option<floating_ip::Wanted> {
        let first = self.vrrp.ips.first()?;
        Some(floating_ip::Wanted {
            ips: self.vrrp.ips.clone(),
            legacy_ip: self.vrrp.is_legacy.then_some(first.ip),
            report_every: self.report_every.clamp(RETRY_EVERY, MAX_PAUSE),
            own: self.own?,
            serves: self.port.is_open(),
        })
    }

    /// Reports if that is due, and follows the last order. Call it every second.
    ///
    /// # Errors
    /// If the readiness port cannot be opened. The next call tries again.
    pub(crate) async fn step(&mut self, sender: &Sender<'_>) -> Result<(), BindError> {
        let is_up = crate::effects::is_in_swarm();
        let is_same = self.generation.replace(sender.generation) == Some(sender.generation);
        if !is_up || !is_same {
            self.answers.clear();
            self.port.reset();
            self.due_at = None;
        }
        let mut managers = sender.managers.iter();
        let own = managers.find_map(|manager| own_address::toward(*manager));
        self.own = own.or(self.own);
        let Some(own) = own.filter(|_| is_up) else {
            return Ok(());
        };
        if self.due_at.is_none() {
            // A manager that does not answer must not delay a port that was open.
            self.port.follow(self.readiness, own).await.ok();
        }
        if self.due_at.is_none_or(|due_at| due_at <= Instant::now())
            || self.reported != self.state(sender)
        {
            self.probe(own).await;
            self.report(sender).await;
        }
        self.port.follow(self.readiness, own).await
    }

    async fn probe(&mut self, own: IpAddr) {
        let wanted = &self.probes;
        self.answers.retain(|port, _| wanted.contains(port));
        let is_due = |port: &u16| {
            let answered_at = self.answers.get(port).copied().flatten();
            answered_at.is_none_or(|at| at.elapsed() >= ANSWER_LASTS)
        };
        let ports = wanted.iter().copied().take(MAX_PROBED_PORTS).filter(is_due);
        let ports = BTreeSet::from_iter(ports);
        for (port, answers) in probe_ports(own, &ports).await {
            self.answers.insert(port, answers.then(Instant::now));
        }
    }

    /// Returns the facts that an update waits for. A change of one is reported at once.
    fn state(&self, sender: &Sender<'_>) -> [bool; 3] {
        [
            self.port.is_open(),
            self.port.is_withdrawn(self.readiness),
            sender.runs_keepalived,
        ]
    }

    async fn report(&mut self, sender: &Sender<'_>) {
        self.reported = self.state(sender);
        if self.port.is_open() {
            self.has_keepalived = sender.runs_keepalived;
        }
        let answers = self.answers.iter();
        let request = NodeRequest::Traffic {
            group: sender.group.to_owned(),
            report: TrafficReport {
                generation: sender.generation,
                serves: self.port.is_open(),
                runs_keepalived: self.has_keepalived,
                failed_probe: sender.failed_probe,
                uses_legacy_vrrp: Some(self.vrrp.is_legacy),
                is_withdrawn: self.port.is_withdrawn(self.readiness),
                ports: answers.map(|(port, at)| (*port, at.is_some())).collect(),
            },
        };
        let known = ask(self.leader.take().as_slice(), sender, &request).await;
        let answer = match known.filter(|(_, order)| order.is_from_leader) {
            Some(answer) => Some(answer),
            None => ask(sender.managers, sender, &request).await,
        };
        let pause = answer.as_ref().map_or(RETRY_EVERY, |(_, it)| it.next_in);
        self.due_at = Some(Instant::now() + pause.min(MAX_PAUSE));
        self.probes.clear();
        if let Some((manager, order)) = answer {
            self.accept(manager, order);
        }
    }

    fn accept(&mut self, manager: IpAddr, order: TrafficOrder) {
        if !order.is_group_removed {
            self.readiness = order.readiness;
        }
        // Only the leader knows that no machine still has a floating IP as its own address.
        if order.is_from_leader && !order.is_group_removed {
            let is_legacy = order.uses_legacy_vrrp.unwrap_or(self.vrrp.is_legacy);
            self.vrrp = match order.floating_ips {
                Some(ips) => Vrrp { ips, is_legacy },
                None => Vrrp::legacy(order.readiness),
            };
            self.report_every = order.next_in;
        }
        if order.is_from_leader {
            self.port.set_wanted(order.serves);
            self.has_transfer = order.has_transfer;
            self.pulls = order.pulls;
            self.authorized_keys = order.authorized_keys;
            (self.leader, self.probes) = (Some(manager), order.probes);
        }
    }
}

/// Asks `managers` at once. Returns the answer of the leader, or else that of another one.
async fn ask(
    managers: &[IpAddr],
    sender: &Sender<'_>,
    request: &NodeRequest,
) -> Option<(IpAddr, TrafficOrder)> {
    let mut answers = JoinSet::from_iter(managers.iter().map(|&ip| {
        let (certificates, request) = (sender.certificates.to_owned(), request.clone());
        async move {
            let answer = ask_as_node(SocketAddr::new(ip, PORT), None, &certificates, &request);
            (ip, timeout(REPORT_TIMEOUT, answer).await)
        }
    }));
    let mut other = None;
    while let Some(answer) = answers.join_next().await {
        match answer {
            Ok((ip, Ok(Ok(NodeAnswer::Traffic(order))))) if order.is_from_leader => {
                return Some((ip, order));
            }
            Ok((ip, Ok(Ok(NodeAnswer::Traffic(order))))) => other = Some((ip, order)),
            _ => {}
        }
    }
    other
}

/// Returns for each port whether a task accepts connections at the address `own`.
///
/// Without its rule, a connection ends at Docker's own listener, which never accepts it. The
/// kernel completes the handshake all the same, and only the listener's queue shows the difference.
async fn probe_ports(own: IpAddr, ports: &BTreeSet<u16>) -> Vec<(u16, bool)> {
    if ports.is_empty() {
        return Vec::new();
    }
    let before = listeners();
    let probes = ports.iter().map(|&port| async move {
        for _ in 0..CONNECTIONS {
            let connection = timeout(CONNECT_TIMEOUT, TcpStream::connect((own, port))).await;
            if !matches!(connection, Ok(Ok(_))) {
                return (port, false);
            }
        }
        (port, true)
    });
    let mut results = JoinSet::from_iter(probes).join_all().await;
    let after = listeners();
    for (port, answers) in &mut results {
        *answers &= after.get(port).unwrap_or(&0) <= before.get(port).unwrap_or(&0);
    }
    results
}

#[cfg(all(test, target_os = "linux"))]
mod tests;
