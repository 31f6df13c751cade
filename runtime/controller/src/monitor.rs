//! Data of a manager that is not in the Swarm: the facts that nodes report, and the state of
//! notifications. Both work without a quorum, and with a full disk.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use kit_join::{NodeAnswer, NodeIdentity, NodeRequest, PORT, ask_as_node};
use kit_model::{MachineFacts, Monitoring, NodeId, NotifierState, Timestamp};
use kit_system::clock::{Clock as _, SystemClock};
use kit_system::{atomic_file, private_directory};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Age from which the facts of a node are unknown. A node reports every 20 s.
const FACTS_LIFETIME: Duration = Duration::from_secs(90);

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
}

impl ReceivedFacts {
    fn is_recent(&self, now: Timestamp) -> bool {
        now - self.at < FACTS_LIFETIME
    }
}

/// Content of [`kit_system::machine::MONITOR_FILE`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishedMonitor {
    nodes: BTreeMap<NodeId, ReceivedFacts>,
    /// Error of the last run of the script `notify`.
    pub notify_failure: Option<String>,
}

impl PublishedMonitor {
    /// Returns the facts of a node. None if it has not reported recently.
    #[must_use]
    pub fn facts_of(&self, node: &NodeId, now: Timestamp) -> Option<&MachineFacts> {
        let received = self.nodes.get(node)?;
        received.is_recent(now).then_some(&received.facts)
    }
}

/// Facts and the state of notifications, in the memory of a manager's controller.
#[derive(Debug)]
pub struct Monitor {
    /// Directory with the certificate of this node.
    certificates: PathBuf,
    nodes: Mutex<BTreeMap<NodeId, ReceivedFacts>>,
    notifier: Mutex<NotifierState>,
}

impl Monitor {
    pub(crate) fn new(certificates: PathBuf) -> Self {
        Self {
            certificates,
            nodes: Mutex::default(),
            notifier: Mutex::default(),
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
                let facts = facts.sanitized();
                let received = ReceivedFacts { at: now, facts };
                self.nodes.lock().insert(sender.node, received);
                let prune_images_above = settings.prune_images_above.get(&group).copied();
                NodeAnswer::Facts { prune_images_above }
            }
            // The certificate of a removed manager stays valid for up to 90 days.
            NodeRequest::Notifier(theirs) if sender.is_manager && managers.contains(&from) => {
                let mut notifier = self.notifier();
                notifier.sent.merge(theirs.sent, now);
                NodeAnswer::Notifier(notifier.clone())
            }
            NodeRequest::Notifier(_) => NodeAnswer::Refused,
        }
    }

    /// Exchanges the record of sent notifications with the other managers. Returns the state of
    /// those that answered.
    pub async fn exchange(
        &self,
        own: IpAddr,
        managers: &[IpAddr],
    ) -> BTreeMap<IpAddr, NotifierState> {
        let request = NodeRequest::Notifier(self.notifier().clone());
        let exchanges = managers.iter().filter(|ip| **ip != own).map(|&ip| {
            let (certificates, request) = (self.certificates.clone(), request.clone());
            let manager = SocketAddr::new(ip, PORT);
            async move {
                let answer = ask_as_node(manager, Some(own), &certificates, &request);
                match timeout(EXCHANGE_TIMEOUT, answer).await {
                    Ok(Ok(NodeAnswer::Notifier(theirs))) => Some((ip, theirs)),
                    _ => None,
                }
            }
        });
        let answers = JoinSet::from_iter(exchanges).join_all().await;
        let peers: BTreeMap<_, _> = answers.into_iter().flatten().collect();
        for peer in peers.values() {
            let now = SystemClock.now().wall;
            self.notifier().sent.merge(peer.sent.clone(), now);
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

    /// Adds the facts in the file of the previous process, so that a restart leaves no gap.
    pub(crate) fn restore(&self, path: &Path) {
        let former = std::fs::read(path).ok();
        let former = former.and_then(|it| serde_json::from_slice::<PublishedMonitor>(&it).ok());
        self.nodes.lock().extend(former.unwrap_or_default().nodes);
    }

    fn content(&self, now: Timestamp) -> PublishedMonitor {
        let notify_failure = self.notifier().failure.clone();
        let mut nodes = self.nodes.lock();
        nodes.retain(|_, received| received.is_recent(now));
        PublishedMonitor {
            nodes: nodes.clone(),
            notify_failure,
        }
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
        let monitor = Monitor::new(PathBuf::new());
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

    #[test]
    fn only_a_present_manager_can_mark_an_alert_as_sent() {
        let monitor = Monitor::new(PathBuf::new());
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
