//! The checks of I33. They read the world, the operator's file, and the forecasts that the operator
//! has seen. Of the cluster state, they read only when a termination became final.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use kit_model::{
    Action, Address, Availability, ClusterState, Condition, GroupSpec, MachineId, NodeId, Now,
    Timestamp,
};
use kit_planner::{Specs, forecast, identify_nodes};
use kit_sim::{Sender, SimNode};

use crate::fault::FaultKind;
use crate::history::{Actor, SentCall};
use crate::simulation::Simulation;

/// Time for which Kit may act on what it saw before a failure or a recovery: an observation, a slow
/// write, and a lease.
const MAX_UNNOTICED: Duration = Duration::from_secs(30);

/// Time for which a floating IP may have no node although one could take it. A node without an order
/// waits for a minute, and the Swarm needs as long to know its nodes after an election.
const MAX_VACANT: Duration = Duration::from_secs(90);

/// Time after which Kit stops waiting for a load balancer whose provider does not answer.
const DEREGISTER_TIMEOUT: Duration = Duration::from_mins(3);

/// Faults during which neither a command nor the leader gets a true listing.
const BLINDING: [FaultKind; 4] = [
    FaultKind::Throttle,
    FaultKind::Lag,
    FaultKind::PartialListing,
    FaultKind::UnknownState,
];

#[derive(Debug, Clone, Default)]
pub(super) struct TrafficWatch {
    /// Time of the last command that found no change under way.
    changing_since: Timestamp,
    /// Services that the forecasts have named since then.
    named: BTreeSet<String>,
    /// True if a fault has falsified the listing for one of those forecasts.
    was_blind: bool,
    /// Each former revision, and the time at which another one was committed.
    former_files: Vec<(std::sync::Arc<kit_model::Spec>, Timestamp)>,
    /// End of the last freeze of a controller that gave orders.
    leader_frozen_until: Option<Timestamp>,
    /// Floating IPs without a node, by each node that could take them, with the start of that.
    vacant_since: BTreeMap<NodeId, Timestamp>,
    /// Last time at which each member could hold its floating IP.
    could_hold_at: BTreeMap<Address, Timestamp>,
    /// Machines whose termination was committed while they suffered from a fault.
    given_up_in_fault: BTreeSet<MachineId>,
}

impl Simulation {
    /// Records that the controller of `member` answers no node until this time.
    pub(in crate::simulation) fn note_freeze(&mut self, member: &Address, until: Timestamp) {
        if self.traffic.plans.contains_key(member) {
            let watch = &mut self.traffic.watch;
            watch.leader_frozen_until = Some(until).max(watch.leader_frozen_until);
            self.touch_traffic();
        }
    }

    /// Records the machines with a fault that the cluster state `new` gives up.
    pub(in crate::simulation) fn note_repairs(&mut self, new: &ClusterState) {
        let since = self.damage.before_stall(self.at - MAX_UNNOTICED);
        let known = std::mem::take(&mut self.traffic.watch.given_up_in_fault);
        for (address, operation) in &new.operations {
            let is_repair =
                |id: &&MachineId| known.contains(*id) || self.damage.was_hit(address, since);
            let machines = operation.pending_termination.iter().filter(is_repair);
            self.traffic
                .watch
                .given_up_in_fault
                .extend(machines.cloned());
        }
    }

    /// Records the forecast that the operator sees before the commit of `next`.
    pub(in crate::simulation) fn read_forecast(&mut self, next: &ClusterState) {
        if next.revision != self.wanted.revision {
            let former = (std::sync::Arc::clone(&self.wanted), self.at);
            self.traffic.watch.former_files.push(former);
        }
        if self.scheduler.is_empty() {
            return;
        }
        if self.is_at_rest() {
            let watch = &mut self.traffic.watch;
            (watch.changing_since, watch.was_blind) = (self.at, false);
            watch.named.clear();
        }
        self.traffic.watch.was_blind |= self.damage.had(&BLINDING, self.at);
        let accepted = self
            .blocked()
            .iter()
            .filter_map(|blocked| match &blocked.reason {
                Condition::ServiceWouldEnd { service, .. }
                | Condition::WaitingForRoom { service, .. }
                    if next.guard.may_end =>
                {
                    Some(service.clone())
                }
                Condition::ServiceHarmed(harm) if next.guard.stopped.is_none() => {
                    Some(harm.shortage.service.clone())
                }
                _ => None,
            });
        // The status names the service for which the operator allows an outage, or ends a stop.
        let accepted = Vec::from_iter(accepted);
        self.traffic.watch.named.extend(accepted);
        // No request of a service that is down fails because of the change.
        self.traffic
            .watch
            .named
            .extend(self.scheduler.services_without_tasks());
        // A listing draws random numbers, and a check must not change the run.
        let Ok(inventory) =
            self.cloud
                .clone()
                .list(&Sender::Operator, &self.uid, &[], Now::default())
        else {
            return;
        };
        let inventory = self.list_hosts(&Sender::Operator, inventory);
        let mut swarm = self.cloud.true_nodes();
        self.scheduler.add_tasks(&mut swarm, true);
        let specs: Specs = self.history.specs.values().cloned().collect();
        let (swarm, mut next) = (identify_nodes(&swarm, &inventory), next.clone());
        kit_planner::choose_slots(&specs, &inventory, &swarm, &mut next);
        let seen = forecast(&specs, &inventory, &swarm, &next, None);
        if let Some(services) = seen.services {
            self.add_line(
                crate::TimelineActor::Operator,
                "forecast",
                kit_model::Level::Debug,
                None,
                &services,
            );
            self.traffic
                .watch
                .named
                .extend(services.affected.into_iter().map(|it| it.name));
        }
    }

    /// Checks a service that has lost its last tasks, which ran on the members `last`.
    pub(in crate::simulation) fn check_outage(&mut self, service: &str, last: &[&Address]) {
        let watch = &self.traffic.watch;
        let since = watch.changing_since - MAX_UNNOTICED;
        // A forecast assumes that no node fails, and that the services stay as they are.
        let is_overtaken = self
            .damage
            .hit_since(since)
            .any(|member| self.may_host(member, service))
            || self.damage.had(
                &[
                    FaultKind::Load,
                    FaultKind::Deploy,
                    FaultKind::DeployData,
                    FaultKind::SlowStart,
                ],
                watch.changing_since,
            )
            || self.scheduler.had_late_drain_since(since)
            || self.suffers_from_image(service);
        // A range allows scale-downs, and no command precedes them.
        let is_scaled_down = |member: &&Address| {
            self.wanted.group_of(member).is_some_and(|group| {
                let live = self.cloud.machines().filter(|it| !it.state.is_terminal());
                let size = live
                    .filter(|it| it.ownership.address.group() == group.name)
                    .count();
                let mut own = self.cloud.live_machines_at(member);
                group
                    .autoscale
                    .as_ref()
                    .is_some_and(|range| size > range.min as usize)
                    && own.all(|machine| machine.ownership.content == group.content)
            })
        };
        if watch.named.contains(service)
            || watch.was_blind
            || is_overtaken
            || last.iter().all(is_scaled_down)
        {
            return;
        }
        let what = format!(
            "no forecast has named service {service}, but it loses its last task on {}",
            last[0]
        );
        self.report_violation("I33", what);
    }

    /// Checks a request of a controller just before it takes effect.
    pub(in crate::simulation) fn check_connections(&mut self, sent: &SentCall) {
        // Only a fault delays a request beyond its lease. The operator's own ones end an outage,
        // or follow `--allow-outage`.
        if self.at >= sent.at + self.policy.lease_duration || matches!(sent.by, Actor::Operator(_))
        {
            return;
        }
        let (node, verb) = match &sent.call.action {
            Action::TerminateMachine { machine } | Action::RebootMachine { machine } => {
                (self.cloud.node_on(machine), "stops")
            }
            Action::SetAvailability {
                node,
                availability: Availability::Drain,
                ..
            } => {
                // A node that the file drains goes on forwarding connections.
                let is_by_file = |node: &SimNode| {
                    let mut groups = self
                        .history
                        .specs
                        .values()
                        .filter_map(|it| it.group_of(&node.address));
                    groups.any(|it| it.availability_of(&node.address) == Availability::Drain)
                };
                (
                    self.cloud.node(node).filter(|node| !is_by_file(node)),
                    "drains",
                )
            }
            _ => return,
        };
        self.check_withdrawn(node, verb);
    }

    /// Checks that no load balancer that Kit can tell sends connections to a node.
    pub(in crate::simulation) fn check_withdrawn(&mut self, node: Option<SimNode>, verb: &str) {
        let Some(node) = node.filter(|node| node.healthy && !node.impersonates) else {
            return;
        };
        let (at, address) = (self.at, &node.address);
        let agent = self.traffic.agents.get(&node.id);
        let Some(agent) = agent.filter(|it| it.node.machine == node.machine) else {
            return;
        };
        // A repair does not wait, also if the node has returned since Kit decided it.
        let given_up = &self.traffic.watch.given_up_in_fault;
        if self
            .damage
            .was_hit(address, self.damage.before_stall(at - MAX_UNNOTICED))
            || node.machine.iter().any(|id| given_up.contains(id))
        {
            return;
        }
        // Kit cannot prove whose node it is if a person demotes a manager that has only just joined.
        if !node.votes
            && self.wanted.managers().contains(address)
            && self.history.may_rejoin.contains(address)
        {
            return;
        }
        let balancer = node
            .machine
            .as_ref()
            .and_then(|id| self.traffic.balancers.user_of(id));
        // A frozen leader sends no orders, and its wait for the node's confirmation has a limit.
        let notice = agent
            .readiness
            .map(|it| it.delay + self.policy.report_timeout)
            .unwrap_or_default();
        let readiness = agent
            .readiness
            .filter(|_| self.traffic.watch.leader_frozen_until < Some(at - notice));
        let why = match (readiness, agent.in_rotation_until, balancer) {
            (Some(_), None, _) => "its readiness port is open".to_owned(),
            (Some(readiness), Some(until), _) if at < until => format!(
                "its readiness port has been closed for only {} ms of {} s",
                readiness.delay.saturating_sub(until - at).as_millis(),
                readiness.delay.as_secs()
            ),
            (_, _, Some(balancer))
                if !self
                    .damage
                    .had(&[FaultKind::Throttle], at - DEREGISTER_TIMEOUT)
                    && !self.damage.has_stalled_since(at - DEREGISTER_TIMEOUT) =>
            {
                format!("{balancer} has connections to it")
            }
            _ => return,
        };
        self.report_violation("I33", format!("Kit {verb} {address} while {why}"));
    }

    /// True if the operator has allowed the outage of this only manager.
    fn may_have_outage(&self, member: &Address) -> bool {
        self.wanted.managers() == std::slice::from_ref(member)
            && self
                .history
                .is_approved(&kit_model::Approval::Outage(member.clone()))
    }

    fn groups_with(&self, ip: IpAddr) -> impl Iterator<Item = &GroupSpec> {
        let groups = self
            .history
            .spec()
            .into_iter()
            .flat_map(|it| it.groups.values());
        groups.filter(move |group| group.floating_ip() == Some(ip))
    }

    /// Checks that `node` has not given up a floating IP on Kit's order without a successor.
    pub(super) fn check_hand_over(&mut self, ip: IpAddr, node: &NodeId) {
        let (traffic, since) = (&self.traffic, self.at - MAX_UNNOTICED);
        let Some(agent) = traffic
            .agents
            .get(node)
            .filter(|it| it.is_reachable && it.withdrawn_at().is_some())
        else {
            return;
        };
        let address = &agent.node.address;
        if traffic.holders.contains_key(&ip) || self.damage.was_hit(address, since) {
            return;
        }
        let has_just_failed = |(member, at): (&Address, &Timestamp)| {
            *at >= since && self.damage.was_hit(member, since)
        };
        // The order may be older than a commit that has given the group its other nodes back.
        let is_new = |other: &Address| {
            let mut files = traffic.watch.former_files.iter();
            files.any(|(spec, until)| *until >= since && !spec.contains(other))
        };
        // A node that the file has closed may be down for weeks.
        let is_out_of_service = |other: &Address| {
            let group = self.wanted.group_of(other);
            self.damage.was_hit(other, since)
                && group.is_some_and(|group| group.availability_of(other) != Availability::Active)
        };
        // The only node of a group has no standby to wait for.
        let other = self.cloud.sim_nodes().map(|it| it.address).find(|other| {
            other != address
                && !is_new(other)
                && !is_out_of_service(other)
                && !self.may_have_outage(other)
                && self
                    .groups_with(ip)
                    .any(|it| it.addresses().any(|own| own == *other))
        });
        if let Some(other) =
            other.filter(|_| !traffic.watch.could_hold_at.iter().any(has_just_failed))
        {
            let what =
                format!("Kit takes the floating IP {ip} from {address} before {other} can have it");
            self.report_violation("I33", what);
        }
    }

    /// Checks that no floating IP stays without a node while one could take it. Returns the time of
    /// the next check.
    pub(super) fn check_vacant_ips(&mut self) -> Option<Timestamp> {
        let at = self.at;
        let before = std::mem::take(&mut self.traffic.watch.vacant_since);
        // Without a leader that can plan, the nodes keep their last orders.
        let has_orders = self.source_of_orders().is_some()
            && self.history.leader.is_some()
            && !self.damage.had(&[FaultKind::Pause], at)
            && self.damage.before_stall(at) == at
            && !self.damage.had(&BLINDING, at);
        let mut overdue = None;
        for (id, agent) in &self.traffic.agents {
            let (Some(ip), address) = (agent.floating_ip(), &agent.node.address) else {
                continue;
            };
            let watch = &mut self.traffic.watch;
            if agent.can_hold(ip) {
                watch
                    .could_hold_at
                    .insert(address.clone(), Timestamp::from_millis(u64::MAX));
            } else if let Some(last) = watch.could_hold_at.get_mut(address) {
                *last = at.min(*last);
            }
            let could = has_orders
                && !self.traffic.holders.contains_key(&ip)
                && agent.is_reachable
                && self.wanted.contains(address)
                && self.serves(address)
                && !self.may_have_outage(address)
                && !self.has_broken_port(&agent.node)
                && !self.damage.was_hit(address, at);
            if could {
                let since = before.get(id).copied().unwrap_or(at);
                self.traffic.watch.vacant_since.insert(id.clone(), since);
                let delay = agent.readiness.map(|it| it.delay).unwrap_or_default();
                if at >= since + MAX_VACANT + delay {
                    overdue = Some(format!(
                        "no node has had the floating IP {ip} for {} s, although {address} could",
                        (at - since).as_secs()
                    ));
                }
            }
        }
        if let Some(what) = overdue {
            self.report_violation("I33", what);
        }
        (!self.traffic.watch.vacant_since.is_empty()).then(|| at + MAX_UNNOTICED)
    }
}
