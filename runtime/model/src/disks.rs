//! Records of the data on the volumes of members, and the hold of a member that has lost one (I32).
//!
//! Docker forgets where a service ran when it removes the node. So Kit records that while a member
//! is down or changes, and drops the record when the member is back with its data.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{Address, ClusterState, NodeId, SwarmService, Workload};

/// Size of the decisions about other disks from which no further one is recorded, in bytes.
const DECISION_BYTES: usize = 1 << 10;

/// First format with [`DiskRecord::restored_on`].
const RESTORED_ON_FORMAT: u32 = 20;

/// Data of services on one volume, or on the disks of a host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DiskRecord {
    pub owners: DataOwners,
    /// True if the member has, or is about to get, an empty or older disk instead. It is then *held*:
    /// its node stays drained until an operator has decided about each owner.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_lost: bool,
    /// Services whose data an operator has restored or given up.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub decided: BTreeSet<String>,
    /// Nodes that had this disk, and did not have [`crate::MEMBER_LABEL`] yet. Any other drained
    /// node without that label has joined so, because its disk was blank.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub new_nodes: BTreeSet<NodeId>,
    /// The node on whose disk an operator has restored data. A later node may have another disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_on: Option<NodeId>,
    /// For a new member that takes the place of dead ones: the member that had each owner's data.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub predecessors: BTreeMap<String, Address>,
}

/// Services with data on a disk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DataOwners {
    /// No leader has read the tasks yet.
    #[default]
    NotRead,
    Named(BTreeSet<String>),
    /// The cluster state has no space for their names, so each service with data counts.
    TooMany,
}

/// Order to join the Swarm as a drained node. A drain after the join would be slower than a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum JoinDrained {
    /// If no node has run on its disk. Only the machine can tell an erased disk from one that has
    /// lost only its Swarm state.
    IfBlank,
    Always,
}

impl JoinDrained {
    /// True if it applies to a machine whose disk `is_blank`.
    #[must_use]
    pub fn applies(self, is_blank: bool) -> bool {
        self == Self::Always || is_blank
    }
}

impl DiskRecord {
    /// False if no service had data on the disk.
    #[must_use]
    pub fn may_have_data(&self) -> bool {
        !matches!(&self.owners, DataOwners::Named(names) if names.is_empty())
    }

    /// Returns the services that wait for a decision if the disk is lost. `None` while they are
    /// unknown. A service that was removed still counts, because it may be deployed again.
    #[must_use]
    pub fn undecided(&self, workload: &Workload) -> Option<Vec<String>> {
        let services = || workload.services().iter();
        let mut names: Vec<&String> = match (&self.owners, workload) {
            (DataOwners::Named(names), _) => names.iter().collect(),
            (DataOwners::TooMany, Workload::Services(_)) => {
                let with_data = services().filter(|service| !service.data.is_empty());
                with_data.map(|service| &service.name).collect()
            }
            _ => return None,
        };
        let is_disposable =
            |service: &&SwarmService| service.data.is_empty() && service.data_label.is_some();
        names.retain(|name| {
            !self.decided.contains(*name)
                && !services()
                    .filter(is_disposable)
                    .any(|service| service.name == **name)
        });
        Some(names.into_iter().cloned().collect())
    }

    /// False if the disk is known to have no data that needs a decision.
    #[must_use]
    pub fn needs_decision(&self, workload: &Workload) -> bool {
        self.undecided(workload)
            .is_none_or(|names| !names.is_empty())
    }
}

impl ClusterState {
    /// Returns the records of the volume and the data volume of `member`, with their addresses.
    pub fn disks_of<'a>(
        &'a self,
        member: &'a Address,
    ) -> impl Iterator<Item = (&'a Address, &'a DiskRecord)> {
        let disks = self.disks.iter();
        disks
            .filter(move |(volume, _)| *volume == member || volume.owner().as_ref() == Some(member))
    }

    /// True if `member` has lost a disk, and Kit has not released its node yet.
    #[must_use]
    pub fn is_held(&self, member: &Address) -> bool {
        self.disks_of(member).any(|(_, record)| record.is_lost)
    }

    /// Returns the order for a new node of `member`. `None` if it has no data to wait for.
    #[must_use]
    pub fn join_drained(&self, member: &Address) -> Option<JoinDrained> {
        if self
            .disks_of(member)
            .any(|(_, record)| record.is_lost && record.may_have_data())
        {
            return Some(JoinDrained::Always);
        }
        self.disks
            .get(member)
            .is_some_and(DiskRecord::may_have_data)
            .then_some(JoinDrained::IfBlank)
    }

    /// Records that an operator has restored or given up the data of `owner` on `volume`. Without
    /// space, the member keeps waiting, and the release of other members frees that space.
    pub fn decide(&mut self, volume: &Address, owner: &str) {
        let is_begun = self
            .disks
            .get(volume)
            .is_some_and(|record| !record.decided.is_empty());
        let names = self.disks.values().flat_map(|record| &record.decided);
        if is_begun || names.map(|name| name.len() + 16).sum::<usize>() < DECISION_BYTES {
            let record = self.disks.entry(volume.clone()).or_default();
            record.decided.insert(owner.to_owned());
        }
    }

    /// Records that a held `member` has the data of `owner` again, on the disk of `node`.
    pub fn confirm_restored(&mut self, member: &Address, node: Option<&NodeId>, owner: &str) {
        let node = node.filter(|_| self.format >= RESTORED_ON_FORMAT);
        if let Some(node) = node {
            self.forget_restores_except_on(member, node);
        }
        for volume in [member.clone(), member.data_volume()] {
            if let Some(record) = self.disks.get_mut(&volume).filter(|record| record.is_lost) {
                record.restored_on = node.cloned().or(record.restored_on.take());
                self.decide(&volume, owner);
            }
        }
    }

    /// Ends the decisions about the disks of `member` if it was restored as another node than
    /// `node`. A held member always joins drained, so its join does not show a second loss.
    pub fn forget_restores_except_on(&mut self, member: &Address, node: &NodeId) {
        for volume in [member.clone(), member.data_volume()] {
            let record = self.disks.get(&volume);
            if record
                .and_then(|record| record.restored_on.as_ref())
                .is_some_and(|other| other != node)
            {
                self.reopen_decisions(&volume);
            }
        }
    }

    /// Ends the hold of `member`. The record of restored data stays, because Docker knows of that
    /// data only when a task has run on it.
    pub fn end_hold(&mut self, member: &Address) {
        let volumes = [member.clone(), member.data_volume()];
        self.disks.retain(|volume, record| {
            if !record.is_lost || !volumes.contains(volume) {
                return true;
            }
            *record = DiskRecord {
                owners: record.owners.clone(),
                restored_on: record.restored_on.clone(),
                ..DiskRecord::default()
            };
            record.restored_on.is_some()
        });
    }

    /// Ends the decisions about `volume`, because it is replaced again.
    pub fn reopen_decisions(&mut self, volume: &Address) {
        if let Some(record) = self.disks.get_mut(volume) {
            record.decided.clear();
            record.restored_on = None;
        }
    }
}
