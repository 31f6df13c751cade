//! Adoption of existing resources, and their release when the cluster is destroyed.

mod world;

use kit_aws::Adoptions;
use kit_model::{Address, ClusterUid, Outcome, Provider as _};
use tokio::sync::Mutex;
use world::{
    World, by_hand, create, empty_world, lab, network_by_hand, provider_of, spec, volume_by_hand,
};

/// Runs one test at a time, because all tests share the log of API calls.
static TURN: Mutex<()> = Mutex::const_new(());

fn wanted(adoptions: &[(&str, &String)]) -> Adoptions {
    adoptions
        .iter()
        .map(|(address, id)| (Address::from(*address), (*id).clone()))
        .collect()
}

fn made(action: &str) -> usize {
    let calls: Vec<serde_json::Value> =
        serde_json::from_str(&lab("calls", None)).expect("the log of calls");
    calls.iter().filter(|call| call["action"] == action).count()
}

#[tokio::test]
async fn adopted_network_is_used_and_released() {
    let _turn = TURN.lock().await;
    let Some(world) = empty_world() else { return };
    let spec = spec(&world);
    let [vpc, lan, way] = network_by_hand(&world);
    lab("calls-clear", None);
    let refused = |adoptions: Adoptions| {
        let (world, spec) = (&world, &spec);
        async move {
            world
                .provider
                .check_adoptions(None, spec, &adoptions)
                .await
                .expect_err("mismatch")
                .message
        }
    };
    let why = refused(wanted(&[("net.vpc", &vpc)])).await;
    assert!(why.contains(&format!("net.gateway={way}")), "{why}");
    let why = refused(wanted(&[("net.lan", &lan)])).await;
    assert!(why.contains(&format!("net.vpc={vpc}")), "{why}");
    let why = refused(wanted(&[("net.other", &lan)])).await;
    assert!(
        why.contains("no resource, member or slot net.other"),
        "{why}"
    );

    let all = wanted(&[("net.vpc", &vpc), ("net.lan", &lan), ("net.gateway", &way)]);
    let found = world
        .provider
        .check_adoptions(None, &spec, &all)
        .await
        .expect("they fit");
    assert!(
        found
            .iter()
            .any(|(address, what)| address.as_str() == "net.vpc" && what.starts_with("VPC 10."))
    );
    assert_eq!(made("CreateTags"), 0, "a check changes nothing");
    for _ in 0..2 {
        world
            .provider
            .adopt(&world.uid, &spec, &all)
            .await
            .expect("adopted");
    }
    assert_eq!(made("CreateTags"), 3, "existing tags are not written again");
    let other = provider_of("other")
        .check_adoptions(None, &spec, &all)
        .await
        .expect_err("it belongs to another cluster");
    assert_eq!(other.code, "AdoptedAlready");

    // The other resources are created in the adopted network, and nothing is created twice.
    for (address, described) in world.network() {
        assert_eq!(
            world.call(create(&world.uid, &address, described)).await,
            Outcome::Done,
            "{address}"
        );
    }
    let seen = world.list().await;
    assert!(
        seen.resources.len() == 5 && seen.resources.iter().all(|resource| resource.ready),
        "{seen:#?}"
    );
    assert_eq!(
        (
            made("CreateVpc"),
            made("CreateSubnet"),
            made("CreateInternetGateway")
        ),
        (0, 0, 0)
    );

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
            .expect("removed or released");
    }
    assert!(world.list().await.resources.is_empty());
    let left = by_hand(&format!(
        "print(ec2.describe_vpcs(VpcIds=['{vpc}'])['Vpcs'][0].get('Tags', []), \
         len(ec2.describe_subnets(SubnetIds=['{lan}'])['Subnets']))"
    ));
    assert_eq!(
        left,
        ["[]", "1"],
        "adopted resources still exist, without Kit's tags"
    );
}

#[tokio::test]
async fn adopted_volume_belongs_to_member() {
    let _turn = TURN.lock().await;
    let Some(world) = world::world().await else {
        return;
    };
    let spec = spec(&world);
    let lan = world
        .list()
        .await
        .resources
        .into_iter()
        .find(|there| there.address.as_str() == "net.lan");
    let lan = lan.expect("a subnet").id;
    let volume = |gib: u32| wanted(&[("a.m1", &volume_by_hand(lan.as_str(), gib))]);
    let uid: &ClusterUid = &world.uid;
    let wrong = world
        .provider
        .check_adoptions(Some(uid), &spec, &volume(2))
        .await
        .expect_err("it is too large");
    assert!(
        wrong.message.contains("found 2GiB") && wrong.message.contains("expected 1GiB"),
        "{wrong:?}"
    );
    let right = volume(1);
    lab("calls-clear", None);
    for _ in 0..2 {
        world
            .provider
            .adopt(uid, &spec, &right)
            .await
            .expect("adopted");
    }
    assert_eq!(made("CreateTags"), 1, "existing tags are not written again");
    let seen = world.list().await;
    let has = seen
        .volume_of(&"a.m1".into())
        .map(|volume| volume.id.to_string());
    assert_eq!(has.as_ref(), right.get(&"a.m1".into()), "{seen:#?}");
    let second = world
        .provider
        .check_adoptions(Some(uid), &spec, &volume(1))
        .await
        .expect_err("it already has a volume");
    assert_eq!(second.code, "AlreadyExists");
}

/// Creates a machine with a data volume in the cluster's subnet, outside of Kit. Returns the IDs of
/// both.
fn machine_by_hand(world: &World, type_of_it: &str, ip: u8, ends_disk: bool) -> [String; 2] {
    let made = by_hand(&format!(
        "of = lambda kind: ec2.describe_tags(Filters=[{{'Name': 'key', 'Values': ['kit:cluster']}}, \
            {{'Name': 'value', 'Values': ['{cluster}']}}, {{'Name': 'resource-type', 'Values': [kind]}}])['Tags'][0]['ResourceId']
i = ec2.run_instances(ImageId='{image}', InstanceType='{type_of_it}', MinCount=1, MaxCount=1, SubnetId=of('subnet'), \
    SecurityGroupIds=[of('security-group')], PrivateIpAddress='{ip}', BlockDeviceMappings=[{{'DeviceName': '/dev/sdf', \
    'Ebs': {{'VolumeSize': 1, 'DeleteOnTermination': {ends}}}}}])['Instances'][0]['InstanceId']
ec2.get_waiter('instance_running').wait(InstanceIds=[i])
disks = ec2.describe_instances(InstanceIds=[i])['Reservations'][0]['Instances'][0]['BlockDeviceMappings']
print(i, [d['Ebs']['VolumeId'] for d in disks if d['DeviceName'] == '/dev/sdf'][0])",
        cluster = world.cluster,
        image = world::image(),
        ip = world.ip(ip),
        ends = if ends_disk { "True" } else { "False" },
    ));
    made.try_into().expect("two IDs")
}

fn end_by_hand(machine: &str) {
    by_hand(&format!(
        "ec2.terminate_instances(InstanceIds=['{machine}'])
ec2.get_waiter('instance_terminated').wait(InstanceIds=['{machine}'])"
    ));
}

#[tokio::test]
async fn adopted_machine_belongs_to_member() {
    let _turn = TURN.lock().await;
    let Some(world) = world::world().await else {
        return;
    };
    let spec = spec(&world);
    let refused = |address: &'static str, machine: String| {
        let (world, spec) = (&world, &spec);
        async move {
            let adoptions = wanted(&[(address, &machine)]);
            world
                .provider
                .check_adoptions(Some(&world.uid), spec, &adoptions)
                .await
                .expect_err("mismatch")
                .message
        }
    };
    let [large, _] = machine_by_hand(&world, "t3.large", 2, false);
    let why = refused("b.m1", large.clone()).await;
    assert!(
        why.contains("found type t3.large") && why.contains("expected type t3.small"),
        "{why}"
    );
    end_by_hand(&large);
    let [careless, disk] = machine_by_hand(&world, "t3.small", 2, true);
    let why = refused("b.m1", careless.clone()).await;
    assert!(
        why.contains(&format!("{disk} would be deleted with {careless}")),
        "{why}"
    );
    end_by_hand(&careless);

    let [machine, disk] = machine_by_hand(&world, "t3.small", 2, false);
    // Swarm nodes cannot be adopted, but their volumes can.
    let why = refused("a.m1", machine.clone()).await;
    assert!(why.contains(&format!("a.m1={disk}")), "{why}");
    let before = world.list().await;
    assert_eq!(before.unmanaged.len(), 1, "{before:#?}");

    let adoptions = wanted(&[("b.m1", &machine)]);
    let found = world
        .provider
        .check_adoptions(Some(&world.uid), &spec, &adoptions)
        .await
        .expect("it fits");
    assert!(
        found[0].1.starts_with(&format!(
            "t3.small at {}, with a volume of 1GiB",
            world.ip(2)
        )),
        "{found:?}"
    );
    lab("calls-clear", None);
    for _ in 0..2 {
        world
            .provider
            .adopt(&world.uid, &spec, &adoptions)
            .await
            .expect("adopted");
    }
    assert_eq!(
        made("CreateTags"),
        2,
        "one call each for the machine and its volume; existing tags are not written again"
    );
    let seen = world.list().await;
    let b = Address::from("b.m1");
    let [its] = &seen.machines_of(&b).collect::<Vec<_>>()[..] else {
        panic!("{seen:#?}")
    };
    assert!(
        its.id.as_str() == machine && Some(&its.ownership.content) == spec.content_of(&b),
        "{its:#?}"
    );
    let holder = seen
        .volume_of(&b)
        .and_then(|volume| volume.holder())
        .map(|held| held.machine.to_string());
    assert_eq!(
        (holder, seen.unmanaged.len(), seen.complete),
        (Some(machine.clone()), 0, true),
        "{seen:#?}"
    );
    end_by_hand(&machine);
}
