//! The leader's answers to members that copy their data: their repository, and the stop of a
//! service. A member can stop only tasks that run on itself, which it could also kill.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kit_join::{NodeAnswer, NodeRequest};
use kit_model::{
    Address, Availability, BackupOrder, Claim, ClusterState, DataService, DrainHazard, Generation,
    Leadership, Level, MEMBER_LABEL, Node, NodeId, NodeState, Overlap, STOP_LEASE, ServiceMode,
    ServiceStop, Spec, StopStep, SwarmOrder, SwarmService, SwarmView, TaskState, Workload,
};
use kit_planner::RESTORE_PAUSE;
use kit_swarm::{ManagerEngine, ServiceDefinition};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until};

use super::JoinService;
use super::stop_turns::StopTurns;

/// Minimum interval between the lists of all tasks that members cause.
const MIN_INTERVAL: Duration = Duration::from_millis(200);

/// Age of an observation that suffices for the order of a slot. Thousands may ask twice a minute.
const MAX_AGE_FOR_SLOTS: Duration = Duration::from_secs(5);

/// Interval at which the leader looks for abandoned stops.
const CHECK_EVERY: Duration = Duration::from_secs(10);

/// Time for which an answer waits for the start of a postponed task, and the number of such answers.
/// Each has a connection and reads its task, so the update of a global service must not add one for
/// each node.
const POSTPONE_FOR: Duration = Duration::from_secs(2);
const MAX_POSTPONED: usize = 8;

pub(super) struct DataRequests {
    pub(super) manager: Arc<ManagerEngine>,
    pub(super) logins: super::image_requests::LoginCache,
    /// The last observation, with its start. It is locked during the next one.
    seen: tokio::sync::Mutex<Option<(Instant, Arc<Seen>)>>,
    /// Start of the lease of each stop, by service and node.
    leases: Mutex<BTreeMap<(String, NodeId), Instant>>,
    turns: Mutex<StopTurns>,
    /// The slots that a listing has confirmed.
    slots: Mutex<BTreeMap<NodeId, Claim>>,
    postponed: Semaphore,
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
    #[error("the leader knows no member or slot of this node at this IP address")]
    NoMember,
    #[error("the committed revision has no `repository` in `backup`")]
    NoRepository,
    #[error("the Swarm has no such service with data")]
    NoService,
    #[error("Kit moves data from or to this member; repeat the restore after that")]
    Moving,
    #[error("no service that needs a backup fits this worker")]
    NoData,
    #[error(
        "Kit cannot stop it while one of its nodes changes, or while it is deployed, moved, or stopped or starting on another node"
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
        let layout = serde_json::json!([
            self.state.revision,
            self.state.data_moves.homes,
            held_members,
            Vec::from_iter(services)
        ]);
        kit_graph::sha256_hex(layout.to_string().as_bytes())
    }
}

impl DataRequests {
    pub(super) fn new(manager: Arc<ManagerEngine>) -> Self {
        Self {
            manager,
            seen: Default::default(),
            logins: Default::default(),
            leases: Mutex::default(),
            turns: Mutex::default(),
            slots: Mutex::default(),
            postponed: Semaphore::new(MAX_POSTPONED),
        }
    }

    /// True if the lease of a stop has expired. It runs only while the stop could end.
    fn is_abandoned(
        &self,
        seen: &Seen,
        service: &SwarmService,
        node: &NodeId,
        is_locked: bool,
    ) -> bool {
        let (mut leases, key) = (self.leases.lock(), (service.name.clone(), node.clone()));
        // Only the label says that a dead node had the data, which a hold must know.
        let is_down = seen
            .swarm
            .node(node)
            .is_some_and(|node| node.state == NodeState::Down);

        if is_locked || is_down || is_restoring(&seen.state) {
            leases.remove(&key);
            return false;
        }
        leases.entry(key).or_insert_with(Instant::now).elapsed() >= STOP_LEASE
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
    /// Tells `sender` whether its `task` may run next to an earlier one. Any manager answers.
    pub(super) async fn overlap(&self, sender: &NodeId, task: &str) -> Option<Overlap> {
        let data = self.data.as_ref()?;
        let place = data.postponed.try_acquire();
        let patience = place.as_ref().map_or(Duration::ZERO, |_| POSTPONE_FOR);
        let engine = data.manager.engine();
        engine.overlap(sender, task, patience).await.ok()?
    }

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
            let is_routine =
                matches!(request, NodeRequest::Backups) && data.slots.lock().contains_key(sender);
            let seen = self
                .observe_data(
                    data,
                    if is_routine {
                        MAX_AGE_FOR_SLOTS
                    } else {
                        Duration::ZERO
                    },
                )
                .await?;
            let node = seen.swarm.node(sender).ok_or(Refusal::NoMember)?;
            let (member, generation) = &self.identify(data, &seen, node, from).await?;
            let NodeRequest::Stop { service, step } = request else {
                let mut order = data.order(&seen, node, member).await?;
                // A repository has one writer, and a slot has two machines during its update.
                order.is_held |= seen
                    .state
                    .intent(member)
                    .is_some_and(|intent| Some(intent.generation) == *generation);
                return Ok(NodeAnswer::Backups(Box::new(order)));
            };
            seen.spec.repository().ok_or(Refusal::NoRepository)?;
            let mut services = seen.swarm.workload.services().iter();
            let service = services
                .find(|it| it.name == service && !it.data.is_empty())
                .ok_or(Refusal::NoService)?;
            let fits_elsewhere = seen.swarm.nodes.iter().any(|other| {
                other.id != node.id && service.fits(other) && !is_always_drained(other, &seen.spec)
            });
            let transfer = &seen.state.data_moves.transfer;
            if step == StopStep::Lock
                && transfer
                    .iter()
                    .any(|it| it.stops_services() && it.involves(member))
            {
                return Err(Refusal::Moving);
            }
            let must_wait =
                data.turns
                    .lock()
                    .must_wait(service, sender, &seen.swarm, Instant::now())
                    || has_operation(service, &seen.swarm, |member| {
                        seen.state.intent(member).is_some()
                            || seen
                                .state
                                .data_moves
                                .transfer
                                .iter()
                                .any(|it| it.stops_services() && it.involves(member))
                    });
            let next = next_stop(
                service,
                node,
                Others {
                    fits_elsewhere,
                    must_wait,
                },
                step,
            )?;
            let is_stopped = next
                .iter()
                .flat_map(ServiceStop::nodes)
                .any(|(node, _)| node == sender);
            if is_stopped {
                data.turns.lock().end_wait(service, sender);
                data.leases
                    .lock()
                    .insert((service.name.clone(), sender.clone()), Instant::now());
            }
            if next != service.stop {
                data.manager
                    .engine()
                    .set_stop(service, next.as_ref())
                    .await
                    .map_err(unavailable)?;
            }
            if is_stopped != service.is_stopped_on(sender) {
                let what = match is_stopped {
                    true => format!("stopping service {} for a copy of its data", service.name),
                    false => format!("starting service {} again", service.name),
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

    /// Returns the member of a node, or its slot with the generation of its machine.
    async fn identify(
        &self,
        data: &DataRequests,
        seen: &Seen,
        node: &Node,
        from: IpAddr,
    ) -> Result<(Address, Option<Generation>), Refusal> {
        // Only managers can write this label.
        if let Some(member) = recorded_member(node).and_then(|it| seen.spec.members.get(&it)) {
            let is_own = [None, Some(from), node.ip].contains(&member.ip);
            return is_own
                .then(|| (member.address.clone(), None))
                .ok_or(Refusal::NoMember);
        }
        // Most slots need no login to the storage.
        let mut services = seen.swarm.workload.services().iter();
        if !services.any(|it| {
            !it.data.is_empty() && !it.skips_backup && (it.fits(node) || it.is_stopped_on(&node.id))
        }) {
            return Err(
                match node
                    .claim
                    .iter()
                    .any(|claim| claim.address.slot().is_some())
                {
                    true => Refusal::NoData,
                    false => Refusal::NoMember,
                },
            );
        }
        let known = data.slots.lock().get(&node.id).cloned();
        let slot = match known {
            Some(slot) => slot,
            None => {
                let state = self.existing_state().await.map_err(unavailable)?;
                let (inventory, _) = self
                    .observe(&state.value, Some(state.version))
                    .await
                    .map_err(unavailable)?;
                let machines = inventory
                    .live_machines()
                    .map(|it| (it.ip, &it.ownership.address, it.ownership.generation));
                let slot = slot_of(node, from, machines).ok_or(Refusal::NoMember)?;
                let mut slots = data.slots.lock();
                slots.retain(|node, _| seen.swarm.node(node).is_some());
                slots.insert(node.id.clone(), slot.clone());
                slot
            }
        };
        Ok((slot.address, Some(slot.generation)))
    }

    /// Returns an observation that starts at most `max_age` before this call. Concurrent
    /// calls share one.
    async fn observe_data(
        &self,
        data: &DataRequests,
        max_age: Duration,
    ) -> Result<Arc<Seen>, Refusal> {
        let asked_at = Instant::now();
        let mut last = data.seen.lock().await;
        match &*last {
            Some((at, seen)) if *at + max_age > asked_at => return Ok(Arc::clone(seen)),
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
            data.leases
                .lock()
                .retain(|(name, _), _| labelled.contains(name));
            if labelled.is_empty() {
                continue;
            }
            let Ok(seen) = self.observe_data(data, Duration::ZERO).await else {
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
                let abandoned = Vec::from_iter(
                    stop.nodes()
                        .filter(|(node, is_locked)| {
                            data.is_abandoned(&seen, service, node, *is_locked)
                        })
                        .map(|(node, _)| node),
                );
                let rest = stop.only(|node| !abandoned.contains(&node));
                if !abandoned.is_empty()
                    && data
                        .manager
                        .engine()
                        .set_stop(service, rest.as_ref())
                        .await
                        .is_ok()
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

/// Returns the slot that the provider lists at the source address of a request. A node chooses its
/// claim, which can therefore only show that the listing is outdated.
fn slot_of<'a>(
    node: &Node,
    from: IpAddr,
    machines: impl IntoIterator<Item = (Option<IpAddr>, &'a Address, Generation)>,
) -> Option<Claim> {
    let (_, address, generation) = machines.into_iter().find(|(ip, ..)| *ip == Some(from))?;
    let listed = Claim {
        address: address.clone(),
        generation,
    };
    let agrees = node.claim.as_ref() == Some(&listed) || node.is_recorded_as(address);
    (address.slot().is_some() && node.ip == Some(from) && agrees).then_some(listed)
}

/// True if Kit changes a working node that `service` uses. The gate has admitted that with the task
/// running, and its rule `stops_are_over` covers the opposite order.
fn has_operation(
    service: &SwarmService,
    swarm: &SwarmView,
    is_changing: impl Fn(&Address) -> bool,
) -> bool {
    let nodes = swarm
        .nodes
        .iter()
        .filter(|node| node.is_ready() && service.fits(node));
    let mut members = nodes.filter_map(|node| {
        recorded_member(node).or_else(|| Some(node.claim.as_ref()?.address.clone()))
    });
    members.any(|member| is_changing(&member))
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
        .is_some_and(|stop| service.is_stopped_on(&node.id) || stop.replicas.is_some());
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

/// State of the cluster that decides about the stop of a service on one node.
#[derive(Clone, Copy)]
struct Others {
    fits_elsewhere: bool,
    /// True if a new stop has to wait for its turn.
    must_wait: bool,
}

/// Returns the stop that a service has after a step of `node`.
fn next_stop(
    service: &SwarmService,
    node: &Node,
    others: Others,
    step: StopStep,
) -> Result<Option<ServiceStop>, Refusal> {
    let unchanged = Ok(service.stop.clone());
    // The member may have joined as a new node since it stopped the service.
    let is_only_home = !others.fits_elsewhere && service.fits(node);
    let replicas = service.stop.as_ref().and_then(|stop| stop.replicas);
    let owner = |stopped: &NodeId| match replicas {
        Some(_) if is_only_home => node.id.clone(),
        _ => stopped.clone(),
    };
    let mut nodes = BTreeMap::from_iter(
        service
            .stopped_nodes()
            .map(|(node, is_locked)| (owner(node), is_locked)),
    );
    if let Some(is_locked) = nodes.remove(&node.id) {
        match step {
            StopStep::Ask => return unchanged,
            StopStep::Finish => {}
            StopStep::Cancel if !is_locked => {}
            _ => _ = nodes.insert(node.id.clone(), is_locked || step == StopStep::Lock),
        }
        return Ok(ServiceStop::of(nodes, replicas));
    }
    let is_idle = service.stop.is_none()
        && matches!(service.mode, ServiceMode::Replicated(0) | ServiceMode::Job);
    let stays_away = !service.has_task_on(&node.id)
        && (is_idle || node.availability == Availability::Drain || !service.fits(node));
    let is_changing = service.is_updating
        || service.pin.is_some()
        || service.leaving.is_some()
        || replicas.is_some()
        || others.must_wait;
    let has_task = |state| service.tasks.iter().any(|task| task.state == state);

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

        (_, ServiceMode::Global) => None,
        _ if !is_only_home => return Err(Refusal::FitsElsewhere),
        _ if is_per_slot => return Err(Refusal::DataPerSlot),
        (_, ServiceMode::Replicated(replicas)) => Some(replicas),
    };
    nodes.extend((step == StopStep::Begin).then(|| (node.id.clone(), false)));
    Ok(ServiceStop::of(nodes, replicas))
}

#[cfg(test)]
mod tests {
    use kit_model::{LocalData, Task};

    use super::*;

    const ALONE: Others = Others {
        fits_elsewhere: false,
        must_wait: false,
    };
    const SHARED: Others = Others {
        fits_elsewhere: true,
        ..ALONE
    };

    fn swarm() -> SwarmView {
        SwarmView {
            nodes: vec![node("home"), node("other")],
            ..SwarmView::default()
        }
    }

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
            service.stop = next_stop(&service, &node("home"), ALONE, *step).unwrap();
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
            next_stop(&database(), &other, SHARED, StopStep::Begin),
            Ok(None)
        );
        assert_eq!(
            next_stop(&stopped, &other, SHARED, StopStep::Finish),
            Ok(stopped.stop)
        );
        assert_eq!(ordered(&database(), &DataService::default(), &other), None);
    }

    #[test]
    fn service_that_could_return_elsewhere_is_not_stopped() {
        let next = next_stop(&database(), &node("home"), SHARED, StopStep::Begin);
        assert_eq!(next, Err(Refusal::FitsElsewhere));
    }

    #[test]
    fn service_whose_deployment_has_failed_keeps_its_old_task() {
        let service = SwarmService {
            hazard: Some(DrainHazard::PausedUpdate),
            ..database()
        };
        assert_eq!(
            next_stop(&service, &node("home"), ALONE, StopStep::Begin),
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
        let must_wait =
            StopTurns::default().must_wait(&service, &"home".into(), &swarm(), Instant::now());
        assert_eq!(
            next_stop(
                &service,
                &node("home"),
                Others {
                    must_wait,
                    ..SHARED
                },
                StopStep::Begin
            ),
            Err(Refusal::Changing)
        );
    }

    #[test]
    fn renewal_fails_after_a_deployment() {
        let next = next_stop(&database(), &node("home"), ALONE, StopStep::Renew);
        assert_eq!(next, Err(Refusal::Ended));
    }

    #[test]
    fn half_restored_data_is_not_copied() {
        let copies = |service| ordered(&service, &DataService::default(), &node("home")).is_some();
        assert!(copies(database()));
        assert!(!copies(after(&[StopStep::Begin, StopStep::Lock])));
    }

    fn locked_on_other_node() -> SwarmService {
        SwarmService {
            mode: ServiceMode::Global,
            stop: ServiceStop::of([("other".into(), true)].into(), None),
            ..database()
        }
    }

    #[test]
    fn stolen_node_delays_other_stops_for_half_an_hour_and_a_dead_one_not_at_all() {
        let (service, home, begun) = (locked_on_other_node(), "home".into(), Instant::now());
        let (mut turns, mut swarm) = (StopTurns::default(), swarm());
        let waits = [0, 29, 30].map(|minutes| {
            turns.must_wait(
                &service,
                &home,
                &swarm,
                begun + Duration::from_mins(minutes),
            )
        });
        assert_eq!(waits, [true, true, false]);
        swarm.nodes[1].state = NodeState::Down;
        assert!(!StopTurns::default().must_wait(&service, &home, &swarm, begun));
    }

    #[test]
    fn second_stop_of_a_global_service_leaves_the_first_as_it_is() {
        let mut service = locked_on_other_node();
        for (step, stops) in [
            (StopStep::Ask, 1),
            (StopStep::Begin, 2),
            (StopStep::Finish, 1),
        ] {
            service.stop = next_stop(&service, &node("home"), SHARED, step).unwrap();
            assert_eq!(service.stopped_nodes().count(), stops);
        }
        assert_eq!(service.stop, locked_on_other_node().stop);
    }

    #[test]
    fn stop_waits_only_for_operations_on_nodes_of_its_service() {
        let mut swarm = swarm();
        for node in &mut swarm.nodes {
            Arc::make_mut(&mut node.labels)
                .insert(MEMBER_LABEL.to_owned(), format!("db.{}", node.id));
        }
        let waits = |changing: &str| {
            has_operation(&database(), &swarm, |member| member.as_str() == changing)
        };
        assert_eq!(["db.home", "db.other"].map(waits), [true, false]);
    }

    #[test]
    fn worker_gets_only_the_slot_at_its_own_ip_address() {
        let addresses = ["workers.1", "workers.2", "db.d1"].map(Address::from);
        let ip = |host: u8| IpAddr::from([10, 0, 0, host]);
        let is_granted = |claimed: &str, own, from| {
            let claim = Claim {
                address: claimed.into(),
                generation: Generation(1),
            };
            let node = Node {
                claim: Some(claim),
                ip: Some(ip(own)),
                ..node("worker")
            };
            let machines = addresses
                .iter()
                .zip(1..)
                .map(|(address, host)| (Some(ip(host)), address, Generation(1)));
            slot_of(&node, ip(from), machines).is_some()
        };
        assert!(is_granted("workers.1", 1, 1));
        for (claimed, own, from) in [
            ("workers.2", 1, 1),
            ("workers.2", 2, 1),
            ("workers.2", 1, 2),
            ("db.d1", 3, 3),
        ] {
            assert!(!is_granted(claimed, own, from), "{claimed} {own} {from}");
        }
    }
}
