//! The cluster state: a config with one byte of data and the state in a label. It is never deleted.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kit_model::{ClusterState, CommitResult, StateError, StateVersion, StoreError, Versioned};
use kit_system::AnyError;

use super::{Labels, ONE_BYTE, StoredConfig, label};
use crate::ManagerEngine;
use crate::engine::{CALL_TIMEOUT, QUERY_TIMEOUT};
use crate::failpoints::{Point, fail_point};

/// The label with the cluster state.
const HEAD_LABEL: &str = "kit.head";

impl ManagerEngine {
    /// Reads the cluster state with a short timeout: a manager that becomes the leader must not
    /// wait for the previous one.
    pub(crate) async fn read_state(&self) -> Result<Option<Versioned<ClusterState>>, StoreError> {
        match self.read_state_within(QUERY_TIMEOUT).await? {
            // Docker also answers 404 if its search by name fails just before a leader is back
            // (moby, `getConfig`).
            None => self.read_state_within(QUERY_TIMEOUT).await,
            found => Ok(found),
        }
    }

    async fn read_state_within(
        &self,
        time_limit: Duration,
    ) -> Result<Option<Versioned<ClusterState>>, StoreError> {
        let name = self.names.cluster_state();
        let Some(config) = self.engine.config_within(time_limit, &name).await? else {
            return Ok(None);
        };
        if config.name != name {
            return Err(config.corrupt(format!("Docker returned it instead of {name}")));
        }
        let missing = || config.corrupt(format!("label {HEAD_LABEL} is missing"));
        let text = config.label(HEAD_LABEL).ok_or_else(missing)?;
        let value = ClusterState::from_bytes(text.as_bytes()).map_err(|error| match error {
            StateError::TooNew { format } => StoreError::TooNew { format },
            StateError::Malformed(_) | StateError::TooLarge { .. } => config.corrupt(error),
        })?;
        Ok(Some(Versioned {
            version: StateVersion(config.version),
            value,
        }))
    }

    /// Replaces the version `base` of the cluster state, or creates the first one. Then reads the
    /// new version, which Docker's answer does not have. If another process has replaced the state
    /// by then, the writer's lease is lost.
    pub(crate) async fn write_state(
        &self,
        base: Option<StateVersion>,
        cluster_state: &ClusterState,
    ) -> CommitResult {
        let _writing = self.writing.lock().await;
        match self.send_state(base, cluster_state).await {
            Ok(true) => {}
            Ok(false) => return CommitResult::Stale,
            // Also if it was not sent. The contract has no better result for that.
            Err(error) => return CommitResult::Unknown(error.to_string()),
        }
        match base {
            Some(_) => fail_point(Point::StateWritten, cluster_state.lease.into()),
            None => fail_point(Point::FirstStateWritten, ""),
        }
        match self.read_state_within(CALL_TIMEOUT).await {
            Ok(Some(current)) if current.value == *cluster_state => {
                CommitResult::Committed(current.version)
            }
            Ok(_) => CommitResult::Unknown(
                "committed, but another process replaced it at once".to_owned(),
            ),
            Err(error) => {
                CommitResult::Unknown(format!("committed, but cannot read it back: {error}"))
            }
        }
    }

    /// Returns false if another process was faster.
    async fn send_state(
        &self,
        base: Option<StateVersion>,
        cluster_state: &ClusterState,
    ) -> Result<bool, AnyError> {
        let name = self.names.cluster_state();
        let labels = label(HEAD_LABEL, String::from_utf8(cluster_state.to_bytes()?)?);
        let Some(base) = base else {
            return Ok(self
                .engine
                .create_config(&name, labels, ONE_BYTE)
                .await?
                .is_some());
        };
        // The name serves as the ID, because no other config ever has it.
        let present = StoredConfig {
            id: name.clone(),
            version: base.0,
            name,
            labels: Labels::new(),
            data: STANDARD.encode(ONE_BYTE),
        };
        Ok(self.engine.relabel(&present, labels).await?)
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use kit_model::{MAX_STATE_BYTES, RevisionId};

    use super::*;
    use crate::engine::tests::{FakeEngine, Reply, error_reply, reply};

    fn store(fake: &FakeEngine) -> ManagerEngine {
        ManagerEngine::without_unit(fake.engine.clone(), "u".into()).unwrap()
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
        store(&FakeEngine::with_replies(answers))
            .write_state(Some(StateVersion(7)), &cluster_state("b"))
            .await
    }

    #[tokio::test]
    async fn update_sends_version_name_and_data() {
        let fake = FakeEngine::with_replies(vec![reply(""), kept_state(9, &cluster_state("b"))]);
        let result = store(&fake)
            .write_state(Some(StateVersion(7)), &cluster_state("b"))
            .await;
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
            assert_matches!(result, CommitResult::Unknown(_));
        }
    }

    #[tokio::test]
    async fn second_create_is_stale_and_large_state_is_not_sent() {
        let second = error_reply(
            409,
            "rpc error: code = AlreadyExists desc = config kit-u-head already exists",
        );
        let created = store(&FakeEngine::with_replies(vec![second]))
            .write_state(None, &cluster_state("a"))
            .await;
        assert_eq!(created, CommitResult::Stale);
        let mut large = cluster_state("a");
        large.paused = Some("x".repeat(MAX_STATE_BYTES));
        let fake = FakeEngine::with_replies(Vec::new());
        assert_matches!(
            store(&fake).write_state(None, &large).await,
            CommitResult::Unknown(_)
        );
        assert!(fake.asked().is_empty());
    }

    #[tokio::test]
    async fn state_is_missing_only_if_docker_says_so_twice() {
        let missing = || error_reply(404, "config kit-u-head not found");
        let read = async |second| {
            store(&FakeEngine::with_replies(vec![missing(), second]))
                .read_state()
                .await
        };
        assert_eq!(read(missing()).await, Ok(None));
        read(Reply::Incomplete).await.unwrap_err();
    }

    #[tokio::test]
    async fn unavailable_and_corrupt_state_differ() {
        let read = async |answer: Reply| {
            store(&FakeEngine::with_replies(vec![answer]))
                .read_state()
                .await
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
            assert_matches!(result, Err(StoreError::Unavailable(_)));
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
