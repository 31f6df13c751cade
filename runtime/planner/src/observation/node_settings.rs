//! Labels and availability of a node, as the file wants them.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use kit_model::{Address, Availability, GroupSpec, MEMBER_LABEL, Node, NodeLabel};

/// Node label with the names of the labels that come from the file. Kit removes only those; others
/// belong to operators.
pub(crate) const OWN_LABELS: &str = "kit.labels";

/// Label of nodes that the file drains or pauses. On nodes with it, Kit controls the availability; on
/// others, operators do.
pub(crate) const NO_TASKS: &str = "kit.no-tasks";

/// Returns true if a node has the labels and the availability of its group.
pub(crate) fn has_wanted_settings(group: &GroupSpec, address: &Address, node: &Node) -> bool {
    wanted_labels(group, address, node).is_none()
        && wanted_availability(group, address, node).is_none()
}

/// True if a node has the `wanted` labels, and none that the file no longer has.
pub(crate) fn has_labels(wanted: &BTreeMap<String, String>, node: &Node) -> bool {
    let mut own = node
        .labels
        .get(OWN_LABELS)
        .into_iter()
        .flat_map(|names| names.split(','));
    own.all(|name| wanted.contains_key(name) || !node.labels.contains_key(name))
        && wanted
            .iter()
            .all(|(name, value)| node.labels.get(name) == Some(value))
}

/// Returns the labels of a node if they must change: those of the file, and the record of its
/// member.
pub(crate) fn wanted_labels(
    group: &GroupSpec,
    address: &Address,
    node: &Node,
) -> Option<BTreeMap<String, String>> {
    let wanted = group.labels_of(address);
    let is_restricted = group.availability_of(address) != Availability::Active;
    // Set before the node is drained, and removed after it accepts tasks again. A node that an
    // operator drained before its whole group was stays the operator's.
    let is_marked = match node.availability {
        Availability::Active => is_restricted,
        _ if node.labels.contains_key(NO_TASKS) => true,
        Availability::Drain => is_restricted && group.nodes.contains_key(address),
        Availability::Pause => is_restricted,
    };
    let own_names = Vec::from_iter(wanted.keys().map(String::as_str)).join(",");
    let reserved = [
        (
            OWN_LABELS,
            (!wanted.is_empty()).then_some(own_names.as_str()),
        ),
        (NO_TASKS, is_marked.then_some("true")),
    ];
    // Thousands of slots would need as many writes, so their engine labels suffice as long as they
    // are there.
    let needs_record =
        (address.slot().is_none() || !node.claims(address)) && !node.is_recorded_as(address);
    let has_label =
        |(name, value): &(&str, Option<&str>)| node.labels.get(*name).map(String::as_str) == *value;
    if !needs_record && reserved.iter().all(has_label) && has_labels(wanted, node) {
        return None;
    }
    let mut labels = BTreeMap::clone(&node.labels);
    for name in labels
        .remove(OWN_LABELS)
        .iter()
        .flat_map(|names| names.split(','))
    {
        labels.remove(name);
    }
    labels.extend(wanted.clone());
    if !wanted.is_empty() {
        labels.insert(OWN_LABELS.to_owned(), own_names);
    }
    if needs_record {
        labels.insert(MEMBER_LABEL.to_owned(), address.to_string());
    }
    labels.remove(NO_TASKS);
    labels.extend(is_marked.then(|| (NO_TASKS.to_owned(), "true".to_owned())));
    (labels != *node.labels).then_some(labels)
}

/// Adds or removes one label of the file.
pub(crate) fn set_own_label(
    labels: &mut BTreeMap<String, String>,
    label: &NodeLabel,
    is_present: bool,
) {
    if label.is_in(labels) == is_present {
        return;
    }
    label.set_in(labels, is_present);
    let names = labels.remove(OWN_LABELS).unwrap_or_default();
    let names = names
        .split(',')
        .chain([label.name()])
        .filter(|name| labels.contains_key(*name));
    let names = names.sorted().dedup().join(",");
    labels.extend((!names.is_empty()).then(|| (OWN_LABELS.to_owned(), names)));
}

/// Returns the availability of a node if Kit controls it and it must change.
pub(crate) fn wanted_availability(
    group: &GroupSpec,
    address: &Address,
    node: &Node,
) -> Option<Availability> {
    let wanted = group.availability_of(address);
    (node.labels.contains_key(NO_TASKS) && node.availability != wanted).then_some(wanted)
}
