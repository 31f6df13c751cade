//! Changes that a revision makes to a cluster, as `kitc plan` lists them.

use std::collections::{BTreeMap, BTreeSet};

use kit_graph::{Properties, Value};
use kit_model::{Address, ClusterState, GroupSpec, Inventory, Machine, MachineState, Spec};
use serde::Serialize;

/// A planned change of one member, slot or resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PlannedChange {
    /// The member, slot or resource.
    pub address: Address,
    /// Kind of the change.
    pub change: ChangeKind,
    /// The changed fields and the fate of its volume: `type small -> medium; keeps volume vol-1`.
    pub why: String,
    /// True if the change has begun.
    pub under_way: bool,
}

/// Kind of a change of a member, slot or resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ChangeKind {
    /// It does not exist, or its machine is gone.
    Create,
    /// It is a node of the Swarm already, and keeps running.
    Adopt,
    /// Its node or its configuration changes, and its machine keeps running.
    Update,
    /// It gets a new machine and keeps its name, IP address and volume.
    Replace,
    /// The revision no longer contains it.
    Delete,
}

/// Returns the changes that `spec` makes, in order of address. `committed` is the revision that it
/// replaces.
pub(crate) fn changes(
    spec: &Spec,
    committed: Option<&Spec>,
    inventory: &Inventory,
    cluster_state: Option<&ClusterState>,
    has_hosts: bool,
) -> Vec<PlannedChange> {
    let mut live: BTreeMap<&Address, Vec<&Machine>> = BTreeMap::new();
    let mut gone: BTreeMap<&Address, &Machine> = BTreeMap::new();
    for machine in &inventory.machines {
        let address = &machine.ownership.address;
        match machine.state {
            MachineState::Terminated => {
                let newest = gone.entry(address).or_insert(machine);
                if machine.ownership.generation > newest.ownership.generation {
                    *newest = machine;
                }
            }
            MachineState::ShuttingDown => _ = gone.insert(address, machine),
            _ => live.entry(address).or_default().push(machine),
        }
    }
    let terminating: BTreeSet<&Address> = gone
        .values()
        .filter(|one| one.state == MachineState::ShuttingDown)
        .map(|one| &one.ownership.address)
        .collect();
    let volume = |address: &Address| {
        inventory
            .volume_of(address)
            .map(|volume| volume.id.as_str())
    };
    let mut changes = Vec::new();
    let mut add = |address: &Address, change, why: String| {
        // Operations of another revision are not those of `spec`.
        let intent = cluster_state
            .filter(|cluster_state| cluster_state.revision == spec.revision)
            .and_then(|cluster_state| cluster_state.intent(address));
        let under_way =
            intent.is_some() || change == ChangeKind::Delete && terminating.contains(address);
        changes.push(PlannedChange {
            address: address.clone(),
            change,
            why,
            under_way,
        });
    };
    for resource in &spec.resources {
        match inventory
            .resources
            .iter()
            .find(|found| found.address == resource.address)
        {
            None => add(
                &resource.address,
                ChangeKind::Create,
                format!("create {}", resource.instance.kind),
            ),
            Some(found) if found.content != resource.content => {
                let mut before = committed.iter().flat_map(|committed| &committed.resources);
                let before = before.find(|before| before.address == resource.address);
                let after = &resource.instance.properties;
                let fields = before
                    .map(|it| changed_fields(&it.instance.properties, after))
                    .unwrap_or_default();
                add(&resource.address, ChangeKind::Update, fields.join(", "));
            }
            Some(_) => {}
        }
    }
    for after in spec.volumes() {
        let address = &after.address;
        let is_data = address.owner().is_some();
        match committed.and_then(|committed| committed.volume(address)) {
            Some(before) if before.properties != after.properties => {
                let address = if is_data {
                    address.clone()
                } else {
                    Address::new(format!("{address}.volume"))
                };
                add(
                    &address,
                    ChangeKind::Update,
                    changed_fields(before.properties, after.properties).join(", "),
                );
            }
            None if is_data && volume(address).is_none() => {
                add(address, ChangeKind::Create, "create volume".to_owned())
            }
            _ => {}
        }
    }
    let pinned = spec.pinned_ips();
    for group in spec.groups.values() {
        let before = committed.and_then(|committed| committed.groups.get(&group.name));
        let node_changes = before
            .map(|before| node_changes(before, group))
            .unwrap_or_default();
        for address in &Vec::from_iter(group.addresses()) {
            let member = spec.members.get(address);
            let has_left = cluster_state
                .and_then(|cluster_state| cluster_state.services.get(&group.name))
                .is_some_and(|members| {
                    address
                        .within_group()
                        .is_some_and(|id| !members.contains_key(id))
                });
            // A member that joins a service again gets the data of the others.
            let fate = if has_left { "retires" } else { "keeps" };
            let keeps = volume(address)
                .map(|id| format!("; {fate} volume {id}"))
                .unwrap_or_default();
            let gone = gone.remove(address);
            let Some(machines) = live.remove(address) else {
                let lost = gone
                    .map(|machine| format!("; machine {} is gone", machine.id))
                    .unwrap_or_default();
                let new = member.is_some_and(|member| member.volume.is_some()) && keeps.is_empty();
                let new = if new { " and volume" } else { "" };
                add(
                    address,
                    ChangeKind::Create,
                    format!("create machine{new}{lost}{keeps}"),
                );
                continue;
            };
            let own = member.and_then(|member| member.ip);
            let mut ips = machines.iter().filter_map(|machine| machine.ip);
            let of_another = ips.find(|ip| Some(*ip) != own && pinned.contains(ip));
            let is_outdated = |machine: &&Machine| match inventory.is_unreachable(&machine.id) {
                true => committed.is_some_and(|committed| {
                    committed.content_of(address) != spec.content_of(address)
                }),
                false => Some(&machine.ownership.content) != spec.content_of(address),
            };
            if let (Some(surplus), Some(survivor)) = (
                machines.iter().find(|it| is_outdated(it)),
                machines
                    .iter()
                    .find(|it| member.is_none() && !is_outdated(it)),
            ) {
                add(
                    address,
                    ChangeKind::Replace,
                    format!("delete machine {}, and keep {}", surplus.id, survivor.id),
                );
            } else if machines.iter().any(is_outdated) {
                let differs = machine_changes(committed, spec, address);
                let why = match has_hosts {
                    true => format!("stop Docker, run `setup` and start Docker again: {differs}"),
                    false if group.max_surge.of(group.count) > 0 => {
                        format!("replace machine, the new one first: {differs}")
                    }
                    false => format!("replace machine: {differs}{keeps}"),
                };
                add(address, ChangeKind::Replace, why);
            } else if let Some(ip) = of_another {
                let why = format!("replace machine: its IP {ip} belongs to another member{keeps}");
                add(address, ChangeKind::Replace, why);
            } else if !node_changes.is_empty() {
                add(
                    address,
                    ChangeKind::Update,
                    format!("update node: {node_changes}"),
                );
            } else if let Some(fields) =
                committed.and_then(|committed| changes_in_place(committed, spec, address))
            {
                add(
                    address,
                    ChangeKind::Update,
                    format!("update machine: {fields} changed"),
                );
            }
        }
    }
    let leaving = gone
        .into_iter()
        .filter(|(_, machine)| machine.state == MachineState::ShuttingDown);
    let leaving = leaving.map(|(address, machine)| (address, vec![machine]));
    for (address, machines) in live.into_iter().chain(leaving) {
        if spec.content_of(address).is_some() {
            continue;
        }
        let ids: Vec<&str> = machines.iter().map(|machine| machine.id.as_str()).collect();
        let keeps = volume(address)
            .map(|id| format!("; volume {id} is kept"))
            .unwrap_or_default();
        let why = match has_hosts {
            true => {
                "drain its node, remove it from the Swarm and stop Docker; the host and its data are kept".to_owned()
            }
            false => format!("delete machine {}{keeps}", ids.join(", ")),
        };
        add(address, ChangeKind::Delete, why);
    }
    changes
}

/// Returns the names of the fields that change while the machine keeps running, if there are any.
fn changes_in_place(committed: &Spec, spec: &Spec, address: &Address) -> Option<String> {
    let fields =
        kit_model::changes_in_place(committed.machine_of(address)?, spec.machine_of(address)?);
    Some(fields.collect::<Vec<_>>().join(", ")).filter(|fields| !fields.is_empty())
}

/// The fields of a member's machine that differ between two revisions.
fn machine_changes(committed: Option<&Spec>, spec: &Spec, address: &Address) -> String {
    let (before, after) = (
        committed.and_then(|it| it.machine_of(address)),
        spec.machine_of(address),
    );
    let fields = match (&before, &after) {
        (Some(before), Some(after)) => changed_fields(&before.properties, &after.properties),
        _ => Vec::new(),
    };
    // The machine's hash includes the fingerprints of its secrets.
    let secret = before == after
        && committed.is_some_and(|it| it.content_of(address) != spec.content_of(address));
    let service = |spec: &Spec| {
        spec.group_of(address)
            .and_then(|group| group.service.clone())
    };
    match fields.is_empty() {
        true if committed.and_then(service) != service(spec) => "its service changed".to_owned(),
        true if secret => "a secret changed".to_owned(),
        true => "created from an earlier revision".to_owned(),
        false => fields.join(", "),
    }
}

fn changed_fields(before: &Properties, after: &Properties) -> Vec<String> {
    let names: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let changed = names.into_iter().filter_map(|name| {
        let (before, after) = (before.get(name), after.get(name));
        (before != after).then(|| match (before.and_then(short), after.and_then(short)) {
            (Some(before), Some(after)) => format!("{name} {before} -> {after}"),
            _ => format!("{name} changed"),
        })
    });
    changed.collect()
}

/// A value of one word. Longer ones are not shown.
fn short(value: &Value) -> Option<String> {
    match value {
        Value::Bool(value) => Some(value.to_string()),
        Value::Int(value) => Some(value.to_string()),
        Value::String(text) if text.chars().count() <= 40 => Some(text.clone()),
        _ => None,
    }
}

/// The settings of a group's nodes that differ between two revisions.
fn node_changes(before: &GroupSpec, after: &GroupSpec) -> String {
    let names: BTreeSet<&String> = before.labels.keys().chain(after.labels.keys()).collect();
    let of = |group: &GroupSpec, name: &String| {
        group
            .labels
            .get(name)
            .map_or("none".to_owned(), Clone::clone)
    };
    let differs = names
        .into_iter()
        .filter(|name| before.labels.get(*name) != after.labels.get(*name));
    let mut changed: Vec<String> = differs
        .map(|name| format!("label {name} {} -> {}", of(before, name), of(after, name)))
        .collect();
    if before.tasks != after.tasks {
        changed.push(format!("tasks {} -> {}", before.tasks, after.tasks));
    }
    changed.join(", ")
}
