//! Fields of a graph that older versions of `kitc` do not know. Their controllers would ignore such
//! a field without an error.

use kit_graph::{Graph, Properties, Value};

use crate::spec::UNHASHED_LINE;

/// Names of the fields that the standard library got after format 5, each with the
/// [`crate::STATE_FORMAT`] of the first version that knows it. A new field must be optional, so
/// that a graph without it stays the same.
pub const NEWER_FIELDS: &[(&str, u32)] = &[
    ("start_timeout", 6),
    ("service_timeout", 7),
    ("max_surge", 8),
    ("health", 8),
    ("maintenance", 9),
    ("nodes", 9),
    ("patch", 9),
    ("reboot", 9),
    ("notify", 9),
    ("metrics_port", 9),
    ("metrics_ip", 9),
    ("prune_images_above", 9),
    ("backup", 9),
    ("data_path_ip", 10),
    ("data_path_port", 10),
    ("overlay_prefix", 10),
    ("ingress_mtu", 10),
];

/// Returns the field of `graph` that needs the newest format, with that format. `None` if it has
/// none of [`NEWER_FIELDS`].
#[must_use]
pub fn newest_field(graph: &Graph) -> Option<(&'static str, u32)> {
    let mut records = vec![&graph.cluster.provider.properties];
    records.extend(graph.resources.iter().map(|resource| &resource.properties));
    for group in &graph.groups {
        records.extend([&group.role.properties, &group.machine.properties]);
        records.extend(group.members().iter().map(|member| &member.machine));
        records.extend(
            group
                .members()
                .iter()
                .filter_map(|member| member.volume.as_deref()),
        );
    }
    // A stateful service, which has `run`, has always had its own `health`.
    let is_new = |record: &Properties, name: &str| name != "health" || !record.contains_key("run");
    let is_used = |name: &str| {
        records
            .iter()
            .any(|record| has_field(record, name) && is_new(record, name))
    };
    let used = NEWER_FIELDS.iter().filter(|(name, _)| is_used(name));
    // Earlier versions hash these lines, and would replace the machines.
    let has_unhashed_line = |name: &&str| {
        let mut scripts = records.iter().filter_map(|record| record.get(*name));
        scripts.any(|it| matches!(it, Value::Script(script) if script.text.contains(UNHASHED_LINE)))
    };
    let unhashed = ["run", "health"].into_iter().find(has_unhashed_line);
    used.copied()
        .chain(unhashed.map(|name| (name, 9)))
        .max_by_key(|(_, format)| *format)
}

/// True if `record`, or a record in it, has the field. The keys of labels and tags are not fields.
fn has_field(record: &Properties, name: &str) -> bool {
    let mut nested = record
        .iter()
        .filter(|(field, _)| !matches!(field.as_str(), "labels" | "tags"));
    record.contains_key(name)
        || nested.any(|(_, value)| value.as_map().is_some_and(|inner| has_field(inner, name)))
}
