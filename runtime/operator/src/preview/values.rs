//! Values that differ between two revisions.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use kit_graph::{Explained, Graph, OriginKind, Value};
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
    /// Parameter that set the committed value, if it is no longer set.
    #[serde(rename = "not_given")]
    pub unset_parameter: Option<String>,
}

/// Returns the values that differ between two graphs, in order of address, and then the changed
/// secrets.
pub(crate) fn changed_values(before: &Revision, after: &Revision) -> Vec<ChangedValue> {
    let moves = kit_planner::addresses_in_plan(&before.spec, &after.spec);
    let (Ok(before), Ok(after)) = (&before.graph(), &after.graph()) else {
        return Vec::new();
    };
    let [old, new] = [before, after].map(|it| leaves(&it.clone().at_current_addresses(&moves)));
    let addresses = old.keys().merge(new.keys()).dedup();
    let mut changed = Vec::new();
    for address in addresses {
        let (was, is) = (old.get(address), new.get(address));
        if was.map(|one| &one.value) == is.map(|one| &one.value) {
            continue;
        }
        let is_from_input = |one: Option<&Explained>| match one?.origin.as_ref()?.kind {
            OriginKind::Param(ref name) => Some(name.clone()),
            _ => None,
        };
        let unset_parameter = is_from_input(was).filter(|_| is_from_input(is).is_none());
        changed.push(ChangedValue {
            address: address.clone(),
            before: was.map(|one| one.value.clone()),
            after: is.map(|one| one.value.clone()),
            unset_parameter,
        });
    }
    let name_of = |name: &String, graph: &Graph| {
        graph
            .fingerprints
            .get(name)
            .map(|_| Value::Secret(name.clone()))
    };
    for name in before
        .fingerprints
        .keys()
        .chain(after.fingerprints.keys())
        .sorted()
        .dedup()
    {
        if before.fingerprints.get(name) != after.fingerprints.get(name) {
            let (before, after) = (name_of(name, before), name_of(name, after));
            changed.push(ChangedValue {
                address: name.clone(),
                before,
                after,
                unset_parameter: None,
            });
        }
    }
    changed
}

/// Returns all values of a graph with their origin, by address.
fn leaves(graph: &Graph) -> BTreeMap<String, Explained> {
    let resources = graph
        .resources
        .iter()
        .map(|resource| resource.address.as_str());
    let groups = graph.groups.iter().map(|group| group.name.as_str());
    let mut leaves: BTreeMap<String, Explained> = ["cluster", "outputs"]
        .into_iter()
        .chain(resources)
        .chain(groups)
        .flat_map(|root| graph.explain(root))
        .map(|one| (one.address.clone(), one))
        .collect();
    // A program is too long for a plan, and operators consent to its hash.
    if let Some(program) = graph.cluster.provider.plugin()
        && let Some(leaf) = leaves.get_mut("cluster.provider.plugin")
    {
        leaf.value = Value::String(kit_graph::sha256_hex(program.as_bytes()));
    }
    leaves
}
