//! Tasks next to a manager's controller: its own facts, notifications, and metrics for other
//! machines.

use std::sync::Arc;

use kit_controller::Monitor;
use kit_model::{Address, Spec};
use kit_operator::Operator;
use kit_system::event_log::{EventLog, EventRecord, EventSink};
use kit_system::machine::BOOT_DOCUMENT;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::Failure;
use crate::commands::boot;
use crate::status_server::serve_metrics;

/// Starts the tasks of `manager`, which is this machine. They end when the result is dropped.
/// `spec` counts until the committed revision is read.
pub(super) fn start(
    operator: &Operator,
    manager: &Address,
    monitor: Arc<Monitor>,
    spec: &Arc<Spec>,
    events: &Arc<dyn EventSink>,
) -> Result<JoinSet<()>, Failure> {
    let events: Arc<dyn EventSink> = Arc::new(LoggedEvents {
        manager: manager.clone(),
        log: EventLog::in_directory(&operator.connection.member_directory(manager)),
        shown: Arc::clone(events),
    });
    let (sender, committed) = watch::channel(Arc::clone(spec));
    let connection = Arc::clone(&operator.connection);
    let paths = boot::paths(BOOT_DOCUMENT.into())?;
    // After an error, the next boot records it.
    let _ = kit_agent::keep_host_name(&paths);
    let facts = kit_agent::report_facts(paths, Arc::clone(&events));
    let mut tasks = JoinSet::new();
    tasks.spawn(async move { connection.follow_revision(sender).await });
    // It fails only without a boot document, which this process has read.
    tasks.spawn(async { drop(facts.await) });
    tasks.spawn(serve_metrics(
        operator.clone(),
        manager.clone(),
        committed.clone(),
        Arc::clone(&events),
    ));
    let notifier = operator.clone();
    tasks.spawn(notifier.notify(manager.clone(), monitor, committed, events));
    Ok(tasks)
}

/// Shows events, and adds them to those of the manager's controller.
struct LoggedEvents {
    manager: Address,
    log: EventLog,
    shown: Arc<dyn EventSink>,
}

impl EventSink for LoggedEvents {
    fn event(&self, event: &EventRecord) {
        let event = EventRecord {
            controller: Some(self.manager.clone()),
            ..event.clone()
        };
        self.log.event(&event);
        self.shown.event(&event);
    }
}
