//! The cluster state: a config with one byte of data and the state in a label. It is never deleted.

use std::collections::HashMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kit_model::{ClusterState, CommitResult, StateError, StateVersion, StoreError, Versioned};

use super::{StoredConfig, inspect_within, relabel};
use crate::engine::{CALL_TIMEOUT, Engine, QUERY_TIMEOUT};
use crate::failpoints::{Point, fail_point};
use crate::names::Names;

/// The label with the cluster state.
const HEAD_LABEL: &str = "kit.head";

/// One byte, because Docker refuses a config without data.
const ONE_BYTE: &[u8] = &[0];

/// Reads the cluster state with a short timeout: a manager that becomes the leader must not wait
/// for the previous one.
pub(crate) async fn read(
    engine: &Engine,
    names: &Names,
) -> Result<Option<Versioned<ClusterState>>, StoreError> {
    match read_within(QUERY_TIMEOUT, engine, names).await? {
        // Docker also answers 404 if its search by name fails just before a leader is back (moby,
        // `getConfig`).
        None => read_within(QUERY_TIMEOUT, engine, names).await,
        found => Ok(found),
    }
}

async fn read_within(
    time_limit: Duration,
    engine: &Engine,
    names: &Names,
) -> Result<Option<Versioned<ClusterState>>, StoreError> {
    let stored = inspect_within(time_limit, engine, &names.cluster_state()).await?;
    stored.map(|stored| state_in(&stored, names)).transpose()
}

fn state_in(config: &StoredConfig, names: &Names) -> Result<Versioned<ClusterState>, StoreError> {
    let name = names.cluster_state();
    let corrupt = |why: String| StoreError::Corrupt(format!("config {name}: {why}"));
    if config.name != name {
        return Err(corrupt(format!(
            "Docker returned config {} instead",
            config.name
        )));
    }
    let text = config
        .labels
        .get(HEAD_LABEL)
        .ok_or_else(|| corrupt(format!("label {HEAD_LABEL} is missing")))?;
    let value = ClusterState::from_bytes(text.as_bytes()).map_err(|error| match error {
        StateError::TooNew { format } => StoreError::TooNew { format },
        other @ (StateError::Malformed(_) | StateError::TooLarge { .. }) => {
            corrupt(other.to_string())
        }
    })?;
    Ok(Versioned {
        version: StateVersion(config.version),
        value,
    })
}

pub(crate) async fn create(
    engine: &Engine,
    names: &Names,
    cluster_state: &ClusterState,
) -> CommitResult {
    let labels = match labels_of(cluster_state) {
        Ok(labels) => labels,
        Err(result) => return result,
    };
    match super::create(engine, &names.cluster_state(), Some(labels), ONE_BYTE).await {
        Ok(_) => {
            fail_point(Point::FirstStateWritten, "");
            confirmed(engine, names, cluster_state).await
        }
        Err(error) if error.is_conflict() => CommitResult::Stale,
        Err(error) => CommitResult::Unknown(error.to_string()),
    }
}

pub(crate) async fn update(
    engine: &Engine,
    names: &Names,
    base: StateVersion,
    cluster_state: &ClusterState,
) -> CommitResult {
    let labels = match labels_of(cluster_state) {
        Ok(labels) => labels,
        Err(result) => return result,
    };
    // An update must repeat the name and the data. The name serves as the ID, because no other
    // config ever has it.
    let kept = StoredConfig {
        id: names.cluster_state(),
        version: base.0,
        name: names.cluster_state(),
        labels: HashMap::new(),
        data: STANDARD.encode(ONE_BYTE),
    };
    match relabel(engine, &kept, labels).await {
        Ok(true) => {
            fail_point(Point::StateWritten, cluster_state.lease.word());
            confirmed(engine, names, cluster_state).await
        }
        Ok(false) => CommitResult::Stale,
        Err(error) => CommitResult::Unknown(error.to_string()),
    }
}

fn labels_of(cluster_state: &ClusterState) -> Result<HashMap<String, String>, CommitResult> {
    // Not sent, so not committed. The contract has no better result for that.
    let bytes = cluster_state
        .to_bytes()
        .map_err(|error| CommitResult::Unknown(error.to_string()))?;
    let text =
        String::from_utf8(bytes).map_err(|error| CommitResult::Unknown(error.to_string()))?;
    Ok(HashMap::from([(HEAD_LABEL.to_owned(), text)]))
}

/// Reads the version of the committed state, which Docker's answer does not have. If another
/// process replaced the state, the writer's lease is lost.
async fn confirmed(engine: &Engine, names: &Names, cluster_state: &ClusterState) -> CommitResult {
    match read_within(CALL_TIMEOUT, engine, names).await {
        Ok(Some(current)) if current.value == *cluster_state => {
            CommitResult::Committed(current.version)
        }
        Ok(_) => {
            CommitResult::Unknown("committed, but another process replaced it at once".to_owned())
        }
        Err(error) => CommitResult::Unknown(format!("committed, but cannot read it back: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use kit_model::{MAX_STATE_BYTES, RevisionId};

    use super::*;
    use crate::engine::tests::{FakeEngine, Reply, error_reply, reply};

    fn names() -> Names {
        Names::of(&"u".into()).unwrap()
    }

    fn cluster_state(revision: &str) -> ClusterState {
        ClusterState::first("u".into(), RevisionId::new(revision))
    }

    fn kept(version: u64, label: &str) -> Reply {
        let labels = serde_json::json!({ HEAD_LABEL: label });
        let spec = serde_json::json!({ "Name": "kit-u-head", "Labels": labels, "Data": "AA==" });
        reply(
            &serde_json::json!({ "ID": "id", "Version": { "Index": version }, "Spec": spec })
                .to_string(),
        )
    }

    fn kept_state(version: u64, cluster_state: &ClusterState) -> Reply {
        kept(
            version,
            &String::from_utf8(cluster_state.to_bytes().unwrap()).unwrap(),
        )
    }

    async fn updated(answers: Vec<Reply>) -> CommitResult {
        update(
            &FakeEngine::with_replies(answers).engine,
            &names(),
            StateVersion(7),
            &cluster_state("b"),
        )
        .await
    }

    #[tokio::test]
    async fn update_sends_version_name_and_data() {
        let fake = FakeEngine::with_replies(vec![reply(""), kept_state(9, &cluster_state("b"))]);
        let result = update(&fake.engine, &names(), StateVersion(7), &cluster_state("b")).await;
        assert_eq!(result, CommitResult::Committed(StateVersion(9)));
        let asked = fake.asked();
        assert!(
            asked[0].starts_with("POST /configs/kit-u-head/update?version=7 "),
            "{}",
            asked[0]
        );
        assert!(
            asked[0].contains(r#""Name":"kit-u-head""#) && asked[0].contains(r#""Data":"AA==""#),
            "{}",
            asked[0]
        );
    }

    #[tokio::test]
    async fn commit_without_answer_is_unknown() {
        let stale = "rpc error: code = Unknown desc = update out of sequence";
        assert_eq!(
            updated(vec![error_reply(500, stale)]).await,
            CommitResult::Stale
        );
        assert_eq!(
            updated(vec![error_reply(404, "config kit-u-head not found")]).await,
            CommitResult::Stale
        );
        for answers in [
            vec![error_reply(
                500,
                "rpc error: code = DeadlineExceeded desc = context deadline exceeded",
            )],
            vec![error_reply(503, "The swarm does not have a leader")],
            vec![error_reply(404, "page not found")],
            vec![Reply::Disconnect],
            // Committed, but already replaced, or unreadable.
            vec![reply(""), kept_state(9, &cluster_state("c"))],
            vec![reply(""), error_reply(404, "config kit-u-head not found")],
            vec![reply(""), Reply::Incomplete],
        ] {
            let result = updated(answers).await;
            assert!(matches!(result, CommitResult::Unknown(_)), "{result:?}");
        }
    }

    #[tokio::test]
    async fn second_create_is_stale_and_large_state_is_not_sent() {
        let second = error_reply(
            409,
            "rpc error: code = AlreadyExists desc = config kit-u-head already exists",
        );
        let created = create(
            &FakeEngine::with_replies(vec![second]).engine,
            &names(),
            &cluster_state("a"),
        )
        .await;
        assert_eq!(created, CommitResult::Stale);
        let mut large = cluster_state("a");
        large.paused = Some("x".repeat(MAX_STATE_BYTES));
        let fake = FakeEngine::with_replies(Vec::new());
        assert!(matches!(
            create(&fake.engine, &names(), &large).await,
            CommitResult::Unknown(_)
        ));
        assert!(fake.asked().is_empty());
    }

    #[tokio::test]
    async fn state_is_missing_only_if_docker_says_so_twice() {
        let missing = || error_reply(404, "config kit-u-head not found");
        let read = async |second| {
            read(
                &FakeEngine::with_replies(vec![missing(), second]).engine,
                &names(),
            )
            .await
        };
        assert_eq!(read(missing()).await, Ok(None));
        read(Reply::Incomplete).await.unwrap_err();
    }

    #[tokio::test]
    async fn unavailable_and_corrupt_state_differ() {
        let read = async |answer: Reply| {
            read(&FakeEngine::with_replies(vec![answer]).engine, &names()).await
        };

        for silent in [
            error_reply(404, "page not found"),
            error_reply(503, "This node is not a swarm manager."),
            error_reply(
                500,
                "rpc error: code = Unknown desc = The swarm does not have a leader.",
            ),
            Reply::Incomplete,
        ] {
            let result = read(silent).await;
            assert!(
                matches!(result, Err(StoreError::Unavailable(_))),
                "{result:?}"
            );
        }
        assert_eq!(
            read(kept(3, r#"{"format":99,"new":true}"#)).await,
            Err(StoreError::TooNew { format: 99 })
        );
        for damaged in [
            kept(3, "{"),
            kept(3, &" ".repeat(MAX_STATE_BYTES + 1)),
            reply(r#"{"ID":"id","Version":{"Index":3},"Spec":{"Name":"kit-u-head"}}"#),
            reply(
                r#"{"ID":"id","Version":{"Index":3},"Spec":{"Name":"kit-u-head-2","Labels":{"kit.head":"{}"}}}"#,
            ),
        ] {
            let result = read(damaged).await;
            assert!(
                matches!(&result, Err(StoreError::Corrupt(why)) if why.contains("kit-u-head")),
                "{result:?}"
            );
        }
    }
}
