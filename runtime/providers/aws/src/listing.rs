//! Inventory of a cluster from EC2. If one page fails, the whole listing fails. EC2 may show new
//! resources only after some time, so an inventory is never strongly consistent.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use aws_sdk_ec2::primitives::{DateTime, DateTimeFormat};
use aws_sdk_ec2::types::{
    self as ec2, Filter, InstanceLifecycleType, InstanceStateName, VolumeAttachmentState,
};
use kit_model::{
    Address, Attachment, ClusterUid, MachineId, MachineState, OwnershipTags, ProviderError,
    ResourceId, Timestamp, UnmanagedResource, VolumeState,
};
use kit_provider::{
    CloudMachine, CloudResource, CloudResult, CloudVolume, MachineEnd, Scope, labels,
};
use tokio::task::JoinSet;

use crate::connection::Connection;
use crate::errors::{Failure, not_sent};
use crate::tags;

/// Size of a page: the maximum of EC2.
const PAGE: i32 = 1000;

/// Maximum number of values in a filter.
const MAX_FILTER_VALUES: usize = 200;

/// Prefix of the IDs of VPCs.
const VPC: &str = "vpc-";

/// A resource that exists, with its tag.
#[derive(Debug, Clone)]
pub(crate) struct Resource {
    pub(crate) id: String,
    pub(crate) owner: OwnershipTags,
    pub(crate) ready: bool,
    /// True if it existed before the cluster.
    pub(crate) adopted: bool,
    /// True for the security group of a load balancer.
    pub(crate) is_load_balancer: bool,
    /// The ARN of the existing target group that this security group represents.
    pub(crate) target_group: Option<String>,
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
    pub(crate) async fn machines(&self, scope: Scope<'_>) -> Result<Vec<CloudMachine>, Failure> {
        let instances = self.instances(scope).await?;
        let interrupted = self.interrupted(instances.values()).await;
        let machine = |(id, instance): (&String, &ec2::Instance)| {
            self.known
                .forget_launch(tags::value(instance.tags(), tags::TOKEN).unwrap_or_default());
            let announced = interrupted
                .contains(&MachineId::new(id))
                .then_some(MachineEnd::Announced);
            CloudMachine {
                id: MachineId::new(id),
                name: id.clone(),
                noun: "instance",
                labels: tags::to_labels(instance.tags()),
                state: state_of(instance),
                has_run: true,
                ips: Vec::from_iter(instance.private_ip_address().and_then(|ip| ip.parse().ok())),
                networks: Vec::from_iter(instance.vpc_id.clone()),
                public_ip: instance.public_ip_address().and_then(|ip| ip.parse().ok()),
                type_name: instance.instance_type().map(ToString::to_string),
                // Each volume has its own state.
                volumes: Vec::new(),
                created: instance.launch_time.and_then(|time| time.try_into().ok()),
                end: termination_reason(instance)
                    .map(MachineEnd::Terminated)
                    .or(announced),
            }
        };
        Ok(instances.iter().map(machine).collect())
    }

    /// Returns the declared resources, with the targets of their load balancers.
    pub(crate) async fn described_resources(
        &self,
        uid: &ClusterUid,
    ) -> Result<Vec<CloudResource>, Failure> {
        let resources = self.resources(uid).await?;
        self.known.learn(uid, &resources);
        let describe = |resource: Resource| {
            let connection = self.clone();
            async move {
                // Requests for an existing target group name its ARN.
                let id = resource.target_group.as_ref().unwrap_or(&resource.id);
                let has_targets = resource.is_load_balancer || resource.target_group.is_some();
                let load_balancer = match has_targets && resource.ready {
                    true => Some(connection.read_load_balancer(id).await),
                    false => None,
                };
                CloudResource {
                    name: ResourceId::new(&resource.id),
                    id: id.clone(),
                    labels: labels::from_ownership(&resource.owner, &resource.owner.content),
                    subnet: None,
                    load_balancer,
                    is_ready: resource.ready,
                }
            }
        };
        Ok(JoinSet::from_iter(resources.into_iter().map(describe))
            .join_all()
            .await)
    }

    /// Returns the instance types of the cluster's machines.
    pub(crate) async fn types_in_use(&self, uid: &ClusterUid) -> Result<BTreeSet<String>, Failure> {
        let instances = self.instances(Scope::Cluster(uid)).await?;
        Ok(instances
            .values()
            .filter_map(|one| one.instance_type())
            .map(|kind| kind.as_str().to_owned())
            .collect())
    }

    /// Returns instances by ID. Includes terminated ones while EC2 shows them.
    pub(crate) async fn instances(
        &self,
        scope: Scope<'_>,
    ) -> Result<BTreeMap<String, ec2::Instance>, Failure> {
        let in_scope = match scope {
            Scope::All => filter("instance-id", ["*"]),
            Scope::Cluster(uid) => of_tag(tags::UID, uid.as_str()),
            Scope::Machine(id) => filter("instance-id", [id.as_str()]),
        };
        let instances = self.instances_by(vec![in_scope]).await?;
        let with_id = |it: ec2::Instance| (it.instance_id.clone().unwrap_or_default(), it);
        Ok(instances.into_iter().map(with_id).collect())
    }

    pub(crate) async fn instances_by(
        &self,
        filters: Vec<Filter>,
    ) -> Result<Vec<ec2::Instance>, Failure> {
        let request = self.reader.describe_instances().set_filters(Some(filters));
        let pages = request.into_paginator().page_size(PAGE).items().send();
        Ok(instances_in(pages.try_collect().await?))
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
                    tags::TARGET_GROUP,
                ],
            ),
            filter("value", [format!("{uid}*")]),
        ];
        let request = self.reader.describe_tags().set_filters(Some(filters));
        let pages = request.into_paginator().page_size(PAGE).items().send();
        let (mut owners, mut flags) = (BTreeMap::new(), BTreeSet::new());
        let mut arns = BTreeMap::new();
        for tag in pages.try_collect().await? {
            let (Some(key), Some(value), Some(id)) = (tag.key, tag.value, tag.resource_id) else {
                continue;
            };
            if value == uid.as_str() {
                flags.insert((id, key));
            } else if key == tags::TARGET_GROUP {
                arns.extend(
                    tags::read_target_group_tag(&value, uid).map(|arn| (id, arn.to_owned())),
                );
            } else if let Some(owner) = tags::read_resource_tag(&value, uid) {
                owners.insert(id, owner);
            }
        }
        let has_flag = |id: &str, key: &str| flags.contains(&(id.to_owned(), key.to_owned()));
        let resource = |(id, owner): (String, _)| Resource {
            ready: has_flag(&id, tags::READY),
            adopted: has_flag(&id, tags::ADOPTED),
            is_load_balancer: has_flag(&id, tags::LOAD_BALANCER),
            target_group: arns.get(&id).cloned(),
            id,
            owner,
        };
        Ok(owners.into_iter().map(resource).collect())
    }

    /// Returns the declared resource with this address. Of duplicates, the first one.
    pub(crate) async fn resource(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> CloudResult<Option<Resource>> {
        let resources = self.resources(uid).await.map_err(not_sent)?;
        Ok(resources
            .into_iter()
            .find(|it| it.owner.address == *address))
    }

    /// Returns resources that use one of `ips` in the cluster's networks and do not belong to the
    /// cluster. An existing VPC is known only from the cluster's machines; before the first one,
    /// its launch reports a conflict.
    pub(crate) async fn unmanaged(
        &self,
        uid: &ClusterUid,
        ips: &[IpAddr],
        machines: &[CloudMachine],
        resources: &[&CloudResource],
    ) -> Result<Vec<UnmanagedResource>, Failure> {
        let own = resources
            .iter()
            .map(|resource| resource.id.as_str())
            .filter(|id| id.starts_with(VPC));
        let vpcs: BTreeSet<&str> = own
            .chain(
                machines
                    .iter()
                    .flat_map(|machine| &machine.networks)
                    .map(String::as_str),
            )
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
                if instance.is_some_and(|id| machines.iter().any(|machine| machine.name == id))
                    || tags::value(interface.tag_set(), tags::UID) == Some(uid.as_str())
                    || tags::resource_address(interface.tag_set(), uid).is_some()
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

/// Converts a volume. None if it is deleted.
pub(crate) fn volume_of(volume: &ec2::Volume) -> Option<CloudVolume> {
    use ec2::VolumeState as Ec2State;
    if let Some(Ec2State::Deleting | Ec2State::Deleted) = volume.state() {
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
    let last_snapshot = tags::value(volume.tags(), tags::SNAPSHOT).and_then(|text| {
        DateTime::from_str(text, DateTimeFormat::DateTime)
            .ok()?
            .try_into()
            .ok()
    });
    Some(CloudVolume {
        id: volume.volume_id()?.into(),
        labels: tags::to_labels(volume.tags()),
        bytes: volume
            .size
            .and_then(|gib| Some(u64::try_from(gib).ok()? * crate::volumes::GIB)),
        zone: volume.availability_zone.clone(),
        created: volume.create_time.and_then(|time| time.try_into().ok()),
        snapshots: Vec::from_iter(last_snapshot.map(|time| ("last".into(), time))),
        state: Some(state),
    })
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
            let own = labels::from_ownership(&ownership, &"r".into());
            let tags = tags::from_labels("demo", &ownership.address, &own);
            ec2::Volume::builder()
                .volume_id("vol-1")
                .state(state.into())
                .set_tags(Some(tags))
                .build()
        };
        let seen = |state: &str| volume_of(&volume(state)).and_then(|volume| volume.state);
        assert_eq!(seen("in-use"), Some(VolumeState::Unknown));
        assert_eq!(seen("error"), Some(VolumeState::Unknown));
        assert_eq!(seen("available"), Some(VolumeState::Available));
        assert_eq!(seen("deleting"), None);
    }
}
