//! Conversion of the Swarm's nodes. If a field is missing, the whole list is an error.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

use bollard::models;
use bollard::models::{NodeSpecAvailabilityEnum, NodeSpecRoleEnum, TaskState};
use bollard::query_parameters::{ListNodesOptions, ListTasksOptions};
use kit_model::{
    Address, Availability, Claim, ClusterUid, Generation, ManagerStatus, Node, NodeId, NodeRole, NodeState,
    Reachability, SwarmView,
};

use crate::engine::{CALL_TIMEOUT, Engine, EngineError};
use crate::names::{ADDRESS_LABEL, GENERATION_LABEL, UID_LABEL};

/// Returns all nodes with the number of their running tasks.
pub(crate) async fn list(engine: &Engine, uid: &ClusterUid) -> Result<SwarmView, String> {
    let told = |error: EngineError| error.to_string();
    let every = None::<ListNodesOptions>;
    let listed = engine.ask(CALL_TIMEOUT, async |docker| docker.list_nodes(every).await).await.map_err(told)?;
    let mut nodes = listed.into_iter().map(|node| node_of(node, uid)).collect::<Result<Vec<_>, _>>()?;
    nodes.sort_unstable_by(|one, other| one.id.cmp(&other.id));
    let mut running = count(engine, &[("desired-state", vec!["running".to_owned()])]).await.map_err(told)?;
    let draining: Vec<String> = nodes
        .iter()
        .filter(|node| node.availability == Availability::Drain && node.state != NodeState::Down)
        .map(|node| node.id.to_string())
        .collect();
    // Tasks that are stopping. On other nodes, this list is only history.
    if !draining.is_empty() {
        let ending = [("desired-state", vec!["shutdown".to_owned(), "remove".to_owned()]), ("node", draining)];
        for (node, tasks) in count(engine, &ending).await.map_err(told)? {
            *running.entry(node).or_default() += tasks;
        }
    }
    for node in &mut nodes {
        // The tasks of a node that is down are unknown, and do not move.
        if node.state != NodeState::Down {
            node.running_tasks = running.get(node.id.as_str()).copied().unwrap_or(0);
        }
    }
    Ok(SwarmView { nodes, ..SwarmView::default() })
}

/// Returns the number of running tasks by node.
async fn count(engine: &Engine, filters: &[(&str, Vec<String>)]) -> Result<BTreeMap<String, u32>, EngineError> {
    let filters: HashMap<String, Vec<String>> =
        filters.iter().map(|(name, values)| ((*name).to_owned(), values.clone())).collect();
    let options = ListTasksOptions { filters: Some(filters) };
    let tasks = engine.ask(CALL_TIMEOUT, async |docker| docker.list_tasks(Some(options)).await).await?;
    let mut counted = BTreeMap::new();
    for task in tasks {
        let state = task.status.and_then(|status| status.state);
        if let (Some(node), Some(TaskState::STARTING | TaskState::RUNNING)) = (task.node_id, state) {
            *counted.entry(node).or_default() += 1;
        }
    }
    Ok(counted)
}

/// Maximum length of a member's address in a node's label, in bytes.
const MAX_ADDRESS_BYTES: usize = 128;

/// Returns the machine of the cluster `uid` in the labels of a node's Docker Engine. The labels are not proven.
pub(crate) fn claim_of(node: &models::Node, uid: &ClusterUid) -> Option<Claim> {
    label(node, UID_LABEL).filter(|claimed| *claimed == uid.as_str())?;
    let generation = label(node, GENERATION_LABEL)?.parse().ok().map(Generation)?;
    // Root on any node sets its labels, and an address is part of journal entries and output.
    let is_address = |text: &&str| {
        text.len() <= MAX_ADDRESS_BYTES && !text.contains(|letter: char| letter.is_control() || letter.is_whitespace())
    };
    Some(Claim { address: label(node, ADDRESS_LABEL).filter(is_address).map(Address::from)?, generation })
}

fn label<'a>(node: &'a models::Node, name: &str) -> Option<&'a str> {
    node.description.as_ref()?.engine.as_ref()?.labels.as_ref()?.get(name).map(String::as_str)
}

fn node_of(node: models::Node, uid: &ClusterUid) -> Result<Node, String> {
    let claim = claim_of(&node, uid);
    let Some(id) = node.id.filter(|id| !id.is_empty()) else {
        return Err("the Swarm returned a node without an ID".into());
    };
    let without = |what: &str| format!("the Swarm returned node {id} without its {what}");
    let spec = node.spec.ok_or_else(|| without("spec"))?;
    let role = match spec.role {
        Some(NodeSpecRoleEnum::MANAGER) => NodeRole::Manager,
        Some(NodeSpecRoleEnum::WORKER) => NodeRole::Worker,
        Some(NodeSpecRoleEnum::EMPTY) | None => return Err(without("role")),
    };
    let availability = match spec.availability {
        Some(NodeSpecAvailabilityEnum::ACTIVE) => Availability::Active,
        Some(NodeSpecAvailabilityEnum::PAUSE) => Availability::Pause,
        Some(NodeSpecAvailabilityEnum::DRAIN) => Availability::Drain,
        Some(NodeSpecAvailabilityEnum::EMPTY) | None => return Err(without("availability")),
    };
    // `ManagerStatus.Addr` is no evidence: the node advertises it itself.
    let seen = node.status.as_ref().and_then(|status| status.addr.as_deref()).and_then(|text| text.parse().ok());
    let ip = seen.filter(|ip: &IpAddr| !ip.is_unspecified() && !ip.is_loopback());
    let state = match node.status.and_then(|status| status.state) {
        Some(models::NodeState::READY) => NodeState::Ready,
        Some(models::NodeState::DOWN) => NodeState::Down,
        Some(models::NodeState::DISCONNECTED) => NodeState::Disconnected,
        Some(models::NodeState::UNKNOWN) | None => NodeState::Unknown,
    };
    let manager = node.manager_status.map(|status| ManagerStatus {
        leader: status.leader == Some(true),
        reachability: match status.reachability {
            Some(models::Reachability::REACHABLE) => Reachability::Reachable,
            Some(models::Reachability::UNREACHABLE) => Reachability::Unreachable,
            Some(models::Reachability::UNKNOWN) | None => Reachability::Unknown,
        },
    });
    let version = node.version.and_then(|version| version.index).ok_or_else(|| without("version"))?;
    let labels = spec.labels.unwrap_or_default().into_iter().collect();
    let id = NodeId::new(id);
    Ok(Node {
        id,
        claim,
        address: None,
        generation: None,
        ip,
        role,
        availability,
        state,
        manager,
        running_tasks: 0,
        labels,
        version,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::tests::{FakeEngine, Reply, error_reply, reply};

    const NODES: &str = r#"[
      {"ID":"b","Version":{"Index":20},"Spec":{"Role":"worker","Availability":"drain","Labels":{"disk":"ssd"}},
       "Description":{"Engine":{"Labels":{"kit.uid":"u","kit.address":"workers.1","kit.generation":"7"}}},
       "Status":{"State":"ready","Addr":"172.31.16.2"}},
      {"ID":"a","Version":{"Index":10},"Spec":{"Role":"manager","Availability":"active"},
       "Description":{"Engine":{"Labels":{"kit.uid":"u","kit.address":"managers.m1","kit.generation":"0"}}},
       "Status":{"State":"ready","Addr":"0.0.0.0"},
       "ManagerStatus":{"Leader":true,"Reachability":"reachable","Addr":"172.31.16.101:2377"}},
      {"ID":"c","Version":{"Index":30},"Spec":{"Role":"manager","Availability":"active"},
       "Description":{"Engine":{"Labels":{"kit.uid":"another","kit.address":"managers.m1"}}},
       "Status":{"State":"unknown","Addr":"172.31.16.101"},
       "ManagerStatus":{"Reachability":"unknown","Addr":"172.31.16.101:2377"}},
      {"ID":"d","Version":{"Index":40},"Spec":{"Role":"worker","Availability":"active"},"Status":{"State":"down"}}
    ]"#;

    fn tasks(of: &[(&str, &str)]) -> Reply {
        let tasks: Vec<_> = of
            .iter()
            .map(|(node, state)| serde_json::json!({ "NodeID": node, "Status": { "State": state } }))
            .collect();
        reply(&serde_json::Value::from(tasks).to_string())
    }

    #[tokio::test]
    async fn lists_every_node_with_its_claim() {
        let running = [("a", "running"), ("a", "starting"), ("a", "pending"), ("d", "running")];
        let fake = FakeEngine::with_replies(vec![
            reply(NODES),
            tasks(&running),
            tasks(&[("b", "running"), ("b", "shutdown"), ("b", "failed")]),
        ]);
        let seen = list(&fake.engine, &"u".into()).await.unwrap().nodes;
        assert_eq!(seen.iter().map(|node| node.id.as_str()).collect::<Vec<_>>(), ["a", "b", "c", "d"]);
        let [a, b, c, d] = seen.as_slice() else { panic!("four") };
        let m1 = Claim { address: "managers.m1".into(), generation: Generation(0) };
        assert_eq!((a.claim.as_ref(), &a.address), (Some(&m1), &None), "a claim is no identity");
        assert_eq!((a.ip, a.running_tasks, a.version), (None, 2, 10), "the leader has no connection to itself");
        assert!(a.is_healthy_voter() && a.manager.unwrap().leader);
        assert_eq!((b.availability, b.running_tasks, b.manager), (Availability::Drain, 1, None));
        assert_eq!((b.labels["disk"].as_str(), b.ip), ("ssd", Some("172.31.16.2".parse().unwrap())));
        // A stale voter, and a node of another cluster.
        assert_eq!((&c.claim, c.ip), (&None, Some("172.31.16.101".parse().unwrap())));
        assert!(c.is_unknown() && c.manager.is_some());
        assert_eq!((d.state, d.running_tasks, &d.claim), (NodeState::Down, 0, &None));
        assert!(fake.asked()[2].contains("node"), "{:?}", fake.asked());
    }

    /// Root on any worker sets its labels. A long address in the journal would leave no room for anything else.
    #[test]
    fn claimed_addresses_are_short_and_printable() {
        let claim = |address: &str| {
            let labels = serde_json::json!({ "kit.uid": "u", "kit.generation": "1", "kit.address": address });
            let node = serde_json::json!({ "Description": { "Engine": { "Labels": labels } } });
            claim_of(&serde_json::from_value(node).unwrap(), &"u".into()).map(|claim| claim.address.to_string())
        };
        assert_eq!(claim("workers.1").as_deref(), Some("workers.1"));
        for wrong in ["a".repeat(20_000), "workers.1\nwarning: run this".to_owned(), "a b".to_owned()] {
            assert_eq!(claim(&wrong), None);
        }
    }

    #[tokio::test]
    async fn incomplete_node_list_is_an_error() {
        let cut = |from: &str, to: &str| reply(&NODES.replacen(from, to, 1));
        let none = || tasks(&[]);
        for answers in [
            vec![error_reply(503, "The swarm does not have a leader")],
            vec![cut(r#""Version":{"Index":20},"#, "")],
            vec![cut(r#""Role":"worker","#, "")],
            vec![cut(r#""Availability":"drain","#, "")],
            vec![cut(r#""ID":"b","#, "")],
            vec![cut(r#""State":"ready""#, r#""State":"a new one""#)],
            vec![Reply::Incomplete],
            vec![reply(NODES), error_reply(500, "no tasks")],
            vec![reply(NODES), none(), Reply::Incomplete],
        ] {
            list(&FakeEngine::with_replies(answers).engine, &"u".into()).await.unwrap_err();
        }
    }
}
