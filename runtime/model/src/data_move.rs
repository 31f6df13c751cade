//! Data that follows a node label to another member (I32).
//!
//! The label is the lock: only its *home*, the member with the data, may have it. Docker runs the
//! services nowhere else, also after a deployment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use derive_more::Display;
use serde::{Deserialize, Serialize};

use crate::{
    Address, ContentHash, DataService, Failures, NodeId, NodeSettings, Spec, SwarmService,
    Timestamp, short_size,
};

/// Space for the labels that move, in bytes: about 25 of them. Further ones need a consent to the
/// loss of their data.
const MAX_LABEL_BYTES: usize = 1 << 10;

/// Node label with its value, written as `database=true`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Display)]
pub struct NodeLabel(String);

/// The part of the cluster state about labels that a revision has given to another member.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DataMoves {
    /// The member with the data of each. It keeps the label in any revision.
    pub homes: BTreeMap<NodeLabel, Address>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transfer: Option<Transfer>,
    /// Failed transfers in a row. A resume or a new revision resets them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failures: Option<Failures>,
    /// True if this record is from a backup, so that the data may have moved since. A resume resets
    /// it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_restored: bool,
}

/// One attempt to copy data. Before [`TransferPhase::Start`], the removal of this record undoes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Transfer {
    /// Its start by the leader's clock. Reports about another attempt do not count.
    pub id: Timestamp,
    pub phase: TransferPhase,
    pub labels: BTreeSet<NodeLabel>,
    pub from: Address,
    pub to: Address,
    /// The nodes of the source and of the target.
    pub nodes: [NodeId; 2],
    /// [`Self::hash_of`] the services at its start.
    pub services: ContentHash,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TransferPhase {
    /// The nodes copy while the services run.
    Copy,
    /// The source loses the labels.
    Stop,
    /// No node has them. The nodes copy the rest once no container runs, and compare all content.
    Finish,
    /// The target is the home, and gets the labels.
    Start,
}

/// Services of a transfer, as its nodes know them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferData {
    /// Each has only its name and its mounts with data.
    pub services: Vec<DataService>,
    pub images: BTreeSet<String>,
    /// Sources of all their bind mounts. Docker rejects a task on a node that lacks one.
    pub binds: BTreeSet<String>,
}

/// Report of a node about its own end of a transfer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferReport {
    pub id: Timestamp,
    pub state: TransferState,
    pub progress: CopyProgress,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TransferState {
    Copying,
    /// Another pass would not shorten the outage.
    CaughtUp,
    /// The data of the stopped services is in its place on the target's disk.
    Verified,
    Failed(String),
}

/// Progress of one pass over the data, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, Display)]
#[display("{} of {}", short_size(*done), short_size(*total.max(done)))]
pub struct CopyProgress {
    /// Number of earlier passes.
    pub passes: u32,
    pub done: u64,
    pub total: u64,
}

/// Present step of a move, for people.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(rename_all = "kebab-case")]
pub enum MoveStep {
    #[display("waiting until {_0} is ready")]
    Waiting(Address),
    #[display("{}, {_0}", if _0.passes == 0 { "copying" } else { "copying recent changes" })]
    Copying(CopyProgress),
    #[display("stopping the tasks")]
    Stopping,
    #[display("finishing and verifying the copy, {_0}")]
    Verifying(CopyProgress),
    #[display("starting the tasks")]
    Starting,
}

/// Reason why data cannot follow its label now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(rename_all = "kebab-case")]
pub enum MoveObstacle {
    #[display("the file no longer gives its label to exactly one member with a volume")]
    NoTarget,
    #[display("the node with the data is down")]
    SourceDown,
    #[display("the member has lost its disk")]
    SourceHeld,
    #[display("the node with the data is paused, so Docker would not stop its tasks")]
    SourcePaused,
    #[display("the new member needs the IP address of the old one")]
    SameIp,
    #[display("another node has the label {_0} too")]
    SecondNode(NodeLabel),
    #[display("the new member still needs the label {_0} for other data")]
    LabelInUse(NodeLabel),
    #[display("a mount of {_0} is a device, or depends on the task or the node")]
    Mount(String),
    #[display("the new member does not meet another constraint of {_0}")]
    Constraint(String),
    #[display("service {_0} has data at the same place, and no constraint on the label")]
    Shared(String),
    #[display("the Swarm was restored from a backup, and the new member may have newer data")]
    Restored,
    #[display("{} attempts have failed; last error: {}", _0.count, _0.last)]
    Failed(Failures),
}

impl NodeLabel {
    #[must_use]
    pub fn new(name: &str, value: &str) -> Self {
        Self(format!("{name}={value}"))
    }

    #[must_use]
    pub fn name(&self) -> &str {
        self.0.split('=').next().unwrap_or_default()
    }

    #[must_use]
    pub fn value(&self) -> &str {
        self.0.split_once('=').unwrap_or_default().1
    }

    /// True if `labels` has it. Docker ignores the case of values.
    #[must_use]
    pub fn is_in(&self, labels: &BTreeMap<String, String>) -> bool {
        labels
            .get(self.name())
            .is_some_and(|value| value.eq_ignore_ascii_case(self.value()))
    }

    /// Adds it to `labels`, or removes it. A removal leaves another value as it is.
    pub fn set_in(&self, labels: &mut BTreeMap<String, String>, is_present: bool) {
        match (self.is_in(labels), is_present) {
            (false, true) => _ = labels.insert(self.name().to_owned(), self.value().to_owned()),
            (true, false) => _ = labels.remove(self.name()),
            _ => {}
        }
    }

    /// True if `service` runs only on nodes with it.
    #[must_use]
    pub fn is_needed_by(&self, service: &SwarmService) -> bool {
        service.constraints().any(|it| {
            it.is_equal && it.node_label() == Some(self.name()) && it.allows_value(self.value())
        })
    }

    /// True if `service` needs it, and mounts local data.
    #[must_use]
    pub fn places_data_of(&self, service: &SwarmService) -> bool {
        !service.data.is_empty() && self.is_needed_by(service)
    }
}

impl Transfer {
    /// Returns the hash of the names and the data of services.
    #[must_use]
    pub fn hash_of(services: &[&SwarmService]) -> ContentHash {
        let data = Vec::from_iter(services.iter().map(|it| (&it.name, &it.data)));
        ContentHash::of(&[&serde_json::to_vec(&data).unwrap_or_default()])
    }

    /// True for its source and its target.
    #[must_use]
    pub fn involves(&self, member: &Address) -> bool {
        self.from == *member || self.to == *member
    }

    /// True while no node may have its labels.
    #[must_use]
    pub const fn stops_services(&self) -> bool {
        matches!(self.phase, TransferPhase::Stop | TransferPhase::Finish)
    }
}

impl DataMoves {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Records the labels that go from their only member in `old` to another one in `new`. A label
    /// that is on its way keeps its home.
    pub fn add_changes(&mut self, old: &Spec, new: &Spec) {
        let size = |(label, home): (&NodeLabel, &Address)| 2 * label.0.len() + home.as_str().len();
        let targets = new.unique_labels();
        for (label, home) in old.unique_labels() {
            let bytes: usize = self.homes.iter().chain([(&label, home)]).map(size).sum();
            // A later revision may name the successor of a removed member.
            if targets
                .get(&label)
                .map_or(!new.contains(home), |target| *target != home)
                && bytes <= MAX_LABEL_BYTES
            {
                self.homes.entry(label).or_insert_with(|| home.clone());
            }
        }
    }
}

impl Spec {
    /// Returns the labels that only one node has, if that is a member with a volume.
    #[must_use]
    pub fn unique_labels(&self) -> BTreeMap<NodeLabel, &Address> {
        let mut owners = BTreeMap::new();
        for group in self.groups.values() {
            let members = group
                .members
                .iter()
                .map(|it| (group.labels_of(it), self.has_volume(it).then_some(it)));
            let slots = group.members.is_empty().then_some((&group.labels, None));
            for (labels, owner) in members.chain(slots) {
                for (name, value) in labels {
                    owners
                        .entry(NodeLabel::new(name, value))
                        .and_modify(|first| *first = None)
                        .or_insert(owner);
                }
            }
        }
        owners
            .into_iter()
            .filter_map(|(label, owner)| Some((label, owner?)))
            .collect()
    }

    /// Returns the revision in which only its home has each of these labels.
    #[must_use]
    pub fn with_labels_at<'a>(
        &self,
        homes: impl IntoIterator<Item = (&'a NodeLabel, &'a Address)>,
    ) -> Arc<Self> {
        let mut spec = self.clone();
        for (label, home) in homes {
            for group in spec.groups.values_mut() {
                label.set_in(&mut group.labels, false);
                if group.members.contains(home) {
                    group
                        .nodes
                        .entry(home.clone())
                        .or_insert_with(|| NodeSettings {
                            labels: group.labels.clone(),
                            availability: None,
                            data_path_ip: None,
                        });
                }
                for (member, node) in &mut group.nodes {
                    label.set_in(&mut node.labels, member == home);
                }
            }
        }
        Arc::new(spec)
    }
}
