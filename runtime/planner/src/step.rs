//! Results of a planning step: it is done, it has sent a request, or it waits.

use std::time::Duration;

use kit_model::{Address, BlockedCondition, Condition, Plan};

/// Result of a planning step: an error is the condition that the member waits for.
pub(crate) type StepResult<T = ()> = Result<T, Condition>;

/// Result of a part of a step that did not have to wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub(crate) enum Progress {
    /// Nothing is left to do, so the next part follows.
    Done,
    /// The plan has a request or a record for it. The next observation shows the result.
    Sent,
}

impl Progress {
    pub(crate) const fn sent((): ()) -> Self {
        Self::Sent
    }

    pub(crate) fn is_sent(self) -> bool {
        self == Self::Sent
    }
}

/// Returns a plan in which the whole cluster waits.
pub(crate) fn waits(reason: Condition) -> Plan {
    Plan {
        blocked: vec![BlockedCondition {
            address: None,
            reason,
        }],
        ..Plan::default()
    }
}

/// Returns the condition of a request that may still take effect for `left`.
pub(crate) fn outcome_unknown(verb: &str, left: Duration) -> Condition {
    Condition::OutcomeUnknown {
        what: verb.to_owned(),
        left,
    }
}

/// Returns `condition` as long as time is `left`.
pub(crate) fn wait_until(
    left: Duration,
    condition: impl FnOnce(Duration) -> Condition,
) -> StepResult {
    if left.is_zero() {
        Ok(())
    } else {
        Err(condition(left))
    }
}

/// Fails with the condition, if there is one.
pub(crate) fn refuse(condition: Option<Condition>) -> StepResult {
    condition.map_or(Ok(()), Err)
}

/// Fails if there is another member or group to wait for.
pub(crate) fn wait_for(other: Option<&Address>) -> StepResult {
    refuse(other.map(|other| Condition::AnotherDisrupted {
        address: other.clone(),
    }))
}
