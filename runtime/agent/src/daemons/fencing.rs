//! Fencing: kills a task if Docker is about to start its successor on the same data, as it does when
//! a node returns from a partition. For a database, that is a crash, from which it recovers. From two
//! writers, it does not.
//!
//! Docker has no hook before a start, so this is a race: one question to a manager, against the
//! set-up of a container's network and the start of its program.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use kit_join::{NodeAnswer, NodeRequest, PORT, ask_as_node};
use kit_model::Overlap;
use kit_swarm::{Engine, TaskChange, TaskContainer, TaskEvent};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::boot::{BootPaths, Steps};

/// Time after its signal to stop in which a task can be killed. The Swarm waits one minute for a
/// task. One that needs longer has a `stop_grace_period` that Kit must not cut short, such as a
/// worker that finishes its job.
const FENCE_WITHIN: Duration = Duration::from_secs(30);

/// Shortest interval between two questions about one task.
const ASK_EVERY: Duration = Duration::from_millis(200);

/// Timeout of one question. A manager may keep its answer back for 2 s.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// Pause before the next attempt to get Docker's events.
const RECONNECT_AFTER: Duration = Duration::from_secs(1);

struct Fence<'a> {
    engine: Engine,
    paths: &'a BootPaths,
    steps: Steps<'a>,
    managers: &'a watch::Receiver<Vec<IpAddr>>,
    /// The first time at which each running task got a signal, by its number.
    signals: Mutex<HashMap<TaskContainer, HashMap<usize, Instant>>>,
}

/// Watches the starts of tasks. Runs until it is dropped.
pub(super) async fn follow(
    paths: &BootPaths,
    steps: Steps<'_>,
    managers: &watch::Receiver<Vec<IpAddr>>,
) {
    let fence = Fence {
        engine: Engine::at(&paths.socket),
        paths,
        steps,
        managers,
        signals: Mutex::default(),
    };
    loop {
        if let Ok(events) = fence.engine.task_events().await {
            events
                .for_each_concurrent(None, |event| fence.handle(event))
                .await;
        }
        sleep(RECONNECT_AFTER).await;
    }
}

impl Fence<'_> {
    async fn handle(
        &self,
        TaskEvent {
            container,
            change,
            age,
        }: TaskEvent,
    ) {
        let Some(at) = Instant::now().checked_sub(age) else {
            return;
        };
        match change {
            TaskChange::Created if age < FENCE_WITHIN => self.make_way_for(&container, at).await,
            TaskChange::Created => {}
            TaskChange::Signalled(signal) => {
                let mut signals = self.signals.lock();
                signals
                    .entry(container)
                    .or_default()
                    .entry(signal)
                    .or_insert(at);
            }
            TaskChange::Ended => drop(self.signals.lock().remove(&container)),
        }
    }

    async fn make_way_for(&self, successor: &TaskContainer, created_at: Instant) {
        let mut deadlines = HashMap::new();
        let mut is_answered = true;
        loop {
            let writers = self.engine.earlier_writers(successor).await;
            let mut writers = writers.unwrap_or_default();
            for writer in &writers {
                if !deadlines.contains_key(writer) {
                    let since = self.stopping_since(writer).await.unwrap_or(created_at);
                    deadlines.insert(writer.clone(), since.min(created_at) + FENCE_WITHIN);
                }
            }
            writers.retain(|writer| deadlines.get(writer) > Some(&Instant::now()));
            if writers.is_empty() {
                break;
            }
            let asked_at = Instant::now();
            let overlap = self.ask(successor).await;
            is_answered = overlap.is_some();
            match overlap {
                Some(Overlap::Allowed) => return,
                Some(Overlap::Imminent) => return self.kill(&writers, successor).await,
                Some(Overlap::Postponed) | None => sleep_until(asked_at + ASK_EVERY).await,
            }
        }
        if !is_answered {
            let name = successor.name();
            let what =
                format!("{name} may have run next to an earlier task: no manager has answered");
            self.steps.warn("fencing", what);
        }
    }

    /// Returns when a task got its stop signal. Other signals may only make it read its settings.
    async fn stopping_since(&self, task: &TaskContainer) -> Option<Instant> {
        let signals = self.signals.lock().get(task)?.clone();
        signals
            .get(&self.engine.stop_signal(task).await.ok()??)
            .copied()
    }

    /// Returns the first answer of a manager. One that is down must not delay it.
    async fn ask(&self, successor: &TaskContainer) -> Option<Overlap> {
        let certificates = self.paths.state.join("swarm/certificates");
        let task = successor.task.clone();
        let request = NodeRequest::Overlap { task };
        let managers = self.managers.borrow().clone();
        let ask = |ip| ask_as_node(SocketAddr::new(ip, PORT), None, &certificates, &request);
        let answers = FuturesUnordered::from_iter(managers.into_iter().map(ask));
        let mut overlaps = pin!(answers.filter_map(async |answer| match answer {
            Ok(NodeAnswer::Overlap(overlap)) => Some(overlap),
            _ => None,
        }));
        timeout(ANSWER_WITHIN, overlaps.next()).await.ok()?
    }

    async fn kill(&self, writers: &[TaskContainer], successor: &TaskContainer) {
        for writer in writers {
            let (old, new) = (writer.name(), successor.name());
            let what = match self.engine.kill_task(writer).await {
                Ok(false) => continue,
                Ok(true) => format!("killed {old}, because Docker starts {new} on the same data"),
                Err(why) => format!("cannot kill {old} before Docker starts {new}: {why}"),
            };
            self.steps.warn("fencing", what);
        }
    }
}
