//! Facts about published ports, floating IPs and load balancers.

use std::collections::BTreeSet;
use std::net::IpAddr;

use kit_model::{
    Address, MAX_PROBED_PORTS, Node, NodeId, NodeState, ServiceMode, SwarmService, Task, TaskState,
    TrafficReport,
};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::facts::Facts;

/// Number of witnesses from one group. With a second one, no single broken node hides a fault.
const WITNESSES: usize = 2;

/// Result of the probes of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ports {
    /// Each port answers, or does not on a witness either.
    Answer,
    /// It or its witnesses have not probed a port yet.
    Unknown,
    /// This port answers only on other nodes.
    Silent(u16),
}

/// A service for which [`has_host_port`] holds.
pub(crate) struct Proxy<'a> {
    pub(crate) service: &'a SwarmService,
    nodes: FxHashSet<&'a NodeId>,
}

impl Proxy<'_> {
    pub(crate) fn runs_on(&self, node: &Node) -> bool {
        self.nodes.contains(&node.id)
    }
}

impl<'s> Facts<'s> {
    /// True if a node is ready, and reports that it has the floating IP of its group or can take it.
    pub(crate) fn can_hold_ip(&self, node: &Node) -> bool {
        self.traffic_of(node).is_some_and(|report| report.serves) && self.could_hold_ip(node)
    }

    /// True if a node can hold the floating IP, or could once Kit opens its readiness port.
    pub(crate) fn could_hold_ip(&self, node: &Node) -> bool {
        let may_open = || !matches!(self.ports_of(node, self.mesh_ports()), Ports::Silent(_));
        node.is_ready()
            && !self.is_lost(node)
            && self
                .traffic_of(node)
                .is_some_and(|report| report.runs_keepalived && (report.serves || may_open()))
    }

    /// True if a node reports that its ports or its overlay networks do not answer.
    pub(crate) fn fails_requests(&self, node: &Node) -> bool {
        self.swarm
            .failing
            .get(&node.id)
            .is_some_and(|probe| probe.fails_requests())
    }

    /// True while a new leader may still get the first report of a node with the floating IP `ip`.
    pub(crate) fn awaits_reports(&self, ip: IpAddr) -> bool {
        let is_unheard = |node: &Node| {
            node.state != NodeState::Down
                && !self.is_lost(node)
                && (!node.is_ready() || self.traffic_of(node).is_none())
        };
        // The holder may be in a group that the revision removes.
        let has_ip =
            |address: &Address| self.group_or_removed(address.group()).floating_ip() == Some(ip);
        let elected_for = self.reconcile_state.elected_for(self.now);
        !self
            .timer(self.policy.report_timeout, elected_for)
            .is_zero()
            && self
                .swarm
                .nodes
                .iter()
                .any(|node| node.address.iter().any(has_ip) && is_unheard(node))
    }

    /// Returns the nodes of the other members to which the revision gives the floating IP `ip`.
    pub(crate) fn peers(&self, node: &Node, ip: IpAddr) -> impl Iterator<Item = &'s Node> {
        let nodes = self.swarm.nodes.iter();
        nodes.filter(move |other| {
            other.address != node.address && self.floating_ip_of(other) == Some(ip)
        })
    }

    /// Returns a service with a host port whose task finds no room on an idle peer of `node`. That peer
    /// cannot serve the port, so it gets the floating IP `ip` only if no better node has it.
    pub(crate) fn proxy_without_room(&self, node: &Node, ip: IpAddr) -> Option<&'s SwarmService> {
        let is_idle = |peer: &Node| {
            peer.is_ready()
                && !self.is_lost(peer)
                && peer
                    .address
                    .iter()
                    .all(|own| self.state.intent(own).is_none())
        };
        let waits = |task: &Task| {
            task.state == TaskState::Unplaced
                && self
                    .peers(node, ip)
                    .any(|peer| task.node.as_ref() == Some(&peer.id) && is_idle(peer))
        };
        let mut services = self.swarm.workload.services().iter();
        services.find(|service| has_host_port(service) && service.tasks.iter().any(waits))
    }

    pub(crate) fn floating_ip_of(&self, node: &Node) -> Option<IpAddr> {
        self.spec.group_of(node.address.as_ref()?)?.floating_ip()
    }

    /// Returns the last report of a node, unless a former machine of its member has sent that.
    pub(crate) fn traffic_of(&self, node: &Node) -> Option<&'s TrafficReport> {
        let report = self.swarm.traffic.get(&node.id)?;
        (Some(report.generation) == node.generation).then_some(report)
    }

    /// Returns the TCP ports of the routing mesh that have a running task. Empty if the services were
    /// not read.
    pub(crate) fn mesh_ports(&self) -> &BTreeSet<u16> {
        self.mesh_ports.get_or_init(|| {
            let services = self.swarm.workload.services().iter();
            let running = services.filter(|service| running_nodes(service).next().is_some());
            let ports = BTreeSet::from_iter(running.flat_map(SwarmService::mesh_ports));
            ports.into_iter().take(MAX_PROBED_PORTS).collect()
        })
    }

    pub(crate) fn proxies(&self) -> &[Proxy<'s>] {
        let proxy = |service| Proxy {
            service,
            nodes: running_nodes(service).collect(),
        };
        let services = self.swarm.workload.services().iter();
        self.proxies
            .get_or_init(|| services.filter(|it| has_host_port(it)).map(proxy).collect())
    }

    /// Returns the first possible witnesses of each group. They are enough for any node, also for
    /// one of themselves.
    fn possible_witnesses(&self) -> &[&'s Node] {
        self.witnesses.get_or_init(|| {
            let mut counts: FxHashMap<_, usize> = FxHashMap::default();
            let is_needed = |node: &&'s Node| {
                let count = counts
                    .entry(node.address.as_ref().map(Address::group))
                    .or_default();
                let is_taken = *count <= WITNESSES
                    && node.is_ready()
                    && self.traffic_of(node).is_some()
                    && !self.is_new(node);
                *count += usize::from(is_taken);
                is_taken
            };
            self.swarm.nodes.iter().filter(is_needed).collect()
        })
    }

    /// True if an open operation has created the machine of a node.
    fn is_new(&self, node: &Node) -> bool {
        let operation = node.address.as_ref().and_then(|own| self.state.intent(own));
        operation.is_some_and(|operation| node.generation >= Some(operation.generation))
    }

    /// Returns the nodes whose probes show what to expect of `node`: of its group if that has others,
    /// and always a manager.
    pub(crate) fn witnesses(&self, node: &Node) -> Vec<&'s Node> {
        let group = node.address.as_ref().map(Address::group);
        let others = self
            .possible_witnesses()
            .iter()
            .copied()
            .filter(|other| other.id != node.id);
        let peers = others
            .clone()
            .filter(|other| other.address.as_ref().map(Address::group) == group);
        let mut witnesses = Vec::from_iter(peers.take(WITNESSES));
        if witnesses.is_empty() {
            witnesses.extend(others.clone().take(WITNESSES));
        }
        if !witnesses.iter().any(|witness| self.is_trusted(witness)) {
            witnesses.extend(others.filter(|other| self.is_trusted(other)).take(1));
        }
        witnesses
    }

    /// True for the node of a manager, which could give any order anyway.
    fn is_trusted(&self, node: &Node) -> bool {
        node.address
            .as_ref()
            .is_some_and(|own| self.spec.is_in_manager_group(own))
    }

    fn probe(&self, node: &Node, port: u16) -> Option<bool> {
        self.traffic_of(node)?.ports.get(&port).copied()
    }

    /// Returns whether `port` must answer on `node`, or `None` while the witnesses have yet to tell.
    /// It must if it answers in the node's group, and a manager or a second node confirms that. So
    /// neither the word nor the silence of one worker holds up another node.
    fn must_answer(&self, node: &Node, port: u16) -> Option<bool> {
        let witnesses = self.witnesses(node);
        let group = node.address.as_ref().map(Address::group);
        let is_peer = |other: &Node| other.address.as_ref().map(Address::group) == group;
        let has_peers = witnesses.iter().any(|other| is_peer(other));
        let results = || {
            witnesses
                .iter()
                .filter_map(|other| Some((*other, self.probe(other, port)?)))
        };
        let best = |counts: &dyn Fn(&Node) -> bool| {
            results()
                .filter(|(other, _)| counts(other))
                .map(|(_, answers)| answers)
                .max()
        };
        let confirmed = if results().filter(|(_, answers)| *answers).count() > 1 {
            Some(true)
        } else if witnesses.is_empty() || !node.address.iter().any(|own| self.is_only_manager(own))
        {
            best(&|other| self.is_trusted(other))
        } else {
            Some(false)
        };
        match (best(&|other| !has_peers || is_peer(other)), confirmed) {
            (Some(false), _) | (_, Some(false)) => Some(false),
            (in_group, confirmed) => in_group.and(confirmed),
        }
    }

    pub(crate) fn ports_of(&self, node: &Node, ports: &BTreeSet<u16>) -> Ports {
        let mut found = Ports::Answer;
        for port in ports {
            match self.probe(node, *port) {
                Some(true) => {}
                Some(false) if self.swarm.nodes.len() == 1 => {}
                Some(false) => match self.must_answer(node, *port) {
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

pub(crate) fn running_nodes(service: &SwarmService) -> impl Iterator<Item = &NodeId> {
    let running = service
        .tasks
        .iter()
        .filter(|it| it.state == TaskState::Running);
    running.filter_map(|task| task.node.as_ref())
}

/// True for a global service that publishes a port with `mode: host`, as a reverse proxy does.
pub(crate) fn has_host_port(service: &SwarmService) -> bool {
    service.mode == ServiceMode::Global && service.ports.iter().any(|port| !port.is_ingress)
}
