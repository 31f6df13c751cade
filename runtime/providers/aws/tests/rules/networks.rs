//! Tests of networks with several zones, of existing ones, and of changes.

use std::sync::Arc;

use kit_graph::{Instance, Value};
use kit_model::{Action, Address, ErrorClass, Outcome, Provider as _};

use crate::world::{World, by_hand, change, create, instance, reference};
use crate::{changes, class, fault, running, turn};

/// Creates the subnet 10.N.`number`.0/24 in a zone.
async fn subnet_in(world: &World, zone: &str, number: u8) {
    let [cidr, _] = world.cidrs();
    let cidr = cidr.replace(".0.0/16", &format!(".{number}.0/24"));
    let fields = [("vpc", reference("net.vpc")), ("cidr", cidr.as_str().into()), ("zone", zone.into())];
    let address = Address::new(format!("net.lans[\"{zone}\"]"));
    assert_eq!(world.call(create(&world.uid, &address, instance("aws.Subnet", &fields))).await, Outcome::Done);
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
    let Some((world, _turn)) = turn().await else { return };
    let first = by_hand(&format!(
        "print(ec2.describe_subnets(Filters=[{{'Name': 'tag:kit:cluster', 'Values': ['{}']}}])['Subnets'][0]['AvailabilityZone'])",
        world.cluster
    ));
    let others: Vec<&str> =
        ["us-east-1a", "us-east-1b", "us-east-1c"].into_iter().filter(|zone| *zone != first[0]).take(2).collect();
    subnet_in(&world, others[0], 2).await;
    subnet_in(&world, others[1], 3).await;
    for slot in 1..=6 {
        let request = world.request(&format!("w.{slot}"), 1, None);
        assert_eq!(world.call(Action::CreateMachine(Arc::new(request))).await, Outcome::Done);
    }
    let mut zones = zones_of(&world, "w");
    assert_eq!(zones[..3], zones[3..]);
    zones.sort();
    zones.dedup();
    assert_eq!(zones.len(), 3);
    // One zone has no capacity.
    fault("RunInstances", "InsufficientInstanceCapacity", 400, false);
    let request = world.request("x.1", 1, None);
    assert_eq!(world.call(Action::CreateMachine(Arc::new(request))).await, Outcome::Done);
    assert_eq!(zones_of(&world, "x"), [zones[1].clone()], "the next zone");
    // A member is in the zone of its IP address.
    let ip = world.ip(1).to_string().replace(".1.", ".3.").parse().expect("an address");
    let request = world.request("m.1", 1, Some(ip));
    assert_eq!(world.call(Action::CreateMachine(Arc::new(request))).await, Outcome::Done);
    assert_eq!(zones_of(&world, "m"), [others[1]]);
}

#[tokio::test]
async fn existing_network_is_used_and_not_changed() {
    let Some((world, _turn)) = turn().await else { return };
    let [cidr, _] = world.cidrs();
    let made = by_hand(&format!(
        "vpc = ec2.create_vpc(CidrBlock='{cidr}')['Vpc']['VpcId']
lan = ec2.create_subnet(VpcId=vpc, CidrBlock='{}')['Subnet']['SubnetId']
print(vpc, lan, ec2.create_security_group(GroupName='company', Description='company', VpcId=vpc)['GroupId'])",
        cidr.replace(".0.0/16", ".8.0/24")
    ));
    let [vpc, lan, group] = made.try_into().expect("three IDs");
    let map = |fields: Vec<(String, Value)>| Value::Map(fields.into_iter().collect());
    let network = map(vec![
        ("id".to_owned(), vpc.as_str().into()),
        ("public_ips".to_owned(), Value::Bool(false)),
        ("security_groups".to_owned(), Value::List(vec![group.as_str().into()])),
        ("subnets".to_owned(), map(vec![(lan.clone(), cidr.replace(".0.0/16", ".8.0/24").as_str().into())])),
    ]);
    let mut machine = (*world.machine()).clone();
    machine.properties.insert("network".to_owned(), network);
    machine.properties.insert("metadata_hops".to_owned(), Value::Int(2));
    machine.properties.insert("disk".to_owned(), "30GiB".into());
    let request = kit_model::MachineRequest { machine: Arc::new(machine), ..world.request("w.1", 1, None) };
    assert_eq!(world.call(Action::CreateMachine(Arc::new(request))).await, Outcome::Done);
    let launch = changes().into_iter().find(|call| call["action"] == "RunInstances").expect("launched");
    let parameter = |name: &str| launch["params"][name].as_str().map(str::to_owned);
    assert_eq!(parameter("NetworkInterface.1.SubnetId"), Some(lan));
    assert_eq!(parameter("NetworkInterface.1.SecurityGroupId.1"), Some(group));
    assert_eq!(parameter("NetworkInterface.1.AssociatePublicIpAddress").as_deref(), Some("false"));
    assert_eq!(parameter("MetadataOptions.HttpPutResponseHopLimit").as_deref(), Some("2"));
    assert_eq!(parameter("BlockDeviceMapping.1.Ebs.VolumeSize").as_deref(), Some("30"));
    assert_eq!(parameter("BlockDeviceMapping.1.DeviceName").as_deref(), Some("/dev/sda1"), "the image's root device");
    let tags = by_hand(&format!("print(*ec2.describe_vpcs(VpcIds=['{vpc}'])['Vpcs'][0].get('Tags', []))"));
    assert_eq!(tags, [""; 0]);
}

#[tokio::test]
async fn firewall_changes_while_in_use() {
    let Some((world, _turn)) = turn().await else { return };
    running(&world, "a.m1", 1).await;
    let (address, before) =
        world.network().into_iter().find(|(_, made)| made.kind == "aws.SecurityGroup").expect("one");
    let rule = |port: i64| {
        let fields = [("port".to_owned(), Value::Int(port)), ("from".to_owned(), "203.0.113.0/24".into())];
        Value::Map(fields.into_iter().collect())
    };
    let esp = Value::Map([("protocol".to_owned(), "esp".into())].into_iter().collect());
    let mut after: Instance = (*before).clone();
    after.properties.insert("allow".to_owned(), Value::List(vec![rule(443)]));
    after.properties.insert("inside".to_owned(), Value::List(vec![esp]));
    let change = |instance: Instance, changes: bool| Action::CreateResource {
        address: address.clone(),
        instance: Arc::new(instance),
        content: "other".into(),
        changes,
        token: "change".into(),
    };
    assert_eq!(class(&world.call(change(after.clone(), false)).await).0, ErrorClass::Conflict, "it is no creation");
    fault("RevokeSecurityGroupIngress", "InternalError", 500, true);
    assert!(matches!(world.call(change(after.clone(), true)).await, Outcome::Unknown(_)));
    assert_eq!(world.call(change(after, true)).await, Outcome::Done, "repeated after a lost answer");
    let open = by_hand(&format!(
        "groups = ec2.describe_security_groups(Filters=[{{'Name': 'tag:kit:cluster', 'Values': ['{}']}}])['SecurityGroups']
print(*sorted(p['IpProtocol'] + ':' + str(p.get('ToPort')) for g in groups for p in g['IpPermissions']))",
        world.cluster
    ));
    assert_eq!(open, ["50:0", "tcp:443"]);
    let live = world.list().await.resources.into_iter().find(|live| live.address == address).expect("a firewall");
    assert_eq!(live.content.as_str(), "other");
}

#[tokio::test]
async fn machines_are_compared_with_offers() {
    let Some((world, _turn)) = turn().await else { return };
    let with = |fields: &[(&str, Value)]| {
        let mut machine = (*world.machine()).clone();
        machine.properties.extend(fields.iter().map(|(name, value)| ((*name).to_owned(), value.clone())));
        kit_model::MachineRequest { machine: Arc::new(machine), ..world.request("w.1", 1, None) }
    };
    let check = async |fields: &[(&str, Value)]| {
        let checked = world.provider.check_machines(&[world.request("m.1", 1, None), with(fields)]).await;
        checked.map_err(|(address, why)| format!("{address}: {why}"))
    };
    assert_eq!(check(&[]).await, Ok(()));
    let typo = check(&[("type", "t3.smal".into())]).await;
    assert_eq!(typo, Err("w.1: the region has no instance type t3.smal".to_owned()));
    let arm = check(&[("or_types", Value::List(vec!["t4g.small".into()]))]).await;
    let image = crate::world::image();
    assert_eq!(arm, Err(format!("w.1: image {image} is for x86_64, and t4g.small is arm64")));
    let gone = check(&[("image", "ami-00000000000000bad".into())]).await.expect_err("it does not exist");
    assert!(gone.contains("ami-00000000000000bad"), "{gone}");
    let small = check(&[("disk", "1GiB".into())]).await.expect_err("the image is larger");
    assert!(small.contains("its disk has 1 GiB"), "{small}");
}

#[tokio::test]
async fn ipv6_is_used_where_the_subnet_has_it() {
    let Some((world, _turn)) = turn().await else { return };
    let ours = format!("Filters=[dict(Name='tag:kit:cluster', Values=['{}'])]", world.cluster);
    by_hand(&format!(
        "lan = ec2.describe_subnets({ours})['Subnets'][0]
block = ec2.associate_vpc_cidr_block(VpcId=lan['VpcId'], AmazonProvidedIpv6CidrBlock=True)['Ipv6CidrBlockAssociation']
ec2.associate_subnet_cidr_block(SubnetId=lan['SubnetId'], Ipv6CidrBlock=block['Ipv6CidrBlock'].replace('/56', '/64'))"
    ));
    running(&world, "a.m1", 1).await;
    let launch = changes().into_iter().find(|call| call["action"] == "RunInstances").expect("launched");
    assert_eq!(launch["params"]["NetworkInterface.1.Ipv6AddressCount"], "1");
    for from in ["2001:db8:1::/48", "2001:db8:2::/48"] {
        let allow = serde_json::from_str(&format!(r#"[{{"port": 22, "from": "{from}"}}]"#)).expect("rules");
        let firewall = instance("aws.SecurityGroup", &[("allow", allow)]);
        assert_eq!(world.call(change("net.firewall", firewall)).await, Outcome::Done);
    }
    let open = by_hand(&format!(
        "rules = ec2.describe_security_groups({ours})['SecurityGroups'][0]['IpPermissions']
print(*[one['CidrIpv6'] for rule in rules for one in rule['Ipv6Ranges']])"
    ));
    assert_eq!(open, ["2001:db8:2::/48"]);
}
