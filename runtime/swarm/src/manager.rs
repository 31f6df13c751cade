//! The Docker Engine of a manager: the Swarm's leader, its nodes, and the cluster state.
//!
//! If a node lacks a field, the whole list of nodes is an error.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bollard::models;
use bollard::models::{LocalNodeState, SystemInfo};
use bollard::query_parameters::ListNodesOptions;
use itertools::Itertools as _;
use kit_model::{
    Address, Admission, AuditEntry, BootDocument, CaDigest, Call, Claim, ClusterState, ClusterUid,
    CommitResult, EffectError, Generation, IpNet, JoinCredentials, LeaderDetector, Leadership,
    MEMBER_LABEL, ManagerStatus, Node, NodeId, NodeState, Outcome, Reachability, RevisionId,
    StateStore, StateVersion, StoreError, SwarmControl, SwarmPin, SwarmView, Ticket, Versioned,
    Workload,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use thiserror::Error;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use x509_parser::pem::Pem;

use crate::control;
use crate::engine::{
    CALL_TIMEOUT, Engine, EngineError, QUERY_TIMEOUT, if_exists, is_no_leader_error, words_of,
};
use crate::local_engine::EngineUnit;
use crate::names::{ADDRESS_LABEL, GENERATION_LABEL, InvalidUid, Names, UID_LABEL};
use crate::workload::{list_services, resources_of};

/// Maximum number of CA certificates of a Swarm that are used. There is one, and a second during a
/// rotation. Each is part of every boot document.
const MAX_CA_CERTIFICATES: usize = 4;

/// Reason why the nodes or configs of a Swarm cannot be read or changed.
#[derive(Debug, Error)]
pub enum SwarmError {
    /// A request failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The configs cannot be listed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A node in Docker's answer has no ID.
    #[error("the Swarm returned a node without an ID")]
    NodeWithoutId,
    /// The node with this ID lacks this field.
    #[error("the Swarm returned node {0} without its {1}")]
    IncompleteNode(String, &'static str),
    /// The node does not exist.
    #[error("the Swarm has no node {0}")]
    NoSuchNode(NodeId),
    /// The change of a node is not confirmed, for the reason in its [`Outcome`].
    #[error("{0}")]
    NodeNotChanged(String),
}

/// The Docker Engine of a manager.
#[derive(Debug, Clone)]
pub struct ManagerEngine {
    pub(crate) engine: Engine,
    uid: ClusterUid,
    pub(crate) names: Names,
    unit: Option<Arc<dyn EngineUnit>>,
    own_node: Arc<OwnNode>,
    /// Locked while the cluster state is written and read back.
    pub(crate) writing: Arc<Mutex<()>>,
}

impl ManagerEngine {
    /// Returns the manager of the cluster `uid` at `engine`, which `unit` stops and starts.
    /// Sends nothing.
    ///
    /// # Errors
    /// If the ID cannot be part of a name.
    pub fn new(
        engine: Engine,
        uid: ClusterUid,
        unit: Arc<dyn EngineUnit>,
    ) -> Result<Self, InvalidUid> {
        Ok(Self {
            unit: Some(unit),
            ..Self::without_unit(engine, uid)?
        })
    }

    /// Returns a manager that only reads and commits. Requests to stop or start its Docker Engine
    /// fail.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn without_unit(engine: Engine, uid: ClusterUid) -> Result<Self, InvalidUid> {
        Ok(Self {
            engine,
            names: Names::of(&uid)?,
            uid,
            unit: None,
            own_node: Arc::default(),
            writing: Arc::default(),
        })
    }

    /// Returns the client of the Docker Engine.
    #[must_use]
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    fn unit(&self) -> Result<&dyn EngineUnit, EffectError> {
        let missing = || EffectError::new("this process cannot stop or start the manager's Docker");
        self.unit.as_deref().ok_or_else(missing)
    }

    /// Records that `node` belongs to `member`. Only for a node that an operator has verified.
    ///
    /// # Errors
    /// If the Swarm does not answer, or lacks the node.
    pub async fn record_member(&self, node: &NodeId, member: &Address) -> Result<(), SwarmError> {
        let found = list_nodes(&self.engine, &self.uid, false)
            .await?
            .nodes
            .into_iter()
            .find(|found| found.id == *node);
        let found = found.ok_or_else(|| SwarmError::NoSuchNode(node.clone()))?;
        control::edit_node(&self.engine, &found, |spec| {
            spec["Labels"][MEMBER_LABEL] = json!(member);
        })
        .await
    }

    /// Drains a node without a lease. Only for a Swarm in which no controller runs yet.
    ///
    /// # Errors
    /// If the Swarm does not answer, or the node has changed since it was listed.
    pub async fn drain_node(&self, node: &Node) -> Result<(), SwarmError> {
        control::edit_node(&self.engine, node, |spec| {
            spec["Availability"] = json!("drain")
        })
        .await
    }

    /// Deletes the cluster's configs, and Kit's labels of all nodes. A node that Kit has drained
    /// gets its availability back. Only for a Swarm that Kit no longer manages. May be repeated.
    ///
    /// # Errors
    /// If the Swarm does not answer.
    pub async fn delete_cluster(&self) -> Result<(), SwarmError> {
        let operations = self
            .cluster_state()
            .await
            .ok()
            .flatten()
            .map(|cluster_state| cluster_state.value.operations)
            .unwrap_or_default();
        for node in list_nodes(&self.engine, &self.uid, false).await?.nodes {
            let recorded = node
                .labels
                .get(MEMBER_LABEL)
                .map(|member| Address::from(member.as_str()));
            let member = recorded.or_else(|| Some(node.claim.as_ref()?.address.clone()));
            let operation = member.and_then(|member| operations.get(&member));
            let edit = |spec: &mut Value| {
                if let Some(labels) = spec["Labels"].as_object_mut() {
                    labels.retain(|name, _| !name.starts_with("kit."));
                }
                if let Some(former) = operation.and_then(|operation| operation.availability) {
                    spec["Availability"] = json!(former);
                }
            };
            control::edit_node(&self.engine, &node, edit).await?;
        }
        for config in self.engine.configs(self.names.prefix()).await? {
            self.remove_config(&config.id).await?;
        }
        // Last, because a controller creates the guard again while the cluster state exists.
        let (guard, seal) = (self.names.guard(), self.names.seal());
        let delete = async |docker: bollard::Docker| docker.delete_service(&guard).await;
        if_exists(&guard, self.engine.send_request(CALL_TIMEOUT, delete).await)?;
        let delete = async |docker: bollard::Docker| docker.delete_secret(&seal).await;
        if_exists(&seal, self.engine.send_request(CALL_TIMEOUT, delete).await)?;
        Ok(())
    }
}

#[async_trait]
impl LeaderDetector for ManagerEngine {
    async fn observe(&self) -> Leadership {
        observe_leader(&self.engine, &self.uid, &self.own_node).await
    }
}

#[async_trait]
impl SwarmControl for ManagerEngine {
    async fn nodes(&self) -> Result<SwarmView, EffectError> {
        list_nodes(&self.engine, &self.uid, false)
            .await
            .map_err(EffectError::new)
    }

    async fn nodes_with_tasks(&self) -> Result<SwarmView, EffectError> {
        list_nodes(&self.engine, &self.uid, true)
            .await
            .map_err(EffectError::new)
    }

    async fn overlay_pools(&self) -> Result<Vec<IpNet>, EffectError> {
        self.engine.overlay_pools().await.map_err(EffectError::new)
    }

    async fn settings(&self) -> Result<Option<kit_model::SwarmSettings>, EffectError> {
        self.engine
            .settings()
            .await
            .map(Some)
            .map_err(EffectError::new)
    }

    async fn set_options(&self, options: kit_model::SwarmOptions) -> Result<(), EffectError> {
        self.engine
            .set_options(options)
            .await
            .map_err(EffectError::new)
    }

    async fn overlay_networks(&self) -> Result<Vec<kit_model::OverlayNetwork>, EffectError> {
        self.engine
            .overlay_networks()
            .await
            .map_err(EffectError::new)
    }

    async fn send(&self, call: &Call, admission: Admission<'_>) -> Outcome {
        control::send(&self.engine, call, admission).await
    }

    async fn stop_local_engine(&self) -> Result<(), EffectError> {
        self.unit()?.stop().await.map_err(EffectError::new)
    }

    async fn start_local_engine(&self) -> Result<(), EffectError> {
        self.unit()?.start().await.map_err(EffectError::new)
    }

    async fn join_credentials(
        &self,
        boot: &BootDocument,
    ) -> Result<Option<JoinCredentials>, EffectError> {
        // A machine without known managers joins no Swarm.
        if boot.seed || boot.manager_ips.is_empty() {
            return Ok(None);
        }
        let key = self.ticket_key().await.map_err(EffectError::new)?;
        let ticket = Ticket::of(&key, &boot.uid, &boot.address, boot.generation);
        let pin = self.engine.swarm_pin().await.map_err(EffectError::new)?;
        let host_name = former_host_name(&self.engine, &boot.address)
            .await
            .map_err(EffectError::new)?;
        Ok(Some(JoinCredentials {
            ticket,
            pin,
            host_name,
        }))
    }
}

#[async_trait]
impl StateStore for ManagerEngine {
    async fn cluster_state(&self) -> Result<Option<Versioned<ClusterState>>, StoreError> {
        self.read_state().await
    }

    async fn create_state(&self, cluster_state: &ClusterState) -> CommitResult {
        let result = self.write_state(None, cluster_state).await;
        // After an error, the leader's controller tries again.
        let _ = timeout(QUERY_TIMEOUT, self.guard_configs()).await;
        result
    }

    async fn update_state(&self, base: StateVersion, cluster_state: &ClusterState) -> CommitResult {
        self.write_state(Some(base), cluster_state).await
    }

    async fn revision(&self, revision: &RevisionId) -> Result<Arc<[u8]>, StoreError> {
        self.read_revision(revision).await
    }

    async fn put_revision(&self, revision: &RevisionId, bytes: &[u8]) -> Result<(), StoreError> {
        self.write_revision(revision, bytes).await
    }

    async fn revisions(&self) -> Result<Vec<RevisionId>, StoreError> {
        self.list_revisions().await
    }

    async fn audit_log(&self) -> Result<Vec<AuditEntry>, StoreError> {
        self.read_audit_log().await
    }

    async fn add_to_audit_log(&self, entry: &AuditEntry) -> Result<(), StoreError> {
        self.write_audit_entry(entry).await
    }
}

impl Engine {
    /// Returns the pin by which a new machine recognizes the managers of this Swarm.
    ///
    /// # Errors
    /// If Docker does not answer, or is not a manager.
    pub async fn swarm_pin(&self) -> Result<SwarmPin, EngineError> {
        let swarm = self.swarm().await?;
        let root = swarm
            .tls_info
            .and_then(|tls| tls.trust_root)
            .unwrap_or_default();
        let certificates = Pem::iter_from_buffer(root.as_bytes()).take(MAX_CA_CERTIFICATES);
        let ca: Vec<CaDigest> = certificates
            .filter_map(Result::ok)
            .map(|pem| CaDigest::of_der(&pem.contents))
            .collect();
        let mut voters = self.manager_nodes().await?;
        voters.retain(|node| node.manager_status.is_some());
        let ips = voters
            .iter()
            .filter_map(|node| node.manager_status.as_ref()?.addr.as_ref()?.parse().ok());
        let ips = ips
            .map(|address: SocketAddr| address.ip())
            .sorted()
            .dedup()
            .collect();
        let managers = voters.into_iter().filter_map(|node| node.id);
        let managers = managers.map(NodeId::new).sorted().collect_vec();
        match swarm.id {
            Some(swarm) if !swarm.is_empty() && !ca.is_empty() && !managers.is_empty() => {
                Ok(SwarmPin {
                    swarm,
                    ca,
                    managers,
                    ips,
                })
            }
            _ => Err(EngineError::Silent(
                "Docker did not return the Swarm's ID, CA and managers".to_owned(),
            )),
        }
    }

    /// Lists the nodes with the role of a manager.
    async fn manager_nodes(&self) -> Result<Vec<models::Node>, EngineError> {
        let filters = Some(HashMap::from([(
            "role".to_owned(),
            vec!["manager".to_owned()],
        )]));
        let options = Some(ListNodesOptions { filters });
        self.send_request(QUERY_TIMEOUT, async |docker| {
            docker.list_nodes(options).await
        })
        .await
    }
}

/// Time until the second attempt at one request. A request that began under a leader that died
/// waits for its connection, up to 20 s; a new one is answered as soon as there is a new leader
/// (Docker Engine 20.10 to 28.5, measured).
const SECOND_ATTEMPT: Duration = Duration::from_millis(500);

/// Time for which an unanswered `docker info` prevents the next one.
const INFO_STAYS_OPEN: Duration = Duration::from_secs(50);

/// Finds the ID of the local node.
///
/// Only `docker info` has it. Docker starts three processes for each such request, and finishes it
/// even if the client has gone. With two of them a second, managers that had been overloaded once
/// stayed so, and elected a leader only without their controllers (20.10 on user-mode Linux).
#[derive(Debug, Default)]
struct OwnNode {
    id: parking_lot::Mutex<Option<String>>,
    /// Locked until Docker has answered, also after the caller's timeout.
    request: Arc<Mutex<()>>,
}

impl OwnNode {
    fn known(&self) -> Option<String> {
        self.id.lock().clone()
    }

    /// Returns the ID, if the node is a manager.
    async fn read(self: &Arc<Self>, engine: &Engine) -> Result<String, Leadership> {
        if let Some(id) = self.known() {
            return Ok(id);
        }
        // An operator's command ends soon, and must not wait for a request under a dead leader.
        if engine.is_patient {
            let info = || {
                let engine = engine.clone();
                async move { engine.info(QUERY_TIMEOUT).await }
            };
            return own_node(first_answer(engine, info).await);
        }
        let answer = async { Ok(self.request_in_turn(engine).await) };
        let answer = engine.in_time(QUERY_TIMEOUT, answer).await;
        answer.map_err(unanswered)?
    }

    /// Asks Docker after it has answered the previous request. Stores an ID that arrives late.
    async fn request_in_turn(self: &Arc<Self>, engine: &Engine) -> Result<String, Leadership> {
        let turn = Arc::clone(&self.request).lock_owned().await;
        if let Some(id) = self.known() {
            return Ok(id);
        }
        let (own, engine) = (Arc::clone(self), engine.clone());
        let request = tokio::spawn(async move {
            let id = own_node(engine.info(INFO_STAYS_OPEN).await);
            *own.id.lock() = id.clone().ok();
            drop(turn);
            id
        });
        request
            .await
            .unwrap_or_else(|error| Err(Leadership::Unknown(error.to_string())))
    }
}

/// Returns the leadership, from the list of managers. Forgets an own ID that is not in the list.
async fn observe_leader(engine: &Engine, uid: &ClusterUid, known: &Arc<OwnNode>) -> Leadership {
    let own = match known.read(engine).await {
        Ok(own) => own,
        Err(leadership) => return leadership,
    };
    let managers = || {
        let engine = engine.clone();
        async move { engine.manager_nodes().await }
    };
    let answer = first_answer(engine, managers).await;
    let is_own = match &answer {
        Ok(nodes) => nodes
            .iter()
            .any(|node| node.id.as_deref() == Some(own.as_str())),
        Err(error) => error.has_no_leader() || matches!(error, EngineError::Silent(_)),
    };
    let leadership =
        answer.map_or_else(unanswered, |nodes| leadership_from_nodes(&own, &nodes, uid));
    *known.id.lock() = is_own.then_some(own);
    leadership
}

/// Returns the first answer of several attempts at `engine`.
///
/// A controller asks at a constant interval, so that a new leader acts within a second. For a
/// patient client the interval grows, or it would have fifty requests open at an overloaded manager.
/// Each attempt also gets the time to connect, because logins at the same time slow each other down.
async fn first_answer<T, Attempt>(
    engine: &Engine,
    attempt: impl Fn() -> Attempt,
) -> Result<T, EngineError>
where
    T: Send + 'static,
    Attempt: Future<Output = Result<T, EngineError>> + Send + 'static,
{
    let mut attempts = JoinSet::new();
    let mut wait = SECOND_ATTEMPT;
    let factor = if engine.is_patient { 2 } else { 1 };
    loop {
        attempts.spawn(attempt());
        tokio::select! {
            Some(answer) = attempts.join_next() => {
                return answer.unwrap_or_else(|error| Err(EngineError::Silent(error.to_string())));
            }
            () = sleep(engine.connect_time + wait) => wait = (wait * factor).min(QUERY_TIMEOUT),
        }
    }
}

fn unanswered(error: EngineError) -> Leadership {
    if error.has_no_leader() {
        Leadership::NoLeader(error.to_string())
    } else {
        Leadership::Unknown(error.to_string())
    }
}

/// Returns the ID of the local node, if it is a manager and the Swarm has a leader. `docker info`
/// reports a missing leader only in its `Error` field.
fn own_node(info: Result<SystemInfo, EngineError>) -> Result<String, Leadership> {
    let swarm = info.map_err(unanswered)?.swarm.unwrap_or_default();
    let error_text = swarm.error.unwrap_or_default();
    if is_no_leader_error(&error_text) {
        return Err(Leadership::NoLeader(words_of(&error_text).to_owned()));
    }
    let no_manager = || {
        Err(Leadership::Unknown(
            "Docker is not a Swarm manager".to_owned(),
        ))
    };
    match swarm.local_node_state.unwrap_or(LocalNodeState::EMPTY) {
        _ if !error_text.is_empty() => Err(Leadership::Unknown(words_of(&error_text).to_owned())),
        LocalNodeState::ACTIVE if swarm.control_available == Some(true) => swarm
            .node_id
            .filter(|id| !id.is_empty())
            .map_or_else(no_manager, Ok),
        LocalNodeState::ACTIVE | LocalNodeState::INACTIVE => Err(Leadership::NotManager),
        LocalNodeState::EMPTY => no_manager(),
        state @ (LocalNodeState::PENDING | LocalNodeState::ERROR | LocalNodeState::LOCKED) => {
            Err(Leadership::Unknown(format!(
                "Docker is not a Swarm manager: its Swarm state is {state}"
            )))
        }
    }
}

fn leadership_from_nodes(own: &str, managers: &[models::Node], uid: &ClusterUid) -> Leadership {
    let leads = |node: &&models::Node| {
        node.manager_status
            .as_ref()
            .is_some_and(|status| status.leader == Some(true))
    };
    let is_own = |node: &models::Node| node.id.as_deref() == Some(own);
    if !managers.iter().any(is_own) {
        return Leadership::Unknown(format!("the Swarm does not list node {own} as a manager"));
    }
    match managers.iter().find(leads) {
        Some(leader) if is_own(leader) => Leadership::Leader,
        Some(leader) => Leadership::Follower(claim_of(leader, uid).map(|claim| claim.address)),
        None => Leadership::NoLeader("the Swarm does not have a leader".to_owned()),
    }
}

/// Time for the list of services and tasks. It is shorter than that of a whole observation, so that
/// repairs never depend on it.
const TASKS_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns all nodes, and with `reads_tasks` all services.
async fn list_nodes(
    engine: &Engine,
    uid: &ClusterUid,
    reads_tasks: bool,
) -> Result<SwarmView, SwarmError> {
    let every = None::<ListNodesOptions>;
    let listed = engine
        .send_request(CALL_TIMEOUT, async |docker| docker.list_nodes(every).await)
        .await?;
    let mut swarm = SwarmView {
        nodes: listed
            .iter()
            .map(|node| node_of(node.clone(), uid))
            .try_collect()?,
        ..SwarmView::default()
    };
    swarm
        .nodes
        .sort_unstable_by(|one, other| one.id.cmp(&other.id));
    if reads_tasks {
        match timeout(TASKS_TIMEOUT, list_services(engine, &listed)).await {
            Ok(Ok(services)) => swarm.set_services(services.into()),
            Ok(Err(error)) => swarm.workload = Workload::Unreadable(error.to_string()),
            Err(_) => {
                let why = format!(
                    "Docker did not list them within {} s",
                    TASKS_TIMEOUT.as_secs()
                );
                swarm.workload = Workload::Unreadable(why);
            }
        }
    }
    Ok(swarm)
}

/// Maximum length of a member's address in a node's label, in bytes.
const MAX_ADDRESS_BYTES: usize = 128;

/// Returns the machine of the cluster `uid` in the labels of a node's Docker Engine. The labels are
/// not proven.
fn claim_of(node: &models::Node, uid: &ClusterUid) -> Option<Claim> {
    label(node, UID_LABEL).filter(|claimed| *claimed == uid.as_str())?;
    let generation = label(node, GENERATION_LABEL)?
        .parse()
        .ok()
        .map(Generation)?;
    // Root on any node sets its labels, and an address is part of journal entries and output.
    let is_address = |text: &&str| {
        text.len() <= MAX_ADDRESS_BYTES
            && !text.contains(|letter: char| letter.is_control() || letter.is_whitespace())
    };
    Some(Claim {
        address: label(node, ADDRESS_LABEL)
            .filter(is_address)
            .map(Address::from)?,
        generation,
    })
}

/// Returns the host name of the oldest node that a manager has recorded for a member, unless a new
/// member would get the same.
async fn former_host_name(
    engine: &Engine,
    member: &Address,
) -> Result<Option<String>, EngineError> {
    if member.slot().is_some() {
        return Ok(None);
    }
    let nodes = engine
        .send_request(CALL_TIMEOUT, async |docker| docker.list_nodes(None).await)
        .await?;
    let named = |node: models::Node| {
        let is_own = node.spec?.labels?.get(MEMBER_LABEL)? == member.as_str();
        is_own.then_some((node.created_at, node.description?.hostname?))
    };
    let oldest = nodes.into_iter().filter_map(named).min();
    // The node reports its name itself, so it can be any text.
    Ok(oldest
        .map(|(_, name)| name)
        .filter(|name| kit_model::is_host_name(name) && *name != member.host_name()))
}

fn label<'a>(node: &'a models::Node, name: &str) -> Option<&'a str> {
    node.description
        .as_ref()?
        .engine
        .as_ref()?
        .labels
        .as_ref()?
        .get(name)
        .map(String::as_str)
}

/// Converts a value of one of Docker's enums to the variant of Kit with the same name.
fn by_name<T: DeserializeOwned>(value: impl Serialize) -> Option<T> {
    serde_json::from_value(json!(value)).ok()
}

fn node_of(node: models::Node, uid: &ClusterUid) -> Result<Node, SwarmError> {
    let claim = claim_of(&node, uid);
    let changed_at = crate::workload::time_of(&node.updated_at)
        .and_then(|at| at.as_millisecond().try_into().ok())
        .map(kit_model::Timestamp::from_millis);
    let engine_version = crate::workload::engine_version_of(&node);
    let Some(id) = node.id.filter(|id| !id.is_empty()) else {
        return Err(SwarmError::NodeWithoutId);
    };
    let without = |field| SwarmError::IncompleteNode(id.clone(), field);
    let spec = node.spec.ok_or_else(|| without("spec"))?;
    let role = by_name(spec.role).ok_or_else(|| without("role"))?;
    let availability = by_name(spec.availability).ok_or_else(|| without("availability"))?;
    let status = node.status.unwrap_or_default();
    // `ManagerStatus.Addr` is no evidence: the node advertises it itself.
    let seen = status.addr.and_then(|text| text.parse().ok());
    let ip = seen.filter(|ip: &IpAddr| !ip.is_unspecified() && !ip.is_loopback());
    let state = by_name(status.state).unwrap_or(NodeState::Unknown);
    let manager = node.manager_status.map(|status| ManagerStatus {
        leader: status.leader == Some(true),
        reachability: by_name(status.reachability).unwrap_or(Reachability::Unknown),
    });
    let version = node
        .version
        .and_then(|version| version.index)
        .ok_or_else(|| without("version"))?;
    let labels = Arc::new(spec.labels.unwrap_or_default().into_iter().collect());
    let id = NodeId::new(id);
    let description = node.description.unwrap_or_default();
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
        host_name: description.hostname,
        engine_version,
        resources: description
            .resources
            .as_ref()
            .map(resources_of)
            .unwrap_or_default(),
        running_tasks: 0,
        changed_at,
        labels,
        version,
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::sync::atomic::{AtomicU32, Ordering};

    use kit_model::{Availability, NodeRole};
    use tokio::sync::oneshot;

    use super::*;
    use crate::engine::tests::{FakeEngine, Reply, error_reply, reply};

    const NO_LEADER: &str = "rpc error: code = Unknown desc = The swarm does not have a leader. It's possible that too \
                             few managers are online.";

    #[tokio::test]
    async fn only_a_valid_host_name_of_the_members_own_node_is_inherited() {
        for (member, name, is_inherited) in [
            ("db.d1", "kit-db-d1-2f5afd7128", true),
            ("db.d1", "db-d1", false),
            ("db.d1", "a\n10.0.0.9 registry", false),
            ("db.d2", "other", false),
        ] {
            let nodes = serde_json::json!([
                { "Spec": { "Labels": { MEMBER_LABEL: member } }, "Description": { "Hostname": name } }
            ]);
            let fake = FakeEngine::with_replies(vec![reply(&nodes.to_string())]);
            let found = former_host_name(&fake.engine, &"db.d1".into()).await;
            assert_eq!(found.unwrap().as_deref(), is_inherited.then_some(name));
        }
    }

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
        reply(&format!(
            "[{},{}]",
            node("one", "managers.m1"),
            node("two", "managers.m2")
        ))
    }

    async fn looked(answers: Vec<Reply>) -> Leadership {
        observe_leader(
            &FakeEngine::with_replies(answers).engine,
            &"u".into(),
            &Arc::default(),
        )
        .await
    }

    #[tokio::test]
    async fn own_node_is_asked_for_once() {
        let other = || {
            info(r#"{"NodeID":"two","LocalNodeState":"active","ControlAvailable":true,"Error":""}"#)
        };
        let replies = vec![
            manager(),
            managers("one"),
            managers("two"),
            reply("[]"),
            other(),
            managers("two"),
        ];
        let (fake, known) = (FakeEngine::with_replies(replies), Arc::default());
        let observe = async || observe_leader(&fake.engine, &"u".into(), &known).await;
        assert_eq!(observe().await, Leadership::Leader);
        assert_eq!(
            observe().await,
            Leadership::Follower(Some("managers.m2".into()))
        );
        assert_matches!(
            observe().await,
            Leadership::Unknown(_),
            "the Swarm no longer lists it"
        );
        assert_eq!(
            observe().await,
            Leadership::Leader,
            "it has joined as another node"
        );
    }

    #[tokio::test]
    async fn leader_and_followers_report_the_leader() {
        assert_eq!(
            looked(vec![manager(), managers("one")]).await,
            Leadership::Leader
        );
        assert_eq!(
            looked(vec![manager(), managers("two")]).await,
            Leadership::Follower(Some("managers.m2".into()))
        );
    }

    #[tokio::test]
    async fn missing_leader_differs_from_no_answer() {
        let hidden = format!(
            r#"{{"NodeID":"one","LocalNodeState":"active","ControlAvailable":true,"Error":"{NO_LEADER}"}}"#
        );
        for answers in [
            vec![info(&hidden)],
            vec![error_reply(503, NO_LEADER)],
            vec![manager(), error_reply(500, NO_LEADER)],
            vec![manager(), error_reply(503, NO_LEADER)],
            vec![manager(), managers("unknown")],
        ] {
            let seen = looked(answers).await;
            assert!(
                matches!(&seen, Leadership::NoLeader(why) if !why.contains("rpc")),
                "{seen:?}"
            );
        }
    }

    #[tokio::test]
    async fn overloaded_engine_has_one_docker_info_open_and_its_late_answer_counts() {
        let (release, released) = oneshot::channel();
        let late = Reply::After(released, Box::new(manager()));
        let fake = FakeEngine::with_replies(vec![late, managers("one")]);
        let known = Arc::default();
        let observe = async || observe_leader(&fake.engine, &"u".into(), &known).await;

        let (first, second) = tokio::join!(observe(), observe());
        assert_matches!(first, Leadership::Unknown(_));
        assert_matches!(second, Leadership::Unknown(_));
        release.send(()).unwrap();

        assert_eq!(observe().await, Leadership::Leader);
        let requests = fake.asked();
        assert_eq!(requests.iter().filter(|it| *it == "GET /info").count(), 1);
    }

    /// Returns the number of attempts if each one fails after `delay`.
    async fn count_attempts(engine: &Engine, delay: Duration) -> u32 {
        let asked = AtomicU32::new(0);
        let attempt = || {
            asked.fetch_add(1, Ordering::Relaxed);
            async move {
                sleep(delay).await;
                Err::<(), _>(EngineError::Silent("no answer".to_owned()))
            }
        };
        assert!(first_answer(engine, attempt).await.is_err());
        asked.into_inner()
    }

    #[tokio::test(start_paused = true)]
    async fn slow_engine_gets_few_requests() {
        let engine = Engine::at("docker.sock").with_patience();
        assert_eq!(count_attempts(&engine, QUERY_TIMEOUT).await, 3);
    }

    #[tokio::test(start_paused = true)]
    async fn second_attempt_waits_for_the_login_of_the_first() {
        let login = Duration::from_secs(7);
        let engine = Engine::at("docker.sock")
            .with_connect_time(login)
            .with_patience();
        assert_eq!(count_attempts(&engine, login).await, 1);
        assert_eq!(count_attempts(&engine, login + QUERY_TIMEOUT).await, 2);
    }

    #[tokio::test]
    async fn worker_or_incomplete_answer_is_unknown() {
        for answers in [
            vec![info(
                r#"{"NodeID":"one","LocalNodeState":"locked","ControlAvailable":false,"Error":"locked"}"#,
            )],
            vec![info("{}")],
            vec![reply("{}")],
            vec![reply("no JSON")],
            vec![Reply::Incomplete],
            vec![manager(), Reply::Incomplete],
            vec![
                manager(),
                error_reply(
                    500,
                    "rpc error: code = DeadlineExceeded desc = context deadline exceeded",
                ),
            ],
            vec![manager(), reply("[]")],
        ] {
            let seen = looked(answers).await;
            assert_matches!(seen, Leadership::Unknown(_));
        }
        let worker = info(r#"{"NodeID":"one","LocalNodeState":"active","ControlAvailable":false}"#);
        assert_eq!(looked(vec![worker]).await, Leadership::NotManager);
        let alone = info(r#"{"LocalNodeState":"inactive","ControlAvailable":false}"#);
        assert_eq!(looked(vec![alone]).await, Leadership::NotManager);
    }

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

    fn tasks(of: &[(&str, &str, &str)]) -> Reply {
        let tasks: Vec<_> = of
            .iter()
            .map(|(node, desired, state)| {
                let status = serde_json::json!({ "State": state });
                serde_json::json!({ "ServiceID": "s", "NodeID": node, "DesiredState": desired, "Status": status })
            })
            .collect();
        reply(&serde_json::Value::from(tasks).to_string())
    }

    #[tokio::test]
    async fn lists_every_node_with_its_claim() {
        let tasks = tasks(&[
            ("a", "running", "starting"),
            ("a", "complete", "running"),
            ("b", "shutdown", "running"),
            ("b", "shutdown", "shutdown"),
            ("b", "shutdown", "failed"),
            ("d", "running", "running"),
        ]);
        let fake = FakeEngine::with_replies(vec![reply(NODES), reply(r#"[{"ID":"s"}]"#), tasks]);
        let seen = list_nodes(&fake.engine, &"u".into(), true)
            .await
            .unwrap()
            .nodes;
        assert_eq!(
            seen.iter().map(|node| node.id.as_str()).collect::<Vec<_>>(),
            ["a", "b", "c", "d"]
        );
        let [a, b, c, d] = seen.as_slice() else {
            panic!("four")
        };
        let m1 = Claim {
            address: "managers.m1".into(),
            generation: Generation(0),
        };
        assert_eq!(
            (a.claim.as_ref(), &a.address),
            (Some(&m1), &None),
            "a claim is no identity"
        );
        assert_eq!(
            (a.ip, a.running_tasks, a.version),
            (None, 2, 10),
            "the leader has no connection to itself"
        );
        assert!(a.is_healthy_voter() && a.manager.unwrap().leader);
        assert_eq!(
            (b.availability, b.running_tasks, b.manager),
            (Availability::Drain, 1, None)
        );
        assert_eq!(
            (b.labels["disk"].as_str(), b.ip),
            ("ssd", Some("172.31.16.2".parse().unwrap()))
        );
        // A stale voter, and a node of another cluster.
        assert_eq!(
            (&c.claim, c.ip),
            (&None, Some("172.31.16.101".parse().unwrap()))
        );
        assert!(c.is_unknown() && c.manager.is_some());
        assert_eq!(
            (d.state, d.running_tasks, &d.claim),
            (NodeState::Down, 0, &None)
        );
    }

    #[tokio::test]
    async fn nodes_are_listed_without_tasks_or_despite_their_error() {
        let fake = FakeEngine::with_replies(vec![reply(NODES)]);
        assert_eq!(
            list_nodes(&fake.engine, &"u".into(), false)
                .await
                .unwrap()
                .workload,
            Workload::NotRead
        );
        assert_eq!(fake.asked().len(), 1);
        let fake =
            FakeEngine::with_replies(vec![reply(NODES), error_reply(500, "message too large")]);
        let seen = list_nodes(&fake.engine, &"u".into(), true).await.unwrap();
        assert!(
            seen.nodes.len() == 4 && matches!(seen.workload, Workload::Unreadable(_)),
            "{seen:?}"
        );
    }

    #[test]
    fn each_state_of_docker_has_a_variant() {
        use models::{NodeSpecAvailabilityEnum as Docker, NodeSpecRoleEnum};

        assert_eq!(by_name(NodeSpecRoleEnum::MANAGER), Some(NodeRole::Manager));
        assert_eq!(by_name(NodeSpecRoleEnum::WORKER), Some(NodeRole::Worker));
        assert_eq!(by_name::<NodeRole>(NodeSpecRoleEnum::EMPTY), None);
        assert_eq!(by_name(Docker::ACTIVE), Some(Availability::Active));
        assert_eq!(by_name(Docker::PAUSE), Some(Availability::Pause));
        let disconnected = by_name(models::NodeState::DISCONNECTED);
        assert_eq!(disconnected, Some(NodeState::Disconnected));
        let unreachable = by_name(models::Reachability::UNREACHABLE);
        assert_eq!(unreachable, Some(Reachability::Unreachable));
    }

    /// Root on any worker sets its labels. A long address in the journal would leave no room for
    /// anything else.
    #[test]
    fn claimed_addresses_are_short_and_printable() {
        let claim = |address: &str| {
            let labels = serde_json::json!({ "kit.uid": "u", "kit.generation": "1", "kit.address": address });
            let node = serde_json::json!({ "Description": { "Engine": { "Labels": labels } } });
            claim_of(&serde_json::from_value(node).unwrap(), &"u".into())
                .map(|claim| claim.address.to_string())
        };
        assert_eq!(claim("workers.1").as_deref(), Some("workers.1"));
        for wrong in [
            "a".repeat(20_000),
            "workers.1\nwarning: run this".to_owned(),
            "a b".to_owned(),
        ] {
            assert_eq!(claim(&wrong), None);
        }
    }

    #[tokio::test]
    async fn incomplete_node_list_is_an_error() {
        let cut = |from: &str, to: &str| reply(&NODES.replacen(from, to, 1));
        for answers in [
            vec![error_reply(503, "The swarm does not have a leader")],
            vec![cut(r#""Version":{"Index":20},"#, "")],
            vec![cut(r#""Role":"worker","#, "")],
            vec![cut(r#""Availability":"drain","#, "")],
            vec![cut(r#""ID":"b","#, "")],
            vec![cut(r#""State":"ready""#, r#""State":"a new one""#)],
            vec![Reply::Incomplete],
        ] {
            list_nodes(&FakeEngine::with_replies(answers).engine, &"u".into(), true)
                .await
                .unwrap_err();
        }
    }

    #[tokio::test]
    async fn swarm_pin_has_id_ca_certificates_and_voting_managers() {
        let certificate = |der: &str| {
            format!("-----BEGIN CERTIFICATE-----\\n{der}\\n-----END CERTIFICATE-----\\n")
        };
        let swarm = |id: &str, root: &str| {
            reply(&format!(
                r#"{{"ID":"{id}","TLSInfo":{{"TrustRoot":"{root}"}}}}"#
            ))
        };
        let both = format!("{}{}", certificate("YQ=="), certificate("Yg=="));
        let managers = || {
            reply(
                r#"[{"ID":"two","ManagerStatus":{"Addr":"10.0.0.2:2377"}},{"ID":"joining"},{"ID":"one","ManagerStatus":{}}]"#,
            )
        };
        let answers = [
            swarm("s", &both),
            swarm("", &both),
            swarm("s", ""),
            reply("{}"),
        ];
        let answers = answers.into_iter().flat_map(|answer| [answer, managers()]);
        let fake =
            FakeEngine::with_replies(answers.chain([swarm("s", &both), reply("[]")]).collect());
        let ca = vec![CaDigest::of_der(b"a"), CaDigest::of_der(b"b")];
        let (managers, ips) = (vec!["one".into(), "two".into()], vec![[10, 0, 0, 2].into()]);
        let expected = SwarmPin {
            swarm: "s".to_owned(),
            ca,
            managers,
            ips,
        };
        assert_eq!(fake.engine.swarm_pin().await.unwrap(), expected);
        for _ in 0..4 {
            fake.engine.swarm_pin().await.unwrap_err();
        }
    }
}
