//! Docker's orchestrator and scheduler for the services of a simulated Swarm, and the check of I26.
//!
//! It runs once a second. As in Docker Engine 28.5, a drain stops a task before its successor
//! starts, a new task goes to the node with the fewest tasks of its service, and no running task
//! moves by itself. A service with Kit's temporary settings starts its new task first.

mod data;
mod data_moves;
mod load;
mod new_tasks;
mod ports;
mod restores;
mod scaling;
mod writer;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use kit_model::{
    Action, Address, Amount, Availability, Constraint, ErrorClass, NODE_LABELS, Node,
    NodeAttributes, NodeId, NodeRole, NodeState, OperationKind, Outcome, Phase, Resources,
    ServiceChange, SwarmService, SwarmView, TaskState, Timestamp, Workload,
};
use kit_sim::{Sender, SimCloud, SimNode, refusal};

pub(super) use self::restores::RestoreProgress;
use super::damage::Damage;
use super::{Simulation, Task};
use crate::SimulatedCluster;
use crate::fault::FaultKind;
use crate::invariants::{Breach, CheckResult, breach};
use crate::stack::{ServiceOutage, StackService};

const TICK: Duration = Duration::from_secs(1);

/// Docker's error for a task that it cannot place.
pub(super) const NO_SUITABLE_NODE: &str = "no suitable node";

/// Time for which the scheduler remembers a failure.
const FAULTY_NODE_FOR: Duration = Duration::from_mins(5);

/// Time in which Kit cannot know that a task is lost: its node must be reported as down, and a
/// request may be on its way.
const MAX_UNNOTICED: Duration = Duration::from_mins(1);

/// Tasks of all services.
#[derive(Debug, Clone, Default)]
pub(super) struct Scheduler {
    services: Vec<RunningService>,
    /// The services as Docker lists them.
    listed: Arc<[SwarmService]>,
    /// Drained nodes at the last tick.
    drained: BTreeSet<NodeId>,
    /// Last time at which something other than Kit may have stopped a task, or delayed a request.
    disturbed_at: Option<Timestamp>,
    /// Arrival of the last drain that was late.
    late_drain_at: Option<Timestamp>,
    /// Last start or end of a `--load`.
    load_changed_at: Option<Timestamp>,
    /// Offer of each node, for as long as the node stays the same.
    offers: BTreeMap<NodeId, Offer>,
    /// [`kit_sim::SimCloud::changes`] at the last tick, and the time until which no task changes
    /// unless that does.
    idle: (u64, Timestamp),
    /// First time after the last tick at which the cloud changes by itself, as when a node goes down.
    cloud_changes_at: Timestamp,
    /// Last change of [`Self::listed`].
    changed_at: Timestamp,
    node_size: Resources,
    /// Number of faults `--load` that last.
    loads: i32,
    scaling: scaling::ScalingWatch,
    transfer: data_moves::Agents,
}

#[derive(Debug, Clone)]
struct Offer {
    /// Version and state of the node.
    node: (u64, NodeState),
    since: Timestamp,
    /// For each service, whether its constraints allow the node.
    fits: Arc<[bool]>,
}

#[derive(Debug, Clone, Default)]
struct RunningService {
    /// Its position in the stack.
    index: usize,
    settings: StackService,
    /// The service as Docker lists it, without its tasks and eligible nodes.
    listed: SwarmService,
    /// Nodes that Kit's temporary settings exclude, each with its version at that time.
    leaving: BTreeMap<NodeId, u64>,
    tasks: Vec<SimTask>,
    data: data::WrittenData,
    moved: data_moves::MovedRows,
    rows: writer::Rows,
    backups: restores::Backups,
    /// Nodes on which another service has one of its host ports.
    ports_in_use: BTreeSet<NodeId>,
    /// Memory and CPUs that are left on each node. Empty if it reserves none.
    free: BTreeMap<NodeId, Resources>,
    /// `None` until the cluster is ready.
    outage: Option<ServiceOutage>,
    down_since: Option<Timestamp>,
    /// Last time at which a failure had taken one of its tasks without the knowledge of the Swarm.
    disturbed_at: Option<Timestamp>,
    /// Node of each task that answered at the last tick.
    serves_on: Vec<NodeId>,
    /// Nodes on which a task has ever answered.
    served_on: BTreeSet<NodeId>,
    /// Slots that get no further task, because the service has no restarts.
    started: Vec<Slot>,
    /// Recent failures of tasks: their node and time.
    failures: Vec<(NodeId, Timestamp)>,
}

#[derive(Debug, Clone)]
struct SimTask {
    slot: Slot,
    node: Option<NodeId>,
    state: TaskState,
    /// End of its start or stop.
    due_at: Timestamp,
    /// True once its Docker Engine has stopped. The Swarm learns that when the node answers again.
    is_dead: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Slot {
    Replica(u32),
    Global(NodeId),
}

/// Node as the Swarm lists it, and as it really is.
struct Host {
    listed: Node,
    actual: SimNode,
    offer: Offer,
    is_new_machine: bool,
}

type HostsById = BTreeMap<NodeId, Host>;

impl Scheduler {
    pub(super) fn new(stack: &[StackService], node_size: Resources) -> Self {
        let running = |(index, settings): (usize, &StackService)| RunningService {
            index,
            settings: settings.clone(),
            listed: settings.listed.clone(),
            ..RunningService::default()
        };
        Self {
            services: stack.iter().enumerate().map(running).collect(),
            node_size,
            ..Self::default()
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.services.is_empty()
    }

    /// Records a drain or demotion that arrives late. It also stops the tasks that have come to its
    /// node since it was planned.
    pub(super) const fn note_late_drain(&mut self, at: Timestamp) {
        self.late_drain_at = Some(at);
        self.disturbed_at = Some(at);
    }

    pub(super) fn had_late_drain_since(&self, since: Timestamp) -> bool {
        self.late_drain_at.is_some_and(|at| at >= since)
    }

    /// Adds the tasks to a list of nodes, if the observer has asked for them.
    pub(super) fn add_tasks(&self, swarm: &mut SwarmView, reads_tasks: bool) {
        if self.is_empty() {
            return;
        }
        for node in &mut swarm.nodes {
            node.resources = self.node_size;
        }
        swarm.transfers.clone_from(&self.transfer.reports);
        if reads_tasks {
            swarm.set_services(Arc::clone(&self.listed));
        } else {
            swarm.set_services(Arc::default());
            swarm.workload = Workload::NotRead;
        }
    }

    /// Returns a service with a task that starts for the first time, or is about to be replaced.
    pub(super) fn starting_service(&self) -> Option<&str> {
        let starts = |service: &&RunningService| {
            self.listed.is_empty()
                || service.tasks_in(TaskState::Starting).next().is_some()
                || service
                    .tasks_in(TaskState::Running)
                    .any(|task| task.is_dead)
        };
        self.services
            .iter()
            .find(starts)
            .map(|service| service.listed.name.as_str())
    }

    /// True if a node was not ready at the last tick, so that it may yet get tasks.
    pub(super) fn awaits(&self, node: &SimNode) -> bool {
        let offer = self.offers.get(&node.id);
        node.healthy && offer.is_some_and(|offer| offer.node.1 != NodeState::Ready)
    }

    /// Returns a service that has Kit's temporary settings.
    pub(super) fn changed_service(&self, cloud: &SimCloud) -> Option<&str> {
        // A service waits for its data on a node that the file has drained, paused or relabelled, or
        // that other services have filled.
        let waits_for_node = |service: &RunningService| {
            let mut nodes = service.listed.pin.iter().flat_map(|pin| pin.nodes.values());
            nodes.any(|id| {
                cloud
                    .node(id)
                    .is_some_and(|it| it.availability != Availability::Active)
                    || self
                        .offers
                        .get(id)
                        .is_some_and(|it| !it.fits[service.index])
                    || (service.wanted_on(id) == 0 && !service.has_room(id))
            })
        };
        // A service that no node fits stays pinned.
        let has_node = |service: &RunningService| {
            self.listed.get(service.index).is_none_or(|listed| {
                listed
                    .eligible
                    .as_ref()
                    .is_none_or(|nodes| !nodes.is_empty())
            })
        };
        self.services
            .iter()
            .find(|service| {
                !service.leaving.is_empty()
                    || (service.listed.pin.is_some()
                        && has_node(service)
                        && !waits_for_node(service))
            })
            .map(|service| service.listed.name.as_str())
    }

    /// Returns the nodes on which another service has a host port of the service at `index`.
    fn ports_in_use(&self, index: usize) -> BTreeSet<NodeId> {
        let ports = &self.services[index].settings.host_ports;
        let conflicts = |other: &&RunningService| {
            other.index != index
                && ports
                    .iter()
                    .any(|port| other.settings.host_ports.contains(port))
        };
        let others = self.services.iter().filter(conflicts);
        let tasks = others
            .flat_map(|other| &other.tasks)
            .filter(|task| task.is_wanted());
        tasks.filter_map(|task| task.node.clone()).collect()
    }

    pub(super) fn into_outages(self) -> Vec<ServiceOutage> {
        self.services
            .into_iter()
            .filter_map(|service| service.outage)
            .collect()
    }
}

impl Simulation {
    /// Deploys the services, once the cluster has all its nodes.
    pub(super) fn deploy_stack(&mut self) {
        if self.cluster.stack().is_empty() || !self.scheduler.is_empty() || self.violation.is_some()
        {
            return;
        }
        self.deploy(Arc::clone(&self.cluster).stack());
        self.run_until_converged(self.faults_over_at);
        for service in &mut self.scheduler.services {
            let tasks = count(service.tasks_in(TaskState::Running));
            let unplaced = count(service.tasks_in(TaskState::Unplaced));
            service.outage = Some(service.settings.first_outage(tasks, unplaced));
        }
    }

    /// Deploys services, unless the Swarm has some.
    pub(super) fn deploy(&mut self, stack: &[StackService]) {
        if self.scheduler.is_empty() {
            self.scheduler = Scheduler {
                scaling: std::mem::take(&mut self.scheduler.scaling),
                ..Scheduler::new(stack, self.cluster.node_size())
            };
            self.touch_traffic();
            self.schedule_tasks();
        }
    }

    /// Advances all tasks by one tick.
    pub(super) fn schedule_tasks(&mut self) {
        self.schedule(self.at + TICK, Task::ScheduleTasks);
        self.advance_transfer();
        let (changes, until) = self.scheduler.idle;
        if changes != self.cloud.changes() || self.at >= until {
            self.advance_tasks();
        }
    }

    /// Lists the services again after a change of the cloud. A real controller derives their
    /// eligible nodes from the same list of nodes, and Docker moves tasks as soon as a node is down.
    pub(super) fn relist_services(&mut self) {
        let has_changed = self.scheduler.idle.0 != self.cloud.changes()
            || self.at >= self.scheduler.cloud_changes_at;
        if has_changed && !self.scheduler.is_empty() {
            self.advance_tasks();
        }
    }

    fn advance_tasks(&mut self) {
        let (at, hosts) = (self.at, self.hosts_of_tasks());
        if self.cloud.leader().is_some() {
            self.check_budgets(&hosts);
            let mut load = self.history.tasks.clone().unwrap_or_default();
            for index in 0..self.scheduler.services.len() {
                let ports_in_use = self.scheduler.ports_in_use(index);
                if self.scheduler.services[index].listed.reserved != Resources::NONE {
                    self.scheduler.services[index].free =
                        self.scheduler.free_resources(hosts.keys());
                }
                let service = &mut self.scheduler.services[index];
                service.ports_in_use = ports_in_use;
                service.advance(&hosts, at);
                service.add_tasks(&hosts, &mut load, at);
            }
            self.track_data(&hosts);
        }
        self.scheduler
            .services
            .iter_mut()
            .for_each(|service| service.measure(&hosts, at));
        self.write_rows(&hosts);
        self.check_moved_rows(&hosts);
        self.track_serving_tasks(&hosts);
        let listed: Vec<SwarmService> = self
            .scheduler
            .services
            .iter()
            .map(|service| service.list(&hosts))
            .collect();
        self.check_scaling();
        let has_changed = *listed != *self.scheduler.listed;
        if has_changed {
            self.scheduler.listed = listed.into();
            self.scheduler.changed_at = at;
            if self
                .scheduler
                .services
                .iter()
                .any(|it| !it.settings.host_ports.is_empty())
            {
                self.touch_traffic();
            }
            self.history.tasks = Some(kit_model::SwarmView::tasks_by_node(&self.scheduler.listed));
            self.wake_controllers_if(|_, _, running| running.reads_tasks);
            self.note_check();
        }
        let tasks = self
            .scheduler
            .services
            .iter()
            .flat_map(|service| &service.tasks);
        let due_at = tasks
            .filter(|task| task.state != TaskState::Unplaced && task.due_at > at)
            .map(|task| task.due_at);
        let cloud_changes_at = self.cloud.next_change_at();
        let is_busy = has_changed || self.scheduler.disturbed_at == Some(at);
        let until = if is_busy {
            at
        } else {
            due_at.fold(cloud_changes_at, Timestamp::min)
        };
        self.scheduler.idle = (self.cloud.changes(), until);
        self.scheduler.cloud_changes_at = cloud_changes_at;
    }

    /// Executes a request that changes a service. `None` for other requests.
    pub(super) fn change_service(&mut self, from: &Sender, action: &Action) -> Option<Outcome> {
        let Action::ChangeService {
            service,
            version,
            change,
        } = action
        else {
            return None;
        };
        if !matches!(from, Sender::Member(member) if self.cloud.leader().as_ref() == Some(member)) {
            return Some(Outcome::Unknown("the Swarm does not answer".to_owned()));
        }
        let mut services = self.scheduler.services.iter_mut();
        let Some(service) =
            services.find(|it| it.listed.name == *service && it.listed.version == *version)
        else {
            let error = refusal(ErrorClass::NotYet, "Unknown", "update out of sequence");
            return Some(Outcome::Refused(error));
        };
        service.listed.version += 1;
        let swarm = self.cloud.true_nodes();
        let with_version =
            |id: &NodeId| (id.clone(), swarm.node(id).map_or(0, |node| node.version));
        match change {
            ServiceChange::LeaveNode(node) => service.leaving.extend([with_version(node)]),
            ServiceChange::TurnBack(nodes) => {
                service.leaving = nodes.iter().map(with_version).collect();
                service.keep_one_task_of_each_slot(self.at);
            }
            ServiceChange::Pin(pin) => service.listed.pin = Some(pin.clone()),
            ServiceChange::Restore => {
                service.leaving.clear();
                service.listed.pin = None;
                let before = service.tasks_in(TaskState::Running).count();
                service.keep_one_task_of_each_slot(self.at);
                if service.tasks_in(TaskState::Running).count() < before {
                    let what = format!(
                        "{} loses a healthy task when its move ends",
                        service.listed.name
                    );
                    self.report_violation("I26", what);
                }
            }
        }
        self.advance_tasks();
        Some(Outcome::Done)
    }

    fn hosts_of_tasks(&mut self) -> HostsById {
        let Scheduler {
            offers, services, ..
        } = &mut self.scheduler;
        let may_fail = services.iter().any(|it| it.settings.fails_on_new_machines);
        let host = |listed: Node| {
            let actual = self.cloud.node(&listed.id)?;
            let address = &actual.address;
            let is_new_machine = may_fail && is_new_machine(&self.cloud, &self.cluster, &actual);
            let node = (listed.version, listed.state);
            let offer = offers
                .get(&listed.id)
                .filter(|offer| offer.node == node)
                .cloned()
                .unwrap_or_else(|| {
                    let attributes = attributes_of(&listed, address);
                    let fits = |service: &RunningService| {
                        let mut constraints = service
                            .listed
                            .constraints
                            .iter()
                            .filter_map(|text| Constraint::parse(text));
                        constraints.all(|constraint| constraint.allows(&attributes))
                    };
                    let offer = Offer {
                        node,
                        since: self.at,
                        fits: services.iter().map(fits).collect(),
                    };
                    offers.insert(listed.id.clone(), offer.clone());
                    offer
                });
            Some((
                listed.id.clone(),
                Host {
                    listed,
                    actual,
                    offer,
                    is_new_machine,
                },
            ))
        };
        self.cloud
            .true_nodes()
            .nodes
            .into_iter()
            .filter_map(host)
            .collect()
    }

    /// Checks I26 for the nodes that Kit has drained since the last tick. It counts tasks by
    /// itself, without the planner's functions.
    fn check_budgets(&mut self, hosts: &HostsById) {
        let at = self.at;
        let is_voluntary = |address: &Address| {
            let Some(state) = &self.history.state else {
                return false;
            };
            let is_removed = self
                .history
                .spec()
                .is_some_and(|spec| !spec.contains(address));
            // The drain of a machine that is pending termination only softens what is decided.
            let is_planned = |it: &kit_model::Operation| {
                let is_change =
                    matches!(it.kind, OperationKind::Update | OperationKind::Remove) || is_removed;
                it.availability.is_some() && it.pending_termination.is_empty() && is_change
            };
            let group = self.history.spec().and_then(|spec| spec.group_of(address));
            let is_by_file =
                group.is_some_and(|it| it.availability_of(address) == Availability::Drain);
            // A node that has just joined gets its settings at once.
            let has_joined = state.intent(address).is_some_and(|intent| {
                self.cloud
                    .live_machines_at(address)
                    .any(|it| it.ownership.generation == intent.generation)
            });
            (is_by_file && !has_joined && !self.damage.was_hit(address, at - MAX_UNNOTICED))
                || state.operations.get(address).is_some_and(is_planned)
                || state
                    .wave_of(address)
                    .is_some_and(|wave| wave.phase == Phase::Drain)
        };
        let drained = || hosts.values().filter(|host| host.is_drained());
        let is_new = |host: &&Host| !self.scheduler.drained.contains(&host.listed.id);
        let takes_tasks = |host: &&Host| host.actual.healthy && is_voluntary(&host.actual.address);
        let new: Vec<&Host> = drained().filter(is_new).filter(takes_tasks).collect();
        // Kit decides by what the Swarm reports, and that lags behind a failure.
        let is_unnoticed =
            |host: &Host| host.listed.state == NodeState::Ready && !host.actual.healthy;
        for service in &mut self.scheduler.services {
            let is_hit = |task: &SimTask| {
                task.node.is_some()
                    && task.is_wanted()
                    && task.host(hosts).is_none_or(|host| {
                        task.is_dead || (is_unnoticed(host) && !host.is_drained())
                    })
            };
            if service.tasks.iter().any(is_hit) {
                service.disturbed_at = Some(at);
                self.scheduler.disturbed_at = Some(at);
            }
        }
        // A drain that arrives within its lease may still be older than the services.
        let is_late = self.scheduler.had_late_drain_since(at - MAX_UNNOTICED)
            || self.damage.had(
                &[FaultKind::Deploy, FaultKind::DeployData],
                at - self.policy.lease_duration,
            );
        let is_loaded = self
            .scheduler
            .load_changed_at
            .is_some_and(|since| at < since + MAX_UNNOTICED);
        self.scheduler.drained = drained().map(|host| host.listed.id.clone()).collect();
        // The demotion of a removed manager stops tasks, too.
        let is_demoted = |host: &&Host| {
            host.actual.healthy
                && !host.is_drained()
                && self
                    .history
                    .operation(&host.actual.address)
                    .is_some_and(|operation| {
                        operation.kind == OperationKind::Remove
                            && host.actual.address.slot().is_none()
                    })
        };
        let taken = Vec::from_iter(hosts.values().filter(is_demoted).chain(new.iter().copied()));
        if !new.is_empty() {
            let free = self.scheduler.free_resources(hosts.keys());
            for service in self
                .scheduler
                .services
                .iter_mut()
                .filter(|it| it.listed.reserved != Resources::NONE)
            {
                service.free.clone_from(&free);
            }
        }
        let mut violations = Vec::new();
        for service in &mut self.scheduler.services {
            if self
                .scheduler
                .late_drain_at
                .is_none_or(|late| late + TICK < at)
            {
                service.note_stopped_tasks(&taken, hosts, at);
            }
            let is_disturbed = is_late
                || (is_loaded && service.listed.reserved != Resources::NONE)
                || service
                    .disturbed_at
                    .is_some_and(|since| at < since + MAX_UNNOTICED);
            violations.extend(
                service
                    .check_no_gap(&new, hosts, &self.damage, at)
                    .err()
                    .filter(|_| !is_disturbed),
            );
            let needs_label = service
                .listed
                .constraints
                .iter()
                .any(|it| it.contains(NODE_LABELS));
            let is_relabelled = |host: &&Host| {
                needs_label
                    && host.actual.healthy
                    && !host.is_drained()
                    && !host.offer.fits[service.index]
            };
            let evicting = Vec::from_iter(
                hosts
                    .values()
                    .filter(is_relabelled)
                    .chain(new.iter().copied()),
            );
            violations.extend(service.check_budget(&evicting, is_disturbed).err());
        }
        for Breach(what) in violations {
            self.report_violation("I26", what);
        }
    }
}

/// True if a node runs on a machine with another configuration than the first revision's.
fn is_new_machine(cloud: &SimCloud, cluster: &SimulatedCluster, node: &SimNode) -> bool {
    let (first, address) = (cluster.spec(), &node.address);
    let content = first
        .content_of(address)
        .or(first.group_of(address).map(|group| &group.content));
    let machine = node.machine.as_ref().and_then(|it| cloud.machine(it));
    machine
        .zip(content)
        .is_some_and(|(machine, content)| machine.ownership.content != *content)
}

fn attributes_of(node: &Node, address: &Address) -> NodeAttributes {
    let hostname = address.host_name();
    let fixed = [
        ("node.id", node.id.as_str()),
        ("node.hostname", hostname.as_str()),
        (
            "node.role",
            if node.role == NodeRole::Manager {
                "manager"
            } else {
                "worker"
            },
        ),
        ("node.platform.os", "linux"),
        ("node.platform.arch", "x86_64"),
    ];
    let labels = node
        .labels
        .iter()
        .map(|(name, value)| (format!("{NODE_LABELS}{name}"), value.clone()));
    labels
        .chain(fixed.map(|(key, value)| (key.to_owned(), value.to_owned())))
        .collect()
}

fn count(items: impl Iterator) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}

/// Returns how often each item occurs.
fn tally<T: Ord>(items: impl Iterator<Item = T>) -> BTreeMap<T, u32> {
    let mut counts = BTreeMap::new();
    items.for_each(|item| *counts.entry(item).or_default() += 1);
    counts
}

impl Host {
    fn is_drained(&self) -> bool {
        self.listed.availability == Availability::Drain
    }
}

impl SimTask {
    fn is_wanted(&self) -> bool {
        !matches!(self.state, TaskState::Stopping | TaskState::Failed)
    }

    fn host<'a>(&self, hosts: &'a HostsById) -> Option<&'a Host> {
        hosts.get(self.node.as_ref()?)
    }
}

impl RunningService {
    fn tasks_in(&self, state: TaskState) -> impl Iterator<Item = &SimTask> {
        self.tasks.iter().filter(move |task| task.state == state)
    }

    fn fits(&self, host: &Host) -> bool {
        host.offer.fits[self.index]
            && (self.listed.pin.is_none() || self.listed.is_pinned_to(&host.listed.id))
    }

    fn accepts(&self, host: &Host) -> bool {
        host.listed.state == NodeState::Ready
            && host.listed.availability == Availability::Active
            && self.fits(host)
            && !self.leaving.contains_key(&host.listed.id)
            && !self.ports_in_use.contains(&host.listed.id)
    }

    fn has_room(&self, node: &NodeId) -> bool {
        self.has_room_with(node, || self.wanted_on(node))
    }

    /// True if `node` has room next to the `tasks` that the service has there.
    fn has_room_with(&self, node: &NodeId, tasks: impl FnOnce() -> u32) -> bool {
        self.listed
            .pin
            .as_ref()
            .and_then(|pin| pin.max_per_node)
            .or(self.listed.max_per_node)
            .is_none_or(|max| tasks() < max)
            && self
                .free
                .get(node)
                .is_none_or(|free| free.room_for(self.listed.reserved) > 0)
    }

    fn is_leaving(&self, task: &SimTask) -> bool {
        task.node
            .as_ref()
            .is_some_and(|node| self.leaving.contains_key(node))
    }

    /// True if Docker stops a task for a constraint. It checks those of an active node whenever
    /// that changes.
    fn is_rejected(&self, host: &Host) -> bool {
        let has_changed = self
            .leaving
            .get(&host.listed.id)
            .is_some_and(|version| *version != host.listed.version);
        !self.fits(host) || (has_changed && host.listed.availability == Availability::Active)
    }

    /// Checks that a service that starts first loses no task by the drains of `new`, if another
    /// node has long been able to take it.
    fn check_no_gap(
        &self,
        new: &[&Host],
        hosts: &HostsById,
        damage: &Damage,
        at: Timestamp,
    ) -> CheckResult {
        if !self.listed.starts_first() {
            return Ok(());
        }
        let running = || self.tasks_in(TaskState::Running);
        let is_stopped = |task: &&SimTask| {
            let is_taken = |host: &Host| new.iter().any(|new| new.listed.id == host.listed.id);
            task.host(hosts).is_some_and(|host| {
                // A promotion stops a task that needs a worker, and never waits for it.
                let is_promoted = host.listed.role == NodeRole::Manager && !self.fits(host);
                let is_by_kit = !is_promoted && !damage.was_hit(&host.actual.address, at - TICK);
                is_taken(host) || (self.is_leaving(task) && self.is_rejected(host) && is_by_kit)
            })
        };
        let is_alone =
            |task: &&SimTask| running().filter(|other| other.slot == task.slot).count() == 1;
        let could_take = |host: &Host| {
            self.accepts(host)
                && self.has_room(&host.listed.id)
                && host.actual.healthy
                && host.offer.since + MAX_UNNOTICED <= at
        };
        if running().filter(is_stopped).any(|task| is_alone(&task))
            && hosts.values().any(could_take)
        {
            return Err(breach!(
                "{} starts first, but loses a task before its successor runs",
                self.listed.name
            ));
        }
        Ok(())
    }

    fn wanted_on(&self, node: &NodeId) -> u32 {
        count(
            self.tasks
                .iter()
                .filter(|task| task.is_wanted() && task.node.as_ref() == Some(node)),
        )
    }

    /// Checks that the tasks that the drains of `new` take fit the budget.
    fn check_budget(&self, new: &[&Host], is_disturbed: bool) -> CheckResult {
        if new.is_empty() {
            return Ok(());
        }
        let running = || self.tasks_in(TaskState::Running);
        let by_node = tally(running().filter_map(|task| task.node.as_ref()));
        let running_on = |node: &NodeId| by_node.get(node).copied().unwrap_or(0);
        // A global service loses nothing by a task that starts on another node.
        let slots = BTreeSet::from_iter(running().map(|task| &task.slot));
        let is_replaced = |task: &SimTask| slots.contains(&task.slot);
        let is_lost = |task: &&SimTask| matches!(task.slot, Slot::Replica(_)) && !is_replaced(task);
        let starting = count(self.tasks_in(TaskState::Starting).filter(is_lost));
        let taken = Vec::from_iter(
            new.iter()
                .map(|host| running_on(&host.listed.id))
                .filter(|tasks| *tasks > 0),
        );
        let name = &self.listed.name;
        if taken.is_empty() || self.listed.budget() == Amount::Percent(100) || is_disturbed {
            return Ok(());
        }
        let wanted = count(self.tasks.iter().filter(|task| task.is_wanted()));
        let budget = self.listed.budget().of(wanted).max(1);
        let lost = starting + taken.iter().sum::<u32>();
        // The tasks of one node cannot be taken in parts.
        if lost > budget && (starting > 0 || taken.len() > 1) {
            return Err(breach!(
                "{name} loses {lost} of {wanted} tasks at a time; its budget is {budget}"
            ));
        }
        Ok(())
    }

    /// Ends a start-first update, as Docker does after a change of the service. Of two tasks that fit,
    /// it keeps one by chance: here the newer one.
    fn keep_one_task_of_each_slot(&mut self, at: Timestamp) {
        let is_placed = |task: &SimTask| task.is_wanted() && task.node.is_some();
        for newer in (0..self.tasks.len()).rev() {
            let task = &self.tasks[newer];
            let is_older = |other: &SimTask| other.slot == task.slot && is_placed(other);
            let older = self.tasks[..newer].iter().position(is_older);
            let Some(older) = older.filter(|_| is_placed(task)) else {
                continue;
            };
            let stopped = if self.is_leaving(task) { newer } else { older };
            let task = &mut self.tasks[stopped];
            (task.state, task.due_at) = (TaskState::Stopping, at + self.settings.stop_time);
        }
    }

    /// Of two tasks in one slot, the newest one that runs and may stay ends the other.
    fn stop_replaced_tasks(&mut self, at: Timestamp) {
        let staying = self
            .tasks
            .iter()
            .positions(|task| task.state == TaskState::Running && !self.is_leaving(task));
        let mut newest = BTreeMap::new();
        newest.extend(staying.map(|index| (self.tasks[index].slot.clone(), index)));
        for (index, task) in self.tasks.iter_mut().enumerate() {
            if task.is_wanted()
                && task.node.is_some()
                && newest.get(&task.slot).is_some_and(|it| *it != index)
            {
                (task.state, task.due_at) = (TaskState::Stopping, at + self.settings.stop_time);
            }
        }
    }

    /// Lets tasks start, fail and stop.
    fn advance(&mut self, hosts: &HostsById, at: Timestamp) {
        self.failures
            .retain(|(_, failed_at)| at < *failed_at + FAULTY_NODE_FOR);
        for index in 0..self.tasks.len() {
            let task = &self.tasks[index];
            let host = task.host(hosts);
            let is_evicted = host.is_some_and(|it| it.is_drained() || self.is_rejected(it));
            let answers = host.is_some_and(|host| host.actual.healthy);
            let fails =
                self.settings.fails_on_new_machines && host.is_some_and(|host| host.is_new_machine);
            let task = &mut self.tasks[index];
            match task.state {
                TaskState::Unplaced | TaskState::Failed | TaskState::Stopping => {}
                _ if is_evicted => {
                    (task.state, task.due_at) = (TaskState::Stopping, at + self.settings.stop_time)
                }
                _ if answers && task.is_dead => task.state = TaskState::Failed,
                TaskState::Starting | TaskState::Restarting if answers && at >= task.due_at => {
                    task.state = if fails {
                        TaskState::Failed
                    } else {
                        TaskState::Running
                    };
                    self.failures
                        .extend(task.node.clone().filter(|_| fails).map(|node| (node, at)));
                }
                _ => {}
            }
        }
        if self.listed.starts_first() {
            self.stop_replaced_tasks(at);
        }
        self.tasks.retain(|task| {
            let is_gone = task.node.is_some()
                && task
                    .host(hosts)
                    .is_none_or(|it| it.listed.state == NodeState::Down);
            let has_stopped = task.state == TaskState::Stopping && at >= task.due_at;
            !is_gone && !has_stopped && task.state != TaskState::Unplaced
        });
    }

    /// Records how many tasks really serve.
    fn measure(&mut self, hosts: &HostsById, at: Timestamp) {
        for task in &mut self.tasks {
            let runs = task.host(hosts).is_some_and(|host| host.actual.runs);
            task.is_dead |= task.state == TaskState::Running && !runs;
        }
        let serving = count(
            self.tasks_in(TaskState::Running)
                .filter(|task| !task.is_dead),
        );
        let Some(outage) = self.outage.as_mut().filter(|outage| outage.first_tasks > 0) else {
            return;
        };
        outage.is_down = serving == 0;
        outage.fewest_tasks = outage.fewest_tasks.min(serving);
        let down_for = self
            .down_since
            .map_or(if serving == 0 { TICK } else { Duration::ZERO }, |since| {
                at - since
            });
        outage.longest = outage.longest.max(down_for);
        self.down_since = (serving == 0).then(|| self.down_since.unwrap_or(at));
    }

    /// Returns the service as Kit reads it from Docker.
    fn list(&self, hosts: &HostsById) -> SwarmService {
        let listed = |task: &SimTask| {
            let error = match task.state {
                TaskState::Unplaced => Some(NO_SUITABLE_NODE.to_owned()),
                TaskState::Failed => Some("task: non-zero exit (1)".to_owned()),
                _ => None,
            };
            kit_model::Task {
                node: task.node.clone(),
                state: task.state,
                error,
                reserved: self.listed.reserved,
            }
        };
        let eligible = || {
            hosts
                .values()
                .filter(|host| host.offer.fits[self.index])
                .map(|host| host.listed.id.clone())
                .collect()
        };
        SwarmService {
            eligible: (!self.listed.constraints.is_empty()).then(eligible),
            leaving: (!self.leaving.is_empty()).then(|| self.leaving.keys().cloned().collect()),
            tasks: self.tasks.iter().map(listed).collect(),
            ..self.listed.clone()
        }
    }
}
