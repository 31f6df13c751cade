//! Data source for the EC2 instance on which kitc runs: the instance metadata service, version 2.

use std::time::Duration;

use aws_config::imds;
use aws_config::provider_config::ProviderConfig;
use kit_graph::Value;
use kit_model::{MetadataAnswer, MetadataError, MetadataQuery};

use crate::connection::http;
use crate::metadata::argument;

/// Timeout of the metadata service. It is local, and does not exist outside EC2.
const TIME_LIMIT: Duration = Duration::from_secs(2);

/// Name of the source, for the operator.
const BY: &str = "the metadata service of this instance";

fn client() -> imds::Client {
    let config = ProviderConfig::without_region().with_http_client(http());
    imds::Client::builder()
        .configure(&config)
        .max_attempts(2)
        .connect_timeout(TIME_LIMIT)
        .read_timeout(TIME_LIMIT)
        .build()
}

/// Returns once EC2 recommends replacing this spot instance. Errors of the metadata service are
/// retried.
pub(crate) async fn rebalance_recommendation(check_every: Duration) {
    let service = client();
    while service
        .get("/latest/meta-data/events/recommendations/rebalance")
        .await
        .is_err()
    {
        tokio::time::sleep(check_every).await;
    }
}

/// Answers a question below `meta.aws.instance`.
pub(crate) async fn look_up(
    path: &str,
    question: &MetadataQuery,
) -> Result<MetadataAnswer, MetadataError> {
    let service = client();
    let meta = |rest: &str| format!("/latest/meta-data/{rest}");
    let path = match path {
        "id" => meta("instance-id"),
        "type" => meta("instance-type"),
        "image" => meta("ami-id"),
        "zone" => meta("placement/availability-zone"),
        "ip" => meta("local-ipv4"),
        "public_ip" => meta("public-ipv4"),
        "role" => meta("iam/security-credentials/"),
        "subnet" | "vpc" => {
            let mac = get(&service, &meta("mac")).await??;
            meta(&format!("network/interfaces/macs/{mac}/{path}-id"))
        }
        "tag" => {
            let name = argument(question, "name").ok();
            let name = name.filter(|name| !name.is_empty() && !name.contains(['/', '?', '#', '%']));
            let name = name.ok_or_else(|| {
                MetadataError::new("`name`: expected a tag name without `/`, `?`, `#` and `%`")
            })?;
            meta(&format!("tags/instance/{name}"))
        }
        other => {
            return Err(MetadataError::new(format!(
                "unknown data source `instance.{other}`"
            )));
        }
    };
    Ok(match get(&service, &path).await? {
        Ok(text) => MetadataAnswer::data(Value::String(text), BY),
        Err(absent) => MetadataAnswer::absent(absent.why),
    })
}

/// Returns the text at a path. The inner error means that there is none.
async fn get(
    service: &imds::Client,
    path: &str,
) -> Result<Result<String, MetadataError>, MetadataError> {
    match service.get(path).await {
        Ok(text) => Ok(Ok(text.as_ref().trim().to_owned())),
        Err(imds::client::error::ImdsError::ErrorResponse(answer)) if answer.response().status().as_u16() == 404 => {
            Ok(Err(MetadataError::new(format!("{BY} has no {path}"))))
        }
        Err(error) => Err(MetadataError::new(format!("cannot reach the EC2 metadata service: {error}"))
            .with_help("it exists only on an EC2 instance; elsewhere, use a snapshot with `--metadata SNAPSHOT.json`")),
    }
}
