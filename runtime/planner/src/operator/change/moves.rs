//! Comparison of the addresses in two revisions: what has moved, and what probably should have.
//!
//! A [`Spec`] has first addresses, so repairs and updates need none of this.

use std::collections::{BTreeMap, BTreeSet};

use kit_graph::{Instance, Moves, Value, address_below, address_prefixes};
use kit_model::{GroupSpec, MemberSpec, Spec};
use serde::Serialize;

use crate::operator::change::refusal::ChangeRefused;

/// Change of an address. It is displayed as its declaration: `moved dbs.db1 -> dbs.pg1`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, derive_more::Display)]
#[display("moved {from} -> {to}")]
pub struct Move {
    pub from: String,
    pub to: String,
}

/// Returns the first address and the kind of each resource, group and member.
fn kinds(spec: &Spec) -> BTreeMap<&str, &'static str> {
    let resources = spec.resources.iter();
    let resources = resources.map(|resource| (resource.address.as_str(), "resource"));
    let groups = spec.groups.keys().map(|name| (name.as_str(), "group"));
    let members = spec
        .members
        .keys()
        .map(|address| (address.as_str(), "member"));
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
        let around = address_prefixes(first)
            .skip(1)
            .find(|prefix| is_deleted(prefix));
        let has_parts = || {
            before
                .keys()
                .any(|part| is_deleted(part) && address_below(part, first).is_some())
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
    let pair = |first| (committed.moves.current(first), new.moves.current(first));
    fewest_moves(&in_both(committed, new).map(pair).collect())
}

/// Returns the first addresses that both revisions have.
fn in_both<'s>(committed: &'s Spec, new: &'s Spec) -> impl Iterator<Item = &'s str> {
    let after = kinds(new);
    kinds(committed)
        .into_keys()
        .filter(move |first| after.contains_key(first))
}

/// Returns the declarations that `new` probably lacks: it deletes something, and creates the same
/// under another address.
#[must_use]
pub fn missing_moves(committed: &Spec, new: &Spec) -> Vec<Move> {
    let mut renamed = BTreeMap::new();
    let both_ways = [(committed, new), (new, committed)];
    for (old, resource) in paired(
        both_ways.map(|(spec, other)| {
            spec.resources
                .iter()
                .filter(|resource| other.resource(&resource.address).is_none())
        }),
        |old, resource| is_alike(&old.instance, &resource.instance),
        |resource| resource.address.within_group(),
    ) {
        renamed.insert(old.address.as_str(), resource.address.as_str());
    }
    let mut groups = paired(
        both_ways.map(|(spec, other)| {
            spec.groups
                .values()
                .filter(|group| !other.groups.contains_key(&group.name))
        }),
        |old, group| is_same_group((committed, old), (new, group)),
        |group| (group.count, &group.labels, group.tasks),
    );
    groups.extend(
        committed
            .groups
            .values()
            .filter_map(|old| Some((old, new.groups.get(&old.name)?))),
    );
    for (old, group) in groups {
        renamed.insert(&old.name, &group.name);
        let members =
            [(committed, old, new), (new, group, committed)].map(|(spec, group, other)| {
                members_of(spec, group)
                    .filter(|member| !other.members.contains_key(&member.address))
            });
        for (old, member) in paired(members, is_same_member, |member| {
            member.address.within_group()
        }) {
            renamed.insert(old.address.as_str(), member.address.as_str());
        }
    }
    if renamed.iter().all(|(old, new)| old == new) {
        return Vec::new();
    }
    // A line must continue those that the file has: after them if they lead away from the deleted
    // address, and otherwise before them.
    let in_file = |(old, created)| match new.moves.current(old) {
        current if current != old => (current, new.moves.current(created)),
        current => (current, created.to_owned()),
    };
    let unchanged = in_both(committed, new).map(|first| (first, first));
    fewest_moves(&unchanged.chain(renamed).map(in_file).collect())
}

/// Returns the addresses for a plan: those of `new`, and of `committed` for what `new` deletes.
#[must_use]
pub fn addresses_in_plan(committed: &Spec, new: &Spec) -> Moves {
    if committed.moves.is_empty() {
        return Moves::clone(&new.moves);
    }
    let mut by_first = BTreeMap::new();
    for spec in [committed, new] {
        for first in kinds(spec).into_keys() {
            by_first.insert(first.to_owned(), spec.moves.current(first));
        }
    }
    by_first.into_iter().collect()
}

fn members_of<'s>(spec: &'s Spec, group: &'s GroupSpec) -> impl Iterator<Item = &'s MemberSpec> {
    group
        .members
        .iter()
        .filter_map(|address| spec.members.get(address))
}

/// Pairs deleted things with created ones that are the same. Pairs that also have equal `details`
/// come first.
fn paired<'s, T, D: PartialEq>(
    deleted_and_created: [impl Iterator<Item = &'s T>; 2],
    is_same: impl Fn(&T, &T) -> bool,
    details: impl Fn(&'s T) -> D,
) -> Vec<(&'s T, &'s T)> {
    let [mut deleted, mut created] = deleted_and_created.map(Vec::from_iter);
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
        |member: &MemberSpec| members_of(spec, new).any(|other| is_same_member(member, other));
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
