//! Tests of launching, starting, stopping and rebooting machines.

use std::assert_matches;
use std::sync::Arc;

use kit_graph::{Script, Value};
use kit_model::{Action, Epoch, ErrorClass, MachineId, MachineState, Outcome};

use crate::world::{World, by_hand, lab, provider_of, until};
use crate::{attached, changes, class, fault, in_state, running, turn, volume};

#[tokio::test]
async fn stopped_machine_keeps_ip_and_volume() {
    let (world, _turn) = turn().await;
    let volume = volume(&world, "a.m1").await;
    let machine = running(&world, "a.m1", 1).await;
    attached(&world, &volume, &machine).await;
    stop(&machine);
    let stopped = until(&world, "stopped", |seen| {
        in_state(seen, "a.m1", MachineState::Stopped)
    })
    .await;
    assert_eq!(stopped.ip, Some(world.ip(1)));
    let again = world.request("a.m1", 2, Some(world.ip(1)));
    let outcome = world.call(Action::CreateMachine(Arc::new(again))).await;
    assert_eq!(
        class(&outcome),
        (ErrorClass::Conflict, "InvalidIPAddress.InUse")
    );
    assert_eq!(
        world
            .call(Action::StartMachine {
                machine: machine.clone()
            })
            .await,
        Outcome::Done
    );
    let runs = until(&world, "running", |seen| {
        in_state(seen, "a.m1", MachineState::Running)
    })
    .await;
    assert_eq!(runs.id, machine);
    assert!(
        world
            .list()
            .await
            .volume_of(&"a.m1".into())
            .is_some_and(|volume| volume.holder().is_some())
    );
}

/// Stops a machine outside of Kit.
fn stop(machine: &MachineId) {
    by_hand(&format!("ec2.stop_instances(InstanceIds=['{machine}'])"));
}

/// After a stop, EC2 starts the machine on another host, with the same IP and volume.
#[tokio::test]
async fn machine_on_failing_host_is_stopped() {
    let (world, _turn) = turn().await;
    let volume = volume(&world, "a.m1").await;
    let machine = running(&world, "a.m1", 1).await;
    attached(&world, &volume, &machine).await;
    let reboot = || Action::RebootMachine {
        machine: machine.clone(),
    };
    let sent = || {
        changes()
            .into_iter()
            .filter_map(|call| call["action"].as_str().map(str::to_owned))
            .next_back()
    };
    assert_eq!(world.call(reboot()).await, Outcome::Done);
    assert_eq!(
        sent().as_deref(),
        Some("RebootInstances"),
        "the host is healthy"
    );
    for trouble in ["impair", "retire"] {
        lab(&format!("{trouble}/{machine}"), None);
        assert_eq!(world.call(reboot()).await, Outcome::Done);
        assert_eq!(sent().as_deref(), Some("StopInstances"), "{trouble}");
        until(&world, "stopped", |seen| {
            in_state(seen, "a.m1", MachineState::Stopped)
        })
        .await;
        assert_eq!(
            world
                .call(Action::StartMachine {
                    machine: machine.clone()
                })
                .await,
            Outcome::Done
        );
        let runs = until(&world, "running", |seen| {
            in_state(seen, "a.m1", MachineState::Running)
        })
        .await;
        assert_eq!((runs.id, runs.ip), (machine.clone(), Some(world.ip(1))));
    }
    assert_eq!(world.call(reboot()).await, Outcome::Done);
    assert_eq!(
        sent().as_deref(),
        Some("RebootInstances"),
        "it is on another host now"
    );
}

/// For example a spot instance, or if the managers' role does not allow a stop.
#[tokio::test]
async fn unstoppable_machine_is_rebooted() {
    let (world, _turn) = turn().await;
    let machine = running(&world, "a.m1", 1).await;
    lab(&format!("impair/{machine}"), None);
    lab("calls-clear", None);
    for code in ["UnsupportedOperation", "UnauthorizedOperation"] {
        fault("StopInstances", code, 400, false);
        assert_eq!(
            world
                .call(Action::RebootMachine {
                    machine: machine.clone()
                })
                .await,
            Outcome::Done,
            "{code}"
        );
    }
    let sent: Vec<_> = changes()
        .into_iter()
        .map(|call| call["action"].clone())
        .collect();
    assert_eq!(
        sent,
        [
            "StopInstances",
            "RebootInstances",
            "StopInstances",
            "RebootInstances"
        ]
    );
}

/// Creation of a machine without a fixed IP, with alternative instance types.
fn of_types(world: &World, address: &str, others: &[&str]) -> Action {
    let mut request = world.request(address, 1, None);
    let mut machine = (*request.machine).clone();
    let others = others.iter().map(|kind| Value::from(*kind)).collect();
    machine
        .properties
        .insert("or_types".to_owned(), Value::List(others));
    request.machine = Arc::new(machine);
    Action::CreateMachine(Arc::new(request))
}

/// Returns the requested instance types.
fn kinds() -> Vec<String> {
    let launches = changes()
        .into_iter()
        .filter(|call| call["action"] == "RunInstances");
    launches
        .filter_map(|call| call["params"]["InstanceType"].as_str().map(str::to_owned))
        .collect()
}

/// EC2 has no capacity for the next request.
fn none_left() {
    fault("RunInstances", "InsufficientInstanceCapacity", 400, false);
}

/// If a type has no capacity, the next one is used. Lost answers do not lead to a second machine.
#[tokio::test]
async fn first_available_instance_type_is_used() {
    let (world, _turn) = turn().await;
    none_left();
    assert_eq!(
        world
            .call(of_types(&world, "a.1", &["t3.medium", "t3.large"]))
            .await,
        Outcome::Done
    );
    assert_eq!(kinds(), ["t3.small", "t3.medium"]);
    none_left();
    none_left();
    let outcome = world.call(of_types(&world, "a.2", &["t3.medium"])).await;
    assert_eq!(
        class(&outcome),
        (ErrorClass::Capacity, "InsufficientInstanceCapacity"),
        "all types were tried"
    );

    none_left();
    fault("RunInstances", "InternalError", 500, true);
    let lost = of_types(&world, "a.3", &["t3.medium"]);
    assert_matches!(world.call(lost.clone()).await, Outcome::Unknown(_));
    // Repeat the call in the same process, and in another one without its state.
    assert_eq!(world.call(lost.clone()).await, Outcome::Done);
    assert_eq!(
        world.call_through(&provider_of(&world.cluster), lost).await,
        Outcome::Done
    );
    let seen = world.list().await;
    assert_eq!(seen.machines_of(&"a.3".into()).count(), 1, "{seen:#?}");
}

/// A new leader does not know which type the previous one requested. It waits until EC2 would show
/// the machine.
#[tokio::test]
async fn new_leader_creates_no_second_machine() {
    let (world, _turn) = turn().await;
    let (wanted, second) = (of_types(&world, "a.1", &["t3.medium"]), Epoch(2));
    let successor = provider_of(&world.cluster);
    lab("lag/4", None);
    none_left();
    assert_eq!(world.call(wanted.clone()).await, Outcome::Done);
    let outcome = world.call_in(second, &successor, wanted.clone()).await;
    lab("lag/0", None);
    assert_eq!(class(&outcome), (ErrorClass::NotYet, "NotShownYet"));
    assert_eq!(
        kinds(),
        ["t3.small", "t3.medium"],
        "the new leader requested nothing"
    );
    until(&world, "listed", |seen| {
        seen.machines_of(&"a.1".into()).next().cloned()
    })
    .await;
    assert_eq!(
        world.call_in(second, &successor, wanted).await,
        Outcome::Done
    );
    assert_eq!(kinds().len(), 2, "the machine exists");
    // The process that sent all requests itself can retry at once, because it has all answers.
    none_left();
    none_left();
    let other = of_types(&world, "a.2", &["t3.medium"]);
    assert_eq!(
        class(&world.call(other.clone()).await).0,
        ErrorClass::Capacity
    );
    assert_eq!(
        world.call_in(second, &world.provider, other).await,
        Outcome::Done
    );
}

#[tokio::test]
async fn spot_instance_options() {
    let (world, _turn) = turn().await;
    let mut request = world.request("a.1", 1, None);
    let mut machine = (*request.machine).clone();
    machine
        .properties
        .insert("spot".to_owned(), Value::Bool(true));
    request.machine = Arc::new(machine);
    assert_eq!(
        world.call(Action::CreateMachine(Arc::new(request))).await,
        Outcome::Done
    );
    let launch = changes()
        .into_iter()
        .find(|call| call["action"] == "RunInstances")
        .expect("launched");
    let parameter = |name: &str| launch["params"][name].as_str().map(str::to_owned);
    assert_eq!(
        parameter("InstanceMarketOptions.MarketType").as_deref(),
        Some("spot")
    );
    assert_eq!(
        parameter("InstanceMarketOptions.SpotOptions.SpotInstanceType").as_deref(),
        Some("one-time")
    );
    assert_eq!(
        parameter("InstanceInitiatedShutdownBehavior").as_deref(),
        Some("terminate")
    );
    running(&world, "a.2", 1).await;
    let seen = world.list().await;
    assert!(seen.ending.is_empty());
    let spot = seen
        .machines_of(&"a.1".into())
        .next()
        .expect("it exists")
        .id
        .clone();
    lab(&format!("interrupt/{spot}"), None);
    assert_eq!(world.list().await.ending, [spot].into());
}

#[tokio::test]
async fn too_large_user_data_sends_nothing() {
    let (world, _turn) = turn().await;
    let mut request = world.request("a.m1", 1, Some(world.ip(1)));
    request.boot.seed = true;
    world
        .provider
        .prepare(
            kit_model::Spec {
                revision: request.boot.revision.clone(),
                ..crate::world::spec(&world)
            },
            noise().into(),
        )
        .await;
    let outcome = world.call(Action::CreateMachine(Arc::new(request))).await;
    assert_eq!(class(&outcome), (ErrorClass::Fatal, "UserDataTooLong"));
    assert!(changes().is_empty());
}

/// The size check before the creation of a cluster must also hold with the real IDs from EC2.
#[tokio::test]
async fn size_check_is_exact_enough() {
    let (world, _turn) = turn().await;
    let mut request = world.request("a.m1", 1, Some(world.ip(1)));
    (request.boot.seed, request.boot.has_volume) = (true, true);
    volume(&world, "a.m1").await;
    let mut machine = (*request.machine).clone();
    let refers = |(address, _): (kit_model::Address, _)| {
        (
            address.as_str().replace("net.", "the_"),
            Value::Ref(format!("{address}.id")),
        )
    };
    let script = Script {
        text: "true\n".to_owned(),
        variables: world.network().into_iter().map(refers).collect(),
    };
    machine
        .properties
        .insert("setup".to_owned(), Value::Script(Box::new(script)));
    request.machine = Arc::new(machine);
    let noise = noise();
    let lengths: Vec<usize> = (0..noise.len()).collect();
    let most = lengths.partition_point(|length| {
        world
            .provider
            .bootstrap
            .check_size(&request, &noise[..*length])
            .is_ok()
    }) - 1;
    world
        .provider
        .prepare(
            kit_model::Spec {
                revision: request.boot.revision.clone(),
                ..crate::world::spec(&world)
            },
            noise[..most].into(),
        )
        .await;
    assert_eq!(
        world.call(Action::CreateMachine(Arc::new(request))).await,
        Outcome::Done,
        "with {most} bytes of a graph"
    );
}

/// Returns incompressible bytes.
fn noise() -> Vec<u8> {
    let mut state = 1u64;
    let mut next = || {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        state.to_be_bytes()[0]
    };
    (0..36_000).map(|_| next()).collect()
}

/// EC2 refuses duplicate tags.
#[tokio::test]
async fn label_replaces_name_tag() {
    let (world, _turn) = turn().await;
    let mut request = world.request("a.m1", 1, Some(world.ip(1)));
    let mut machine = (*request.machine).clone();
    let labels = [
        ("Name".to_owned(), "mine".into()),
        ("team".to_owned(), "web".into()),
    ];
    machine.properties.insert(
        "labels".to_owned(),
        Value::Map(labels.into_iter().collect()),
    );
    request.machine = Arc::new(machine);
    assert_eq!(
        world.call(Action::CreateMachine(Arc::new(request))).await,
        Outcome::Done
    );
    let launch = changes()
        .into_iter()
        .find(|call| call["action"] == "RunInstances")
        .expect("launched");
    let params = launch["params"].as_object().expect("parameters");
    let names = params.iter().filter(|(name, value)| {
        name.starts_with("TagSpecification.1.")
            && name.ends_with(".Key")
            && value.as_str() == Some("Name")
    });
    assert_eq!(names.count(), 1, "{params:?}");
    for label in ["mine", "web"] {
        assert!(
            params.values().any(|value| value.as_str() == Some(label)),
            "{params:?}"
        );
    }
}

#[tokio::test]
async fn tags_change_while_the_machine_runs() {
    let (world, _turn) = turn().await;
    let machine = crate::running(&world, "a.m1", 1).await;
    for (tags, removed) in [
        (r#"{"team": "a", "cost": "1"}"#, None),
        (r#"{"team": "b"}"#, Some("cost")),
    ] {
        let mut fields = world.request("a.m1", 1, None).machine;
        Arc::make_mut(&mut fields)
            .properties
            .insert("tags".to_owned(), serde_json::from_str(tags).unwrap());
        let change = kit_model::MachineChange {
            machine: fields,
            removed_labels: removed.map(str::to_owned).into_iter().collect(),
            content: None,
        };
        let action = Action::ChangeMachines {
            machines: vec![machine.clone()],
            change: change.into(),
        };
        assert_eq!(world.call(action).await, Outcome::Done);
    }
    let tags = crate::world::by_hand(&format!(
        "tags = ec2.describe_instances(InstanceIds=['{machine}'])['Reservations'][0]['Instances'][0]['Tags']
print(*[tag['Key'] + '=' + tag['Value'] for tag in tags if tag['Key'] in ('team', 'cost', 'kit:address')])"
    ));
    assert_eq!(tags, ["kit:address=a.m1", "team=b"]);
}
