//! Tests of the EC2 rules that Kit depends on, with an EC2 endpoint that injects faults.

mod addresses;
mod cluster_claim;
mod interfaces;
mod load_balancers;
mod machines;
mod networks;
mod volumes;
#[path = "../world/mod.rs"]
mod world;

use std::assert_matches;
use std::sync::Arc;

use kit_aws::{ErrorMeaning, known_codes};
use kit_model::{
    Action, ErrorClass, Inventory, Machine, MachineId, MachineState, Outcome, Volume, VolumeState,
};
use tokio::sync::{Mutex, MutexGuard};
use world::{World, by_hand, create, lab, provider_of, until, world as cluster};

/// Runs one test at a time, because the next request of any test would get an injected fault.
static TURN: Mutex<()> = Mutex::const_new(());

async fn turn() -> (World, MutexGuard<'static, ()>) {
    let turn = TURN.lock().await;
    let world = cluster().await;
    lab("calls-clear", None);
    (world, turn)
}

fn fault(action: &str, code: &str, status: u16, after: bool) {
    let when = if after { "after" } else { "before" };
    let fault =
        format!(r#"{{"action":"{action}","code":"{code}","status":{status},"when":"{when}"}}"#);
    lab("fault", Some(&fault));
}

/// Returns the logged calls that change something.
fn changes() -> Vec<serde_json::Value> {
    let calls: Vec<serde_json::Value> =
        serde_json::from_str(&lab("calls", None)).expect("the log of calls");
    let reads = |call: &serde_json::Value| {
        call["action"]
            .as_str()
            .is_some_and(|action| action.starts_with("Describe") || action.starts_with("Get"))
    };
    calls.into_iter().filter(|call| !reads(call)).collect()
}

fn in_state(inventory: &Inventory, address: &str, state: MachineState) -> Option<Machine> {
    inventory
        .machines_of(&address.into())
        .find(|machine| machine.state == state)
        .cloned()
}

async fn running(world: &World, address: &str, ip: u8) -> MachineId {
    let request = world.request(address, 1, Some(world.ip(ip)));
    assert_eq!(
        world.call(Action::CreateMachine(Arc::new(request))).await,
        Outcome::Done
    );
    until(world, "running", |seen| {
        in_state(seen, address, MachineState::Running)
    })
    .await
    .id
}

async fn volume(world: &World, address: &str) -> Volume {
    assert_eq!(
        world.call(world.create_volume(address)).await,
        Outcome::Done
    );
    until(world, "the volume", |seen| {
        seen.volume_of(&address.into())
            .filter(|volume| volume.state == VolumeState::Available)
            .cloned()
    })
    .await
}

async fn attached(world: &World, volume: &Volume, machine: &MachineId) {
    let attach = Action::AttachVolume {
        volume: volume.id.clone(),
        machine: machine.clone(),
    };
    assert_eq!(world.call(attach).await, Outcome::Done);
    until(world, "attached", |seen| {
        let held = seen.volume_of(&volume.ownership.address)?.holder()?;
        (held.attached && held.machine == *machine).then_some(())
    })
    .await;
}

fn class(outcome: &Outcome) -> (ErrorClass, &str) {
    match outcome {
        Outcome::Refused(error) => (error.class, &error.code),
        other => panic!("expected a refusal: {other:?}"),
    }
}

/// Injects each error code of the table and checks the outcome.
#[tokio::test]
async fn error_codes_have_documented_outcomes() {
    let (world, _turn) = turn().await;
    let machine = running(&world, "a.m1", 1).await;
    lab("calls-clear", None);
    for (code, meaning) in known_codes() {
        let status = match meaning {
            ErrorMeaning::Unknown => 500,
            ErrorMeaning::Refused(ErrorClass::Throttled) => 503,
            _ => 400,
        };
        fault("TerminateInstances", code, status, false);
        let outcome = world
            .call(Action::TerminateMachine {
                machine: machine.clone(),
            })
            .await;
        match meaning {
            ErrorMeaning::AlreadySo => assert_eq!(outcome, Outcome::Done, "{code}"),
            ErrorMeaning::Unknown => {
                assert_matches!(outcome, Outcome::Unknown(_), "{code}: {outcome:?}")
            }
            ErrorMeaning::Refused(expected) => assert_eq!(class(&outcome), (expected, code)),
        }
    }
    let sent = changes().len();
    assert_eq!(sent, known_codes().count(), "each request is sent once");
}

/// Loses the answer of each creating call. Repeating the call must not create a second resource.
#[tokio::test]
async fn repeated_calls_create_nothing_twice() {
    let turn = TURN.lock().await;
    let world = world::empty_world();
    let lost = [
        ("net.vpc", "CreateVpc"),
        ("net.lan", "CreateSubnet"),
        ("net.gateway", "CreateInternetGateway"),
        ("net.gateway", "AttachInternetGateway"),
        ("net.routes", "CreateRouteTable"),
        ("net.routes", "CreateRoute"),
        ("net.routes", "AssociateRouteTable"),
        ("net.firewall", "CreateSecurityGroup"),
        ("net.firewall", "AuthorizeSecurityGroupIngress"),
    ];
    for (address, made) in world.network() {
        let action = create(&world.uid, &address, made);
        for (_, call) in lost.iter().filter(|(of, _)| *of == address.as_str()) {
            fault(call, "InternalError", 500, true);
            let outcome = world.call(action.clone()).await;
            assert_matches!(outcome, Outcome::Unknown(_), "{call}: {outcome:?}");
        }
        assert_eq!(world.call(action).await, Outcome::Done, "{address}");
    }
    for call in [
        "CreateRole",
        "PutRolePolicy",
        "CreateInstanceProfile",
        "AddRoleToInstanceProfile",
    ] {
        fault(&format!("iam:{call}"), "ServiceFailure", 500, true);
    }
    let cluster_claim = world
        .provider
        .claim_cluster(&world.cluster, world.uid.clone())
        .await
        .expect("claimed");
    assert_eq!(cluster_claim.uid, world.uid);
    world
        .provider
        .ensure_manager_role(&world::spec(&world))
        .await
        .expect("ready");
    let create_volume = world.create_volume("managers.m1");
    let create_machine =
        Action::CreateMachine(Arc::new(world.request("managers.m1", 1, Some(world.ip(1)))));
    for (action, call) in [
        (create_volume, "CreateVolume"),
        (create_machine, "RunInstances"),
    ] {
        fault(call, "InternalError", 500, true);
        assert_matches!(
            world.call(action.clone()).await,
            Outcome::Unknown(_),
            "{call}"
        );
        // Another process, without the state of the first.
        assert_eq!(
            world
                .call_through(&provider_of(&world.cluster), action)
                .await,
            Outcome::Done,
            "{call}"
        );
    }
    let seen = world.list().await;
    assert_eq!(
        (
            seen.machines.len(),
            seen.volumes.len(),
            seen.resources.len()
        ),
        (1, 1, 5),
        "{seen:#?}"
    );
    assert!(
        seen.resources.iter().all(|resource| resource.ready),
        "{seen:#?}"
    );
    drop(turn);
}

#[tokio::test]
async fn creating_calls_have_tags_and_token() {
    let turn = TURN.lock().await;
    lab("calls-clear", None);
    let world = cluster().await;
    volume(&world, "managers.m1").await;
    let mut request = world.request("managers.m1", 1, Some(world.ip(1)));
    request.boot.has_volume = true;
    assert_eq!(
        world.call(Action::CreateMachine(Arc::new(request))).await,
        Outcome::Done
    );
    for call in changes() {
        let action = call["action"].as_str().unwrap_or_default();
        let params = call["params"].as_object().expect("parameters");
        let says = |value: &str| params.values().any(|one| one.as_str() == Some(value));
        if action.starts_with("Create") && !["CreateRoute", "CreateTags"].contains(&action)
            || action == "RunInstances"
        {
            assert!(
                says("kit:cluster") && says(&world.cluster),
                "{action} has no tags: {params:?}"
            );
            assert!(says("kit:address"), "{action}: {params:?}");
        }
        if ["RunInstances", "CreateVolume", "CreateRouteTable"].contains(&action) {
            assert!(params.contains_key("ClientToken"), "{action} has no token");
        }
        if action == "RunInstances" {
            let says = |key: &str, value: &str| {
                params.get(key).and_then(|parameter| parameter.as_str()) == Some(value)
            };
            assert!(says("MetadataOptions.HttpTokens", "required"), "{params:?}");
            assert!(
                says("MetadataOptions.HttpPutResponseHopLimit", "1"),
                "{params:?}"
            );
            let ip = world.ip(1).to_string();
            assert!(
                says("NetworkInterface.1.PrivateIpAddress", &ip),
                "{params:?}"
            );
        }
        if action == "CreateVolume" {
            assert_eq!(
                params
                    .get("Encrypted")
                    .and_then(|parameter| parameter.as_str()),
                Some("true"),
                "{params:?}"
            );
        }
    }
    drop(turn);
}

#[tokio::test]
async fn listing_takes_four_calls() {
    let (world, _turn) = turn().await;
    for number in 1..=3 {
        running(&world, &format!("a.m{number}"), number).await;
    }
    lab("calls-clear", None);
    world.list().await;
    let calls: Vec<serde_json::Value> =
        serde_json::from_str(&lab("calls", None)).expect("the log of calls");
    assert_eq!(calls.len(), 4, "{calls:#?}");
    assert!(changes().is_empty());
}

/// The last call for a resource tags it as ready, so a repetition changes nothing.
#[tokio::test]
async fn ready_resources_are_not_changed() {
    let (world, _turn) = turn().await;
    for (address, made) in world.network() {
        assert_eq!(
            world.call(create(&world.uid, &address, made)).await,
            Outcome::Done,
            "{address}"
        );
    }
    assert!(changes().is_empty(), "{:#?}", changes());
}

/// A failed request must not look like an empty result.
#[tokio::test]
async fn listing_is_complete_or_an_error() {
    let (world, _turn) = turn().await;
    for action in [
        "DescribeInstances",
        "DescribeVolumes",
        "DescribeTags",
        "DescribeNetworkInterfaces",
    ] {
        // The SDK does not retry this error.
        fault(action, "UnauthorizedOperation", 403, false);
        let error = world
            .provider
            .list(&world.uid, &[world.ip(1)])
            .await
            .expect_err(action);
        assert_eq!(error.code, "UnauthorizedOperation", "{action}");
    }
}

/// A manual change of the ownership tags makes the listing incomplete.
#[tokio::test]
async fn machine_with_damaged_tags_is_unclear() {
    let (world, _turn) = turn().await;
    let machine = running(&world, "a.m1", 1).await;
    by_hand(&format!(
        "ec2.delete_tags(Resources=['{machine}'], Tags=[dict(Key='kit:address')])"
    ));
    let seen = world.list().await;
    assert!(
        !seen.complete && seen.unclear == [machine.to_string()],
        "{seen:#?}"
    );
}

#[tokio::test]
async fn network_is_removed_in_reverse_order() {
    let (world, _turn) = turn().await;
    let mut addresses: Vec<_> = world
        .network()
        .into_iter()
        .map(|(address, _)| address)
        .collect();
    addresses.reverse();
    for address in &addresses {
        world
            .provider
            .remove_resource(&world.uid, address)
            .await
            .expect("removed");
        world
            .provider
            .remove_resource(&world.uid, address)
            .await
            .expect("already removed");
    }
    assert!(world.list().await.resources.is_empty());
}

/// The same private IP in another network does not matter.
#[tokio::test]
async fn only_cluster_network_has_unmanaged_machines() {
    let _turn = TURN.lock().await;
    let world = world::empty_world();
    let [_, lan, _] = world::network_by_hand(&world);
    let launch = |subnet: &str, number: u8| {
        let (ip, image) = (
            world.ip(number),
            std::env::var("KIT_LAB_AMI").expect("an image"),
        );
        let launched = format!(
            "print(ec2.run_instances(ImageId='{image}', InstanceType='t3.small', MinCount=1, MaxCount=1, SubnetId='{subnet}', \
             PrivateIpAddress='{ip}')['Instances'][0]['InstanceId'])"
        );
        by_hand(&launched).remove(0)
    };
    launch(&lan, 1);
    for (address, made) in world.network() {
        assert_eq!(
            world.call(create(&world.uid, &address, made)).await,
            Outcome::Done,
            "{address}"
        );
    }
    let seen = world.list().await;
    assert!(seen.unmanaged.is_empty(), "{seen:#?}");
    let own = seen
        .resources
        .iter()
        .find(|there| there.address.as_str() == "net.lan")
        .expect("a subnet");
    let other = launch(own.id.as_str(), 2);
    let seen = world.list().await;
    let unmanaged: Vec<_> = seen
        .unmanaged
        .iter()
        .map(|other| (other.ip, other.what.as_str()))
        .collect();
    assert_eq!(
        unmanaged,
        [(world.ip(2), format!("instance {other}").as_str())]
    );
}
