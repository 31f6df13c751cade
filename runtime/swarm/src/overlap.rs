//! Two tasks of one replica that would write to the same data at once.
//!
//! The Swarm starts a task's successor only after the task has stopped, except if it has marked
//! their node as down (SwarmKit, `restart.Supervisor.Restart`). When that node returns, it gets the
//! stop and the start together. With Docker 26.1.5, two PostgreSQL then lost confirmed rows.

use bollard::models::{self, EventMessage};
use bollard::query_parameters::EventsOptionsBuilder;
use futures_util::{Stream, StreamExt as _};
use kit_model::{DATA_LABEL, LocalData, NodeId, Overlap, START_FIRST};
use serde::Deserialize as _;
use serde_json::Value;

use crate::contents::TASK_LABEL;
use crate::data_services::{items, writes_data};
use crate::engine::{CALL_TIMEOUT, Engine, EngineError, QUERY_TIMEOUT};
use crate::workload::mount_of;

/// SIGHUP, SIGUSR1 and SIGUSR2, which make a server read its settings or open its logs again.
const RELOAD_SIGNALS: [&str; 3] = ["1", "10", "12"];

/// The container of a task.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct TaskContainer {
    /// Service and slot, such as `shop_db.1`. In a global service, the node is the slot.
    pub replica: String,
    /// ID of the task.
    pub task: String,
}

impl TaskContainer {
    /// Splits a name that Docker has chosen: `SERVICE.SLOT.TASK`.
    fn named(name: &str) -> Option<Self> {
        let (replica, task) = name.trim_start_matches('/').rsplit_once('.')?;
        Some(Self {
            replica: replica.to_owned(),
            task: task.to_owned(),
        })
    }

    /// Returns the name that `docker ps` shows.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{}.{}", self.replica, self.task)
    }
}

/// Change of a [`TaskContainer`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TaskEvent {
    /// It exists, and has not started.
    Created,
    /// It has got a signal to stop.
    Stopping,
    Ended,
}

impl Engine {
    /// Returns the changes of tasks on this engine from now on. They end when Docker stops.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub async fn task_events(
        &self,
    ) -> Result<impl Stream<Item = (TaskContainer, TaskEvent)>, EngineError> {
        let filters = [
            ("type", vec!["container"]),
            ("label", vec![TASK_LABEL]),
            ("event", vec!["create", "kill", "die"]),
        ];
        let options = EventsOptionsBuilder::new().filters(&filters.into()).build();
        let messages = self
            .send_request(QUERY_TIMEOUT, async |docker| {
                Ok(docker.events(Some(options)))
            })
            .await?;
        Ok(messages
            .take_while(|message| std::future::ready(message.is_ok()))
            .filter_map(|message| std::future::ready(message.ok().and_then(event_of))))
    }

    /// Returns the other tasks of the replica of `successor` that run on this engine, and can write
    /// to its disks.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub async fn earlier_writers(
        &self,
        successor: &TaskContainer,
    ) -> Result<Vec<TaskContainer>, EngineError> {
        let listed = self.send_json("/containers/json", None).await?;
        let writers = items(&listed).filter(|container| writes_data(container));
        Ok(writers
            .filter_map(|container| TaskContainer::named(container["Names"][0].as_str()?))
            .filter(|other| other.replica == successor.replica && other != successor)
            .collect())
    }

    /// Sends SIGKILL to a task on this engine, and waits for its end.
    ///
    /// # Errors
    /// If Docker does not answer, or the task has already ended.
    pub async fn kill_task(&self, container: &TaskContainer) -> Result<(), EngineError> {
        let name = container.name();
        self.send_request(CALL_TIMEOUT, async |docker| {
            docker.kill_container(&name, None).await
        })
        .await
    }

    /// Tells whether `task` may run next to an earlier task of its replica. Needs a manager. `None`
    /// unless the Swarm has assigned it to `node`.
    ///
    /// # Errors
    /// If the Swarm does not answer.
    pub async fn overlap(&self, node: &NodeId, task: &str) -> Result<Option<Overlap>, EngineError> {
        // The node chooses this text.
        if task.is_empty() || !task.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Ok(None);
        }
        let task = self.inspect("tasks", task).await?;
        let Some(task) = task.filter(|task| task["NodeID"] == node.as_str()) else {
            return Ok(None);
        };
        let service = task["ServiceID"].as_str().unwrap_or_default();
        let service = self.inspect("services", service).await?;
        Ok(service.map(|service| overlap_of(&task, &service["Spec"])))
    }
}

fn event_of(message: EventMessage) -> Option<(TaskContainer, TaskEvent)> {
    let attributes = message.actor?.attributes?;
    let event = match message.action?.as_str() {
        "create" => TaskEvent::Created,
        "kill" if !RELOAD_SIGNALS.contains(&attributes.get("signal")?.as_str()) => {
            TaskEvent::Stopping
        }
        "die" => TaskEvent::Ended,
        _ => return None,
    };
    Some((TaskContainer::named(attributes.get("name")?)?, event))
}

fn overlap_of(task: &Value, service: &Value) -> Overlap {
    let container = &task["Spec"]["ContainerSpec"];
    let mounts = items(&container["Mounts"]).filter_map(|it| models::Mount::deserialize(it).ok());
    let label = [service, container].map(|it| it["Labels"][DATA_LABEL].as_str());
    let data = LocalData::from_mounts(&Vec::from_iter(mounts.map(mount_of)), label[0].or(label[1]));
    let starts_first = |config| service[config]["Order"] == START_FIRST;
    if data.is_empty() || starts_first("UpdateConfig") || starts_first("RollbackConfig") {
        return Overlap::Allowed;
    }
    match task["DesiredState"].as_str() {
        Some("ready") => Overlap::Postponed,
        Some("running") => Overlap::Imminent,
        _ => Overlap::Allowed,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::engine::tests::{FakeEngine, reply};

    fn database(desired_state: &str) -> Value {
        json!({
            "NodeID": "n1", "ServiceID": "s1", "DesiredState": desired_state,
            "Spec": { "ContainerSpec": { "Mounts": [{ "Type": "volume", "Source": "db" }] } },
        })
    }

    #[test]
    fn overlap_is_imminent_only_if_the_swarm_does_not_wait() {
        let overlap = |state| overlap_of(&database(state), &json!({}));
        assert_eq!(overlap("running"), Overlap::Imminent);
        assert_eq!(overlap("ready"), Overlap::Postponed);
        assert_eq!(overlap("shutdown"), Overlap::Allowed);
    }

    #[test]
    fn service_can_allow_an_overlap() {
        for service in [
            json!({ "UpdateConfig": { "Order": "start-first" } }),
            json!({ "RollbackConfig": { "Order": "start-first" } }),
            json!({ "Labels": { "kit.data": "disposable" } }),
        ] {
            let overlap = overlap_of(&database("running"), &service);
            assert_eq!(overlap, Overlap::Allowed, "{service}");
        }
    }

    #[tokio::test]
    async fn node_learns_only_about_its_own_tasks() {
        let fake = FakeEngine::answering(|request| match request {
            "GET /tasks/t1" => reply(&database("running").to_string()),
            "GET /services/s1" => reply(r#"{ "Spec": {} }"#),
            _ => panic!("{request}"),
        });
        let ask = async |node, task| {
            fake.engine
                .overlap(&NodeId::from(node), task)
                .await
                .unwrap()
        };
        assert_eq!(ask("n1", "t1").await, Some(Overlap::Imminent));
        assert_eq!(ask("n2", "t1").await, None);
        assert_eq!(ask("n1", "t1/logs").await, None);
    }

    #[tokio::test]
    async fn earlier_writers_are_tasks_of_the_same_replica_with_data() {
        let task = |name, is_writable| {
            json!({
                "Names": [name], "Labels": { TASK_LABEL: "id" },
                "Mounts": [{ "Type": "volume", "Name": "db", "RW": is_writable }],
            })
        };
        let running = json!([
            task("/db.1.old", true),
            task("/db.1.new", true),
            task("/db.1.reader", false),
            task("/db.2.other", true),
        ]);
        let fake = FakeEngine::with_replies(vec![reply(&running.to_string())]);
        let successor = TaskContainer::named("db.1.new").unwrap();
        let writers = fake.engine.earlier_writers(&successor).await.unwrap();
        assert_eq!(writers, [TaskContainer::named("db.1.old").unwrap()]);
    }

    #[test]
    fn signal_to_reload_is_no_stop() {
        let event = |signal| {
            let actor = json!({ "Attributes": { "name": "db.1.old", "signal": signal } });
            let message = serde_json::from_value(json!({ "Action": "kill", "Actor": actor }));
            event_of(message.unwrap()).map(|(_, event)| event)
        };
        assert_eq!(event("2"), Some(TaskEvent::Stopping));
        assert_eq!(event("1"), None);
    }
}
