//! Values that differ between two revisions.

use std::collections::BTreeMap;

use kit_graph::{Graph, Origin, OriginKind, Value};
use kit_provider::Revision;
use serde::Serialize;

/// A value that differs between the committed revision and the planned one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ChangedValue {
    /// Address of the value, such as `workers.count`.
    pub address: String,
    /// Committed value. None for a new one.
    pub before: Option<Value>,
    /// Planned value. None for a removed one.
    pub after: Option<Value>,
}

/// Returns the values that differ between two graphs, in order of address, and then the changed
/// secrets.
#[must_use]
pub fn changed_values(before: &Revision, after: &Revision) -> Vec<ChangedValue> {
    let moves = kit_planner::addresses_in_plan(&before.spec, &after.spec);
    let (Ok(before), Ok(after)) = (&before.graph(), &after.graph()) else {
        return Vec::new();
    };
    let [old, new] = [before, after].map(|graph| graph.clone().at_current_addresses(&moves));
    let [old, new] = [(&old, &new), (&new, &old)].map(|(own, other)| {
        let mut values = leaves(own);
        for address in defaults_of_own_groups(own, other) {
            values.remove(&address);
        }
        values
    });
    // Only an empty map is a leaf: with its first entry, it is not gone.
    let is_shown_by_entries = |value: &ChangedValue| match (&value.before, &value.after) {
        (Some(Value::Map(_)), None) | (None, Some(Value::Map(_))) => {
            let prefix = format!("{}.", value.address);
            old.keys()
                .chain(new.keys())
                .any(|other| other.starts_with(&prefix))
        }
        _ => false,
    };
    let values = differences(&old, &new)
        .map(|(address, [was, is])| ChangedValue {
            address: address.clone(),
            before: was.cloned(),
            after: is.cloned(),
        })
        .filter(|value| !is_shown_by_entries(value));
    let secrets = differences(&before.fingerprints, &after.fingerprints).map(|(name, sides)| {
        let [before, after] = sides.map(|side| side.map(|_| Value::Secret(name.clone())));
        ChangedValue {
            address: name.clone(),
            before,
            after,
        }
    });
    values.chain(secrets).collect()
}

/// Returns the addresses of the standard library's defaults in the groups that `other` lacks. The
/// default of a parameter or of a module may be any script, so a plan shows it.
fn defaults_of_own_groups(graph: &Graph, other: &Graph) -> Vec<String> {
    let is_standard = |origin: &Origin| {
        origin.kind == OriginKind::Default
            && origin.file.starts_with("std/")
            && !origin.file.contains('.')
    };
    graph
        .groups
        .iter()
        .filter(|group| other.groups.iter().all(|it| it.name != group.name))
        .flat_map(|group| graph.explain(&group.name))
        .filter(|value| value.origin.iter().any(is_standard))
        .map(|value| value.address)
        .collect()
}

/// Returns the addresses of the values that have a secret, by the secret's name.
#[must_use]
pub fn secret_receivers(graph: &Graph) -> BTreeMap<String, Vec<String>> {
    let mut receivers: BTreeMap<String, Vec<String>> = BTreeMap::new();
    if graph.secrets().is_empty() {
        return receivers;
    }
    for (address, leaf) in leaves(&graph.clone().as_written()) {
        let mut names = std::collections::BTreeSet::new();
        let properties = kit_graph::Properties::from_iter([(String::new(), leaf)]);
        kit_graph::secrets_in(&properties, &mut names);
        for name in names {
            receivers
                .entry(name.to_owned())
                .or_default()
                .push(address.clone());
        }
    }
    receivers
}

/// Returns the keys whose values differ between two maps, in order, with both values.
pub(super) fn differences<'a, V: PartialEq + 'a, M: IntoIterator<Item = (&'a String, &'a V)>>(
    before: M,
    after: M,
) -> impl Iterator<Item = (&'a String, [Option<&'a V>; 2])> {
    let mut pairs: BTreeMap<_, [_; 2]> = BTreeMap::new();
    for (side, map) in [before, after].into_iter().enumerate() {
        for (key, value) in map {
            pairs.entry(key).or_insert([None, None])[side] = Some(value);
        }
    }
    pairs.into_iter().filter(|(_, [was, is])| was != is)
}

/// Returns all values of a graph by address.
fn leaves(graph: &Graph) -> BTreeMap<String, Value> {
    let resources = graph
        .resources
        .iter()
        .map(|resource| resource.address.as_str());
    let groups = graph.groups.iter().map(|group| group.name.as_str());
    let mut leaves: BTreeMap<String, Value> = ["cluster", "outputs"]
        .into_iter()
        .chain(resources)
        .chain(groups)
        .flat_map(|root| graph.explain(root))
        .map(|one| (one.address, one.value))
        .collect();
    // A program is too long for a plan, and operators consent to its hash.
    if let Some(program) = graph.cluster.provider.plugin()
        && let Some(leaf) = leaves.get_mut("cluster.provider.plugin")
    {
        *leaf = Value::String(kit_graph::sha256_hex(program.as_bytes()));
    }
    leaves
}
