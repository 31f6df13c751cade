//! Machines, volumes and other resources of the simulated cloud.

use std::net::IpAddr;
use std::sync::Arc;

use kit_graph::Instance;
use kit_model::{
    Address, BootDocument, BootId, BootReport, ClusterUid, ContentHash, Generation, MachineId,
    MachineState, NodeId, OwnershipTags, ResourceId, SnapshotId, Timestamp, Token, VolumeId,
};
use serde::{Deserialize, Serialize};

use crate::cloud::EnsembleDisk;
use crate::random::mix;

/// Number in a cloud ID. The order of IDs says nothing about their age.
pub(crate) type Key = u64;

pub(crate) const fn key(seed: u64, count: u64) -> Key {
    mix(seed.wrapping_add(count.wrapping_mul(2).wrapping_add(1)))
}

macro_rules! cloud_id {
    ($id:ident, $key:ident, $type:ty, $prefix:literal) => {
        pub(crate) fn $id(key: Key) -> $type {
            <$type>::new(format!(concat!($prefix, "{:016x}"), key))
        }

        pub(crate) fn $key(id: &$type) -> Option<Key> {
            id.as_str()
                .strip_prefix($prefix)
                .and_then(|digits| Key::from_str_radix(digits, 16).ok())
        }
    };
}

cloud_id!(machine_id, machine_key, MachineId, "i-");
cloud_id!(volume_id, volume_key, VolumeId, "vol-");
cloud_id!(snapshot_id, snapshot_key, SnapshotId, "snap-");
cloud_id!(node_id, node_key, NodeId, "node-");

pub(crate) fn resource_id(key: Key) -> ResourceId {
    ResourceId::new(format!("res-{key:016x}"))
}

/// Sender of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Sender {
    /// The controller on this member's machine.
    Member(Address),
    /// An operator's process outside of the cloud.
    Operator,
}

/// State of a machine's Docker Engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Engine {
    /// The machine does not run, boots, or waits for its volume.
    Off,
    /// Docker runs.
    Up,
    /// Docker failed. The machine and its controller run.
    Dead,
}

/// Machine of the simulated cloud.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimMachine {
    /// Cloud ID.
    pub id: MachineId,
    #[serde(rename = "marks")]
    pub ownership: OwnershipTags,
    pub ip: Option<IpAddr>,
    pub state: MachineState,
    /// Time of the last change of the state.
    #[serde(rename = "since_ms")]
    pub(crate) since: Timestamp,
    /// Previous state, for delayed listings.
    pub(crate) before: Option<MachineState>,
    /// End of the time in which the cloud does not report the state.
    #[serde(rename = "unknown_until_ms")]
    pub(crate) unknown_until: Timestamp,
    /// Instance type.
    #[serde(default)]
    pub(crate) type_name: Option<String>,
    /// Creation time.
    #[serde(rename = "made_ms")]
    pub created_at: Timestamp,
    pub boot: Arc<BootDocument>,
    /// Number of boots.
    pub(crate) boots: u32,
    /// True once the boot is complete and the controller runs.
    pub(crate) booted: bool,
    /// State of Docker.
    pub engine: Engine,
    /// True while all processes are frozen. The cloud still reports the machine as running.
    pub frozen: bool,
    /// Network partition of the machine's own network.
    #[serde(default)]
    pub(crate) home: u64,
    /// Current network partition. Machines can reach only those in the same one.
    pub(crate) island: u64,
    /// Time of the last change of the partition.
    #[serde(rename = "island_since_ms")]
    pub(crate) island_since: Timestamp,
    /// True while the machine cannot reach the cloud's API.
    pub cloud_cut: bool,
    /// Failure that only a reboot can repair.
    pub broken: Option<String>,
    /// Result of the last boot.
    pub finding: Option<BootReport>,
    /// The machine's node in the Swarm.
    pub(crate) node: Option<Key>,
    /// Swarm state on the root disk, if the machine has no volume.
    pub(crate) root: Option<DiskSwarm>,
    /// Number of times that the root disk was erased.
    #[serde(default)]
    pub(crate) erasures: u32,
    /// Member that this machine removed last from its ensemble, and the generation with
    /// which it had joined.
    #[serde(default)]
    pub(crate) removed: Option<(Address, Generation)>,
}

/// Swarm state on a disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DiskSwarm {
    /// Number of the Swarm in this cloud.
    pub(crate) swarm: u64,
    pub(crate) node: Key,
    /// True if the node's certificate has expired.
    pub(crate) expired: bool,
    /// True if it has a manager's certificate, and no Raft state.
    #[serde(default)]
    pub(crate) raft_lost: bool,
    /// Version of the Swarm's CA that signed the certificate.
    pub(crate) ca: u32,
}

/// Content of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Disk {
    /// True if the disk has a file system.
    pub formatted: bool,
    /// Swarm state.
    pub(crate) swarm: Option<DiskSwarm>,
    /// Generation of the machine that discarded the state of a removed node.
    #[serde(default)]
    pub(crate) discarded_by: Option<Generation>,
    /// Data of an ensemble.
    #[serde(default)]
    #[serde(rename = "service")]
    pub ensemble: Option<EnsembleDisk>,
    /// True if a node has run on it.
    #[serde(default)]
    pub(crate) had_node: bool,
    /// Number of times that it was erased.
    #[serde(default)]
    pub(crate) erasures: u32,
    /// Disks whose content it has through snapshots, each with the time of that content.
    #[serde(default)]
    pub copies: Vec<(DiskId, Timestamp)>,
}

/// Identity of the content of a volume or root disk. An erased disk has another one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DiskId {
    /// A volume, after this number of erasures.
    Volume(VolumeId, u32),
    /// The root disk of a machine, after this number of erasures.
    Root(MachineId, u32),
}

/// Volume of the simulated cloud.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimVolume {
    /// Cloud ID.
    pub id: VolumeId,
    #[serde(rename = "marks")]
    pub ownership: OwnershipTags,
    pub state: SimVolumeState,
    /// Time of the last change of the state.
    #[serde(rename = "since_ms")]
    pub(crate) since: Timestamp,
    /// Previous state, for delayed listings.
    pub(crate) before: Option<SimVolumeState>,
    /// Number of changes of the state.
    pub(crate) turn: u32,
    /// Size, such as `20GiB`.
    #[serde(default)]
    pub(crate) size: Option<String>,
    /// Creation time.
    #[serde(rename = "made_ms")]
    pub(crate) created_at: Timestamp,
    /// Write-once tag: the volume has or had the state of a manager.
    pub formed: bool,
    /// True while the volume no longer belongs to a member.
    pub retired: bool,
    /// Content.
    pub disk: Disk,
}

/// Snapshot of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SimSnapshot {
    pub(crate) volume: VolumeId,
    /// Owner of the volume.
    #[serde(rename = "marks")]
    pub(crate) ownership: OwnershipTags,
    #[serde(rename = "at_ms")]
    pub(crate) at: Timestamp,
    pub(crate) disk: Disk,
}

/// State of a volume. Machines are identified by their [`Key`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SimVolumeState {
    /// Being created.
    Creating,
    /// Not attached.
    Available,
    /// Being attached to this machine.
    Attaching(u64),
    /// Attached to this machine.
    Attached(u64),
    /// Being detached from this machine.
    Detaching(u64),
}

impl SimVolumeState {
    pub(crate) const fn holder(self) -> Option<Key> {
        match self {
            Self::Creating | Self::Available => None,
            Self::Attaching(key) | Self::Attached(key) | Self::Detaching(key) => Some(key),
        }
    }
}

/// Declared resource, such as a network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SimResource {
    pub(crate) id: ResourceId,
    pub(crate) uid: ClusterUid,
    pub(crate) address: Address,
    pub(crate) instance: Arc<Instance>,
    pub(crate) content: ContentHash,
    /// Time from which it can be used.
    #[serde(rename = "ready_ms")]
    pub(crate) ready_at: Timestamp,
}

/// User of an IP address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum IpHolder {
    Machine(Key),
    UnmanagedResource(String),
}

/// Request of an idempotency token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TokenUse {
    pub(crate) request: ContentHash,
}

/// Expiry time of a token.
pub(crate) type TokenEnd = (Timestamp, Token);

impl SimVolume {
    /// Returns the identity of its content.
    #[must_use]
    pub fn disk_id(&self) -> DiskId {
        DiskId::Volume(self.id.clone(), self.disk.erasures)
    }
}

impl SimMachine {
    /// Returns the identity of the content of its root disk.
    #[must_use]
    pub fn disk_id(&self) -> DiskId {
        DiskId::Root(self.id.clone(), self.erasures)
    }

    /// Returns the ID of the current boot.
    #[must_use]
    pub fn boot_id(&self) -> BootId {
        BootId::new(format!("{}-boot-{}", self.id, self.boots))
    }

    /// Returns the number of the current boot, once it is complete.
    #[must_use]
    pub const fn completed_boot(&self) -> Option<u32> {
        if self.booted { Some(self.boots) } else { None }
    }

    /// True if the controller on the machine runs.
    #[must_use]
    pub const fn runs(&self) -> bool {
        matches!(self.state, MachineState::Running) && self.booted && !self.frozen
    }

    /// True if Docker may be started: the boot did not refuse it, and the disk exists.
    #[must_use]
    pub const fn may_run_engine(&self) -> bool {
        self.booted
            && self.broken.is_none()
            && !matches!(self.finding, Some(BootReport::Refused(_)))
    }

    /// True if the machine cannot reach the others of its network.
    #[must_use]
    pub const fn is_cut_off(&self) -> bool {
        self.island != self.home
    }

    /// True if Docker answers on the machine.
    #[must_use]
    pub const fn engine_runs(&self) -> bool {
        self.runs() && matches!(self.engine, Engine::Up)
    }
}
