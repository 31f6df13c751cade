//! Tests of the controller with requests that hang, panic or are slow.

use std::assert_matches;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use kit_model::{
    Action, Address, Admission, Authority, BootDocument, BootInstant, BootReport, CaDigest, CallId,
    ClusterClaim, ContentHash, EffectError, Epoch, Generation, JoinCredentials, LeaderDetector,
    Lease, ListingPace, MachineId, MachineRequest, Provider, ProviderError, SwarmControl, SwarmPin,
    Ticket, TicketKey, Timestamp, Token, VolumeId,
};

use super::*;

/// Cluster with configurable delays and failures.
#[derive(Default)]
pub(crate) struct World {
    pub(crate) now_ms: AtomicU64,
    /// Time that passes with each reading of the clock.
    pub(crate) tick_ms: u64,
    /// Time that the provider needs before it checks the lease.
    pub(crate) prepares: Duration,
    pub(crate) hangs: bool,
    /// Number of the leadership query that panics, counted from 1.
    pub(crate) look_that_panics: usize,
    /// Number of the host state query that panics, counted from 1.
    pub(crate) state_that_panics: usize,
    pub(crate) looks: AtomicUsize,
    pub(crate) states: AtomicUsize,
    pub(crate) under_way: AtomicUsize,
    pub(crate) most: AtomicUsize,
    pub(crate) sent: AtomicUsize,
    /// Join data for new machines. None if it is not available.
    pub(crate) entry: Option<JoinCredentials>,
    /// Boot document of the last request for a machine.
    pub(crate) told: Mutex<Option<BootDocument>>,
    /// With a limit, the provider and the Swarm answer, and are empty.
    pub(crate) pace: Mutex<ListingPace>,
    pub(crate) listings: AtomicUsize,
}

impl Clock for World {
    fn now(&self) -> Now {
        // The time advances with each reading, so that a controller that only waits continues.
        Now {
            boot: BootInstant::from_millis(self.now_ms.fetch_add(self.tick_ms, Ordering::SeqCst)),
            wall: Timestamp::ZERO,
        }
    }
}

#[async_trait]
impl Provider for World {
    async fn cluster_claim(&self, _: &str) -> Result<Option<ClusterClaim>, ProviderError> {
        if self.hangs {
            std::future::pending::<()>().await;
        }
        Ok(Some(ClusterClaim {
            uid: ClusterUid::from("u"),
        }))
    }

    async fn claim_cluster(&self, _: &str, uid: ClusterUid) -> Result<ClusterClaim, ProviderError> {
        Ok(ClusterClaim { uid })
    }

    async fn release_cluster(&self, _: &str, _: &ClusterUid) -> Result<(), ProviderError> {
        Ok(())
    }

    async fn list(&self, _: &ClusterUid, _: &[IpAddr]) -> Result<Inventory, ProviderError> {
        if !self.listing_pace().is_limited() {
            return Err(ProviderError::new("Throttled", "slower"));
        }
        self.listings.fetch_add(1, Ordering::SeqCst);
        Ok(Inventory {
            complete: true,
            strong: true,
            at: self.now(),
            ..Inventory::default()
        })
    }

    fn listing_pace(&self) -> ListingPace {
        *self.pace.lock()
    }

    async fn send(&self, _: &ClusterUid, call: &Call, admission: Admission<'_>) -> Outcome {
        let now = self.under_way.fetch_add(1, Ordering::SeqCst) + 1;
        self.most.fetch_max(now, Ordering::SeqCst);
        tokio::time::sleep(self.prepares).await;
        self.under_way.fetch_sub(1, Ordering::SeqCst);
        if let Err(why) = admission() {
            return Outcome::NotSent(why.to_string());
        }
        self.sent.fetch_add(1, Ordering::SeqCst);
        if let Action::CreateMachine(request) = &call.action {
            *self.told.lock() = Some(request.boot.clone());
        }
        if self.hangs {
            std::future::pending::<()>().await;
        }
        Outcome::Done
    }

    async fn remove_resource(&self, _: &ClusterUid, _: &Address) -> Result<(), ProviderError> {
        Ok(())
    }

    async fn remove_volume(&self, _: &ClusterUid, _: &VolumeId) -> Result<(), ProviderError> {
        Ok(())
    }
}

#[async_trait]
impl LeaderDetector for World {
    async fn observe(&self) -> Leadership {
        if self.hangs {
            std::future::pending::<()>().await;
        }
        assert!(
            self.looks.fetch_add(1, Ordering::SeqCst) + 1 != self.look_that_panics,
            "an intended panic"
        );
        Leadership::Leader
    }
}

#[async_trait]
impl SwarmControl for World {
    async fn overlay_pools(&self) -> Result<Vec<kit_model::IpNet>, EffectError> {
        Ok(Vec::new())
    }

    async fn nodes(&self) -> Result<SwarmView, EffectError> {
        let answers = self.listing_pace().is_limited();
        answers
            .then(SwarmView::default)
            .ok_or_else(|| EffectError::new("no quorum"))
    }

    async fn send(&self, _: &Call, _: Admission<'_>) -> Outcome {
        Outcome::Done
    }

    async fn stop_local_engine(&self) -> Result<(), EffectError> {
        Ok(())
    }

    async fn start_local_engine(&self) -> Result<(), EffectError> {
        Ok(())
    }

    async fn join_credentials(
        &self,
        _: &BootDocument,
    ) -> Result<Option<JoinCredentials>, EffectError> {
        self.entry
            .clone()
            .map(Some)
            .ok_or_else(|| EffectError::new("no quorum"))
    }
}

#[async_trait]
impl Host for World {
    async fn state(&self) -> HostState {
        assert!(
            self.states.fetch_add(1, Ordering::SeqCst) + 1 != self.state_that_panics,
            "an intended panic"
        );
        HostState::Running(kit_model::BootId::from("boot-1"))
    }

    async fn boot_document(&self) -> Option<BootDocument> {
        None
    }

    async fn boot_reports(&self) -> Vec<(Address, BootReport)> {
        Vec::new()
    }
}

pub(crate) fn context(world: &Arc<World>) -> Context {
    let store = Arc::new(crate::memory_store::MemoryStore::default());
    Context {
        cluster: "demo".to_owned(),
        provider: Arc::clone(world) as _,
        detector: Arc::clone(world) as _,
        swarm: Arc::clone(world) as _,
        store,
        host: Arc::clone(world) as _,
        clock: Arc::clone(world) as _,
    }
}

fn executor(world: &Arc<World>, directory: &std::path::Path) -> Arc<Executor> {
    let state = Arc::new(StateDirectory::open(directory).unwrap());
    Arc::new(Executor::new(
        context(world),
        state,
        Policy::default(),
        Some(ClusterUid::from("u")),
    ))
}

fn call(number: u64) -> Call {
    Call {
        id: CallId(number),
        address: Address::from("managers.m1"),
        authority: Authority::Lease(Epoch(1)),
        not_after: BootInstant::from_millis(10_000),
        action: Action::StartMachine {
            machine: MachineId::from("i-1"),
        },
    }
}

fn open() -> LeaseGuard {
    LeaseGuard::Lease(Lease {
        epoch: Epoch(1),
        not_after: BootInstant::from_millis(10_000),
    })
}

fn outcome(event: Event) -> Outcome {
    match event {
        Event::Called(_, outcome) => outcome,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn request_without_answer_has_unknown_outcome() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(World {
        hangs: true,
        ..World::default()
    });
    let executor = executor(&world, directory.path());
    executor.publish(open());
    assert_matches!(outcome(executor.send(call(1)).await), Outcome::Unknown(_));
    assert_eq!(world.sent.load(Ordering::SeqCst), 1, "one attempt");
}

#[tokio::test(start_paused = true)]
async fn lease_is_checked_right_before_sending() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(World {
        prepares: Duration::from_secs(2),
        ..World::default()
    });
    let executor = executor(&world, directory.path());
    executor.publish(open());
    let sending = tokio::spawn({
        let executor = Arc::clone(&executor);
        async move { executor.send(call(1)).await }
    });
    tokio::time::sleep(Duration::from_secs(1)).await;
    executor.publish(LeaseGuard::Closed);
    assert_matches!(
        outcome(sending.await.unwrap()),
        Outcome::NotSent(_),
        "the lease was valid when the request began"
    );
    executor.publish(open());
    world.now_ms.store(9_500, Ordering::SeqCst);
    assert_matches!(
        outcome(executor.send(call(2)).await),
        Outcome::NotSent(_),
        "the lease expires too soon"
    );
    assert_eq!(world.sent.load(Ordering::SeqCst), 0);
}

#[tokio::test(start_paused = true)]
async fn concurrent_requests_are_limited() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(World {
        prepares: Duration::from_millis(100),
        ..World::default()
    });
    let executor = executor(&world, directory.path());
    executor.publish(open());
    let mut calls = tokio::task::JoinSet::new();
    for number in 0..64 {
        let executor = Arc::clone(&executor);
        calls.spawn(async move { executor.send(call(number)).await });
    }
    assert!(
        calls
            .join_all()
            .await
            .into_iter()
            .all(|event| outcome(event) == Outcome::Done)
    );
    assert_eq!(world.most.load(Ordering::SeqCst), 10);
    assert_eq!(world.sent.load(Ordering::SeqCst), 64);
}

#[tokio::test(start_paused = true)]
async fn observation_times_out_with_errors() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(World {
        hangs: true,
        ..World::default()
    });
    let Event::Observed(_, seen) = executor(&world, directory.path())
        .observe(EffectId(1), true, false)
        .await
    else {
        panic!("no observation")
    };
    assert_matches!(seen.leadership, Leadership::Unknown(_));
    assert_matches!(
        seen.inventory,
        Some(Err(_)),
        "a failed listing is not an empty one"
    );
    assert_matches!(seen.swarm, Some(Err(_)));
    assert!(
        seen.cluster_state.is_err(),
        "the Swarm is not asked without a leader"
    );
}

#[tokio::test]
async fn observed_cluster_state_is_cached() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(World::default());
    let executor = executor(&world, directory.path());
    let cluster_state = ClusterState::first(ClusterUid::from("u"), RevisionId::from("sha256:00"));
    assert_matches!(
        executor.context.store.create_state(&cluster_state).await,
        CommitResult::Committed(_)
    );
    let _ = executor.observe(EffectId(1), false, false).await;
    assert_eq!(executor.state.cached_state().unwrap().value, cluster_state);
}

#[tokio::test]
async fn revision_with_another_graph_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let executor = executor(&Arc::new(World::default()), directory.path());
    let revision = RevisionId::from("sha256:00");
    executor
        .context
        .store
        .put_revision(&revision, b"{}")
        .await
        .unwrap();
    assert_matches!(
        executor.load(EffectId(1), revision).await,
        Event::Revision(_, _, Err(_))
    );
}

/// Returns a request to create the machine of `managers.m2`.
fn create_machine(authority: Authority) -> Call {
    let address = Address::from("managers.m2");
    let boot = BootDocument {
        uid: "u".into(),
        address: address.clone(),
        generation: Generation(4),
        revision: "sha256:00".into(),
        manager: true,
        manager_ips: vec![[10, 0, 0, 1].into()],
        seed: false,
        has_volume: true,
        new_node: false,
        data: None,
        disk: None,
        data_disk: None,
        spot: false,
        maintenance: None,
        restores: false,
        docker_version: None,
        docker_source: None,
        health: false,
        join: None,
        creation: None,
    };
    let instance = kit_graph::Instance {
        kind: "sim.Machine".to_owned(),
        properties: kit_graph::Properties::new(),
    };
    let request = MachineRequest {
        token: Token::of_generation(&"u".into(), &address, Generation(4)),
        hash: MachineRequest::hash_of(&address, Generation(4), &"c".into(), None, &boot),
        address: address.clone(),
        generation: Generation(4),
        machine: Arc::new(instance),
        content: ContentHash::from("c"),
        ip: None,
        reserved_ips: Arc::default(),
        boot,
    };
    Call {
        address,
        authority,
        action: Action::CreateMachine(Arc::new(request)),
        ..call(1)
    }
}

#[tokio::test]
async fn new_machine_gets_ticket_except_during_recovery() {
    let directory = tempfile::tempdir().unwrap();
    let ticket = Ticket::of(
        &TicketKey::new([1; 32]),
        &"u".into(),
        &"managers.m2".into(),
        Generation(4),
    );
    let entry = JoinCredentials {
        host_name: None,
        ticket,
        pin: SwarmPin {
            swarm: "s".to_owned(),
            ca: vec![CaDigest::of_der(b"x")],
            managers: Vec::new(),
            ips: Vec::new(),
        },
    };
    let world = Arc::new(World {
        entry: Some(entry.clone()),
        ..World::default()
    });
    let executor = executor(&world, directory.path());
    executor.publish(open());
    let call = create_machine(Authority::Lease(Epoch(1)));
    assert_eq!(outcome(executor.send(call.clone()).await), Outcome::Done);
    let Action::CreateMachine(request) = &call.action else {
        panic!("expected a request for a machine")
    };
    // Only the join data was added.
    let expected = BootDocument {
        join: Some(Box::new(entry)),
        ..request.boot.clone()
    };
    assert_eq!(world.told.lock().take(), Some(expected));
    executor.publish(LeaseGuard::Recovery {
        not_after: BootInstant::from_millis(10_000),
    });
    assert_eq!(
        outcome(executor.send(create_machine(Authority::Recovery)).await),
        Outcome::Done
    );
    assert_eq!(world.told.lock().take().unwrap().join, None);
}

#[tokio::test]
async fn machine_without_ticket_is_not_created() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(World::default());
    let executor = executor(&world, directory.path());
    executor.publish(open());
    let sent = outcome(
        executor
            .send(create_machine(Authority::Lease(Epoch(1))))
            .await,
    );
    assert!(
        matches!(&sent, Outcome::NotSent(why) if why.contains("no quorum")),
        "{sent:?}"
    );
    assert_eq!(world.sent.load(Ordering::SeqCst), 0);
}

#[derive(Default)]
struct EventRecorder(Mutex<Vec<EventRecord>>);

impl EventSink for EventRecorder {
    fn event(&self, event: &EventRecord) {
        self.0.lock().push(event.clone());
    }
}

impl EventRecorder {
    fn kinds(&self) -> Vec<String> {
        self.0
            .lock()
            .iter()
            .map(|event| event.report.kind.clone())
            .collect()
    }
}

/// Runs a controller for this time.
async fn run_for(world: &Arc<World>, how_long: Duration) -> Arc<EventRecorder> {
    let directory = tempfile::tempdir().unwrap();
    let recorded = Arc::new(EventRecorder::default());
    let controller = Controller {
        member: Address::from("managers.m1"),
        context: context(world),
        state: Arc::new(StateDirectory::open(directory.path()).unwrap()),
        policy: Policy::default(),
        events: Arc::clone(&recorded) as _,
        hooks: Hooks::Refuse,
    };
    let (stop, stopping) = watch::channel(false);
    let running = tokio::spawn(controller.run(IfRunning::Exit, stopping));
    sleep(how_long).await;
    stop.send(true).unwrap();
    assert_matches!(running.await.unwrap().unwrap(), ControllerExit::Stopped);
    recorded
}

#[tokio::test(start_paused = true)]
async fn panic_in_a_task_counts_as_a_failed_request() {
    let world = Arc::new(World {
        look_that_panics: 1,
        tick_ms: 500,
        ..World::default()
    });
    let recorded = run_for(&world, Duration::from_secs(60)).await;
    assert!(
        world.looks.load(Ordering::SeqCst) > 3,
        "it continues to observe"
    );
    assert!(
        !recorded.kinds().contains(&"restart".to_owned()),
        "{:?}",
        recorded.kinds()
    );
}

#[tokio::test(start_paused = true)]
async fn panic_in_the_main_loop_restarts_it() {
    let world = Arc::new(World {
        state_that_panics: 5,
        tick_ms: 500,
        ..World::default()
    });
    let recorded = run_for(&world, Duration::from_secs(60)).await;
    let kinds = recorded.kinds();
    assert_eq!(
        kinds.iter().filter(|kind| *kind == "restart").count(),
        1,
        "{kinds:?}"
    );
    assert_eq!(
        kinds.iter().filter(|kind| *kind == "started").count(),
        2,
        "{kinds:?}"
    );
    assert!(world.states.load(Ordering::SeqCst) > 10, "it continues");
}

#[tokio::test]
async fn only_one_controller_runs_for_a_member() {
    let directory = tempfile::tempdir().unwrap();
    let controller = || Controller {
        member: Address::from("managers.m1"),
        context: context(&Arc::new(World::default())),
        state: Arc::new(StateDirectory::open(directory.path()).unwrap()),
        policy: Policy::default(),
        events: Arc::new(EventRecorder::default()),
        hooks: Hooks::Refuse,
    };
    let (stop, stopping) = watch::channel(false);
    let first = tokio::spawn(controller().run(IfRunning::Exit, stopping.clone()));
    sleep(Duration::from_millis(50)).await;
    assert_matches!(
        controller()
            .run(IfRunning::Exit, stopping.clone())
            .await
            .unwrap(),
        ControllerExit::AlreadyRunning
    );
    let waits = tokio::spawn(controller().run(IfRunning::Wait, stopping));
    sleep(Duration::from_millis(50)).await;
    assert!(!waits.is_finished(), "it waits until the first one ends");
    stop.send(true).unwrap();
    assert_matches!(waits.await.unwrap().unwrap(), ControllerExit::Stopped);
    assert_matches!(first.await.unwrap().unwrap(), ControllerExit::Stopped);
}

/// Lets the reconciler observe for `seconds`, and returns the number of listings.
async fn listings_during(
    world: &World,
    executor: &Executor,
    reconciler: &mut Reconciler,
    seconds: u64,
) -> usize {
    for _ in 0..seconds {
        world.now_ms.fetch_add(1000, Ordering::SeqCst);
        let mut effects = executor.handle(reconciler, Event::Tick);
        while let Some(effect) = effects.pop() {
            let event = match effect {
                Effect::Observe { id, full, tasks } => executor.observe(id, full, tasks).await,
                Effect::LoadRevision { id, revision } => executor.load(id, revision).await,
                _ => continue,
            };
            effects.extend(executor.handle(reconciler, event));
        }
    }
    world.listings.swap(0, Ordering::SeqCst)
}

#[tokio::test]
async fn leader_with_a_budget_waits_on_an_earlier_listing_and_acts_on_a_new_one() {
    let (directory, world) = (tempfile::tempdir().unwrap(), Arc::new(World::default()));
    *world.pace.lock() = ListingPace::of_budget(3600, 3600);
    let executor = executor(&world, directory.path());
    let (store, graph) = (&executor.context.store, crate::join_service::tests::graph());
    let revision = RevisionId::new(graph.hash.as_str());
    store
        .put_revision(&revision, &graph.to_canonical_bytes())
        .await
        .unwrap();
    let resumed = ClusterState::first("u".into(), revision);
    let paused = ClusterState {
        paused: Some("a test".to_owned()),
        ..resumed.clone()
    };
    let CommitResult::Committed(version) = store.create_state(&paused).await else {
        panic!("the store is empty");
    };
    let identity = ControllerIdentity {
        member: "managers.m1".into(),
        boot_id: "boot-1".into(),
        uid: None,
    };
    let reconciler = &mut Reconciler::new(identity, Policy::default());
    let mut listings_in =
        async |seconds| listings_during(&world, &executor, reconciler, seconds).await;
    listings_in(1800).await;
    assert_eq!(listings_in(960).await, 4);

    // Without a budget, a change in the Swarm causes no listing for 30 s, unless it has an effect.
    executor.listing.forget();
    *world.pace.lock() = ListingPace::of_budget(3600, 0);
    assert_eq!(listings_in(6).await, 1);
    let CommitResult::Committed(version) = store.update_state(version, &paused).await else {
        panic!("the controller has written nothing");
    };
    assert_eq!(listings_in(6).await, 0);
    store.update_state(version, &resumed).await;
    assert_eq!(listings_in(6).await, 1);
}
