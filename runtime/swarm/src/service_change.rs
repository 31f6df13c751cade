//! Kit's temporary settings of a service, and the label from which any process restores its own
//! ones.
//!
//! The specification is changed as plain JSON, so that each field that Kit does not know stays as
//! it is.

use bollard::query_parameters::ListTasksOptions;
use kit_model::{Admission, NodeId, Outcome, Pin, START_FIRST, ServiceChange};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::control::{out_of_sequence, write};
use crate::engine::{CALL_TIMEOUT, Engine};
use crate::workload::is_pending;

/// Label of a service while it has temporary settings. Its value is a [`RestoreRecord`] as JSON.
pub(crate) const RESTORE_LABEL: &str = "kit.restore";

/// Label of a service while it has a [`Pin`]. Its value is a [`PinRecord`] as JSON.
pub(crate) const PIN_LABEL: &str = "kit.pin";

#[derive(Serialize, Deserialize)]
pub(crate) struct PinRecord {
    pub(crate) pin: Pin,
    /// The constraint that Kit has added.
    pub(crate) constraint: String,
    /// The service's own `MaxReplicas`.
    pub(crate) own_max: Option<i64>,
}

impl PinRecord {
    fn from_spec(spec: &Value) -> Option<Self> {
        serde_json::from_str(spec["Labels"][PIN_LABEL].as_str()?).ok()
    }
}

/// Kit's changes of a service for a drain.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct RestoreRecord {
    /// The nodes that Kit has excluded.
    nodes: Vec<NodeId>,
    /// The service's own `UpdateConfig`, with the fields that Kit does not know. Null without one.
    own: Value,
    /// The fields of `UpdateConfig` that Kit has replaced, with Kit's values.
    set: Map<String, Value>,
}

impl RestoreRecord {
    /// Reads a label. The service's owner can edit it, and an unreadable one restores nothing.
    fn from_label(label: &str) -> Self {
        serde_json::from_str(label).unwrap_or_default()
    }
}

/// Returns the nodes that the value of [`RESTORE_LABEL`] excludes.
pub(crate) fn excluded_nodes(label: &str) -> Vec<NodeId> {
    RestoreRecord::from_label(label).nodes
}

/// Returns the constraint that excludes a node.
pub(crate) fn exclusion(node: &NodeId) -> String {
    format!("node.id!={node}")
}

/// Changes a service if it still has `version`.
pub(crate) async fn send(
    engine: &Engine,
    name: &str,
    version: u64,
    change: &ServiceChange,
    admission: Admission<'_>,
) -> Outcome {
    let mut service = match engine.send_json(&format!("/services/{name}"), None).await {
        Ok(service) => service,
        Err(error) => return Outcome::NotSent(format!("cannot read service {name}: {error}")),
    };
    if service["Version"]["Index"] != version || !service["Spec"]["TaskTemplate"].is_object() {
        return out_of_sequence();
    }
    let label = format!("{PIN_LABEL}.{}", service["ID"].as_str().unwrap_or_default());
    if let ServiceChange::Pin(pin) = change
        && pin.nodes.len() > 1
    {
        let labelled = label_nodes(engine, &label, Some(pin), admission).await;
        if labelled != Outcome::Done {
            return labelled;
        }
    }
    let writes_twice = matches!(change, ServiceChange::Restore | ServiceChange::Pin(_))
        && !has_pending_task(engine, name).await;
    let former = PinRecord::from_spec(&service["Spec"]);
    apply(&mut service["Spec"], change, &label);
    let outcome = write(engine, "services", &service, admission).await;
    if outcome == Outcome::Done && writes_twice {
        // `docker service rollback` would return to Kit's settings, or remove the pin. After a second
        // write, it changes nothing. That one may fail.
        let again = engine.send_json(&format!("/services/{name}"), None).await;
        let is_restore = *change == ServiceChange::Restore;
        let is_next = |again: &Value| {
            let has_label = |spec: &str| {
                [RESTORE_LABEL, PIN_LABEL]
                    .iter()
                    .any(|label| again[spec]["Labels"][label].is_string())
            };
            has_label("PreviousSpec") != has_label("Spec") && has_label("Spec") != is_restore
        };
        if let Some(again) = again.ok().filter(is_next) {
            write(engine, "services", &again, admission).await;
            if is_restore && former.is_some_and(|former| former.pin.nodes.len() > 1) {
                label_nodes(engine, &label, None, admission).await;
            }
        }
    }
    outcome
}

/// True if a task of a service waits for a node, or that is unknown. After a write that does not
/// replace such a task, Docker never places it.
async fn has_pending_task(engine: &Engine, name: &str) -> bool {
    let filters = [("service".to_owned(), vec![name.to_owned()])];
    let options = ListTasksOptions {
        filters: Some(filters.into()),
    };
    let tasks = engine.send_request(CALL_TIMEOUT, async |docker| {
        docker.list_tasks(Some(options)).await
    });
    !tasks.await.is_ok_and(|tasks| !tasks.iter().any(is_pending))
}

/// Gives `label` to the nodes of `pin`, and removes it from all others. Constraints have no "or", so
/// they can name only one node by its ID.
async fn label_nodes(
    engine: &Engine,
    label: &str,
    pin: Option<&Pin>,
    admission: Admission<'_>,
) -> Outcome {
    let mut nodes = match engine.send_json("/nodes", None).await {
        Ok(nodes) => nodes,
        Err(error) => return Outcome::NotSent(format!("cannot read the nodes: {error}")),
    };
    for node in nodes.as_array_mut().into_iter().flatten() {
        let is_wanted =
            pin.is_some_and(|pin| pin.nodes.values().any(|id| node["ID"] == id.as_str()));
        let labels = &mut node["Spec"]["Labels"];
        if labels.get(label).is_some() == is_wanted {
            continue;
        }
        match labels.as_object_mut() {
            Some(labels) if !is_wanted => drop(labels.remove(label)),
            _ => labels[label] = json!("true"),
        }
        let outcome = write(engine, "nodes", node, admission).await;
        if outcome != Outcome::Done {
            return outcome;
        }
    }
    Outcome::Done
}

/// Adds a pin. Docker restarts no task for a change of the placement that its node fits.
fn add_pin(spec: &mut Value, pin: &Pin, node_label: &str, former: Option<PinRecord>) {
    let mut constraint = match Vec::from_iter(pin.nodes.values())[..] {
        [node] => format!("node.id=={node}"),
        _ => format!("node.labels.{node_label}==true"),
    };
    if former.is_some_and(|former| former.constraint == constraint) {
        // Another spelling makes Docker replace the pending tasks, which it would never place.
        constraint = constraint.replace("==", " == ");
    }
    let placement = &mut spec["TaskTemplate"]["Placement"];
    let own_max = placement["MaxReplicas"].as_i64();
    let own = placement["Constraints"]
        .as_array()
        .cloned()
        .unwrap_or_default();
    placement["Constraints"] = own.into_iter().chain([json!(constraint)]).collect();
    if let Some(max) = pin.max_per_node {
        placement["MaxReplicas"] = json!(max);
    }
    let record = PinRecord {
        pin: pin.clone(),
        constraint,
        own_max,
    };
    spec["Labels"][PIN_LABEL] = json!(json!(record).to_string());
}

/// Removes a pin, but no setting that the service's owner has changed since.
fn remove_pin(spec: &mut Value) {
    let Some(record) = PinRecord::from_spec(spec) else {
        return;
    };
    if let Some(labels) = spec["Labels"].as_object_mut() {
        labels.remove(PIN_LABEL);
    }
    let placement = &mut spec["TaskTemplate"]["Placement"];
    if let Some(constraints) = placement["Constraints"].as_array_mut()
        && let Some(index) = constraints
            .iter()
            .rposition(|text| *text == record.constraint)
    {
        constraints.remove(index);
    }
    if record
        .pin
        .max_per_node
        .is_some_and(|max| placement["MaxReplicas"] == max)
    {
        placement["MaxReplicas"] = json!(record.own_max);
    }
}

/// Changes a specification. `node_label` marks the nodes of a pin with several.
fn apply(spec: &mut Value, change: &ServiceChange, node_label: &str) {
    let former = PinRecord::from_spec(spec);
    remove_pin(spec);
    let mut nodes = restore(spec);
    // The old task runs on if the new one fails. A paused update would look like one of the service's
    // owner.
    let set = Map::from_iter([
        ("Order".to_owned(), START_FIRST.into()),
        ("FailureAction".to_owned(), "continue".into()),
    ]);
    match change {
        ServiceChange::Restore => return,
        ServiceChange::Pin(pin) => return add_pin(spec, pin, node_label, former),
        ServiceChange::LeaveNode(node) => nodes.push(node.clone()),
        ServiceChange::TurnBack(excluded) => nodes = Vec::from_iter(excluded.iter().cloned()),
    }
    if !nodes.is_empty() {
        let constraints = &mut spec["TaskTemplate"]["Placement"]["Constraints"];
        let own = constraints.as_array().cloned().unwrap_or_default();
        *constraints = own
            .into_iter()
            .chain(nodes.iter().map(|node| json!(exclusion(node))))
            .collect();
    }
    let own = spec["UpdateConfig"].clone();
    let record = RestoreRecord { nodes, own, set };
    spec["Labels"][RESTORE_LABEL] = json!(record).to_string().into();
    if record.own.is_null() {
        // Docker's default. In a given `UpdateConfig`, a missing parallelism means all tasks at
        // once.
        spec["UpdateConfig"] = json!({ "Parallelism": 1 });
    }
    for (field, value) in record.set {
        spec["UpdateConfig"][field] = value;
    }
}

/// Removes the temporary settings, except those that the service's owner has changed since. Returns
/// the nodes that they excluded.
fn restore(spec: &mut Value) -> Vec<NodeId> {
    let label = spec
        .get_mut("Labels")
        .and_then(Value::as_object_mut)
        .and_then(|labels| labels.remove(RESTORE_LABEL));
    let Some(Value::String(label)) = label else {
        return Vec::new();
    };
    let RestoreRecord { nodes, own, set } = RestoreRecord::from_label(&label);
    if let Some(constraints) = spec
        .pointer_mut("/TaskTemplate/Placement/Constraints")
        .and_then(Value::as_array_mut)
    {
        constraints.retain(|constraint| !nodes.iter().any(|node| *constraint == exclusion(node)));
    }
    let unchanged: Vec<&String> = set
        .keys()
        .filter(|field| spec["UpdateConfig"][field] == set[*field])
        .collect();
    if own.is_null() && !set.is_empty() && unchanged.len() == set.len() {
        spec["UpdateConfig"] = Value::Null;
    } else {
        unchanged
            .into_iter()
            .for_each(|field| spec["UpdateConfig"][field] = own[field].clone());
    }
    nodes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restore_record_keeps_its_stored_format() {
        let mut spec = json!({});
        apply(&mut spec, &ServiceChange::LeaveNode("n1".into()), "");
        assert_eq!(
            spec["Labels"][RESTORE_LABEL],
            r#"{"nodes":["n1"],"own":null,"set":{"Order":"start-first","FailureAction":"continue"}}"#
        );
    }
    use crate::engine::tests::{FakeEngine, reply};

    fn own_spec() -> Value {
        json!({
            "Labels": { "team": "shop" },
            "TaskTemplate": { "Placement": { "Constraints": ["node.role==worker"] }, "FieldOfANewerDocker": 1 },
            "UpdateConfig": { "Parallelism": 2, "Order": "stop-first", "FailureAction": "rollback" },
        })
    }

    fn changed(mut spec: Value, changes: &[ServiceChange]) -> Value {
        changes
            .iter()
            .for_each(|change| apply(&mut spec, change, "mark"));
        spec
    }

    fn leave(node: &str) -> ServiceChange {
        ServiceChange::LeaveNode(node.into())
    }

    #[test]
    fn leaving_excludes_the_nodes_and_starts_first() {
        let spec = changed(own_spec(), &[leave("a"), leave("b")]);
        assert_eq!(
            spec["TaskTemplate"]["Placement"]["Constraints"],
            json!(["node.role==worker", "node.id!=a", "node.id!=b"])
        );
        assert_eq!(
            spec["UpdateConfig"],
            json!({ "Parallelism": 2, "Order": "start-first", "FailureAction": "continue" })
        );
    }

    #[test]
    fn turning_back_excludes_the_successors_node_and_still_starts_first() {
        let back = ServiceChange::TurnBack(["b".into()].into());
        let spec = changed(own_spec(), &[leave("a"), back]);
        assert_eq!(spec, changed(own_spec(), &[leave("b")]));
    }

    #[test]
    fn restore_returns_the_own_settings() {
        assert_eq!(
            changed(
                own_spec(),
                &[leave("a"), leave("b"), ServiceChange::Restore]
            ),
            own_spec()
        );
    }

    fn pin(nodes: &[&str]) -> ServiceChange {
        ServiceChange::Pin(Pin {
            nodes: nodes
                .iter()
                .map(|&node| (node.into(), node.into()))
                .collect(),
            max_per_node: (nodes.len() > 1).then_some(1),
            most_per_node: 1,
            image: None,
            generation: kit_model::Generation(1),
        })
    }

    #[test]
    fn pin_replaces_the_former_one_and_is_removed_without_a_trace() {
        let mut own = own_spec();
        own["TaskTemplate"]["Placement"]["MaxReplicas"] = json!(3);
        let placement = |changes: &[ServiceChange]| {
            changed(own.clone(), changes)["TaskTemplate"]["Placement"].take()
        };
        assert_eq!(
            placement(&[pin(&["a", "b"])]),
            json!({ "Constraints": ["node.role==worker", "node.labels.mark==true"], "MaxReplicas": 1 })
        );
        assert_eq!(
            placement(&[pin(&["a", "b"]), pin(&["a"])]),
            json!({ "Constraints": ["node.role==worker", "node.id==a"], "MaxReplicas": 3 })
        );
        assert_eq!(
            changed(own.clone(), &[pin(&["a", "b"]), ServiceChange::Restore]),
            own
        );
    }

    #[test]
    fn change_of_the_owner_survives_the_restore() {
        let mut spec = changed(own_spec(), &[leave("a")]);
        spec["UpdateConfig"]["FailureAction"] = json!("pause");
        let restored = changed(spec, &[ServiceChange::Restore]);
        assert_eq!(
            restored["UpdateConfig"],
            json!({ "Parallelism": 2, "Order": "stop-first", "FailureAction": "pause" })
        );
    }

    #[tokio::test]
    async fn service_of_another_version_is_not_changed() {
        let service = json!({ "ID": "s", "Version": { "Index": 8 }, "Spec": own_spec() });
        let fake = FakeEngine::with_replies(vec![reply(&service.to_string())]);
        assert_eq!(
            send(&fake.engine, "web", 7, &leave("a"), &|| Ok(())).await,
            out_of_sequence()
        );
        assert_eq!(fake.asked().len(), 1);
    }

    #[test]
    fn each_write_of_a_pin_changes_the_placement() {
        let first = changed(own_spec(), &[pin(&["a"])]);
        let second = changed(first.clone(), &[pin(&["a"])]);
        assert_ne!(first["TaskTemplate"], second["TaskTemplate"]);
    }
}
