//! Changes of the cluster state by an operator. None of them changes the epoch or the lease, so
//! they never allow a controller to send requests.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use kit_graph::{Instance, Properties, Value};
use kit_model::{
    Address, Approval, ClusterState, Generation, GroupSpec, IpNet, Machine, MachineId, Maintenance,
    MaintenanceCause, MaintenanceOrder, MemberSpec, Operation, OperationKind, RevisionId, Role,
    Scaling, Spec, VolumeSource, can_change,
};

use crate::plan::order_limit;
use crate::repair::is_from_recovery;

/// Number of earlier revisions that are kept for a rollback. More would need too much space in the
/// cluster state.
pub const MAX_HISTORY: usize = 9;

/// Maximum length of the reason for a pause, which is part of the cluster state.
pub const MAX_PAUSE_REASON_CHARS: usize = 200;

/// Reason why a change was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeRefused {
    /// The cluster changed since the plan was made.
    #[error(
        "this was planned against revision {planned}, but revision {committed} is committed now"
    )]
    BaseMoved {
        /// Revision of the plan.
        planned: RevisionId,
        /// Committed revision.
        committed: RevisionId,
    },
    /// This revision is already committed.
    #[error("this revision is already committed")]
    NothingChanged,
    /// The cluster is being destroyed.
    #[error("the cluster is being destroyed; nothing can be committed")]
    Destroying,
    /// The new revision has another cluster name, provider or group of managers.
    #[error("{what} is \"{committed}\" in the committed revision and \"{new}\" in this one")]
    OtherCluster {
        /// The difference, such as "the cluster's name".
        what: String,
        /// Committed value.
        committed: String,
        /// New value.
        new: String,
    },
    /// A member would get another IP address or volume.
    #[error(
        "{member}: this change of {what} is not possible, because a member keeps its IP address and volume for life"
    )]
    Pairing {
        member: Address,
        /// The change, such as "the IP address from 10.0.0.1 to 10.0.0.2".
        what: String,
    },
    /// A new member would get the IP address of another one.
    #[error("{member} cannot get {ip}: it belongs to {owner} in the committed revision")]
    IpCrossed {
        member: Address,
        /// Owner of the address.
        owner: Address,
        /// The address.
        ip: std::net::IpAddr,
    },
    /// The address pool of the overlay networks would change.
    #[error(
        "overlay_pool would change from {formed} to {new}; Docker fixes it when the Swarm is formed: \
         write `overlay_pool = {formed}` in the group that leads"
    )]
    OverlayPool {
        /// Pool of the Swarm.
        formed: IpNet,
        /// New pool.
        new: IpNet,
    },
    /// A declared resource would change in a way that the provider does not support.
    #[error("{field} of {address} would change, but it is fixed while the resource exists")]
    Resource {
        address: Address,
        /// The changed field.
        field: String,
    },
    /// A stateful service would get or lose members, and has no script for that.
    #[error(
        "the members of {group} would change, but its service has no script `{script}` that tells the other members; without it, \
         the service could lose its data"
    )]
    ServiceSize {
        group: String,
        /// The missing script.
        script: &'static str,
    },
    /// A group would get another role.
    #[error(
        "the role of {group} would change, but its machines were set up for the committed role"
    )]
    GroupRole { group: String },
    /// Machines would move to a network in which they cannot reach the running ones.
    #[error(
        "{address} would be in {new}, but the cluster runs in {committed}: new machines could not reach the running ones"
    )]
    Network {
        /// The group or member.
        address: String,
        /// Network of the running machines, such as "the network net".
        committed: String,
        /// Network in the new revision.
        new: String,
    },
    /// A `moved` declaration was removed, or added for something that has not moved.
    #[error("{}", describe_other_origin(.address, .committed, .new))]
    OtherFirstAddress {
        /// Current address in both revisions.
        address: String,
        /// First address in the committed revision.
        committed: String,
        /// First address in the new one.
        new: String,
    },
    /// A `moved` declaration connects two kinds of things, such as a group and a resource.
    #[error("{from} is a {former_kind} and cannot move to {to}, which is a {kind}")]
    MovedKind {
        from: String,
        former_kind: &'static str,
        to: String,
        kind: &'static str,
    },
    /// The member or slot does not exist.
    #[error("the committed revision has no member or slot {address}")]
    NoSuchAddress {
        /// Given address.
        address: Address,
    },
    /// An order cannot be carried out.
    #[error("{address} cannot be replaced: {why}")]
    OrderImpossible { address: Address, why: &'static str },
    /// A member cannot be paused, or a group or member cannot be rebooted.
    #[error("{address} cannot be {verb}: {why}")]
    NotPossible {
        address: Address,
        /// "paused" or "rebooted".
        verb: &'static str,
        why: &'static str,
    },
    /// The history does not have the revision.
    #[error("no revision {revision} in the history; it has {}", describe_history(.history))]
    NoSuchRevision {
        /// Given ID.
        revision: String,
        /// Revisions of the history, the newest first.
        history: Vec<RevisionId>,
    },
    /// Several revisions begin with the given ID.
    #[error("several revisions begin with {revision}")]
    AmbiguousRevision {
        /// Given ID.
        revision: String,
    },
}

fn describe_other_origin(address: &str, committed: &str, new: &str) -> String {
    match committed == address {
        true => format!("the file has `moved {new} -> {address}`, but {address} has never moved"),
        false => format!("the cluster has `moved {committed} -> {address}`, but the file does not"),
    }
}

fn describe_history(history: &[RevisionId]) -> String {
    if history.is_empty() {
        return "none before the current one".to_owned();
    }
    Vec::from_iter(history.iter().map(RevisionId::as_str)).join(", ")
}

/// Parameters of [`resume`]. It resets the failures of each member that is named. Without any, it
/// resets all failures and ends a pause.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Resume {
    /// Member or slot to retry.
    pub address: Option<Address>,
    /// Members that may get an empty volume.
    pub replace_volumes: Vec<Address>,
    /// The only manager, which may be replaced although the Swarm has no leader until it is back.
    /// Any other node allows drains that may end a service permanently.
    pub outages: Vec<Address>,
    /// Members that may join as a new node with their volume.
    pub rejoins: Vec<Address>,
}

impl Resume {
    fn addresses(&self) -> impl Iterator<Item = &Address> {
        self.address
            .iter()
            .chain(&self.replace_volumes)
            .chain(&self.outages)
            .chain(&self.rejoins)
    }
}

/// Returns the cluster state with the revision `new`. `base` is the revision of the operator's
/// plan, and `committed` the current one.
///
/// # Errors
/// When the cluster changed since the plan, nothing would change, or a member would lose its IP
/// address or volume.
pub fn commit_revision(
    state: &ClusterState,
    base: &RevisionId,
    committed: &Spec,
    new: &Spec,
) -> Result<ClusterState, ChangeRefused> {
    let mut next = changeable(state)?;
    if state.revision != *base {
        return Err(ChangeRefused::BaseMoved {
            planned: base.clone(),
            committed: state.revision.clone(),
        });
    }
    if state.revision == new.revision {
        return Err(ChangeRefused::NothingChanged);
    }
    crate::moves::check_moves(committed, new)?;
    same_cluster(committed, new)?;
    same_network(committed, new)?;
    check_resources(committed, new)?;
    same_pairing(committed, new)?;
    same_overlay_pool(committed, new)?;
    check_groups(committed, new)?;
    next.history.insert(
        0,
        std::mem::replace(&mut next.revision, new.revision.clone()),
    );
    next.history.retain(|revision| *revision != new.revision);
    next.history.truncate(MAX_HISTORY);
    // A new revision retries what failed.
    next.failures.clear();
    next.stopped_updates.clear();
    (next.guard.stopped, next.guard.may_end) = (None, false);
    next.guard.may_lose.clear();
    next.paused_members
        .retain(|address, _| new.contains(address));
    next.scaling = kept_counts(state, committed, new);
    let groups = committed.groups.keys().chain(new.groups.keys());
    next.last_good = state
        .last_good
        .for_groups(groups, |group| !committed.groups.contains_key(group));
    Ok(next)
}

/// Returns the counts of the autoscaled groups of `new`. Each keeps the count that it has, within
/// its new bounds.
fn kept_counts(state: &ClusterState, committed: &Spec, new: &Spec) -> BTreeMap<String, Scaling> {
    let unchanged_group = |(name, group): (&String, &GroupSpec)| {
        let fixed = Scaling {
            count: committed.groups.get(name).map_or(0, |it| it.count),
            changed_at: None,
        };
        let before = state.scaling.get(name).copied().unwrap_or(fixed);
        Some((
            name.clone(),
            Scaling {
                count: group.autoscale.as_ref()?.limit(before.count),
                ..before
            },
        ))
    };
    new.groups.iter().filter_map(unchanged_group).collect()
}

/// Returns the revision of a rollback: the previous one, or the one with the ID prefix `wanted`,
/// with or without `sha256:`.
///
/// # Errors
/// When there is none, or more than one.
pub fn rollback_target(
    state: &ClusterState,
    wanted: Option<&str>,
) -> Result<RevisionId, ChangeRefused> {
    let none = |revision: &str| ChangeRefused::NoSuchRevision {
        revision: revision.to_owned(),
        history: state.history.clone(),
    };
    let Some(wanted) = wanted else {
        return state
            .history
            .first()
            .cloned()
            .ok_or_else(|| none("before the current one"));
    };
    let digits = wanted.strip_prefix("sha256:").unwrap_or(wanted);
    let fits = |revision: &&RevisionId| {
        let text = revision.as_str();
        !digits.is_empty()
            && text
                .strip_prefix("sha256:")
                .unwrap_or(text)
                .starts_with(digits)
    };
    let mut found = state.history.iter().filter(fits);
    match (found.next(), found.next()) {
        (None, _) if fits(&&state.revision) => Err(ChangeRefused::NothingChanged),
        (None, _) => Err(none(wanted)),
        (Some(revision), None) => Ok(revision.clone()),
        (Some(_), Some(_)) => Err(ChangeRefused::AmbiguousRevision {
            revision: wanted.to_owned(),
        }),
    }
}

/// Returns the paused cluster state. Requests of an open lease may still arrive until it expires.
///
/// # Errors
/// When the cluster is being destroyed.
pub fn pause(state: &ClusterState, why: &str) -> Result<ClusterState, ChangeRefused> {
    let mut next = changeable(state)?;
    next.paused = Some(pause_reason(why));
    Ok(next)
}

/// Returns a copy of the cluster state, unless the cluster is being destroyed.
fn changeable(state: &ClusterState) -> Result<ClusterState, ChangeRefused> {
    if state.destroying {
        return Err(ChangeRefused::Destroying);
    }
    Ok(state.clone())
}

fn pause_reason(why: &str) -> String {
    let printable = why.chars().filter(|character| !character.is_control());
    printable.take(MAX_PAUSE_REASON_CHARS).collect()
}

/// Returns the cluster state in which Kit leaves one member alone. `spec` is the committed revision.
///
/// # Errors
/// When the cluster is being destroyed, or the member does not exist or has an open operation.
pub fn pause_member(
    state: &ClusterState,
    spec: &Spec,
    address: &Address,
    why: &str,
) -> Result<ClusterState, ChangeRefused> {
    let mut next = changeable(state)?;
    next.paused_members
        .insert(address.clone(), pause_reason(why));
    let is_manager = |address: &Address| spec.leader.as_deref() == Some(address.group());
    let stops_manager = |(address, operation): (&Address, &Operation)| {
        is_manager(address) && operation.kind == OperationKind::Update
    };
    let why = match () {
        () if !spec.contains(address) => {
            return Err(ChangeRefused::NoSuchAddress {
                address: address.clone(),
            });
        }
        () if address.slot().is_some() => {
            "the machines of a `count` are interchangeable; `kitc pause` pauses the whole cluster"
        }
        // Other members would wait for the operation until the pause ends.
        () if state.intent(address).is_some() => {
            "Kit is creating, updating or repairing it; `kitc pause` stops that with all other work"
        }
        () if is_manager(address) && state.operations.iter().any(stops_manager) => {
            "Kit is updating another manager, and the Swarm may need this one; try again when that is Ready"
        }
        () if next.size() > order_limit(spec, address) => "too many members are paused",
        () => return Ok(next),
    };
    Err(ChangeRefused::NotPossible {
        address: address.clone(),
        verb: "paused",
        why,
    })
}

/// Returns the cluster state with an operator's order to do `work` on a host, or on each host of a
/// group. It replaces an earlier order. Without `work`, the operator's orders for them end.
///
/// # Errors
/// When the cluster is being destroyed, or `target` does not exist or cannot be rebooted.
pub fn order_maintenance(
    state: &ClusterState,
    spec: &Spec,
    target: &Address,
    work: Option<Maintenance>,
) -> Result<ClusterState, ChangeRefused> {
    let mut next = changeable(state)?;
    let is_target = |address: &Address| address == target || address.group() == target.as_str();
    let members = Vec::from_iter(spec.members.values().filter(|it| is_target(&it.address)));
    if members.is_empty() {
        return Err(ChangeRefused::NoSuchAddress {
            address: target.clone(),
        });
    }
    next.maintenance.retain(|address, order| {
        !is_target(address) || matches!(order.cause, MaintenanceCause::Window(_))
    });
    let order = work.map(|work| MaintenanceOrder {
        after: Generation(state.epoch.0.saturating_add(1)),
        cause: MaintenanceCause::Operator(work),
    });
    next.maintenance
        .extend(order.map(|order| (target.clone(), order)));
    let has_script =
        |it: &&MemberSpec| matches!(it.machine.properties.get("patch"), Some(Value::Script(_)));
    let why = match work {
        Some(_) if spec.managers().len() == 1 && is_target(&spec.managers()[0]) => {
            "no other manager could take over. If `kitc status` names no data at risk on it, log in to the host, and reboot it yourself"
        }
        Some(work) if work.patch && !members.iter().any(has_script) => {
            "--patch needs a `patch` script in its `ssh.Machine`"
        }
        Some(_) if next.size() > order_limit(spec, target) => {
            "too many orders are open; name the group instead of its members"
        }
        _ => return Ok(next),
    };
    Err(ChangeRefused::NotPossible {
        address: target.clone(),
        verb: "rebooted",
        why,
    })
}

/// Returns the resumed cluster state. `spec` is the committed revision.
///
/// # Errors
/// When the cluster is being destroyed, or a given address does not exist.
pub fn resume(
    state: &ClusterState,
    spec: &Spec,
    what: &Resume,
) -> Result<ClusterState, ChangeRefused> {
    let mut next = changeable(state)?;
    for address in what.addresses() {
        // A removed node that waits for this approval has no record.
        let known = spec.contains(address)
            || (what.outages.contains(address) && state.last_good.get(address.group()).is_some())
            || spec.volume(address).is_some()
            || state.operations.contains_key(address)
            || state.failures.contains_key(address)
            || state
                .guard
                .stopped
                .as_ref()
                .is_some_and(|harm| harm.address == *address);
        if !known {
            return Err(ChangeRefused::NoSuchAddress {
                address: address.clone(),
            });
        }
    }
    if *what == Resume::default() {
        next.paused = None;
        next.failures.clear();
        next.stopped_updates.clear();
        next.guard.stopped = None;
    }
    for address in what.addresses() {
        next.paused_members.remove(address);
        let member = address.owner().unwrap_or_else(|| address.clone());
        next.failures.remove(&member);
        next.stopped_updates
            .retain(|_, stopped| stopped.because != member);
        next.guard.stopped.take_if(|harm| harm.address == member);
    }
    // The operator gives up a snapshot.
    next.approvals.retain(|approval| {
        !(approval.is_order() && what.replace_volumes.contains(approval.address()))
    });
    next.approvals.extend(
        what.replace_volumes
            .iter()
            .cloned()
            .map(Approval::ReplaceVolume),
    );
    for address in &what.outages {
        if spec.managers() == [address.clone()] {
            next.approvals.insert(Approval::Outage(address.clone()));
        } else {
            next.guard.may_end = true;
        }
    }
    next.approvals
        .extend(what.rejoins.iter().cloned().map(Approval::Rejoin));
    Ok(next)
}

/// Returns the cluster state with an operator's order: a new machine for `address`, or a volume
/// with the data of `source`. It replaces an earlier order. `spec` is the committed revision.
///
/// # Errors
/// When the cluster is being destroyed, or the member does not exist or cannot be replaced so.
pub fn order(
    state: &ClusterState,
    spec: &Spec,
    address: &Address,
    source: Option<&VolumeSource>,
) -> Result<ClusterState, ChangeRefused> {
    let mut next = changeable(state)?;
    if !spec.contains(address) && source.and(spec.volume(address)).is_none() {
        return Err(ChangeRefused::NoSuchAddress {
            address: address.clone(),
        });
    }
    let is_only_manager = spec.managers() == [address.clone()];
    let why = match source {
        _ if is_only_manager => Some(
            "it is the only manager. Change its machine in the file, and run `kitc apply FILE --allow-outage`",
        ),
        _ if state.paused_members.contains_key(address) => {
            Some("it is paused; `kitc resume` with its address ends that")
        }
        Some(_) if spec.volume(address).is_none() => Some("it has no volume"),
        // Its old copy of the data could outvote newer ones.
        Some(VolumeSource::Snapshot(_))
            if spec
                .group_of(address)
                .is_some_and(|group| group.service.is_some() && group.count > 1) =>
        {
            Some("it gets its data from the other members of its service")
        }
        _ => None,
    };
    if let Some(why) = why {
        return Err(ChangeRefused::OrderImpossible {
            address: address.clone(),
            why,
        });
    }
    let (address, after) = (address.clone(), Generation(state.epoch.0.saturating_add(1)));
    next.failures
        .remove(address.owner().as_ref().unwrap_or(&address));
    // A restore also brings a new machine, and must not be lost halfway.
    next.approvals.retain(|approval| {
        let is_replaced = match approval {
            Approval::Replace { .. } => true,
            Approval::ReplaceVolume(_)
            | Approval::Restore { .. }
            | Approval::ReturnVolume { .. } => source.is_some(),
            Approval::Outage(_) | Approval::Rejoin(_) => false,
        };
        *approval.address() != address || !is_replaced
    });
    next.approvals.insert(match source.cloned() {
        Some(VolumeSource::Snapshot(snapshot)) => Approval::Restore {
            address: address.clone(),
            after,
            snapshot,
        },
        Some(VolumeSource::Retired(volume)) => Approval::ReturnVolume {
            address: address.clone(),
            after,
            volume,
        },
        None => Approval::Replace {
            address: address.clone(),
            after,
        },
    });
    if next.size() > order_limit(spec, &address) {
        return Err(ChangeRefused::OrderImpossible {
            address,
            why: "too many orders are open; wait until Kit has carried them out",
        });
    }
    Ok(next)
}

/// Returns the cluster state that starts a destruction. `managers` are the machines of the
/// managers.
#[must_use]
pub fn destroy(state: &ClusterState, managers: &BTreeSet<MachineId>) -> ClusterState {
    let mut next = state.clone();
    next.destroying = true;
    next.ended.extend(managers.iter().cloned());
    next
}

/// Returns the cluster state without the destruction, if an operator restarted the cluster on its
/// volumes: neither the destruction nor a leader created `machine`, the leader's own one.
pub(crate) fn restarted(state: &ClusterState, machine: &Machine) -> Option<ClusterState> {
    (is_from_recovery(machine) && !state.ended.contains(&machine.id)).then(|| ClusterState {
        destroying: false,
        ..state.clone()
    })
}

fn same_cluster(committed: &Spec, new: &Spec) -> Result<(), ChangeRefused> {
    let none = || "none".to_owned();
    let facts = [
        (
            "the cluster's name",
            committed.cluster.clone(),
            new.cluster.clone(),
        ),
        (
            "the provider",
            committed.provider.kind.clone(),
            new.provider.kind.clone(),
        ),
        (
            "the group that leads",
            committed.leader.clone().unwrap_or_else(none),
            new.leader.clone().unwrap_or_else(none),
        ),
    ];
    for (what, committed, new) in facts {
        if committed != new {
            return Err(ChangeRefused::OtherCluster {
                what: what.to_owned(),
                committed,
                new,
            });
        }
    }
    same_provider(&committed.provider, &new.provider)
}

/// Refuses other provider settings. With another account, region or Docker host, listings would be
/// complete but empty, and every machine would seem to be gone.
fn same_provider(committed: &Instance, new: &Instance) -> Result<(), ChangeRefused> {
    let describe = |value: Option<&Value>| match value {
        None | Some(Value::Null) => "none".to_owned(),
        Some(Value::String(text)) => text.clone(),
        Some(Value::Int(number)) => number.to_string(),
        Some(Value::Bool(truth)) => truth.to_string(),
        // It may contain a secret.
        Some(_) => "another value".to_owned(),
    };
    let Some(name) = differing(&committed.properties, &new.properties) else {
        return Ok(());
    };
    Err(ChangeRefused::OtherCluster {
        what: format!("the provider's {name}"),
        committed: describe(committed.properties.get(name)),
        new: describe(new.properties.get(name)),
    })
}

/// Returns the first field with different values. A missing field is `null`.
fn differing<'a>(committed: &'a Properties, new: &'a Properties) -> Option<&'a String> {
    let names: BTreeSet<&String> = committed.keys().chain(new.keys()).collect();
    let value = |of: &'a Properties, name: &String| of.get(name).unwrap_or(&Value::Null);
    names
        .into_iter()
        .find(|name| value(committed, name) != value(new, name))
}

/// Network of a machine, from its field `network`.
struct Network<'s> {
    /// Address of the declared resource, or ID of an existing network.
    name: &'s str,
    /// Security groups that open the ports of the Swarm between their own machines. Empty if the
    /// provider has none.
    security_groups: Vec<&'s str>,
}

impl<'s> Network<'s> {
    /// Returns `None` for a machine without a declared network, such as a host.
    fn from_machine(machine: &'s Instance) -> Option<Self> {
        let name = |value: &'s Value| match value {
            Value::Ref(reference) => Some(reference.strip_suffix(".id").unwrap_or(reference)),
            other => other.as_str(),
        };
        let network = machine.properties.get("network")?;
        let existing = match network.get("security_groups") {
            Some(Value::List(groups)) => groups.as_slice(),
            _ => &[],
        };
        let security_groups = network
            .get("security_group")
            .into_iter()
            .chain(existing)
            .filter_map(name)
            .collect();
        // A network of several resources is a record with the ID of the whole.
        Some(Self {
            name: name(network.get("id").unwrap_or(network))?,
            security_groups,
        })
    }

    /// True if machines in both networks reach each other.
    fn reaches(&self, other: &Self) -> bool {
        let shares_a_group = self
            .security_groups
            .iter()
            .any(|group| other.security_groups.contains(group));
        self.name == other.name && (shares_a_group || self.security_groups == other.security_groups)
    }
}

impl fmt::Display for Network<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the network {}", self.name)?;
        match self.security_groups.as_slice() {
            [] => Ok(()),
            groups => write!(f, " with the security group {}", groups.join(", ")),
        }
    }
}

/// Refuses machines that could not reach the running managers. The first address of a resource is
/// its identity, so a network that is renamed without `moved` is another one.
fn same_network(committed: &Spec, new: &Spec) -> Result<(), ChangeRefused> {
    let Some(running) = committed
        .seed()
        .and_then(|seed| Network::from_machine(&seed.machine))
    else {
        return Ok(());
    };
    // Plain machines never connect to a manager.
    for group in new
        .groups
        .values()
        .filter(|group| group.role != Role::Plain)
    {
        let counted = group
            .members
            .is_empty()
            .then_some((group.name.as_str(), &group.machine));
        let members = group
            .members
            .iter()
            .filter_map(|address| Some((address.as_str(), new.machine_of(address)?)));
        for (address, machine) in counted.into_iter().chain(members) {
            if let Some(network) =
                Network::from_machine(machine).filter(|network| !network.reaches(&running))
            {
                let (address, committed, new) =
                    (address.to_owned(), running.to_string(), network.to_string());
                return Err(ChangeRefused::Network {
                    address,
                    committed,
                    new,
                });
            }
        }
    }
    Ok(())
}

/// Docker fixes the pool of overlay networks when the Swarm is formed.
fn same_overlay_pool(committed: &Spec, new: &Spec) -> Result<(), ChangeRefused> {
    match committed.overlay_pool.zip(new.overlay_pool) {
        Some((formed, new)) if formed != new => Err(ChangeRefused::OverlayPool { formed, new }),
        _ => Ok(()),
    }
}

/// Refuses changes of resources that the provider does not support. New resources are created
/// before the commit. Removed ones stay until the cluster is destroyed, because machines may still
/// use them.
fn check_resources(committed: &Spec, new: &Spec) -> Result<(), ChangeRefused> {
    for resource in &new.resources {
        let Some(known) = committed.resource(&resource.address) else {
            continue;
        };
        if known.content == resource.content || known.can_become(resource) {
            continue;
        }
        let field = differing(&known.instance.properties, &resource.instance.properties)
            .map_or("type", String::as_str);
        return Err(ChangeRefused::Resource {
            address: resource.address.clone(),
            field: field.to_owned(),
        });
    }
    Ok(())
}

/// Refuses another role for a group, and changes of the members of a stateful service that has no
/// script for them.
fn check_groups(committed: &Spec, new: &Spec) -> Result<(), ChangeRefused> {
    for group in new.groups.values() {
        let Some(known) = committed.groups.get(&group.name) else {
            continue;
        };
        if known.role != group.role {
            return Err(ChangeRefused::GroupRole {
                group: group.name.clone(),
            });
        }
        let Some(service) = &group.service else {
            continue;
        };
        let grows = group
            .members
            .iter()
            .any(|member| !known.members.contains(member));
        let shrinks = known
            .members
            .iter()
            .any(|member| !group.members.contains(member));
        let missing = match () {
            () if grows && !service.scripts.can_grow() => "join",
            () if shrinks && service.scripts.get("remove").is_none() => "remove",
            () => continue,
        };
        return Err(ChangeRefused::ServiceSize {
            group: group.name.clone(),
            script: missing,
        });
    }
    Ok(())
}

/// Describes a change of a volume's fields that the provider cannot make in place, such as "the
/// size of its volume from 30GiB to 20GiB". `kind` is the volume's type, such as `aws.Volume`.
fn refused_change(kind: &str, noun: &str, was: &Properties, is: &Properties) -> Option<String> {
    let first = differing(was, is).filter(|_| !can_change(kind, was, is))?;
    let is_refused_alone = |name: &&String| {
        let mut changed = was.clone();
        changed.insert((*name).clone(), is[*name].clone());
        !can_change(kind, was, &changed)
    };
    let name = is.keys().find(is_refused_alone).unwrap_or(first);
    let [before, after] = [was, is].map(|fields| fields.get(name).and_then(Value::as_str));
    Some(match before.zip(after) {
        Some((before, after)) => format!("the {name} of its {noun} from {before} to {after}"),
        None => format!("the {name} of its {noun}"),
    })
}

fn same_pairing(committed: &Spec, new: &Spec) -> Result<(), ChangeRefused> {
    let volume_kind = new.provider.kind.replace(".Provider", ".Volume");
    let text =
        |ip: Option<std::net::IpAddr>| ip.map_or_else(|| "none".to_owned(), |ip| ip.to_string());
    for member in new.members.values() {
        if let Some(known) = committed.members.get(&member.address) {
            let refuse = |what| {
                Err(ChangeRefused::Pairing {
                    member: member.address.clone(),
                    what,
                })
            };
            if known.ip != member.ip {
                let what = format!(
                    "the IP address from {} to {}",
                    text(known.ip),
                    text(member.ip)
                );
                return refuse(what);
            }
            // A removed interface stays until the cluster is destroyed, and keeps the member's IP
            // address.
            if known.machine.properties.get("interface")
                != member.machine.properties.get("interface")
            {
                return refuse("its network interface".to_owned());
            }
            let what = match (&known.volume, &member.volume) {
                (None, None) => None,
                (Some(was), Some(is)) => refused_change(&volume_kind, "volume", was, is),
                (None, Some(_)) => Some("that it has no volume".to_owned()),
                (Some(_), None) => Some("that it has a volume".to_owned()),
            };
            let what = what.or_else(|| {
                let (was, is) = (
                    known.data_volume()?.properties,
                    member.data_volume()?.properties,
                );
                refused_change(&volume_kind, "data volume", was, is)
            });
            if let Some(what) = what {
                return refuse(what);
            }
        } else if let Some(ip) = member.ip
            && let Some(owner) = committed
                .members
                .values()
                .find(|owner| owner.ip == Some(ip))
        {
            return Err(ChangeRefused::IpCrossed {
                member: member.address.clone(),
                owner: owner.address.clone(),
                ip,
            });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use kit_graph::{Cluster, FORMAT_VERSION, Graph, Group, Member, Population};
    use kit_model::{ClusterUid, Failures};

    use super::*;

    fn instance(kind: &str) -> Instance {
        Instance {
            kind: kind.to_owned(),
            properties: Properties::new(),
        }
    }

    fn spec(members: &[(&str, &str, &str)], machine_type: &str) -> Spec {
        spec_at("sim-1", members, machine_type)
    }

    fn spec_at(region: &str, members: &[(&str, &str, &str)], machine_type: &str) -> Spec {
        let mut provider = instance("sim.Provider");
        provider
            .properties
            .insert("region".to_owned(), Value::from(region));
        let mut machine = instance("sim.Machine");
        machine
            .properties
            .insert("type".to_owned(), Value::from(machine_type));
        let graph = Graph {
            version: FORMAT_VERSION,
            hash: String::new(),
            cluster: Cluster {
                name: "demo".to_owned(),
                provider,
                leader: Some("managers".to_owned()),
            },
            resources: Vec::new(),
            groups: vec![Group {
                name: "managers".to_owned(),
                role: instance("swarm.Manager"),
                machine,
                depends_on: Vec::new(),
                population: Population::Members(
                    members
                        .iter()
                        .map(|(id, ip, size)| Member {
                            id: (*id).to_owned(),
                            ip: ip.parse().ok(),
                            volume: Some(std::sync::Arc::new(Properties::from_iter([(
                                "size".to_owned(),
                                Value::from(*size),
                            )]))),
                            machine: Properties::new(),
                        })
                        .collect(),
                ),
            }],
            outputs: Properties::new(),
            lookups: BTreeMap::new(),
            fingerprints: BTreeMap::new(),
            provenance: BTreeMap::new(),
        };
        Spec::from_graph(&graph.sealed()).expect("a graph of known roles")
    }

    fn three(machine_type: &str) -> Spec {
        spec(
            &[
                ("m1", "10.0.0.1", "20GiB"),
                ("m2", "10.0.0.2", "20GiB"),
                ("m3", "10.0.0.3", "20GiB"),
            ],
            machine_type,
        )
    }

    fn state_of(spec: &Spec) -> ClusterState {
        ClusterState::first(ClusterUid::from("u1"), spec.revision.clone())
    }

    /// Commits to a cluster whose provider can change no resource.
    fn commit(
        state: &ClusterState,
        base: &RevisionId,
        old: &Spec,
        new: &Spec,
    ) -> Result<ClusterState, ChangeRefused> {
        commit_revision(state, base, old, new)
    }

    #[test]
    fn resources_change_only_in_fields_that_change_in_place() {
        let with = |field: &str, value: i64| {
            let mut spec = three(&format!("{field} {value}"));
            let mut firewall = instance("aws.SecurityGroup");
            firewall
                .properties
                .insert(field.to_owned(), Value::Int(value));
            spec.resources.push(kit_model::ResourceSpec {
                address: "firewall".into(),
                instance: firewall.into(),
                content: value.to_string().as_str().into(),
                depends_on: Vec::new(),
            });
            spec
        };
        let change = |old: &Spec, new: &Spec| {
            commit_revision(&state_of(old), &old.revision, old, new).map(|_| ())
        };
        let none = three("none");

        assert_eq!(change(&with("allow", 22), &with("allow", 443)), Ok(()));
        let refused = ChangeRefused::Resource {
            address: "firewall".into(),
            field: "vpc".to_owned(),
        };
        assert_eq!(change(&with("vpc", 1), &with("vpc", 2)), Err(refused));
        // A new resource is created before the commit. An old one stays until `destroy`.
        assert_eq!(change(&none, &with("vpc", 1)), Ok(()));
        assert_eq!(change(&with("vpc", 1), &none), Ok(()));
    }

    #[test]
    fn commit_keeps_history_and_resets_failures() {
        let (old, new) = (three("small"), three("large"));
        let mut state = state_of(&old);
        state.failures.insert(
            Address::from("managers.m1"),
            Failures {
                count: 3,
                last: "no boot".to_owned(),
            },
        );
        let next = commit(&state, &old.revision, &old, &new).expect("nothing forbids it");
        assert_eq!(next.revision, new.revision);
        assert_eq!(next.history, vec![old.revision.clone()]);
        assert!(next.failures.is_empty());
        assert_eq!((next.epoch, next.lease), (state.epoch, state.lease));
        let back = commit(&next, &new.revision, &new, &old).expect("a rollback is a commit");
        assert_eq!(
            back.history,
            vec![new.revision],
            "the current revision is not part of the history"
        );
    }

    #[test]
    fn outdated_plan_is_refused() {
        let (old, new, third) = (three("small"), three("large"), three("medium"));
        let refused = commit(&state_of(&new), &old.revision, &old, &third);
        assert_eq!(
            refused,
            Err(ChangeRefused::BaseMoved {
                planned: old.revision.clone(),
                committed: new.revision.clone()
            })
        );
    }

    #[test]
    fn overlay_pool_of_a_formed_swarm_cannot_change() {
        let [old, new] = ["10.128.0.0/9", "10.64.0.0/10"].map(|pool| Spec {
            overlay_pool: pool.parse().ok(),
            ..spec(&[("m1", "10.0.0.1", "20GiB")], pool)
        });
        let refused = commit(&state_of(&old), &old.revision, &old, &new);
        assert!(matches!(refused, Err(ChangeRefused::OverlayPool { .. })));
    }

    #[test]
    fn members_keep_ip_and_volume() {
        let old = three("small");
        let state = state_of(&old);
        let moved = spec(
            &[
                ("m1", "10.0.0.9", "20GiB"),
                ("m2", "10.0.0.2", "20GiB"),
                ("m3", "10.0.0.3", "20GiB"),
            ],
            "small",
        );
        let grown = spec(
            &[
                ("m1", "10.0.0.1", "40GiB"),
                ("m2", "10.0.0.2", "20GiB"),
                ("m3", "10.0.0.3", "20GiB"),
            ],
            "small",
        );
        let crossed = spec(
            &[
                ("m4", "10.0.0.1", "20GiB"),
                ("m2", "10.0.0.2", "20GiB"),
                ("m3", "10.0.0.3", "20GiB"),
            ],
            "small",
        );
        for (wrong, said) in [
            (&moved, "the IP address from 10.0.0.1 to 10.0.0.9"),
            (&grown, "the size of its volume from 20GiB to 40GiB"),
        ] {
            let refused = commit(&state, &old.revision, &old, wrong);
            assert!(
                matches!(&refused, Err(ChangeRefused::Pairing { what, .. }) if what == said),
                "{refused:?}"
            );
        }
        let refused = commit(&state, &old.revision, &old, &crossed);
        assert!(
            matches!(refused, Err(ChangeRefused::IpCrossed { .. })),
            "{refused:?}"
        );
    }

    #[test]
    fn refusal_names_the_field_of_a_volume_that_cannot_change() {
        let volume = |json| serde_json::from_str::<Properties>(json).unwrap();
        let was = volume(r#"{"iops": 3000, "size": "30GiB"}"#);
        let faster = volume(r#"{"iops": 4000, "size": "30GiB"}"#);
        let faster_and_smaller = volume(r#"{"iops": 4000, "size": "20GiB"}"#);
        assert_eq!(refused_change("aws.Volume", "volume", &was, &faster), None);
        assert_eq!(
            refused_change("aws.Volume", "volume", &was, &faster_and_smaller).as_deref(),
            Some("the size of its volume from 30GiB to 20GiB")
        );
    }

    /// Returns three managers whose machines have these fields, given as JSON.
    fn managers_with(fields: &str) -> Spec {
        let mut spec = three(fields);
        let properties = serde_json::from_str(fields).expect("the fields of a machine");
        let machine = std::sync::Arc::new(Instance {
            kind: "aws.Machine".to_owned(),
            properties,
        });
        spec.members
            .values_mut()
            .for_each(|member| member.machine = machine.clone());
        spec
    }

    /// Returns the message with which a commit from one network to another is refused.
    fn refusal_of_move(from: &str, to: &str) -> Option<String> {
        let [old, new] =
            [from, to].map(|network| managers_with(&format!(r#"{{"network": {network}}}"#)));
        commit(&state_of(&old), &old.revision, &old, &new)
            .err()
            .map(|refusal| refusal.to_string())
    }

    #[test]
    fn machines_cannot_move_to_another_network() {
        let renamed = refusal_of_move(r#"{"$ref": "net"}"#, r#"{"$ref": "vpc"}"#).expect("refused");
        assert!(renamed.starts_with(
            "managers.m1 would be in the network vpc, but the cluster runs in the network net"
        ));
        assert!(
            refusal_of_move(
                r#"{"id": {"$ref": "net.vpc.id"}}"#,
                r#"{"id": {"$ref": "core.net.vpc.id"}}"#
            )
            .is_some()
        );
        assert!(refusal_of_move(r#"{"id": "vpc-1"}"#, r#"{"id": "vpc-2"}"#).is_some());
        let another_subnet = r#"{"id": "vpc-1", "subnets": {"subnet-2": "10.0.2.0/24"}}"#;
        assert_eq!(refusal_of_move(r#"{"id": "vpc-1"}"#, another_subnet), None);
    }

    #[test]
    fn machines_in_an_existing_network_must_share_a_security_group() {
        let own = |name: &str| {
            format!(r#"{{"id": "vpc-1", "security_group": {{"$ref": "{name}.firewall.id"}}}}"#)
        };
        let existing = |groups: &str| format!(r#"{{"id": "vpc-1", "security_groups": {groups}}}"#);
        assert!(refusal_of_move(&own("net"), &own("vpc")).is_some());
        assert!(refusal_of_move(&existing(r#"["sg-1"]"#), &existing(r#"["sg-2"]"#)).is_some());
        assert_eq!(
            refusal_of_move(&existing(r#"["sg-1"]"#), &existing(r#"["sg-1", "sg-2"]"#)),
            None
        );
    }

    #[test]
    fn member_keeps_its_network_interface() {
        let (old, new) = (
            managers_with(r#"{"interface": {"$ref": "entry"}}"#),
            managers_with("{}"),
        );
        let refused = commit(&state_of(&old), &old.revision, &old, &new);
        assert!(
            matches!(refused, Err(ChangeRefused::Pairing { what, .. }) if what == "its network interface")
        );
    }

    #[test]
    fn provider_settings_cannot_change() {
        let members = [("m1", "10.0.0.1", "20GiB")];
        let (here, there) = (
            spec_at("sim-1", &members, "small"),
            spec_at("sim-2", &members, "small"),
        );
        let refused = commit(&state_of(&here), &here.revision, &here, &there);
        let what = "the provider's region".to_owned();
        assert_eq!(
            refused,
            Err(ChangeRefused::OtherCluster {
                what,
                committed: "sim-1".to_owned(),
                new: "sim-2".to_owned()
            })
        );
        // A missing field differs from a value, but not from null.
        let mut nowhere = here.provider.clone();
        nowhere.properties.remove("region");
        assert!(matches!(
            same_provider(&here.provider, &nowhere),
            Err(ChangeRefused::OtherCluster { .. })
        ));
        let mut the_same = here.provider.clone();
        the_same
            .properties
            .insert("endpoint".to_owned(), Value::Null);
        assert_eq!(same_provider(&here.provider, &the_same), Ok(()));
    }

    #[test]
    fn rollback_finds_revision_by_prefix() {
        let mut state = state_of(&three("small"));
        assert!(matches!(
            rollback_target(&state, None),
            Err(ChangeRefused::NoSuchRevision { .. })
        ));
        state.history = vec![
            RevisionId::from("sha256:aa11"),
            RevisionId::from("sha256:aa22"),
        ];
        assert_eq!(
            rollback_target(&state, None),
            Ok(RevisionId::from("sha256:aa11"))
        );
        assert_eq!(
            rollback_target(&state, Some("sha256:aa2")),
            Ok(RevisionId::from("sha256:aa22"))
        );
        assert!(matches!(
            rollback_target(&state, Some("aa")),
            Err(ChangeRefused::AmbiguousRevision { .. })
        ));
        assert!(matches!(
            rollback_target(&state, Some("bb")),
            Err(ChangeRefused::NoSuchRevision { .. })
        ));
        assert!(matches!(
            rollback_target(&state, Some("")),
            Err(ChangeRefused::NoSuchRevision { .. })
        ));
    }

    #[test]
    fn resume_ends_a_pause() {
        let spec = three("small");
        let state = state_of(&spec);
        let paused = pause(&state, "moving\nracks").expect("it is not being destroyed");
        assert_eq!(paused.paused.as_deref(), Some("movingracks"));
        let resumed =
            resume(&paused, &spec, &Resume::default()).expect("it is not being destroyed");
        assert_eq!(resumed.paused, None);
        let one = Resume {
            address: Some(Address::from("managers.m1")),
            ..Resume::default()
        };
        assert!(
            resume(&paused, &spec, &one)
                .expect("m1 is there")
                .paused
                .is_some(),
            "the cluster stays paused"
        );
        let none = Resume {
            address: Some(Address::from("managers.m9")),
            ..Resume::default()
        };
        assert!(matches!(
            resume(&state, &spec, &none),
            Err(ChangeRefused::NoSuchAddress { .. })
        ));
        assert_eq!(
            pause(&destroy(&state, &BTreeSet::new()), "late"),
            Err(ChangeRefused::Destroying)
        );
    }

    #[test]
    fn last_order_for_a_member_counts() {
        let spec = three("small");
        let (m1, m9) = (Address::from("managers.m1"), Address::from("managers.m9"));
        let restore = |id: &str| Approval::Restore {
            address: m1.clone(),
            after: Generation(1),
            snapshot: id.into(),
        };
        let paused = pause(&state_of(&spec), "maintenance").expect("it is not being destroyed");
        let ordered = order(
            &paused,
            &spec,
            &m1,
            Some(&VolumeSource::Snapshot("snap-1".into())),
        )
        .expect("m1 has a volume");
        let ordered = order(
            &ordered,
            &spec,
            &m1,
            Some(&VolumeSource::Snapshot("snap-2".into())),
        )
        .expect("m1 has a volume");
        assert_eq!(ordered.approvals, BTreeSet::from([restore("snap-2")]));
        let both = order(&ordered, &spec, &m1, None)
            .expect("m1 is there")
            .approvals;
        assert!(
            both.contains(&restore("snap-2")),
            "a new machine does not cancel it"
        );
        let empty = Resume {
            replace_volumes: vec![m1.clone()],
            ..Resume::default()
        };
        let given_up = resume(&ordered, &spec, &empty).expect("m1 is there");
        assert!(
            given_up.paused.is_some(),
            "an approval does not end a pause"
        );
        assert_eq!(
            given_up.approvals,
            BTreeSet::from([Approval::ReplaceVolume(m1.clone())])
        );
        assert!(ordered.paused.is_some(), "an order does not end a pause");

        let none = order(&paused, &spec, &m9, None);
        assert_eq!(none, Err(ChangeRefused::NoSuchAddress { address: m9 }));
    }
}
