//! Volumes and their snapshots.
//!
//! Without tokens, a new volume has the flag [`UNFINISHED`] until a second request clears it. So a
//! late creation never gives a member a second volume, or a blank one in place of a lost one.

use std::cmp::Reverse;

use async_trait::async_trait;
use kit_model::{
    Action, Address, ClusterUid, MachineId, OwnershipTags, ProviderError, Snapshot, Snapshots,
    Timestamp, VolumeId,
};

use super::listing::{holder, timestamp};
use super::provider::change;
use super::{CloudError, CloudMachine, CloudProvider, CloudResult, CloudVolume, NewVolume, Scope};
use crate::labels::{self, FORMED, RETIRED, UNFINISHED};

impl CloudProvider {
    pub(super) async fn execute_on_volume(&self, uid: &ClusterUid, action: &Action) -> CloudResult {
        match action {
            Action::CreateVolume {
                address,
                generation,
                properties,
                machine,
                snapshot,
                token,
                ip,
            } => {
                let (ownership, request) =
                    OwnershipTags::of_volume(uid, address, *generation, properties, token);
                let mut labels = labels::from_ownership(&ownership, &request);
                labels.extend(
                    (!self.has_tokens()).then(|| (UNFINISHED.to_owned(), true.to_string())),
                );
                let object = self.new_object(ownership, labels);
                let volume = NewVolume {
                    object,
                    fields: properties,
                    ip: *ip,
                    machine,
                    snapshot: snapshot.as_ref(),
                };
                match self.has_tokens() {
                    true => change("create volume", self.cloud.create_volume(&volume)).await,
                    false => self.create_volume(&volume).await,
                }
            }
            Action::MarkFormed { volume } => {
                self.set_flag(&self.volume(uid, volume).await?, FORMED, true)
                    .await
            }
            Action::RetireVolume { volume } => {
                self.set_flag(&self.volume(uid, volume).await?, RETIRED, true)
                    .await
            }
            Action::ReturnVolume { volume } => {
                for flag in [UNFINISHED, RETIRED] {
                    // A cloud may write all labels at once, so each change needs the present ones.
                    let volume = self.volume(uid, volume).await?;
                    self.set_flag(&volume, flag, false).await?;
                }
                Ok(())
            }
            Action::ChangeVolume { volume, properties } => {
                let volume = self.volume(uid, volume).await?;
                change(
                    "change volume",
                    self.cloud.change_volume(&volume, properties),
                )
                .await
            }
            Action::TakeSnapshot {
                volume,
                since,
                keep,
            } => {
                self.take_snapshot(uid, volume, *since, *keep as usize)
                    .await
            }
            Action::AttachVolume { volume, machine } => self.attach(uid, volume, machine).await,
            Action::ForceDetach { volume, machine } if let Some(cloud) = self.cloud.tokens() => {
                change("detach volume", cloud.force_detach(volume, machine)).await
            }
            Action::ForceDetach { volume, .. } => {
                let why = format!("only the deletion of its machine frees volume {volume}");
                Err(CloudError::not_yet("VolumeState", why))
            }
            other => Err(CloudError::unsupported(&format!("\"{}\"", other.verb()))),
        }
    }

    async fn create_volume(&self, new: &NewVolume<'_>) -> CloudResult {
        let OwnershipTags {
            uid,
            address,
            token,
            ..
        } = &new.object.ownership;
        let is_own = |(owner, _): &(OwnershipTags, CloudVolume)| owner.token == *token;
        let mut volumes = self.volumes(uid).await?;
        let mut result = Ok(());
        if !volumes.iter().any(is_own) {
            result = change("create volume", self.cloud.create_volume(new)).await;
            volumes = self.volumes(uid).await?;
        }
        volumes.retain(|(owner, _)| owner.address == *address);
        let (own, others): (Vec<_>, Vec<_>) = volumes.into_iter().partition(is_own);
        let Some((_, own)) = own.first() else {
            return result;
        };
        if own.labels.get(labels::REQUEST) != new.object.labels.get(labels::REQUEST) {
            let why = format!("volume {} was already created from another request", own.id);
            return Err(CloudError::fatal("TokenReused", why));
        }
        if !labels::has_flag(&own.labels, UNFINISHED) {
            return Ok(());
        }
        // A copy of a snapshot that has failed halfway must not be used.
        result?;
        for (_, other) in &others {
            if other.is_in_use() {
                let why = format!("{address} already has the volume {}", other.id);
                return Err(CloudError::not_yet("VolumeExists", why));
            }
            // Its own second request may still arrive.
            self.set_flag(other, RETIRED, true).await?;
        }
        self.set_flag(own, UNFINISHED, false).await
    }

    async fn set_flag(&self, volume: &CloudVolume, flag: &str, is_set: bool) -> CloudResult {
        if labels::has_flag(&volume.labels, flag) == is_set {
            return Ok(());
        }
        change("set flag", self.cloud.set_flag(volume, flag, is_set)).await
    }

    /// Without tokens, a machine gets its volume before its first start. It then lacks it only if a
    /// person has detached it.
    async fn attach(&self, uid: &ClusterUid, volume: &VolumeId, id: &MachineId) -> CloudResult {
        let (volume, machines) = tokio::try_join!(
            self.volume(uid, volume),
            self.machines_in(Scope::Machine(id))
        )?;
        match holder(&machines, uid, &volume.id) {
            Some(holder) if holder.id == *id => Ok(()),
            Some(holder) => {
                let why = format!("volume {} is in use by {}", volume.id, holder.describe(uid));
                Err(CloudError::conflict("VolumeInUse", why))
            }
            None => {
                let is_requested = |it: &&CloudMachine| it.id == *id && it.owner(uid).is_some();
                let machine = machines.iter().find(is_requested);
                let machine = machine
                    .ok_or_else(|| self.not_listed("NoSuchMachine", "machine", id.as_str()))?;
                let request = self.cloud.attach_volume(machine, &volume);
                change("attach volume", request).await
            }
        }
    }

    async fn take_snapshot(
        &self,
        uid: &ClusterUid,
        id: &VolumeId,
        since: Timestamp,
        keep: usize,
    ) -> CloudResult {
        let mut volume = self.volume(uid, id).await?;
        if let Some((cloud, owner)) = self
            .cloud
            .tokens()
            .zip(labels::ownership(&volume.labels, uid))
        {
            return change(
                "take snapshot",
                cloud.renew_snapshots(&owner, id, since, keep),
            )
            .await;
        }
        let snapshots = self
            .cloud
            .snapshots()
            .ok_or_else(|| CloudError::unsupported("snapshots"))?;

        let is_due = |it: &CloudVolume| it.snapshots.iter().all(|(_, at)| timestamp(*at) <= since);
        if is_due(&volume) {
            let former = volume.snapshots.clone();
            change("take snapshot", snapshots.take_snapshot(&volume)).await?;
            volume = self.volume(uid, id).await?;
            // After a success, the planner would request the next one at once.
            if volume.snapshots.iter().all(|it| former.contains(it)) {
                let why = format!("the provider does not list the new snapshot of {id}");
                return Err(CloudError::fatal("NotListed", why));
            }
        }
        volume.snapshots.sort_by_key(|(_, time)| Reverse(*time));
        for (snapshot, _) in volume.snapshots.iter().skip(keep) {
            change(
                "delete snapshot",
                snapshots.delete_snapshot(&volume, snapshot),
            )
            .await?;
        }
        Ok(())
    }
}

#[async_trait]
impl Snapshots for CloudProvider {
    async fn snapshots_of(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<Vec<Snapshot>, ProviderError> {
        let mut snapshots = Vec::new();
        for (owner, volume) in self.volumes(uid).await? {
            let own = volume
                .snapshots
                .into_iter()
                .filter(|_| owner.address == *address);
            snapshots.extend(own.map(|(id, time)| Snapshot {
                id,
                volume: volume.id.clone(),
                at: timestamp(time),
                complete: true,
            }));
        }
        snapshots.sort_by_key(|snapshot| Reverse(snapshot.at));
        Ok(snapshots)
    }

    fn outlive_their_volume(&self) -> bool {
        false
    }
}
