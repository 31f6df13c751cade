//! Dependencies between resources and groups.

use std::collections::{BTreeMap, BTreeSet};

use kit_graph::{Group, Properties, Resource, address_prefixes};
use kit_lang::Span;

use super::Lowering;
use crate::codes;

impl Lowering<'_, '_> {
    /// Sets the dependencies, and sorts the resources by them and by address.
    pub(super) fn edges(&mut self, resources: &mut [Resource], groups: &mut [Group]) -> Option<()> {
        let addresses: BTreeSet<String> = resources
            .iter()
            .map(|resource| resource.address.clone())
            .chain(groups.iter().map(|group| group.name.clone()))
            .collect();
        let find = |reference: &str| -> Option<String> {
            // A reference is an address with fields: `net.id`, `nets["a"].id`, `zone.net.id`. The
            // longest prefix that is an address counts.
            address_prefixes(reference).find_map(|prefix| addresses.get(prefix).cloned())
        };
        let needs = |all: Vec<&Properties>| {
            let mut needs = BTreeSet::new();
            for value in all.into_iter().flat_map(|properties| properties.values()) {
                value.each_ref(&mut |reference| needs.extend(find(reference)));
            }
            Vec::from_iter(needs)
        };
        let mut before = BTreeMap::new();
        for resource in resources.iter_mut() {
            resource.depends_on = needs(vec![&resource.properties]);
            before.insert(resource.address.clone(), resource.depends_on.clone());
        }
        for group in groups.iter_mut() {
            group.depends_on = needs(Vec::from_iter(group.all_properties()));
            before.insert(group.name.clone(), group.depends_on.clone());
        }
        let Some(order) = topological(&before) else {
            // Cycles are reported before. This check prevents invalid graphs.
            let message = "resources depend on each other";
            self.evaluator
                .report
                .error(codes::CYCLE, Span::default(), message);
            return None;
        };
        let position: BTreeMap<&str, usize> = order.into_iter().zip(0..).collect();
        resources.sort_by_key(|resource| position.get(resource.address.as_str()).copied());
        Some(())
    }
}

/// Sorts names by their dependencies and by name. None for a cycle.
fn topological(before: &BTreeMap<String, Vec<String>>) -> Option<Vec<&str>> {
    let mut open: BTreeMap<&str, usize> = BTreeMap::new();
    let mut dependents: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (name, needs) in before {
        open.insert(name, needs.len());
        for need in needs {
            dependents.entry(need).or_default().push(name);
        }
    }
    let mut free: BTreeSet<&str> = open
        .iter()
        .filter(|(_, count)| **count == 0)
        .map(|(name, _)| *name)
        .collect();
    let mut order = Vec::with_capacity(before.len());
    while let Some(name) = free.pop_first() {
        order.push(name);
        for dependent in dependents.remove(name).unwrap_or_default() {
            if let Some(count) = open.get_mut(dependent) {
                *count -= 1;
                if *count == 0 {
                    free.insert(dependent);
                }
            }
        }
    }
    (order.len() == before.len()).then_some(order)
}
