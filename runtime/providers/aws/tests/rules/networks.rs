//! Tests of networks with several zones, of existing ones, and of changes.

use std::assert_matches;
use std::sync::Arc;

use kit_aws::AwsSource;
use kit_graph::{Instance, Value};
use kit_model::{Action, Address, ErrorClass, MetadataQuery, MetadataSource as _, Outcome};

use crate::world::{World, by_hand, change, create, instance, reference, spec};
use crate::{changes, class, fault, running, turn};

/// Creates the subnet 10.N.`number`.0/24 in a zone.
async fn subnet_in(world: &World, zone: &str, number: u8) {
    let [cidr, _] = world.cidrs();
    let cidr = cidr.replace(".0.0/16", &format!(".{number}.0/24"));
    let fields = [
        ("vpc", reference("net.vpc")),
        ("cidr", cidr.as_str().into()),
        ("zone", zone.into()),
    ];
    let address = Address::new(format!("net.lans[\"{zone}\"]"));
    assert_eq!(
        world
            .call(create(
                &world.uid,
                &address,
                instance("aws.Subnet", &fields)
            ))
            .await,
        Outcome::Done
    );
}

/// Returns the zones of a group's machines, in order of their slots.
fn zones_of(world: &World, group: &str) -> Vec<String> {
    by_hand(&format!(
        "found = ec2.describe_instances(Filters=[{{'Name': 'tag:kit:uid', 'Values': ['{}']}}])['Reservations']
tag = lambda i: [t['Value'] for t in i['Tags'] if t['Key'] == 'kit:address'][0]
found = sorted((tag(i), i['Placement']['AvailabilityZone']) for r in found for i in r['Instances'])
print(*[zone for address, zone in found if address.startswith('{group}.')])",
        world.uid
    ))
}

#[tokio::test]
async fn machines_are_distributed_over_zones() {
    let (world, _turn) = turn().await;
    let first = by_hand(&format!(
        "print(ec2.describe_subnets(Filters=[{{'Name': 'tag:kit:cluster', 'Values': ['{}']}}])['Subnets'][0]['AvailabilityZone'])",
        world.cluster
    ));
    let others: Vec<&str> = ["us-east-1a", "us-east-1b", "us-east-1c"]
        .into_iter()
        .filter(|zone| *zone != first[0])
        .take(2)
        .collect();
    subnet_in(&world, others[0], 2).await;
    subnet_in(&world, others[1], 3).await;
    for slot in 1..=6 {
        let request = world.request(&format!("w.{slot}"), 1, None);
        assert_eq!(
            world.call(Action::CreateMachine(Arc::new(request))).await,
            Outcome::Done
        );
    }
    let mut zones = zones_of(&world, "w");
    assert_eq!(zones[..3], zones[3..]);
    zones.sort();
    zones.dedup();
    assert_eq!(zones.len(), 3);
    // One zone has no capacity.
    fault("RunInstances", "InsufficientInstanceCapacity", 400, false);
    let request = world.request("x.1", 1, None);
    assert_eq!(
        world.call(Action::CreateMachine(Arc::new(request))).await,
        Outcome::Done
    );
    assert_eq!(zones_of(&world, "x"), [zones[1].clone()], "the next zone");
    // A member is in the zone of its IP address.
    let ip = world
        .ip(1)
        .to_string()
        .replace(".1.", ".3.")
        .parse()
        .expect("an address");
    let request = world.request("m.1", 1, Some(ip));
    assert_eq!(
        world.call(Action::CreateMachine(Arc::new(request))).await,
        Outcome::Done
    );
    assert_eq!(zones_of(&world, "m"), [others[1]]);
}

#[tokio::test]
async fn existing_network_is_used_and_not_changed() {
    let (world, _turn) = turn().await;
    let [cidr, _] = world.cidrs();
    let made = by_hand(&format!(
        "vpc = ec2.create_vpc(CidrBlock='{cidr}')['Vpc']['VpcId']
lan = ec2.create_subnet(VpcId=vpc, CidrBlock='{}', AvailabilityZone='us-east-1a')['Subnet']['SubnetId']
print(vpc, lan, ec2.create_security_group(GroupName='company', Description='company', VpcId=vpc)['GroupId'])",
        cidr.replace(".0.0/16", ".8.0/24")
    ));
    let [vpc, lan, group] = made.try_into().expect("three IDs");
    let map = |fields: Vec<(String, Value)>| Value::Map(fields.into_iter().collect());
    let network = map(vec![
        ("id".to_owned(), vpc.as_str().into()),
        ("public_ips".to_owned(), Value::Bool(false)),
        (
            "security_groups".to_owned(),
            Value::List(vec![group.as_str().into()]),
        ),
        (
            "subnets".to_owned(),
            map(vec![(
                lan.clone(),
                cidr.replace(".0.0/16", ".8.0/24").as_str().into(),
            )]),
        ),
    ]);
    let mut machine = (*world.machine()).clone();
    machine.properties.insert("network".to_owned(), network);
    machine
        .properties
        .insert("metadata_hops".to_owned(), Value::Int(2));
    machine.properties.insert("disk".to_owned(), "30GiB".into());
    let request = kit_model::MachineRequest {
        machine: Arc::new(machine),
        ..world.request("w.1", 1, None)
    };
    assert_eq!(
        world.call(Action::CreateMachine(Arc::new(request))).await,
        Outcome::Done
    );
    let launch = changes()
        .into_iter()
        .find(|call| call["action"] == "RunInstances")
        .expect("launched");
    let parameter = |name: &str| launch["params"][name].as_str().map(str::to_owned);
    assert_eq!(parameter("NetworkInterface.1.SubnetId"), Some(lan));
    assert_eq!(
        parameter("NetworkInterface.1.SecurityGroupId.1"),
        Some(group)
    );
    assert_eq!(
        parameter("NetworkInterface.1.AssociatePublicIpAddress").as_deref(),
        Some("false")
    );
    assert_eq!(
        parameter("MetadataOptions.HttpPutResponseHopLimit").as_deref(),
        Some("2")
    );
    assert_eq!(
        parameter("BlockDeviceMapping.1.Ebs.VolumeSize").as_deref(),
        Some("30")
    );
    assert_eq!(
        parameter("BlockDeviceMapping.1.DeviceName").as_deref(),
        Some("/dev/sda1"),
        "the image's root device"
    );
    let tags = by_hand(&format!(
        "print(*ec2.describe_vpcs(VpcIds=['{vpc}'])['Vpcs'][0].get('Tags', []))"
    ));
    assert_eq!(tags, [""; 0]);
}

#[tokio::test]
async fn firewall_changes_while_in_use() {
    let (world, _turn) = turn().await;
    running(&world, "a.m1", 1).await;
    let (address, before) = world
        .network()
        .into_iter()
        .find(|(_, made)| made.kind == "aws.SecurityGroup")
        .expect("one");
    let rule = |port: i64| {
        let fields = [
            ("port".to_owned(), Value::Int(port)),
            ("from".to_owned(), "203.0.113.0/24".into()),
        ];
        Value::Map(fields.into_iter().collect())
    };
    let esp = Value::Map(
        [("protocol".to_owned(), "esp".into())]
            .into_iter()
            .collect(),
    );
    let mut after: Instance = (*before).clone();
    after
        .properties
        .insert("allow".to_owned(), Value::List(vec![rule(443)]));
    after
        .properties
        .insert("inside".to_owned(), Value::List(vec![esp]));
    let change = |instance: Instance, changes: bool| Action::CreateResource {
        address: address.clone(),
        instance: Arc::new(instance),
        content: "other".into(),
        changes,
        token: "change".into(),
    };
    assert_eq!(
        class(&world.call(change(after.clone(), false)).await).0,
        ErrorClass::Conflict,
        "it is no creation"
    );
    fault("RevokeSecurityGroupIngress", "InternalError", 500, true);
    assert_matches!(
        world.call(change(after.clone(), true)).await,
        Outcome::Unknown(_)
    );
    assert_eq!(
        world.call(change(after, true)).await,
        Outcome::Done,
        "repeated after a lost answer"
    );
    let open = by_hand(&format!(
        "groups = ec2.describe_security_groups(Filters=[{{'Name': 'tag:kit:cluster', 'Values': ['{}']}}])['SecurityGroups']
print(*sorted(p['IpProtocol'] + ':' + str(p.get('ToPort')) for g in groups for p in g['IpPermissions']))",
        world.cluster
    ));
    assert_eq!(open, ["50:0", "tcp:443"]);
    let live = world
        .list()
        .await
        .resources
        .into_iter()
        .find(|live| live.address == address)
        .expect("a firewall");
    assert_eq!(live.content.as_str(), "other");
}

#[tokio::test]
async fn machine_of_another_architecture_than_a_manager_needs_a_program() {
    let (world, _turn) = turn().await;
    let amd64 = world.machine();
    let mut arm64 = (*amd64).clone();
    arm64.properties.extend([
        ("image".to_owned(), "ami-00000000000000a64".into()),
        ("type".to_owned(), "t4g.small".into()),
    ]);
    let mut with_program = arm64.clone();
    let program = [
        ("url".to_owned(), "https://example.com/kitc".into()),
        ("sha256".to_owned(), "0".repeat(64).as_str().into()),
    ];
    let program = Value::Map(program.into_iter().collect());
    with_program.properties.insert("kitc".to_owned(), program);
    let (arm64, with_program) = (Arc::new(arm64), Arc::new(with_program));
    // Returns the refusal for a manager `a.m1` and a member `b.m1` with these machines.
    let refusal = async |machines: [&Arc<Instance>; 2]| {
        let mut spec = spec(&world);
        spec.leader = Some("a".to_owned());
        for (member, machine) in spec.members.values_mut().zip(machines) {
            member.machine = Arc::clone(machine);
        }
        let new = [world.request("w.1", 1, None)];
        let checked = world.provider.check_machines(&spec, &new).await;
        checked
            .err()
            .map(|(address, why)| format!("{address}: {why}"))
    };
    let needs_program = "b.m1: its image is for arm64, and the kitc that a.m1 gives to new machines is for amd64. Add \
                         `kitc = { url, sha256 }` with a kitc for arm64 to the machine";

    assert_eq!(refusal([&arm64, &arm64]).await, None);
    assert_eq!(refusal([&amd64, &with_program]).await, None);
    assert_eq!(refusal([&amd64, &arm64]).await.unwrap(), needs_program);

    // An amd64 manager leads until the update replaces it.
    running(&world, "a.m1", 1).await;
    assert_eq!(refusal([&arm64, &arm64]).await.unwrap(), needs_program);
}

#[tokio::test]
async fn machines_are_compared_with_offers() {
    let (world, _turn) = turn().await;
    let with = |fields: &[(&str, Value)]| {
        let mut machine = (*world.machine()).clone();
        machine.properties.extend(
            fields
                .iter()
                .map(|(name, value)| ((*name).to_owned(), value.clone())),
        );
        kit_model::MachineRequest {
            machine: Arc::new(machine),
            ..world.request("w.1", 1, None)
        }
    };
    let check = async |fields: &[(&str, Value)]| {
        let checked = world
            .provider
            .check_machines(
                &spec(&world),
                &[world.request("m.1", 1, None), with(fields)],
            )
            .await;
        checked.map_err(|(address, why)| format!("{address}: {why}"))
    };
    assert_eq!(check(&[]).await, Ok(()));
    let typo = check(&[("type", "t3.smal".into())]).await;
    assert_eq!(
        typo,
        Err("w.1: the region has no instance type t3.smal".to_owned())
    );
    let arm = check(&[("or_types", Value::List(vec!["t4g.small".into()]))]).await;
    let image = crate::world::image();
    assert_eq!(
        arm,
        Err(format!(
            "w.1: image {image} is for x86_64, and t4g.small is arm64"
        ))
    );
    let gone = check(&[("image", "ami-00000000000000bad".into())])
        .await
        .expect_err("it does not exist");
    assert!(gone.contains("ami-00000000000000bad"), "{gone}");
    let small = check(&[("disk", "1GiB".into())])
        .await
        .expect_err("the image is larger");
    assert!(small.contains("its disk has 1 GiB"), "{small}");
    let key = check(&[("key", "lost".into())])
        .await
        .expect_err("it does not exist");
    assert!(
        key.starts_with("w.1: EC2 key pair `lost` does not exist in us-east-1"),
        "{key}"
    );
}

/// The zone of us-east-1 without t3 instances. The lab chooses it for a subnet without a zone, as
/// EC2 may.
const SMALL_ZONE: &str = "us-east-1e";

#[tokio::test]
async fn subnet_without_zone_gets_one_with_the_instance_types() {
    let _turn = crate::TURN.lock().await;
    let world = crate::world::empty_world();
    world.provider.prepare(spec(&world), Arc::default()).await;
    for (address, mut resource) in world.network() {
        Arc::make_mut(&mut resource).properties.remove("zone");
        assert_eq!(
            world.call(create(&world.uid, &address, resource)).await,
            Outcome::Done,
            "{address}"
        );
    }
    running(&world, "a.m1", 1).await;
}

#[tokio::test]
async fn member_in_a_zone_without_its_type_is_refused() {
    let (world, _turn) = turn().await;
    let mut spec = spec(&world);
    let subnet = spec
        .resources
        .iter_mut()
        .find(|resource| resource.instance.kind == "aws.Subnet")
        .expect("a subnet");
    Arc::make_mut(&mut subnet.instance)
        .properties
        .insert("zone".to_owned(), SMALL_ZONE.into());
    let (address, why) = world
        .provider
        .check_machines(&spec, &[world.request("a.m1", 1, None)])
        .await
        .unwrap_err();
    assert_eq!(address.as_str(), "a.m1");
    assert!(
        why.starts_with("zone us-east-1e does not offer t3.small; these zones do: us-east-1a, "),
        "{why}"
    );
}

#[tokio::test]
async fn worker_skips_a_zone_without_its_type() {
    let (world, _turn) = turn().await;
    subnet_in(&world, SMALL_ZONE, 2).await;
    let second = || Action::CreateMachine(Arc::new(world.request("w.2", 1, None)));
    fault("RunInstances", "InsufficientInstanceCapacity", 400, false);
    let first = world
        .call(Action::CreateMachine(Arc::new(
            world.request("w.1", 1, None),
        )))
        .await;
    assert_eq!(
        class(&first).0,
        ErrorClass::Capacity,
        "the other zone may get capacity again"
    );
    assert_eq!(world.call(second()).await, Outcome::Done);
    assert_eq!(zones_of(&world, "w"), ["us-east-1a"]);
}

/// The cluster keeps its ID if its Swarm was never initialized, and EC2 remembers client tokens.
#[tokio::test]
async fn network_is_created_again_after_its_removal() {
    let (world, _turn) = turn().await;
    for (address, _) in world.network().iter().rev() {
        world
            .provider
            .remove_resource(&world.uid, address)
            .await
            .expect("removed");
    }
    world.list().await;
    for (address, resource) in world.network() {
        assert_eq!(
            world.call(create(&world.uid, &address, resource)).await,
            Outcome::Done,
            "{address}"
        );
    }
}

/// As for staging and production in one account.
#[tokio::test]
async fn existing_vpc_is_told_apart_from_one_with_the_same_addresses() {
    let _turn = crate::TURN.lock().await;
    let world = crate::world::empty_world();
    let [[vpc, subnet, _], [other_vpc, other_subnet, _]] =
        [(); 2].map(|()| crate::world::network_by_hand(&world));
    by_hand(&format!(
        "ec2.create_tags(Resources=['{subnet}', '{other_subnet}'], Tags=[dict(Key='Name', Value='{}')])
ec2.create_network_interface(SubnetId='{other_subnet}', PrivateIpAddress='{}')",
        world.cluster,
        world.ip(1)
    ));
    assert_eq!(world.list().await.unmanaged, []);

    let look_up = async |vpc: &str| {
        let arguments = [
            ("name", world.cluster.as_str()),
            ("tag", "Name"),
            ("vpc", vpc),
        ];
        let query = MetadataQuery {
            path: "subnets".to_owned(),
            arguments: arguments
                .map(|(name, value)| (name.to_owned(), value.into()))
                .into(),
            provider: Some(spec(&world).provider),
        };
        format!(
            "{:?}",
            tokio::task::spawn_blocking(move || AwsSource.look_up(&query))
                .await
                .expect("it ends")
        )
    };
    let all = look_up("*").await;
    assert!(
        all.contains("are in several VPCs") && all.contains(&other_vpc),
        "{all}"
    );
    let own = look_up(&vpc).await;
    assert!(
        own.contains(&subnet) && !own.contains(&other_subnet),
        "{own}"
    );
}

#[tokio::test]
async fn ipv6_is_used_where_the_subnet_has_it() {
    let (world, _turn) = turn().await;
    let ours = format!(
        "Filters=[dict(Name='tag:kit:cluster', Values=['{}'])]",
        world.cluster
    );
    by_hand(&format!(
        "lan = ec2.describe_subnets({ours})['Subnets'][0]
block = ec2.associate_vpc_cidr_block(VpcId=lan['VpcId'], AmazonProvidedIpv6CidrBlock=True)['Ipv6CidrBlockAssociation']
ec2.associate_subnet_cidr_block(SubnetId=lan['SubnetId'], Ipv6CidrBlock=block['Ipv6CidrBlock'].replace('/56', '/64'))"
    ));
    running(&world, "a.m1", 1).await;
    let launch = changes()
        .into_iter()
        .find(|call| call["action"] == "RunInstances")
        .expect("launched");
    assert_eq!(launch["params"]["NetworkInterface.1.Ipv6AddressCount"], "1");
    for from in ["2001:db8:1::/48", "2001:db8:2::/48"] {
        let allow =
            serde_json::from_str(&format!(r#"[{{"port": 22, "from": "{from}"}}]"#)).expect("rules");
        let firewall = instance("aws.SecurityGroup", &[("allow", allow)]);
        assert_eq!(
            world.call(change("net.firewall", firewall)).await,
            Outcome::Done
        );
    }
    let open = by_hand(&format!(
        "rules = ec2.describe_security_groups({ours})['SecurityGroups'][0]['IpPermissions']
print(*[one['CidrIpv6'] for rule in rules for one in rule['Ipv6Ranges']])"
    ));
    assert_eq!(open, ["2001:db8:2::/48"]);
}
