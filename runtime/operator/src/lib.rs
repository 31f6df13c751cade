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
//! let providers = &Registry { providers: &[], left_out: &[] };
//! let clusters = Clusters { directory: directory.path(), providers, open: &Default::default() };
//! // With a cluster, `report(None)` of its operator returns what `kitc status` shows.
//! let error = clusters.find(Some("shop")).err().unwrap();
//! assert!(error.message.starts_with("no cluster shop in"));
//! # Ok::<(), std::io::Error>(())
//! ```

mod backup;
mod connection;
mod controller;
mod driver;
mod follow;
mod hosts;
mod inputs;
mod lifecycle;
mod operator;
mod preview;
mod recovery;
mod services;
mod state;
mod status;

pub use backup::encryption::open_backup;
pub use backup::restore::RestoreStage;
pub use backup::{BACKUP_FAILURE, EncryptedBackup, TRANSFER_TIMEOUT, backup_file_name};
pub use connection::clusters::{Clusters, OpenCluster};

pub use connection::Route;
pub use connection::simulated::{MAX_PACE, SimulatedCloud, cluster_title, is_simulated};
pub use controller::ControllerSet;
pub use hosts::evict::check_eviction;
pub use inputs::cluster_key::{key_of, new_key, store_key};
pub use lifecycle::destroy::{DestroyPlan, Destroyed};
pub use lifecycle::kept_volumes::DestroyOutcome;
pub use operator::{Operator, Progress, TargetProgress};
pub use preview::changes::{ChangeKind, PlannedChange};
pub use preview::comparison::compare;
pub use preview::cost::CostForecast;
pub use preview::review::Review;
pub use preview::values::{ChangedValue, changed_values, secret_receivers};
pub use preview::{DryRun, PlannedStep};
pub use recovery::{Recovered, Recovery};
pub use services::ServicesReport;
pub use services::data_risks::DataRisk;
pub use services::layout::DataLayout;
pub use state::Changed;
pub use state::history::HistoryEntry;
pub use state::orders::Order;
pub use status::autoscale::AutoscaleReport;
pub use status::backups::BackupReport;
pub use status::conditions::{ConditionGroup, ConditionReport};
pub use status::controllers::{ControllerReport, ControllerStatus};
pub use status::facts::FACT_COLUMNS;
pub use status::health::Health;
pub use status::members::{MachineReport, MemberReport, MemberState, NodeReport, VolumeReport};
pub use status::mtu::MtuCheck;
pub use status::network::PortCheck;
pub use status::quorum::Quorum;
pub use status::table::Row;
pub use status::view::ClusterView;
pub use status::{Report, ResourceReport};

/// Problems that a [`Report`] has in addition to the planner's conditions: their codes and texts.
pub mod findings {
    pub use crate::services::NO_NODE;
    pub use crate::status::conditions::about_address;
    pub use crate::status::facts::{DISK_FULL, disk_full};
    pub use crate::status::floating_ip::FLOATING_IP;
    pub use crate::status::mesh::{NOT_IN_DNS, NOT_SERVING};
    pub use crate::status::network::{PORT_CLOSED, unheard_warning};
    pub use crate::status::probes::PROBE_CODES;
}

/// Result of an operation.
type Result<T, E = kit_system::OperatorError> = std::result::Result<T, E>;
