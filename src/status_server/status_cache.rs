//! Observation of the cluster on demand, with the data of `kitc status` and `kitc events`. All
//! requests share the latest one.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use kit_model::{Level, Spec};
use kit_operator::{Operator, Report};
use kit_system::event_log::{EventReader, EventRecord};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

/// Minimum time between two observations, because cloud providers limit the request rate.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum time that a request waits for a new observation. After that it gets the previous one,
/// with its age.
const MAX_WAIT: Duration = Duration::from_secs(3);

/// Maximum number of events on the page. `kitc events` shows all.
const MAX_EVENTS: usize = 300;

/// Latest observation of the cluster.
#[derive(Clone, Default)]
pub(super) struct ClusterStatus {
    /// The latest successful report, and when its observation started.
    pub(super) report: Option<(Instant, Arc<Report>)>,
    /// The error of the latest observation, if it failed.
    pub(super) failed: Option<String>,
    /// The newest events, in ascending order.
    pub(super) events: Arc<VecDeque<EventRecord>>,
    /// Number of events by level.
    pub(super) counted: BTreeMap<Level, u64>,
    /// End of the latest observation.
    ended: Option<Instant>,
}

/// Cache of the latest observation. It is refreshed on request.
#[derive(Clone)]
pub(super) struct StatusCache {
    status: watch::Receiver<ClusterStatus>,
    wanted: Arc<Notify>,
}

impl StatusCache {
    /// Starts the observing task. `spec` describes the cluster while nothing is committed.
    pub(super) fn start(operator: Operator, spec: Arc<Spec>) -> Self {
        let (sender, status) = watch::channel(ClusterStatus::default());
        let wanted = Arc::new(Notify::new());
        tokio::spawn(observe(operator, spec, sender, Arc::clone(&wanted)));
        Self { status, wanted }
    }

    /// Returns the latest observation, after a new one if that finishes in time.
    pub(super) async fn latest(&self) -> ClusterStatus {
        let mut status = self.status.clone();
        let fresh = status
            .borrow_and_update()
            .ended
            .is_some_and(|ended| ended.elapsed() < MIN_INTERVAL);
        if !fresh {
            self.wanted.notify_one();
            // After a timeout, the previous observation is returned.
            let _ = timeout(MAX_WAIT, status.changed()).await;
        }
        self.status.borrow().clone()
    }
}

async fn observe(
    operator: Operator,
    spec: Arc<Spec>,
    sender: watch::Sender<ClusterStatus>,
    wanted: Arc<Notify>,
) {
    let mut reader = EventReader::new(operator.directory());
    let mut status = ClusterStatus::default();
    let mut events = VecDeque::new();
    loop {
        wanted.notified().await;
        let begun = Instant::now();
        // As soon as a revision is committed, it describes the cluster.
        let committed = status
            .report
            .as_ref()
            .is_some_and(|(_, report)| report.revision.is_some());
        match operator.report((!committed).then_some(&*spec)).await {
            Ok(report) => {
                status.report = Some((begun, Arc::new(report.at_current_addresses())));
                status.failed = None;
            }
            Err(error) => status.failed = Some(error.in_one_line()),
        }
        match reader.new_events() {
            Ok((own, copied)) if !own.is_empty() || !copied.is_empty() => {
                // Each manager's metrics count its own events, so that their sum is right.
                for event in &own {
                    *status.counted.entry(event.report.level).or_insert(0) += 1;
                }
                let all = own.into_iter().chain(copied);
                events.extend(all.filter(|event| !event.is_routine()));
                events
                    .make_contiguous()
                    .sort_by_key(|event: &EventRecord| event.at);
                events.drain(..events.len().saturating_sub(MAX_EVENTS));
                status.events = Arc::new(events.clone());
            }
            Ok(_) => {}
            Err(error) => {
                status.failed.get_or_insert(error.in_one_line());
            }
        }
        status.ended = Some(Instant::now());
        if sender.send(status.clone()).is_err() {
            return;
        }
        sleep(MIN_INTERVAL).await;
    }
}
