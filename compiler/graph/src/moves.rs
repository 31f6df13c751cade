//! Groups, members and resources that the file has moved to other addresses.
//!
//! Ownership tags, idempotency tokens, host names and the identity files on volumes contain an
//! address, and none of them can change. So a graph has each thing at its *first* address for life,
//! and a table of the *current* ones for people. The runtime never sees a move, and cannot get one
//! wrong.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::graph::{Graph, Population};
use crate::value::{Properties, Value};

/// Key of the table in [`Graph::lookups`]. It has no field of its own, so that older managers can
/// run the graph.
const MOVES: &str = "moved";

/// Returns the rest of `address` if it is `prefix` or lies below it: empty, or a text that starts
/// with `.`, `[` or `/`.
#[must_use]
pub fn address_below<'a>(address: &'a str, prefix: &str) -> Option<&'a str> {
    let rest = address.strip_prefix(prefix)?;
    (rest.is_empty() || rest.starts_with(['.', '[', '/'])).then_some(rest)
}

/// Returns `address` and the addresses around it, the longest first: `a["b"].c`, `a["b"]`, `a`.
pub fn address_prefixes(address: &str) -> impl Iterator<Item = &str> {
    let around = address.rmatch_indices(['.', '[', '/']);
    std::iter::once(address).chain(around.map(|(end, _)| &address[..end]))
}

/// First and current addresses of a cluster. Empty if nothing has moved.
///
/// ```
/// let moves = kit_graph::Moves::from_iter([("dbs".to_owned(), "shop.databases".to_owned())]);
/// assert_eq!(moves.current("dbs.db1"), "shop.databases.db1");
/// assert_eq!(moves.first("shop.databases.db1"), "dbs.db1");
/// assert_eq!(moves.in_text("dbs.db1 is down"), "shop.databases.db1 is down");
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Moves {
    by_first: BTreeMap<String, String>,
    by_current: BTreeMap<String, String>,
}

/// Collects pairs of a first and a current address. A pair also applies to the addresses below it,
/// unless a longer pair does. A pair of equal addresses is such an exception.
impl FromIterator<(String, String)> for Moves {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(pairs: I) -> Self {
        let mut pairs = Vec::from_iter(pairs);
        // Shorter addresses come first, so that pairs which follow from them are left out.
        pairs.sort();
        let mut moves = Self::default();
        let mut implied = Vec::new();
        for (first, current) in pairs {
            if moves.current(&first) == current {
                implied.push((first, current));
            } else {
                moves.insert(first, current);
            }
        }
        implied.sort_by(|one, other| one.1.cmp(&other.1));
        for (first, current) in implied {
            if moves.first(&current) != first {
                moves.insert(first, current);
            }
        }
        moves
    }
}

impl Moves {
    fn insert(&mut self, first: String, current: String) {
        self.by_first.insert(first.clone(), current.clone());
        self.by_current.insert(current, first);
    }

    /// True if nothing has moved.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_first.is_empty()
    }

    /// Returns each first address with its current one, without those that follow from another.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        let pairs = self.by_first.iter();
        pairs
            .map(|(first, current)| (first.as_str(), current.as_str()))
            .filter(|(first, current)| first != current)
    }

    /// Returns the address that the file has for a first address.
    #[must_use]
    pub fn current(&self, first: &str) -> String {
        translate(&self.by_first, first)
    }

    /// Returns the address that the runtime has for a current address. Any other address stays as
    /// it is, so commands accept both.
    #[must_use]
    pub fn first(&self, current: &str) -> String {
        translate(&self.by_current, current)
    }

    /// Returns a message with current addresses. An address of one word, such as `managers`, stays:
    /// it may be a word of the sentence. So does a quoted `moved` line. A second call changes
    /// nothing.
    #[must_use]
    pub fn in_text(&self, text: &str) -> String {
        if self.is_empty() {
            return text.to_owned();
        }
        let mut translated = String::with_capacity(text.len());
        let mut rest = text;
        while let Some(first) = rest.chars().next() {
            let (word, after) = rest.split_at(address_length(rest).max(first.len_utf8()));
            let length = |table| longest(table, word).map(|(prefix, _)| prefix.len());
            let is_address = word.contains(['.', '[']) && !translated.ends_with("moved ");
            if is_address && length(&self.by_first) > length(&self.by_current) {
                translated.push_str(&self.current(word));
            } else {
                translated.push_str(word);
            }
            rest = after;
        }
        translated
    }
}

/// Returns the length of the address or path at the start of `text`, without a full stop.
fn address_length(text: &str) -> usize {
    let is_part = |one: char| one.is_ascii_alphanumeric() || "_-./".contains(one);
    let mut rest = text.trim_start_matches(is_part);
    while let Some(after_key) = rest
        .strip_prefix("[\"")
        .and_then(|key| key.trim_start_matches(is_part).strip_prefix("\"]"))
    {
        rest = after_key.trim_start_matches(is_part);
    }
    text[..text.len() - rest.len()].trim_end_matches('.').len()
}

/// Returns the entry of `table` for the longest prefix of `address`.
fn longest<'t>(
    table: &'t BTreeMap<String, String>,
    address: &str,
) -> Option<(&'t String, &'t String)> {
    address_prefixes(address).find_map(|prefix| table.get_key_value(prefix))
}

fn translate(table: &BTreeMap<String, String>, address: &str) -> String {
    match longest(table, address) {
        Some((from, to)) => format!("{to}{}", &address[from.len()..]),
        None => address.to_owned(),
    }
}

impl Graph {
    /// Returns the current addresses of what has moved.
    #[must_use]
    pub fn moves(&self) -> Moves {
        let table = self.lookups.get(MOVES).and_then(Value::as_map);
        let mut moves = Moves::default();
        for (first, current) in table.into_iter().flatten() {
            if let Some(current) = current.as_str() {
                moves.insert(first.clone(), current.to_owned());
            }
        }
        moves
    }

    /// Converts a graph with current addresses to the one for the runtime, and records `moves` in
    /// it. The hash is not updated.
    #[must_use]
    pub fn at_first_addresses(mut self, moves: &Moves) -> Self {
        if !moves.is_empty() {
            self.rename(&|address| moves.first(address));
            let table = moves.by_first.iter();
            let table = table.map(|(first, current)| (first.clone(), current.as_str().into()));
            self.lookups
                .insert(MOVES.to_owned(), Value::Map(table.collect()));
        }
        self
    }

    /// Returns the graph as people see it, with the current addresses of `moves`. It must not be
    /// applied: its hash is not that of its content.
    #[must_use]
    pub fn at_current_addresses(mut self, moves: &Moves) -> Self {
        if !moves.is_empty() {
            self.rename(&|address| moves.current(address));
            self.lookups.remove(MOVES);
        }
        self
    }

    /// Returns the graph of a new cluster with the addresses of the file, as if nothing had moved.
    #[must_use]
    pub fn as_written(self) -> Self {
        match self.moves() {
            moves if moves.is_empty() => self,
            moves => self.at_current_addresses(&moves).sealed(),
        }
    }

    fn rename(&mut self, renamed: &dyn Fn(&str) -> String) {
        let dependencies = |addresses: &mut Vec<String>| {
            addresses.iter_mut().for_each(|it| *it = renamed(it));
            addresses.sort();
        };
        self.cluster.leader = self.cluster.leader.as_deref().map(renamed);
        rename_references(&mut self.cluster.provider.properties, renamed);
        rename_references(&mut self.outputs, renamed);
        // They stay in the order of their dependencies.
        for resource in &mut self.resources {
            resource.address = renamed(&resource.address);
            dependencies(&mut resource.depends_on);
            rename_references(&mut resource.properties, renamed);
        }
        for group in &mut self.groups {
            let member_id = |id: &str| {
                let address = renamed(&format!("{}.{id}", group.name));
                address.rsplit('.').next().unwrap_or(id).to_owned()
            };
            if let Population::Members(members) = &mut group.population {
                for member in members {
                    member.id = member_id(&member.id);
                    rename_references(&mut member.machine, renamed);
                    if let Some(volume) = &mut member.volume {
                        rename_references(Arc::make_mut(volume), renamed);
                    }
                }
            }
            // The only field of a role whose keys are members.
            if let Some(Value::Map(nodes)) = group.role.properties.get_mut("nodes") {
                let settings = std::mem::take(nodes).into_iter();
                *nodes = settings.map(|(id, node)| (member_id(&id), node)).collect();
            }
            group.name = renamed(&group.name);
            dependencies(&mut group.depends_on);
            rename_references(&mut group.role.properties, renamed);
            rename_references(&mut group.machine.properties, renamed);
        }
        self.groups.sort_by(|one, other| one.name.cmp(&other.name));
        let origins = std::mem::take(&mut self.provenance).into_iter();
        self.provenance = origins
            .map(|(address, origin)| (renamed(&address), origin))
            .collect();
    }
}

fn rename_references(fields: &mut Properties, renamed: &dyn Fn(&str) -> String) {
    for (_, value) in fields.iter_mut() {
        value.rename_references(renamed);
    }
}

impl Value {
    /// Replaces each address that the value refers to.
    pub fn rename_references(&mut self, renamed: &dyn Fn(&str) -> String) {
        match self {
            Self::Ref(address) => *address = renamed(address),
            Self::List(items) | Self::Concat(items) => items
                .iter_mut()
                .for_each(|item| item.rename_references(renamed)),
            Self::Map(fields) => rename_references(fields, renamed),
            Self::Script(script) => rename_references(&mut script.variables, renamed),
            Self::Null | Self::Bool(_) | Self::Int(_) | Self::String(_) | Self::Secret(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Moves;

    fn moves(pairs: &[(&str, &str)]) -> Moves {
        let owned = |(first, current): &(&str, &str)| (first.to_string(), current.to_string());
        pairs.iter().map(owned).collect()
    }

    #[test]
    fn messages_get_current_addresses_once() {
        let moves = moves(&[
            ("managers", "managers.nodes"),
            ("dbs", "pools[\"a\"].dbs"),
            ("dbs.db1", "pools[\"a\"].dbs.pg1"),
        ]);
        for (message, expected) in [
            ("managers.m1 is down.", "managers.nodes.m1 is down."),
            ("add `moved dbs.db1 -> a`", "add `moved dbs.db1 -> a`"),
            ("2 of 3 managers.", "2 of 3 managers."),
            ("(dbs.db1/data)", "(pools[\"a\"].dbs.pg1/data)"),
            (
                "dbs.db10, dbs.db1.",
                "pools[\"a\"].dbs.db10, pools[\"a\"].dbs.pg1.",
            ),
            ("members/managers.m1/status", "members/managers.m1/status"),
            ("c1-managers.m1 größer", "c1-managers.m1 größer"),
        ] {
            assert_eq!(moves.in_text(message), expected);
            assert_eq!(moves.in_text(expected), expected);
        }
    }

    #[test]
    fn neighbour_below_a_moved_address_stays() {
        let moves = moves(&[("net", "net.main"), ("net.spare", "net.spare")]);
        assert_eq!(moves.current("net.id"), "net.main.id");
        assert_eq!(moves.current("net.spare.id"), "net.spare.id");
        assert_eq!(Vec::from_iter(moves.iter()), [("net", "net.main")]);
    }

    #[test]
    fn members_that_follow_their_group_are_not_listed() {
        let moves = moves(&[("dbs", "data"), ("dbs.a", "data.a"), ("web", "web")]);
        assert_eq!(Vec::from_iter(moves.iter()), [("dbs", "data")]);
    }
}
