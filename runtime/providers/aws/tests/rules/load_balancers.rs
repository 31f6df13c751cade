//! Network Load Balancers.

use std::assert_matches;

use kit_model::{Action, LoadBalancer, Outcome, TargetState};

use crate::world::{World, by_hand, change, create, until};
use crate::{class, fault, running, turn};

/// Returns the listeners of the test's load balancers as `PORT:PROTOCOL:TARGET_PORT`, then the
/// number of its target groups.
fn listeners(world: &World) -> Vec<String> {
    by_hand(&format!(
        "elb = boto3.client('elbv2')
vpc = ec2.describe_vpcs(Filters=[dict(Name='tag:kit:cluster', Values=['{}'])])['Vpcs'][0]['VpcId']
groups = {{g['TargetGroupArn']: g['Port'] for g in elb.describe_target_groups()['TargetGroups'] if g['VpcId'] == vpc}}
for b in [b for b in elb.describe_load_balancers()['LoadBalancers'] if b['VpcId'] == vpc]:
    for l in elb.describe_listeners(LoadBalancerArn=b['LoadBalancerArn'])['Listeners']:
        print(l['Port'], l['Protocol'], groups[l['DefaultActions'][0]['TargetGroupArn']], sep=':')
print(len(groups))",
        world.cluster
    ))
}

async fn listed(world: &World) -> LoadBalancer {
    world
        .list()
        .await
        .load_balancers
        .remove(&"web".into())
        .expect("a load balancer")
}

#[tokio::test]
async fn load_balancer_is_created_once_and_changes() {
    let (world, _turn) = turn().await;
    world.add_public_subnet("a").await;
    let first = world.load_balancer(
        "a",
        r#"[{"port": 80, "target_port": 8080}, {"port": 81, "target_port": 8081}]"#,
    );
    let first = create(&world.uid, &"web".into(), first);
    for call in ["CreateLoadBalancer", "CreateTargetGroup", "CreateListener"] {
        fault(
            &format!("elasticloadbalancing:{call}"),
            "InternalFailure",
            500,
            true,
        );
        assert_matches!(
            world.call(first.clone()).await,
            Outcome::Unknown(_),
            "{call}"
        );
    }
    assert_eq!(world.call(first).await, Outcome::Done);
    assert_eq!(listeners(&world), ["80:TCP:8080", "81:TCP:8081", "2"]);
    let second = world.load_balancer("a", r#"[{"port": 80, "target_port": 9090}]"#);
    assert_eq!(world.call(change("web", second)).await, Outcome::Done);
    assert_eq!(listeners(&world), ["80:TCP:9090", "1"]);
    world
        .provider
        .remove_resource(&world.uid, &"web".into())
        .await
        .expect("removed");
    assert_eq!(listeners(&world), ["0"]);
}

#[tokio::test]
async fn refused_load_balancer_can_be_corrected() {
    let (world, _turn) = turn().await;
    let ports = r#"[{"port": 80, "target_port": 8080}]"#;
    world.add_public_subnet("b").await;
    let in_other_zone = world
        .call(create(
            &world.uid,
            &"web".into(),
            world.load_balancer("b", ports),
        ))
        .await;
    assert_eq!(class(&in_other_zone).1, "InvalidSubnet");
    world.add_public_subnet("a").await;
    assert_eq!(
        world
            .call(change("web", world.load_balancer("a", ports)))
            .await,
        Outcome::Done
    );
    assert_eq!(listed(&world).await.error, None);
}

#[tokio::test]
async fn interrupted_change_can_be_undone() {
    let (world, _turn) = turn().await;
    world.add_public_subnet("a").await;
    let first = change(
        "web",
        world.load_balancer("a", r#"[{"port": 80, "target_port": 8080}]"#),
    );
    assert_eq!(world.call(first.clone()).await, Outcome::Done);
    let second = change(
        "web",
        world.load_balancer("a", r#"[{"port": 80, "target_port": 9090}]"#),
    );
    fault(
        "elasticloadbalancing:ModifyListener",
        "InternalFailure",
        500,
        true,
    );
    assert_matches!(world.call(second).await, Outcome::Unknown(_));
    assert!(
        world
            .list()
            .await
            .resources
            .iter()
            .any(|it| it.content.as_str() == "changing")
    );
    assert_eq!(world.call(first).await, Outcome::Done);
    assert_eq!(listeners(&world), ["80:TCP:8080", "1"]);
}

#[tokio::test]
async fn public_load_balancer_is_not_reused_as_internal() {
    let (world, _turn) = turn().await;
    world.add_load_balancer().await;
    let mut internal = world.load_balancer("a", "[]");
    std::sync::Arc::make_mut(&mut internal)
        .properties
        .insert("internal".to_owned(), kit_graph::Value::Bool(true));
    assert_eq!(
        class(&world.call(change("web", internal)).await).1,
        "InvalidScheme"
    );
}

#[tokio::test]
async fn targets_are_listed_until_they_are_drained() {
    let (world, _turn) = turn().await;
    let load_balancer = world.add_load_balancer().await;
    let machine = running(&world, "a.m1", 1).await;
    let register = Action::RegisterTargets {
        load_balancer: load_balancer.clone(),
        machines: vec![machine.clone()],
    };
    assert_eq!(world.call(register).await, Outcome::Done);
    until(&world, "a healthy target", |seen| {
        seen.load_balancers
            .values()
            .find(|it| it.healthy() == 1)
            .map(drop)
    })
    .await;
    let deregister = Action::DeregisterTargets {
        load_balancer,
        machines: vec![machine.clone()],
    };
    assert_eq!(world.call(deregister).await, Outcome::Done);
    assert_eq!(
        listed(&world).await.targets[&machine],
        TargetState::Draining
    );
    fault(
        "elasticloadbalancing:DescribeTargetHealth",
        "ServiceUnavailable",
        503,
        false,
    );
    let seen = world.list().await;
    assert!(
        seen.complete && seen.load_balancers[&"web".into()].error.is_some(),
        "repairs must continue: {seen:?}"
    );
}
