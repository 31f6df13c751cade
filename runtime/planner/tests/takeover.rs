//! Takeover: a new leader acts only after the previous lease, and on a new observation.

mod cluster;

use std::sync::Arc;

use cluster::{TestCluster, UID};
use kit_model::{
    Action, Address, Authority, BootId, Call, CallId, ClusterState, ControllerIdentity, Effect,
    Epoch, Event, Inventory, Leadership, LeaseHolder, LeaseState, MachineId, MachineState, Now,
    Observation, Outcome, Policy, StateVersion, SwarmView, Versioned, VolumeState,
};
use kit_planner::{ControllerRole, Reconciler, RetryTracker, bootstrap};

/// Returns true if a follower that becomes the leader acts on its first observation, which starts
/// at `observed_ms`. It read the last cluster state of the previous leader at `read_ms`.
fn acts(lease: LeaseState, observed_ms: u64, read_ms: u64) -> bool {
    let spec = Arc::clone(&TestCluster::new().specs["A"]);
    let policy = Policy::default();
    let start_ms = 2 * policy.takeover_ms;
    let (member, previous) = (Address::from("managers.m2"), Address::from("managers.m1"));
    let identity = ControllerIdentity {
        member,
        boot_id: BootId::from("boot"),
        uid: Some(UID.into()),
    };
    let mut controller = Reconciler::new(identity, policy);
    let at = |boot_ms| Now {
        boot_ms,
        wall_ms: boot_ms,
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
    controller.restore(before.clone(), spec, at(0));
    let mut observe = |leadership: &Leadership,
                       state: &Versioned<ClusterState>,
                       begun_ms: u64,
                       answered_ms: u64| {
        let effects = controller.handle(Event::Tick, at(begun_ms));
        let id = effects.iter().find_map(|effect| match effect {
            Effect::Observe { id, .. } => Some(*id),
            _ => None,
        });
        let observation = Observation {
            begun: at(begun_ms),
            leadership: leadership.clone(),
            cluster_state: Ok(Some(state.clone().map(Arc::new))),
            state_unreadable: None,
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
        let _effects = controller.handle(event, at(answered_ms));
        controller.status().role == ControllerRole::LeaseHolder
    };
    let follower = Leadership::Follower(Some(previous));
    for boot_ms in (0..=start_ms).step_by(5_000) {
        observe(&follower, &before, boot_ms, boot_ms);
    }
    let (observed_ms, read_ms) = (start_ms + observed_ms, start_ms + read_ms);
    if read_ms < observed_ms {
        observe(&follower, &last, read_ms, read_ms);
    }
    observe(
        &Leadership::Leader,
        &last,
        observed_ms,
        observed_ms.max(read_ms),
    )
}

#[test]
fn new_leader_waits_for_the_previous_lease() {
    assert!(!acts(LeaseState::Open, 4_000, 2_000));
    assert!(acts(LeaseState::Closed, 4_000, 2_000));
}

#[test]
fn new_leader_ignores_an_earlier_observation() {
    assert!(!acts(LeaseState::Closed, 2_000, 4_000));
}

#[test]
fn operator_leaves_a_formed_cluster_to_its_leader() {
    let mut cluster = TestCluster::new();
    let bootstrap = |cluster: &TestCluster| {
        bootstrap(
            &cluster.specs["A"],
            &UID.into(),
            &cluster.inventory,
            &mut RetryTracker::default(),
            Now::default(),
        )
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
        let plan = bootstrap(
            spec,
            &UID.into(),
            &cluster.inventory,
            &mut retries,
            Now::default(),
        );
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
            boot_ms: second * 1_000,
            wall_ms: 0,
        };
        let plan = bootstrap(
            &cluster.specs["A"],
            &UID.into(),
            &cluster.inventory,
            &mut retries,
            now,
        );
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
            not_after_boot_ms: u64::MAX,
            action: step.action.clone(),
        };
        retries.sent(&call, now, &policy);
        retries.answered(&call, &Outcome::Done, now, &policy);
    }
    assert_eq!(created_s, [0, 30, 90, 210]);
}
