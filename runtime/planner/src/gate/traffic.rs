//! Rules of the gate about traffic: load balancers, rollouts of services, and tasks that start.

use std::time::Duration;

use kit_model::{Availability, Condition, Node, TaskState};

use crate::facts::member::MemberContext;
use crate::gate::{Disruption, Gate, Harm};
use crate::reconcile_state::timers::Timer;
use crate::scheduling::budget::ServiceHealth;
use crate::step::{StepResult, Verdict, refuse, wait_until};

impl<'s> Gate<'_, 's> {
    /// Another node can take the floating IP of the group, unless none will remain that could.
    pub(super) fn standby_is_ready(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (facts, state) = (self.facts, &*self.decisions.next_state);
        let Some((node, ip)) = disruption.node.zip(disruption.member.group.floating_ip()) else {
            return Ok(());
        };
        let remains = |other: &&Node| {
            let address = other.address.as_ref();
            address.is_some_and(|address| facts.spec.contains(address))
                && (other.availability == Availability::Active
                    || node.availability != Availability::Active
                    || address.is_some_and(|address| state.intent(address).is_some()))
        };
        let mut others = facts.peers(node, ip).filter(remains).peekable();
        let is_safe = !facts.can_hold_ip(node)
            || others.peek().is_none()
            || others.any(|other| self.decisions.is_standby(other));
        refuse((!is_safe).then_some(Condition::NoStandby { ip }))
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
        let node = disruption.node.filter(|node| node.is_ready());
        let Some((node, readiness)) = node.zip(member.group.readiness) else {
            return Ok(());
        };
        let limit = match facts.traffic_of(node) {
            Some(report) if report.is_withdrawn => readiness.delay,
            _ => readiness.delay + facts.policy.report_timeout,
        };
        wait_until(facts.operation_left(&member.address, limit), |_| {
            Condition::Withdrawing {
                port: readiness.port,
            }
        })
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
                && health.is_guarded()
                && (service.fits(node) || health.tasks_on(&node.id) > 0)
                && !self.is_stuck(health, disruption)
                && self.facts.broken_tasks(health, disruption.member.group) == 0
        };
        let rollout = self.facts.services()?.iter().find(is_rolled_out);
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
