//! Events and observations of a run, for the invariants. Nothing comes from the state of the
//! planner, which may be wrong.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Address, Approval, Authority, BlockedCondition, BootInstant, Call, ClusterState, Epoch,
    Generation, Inventory, Machine, MachineId, MachineState, Node, NodeId, Operation, Outcome,
    Policy, RevisionId, Spec, SwarmView, Timestamp, Token, VolumeId,
};

/// Maximum number of cluster states and writes that are kept. Requests arrive at most 5 minutes
/// late.
const MAX_STATES: usize = 512;

/// History of one run. Times are milliseconds of virtual time.
#[derive(Debug, Clone, Default)]
pub(crate) struct History {
    pub(crate) policy: Policy,
    /// True if the machines are hosts that Kit cannot create.
    pub(crate) has_hosts: bool,
    /// All committed revisions.
    pub(crate) specs: BTreeMap<RevisionId, Arc<Spec>>,
    /// The committed cluster state.
    pub(crate) state: Option<Arc<ClusterState>>,
    pub(crate) committed_at: Timestamp,
    /// The first cluster state of each epoch.
    pub(crate) epochs: BTreeMap<Epoch, Committed>,
    /// Writes of the cluster state, by controller and epoch.
    pub(crate) writes: BTreeMap<(Address, Epoch), Write>,
    /// The writes since the last commit. Those that open no lease keep the epoch.
    pub(crate) proposed: Vec<(ClusterState, Write)>,
    /// Idempotency tokens and their requests.
    pub(crate) tokens: BTreeMap<Token, String>,
    /// Managers that Kit stopped.
    pub(crate) disruptions: BTreeMap<Address, Disruption>,
    pub(crate) voter_since: BTreeMap<NodeId, Timestamp>,
    pub(crate) voter_down_since: BTreeMap<NodeId, Timestamp>,
    /// Last time when the voter of a member answered again.
    pub(crate) voter_back_at: BTreeMap<Address, Timestamp>,
    /// One that answers, but is drained or has a second machine, has no time.
    pub(crate) worker_down_since: BTreeMap<Address, Option<Timestamp>>,
    /// The last time with too few running managers for a quorum.
    pub(crate) no_quorum: Option<Span>,
    /// The last time with too few managers that answer, whether or not their machines run.
    pub(crate) no_answers: Option<Span>,
    /// Last time at which so many voters had no machine that the others were no majority.
    pub(crate) majority_terminated_at: Option<Timestamp>,
    /// Time since a volume has the tag of a formed Swarm.
    pub(crate) formed_since: Option<Timestamp>,
    /// Members and slots for which a machine was requested since Kit last terminated one for their removal.
    pub(crate) created: BTreeSet<Address>,
    /// Token of each generation.
    pub(crate) generations: BTreeMap<(Address, Generation), Token>,
    /// Time of the last election.
    pub(crate) elected_at: Timestamp,
    pub(crate) leader: Option<Address>,
    /// Machines created since the member was healthy, or since an operator resumed it.
    pub(crate) creations: BTreeMap<Address, Vec<Creation>>,
    /// Volumes that members had when the operator ordered or approved their replacement.
    pub(crate) released_volumes: BTreeSet<VolumeId>,
    /// Generation of the operation that was open at such an order. Its volume may still be on its way.
    pub(crate) released_generations: BTreeSet<(Address, Generation)>,
    /// The last request for each address.
    pub(crate) repeats: BTreeMap<Address, Repeat>,
    /// Workers that a person promoted.
    pub(crate) promoted: BTreeSet<Address>,
    /// Last time when a person changed who votes.
    pub(crate) voters_changed_at: Option<Timestamp>,
    /// Members that an operator allowed to join as a new node.
    pub(crate) may_rejoin: BTreeSet<Address>,

    /// Members and generations for which a request to reboot was sent. A recovery keeps the
    /// generation.
    pub(crate) rebooted: BTreeSet<(Address, Generation)>,
    /// Number of tasks on each node that has any. `None` in a Swarm without services.
    pub(crate) tasks: Option<BTreeMap<NodeId, u32>>,
}

/// Start of a condition, and its end if it is over.
pub(crate) type Span = (Timestamp, Option<Timestamp>);

/// Committed cluster state.
#[derive(Debug, Clone)]
pub(crate) struct Committed {
    pub(crate) state: Arc<ClusterState>,
    pub(crate) at: Timestamp,
    /// Epoch and time of the first later commit by another controller.
    pub(crate) replaced: Option<(Epoch, Timestamp)>,
}

/// Write of the cluster state.
#[derive(Debug, Clone)]
pub(crate) struct Write {
    pub(crate) started_at: Timestamp,
    /// Observation that the write is based on.
    pub(crate) view: View,
    pub(crate) committed: bool,
}

/// Last observation of a controller or an operator.
#[derive(Debug, Clone, Default)]
pub(crate) struct View {
    pub(crate) inventory: Option<Arc<Inventory>>,
    pub(crate) swarm: Option<Arc<SwarmView>>,
    /// True if the last listing failed.
    pub(crate) listing_failed: bool,
    /// First complete listing without a machine of the member, on the observer's boot clock.
    pub(crate) absent_since: BTreeMap<Address, BootInstant>,
    /// Members and slots with only terminated machines in the last listing that showed any.
    pub(crate) seen_dead: BTreeSet<Address>,
}

impl View {
    /// Returns the nodes in the last list of the Swarm.
    pub(crate) fn nodes(&self) -> &[Node] {
        self.swarm.as_ref().map_or(&[], |swarm| &swarm.nodes)
    }

    /// Returns one of them. They are in order of ID.
    pub(crate) fn node(&self, id: &NodeId) -> Option<&Node> {
        let nodes = self.nodes();
        nodes.get(nodes.binary_search_by_key(&id, |node| &node.id).ok()?)
    }

    /// Returns the nodes of a member or slot.
    pub(crate) fn nodes_of<'a>(&'a self, address: &'a Address) -> impl Iterator<Item = &'a Node> {
        self.swarm.iter().flat_map(|swarm| swarm.nodes_of(address))
    }

    /// Returns the machines in the last listing.
    pub(crate) fn machines(&self) -> impl Iterator<Item = &Machine> {
        self.inventory
            .iter()
            .flat_map(|inventory| &inventory.machines)
    }

    /// Returns the listed state of a machine.
    pub(crate) fn state_of(&self, id: &MachineId) -> Option<MachineState> {
        Some(self.machines().find(|machine| machine.id == *id)?.state)
    }
}

/// Manager that Kit stopped, rebooted, demoted or terminated.
#[derive(Debug, Clone)]
pub(crate) struct Disruption {
    pub(crate) what: &'static str,
    /// True once it stopped answering. The request takes effect later than the lease check.
    pub(crate) was_down: bool,
    /// True if it is part of an update, and not of a repair.
    pub(crate) is_planned: bool,
    /// Time when it was healthy again, or removed as intended.
    pub(crate) ended_at: Option<Timestamp>,
}

#[derive(Debug, Clone)]
pub(crate) struct Creation {
    pub(crate) generation: Generation,
    /// True if Kit terminated it before it was healthy.
    pub(crate) failed: bool,
}

/// Repeated requests without an effect.
#[derive(Debug, Clone)]
pub(crate) struct Repeat {
    pub(crate) what: String,
    pub(crate) count: u32,
    /// True if the member was down since. If it recovers, the requests had an effect.
    pub(crate) was_down: bool,
}

/// Sender of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Actor {
    Controller { member: Address, machine: MachineId },
    Operator(Purpose),
}

/// Command of an operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// `kitc apply`: create the cluster.
    Bootstrap,
    /// `kitc recover`: start the Swarm again after the loss of its managers.
    Recover,
    /// `kitc apply --allow-outage`: replace the only manager.
    Outage,
}

/// Request after the lease check.
#[derive(Debug, Clone)]
pub(crate) struct SentCall {
    pub(crate) at: Timestamp,
    pub(crate) by: Actor,
    pub(crate) call: Call,
    pub(crate) step: kit_sim::CallStep,
    /// Last observation of the sender.
    pub(crate) view: View,
}

/// Event that the invariants check.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Event<'a> {
    /// A cluster state was committed.
    Committed {
        old: Option<&'a ClusterState>,
        new: &'a ClusterState,
    },
    /// A request passed the lease check and is being sent.
    Sending(&'a SentCall),
    /// A request was executed.
    Executed {
        sent: &'a SentCall,
        outcome: &'a Outcome,
        late: Duration,
        /// True if the node of the named machine was ready before.
        was_ready: bool,
    },
    /// A controller is about to stop the local Docker Engine, so that another manager becomes
    /// leader.
    TransferringLeadership { member: &'a Address, view: &'a View },
    /// The plan of a controller has a condition that concerns the space in the cluster state, or
    /// another member.
    Waits(&'a BlockedCondition),
    /// Anything else, with the voters after it.
    Changed(&'a [kit_sim::SimNode]),
}

impl History {
    /// Returns the committed revision.
    pub(crate) fn spec(&self) -> Option<&Arc<Spec>> {
        self.specs.get(&self.state.as_ref()?.revision)
    }

    /// Returns the operation of a member or slot in the committed cluster state.
    pub(crate) fn operation(&self, address: &Address) -> Option<&Operation> {
        self.state.as_ref()?.operations.get(address)
    }

    /// Returns its operation or batch.
    pub(crate) fn intent(&self, address: &Address) -> Option<&Operation> {
        self.state.as_ref()?.intent(address)
    }

    /// Returns the cluster state that opened the lease, if `authority` is a committed one.
    pub(crate) fn leased_state(&self, authority: Authority) -> Option<&ClusterState> {
        let Authority::Lease(epoch) = authority else {
            return None;
        };
        Some(&self.epochs.get(&epoch)?.state)
    }

    /// Returns the write that opened the lease of a request, if a controller sends it under one.
    pub(crate) fn lease_write(&self, sent: &SentCall) -> Option<&Write> {
        match (&sent.by, sent.call.authority) {
            (Actor::Controller { member, .. }, Authority::Lease(epoch)) => {
                self.write(member, epoch)
            }
            _ => None,
        }
    }

    /// Returns the write of a controller that is being committed as `state`.
    pub(crate) fn write_of(&self, state: &ClusterState) -> Option<&Write> {
        let mut proposed = self.proposed.iter();
        proposed.find_map(|(other, write)| (other == state).then_some(write))
    }

    /// True if the committed cluster state has this approval.
    pub(crate) fn is_approved(&self, approval: &Approval) -> bool {
        self.state
            .as_ref()
            .is_some_and(|state| state.approvals.contains(approval))
    }

    /// Returns the write of a controller in an epoch.
    pub(crate) fn write(&self, member: &Address, epoch: Epoch) -> Option<&Write> {
        self.writes.get(&(member.clone(), epoch))
    }

    /// Records the start of a write.
    pub(crate) fn note_write(&mut self, member: &Address, state: &ClusterState, write: Write) {
        let epoch = state.epoch;
        self.proposed.push((state.clone(), write.clone()));
        // Before a restart, the controller may have tried the same epoch.
        let key = (member.clone(), epoch);
        if self.writes.get(&key).is_none_or(|former| !former.committed) {
            self.writes.insert(key, write);
        }
        // The requests of its earlier leases are sent, so their observations only take memory.
        let earlier = self
            .writes
            .range_mut((member.clone(), Epoch(0))..(member.clone(), epoch))
            .rev();
        for (_, write) in earlier.filter(|(_, write)| write.committed).take(2) {
            write.view = View::default();
        }
        while self.writes.len() > MAX_STATES {
            self.writes.pop_first();
        }
    }

    /// Records a committed cluster state.
    pub(crate) fn note_committed(&mut self, state: Arc<ClusterState>, at: Timestamp) {
        self.proposed.clear();
        // The last commit has marked all epochs of other holders before its own.
        let last = self
            .state
            .as_ref()
            .filter(|last| last.holder == state.holder);
        let from = last.map_or(Epoch(0), |last| last.epoch.min(state.epoch));
        for (_, committed) in self.epochs.range_mut(from..state.epoch) {
            if committed.replaced.is_none() && committed.state.holder != state.holder {
                committed.replaced = Some((state.epoch, at));
            }
        }
        self.epochs.entry(state.epoch).or_insert_with(|| Committed {
            state: Arc::clone(&state),
            at,
            replaced: None,
        });
        while self.epochs.len() > MAX_STATES {
            self.epochs.pop_first();
        }
        // Failures count for one revision.
        if self
            .state
            .as_ref()
            .is_some_and(|old| old.revision != state.revision)
        {
            self.creations.clear();
            self.repeats.clear();
        }
        // An approval resets the failures, also if the operator got no answer to its commit.
        for approval in &state.approvals {
            if !self.is_approved(approval) {
                self.creations.remove(approval.address());
                self.repeats.remove(approval.address());
            }
        }
        self.state = Some(state);
        self.committed_at = at;
    }
}
