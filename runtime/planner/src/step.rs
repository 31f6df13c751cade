//! Results of a planning step: it is done, it has sent a request, or it waits.

use std::time::Duration;

use kit_model::{Address, BlockedCondition, Condition, Plan};

/// Result of a planning step.
pub(crate) type StepResult<T = ()> = Result<T, Refusal>;

/// Reason why a step cannot be taken now, and what follows from that. A plain [`Condition`]
/// converts to a wait.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) condition: Condition,
    pub(crate) verdict: Verdict,
    /// True if the gate may admit the next member of the group instead. By default, that holds
    /// for each verdict but a wait.
    pub(crate) lets_next_go: bool,
}

/// Consequence of a refusal. The rule that refuses decides it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It ends by itself soon. The member keeps its drain and its turn.
    Wait,
    /// It may last. The member takes its drain back, opens its port, and lets another one go first.
    GiveWay,
    /// Only a person can end it. The member gives way until then.
    AskPerson,
}

impl Verdict {
    pub(crate) const fn because(self, condition: Condition) -> Refusal {
        Refusal {
            condition,
            verdict: self,
            lets_next_go: !matches!(self, Self::Wait),
        }
    }

    /// Fails with this verdict if there is a condition.
    pub(crate) fn refuse(self, condition: Option<Condition>) -> StepResult {
        condition.map_or(Ok(()), |condition| Err(self.because(condition)))
    }
}

impl Refusal {
    /// Marks it as the answer for all members of the group.
    pub(crate) const fn for_group(mut self) -> Self {
        self.lets_next_go = false;
        self
    }

    /// Marks it as the answer for this member only.
    pub(crate) const fn for_member(mut self) -> Self {
        self.lets_next_go = true;
        self
    }

    pub(crate) fn gives_way(&self) -> bool {
        self.verdict != Verdict::Wait
    }
}

impl From<Condition> for Refusal {
    fn from(condition: Condition) -> Self {
        Verdict::Wait.because(condition)
    }
}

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
        Err(condition(left).into())
    }
}

/// Waits with the condition, if there is one.
pub(crate) fn refuse(condition: Option<Condition>) -> StepResult {
    Verdict::Wait.refuse(condition)
}

/// Fails if there is another member or group to wait for.
pub(crate) fn wait_for(other: Option<&Address>) -> StepResult {
    refuse(other.map(|other| Condition::AnotherDisrupted {
        address: other.clone(),
    }))
}
