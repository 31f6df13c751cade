//! Updates and the deletion of a stack, through two custom resources of one Lambda function.
//!
//! CloudFormation knows only the first machine. By itself, an update would stop that manager
//! without a look at the quorum, and a deletion would take the routes and the firewall rules from a
//! cluster that keeps running.

use serde_json::{Value, json};

use super::template::{Template, attribute, cluster_uid, reference};
use super::{Result, Stack};
use crate::policy::{self, allow, allow_if, arns, equals};
use crate::tags;

/// Logical ID of the resource that refuses updates. All of the cluster's resources wait for it.
pub(super) const UPDATE_GUARD: &str = "KitUpdateGuard";

/// Logical ID of the resource whose deletion terminates the cluster's machines.
pub(super) const TEARDOWN: &str = "KitMachines";

const FUNCTION: &str = "KitFunction";
const FUNCTION_ROLE: &str = "KitFunctionRole";

/// Time limit of the function in seconds: the maximum of Lambda.
const TIMEOUT_S: u32 = 900;

impl Stack<'_> {
    /// Adds the function and the guard. The template must be complete otherwise: the guard has a hash
    /// of it and all parameters, so that each update begins there.
    pub(super) fn add_update_guard(&self, template: &mut Template) -> Result {
        let resources = kit_graph::sha256_hex(json!(template.resources).to_string().as_bytes());
        let of_this_stack = equals(&format!("aws:ResourceTag/{}", tags::UID), cluster_uid());
        let instances = arns(&self.account.region, &["instance"]);
        let permissions = policy::document(vec![
            allow("ListMachines", "ec2:DescribeInstances", "*"),
            allow_if(
                "TerminateMachines",
                "ec2:TerminateInstances",
                instances,
                of_this_stack,
            ),
        ]);
        let trust = json!({ "Effect": "Allow", "Principal": { "Service": "lambda.amazonaws.com" }, "Action": "sts:AssumeRole" });
        let role = json!({
            "AssumeRolePolicyDocument": policy::document(vec![trust]),
            "Policies": [{ "PolicyName": "kit", "PolicyDocument": permissions }],
            "PermissionsBoundary": policy::boundary_of(&self.spec.provider.properties),
        });
        template.add(FUNCTION_ROLE, "AWS::IAM::Role", role)?;
        let function = json!({
            "Runtime": "python3.13",
            "Handler": "index.handler",
            "Role": attribute(FUNCTION_ROLE, "Arn"),
            "MemorySize": 256,
            "Timeout": TIMEOUT_S,
            "Code": { "ZipFile": include_str!("life_cycle.py") },
        });
        template.add(FUNCTION, "AWS::Lambda::Function", function)?;
        let guard = json!({
            "ServiceToken": attribute(FUNCTION, "Arn"),
            "Resources": resources,
            "Parameters": Value::from_iter(template.parameters.keys().map(|id| reference(id))),
        });
        template
            .add(UPDATE_GUARD, "Custom::KitUpdateGuard", guard)
            .map(drop)
    }

    /// Adds the resource that CloudFormation deletes before all that the template has so far.
    pub(super) fn add_teardown(&self, template: &mut Template) -> Result {
        let earlier = template.resource_ids();
        let properties =
            json!({ "ServiceToken": attribute(FUNCTION, "Arn"), "ClusterUid": cluster_uid() });
        template
            .add(TEARDOWN, "Custom::KitMachines", properties)?
            .after(earlier);
        Ok(())
    }
}
