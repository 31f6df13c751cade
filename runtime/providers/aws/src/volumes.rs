//! Members' volumes as EBS volumes, in the availability zone of the member's subnet. A machine
//! finds its volume by the serial number, which is the volume's ID, and not by the device name,
//! which the kernel chooses.

use aws_sdk_ec2::types::{
    self as ec2, ResourceType, VolumeAttachmentState, VolumeModificationState, VolumeType,
};
use kit_graph::{Properties, Value};
use kit_model::{Address, ClusterUid, MachineId, VolumeId};
use kit_provider::{CloudError, CloudResult, CloudVolume, NewVolume};

use crate::connection::Connection;
use crate::errors::{Failure, not_sent};
use crate::listing::{filter, instances_in, of_member, state_of, volume_of};
use crate::references::{gib, int, text};
use crate::requests::{done, send_request, sent};
use crate::tags;

/// Device name for attaching a volume. EC2 requires one, but no machine uses it.
pub(crate) const DEVICE: &str = "/dev/sdf";

/// Device name of a member's data volume.
pub(crate) const DATA_DEVICE: &str = "/dev/sdg";

pub(crate) const GIB: u64 = 1 << 30;

/// Returns the size in the fields of a volume, in GiB.
fn gib_in(properties: &Properties) -> CloudResult<i32> {
    let size = gib(properties, "size").and_then(|size| size.try_into().ok());
    size.ok_or_else(|| CloudError::fatal("InvalidSize", "the volume has no valid size"))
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
            && state_of(one).is_terminal())
}

/// Returns the member's volume among `volumes`. Retired and deleted ones do not count.
fn current_volume(volumes: &[ec2::Volume], uid: &ClusterUid) -> Option<CloudVolume> {
    let is_current = |volume: &CloudVolume| {
        volume.is_in_use() && kit_provider::labels::ownership(&volume.labels, uid).is_some()
    };
    // The same order as in a listing.
    volumes
        .iter()
        .filter_map(volume_of)
        .filter(is_current)
        .min_by(|a, b| a.id.cmp(&b.id))
}

impl Connection {
    pub(crate) async fn create_volume(&self, cluster: &str, new: &NewVolume<'_>) -> CloudResult {
        let (owner, properties, snapshot) = (&new.object.ownership, new.fields, new.snapshot);
        let subnets = self
            .subnets_for(cluster, &owner.uid, &new.machine.properties, new.ip)
            .await?;
        // Without an IP address, members are distributed over the zones by their names.
        let number: usize = owner.address.as_str().bytes().map(usize::from).sum();
        let zone = &subnets[number % subnets.len()].zone;
        let tags = tags::from_labels(cluster, &owner.address, &new.object.labels);
        let encrypted = properties.get("encrypted") != Some(&Value::Bool(false));
        let create = self
            .writer
            .create_volume()
            .client_token(owner.token.as_str())
            .availability_zone(zone)
            .size(gib_in(properties)?)
            .volume_type(text(properties, "type").unwrap_or("gp3").into())
            .set_iops(int(properties, "iops"))
            .set_throughput(int(properties, "throughput"))
            .set_snapshot_id(snapshot.map(ToString::to_string))
            // A volume from an encrypted snapshot is always encrypted, and EC2 refuses the
            // opposite.
            .set_encrypted((encrypted || snapshot.is_none()).then_some(encrypted))
            .set_kms_key_id(text(properties, "kms_key").map(str::to_owned))
            .tag_specifications(tags::specification(ResourceType::Volume, tags));
        sent(create.send()).await.map(drop)
    }

    /// Returns the volume of a member, if it has one.
    pub(crate) async fn member_volume(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> CloudResult<Option<CloudVolume>> {
        let volumes = self.volumes_by(of_member(uid, address)).await;
        Ok(current_volume(&volumes.map_err(not_sent)?, uid))
    }

    /// Returns a volume. None if the answer of EC2 does not show it.
    async fn volume(&self, id: &VolumeId) -> Result<Option<ec2::Volume>, Failure> {
        let request = self.reader.describe_volumes().volume_ids(id.as_str());
        let mut volumes = request.send().await?.volumes.into_iter().flatten();
        Ok(volumes.find(|volume| volume.volume_id() == Some(id.as_str())))
    }

    /// Attaches the volume with this address.
    pub(crate) async fn attach(
        &self,
        address: &Address,
        volume: &VolumeId,
        machine: &MachineId,
    ) -> CloudResult {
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
        match send_request(attach.send()).await? {
            Ok(_) => Ok(()),
            // An earlier attempt may have attached it to this machine.
            Err(failure) if failure.is("VolumeInUse") => match self.holders(volume).await {
                Ok(Some(holders)) if holders.contains(machine) => Ok(()),
                _ => Err(failure.into()),
            },
            Err(failure) => Err(failure.into()),
        }
    }

    /// Changes the size, type and speed of a volume. Its machine keeps running, and grows the file
    /// system. May be repeated: EC2 refuses a second request for hours ("ModifyVolume" in the EC2
    /// API Reference), so none is sent if the volume has these values or is getting them.
    pub(crate) async fn change_volume(
        &self,
        volume: &VolumeId,
        properties: &Properties,
    ) -> CloudResult {
        let size = gib_in(properties)?;
        let kind = VolumeType::from(text(properties, "type").unwrap_or("gp3"));
        // Without a value, EC2 keeps the former one.
        let is_gp3 = kind == VolumeType::Gp3;
        let iops = int(properties, "iops").or(is_gp3.then_some(3000));
        let throughput = int(properties, "throughput").or(is_gp3.then_some(125));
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
        let is_wanted = |had_size, had_kind: Option<&VolumeType>, had_iops, had_throughput| {
            had_size == Some(size)
                && had_kind == Some(&kind)
                && (iops.is_none() || had_iops == iops)
                && (throughput.is_none() || had_throughput == throughput)
        };
        let is_same = match answer.volumes_modifications().last().filter(has_succeeded) {
            Some(last) => is_wanted(
                last.target_size,
                last.target_volume_type(),
                last.target_iops,
                last.target_throughput,
            ),
            None => {
                let described = self.volume(volume).await.map_err(not_sent)?;
                described
                    .is_some_and(|it| is_wanted(it.size, it.volume_type(), it.iops, it.throughput))
            }
        };
        if is_same {
            return Ok(());
        }
        let change = self
            .writer
            .modify_volume()
            .volume_id(volume.as_str())
            .size(size)
            .volume_type(kind);
        done(change.set_iops(iops).set_throughput(throughput).send()).await
    }

    /// Detaches a volume by force from a terminated machine, and never from one that may still
    /// write to it.
    pub(crate) async fn force_detach(&self, volume: &VolumeId, machine: &MachineId) -> CloudResult {
        let response = self
            .reader
            .describe_instances()
            .instance_ids(machine.as_str())
            .send()
            .await;
        let ended = match response.map_err(Failure::from) {
            Ok(answer) => has_ended(
                &instances_in(answer.reservations.unwrap_or_default()),
                machine,
            ),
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
            return Err(CloudError::not_yet(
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
        done(detach.send()).await
    }

    /// Adds a tag to a resource of any kind.
    pub(crate) async fn add_tag(&self, id: &str, tag: ec2::Tag) -> CloudResult {
        done(self.writer.create_tags().resources(id).tags(tag).send()).await
    }

    /// Returns the machines to which a volume is attached. None if EC2 does not show the volume.
    async fn holders(&self, volume: &VolumeId) -> Result<Option<Vec<MachineId>>, Failure> {
        Ok(self.volume(volume).await?.map(|described| {
            described
                .attachments()
                .iter()
                .filter(|it| it.state() != Some(&VolumeAttachmentState::Detached))
                .filter_map(|it| it.instance_id().map(MachineId::from))
                .collect()
        }))
    }
}

#[cfg(test)]
mod tests {
    use aws_sdk_ec2::types::{InstanceState, InstanceStateName};
    use kit_model::{Generation, OwnershipTags};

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
            let (owner, request) =
                OwnershipTags::of_volume(&uid, &address, Generation(0), &properties, &token);
            let own = kit_provider::labels::from_ownership(&owner, &request);
            let tags = tags::from_labels("demo", &address, &own);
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
