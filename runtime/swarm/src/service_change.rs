//! Kit's temporary settings of a service, and the label from which any process restores its own
//! ones.
//!
//! The specification is changed as plain JSON, so that each field that Kit does not know stays as
//! it is.

use kit_model::{Admission, NodeId, Outcome, START_FIRST, ServiceChange};
use serde_json::{Value, json};

use crate::control::{out_of_sequence, outcome_of};
use crate::engine::Engine;

/// Label of a service while it has temporary settings. Its value is JSON: `nodes` are the excluded
/// nodes, `own` is the service's `UpdateConfig`, and `set` has the fields of it that Kit has
/// replaced.
pub(crate) const RESTORE_LABEL: &str = "kit.restore";

/// Returns the nodes that the value of [`RESTORE_LABEL`] excludes.
pub(crate) fn excluded_nodes(label: &str) -> Vec<NodeId> {
    let record: Value = serde_json::from_str(label).unwrap_or_default();
    record["nodes"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .map(NodeId::from)
        .collect()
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
    apply(&mut service["Spec"], change);
    let outcome = write(engine, &service, admission).await;
    if outcome == Outcome::Done && *change == ServiceChange::Restore {
        // `docker service rollback` would return to Kit's settings. After a second write, it
        // changes nothing. That one may fail.
        let again = engine.send_json(&format!("/services/{name}"), None).await;
        if let Some(again) = again
            .ok()
            .filter(|again| again["PreviousSpec"]["Labels"][RESTORE_LABEL].is_string())
        {
            write(engine, &again, admission).await;
        }
    }
    outcome
}

async fn write(engine: &Engine, service: &Value, admission: Admission<'_>) -> Outcome {
    if let Err(why) = admission() {
        return Outcome::NotSent(why);
    }
    let id = service["ID"].as_str().unwrap_or_default();
    let path = format!(
        "/services/{id}/update?version={}",
        service["Version"]["Index"]
    );
    outcome_of(
        engine
            .send_json(&path, Some(&service["Spec"]))
            .await
            .map(drop),
    )
}

fn apply(spec: &mut Value, change: &ServiceChange) {
    let mut nodes = restore(spec);
    let set = match change {
        ServiceChange::Restore => return,
        ServiceChange::LeaveNode(node) => {
            nodes.push(node.clone());
            // The old task runs on if the new one fails. A paused update would look like one of the
            // service's owner.
            json!({ "Order": START_FIRST, "FailureAction": "continue" })
        }
        ServiceChange::Spread {
            parallelism,
            starts_first,
        } => {
            let forced = &mut spec["TaskTemplate"]["ForceUpdate"];
            *forced = json!(forced.as_u64().unwrap_or(0) + 1);
            let mut set = json!({ "Parallelism": parallelism, "FailureAction": "pause" });
            if *starts_first {
                set["Order"] = json!(START_FIRST);
            }
            set
        }
    };
    if !nodes.is_empty() {
        let constraints = &mut spec["TaskTemplate"]["Placement"]["Constraints"];
        let own = constraints.as_array().cloned().unwrap_or_default();
        *constraints = own
            .into_iter()
            .chain(nodes.iter().map(|node| json!(exclusion(node))))
            .collect();
    }
    let own = spec["UpdateConfig"].clone();
    spec["Labels"][RESTORE_LABEL] =
        json!(json!({ "nodes": nodes, "own": own, "set": set }).to_string());
    if own.is_null() {
        // Docker's default. In a given `UpdateConfig`, a missing parallelism means all tasks at
        // once.
        spec["UpdateConfig"] = json!({ "Parallelism": 1 });
    }
    for (field, value) in set.as_object().into_iter().flatten() {
        spec["UpdateConfig"][field] = value.clone();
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
    let nodes = excluded_nodes(&label);
    if let Some(constraints) = spec
        .pointer_mut("/TaskTemplate/Placement/Constraints")
        .and_then(Value::as_array_mut)
    {
        constraints.retain(|constraint| !nodes.iter().any(|node| *constraint == exclusion(node)));
    }
    let record: Value = serde_json::from_str(&label).unwrap_or_default();
    let set = record["set"].as_object().cloned().unwrap_or_default();
    let unchanged: Vec<&String> = set
        .keys()
        .filter(|field| spec["UpdateConfig"][field] == set[*field])
        .collect();
    if record["own"].is_null() && !set.is_empty() && unchanged.len() == set.len() {
        spec["UpdateConfig"] = Value::Null;
    } else {
        unchanged
            .into_iter()
            .for_each(|field| spec["UpdateConfig"][field] = record["own"][field].clone());
    }
    nodes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::tests::{FakeEngine, reply};

    fn own_spec() -> Value {
        json!({
            "Labels": { "team": "shop" },
            "TaskTemplate": { "Placement": { "Constraints": ["node.role==worker"] }, "FieldOfANewerDocker": 1 },
            "UpdateConfig": { "Parallelism": 2, "Order": "stop-first", "FailureAction": "rollback" },
        })
    }

    fn changed(mut spec: Value, changes: &[ServiceChange]) -> Value {
        changes.iter().for_each(|change| apply(&mut spec, change));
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
    fn restore_returns_the_own_settings() {
        assert_eq!(
            changed(
                own_spec(),
                &[leave("a"), leave("b"), ServiceChange::Restore]
            ),
            own_spec()
        );
        let spread = ServiceChange::Spread {
            parallelism: 1,
            starts_first: false,
        };
        let mut restarted = own_spec();
        restarted["TaskTemplate"]["ForceUpdate"] = json!(1);
        assert_eq!(
            changed(own_spec(), &[spread, ServiceChange::Restore]),
            restarted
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
}
