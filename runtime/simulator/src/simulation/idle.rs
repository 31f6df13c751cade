//! Observations that change nothing. Most are such, so the simulation skips them.
//!
//! A controller is idle while nothing changes that it observes, and none of its timers ends. The
//! cloud and the reconciler each know until when that holds. Some seeds skip nothing, and check
//! that both were right (I14).

use std::time::Duration;

use kit_model::{Address, BootInstant, Effect, Timestamp, millis};
use kit_sim::{RaftView, SimCloud};

use super::{ControllerTask, Simulation, Task};

/// Time that most observations take. One that starts so shortly before a change is
/// not skipped, because it may see a part of it.
const OBSERVATION_TIME: Duration = Duration::from_millis(200);

/// One of so many seeds skips no observation.
const CHECK_EVERY: u64 = 64;

/// Recent observations of one controller. Times are milliseconds of virtual time.
#[derive(Debug, Clone, Default)]
pub(super) struct Polling {
    /// Start of the last observation.
    begun_at: Timestamp,
    /// Time until which nothing changes that it has seen.
    unchanged_until: Timestamp,
    /// All that it has seen, if it has listed nothing.
    raft: Option<RaftView>,
    /// Time until which the controller is idle, in a run that checks it.
    idle_until: Timestamp,
    /// Time between the starts of two observations, while they are skipped.
    skipped_every: Option<Duration>,
    /// Start of the last skipped observation.
    skipped_at: Timestamp,
}

impl Polling {
    /// True unless its last observation was that of a standby.
    pub(super) const fn lists_machines(&self) -> bool {
        self.raft.is_none()
    }

    /// Returns the time of the last skipped observation. It would have confirmed the last plan.
    pub(super) fn confirmed_at(&self, at: Timestamp) -> Timestamp {
        self.skipped_every
            .map_or(self.skipped_at, |every| self.next_start(every, at) - every)
    }

    /// Returns the start of the first observation from `at` on.
    fn next_start(&self, every: Duration, at: Timestamp) -> Timestamp {
        let every_ms = millis(every);
        let rounds = millis(at - self.begun_at).div_ceil(every_ms).max(1);
        self.begun_at + Duration::from_millis(rounds * every_ms)
    }

    /// True if a controller that should be idle has done more than wait for its next observation.
    pub(super) fn is_contradicted_by(&self, effects: &[Effect], at: Timestamp) -> bool {
        let is_idle =
            |effect: &Effect| matches!(effect, Effect::WakeAt { .. } | Effect::Observe { .. });
        at < self.idle_until && !effects.iter().all(is_idle)
    }
}

impl Simulation {
    /// Records that a controller starts an observation.
    pub(super) fn begin_observation(&mut self, member: &Address, is_full: bool) {
        let (unchanged_until, raft) = if is_full {
            (self.next_change_at(), None)
        } else {
            let raft = self.cloud.raft_view(member);
            (self.cloud.next_raft_change_at(member), Some(raft))
        };
        // A timer of the cloud can end in the same millisecond, before controllers are woken.
        let (at, is_new) = (self.at, self.has_untracked_changes());
        if let Some(running) = self.running_mut(member) {
            if is_new {
                running.polling.idle_until = Timestamp::ZERO;
            }
            running.polling.begun_at = at;
            running.polling.unchanged_until = unchanged_until;
            running.polling.raft = raft;
        }
    }

    /// Returns the next time at which a controller may observe something else, as far as that is
    /// known already.
    fn next_change_at(&mut self) -> Timestamp {
        if self.has_partial_listings || !self.liars.is_empty() {
            return self.at;
        }
        if self.next_change.0 != self.cloud.changes() || self.next_change.1 <= self.at {
            self.next_change = (self.cloud.changes(), self.cloud.next_change_at());
        }
        let changes = |task: &Task| match task {
            // With seed 0, a fault has no effect on the run before it. The search relies on that.
            Task::StartFault(_) | Task::EndFault(_) => self.seed != 0,
            _ => matches!(task, Task::Execute { .. }),
        };
        let login = self
            .hosts
            .as_ref()
            .and_then(|hosts| hosts.next_login(self.at));
        [self.tasks.next_ms_of(changes), login]
            .into_iter()
            .flatten()
            .fold(self.next_change.1, Timestamp::min)
    }

    /// Returns the time to wake a controller that wants to be woken at `wake_time`: later if it is
    /// idle.
    pub(super) fn skip_observations(
        &mut self,
        member: &Address,
        wake_time: Timestamp,
    ) -> Timestamp {
        let Some(controller) = self.controllers.get_mut(member) else {
            return wake_time;
        };
        let Some(running) = &mut controller.running else {
            return wake_time;
        };
        let polling = &mut running.polling;
        let timer = running.reconciler.idle_until();
        if timer == BootInstant::ZERO
            || wake_time <= polling.begun_at
            || polling.unchanged_until <= wake_time
        {
            return wake_time;
        }
        let horizon = self.at + crate::run::CONVERGENCE_BOUND;
        let timer = controller
            .clocks
            .when(timer.min(controller.clocks.now(horizon).boot), self.at);
        // Two milliseconds of virtual time can be one of a slow clock.
        let until = (timer - Duration::from_millis(1)).min(polling.unchanged_until);
        if self.seed != 0 && self.seed.is_multiple_of(CHECK_EVERY) {
            polling.idle_until = until;
            return wake_time;
        }
        let every = wake_time - polling.begun_at;
        let next = polling.next_start(every, until - OBSERVATION_TIME);
        polling.skipped_every = (next > wake_time).then_some(every);
        next
    }

    /// Lets all controllers observe again, because something has changed.
    pub(super) fn wake_controllers(&mut self) {
        self.wake_controllers_if(|_, _, _| true);
    }

    /// Lets the controllers observe again after a change of the cloud. A standby sees few of them.
    pub(super) fn wake_observers_of_cloud(&mut self) {
        self.wake_controllers_if(|cloud, member, running| {
            let seen = running.polling.raft.as_ref();
            seen.is_none_or(|seen| *seen != cloud.raft_view(member))
        });
    }

    /// Lets the controllers observe again that can see a change.
    pub(super) fn wake_controllers_if(
        &mut self,
        sees: impl Fn(&SimCloud, &Address, &super::Running) -> bool,
    ) {
        let mut woken = Vec::new();
        for (member, controller) in &mut self.controllers {
            let Some(running) = controller
                .running
                .as_mut()
                .filter(|running| sees(&self.cloud, member, running))
            else {
                continue;
            };
            (running.polling.unchanged_until, running.polling.idle_until) =
                (Timestamp::ZERO, Timestamp::ZERO);
            let next = controller.end_skipping(self.at);
            woken.extend(next.map(|next| (member.clone(), next)));
        }
        for (member, next) in woken {
            self.wake_at(&member, next);
        }
    }

    /// Replaces the time at which a controller is woken.
    pub(super) fn wake_at(&mut self, member: &Address, at: Timestamp) {
        self.tasks.cancel(
            |task| matches!(task, Task::Controller(other, ControllerTask::Wake) if other == member),
        );
        self.schedule_for(member, at, ControllerTask::Wake);
    }
}

impl super::Controller {
    /// Stops skipping observations. Returns the start of the next one, if any were skipped.
    pub(super) fn end_skipping(&mut self, at: Timestamp) -> Option<Timestamp> {
        let running = self.running.as_mut()?;
        let every = running.polling.skipped_every.take()?;
        let next = running.polling.next_start(every, at);
        running.polling.skipped_at = next - every;
        let boot = |at| self.clocks.now(at).boot;
        running
            .reconciler
            .skip_observations(boot(next - every), boot(next));
        Some(next)
    }
}
