//! Log of provider requests.

use std::time::Instant;

use kit_model::{Call, Outcome};
use tracing::{Instrument as _, debug, info_span};

/// Sends a request, and logs its method, address, outcome and duration.
pub async fn logged(call: &Call, send: impl Future<Output = Outcome>) -> Outcome {
    let span = info_span!(
        "request",
        method = call.action.verb(),
        address = call.address.as_str()
    );
    let request = async {
        let started = Instant::now();
        let outcome = send.await;
        let duration_ms = kit_model::millis(started.elapsed());
        let result = describe_failure(&outcome).unwrap_or_else(|| "done".to_owned());
        debug!(outcome = result, duration_ms, "provider request");
        outcome
    };
    request.instrument(span).await
}

/// Describes an outcome other than success.
#[must_use]
pub fn describe_failure(outcome: &Outcome) -> Option<String> {
    match outcome {
        Outcome::Done => None,
        Outcome::Begun(what) => Some(what.clone()),
        Outcome::NotSent(why) => Some(format!("not sent: {why}")),
        Outcome::Refused(error) => Some(format!("refused: {error}")),
        Outcome::Unknown(why) => Some(format!("result unknown: {why}")),
    }
}
