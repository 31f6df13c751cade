//! Requests that the operator's process sends: to create, recover or destroy a cluster.

use std::sync::atomic::{AtomicU64, Ordering};

use kit_model::{Action, Address, Authority, Call, CallError, CallId, ClusterUid, ErrorClass, Outcome, Step};
use kit_planner::{LeaseGuard, RetryTracker};
use kit_swarm::failpoints::{Point, pass};
use tokio::time::timeout;

use super::{Operator, Progress};
use crate::codes;
use crate::error::OperatorError;
use crate::request_log::logged;

/// Number of the next call of this process.
static NEXT_CALL: AtomicU64 = AtomicU64::new(1);

impl Operator {
    /// Returns a request with the operator's authority.
    pub(super) fn call(&self, address: &Address, action: Action) -> Call {
        Call {
            id: CallId(NEXT_CALL.fetch_add(1, Ordering::Relaxed)),
            address: address.clone(),
            authority: Authority::Operator,
            not_after_boot_ms: self.backend.clock_now().boot_ms.saturating_add(self.backend.policy().lease_ms),
            action,
        }
    }

    /// Sends one step once, and reports it. None if the same step was sent shortly before: the next listing shows its result.
    pub(super) async fn send(
        &self,
        uid: &ClusterUid,
        step: &Step,
        attempts: &mut RetryTracker,
        progress: &dyn Progress,
    ) -> Option<Outcome> {
        let now = self.backend.clock_now();
        attempts.may_send(&step.address, &step.action, now).ok()?;
        progress.step(&format!("{}: {} ({})", step.address, step.action.verb(), step.why));
        let policy = self.backend.policy();
        let call = self.call(&step.address, step.action.clone());
        let lease_guard = LeaseGuard::operator();
        let admission = || {
            let admitted = lease_guard.admit(&call, &policy, self.backend.clock_now());
            if admitted.is_ok() {
                pass(Point::OperatorCallAdmitted, call.action.verb());
            }
            admitted.map_err(|refusal| refusal.to_string())
        };
        let provider = self.backend.provider();
        attempts.sent(&call, now, &policy);
        let send = async {
            timeout(self.time_limit(), provider.send(uid, &call, &admission))
                .await
                .unwrap_or_else(|_| Outcome::Unknown("the provider did not answer in time".to_owned()))
        };
        let outcome = logged(&call, send).await;
        pass(Point::OperatorCallAnswered, call.action.verb());
        attempts.answered(&call, &outcome, self.backend.clock_now(), &policy);
        if let Some(trouble) = trouble(&outcome) {
            progress.step(&format!("{}: {}: {trouble}", step.address, step.action.verb()));
        }
        Some(outcome)
    }
}

/// Returns an error if a step can never succeed.
pub(super) fn refused_for_good(step: &Step, outcome: Option<&Outcome>) -> Result<(), OperatorError> {
    match outcome {
        Some(Outcome::Refused(error)) if error.class == ErrorClass::Fatal => Err(refused(step, error)),
        _ => Ok(()),
    }
}

/// Converts a refused step to the error of the command.
pub(super) fn refused(step: &Step, error: &CallError) -> OperatorError {
    let message = format!("{}: cannot {}: {error}", step.address, step.action.verb());
    OperatorError::new(codes::PROVIDER_SILENT, message)
}

/// Describes an outcome other than success.
pub(crate) fn trouble(outcome: &Outcome) -> Option<String> {
    match outcome {
        Outcome::Done => None,
        Outcome::NotSent(why) => Some(format!("not sent: {why}")),
        Outcome::Refused(error) => Some(format!("refused: {error}")),
        Outcome::Unknown(why) => Some(format!("result unknown: {why}")),
    }
}
