//! Desired state of a cluster, from its graph.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use ipnet::{IpNet, Ipv4Net};
use kit_graph::{
    Graph, Instance, Moves, Population, Properties, Script, Value, parse_bytes, parse_duration,
    parse_percent,
};
use serde::{Deserialize, Serialize};

use crate::{
    Address, Autoscale, Availability, ContentHash, MaintenanceWindow, RevisionId, SkippedSlots,
    millis,
};

/// Fingerprints of secrets by name.
type Fingerprints = BTreeMap<String, String>;

/// Desired state of one revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Spec {
    pub cluster: String,
    pub revision: RevisionId,
    /// Provider settings.
    pub provider: Instance,
    /// Name of the group of managers.
    pub leader: Option<String>,
    /// Declared resources, in order of their dependencies.
    pub resources: Vec<ResourceSpec>,
    /// Groups by name.
    pub groups: BTreeMap<String, GroupSpec>,
    /// Members by address.
    pub members: BTreeMap<Address, MemberSpec>,
    /// Settings for notifications, metrics and unused images.
    pub monitoring: crate::Monitoring,
    /// Address pool of overlay networks. `None` for [`DOCKER_POOL`].
    pub overlay_pool: Option<IpNet>,
    /// The other settings of `docker swarm init`.
    pub swarm: crate::SwarmSettings,
    /// Schedule of the Swarm's backups.
    pub backup: Option<crate::BackupSchedule>,
    /// Fingerprints of secrets by name.
    pub fingerprints: BTreeMap<String, String>,
    /// Current addresses, for people. All other fields have the first ones.
    pub moves: Arc<Moves>,
}

/// Docker's default address pool for overlay networks. It is fixed at `swarm init`.
pub const DOCKER_POOL: IpNet = IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 8));

/// Returns true if two networks have a common address.
#[must_use]
pub fn overlap(one: &IpNet, other: &IpNet) -> bool {
    one.contains(other) || other.contains(one)
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResourceSpec {
    pub address: Address,
    /// Type and fields.
    pub instance: Arc<Instance>,
    /// Hash of both.
    pub content: ContentHash,
    /// Resources that must exist before it.
    pub depends_on: Vec<Address>,
}

impl ResourceSpec {
    /// True if it can get the configuration of `other` while the cluster uses it.
    #[must_use]
    pub fn can_become(&self, other: &Self) -> bool {
        let (from, to) = (&self.instance, &other.instance);
        from.kind == to.kind && can_change(&from.kind, &from.properties, &to.properties)
    }

    /// Returns true for a load balancer. Machines work without it.
    #[must_use]
    pub fn is_load_balancer(&self) -> bool {
        self.instance.kind.ends_with(".LoadBalancer")
    }
}

/// Role of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// Managers of the Swarm.
    Manager,
    /// Workers of the Swarm.
    Worker,
    /// Machines outside of the Swarm.
    Plain,
    /// Machines outside of the Swarm that run a stateful service, such as etcd.
    Stateful,
}

/// Number of members, absolute or relative.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Amount {
    /// Absolute number.
    Count(u32),
    /// Percentage of the group, rounded down, but at least one.
    Percent(u32),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupSpec {
    pub name: String,
    pub role: Role,
    pub machine: Arc<Instance>,
    /// Hash of the configuration of a machine without own fields.
    pub content: ContentHash,
    /// Number of machines. For a range, it is the minimum until [`Spec::scaled`] sets the current
    /// one.
    pub count: u32,
    /// Gaps in its slots. Empty until [`Spec::scaled`] sets them.
    pub skipped: SkippedSlots,
    /// Members in the order of the file. Empty for a group with a count.
    pub members: Vec<Address>,
    /// Maximum number of unavailable members in a rolling update.
    pub max_unavailable: Amount,
    /// Maximum number of additional machines in a rolling update. Only workers with a count can
    /// have any.
    pub max_surge: Amount,
    /// Script that must pass on each new machine of a rolling update.
    pub health: Option<Arc<Script>>,
    /// Time for the tasks of a drained node to move.
    pub drain_timeout: Duration,
    /// Time for services to have their tasks again after a drain, and after an update. Then the
    /// update stops.
    pub service_timeout: Duration,
    /// Time that a node may be down before it is repaired.
    pub grace: Duration,
    /// Time that a machine may need to start and join. `None` for the default,
    /// [`crate::Policy::join_timeout`].
    pub start_timeout: Option<Duration>,
    pub labels: BTreeMap<String, String>,
    /// True if its nodes run tasks.
    pub tasks: bool,
    /// Settings of the members whose nodes differ from the others.
    pub nodes: BTreeMap<Address, NodeSettings>,
    pub window: Option<Arc<MaintenanceWindow>>,
    /// Service of a stateful group.
    pub service: Option<Arc<ServiceSpec>>,
    /// Bounds and hook of a group with a range.
    pub autoscale: Option<Arc<Autoscale>>,
}

/// Settings of one member's node in the Swarm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeSettings {
    /// Its own labels, and those of its group that it does not override.
    pub labels: BTreeMap<String, String>,
    /// `None` for that of its group.
    pub availability: Option<Availability>,
    /// Address for the traffic of overlay networks. `None` for the member's own.
    pub data_path_ip: Option<IpAddr>,
}

/// Stateful service of a group. Its members know each other, and each keeps its data on its own
/// volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceSpec {
    /// Directory where each member's volume is mounted.
    pub data: String,
    pub scripts: ServiceScripts,
}

/// Scripts of a stateful service by name. The machines of its members run them.
///
/// | name | content |
/// | --- | --- |
/// | `run` | runs the service |
/// | `health` | succeeds if the service of this member is healthy |
/// | `join` | adds this member to the running service, before its first start |
/// | `promote` | makes a new member a full one, after its first start |
/// | `remove` | removes another member from the running service |
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ServiceScripts(Properties);

impl ServiceScripts {
    /// Names of the scripts that a service can have.
    pub const NAMES: [&str; 5] = ["run", "health", "join", "promote", "remove"];

    /// Returns a script, if the service has it.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Script> {
        match self.0.get(name) {
            Some(Value::Script(script)) => Some(script),
            _ => None,
        }
    }

    /// True if the service can get new members while it runs.
    #[must_use]
    pub fn can_grow(&self) -> bool {
        self.get("join").is_some() || self.get("promote").is_some()
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberSpec {
    pub address: Address,
    pub group: String,
    /// Fixed private IP address.
    pub ip: Option<IpAddr>,
    /// Fields of its volume.
    pub volume: Option<Arc<Properties>>,
    /// Snapshots of its volume.
    pub snapshots: Option<SnapshotPolicy>,
    /// Machine configuration: that of the group with its own fields.
    pub machine: Arc<Instance>,
    /// Hash of the configuration.
    pub content: ContentHash,
}

/// One of the volumes of a member: its own one, or its data volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeSpec<'s> {
    /// Address of the member, or [`Address::data_volume`].
    pub address: Address,
    pub member: &'s MemberSpec,
    /// Fields of the volume.
    pub properties: &'s Properties,
    pub snapshots: Option<SnapshotPolicy>,
}

impl MemberSpec {
    fn own_volume(&self) -> Option<VolumeSpec<'_>> {
        let properties = self.volume.as_deref()?;
        Some(VolumeSpec {
            address: self.address.clone(),
            member: self,
            properties,
            snapshots: self.snapshots,
        })
    }

    /// Returns its second volume, from the field `data_volume` of its machine.
    #[must_use]
    pub fn data_volume(&self) -> Option<VolumeSpec<'_>> {
        let properties = self.machine.properties.get("data_volume")?.as_map()?;
        let snapshots = properties.get("snapshots").and_then(snapshot_policy);
        Some(VolumeSpec {
            address: self.address.data_volume(),
            member: self,
            properties,
            snapshots,
        })
    }
}

/// Snapshots of a volume, from its field `snapshots`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotPolicy {
    /// Time between two snapshots.
    pub every: Duration,
    /// Number of snapshots that are kept.
    pub keep: u32,
}

/// Error of a graph that this runtime cannot apply.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{address}: {why}")]
pub struct SpecError {
    /// Group or member.
    pub address: String,
    pub why: String,
}

impl SpecError {
    fn new(address: &str, why: impl ToString) -> Self {
        Self {
            address: address.to_owned(),
            why: why.to_string(),
        }
    }
}

/// Default time for the tasks of a drained node to move. It exceeds the usual stop grace period of
/// services.
const DRAIN_TIMEOUT: Duration = Duration::from_mins(5);
/// Default time for services to have their tasks again. It covers the pull of a large image and a
/// slow start.
pub const SERVICE_TIMEOUT: Duration = Duration::from_mins(5);
/// Default time that a machine may need to start and join.
pub(crate) const START_TIMEOUT: Duration = Duration::from_mins(5);
/// Default time before a manager that is down is repaired: until then, the quorum has one voter
/// less.
const MANAGER_GRACE: Duration = Duration::from_mins(1);
/// Default time before a worker that is down is repaired. Its tasks run elsewhere.
const WORKER_GRACE: Duration = Duration::from_mins(5);

impl Amount {
    /// Returns the number for a group of `total` members.
    #[must_use]
    pub fn of(self, total: u32) -> u32 {
        match self {
            Self::Count(count) => count.min(total),
            Self::Percent(percent) => {
                let share = u64::from(total) * u64::from(percent) / 100;
                u32::try_from(share)
                    .unwrap_or(u32::MAX)
                    .max(u32::from(percent > 0))
            }
        }
    }
}

impl GroupSpec {
    /// Returns `wait`, or the group's `start_timeout` if it has a longer one.
    #[must_use]
    pub fn at_least_start_timeout(&self, wait: Duration) -> Duration {
        wait.max(self.start_timeout.unwrap_or(Duration::ZERO))
    }

    /// Returns the labels of the node of a member or slot.
    #[must_use]
    pub fn labels_of(&self, address: &Address) -> &BTreeMap<String, String> {
        let own = self.nodes.get(address);
        own.map_or(&self.labels, |node| &node.labels)
    }

    /// Returns the availability of the node of a member or slot. An operator may still drain or
    /// pause an active one.
    #[must_use]
    pub fn availability_of(&self, address: &Address) -> Availability {
        match self.nodes.get(address).and_then(|node| node.availability) {
            Some(own) => own,
            None if self.tasks => Availability::Active,
            None => Availability::Drain,
        }
    }

    /// Returns the members or slots whose nodes accept tasks.
    pub fn active_nodes(&self) -> impl Iterator<Item = Address> + '_ {
        let is_node = matches!(self.role, Role::Manager | Role::Worker);
        self.addresses()
            .filter(move |address| is_node && self.availability_of(address) == Availability::Active)
    }

    /// Returns the addresses of all members or slots.
    pub fn addresses(&self) -> impl Iterator<Item = Address> + '_ {
        let slots = self.skipped.slots(if self.members.is_empty() {
            self.count
        } else {
            0
        });
        self.members
            .iter()
            .cloned()
            .chain(slots.map(|slot| Address::of_slot(&self.name, slot)))
    }
}

impl Spec {
    /// Converts a graph.
    ///
    /// # Errors
    /// When it has an unknown role or an invalid value, which the standard library prevents.
    pub fn from_graph(graph: &Graph) -> Result<Self, SpecError> {
        let resources = graph
            .resources
            .iter()
            .map(|resource| {
                let instance = Instance {
                    kind: resource.kind.clone(),
                    properties: resource.properties.clone(),
                };
                Ok(ResourceSpec {
                    address: Address::from(resource.address.as_str()),
                    content: content_of(&instance, &graph.fingerprints, &resource.address)?,
                    instance: Arc::new(instance),
                    depends_on: resource
                        .depends_on
                        .iter()
                        .map(|address| Address::from(address.as_str()))
                        .collect(),
                })
            })
            .collect::<Result<_, SpecError>>()?;
        let mut groups = BTreeMap::new();
        let mut members = BTreeMap::new();
        for group in &graph.groups {
            let spec = group_of(group, &graph.fingerprints, &mut members)?;
            if spec.role == Role::Manager
                && graph.cluster.leader.as_deref() != Some(group.name.as_str())
            {
                // A manager without a controller could become the leader, and nothing would be
                // repaired.
                let why = "the cluster already has another group of managers";
                return Err(SpecError::new(&group.name, why));
            }
            if spec.role != Role::Manager {
                check_credentials(group, &graph.cluster.provider)?;
            }
            groups.insert(group.name.clone(), spec);
        }
        let leader = graph
            .groups
            .iter()
            .find(|group| graph.cluster.leader.as_ref() == Some(&group.name));
        let overlay_pool =
            leader.and_then(|group| group.role.properties.get("overlay_pool")?.as_str());
        let overlay_pool = overlay_pool.map(|text| {
            let why = format!("overlay_pool: \"{text}\" is not a network");
            text.parse().map_err(|_| {
                SpecError::new(graph.cluster.leader.as_deref().unwrap_or_default(), why)
            })
        });
        let backup = leader.and_then(|group| {
            let fields = group.role.properties.get("backup")?;
            let invalid = || SpecError::new(group.name.as_str(), "`backup` is invalid");
            Some(crate::BackupSchedule::from_value(fields).ok_or_else(invalid))
        });
        let swarm = leader.map(|group| {
            crate::SwarmSettings::from_fields(&group.role.properties)
                .map_err(|field| SpecError::new(&group.name, format!("`{field}` is invalid")))
        });
        Ok(Self {
            overlay_pool: overlay_pool.transpose()?,
            swarm: swarm.transpose()?.unwrap_or_default(),
            backup: backup.transpose()?,
            cluster: graph.cluster.name.clone(),
            revision: RevisionId::new(graph.hash.as_str()),
            provider: without_plugin(&graph.cluster.provider),
            leader: graph.cluster.leader.clone(),
            resources,
            groups,
            monitoring: crate::Monitoring::from_graph(graph)?,
            members,
            fingerprints: graph.fingerprints.clone(),
            moves: Arc::new(graph.moves()),
        })
    }

    #[must_use]
    pub fn manager_group(&self) -> Option<&GroupSpec> {
        self.leader.as_ref().and_then(|name| self.groups.get(name))
    }

    /// Returns the limit of a wait for several starts of machines. `default` is enough with the
    /// default `start_timeout`, and grows in proportion to the longest one.
    #[must_use]
    pub fn time_for_starts(&self, default: Duration) -> Duration {
        let longest = self
            .groups
            .values()
            .filter_map(|group| group.start_timeout)
            .fold(START_TIMEOUT, Duration::max);
        Duration::from_millis(
            millis(default).saturating_mul(millis(longest)) / millis(START_TIMEOUT),
        )
    }

    /// Returns the lifetime of join tickets. It begins with the operation, so it includes the drain
    /// of the former machine. `default` is enough with the default `start_timeout` and `drain`,
    /// and grows by what a group needs beyond them.
    #[must_use]
    pub fn ticket_lifetime(&self, default: Duration) -> Duration {
        let extra_time = |group: &GroupSpec| {
            let start = group
                .start_timeout
                .unwrap_or(Duration::ZERO)
                .saturating_sub(START_TIMEOUT);
            let service = group.service_timeout.saturating_sub(SERVICE_TIMEOUT);
            start
                .saturating_add(service)
                .saturating_add(group.drain_timeout.saturating_sub(DRAIN_TIMEOUT))
        };
        default.saturating_add(
            self.groups
                .values()
                .map(extra_time)
                .max()
                .unwrap_or(Duration::ZERO),
        )
    }

    /// Returns the members of the managers' group. Empty if there is none.
    #[must_use]
    pub fn managers(&self) -> &[Address] {
        self.manager_group().map_or(&[], |group| &group.members)
    }

    /// Returns the fixed IP addresses of the managers, in the order of the file.
    #[must_use]
    pub fn manager_ips(&self) -> Vec<IpAddr> {
        self.managers()
            .iter()
            .filter_map(|address| self.ip_of(address))
            .collect()
    }

    /// Returns the declared resource with this address.
    #[must_use]
    pub fn resource(&self, address: &Address) -> Option<&ResourceSpec> {
        self.resources
            .iter()
            .find(|resource| resource.address == *address)
    }

    /// Returns the fixed IP address of a member.
    #[must_use]
    pub fn ip_of(&self, address: &Address) -> Option<IpAddr> {
        self.members.get(address)?.ip
    }

    /// True if the revision has this member or slot.
    #[must_use]
    pub fn contains(&self, address: &Address) -> bool {
        self.content_of(address).is_some()
    }

    /// Returns the fixed IP addresses of all members.
    #[must_use]
    pub fn pinned_ips(&self) -> Arc<BTreeSet<IpAddr>> {
        Arc::new(
            self.members
                .values()
                .filter_map(|member| member.ip)
                .collect(),
        )
    }

    /// Returns the network of the Swarm: the largest range of a declared resource with the IP
    /// address of the first manager.
    #[must_use]
    pub fn network(&self) -> Option<IpNet> {
        let ip = self.seed()?.ip?;
        let ranges = self
            .resources
            .iter()
            .filter_map(|resource| resource.instance.properties.get("cidr")?.as_str());
        let around = ranges
            .filter_map(|text| text.parse::<IpNet>().ok())
            .filter(|range| range.contains(&ip));
        around.min_by_key(IpNet::prefix_len)
    }

    /// Returns the member's address for overlay networks, if the file sets one.
    #[must_use]
    pub fn data_path_ip(&self, address: &Address) -> Option<IpAddr> {
        let group = self.groups.get(address.group())?;
        group.nodes.get(address)?.data_path_ip
    }

    /// Returns the first manager, which initializes the Swarm.
    #[must_use]
    pub fn seed(&self) -> Option<&MemberSpec> {
        self.members.get(self.managers().first()?)
    }

    /// Returns true if the member has a volume.
    #[must_use]
    pub fn has_volume(&self, address: &Address) -> bool {
        self.members
            .get(address)
            .is_some_and(|member| member.volume.is_some())
    }

    /// Returns all volumes, with data volumes.
    pub fn volumes(&self) -> impl Iterator<Item = VolumeSpec<'_>> {
        self.members
            .values()
            .flat_map(|member| [member.own_volume(), member.data_volume()])
            .flatten()
    }

    /// Returns the volume of a member, or the data volume with this address.
    #[must_use]
    pub fn volume(&self, address: &Address) -> Option<VolumeSpec<'_>> {
        match address.owner() {
            Some(member) => self.members.get(&member)?.data_volume(),
            None => self.members.get(address)?.own_volume(),
        }
    }

    /// Returns the machine configuration of a member or slot. `None` if the revision does not have
    /// its group.
    #[must_use]
    pub fn machine_of(&self, address: &Address) -> Option<&Arc<Instance>> {
        let own = self.members.get(address).map(|member| &member.machine);
        own.or_else(|| self.group_of(address).map(|group| &group.machine))
    }

    /// Returns true if the machine of a member or slot lists a load balancer in its field
    /// `load_balancers`.
    #[must_use]
    pub fn is_target_of(&self, address: &Address, load_balancer: &Address) -> bool {
        let machine = self.machine_of(address).filter(|_| self.contains(address));
        machine.is_some_and(|machine| lists_load_balancer(machine, load_balancer))
    }

    /// Returns the number of targets of a load balancer if each range has its maximum.
    #[must_use]
    pub fn max_targets_of(&self, load_balancer: &Address) -> usize {
        let targets = |group: &GroupSpec| match &group.autoscale {
            Some(range) if lists_load_balancer(&group.machine, load_balancer) => range.max as usize,
            _ => group
                .addresses()
                .filter(|address| self.is_target_of(address, load_balancer))
                .count(),
        };
        self.groups.values().map(targets).sum()
    }

    /// Returns the group of a member or slot.
    #[must_use]
    pub fn group_of(&self, address: &Address) -> Option<&GroupSpec> {
        self.groups.get(address.group())
    }

    /// Returns the names of the secrets that the `setup` of a machine reads.
    #[must_use]
    pub fn secrets_of(&self, address: &Address) -> BTreeSet<&str> {
        self.machine_of(address)
            .map(|machine| secrets_of_setup(&machine.properties))
            .unwrap_or_default()
    }

    /// Returns the machine configuration of each group and each member.
    pub fn machines(&self) -> impl Iterator<Item = &Instance> {
        let of_groups = self.groups.values().map(|group| &*group.machine);
        of_groups.chain(self.members.values().map(|member| &*member.machine))
    }

    /// Returns the names of the secrets that the Swarm needs: those that any `setup` or `notify`
    /// reads, and the provider's credentials.
    #[must_use]
    pub fn secrets(&self) -> BTreeSet<&str> {
        self.machines()
            .flat_map(|machine| secrets_of_setup(&machine.properties))
            .chain(self.monitoring.notify.iter().flat_map(|it| it.secrets()))
            .chain(credentials_of(&self.provider))
            .chain(self.backup.iter().flat_map(|it| it.upload.secrets()))
            .collect()
    }

    /// Returns the hash of the configuration of a machine, or `None` if the revision has no such
    /// member or slot.
    #[must_use]
    pub fn content_of(&self, address: &Address) -> Option<&ContentHash> {
        if let Some(member) = self.members.get(address) {
            return Some(&member.content);
        }
        let group = self.group_of(address)?;
        let slot = address.slot()?;
        (group.members.is_empty() && group.skipped.has_slot(group.count, slot))
            .then_some(&group.content)
    }
}

fn lists_load_balancer(machine: &Instance, load_balancer: &Address) -> bool {
    let is_it = |value: &Value| matches!(value, Value::Ref(name) if name == load_balancer.as_str());
    matches!(machine.properties.get("load_balancers"), Some(Value::List(all)) if all.iter().any(is_it))
}

/// Checks that no `setup` of a group reads the credentials of the provider.
fn check_credentials(group: &kit_graph::Group, provider: &Instance) -> Result<(), SpecError> {
    let credentials = credentials_of(provider);
    match secrets_of_group(group).find(|name| credentials.contains(name)) {
        Some(name) => Err(SpecError::new(
            &group.name,
            format!(
                "its setup script reads the secret {name}, which controls the provider; only managers may have it"
            ),
        )),
        None => Ok(()),
    }
}

/// Returns the secrets that the setup scripts of a group's machines read.
fn secrets_of_group(group: &kit_graph::Group) -> impl Iterator<Item = &str> {
    let own = group.members().iter().map(|member| &member.machine);
    own.chain([&group.machine.properties])
        .flat_map(secrets_of_setup)
}

/// Returns the names of the secrets that a `setup` reads.
fn secrets_of_setup(machine: &Properties) -> BTreeSet<&str> {
    match machine.get("setup") {
        Some(Value::Script(setup)) => setup.secrets(),
        _ => BTreeSet::new(),
    }
}

/// Returns the hash of a configuration. Machines with another hash are replaced.
///
/// Fields that cannot be serialized are an error. Otherwise all such machines would seem equal.
fn content_of(
    instance: &Instance,
    fingerprints: &Fingerprints,
    address: &str,
) -> Result<ContentHash, SpecError> {
    let properties = fields_requiring_replacement(instance);
    let fields = serde_json::to_vec(&properties)
        .map_err(|error| SpecError::new(address, format!("cannot hash its fields: {error}")))?;
    // Without secrets, the hash must be the same as in earlier versions.
    let secrets = secrets_of(&properties, fingerprints);
    Ok(ContentHash::of(&[
        instance.kind.as_bytes(),
        &fields,
        secrets.as_bytes(),
    ]))
}

/// Returns the names of the secrets in the fields of a provider: the managers' credentials.
#[must_use]
pub fn credentials_of(provider: &Instance) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    kit_graph::secrets_in(&provider.properties, &mut names);
    names
}

/// Returns the settings of a provider. They never change, but a commit can update a plugin's program.
fn without_plugin(provider: &Instance) -> Instance {
    let mut settings = provider.clone();
    if provider.plugin().is_some() {
        settings.properties.remove(kit_graph::PLUGIN);
    }
    settings
}

/// Returns the fields of a machine that differ, and that its schema marks as changing in place.
pub fn changes_in_place<'a>(from: &'a Instance, to: &'a Instance) -> impl Iterator<Item = &'a str> {
    changed_fields(&from.properties, &to.properties)
        .filter(|name| kit_stdlib::changes_in_place(&to.kind, name))
}

/// True if a resource or a volume of the type `kind`, such as `aws.Volume`, can get other fields
/// while the cluster uses it. Its schema must mark each changed field, it cannot shrink, and it
/// stays in its network.
#[must_use]
pub fn can_change(kind: &str, from: &Properties, to: &Properties) -> bool {
    let size = |fields: &Properties| parse_bytes(fields.get("size")?.as_str()?).ok();
    let network = |fields: &Properties| fields.get("network")?.get("id").cloned();
    size(from) <= size(to)
        && network(from) == network(to)
        && changed_fields(from, to).all(|name| kit_stdlib::changes_in_place(kind, name))
}

fn changed_fields<'a>(from: &'a Properties, to: &'a Properties) -> impl Iterator<Item = &'a str> {
    let names: BTreeSet<&String> = from.keys().chain(to.keys()).collect();
    let changed = names
        .into_iter()
        .filter(|name| from.get(name.as_str()) != to.get(name.as_str()));
    changed.map(String::as_str)
}

/// Returns the fields that a running machine cannot change. It can change those that its schema
/// marks, the size and speed of its data volume, the subnets of its network, and a `setup` that is
/// only for new machines. The hash of a resource has all fields, because it shows each change.
fn fields_requiring_replacement(instance: &Instance) -> Cow<'_, Properties> {
    let mut properties = Cow::Borrowed(&instance.properties);
    for subnets in ["subnets", "public_subnets"] {
        if properties
            .get("network")
            .is_some_and(|network| network.get(subnets).is_some())
            && let Some(Value::Map(network)) = properties.to_mut().get_mut("network")
        {
            network.remove(subnets);
        }
    }
    for field in instance.properties.keys() {
        if instance.kind.ends_with(".Machine")
            && kit_stdlib::changes_in_place(&instance.kind, field)
        {
            properties.to_mut().remove(field);
        }
    }
    if let Some(mount) = properties
        .get("data_volume")
        .and_then(|volume| volume.get("mount"))
        .cloned()
    {
        properties.to_mut().insert("data_volume".to_owned(), mount);
    }
    if let Some(machines) = properties.get("setup_for").cloned() {
        properties.to_mut().remove("setup_for");
        if machines.as_str() == Some("new") {
            properties.to_mut().remove("setup");
        }
    }
    properties
}

/// Returns the fingerprints of the secrets in some fields.
fn secrets_of(properties: &Properties, fingerprints: &Fingerprints) -> String {
    // Saves time for groups with thousands of members.
    if fingerprints.is_empty() {
        return String::new();
    }
    let mut names = BTreeSet::new();
    kit_graph::secrets_in(properties, &mut names);
    let known = names.into_iter().filter_map(|name| fingerprints.get(name));
    known.fold(String::new(), |all, one| all + one + "\n")
}

/// Reads the field `snapshots` of a volume.
fn snapshot_policy(fields: &Value) -> Option<SnapshotPolicy> {
    let every = parse_duration(fields.get("every")?.as_str()?).ok()?;
    let Some(Value::Int(keep)) = fields.get("keep") else {
        return None;
    };
    Some(SnapshotPolicy {
        every,
        keep: u32::try_from(*keep).ok()?,
    })
}

fn group_of(
    group: &kit_graph::Group,
    fingerprints: &Fingerprints,
    members: &mut BTreeMap<Address, MemberSpec>,
) -> Result<GroupSpec, SpecError> {
    let error = |why: String| SpecError::new(&group.name, why);
    let invalid = |cause: GroupError| error(cause.to_string());
    let role = role_of(group).map_err(invalid)?;
    let fields = &group.role.properties;
    let update = fields.get("update");
    let (max_unavailable, max_surge) = update_limits(group, role).map_err(invalid)?;
    let health = match fields.get("health") {
        Some(Value::Script(script)) if role != Role::Stateful => {
            check_script("health", script).map_err(invalid)?;
            Some(Arc::new(Script::clone(script)))
        }
        _ => None,
    };
    let duration = |value, name, default| duration_of(value, name, default).map_err(error);
    let update_duration =
        |name, default| duration(update.and_then(|update| update.get(name)), name, default);
    let default_grace = if role == Role::Manager {
        MANAGER_GRACE
    } else {
        WORKER_GRACE
    };
    let start_timeout = fields
        .get("start_timeout")
        .filter(|value| **value != Value::Null);
    let service = if role == Role::Stateful {
        Some(Arc::new(service_of(fields).map_err(invalid)?))
    } else {
        None
    };
    let content_of = |machine: &Instance, address: &str| {
        let content = content_of(machine, fingerprints, address)?;
        with_service(content, service.as_deref()).map_err(invalid)
    };
    let machine = Arc::new(group.machine.clone());
    let content = content_of(&machine, &group.name)?;
    let addresses = add_members(group, (&machine, &content), content_of, members)?;
    let labels = labels_of(fields).map_err(invalid)?;
    let count = match &group.population {
        Population::Members(members) => u32::try_from(members.len()).unwrap_or(u32::MAX),
        Population::Count(count) | Population::Range { min: count, .. } => *count,
    };
    let autoscale = match group.population {
        Population::Range { min, max } => {
            Some(Autoscale::of(min, max, fields.get("autoscale")).map_err(error)?)
        }
        Population::Members(_) | Population::Count(_) => None,
    };
    Ok(GroupSpec {
        skipped: SkippedSlots::default(),
        name: group.name.clone(),
        role,
        content,
        machine,
        count,
        members: addresses,
        max_unavailable,
        max_surge,
        health,
        drain_timeout: update_duration("drain", DRAIN_TIMEOUT)?,
        service_timeout: update_duration("service_timeout", SERVICE_TIMEOUT)?,
        grace: duration(fields.get("grace"), "grace", default_grace)?,
        start_timeout: start_timeout
            .map(|value| duration(Some(value), "start_timeout", Duration::ZERO))
            .transpose()?,
        nodes: nodes_of(group, &labels).map_err(invalid)?,
        window: window_of(fields).map_err(invalid)?,
        labels,
        tasks: fields.get("tasks").and_then(Value::as_bool).unwrap_or(true),
        service,
        autoscale: autoscale.map(Arc::new),
    })
}

/// Reason why the fields of a group are invalid.
#[derive(Debug, thiserror::Error)]
enum GroupError {
    #[error("unknown role \"{0}\"")]
    UnknownRole(String),
    #[error("its setup script reads the secret {0}, which only machines of a Swarm may do")]
    SecretOutsideSwarm(String),
    #[error("{0} is out of range")]
    OutOfRange(&'static str),
    #[error("{0}: {1}")]
    Percentage(&'static str, #[source] kit_graph::QuantityError),
    #[error("{0}: expected a number or a percentage")]
    NotAnAmount(&'static str),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("the label \"{0}\" is not a string")]
    LabelNotAString(String),
    #[error("`{0}` is invalid")]
    Invalid(&'static str),
    #[error("labels are not a map")]
    LabelsNotAMap,
    #[error("the script {0} is missing")]
    NoScript(&'static str),
    #[error("data is missing")]
    NoData,
    #[error("the script {0} reads the secret {1}: only `setup` can do so, and write it to a file")]
    ReadsSecret(&'static str, String),
    #[error("the script {0} reads {1}, which only `setup` can do")]
    ReadsRuntimeField(&'static str, String),
}

fn role_of(group: &kit_graph::Group) -> Result<Role, GroupError> {
    let role = match group.role.kind.as_str() {
        "swarm.Manager" => Role::Manager,
        "swarm.Worker" => Role::Worker,
        "plain.Node" => Role::Plain,
        "stateful.Member" => Role::Stateful,
        other => return Err(GroupError::UnknownRole(other.to_owned())),
    };
    if let Some(secret) = secrets_of_group(group)
        .next()
        .filter(|_| role == Role::Plain)
    {
        // Only machines with a join ticket can get secrets.
        return Err(GroupError::SecretOutsideSwarm(secret.to_string()));
    }
    Ok(role)
}

/// Returns `max_unavailable` and `max_surge`.
fn update_limits(group: &kit_graph::Group, role: Role) -> Result<(Amount, Amount), GroupError> {
    let update = group.role.properties.get("update");
    let amount =
        |name: &'static str, default: Amount| match update.and_then(|update| update.get(name)) {
            None | Some(Value::Null) => Ok(default),
            Some(Value::Int(count)) => u32::try_from(*count)
                .map(Amount::Count)
                .map_err(|_| GroupError::OutOfRange(name)),
            Some(Value::String(text)) => parse_percent(text)
                .map(Amount::Percent)
                .map_err(|cause| GroupError::Percentage(name, cause)),
            Some(_) => Err(GroupError::NotAnAmount(name)),
        };
    let max_unavailable = amount(
        "max_unavailable",
        if role == Role::Stateful {
            Amount::Count(1)
        } else {
            Amount::Percent(25)
        },
    )?;
    let can_surge = role == Role::Worker && !matches!(group.population, Population::Members(_));
    let max_surge = if can_surge {
        amount("max_surge", max_unavailable)?
    } else {
        Amount::Count(0)
    };
    Ok((max_unavailable, max_surge))
}

fn duration_of(value: Option<&Value>, name: &str, default: Duration) -> Result<Duration, String> {
    let Some(value) = value.filter(|value| **value != Value::Null) else {
        return Ok(default);
    };
    let text = value
        .as_str()
        .ok_or_else(|| format!("{name} is not a duration"))?;
    parse_duration(text).map_err(|cause| format!("{name}: {cause}"))
}

/// Adds the service to the content of a machine: a changed service restarts one member after
/// another, each on a new machine.
fn with_service(
    content: ContentHash,
    service: Option<&ServiceSpec>,
) -> Result<ContentHash, GroupError> {
    let Some(service) = service else {
        return Ok(content);
    };
    let scripts = ["run", "health"].map(|name| service.scripts.get(name).map(hashed_lines));
    let scripts = serde_json::to_vec(&scripts)?;
    Ok(ContentHash::of(&[
        content.as_str().as_bytes(),
        service.data.as_bytes(),
        &scripts,
    ]))
}

/// End of a line in the scripts `run` and `health` that is not part of the hash. Only new machines
/// get such a line, so the standard library can add one without replacing any.
const UNHASHED_LINE: &str = " # replaces no machine\n";

fn hashed_lines(script: &Script) -> Script {
    let lines = script.text.split_inclusive('\n');
    Script {
        text: lines
            .filter(|line| !line.ends_with(UNHASHED_LINE))
            .collect(),
        variables: script.variables.clone(),
    }
}

/// Adds the members of `group` to `members`, and returns their addresses. `shared` is the machine
/// of the members without own fields, with its content.
fn add_members(
    group: &kit_graph::Group,
    shared: (&Arc<Instance>, &ContentHash),
    content_of: impl Fn(&Instance, &str) -> Result<ContentHash, SpecError>,
    members: &mut BTreeMap<Address, MemberSpec>,
) -> Result<Vec<Address>, SpecError> {
    let (shared, shared_content) = shared;
    let mut addresses = Vec::with_capacity(group.members().len());
    for member in group.members() {
        let address = Address::new(format!("{}.{}", group.name, member.id));
        let (machine, content) = if member.machine.is_empty() {
            (Arc::clone(shared), shared_content.clone())
        } else {
            let mut machine = group.machine.clone();
            machine.properties.extend(member.machine.clone());
            let content = content_of(&machine, address.as_str())?;
            (Arc::new(machine), content)
        };
        let snapshots = member
            .volume
            .as_ref()
            .and_then(|volume| volume.get("snapshots"));
        let snapshots = snapshots
            .filter(|fields| **fields != Value::Null)
            .map(|fields| {
                snapshot_policy(fields).ok_or_else(|| {
                    SpecError::new(
                        &group.name,
                        format!("{address}: the snapshots of its volume are invalid"),
                    )
                })
            });
        let snapshots = snapshots.transpose()?;
        addresses.push(address.clone());
        members.insert(
            address.clone(),
            MemberSpec {
                address,
                group: group.name.clone(),
                ip: member.ip,
                volume: member.volume.clone(),
                snapshots,
                machine,
                content,
            },
        );
    }
    Ok(addresses)
}

fn labels_of(fields: &Properties) -> Result<BTreeMap<String, String>, GroupError> {
    match fields.get("labels") {
        None | Some(Value::Null) => Ok(BTreeMap::new()),
        Some(Value::Map(labels)) => labels
            .iter()
            .map(|(name, value)| match value {
                Value::String(text) => Ok((name.clone(), text.clone())),
                _ => Err(GroupError::LabelNotAString(name.clone())),
            })
            .collect(),
        Some(_) => Err(GroupError::LabelsNotAMap),
    }
}

/// Reads the field `nodes` of a role. `shared` are the labels of the group.
fn nodes_of(
    group: &kit_graph::Group,
    shared: &BTreeMap<String, String>,
) -> Result<BTreeMap<Address, NodeSettings>, GroupError> {
    let nodes = group.role.properties.get("nodes").and_then(Value::as_map);
    let node = |(id, fields): (&String, &Value)| {
        let fields = fields.as_map().ok_or(GroupError::Invalid("nodes"))?;
        let mut labels = shared.clone();
        labels.extend(labels_of(fields)?);
        let availability = match fields.get("availability").and_then(Value::as_str) {
            None => None,
            Some("active") => Some(Availability::Active),
            Some("pause") => Some(Availability::Pause),
            Some("drain") => Some(Availability::Drain),
            Some(_) => return Err(GroupError::Invalid("availability")),
        };
        let data_path_ip = fields.get("data_path_ip").and_then(Value::as_str);
        let data_path_ip = data_path_ip.map(str::parse).transpose();
        let address = Address::new(format!("{}.{id}", group.name));
        Ok((
            address,
            NodeSettings {
                labels,
                availability,
                data_path_ip: data_path_ip.map_err(|_| GroupError::Invalid("data_path_ip"))?,
            },
        ))
    };
    nodes
        .into_iter()
        .flat_map(|nodes| nodes.iter())
        .map(node)
        .collect()
}

fn window_of(fields: &Properties) -> Result<Option<Arc<MaintenanceWindow>>, GroupError> {
    let Some(field) = fields.get("maintenance").filter(|it| **it != Value::Null) else {
        return Ok(None);
    };
    let window = MaintenanceWindow::from_field(field).ok_or(GroupError::Invalid("maintenance"))?;
    Ok(Some(Arc::new(window)))
}

/// Reads the fields of a stateful service.
fn service_of(fields: &Properties) -> Result<ServiceSpec, GroupError> {
    let scripts = ServiceScripts::NAMES
        .into_iter()
        .filter_map(|name| Some((name.to_owned(), fields.get(name)?.clone())));
    let scripts = ServiceScripts(scripts.collect());
    for name in ["run", "health"] {
        scripts.get(name).ok_or(GroupError::NoScript(name))?;
    }
    for name in ServiceScripts::NAMES {
        scripts
            .get(name)
            .map_or(Ok(()), |script| check_script(name, script))?;
    }
    let data = fields
        .get("data")
        .and_then(Value::as_str)
        .ok_or(GroupError::NoData)?
        .to_owned();
    Ok(ServiceSpec { data, scripts })
}

/// Checks that a script other than `setup` reads no secret and no runtime field.
fn check_script(name: &'static str, script: &Script) -> Result<(), GroupError> {
    if let Some(secret) = script.secrets().first() {
        return Err(GroupError::ReadsSecret(name, secret.to_string()));
    }
    let mut runtime_field = None;
    script
        .variables
        .values()
        .for_each(|value| value.each_ref(&mut |name| runtime_field = Some(name.to_owned())));
    runtime_field.map_or(Ok(()), |field| {
        Err(GroupError::ReadsRuntimeField(name, field))
    })
}

#[cfg(test)]
mod tests {
    use kit_graph::{Group, Properties, Script};

    use super::*;

    fn workers(labels: Value) -> Result<GroupSpec, SpecError> {
        let mut properties = Properties::new();
        properties.insert("labels".to_owned(), labels);
        let group = Group {
            name: "workers".to_owned(),
            role: Instance {
                kind: "swarm.Worker".to_owned(),
                properties,
            },
            machine: Instance {
                kind: "sim.Machine".to_owned(),
                properties: Properties::new(),
            },
            population: Population::Count(1),
            depends_on: Vec::new(),
        };
        group_of(&group, &Fingerprints::new(), &mut BTreeMap::new())
    }

    #[test]
    fn label_must_be_a_string() {
        let with = |value: Value| Value::Map([("rack".to_owned(), value)].into_iter().collect());
        let good = workers(with(Value::String("a".to_owned()))).map(|group| group.labels);
        assert_eq!(
            good,
            Ok([("rack".to_owned(), "a".to_owned())].into_iter().collect())
        );
        let number = workers(with(Value::Int(3))).map_err(|error| error.to_string());
        assert!(
            number
                .as_ref()
                .is_err_and(|why| why.contains("\"rack\" is not a string")),
            "{number:?}"
        );
        assert!(workers(Value::Int(3)).is_err());
    }

    #[test]
    fn hash_without_secrets_is_stable() {
        let machine = Instance {
            kind: "sim.Machine".to_owned(),
            properties: Properties::new(),
        };
        let content = |fingerprints: &Fingerprints| content_of(&machine, fingerprints, "workers");
        let before = Ok(ContentHash::of(&[b"sim.Machine", b"{}", b""]));
        assert_eq!(content(&Fingerprints::new()), before);
        // Other secrets change nothing.
        assert_eq!(
            content(&Fingerprints::from([("token".to_owned(), "01".to_owned())])),
            before
        );
    }

    #[test]
    fn setup_for_new_machines_replaces_none() {
        let content = |setup: &str, machines: Option<&str>| {
            let setup = Value::Script(Box::new(Script {
                text: setup.to_owned(),
                variables: Properties::new(),
            }));
            let mut properties = Properties::from_iter([("setup".to_owned(), setup)]);
            properties
                .extend(machines.map(|machines| ("setup_for".to_owned(), Value::from(machines))));
            content_of(
                &Instance {
                    kind: "sim.Machine".to_owned(),
                    properties,
                },
                &Fingerprints::new(),
                "workers",
            )
        };
        assert_eq!(content("a", Some("new")), content("b", Some("new")));
        assert_ne!(content("a", Some("all")), content("b", Some("all")));
        assert_eq!(content("a", Some("all")), content("a", None), "the default");
    }

    #[test]
    fn marked_line_of_a_service_replaces_no_machine() {
        let content = |run: &str| {
            let scripts = serde_json::json!({ "run": { "$script": { "text": run } } });
            let service = ServiceSpec {
                data: "/data".to_owned(),
                scripts: serde_json::from_value(scripts).unwrap(),
            };
            with_service(ContentHash::of(&[]), Some(&service)).unwrap()
        };
        let before = content("exec etcd\n");
        assert_eq!(content("A=1 # replaces no machine\nexec etcd\n"), before);
        assert_ne!(content("A=1\nexec etcd\n"), before);
    }

    #[test]
    fn changes_in_place_replace_no_machine() {
        let content = |fields: &str| {
            let machine = Instance {
                kind: "aws.Machine".to_owned(),
                properties: serde_json::from_str(fields).unwrap(),
            };
            content_of(&machine, &Fingerprints::new(), "workers")
        };
        let before =
            content(r#"{"data_volume": {"mount": "/data", "size": "1GiB"}, "network": {}}"#);
        let after = r#"{"data_volume": {"mount": "/data", "size": "2GiB"}, "load_balancers": [{"$ref": "web"}],
            "network": {"public_subnets": ["subnet-1"]}, "tags": {"team": "shop"}}"#;
        assert_eq!(content(after), before);
        assert_ne!(content(&after.replace("/data", "/srv")), before);
    }

    #[test]
    fn only_swarm_machines_may_read_secrets() {
        let variables = [("TOKEN".to_owned(), Value::Secret("token".to_owned()))]
            .into_iter()
            .collect();
        let setup = Value::Script(Box::new(Script {
            text: "login".to_owned(),
            variables,
        }));
        let group = |role: &str| Group {
            name: "db".to_owned(),
            role: Instance {
                kind: role.to_owned(),
                properties: Properties::new(),
            },
            machine: Instance {
                kind: "sim.Machine".to_owned(),
                properties: [("setup".to_owned(), setup.clone())].into_iter().collect(),
            },
            population: Population::Count(1),
            depends_on: Vec::new(),
        };
        let read = |role: &str| group_of(&group(role), &Fingerprints::new(), &mut BTreeMap::new());
        assert!(read("swarm.Worker").is_ok());
        assert!(
            read("plain.Node").is_err_and(|error| error.why.contains("reads the secret token"))
        );

        // The provider's credentials are only for managers.
        let provider = |secret: &str| Instance {
            kind: "sim.Provider".to_owned(),
            properties: [("key".to_owned(), Value::Secret(secret.to_owned()))]
                .into_iter()
                .collect(),
        };
        assert!(check_credentials(&group("swarm.Worker"), &provider("other")).is_ok());
        assert!(check_credentials(&group("swarm.Worker"), &provider("token")).is_err());
    }

    #[test]
    fn changed_secret_changes_the_hash() {
        let secret = Value::Concat(vec!["Bearer ".into(), Value::Secret("token".to_owned())]);
        let properties = Properties::from_iter([("labels".to_owned(), secret)]);
        let machine = Instance {
            kind: "sim.Machine".to_owned(),
            properties,
        };
        let content = |name: &str, fingerprint: &str| {
            content_of(
                &machine,
                &Fingerprints::from([(name.to_owned(), fingerprint.to_owned())]),
                "workers",
            )
        };
        assert_eq!(content("token", "01"), content("token", "01"));
        assert_ne!(content("token", "01"), content("token", "02"));
        assert_eq!(content("other", "01"), content("other", "02"));
    }
}
