//! The leader's answers to members that copy their data: their repository, and the stop of a
//! service. A member can stop only tasks that run on itself, which it could also kill.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kit_join::{NodeAnswer, NodeRequest};
use kit_model::{
    Address, Availability, BackupOrder, ClusterState, DataService, DrainHazard, Leadership, Level,
    MEMBER_LABEL, Node, NodeId, NodeState, STOP_LEASE, ServiceMode, ServiceStop, Spec, StopStep,
    SwarmOrder, SwarmService, SwarmView, TaskState, Workload,
};
use kit_planner::RESTORE_PAUSE;
use kit_swarm::{ManagerEngine, ServiceDefinition};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use super::JoinService;

/// Minimum interval between the lists of all tasks that members cause.
const MIN_INTERVAL: Duration = Duration::from_millis(200);

/// Interval at which the leader looks for abandoned stops.
const CHECK_EVERY: Duration = Duration::from_secs(10);

pub(super) struct DataRequests {
    manager: Arc<ManagerEngine>,
    /// The last observation, with its start. It is locked during the next one.
    seen: tokio::sync::Mutex<Option<(Instant, Arc<Seen>)>>,
    /// Start of the lease of each stopped service.
    leases: Mutex<BTreeMap<String, Instant>>,
}

struct Seen {
    state: ClusterState,
    spec: Arc<Spec>,
    swarm: SwarmView,
    definitions: BTreeMap<String, ServiceDefinition>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Refusal {
    #[error("the leader cannot use the Swarm: {0}")]
    Unavailable(String),
    #[error("the leader has not recorded this node as a member at this IP address")]
    NoMember,
    #[error("the committed revision has no `repository` in `backup`")]
    NoRepository,
    #[error("the Swarm has no such service with data")]
    NoService,
    #[error(
        "Kit cannot stop it while it is deployed, moved, or stopped or starting on another node"
    )]
    Changing,
    #[error(
        "Kit does not stop it, because it fits other nodes and could return there without its data"
    )]
    FitsElsewhere,
    #[error(
        "Kit does not stop it, because its tasks could return in other slots, with other volumes"
    )]
    DataPerSlot,
    #[error(
        "Kit does not stop it, because it would return in the version whose deployment has failed"
    )]
    PausedUpdate,
    #[error("Kit does not stop a running job")]
    Job,
    #[error("it was deployed, scaled or started during its stop")]
    Ended,
}

fn unavailable(error: impl ToString) -> Refusal {
    Refusal::Unavailable(error.to_string())
}

impl Seen {
    /// Returns [`SwarmOrder::layout`]. A stop of Kit leaves it as it is.
    fn layout(&self) -> String {
        let services = self
            .swarm
            .workload
            .services()
            .iter()
            .filter(|it| it.mode != ServiceMode::Job);
        let services = services.map(|service| {
            let with_data = self
                .definitions
                .get(&service.name)
                .filter(|_| !service.data.is_empty());
            let homes = BTreeSet::from_iter(service.used_nodes.iter().chain(service.task_nodes()));
            (
                &service.name,
                with_data.map(|it| (&it.data, &it.template["ContainerSpec"], homes)),
            )
        });
        let held_members =
            Vec::from_iter(self.spec.members.keys().filter(|it| self.state.is_held(it)));
        let layout =
            serde_json::json!([self.state.revision, held_members, Vec::from_iter(services)]);
        kit_graph::sha256_hex(layout.to_string().as_bytes())
    }
}

impl DataRequests {
    pub(super) fn new(manager: Arc<ManagerEngine>) -> Self {
        Self {
            manager,
            seen: Default::default(),
            leases: Mutex::default(),
        }
    }

    async fn order(
        &self,
        seen: &Seen,
        node: &Node,
        member: &Address,
    ) -> Result<BackupOrder, Refusal> {
        let Seen { state, spec, .. } = seen;
        let repository = self
            .manager
            .repository(spec, Some(member))
            .await
            .map_err(unavailable)?;
        let (repository, schedule) = repository
            .zip(spec.backup.as_ref())
            .ok_or(Refusal::NoRepository)?;
        let services = seen.swarm.workload.services().iter();
        let services =
            services.filter_map(|it| ordered(it, &seen.definitions.get(&it.name)?.data, node));
        // Backups during a restore or a destruction could displace good ones.
        let is_suspended = state.destroying || is_restoring(state);
        let of_swarm = match node.manager.is_some_and(|it| it.leader) && !is_suspended {
            true => self
                .manager
                .repository(spec, None)
                .await
                .map_err(unavailable)?,
            false => None,
        };
        Ok(BackupOrder {
            swarm: of_swarm.map(|repository| SwarmOrder {
                repository,
                layout: seen.layout(),
            }),
            revision: state.revision.clone(),
            repository,
            every: schedule.every,
            keep: spec.repository().and_then(|settings| settings.keep),
            is_held: state.is_held(member) || is_suspended,
            services: services.collect(),
        })
    }
}

impl JoinService {
    pub(super) async fn answer_about_data(
        &self,
        request: NodeRequest,
        sender: &NodeId,
        from: IpAddr,
    ) -> NodeAnswer {
        let (Some(data), Leadership::Leader) = (&self.data, self.context.detector.observe().await)
        else {
            return NodeAnswer::Refused;
        };
        let answer = async {
            let seen = self.observe_data(data).await?;
            let node = seen.swarm.node(sender).ok_or(Refusal::NoMember)?;
            // Only managers can write this label.
            let member = recorded_member(node).and_then(|it| seen.spec.members.get(&it));
            let member = member.filter(|it| [None, Some(from), node.ip].contains(&it.ip));
            let member = &member.ok_or(Refusal::NoMember)?.address;
            let NodeRequest::Stop { service, step } = request else {
                return Ok(NodeAnswer::Backups(Box::new(
                    data.order(&seen, node, member).await?,
                )));
            };
            seen.spec.repository().ok_or(Refusal::NoRepository)?;
            let mut services = seen.swarm.workload.services().iter();
            let service = services
                .find(|it| it.name == service && !it.data.is_empty())
                .ok_or(Refusal::NoService)?;
            let fits_elsewhere = seen.swarm.nodes.iter().any(|other| {
                other.id != node.id && service.fits(other) && !is_always_drained(other, &seen.spec)
            });
            let next = next_stop(service, node, fits_elsewhere, step)?;
            if next.as_ref().is_some_and(|stop| stop.node == node.id) {
                data.leases
                    .lock()
                    .insert(service.name.clone(), Instant::now());
            }
            if next != service.stop {
                data.manager
                    .engine()
                    .set_stop(service, next.as_ref())
                    .await
                    .map_err(unavailable)?;
            }
            if next.is_some() != service.stop.is_some() {
                let what = match next {
                    Some(_) => format!("stopping service {} for a copy of its data", service.name),
                    None => format!("starting service {} again", service.name),
                };
                self.emit(Level::Info, "backup", Some(member), what);
            }
            Ok(NodeAnswer::Done)
        };
        answer
            .await
            .unwrap_or_else(|refusal: Refusal| NodeAnswer::Failed {
                why: refusal.to_string(),
                is_temporary: matches!(
                    refusal,
                    Refusal::Unavailable(_) | Refusal::NoMember | Refusal::Changing
                ),
            })
    }

    /// Returns an observation that starts after this call. Concurrent calls share one.
    async fn observe_data(&self, data: &DataRequests) -> Result<Arc<Seen>, Refusal> {
        let asked_at = Instant::now();
        let mut last = data.seen.lock().await;
        match &*last {
            Some((at, seen)) if *at > asked_at => return Ok(Arc::clone(seen)),
            Some((at, _)) => sleep_until(*at + MIN_INTERVAL).await,
            None => {}
        }
        let begun = Instant::now();
        let swarm = self
            .context
            .swarm
            .nodes_with_tasks()
            .await
            .map_err(unavailable)?;
        if let Workload::Unreadable(why) = &swarm.workload {
            return Err(unavailable(why));
        }
        let state = self.existing_state().await.map_err(unavailable)?.value;
        let seen = Arc::new(Seen {
            spec: self.spec_of(&state.revision).await.map_err(unavailable)?,
            definitions: data
                .manager
                .engine()
                .data_services()
                .await
                .map_err(unavailable)?,
            state,
            swarm,
        });
        *last = Some((begun, Arc::clone(&seen)));
        Ok(seen)
    }

    /// Starts the services whose nodes no longer renew their stop. Runs until it is dropped.
    pub(super) async fn end_abandoned_stops(&self) {
        let Some(data) = &self.data else { return };
        loop {
            sleep(CHECK_EVERY).await;
            let labelled = match self.context.detector.observe().await {
                Leadership::Leader => data
                    .manager
                    .engine()
                    .stopped_services()
                    .await
                    .unwrap_or_default(),
                _ => Vec::new(),
            };
            data.leases.lock().retain(|name, _| labelled.contains(name));
            if labelled.is_empty() {
                continue;
            }
            let Ok(seen) = self.observe_data(data).await else {
                continue;
            };
            let services = seen.swarm.workload.services().iter();
            for service in services.filter(|it| labelled.contains(&it.name)) {
                let Some(stop) = &service.stop else {
                    // A person has ended the stop. Its label would undo their next `scale` to zero.
                    if service.tasks.iter().all(|task| task.node.is_some()) {
                        let _ = data.manager.engine().set_stop(service, None).await;
                    }
                    continue;
                };
                // Only the label says that a dead node had the data, which a hold must know.
                let is_down = seen
                    .swarm
                    .node(&stop.node)
                    .is_some_and(|node| node.state == NodeState::Down);
                if stop.is_locked || is_down || is_restoring(&seen.state) {
                    data.leases.lock().remove(&service.name);
                    continue;
                }
                let since = *data
                    .leases
                    .lock()
                    .entry(service.name.clone())
                    .or_insert_with(Instant::now);
                if since.elapsed() >= STOP_LEASE
                    && data.manager.engine().set_stop(service, None).await.is_ok()
                {
                    let what = format!(
                        "starting service {} again: its node has abandoned the copy of its data",
                        service.name
                    );
                    self.emit(Level::Warn, "backup", None, what);
                }
            }
        }
    }
}

fn is_restoring(state: &ClusterState) -> bool {
    state.paused.as_deref() == Some(RESTORE_PAUSE)
}

fn recorded_member(node: &Node) -> Option<Address> {
    node.labels.get(MEMBER_LABEL).map(Address::new)
}

/// True if the file keeps a node drained. Any other drain may end during a stop.
fn is_always_drained(node: &Node, spec: &Spec) -> bool {
    let wanted =
        recorded_member(node).and_then(|it| Some(spec.group_of(&it)?.availability_of(&it)));
    node.availability == Availability::Drain && wanted == Some(Availability::Drain)
}

/// Returns what `node` may know of a service whose data it must copy.
fn ordered(service: &SwarmService, data: &DataService, node: &Node) -> Option<DataService> {
    let is_stopped = service
        .stop
        .as_ref()
        .is_some_and(|stop| stop.node == node.id || stop.replicas.is_some());
    if service.data.is_empty() || service.skips_backup || is_stopped {
        return None;
    }
    let mut tasks = service.tasks.iter();
    if tasks.any(|task| task.state == TaskState::Running && task.node.as_ref() == Some(&node.id)) {
        return Some(data.clone());
    }
    let is_idle = matches!(service.mode, ServiceMode::Replicated(0) | ServiceMode::Job);
    // Its commands may have passwords, and it may never have run on this node.
    (is_idle && service.fits(node)).then(|| DataService {
        name: data.name.clone(),
        mounts: data.mounts.clone(),
        is_idle,
        ..DataService::default()
    })
}

/// Returns the stop that a service has after a step of `node`.
fn next_stop(
    service: &SwarmService,
    node: &Node,
    fits_elsewhere: bool,
    step: StopStep,
) -> Result<Option<ServiceStop>, Refusal> {
    let unchanged = Ok(service.stop.clone());
    // The member may have joined as a new node since it stopped the service.
    let is_only_home = !fits_elsewhere && service.fits(node);
    let is_own =
        |stop: &ServiceStop| stop.node == node.id || (stop.replicas.is_some() && is_only_home);
    if let Some(mut stop) = service.stop.clone().filter(is_own) {
        stop.node = node.id.clone();
        stop.is_locked |= step == StopStep::Lock;
        return match step {
            StopStep::Ask => unchanged,
            StopStep::Finish => Ok(None),
            StopStep::Cancel if !stop.is_locked => Ok(None),
            _ => Ok(Some(stop)),
        };
    }
    let is_idle = service.stop.is_none()
        && matches!(service.mode, ServiceMode::Replicated(0) | ServiceMode::Job);
    let stays_away = !service.has_task_on(&node.id)
        && (is_idle || node.availability == Availability::Drain || !service.fits(node));
    let is_changing = service.is_updating
        || service.pin.is_some()
        || service.leaving.is_some()
        || service.stop.is_some();
    let has_task = |state| service.tasks.iter().any(|task| task.state == state);
    // All members of a global service are due together.
    let starts_elsewhere = service
        .tasks
        .iter()
        .any(|task| task.state == TaskState::Starting && task.node.as_ref() != Some(&node.id));
    let is_per_slot = service
        .data
        .iter()
        .any(|data| data.to_string().contains(".Task.Slot"));
    let replicas = match (step, service.mode) {
        (StopStep::Cancel | StopStep::Finish, _) => return unchanged,
        _ if stays_away => return unchanged,
        (StopStep::Renew | StopStep::Lock, _) => return Err(Refusal::Ended),
        (_, ServiceMode::Job) => return Err(Refusal::Job),
        _ if is_changing => return Err(Refusal::Changing),
        _ if service.hazard == Some(DrainHazard::PausedUpdate) && has_task(TaskState::Running) => {
            return Err(Refusal::PausedUpdate);
        }
        (_, ServiceMode::Global) if starts_elsewhere => return Err(Refusal::Changing),
        (_, ServiceMode::Global) => None,
        _ if !is_only_home => return Err(Refusal::FitsElsewhere),
        _ if is_per_slot => return Err(Refusal::DataPerSlot),
        (_, ServiceMode::Replicated(replicas)) => Some(replicas),
    };
    Ok((step == StopStep::Begin).then(|| ServiceStop {
        node: node.id.clone(),
        replicas,
        is_locked: false,
    }))
}

#[cfg(test)]
mod tests {
    use kit_model::{LocalData, Task};

    use super::*;

    fn node(id: &str) -> Node {
        let node = serde_json::json!({
            "id": id, "role": "worker", "availability": "active", "state": "ready",
            "running_tasks": 0, "labels": {}, "version": 1,
        });
        serde_json::from_value(node).unwrap()
    }

    /// Returns a service that runs on the node `home`, and fits no other.
    fn database() -> SwarmService {
        SwarmService {
            data: vec![LocalData::Volume("db".to_owned())],
            eligible: Some(["home".into()].into()),
            tasks: vec![Task {
                node: Some("home".into()),
                state: TaskState::Running,
                error: None,
                reserved: Default::default(),
            }],
            ..SwarmService::new("db", ServiceMode::Replicated(1))
        }
    }

    fn after(steps: &[StopStep]) -> SwarmService {
        let mut service = database();
        for step in steps {
            service.stop = next_stop(&service, &node("home"), false, *step).unwrap();
        }
        service
    }

    #[test]
    fn locked_stop_ends_only_when_its_restore_finishes() {
        use StopStep::{Ask, Begin, Cancel, Finish, Lock};
        assert_eq!(after(&[Ask]).stop, None);
        assert_eq!(after(&[Begin, Begin, Cancel]).stop, None);
        assert!(after(&[Begin, Lock, Begin, Cancel]).stop.is_some());
        assert_eq!(after(&[Begin, Lock, Finish]).stop, None);
    }

    #[test]
    fn other_node_neither_stops_nor_starts_nor_sees_a_service() {
        let (other, stopped) = (node("other"), after(&[StopStep::Begin]));
        assert_eq!(
            next_stop(&database(), &other, true, StopStep::Begin),
            Ok(None)
        );
        assert_eq!(
            next_stop(&stopped, &other, true, StopStep::Finish),
            Ok(stopped.stop)
        );
        assert_eq!(ordered(&database(), &DataService::default(), &other), None);
    }

    #[test]
    fn service_that_could_return_elsewhere_is_not_stopped() {
        let next = next_stop(&database(), &node("home"), true, StopStep::Begin);
        assert_eq!(next, Err(Refusal::FitsElsewhere));
    }

    #[test]
    fn service_whose_deployment_has_failed_keeps_its_old_task() {
        let service = SwarmService {
            hazard: Some(DrainHazard::PausedUpdate),
            ..database()
        };
        assert_eq!(
            next_stop(&service, &node("home"), false, StopStep::Begin),
            Err(Refusal::PausedUpdate)
        );
    }

    #[test]
    fn global_service_stops_only_after_its_other_task_is_back() {
        let mut service = SwarmService {
            mode: ServiceMode::Global,
            ..database()
        };
        service.tasks.push(Task {
            node: Some("other".into()),
            state: TaskState::Starting,
            ..service.tasks[0].clone()
        });
        assert_eq!(
            next_stop(&service, &node("home"), true, StopStep::Begin),
            Err(Refusal::Changing)
        );
    }

    #[test]
    fn renewal_fails_after_a_deployment() {
        let next = next_stop(&database(), &node("home"), false, StopStep::Renew);
        assert_eq!(next, Err(Refusal::Ended));
    }

    #[test]
    fn half_restored_data_is_not_copied() {
        let copies = |service| ordered(&service, &DataService::default(), &node("home")).is_some();
        assert!(copies(database()));
        assert!(!copies(after(&[StopStep::Begin, StopStep::Lock])));
    }
}
