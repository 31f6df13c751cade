//! Origins of the values at an address.

use crate::graph::{Graph, Origin, Population};
use crate::script::Script;
use crate::value::{Properties, Value};

/// A value with its address and origin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Explained {
    /// Full address, such as `managers.m1.ip`.
    pub address: String,
    pub value: Value,
    /// Place in the source that determined the value, if recorded.
    pub origin: Option<Origin>,
}

impl Graph {
    /// Returns the values at and below `address` with their origins, sorted by address.
    /// `managers.members["m1"]` means `managers.m1`. The result is empty if the address does not
    /// exist.
    #[must_use]
    pub fn explain(&self, address: &str) -> Vec<Explained> {
        let address = canonical_address(address).unwrap_or_else(|| address.to_owned());
        let mut found = Vec::new();
        let mut add = |at: String, value: Value| {
            let below = at
                .strip_prefix(&address)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']));
            if below {
                let origin = self.origin_of(&at).cloned();
                found.push(Explained {
                    address: at,
                    value,
                    origin,
                });
            }
        };
        add(
            "cluster.name".to_owned(),
            Value::String(self.cluster.name.clone()),
        );
        each(
            &self.cluster.provider.properties,
            "cluster.provider",
            &mut add,
        );
        for resource in &self.resources {
            each(&resource.properties, &resource.address, &mut add);
        }
        for group in &self.groups {
            each(&group.role.properties, &group.name, &mut add);
            each(
                &group.machine.properties,
                &format!("{}.machine", group.name),
                &mut add,
            );
            match &group.population {
                Population::Count(count) => add(
                    format!("{}.count", group.name),
                    Value::Int(i64::from(*count)),
                ),
                Population::Range { min, max } => {
                    add(
                        format!("{}.count", group.name),
                        Value::String(format!("{min}..={max}")),
                    );
                }
                Population::Members(members) => {
                    for member in members {
                        let at = format!("{}.{}", group.name, member.id);
                        if let Some(ip) = &member.ip {
                            add(format!("{at}.ip"), Value::String(ip.to_string()));
                        }
                        if let Some(volume) = &member.volume {
                            each(volume, &format!("{at}.volume"), &mut add);
                        }
                        let machine = format!("{at}.machine");
                        each(&member.machine, &machine, &mut add);
                    }
                }
            }
        }
        each(&self.outputs, "outputs", &mut add);
        found.sort_by(|a, b| a.address.cmp(&b.address));
        found
    }

    /// The origin of a value, or of the nearest enclosing value.
    fn origin_of(&self, address: &str) -> Option<&Origin> {
        let mut at = address;
        // Terminates: each iteration removes the last part of the address.
        loop {
            if let Some(origin) = self.provenance.get(at) {
                return Some(origin);
            }
            // Origins that are the same for all members of a group are stored once, under `*`.
            // Group names can contain dots.
            let group = self
                .groups
                .iter()
                .find_map(|group| Some((&group.name, below(at, &group.name)?)));
            if let Some((group, member)) = group
                && let Some((_, rest)) = member.split_once('.')
                && let Some(origin) = self.provenance.get(&format!("{group}.*.{rest}"))
            {
                return Some(origin);
            }
            at = &at[..at.rfind('.')?];
        }
    }
}

/// Converts `managers.members["m1"].ip` to `managers.m1.ip`.
fn canonical_address(address: &str) -> Option<String> {
    let (group, rest) = address.split_once(".members[\"")?;
    let (id, rest) = rest.split_once("\"]")?;
    Some(format!("{group}.{id}{rest}"))
}

/// The part of `at` after `address` and a dot.
fn below<'a>(at: &'a str, address: &str) -> Option<&'a str> {
    at.strip_prefix(address)?.strip_prefix('.')
}

/// Calls `add` for each leaf value with its address.
fn each(properties: &Properties, at: &str, add: &mut impl FnMut(String, Value)) {
    for (name, value) in properties {
        let at = format!("{at}.{name}");
        match value {
            Value::Map(fields) if !fields.is_empty() => each(fields, &at, add),
            // The text and the variables of a script have separate origins.
            Value::Script(script) if !script.variables.is_empty() => {
                let text = Script {
                    text: script.text.clone(),
                    variables: Properties::new(),
                };
                add(at.clone(), Value::Script(Box::new(text)));
                each(&script.variables, &at, add);
            }
            _ => add(at, value.clone()),
        }
    }
}
