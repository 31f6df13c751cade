//! IAM policies: what the managers of a cluster, its operator and its administrator
//! may do. Each allows the calls that Kit makes, on resources with the cluster's tag, and nothing
//! else. Only the operator may delete a volume.
//!
//! The operator creates no role and changes no policy. A user who may do that, pass the role and
//! launch machines is an administrator of the account, unless a permissions boundary limits the
//! role.

use std::collections::{BTreeMap, BTreeSet};

use kit_graph::{Graph, Properties, Value as Field};
use kit_model::{ContentHash, Spec};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use crate::account::VCPU_QUOTA;
use crate::cluster_claim;
use crate::load_balancers::LOAD_BALANCER;
use crate::machines::{has_root_disk, is_spot};
use crate::references::{list, of_network, security_groups, text};
use crate::secrets;
use crate::tags::{ADOPTED, CLUSTER, FORMED, RETIRED, SNAPSHOT, TOKEN};
use crate::target_groups::{TARGET_GROUP, arn_of};

/// Trust policy of the managers' role: EC2 assumes it for machines with its instance profile.
pub(crate) const TRUST: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"Service":"ec2.amazonaws.com"},"Action":"sts:AssumeRole"}]}"#;

/// Resource types in which a machine is launched. The Service Authorization Reference does not list
/// the tags of an interface for `RunInstances`, but AWS's own `AmazonRDSCustomServiceRolePolicy`
/// uses them.
const NETWORK: [&str; 3] = ["subnet", "security-group", "network-interface"];

/// Returns the ARNs of all resources of these kinds in a region.
pub(crate) fn arns(region: &str, kinds: &[&str]) -> Vec<String> {
    kinds
        .iter()
        .map(|kind| format!("arn:aws:ec2:{region}:*:{kind}/*"))
        .collect()
}

/// Returns a policy with these statements.
pub(crate) fn document(statements: Vec<Value>) -> Value {
    json!({ "Version": "2012-10-17", "Statement": statements })
}

/// Returns a statement. `action` and `resource` are a string or a list of strings.
pub(crate) fn allow(sid: &str, action: impl Into<Value>, resource: impl Into<Value>) -> Value {
    json!({ "Sid": sid, "Effect": "Allow", "Action": action.into(), "Resource": resource.into() })
}

/// Returns a statement with a condition.
pub(crate) fn allow_if(
    sid: &str,
    action: impl Into<Value>,
    resource: impl Into<Value>,
    condition: Value,
) -> Value {
    let mut statement = allow(sid, action, resource);
    statement["Condition"] = condition;
    statement
}

/// Returns the statement for launching machines with these roles.
fn allow_passing(sid: &str, roles: impl Into<Value>) -> Value {
    let to_ec2 = equals("iam:PassedToService", "ec2.amazonaws.com");
    allow_if(sid, "iam:PassRole", roles, to_ec2)
}

/// Returns the condition that `key` has this value, or one of these values.
pub(crate) fn equals(key: &str, value: impl Into<Value>) -> Value {
    json!({ "StringEquals": { key: value.into() } })
}

/// Returns the condition that a resource has the cluster's tag.
pub(crate) fn has_tag(cluster: &str) -> Value {
    equals(&format!("aws:ResourceTag/{CLUSTER}"), cluster)
}

/// Returns the condition that a resource has the cluster's tag, and not the tag `absent`.
fn has_tag_without(cluster: &str, absent: &str) -> Value {
    let mut condition = has_tag(cluster);
    condition["Null"][format!("aws:ResourceTag/{absent}")] = "true".into();
    condition
}

/// Returns the condition that a request gives a new resource the cluster's tag.
fn gets_tag(cluster: &str) -> Value {
    equals(&format!("aws:RequestTag/{CLUSTER}"), cluster)
}

/// Returns the statement for setting these tags of the cluster's volumes, and no others.
fn allow_volume_tags(sid: &str, cluster: &str, region: &str, keys: &[&str]) -> Value {
    let mut condition = has_tag(cluster);
    condition["ForAllValues:StringEquals"]["aws:TagKeys"] = keys.into();
    allow_if(sid, "ec2:CreateTags", arns(region, &["volume"]), condition)
}

/// Returns the full names of actions of a service.
fn actions<'a>(service: &str, names: impl IntoIterator<Item = &'a str>) -> Value {
    names
        .into_iter()
        .map(|name| format!("{service}:{name}"))
        .collect()
}

/// Returns the ARNs of the managers' role and of its instance profile.
fn role_and_profile_arns(cluster: &str) -> [String; 2] {
    let name = cluster_claim::name(cluster);
    ["role", "instance-profile"].map(|kind| format!("arn:aws:iam::*:{kind}/{name}"))
}

/// Returns the ARN of the secret for the first manager. AWS adds a random suffix to its name.
fn secret_arn(cluster: &str, region: &str) -> String {
    format!(
        "arn:aws:secretsmanager:{region}:*:secret:{}-*",
        secrets::name(cluster)
    )
}

/// Returns the ARN of the managers' role.
fn role_arn(cluster: &str) -> String {
    format!("arn:aws:iam::*:role/{}", cluster_claim::name(cluster))
}

/// Returns the instance types that a machine may have, the preferred one first.
pub(crate) fn types_of(machine: &Properties) -> impl Iterator<Item = &str> {
    let others = list(machine.get("or_types"));
    machine
        .get("type")
        .into_iter()
        .chain(others)
        .filter_map(Field::as_str)
}

/// Returns the instance types of all machines of a cluster.
pub(crate) fn types_in(spec: &Spec) -> BTreeSet<String> {
    spec.machines()
        .flat_map(|machine| types_of(&machine.properties))
        .map(str::to_owned)
        .collect()
}

/// Returns the policy of the managers of a cluster.
#[must_use]
pub fn of_managers(spec: &Spec) -> Value {
    let region = text(&spec.provider.properties, "region").unwrap_or("*");
    managers(spec, region, &types_in(spec))
}

/// Returns the policy of managers that launch machines of these types.
pub(crate) fn managers(spec: &Spec, region: &str, types: &BTreeSet<String>) -> Value {
    let machines = spec.machines().map(|machine| &machine.properties);
    let volumes = spec
        .members
        .values()
        .filter_map(|member| member.volume.as_deref());
    let used = ExternalResources::by(machines, volumes);
    let mut statements = managers_of(&spec.cluster, region, types, &used.read_actions);
    statements.extend(used.statements(region, &["ec2:RunInstances"]));
    statements.extend(used.spot.then(of_spot_role));
    if used.snapshots {
        statements.extend(of_snapshots(&spec.cluster, region));
    }
    if spec
        .resources
        .iter()
        .any(|resource| resource.instance.kind == LOAD_BALANCER)
    {
        statements.extend(of_load_balancers(
            &spec.cluster,
            region,
            &[],
            &["DeregisterTargets", "RegisterTargets"],
        ));
    }
    let target_groups = BTreeSet::from_iter(spec.resources.iter().filter_map(arn_of));
    if !target_groups.is_empty() {
        statements.push(allow(
            "ReadTargetGroups",
            elb(&["DescribeTargetHealth"]),
            "*",
        ));
    }
    for arn in target_groups {
        // A statement of its own stays when the file drops the target group, so that the managers
        // can still deregister their machines.
        let sid = format!(
            "ChangeTargets{}",
            &ContentHash::of(&[arn.as_bytes()]).as_str()[..8]
        );
        statements.push(allow(
            &sid,
            elb(&["DeregisterTargets", "RegisterTargets"]),
            arn,
        ));
    }
    if !spec.fingerprints.is_empty() {
        // For the first manager. Later machines get their secrets from the Swarm.
        statements.push(allow(
            "ReadSecretsOnce",
            [
                "secretsmanager:DeleteSecret",
                "secretsmanager:GetSecretValue",
            ],
            secret_arn(&spec.cluster, region),
        ));
    }
    document(statements)
}

/// Returns the statements that all managers need, with these additional EC2 actions that read.
fn managers_of(
    cluster: &str,
    region: &str,
    types: &BTreeSet<String>,
    more_reads: &BTreeSet<&str>,
) -> Vec<Value> {
    let reads = [
        "DescribeInstanceStatus",
        "DescribeInstances",
        "DescribeNetworkInterfaces",
        "DescribeSubnets",
        "DescribeTags",
        "DescribeVolumes",
        "GetSubnetCidrReservations",
    ];
    vec![
        allow_if(
            "Look",
            actions("ec2", reads.into_iter().chain(more_reads.clone())),
            "*",
            equals("aws:RequestedRegion", region),
        ),
        reserves_member_ips(cluster),
        allow("WhoseItIs", "iam:GetRole", role_arn(cluster)),
        allow_if(
            "LaunchInstances",
            "ec2:RunInstances",
            arns(region, &["instance"]),
            json!({
                "StringEquals": {
                    format!("aws:RequestTag/{CLUSTER}"): cluster,
                    "ec2:InstanceType": types,
                    "ec2:MetadataHttpTokens": "required",
                },
            }),
        ),
        allow_if(
            "MakeWhatIsTagged",
            ["ec2:RunInstances", "ec2:CreateVolume"],
            arns(region, &["network-interface", "volume"]),
            gets_tag(cluster),
        ),
        allow_if(
            "MakeItInTheClustersNetwork",
            "ec2:RunInstances",
            arns(region, &NETWORK),
            has_tag(cluster),
        ),
        allow(
            "MakeItOfAnyImage",
            "ec2:RunInstances",
            [
                format!("arn:aws:ec2:{region}::image/*"),
                format!("arn:aws:ec2:{region}:*:key-pair/*"),
                format!("arn:aws:ec2:{region}:*:spot-instances-request/*"),
            ],
        ),
        allow_if(
            "TagWhatIsMade",
            "ec2:CreateTags",
            arns(region, &["instance", "network-interface", "volume"]),
            equals("ec2:CreateAction", ["RunInstances", "CreateVolume"]),
        ),
        allow_volume_tags("MarkVolumes", cluster, region, &[FORMED, RETIRED]),
        allow_if(
            "ChangeWhatIsOurs",
            [
                "ec2:AttachVolume",
                "ec2:DetachVolume",
                "ec2:RebootInstances",
                "ec2:StartInstances",
                "ec2:StopInstances",
                "ec2:TerminateInstances",
            ],
            arns(region, &["instance", "volume"]),
            has_tag(cluster),
        ),
        allow_passing("GiveManagersTheirRole", role_arn(cluster)),
    ]
}

/// Returns the statements for taking snapshots, and for creating volumes from them. Since January
/// 2025, `CreateVolume` needs permission for the snapshot too: "Enhancing resource-level permission
/// for creating an Amazon EBS volume from a snapshot" in the AWS Storage Blog.
fn of_snapshots(cluster: &str, region: &str) -> [Value; 6] {
    [
        allow_if(
            "SnapshotVolumes",
            "ec2:CreateSnapshot",
            arns(region, &["volume"]),
            has_tag(cluster),
        ),
        allow_if(
            "CreateSnapshots",
            "ec2:CreateSnapshot",
            arns(region, &["snapshot"]),
            gets_tag(cluster),
        ),
        allow_if(
            "TagSnapshots",
            "ec2:CreateTags",
            arns(region, &["snapshot"]),
            equals("ec2:CreateAction", "CreateSnapshot"),
        ),
        allow_if(
            "RestoreSnapshots",
            "ec2:CreateVolume",
            arns(region, &["snapshot"]),
            has_tag(cluster),
        ),
        // Not those that other tools took.
        allow_if(
            "DeleteSnapshots",
            "ec2:DeleteSnapshot",
            arns(region, &["snapshot"]),
            has_tag_without(cluster, TOKEN),
        ),
        allow_volume_tags("NoteSnapshots", cluster, region, &[SNAPSHOT]),
    ]
}

/// Returns the statements for listing load balancers with these additional `reads`, and for
/// `changes` of those of the cluster.
fn of_load_balancers(cluster: &str, region: &str, reads: &[&str], changes: &[&str]) -> [Value; 2] {
    let reads = [
        reads,
        &[
            "DescribeLoadBalancers",
            "DescribeTargetGroups",
            "DescribeTargetHealth",
        ],
    ]
    .concat();
    [
        allow("ReadLoadBalancers", elb(&reads), "*"),
        allow_if(
            "ChangeLoadBalancers",
            elb(changes),
            format!("arn:aws:elasticloadbalancing:{region}:*:*"),
            has_tag(cluster),
        ),
    ]
}

/// Returns the operator's statements for load balancers.
fn of_load_balancer_operator(cluster: &str) -> Vec<Value> {
    let changes = [
        "CreateListener",
        "DeleteListener",
        "DeleteLoadBalancer",
        "DeleteTargetGroup",
        "ModifyListener",
        "ModifyTargetGroup",
        "ModifyTargetGroupAttributes",
        "SetSubnets",
    ];
    let tagged = ["CreateListener", "CreateLoadBalancer", "CreateTargetGroup"];
    let mut statements = Vec::from(of_load_balancers(
        cluster,
        "*",
        &["DescribeListeners"],
        &changes,
    ));
    statements.extend([
        allow_if(
            "CreateLoadBalancers",
            elb(&["CreateLoadBalancer", "CreateTargetGroup"]),
            "*",
            gets_tag(cluster),
        ),
        allow_if(
            "TagLoadBalancers",
            elb(&["AddTags"]),
            "*",
            equals("elasticloadbalancing:CreateAction", tagged),
        ),
        of_service_linked_role(
            "CreateRoleOfLoadBalancers",
            "elasticloadbalancing.amazonaws.com",
        ),
    ]);
    statements
}

/// Returns the statement for the service-linked role of `service`. The first request of an account
/// that needs the role creates it, with the permissions of the caller. Source: "Using
/// service-linked roles" in the User Guide of each service.
fn of_service_linked_role(sid: &str, service: &str) -> Value {
    allow_if(
        sid,
        "iam:CreateServiceLinkedRole",
        format!("arn:aws:iam::*:role/aws-service-role/{service}/*"),
        equals("iam:AWSServiceName", service),
    )
}

/// The first spot instance of an account creates this role.
fn of_spot_role() -> Value {
    of_service_linked_role("CreateRoleOfSpot", "spot.amazonaws.com")
}

fn elb(names: &[&str]) -> Value {
    actions("elasticloadbalancing", names.iter().copied())
}

/// Resources outside the cluster that the machines of a file use.
#[derive(Debug, Default)]
struct ExternalResources {
    /// Read permissions: for the image of a root disk, and for interruptions of spot instances.
    read_actions: BTreeSet<&'static str>,
    /// Existing subnets, security groups, VPCs and placement groups, as the ends of their ARNs.
    existing_resources: BTreeSet<String>,
    /// IAM roles.
    roles: BTreeSet<String>,
    /// KMS keys.
    keys: BTreeSet<String>,
    /// True if a volume has snapshots.
    snapshots: bool,
    /// True if a machine is a spot instance.
    spot: bool,
    /// True if a machine has `tags` or `labels`.
    tags: bool,
}

impl ExternalResources {
    fn by<'p>(
        machines: impl Iterator<Item = &'p Properties>,
        volumes: impl Iterator<Item = &'p Properties>,
    ) -> Self {
        let mut used = Self::default();
        let owned = |fields: &Properties, name: &str| text(fields, name).map(str::to_owned);
        let mut volumes: Vec<&Properties> = volumes.collect();
        for machine in machines {
            volumes.extend(machine.get("data_volume").and_then(Field::as_map));
            used.spot |= is_spot(machine);
            used.tags |= machine.contains_key("tags")
                || machine
                    .get("labels")
                    .and_then(Field::as_map)
                    .is_some_and(|labels| !labels.is_empty());
            used.read_actions
                .extend(has_root_disk(machine).then_some("DescribeImages"));
            used.read_actions
                .extend(is_spot(machine).then_some("DescribeSpotInstanceRequests"));
            used.roles.extend(owned(machine, "role"));
            used.keys.extend(owned(machine, "disk_key"));
            let mut exists = |kind: &str, id: Option<&str>| {
                used.existing_resources
                    .extend(id.map(|id| format!("{kind}/{id}")));
            };
            exists("placement-group", text(machine, "placement_group"));
            if let Some(Field::Map(subnets)) = of_network(machine, "subnets") {
                for (subnet, _) in subnets {
                    exists("subnet", Some(subnet));
                }
                exists("vpc", of_network(machine, "id").and_then(Field::as_str));
            }
            for group in security_groups(machine) {
                exists("security-group", group.as_str());
            }
        }
        for volume in volumes {
            used.keys.extend(owned(volume, "kms_key"));
            used.snapshots |= volume
                .get("snapshots")
                .is_some_and(|snapshots| *snapshots != Field::Null);
        }
        used.read_actions
            .extend(used.snapshots.then_some("DescribeSnapshots"));
        used
    }

    /// Returns the statements that allow it, with these actions in existing networks.
    fn statements(&self, region: &str, actions: &[&str]) -> Vec<Value> {
        let mut statements = Vec::new();
        if !self.existing_resources.is_empty() {
            let existing_resources = self
                .existing_resources
                .iter()
                .map(|place| format!("arn:aws:ec2:{region}:*:{place}"));
            statements.push(allow(
                "UseWhatExists",
                actions,
                existing_resources.collect::<Value>(),
            ));
        }
        if !self.roles.is_empty() {
            let roles = self
                .roles
                .iter()
                .map(|role| format!("arn:aws:iam::*:role/{role}"));
            statements.push(allow_passing(
                "GiveMachinesTheirRoles",
                roles.collect::<Value>(),
            ));
        }
        if !self.keys.is_empty() {
            // IAM compares the ARN of a key. That of an alias or an ID is not known.
            let is_arn = |key: &String| key.starts_with("arn:") && key.contains(":key/");
            let keys: Vec<String> = match self.keys.iter().all(is_arn) {
                true => self.keys.iter().cloned().collect(),
                false => vec![format!("arn:aws:kms:{region}:*:key/*")],
            };
            let by_ec2 = match region {
                "*" => json!({ "StringLike": { "kms:ViaService": "ec2.*.amazonaws.com" } }),
                region => equals("kms:ViaService", format!("ec2.{region}.amazonaws.com")),
            };
            // The actions of "How Amazon EBS encryption works" in the EBS User Guide, December 2026.
            statements.push(allow_if(
                "EncryptDisks",
                [
                    "kms:CreateGrant",
                    "kms:Decrypt",
                    "kms:DescribeKey",
                    "kms:GenerateDataKeyWithoutPlaintext",
                    "kms:ReEncryptFrom",
                    "kms:ReEncryptTo",
                ],
                keys,
                by_ec2,
            ));
        }
        statements
    }
}

/// Returns the instance types that a managers' policy allows.
pub(crate) fn types_allowed(policy: &Value) -> BTreeSet<String> {
    let statements = policy["Statement"].as_array().into_iter().flatten();
    let types = statements.filter_map(|statement| {
        statement["Condition"]["StringEquals"]["ec2:InstanceType"].as_array()
    });
    types
        .flatten()
        .filter_map(Value::as_str)
        .map(str::to_owned)
        .collect()
}

/// Parses a policy as IAM returns it, percent-encoded.
pub(crate) fn read(document: &str) -> Option<Value> {
    serde_json::from_slice(&percent_decode_str(document).collect::<Vec<u8>>()).ok()
}

/// True if `policy` allows everything that `wanted` allows, for the same resources and conditions.
/// It may allow more, for example for a later version of Kit.
pub(crate) fn allows_all(policy: &Value, wanted: &Value) -> bool {
    match (policy, wanted) {
        (Value::Object(policy), Value::Object(wanted)) => {
            let is_allowed = |(name, wanted)| {
                policy
                    .get(name)
                    .is_some_and(|granted| allows_all(granted, wanted))
            };
            policy.len() == wanted.len() && wanted.iter().all(is_allowed)
        }
        (Value::Array(granted), Value::Array(wanted)) => wanted
            .iter()
            .all(|wanted| granted.iter().any(|granted| allows_all(granted, wanted))),
        _ => policy == wanted,
    }
}

/// Merges `wanted` into `policy`. Everything else that `policy` allows stays, in the same
/// statements and in others.
pub(crate) fn completed(policy: Option<Value>, mut wanted: Value) -> Value {
    let policy = policy.unwrap_or_default();
    let (Some(existing), Some(statements)) = (
        policy["Statement"].as_array(),
        wanted["Statement"].as_array_mut(),
    ) else {
        return wanted;
    };
    for former in existing {
        let Some(statement) = statements.iter_mut().find(|it| it["Sid"] == former["Sid"]) else {
            statements.push(former.clone());
            continue;
        };
        let mut with_our_actions = former.clone();
        with_our_actions["Action"] = statement["Action"].clone();
        // With other resources or conditions, the statement is replaced.
        if with_our_actions == *statement
            && let Some(ours) = statement["Action"].as_array_mut()
            && let Some(mut more) = former["Action"].as_array().cloned()
        {
            more.retain(|action| !ours.contains(action));
            ours.extend(more);
        }
    }
    wanted
}

/// Kinds of resources, the action that creates each, and the actions on existing ones with the
/// cluster's tag.
const KINDS: &[(&str, &str, &[&str])] = &[
    ("aws.Vpc", "CreateVpc", &["DeleteVpc"]),
    ("aws.Subnet", "CreateSubnet", &["DeleteSubnet"]),
    (
        "aws.InternetGateway",
        "CreateInternetGateway",
        &[
            "AttachInternetGateway",
            "DetachInternetGateway",
            "DeleteInternetGateway",
        ],
    ),
    (
        "aws.RouteTable",
        "CreateRouteTable",
        &[
            "CreateRoute",
            "AssociateRouteTable",
            "DisassociateRouteTable",
            "DeleteRouteTable",
        ],
    ),
    (
        "aws.SecurityGroup",
        "CreateSecurityGroup",
        &[
            "AuthorizeSecurityGroupIngress",
            "RevokeSecurityGroupIngress",
            "DeleteSecurityGroup",
        ],
    ),
    ("aws.NatGateway", "CreateNatGateway", &["DeleteNatGateway"]),
    (
        "aws.Interface",
        "CreateNetworkInterface",
        &[
            "AssociateAddress",
            "DisassociateAddress",
            "DeleteNetworkInterface",
        ],
    ),
];

/// Returns the policy of the operator, who creates and destroys the cluster of `graph`.
#[must_use]
pub fn of_operator(graph: &Graph) -> Value {
    let cluster = graph.cluster.name.as_str();
    let mut kinds: BTreeSet<&str> = graph
        .resources
        .iter()
        .map(|resource| resource.kind.as_str())
        .collect();
    if kinds.contains(LOAD_BALANCER) || kinds.contains(TARGET_GROUP) {
        kinds.insert("aws.SecurityGroup");
    }
    let ec2 = |names: BTreeSet<&str>| actions("ec2", names);
    let machines = graph.groups.iter().map(|group| &group.machine.properties);
    let members = || graph.groups.iter().flat_map(|group| group.members());
    let volumes = members().filter_map(|member| member.volume.as_deref());
    let used = ExternalResources::by(
        machines.chain(members().map(|member| &member.machine)),
        volumes,
    );
    let (creates, changes) = operator_writes(&kinds);
    let mut untagged = vec!["internet-gateway", "subnet", "vpc"];
    // A deleted one is shown for an hour, so it loses its tags.
    untagged.extend(kinds.contains("aws.NatGateway").then_some("natgateway"));
    let mut statements = vec![
        allow("Look", ec2(operator_reads(graph, &kinds, &used)), "*"),
        allow_if(
            "MakeWhatIsTagged",
            ec2(creates.clone()),
            "*",
            gets_tag(cluster),
        ),
        allow(
            "MakeItOfAnyImage",
            "ec2:RunInstances",
            ["arn:aws:ec2:*::image/*", "arn:aws:ec2:*:*:key-pair/*"],
        ),
        allow_if(
            "MakeItInTheClustersNetwork",
            "ec2:RunInstances",
            arns("*", &NETWORK),
            has_tag(cluster),
        ),
        allow_if(
            "TagWhatIsMade",
            "ec2:CreateTags",
            "*",
            equals("ec2:CreateAction", Vec::from_iter(creates)),
        ),
        allow_if("ChangeWhatIsOurs", ec2(changes), "*", has_tag(cluster)),
        // Machines and volumes keep their tags.
        allow_if(
            "LetGoOfWhatWasAdopted",
            "ec2:DeleteTags",
            arns("*", &untagged),
            has_tag(cluster),
        ),
        allow_if(
            "DeleteVolumesByName",
            "ec2:DeleteVolume",
            "arn:aws:ec2:*:*:volume/*",
            has_tag(cluster),
        ),
        // It finds the role and deletes it at the end. The administrator creates it.
        allow(
            "TheAnchor",
            [
                "iam:DeleteInstanceProfile",
                "iam:DeleteRole",
                "iam:DeleteRolePolicy",
                "iam:GetInstanceProfile",
                "iam:GetRole",
                "iam:GetRolePolicy",
                "iam:RemoveRoleFromInstanceProfile",
            ],
            role_and_profile_arns(cluster),
        ),
        allow_passing("GiveManagersTheirRole", role_arn(cluster)),
    ];
    statements.extend(optional_statements(graph, &kinds, &used));
    document(statements)
}

/// Returns the EC2 actions with which the operator reads, for resources of these `kinds`.
fn operator_reads(
    graph: &Graph,
    kinds: &BTreeSet<&str>,
    used: &ExternalResources,
) -> BTreeSet<&'static str> {
    let mut actions = BTreeSet::from([
        "DescribeImages",
        "DescribeInstanceTypeOfferings",
        "DescribeInstanceTypes",
        "DescribeInstances",
        "DescribeKeyPairs",
        "DescribeNetworkInterfaces",
        "DescribeSnapshots",
        "DescribeSubnets",
        "DescribeTags",
        "DescribeVolumes",
        "DescribeVolumesModifications",
    ]);
    let by_kind = [
        ("aws.RouteTable", "DescribeRouteTables"),
        ("aws.InternetGateway", "DescribeInternetGateways"),
        ("aws.NatGateway", "DescribeNatGateways"),
        ("aws.SecurityGroup", "DescribeSecurityGroups"),
        ("aws.Interface", "DescribeAddresses"),
        ("aws.Subnet", "GetSubnetCidrReservations"),
        // Elastic Load Balancing makes these calls with the permissions of its caller.
        (LOAD_BALANCER, "DescribeAccountAttributes"),
        (LOAD_BALANCER, "DescribeInternetGateways"),
        (LOAD_BALANCER, "DescribeVpcs"),
    ];
    actions.extend(
        by_kind
            .iter()
            .filter(|(kind, _)| kinds.contains(kind))
            .map(|(_, action)| *action),
    );
    actions.extend(actions_of_lookups(&graph.lookups));
    actions.extend(&used.read_actions);
    actions
}

/// Returns the EC2 actions with which the operator creates resources of these `kinds`, and those
/// with which it changes them.
fn operator_writes(kinds: &BTreeSet<&str>) -> (BTreeSet<&'static str>, BTreeSet<&'static str>) {
    let mut creates = BTreeSet::from(["CreateVolume", "RunInstances"]);
    // `kitc recover` and `kitc destroy` do this without a manager.
    let mut changes = BTreeSet::from([
        "AttachVolume",
        "DetachVolume",
        "ModifyNetworkInterfaceAttribute",
        "ModifyVolume",
        "StartInstances",
        "TerminateInstances",
    ]);
    changes.insert("CreateTags");
    for &(_, create, others) in KINDS.iter().filter(|(kind, ..)| kinds.contains(kind)) {
        creates.insert(create);
        changes.extend(others);
        // A subnet and other resources of a VPC are created in an existing resource.
        if !["CreateVpc", "CreateInternetGateway"].contains(&create) {
            changes.insert(create);
        }
    }
    (creates, changes)
}

/// Returns the statement for the creator of workers. It excludes a subnet that existed before the
/// cluster.
fn reserves_member_ips(cluster: &str) -> Value {
    allow_if(
        "ReserveIpsOfMembers",
        "ec2:CreateSubnetCidrReservation",
        "arn:aws:ec2:*:*:subnet/*",
        has_tag_without(cluster, ADOPTED),
    )
}

/// Returns the operator's last statements, most of which only some files need.
fn optional_statements(
    graph: &Graph,
    kinds: &BTreeSet<&str>,
    used: &ExternalResources,
) -> Vec<Value> {
    let cluster = graph.cluster.name.as_str();
    let in_existing = [
        "ec2:CreateNetworkInterface",
        "ec2:CreateSecurityGroup",
        "ec2:ModifyNetworkInterfaceAttribute",
        "ec2:RunInstances",
    ];
    let mut optional = used.statements("*", &in_existing);
    optional.extend(reads_stacks(&graph.lookups));
    if used.spot {
        // The operator also creates the workers of a new cluster.
        let requests = arns("*", &["spot-instances-request"]);
        optional.push(allow("RequestSpotInstances", "ec2:RunInstances", requests));
        optional.push(of_spot_role());
    }
    if kinds.contains(LOAD_BALANCER) {
        optional.extend(of_load_balancer_operator(cluster));
    }
    if kinds.contains(TARGET_GROUP) {
        optional.push(allow(
            "ReadTargetGroups",
            elb(&["DescribeTargetGroups", "DescribeTargetHealth"]),
            "*",
        ));
    }
    if kinds.contains("aws.NatGateway") {
        optional.push(of_service_linked_role(
            "CreateRoleOfNatGateways",
            "ec2-nat-gateway.amazonaws.com",
        ));
    }
    if kinds.contains("aws.Subnet") {
        optional.push(reserves_member_ips(cluster));
        // The Service Authorization Reference gives this action no resource type, so no tag can
        // limit it.
        optional.push(allow(
            "ReleaseIpsOfMembers",
            "ec2:DeleteSubnetCidrReservation",
            "*",
        ));
    }
    if managed_policies(&graph.cluster.provider.properties).is_some() {
        // IAM deletes no role that has a policy.
        optional.push(allow_detaching(cluster));
    }
    if used.tags {
        optional.push(allow_if(
            "RemoveTagsOfMachines",
            "ec2:DeleteTags",
            arns("*", &["instance"]),
            json!({
                "StringEquals": { format!("aws:ResourceTag/{CLUSTER}"): cluster },
                "ForAllValues:StringNotLike": { "aws:TagKeys": "kit:*" },
                "Null": { "aws:TagKeys": "false" },
            }),
        ));
    }
    if !graph.secrets().is_empty() {
        optional.push(allow(
            "HandOverSecrets",
            [
                "secretsmanager:CreateSecret",
                "secretsmanager:DeleteSecret",
                "secretsmanager:PutSecretValue",
            ],
            secret_arn(cluster, "*"),
        ));
    }
    let interfaces = graph
        .resources
        .iter()
        .filter(|resource| resource.kind == "aws.Interface");
    let elastic_ips: Vec<String> = interfaces
        .filter_map(|interface| text(&interface.properties, "elastic_ip"))
        .map(|elastic_ip| format!("arn:aws:ec2:*:*:elastic-ip/{elastic_ip}"))
        .collect();
    if !elastic_ips.is_empty() {
        // They belong to the account, and have no tag of the cluster.
        optional.push(allow(
            "GiveElasticIps",
            ["ec2:AssociateAddress", "ec2:DisassociateAddress"],
            elastic_ips,
        ));
    }
    optional.extend([
        // For host keys and failed boots.
        allow_if(
            "ReadConsoles",
            "ec2:GetConsoleOutput",
            arns("*", &["instance"]),
            has_tag(cluster),
        ),
        allow(
            "ReadVcpuQuota",
            "servicequotas:GetServiceQuota",
            format!("arn:aws:servicequotas:*:*:ec2/{VCPU_QUOTA}"),
        ),
    ]);
    optional
}

/// Returns the permissions boundary of a provider.
pub(crate) fn boundary_of(provider: &Properties) -> Option<&str> {
    text(provider, "permissions_boundary")
}

/// Returns the ARNs in the field `manager_policies` of a provider. None without that field.
pub(crate) fn managed_policies(provider: &Properties) -> Option<BTreeSet<String>> {
    let arns = list(Some(provider.get("manager_policies")?)).iter();
    Some(arns.filter_map(Field::as_str).map(str::to_owned).collect())
}

/// Returns the statement for listing and detaching the managed policies of the managers' role.
fn allow_detaching(cluster: &str) -> Value {
    allow(
        "DetachPolicies",
        ["iam:DetachRolePolicy", "iam:ListAttachedRolePolicies"],
        role_arn(cluster),
    )
}

/// Returns the policy of the administrator, who creates the managers' role, and changes its rights
/// when the file has new instance types. With a permissions boundary, it allows no role without
/// that boundary. The command compiles the file, so it also allows the graph's `lookups`.
#[must_use]
pub fn of_administrator(spec: &Spec, lookups: &BTreeMap<String, Field>) -> Value {
    let role = role_arn(&spec.cluster);
    let reads = std::iter::once("DescribeInstances").chain(actions_of_lookups(lookups));
    let mut statements = vec![
        allow("Look", actions("ec2", reads), "*"),
        within_boundary(
            "WriteTheRole",
            &["iam:CreateRole", "iam:PutRolePolicy"],
            &role,
            &spec.provider.properties,
        ),
        allow(
            "TheProfile",
            [
                "iam:AddRoleToInstanceProfile",
                "iam:CreateInstanceProfile",
                "iam:GetInstanceProfile",
                "iam:GetRole",
                "iam:GetRolePolicy",
                "iam:TagRole",
            ],
            role_and_profile_arns(&spec.cluster),
        ),
        allow_passing("GiveManagersTheirRole", role),
    ];
    if let Some(arns) = managed_policies(&spec.provider.properties) {
        statements.push(allow_detaching(&spec.cluster));
        if !arns.is_empty() {
            let only_these = json!({ "ArnEquals": { "iam:PolicyARN": arns } });
            statements.push(allow_if(
                "AttachPolicies",
                "iam:AttachRolePolicy",
                role_arn(&spec.cluster),
                only_these,
            ));
        }
    }
    statements.extend(reads_stacks(lookups));
    document(statements)
}

/// Returns the EC2 actions that answer the data sources of a graph.
fn actions_of_lookups(lookups: &BTreeMap<String, Field>) -> impl Iterator<Item = &'static str> {
    let actions = [
        ("image", "DescribeImages"),
        ("vpc", "DescribeVpcs"),
        ("subnets", "DescribeSubnets"),
        ("security_group", "DescribeSecurityGroups"),
    ];
    let is_used = |name: &str| {
        lookups
            .keys()
            .any(|key| key.starts_with(&format!("aws.{name}(")))
    };
    actions
        .into_iter()
        .filter(move |(name, _)| is_used(name))
        .map(|(_, action)| action)
}

/// Returns the statement for `meta.aws.stack`, if a graph uses that.
fn reads_stacks(lookups: &BTreeMap<String, Field>) -> Option<Value> {
    lookups
        .keys()
        .any(|key| key.starts_with("aws.stack."))
        .then(|| {
            allow(
                "ReadStacks",
                "cloudformation:DescribeStacks",
                "arn:aws:cloudformation:*:*:stack/*",
            )
        })
}

/// Returns a statement that allows actions on a role, if the role has or gets the permissions
/// boundary of the file.
fn within_boundary(sid: &str, actions: &[&str], role: &str, provider: &Properties) -> Value {
    let Some(boundary) = boundary_of(provider) else {
        return allow(sid, actions, role);
    };
    let actions = [actions, &["iam:PutRolePermissionsBoundary"]].concat();
    allow_if(
        sid,
        actions,
        role,
        equals("iam:PermissionsBoundary", boundary),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy_of(cluster: &str, types: &BTreeSet<String>) -> Value {
        document(managers_of(cluster, "eu-west-1", types, &BTreeSet::new()))
    }

    fn demo() -> Value {
        policy_of("demo", &["t3.small".to_owned()].into())
    }

    #[test]
    fn managers_delete_no_volume_and_make_no_network() {
        let policy = demo().to_string();
        for never in [
            "ec2:Delete",
            "Vpc",
            "CreateSubnet\"",
            "CreateRole",
            "RolePolicy",
            "\"*\"]",
        ] {
            assert!(!policy.contains(never), "{never}");
        }
        // The limit of a managed policy, which a permissions boundary is.
        assert!(policy.len() < 6_144, "{}", policy.len());
    }

    #[test]
    fn older_policy_lacks_new_permissions() {
        let now = demo();
        let without = |what: &str| read(&now.to_string().replace(what, "")).expect("a policy");
        assert!(allows_all(&now, &now));
        let before = without("\"ec2:StopInstances\",");
        assert!(!allows_all(&before, &now));
        assert!(
            allows_all(&now, &before),
            "what a later version allows is not taken away"
        );
        assert!(!allows_all(&policy_of("other", &types_allowed(&now)), &now));
        let mut other = before.clone();
        other["Statement"][0]["Sid"] = json!("ByHand");
        let whole = completed(Some(other.clone()), now.clone());
        assert!(
            allows_all(&whole, &now) && allows_all(&whole, &other),
            "what was allowed by hand stays"
        );
        assert_eq!(completed(None, now.clone()), now);
    }

    #[test]
    fn only_administrator_writes_iam_within_boundary() {
        let fields = |boundary: &str| {
            Properties::from_iter([("permissions_boundary".to_owned(), boundary.into())])
        };
        let statement = within_boundary(
            "A",
            &["iam:PutRolePolicy"],
            "role",
            &fields("arn:aws:iam::1:policy/kit"),
        );
        assert_eq!(
            statement["Condition"]["StringEquals"]["iam:PermissionsBoundary"],
            "arn:aws:iam::1:policy/kit"
        );
        assert!(
            within_boundary("A", &["iam:PutRolePolicy"], "role", &Properties::new())["Condition"]
                .is_null()
        );
    }
}
