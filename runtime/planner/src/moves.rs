//! Comparison of the addresses in two revisions: what has moved, and what probably should have.
//!
//! A [`Spec`] has first addresses, so repairs and updates need none of this.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use kit_graph::{Instance, Moves, Value, address_below, address_prefixes};
use kit_model::{GroupSpec, MemberSpec, ResourceSpec, Spec};
use serde::Serialize;

use crate::ChangeRefused;

/// Change of an address. It is displayed as its declaration: `moved dbs.db1 -> dbs.pg1`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Move {
    pub from: String,
    pub to: String,
}

impl fmt::Display for Move {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "moved {} -> {}", self.from, self.to)
    }
}

/// Returns the first address and the kind of each resource, group and member.
fn kinds(spec: &Spec) -> BTreeMap<&str, &'static str> {
    let resources = spec.resources.iter();
    let resources = resources.map(|it| (it.address.as_str(), "resource"));
    let groups = spec.groups.keys().map(|it| (it.as_str(), "group"));
    let members = spec.members.keys().map(|it| (it.as_str(), "member"));
    resources.chain(groups).chain(members).collect()
}

/// Refuses `moved` declarations that do not fit the cluster. The compiler cannot know that.
pub(crate) fn check_moves(committed: &Spec, new: &Spec) -> Result<(), ChangeRefused> {
    if committed.moves.is_empty() && new.moves.is_empty() {
        return Ok(());
    }
    let (before, after) = (kinds(committed), kinds(new));
    let is_deleted = |first: &str| before.contains_key(first) && !after.contains_key(first);
    for (&first, &kind) in &after {
        let address = new.moves.current(first);
        // The file gives it an address of something that the cluster knows by another first one.
        for known in [address.as_str(), first] {
            let committed_first = committed.moves.first(known);
            if is_deleted(&committed_first)
                && before.get(&*committed_first) == Some(&kind)
                && committed.moves.current(&committed_first) == known
            {
                return Err(ChangeRefused::OtherFirstAddress {
                    address: known.to_owned(),
                    committed: committed_first,
                    new: first.to_owned(),
                });
            }
        }
        if address == first || kind == "member" {
            continue;
        }
        let around = address_prefixes(first).skip(1).find(|it| is_deleted(it));
        let has_parts = || {
            before
                .keys()
                .any(|it| is_deleted(it) && address_below(it, first).is_some())
        };
        let (from, former_kind, kind) = match (before.get(first), around) {
            (Some(&former_kind), _) if former_kind == kind => continue,
            (Some(&former_kind), _) => (first, former_kind, kind),
            (None, Some(around)) => (around, before[around], "part of a component instance"),
            (None, _) if has_parts() => (first, "component instance", kind),
            (None, _) => continue,
        };
        return Err(ChangeRefused::MovedKind {
            from: from.to_owned(),
            former_kind,
            to: address,
            kind,
        });
    }
    Ok(())
}

/// Returns what has another current address in `new`. The parts of a group or a component instance
/// are not listed if they move with it.
#[must_use]
pub fn moves_between(committed: &Spec, new: &Spec) -> Vec<Move> {
    if committed.moves == new.moves {
        return Vec::new();
    }
    let after = kinds(new);
    let common = kinds(committed).into_keys();
    let common = common.filter(|first| after.contains_key(first));
    let pair = |first| (committed.moves.current(first), new.moves.current(first));
    fewest_moves(&common.map(pair).collect())
}

/// Returns the declarations that `new` probably lacks: it deletes something, and creates the same
/// under another address.
#[must_use]
pub fn missing_moves(committed: &Spec, new: &Spec) -> Vec<Move> {
    let mut renamed = BTreeMap::new();
    let resources = |spec: &'_ Spec, other: &Spec| -> Vec<ResourceSpec> {
        let is_in_other =
            |it: &&ResourceSpec| other.resources.iter().any(|one| one.address == it.address);
        spec.resources
            .iter()
            .filter(|it| !is_in_other(it))
            .cloned()
            .collect()
    };
    let (deleted, created) = (resources(committed, new), resources(new, committed));
    let same_resource =
        |one: &ResourceSpec, other: &ResourceSpec| is_alike(&one.instance, &other.instance);
    for (old, new) in paired(deleted.iter(), created.iter(), same_resource, |it| {
        it.address.within_group()
    }) {
        renamed.insert(old.address.to_string(), new.address.to_string());
    }
    let deleted = committed
        .groups
        .values()
        .filter(|it| !new.groups.contains_key(&it.name));
    let created = new
        .groups
        .values()
        .filter(|it| !committed.groups.contains_key(&it.name));
    let same_group =
        |old: &GroupSpec, group: &GroupSpec| is_same_group((committed, old), (new, group));
    let unchanged = committed
        .groups
        .values()
        .filter_map(|it| Some((it, new.groups.get(&it.name)?)));
    for (old, group) in paired(deleted, created, same_group, |it| {
        (it.count, &it.labels, it.tasks)
    })
    .into_iter()
    .chain(unchanged)
    {
        renamed.insert(old.name.clone(), group.name.clone());
        let deleted =
            members_of(committed, old).filter(|it| !new.members.contains_key(&it.address));
        let created =
            members_of(new, group).filter(|it| !committed.members.contains_key(&it.address));
        for (old, member) in paired(deleted, created, is_same_member, |it| {
            it.address.within_group()
        }) {
            renamed.insert(old.address.to_string(), member.address.to_string());
        }
    }
    if renamed.iter().all(|(old, new)| old == new) {
        return Vec::new();
    }
    let after = kinds(new);
    let unchanged = kinds(committed)
        .into_keys()
        .filter(|it| after.contains_key(it));
    // A line must continue those that the file has: after them if they lead away from the deleted
    // address, and otherwise before them.
    let in_file = |(old, created): (String, String)| match new.moves.current(&old) {
        current if current != old => (current, new.moves.current(&created)),
        _ => (old, created),
    };
    let unchanged = unchanged.map(|it| (it.to_owned(), it.to_owned()));
    fewest_moves(&unchanged.chain(renamed).map(in_file).collect())
}

/// Returns the addresses for a plan: those of `new`, and of `committed` for what `new` deletes.
#[must_use]
pub fn addresses_in_plan(committed: &Spec, new: &Spec) -> Moves {
    if committed.moves.is_empty() {
        return Moves::clone(&new.moves);
    }
    let current = |spec: &Spec| -> Vec<(String, String)> {
        let firsts = kinds(spec).into_keys();
        firsts
            .map(|it| (it.to_owned(), spec.moves.current(it)))
            .collect()
    };
    let by_first = BTreeMap::from_iter(current(committed).into_iter().chain(current(new)));
    by_first.into_iter().collect()
}

fn members_of<'s>(spec: &'s Spec, group: &'s GroupSpec) -> impl Iterator<Item = &'s MemberSpec> {
    group.members.iter().filter_map(|it| spec.members.get(it))
}

/// Pairs deleted things with created ones that are the same. Pairs that also have equal `details`
/// come first.
fn paired<'s, T, D: PartialEq>(
    deleted: impl Iterator<Item = &'s T>,
    created: impl Iterator<Item = &'s T>,
    is_same: impl Fn(&T, &T) -> bool,
    details: impl Fn(&'s T) -> D,
) -> Vec<(&'s T, &'s T)> {
    let (mut deleted, mut created) = (Vec::from_iter(deleted), Vec::from_iter(created));
    let mut pairs = Vec::new();
    for is_exact in [true, false] {
        deleted.retain(|&old| {
            let fits =
                |&new: &&'s T| (!is_exact || details(old) == details(new)) && is_same(old, new);
            let index = created.iter().position(fits);
            pairs.extend(index.map(|index| (old, created.remove(index))));
            index.is_none()
        });
    }
    pairs
}

/// True if two configurations differ at most in the addresses that they refer to.
fn is_alike(one: &Instance, other: &Instance) -> bool {
    let without_addresses = |instance: &Instance| {
        let mut fields = Value::Map(instance.properties.clone());
        fields.rename_references(&|_| String::new());
        fields
    };
    one.kind == other.kind && without_addresses(one) == without_addresses(other)
}

fn is_same_group((committed, old): (&Spec, &GroupSpec), (spec, new): (&Spec, &GroupSpec)) -> bool {
    let has_member =
        |member: &MemberSpec| members_of(spec, new).any(|it| is_same_member(member, it));
    old.role == new.role
        && match old.members.is_empty() {
            true => new.members.is_empty() && is_alike(&old.machine, &new.machine),
            false => members_of(committed, old).any(has_member),
        }
}

fn is_same_member(old: &MemberSpec, new: &MemberSpec) -> bool {
    old.ip == new.ip
        && (old.ip.is_some() || old.volume == new.volume && is_alike(&old.machine, &new.machine))
}

/// Returns the fewest moves that lead from each key to its value.
fn fewest_moves(pairs: &BTreeMap<String, String>) -> Vec<Move> {
    let mut moves: BTreeMap<&str, &str> = BTreeMap::new();
    let mut refused = BTreeSet::new();
    for (from, to) in pairs {
        let nearest = address_prefixes(from).find_map(|prefix| moves.get_key_value(prefix));
        let implied = nearest.map(|(prefix, target)| format!("{target}{}", &from[prefix.len()..]));
        if implied.as_ref().unwrap_or(from) == to {
            continue;
        }
        // A component instance has moved if all of its parts have, and it has no others.
        let mut moves_whole = |prefix: &str, target: &str| {
            let agrees = |(from, to): (&String, &String)| {
                address_below(from, prefix) == address_below(to, target)
            };
            !refused.contains(prefix)
                && (pairs.iter().all(agrees) || !refused.insert(prefix.to_owned()))
        };
        let around = Vec::from_iter(address_prefixes(from).zip(address_prefixes(to)).skip(1));
        let whole = around.into_iter().rev().find(|(prefix, target)| {
            from[prefix.len()..] == to[target.len()..] && moves_whole(prefix, target)
        });
        let (from, to) = whole.unwrap_or((from, to));
        moves.insert(from, to);
    }
    let owned = |(from, to): (&str, &str)| Move {
        from: from.to_owned(),
        to: to.to_owned(),
    };
    moves.into_iter().map(owned).collect()
}
