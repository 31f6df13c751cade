//! The declared resources of a file in a template.

use std::collections::BTreeMap;

use kit_graph::{Properties, Value as Field};
use kit_model::{ClusterUid, Generation, OwnershipTags, ResourceSpec, Token};
use kit_system::stack::UNKNOWN_UID;
use serde_json::{Value, json};

use super::template::{Template, id_in, logical_id, reference, tag_list};
use super::{PROFILE, Result, Stack, TemplateError};
use crate::load_balancers::LOAD_BALANCER;
use crate::references::{list, of_network, referenced, security_groups, text};
use crate::security_groups::{Source, rules_of};
use crate::tags;
use crate::target_groups::TARGET_GROUP;

/// Logical ID of the parameter for subnets without a zone in the file.
const ZONE: &str = "AvailabilityZone";

impl Stack<'_> {
    /// Asks for a zone if a subnet has none. EC2 may choose one that lacks the instance types.
    pub(super) fn add_zone_parameter(&self, template: &mut Template) -> Result {
        let mut resources = self.spec.resources.iter().map(|it| &it.instance);
        if !resources.any(|it| it.kind == "aws.Subnet" && text(&it.properties, "zone").is_none()) {
            return Ok(());
        }
        template.add_parameter(
            ZONE,
            json!({
                "Type": "AWS::EC2::AvailabilityZone::Name",
                "Default": format!("{}a", self.account.region),
                "Description": "Zone of the machines. It must offer their instance types.",
            }),
        )
    }

    /// Adds the declared resources. One may have several parts, such as a gateway and its attachment,
    /// and each part waits for all parts of its dependencies.
    pub(super) async fn add_resources(&self, template: &mut Template) -> Result {
        let mut parts_of = BTreeMap::new();
        for resource in &self.spec.resources {
            let before = template.resource_ids();
            self.add_resource(resource, template).await?;
            let parts = &template.resource_ids() - &before;
            for (_, part) in template
                .resources
                .iter_mut()
                .filter(|(id, _)| parts.contains(*id))
            {
                let dependencies = resource.depends_on.iter().filter_map(|it| parts_of.get(it));
                part.after(dependencies.flatten());
                part.after(resource.depends_on.is_empty().then_some(PROFILE));
            }
            parts_of.insert(&resource.address, parts);
        }
        Ok(())
    }

    async fn add_resource(&self, resource: &ResourceSpec, template: &mut Template) -> Result {
        let (address, fields) = (&resource.address, &resource.instance.properties);
        let (id, cluster) = (logical_id(address.as_str()), &self.spec.cluster);
        let vpc = fields
            .get("vpc_id")
            .or(fields.get("vpc"))
            .or(of_network(fields, "id"))
            .map(id_in);
        let (kind, mut properties) = match resource.instance.kind.as_str() {
            "aws.Vpc" => (
                "AWS::EC2::VPC",
                json!({ "CidrBlock": text(fields, "cidr") }),
            ),
            "aws.Subnet" => {
                let zone = text(fields, "zone").map_or_else(|| reference(ZONE), Value::from);
                (
                    "AWS::EC2::Subnet",
                    json!({ "VpcId": vpc, "CidrBlock": text(fields, "cidr"), "AvailabilityZone": zone }),
                )
            }
            "aws.InternetGateway" => {
                let attachment = json!({ "VpcId": vpc, "InternetGatewayId": reference(&id) });
                template.add(
                    &format!("{id}Attachment"),
                    "AWS::EC2::VPCGatewayAttachment",
                    attachment,
                )?;
                ("AWS::EC2::InternetGateway", json!({}))
            }
            "aws.RouteTable" => {
                add_routes(&id, fields, template)?;
                ("AWS::EC2::RouteTable", json!({ "VpcId": vpc }))
            }
            "aws.NatGateway" => (
                "AWS::EC2::NatGateway",
                json!({ "AvailabilityMode": "regional", "VpcId": vpc }),
            ),
            kind @ ("aws.SecurityGroup" | LOAD_BALANCER | TARGET_GROUP) => {
                add_rules(&id, fields, template)?;
                if kind == LOAD_BALANCER {
                    self.add_load_balancer(&id, fields, template)?;
                }
                let group = json!({
                    "GroupName": format!("kit-{cluster}-{address}"),
                    "GroupDescription": tags::description(cluster, address),
                    "VpcId": vpc,
                });
                ("AWS::EC2::SecurityGroup", group)
            }
            "aws.Interface" => {
                let association = json!({ "AllocationId": text(fields, "elastic_ip"), "NetworkInterfaceId": reference(&id) });
                template.add(
                    &format!("{id}ElasticIp"),
                    "AWS::EC2::EIPAssociation",
                    association,
                )?;
                let ip = text(fields, "ip").and_then(|ip| ip.parse().ok());
                let interface = json!({
                    "Description": tags::description(cluster, address),
                    "SubnetId": self.placement(fields, ip).await?.subnet,
                    "GroupSet": Value::from_iter(security_groups(fields).map(id_in)),
                    "PrivateIpAddress": ip,
                });
                ("AWS::EC2::NetworkInterface", interface)
            }
            other => return Err(TemplateError::UnsupportedKind(other.to_owned())),
        };
        properties["Tags"] = self.tags_of(resource)?;
        template.add(&id, kind, properties).map(drop)
    }

    /// Returns the tags of a resource that is ready. No manager exists before all its parts do.
    fn tags_of(&self, resource: &ResourceSpec) -> Result<Value> {
        let (uid, address, instance) = (
            ClusterUid::from(UNKNOWN_UID),
            &resource.address,
            &resource.instance,
        );
        let owner = OwnershipTags {
            token: Token::of_generation(&uid, address, Generation(0)),
            uid,
            address: address.clone(),
            generation: Generation(0),
            content: resource.content.clone(),
        };
        let mut tags = tags::of_resource(
            &self.spec.cluster,
            &owner,
            &instance.kind,
            &instance.properties,
        );
        tags.push(
            tags::resource_tag(&owner)
                .ok_or_else(|| TemplateError::AddressTooLong(address.clone()))?,
        );
        tags.push(tags::tag(tags::READY, UNKNOWN_UID));
        Ok(tag_list(&tags))
    }
}

/// Adds the rules of the security group `id`. They are resources of their own, because a group
/// cannot refer to itself.
fn add_rules(id: &str, fields: &Properties, template: &mut Template) -> Result {
    let source = |group: &Field| match group {
        Field::Ref(address) => logical_id(referenced(address).as_str()),
        literal => literal.as_str().unwrap_or_default().to_owned(),
    };
    for (number, rule) in rules_of(id, fields, source).into_iter().enumerate() {
        let (name, source) = match rule.from {
            Source::Addresses(range) if range.contains(':') => ("CidrIpv6", range.into()),
            Source::Addresses(range) => ("CidrIp", range.into()),
            Source::Group(group) if group == id || template.resources.contains_key(&group) => {
                ("SourceSecurityGroupId", reference(&group))
            }
            Source::Group(group) => ("SourceSecurityGroupId", group.into()),
            Source::PrefixList(list) => ("SourcePrefixListId", list.into()),
        };
        let (first, last) = rule.ports.unzip();
        let rule = json!({
            "GroupId": reference(id),
            "IpProtocol": rule.protocol,
            "FromPort": first,
            "ToPort": last,
            name: source,
        });
        template.add(
            &format!("{id}Rule{number}"),
            "AWS::EC2::SecurityGroupIngress",
            rule,
        )?;
    }
    Ok(())
}

/// Adds the routes of the route table `id`, and its associations with subnets.
fn add_routes(id: &str, fields: &Properties, template: &mut Template) -> Result {
    for (number, route) in list(fields.get("routes")).iter().enumerate() {
        let route = json!({
            "RouteTableId": reference(id),
            "DestinationCidrBlock": route.get("to"),
            "GatewayId": route.get("through").map(id_in),
            "NatGatewayId": route.get("nat").map(id_in),
        });
        template.add(&format!("{id}Route{number}"), "AWS::EC2::Route", route)?;
    }
    for (number, subnet) in list(fields.get("subnets")).iter().enumerate() {
        let association = json!({ "RouteTableId": reference(id), "SubnetId": id_in(subnet) });
        template.add(
            &format!("{id}Subnet{number}"),
            "AWS::EC2::SubnetRouteTableAssociation",
            association,
        )?;
    }
    Ok(())
}
