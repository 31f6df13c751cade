//! Requests that change the Swarm: a node's role, availability and labels, the removal of a node,
//! and temporary settings of services.

use bollard::query_parameters::DeleteNodeOptions;
use kit_model::{Action, Admission, Call, CallError, ErrorClass, Node, NodeId, Outcome};
use serde_json::{Value, json};

use crate::engine::{CALL_TIMEOUT, Engine, EngineError, if_exists, words_of};
use crate::manager::SwarmError;
use crate::service_change;

/// Sends one request. It changes only the version of the node that the call has. All other settings
/// of the node stay.
pub(crate) async fn send(engine: &Engine, call: &Call, admission: Admission<'_>) -> Outcome {
    let (node, version, setting, value) = match &call.action {
        Action::SetAvailability {
            node,
            version,
            availability,
        } => (node, version, "Availability", json!(availability)),
        Action::SetRole {
            node,
            version,
            role,
        } => (node, version, "Role", json!(role)),
        Action::SetLabels {
            node,
            version,
            labels,
        } => (node, version, "Labels", json!(labels)),
        Action::RemoveNode { node, force } => return remove(engine, node, *force, admission).await,
        Action::ChangeService {
            service,
            version,
            change,
        } => {
            return service_change::send(engine, service, *version, change, admission).await;
        }
        other => {
            let why = format!("\"{}\" is not a request for the Swarm", other.verb());
            return refused(ErrorClass::Fatal, "Unimplemented", &why);
        }
    };
    change(engine, node, *version, admission, |spec| {
        spec[setting] = value
    })
    .await
}

/// Changes the specification of a node for an operator, who needs no lease.
pub(crate) async fn edit_node(
    engine: &Engine,
    node: &Node,
    edit: impl FnOnce(&mut Value),
) -> Result<(), SwarmError> {
    match change(engine, &node.id, node.version, &|| Ok(()), edit).await {
        Outcome::Done => Ok(()),
        Outcome::Begun(why)
        | Outcome::NotSent(why)
        | Outcome::Unknown(why)
        | Outcome::Refused(CallError { message: why, .. }) => Err(SwarmError::NodeNotChanged(why)),
    }
}

async fn change(
    engine: &Engine,
    node: &NodeId,
    version: u64,
    admission: Admission<'_>,
    change: impl FnOnce(&mut Value),
) -> Outcome {
    let mut found = match engine.inspect("nodes", node.as_str()).await {
        Ok(Some(found)) => found,
        Ok(None) => {
            return refused(
                ErrorClass::Fatal,
                "NotFound",
                &format!("the Swarm has no node {node}"),
            );
        }
        Err(error) => return Outcome::NotSent(format!("cannot read node {node}: {error}")),
    };
    let before = found["Spec"].clone();
    if !before.is_object() {
        return Outcome::NotSent(format!(
            "the Swarm returned node {node} without its settings"
        ));
    }
    // The Swarm would refuse the update, too.
    if found["Version"]["Index"] != version {
        return out_of_sequence();
    }
    change(&mut found["Spec"]);
    if found["Spec"] == before {
        return Outcome::Done;
    }
    write(engine, "nodes", &found, admission).await
}

/// Updates an object of a `collection`, such as `services`, if it still has its version.
pub(crate) async fn write(
    engine: &Engine,
    collection: &str,
    object: &Value,
    admission: Admission<'_>,
) -> Outcome {
    match admission() {
        Ok(()) => outcome_of(engine.update(collection, object).await),
        Err(why) => Outcome::NotSent(why.to_string()),
    }
}

async fn remove(engine: &Engine, node: &NodeId, force: bool, admission: Admission<'_>) -> Outcome {
    if let Err(why) = admission() {
        return Outcome::NotSent(why.to_string());
    }
    // The Swarm always refuses to remove a node that votes, and without force one that is ready.
    let options = Some(DeleteNodeOptions { force });
    let sent = engine
        .send_request(CALL_TIMEOUT, async |docker| {
            docker.delete_node(node.as_str(), options).await
        })
        .await;
    // The node may be gone already.
    outcome_of(if_exists(node.as_str(), sent).map(drop))
}

pub(crate) fn out_of_sequence() -> Outcome {
    refused(ErrorClass::NotYet, "Unknown", "update out of sequence")
}

/// Returns what the answer to a versioned update means.
fn outcome_of(sent: Result<(), EngineError>) -> Outcome {
    match sent {
        Ok(()) => Outcome::Done,
        Err(error) if error.is_out_of_sequence() => out_of_sequence(),
        // With these statuses, the request was refused before it was proposed to the other
        // managers. With any other one, it may have had an effect.
        Err(EngineError::Refused { status, message }) if (400..500).contains(&status) => {
            let class = if message.contains("last manager") {
                ErrorClass::Fatal
            } else {
                ErrorClass::NotYet
            };
            refused(class, &code_of(status, &message), words_of(&message))
        }
        Err(error) => Outcome::Unknown(error.to_string()),
    }
}

/// Returns the Swarm's error code, which is only in the message.
fn code_of(status: u16, message: &str) -> String {
    let code = message
        .strip_prefix("rpc error: code = ")
        .and_then(|rest| rest.split_once(" desc = "));
    code.map_or_else(|| status.to_string(), |(code, _)| code.to_owned())
}

fn refused(class: ErrorClass, code: &str, message: &str) -> Outcome {
    Outcome::Refused(CallError {
        class,
        code: code.to_owned(),
        message: message.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use kit_model::{Authority, Availability, BootInstant, CallId, Epoch};

    use super::*;
    use crate::engine::tests::{FakeEngine, Reply, error_reply, reply};

    fn call(action: Action) -> Call {
        Call {
            id: CallId(1),
            address: "workers.1".into(),
            authority: Authority::Lease(Epoch(1)),
            not_after: BootInstant::MAX,
            action,
        }
    }

    fn drain() -> Call {
        call(Action::SetAvailability {
            node: "n".into(),
            version: 7,
            availability: Availability::Drain,
        })
    }

    fn node(version: u64) -> Reply {
        reply(&format!(
            r#"{{"ID":"n","Version":{{"Index":{version}}},
                 "Spec":{{"Name":"x","Labels":{{"a":"b"}},"Role":"worker","Availability":"active"}}}}"#
        ))
    }

    async fn sent(call: &Call, answers: Vec<Reply>) -> (Outcome, Vec<String>) {
        let fake = FakeEngine::with_replies(answers);
        let outcome = send(&fake.engine, call, &|| Ok(())).await;
        (outcome, fake.asked())
    }

    fn class(outcome: &Outcome) -> Option<ErrorClass> {
        match outcome {
            Outcome::Refused(error) => Some(error.class),
            _ => None,
        }
    }

    #[tokio::test]
    async fn update_keeps_other_node_settings() {
        let (outcome, asked) = sent(&drain(), vec![node(7), reply("")]).await;
        assert_eq!(outcome, Outcome::Done);
        let body = asked[1].split_once(' ').unwrap().1.split_once(' ').unwrap();
        assert_eq!(body.0, "/nodes/n/update?version=7");
        let spec: serde_json::Value = serde_json::from_str(body.1).unwrap();
        let expected = serde_json::json!({ "Name": "x", "Labels": { "a": "b" }, "Role": "worker", "Availability": "drain" });
        assert_eq!(spec, expected);
    }

    #[tokio::test]
    async fn role_and_labels_have_the_names_of_docker() {
        let (id, version) = (NodeId::from("n"), 7);
        let role = kit_model::NodeRole::Manager;
        let promote = Action::SetRole {
            node: id.clone(),
            version,
            role,
        };
        let labels = [("c".to_owned(), "d".to_owned())].into_iter().collect();
        let relabel = Action::SetLabels {
            node: id,
            version,
            labels,
        };
        for (action, expected) in [
            (promote, r#""Role":"manager""#),
            (relabel, r#""Labels":{"c":"d"}"#),
        ] {
            let (_, asked) = sent(&call(action), vec![node(7), reply("")]).await;
            assert!(asked[1].contains(expected), "{asked:?}");
        }
    }

    #[tokio::test]
    async fn unchanged_or_stale_node_sends_no_update() {
        let active = call(Action::SetAvailability {
            node: "n".into(),
            version: 7,
            availability: Availability::Active,
        });
        assert_eq!(sent(&active, vec![node(7)]).await.0, Outcome::Done);
        assert_eq!(
            class(&sent(&active, vec![node(8)]).await.0),
            Some(ErrorClass::NotYet)
        );
    }

    #[tokio::test]
    async fn lease_guard_runs_right_before_the_request() {
        let fake = FakeEngine::with_replies(vec![node(7)]);
        let asked = fake.asked.clone();
        let admission = move || {
            assert_eq!(asked.lock().len(), 1, "the node is read first");
            Err(kit_model::Refusal::Expired)
        };
        let outcome = send(&fake.engine, &drain(), &admission).await;
        assert_eq!(
            outcome,
            Outcome::NotSent("the lease has expired".to_owned())
        );
        assert_eq!(fake.asked().len(), 1);
    }

    #[tokio::test]
    async fn only_definite_errors_count_as_refusals() {
        let voter = "rpc error: code = FailedPrecondition desc = node n is a cluster manager and is a member of the raft \
                     cluster. It must be demoted to worker before removal";
        let remove = call(Action::RemoveNode {
            node: "n".into(),
            force: false,
        });
        let (outcome, _) = sent(&remove, vec![error_reply(400, voter)]).await;
        let Outcome::Refused(error) = &outcome else {
            panic!("{outcome:?}")
        };
        assert_eq!(
            (error.class, error.code.as_str()),
            (ErrorClass::NotYet, "FailedPrecondition")
        );
        assert!(error.message.starts_with("node n is"), "{}", error.message);
        let last = error_reply(
            400,
            "rpc error: code = FailedPrecondition desc = attempting to demote the last manager",
        );
        assert_eq!(
            class(&sent(&drain(), vec![node(7), last]).await.0),
            Some(ErrorClass::Fatal)
        );
        let moved = error_reply(
            500,
            "rpc error: code = Unknown desc = update out of sequence",
        );
        assert_eq!(
            class(&sent(&drain(), vec![node(7), moved]).await.0),
            Some(ErrorClass::NotYet)
        );
        for lost in [
            error_reply(500, "context deadline exceeded"),
            error_reply(503, "does not have a leader"),
            Reply::Disconnect,
        ] {
            let (outcome, _) = sent(&drain(), vec![node(7), lost]).await;
            assert_matches!(outcome, Outcome::Unknown(_));
        }
    }

    #[tokio::test]
    async fn removing_a_missing_node_succeeds() {
        let remove = call(Action::RemoveNode {
            node: "n".into(),
            force: false,
        });
        assert_eq!(
            sent(&remove, vec![error_reply(404, "node n not found")])
                .await
                .0,
            Outcome::Done
        );
        assert!(sent(&remove, vec![reply("")]).await.1[0].contains("force=false"));
        let gone = sent(&drain(), vec![error_reply(404, "node n not found")])
            .await
            .0;
        assert_eq!(class(&gone), Some(ErrorClass::Fatal));
    }
}
