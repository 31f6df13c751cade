//! Probes of this node's work: it writes to Docker's disk, starts a container, and answers at its
//! published ports and in its overlay networks. Each has its own loop, because any of them can hang.

mod connection;
mod disk;
mod offers;
mod streak;
mod witness;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kit_model::{Probe, ProbeFacts, SwarmPort, WitnessResults};
use kit_swarm::{Engine, EngineError};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep};

pub(crate) use self::offers::Offers;
use self::streak::Streak;
use crate::probe::listeners;

/// File of [`Offers`], in the directory of the boot document.
pub(crate) const REACHED_PORTS: &str = "reached-ports.json";

/// Interval of a probe, and that while a failure waits for its confirmation.
const PROBE_EVERY: Duration = Duration::from_secs(20);
const CONFIRM_EVERY: Duration = Duration::from_secs(5);

/// Interval of containers while they start. Each costs Docker about a tenth of a second of CPU time.
const CONTAINER_EVERY: Duration = Duration::from_mins(1);

/// Time for which a probe must keep failing.
const CONFIRMED_AFTER: Duration = Duration::from_secs(15);

/// Time in which a new process finds a failure again.
const SETTLED_AFTER: Duration = Duration::from_mins(3);

/// The findings of the probes so far.
#[derive(Default, Clone, PartialEq)]
pub(crate) struct Findings {
    failures: BTreeMap<Probe, String>,
    results: WitnessResults,
}

/// The inputs and findings of the probes, which the reports of the node share.
pub(crate) struct Effects {
    begun: Instant,
    /// Directories with Docker's data.
    pub(crate) directories: watch::Sender<Vec<PathBuf>>,
    round: watch::Sender<witness::Round>,
    findings: watch::Sender<Findings>,
}

impl Effects {
    pub(crate) fn new() -> Self {
        Self {
            begun: Instant::now(),
            directories: watch::Sender::default(),
            round: watch::Sender::default(),
            findings: watch::Sender::default(),
        }
    }

    /// Probes until it is dropped. `program` is the path of `kitc`.
    pub(crate) async fn run(&self, engine: &Engine, program: &Path) {
        tokio::join!(
            disk::follow(self),
            witness::follow(self),
            self.start_containers(engine, program)
        );
    }

    /// Returns a receiver that wakes for each new finding.
    pub(crate) fn changes(&self) -> watch::Receiver<Findings> {
        self.findings.subscribe()
    }

    pub(crate) fn facts(&self) -> ProbeFacts {
        let findings = self.findings.borrow();
        let results = findings.results.values().flatten();
        ProbeFacts {
            failures: findings.failures.clone(),
            unreached: BTreeMap::new(),
            reached: results.filter(|it| it.1.is_ok()).count(),
            is_settled: self.begun.elapsed() >= SETTLED_AFTER,
        }
    }

    fn set(&self, probe: Probe, failure: Option<String>) {
        self.findings.send_if_modified(|findings| match failure {
            Some(why) => findings.failures.insert(probe, why).is_none(),
            None => findings.failures.remove(&probe).is_some(),
        });
    }

    async fn start_containers(&self, engine: &Engine, program: &Path) {
        let (mut streak, mut pause) = (Streak::default(), PROBE_EVERY);
        loop {
            sleep(pause).await;
            let error = match is_in_swarm() {
                true => engine.run_probe_container(program).await.err(),
                false => None,
            };
            // An authorization plugin applies to Kit's requests, and not to tasks.
            let error = error.filter(|it| {
                !matches!(it, EngineError::Refused { status: 403, .. }) && is_in_swarm()
            });
            pause = if error.is_some() {
                CONFIRMED_AFTER
            } else {
                CONTAINER_EVERY
            };
            // Three in a row: a Docker that stops refuses requests while its containers end.
            let failure = streak.add(error.map(|it| it.to_string()), CONFIRMED_AFTER * 2);
            self.set(Probe::Tasks, failure);
        }
    }
}

/// True while Docker listens for gossip. The Swarm itself notices a node that does not.
pub(crate) fn is_in_swarm() -> bool {
    listeners().contains_key(&SwarmPort::GossipTcp.number(0))
}

/// Runs `work` in a thread that nothing else uses, and for which the end of the process does not
/// wait. `None` if no thread starts.
async fn in_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let (sender, result) = oneshot::channel();
    std::thread::Builder::new()
        .spawn(move || drop(sender.send(work())))
        .ok()?;
    result.await.ok()
}
