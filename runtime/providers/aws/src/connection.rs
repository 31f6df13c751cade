//! Clients of the AWS APIs.

use std::time::Duration;

use aws_config::retry::RetryConfig;
use aws_config::timeout::TimeoutConfig;
use aws_config::{BehaviorVersion, Region};
use aws_smithy_http_client::tls;
use aws_smithy_runtime_api::client::http::SharedHttpClient;

use crate::provider::GuardedClient;
use crate::trace::TracedClient;

/// Timeout of one call. EC2 answers a launch of a thousand machines within seconds.
const CALL_TIME: Duration = Duration::from_secs(20);

/// Timeout for opening a connection.
const CONNECT_TIME: Duration = Duration::from_secs(5);

/// Attempts of a request that only reads. A request that changes something is sent once.
const READ_ATTEMPTS: u32 = 4;

/// The clients of one region.
#[derive(Debug, Clone)]
pub(crate) struct Connection {
    pub(crate) region: String,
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
        let guarded = SharedHttpClient::new(GuardedClient(http));
        let reader = aws_sdk_ec2::config::Builder::from(&config)
            .http_client(guarded.clone())
            .retry_config(RetryConfig::standard().with_max_attempts(READ_ATTEMPTS));
        let writer = aws_sdk_ec2::config::Builder::from(&config)
            .http_client(guarded.clone())
            .retry_config(RetryConfig::disabled());
        let elb = aws_sdk_elasticloadbalancingv2::config::Builder::from(&config)
            .http_client(guarded.clone())
            .retry_config(RetryConfig::disabled());
        let iam = aws_sdk_iam::config::Builder::from(&config)
            .http_client(guarded)
            .retry_config(RetryConfig::disabled());
        Self {
            region: region.to_owned(),
            reader: aws_sdk_ec2::Client::from_conf(reader.build()),
            writer: aws_sdk_ec2::Client::from_conf(writer.build()),
            elb: aws_sdk_elasticloadbalancingv2::Client::from_conf(elb.build()),
            iam: aws_sdk_iam::Client::from_conf(iam.build()),
            secrets: aws_sdk_secretsmanager::Client::new(&config),
            quotas: aws_sdk_servicequotas::Client::new(&config),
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
    SharedHttpClient::new(TracedClient(
        aws_smithy_http_client::Builder::new()
            .tls_provider(ring)
            .build_https(),
    ))
}
