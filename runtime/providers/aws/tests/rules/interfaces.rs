//! Network interfaces with an Elastic IP, which outlive their machines.

use std::assert_matches;
use std::sync::Arc;

use kit_model::{Action, Address, ErrorClass, MachineId, MachineState, Outcome};

use crate::world::{World, by_hand, create, elastic_ip_by_hand, reference, until};
use crate::{changes, class, fault, in_state, turn};

/// Creation of the interface `entry`.
fn entry(world: &World, elastic_ip: &str) -> Action {
    create(&world.uid, &"entry".into(), world.interface(1, elastic_ip))
}

/// Creation of a machine with this interface.
fn at_entry(world: &World, generation: u64) -> Action {
    let mut request = world.request("a.m1", generation, Some(world.ip(1)));
    let mut machine = (*request.machine).clone();
    machine
        .properties
        .insert("interface".to_owned(), reference("entry"));
    request.machine = Arc::new(machine);
    Action::CreateMachine(Arc::new(request))
}

fn public_ip_of(machine: &MachineId) -> String {
    let script = format!(
        "print(ec2.describe_instances(InstanceIds=['{machine}'])['Reservations'][0]['Instances'][0]['PublicIpAddress'])"
    );
    by_hand(&script).remove(0)
}

/// The public IP address of a member stays the same without any additional API call.
#[tokio::test]
async fn replaced_machine_keeps_elastic_ip() {
    let (world, _turn) = turn().await;
    let [elastic_ip, address] = elastic_ip_by_hand();
    assert_eq!(world.call(entry(&world, &elastic_ip)).await, Outcome::Done);
    assert!(
        world.list().await.unmanaged.is_empty(),
        "the interface belongs to the cluster"
    );
    let before = changes().len();
    assert_eq!(world.call(at_entry(&world, 1)).await, Outcome::Done);
    let first = until(&world, "running", |seen| {
        in_state(seen, "a.m1", MachineState::Running)
    })
    .await;
    assert_eq!(
        (first.ip, public_ip_of(&first.id)),
        (Some(world.ip(1)), address.clone())
    );
    let outcome = world.call(at_entry(&world, 2)).await;
    assert_eq!(
        class(&outcome),
        (ErrorClass::Conflict, "InvalidNetworkInterface.InUse"),
        "one machine at a time"
    );

    assert_eq!(
        world
            .call(Action::TerminateMachine {
                machine: first.id.clone()
            })
            .await,
        Outcome::Done
    );
    until(&world, "terminated", |seen| {
        in_state(seen, "a.m1", MachineState::Terminated)
    })
    .await;
    assert_eq!(world.call(at_entry(&world, 2)).await, Outcome::Done);
    let second = until(&world, "running", |seen| {
        in_state(seen, "a.m1", MachineState::Running)
    })
    .await;
    assert_ne!(second.id, first.id);
    assert_eq!(
        (second.ip, public_ip_of(&second.id)),
        (Some(world.ip(1)), address)
    );
    let sent: Vec<_> = changes()
        .into_iter()
        .skip(before)
        .map(|call| call["action"].clone())
        .collect();
    assert_eq!(
        sent,
        [
            "RunInstances",
            "RunInstances",
            "TerminateInstances",
            "RunInstances"
        ]
    );
}

#[tokio::test]
async fn interface_creation_is_idempotent() {
    let (world, _turn) = turn().await;
    let [elastic_ip, _] = elastic_ip_by_hand();
    for call in ["CreateNetworkInterface", "AssociateAddress"] {
        fault(call, "InternalError", 500, true);
        let outcome = world.call(entry(&world, &elastic_ip)).await;
        assert_matches!(outcome, Outcome::Unknown(_), "{call}: {outcome:?}");
    }
    assert_eq!(world.call(entry(&world, &elastic_ip)).await, Outcome::Done);
    let seen = world.list().await;
    let there: Vec<_> = seen
        .resources
        .iter()
        .filter(|there| there.address.as_str() == "entry")
        .collect();
    assert!(there.len() == 1 && there[0].ready, "{seen:#?}");
    assert_eq!(holder_of(&elastic_ip), there[0].id.as_str());
}

/// Returns the interface that uses an Elastic IP.
fn holder_of(elastic_ip: &str) -> String {
    let address = format!("ec2.describe_addresses(AllocationIds=['{elastic_ip}'])['Addresses'][0]");
    by_hand(&format!(
        "print({address}.get('NetworkInterfaceId') or 'nothing')"
    ))
    .remove(0)
}

#[tokio::test]
async fn elastic_ip_in_use_is_a_conflict() {
    let (world, _turn) = turn().await;
    let [elastic_ip, _] = elastic_ip_by_hand();
    let other = create(&world.uid, &"other".into(), world.interface(2, &elastic_ip));
    assert_eq!(world.call(other).await, Outcome::Done);
    let holder = holder_of(&elastic_ip);
    let outcome = world.call(entry(&world, &elastic_ip)).await;
    assert_eq!(class(&outcome), (ErrorClass::Conflict, "ElasticIpInUse"));
    assert!(
        format!("{outcome:?}").contains(&format!("{elastic_ip} is in use by {holder}")),
        "{outcome:?}"
    );
    assert_eq!(holder_of(&elastic_ip), holder);
}

#[tokio::test]
async fn error_suggests_interface_with_same_ip() {
    let (world, _turn) = turn().await;
    let [elastic_ip, _] = elastic_ip_by_hand();
    assert_eq!(world.call(entry(&world, &elastic_ip)).await, Outcome::Done);
    let request = world.request("a.m1", 1, Some(world.ip(1)));
    let outcome = world.call(Action::CreateMachine(Arc::new(request))).await;
    assert_eq!(
        class(&outcome),
        (ErrorClass::Conflict, "InvalidIPAddress.InUse")
    );
    assert!(
        format!("{outcome:?}").contains("`interface = entry`"),
        "{outcome:?}"
    );
}

#[tokio::test]
async fn elastic_ip_is_kept_without_interface() {
    let (world, _turn) = turn().await;
    let [elastic_ip, _] = elastic_ip_by_hand();
    assert_eq!(world.call(entry(&world, &elastic_ip)).await, Outcome::Done);
    let address = Address::from("entry");
    world
        .provider
        .remove_resource(&world.uid, &address)
        .await
        .expect("removed");
    world
        .provider
        .remove_resource(&world.uid, &address)
        .await
        .expect("already removed");
    assert!(
        world
            .list()
            .await
            .resources
            .iter()
            .all(|there| there.address != address)
    );
    assert_eq!(holder_of(&elastic_ip), "nothing");
}
