//! The check of I34: a group with a range has the nodes that its tasks need, and keeps them.
//!
//! It reads tasks, nodes, machines, the operator's file and the faults. It reads neither the
//! cluster state nor the leader's conditions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kit_model::{
    Address, Autoscale, Availability, Condition, Constraint, GroupSpec, NODE_LABELS, Node,
    NodeAttributes, ServiceMode, TaskState, Timestamp,
};
use kit_sim::SimNode;

use super::{RunningService, SimTask, Simulation, Slot, is_new_machine};
use crate::fault::{Fault, FaultKind, Origin};

/// Longest time for which a task may wait for a node that its group could have.
const MAX_WAIT: Duration = Duration::from_mins(10);

/// Time in which the leader has reacted to a change of the tasks.
const REACTION_TIME: Duration = Duration::from_secs(45);

/// Waiting tasks and former nodes, as the last check saw them.
#[derive(Debug, Clone, Default)]
pub(super) struct ScalingWatch {
    /// Time since which each replica waits for a new node, by the position of its service.
    waiting: BTreeMap<(usize, Slot), Timestamp>,
    groups: BTreeMap<String, GroupWatch>,
    /// Time of the operator's last `kitc replace` for each member or slot.
    ordered: BTreeMap<Address, Timestamp>,
}

#[derive(Debug, Clone, Default)]
struct GroupWatch {
    /// Slots with a node that accepts tasks.
    open: BTreeSet<Address>,
    /// The last slot that has left a cluster at rest, and when.
    left: Option<(Address, Timestamp)>,
    /// Slots whose last node had the first image.
    with_first_image: BTreeSet<Address>,
    /// True once an update has brought another image, or no node had the first one.
    has_tried_image: bool,
}

impl Simulation {
    /// Records that the operator orders a new machine, for which a node leaves and returns.
    pub(in crate::simulation) fn note_replacement(&mut self, address: &Address) {
        self.scheduler
            .scaling
            .ordered
            .insert(address.clone(), self.at);
    }

    /// Checks I34.
    pub(in crate::simulation) fn check_scaling(&mut self) {
        if self.ranges().next().is_some() && !self.scheduler.is_empty() {
            self.check_returning_nodes();
            self.check_waiting_tasks();
        }
    }

    /// Returns the groups of the operator's file whose tasks decide their count.
    fn ranges(&self) -> impl Iterator<Item = (&GroupSpec, &Autoscale)> {
        let groups = self.wanted.groups.values();
        groups.filter_map(|group| Some((group, group.task_range()?)))
    }

    fn open_nodes_of(&self, group: &str) -> impl Iterator<Item = SimNode> {
        self.cloud.sim_nodes().filter(move |node| {
            node.address.group() == group
                && node.healthy
                && node.availability == Availability::Active
        })
    }

    /// Returns the faults and commands that have begun, each with its target, start and end.
    fn begun_faults(&self) -> impl Iterator<Item = (&Fault, Option<&Address>, [Timestamp; 2])> {
        self.faults.iter().enumerate().filter_map(|(index, fault)| {
            let start = match fault.from {
                Origin::Boot => Timestamp::ZERO,
                Origin::Ready => self.ready_at?,
            } + fault.at;
            let target = self.tracker.target_of(index);
            (start <= self.at).then(|| (fault, target, [start, start + fault.duration]))
        })
    }

    fn check_returning_nodes(&mut self) {
        let mut former = std::mem::take(&mut self.scheduler.scaling.groups);
        for name in Vec::from_iter(self.ranges().map(|(group, _)| group.name.clone())) {
            let mut watch = former.remove(&name).unwrap_or_default();
            let (mut open, mut has_first_image) = (BTreeSet::new(), false);
            for node in self.open_nodes_of(&name) {
                if is_new_machine(&self.cloud, &self.cluster, &node) {
                    watch.has_tried_image |= watch.with_first_image.remove(&node.address);
                } else {
                    watch.with_first_image.insert(node.address.clone());
                    has_first_image = true;
                }
                open.insert(node.address);
            }
            watch.has_tried_image |= !has_first_image;
            if let Some(slot) = watch.open.difference(&open).next() {
                watch.left = self.is_scale_down(slot).then(|| (slot.clone(), self.at));
            } else if open.len() > watch.open.len()
                && let Some((slot, left_at)) = watch.left.take()
                && self.is_constant_since(left_at)
                && !open
                    .difference(&watch.open)
                    .all(|slot| self.damage.was_hit(slot, left_at))
            {
                let seconds = (self.at - left_at).as_secs();
                let what = format!("{name} needs a node again {seconds} s after {slot} has left");
                self.report_violation("I34", what);
            }
            watch.open = open;
            self.scheduler.scaling.groups.insert(name, watch);
        }
    }

    /// True if no update, repair or order explains why `slot` accepts no more tasks.
    fn is_scale_down(&self, slot: &Address) -> bool {
        let is_at_rest = |node: SimNode| {
            let machine = node.machine.as_ref().and_then(|id| self.cloud.machine(id));
            let group = self.wanted.group_of(&node.address);
            let is_current = machine
                .zip(group)
                .is_some_and(|(machine, group)| machine.ownership.content == group.content);
            node.healthy && (is_current || self.wanted.members.contains_key(&node.address))
        };
        // A node is paused while tasks leave it for its new labels.
        let has_labels = |node: &Node| {
            let own = node
                .labels
                .iter()
                .filter(|(name, _)| !name.starts_with("kit."));
            let address = self.cloud.node(&node.id).map(|node| node.address);
            let wanted = address.and_then(|it| Some(self.wanted.group_of(&it)?.labels_of(&it)));
            wanted.is_some_and(|wanted| own.eq(wanted))
        };
        let is_ordered = self.scheduler.scaling.ordered.get(slot).is_some_and(|at| {
            let mut machines = self.cloud.live_machines_at(slot);
            // The order also applies to a machine whose request was on its way.
            machines.any(|machine| machine.created_at <= *at + self.policy.settle_time)
        });
        // A member that was back in the file for a while has claimed its IP address.
        let yields_ip = self.cloud.live_machines_at(slot).any(|machine| {
            let mut members = self.cluster.spec().members.values();
            members.any(|member| member.ip.is_some() && member.ip == machine.ip)
        });
        let group = self.wanted.group_of(slot);
        group.is_some_and(|group| group.availability_of(slot) == Availability::Active)
            && !is_ordered
            && !yields_ip
            && self.cloud.sim_nodes().all(is_at_rest)
            && self.cloud.live_machines_at(slot).count() == 1
            && self.wanted.members.keys().all(|it| self.is_healthy(it))
            && self.cloud.true_nodes().nodes.iter().all(has_labels)
    }

    /// True if no fault, command or change of the load has come since Kit decided what it did at
    /// `time`.
    fn is_constant_since(&self, time: Timestamp) -> bool {
        let is_earlier = |event: Timestamp| event + REACTION_TIME < time;
        is_earlier(self.cloud.elected_at())
            && !self.scheduler.had_late_drain_since(time - REACTION_TIME)
            && self
                .begun_faults()
                .all(|(fault, _, [start, end])| match fault.kind {
                    FaultKind::Load if self.at < end => is_earlier(start),
                    // It delays the last boot of its time by its duration.
                    FaultKind::SlowStart => is_earlier(end + fault.duration),
                    _ => is_earlier(end),
                })
    }

    fn check_waiting_tasks(&mut self) {
        let former = std::mem::take(&mut self.scheduler.scaling.waiting);
        let (mut waiting, mut overdue) = (BTreeMap::new(), None);
        for service in &self.scheduler.services {
            let tasks = service.tasks.iter();
            let mut tasks = tasks
                .filter(|task| self.lacks_node(service, task))
                .peekable();
            let Some(group) = tasks.peek().and_then(|_| self.group_for(service)) else {
                continue;
            };
            let hindered_until = self.growth_hindered_until(group);
            for task in tasks {
                let key = (service.index, task.slot.clone());
                let since = former.get(&key).copied().unwrap_or(self.at);
                if self.at > since.max(hindered_until) + self.wanted.time_for_starts(MAX_WAIT) {
                    overdue = Some(format!(
                        "a task of service {} has had no working node for {} min, and {} could grow",
                        service.listed.name,
                        (self.at - since).as_secs() / 60,
                        group.name
                    ));
                }
                waiting.insert(key, since);
            }
        }
        self.scheduler.scaling.waiting = waiting;
        if let Some(what) = overdue {
            self.report_violation("I34", what);
        }
    }

    /// True if a replica has no node, or fails on an image that no update has tried.
    fn lacks_node(&self, service: &RunningService, task: &SimTask) -> bool {
        let has_untried_image = |node: SimNode| {
            let watch = self.scheduler.scaling.groups.get(node.address.group());
            watch.is_some_and(|watch| !watch.has_tried_image)
                && is_new_machine(&self.cloud, &self.cluster, &node)
        };
        match (&task.slot, &task.node) {
            (Slot::Global(_), _) => false,
            (Slot::Replica(_), None) => true,
            (Slot::Replica(_), Some(node)) => {
                service.settings.fails_on_new_machines
                    && task.is_wanted()
                    && self.cloud.node(node).is_some_and(has_untried_image)
            }
        }
    }

    /// Returns a group below its maximum whose next node would run a task of `service`.
    fn group_for(&self, service: &RunningService) -> Option<&GroupSpec> {
        let can_grow = |(group, range): &(&GroupSpec, &Autoscale)| {
            let machines = self.cloud.machines().filter(|it| !it.state.is_terminal());
            let slots = machines
                .map(|machine| machine.ownership.address.clone())
                .chain(self.cloud.sim_nodes().map(|node| node.address));
            let slots = BTreeSet::from_iter(slots.filter(|slot| slot.group() == group.name));
            slots.len() < range.max as usize && self.fits_new_node(service, group)
        };
        self.ranges().find(can_grow).map(|(group, _)| group)
    }

    fn fits_new_node(&self, service: &RunningService, group: &GroupSpec) -> bool {
        let fixed = [
            ("node.role", "worker"),
            ("node.platform.os", "linux"),
            ("node.platform.arch", "x86_64"),
        ];
        let labels = group.labels.iter();
        let attributes: NodeAttributes = labels
            .map(|(name, value)| (format!("{NODE_LABELS}{name}"), value.clone()))
            .chain(fixed.map(|(key, value)| (key.to_owned(), value.to_owned())))
            .collect();
        let is_allowed = |service: &RunningService| {
            let mut constraints = service.listed.constraints();
            constraints.all(|constraint: Constraint<'_>| constraint.allows(&attributes))
        };
        let mut free = self.scheduler.node_size;
        for other in &self.scheduler.services {
            if other.listed.mode == ServiceMode::Global && is_allowed(other) {
                let mut ports = other.settings.host_ports.iter();
                if ports.any(|port| service.settings.host_ports.contains(port)) {
                    return false;
                }
                free = free.without(other.listed.reserved);
            }
        }
        group.tasks
            && service.listed.pin.is_none()
            && is_allowed(service)
            && free.room_for(service.listed.reserved) > 0
    }

    /// Returns the end of the last fault during which Kit could not give `group` a working node.
    fn growth_hindered_until(&self, group: &GroupSpec) -> Timestamp {
        let leader = self.cloud.leader();
        if leader.is_none_or(|leader| !self.wanted.is_in_manager_group(&leader)) {
            return self.at;
        }
        let ends = self
            .begun_faults()
            .filter_map(|(fault, target, [start, end])| {
                let is_own = target.is_none_or(|target| target.group() == group.name);
                match fault.kind {
                    // Kit gives up after three failed machines, and the operator resumes at the end.
                    FaultKind::FailDocker | FaultKind::FailWorkers | FaultKind::SlowStart
                        if is_own =>
                    {
                        Some(self.faults_over_at + fault.duration)
                    }
                    FaultKind::Pause | FaultKind::Capacity => Some(end),
                    // It may have hit the machine that was meant for the task.
                    kind if is_own && kind.breaks_machines() => Some(start),
                    kind if kind.blinds_controllers() || kind.hits_controller() => {
                        self.damage.end_of(kind)
                    }
                    _ => None,
                }
            });
        ends.fold(self.cloud.elected_at(), Timestamp::max)
    }

    /// True if a service competes for room, and no group can add any for it.
    pub(in crate::simulation) fn is_out_of_room(&self, name: &str) -> bool {
        self.scheduler.services.iter().any(|service| {
            service.listed.name == name
                && service.listed.needs_room()
                && self
                    .group_for(service)
                    .is_none_or(|group| self.at < self.growth_hindered_until(group) + MAX_WAIT)
        })
    }

    /// Describes why a run with a range must go on (I21). What the leader plans and reports can
    /// only prolong it.
    pub(in crate::simulation) fn unfinished_scaling(&self) -> Option<String> {
        self.ranges().next()?;
        if self.ready_at.is_none() && self.scheduler.is_empty() {
            return None;
        }
        let changed_at = (self.cloud.elected_at() + self.policy.after_election)
            .max(self.scheduler.changed_at)
            .max(self.history.committed_at);
        if self.at < changed_at + REACTION_TIME {
            return Some("the tasks or the machines still change".to_owned());
        }
        if !self.scheduler.scaling.waiting.is_empty() {
            return Some("a task waits for a node that its group could have".to_owned());
        }
        for service in &self.scheduler.services {
            let is_named = self.blocked().iter().any(|blocked| {
                matches!(blocked.reason, Condition::NoRoom { .. })
                    && blocked.address == Some(service.listed.address())
            });
            if service.tasks_in(TaskState::Unplaced).next().is_some() && !is_named {
                let name = &service.listed.name;
                return Some(format!("a task of service {name} waits without a reason"));
            }
        }
        let scaling = &self.history.state.as_ref()?.scaling;
        let (group, _) = self.ranges().find(|(group, range)| {
            let own = scaling.get(&group.name);
            // A node keeps the floating IP while another one has no room for the task behind it.
            let lacks_port = |service: &super::RunningService| {
                !service.settings.host_ports.is_empty()
                    && service.tasks_in(TaskState::Unplaced).next().is_some()
            };
            let keeps_ip =
                group.floating_ip().is_some() && self.scheduler.services.iter().any(lacks_port);
            (own.is_some_and(|own| own.cooldown_from.is_some()) && !keeps_ip)
                || self.has_idle_node(group, range)
        })?;
        Some(format!("{} has an unneeded node", group.name))
    }

    /// True if a group above its minimum has a node that no service has a use for.
    fn has_idle_node(&self, group: &GroupSpec, range: &Autoscale) -> bool {
        let nodes = Vec::from_iter(self.open_nodes_of(&group.name));
        let may_use = |service: &RunningService, node: &SimNode| {
            let listed = &service.listed;
            let is_here = |task: &SimTask| task.node.as_ref().is_none_or(|id| *id == node.id);
            let is_everywhere = listed.mode == ServiceMode::Global
                && listed.hazard.is_none()
                && !listed.keeps_its_nodes()
                && self.fits_new_node(service, group);
            // Data stays on a node after its task has left.
            !listed.data.is_empty() || (!is_everywhere && service.tasks.iter().any(is_here))
        };
        let services = &self.scheduler.services;
        nodes.len() > range.min as usize
            && nodes
                .iter()
                .any(|node| !services.iter().any(|service| may_use(service, node)))
    }
}
