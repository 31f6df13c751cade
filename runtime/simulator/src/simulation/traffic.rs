//! Traffic in the simulated world: readiness ports, floating IPs, load balancers, and a client.
//!
//! This file has the nodes, which follow the leader's orders as Kit's agent does. Nothing runs while
//! nothing changes: a change of the cloud, the tasks or the orders schedules one tick.

mod checks;
mod client;
mod load_balancers;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{Address, NodeId, Readiness, Spec, SwarmView, Timestamp, TrafficPlan};
use kit_sim::SimNode;

use super::{Simulation, Task};

/// Time until nodes follow a change.
const TICK: Duration = Duration::from_secs(1);

/// Lower limit of that time for each machine, so that large clusters need few ticks.
const TICK_PER_MACHINE: Duration = Duration::from_millis(2);

/// Time after which a node without an order opens its readiness port.
const WITHOUT_ORDER: Duration = Duration::from_mins(1);

/// Time until a load balancer notices that a node without a readiness port is gone.
const HEALTH_CHECK_TIME: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Default)]
pub(super) struct Traffic {
    /// The nodes, until each load balancer has noticed their end.
    agents: BTreeMap<NodeId, Agent>,
    /// Orders of each controller that acts as the leader.
    plans: BTreeMap<Address, TrafficPlan>,
    /// Node with each floating IP.
    holders: BTreeMap<IpAddr, NodeId>,
    balancers: load_balancers::LoadBalancers,
    client: client::Client,
    watch: checks::TrafficWatch,
    due_at: Option<Timestamp>,
}

/// Kit's agent on a node, since the start of its Docker Engine.
#[derive(Debug, Clone)]
struct Agent {
    node: SimNode,
    started_at: Timestamp,
    /// True if it runs, and clients reach it.
    is_reachable: bool,
    readiness: Option<Readiness>,
    /// The leader's last order for the readiness port, and the time since which it holds.
    order: Option<(bool, Timestamp)>,
    reported: Reported,
    /// Time until which a load balancer sends it connections. `None` while its health check passes.
    in_rotation_until: Option<Timestamp>,
}

/// State of a node that the leader learns.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Reported {
    is_open: bool,
    is_withdrawn: bool,
    runs_keepalived: bool,
    probes: BTreeSet<u16>,
}

impl Agent {
    fn new(node: SimNode, at: Timestamp) -> Self {
        Self {
            node,
            started_at: at,
            is_reachable: false,
            readiness: None,
            order: None,
            reported: Reported::default(),
            in_rotation_until: Some(at),
        }
    }

    fn floating_ip(&self) -> Option<IpAddr> {
        self.readiness?.floating_ip.map(IpAddr::from)
    }

    fn can_hold(&self, ip: IpAddr) -> bool {
        self.is_reachable && self.reported.is_open && self.floating_ip() == Some(ip)
    }

    fn is_in_rotation(&self, at: Timestamp) -> bool {
        self.in_rotation_until.is_none_or(|until| at < until)
    }

    /// Takes the answer of a manager with this revision. Only the leader has a `plan`.
    fn accept(&mut self, spec: &Spec, plan: Option<&TrafficPlan>, at: Timestamp) {
        if let Some(group) = spec.group_of(&self.node.address) {
            if self.readiness.is_none() && self.order.is_some_and(|(serves, _)| !serves) {
                // It joined while its group was removed, so its readiness port has never been open.
                self.in_rotation_until = group.readiness.map(|_| at);
            }
            let known = self.readiness.and_then(|it| it.floating_ip);
            self.readiness = group.readiness.map(|own| Readiness {
                floating_ip: plan.map_or(known, |plan| {
                    own.floating_ip
                        .filter(|ip| !plan.taken_ips.contains(&(*ip).into()))
                }),
                ..own
            });
        }
        let Some(plan) = plan else { return };
        if plan.probing.contains(&self.node.id) {
            self.reported.probes.clone_from(&plan.ports);
        }
        if let Some(&serves) = plan.serves.get(&self.node.id)
            && self.order.is_none_or(|(former, _)| former != serves)
        {
            self.order = Some((serves, at));
        }
    }

    /// Opens or closes the readiness port.
    fn follow(&mut self, at: Timestamp) {
        let serves = self
            .order
            .map_or(at >= self.started_at + WITHOUT_ORDER, |(serves, _)| serves);
        self.reported.is_open = serves && self.readiness.is_some();
        if serves {
            self.reported.runs_keepalived = self.floating_ip().is_some();
        }
        self.reported.is_withdrawn = self.withdrawn_at().is_some_and(|from| at >= from);
        if self.is_reachable && (serves || self.readiness.is_none()) {
            self.in_rotation_until = None;
        } else {
            let delay = self.readiness.map_or(HEALTH_CHECK_TIME, |it| it.delay);
            self.in_rotation_until.get_or_insert(at + delay);
        }
    }

    fn withdrawn_at(&self) -> Option<Timestamp> {
        let (_, since) = self.order.filter(|(serves, _)| !serves)?;
        Some(since + self.readiness?.delay)
    }

    /// Returns the times at which it changes by itself.
    fn timers(&self) -> impl Iterator<Item = Timestamp> {
        let waits = self.order.is_none() && self.readiness.is_some();
        let opens_at = waits.then(|| self.started_at + WITHOUT_ORDER);
        [opens_at, self.withdrawn_at(), self.in_rotation_until]
            .into_iter()
            .flatten()
    }
}

impl Simulation {
    fn has_readiness(&self) -> bool {
        self.cluster
            .spec()
            .groups
            .values()
            .any(|group| group.readiness.is_some())
    }

    /// Schedules a tick, because something has changed that traffic depends on.
    pub(super) fn touch_traffic(&mut self) {
        if !self.scheduler.is_empty() || self.has_readiness() || !self.traffic.balancers.is_empty()
        {
            self.schedule_traffic(self.at + self.traffic_tick());
        }
    }

    fn traffic_tick(&self) -> Duration {
        TICK.max(TICK_PER_MACHINE * self.cloud.live_machine_count())
    }

    fn schedule_traffic(&mut self, at: Timestamp) {
        if self.traffic.due_at.is_none_or(|due_at| at < due_at) {
            self.tasks.cancel(|task| matches!(task, Task::Traffic));
            self.traffic.due_at = Some(at);
            self.schedule(at, Task::Traffic);
        }
    }

    /// Publishes the orders of a controller that has handled an event.
    pub(super) fn publish_orders(&mut self, member: &Address) {
        let plan = self
            .running(member)
            .and_then(|it| it.reconciler.traffic_plan());
        if plan != self.traffic.plans.get(member) {
            match plan.cloned() {
                Some(plan) => self.traffic.plans.insert(member.clone(), plan),
                None => self.traffic.plans.remove(member),
            };
            self.touch_traffic();
        }
    }

    /// Returns the controller that gives orders to the nodes that are not cut off.
    pub(super) fn source_of_orders(&self) -> Option<&Address> {
        let answers = |member: &&Address| {
            self.controllers.get(*member).is_some_and(|it| {
                it.running.is_some()
                    && it.frozen_until <= self.at
                    && self
                        .cloud
                        .machine(&it.machine)
                        .is_some_and(|it| !it.is_cut_off())
            })
        };
        let sources = self.traffic.plans.keys().filter(answers);
        sources.max_by_key(|member| self.history.leader.as_ref() == Some(*member))
    }

    /// Lets nodes, floating IPs and load balancers follow the changes since the last tick.
    pub(super) fn advance_traffic(&mut self) {
        let at = self.at;
        self.traffic.due_at = None;
        if self.advance_agents() | self.advance_targets() {
            self.wake_controllers_if(|_, _, running| running.polling.lists_machines());
            self.note_check();
        }
        self.move_floating_ips();
        self.count_requests();
        let deadline = self.check_vacant_ips();
        let timers = self.traffic.agents.values().flat_map(Agent::timers);
        let thaws = self.controllers.values().map(|it| it.frozen_until);
        let timers = timers
            .chain(thaws)
            .chain(self.traffic.balancers.timers())
            .chain(deadline);
        if let Some(next) = timers.filter(|timer| *timer > at).min() {
            self.schedule_traffic(next.max(at + (self.traffic_tick() - TICK)));
        }
    }

    /// Returns true if the report of a node has changed.
    fn advance_agents(&mut self) -> bool {
        let (at, mut has_changed) = (self.at, false);
        let mut agents = std::mem::take(&mut self.traffic.agents);
        let spec = Arc::clone(self.history.spec().unwrap_or(&self.wanted));
        let plan = self
            .source_of_orders()
            .map(|member| &self.traffic.plans[member]);
        agents.values_mut().for_each(|it| it.is_reachable = false);
        for node in self.cloud.sim_nodes() {
            let agent = agents
                .entry(node.id.clone())
                .or_insert_with(|| Agent::new(node.clone(), at));
            let machine = node.machine.as_ref().and_then(|id| self.cloud.machine(id));
            if machine.is_some_and(|it| it.frozen) {
                continue;
            }
            agent.reported.runs_keepalived &= node.machine == agent.node.machine;
            if !node.runs || !agent.node.runs || node.machine != agent.node.machine {
                (agent.order, agent.started_at) = (None, at);
            }
            agent.is_reachable = node.runs && machine.is_some_and(|it| !it.is_cut_off());
            agent.node = node;
        }
        agents.retain(|id, agent| {
            let before = std::mem::take(&mut agent.reported);
            agent.reported.runs_keepalived = before.runs_keepalived;
            if agent.is_reachable {
                agent.accept(&spec, plan, at);
            }
            agent.follow(at);
            has_changed |= before != agent.reported;
            agent.is_reachable || agent.is_in_rotation(at) || self.cloud.node(id).is_some()
        });
        self.traffic.agents = agents;
        has_changed
    }

    /// Does what keepalived does: an address moves only when its node gives it up or fails.
    fn move_floating_ips(&mut self) {
        let Traffic {
            agents, holders, ..
        } = &mut self.traffic;
        let is_lost =
            |ip: &IpAddr, node: &mut NodeId| agents.get(node).is_none_or(|it| !it.can_hold(*ip));
        let lost = Vec::from_iter(holders.extract_if(.., is_lost));
        for (id, agent) in agents.iter() {
            if let Some(ip) = agent.floating_ip().filter(|ip| agent.can_hold(*ip)) {
                holders.entry(ip).or_insert_with(|| id.clone());
            }
        }
        for (ip, node) in lost {
            self.check_hand_over(ip, &node);
        }
    }

    /// Adds the reports of all nodes, if the planner needs more than those of the managers.
    pub(super) fn add_traffic(&self, swarm: &mut SwarmView) {
        if !self.has_readiness() && !self.scheduler.has_mesh_port() {
            return;
        }
        swarm.traffic.clear();
        let orders = self
            .source_of_orders()
            .map(|member| &self.traffic.plans[member]);
        for (node, mut report) in swarm
            .nodes
            .iter()
            .filter_map(|it| self.cloud.traffic_of(it))
        {
            let agent = self.traffic.agents.get(&node);
            let agent = agent.filter(|it| it.node.generation == report.generation);
            let is = |holds: fn(&Reported) -> bool| agent.is_some_and(|it| holds(&it.reported));
            // The leader knows that a node opens its port with the next order.
            let reopens = orders.is_some_and(|plan| plan.serves.get(&node) == Some(&true));
            report.serves = is(|it| it.is_open);
            report.runs_keepalived = is(|it| it.runs_keepalived);
            report.is_withdrawn = is(|it| it.is_withdrawn) && !reopens;
            if let Some(agent) = agent {
                let probe = |port: &u16| (*port, self.mesh_answers(*port, &agent.node));
                report.ports = agent.reported.probes.iter().map(probe).collect();
            }
            swarm.traffic.insert(node, report);
        }
    }

    /// Describes a node that gets no connections yet, or a floating IP without a node (I21).
    pub(super) fn missing_traffic(&self) -> Option<String> {
        let is_closed = |node: &SimNode| {
            let Some(readiness) = self
                .wanted
                .group_of(&node.address)
                .and_then(|it| it.readiness)
            else {
                return false;
            };
            match readiness.floating_ip {
                Some(ip) => !self.traffic.holders.contains_key(&ip.into()),
                None => self
                    .traffic
                    .agents
                    .get(&node.id)
                    .is_none_or(|it| !it.reported.is_open),
            }
        };
        let closed = self
            .cloud
            .sim_nodes()
            .filter(|node| node.healthy)
            .find(is_closed);
        closed
            .map(|node| format!("the readiness port of {} is closed", node.address))
            .or_else(|| self.missing_target())
    }
}
