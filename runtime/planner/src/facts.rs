//! Facts about one observation. The gate and the life cycle read no clock: they ask here whether a
//! limit is over, and get the rest of it only for their conditions.

pub(crate) mod capacity;
mod data;
pub(crate) mod groups;
mod images;
pub(crate) mod member;
mod service_index;
pub(crate) mod services;
mod settings;
pub(crate) mod traffic;
mod waves;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Address, Availability, ClusterState, Condition, Generation, GroupSpec, Inventory, Machine,
    MachineRequest, Node, NodeId, Now, OperationKind, Phase, Policy, RevisionId, Role, Spec,
    SwarmService, SwarmView, Token,
};
use rustc_hash::FxHashMap;

use crate::facts::capacity::Capacity;
use crate::facts::groups::Census;
use crate::facts::member::{MemberContext, is_being_demoted};
use crate::facts::service_index::ServiceIndex;
use crate::facts::services::Shortfalls;
use crate::facts::traffic::Proxy;
use crate::observation::grouped;
use crate::observation::members::{ObservedState, Specs};
use crate::observation::quorum::Voters;
use crate::reconcile_state::timers::Timer;
use crate::reconcile_state::{Absence, Reboot, ReconcileState};
use crate::repair::leader_request;
use crate::scheduling::budget::ServiceHealth;
use crate::scheduling::data_moves::DataMove;
use crate::scheduling::images::StayingNodes;
use crate::step::{StepResult, outcome_unknown, wait_until};

/// Everything that one planning run knows before it decides anything. It is read only.
pub(crate) struct Facts<'a> {
    pub(crate) specs: &'a Specs,
    pub(crate) spec: &'a Spec,
    pub(crate) inventory: &'a Inventory,
    pub(crate) swarm: &'a SwarmView,
    pub(crate) state: &'a ClusterState,
    pub(crate) reconcile_state: &'a ReconcileState,
    pub(crate) policy: &'a Policy,
    pub(crate) me: &'a Address,
    /// Each comparison with it goes through [`Self::timer`].
    pub(crate) now: Now,
    pub(crate) next_timer: Cell<Option<Duration>>,
    pub(crate) observed: &'a ObservedState<'a>,
    pub(crate) voters: Voters,
    /// Labels that wait for their data. In `spec`, only its home has each.
    pub(crate) data_moves: &'a [DataMove<'a>],
    /// Number of machines in each group, with requested ones, once it is needed.
    pub(crate) group_sizes: OnceCell<BTreeMap<&'a str, usize>>,
    /// Configuration of workers without a group in the revision, once it is needed.
    removed_workers: OnceCell<GroupSpec>,
    /// Health of the Swarm's services, once it is needed.
    services: OnceCell<Vec<ServiceHealth<'a>>>,
    /// Addresses of the nodes that the running update has created, once they are needed.
    updated_nodes: OnceCell<FxHashMap<&'a NodeId, &'a Address>>,
    pub(crate) reads_tasks: Cell<bool>,
    /// Tasks and sizes of nodes, once they are needed.
    capacity: OnceCell<Capacity<'a>>,
    /// Counts of each group, once they are needed.
    censuses: RefCell<BTreeMap<&'a str, Census>>,
    /// The gate asks for the following ones for each node of a wave. Each has a method that fills it.
    service_index: OnceCell<ServiceIndex<'a>>,
    stopped_services: OnceCell<Vec<&'a SwarmService>>,
    unknown_node: OnceCell<Option<&'a Node>>,
    staying_nodes: OnceCell<StayingNodes<'a>>,
    mesh_ports: OnceCell<BTreeSet<u16>>,
    witnesses: OnceCell<Vec<&'a Node>>,
    proxies: OnceCell<Vec<Proxy<'a>>>,
    are_waves_untouched: OnceCell<bool>,
    drained_in_waves: OnceCell<FxHashMap<&'a str, Vec<&'a Node>>>,
    shortfalls: RefCell<BTreeMap<Duration, Shortfalls<'a>>>,
    /// Machines that are not terminated, once they are needed.
    machines_by_ip: OnceCell<FxHashMap<Option<IpAddr>, Vec<&'a Machine>>>,
}

impl<'s> Facts<'s> {
    pub(crate) fn new(
        specs: &'s Specs,
        observed: &'s ObservedState<'s>,
        state: &'s ClusterState,
        reconcile_state: &'s ReconcileState,
        policy: &'s Policy,
        me: &'s Address,
        now: Now,
    ) -> Self {
        Self {
            specs,
            spec: observed.spec,
            inventory: observed.inventory,
            swarm: observed.swarm,
            state,
            reconcile_state,
            policy,
            me,
            now,
            next_timer: Cell::new(None),
            group_sizes: OnceCell::new(),
            observed,
            voters: Voters::of(observed.swarm),
            data_moves: &[],
            removed_workers: OnceCell::new(),
            services: OnceCell::new(),
            updated_nodes: OnceCell::new(),
            reads_tasks: Cell::new(false),
            capacity: OnceCell::new(),
            censuses: RefCell::default(),
            service_index: OnceCell::new(),
            stopped_services: OnceCell::new(),
            unknown_node: OnceCell::new(),
            staying_nodes: OnceCell::new(),
            mesh_ports: OnceCell::new(),
            witnesses: OnceCell::new(),
            proxies: OnceCell::new(),
            are_waves_untouched: OnceCell::new(),
            drained_in_waves: OnceCell::new(),
            shortfalls: RefCell::default(),
            machines_by_ip: OnceCell::new(),
        }
    }

    /// Returns the committed revision, or for a removed member the last one that has it.
    pub(crate) fn revision_of(&self, address: &Address) -> &'s RevisionId {
        self.specs
            .with_member(self.state, address)
            .map_or(&self.spec.revision, |spec| &spec.revision)
    }

    /// Returns the time that is left of `duration`, and records it for `Plan::next_timer`.
    pub(crate) fn timer(&self, duration: Duration, elapsed: Duration) -> Duration {
        let left = duration.saturating_sub(elapsed);
        if !left.is_zero() && self.next_timer.get().is_none_or(|next| left < next) {
            self.next_timer.set(Some(left));
        }
        left
    }

    /// Asks for a plan at each observation. No timer can tell when a limit of the wall clock is over,
    /// because that clock may jump.
    pub(crate) fn watch_wall_clock(&self) {
        self.timer(Duration::from_millis(1), Duration::ZERO);
    }

    /// Returns the number of requests that fit into the next lease.
    pub(crate) fn max_requests(&self) -> usize {
        self.reconcile_state.pace.max_requests(self.policy)
    }

    /// Returns the text for the platform: `machines` in a cloud, and `hosts` on existing hosts.
    pub(crate) fn words<'t>(&self, machines: &'t str, hosts: &'t str) -> &'t str {
        self.inventory.wording().choose(machines, hosts)
    }

    /// Returns the time for which a timer has run, if it runs.
    pub(crate) fn elapsed(&self, timer: Timer, subject: &str) -> Option<Duration> {
        Some(
            self.now
                .since(self.reconcile_state.timers.get(timer, subject)?.since),
        )
    }

    /// Returns the time until a timer reaches `limit`. All of it is left if the timer does not run.
    pub(crate) fn left(&self, timer: Timer, subject: &str, limit: Duration) -> Duration {
        self.elapsed(timer, subject)
            .map_or(limit, |elapsed| self.timer(limit, elapsed))
    }

    pub(crate) fn healthy_left(&self, address: &Address, limit: Duration) -> Duration {
        self.left(Timer::Healthy, address.as_str(), limit)
    }

    /// [`Self::left`] from the start of an operation, or of the present phase of a wave.
    pub(crate) fn operation_left(&self, address: &Address, limit: Duration) -> Duration {
        let subject = self
            .state
            .wave_of(address)
            .map_or(address.as_str(), |wave| &wave.group);
        self.left(Timer::Operation, subject, limit)
    }

    /// [`Self::left`] from the commit that closed the readiness port of a member or wave.
    pub(crate) fn port_closed_left(&self, address: &Address, limit: Duration) -> Duration {
        match self.state.wave_of(address) {
            Some(_) => self.operation_left(address, limit),
            // Only this plan closes it.
            None if !self.spec.contains(address)
                && self
                    .state
                    .intent(address)
                    .is_some_and(|it| !matches!(it.phase, Phase::Drain | Phase::Terminate)) =>
            {
                limit
            }
            None => self.left(Timer::PortClosed, address.as_str(), limit),
        }
    }

    /// Progress of the reboot of `address`, and the time since then.
    pub(crate) fn reboot(&self, address: &Address) -> (&'s Reboot, Duration) {
        self.reconcile_state.reboot(address, self.now)
    }

    /// Checks that no reboot, drain or demotion of a member can still take effect. Its operation stays
    /// open until then, because nothing else would take it back.
    pub(crate) fn check_settled(&self, member: &MemberContext<'_>) -> StepResult {
        self.check_reboot_settled(&member.address)?;
        if member.address.slot().is_some() {
            // The paused node of a second machine has no proven slot while a listing lacks it.
            self.check_listing()?;
        }
        for node in member.observed.nodes.iter() {
            if let Some(elapsed) = self.reconcile_state.node_request_for(&node.id, self.now) {
                return Err(Condition::LateRequest {
                    left: self.timer(self.policy.settle_time, elapsed),
                }
                .into());
            }
            if is_being_demoted(node) && member.is_manager() {
                return Err(Condition::Demoting {
                    node: node.id.clone(),
                }
                .into());
            }
        }
        Ok(())
    }

    pub(crate) fn check_reboot_settled(&self, address: &Address) -> StepResult {
        match self.reboot(address) {
            (Reboot::Unconfirmed { .. }, elapsed) if elapsed < self.policy.settle_time => {
                Err(outcome_unknown(
                    self.words("reboot machine", "reboot host"),
                    self.timer(self.policy.settle_time, elapsed),
                )
                .into())
            }
            _ => Ok(()),
        }
    }

    /// Returns the time for which an earlier request may still give `address` a running machine.
    pub(crate) fn creation_left(&self, address: &Address) -> Duration {
        let mut unfinished = self.inventory.unfinished.iter();
        if self.inventory.creates_in_steps
            && self.inventory.complete
            && !unfinished.any(|machine| machine.address == *address)
        {
            return Duration::ZERO;
        }
        self.timer(
            self.policy.settle_time,
            self.reconcile_state.unconfirmed_for(address, self.now),
        )
    }

    /// Checks that [`Self::creation_left`] is over.
    pub(crate) fn check_no_late_machine(&self, address: &Address) -> StepResult {
        wait_until(self.creation_left(address), |left| {
            outcome_unknown(self.words("create machine", "set up host"), left)
        })
    }

    /// True if the provider has confirmed a creation, and still does not list its machine.
    ///
    /// # Errors
    /// If only the next listing is late enough to decide that.
    pub(crate) fn is_creation_lost(&self, address: &Address, token: &Token) -> StepResult<bool> {
        match [self.inventory.at, self.now]
            .map(|at| self.reconcile_state.retries.is_lost(address, token, at))
        {
            [false, true] => Err(outcome_unknown(
                self.words("create machine", "set up host"),
                Duration::ZERO,
            )
            .into()),
            [is_lost, _] => Ok(is_lost),
        }
    }

    /// True for a manager of the revision, and for a removed one as long as it may vote.
    pub(crate) fn is_manager(&self, address: &Address) -> bool {
        self.spec.is_in_manager_group(address)
            && (self.spec.members.contains_key(address) || self.observed.member(address).may_vote())
    }

    /// True if no other manager exists or is wanted, so that only an operator can replace this one.
    pub(crate) fn is_only_manager(&self, address: &Address) -> bool {
        self.voters.entries() <= 1 && address == self.me && self.spec.managers().len() == 1
    }

    /// True if a machine of the member has the IP address that another member waits for.
    pub(crate) fn is_in_the_way(&self, member: &MemberContext<'_>) -> bool {
        member
            .observed
            .live()
            .any(|machine| self.observed.ip_of_another(machine).is_some())
    }

    /// Returns the nodes that may run on `machine`. A member that has lost its disk may have two, and
    /// a manager that a person demoted before Kit had recorded it has one that does not count as its own.
    fn nodes_on(&self, member: &MemberContext<'s>, machine: &Machine) -> Vec<&'s Node> {
        let mut nodes = self.nodes_of(member);
        if member.address.slot().is_some() {
            nodes.retain(|node| node.generation == Some(machine.ownership.generation));
        }
        nodes
    }

    /// Returns the time until the Swarm's node states are reliable after the last election.
    pub(crate) fn election_left(&self) -> Duration {
        self.timer(
            self.spec
                .swarm
                .options
                .for_heartbeat(self.policy.after_election),
            self.reconcile_state.elected_for(self.now),
        )
    }

    /// Returns the time until no request of this leader or an earlier one can arrive without an
    /// answer.
    pub(crate) fn settle_left(&self) -> Duration {
        self.timer(
            self.policy.settle_time,
            self.reconcile_state.answered_for(self.now),
        )
    }

    /// Checks that a healthy member has been so for long enough to disrupt another one.
    pub(crate) fn check_stable(&self, address: &Address) -> StepResult {
        let needed = match self.spec.group_of(address).map(|group| group.role) {
            Some(kit_model::Role::Plain | kit_model::Role::Stateful) => self.policy.stable_for,
            _ => self
                .spec
                .swarm
                .options
                .for_heartbeat(self.policy.stable_for),
        };
        wait_until(self.healthy_left(address, needed), |left| {
            Condition::Stabilizing { left }
        })
    }

    /// True if the Swarm was initialized. Several voters prove it even if the first volume is lost.
    pub(crate) fn is_formed(&self) -> bool {
        let is_formed = |volume: &kit_model::Volume| {
            volume.formed && self.spec.is_in_manager_group(&volume.ownership.address)
        };
        self.inventory.volumes.iter().any(is_formed) || self.voters.entries() > 1
    }

    /// Checks that the declared resources that machines need are ready.
    pub(crate) fn check_resources(&self) -> StepResult {
        let is_ready = |address: &Address| {
            self.inventory
                .resources
                .iter()
                .any(|resource| resource.address == *address && resource.ready)
        };
        match self
            .spec
            .resources
            .iter()
            .find(|resource| !resource.is_load_balancer() && !is_ready(&resource.address))
        {
            Some(resource) => Err(Condition::DependsOn {
                address: resource.address.clone(),
            }
            .into()),
            None => Ok(()),
        }
    }

    /// True if the member has been healthy for long enough to disrupt another one.
    pub(crate) fn is_stable(&self, address: &Address) -> bool {
        self.check_stable(address).is_ok()
    }

    /// Checks that a machine or volume is gone: one complete listing proves it if listings are
    /// strongly consistent, else two.
    pub(crate) fn check_absence(&self, absence: Option<Absence>) -> StepResult {
        self.check_listing()?;
        if self.inventory.strong || absence.is_some_and(|absence| absence.confirmed) {
            return Ok(());
        }
        let seen_at = absence.map_or(self.now.boot, |absence| absence.first_at);
        let until = seen_at + self.policy.absence_interval;
        Err(Condition::ConfirmingAbsence { seen_at, until }.into())
    }

    /// Checks that the Swarm's node states are reliable after the last election.
    pub(crate) fn check_election(&self) -> StepResult {
        wait_until(self.election_left(), |left| Condition::AfterElection {
            left,
        })
    }

    pub(crate) fn check_listing(&self) -> StepResult {
        if self.inventory.complete {
            Ok(())
        } else {
            Err(Condition::PartialListing.into())
        }
    }

    /// Checks that a member or slot provably has no machine.
    pub(crate) fn check_machine_absence(&self, address: &Address) -> StepResult {
        if self.has_never_had_machine(address) {
            return self.check_listing();
        }
        self.check_absence(self.reconcile_state.absence(address))
    }

    /// True if no machine was requested for a member or slot of the Swarm. Each request has a committed
    /// operation, which stays open until the machine has a node or a recorded failure.
    fn has_never_had_machine(&self, address: &Address) -> bool {
        let (state, member) = (self.state, self.observed.member(address));
        let is_added = |group: &GroupSpec| {
            let former = self.last_good(&group.name);
            matches!(group.role, Role::Manager | Role::Worker)
                && (group.autoscale.is_some() || former.is_none_or(|it| !it.contains(address)))
        };
        let is_unsent = match state.operations.get(address) {
            Some(operation) => {
                operation.kind == OperationKind::Create
                    && operation.request_hash.is_none()
                    && operation.pending_termination.is_empty()
            }
            None => state.batch_of(address).is_none(),
        };
        self.spec.contains(address)
            && self.spec.group_of(address).is_some_and(is_added)
            && is_unsent
            && member.machines.is_empty()
            && member.nodes.is_empty()
            && member.volume().is_none_or(|volume| !volume.formed)
            && !state.failures.contains_key(address)
            && !self.reconcile_state.has_seen_machine(address)
    }

    /// True if the machine of a node has ended after its drain. The Swarm needs up to half a minute to
    /// notice that. A node with a false claim harms only itself.
    pub(crate) fn has_ended(&self, node: &Node) -> bool {
        let (inventory, Some(claim)) = (self.inventory, &node.claim) else {
            return false;
        };
        let member = self.observed.member(&claim.address);
        let is_successor = |machine: &Machine| {
            machine.ownership.address == claim.address
                && machine.ownership.generation > claim.generation
                && member.volumes.is_empty()
        };
        let is_listed = |machine: &&Machine| machine.ownership.generation == claim.generation;

        node.availability == Availability::Drain
            && !node.may_vote()
            && node
                .address
                .as_ref()
                .is_none_or(|own| *own == claim.address)
            && inventory.complete
            && !inventory.self_reported
            && (inventory.strong || member.machines.iter().any(is_listed))
            && member.live().all(is_successor)
            && node.ip.is_some()
            && self.machines_at(node.ip).all(is_successor)
    }

    fn machines_at(&self, ip: Option<IpAddr>) -> impl Iterator<Item = &'s Machine> {
        let live = || grouped(self.inventory.live_machines().map(|it| (it.ip, it)));
        self.machines_by_ip
            .get_or_init(live)
            .get(&ip)
            .into_iter()
            .flatten()
            .copied()
    }

    /// [`SwarmView::nodes_of`] without a search. Only a manager can have a node that does not count
    /// as its own.
    pub(crate) fn nodes_of(&self, member: &MemberContext<'s>) -> Vec<&'s Node> {
        if member.is_manager() {
            self.swarm.nodes_of(&member.address).collect()
        } else {
            member.observed.nodes.clone()
        }
    }

    /// Returns the last revision that `group` completely ran.
    pub(crate) fn last_good(&self, group: &str) -> Option<&Spec> {
        self.specs
            .get(self.state.last_good.get(group)?)
            .map(Arc::as_ref)
    }

    /// True if the running update has given a member or slot its new machine.
    pub(crate) fn is_updated(&self, address: &Address) -> bool {
        let former = self.last_good(address.group());
        let wanted = self.spec.content_of(address);
        former.is_some_and(|former| former.content_of(address) != wanted)
            && self
                .observed
                .member(address)
                .live()
                .any(|machine| Some(&machine.ownership.content) == wanted)
    }

    /// Returns the addresses of updated nodes by node ID.
    pub(crate) fn updated_nodes(&self) -> &FxHashMap<&'s NodeId, &'s Address> {
        let is_current = |node: &Node, address: &Address| {
            let member = self.observed.member(address);
            let mut updated = member.live().filter(|machine| {
                Some(&machine.ownership.content) == self.spec.content_of(address)
            });
            updated.any(|machine| member.node_of(machine).is_some_and(|own| own.id == node.id))
        };
        self.updated_nodes.get_or_init(|| {
            let nodes = self
                .swarm
                .nodes
                .iter()
                .filter_map(|node| Some((node, node.address.as_ref()?)));
            let updated = nodes
                .filter(|(node, address)| self.is_updated(address) && is_current(node, address));
            updated.map(|(node, address)| (&node.id, address)).collect()
        })
    }

    /// Returns the settings of a group. If the revision no longer has it, they are its last good ones,
    /// or the defaults.
    pub(crate) fn group_or_removed(&self, name: &str) -> &GroupSpec {
        let known = self
            .spec
            .groups
            .get(name)
            .or_else(|| self.last_good(name)?.groups.get(name));
        known.unwrap_or_else(|| {
            self.removed_workers
                .get_or_init(GroupSpec::of_removed_workers)
        })
    }

    /// Returns a member or slot, which the revision may have removed.
    pub(crate) fn member(&'s self, address: &Address) -> MemberContext<'s> {
        MemberContext {
            address: address.clone(),
            group: self.group_or_removed(address.group()),
            member: self.spec.members.get(address),
            observed: self.observed.member(address),
        }
    }

    /// Returns the members or slots of a group of the revision.
    pub(crate) fn members(
        &'s self,
        group: &'s GroupSpec,
    ) -> impl Iterator<Item = MemberContext<'s>> {
        group.addresses().map(|address| self.member(&address))
    }

    /// Returns the request that a leader sends for the machine of `address` in `revision`.
    pub(crate) fn request(
        &self,
        revision: &RevisionId,
        address: &Address,
        generation: Generation,
    ) -> Option<MachineRequest> {
        leader_request(
            &self.state.uid,
            self.specs.get(revision)?,
            address,
            generation,
        )
    }

    /// Checks that no creation can still arrive, unless the machine of this `generation` is listed.
    pub(crate) fn check_creation_is_known(
        &self,
        address: &Address,
        generation: Generation,
    ) -> StepResult {
        let mut machines = self.observed.member(address).machines.iter();
        if machines.any(|machine| machine.ownership.generation >= generation) {
            return Ok(());
        }
        self.check_no_late_machine(address)
    }
}
