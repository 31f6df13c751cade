//! Source code of the converted cluster, with notes as comments.

use itertools::Itertools as _;

use super::cluster::{Cluster, Part, map, quoted};
use super::groups::Role;
use super::machines::Provider;
use super::report::{Note, Outcome, Section, by_reason};

pub(super) fn file(cluster: &Cluster, notes: &[Note], document: &str) -> String {
    let mut text = format!(
        "## Imported from the InfraKit groups in {}.\n\n",
        one_line(document)
    );
    let provider = cluster.provider.module();
    let has = |role: Role| cluster.groups.iter().any(|group| group.role == role);
    let mut modules = vec![provider];
    modules.extend(has(Role::Plain).then_some("plain"));
    modules.extend((has(Role::Manager) || has(Role::Worker)).then_some("swarm"));
    modules.sort_unstable();
    for module in modules {
        text += &format!("use std/{module}\n");
    }
    text += &format!(
        "\n## Name and tag of all resources of this cluster.\nparam name: string = {}\n",
        quoted(&cluster.name)
    );
    for (param, declaration) in [
        (
            "image",
            "## Image of the machines. The document does not contain it.\nparam image: string",
        ),
        (
            "machine_type",
            "## Type of the machines. The document does not contain it.\nparam machine_type: string",
        ),
        (
            "volume_size",
            "## Size of each volume. The document does not contain it.\nparam volume_size: bytes = 20GiB",
        ),
    ] {
        if uses(cluster, param) {
            text += &format!("\n{declaration}\n");
        }
    }
    let is_on_ec2 = cluster.provider == Provider::Aws;
    if is_on_ec2 {
        text += "\n## Addresses that operators log in from. Without them, port 22 is closed.\nparam admins: list<cidr> = []\n";
    }
    let leader = cluster
        .groups
        .iter()
        .find(|group| group.role == Role::Manager);
    // Groups that were not converted have their notes here.
    let is_converted = |place: Section| {
        cluster
            .groups
            .iter()
            .any(|group| group.places.contains(&place))
    };
    text += &comments(notes, |place| {
        place != Section::Network && !is_converted(place)
    });
    text += &format!(
        "cluster {{\n  name = name\n  provider = {provider}.Provider {{ {} }}\n",
        region(cluster)
    );
    if let Some(leader) = leader {
        text += &format!("  leader = {}\n", leader.name);
    }
    text += "}\n";
    text += &comments(notes, |place| place == Section::Network);
    text += &format!(
        "resource net = {provider}.Network {{\n  cidr = {}\n  subnet = {}\n",
        cluster.network, cluster.subnet
    );
    if let Some(zone) = &cluster.zone {
        text += &format!("  zone = {}\n", quoted(zone));
    }
    if is_on_ec2 {
        text += "  allow = [for from in admins { { port = 22, from = from } }]\n";
    }
    text += "}\n";
    for (name, lines) in &cluster.scripts {
        let lines = lines
            .iter()
            .map(|line| format!("  {line}").trim_end().to_owned())
            .join("\n");
        text += &format!("\nlet {name} = sh\"\"\"\n{lines}\n\"\"\"\n");
    }
    text += &format!("\nlet node = {provider}.Machine {{\n");
    for (name, value) in &cluster.node {
        text += &format!("  {name} = {value}\n");
    }
    text += "  network = net\n}\n";
    for part in &cluster.groups {
        text += &comments(notes, |place| part.places.contains(&place));
        text += &group(part);
    }
    if let Some((leader, first)) = leader.and_then(|leader| Some((leader, leader.members.first()?)))
    {
        let member = match first.id.contains('-') {
            true => format!("members[{}]", quoted(&first.id)),
            false => first.id.clone(),
        };
        text += &format!("\noutput entry = {}.{member}.ip\n", leader.name);
    }
    // Text with syntax errors is not formatted. The check of the file reports them.
    kit_lang::format(&text).unwrap_or(text)
}

fn region(cluster: &Cluster) -> String {
    if cluster.provider != Provider::Aws {
        return String::new();
    }
    let region = cluster
        .zone
        .as_deref()
        .map(|zone| zone.trim_end_matches(|c: char| c.is_ascii_lowercase()));
    format!(
        "region = {}",
        region.map_or("meta.aws.region".to_owned(), quoted)
    )
}

fn uses(cluster: &Cluster, param: &str) -> bool {
    let members = || cluster.groups.iter().flat_map(|group| &group.members);
    let fields = cluster
        .node
        .iter()
        .chain(cluster.groups.iter().flat_map(|group| &group.machine));
    (param == "volume_size" && members().any(|member| member.volume))
        || fields
            .chain(members().flat_map(|member| &member.machine))
            .any(|(_, value)| value == param)
}

fn group(part: &Part) -> String {
    let role = match part.role {
        Role::Manager => "swarm.Manager",
        Role::Worker => "swarm.Worker",
        Role::Plain => "plain.Node",
    };
    let list = |fields: &[(&str, String)]| {
        fields
            .iter()
            .map(|(name, value)| format!("{name} = {value}"))
            .join(", ")
    };
    let mut text = format!("group {}: {role} {{\n", part.name);
    text += &match part.machine.is_empty() {
        true => "  machine = node\n".to_owned(),
        false => format!("  machine = node with {{ {} }}\n", list(&part.machine)),
    };
    if let Some(count) = part.count {
        text += &format!("  count = {count}\n");
    }
    // An empty map says that the labels of the machine are not meant for the node.
    let has_machine_labels = part.machine.iter().any(|(name, _)| *name == "labels");
    if !part.labels.is_empty() || has_machine_labels && part.role != Role::Plain {
        let labels = part
            .labels
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        text += &format!("  labels = {}\n", map(labels));
    }
    if part.role == Role::Worker {
        // InfraKit replaces one machine at a time.
        let drain = if part.without_drain {
            ", drain = 0s"
        } else {
            ""
        };
        text += &format!("  update = {{ max_unavailable = 1{drain} }}\n");
    }
    if !part.members.is_empty() {
        text += "\n";
    }
    for member in &part.members {
        let mut fields = Vec::new();
        fields.extend(member.ip.map(|ip| ("ip", ip.to_string())));
        fields.extend(
            member
                .volume
                .then(|| ("volume", "{ size = volume_size }".to_owned())),
        );
        fields.extend(member.machine.clone());
        let id = if member.id.contains('-') {
            quoted(&member.id)
        } else {
            member.id.clone()
        };
        text += &format!("  member {id} {{ {} }}\n", list(&fields));
    }
    text + "}\n"
}

/// Formats the notes of some places as comments, after an empty line.
fn comments(notes: &[Note], is_here: impl Fn(Section) -> bool) -> String {
    let mut text = "\n".to_owned();
    for (outcome, title) in [
        (Outcome::NotConverted, "Not converted"),
        (Outcome::Changed, "Changed"),
    ] {
        let reasons = by_reason(
            notes
                .iter()
                .filter(|note| note.outcome == outcome && is_here(note.place)),
        );
        if !reasons.is_empty() {
            text += &format!("# {title}:\n");
        }
        for (why, notes) in reasons {
            for note in notes {
                text += &format!("#   line {}: {}\n", note.line, one_line(&note.path));
            }
            text += &format!("#     {}\n", one_line(why));
        }
    }
    text
}

/// Replaces control characters, which could end a comment.
fn one_line(text: &str) -> String {
    text.replace(char::is_control, " ")
}
