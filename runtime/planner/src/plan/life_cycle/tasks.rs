//! Waits of an update or removal for the Swarm's services: a former machine stays until its tasks
//! run elsewhere, and the operation stays open until all tasks run again. If that exceeds the group's
//! `service_timeout`, all voluntary disruptions stop.

use std::collections::BTreeMap;
use std::time::Duration;

use kit_model::{
    Address, BlockedCondition, Condition, GroupSpec, Node, NodeId, Operation, Phase, Role,
    ServiceHarm, ServiceShortage, TaskState,
};

use crate::budget::ServiceHealth;
use crate::plan::gate::refuse;
use crate::plan::{MemberContext, Planner, StepResult};
use crate::timers::Timer;

/// Number of failed tasks on updated nodes from which a service counts as unable to run there.
/// After five, Docker prefers other nodes, and the service looks healthy until the last old node is
/// drained.
const FAILURES_ON_NEW_NODES: usize = 3;

/// Returns how a service fails on the updated nodes of a group, if it runs on none of them.
pub(crate) fn failure_on_new_nodes(
    health: &ServiceHealth<'_>,
    updated: &BTreeMap<&NodeId, &Address>,
) -> Option<ServiceShortage> {
    let tasks = || {
        health
            .service
            .tasks
            .iter()
            .filter_map(|task| Some((task, *updated.get(task.node.as_ref()?)?)))
    };
    let failed = || tasks().filter(|(task, _)| task.state == TaskState::Failed);
    let is_failing = |group: &str| {
        failed()
            .filter(|(_, address)| address.group() == group)
            .count()
            >= FAILURES_ON_NEW_NODES
            && !tasks()
                .any(|(task, address)| task.state == TaskState::Running && address.group() == group)
    };
    let (task, address) = failed()
        .rev()
        .find(|(_, address)| is_failing(address.group()))?;
    let why = format!(
        "its tasks fail on the updated {address}: {}",
        task.error.as_deref().unwrap_or("no reason given")
    );
    Some(ServiceShortage {
        why: Some(why),
        ..health.shortage()
    })
}

impl<'s> Planner<'s> {
    /// Checks that the tasks of a drained node run elsewhere, before its machine is terminated. If
    /// the node `returns` on a new machine, tasks without a place wait for that.
    pub(crate) fn check_tasks_moved(
        &mut self,
        address: &Address,
        node: &Node,
        group: &GroupSpec,
        returns: bool,
    ) -> StepResult {
        let input = self.input;
        let services = input.services()?;
        if services.is_empty() {
            return Ok(());
        }
        self.check_not_stopped()?;
        input.check_nodes_known()?;
        let guard = &self.next_state.guard;
        let is_down_until_return = |health: &ServiceHealth<'_>| {
            health.running == 0
                && health.unplaced > guard.excused(&health.service.name).unwrap_or(0)
        };
        // Each second here would prolong that outage, and other services may fail until it ends.
        if returns
            && services
                .iter()
                .filter(|health| health.is_guarded())
                .any(is_down_until_return)
        {
            return Ok(());
        }
        // The time counts from the end of the drain.
        let id = node.id.as_str();
        let left = match input.elapsed(Timer::Emptied, id) {
            Some(_) => input.left(Timer::Emptied, id, group.service_timeout),
            None => input.left(
                Timer::Draining,
                id,
                group.drain_timeout.saturating_add(group.service_timeout),
            ),
        };
        self.wait_for_services(address, services, returns, left)
    }

    /// Checks that all tasks run again after an update, before its operation ends.
    pub(crate) fn check_tasks_returned(&mut self, member: &MemberContext<'s>) -> StepResult {
        if !matches!(member.group.role, Role::Manager | Role::Worker)
            || self.check_not_stopped().is_err()
        {
            return Ok(());
        }
        if !self.is_last_of_wave(member) {
            // The last node of the wave waits for all. Tasks that are pinned to it cannot run
            // before.
            return Ok(());
        }
        match self.check_services_recovered(member) {
            Err(Condition::ServiceHarmed(_)) => Ok(()),
            result => result,
        }
    }

    /// Checks that all services have the tasks that they had before the wave, within the time after
    /// the node of the member became ready.
    pub(crate) fn check_services_recovered(&mut self, member: &MemberContext<'s>) -> StepResult {
        let input = self.input;
        let services = input.services()?;
        if services.is_empty() {
            return Ok(());
        }
        input.check_nodes_known()?;
        let left = input.healthy_left(&member.address, member.group.service_timeout);
        self.wait_for_services(&member.address, services, false, left)?;
        // Without a health check, a task counts as running until it fails. And a global service gets
        // its task only a moment after the node accepts one.
        let (guard, policy) = (&self.next_state.guard, input.policy);
        let is_fresh = |health: &&ServiceHealth<'_>| {
            let name = &health.service.name;
            health.is_guarded()
                && guard.excused(name).is_none()
                && !input
                    .left(Timer::Running, name, policy.monitor_tasks_for)
                    .is_zero()
                && !input.is_stable(&member.address)
        };
        refuse(
            services
                .iter()
                .find(is_fresh)
                .map(|health| Condition::WatchingTasks {
                    service: health.service.name.clone(),
                }),
        )
    }

    /// True if no other update of the wave is open after the steps of this plan so far.
    fn is_last_of_wave(&self, member: &MemberContext<'s>) -> bool {
        let state = &*self.next_state;
        let is_other = |(address, operation): (&Address, &Operation)| {
            *address != member.address
                && self.input.spec.contains(address)
                && self.input.is_in_wave(address, operation)
        };
        let own_wave = state.wave_of(&member.address);
        !state.operations.iter().any(is_other)
            && !state
                .waves()
                .any(|wave| wave.phase == Phase::Terminate && Some(wave) != own_wave)
    }

    /// Waits for the first service that has fewer tasks than before the wave. When no time is left,
    /// stops the voluntary disruptions. If the node of `address` still `returns`, tasks without a
    /// place wait for it, and do not count.
    fn wait_for_services(
        &mut self,
        address: &Address,
        services: &[ServiceHealth<'_>],
        returns: bool,
        left: Duration,
    ) -> StepResult {
        let updated = self.input.updated_nodes();
        let guard = &self.next_state.guard;
        let harm = |health: &ServiceHealth<'_>| {
            let excused = guard.excused(&health.service.name);
            let failure = failure_on_new_nodes(health, updated).filter(|_| excused.is_none());
            let missing =
                health
                    .missing()
                    .saturating_sub(if returns { health.unplaced } else { 0 });
            failure.or_else(|| (missing > excused.unwrap_or(0)).then(|| health.shortage()))
        };
        let harmed = services
            .iter()
            .filter(|health| health.is_guarded())
            .filter_map(harm);
        let Some(shortage) = harmed.min_by_key(|shortage| shortage.why.is_none()) else {
            return Ok(());
        };
        if !left.is_zero() {
            return Err(Condition::WaitingForTasks { shortage, left });
        }
        Err(self.stop_disruptions(address, shortage))
    }

    /// Stops all voluntary disruptions, because the one of `address` has harmed a service.
    pub(crate) fn stop_disruptions(
        &mut self,
        address: &Address,
        shortage: ServiceShortage,
    ) -> Condition {
        let harm = ServiceHarm {
            address: address.clone(),
            shortage,
        };
        self.next_state.guard.stopped.get_or_insert(harm.clone());
        Condition::ServiceHarmed(harm)
    }

    /// Reports a stop once, for the whole cluster. Forgets the last wave and its approval when
    /// nothing is left to do.
    pub(crate) fn finish_waves(&mut self) {
        self.blocked
            .retain(|blocked| !matches!(blocked.reason, Condition::ServiceHarmed(_)));
        if let Err(condition) = self.check_not_stopped() {
            return self.wait(None, condition);
        }
        let is_idle = self.steps.is_empty()
            && self.input.state.operations.is_empty()
            && self.input.state.skipped == self.next_state.skipped;
        let has_waves = self
            .input
            .state
            .waves()
            .chain(self.next_state.waves())
            .next()
            .is_some();
        if is_idle
            && !has_waves
            && self.next_state.operations.is_empty()
            && self.input.inventory.complete
        {
            // These can last for weeks, and a consent must not apply to a later change.
            let is_lasting = |blocked: &BlockedCondition| {
                matches!(
                    blocked.reason,
                    Condition::MemberPaused { .. } | Condition::DataKept { .. }
                ) || blocked.reason.is_about_autoscaling()
            };
            if self.blocked.is_empty() {
                self.next_state.forget_guard();
            } else if self.blocked.iter().all(is_lasting) {
                self.next_state.guard.may_lose.clear();
            }
        }
    }
}
