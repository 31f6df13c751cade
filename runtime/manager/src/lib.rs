//! Tasks that each manager runs next to its controller: notifications, scheduled backups, the
//! protection of Kit's configs, and the cleanup of removed hosts.
//!
//! They observe the cluster through an [`Operator`](kit_operator::Operator), so a notification says
//! what `kitc status` says. They end when the result of [`ThisManager::start_tasks`] is dropped.
//!
//! ```
//! # use std::sync::Arc;
//! # use {kit_controller::Monitor, kit_graph::Graph, kit_manager::ThisManager};
//! async fn run(manager: ThisManager, first: Graph, monitor: Arc<Monitor>) {
//!     manager.start_tasks(first, monitor).join_all().await;
//! }
//! ```

mod alerts;
mod notifier;
mod removed_hosts;
mod scheduled_backups;
mod this_manager;

pub use this_manager::ThisManager;

/// Result of a task's step.
type Result<T, E = kit_system::OperatorError> = std::result::Result<T, E>;
