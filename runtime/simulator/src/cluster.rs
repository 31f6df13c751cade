//! Simulated cluster, and the revisions of it that an operator commits during a run.

mod node_settings;

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use kit_graph::{Graph, Group, Instance, Member, Moves, Population, Properties, Value};
use kit_model::{Address, GroupSpec, Inventory, Resources, Role, Spec, Wording};

use crate::fault::FaultKind;
use crate::stack::StackService;

/// Maximum number of machines.
const MAX_MACHINES: usize = 20_000;

/// Maximum number of machines for which all slots are checked in each listing.
const MAX_WATCHED: usize = 100;

/// Size of a node unless a run has another one. No usual stack fills it.
const LARGE_NODE: Resources = Resources::new(1024, 16 << 40);

/// Member that an operator adds at the IP address of a worker without a name.
const ADDED_MEMBER: &str = "added.a1";

/// End of the name of a group that an operator has renamed.
const RENAMED: &str = "_renamed";

/// Cluster to simulate.
#[derive(Debug, Clone)]
pub struct SimulatedCluster {
    graph: Arc<Graph>,
    spec: Arc<Spec>,
    /// True if the simulated provider replaces another one.
    substituted: bool,
    /// True if the machines are hosts that Kit cannot create.
    has_hosts: bool,
    has_tokens: bool,
    has_creation_key: bool,
    /// Members and slots that are checked in each listing.
    watched: Arc<[Address]>,
    /// Services of its Swarm.
    stack: Arc<[StackService]>,
    node_size: Resources,
}

/// Graph that cannot be simulated.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SimulatedClusterError {
    /// The runtime cannot apply it.
    #[error("the runtime cannot apply this cluster: {0}")]
    Spec(String),
    /// It has no managers, so nothing would repair it.
    #[error("the cluster has no managers, so nothing would repair it")]
    NoLeader,
    /// It has too many machines.
    #[error("the cluster has {0} machines; the maximum is {MAX_MACHINES}")]
    TooLarge(usize),
}

/// Changes of the cluster by an operator. The default is the original cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClusterChanges {
    /// Number of changes of the image.
    pub(crate) image: u32,
    /// Number of changes of the number of workers.
    pub(crate) scale: u32,
    /// IP address of the added member.
    pub(crate) pinned: Option<IpAddr>,
    /// Number of changes of the number of managers.
    pub(crate) resize: u32,
    /// True while the groups with a count have other names.
    pub(crate) is_renamed: bool,
    /// Number of changes of all addresses, with `moved`.
    pub(crate) moves: u32,
    /// Number of changes of node labels.
    pub(crate) labels: u32,
    /// Number of times that the labels of single members have gone to the next one.
    pub(crate) data_moves: u32,
    /// Number of changes of the availability of nodes.
    pub(crate) availability: u32,
}

impl SimulatedCluster {
    /// Creates the cluster of a compiled file.
    ///
    /// # Errors
    /// When the runtime cannot apply it, or it is too large.
    pub fn new(graph: Graph) -> Result<Self, SimulatedClusterError> {
        let graph = with_fixed_counts(graph.as_written());
        let machines: usize = graph.groups.iter().map(Group::count).sum();
        if machines > MAX_MACHINES {
            return Err(SimulatedClusterError::TooLarge(machines));
        }
        let substituted = !graph.cluster.provider.kind.starts_with("sim.");
        let has_hosts = graph.cluster.provider.kind == "ssh.Provider";
        let graph = if substituted {
            with_simulated_provider(graph)
        } else {
            graph
        };
        let spec = Spec::from_graph(&graph)
            .map_err(|error| SimulatedClusterError::Spec(error.to_string()))?;
        if spec.managers().is_empty() {
            return Err(SimulatedClusterError::NoLeader);
        }
        let watched = if machines <= MAX_WATCHED {
            possible_addresses(&graph, &spec).collect()
        } else {
            spec.managers().into()
        };
        Ok(Self {
            graph: Arc::new(graph),
            spec: Arc::new(spec),
            substituted,
            has_hosts,
            has_tokens: true,
            has_creation_key: true,
            watched,
            stack: Arc::default(),
            node_size: LARGE_NODE,
        })
    }

    /// Returns the same cluster with this size of each node.
    #[must_use]
    pub fn with_node_size(self, node_size: Resources) -> Self {
        Self { node_size, ..self }
    }

    pub(crate) const fn node_size(&self) -> Resources {
        self.node_size
    }

    /// Returns the same cluster with these services in its Swarm. They are deployed once all nodes
    /// are ready.
    #[must_use]
    pub fn with_stack(self, stack: &[StackService]) -> Self {
        Self {
            stack: stack.into(),
            ..self
        }
    }

    /// Returns the same cluster in a cloud without idempotency tokens; see
    /// [`kit_sim::SimSettings::remove_tokens`]. It makes no difference for hosts.
    #[must_use]
    pub fn without_tokens(self) -> Self {
        Self {
            has_tokens: false,
            ..self
        }
    }

    /// Returns the same cluster with a first manager that has no creation key, as in a stack of
    /// CloudFormation. Its leader creates all other machines.
    #[must_use]
    pub fn in_two_boots(self) -> Self {
        Self {
            has_creation_key: false,
            ..self
        }
    }

    pub(crate) const fn has_creation_key(&self) -> bool {
        self.has_creation_key
    }

    pub(crate) const fn has_tokens(&self) -> bool {
        self.has_tokens
    }

    /// Returns the services of its Swarm.
    #[must_use]
    pub fn stack(&self) -> &[StackService] {
        &self.stack
    }

    /// True if the machines are hosts that Kit cannot create.
    #[must_use]
    pub const fn has_hosts(&self) -> bool {
        self.has_hosts
    }

    /// Words for its machines in a timeline.
    pub(crate) const fn wording(&self) -> Wording {
        if self.has_hosts {
            Wording::Hosts
        } else {
            Wording::Machines
        }
    }

    /// False for faults of a cloud's API and of its resources, if the cluster has hosts.
    pub(crate) const fn can_have(&self, kind: FaultKind) -> bool {
        use FaultKind::{
            Capacity, Lag, LoseVolume, PartialListing, Pin, Restore, Scale, Throttle,
            UnmanagedResource,
        };
        if !self.has_hosts {
            return !matches!(kind, FaultKind::Reboot);
        }
        !matches!(
            kind,
            Throttle
                | Capacity
                | Lag
                | PartialListing
                | LoseVolume
                | UnmanagedResource
                | Restore
                | Scale
                | Pin
        )
    }

    /// Returns the compiled file.
    #[must_use]
    pub fn graph(&self) -> &Graph {
        &self.graph
    }

    /// Returns the desired state.
    #[must_use]
    pub fn spec(&self) -> &Arc<Spec> {
        &self.spec
    }

    /// True if the simulated provider replaces another one.
    #[must_use]
    pub const fn is_substituted(&self) -> bool {
        self.substituted
    }

    /// Managers, in the order of the file.
    pub(crate) fn managers(&self) -> &[Address] {
        self.spec.managers()
    }

    /// True if a listing shows no live machine of some manager.
    pub(crate) fn lacks_manager_in(&self, inventory: &Inventory) -> bool {
        self.managers()
            .iter()
            .any(|manager| inventory.live_machines_of(manager).next().is_none())
    }

    /// Members and slots that are checked in each listing.
    pub(crate) fn watched(&self) -> &[Address] {
        &self.watched
    }

    /// Members and slots of all other groups.
    pub(crate) fn others(&self) -> Vec<Address> {
        let leader = self.spec.leader.as_deref();
        self.spec
            .groups
            .values()
            .filter(|group| Some(group.name.as_str()) != leader)
            .flat_map(GroupSpec::addresses)
            .collect()
    }

    /// Members and slots that are workers of the Swarm.
    pub(crate) fn workers(&self) -> Vec<Address> {
        workers_of(&self.spec)
    }

    /// Returns the desired state after an operator's changes.
    pub(crate) fn edition(&self, edition: ClusterChanges) -> Arc<Spec> {
        if edition == ClusterChanges::default() {
            return Arc::clone(&self.spec);
        }
        let mut graph = Graph::clone(&self.graph);
        for group in &mut graph.groups {
            if edition.image > 0 {
                let fields = &mut group.machine.properties;
                let image = fields
                    .get("image")
                    .and_then(Value::as_str)
                    .unwrap_or("image");
                let image = format!("{image}-edition-{}", edition.image + 1);
                fields.insert("image".to_owned(), Value::String(image));
                if let Some(Value::String(kind)) = fields.get_mut("type") {
                    *kind = format!("{kind}-{}", edition.image + 1);
                }
            }
            match &mut group.population {
                Population::Count(count) | Population::Range { min: count, .. } => {
                    *count = scaled(*count, edition.scale);
                    if let Population::Range { min, max } = &mut group.population {
                        *max = (*max).max(*min);
                    }
                    if edition.is_renamed {
                        group.name.push_str(RENAMED);
                    }
                }
                Population::Members(members) => {
                    let is_stateful = self
                        .spec
                        .groups
                        .get(&group.name)
                        .is_some_and(|group| group.ensemble.is_some());
                    if is_stateful || self.spec.leader.as_ref() == Some(&group.name) {
                        let count = members.len();
                        members.truncate(resized(count, edition.resize));
                        for (index, member) in
                            members.iter_mut().enumerate().filter(|_| is_stateful)
                        {
                            let is_new = |times: &u32| index >= resized(count, times - 1);
                            if let Some(times) = (1..=edition.resize).rev().find(is_new) {
                                *member = successor(member, times);
                            }
                        }
                    }
                }
            }
        }
        node_settings::move_labels(&mut graph, &self.spec, edition.data_moves);
        node_settings::change_labels(&mut graph, edition.labels);
        node_settings::change_availability(&mut graph, edition.availability);
        // No file with two members at one IP address compiles.
        let is_free = |ip: &IpAddr| {
            graph
                .groups
                .iter()
                .flat_map(Group::members)
                .all(|member| member.ip != Some(*ip))
        };
        if let Some(ip) = edition.pinned.filter(is_free)
            && let Some(counted) = graph
                .groups
                .iter()
                .find(|group| !matches!(group.population, Population::Members(_)))
            && let Some((name, id)) = ADDED_MEMBER.split_once('.')
        {
            let member = Member {
                id: id.to_owned(),
                ip: Some(ip),
                volume: None,
                machine: Properties::new(),
            };
            let population = Population::Members(vec![member]);
            graph.groups.push(Group {
                name: name.to_owned(),
                population,
                ..counted.clone()
            });
        }
        if edition.moves > 0 {
            graph = moved(graph, edition.moves);
        }
        Spec::from_graph(&graph.sealed()).map_or_else(|_| Arc::clone(&self.spec), Arc::new)
    }

    /// True if the cluster has a group with a count.
    pub(crate) fn can_scale(&self) -> bool {
        self.spec
            .groups
            .values()
            .any(|group| group.members.is_empty() && group.role != Role::Manager)
    }
}

/// Returns all members and slots, with those that an operator or autoscaling may add.
fn possible_addresses(graph: &Graph, spec: &Spec) -> impl Iterator<Item = Address> {
    let slots = graph.groups.iter().flat_map(|group| {
        let most = match group.population {
            Population::Count(count) => scaled(count, 1),
            Population::Range { min, max } => scaled(min, 1).max(max),
            Population::Members(_) => 0,
        };
        let renamed = format!("{}{RENAMED}", group.name);
        (1..=most)
            .flat_map(move |slot| [&group.name, &renamed].map(|name| Address::of_slot(name, slot)))
    });
    spec.members
        .keys()
        .cloned()
        .chain(slots)
        .chain([ADDED_MEMBER.into()])
}

/// Returns the graph of a file that has everything in a component, and other IDs for all members.
fn moved(graph: Graph, times: u32) -> Graph {
    let in_component = |first: &str| (first.to_owned(), format!("part{times}.{first}"));
    let mut pairs = Vec::from_iter(graph.resources.iter().map(|it| in_component(&it.address)));
    for group in &graph.groups {
        pairs.push(in_component(&group.name));
        for member in group.members() {
            let (first, current) = in_component(&format!("{}.{}", group.name, member.id));
            pairs.push((first, format!("{current}-{times}")));
        }
    }
    let moves = Moves::from_iter(pairs);
    graph
        .at_current_addresses(&moves)
        .at_first_addresses(&moves)
}

/// Number of workers after `times` changes: two more, one less, none, and the original number
/// again.
fn scaled(count: u32, times: u32) -> u32 {
    match times % 4 {
        0 => count,
        1 => count + 2,
        2 => count.saturating_sub(1),
        _ => 0,
    }
}

/// Number of managers after `times` changes: two less, the original number, one, and the original
/// number again.
fn resized(count: usize, times: u32) -> usize {
    match times % 4 {
        1 => count.saturating_sub(2).max(1),
        3 => 1,
        _ => count,
    }
}

/// Returns a new member of an ensemble with an empty disk, instead of one that was removed before.
fn successor(removed: &Member, times: u32) -> Member {
    let next = |ip| match ip {
        IpAddr::V4(ip) => IpAddr::V4(Ipv4Addr::from_bits(ip.to_bits() + 5 * times)),
        IpAddr::V6(_) => ip,
    };
    Member {
        id: format!("{}-{times}", removed.id),
        ip: removed.ip.map(next),
        ..removed.clone()
    }
}

/// Gives each group with a hook its minimum, because a simulation never runs one.
fn with_fixed_counts(mut graph: Graph) -> Graph {
    let mut is_changed = false;
    for group in &mut graph.groups {
        let settings = group.role.properties.get("autoscale");
        let is_set = |field| {
            settings
                .and_then(|it| it.get(field))
                .is_some_and(|it| *it != Value::Null)
        };
        if let Population::Range { min, .. } = group.population
            && (is_set("command") || is_set("prometheus"))
        {
            group.population = Population::Count(min);
            is_changed = true;
        }
    }
    if is_changed { graph.sealed() } else { graph }
}

/// Replaces the provider by the simulated one. Groups, members and addresses stay the same.
fn with_simulated_provider(mut graph: Graph) -> Graph {
    graph.cluster.provider = Instance {
        kind: "sim.Provider".to_owned(),
        properties: Properties::from_iter([("region".to_owned(), "sim-1".into())]),
    };
    // Simulated machines have one disk.
    for group in &mut graph.groups {
        group.machine.properties.remove("data_volume");
        if let Population::Members(members) = &mut group.population {
            members
                .iter_mut()
                .for_each(|member| drop(member.machine.remove("data_volume")));
        }
    }
    graph.sealed()
}

/// Returns the members and slots of a revision that are workers of the Swarm.
pub(crate) fn workers_of(spec: &Spec) -> Vec<Address> {
    let groups = spec.groups.values();
    let groups = groups.filter(|group| group.role == Role::Worker);
    groups.flat_map(GroupSpec::addresses).collect()
}

#[cfg(test)]
mod tests {
    use super::{ClusterChanges, SimulatedCluster, SimulatedClusterError};
    use crate::clusters::Shapes as _;

    #[test]
    fn editions_change_image_and_size() {
        let cluster = SimulatedCluster::of_size(3, 2).expect("a cluster");
        let first = cluster.edition(ClusterChanges::default());
        let rolled = cluster.edition(ClusterChanges {
            image: 1,
            ..ClusterChanges::default()
        });
        let scaled = cluster.edition(ClusterChanges {
            scale: 1,
            ..ClusterChanges::default()
        });
        assert_ne!(
            first.groups["workers"].content,
            rolled.groups["workers"].content
        );
        assert_eq!(
            first.groups["workers"].content,
            scaled.groups["workers"].content
        );
        assert_eq!(scaled.groups["workers"].count, 4);
        assert_eq!(
            cluster
                .edition(ClusterChanges {
                    scale: 3,
                    ..ClusterChanges::default()
                })
                .groups["workers"]
                .count,
            0
        );
        assert!(first.revision != rolled.revision && first.revision != scaled.revision);
        let managers = |resize| {
            cluster
                .edition(ClusterChanges {
                    resize,
                    ..ClusterChanges::default()
                })
                .groups["managers"]
                .count
        };
        assert_eq!([0, 1, 2, 3, 4].map(managers), [3, 1, 3, 1, 3]);
        assert_eq!(cluster.managers().len(), 3);
        assert_eq!(cluster.others().len(), 2);
    }

    #[test]
    fn unsupported_clusters_are_refused() {
        assert_eq!(
            SimulatedCluster::of_size(0, 3).map(|_| ()),
            Err(SimulatedClusterError::NoLeader)
        );
        assert_eq!(
            SimulatedCluster::of_size(3, 20_000).map(|_| ()),
            Err(SimulatedClusterError::TooLarge(20_003))
        );
    }
}
