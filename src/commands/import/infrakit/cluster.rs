//! Combines the groups of a document to one cluster with one provider, one network and one group of
//! managers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use itertools::Itertools as _;
use kit_lang::KEYWORDS;

use super::groups::{Allocation, Group, Role};
use super::machines::Provider;
use super::report::{Outcome, Report, Section};

/// Names that the file declares itself, and reserved names without a keyword.
const RESERVED_NAMES: [&str; 14] = [
    "name",
    "admins",
    "image",
    "machine_type",
    "volume_size",
    "net",
    "node",
    "aws",
    "docker",
    "sim",
    "swarm",
    "plain",
    "it",
    "meta",
];

/// Number of addresses at the start of a subnet that EC2 reserves.
const RESERVED_HOSTS: u32 = 4;

/// Position in the subnet of the first IP address that Kit assigns.
const FIRST_HOST: usize = 101;

#[derive(Debug)]
pub(super) struct Cluster {
    pub(super) name: String,
    pub(super) provider: Provider,
    /// Availability zone of EC2.
    pub(super) zone: Option<String>,
    pub(super) network: Ipv4Net,
    pub(super) subnet: Ipv4Net,
    /// Fields of the machine that all groups start from.
    pub(super) node: Vec<Field>,
    pub(super) groups: Vec<Part>,
    /// Setup scripts by name.
    pub(super) scripts: Vec<(String, Vec<String>)>,
}

/// Name of a field, and the source code of its value.
pub(super) type Field = (&'static str, String);

/// Group of the cluster.
#[derive(Debug)]
pub(super) struct Part {
    /// Groups of the document that it contains.
    pub(super) places: Vec<Section>,
    pub(super) name: String,
    pub(super) role: Role,
    /// Fields that differ from the common machine.
    pub(super) machine: Vec<Field>,
    /// Labels of the Swarm nodes.
    pub(super) labels: Vec<(String, String)>,
    pub(super) without_drain: bool,
    /// Number of machines, if they are not named.
    pub(super) count: Option<u64>,
    pub(super) members: Vec<Member>,
}

#[derive(Debug)]
pub(super) struct Member {
    pub(super) id: String,
    pub(super) ip: Option<Ipv4Addr>,
    pub(super) volume: bool,
    /// Fields that differ from the group's machine.
    pub(super) machine: Vec<Field>,
}

pub(super) fn assemble(report: &mut Report, groups: Vec<Group>, name: Option<&str>) -> Cluster {
    let first = groups
        .iter()
        .find(|group| group.is_manager())
        .or(groups.first());
    let provider = first.map_or(Provider::Sim, |group| group.machine.provider);
    let (groups, others): (Vec<_>, Vec<_>) = groups
        .into_iter()
        .partition(|group| group.machine.provider == provider);
    for group in others {
        report.notes.retain(|note| note.place != group.place);
        report.place = group.place;
        let why = "a cluster has one provider; create a separate file for this group";
        report.note(Outcome::NotConverted, &group.at, why);
    }
    report.place = Section::Cluster;
    let named = groups
        .iter()
        .flat_map(|group| &group.machine.labels)
        .find(|(name, _)| {
            ["infrakit.clustername", "infrakit.cluster.name"]
                .contains(&name.to_ascii_lowercase().as_str())
        });
    // An invalid name is reported when the file is checked.
    let name = name.map_or_else(
        || named.map_or("imported".to_owned(), |(_, name)| host_name(name)),
        str::to_owned,
    );
    let ips: Vec<Ipv4Addr> = ids(&groups).filter_map(|id| id.parse().ok()).collect();
    let machines = groups.iter().map(|group| match &group.allocation {
        Allocation::Size(size) => *size,
        Allocation::Ids(ids) => ids.len() as u64,
    });
    let subnet = subnet(&ips, machines.sum());
    let network = Ipv4Net::new(subnet.addr(), subnet.prefix_len().min(16))
        .unwrap_or(subnet)
        .trunc();
    let zone = zone(report, &groups);
    let mut cluster = Cluster {
        name,
        provider,
        zone,
        network,
        subnet,
        node: Vec::new(),
        groups: Vec::new(),
        scripts: Vec::new(),
    };
    add_groups(report, &mut cluster, &groups, &ips);
    cluster
}

fn ids(groups: &[Group]) -> impl Iterator<Item = &str> {
    groups
        .iter()
        .flat_map(|group| match &group.allocation {
            Allocation::Size(_) => [].iter(),
            Allocation::Ids(ids) => ids.iter(),
        })
        .map(|(id, _)| id.as_str())
}

/// Returns the smallest common subnet with room for the machines. If there is none, the check of
/// the file reports it.
fn subnet(ips: &[Ipv4Addr], machines: u64) -> Ipv4Net {
    let (address, prefixes): (_, &[u8]) = match ips.first() {
        Some(first) => (*first, &[24, 20, 16, 12]),
        None => (Ipv4Addr::new(10, 0, 16, 0), &[20, 16, 12]),
    };
    let around = |prefix: u8| Ipv4Net::new(address, prefix).unwrap_or_default().trunc();
    let fits = |net: &Ipv4Net| {
        let has_room = machines + (FIRST_HOST as u64) < 1 << (32 - net.prefix_len());
        let is_usable = |ip: &Ipv4Addr| {
            net.contains(ip)
                && u32::from(*ip) - u32::from(net.network()) >= RESERVED_HOSTS
                && *ip != net.broadcast()
        };
        has_room && ips.iter().all(is_usable)
    };
    prefixes
        .iter()
        .map(|prefix| around(*prefix))
        .find(fits)
        .unwrap_or_else(|| around(8))
}

fn zone(report: &mut Report, groups: &[Group]) -> Option<String> {
    let mut zones = groups
        .iter()
        .filter_map(|group| group.machine.zone.as_ref());
    let (zone, _) = zones.next()?;
    report.place = Section::Network;
    for (_, at) in zones.filter(|(other, _)| other != zone) {
        let why = format!(
            "the network is in one zone, {zone}; another zone needs a component with its own network"
        );
        report.note(Outcome::Changed, at, why);
    }
    report.place = Section::Cluster;
    Some(zone.clone())
}

fn add_groups(report: &mut Report, cluster: &mut Cluster, groups: &[Group], used: &[Ipv4Addr]) {
    let leader = groups.iter().position(Group::is_manager);
    let Some(first) = groups.get(leader.unwrap_or(0)) else {
        return;
    };
    if leader.is_none() {
        let why =
            "no group has managers; add a group with the role swarm.Manager and set it as `leader`";
        report.note(Outcome::Changed, &first.at, why);
    }
    let mut taken = BTreeSet::from(RESERVED_NAMES.map(str::to_owned));
    let names: Vec<String> = groups
        .iter()
        .map(|group| unique(&mut taken, identifier(&group.id), '_'))
        .collect();
    let all_fields: Vec<Vec<Field>> = groups
        .iter()
        .map(|group| fields(cluster, group, &mut taken))
        .collect();
    cluster.node = all_fields[leader.unwrap_or(0)].clone();
    if groups.iter().any(|group| labels(group) != labels(first)) {
        cluster.node.retain(|(name, _)| *name != "labels");
    }
    let mut ips = cluster
        .subnet
        .hosts()
        .skip(FIRST_HOST - 1)
        .filter(|ip| !used.contains(ip));
    let mut managers: Option<usize> = None;
    for ((group, name), fields) in groups.iter().zip(names).zip(&all_fields) {
        report.place = group.place;
        let managers_part = managers
            .filter(|_| group.is_manager())
            .and_then(|index| cluster.groups.get_mut(index));
        let (count, mut members) = match group.allocation {
            Allocation::Size(size) if !group.is_manager() => (Some(size), Vec::new()),
            _ => {
                let before = managers_part.as_ref().map_or(0, |part| part.members.len());
                (None, members(report, group, before, &mut ips))
            }
        };
        // Managers of further groups join the first one.
        if let Some(part) = managers_part {
            let why = format!(
                "all managers are in one group, {}, with its node labels",
                part.name
            );
            report.note(Outcome::Changed, &group.at, why);
            let mut taken = part
                .members
                .iter()
                .map(|member| member.id.clone())
                .collect();
            for member in &mut members {
                member.id = unique(&mut taken, std::mem::take(&mut member.id), '-');
                member.machine = difference(&all_fields[leader.unwrap_or(0)], fields);
            }
            part.places.push(group.place);
            part.members.extend(members);
            continue;
        }
        if group.is_manager() {
            managers = Some(cluster.groups.len());
        }
        if name != group.id {
            report.note(Outcome::Changed, &group.at, format!("renamed to {name}"));
        }
        cluster.groups.push(Part {
            places: vec![group.place],
            name,
            role: group.flavor.role,
            machine: difference(&cluster.node, fields),
            labels: group.flavor.labels.clone(),
            without_drain: group.without_drain,
            count,
            members,
        });
    }
    report.place = Section::Cluster;
}

/// Returns the members of a group. `before` is the number of managers in earlier groups.
fn members(
    report: &mut Report,
    group: &Group,
    before: usize,
    ips: &mut impl Iterator<Item = Ipv4Addr>,
) -> Vec<Member> {
    let letter = match group.flavor.role {
        Role::Manager => 'm',
        Role::Worker => 'w',
        Role::Plain => 'n',
    };
    let ids = match &group.allocation {
        Allocation::Ids(ids) => ids,
        Allocation::Size(size) => {
            let why = "managers need names, fixed IP addresses and volumes; Kit assigned them";
            report.note(Outcome::Changed, &group.at, why);
            let member = |(number, ip)| Member {
                id: format!("m{number}"),
                ip: Some(ip),
                volume: true,
                machine: Vec::new(),
            };
            return (1..=*size).zip(ips).map(member).collect();
        }
    };
    if group.is_manager() && ids.iter().any(|(id, _)| !group.has_volume(id)) {
        let why =
            "managers need a volume, which keeps the state of the Swarm when a machine is replaced";
        report.note(Outcome::Changed, &group.at, why);
    }
    let mut taken = BTreeSet::new();
    let mut members = Vec::new();
    for (index, (id, at)) in ids.iter().enumerate() {
        let ip = id.parse().ok();
        let name = if ip.is_some() {
            format!("{letter}{}", before + index + 1)
        } else {
            host_name(id)
        };
        if ip.is_none() {
            report.note(
                Outcome::Changed,
                at,
                "not an IPv4 address, so it is only a name; the machine gets another IP",
            );
        }
        let ip = ip.or_else(|| if group.is_manager() { ips.next() } else { None });
        let volume = group.is_manager() || group.has_volume(id);
        members.push(Member {
            id: unique(&mut taken, name, '-'),
            ip,
            volume,
            machine: Vec::new(),
        });
    }
    members
}

/// Returns the labels of a group's machines, without those of InfraKit itself.
fn labels(group: &Group) -> BTreeMap<&str, &str> {
    let labels = group
        .machine
        .labels
        .iter()
        .map(|(name, text)| (name.as_str(), text.as_str()));
    labels
        .filter(|(name, _)| !name.to_ascii_lowercase().starts_with("infrakit."))
        .collect()
}

/// Returns the fields of a group's machine. Adds its setup script to the cluster.
fn fields(cluster: &mut Cluster, group: &Group, taken: &mut BTreeSet<String>) -> Vec<Field> {
    let machine = &group.machine;
    let image = match (&machine.image, machine.provider) {
        (Some(image), _) => quoted(image),
        (None, Provider::Sim) => quoted("debian-13"),
        (None, _) => "image".to_owned(),
    };
    let mut fields = vec![("image", image)];
    if machine.provider == Provider::Aws {
        fields.push((
            "type",
            machine
                .kind
                .as_deref()
                .map_or("machine_type".to_owned(), quoted),
        ));
    }
    fields.extend(machine.key.as_deref().map(|key| ("key", quoted(key))));
    fields.extend(machine.memory.map(|bytes| {
        let (unit, name) = if bytes % (1 << 30) == 0 {
            (1 << 30, "GiB")
        } else {
            (1 << 20, "MiB")
        };
        ("memory", format!("{}{name}", bytes.div_ceil(unit)))
    }));
    let script = &group.flavor.script;
    if !script.is_empty() {
        let known = cluster
            .scripts
            .iter()
            .find(|(_, lines)| lines == script)
            .map(|(name, _)| name.clone());
        let name = known.unwrap_or_else(|| {
            let name = unique(taken, format!("setup_{}", identifier(&group.id)), '_');
            cluster.scripts.push((name.clone(), script.clone()));
            name
        });
        fields.push(("setup", name));
    }
    let labels = labels(group);
    if !labels.is_empty() {
        fields.push(("labels", map(labels)));
    }
    fields
}

/// Returns the fields that change a machine with the fields `base` to one with the fields `wanted`.
fn difference(base: &[Field], wanted: &[Field]) -> Vec<Field> {
    let changed = wanted.iter().filter(|field| !base.contains(field)).cloned();
    let removed = base
        .iter()
        .filter(|(name, _)| !wanted.iter().any(|(other, _)| other == name));
    changed
        .chain(removed.map(|(name, _)| {
            (
                *name,
                if *name == "labels" { "{}" } else { "none" }.to_owned(),
            )
        }))
        .collect()
}

/// Formats a string literal.
pub(super) fn quoted(text: &str) -> String {
    format!("\"{}\"", kit_lang::string_escape::escape(text))
}

/// Formats a map of strings.
pub(super) fn map<'t>(pairs: impl IntoIterator<Item = (&'t str, &'t str)>) -> String {
    let is_name =
        |key: &str| key.chars().all(|c| c.is_ascii_lowercase() || c == '_') && !key.is_empty();
    let entry = |(key, value): (&str, &str)| {
        let key = if is_name(key) {
            key.to_owned()
        } else {
            quoted(key)
        };
        format!("{key} = {}", quoted(value))
    };
    format!("{{ {} }}", pairs.into_iter().map(entry).join(", "))
}

/// Converts to a host name: lower-case letters, digits and hyphens, starting with a letter.
fn host_name(text: &str) -> String {
    let name = text
        .to_ascii_lowercase()
        .replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    let name = name.trim_matches('-');
    if name.starts_with(|c: char| c.is_ascii_lowercase()) {
        name.to_owned()
    } else {
        format!("n{name}")
    }
}

/// Converts to the name of a declaration.
fn identifier(text: &str) -> String {
    let name = host_name(text).replace('-', "_");
    if KEYWORDS.iter().any(|keyword| keyword.word == name) {
        format!("{name}_group")
    } else {
        name
    }
}

/// Adds a number to the name if it is taken.
fn unique(taken: &mut BTreeSet<String>, name: String, separator: char) -> String {
    let numbered = (2..).map(|number| format!("{name}{separator}{number}"));
    let free = std::iter::once(name.clone())
        .chain(numbered)
        .find(|name| !taken.contains(name))
        .unwrap_or(name);
    taken.insert(free.clone());
    free
}
