//! Reservations of the simulated tasks, and changes of their number.

use std::collections::BTreeMap;

use kit_model::{NodeId, Resources, ServiceMode, TaskState};

use super::{Scheduler, Simulation, Slot};

/// Factor by which `--load` multiplies replicas.
const LOAD_FACTOR: u32 = 3;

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
        scheduler.load_changed_at = Some(at);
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
            service.data.forget_slots(is_surplus);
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
}
