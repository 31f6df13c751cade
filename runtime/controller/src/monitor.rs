//! Data of a manager that is not in the Swarm: the facts that nodes report, and the state of
//! notifications. Both work without a quorum, and with a full disk.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Bound::{Excluded, Unbounded};
use std::path::{Path, PathBuf};
use std::time::Duration;

use kit_join::{NodeAnswer, NodeIdentity, NodeRequest, ask_managers};
use kit_model::{
    BackupFacts, MachineFacts, Monitoring, NodeContents, NodeId, NotifierState, Probe, ProbeTarget,
    ProbeTargets, Timestamp, WitnessOrder,
};
use kit_system::clock::{Clock as _, SystemClock};
use kit_system::{atomic_file, private_directory};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::traffic_board::TrafficBoard;
use crate::witness_board::WitnessBoard;

/// Age from which the facts of a node are unknown. A node reports every 20 s.
const FACTS_LIFETIME: Duration = Duration::from_secs(90);

/// Time for which the contents of a node stay known, so that its repair can keep its data.
const CONTENTS_LIFETIME: Duration = Duration::from_hours(48);

/// Age from which a node is not probed: it has missed a report.
const PROBED_FOR: Duration = Duration::from_secs(45);

/// Number of nodes that each one probes, in addition to the managers.
const MAX_PEERS: usize = 24;

/// Interval between writes of the file, if its content has changed.
const PUBLISH_EVERY: Duration = Duration::from_secs(2);

/// Timeout of the exchange with another manager.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// Last report of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct ReceivedFacts {
    /// Time by the manager's clock.
    at: Timestamp,
    facts: MachineFacts,
    /// Address from which it came.
    from: IpAddr,
}

impl ReceivedFacts {
    fn is_recent(&self, now: Timestamp) -> bool {
        now - self.at < FACTS_LIFETIME
    }

    fn probe_target(&self, node: &NodeId, now: Timestamp) -> Option<ProbeTarget> {
        let (network, ip, age) = (self.facts.network.as_ref()?, self.from, now - self.at);
        (age < PROBED_FOR && !network.listens.is_empty()).then(|| ProbeTarget {
            node: node.clone(),
            ip,
            data_path_ip: network.data_path_ip.unwrap_or(ip),
            ports: network.listens.clone(),
            uses_esp: network.uses_esp,
            age,
        })
    }
}

/// Content of [`kit_system::machine::MONITOR_FILE`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishedMonitor {
    nodes: BTreeMap<NodeId, ReceivedFacts>,
    /// Last contents of each node, with the time of its last report.
    #[serde(default)]
    contents: BTreeMap<NodeId, (Timestamp, NodeContents)>,
    /// The same for its backups.
    #[serde(default)]
    backups: BTreeMap<NodeId, (Timestamp, BackupFacts)>,
    /// Error of the last run of the script `notify`.
    pub notify_failure: Option<String>,
}

impl PublishedMonitor {
    /// Reads the file of a manager. Empty after an error.
    #[must_use]
    pub fn read(path: &Path) -> Self {
        let bytes = std::fs::read(path).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    /// Returns the last contents of each node, also of one that no longer reports.
    #[must_use]
    pub fn contents(&self) -> BTreeMap<NodeId, NodeContents> {
        self.contents
            .iter()
            .map(|(node, (_, contents))| (node.clone(), contents.clone()))
            .collect()
    }

    /// Returns the last backups of a node, also of one that no longer reports.
    #[must_use]
    pub fn backups_of(&self, node: &NodeId) -> Option<&BackupFacts> {
        Some(&self.backups.get(node)?.1)
    }

    /// Returns the facts of a node. None if it has not reported recently.
    #[must_use]
    pub fn facts_of(&self, node: &NodeId, now: Timestamp) -> Option<&MachineFacts> {
        let received = self.nodes.get(node)?;
        received.is_recent(now).then_some(&received.facts)
    }

    /// Returns [`kit_model::SwarmView::failing`].
    #[must_use]
    pub fn failing(&self, now: Timestamp) -> BTreeMap<NodeId, Probe> {
        let worst = |node| self.facts_of(node, now)?.probes.as_ref()?.worst_failure();
        self.nodes
            .keys()
            .filter_map(|node| Some((node.clone(), worst(node)?)))
            .collect()
    }

    /// Adds the nodes that have reported only to another manager.
    pub fn fill_from(&mut self, other: Self, now: Timestamp) {
        self.nodes.retain(|_, received| received.is_recent(now));
        for (node, received) in other.nodes {
            self.nodes.entry(node).or_insert(received);
        }
        for (node, received) in other.backups {
            self.backups.entry(node).or_insert(received);
        }
        for (node, received) in other.contents {
            self.contents.entry(node).or_insert(received);
        }
    }
}

/// Facts and the state of notifications, in the memory of a manager's controller.
#[derive(Debug, Default)]
pub struct Monitor {
    /// Directory with the certificate of this node.
    certificates: PathBuf,
    received: Mutex<PublishedMonitor>,
    /// Nodes that have reported as managers.
    managers: Mutex<BTreeSet<NodeId>>,
    notifier: Mutex<NotifierState>,
    witnesses: Mutex<WitnessBoard>,
    pub(crate) traffic: TrafficBoard,
}

impl Monitor {
    /// Returns a monitor with the facts in the file of the previous process, so that a restart
    /// leaves no gap.
    pub(crate) fn new(
        certificates: PathBuf,
        former: PublishedMonitor,
        traffic: TrafficBoard,
    ) -> Self {
        Self {
            certificates,
            received: Mutex::new(former),
            traffic,
            ..Self::default()
        }
    }

    /// Locks the state of notifications on this manager.
    pub fn notifier(&self) -> MutexGuard<'_, NotifierState> {
        self.notifier.lock()
    }

    /// Answers the request of `sender`, which has connected from the address `from`.
    pub(crate) fn answer(
        &self,
        request: NodeRequest,
        (sender, from): (NodeIdentity, IpAddr),
        (settings, managers): (&Monitoring, &[IpAddr]),
    ) -> NodeAnswer {
        let now = SystemClock.now().wall;
        match request {
            NodeRequest::Facts { group, facts } => {
                let mut facts = facts.sanitized();
                let is_manager = sender.is_manager && managers.contains(&from);
                let witness = self.witness_order(&mut facts, (&sender.node, from), is_manager);
                // An earlier version would also prune the images of services.
                let spares_images = facts.contents.iter().any(|it| it.images.is_some());
                if let Some(contents) = facts.contents.take() {
                    self.received
                        .lock()
                        .contents
                        .insert(sender.node.clone(), (now, contents));
                }
                if let Some(backups) = facts.backups.take() {
                    self.received
                        .lock()
                        .backups
                        .insert(sender.node.clone(), (now, backups));
                }
                let received = ReceivedFacts {
                    at: now,
                    facts,
                    from,
                };
                self.received
                    .lock()
                    .nodes
                    .insert(sender.node.clone(), received);
                if is_manager {
                    self.managers.lock().insert(sender.node.clone());
                }
                NodeAnswer::Facts {
                    prune_images_above: settings
                        .prune_images_above
                        .get(&group)
                        .copied()
                        .filter(|_| spares_images),
                    probes: self
                        .probes_of(&sender.node, now)
                        .map(|it| ProbeTargets { witness, ..it }),
                    has_repository: settings.has_repository,
                }
            }
            NodeRequest::Traffic { group, report } => {
                let readiness = settings.readiness.get(&group).copied();
                let ips = settings
                    .floating_ips
                    .get(&group)
                    .map_or(&[][..], Vec::as_slice);
                let mut order = self.traffic.exchange(sender.node, report, readiness, ips);
                order.authorized_keys = Some(settings.authorized_keys.clone());
                NodeAnswer::Traffic(order)
            }
            // The certificate of a removed manager stays valid for up to 90 days.
            NodeRequest::Notifier(theirs) if sender.is_manager && managers.contains(&from) => {
                let mut notifier = self.notifier();
                notifier.sent.merge(theirs.sent, now);
                NodeAnswer::Notifier(notifier.clone())
            }
            NodeRequest::Notifier(_)
            | NodeRequest::Transfer(_)
            | NodeRequest::TransferData(_)
            | NodeRequest::Relay(_)
            | NodeRequest::Backups
            | NodeRequest::NeededImages
            | NodeRequest::Overlap { .. }
            | NodeRequest::RegistryLogins
            | NodeRequest::Stop { .. } => NodeAnswer::Refused,
        }
    }

    /// Moves the report of a witness from its `facts` to the board, and returns its order.
    fn witness_order(
        &self,
        facts: &mut MachineFacts,
        (node, from): (&NodeId, IpAddr),
        is_manager: bool,
    ) -> Option<WitnessOrder> {
        let mut board = self.witnesses.lock();
        board.add(node.clone(), from, is_manager, facts.witness.take()?);
        facts.probes.as_mut()?.unreached = board.unreached(node);
        board.order(node, |other| self.traffic.serve_together(node, other))
    }

    /// Returns the nodes that `sender` probes: the managers, and those that follow it in a ring.
    /// None until a manager has reported the Swarm's port for overlay networks.
    fn probes_of(&self, sender: &NodeId, now: Timestamp) -> Option<ProbeTargets> {
        let (nodes, mut managers) = (&self.received.lock().nodes, self.managers.lock());
        managers.retain(|manager| nodes.contains_key(manager));
        let of_managers = || managers.iter().filter_map(|it| nodes.get_key_value(it));
        let data_path_port =
            of_managers().find_map(|(_, it)| it.facts.network.as_ref()?.data_path_port)?;
        let later = nodes.range::<NodeId, _>((Excluded(sender), Unbounded));
        let ring = later.chain(nodes.range::<NodeId, _>(..sender));
        let workers = ring.filter(|(node, _)| !managers.contains(*node));
        let peers = of_managers()
            .chain(workers.take(MAX_PEERS))
            .filter(|(node, _)| *node != sender)
            .filter_map(|(node, received)| received.probe_target(node, now));
        Some(ProbeTargets {
            data_path_port,
            nodes: u32::try_from(nodes.len()).unwrap_or(u32::MAX),
            peers: peers.collect(),
            witness: None,
        })
    }

    /// Exchanges the record of sent notifications with the other managers. Returns the state of
    /// those that answered.
    pub async fn exchange(
        &self,
        own: IpAddr,
        managers: &[IpAddr],
    ) -> BTreeMap<IpAddr, NotifierState> {
        let request = NodeRequest::Notifier(self.notifier().clone());
        let others = Vec::from_iter(managers.iter().copied().filter(|ip| *ip != own));
        let answers = ask_managers(
            &others,
            Some(own),
            &self.certificates,
            &request,
            EXCHANGE_TIMEOUT,
        );
        let mut peers = BTreeMap::new();
        for (ip, answer) in answers.await {
            if let NodeAnswer::Notifier(theirs) = answer {
                self.notifier()
                    .sent
                    .merge(theirs.sent.clone(), SystemClock.now().wall);
                peers.insert(ip, theirs);
            }
        }
        peers
    }

    /// Keeps the file at `path` up to date, until it is dropped.
    pub(crate) async fn publish(&self, path: &Path) {
        let mut written = None;
        loop {
            sleep(PUBLISH_EVERY).await;
            let content = self.content(SystemClock.now().wall);
            if written.as_ref() == Some(&content) {
                continue;
            }
            let result = private_directory::create_parent(path)
                .and_then(|()| atomic_file::replace_unsynced(path, &serde_json::to_vec(&content)?));
            // After an error, readers see that the facts are old.
            written = result.is_ok().then_some(content);
        }
    }

    fn content(&self, now: Timestamp) -> PublishedMonitor {
        let notify_failure = self.notifier().failure.clone();
        let mut received = self.received.lock();
        received.nodes.retain(|_, node| node.is_recent(now));
        received
            .contents
            .retain(|_, (at, _)| now - *at < CONTENTS_LIFETIME);
        received
            .backups
            .retain(|_, (at, _)| now - *at < CONTENTS_LIFETIME);
        received.notify_failure = notify_failure;
        received.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MANAGER: [u8; 4] = [10, 0, 0, 1];

    fn send(monitor: &Monitor, request: NodeRequest, is_manager: bool, ip: [u8; 4]) -> NodeAnswer {
        let sender = NodeIdentity {
            node: "n1".into(),
            is_manager,
            swarm: "swarm".to_owned(),
        };
        let revision = (&Monitoring::default(), &[MANAGER.into()][..]);
        monitor.answer(request, (sender, ip.into()), revision)
    }

    #[test]
    fn facts_belong_to_their_sender_and_become_unknown() {
        let monitor = Monitor::default();
        let (group, facts) = ("managers".to_owned(), MachineFacts::default());
        send(
            &monitor,
            NodeRequest::Facts { group, facts },
            false,
            MANAGER,
        );
        let (node, now) = (NodeId::from("n1"), SystemClock.now().wall);
        let published = monitor.content(now);
        assert_eq!(Vec::from_iter(published.nodes.keys()), [&node]);
        assert!(published.facts_of(&node, now).is_some());
        assert!(published.facts_of(&node, now + FACTS_LIFETIME).is_none());
    }

    /// Sends the report of a node that listens, and returns what it must probe.
    fn report(monitor: &Monitor, node: &str, data_path_port: u16) -> Option<ProbeTargets> {
        let sender = NodeIdentity {
            node: node.into(),
            is_manager: node == "manager",
            swarm: "swarm".to_owned(),
        };
        let facts = MachineFacts {
            network: Some(kit_model::NetworkFacts {
                listens: kit_model::SwarmPort::ALL.into(),
                data_path_port: Some(data_path_port),
                ..kit_model::NetworkFacts::default()
            }),
            ..MachineFacts::default()
        };
        let request = NodeRequest::Facts {
            group: String::new(),
            facts,
        };
        let revision = (&Monitoring::default(), &[MANAGER.into()][..]);
        match monitor.answer(request, (sender, MANAGER.into()), revision) {
            NodeAnswer::Facts { probes, .. } => probes,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn only_a_manager_chooses_the_port_that_nodes_probe() {
        let monitor = Monitor::default();
        assert_eq!(report(&monitor, "a", 53), None);
        report(&monitor, "manager", 4790);
        assert_eq!(report(&monitor, "a", 53).unwrap().data_path_port, 4790);
    }

    #[test]
    fn node_of_a_large_swarm_probes_the_managers_and_its_successors() {
        let monitor = Monitor::default();
        report(&monitor, "manager", 4789);
        for n in 100..200 {
            report(&monitor, &format!("w{n}"), 4789);
        }
        let peers = report(&monitor, "w198", 4789).unwrap().peers;
        let nodes = Vec::from_iter(peers.iter().map(|peer| peer.node.as_str()));
        assert_eq!(nodes[..3], ["manager", "w199", "w100"]);
        assert_eq!(nodes.len(), 1 + MAX_PEERS);
    }

    #[test]
    fn only_a_present_manager_can_mark_an_alert_as_sent() {
        let monitor = Monitor::default();
        let mut state = NotifierState::default();
        let message = Some(String::new());
        state.sent.record("no-leader", message, Timestamp::ZERO);
        let request = NodeRequest::Notifier(state);
        for (is_manager, ip) in [(false, MANAGER), (true, [10, 0, 0, 9])] {
            let answer = send(&monitor, request.clone(), is_manager, ip);
            assert_eq!(answer, NodeAnswer::Refused);
        }
        assert!(!monitor.notifier().sent.is_open("no-leader"));
        send(&monitor, request, true, MANAGER);
        assert!(monitor.notifier().sent.is_open("no-leader"));
    }
}
