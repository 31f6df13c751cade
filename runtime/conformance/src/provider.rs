//! Tests of a [`Provider`].

use std::future::poll_fn;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::select;
use kit_graph::{Instance, Properties};
use kit_model::{
    Action, Address, Authority, BootDocument, BootInstant, Call, CallError, CallId, ClusterUid,
    ContentHash, ErrorClass, Generation, Inventory, Machine, MachineId, MachineRequest,
    MachineState, Outcome, Provider, Timestamp, Token, Volume, VolumeState,
};

/// Cloud for one test, with a network for machines.
#[async_trait]
pub trait CloudWorld: Send + Sync {
    fn provider(&self) -> &dyn Provider;
    /// Returns a cluster name that is not claimed.
    fn cluster(&self) -> String;
    /// Returns the UID of the cluster.
    fn uid(&self) -> ClusterUid;
    /// Returns a declared resource and its configuration.
    fn resource(&self) -> (Address, Arc<Instance>);
    /// Returns the configuration of a machine.
    fn machine(&self) -> Arc<Instance>;
    /// Returns the configuration of a volume.
    fn volume(&self) -> Arc<Properties>;
    /// Returns a free IP address. The first `number` is 1.
    fn ip(&self, number: u8) -> IpAddr;
    /// Gives another cluster a machine in the same network, if the provider looks for conflicts
    /// only in a cluster's own networks.
    fn share_network_with(&self, _other: &ClusterUid) {}
    /// Returns the host name of a running machine, if the provider sets it. Elsewhere `kitc boot`
    /// does, which these machines do not run.
    async fn host_name(&self, _machine: &MachineId) -> Option<String> {
        None
    }
    /// Waits for this time.
    async fn pass(&self, duration: Duration);
    /// Maximum time until a listing shows a change.
    fn timeout(&self) -> Duration;
    /// Creates a declared resource, such as the network of [`Self::machine`].
    async fn create_resource(&self, address: Address, instance: Arc<Instance>)
    where
        Self: Sized,
    {
        let action = Action::CreateResource {
            token: Token::of_generation(&self.uid(), &address, Generation(0)),
            address,
            instance,
            content: "content".into(),
            changes: false,
        };
        done(self, action).await;
    }
    /// Begins a creation in a cloud that needs several requests. Returns the action that completes
    /// it.
    async fn create_unfinished_machine(&self) -> Action
    where
        Self: Sized,
    {
        let action = create(&request(self, "a", 1, 1));
        send_first_request(self, action.clone()).await;
        action
    }
}

/// Number of observations during the maximum time.
const ATTEMPTS: u32 = 40;

static CALLS: AtomicU64 = AtomicU64::new(1);

fn call(address: &Address, action: Action) -> Call {
    let id = CallId(CALLS.fetch_add(1, Ordering::Relaxed));
    Call {
        id,
        address: address.clone(),
        authority: Authority::Operator,
        not_after: BootInstant::MAX,
        action,
    }
}

async fn send_for(world: &impl CloudWorld, member: &Address, action: Action) -> Outcome {
    let call = call(member, action);
    world.provider().set_shutdown_timeout(Duration::ZERO);
    world.provider().send(&world.uid(), &call, &|| Ok(())).await
}

async fn send(world: &impl CloudWorld, action: Action) -> Outcome {
    send_for(world, &"contract.a".into(), action).await
}

async fn done(world: &impl CloudWorld, action: Action) {
    let verb = action.verb();
    match send(world, action.clone()).await {
        Outcome::Begun(_) => repeat(world, &"contract.a".into(), action).await,
        outcome => assert_done(verb, outcome),
    }
}

/// Authors of plugins read this message, so it has no notation of Rust.
#[track_caller]
fn assert_done(verb: &str, outcome: Outcome) {
    match outcome {
        Outcome::Done => {}
        Outcome::Refused(error) => panic!("\"{verb}\" was refused: {}", error.message),
        Outcome::Begun(why) | Outcome::Unknown(why) | Outcome::NotSent(why) => {
            panic!("\"{verb}\" failed: {why}")
        }
    }
}

async fn refused(world: &impl CloudWorld, action: Action) -> CallError {
    let verb = action.verb();
    match send(world, action).await {
        Outcome::Refused(error) => error,
        other => panic!("{verb}: expected a refusal, found {other:?}"),
    }
}

async fn list(world: &impl CloudWorld) -> Inventory {
    let ips: Vec<IpAddr> = (1..=3).map(|number| world.ip(number)).collect();
    world
        .provider()
        .list(&world.uid(), &ips)
        .await
        .unwrap_or_else(|error| panic!("the listing failed: {error}"))
}

/// Waits until a complete listing shows `what`.
async fn until<T>(world: &impl CloudWorld, what: &str, see: impl Fn(&Inventory) -> Option<T>) -> T {
    for _ in 0..=ATTEMPTS {
        let inventory = list(world).await;
        if let Some(seen) = see(&inventory).filter(|_| inventory.complete) {
            return seen;
        }
        world.pass(world.timeout() / ATTEMPTS).await;
    }
    let last = summary(&list(world).await);
    panic!("no {what} in {ATTEMPTS} listings; the last one has {last}");
}

/// Describes the machines and volumes of a listing in one line.
fn summary(inventory: &Inventory) -> String {
    let machines = inventory.machines.iter();
    let machines = Vec::from_iter(machines.map(|it| format!("{} ({:?})", it.id, it.state)));
    let volumes = inventory.volumes.iter();
    let volumes = Vec::from_iter(volumes.map(|it| format!("{} ({:?})", it.id, it.state)));
    format!(
        "the machines [{}], the volumes [{}], {} unfinished machines and {} retired volumes{}",
        machines.join(", "),
        volumes.join(", "),
        inventory.unfinished.len(),
        inventory.retired.len(),
        if inventory.complete {
            ""
        } else {
            ", and is incomplete"
        }
    )
}

fn request_of(
    world: &impl CloudWorld,
    id: &str,
    generation: u64,
    ip: u8,
    has_volume: bool,
) -> MachineRequest {
    let uid = &world.uid();
    let address = Address::new(format!("contract.{id}"));
    let generation = Generation(generation);
    let boot = BootDocument {
        uid: uid.clone(),
        address: address.clone(),
        generation,
        revision: "sha256:contract".into(),
        manager: false,
        manager_ips: Vec::new(),
        seed: false,
        has_volume,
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
    let (content, ip) = (ContentHash::from("content"), Some(world.ip(ip)));
    MachineRequest {
        token: Token::of_generation(uid, &address, generation),
        machine: world.machine(),
        hash: MachineRequest::hash_of(&address, generation, &content, ip, &boot),
        address,
        generation,
        content,
        ip,
        reserved_ips: Arc::default(),
        boot,
    }
}

fn request(world: &impl CloudWorld, id: &str, generation: u64, ip: u8) -> MachineRequest {
    request_of(world, id, generation, ip, false)
}

fn create(request: &MachineRequest) -> Action {
    Action::CreateMachine(Arc::new(request.clone()))
}

fn create_volume(world: &impl CloudWorld, id: &str) -> Action {
    let address = Address::new(format!("contract.{id}"));
    let token = Token::of_generation(
        &world.uid(),
        &Address::new(format!("{address} volume")),
        Generation(0),
    );
    Action::CreateVolume {
        address,
        generation: Generation(0),
        properties: world.volume(),
        machine: world.machine(),
        ip: None,
        snapshot: None,
        token,
    }
}

fn live(inventory: &Inventory, id: &str, state: MachineState) -> Option<Machine> {
    let address = Address::new(format!("contract.{id}"));
    inventory
        .machines_of(&address)
        .find(|machine| machine.state == state)
        .cloned()
}

async fn running(world: &impl CloudWorld, id: &str, ip: u8) -> MachineId {
    runs(world, id, &request(world, id, 1, ip)).await
}

async fn runs(world: &impl CloudWorld, id: &str, request: &MachineRequest) -> MachineId {
    if world.provider().hosts().is_some() {
        // Each machine on a host has a volume: Docker's data directory.
        done(world, create_volume(world, id)).await;
    }
    done(world, create(request)).await;
    until(world, "running machine", |seen| {
        live(seen, id, MachineState::Running)
    })
    .await
    .id
}

async fn terminated(world: &impl CloudWorld, machine: &MachineId) {
    done(
        world,
        Action::TerminateMachine {
            machine: machine.clone(),
        },
    )
    .await;
    until(world, "terminated machine", |seen| {
        has_ended(seen, machine).then_some(())
    })
    .await;
}

/// True if a machine is terminated. A provider whose listings never lag may forget it at once, as a
/// host does when it gets the next one.
fn has_ended(inventory: &Inventory, id: &MachineId) -> bool {
    let machine = inventory.machines.iter().find(|machine| machine.id == *id);
    machine.map_or(inventory.strong, |machine| machine.state.is_terminal())
}

/// Repeats a call until it succeeds. An earlier attempt may still be at work in the cloud.
async fn repeat(world: &impl CloudWorld, member: &Address, action: Action) {
    for _ in 0..ATTEMPTS {
        match send_for(world, member, action.clone()).await {
            Outcome::Done => return,
            Outcome::Refused(error) if error.class == ErrorClass::Fatal => {
                assert_done(action.verb(), Outcome::Refused(error));
            }
            _ => {}
        }
        world
            .pass((world.timeout() / ATTEMPTS).max(Duration::from_millis(250)))
            .await;
    }
    assert_done(action.verb(), send_for(world, member, action).await);
}

/// Abandons a call just after its changing request number `step`, and then repeats it. Returns
/// false if the call had ended before.
async fn lose_reply(world: &impl CloudWorld, member: &Address, action: Action, step: u64) -> bool {
    let requests = AtomicU64::new(0);
    let lease = || {
        requests.fetch_add(1, Ordering::Relaxed);
        Ok(())
    };
    let is_sent = async {
        // The call wakes this task.
        poll_fn(|_| match requests.load(Ordering::Relaxed) >= step {
            true => Poll::Ready(()),
            false => Poll::Pending,
        })
        .await;
        world.pass(Duration::from_millis(5)).await;
    };
    let (uid, call) = (world.uid(), call(member, action.clone()));
    select(
        world.provider().send(&uid, &call, &lease),
        Box::pin(is_sent),
    )
    .await;
    repeat(world, member, action).await;
    requests.into_inner() >= step
}

async fn volume(world: &impl CloudWorld, id: &str) -> Volume {
    done(world, create_volume(world, id)).await;
    let address = Address::new(format!("contract.{id}"));
    until(world, "volume", |seen| {
        seen.volume_of(&address)
            .filter(|volume| volume.state == VolumeState::Available)
            .cloned()
    })
    .await
}

async fn attached(world: &impl CloudWorld, id: &str, ip: u8) -> (Volume, MachineId) {
    let volume = volume(world, id).await;
    let machine = runs(world, id, &request_of(world, id, 1, ip, true)).await;
    // Some clouds create the machine with its volume.
    if list(world)
        .await
        .volume_of(&volume.ownership.address)
        .is_some_and(|volume| volume.holder().is_none())
    {
        done(
            world,
            Action::AttachVolume {
                volume: volume.id.clone(),
                machine: machine.clone(),
            },
        )
        .await;
    }
    until(world, "attached volume", |seen| {
        let attachment = seen.volume_of(&volume.ownership.address)?.holder()?;
        (attachment.attached && attachment.machine == machine).then_some(())
    })
    .await;
    (volume, machine)
}

/// A second claim returns the first one.
pub async fn cluster_name_is_claimed_once(world: &impl CloudWorld) {
    let (provider, cluster) = (world.provider(), world.cluster());
    assert_eq!(provider.cluster_claim(&cluster).await, Ok(None));
    for uid in ["first", "second"] {
        assert_eq!(
            provider
                .claim_cluster(&cluster, uid.into())
                .await
                .expect("a claim")
                .uid,
            "first".into()
        );
    }
    assert_eq!(
        provider
            .cluster_claim(&cluster)
            .await
            .expect("readable")
            .expect("claimed")
            .uid,
        "first".into()
    );
    provider
        .release_cluster(&cluster, &"first".into())
        .await
        .expect("released");
}

/// Another UID cannot release it.
pub async fn only_the_owner_releases_a_cluster_name(world: &impl CloudWorld) {
    let (provider, cluster) = (world.provider(), world.cluster());
    provider
        .claim_cluster(&cluster, "mine".into())
        .await
        .expect("a claim");
    let _refused_or_ignored = provider.release_cluster(&cluster, &"other".into()).await;
    assert!(
        provider
            .cluster_claim(&cluster)
            .await
            .expect("readable")
            .is_some()
    );
    provider
        .release_cluster(&cluster, &"mine".into())
        .await
        .expect("released");
    assert_eq!(provider.cluster_claim(&cluster).await, Ok(None));
}

/// The lease check is the last step before a request.
pub async fn refused_lease_check_sends_nothing(world: &impl CloudWorld) {
    let create = call(&"contract.a".into(), create(&request(world, "a", 1, 1)));
    let outcome = world
        .provider()
        .send(&world.uid(), &create, &|| Err(kit_model::Refusal::NoLease))
        .await;
    assert_eq!(outcome, Outcome::NotSent("no lease".to_owned()));
    world.pass(world.timeout()).await;
    assert!(list(world).await.machines.is_empty());
}

/// A repeated request creates no second machine.
pub async fn token_creates_one_machine(world: &impl CloudWorld) {
    let machine = running(world, "a", 1).await;
    done(world, create(&request(world, "a", 1, 1))).await;
    world.pass(world.timeout()).await;
    let machines = list(world).await.machines;
    assert_eq!(
        machines
            .iter()
            .map(|machine| &machine.id)
            .collect::<Vec<_>>(),
        [&machine]
    );
}

/// A repeated request creates no second volume.
pub async fn token_creates_one_volume(world: &impl CloudWorld) {
    let created = volume(world, "a").await;
    done(world, create_volume(world, "a")).await;
    world.pass(world.timeout()).await;
    let volumes = list(world).await.volumes;
    assert_eq!(
        volumes.iter().map(|volume| &volume.id).collect::<Vec<_>>(),
        [&created.id]
    );
}

/// The refusal is permanent.
pub async fn token_with_another_request_is_refused(world: &impl CloudWorld) {
    let first = request(world, "a", 1, 1);
    runs(world, "a", &first).await;
    let mut other = request(world, "a", 2, 2);
    other.token = first.token;
    assert_eq!(
        refused(world, create(&other)).await.class,
        ErrorClass::Fatal
    );
}

/// The token of a terminated machine starts no second one. In a cloud without tokens, only the first
/// request of a creation can be late, because the next one needs the lease again.
pub async fn late_creation_does_not_revive_a_machine(world: &impl CloudWorld) {
    let machine = running(world, "a", 1).await;
    terminated(world, &machine).await;
    let late = create(&request(world, "a", 1, 1));
    if list(world).await.creates_in_steps {
        send_first_request(world, late).await;
    } else {
        done(world, late).await;
    }
    world.pass(world.timeout()).await;
    let machines = list(world).await.machines;
    assert!(
        machines.iter().all(|machine| machine.state.is_terminal()),
        "{machines:#?}"
    );

    // What it has left does not block the next generation.
    runs(world, "a", &request(world, "a", 2, 1)).await;
    assert_eq!(list(world).await.unfinished, []);
}

/// Sends a call whose lease ends after one request.
async fn send_first_request(world: &impl CloudWorld, action: Action) {
    let requests = AtomicU64::new(0);
    let lease = || match requests.fetch_add(1, Ordering::Relaxed) {
        0 => Ok(()),
        _ => Err(kit_model::Refusal::NoLease),
    };
    let call = call(&"contract.a".into(), action);
    world.provider().send(&world.uid(), &call, &lease).await;
}

/// The same call completes a creation whose lease has ended, and the planner can discard it.
pub async fn unfinished_machine_is_completed_or_discarded(world: &impl CloudWorld) {
    if !list(world).await.creates_in_steps {
        return;
    }
    let (first, second) = (request(world, "a", 1, 1), request(world, "b", 1, 2));
    send_first_request(world, create(&first)).await;
    send_first_request(world, create(&second)).await;
    let seen = list(world).await;
    assert_eq!((seen.machines.len(), seen.unfinished.len()), (0, 2));

    let completed = runs(world, "a", &first).await;
    // The request for the completed one is late.
    for unfinished in seen.unfinished {
        let machine = unfinished.id;
        done(world, Action::DiscardMachine { machine }).await;
    }
    let seen = list(world).await;
    assert_eq!(seen.unfinished, []);
    assert_eq!(
        Vec::from_iter(seen.machines.iter().map(|it| &it.id)),
        [&completed]
    );
    reserved_successor_gets_the_volume(world).await;
}

/// An update creates a member's next machine while the former one has its IP address and volume.
async fn reserved_successor_gets_the_volume(world: &impl CloudWorld) {
    let (volume, former) = attached(world, "c", 3).await;
    let request = request_of(world, "c", 2, 3, true);
    let holder = |seen: &Inventory| {
        Some(
            seen.volume_of(&volume.ownership.address)?
                .holder()?
                .machine
                .clone(),
        )
    };

    repeat(
        world,
        &request.address,
        Action::ReserveMachine(Arc::new(request.clone())),
    )
    .await;
    let seen = list(world).await;
    assert_eq!(seen.machines_of(&request.address).count(), 1);
    assert_eq!(holder(&seen).as_ref(), Some(&former));

    terminated(world, &former).await;
    repeat(world, &request.address, create(&request)).await;
    until(world, "successor with the volume", |seen| {
        let successor = live(seen, "c", MachineState::Running)?;
        (holder(seen) == Some(successor.id) && seen.unfinished.is_empty()).then_some(())
    })
    .await;
}

/// Each reply is lost in turn, and exactly one of everything exists afterwards.
pub async fn call_without_a_reply_can_be_repeated(world: &impl CloudWorld) {
    for step in 1.. {
        let id = &format!("a{step}");
        let request = request_of(world, id, 1, 1, true);
        let member = &request.address;
        let mut is_lost = lose_reply(world, member, create_volume(world, id), step).await;
        is_lost |= lose_reply(world, member, create(&request), step).await;
        let is_running = |seen: &Inventory| live(seen, id, MachineState::Running);
        let machine = until(world, "running machine", is_running).await.id;

        let seen = list(world).await;
        assert!(
            seen.machines_of(&request.address).count() == 1
                && seen.volumes.len() as u64 == step
                && seen.unfinished.is_empty()
                && seen.retired.is_empty(),
            "expected one new machine and {step} volumes, found {}",
            summary(&seen)
        );

        let terminate = Action::TerminateMachine {
            machine: machine.clone(),
        };
        is_lost |= lose_reply(world, member, terminate, step).await;
        until(world, "terminated machine", |seen| {
            has_ended(seen, &machine).then_some(())
        })
        .await;
        if !is_lost {
            return;
        }
    }
}

/// A service that is pinned by host name fits the member's next machine.
pub async fn machines_of_a_member_have_one_host_name(world: &impl CloudWorld) {
    for generation in 1..=2 {
        let machine = runs(world, "a", &request(world, "a", generation, 1)).await;
        let Some(name) = world.host_name(&machine).await else {
            return;
        };
        assert!(
            name == "contract-a",
            "the host name is {name}, expected contract-a"
        );
        terminated(world, &machine).await;
    }
}

/// A shutdown does not delete the machine, and listings show it.
pub async fn machine_gets_time_to_shut_down(world: &impl CloudWorld) {
    let machine = running(world, "a", 1).await;
    let terminate = Action::TerminateMachine {
        machine: machine.clone(),
    };
    if let Outcome::Begun(_) = send(world, terminate).await {
        world.provider().set_shutdown_timeout(Duration::MAX);
        let seen = list(world).await;
        let is_in = |state| live(&seen, "a", state).is_some();
        assert!(
            is_in(MachineState::ShuttingDown) || is_in(MachineState::Stopped),
            "expected a machine that shuts down or is stopped, found {}",
            summary(&seen)
        );
    }
    terminated(world, &machine).await;
}

/// No second machine gets the address before the first one is terminated.
pub async fn ip_address_is_in_use_until_termination(world: &impl CloudWorld) {
    let machine = running(world, "a", 1).await;
    let again = create(&request(world, "a", 2, 1));
    assert_eq!(
        refused(world, again.clone()).await.class,
        ErrorClass::Conflict
    );
    done(
        world,
        Action::TerminateMachine {
            machine: machine.clone(),
        },
    )
    .await;
    for _ in 0..=ATTEMPTS {
        let outcome = send(world, again.clone()).await;
        let ended = has_ended(&list(world).await, &machine);
        match outcome {
            Outcome::Done => {
                assert!(ended, "created before the IP address was free");
                return;
            }
            Outcome::Refused(error) => assert_eq!(error.class, ErrorClass::Conflict),
            other => panic!("{other:?}"),
        }
        world.pass(world.timeout() / ATTEMPTS).await;
    }
    panic!("the IP address is still in use");
}

/// A listing shows the IP address and the ownership tags of the request.
pub async fn new_machine_runs_with_its_tags(world: &impl CloudWorld) {
    let first_request = request(world, "a", 1, 1);
    running(world, "a", 1).await;
    let machine = live(&list(world).await, "a", MachineState::Running).expect("a running machine");
    assert_eq!(machine.ip, first_request.ip);
    assert_eq!(machine.ownership.uid, world.uid());
    assert_eq!(machine.ownership.generation, first_request.generation);
    assert_eq!(machine.ownership.content, first_request.content);
    assert_eq!(machine.ownership.token, first_request.token);
}

/// A late request does no harm.
pub async fn starting_a_running_machine_succeeds(world: &impl CloudWorld) {
    let machine = running(world, "a", 1).await;
    done(world, Action::StartMachine { machine }).await;
    assert!(live(&list(world).await, "a", MachineState::Running).is_some());
}

/// A late request does no harm.
pub async fn terminating_a_terminated_machine_succeeds(world: &impl CloudWorld) {
    let machine = running(world, "a", 1).await;
    terminated(world, &machine).await;
    done(world, Action::TerminateMachine { machine }).await;
}

/// A late request does no harm after the member has got a new machine at the same IP address.
pub async fn late_termination_spares_the_next_machine(world: &impl CloudWorld) {
    let machine = running(world, "a", 1).await;
    terminated(world, &machine).await;
    let next = runs(world, "a", &request(world, "a", 2, 1)).await;
    done(world, Action::TerminateMachine { machine }).await;
    world.pass(world.timeout()).await;
    let machine = live(&list(world).await, "a", MachineState::Running);
    assert_eq!(machine.map(|it| it.id), Some(next));
}

/// An attached volume is not attached to another machine.
pub async fn volume_has_one_machine(world: &impl CloudWorld) {
    let (volume, machine) = attached(world, "a", 1).await;
    let other = running(world, "b", 2).await;
    let error = refused(
        world,
        Action::AttachVolume {
            volume: volume.id.clone(),
            machine: other,
        },
    )
    .await;
    assert_eq!(error.class, ErrorClass::Conflict);
    done(
        world,
        Action::AttachVolume {
            volume: volume.id.clone(),
            machine: machine.clone(),
        },
    )
    .await;
    let seen = list(world).await;
    let attachment = seen
        .volume_of(&volume.ownership.address)
        .and_then(|volume| volume.holder())
        .expect("attached");
    assert_eq!((&attachment.machine, attachment.attached), (&machine, true));
}

/// A late request does no harm after the volume was attached elsewhere.
pub async fn forced_detach_from_another_machine_is_refused(world: &impl CloudWorld) {
    let (volume, machine) = attached(world, "a", 1).await;
    let other = running(world, "b", 2).await;
    refused(
        world,
        Action::ForceDetach {
            volume: volume.id,
            machine: other,
        },
    )
    .await;
    world.pass(world.timeout()).await;
    let seen = list(world).await;
    assert_eq!(
        seen.volume_of(&volume.ownership.address)
            .and_then(|listed| listed.holder())
            .expect("attached")
            .machine,
        machine
    );
}

/// It is free after the termination, or after a forced detach.
pub async fn volume_survives_its_machine(world: &impl CloudWorld) {
    let (volume, machine) = attached(world, "a", 1).await;
    terminated(world, &machine).await;
    world.pass(world.timeout()).await;
    let address = &volume.ownership.address;
    if list(world)
        .await
        .volume_of(address)
        .is_some_and(|volume| volume.holder().is_some())
    {
        done(
            world,
            Action::ForceDetach {
                volume: volume.id.clone(),
                machine,
            },
        )
        .await;
    }
    until(world, "free volume", |seen| {
        seen.volume_of(address)
            .filter(|volume| volume.state == VolumeState::Available)
            .map(|_| ())
    })
    .await;
}

/// Setting it again succeeds.
pub async fn formed_tag_of_a_volume_is_permanent(world: &impl CloudWorld) {
    let volume = volume(world, "a").await;
    assert!(!volume.formed);
    for _ in 0..2 {
        done(
            world,
            Action::MarkFormed {
                volume: volume.id.clone(),
            },
        )
        .await;
    }
    until(world, "tag", |seen| {
        seen.volume_of(&volume.ownership.address)
            .filter(|volume| volume.formed)
            .map(|_| ())
    })
    .await;
}

/// It belongs to no member, until it is returned. Only an operator removes it.
pub async fn retired_volume_is_listed_separately(world: &impl CloudWorld) {
    let volume = volume(world, "a").await;
    done(
        world,
        Action::RetireVolume {
            volume: volume.id.clone(),
        },
    )
    .await;
    let is_retired = |seen: &Inventory| {
        seen.volumes.is_empty() && seen.retired.iter().any(|retired| retired.id == volume.id)
    };
    until(world, "retired volume", |seen| {
        is_retired(seen).then_some(())
    })
    .await;
    done(
        world,
        Action::ReturnVolume {
            volume: volume.id.clone(),
        },
    )
    .await;
    let is_returned = |seen: &Inventory| {
        seen.retired.is_empty() && seen.volumes.iter().any(|own| own.id == volume.id)
    };
    until(world, "returned volume", |seen| {
        is_returned(seen).then_some(())
    })
    .await;
    done(
        world,
        Action::RetireVolume {
            volume: volume.id.clone(),
        },
    )
    .await;
    until(world, "volume that is retired again", |seen| {
        is_retired(seen).then_some(())
    })
    .await;
    world
        .provider()
        .remove_volume(&world.uid(), &volume.id)
        .await
        .expect("removed");
    until(world, "removed volume", |seen| {
        seen.retired.is_empty().then_some(())
    })
    .await;
}

/// Resources with the tags of another cluster are not listed.
pub async fn listing_has_only_its_own_cluster(world: &impl CloudWorld) {
    running(world, "a", 1).await;
    let other = world
        .provider()
        .list(&"other".into(), &[])
        .await
        .expect("a listing");
    assert!(
        other.machines.is_empty() && other.volumes.is_empty() && other.resources.is_empty(),
        "{other:#?}"
    );
}

/// It is reported at the IP address of a member.
pub async fn machine_of_another_cluster_is_unmanaged(world: &impl CloudWorld) {
    running(world, "a", 1).await;
    let ip = world.ip(1);
    world.share_network_with(&"other".into());
    let seen = world
        .provider()
        .list(&"other".into(), &[ip])
        .await
        .expect("a listing");
    assert_eq!(
        seen.unmanaged
            .iter()
            .map(|other| other.ip)
            .collect::<Vec<_>>(),
        [ip]
    );
    assert!(list(world).await.unmanaged.is_empty());
}

/// A repeated request creates no second resource.
pub async fn declared_resource_is_created_once(world: &impl CloudWorld) {
    let (address, instance) = world.resource();
    for _ in 0..2 {
        world
            .create_resource(address.clone(), Arc::clone(&instance))
            .await;
    }
    until(world, "resource", |seen| {
        let resources: Vec<_> = seen
            .resources
            .iter()
            .filter(|resource| resource.address == address)
            .collect();
        (resources.len() == 1 && resources[0].ready && resources[0].content == "content".into())
            .then_some(())
    })
    .await;
}

/// A snapshot that no listing shows would be due forever. Providers without snapshots pass.
pub async fn snapshot_is_listed_and_taken_once(world: &impl CloudWorld) {
    let Some(snapshots) = world.provider().snapshots() else {
        return;
    };
    let volume = volume(world, "m1").await;
    let action = Action::TakeSnapshot {
        volume: volume.id.clone(),
        since: Timestamp::ZERO,
        keep: 5,
    };
    for _ in 0..2 {
        world.pass(Duration::from_millis(1_100)).await;
        let outcome = send_for(world, &volume.ownership.address, action.clone()).await;
        assert_done(action.verb(), outcome);
    }
    let listed = snapshots
        .snapshots_of(&world.uid(), &volume.ownership.address)
        .await;
    let volumes = Vec::from_iter(listed.expect("snapshots").into_iter().map(|it| it.volume));
    assert_eq!(volumes, [volume.id]);
}
