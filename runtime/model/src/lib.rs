//! Data types and traits of the runtime.
//!
//! The crate has no I/O, no clock and no provider names.
//!
//! ```
//! use kit_model::{Address, Generation, Token};
//!
//! let (uid, member) = ("uid".into(), Address::new("managers.m1"));
//! assert_eq!(member.group(), "managers");
//! // Every leader derives the same token for one creation of a machine.
//! let token = |generation| Token::of_generation(&uid, &member, Generation(generation));
//! assert!(token(7) == token(7) && token(7) != token(8));
//! ```

mod action;
mod autoscale;
mod backup_schedule;
mod boot;
mod capabilities;
mod cluster_state;
mod codes;
mod constraint;
mod contents;
mod data;
mod data_backup;
mod data_move;
mod difference;
mod disks;
mod docker_api;
mod docker_source;
mod effect_error;
mod engine_releases;
mod event;
mod facts;
mod failed_starts;
mod fields;
mod floating_ip;
mod identity;
mod images;
mod inventory;
mod last_good;
mod listing_pace;
mod maintenance;
mod metadata;
mod monitoring;
mod network;
mod operation;
mod plain_text;
mod plan;
mod policy;
mod probes;
mod repository;
mod resources;
mod service_guard;
mod slots;
mod spec;
mod store;
mod suggested;
mod swarm;
mod swarm_options;
mod text;
mod ticket;
mod time;
mod traffic;
mod traits;
mod wording;
mod workload;

pub use action::{
    Action, Authority, Call, CallError, CallId, ErrorClass, Lease, MachineChange, MachineRequest,
    Outcome, ServiceChange, labels_of,
};
pub use autoscale::{Autoscale, HOOK_TIMEOUT, Hook, HookRun, KeepReason, Scaling};
pub use backup_schedule::BackupSchedule;
pub use boot::{
    BootDisk, BootDocument, BootReport, BootStage, DataDisk, EnsembleOrders, EnsembleReport,
    ManagerState, Membership, NewNodeReason,
};
pub use capabilities::{
    Console, HostPlan, Hosts, MonthlyCost, NewHost, Permissions, SecretStore, Snapshots, StepLog,
};
pub use cluster_state::{
    Approval, ClusterState, Commit, EnsembleMember, EnsembleStage, Failures, LAYOUT_FORMAT,
    LeaseHolder, LeaseState, MAX_STATE_BYTES, SEALED_FORMAT, STATE_FORMAT, StateError,
    StoppedUpdate, Versioned, VolumeSource, VoterRecord,
};
pub use codes::condition_pages;
pub use constraint::{Constraint, ENGINE_LABELS, NODE_LABELS, NodeAttributes};
pub use contents::{Container, NodeContents};
pub use data::{
    DATA_LABEL, DATA_LABEL_VALUES, LocalData, Mount, MountKind, Overlap, is_on_local_disk,
};
pub use data_backup::{
    BACKUP_LABEL, BackupFacts, BackupOrder, BackupSummary, Consistency, DataFacts, DataMount,
    DataService, STOP_LEASE, ServiceStop, StopStep, SwarmOrder, TaskFile, short_size,
};
pub use data_move::{
    CopyProgress, DataMoves, MoveObstacle, MoveStep, NodeLabel, Transfer, TransferData,
    TransferPhase, TransferReport, TransferState,
};
pub use difference::{Difference, Setting};
pub use disks::{DataOwners, DiskRecord, JoinDrained};
pub use docker_api::DockerApiVersion;
pub use docker_source::DockerSource;
pub use effect_error::EffectError;
pub use engine_releases::{
    DefectKind, ENGINE_DEFECTS, EngineDefect, EngineVersion, FINISHED_JOBS, RECOMMENDED_ENGINE,
};
pub use event::{ControllerIdentity, Effect, EffectId, Event, Level, Observation, Report};
pub use facts::{DISK_WARNING_PERCENT, DiskFacts, MachineFacts, Usage};
pub use floating_ip::{FloatingIp, FloatingIpFacts, FloatingIpFault};
pub use identity::{
    Address, BootId, ClusterUid, ContentHash, Epoch, Generation, MachineId, NodeId, ResourceId,
    RevisionId, SnapshotId, Token, VolumeId, is_host_name,
};
pub use images::{
    ImageKey, ImagePulls, MAX_IMAGE_NAMES, NodeImages, RegistryLogins, familiar_image,
};
pub use inventory::{
    Attachment, ClusterClaim, Details, HostProblem, HostWork, Inventory, LiveResource,
    LoadBalancer, Machine, MachineLogin, MachineState, OwnershipTags, Snapshot, TargetState,
    UnfinishedMachine, UnmanagedResource, Volume, VolumeState,
};
pub use ipnet::IpNet;
pub use last_good::LastGood;
pub use listing_pace::ListingPace;
pub use maintenance::{
    Maintenance, MaintenanceCause, MaintenanceOrder, MaintenanceReport, MaintenanceWindow,
    RebootPolicy, WindowState,
};
pub use metadata::{MetadataAnswer, MetadataError, MetadataQuery, MetadataSource, MetadataValue};
pub use monitoring::{
    Finding, MAX_OPEN_ALERTS, Monitoring, NotifierRank, NotifierState, SentAlerts,
};
pub use network::{
    DOCKER_DATA_PATH_PORT, NetworkFacts, PathMtu, ProbeTarget, ProbeTargets, SettingDifference,
    SwarmPort, SwarmSettings, describe_closed_port,
};
pub use operation::{Batch, Operation, OperationKind, Phase};
pub use plain_text::plain_text;
pub use plan::{BlockedCondition, Condition, Plan, Step, short_age, short_duration};
pub use policy::Policy;
pub use probes::{
    Agreement, Endpoint, Probe, ProbeFacts, WITNESSES, WitnessOrder, WitnessReport, WitnessResults,
    WitnessTargets,
};
pub use repository::{Repository, RepositoryError, RepositorySettings};
pub use resources::Resources;
pub use service_guard::{Consent, DataLoss, LossKind, ServiceGuard, ServiceHarm, ServiceShortage};
pub use slots::SkippedSlots;
pub use spec::{
    Amount, DOCKER_POOL, EnsembleScripts, EnsembleSpec, GroupSpec, MemberSpec, NodeSettings,
    ResourceSpec, Role, SERVICE_TIMEOUT, SnapshotPolicy, Spec, SpecError, VolumeSpec, can_change,
    changes_in_place, credentials_of, overlap,
};
pub use store::{CommitResult, StateVersion, StoreError};
pub use suggested::{Kitc, Word, Words};
pub use swarm::{
    Availability, Claim, Leadership, MEMBER_LABEL, ManagerStatus, Node, NodeRole, NodeState,
    OverlayNetwork, Reachability, SwarmView,
};
pub use swarm_options::{DOCKER_HEARTBEAT, OptionChange, SwarmOptions};
pub use ticket::creation::{CreationKey, CreationSecret, SignedPin, Voucher, VoucherStep};
pub use ticket::{
    CaDigest, JoinCredentials, Nonce, NonceHash, Redemption, SwarmPin, Ticket, TicketKey,
};
pub use time::{BootInstant, Now, Timestamp, millis, serde_millis};
pub use traffic::{
    MAX_PROBED_PORTS, MeshFacts, PublishedPort, Readiness, TrafficOrder, TrafficPlan, TrafficReport,
};
pub use traits::{
    Admission, AuditEntry, Host, HostState, LeaderDetector, Provider, ProviderError, Refusal,
    StateStore, SwarmControl, TRACE_TARGET,
};
pub use wording::Wording;
pub use workload::{
    BUDGET_LABEL, DrainHazard, ORDER_LABEL, Pin, SCALE_DOWN_LABEL, START_FIRST, ServiceMode,
    SwarmService, Task, TaskState, Workload,
};
