//! Quorum recovery: when it starts, and what it creates.
#![allow(clippy::panic, reason = "a test says what it found")]

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Action, Address, Approval, Authority, BlockedCondition, BootId, BootInstant, Call,
    ClusterState, CommitResult, Condition, ControllerIdentity, Effect, EffectId, Event, Generation,
    Leadership, LeaseState, MachineState, Now, Observation, Operation, OperationKind, Outcome,
    Phase, StateVersion, StoreError, Timestamp, Versioned, VolumeState,
};
use kit_planner::{Next, Outlook, Reconciler, outlook};

use crate::cluster::{TestCluster, UID};

const M2: &str = "managers.m2";
const M3: &str = "managers.m3";

fn at(seconds: u64) -> Now {
    Now {
        boot: BootInstant::from_millis(seconds * 1_000),
        wall: Timestamp::from_millis(seconds * 1_000),
    }
}

/// The controller on managers.m1 with a cached cluster state, and the cluster that it observes.
struct Recovery {
    cluster: TestCluster,
    controller: Reconciler,
    observing: EffectId,
    full: bool,
    /// True if any observation since the last call of `observe` lists machines.
    listed: bool,
    calls: Vec<Call>,
    /// Number of requests to start its Docker Engine.
    started: usize,
    /// Version of the cluster state.
    version: u64,
    /// Number of requests to stop its Docker Engine. They get no answer.
    stopped: usize,
    /// Conditions that it logged.
    logged: Vec<Condition>,
}

impl Recovery {
    fn begin() -> Self {
        Self::with_state(|_| {})
    }

    fn with_state(change: impl FnOnce(&mut ClusterState)) -> Self {
        let mut cluster = TestCluster::new();
        cluster.apply("healthy managers.m1 managers.m2 managers.m3");
        change(&mut cluster.state);
        let identity = ControllerIdentity {
            member: Address::from("managers.m1"),
            boot_id: BootId::from("boot"),
            uid: Some(UID.into()),
        };
        let mut controller = Reconciler::new(identity, cluster.policy.clone());
        let cluster_state = Versioned {
            version: StateVersion(7),
            value: cluster.state.clone(),
        };
        controller.restore(cluster_state, Arc::clone(&cluster.specs["A"]), at(0));
        let mut it = Self {
            cluster,
            controller,
            observing: EffectId(0),
            full: false,
            listed: false,
            calls: Vec::new(),
            started: 0,
            version: 7,
            stopped: 0,
            logged: Vec::new(),
        };
        it.take(Event::Tick, 0);
        it
    }

    /// Removes the machines of m2 and m3.
    fn lose_two(&mut self) {
        for (member, volume) in [(M2, "free"), (M3, "free")] {
            self.cluster.apply(&format!("volume {member} {volume}"));
            self.cluster
                .inventory
                .machines
                .retain(|machine| machine.ownership.address.as_str() != member);
        }
    }

    fn take(&mut self, event: Event, seconds: u64) {
        let mut events = vec![event];
        while let Some(event) = events.pop() {
            for effect in self.controller.handle(event, at(seconds)) {
                match effect {
                    Effect::Observe { id, full, .. } => {
                        (self.observing, self.full) = (id, full);
                        self.listed |= full;
                    }
                    Effect::Mutate(call) => {
                        events.push(Event::Called(call.id, Outcome::Done));
                        self.calls.push(call);
                    }
                    Effect::LoadRevision { id, revision } => {
                        let spec = Arc::clone(&self.cluster.specs[revision.as_str()]);
                        events.push(Event::Revision(id, revision, Ok(spec)));
                    }
                    Effect::StartLocalEngine { .. } => self.started += 1,
                    Effect::StopLocalEngine { .. } => self.stopped += 1,
                    Effect::Report(report) => self.logged.extend(report.reason),
                    Effect::CommitState {
                        id, cluster_state, ..
                    } => {
                        self.cluster.state = *cluster_state;
                        self.version += 1;
                        events.push(Event::Committed(
                            id,
                            CommitResult::Committed(StateVersion(self.version)),
                        ));
                    }
                    _ => {}
                }
            }
        }
    }

    /// Observes once a second.
    fn observe(&mut self, from: u64, seconds: u64, leadership: &Leadership) {
        self.listed = false;
        for second in from..from + seconds {
            let mut inventory = self.cluster.inventory.clone();
            inventory.at = at(second);
            let cluster_state = match leadership {
                Leadership::Follower(_) | Leadership::Leader => Ok(Some(Versioned {
                    version: StateVersion(self.version),
                    value: self.cluster.state.clone().into(),
                })),
                _ => Err(StoreError::Unavailable("no leader".to_owned())),
            };
            let seen = Observation {
                begun: at(second),
                leadership: leadership.clone(),
                cluster_state,
                inventory: self.full.then(|| Ok(Arc::new(inventory))),
                swarm: self.full.then(|| match leadership {
                    Leadership::Leader => Ok(Arc::new(self.cluster.swarm.clone())),
                    _ => Err(kit_model::EffectError::new("no leader")),
                }),
                boot_reports: Vec::new(),
                cluster_claim: None,
            };
            self.take(Event::Observed(self.observing, Box::new(seen)), second);
            self.take(Event::Tick, second + 1);
        }
    }

    /// Returns what `kitc status` says without a leader, if the last plan has this age.
    fn outlook(&self, age: Duration) -> Outlook {
        let cluster = (&*self.cluster.specs["A"], &self.cluster.inventory);
        outlook(false, &[(&self.controller.status(), age)], Some(cluster))
    }

    fn created(&self) -> Vec<&str> {
        let made = self
            .calls
            .iter()
            .filter(|call| matches!(call.action, Action::CreateMachine(_)));
        made.map(|call| call.address.as_str()).collect()
    }
}

fn no_leader() -> Leadership {
    Leadership::NoLeader("no leader".to_owned())
}

/// Docker lists removed containers neither as running nor as terminated. Its listings never lag, so
/// one is proof enough.
#[test]
fn managers_missing_in_listings_are_recreated() {
    let mut it = Recovery::begin();
    it.lose_two();
    it.observe(1, 15, &no_leader());
    assert_eq!(it.created(), [M2, M3], "{:?}", it.controller.blocked());
    assert!(
        it.calls
            .iter()
            .all(|call| call.authority == Authority::Recovery)
    );
    // An operator creates the same machines with the same tokens.
    let absent = [M2, M3].map(Address::from).into();
    let (spec, uid) = (Arc::clone(&it.cluster.specs["A"]), UID.into());
    let plan = kit_planner::OperatorPlanner {
        spec: &spec,
        uid: &uid,
        inventory: &it.cluster.inventory,
        retries: &mut kit_planner::RetryTracker::default(),
        now: at(100),
    }
    .recover(&absent);
    let made: Vec<&Action> = plan.steps.iter().map(|step| &step.action).collect();
    let recovered: Vec<&Action> = it.calls.iter().map(|call| &call.action).collect();
    assert_eq!(made, recovered);
}

#[test]
fn terminated_majority_is_recreated_without_the_minute() {
    let mut it = Recovery::begin();
    for member in [M2, M3] {
        it.cluster.apply(&format!("machine {member} terminated"));
        it.cluster.apply(&format!("volume {member} free"));
    }
    it.observe(1, 15, &no_leader());
    assert_eq!(it.created(), [M2, M3], "{:?}", it.controller.blocked());
}

#[test]
fn weak_listings_need_a_minute_to_prove_absence() {
    let mut it = Recovery::begin();
    it.cluster.inventory.strong = false;
    let mut half = Recovery::begin();
    half.lose_two();
    // Too few managers run: m2 is stopping, m3 is gone.
    it.lose_two();
    let mut stopping = TestCluster::new();
    stopping.apply("healthy managers.m1 managers.m2 managers.m3");
    let mut machine = stopping.inventory.machines[1].clone();
    machine.state = MachineState::Stopping;
    it.cluster.inventory.machines.push(machine);
    it.observe(1, 90, &no_leader());
    assert_eq!(it.created(), [M3]);
    // The first listing without m2.
    it.cluster
        .inventory
        .machines
        .retain(|machine| machine.ownership.address.as_str() != M2);
    it.observe(91, 58, &no_leader());
    assert_eq!(it.created(), [M3]);
    let waits = |blocked: &BlockedCondition| {
        blocked
            .address
            .as_ref()
            .is_some_and(|address| address.as_str() == M2)
            && matches!(
                blocked.reason,
                Condition::ConfirmingAbsence { until, .. }
                    if (151_000..154_000).contains(&until.as_millis())
            )
    };
    assert!(
        it.controller.blocked().iter().any(waits),
        "{:?}",
        it.controller.blocked()
    );
    it.observe(149, 15, &no_leader());
    assert!(it.created().contains(&M2), "{:?}", it.controller.blocked());
}

#[test]
fn managers_without_formed_volume_are_not_created() {
    for formed in [true, false] {
        let mut it = Recovery::begin();
        it.lose_two();
        it.cluster.inventory.volumes.retain_mut(|volume| {
            volume.formed &= volume.ownership.address.as_str() != M2;
            !formed || volume.ownership.address.as_str() != M2
        });
        assert!(
            it.cluster
                .inventory
                .volumes
                .iter()
                .any(|volume| volume.state == VolumeState::Available)
        );
        it.observe(1, 200, &no_leader());
        assert!(!it.created().contains(&M2));
    }
}

#[test]
fn standby_lists_machines_only_without_a_leader() {
    let mut it = Recovery::begin();
    let follows = Leadership::Follower(Some(M2.into()));
    it.observe(1, 30, &follows);
    assert!(!it.listed, "the Swarm has a leader");
    it.observe(31, 5, &no_leader());
    assert!(it.listed, "a recovery may start");
    it.observe(36, 10, &follows);
    assert!(it.listed, "another recovery may still send requests");
    it.observe(46, 10, &follows);
    it.observe(56, 10, &follows);
    assert!(!it.listed, "the Swarm has a leader again");
    it.observe(66, 6, &no_leader());
    assert!(it.listed);
}

/// The local Docker Engine starts after a minute without any leader.
#[test]
fn short_leadership_restarts_the_minute() {
    let mut it = Recovery::begin();
    it.observe(1, 55, &no_leader());
    it.observe(56, 3, &Leadership::Follower(Some(M2.into())));
    it.observe(59, 50, &no_leader());
    assert_eq!(it.started, 0);
    it.observe(109, 20, &no_leader());
    assert_eq!(it.started, 1);
}

/// The machine of m3 is gone, and another controller had the lease.
fn with_missing_manager() -> Recovery {
    let mut it = Recovery::begin();
    crate::cluster::held_by(&mut it.cluster.state, M2);
    it.cluster.state.lease = LeaseState::Closed;
    for line in [
        "machine managers.m3 terminated",
        "volume managers.m3 free",
        "node managers.m3 down",
    ] {
        it.cluster.apply(line);
    }
    it
}

#[test]
fn recreated_manager_waits_for_other_recoveries() {
    let mut it = with_missing_manager();
    // Its machine has just booted.
    it.observe(1, 8, &no_leader());
    it.observe(9, 15, &Leadership::Leader);
    assert_eq!(it.version, 7, "another recovery may still send requests");
    it.observe(24, 6, &Leadership::Leader);
    assert_eq!(it.created(), [M3], "{:?}", it.controller.blocked());
}

/// A recovery of another controller ended with the first leader.
#[test]
fn recreated_manager_waits_from_the_first_leader() {
    let mut it = with_missing_manager();
    it.observe(1, 5, &no_leader());
    it.observe(6, 5, &Leadership::Follower(Some(M2.into())));
    it.observe(11, 6, &no_leader());
    it.observe(17, 3, &Leadership::Leader);
    assert_eq!(it.version, 7, "another recovery may still send requests");
    it.observe(20, 6, &Leadership::Leader);
    assert_eq!(it.created(), [M3], "{:?}", it.controller.blocked());
}

#[test]
fn standby_acts_as_soon_as_it_leads() {
    let mut it = with_missing_manager();
    it.observe(1, 20, &Leadership::Follower(Some(M2.into())));
    it.observe(21, 15, &no_leader());
    it.observe(36, 3, &Leadership::Leader);
    assert_eq!(it.created(), [M3], "{:?}", it.controller.blocked());
}

#[test]
fn failing_managers_are_created_three_times() {
    let mut it = Recovery::begin();
    it.lose_two();
    let mut ended = 0;
    for minute in 0..60 {
        it.observe(1 + minute * 60, 60, &no_leader());
        for call in &it.calls[ended..] {
            let Action::CreateMachine(request) = &call.action else {
                continue;
            };
            let mut machine = it.cluster.inventory.machines[0].clone();
            machine.id = format!("i-{}", request.token).as_str().into();
            machine.ownership.address.clone_from(&call.address);
            machine.ownership.token.clone_from(&request.token);
            machine.ownership.generation = request.generation;
            (machine.state, machine.ip) = (MachineState::Terminated, None);
            it.cluster.inventory.machines.push(machine);
        }
        ended = it.calls.len();
    }
    assert_eq!(it.created().iter().filter(|made| **made == M2).count(), 3);
    let has_failed = |blocked: &BlockedCondition| {
        matches!(blocked.reason, Condition::RecoveryFailed { made: 3, .. })
    };
    assert_eq!(
        it.controller
            .blocked()
            .iter()
            .filter(|blocked| has_failed(blocked))
            .count(),
        2
    );
}

#[test]
fn outdated_controller_recovers_last() {
    let mut it = Recovery::begin();
    it.lose_two();
    // It was created after the cached cluster state.
    it.cluster.inventory.machines[0].ownership.generation =
        Generation(it.cluster.state.epoch.0 + 1);
    it.observe(1, 175, &no_leader());
    assert_eq!(it.created(), Vec::<&str>::new(), "others go first");
    it.observe(176, 20, &no_leader());
    assert_eq!(it.created(), [M2, M3], "{:?}", it.controller.blocked());
}

#[test]
fn engine_stop_is_repeated_without_answer() {
    let mut it = Recovery::begin();
    it.cluster.apply("revision B managers 3 image new");
    it.cluster.apply("state revision B");
    it.version += 1;
    // Only the machine of this controller is outdated.
    for machine in &mut it.cluster.inventory.machines[1..] {
        machine.ownership.content = "manager-new".into();
    }
    it.observe(1, 50, &Leadership::Leader);
    assert_eq!(it.stopped, 1, "{:?}", it.controller.blocked());
    it.observe(51, 60, &Leadership::Leader);
    assert_eq!(it.stopped, 2, "{:?}", it.controller.blocked());
}

#[test]
fn wait_for_a_recovery_is_logged_once() {
    let mut it = Recovery::begin();
    it.cluster.inventory.strong = false;
    it.lose_two();
    it.observe(1, 50, &no_leader());
    assert_matches!(
        it.logged[..],
        [
            Condition::NoQuorum { .. },
            Condition::RecoveryPending { .. }
        ],
        "{:?}",
        it.logged
    );
}

/// While the new manager runs, it may vote, and the Swarm may have a leader with a lease.
#[test]
fn loss_of_a_new_manager_restarts_the_minute() {
    let mut it = Recovery::with_state(|state| {
        state.voters.members = ["managers.m1", M2].map(Address::from).into();
        let join = Operation::new(
            OperationKind::Create,
            Phase::Join,
            Generation(4),
            "A".into(),
            Timestamp::ZERO,
        );
        state.operations.insert(M3.into(), join);
    });
    it.cluster.apply(&format!("volume {M2} free"));
    it.cluster
        .inventory
        .machines
        .retain(|machine| machine.ownership.address.as_str() != M2);
    it.cluster
        .inventory
        .volumes
        .iter_mut()
        .for_each(|volume| volume.formed = volume.ownership.address.as_str() != M3);
    it.observe(1, 100, &no_leader());
    it.cluster
        .inventory
        .machines
        .retain(|machine| machine.ownership.address.as_str() != M3);
    it.observe(101, 58, &no_leader());
    assert_eq!(it.created(), Vec::<&str>::new());
    it.observe(159, 15, &no_leader());
    assert_eq!(it.created(), [M2]);
}

/// An update had stopped Docker on m2 when the host of the leader died.
#[test]
fn running_manager_that_must_rejoin_does_not_prevent_a_recovery() {
    let mut it = Recovery::with_state(|state| {
        state.approvals.insert(Approval::Rejoin(M2.into()));
    });
    it.cluster.apply("machine managers.m3 terminated");
    it.cluster.apply("volume managers.m3 free");
    it.observe(1, 70, &no_leader());
    assert!(it.calls.is_empty(), "it may have joined, and vote soon");
    it.observe(71, 130, &no_leader());
    assert_eq!(it.created()[..1], [M3], "{:?}", it.controller.blocked());
}

#[test]
fn stopped_manager_starts_when_another_host_does_not_answer() {
    let mut it = Recovery::begin();
    for line in [
        "machine managers.m2 terminated",
        "volume managers.m2 free",
        "host managers.m3 power",
    ] {
        it.cluster.apply(line);
    }
    it.observe(1, 23, &no_leader());
    assert!(
        it.outlook(Duration::ZERO)
            .next
            .to_string()
            .starts_with("Kit restores the quorum by itself, starting in 4")
    );
    assert_eq!(
        it.outlook(Duration::from_mins(1)).next,
        Next::Unknown,
        "an old plan promises nothing"
    );
    it.observe(24, 45, &no_leader());
    assert_eq!(it.created(), [M2], "{:?}", it.controller.blocked());
    assert_eq!(it.calls.len(), 1, "no power command runs without a leader");
}

fn assert_needs_recovery(outlook: &Outlook, why: &str) {
    assert_eq!(outlook.next, Next::NeedsPerson, "{outlook:?}");
    let [BlockedCondition { reason, .. }] = &outlook.conditions[..] else {
        panic!("{outlook:?}")
    };
    assert!(reason.to_string().contains(why), "{reason}");
    assert_eq!(reason.command(None), Some(kit_model::Kitc::Recover));
}

#[test]
fn too_few_answering_hosts_need_a_person() {
    let mut it = Recovery::begin();
    it.cluster.apply("host managers.m2 power");
    it.cluster.apply("host managers.m3 power");
    it.observe(1, 200, &no_leader());
    assert_eq!(it.calls, []);
    assert_needs_recovery(
        &it.outlook(Duration::ZERO),
        "reaches the hosts of 1 of 3 managers, and the Swarm needs 2",
    );
}

#[test]
fn paused_cluster_without_quorum_needs_a_person() {
    let mut it = Recovery::begin();
    it.cluster.state.paused = Some("maintenance".to_owned());
    it.version += 1;
    it.observe(1, 2, &Leadership::Follower(Some(M2.into())));
    it.lose_two();
    it.observe(3, 200, &no_leader());
    assert_eq!((it.calls.len(), it.started), (0, 0));
    assert_needs_recovery(&it.outlook(Duration::ZERO), "the cluster is paused");
}

/// All managers run, but have lost their Swarm state.
#[test]
fn election_is_never_promised_and_ends_with_a_command() {
    let mut it = Recovery::begin();
    it.observe(1, 290, &no_leader());
    assert_eq!(it.outlook(Duration::ZERO).next, Next::WaitsForElection);
    it.observe(291, 20, &no_leader());
    assert_needs_recovery(&it.outlook(Duration::ZERO), "has seen no leader for");
}

#[test]
fn stopped_managers_need_a_person_whatever_they_reported_last() {
    let mut it = Recovery::begin();
    it.lose_two();
    it.observe(1, 20, &no_leader());
    it.cluster.apply("machine managers.m1 stopped");
    assert_needs_recovery(&it.outlook(Duration::ZERO), "no manager is running");
}

#[test]
fn formed_volume_of_a_demoted_manager_is_no_vote() {
    let mut recovery = Recovery::with_state(|state| {
        state.voters.members = ["managers.m1", M3].map(Address::from).into()
    });
    recovery.cluster.apply("machine managers.m3 stopped");
    recovery.observe(1, 70, &no_leader());
    assert_eq!(
        recovery.calls[0].action,
        Action::StartMachine {
            machine: "i-m3".into()
        }
    );
}

#[test]
fn grace_period_continues_after_a_slow_answer_of_docker() {
    let mut recovery = Recovery::begin();
    recovery.cluster.apply("node managers.m2 down");
    recovery.observe(1, 50, &Leadership::Leader);
    recovery.observe(51, 5, &Leadership::Unknown("timeout".to_owned()));
    recovery.observe(56, 15, &Leadership::Leader);
    assert_eq!(
        recovery.calls[0].action,
        Action::RebootMachine {
            machine: "i-m2".into()
        }
    );
}
