//! Invariants of the design. They compare the state of the simulated cloud with the requests and
//! observations of each actor.

mod discard;
mod ensembles;
mod lease;
mod limits;
mod observations;
mod ownership;
mod quorum;

use std::sync::Arc;

use kit_model::{Action, Address, ClusterState, ClusterUid, MachineId, Phase, Spec, Timestamp};
use kit_sim::{SimCloud, SimNode, Violation};

use crate::history::{Event, History, SentCall};

pub(crate) use lease::token_of;
pub(crate) use quorum::{disruption, may_depend_on_workers};

/// Description of the event that has broken an invariant, for [`InvariantViolation::what`]. It has
/// no variants, because only the invariant's name decides what follows.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Breach(pub(crate) String);

/// Returns a [`Breach`], with the arguments of `format!`.
macro_rules! breach {
    ($($argument:tt)*) => { $crate::invariants::Breach(format!($($argument)*)) };
}
pub(crate) use breach;

/// Result of a check.
pub(crate) type CheckResult = Result<(), Breach>;

/// Condition that must always hold.
#[derive(Debug, Clone, Copy)]
pub struct Invariant {
    /// Name, such as `I1`.
    pub name: &'static str,
    /// The forbidden condition.
    pub never: &'static str,
    check: fn(&CheckInput<'_>) -> CheckResult,
}

/// One event of a run, and the state at that time.
pub(crate) struct CheckInput<'a> {
    pub(crate) at: Timestamp,
    pub(crate) event: Event<'a>,
    pub(crate) cloud: &'a SimCloud,
    pub(crate) uid: &'a ClusterUid,
    pub(crate) history: &'a History,
}

/// Broken invariant.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, derive_more::Display)]
#[display("{invariant} (never: {never}): {what}")]
pub struct InvariantViolation {
    /// Name of the invariant, such as `I1`.
    pub invariant: &'static str,
    /// The forbidden condition.
    pub never: &'static str,
    #[serde(rename = "at_ms")]
    pub at: Timestamp,
    /// The observed event.
    pub what: String,
}

macro_rules! invariants {
    ($($name:literal $never:literal $check:path;)*) => {
        /// All invariants. The simulation also checks the end of a run for I21.
        pub const INVARIANTS: &[Invariant] = &[$(Invariant { name: $name, never: $never, check: $check },)*];
    };
}

invariants! {
    "I1" "fewer healthy voters than a majority after a disruption by Kit" quorum::i1;
    "I2" "two managers disrupted at once or within 30 s" quorum::i2;
    "I3" "a volume attached to two machines, or detached from a running one" ownership::i3;
    "I4" "two live machines of one member, or of one slot and generation" ownership::i4;
    "I5" "a member's IP address given to another machine, or its unmanaged user terminated" ownership::i5;
    "I6" "a volume deleted or retired without approval" ownership::i6;
    "I7" "a disk formatted that has data or belongs to another member" elsewhere;
    "I8" "a request sent without the lease that recorded it" lease::i8;
    "I9" "a request for a resource without this cluster's tags" ownership::i9;
    "I10" "an incomplete or failed listing treated as absence" observations::i10;
    "I11" "a request sent before its operation is committed" lease::i11;
    "I12" "one idempotency token for two different requests" lease::i12;
    "I13" "a machine created from a revision that the cluster state does not name" lease::i13;
    "I14" "different plans for the same observation" elsewhere;
    "I15" "more machines than the revision wants, or more disruptions than the budget" limits::i15;
    "I16" "a fourth replacement after three failures" limits::i16;
    "I17" "a node removed while a machine may return as it" observations::i17;
    "I18" "Docker started on a volume of another member, cluster or node" ownership::i18;
    "I19" "a request that does harm when it arrives late" observations::i19;
    "I20" "a controller that terminates its own machine" quorum::i20;
    "I21" "the same request more than three times without an effect" limits::i21;
    "I22" "an unknown state treated as dead" observations::i22;
    "I23" "Swarm state erased or a volume retired without an order" discard::i23;
    "I24" "a promised repair that does not start in time, or a healthy status of a cluster that is not" elsewhere;
    "I25" "the repair of a manager waits for workers" quorum::i25;
    "I26" "a drain by Kit that takes more tasks of a service than its budget" elsewhere;
    "I27" "a worker that Kit made a voter" quorum::i27;
    "I28" "an ensemble split in two, or stopped by Kit" ensembles::i28;
    "I29" "the data of a service deleted or left behind by Kit without consent" elsewhere;
    "I30" "a command of an operator that no fault justifies" elsewhere;
    "I31" "a paused member stopped, or a voter stopped while another one is paused" quorum::i31;
    "I32" "a member that accepts tasks on an empty or older volume without consent, or a move with lost rows or two writers" elsewhere;
    "I33" "a request that fails because of Kit without a forecast, or a floating IP without a node" elsewhere;
    "I34" "a task that waits for ten minutes below the group's maximum, or a node that leaves and returns under a constant load" elsewhere;
}

impl InvariantViolation {
    pub(crate) fn new(invariant: &'static str, at: Timestamp, what: String) -> Self {
        let known = INVARIANTS.iter().find(|known| known.name == invariant);
        Self {
            invariant,
            never: known.expect("a known invariant").never,
            at,
            what,
        }
    }
}

/// Returns all invariants that are broken now. The simulated cloud detects some violations itself.
pub(crate) fn check(input: &CheckInput<'_>) -> Vec<InvariantViolation> {
    let mut broken = Vec::new();
    for Invariant { name, check, .. } in INVARIANTS {
        if let Err(Breach(what)) = check(input) {
            broken.push(InvariantViolation::new(name, input.at, what));
        }
    }
    for Violation { invariant, what } in input.cloud.violations() {
        broken.push(InvariantViolation::new(invariant, input.at, what.clone()));
    }
    broken
}

/// Check of an invariant that needs more than an event: `simulation/` reports it from `idle.rs`
/// and `controller.rs` (I14), `status.rs` (I24), `scheduler.rs` (I26, I29) and `justification.rs`
/// (I30). Simulated machines follow I7 by construction.
const fn elsewhere(_: &CheckInput<'_>) -> CheckResult {
    Ok(())
}

/// True if this is not an ID of the simulated cloud, but the description of an unmanaged resource.
fn is_unmanaged(machine: &MachineId) -> bool {
    !machine.as_str().starts_with("i-")
}

impl CheckInput<'_> {
    /// Returns the cluster state that a request was planned for, or else the committed one. An
    /// operator may commit during a lease.
    fn planned_state(&self) -> Option<&ClusterState> {
        if let Event::Sending(sent) = self.event
            && let Some(state) = self.history.leased_state(sent.call.authority)
        {
            return Some(state);
        }
        self.history.state.as_deref()
    }

    /// Returns the revision of [`Self::planned_state`].
    fn planned_spec(&self) -> Option<&Arc<Spec>> {
        self.history.specs.get(&self.planned_state()?.revision)
    }

    /// True if `state` orders the termination of a machine of `address`.
    fn is_pending_termination(
        &self,
        state: &ClusterState,
        address: &Address,
        id: &MachineId,
    ) -> bool {
        match self.cloud.machine(id) {
            Some(machine) => {
                machine.ownership.address == *address
                    && state.is_pending_termination(id, &machine.ownership)
            }
            // The cloud has forgotten the machine and its tags.
            None => {
                state
                    .operations
                    .get(address)
                    .is_some_and(|operation| operation.pending_termination.contains(id))
                    || state
                        .wave_of(address)
                        .is_some_and(|wave| wave.phase == Phase::Terminate)
            }
        }
    }

    /// Returns the nodes that the live machines of `address` run as.
    fn nodes_at(&self, address: &Address) -> impl Iterator<Item = SimNode> {
        self.cloud
            .live_machines_at(address)
            .filter_map(|machine| self.cloud.node_of_machine(machine))
    }

    /// Returns the request that is being sent and its action, if that is the event.
    const fn request(&self) -> Option<(&SentCall, &Action)> {
        match self.event {
            Event::Sending(sent) => Some((sent, &sent.call.action)),
            _ => None,
        }
    }

    /// Returns the member of a machine.
    fn member_of(&self, machine: &MachineId) -> Option<&Address> {
        self.cloud
            .machine(machine)
            .map(|machine| &machine.ownership.address)
    }
}
