//! Operations of the operator's process: it creates a cluster, changes its state, and shows it.
//!
//! Once the Swarm is initialized, the controllers create and delete machines. The operator's
//! process does that only in `recover` and `destroy`.
//!
//! ```
//! use kit_operator::Clusters;
//! use kit_provider::Registry;
//!
//! let directory = tempfile::tempdir()?;
//! let clusters = Clusters { directory: directory.path(), providers: &Registry { providers: &[], left_out: &[] } };
//! // With a cluster, `Operator::new(connection).report(None)` returns what `kitc status` shows.
//! let error = clusters.find(Some("shop")).err().unwrap();
//! assert!(error.message.starts_with("no cluster shop in"));
//! # Ok::<(), std::io::Error>(())
//! ```

mod account;
mod alerts;
mod apply;
mod audit_log;
mod author;
mod autoscale;
mod backup;
mod boots;
mod change;
mod changes;
mod cluster_key;
mod clusters;
mod comparison;
mod condition;
mod config_guard;
mod connection;
mod destroy;
mod destroyed;
mod drain;
mod dry_run;
mod encryption;
mod evict;
mod expired;
mod facts;
mod follow;
mod health;
mod history;
mod hosts;
mod launches;
mod local_controllers;
mod logins;
mod lost;
mod lost_states;
mod mtu;
mod network;
mod notifier;
mod operator;
mod outage;
mod outputs;
mod quorum;
mod reach;
mod rebalance;
mod recover;
mod remote_files;
mod removed_hosts;
mod report;
mod resources;
mod restore;
mod review;
mod secrets;
mod swarm_services;
mod vars;
mod versions;
mod view;

pub use apply::Bootstrapped;
pub use autoscale::AutoscaleReport;
pub use backup::{EncryptedBackup, backup_file_name};
pub use change::{Change, Changed};
pub use changes::{ChangeKind, PlannedChange};
pub use cluster_key::{key_of, new_key, store_key};
pub use clusters::Clusters;
pub use comparison::compare;
pub use condition::{ConditionGroup, ConditionReport};
pub use connection::{
    Connection, EngineLocation, MAX_PACE, Route, SimulatedCloud, check_pace, is_simulated, set_pace,
};
pub use destroy::{DestroyPlan, Destroyed};
pub use destroyed::DestroyOutcome;
pub use dry_run::{ChangedValue, CostForecast, DryRun, PlannedStep, Refusal};
pub use encryption::open_backup;
pub use evict::check_eviction;
pub use expired::Recovery;
pub use facts::FACT_COLUMNS;
pub use health::{Health, MemberState, Row};
pub use history::HistoryEntry;
pub use local_controllers::ControllerSet;
pub use mtu::MtuCheck;
pub use network::PortCheck;
pub use operator::{Operator, Progress};
pub use quorum::Quorum;
pub use reach::Reached;
pub use rebalance::Rebalancing;
pub use recover::Recovered;
pub use remote_files::CopiedFiles;
pub use report::{
    ControllerReport, ControllerStatus, MachineReport, MemberReport, NodeReport, Report,
    ResourceReport, VolumeReport,
};
pub use restore::RestoreStage;
pub use review::{Order, Review};
pub use swarm_services::{DataRisk, ServicesReport};
pub use vars::{Vars, VarsSource, VarsStore};
pub use view::ClusterView;
