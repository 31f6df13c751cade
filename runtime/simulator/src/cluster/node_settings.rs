//! An operator's changes of the labels and the availability of nodes.

use kit_graph::{Graph, Group, Properties, Value};
use kit_model::{Address, Role, Spec};

/// Changes the labels `times` times. Each odd change gives the labels of one group other values
/// and adds one, starting with the last group. The next change restores them.
pub(super) fn change_labels(graph: &mut Graph, times: u32) {
    if times.is_multiple_of(2) {
        return;
    }
    let turn = times as usize / 2 % swarm_groups(graph).count().max(1);
    let Some(group) = swarm_groups(graph).nth_back(turn) else {
        return;
    };
    let change = |labels: &mut Properties| {
        for (name, value) in labels.clone().iter() {
            let other = format!("not-{}", value.as_str().unwrap_or_default());
            labels.insert(name.to_owned(), Value::String(other));
        }
        labels.insert("relabelled".to_owned(), "true".into());
    };
    edit_map(&mut group.role.properties, "labels", change);
}

/// Changes the availability `times` times: the opposite `tasks` for the managers, the first member
/// of each group drained, that member paused, and the settings of the file again.
pub(super) fn change_availability(graph: &mut Graph, times: u32) {
    for group in swarm_groups(graph) {
        let first = group.members().first().map(|member| member.id.clone());
        let fields = &mut group.role.properties;
        match (times % 4, first) {
            (1, _) if group.role.kind == "swarm.Manager" => {
                let tasks = fields.get("tasks").and_then(Value::as_bool).unwrap_or(true);
                fields.insert("tasks".to_owned(), Value::Bool(!tasks));
            }
            (turn @ (2 | 3), Some(id)) => edit_map(fields, "nodes", |nodes| {
                let availability = if turn == 2 { "drain" } else { "pause" };
                edit_map(nodes, &id, |node| {
                    node.insert("availability".to_owned(), availability.into());
                });
            }),
            _ => {}
        }
    }
}

/// Moves each label that one member of `first` has as its own by `times` members. A member that the
/// graph no longer has passes it on.
pub(super) fn move_labels(graph: &mut Graph, first: &Spec, times: u32) {
    let groups = first
        .groups
        .values()
        .filter(|group| matches!(group.role, Role::Manager | Role::Worker));
    let ring = Vec::from_iter(
        groups
            .flat_map(|group| &group.members)
            .filter(|it| first.has_volume(it)),
    );
    for (label, owner) in first.unique_labels().into_iter().filter(|_| times > 0) {
        let is_own = first
            .group_of(owner)
            .is_some_and(|group| !label.is_in(&group.labels));
        let Some(start) = ring.iter().position(|member| is_own && *member == owner) else {
            continue;
        };
        edit_labels(graph, owner, |labels| drop(labels.remove(label.name())));
        for member in ring
            .iter()
            .cycle()
            .skip(start + times as usize)
            .take(ring.len())
        {
            let add = |labels: &mut Properties| {
                labels.insert(label.name().to_owned(), label.value().into());
            };
            if edit_labels(graph, member, add) {
                break;
            }
        }
    }
}

/// Edits the own labels of a member. Returns false if the graph lacks it.
fn edit_labels(graph: &mut Graph, member: &Address, edit: impl FnOnce(&mut Properties)) -> bool {
    let id = member.within_group().unwrap_or_default();
    let group = swarm_groups(graph)
        .find(|group| group.name == member.group() && group.members().iter().any(|it| it.id == id));
    let Some(group) = group else { return false };
    edit_map(&mut group.role.properties, "nodes", |nodes| {
        edit_map(nodes, id, |node| edit_map(node, "labels", edit))
    });
    true
}

fn swarm_groups(graph: &mut Graph) -> impl DoubleEndedIterator<Item = &mut Group> {
    let groups = graph.groups.iter_mut();
    groups.filter(|group| group.role.kind.starts_with("swarm."))
}

/// Edits the map in the field `name`, or an empty one if the field is not set.
fn edit_map(fields: &mut Properties, name: &str, edit: impl FnOnce(&mut Properties)) {
    let mut map = fields
        .get(name)
        .and_then(Value::as_map)
        .cloned()
        .unwrap_or_default();
    edit(&mut map);
    fields.insert(name.to_owned(), Value::Map(map));
}
