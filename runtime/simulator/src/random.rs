//! Random numbers of a run. Each purpose has its own stream, so that removing a fault from a
//! schedule changes nothing else.

use std::time::Duration;

use kit_model::millis;

/// Purpose of random numbers.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Stream {
    Schedule = 1,
    Latencies = 2,
    ClusterUid = 3,
    CloudSettings = 4,
    Services = 5,
    Maintenance = 6,
    Load = 7,
    DataMoves = 9,
}

/// Generator of one stream.
#[derive(Debug, Clone)]
pub(crate) struct Random(kit_sim::Random);

impl Random {
    pub(crate) const fn new(seed: u64, stream: Stream) -> Self {
        let seed = seed.wrapping_mul(0xD6E8_FEB8_6659_FD93)
            ^ (stream as u64).wrapping_mul(0xA076_1D64_78BD_642F);
        Self(kit_sim::Random::new(seed))
    }

    pub(crate) const fn number(&mut self) -> u64 {
        self.0.number()
    }

    /// Returns a number below `end`, or 0 if `end` is 0.
    pub(crate) const fn below(&mut self, end: u64) -> u64 {
        self.0.below(end)
    }

    /// Returns a number from `low` to `high`, both included.
    pub(crate) const fn within(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high.saturating_sub(low) + 1)
    }

    /// Returns a time below `end`, in whole milliseconds.
    pub(crate) const fn time_below(&mut self, end: Duration) -> Duration {
        Duration::from_millis(self.below(millis(end)))
    }

    /// Returns a time from `low_ms` to `high_ms` milliseconds, both included.
    pub(crate) const fn time_within(&mut self, low_ms: u64, high_ms: u64) -> Duration {
        Duration::from_millis(self.within(low_ms, high_ms))
    }

    /// Returns true with this probability.
    pub(crate) const fn percent(&mut self, share: u64) -> bool {
        self.below(100) < share
    }

    /// Returns a network latency: mostly near `usual`, rarely up to ten times longer.
    pub(crate) fn latency(&mut self, usual: Duration) -> Duration {
        let usual = millis(usual);
        let base = self.time_within(usual / 2, usual + usual / 2);
        if self.percent(3) {
            base + self.time_within(usual, usual * 10)
        } else {
            base
        }
    }

    /// Returns a latency that is rarely as long as `longest`, for example because of expired
    /// credentials or a busy disk.
    pub(crate) fn slow_latency(&mut self, usual: Duration, longest: Duration) -> Duration {
        if self.percent(3) {
            self.time_within(millis(usual), millis(longest))
        } else {
            self.latency(usual)
        }
    }

    /// Returns one of `items`.
    pub(crate) fn pick<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        items.get(self.below(items.len() as u64) as usize)
    }
}
