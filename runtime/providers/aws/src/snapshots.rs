//! Snapshots of members' volumes. A volume that is deleted or replaced keeps its last ones: only a
//! newer snapshot of the same volume replaces an older one.

use std::cmp::Reverse;

use async_trait::async_trait;
use aws_sdk_ec2::primitives::{DateTime, DateTimeFormat};
use aws_sdk_ec2::types::{self as ec2, ResourceType, SnapshotState};
use kit_model::{
    Address, ClusterUid, OwnershipTags, ProviderError, Snapshot, SnapshotId, Snapshots, Timestamp,
    VolumeId,
};
use kit_provider::{CloudError, CloudResult};

use crate::cloud::Account;
use crate::connection::Connection;
use crate::errors::{Failure, not_sent};
use crate::listing::{filter, of_member, timestamp};
use crate::requests::{done, sent};
use crate::tags;

impl Connection {
    /// Takes a snapshot, unless the volume has one that is later than `since`. Then deletes
    /// the oldest complete ones, so that `keep` are left. Snapshots of other tools have the
    /// volume's token if they copied its tags, and do not count.
    pub(crate) async fn take_snapshot(
        &self,
        cluster: &str,
        owner: &OwnershipTags,
        volume: &VolumeId,
        since: Timestamp,
        keep: usize,
    ) -> CloudResult {
        let OwnershipTags { uid, address, .. } = owner;
        let existing = self
            .tagged_snapshots(uid, address)
            .await
            .map_err(not_sent)?;
        let is_own = |existing: &&ec2::Snapshot| {
            existing.volume_id() == Some(volume.as_str())
                && existing
                    .tags()
                    .iter()
                    .all(|tag| tag.key() != Some(tags::TOKEN))
        };
        let snapshots: Vec<Snapshot> = existing
            .iter()
            .filter(is_own)
            .filter_map(snapshot)
            .collect();
        let at = match snapshots.first() {
            Some(last) if last.at > since => Some(last.at),
            _ => {
                let ownership = tags::of_listed_part(cluster, uid, address);
                let request = self
                    .writer
                    .create_snapshot()
                    .volume_id(volume.as_str())
                    .description(tags::description(cluster, address))
                    .tag_specifications(tags::specification(ResourceType::Snapshot, ownership));
                sent(request.send()).await?.start_time().and_then(timestamp)
            }
        };
        let at = at
            .and_then(|at| i64::try_from(at.since_epoch().as_secs()).ok())
            .map(DateTime::from_secs);
        let Some(at) = at.and_then(|at| at.fmt(DateTimeFormat::DateTime).ok()) else {
            return Err(CloudError::unknown(
                "the answer of EC2 has no time".to_owned(),
            ));
        };
        self.add_tag(volume.as_str(), tags::tag(tags::SNAPSHOT, at))
            .await?;
        for old in snapshots
            .iter()
            .filter(|snapshot| snapshot.complete)
            .skip(keep)
        {
            // One that an image uses cannot be deleted. The next round tries again.
            let _ = done(
                self.writer
                    .delete_snapshot()
                    .snapshot_id(old.id.as_str())
                    .send(),
            )
            .await;
        }
        Ok(())
    }

    /// Returns the snapshots with the tags of a member, the newest first. Those of other tools have
    /// them if they copy the tags of the volume.
    async fn tagged_snapshots(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<Vec<ec2::Snapshot>, Failure> {
        let mut filters = of_member(uid, address);
        filters.push(filter("status", ["pending", "completed"]));
        let request = self
            .reader
            .describe_snapshots()
            .owner_ids("self")
            .set_filters(Some(filters));
        let mut found = request
            .into_paginator()
            .items()
            .send()
            .try_collect()
            .await?;
        found.sort_by_key(|snapshot| {
            (
                Reverse(snapshot.start_time().and_then(timestamp)),
                snapshot.snapshot_id.clone(),
            )
        });
        Ok(found)
    }
}

#[async_trait]
impl Snapshots for Account {
    async fn snapshots_of(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<Vec<Snapshot>, ProviderError> {
        let connection = self.connection().await;
        let tagged = connection.tagged_snapshots(uid, address).await?;
        Ok(tagged.iter().filter_map(snapshot).collect())
    }
}

fn snapshot(described: &ec2::Snapshot) -> Option<Snapshot> {
    Some(Snapshot {
        id: SnapshotId::from(described.snapshot_id()?),
        volume: VolumeId::from(described.volume_id()?),
        at: described.start_time().and_then(timestamp)?,
        complete: described.state() == Some(&SnapshotState::Completed),
    })
}
