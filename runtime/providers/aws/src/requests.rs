//! Requests that change something. Each is sent once, and only if the lease allows it after signing,
//! right before the first byte.

use std::cell::RefCell;

use aws_smithy_runtime_api::client::http::{
    HttpClient, HttpConnector, HttpConnectorFuture, SharedHttpClient, SharedHttpConnector,
    http_client_fn,
};
use aws_smithy_runtime_api::client::orchestrator::HttpRequest;
use aws_smithy_runtime_api::client::result::ConnectorError;
use kit_provider::{CloudError, CloudResult, check_lease};

use crate::errors::{Failure, not_sent};

tokio::task_local! {
    /// Result of the lease check of the request that this task sends.
    static ADMISSION: RefCell<Option<CloudResult>>;
}

/// Sends a request, and returns the answer or the error of AWS.
///
/// # Errors
/// If it was not sent.
pub(crate) fn send_request<T, E: Into<Failure>>(
    sending: impl Future<Output = Result<T, E>>,
) -> impl Future<Output = CloudResult<Result<T, Failure>>> {
    // The SDK's futures are large, and each `async fn` that took one would add a copy of it to the stack.
    let sending = Box::pin(sending);
    ADMISSION.scope(RefCell::default(), async move {
        match (sending.await, ADMISSION.with(RefCell::take)) {
            (_, Some(Err(refusal))) => Err(refusal),
            // For example without credentials.
            (Err(error), None) => Err(not_sent(error)),
            (answer, _) => Ok(answer.map_err(Into::into)),
        }
    })
}

/// Sends a request, and returns its answer.
pub(crate) fn sent<T, E: Into<Failure>>(
    sending: impl Future<Output = Result<T, E>>,
) -> impl Future<Output = CloudResult<T>> {
    let sending = send_request(sending);
    async { sending.await?.map_err(CloudError::from) }
}

/// Sends a request, and accepts that there was nothing to do.
pub(crate) fn done<T, E: Into<Failure>>(
    sending: impl Future<Output = Result<T, E>>,
) -> impl Future<Output = CloudResult> {
    let sending = send_request(sending);
    async {
        match sending.await? {
            Err(failure) if !failure.is_already_so() => Err(failure.into()),
            _ => Ok(()),
        }
    }
}

/// Returns an HTTP client that asks the lease guard before each request that changes something.
pub(crate) fn guarded(http: SharedHttpClient) -> SharedHttpClient {
    http_client_fn(move |settings, components| {
        SharedHttpConnector::new(GuardedConnector(http.http_connector(settings, components)))
    })
}

/// Connector of a [`guarded`] client.
#[derive(Debug)]
struct GuardedConnector(SharedHttpConnector);

impl HttpConnector for GuardedConnector {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        if request.body().bytes().is_some_and(only_reads) {
            return self.0.call(request);
        }

        let connector = self.0.clone();
        HttpConnectorFuture::new(async move {
            let admission = check_lease().await;
            // The caller decides about retries, so a second attempt is refused.
            let admit = |first: &RefCell<Option<_>>| {
                first.borrow().is_none() && first.borrow_mut().insert(admission).is_ok()
            };
            if ADMISSION.try_with(admit) == Ok(true) {
                connector.call(request).await
            } else {
                Err(ConnectorError::user("the request was not admitted".into()))
            }
        })
    }
}

/// True if a request to EC2 or IAM only reads, or is a dry run. Its body begins with the action.
fn only_reads(body: &[u8]) -> bool {
    ["Describe", "Get", "List"]
        .iter()
        .any(|verb| body.starts_with(format!("Action={verb}").as_bytes()))
        || body
            .split(|byte| *byte == b'&')
            .any(|parameter| parameter == b"DryRun=true")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_read_actions_skip_the_guard() {
        assert!(only_reads(b"Action=DescribeInstances&Version=2016-11-15"));
        assert!(only_reads(b"Action=GetRole&Version=2010-05-08"));
        assert!(only_reads(b"Action=CreateVpc&DryRun=true"));
        for body in [
            "Action=RunInstances&X=Action=Describe&Y=DryRun=true",
            "Version=1&Action=DescribeInstances",
            "",
        ] {
            assert!(!only_reads(body.as_bytes()), "{body}");
        }
    }
}
