//! Machines, as InfraKit's instance plugins describe them.

use super::json::{Node, Object, Position};
use super::report::{Outcome, Report, Section};

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum Provider {
    Aws,
    Docker,
    #[default]
    Sim,
}

impl Provider {
    /// Returns the name of the provider's module.
    pub(super) const fn module(self) -> &'static str {
        match self {
            Self::Aws => "aws",
            Self::Docker => "docker",
            Self::Sim => "sim",
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Machine {
    pub(super) provider: Provider,
    pub(super) image: Option<String>,
    /// Instance type.
    pub(super) kind: Option<String>,
    pub(super) key: Option<String>,
    /// Memory in bytes.
    pub(super) memory: Option<u64>,
    /// Availability zone.
    pub(super) zone: Option<(String, Position)>,
    pub(super) labels: Vec<(String, String)>,
}

const OWN_NETWORK: &str = "Kit creates a network for the cluster";

pub(super) fn read(report: &mut Report, node: Node) -> Option<Machine> {
    let (name, at, properties) = report.plugin(node)?;
    let mut properties = report.fields(properties);
    let mut machine = Machine::default();
    match name
        .trim_start_matches("instance-")
        .split('/')
        .next()
        .unwrap_or_default()
    {
        "aws" | "ec2-instance" => ec2(report, &mut properties, &mut machine),
        "docker" => docker(report, &mut properties, &mut machine),
        "terraform" => terraform(report, &mut properties, &mut machine, &at),
        "vagrant" => {
            machine.image = report.optional_string(properties.take("Box"));
            use_simulated_cloud(report, &at, "Vagrant");
        }
        "simulator" | "file" => {}
        other => use_simulated_cloud(report, &at, other),
    }
    labels(report, properties.take("Tags"), &mut machine);
    report.note_rest(properties);
    Some(machine)
}

fn use_simulated_cloud(report: &mut Report, at: &Position, what: &str) {
    let why = format!(
        "Kit has no provider for {what}, so the file uses the simulated cloud. For containers on this host, use std/docker"
    );
    report.note(Outcome::Changed, at, why);
}

fn labels(report: &mut Report, node: Option<Node>, machine: &mut Machine) {
    if let Some(node) = node {
        machine.labels.extend(report.strings(node));
    }
}

fn network(report: &mut Report, fields: &mut Object, names: &[&str]) {
    let place = std::mem::replace(&mut report.place, Section::Network);
    for name in names {
        report.note_field(fields, name, Outcome::Changed, OWN_NETWORK);
    }
    report.place = place;
}

fn ec2(report: &mut Report, fields: &mut Object, machine: &mut Machine) {
    machine.provider = Provider::Aws;
    let mut input = report.fields(fields.take("RunInstancesInput"));
    machine.image = report.optional_string(input.take("ImageId"));
    machine.kind = report.optional_string(input.take("InstanceType"));
    machine.key = report.optional_string(input.take("KeyName"));
    let mut placement = report.fields(input.take("Placement"));
    machine.zone = zone(report, placement.take("AvailabilityZone"));
    report.note_rest(placement);
    network(
        report,
        &mut input,
        &[
            "NetworkInterfaces",
            "SubnetId",
            "SecurityGroupIds",
            "SecurityGroups",
        ],
    );
    // The plugin creates one instance per request, and sets its IP address to the logical ID.
    for name in ["MinCount", "MaxCount", "PrivateIpAddress"] {
        input.take(name);
    }
    for (name, why) in [
        (
            "UserData",
            "Kit has its own user data; move other commands to the machine's `setup`",
        ),
        (
            "IamInstanceProfile",
            "Kit gives managers the permissions that they need, and workers none",
        ),
        (
            "BlockDeviceMappings",
            "the root disk is that of the image; persistent data belongs on a member's volume",
        ),
    ] {
        report.note_field(&mut input, name, Outcome::NotConverted, why);
    }
    report.note_rest(input);
}

fn zone(report: &mut Report, node: Option<Node>) -> Option<(String, Position)> {
    let node = node?;
    Some((report.string(&node, "an availability zone")?, node.at))
}

fn docker(report: &mut Report, fields: &mut Object, machine: &mut Machine) {
    machine.provider = Provider::Docker;
    let mut config = report.fields(fields.take("Config"));
    machine.image = report.optional_string(config.take("Image"));
    labels(report, config.take("Labels"), machine);
    report.note_rest(config);
    let mut host = report.fields(fields.take("HostConfig"));
    machine.memory = host
        .take("Memory")
        .and_then(|node| report.number(&node, "a number of bytes"));
    report.note_rest(host);
    network(report, fields, &["NetworkAttachments"]);
}

/// Reads a Terraform resource: its `type` and `value`, or `resource` with the type as its only
/// field.
fn terraform(report: &mut Report, fields: &mut Object, machine: &mut Machine, at: &Position) {
    let resource = match fields.take("resource") {
        Some(resource) => report.fields(Some(resource)).into_rest().next(),
        None => report
            .optional_string(fields.take("type"))
            .zip(fields.take("value")),
    };
    let mut value = match resource {
        Some((kind, value)) if kind == "aws_instance" => report.fields(Some(value)),
        _ => return use_simulated_cloud(report, at, "this Terraform resource"),
    };
    machine.provider = Provider::Aws;
    machine.image = literal(report, value.take("ami"));
    machine.kind = literal(report, value.take("instance_type"));
    machine.key = literal(report, value.take("key_name"));
    machine.zone =
        zone(report, value.take("availability_zone")).filter(|(zone, _)| !zone.contains("${"));
    network(
        report,
        &mut value,
        &["subnet_id", "vpc_security_group_ids", "security_groups"],
    );
    for (name, node) in report.fields(value.take("tags")).into_rest() {
        machine
            .labels
            .extend(literal(report, Some(node)).map(|text| (name, text)));
    }
    report.note_field(
        &mut value,
        "connection",
        Outcome::NotNeeded,
        "Kit needs no connection to set up a machine",
    );
    value.take("private_ip");
    report.note_rest(value);
}

/// Returns a string that is not a Terraform expression.
fn literal(report: &mut Report, node: Option<Node>) -> Option<String> {
    let node = node?;
    let text = report.string(&node, "a string")?;
    if text.contains("${") {
        report.note(
            Outcome::Changed,
            &node.at,
            "Terraform computes this value; set it here",
        );
        return None;
    }
    Some(text)
}
