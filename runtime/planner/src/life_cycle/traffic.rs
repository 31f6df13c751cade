//! Checks of a node's published ports, and the orders for its readiness port and its probes.
//!
//! A node probes the published ports at its own address, because a firewall may hide them from the
//! leader. A port that does not answer there counts only if it answers on a *witness*: a node that
//! the update has not changed, of the same group if it has one. So a service that is down, or a
//! group that never had the routing mesh, stops no update.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use kit_model::{
    Availability, Condition, GroupSpec, Node, NodeId, Operation, TrafficPlan, Workload,
};

use crate::builder::PlanBuilder;
use crate::facts::Facts;
use crate::facts::member::MemberContext;
use crate::facts::traffic::{Ports, Proxy};
use crate::reconcile_state::timers::Timer;
use crate::step::{StepResult, wait_until};

/// Waits until the published ports answer on the new node of a member. Returns the failure once
/// a port has been silent for the whole time. A node that does not report passes after half a minute.
pub(super) fn port_failure<'s>(
    facts: &'s Facts<'s>,
    member: &MemberContext<'s>,
    node: &Node,
) -> StepResult<Option<String>> {
    let policy = facts.policy;
    let state = match facts.services() {
        Ok(_) => facts.ports_of(node, facts.mesh_ports()),
        Err(_) => Ports::Unknown,
    };
    match state {
        Ports::Answer => Ok(None),
        Ports::Unknown => {
            let left = facts.healthy_left(&member.address, policy.report_timeout);
            wait_until(left, |_| Condition::ProbingPorts).map(|()| None)
        }
        Ports::Silent(port) => {
            // The cluster state keeps 40 characters of the failure of a slot.
            let why = format!("port {port} answers only on other nodes");
            match facts.left(Timer::Silent, node.id.as_str(), policy.ports_timeout) {
                left if left.is_zero() => Ok(Some(why)),
                left => Err(Condition::HealthCheck { why, left }.into()),
            }
        }
    }
}

/// Checks that the readiness port of a new node is open, before that of the next node closes.
pub(super) fn check_announced<'s>(
    plan: &PlanBuilder<'s>,
    member: &MemberContext<'s>,
    node: &Node,
) -> StepResult {
    let facts = plan.facts;
    let is_closed = facts.traffic_of(node).is_some_and(|report| !report.serves)
        && (node.availability == Availability::Active || !has_better_peer(plan, node));
    let Some(readiness) = member.group.readiness.filter(|_| is_closed) else {
        return Ok(());
    };
    let left = facts.healthy_left(&member.address, member.group.service_timeout);
    wait_until(left, |_| Condition::Announcing {
        port: readiness.port,
    })
}

/// Returns the orders for the nodes. They follow from committed operations only. Where a node
/// or its member is unknown, its readiness port stays as it is.
pub(crate) fn plan_traffic(plan: &PlanBuilder<'_>) -> TrafficPlan {
    let facts = plan.facts;

    let is_taken = |ip: &IpAddr| {
        let mut machines = facts.inventory.live_machines();
        machines.any(|machine| machine.ip == Some(*ip))
    };
    let mut orders = TrafficPlan {
        ports: facts.mesh_ports().clone(),
        pulls: plan.pulls.clone(),
        taken_ips: facts.spec.floating_ips().filter(is_taken).collect(),
        uses_legacy_vrrp: legacy_vrrp(facts),
        transferring: facts
            .state
            .data_moves
            .transfer
            .iter()
            .flat_map(|it| it.nodes.clone())
            .collect(),
        ..TrafficPlan::default()
    };
    if orders.ports.is_empty() && facts.swarm.traffic.is_empty() {
        return orders;
    }
    for node in &facts.swarm.nodes {
        let Some(address) = &node.address else {
            continue;
        };
        let operation = facts.state.intent(address);
        let has_readiness = facts.group_or_removed(address.group()).readiness.is_some();
        if has_readiness {
            orders
                .groups
                .insert(node.id.clone(), address.group().to_owned());
        }
        let mut machines = facts.observed.member(address).live();
        let machine = machines
            .find(|machine| Some(machine.ownership.generation) == node.generation)
            .filter(|_| has_readiness);
        let last_good = facts.state.last_good.get(address.group());
        let mut probes = operation.is_some_and(|operation| {
            operation.is_update()
                || operation.availability.is_some()
                || last_good.is_some_and(|good| *good != operation.revision)
        });
        let is_leaving =
            |machine| operation.is_some() && (plan.is_leaving(machine) || plan.yields_ip(node));
        let serves = match (machine, facts.traffic_of(node)) {
            (None, _) => None,
            (Some(machine), _) if is_leaving(machine) => {
                (!awaits_next_holder(plan, node)).then_some(false)
            }
            (Some(_), None) => None,
            (Some(_), Some(_)) if has_better_peer(plan, node) => Some(false),
            (Some(_), Some(report)) if report.serves => Some(true),
            (Some(_), Some(_)) => {
                probes = true;
                match operation.is_some_and(|it| lacks_host_port(facts, node, it)) {
                    true => Some(false),
                    false => may_serve(facts, node, &orders.ports),
                }
            }
        };
        orders
            .serves
            .extend(serves.map(|serves| (node.id.clone(), serves)));
        if probes && !orders.ports.is_empty() {
            let nodes = facts.witnesses(node).into_iter().chain([node]);
            orders.probing.extend(nodes.map(|node| node.id.clone()));
        }
    }
    orders
}

/// Returns [`TrafficPlan::uses_legacy_vrrp`]. A group leaves it together, once each of its nodes has
/// reported that it can. A node without a report may still have an earlier `kitc`.
fn legacy_vrrp(facts: &Facts<'_>) -> BTreeMap<NodeId, bool> {
    let mut orders = BTreeMap::new();
    let ips = facts
        .spec
        .groups
        .values()
        .filter_map(GroupSpec::floating_ip);
    for ip in ips {
        let has_ip = |node: &&Node| {
            node.address
                .iter()
                .any(|own| facts.group_or_removed(own.group()).floating_ip() == Some(ip))
        };
        let nodes = || facts.swarm.nodes.iter().filter(has_ip);
        let reports = || nodes().filter_map(|node| Some((node, facts.traffic_of(node)?)));
        let any = |value| reports().any(|(_, report)| report.uses_legacy_vrrp == value);
        let is_legacy = any(None) || (any(Some(true)) && reports().count() < nodes().count());
        orders.extend(reports().map(|(node, _)| (node.id.clone(), is_legacy)));
    }
    orders
}

/// True for a short time while only a leaving node can hold its floating IP. A drained peer opens
/// its port only now, and a new leader has yet to hear from the others.
fn awaits_next_holder(plan: &PlanBuilder<'_>, node: &Node) -> bool {
    let facts = plan.facts;
    let Some(address) = &node.address else {
        return false;
    };
    // After a rename, the holder is in a group that the revision removes.
    let Some(ip) = facts.group_or_removed(address.group()).floating_ip() else {
        return false;
    };
    // The gate waits for `report_timeout` longer than the delay, and the node needs a part of that.
    let limit = facts.policy.report_timeout * 2 / 3;
    (facts.can_hold_ip(node) || facts.awaits_reports(ip))
        && facts.peers(node, ip).any(|peer| !facts.spec.removes(peer))
        && !facts.peers(node, ip).any(|peer| plan.keeps_ip(peer))
        && (facts.awaits_reports(ip) || !plan.gate().notice_left(address, limit).is_zero())
}

/// True if a node must leave the floating IP of its group to another one: it is drained or
/// paused, it lacks a task with a port of the host, or it fails a probe. No two nodes are better than
/// each other, so one always keeps its port open. A removed node needs a standby itself.
fn has_better_peer(plan: &PlanBuilder<'_>, node: &Node) -> bool {
    let facts = plan.facts;
    let Some(ip) = facts.floating_ip_of(node) else {
        return leaves_load_balancer(facts, node);
    };
    facts.reads_tasks.set(true);
    let proxies = facts.proxies();
    let is_active = node.availability == Availability::Active;
    let failure = |it: &Node| facts.swarm.failing.get(&it.id);
    let serves_more = |peer: &Node| {
        let only_on = |one, other| {
            let services = proxies.iter();
            services.filter(move |service| service.runs_on(one) && !service.runs_on(other))
        };
        let has_all = only_on(node, peer).next().is_none();
        match (facts.fails_requests(node), facts.fails_requests(peer)) {
            (false, true) => !is_active && only_on(peer, node).next().is_some(),
            _ if !is_active => true,
            (true, false) => {
                has_all
                    || proxies
                        .iter()
                        .any(|it| it.runs_on(node) && it.runs_on(peer))
            }
            _ => {
                has_all
                    && (failure(peer) < failure(node)
                        || only_on(peer, node).any(|it| it.service.fits(node)))
            }
        }
    };
    facts.peers(node, ip).any(|peer| {
        peer.availability == Availability::Active
            && !facts.spec.removes(peer)
            && plan.is_standby(peer)
            && serves_more(peer)
    })
}

/// True if a node fails requests, and at least half of its group serves them. Fewer nodes might not
/// handle the load, and most nodes fail together only for a common cause.
fn leaves_load_balancer(facts: &Facts<'_>, node: &Node) -> bool {
    let Some(own) = node.address.as_ref().filter(|_| facts.fails_requests(node)) else {
        return false;
    };
    let group = || {
        facts
            .swarm
            .nodes
            .iter()
            .filter(|it| it.address.iter().any(|it| it.group() == own.group()))
    };
    let serves = |it: &&Node| {
        !facts.fails_requests(it) && facts.traffic_of(it).is_some_and(|report| report.serves)
    };
    group().filter(serves).count() * 2 >= group().count()
}

/// True if a global service publishes a port with `mode: host`, and its task on the node of this
/// operation does not run yet.
fn lacks_host_port<'s>(facts: &'s Facts<'s>, node: &Node, operation: &Operation) -> bool {
    let guard = &facts.state.guard;
    let is_missing = |proxy: &Proxy<'_>| {
        proxy.service.fits(node)
            && guard.excused(&proxy.service.name).is_none()
            && !proxy.runs_on(node)
    };
    operation.availability.unwrap_or(node.availability) == Availability::Active
        && facts.proxies().iter().any(is_missing)
}

/// Decides whether a readiness port opens.
fn may_serve<'s>(facts: &'s Facts<'s>, node: &Node, ports: &BTreeSet<u16>) -> Option<bool> {
    facts.reads_tasks.set(true);
    match (&facts.swarm.workload, facts.ports_of(node, ports)) {
        (Workload::NotRead, _) | (_, Ports::Unknown) => None,
        (_, Ports::Answer) => Some(true),
        (_, Ports::Silent(_)) => Some(false),
    }
}
