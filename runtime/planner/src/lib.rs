//! All decisions of the runtime, without I/O: [`plan`], the quorum rule, the [`LeaseGuard`] and the
//! [`Reconciler`].
//!
//! The crate has no clock, no randomness and no provider names. The same input gives the same
//! output.
//!
//! ```
//! use kit_model::{ControllerIdentity, Effect, Event, Now, Policy};
//!
//! let (member, boot_id) = ("managers.m1".into(), "boot".into());
//! let identity = ControllerIdentity { member, boot_id, uid: None };
//! let mut reconciler = kit_planner::Reconciler::new(identity, Policy::default());
//! // The caller executes each effect, and returns its result as the next event.
//! let effects = reconciler.handle(Event::Tick, Now::default());
//! assert!(matches!(effects[..], [Effect::Observe { .. }, Effect::WakeAt { .. }]));
//! ```

mod builder;
mod decisions;
mod enrollment;
mod facts;
mod gate;
mod life_cycle;
mod observation;
mod operator;
mod plan;
mod proposals;
mod reconcile_state;
mod reconciler;
mod repair;
mod reports;
mod scheduling;
mod step;

pub use enrollment::boot::{
    BootRefusal, BootStep, DiskName, DiskStep, Found, FoundDisk, FoundRecord, FoundSwarm,
    SwarmEntry, VolumeRecord, boot, boot_new_cluster, disk, may_restore,
};
pub use enrollment::join::{
    JoinPurpose, JoinRequest, MAX_JOINING, TicketAccepted, TicketRejected, precheck, redeem,
    tokens_rotated, tokens_to_rotate,
};
pub use observation::ensembles::ensemble_reports;
pub use observation::identity::{identify_nodes, identify_observed};
pub use observation::members::{
    ObservedMember, Specs, describe_machine, machine_state, observe_members,
};
pub use observation::quorum::{Voters, majority};
pub use operator::bootstrap::has_other_first_manager;
pub use operator::change::moves::{Move, addresses_in_plan, missing_moves, moves_between};
pub use operator::change::refusal::ChangeRefused;
pub use operator::change::{
    MAX_PAUSE_REASON_CHARS, Resume, commit_revision, destroy, order, order_drain,
    order_maintenance, pause, pause_member, resume, rollback_target,
};
pub use operator::restore::{
    RESTORE_PAUSE, begin_restore, finish_restore, hold_restored_manager, machines_outside,
    restore_generation,
};
pub use operator::{
    ForceNewCluster, OperatorPlanner, TeardownPlan, allow_rejoin, force_new_cluster,
    has_new_settings, is_formed, plan_teardown, update_resources,
};
pub use plan::plan;
pub use proposals::ensemble::{membership, memberships};
pub use reconcile_state::ReconcileState;
pub use reconcile_state::pace::RequestPace;
pub use reconcile_state::retries::RetryTracker;
pub use reconciler::Reconciler;
pub use reconciler::lease_guard::LeaseGuard;
pub use reconciler::status::{ControllerRole, GroupStatus, Status};
pub use repair::{leader_request, machine_request};
pub use reports::drift::{Drift, DriftKind, drift, host_problem};
pub use reports::forecast::data_moves::PlannedMove;
pub use reports::forecast::ports::PortForecast;
pub use reports::forecast::quorum::QuorumForecast;
pub use reports::forecast::services::{AffectedService, ServiceForecast};
pub use reports::forecast::{EndedContainer, Forecast, ManualDrain, forecast};
pub use reports::outlook::{MAX_REPORT_AGE, Next, Outlook, Promise, outlook};
pub use scheduling::budget::{ServiceHealth, service_health};
pub use scheduling::data::{DataEffect, DataFate, choose_slots, data_at_risk};
pub use scheduling::placement::stranded_services;
