//! Tests of the join service over TLS on the loopback interface, with a simulated cluster. Each
//! machine has its own address.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use kit_graph::{
    Cluster, FORMAT_VERSION, Graph, Group, Instance, Member, Population, Properties, Script, Value,
};
use kit_model::{
    Admission, Attachment, Availability, BootDocument, BootInstant, BootReport, Call, Claim,
    ClusterClaim, ClusterState, ClusterUid, CommitResult, CreationKey, CreationSecret, EffectError,
    Generation, Host, HostState, Inventory, LeaderDetector, Leadership, Machine, MachineState,
    Node, NodeState, Nonce, Now, Operation, Outcome, OwnershipTags, Provider, ProviderError,
    RevisionId, StateStore, StateVersion, StoreError, SwarmControl, SwarmPin, SwarmView, Ticket,
    Timestamp, Token, Versioned, Volume, VolumeId, VolumeState, VoucherStep, millis,
};
use kit_system::clock::Clock;
use tokio::task::JoinHandle;

use super::*;
use crate::certificates::write_certificates;
use crate::memory_store::MemoryStore;

const UID: &str = "u";
const TOKEN: &str = "SWMTKN-1-x";
const SECRET: &str = "hunter2";
const FINGERPRINT: &str = "986f49dc60257a338f4e3ca5b7db58a1";

/// State of the simulated cluster.
struct World {
    wall: AtomicU64,
    leadership: Mutex<Leadership>,
    inventory: Mutex<Inventory>,
    nodes: Mutex<SwarmView>,
    listed: AtomicU64,
    store: MemoryStore,
    /// True if writes of the cluster state return an unknown result.
    results_are_unknown: AtomicBool,
    /// True if the cluster state cannot be read.
    state_is_unreadable: AtomicBool,
    /// Roles of rotated join tokens, in order.
    changed: Mutex<Vec<BTreeSet<NodeRole>>>,
    events: Mutex<Vec<EventRecord>>,
}

impl Clock for World {
    fn now(&self) -> Now {
        let wall = self.wall.load(Ordering::SeqCst);
        Now {
            boot: BootInstant::from_millis(wall),
            wall: Timestamp::from_millis(wall),
        }
    }
}

impl EventSink for World {
    fn event(&self, event: &EventRecord) {
        self.events.lock().unwrap().push(event.clone());
    }
}

#[async_trait]
impl LeaderDetector for World {
    async fn observe(&self) -> Leadership {
        self.leadership.lock().unwrap().clone()
    }
}

#[async_trait]
impl SwarmControl for World {
    async fn overlay_pools(&self) -> Result<Vec<kit_model::IpNet>, EffectError> {
        Ok(Vec::new())
    }

    async fn nodes(&self) -> Result<SwarmView, EffectError> {
        Ok(self.nodes.lock().unwrap().clone())
    }

    async fn send(&self, _: &Call, _: Admission<'_>) -> Outcome {
        Outcome::NotSent("not supported".to_owned())
    }

    async fn stop_local_engine(&self) -> Result<(), EffectError> {
        Ok(())
    }

    async fn start_local_engine(&self) -> Result<(), EffectError> {
        Ok(())
    }
}

#[async_trait]
impl Provider for World {
    async fn cluster_claim(&self, _: &str) -> Result<Option<ClusterClaim>, ProviderError> {
        Ok(None)
    }

    async fn claim_cluster(&self, _: &str, uid: ClusterUid) -> Result<ClusterClaim, ProviderError> {
        Ok(ClusterClaim { uid })
    }

    async fn release_cluster(&self, _: &str, _: &ClusterUid) -> Result<(), ProviderError> {
        Ok(())
    }

    async fn list(&self, _: &ClusterUid, _: &[IpAddr]) -> Result<Inventory, ProviderError> {
        self.listed.fetch_add(1, Ordering::SeqCst);
        Ok(self.inventory.lock().unwrap().clone())
    }

    async fn send(&self, _: &ClusterUid, _: &Call, _: Admission<'_>) -> Outcome {
        Outcome::NotSent("not supported".to_owned())
    }

    async fn remove_resource(&self, _: &ClusterUid, _: &Address) -> Result<(), ProviderError> {
        Ok(())
    }

    async fn remove_volume(&self, _: &ClusterUid, _: &VolumeId) -> Result<(), ProviderError> {
        Ok(())
    }
}

#[async_trait]
impl StateStore for World {
    async fn cluster_state(&self) -> Result<Option<Versioned<ClusterState>>, StoreError> {
        if self.state_is_unreadable.load(Ordering::SeqCst) {
            return Err(StoreError::Unavailable("a test".to_owned()));
        }
        self.store.cluster_state().await
    }

    async fn create_state(&self, cluster_state: &ClusterState) -> CommitResult {
        self.store.create_state(cluster_state).await
    }

    async fn update_state(&self, base: StateVersion, cluster_state: &ClusterState) -> CommitResult {
        let written = self.store.update_state(base, cluster_state).await;
        if self.results_are_unknown.load(Ordering::SeqCst) {
            CommitResult::Unknown("a test".to_owned())
        } else {
            written
        }
    }

    async fn revision(&self, revision: &RevisionId) -> Result<Arc<[u8]>, StoreError> {
        self.store.revision(revision).await
    }

    async fn put_revision(&self, revision: &RevisionId, bytes: &[u8]) -> Result<(), StoreError> {
        self.store.put_revision(revision, bytes).await
    }

    async fn revisions(&self) -> Result<Vec<RevisionId>, StoreError> {
        self.store.revisions().await
    }
}

#[async_trait]
impl Host for World {
    async fn state(&self) -> HostState {
        HostState::Running(kit_model::BootId::from("boot"))
    }

    async fn boot_document(&self) -> Option<BootDocument> {
        None
    }

    async fn boot_reports(&self) -> Vec<(Address, BootReport)> {
        Vec::new()
    }
}

fn key() -> TicketKey {
    TicketKey::new([1; 32])
}

#[async_trait]
impl Tokens for World {
    async fn ticket_key(&self) -> Result<TicketKey, StoreError> {
        Ok(key())
    }

    async fn pin(&self) -> Result<SwarmPin, EngineError> {
        Ok(SwarmPin {
            swarm: "s".to_owned(),
            ca: Vec::new(),
            managers: Vec::new(),
            ips: Vec::new(),
        })
    }

    async fn token(&self, role: NodeRole) -> Result<SecretText, EngineError> {
        Ok(SecretText::new(format!(
            "{TOKEN}-{role:?}-{}",
            self.changed.lock().unwrap().len()
        )))
    }

    async fn change(&self, roles: &BTreeSet<NodeRole>) -> Result<(), EngineError> {
        self.changed.lock().unwrap().push(roles.clone());
        Ok(())
    }

    async fn secret(&self, fingerprint: &str) -> Result<Option<SecretText>, StoreError> {
        Ok((fingerprint == FINGERPRINT).then(|| SecretText::new(SECRET.to_owned())))
    }
}

/// Three managers at 127.0.0.101 and the following addresses, and workers whose `setup` reads the
/// secret `token`.
pub(crate) fn graph() -> Graph {
    let instance = |kind: &str| Instance {
        kind: kind.to_owned(),
        properties: Properties::new(),
    };
    let variables =
        Properties::from_iter([("TOKEN".to_owned(), Value::Secret("token".to_owned()))]);
    let setup = Value::Script(Box::new(Script {
        text: "login".to_owned(),
        variables,
    }));
    let members = (1..=3)
        .map(|n| Member {
            id: format!("m{n}"),
            ip: format!("127.0.0.{}", 100 + n).parse().ok(),
            volume: Some(Arc::new(Properties::from_iter([(
                "size".to_owned(),
                Value::String("20GiB".to_owned()),
            )]))),
            machine: Properties::new(),
        })
        .collect();
    let group = |name: &str, role: &str, population| Group {
        name: name.to_owned(),
        role: instance(role),
        machine: instance("sim.Machine"),
        depends_on: Vec::new(),
        population,
    };
    let mut graph = Graph {
        version: FORMAT_VERSION,
        hash: String::new(),
        cluster: Cluster {
            name: "demo".to_owned(),
            provider: instance("sim.Provider"),
            leader: Some("managers".to_owned()),
        },
        resources: Vec::new(),
        groups: vec![
            group("managers", "swarm.Manager", Population::Members(members)),
            Group {
                machine: Instance {
                    kind: "sim.Machine".to_owned(),
                    properties: [("setup".to_owned(), setup)].into_iter().collect(),
                },
                ..group("workers", "swarm.Worker", Population::Count(2))
            },
        ],
        outputs: Properties::new(),
        lookups: BTreeMap::new(),
        fingerprints: [
            ("token".to_owned(), FINGERPRINT.to_owned()),
            ("other".to_owned(), "0".repeat(32)),
        ]
        .into(),
        provenance: BTreeMap::new(),
    };
    graph.hash = graph.content_hash();
    graph
}

fn ownership(address: &str) -> OwnershipTags {
    let (uid, address) = (ClusterUid::from(UID), Address::from(address));
    let token = Token::of_generation(&uid, &address, Generation(4));
    OwnershipTags {
        uid,
        address,
        generation: Generation(4),
        content: "c".into(),
        token,
    }
}

fn machine(address: &str, last: u8) -> Machine {
    Machine {
        id: kit_model::MachineId::new(format!("i-{address}")),
        ownership: ownership(address),
        state: MachineState::Running,
        ip: Some(ip(last)),
    }
}

fn ip(last: u8) -> IpAddr {
    [127, 0, 0, last].into()
}

struct TestService {
    service: Arc<JoinService>,
    world: Arc<World>,
    at: SocketAddr,
    pin: SwarmPin,
    findings: BootReports,
    running: Vec<JoinHandle<()>>,
    _directory: tempfile::TempDir,
}

impl Drop for TestService {
    fn drop(&mut self) {
        self.running.iter().for_each(JoinHandle::abort);
    }
}

impl TestService {
    /// Starts the service. The machines of m2 and of one worker were created in generation 4, at
    /// 1000 ms. The time is 2000 ms.
    async fn begin() -> Self {
        Self::with_graph(graph()).await
    }

    async fn with_graph(graph: Graph) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let store = MemoryStore::default();
        let revision = RevisionId::new(graph.hash.as_str());
        store
            .put_revision(&revision, &graph.to_canonical_bytes())
            .await
            .unwrap();
        let mut cluster_state = ClusterState::first(UID.into(), revision.clone());
        for address in ["managers.m2", "workers.1"] {
            let operation = serde_json::json!({
                "kind": "create", "phase": "join",
                "generation": 4, "revision": revision, "begun_wall_ms": 1000,
            });
            cluster_state.operations.insert(
                address.into(),
                serde_json::from_value::<Operation>(operation).unwrap(),
            );
        }
        assert_matches!(
            store.create_state(&cluster_state).await,
            CommitResult::Committed(_)
        );
        let held = VolumeState::Held(Attachment {
            machine: "i-managers.m2".into(),
            attached: true,
        });
        let volume = Volume {
            id: "v".into(),
            ownership: ownership("managers.m2"),
            state: held,
            formed: false,
        };
        let world = Arc::new(World {
            wall: AtomicU64::new(2000),
            leadership: Mutex::new(Leadership::Leader),
            inventory: Mutex::new(Inventory {
                machines: vec![machine("managers.m2", 102), machine("workers.1", 7)],
                volumes: vec![volume],
                complete: true,
                ..Inventory::default()
            }),
            nodes: Mutex::default(),
            listed: AtomicU64::new(0),
            store,
            results_are_unknown: AtomicBool::new(false),
            state_is_unreadable: AtomicBool::new(false),
            changed: Mutex::default(),
            events: Mutex::default(),
        });
        let pin = write_certificates(directory.path());
        let context = Context {
            cluster: "demo".to_owned(),
            provider: Arc::clone(&world) as _,
            detector: Arc::clone(&world) as _,
            swarm: Arc::clone(&world) as _,
            store: Arc::clone(&world) as _,
            host: Arc::clone(&world) as _,
            clock: Arc::clone(&world) as _,
        };
        let spec = Arc::new(kit_model::Spec::from_graph(&graph).unwrap());
        let findings = BootReports::default();
        let document = BootDocument {
            uid: UID.into(),
            address: "managers.m1".into(),
            generation: Generation(0),
            revision: spec.revision.clone(),
            manager: true,
            manager_ips: vec![ip(101)],
            seed: true,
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
            creation: Some(CreationSecret::Key(CreationKey::new([7; 32]))),
        };
        let service = Arc::new(JoinService {
            transfers: Default::default(),
            document,
            context,
            tokens: Arc::clone(&world) as _,
            data: None,
            policy: Policy::default(),
            log: EventLog::in_directory(directory.path()),
            events: Arc::clone(&world) as _,
            boot_reports: findings.clone(),
            monitor: Arc::default(),
            spec: spec.into(),
            specs: Default::default(),
            key: OnceCell::new(),
            refusals: Default::default(),
            listed_senders: Default::default(),
            listing: PacedListing::default(),
            nodes: ListedNodes::default(),
        });
        let (asked, asking) = mpsc::channel(MAX_WAITING);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let at = listener.local_addr().unwrap();
        let serving = kit_join::serve(
            listener,
            directory.path().to_owned(),
            Arc::new(JoinQueue {
                requests: asked,
                service: Arc::clone(&service),
            }) as _,
        );
        let worker = Arc::clone(&service);
        let running = vec![
            tokio::spawn(async move { worker.answer_queue(ip(101), asking).await }),
            tokio::spawn(serving),
        ];
        Self {
            service,
            world,
            at,
            pin,
            findings,
            running,
            _directory: directory,
        }
    }

    async fn ask(&self, from: u8, request: &Request) -> Answer {
        kit_join::ask(self.at, Some(ip(from)), &self.pin, request)
            .await
            .unwrap()
    }

    /// Returns the error code of a refused `request`, and whether it is temporary.
    async fn refused(&self, from: u8, request: &Request) -> (String, bool) {
        match self.ask(from, request).await {
            Answer::Refused { code, passes, .. } => (code, passes),
            other => panic!("{other:?}"),
        }
    }

    async fn cluster_state(&self) -> ClusterState {
        self.world
            .store
            .cluster_state()
            .await
            .unwrap()
            .unwrap()
            .value
    }

    /// Changes the cluster state, as an operator or another controller does.
    async fn journal(&self, change: impl FnOnce(&mut ClusterState)) {
        let Versioned { version, mut value } =
            self.world.store.cluster_state().await.unwrap().unwrap();
        change(&mut value);
        assert_matches!(
            self.world.store.update_state(version, &value).await,
            CommitResult::Committed(_)
        );
    }

    /// Returns the logged refusals: member, code and message.
    fn reported(&self) -> Vec<(Option<String>, Option<String>, String)> {
        let events = self.world.events.lock().unwrap();
        let refused = events
            .iter()
            .filter(|event| event.report.kind == "ticket-refused");
        refused
            .map(|event| {
                let address = event.report.address.as_ref().map(ToString::to_string);
                (address, event.code.clone(), event.report.message.clone())
            })
            .collect()
    }

    fn all_events(&self) -> String {
        serde_json::to_string(&*self.world.events.lock().unwrap()).unwrap()
    }
}

/// Returns the join request of the machine of `address`, with the ticket of `ticket_of`.
fn request(address: &str, ticket_of: (&str, u64), nonce: u8) -> Request {
    request_of(4, address, ticket_of, nonce)
}

/// Returns the join request of the machine of `address` in this generation.
fn request_of(generation: u64, address: &str, ticket_of: (&str, u64), nonce: u8) -> Request {
    let (uid, generation) = (ClusterUid::from(UID), Generation(generation));
    let ticket = Ticket::of(&key(), &uid, &ticket_of.0.into(), Generation(ticket_of.1));
    Request::new(
        uid,
        address.into(),
        generation,
        ticket,
        Nonce::new([nonce; 16]),
    )
}

fn node(address: &str) -> Node {
    Node {
        id: "n".into(),
        claim: Some(Claim {
            address: address.into(),
            generation: Generation(4),
        }),
        address: None,
        generation: None,
        ip: None,
        role: NodeRole::Manager,
        availability: Availability::Active,
        state: NodeState::Ready,
        manager: None,
        host_name: None,
        engine_version: None,
        resources: kit_model::Resources::NONE,
        running_tasks: 0,
        changed_at: None,
        labels: std::sync::Arc::default(),
        version: 1,
    }
}

const M2: (&str, u64) = ("managers.m2", 4);

#[tokio::test]
async fn ticket_use_is_committed_before_the_answer() {
    let service = TestService::begin().await;
    // If the result of the write is unknown, the machine gets no token.
    service
        .world
        .results_are_unknown
        .store(true, Ordering::SeqCst);
    assert_eq!(
        service.refused(102, &request("managers.m2", M2, 1)).await,
        ("not-known".to_owned(), true)
    );
    service
        .world
        .results_are_unknown
        .store(false, Ordering::SeqCst);
    let Answer::Granted(grant) = service.ask(102, &request("managers.m2", M2, 1)).await else {
        panic!("refused")
    };
    assert_eq!(grant.token.expose(), "SWMTKN-1-x-Manager-0");
    assert_eq!(
        (grant.ip, grant.managers),
        (ip(102), vec![ip(101), ip(102), ip(103)])
    );
    let cluster_state = service.cluster_state().await;
    assert_eq!(
        cluster_state.redeemed[&"managers.m2".into()].nonce,
        Nonce::new([1; 16]).hash()
    );
    // The same machine may repeat its request. Another one is refused.
    assert_matches!(
        service.ask(102, &request("managers.m2", M2, 1)).await,
        Answer::Granted(_)
    );
    assert_eq!(
        service.cluster_state().await,
        cluster_state,
        "the cluster state does not change again"
    );
    assert_eq!(
        service.refused(102, &request("managers.m2", M2, 2)).await,
        ("other-nonce".to_owned(), false)
    );
    let reported = service.reported();
    let (address, code) = (Some("managers.m2".to_owned()), Some("KIT8047".to_owned()));
    assert!(
        reported
            .iter()
            .any(|one| one.0 == address && one.1 == code && one.2.contains("(other-nonce)")),
        "{reported:?}"
    );
    assert!(
        reported.iter().all(|one| one.2.contains("127.0.0.102")),
        "{reported:?}"
    );
    // Neither the log nor the cluster state has a secret.
    let everything = service.all_events() + &serde_json::to_string(&cluster_state).unwrap();
    let shown = serde_json::to_value(request("managers.m2", M2, 1)).unwrap();
    for secret in [
        "SWMTKN",
        shown["ticket"].as_str().unwrap(),
        shown["nonce"].as_str().unwrap(),
    ] {
        assert!(!everything.contains(secret), "{everything}");
    }
}

#[tokio::test]
async fn invalid_tickets_are_refused_and_logged() {
    let service = TestService::begin().await;
    let never = |word: &str| (word.to_owned(), false);
    let later = |word: &str| (word.to_owned(), true);
    // Requests of one batch have separate answers.
    let (other_address, other_member, other_generation, unmade, forged) = (
        request("managers.m2", M2, 1),
        request("managers.m3", M2, 2),
        request("managers.m2", ("managers.m2", 3), 3),
        request("managers.m3", ("managers.m3", 4), 4),
        request("workers.1", ("workers.2", 4), 5),
    );
    let answers = tokio::join!(
        service.refused(9, &other_address),
        service.refused(102, &other_member),
        service.refused(102, &other_generation),
        service.refused(103, &unmade),
        service.refused(7, &forged),
    );
    assert_eq!(answers.0, later("other-address"));
    assert_eq!(answers.1, never("wrong-ticket"));
    assert_eq!(answers.2, never("wrong-ticket"));
    assert_eq!(answers.3, later("not-intended"));
    assert_eq!(answers.4, never("wrong-ticket"));
    assert!(service.cluster_state().await.redeemed.is_empty());
    // Without a valid ticket, the member in the request is not logged.
    let reported = service.reported();
    let named = |word: &str| {
        reported
            .iter()
            .filter(|one| one.2.contains(word))
            .all(|one| one.0.is_some())
    };
    assert!(
        named("(other-address)") && named("(not-intended)") && !named("(wrong-ticket)"),
        "{reported:?}"
    );
    // An expired ticket is refused without listing the machines.
    service.world.wall.store(
        1001 + millis(Policy::default().ticket_lifetime),
        Ordering::SeqCst,
    );
    let listed = service.world.listed.load(Ordering::SeqCst);
    assert_eq!(
        service.refused(102, &request("managers.m2", M2, 1)).await,
        never("too-late")
    );
    assert_eq!(service.world.listed.load(Ordering::SeqCst), listed);
    assert!(
        service
            .reported()
            .iter()
            .any(|one| one.2.contains("(too-late)"))
    );
    // A repeated refusal is not logged again.
    let before = service.reported().len();
    assert_eq!(
        service.refused(102, &request("managers.m2", M2, 1)).await,
        never("too-late")
    );
    assert_eq!(service.reported().len(), before);
}

#[tokio::test]
async fn only_the_leader_grants_requests() {
    let service = TestService::begin().await;
    let asks = request("managers.m2", M2, 1);
    *service.world.leadership.lock().unwrap() = Leadership::Follower(Some("managers.m3".into()));
    assert_eq!(
        service.ask(102, &asks).await,
        Answer::NotLeader {
            leader: Some(ip(103))
        }
    );
    *service.world.leadership.lock().unwrap() = Leadership::NoLeader("a test".to_owned());
    assert_eq!(
        service.ask(102, &asks).await,
        Answer::NotLeader { leader: None }
    );
    assert!(service.cluster_state().await.redeemed.is_empty());
}

#[tokio::test]
async fn concurrent_requests_share_one_write() {
    let service = TestService::begin().await;
    let before = service
        .world
        .store
        .cluster_state()
        .await
        .unwrap()
        .unwrap()
        .version;
    // The first request starts a batch. The others wait for the next one.
    let (one, two) = (
        request("managers.m2", M2, 1),
        request("workers.1", ("workers.1", 4), 2),
    );
    let answers = tokio::join!(service.ask(102, &one), service.ask(7, &two));
    let (Answer::Granted(manager), Answer::Granted(worker)) = answers else {
        panic!("{answers:?}")
    };
    assert!(manager.token.expose().contains("Manager") && worker.token.expose().contains("Worker"));
    assert_eq!(
        worker.ip,
        ip(7),
        "a slot has the IP address of its listed machine"
    );
    let cluster_state = service.cluster_state().await;
    assert_eq!(
        (
            cluster_state.redeemed.len(),
            cluster_state.tokens_used.len()
        ),
        (2, 2)
    );
    let after = service
        .world
        .store
        .cluster_state()
        .await
        .unwrap()
        .unwrap()
        .version;
    assert!(after.0 - before.0 <= 2, "{} writes", after.0 - before.0);
}

#[tokio::test]
async fn used_token_is_rotated_after_the_machine_joined() {
    let service = TestService::begin().await;
    let changed = || service.world.changed.lock().unwrap().clone();
    let (manager, worker) = (
        request("managers.m2", M2, 1),
        request("workers.1", ("workers.1", 4), 2),
    );
    let answers = tokio::join!(service.ask(102, &manager), service.ask(7, &worker));
    assert_matches!(answers, (Answer::Granted(_), Answer::Granted(_)));
    sleep(Duration::from_secs(5)).await;
    assert!(changed().is_empty(), "both are still joining");
    service
        .world
        .nodes
        .lock()
        .unwrap()
        .nodes
        .push(node("managers.m2"));
    // While the cluster is paused, no token is rotated.
    service
        .journal(|cluster_state| cluster_state.paused = Some("a test".to_owned()))
        .await;
    sleep(Duration::from_secs(5)).await;
    assert!(changed().is_empty());
    service
        .journal(|cluster_state| cluster_state.paused = None)
        .await;
    sleep(Duration::from_secs(5)).await;
    assert_eq!(
        changed(),
        [BTreeSet::from([NodeRole::Manager])],
        "only the managers' token, once"
    );
    // A machine that is still joining gets the new token.
    assert_matches!(service.ask(7, &worker).await, Answer::Granted(_));
    service
        .world
        .nodes
        .lock()
        .unwrap()
        .nodes
        .push(node("workers.1"));
    sleep(Duration::from_secs(5)).await;
    assert_eq!(changed().last(), Some(&BTreeSet::from([NodeRole::Worker])));
    let cluster_state = service.cluster_state().await;
    assert!(cluster_state.redeemed.is_empty() && cluster_state.tokens_used.is_empty());
    assert_eq!(changed().len(), 2);
    assert!(service.all_events().contains("join tokens for managers"));
}

#[tokio::test]
async fn machine_gets_only_the_secrets_of_its_setup() {
    let service = TestService::begin().await;
    let worker = |nonce: u8| request("workers.1", ("workers.1", 4), nonce);
    let Answer::Secrets { secrets } = service.ask(7, &worker(1).for_secrets()).await else {
        panic!("refused")
    };
    let names: Vec<(&str, &str)> = secrets
        .iter()
        .map(|(name, text)| (name, text.expose()))
        .collect();
    assert_eq!(names, [("token", SECRET)]);
    let Answer::Secrets { secrets: none } = service
        .ask(102, &request("managers.m2", M2, 1).for_secrets())
        .await
    else {
        panic!("refused")
    };
    assert!(none.is_empty(), "the managers have no setup");
    // From now on, the ticket belongs to this machine, which can still join.
    assert_eq!(
        service.refused(7, &worker(2).for_secrets()).await,
        ("other-nonce".to_owned(), false)
    );
    assert_eq!(
        service.refused(8, &worker(1).for_secrets()).await,
        ("other-address".to_owned(), true)
    );
    assert!(service.cluster_state().await.tokens_used.is_empty());
    assert_matches!(service.ask(7, &worker(1)).await, Answer::Granted(_));
    let reported = service.all_events();
    assert!(
        reported.contains("got the secrets of its setup script: token")
            && !reported.contains(SECRET),
        "{reported}"
    );
}

#[tokio::test]
async fn ticket_gets_no_secrets_once_its_node_is_listed() {
    let service = TestService::begin().await;
    let worker = |nonce: u8| request("workers.1", ("workers.1", 4), nonce);
    assert_matches!(service.ask(7, &worker(1)).await, Answer::Granted(_));
    service
        .world
        .nodes
        .lock()
        .unwrap()
        .nodes
        .push(node("workers.1"));
    // The rotation of the join token forgets the nonce, while the operation is still open.
    service
        .journal(|state| *state = *kit_planner::tokens_rotated(state, &[NodeRole::Worker].into()))
        .await;
    assert_eq!(
        service.refused(7, &worker(2).for_secrets()).await.0,
        "listed"
    );
}

#[tokio::test]
async fn boot_report_is_stored_and_changes_nothing() {
    let service = TestService::begin().await;
    let lost = BootReport::NewNode(kit_model::NewNodeReason::RaftLost);
    let refused = BootReport::Refused(format!("the disk \u{1b}[2Jvol1 {}", "x".repeat(2000)));
    let journal = service.cluster_state().await;
    // A ticket proves the identity of the machine even after it has expired.
    service.world.wall.store(
        1001 + millis(Policy::default().ticket_lifetime),
        Ordering::SeqCst,
    );
    let report = |found: &BootReport| request("managers.m2", M2, 1).reporting(found.clone());
    assert_eq!(service.ask(102, &report(&lost)).await, Answer::Stored {});
    assert_eq!(
        service.findings.all(),
        [("managers.m2".into(), lost.clone())]
    );
    assert_eq!(service.ask(102, &report(&lost)).await, Answer::Stored {});
    assert_eq!(service.ask(102, &report(&refused)).await, Answer::Stored {});
    let [(_, BootReport::Refused(why))] = &service.findings.all()[..] else {
        panic!("{:?}", service.findings)
    };
    assert!(
        why.starts_with("the disk  [2Jvol1 xx") && why.len() == 500,
        "{why}"
    );
    let reported: Vec<String> = {
        let events = service.world.events.lock().unwrap();
        let of_it = events
            .iter()
            .filter(|event| event.report.kind == "boot-finding");
        of_it.map(|event| event.report.message.clone()).collect()
    };
    assert_eq!(
        reported.len(),
        1,
        "logged once a minute for each machine: {reported:?}"
    );
    assert_eq!(
        reported[0],
        "machine does not start Docker: its Raft state is lost"
    );
    // Other machines cannot report for it.
    let never = |word: &str| (word.to_owned(), false);
    assert_eq!(
        service.refused(103, &report(&lost)).await,
        never("other-address")
    );
    let forged = request("managers.m2", ("managers.m3", 4), 1).reporting(lost.clone());
    assert_eq!(service.refused(102, &forged).await, never("wrong-ticket"));
    // A machine without a fixed address has no volume.
    assert_eq!(
        service
            .refused(
                7,
                &request("workers.1", ("workers.1", 4), 1).reporting(lost.clone())
            )
            .await,
        never("other-address")
    );
    assert_eq!(service.findings.all().len(), 1);
    assert_eq!(
        (
            service.cluster_state().await,
            service.world.listed.load(Ordering::SeqCst)
        ),
        (journal, 0)
    );
    // A follower returns the address of the leader.
    *service.world.leadership.lock().unwrap() = Leadership::Follower(Some("managers.m3".into()));
    assert_eq!(
        service.ask(102, &report(&lost)).await,
        Answer::NotLeader {
            leader: Some(ip(103))
        }
    );
    // The report is deleted once the machine joins.
    *service.world.leadership.lock().unwrap() = Leadership::Leader;
    service.world.wall.store(2000, Ordering::SeqCst);
    assert_matches!(
        service.ask(102, &request("managers.m2", M2, 1)).await,
        Answer::Granted(_)
    );
    assert_eq!(service.findings.all(), []);
}

#[tokio::test]
async fn only_the_current_machine_may_report() {
    let service = TestService::begin().await;
    let lost = BootReport::NewNode(kit_model::NewNodeReason::RaftLost);
    let report = |made: u64| {
        request_of(made, "managers.m2", ("managers.m2", made), 1).reporting(lost.clone())
    };
    let listed = || service.world.listed.load(Ordering::SeqCst);
    // A request without a valid ticket does not read the cluster state.
    service
        .world
        .state_is_unreadable
        .store(true, Ordering::SeqCst);
    let forged = request("managers.m2", ("managers.m3", 4), 1).reporting(lost.clone());
    assert_eq!(
        service.refused(102, &forged).await,
        ("wrong-ticket".to_owned(), false)
    );
    assert_eq!(
        service.refused(102, &report(4)).await,
        ("not-known".to_owned(), true)
    );
    service
        .world
        .state_is_unreadable
        .store(false, Ordering::SeqCst);
    // Tickets of a replaced machine, and of one that does not exist, are still valid.
    let (no_machine, at_once) = (("no-machine".to_owned(), false), listed());
    for made in [3, 5] {
        assert_eq!(service.refused(102, &report(made)).await, no_machine);
    }
    assert_eq!((service.findings.all(), listed()), (vec![], at_once + 2));
    // A machine with an open operation need not be listed, and a listed one needs no operation.
    assert_eq!(service.ask(102, &report(4)).await, Answer::Stored {});
    assert_eq!(listed(), at_once + 2);
    service
        .journal(|cluster_state| cluster_state.operations.clear())
        .await;
    assert_eq!(service.ask(102, &report(4)).await, Answer::Stored {});
    assert_eq!((service.findings.all().len(), listed()), (1, at_once + 3));
    // Reports of one batch share a listing. The report of a replaced machine is refused, and its
    // earlier one is deleted.
    service.world.inventory.lock().unwrap().machines[0]
        .ownership
        .generation = Generation(5);
    let (former, other) = (report(4), report(3));
    let answers = tokio::join!(service.refused(102, &former), service.refused(102, &other));
    assert_eq!(answers, (no_machine.clone(), no_machine));
    assert_eq!(service.findings.all(), []);
    assert_eq!(service.ask(102, &report(5)).await, Answer::Stored {});
    // A machine that is missing in an incomplete listing may exist.
    service.world.inventory.lock().unwrap().complete = false;
    assert_eq!(service.refused(102, &report(4)).await.0, "partial-listing");
    assert_eq!(service.findings.all().len(), 1);
}

#[tokio::test]
async fn rebalance_report_needs_the_listed_address() {
    let service = TestService::begin().await;
    let report = |of| {
        request("workers.1", ("workers.1", 4), 1).reporting(BootReport::Rebalance(Generation(of)))
    };
    for (from, generation) in [(8, 4), (7, 5)] {
        assert_eq!(
            service.refused(from, &report(generation)).await,
            ("other-address".to_owned(), false)
        );
    }
    assert_eq!(service.ask(7, &report(4)).await, Answer::Stored {});
}

#[tokio::test]
async fn counted_machine_reports_its_setup_from_the_listed_address() {
    let service = TestService::begin().await;
    let setup = BootReport::Stage(Generation(4), kit_model::BootStage::Setup);
    let report = request("workers.1", ("workers.1", 4), 1).reporting(setup.clone());
    assert_eq!(
        service.refused(8, &report).await,
        ("other-address".to_owned(), false)
    );
    assert_eq!(service.ask(7, &report).await, Answer::Stored {});
    assert_eq!(service.findings.all(), [("workers.1".into(), setup)]);
}

#[tokio::test]
async fn ticket_lasts_ten_minutes_longer_than_the_start_timeout() {
    let mut graph = graph();
    graph.groups[0]
        .role
        .properties
        .insert("start_timeout".to_owned(), "20min".into());
    let service = TestService::with_graph(graph.sealed()).await;
    let expiry = 1000 + 30 * 60 * 1000;
    service.world.wall.store(expiry + 1, Ordering::SeqCst);
    assert_eq!(
        service.refused(102, &request("managers.m2", M2, 1)).await.0,
        "too-late"
    );
    service.world.wall.store(expiry, Ordering::SeqCst);
    assert_matches!(
        service.ask(102, &request("managers.m2", M2, 1)).await,
        Answer::Granted(_)
    );
}

#[tokio::test]
async fn health_report_needs_the_listed_address_and_one_listing() {
    let service = TestService::begin().await;
    let report = request("workers.1", ("workers.1", 4), 1)
        .reporting(BootReport::Health(Generation(4), None));
    assert_eq!(
        service.refused(8, &report).await,
        ("other-address".to_owned(), false)
    );
    assert_eq!(service.ask(7, &report).await, Answer::Stored {});
    let listings = service.world.listed.load(Ordering::SeqCst);
    assert_eq!(service.ask(7, &report).await, Answer::Stored {});
    assert_eq!(service.world.listed.load(Ordering::SeqCst), listings);
    assert_eq!(service.findings.all(), [], "no update waits for it");
}

impl TestService {
    /// Returns a handler whose queue takes no request.
    fn without_queue(&self) -> JoinQueue {
        JoinQueue {
            requests: mpsc::channel(1).0,
            service: Arc::clone(&self.service),
        }
    }
}

#[tokio::test]
async fn wrong_ticket_is_refused_before_the_queue() {
    let handler = TestService::begin().await.without_queue();
    handler.service.key().await.unwrap();
    for (member, expected) in [("managers.m3", "wrong-ticket"), ("managers.m2", "busy")] {
        let answer = handler.answer(request(member, M2, 1), ip(102)).await;
        assert!(
            matches!(&answer, Answer::Refused { code, .. } if code == expected),
            "{answer:?}"
        );
    }
}

#[tokio::test]
async fn only_a_listed_node_gets_the_keys_of_the_operators() {
    let test = TestService::begin().await;
    let handler = test.without_queue();
    let gets_keys = async || {
        let sender = NodeIdentity {
            node: "n".into(),
            is_manager: false,
            swarm: "s".to_owned(),
        };
        let report = kit_model::TrafficReport {
            generation: Generation(4),
            serves: false,
            is_withdrawn: false,
            failed_probe: None,
            runs_keepalived: false,
            uses_legacy_vrrp: None,
            ports: BTreeMap::new(),
        };
        let group = "workers".to_owned();
        let request = NodeRequest::Traffic { group, report };
        match handler.answer_node(request, sender, ip(7)).await {
            NodeAnswer::Traffic(order) => Some(order.authorized_keys.is_some()),
            _ => None,
        }
    };
    assert_eq!(gets_keys().await, Some(false), "before the first listing");
    test.service.nodes.refresh(&*test.world).await;
    test.world.nodes.lock().unwrap().nodes = vec![node("workers.1")];
    assert_eq!(gets_keys().await, Some(true), "it has just joined");
    test.world.nodes.lock().unwrap().nodes.clear();
    test.service.nodes.refresh(&*test.world).await;
    assert_eq!(gets_keys().await, None, "it was removed");
}

#[tokio::test]
async fn voucher_gets_only_its_own_first_ticket_and_only_in_time() {
    let service = TestService::begin().await;
    let plain = request_of(0, "workers.1", ("workers.1", 0), 1);
    let with = |key, address: &str, proven| {
        let mut request = plain.clone();
        request.ticket = CreationKey::new([key; 32])
            .voucher(&UID.into(), &address.into())
            .proof(proven);
        request.voucher = Some(VoucherStep::Ticket);
        request
    };
    let mut right = with(7, "workers.1", VoucherStep::Ticket);
    right.generation = Generation(4);
    assert_eq!(service.refused(7, &right).await.0, "not-intended");

    service
        .journal(|state| {
            state
                .operations
                .values_mut()
                .for_each(|it| it.generation = Generation(0))
        })
        .await;
    assert_eq!(
        service.ask(7, &right).await,
        Answer::Ticket(plain.ticket.clone())
    );
    for wrong in [
        with(8, "workers.1", VoucherStep::Ticket),
        with(7, "workers.2", VoucherStep::Ticket),
        with(7, "workers.1", VoucherStep::Pin),
    ] {
        assert_eq!(service.refused(7, &wrong).await.0, "wrong-ticket");
    }

    service.world.inventory.lock().unwrap().machines[1]
        .ownership
        .generation = Generation(0);
    assert_eq!(service.refused(7, &plain).await.0, "not-formed");
    assert!(!service.all_events().contains("not-formed"));
    service.world.wall.store(16 * 60_000, Ordering::SeqCst);
    assert_eq!(service.refused(7, &right).await.0, "too-late");
}
