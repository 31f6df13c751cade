//! The lease of the call that this task executes. An HTTP client can ask for it after signing, right
//! before the first byte.

use std::pin::pin;

use kit_model::Admission;
use tokio::sync::{mpsc, oneshot};

use super::{CloudError, CloudResult};

tokio::task_local! {
    /// An [`Admission`] is borrowed, so the task has only a channel to it.
    static CHECKS: mpsc::UnboundedSender<oneshot::Sender<CloudResult>>;
}

/// Runs `call`, and answers each [`check_lease`] in it with `admission`.
pub(super) async fn with_lease<T>(admission: Admission<'_>, call: impl Future<Output = T>) -> T {
    let (sender, mut checks) = mpsc::unbounded_channel();
    let mut call = pin!(CHECKS.scope(sender, call));
    loop {
        tokio::select! {
            biased;
            // The request may have been cancelled.
            Some(check) = checks.recv() => {
                let verdict = admission().map_err(|why| CloudError::NotSent(why.to_string()));
                drop(check.send(verdict));
            }
            result = &mut call => return result,
        }
    }
}

/// Runs requests of an operator outside a call. They need no lease.
pub async fn as_operator<T>(requests: impl Future<Output = T>) -> T {
    with_lease(&|| Ok(()), requests).await
}

/// Checks that the lease allows another request that changes something.
///
/// # Errors
/// If it has ended, or this task executes no call.
pub async fn check_lease() -> CloudResult {
    let (check, answer) = oneshot::channel();
    CHECKS.try_with(|checks| checks.send(check).ok()).ok();
    answer
        .await
        .unwrap_or_else(|_| Err(CloudError::NotSent("the request has no lease".to_owned())))
}
