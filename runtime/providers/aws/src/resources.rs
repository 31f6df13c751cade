//! Declared resources: networks and everything that belongs to them. The operator creates them
//! before the machines. Most of these calls have no idempotency token in EC2, so each one first
//! looks for the result of an earlier attempt by its tag. If a resource needs several calls, the
//! last one tags it as ready.

use std::collections::BTreeSet;

use aws_sdk_ec2::types::{AvailabilityMode, NatGatewayState, ResourceType, Tag, TagSpecification};
use kit_graph::{Properties, Value};
use kit_model::{ContentHash, OwnershipTags};
use kit_provider::{CloudError, CloudResult};

use crate::connection::Connection;
use crate::errors::not_sent;
use crate::load_balancers::LOAD_BALANCER;
use crate::references::{list, of_network, text};
use crate::requests::{done, send_request, sent};
use crate::tags;
use crate::target_groups::TARGET_GROUP;

/// Inputs for creating a resource.
pub(crate) struct ResourceCreation<'a> {
    pub(crate) connection: &'a Connection,
    pub(crate) cluster: &'a str,
    pub(crate) owner: &'a OwnershipTags,
    pub(crate) kind: &'a str,
    pub(crate) fields: &'a Properties,
    /// Instance types that the zone of a new subnet should offer.
    pub(crate) instance_types: &'a BTreeSet<String>,
}

impl ResourceCreation<'_> {
    /// Creates the resource, finishes an earlier attempt, or changes an existing one.
    /// `changes` is true if the resource exists with another configuration.
    pub(crate) async fn run(&self, changes: bool) -> CloudResult {
        let id = match self
            .connection
            .resource(&self.owner.uid, &self.owner.address)
            .await?
        {
            // The operator corrected the file after AWS refused a part of it, such as a
            // certificate.
            Some(existing) if existing.owner.content != self.owner.content && !existing.ready => {
                self.change(&existing.id).await?;
                return self.mark_ready(&existing.id).await;
            }
            Some(existing) if changes && existing.ready => {
                return self.change(&existing.id).await;
            }
            Some(existing) if existing.owner.content != self.owner.content => {
                return Err(self.is_fixed(&existing.id));
            }
            Some(existing) if existing.ready => return Ok(()),
            Some(existing) => existing.id,
            None => self.create().await?,
        };
        self.finish(&id).await?;
        self.mark_ready(&id).await
    }

    fn is_fixed(&self, id: &str) -> CloudError {
        let why = format!(
            "{} already exists as {id}, with another configuration",
            self.owner.address
        );
        CloudError::conflict("AlreadyExists", why)
    }

    /// Changes an existing resource. Its tag is changed last, so that an interrupted change is
    /// repeated.
    async fn change(&self, id: &str) -> CloudResult {
        match self.kind {
            "aws.SecurityGroup" | LOAD_BALANCER => {
                // Until the end, it has neither configuration, so that the former one can be
                // applied again.
                let mark = self.mark(&"changing".into())?;
                self.connection.add_tag(id, mark).await?;
                // In this order, a port with another range of addresses is never closed.
                self.finish(id).await?;
                self.connection
                    .close_ports(&self.owner.uid, id, self.fields)
                    .await?;
            }
            "aws.RouteTable" => self.finish_routes(id).await?,
            // A name that the file has dropped may return with another ARN.
            TARGET_GROUP => {
                for tag in tags::of_resource(self.cluster, self.owner, self.kind, self.fields) {
                    self.connection.add_tag(id, tag).await?;
                }
            }
            // Only its security groups can change.
            "aws.Interface" if self.has_addresses(id).await? => {
                let groups = self
                    .connection
                    .groups_of(&self.owner.uid, self.fields)
                    .await?;
                self.connection.set_groups(id, groups).await?;
            }
            _ => return Err(self.is_fixed(id)),
        }
        self.connection
            .add_tag(id, self.mark(&self.owner.content)?)
            .await
    }

    /// True if an interface has the private IP and the Elastic IP of the file.
    async fn has_addresses(&self, interface: &str) -> CloudResult<bool> {
        let request = self.connection.reader.describe_addresses();
        let answer = request
            .allocation_ids(self.field("elastic_ip"))
            .send()
            .await;
        Ok(answer.map_err(not_sent)?.addresses().iter().any(|address| {
            address.network_interface_id() == Some(interface)
                && address.private_ip_address() == Some(self.field("ip"))
        }))
    }

    async fn create(&self) -> CloudResult<String> {
        let ec2 = &self.connection.writer;
        match self.kind {
            "aws.Vpc" => {
                let request = ec2.create_vpc().cidr_block(self.field("cidr"));
                let request = request.tag_specifications(self.tags(ResourceType::Vpc)?);
                let created = sent(request.send()).await?;
                let id = id_of(created.vpc.and_then(|vpc| vpc.vpc_id))?;
                self.only_one(id).await
            }
            "aws.Subnet" => {
                let vpc = self.vpc().await?;
                let request = ec2
                    .create_subnet()
                    .vpc_id(vpc)
                    .cidr_block(self.field("cidr"));
                let request = request
                    .set_availability_zone(self.zone().await?)
                    .tag_specifications(self.tags(ResourceType::Subnet)?);
                let created = sent(request.send()).await?;
                id_of(created.subnet.and_then(|subnet| subnet.subnet_id))
            }
            "aws.InternetGateway" => {
                let request = ec2
                    .create_internet_gateway()
                    .tag_specifications(self.tags(ResourceType::InternetGateway)?);
                let created = sent(request.send()).await?;
                let id = id_of(
                    created
                        .internet_gateway
                        .and_then(|gateway| gateway.internet_gateway_id),
                )?;
                self.only_one(id).await
            }
            "aws.RouteTable" => {
                let vpc = self.vpc().await?;
                let request = ec2
                    .create_route_table()
                    .client_token(self.token_in(&vpc))
                    .vpc_id(vpc)
                    .tag_specifications(self.tags(ResourceType::RouteTable)?);
                let created = sent(request.send()).await?;
                let id = id_of(created.route_table.and_then(|table| table.route_table_id))?;
                self.only_one(id).await
            }
            "aws.NatGateway" => {
                let vpc = self.vpc().await?;
                // It gets its Elastic IPs from EC2.
                let request = ec2
                    .create_nat_gateway()
                    .availability_mode(AvailabilityMode::Regional)
                    .client_token(self.token_in(&vpc))
                    .vpc_id(vpc)
                    .tag_specifications(self.tags(ResourceType::Natgateway)?);
                let created = sent(request.send()).await?;
                id_of(
                    created
                        .nat_gateway
                        .and_then(|gateway| gateway.nat_gateway_id),
                )
            }
            "aws.SecurityGroup" | LOAD_BALANCER | TARGET_GROUP => {
                self.create_security_group().await
            }
            "aws.Interface" => self.create_interface().await,
            other => {
                let why = format!("this version of kitc cannot create a resource of type {other}");
                Err(CloudError::fatal("UnknownKind", why))
            }
        }
    }

    async fn create_security_group(&self) -> CloudResult<String> {
        let ec2 = &self.connection.writer;
        let fields = self.fields;
        let vpc = fields
            .get("vpc_id")
            .or_else(|| fields.get("vpc"))
            .or_else(|| of_network(fields, "id"));
        let vpc = self.resolve(vpc, "vpc").await?;
        let request = ec2
            .create_security_group()
            .group_name(format!("kit-{}-{}", self.cluster, self.owner.address))
            .description(tags::description(self.cluster, &self.owner.address))
            .vpc_id(vpc)
            .tag_specifications(self.tags(ResourceType::SecurityGroup)?);
        id_of(sent(request.send()).await?.group_id)
    }

    async fn create_interface(&self) -> CloudResult<String> {
        let ec2 = &self.connection.writer;
        let ip = self.field("ip");
        let subnets = self
            .connection
            .subnets_for(self.cluster, &self.owner.uid, self.fields, ip.parse().ok())
            .await?;
        let subnet = subnets.first().map_or("", |subnet| &subnet.id);
        let groups = self
            .connection
            .groups_of(&self.owner.uid, self.fields)
            .await?;
        let request = ec2
            .create_network_interface()
            .description(tags::description(self.cluster, &self.owner.address))
            .client_token(self.token_in(subnet))
            .subnet_id(subnet)
            .set_groups(Some(groups))
            .private_ip_address(ip)
            .tag_specifications(self.tags(ResourceType::NetworkInterface)?);
        let created = sent(request.send()).await?;
        id_of(
            created
                .network_interface
                .and_then(|interface| interface.network_interface_id),
        )
    }

    /// Returns the client token for a creation in a VPC or subnet. After `kitc destroy`, the same
    /// resource is created in another one, and EC2 refuses a token that it knows with other
    /// parameters.
    fn token_in(&self, parent: &str) -> String {
        format!("{}-{parent}", self.owner.token)
    }

    /// Returns the availability zone of a subnet: the one in the file, or that of the cluster's
    /// existing volumes, or one that offers its instance types. None if EC2 must choose.
    async fn zone(&self) -> CloudResult<Option<String>> {
        if let Some(zone) = text(self.fields, "zone") {
            return Ok(Some(zone.to_owned()));
        }
        let volumes = self
            .connection
            .volumes(&self.owner.uid)
            .await
            .map_err(not_sent)?;
        let zones: BTreeSet<&str> = volumes
            .iter()
            .filter_map(|volume| volume.availability_zone())
            .collect();
        let mut zones = zones.into_iter();
        match (zones.next(), zones.next()) {
            (None, _) => self
                .connection
                .best_zone(self.instance_types)
                .await
                .map_err(not_sent),
            (Some(zone), None) => Ok(Some(zone.to_owned())),
            (Some(one), Some(other)) => {
                let why = format!(
                    "the cluster has volumes in {one} and {other}: set `zone` of {}",
                    self.owner.address
                );
                Err(CloudError::fatal("SeveralZones", why))
            }
        }
    }

    /// Resolves duplicates, which two operators or a repeated request can create: the first one
    /// stays, and the new one, which is still empty, is deleted. Returns the ID that stays.
    async fn only_one(&self, id: String) -> CloudResult<String> {
        let first = self
            .connection
            .resource(&self.owner.uid, &self.owner.address)
            .await?;
        let Some(first) = first.filter(|first| first.id < id) else {
            return Ok(id);
        };
        let ec2 = &self.connection.writer;
        match self.kind {
            "aws.Vpc" => done(ec2.delete_vpc().vpc_id(id).send()).await?,
            "aws.InternetGateway" => {
                let request = ec2.delete_internet_gateway().internet_gateway_id(id);
                done(request.send()).await?;
            }
            _ => done(ec2.delete_route_table().route_table_id(id).send()).await?,
        }
        Ok(first.id)
    }

    /// Sends the requests that follow the creation. Each may be repeated.
    async fn finish(&self, id: &str) -> CloudResult {
        let ec2 = &self.connection.writer;
        match self.kind {
            "aws.InternetGateway" => {
                let vpc = self.vpc().await?;
                done(
                    ec2.attach_internet_gateway()
                        .internet_gateway_id(id)
                        .vpc_id(vpc)
                        .send(),
                )
                .await
            }
            "aws.NatGateway" => self.is_available(id).await,
            "aws.RouteTable" => self.finish_routes(id).await,
            "aws.SecurityGroup" => {
                self.connection
                    .open_ports(&self.owner.uid, id, self.fields)
                    .await
            }
            LOAD_BALANCER => {
                self.connection
                    .open_ports(&self.owner.uid, id, self.fields)
                    .await?;
                self.apply_load_balancer(id).await
            }
            "aws.Interface" => self.finish_address(id).await,
            _ => Ok(()),
        }
    }

    async fn finish_routes(&self, id: &str) -> CloudResult {
        let ec2 = &self.connection.writer;
        for route in list(self.fields.get("routes")) {
            let to = route.get("to").and_then(Value::as_str).unwrap_or_default();
            let request = ec2
                .create_route()
                .route_table_id(id)
                .destination_cidr_block(to);
            let request = match route.get("nat") {
                nat @ Some(Value::Ref(_)) => {
                    request.nat_gateway_id(self.resolve(nat, "nat").await?)
                }
                _ => request.gateway_id(self.resolve(route.get("through"), "through").await?),
            };
            done(request.send()).await?;
        }
        let tables = self
            .connection
            .reader
            .describe_route_tables()
            .route_table_ids(id)
            .send()
            .await
            .map_err(not_sent)?;
        let associated: Vec<&str> = tables
            .route_tables()
            .iter()
            .flat_map(|table| table.associations())
            .filter_map(|association| association.subnet_id())
            .collect();
        for subnet in list(self.fields.get("subnets")) {
            let subnet = self.resolve(Some(subnet), "subnet").await?;
            if !associated.contains(&subnet.as_str()) {
                done(
                    ec2.associate_route_table()
                        .route_table_id(id)
                        .subnet_id(subnet)
                        .send(),
                )
                .await?;
            }
        }
        Ok(())
    }

    /// Associates the Elastic IP of an interface, unless something else uses it.
    async fn finish_address(&self, id: &str) -> CloudResult {
        let elastic_ip = self.field("elastic_ip");
        let associate = self
            .connection
            .writer
            .associate_address()
            .allocation_id(elastic_ip)
            .network_interface_id(id);
        match send_request(associate.allow_reassociation(false).send()).await? {
            Ok(_) => Ok(()),
            Err(failure) if failure.is("Resource.AlreadyAssociated") => {
                let answer = self
                    .connection
                    .reader
                    .describe_addresses()
                    .allocation_ids(elastic_ip)
                    .send()
                    .await
                    .map_err(not_sent)?;
                let holder = answer
                    .addresses()
                    .iter()
                    .find_map(|address| address.network_interface_id());
                if holder == Some(id) {
                    return Ok(());
                }
                let holder = holder.unwrap_or("another resource");
                let why = format!(
                    "Elastic IP {elastic_ip} is in use by {holder}: disassociate it there, or choose another one"
                );
                Err(CloudError::conflict("ElasticIpInUse", why))
            }
            Err(failure) => Err(failure.into()),
        }
    }

    /// Tags a resource as ready, as the last call of several.
    async fn mark_ready(&self, id: &str) -> CloudResult {
        if self.is_created_atomically() {
            return Ok(());
        }
        let ready = tags::tag(tags::READY, self.owner.uid.as_str());
        self.connection.add_tag(id, ready).await
    }

    fn is_created_atomically(&self) -> bool {
        matches!(self.kind, "aws.Vpc" | "aws.Subnet" | TARGET_GROUP)
    }

    /// Returns the tag with the address and the configuration.
    fn mark(&self, content: &ContentHash) -> CloudResult<Tag> {
        let owner = OwnershipTags {
            content: content.clone(),
            ..self.owner.clone()
        };
        tags::resource_tag(&owner).ok_or_else(|| {
            let why = format!("address {} is too long for an EC2 tag", owner.address);
            CloudError::fatal("AddressTooLong", why)
        })
    }

    fn tags(&self, kind: ResourceType) -> CloudResult<TagSpecification> {
        let mut tags = tags::of_resource(self.cluster, self.owner, self.kind, self.fields);
        tags.push(self.mark(&self.owner.content)?);
        if self.is_created_atomically() {
            tags.push(tags::tag(tags::READY, self.owner.uid.as_str()));
        }
        Ok(tags::specification(kind, tags))
    }

    /// Returns the string in a field. Empty without one.
    fn field(&self, name: &str) -> &str {
        text(self.fields, name).unwrap_or_default()
    }

    /// Returns the ID of the VPC in the field `vpc`.
    async fn vpc(&self) -> CloudResult<String> {
        self.resolve(self.fields.get("vpc"), "vpc").await
    }

    /// Returns the ID of the resource that `value` refers to. `what` names the field in errors.
    pub(crate) async fn resolve(&self, value: Option<&Value>, what: &str) -> CloudResult<String> {
        self.connection.id(&self.owner.uid, value, what).await
    }

    /// Waits until a NAT gateway can be used, which takes two minutes.
    async fn is_available(&self, id: &str) -> CloudResult {
        let answer = self
            .connection
            .reader
            .describe_nat_gateways()
            .nat_gateway_ids(id)
            .send()
            .await
            .map_err(not_sent)?;
        let nat_gateway = answer.nat_gateways().first();
        match nat_gateway.and_then(|gateway| gateway.state()) {
            Some(NatGatewayState::Available) => Ok(()),
            Some(NatGatewayState::Failed) => {
                let why = nat_gateway
                    .and_then(|gateway| gateway.failure_message())
                    .unwrap_or("EC2 gives no reason");
                let why = format!(
                    "NAT gateway {id} cannot be created: {why}. Delete it, and run the same command again"
                );
                Err(CloudError::conflict("NatGatewayFailed", why))
            }
            _ => Err(CloudError::not_yet(
                "NatGatewayPending",
                format!("NAT gateway {id} is being created"),
            )),
        }
    }
}

pub(crate) fn id_of(id: Option<String>) -> CloudResult<String> {
    id.ok_or_else(|| CloudError::unknown("the answer of EC2 has no ID".to_owned()))
}
