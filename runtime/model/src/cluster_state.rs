//! Cluster state: one versioned record with the current revision, the lease and all open
//! operations.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

use crate::{
    Address, Batch, BootId, ClusterUid, DiskRecord, Epoch, Generation, LastGood, MachineId,
    MaintenanceOrder, NodeRole, Operation, OwnershipTags, Phase, Redemption, RevisionId, Scaling,
    ServiceGuard, SkippedSlots, SnapshotId, StateVersion, Timestamp, Volume, VolumeId,
};

/// Format that controllers of this version write. They also read that of the version before.
/// A new field of the standard library raises it too, because older controllers would ignore it.
pub const STATE_FORMAT: u32 = 21;

/// Last format that changed existing fields of the cluster state. Later ones only add optional
/// fields to it or to the standard library, so their state needs no conversion.
pub const LAYOUT_FORMAT: u32 = 16;

/// First format with [`ClusterState::disks`] and [`ClusterState::drains`].
const DISKS_FORMAT: u32 = 18;

/// First format with [`ClusterState::data_moves`].
const MOVES_FORMAT: u32 = 20;

/// First format whose controllers read encrypted configs.
pub const SEALED_FORMAT: u32 = 14;

/// Maximum size in bytes. The cluster state is one label of a Swarm config, and Raft copies every
/// write to each manager.
pub const MAX_STATE_BYTES: usize = 16 << 10;

/// A value with the version that an update must name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versioned<T> {
    pub version: StateVersion,
    pub value: T,
}

impl<T> Versioned<T> {
    /// Converts the value, and keeps the version.
    #[must_use]
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Versioned<U> {
        Versioned {
            version: self.version,
            value: convert(self.value),
        }
    }
}

/// Cluster state. It is never deleted: on a formed cluster, a missing one is lost.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, remote = "Self")]
pub struct ClusterState {
    /// Format, at most [`STATE_FORMAT`]. A controller that does not know it stops acting.
    pub format: u32,
    pub uid: ClusterUid,
    /// Fencing token: the number of writes that opened a lease.
    pub epoch: Epoch,
    /// Controller that wrote it last.
    pub holder: Option<LeaseHolder>,
    /// True if that controller may still send requests.
    #[serde(rename = "permit")]
    pub lease: LeaseState,
    /// Current revision.
    pub revision: RevisionId,
    /// Earlier revisions, the newest first. A rollback can return to them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<RevisionId>,
    /// Author and time of the revisions above, except the first one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub commits: BTreeMap<RevisionId, Commit>,
    /// Last revision that each group completely ran. Repairs use it while an update is stopped.
    #[serde(default, skip_serializing_if = "LastGood::is_empty")]
    pub last_good: LastGood,
    /// Open operations. Each is committed before its requests are sent.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub operations: BTreeMap<Address, Operation>,
    /// Open operations of many slots, the oldest first. An entry in `operations` overrides them.
    #[serde(default, rename = "waves", skip_serializing_if = "Vec::is_empty")]
    pub batches: Vec<Batch>,
    /// Managers with a vote, as the leader saw them last.
    #[serde(default, skip_serializing_if = "VoterRecord::is_empty")]
    pub voters: VoterRecord,
    /// Redeemed join tickets of open operations, until the node has joined.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub redeemed: BTreeMap<Address, Redemption>,
    /// Roles with a Swarm join token that was used since its last rotation.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub tokens_used: BTreeSet<NodeRole>,
    /// Rolling updates that stopped after a failure, by group. A resume or a new revision continues
    /// them.
    #[serde(
        default,
        rename = "stopped_rolls",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    pub stopped_updates: BTreeMap<String, StoppedUpdate>,
    /// Record of the Swarm's services during an update.
    #[serde(default, skip_serializing_if = "ServiceGuard::is_empty")]
    pub guard: ServiceGuard,
    /// Data on the volumes of members that are down, change or are held, by the volume's address.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub disks: BTreeMap<Address, DiskRecord>,
    /// Labels that wait for their data to reach another member.
    #[serde(default, skip_serializing_if = "crate::DataMoves::is_empty")]
    pub data_moves: crate::DataMoves,
    /// Failed replacements in a row.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failures: BTreeMap<Address, Failures>,
    /// Approvals of operators.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub approvals: BTreeSet<Approval>,
    /// Members of each ensemble by ID. A member that is not here has to join the ensemble
    /// first.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(rename = "services")]
    pub ensembles: BTreeMap<String, BTreeMap<String, EnsembleMember>>,
    /// Current counts of the groups with a range.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub scaling: BTreeMap<String, Scaling>,
    /// Gaps in the slots of groups with a count, where a node went before a later one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub skipped: BTreeMap<String, SkippedSlots>,
    /// Reason of a pause, if an operator paused the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused: Option<String>,
    /// Members that Kit leaves alone, each with the operator's reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub paused_members: BTreeMap<Address, String>,
    /// Members and slots whose drain an operator has ordered, until their tasks have left. After
    /// that, only the node's availability shows it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub drains: BTreeSet<Address>,
    /// Orders to patch or reboot hosts, by member, by the name of a group, or by
    /// [`MaintenanceOrder::window_key`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub maintenance: BTreeMap<Address, MaintenanceOrder>,
    /// True after the start of a destruction. Nothing is repaired any more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub destroying: bool,
    /// Machines of the managers that a destruction terminates. If a manager leads on another
    /// machine, an operator restarted the cluster, and the destruction is over. They stay here
    /// until all members are back.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub ended: BTreeSet<MachineId>,
}

/// The voters of the Swarm. Without a leader, Docker does not list them, so quorum recovery reads
/// this record.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VoterRecord {
    pub members: BTreeSet<Address>,
    /// The manager that Kit has stopped or demoted last, until its operation ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub turn: Option<Address>,
}

impl VoterRecord {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Member of an ensemble.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnsembleMember {
    /// Its IP address.
    pub ip: IpAddr,
    /// Generation with which it joined. It has another one when it joins again.
    pub since: Generation,
    /// Progress.
    pub stage: EnsembleStage,
    /// Order to remove it from the ensemble: the IP address of the member that does it. No other
    /// member's report counts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub removed_by: Option<IpAddr>,
}

/// Progress of a member of an ensemble.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EnsembleStage {
    /// One of the first members, which start the ensemble together. It was never healthy.
    First,
    /// It joins the running ensemble, because it is new or its data is lost.
    Joining,
    /// It was healthy, so its volume has data.
    Joined,
}

/// Author and time of a committed revision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Commit {
    /// User and host, for information only.
    pub by: String,
    /// Time by the author's clock.
    #[serde(rename = "at_wall_ms")]
    pub at: Timestamp,
}

/// Controller that opened a lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseHolder {
    /// Member on which it runs.
    pub member: Address,
    /// Boot of its machine. No request of an earlier boot is still being sent.
    pub boot_id: BootId,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum LeaseState {
    /// Open for [`crate::Policy::lease_duration`] from the start of the write, by the holder's clock.
    Open,
    #[default]
    Closed,
}

/// Stopped rolling update.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoppedUpdate {
    /// Revision of the update.
    pub revision: RevisionId,
    /// Member that failed.
    pub because: Address,
    /// Its failure.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub why: String,
    /// True if nothing is wrong with the revision: the provider had no capacity for its type.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_sold_out: bool,
}

/// Failed replacements in a row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failures {
    pub count: u32,
    /// Last error.
    pub last: String,
}

/// Approval or order of an operator for one member.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Approval {
    /// The member may get an empty volume, because its state is lost.
    ReplaceVolume(Address),
    /// The only manager may be replaced, although the Swarm has no leader until it is back.
    Outage(Address),
    /// The member may join as a new node. Only the Swarm state on its volume is discarded. Kit
    /// records this itself after it removed the node of a former member, and after it restored a
    /// volume.
    Rejoin(Address),
    /// The member must get a new machine, although it is not outdated.
    Replace {
        /// The member or slot.
        address: Address,
        /// First generation that is new enough.
        after: Generation,
    },
    /// The member must get a new volume with the data of a snapshot.
    Restore {
        address: Address,
        /// First generation that is new enough.
        after: Generation,
        snapshot: SnapshotId,
    },
    /// The member must get one of its retired volumes back.
    ReturnVolume {
        address: Address,
        /// First generation of an operation that is new enough.
        after: Generation,
        /// The retired volume.
        volume: VolumeId,
    },
}

/// Source of the data that an operator wants a member to return to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VolumeSource {
    /// A snapshot, from which Kit creates a new volume.
    Snapshot(SnapshotId),
    /// A retired volume of the member.
    Retired(VolumeId),
}

impl VolumeSource {
    /// True if `volume` is the result of an order with this source and the first generation
    /// `after`.
    #[must_use]
    pub fn is_restored(&self, volume: &Volume, after: Generation) -> bool {
        match self {
            Self::Snapshot(_) => volume.ownership.generation >= after,
            Self::Retired(id) => volume.id == *id,
        }
    }
}

impl Approval {
    /// Returns the source and the first generation, if this is an order for another volume.
    #[must_use]
    pub fn restoration(&self) -> Option<(VolumeSource, Generation)> {
        match self {
            Self::Restore {
                snapshot, after, ..
            } => Some((VolumeSource::Snapshot(snapshot.clone()), *after)),
            Self::ReturnVolume { volume, after, .. } => {
                Some((VolumeSource::Retired(volume.clone()), *after))
            }
            _ => None,
        }
    }

    /// Returns the member, also for an order about its data volume.
    #[must_use]
    pub fn member(&self) -> Address {
        self.address()
            .owner()
            .unwrap_or_else(|| self.address().clone())
    }

    /// Returns the member or data volume.
    #[must_use]
    pub const fn address(&self) -> &Address {
        let (Self::ReplaceVolume(address)
        | Self::Outage(address)
        | Self::Rejoin(address)
        | Self::Replace { address, .. }
        | Self::Restore { address, .. }
        | Self::ReturnVolume { address, .. }) = self;
        address
    }

    /// True for an order: it stays until it is carried out, or another one replaces it.
    #[must_use]
    pub const fn is_order(&self) -> bool {
        matches!(
            self,
            Self::Replace { .. } | Self::Restore { .. } | Self::ReturnVolume { .. }
        )
    }

    /// True if the member gives up its Swarm state, so that it comes back as a new node.
    #[must_use]
    pub const fn discards_swarm_state(&self) -> bool {
        matches!(
            self,
            Self::ReplaceVolume(_)
                | Self::Rejoin(_)
                | Self::Restore { .. }
                | Self::ReturnVolume { .. }
        )
    }

    /// True if an operator has looked at this member, and wants a new machine, volume or node for
    /// it.
    #[must_use]
    pub fn asks_for_repair_of(&self, member: &Address) -> bool {
        self.address() == member && !matches!(self, Self::Outage(_))
    }
}

/// Error of a cluster state.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    /// A newer kitc wrote it.
    #[error(
        "the cluster state has format {format}, and this kitc supports only {STATE_FORMAT}: upgrade kitc on this machine"
    )]
    TooNew { format: u64 },
    /// It cannot be parsed.
    #[error("cannot parse the cluster state: {0}")]
    Malformed(#[from] serde_json::Error),
    /// It exceeds [`MAX_STATE_BYTES`].
    #[error("the cluster state would have {bytes} bytes, and the limit is {MAX_STATE_BYTES}")]
    TooLarge {
        /// Size in bytes.
        bytes: usize,
    },
}

impl Serialize for ClusterState {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

/// Also reads the format of the version before, in the store and in each cached copy.
impl<'de> Deserialize<'de> for ClusterState {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut state = serde_json::Value::deserialize(deserializer)?;
        if state["format"].as_u64() < Some(LAYOUT_FORMAT.into()) {
            crate::operation::add_phases(&mut state);
        }
        Self::deserialize(state).map_err(serde::de::Error::custom)
    }
}

impl ClusterState {
    /// Returns the first state of a cluster.
    #[must_use]
    pub fn first(uid: ClusterUid, revision: RevisionId) -> Self {
        Self {
            format: STATE_FORMAT,
            uid,
            revision,
            ..Self::default()
        }
    }

    /// Adds the author of the current revision, and removes those of revisions that are no longer
    /// referenced.
    #[must_use]
    pub fn signed(mut self, commit: Commit) -> Self {
        self.commits
            .retain(|revision, _| self.history.contains(revision));
        self.commits.insert(self.revision.clone(), commit);
        self
    }

    /// Returns the batch of a slot, if any.
    #[must_use]
    pub fn batch_of(&self, address: &Address) -> Option<&Batch> {
        let slot = address.slot().filter(|_| !self.batches.is_empty())?;
        let has_slot = |batch: &Batch| {
            let next = batch.slots.partition_point(|&(_, last)| last < slot);
            batch
                .slots
                .get(next)
                .is_some_and(|&(first, _)| first <= slot)
        };
        self.batches
            .iter()
            .find(|batch| batch.group == address.group() && has_slot(batch))
    }

    /// Returns the batches that update slots.
    pub fn waves(&self) -> impl Iterator<Item = &Batch> {
        self.batches.iter().filter(|batch| batch.is_wave())
    }

    /// Returns the wave of a slot, unless the slot has an operation of its own.
    #[must_use]
    pub fn wave_of(&self, address: &Address) -> Option<&Batch> {
        self.batch_of(address)
            .filter(|batch| batch.is_wave() && !self.operations.contains_key(address))
    }

    /// True if the machine may be terminated: its operation names it, or its wave has given up the
    /// former machines.
    #[must_use]
    pub fn is_pending_termination(&self, machine: &MachineId, tags: &OwnershipTags) -> bool {
        self.operations
            .get(&tags.address)
            .is_some_and(|operation| operation.pending_termination.contains(machine))
            || self
                .wave_of(&tags.address)
                .and_then(|wave| wave.phase_of_former(tags))
                == Some(Phase::Terminate)
    }

    /// Returns the open operation of `address`, which may be that of its batch. Join tickets are valid
    /// only for these.
    #[must_use]
    pub fn intent(&self, address: &Address) -> Option<&Operation> {
        self.operations
            .get(address)
            .or_else(|| Some(&self.batch_of(address)?.operation))
    }

    /// True if `other` differs only in join tickets and used join tokens.
    #[must_use]
    pub fn differs_only_in_tickets(&self, other: &Self) -> bool {
        let without = |state: &Self| Self {
            redeemed: BTreeMap::new(),
            tokens_used: BTreeSet::new(),
            ..state.clone()
        };
        (self.epoch, self.lease) == (other.epoch, other.lease) && without(self) == without(other)
    }

    /// Returns all referenced revisions. They must not be deleted.
    pub fn revisions(&self) -> impl Iterator<Item = &RevisionId> {
        std::iter::once(&self.revision)
            .chain(&self.history)
            .chain(self.revisions_in_use())
    }

    /// Returns the revisions of open operations, and the last good ones.
    pub fn revisions_in_use(&self) -> impl Iterator<Item = &RevisionId> {
        let operations = self
            .operations
            .values()
            .map(|operation| &operation.revision);
        let batches = self.batches.iter().map(|batch| &batch.revision);
        self.last_good.revisions().chain(operations).chain(batches)
    }

    /// True while an update of a member or a wave is open.
    #[must_use]
    pub fn has_open_update(&self) -> bool {
        self.operations.values().any(Operation::is_update) || self.waves().next().is_some()
    }

    /// Returns the size in the store in bytes, also if it exceeds [`MAX_STATE_BYTES`].
    #[must_use]
    pub fn size(&self) -> usize {
        serde_json::to_vec(self).map_or(usize::MAX, |bytes| bytes.len())
    }

    /// Returns the format that a write gives it. Only an idle cluster keeps one before
    /// [`LAYOUT_FORMAT`], so that an operator can pause and resume it before its upgrade.
    #[must_use]
    pub fn written_format(&self) -> u32 {
        let is_idle = self.operations.is_empty()
            && self.batches.is_empty()
            && self.guard.is_empty()
            && self.voters.is_empty();
        // Operators write these. An older controller must report its age, and no damaged state.
        if !self.data_moves.is_empty() {
            self.format.max(MOVES_FORMAT)
        } else if !self.disks.is_empty() || !self.drains.is_empty() {
            self.format.max(DISKS_FORMAT)
        } else if is_idle {
            self.format
        } else {
            self.format.max(LAYOUT_FORMAT)
        }
    }

    /// Serializes the state for the store.
    ///
    /// # Errors
    /// When it exceeds [`MAX_STATE_BYTES`].
    pub fn to_bytes(&self) -> Result<Vec<u8>, StateError> {
        if self.format < self.written_format() {
            return Self {
                format: self.written_format(),
                ..self.clone()
            }
            .to_bytes();
        }
        let bytes = serde_json::to_vec(self)?;
        check_size(&bytes)?;
        Ok(bytes)
    }

    /// Parses the state from the store.
    ///
    /// # Errors
    /// When it is too large, has a newer format, or is invalid.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, StateError> {
        #[derive(Deserialize)]
        struct Format {
            format: u64,
        }
        check_size(bytes)?;
        // First, because a newer format may have unknown fields.
        let Format { format } = serde_json::from_slice(bytes)?;
        if format > u64::from(STATE_FORMAT) {
            return Err(StateError::TooNew { format });
        }

        Ok(serde_json::from_slice(bytes)?)
    }
}

fn check_size(state: &[u8]) -> Result<(), StateError> {
    match state.len() {
        ..=MAX_STATE_BYTES => Ok(()),
        bytes => Err(StateError::TooLarge { bytes }),
    }
}
