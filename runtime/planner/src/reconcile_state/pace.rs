//! The rate of a leader's requests, which follows what its provider has just accepted.

use std::time::Duration;

use kit_model::{Action, BootInstant, ErrorClass, Now, Outcome, Policy};
use serde::{Deserialize, Serialize};

/// Number of simultaneous requests at first: within the limits of providers, and enough for
/// [`Policy::max_requests`] during one lease.
const USUAL_IN_FLIGHT: u32 = 10;

/// Number of requests that the provider must accept in one lease, for each simultaneous one later.
const ACCEPTED_PER_IN_FLIGHT: u32 = 10;

/// Number of times that the pace can double. A lease then holds a wave of 8,000 machines.
const MAX_DOUBLINGS: u32 = 4;

/// Time for which a higher pace lasts without new evidence. Other users share a rate limit.
const VALID_FOR: Duration = Duration::from_mins(5);

/// Limits of a leader's requests. They rise after a lease in which the provider has accepted at least
/// 200 requests and refused none. Its first refusal, or a missing answer, restores the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestPace {
    doublings: u32,
    #[serde(rename = "proven_ms")]
    proven_at: BootInstant,
    /// Number of requests of this lease that the provider has accepted.
    accepted: u32,
    /// True if a request of this lease has failed.
    has_failed: bool,
}

impl RequestPace {
    /// The highest [`Self::in_flight`], and a multiple of each other one.
    pub const MAX_IN_FLIGHT: u32 = USUAL_IN_FLIGHT << MAX_DOUBLINGS;

    /// Maximum number of simultaneous requests.
    #[must_use]
    pub fn in_flight(self) -> u32 {
        USUAL_IN_FLIGHT * self.factor()
    }

    /// Maximum number of requests in one lease.
    pub(crate) fn max_requests(self, policy: &Policy) -> usize {
        policy.max_requests.saturating_mul(self.factor() as usize)
    }

    /// Ratio to the default pace.
    pub(crate) fn factor(self) -> u32 {
        1 << self.doublings.min(MAX_DOUBLINGS)
    }

    /// Records the result of a request. An answer of the Swarm says nothing about the provider.
    pub(crate) fn answered(&mut self, action: &Action, outcome: &Outcome) {
        match outcome {
            Outcome::NotSent(_) => {}
            // These concern one object, and not the rate.
            Outcome::Refused(error)
                if matches!(error.class, ErrorClass::NotYet | ErrorClass::Conflict) => {}
            Outcome::Done | Outcome::Begun(_) | Outcome::Refused(_) if action.is_for_swarm() => {}
            Outcome::Done | Outcome::Begun(_) => self.accepted += 1,
            Outcome::Refused(_) | Outcome::Unknown(_) => {
                (self.doublings, self.has_failed) = (0, true)
            }
        }
    }

    /// Sets the pace of the next lease, once all requests of this one have a result.
    pub(crate) fn end_lease(&mut self, now: Now) {
        let factor = self.accepted / ACCEPTED_PER_IN_FLIGHT / USUAL_IN_FLIGHT;
        let doublings = factor.max(1).ilog2().min(MAX_DOUBLINGS);
        if !self.has_failed && doublings >= self.doublings {
            (self.doublings, self.proven_at) = (doublings, now.boot);
        }
        (self.accepted, self.has_failed) = (0, false);
    }

    /// Restores the default if the evidence is old.
    pub(crate) fn expire(&mut self, now: Now) {
        if now.since(self.proven_at) >= VALID_FOR {
            self.doublings = 0;
        }
    }
}
