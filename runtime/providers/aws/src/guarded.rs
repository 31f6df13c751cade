//! Requests that change something. Each one is sent only if the lease guard admits it: the guard is asked after signing, right before the
//! first byte. If it refuses a request, the outcome of the call depends on whether an earlier request of the call was sent.

use std::pin::pin;

use aws_sdk_ec2::error::{ProvideErrorMetadata, SdkError};
use aws_smithy_runtime_api::client::http::{
    HttpClient, HttpConnector, HttpConnectorFuture, HttpConnectorSettings, SharedHttpClient, SharedHttpConnector,
};
use aws_smithy_runtime_api::client::orchestrator::{HttpRequest, HttpResponse};
use aws_smithy_runtime_api::client::result::ConnectorError;
use aws_smithy_runtime_api::client::runtime_components::RuntimeComponents;
use kit_model::{Admission, Outcome};
use tokio::sync::{mpsc, oneshot};

use crate::errors::Failure;

tokio::task_local! {
    /// Channel on which a request that changes something asks for admission.
    static ADMISSION: mpsc::UnboundedSender<oneshot::Sender<bool>>;
}

/// Admission of one call.
pub(crate) struct Admitted<'a> {
    admission: Admission<'a>,
    changed: bool,
}

impl<'a> Admitted<'a> {
    pub(crate) const fn by(admission: Admission<'a>) -> Self {
        Self { admission, changed: false }
    }

    /// Returns an admission for additional requests that leave nothing unfinished.
    pub(crate) const fn aside(&self) -> Self {
        Self { admission: self.admission, changed: false }
    }

    /// Asks the guard, right before a request is sent.
    ///
    /// # Errors
    /// If the guard refuses: `NotSent` for the first request of the call, `Unknown` for a later one.
    pub(crate) fn ask(&mut self) -> Result<(), Outcome> {
        match (self.admission)() {
            Ok(()) => {
                self.changed = true;
                Ok(())
            }
            Err(why) => Err(self.unsent(Outcome::NotSent(why))),
        }
    }

    /// Returns the outcome of the call if one of its requests was not sent.
    pub(crate) fn unsent(&self, outcome: Outcome) -> Outcome {
        match outcome {
            Outcome::NotSent(why) if self.changed => Outcome::Unknown(format!("started, but not finished: {why}")),
            outcome => outcome,
        }
    }
}

/// Sends a request once.
///
/// # Errors
/// The outcome of the call. [`Outcome::Done`] if there was nothing to do.
pub(crate) fn sent<T, E>(
    call: &mut Admitted<'_>,
    sending: impl Future<Output = Result<T, SdkError<E, HttpResponse>>>,
) -> impl Future<Output = Result<T, Outcome>>
where
    E: ProvideErrorMetadata + std::error::Error + 'static,
{
    // The SDK's futures are large, and each `async fn` that took one would add a copy of it to the stack.
    let sending = Box::pin(sending);
    async move { send_request(call, sending).await?.map_err(Failure::into_outcome) }
}

/// Sends a request once, and returns the error of AWS.
///
/// # Errors
/// If it was not sent.
pub(crate) fn send_request<T, E>(
    call: &mut Admitted<'_>,
    sending: impl Future<Output = Result<T, SdkError<E, HttpResponse>>>,
) -> impl Future<Output = Result<Result<T, Failure>, Outcome>>
where
    E: ProvideErrorMetadata + std::error::Error + 'static,
{
    let sending = Box::pin(sending);
    async move {
        match send_guarded(call, sending).await? {
            Attempt::Sent(answer) => Ok(answer.map_err(|error| Failure::of(&error))),
            // For example without credentials: nothing was sent.
            Attempt::NotSent(answer) => match answer {
                Ok(_) => Err(Outcome::Unknown("got an answer to a request that was not sent".to_owned())),
                Err(error) => Err(call.unsent(Failure::of(&error).before_sending())),
            },
        }
    }
}

/// Sends a request once, and accepts that there was nothing to do.
///
/// # Errors
/// The outcome of the call.
pub(crate) fn done<T, E>(
    call: &mut Admitted<'_>,
    sending: impl Future<Output = Result<T, SdkError<E, HttpResponse>>>,
) -> impl Future<Output = Result<(), Outcome>>
where
    E: ProvideErrorMetadata + std::error::Error + 'static,
{
    let sending = Box::pin(sending);
    async move {
        match sent(call, sending).await {
            Ok(_) | Err(Outcome::Done) => Ok(()),
            Err(outcome) => Err(outcome),
        }
    }
}

/// Result of sending one request.
#[derive(Debug)]
enum Attempt<T> {
    /// It was sent; its result.
    Sent(T),
    /// It was not sent, and the guard was not asked; the error before that.
    NotSent(T),
}

/// Runs `sending`. Its one request that changes something is sent only if the guard admits `call`.
///
/// # Errors
/// If the guard refuses it.
async fn send_guarded<T>(call: &mut Admitted<'_>, sending: impl Future<Output = T>) -> Result<Attempt<T>, Outcome> {
    let (sender, mut asked) = mpsc::unbounded_channel::<oneshot::Sender<bool>>();
    let mut sending = pin!(ADMISSION.scope(sender, sending));
    let mut left = false;
    let mut refused = None;
    let done = loop {
        tokio::select! {
            biased;
            Some(answer) = asked.recv() => {
                let admitted = if left {
                    // One attempt: the caller decides about retries.
                    Err(Outcome::Unknown("the request was already sent once".to_owned()))
                } else {
                    call.ask()
                };
                left |= admitted.is_ok();
                // The request may have been cancelled.
                let _ = answer.send(admitted.is_ok());
                refused = admitted.err();
            }
            done = &mut sending => break done,
        }
    };
    match refused {
        Some(outcome) => Err(outcome),
        None if left => Ok(Attempt::Sent(done)),
        None => Ok(Attempt::NotSent(done)),
    }
}

/// HTTP client that asks the lease guard before each request that changes something.
#[derive(Debug)]
pub(crate) struct GuardedClient(pub(crate) SharedHttpClient);

impl HttpClient for GuardedClient {
    fn http_connector(&self, settings: &HttpConnectorSettings, components: &RuntimeComponents) -> SharedHttpConnector {
        SharedHttpConnector::new(GuardedConnector(self.0.http_connector(settings, components)))
    }
}

/// Connector of [`GuardedClient`].
#[derive(Debug)]
struct GuardedConnector(SharedHttpConnector);

/// Error of a request that the guard did not admit.
#[derive(Debug, thiserror::Error)]
#[error("the request was not admitted")]
struct NotAdmitted;

impl HttpConnector for GuardedConnector {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        if request.body().bytes().is_some_and(only_reads) {
            return self.0.call(request);
        }
        let guard = ADMISSION.try_with(Clone::clone).ok();
        let connector = self.0.clone();
        HttpConnectorFuture::new(async move {
            let (answer, admitted) = oneshot::channel();
            let asked = guard.is_some_and(|guard| guard.send(answer).is_ok());
            if asked && admitted.await == Ok(true) {
                connector.call(request).await
            } else {
                Err(ConnectorError::user(NotAdmitted.into()))
            }
        })
    }
}

/// True if a request to EC2 or IAM only reads. Its body begins with the action.
fn only_reads(body: &[u8]) -> bool {
    ["Describe", "Get", "List"].iter().any(|verb| body.starts_with(format!("Action={verb}").as_bytes()))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    #[test]
    fn refusal_after_first_request_is_unknown() {
        let over = AtomicBool::new(true);
        let gate = || if over.load(Ordering::SeqCst) { Err("it is over".to_owned()) } else { Ok(()) };
        let mut call = Admitted::by(&gate);
        assert_eq!(call.ask(), Err(Outcome::NotSent("it is over".to_owned())));
        over.store(false, Ordering::SeqCst);
        assert_eq!(call.ask(), Ok(()));
        over.store(true, Ordering::SeqCst);
        assert!(matches!(call.ask(), Err(Outcome::Unknown(why)) if why.ends_with("it is over")));
    }

    #[test]
    fn only_read_actions_skip_the_guard() {
        assert!(only_reads(b"Action=DescribeInstances&Version=2016-11-15"));
        assert!(only_reads(b"Action=GetRole&Version=2010-05-08"));
        for body in ["Action=RunInstances&X=Action=Describe", "Version=1&Action=DescribeInstances", ""] {
            assert!(!only_reads(body.as_bytes()), "{body}");
        }
    }
}
