//! The cluster claim, which is the IAM role of the managers.

use std::sync::Arc;

use kit_graph::{SecretText, Secrets};
use kit_model::{Action, ErrorClass, Outcome, Permissions as _, SecretStore as _};

use crate::world::{self, by_hand, provider_of};
use crate::{changes, class, fault, turn};

#[tokio::test]
async fn cluster_claim_is_the_managers_role() {
    let (world, _turn) = turn().await;
    let cluster_claim = world
        .provider
        .claim_cluster(&world.cluster, world.uid.clone())
        .await
        .expect("claimed");
    assert_eq!(cluster_claim.uid, world.uid);
    for _ in 0..2 {
        world
            .provider
            .ensure_manager_role(&world::spec(&world))
            .await
            .expect("ready");
    }
    let mut request = world.request("managers.m1", 1, Some(world.ip(1)));
    request.boot.manager = true;
    assert_eq!(
        world.call(Action::CreateMachine(Arc::new(request))).await,
        Outcome::Done
    );
    world
        .provider
        .release_cluster(&world.cluster, &world.uid)
        .await
        .expect("released");
    assert_eq!(world.provider.cluster_claim(&world.cluster).await, Ok(None));
}

/// IAM is eventually consistent: each call about a new role can fail at first, and so can the
/// deletion of one that just lost its policy.
#[tokio::test]
async fn stale_answers_of_iam_are_repeated() {
    let (world, _turn) = turn().await;
    for action in [
        "iam:GetRole",
        "iam:GetRole",
        "iam:PutRolePolicy",
        "iam:AddRoleToInstanceProfile",
    ] {
        fault(action, "NoSuchEntity", 404, false);
    }
    world
        .provider
        .claim_cluster(&world.cluster, world.uid.clone())
        .await
        .expect("claimed");
    world
        .provider
        .ensure_manager_role(&world::spec(&world))
        .await
        .expect("ready");
    let role = format!("kit-{}", world.cluster);
    let policies = by_hand(&format!(
        "print(*boto3.client('iam').list_role_policies(RoleName='{role}')['PolicyNames'])"
    ));
    assert_eq!(policies, ["kit"]);
    fault("iam:DeleteRole", "DeleteConflict", 409, false);
    world
        .provider
        .release_cluster(&world.cluster, &world.uid)
        .await
        .expect("released");
}

/// The first manager reads the secrets from another process, until they are deleted.
#[tokio::test]
async fn first_manager_gets_secrets() {
    let (world, _turn) = turn().await;
    world
        .provider
        .claim_cluster(&world.cluster, world.uid.clone())
        .await
        .expect("claimed");
    let secrets = |text: &str| -> Secrets {
        [("fingerprint".to_owned(), SecretText::new(text.to_owned()))]
            .into_iter()
            .collect()
    };
    let machine = provider_of(&world.cluster);
    assert_eq!(machine.account.secrets(&world.uid).await, Ok(None));
    // An interrupted operator repeats the transfer, here with another secret.
    for text in ["hunter2", "hunter3"] {
        world.provider.bootstrap.set_secrets(secrets(text));
        world
            .provider
            .ensure_manager_role(&world::spec(&world))
            .await
            .expect("ready");
        assert_eq!(
            machine.account.secrets(&world.uid).await,
            Ok(Some(secrets(text)))
        );
    }
    for _ in 0..2 {
        machine
            .account
            .forget_secrets(&world.uid)
            .await
            .expect("deleted");
        assert_eq!(machine.account.secrets(&world.uid).await, Ok(None));
    }
    world
        .provider
        .bootstrap
        .set_secrets(secrets(&"x".repeat(70_000)));
    let error = world
        .provider
        .ensure_manager_role(&world::spec(&world))
        .await
        .expect_err("too long");
    assert!(error.in_one_line().contains("SecretsTooLong"), "{error:?}");
    world
        .provider
        .release_cluster(&world.cluster, &world.uid)
        .await
        .expect("released");
}

/// IAM roles belong to the account, but listings cover only one region. Another region must not
/// adopt the cluster or release its name.
#[tokio::test]
async fn cluster_claim_is_bound_to_its_region() {
    let (world, _turn) = turn().await;
    world
        .provider
        .claim_cluster(&world.cluster, world.uid.clone())
        .await
        .expect("claimed");
    let elsewhere = world::provider_in("eu-west-1", &world.cluster);
    let asked = elsewhere
        .cluster_claim(&world.cluster)
        .await
        .expect_err("another region");
    let claimed = elsewhere
        .claim_cluster(&world.cluster, "other".into())
        .await
        .expect_err("another region");
    let released = elsewhere
        .release_cluster(&world.cluster, &world.uid)
        .await
        .expect_err("another region");
    for error in [asked, claimed, released] {
        assert_eq!(error.code, "AnchorConflict");
        assert!(
            error.message.contains("us-east-1") && error.message.contains("eu-west-1"),
            "{error:?}"
        );
    }
    let still = provider_of(&world.cluster)
        .cluster_claim(&world.cluster)
        .await
        .expect("asked");
    assert_eq!(
        still.map(|cluster_claim| cluster_claim.uid),
        Some(world.uid.clone())
    );
    // A role without a region tag does not count as one of this region.
    iam(&format!(
        "iam.untag_role(RoleName='kit-{}', TagKeys=['kit:region'])",
        world.cluster
    ));
    let untold = provider_of(&world.cluster)
        .cluster_claim(&world.cluster)
        .await
        .expect_err("no region tag");
    assert!(
        untold.code == "AnchorConflict"
            && untold.message.contains("Key=kit:region,Value=us-east-1"),
        "{untold:?}"
    );
    iam(&format!(
        "iam.tag_role(RoleName='kit-{}', Tags=[dict(Key='kit:region', Value='us-east-1')])",
        world.cluster
    ));
    world
        .provider
        .release_cluster(&world.cluster, &world.uid)
        .await
        .expect("released");
}

/// Managers get the role in the instance profile, so a profile with another role is an error.
#[tokio::test]
async fn profile_with_another_role_is_a_conflict() {
    let (world, _turn) = turn().await;
    world
        .provider
        .claim_cluster(&world.cluster, world.uid.clone())
        .await
        .expect("claimed");
    let (profile, other) = (
        format!("kit-{}", world.cluster),
        format!("admin-{}", world.cluster),
    );
    iam(&format!(
        "iam.create_role(RoleName='{other}', AssumeRolePolicyDocument='{{}}')
iam.create_instance_profile(InstanceProfileName='{profile}')
iam.add_role_to_instance_profile(InstanceProfileName='{profile}', RoleName='{other}')"
    ));
    let error = world
        .provider
        .ensure_manager_role(&world::spec(&world))
        .await
        .expect_err("the profile has another role");
    assert!(error.in_one_line().contains(&other), "{error:?}");
    iam(&format!(
        "iam.remove_role_from_instance_profile(InstanceProfileName='{profile}', RoleName='{other}')"
    ));
    world
        .provider
        .ensure_manager_role(&world::spec(&world))
        .await
        .expect("ready");
    world
        .provider
        .release_cluster(&world.cluster, &world.uid)
        .await
        .expect("released");
}

/// Adds permissions that a newer version needs, and keeps manual additions.
#[tokio::test]
async fn missing_permissions_are_added() {
    let (world, _turn) = turn().await;
    let spec = world::spec(&world);
    let renew = || world.provider.account.update_permissions(&spec);
    assert_eq!(renew().await, Ok(None), "there is no role");
    world
        .provider
        .claim_cluster(&world.cluster, world.uid.clone())
        .await
        .expect("claimed");
    world
        .provider
        .ensure_manager_role(&world::spec(&world))
        .await
        .expect("ready");
    let role = format!("kit-{}", world.cluster);
    let written = || {
        changes()
            .iter()
            .filter(|call| call["action"] == "iam:PutRolePolicy")
            .count()
    };
    assert_eq!(
        (renew().await, written()),
        (Ok(None), 1),
        "no permission is missing"
    );
    let change = |what: &str| {
        iam(&format!(
            "import json
policy = iam.get_role_policy(RoleName='{role}', PolicyName='kit')['PolicyDocument']
for statement in policy['Statement']:
    if statement['Sid'] == 'ChangeWhatIsOurs': statement['Action'].{what}
iam.put_role_policy(RoleName='{role}', PolicyName='kit', PolicyDocument=json.dumps(policy))"
        ));
    };
    change("append('ec2:GetConsoleOutput')");
    assert_eq!(
        (renew().await, written()),
        (Ok(None), 2),
        "additional permissions are no difference"
    );
    change("remove('ec2:StopInstances')");
    assert_eq!(renew().await, Ok(Some(format!("IAM role {role}"))));
    assert_eq!(
        (renew().await, written()),
        (Ok(None), 4),
        "no permission is missing"
    );
    // Another instance type is added. The old one stays allowed, because its machines may have to
    // be replaced.
    let mut larger = spec.clone();
    for group in larger.groups.values_mut() {
        let mut machine = (*group.machine).clone();
        machine
            .properties
            .insert("type".to_owned(), "m5.large".into());
        group.machine = machine.into();
    }
    larger.members.clear();
    assert_eq!(
        world.provider.account.update_permissions(&larger).await,
        Ok(Some(format!("IAM role {role}")))
    );
    assert_eq!(
        (renew().await, written()),
        (Ok(None), 5),
        "both types are allowed"
    );
    // The manual addition was kept, so that it can be removed now.
    change("remove('ec2:GetConsoleOutput')");
    world
        .provider
        .release_cluster(&world.cluster, &world.uid)
        .await
        .expect("released");
    // A role with this name that Kit did not create is not changed.
    iam(&format!(
        "iam.create_role(RoleName='{role}', AssumeRolePolicyDocument='{{}}')"
    ));
    assert_eq!(
        renew().await.expect_err("not created by Kit").code,
        "AnchorConflict"
    );
    assert_eq!(written(), 6);
}

#[tokio::test]
async fn role_has_the_permissions_boundary() {
    let (world, _turn) = turn().await;
    let made = by_hand(
        "import json
iam = boto3.client('iam')
document = dict(Version='2012-10-17', Statement=[dict(Effect='Allow', Action='ec2:*', Resource='*')])
print(iam.create_policy(PolicyName='kit-boundary', PolicyDocument=json.dumps(document))['Policy']['Arn'])",
    );
    let boundary = made[0].as_str();
    let fields = [
        ("region", "us-east-1".into()),
        ("permissions_boundary", boundary.into()),
    ];
    let provider = world::Process::of(&world.cluster, &world::instance("aws.Provider", &fields))
        .expect("a provider");
    provider
        .claim_cluster(&world.cluster, world.uid.clone())
        .await
        .expect("claimed");
    let role = format!("kit-{}", world.cluster);
    let has = by_hand(&format!(
        "iam = boto3.client('iam')\nprint(iam.get_role(RoleName='{role}')['Role']['PermissionsBoundary']['PermissionsBoundaryArn'])"
    ));
    assert_eq!(has, [boundary]);
    // A boundary that is added to the file later is set, too.
    iam(&format!(
        "iam.delete_role_permissions_boundary(RoleName='{role}')"
    ));
    let mut spec = world::spec(&world);
    spec.provider
        .properties
        .insert("permissions_boundary".to_owned(), boundary.into());
    assert_eq!(
        provider.account.update_permissions(&spec).await,
        Ok(Some(format!("IAM role {role}")))
    );
    assert_eq!(provider.account.update_permissions(&spec).await, Ok(None));
    let has = by_hand(&format!(
        "iam = boto3.client('iam')\nprint(iam.get_role(RoleName='{role}')['Role']['PermissionsBoundary']['PermissionsBoundaryArn'])"
    ));
    assert_eq!(has, [boundary]);
    provider
        .release_cluster(&world.cluster, &world.uid)
        .await
        .expect("released");
    iam(&format!("iam.delete_policy(PolicyArn='{boundary}')"));
}

#[tokio::test]
async fn managed_policies_follow_the_file_and_end_with_the_role() {
    let (world, _turn) = turn().await;
    let (provider, cluster) = (&world.provider, &world.cluster);
    let arns = by_hand(&format!(
        "import json
document = json.dumps(dict(Version='2012-10-17', Statement=[dict(Effect='Allow', Action='logs:*', Resource='*')]))
for name in 'ab': print(boto3.client('iam').create_policy(PolicyName='{cluster}' + name, PolicyDocument=document)['Policy']['Arn'])"
    ));
    provider
        .claim_cluster(cluster, world.uid.clone())
        .await
        .expect("claimed");
    iam(&format!(
        "iam.attach_role_policy(RoleName='kit-{cluster}', PolicyArn='{}')",
        arns[1]
    ));
    let mut spec = world::spec(&world);
    spec.leader = Some("managers".to_owned());
    let differences = async |spec: &kit_model::Spec| {
        let found = provider
            .differences(&world.uid, spec)
            .await
            .expect("compared");
        Vec::from_iter(found.iter().map(ToString::to_string))
    };
    provider
        .account
        .update_permissions(&spec)
        .await
        .expect("updated");
    assert_eq!(differences(&spec).await, [""; 0], "the file lists none");

    let wanted = kit_graph::Value::List(vec![arns[0].as_str().into()]);
    spec.provider
        .properties
        .insert("manager_policies".to_owned(), wanted);
    assert_eq!(
        differences(&spec).await,
        [
            format!("add the IAM policy {}", arns[0]),
            format!("remove the IAM policy {}", arns[1])
        ]
    );
    provider
        .account
        .update_permissions(&spec)
        .await
        .expect("updated");
    assert_eq!(differences(&spec).await, [""; 0]);
    provider
        .release_cluster(cluster, &world.uid)
        .await
        .expect("released");
}

/// Runs IAM calls outside of Kit.
fn iam(calls: &str) {
    by_hand(&format!("iam = boto3.client('iam')\n{calls}"));
}

/// EC2 does not know a new instance profile at once.
#[tokio::test]
async fn unknown_instance_profile_is_retried() {
    let (world, _turn) = turn().await;
    let mut request = world.request("managers.m1", 1, Some(world.ip(1)));
    request.boot.manager = true;
    let outcome = world.call(Action::CreateMachine(Arc::new(request))).await;
    assert_eq!(
        class(&outcome),
        (ErrorClass::NotYet, "InvalidParameterValue")
    );
}
