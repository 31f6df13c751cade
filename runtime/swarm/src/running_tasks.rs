//! The containers of a service.

use bollard::models::{Task, TaskState};
use bollard::query_parameters::ListTasksOptions;
use kit_model::NodeId;

use crate::engine::{CALL_TIMEOUT, Engine, EngineError};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunningTask {
    /// Number of the replica. `None` in a global service.
    pub slot: Option<i64>,
    pub node: NodeId,
    /// ID of its container: only hexadecimal digits.
    pub container: String,
}

impl Engine {
    /// Returns the tasks of a service that run and should run, in order of slot. Those of a node
    /// that has just died are among them.
    ///
    /// # Errors
    /// If Docker does not answer, or has no such service.
    pub async fn running_tasks(&self, service: &str) -> Result<Vec<RunningTask>, EngineError> {
        let filters = [("service".to_owned(), vec![service.to_owned()])];
        let options = ListTasksOptions {
            filters: Some(filters.into()),
        };
        let tasks = self.send_request(CALL_TIMEOUT, async |docker| {
            docker.list_tasks(Some(options)).await
        });
        let mut running = Vec::from_iter(tasks.await?.into_iter().filter_map(if_running));
        running.sort_by_key(|task| (task.slot, task.node.clone()));
        Ok(running)
    }
}

fn if_running(task: Task) -> Option<RunningTask> {
    let status = task.status?;
    let container = status.container_status?.container_id?;
    // Its node chooses this text.
    let is_id = container.len() == 64 && container.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_wanted = matches!(
        task.desired_state?,
        TaskState::RUNNING | TaskState::COMPLETE
    );
    (is_id && is_wanted && status.state? == TaskState::RUNNING).then_some(RunningTask {
        slot: task.slot.filter(|slot| *slot > 0),
        node: NodeId::new(task.node_id?),
        container,
    })
}
