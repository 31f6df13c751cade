//! Takeover: a new leader acts only after the previous lease, and on a new observation.

use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Action, Address, Authority, BootId, BootInstant, Call, CallId, ClusterState,
    ControllerIdentity, CreationKey, Effect, Epoch, Event, Generation, Inventory, Leadership,
    LeaseHolder, LeaseState, MachineId, MachineState, Now, Observation, Outcome, Policy,
    StateVersion, SwarmView, Timestamp, Token, Versioned, VolumeState,
};
use kit_planner::{ControllerRole, OperatorPlanner, Reconciler, RetryTracker};

use crate::cluster::{TestCluster, UID};

/// Returns true if a follower that becomes the leader acts on its first observation, which starts
/// at `observed_at`. It read the last cluster state of the previous leader at `read_at`.
fn acts(lease: LeaseState, observed_at: Duration, read_at: Duration) -> bool {
    let spec = Arc::clone(&TestCluster::new().specs["A"]);
    let policy = Policy::default();
    let start = 2 * policy.takeover_wait;
    let (member, previous) = (Address::from("managers.m2"), Address::from("managers.m1"));
    let identity = ControllerIdentity {
        member,
        boot_id: BootId::from("boot"),
        uid: Some(UID.into()),
    };
    let mut controller = Reconciler::new(identity, policy);
    let at = |time: Duration| Now {
        boot: BootInstant::ZERO + time,
        wall: Timestamp::ZERO + time,
    };
    let mut state = ClusterState::first(UID.into(), spec.revision.clone());
    state.holder = Some(LeaseHolder {
        member: previous.clone(),
        boot_id: BootId::from("boot"),
    });
    let before = Versioned {
        version: StateVersion(1),
        value: state.clone(),
    };
    (state.epoch, state.lease) = (Epoch(1), lease);
    let last = Versioned {
        version: StateVersion(2),
        value: state,
    };
    controller.restore(before.clone(), spec, at(Duration::ZERO));
    let mut observe = |leadership: &Leadership,
                       state: &Versioned<ClusterState>,
                       begun_at: Duration,
                       answered_at: Duration| {
        let effects = controller.handle(Event::Tick, at(begun_at));
        let id = effects.iter().find_map(|effect| match effect {
            Effect::Observe { id, .. } => Some(*id),
            _ => None,
        });
        let observation = Observation {
            begun: at(begun_at),
            leadership: leadership.clone(),
            cluster_state: Ok(Some(state.clone().map(Arc::new))),
            inventory: Some(Ok(Arc::new(Inventory {
                complete: true,
                strong: true,
                ..Inventory::default()
            }))),
            swarm: Some(Ok(Arc::new(SwarmView::default()))),
            boot_reports: Vec::new(),
            cluster_claim: None,
        };
        let event = Event::Observed(id.expect("an observation"), Box::new(observation));
        let _effects = controller.handle(event, at(answered_at));
        controller.status().role == ControllerRole::LeaseHolder
    };
    let follower = Leadership::Follower(Some(previous));
    for time in (0..=start.as_secs()).step_by(5).map(Duration::from_secs) {
        observe(&follower, &before, time, time);
    }
    let (observed_at, read_at) = (start + observed_at, start + read_at);
    if read_at < observed_at {
        observe(&follower, &last, read_at, read_at);
    }
    observe(
        &Leadership::Leader,
        &last,
        observed_at,
        observed_at.max(read_at),
    )
}

#[test]
fn new_leader_waits_for_the_previous_lease() {
    assert!(!acts(
        LeaseState::Open,
        Duration::from_secs(4),
        Duration::from_secs(2)
    ));
    assert!(acts(
        LeaseState::Closed,
        Duration::from_secs(4),
        Duration::from_secs(2)
    ));
}

#[test]
fn new_leader_ignores_an_earlier_observation() {
    assert!(!acts(
        LeaseState::Closed,
        Duration::from_secs(2),
        Duration::from_secs(4)
    ));
}

#[test]
fn first_change_after_a_quiet_election_begins_at_once() {
    let mut cluster = TestCluster::new();
    cluster.apply("healthy managers.m1 managers.m2 managers.m3");
    let spec = Arc::clone(&cluster.specs["A"]);
    cluster.state.voters.members = spec.managers().iter().cloned().collect();
    cluster.state.holder = Some(LeaseHolder {
        member: "managers.m3".into(),
        boot_id: "boot".into(),
    });
    let versioned = |version, cluster: &TestCluster| Versioned {
        version: StateVersion(version),
        value: cluster.state.clone(),
    };
    let mut controller = Reconciler::new(cluster.me.clone(), Policy::default());
    controller.restore(versioned(1, &cluster), spec, Now::default());
    let mut writes_at = |second: u64, version, cluster: &TestCluster| {
        let now = Now {
            boot: BootInstant::from_millis(second * 1_000),
            wall: Timestamp::ZERO,
        };
        let effects = controller.handle(Event::Tick, now);
        let id = effects.iter().find_map(|effect| match effect {
            Effect::Observe { id, .. } => Some(*id),
            _ => None,
        });
        let observation = Observation {
            begun: now,
            leadership: Leadership::Leader,
            cluster_state: Ok(Some(versioned(version, cluster).map(Arc::new))),
            inventory: Some(Ok(Arc::new(cluster.inventory.clone()))),
            swarm: Some(Ok(Arc::new(cluster.swarm.clone()))),
            boot_reports: Vec::new(),
            cluster_claim: None,
        };
        let event = Event::Observed(id.expect("an observation"), Box::new(observation));
        let effects = controller.handle(event, now);
        effects
            .iter()
            .any(|effect| matches!(effect, Effect::CommitState { .. }))
    };
    for second in (0..300).step_by(30) {
        assert!(!writes_at(second, 1, &cluster), "the new leader is idle");
    }

    cluster.apply("approve replace managers.m2");
    assert!(writes_at(300, 2, &cluster));
}

#[test]
fn operator_leaves_a_formed_cluster_to_its_leader() {
    let mut cluster = TestCluster::new();
    let bootstrap = |cluster: &TestCluster| {
        OperatorPlanner {
            spec: &cluster.specs["A"],
            uid: &UID.into(),
            inventory: &cluster.inventory,
            retries: &mut RetryTracker::default(),
            now: Now::default(),
        }
        .bootstrap(None)
    };
    assert!(!bootstrap(&cluster).steps.is_empty());
    cluster.apply("healthy managers.m1");
    cluster.inventory.machines.clear();
    assert!(bootstrap(&cluster).steps.is_empty());
}

/// Its `setup` was wrong, and the operator corrected the file.
#[test]
fn first_manager_of_an_earlier_file_is_replaced_before_the_swarm_exists() {
    let mut cluster = TestCluster::new();
    cluster.apply("healthy managers.m1 managers.m2 managers.m3");
    cluster.inventory.machines.truncate(1);
    cluster
        .inventory
        .volumes
        .iter_mut()
        .for_each(|volume| volume.formed = false);
    let actions = |cluster: &TestCluster| {
        let (spec, mut retries) = (&cluster.specs["A"], RetryTracker::default());
        let plan = OperatorPlanner {
            spec,
            uid: &UID.into(),
            inventory: &cluster.inventory,
            retries: &mut retries,
            now: Now::default(),
        }
        .bootstrap(None);
        Vec::from_iter(plan.steps.into_iter().map(|step| step.action))
    };
    assert_eq!(actions(&cluster), []);
    cluster.inventory.machines[0].ownership.content = "earlier".into();
    assert_eq!(
        actions(&cluster),
        [Action::TerminateMachine {
            machine: cluster.inventory.machines[0].id.clone()
        }]
    );
    cluster.inventory.volumes[0].formed = true;
    assert_eq!(actions(&cluster), [], "the leader updates a running Swarm");
}

#[test]
fn other_machines_need_the_key_and_revision_of_the_first_manager() {
    let mut cluster = TestCluster::new();
    cluster.apply("healthy managers.m1 managers.m2 managers.m3");
    let (spec, mut inventory) = (&cluster.specs["A"], cluster.inventory.clone());
    inventory.machines.truncate(1);
    inventory.volumes[0].formed = false;
    for volume in &mut inventory.volumes[1..] {
        (volume.formed, volume.state) = (false, VolumeState::Available);
    }
    let (own, other) = (CreationKey::new([1; 32]), CreationKey::new([2; 32]));
    let plain = Token::of_generation(&UID.into(), &"managers.m1".into(), Generation(0));
    let mut created_in_state = |token, state| {
        inventory.machines[0].state = state;
        inventory.machines[0].ownership.token = token;
        let planner = OperatorPlanner {
            spec,
            uid: &UID.into(),
            inventory: &inventory,
            retries: &mut RetryTracker::default(),
            now: Now::default(),
        };
        planner.bootstrap(Some(&own)).steps.len()
    };
    let discarded = MachineState::ShuttingDown;
    assert_eq!(
        created_in_state(own.mark(&plain, &spec.revision), discarded),
        0
    );
    let mut created_next_to = |token| created_in_state(token, MachineState::Running);
    assert_eq!(created_next_to(own.mark(&plain, &spec.revision)), 2);
    assert_eq!(created_next_to(other.mark(&plain, &spec.revision)), 0);
    assert_eq!(created_next_to(own.mark(&plain, &"earlier".into())), 0);
    assert_eq!(created_next_to(plain), 0);
}

/// The machine of m1 has only a voucher, and would never initialize a Swarm.
#[test]
fn file_with_another_first_manager_ends_all_machines_and_the_former_one_last() {
    let mut cluster = TestCluster::new();
    cluster.apply("healthy managers.m1 managers.m2 managers.m3");
    let (spec, mut inventory) = (&cluster.specs["A"], cluster.inventory.clone());
    inventory
        .volumes
        .iter_mut()
        .for_each(|it| it.formed = false);
    let key = CreationKey::new([1; 32]);
    let plain = Token::of_generation(&UID.into(), &"managers.m3".into(), Generation(0));
    inventory.machines[2].ownership.token = key.mark(&plain, &"earlier".into());
    for count in [2, 1] {
        let planner = OperatorPlanner {
            spec,
            uid: &UID.into(),
            inventory: &inventory,
            retries: &mut RetryTracker::default(),
            now: Now::default(),
        };
        let sent = planner
            .bootstrap(Some(&key))
            .steps
            .into_iter()
            .map(|step| step.action);
        let ended = inventory
            .machines
            .drain(..count)
            .map(|it| Action::TerminateMachine { machine: it.id });
        assert_eq!(Vec::from_iter(sent), Vec::from_iter(ended));
    }
}

#[test]
fn failing_first_manager_is_recreated_with_backoff() {
    let mut cluster = TestCluster::new();
    cluster.apply("healthy managers.m1 managers.m2 managers.m3");
    cluster
        .inventory
        .volumes
        .iter_mut()
        .for_each(|volume| (volume.formed, volume.state) = (false, VolumeState::Available));
    cluster.inventory.machines.truncate(1);
    let mut machine = cluster.inventory.machines.remove(0);
    machine.state = MachineState::Terminated;
    let (policy, mut retries, mut created_s) =
        (Policy::default(), RetryTracker::default(), Vec::new());
    for second in 0..300 {
        let now = Now {
            boot: BootInstant::from_millis(second * 1_000),
            wall: Timestamp::ZERO,
        };
        let plan = OperatorPlanner {
            spec: &cluster.specs["A"],
            uid: &UID.into(),
            inventory: &cluster.inventory,
            retries: &mut retries,
            now,
        }
        .bootstrap(None);
        let Some(step) = plan.steps.first() else {
            continue;
        };
        let Action::CreateMachine(request) = &step.action else {
            panic!("{step:?}")
        };
        created_s.push(second);
        machine.id = MachineId::new(format!("i-{second}"));
        machine.ownership.token = request.token.clone();
        cluster.inventory.machines = vec![machine.clone()];
        let call = Call {
            id: CallId(second),
            address: step.address.clone(),
            authority: Authority::Operator,
            not_after: BootInstant::MAX,
            action: step.action.clone(),
        };
        retries.sent(&call, now, &policy);
        retries.answered(&call, &Outcome::Done, now, &policy);
    }
    assert_eq!(created_s, [0, 30, 90, 210]);
}
