//! Controller, boot, join service and operator commands.

mod atomic_file;
#[cfg(feature = "aws")]
mod aws;
mod backend;
mod backends;
mod boot;
mod clock;
mod cluster_key;
pub mod codes;
mod console;
mod controller;
mod docker;
mod error;
mod event_log;
mod file_lock;
mod file_name;
mod file_store;
mod hook;
mod join_protocol;
mod join_service;
mod local_controllers;
mod logins;
mod machine;
mod manager_backend;
mod mounts;
mod operator;
mod own_program;
mod private_directory;
mod providers;
mod remote_manager;
mod request_log;
mod services;
mod simulated;
mod ssh;
mod ssh_tunnel;
mod state_directory;
mod status_file;
mod vars;

#[cfg(feature = "aws")]
pub use aws::release;
pub use backend::ClusterBackend;
#[cfg(not(feature = "aws"))]
pub use backends::BUILT_WITHOUT_EC2;
pub use backends::{
    backend_of, backend_of_provider, check_provider, create_backend, directory_of, find_backend, find_simulated,
    has_hosts, has_other_hosts, is_simulated,
};
pub use boot::{
    BootPaths, Booted, CONTROLLER_LISTENS, boot_machine, last_boot_error, manager_state, report_rebalance, run_service,
};
pub use clock::{Clock, SystemClock, boot_id};
pub use cluster_key::{key_of, new_key, store_key};
pub use codes::{CODES, ErrorPage, code_of};
pub use controller::{Context, Host, HostState};
pub use controller::{Controller, ControllerExit, IfRunning};
pub use error::OperatorError;
pub use event_log::{EVENTS, EventLog, EventReader, EventRecord, EventSink, FORMER_EVENTS};
pub use file_lock::FileLock;
pub use file_store::{FileStore, MAX_REVISION_BYTES, RETAINED_REVISIONS};
pub use hook::Hooks;
pub use join_service::JoinService;
pub use kit_planner::Resume;
pub use kit_swarm::{Engine, engine_socket};
pub use local_controllers::ControllerSet;
pub use machine::{BOOT_DOCUMENT, ENGINE_STATE, MANAGER_DIRECTORY, ThisMachine, boot_document_at};
pub use manager_backend::{EngineLocation, ManagerBackend, ProviderFactory};
pub use operator::{
    AutoscaleReport, Bootstrapped, Change, ChangeKind, Changed, ChangedValue, ClusterView, ConditionGroup,
    ConditionReport, ControllerReport, ControllerStatus, CopiedFiles, DestroyOutcome, DestroyPlan, Destroyed, DryRun,
    Health, HistoryEntry, MachineReport, MemberReport, MemberState, NodeReport, Operator, PlannedChange, PlannedStep,
    Progress, Quorum, QuorumForecast, Reached, Rebalancing, Recovered, Recovery, Refusal, Report, ResourceReport,
    Revision, Row, ServicesReport, VolumeReport, check_eviction, random_uid,
};
pub use own_program::{OWN_PROGRAM, is_replaced, own_sha256};
pub use providers::{ProviderAccess, provider_of};
pub use services::{SERVICES_SOCKET, Supervision, supervise};
pub use simulated::{MAX_PACE, SimulatedBackend, check_pace, set_pace};
pub use ssh::{FoundNode, FoundSwarm, inspect_swarm, release_hosts, serve_host};
pub use ssh_tunnel::{InvalidLogin, SshLogin, SshTunnel};
pub use state_directory::StateDirectory;
pub use status_file::{PublishedState, PublishedStatus, memory_in, status_in};
pub use vars::{Vars, VarsSource, VarsStore};
