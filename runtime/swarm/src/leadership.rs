//! The Swarm leader, as the local Docker Engine reports it.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bollard::models::{LocalNodeState, Node, SwarmInfo};
use bollard::query_parameters::ListNodesOptions;
use kit_model::{ClusterUid, Leadership};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::engine::{Engine, EngineError, QUERY_TIMEOUT, says_no_leader, words_of};
use crate::nodes::claim_of;

/// Time until the second attempt at one request. A request that began under a leader that died waits for its connection, up to 20 s; a new one
/// is answered as soon as there is a new leader (Docker Engine 20.10 to 28.5, measured).
const SECOND_ATTEMPT: Duration = Duration::from_millis(500);

/// ID of the local node, once Docker has reported it.
pub(crate) type OwnNode = Mutex<Option<String>>;

/// Returns the leadership, from the list of managers.
///
/// Only `docker info` has the ID of the local node. Docker starts three processes for each such request and finishes it even if the client has gone,
/// so slow machines could not keep up with one a second (20.10 on user-mode Linux: the Swarm lost its leader again and again). It is sent until the ID
/// is known, and when the list no longer has it.
pub(crate) async fn observe(engine: &Engine, uid: &ClusterUid, known: &OwnNode) -> Leadership {
    let remembered = known.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let own = match remembered {
        Some(own) => own,
        None => match ask_own_node(engine).await {
            Ok(own) => own,
            Err(leadership) => return leadership,
        },
    };
    let answer = list_managers(engine).await;
    let is_own = match &answer {
        Ok(nodes) => nodes.iter().any(|node| node.id.as_deref() == Some(own.as_str())),
        Err(error) => error.has_no_leader() || matches!(error, EngineError::Silent(_)),
    };
    let leadership = answer.map_or_else(unanswered, |nodes| among(&own, &nodes, uid));
    *known.lock().unwrap_or_else(PoisonError::into_inner) = is_own.then_some(own);
    leadership
}

/// Returns the ID of the local node, if it is a manager. `docker info` reports a missing leader only in its `Error` field.
async fn ask_own_node(engine: &Engine) -> Result<String, Leadership> {
    let info = || {
        let engine = engine.clone();
        async move { engine.ask(QUERY_TIMEOUT, async |docker| docker.info().await).await }
    };
    let info = first_answer(info, 2).await.map_err(unanswered)?;
    own_node(info.swarm.unwrap_or_default())
}

async fn list_managers(engine: &Engine) -> Result<Vec<Node>, EngineError> {
    let managers = || {
        let engine = engine.clone();
        let filters = Some(HashMap::from([("role".to_owned(), vec!["manager".to_owned()])]));
        let options = ListNodesOptions { filters };
        async move { engine.ask(QUERY_TIMEOUT, async |docker| docker.list_nodes(Some(options)).await).await }
    };
    // At a constant interval, so that a new leader acts within a second. The list is cheap.
    first_answer(managers, 1).await
}

/// Returns the first answer of several attempts. The time between them grows by `factor`, because Docker may finish each request.
async fn first_answer<T, Attempt>(attempt: impl Fn() -> Attempt, factor: u32) -> Result<T, EngineError>
where
    T: Send + 'static,
    Attempt: Future<Output = Result<T, EngineError>> + Send + 'static,
{
    let mut attempts = JoinSet::new();
    let mut wait = SECOND_ATTEMPT;
    loop {
        attempts.spawn(attempt());
        tokio::select! {
            Some(answer) = attempts.join_next() => {
                return answer.unwrap_or_else(|error| Err(EngineError::Silent(error.to_string())));
            }
            () = sleep(wait) => wait *= factor,
        }
    }
}

fn unanswered(error: EngineError) -> Leadership {
    if error.has_no_leader() { Leadership::NoLeader(error.to_string()) } else { Leadership::Unknown(error.to_string()) }
}

/// Returns the ID of the local node, if it is a manager and the Swarm has a leader.
fn own_node(swarm: SwarmInfo) -> Result<String, Leadership> {
    let said = swarm.error.unwrap_or_default();
    if says_no_leader(&said) {
        return Err(Leadership::NoLeader(words_of(&said).to_owned()));
    }
    let no_manager = || Err(Leadership::Unknown("Docker is not a Swarm manager".to_owned()));
    match swarm.local_node_state.unwrap_or(LocalNodeState::EMPTY) {
        _ if !said.is_empty() => Err(Leadership::Unknown(words_of(&said).to_owned())),
        LocalNodeState::ACTIVE if swarm.control_available == Some(true) => {
            swarm.node_id.filter(|id| !id.is_empty()).map_or_else(no_manager, Ok)
        }
        LocalNodeState::ACTIVE | LocalNodeState::EMPTY => no_manager(),
        state @ (LocalNodeState::INACTIVE
        | LocalNodeState::PENDING
        | LocalNodeState::ERROR
        | LocalNodeState::LOCKED) => {
            Err(Leadership::Unknown(format!("Docker is not a Swarm manager: its Swarm state is {state}")))
        }
    }
}

fn among(own: &str, managers: &[Node], uid: &ClusterUid) -> Leadership {
    let leads = |node: &&Node| node.manager_status.as_ref().is_some_and(|status| status.leader == Some(true));
    let is_own = |node: &Node| node.id.as_deref() == Some(own);
    if !managers.iter().any(is_own) {
        return Leadership::Unknown(format!("the Swarm does not list node {own} as a manager"));
    }
    match managers.iter().find(leads) {
        Some(leader) if is_own(leader) => Leadership::Leader,
        Some(leader) => Leadership::Follower(claim_of(leader, uid).map(|claim| claim.address)),
        None => Leadership::NoLeader("the Swarm does not have a leader".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;
    use crate::engine::tests::{FakeEngine, Reply, error_reply, reply};

    const NO_LEADER: &str = "rpc error: code = Unknown desc = The swarm does not have a leader. It's possible that too \
                             few managers are online.";

    fn info(swarm: &str) -> Reply {
        reply(&format!(r#"{{"Swarm":{swarm}}}"#))
    }

    fn manager() -> Reply {
        info(r#"{"NodeID":"one","LocalNodeState":"active","ControlAvailable":true,"Error":""}"#)
    }

    fn managers(leader: &str) -> Reply {
        let node = |id: &str, member: &str| {
            format!(
                r#"{{"ID":"{id}","Description":{{"Engine":{{"Labels":{{"kit.uid":"u","kit.address":"{member}","kit.generation":"0"}}}}}},
                    "ManagerStatus":{{"Leader":{},"Reachability":"reachable"}}}}"#,
                id == leader
            )
        };
        reply(&format!("[{},{}]", node("one", "managers.m1"), node("two", "managers.m2")))
    }

    async fn looked(answers: Vec<Reply>) -> Leadership {
        observe(&FakeEngine::with_replies(answers).engine, &"u".into(), &OwnNode::default()).await
    }

    #[tokio::test]
    async fn own_node_is_asked_for_once() {
        let other = || info(r#"{"NodeID":"two","LocalNodeState":"active","ControlAvailable":true,"Error":""}"#);
        let replies = vec![manager(), managers("one"), managers("two"), reply("[]"), other(), managers("two")];
        let (fake, known) = (FakeEngine::with_replies(replies), OwnNode::default());
        let observe = async || observe(&fake.engine, &"u".into(), &known).await;
        assert_eq!(observe().await, Leadership::Leader);
        assert_eq!(observe().await, Leadership::Follower(Some("managers.m2".into())));
        assert!(matches!(observe().await, Leadership::Unknown(_)), "the Swarm no longer lists it");
        assert_eq!(observe().await, Leadership::Leader, "it has joined as another node");
    }

    #[tokio::test]
    async fn leader_and_followers_report_the_leader() {
        assert_eq!(looked(vec![manager(), managers("one")]).await, Leadership::Leader);
        assert_eq!(looked(vec![manager(), managers("two")]).await, Leadership::Follower(Some("managers.m2".into())));
    }

    #[tokio::test]
    async fn missing_leader_differs_from_no_answer() {
        let hidden =
            format!(r#"{{"NodeID":"one","LocalNodeState":"active","ControlAvailable":true,"Error":"{NO_LEADER}"}}"#);
        for answers in [
            vec![info(&hidden)],
            vec![error_reply(503, NO_LEADER)],
            vec![manager(), error_reply(500, NO_LEADER)],
            vec![manager(), error_reply(503, NO_LEADER)],
            vec![manager(), managers("unknown")],
        ] {
            let seen = looked(answers).await;
            assert!(matches!(&seen, Leadership::NoLeader(why) if !why.contains("rpc")), "{seen:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn slow_engine_gets_few_requests() {
        let asked = AtomicU32::new(0);
        let attempt = || {
            asked.fetch_add(1, Ordering::Relaxed);
            async {
                sleep(QUERY_TIMEOUT).await;
                Err::<(), _>(EngineError::Silent("no answer".to_owned()))
            }
        };
        assert!(first_answer(attempt, 2).await.is_err());
        assert_eq!(asked.into_inner(), 3);
    }

    #[tokio::test]
    async fn worker_or_incomplete_answer_is_unknown() {
        for answers in [
            vec![info(r#"{"LocalNodeState":"inactive","ControlAvailable":false}"#)],
            vec![info(r#"{"NodeID":"one","LocalNodeState":"active","ControlAvailable":false}"#)],
            vec![info(r#"{"NodeID":"one","LocalNodeState":"locked","ControlAvailable":false,"Error":"locked"}"#)],
            vec![info("{}")],
            vec![reply("{}")],
            vec![reply("no JSON")],
            vec![Reply::Incomplete],
            vec![manager(), Reply::Incomplete],
            vec![manager(), error_reply(500, "rpc error: code = DeadlineExceeded desc = context deadline exceeded")],
            vec![manager(), reply("[]")],
        ] {
            let seen = looked(answers).await;
            assert!(matches!(seen, Leadership::Unknown(_)), "{seen:?}");
        }
    }
}
