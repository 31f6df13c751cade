//! Result of a planning run: requests, and the conditions that other changes wait for.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::action::Action;
use crate::cluster_state::ClusterState;
use crate::identity::{Address, MachineId, NodeId, VolumeId};
use crate::inventory::HostWork;
use crate::service_guard::{ServiceHarm, ServiceShortage};
use crate::time::{BootInstant, millis, serde_millis};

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
    /// Voters before, during and after the plan.
    pub risk: Risk,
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

/// Effect of a plan on the quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Risk {
    /// Number of voters, stale ones included.
    pub voters: u32,
    /// Majority: half of them, rounded down, plus one.
    pub majority: u32,
    /// Healthy managers now.
    pub healthy_before: u32,
    /// Minimum of healthy managers during the plan.
    pub healthy_during: u32,
    /// Healthy managers after all operations.
    pub healthy_after: u32,
}

/// Condition that a change waits for. `kitc explain` describes each code.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Condition {
    Paused {
        why: String,
    },
    Destroying,
    TooOld {
        format: u64,
    },
    StoreLost,
    NotFormed,
    NotLeader,
    #[serde(rename = "previous-permit")]
    PreviousLease {
        #[serde(rename = "until_boot_ms")]
        until: BootInstant,
    },
    PartialListing,
    ListingFailed {
        why: String,
    },
    SwarmUnreadable {
        why: String,
    },
    RevisionUnreadable {
        why: String,
    },
    ConfirmingAbsence {
        #[serde(rename = "seen_boot_ms")]
        seen_at: BootInstant,
        #[serde(rename = "until_boot_ms")]
        until: BootInstant,
    },
    StateUnknown {
        machine: MachineId,
    },
    MachinePending {
        machine: MachineId,
    },
    MachineStopping {
        machine: MachineId,
    },
    ShuttingDown {
        machine: MachineId,
    },
    VolumeCreating,
    VolumeBusy {
        volume: VolumeId,
        machine: MachineId,
    },
    #[serde(rename = "volume-elsewhere")]
    VolumeInUse {
        volume: VolumeId,
        machine: MachineId,
        /// True if the listing proves that the machine does not belong to the cluster.
        #[serde(default)]
        is_unmanaged: bool,
    },
    #[serde(rename = "volume-gone")]
    VolumeDeleted {
        /// True if Kit takes snapshots of the member's volume.
        has_snapshots: bool,
    },
    IpHeldByMachine {
        machine: MachineId,
    },
    #[serde(rename = "ip-held-by-stranger")]
    IpHeldByUnmanaged {
        what: String,
    },
    TwoMachines {
        machines: Vec<MachineId>,
    },
    NewNode {
        node: Option<NodeId>,
        why: String,
        keeps_disk: bool,
    },
    Joining {
        machine: MachineId,
    },
    NodeDown {
        #[serde(rename = "grace_left_ms", with = "serde_millis")]
        grace_left: Duration,
    },
    AfterElection {
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    Rebooting {
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    Stabilizing {
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    OutcomeUnknown {
        what: String,
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    WouldLoseQuorum {
        healthy: u32,
        needed: u32,
    },
    #[serde(rename = "phantom")]
    StaleVoter {
        nodes: Vec<NodeId>,
    },
    AnotherDisrupted {
        address: Address,
    },
    Budget {
        unavailable: u32,
        allowed: u32,
    },
    Draining {
        tasks: u32,
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    MassFailure {
        unhealthy: u32,
        total: u32,
    },
    #[serde(rename = "frozen")]
    PausedAfterFailures {
        failures: u32,
        last: String,
    },
    #[serde(rename = "roll-stopped")]
    UpdateStopped {
        because: Address,
        #[serde(default)]
        why: String,
    },
    Backoff {
        why: String,
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    NeedsOutage,
    #[serde(rename = "operator-ends")]
    OperatorTerminates {
        machine: MachineId,
    },
    CannotReproduce,
    #[serde(rename = "journal-full")]
    TooManyOperations,
    PairingChanged {
        what: String,
    },
    NoQuorum {
        why: String,
    },
    #[serde(rename = "rescue-not-yet")]
    RecoveryPending {
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
        why: String,
    },
    #[serde(rename = "rescue-in-vain")]
    RecoveryFailed {
        made: u32,
        last: String,
    },
    DependsOn {
        address: Address,
    },
    #[serde(rename = "hand-over")]
    TransferringLeadership,
    NodeUnknown {
        node: NodeId,
    },
    Demoting {
        node: NodeId,
    },
    #[serde(rename = "filling")]
    CreatingNodes {
        #[serde(rename = "whole")]
        healthy: u32,
        of: u32,
    },
    VolumeUnknown {
        volume: VolumeId,
    },
    #[serde(rename = "takes-turns")]
    NextAfter {
        after: Address,
    },
    #[serde(rename = "surplus-first")]
    WaitingForRemoval {
        surplus: Address,
    },
    StoreCorrupt {
        why: String,
    },
    ServiceDown {
        why: String,
        /// `None` while a new member starts.
        #[serde(rename = "grace_left_ms", default, with = "serde_millis::option")]
        grace_left: Option<Duration>,
    },
    /// The service of a new member has not become healthy in the time that a machine may need to
    /// join.
    ServiceNotStarted {
        why: String,
    },
    LeavingService {
        /// Member that removes it, once all members that stay are healthy.
        by: Option<Address>,
    },
    HookFailed {
        why: String,
    },
    LeavingLoadBalancer {
        load_balancer: Address,
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    JoiningLoadBalancer {
        load_balancer: Address,
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    /// A host does not answer, and Kit waits before it runs the power command, or after a restart.
    HostRestarts {
        why: String,
        is_restarted: bool,
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    /// A host does not answer, and Kit cannot bring it back.
    HostUnreachable {
        why: String,
        /// The reason why Kit does not restart it.
        because: String,
    },
    BootFailed {
        why: String,
    },
    /// The Swarm has no leader, and no controller has a step or a timer that changes that.
    NeedsRecovery {
        why: String,
    },
    /// The node of a worker is a manager.
    PromotedByHand {
        node: NodeId,
    },
    /// A node of the Swarm belongs to no member or slot.
    UnmanagedNode {
        node: NodeId,
        ip: Option<IpAddr>,
    },
    /// The machine of a member does not have the member's IP address.
    WrongIp {
        actual: IpAddr,
        wanted: IpAddr,
    },
    /// A new machine runs its `setup` script. The attempt fails if its node has not joined in
    /// `left`.
    SetupRunning {
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    HostBusy {
        work: HostWork,
    },
    #[serde(rename = "not-missed-yet")]
    NodeStillReady {
        node: NodeId,
    },
    /// The cluster state has no space for the next changes of workers.
    StateFull {
        bytes: usize,
        limit: usize,
    },
    /// A machine that the revision removes still runs, because a new one of the revision is not
    /// ready.
    WaitingForSuccessor {
        successor: Address,
    },
    /// The tasks of services are not known. `None` until the next observation has read them.
    TasksUnknown {
        why: Option<String>,
    },
    /// The drain of a node would take more tasks of a service than its disruption budget.
    ServiceBudget {
        shortage: ServiceShortage,
        budget: u32,
    },
    /// A service has not recovered from a drain or an update yet. In `left`, the update stops.
    WaitingForTasks {
        shortage: ServiceShortage,
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    ServiceHarmed(ServiceHarm),
    /// A service with [`crate::ORDER_LABEL`] still runs on a paused node. In `left`, the update
    /// stops.
    MovingTasks {
        service: String,
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    /// A node stays paused until a service has its own settings again.
    RestoringService {
        service: String,
    },
    /// The group's `health` script has not passed on a new machine yet. In `left`, the update
    /// stops.
    HealthCheck {
        why: String,
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    /// The provider refuses the successors of a wave, with this error.
    NoSurge {
        why: String,
    },
    /// A wave is cancelled, and waits until none of its requests can arrive late.
    WaveCancelled {
        #[serde(rename = "left_ms", with = "serde_millis")]
        left: Duration,
    },
    ServiceWouldEnd {
        service: String,
        why: String,
    },
}

impl Condition {
    /// True if an operator must decide or fix something.
    #[must_use]
    pub const fn needs_action(&self) -> bool {
        matches!(
            self,
            Self::StoreLost
                | Self::StoreCorrupt { .. }
                | Self::TooOld { .. }
                | Self::PausedAfterFailures { .. }
                | Self::RecoveryFailed { .. }
                | Self::NeedsRecovery { .. }
                | Self::PromotedByHand { .. }
                | Self::WrongIp { .. }
                | Self::VolumeDeleted { .. }
                | Self::NewNode { .. }
                | Self::MassFailure { .. }
                | Self::UpdateStopped { .. }
                | Self::IpHeldByUnmanaged { .. }
                | Self::VolumeInUse {
                    is_unmanaged: true,
                    ..
                }
                | Self::RevisionUnreadable { .. }
                | Self::NeedsOutage
                | Self::HostUnreachable { .. }
                | Self::PairingChanged { .. }
                | Self::ServiceNotStarted { .. }
                | Self::StateFull { .. }
                | Self::ServiceHarmed(_)
                | Self::ServiceWouldEnd { .. }
        )
    }

    /// Returns the command that resolves it for `address`, if there is one. `FILE` is the cluster's
    /// file.
    #[must_use]
    pub fn command(&self, address: Option<&Address>) -> Option<String> {
        let address = address
            .map(|address| format!(" {address}"))
            .unwrap_or_default();
        Some(match self {
            Self::Paused { .. }
            | Self::PausedAfterFailures { failures: 0, .. }
            | Self::StateFull { .. } => "kitc resume".to_owned(),
            Self::VolumeDeleted {
                has_snapshots: true,
            } => format!("kitc restore{address}"),
            Self::VolumeDeleted { .. }
            | Self::NewNode {
                keeps_disk: false, ..
            } => {
                format!("kitc resume --replace-volume{address}")
            }
            Self::NewNode { .. } => format!("kitc resume --rejoin{address}"),
            Self::PausedAfterFailures { .. } => format!("kitc resume{address}"),
            Self::UpdateStopped { because, .. } => format!("kitc resume {because}"),
            Self::ServiceHarmed(harm) => format!("kitc resume {}", harm.address),
            Self::ServiceWouldEnd { .. } => format!("kitc resume --allow-outage{address}"),
            Self::RecoveryFailed { .. } | Self::NeedsRecovery { .. } => "kitc recover".to_owned(),
            Self::PromotedByHand { node } => format!("docker node demote {node}"),
            Self::MassFailure { .. } | Self::WrongIp { .. } => format!("kitc replace{address}"),
            Self::NeedsOutage | Self::OperatorTerminates { .. } => {
                "kitc apply FILE --allow-outage".to_owned()
            }
            Self::PairingChanged { .. } => "kitc rollback".to_owned(),
            _ => return None,
        })
    }

    /// Stable code, such as `KIT7001`.
    #[must_use]
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Paused { .. } => "KIT7001",
            Self::Destroying => "KIT7002",
            Self::TooOld { .. } => "KIT7003",
            Self::StoreLost => "KIT7004",
            Self::NotFormed => "KIT7005",
            Self::NotLeader => "KIT7006",
            Self::PreviousLease { .. } => "KIT7007",
            Self::PartialListing => "KIT7008",
            Self::ListingFailed { .. } => "KIT7009",
            Self::SwarmUnreadable { .. } => "KIT7010",
            Self::RevisionUnreadable { .. } => "KIT7011",
            Self::ConfirmingAbsence { .. } => "KIT7012",
            Self::StateUnknown { .. } => "KIT7013",
            Self::MachinePending { .. } => "KIT7014",
            Self::MachineStopping { .. } => "KIT7015",
            Self::ShuttingDown { .. } => "KIT7016",
            Self::VolumeCreating => "KIT7017",
            Self::VolumeBusy { .. } => "KIT7018",
            Self::VolumeInUse { .. } => "KIT7019",
            Self::VolumeDeleted { .. } => "KIT7020",
            Self::IpHeldByMachine { .. } => "KIT7021",
            Self::IpHeldByUnmanaged { .. } => "KIT7022",
            Self::TwoMachines { .. } => "KIT7023",
            Self::NewNode { .. } => "KIT7024",
            Self::Joining { .. } => "KIT7025",
            Self::NodeDown { .. } => "KIT7026",
            Self::AfterElection { .. } => "KIT7027",
            Self::Rebooting { .. } => "KIT7028",
            Self::Stabilizing { .. } => "KIT7029",
            Self::OutcomeUnknown { .. } | Self::WaveCancelled { .. } => "KIT7030",
            Self::WouldLoseQuorum { .. } => "KIT7031",
            Self::StaleVoter { .. } => "KIT7032",
            Self::AnotherDisrupted { .. } => "KIT7033",
            Self::Budget { .. } => "KIT7034",
            Self::Draining { .. } => "KIT7035",
            Self::MassFailure { .. } => "KIT7036",
            Self::PausedAfterFailures { .. } => "KIT7037",
            Self::UpdateStopped { .. } => "KIT7038",
            Self::Backoff { .. } => "KIT7039",
            Self::NeedsOutage => "KIT7040",
            Self::CannotReproduce => "KIT7041",
            Self::TooManyOperations => "KIT7042",
            Self::PairingChanged { .. } => "KIT7043",
            Self::NoQuorum { .. } => "KIT7044",
            Self::RecoveryPending { .. } => "KIT7045",
            Self::DependsOn { .. } => "KIT7046",
            Self::TransferringLeadership => "KIT7047",
            Self::NodeUnknown { .. } => "KIT7048",
            Self::Demoting { .. } => "KIT7049",
            Self::CreatingNodes { .. } => "KIT7050",
            Self::VolumeUnknown { .. } => "KIT7051",
            Self::NextAfter { .. } => "KIT7052",
            Self::WaitingForRemoval { .. } => "KIT7053",
            Self::StoreCorrupt { .. } => "KIT7054",
            Self::OperatorTerminates { .. } => "KIT7055",
            Self::RecoveryFailed { .. } => "KIT7056",
            Self::NodeStillReady { .. } => "KIT7057",
            Self::HostRestarts { .. } => "KIT7063",
            Self::HostUnreachable { .. } => "KIT7064",
            Self::BootFailed { .. } => "KIT7065",
            Self::StateFull { .. } => "KIT7066",
            Self::WaitingForSuccessor { .. } => "KIT7067",
            Self::NeedsRecovery { .. } => "KIT7071",
            Self::PromotedByHand { .. } => "KIT7072",
            Self::UnmanagedNode { .. } => "KIT7073",
            Self::WrongIp { .. } => "KIT7074",
            Self::SetupRunning { .. } => "KIT7081",
            Self::HostBusy { .. } => "KIT7082",
            Self::TasksUnknown { .. }
            | Self::ServiceBudget { .. }
            | Self::WaitingForTasks { .. }
            | Self::MovingTasks { .. }
            | Self::RestoringService { .. } => "KIT7091",
            Self::HealthCheck { .. } => "KIT7094",
            Self::NoSurge { .. } => "KIT7095",
            Self::ServiceHarmed(_) => "KIT7092",
            Self::ServiceWouldEnd { .. } => "KIT7093",
            Self::ServiceDown { .. } => "KIT7058",
            Self::LeavingService { .. } => "KIT7059",
            Self::ServiceNotStarted { .. } => "KIT7060",
            Self::HookFailed { .. } => "KIT7062",
            Self::LeavingLoadBalancer { .. } | Self::JoiningLoadBalancer { .. } => "KIT7061",
        }
    }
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

fn joined(items: &[impl fmt::Display]) -> String {
    items
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(", ")
}

impl fmt::Display for Condition {
    #[allow(clippy::too_many_lines, reason = "one line for each condition")]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let after = |left: &Duration| short_duration(*left);
        match self {
            Self::Paused { why } => write!(f, "the cluster is paused: {why}"),
            Self::Destroying => write!(f, "the cluster is being destroyed"),
            Self::TooOld { format } => {
                write!(
                    f,
                    "the cluster state has format {format}, which this kitc is too old for: upgrade kitc on this machine"
                )
            }
            Self::StoreLost => write!(f, "the cluster state is missing from the Swarm"),
            Self::StoreCorrupt { why } => write!(f, "the cluster state is damaged: {why}"),
            Self::NotFormed => write!(f, "the first manager has not initialized the Swarm yet"),
            Self::NotLeader => write!(f, "this manager is not the Swarm leader"),
            Self::PreviousLease { .. } => {
                write!(f, "taking over from the previous controller")
            }
            Self::PartialListing => write!(
                f,
                "the provider returned an incomplete list of machines and volumes"
            ),
            Self::ListingFailed { why } => write!(f, "cannot list machines and volumes: {why}"),
            Self::SwarmUnreadable { why } => write!(f, "cannot list the Swarm's nodes: {why}"),
            Self::RevisionUnreadable { why } => {
                write!(f, "cannot read the committed revision: {why}")
            }
            Self::ConfirmingAbsence { .. } => {
                write!(
                    f,
                    "machine or volume not found; it is replaced if a second check confirms that"
                )
            }
            Self::StateUnknown { machine } => write!(
                f,
                "the provider does not report the state of machine {machine}"
            ),
            Self::MachinePending { .. } => write!(f, "machine is starting"),
            Self::MachineStopping { .. } => write!(f, "machine is stopping"),
            Self::ShuttingDown { .. } => write!(f, "the former machine is terminating"),
            Self::VolumeCreating => write!(f, "volume is being created"),
            Self::VolumeBusy { volume, machine } => {
                write!(
                    f,
                    "volume {volume} is being attached to or detached from machine {machine}"
                )
            }
            Self::VolumeInUse {
                volume,
                machine,
                is_unmanaged: true,
            } => write!(
                f,
                "volume {volume} is attached to machine {machine}, which is not part of this cluster. Kit continues when it is detached"
            ),
            Self::VolumeInUse {
                volume, machine, ..
            } => write!(
                f,
                "volume {volume} is attached to machine {machine}, which is not this member's"
            ),
            Self::VolumeUnknown { volume } => write!(
                f,
                "the provider does not report the state of volume {volume}"
            ),
            Self::VolumeDeleted {
                has_snapshots: true,
            } => {
                write!(
                    f,
                    "volume was deleted. It can be restored from its last snapshot"
                )
            }
            Self::VolumeDeleted { .. } => write!(
                f,
                "volume was deleted. Its replacement starts with an empty volume; managers, and members of a service that can join again, get their data from the others"
            ),
            Self::IpHeldByMachine { machine } => {
                write!(f, "IP address is in use by machine {machine}")
            }
            Self::IpHeldByUnmanaged { what } => {
                write!(
                    f,
                    "IP address is in use by {what}, which is not part of this cluster. Kit continues when the address is free"
                )
            }
            Self::TwoMachines { machines } => {
                write!(
                    f,
                    "{} machines are running: {}",
                    machines.len(),
                    joined(machines)
                )
            }
            Self::NewNode {
                why,
                keeps_disk: true,
                ..
            } => {
                write!(f, "node cannot rejoin the Swarm with its old state: {why}")
            }
            Self::NewNode { why, .. } => write!(f, "machine does not use its volume: {why}"),
            Self::Joining { .. } => write!(
                f,
                "machine is running; its node has not joined the Swarm yet"
            ),
            Self::NodeDown { grace_left } => {
                write!(f, "node is down; repair starts in {}", after(grace_left))
            }
            Self::ServiceDown {
                why,
                grace_left: Some(left),
            } => {
                write!(
                    f,
                    "service is not healthy: {why}; repair starts in {}",
                    after(left)
                )
            }
            Self::ServiceDown {
                why,
                grace_left: None,
            } => write!(f, "service is not healthy yet: {why}"),
            Self::ServiceNotStarted { why } => write!(
                f,
                "service of this new member does not become healthy: {why}"
            ),
            Self::LeavingLoadBalancer {
                load_balancer,
                left,
            } => {
                write!(
                    f,
                    "load balancer {load_balancer} drains its connections, at most {} left",
                    after(left)
                )
            }
            Self::JoiningLoadBalancer {
                load_balancer,
                left,
            } => {
                write!(
                    f,
                    "not healthy in load balancer {load_balancer} yet; the update waits at most {}",
                    after(left)
                )
            }
            Self::HookFailed { why } => write!(f, "autoscaling is on hold: {why}"),
            Self::LeavingService { by: Some(by) } => {
                write!(f, "leaving the service: {by} removes it")
            }
            Self::HostRestarts {
                why,
                is_restarted: false,
                left: Duration::ZERO,
            } => {
                write!(f, "host does not answer ({why}); its power command is next")
            }
            Self::HostRestarts {
                why,
                is_restarted: false,
                left,
            } => {
                write!(
                    f,
                    "host does not answer ({why}); its power command runs in {}",
                    after(left)
                )
            }
            Self::HostRestarts { why, left, .. } => {
                write!(
                    f,
                    "host was restarted and does not answer yet ({why}); waiting at most {}",
                    after(left)
                )
            }
            Self::HostUnreachable { why, because } => {
                write!(f, "host does not answer ({why}); {because}")
            }
            Self::BootFailed { why } => write!(f, "boot failed, and is repeated: {why}"),
            Self::NeedsRecovery { why } => {
                write!(
                    f,
                    "{why}; without a Swarm leader, the cluster cannot recover by itself"
                )
            }
            Self::PromotedByHand { .. } => write!(
                f,
                "its node was promoted by hand and counts for the quorum, but the file has it as a worker. Demote it on a manager"
            ),
            Self::UnmanagedNode { node, ip } => {
                let at = ip.map(|ip| format!(" at {ip}")).unwrap_or_default();
                let removal =
                    "Kit removes it only if it goes down and ran on a machine of the cluster";
                write!(
                    f,
                    "node {node}{at} belongs to no member of the file; {removal}"
                )
            }
            Self::WrongIp { actual, wanted } => {
                write!(
                    f,
                    "its machine has the IP address {actual}, but the file gives it {wanted}"
                )
            }
            Self::SetupRunning { left } => {
                write!(
                    f,
                    "the setup script is running; {} of the group's `start_timeout` left",
                    after(left)
                )
            }
            Self::HostBusy { work } => write!(f, "{work}"),
            Self::LeavingService { by: None } => {
                write!(
                    f,
                    "leaves the service once all members that stay are healthy"
                )
            }
            Self::AfterElection { left } => {
                write!(
                    f,
                    "a new Swarm leader was elected; nodes are checked in {}",
                    after(left)
                )
            }
            Self::Rebooting { left } => {
                write!(
                    f,
                    "machine was rebooted; it is replaced if it is not healthy in {}",
                    after(left)
                )
            }
            Self::Stabilizing { left } => {
                write!(f, "ready, stabilizing, {} left", after(left))
            }
            Self::OutcomeUnknown { what, left } => {
                write!(
                    f,
                    "the provider did not confirm \"{what}\"; checking the result for {}",
                    after(left)
                )
            }
            Self::WouldLoseQuorum { healthy, needed } => {
                write!(
                    f,
                    "the Swarm would lose its quorum: {healthy} managers left, {needed} needed"
                )
            }
            Self::StaleVoter { nodes } => {
                write!(
                    f,
                    "two voting nodes have the same IP address; demoting {} first",
                    joined(nodes)
                )
            }
            Self::AnotherDisrupted { address } => write!(f, "one at a time: waiting for {address}"),
            Self::NextAfter { after } => write!(f, "one manager at a time: next after {after}"),
            Self::Budget {
                unavailable,
                allowed,
            } => {
                write!(
                    f,
                    "waiting: unavailable nodes of the group: {unavailable}, allowed: {allowed}"
                )
            }
            Self::Draining { tasks, left } => {
                write!(f, "draining: {tasks} tasks left, {} at most", after(left))
            }
            Self::MassFailure { unhealthy, total } => write!(
                f,
                "{unhealthy} of {total} nodes are down at once: automatic replacement is on hold until fewer are. If the network is not the cause, order the repair"
            ),
            Self::PausedAfterFailures { failures: 0, last } => {
                write!(f, "replacement is on hold: {last}")
            }
            Self::PausedAfterFailures { failures, last } => {
                write!(
                    f,
                    "replacement failed {failures} times and is on hold; last error: {last}"
                )
            }
            Self::RecoveryFailed { made, last } => write!(
                f,
                "{made} replacement machines failed while the Swarm has no leader, and no more are created; last error: {last}"
            ),
            Self::UpdateStopped { because, why } if why.is_empty() => {
                write!(f, "update stopped because {because} failed")
            }
            Self::UpdateStopped { because, why } => write!(
                f,
                "update stopped because {because} failed: {why}; correct the file and apply it, or try the same again"
            ),
            Self::Backoff { why, left } => write!(f, "{why}; retry in {}", after(left)),
            Self::NeedsOutage => write!(
                f,
                "the only manager must be replaced, which stops the Swarm for some minutes"
            ),
            Self::OperatorTerminates { machine } => {
                write!(f, "machine {machine} of the only manager must be replaced")
            }
            Self::CannotReproduce => {
                write!(
                    f,
                    "another version of kitc started this operation; this one only checks its result"
                )
            }
            Self::TooManyOperations => write!(f, "queued: too many operations are running"),
            Self::PairingChanged { what } => write!(
                f,
                "the revision changes {what}, which a member keeps for life"
            ),
            Self::NoQuorum { why } if why.contains("leader") => write!(f, "{why}"),
            Self::NoQuorum { why } => write!(f, "this controller sees no Swarm leader: {why}"),
            Self::RecoveryPending { left, why } => {
                write!(f, "{why}; automatic recovery starts in {}", after(left))
            }
            Self::DependsOn { address } => write!(f, "waiting for {address}"),
            Self::TransferringLeadership => write!(
                f,
                "the Swarm leader is next: another manager takes over first"
            ),
            Self::NodeUnknown { .. } => {
                write!(f, "the Swarm does not report the state of its node yet")
            }
            Self::Demoting { node } => write!(f, "node {node} is being demoted"),
            Self::CreatingNodes { healthy, of } => {
                write!(f, "{healthy} of {of} nodes are ready; creating the others")
            }
            Self::StateFull { bytes, limit } => write!(
                f,
                "the cluster state would have {bytes} bytes, and the limit is {limit}: changes of workers are on hold"
            ),
            Self::WaitingForSuccessor { successor } => {
                write!(f, "keeps running until {successor} is Ready")
            }
            Self::TasksUnknown { why: None } => write!(f, "reading the tasks of services"),
            Self::TasksUnknown { why: Some(why) } => {
                write!(f, "waiting until the tasks of services are known: {why}")
            }
            Self::ServiceBudget { shortage, budget } => {
                write!(
                    f,
                    "waiting for its turn: {shortage}, and may lose {budget} at a time"
                )
            }
            Self::WaitingForTasks { shortage, left } => {
                write!(
                    f,
                    "{shortage}; the update stops if it does not recover in {}",
                    after(left)
                )
            }
            Self::ServiceHarmed(ServiceHarm { address, shortage }) => write!(
                f,
                "updates and removals stopped at {address} with this problem: {shortage}. The remaining machines stay. Go back with `kitc rollback`, or remove the cause and continue"
            ),
            Self::ServiceWouldEnd { service, why } => {
                write!(
                    f,
                    "its drain may end service {service} permanently: {why}. Change the service, or allow that"
                )
            }
            Self::MovingTasks { service, left } => write!(
                f,
                "service {service} starts on another node first; the update stops if it does not run there in {}",
                after(left)
            ),
            Self::RestoringService { service } => {
                write!(
                    f,
                    "stays paused until service {service} has its own settings again"
                )
            }
            Self::HealthCheck { why, left } => {
                write!(
                    f,
                    "{why}; the update stops if it does not pass in {}",
                    after(left)
                )
            }
            Self::NoSurge { why } => {
                write!(
                    f,
                    "no capacity for additional machines ({why}), so Kit removes the old ones first"
                )
            }
            Self::WaveCancelled { left } => {
                write!(
                    f,
                    "the update of these machines is cancelled; a request may still arrive for {}",
                    after(left)
                )
            }
            Self::WaitingForRemoval { surplus } => write!(f, "waiting until {surplus} is removed"),
            Self::NodeStillReady { node } => {
                write!(f, "waiting until the Swarm reports node {node} as down")
            }
        }
    }
}
