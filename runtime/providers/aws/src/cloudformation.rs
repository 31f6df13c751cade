//! CloudFormation template that creates a cluster as `kitc apply` does: the IAM role, the network,
//! the volumes of the managers, and the first manager. All resources have Kit's tags, so that the
//! managers recognise them and create nothing twice.

use std::net::IpAddr;

use kit_graph::{Graph, Properties, Value as Field};
use kit_model::{
    Address, BootDisk, BootDocument, ClusterUid, Generation, MachineRequest, OwnershipTags,
    ResourceSpec, Spec, Token,
};
use serde_json::{Map, Value, json};

use crate::machines::MAX_USER_DATA_BYTES;
use crate::machines::has_root_disk;
use crate::references::{gib, list, of_network, referenced, security_groups, text};
use crate::security_groups::{Source, ports};
use crate::stack_parameters::StackParameter;
use crate::subnets::{Declared, declared};
use crate::tags;
use crate::{cluster_claim, policy, volumes};
use kit_provider::user_data::{Program, UserData, UserDataError};

/// Placeholder in the user data for the serial number of the first manager's disk, which only
/// CloudFormation knows. It is as long as a real one.
const SERIAL: &str = "@SERIAL-OF-THE-DISK@";

/// Maximum length of a parameter's value: that of the name of a key pair.
const MAX_VALUE_BYTES: usize = 255;

/// Heredoc delimiter of the parameters. The name of a key pair has no tab.
const END: &str = "KIT\tPARAMETERS";

/// Shell code before and after the URL of the wait condition. It signals once `COUNT` managers are
/// ready, and gives up with the condition. The signature of the URL needs an empty content type.
const SIGNAL: [&str; 2] = [
    r#"[ -e "$KIT_DIR/signalled" ] || for kit_n in $(seq 720); do sleep 5
[ "$(docker node ls | grep -cE ' Ready .*(Leader|Reachable)')" -ge COUNT ] &&
curl -fm 30 -X PUT -H Content-Type: -d '{"Status":"SUCCESS","UniqueId":"kit","Reason":"formed","Data":"formed"}' '"#,
    r#"' && touch "$KIT_DIR/signalled" && break
done >/dev/null 2>&1 </dev/null &
"#,
];

/// Room for that URL.
const MAX_URL_BYTES: usize = 600;

/// Inputs of the template.
#[derive(Debug, Clone, Copy)]
pub struct Stack<'a> {
    /// The cluster's graph.
    pub graph: &'a Graph,
    /// The specification of the graph.
    pub spec: &'a Spec,
    /// The cluster's random ID, a new one for each template.
    pub uid: &'a ClusterUid,
    /// The request for the first manager.
    pub seed: &'a MachineRequest,
    /// The `kitc` for machines whose configuration names none.
    pub release: Option<&'a Program>,
    /// Values that CloudFormation asks for.
    pub parameters: &'a [StackParameter],
}

/// Reason why a cluster has no template.
#[derive(Debug, thiserror::Error)]
pub enum TemplateError {
    /// A parameter has this name of a resource.
    #[error("a parameter and a resource are both named {0} in the template: rename one")]
    NameTaken(String),
    /// The user data would exceed the limit of EC2 with the longest parameters.
    #[error("the user data of the first manager is too large for a template; use `kitc apply`")]
    TooLarge,
    /// The tag of this resource would exceed the limit of EC2.
    #[error("address {0} is too long for an EC2 tag")]
    AddressTooLong(Address),
    /// Only the provider creates resources of this type.
    #[error("a template cannot have a resource of type {0}; use `kitc apply`")]
    UnsupportedKind(String),
    /// No subnet of the network fits a machine.
    #[error("a machine has no subnet")]
    NoSubnet,
    /// A volume needs the zone of a subnet that the template does not create.
    #[error("a template cannot have volumes in an existing subnet; use `kitc apply`")]
    ExistingSubnet,
    /// The `size` of this member's volume is absent or invalid.
    #[error("the volume of {0} has no valid size")]
    InvalidSize(Address),
    /// The first manager has settings for its root disk.
    #[error("a template cannot describe the root disk; use `kitc apply`")]
    RootDisk,
    /// The setup script needs this secret.
    #[error(
        "the setup script reads the secret {0}, which a template cannot have; use `kitc apply`"
    )]
    ReadsSecret(String),
    /// The setup script has a variable without a value.
    #[error("setup script: {0}")]
    Setup(#[source] kit_graph::ScriptError),
    /// A field has neither a reference nor an ID.
    #[error("a reference is missing")]
    NoReference,
    /// The user data of the first manager cannot be rendered.
    #[error(transparent)]
    UserData(#[from] UserDataError),
}

type Resources = Map<String, Value>;

impl Stack<'_> {
    /// Returns the template.
    ///
    /// # Errors
    /// If a resource of the graph is not supported in a template, or does not fit into user data.
    pub fn template(&self) -> Result<Value, TemplateError> {
        let mut resources = Resources::new();
        self.cluster_claim(&mut resources);
        for resource in &self.spec.resources {
            self.resource(resource, &mut resources)?;
        }
        for address in self.spec.managers() {
            self.volume(address, &mut resources)?;
        }
        self.seed(&mut resources)?;
        if let Some(taken) = self
            .parameters
            .iter()
            .find(|parameter| resources.contains_key(&parameter.id))
        {
            return Err(TemplateError::NameTaken(taken.id.clone()));
        }
        let parameters = self
            .parameters
            .iter()
            .map(|it| (it.id.clone(), it.definition.clone()));
        Ok(json!({
            "AWSTemplateFormatVersion": "2010-09-09",
            "Description": format!(
                "First manager and network of the Kit cluster {}. Do not update or delete this stack once the cluster runs: the \
                 managers change and replace these resources, and CloudFormation would undo that. Resources that the cluster needs \
                 are retained.",
                self.graph.cluster.name
            ),
            "Parameters": parameters.collect::<Map<_, _>>(),
            "Resources": resources,
            "Outputs": {
                "Seed": { "Description": "Instance of the first manager.", "Value": { "Ref": "Seed" } },
            },
        }))
    }

    fn cluster(&self) -> &str {
        &self.graph.cluster.name
    }

    /// Returns a field of the first manager's machine: a reference to its parameter, or the value.
    fn seed_field(&self, field: &str) -> Option<Value> {
        let groups = &self.graph.groups;
        let number = groups
            .iter()
            .position(|group| group.name == self.seed.address.group())?;
        let is_own = groups[number]
            .members()
            .first()?
            .machine
            .contains_key(field);
        let pointer = format!("/groups/{number}/machine/properties/{field}");
        match self
            .parameters
            .iter()
            .find(|parameter| !is_own && parameter.binding.0.contains_key(&pointer))
        {
            Some(parameter) => Some(parameter.reference()),
            None => Some(self.seed.machine.properties.get(field)?.as_str()?.into()),
        }
    }

    /// Returns the managers' policy, which also allows the instance types in parameters.
    fn policy(&self) -> Value {
        let mut policy = policy::of_managers(self.spec);
        let is_type = |it: &&StackParameter| {
            it.binding
                .0
                .keys()
                .any(|pointer| pointer.ends_with("/properties/type"))
        };
        for statement in policy["Statement"].as_array_mut().into_iter().flatten() {
            if let Some(Value::Array(types)) =
                statement.pointer_mut("/Condition/StringEquals/ec2:InstanceType")
            {
                types.extend(
                    self.parameters
                        .iter()
                        .filter(is_type)
                        .map(StackParameter::reference),
                );
            }
        }
        policy
    }

    /// Returns the user data with the values that only CloudFormation knows: the parameters, and
    /// the serial number of `volume`.
    fn user_data(&self, script: &str, volume: &str) -> Result<Value, TemplateError> {
        let (before, after) = script.split_once(SERIAL).ok_or(TemplateError::TooLarge)?;
        let (prelude, document) = before
            .rsplit_once("kit_file ")
            .ok_or(TemplateError::TooLarge)?;
        // Once all managers are ready, Kit may replace the first one.
        let quorum = self.spec.managers().len() / 2 + 1;
        let signal = SIGNAL[0].replace("COUNT", &quorum.to_string());
        let mut parts = vec![
            format!("{prelude}{signal}").into(),
            json!({ "Ref": "FormedHandle" }),
            SIGNAL[1].into(),
            format!("kit_file \"$KIT_DIR/parameters\" <<'{END}'").into(),
        ];
        for parameter in self.parameters {
            parts.extend([
                format!("\n{}\n", json!(parameter.binding)).into(),
                parameter.reference(),
            ]);
        }
        let serial = json!({ "Fn::Join": ["", { "Fn::Split": ["-", { "Ref": volume }] }] });
        parts.extend([
            format!("\n{END}\nkit_file {document}").into(),
            serial,
            after.into(),
        ]);
        if parts
            .iter()
            .map(|part: &Value| part.as_str().map_or(MAX_VALUE_BYTES, str::len))
            .sum::<usize>()
            > MAX_USER_DATA_BYTES - (MAX_URL_BYTES - MAX_VALUE_BYTES)
        {
            return Err(TemplateError::TooLarge);
        }
        Ok(json!({ "Fn::Base64": { "Fn::Join": ["", parts] } }))
    }

    fn cluster_claim(&self, resources: &mut Resources) {
        let name = cluster_claim::name(self.cluster());
        let trust: Value = serde_json::from_str(policy::TRUST).unwrap_or_default();
        let mut role = json!({
            "RoleName": name,
            "Description": format!("Managers of the Kit cluster {}", self.cluster()),
            "AssumeRolePolicyDocument": trust,
            "Policies": [{ "PolicyName": cluster_claim::POLICY, "PolicyDocument": self.policy() }],
            "Tags": [
                { "Key": tags::CLUSTER, "Value": self.cluster() },
                { "Key": tags::UID, "Value": self.uid.as_str() },
                { "Key": tags::REGION, "Value": { "Ref": "AWS::Region" } },
            ],
        });
        if let Some(boundary) = policy::boundary_of(&self.spec.provider.properties) {
            role["PermissionsBoundary"] = boundary.into();
        }
        resources.insert("Role".to_owned(), retained("AWS::IAM::Role", role));
        let profile = json!({ "InstanceProfileName": name, "Roles": [{ "Ref": "Role" }] });
        resources.insert(
            "Profile".to_owned(),
            retained("AWS::IAM::InstanceProfile", profile),
        );
    }

    fn resource(
        &self,
        resource: &ResourceSpec,
        resources: &mut Resources,
    ) -> Result<(), TemplateError> {
        let (address, fields) = (&resource.address, &resource.instance.properties);
        let id = logical(address.as_str());
        let mut tags = tags::of_resource(self.cluster(), address, fields);
        tags.extend(
            tags::of_ready_resource(self.uid, resource)
                .ok_or_else(|| TemplateError::AddressTooLong(address.clone()))?,
        );
        let tags = pairs(&tags);
        let text = |name: &str| text(fields, name).unwrap_or_default();
        let vpc = || reference(fields.get("vpc"));
        let declaration = match resource.instance.kind.as_str() {
            "aws.Vpc" => ec2("VPC", json!({ "CidrBlock": text("cidr"), "Tags": tags })),
            "aws.Subnet" => {
                let mut subnet =
                    json!({ "VpcId": vpc()?, "CidrBlock": text("cidr"), "Tags": tags });
                if !text("zone").is_empty() {
                    subnet["AvailabilityZone"] = text("zone").into();
                }
                ec2("Subnet", subnet)
            }
            "aws.InternetGateway" => {
                let to = json!({ "VpcId": vpc()?, "InternetGatewayId": { "Ref": id } });
                resources.insert(format!("{id}Attached"), ec2("VPCGatewayAttachment", to));
                ec2("InternetGateway", json!({ "Tags": tags }))
            }
            "aws.RouteTable" => {
                add_routes(&id, fields, resources)?;
                ec2("RouteTable", json!({ "VpcId": vpc()?, "Tags": tags }))
            }
            "aws.NatGateway" => {
                let gateway = reference(fields.get("gateway"))?;
                let nat = json!({ "AvailabilityMode": "regional", "VpcId": vpc()?, "Tags": tags });
                let mut nat = ec2("NatGateway", nat);
                nat["DependsOn"] =
                    format!("{}Attached", gateway["Ref"].as_str().unwrap_or_default()).into();
                nat
            }
            "aws.SecurityGroup" => {
                let outside_rules = add_rules(&id, fields, resources);
                let group = json!({
                    "GroupName": format!("kit-{}-{address}", self.cluster()),
                    "GroupDescription": tags::description(self.cluster(), address),
                    "VpcId": reference(fields.get("vpc_id").or_else(|| fields.get("vpc")))?,
                    "SecurityGroupIngress": outside_rules,
                    "Tags": tags,
                });
                ec2("SecurityGroup", group)
            }
            "aws.Interface" => {
                let interface = json!({
                    "Description": tags::description(self.cluster(), address),
                    "SubnetId": self.subnet(fields, text("ip").parse().ok())?,
                    "GroupSet": groups_of(fields)?,
                    "PrivateIpAddress": text("ip"),
                    "Tags": tags,
                });
                let association = json!({ "AllocationId": text("elastic_ip"), "NetworkInterfaceId": { "Ref": id } });
                let mut association = retained("AWS::EC2::EIPAssociation", association);
                association["DependsOn"] = internet_dependencies(resources).into();
                resources.insert(format!("{id}ElasticIp"), association);
                retained("AWS::EC2::NetworkInterface", interface)
            }
            other => return Err(TemplateError::UnsupportedKind(other.to_owned())),
        };
        resources.insert(id, declaration);
        Ok(())
    }

    /// Returns the network interface of a machine: the declared one, or a new one.
    fn interface(&self, request: &MachineRequest) -> Result<Value, TemplateError> {
        let fields = &request.machine.properties;
        if let declared @ Some(Field::Ref(_)) = fields.get("interface") {
            return Ok(json!({ "DeviceIndex": "0", "NetworkInterfaceId": reference(declared)? }));
        }
        Ok(json!({
            "DeviceIndex": "0",
            "SubnetId": self.subnet(fields, request.ip)?,
            "GroupSet": groups_of(fields)?,
            "PrivateIpAddress": request.ip.map(|ip| ip.to_string()),
            "AssociatePublicIpAddress": !matches!(of_network(fields, "public_ips"), Some(Field::Bool(false))),
            "DeleteOnTermination": true,
        }))
    }

    /// Returns the subnet of a machine or interface: a reference, or the ID of an existing one.
    fn subnet(&self, fields: &Properties, ip: Option<IpAddr>) -> Result<Value, TemplateError> {
        match declared(self.spec, fields, ip) {
            Some(Declared::Existing(id)) => Ok(id.into()),
            Some(Declared::Created(subnet)) => {
                Ok(json!({ "Ref": logical(subnet.address.as_str()) }))
            }
            None => Err(TemplateError::NoSubnet),
        }
    }

    fn volume(&self, address: &Address, resources: &mut Resources) -> Result<(), TemplateError> {
        let Some(member) = self.spec.members.get(address) else {
            return Ok(());
        };
        let Some(fields) = &member.volume else {
            return Ok(());
        };
        let token = Token::of_volume(self.uid, address, Generation(0));
        let (owner, request) =
            OwnershipTags::of_volume(self.uid, address, Generation(0), fields, &token);
        let tags = tags::of_ownership(self.cluster(), &owner, &request);
        let subnet = self.subnet(&member.machine.properties, member.ip)?;
        if !subnet.is_object() {
            return Err(TemplateError::ExistingSubnet);
        }
        let mut volume = json!({
            "AvailabilityZone": { "Fn::GetAtt": [subnet["Ref"], "AvailabilityZone"] },
            "Size": gib(fields, "size").ok_or_else(|| TemplateError::InvalidSize(address.clone()))?,
            "VolumeType": text(fields, "type").unwrap_or("gp3"),
            "Encrypted": !matches!(fields.get("encrypted"), Some(Field::Bool(false))),
            "Tags": pairs(&tags),
        });
        for (name, field) in [
            ("Iops", "iops"),
            ("Throughput", "throughput"),
            ("KmsKeyId", "kms_key"),
        ] {
            match fields.get(field) {
                Some(Field::Int(number)) => volume[name] = (*number).into(),
                Some(Field::String(text)) => volume[name] = text.as_str().into(),
                _ => {}
            }
        }
        resources.insert(
            format!("{}Volume", logical(address.as_str())),
            retained("AWS::EC2::Volume", volume),
        );
        Ok(())
    }

    fn seed(&self, resources: &mut Resources) -> Result<(), TemplateError> {
        let request = self.seed;
        let fields = &request.machine.properties;
        if has_root_disk(fields) {
            return Err(TemplateError::RootDisk);
        }
        let volume = format!("{}Volume", logical(request.address.as_str()));
        let member = self.spec.members.get(&request.address);
        let size = member.and_then(|member| gib(member.volume.as_ref()?, "size"));
        let disk = BootDisk {
            serial: SERIAL.to_owned(),
            device: Some(volumes::DEVICE.to_owned()),
            bytes: size.map(|gib| u64::from(gib) << 30),
            is_new: true,
        };
        let boot = BootDocument {
            disk: Some(disk),
            ..request.boot.clone()
        };
        let setup = match fields.get("setup") {
            Some(Field::Script(script)) => {
                if let Some(secret) = script.secrets().first() {
                    return Err(TemplateError::ReadsSecret(secret.to_string()));
                }
                Some(script.resolve(&|_| None).map_err(TemplateError::Setup)?)
            }
            _ => None,
        };
        let program = Program::of(&request.machine, self.release).map_err(UserDataError::from)?;
        // The origins of values would take half of the user data.
        let revision = Graph {
            provenance: [].into(),
            ..self.graph.clone()
        }
        .to_canonical_bytes();
        let data = UserData {
            boot: &boot,
            managers: &[],
            program: program.as_ref(),
            setup: setup.as_ref(),
            revision: Some(&revision),
        };
        let script = data.render(MAX_USER_DATA_BYTES)?;
        let tags = tags::of_machine(self.cluster(), self.uid, request);
        let mut instance = json!({
            "ImageId": self.seed_field("image"),
            "InstanceType": self.seed_field("type"),
            "IamInstanceProfile": { "Ref": "Profile" },
            "InstanceInitiatedShutdownBehavior": "stop",
            "MetadataOptions": { "HttpEndpoint": "enabled", "HttpTokens": "required", "HttpPutResponseHopLimit": 1 },
            "NetworkInterfaces": [self.interface(request)?],
            "UserData": self.user_data(&script, &volume)?,
            "Tags": pairs(&tags),
        });
        if let Some(key) = self.seed_field("key") {
            instance["KeyName"] = key;
        }
        let mut resource = retained("AWS::EC2::Instance", instance);
        // The first manager creates the others. It needs a route to the internet.
        let internet_dependencies = internet_dependencies(resources);
        if !internet_dependencies.is_empty() {
            resource["DependsOn"] = internet_dependencies.into();
        }
        resources.insert("Seed".to_owned(), resource);
        let attached = json!({ "Device": volumes::DEVICE, "InstanceId": { "Ref": "Seed" }, "VolumeId": { "Ref": volume } });
        resources.insert(
            "SeedVolumeAttached".to_owned(),
            ec2("VolumeAttachment", attached),
        );
        resources.insert(
            "FormedHandle".to_owned(),
            json!({ "Type": "AWS::CloudFormation::WaitConditionHandle" }),
        );
        let condition = json!({
            "Type": "AWS::CloudFormation::WaitCondition",
            "DependsOn": "SeedVolumeAttached",
            "Properties": { "Handle": { "Ref": "FormedHandle" }, "Timeout": "3600" },
        });
        resources.insert("Formed".to_owned(), condition);
        Ok(())
    }
}

/// Adds the rules of the security group `id` for connections among its machines, which must be
/// resources of their own. Returns the other rules.
fn add_rules(id: &str, fields: &Properties, resources: &mut Resources) -> Vec<Value> {
    let (mut outside, mut inside) = (Vec::new(), Vec::new());
    for ingress in ports(id, fields) {
        let mut rule = json!({ "IpProtocol": ingress.protocol });
        if let Some((first, last)) = ingress.ports {
            rule["FromPort"] = first.into();
            rule["ToPort"] = last.into();
        }
        if let Source::Addresses(range) = ingress.from {
            let field = if range.contains(':') {
                "CidrIpv6"
            } else {
                "CidrIp"
            };
            rule[field] = range.into();
            outside.push(rule);
        } else {
            for field in ["GroupId", "SourceSecurityGroupId"] {
                rule[field] = json!({ "Fn::GetAtt": [id, "GroupId"] });
            }
            inside.push(ec2("SecurityGroupIngress", rule));
        }
    }
    for (number, rule) in inside.into_iter().enumerate() {
        resources.insert(format!("{id}Inside{number}"), rule);
    }
    outside
}

/// Adds the routes of the route table `id`, and its associations with subnets.
fn add_routes(
    id: &str,
    fields: &Properties,
    resources: &mut Resources,
) -> Result<(), TemplateError> {
    for (number, route) in list(fields.get("routes")).iter().enumerate() {
        let to = route.get("to").and_then(Field::as_str).unwrap_or_default();
        let mut declaration = ec2(
            "Route",
            json!({ "RouteTableId": { "Ref": id }, "DestinationCidrBlock": to }),
        );
        if let nat @ Some(Field::Ref(_)) = route.get("nat") {
            declaration["Properties"]["NatGatewayId"] = reference(nat)?;
        } else {
            let gateway = reference(route.get("through"))?;
            if let Some(gateway) = gateway["Ref"].as_str() {
                declaration["DependsOn"] = format!("{gateway}Attached").into();
            }
            declaration["Properties"]["GatewayId"] = gateway;
        }
        resources.insert(format!("{id}Route{number}"), declaration);
    }
    for (number, subnet) in list(fields.get("subnets")).iter().enumerate() {
        let to = json!({ "RouteTableId": { "Ref": id }, "SubnetId": reference(Some(subnet))? });
        let name = format!("{id}Subnet{number}");
        resources.insert(name, ec2("SubnetRouteTableAssociation", to));
    }
    Ok(())
}

/// Returns the security groups of a machine or interface.
fn groups_of(fields: &Properties) -> Result<Vec<Value>, TemplateError> {
    security_groups(fields)
        .map(|group| match reference(Some(group))? {
            Value::Object(group) => Ok(json!({ "Fn::GetAtt": [group["Ref"], "GroupId"] })),
            id => Ok(id),
        })
        .collect()
}

/// Returns the resources that a machine needs to reach the internet: routes and Elastic IPs.
fn internet_dependencies(resources: &Resources) -> Vec<String> {
    resources
        .keys()
        .filter(|name| name.contains("Route") || name.ends_with("ElasticIp"))
        .cloned()
        .collect()
}

/// Returns a resource of the type `AWS::EC2::KIND`.
fn ec2(kind: &str, properties: Value) -> Value {
    json!({ "Type": format!("AWS::EC2::{kind}"), "Properties": properties })
}

/// Returns a resource that CloudFormation keeps when the stack is deleted or the resource would be
/// replaced.
fn retained(kind: &str, properties: Value) -> Value {
    json!({ "Type": kind, "DeletionPolicy": "Retain", "UpdateReplacePolicy": "Retain", "Properties": properties })
}

fn pairs(tags: &[aws_sdk_ec2::types::Tag]) -> Vec<Value> {
    tags.iter()
        .map(|tag| json!({ "Key": tag.key(), "Value": tag.value() }))
        .collect()
}

/// Converts the reference in a field for the template.
fn reference(value: Option<&Field>) -> Result<Value, TemplateError> {
    match value {
        Some(Field::Ref(reference)) => Ok(json!({ "Ref": logical(referenced(reference)) })),
        Some(Field::String(id)) => Ok(id.as_str().into()),
        _ => Err(TemplateError::NoReference),
    }
}

/// Returns the logical ID of an address. It may only have letters and digits.
pub(crate) fn logical(address: &str) -> String {
    let mut id = String::new();
    for word in address.split(|letter: char| !letter.is_ascii_alphanumeric()) {
        let mut letters = word.chars();
        id.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        id.extend(letters);
    }
    id
}

#[cfg(test)]
mod tests {
    #[test]
    fn serial_placeholder_has_the_length_of_a_serial() {
        assert_eq!(
            super::SERIAL.len(),
            crate::volumes::serial("vol-0123456789abcdef0").len()
        );
    }

    #[test]
    fn names_are_letters_and_digits() {
        assert_eq!(super::logical("net.vpc"), "NetVpc");
        assert_eq!(super::logical("a.zones[\"eu-1\"].lan"), "AZonesEu1Lan");
    }
}
