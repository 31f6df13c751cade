//! Desired state of a cluster, from its graph.

mod content;
mod from_graph;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

pub use content::{can_change, changes_in_place};
pub use from_graph::SpecError;
use ipnet::{IpNet, Ipv4Net};
use kit_graph::{Instance, Moves, Properties, Script, Value};
use serde::{Deserialize, Serialize};

use crate::{
    Address, Autoscale, Availability, ContentHash, MaintenanceWindow, Node, RevisionId,
    SkippedSlots, millis,
};

/// Desired state of one revision.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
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

    /// Returns true for a load balancer, or the target group of one. Machines work without it.
    #[must_use]
    pub fn is_load_balancer(&self) -> bool {
        self.instance.kind.ends_with(".LoadBalancer") || self.is_target_group()
    }

    /// Returns true for the target group of a load balancer that Kit does not own.
    #[must_use]
    pub fn is_target_group(&self) -> bool {
        self.instance.kind.ends_with(".TargetGroup")
    }
}

/// Role of a group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// Managers of the Swarm.
    Manager,
    /// Workers of the Swarm.
    #[default]
    Worker,
    /// Machines outside of the Swarm.
    Plain,
    /// Machines outside of the Swarm that run an ensemble, such as etcd.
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

#[derive(Debug, Clone, Default, PartialEq, Eq)]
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
    pub readiness: Option<crate::Readiness>,
    /// Ensemble of a stateful group.
    pub ensemble: Option<Arc<EnsembleSpec>>,
    /// Bounds and hook of a group with a range.
    pub autoscale: Option<Arc<Autoscale>>,
    /// See [`crate::BootDocument::docker_version`].
    pub docker_version: Option<String>,
    /// See [`crate::BootDocument::docker_source`].
    pub docker_source: Option<crate::DockerSource>,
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

/// Ensemble of a group. Its members know each other, and each keeps its data on its own
/// volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EnsembleSpec {
    /// Directory where each member's volume is mounted.
    pub data: String,
    pub scripts: EnsembleScripts,
}

/// Scripts of an ensemble by name. The machines of its members run them.
///
/// | name | content |
/// | --- | --- |
/// | `run` | runs the server |
/// | `health` | succeeds if the server of this member is healthy |
/// | `join` | adds this member to the running ensemble, before its first start |
/// | `promote` | makes a new member a full one, after its first start |
/// | `remove` | removes another member from the running ensemble |
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct EnsembleScripts(Properties);

impl EnsembleScripts {
    /// Names of the scripts that an ensemble can have.
    pub const NAMES: [&str; 5] = ["run", "health", "join", "promote", "remove"];

    /// Returns a script, if the ensemble has it.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Script> {
        self.0.get(name)?.as_script()
    }

    /// True if the ensemble can get new members while it runs.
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
    /// True if its host has a `patch` script.
    pub fn can_patch(&self) -> bool {
        matches!(self.machine.properties.get("patch"), Some(Value::Script(_)))
    }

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
        let snapshots = properties
            .get("snapshots")
            .and_then(|field| from_graph::snapshot_policy(field).ok());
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

/// Default time for the tasks of a drained node to move. It exceeds the usual stop grace period of
/// services.
const DRAIN_TIMEOUT: Duration = Duration::from_mins(5);
/// Default time for services to have their tasks again. It covers the pull of a large image and a
/// slow start.
pub const SERVICE_TIMEOUT: Duration = Duration::from_mins(5);
/// Default time that a machine may need to start and join.
pub(crate) const START_TIMEOUT: Duration = Duration::from_mins(5);

impl Default for Amount {
    fn default() -> Self {
        Self::Count(0)
    }
}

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
    /// Returns the settings for the machines of a group that no known revision has.
    #[must_use]
    pub fn of_removed_workers() -> Self {
        Self {
            drain_timeout: DRAIN_TIMEOUT,
            service_timeout: SERVICE_TIMEOUT,
            tasks: true,
            ..Self::default()
        }
    }

    /// Returns the first address that one of its ready nodes has.
    #[must_use]
    pub fn floating_ip(&self) -> Option<IpAddr> {
        self.readiness?.floating_ip.map(IpAddr::V4)
    }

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
    #[must_use]
    pub fn manager_group(&self) -> Option<&GroupSpec> {
        self.groups.get(self.leader.as_ref()?)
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
        let lifetime = |group: &GroupSpec| {
            default
                .saturating_add(group.at_least_start_timeout(START_TIMEOUT) - START_TIMEOUT)
                .saturating_add(group.service_timeout.saturating_sub(SERVICE_TIMEOUT))
                .saturating_add(group.drain_timeout.saturating_sub(DRAIN_TIMEOUT))
        };
        self.groups.values().map(lifetime).max().unwrap_or(default)
    }

    /// Returns the members of the managers' group. Empty if there is none.
    #[must_use]
    pub fn managers(&self) -> &[Address] {
        self.manager_group().map_or(&[], |group| &group.members)
    }

    /// True for an address in the managers' group, also if the revision does not have it.
    #[must_use]
    pub fn is_in_manager_group(&self, address: &Address) -> bool {
        self.leader.as_deref() == Some(address.group())
    }

    /// True for the node of a member or slot that the revision does not have.
    #[must_use]
    pub fn removes(&self, node: &Node) -> bool {
        node.address.iter().any(|address| !self.contains(address))
    }

    /// True if the Swarm has no other manager than this member.
    pub fn is_only_manager(&self, address: &Address) -> bool {
        matches!(self.managers(), [only] if only == address)
    }

    /// Returns the members that have another IP address than in `before`.
    pub fn readdressed<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = &'a Address> {
        let differs = |address: &&Address| {
            before
                .members
                .get(*address)
                .is_some_and(|it| it.ip != self.ip_of(address))
        };
        self.members.keys().filter(differs)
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

    /// Returns the fixed IP addresses of all members, and the floating IPs.
    #[must_use]
    pub fn pinned_ips(&self) -> Arc<BTreeSet<IpAddr>> {
        let fixed = self.members.values().filter_map(|member| member.ip);
        Arc::new(fixed.chain(self.floating_ips()).collect())
    }

    /// Returns the floating IPs of all groups.
    pub fn floating_ips(&self) -> impl Iterator<Item = IpAddr> {
        let all = self.monitoring.floating_ips.values().flatten();
        all.map(|it| it.ip.into())
    }

    /// Returns the network of the Swarm: the largest range of a declared resource with the IP
    /// address of the first manager.
    #[must_use]
    pub fn network(&self) -> Option<IpNet> {
        let ip = self.seed()?.ip?;
        self.resources
            .iter()
            .filter_map(|resource| {
                resource
                    .instance
                    .properties
                    .get("cidr")?
                    .as_str()?
                    .parse()
                    .ok()
            })
            .filter(|range: &IpNet| range.contains(&ip))
            .min_by_key(IpNet::prefix_len)
    }

    /// Returns the member's address for overlay networks, if the file sets one.
    #[must_use]
    pub fn data_path_ip(&self, address: &Address) -> Option<IpAddr> {
        self.group_of(address)?.nodes.get(address)?.data_path_ip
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
    /// `load_balancers` or `target_groups`.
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

    /// Returns the storage for backups of the services' data.
    #[must_use]
    pub fn repository(&self) -> Option<&crate::RepositorySettings> {
        self.backup.as_ref()?.repository.as_ref()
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
            .chain(
                self.monitoring
                    .notify
                    .iter()
                    .flat_map(|script| script.secrets()),
            )
            .chain(credentials_of(&self.provider))
            .chain(self.backup.iter().flat_map(crate::BackupSchedule::secrets))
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
    ["load_balancers", "target_groups"].iter().any(|field| {
        matches!(machine.properties.get(*field), Some(Value::List(all)) if all.iter().any(is_it))
    })
}

/// Returns the names of the secrets that a `setup` reads.
fn secrets_of_setup(machine: &Properties) -> BTreeSet<&str> {
    match machine.get("setup") {
        Some(Value::Script(setup)) => setup.secrets(),
        _ => BTreeSet::new(),
    }
}

/// Returns the names of the secrets in the fields of a provider: the managers' credentials.
#[must_use]
pub fn credentials_of(provider: &Instance) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    kit_graph::secrets_in(&provider.properties, &mut names);
    names
}
