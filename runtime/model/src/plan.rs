//! Result of a planning run: requests, and the conditions that other changes wait for.

use std::net::IpAddr;
use std::time::Duration;

use derive_more::Display;
use itertools::Itertools as _;
use serde::{Deserialize, Serialize};

use crate::{
    Action, Address, BootInstant, ClusterState, HostWork, KeepReason, Kitc, MachineId, NodeId,
    ServiceHarm, ServiceShortage, VolumeId, Word, millis, serde_millis,
};

/// Plan of the next requests.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// New cluster state, if it changes. The reconciler adds epoch, holder and lease.
    pub cluster_state: Option<Box<ClusterState>>,
    /// Requests to send under the lease, in order.
    pub steps: Vec<Step>,
    /// Conditions in order of address.
    pub blocked: Vec<BlockedCondition>,
    /// The leader, if it stops its Docker Engine so that another manager leads and replaces it.
    pub transfer_leadership: Option<Address>,
    /// Orders for the readiness ports and the probes of nodes.
    pub traffic: crate::TrafficPlan,
    /// Time until the first timer ends that the plan depends on. Until then, the same
    /// observation leads to the same decisions.
    pub next_timer: Option<Duration>,
    /// True if a decision depends on the Swarm's tasks, so that the next observation must read
    /// them.
    pub reads_tasks: bool,
}

/// Request with its reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// Member, slot or resource.
    pub address: Address,
    /// Request.
    pub action: Action,
    /// Reason, such as "machine i-1 is stopped".
    pub why: String,
}

/// Condition of a member, slot or resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockedCondition {
    /// Member, slot or resource. `None` for the whole cluster.
    pub address: Option<Address>,
    /// Condition.
    pub reason: Condition,
}

/// Condition that a change waits for. `kitc explain` describes each code.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(rename_all = "kebab-case")]
pub enum Condition {
    #[display("the cluster is paused: {why}")]
    Paused { why: String },
    #[display("the cluster is being destroyed")]
    Destroying,
    #[display(
        "the cluster state has format {format}, which this kitc is too old for: upgrade kitc on this machine"
    )]
    TooOld { format: u64 },
    #[display("the cluster state is missing from the Swarm")]
    StoreLost,
    #[display("the first manager has not created the cluster yet")]
    NotFormed,

    #[serde(rename = "previous-permit")]
    #[display("taking over from the previous controller")]
    PreviousLease {
        #[serde(rename = "until_boot_ms")]
        until: BootInstant,
    },
    #[display("the provider returned an incomplete list of machines and volumes")]
    PartialListing,
    #[display("cannot list machines and volumes: {why}")]
    ListingFailed { why: String },
    #[display("cannot list the Swarm's nodes: {why}")]
    SwarmUnreadable { why: String },
    #[display("cannot read the committed revision: {why}")]
    RevisionUnreadable { why: String },
    #[display("machine or volume not found; it is replaced if a second check confirms that")]
    ConfirmingAbsence {
        #[serde(rename = "seen_boot_ms")]
        seen_at: BootInstant,
        #[serde(rename = "until_boot_ms")]
        until: BootInstant,
    },
    #[display("the provider does not report the state of machine {machine}")]
    StateUnknown { machine: MachineId },
    #[display("machine is starting")]
    MachinePending { machine: MachineId },
    #[display("machine is stopping")]
    MachineStopping { machine: MachineId },
    #[display("the former machine is terminating")]
    ShuttingDown { machine: MachineId },
    #[display("volume is being created")]
    VolumeCreating,
    #[display("volume {volume} is being attached to or detached from machine {machine}")]
    VolumeBusy {
        volume: VolumeId,
        machine: MachineId,
    },
    #[serde(rename = "volume-elsewhere")]
    #[display("volume {volume} is attached to machine {machine}, which is not {}", match is_unmanaged {
        true => "part of this cluster",
        false => "this member's",
    })]
    VolumeInUse {
        volume: VolumeId,
        machine: MachineId,
        /// True if the listing proves that the machine does not belong to the cluster.
        is_unmanaged: bool,
    },
    #[serde(rename = "volume-gone")]
    #[display("volume was deleted")]
    VolumeDeleted {
        /// True if Kit takes snapshots of the member's volume.
        has_snapshots: bool,
    },
    #[display("IP address is in use by machine {machine}")]
    IpHeldByMachine { machine: MachineId },
    #[serde(rename = "ip-held-by-stranger")]
    #[display("IP address is in use by {what}, which is not part of this cluster")]
    IpHeldByUnmanaged { what: String },
    #[display("{} machines are running: {}", machines.len(), machines.iter().format(", "))]
    TwoMachines { machines: Vec<MachineId> },
    #[display("{}: {why}", match keeps_disk {
        true => "node cannot rejoin the Swarm with its old state",
        false => "machine does not use its volume",
    })]
    NewNode {
        node: Option<NodeId>,
        why: String,
        keeps_disk: bool,
    },
    #[display("machine is running; its node is not ready yet")]
    Joining { machine: MachineId },
    #[display("node is down; Kit reboots the machine in {}", short_duration(*grace_left))]
    NodeDown {
        #[serde(rename = "grace_left_ms", with = "serde_millis")]
        grace_left: Duration,
    },
    #[display("a new Swarm leader was elected; nodes are checked in {}", short_duration(*left))]
    AfterElection {
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    #[display(
        "machine was rebooted; it is replaced if it is not healthy in {}",
        short_duration(*left)
    )]
    Rebooting {
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    #[display("ready, stabilizing, {} left", short_duration(*left))]
    Stabilizing {
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    #[display(
        "the provider did not confirm \"{what}\"; checking the result for {}",
        short_duration(*left)
    )]
    OutcomeUnknown {
        what: String,
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    #[display("the Swarm would lose its quorum: {healthy} managers left, {needed} needed")]
    WouldLoseQuorum { healthy: u32, needed: u32 },
    #[display("its ensemble would have no quorum: {healthy} members left, {needed} needed")]
    #[serde(rename = "service-quorum")]
    EnsembleQuorum { healthy: u32, needed: u32 },
    #[serde(rename = "phantom")]
    #[display(
        "two voting nodes have the same IP address; demoting {} first",
        nodes.iter().format(", ")
    )]
    StaleVoter { nodes: Vec<NodeId> },
    #[display("one at a time: waiting for {address}")]
    AnotherDisrupted { address: Address },
    #[display("the group has no node to spare (unavailable: {unavailable}, allowed: {allowed})")]
    Budget { unavailable: u32, allowed: u32 },
    #[display("draining: {tasks} {} left, {} at most", if *tasks == 1 { "task" } else { "tasks" }, short_duration(*left))]
    Draining {
        tasks: u32,
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    #[display(
        "{unhealthy} of {total} nodes are down at once: automatic replacement is on hold until fewer are"
    )]
    MassFailure { unhealthy: u32, total: u32 },
    #[serde(rename = "frozen")]
    #[display("{}", match failures {
        0 => format!("replacement is on hold: {last}"),
        _ => format!("replacement failed {failures} times and is on hold; last error: {last}"),
    })]
    PausedAfterFailures { failures: u32, last: String },
    #[serde(rename = "roll-stopped")]
    #[display("update stopped because {because} failed{}", match why.as_str() {
        "" => String::new(),
        why => format!(": {why}; correct the file and apply it, or try the same again"),
    })]
    UpdateStopped { because: Address, why: String },
    #[display("the last request shows no effect yet; retry in {}", short_duration(*left))]
    NoEffectYet {
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    #[display("{why}; retry in {}", short_duration(*left))]
    Backoff {
        why: String,
        /// The provider's code, if it has refused the request.
        code: Option<String>,
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    #[display("the only manager must be replaced, which stops the Swarm for some minutes")]
    NeedsOutage,
    #[serde(rename = "operator-ends")]
    #[display("machine {machine} of the only manager must be replaced")]
    OperatorTerminates { machine: MachineId },
    #[display("another version of kitc started this operation; this one only checks its result")]
    CannotReproduce,
    #[serde(rename = "journal-full")]
    #[display("queued: too many operations are running")]
    TooManyOperations,

    #[display("this controller sees no Swarm leader: {why}")]
    NoQuorum { why: String },
    #[serde(rename = "rescue-not-yet")]
    #[display("{why}; automatic recovery starts in {}", short_duration(*left))]
    RecoveryPending {
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
        why: String,
    },
    #[serde(rename = "rescue-in-vain")]
    #[display(
        "{made} replacement machines failed while the Swarm has no leader, and no more are created; last error: {last}"
    )]
    RecoveryFailed { made: u32, last: String },
    #[display("waiting for {address}")]
    DependsOn { address: Address },
    #[serde(rename = "hand-over")]
    #[display("the Swarm leader is next: another manager takes over first")]
    TransferringLeadership,
    #[display("the Swarm does not report the state of its node yet")]
    NodeUnknown { node: NodeId },
    #[display("node {node} is being demoted")]
    Demoting { node: NodeId },
    #[serde(rename = "filling")]
    #[display("{healthy} of {of} nodes are ready; creating the others")]
    CreatingNodes {
        #[serde(rename = "whole")]
        healthy: u32,
        of: u32,
    },
    #[display("the provider does not report the state of volume {volume}")]
    VolumeUnknown { volume: VolumeId },
    #[serde(rename = "takes-turns")]
    #[display("one manager at a time: next after {after}")]
    NextAfter { after: Address },
    #[serde(rename = "surplus-first")]
    #[display("waiting until {surplus} is removed")]
    WaitingForRemoval { surplus: Address },
    #[display("the cluster state is damaged: {why}")]
    StoreCorrupt { why: String },
    #[display("{}", match grace_left {
        Some(left) => format!("ensemble member is not healthy: {why}; Kit reboots the machine in {}", short_duration(*left)),
        None => format!("ensemble member is not healthy yet: {why}"),
    })]
    #[serde(rename = "service-down")]
    EnsembleMemberDown {
        why: String,
        /// `None` while a new member starts.
        #[serde(rename = "grace_left_ms", with = "serde_millis::option")]
        grace_left: Option<Duration>,
    },
    /// The service on a new machine has not become healthy in the time that a machine may need to
    /// join.
    #[display("ensemble member on this new machine does not become healthy: {why}")]
    #[serde(rename = "service-not-started")]
    EnsembleMemberNotStarted { why: String },
    #[display("{}", match by {
        Some(by) => format!("leaving the ensemble: {by} removes it"),
        None => "leaves the ensemble once all members that stay are healthy and not paused".to_owned(),
    })]
    #[serde(rename = "leaving-service")]
    LeavingEnsemble {
        /// Member that removes it, once all members that stay are healthy.
        by: Option<Address>,
    },
    #[serde(alias = "hook-failed")]
    #[display("autoscaling is on hold: {why}")]
    AutoscalingOnHold { why: String },
    /// Tasks of a service wait, and no group grows for them.
    #[display("autoscaling adds no machine for {}: {why}", match tasks {
        1 => "its waiting task".to_owned(),
        _ => format!("{tasks} waiting tasks"),
    })]
    NoRoom { tasks: u32, why: String },
    /// Autoscaling does not remove a node.
    #[display("{why}")]
    NodeKept { why: KeepReason },
    #[display("the other nodes have no room for its tasks")]
    NodeNeeded,
    /// An update goes on as soon as these tasks have room. It is overdue after the group's
    /// `service_timeout`.
    #[display("its update waits until the nodes have room for {} of service {service}", match tasks {
        1 => "a task".to_owned(),
        _ => format!("{tasks} tasks"),
    })]
    WaitingForRoom {
        service: String,
        tasks: u32,
        is_overdue: bool,
    },
    /// A demoted node has erased its Raft state, and may still have a manager's certificate.
    #[display("its node was demoted, and gets {} to renew its certificate", short_duration(*left))]
    RenewingCertificate {
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    #[display(
        "load balancer {load_balancer} drains its connections, at most {} left",
        short_duration(*left)
    )]
    LeavingLoadBalancer {
        load_balancer: Address,
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    #[display(
        "not healthy in load balancer {load_balancer} yet; the update waits at most {}",
        short_duration(*left)
    )]
    JoiningLoadBalancer {
        load_balancer: Address,
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    /// A host does not answer, and Kit waits before it runs the power command, or after a restart.
    #[display("{}", match (is_restarted, short_duration(*left)) {
        (false, _) if left.is_zero() => format!("host does not answer ({why}); its power command is next"),
        (false, left) => format!("host does not answer ({why}); its power command runs in {left}"),
        (true, left) => format!("host was restarted and does not answer yet ({why}); waiting at most {left}"),
    })]
    HostRestarts {
        why: String,
        is_restarted: bool,
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    /// An operator has found a host at another address, and has not committed that yet.
    #[display("its host now has the address {ip}, and joins once a file with that `ip` is applied")]
    HostReaddressed { ip: std::net::IpAddr },
    /// A host does not answer, and Kit cannot bring it back.
    #[display("host does not answer ({why}); {because}")]
    HostUnreachable {
        why: String,
        /// The reason why Kit does not restart it.
        because: String,
    },
    /// A host refuses the login, or lacks Kit. Neither a restart nor another host is needed.
    #[display("the host runs, but Kit has no access to it ({why})")]
    HostRefuses { why: String },
    #[display("boot failed, and is repeated: {why}")]
    BootFailed { why: String },
    /// The Swarm has no leader, and no controller has a step or a timer that changes that.
    #[display("{why}; without a Swarm leader, the cluster cannot recover by itself")]
    NeedsRecovery { why: String },
    /// The node of a worker is a manager.
    #[display(
        "its node was promoted by hand and counts for the quorum, but the file has it as a worker"
    )]
    PromotedByHand { node: NodeId },
    /// A node of the Swarm belongs to no member or slot.
    #[display(
        "node {node}{} belongs to no member of the file; Kit removes it only if it goes down and ran on a machine of the cluster",
        ip.map(|ip| format!(" at {ip}")).unwrap_or_default()
    )]
    UnmanagedNode { node: NodeId, ip: Option<IpAddr> },
    /// The machine of a member does not have the member's IP address.
    #[display("its machine has the IP address {actual}, but the file gives it {wanted}")]
    WrongIp { actual: IpAddr, wanted: IpAddr },
    /// A new machine runs its `setup` script. The attempt fails if its node has not joined in
    /// `left`.
    #[display(
        "the setup script is running; {} of the group's `start_timeout` left",
        short_duration(*left)
    )]
    SetupRunning {
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    #[display("a package manager is running on the new machine")]
    InstallingPackages,
    #[display("{work}")]
    HostBusy { work: HostWork },
    #[serde(rename = "not-missed-yet")]
    #[display("waiting until the Swarm reports node {node} as down")]
    NodeStillReady { node: NodeId },
    /// The cluster state has no space for the next changes of workers.
    #[display(
        "the cluster state would have {bytes} bytes, and the limit is {limit}: changes of workers are on hold"
    )]
    StateFull { bytes: usize, limit: usize },
    /// A machine that the revision removes still runs, because a new one of the revision is not
    /// ready.
    #[display("keeps running until {successor} is Ready")]
    WaitingForSuccessor { successor: Address },
    /// The tasks of services are not known. `None` until the next observation has read them.
    #[display("{}", match why {
        None => "reading the tasks of services".to_owned(),
        Some(why) => format!("waiting until the tasks of services are known: {why}"),
    })]
    TasksUnknown { why: Option<String> },
    /// The drain of a node would take more tasks of a service than its disruption budget.
    #[display("waiting for its turn: {shortage}, and may lose {budget} at a time")]
    ServiceBudget {
        shortage: ServiceShortage,
        budget: u32,
    },
    /// A service has not recovered from a drain or an update yet. In `left`, the update stops.
    #[display("{shortage}; the update stops if it does not recover in {}", short_duration(*left))]
    WaitingForTasks {
        shortage: ServiceShortage,
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    #[display(
        "updates and removals stopped at {} with this problem: {}",
        _0.address,
        _0.shortage
    )]
    ServiceHarmed(ServiceHarm),
    /// A service with [`crate::ORDER_LABEL`] still runs on a paused node. In `left`, the update
    /// stops.
    #[display(
        "service {service} starts on another node first; the update stops if it does not run there in {}",
        short_duration(*left)
    )]
    MovingTasks {
        service: String,
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    /// A node stays paused until a service has its own settings again.
    #[display("stays paused until service {service} has its own settings again")]
    RestoringService { service: String },
    /// The group's `health` script has not passed on a new machine yet, or a published port does not
    /// answer there. In `left`, the update stops.
    #[display("{why}; the update stops if that lasts {} longer", short_duration(*left))]
    HealthCheck {
        why: String,
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    /// A quota has no room for the successors of a wave, with this error.
    #[display("no room for additional machines ({why}), so Kit removes the old ones first")]
    NoSurge { why: String },
    /// The provider refuses the successor of a healthy machine, with this error.
    #[display(
        "the new machine cannot be created ({why}); the old one stays, and Kit tries again every few minutes"
    )]
    NoSuccessor { why: String },
    /// An operation stays open until none of its requests can arrive late.
    #[display(
        "an earlier request without an answer may still arrive for {}",
        short_duration(*left)
    )]
    #[serde(alias = "wave-cancelled")]
    LateRequest {
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    #[display("its drain may end service {service} permanently: {why}")]
    ServiceWouldEnd { service: String, why: String },
    /// A voluntary change would delete the data of these services and containers, or leave it behind.
    #[display("its change is on hold, because {} would lose data", owners.iter().format(", "))]
    DataAtRisk { owners: Vec<String> },
    /// A failed machine is not deleted, because of the data of these services and containers.
    #[display(
        "its node is down, and Kit keeps machine {machine}, whose disk has data of {}",
        owners.iter().format(", ")
    )]
    DataKept {
        machine: MachineId,
        owners: Vec<String>,
    },
    /// A member is held, because it no longer has the disk with the data of these services.
    #[display(
        "its disk with the data of {} was lost or replaced, so its node takes no task",
        owners.iter().format(", ")
    )]
    DataLost { owners: Vec<String> },
    /// The data of these services follows its label.
    #[display("the data of {} moves to {to}: {step}{}", owners.iter().format(", "), match failure {
        Some(why) => format!("; the last attempt was undone: {why}"),
        None => String::new(),
    })]
    MovingData {
        owners: Vec<String>,
        to: Address,
        step: crate::MoveStep,
        failure: Option<String>,
    },
    #[display("waiting until the data of {from} has moved")]
    WaitingForMove { from: Address },
    #[display("the data of {} cannot move: {why}", owners.iter().format(", "))]
    MoveBlocked {
        owners: Vec<String>,
        why: crate::MoveObstacle,
    },
    /// A node keeps its tasks until this service has a [`crate::Pin`].
    #[display("{}", match is_updating {
        true => format!("waiting for the rollout of service {service}, which has data here"),
        false => format!("pinning service {service} to the nodes with its data"),
    })]
    PinningService { service: String, is_updating: bool },
    /// The tasks of a service stay until the nodes that would get them have answered, for `left` at most.
    #[display("checking that other nodes can pull {image} for service {service}, {} at most", short_duration(*left))]
    PullingImage {
        service: String,
        image: String,
        left: Duration,
    },
    /// A service is about to get a [`crate::Pin`] for its image.
    #[display("pinning service {service} to the nodes with its image: {why}")]
    PinningToImage { service: String, why: String },
    /// The tasks of a service can neither start on another node, nor wait for this one.
    #[display("its change is on hold for service {service}: {why}")]
    ImageUnavailable { service: String, why: String },
    #[display(
        "the Swarm leader waits for the rollout of service {service}, which cannot start a \
         task; see `{}`",
        Kitc::ServiceTasks(service.into()))]
    RolloutStuck { service: String },
    /// An update does not start before the group's maintenance window opens, in `left`.
    #[display(
        "its update waits for the maintenance window, which opens in {}",
        short_duration(*left)
    )]
    OutsideWindow {
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    /// A host does not answer during its maintenance. In `left`, it counts as failed.
    #[display("the host reboots as planned; Kit waits at most {}", short_duration(*left))]
    PlannedReboot {
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    #[display("paused: {why}; Kit neither repairs nor updates it")]
    MemberPaused { why: String },
    #[display("its readiness port {port} closes first, so that load balancers stop using it")]
    Withdrawing { port: u16 },
    #[display("its readiness port {port} is not open yet")]
    Announcing { port: u16 },
    #[display("waiting for another node that can take the floating IP {ip}")]
    NoStandby { ip: IpAddr },
    #[display("checking that the published ports answer on it")]
    ProbingPorts,
    /// The published ports do not answer on a node that Kit has drained, and Kit cannot return to an
    /// earlier configuration.
    #[display("{why}; Kit keeps the node drained until it serves")]
    NotServing { why: String },
    #[display("waiting for the rollout of service {service}")]
    RolloutRunning { service: String },
    #[display("waiting for service {service}, which is stopped for a copy of its data")]
    ServiceStopped { service: String },
    /// The leader keeps its leadership while a task starts or a service updates.
    #[display("the Swarm leader waits until service {service} has {}, because an election would harm it", match is_updating {
        true => "finished its rollout",
        false => "started its tasks",
    })]
    ElectionUnsafe { service: String, is_updating: bool },
    #[display("watching the new tasks of service {service} for a moment")]
    WatchingTasks { service: String },
}

/// Meaning of a [`Condition`] for an operator.
#[derive(Clone, Copy)]
enum Kind {
    NeedsAction,
    Routine,
    Autoscaling,
    Postponed,
    /// Kit handles it by itself, but a change without faults does not have it.
    Other,
}

impl Condition {
    /// True if an operator must decide or fix something.
    #[must_use]
    pub const fn needs_action(&self) -> bool {
        matches!(self.code_and_kind().1, Kind::NeedsAction)
    }

    /// True for a wait that creations, updates and removals have without any fault.
    #[must_use]
    pub const fn is_routine(&self) -> bool {
        matches!(self.code_and_kind().1, Kind::Routine)
    }

    /// True if it only explains the count of a group. The cluster is up to date nevertheless.
    #[must_use]
    pub const fn is_about_autoscaling(&self) -> bool {
        matches!(self.code_and_kind().1, Kind::Autoscaling)
    }

    /// True if the file or an operator has put off the change, perhaps for days.
    #[must_use]
    pub const fn is_postponed(&self) -> bool {
        matches!(self.code_and_kind().1, Kind::Postponed)
    }

    /// Returns the command that resolves it for `address`, if there is one. `FILE` is the cluster's
    /// file.
    #[must_use]
    pub fn command(&self, address: Option<&Address>) -> Option<Kitc> {
        let member = || address.map(Word::from).unwrap_or_default();
        Some(match self {
            Self::Paused { .. }
            | Self::PausedAfterFailures { failures: 0, .. }
            | Self::MoveBlocked {
                why: crate::MoveObstacle::Failed(_),
                ..
            }
            | Self::StateFull { .. } => Kitc::Resume,
            Self::VolumeDeleted {
                has_snapshots: true,
            } => Kitc::FromSnapshot(member()),
            Self::VolumeDeleted { .. }
            | Self::NewNode {
                keeps_disk: false, ..
            } => Kitc::NewVolume(member()),
            Self::NewNode { .. } => Kitc::Rejoin(member()),
            Self::PausedAfterFailures { .. } | Self::MemberPaused { .. } => {
                address.map_or(Kitc::Resume, |it| Kitc::ResumeMember(it.into()))
            }
            Self::UpdateStopped { because, .. } => Kitc::ResumeMember(because.into()),
            Self::ServiceHarmed(harm) => Kitc::ResumeMember((&harm.address).into()),
            Self::ServiceWouldEnd { .. }
            | Self::WaitingForRoom {
                is_overdue: true, ..
            } => Kitc::AllowOutage,
            Self::RecoveryFailed { .. } | Self::NeedsRecovery { .. } => Kitc::Recover,
            Self::HostRefuses { .. } => Kitc::Apply,
            Self::PromotedByHand { node } => Kitc::docker(["node", "demote", node.as_str()]),
            Self::MassFailure { .. } | Self::WrongIp { .. } => Kitc::Replace(member()),
            Self::NeedsOutage | Self::OperatorTerminates { .. } => Kitc::ApplyWithOutage,

            // The consent deletes data, so it is never a line to paste.
            Self::DataAtRisk { .. }
            | Self::DataKept { .. }
            | Self::DataLost { .. }
            | Self::MoveBlocked { .. }
            | Self::StoreLost
            | Self::NotServing { .. } => Kitc::Explain(self.code().into()),
            _ => return None,
        })
    }

    /// Stable code, such as `KIT7001`.
    #[must_use]
    pub const fn code(&self) -> &'static str {
        self.code_and_kind().0
    }

    const fn code_and_kind(&self) -> (&'static str, Kind) {
        use Kind::{Autoscaling, NeedsAction, Other, Postponed, Routine};
        match self {
            Self::Paused { .. } => ("KIT7001", Other),
            Self::Destroying => ("KIT7002", Other),
            Self::TooOld { .. } => ("KIT7003", NeedsAction),
            Self::StoreLost => ("KIT7004", NeedsAction),
            Self::NotFormed => ("KIT7005", Routine),
            Self::PreviousLease { .. } => ("KIT7007", Routine),
            Self::PartialListing => ("KIT7008", Other),
            Self::ListingFailed { .. } => ("KIT7009", Other),
            Self::SwarmUnreadable { .. } => ("KIT7010", Other),
            Self::RevisionUnreadable { .. } => ("KIT7011", NeedsAction),
            Self::ConfirmingAbsence { .. } => ("KIT7012", Other),
            Self::StateUnknown { .. } | Self::VolumeUnknown { .. } => ("KIT7013", Other),
            Self::MachinePending { .. } => ("KIT7014", Routine),
            Self::MachineStopping { .. } => ("KIT7015", Other),
            Self::ShuttingDown { .. } => ("KIT7016", Routine),
            Self::VolumeBusy { .. } | Self::VolumeCreating => ("KIT7018", Routine),
            Self::VolumeInUse {
                is_unmanaged: true, ..
            } => ("KIT7019", NeedsAction),
            Self::VolumeInUse { .. } => ("KIT7019", Other),
            Self::VolumeDeleted { .. } => ("KIT7020", NeedsAction),
            Self::IpHeldByMachine { .. } => ("KIT7021", Routine),
            Self::IpHeldByUnmanaged { .. } => ("KIT7022", NeedsAction),
            Self::TwoMachines { .. } => ("KIT7023", Other),
            Self::NewNode { .. } => ("KIT7024", NeedsAction),
            Self::Joining { .. } => ("KIT7025", Routine),
            Self::NodeDown { .. } => ("KIT7026", Other),
            Self::AfterElection { .. } => ("KIT7027", Routine),
            Self::Rebooting { .. } => ("KIT7028", Other),
            Self::Stabilizing { .. } => ("KIT7029", Routine),
            Self::OutcomeUnknown { .. } | Self::LateRequest { .. } => ("KIT7030", Other),
            Self::WouldLoseQuorum { .. } | Self::EnsembleQuorum { .. } => ("KIT7031", Routine),
            Self::StaleVoter { .. } => ("KIT7032", Other),
            Self::AnotherDisrupted { .. } | Self::NextAfter { .. } => ("KIT7033", Routine),
            Self::Budget { .. } => ("KIT7034", Routine),
            Self::Draining { .. } => ("KIT7035", Routine),
            Self::MassFailure { .. } => ("KIT7036", NeedsAction),
            Self::PausedAfterFailures { .. } => ("KIT7037", NeedsAction),
            Self::UpdateStopped { .. } => ("KIT7038", NeedsAction),
            Self::Backoff { .. } => ("KIT7039", Other),
            Self::NoEffectYet { .. } => ("KIT7039", Routine),
            Self::NeedsOutage => ("KIT7040", NeedsAction),
            Self::OperatorTerminates { .. } => ("KIT7040", Other),
            Self::CannotReproduce => ("KIT7041", Other),
            Self::TooManyOperations => ("KIT7042", Routine),
            Self::NoQuorum { .. } => ("KIT7044", Routine),
            Self::RecoveryPending { .. } => ("KIT7045", Other),
            Self::DependsOn { .. } | Self::WaitingForRemoval { .. } => ("KIT7046", Routine),
            Self::TransferringLeadership => ("KIT7047", Routine),
            Self::NodeUnknown { .. } => ("KIT7048", Routine),
            Self::Demoting { .. } | Self::RenewingCertificate { .. } => ("KIT7049", Routine),
            Self::CreatingNodes { .. } => ("KIT7050", Routine),
            Self::StoreCorrupt { .. } => ("KIT7054", NeedsAction),
            Self::RecoveryFailed { .. } => ("KIT7056", NeedsAction),
            Self::NodeStillReady { .. } => ("KIT7057", Routine),
            Self::HostRestarts { .. } => ("KIT7063", Other),
            Self::HostUnreachable { .. } | Self::HostRefuses { .. } => ("KIT7064", NeedsAction),
            Self::HostReaddressed { .. } => ("KIT7141", Other),
            Self::BootFailed { .. } => ("KIT7065", Other),
            Self::StateFull { .. } => ("KIT7066", NeedsAction),
            Self::WaitingForSuccessor { .. } => ("KIT7067", Routine),
            Self::NeedsRecovery { .. } => ("KIT7071", NeedsAction),
            Self::PromotedByHand { .. } => ("KIT7072", NeedsAction),
            Self::UnmanagedNode { .. } => ("KIT7073", Other),
            Self::WrongIp { .. } => ("KIT7074", NeedsAction),
            Self::SetupRunning { .. } | Self::InstallingPackages => ("KIT7081", Routine),
            Self::HostBusy { .. } | Self::PlannedReboot { .. } => ("KIT7082", Routine),
            Self::OutsideWindow { .. } => ("KIT7083", Postponed),
            Self::MemberPaused { .. } => ("KIT7084", Postponed),
            Self::TasksUnknown { .. } | Self::RolloutStuck { .. } => ("KIT7091", Other),
            Self::ServiceBudget { .. }
            | Self::WaitingForTasks { .. }
            | Self::MovingTasks { .. }
            | Self::PinningService { .. }
            | Self::PullingImage { .. }
            | Self::PinningToImage { .. }
            | Self::RolloutRunning { .. }
            | Self::ServiceStopped { .. }
            | Self::ElectionUnsafe { .. }
            | Self::WatchingTasks { .. }
            | Self::RestoringService { .. } => ("KIT7091", Routine),
            Self::HealthCheck { .. } | Self::ProbingPorts | Self::Announcing { .. } => {
                ("KIT7094", Routine)
            }
            Self::NotServing { .. } => ("KIT7102", NeedsAction),
            Self::NoSurge { .. } | Self::NoSuccessor { .. } => ("KIT7095", Other),
            Self::ServiceHarmed(_) => ("KIT7092", NeedsAction),
            Self::ImageUnavailable { .. } | Self::ServiceWouldEnd { .. } => {
                ("KIT7093", NeedsAction)
            }
            Self::DataAtRisk { .. } | Self::DataKept { .. } => ("KIT7096", NeedsAction),
            Self::DataLost { .. } => ("KIT7110", NeedsAction),
            Self::MovingData { .. } | Self::WaitingForMove { .. } => ("KIT7120", Routine),
            Self::MoveBlocked { .. } => ("KIT7121", NeedsAction),
            Self::EnsembleMemberDown {
                grace_left: None, ..
            } => ("KIT7058", Routine),
            Self::EnsembleMemberDown { .. } => ("KIT7058", Other),
            Self::LeavingEnsemble { .. } => ("KIT7059", Routine),
            Self::EnsembleMemberNotStarted { .. } => ("KIT7060", NeedsAction),
            Self::AutoscalingOnHold { .. }
            | Self::NoRoom { .. }
            | Self::NodeKept { .. }
            | Self::NodeNeeded => ("KIT7062", Autoscaling),
            Self::WaitingForRoom {
                is_overdue: true, ..
            } => ("KIT7115", NeedsAction),
            Self::WaitingForRoom { .. } => ("KIT7115", Routine),
            Self::LeavingLoadBalancer { .. }
            | Self::JoiningLoadBalancer { .. }
            | Self::NoStandby { .. }
            | Self::Withdrawing { .. } => ("KIT7061", Routine),
        }
    }
}

/// Formats an age like [`short_duration`], but rounded down.
///
/// ```
/// use std::time::Duration;
///
/// assert_eq!(kit_model::short_age(Duration::from_mins(121)), "2h");
/// assert_eq!(kit_model::short_duration(Duration::from_mins(121)), "3h");
/// ```
#[must_use]
pub fn short_age(age: Duration) -> String {
    let unit = match age.as_secs() {
        0..120 => 1,
        120..7200 => 60,
        _ => 3600,
    };
    short_duration(Duration::from_secs(age.as_secs() / unit * unit))
}

/// Formats a duration as `12s`, `4m` or `3h`, rounded up.
#[must_use]
pub fn short_duration(duration: Duration) -> String {
    match millis(duration).div_ceil(1000) {
        seconds @ 0..120 => format!("{seconds}s"),
        seconds @ 120..7200 => format!("{}m", seconds.div_ceil(60)),
        seconds => format!("{}h", seconds.div_ceil(3600)),
    }
}
