//! The interface of a cloud. An implementation only translates API calls, and [`CloudProvider`]
//! makes a [`kit_model::Provider`] of it.
//!
//! The cloud needs either [`Tokens`], or unique names and strongly consistent listings. One of the
//! second kind may forget deleted machines at once, and may accept an IP address or a volume twice.

mod access;
mod addresses;
mod bootstrap;
mod error;
mod host_key;
mod lease;
mod listing;
mod load_balancers;
mod machines;
mod provider;
mod termination;
mod volumes;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::SystemTime;

use async_trait::async_trait;
use ipnet::Ipv4Net;
use kit_graph::{Instance, Properties, Script, SecretText, Secrets};
use kit_model::{
    Address, Authority, BootDocument, ClusterUid, Console, Difference, LoadBalancer, MachineId,
    MachineRequest, MachineState, OwnershipTags, Permissions, ProviderError, ResourceId,
    ResourceSpec, SecretStore, SnapshotId, Snapshots, Spec, StepLog, Timestamp, UnmanagedResource,
    VolumeId, VolumeState,
};
use kit_system::OperatorError;
use tokio::io::{AsyncRead, AsyncWrite};

pub use self::error::CloudError;
pub use self::lease::{as_operator, check_lease};
pub use self::provider::CloudProvider;
use crate::Shell;
use crate::labels::{LabelChanges, Labels};
use crate::user_data::{Program, UserData};

/// Result of a request to a cloud.
pub type CloudResult<T = ()> = Result<T, CloudError>;

/// The API of a cloud. Each method that changes something sends one such request, and does not
/// retry it. The caller checks the lease before, limits the time, and reads the result back. A
/// method that needs more requests calls [`check_lease`] before each further one.
#[async_trait]
pub trait Cloud: Send + Sync {
    /// Returns the labels of the object that claims a cluster's name, if it exists.
    async fn claim(&self, cluster: &str) -> CloudResult<Option<Labels>>;

    /// Creates that object. The cloud must keep its name unique, and must not replace it.
    async fn create_claim(&self, cluster: &str, labels: &Labels) -> CloudResult;

    /// Lists all machines, also stopped ones and those of other owners: they may use a member's IP
    /// address or volume. Only a cloud with [`Tokens`] may leave out those outside of `scope`.
    async fn machines(&self, scope: Scope<'_>) -> CloudResult<Vec<CloudMachine>>;

    /// Lists at least the volumes with the label [`crate::labels::UID`] of this cluster.
    async fn volumes(&self, uid: &ClusterUid) -> CloudResult<Vec<CloudVolume>>;

    /// Lists at least the declared resources of this cluster, such as its network.
    async fn resources(&self, uid: &ClusterUid) -> CloudResult<Vec<CloudResource>>;

    /// Creates a declared resource.
    async fn create_resource(&self, new: &NewObject, resource: &Instance) -> CloudResult;

    /// Creates a volume that is attached to no machine.
    async fn create_volume(&self, volume: &NewVolume<'_>) -> CloudResult;

    /// Sets or clears a flag of [`crate::labels`]. Listings show a set one as the value `true`.
    async fn set_flag(&self, volume: &CloudVolume, flag: &str, is_set: bool) -> CloudResult;

    /// Creates a machine that does not run, and blocks neither its IP address nor its volume.
    /// A cloud with [`Tokens`] needs neither this method nor the next one.
    async fn create_machine(&self, _launch: &Launch<'_>) -> CloudResult {
        Err(CloudError::unsupported("stopped machines"))
    }

    /// Gives a machine that has never run all that it still needs. May be repeated.
    async fn prepare_machine(&self, _machine: &CloudMachine, _launch: &Launch<'_>) -> CloudResult {
        Err(CloudError::unsupported("stopped machines"))
    }

    /// Starts, stops or reboots a machine. The request must name something that no later machine
    /// has.
    async fn power(&self, machine: &CloudMachine, power: Power) -> CloudResult;

    /// Deletes an object. It must refuse a machine that runs with [`CloudError::not_yet`], or with
    /// [`Tokens`], shut it down.
    async fn delete(&self, object: Object<'_>) -> CloudResult;

    /// Returns the maximum length of a label's value, if the cloud restricts values as Kubernetes
    /// does. At least 36.
    fn max_label_length(&self) -> Option<usize> {
        None
    }

    /// Returns how often it may be listed now, if it limits requests. Sends no request.
    fn listing_pace(&self) -> kit_model::ListingPace {
        kit_model::ListingPace::default()
    }

    /// Returns the serial number under which a machine sees its volume. None if the cloud mounts
    /// the volume: at [`kit_system::machine::PROVIDED_VOLUME`], or at [`Launch::mount_point`] if
    /// its images start no Docker before `kitc boot`.
    fn disk_serial(&self, _machine: &Instance, _volume: &CloudVolume) -> Option<String> {
        None
    }

    /// Attaches a free volume to a machine that has run, and from which a person has detached it.
    async fn attach_volume(&self, machine: &CloudMachine, volume: &CloudVolume) -> CloudResult {
        let why = format!(
            "{} {} does not have volume {}; attach it again, or delete the {0}, and Kit replaces it",
            machine.noun, machine.name, volume.id
        );
        Err(CloudError::fatal("NotAttached", why))
    }

    /// Changes the fields of a volume that its schema marks as changing in place.
    async fn change_volume(&self, _volume: &CloudVolume, _fields: &Properties) -> CloudResult {
        Err(CloudError::unsupported("changes of volumes"))
    }

    /// Changes the fields of a resource that its schema marks as changing in place, and last sets
    /// the labels of `new`. Only operators call it, so it may send several requests.
    async fn change_resource(
        &self,
        _existing: &CloudResource,
        _new: &NewObject,
        _resource: &Instance,
    ) -> CloudResult {
        let why = "it already exists, with another configuration";
        Err(CloudError::conflict("AlreadyExists", why))
    }

    /// Gives a machine the `fields` that its schema marks as `mutable`. `labels` has new values, and
    /// `None` for a label to remove. Only operators call it.
    async fn change_machine(
        &self,
        _machine: &CloudMachine,
        _fields: &Properties,
        _labels: &LabelChanges,
    ) -> CloudResult {
        Err(CloudError::unsupported("changes of machines"))
    }

    /// Returns what [`Self::change_resource`] and [`Self::change_machine`] would change for `spec`.
    /// `machines` are those that it does not replace. Changes nothing.
    async fn differences(
        &self,
        _uid: &ClusterUid,
        _spec: &Spec,
        _machines: &[(Address, CloudMachine)],
    ) -> CloudResult<Vec<Difference>> {
        Ok(Vec::new())
    }

    /// Adds machines to the targets of a load balancer, or removes them.
    async fn set_targets(
        &self,
        _load_balancer: &CloudResource,
        _machines: &[MachineId],
        _is_target: bool,
    ) -> CloudResult {
        Err(CloudError::unsupported("load balancers"))
    }

    /// Returns the user for the SSH logins of operators, if the cloud has no [`Self::exec`]. Each
    /// machine then gets a new host key in [`Launch::user_data`], and its public half in a label.
    /// So [`Self::create_machine`] must send both.
    fn ssh_user(&self) -> Option<&'static str> {
        None
    }

    /// Returns the maximum size of user data, if a revision may exceed it. The cluster then starts
    /// with only its managers.
    fn max_user_data_bytes(&self) -> Option<usize> {
        None
    }

    /// Returns the requests of a cloud with idempotency tokens.
    fn tokens(&self) -> Option<&dyn Tokens> {
        None
    }

    /// See [`kit_model::Provider::remedy`].
    fn remedy(&self, _code: &str) -> Option<String> {
        None
    }

    /// See [`kit_model::Provider::console`].
    fn console(&self) -> Option<&dyn Console> {
        None
    }

    /// See [`kit_model::Provider::permissions`].
    fn permissions(&self) -> Option<&dyn Permissions> {
        None
    }

    /// See [`kit_model::Provider::secret_store`].
    fn secret_store(&self) -> Option<&dyn SecretStore> {
        None
    }

    /// Creates the first manager's [`Self::permissions`], and fills the [`Self::secret_store`].
    async fn finish_claim(
        &self,
        _spec: &Spec,
        _secrets: Option<Secrets>,
    ) -> Result<(), ProviderError> {
        Ok(())
    }

    /// Returns the snapshots of volumes, if the cloud takes them.
    fn snapshots(&self) -> Option<&dyn CloudSnapshots> {
        None
    }

    /// Returns the way to run commands on machines, if the cloud has one besides SSH.
    fn exec(&self) -> Option<&dyn Exec> {
        None
    }

    /// True, the default, if a creation can fail for lack of capacity. An update then creates the
    /// stopped successor of a member while the former machine exists.
    fn can_lack_capacity(&self) -> bool {
        true
    }

    /// True if [`Self::prepare_machine`] writes all boot files and `kitc`. Otherwise the machine
    /// gets [`Launch::user_data`], and the rest from the managers or through [`Self::exec`].
    fn writes_boot_files(&self) -> bool {
        false
    }

    /// Checks that a machine with these fields can be created. Changes nothing.
    async fn check_machine(&self, _machine: &Instance) -> CloudResult {
        Ok(())
    }

    /// Checks that the machines of `spec` fit each other and the account. `new` are those to
    /// create. Returns the first that does not fit, and the reason. Changes nothing.
    async fn check_spec(
        &self,
        _spec: &Spec,
        _new: &[MachineRequest],
    ) -> CloudResult<Option<(Address, String)>> {
        Ok(None)
    }

    /// Checks that a resource of `spec` exists as described, or can be created. Changes nothing.
    async fn check_resource(&self, _resource: &ResourceSpec, _spec: &Spec) -> CloudResult {
        Ok(())
    }

    /// Checks that the cloud accepts new credentials of the managers, before they are committed.
    async fn check_credentials(&self, _secret: &SecretText) -> CloudResult {
        Ok(())
    }

    /// Returns warnings for the plan of `spec`. Changes nothing.
    async fn warnings(&self, _spec: &Spec, _is_new: bool) -> Vec<String> {
        Vec::new()
    }

    /// Returns the price of the machines, volumes and resources of `spec`, if the cloud has prices.
    async fn monthly_cost(&self, _spec: &Spec) -> CloudResult<Option<kit_model::MonthlyCost>> {
        Ok(None)
    }

    /// Does slow work on an operator's computer before a cluster is created, such as a download.
    async fn prepare(&self, _spec: &Spec, _step: StepLog<'_>) -> Result<(), OperatorError> {
        Ok(())
    }
}

/// The machines that a listing must have.
#[derive(Debug, Clone, Copy)]
pub enum Scope<'a> {
    All,
    Cluster(&'a ClusterUid),
    Machine(&'a MachineId),
}

/// A cloud like EC2. Each creation may be repeated with the token of its [`OwnershipTags`], and the
/// cloud itself gives an IP address or a volume to one machine at a time. In return, its listings may
/// lag, so [`CloudProvider`] reads no result back. Its snapshots outlive their volumes.
#[async_trait]
pub trait Tokens: Snapshots {
    /// Creates and starts a machine. The cloud adds the disks to the boot document in `user_data`.
    async fn run_machine(
        &self,
        uid: &ClusterUid,
        request: &MachineRequest,
        authority: Authority,
        user_data: UserData<'_>,
    ) -> CloudResult;

    /// Shuts a machine down and deletes it, with one request and no listing.
    async fn terminate(&self, machine: &MachineId) -> CloudResult;

    /// Detaches a volume, only if it is certain that the machine is terminated.
    async fn force_detach(&self, volume: &VolumeId, machine: &MachineId) -> CloudResult;

    /// Executes [`kit_model::Action::TakeSnapshot`].
    async fn renew_snapshots(
        &self,
        owner: &OwnershipTags,
        volume: &VolumeId,
        since: Timestamp,
        keep: usize,
    ) -> CloudResult;

    /// Returns what uses one of `ips` next to the cluster's `machines` and `resources`.
    async fn unmanaged(
        &self,
        uid: &ClusterUid,
        ips: &[IpAddr],
        machines: &[CloudMachine],
        resources: &[&CloudResource],
    ) -> CloudResult<Vec<UnmanagedResource>>;
}

/// Snapshots of volumes. [`CloudVolume::snapshots`] lists them.
#[async_trait]
pub trait CloudSnapshots: Send + Sync {
    /// Takes a snapshot of a volume in use.
    async fn take_snapshot(&self, volume: &CloudVolume) -> CloudResult;

    async fn delete_snapshot(&self, volume: &CloudVolume, snapshot: &SnapshotId) -> CloudResult;
}

/// Execution of commands through the cloud's API.
#[async_trait]
pub trait Exec: Send + Sync {
    /// Runs a command as root, until its output ends. The end of `input` closes its standard input.
    /// An exit code other than 0 is [`CloudError::CommandFailed`].
    async fn run(
        &self,
        machine: &CloudMachine,
        command: &[&str],
        input: &mut (dyn AsyncRead + Send + Unpin),
        output: &mut (dyn AsyncWrite + Send + Unpin),
    ) -> CloudResult;

    /// Returns the time that a command may need to start, if that is long.
    fn start_time(&self) -> std::time::Duration {
        std::time::Duration::ZERO
    }

    /// Returns the commands with which a person reaches the machine.
    fn shell(&self, machine: &CloudMachine) -> Shell;
}

/// A listed machine.
#[derive(Debug, Clone)]
pub struct CloudMachine {
    /// An ID that no other machine ever has, not even one with the same name.
    pub id: MachineId,
    /// Its name in the cloud.
    pub name: String,
    /// Its kind for messages, such as `container`.
    pub noun: &'static str,
    /// Its labels. Those of other programs are ignored.
    pub labels: Labels,
    /// Its state. One that has never run is stopped.
    pub state: MachineState,
    /// False until its first start. A cloud that does not record starts may set it when
    /// [`Cloud::prepare_machine`] is complete.
    pub has_run: bool,
    /// The IP addresses that no other machine can use while this one is in its state.
    pub ips: Vec<IpAddr>,
    /// The [`CloudResource::id`] of its networks, if separate networks may have the same addresses.
    pub networks: Vec<String>,
    /// The address at which operators reach it.
    pub public_ip: Option<IpAddr>,
    /// Its type, such as `cx23`.
    pub type_name: Option<String>,
    /// The volumes that it uses when it runs.
    pub volumes: Vec<VolumeId>,
    /// Time of its creation.
    pub created: Option<SystemTime>,
    /// Its end without a request, if the cloud reports one.
    pub end: Option<MachineEnd>,
}

/// End of a machine that the cloud has decided.
#[derive(Debug, Clone)]
pub enum MachineEnd {
    /// It follows within minutes, as for an interrupted spot instance.
    Announced,
    /// It has happened, for this reason.
    Terminated(ProviderError),
}

/// A listed volume.
#[derive(Debug, Clone)]
pub struct CloudVolume {
    /// Its ID or name.
    pub id: VolumeId,
    /// Its labels and flags.
    pub labels: Labels,
    /// Its size, if the cloud knows one.
    pub bytes: Option<u64>,
    /// The place where it exists, if machines elsewhere cannot use it.
    pub zone: Option<String>,
    /// Time of its creation. Snapshots need it.
    pub created: Option<SystemTime>,
    /// Its complete snapshots with their times, in any order. With [`Tokens`], only the last time counts.
    pub snapshots: Vec<(SnapshotId, SystemTime)>,
    /// Its state, if the cloud has one. Otherwise [`CloudMachine::volumes`] tells it.
    pub state: Option<VolumeState>,
}

/// A listed resource.
#[derive(Debug, Clone)]
pub struct CloudResource {
    /// The name by which other requests refer to it.
    pub name: ResourceId,
    /// The value of its runtime field `id`.
    pub id: String,
    pub labels: Labels,
    /// For a network: the addresses for machines.
    pub subnet: Option<Ipv4Net>,
    /// For a load balancer: its address and its targets.
    pub load_balancer: Option<LoadBalancer>,
    /// False until a repetition of [`Cloud::create_resource`] has finished it. Only with [`Tokens`].
    pub is_ready: bool,
}

/// Identity of an object that is being created.
#[derive(Debug, Clone)]
pub struct NewObject {
    /// A name that only this request has: at most 63 lower-case letters, digits and hyphens.
    pub name: String,
    pub ownership: OwnershipTags,
    /// Its labels. The request that creates it must set them.
    pub labels: Labels,
}

/// Request for a volume.
#[derive(Debug, Clone)]
pub struct NewVolume<'a> {
    /// Its identity.
    pub object: NewObject,
    /// Its fields in the file.
    pub fields: &'a Properties,
    /// The machine of its member.
    pub machine: &'a Instance,
    /// The fixed IP address of its member.
    pub ip: Option<IpAddr>,
    /// The snapshot with its first content. Flags of that snapshot's volume must not be copied.
    pub snapshot: Option<&'a SnapshotId>,
}

/// Request for a machine.
#[derive(Clone)]
pub struct Launch<'a> {
    /// Its identity.
    pub object: NewObject,
    /// Its fields in the file.
    pub fields: &'a Properties,
    /// The resource in its field `network`.
    pub network: &'a CloudResource,
    /// All declared resources of the cluster, for the references in its other fields.
    pub resources: &'a [(OwnershipTags, CloudResource)],
    /// Its private IP address, which is in that network.
    pub ip: IpAddr,
    /// The volume of its member.
    pub volume: Option<&'a CloudVolume>,
    /// Its boot document.
    pub boot: BootDocument,
    /// Its `setup`, with the values of runtime fields. Secrets are only named.
    pub setup: Option<&'a Script>,
    /// For the first manager: the revision.
    pub revision: Option<Arc<[u8]>>,
    /// For the first manager: all secrets of the cluster. They never go into user data.
    pub secrets: Option<Secrets>,
    /// URLs at which the managers serve `kitc`.
    program_urls: Vec<String>,
    /// The program in its field `kitc`.
    program: Option<&'a Program>,
    /// Shell code that installs its private host key.
    host_key: Option<SecretText>,
}

/// Change of a machine's power.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Power {
    /// Starts a stopped machine.
    Start,
    /// Asks its operating system to shut down, and does not wait for that.
    ShutDown,
    /// Turns a machine off at once, if it has not shut down before its deletion.
    Off,
    /// Restarts a machine that may not answer.
    Reboot,
}

/// An object to delete.
#[derive(Debug, Clone, Copy)]
pub enum Object<'a> {
    /// The claim of this cluster name, with the cluster's ID.
    Claim(&'a str, &'a ClusterUid),
    /// A declared resource.
    Resource(&'a CloudResource),
    /// A volume with its data. Only operators delete one.
    Volume(&'a CloudVolume),
    /// A machine. Its member's volume stays.
    Machine(&'a CloudMachine),
}
