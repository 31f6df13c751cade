//! Machines, volumes and other resources of a provider.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use kit_graph::Properties;
use serde::{Deserialize, Serialize};

use crate::MachineRequest;
use crate::identity::{
    Address, ClusterUid, ContentHash, Generation, MachineId, ResourceId, SnapshotId, Token,
    VolumeId,
};
use crate::spec::Spec;
use crate::time::{Now, Timestamp};

/// Claim of a cluster name. The provider accepts only one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterClaim {
    /// UID of the cluster. It never changes.
    pub uid: ClusterUid,
}

/// One listing of all resources of a cluster, and of unmanaged resources at its IP addresses.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Inventory {
    /// Machines in order of ID. Terminated ones are included while the provider lists them.
    pub machines: Vec<Machine>,
    /// Machines that were created and never started. They hold no IP address and no volume, and
    /// only a repetition of their request starts them.
    pub unfinished: Vec<UnfinishedMachine>,
    /// Volumes in order of ID.
    pub volumes: Vec<Volume>,
    /// Volumes that no longer belong to a member, in order of ID. Kit keeps them until an operator
    /// deletes them by name.
    pub retired: Vec<Volume>,
    /// Other resources in order of address.
    pub resources: Vec<LiveResource>,
    /// Unmanaged resources at IP addresses of the cluster.
    pub unmanaged: Vec<UnmanagedResource>,
    /// True if the listing is complete. Anything missing in an incomplete one is unknown, never
    /// absent.
    pub complete: bool,
    /// IDs of resources with incomplete tags. As long as there is one, the listing is not complete.
    pub unclear: Vec<String>,
    /// True if listings are strongly consistent: they show everything that was acknowledged before.
    pub strong: bool,
    /// True if a creation takes several requests, each with its own lease check. A late one then
    /// starts no machine other than an `unfinished` one, however late it is.
    pub creates_in_steps: bool,
    /// True if each machine reports its own state, as hosts do. A stolen one can then lie about it.
    pub self_reported: bool,
    /// Machines that the provider will end within minutes, such as interrupted spot instances.
    pub ending: BTreeSet<MachineId>,
    /// Time of the last snapshot of each volume, or else of its creation, in milliseconds since 1970.
    /// So a volume that was lost and starts empty has no snapshot for a while, and the last one is
    /// that of the former volume.
    pub snapshots: BTreeMap<VolumeId, Timestamp>,
    /// Load balancers that are ready, by address.
    pub load_balancers: BTreeMap<Address, LoadBalancer>,
    /// Problems of hosts that Kit did not create, by machine.
    pub problems: BTreeMap<MachineId, HostProblem>,
    /// Work on hosts that Kit must not interrupt, by machine.
    pub busy: BTreeMap<MachineId, HostWork>,
    /// Maintenance of the hosts that answer, unless their `kitc` is too old to report it.
    pub maintenance: BTreeMap<MachineId, crate::MaintenanceReport>,
    /// Details by provider ID, for `kitc status`. No decision depends on them.
    pub details: BTreeMap<String, Details>,
    /// Start time of the listing.
    pub at: Now,
}

/// Problem of a host that Kit did not create, and cannot replace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HostProblem {
    /// It does not answer. Its machine and volume are listed in an unknown state, and only the
    /// cluster and the member in their tags are true.
    Unreachable {
        /// Error of the connection.
        why: String,
        /// True if it has a power command that may help, so that [`crate::Action::RebootMachine`]
        /// works.
        has_power: bool,
        /// True if it runs, and refuses the login or lacks Kit, as after a new installation.
        #[serde(default)]
        is_running: bool,
    },
    /// Its last boot failed, with this error.
    BootFailed(String),
    /// Docker does not answer.
    DockerDown,
}

/// Work on a host that Kit does not interrupt. A host is not replaced, so a half-installed package
/// would stay.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(rename_all = "kebab-case")]
#[display("{_variant} is running on the host; Kit waits until it ends")]
pub enum HostWork {
    /// Its `setup` script runs.
    #[display("the setup script")]
    Setup,
    /// A package manager holds the lock of its database.
    #[display("a package manager")]
    PackageManager,
    /// Its `patch` script runs.
    #[display("the patch script")]
    Patch,
    /// It shuts down for a planned reboot.
    #[display("a planned reboot")]
    Reboot,
}

/// Details of a machine or volume, as far as the provider reports them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Details {
    /// Instance type of a machine.
    pub type_name: Option<String>,
    /// Size of a volume, such as `20GiB`.
    pub size: Option<String>,
    /// Creation time.
    pub created_at: Option<Timestamp>,
    /// Public address of a running machine.
    pub public_ip: Option<IpAddr>,
    /// Why the provider terminated a machine without a request.
    pub termination_reason: Option<crate::ProviderError>,
    /// The login to a machine, if the provider has no console output that shows it.
    pub login: Option<MachineLogin>,
    /// The SSH port with which a machine was created. `None` leaves it to the configuration of ssh.
    pub ssh_port: Option<u16>,
}

/// User and SSH host key of a machine, as recorded when it was created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MachineLogin {
    pub user: String,
    /// Type and Base64 data of the public key.
    pub host_key: String,
}

/// Write-once tags of a machine or volume, set when it is created.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Hash)]
pub struct OwnershipTags {
    pub uid: ClusterUid,
    /// Member or slot.
    pub address: Address,
    pub generation: Generation,
    /// Hash of its configuration.
    pub content: ContentHash,
    /// Token of the creation.
    pub token: Token,
}

impl OwnershipTags {
    /// Returns the tags of a new machine.
    pub fn of_machine(uid: &ClusterUid, request: &MachineRequest) -> Self {
        Self {
            uid: uid.clone(),
            address: request.address.clone(),
            generation: request.generation,
            content: request.content.clone(),
            token: request.token.clone(),
        }
    }

    /// Returns the tags of a new volume, and the hash of its request. Existing volumes have both
    /// hashes, so their inputs must not change.
    pub fn of_volume(
        uid: &ClusterUid,
        address: &Address,
        generation: Generation,
        properties: &Properties,
        token: &Token,
    ) -> (Self, ContentHash) {
        let fields = serde_json::to_vec(properties).unwrap_or_default();
        let ownership = Self {
            uid: uid.clone(),
            address: address.clone(),
            generation,
            content: ContentHash::of(&[&fields]),
            token: token.clone(),
        };
        let request = [address.as_bytes(), &generation.0.to_be_bytes(), &fields];
        (ownership, ContentHash::of(&request))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Machine {
    /// Provider's ID.
    pub id: MachineId,
    pub ownership: OwnershipTags,
    pub state: MachineState,
    /// Private IP address, which it keeps until it is terminated.
    pub ip: Option<IpAddr>,
}

/// Machine that is reserved, or whose creation was interrupted, refused halfway, or arrived late.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnfinishedMachine {
    /// Provider's ID.
    pub id: MachineId,
    /// Member or slot that it was created for.
    pub address: Address,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MachineState {
    /// It is being created or started.
    Pending,
    /// It runs. Its software may not.
    Running,
    /// It is stopping, and keeps IP address and volume.
    Stopping,
    /// It is stopped, keeps IP address and volume, and can be started.
    Stopped,
    /// It is terminating, and keeps IP address and volume.
    ShuttingDown,
    /// It no longer exists. Its volume may still be attached.
    Terminated,
    /// The provider does not report the state. Never treated as terminated.
    Unknown,
}

impl Machine {
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.state == MachineState::Running
    }
}

impl MachineState {
    /// True if the machine no longer exists.
    #[must_use]
    pub const fn is_terminal(self) -> bool {
        matches!(self, Self::Terminated)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Volume {
    /// Provider's ID.
    pub id: VolumeId,
    pub ownership: OwnershipTags,
    pub state: VolumeState,
    /// True if it has the write-once tag of a formed Swarm.
    pub formed: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum VolumeState {
    /// It is being created.
    Creating,
    /// It is attached to no machine.
    Available,
    /// It belongs to a machine.
    Held(Attachment),
    /// The provider does not report the state.
    Unknown,
}

/// Attachment of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Attachment {
    pub machine: MachineId,
    /// True if the machine can use it; false while it is being attached or detached.
    pub attached: bool,
}

/// Snapshot of a member's volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshot {
    /// Provider's ID.
    pub id: SnapshotId,
    /// The volume, which may no longer exist.
    pub volume: VolumeId,
    /// Time of the data in it.
    pub at: Timestamp,
    /// True if a volume can be created from it.
    pub complete: bool,
}

/// Existing resource, such as a network or a role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LiveResource {
    /// Provider's ID.
    pub id: ResourceId,
    /// Address in the graph.
    pub address: Address,
    /// Hash of its configuration.
    pub content: ContentHash,
    /// True if it can be used.
    pub ready: bool,
}

/// Load balancer with its targets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LoadBalancer {
    /// Provider's ID of the declared resource.
    pub id: ResourceId,
    /// Host name for clients. Empty if `error` is set.
    pub dns_name: String,
    /// Registered machines.
    pub targets: BTreeMap<MachineId, TargetState>,
    /// Reason why the targets are unknown. It does not make the listing incomplete, so repairs
    /// continue.
    pub error: Option<String>,
}

/// State of a machine in a load balancer. Of several ports, the first state in this order counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TargetState {
    /// It is registered for some ports, but not for all.
    Partial,
    /// It is deregistered, and its open connections are ending.
    Draining,
    /// Its first health checks have not finished.
    Initial,
    /// It fails its health checks.
    Unhealthy,
    /// It gets connections.
    Healthy,
}

/// Unmanaged resource at an IP address of the cluster. It is reported and never changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnmanagedResource {
    pub ip: IpAddr,
    /// Name with the provider.
    pub what: String,
}

impl Inventory {
    /// Returns the script or the planned reboot that the boot of a host waits for.
    #[must_use]
    pub fn boot_work(&self, machine: &MachineId) -> Option<HostWork> {
        let work = self.busy.get(machine).copied();
        work.filter(|work| *work != HostWork::PackageManager)
    }

    /// Returns the machines that are not terminated.
    pub fn live_machines(&self) -> impl Iterator<Item = &Machine> {
        self.machines
            .iter()
            .filter(|machine| !machine.state.is_terminal())
    }

    /// Returns the machines of a member or slot that are not terminated.
    pub fn live_machines_of(&self, address: &Address) -> impl Iterator<Item = &Machine> {
        self.machines_of(address)
            .filter(|machine| !machine.state.is_terminal())
    }

    /// Returns a running machine of a member or slot.
    #[must_use]
    pub fn running_machine_of(&self, address: &Address) -> Option<&Machine> {
        self.machines_of(address)
            .find(|machine| machine.is_running())
    }

    /// True if the tag of its volume shows that `member` has joined the Swarm as a manager.
    #[must_use]
    pub fn has_joined(&self, member: &Address) -> bool {
        self.volume_of(member).is_some_and(|volume| volume.formed)
    }

    /// Returns the managers of `spec` that have joined the Swarm, which are its voters.
    #[must_use]
    pub fn joined_managers<'a>(&self, spec: &'a Spec) -> Vec<&'a Address> {
        let managers = spec.managers().iter();
        managers.filter(|member| self.has_joined(member)).collect()
    }

    /// Returns the listed resource with this address.
    #[must_use]
    pub fn resource(&self, address: &Address) -> Option<&LiveResource> {
        self.resources.iter().find(|live| live.address == *address)
    }

    /// Returns the machines of `address`, including terminated ones.
    pub fn machines_of(&self, address: &Address) -> impl Iterator<Item = &Machine> {
        self.machines
            .iter()
            .filter(move |machine| machine.ownership.address == *address)
    }

    /// True if the machine is a host that does not answer.
    #[must_use]
    pub fn is_unreachable(&self, machine: &MachineId) -> bool {
        matches!(
            self.problems.get(machine),
            Some(HostProblem::Unreachable { .. })
        )
    }

    /// Returns the problem of the host of `address`, if it has one.
    #[must_use]
    pub fn problem_of(&self, address: &Address) -> Option<&HostProblem> {
        // Saves a search in clusters with thousands of machines.
        self.problems.first_key_value()?;
        self.machines_of(address)
            .find_map(|machine| self.problems.get(&machine.id))
    }

    /// True if `address` has a host that does not answer.
    #[must_use]
    pub fn has_unreachable_host(&self, address: &Address) -> bool {
        matches!(
            self.problem_of(address),
            Some(HostProblem::Unreachable { .. })
        )
    }

    /// Returns why the provider terminated a machine without a request, as `CODE: message`.
    #[must_use]
    pub fn termination_reason(&self, machine: &Machine) -> Option<&crate::ProviderError> {
        self.details
            .get(machine.id.as_str())?
            .termination_reason
            .as_ref()
    }

    /// Returns all volumes, including those without a member.
    pub fn all_volumes(&self) -> impl Iterator<Item = &Volume> {
        self.volumes.iter().chain(&self.retired)
    }

    /// Returns the volume of `address`.
    #[must_use]
    pub fn volume_of(&self, address: &Address) -> Option<&Volume> {
        self.volumes
            .iter()
            .find(|volume| volume.ownership.address == *address)
    }
}

impl LoadBalancer {
    /// True if a machine is a target for all ports.
    #[must_use]
    pub fn is_registered(&self, machine: &MachineId) -> bool {
        !matches!(
            self.targets.get(machine),
            None | Some(TargetState::Partial | TargetState::Draining)
        )
    }

    /// Returns the number of targets that get connections.
    #[must_use]
    pub fn healthy(&self) -> usize {
        self.targets
            .values()
            .filter(|state| **state == TargetState::Healthy)
            .count()
    }
}

impl Volume {
    /// Returns the attachment.
    #[must_use]
    pub const fn holder(&self) -> Option<&Attachment> {
        match &self.state {
            VolumeState::Held(attachment) => Some(attachment),
            VolumeState::Creating | VolumeState::Available | VolumeState::Unknown => None,
        }
    }
}
