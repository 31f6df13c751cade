//! Records the requests of all controllers and the cluster states that the managers return, and
//! compares them.

use std::assert_matches;
use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kit_graph::{Cluster, Graph, Group, Instance, Member, Population, Properties, Value};
use kit_model::{
    Address, BootInstant, ClusterState, ClusterUid, CommitResult, Policy, RevisionId,
    StateStore as _, StoreError,
};
use kit_swarm::{ManagerEngine, SwarmMembership};
use kit_swarm_conformance::SwarmWorld as _;
use kit_system::clock::{Clock as _, SystemClock};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::controller;
use crate::lab::{Lab, UID, say};

/// Number of missing workers: enough for several batches of requests.
const MISSING: u32 = 30;

/// Minimum number of sent requests for a conclusive test. About 24 are usual, and fewer on a busy
/// machine.
const MIN_CALLS: usize = 12;

/// Returns the time of the clock that leases are measured with. It is the same for all processes of
/// one kernel.
pub(crate) fn boot_now() -> BootInstant {
    SystemClock.now().boot
}

/// A request that a controller sent, or held back because its lease had expired.
#[derive(Debug, Clone)]
struct Sent {
    by: Address,
    epoch: u64,
    at: BootInstant,
    admitted: bool,
}

/// Holder of an epoch, and the time when the cluster state was first seen with it.
#[derive(Debug, Clone)]
struct Held {
    by: Address,
    first_seen_at: BootInstant,
}

/// Controllers of one test, and their requests.
pub(crate) struct Witness {
    children: Vec<(Address, Child)>,
    sent: Arc<Mutex<Vec<Sent>>>,
    epochs: Arc<Mutex<BTreeMap<u64, Held>>>,
    _watchers: JoinSet<()>,
    _directory: tempfile::TempDir,
}

impl Drop for Witness {
    fn drop(&mut self) {
        for (_, child) in &mut self.children {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Witness {
    /// Starts three controllers of a cluster that lacks workers.
    pub(crate) async fn of(lab: &Lab) -> Self {
        let graph = graph(lab).await;
        // Replaces the cluster state of an earlier test on the same nodes.
        let uid = ClusterUid::from(UID);
        let revision = RevisionId::new(graph.hash.as_str());
        let store = &lab.managers()[0].1;
        store
            .put_revision(&revision, &graph.to_canonical_bytes())
            .await
            .expect("kept");
        let current = store
            .cluster_state()
            .await
            .expect("readable")
            .expect("there is a head");
        let mut first = ClusterState::first(uid.clone(), revision.clone());
        first.last_good = ["managers", "workers"]
            .map(|group| (group.to_owned(), Some(revision.clone())))
            .into_iter()
            .collect();
        let written = store.update_state(current.version, &first).await;
        assert_matches!(written, CommitResult::Committed(_));

        let directory = tempfile::tempdir().expect("a directory");
        let (sent, epochs) = (
            Arc::new(Mutex::new(Vec::new())),
            Arc::new(Mutex::new(BTreeMap::new())),
        );
        let (mut children, mut watchers) = (Vec::new(), JoinSet::new());
        for (member, beside) in lab.managers() {
            let place = directory.path().join(member.as_str());
            let mut child =
                controller::start(member, &uid, beside.engine().socket(), &place, &graph);
            let lines = BufReader::new(child.stdout.take().expect("its output")).lines();
            let (by, sent_log) = (member.clone(), Arc::clone(&sent));
            // The thread ends with the child process.
            std::thread::spawn(move || {
                for line in lines.map_while(Result::ok) {
                    let words: Vec<&str> = line.split(' ').collect();
                    if let [verdict @ ("SENT" | "HELD"), epoch, at, ..] = words.as_slice() {
                        let (epoch, at) = (
                            epoch.parse().expect("an epoch"),
                            BootInstant::from_millis(at.parse().expect("a time")),
                        );
                        sent_log.lock().unwrap().push(Sent {
                            by: by.clone(),
                            epoch,
                            at,
                            admitted: *verdict == "SENT",
                        });
                    }
                }
            });
            let (beside, seen) = (beside.clone(), Arc::clone(&epochs));
            watchers.spawn(watch_state(beside, seen));
            children.push((member.clone(), child));
        }
        Self {
            children,
            sent,
            epochs,
            _watchers: watchers,
            _directory: directory,
        }
    }

    /// Sends a signal to the controller of a member.
    pub(crate) fn signal(&self, member: &Address, signal: &str) {
        let child = &self
            .children
            .iter()
            .find(|(address, _)| address == member)
            .expect("a replica")
            .1;
        let sent = Command::new("kill")
            .args([&format!("-{signal}"), &child.id().to_string()])
            .status();
        assert!(sent.expect("kill runs").success());
    }

    /// Waits until a controller other than `not` has sent a request after `since`.
    pub(crate) async fn sender_after(
        &self,
        since: BootInstant,
        not: Option<&Address>,
        time_limit: Duration,
    ) -> Address {
        let until = boot_now() + time_limit;
        while boot_now() < until {
            let found = self
                .sent
                .lock()
                .unwrap()
                .iter()
                .rev()
                .find(|sent| {
                    sent.admitted && sent.at > since && not.is_none_or(|not| *not != sent.by)
                })
                .map(|sent| sent.by.clone());
            if let Some(by) = found {
                return by;
            }
            sleep(Duration::from_millis(200)).await;
        }
        panic!(
            "no request within {time_limit:?}: {:?}",
            self.sent.lock().unwrap()
        );
    }

    /// Checks that each request was sent during the lease of its epoch, and none with an older
    /// epoch after one with a newer epoch.
    pub(crate) async fn judge(&self, old: &Address, failed_at: BootInstant) {
        let policy = Policy::default();
        let mut sent: Vec<Sent> = self.sent.lock().unwrap().clone();
        sent.sort_by_key(|sent| sent.at);
        let epochs = self.epochs.lock().unwrap().clone();
        let admitted: Vec<&Sent> = sent.iter().filter(|sent| sent.admitted).collect();
        assert!(admitted.len() >= MIN_CALLS, "too few requests: {sent:?}");
        let mut checked = 0;
        for call in &admitted {
            // A cluster state that was replaced too quickly was not seen.
            let Some(held) = epochs.get(&call.epoch) else {
                continue;
            };
            checked += 1;
            assert_eq!(
                held.by, call.by,
                "epoch {} has another holder: {call:?}",
                call.epoch
            );
            // The lease begins with the write, which is before the state was first seen.
            let end = held.first_seen_at + policy.lease_duration - policy.lease_margin;
            assert!(
                call.at <= end,
                "{call:?} was sent {} ms after its lease",
                (call.at - end).as_millis()
            );
        }
        assert!(
            checked * 2 > admitted.len(),
            "only {checked} of {} epochs were seen",
            admitted.len()
        );
        for pair in admitted.windows(2) {
            assert!(
                pair[0].epoch <= pair[1].epoch,
                "{:?} was sent before {:?}",
                pair[0],
                pair[1]
            );
        }
        assert!(
            admitted.len() < sent.len(),
            "no request was held back, so the lease check was not tested"
        );
        let last = admitted
            .iter()
            .rfind(|call| call.by == *old && call.at < failed_at + Duration::from_secs(10));
        let next = admitted
            .iter()
            .find(|call| call.by != *old && call.at > failed_at);
        if let (Some(last), Some(next)) = (last, next) {
            let apart = next.at - last.at;
            say(&format!(
                "  {} requests, {} held back; {:.1} s between the two senders",
                admitted.len(),
                sent.len() - admitted.len(),
                apart.as_secs_f64()
            ));
        }
    }
}

/// Records when each epoch is first seen at a manager.
async fn watch_state(beside: ManagerEngine, seen: Arc<Mutex<BTreeMap<u64, Held>>>) {
    loop {
        match beside.cluster_state().await {
            Ok(Some(cluster_state)) => {
                if let Some(holder) = cluster_state.value.holder {
                    let held = Held {
                        by: holder.member,
                        first_seen_at: boot_now(),
                    };
                    seen.lock()
                        .unwrap()
                        .entry(cluster_state.value.epoch.0)
                        .or_insert(held);
                }
            }
            Ok(None) => panic!("the head is gone"),
            Err(StoreError::Unavailable(_)) => {}
            Err(error) => panic!("{error}"),
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Returns a cluster on the lab's machines, with more workers than exist.
async fn graph(lab: &Lab) -> Graph {
    let mut ips = BTreeMap::new();
    for (address, manager) in lab.managers() {
        let Ok(SwarmMembership::Active { ip: Some(ip), .. }) =
            manager.engine().part(Duration::from_secs(3)).await
        else {
            panic!("{address}: no IP")
        };
        ips.insert(address.clone(), ip);
    }
    let instance = |kind: &str| Instance {
        kind: kind.to_owned(),
        properties: Properties::new(),
    };
    let size = Properties::from_iter([("size".to_owned(), Value::Int(20 << 30))]);
    let members = lab.managers().iter().map(|(address, _)| Member {
        id: address.within_group().expect("a member").to_owned(),
        ip: ips.get(address).copied(),
        volume: Some(Arc::new(size.clone())),
        machine: Properties::new(),
    });
    let group = |name: &str, role: &str, population: Population| Group {
        name: name.to_owned(),
        role: instance(role),
        machine: instance("sim.Machine"),
        depends_on: Vec::new(),
        population,
    };
    let graph = Graph {
        version: kit_graph::FORMAT_VERSION,
        hash: String::new(),
        cluster: Cluster {
            name: "test".to_owned(),
            provider: instance("sim.Provider"),
            leader: Some("managers".to_owned()),
        },
        resources: Vec::new(),
        groups: vec![
            group(
                "managers",
                "swarm.Manager",
                Population::Members(members.collect()),
            ),
            group("workers", "swarm.Worker", Population::Count(1 + MISSING)),
        ],
        outputs: Properties::new(),
        lookups: BTreeMap::new(),
        fingerprints: BTreeMap::new(),
        provenance: BTreeMap::new(),
    };
    graph.sealed()
}
