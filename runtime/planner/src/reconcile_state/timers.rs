//! Times for which the leader has observed a condition without interruption.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

use kit_model::{BootInstant, Now};
use serde::{Deserialize, Serialize};

/// Condition whose duration the planner needs. Each names its subject, and its level if it has one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Timer {
    /// A manager, or a member with an operation or failures, is healthy. Level 1 with Kit's engine
    /// labels: before a boot has set them, the Swarm may report the state of the former machine.
    /// It starts only after the maintenance of a host.
    Healthy,
    /// The node or service of a member is down, although its machine runs. Level 0 while the
    /// service lacks a majority of started members, so that the grace period begins with that.
    Down,
    /// The host of a member does not answer. Level 1 once its node is down.
    Unreachable,
    /// A new machine has no ready node.
    Joining,
    /// The same, since its join ticket was accepted. Level 1 once a manager has its turn.
    Admitted,
    /// A member has an operation, or a group has a wave. The level rises with the generation, and
    /// with the phase of a wave.
    Operation,
    /// The operation of a member is past the phases in which it must get connections. The level
    /// rises with the generation, and when phase `Drain` begins.
    PortClosed,
    /// The cluster state announces the demotion of a manager, or that a member leaves its ensemble.
    Demotion,
    /// This leader has seen a node with a vote. Level 1 once it has lost that.
    Demoted,
    /// A node with an operation is paused. It starts again when a service begins to leave the node.
    Paused,
    /// A node with an operation is drained.
    Draining,
    /// A node is in phase `Evict`. It starts again with each change of the node.
    Evicting,
    /// A drained node has no tasks, in a Swarm with services.
    Emptied,
    /// A service has a task that is starting.
    Starting,
    /// A service is stopped for a copy of its data.
    Stopped,
    /// A service has no task that is starting. The level rises with each failed task, and with each
    /// node that may get a task.
    Running,
    /// A published port answers on other nodes, and not on this one.
    Silent,
    /// A service has a task without a node. The level is the number of nodes with room for it.
    Placeable,
    /// A service or job has a task without a node. The level is the number of nodes that accept tasks.
    Unplaced,
    /// A service has had a task without room. Level 1 once all its tasks have a node.
    Placed,
    /// A member or slot has no ready node, in a cluster whose tasks decide the count of a group.
    Unready,
    /// A member is the target of a transfer that is past its first phase. Level 1 in phase `Start`.
    Transfer,
    /// A node of a transfer has sent no report about it.
    Unreported,
    /// The last plan has ordered pulls for the tasks of a member or slot.
    Pulling,
}

/// Running timers by subject. One that an observation does not confirm ends.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Timers(BTreeMap<Timer, BTreeMap<String, RunningTimer>>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunningTimer {
    pub(crate) since: BootInstant,
    pub(crate) level: u64,
    #[serde(skip)]
    is_confirmed: bool,
}

impl Timers {
    /// Starts or continues a timer. A higher `level` than before starts it again.
    pub(crate) fn confirm(&mut self, timer: Timer, subject: &str, level: u64, now: Now) {
        let subjects = self.0.entry(timer).or_default();
        let new = RunningTimer {
            since: now.boot,
            level,
            is_confirmed: true,
        };
        match subjects.get_mut(subject) {
            Some(running) if level <= running.level => {
                *running = RunningTimer {
                    since: running.since,
                    ..new
                }
            }
            _ => drop(subjects.insert(subject.to_owned(), new)),
        }
    }

    /// Lets a running timer count from `start`, if that is later.
    pub(crate) fn postpone(&mut self, timer: Timer, subject: &str, start: BootInstant) {
        if let Some(running) = self
            .0
            .get_mut(&timer)
            .and_then(|subjects| subjects.get_mut(subject))
        {
            running.since = running.since.max(start);
        }
    }

    /// Ends the timers of one kind.
    pub(crate) fn reset(&mut self, timer: Timer) {
        self.0.remove(&timer);
    }

    /// Takes `time` off the running timers of one kind.
    pub(crate) fn discount(&mut self, timer: Timer, time: Duration) {
        for running in self
            .0
            .get_mut(&timer)
            .into_iter()
            .flat_map(BTreeMap::values_mut)
        {
            running.since += time;
        }
    }

    /// Ends the timers that were not confirmed since the last call.
    pub(crate) fn end_unconfirmed(&mut self) {
        self.0.retain(|_, subjects| {
            subjects.retain(|_, running| take(&mut running.is_confirmed));
            !subjects.is_empty()
        });
    }

    pub(crate) fn get(&self, timer: Timer, subject: &str) -> Option<&RunningTimer> {
        self.0.get(&timer)?.get(subject)
    }
}
