//! Trace of all requests to AWS, as events of `tracing`.
//!
//! An event has no other parameter than the client token, and not the message of an error: those
//! can contain secrets and account IDs.

use aws_smithy_runtime_api::client::http::{
    HttpClient, HttpConnector, HttpConnectorFuture, SharedHttpClient, SharedHttpConnector,
    http_client_fn,
};
use aws_smithy_runtime_api::client::orchestrator::{HttpRequest, HttpResponse};
use aws_smithy_runtime_api::client::result::ConnectorError;
use aws_smithy_types::body::SdkBody;
use aws_smithy_types::byte_stream::ByteStream;
use kit_model::TRACE_TARGET;
use tokio::time::Instant;
use tracing::debug;

/// Returns an HTTP client that traces each attempt of a request.
pub(crate) fn traced(http: SharedHttpClient) -> SharedHttpClient {
    http_client_fn(move |settings, components| {
        SharedHttpConnector::new(TracedConnector(http.http_connector(settings, components)))
    })
}

#[derive(Debug)]
struct TracedConnector(SharedHttpConnector);

impl HttpConnector for TracedConnector {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        let body = request
            .body()
            .bytes()
            .and_then(|bytes| str::from_utf8(bytes).ok())
            .unwrap_or_default();
        // Services with JSON name the action in a header. Requests for credentials have neither.
        let target = request
            .headers()
            .get("x-amz-target")
            .and_then(|target| target.rsplit('.').next());
        let (action, token) = match target {
            Some(action) => (Some(action), None),
            None => (parameter(body, "Action"), parameter(body, "ClientToken")),
        };
        let Some(action) = action.map(str::to_owned) else {
            return self.0.call(request);
        };
        let mut attempt = Attempt {
            action,
            token: token.map(str::to_owned),
            started: Instant::now(),
            status: None,
            code: None,
            request_id: None,
        };
        let response = self.0.call(request);
        HttpConnectorFuture::new(async move { attempt.read(response.await?).await })
    }
}

/// One attempt. It is traced when it is dropped, so also after a timeout, without a status.
struct Attempt {
    action: String,
    token: Option<String>,
    started: Instant,
    status: Option<u16>,
    code: Option<String>,
    request_id: Option<String>,
}

impl Attempt {
    async fn read(&mut self, mut response: HttpResponse) -> Result<HttpResponse, ConnectorError> {
        self.status = Some(response.status().as_u16());
        self.request_id = response
            .headers()
            .get("x-amzn-requestid")
            .map(str::to_owned);
        if response.status().is_success() {
            return Ok(response);
        }
        let body = ByteStream::new(response.take_body()).collect().await;
        let body = body
            .map_err(|error| ConnectorError::io(error.into()))?
            .into_bytes();
        self.code = error_code(&String::from_utf8_lossy(&body));
        *response.body_mut() = SdkBody::from(body);
        Ok(response)
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        let Self {
            action,
            token,
            started,
            status,
            code,
            request_id,
        } = self;
        let duration_ms = kit_model::millis(started.elapsed());
        debug!(target: TRACE_TARGET, action, token, status, code, request_id, duration_ms, "AWS request");
    }
}

/// Returns a parameter of a request in the Query protocol.
fn parameter<'b>(body: &'b str, name: &str) -> Option<&'b str> {
    body.split('&')
        .find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

/// Returns the code of an error in XML or JSON.
fn error_code(body: &str) -> Option<String> {
    match serde_json::from_str::<serde_json::Value>(body) {
        Ok(error) => error["__type"]
            .as_str()?
            .rsplit('#')
            .next()
            .map(str::to_owned),
        Err(_) => Some(body.split_once("<Code>")?.1.split_once('<')?.0.to_owned()),
    }
}
