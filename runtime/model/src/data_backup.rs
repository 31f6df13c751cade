//! Backups of the services' data: what the leader orders, and what a member reports. The planner
//! uses only the stops.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::contents::limit_size;
use crate::{Mount, NodeId, Repository, RevisionId, SwarmService, Timestamp, plain_text};

/// Label of a service that chooses how its data is copied, and the prefix of related labels.
pub const BACKUP_LABEL: &str = "kit.backup";

/// Time after which the leader starts a stopped service again, unless its node renews the stop.
pub const STOP_LEASE: Duration = Duration::from_secs(60);

/// Maximum length of a reported error.
const MAX_ERROR_CHARS: usize = 300;

/// Space for the backups in a report, in bytes: those of about 80 services.
const MAX_REPORT_BYTES: usize = 12 << 10;

/// Settings of the backups of one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupOrder {
    pub revision: RevisionId,
    pub repository: Repository,
    pub every: Duration,
    /// Number of good backups to keep of each service. `None` for all.
    pub keep: Option<usize>,
    /// True if its disk may lack data. It then neither takes nor deletes a backup.
    pub is_held: bool,
    /// Services with a running task on the member, and idle ones that fit it.
    pub services: Vec<DataService>,
    /// Only the leader gets it.
    pub swarm: Option<SwarmOrder>,
}

/// Order to back up the Swarm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwarmOrder {
    pub repository: Repository,
    /// Hash of what a restore must know: the revision, the services, the nodes with their data, and
    /// held members. A change makes a backup due.
    pub layout: String,
}

/// The parts of a service that concern its data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataService {
    pub name: String,
    /// Its mounts with [`Mount::local_data`].
    pub mounts: Vec<DataMount>,
    /// Its labels that begin with [`BACKUP_LABEL`].
    pub labels: BTreeMap<String, String>,
    /// Its secrets and configs.
    pub files: Vec<TaskFile>,
    /// True for zero replicas, and for a job without a running task.
    pub is_idle: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataMount {
    /// Path in the container. It identifies the data, also after a volume was renamed.
    pub target: String,
    pub mount: Mount,
    /// Directory in the volume that the container gets. Empty for the whole volume.
    pub subpath: String,
    pub volume_labels: BTreeMap<String, String>,
}

/// Path in a container, with its owner and mode.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskFile {
    pub path: String,
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
}

/// Kit's temporary stop of the tasks of a service on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceStop {
    pub node: NodeId,
    /// The service's own replicas. `None` for a global one.
    pub replicas: Option<u32>,
    /// True if the data may be half replaced, so that the stop outlasts [`STOP_LEASE`].
    pub is_locked: bool,
    /// Stops of a global service on other nodes, which are down or take too long, each with its
    /// `is_locked`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub others: BTreeMap<NodeId, bool>,
}

impl ServiceStop {
    /// Returns the nodes of all stops, each with its `is_locked`.
    pub fn nodes(&self) -> impl Iterator<Item = (&NodeId, bool)> {
        let others = self
            .others
            .iter()
            .map(|(node, is_locked)| (node, *is_locked));
        others.chain([(&self.node, self.is_locked)])
    }

    /// Returns the stops whose node `remains`.
    #[must_use]
    pub fn only(&self, remains: impl Fn(&NodeId) -> bool) -> Option<Self> {
        let nodes = self.nodes().filter(|(node, _)| remains(node));
        Self::of(
            nodes
                .map(|(node, is_locked)| (node.clone(), is_locked))
                .collect(),
            self.replicas,
        )
    }

    /// Returns the stops of these nodes, each with its `is_locked`.
    #[must_use]
    pub fn of(mut nodes: BTreeMap<NodeId, bool>, replicas: Option<u32>) -> Option<Self> {
        let (node, is_locked) = nodes.pop_first()?;
        Some(Self {
            node,
            replicas,
            is_locked,
            others: nodes,
        })
    }
}

impl SwarmService {
    /// Returns the nodes on which Kit has stopped it, each with [`ServiceStop::is_locked`].
    pub fn stopped_nodes(&self) -> impl Iterator<Item = (&NodeId, bool)> {
        self.stop.iter().flat_map(ServiceStop::nodes)
    }

    /// True if Kit has stopped it for `node`.
    #[must_use]
    pub fn is_stopped_on(&self, node: &NodeId) -> bool {
        self.stopped_nodes().any(|(stopped, _)| stopped == node)
    }
}

/// Request of a node about a [`ServiceStop`]. Each can be repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StopStep {
    /// Changes nothing, and fails if `Begin` would.
    Ask,
    Begin,
    /// Fails if the stop has ended.
    Renew,
    /// The same, and sets [`ServiceStop::is_locked`].
    Lock,
    /// Ends the stop, unless it is locked.
    Cancel,
    /// Ends it in any case: the data is whole.
    Finish,
}

/// Way in which a backup was taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(rename_all = "kebab-case")]
pub enum Consistency {
    #[display("a dump")]
    Dump,
    #[display("files of the stopped service")]
    Stopped,
    #[display("files as after a crash: Docker killed the service after its `stop_grace_period`")]
    Killed,
    #[display("live files, not of one moment")]
    Live,
    #[display("live files of a database, which may lack rows")]
    LiveDatabase,
}

impl DataService {
    /// Returns it without its labels, whose commands may have passwords.
    #[must_use]
    pub fn only_mounts(&self) -> Self {
        Self {
            name: self.name.clone(),
            mounts: self.mounts.clone(),
            ..Self::default()
        }
    }
}

impl Consistency {
    /// False for a copy that Kit restores only by its ID.
    #[must_use]
    pub fn is_good(self) -> bool {
        self != Self::LiveDatabase
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSummary {
    /// Start of the copy, by the clock of its machine.
    #[serde(rename = "taken_wall_ms")]
    pub taken_at: Timestamp,
    pub consistency: Consistency,
    /// Size before compression.
    pub bytes: u64,
}

/// State of one repository, as its writer reports it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupFacts {
    pub data: Vec<DataFacts>,
    /// Why the repository cannot be used.
    pub failure: Option<String>,
    /// Error of its last check.
    pub check_failure: Option<String>,
    /// Why old backups are not deleted.
    pub expiry_failure: Option<String>,
    /// Time of the last check that it has passed.
    #[serde(rename = "checked_wall_ms")]
    pub checked_at: Option<Timestamp>,
    /// Progress of the running job.
    pub progress: Option<String>,
    /// The Swarm's repository. It counts only in the report of the leader.
    pub swarm: Option<Box<Self>>,
}

/// Backups of one service on one member.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataFacts {
    pub service: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_good: Option<BackupSummary>,
    /// Why the last attempt gave no good backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Error of the last `kitc backup --check`. Later backups have the same labels, so it stays until
    /// a check passes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proof_failure: Option<String>,
}

impl BackupFacts {
    /// Limits the size, and removes what a terminal or a chat would interpret.
    #[must_use]
    pub fn sanitized(mut self) -> Self {
        let own = [
            &mut self.failure,
            &mut self.check_failure,
            &mut self.expiry_failure,
            &mut self.progress,
        ];
        let of_data = self
            .data
            .iter_mut()
            .flat_map(|data| [&mut data.failure, &mut data.proof_failure]);
        for text in of_data.chain(own).flatten() {
            *text = plain_text(text, MAX_ERROR_CHARS);
        }
        for data in &mut self.data {
            data.service = plain_text(&data.service, MAX_ERROR_CHARS);
        }
        self.swarm = self.swarm.map(|swarm| {
            Box::new(
                Self {
                    swarm: None,
                    ..*swarm
                }
                .sanitized(),
            )
        });
        self.data
            .sort_by_key(|data| data.failure.is_none() && data.proof_failure.is_none());
        limit_size(&mut self.data, MAX_REPORT_BYTES);
        self
    }
}

/// Returns a size, rounded down: `3.2GiB`, `120MiB`, `17B`.
#[must_use]
pub fn short_size(bytes: u64) -> String {
    match bytes.checked_ilog2() {
        Some(30..) => format!("{}.{}GiB", bytes >> 30, (bytes >> 20) % 1024 * 10 / 1024),
        Some(20..) => format!("{}MiB", bytes >> 20),
        Some(10..) => format!("{}KiB", bytes >> 10),
        _ => format!("{bytes}B"),
    }
}
