//! Settings of an existing cluster that a new revision must not change.

use std::fmt;

use itertools::Itertools;
use kit_graph::{Instance, Properties, Value};
use kit_model::{GroupSpec, MemberSpec, Role, Spec, can_change};

use crate::operator::change::moves::check_moves;
use crate::operator::change::refusal::ChangeRefused;

/// Refuses a revision that the cluster cannot reach from the committed one.
pub(super) fn check(committed: &Spec, new: &Spec) -> Result<(), ChangeRefused> {
    check_moves(committed, new)?;
    same_value(
        "the cluster's name",
        [committed, new].map(|spec| &*spec.cluster),
    )?;
    same_value(
        "the provider",
        [committed, new].map(|spec| &*spec.provider.kind),
    )?;
    same_value(
        "the group that leads",
        [committed, new].map(|spec| spec.leader.as_deref().unwrap_or("none")),
    )?;
    same_provider(&committed.provider, &new.provider)?;
    same_network(committed, new)?;
    check_resources(committed, new)?;
    same_pairing(committed, new)?;
    quorum_keeps_addresses(committed, new)?;
    match committed.overlay_pool.zip(new.overlay_pool) {
        // Docker fixes the pool of overlay networks when the Swarm is formed.
        Some((formed, new)) if formed != new => Err(ChangeRefused::OverlayPool { formed, new }),
        _ => check_groups(committed, new),
    }
}

fn same_value(what: &str, [committed, new]: [&str; 2]) -> Result<(), ChangeRefused> {
    if committed == new {
        return Ok(());
    }
    Err(ChangeRefused::OtherCluster {
        what: what.to_owned(),
        committed: committed.to_owned(),
        new: new.to_owned(),
    })
}

/// Refuses other provider settings, unless they are `mutable`. With another account, region or
/// Docker host, listings would be complete but empty, and every machine would seem to be gone.
pub(super) fn same_provider(committed: &Instance, new: &Instance) -> Result<(), ChangeRefused> {
    let describe = |value: Option<&Value>| match value {
        None | Some(Value::Null) => "none".to_owned(),
        Some(Value::String(text)) => text.clone(),
        Some(Value::Int(number)) => number.to_string(),
        Some(Value::Bool(truth)) => truth.to_string(),
        // It may contain a secret.
        Some(_) => "another value".to_owned(),
    };
    let Some(name) = differing_fixed(committed, new) else {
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
    let value = |of: &'a Properties, name: &String| of.get(name).unwrap_or(&Value::Null);
    committed
        .keys()
        .merge(new.keys())
        .find(|name| value(committed, name) != value(new, name))
}

/// Returns the first field with different values that its schema does not mark as `mutable`.
fn differing_fixed<'a>(committed: &'a Instance, new: &'a Instance) -> Option<&'a String> {
    let value = |of: &'a Instance, name: &String| of.properties.get(name).unwrap_or(&Value::Null);
    let mut names = committed.properties.keys().merge(new.properties.keys());
    names.find(|name| {
        value(committed, name) != value(new, name)
            && kit_model::changes_in_place(committed, new).all(|it| it != *name)
    })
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
                return Err(ChangeRefused::Network {
                    address: address.to_owned(),
                    committed: running.to_string(),
                    new: network.to_string(),
                });
            }
        }
    }
    Ok(())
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
        let field = differing_fixed(&known.instance, &resource.instance)
            .or_else(|| differing(&known.instance.properties, &resource.instance.properties))
            .filter(|_| known.instance.kind == resource.instance.kind)
            .map_or("type", String::as_str);
        return Err(ChangeRefused::Resource {
            address: resource.address.clone(),
            field: field.to_owned(),
        });
    }
    Ok(())
}

/// Refuses another role for a group, and changes of the members of an ensemble that has no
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
        let Some(ensemble) = &group.ensemble else {
            continue;
        };
        let has_all = |one: &GroupSpec, other: &GroupSpec| {
            other
                .members
                .iter()
                .all(|member| one.members.contains(member))
        };
        let script = match &ensemble.scripts {
            scripts if !has_all(known, group) && !scripts.can_grow() => "join",
            scripts if !has_all(group, known) && scripts.get("remove").is_none() => "remove",
            _ => continue,
        };
        return Err(ChangeRefused::EnsembleSize {
            group: group.name.clone(),
            script,
        });
    }
    Ok(())
}

/// Describes a change of a volume's fields that the provider cannot make in place, such as "the
/// size of its volume from 30GiB to 20GiB". `kind` is the volume's type, such as `aws.Volume`.
pub(super) fn refused_change(
    kind: &str,
    noun: &str,
    was: &Properties,
    is: &Properties,
) -> Option<String> {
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

/// Describes a change of what a member keeps for life.
fn changed_pairing(volume_kind: &str, was: &MemberSpec, is: &MemberSpec) -> Option<String> {
    // The network decides about the address of a host.
    if was.ip != is.ip && volume_kind != "ssh.Volume" {
        let [from, to] =
            [was.ip, is.ip].map(|ip| ip.map_or("none".to_owned(), |ip| ip.to_string()));
        return Some(format!("the IP address from {from} to {to}"));
    }
    // A removed interface stays until the cluster is destroyed, and keeps the member's IP address.
    if was.machine.properties.get("interface") != is.machine.properties.get("interface") {
        return Some("its network interface".to_owned());
    }
    let of_volume = match (&was.volume, &is.volume) {
        (None, None) => None,
        (Some(was), Some(is)) => refused_change(volume_kind, "volume", was, is),
        (None, Some(_)) => Some("that it has no volume".to_owned()),
        (Some(_), None) => Some("that it has a volume".to_owned()),
    };
    of_volume.or_else(|| {
        refused_change(
            volume_kind,
            "data volume",
            was.data_volume()?.properties,
            is.data_volume()?.properties,
        )
    })
}

fn same_pairing(committed: &Spec, new: &Spec) -> Result<(), ChangeRefused> {
    let volume_kind = new.provider.kind.replace(".Provider", ".Volume");
    for (address, member) in &new.members {
        let known = committed.members.get(address);
        if let Some(what) = known.and_then(|known| changed_pairing(&volume_kind, known, member)) {
            return Err(ChangeRefused::Pairing {
                member: address.clone(),
                what,
            });
        }
        if let Some(ip) = member.ip
            && committed.ip_of(address) != Some(ip)
            && let Some(owner) = committed
                .members
                .values()
                .find(|owner| owner.ip == Some(ip))
        {
            return Err(ChangeRefused::IpCrossed {
                member: address.clone(),
                owner: owner.address.clone(),
                ip,
            });
        }
    }
    Ok(())
}

/// Refuses new addresses for so many managers that the others have no quorum. Each loses its vote
/// until a leader lets it join again.
fn quorum_keeps_addresses(committed: &Spec, new: &Spec) -> Result<(), ChangeRefused> {
    let managers = committed.managers();
    let changed = new
        .readdressed(committed)
        .filter(|it| managers.contains(it))
        .count();
    if changed == 0 || changed * 2 < managers.len() {
        return Ok(());
    }
    Err(ChangeRefused::QuorumReaddressed {
        changed,
        managers: managers.len(),
    })
}
