//! Snapshots of members' volumes. A volume that is deleted or replaced keeps its last ones: only a
//! newer snapshot of the same volume replaces an older one.

use std::cmp::Reverse;

use aws_sdk_ec2::primitives::{DateTime, DateTimeFormat};
use aws_sdk_ec2::types::{self as ec2, ResourceType, SnapshotState};
use kit_model::{
    Address, ClusterUid, GuardedCall, Outcome, Snapshot, SnapshotId, Timestamp, VolumeId,
};

use crate::connection::Connection;
use crate::errors::{Failure, not_sent};
use crate::listing::{filter, of_tag, timestamp};
use crate::provider::{done, sent};
use crate::tags;

/// Inputs for a snapshot.
pub(crate) struct SnapshotRequest<'a> {
    pub(crate) connection: &'a Connection,
    pub(crate) cluster: &'a str,
    pub(crate) uid: &'a ClusterUid,
    pub(crate) address: &'a Address,
    pub(crate) volume: &'a VolumeId,
}

impl SnapshotRequest<'_> {
    /// Takes a snapshot, unless the volume has one that is later than `since`. Then deletes
    /// the oldest complete ones, so that `keep` are left. Snapshots of other tools have the
    /// volume's token if they copied its tags, and do not count.
    pub(crate) async fn take(
        &self,
        since: Timestamp,
        keep: usize,
        call: &mut GuardedCall<'_>,
    ) -> Result<(), Outcome> {
        let acts = &self.connection.writer;
        let existing = self
            .connection
            .tagged_snapshots(self.uid, self.address)
            .await
            .map_err(not_sent)?;
        let is_own = |existing: &&ec2::Snapshot| {
            existing.volume_id() == Some(self.volume.as_str())
                && !existing
                    .tags()
                    .iter()
                    .any(|tag| tag.key() == Some(tags::TOKEN))
        };
        let snapshots: Vec<Snapshot> = existing
            .iter()
            .filter(is_own)
            .filter_map(snapshot)
            .collect();
        let recent = snapshots
            .first()
            .map(|last| last.at)
            .filter(|at| *at > since);
        let at = match recent {
            Some(at) => Some(at),
            None => {
                let mut ownership = tags::of_part(self.cluster, self.address);
                ownership.push(tags::tag(tags::UID, self.uid.as_str()));
                let request = acts
                    .create_snapshot()
                    .volume_id(self.volume.as_str())
                    .description(format!(
                        "{} of the cluster {}, by Kit",
                        self.address, self.cluster
                    ))
                    .tag_specifications(tags::specification(ResourceType::Snapshot, ownership));
                sent(call, request.send())
                    .await?
                    .start_time()
                    .and_then(timestamp)
            }
        };
        let at = at
            .and_then(|at| i64::try_from(at.since_epoch().as_secs()).ok())
            .map(DateTime::from_secs);
        let Some(at) = at.and_then(|at| at.fmt(DateTimeFormat::DateTime).ok()) else {
            return Err(Outcome::Unknown("the answer of EC2 has no time".to_owned()));
        };
        self.connection
            .note(self.volume, tags::SNAPSHOT, &at, call)
            .await?;
        for old in snapshots
            .iter()
            .filter(|snapshot| snapshot.complete)
            .skip(keep)
        {
            // One that an image uses cannot be deleted. The next round tries again.
            let _ = done(
                call,
                acts.delete_snapshot().snapshot_id(old.id.as_str()).send(),
            )
            .await;
        }
        Ok(())
    }
}

impl Connection {
    /// Returns the snapshots of a member's volumes, the newest first.
    pub(crate) async fn snapshots(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<Vec<Snapshot>, Failure> {
        Ok(self
            .tagged_snapshots(uid, address)
            .await?
            .iter()
            .filter_map(snapshot)
            .collect())
    }

    /// Returns the snapshots with the tags of a member, the newest first. Those of other tools have
    /// them if they copy the tags of the volume.
    async fn tagged_snapshots(
        &self,
        uid: &ClusterUid,
        address: &Address,
    ) -> Result<Vec<ec2::Snapshot>, Failure> {
        let filters = [
            of_tag(tags::UID, uid.as_str()),
            of_tag(tags::ADDRESS, address.as_str()),
            filter("status", ["pending", "completed"]),
        ];
        let request = self
            .reader
            .describe_snapshots()
            .owner_ids("self")
            .set_filters(Some(filters.into()));
        let found = request.into_paginator().items().send().try_collect().await;
        let mut found = found?;
        found.sort_by_key(|snapshot| {
            (
                Reverse(snapshot.start_time().and_then(timestamp)),
                snapshot.snapshot_id.clone(),
            )
        });
        Ok(found)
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
