//! Groups of a document, with the flavors that define their role.

use std::collections::BTreeSet;

use super::json::{Node, Object, Position, Value};
use super::machines::{self, Machine};
use super::report::{Outcome, Report, Section};
use crate::codes;

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Manager,
    Worker,
    #[default]
    Plain,
}

/// Machines of a group.
#[derive(Debug)]
pub(super) enum Allocation {
    Size(u64),
    Ids(Vec<(String, Position)>),
}

/// Combined flavors of a group.
#[derive(Debug, Default)]
pub(super) struct Flavor {
    pub(super) role: Role,
    /// Labels of the Swarm nodes.
    pub(super) labels: Vec<(String, String)>,
    /// Logical IDs with an attached volume; `*` is all of them.
    attachments: Vec<(String, Position)>,
    /// Lines of the setup script.
    pub(super) script: Vec<String>,
}

#[derive(Debug)]
pub(super) struct Group {
    pub(super) place: Section,
    pub(super) id: String,
    pub(super) at: Position,
    pub(super) allocation: Allocation,
    pub(super) machine: Machine,
    pub(super) flavor: Flavor,
    /// True if nodes are not drained before an update.
    pub(super) without_drain: bool,
}

impl Group {
    /// Returns true if the member has a volume.
    pub(super) fn has_volume(&self, id: &str) -> bool {
        self.flavor
            .attachments
            .iter()
            .any(|(member, _)| member == "*" || member == id)
    }

    pub(super) fn is_manager(&self) -> bool {
        self.flavor.role == Role::Manager
    }
}

/// Reads a document: a list of groups, or one group.
pub(super) fn read(report: &mut Report, document: Node) -> Vec<Group> {
    let items = match document.value {
        Value::List(items) => items,
        _ => vec![document],
    };
    let mut groups = Vec::new();
    for (number, node) in items.into_iter().enumerate() {
        report.place = Section::Group(number);
        groups.extend(group(report, node));
    }
    report.place = Section::Cluster;
    groups
}

fn group(report: &mut Report, node: Node) -> Option<Group> {
    let at = node.at.clone();
    let mut fields = report.object(node, "a group")?;
    for name in ["Plugin", "kind"] {
        let Some(plugin) = fields.take(name) else {
            continue;
        };
        let plugin = report.string(&plugin, "the name of a plugin")?;
        if !plugin.to_ascii_lowercase().starts_with("group") {
            report.note(
                Outcome::NotConverted,
                &at,
                format!("`{plugin}` is not a group"),
            );
            return None;
        }
    }
    let mut id = report.fields(fields.take("metadata")).take("name");
    // InfraKit nests the properties once or twice.
    while let Some(properties) = fields.take("Properties") {
        id = fields.take("ID").or(id);
        let outer = std::mem::replace(
            &mut fields,
            report.object(properties, "the properties of a group")?,
        );
        report.note_rest(outer);
    }
    let Some(id_node) = id else {
        report.error(
            codes::NOT_GROUPS,
            &at,
            format!("{}: group without an `ID`", at.path),
        );
        return None;
    };
    let id = report.string(&id_node, "the ID of a group")?;
    report.check_unique("group ID", &id, &id_node.at);
    let parts = ["Allocation", "Instance", "Flavor"].map(|name| {
        let part = fields.take(name);
        if part.is_none() {
            report.error(
                codes::NOT_GROUPS,
                &id_node.at,
                format!("group \"{id}\" has no `{name}`"),
            );
        }
        part
    });
    let [allocation, instance, flavor] = parts;
    let allocation = allocation.and_then(|node| self::allocation(report, node));
    let machine = instance.and_then(|node| machines::read(report, node));
    let mut combined = Flavor::default();
    let mut machine = machine?;
    self::flavor(report, flavor?, &mut combined, &mut machine);
    let allocation = allocation?;
    note_attachments(report, &allocation, &combined);
    let without_drain = updating(report, fields.take("Updating"));
    report.note_rest(fields);
    Some(Group {
        place: report.place,
        id,
        at: id_node.at,
        allocation,
        machine,
        flavor: combined,
        without_drain,
    })
}

fn allocation(report: &mut Report, node: Node) -> Option<Allocation> {
    let at = node.at.clone();
    let mut fields = report.object(node, "an object with `Size` or `LogicalIDs`")?;
    let allocation = match (fields.take("Size"), fields.take("LogicalIDs")) {
        (Some(size), None) => Allocation::Size(report.number(&size, "a number of machines")?),
        (None, None) => Allocation::Size(0),
        (None, Some(ids)) => {
            let mut named = Vec::new();
            for node in report.list(ids, "a list of logical IDs") {
                if let Some(id) = report.string(&node, "a logical ID") {
                    report.check_unique("logical ID", &id, &node.at);
                    named.push((id, node.at));
                }
            }
            Allocation::Ids(named)
        }
        (Some(_), Some(_)) => {
            report.error(
                codes::NOT_GROUPS,
                &at,
                format!("{}: expected either `Size` or `LogicalIDs`", at.path),
            );
            return None;
        }
    };
    report.note_rest(fields);
    Some(allocation)
}

/// Adds a flavor, or each flavor of a combination.
fn flavor(
    report: &mut Report,
    node: Node,
    flavor: &mut Flavor,
    machine: &mut Machine,
) -> Option<()> {
    let (name, at, properties) = report.plugin(node)?;
    let name = name.trim_start_matches("flavor-");
    if name.starts_with("combo") {
        let properties = properties?;
        let flavors = match &properties.value {
            Value::Object(_) => report.fields(Some(properties)).take("Flavors")?,
            _ => properties,
        };
        for part in report.list(flavors, "a list of flavors") {
            self::flavor(report, part, flavor, machine);
        }
        return Some(());
    }
    let mut fields = report.fields(properties);
    match name {
        "swarm/manager" => flavor.role = Role::Manager,
        "swarm/worker" => flavor.role = Role::Worker,
        "vanilla" => {}
        other => {
            let why = format!("Kit does not install {other}; the image must contain it");
            report.note(Outcome::NotConverted, &at, why);
        }
    }
    common_fields(report, &mut fields, flavor, machine);
    report.note_rest(fields);
    Some(())
}

fn common_fields(
    report: &mut Report,
    fields: &mut Object,
    flavor: &mut Flavor,
    machine: &mut Machine,
) {
    for (name, outcome, why) in [
        (
            "SwarmJoinIP",
            Outcome::NotNeeded,
            "machines know the IP addresses of all managers",
        ),
        (
            "Docker",
            Outcome::NotNeeded,
            "managers use the local Docker socket",
        ),
        (
            "InitScriptTemplateURL",
            Outcome::NotConverted,
            "Kit boots machines and joins them to the Swarm; move other commands to the machine's `setup`",
        ),
    ] {
        report.note_field(fields, name, outcome, why);
    }
    if let Some(node) = fields.take("EngineLabels") {
        let why =
            "now node labels: replace `engine.labels` by `node.labels` in placement constraints";
        report.note(Outcome::Changed, &node.at, why);
        flavor.labels.extend(report.strings(node));
    }
    if let Some(node) = fields.take("Init") {
        script(report, node, flavor);
    }
    if let Some(node) = fields.take("Tags") {
        machine.labels.extend(report.strings(node));
    }
    let Some(node) = fields.take("Attachments") else {
        return;
    };
    let members = match node.value {
        Value::List(_) => vec![("*".to_owned(), node)],
        _ => report.fields(Some(node)).into_rest().collect(),
    };
    for (member, list) in members {
        let attached = report.list(list, "a list of attachments");
        flavor.attachments.extend(
            attached
                .into_iter()
                .map(|attachment| (member.clone(), attachment.at)),
        );
    }
}

/// True if a line of a script calls a `docker` command that only the node of a Swarm can run.
fn needs_swarm(line: &str) -> bool {
    let words: Vec<&str> = line.split_whitespace().collect();
    words.windows(2).any(|pair| match pair {
        [
            "docker",
            "config" | "node" | "secret" | "service" | "stack" | "swarm",
        ] => true,
        ["docker", "network"] => line.contains("overlay"),
        _ => false,
    })
}

/// Adds the lines of a script. They are not rendered, because scripts may contain `{{`.
fn script(report: &mut Report, node: Node, flavor: &mut Flavor) {
    let at = node.at.clone();
    let mut lines = Vec::new();
    for line in report.list(node, "a list of lines") {
        let Value::String(text) = &line.value else {
            report.unexpected(&line, "a line of a script");
            continue;
        };
        for text in text.split('\n') {
            if needs_swarm(text) {
                let why = format!(
                    "the node joins the Swarm after its `setup`: run this once on a manager: {}",
                    text.trim()
                );
                report.note(Outcome::NotConverted, &line.at, &why);
            } else {
                lines.push(text.to_owned());
            }
        }
    }
    if lines.is_empty() {
        return;
    }
    let is_shell = lines
        .first()
        .is_none_or(|line| !line.starts_with("#!") || line.trim_end().ends_with("sh"));
    if !is_shell
        || lines.iter().any(|line| {
            line.contains("\"\"\"") || line.contains(|c: char| c.is_control() && c != '\t')
        })
    {
        let why =
            "not a shell script, or it contains \"\"\" or control characters; run it in the image";
        report.note(Outcome::NotConverted, &at, why);
        return;
    }
    let why = "now the machine's `setup`, which root runs once, before the node joins the Swarm";
    report.note(Outcome::Changed, &at, why);
    flavor.script.extend(lines);
}

fn note_attachments(report: &mut Report, allocation: &Allocation, flavor: &Flavor) {
    let mut members = BTreeSet::new();
    for (member, at) in &flavor.attachments {
        let owns_volume = flavor.role == Role::Manager || matches!(allocation, Allocation::Ids(_));
        let (outcome, why) = match (owns_volume, members.insert(member)) {
            (true, true) => (
                Outcome::Changed,
                "Kit creates an empty volume of `volume_size` for each member; copy the old data to it",
            ),
            (true, false) => (Outcome::NotConverted, "a member has one volume"),
            (false, _) => (
                Outcome::NotConverted,
                "only machines with a logical ID have a volume",
            ),
        };
        report.note(outcome, at, why);
    }
}

/// Returns true if nodes are not drained before an update.
fn updating(report: &mut Report, node: Option<Node>) -> bool {
    let mut fields = report.fields(node);
    let skipped = report.optional_string(fields.take("SkipBeforeInstanceDestroy"));
    for name in ["Duration", "Count"] {
        let why = "Kit replaces the next machine after the previous one was healthy for 30 s";
        report.note_field(&mut fields, name, Outcome::Changed, why);
    }
    report.note_rest(fields);
    skipped.as_deref() == Some("drain")
}
