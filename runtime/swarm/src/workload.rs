//! Services of the Swarm, with their state from the list of tasks.
//!
//! Docker's `ServiceStatus` is of no use here: it counts tasks that are stopping, and those on dead
//! nodes.

use std::collections::BTreeMap;

use bollard::models::{self, ServiceUpdateStatusStateEnum, TaskSpecRestartPolicyConditionEnum};
use bollard::query_parameters::{ListServicesOptions, ListTasksOptions};
use itertools::Itertools as _;
use kit_model::{
    BUDGET_LABEL, Constraint, DrainHazard, ENGINE_LABELS, NODE_LABELS, NodeAttributes, NodeId,
    ORDER_LABEL, ServiceMode, SwarmService, Task, TaskState,
};

use crate::engine::{CALL_TIMEOUT, Engine, EngineError};
use crate::service_change::{RESTORE_LABEL, excluded_nodes, exclusion};

/// Maximum length of a task's error. A node chooses the text.
const MAX_ERROR_CHARS: usize = 200;

/// Returns all services in order of name. `nodes` are all nodes of the Swarm.
pub(crate) async fn list_services(
    engine: &Engine,
    nodes: &[models::Node],
) -> Result<Vec<SwarmService>, EngineError> {
    let all_services = None::<ListServicesOptions>;
    let services = engine
        .send_request(CALL_TIMEOUT, async |docker| {
            docker.list_services(all_services).await
        })
        .await?;
    if services.is_empty() {
        return Ok(Vec::new());
    }
    let all_tasks = None::<ListTasksOptions>;
    let mut tasks = engine
        .send_request(CALL_TIMEOUT, async |docker| {
            docker.list_tasks(all_tasks).await
        })
        .await?;
    tasks.sort_by_cached_key(|task| task.created_at.as_deref().map(sortable_time));
    let mut tasks_by_service = tasks
        .into_iter()
        .into_group_map_by(|task| task.service_id.clone().unwrap_or_default());
    let nodes: Vec<NodeAttributes> = nodes.iter().map(attributes_of).collect();
    let convert = |service: models::Service| {
        let tasks = service
            .id
            .as_ref()
            .and_then(|id| tasks_by_service.remove(id))
            .unwrap_or_default();
        service_of(service, tasks, &nodes)
    };
    let mut services: Vec<SwarmService> = services.into_iter().map(convert).collect();
    services.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(services)
}

/// Returns a time in UTC without its `Z`. Docker leaves out trailing zeros of the fraction, so
/// `:01.5Z` would sort after `:01.52Z`.
fn sortable_time(time: &str) -> String {
    time.trim_end_matches('Z').to_owned()
}

fn service_of(
    service: models::Service,
    tasks: Vec<models::Task>,
    nodes: &[NodeAttributes],
) -> SwarmService {
    let spec = service.spec.unwrap_or_default();
    let template = spec.task_template.unwrap_or_default();
    let placement = template.placement.unwrap_or_default();
    let mode = match spec.mode.unwrap_or_default() {
        models::ServiceSpecMode {
            replicated: Some(replicated),
            ..
        } => ServiceMode::Replicated(
            replicated
                .replicas
                .and_then(|count| count.try_into().ok())
                .unwrap_or(0),
        ),
        models::ServiceSpecMode {
            global: Some(_), ..
        } => ServiceMode::Global,
        _ => ServiceMode::Job,
    };
    let mut labels = spec.labels.unwrap_or_default();
    let leaving = labels.get(RESTORE_LABEL).map(|label| excluded_nodes(label));
    let is_own = |text: &&String| {
        !leaving
            .iter()
            .flatten()
            .any(|node| **text == exclusion(node))
    };
    let constraints: Vec<Constraint<'_>> = placement
        .constraints
        .iter()
        .flatten()
        .filter(is_own)
        .filter_map(|text| Constraint::parse(text))
        .collect();
    let platforms = placement.platforms.as_deref().unwrap_or_default();
    let fits = |node: &&NodeAttributes| {
        constraints.iter().all(|constraint| constraint.allows(node))
            && (platforms.is_empty()
                || platforms
                    .iter()
                    .any(|platform| has_platform(node, platform)))
    };
    let eligible: Vec<&NodeAttributes> = nodes.iter().filter(fits).collect();
    let ids = eligible
        .iter()
        .filter_map(|node| node.get("node.id"))
        .map(|id| NodeId::from(id.as_str()));
    let update = service.update_status.and_then(|status| status.state);
    SwarmService {
        name: spec.name.or(service.id).unwrap_or_default(),
        version: service
            .version
            .and_then(|version| version.index)
            .unwrap_or(0),
        mode,
        budget_label: labels.remove(BUDGET_LABEL),
        order_label: labels.remove(ORDER_LABEL),
        leaving: leaving.map(|nodes| nodes.into_iter().collect()),
        is_updating: matches!(
            update,
            Some(
                ServiceUpdateStatusStateEnum::UPDATING
                    | ServiceUpdateStatusStateEnum::ROLLBACK_STARTED
            )
        ),
        eligible: (eligible.len() < nodes.len()).then(|| ids.collect()),
        required_keys: constraints
            .iter()
            .filter(|it| it.is_equal)
            .filter_map(Constraint::attribute)
            .collect(),
        max_per_node: placement
            .max_replicas
            .and_then(|max| max.try_into().ok())
            .filter(|max| *max > 0),
        hazard: hazard_of(update, &template.restart_policy.unwrap_or_default())
            .filter(|_| mode != ServiceMode::Job),
        tasks: tasks_of(tasks),
    }
}

fn hazard_of(
    update: Option<ServiceUpdateStatusStateEnum>,
    restart: &models::TaskSpecRestartPolicy,
) -> Option<DrainHazard> {
    if matches!(
        update,
        Some(ServiceUpdateStatusStateEnum::PAUSED | ServiceUpdateStatusStateEnum::ROLLBACK_PAUSED)
    ) {
        Some(DrainHazard::PausedUpdate)
    } else if restart.condition == Some(TaskSpecRestartPolicyConditionEnum::NONE) {
        Some(DrainHazard::NoRestart)
    } else if restart.max_attempts.unwrap_or(0) > 0 && restart.window.unwrap_or(0) == 0 {
        Some(DrainHazard::RestartLimit)
    } else {
        None
    }
}

/// Converts the tasks of one service, the oldest first.
fn tasks_of(tasks: Vec<models::Task>) -> Vec<Task> {
    use models::TaskState as Docker;
    // A task succeeds another one in its slot. Those of a global service have their node instead.
    let mut failures_in_a_row: BTreeMap<Result<i64, Option<String>>, usize> = BTreeMap::new();
    let mut converted = Vec::new();
    for task in tasks {
        let status = task.status.unwrap_or_default();
        let node = task.node_id.filter(|id| !id.is_empty());
        let error = status.err.filter(|error| !error.is_empty());
        let slot = task
            .slot
            .filter(|slot| *slot > 0)
            .ok_or_else(|| node.clone());
        let failures = failures_in_a_row.entry(slot).or_default();
        // A job wants its tasks to be complete, and a task waits for its restart delay as ready.
        let is_wanted = matches!(
            task.desired_state,
            Some(Docker::READY | Docker::RUNNING | Docker::COMPLETE)
        );
        let state = match status.state {
            Some(Docker::FAILED | Docker::REJECTED) => Some(TaskState::Failed),
            Some(Docker::COMPLETE | Docker::SHUTDOWN | Docker::REMOVE | Docker::ORPHANED) => None,
            Some(Docker::STARTING | Docker::RUNNING) if !is_wanted => Some(TaskState::Stopping),
            _ if !is_wanted => None,
            Some(Docker::RUNNING) => Some(TaskState::Running),
            Some(Docker::PENDING) if error.is_some() => Some(TaskState::Unplaced),
            _ if *failures >= Task::FAILURES_OF_A_LOOP => Some(TaskState::Restarting),
            _ => Some(TaskState::Starting),
        };
        // A container that exits with 0 is restarted like one that fails.
        let has_exited = state == Some(TaskState::Failed) || status.state == Some(Docker::COMPLETE);
        *failures = if has_exited { *failures + 1 } else { 0 };
        let error = error.map(|error| {
            error
                .chars()
                .filter(|it| !it.is_control())
                .take(MAX_ERROR_CHARS)
                .collect()
        });
        converted.extend(state.map(|state| Task {
            node: node.map(NodeId::new),
            state,
            error,
        }));
    }
    converted
}

fn attributes_of(node: &models::Node) -> NodeAttributes {
    let description = node.description.as_ref();
    let platform = description.and_then(|description| description.platform.as_ref());
    let fixed = [
        ("node.id", node.id.clone()),
        (
            "node.hostname",
            description.and_then(|description| description.hostname.clone()),
        ),
        (
            "node.ip",
            node.status.as_ref().and_then(|status| status.addr.clone()),
        ),
        (
            "node.role",
            node.spec
                .as_ref()
                .and_then(|spec| spec.role)
                .map(|role| role.to_string()),
        ),
        (
            "node.platform.os",
            platform.and_then(|platform| platform.os.clone()),
        ),
        (
            "node.platform.arch",
            platform.and_then(|platform| platform.architecture.clone()),
        ),
    ];
    let mut attributes: NodeAttributes = fixed
        .into_iter()
        .filter_map(|(key, value)| Some((key.to_owned(), value?)))
        .collect();
    let node_labels = node.spec.as_ref().and_then(|spec| spec.labels.as_ref());
    let engine_labels =
        description.and_then(|description| description.engine.as_ref()?.labels.as_ref());
    for (prefix, labels) in [(NODE_LABELS, node_labels), (ENGINE_LABELS, engine_labels)] {
        attributes.extend(
            labels
                .into_iter()
                .flatten()
                .map(|(name, value)| (format!("{prefix}{name}"), value.clone())),
        );
    }
    attributes
}

/// True if a node has a platform of an image. Nodes name their architecture as the kernel does, and
/// images as Go does.
fn has_platform(node: &NodeAttributes, platform: &models::Platform) -> bool {
    fn normalized(name: &str) -> &str {
        match name {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        }
    }
    [
        ("node.platform.os", &platform.os),
        ("node.platform.arch", &platform.architecture),
    ]
    .into_iter()
    .all(|(key, wanted)| match wanted.as_deref() {
        None | Some("") => true,
        Some(wanted) => node
            .get(key)
            .is_some_and(|actual| normalized(actual) == normalized(wanted)),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::engine::tests::{FakeEngine, reply};

    async fn read(service: Value, tasks: &[Value]) -> SwarmService {
        let node = |id: &str, role: &str, architecture: &str| {
            let description =
                json!({ "Platform": { "OS": "linux", "Architecture": architecture } });
            serde_json::from_value(
                json!({ "ID": id, "Spec": { "Role": role }, "Description": description }),
            )
            .unwrap()
        };
        let nodes = [
            node("a", "manager", "x86_64"),
            node("b", "worker", "x86_64"),
            node("c", "worker", "aarch64"),
        ];
        let fake = FakeEngine::with_replies(vec![
            reply(&json!([service]).to_string()),
            reply(&json!(tasks).to_string()),
        ]);
        list_services(&fake.engine, &nodes).await.unwrap().remove(0)
    }

    fn service(mode: &Value, template: &Value) -> Value {
        json!({ "ID": "s", "Spec": { "Name": "web", "Mode": mode, "TaskTemplate": template } })
    }

    fn replicated(template: &Value) -> Value {
        service(&json!({ "Replicated": { "Replicas": 2 } }), template)
    }

    fn task(seconds: &str, slot: u32, desired: &str, actual: &str) -> Value {
        let status = json!({ "State": actual, "Err": if matches!(actual, "pending" | "failed") { "why" } else { "" } });
        let created = format!("2026-01-01T00:00:{seconds}Z");
        json!({ "ServiceID": "s", "CreatedAt": created, "Slot": slot, "DesiredState": desired, "Status": status })
    }

    async fn states(tasks: &[Value]) -> Vec<TaskState> {
        read(replicated(&json!({})), tasks)
            .await
            .tasks
            .iter()
            .map(|task| task.state)
            .collect()
    }

    #[tokio::test]
    async fn task_state_follows_desired_and_actual_state() {
        for (desired, actual, expected) in [
            ("running", "running", Some(TaskState::Running)),
            ("complete", "running", Some(TaskState::Running)),
            ("running", "starting", Some(TaskState::Starting)),
            ("ready", "ready", Some(TaskState::Starting)),
            ("running", "pending", Some(TaskState::Unplaced)),
            ("shutdown", "running", Some(TaskState::Stopping)),
            ("shutdown", "failed", Some(TaskState::Failed)),
            ("shutdown", "shutdown", None),
            ("complete", "complete", None),
        ] {
            assert_eq!(
                states(&[task("00", 1, desired, actual)]).await.pop(),
                expected,
                "{desired} {actual}"
            );
        }
    }

    #[tokio::test]
    async fn two_failures_in_one_slot_are_a_loop() {
        let failed = |seconds, slot| task(seconds, slot, "shutdown", "failed");
        let next = task("01.52", 1, "running", "starting");
        assert_eq!(
            states(&[next.clone(), failed("01", 1), failed("01.5", 1)]).await[2],
            TaskState::Restarting
        );
        assert_eq!(
            states(&[next, failed("01", 2), failed("01.5", 1)]).await[2],
            TaskState::Starting
        );
    }

    #[tokio::test]
    async fn eligible_nodes_fit_constraints_and_platforms() {
        let placement = json!({ "Constraints": ["node.role==worker"], "Platforms": [{ "Architecture": "amd64" }] });
        let service = read(replicated(&json!({ "Placement": placement })), &[]).await;
        assert_eq!(service.eligible, Some([NodeId::from("b")].into()));
        assert_eq!(read(replicated(&json!({})), &[]).await.eligible, None);
    }

    #[tokio::test]
    async fn restart_limits_are_hazards_except_for_jobs() {
        let hazard = async |policy: Value| {
            read(replicated(&json!({ "RestartPolicy": policy })), &[])
                .await
                .hazard
        };
        assert_eq!(
            hazard(json!({ "Condition": "none" })).await,
            Some(DrainHazard::NoRestart)
        );
        assert_eq!(
            hazard(json!({ "MaxAttempts": 3 })).await,
            Some(DrainHazard::RestartLimit)
        );
        assert_eq!(
            hazard(json!({ "MaxAttempts": 3, "Window": 120_000_000_000_u64 })).await,
            None
        );
        let job = service(
            &json!({ "ReplicatedJob": {} }),
            &json!({ "RestartPolicy": { "Condition": "none" } }),
        );
        let job = read(job, &[]).await;
        assert_eq!((job.mode, job.hazard), (ServiceMode::Job, None));
    }
}
