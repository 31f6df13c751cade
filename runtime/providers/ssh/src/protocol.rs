//! Requests to `kitc host`. Each request and each answer is one line of JSON.

use std::net::IpAddr;

use kit_graph::Value;
use kit_model::{
    Address, BootDocument, CallError, ClusterUid, ContentHash, ErrorClass, Generation, HostProblem,
    HostWork, MachineId, MaintenanceReport, NodeId, Timestamp, Token, VolumeId,
};
use serde::{Deserialize, Serialize};

use super::host_list::{HostList, PublicKey};

/// Prefix of each line that the host sends. A login shell may print other lines.
pub(super) const PREFIX: &str = "kit: ";

/// First line of `kitc host`.
pub(super) const READY: &str = "ready";

/// First and only line of a host without Kit.
pub(super) const NOT_ENROLLED: &str = "not enrolled";

/// Request to a host. It has no `Debug`, because it may contain secrets.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Request {
    /// Returns a [`Report`].
    Report,
    /// Returns the [`HostList`], if the host has one.
    GetList,
    /// Returns a file of the controller, if it exists.
    ReadFile { name: String },
    /// Logs in to all hosts from this manager, and returns the errors by IP address.
    CheckLogins,
    /// Returns the reports of all hosts, if this manager has read them in the last seconds.
    RecentReports,
    /// Logs in to all hosts from this manager, and returns their reports.
    CollectReports,
    /// Runs the power command of another host on this manager.
    RunPower { ip: IpAddr },
    /// Changes the host, if it belongs to this cluster.
    Change(ClusterUid, Box<Change>),
}

/// Change of a host. Each may be repeated, and is harmless if it arrives late.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Change {
    /// Makes it a member of the cluster, or records its new login. Nothing starts or stops.
    Enroll(Enrollment),
    /// Stores the list if it is newer, and lets its managers log in.
    SetList(HostList),
    CreateVolume(VolumeTags),
    MarkFormed(VolumeId),
    /// Moves the Swarm state aside.
    RetireVolume(VolumeId),
    CreateMachine(Box<NewMachine>),
    Start(MachineId),
    Reboot(MachineId),
    Terminate(MachineId),
    /// Stops the controller, before Kit is removed from the other hosts.
    StopController,
    /// Removes Kit and moves the Swarm state aside, after the cluster has removed the member.
    Leave,
    /// Removes Kit, and its data in the Swarm. Docker keeps running, or starts if Kit has stopped
    /// it.
    Uninstall,
}

/// Member of a host, as an operator assigned it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Enrollment {
    pub(super) cluster: String,
    pub(super) uid: ClusterUid,
    pub(super) address: Address,
    pub(super) ip: IpAddr,
    pub(super) is_manager: bool,
    /// User and port of the operator's login, as the host saw them.
    pub(super) user: String,
    pub(super) port: u16,
    /// The host's node, until it is adopted. Kit leaves any other node on a new host alone.
    pub(super) adopts: Option<NodeId>,
}

/// Everything that a host stores about itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HostRecord {
    pub(super) enrollment: Enrollment,
    pub(super) volume: Option<VolumeTags>,
    /// The last machine.
    pub(super) machine: Option<MachineTags>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct VolumeTags {
    pub(super) generation: Generation,
    pub(super) token: Token,
    pub(super) formed: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MachineTags {
    pub(super) generation: Generation,
    pub(super) token: Token,
    pub(super) content: ContentHash,
    #[serde(rename = "created_wall_ms")]
    pub(super) created_at: Timestamp,
    /// Version of the host's list at that time.
    pub(super) list_version: u64,
    pub(super) is_terminated: bool,
}

/// Configuration of a machine.
#[derive(Serialize, Deserialize)]
pub(super) struct NewMachine {
    pub(super) boot: BootDocument,
    pub(super) token: Token,
    pub(super) content: ContentHash,
    pub(super) setup: Option<Value>,
    /// The `patch` script, if the boot document orders it.
    #[serde(default)]
    pub(super) patch: Option<Value>,
    /// The first revision and all secrets as JSON, for a manager that may write the first cluster
    /// state.
    pub(super) revision: Option<String>,
    pub(super) secrets: Option<String>,
}

/// State of a host, as it reports it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) record: HostRecord,
    /// Version of its list, or 0.
    pub(super) list_version: u64,
    /// True if Kit starts with the host.
    pub(super) is_started: bool,
    pub(super) problem: Option<HostProblem>,
    #[serde(default)]
    pub(super) work: Option<HostWork>,
    /// `None` from a version that cannot patch or reboot its host.
    #[serde(default)]
    pub(super) maintenance: Option<MaintenanceReport>,
    pub(super) host_keys: Vec<PublicKey>,
    pub(super) manager_key: Option<PublicKey>,
}

impl HostRecord {
    /// True if its volume has had the state of an initialized Swarm.
    pub(super) fn is_formed(&self) -> bool {
        self.volume.as_ref().is_some_and(|volume| volume.formed)
    }

    /// Returns the machine, unless it is terminated.
    pub(super) fn live_machine(&self) -> Option<&MachineTags> {
        self.machine
            .as_ref()
            .filter(|machine| !machine.is_terminated)
    }
}

impl VolumeTags {
    /// Returns the volume's ID on the host at `ip`: `10.0.0.11-disk-3fa2c1`. A late request does
    /// not match the next volume.
    pub(super) fn id(&self, ip: IpAddr) -> VolumeId {
        VolumeId::new(format!(
            "{ip}-disk-{:.6}",
            ContentHash::of(&[self.token.as_str().as_bytes()])
        ))
    }
}

impl MachineTags {
    /// Returns the machine's ID on the host at `ip`: `10.0.0.11-3fa2c1`.
    pub(super) fn id(&self, ip: IpAddr) -> MachineId {
        MachineId::new(format!(
            "{ip}-{:.6}",
            ContentHash::of(&[self.token.as_str().as_bytes()])
        ))
    }
}

/// Returns the error of a request that a host refuses, or that failed there.
pub(super) fn refusal(class: ErrorClass, message: impl ToString) -> CallError {
    CallError {
        class,
        code: "Host".to_owned(),
        message: message.to_string(),
    }
}
