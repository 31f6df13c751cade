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

mod boot;
mod budget;
mod change;
mod data;
mod drift;
mod forecast;
mod identity;
mod join;
mod lease_guard;
mod moves;
mod observed;
mod operator;
mod outdated;
mod outlook;
mod packing;
mod placement;
mod plan;
mod quorum;
mod reconcile_state;
mod reconciler;
mod repair;
mod restore;
mod retries;
mod timers;

pub use boot::{
    BootRefusal, BootStep, DiskName, DiskStep, Found, FoundDisk, FoundRecord, FoundSwarm,
    SwarmEntry, VolumeRecord, boot, boot_new_cluster, disk, may_restore,
};
pub use budget::{ServiceHealth, service_health};
pub use change::{
    ChangeRefused, MAX_PAUSE_REASON_CHARS, Resume, commit_revision, destroy, order,
    order_maintenance, pause, pause_member, resume, rollback_target,
};
pub use data::{DataEffect, DataFate, choose_slots, data_at_risk};
pub use drift::{Drift, DriftKind, describe_machine, drift, host_problem, machine_state};
pub use forecast::{
    AffectedService, EndedContainer, Forecast, ManualDrain, PortForecast, QuorumForecast,
    ServiceForecast, forecast,
};
pub use identity::{identify_nodes, identify_observed};
pub use join::{
    JoinPurpose, JoinRequest, MAX_JOINING, TicketAccepted, TicketRejected, precheck, redeem,
    tokens_rotated, tokens_to_rotate,
};
pub use lease_guard::LeaseGuard;
pub use moves::{Move, addresses_in_plan, missing_moves, moves_between};
pub use observed::{ObservedMember, Specs, observe_members};
pub use operator::{
    ForceNewCluster, OperatorPlanner, TeardownPlan, allow_rejoin, force_new_cluster,
    has_new_settings, is_formed, plan_teardown, update_resources,
};
pub use outlook::{MAX_REPORT_AGE, Next, Outlook, Promise, outlook};
pub use placement::{needs_pin, pin_in_place, stranded_services};
pub use plan::{membership, memberships, plan, service_reports};
pub use quorum::{Voters, majority};
pub use reconcile_state::ReconcileState;
pub use reconciler::{ControllerRole, GroupStatus, Reconciler, Status};
pub use repair::{leader_request, machine_request};
pub use restore::{
    RESTORE_PAUSE, begin_restore, finish_restore, machines_outside, restore_generation,
};
pub use retries::RetryTracker;
