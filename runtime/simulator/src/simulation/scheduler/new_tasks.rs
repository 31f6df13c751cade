//! New tasks for the slots of a service that have none, and the choice of their nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kit_model::{DrainHazard, NodeId, ServiceMode, Task, TaskState, Timestamp};

use super::{HostsById, RunningService, SimTask, Slot, tally};

/// Docker's default restart delay.
const RESTART_DELAY: Duration = Duration::from_secs(5);

/// Number of failures of a service on a node after which the scheduler prefers all other nodes.
const FAULTY_NODE_FAILURES: usize = 5;

/// Number of ended tasks that Docker keeps for each slot.
const HISTORY: usize = 4;

/// Node with room for a task of one service. The scheduler prefers the lowest one.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate<'a> {
    is_faulty: bool,
    own_tasks: u32,
    all_tasks: u32,
    node: &'a NodeId,
}

/// Tasks of one slot that have ended, or are stopping.
#[derive(Default)]
struct Predecessors {
    count: usize,
    /// Number of failures in a row at their end.
    failures: usize,
    /// Earliest start of the next task.
    next_at: Option<Timestamp>,
}

impl RunningService {
    /// Gives each slot without a task a new one. `load` is the number of tasks on each node.
    pub(super) fn add_tasks(
        &mut self,
        hosts: &HostsById,
        load: &mut BTreeMap<NodeId, u32>,
        at: Timestamp,
    ) {
        let slots = self.open_slots(hosts);
        if slots.is_empty() {
            return;
        }
        let (mut candidates, mut former) = (self.candidates(hosts, load), self.predecessors(at));
        let with_room = BTreeSet::from_iter(candidates.iter().map(|it| it.node));
        for slot in slots {
            let (node, is_placed) = match &slot {
                // A global task keeps its node while it waits for room there.
                Slot::Global(node) => (Some(node.clone()), with_room.contains(node)),
                Slot::Replica(_) => (
                    candidates.first().map(|it| it.node.clone()),
                    !candidates.is_empty(),
                ),
            };
            if let Some(node) = node.as_ref().filter(|_| is_placed) {
                *load.entry(node.clone()).or_default() += 1;
                if let Some(free) = self.free.get_mut(node) {
                    *free = free.without(self.listed.reserved);
                }
            }
            if matches!(slot, Slot::Replica(_))
                && let Some(mut used) = candidates.pop_first()
            {
                used.own_tasks += 1;
                used.all_tasks += 1;
                candidates.extend(
                    self.has_room_with(used.node, || used.own_tasks)
                        .then_some(used),
                );
            }
            let former = former.remove(&slot).unwrap_or_default();
            let state = match former.failures {
                _ if !is_placed => TaskState::Unplaced,
                Task::FAILURES_OF_A_LOOP.. => TaskState::Restarting,
                _ => TaskState::Starting,
            };
            let due_at = former.next_at.unwrap_or(at) + self.settings.start_time;
            self.add_task(
                SimTask {
                    slot,
                    node,
                    state,
                    due_at,
                    is_dead: false,
                },
                &former,
            );
        }
    }

    fn add_task(&mut self, task: SimTask, former: &Predecessors) {
        if former.count > HISTORY
            && let Some(oldest) = self
                .tasks
                .iter()
                .position(|it| it.slot == task.slot && !it.is_wanted())
        {
            self.tasks.remove(oldest);
        }
        if task.state != TaskState::Unplaced && self.listed.hazard == Some(DrainHazard::NoRestart) {
            self.started.push(task.slot.clone());
        }
        self.tasks.push(task);
    }

    /// Returns the slots that get a task now. Docker moves only `parallelism` tasks at a time.
    fn open_slots(&self, hosts: &HostsById) -> Vec<Slot> {
        let slots_of = |is_leaving| {
            let wanted = self.tasks.iter().filter(|task| task.is_wanted());
            wanted
                .filter(move |task| self.is_leaving(task) == is_leaving)
                .map(|task| &task.slot)
        };
        let mut filled = Vec::from_iter(slots_of(false));
        filled.sort();
        let is_filled = |slot: &Slot| filled.binary_search(&slot).is_ok();
        let (leaving, limit) = (tally(slots_of(true)), self.settings.parallelism);
        let mut moving = super::count(slots_of(true).filter(|slot| is_filled(slot)));
        let is_open = |slot: &Slot| {
            let tasks = leaving.get(slot).copied().unwrap_or(0);
            let waits = limit > 0 && tasks > 0 && moving >= limit;
            if waits || is_filled(slot) || self.started.contains(slot) {
                return false;
            }
            moving += tasks;
            true
        };
        match self.listed.mode {
            ServiceMode::Replicated(replicas) => {
                (1..=replicas).map(Slot::Replica).filter(is_open).collect()
            }
            ServiceMode::Global => hosts
                .values()
                .filter(|host| self.accepts(host))
                .map(|host| Slot::Global(host.listed.id.clone()))
                .filter(is_open)
                .collect(),
            ServiceMode::Job => Vec::new(),
        }
    }

    fn candidates<'a>(
        &self,
        hosts: &'a HostsById,
        load: &BTreeMap<NodeId, u32>,
    ) -> BTreeSet<Candidate<'a>> {
        let wanted = self.tasks.iter().filter(|task| task.is_wanted());
        let own = tally(wanted.filter_map(|task| task.node.as_ref()));
        let failures = tally(self.failures.iter().map(|(node, _)| node));
        let candidate = |node: &'a NodeId| Candidate {
            is_faulty: failures
                .get(node)
                .is_some_and(|it| *it as usize >= FAULTY_NODE_FAILURES),
            own_tasks: own.get(node).copied().unwrap_or(0),
            all_tasks: load.get(node).copied().unwrap_or(0),
            node,
        };
        hosts
            .values()
            .filter(|host| self.accepts(host))
            .map(|host| candidate(&host.listed.id))
            .filter(|it| self.has_room_with(it.node, || it.own_tasks))
            .collect()
    }

    fn predecessors(&self, at: Timestamp) -> BTreeMap<Slot, Predecessors> {
        let mut all: BTreeMap<Slot, Predecessors> = BTreeMap::new();
        for task in self.tasks.iter().filter(|task| !task.is_wanted()) {
            let former = all.entry(task.slot.clone()).or_default();
            former.count += 1;
            (former.failures, former.next_at) = match task.state {
                TaskState::Stopping => (0, Some(task.due_at)),
                _ => (former.failures + 1, Some(at + RESTART_DELAY)),
            };
        }
        all
    }
}
