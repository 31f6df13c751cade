//! Changes that a revision makes to a cluster, as `kitc plan` lists them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use itertools::Itertools as _;
use kit_graph::{Properties, Value};
use kit_model::{
    Address, Approval, ClusterState, GroupSpec, Inventory, Machine, MachineState, ResourceSpec,
    Spec, SwarmView, VolumeSpec, Wording, changes_in_place,
};
use kit_planner::{ObservedMember, observe_members};
use serde::Serialize;

use self::ChangeKind::{Create, Delete, Replace, Update};
use super::values::differences;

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
    /// Docker stops on its host, and starts again after the setup.
    Restart,
    /// The revision no longer contains it.
    Delete,
}

/// Returns the changes that `spec` makes, in order of address. `committed` is the revision that it
/// replaces, and `history` has earlier ones, the newest first.
pub(super) fn changes(
    spec: &Spec,
    committed: Option<&Spec>,
    inventory: &Inventory,
    state: Option<&ClusterState>,
    history: &[&Spec],
) -> Vec<PlannedChange> {
    let planned = |address: &Address, change, why| PlannedChange {
        address: address.clone(),
        change,
        why,
        // Operations of another revision are not those of `spec`.
        under_way: state.is_some_and(|state| {
            state.revision == spec.revision && state.intent(address).is_some()
        }),
    };
    let mut changes = Vec::new();
    // The provider's settings that can change are those of the managers' role.
    if let Some((before, managers)) = committed.zip(spec.leader.as_deref())
        && kit_model::changes_in_place(&before.provider, &spec.provider)
            .next()
            .is_some()
    {
        let fields = changed_fields(&before.provider.properties, &spec.provider.properties);
        changes.push(planned(&managers.into(), Update, fields));
    }
    for ResourceSpec {
        address,
        instance,
        content,
        ..
    } in &spec.resources
    {
        changes.push(match inventory.resource(address) {
            None => planned(address, Create, format!("create {}", instance.kind)),
            Some(found) if found.content == *content => continue,
            Some(_) => {
                let before = committed.and_then(|committed| committed.resource(address));
                let fields = before.map(|before| {
                    changed_fields(&before.instance.properties, &instance.properties)
                });
                planned(address, Update, fields.unwrap_or_default())
            }
        });
    }
    for VolumeSpec {
        mut address,
        properties,
        ..
    } in spec.volumes()
    {
        let is_data = address.owner().is_some();
        changes.push(
            match committed.and_then(|committed| committed.volume(&address)) {
                Some(before) if before.properties != properties => {
                    if !is_data {
                        address = Address::new(format!("{address}.volume"));
                    }
                    planned(
                        &address,
                        Update,
                        changed_fields(before.properties, properties),
                    )
                }
                None if is_data && inventory.volume_of(&address).is_none() => {
                    planned(&address, Create, "create volume".into())
                }
                _ => continue,
            },
        );
    }
    let no_nodes = SwarmView::default();
    let mut observed = observe_members(None, inventory, &no_nodes);
    let pinned = spec.pinned_ips();
    let has_swarm = state.is_some() || kit_planner::is_formed(inventory);
    let starts_over = !has_swarm
        && spec
            .seed()
            .is_some_and(|seed| kit_planner::has_other_first_manager(seed, inventory));
    for group in spec.groups.values() {
        for address in &Vec::from_iter(group.addresses()) {
            let member = observed.remove(address).unwrap_or_default();
            let keeps = volume_note(address, inventory, state);
            let comparison = Comparison {
                before: committed.unwrap_or(spec),
                spec,
                group,
                address,
            };
            let change = comparison
                .new_machine(&member, inventory, &pinned, &keeps, history)
                .or_else(|| starts_over.then(|| (Replace, start_over(inventory.wording()))))
                .or_else(|| Some((Replace, pending_order(address, &member, state?, &keeps)?)))
                .or_else(|| Some((Update, comparison.update(inventory.wording())?)));
            changes.extend(change.map(|(change, why)| match change {
                Replace if inventory.self_reported => planned(address, ChangeKind::Restart, why),
                _ => planned(address, change, why),
            }));
        }
    }
    for (address, member) in observed {
        let ids = member.live().map(|machine| &machine.id).join(", ");
        let is_unreachable = member.live().any(|it| inventory.is_unreachable(&it.id));
        let why = match inventory.volume_of(address) {
            _ if ids.is_empty() => continue,
            _ if is_unreachable && has_swarm => REMOVE_UNREACHABLE_HOST.to_owned(),
            _ if inventory.self_reported && has_swarm => REMOVE_HOST.to_owned(),
            _ if inventory.self_reported => {
                "stop Docker; the host and its data are kept".to_owned()
            }
            Some(volume) => format!("delete machine {ids}; volume {} is kept", volume.id),
            None => format!("delete machine {ids}"),
        };
        let mut deletion = planned(address, Delete, why);
        deletion.under_way |= member.live().any(|machine| is_terminating(&machine));
        changes.push(deletion);
    }
    changes
}

/// Describes the change of a machine that was created for another first manager.
fn start_over(wording: Wording) -> String {
    let what = wording.choose(
        "replace machine",
        "stop Docker, run `setup` and start Docker again",
    );
    format!("{what}: the first manager has changed before the Swarm was initialized")
}

/// Describes an order of `kitc replace` that is not carried out yet.
fn pending_order(
    address: &Address,
    member: &ObservedMember<'_>,
    state: &ClusterState,
    keeps: &str,
) -> Option<String> {
    let mut orders = state.approvals.iter().filter(|it| it.member() == *address);
    orders.find_map(|order| match order {
        Approval::Replace { after, .. } => {
            let is_pending = member
                .live()
                .any(|machine| machine.ownership.generation < *after);
            is_pending.then(|| format!("an operator has ordered its replacement{keeps}"))
        }
        _ => order
            .is_order()
            .then(|| "an operator has ordered another volume for it".to_owned()),
    })
}

const REMOVE_HOST: &str =
    "drain its node, remove it from the Swarm and stop Docker; the host and its data are kept";

const REMOVE_UNREACHABLE_HOST: &str =
    "remove its node from the Swarm; Kit cannot log in, so stop Docker there if the host returns";

pub(super) const EVICT_HOST: &str =
    "evict its node without a drain; Docker and its containers keep running, so turn the host off";

fn is_terminating(machine: &&Machine) -> bool {
    machine.state == MachineState::ShuttingDown
}

/// Says what a new machine does with the volume of its member. Empty without a volume.
fn volume_note(address: &Address, inventory: &Inventory, state: Option<&ClusterState>) -> String {
    let members = state.and_then(|state| state.ensembles.get(address.group()));
    let has_left = members
        .zip(address.within_group())
        .is_some_and(|(members, id)| !members.contains_key(id));
    let approvals = state.iter().flat_map(|state| &state.approvals);
    let mut own = approvals.filter(|approval| approval.address() == address);
    let gets_another = own.any(|approval| match approval {
        // The leader withdraws this approval if the member is healthy.
        Approval::ReplaceVolume(_) => inventory
            .live_machines_of(address)
            .all(|it| is_terminating(&it)),
        _ => approval.restoration().is_some(),
    });
    match inventory.volume_of(address) {
        None => String::new(),
        // A member that joins an ensemble again gets the data of the others.
        Some(volume) if has_left || gets_another => format!("; retires volume {}", volume.id),
        Some(_) if inventory.self_reported => "; keeps Docker's data".into(),
        // It has no data yet, and the provider may replace it.
        Some(_) if state.is_none() && !kit_planner::is_formed(inventory) => String::new(),
        Some(volume) => format!("; keeps volume {}", volume.id),
    }
}

/// A member or slot of `group` in two revisions.
#[derive(Clone, Copy)]
struct Comparison<'a> {
    /// The committed revision. Before the first commit, it is `spec`.
    before: &'a Spec,
    spec: &'a Spec,
    group: &'a GroupSpec,
    address: &'a Address,
}

impl Comparison<'_> {
    /// Returns the creation or replacement of its machine, if it needs one. `keeps` is its
    /// [`volume_note`].
    fn new_machine(
        self,
        member: &ObservedMember<'_>,
        inventory: &Inventory,
        pinned: &BTreeSet<IpAddr>,
        keeps: &str,
        history: &[&Spec],
    ) -> Option<(ChangeKind, String)> {
        let Self {
            before,
            spec,
            group,
            address,
        } = self;
        let is_host = inventory.self_reported;
        let (terminating, machines): (Vec<_>, Vec<_>) = member.live().partition(is_terminating);
        if machines.is_empty() {
            let newest = member
                .machines
                .iter()
                .rev()
                .max_by_key(|machine| machine.ownership.generation);
            let lost = match terminating.last().or(newest) {
                None => "",
                Some(_) if is_host => "; Docker is stopped",
                Some(machine) => &format!("; machine {} is gone", machine.id),
            };
            let create = match is_host {
                true => "set up host",
                false if spec.has_volume(address) && inventory.volume_of(address).is_none() => {
                    "create machine and volume"
                }
                false => "create machine",
            };
            return Some((Create, format!("{create}{lost}{keeps}")));
        }
        if let Some((former, ip)) = before.ip_of(address).zip(spec.ip_of(address))
            && is_host
            && former != ip
        {
            let why = format!(
                "its host now has the address {ip}: Docker restarts, and joins as a new node"
            );
            return Some((Replace, why));
        }
        let (current, outdated): (Vec<&Machine>, _) = machines.iter().partition(|machine| {
            let content = match inventory.is_unreachable(&machine.id) {
                true => before.content_of(address),
                false => Some(&machine.ownership.content),
            };
            content == spec.content_of(address)
        });
        let why = match (outdated.first(), current.first()) {
            (Some(surplus), Some(survivor)) if !spec.members.contains_key(address) => {
                format!("delete machine {}, and keep {}", surplus.id, survivor.id)
            }
            (Some(machine), _) => {
                // During an update, the machine is older than the committed revision.
                let mut known = history.iter().copied();
                let origin =
                    known.find(|it| it.content_of(address) == Some(&machine.ownership.content));
                let differs = Comparison {
                    before: origin.unwrap_or(before),
                    ..self
                }
                .machine_changes();
                match is_host {
                    true => format!("stop Docker, run `setup` and start Docker again: {differs}"),
                    false if group.max_surge.of(group.count) > 0 => {
                        format!("replace machine, the new one first: {differs}")
                    }
                    false => format!("replace machine: {differs}{keeps}"),
                }
            }
            (None, _) => {
                let mut ips = machines.iter().filter_map(|machine| machine.ip);
                let ip = ips.find(|ip| Some(*ip) != spec.ip_of(address) && pinned.contains(ip))?;
                let replace = if is_host {
                    "stop Docker and set up host"
                } else {
                    "replace machine"
                };
                format!(
                    "{replace}: its IP {ip} belongs to another member or is a floating IP{keeps}"
                )
            }
        };
        Some((Replace, why))
    }

    /// Describes why its machine is outdated.
    fn machine_changes(self) -> String {
        let Self {
            before,
            spec,
            group,
            address,
        } = self;
        let (old, new) = (before.machine_of(address), spec.machine_of(address));
        if let (Some(old), Some(new)) = (old, new)
            && old.properties != new.properties
        {
            changed_fields(&old.properties, &new.properties)
        } else if before
            .group_of(address)
            .and_then(|group| group.ensemble.clone())
            != group.ensemble
        {
            "its ensemble's scripts changed".into()
        } else if before.group_of(address).is_some_and(|before| {
            (&before.docker_version, &before.docker_source)
                != (&group.docker_version, &group.docker_source)
        }) {
            "the version or source of Docker changed".into()
        } else if old == new && before.content_of(address) != spec.content_of(address) {
            // The machine's hash includes the fingerprints of its secrets.
            "a secret changed".into()
        } else {
            "created from an earlier revision".into()
        }
    }

    /// Describes the settings of its node, or else of its machine, that change while it runs.
    fn update(self, wording: Wording) -> Option<String> {
        let Self {
            before,
            spec,
            group,
            address,
        } = self;
        let old = before.group_of(address)?;
        let mut changed = Vec::new();
        for (name, sides) in differences(old.labels_of(address), group.labels_of(address)) {
            let [from, to] = sides.map(|label| label.map_or("none", String::as_str));
            changed.push(format!("label {name} {from} -> {to}"));
        }
        let [from, to] = [old, group].map(|group| group.availability_of(address));
        if from != to && old.tasks != group.tasks {
            changed.push(format!("tasks {} -> {}", old.tasks, group.tasks));
        } else if from != to {
            changed.push(format!("availability {from:?} -> {to:?}").to_lowercase());
        }
        if !changed.is_empty() {
            return Some(format!("update node: {}", changed.join(", ")));
        }
        let fields =
            changes_in_place(before.machine_of(address)?, spec.machine_of(address)?).join(", ");
        (!fields.is_empty()).then(|| {
            format!(
                "update {}: {fields} changed",
                wording.choose("machine", "host")
            )
        })
    }
}

fn changed_fields(before: &Properties, after: &Properties) -> String {
    differences(before, after)
        .map(|(name, sides)| match sides.map(|value| short(value?)) {
            [Some(before), Some(after)] => format!("{name} {before} -> {after}"),
            _ => format!("{name} changed"),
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
