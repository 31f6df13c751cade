//! Fencing: kills a task with data if Docker is about to start its successor next to it, as it does
//! when a node returns from a partition. For a database, that is a crash, from which it recovers.
//! From two writers, it does not.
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
use kit_swarm::{Engine, TaskContainer, TaskEvent};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::boot::{BootPaths, Steps};

/// Time after its signal to stop in which a task can be killed. The Swarm waits one minute for a
/// task. One that needs longer has a `stop_grace_period` that Kit must not cut short, such as a
/// worker that finishes its job.
const FENCE_WITHIN: Duration = Duration::from_secs(30);

/// Interval of the question while the Swarm postpones a start.
const ASK_EVERY: Duration = Duration::from_millis(200);

/// Timeout of one question.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// Pause before the next attempt to get Docker's events.
const RECONNECT_AFTER: Duration = Duration::from_secs(1);

struct Fence<'a> {
    engine: Engine,
    paths: &'a BootPaths,
    steps: Steps<'a>,
    managers: &'a watch::Receiver<Vec<IpAddr>>,
    /// Time at which each running task got its signal to stop.
    stopping: Mutex<HashMap<TaskContainer, Instant>>,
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
        stopping: Mutex::default(),
    };
    loop {
        if let Ok(events) = fence.engine.task_events().await {
            let handle = |(container, event)| fence.handle(container, event);
            events.for_each_concurrent(None, handle).await;
        }
        sleep(RECONNECT_AFTER).await;
    }
}

impl Fence<'_> {
    async fn handle(&self, container: TaskContainer, event: TaskEvent) {
        match event {
            TaskEvent::Created => self.make_way_for(&container).await,
            TaskEvent::Stopping => {
                let mut stopping = self.stopping.lock();
                stopping.entry(container).or_insert_with(Instant::now);
            }
            TaskEvent::Ended => drop(self.stopping.lock().remove(&container)),
        }
    }

    async fn make_way_for(&self, successor: &TaskContainer) {
        let created_at = Instant::now();
        loop {
            let writers = self.engine.earlier_writers(successor).await;
            let mut writers = writers.unwrap_or_default();
            writers.retain(|it| may_kill(self.stopping.lock().get(it).copied(), created_at));
            if writers.is_empty() {
                return;
            }
            match self.ask(successor).await {
                Some(Overlap::Allowed) => return,
                Some(Overlap::Imminent) => return self.kill(&writers, successor).await,
                Some(Overlap::Postponed) | None => sleep(ASK_EVERY).await,
            }
        }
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
                Ok(()) => format!("killed {old}, because Docker starts {new} on the same data"),
                Err(why) => format!("cannot kill {old} before Docker starts {new}: {why}"),
            };
            self.steps.warn("fencing", what);
        }
    }
}

/// True for [`FENCE_WITHIN`] after a task's signal to stop, or after the creation of its successor
/// if that came first.
fn may_kill(signalled_at: Option<Instant>, created_at: Instant) -> bool {
    signalled_at.unwrap_or(created_at).min(created_at).elapsed() < FENCE_WITHIN
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn task_that_has_been_stopping_for_long_keeps_its_grace_period() {
        let start = Instant::now();
        assert!(may_kill(None, start));
        assert!(may_kill(Some(start), start));
        advance(FENCE_WITHIN).await;
        assert!(!may_kill(Some(start), Instant::now()));
        assert!(!may_kill(None, start));
    }
}
