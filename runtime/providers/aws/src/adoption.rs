//! Adoption of existing resources: if a resource matches the file, it gets the tags of the cluster.
//! `kitc destroy` removes the tags again, and deletes no resource that Kit did not create.

mod machine;

use std::collections::BTreeMap;

use aws_sdk_ec2::types::Tag;
use kit_graph::{Properties, Value};
use kit_model::{Address, ClusterUid, Generation, ProviderError, ResourceSpec, Spec, Token};
use machine::AdoptionTarget;

use crate::connection::Connection;
use crate::errors::{Failure, failed, if_found};
use crate::listing::filter;
use crate::provider::send_as_operator;
use crate::references::{gib, text};
use crate::subnets::{Declared, declared};
use crate::tags;
use crate::volumes;

/// EC2 IDs of resources to adopt, by their address in the file. A machine or volume has the address
/// of its member.
pub type Adoptions = BTreeMap<Address, String>;

pub(crate) struct AdoptionInput<'a> {
    pub(crate) connection: &'a Connection,
    /// The cluster's ID, if it exists.
    pub(crate) uid: Option<&'a ClusterUid>,
    pub(crate) cluster: &'a str,
    pub(crate) spec: &'a Spec,
    pub(crate) wanted: &'a Adoptions,
    /// EC2 IDs of the cluster's existing resources.
    pub(crate) known: BTreeMap<Address, String>,
}

fn otherwise(id: &str, has: &str, address: &Address, wants: &str) -> ProviderError {
    failed(
        "NotAsDescribed",
        format!("{id} does not match {address}: expected {wants}, found {has}"),
    )
}

fn none(id: &str, what: &str) -> ProviderError {
    failed(
        "NotFound",
        format!("no {what} {id} in this AWS account and region"),
    )
}

/// Sends a request and returns the one resource of its answer.
macro_rules! only {
    ($request:expr, $field:ident, $id:expr, $what:literal) => {
        if_found($request.send().await)?
            .and_then(|answer| answer.$field?.into_iter().next())
            .ok_or_else(|| none($id, $what))?
    };
}
use only;

/// Prefix of the IDs of instances.
const INSTANCE: &str = "i-";

impl<'s> AdoptionInput<'s> {
    /// Checks that the resource `id` matches `address`, and describes it for the operator.
    pub(crate) async fn observe(
        &self,
        address: &'s Address,
        id: &str,
    ) -> Result<String, ProviderError> {
        if let Some(resource) = self.resource(address) {
            return self.check_resource(resource, id).await;
        }
        let place = self.require_target(address)?;
        if id.starts_with(INSTANCE) {
            return Ok(self.check_machine(&place, id).await?.0);
        }
        match place.volume {
            Some(fields) => self.check_volume(&place, fields, id, None).await,
            None => Err(failed(
                "NoSuchAddress",
                format!("{address} has no volume in the file"),
            )),
        }
    }

    fn resource(&self, address: &Address) -> Option<&ResourceSpec> {
        self.spec.resources.iter().find(|it| it.address == *address)
    }

    fn require_target(&self, address: &'s Address) -> Result<AdoptionTarget<'s>, ProviderError> {
        self.find_target(address).ok_or_else(|| {
            failed(
                "NoSuchAddress",
                format!("the file has no resource, member or slot {address}"),
            )
        })
    }

    async fn check_resource(
        &self,
        resource: &ResourceSpec,
        id: &str,
    ) -> Result<String, ProviderError> {
        let (address, fields) = (&resource.address, &resource.instance.properties);
        let ec2 = &self.connection.reader;
        let cidr = text(fields, "cidr").unwrap_or_default();
        match resource.instance.kind.as_str() {
            "aws.Vpc" => {
                let vpc = only!(ec2.describe_vpcs().vpc_ids(id), vpcs, id, "VPC");
                self.is_free(id, address, vpc.tags())?;
                let has = vpc.cidr_block.unwrap_or_default();
                if has != cidr {
                    return Err(otherwise(id, &has, address, cidr));
                }
                self.gateway_comes_along(address, id).await?;
                Ok(format!("VPC {has}"))
            }
            "aws.Subnet" => {
                let subnet = only!(ec2.describe_subnets().subnet_ids(id), subnets, id, "subnet");
                self.is_free(id, address, subnet.tags())?;
                let has = subnet.cidr_block().unwrap_or_default();
                if has != cidr {
                    return Err(otherwise(id, has, address, cidr));
                }
                let zone = subnet.availability_zone().unwrap_or_default();
                if let Some(wants) = text(fields, "zone").filter(|wants| *wants != zone) {
                    return Err(otherwise(id, zone, address, wants));
                }
                self.check_vpc(id, subnet.vpc_id().unwrap_or_default(), address, fields)?;
                self.follows_no_table(id).await?;
                Ok(format!("subnet {has} in {zone}"))
            }
            "aws.InternetGateway" => {
                let request = ec2.describe_internet_gateways().internet_gateway_ids(id);
                let gateway = only!(request, internet_gateways, id, "internet gateway");
                self.is_free(id, address, gateway.tags())?;
                let vpc = gateway
                    .attachments()
                    .first()
                    .and_then(|attachment| attachment.vpc_id())
                    .unwrap_or("no VPC");
                self.check_vpc(id, vpc, address, fields)?;
                Ok(format!("internet gateway of {vpc}"))
            }
            other => Err(failed(
                "NotAdopted",
                format!(
                    "{address}: cannot adopt {other}, only a VPC, subnet, internet gateway, volume or instance"
                ),
            )),
        }
    }

    /// Checks that a volume matches its member, and describes it. It may be attached to `along`,
    /// the machine that is adopted with it.
    async fn check_volume(
        &self,
        place: &AdoptionTarget<'_>,
        fields: &Properties,
        id: &str,
        along: Option<&str>,
    ) -> Result<String, ProviderError> {
        let address = place.address;
        let volume = only!(
            self.connection.reader.describe_volumes().volume_ids(id),
            volumes,
            id,
            "volume"
        );
        self.is_free(id, address, volume.tags())?;
        if let Some(uid) = self.uid {
            let own = self.connection.member_volume(uid, address).await;
            let own = own.map_err(|outcome| failed("NoAnswer", format!("{outcome:?}")))?;
            if let Some(own) = own.filter(|own| own.id.as_str() != id) {
                return Err(failed(
                    "AlreadyExists",
                    format!("{address} already has volume {}", own.id),
                ));
            }
        }
        let mut holders = volume
            .attachments()
            .iter()
            .filter_map(|attachment| attachment.instance_id());
        if let Some(holder) = holders.find(|holder| Some(*holder) != along) {
            return Err(failed(
                "VolumeInUse",
                format!("volume {id} is attached to {holder}; detach it first"),
            ));
        }
        let has = volume.size().unwrap_or_default();
        let wants = gib(fields, "size").unwrap_or_default();
        if i64::from(has) != i64::from(wants) {
            return Err(otherwise(
                id,
                &format!("{has}GiB"),
                address,
                &format!("{wants}GiB"),
            ));
        }
        let zone = volume.availability_zone().unwrap_or_default();
        match self.zone_of(place).await? {
            Some(wants) if wants == zone => Ok(format!("volume of {has}GiB in {zone}")),
            Some(wants) => Err(otherwise(id, zone, address, &wants)),
            None => Err(failed(
                "NotYet",
                format!(
                    "the availability zone of {address} is not known yet: set `zone` of its subnet, or adopt the subnet, too"
                ),
            )),
        }
    }

    /// Returns the availability zone of a member's machine: that of its subnet if it exists, or
    /// else the one in the file.
    async fn zone_of(&self, place: &AdoptionTarget<'_>) -> Result<Option<String>, ProviderError> {
        let id = match declared(self.spec, &place.machine.properties, place.ip) {
            None => return Ok(None),
            Some(Declared::Existing(id)) => id,
            Some(Declared::Created(subnet)) => match self.id_of(&subnet.address) {
                Some(id) => id,
                None => return Ok(text(&subnet.instance.properties, "zone").map(str::to_owned)),
            },
        };
        let subnet = only!(
            self.connection.reader.describe_subnets().subnet_ids(id),
            subnets,
            id,
            "subnet"
        );
        Ok(subnet.availability_zone)
    }

    fn id_of(&self, address: &Address) -> Option<&str> {
        self.wanted
            .get(address)
            .or_else(|| self.known.get(address))
            .map(String::as_str)
    }

    /// Checks that a resource is in the VPC of the file.
    fn check_vpc(
        &self,
        id: &str,
        vpc: &str,
        address: &Address,
        fields: &Properties,
    ) -> Result<(), ProviderError> {
        let Some(Value::Ref(described)) = fields.get("vpc") else {
            return Ok(());
        };
        let described = Address::from(described.as_str());
        match self.id_of(&described) {
            Some(actual) if actual == vpc => Ok(()),
            Some(actual) => Err(otherwise(id, vpc, address, actual)),
            None => Err(failed(
                "NotAsDescribed",
                format!("{id} belongs to {vpc}: adopt that, too, with {described}={vpc}"),
            )),
        }
    }

    /// Checks that the internet gateway of an adopted VPC is adopted, too. A VPC has at most one.
    async fn gateway_comes_along(&self, address: &Address, vpc: &str) -> Result<(), ProviderError> {
        let attached = filter("attachment.vpc-id", [vpc]);
        let answer = self
            .connection
            .reader
            .describe_internet_gateways()
            .filters(attached)
            .send()
            .await
            .map_err(Failure::from)?;
        let Some(gateway) = answer
            .internet_gateways()
            .iter()
            .find_map(|gateway| gateway.internet_gateway_id())
        else {
            return Ok(());
        };
        let described = self.spec.resources.iter().find(|resource| {
            resource.instance.kind == "aws.InternetGateway"
                && matches!(resource.instance.properties.get("vpc"), Some(Value::Ref(of)) if of == address.as_str())
        });
        match described {
            Some(described) if self.id_of(&described.address) != Some(gateway) => Err(failed(
                "NotAsDescribed",
                format!(
                    "{vpc} already has an internet gateway: adopt that, too, with {}={gateway}",
                    described.address
                ),
            )),
            _ => Ok(()),
        }
    }

    /// Checks that a subnet has no other route table. Kit associates the one of the file.
    async fn follows_no_table(&self, subnet: &str) -> Result<(), ProviderError> {
        let by_subnet = filter("association.subnet-id", [subnet]);
        let tables = self
            .connection
            .reader
            .describe_route_tables()
            .filters(by_subnet)
            .send()
            .await
            .map_err(Failure::from)?;
        match tables
            .route_tables()
            .iter()
            .find(|table| tags::value(table.tags(), tags::CLUSTER) != Some(self.cluster))
        {
            None => Ok(()),
            Some(table) => Err(failed(
                "NotAsDescribed",
                format!(
                    "{subnet} uses route table {}, but the file has another one: remove the association first",
                    table.route_table_id().unwrap_or_default()
                ),
            )),
        }
    }

    /// Refuses a resource that already belongs to a cluster, unless it has the same address in this
    /// one.
    fn is_free(&self, id: &str, address: &Address, tags: &[Tag]) -> Result<(), ProviderError> {
        let tags = tags::by_name(tags);
        match (tags.get(tags::CLUSTER), tags.get(tags::ADDRESS)) {
            (None, _) => Ok(()),
            (Some(cluster), Some(at)) if cluster == self.cluster && at == address.as_str() => {
                // Created by Kit, or a volume that already had the state of a node.
                let was_created =
                    tags.contains_key(tags::READY) && !tags.contains_key(tags::ADOPTED);
                if was_created
                    || tags.contains_key(tags::FORMED)
                    || tags.contains_key(tags::RETIRED)
                {
                    return Err(failed(
                        "AdoptedAlready",
                        format!("{id} already belongs to the cluster as {at}: do not adopt it"),
                    ));
                }
                Ok(())
            }
            (Some(cluster), at) => {
                let at = at.map_or(String::new(), |at| format!(" as {at}"));
                Err(failed(
                    "AdoptedAlready",
                    format!("{id} already belongs to the cluster {cluster}{at}"),
                ))
            }
        }
    }

    /// Adopts a resource: adds the tags of the cluster.
    pub(crate) async fn adopt(
        &self,
        uid: &ClusterUid,
        address: &'s Address,
        id: &str,
    ) -> Result<(), ProviderError> {
        if let Some(resource) = self.resource(address) {
            let ready = tags::of_ready_resource(uid, resource).ok_or_else(|| {
                failed(
                    "AddressTooLong",
                    format!("address {address} is too long for an EC2 tag"),
                )
            })?;
            let mut ownership = tags::of_part(self.cluster, address);
            ownership.extend(ready);
            ownership.push(tags::tag(tags::ADOPTED, uid.as_str()));
            return self.mark(id, ownership).await;
        }
        let place = self.require_target(address)?;
        let machine = id.starts_with(INSTANCE).then_some(id);
        let volume = match machine {
            Some(machine) => self.check_machine(&place, machine).await?.1,
            None => Some(id.to_owned()),
        };
        // The volume first: a machine of the cluster without a volume would get a new one.
        if let (Some(volume), Some(fields)) = (volume, place.volume) {
            let token = Token::of_volume(uid, address, Generation(0));
            let ownership =
                volumes::ownership(self.cluster, uid, address, Generation(0), fields, &token);
            self.mark(&volume, ownership).await?;
        }
        match machine {
            Some(machine) => {
                self.mark(machine, self.ownership_of_machine(uid, &place))
                    .await
            }
            None => Ok(()),
        }
    }

    /// Adds tags in one call. Tags that exist with the same value are not written again.
    async fn mark(&self, id: &str, mut ownership: Vec<Tag>) -> Result<(), ProviderError> {
        let of_it = filter("resource-id", [id]);
        let answer = self
            .connection
            .reader
            .describe_tags()
            .filters(of_it)
            .send()
            .await
            .map_err(Failure::from)?;
        let is_set = |mark: &Tag| {
            answer
                .tags()
                .iter()
                .any(|tag| tag.key() == mark.key() && tag.value() == mark.value())
        };
        // The name stays.
        ownership.retain(|mark| mark.key() != Some(tags::NAME) && !is_set(mark));
        if ownership.is_empty() {
            return Ok(());
        }
        let create = self
            .connection
            .writer
            .create_tags()
            .resources(id)
            .set_tags(Some(ownership))
            .send();
        send_as_operator(create).await??;
        Ok(())
    }
}

impl Connection {
    /// Removes the tags of the cluster from an adopted resource.
    pub(crate) async fn let_go(&self, id: &str) -> Result<(), ProviderError> {
        // All in one call: the right to remove tags depends on one of them.
        let names = [
            tags::CLUSTER,
            tags::ADDRESS,
            tags::READY,
            tags::ADOPTED,
            tags::RESOURCE,
        ];
        let ownership = names.map(|name| Tag::builder().key(name).build()).into();
        let delete = self
            .writer
            .delete_tags()
            .resources(id)
            .set_tags(Some(ownership))
            .send();
        if_found(send_as_operator(delete).await?)?;
        Ok(())
    }
}
