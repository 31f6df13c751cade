//! Services of the Swarm, with their state from the list of tasks.
//!
//! Docker's `ServiceStatus` is of no use here: it counts tasks that are stopping, and those on dead
//! nodes.

use std::collections::{BTreeMap, BTreeSet};

use bollard::models::{self, ServiceUpdateStatusStateEnum, TaskSpecRestartPolicyConditionEnum};
use bollard::query_parameters::{ListServicesOptions, ListTasksOptions};
use itertools::Itertools as _;
use jiff::{SignedDuration, Timestamp};
use kit_model::{
    BACKUP_LABEL, BUDGET_LABEL, Constraint, DATA_LABEL, DrainHazard, ENGINE_LABELS, LocalData,
    Mount, MountKind, NodeAttributes, NodeId, ORDER_LABEL, PublishedPort, Resources,
    SCALE_DOWN_LABEL, ServiceMode, SwarmService, Task, TaskState,
};

use crate::engine::{CALL_TIMEOUT, Engine, EngineError};
use crate::service_change::{PIN_LABEL, PinRecord, RESTORE_LABEL, excluded_nodes, exclusion};
use crate::service_stop::{STOP_LABEL, parse_stop, stop_constraint};

/// Maximum length of a task's error. A node chooses the text.
const MAX_ERROR_CHARS: usize = 200;

/// Error of a task that [`lacks_address`].
const NO_ADDRESS: &str = "Docker gives its task no address, so one of its networks may be full";

/// Time after a change of a service in which Docker creates its first tasks.
const FIRST_TASKS_WITHIN: SignedDuration = SignedDuration::from_secs(10);

/// Number of restarts that the history of a slot shows, with Docker's default of five tasks.
const RESTARTS_IN_HISTORY: i64 = 4;

/// Returns all services in order of name. `nodes` are all nodes of the Swarm.
pub(crate) async fn list_services(
    engine: &Engine,
    nodes: &[models::Node],
) -> Result<Vec<SwarmService>, EngineError> {
    let all_services = None::<ListServicesOptions>;
    let mut services = engine
        .send_request(CALL_TIMEOUT, async |docker| {
            docker.list_services(all_services).await
        })
        .await?;
    services.retain(|service| !crate::store::guard::is_guard(service));
    if services.is_empty() {
        return Ok(Vec::new());
    }
    let all_tasks = None::<ListTasksOptions>;
    let mut tasks = engine
        .send_request(CALL_TIMEOUT, async |docker| {
            docker.list_tasks(all_tasks).await
        })
        .await?;
    tasks.sort_by_cached_key(|task| time_of(&task.created_at));
    let mut tasks_by_service = tasks
        .into_iter()
        .into_group_map_by(|task| task.service_id.clone().unwrap_or_default());
    let scheduled_at = last_scheduling(nodes);
    let has_job_defect = nodes.is_empty() || nodes.iter().any(may_repeat_jobs);
    let nodes: Vec<NodeAttributes> = nodes.iter().cloned().map(attributes_of).collect();
    let convert = |service: models::Service| {
        let tasks = service
            .id
            .as_ref()
            .and_then(|id| tasks_by_service.remove(id))
            .unwrap_or_default();
        let mut service = service_of(service, tasks, &nodes, scheduled_at);
        service
            .hazard
            .take_if(|hazard| *hazard == DrainHazard::FinishedJob && !has_job_defect);
        service
    };
    let mut services: Vec<SwarmService> = services.into_iter().map(convert).collect();
    services.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(services)
}

/// Returns the version of a node's engine, if it is a release.
pub(crate) fn engine_version_of(node: &models::Node) -> Option<kit_model::EngineVersion> {
    let engine = node.description.as_ref()?.engine.as_ref()?;
    kit_model::EngineVersion::parse(engine.engine_version.as_ref()?)
}

fn may_repeat_jobs(node: &models::Node) -> bool {
    engine_version_of(node).is_none_or(|version| kit_model::FINISHED_JOBS.affects(version))
}

pub(crate) fn time_of(text: &Option<String>) -> Option<Timestamp> {
    text.as_ref()?.parse().ok()
}

/// Returns a time since which the scheduler has tried all tasks in its queue. It does that after
/// each change of a node, and writes the time into their status.
fn last_scheduling(nodes: &[models::Node]) -> Option<Timestamp> {
    /// The scheduler collects changes for up to a second, and that of a new leader starts late.
    const DELAY: SignedDuration = SignedDuration::from_secs(15);
    let changed_at = nodes
        .iter()
        .filter_map(|node| time_of(&node.updated_at))
        .max();
    changed_at.filter(|at| Timestamp::now().duration_since(*at) >= DELAY)
}

fn service_of(
    service: models::Service,
    tasks: Vec<models::Task>,
    nodes: &[NodeAttributes],
    scheduled_at: Option<Timestamp>,
) -> SwarmService {
    let spec = service.spec.unwrap_or_default();
    let template = spec.task_template.unwrap_or_default();
    let reserved = reservations_of(&template);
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
    let mut own = placement.constraints.unwrap_or_default();
    let stop = labels.get(STOP_LABEL).and_then(|label| parse_stop(label));
    // A person may have ended the stop, and left its label.
    let stop = stop.and_then(|stop| {
        stop.only(|node| match stop.replicas {
            Some(_) => mode == ServiceMode::Replicated(0),
            None => own.contains(&stop_constraint(node)),
        })
    });
    own.retain(|text| {
        !leaving
            .iter()
            .flatten()
            .any(|node| *text == exclusion(node))
    });
    // `docker service update --constraint-rm` leaves the label of a pin without an effect.
    let pin = labels.get(PIN_LABEL).and_then(|label| {
        let record: PinRecord = serde_json::from_str(label).ok()?;
        own.remove(own.iter().rposition(|text| *text == record.constraint)?);
        Some(record)
    });
    let constraints: Vec<Constraint<'_>> = own
        .iter()
        .filter_map(|text| Constraint::parse(text))
        .filter(|constraint| constraint.node_label().is_none())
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
    let container = template.container_spec.unwrap_or_default();
    let mut container_labels = container.labels.unwrap_or_default();
    let [data_label, backup_label] = [DATA_LABEL, BACKUP_LABEL].map(|name| {
        labels
            .remove(name)
            .or_else(|| container_labels.remove(name))
    });
    let mounts = Vec::from_iter(container.mounts.into_iter().flatten().map(mount_of));
    let started = tasks.iter().filter(|task| has_started(task));
    let used_nodes: BTreeSet<NodeId> = started
        .filter_map(|task| task.node_id.clone().map(NodeId::new))
        // Docker deletes the tasks of a service with zero replicas.
        .chain(
            stop.iter()
                .flat_map(kit_model::ServiceStop::nodes)
                .map(|(node, _)| node.clone()),
        )
        .collect();
    let own_max = pin
        .as_ref()
        .map_or(placement.max_replicas, |record| record.own_max);
    // Two tasks cannot publish the same port of their node.
    let mut ports = spec
        .endpoint_spec
        .and_then(|endpoint| endpoint.ports)
        .into_iter()
        .flatten();
    let has_host_port = ports.any(|port| {
        port.publish_mode == Some(models::EndpointPortConfigPublishModeEnum::HOST)
            && port.published_port > Some(0)
    });
    let endpoint = service.endpoint.unwrap_or_default();
    let restart = template.restart_policy.unwrap_or_default();
    let hazard = if mode == ServiceMode::Job {
        let reserved = template
            .resources
            .and_then(|resources| resources.reservations);
        let is_checked = constraints.len() < own.len()
            || reserved.is_some_and(|reserved| reserved != Default::default());
        let is_complete = |task| state_of(task) == Some(models::TaskState::COMPLETE);
        (is_checked && tasks.iter().any(is_complete)).then_some(DrainHazard::FinishedJob)
    } else {
        hazard_of(update, &restart).or_else(|| {
            has_used_attempts(&restart, &tasks, &service.updated_at)
                .then_some(DrainHazard::AttemptsUsed)
        })
    };
    SwarmService {
        name: spec.name.or(service.id).unwrap_or_default(),
        version: service
            .version
            .and_then(|version| version.index)
            .unwrap_or(0),
        mode,
        image: container.image.unwrap_or_default(),
        budget_label: labels.remove(BUDGET_LABEL),
        order_label: labels.remove(ORDER_LABEL),
        scale_down_label: labels.remove(SCALE_DOWN_LABEL),
        leaving: leaving.map(|nodes| nodes.into_iter().collect()),
        is_updating: matches!(
            update,
            Some(
                ServiceUpdateStatusStateEnum::UPDATING
                    | ServiceUpdateStatusStateEnum::ROLLBACK_STARTED
            )
        ),
        eligible: (eligible.len() < nodes.len()).then(|| ids.collect()),
        constraints: own,
        data: LocalData::from_mounts(&mounts, data_label.as_deref()),
        reported_data: Default::default(),
        data_label,
        skips_backup: backup_label.as_deref() == Some("none"),
        stop,
        // Docker forgets the tasks of a removed node.
        was_placed: !used_nodes.is_empty()
            || tasks.iter().any(|task| is_later(task, &service.updated_at)),
        has_stale_task: tasks.iter().any(|task| {
            // An election changes the time of a service too, so that alone proves nothing.
            let tried_at = task.status.as_ref().and_then(|it| time_of(&it.timestamp));
            is_pending(task)
                && time_of(&task.created_at) < time_of(&service.updated_at)
                && tried_at < scheduled_at
        }),
        used_nodes,
        max_per_node: if has_host_port {
            Some(1)
        } else {
            own_max
                .and_then(|max| max.try_into().ok())
                .filter(|max| *max > 0)
        },
        reserved,
        pin: pin.map(|record| record.pin),
        // In the network `host`, Docker lists one without an address.
        has_virtual_ip: endpoint
            .virtual_ips
            .iter()
            .flatten()
            .any(|ip| ip.addr.is_some()),
        ports: endpoint
            .ports
            .into_iter()
            .flatten()
            .filter_map(port_of)
            .collect(),
        hazard,
        rejected: rejected_slots(&tasks),
        tasks: tasks_of(tasks),
    }
}

/// Converts the size of a node, or the reservations of a task.
pub(crate) fn resources_of(resources: &models::ResourceObject) -> Resources {
    let amount = |value: Option<i64>| value.and_then(|value| value.try_into().ok()).unwrap_or(0);
    Resources {
        memory: amount(resources.memory_bytes),
        nano_cpus: amount(resources.nano_cpus),
    }
}

fn reservations_of(task: &models::TaskSpec) -> Resources {
    let resources = task.resources.as_ref();
    let reserved = resources.and_then(|resources| resources.reservations.as_ref());
    reserved.map(resources_of).unwrap_or_default()
}

/// Converts a port. `None` if each task gets another one.
fn port_of(port: models::EndpointPortConfig) -> Option<PublishedPort> {
    Some(PublishedPort {
        number: port.published_port?.try_into().ok().filter(|it| *it > 0)?,
        protocol: port.protocol?.to_string(),
        is_ingress: port.publish_mode != Some(models::EndpointPortConfigPublishModeEnum::HOST),
    })
}

pub(crate) fn mount_of(mount: models::Mount) -> Mount {
    let driver = mount
        .volume_options
        .and_then(|options| options.driver_config)
        .unwrap_or_default();
    Mount {
        kind: mount_kind(mount.typ),
        source: mount.source.unwrap_or_default(),
        is_read_only: mount.read_only == Some(true),
        driver: driver.name,
        options: driver.options.into_iter().flatten().collect(),
    }
}

/// Converts the type of a mount. In a service, the default is `bind`.
pub(crate) fn mount_kind(name: Option<impl ToString>) -> MountKind {
    match name.map(|name| name.to_string()).as_deref() {
        Some("volume") => MountKind::Volume,
        Some("bind" | "") | None => MountKind::Bind,
        Some(_) => MountKind::Other,
    }
}

fn state_of(task: &models::Task) -> Option<models::TaskState> {
    task.status.as_ref()?.state
}

/// True if a task waits for a node.
pub(crate) fn is_pending(task: &models::Task) -> bool {
    task.node_id.as_deref().is_none_or(str::is_empty)
        && matches!(
            task.desired_state,
            Some(models::TaskState::READY | models::TaskState::RUNNING)
        )
}

/// True if a task has had a container, which may have written data.
fn has_started(task: &models::Task) -> bool {
    let id = || {
        task.status
            .as_ref()?
            .container_status
            .as_ref()?
            .container_id
            .as_ref()
    };
    id().is_some_and(|id| !id.is_empty())
}

/// True if a task is too new to be the result of its service's last change.
fn is_later(task: &models::Task, changed_at: &Option<String>) -> bool {
    time_of(&task.created_at)
        .zip(time_of(changed_at))
        .is_some_and(|(created, changed)| created.duration_since(changed) > FIRST_TASKS_WITHIN)
}

/// True if a slot has used up `max_attempts` in the `window` before the last report of its task
/// (swarmkit, `shouldRestart`). `tasks` are in order of age.
fn has_used_attempts(
    restart: &models::TaskSpecRestartPolicy,
    tasks: &[models::Task],
    changed_at: &Option<String>,
) -> bool {
    let Some(max) = restart.max_attempts.filter(|max| *max > 0) else {
        return false;
    };
    let window = SignedDuration::from_nanos(restart.window.unwrap_or(0));
    let attempts = |slot: Vec<&models::Task>| {
        let reported = time_of(&slot.last()?.status.as_ref()?.timestamp)?;
        let is_attempt = |(index, task): &(usize, &&models::Task)| {
            // An update creates a task with another specification.
            let is_restart = match index.checked_sub(1) {
                Some(before) => slot[before].spec == task.spec,
                None => is_later(task, changed_at),
            };
            is_restart
                && task.spec == slot[slot.len() - 1].spec
                && time_of(&task.created_at)
                    .is_some_and(|created| reported.duration_since(created) < window)
        };
        i64::try_from(slot.iter().enumerate().filter(is_attempt).count()).ok()
    };
    let slots = tasks
        .iter()
        .filter(|task| task.slot > Some(0))
        .into_group_map_by(|task| task.slot);
    slots
        .into_values()
        .filter_map(attempts)
        .any(|used| used >= max.min(RESTARTS_IN_HISTORY))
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

/// Returns [`SwarmService::rejected`]. `tasks` are in order of age.
fn rejected_slots(tasks: &[models::Task]) -> u32 {
    let is_rejected = |task: &models::Task| state_of(task) == Some(models::TaskState::REJECTED);
    let decided = tasks
        .iter()
        .filter(|task| task.slot > Some(0) && (is_rejected(task) || has_started(task)));
    let is_loop = |slot: Vec<&models::Task>| {
        slot.iter()
            .rev()
            .take_while(|task| is_rejected(task))
            .count()
            >= Task::REJECTIONS_OF_A_LOOP
    };
    let slots = decided.into_group_map_by(|task| task.slot).into_values();
    slots.map(is_loop).map(u32::from).sum()
}

/// Describes a task that has stayed on its node in an early state `since` then. Docker has no timeout
/// and no error for that.
fn hang_of(state: models::TaskState, since: Timestamp) -> Option<String> {
    let minutes = match state {
        models::TaskState::ASSIGNED | models::TaskState::ACCEPTED => 2,
        // This includes the pull of its image.
        models::TaskState::PREPARING => 30,
        _ => return None,
    };
    (Timestamp::now().duration_since(since) > SignedDuration::from_mins(minutes))
        .then(|| format!("{} {state} for more than {minutes} minutes", Task::HANGS))
}

/// True if a task has been new for two minutes. Docker's allocator keeps it there without an error
/// while a network has no free address.
fn lacks_address(task: &models::Task) -> bool {
    let is_old = |at| Timestamp::now().duration_since(at) > SignedDuration::from_mins(2);
    state_of(task) == Some(models::TaskState::NEW) && time_of(&task.created_at).is_some_and(is_old)
}

/// Converts the tasks of one service, the oldest first.
fn tasks_of(tasks: Vec<models::Task>) -> Vec<Task> {
    use models::TaskState as Docker;
    // A task succeeds another one in its slot. Those of a global service have their node instead.
    let mut failures_in_a_row: BTreeMap<Result<i64, Option<String>>, usize> = BTreeMap::new();
    let mut converted = Vec::new();
    for task in tasks {
        let lacks_address = lacks_address(&task);
        let status = task.status.unwrap_or_default();
        let node = task.node_id.filter(|id| !id.is_empty());
        let error = status.err.filter(|error| !error.is_empty());
        let error = error.or_else(|| lacks_address.then(|| NO_ADDRESS.to_owned()));
        let slot = task
            .slot
            .filter(|slot| *slot > 0)
            .ok_or_else(|| node.clone());
        let is_global = slot.is_err() && node.is_some();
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
            // Not `Unplaced`, for which a group would grow.
            _ if lacks_address => Some(TaskState::Failed),
            _ if *failures >= Task::FAILURES_OF_A_LOOP => Some(TaskState::Restarting),
            _ => Some(TaskState::Starting),
        };
        // A container that exits with 0 is restarted like one that fails.
        let has_exited = state == Some(TaskState::Failed) || status.state == Some(Docker::COMPLETE);
        *failures = if has_exited { *failures + 1 } else { 0 };
        let hang = || hang_of(status.state?, time_of(&task.updated_at)?).filter(|_| is_wanted);
        let error = error.or_else(hang).map(|error| {
            error
                .chars()
                .filter(|it| !it.is_control())
                .take(MAX_ERROR_CHARS)
                .collect()
        });
        let task_in = |state, error| Task {
            node: node.clone().map(NodeId::new),
            state,
            error,
            reserved: task.spec.as_ref().map(reservations_of).unwrap_or_default(),
        };
        converted.extend(state.map(|state| task_in(state, error)));
        // Docker replaces a rejected task only at the end of its restart delay (26.1.5). A global
        // service has no number of replicas, so without the successor it would look complete.
        let is_due = matches!(task.desired_state, Some(Docker::READY | Docker::RUNNING));
        if is_global && is_due && has_exited {
            let state = match lacks_address || *failures >= Task::FAILURES_OF_A_LOOP {
                true => TaskState::Restarting,
                false => TaskState::Starting,
            };
            converted.push(task_in(state, None));
        }
    }
    converted
}

fn attributes_of(node: models::Node) -> NodeAttributes {
    let description = node.description.unwrap_or_default();
    let platform = description.platform.unwrap_or_default();
    let role = node.spec.and_then(|spec| spec.role);
    let fixed = [
        ("node.id", node.id),
        ("node.hostname", description.hostname),
        ("node.ip", node.status.and_then(|status| status.addr)),
        ("node.role", role.map(|role| role.to_string())),
        ("node.platform.os", platform.os),
        ("node.platform.arch", platform.architecture),
    ];
    let fixed = fixed
        .into_iter()
        .filter_map(|(key, value)| Some((key.to_owned(), value?)));
    let labels = description.engine.and_then(|engine| engine.labels);
    let labels = labels
        .into_iter()
        .flatten()
        .map(|(name, value)| (format!("{ENGINE_LABELS}{name}"), value));
    fixed.chain(labels).collect()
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

    #[tokio::test]
    async fn task_that_stays_accepted_gets_an_error() {
        for (state, age, hangs) in [
            ("accepted", 1, false),
            ("accepted", 3, true),
            ("preparing", 3, false),
            ("running", 99, false),
        ] {
            let at = (Timestamp::now() - SignedDuration::from_mins(age)).to_string();
            let task = json!({
                "ServiceID": "s", "NodeID": "b", "UpdatedAt": at,
                "DesiredState": "running", "Status": { "State": state },
            });
            let web = read(replicated(&json!({})), &[task]).await;
            assert_eq!(web.tasks[0].error.is_some(), hangs, "{state}");
        }
    }

    #[tokio::test]
    async fn task_that_stays_new_has_failed_for_lack_of_an_address() {
        for (age, state, error) in [
            (1, TaskState::Starting, None),
            (3, TaskState::Failed, Some(NO_ADDRESS)),
        ] {
            let at = (Timestamp::now() - SignedDuration::from_mins(age)).to_string();
            let task = json!({
                "ServiceID": "s", "CreatedAt": at,
                "DesiredState": "running", "Status": { "State": "new" },
            });
            let task = read(replicated(&json!({})), &[task]).await.tasks.remove(0);
            assert_eq!((task.state, task.error.as_deref()), (state, error));
        }
    }

    #[tokio::test]
    async fn virtual_ip_needs_an_address() {
        for (ip, expected) in [
            (json!({ "NetworkID": "host" }), false),
            (json!({ "Addr": "10.0.0.5/24" }), true),
        ] {
            let mut web = replicated(&json!({}));
            web["Endpoint"] = json!({ "VirtualIPs": [ip] });
            assert_eq!(read(web, &[]).await.has_virtual_ip, expected);
        }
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
    async fn global_service_wants_a_task_where_docker_has_yet_to_replace_one() {
        let on_node = |seconds, desired, actual| {
            let mut task = task(seconds, 0, desired, actual);
            task["NodeID"] = json!("b");
            task
        };
        let first = on_node("01", "shutdown", "rejected");
        for (tasks, expected) in [
            (
                vec![on_node("01", "running", "failed")],
                Some(TaskState::Starting),
            ),
            (
                vec![first.clone(), on_node("02", "ready", "rejected")],
                Some(TaskState::Restarting),
            ),
            // It has had no address since its creation.
            (
                vec![on_node("01", "running", "new")],
                Some(TaskState::Restarting),
            ),
            (
                vec![on_node("01", "running", "running")],
                Some(TaskState::Running),
            ),
            // Docker has given up, or the node no longer fits.
            (vec![first], None),
        ] {
            let agent = read(service(&json!({ "Global": {} }), &json!({})), &tasks).await;
            let wanted = agent.tasks.iter().filter(|task| task.is_wanted());
            assert_eq!(
                Vec::from_iter(wanted.map(|task| (task.node.clone(), task.state))),
                Vec::from_iter(expected.map(|state| (Some(NodeId::from("b")), state))),
                "{tasks:?}"
            );
        }
    }

    #[tokio::test]
    async fn eligible_nodes_fit_constraints_and_platforms() {
        let placement = json!({ "Constraints": ["node.role==worker"], "Platforms": [{ "Architecture": "amd64" }] });
        let service = read(replicated(&json!({ "Placement": placement })), &[]).await;
        assert_eq!(service.eligible, Some([NodeId::from("b")].into()));
        assert_eq!(read(replicated(&json!({})), &[]).await.eligible, None);
    }

    #[tokio::test]
    async fn task_keeps_its_own_reservations_during_an_update() {
        let reserving = |memory: u64| json!({ "Resources": { "Reservations": { "MemoryBytes": memory, "NanoCPUs": Resources::CPU } } });
        let mut former = task("00", 1, "running", "running");
        former["Spec"] = reserving(1 << 30);
        let service = read(replicated(&reserving(2 << 30)), &[former]).await;
        assert_eq!(service.reserved, Resources::new(1, 2 << 30));
        assert_eq!(service.tasks[0].reserved, Resources::new(1, 1 << 30));
    }

    #[tokio::test]
    async fn window_counts_back_from_the_start_of_the_task() {
        let hazard = async |attempts: u32| {
            let policy = json!({ "MaxAttempts": attempts, "Window": 10_000_000_000_u64 });
            let mut running = task("31", 1, "running", "running");
            running["Status"]["Timestamp"] = json!("2026-01-01T00:00:33Z");
            let failed = |seconds| task(seconds, 1, "shutdown", "failed");
            read(
                replicated(&json!({ "RestartPolicy": policy })),
                &[failed("00"), failed("05"), running],
            )
            .await
            .hazard
        };
        assert_eq!(hazard(1).await, Some(DrainHazard::AttemptsUsed));
        assert_eq!(hazard(2).await, None);
    }

    #[test]
    fn jobs_are_safe_from_docker_29_6() {
        let repeats = |version| {
            let node = json!({ "Description": { "Engine": { "EngineVersion": version } } });
            may_repeat_jobs(&serde_json::from_value(node).unwrap())
        };
        assert_eq!(
            ["29.5.3", "dev", "29.6.0"].map(repeats),
            [true, true, false]
        );
    }

    #[tokio::test]
    async fn finished_job_is_a_hazard_only_with_labels_or_reservations() {
        for (template, expected) in [
            (
                json!({ "Placement": { "Constraints": ["node.labels.db==true"] } }),
                true,
            ),
            (
                json!({ "Resources": { "Reservations": { "MemoryBytes": 1 } } }),
                true,
            ),
            (json!({ "Resources": { "Reservations": {} } }), false),
        ] {
            let job = service(&json!({ "ReplicatedJob": {} }), &template);
            let job = read(job, &[task("00", 1, "complete", "complete")]).await;
            assert_eq!(job.hazard.is_some(), expected, "{template}");
        }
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

    #[test]
    fn pending_task_is_stale_only_if_the_scheduler_has_ignored_a_change_of_a_node() {
        let is_stale = |tried_at: &str, node_changed_at: &str| {
            let (mut web, mut pending) =
                (replicated(&json!({})), task("00", 1, "running", "pending"));
            web["UpdatedAt"] = json!("2026-01-01T00:00:10Z");
            pending["Status"]["Timestamp"] = json!(tried_at);
            let all = json!([web, pending, { "UpdatedAt": node_changed_at }]);
            let (web, pending, node) = serde_json::from_value(all).unwrap();
            service_of(web, vec![pending], &[], last_scheduling(&[node])).has_stale_task
        };
        let (earlier, later) = ("2026-01-01T00:00:20Z", "2026-01-01T00:00:30Z");
        assert!(is_stale(earlier, later));
        assert!(!is_stale(later, earlier), "the scheduler still tries it");
        assert!(
            !is_stale(earlier, &Timestamp::now().to_string()),
            "its node has just returned"
        );
    }
}
