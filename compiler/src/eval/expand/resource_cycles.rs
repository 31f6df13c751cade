//! Cycles of resources: each depends on a runtime field of the other.

use std::collections::{BTreeMap, BTreeSet};

use super::super::Evaluator;
use crate::cycles;
use crate::hir::{DefKind, DefRef};
use crate::value::{Data, Origin, Resource, ResourceKind, RuntimeValue, Value};

/// The resources that each resource depends on, and the origins of the values.
type Needs = BTreeMap<Resource, Vec<(Resource, Origin)>>;

impl Evaluator<'_> {
    /// Reports a cycle with a group. The checker finds all others.
    pub(super) fn resource_cycles(&mut self) {
        if !self.uses_runtime_field_of_group || self.report.has_errors() {
            return;
        }
        let needs = self.needs();
        let Some(cycle) = cycle(&needs) else { return };
        let steps = Vec::from_iter(
            cycle
                .iter()
                .map(|(resource, used)| (self.address(*resource), Some(self.origin_span(*used)))),
        );
        let (first, _) = cycle[0];
        let (name, closing) = &steps[0];
        let message = format!("`{name}` needs a value that is known only after its creation");
        let declared = self.program.def_span(first.def);
        self.report
            .push(cycles::error(&message, &steps, *closing, declared));
    }

    fn needs(&self) -> Needs {
        let mut needs = Needs::new();
        for (def, group) in &self.groups {
            let found = needs
                .entry(Resource::new(ResourceKind::Group, *def, 0))
                .or_default();
            let members = group.members.iter().flatten();
            let own = members
                .clone()
                .flat_map(|member| [&member.ip, &member.volume]);
            let overrides =
                members.flat_map(|member| member.overrides.iter().map(|(_, value)| value));
            for value in group
                .role
                .iter()
                .chain(&group.machine)
                .chain(own)
                .chain(overrides)
            {
                collect(value, found);
            }
        }
        for (module, slots) in (0..=u16::MAX).zip(&self.slots) {
            for (index, slot) in (0..).zip(slots) {
                let def = DefRef { module, index };
                if let (Some(declared), DefKind::Resource { .. }) =
                    (slot, &self.program.def(def).kind)
                {
                    for (resource, value) in declared.resources(def) {
                        collect(value, needs.entry(resource).or_default());
                    }
                }
            }
        }
        needs
    }
}

/// Collects the resources that a value depends on.
fn collect(value: &Value, found: &mut Vec<(Resource, Origin)>) {
    let resource = match (&value.data, value.as_runtime()) {
        (Data::Resource(resource), _) | (_, Some(RuntimeValue::Field(resource, _))) => *resource,
        _ => return value.for_each_inside(|inner| collect(inner, found)),
    };
    // A group and its members are one node.
    let whole = match resource.is_of_group() {
        true => Resource::new(ResourceKind::Group, resource.def, 0),
        false => resource,
    };
    if !found.iter().any(|(known, _)| *known == whole) {
        found.push((whole, value.origin));
    }
}

/// Finds a cycle: each resource with the origin of the value that depends on it.
fn cycle(needs: &Needs) -> Option<Vec<(Resource, Origin)>> {
    let mut done = BTreeSet::new();
    for start in needs.keys() {
        // The path from `start`, each resource with the number of visited dependencies. Each
        // resource is visited once.
        let mut path = vec![(*start, Origin::def(start.def), 0)];
        let mut on_path = BTreeSet::from([*start]);
        while let Some((resource, _, followed)) = path.last_mut() {
            let next = needs
                .get(resource)
                .filter(|_| !done.contains(resource))
                .and_then(|needed| needed.get(*followed));
            *followed += 1;
            match next {
                None => {
                    done.insert(*resource);
                    on_path.remove(resource);
                    path.pop();
                }
                Some((needed, used)) if on_path.contains(needed) => {
                    let begins = path
                        .iter()
                        .position(|(resource, _, _)| resource == needed)?;
                    let mut cycle: Vec<_> = path[begins..]
                        .iter()
                        .map(|(resource, used, _)| (*resource, *used))
                        .collect();
                    cycle[0].1 = *used;
                    return Some(cycle);
                }
                Some((needed, used)) => {
                    on_path.insert(*needed);
                    path.push((*needed, *used, 0));
                }
            }
        }
    }
    None
}
