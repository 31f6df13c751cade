//! Checks of a node's published ports, and the orders for its readiness port and its probes.
//!
//! A node probes the published ports at its own address, because a firewall may hide them from the
//! leader. A port that does not answer there counts only if it answers on a *witness*: a node that
//! the update has not changed, of the same group if it has one. So a service that is down, or a
//! group that never had the routing mesh, stops no update.

use std::collections::BTreeSet;
use std::net::IpAddr;

use kit_model::{
    Address, Availability, Condition, GroupSpec, MAX_PROBED_PORTS, Node, NodeId, Operation, Phase,
    ServiceMode, SwarmService, TaskState, TrafficPlan, TrafficReport, Workload,
};

use crate::plan::facts::wait_until;
use crate::plan::{MemberContext, PlanInput, Planner, StepResult};
use crate::timers::Timer;

/// Number of witnesses. With a second one, no single broken node hides a fault.
const WITNESSES: usize = 2;

/// Result of the probes of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ports {
    /// Each port answers, or does not on a witness either.
    Answer,
    /// It or its witnesses have not probed a port yet.
    Unknown,
    /// This port answers only on other nodes.
    Silent(u16),
}

fn running_nodes(service: &SwarmService) -> impl Iterator<Item = &NodeId> {
    let running = service
        .tasks
        .iter()
        .filter(|it| it.state == TaskState::Running);
    running.filter_map(|task| task.node.as_ref())
}

fn runs(service: &SwarmService, node: &Node) -> bool {
    running_nodes(service).any(|id| *id == node.id)
}

/// True for a global service that publishes a port with `mode: host`, as a reverse proxy does.
fn has_host_port(service: &SwarmService) -> bool {
    service.mode == ServiceMode::Global && service.ports.iter().any(|port| !port.is_ingress)
}

impl<'s> PlanInput<'s> {
    /// True if a node is ready, and reports that it has the floating IP of its group or can take it.
    pub(crate) fn can_hold_ip(&self, node: &Node) -> bool {
        let report = self.traffic_of(node);
        node.is_ready() && report.is_some_and(|report| report.serves && report.runs_keepalived)
    }

    /// Returns the nodes of the other members to which the revision gives the floating IP `ip`.
    pub(crate) fn peers(&self, node: &Node, ip: IpAddr) -> impl Iterator<Item = &'s Node> {
        let nodes = self.swarm.nodes.iter();
        nodes.filter(move |other| {
            other.address != node.address && self.floating_ip_of(other) == Some(ip)
        })
    }

    fn floating_ip_of(&self, node: &Node) -> Option<IpAddr> {
        self.spec.group_of(node.address.as_ref()?)?.floating_ip()
    }

    /// Returns the last report of a node, unless a former machine of its member has sent that.
    pub(crate) fn traffic_of(&self, node: &Node) -> Option<&'s TrafficReport> {
        let report = self.swarm.traffic.get(&node.id)?;
        (Some(report.generation) == node.generation).then_some(report)
    }

    /// Returns the TCP ports of the routing mesh that have a running task. Empty if the services were
    /// not read.
    fn mesh_ports(&self) -> BTreeSet<u16> {
        let services = self.swarm.workload.services().iter();
        let running = services.filter(|service| running_nodes(service).next().is_some());
        let ports = BTreeSet::from_iter(running.flat_map(SwarmService::mesh_ports));
        ports.into_iter().take(MAX_PROBED_PORTS).collect()
    }

    /// True if an open operation has created the machine of a node.
    fn is_new(&self, node: &Node) -> bool {
        let operation = node.address.as_ref().and_then(|own| self.state.intent(own));
        operation.is_some_and(|operation| node.generation >= Some(operation.generation))
    }

    fn witnesses(&self, node: &Node) -> Vec<&'s Node> {
        let group = node.address.as_ref().map(Address::group);
        let others = self.swarm.nodes.iter().filter(|other| {
            other.id != node.id
                && other.is_ready()
                && self.traffic_of(other).is_some()
                && !self.is_new(other)
        });
        let peers = others
            .clone()
            .filter(|other| other.address.as_ref().map(Address::group) == group);
        match Vec::from_iter(peers.take(WITNESSES)) {
            peers if peers.is_empty() => others.take(WITNESSES).collect(),
            peers => peers,
        }
    }

    fn ports_of(&self, node: &Node, ports: &BTreeSet<u16>) -> Ports {
        let result = |node: &Node, port| self.traffic_of(node)?.ports.get(port).copied();
        let mut found = Ports::Answer;
        for port in ports {
            let elsewhere = || {
                let witnesses = self.witnesses(node).into_iter();
                witnesses.filter_map(|other| result(other, port)).max()
            };
            match result(node, port) {
                Some(true) => {}
                Some(false) if self.swarm.nodes.len() == 1 => {}
                Some(false) => match elsewhere() {
                    Some(true) => return Ports::Silent(*port),
                    Some(false) => {}
                    None => found = Ports::Unknown,
                },
                None => found = Ports::Unknown,
            }
        }
        found
    }
}

impl<'s> Planner<'s> {
    /// Waits until the published ports answer on the new node of a member. Returns the failure once
    /// a port has been silent for the whole time. A node that does not report passes after half a minute.
    pub(crate) fn port_failure(
        &self,
        member: &MemberContext<'s>,
        node: &Node,
    ) -> StepResult<Option<String>> {
        let (input, policy) = (self.input, self.input.policy);
        let state = match input.services() {
            Ok(_) => input.ports_of(node, &input.mesh_ports()),
            Err(_) => Ports::Unknown,
        };
        match state {
            Ports::Answer => Ok(None),
            Ports::Unknown => {
                let left = input.healthy_left(&member.address, policy.report_timeout);
                wait_until(left, |_| Condition::ProbingPorts).map(|()| None)
            }
            Ports::Silent(port) => {
                // The cluster state keeps 40 characters of the failure of a slot.
                let why = format!("port {port} answers only on other nodes");
                match input.left(Timer::Silent, node.id.as_str(), policy.ports_timeout) {
                    left if left.is_zero() => Ok(Some(why)),
                    left => Err(Condition::HealthCheck { why, left }),
                }
            }
        }
    }

    /// Checks that the readiness port of a new node is open, before that of the next node closes.
    pub(crate) fn check_announced(&self, member: &MemberContext<'s>, node: &Node) -> StepResult {
        let input = self.input;
        let is_closed = input.traffic_of(node).is_some_and(|report| !report.serves)
            && (node.availability == Availability::Active || !self.has_better_peer(node));
        let Some(readiness) = member.group.readiness.filter(|_| is_closed) else {
            return Ok(());
        };
        let left = input.healthy_left(&member.address, member.group.service_timeout);
        wait_until(left, |_| Condition::Announcing {
            port: readiness.port,
        })
    }

    /// Returns the orders for the nodes. They follow from committed operations only. Where a node
    /// or its member is unknown, its readiness port stays as it is.
    pub(crate) fn plan_traffic(&self) -> TrafficPlan {
        let input = self.input;
        let floating_ips = input
            .spec
            .groups
            .values()
            .filter_map(GroupSpec::floating_ip);
        let is_taken = |ip: &IpAddr| {
            let mut machines = input.inventory.live_machines();
            machines.any(|machine| machine.ip == Some(*ip))
        };
        let mut plan = TrafficPlan {
            ports: input.mesh_ports(),
            taken_ips: floating_ips.filter(is_taken).collect(),
            ..TrafficPlan::default()
        };
        if plan.ports.is_empty() && input.swarm.traffic.is_empty() {
            return plan;
        }
        for node in &input.swarm.nodes {
            let Some(address) = &node.address else {
                continue;
            };
            let operation = input.state.intent(address);
            let has_readiness = input.group_or_removed(address.group()).readiness.is_some();
            let mut machines = input.observed.member(address).live();
            let machine = machines
                .find(|machine| Some(machine.ownership.generation) == node.generation)
                .filter(|_| has_readiness);
            let last_good = input.state.last_good.get(address.group());
            let mut probes = operation.is_some_and(|operation| {
                operation.is_update()
                    || operation.availability.is_some()
                    || last_good.is_some_and(|good| *good != operation.revision)
            });
            let is_leaving = |machine| {
                operation.is_some_and(|operation| {
                    self.is_leaving(machine)
                        || (!input.spec.contains(address) && operation.phase != Phase::Undo)
                })
            };
            let serves = match (machine, input.traffic_of(node)) {
                (None, _) => None,
                (Some(machine), _) if is_leaving(machine) => Some(false),
                (Some(_), None) => None,
                (Some(_), Some(_)) if self.has_better_peer(node) => Some(false),
                (Some(_), Some(report)) if report.serves => Some(true),
                (Some(_), Some(_)) => {
                    probes = true;
                    match operation.is_some_and(|it| self.lacks_host_port(node, it)) {
                        true => Some(false),
                        false => self.may_serve(node, &plan.ports),
                    }
                }
            };
            plan.serves
                .extend(serves.map(|serves| (node.id.clone(), serves)));
            if probes && !plan.ports.is_empty() {
                let nodes = input.witnesses(node).into_iter().chain([node]);
                plan.probing.extend(nodes.map(|node| node.id.clone()));
            }
        }
        plan
    }

    /// True if a node can hold a floating IP, and no operation is about to change that.
    pub(crate) fn is_standby(&self, node: &Node) -> bool {
        let state = &*self.next_state;
        let is_idle = |address| state.intent(address).is_none();
        self.input.can_hold_ip(node) && node.address.as_ref().is_some_and(is_idle)
    }

    /// True if a node must leave the floating IP of its group to another one: it is drained or
    /// paused, or it lacks a task with a port of the host. The other node runs all such tasks that
    /// this one does, so one node always keeps its port open.
    fn has_better_peer(&self, node: &Node) -> bool {
        let input = self.input;
        let Some(ip) = input.floating_ip_of(node) else {
            return false;
        };
        input.reads_tasks.set(true);
        let services = input.swarm.workload.services().iter();
        let proxies = Vec::from_iter(services.filter(|service| has_host_port(service)));
        let has_all_and_more = |peer: &Node| {
            let only_on = |one, other| {
                let services = proxies.iter();
                services.filter(move |service| runs(service, one) && !runs(service, other))
            };
            only_on(node, peer).next().is_none()
                && only_on(peer, node).any(|service| service.fits(node))
        };
        input.peers(node, ip).any(|peer| {
            peer.availability == Availability::Active
                && self.is_standby(peer)
                && (node.availability != Availability::Active || has_all_and_more(peer))
        })
    }

    /// True if a global service publishes a port with `mode: host`, and its task on the node of this
    /// operation does not run yet.
    fn lacks_host_port(&self, node: &Node, operation: &Operation) -> bool {
        let guard = &self.input.state.guard;
        let is_missing = |service: &SwarmService| {
            has_host_port(service)
                && service.fits(node)
                && guard.excused(&service.name).is_none()
                && !runs(service, node)
        };
        operation.availability.unwrap_or(node.availability) == Availability::Active
            && self.input.swarm.workload.services().iter().any(is_missing)
    }

    /// Decides whether a readiness port opens.
    fn may_serve(&self, node: &Node, ports: &BTreeSet<u16>) -> Option<bool> {
        let input = self.input;
        input.reads_tasks.set(true);
        match (&input.swarm.workload, input.ports_of(node, ports)) {
            (Workload::NotRead, _) | (_, Ports::Unknown) => None,
            (_, Ports::Answer) => Some(true),
            (_, Ports::Silent(_)) => Some(false),
        }
    }
}
