//! Requests with which the first manager completes its stack.

use std::time::Duration;

use kit_model::{ClusterUid, MemberSpec};
use kit_provider::{CloudResult, as_operator};
use serde::Serialize;
use serde_json::{Value, json};

use crate::listing::{of_member, of_tag};
use crate::policy::{allow_if, arns, has_tag};
use crate::{Account, tags};

/// Content hash in the tags of a stack's first manager. CloudFormation cannot compute the real one,
/// which depends on the parameters.
pub(super) const UNKNOWN_CONTENT: &str = "cloudformation";

const SIGNAL_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the statement that lets managers replace [`UNKNOWN_CONTENT`], and so write that tag once.
pub(super) fn allow_content_tag(account: &Account) -> Value {
    let mut condition = has_tag(&account.cluster);
    condition["StringEquals"][format!("aws:ResourceTag/{}", tags::CONTENT)] =
        UNKNOWN_CONTENT.into();
    condition["ForAllValues:StringEquals"]["aws:TagKeys"] = [tags::CONTENT].into();
    allow_if(
        "TagFirstManagerOnce",
        "ec2:CreateTags",
        arns(&account.region, &["instance"]),
        condition,
    )
}

impl Account {
    /// Gives the first manager of a stack the content hash of `member`, in the first revision, so that
    /// the leader does not replace it. May be repeated, and needs no lease.
    ///
    /// # Errors
    /// If EC2 does not answer, or refuses.
    pub async fn tag_first_manager(&self, uid: &ClusterUid, member: &MemberSpec) -> CloudResult {
        let connection = self.connection().await;
        let mut filters = of_member(uid, &member.address);
        filters.push(of_tag(tags::CONTENT, UNKNOWN_CONTENT));
        for id in connection
            .instances_by(filters)
            .await?
            .iter()
            .filter_map(|it| it.instance_id())
        {
            as_operator(connection.add_tag(id, tags::tag(tags::CONTENT, member.content.as_str())))
                .await?;
        }
        Ok(())
    }
}

/// Result of a stack's creation, with the reason that the console shows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "Status", content = "Reason", rename_all = "UPPERCASE")]
pub enum StackResult {
    Success(String),
    Failure(String),
}

/// Sends the result to the presigned URL of a wait condition. Source: "Create wait conditions in a
/// CloudFormation template" in the User Guide.
///
/// # Errors
/// If S3 does not accept it. The error does not contain the URL.
pub async fn signal(url: &str, result: &StackResult) -> reqwest::Result<()> {
    kit_system::tls::install_provider();
    let mut client = reqwest::Client::builder().timeout(SIGNAL_TIMEOUT);
    if url.starts_with("http:") {
        // The machine may have no certificate authorities.
        client = client.tls_certs_only([]);
    }
    let mut body = json!(result);
    (body["UniqueId"], body["Data"]) = ("kit".into(), "kit".into());
    // The signature of the URL is for a request without a content type.
    let answer = client.build()?.put(url).body(body.to_string()).send().await;
    answer
        .and_then(reqwest::Response::error_for_status)
        .map(drop)
        .map_err(reqwest::Error::without_url)
}
