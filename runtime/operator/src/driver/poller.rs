//! Pauses between the checks of a command that waits.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::Operator;

/// Deadline and pace of a loop.
pub(crate) struct Poller<'a> {
    operator: &'a Operator,
    pub(crate) time_limit: Duration,
    pub(crate) deadline: Instant,
    round_begun: Instant,
}

impl Operator {
    /// Starts a wait of at most `time_limit`.
    pub(crate) fn poller(&self, time_limit: Duration) -> Poller<'_> {
        let round_begun = Instant::now();
        Poller {
            operator: self,
            time_limit,
            deadline: round_begun + time_limit,
            round_begun,
        }
    }
}

impl Poller<'_> {
    pub(crate) fn is_over(&self) -> bool {
        Instant::now() >= self.deadline
    }

    /// Waits until the provider may be listed again. Returns false at once if the time is over.
    pub(crate) async fn wait(&mut self) -> bool {
        self.pause(self.operator.poll_interval()).await
    }

    /// Like [`Self::wait`], but for `interval`, or longer if the round has burdened the managers. If
    /// each file is read with a login, rounds without pauses take the time that a slow manager needs
    /// for its leases.
    pub(crate) async fn rest(&mut self, mut interval: Duration) -> bool {
        const RESTS_PER_ROUND: u32 = 4;
        const MAX_REST: Duration = Duration::from_mins(1);
        if !self.operator.connect_time().is_zero() {
            interval = interval.max(MAX_REST.min(self.round_begun.elapsed() * RESTS_PER_ROUND));
        }
        self.pause(interval).await
    }

    pub(crate) async fn pause(&mut self, duration: Duration) -> bool {
        if self.is_over() {
            return false;
        }
        sleep(duration).await;
        self.round_begun = Instant::now();
        true
    }
}
