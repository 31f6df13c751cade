//! Inventory of a cluster from EC2. If one page fails, the whole listing fails. EC2 may show new
//! resources only after some time, so an inventory is never strongly consistent.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use aws_sdk_ec2::primitives::{DateTime, DateTimeFormat};
use aws_sdk_ec2::types::{
    self as ec2, Filter, InstanceLifecycleType, InstanceStateName, VolumeAttachmentState,
};
use kit_model::{
    Address, Attachment, ClusterUid, Details, Inventory, LiveResource, Machine, MachineId,
    MachineState, Now, Outcome, ProviderError, ResourceId, Timestamp, UnmanagedResource, Volume,
    VolumeId, VolumeState,
};
use tokio::task::JoinSet;

use crate::connection::Connection;
use crate::errors::{Failure, not_sent};
use crate::tags::{self, ResourceTag};

/// Size of a page: the maximum of EC2.
pub(crate) const PAGE: i32 = 1000;

/// Maximum number of values in a filter.
const MAX_FILTER_VALUES: usize = 200;

/// Prefix of the IDs of VPCs.
const VPC: &str = "vpc-";

/// A resource that exists, with its tag.
#[derive(Debug, Clone)]
pub(crate) struct Resource {
    pub(crate) id: String,
    pub(crate) mark: ResourceTag,
    pub(crate) ready: bool,
    /// True if it existed before the cluster.
    pub(crate) adopted: bool,
    /// True for the security group of a load balancer.
    pub(crate) is_load_balancer: bool,
}

pub(crate) fn filter(name: &str, values: impl IntoIterator<Item = impl Into<String>>) -> Filter {
    let values = values.into_iter().map(Into::into).collect();
    Filter::builder()
        .name(name)
        .set_values(Some(values))
        .build()
}

pub(crate) fn of_tag(name: &str, value: &str) -> Filter {
    filter(&format!("tag:{name}"), [value])
}

/// Returns the filters for everything of a member.
pub(crate) fn of_member(uid: &ClusterUid, address: &Address) -> Vec<Filter> {
    vec![
        of_tag(tags::UID, uid.as_str()),
        of_tag(tags::ADDRESS, address.as_str()),
    ]
}

/// Returns the instances of an answer.
pub(crate) fn instances_in(reservations: Vec<ec2::Reservation>) -> Vec<ec2::Instance> {
    reservations
        .into_iter()
        .filter_map(|it| it.instances)
        .flatten()
        .collect()
}

impl Connection {
    /// Returns the cluster's inventory. Takes one call for each thousand resources of a kind, and
    /// two more.
    pub(crate) async fn list(
        &self,
        uid: &ClusterUid,
        ips: &[IpAddr],
        at: Now,
    ) -> Result<Inventory, Failure> {
        // Machines first: if one is terminated during the listing, it is shown as before, and its
        // volume as it is afterwards.
        let instances = self.instances(uid).await?;
        let volumes = self.volumes(uid).await?;
        let resources = self.resources(uid).await?;
        let unmanaged = self.unmanaged(uid, ips, &instances, &resources).await?;
        let machines = instances
            .values()
            .filter_map(|instance| machine(instance, uid))
            .collect();
        let unclear = unclear(instances.values(), &volumes, uid);
        let mut listed: Vec<(Volume, bool)> = volumes
            .iter()
            .filter_map(|volume| volume_of(volume, uid))
            .collect();
        listed.sort_by(|(a, _), (b, _)| a.id.cmp(&b.id));
        let of = |retired: bool| {
            listed
                .iter()
                .filter(move |(_, is)| *is == retired)
                .map(|(volume, _)| volume.clone())
        };
        let mut reading = JoinSet::new();
        for resource in resources
            .iter()
            .filter(|resource| resource.is_load_balancer && resource.ready)
            .cloned()
        {
            let connection = self.clone();
            reading.spawn(async move {
                (
                    resource.mark.address,
                    connection.read_load_balancer(&resource.id).await,
                )
            });
        }
        let mut live: Vec<LiveResource> = resources
            .into_iter()
            .map(|resource| LiveResource {
                id: ResourceId::new(resource.id),
                address: resource.mark.address,
                content: resource.mark.content,
                ready: resource.ready,
            })
            .collect();
        live.sort_by(|a, b| (&a.address, &a.id).cmp(&(&b.address, &b.id)));
        // Of two duplicates, the one with the lower ID counts. The other one is deleted by its
        // creator, or else by `kitc destroy`.
        live.dedup_by(|later, first| later.address == first.address);
        Ok(Inventory {
            machines,
            volumes: of(false).collect(),
            retired: of(true).collect(),
            resources: live,
            unmanaged,
            complete: unclear.is_empty(),
            unclear,
            strong: false,
            ending: self.interrupted(instances.values()).await,
            snapshots: volumes.iter().filter_map(last_snapshot).collect(),
            load_balancers: reading.join_all().await.into_iter().collect(),
            details: details(instances.values(), &volumes),
            at,
            ..Inventory::default()
        })
    }

    /// Returns the instance types of the cluster's machines.
    pub(crate) async fn types_in_use(&self, uid: &ClusterUid) -> Result<BTreeSet<String>, Failure> {
        let instances = self.instances(uid).await?;
        Ok(instances
            .values()
            .filter_map(|one| one.instance_type())
            .map(|kind| kind.as_str().to_owned())
            .collect())
    }

    /// Returns the cluster's instances by ID. Includes terminated ones while EC2 shows them.
    async fn instances(
        &self,
        uid: &ClusterUid,
    ) -> Result<BTreeMap<String, ec2::Instance>, Failure> {
        let instances = self.instances_by(of_tag(tags::UID, uid.as_str())).await?;
        let with_id = |it: ec2::Instance| (it.instance_id.clone().unwrap_or_default(), it);
        Ok(instances.into_iter().map(with_id).collect())
    }

    pub(crate) async fn instances_by(&self, filter: Filter) -> Result<Vec<ec2::Instance>, Failure> {
        let request = self.reader.describe_instances().filters(filter);
        let pages = request.into_paginator().page_size(PAGE).items().send();
        Ok(instances_in(pages.try_collect().await?))
    }

    /// Returns the instances that match, in one call. For filters that only a few match.
    pub(crate) async fn first_instances_by(
        &self,
        filters: Vec<Filter>,
    ) -> Result<Vec<ec2::Instance>, Failure> {
        let request = self.reader.describe_instances().set_filters(Some(filters));
        Ok(instances_in(
            request.send().await?.reservations.unwrap_or_default(),
        ))
    }

    pub(crate) async fn interfaces_by(
        &self,
        filters: Vec<Filter>,
    ) -> Result<Vec<ec2::NetworkInterface>, Failure> {
        let request = self
            .reader
            .describe_network_interfaces()
            .set_filters(Some(filters));
        let pages = request.into_paginator().page_size(PAGE).items().send();
        Ok(pages.try_collect().await?)
    }

    /// Returns the spot instances that EC2 will interrupt within two minutes. If there is no
    /// answer, they end without a warning. Source: "Spot request status codes" in the EC2 User
    /// Guide.
    async fn interrupted(
        &self,
        mut instances: impl Iterator<Item = &ec2::Instance>,
    ) -> BTreeSet<MachineId> {
        if !instances
            .any(|instance| instance.instance_lifecycle() == Some(&InstanceLifecycleType::Spot))
        {
            return BTreeSet::new();
        }
        let marked = filter("status-code", ["marked-for-stop", "marked-for-termination"]);
        let found = self
            .reader
            .describe_spot_instance_requests()
            .filters(marked)
            .into_paginator()
            .items()
            .send();
        let found = found.try_collect().await.unwrap_or_default();
        found
            .iter()
            .filter_map(|request| request.instance_id())
            .map(MachineId::from)
            .collect()
    }

    /// Returns the cluster's volumes, including retired ones.
    pub(crate) async fn volumes(&self, uid: &ClusterUid) -> Result<Vec<ec2::Volume>, Failure> {
        self.volumes_by(vec![of_tag(tags::UID, uid.as_str())]).await
    }

    pub(crate) async fn volumes_by(
        &self,
        filters: Vec<Filter>,
    ) -> Result<Vec<ec2::Volume>, Failure> {
        let volumes = self
            .reader
            .describe_volumes()
            .set_filters(Some(filters))
            .into_paginator()
            .page_size(PAGE)
            .items()
            .send();
        Ok(volumes.try_collect().await?)
    }

    /// Returns the declared resources of all kinds, by their tags, in one call.
    pub(crate) async fn resources(&self, uid: &ClusterUid) -> Result<Vec<Resource>, Failure> {
        let filters = vec![
            filter(
                "key",
                [
                    tags::RESOURCE,
                    tags::READY,
                    tags::ADOPTED,
                    tags::LOAD_BALANCER,
                ],
            ),
            filter("value", [format!("{uid}*")]),
        ];
        let request = self.reader.describe_tags().set_filters(Some(filters));
        let pages = request.into_paginator().page_size(PAGE).items().send();
        let (mut marks, mut flags) = (BTreeMap::new(), BTreeSet::new());
        for tag in pages.try_collect().await? {
            let (Some(key), Some(value), Some(id)) = (tag.key, tag.value, tag.resource_id) else {
                continue;
            };
            if value == uid.as_str() {
                flags.insert((id, key));
            } else if let Some(mark) = ResourceTag::read(&value, uid) {
                marks.insert(id, mark);
            }
        }
        let has_flag = |id: &str, key: &str| flags.contains(&(id.to_owned(), key.to_owned()));
        let resource = |(id, mark): (String, _)| Resource {
            ready: has_flag(&id, tags::READY),
            adopted: has_flag(&id, tags::ADOPTED),
            is_load_balancer: has_flag(&id, tags::LOAD_BALANCER),
            id,
            mark,
        };
        Ok(marks.into_iter().map(resource).collect())
    }

    /// Returns the declared resource with this address. Of duplicates, the first one.
    pub(crate) async fn resource(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<Option<Resource>, Outcome> {
        let resources = self.resources(uid).await.map_err(not_sent)?;
        Ok(resources.into_iter().find(|it| it.mark.address == *address))
    }

    /// Returns resources that use one of `ips` in the cluster's networks and do not belong to the
    /// cluster. An existing VPC is known only from the cluster's machines; before the first one,
    /// its launch reports a conflict.
    async fn unmanaged(
        &self,
        uid: &ClusterUid,
        ips: &[IpAddr],
        instances: &BTreeMap<String, ec2::Instance>,
        resources: &[Resource],
    ) -> Result<Vec<UnmanagedResource>, Failure> {
        let own = resources
            .iter()
            .map(|resource| resource.id.as_str())
            .filter(|id| id.starts_with(VPC));
        let vpcs: BTreeSet<&str> = own
            .chain(instances.values().filter_map(ec2::Instance::vpc_id))
            .collect();
        let mut unmanaged = Vec::new();
        for some in ips.chunks(MAX_FILTER_VALUES).filter(|_| !vpcs.is_empty()) {
            let addresses = filter(
                "addresses.private-ip-address",
                some.iter().map(ToString::to_string),
            );
            let filters = vec![addresses, filter("vpc-id", vpcs.clone())];
            for interface in self.interfaces_by(filters).await? {
                let instance = interface.attachment().and_then(|it| it.instance_id());
                // Created with a machine, or declared. A declared one has the address even without a
                // machine.
                if instance.is_some_and(|id| instances.contains_key(id))
                    || tags::value(interface.tag_set(), tags::UID) == Some(uid.as_str())
                    || ResourceTag::among(interface.tag_set(), uid).is_some()
                {
                    continue;
                }
                let id = interface.network_interface_id().unwrap_or_default();
                let what = match instance {
                    Some(instance) => format!("instance {instance}"),
                    None => format!("network interface {id}"),
                };
                let primary = interface
                    .private_ip_address()
                    .and_then(|ip| ip.parse().ok());
                for ip in ips_of(&interface)
                    .chain(primary)
                    .filter(|ip| some.contains(ip))
                {
                    let what = what.clone();
                    unmanaged.push(UnmanagedResource { ip, what });
                }
            }
        }
        unmanaged.sort_by(|a, b| (a.ip, &a.what).cmp(&(b.ip, &b.what)));
        // One for each address is enough.
        unmanaged.dedup_by(|later, first| later.ip == first.ip);
        Ok(unmanaged)
    }
}

/// Returns the private IP addresses of an interface.
pub(crate) fn ips_of(interface: &ec2::NetworkInterface) -> impl Iterator<Item = IpAddr> {
    let addresses = interface.private_ip_addresses().iter();
    addresses.filter_map(|address| address.private_ip_address()?.parse().ok())
}

/// Instance types, volume sizes and creation times, by ID.
fn details<'a>(
    instances: impl Iterator<Item = &'a ec2::Instance>,
    volumes: &[ec2::Volume],
) -> BTreeMap<String, Details> {
    let instances = instances.map(|instance| {
        let details = Details {
            type_name: instance
                .instance_type()
                .map(|kind| kind.as_str().to_owned()),
            created_at: instance.launch_time().and_then(timestamp),
            public_ip: instance.public_ip_address().and_then(|ip| ip.parse().ok()),
            termination_reason: termination_reason(instance),
            ..Details::default()
        };
        (
            instance.instance_id().unwrap_or_default().to_owned(),
            details,
        )
    });
    let volumes = volumes.iter().map(|volume| {
        let details = Details {
            size: volume.size().map(|gib| format!("{gib}GiB")),
            created_at: volume.create_time().and_then(timestamp),
            ..Details::default()
        };
        (volume.volume_id().unwrap_or_default().to_owned(), details)
    });
    instances.chain(volumes).collect()
}

/// Returns why EC2 terminated an instance by itself. Source: EC2 API reference, `StateReason`. Its
/// message begins with the code.
fn termination_reason(instance: &ec2::Instance) -> Option<ProviderError> {
    let has_ended = matches!(
        state_of(instance),
        MachineState::ShuttingDown | MachineState::Terminated
    );
    let reason = instance.state_reason().filter(|_| has_ended)?;
    let (code, message) = (reason.code()?, reason.message().unwrap_or_default());
    let message = message
        .strip_prefix(code)
        .map_or(message, |rest| rest.trim_start_matches([':', ' ']));
    // moto 5.2 sends an empty reason until it has one.
    (!code.is_empty() && !code.ends_with("InitiatedShutdown"))
        .then(|| ProviderError::new(code, message))
}

pub(crate) fn timestamp(time: &DateTime) -> Option<Timestamp> {
    u64::try_from(time.to_millis().ok()?)
        .ok()
        .map(Timestamp::from_millis)
}

/// Returns the time of a volume's last snapshot, from its tag, or else that of its creation.
fn last_snapshot(volume: &ec2::Volume) -> Option<(VolumeId, Timestamp)> {
    let tag = tags::value(volume.tags(), tags::SNAPSHOT);
    let tagged = tag.and_then(|text| DateTime::from_str(text, DateTimeFormat::DateTime).ok());
    Some((
        VolumeId::from(volume.volume_id()?),
        timestamp(tagged.as_ref().or(volume.create_time())?)?,
    ))
}

/// Converts an instance to a machine. None without an ID or ownership tags.
fn machine(instance: &ec2::Instance, uid: &ClusterUid) -> Option<Machine> {
    Some(Machine {
        id: MachineId::from(instance.instance_id()?),
        ownership: tags::ownership(instance.tags(), uid)?,
        state: state_of(instance),
        ip: instance.private_ip_address().and_then(|ip| ip.parse().ok()),
    })
}

pub(crate) fn state_of(instance: &ec2::Instance) -> MachineState {
    state(instance.state().and_then(|state| state.name()))
}

const fn state(name: Option<&InstanceStateName>) -> MachineState {
    match name {
        Some(InstanceStateName::Pending) => MachineState::Pending,
        Some(InstanceStateName::Running) => MachineState::Running,
        Some(InstanceStateName::Stopping) => MachineState::Stopping,
        Some(InstanceStateName::Stopped) => MachineState::Stopped,
        Some(InstanceStateName::ShuttingDown) => MachineState::ShuttingDown,
        Some(InstanceStateName::Terminated) => MachineState::Terminated,
        _ => MachineState::Unknown,
    }
}

/// Returns the IDs of resources with the cluster's ID but incomplete ownership tags: someone
/// changed them, so their member is unknown. Terminated instances are left out, because EC2 removes
/// their tags.
fn unclear<'a>(
    instances: impl IntoIterator<Item = &'a ec2::Instance>,
    volumes: &'a [ec2::Volume],
    uid: &ClusterUid,
) -> Vec<String> {
    let unmarked = |tags: &[ec2::Tag]| tags::ownership(tags, uid).is_none();
    let instances = instances
        .into_iter()
        .filter(|instance| !state_of(instance).is_terminal() && unmarked(instance.tags()));
    let volumes = volumes
        .iter()
        .filter(|volume| !is_going(volume) && unmarked(volume.tags()));
    let ids = instances
        .map(ec2::Instance::instance_id)
        .chain(volumes.map(ec2::Volume::volume_id));
    ids.map(|id| id.unwrap_or("(no ID)").to_owned()).collect()
}

/// True if a volume is being deleted, or is deleted.
pub(crate) fn is_going(volume: &ec2::Volume) -> bool {
    matches!(
        volume.state(),
        Some(ec2::VolumeState::Deleting | ec2::VolumeState::Deleted)
    )
}

/// Converts a volume, and returns whether it is retired. None if it is deleted.
fn volume_of(volume: &ec2::Volume, uid: &ClusterUid) -> Option<(Volume, bool)> {
    use ec2::VolumeState as Ec2State;
    if is_going(volume) {
        return None;
    }
    let holder = volume
        .attachments()
        .iter()
        .find(|attachment| attachment.state() != Some(&VolumeAttachmentState::Detached));
    let state = match (holder, volume.state()) {
        (Some(attachment), _) => VolumeState::Held(Attachment {
            machine: MachineId::from(attachment.instance_id()?),
            attached: attachment.state() == Some(&VolumeAttachmentState::Attached),
        }),
        (None, Some(Ec2State::Creating)) => VolumeState::Creating,
        (None, Some(Ec2State::Available)) => VolumeState::Available,
        // Attached to an unknown machine: the next listing shows to which.
        _ => VolumeState::Unknown,
    };
    let listed = Volume {
        id: VolumeId::from(volume.volume_id()?),
        ownership: tags::ownership(volume.tags(), uid)?,
        state,
        formed: tags::value(volume.tags(), tags::FORMED).is_some(),
    };
    Some((listed, tags::is_retired(volume.tags())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_code_of_ec2_itself_is_a_termination_reason() {
        let is_reason = |code| {
            let state = ec2::InstanceState::builder().name(InstanceStateName::ShuttingDown);
            let reason = ec2::StateReason::builder().code(code);
            let instance = ec2::Instance::builder()
                .state(state.build())
                .state_reason(reason.build());
            termination_reason(&instance.build()).is_some()
        };
        let codes = [
            "Server.SpotInstanceTermination",
            "Client.UserInitiatedShutdown",
            "",
        ];
        assert_eq!(codes.map(is_reason), [true, false, false]);
    }

    #[test]
    fn missing_state_is_unknown_not_terminated() {
        assert_eq!(
            state(Some(&InstanceStateName::from("hibernating"))),
            MachineState::Unknown
        );
        assert_eq!(state(None), MachineState::Unknown);
        assert_eq!(
            state(Some(&InstanceStateName::Terminated)),
            MachineState::Terminated
        );
        let ownership = kit_model::OwnershipTags {
            uid: "u".into(),
            address: "a".into(),
            generation: kit_model::Generation(0),
            content: "c".into(),
            token: "t".into(),
        };
        let volume = |state: &str| {
            let tags = tags::of_ownership("demo", &ownership, &"r".into());
            ec2::Volume::builder()
                .volume_id("vol-1")
                .state(state.into())
                .set_tags(Some(tags))
                .build()
        };
        let seen =
            |state: &str| volume_of(&volume(state), &"u".into()).map(|(volume, _)| volume.state);
        assert_eq!(seen("in-use"), Some(VolumeState::Unknown));
        assert_eq!(seen("error"), Some(VolumeState::Unknown));
        assert_eq!(seen("available"), Some(VolumeState::Available));
        assert_eq!(seen("deleting"), None);
    }

    #[test]
    fn missing_tags_are_reported_unless_terminated() {
        let only_uid = || Some(vec![tags::tag(tags::UID, "u")]);
        let instance = |id: &str, state: InstanceStateName| {
            let state = ec2::InstanceState::builder().name(state).build();
            ec2::Instance::builder()
                .instance_id(id)
                .state(state)
                .set_tags(only_uid())
                .build()
        };
        let volume = |id: &str, state: &str| {
            ec2::Volume::builder()
                .volume_id(id)
                .state(state.into())
                .set_tags(only_uid())
                .build()
        };
        let instances = [
            instance("i-1", InstanceStateName::Terminated),
            instance("i-2", InstanceStateName::Running),
        ];
        let volumes = [volume("vol-1", "deleting"), volume("vol-2", "available")];
        assert_eq!(unclear(&instances, &volumes, &"u".into()), ["i-2", "vol-2"]);
    }
}
