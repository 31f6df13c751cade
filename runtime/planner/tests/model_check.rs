//! All orders of plans, boots, commits, faults and one late request, for three managers and two
//! workers. The planner is the real one; this file models only the provider and the Swarm.
//!
//! The model has exact listings and no services. A fault never costs the quorum, because only the
//! reconciler's recovery would help then. The simulator covers these.

#![allow(clippy::print_stdout, reason = "reports the number of states")]

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Action, Address, Amount, Attachment, Authority, Availability, BootInstant, Call, CallId,
    ClusterState, ControllerIdentity, Inventory, Machine, MachineId, MachineState, ManagerStatus,
    Node, NodeRole, NodeState, Now, Outcome, OwnershipTags, Phase, Policy, Reachability, SwarmView,
    VolumeState,
};
use kit_planner::{ReconcileState, Specs, Voters, commit_revision, drift, plan};
use serde_json::Value;
use stateright::{Checker, Model, Property};

use crate::cluster::TestCluster;

/// Time passes in ticks, and only while nothing else is left to do. No limit exceeds two ticks, so
/// all older timers are alike, and states repeat.
const TICK: Duration = Duration::from_mins(1);
const LONGEST: Duration = Duration::from_mins(2);

/// First time of the clock, in milliseconds. All other numbers of a state are smaller.
const START: u64 = 1 << 40;

#[derive(Debug, Clone, Copy, Hash)]
struct Bounds {
    /// Changes between the two revisions. The second one is a rollback.
    commits: u8,
    faults: u8,
    late_requests: u8,
}

struct SmallCluster {
    cluster: TestCluster,
    specs: Specs,
    bounds: Bounds,
}

#[derive(Debug, Clone, PartialEq)]
enum Event {
    /// The leader plans, commits and sends. The request with this index gets no answer, and is late.
    Reconcile(Option<usize>),
    Arrive,
    Boot(MachineId),
    Commit,
    Kill(MachineId),
    /// Docker fails until the machine is replaced.
    Break(MachineId),
    /// The controller restarts, and forgets its timers and requests.
    Crash,
}

#[derive(Debug, Clone)]
struct World {
    inventory: Inventory,
    swarm: SwarmView,
    state: ClusterState,
    memory: ReconcileState,
    now: Now,
    booting: BTreeSet<MachineId>,
    broken: BTreeSet<MachineId>,
    /// The late request, and the time when it was sent.
    late: Option<(Action, BootInstant)>,
    left: Bounds,
    violation: Option<&'static str>,
    has_converged: bool,
    fingerprint: u64,
}

impl Hash for World {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.fingerprint.hash(hasher);
    }
}

impl PartialEq for World {
    fn eq(&self, other: &Self) -> bool {
        self.fingerprint == other.fingerprint
    }
}

impl World {
    /// Computes the fingerprint, in which each time is an age.
    fn sealed(mut self) -> Self {
        fn hash_ages(value: &Value, now: u64, hasher: &mut DefaultHasher) {
            match value {
                Value::Array(items) => items.iter().for_each(|item| hash_ages(item, now, hasher)),
                Value::Object(fields) => {
                    for (name, field) in fields {
                        name.hash(hasher);
                        hash_ages(field, now, hasher);
                    }
                }
                _ => match value.as_u64() {
                    Some(time @ START..) => (time + LONGEST.as_millis() as u64)
                        .saturating_sub(now)
                        .hash(hasher),
                    _ => value.hash(hasher),
                },
            }
        }
        self.inventory
            .machines
            .sort_by(|one, other| one.id.cmp(&other.id));
        self.swarm.nodes.sort_by(|one, other| one.id.cmp(&other.id));
        let mut hasher = DefaultHasher::new();
        let timed = serde_json::to_value((&self.memory, &self.late)).expect("JSON");
        hash_ages(&timed, self.now.boot.as_millis(), &mut hasher);
        let listed = (&self.swarm.nodes, &self.state);
        serde_json::to_vec(&listed).expect("JSON").hash(&mut hasher);
        (
            &self.inventory.machines,
            &self.inventory.volumes,
            &self.booting,
            &self.broken,
            self.left,
            self.violation,
            self.has_converged,
        )
            .hash(&mut hasher);
        self.fingerprint = hasher.finish();
        self
    }

    fn machine(&self, id: &MachineId) -> Option<&Machine> {
        self.inventory
            .machines
            .iter()
            .find(|machine| machine.id == *id)
    }

    fn node_on(&self, id: &MachineId) -> Option<&Node> {
        let tags = &self.machine(id)?.ownership;
        self.swarm
            .nodes_of(&tags.address)
            .find(|node| node.generation == Some(tags.generation))
    }

    fn leader(&self) -> Option<&Address> {
        let leads = |node: &&Node| node.manager.is_some_and(|status| status.leader);
        self.swarm.nodes.iter().find(leads)?.address.as_ref()
    }

    fn has_quorum(&self) -> bool {
        let voters = Voters::of(&self.swarm);
        voters.healthy() >= voters.majority()
    }

    /// Changes a node. That voids a late request, which names its former version.
    fn change_node(&mut self, id: &kit_model::NodeId, change: impl FnOnce(&mut Node)) {
        self.late.take_if(|(action, _)| matches!(action, Action::SetRole { node, .. } | Action::SetAvailability { node, .. } if node == id));
        let Some(node) = self.swarm.nodes.iter_mut().find(|node| node.id == *id) else {
            return;
        };
        change(node);
        let is_ready = node.state == NodeState::Ready;
        node.manager = (node.role == NodeRole::Manager).then_some(ManagerStatus {
            leader: is_ready && node.manager.is_some_and(|status| status.leader),
            reachability: if is_ready {
                Reachability::Reachable
            } else {
                Reachability::Unreachable
            },
        });
        node.running_tasks = u32::from(is_ready && node.availability == Availability::Active);
        // A counter would make equal states differ.
        node.version = node.state as u64 * 100 + node.availability as u64 * 10 + node.role as u64;
    }

    fn stop_docker(&mut self, machine: &MachineId) {
        self.booting.remove(machine);
        if let Some(id) = self.node_on(machine).map(|node| node.id.clone()) {
            self.change_node(&id, |node| node.state = NodeState::Down);
        }
    }

    fn terminate(&mut self, id: &MachineId) {
        self.stop_docker(id);
        self.broken.remove(id);
        self.inventory.machines.retain(|machine| machine.id != *id);
        for volume in &mut self.inventory.volumes {
            if volume.holder().is_some_and(|holder| holder.machine == *id) {
                volume.state = VolumeState::Available;
            }
        }
    }

    /// Starts Docker. A manager returns as the node on its volume, and a new node needs its ticket.
    fn boot(&mut self, id: &MachineId) -> Option<()> {
        self.booting.remove(id);
        let OwnershipTags {
            address,
            generation,
            ..
        } = self.machine(id)?.ownership.clone();
        let is_manager = address.slot().is_none();
        let new = crate::cluster::node(&format!("n-{id}"), &address, generation.0, is_manager);
        let known = self
            .node_on(id)
            .or(self.swarm.nodes_of(&address).find(|_| is_manager))
            .map(|node| node.id.clone());
        if known.is_none() {
            self.state
                .intent(&address)
                .filter(|operation| operation.generation == generation)?;
            self.swarm.nodes.push(Node {
                manager: None,
                ..new.clone()
            });
        }
        self.change_node(&known.unwrap_or(new.id), |node| {
            (node.state, node.generation, node.claim) =
                (NodeState::Ready, new.generation, new.claim)
        });
        Some(())
    }

    fn execute(&mut self, action: &Action) {
        match action {
            Action::CreateMachine(request) => {
                let id = MachineId::new(format!("i-{}-{}", request.address, request.generation));
                if self
                    .inventory
                    .machines
                    .iter()
                    .any(|other| other.id == id || (other.ip.is_some() && other.ip == request.ip))
                {
                    return;
                }
                // The token is used, so a late copy of this request has no effect.
                self.late.take_if(|(late, _)| late == action);
                self.booting
                    .extend(request.ip.is_none().then(|| id.clone()));
                let ownership = OwnershipTags {
                    content: request.content.clone(),
                    ..crate::cluster::ownership(&request.address, request.generation.0, "")
                };
                self.inventory.machines.push(Machine {
                    id,
                    ownership,
                    state: MachineState::Running,
                    ip: request.ip,
                });
            }
            Action::AttachVolume { volume, machine } => {
                for listed in self
                    .inventory
                    .volumes
                    .iter_mut()
                    .filter(|listed| listed.id == *volume)
                {
                    listed.state = VolumeState::Held(Attachment {
                        machine: machine.clone(),
                        attached: true,
                    });
                    self.booting.insert(machine.clone());
                }
            }
            Action::RebootMachine { machine } => {
                self.stop_docker(machine);
                self.booting.insert(machine.clone());
            }
            Action::TerminateMachine { machine } => self.terminate(machine),
            Action::SetAvailability {
                node, availability, ..
            } => self.change_node(node, |node| node.availability = *availability),
            Action::SetRole { node, role, .. } => self.change_node(node, |node| node.role = *role),
            Action::RemoveNode { node, .. } => self.swarm.nodes.retain(|other| other.id != *node),
            other => panic!("the model has no {other:?}"),
        }
        self.booting
            .retain(|machine| !self.broken.contains(machine));
    }

    /// Returns the invariant that a request breaks when it is sent.
    fn check(&self, action: &Action) -> Option<&'static str> {
        let (Action::TerminateMachine { machine } | Action::RebootMachine { machine }) = action
        else {
            let Action::RemoveNode { node, .. } = action else {
                return None;
            };
            return self
                .swarm
                .node(node)?
                .may_vote()
                .then_some("I17: a voter is removed");
        };
        let node = self
            .node_on(machine)
            .filter(|node| node.state == NodeState::Ready)?;
        let is_repair =
            self.state.intent(node.address.as_ref()?)?.kind == kit_model::OperationKind::Repair;
        match node.manager {
            Some(status) if status.leader => Some("I20: the leader stops its own machine"),
            Some(_) => self
                .swarm
                .nodes
                .iter()
                .any(|other| other.may_vote() && !other.is_healthy_voter())
                .then_some("I2: two managers are down"),
            None => {
                (node.running_tasks > 0 && !is_repair).then_some("I15: a node ends without a drain")
            }
        }
    }
}

impl SmallCluster {
    /// Creates a healthy cluster, whose second revision has these words of a scenario.
    fn new(second: &str, bounds: Bounds) -> Self {
        let mut cluster = TestCluster::new();
        cluster.apply("revision A managers 3 workers 2");
        cluster.apply(&format!("revision B {second}"));
        cluster.apply("healthy managers.m1 managers.m2 managers.m3 workers.1 workers.2");
        for group in cluster
            .specs
            .values_mut()
            .flat_map(|spec| Arc::make_mut(spec).groups.values_mut())
        {
            (group.grace, group.drain_timeout, group.service_timeout) = (TICK, TICK, TICK);
            (group.max_unavailable, group.max_surge) = (Amount::Count(1), Amount::Count(1));
        }
        cluster.policy = Policy {
            settle_time: LONGEST,
            reset_failures_after: TICK,
            join_timeout: TICK,
            reboot_timeout: TICK,
            backoff_max: TICK,
            ..Policy::default()
        };
        Self {
            specs: cluster.specs.values().cloned().collect(),
            cluster,
            bounds,
        }
    }

    fn reconcile(&self, world: &mut World, delayed: Option<usize>) -> Option<()> {
        let (policy, now, before) = (&self.cluster.policy, world.now, world.fingerprint);
        let me = ControllerIdentity {
            member: world.leader()?.clone(),
            ..self.cluster.me.clone()
        };
        let spec = self.specs.get(&world.state.revision)?;
        world.inventory.at = now;
        world.memory.observe(
            spec,
            &world.inventory,
            &world.swarm,
            &world.state,
            now,
            policy,
        );
        let plan = plan(
            &self.specs,
            &world.inventory,
            &world.swarm,
            &world.state,
            &world.memory,
            policy,
            &me,
            now,
        );
        if let Some(index) = delayed {
            // A late attachment or removal of a node only fails.
            plan.steps.get(index).filter(|step| {
                !matches!(
                    step.action,
                    Action::AttachVolume { .. } | Action::RemoveNode { .. }
                )
            })?;
            world.left.late_requests -= 1;
        }
        if plan.steps.is_empty()
            && plan.cluster_state.is_none()
            && plan.transfer_leadership.is_none()
        {
            if !world.booting.is_empty() {
                return None;
            }
            world.now.boot = now.boot + TICK;
            // A request arrives within the settle time or never.
            world
                .late
                .take_if(|(_, sent_at)| now.since(*sent_at) >= TICK);
            world.has_converged = drift(
                spec,
                &world.inventory,
                Some(&world.swarm),
                Some(&world.state),
            )
            .is_empty()
                && world.state.operations.is_empty()
                && world
                    .swarm
                    .nodes
                    .iter()
                    .all(|node| node.availability == Availability::Active);
            let needs_operator = world.left.faults < self.bounds.faults
                && plan
                    .blocked
                    .iter()
                    .any(|blocked| blocked.reason.needs_action());
            if !world.has_converged
                && !needs_operator
                && world.clone().sealed().fingerprint == before
            {
                world.violation = Some("I21: the cluster waits for ever");
            }
            return Some(());
        }
        if let Some(state) = plan.cluster_state {
            world.state = *state;
            let open = world
                .state
                .operations
                .values()
                .chain(world.state.batches.iter().map(|batch| &batch.operation));
            world.state.epoch.0 = open
                .map(|operation| operation.generation.0)
                .fold(world.state.epoch.0, u64::max);
        }
        for (index, step) in plan.steps.into_iter().enumerate() {
            world.violation = world.violation.or(world.check(&step.action));
            let call = Call {
                id: CallId(0),
                address: step.address,
                authority: Authority::Lease(world.state.epoch),
                not_after: now.boot,
                action: step.action,
            };
            let outcome = if delayed == Some(index) {
                world.late = Some((call.action.clone(), now.boot));
                Outcome::Unknown(String::new())
            } else {
                world.execute(&call.action);
                Outcome::Done
            };
            world.memory.sent(&call, now, policy);
            world.memory.answered(&call, &outcome, now, policy);
        }
        if let Some(leader) = &plan.transfer_leadership {
            let machine = world.inventory.machines_of(leader).next()?.id.clone();
            world.stop_docker(&machine);
        }
        Some(())
    }
}

impl Model for SmallCluster {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        let TestCluster {
            inventory,
            swarm,
            state,
            ..
        } = &self.cluster;
        let now = Now {
            boot: BootInstant::from_millis(START),
            ..Now::default()
        };
        let mut world = World {
            inventory: inventory.clone(),
            swarm: swarm.clone(),
            state: state.clone(),
            memory: ReconcileState::new(now),
            now,
            booting: BTreeSet::new(),
            broken: BTreeSet::new(),
            late: None,
            left: self.bounds,
            violation: None,
            has_converged: false,
            fingerprint: 0,
        };
        for node in &swarm.nodes {
            world.change_node(&node.id, |_| {});
        }
        // The cluster has run for a while.
        for _ in 0..4 {
            self.reconcile(&mut world, None);
        }
        vec![world.sealed()]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        events.push(Event::Reconcile(None));
        events.extend(world.booting.iter().cloned().map(Event::Boot));
        events.extend(world.late.as_ref().map(|_| Event::Arrive));
        events.extend((world.left.commits > 0).then_some(Event::Commit));
        if world.left.late_requests > 0 {
            events.extend((0..3).map(|index| Event::Reconcile(Some(index))));
        }
        if world.left.faults > 0 {
            events.push(Event::Crash);
            for Machine { id, .. } in &world.inventory.machines {
                events.extend([Event::Kill(id.clone()), Event::Break(id.clone())]);
            }
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut next = World {
            has_converged: false,
            ..world.violation.is_none().then(|| world.clone())?
        };
        match &event {
            Event::Reconcile(delayed) => self.reconcile(&mut next, *delayed)?,
            Event::Arrive => {
                let (action, _) = next.late.take()?;
                next.execute(&action);
            }
            Event::Boot(machine) => drop(next.boot(machine)),
            Event::Commit => {
                let committed = self.specs.get(&world.state.revision)?;
                let other = self
                    .cluster
                    .specs
                    .values()
                    .find(|spec| spec.revision != committed.revision)?;
                next.state = commit_revision(&world.state, &committed.revision, committed, other)
                    .expect("an allowed change");
                next.left.commits -= 1;
            }
            Event::Kill(machine) => next.terminate(machine),
            Event::Break(machine) => {
                next.stop_docker(machine);
                next.broken.insert(machine.clone());
            }
            Event::Crash => next.memory = ReconcileState::new(world.now),
        }
        if matches!(event, Event::Kill(_) | Event::Break(_) | Event::Crash) {
            next.left.faults -= 1;
            let mut worst = next.clone();
            next.late
                .iter()
                .for_each(|(action, _)| worst.execute(action));
            if !next.has_quorum() || !worst.has_quorum() {
                return None;
            }
        }
        if !next.has_quorum() {
            next.violation = Some("I1: Kit has cost the quorum");
        } else if next.leader().is_none() {
            next.swarm
                .nodes
                .iter_mut()
                .find(|node| node.is_healthy_voter())?
                .manager
                .as_mut()?
                .leader = true;
            next.memory = ReconcileState::new(next.now);
        }
        Some(next.sealed())
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("invariants hold", |_, world: &World| {
                world.violation.is_none()
            }),
            Property::sometimes("the change ends", |_, world: &World| {
                world.has_converged && world.state.revision.as_str() == "B"
            }),
            Property::sometimes("a machine is terminated", |_, world: &World| {
                world
                    .state
                    .operations
                    .values()
                    .any(|operation| operation.phase == Phase::Terminate)
            }),
        ]
    }
}

/// Checks an update and a shrinking within these bounds.
fn check(commits: u8, faults: u8, late_requests: u8) {
    let bounds = Bounds {
        commits,
        faults,
        late_requests,
    };
    for second in ["managers 1 workers 1", "managers 3 workers 2 image new"] {
        let checker = SmallCluster::new(second, bounds)
            .checker()
            .threads(2)
            .spawn_dfs()
            .join();
        println!(
            "{second}, {bounds:?}: {} states",
            checker.unique_state_count()
        );
        if let Some(path) = checker.discovery("invariants hold") {
            let World {
                violation, state, ..
            } = path.last_state().clone();
            panic!("{violation:?} after {:?}\n{state:?}", path.into_actions());
        }
        checker.assert_properties();
    }
}

#[test]
fn change_with_one_fault_breaks_no_invariant() {
    check(1, 1, 0);
}

#[test]
#[ignore = "takes minutes in a release build"]
fn rollback_with_a_fault_and_a_late_request_breaks_no_invariant() {
    check(2, 1, 1);
}

#[test]
#[ignore = "takes minutes in a release build"]
fn change_with_two_faults_and_a_late_request_breaks_no_invariant() {
    check(1, 2, 1);
}
