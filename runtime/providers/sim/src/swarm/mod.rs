//! Simulated Swarm: the Raft group of its managers, its nodes, and its store.

mod by_hand;
mod election;
mod membership;
mod store;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use kit_model::{
    Action, Address, Availability, ClusterState, ClusterUid, Generation, MachineId, NodeId,
    NodeRole, NodeState, RevisionId, StateVersion, SwarmView, Timestamp, Versioned,
};
use serde::{Deserialize, Serialize};

pub use by_hand::NodeChange;
pub(crate) use election::RaftState;
pub use election::RaftView;
pub(crate) use store::TIMED_OUT;
pub use view::refusal;

use crate::records::Key;

/// State of the Swarm. It is empty until the first manager initializes it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Swarm {
    /// Its cluster. `None` before the initialization.
    pub(crate) uid: Option<ClusterUid>,
    /// Number of this Swarm in the cloud. The disks of an earlier one are not valid in it.
    #[serde(rename = "incarnation")]
    pub(crate) number: u64,
    /// Version of the CA.
    pub(crate) ca: u32,
    pub(crate) entries: BTreeMap<Key, Entry>,
    pub(crate) voters: BTreeSet<Key>,
    /// Machine of the leader that can commit.
    pub(crate) leader: Option<Key>,
    /// Leader that followers report.
    pub(crate) last_leader: Option<Address>,
    /// Network partition of the leader.
    pub(crate) home: u64,
    #[serde(rename = "elected_ms")]
    pub(crate) elected_at: Timestamp,
    /// Time when the last leader was lost.
    #[serde(rename = "lost_ms")]
    pub(crate) lost_at: Timestamp,
    pub(crate) election_due: Option<Timestamp>,
    /// Machines that report themselves as leader, but cannot commit.
    #[serde(rename = "claims")]
    pub(crate) stale_leaders: BTreeMap<Key, StaleLeader>,
    #[serde(rename = "limbo")]
    pub(crate) uncommitted: Vec<UncommittedWrite>,
    /// Machines that wait to join.
    pub(crate) waiting: BTreeSet<Key>,
    /// Machine that used the join ticket of an address and generation.
    pub(crate) redeemed: BTreeMap<Address, (Generation, MachineId)>,
    #[serde(rename = "head")]
    pub(crate) cluster_state: Option<Versioned<Arc<ClusterState>>>,
    pub(crate) next_version: u64,
    pub(crate) revisions: BTreeMap<RevisionId, StoredRevision>,
}

/// Node in the Swarm's list.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) id: NodeId,
    pub(crate) address: Address,
    pub(crate) generation: Generation,
    /// Machine that runs as this node. None for a stale voter, and after the machine joined as
    /// another node.
    pub(crate) machine: Option<Key>,
    /// False identity that the engine claims, if any.
    #[serde(default)]
    pub(crate) false_claim: Option<kit_model::Claim>,
    /// True if the engine has lost Kit's labels, and claims nothing.
    #[serde(default)]
    pub(crate) is_unlabelled: bool,
    pub(crate) ip: Option<IpAddr>,
    pub(crate) role: NodeRole,
    /// Time at which its running engine has erased its Raft state, unless it votes again.
    #[serde(rename = "demoted_ms", default)]
    pub(crate) demoted_at: Option<Timestamp>,
    pub(crate) availability: Availability,
    /// Time of the last change of the availability.
    #[serde(rename = "availability_ms")]
    pub(crate) availability_since: Timestamp,
    pub(crate) labels: Arc<BTreeMap<String, String>>,
    pub(crate) version: u64,
    pub(crate) link: Link,
}

/// Connection of a node to the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Link {
    pub(crate) up: bool,
    #[serde(rename = "since_ms")]
    pub(crate) since: Timestamp,
    /// State of the node before the last change.
    pub(crate) before: NodeState,
}

/// State that a partitioned leader still reports.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct StaleLeader {
    #[serde(rename = "until_ms")]
    pub(crate) until: Timestamp,
    #[serde(rename = "head")]
    pub(crate) cluster_state: Option<Versioned<Arc<ClusterState>>>,
    pub(crate) nodes: Arc<SwarmView>,
}

/// Write that a partitioned leader accepted.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct UncommittedWrite {
    pub(crate) by: Address,
    /// True if another voter has it in its log, or the engine that accepted it retries it.
    pub(crate) survives: bool,
    /// End of the retries, if there was already another leader.
    #[serde(rename = "tries_until_ms", default)]
    pub(crate) tries_until: Option<Timestamp>,
    pub(crate) write: Write,
}

/// Revision in the store.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct StoredRevision {
    #[serde(rename = "kept_ms")]
    pub(crate) stored_at: Timestamp,
    pub(crate) bytes: StoredBytes,
}

/// Bytes of a revision. In a file, text needs a quarter of the size of a list of numbers.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum StoredBytes {
    Text(Arc<str>),
    Binary(Arc<[u8]>),
}

impl StoredRevision {
    fn content(&self) -> Arc<[u8]> {
        match self.bytes.clone() {
            StoredBytes::Text(text) => text.into(),
            StoredBytes::Binary(bytes) => bytes,
        }
    }
}

/// Content of a write.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Write {
    ClusterState {
        base: Option<StateVersion>,
        #[serde(rename = "head")]
        cluster_state: Arc<ClusterState>,
    },
    Call(Action),
}

impl Swarm {
    /// Gives a node a new version, so that a late change of the former one fails.
    fn renew_version(&mut self, node: Key) {
        self.next_version += 1;
        if let Some(entry) = self.entries.get_mut(&node) {
            entry.version = self.next_version;
        }
    }
}

impl Entry {
    /// Returns the identity that the engine claims.
    pub(crate) fn claim(&self) -> kit_model::Claim {
        let truth = || kit_model::Claim {
            address: self.address.clone(),
            generation: self.generation,
        };
        self.false_claim.clone().unwrap_or_else(truth)
    }
}
