//! Members' volumes as EBS volumes, in the availability zone of the member's subnet. A machine
//! finds its volume by the serial number, which is the volume's ID, and not by the device name,
//! which the kernel chooses.

use std::net::IpAddr;

use aws_sdk_ec2::types::{
    self as ec2, ResourceType, VolumeAttachmentState, VolumeModificationState, VolumeType,
};
use kit_graph::{Instance, Properties, Value, parse_bytes};
use kit_model::{
    Address, ClusterUid, ContentHash, ErrorClass, Generation, GuardedCall, MachineId, Outcome,
    OwnershipTags, ProviderError, SnapshotId, Token, VolumeId,
};

use crate::connection::Connection;
use crate::errors::{Failure, failed, if_found, not_sent, refused};
use crate::listing::{filter, is_going, of_tag, state};
use crate::provider::{done, send_as_operator, send_request, sent};
use crate::references::{IdCache, int, text};
use crate::tags::{self, Tags};

/// Device name for attaching a volume. EC2 requires one, but no machine uses it.
pub(crate) const DEVICE: &str = "/dev/sdf";

/// Device name of a member's data volume.
pub(crate) const DATA_DEVICE: &str = "/dev/sdg";

const GIB: u64 = 1 << 30;

/// A member's volume.
#[derive(Debug, Clone)]
pub(crate) struct MemberVolume {
    pub(crate) id: VolumeId,
    pub(crate) bytes: u64,
    pub(crate) formed: bool,
    /// Its availability zone.
    pub(crate) zone: String,
}

/// Inputs for creating a volume.
pub(crate) struct VolumeCreation<'a> {
    pub(crate) connection: &'a Connection,
    pub(crate) known: &'a IdCache,
    pub(crate) cluster: &'a str,
    pub(crate) uid: &'a ClusterUid,
    pub(crate) address: &'a Address,
    pub(crate) generation: Generation,
    pub(crate) properties: &'a Properties,
    /// The machine of the member and its fixed IP address, which must be in the same availability
    /// zone.
    pub(crate) machine: &'a Instance,
    pub(crate) ip: Option<IpAddr>,
    /// The snapshot with its first content.
    pub(crate) snapshot: Option<&'a SnapshotId>,
    pub(crate) token: &'a Token,
}

impl VolumeCreation<'_> {
    pub(crate) async fn run(&self, call: &mut GuardedCall<'_>) -> Result<(), Outcome> {
        let (of, machine) = ((self.cluster, self.uid), &self.machine.properties);
        let subnets = self
            .known
            .subnets_for(self.connection, of, machine, self.ip)
            .await?;
        // Without an IP address, members are distributed over the zones by their names.
        let number = self
            .address
            .as_str()
            .bytes()
            .map(usize::from)
            .sum::<usize>()
            % subnets.len();
        let zone = subnets[number].zone.as_str();
        let (ownership, request) = ownership(
            self.uid,
            self.address,
            self.generation,
            self.properties,
            self.token,
        );
        let kind = text(self.properties, "type").unwrap_or("gp3");
        let encrypted = !matches!(self.properties.get("encrypted"), Some(Value::Bool(false)));
        let create = self
            .connection
            .writer
            .create_volume()
            .client_token(self.token.as_str())
            .availability_zone(zone)
            .size(gib_in(self.properties)?)
            .volume_type(VolumeType::from(kind))
            .set_iops(int(self.properties, "iops"))
            .set_throughput(int(self.properties, "throughput"))
            .set_snapshot_id(self.snapshot.map(ToString::to_string))
            // A volume from an encrypted snapshot is always encrypted, and EC2 refuses the
            // opposite.
            .set_encrypted((encrypted || self.snapshot.is_none()).then_some(encrypted))
            .set_kms_key_id(text(self.properties, "kms_key").map(str::to_owned))
            .tag_specifications(tags::specification(
                ResourceType::Volume,
                tags::of_ownership(self.cluster, &ownership, &request),
            ));
        sent(call, create.send()).await.map(drop)
    }
}

/// Returns the size in the fields of a volume, in GiB.
fn gib_in(properties: &Properties) -> Result<i32, Outcome> {
    let size = text(properties, "size").and_then(|size| parse_bytes(size).ok());
    let gib = size.and_then(|bytes| i32::try_from(gib_of(bytes)).ok());
    gib.ok_or_else(|| {
        refused(
            ErrorClass::Fatal,
            "InvalidSize",
            "the volume has no valid size",
        )
    })
}

/// Returns the ownership tags of a volume, and the hash of its request.
pub(crate) fn ownership(
    uid: &ClusterUid,
    address: &Address,
    generation: Generation,
    properties: &Properties,
    token: &Token,
) -> (OwnershipTags, ContentHash) {
    let fields = serde_json::to_vec(properties).unwrap_or_default();
    let ownership = OwnershipTags {
        uid: uid.clone(),
        address: address.clone(),
        generation,
        content: ContentHash::of(&[&fields]),
        token: token.clone(),
    };
    (
        ownership,
        ContentHash::of(&[
            address.as_str().as_bytes(),
            &generation.0.to_be_bytes(),
            &fields,
        ]),
    )
}

/// Converts bytes to GiB, rounded up.
pub(crate) fn gib_of(bytes: u64) -> u32 {
    u32::try_from(bytes.div_ceil(GIB)).unwrap_or(u32::MAX)
}

/// Returns the serial number that the machine sees: the volume's ID without the hyphen.
pub(crate) fn serial(volume: &str) -> String {
    volume.replace('-', "")
}

/// True if EC2's answer has only this machine, and shows it as terminated.
fn has_ended<'a>(
    instances: impl IntoIterator<Item = &'a ec2::Instance>,
    machine: &MachineId,
) -> bool {
    let instances: Vec<&ec2::Instance> = instances.into_iter().collect();
    matches!(instances.as_slice(), [one]
        if one.instance_id() == Some(machine.as_str())
            && state(one.state().and_then(|state| state.name())).is_terminal())
}

/// Returns the volume of a member, if it has one.
pub(crate) async fn of_member(
    connection: &Connection,
    uid: &ClusterUid,
    address: &Address,
) -> Result<Option<MemberVolume>, Outcome> {
    let filters = vec![
        of_tag(tags::UID, uid.as_str()),
        of_tag(tags::ADDRESS, address.as_str()),
    ];
    let volumes = connection.volumes_by(filters).await.map_err(not_sent)?;
    Ok(current_volume(&volumes, uid))
}

/// Returns the member's volume among `volumes`. Retired and deleted ones do not count.
fn current_volume(volumes: &[ec2::Volume], uid: &ClusterUid) -> Option<MemberVolume> {
    let own_volumes = volumes.iter().filter_map(|volume| {
        let tags: Tags = tags::by_name(volume.tags());
        let ours =
            tags::ownership(&tags, uid).is_some() && !tags::is_retired(&tags) && !is_going(volume);
        let id = VolumeId::from(volume.volume_id()?);
        let bytes = u64::try_from(volume.size().unwrap_or_default()).unwrap_or_default() * GIB;
        let zone = volume.availability_zone().unwrap_or_default().to_owned();
        ours.then(|| MemberVolume {
            id,
            bytes,
            formed: tags.contains_key(tags::FORMED),
            zone,
        })
    });
    // The same order as in a listing.
    own_volumes.min_by(|a, b| a.id.cmp(&b.id))
}

impl Connection {
    /// Attaches the volume with this address.
    pub(crate) async fn attach(
        &self,
        address: &Address,
        volume: &VolumeId,
        machine: &MachineId,
        call: &mut GuardedCall<'_>,
    ) -> Result<(), Outcome> {
        let device = if address.owner().is_some() {
            DATA_DEVICE
        } else {
            DEVICE
        };
        let attach = self
            .writer
            .attach_volume()
            .volume_id(volume.as_str())
            .instance_id(machine.as_str())
            .device(device);
        match send_request(call, attach.send()).await? {
            Ok(_) => Ok(()),
            // An earlier attempt may have attached it to this machine.
            Err(failure) if failure.is("VolumeInUse") => match self.holders(volume).await {
                Ok(Some(holders)) if holders.contains(machine) => Ok(()),
                _ => Err(failure.into_outcome()),
            },
            Err(failure) => Err(failure.into_outcome()),
        }
    }

    /// Changes the size, type and speed of a volume. Its machine keeps running, and grows the file
    /// system. May be repeated: EC2 refuses a second request for hours ("ModifyVolume" in the EC2
    /// API Reference), so none is sent if the volume has these values or is getting them.
    pub(crate) async fn change_volume(
        &self,
        volume: &VolumeId,
        properties: &Properties,
        call: &mut GuardedCall<'_>,
    ) -> Result<(), Outcome> {
        let (gib, kind) = (
            gib_in(properties)?,
            VolumeType::from(text(properties, "type").unwrap_or("gp3")),
        );
        // Without a value, EC2 keeps the former one.
        let (iops, throughput) = if kind == VolumeType::Gp3 {
            (Some(3000), Some(125))
        } else {
            (None, None)
        };
        let (iops, throughput) = (
            int(properties, "iops").or(iops),
            int(properties, "throughput").or(throughput),
        );
        let by_id = filter("volume-id", [volume.as_str()]);
        let answer = self
            .reader
            .describe_volumes_modifications()
            .filters(by_id)
            .send()
            .await
            .map_err(not_sent)?;
        let has_succeeded = |last: &&ec2::VolumeModification| {
            last.modification_state() != Some(&VolumeModificationState::Failed)
        };
        let (size, had_kind, had_iops, had_throughput) =
            match answer.volumes_modifications().last().filter(has_succeeded) {
                Some(last) => {
                    let kind = last.target_volume_type().cloned();
                    (
                        last.target_size(),
                        kind,
                        last.target_iops(),
                        last.target_throughput(),
                    )
                }
                None => {
                    let answer = self
                        .reader
                        .describe_volumes()
                        .volume_ids(volume.as_str())
                        .send()
                        .await
                        .map_err(not_sent)?;
                    let described = answer.volumes().first();
                    let kind = described
                        .and_then(|described| described.volume_type())
                        .cloned();
                    (
                        described.and_then(ec2::Volume::size),
                        kind,
                        described.and_then(ec2::Volume::iops),
                        described.and_then(ec2::Volume::throughput),
                    )
                }
            };
        let is_same = size == Some(gib)
            && had_kind.as_ref() == Some(&kind)
            && (iops.is_none() || had_iops == iops)
            && (throughput.is_none() || had_throughput == throughput);
        if is_same {
            return Ok(());
        }
        let change = self
            .writer
            .modify_volume()
            .volume_id(volume.as_str())
            .size(gib)
            .volume_type(kind);
        done(
            call,
            change.set_iops(iops).set_throughput(throughput).send(),
        )
        .await
    }

    /// Detaches a volume by force from a terminated machine, and never from one that may still
    /// write to it.
    pub(crate) async fn force_detach(
        &self,
        volume: &VolumeId,
        machine: &MachineId,
        call: &mut GuardedCall<'_>,
    ) -> Result<(), Outcome> {
        let response = self
            .reader
            .describe_instances()
            .instance_ids(machine.as_str())
            .send()
            .await;
        let ended = match response.map_err(Failure::from) {
            Ok(answer) => {
                let machines = answer
                    .reservations()
                    .iter()
                    .flat_map(|reservation| reservation.instances());
                has_ended(machines, machine)
            }
            // EC2 no longer shows the machine, or not yet. While the volume is attached to it, the
            // machine may write.
            Err(failure) if failure.is_not_found() => {
                let holders = self.holders(volume).await.map_err(not_sent)?;
                if holders.is_some_and(|holders| !holders.contains(machine)) {
                    return Ok(());
                }
                false
            }
            Err(failure) => return Err(not_sent(failure)),
        };
        if !ended {
            return Err(refused(
                ErrorClass::NotYet,
                "HolderLives",
                format!("volume {volume} is attached to {machine}, which is not terminated yet"),
            ));
        }
        let detach = self
            .writer
            .detach_volume()
            .volume_id(volume.as_str())
            .instance_id(machine.as_str())
            .force(true);
        sent(call, detach.send()).await.map(drop)
    }

    /// Adds a tag to a volume.
    pub(crate) async fn note(
        &self,
        volume: &VolumeId,
        name: &str,
        value: &str,
        call: &mut GuardedCall<'_>,
    ) -> Result<(), Outcome> {
        self.add_tag(volume.as_str(), tags::tag(name, value), call)
            .await
    }

    /// Adds a tag to a resource of any kind.
    pub(crate) async fn add_tag(
        &self,
        id: &str,
        tag: ec2::Tag,
        call: &mut GuardedCall<'_>,
    ) -> Result<(), Outcome> {
        done(
            call,
            self.writer.create_tags().resources(id).tags(tag).send(),
        )
        .await
    }

    /// Returns the machines to which a volume is attached. None if EC2 does not show the volume.
    async fn holders(&self, volume: &VolumeId) -> Result<Option<Vec<MachineId>>, Failure> {
        let answer = self
            .reader
            .describe_volumes()
            .volume_ids(volume.as_str())
            .send()
            .await?;
        let described = answer
            .volumes()
            .iter()
            .find(|described| described.volume_id() == Some(volume.as_str()));
        Ok(described.map(|described| {
            let attachments = described.attachments().iter();
            let attachments = attachments.filter(|attachments| {
                attachments.state() != Some(&VolumeAttachmentState::Detached)
            });
            attachments
                .filter_map(|attachments| attachments.instance_id())
                .map(MachineId::from)
                .collect()
        }))
    }

    /// Deletes a volume of this cluster with its data.
    pub(crate) async fn delete_volume(
        &self,
        uid: &ClusterUid,
        volume: &VolumeId,
    ) -> Result<(), ProviderError> {
        let response = self
            .reader
            .describe_volumes()
            .volume_ids(volume.as_str())
            .send()
            .await;
        let none = || {
            failed(
                "NoSuchVolume",
                format!("the cluster has no volume {volume}"),
            )
        };
        let answer = if_found(response)?.ok_or_else(none)?;
        let ours = answer
            .volumes()
            .iter()
            .any(|described| tags::ownership(&tags::by_name(described.tags()), uid).is_some());
        if !ours {
            return Err(none());
        }
        let delete = self
            .writer
            .delete_volume()
            .volume_id(volume.as_str())
            .send();
        if_found(send_as_operator(delete).await?)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use aws_sdk_ec2::types::{InstanceState, InstanceStateName};

    use super::*;

    #[test]
    fn only_a_machine_that_is_shown_has_ended() {
        let shown = |id: &str, state: InstanceStateName| {
            let state = InstanceState::builder().name(state).build();
            ec2::Instance::builder()
                .instance_id(id)
                .state(state)
                .build()
        };
        let (gone, other) = (
            shown("i-1", InstanceStateName::Terminated),
            shown("i-2", InstanceStateName::Terminated),
        );
        let runs = shown("i-1", InstanceStateName::Running);
        let machine = MachineId::from("i-1");
        assert!(has_ended([&gone], &machine));
        assert!(!has_ended([], &machine), "an empty answer shows no end");
        assert!(!has_ended([&other], &machine));
        assert!(!has_ended([&gone, &other], &machine));
        assert!(!has_ended([&runs], &machine));
    }

    #[test]
    fn deleted_volume_belongs_to_no_member() {
        let uid = ClusterUid::from("u");
        let volume = |id: &str, state: &str| {
            let (address, properties, token) = ("a".into(), Properties::new(), "t".into());
            let (ownership, request) =
                ownership(&uid, &address, Generation(0), &properties, &token);
            let tags = tags::of_ownership("demo", &ownership, &request);
            ec2::Volume::builder()
                .volume_id(id)
                .state(state.into())
                .set_tags(Some(tags))
                .build()
        };
        let found = current_volume(
            &[volume("vol-1", "deleting"), volume("vol-2", "available")],
            &uid,
        );
        assert_eq!(found.map(|found| found.id), Some("vol-2".into()));
        assert!(current_volume(&[volume("vol-1", "deleted")], &uid).is_none());
    }

    #[test]
    fn volume_serial_is_its_id() {
        assert_eq!(serial("vol-0123456789abcdef0"), "vol0123456789abcdef0");
    }
}
