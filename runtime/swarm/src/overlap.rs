//! Two tasks of one replica that would write to the same data at once.
//!
//! The Swarm usually starts a task's successor after the task has stopped. It does not wait if it has
//! marked their node as down (SwarmKit, `restart.Supervisor.Restart`): when that node returns, it
//! gets the stop and the start together. With Docker 26.1.5, two PostgreSQL then lost confirmed
//! rows. Neither does it wait for a task that an earlier change is still stopping.

use std::time::{Duration, SystemTime};

use bollard::models::{self, EventMessage};
use bollard::query_parameters::EventsOptionsBuilder;
use futures_util::{Stream, StreamExt as _};
use kit_model::{DATA_LABEL, LocalData, NodeId, Overlap, START_FIRST};
use serde::Deserialize as _;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::contents::TASK_LABEL;
use crate::data_services::{data_of_task, items};
use crate::engine::{CALL_TIMEOUT, Engine, EngineError, QUERY_TIMEOUT, if_exists};
use crate::workload::mount_of;

/// Names of the signals 1 to 31 of Linux, from signal(7).
const SIGNALS: &str = "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT \
    CHLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS";

/// Number that Docker gives to `SIGRTMIN`.
const FIRST_REALTIME_SIGNAL: usize = 34;

/// Interval at which a postponed task is read. Its container exists by then, and starts about 200 ms
/// after the order: a node that asked five times a second sometimes came too late.
const READ_EVERY: Duration = Duration::from_millis(40);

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

    fn service(&self) -> Option<&str> {
        Some(self.replica.rsplit_once('.')?.0)
    }

    /// Returns the name that `docker ps` shows.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{}.{}", self.replica, self.task)
    }
}

/// Change of a [`TaskContainer`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskEvent {
    pub container: TaskContainer,
    pub change: TaskChange,
    /// Time between the change and its arrival.
    pub age: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TaskChange {
    /// It exists, and has not started.
    Created,
    /// It has got the signal with this number.
    Signalled(usize),
    Ended,
}

impl Engine {
    /// Returns the changes of tasks on this engine, first those among its last 256 events. They end
    /// when Docker stops.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub async fn task_events(&self) -> Result<impl Stream<Item = TaskEvent>, EngineError> {
        let filters = [
            ("type", vec!["container"]),
            ("label", vec![TASK_LABEL]),
            ("event", vec!["create", "kill", "die"]),
        ];
        let options = EventsOptionsBuilder::new()
            .since("1")
            .filters(&filters.into())
            .build();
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
    /// to its data. Data that two replicas share does not count: their program expects that.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub async fn earlier_writers(
        &self,
        successor: &TaskContainer,
    ) -> Result<Vec<TaskContainer>, EngineError> {
        let listed = self.send_json("/containers/json?all=1", None).await?;
        Ok(earlier_writers(&listed, successor))
    }

    /// Returns the number of the signal with which Docker stops a task on this engine. `None` if the
    /// task is gone.
    ///
    /// # Errors
    /// If Docker does not answer.
    pub async fn stop_signal(&self, task: &TaskContainer) -> Result<Option<usize>, EngineError> {
        let container = self.container(&task.name()).await?;
        Ok(container
            .and_then(|it| signal_number(it["Config"]["StopSignal"].as_str().unwrap_or("TERM"))))
    }

    /// Sends SIGKILL to a task on this engine, and waits for its end. Returns false if it had already
    /// ended.
    ///
    /// # Errors
    /// If Docker does not answer, or refuses.
    pub async fn kill_task(&self, container: &TaskContainer) -> Result<bool, EngineError> {
        let name = container.name();
        let killed = self.send_request(CALL_TIMEOUT, async |docker| {
            docker.kill_container(&name, None).await
        });
        match if_exists(&name, killed.await) {
            Err(error) if error.is_conflict() => Ok(false),
            result => result.map(|found| found.is_some()),
        }
    }

    /// Tells whether `task` may run next to an earlier task of its replica. Needs a manager. `None`
    /// unless the Swarm has assigned it to `node`. Waits up to `patience` while the start is postponed.
    ///
    /// # Errors
    /// If the Swarm does not answer.
    pub async fn overlap(
        &self,
        node: &NodeId,
        task: &str,
        patience: Duration,
    ) -> Result<Option<Overlap>, EngineError> {
        // The node chooses this text.
        if task.is_empty() || !task.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Ok(None);
        }
        let read_task = async || {
            let found = self.inspect("tasks", task).await?;
            Ok(found.filter(|task| task["NodeID"] == node.as_str()))
        };
        let Some(mut task) = read_task().await? else {
            return Ok(None);
        };
        let service = task["ServiceID"].as_str().unwrap_or_default();
        let Some(service) = self.inspect("services", service).await? else {
            return Ok(None);
        };
        let begun = Instant::now();
        loop {
            let overlap = overlap_of(&task, &service["Spec"]);
            if overlap != Overlap::Postponed || begun.elapsed() >= patience {
                return Ok(Some(overlap));
            }
            sleep(READ_EVERY).await;
            task = read_task().await?.unwrap_or_default();
        }
    }
}

fn event_of(message: EventMessage) -> Option<TaskEvent> {
    let attributes = message.actor?.attributes?;
    let change = match message.action?.as_str() {
        "create" => TaskChange::Created,
        "kill" => TaskChange::Signalled(signal_number(attributes.get("signal")?)?),
        "die" => TaskChange::Ended,
        _ => return None,
    };
    let at = SystemTime::UNIX_EPOCH + Duration::from_nanos(message.time_nano?.try_into().ok()?);
    Some(TaskEvent {
        container: TaskContainer::named(attributes.get("name")?)?,
        change,
        age: at.elapsed().unwrap_or_default(),
    })
}

/// Reads a signal as Docker does: `15`, `TERM`, `SIGTERM`, or `SIGRTMIN+3`.
fn signal_number(text: &str) -> Option<usize> {
    let text = text.to_ascii_uppercase();
    let name = text.trim_start_matches("SIG");
    if let Some(offset) = name.strip_prefix("RTMIN") {
        return Some(FIRST_REALTIME_SIGNAL + usize::from(offset.parse::<u8>().unwrap_or(0)));
    }
    let position = SIGNALS.split(' ').position(|other| other == name);
    position.map(|index| index + 1).or(name.parse().ok())
}

fn earlier_writers(listed: &Value, successor: &TaskContainer) -> Vec<TaskContainer> {
    let mut data = Vec::new();
    let (mut earlier, mut shared) = (Vec::new(), Vec::new());
    for container in items(listed) {
        match container["Names"][0]
            .as_str()
            .and_then(TaskContainer::named)
        {
            Some(task) if task == *successor => data = data_of_task(container),
            _ if container["State"] != "running" => {}
            Some(task) if task.replica == successor.replica => {
                earlier.push((task, data_of_task(container)));
            }
            Some(task) if task.service() == successor.service() => {
                shared.extend(data_of_task(container));
            }
            _ => {}
        }
    }
    data.retain(|place| !shared.contains(place));
    earlier.retain(|(_, places)| places.iter().any(|place| data.contains(place)));
    earlier.into_iter().map(|(task, _)| task).collect()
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
                .overlap(&NodeId::from(node), task, Duration::ZERO)
                .await
                .unwrap()
        };
        assert_eq!(ask("n1", "t1").await, Some(Overlap::Imminent));
        assert_eq!(ask("n2", "t1").await, None);
        assert_eq!(ask("n1", "t1/logs").await, None);
    }

    #[tokio::test]
    async fn answer_waits_for_the_order_to_start() {
        let task = |state| reply(&database(state).to_string());
        let service = reply(r#"{ "Spec": {} }"#);
        let fake = FakeEngine::with_replies(vec![task("ready"), service, task("running")]);
        let overlap = fake
            .engine
            .overlap(&NodeId::from("n1"), "t1", Duration::MAX)
            .await;
        assert_eq!(overlap, Ok(Some(Overlap::Imminent)));
        assert_eq!(fake.asked.lock().len(), 3, "it has read the task again");
    }

    /// Returns the names of the earlier writers of `db.1.new`, which mounts the volume `db`.
    fn writers_among(others: &[(&str, &str, &str)]) -> Vec<String> {
        let all = others.iter().chain(&[("/db.1.new", "created", "db")]);
        let listed = all.map(|(name, state, volume)| {
            json!({
                "Names": [name], "State": state, "Labels": { TASK_LABEL: "id" },
                "Mounts": [{ "Type": "volume", "Name": volume, "RW": true }],
            })
        });
        let successor = TaskContainer::named("db.1.new").unwrap();
        let writers = earlier_writers(&listed.collect(), &successor);
        writers.iter().map(TaskContainer::name).collect()
    }

    #[test]
    fn earlier_writers_run_in_the_same_replica_on_the_same_data() {
        let writers = writers_among(&[
            ("/db.1.old", "running", "db"),
            ("/db.1.ended", "exited", "db"),
            ("/db.1.elsewhere", "running", "other"),
            ("/db.2.own", "running", "db2"),
            ("/backup.1.task", "running", "db"),
        ]);
        assert_eq!(writers, ["db.1.old"]);
    }

    #[test]
    fn data_that_replicas_share_has_no_earlier_writer() {
        let running = [
            ("/db.1.old", "running", "db"),
            ("/db.2.old", "running", "db"),
        ];
        assert!(writers_among(&running).is_empty());
    }

    #[test]
    fn signals_have_names_and_numbers() {
        let numbers = ["SIGINT", "term", "WINCH", "10", "SIGRTMIN+3"].map(signal_number);
        assert_eq!(numbers, [2, 15, 28, 10, 37].map(Some));
        assert_eq!(signal_number("SIGNAL"), None);
    }
}
