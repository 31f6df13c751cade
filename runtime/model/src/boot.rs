//! Boot document of a machine, and its report.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::ticket::creation::{CreationKey, CreationSecret, Voucher};
use crate::{
    Address, ClusterUid, EnsembleMember, EnsembleScripts, Generation, JoinCredentials, Maintenance,
    NodeId, RevisionId, SwarmPin,
};

/// Boot document. It has no time and no leader address, so every controller renders the same bytes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BootDocument {
    pub uid: ClusterUid,
    /// Member or slot.
    pub address: Address,
    pub generation: Generation,
    pub revision: RevisionId,
    /// True for a manager.
    pub manager: bool,
    /// Fixed IP addresses of all managers, in the order of the file.
    pub manager_ips: Vec<IpAddr>,
    /// True for the only machine that may initialize the Swarm, if its disk has no Swarm state.
    pub seed: bool,
    /// True if its state is on a volume.
    pub has_volume: bool,
    /// True if the Swarm has no node of the member any more. The machine discards the Swarm state
    /// on its volume, keeps all other data, and joins as a new node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub new_node: bool,
    /// True if it waits for an operator's backup and starts the Swarm from that, unless its volume
    /// has a Raft log.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restores: bool,
    /// True if its group has a `health` script. The machine then asks the Swarm leader for it, at
    /// the end of each boot.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub health: bool,
    /// The first numbers of the version of Docker that it installs, such as `26.1`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub docker_version: Option<String>,
    /// Source of Docker's packages. Without one, the machine keeps the source of its Docker, or else
    /// uses its distribution.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub docker_source: Option<Box<crate::DockerSource>>,
    /// Directory where the volume of an ensemble is mounted. `None` for Docker's data
    /// directory. Kit leaves Docker alone on these machines.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<String>,
    /// Disk with its state, if the provider only attaches it. The provider adds this field, and it
    /// is not part of the hash.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk: Option<BootDisk>,
    /// Disk of its data volume. The provider adds this field, and it is not part of the hash.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_disk: Option<Box<DataDisk>>,
    /// True for a spot instance, which reports rebalance recommendations. The provider adds this
    /// field, and it is not part of the hash.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub spot: bool,
    /// Work of a host before it starts Docker, once for this generation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<Maintenance>,
    /// Join ticket and pinned managers. Missing for the first manager, and for machines of a quorum
    /// recovery. The sender adds this field, and it is not part of the hash.
    #[serde(rename = "entry", default, skip_serializing_if = "Option::is_none")]
    pub join: Option<Box<JoinCredentials>>,
    /// Set if an operator has created the machine before the Swarm. It is not part of the hash.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub creation: Option<CreationSecret>,
}

impl BootDocument {
    /// Returns the key with which the first manager checks vouchers.
    #[must_use]
    pub const fn creation_key(&self) -> Option<&CreationKey> {
        match &self.creation {
            Some(CreationSecret::Key(key)) => Some(key),
            _ => None,
        }
    }

    /// Returns the voucher of a machine that was created next to the first manager.
    #[must_use]
    pub const fn voucher(&self) -> Option<&Voucher> {
        match &self.creation {
            Some(CreationSecret::Voucher(voucher)) => Some(voucher),
            _ => None,
        }
    }
}

/// Identifies the disk of a machine, and tells if it may be formatted.
///
/// A provider that only attaches volumes adds this when it sends the request.
///
/// | field | content | EBS volume `vol-0123` at `/dev/sdf` |
/// | --- | --- | --- |
/// | `serial` | serial number in the kernel and in `/dev/disk/by-id` | `vol0123` |
/// | `device` | device name of the attachment, for machines without serial numbers | `/dev/sdf`; Xen shows `xvdf` |
/// | `bytes` | size of the volume | GiB × 2^30 |
/// | `is_new` | the volume has no tag of a formed cluster | no tag |
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BootDisk {
    /// Serial number, unique among the disks of the machine.
    pub serial: String,
    /// Device name of the attachment. It counts only if that disk has no serial number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub device: Option<String>,
    /// Size. A blank disk of another size does not belong to the member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// True if the volume was created for this member and never formed. Only then may it be
    /// formatted, if it is also blank.
    pub is_new: bool,
}

/// Disk of a member's data volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataDisk {
    pub disk: BootDisk,
    /// Directory where it is mounted.
    pub mount: String,
}

/// Boot report of a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BootReport {
    /// It has the complete state of its node, and returns as this node.
    #[serde(rename = "returnable")]
    CanRejoin,
    /// It cannot return as a former node.
    #[serde(rename = "newcomer")]
    NewNode(NewNodeReason),
    /// It did not start Docker, for this reason.
    Refused(String),
    /// Docker fails at every start, with its last log lines. Damaged Swarm state is one cause.
    DockerFails(String),
    /// State of its ensemble.
    #[serde(rename = "service")]
    Ensemble(EnsembleReport),
    /// The provider recommends replacing this spot instance, because it may reclaim it soon.
    Rebalance(Generation),
    /// Stage of the boot of the machine with this generation. Only [`BootStage::Packages`]
    /// changes a step; the others are shown.
    Stage(Generation, BootStage),
    /// Result of the group's `health` script on the machine with this generation: the failure, or
    /// `None` if it has passed.
    Health(Generation, Option<String>),
}

/// Stage of a boot that is slow or has failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BootStage {
    /// The `setup` script is running.
    Setup,
    /// The `setup` script succeeded.
    SetupDone,
    /// A package manager runs. `start_timeout` counts from its end, within the life of the ticket.
    Packages,
    /// No package manager runs any more, or not yet.
    PackagesDone,
    /// The boot continues despite this problem.
    Warning(String),
    /// The boot failed with this error, and is repeated.
    Failed(String),
}

/// Report of a machine about its ensemble.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnsembleReport {
    /// Generation of the machine.
    pub generation: Generation,
    /// Reason why the server is not healthy, or has not joined completely. `None` if it is
    /// healthy.
    pub failure: Option<String>,
    /// Member that this machine removed last from the ensemble, and the generation with which it had
    /// joined.
    pub removed: Option<(Address, Generation)>,
}

/// Orders of the Swarm leader for the machine of an ensemble, as the answer to its report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnsembleOrders {
    /// The members of the ensemble, and what this machine does with them.
    pub membership: Membership,
    /// Scripts of the committed revision.
    pub scripts: EnsembleScripts,
    /// IP addresses of the managers, for the next reports.
    pub managers: Vec<IpAddr>,
    /// Certificates of these managers. The machine accepts orders from no others.
    pub pin: SwarmPin,
    /// See [`crate::Monitoring::authorized_keys`].
    #[serde(default)]
    pub authorized_keys: Vec<String>,
}

/// Members of an ensemble, as one of its machines needs them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// IP address of this member.
    pub ip: IpAddr,
    /// IDs and IP addresses of all present members, and of this one.
    pub members: BTreeMap<String, IpAddr>,
    /// True if this member belongs to the ensemble. Otherwise it has to join.
    pub is_member: bool,
    /// Member that this machine must remove from the ensemble.
    pub remove: Option<(Address, EnsembleMember)>,
}

impl Membership {
    /// Age up to which a machine starts a join or a removal. Later, the leader may want the opposite.
    pub const VALID_FOR: Duration = Duration::from_secs(10);
    /// Timeout of the scripts that change the members.
    pub const SCRIPT_TIMEOUT: Duration = Duration::from_mins(1);
}

/// Swarm state of a manager, for the recovery of expired certificates.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagerState {
    /// Node ID in its certificate.
    pub node: NodeId,
    /// Expiry of the certificate, in seconds since 1970.
    pub expires_s: u64,
    /// Clock of the machine, in seconds since 1970.
    pub clock_s: u64,
    /// Last committed entry of the Raft log, or `None` if the log is lost. A Swarm that restarts
    /// from this log has no later entries.
    pub committed: Option<u64>,
    /// True if the machine belongs to a Swarm with a leader.
    pub has_leader: bool,
}

impl ManagerState {
    /// True if the certificate expired, by the clock of the machine.
    #[must_use]
    pub const fn is_expired(&self) -> bool {
        self.expires_s <= self.clock_s
    }
}

/// Reason why a machine cannot return as its former node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(rename_all = "kebab-case")]
pub enum NewNodeReason {
    /// The disk has no Swarm state.
    #[display("its disk holds no state of a Swarm")]
    NoState,
    #[display("its certificate expired while it was away")]
    CertificateExpired,
    /// The CA of the Swarm was rotated.
    #[display("the Swarm's CA was rotated while it was away")]
    CaRotated,
    /// The Swarm removed the node.
    #[display("the Swarm no longer knows its node")]
    NodeRemoved,
    /// The Swarm is locked, and the machine has no key.
    #[display("the Swarm is locked, and it has no key")]
    Locked,
    /// The Raft state is lost.
    #[display("its Raft state is lost")]
    RaftLost,
}
