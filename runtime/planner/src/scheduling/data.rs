//! Effects of a change on the data of services and containers (I29). The planner, the forecast and
//! the status all ask here.

use std::collections::BTreeSet;
use std::fmt::Display;

use itertools::Itertools as _;
use kit_model::{
    Address, Availability, ClusterState, DataLoss, GroupSpec, Inventory, LocalData, LossKind,
    Machine, MachineId, Node, NodeId, ServiceMode, SkippedSlots, Spec, SwarmService, SwarmView,
};
use rustc_hash::FxHashMap;
use serde::Serialize;

use crate::observation::members::{ObservedState, Specs};
use crate::scheduling::placement::{ends_with_promotion, has_node, may_stay, needs_pin, new_nodes};

/// Directory at which the volume of a member is mounted.
pub(super) const DOCKER_DATA: &str = "/var/lib/docker";

/// Maximum number of gaps in the slots of all groups. Each has up to 14 bytes in the cluster state.
const MAX_GAPS: usize = 64;

/// Effect of a change on the data of one service or container on one node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct DataEffect {
    pub fate: DataFate,
    /// Name of the service or container.
    pub owner: String,
    pub is_container: bool,
    /// True if the service has moved to other nodes since it wrote this data.
    pub is_old_copy: bool,
    /// Its places. Empty if they are no longer known.
    pub data: Vec<LocalData>,
    pub address: Address,
    /// The machine whose end deletes it.
    #[serde(skip)]
    pub machine: Option<MachineId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum DataFate {
    /// Its member gets an empty or older volume, and takes no task until an operator decides.
    Replaced,
    /// Its disk is deleted with the machine.
    Deleted,
    /// Its disk stays, but its owner loses that node, and would start without it.
    LeftBehind,
    /// Its disk stays, and its owner waits for the node.
    Kept,
}

impl DataEffect {
    /// True if it needs the consent of an operator.
    #[must_use]
    pub fn is_loss(&self) -> bool {
        self.fate != DataFate::Kept
    }

    /// Returns what an operator consents to. `None` if the data is kept.
    #[must_use]
    pub fn loss(&self) -> Option<DataLoss> {
        let kind = match (&self.machine, self.fate) {
            (_, DataFate::Kept) => return None,
            (_, DataFate::Replaced) => LossKind::Replaced,
            (Some(machine), _) => LossKind::Deleted(machine.clone()),
            (None, _) => LossKind::LeftBehind,
        };
        Some(DataLoss {
            owner: self.owner.clone(),
            address: self.address.clone(),
            kind,
        })
    }

    /// True if both differ only in their node.
    #[must_use]
    pub fn is_like(&self, other: &Self) -> bool {
        (self.fate, &self.owner, self.is_old_copy, &self.data)
            == (other.fate, &other.owner, other.is_old_copy, &other.data)
    }

    /// Describes the data of effects that differ only in their node: `volume db on workers.1`.
    #[must_use]
    pub fn describe_places(effects: &[Self]) -> String {
        let Some(first) = effects.first() else {
            return String::new();
        };
        let data = Vec::from_iter(first.data.iter().map(ToString::to_string)).join(" and ");
        let data = if data.is_empty() { "its data" } else { &data };
        let nodes = shortened(effects.iter().map(|effect| &effect.address), ", ");
        format!(
            "{}{data} on {nodes}",
            if first.is_old_copy {
                "an earlier copy of "
            } else {
                ""
            }
        )
    }
}

/// Data on the nodes of one observation.
#[derive(Clone, Copy)]
pub(crate) struct DataView<'a> {
    pub(crate) observed: &'a ObservedState<'a>,
    pub(crate) specs: &'a Specs,
}

/// True if the data that `service` uses, or will use when it runs again, is on `node`.
pub(super) fn lives_on(service: &SwarmService, node: &Node) -> bool {
    homes_of(service).any(|home| *home == node.id)
}

fn homes_of(service: &SwarmService) -> impl Iterator<Item = &NodeId> {
    let is_stopped = service.pin.is_none() && service.task_nodes().next().is_none();
    service
        .task_nodes()
        .chain(service.pin.iter().flat_map(|pin| pin.nodes.values()))
        .chain(service.used_nodes.iter().take_while(move |_| is_stopped))
}

/// Returns [`ObservedState::data_owners`].
fn data_owners(services: &[SwarmService]) -> FxHashMap<NodeId, Vec<(usize, bool)>> {
    let mut by_node: FxHashMap<_, Vec<_>> = FxHashMap::default();
    for (index, service) in services
        .iter()
        .enumerate()
        .filter(|(_, it)| !it.data.is_empty())
    {
        let copies = service.used_nodes.iter().map(|node| (node, false));
        for (node, lives_there) in homes_of(service).map(|node| (node, true)).chain(copies) {
            let owners = by_node.entry(node.clone()).or_default();
            if owners.last().is_none_or(|(last, _)| *last != index) {
                owners.push((index, lives_there));
            }
        }
    }
    by_node
}

/// True if a service without tasks has a copy on the node with its label, and `node` lacks that.
fn has_followed_label(service: &SwarmService, node: &Node, swarm: &SwarmView) -> bool {
    let mut copies = service.used_nodes.iter().filter_map(|id| swarm.node(id));
    service.pin.is_none()
        && service.task_nodes().next().is_none()
        && !service
            .constraints()
            .all(|it| it.allows_labels(&node.labels))
        && copies.any(|other| service.fits(other))
}

impl<'a> DataView<'a> {
    /// Returns the nodes whose disks exist. The node of a host may work although the listing lacks the
    /// host.
    pub(crate) fn nodes(self) -> impl Iterator<Item = (&'a Address, &'a Node)> {
        let nodes = self
            .observed
            .swarm
            .nodes
            .iter()
            .filter(move |node| self.has_disk(node));
        nodes.filter_map(|node| Some((node.address.as_ref()?, node)))
    }

    fn has_disk(self, node: &Node) -> bool {
        self.observed.inventory.self_reported || self.machine_of(node).is_some()
    }

    /// Returns the machine on which a node runs or ran, unless it is terminated.
    pub(crate) fn machine_of(self, node: &Node) -> Option<&'a Machine> {
        self.observed
            .member(node.address.as_ref()?)
            .live()
            .find(|machine| node.generation == Some(machine.ownership.generation))
    }

    /// True if Docker's volumes and containers outlive the machine of `address`.
    pub(crate) fn keeps_docker_data(self, address: &Address) -> bool {
        let observed = self.observed;
        observed.inventory.self_reported
            || observed.spec.has_volume(address)
            || observed.member(address).volume().is_some()
    }

    /// Returns what the end of `machine` does to its data at `place`.
    fn fate_of(self, place: &LocalData, machine: &Machine) -> DataFate {
        let (wanted, address) = (self.observed.spec, &machine.ownership.address);
        let is_on_data_volume = |spec: &Spec| {
            let mount = || {
                spec.volume(&address.data_volume())?
                    .properties
                    .get("mount")?
                    .as_str()
            };
            mount().is_some_and(|mount| place.is_in(mount))
        };
        let is_in_docker = matches!(place, LocalData::Volume(_)) || place.is_in(DOCKER_DATA);
        if self.observed.inventory.self_reported
            || (is_in_docker && self.keeps_docker_data(address))
        {
            DataFate::Kept
        } else if !self
            .specs
            .with_content(address, &machine.ownership.content)
            .is_some_and(is_on_data_volume)
        {
            DataFate::Deleted
        } else if wanted.contains(address) && !is_on_data_volume(wanted) {
            DataFate::LeftBehind
        } else {
            DataFate::Kept
        }
    }

    /// True if the revision takes `node` away from a service, and it could then start on another one.
    pub(crate) fn moves_away(self, service: &SwarmService, node: &Node) -> bool {
        let ObservedState { spec, swarm, .. } = *self.observed;
        let is_usable = service.fits(node) && node.availability != Availability::Drain;
        let is_awaited = || service.is_pinned_to(&node.id) || !has_node(service, swarm);
        let other_fits = |other: &Node| {
            // A service that does not run may have several copies, and keeps one of them.
            may_stay(service, other, spec)
                && (is_usable || !lives_on(service, other) || service.pin.is_some())
        };
        matches!(service.mode, ServiceMode::Replicated(_))
            && !may_stay(service, node, spec)
            && lives_on(service, node)
            && (is_usable || is_awaited())
            && (service.has_data_per_slot()
                || ends_with_promotion(service, node, spec)
                || swarm.nodes.iter().any(other_fits)
                || new_nodes(service, swarm, spec) > 0)
    }

    /// Returns the effects of the revision's settings on the data of `node`, and those of the end of
    /// its machine if that `ends`.
    pub(crate) fn effects(self, node: &Node, ends: bool) -> Vec<DataEffect> {
        let Some(address) = node.address.as_ref().filter(|_| self.has_disk(node)) else {
            return Vec::new();
        };
        let swarm = self.observed.swarm;
        let ending = self.machine_of(node).filter(|_| ends);
        let fate_of = |place| ending.map_or(DataFate::Kept, |machine| self.fate_of(place, machine));
        let worst_effect = |owner: &str, data: &'a [LocalData]| {
            let fate = data.iter().map(fate_of).min()?;
            Some(DataEffect {
                fate,
                owner: owner.to_owned(),
                is_container: true,
                is_old_copy: false,
                data: data
                    .iter()
                    .filter(|place| fate_of(place) == fate)
                    .cloned()
                    .collect(),
                address: address.clone(),
                machine: ending
                    .filter(|_| fate == DataFate::Deleted)
                    .map(|machine| machine.id.clone()),
            })
        };
        let containers = swarm.containers.get(&node.id).into_iter().flatten();
        let mut effects = Vec::from_iter(
            containers.filter_map(|container| worst_effect(&container.name, &container.data)),
        );
        let services = swarm.workload.services();
        let owners = self
            .observed
            .data_owners
            .get_or_init(|| data_owners(services));
        for &(index, lives_there) in owners.get(&node.id).into_iter().flatten() {
            let service = &services[index];
            let is_home = lives_there && !has_followed_label(service, node, swarm);
            if (is_home || service.used_nodes.contains(&node.id))
                && let Some(mut effect) = worst_effect(&service.name, service.data_on(&node.id))
            {
                effect.is_container = false;
                effect.is_old_copy = !is_home && service.mode != ServiceMode::Global;
                if self.moves_away(service, node) {
                    effect.fate = effect.fate.min(DataFate::LeftBehind);
                }
                effects.extend((is_home || effect.is_loss()).then_some(effect));
            }
        }
        // Also that of containers and global services, which start nowhere else.
        for effect in effects
            .iter_mut()
            .filter(|_| !self.observed.spec.contains(address))
        {
            effect.fate = effect.fate.min(DataFate::LeftBehind);
        }
        effects
    }

    /// True if the removal of a slot would delete data.
    pub(crate) fn has_data(self, address: &Address) -> bool {
        self.observed
            .member(address)
            .nodes
            .iter()
            .any(|node| !self.effects(node, true).is_empty())
    }

    /// Returns other slots for a group with a count, if it needs them. A failed machine that Kit keeps
    /// makes room for a new slot, and a slot without data is removed instead of one with data.
    pub(crate) fn better_slots(
        self,
        group: &GroupSpec,
        state: &ClusterState,
    ) -> Option<SkippedSlots> {
        let observed = self.observed;
        let should_stay = |address: &&&Address| {
            let member = observed.member(address);
            address.group() == group.name
                && state.intent(address).is_none()
                && member.live().any(|machine| {
                    member.node_of(machine).is_some_and(Node::is_ready)
                        && !state.guard.kept.contains_key(&machine.id)
                })
                && self.has_data(address)
        };
        let staying = Vec::from_iter(
            observed
                .removed
                .iter()
                .filter(should_stay)
                .filter_map(|address| address.slot()),
        );
        if !group.members.is_empty() || (staying.is_empty() && state.guard.kept.is_empty()) {
            return None;
        }
        let address_of = |slot: &u32| Address::of_slot(&group.name, *slot);
        let is_kept = |slot: &u32| {
            let mut live = observed.member(&address_of(slot)).live().peekable();
            live.peek().is_some() && live.all(|machine| state.guard.kept.contains_key(&machine.id))
        };
        let usable = group.skipped.slots(u32::MAX).filter(|slot| !is_kept(slot));
        let mut slots = BTreeSet::from_iter(usable.take(group.count as usize));
        let staying = Vec::from_iter(staying.into_iter().filter(|slot| !slots.contains(slot)));
        let empty = slots
            .iter()
            .rev()
            .copied()
            .filter(|slot| !self.has_data(&address_of(slot)));
        for (with_data, empty) in Vec::from_iter(staying.into_iter().zip(empty)) {
            slots.remove(&empty);
            slots.insert(with_data);
        }
        let is_same = group.skipped.slots(group.count).eq(slots.iter().copied());
        let skipped = SkippedSlots::between(slots);
        (!is_same && gaps_fit(state, &group.name, &skipped)).then_some(skipped)
    }
}

/// Returns the gaps of `group` without these slots, if the cluster state has space for them.
pub(crate) fn slots_without(
    state: &ClusterState,
    group: &GroupSpec,
    leaving: &[Address],
) -> Option<SkippedSlots> {
    let leaving = BTreeSet::from_iter(leaving.iter().filter_map(Address::slot));
    let slots = group.skipped.slots(group.count);
    let skipped = SkippedSlots::between(slots.filter(|slot| !leaving.contains(slot)));
    gaps_fit(state, &group.name, &skipped).then_some(skipped)
}

/// True if the cluster state has space for these gaps in the slots of `group`.
pub(crate) fn gaps_fit(state: &ClusterState, group: &str, skipped: &SkippedSlots) -> bool {
    let others = state.skipped.iter().filter(|(name, _)| *name != group);
    skipped.gaps() + others.map(|(_, skipped)| skipped.gaps()).sum::<usize>() <= MAX_GAPS
}

/// Gives `state` the slots that its controller will choose, so that nodes without data are removed
/// first.
pub fn choose_slots(
    specs: &Specs,
    inventory: &Inventory,
    swarm: &SwarmView,
    state: &mut ClusterState,
) {
    let Some(spec) = specs.committed(state) else {
        return;
    };
    let observed = &ObservedState::new(&spec, inventory, swarm);
    for group in spec.groups.values() {
        let skipped = DataView { observed, specs }.better_slots(group, state);
        state
            .skipped
            .extend(skipped.map(|skipped| (group.name.clone(), skipped)));
    }
}

/// Returns the data that the failure of its machine would delete, or that Docker would then leave
/// behind, the worst first.
#[must_use]
pub fn data_at_risk(
    specs: &Specs,
    spec: &Spec,
    inventory: &Inventory,
    swarm: &SwarmView,
) -> Vec<DataEffect> {
    let view = DataView {
        observed: &ObservedState::new(spec, inventory, swarm),
        specs,
    };
    let mut risks = Vec::new();
    // The condition of a node that the revision removes names its data.
    for (_, node) in view.nodes().filter(|(address, _)| spec.contains(address)) {
        for mut effect in view.effects(node, true) {
            let mut services = swarm.workload.services().iter();
            if services.any(|service| {
                service.name == effect.owner && needs_pin(service, node, swarm, spec)
            }) {
                effect.fate = effect.fate.min(DataFate::LeftBehind);
            }
            // Its service has moved away, and waits for another member.
            let is_old_copy = effect.fate == DataFate::LeftBehind
                && swarm.workload.services().iter().any(|service| {
                    service.name == effect.owner && service.pin.is_none() && !service.fits(node)
                });
            risks.extend((effect.is_loss() && !is_old_copy).then_some(effect));
        }
    }
    risks.sort();
    risks
}

/// Number of items in one line of text. JSON has all.
const MAX_NAMED: usize = 10;

/// Joins the first items, and counts the others.
pub(crate) fn shortened(items: impl IntoIterator<Item: Display>, separator: &str) -> String {
    let mut items = items.into_iter();
    let named = items.by_ref().take(MAX_NAMED).join(separator);
    match items.count() {
        0 => named,
        more => format!("{named}{separator}and {more} more"),
    }
}
