//! An operator's changes of the labels and the availability of nodes.

use kit_graph::{Graph, Group, Properties, Value};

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
