//! Adoption of existing machines. Only machines outside the Swarm can be adopted: a node is
//! identified by labels that `kitc boot` sets on its Docker Engine, so a machine without
//! `kitc boot` would count as down.

use aws_sdk_ec2::types::{Instance as Ec2Instance, InstanceLifecycleType, InstanceStateName, Tag};
use kit_graph::{Instance, Properties, Value};
use kit_model::{
    Address, ClusterUid, ContentHash, Generation, OwnershipTags, ProviderError, Role, Token,
};

use super::{AdoptionInput, none, only, otherwise};
use crate::errors::{failed, if_found};
use crate::listing::{of_member, state_of};
use crate::machines::is_spot;
use crate::references::{list, of_network, referenced, text};
use crate::subnets::{Declared, declared};
use crate::tags;

/// The member or slot for which a machine or volume is adopted.
pub(super) struct AdoptionTarget<'s> {
    pub(super) address: &'s Address,
    role: Role,
    pub(super) machine: &'s Instance,
    content: &'s ContentHash,
    pub(super) ip: Option<std::net::IpAddr>,
    pub(super) volume: Option<&'s Properties>,
}

impl<'s> AdoptionInput<'s> {
    /// Returns the member or slot `address`. None if the file has none.
    pub(super) fn find_target(&self, address: &'s Address) -> Option<AdoptionTarget<'s>> {
        let member = self.spec.members.get(address);
        Some(AdoptionTarget {
            address,
            role: self.spec.group_of(address)?.role,
            machine: self.spec.machine_of(address)?,
            content: self.spec.content_of(address)?,
            ip: member.and_then(|member| member.ip),
            volume: member.and_then(|member| member.volume.as_deref()),
        })
    }

    /// Checks that a machine matches its member or slot. Returns its description and its volume.
    pub(super) async fn check_machine(
        &self,
        place: &AdoptionTarget<'_>,
        id: &str,
    ) -> Result<(String, Option<String>), ProviderError> {
        let address = place.address;
        let reservation = only!(
            self.connection.reader.describe_instances().instance_ids(id),
            reservations,
            id,
            "instance"
        );
        let instance = reservation
            .instances()
            .first()
            .ok_or_else(|| none(id, "instance"))?;
        let disks = other_disks(instance);
        if place.role != Role::Plain {
            let way = match (disks.first(), place.volume) {
                (Some((disk, _)), Some(_)) => {
                    format!(
                        "To keep its data, detach volume {disk} from {id} and adopt that, with {address}={disk}"
                    )
                }
                _ => format!(
                    "Leave {address} out, and make sure that {id} does not use its IP address"
                ),
            };
            let why =
                format!("cannot adopt {id}: Kit creates the machines of Swarm nodes itself. {way}");
            return Err(failed("NotAdopted", why));
        }
        self.is_no_others(place, id, instance).await?;
        let is = instance.state().and_then(|state| state.name());
        if is != Some(&InstanceStateName::Running) {
            let is = is.map_or("in an unknown state", InstanceStateName::as_str);
            return Err(failed(
                "NotRunning",
                format!("{id} is {is}; only a running machine can be adopted"),
            ));
        }
        self.is_as_described(place, id, instance)?;
        let kind = instance.instance_type().map_or("", |kind| kind.as_str());
        let ip = instance.private_ip_address().unwrap_or_default();
        let what = format!("{kind} at {ip}");
        match (place.volume, &disks[..]) {
            (None, []) => Ok((what, None)),
            (None, [(disk, _), ..]) => Err(otherwise(
                id,
                &format!("volume {disk}"),
                address,
                "no volume",
            )),
            (Some(_), []) => Err(failed(
                "NotAsDescribed",
                format!(
                    "{id} has only its root disk, but {address} has a volume in the file: attach the volume first"
                ),
            )),
            (Some(_), [(disk, true)]) => Err(failed(
                "NotAsDescribed",
                format!(
                    "volume {disk} would be deleted with {id}, but a member keeps its volume. Set DeleteOnTermination of the \
                     volume to false with `aws ec2 modify-instance-attribute`"
                ),
            )),
            (Some(fields), [(disk, false)]) => {
                let volume = self.check_volume(place, fields, disk, Some(id)).await?;
                Ok((format!("{what}, with a {volume}"), Some(disk.clone())))
            }
            (Some(_), several) => {
                let several: Vec<&str> = several.iter().map(|(disk, _)| disk.as_str()).collect();
                let why = format!(
                    "{id} has {} volumes ({}), but a member has one",
                    several.len(),
                    several.join(", ")
                );
                Err(failed("NotAsDescribed", why))
            }
        }
    }

    /// Refuses a machine that belongs to a cluster, and a member that already has a machine.
    async fn is_no_others(
        &self,
        place: &AdoptionTarget<'_>,
        id: &str,
        instance: &Ec2Instance,
    ) -> Result<(), ProviderError> {
        self.is_free(id, place.address, instance.tags())?;
        let Some(uid) = self.uid else { return Ok(()) };
        let own_tags = tags::ownership(instance.tags(), uid);
        if own_tags.is_some_and(|ownership| ownership.generation != Generation(0)) {
            let why = format!(
                "{id} already belongs to the cluster as {}: do not adopt it",
                place.address
            );
            return Err(failed("AdoptedAlready", why));
        }
        let instances = self
            .connection
            .first_instances_by(of_member(uid, place.address))
            .await?;
        match instances
            .iter()
            .find(|one| !state_of(one).is_terminal() && one.instance_id() != Some(id))
        {
            None => Ok(()),
            Some(other) => {
                let other = other.instance_id().unwrap_or_default();
                Err(failed(
                    "AlreadyExists",
                    format!("{} already has machine {other}", place.address),
                ))
            }
        }
    }

    /// Checks that a machine matches the file. Otherwise, the next update would replace it.
    fn is_as_described(
        &self,
        place: &AdoptionTarget<'_>,
        id: &str,
        instance: &Ec2Instance,
    ) -> Result<(), ProviderError> {
        let (address, described) = (place.address, &place.machine.properties);
        if let Some(Value::Ref(interface)) = described.get("interface") {
            let why = format!(
                "{address} uses the network interface {interface}, so Kit has to create its machine"
            );
            return Err(failed("NotAdopted", why));
        }
        let ip = place.ip.map(|ip| ip.to_string());
        let has_spot = instance.instance_lifecycle() == Some(&InstanceLifecycleType::Spot);
        let bought = |spot: bool| {
            if spot {
                "a spot instance"
            } else {
                "an on-demand instance"
            }
        };
        let subnet = match declared(self.spec, described, place.ip) {
            None => None,
            Some(Declared::Existing(id)) => Some(id.to_owned()),
            Some(Declared::Created(subnet)) => {
                self.referenced_id(Some(&Value::Ref(subnet.address.to_string())))?
            }
        };
        let kind = instance.instance_type().map(|kind| kind.as_str());
        let is_other = list(described.get("or_types"))
            .iter()
            .any(|other| other.as_str() == kind);
        let differs = [
            ("IP address", instance.private_ip_address(), ip.as_deref()),
            ("type", kind, text(described, "type").filter(|_| !is_other)),
            ("image", instance.image_id(), text(described, "image")),
            ("key pair", instance.key_name(), text(described, "key")),
            ("subnet", instance.subnet_id(), subnet.as_deref()),
            ("", Some(bought(has_spot)), Some(bought(is_spot(described)))),
        ];
        for (what, has, wants) in differs {
            if let Some(wants) = wants.filter(|wants| has != Some(*wants)) {
                let with_name = |value: &str| format!("{what} {value}").trim_start().to_owned();
                return Err(otherwise(
                    id,
                    &with_name(has.unwrap_or("none")),
                    address,
                    &with_name(wants),
                ));
            }
        }
        let Some(group) = self.referenced_id(of_network(described, "security_group"))? else {
            return Ok(());
        };
        if instance
            .security_groups()
            .iter()
            .any(|of| of.group_id() == Some(group.as_str()))
        {
            return Ok(());
        }
        let why = format!(
            "{id} is not in security group {group}, which {address} has in the file: add it to the group"
        );
        Err(failed("NotAsDescribed", why))
    }

    /// Returns the ID in a field of a network, or that of the resource to which it refers.
    fn referenced_id(&self, value: Option<&Value>) -> Result<Option<String>, ProviderError> {
        match value {
            Some(Value::String(id)) => Ok(Some(id.clone())),
            Some(Value::Ref(of)) => {
                let resource = Address::from(referenced(of));
                let id = self.id_of(&resource).ok_or_else(|| {
    let why = format!(
                        "{resource} does not exist yet: adopt it, too, or create it with `kitc apply`"
                    );
    failed("NotYet", why)
})?;
                Ok(Some(id.to_owned()))
            }
            _ => Ok(None),
        }
    }

    /// Returns the tags that make a machine that of a member or slot.
    pub(super) fn ownership_of_machine(
        &self,
        uid: &ClusterUid,
        place: &AdoptionTarget<'_>,
    ) -> Vec<Tag> {
        let (address, generation) = (place.address.clone(), Generation(0));
        let token = Token::of_generation(uid, &address, generation);
        let ownership = OwnershipTags {
            uid: uid.clone(),
            address,
            generation,
            content: place.content.clone(),
            token,
        };
        let mut ownership = tags::of_ownership(self.cluster, &ownership, place.content);
        tags::add_labels(&mut ownership, place.machine.properties.get("labels"));
        ownership
    }
}

/// Returns the volumes of a machine without its root disk, and whether each is deleted with the
/// machine.
fn other_disks(instance: &Ec2Instance) -> Vec<(String, bool)> {
    let disks = instance.block_device_mappings().iter();
    let disks = disks.filter(|disk| disk.device_name() != instance.root_device_name());
    disks
        .filter_map(|disk| {
            let volume = disk.ebs()?;
            Some((
                volume.volume_id()?.to_owned(),
                volume.delete_on_termination().unwrap_or_default(),
            ))
        })
        .collect()
}
