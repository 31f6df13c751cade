//! Observed machines, volumes and nodes, grouped by member; the health of each member; the loaded
//! revisions.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use itertools::Itertools as _;
use kit_model::{
    Address, ClusterState, ContentHash, EnsembleReport, Inventory, Machine, MachineId,
    MachineState, Node, NodeId, NodeRole, NodeState, OwnershipTags, Reachability, RevisionId, Role,
    Spec, SwarmView, Token, Volume, VolumeState, Wording,
};
use rustc_hash::FxHashMap;

use crate::observation::quorum::{leaving_ensemble_members, recorded_voters};

/// One observation, grouped by address.
pub(crate) struct ObservedState<'a> {
    pub(crate) spec: &'a Spec,
    pub(crate) inventory: &'a Inventory,
    pub(crate) swarm: &'a SwarmView,
    members: FxHashMap<&'a Address, ObservedMember<'a>>,
    nothing: ObservedMember<'a>,
    /// Observed members and slots that the revision does not have, in order of address.
    pub(crate) removed: Vec<&'a Address>,
    /// IP addresses of all members, once they are needed.
    pinned_ips: OnceCell<Arc<BTreeSet<IpAddr>>>,
    /// Services with data on each node, once `DataView` needs them: the index of each, and whether
    /// it lives there.
    pub(crate) data_owners: OnceCell<FxHashMap<NodeId, Vec<(usize, bool)>>>,
}

/// Observed machines, volumes and nodes of one member or slot, each in order of ID.
#[derive(Default)]
pub struct ObservedMember<'a> {
    pub machines: Vec<&'a Machine>,
    pub volumes: Vec<&'a Volume>,
    pub nodes: Vec<&'a Node>,
    pub(crate) ensemble: Option<&'a EnsembleReport>,
    /// Its health, once [`ObservedState::health_of`] has assessed it.
    pub(crate) health: OnceCell<Option<MemberHealth>>,
}

/// Groups an observation by address. With `spec`, it leaves out the hosts that count as gone, and
/// the nodes that may be forged.
#[must_use]
pub fn observe_members<'a>(
    spec: Option<&Spec>,
    inventory: &'a Inventory,
    swarm: &'a SwarmView,
) -> BTreeMap<&'a Address, ObservedMember<'a>> {
    by_address(spec, inventory, swarm).into_iter().collect()
}

fn by_address<'a>(
    spec: Option<&Spec>,
    inventory: &'a Inventory,
    swarm: &'a SwarmView,
) -> FxHashMap<&'a Address, ObservedMember<'a>> {
    let mut members: FxHashMap<&Address, ObservedMember<'_>> = FxHashMap::default();
    members.reserve(swarm.nodes.len());
    // Kit cannot terminate a host that does not answer. Once an operator removes it from the
    // file, it counts as gone.
    let is_given_up = |machine: &Machine| {
        inventory.is_unreachable(&machine.id)
            && spec.is_some_and(|spec| !spec.contains(&machine.ownership.address))
    };
    for machine in inventory
        .machines
        .iter()
        .filter(|machine| !is_given_up(machine))
    {
        members
            .entry(&machine.ownership.address)
            .or_default()
            .machines
            .push(machine);
    }
    for volume in &inventory.volumes {
        members
            .entry(&volume.ownership.address)
            .or_default()
            .volumes
            .push(volume);
    }
    for node in &swarm.nodes {
        let Some(address) = &node.address else {
            continue;
        };
        // A worker at a manager's IP is that member's node only if a manager recorded it: an IP
        // can be forged in a network.
        let is_worker = node.role == NodeRole::Worker && node.manager.is_none() && node.is_ready();
        let is_manager = || {
            spec.and_then(|spec| spec.group_of(address))
                .is_some_and(|group| group.role == Role::Manager)
        };
        if !(is_worker && is_manager()) || node.is_recorded_as(address) {
            members.entry(address).or_default().nodes.push(node);
        }
    }
    for (address, report) in &swarm.ensembles {
        members.entry(address).or_default().ensemble = Some(report);
    }
    members
}

impl<'a> ObservedState<'a> {
    pub(crate) fn new(spec: &'a Spec, inventory: &'a Inventory, swarm: &'a SwarmView) -> Self {
        let members = by_address(Some(spec), inventory, swarm);
        let removed = members
            .keys()
            .copied()
            .filter(|address| !spec.contains(address))
            .sorted()
            .collect();
        Self {
            spec,
            inventory,
            swarm,
            members,
            nothing: ObservedMember::default(),
            removed,
            pinned_ips: OnceCell::new(),
            data_owners: OnceCell::new(),
        }
    }

    pub(crate) fn pinned_ips(&self) -> &Arc<BTreeSet<IpAddr>> {
        self.pinned_ips.get_or_init(|| self.spec.pinned_ips())
    }

    pub(crate) fn member(&self, address: &Address) -> &ObservedMember<'a> {
        self.members.get(address).unwrap_or(&self.nothing)
    }

    /// Returns the machine of `address` that was created with `token`.
    pub(crate) fn created_with(&self, address: &Address, token: &str) -> Option<&'a Machine> {
        self.member(address)
            .machines
            .iter()
            .copied()
            .find(|machine| machine.ownership.token.as_str() == token)
    }

    /// Returns the health of `address`, or `None` if the revision has no such group.
    pub(crate) fn health_of(&self, address: &Address) -> Option<MemberHealth> {
        let assess = |member: &ObservedMember<'_>| {
            Some(member.assess(
                self.spec.group_of(address)?.role,
                self.spec.has_volume(address),
            ))
        };
        match self.members.get(address) {
            Some(member) => *member.health.get_or_init(|| assess(member)),
            None => assess(&self.nothing),
        }
    }

    /// Returns the managers that the revision no longer has, and that still vote.
    pub(crate) fn removed_voters(&self) -> impl Iterator<Item = &Address> {
        let removed = self.removed.iter().copied();
        removed.filter(|address| {
            self.spec.is_in_manager_group(address) && self.member(address).may_vote()
        })
    }

    pub(crate) fn is_healthy(&self, address: &Address) -> bool {
        self.health_of(address)
            .is_some_and(|health| health.is_healthy())
    }
}

impl<'a> ObservedMember<'a> {
    /// Returns the health of this member. Of several machines, the newest one counts for volume and
    /// node.
    pub(crate) fn assess(&self, role: Role, has_volume: bool) -> MemberHealth {
        let machine = self.newest();
        let volume = match (self.volume().map(|volume| &volume.state), machine) {
            _ if !has_volume => VolumeHealth::NotNeeded,
            (Some(VolumeState::Held(holder)), Some(machine)) if holder.machine == machine.id => {
                if holder.attached {
                    VolumeHealth::Attached
                } else {
                    VolumeHealth::Busy
                }
            }
            (Some(VolumeState::Unknown), _) => VolumeHealth::Unknown,
            (Some(_), _) => VolumeHealth::Detached,
            (None, _) => VolumeHealth::Missing,
        };
        let voters = || {
            self.nodes
                .iter()
                .filter(|node| node.manager.is_some())
                .count()
        };
        let ensemble = || match machine.and_then(|machine| self.ensemble_on(machine)) {
            None => NodeHealth::Missing,
            Some(EnsembleReport { failure: None, .. }) => NodeHealth::Ready,
            Some(_) => NodeHealth::Down,
        };
        let node = match machine
            .and_then(|machine| self.node_of(machine))
            .map(|node| NodeHealth::of(role, node))
        {
            _ if role == Role::Plain => NodeHealth::NotNeeded,
            _ if role == Role::Stateful => ensemble(),
            Some(NodeHealth::Ready) if role == Role::Manager && voters() > 1 => {
                NodeHealth::StaleVoter
            }
            Some(health) => health,
            None => NodeHealth::Missing,
        };
        let machine = match (self.live().count(), machine) {
            (1, Some(machine)) => MachineHealth::Single(machine.state),
            (0, _) | (_, None) => MachineHealth::Missing,
            _ => MachineHealth::Several,
        };
        MemberHealth {
            machine,
            volume,
            node,
        }
    }

    /// Machines that are not terminated.
    pub fn live(&self) -> impl Iterator<Item = &'a Machine> + '_ {
        self.machines
            .iter()
            .copied()
            .filter(|machine| !machine.state.is_terminal())
    }

    /// True if one of its machines is not terminated.
    pub(crate) fn has_machine(&self) -> bool {
        self.live().next().is_some()
    }

    /// The newest machine that is not terminated.
    pub fn newest(&self) -> Option<&'a Machine> {
        self.live()
            .max_by_key(|machine| machine.ownership.generation)
    }

    /// True if a machine of a slot runs, with a ready node if its role has one.
    pub(crate) fn serves(&self, machine: &Machine, role: Role) -> bool {
        machine.is_running()
            && (role == Role::Plain || self.node_of(machine).is_some_and(Node::is_ready))
    }

    /// The newest terminated machine. A recovery does not change the generation; there, the token
    /// names the replaced machine.
    pub(crate) fn dead(&self) -> Option<&'a Machine> {
        let is_replaced = |machine: &Machine| {
            let ownership = &machine.ownership;
            let next = |other: &Machine| {
                Token::of_recovery(
                    &ownership.uid,
                    &ownership.address,
                    &machine.id,
                    &other.ownership.content,
                )
            };
            // A recovery keeps the generation, or uses that of the volume.
            let mut others = self.machines.iter().filter(|other| other.id != machine.id);
            others.any(|other| {
                other.ownership.generation <= ownership.generation
                    && other.ownership.token.has_stem_of(&next(other))
            })
        };
        let dead = self
            .machines
            .iter()
            .copied()
            .filter(|machine| machine.state.is_terminal() && !is_replaced(machine));
        dead.max_by_key(|machine| (machine.ownership.generation, &machine.id))
    }

    pub(crate) fn machine(&self, id: &MachineId) -> Option<&'a Machine> {
        self.machines
            .iter()
            .copied()
            .find(|machine| machine.id == *id)
    }

    /// The newest volume.
    pub fn volume(&self) -> Option<&'a Volume> {
        self.volumes
            .iter()
            .copied()
            .max_by_key(|volume| volume.ownership.generation)
    }

    /// True if one of its nodes has a vote, or is about to get one.
    pub(crate) fn may_vote(&self) -> bool {
        self.nodes.iter().any(|node| node.may_vote())
    }

    /// True if the Swarm lists a manager that answers.
    pub(crate) fn has_healthy_voter(&self) -> bool {
        self.nodes.iter().any(|node| node.is_healthy_voter())
    }

    /// True if the Swarm reports all nodes as down, or as unreachable voters.
    pub(crate) fn has_only_down_nodes(&self) -> bool {
        self.nodes
            .iter()
            .all(|node| !node.is_unknown() && (!node.is_ready() || is_unreachable(node)))
    }

    /// The node of `machine`. Of several, one that is ready, then one that votes. A node without
    /// engine labels comes after one that joins, because it may be from a former machine at the
    /// same IP address.
    pub(crate) fn node_of(&self, machine: &Machine) -> Option<&'a Node> {
        let OwnershipTags {
            address,
            generation,
            ..
        } = &machine.ownership;
        let own = self
            .nodes
            .iter()
            .copied()
            .filter(|node| node.generation == Some(*generation));
        own.min_by_key(|node| {
            let is_doubtful = !node.claims(address) && node.state != NodeState::Down;
            (
                node.state == NodeState::Down,
                is_doubtful,
                !node.is_ready(),
                node.manager.is_none(),
            )
        })
    }

    /// The report of `machine` about its ensemble.
    pub(crate) fn ensemble_on(&self, machine: &Machine) -> Option<&'a EnsembleReport> {
        self.ensemble
            .filter(|report| report.generation == machine.ownership.generation)
    }

    /// True if no machine can return as this node, which is required to remove it: each machine of
    /// the member is terminated, or serves as another node. The caller confirms that machines which
    /// are not listed are gone.
    pub(crate) fn is_gone(&self, node: &Node) -> bool {
        self.live()
            .all(|machine| self.runs_as_another_node(machine, node))
    }

    /// True if `machine` runs as another node that is ready, with its own state on the member's
    /// only volume.
    fn runs_as_another_node(&self, machine: &Machine, node: &Node) -> bool {
        let serves = self
            .node_of(machine)
            .is_some_and(|own| own.id != node.id && own.is_ready());
        let has_own_state = match self.volumes[..] {
            // Without a volume, the state is on the machine's own disk.
            [] => true,
            [volume] => volume
                .holder()
                .is_some_and(|holder| holder.machine == machine.id && holder.attached),
            _ => false,
        };
        let is_down = matches!(node.state, NodeState::Down | NodeState::Disconnected);
        machine.is_running() && is_down && serves && has_own_state
    }
}

/// True for a voter that the leader does not reach.
pub(crate) fn is_unreachable(node: &Node) -> bool {
    node.manager
        .is_some_and(|status| status.reachability == Reachability::Unreachable)
}

/// Health of a member or slot: its machine, its volume and its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MemberHealth {
    pub(crate) machine: MachineHealth,
    pub(crate) volume: VolumeHealth,
    /// The node of its machine.
    pub(crate) node: NodeHealth,
}

/// Machines of a member that are not terminated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MachineHealth {
    /// None is listed.
    Missing,
    /// One, in this state.
    Single(MachineState),
    Several,
}

/// Volume of a member, as its machine sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum VolumeHealth {
    /// The member has no volume.
    NotNeeded,
    /// Attached to the member's machine.
    Attached,
    /// Being attached to the member's machine, or detached from it.
    Busy,
    /// The provider does not report its state.
    Unknown,
    /// Not attached to the member's machine.
    Detached,
    /// Not listed.
    Missing,
}

/// Swarm node of a machine, or its ensemble.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeHealth {
    /// The machine is not part of the Swarm.
    NotNeeded,
    /// Ready. A manager is also reachable in the Raft group.
    Ready,
    /// Ready, but the Swarm lists a second voter at its address.
    StaleVoter,
    /// Ready, but not a voter yet, although its member is a manager.
    NotPromoted,
    /// The Swarm does not report its state, as after an election. Never treated as down.
    Unknown,
    /// Not ready, or not reachable. Or the server is not healthy.
    Down,
    /// The Swarm does not list a node of this machine. Or the machine has not reported the state of
    /// its ensemble.
    Missing,
}

impl MemberHealth {
    /// True if one machine runs with its volume, and its node is ready without a stale voter.
    pub(crate) const fn is_healthy(&self) -> bool {
        matches!(self.machine, MachineHealth::Single(MachineState::Running))
            && self.volume.is_ready()
            && matches!(self.node, NodeHealth::NotNeeded | NodeHealth::Ready)
    }

    /// True if the machine may run with its volume. An unknown state never counts as lost.
    pub(crate) const fn may_run(&self) -> bool {
        match (self.machine, self.volume) {
            (_, VolumeHealth::Missing) => false,
            (MachineHealth::Several | MachineHealth::Single(MachineState::Unknown), _) => true,
            (MachineHealth::Single(MachineState::Running), volume) => {
                !matches!(volume, VolumeHealth::Detached)
            }
            _ => false,
        }
    }
}

impl VolumeHealth {
    pub(crate) const fn is_ready(self) -> bool {
        matches!(self, Self::NotNeeded | Self::Attached)
    }
}

impl NodeHealth {
    /// True if the node serves its member.
    pub(crate) const fn is_ready(self) -> bool {
        matches!(self, Self::Ready | Self::StaleVoter)
    }

    fn of(role: Role, node: &Node) -> Self {
        match role {
            Role::Manager if node.is_healthy_voter() => Self::Ready,
            Role::Manager if node.is_ready() && node.manager.is_none() => Self::NotPromoted,
            Role::Worker if node.is_ready() => Self::Ready,
            _ if node.is_unknown() => Self::Unknown,
            _ => Self::Down,
        }
    }
}

/// Loaded revisions that the cluster state references.
#[derive(Debug, Clone, Default)]
pub struct Specs {
    loaded: BTreeMap<RevisionId, Arc<Spec>>,
}

impl Specs {
    /// Adds a revision.
    pub fn insert(&mut self, spec: Arc<Spec>) {
        self.loaded.insert(spec.revision.clone(), spec);
    }

    /// Returns a revision if it is loaded.
    #[must_use]
    pub fn get(&self, revision: &RevisionId) -> Option<&Arc<Spec>> {
        self.loaded.get(revision)
    }

    /// Returns the committed revision with its current counts, if it is loaded.
    pub(crate) fn committed(&self, state: &ClusterState) -> Option<Arc<Spec>> {
        Some(self.get(&state.revision)?.scaled(state))
    }

    /// Returns the revisions with the current counts in the committed one. The others have their
    /// maximum, so that a repair can use the last good revision for each slot.
    #[must_use]
    pub fn scaled(&self, state: &ClusterState) -> Self {
        let scaled = |spec: &Arc<Spec>| {
            if spec.revision == state.revision {
                spec.scaled(state)
            } else {
                spec.at_maximum().with_slots_of(state)
            }
        };
        self.loaded.values().map(scaled).collect()
    }

    /// Applies [`Spec::with_current_hashes`] of each revision.
    pub(crate) fn use_current_hashes(&self, inventory: &mut Arc<Inventory>) {
        for spec in self.loaded.values() {
            if let Some(converted) = spec.with_current_hashes(inventory) {
                *inventory = Arc::new(converted);
            }
        }
    }

    /// Returns the first revision in which the machine of `address` has this content.
    pub(crate) fn with_content(&self, address: &Address, content: &ContentHash) -> Option<&Spec> {
        self.loaded
            .values()
            .map(Arc::as_ref)
            .find(|spec| spec.content_of(address) == Some(content))
    }

    /// Returns the newest loaded revision that has the member `address`.
    pub(crate) fn with_member(
        &self,
        state: &ClusterState,
        address: &Address,
    ) -> Option<&Arc<Spec>> {
        state
            .revisions()
            .filter_map(|revision| self.get(revision))
            .find(|spec| spec.members.contains_key(address))
    }

    /// Returns a former revision while managers that the committed one removes may still vote. A
    /// recovery of the quorum needs them.
    #[must_use]
    pub fn with_removed_voters(
        &self,
        state: &ClusterState,
        inventory: &Inventory,
    ) -> Option<Arc<Spec>> {
        let committed = self.get(&state.revision)?;
        let voters = recorded_voters(state, committed, inventory);
        let removed = voters.keys().filter(|address| !committed.contains(address));
        let revisions = removed.filter_map(|address| self.with_member(state, address));
        revisions.max_by_key(|spec| spec.managers().len()).cloned()
    }

    /// Returns the revisions that a plan needs and that are not loaded.
    #[must_use]
    pub fn missing(&self, state: &ClusterState) -> Vec<RevisionId> {
        let needed = std::iter::once(&state.revision)
            .chain(state.revisions_in_use())
            .chain(self.unfinished(state));
        let missing =
            BTreeSet::from_iter(needed.filter(|revision| !self.loaded.contains_key(*revision)));
        missing.into_iter().cloned().collect()
    }

    /// Returns the history while a manager or a member of an ensemble may be left from it. Only an
    /// earlier revision can create its machine again.
    fn unfinished<'a>(&self, state: &'a ClusterState) -> &'a [RevisionId] {
        let has_leavers = self.get(&state.revision).is_some_and(|spec| {
            let mut members = state.voters.members.iter().chain(state.operations.keys());
            members.any(|address| spec.is_in_manager_group(address) && !spec.contains(address))
                || leaving_ensemble_members(state, spec).next().is_some()
        });
        if has_leavers { &state.history } else { &[] }
    }

    /// Removes the revisions that the cluster state does not reference.
    pub fn retain(&mut self, state: &ClusterState) {
        self.loaded
            .retain(|revision, _| state.revisions().any(|named| named == revision));
    }
}

impl FromIterator<Arc<Spec>> for Specs {
    fn from_iter<T: IntoIterator<Item = Arc<Spec>>>(specs: T) -> Self {
        Self {
            loaded: specs
                .into_iter()
                .map(|spec| (spec.revision.clone(), spec))
                .collect(),
        }
    }
}

/// Describes the state of a machine: `machine i-1 is stopped`.
#[must_use]
pub fn describe_machine(machine: &Machine, wording: Wording) -> String {
    match (wording, machine.state) {
        (Wording::Hosts, MachineState::Stopped | MachineState::Terminated) => {
            "Docker is stopped".into()
        }
        (_, state) => format!("machine {} {}", machine.id, machine_state(state)),
    }
}

/// A machine's state as the end of a sentence: `is stopped`.
#[must_use]
pub const fn machine_state(state: MachineState) -> &'static str {
    match state {
        MachineState::Pending => "is starting",
        MachineState::Running => "is running",
        MachineState::Stopping => "is stopping",
        MachineState::Stopped => "is stopped",
        MachineState::ShuttingDown => "is terminating",
        MachineState::Terminated => "is terminated",
        MachineState::Unknown => "is in an unknown state",
    }
}
