//! Join tickets, and the rotation of the join tokens.
#![allow(clippy::panic, reason = "a test says what it found")]

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Attachment, Availability, Batch, BootInstant, ClusterState, ControllerIdentity, Effect, Event,
    Generation, Inventory, Leadership, LeaseHolder, LeaseState, MAX_STATE_BYTES, Machine,
    MachineState, Node, NodeRole, NodeState, Nonce, Now, Observation, Operation, Policy, Spec,
    StateVersion, SwarmView, Timestamp, Versioned, Volume, VolumeState,
};
use kit_planner::{
    JoinPurpose, JoinRequest, MAX_JOINING, Reconciler, TicketRejected, precheck, redeem,
    tokens_rotated, tokens_to_rotate,
};

use crate::cluster::{TestCluster, UID, ownership, spec};

struct Cluster {
    state: ClusterState,
    spec: Spec,
    inventory: Inventory,
    nodes: SwarmView,
    request: JoinRequest,
    now: Now,
}

fn operation(generation: u64) -> Operation {
    let text = serde_json::json!({
        "kind": "create", "phase": "join",
        "generation": generation, "revision": "sha256:1", "begun_wall_ms": 1000,
    });
    serde_json::from_value(text).expect("an operation")
}

fn nonce(byte: u8) -> kit_model::NonceHash {
    Nonce::new([byte; 16]).hash()
}

fn ip(last: u8) -> IpAddr {
    [10, 0, 0, last].into()
}

fn node(address: &str, generation: u64) -> Node {
    Node {
        id: "n".into(),
        claim: None,
        address: Some(address.into()),
        generation: Some(Generation(generation)),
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
        labels: Arc::default(),
        version: 1,
    }
}

/// The new machine of managers.m2, in generation 4, requests to join.
fn cluster() -> Cluster {
    let address = "managers.m2".into();
    let mut state = ClusterState::first(UID.into(), "sha256:1".into());
    state.operations.insert(address, operation(4));
    let address = "managers.m2".into();
    let ownership = ownership(&address, 4, "a");
    let machine = Machine {
        id: "i-1".into(),
        ownership: ownership.clone(),
        state: MachineState::Running,
        ip: Some(ip(2)),
    };
    let held = VolumeState::Held(Attachment {
        machine: "i-1".into(),
        attached: true,
    });
    let volume = Volume {
        id: "v".into(),
        ownership,
        state: held,
        formed: false,
    };
    let request = JoinRequest {
        uid: UID.into(),
        address,
        generation: Generation(4),
        has_valid_ticket: true,
        nonce: nonce(1),
        from: ip(2),
        purpose: JoinPurpose::ToJoin,
    };
    Cluster {
        state,
        spec: spec("sha256:1", 3, 2, "a"),
        inventory: Inventory {
            machines: vec![machine],
            volumes: vec![volume],
            complete: true,
            ..Inventory::default()
        },
        nodes: SwarmView::default(),
        request,
        now: Now {
            boot: BootInstant::ZERO,
            wall: Timestamp::from_millis(2000),
        },
    }
}

impl Cluster {
    fn redeem(&self) -> Result<kit_planner::TicketAccepted, TicketRejected> {
        let (policy, now) = (Policy::default(), self.now);
        redeem(
            &self.state,
            &self.spec,
            &self.inventory,
            &self.nodes,
            &self.request,
            &policy,
            now,
        )
    }

    /// Redeems the ticket and commits the new state.
    fn redeemed(mut self) -> Self {
        self.state = *self
            .redeem()
            .expect("redeemed")
            .journal
            .expect("a new state");
        self
    }

    fn to_rotate(&self) -> Vec<NodeRole> {
        tokens_to_rotate(&self.state, &self.nodes, &Policy::default(), self.now)
            .into_iter()
            .collect()
    }
}

#[test]
fn only_the_created_machine_can_redeem_its_ticket() {
    type Change = fn(&mut Cluster);
    let ticket_lifetime = Policy::default().ticket_lifetime;
    assert_eq!(ticket_lifetime, Duration::from_mins(15));
    let table: [(&str, Change, Result<(), TicketRejected>); 23] = [
        ("valid", |_| {}, Ok(())),
        (
            "at the last moment",
            |it| it.now.wall = Timestamp::from_millis(1000) + Policy::default().ticket_lifetime,
            Ok(()),
        ),
        (
            "too late",
            |it| it.now.wall = Timestamp::from_millis(1001) + Policy::default().ticket_lifetime,
            Err(TicketRejected::TooLate),
        ),
        (
            "another ticket",
            |it| it.request.has_valid_ticket = false,
            Err(TicketRejected::WrongTicket),
        ),
        (
            "another cluster",
            |it| it.request.uid = "v".into(),
            Err(TicketRejected::WrongTicket),
        ),
        (
            "another member",
            |it| it.request.address = "managers.m3".into(),
            Err(TicketRejected::NotIntended),
        ),
        (
            "another generation",
            |it| it.request.generation = Generation(3),
            Err(TicketRejected::NotIntended),
        ),
        (
            "from another address",
            |it| it.request.from = ip(3),
            Err(TicketRejected::OtherAddress),
        ),
        (
            "listed elsewhere",
            |it| it.inventory.machines[0].ip = Some(ip(9)),
            Err(TicketRejected::OtherAddress),
        ),
        (
            "fixed address, not listed",
            |it| it.inventory.machines[0].ip = None,
            Ok(()),
        ),
        (
            "fixed address, not listed, wrong source",
            |it| {
                it.inventory.machines[0].ip = None;
                it.request.from = ip(3);
            },
            Err(TicketRejected::OtherAddress),
        ),
        (
            "no machine",
            |it| it.inventory.machines.clear(),
            Err(TicketRejected::NoMachine),
        ),
        (
            "machine of another generation",
            |it| it.inventory.machines[0].ownership.generation = Generation(3),
            Err(TicketRejected::NoMachine),
        ),
        (
            "terminated",
            |it| it.inventory.machines[0].state = MachineState::Terminated,
            Err(TicketRejected::NoMachine),
        ),
        (
            "stopped",
            |it| it.inventory.machines[0].state = MachineState::Stopped,
            Err(TicketRejected::NotRunning),
        ),
        (
            "in the Swarm",
            |it| it.nodes.nodes.push(node("managers.m2", 4)),
            Err(TicketRejected::Listed),
        ),
        (
            "formed volume",
            |it| it.inventory.volumes[0].formed = true,
            Err(TicketRejected::Formed),
        ),
        (
            "without its volume",
            |it| it.inventory.volumes[0].state = VolumeState::Available,
            Err(TicketRejected::NoVolume),
        ),
        (
            "volume not listed",
            |it| it.inventory.volumes.clear(),
            Err(TicketRejected::NoVolume),
        ),
        (
            "incomplete listing",
            |it| it.inventory.complete = false,
            Err(TicketRejected::PartialListing),
        ),
        (
            "paused",
            |it| it.state.paused = Some("maintenance".to_owned()),
            Err(TicketRejected::Stopped),
        ),
        (
            "destroying",
            |it| it.state.destroying = true,
            Err(TicketRejected::Stopped),
        ),
        (
            "state is full",
            |it| {
                let bytes = it.state.to_bytes().expect("a valid state").len();
                it.state.history.push(kit_model::RevisionId::new(
                    "x".repeat(MAX_STATE_BYTES - bytes - 100),
                ));
            },
            Err(TicketRejected::JournalFull),
        ),
    ];
    for (what, change, expected) in table {
        let mut it = cluster();
        change(&mut it);
        assert_eq!(it.redeem().map(drop), expected, "{what}");
        // The cluster state alone is enough for some refusals.
        let cheap = precheck(&it.state, &it.request, &Policy::default(), it.now);
        assert!(cheap.is_ok() || cheap == expected, "{what}: {cheap:?}");
    }
}

#[test]
fn only_the_first_nonce_can_repeat_a_request() {
    let it = cluster().redeemed();
    assert_eq!(it.state.redeemed[&it.request.address].nonce, nonce(1));
    assert_eq!(it.state.tokens_used, BTreeSet::from([NodeRole::Manager]));
    let again = it.redeem().expect("the same");
    assert_eq!((again.role, again.journal), (NodeRole::Manager, None));
    let mut other = it;
    other.request.nonce = nonce(2);
    assert_eq!(other.redeem(), Err(TicketRejected::OtherNonce));
    assert!(!TicketRejected::OtherNonce.passes());
    // A new generation has a new ticket.
    other
        .state
        .operations
        .insert("managers.m2".into(), operation(5));
    other.request.generation = Generation(5);
    other.inventory.machines[0].ownership.generation = Generation(5);
    let renewed = other.redeemed();
    assert_eq!(
        renewed.state.redeemed[&renewed.request.address].nonce,
        nonce(2)
    );
}

#[test]
fn secrets_redeem_the_ticket_without_a_token() {
    let mut it = cluster();
    it.request.purpose = JoinPurpose::Secrets;
    // A machine with the volume of a former node may not join, but needs its secrets.
    it.inventory.volumes[0].formed = true;
    let mut it = it.redeemed();
    assert_eq!(it.state.tokens_used, BTreeSet::new());
    assert_eq!(it.redeem().expect("the same").journal, None);
    let nonce = std::mem::replace(&mut it.request.nonce, nonce(2));
    assert_eq!(it.redeem(), Err(TicketRejected::OtherNonce));
    it.request.nonce = nonce;
    it.request.from = ip(3);
    assert_eq!(it.redeem(), Err(TicketRejected::OtherAddress));
    // It joins with the same ticket after its setup.
    it.request = JoinRequest {
        from: ip(2),
        purpose: JoinPurpose::ToJoin,
        ..it.request
    };
    assert_eq!(it.redeem(), Err(TicketRejected::Formed));
    it.inventory.volumes[0].formed = false;
    let it = it.redeemed();
    assert_eq!(it.state.tokens_used, BTreeSet::from([NodeRole::Manager]));
    assert_eq!(it.redeem().expect("the same").journal, None);
}

#[test]
fn slot_joins_only_from_its_listed_address() {
    let mut it = cluster();
    it.state.operations.clear();
    it.state.batches.push(Batch {
        operation: kit_model::Operation::new(
            kit_model::OperationKind::Create,
            kit_model::Phase::Join,
            Generation(7),
            "sha256:1".into(),
            Timestamp::from_millis(1000),
        ),
        group: "workers".to_owned(),
        slots: vec![(1, 2)],
        request: "r".into(),
        request_slot: 1,
    });
    let address = "workers.2".into();
    let ownership = ownership(&address, 7, "a");
    it.inventory.machines.push(Machine {
        id: "i-2".into(),
        ownership,
        state: MachineState::Running,
        ip: Some(ip(77)),
    });
    it.request = JoinRequest {
        address,
        generation: Generation(7),
        from: ip(77),
        ..it.request
    };
    let redeemed = it.redeem().expect("redeemed");
    assert_eq!(redeemed.role, NodeRole::Worker);
    it.request.from = ip(78);
    assert_eq!(it.redeem(), Err(TicketRejected::OtherAddress));
    // Without any known address, the request is refused.
    it.inventory.machines[1].ip = None;
    assert_eq!(it.redeem(), Err(TicketRejected::OtherAddress));
}

#[test]
fn former_node_without_engine_labels_does_not_block_a_join() {
    let mut it = cluster();
    it.nodes.nodes.push(node("managers.m2", 4));
    assert_eq!(it.redeem(), Err(TicketRejected::Listed));
    it.nodes.nodes[0].state = NodeState::Down;
    assert!(it.redeem().is_ok());
}

#[test]
fn number_of_joining_workers_is_limited_and_never_delays_a_manager() {
    let mut it = cluster();
    for number in 0..MAX_JOINING {
        let address = kit_model::Address::new(format!("others.{number}"));
        it.state.operations.insert(address.clone(), operation(4));
        let redemption = serde_json::json!({ "generation": 4, "role": "worker", "nonce": "00" });
        it.state.redeemed.insert(
            address,
            serde_json::from_value(redemption).expect("a redemption"),
        );
    }
    assert_eq!(
        it.redeem().map(|accepted| accepted.role),
        Ok(NodeRole::Manager)
    );
    it.spec.groups.get_mut("managers").expect("the group").role = kit_model::Role::Worker;
    assert_eq!(it.redeem(), Err(TicketRejected::TooMany));
    assert!(TicketRejected::TooMany.passes());
    // One has joined, and the operation of another one has ended.
    it.nodes.nodes.push(node("others.0", 4));
    it.state.operations.remove(&"others.1".into());
    let next = it.redeem().expect("redeemed").journal.expect("a new state");
    assert_eq!(next.redeemed.len(), MAX_JOINING - 1);
    assert!(
        !next.redeemed.contains_key(&"others.0".into())
            && !next.redeemed.contains_key(&"others.1".into())
    );
    let full = next.to_bytes().expect("it has room").len();
    assert!(full < 16 * 1024, "{full} bytes");
}

#[test]
fn managers_that_boot_together_join_in_turn() {
    let mut it = cluster();
    let other = kit_model::Address::from("managers.m3");
    it.state.operations.insert(other.clone(), operation(4));
    it.inventory.machines.push(Machine {
        id: "i-3".into(),
        ownership: ownership(&other, 4, "a"),
        state: MachineState::Running,
        ip: Some(ip(3)),
    });
    let turn = kit_model::Redemption {
        generation: Generation(4),
        role: NodeRole::Manager,
        nonce: nonce(3),
        has_turn: true,
    };
    it.state.redeemed.insert(other, turn);
    assert_eq!(it.redeem(), Err(TicketRejected::NotItsTurn));
    assert!(TicketRejected::NotItsTurn.passes());

    it.request.purpose = JoinPurpose::Secrets;
    assert!(it.redeem().is_ok(), "its `setup` need not wait");

    it.request.purpose = JoinPurpose::ToJoin;
    it.nodes.nodes.push(node("managers.m3", 4));
    assert!(it.redeem().is_ok());

    it.nodes.nodes.clear();
    it.inventory.machines[1].state = MachineState::Terminated;
    assert!(it.redeem().is_ok(), "a lost machine keeps no turn");
}

#[test]
fn used_token_is_rotated_after_the_last_join() {
    let unused = cluster();
    assert_eq!(unused.to_rotate(), [], "unused");
    let mut it = unused.redeemed();
    assert_eq!(it.to_rotate(), [], "m2 is joining");
    it.nodes.nodes.push(node("managers.m2", 3));
    assert_eq!(it.to_rotate(), [], "a former node");
    it.nodes.nodes.push(node("managers.m2", 4));
    assert_eq!(it.to_rotate(), [NodeRole::Manager]);
    // A joining worker needs the other token.
    it.state.operations.insert("workers.1".into(), operation(4));
    let worker = serde_json::json!({ "generation": 4, "role": "worker", "nonce": "00" });
    it.state.redeemed.insert(
        "workers.1".into(),
        serde_json::from_value(worker).expect("a redemption"),
    );
    it.state.tokens_used.insert(NodeRole::Worker);
    assert_eq!(it.to_rotate(), [NodeRole::Manager]);
    it.state = *tokens_rotated(&it.state, &BTreeSet::from([NodeRole::Manager]));
    assert_eq!(it.to_rotate(), []);
    assert_eq!(
        it.state
            .redeemed
            .keys()
            .map(kit_model::Address::as_str)
            .collect::<Vec<_>>(),
        ["workers.1"]
    );
    // A machine that never joins blocks the rotation only while its ticket is valid.
    it.now.wall = Timestamp::from_millis(1001) + Policy::default().ticket_lifetime;
    assert_eq!(it.to_rotate(), [NodeRole::Worker]);
}

#[test]
fn rejections_have_unique_codes() {
    let all = [
        TicketRejected::WrongTicket,
        TicketRejected::OtherAddress,
        TicketRejected::OtherNonce,
        TicketRejected::PartialListing,
        TicketRejected::NoMachine,
        TicketRejected::TooMany,
        TicketRejected::JournalFull,
        TicketRejected::Stopped,
        TicketRejected::NotRunning,
        TicketRejected::NotIntended,
        TicketRejected::TooLate,
        TicketRejected::Listed,
        TicketRejected::Formed,
        TicketRejected::NoVolume,
    ];
    let words: BTreeSet<&str> = all.iter().map(|one| one.code()).collect();
    assert_eq!(words.len(), all.len());
    let for_good: Vec<&str> = all
        .iter()
        .filter(|one| !one.passes())
        .map(|one| one.code())
        .collect();
    assert_eq!(
        for_good,
        ["wrong-ticket", "other-nonce", "too-late", "formed"]
    );
}

#[test]
fn plan_keeps_redemptions_of_open_operations() {
    let mut before = TestCluster::new();
    for line in [
        "revision A managers 3 workers 2 image old",
        "healthy managers.m1 managers.m2 managers.m3",
    ] {
        before.apply(line);
    }
    let redemption = |generation: u64| {
        serde_json::from_value::<kit_model::Redemption>(
            serde_json::json!({ "generation": generation, "role": "worker", "nonce": "00" }),
        )
        .expect("a redemption")
    };
    // The first worker is joining. The second one is created now.
    let mut creation = operation(4);
    creation.revision = "A".into();
    before.state.operations.insert("workers.1".into(), creation);
    before
        .state
        .redeemed
        .insert("workers.1".into(), redemption(4));
    before.state.tokens_used.insert(NodeRole::Worker);
    let plan = before.plan();
    let next = plan.cluster_state.expect("a new state");
    assert_ne!(
        next.operations.len() + next.batches.len(),
        before.state.operations.len()
    );
    assert_eq!(next.redeemed, before.state.redeemed);
    assert_eq!(next.tokens_used, before.state.tokens_used);
}

/// Runs the controller until `until_ms`, with the cluster state of `it` in this version. Returns
/// true once it acts.
fn acts(
    controller: &mut Reconciler,
    it: &Cluster,
    version: u64,
    from_ms: u64,
    until_ms: u64,
) -> bool {
    let mut acts = false;
    for boot_ms in (from_ms..=until_ms).step_by(500) {
        let now = Now {
            boot: BootInstant::from_millis(boot_ms),
            wall: Timestamp::from_millis(1_000_000 + boot_ms),
        };
        let mut events = vec![Event::Tick];
        while let Some(event) = events.pop() {
            for effect in controller.handle(event, now) {
                match effect {
                    Effect::Observe { id, full, .. } => {
                        let observation = Observation {
                            begun: now,
                            leadership: Leadership::Leader,
                            cluster_state: Ok(Some(Versioned {
                                version: StateVersion(version),
                                value: Arc::new(it.state.clone()),
                            })),
                            inventory: full.then(|| Ok(Arc::new(it.inventory.clone()))),
                            swarm: full.then(|| Ok(Arc::new(it.nodes.clone()))),
                            boot_reports: Vec::new(),
                            cluster_claim: None,
                        };
                        events.push(Event::Observed(id, Box::new(observation)));
                    }
                    Effect::LoadRevision { id, revision } => {
                        events.push(Event::Revision(id, revision, Ok(Arc::new(it.spec.clone()))));
                    }
                    Effect::Report(report) => acts |= report.kind == "took-over",
                    _ => {}
                }
            }
            if acts {
                return true;
            }
        }
    }
    false
}

#[test]
fn redemption_does_not_delay_a_new_leader() {
    let me = ControllerIdentity {
        member: "managers.m3".into(),
        boot_id: "boot".into(),
        uid: Some(UID.into()),
    };
    let mut controller = Reconciler::new(me, Policy::default());
    let mut it = cluster();
    it.state.epoch = kit_model::Epoch(4);
    it.state.holder = Some(LeaseHolder {
        member: "managers.m1".into(),
        boot_id: "other".into(),
    });
    it.state.lease = LeaseState::Open;
    assert_eq!(Policy::default().takeover_wait, Duration::from_secs(15));
    assert!(
        !acts(&mut controller, &it, 1, 0, 10_000),
        "the previous lease is open"
    );
    let it = it.redeemed();
    assert!(
        acts(&mut controller, &it, 2, 10_500, 16_500),
        "a redemption opens no lease"
    );
}

#[test]
fn new_lease_delays_a_new_leader() {
    let me = ControllerIdentity {
        member: "managers.m3".into(),
        boot_id: "boot".into(),
        uid: Some(UID.into()),
    };
    let mut controller = Reconciler::new(me, Policy::default());
    let mut it = cluster();
    it.state.epoch = kit_model::Epoch(4);
    it.state.holder = Some(LeaseHolder {
        member: "managers.m1".into(),
        boot_id: "other".into(),
    });
    it.state.lease = LeaseState::Open;
    assert!(!acts(&mut controller, &it, 1, 0, 10_000));
    let mut it = it.redeemed();
    it.state.epoch = kit_model::Epoch(5);
    assert!(!acts(&mut controller, &it, 2, 10_500, 25_000));
    assert!(acts(&mut controller, &it, 2, 25_500, 27_000));
}
