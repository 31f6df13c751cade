//! Tasks next to a manager's controller.

use std::sync::Arc;

use kit_controller::JoinService;
use kit_graph::Graph;
use kit_manager::ThisManager;
use kit_model::Address;
use kit_operator::Operator;
use kit_provider::Revision;
use kit_system::event_log::{EventLog, EventSink};
use kit_system::machine::BOOT_DOCUMENT;
use tokio::task::JoinSet;

use crate::Failure;
use crate::commands::boot;
use crate::output::log::RecordedEvents;
use crate::status_server::serve_metrics;

/// Starts the tasks of `manager`, which is this machine. They end when the result is dropped.
/// `graph` counts until the committed revision is read.
pub(super) fn start(
    operator: &Operator,
    manager: &Address,
    join_service: JoinService,
    graph: Graph,
    events: Arc<dyn EventSink>,
) -> Result<JoinSet<()>, Failure> {
    let events: Arc<dyn EventSink> = Arc::new(RecordedEvents {
        manager: Some(manager.clone()),
        file: EventLog::in_directory(&operator.member_directory(manager)),
        shown: events,
    });
    // No person waits for this process.
    kit_system::slow::show_with(|text| tracing::debug!("{text}"));
    let manager = ThisManager::new(operator, Revision::of(&graph)?.spec, Arc::clone(&events))?;
    let paths = boot::paths(BOOT_DOCUMENT.into())?;
    // After an error, the next boot records it.
    let _ = kit_agent::keep_host_name(&paths);
    let facts = kit_agent::report_facts(paths, events);
    let mut tasks = manager.start_tasks(graph, Arc::clone(&join_service.monitor));
    tasks.spawn(join_service.run());
    // It fails only without a boot document, which this process has read.
    tasks.spawn(async { drop(facts.await) });
    #[cfg(feature = "aws")]
    tasks.spawn(super::stack::complete(manager.clone()));
    tasks.spawn(serve_metrics(manager));
    Ok(tasks)
}
