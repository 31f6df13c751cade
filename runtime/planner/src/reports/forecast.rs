//! Forecast of a change for the quorum, the services and their data. Each command that changes nodes
//! prints it.

pub(crate) mod data_moves;
mod held_updates;
mod images;
pub(crate) mod ports;
pub(crate) mod quorum;
pub(crate) mod services;

use std::collections::BTreeSet;

use std::sync::Arc;

use kit_graph::Moves;
use kit_model::{
    Address, Availability, BlockedCondition, ClusterState, ImagePulls, Inventory, LocalData,
    Machine, MachineState, Node, NodeState, Phase, Pin, Spec, SwarmView, Workload,
};
use serde::Serialize;

use crate::facts::member::is_former;
use crate::observation::members::{ObservedState, Specs};
use crate::observation::node_settings::{wanted_availability, wanted_labels};
use crate::observation::outdated::Outdated;
use crate::reports::forecast::held_updates::held_updates;
use crate::reports::forecast::ports::PortForecast;
use crate::reports::forecast::quorum::QuorumForecast;
use crate::reports::forecast::services::{AffectedService, ServiceForecast};
use crate::scheduling::data::{DataEffect, DataFate, DataView, shortened};
use crate::scheduling::placement::{
    could_swap_nodes, ends_with_promotion, may_stay, needs_manager_on, needs_pin,
    relies_on_promotion,
};

/// Effects of all changes that a cluster state asks for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Forecast {
    /// None before the Swarm is formed.
    pub quorum: Option<QuorumForecast>,
    /// Refusals of the gate that hold up the update of a group now, at most one for each.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub waits: Vec<BlockedCondition>,
    /// None without services, if their tasks are unknown, and if no node changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub services: Option<ServiceForecast>,
    /// None if no published port closes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ports: Option<PortForecast>,
    /// Data on the nodes that change, the worst fate first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub data: Vec<DataEffect>,
    /// Data that follows its label to another member.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub data_moves: Vec<data_moves::PlannedMove>,
    /// Services that Kit pins to their data during the change.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub pinned: BTreeSet<String>,
    /// Running containers outside of services that do not return.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub containers: Vec<EndedContainer>,
    /// Nodes whose disk is deleted, and that have not reported their containers, although others have.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unreported: Vec<Address>,
    /// Pulls that it counts on. With the answers of their registries, another forecast knows more.
    #[serde(skip)]
    pub unchecked_pulls: ImagePulls,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, derive_more::Display)]
#[display("{name} on {address} {}", match is_deleted {
    true => "is deleted",
    false => "stops, and does not start again",
})]
pub struct EndedContainer {
    pub name: String,
    pub address: Address,
    /// True if it is deleted with its machine, false if it stays stopped.
    pub is_deleted: bool,
}

/// Drain that an operator is about to order.
#[derive(Debug, Clone, Copy)]
pub struct ManualDrain<'a> {
    pub address: &'a Address,
    /// Services that move without their data, instead of waiting for the node.
    pub moving: &'a BTreeSet<String>,
}

/// Forecasts the revision and the orders of `state`, and a `drain`. `specs` has that revision.
///
/// It assumes that no node fails during the change, that new nodes are large enough, and that each
/// service gets the memory and CPUs that are free now.
#[must_use]
pub fn forecast(
    specs: &Specs,
    inventory: &Inventory,
    swarm: &SwarmView,
    state: &ClusterState,
    drain: Option<ManualDrain<'_>>,
) -> Forecast {
    let Some(spec) = &specs.committed(state) else {
        return Forecast::default();
    };
    let view = DataView {
        observed: &ObservedState::new(spec, inventory, swarm),
        specs,
    };
    let (mut forecast, mut leaving) = (Forecast::default(), BTreeSet::new());
    let ends = |address, node| {
        let machine = view.machine_of(node);
        !spec.contains(address)
            || machine.is_some_and(|machine| will_end(machine, view.observed, state))
    };
    let stops_voter = view
        .nodes()
        .any(|(address, node)| node.may_vote() && ends(address, node));
    for (address, node) in view.nodes() {
        let (machine, ends) = (view.machine_of(node), ends(address, node));
        // A promoted worker is demoted before the leader stops, and any voter may lead by then.
        let is_demoted = stops_voter && !spec.managers().contains(address);
        if machine.is_some_and(|machine| machine.state == MachineState::ShuttingDown) {
            continue;
        }
        if ends {
            leaving.insert(&node.id);
            forecast.add_containers(view, address, node);
        }
        let drain = drain.filter(|drain| drain.address == address);
        for mut effect in view.effects(node, ends) {
            let mut services = swarm.workload.services().iter();
            let service =
                services.find(|service| !effect.is_container && service.name == effect.owner);
            let can_move = service.is_some_and(|service| {
                service.pin.is_some() || needs_pin(service, node, swarm, spec)
            });
            let swaps = service
                .is_some_and(|service| service.has_task_on(&node.id) && could_swap_nodes(service));
            let moves = drain.is_some_and(|drain| swaps || drain.moving.contains(&effect.owner));
            let needs_vote = service.is_some_and(|service| needs_manager_on(service, node));
            if (can_move && moves) || (is_demoted && needs_vote) {
                effect.fate = effect.fate.min(DataFate::LeftBehind);
            }
            let is_evicted = service.is_some_and(|service| {
                service.has_task_on(&node.id) && (drain.is_some() || !may_stay(service, node, spec))
            });
            if can_move && (ends || is_evicted) && !effect.is_loss() {
                forecast.pinned.insert(effect.owner.clone());
            }
            forecast
                .data
                .extend((ends || is_evicted || effect.is_loss()).then_some(effect));
        }
    }
    forecast.add_recorded_data(view.observed, state);
    forecast.add_moves(view, state);
    forecast.data.extend(view.replaced_data(state));
    forecast.data.sort();
    let managers = spec.manager_group().map_or(0, |group| group.count);
    forecast.quorum = Some(QuorumForecast::of(swarm, stops_voter, managers));
    forecast.waits = held_updates(specs, view.observed, state);
    let ending = swarm.nodes.iter().filter(|node| leaving.contains(&node.id));
    forecast.ports = PortForecast::new(swarm, ending, |address| {
        let former = state
            .last_good
            .get(address.group())
            .and_then(|good| specs.get(good));
        former.filter(|_| !spec.contains(address)).unwrap_or(spec)
    });
    let before = without_temporary_states(swarm);
    let after = with_settings(before.clone(), spec, drain, stops_voter);
    if swarm.workload.has_services() && (!leaving.is_empty() || before.nodes != after.nodes) {
        let waits = |name: &str| {
            let mut own = forecast
                .data
                .iter()
                .filter(|effect| effect.owner == name && !effect.is_old_copy);
            own.any(|effect| match effect.fate {
                DataFate::Deleted => spec.has_volume(&effect.address),
                DataFate::LeftBehind => false,
                DataFate::Replaced | DataFate::Kept => true,
            })
        };
        let mut services = ServiceForecast::new([&before, &after], spec, &leaving, waits);
        forecast.unchecked_pulls = services.add_images(view, [&before, &after], &leaving);
        forecast.services = Some(services);
    }
    forecast
}

/// True if Kit will replace `machine`, or restart Docker on its host.
fn will_end(machine: &Machine, observed: &ObservedState<'_>, state: &ClusterState) -> bool {
    let address = &machine.ownership.address;
    let operation = state.operations.get(address);
    // A cancelled wave leaves two machines in a slot.
    let is_surplus = observed
        .kept_machine(address, state)
        .is_some_and(|kept| kept.id != machine.id)
        && state.wave_of(address).is_none_or(|wave| {
            wave.phase == Phase::Undo || machine.ownership.generation < wave.generation
        });
    // A host that does not answer reports no configuration.
    let is_known =
        |why| why != Outdated::Configuration || !observed.inventory.is_unreachable(&machine.id);
    observed
        .why_outdated(machine, Some(state), |_| true)
        .is_some_and(is_known)
        || operation.is_some_and(|operation| is_former(operation, machine))
        || is_surplus
        || state.guard.kept.contains_key(&machine.id)
}

/// Returns the Swarm without Kit's pins, and without the unknown nodes after an election.
fn without_temporary_states(swarm: &SwarmView) -> SwarmView {
    let mut swarm = swarm.clone();
    for node in swarm
        .nodes
        .iter_mut()
        .filter(|node| node.state == NodeState::Unknown)
    {
        node.state = NodeState::Ready;
    }
    if let Workload::Services(services) = &mut swarm.workload {
        Arc::make_mut(services)
            .iter_mut()
            .for_each(|service| service.pin = None);
    }
    swarm
}

/// Gives the nodes the roles, the labels and the availability of `spec`.
fn with_settings(
    mut swarm: SwarmView,
    spec: &Spec,
    drain: Option<ManualDrain<'_>>,
    stops_voter: bool,
) -> SwarmView {
    for node in &mut swarm.nodes {
        let Some(address) = node
            .address
            .clone()
            .filter(|address| spec.contains(address))
        else {
            continue;
        };
        let Some(group) = spec.group_of(&address) else {
            continue;
        };
        if let Some(labels) = wanted_labels(group, &address, node) {
            node.labels = Arc::new(labels);
        }
        node.availability = match drain {
            Some(drain) if *drain.address == address => Availability::Drain,
            _ => wanted_availability(group, &address, node).unwrap_or(node.availability),
        };
    }
    if let Workload::Services(services) = &mut swarm.workload {
        for service in Arc::make_mut(services) {
            // A manager that a person has demoted gets its vote back, and a promoted worker loses
            // its vote before the leader stops.
            let unfit = swarm.nodes.iter().filter(|node| {
                ends_with_promotion(service, node, spec)
                    || (stops_voter && relies_on_promotion(service, node, spec))
            });
            let unfit = BTreeSet::from_iter(unfit.map(|node| &node.id));
            if let Some(eligible) = &mut service.eligible {
                eligible.retain(|node| !unfit.contains(node));
            }
        }
    }
    swarm
}

impl Forecast {
    fn add_containers(&mut self, view: DataView<'_>, address: &Address, node: &Node) {
        let is_deleted = !view.keeps_docker_data(address);
        let returns = !is_deleted && view.observed.spec.contains(address);
        let reports = &view.observed.swarm.containers;
        if is_deleted && !reports.is_empty() && !reports.contains_key(&node.id) {
            self.unreported.push(address.clone());
        }
        let containers = reports.get(&node.id).into_iter().flatten();
        let ended =
            containers.filter(|container| container.is_running && !(returns && container.restarts));
        self.containers
            .extend(ended.map(|container| EndedContainer {
                name: container.name.clone(),
                address: address.clone(),
                is_deleted,
            }));
    }

    /// Adds the data that only Kit's records know: that of kept machines whose tasks Docker has
    /// forgotten, and that of removed members without a machine, for which a pinned service waits.
    fn add_recorded_data(&mut self, observed: &ObservedState<'_>, state: &ClusterState) {
        let mut add = |fate, owner: &String, data: &[LocalData], address: &Address, machine| {
            if !self.losses().any(|loss| {
                loss.owner == *owner
                    && loss.address == *address
                    && (loss.machine == machine || fate != DataFate::Deleted)
            }) {
                self.data.push(DataEffect {
                    fate,
                    owner: owner.clone(),
                    is_container: false,
                    is_old_copy: false,
                    data: data.to_vec(),
                    machine,
                    address: address.clone(),
                });
            }
        };
        for machine in observed.inventory.live_machines() {
            for owner in state.guard.kept.get(&machine.id).into_iter().flatten() {
                add(
                    DataFate::Deleted,
                    owner,
                    &[],
                    &machine.ownership.address,
                    Some(machine.id.clone()),
                );
            }
        }
        for service in observed.swarm.workload.services() {
            let members = service.pin.iter().flat_map(Pin::members);
            for member in members.filter(|member| !observed.spec.contains(member)) {
                add(
                    DataFate::LeftBehind,
                    &service.name,
                    &service.data,
                    member,
                    None,
                );
            }
        }
    }

    /// Returns the services that are left without a node, or may end permanently.
    pub fn outages(&self) -> impl Iterator<Item = &AffectedService> {
        self.services
            .iter()
            .flat_map(ServiceForecast::needing_approval)
    }

    /// Returns the data that is deleted or left behind.
    pub fn losses(&self) -> impl Iterator<Item = &DataEffect> {
        self.data.iter().filter(|effect| effect.is_loss())
    }

    /// Replaces first addresses by those of the file.
    pub fn use_current_addresses(&mut self, moves: &Moves) {
        for service in self
            .services
            .iter_mut()
            .flat_map(|services| &mut services.affected)
        {
            service.effect = moves.in_text(&service.effect);
        }
        if let Some(ports) = &mut self.ports {
            let groups = ports.unannounced.iter();
            ports.unannounced = groups.map(|group| moves.current(group)).collect();
        }
        for planned in &mut self.data_moves {
            planned.from = planned.from.current(moves);
            planned.to = planned.to.as_ref().map(|to| to.current(moves));
        }
        let of_data = self.data.iter_mut().map(|effect| &mut effect.address);
        for address in of_data.chain(&mut self.unreported).chain(
            self.containers
                .iter_mut()
                .map(|container| &mut container.address),
        ) {
            *address = address.current(moves);
        }
    }

    /// Returns its lines for people. Each service or container that loses data has its own.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let mut lines = Vec::from_iter(self.quorum.iter().map(ToString::to_string));
        lines.extend(
            self.waits
                .iter()
                .filter_map(|BlockedCondition { address, reason }| {
                    Some(format!("Waits: {}: {reason}", address.as_ref()?))
                }),
        );
        lines.extend(self.services.iter().map(ToString::to_string));
        lines.extend(self.ports.iter().map(ToString::to_string));
        if !self.containers.is_empty() {
            lines.push(format!("Containers: {}", shortened(&self.containers, "; ")));
        }
        if !self.unreported.is_empty() {
            let nodes = shortened(&self.unreported, ", ");
            lines.push(format!(
                "Containers: unknown on {nodes}, so Kit cannot protect their data"
            ));
        }
        lines.extend(self.data_moves.iter().map(ToString::to_string));
        let mut safe = BTreeSet::from_iter(self.data.iter().map(|effect| &effect.owner));
        for effects in self.data.chunk_by(DataEffect::is_like) {
            let (
                DataEffect {
                    fate,
                    owner,
                    is_container,
                    ..
                },
                places,
            ) = (&effects[0], DataEffect::describe_places(effects));
            let kind = if *is_container { "container " } else { "" };
            lines.push(match fate {
                DataFate::Deleted => {
                    format!("Data: {kind}{owner} LOSES {places}: the disk is deleted")
                }
                DataFate::LeftBehind => {
                    format!("Data: {kind}{owner} LOSES {places}: the data is left behind")
                }
                DataFate::Replaced => {
                    format!("Data: {owner} LOSES {places}: the disk is lost or replaced")
                }
                DataFate::Kept => continue,
            });
            safe.remove(owner);
        }
        if !safe.is_empty() {
            lines.push(format!("Data: kept for {}", shortened(safe, ", ")));
        } else if self.data.is_empty()
            && self.data_moves.is_empty()
            && self.services.is_some()
            && self.unreported.is_empty()
        {
            lines.push("Data: none is affected".to_owned());
        }
        let replaced = self
            .data
            .iter()
            .filter(|effect| effect.fate == DataFate::Replaced);
        let members = replaced.map(|effect| {
            effect
                .address
                .owner()
                .unwrap_or_else(|| effect.address.clone())
        });
        let members = shortened(BTreeSet::from_iter(members), ", ");
        if !members.is_empty() {
            lines.push(format!("No task starts on {members} until you restore that data, or consent to its loss [KIT7110]"));
        }
        if !self.pinned.is_empty() {
            let names = shortened(&self.pinned, ", ");
            lines.push(format!("Do not deploy {names} during the change: a deploy removes the pin that keeps a service with its data"));
        }
        lines
    }
}
