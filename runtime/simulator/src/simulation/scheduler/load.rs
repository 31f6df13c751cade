//! Reservations of the simulated tasks, changes of their number, and the end of autoscaling.

use std::collections::BTreeMap;
use std::time::Duration;

use kit_model::{Condition, NodeId, Resources, ServiceMode, TaskState};

use super::{Scheduler, Simulation, Slot};

/// Factor by which `--load` multiplies replicas.
const LOAD_FACTOR: u32 = 3;

/// Time in which the leader has reacted to a change of the tasks.
const REACTION_TIME: Duration = Duration::from_secs(45);

impl Scheduler {
    /// Returns what the tasks leave on each node. One that stops still has its reservation.
    pub(super) fn free_resources<'a>(
        &self,
        nodes: impl Iterator<Item = &'a NodeId>,
    ) -> BTreeMap<NodeId, Resources> {
        let mut free = BTreeMap::from_iter(nodes.map(|node| (node.clone(), self.node_size)));
        for service in &self.services {
            let tasks = service.tasks.iter();
            for task in
                tasks.filter(|task| !matches!(task.state, TaskState::Failed | TaskState::Unplaced))
            {
                if let Some(free) = task.node.as_ref().and_then(|node| free.get_mut(node)) {
                    *free = free.without(service.listed.reserved);
                }
            }
        }
        free
    }
}

impl Simulation {
    /// Starts or ends one `--load`. Those that overlap count as one.
    pub(in crate::simulation) fn change_load(&mut self, change: i32) {
        let (at, scheduler) = (self.at, &mut self.scheduler);
        scheduler.loads += change;
        scheduler.disturbed_at = Some(at);
        let factor = if scheduler.loads > 0 { LOAD_FACTOR } else { 1 };
        for service in &mut scheduler.services {
            let ServiceMode::Replicated(usual) = service.settings.listed.mode else {
                continue;
            };
            if service.listed.reserved == Resources::NONE {
                continue;
            }
            let unplaced = super::count(service.tasks_in(TaskState::Unplaced));
            if let Some(outage) = service.outage.as_mut().filter(|_| factor == 1) {
                outage.unplaced_under_load = outage.unplaced_under_load.max(unplaced);
            }
            service.listed.mode = ServiceMode::Replicated(usual * factor);
            let is_surplus = |slot: &Slot| matches!(slot, Slot::Replica(n) if *n > usual * factor);
            service.started.retain(|slot| !is_surplus(slot));
            for task in &mut service.tasks {
                if is_surplus(&task.slot) && task.is_wanted() && task.node.is_some() {
                    task.state = TaskState::Stopping;
                    task.due_at = at + service.settings.stop_time;
                }
            }
        }
        if !self.scheduler.is_empty() {
            self.advance_tasks();
        }
    }

    /// Describes what autoscaling has yet to do: each task gets a node or a reason in the status, and
    /// each unneeded node goes (I21).
    pub(in crate::simulation) fn unfinished_scaling(&self) -> Option<String> {
        let groups = self.wanted.groups.values();
        let groups = Vec::from_iter(groups.filter(|group| group.autoscale.is_some()));
        if groups.is_empty() || (self.ready_at.is_none() && self.scheduler.is_empty()) {
            return None;
        }
        let changed_at = (self.cloud.elected_at() + self.policy.after_election)
            .max(self.scheduler.changed_at)
            .max(self.history.committed_at);
        if self.at < changed_at + REACTION_TIME {
            return Some("the tasks or the machines still change".to_owned());
        }
        let reason_of = |address| {
            let mut conditions = self.blocked().iter();
            let own = conditions.find(|blocked| blocked.address.as_ref() == Some(&address));
            own.map(|blocked| &blocked.reason)
        };
        for service in &self.scheduler.services {
            let is_named = matches!(
                reason_of(service.listed.address()),
                Some(Condition::NoRoom { .. })
            );
            if service.tasks_in(TaskState::Unplaced).next().is_some() && !is_named {
                let name = &service.listed.name;
                return Some(format!("a task of service {name} waits without a reason"));
            }
        }
        let scaling = &self.history.state.as_ref()?.scaling;
        let mut names = groups.iter().map(|group| &group.name);
        let shrinking = names.find(|name| {
            scaling
                .get(*name)
                .is_some_and(|own| own.cooldown_from.is_some())
                && reason_of(name.as_str().into()).is_none()
        })?;
        Some(format!("{shrinking} has an unneeded node"))
    }
}
