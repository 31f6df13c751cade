//! Observations that change nothing. Most are such, so the simulation skips them.
//!
//! A controller is idle while nothing changes that it observes, and none of its timers ends. The
//! cloud and the reconciler each know until when that holds. Some seeds skip nothing, and check
//! that both were right (I14).

use kit_model::{Address, Effect};

use super::{Simulation, Task};

/// Time in milliseconds that most observations take. One that starts so shortly before a change is
/// not skipped, because it may see a part of it.
const OBSERVATION_MS: u64 = 200;

/// One of so many seeds skips no observation.
const CHECK_EVERY: u64 = 64;

/// Recent observations of one controller. Times are milliseconds of virtual time.
#[derive(Debug, Clone, Default)]
pub(super) struct Polling {
    /// Start of the last observation.
    begun_ms: u64,
    /// Time until which nothing changes that it has seen.
    unchanged_until_ms: u64,
    /// Time until which the controller is idle, in a run that checks it.
    idle_until_ms: u64,
    /// Time between the starts of two observations, while they are skipped.
    skipped_every_ms: Option<u64>,
    /// Start of the last skipped observation.
    skipped_ms: u64,
}

impl Polling {
    /// Returns the time of the last skipped observation. It would have confirmed the last plan.
    pub(super) fn confirmed_ms(&self, at_ms: u64) -> u64 {
        self.skipped_every_ms.map_or(self.skipped_ms, |every_ms| {
            self.next_start_ms(every_ms, at_ms) - every_ms
        })
    }

    /// Returns the start of the first observation from `at_ms` on.
    fn next_start_ms(&self, every_ms: u64, at_ms: u64) -> u64 {
        self.begun_ms
            + at_ms
                .saturating_sub(self.begun_ms)
                .div_ceil(every_ms)
                .max(1)
                * every_ms
    }

    /// True if a controller that should be idle has done more than wait for its next observation.
    pub(super) fn is_contradicted_by(&self, effects: &[Effect], at_ms: u64) -> bool {
        let is_idle =
            |effect: &Effect| matches!(effect, Effect::WakeAt { .. } | Effect::Observe { .. });
        at_ms < self.idle_until_ms && !effects.iter().all(is_idle)
    }
}

/// True if the run of a seed skips the observations of idle controllers.
pub(super) const fn skips_observations(seed: u64) -> bool {
    !seed.is_multiple_of(CHECK_EVERY)
}

impl Simulation {
    /// Records that a controller starts an observation.
    pub(super) fn begin_observation(&mut self, member: &Address, is_full: bool) {
        // Finding the next change reads all machines, which can cost more than the observations of
        // a standby that it saves.
        let may_skip = is_full || !self.has_many_machines();
        let unchanged_until_ms = if may_skip {
            self.next_change_ms()
        } else {
            self.at_ms
        };
        let Some(running) = self
            .controllers
            .get_mut(member)
            .and_then(|it| it.running.as_mut())
        else {
            return;
        };
        running.polling.begun_ms = self.at_ms;
        running.polling.unchanged_until_ms = unchanged_until_ms;
    }

    /// Returns the next time at which a controller may observe something else, as far as that is
    /// known already.
    fn next_change_ms(&mut self) -> u64 {
        if self.has_partial_listings || !self.liars.is_empty() {
            return self.at_ms;
        }
        if self.next_change.0 != self.cloud.changes() || self.next_change.1 <= self.at_ms {
            self.next_change = (self.cloud.changes(), self.cloud.next_change_ms());
        }
        let changes = |task: &Task| {
            matches!(
                task,
                Task::StartFault(_) | Task::EndFault(_) | Task::Execute { .. }
            )
        };
        let login_ms = self
            .hosts
            .as_ref()
            .and_then(|hosts| hosts.next_login_ms(self.at_ms));
        [self.tasks.next_ms_of(changes), login_ms]
            .into_iter()
            .flatten()
            .fold(self.next_change.1, u64::min)
    }

    /// Returns the time to wake a controller that wants to be woken at `wake_ms`: later if it is
    /// idle.
    pub(super) fn skip_observations(&mut self, member: &Address, wake_ms: u64) -> u64 {
        let Some(controller) = self.controllers.get_mut(member) else {
            return wake_ms;
        };
        let Some(running) = &mut controller.running else {
            return wake_ms;
        };
        let polling = &mut running.polling;
        let timer_ms = running.reconciler.idle_until_ms();
        if timer_ms == 0 || wake_ms <= polling.begun_ms || polling.unchanged_until_ms <= wake_ms {
            return wake_ms;
        }
        let horizon_ms = self.at_ms + crate::run::CONVERGENCE_BOUND_MS;
        let timer_ms = controller.clocks.when(
            timer_ms.min(controller.clocks.now(horizon_ms).boot_ms),
            self.at_ms,
        );
        // Two milliseconds of virtual time can be one of a slow clock.
        let until_ms = timer_ms.saturating_sub(1).min(polling.unchanged_until_ms);
        if !self.skips_observations {
            polling.idle_until_ms = until_ms;
            return wake_ms;
        }
        let every_ms = wake_ms - polling.begun_ms;
        let next_ms = polling.next_start_ms(every_ms, until_ms.saturating_sub(OBSERVATION_MS));
        polling.skipped_every_ms = (next_ms > wake_ms).then_some(every_ms);
        next_ms
    }

    /// Lets all controllers observe again, because something has changed.
    pub(super) fn wake_controllers(&mut self) {
        let mut woken = Vec::new();
        for (member, controller) in &mut self.controllers {
            let Some(running) = &mut controller.running else {
                continue;
            };
            (
                running.polling.unchanged_until_ms,
                running.polling.idle_until_ms,
            ) = (0, 0);
            woken.extend(
                controller
                    .end_skipping(self.at_ms)
                    .map(|next_ms| (member.clone(), controller.process, next_ms)),
            );
        }
        for (member, process, next_ms) in woken {
            self.wake_at(member, process, next_ms);
        }
    }

    /// Replaces the time at which a controller is woken.
    pub(super) fn wake_at(&mut self, member: Address, process: u64, at_ms: u64) {
        self.tasks.cancel(
            |task| matches!(task, Task::WakeController { process: other, .. } if *other == process),
        );
        self.schedule(at_ms, Task::WakeController { member, process });
    }
}

impl super::Controller {
    /// Stops skipping observations. Returns the start of the next one, if any were skipped.
    pub(super) fn end_skipping(&mut self, at_ms: u64) -> Option<u64> {
        let running = self.running.as_mut()?;
        let every_ms = running.polling.skipped_every_ms.take()?;
        let next_ms = running.polling.next_start_ms(every_ms, at_ms);
        running.polling.skipped_ms = next_ms - every_ms;
        let boot_ms = |at_ms| self.clocks.now(at_ms).boot_ms;
        running
            .reconciler
            .skip_observations(boot_ms(next_ms - every_ms), boot_ms(next_ms));
        Some(next_ms)
    }
}
