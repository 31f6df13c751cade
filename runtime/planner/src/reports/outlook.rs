//! Next steps of Kit, and problems that it leaves to a person. `kitc status`, the web page and the
//! metrics print this, and the simulator checks it (I24).

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use derive_more::Display;
use kit_model::{
    Address, BlockedCondition, Condition, Inventory, Kitc, MachineState, Spec, serde_millis,
    short_duration,
};
use serde::Serialize;

use crate::operator::is_formed;
use crate::reconciler::status::{ControllerRole, Status};

/// Age from which a controller's plan says nothing about the present. Without a
/// leader, one observation can take half of it.
pub const MAX_REPORT_AGE: Duration = Duration::from_mins(1);

/// Next steps in a cluster, as the plan of a controller has them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Outlook {
    /// The next step of Kit, or the reason why it has none.
    pub next: Next,
    /// Conditions of the plan. Those that need a person have the command: [`Condition::command`].
    pub conditions: Vec<BlockedCondition>,
}

/// The next step of Kit, or the reason why it has none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Display)]
#[serde(rename_all = "kebab-case", tag = "kind")]
pub enum Next {
    /// It acts by itself.
    #[display("{}", promises[0])]
    Acts {
        /// The first step or timer of each group, the earliest first. Never empty.
        promises: Vec<Promise>,
    },
    /// It has no step and no timer for one, and waits until a condition ends.
    #[display("Kit waits for this, and then plans its next step.")]
    Waits,
    /// It waits until the managers elect a leader.
    #[display(
        "Kit waits for the managers to elect a leader. If they do not, `{}` looks for the reason.",
        Kitc::Recover
    )]
    WaitsForElection,
    /// It has no step, and a condition needs a person.
    #[display("Kit has no step planned for this.")]
    NeedsPerson,
    /// Nothing: the controller found everything as the revision wants it.
    #[display("The controller had not seen this at its last check, and has no step planned.")]
    Nothing,
    /// No current plan of the responsible controller is known.
    #[default]
    #[display("What Kit does next is unknown: no current plan of a controller is known here.")]
    Unknown,
}

/// A step of the plan, or a timer at whose end the planner takes one. A new Swarm leader starts the
/// timers again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Promise {
    /// The member, slot or resource. `None` for the recovery of the quorum.
    pub address: Option<Address>,
    /// Time from the plan to the step. Zero for a step of the plan itself.
    #[serde(rename = "within_ms", with = "serde_millis")]
    pub within: Duration,
}

/// Returns what happens next, from the plans of the controllers.
///
/// `reports` has the status of each running controller that is known, with the age of its plan.
/// `cluster` is the last known revision with a listing: it shows if no controller is left.
#[must_use]
pub fn outlook(
    has_leader: bool,
    reports: &[(&Status, Duration)],
    cluster: Option<(&Spec, &Inventory)>,
) -> Outlook {
    if let Some(why) = cluster
        .filter(|_| !has_leader)
        .and_then(|(spec, inventory)| without_managers(spec, inventory))
    {
        let reason = Condition::NeedsRecovery {
            why: why.to_owned(),
        };
        return Outlook {
            next: Next::NeedsPerson,
            conditions: vec![BlockedCondition {
                address: None,
                reason,
            }],
        };
    }
    // The plan of a controller that has not noticed an election yet, or the loss of its leadership,
    // is void.
    let is_responsible = |status: &Status| match status.role {
        ControllerRole::Waiting | ControllerRole::LeaseHolder => has_leader,
        ControllerRole::Standby | ControllerRole::Recovering => !has_leader,
        ControllerRole::TooOld => true,
    };
    let current = reports
        .iter()
        .filter(|(status, age)| *age < MAX_REPORT_AGE && is_responsible(status));
    // Without a leader, each controller plans a recovery. The first one to act decides, and the
    // turns of the others may never come.
    current
        .map(|(status, _)| (status.role, Outlook::from_status(status)))
        .min_by_key(|(role, outlook)| (*role != ControllerRole::Recovering, outlook.next.rank()))
        .map(|(_, outlook)| outlook)
        .unwrap_or_default()
}

/// Returns why no controller is left, if the listing proves that.
fn without_managers(spec: &Spec, inventory: &Inventory) -> Option<&'static str> {
    let managers = &spec.manager_group()?.members;
    // A manager that the revision removes may still run a controller.
    let mut machines = inventory
        .machines
        .iter()
        .filter(|machine| spec.is_in_manager_group(&machine.ownership.address));
    let may_run = machines.any(|machine| match machine.state {
        MachineState::Pending | MachineState::Running => true,
        MachineState::Unknown => !inventory.is_unreachable(&machine.id),
        _ => false,
    });
    if !may_run
        && managers
            .iter()
            .any(|address| inventory.has_unreachable_host(address))
    {
        return Some("no host of a manager answers and runs Kit");
    }
    (!may_run && inventory.complete && is_formed(inventory)).then_some("no manager is running")
}

impl Outlook {
    fn from_status(status: &Status) -> Self {
        let steps = status.steps.iter().map(|(address, ..)| Promise {
            address: Some(address.clone()),
            within: Duration::ZERO,
        });
        let timers = status.blocked.iter().filter_map(|blocked| {
            Some(Promise {
                address: blocked.address.clone(),
                within: time_to_step(&blocked.reason)?,
            })
        });
        let mut promises = Vec::from_iter(steps.chain(timers));
        promises.sort_by_key(|promise| promise.within);
        // Members of a group may have to take turns, so only the first one's time is certain.
        let mut groups = BTreeSet::new();
        promises.retain(|promise| groups.insert(promise.group().map(str::to_owned)));
        let reasons = || status.blocked.iter().map(|blocked| &blocked.reason);
        let next = match () {
            () if !promises.is_empty() => Next::Acts { promises },
            () if reasons()
                .any(|reason| reason.needs_action() || reason.command(None).is_some()) =>
            {
                Next::NeedsPerson
            }
            () if reasons().any(|reason| matches!(reason, Condition::NoQuorum { .. })) => {
                Next::WaitsForElection
            }
            () if status.converged => Next::Nothing,
            () if status.blocked.is_empty() && status.role == ControllerRole::Standby => {
                Next::Unknown
            }
            () => Next::Waits,
        };
        Self {
            next,
            conditions: status.blocked.clone(),
        }
    }

    /// True if only `kitc recover` gives the Swarm a leader again.
    #[must_use]
    pub fn needs_recovery(&self) -> bool {
        self.conditions.iter().any(|blocked| {
            matches!(
                blocked.reason,
                Condition::NeedsRecovery { .. } | Condition::RecoveryFailed { .. }
            )
        })
    }
}

/// Returns the time until the planner ends a condition with a step. Other timers only limit
/// a wait, and a step need not follow.
const fn time_to_step(condition: &Condition) -> Option<Duration> {
    match condition {
        Condition::NodeDown { grace_left: left }
        | Condition::EnsembleMemberDown {
            grace_left: Some(left),
            ..
        }
        | Condition::RecoveryPending { left, .. } => Some(*left),
        Condition::HostRestarts {
            is_restarted: false,
            left,
            ..
        } if !left.is_zero() => Some(*left),
        _ => None,
    }
}

impl Promise {
    /// Returns the group of its member or slot.
    #[must_use]
    pub fn group(&self) -> Option<&str> {
        self.address.as_ref().map(Address::group)
    }
}

impl Next {
    /// Order of the plans of several controllers. One that waits may be in the middle of a recovery
    /// that the others cannot do, and one that asks for a person may only be cut off.
    fn rank(&self) -> (u8, Duration) {
        let rank = match self {
            Self::Acts { promises } => return (0, promises[0].within),
            Self::Waits => 1,
            Self::WaitsForElection => 2,
            Self::NeedsPerson => 3,
            Self::Nothing => 4,
            Self::Unknown => 5,
        };
        (rank, Duration::ZERO)
    }
}

impl fmt::Display for Promise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = short_duration(self.within);
        match &self.address {
            Some(address) if self.within.is_zero() => write!(f, "Kit works on {address} now."),
            Some(address) => write!(f, "Kit repairs {address} by itself, starting in {time}."),
            None => {
                write!(
                    f,
                    "Kit restores the quorum by itself, starting in {time}. Do not initialize the Swarm again."
                )
            }
        }
    }
}
