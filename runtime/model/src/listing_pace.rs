//! The rate at which a provider with a limit of requests is listed.

use std::time::Duration;

/// Longest pause of an idle leader at a provider with a budget. A listing of 100 machines takes
/// about seven requests, so the leader needs about 100 an hour.
const IDLE_PAUSE: Duration = Duration::from_mins(4);

/// Pause between listings when the budget is used up.
const EMPTY_BUDGET_PAUSE: Duration = Duration::from_secs(30);

/// Bounds of the pause between two listings that only look for changes. The default has no pauses.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ListingPace {
    /// Pause also after a change in the Swarm. It keeps requests for repairs.
    pub shortest: Duration,
    /// Pause after nothing has changed for long.
    pub longest: Duration,
}

impl ListingPace {
    /// Returns the pace for a budget of `limit` requests an hour, of which `remaining` are left.
    /// The second half of the budget is the reserve: the less of it is left, the longer the
    /// shortest pause.
    #[must_use]
    pub fn of_budget(limit: u32, remaining: u32) -> Self {
        let reserve = (limit / 2).max(1);
        Self {
            shortest: EMPTY_BUDGET_PAUSE * reserve.saturating_sub(remaining) / reserve,
            longest: IDLE_PAUSE,
        }
    }

    /// True if there are pauses.
    #[must_use]
    pub const fn is_limited(self) -> bool {
        !self.longest.is_zero()
    }

    /// Returns the pace of a process that only shows the cluster, as each manager does for its
    /// metrics. If the leader acts on what it finds, the cluster state changes, which ends a pause.
    #[must_use]
    pub fn for_display(self) -> Self {
        Self {
            longest: self.longest * 3,
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polling_slows_down_in_the_second_half_of_the_budget() {
        let shortest = |remaining| ListingPace::of_budget(3600, remaining).shortest.as_secs();
        assert_eq!([3600, 1800, 900, 0].map(shortest), [0, 0, 15, 30]);
    }
}
