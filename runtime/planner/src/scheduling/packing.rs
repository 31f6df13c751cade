//! Room for tasks on nodes that exist and on new ones, by the filters of Docker's scheduler:
//! reservations, constraints, platforms, `max_replicas_per_node` and host ports. Plugins and generic
//! resources are unknown here.

use std::cmp::Reverse;

use itertools::Itertools as _;
use kit_model::{
    Address, GroupSpec, Node, NodeId, Resources, ServiceMode, Spec, SwarmService, TaskState,
};
use rustc_hash::FxHashMap;

use crate::observation::members::ObservedState;
use crate::scheduling::placement::unmet_on_new_node;

/// Number of nodes of a group from which Kit learns about a new one.
const MAX_PEERS: usize = 15;

/// Size of a node before any of its group has reported one. The first machine shows it.
const UNKNOWN_SIZE: Resources = Resources::new(u32::MAX, u64::MAX);

/// A task that needs room.
#[derive(Clone, Copy)]
pub(crate) struct Demand<'a> {
    pub(crate) service: &'a SwarmService,
    pub(crate) reserved: Resources,
    /// True if it waits for room on one node, as that of a global service or job does.
    is_bound: bool,
    /// True if Docker has created the task that replaces it.
    has_successor: bool,
}

/// The tasks that Docker wants to run.
#[derive(Default)]
pub(crate) struct Load<'a> {
    by_node: FxHashMap<&'a NodeId, Vec<Demand<'a>>>,
    /// Tasks for which Docker has found no room.
    pub(crate) waiting: Vec<Demand<'a>>,
    /// Failed replicas that Docker has not replaced yet. It waits for the restart delay after a node
    /// has rejected one, for example for a missing image.
    pub(crate) failed: Vec<Demand<'a>>,
    /// One task of each global service.
    global: Vec<Demand<'a>>,
}

impl<'a> Load<'a> {
    pub(crate) fn new(services: &'a [SwarmService]) -> Self {
        let mut load = Self::default();
        for service in services {
            let demand = |reserved, is_bound| Demand {
                service,
                reserved,
                is_bound,
                has_successor: false,
            };
            if service.mode == ServiceMode::Global {
                load.global.push(demand(service.reserved, false));
            }
            let wanted = service.tasks.iter().filter(|task| task.is_wanted());
            if let (ServiceMode::Replicated(replicas), None) = (service.mode, service.hazard) {
                let missing = (replicas as usize).saturating_sub(wanted.clone().count());
                let tasks = service.tasks.iter();
                let failed = tasks.filter(|task| task.state == TaskState::Failed);
                load.failed.extend(
                    failed
                        .take(missing)
                        .map(|_| demand(service.reserved, false)),
                );
            }
            // Docker moves `parallelism` tasks at a time. They are alike, so any may count.
            let mut successors = service.successors();
            for task in wanted {
                if task.state == TaskState::Unplaced {
                    load.waiting
                        .push(demand(task.reserved, task.node.is_some()));
                } else if let Some(node) = &task.node {
                    let tasks = load.by_node.entry(node).or_default();
                    let has_successor = successors > 0 && service.is_leaving(node);
                    successors -= usize::from(has_successor);
                    tasks.push(Demand {
                        has_successor,
                        ..demand(task.reserved, false)
                    });
                }
            }
        }
        load
    }

    pub(crate) fn on(&self, node: &Node) -> &[Demand<'a>] {
        self.by_node.get(&node.id).map_or(&[], Vec::as_slice)
    }

    /// Returns the tasks that need another node if `node` goes. A task that is being moved already
    /// has its successor there.
    pub(crate) fn moving_from(&self, node: &Node) -> impl Iterator<Item = Demand<'a>> {
        let tasks = self.on(node).iter().copied();
        tasks.filter(|task| task.service.mode != ServiceMode::Global && !task.has_successor)
    }

    /// Returns what the tasks on `node` leave of `size`.
    pub(crate) fn free_on(&self, node: &Node, size: Resources) -> Resources {
        let tasks = self.on(node).iter();
        tasks.fold(size, |free, task| free.without(task.reserved))
    }

    /// Returns the room on a node of this size.
    pub(crate) fn room_on(&self, node: &'a Node, size: Resources) -> Room<'a> {
        self.with_global_tasks(Room {
            place: Place::Node(node),
            free: self.free_on(node, size),
            services: self.on(node).iter().map(|task| task.service).collect(),
        })
    }

    /// Returns the room that a new node at `address` will have.
    pub(crate) fn room_on_new(&self, template: &'a Template<'a>, address: Address) -> Room<'a> {
        self.with_global_tasks(Room {
            place: Place::New(template, address),
            free: template.size.unwrap_or(UNKNOWN_SIZE),
            services: Vec::new(),
        })
    }

    fn with_global_tasks(&self, mut room: Room<'a>) -> Room<'a> {
        for task in &self.global {
            if room.tasks_of(task.service) == 0 && room.takes(*task) {
                room.add(*task);
            }
        }
        room
    }
}

/// Size and platform of a new node of a group, from the nodes that the group has.
///
/// Root on a node can report any size and platform, so the majority decides.
#[derive(Clone)]
pub(crate) struct Template<'a> {
    spec: &'a Spec,
    pub(crate) group: &'a GroupSpec,
    pub(crate) peers: Vec<&'a Node>,
    /// True if the peers have the group's present configuration.
    pub(crate) is_current: bool,
    pub(crate) size: Option<Resources>,
}

impl<'a> Template<'a> {
    /// `recorded` is the size that the group's nodes had before. It counts as one more report.
    pub(crate) fn new(
        observed: &ObservedState<'a>,
        group: &'a GroupSpec,
        recorded: Option<Resources>,
    ) -> Self {
        let peers_with = |is_current: bool| {
            let node_at = |address| {
                let member = observed.member(&address);
                let mut machines = member.live();
                let machine = machines
                    .find(|machine| (machine.ownership.content == group.content) == is_current)?;
                member.node_of(machine)
            };
            let nodes = group.addresses().filter_map(node_at);
            Vec::from_iter(nodes.take(MAX_PEERS))
        };
        let mut peers = peers_with(true);
        let is_current = !peers.is_empty();
        if !is_current {
            peers = peers_with(false);
        }
        let median = |part: fn(Resources) -> u64| {
            let reports = peers.iter().map(|node| node.resources).chain(recorded);
            let mut values = Vec::from_iter(reports.map(part).filter(|value| *value > 0));
            values.sort_unstable();
            // Of two, the larger one adds fewer machines.
            values.get(values.len() / 2).copied()
        };
        let size = median(|size| size.memory).zip(median(|size| size.nano_cpus));
        Self {
            spec: observed.spec,
            group,
            peers,
            is_current,
            size: size.map(Resources::from),
        }
    }

    /// Returns why a new node at `address` gets no task of `service`, regardless of its size.
    fn why_not_eligible(&self, service: &SwarmService, address: &Address) -> Option<String> {
        let unmet = |address| unmet_on_new_node(service, self.spec, address, false);
        if let Some(constraint) = unmet(address) {
            return Some(format!(
                "does not meet the constraint on `{}`",
                constraint.key
            ));
        }
        if service.pin.is_some() {
            return Some("lacks the service's data".to_owned());
        }
        let eligible = service.eligible.as_ref()?;
        // A peer that is excluded by its name or by a promotion says nothing about the platform.
        let peers = self
            .peers
            .iter()
            .filter(|peer| peer.role == kit_model::NodeRole::Worker);
        let peers = peers.filter(|peer| peer.address.iter().all(|own| unmet(own).is_none()));
        let (fitting, others): (Vec<&Node>, Vec<&Node>) =
            peers.partition(|peer| eligible.contains(&peer.id));
        (fitting.len() < others.len())
            .then(|| "has another platform, IP address or engine label".to_owned())
    }
}

/// Room for more tasks on one node.
#[derive(Clone)]
pub(crate) struct Room<'a> {
    place: Place<'a>,
    free: Resources,
    /// The service of each task.
    services: Vec<&'a SwarmService>,
}

#[derive(Clone)]
enum Place<'a> {
    Node(&'a Node),
    New(&'a Template<'a>, Address),
}

impl<'a> Room<'a> {
    /// Returns the same room with the labels of a new node of its group.
    pub(crate) fn like_new(self, template: &'a Template<'a>, address: Address) -> Self {
        Self {
            place: Place::New(template, address),
            ..self
        }
    }

    /// Returns its node, if that exists.
    pub(crate) const fn node(&self) -> Option<&'a Node> {
        match self.place {
            Place::Node(node) => Some(node),
            Place::New(..) => None,
        }
    }

    fn tasks_of(&self, service: &SwarmService) -> usize {
        let own = self.services.iter();
        own.filter(|other| other.name == service.name).count()
    }

    fn has_host_port_of(&self, service: &SwarmService) -> bool {
        let mut ports = service.ports.iter().filter(|port| !port.is_ingress);
        ports.any(|port| self.services.iter().any(|other| other.ports.contains(port)))
    }

    pub(crate) fn takes(&self, task: Demand<'_>) -> bool {
        let service = task.service;
        let limit = service.max_per_node;
        !task.is_bound
            && self.free.room_for(task.reserved) > 0
            && limit.is_none_or(|limit| self.tasks_of(service) < limit as usize)
            && !self.has_host_port_of(service)
            && match &self.place {
                Place::Node(node) => service.fits(node),
                Place::New(template, address) => {
                    template.why_not_eligible(service, address).is_none()
                }
            }
    }

    /// Describes why a new node does not take a task.
    pub(crate) fn refusal(&self, task: Demand<'_>) -> String {
        let (service, reserved) = (task.service, task.reserved);
        if task.is_bound {
            "cannot take the global task of another node".to_owned()
        } else if let Place::New(template, address) = &self.place
            && let Some(why) = template.why_not_eligible(service, address)
        {
            why
        } else if self.has_host_port_of(service) {
            "has a global service on the same host port".to_owned()
        } else {
            format!(
                "has only {} free, and a task reserves {reserved}",
                self.free
            )
        }
    }

    pub(crate) fn add(&mut self, task: Demand<'a>) {
        self.free = self.free.without(task.reserved);
        self.services.push(task.service);
    }
}

/// True if Docker finds room for all `tasks`, also in an unlucky order. It gives each to the node
/// with the fewest tasks of its service, and then with the fewest tasks.
///
/// Each service comes last in one try, and the others take the room that it needs where Docker has
/// the choice.
pub(crate) fn can_spread<'a>(mut tasks: Vec<Demand<'a>>, rooms: &[Room<'a>]) -> bool {
    tasks.sort_by_key(|task| (task.reserved, &task.service.name));
    let spreads = |last: Demand<'a>, mut order: Vec<Demand<'a>>| {
        order.sort_by_key(|task| task.service.name == last.service.name);
        let mut rooms = rooms.to_vec();
        order.into_iter().all(|task| {
            let fitting = rooms.iter_mut().filter(|room| room.takes(task));
            let room = fitting.min_by_key(|room| {
                let places = |free: Resources| free.room_for(last.reserved);
                let is_harmless = !room.takes(last)
                    || places(room.free) == places(room.free.without(task.reserved));
                (
                    room.tasks_of(task.service),
                    room.services.len(),
                    is_harmless,
                )
            });
            room.map(|room| room.add(task)).is_some()
        })
    };
    let mut services = tasks
        .iter()
        .dedup_by(|a, b| (a.reserved, &a.service.name) == (b.reserved, &b.service.name));
    services.all(|last| {
        // Each other task can fill one node.
        let needed = if last.service.needs_room() || last.reserved != Resources::NONE {
            tasks.len()
        } else {
            1
        };
        let mut fitting = rooms.iter().filter(|room| room.takes(*last));
        fitting.nth(needed - 1).is_some()
            || (spreads(*last, tasks.clone())
                && spreads(*last, tasks.iter().rev().copied().collect()))
    })
}

/// Returns the tasks that are left if each takes the first room that fits, the largest one first.
pub(crate) fn left_over<'a>(
    mut tasks: Vec<Demand<'a>>,
    mut rooms: Vec<Room<'a>>,
) -> Vec<Demand<'a>> {
    tasks.sort_by_key(|task| Reverse(task.reserved));
    let mut search = FirstFit::default();
    tasks.retain(|task| !search.add(&mut rooms, *task));
    tasks
}

/// True if `rooms` take all `tasks` in a lucky order: those of [`left_over`] choose first.
pub(crate) fn can_pack<'a>(tasks: Vec<Demand<'a>>, mut rooms: Vec<Room<'a>>) -> bool {
    let left = left_over(tasks.clone(), rooms.clone());
    let (first, others): (Vec<_>, Vec<_>) = tasks
        .into_iter()
        .partition(|task| left.iter().any(|it| it.service.name == task.service.name));
    let mut search = FirstFit::default();
    first.into_iter().all(|task| search.add(&mut rooms, task))
        && left_over(others, rooms).is_empty()
}

/// Search for the first room that takes a task, in rooms that only get fuller. It continues where
/// it has ended for the last task of that kind.
#[derive(Default)]
pub(crate) struct FirstFit<'a> {
    /// Reservations of the last task.
    reserved: Resources,
    /// Number of rooms at the start that are too full for those.
    full: usize,
    /// Number of rooms at the start that have refused such a task of each service.
    refusing: FxHashMap<&'a str, usize>,
}

impl<'a> FirstFit<'a> {
    pub(crate) fn position(&mut self, rooms: &[Room<'_>], task: Demand<'a>) -> Option<usize> {
        if task.is_bound {
            return None;
        }
        if self.reserved != task.reserved {
            *self = Self {
                reserved: task.reserved,
                ..Self::default()
            };
        }
        let is_full = |room: &&Room<'_>| room.free.room_for(task.reserved) == 0;
        self.full += rooms[self.full..].iter().take_while(is_full).count();
        let next = self.refusing.entry(&task.service.name).or_default();
        *next = self.full.max(*next);
        *next += rooms[*next..]
            .iter()
            .take_while(|it| !it.takes(task))
            .count();
        (*next < rooms.len()).then_some(*next)
    }

    /// Returns false if no room takes the task.
    fn add(&mut self, rooms: &mut [Room<'a>], task: Demand<'a>) -> bool {
        let index = self.position(rooms, task);
        index.map(|index| rooms[index].add(task)).is_some()
    }
}
