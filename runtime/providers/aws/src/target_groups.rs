//! Target groups that another tool has created.
//!
//! Kit must not tag one, because Terraform would remove the tags. So an empty security group has
//! the ownership tags and the ARN, and EC2's listing finds it like that of a load balancer.

use aws_sdk_elasticloadbalancingv2::types::TargetTypeEnum;
use kit_graph::Value;
use kit_model::{ClusterUid, ResourceSpec, Spec};
use kit_provider::{CloudError, CloudResult};

use crate::connection::Connection;
use crate::errors::if_found;
use crate::references::{of_network, text};

/// The resource type.
pub(crate) const TARGET_GROUP: &str = "aws.TargetGroup";

/// Returns the ARN of a resource, if it is a target group.
pub(crate) fn arn_of(resource: &ResourceSpec) -> Option<&str> {
    text(&resource.instance.properties, "arn").filter(|_| resource.instance.kind == TARGET_GROUP)
}

/// Returns the name in the ARN of a target group, which ends with `targetgroup/NAME/ID`.
pub(crate) fn name_in(arn: &str) -> &str {
    arn.split('/').nth(1).unwrap_or(arn)
}

impl Connection {
    /// Checks that the cluster's machines can be targets of `resource`, if it is a target group.
    /// `uid` is none for a new cluster. If AWS does not answer, the registration reports the reason.
    pub(crate) async fn check_target_group(
        &self,
        uid: Option<&ClusterUid>,
        resource: &ResourceSpec,
        spec: &Spec,
    ) -> CloudResult {
        let Some(arn) = arn_of(resource) else {
            return Ok(());
        };
        let refuse = |why: String| {
            Err(CloudError::fatal(
                "InvalidTargetGroup",
                format!("target group {} {why}", name_in(arn)),
            ))
        };
        let is_twin =
            |other: &&ResourceSpec| other.address != resource.address && arn_of(other) == Some(arn);
        if let Some(twin) = spec.resources.iter().find(is_twin) {
            return refuse(format!(
                "is also the resource {}: declare it once",
                twin.address
            ));
        }
        // Each of the two would deregister the targets of the other one.
        if let Some(uid) = uid
            && let Ok(listed) = self.resources(uid).await
            && let Some(former) = listed
                .iter()
                .find(|it| it.target_group.as_deref() == Some(arn))
            && former.owner.address != resource.address
        {
            return refuse(format!(
                "was first declared as {}: use that name, or rename it with a `moved` line",
                former.owner.address
            ));
        }
        if arn.split(':').nth(3) != Some(&self.region) {
            return refuse(format!("is not in the cluster's region, {}", self.region));
        }
        let request = self.elb.describe_target_groups().target_group_arns(arn);
        let Ok(answer) = if_found(request.send().await) else {
            return Ok(());
        };
        let Some(group) = answer.and_then(|answer| answer.target_groups?.pop()) else {
            return refuse(format!("does not exist: check the ARN {arn}"));
        };
        if let Some(other) = group
            .target_type()
            .filter(|it| **it != TargetTypeEnum::Instance)
        {
            return refuse(format!(
                "has the target type {other}, and Kit registers instances"
            ));
        }
        let vpc = match (of_network(&resource.instance.properties, "id"), uid) {
            (Some(Value::String(id)), _) => Some(id.clone()),
            (Some(declared), Some(uid)) => Some(self.known.id_or_address(uid, declared)),
            _ => None,
        };
        match group.vpc_id() {
            Some(other) if vpc.as_deref() != Some(other) => refuse(format!(
                "is in {other}, and the machines are in {}",
                vpc.as_deref().unwrap_or("a new VPC")
            )),
            _ => Ok(()),
        }
    }
}
