//! Clients of the AWS APIs.

use std::sync::Arc;
use std::time::Duration;

use aws_config::retry::RetryConfig;
use aws_config::timeout::TimeoutConfig;
use aws_config::{BehaviorVersion, Region};
use aws_smithy_http_client::tls;
use aws_smithy_runtime_api::client::http::SharedHttpClient;

use crate::references::IdCache;
use crate::requests::guarded;
use crate::trace::traced;

/// Timeout of one call. EC2 answers a launch of a thousand machines within seconds.
const CALL_TIME: Duration = Duration::from_secs(20);

/// Timeout for opening a connection.
const CONNECT_TIME: Duration = Duration::from_secs(5);

/// Attempts of a request that only reads. A request that changes something is sent once.
const READ_ATTEMPTS: u32 = 4;

/// The clients of one region, and their cached answers.
#[derive(Debug, Clone)]
pub(crate) struct Connection {
    pub(crate) region: String,
    pub(crate) known: Arc<IdCache>,
    /// For requests that only read.
    pub(crate) reader: aws_sdk_ec2::Client,
    /// For requests that change something.
    pub(crate) writer: aws_sdk_ec2::Client,
    /// Load balancers.
    pub(crate) elb: aws_sdk_elasticloadbalancingv2::Client,
    /// IAM roles and instance profiles, which belong to no region.
    pub(crate) iam: aws_sdk_iam::Client,
    /// Secrets Manager. Its calls are sent before the cluster is formed and may be repeated: they
    /// need no lease.
    pub(crate) secrets: aws_sdk_secretsmanager::Client,
    /// Service Quotas, which Kit only reads.
    pub(crate) quotas: aws_sdk_servicequotas::Client,
    /// CloudFormation, which Kit only reads.
    pub(crate) stacks: aws_sdk_cloudformation::Client,
}

impl Connection {
    /// Creates the clients for `region`, with the credentials and the endpoint that aws-config
    /// finds. Sends nothing.
    pub(crate) async fn to(region: &str) -> Self {
        let http = http();
        let timeouts = TimeoutConfig::builder()
            .connect_timeout(CONNECT_TIME)
            .operation_attempt_timeout(CALL_TIME)
            .build();
        let config = aws_config::defaults(BehaviorVersion::latest())
            .region(Region::new(region.to_owned()))
            .http_client(http.clone())
            .timeout_config(timeouts)
            .load()
            .await;
        let with_guard = config.to_builder().http_client(guarded(http));
        let once = with_guard.retry_config(RetryConfig::disabled()).build();
        let retries = RetryConfig::standard().with_max_attempts(READ_ATTEMPTS);
        let repeated = once.to_builder().retry_config(retries).build();
        Self {
            region: region.to_owned(),
            known: Arc::default(),
            reader: aws_sdk_ec2::Client::new(&repeated),
            writer: aws_sdk_ec2::Client::new(&once),
            elb: aws_sdk_elasticloadbalancingv2::Client::new(&once),
            iam: aws_sdk_iam::Client::new(&once),
            secrets: aws_sdk_secretsmanager::Client::new(&config),
            quotas: aws_sdk_servicequotas::Client::new(&config),
            stacks: aws_sdk_cloudformation::Client::new(&config),
        }
    }
}

/// Returns the region from the environment, the AWS profile or the machine's metadata service.
pub(crate) async fn ambient_region() -> Option<String> {
    let config = aws_config::defaults(BehaviorVersion::latest())
        .http_client(http())
        .load()
        .await;
    config
        .region()
        .map(|region| region.as_ref().to_owned())
        .filter(|region| !region.is_empty())
}

pub(crate) fn http() -> SharedHttpClient {
    let ring = tls::Provider::Rustls(tls::rustls_provider::CryptoMode::Ring);
    traced(
        aws_smithy_http_client::Builder::new()
            .tls_provider(ring)
            .build_https(),
    )
}
