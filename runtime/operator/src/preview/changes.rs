//! Changes that a revision makes to a cluster, as `kitc plan` lists them.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use itertools::Itertools as _;
use kit_graph::{Properties, Value};
use kit_model::{
    Address, ClusterState, GroupSpec, Inventory, Machine, MachineState, Spec, SwarmView, Wording,
};
use kit_planner::{ObservedMember, observe_members};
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
) -> Vec<PlannedChange> {
    let no_nodes = SwarmView::default();
    let mut observed = observe_members(None, inventory, &no_nodes);
    let mut list = ChangeList {
        spec,
        committed,
        inventory,
        cluster_state,
        pinned: spec.pinned_ips(),
        changes: Vec::new(),
    };
    list.add_resources();
    list.add_volumes();
    for group in spec.groups.values() {
        let before = committed.and_then(|committed| committed.groups.get(&group.name));
        for address in &Vec::from_iter(group.addresses()) {
            let node_changes = before
                .map(|before| node_changes(before, group, address))
                .unwrap_or_default();
            let member = observed.remove(address).unwrap_or_default();
            let (terminating, machines): (Vec<_>, Vec<_>) = member.live().partition(is_terminating);
            if machines.is_empty() {
                let newest = member
                    .machines
                    .iter()
                    .rev()
                    .max_by_key(|machine| machine.ownership.generation);
                list.add_missing_member(group, address, terminating.last().or(newest).copied());
            } else {
                list.add_live_member(group, address, &machines, &node_changes);
            }
        }
    }
    for (address, member) in observed {
        if member.newest().is_some() {
            list.add_removed_member(address, &member);
        }
    }
    list.changes
}

fn is_terminating(machine: &&Machine) -> bool {
    machine.state == MachineState::ShuttingDown
}

/// The changes found so far, and the inputs of [`changes`].
struct ChangeList<'a> {
    spec: &'a Spec,
    committed: Option<&'a Spec>,
    inventory: &'a Inventory,
    cluster_state: Option<&'a ClusterState>,

    pinned: Arc<BTreeSet<IpAddr>>,

    changes: Vec<PlannedChange>,
}

impl ChangeList<'_> {
    fn add(&mut self, address: &Address, change: ChangeKind, why: String) {
        // Operations of another revision are not those of `spec`.
        let intent = self
            .cluster_state
            .filter(|state| state.revision == self.spec.revision)
            .and_then(|state| state.intent(address));
        let under_way = intent.is_some();
        self.changes.push(PlannedChange {
            address: address.clone(),
            change,
            why,
            under_way,
        });
    }

    fn volume_id(&self, address: &Address) -> Option<&str> {
        self.inventory
            .volume_of(address)
            .map(|volume| volume.id.as_str())
    }

    fn add_resources(&mut self) {
        for resource in &self.spec.resources {
            match self.inventory.resource(&resource.address) {
                None => self.add(
                    &resource.address,
                    ChangeKind::Create,
                    format!("create {}", resource.instance.kind),
                ),
                Some(found) if found.content != resource.content => {
                    let before = self
                        .committed
                        .and_then(|committed| committed.resource(&resource.address));
                    let after = &resource.instance.properties;
                    let fields = before
                        .map(|it| changed_fields(&it.instance.properties, after))
                        .unwrap_or_default();
                    self.add(&resource.address, ChangeKind::Update, fields);
                }
                Some(_) => {}
            }
        }
    }

    fn add_volumes(&mut self) {
        for after in self.spec.volumes() {
            let address = &after.address;
            let is_data = address.owner().is_some();
            match self
                .committed
                .and_then(|committed| committed.volume(address))
            {
                Some(before) if before.properties != after.properties => {
                    let address = if is_data {
                        address.clone()
                    } else {
                        Address::new(format!("{address}.volume"))
                    };
                    self.add(
                        &address,
                        ChangeKind::Update,
                        changed_fields(before.properties, after.properties),
                    );
                }
                None if is_data && self.volume_id(address).is_none() => {
                    self.add(address, ChangeKind::Create, "create volume".to_owned())
                }
                _ => {}
            }
        }
    }

    /// Says what a new machine does with the volume of its member. Empty without a volume.
    fn volume_note(&self, group: &GroupSpec, address: &Address) -> String {
        let has_left = self
            .cluster_state
            .and_then(|cluster_state| cluster_state.services.get(&group.name))
            .is_some_and(|members| {
                address
                    .within_group()
                    .is_some_and(|id| !members.contains_key(id))
            });
        // A member that joins a service again gets the data of the others.
        match self.volume_id(address) {
            None => String::new(),
            Some(id) if has_left => format!("; retires volume {id}"),
            Some(id) => self.inventory.wording().choose(
                format!("; keeps volume {id}"),
                "; keeps Docker's data".into(),
            ),
        }
    }

    fn add_missing_member(&mut self, group: &GroupSpec, address: &Address, gone: Option<&Machine>) {
        let wording = self.inventory.wording();
        let keeps = self.volume_note(group, address);
        let lost = gone
            .map(|machine| {
                wording.choose(
                    format!("; machine {} is gone", machine.id),
                    "; Docker is stopped".into(),
                )
            })
            .unwrap_or_default();
        let create = match wording {
            Wording::Hosts => "set up host",
            _ if self.spec.has_volume(address) && keeps.is_empty() => "create machine and volume",
            _ => "create machine",
        };
        self.add(
            address,
            ChangeKind::Create,
            format!("{create}{lost}{keeps}"),
        );
    }

    fn add_live_member(
        &mut self,
        group: &GroupSpec,
        address: &Address,
        machines: &[&Machine],
        node_changes: &str,
    ) {
        let Self {
            spec,
            committed,
            inventory,
            ..
        } = *self;
        let member = spec.members.get(address);
        let keeps = self.volume_note(group, address);
        let own = spec.ip_of(address);
        let mut ips = machines.iter().filter_map(|machine| machine.ip);
        let of_another = ips.find(|ip| Some(*ip) != own && self.pinned.contains(ip));
        let is_outdated = |machine: &&Machine| match inventory.is_unreachable(&machine.id) {
            true => committed
                .is_some_and(|committed| committed.content_of(address) != spec.content_of(address)),
            false => Some(&machine.ownership.content) != spec.content_of(address),
        };
        if let (Some(surplus), Some(survivor)) = (
            machines.iter().find(|it| is_outdated(it)),
            machines
                .iter()
                .find(|it| member.is_none() && !is_outdated(it)),
        ) {
            self.add(
                address,
                ChangeKind::Replace,
                format!("delete machine {}, and keep {}", surplus.id, survivor.id),
            );
        } else if machines.iter().any(is_outdated) {
            let differs = machine_changes(committed, spec, address);
            let why = match self.inventory.self_reported {
                true => format!("stop Docker, run `setup` and start Docker again: {differs}"),
                false if group.max_surge.of(group.count) > 0 => {
                    format!("replace machine, the new one first: {differs}")
                }
                false => format!("replace machine: {differs}{keeps}"),
            };
            self.add(address, ChangeKind::Replace, why);
        } else if let Some(ip) = of_another {
            let replace = inventory
                .wording()
                .choose("replace machine", "stop Docker and set up host");
            let why = format!("{replace}: its IP {ip} belongs to another member{keeps}");
            self.add(address, ChangeKind::Replace, why);
        } else if !node_changes.is_empty() {
            self.add(
                address,
                ChangeKind::Update,
                format!("update node: {node_changes}"),
            );
        } else if let Some(fields) =
            committed.and_then(|committed| changes_in_place(committed, spec, address))
        {
            self.add(
                address,
                ChangeKind::Update,
                format!(
                    "update {}: {fields} changed",
                    inventory.wording().choose("machine", "host")
                ),
            );
        }
    }

    fn add_removed_member(&mut self, address: &Address, member: &ObservedMember<'_>) {
        let ids = member.live().map(|machine| &machine.id).join(", ");
        let keeps = self
            .volume_id(address)
            .map(|id| format!("; volume {id} is kept"))
            .unwrap_or_default();
        let why = match self.inventory.self_reported {
            true => {
                "drain its node, remove it from the Swarm and stop Docker; the host and its data are kept".to_owned()
            }
            false => format!("delete machine {ids}{keeps}"),
        };
        self.add(address, ChangeKind::Delete, why);
        if let Some(deletion) = self.changes.last_mut() {
            deletion.under_way |= member.live().any(|machine| is_terminating(&machine));
        }
    }
}

/// Returns the names of the fields that change while the machine keeps running, if there are any.
fn changes_in_place(committed: &Spec, spec: &Spec, address: &Address) -> Option<String> {
    let fields =
        kit_model::changes_in_place(committed.machine_of(address)?, spec.machine_of(address)?)
            .join(", ");
    Some(fields).filter(|fields| !fields.is_empty())
}

/// The fields of a member's machine that differ between two revisions.
fn machine_changes(committed: Option<&Spec>, spec: &Spec, address: &Address) -> String {
    let (before, after) = (
        committed.and_then(|it| it.machine_of(address)),
        spec.machine_of(address),
    );
    let fields = match (&before, &after) {
        (Some(before), Some(after)) => changed_fields(&before.properties, &after.properties),
        _ => String::new(),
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
        false => fields,
    }
}

fn changed_fields(before: &Properties, after: &Properties) -> String {
    before
        .keys()
        .chain(after.keys())
        .sorted()
        .dedup()
        .filter_map(|name| {
            let (before, after) = (before.get(name), after.get(name));
            (before != after).then(|| match (before.and_then(short), after.and_then(short)) {
                (Some(before), Some(after)) => format!("{name} {before} -> {after}"),
                _ => format!("{name} changed"),
            })
        })
        .join(", ")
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

/// The settings of a node that differ between two revisions.
fn node_changes(before: &GroupSpec, after: &GroupSpec, address: &Address) -> String {
    let (old, new) = (before.labels_of(address), after.labels_of(address));
    let names = old.keys().chain(new.keys()).sorted().dedup();
    let change = |name: &String| {
        let [from, to] = [old, new].map(|labels| labels.get(name).map_or("none", String::as_str));
        format!("label {name} {from} -> {to}")
    };
    let differs = names.filter(|name| old.get(*name) != new.get(*name));
    let mut changed: Vec<String> = differs.map(change).collect();
    let (from, to) = (
        before.availability_of(address),
        after.availability_of(address),
    );
    if from != to && before.tasks != after.tasks {
        changed.push(format!("tasks {} -> {}", before.tasks, after.tasks));
    } else if from != to {
        changed.push(format!("availability {from:?} -> {to:?}").to_lowercase());
    }
    changed.join(", ")
}
