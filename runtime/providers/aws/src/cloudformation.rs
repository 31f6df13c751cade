//! A CloudFormation template that creates a cluster as `kitc apply` does: the IAM role, the declared
//! resources, the managers' volumes, and the first manager.
//!
//! All of them have Kit's tags, so the managers create nothing twice. The cluster's ID is that of the
//! stack, so a template has no random part, and each stack is another cluster.

mod completion;
mod first_manager;
mod life_cycle;
mod load_balancer;
mod parameters;
mod resources;
mod template;

use std::net::IpAddr;
use std::time::Duration;

use kit_graph::{Graph, Properties};
use kit_model::{Address, Kitc, MachineRequest, Spec};
use kit_provider::CloudError;
use kit_provider::user_data::{Program, UserDataError};
use kit_system::stack::UNKNOWN_UID;
use serde_json::{Value, json};

pub use self::completion::{StackResult, signal};
pub use self::first_manager::ProgramSource;
pub use self::parameters::{Compile, FileParameter, StackParameter, stack_parameters};
use self::template::{Template, attribute, logical_id, reference, tag_list};
use crate::account::firewall_warning;
use crate::security_groups::check_sources;
use crate::subnets::declared_subnet;
use crate::{Account, cluster_claim, policy, tags};

/// Logical ID of the managers' instance profile.
const PROFILE: &str = "ManagersProfile";

/// Returns the time that the first manager waits for the other nodes, as `kitc apply` does.
#[must_use]
pub fn time_limit(spec: &Spec) -> Duration {
    spec.time_for_starts(Duration::from_mins(30))
}

/// Inputs of a template.
#[derive(Debug, Clone, Copy)]
pub struct Stack<'a> {
    /// It is asked only about existing subnets and target groups, and about the image of a root disk.
    pub account: &'a Account,
    /// The graph with the defaults of `parameters`.
    pub graph: &'a Graph,
    pub spec: &'a Spec,
    /// The request for the first manager, in the cluster [`UNKNOWN_UID`].
    pub first_manager: &'a MachineRequest,
    /// The `kitc` that the first manager downloads. None if its image has one.
    pub program: Option<&'a Program>,
    pub parameters: &'a [StackParameter],
}

/// Reason why a cluster has no template.
#[derive(Debug, thiserror::Error)]
pub enum TemplateError {
    #[error(
        "two parameters or resources would have the name {0} in the template: rename one in the file"
    )]
    NameTaken(String),
    #[error("{0}: {1}")]
    Resource(Address, CloudError),
    #[error("address {0} is too long for an EC2 tag")]
    AddressTooLong(Address),
    #[error(
        "a template cannot have a resource of type {0}: create the cluster with `{apply}`",
        apply = Kitc::Apply
    )]
    UnsupportedKind(String),
    #[error(
        "the cluster needs the secret {0}, and a template cannot keep it secret: create the stack without it, and add it with `{apply}`",
        apply = Kitc::Apply
    )]
    Secret(String),
    #[error(
        "a template cannot have the managers' `setup`: {0}. Create the cluster with `{apply}`",
        apply = Kitc::Apply
    )]
    Setup(kit_graph::ScriptError),
    #[error(
        "the first manager cannot get kitc, because this kitc is no release. Serve it at a URL and pass --kitc-url URL, or pass --image-has-kitc"
    )]
    NoProgram,
    #[error(
        "the managers' machine has the field `kitc`, so the first manager uses that: remove --kitc-url"
    )]
    TwoPrograms,
    #[error("--kitc-url: expected an http or https URL without spaces, found \"{0}\"")]
    InvalidUrl(String),
    #[error(transparent)]
    Program(#[from] kit_system::machine_program::ProgramError),
    #[error(
        "--image-parameter needs managers without a root disk in the file, whose `image` is directly from a parameter or from `meta.aws.image`"
    )]
    FixedImage,
    #[error("cannot read {0} from EC2: {1}")]
    Ec2(&'static str, CloudError),
    #[error(
        "the first manager does not fit into a template: {0}. Create the cluster with `{apply}`",
        apply = Kitc::Apply
    )]
    UserData(#[from] UserDataError),
}

type Result<T = ()> = std::result::Result<T, TemplateError>;

/// The subnet of a member or an interface, as values of the template.
struct Placement {
    subnet: Value,
    zone: Value,
    has_ipv6: bool,
}

impl Stack<'_> {
    /// Returns the template as JSON.
    ///
    /// # Errors
    /// If the cluster has secrets or does not fit into user data, or if EC2 does not answer.
    pub async fn template(&self) -> Result<Value> {
        if let Some(secret) = self.graph.secrets().first() {
            return Err(TemplateError::Secret(secret.to_string()));
        }
        for resource in &self.spec.resources {
            let refused = |error| TemplateError::Resource(resource.address.clone(), error);
            check_sources(resource, self.spec).map_err(refused)?;
            if resource.is_target_group() {
                let connection = self.account.connection().await;
                connection
                    .check_target_group(None, resource, self.spec)
                    .await
                    .map_err(refused)?;
            }
        }
        let (cluster, region) = (&self.spec.cluster, &self.account.region);
        let mut template = Template::default();
        for parameter in self.parameters {
            template.add_parameter(&parameter.id, json!(parameter.definition))?;
        }
        self.add_zone_parameter(&mut template)?;
        // The role's name is unique, so a second stack for the cluster fails before it has a network.
        self.add_role(&mut template)?;
        self.add_resources(&mut template).await?;
        self.add_volumes(&mut template).await?;
        self.add_teardown(&mut template)?;
        self.add_first_manager(&mut template).await?;
        self.add_update_guard(&mut template)?;
        Ok(json!({
            "AWSTemplateFormatVersion": "2010-09-09",
            "Description": format!(
                "Docker Swarm cluster {cluster}, by Kit. Change it with `{}`. Deleting this \
                 stack terminates all its machines, and keeps their volumes.",
                Kitc::Apply),
            // The template is for one region, so it may name zones and ARNs.
            "Metadata": { "cfn-lint": { "config": { "regions": [region], "ignore_checks": ["W3010"] } } },
            "Parameters": template.parameters,
            "Rules": { "Region": { "Assertions": [{
                "Assert": { "Fn::Equals": [reference("AWS::Region"), region] },
                "AssertDescription": format!("This template is for the region {region}."),
            }] } },
            "Resources": template.resources,
            "Outputs": {
                "Cluster": { "Description": "The tag kit:cluster of its machines", "Value": cluster },
                "Managers": {
                    "Description": "Private IP addresses of the managers",
                    "Value": Vec::from_iter(self.spec.manager_ips().iter().map(IpAddr::to_string)).join(","),
                },
            },
        }))
    }

    /// Returns the problems that a stack would have, although it succeeds.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let has_credentials = self.program.is_some_and(|it| it.url().contains(['?', '@']));
        let of_url = has_credentials.then(|| "the URL of kitc seems to have credentials, which each reader of the template or of the first manager's user data gets".to_owned());
        firewall_warning(self.spec)
            .into_iter()
            .chain(of_url)
            .collect()
    }

    /// Adds the managers' role, which is the cluster's claim, and so stays as long as its volumes.
    fn add_role(&self, template: &mut Template) -> Result {
        let (cluster, provider) = (&self.spec.cluster, &self.spec.provider.properties);
        let name = cluster_claim::name(cluster);
        let role = json!({
            "RoleName": name,
            "Description": format!("Managers of the Kit cluster {cluster}"),
            "AssumeRolePolicyDocument": serde_json::from_str::<Value>(policy::TRUST).ok(),
            "Policies": [{ "PolicyName": cluster_claim::POLICY, "PolicyDocument": self.policy() }],
            "ManagedPolicyArns": policy::managed_policies(provider),
            "PermissionsBoundary": policy::boundary_of(provider),
            "Tags": tag_list(&[
                tags::tag(tags::CLUSTER, cluster),
                tags::tag(tags::UID, UNKNOWN_UID),
                tags::tag(tags::REGION, &self.account.region),
            ]),
        });
        template
            .add("ManagersRole", "AWS::IAM::Role", role)?
            .after([life_cycle::UPDATE_GUARD])
            .retain_once_complete();
        let profile = json!({ "InstanceProfileName": name, "Roles": [reference("ManagersRole")] });
        template
            .add(PROFILE, "AWS::IAM::InstanceProfile", profile)?
            .retain_once_complete();
        Ok(())
    }

    /// Returns the managers' policy, which also allows the instance types in parameters.
    fn policy(&self) -> Value {
        let mut policy = policy::of_managers(self.spec);
        if let Some(statements) = policy["Statement"].as_array_mut() {
            for statement in statements.iter_mut() {
                if let Some(Value::Array(types)) =
                    statement.pointer_mut("/Condition/StringEquals/ec2:InstanceType")
                {
                    let parameters = self.parameters.iter().filter(|it| it.is_instance_type());
                    types.extend(parameters.map(|it| reference(&it.id)));
                }
            }
            statements.push(completion::allow_content_tag(self.account));
        }
        policy
    }

    async fn placement(&self, fields: &Properties, ip: Option<IpAddr>) -> Result<Placement> {
        if let Some(subnet) = declared_subnet(self.spec, fields, ip) {
            let id = logical_id(subnet.address.as_str());
            return Ok(Placement {
                subnet: reference(&id),
                zone: attribute(&id, "AvailabilityZone"),
                has_ipv6: false,
            });
        }
        let connection = self.account.connection().await;
        let subnets = connection
            .subnets_for(&self.spec.cluster, &UNKNOWN_UID.into(), fields, ip)
            .await;
        // The list is never empty.
        let subnet = subnets
            .map_err(|error| TemplateError::Ec2("the zone of an existing subnet", error))?
            .swap_remove(0);
        Ok(Placement {
            subnet: subnet.id.into(),
            zone: subnet.zone.into(),
            has_ipv6: subnet.has_ipv6,
        })
    }
}
