//! Rules of the gate about traffic: load balancers, rollouts of services, and tasks that start.

use std::net::IpAddr;
use std::time::Duration;

use kit_model::{
    Address, Availability, Condition, Machine, Node, Operation, OperationKind, Phase, TaskState,
};

use crate::facts::member::MemberContext;
use crate::gate::{Disruption, Gate, Harm};
use crate::observation::node_settings::wanted_availability;
use crate::reconcile_state::timers::Timer;
use crate::scheduling::budget::ServiceHealth;
use crate::step::{StepResult, Verdict, refuse, wait_until};

/// Maximum time for a deregistration, from the permit for it.
const DEREGISTER_TIMEOUT: Duration = Duration::from_mins(3);

impl<'s> Gate<'_, 's> {
    /// Another node can take the floating IP of the group, unless none will remain that could (I33).
    pub(super) fn standby_is_ready(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let needed = self
            .without_standby(disruption)
            .filter(|(node, ip)| self.facts.could_hold_ip(node) && !self.facts.awaits_reports(*ip));
        let Some((node, ip)) = needed else {
            return Ok(());
        };
        let Some(proxy) = self.facts.proxy_without_room(node, ip) else {
            return Err(Verdict::GiveWay.because(Condition::NoStandby { ip }));
        };
        let limit = disruption.member.group.service_timeout;
        Verdict::GiveWay.refuse((!self.facts.state.guard.may_end).then(|| {
            Condition::WaitingForRoom {
                service: proxy.name.clone(),
                tasks: 1,
                is_overdue: self
                    .facts
                    .left(Timer::Unplaced, &proxy.name, limit)
                    .is_zero(),
            }
        }))
    }

    /// A new leader has no reports, and must not take that for a node without the floating IP.
    pub(super) fn standby_is_known(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let unknown = self
            .without_standby(disruption)
            .filter(|(_, ip)| self.facts.awaits_reports(*ip));
        refuse(unknown.map(|(_, ip)| Condition::NoStandby { ip }))
    }

    /// Returns the node of a disruption with its floating IP, if other members should have a standby
    /// for that, and have none.
    fn without_standby(&self, disruption: &Disruption<'_, 's>) -> Option<(&'s Node, IpAddr)> {
        let (facts, decisions, member) = (self.facts, self.decisions, disruption.member);
        let (node, ip) = disruption.node.zip(member.group.floating_ip())?;
        let operation = decisions.operation(&member.address);
        let former = operation
            .and_then(|it| it.availability)
            .unwrap_or(node.availability);
        let remains = |other: &&Node| {
            other.address.as_ref().is_some_and(|address| {
                // The approved outage of the only manager begins after the removal of the others.
                let awaits_outage = member.is_manager()
                    && facts.is_only_manager(address)
                    && decisions.operation(address).is_some_and(|it| {
                        !it.pending_termination.is_empty() && other.generation < Some(it.generation)
                    });
                // A node that is down keeps the availability of a former revision.
                let reopens = !other.is_ready()
                    && facts.spec.group_of(address).is_some_and(|group| {
                        wanted_availability(group, address, other) == Some(Availability::Active)
                    });
                !awaits_outage
                    && facts.spec.contains(address)
                    && (other.availability == Availability::Active
                        || reopens
                        || former != Availability::Active
                        || decisions.operation(address).is_some())
            })
        };
        let mut others = facts.peers(node, ip).filter(remains).peekable();
        let is_joining = |address: Address| {
            let other = facts.observed.member(&address);
            let is_requested = address.slot().is_some() && decisions.operation(&address).is_some();
            address != member.address
                && other.nodes.is_empty()
                && (other.has_machine() || is_requested)
        };
        let groups = facts
            .spec
            .groups
            .values()
            .filter(|group| group.floating_ip() == Some(ip));
        if others.peek().is_none() && !groups.flat_map(|group| group.addresses()).any(is_joining) {
            return None;
        }
        let successors = member
            .ready_nodes()
            .filter(|other| other.id != node.id)
            .filter(remains);
        // Members that have begun together must not wait for each other's operations.
        let is_as_good = |other: &&Node| facts.fails_requests(node) || !facts.fails_requests(other);
        let has_standby =
            others
                .chain(successors)
                .filter(is_as_good)
                .any(|other| match operation {
                    Some(_) => decisions.keeps_ip(other),
                    None => decisions.is_standby(other),
                });
        (!has_standby).then_some((node, ip))
    }

    /// The same for the successor of a slot, which installs keepalived only after its join. One
    /// whose readiness port stays closed is left to the checks of its ports and services.
    pub(crate) fn successor_is_standby(
        &self,
        slot: &MemberContext<'s>,
        successor: &Node,
    ) -> StepResult {
        let facts = self.facts;
        let report = facts.traffic_of(successor);
        let must_wait = report.is_none_or(|report| report.serves && !report.runs_keepalived)
            && slot
                .observed
                .nodes
                .iter()
                .any(|node| facts.can_hold_ip(node));
        let ip = slot.group.floating_ip().filter(|_| must_wait);
        refuse(ip.map(|ip| Condition::NoStandby { ip }))
    }

    /// The readiness port of a node has been closed for its `delay`. A node that does not confirm
    /// that gets half a minute more.
    pub(super) fn traffic_has_left(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (facts, member) = (self.facts, disruption.member);
        let node = disruption.node.filter(|node| {
            node.is_ready() && (disruption.harm != Harm::Evict || self.decisions.yields_ip(node))
        });
        let Some((node, readiness)) = node.zip(member.group.readiness) else {
            return Ok(());
        };
        let limit = match facts.traffic_of(node) {
            Some(report) if report.is_withdrawn => readiness.delay,
            _ => readiness.delay + facts.policy.report_timeout,
        };
        wait_until(self.notice_left(&member.address, limit), |_| {
            Condition::Withdrawing {
                port: readiness.port,
            }
        })
    }

    /// A drained node may restart before its termination arrives. Without a leader that gives orders,
    /// it then opens its readiness port.
    pub(super) fn port_stays_closed(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let facts = self.facts;
        let operation = facts.state.operations.get(&disruption.member.address);
        // Kit records no availability for a node that runs no tasks anyway.
        let is_drained = disruption
            .node
            .is_some_and(|node| node.availability == Availability::Drain);
        // A removal that was taken back has demoted it after the commit of its termination.
        let is_demoted_late = |it: &Operation| {
            it.phase == Phase::Demote
                && !it.pending_termination.is_empty()
                && facts.spec.contains(&disruption.member.address)
        };
        let is_planned = operation.is_some_and(|it| {
            it.kind != OperationKind::Repair
                && (it.phase == Phase::Terminate || is_demoted_late(it))
                && (is_drained || it.availability.is_some())
        });
        let report = disruption.node.and_then(|node| facts.traffic_of(node));
        if is_planned && report.is_some_and(|report| !report.is_withdrawn) {
            self.traffic_has_left(disruption)
        } else {
            Ok(())
        }
    }

    /// Checks that no load balancer has connections to the machine of an open operation.
    pub(crate) fn check_deregistered(&self, machine: &Machine) -> StepResult {
        let member = &machine.ownership.address;
        for (address, balancer) in &self.facts.inventory.load_balancers {
            let is_target = match balancer.error {
                Some(_) => self.facts.spec.is_target_of(member, address),
                None => balancer.targets.contains_key(&machine.id),
            };
            let left = self.notice_left(member, DEREGISTER_TIMEOUT);
            // No other manager could take the connections of the only one.
            if is_target && !left.is_zero() && !self.facts.is_only_manager(member) {
                return Err(Condition::LeavingLoadBalancer {
                    load_balancer: address.clone(),
                    left,
                }
                .into());
            }
        }
        Ok(())
    }

    /// Returns what is left of `limit` since the commit that took the traffic from a member. One plan
    /// can end an operation and begin the next one, and the time of the first does not count.
    pub(crate) fn notice_left(&self, address: &Address, limit: Duration) -> Duration {
        let [committed, next] = [
            self.facts.state.intent(address),
            self.decisions.operation(address),
        ]
        .map(|operation| operation.map(|it| it.generation));
        match committed == next {
            true => self.facts.port_closed_left(address, limit),
            false => limit,
        }
    }

    /// No node is drained during the rollout of a service that it could run. Docker would start a
    /// third task for a slot that has two. A rollout that cannot continue holds up nothing.
    pub(super) fn rollouts_are_over(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let Some(node) = self.joining_node(disruption)? else {
            return Ok(());
        };
        let is_rolled_out = |health: &&ServiceHealth<'_>| {
            let service = health.service;
            service.is_updating
                && service.leaving.is_none()
                && self.is_at_stake(disruption, health)
                && (service.fits(node) || health.tasks_on(&node.id) > 0)
                && !self.is_stuck(health, disruption)
                && self.facts.broken_tasks(health, disruption.member.group) == 0
        };
        let rollout = self
            .facts
            .service_index()?
            .updating
            .iter()
            .copied()
            .find(is_rolled_out);
        disruption
            .wait_if_begun()
            .refuse(rollout.map(|health| Condition::RolloutRunning {
                service: health.service.name.clone(),
            }))
    }

    /// True if a task of a service has no node, or has been starting for `service_timeout`.
    fn is_stuck(&self, health: &ServiceHealth<'_>, disruption: &Disruption<'_, 's>) -> bool {
        let limit = disruption.member.group.service_timeout;
        health.unplaced > 0
            || self
                .facts
                .left(Timer::Starting, &health.service.name, limit)
                .is_zero()
    }

    /// Kit causes no election while a task starts or a service updates. A new leader reports such a
    /// task as running and never enters it into DNS, and ends a start-first update by stopping the
    /// old task (Docker 26.1.5 and 28.5.2). A task that hangs counts only for `service_timeout`.
    pub(super) fn election_is_safe(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (facts, member) = (self.facts, disruption.member);
        if member.address != *facts.me {
            return Ok(());
        }
        let starts = |health: &ServiceHealth<'_>| {
            let (service, limit) = (health.service, member.group.service_timeout);
            let mut tasks = service.tasks.iter();
            tasks.any(|task| task.state == TaskState::Starting)
                && facts.left(Timer::Starting, &service.name, limit) > Duration::ZERO
        };
        // At the start, a task may still end well before the hand-over.
        let is_unsafe = |health: &&ServiceHealth<'_>| {
            health.is_guarded()
                && (health.service.is_updating
                    || (disruption.harm != Harm::Begin && starts(health)))
        };
        let Some(health) = facts.services()?.iter().find(is_unsafe) else {
            return Ok(());
        };
        let (service, is_updating) = (health.service.name.clone(), health.service.is_updating);
        Err(match is_updating && self.is_stuck(health, disruption) {
            // The rollout may need this node.
            true => Verdict::GiveWay.because(Condition::RolloutStuck { service }),
            false => Verdict::Wait.because(Condition::ElectionUnsafe {
                service,
                is_updating,
            }),
        })
    }
}
