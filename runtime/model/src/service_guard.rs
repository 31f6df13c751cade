//! The part of the cluster state with which any leader can tell whether an update harms a service.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::ClusterState;
use crate::identity::{Address, ContentHash, MachineId};

/// Maximum number of services that are recorded as broken. Each has 13 bytes. An update waits for
/// further ones, and then stops.
const MAX_EXCUSED: usize = 100;

/// Length of the hash that replaces the name of a service.
const KEY_CHARS: usize = 8;

/// Maximum number of recorded consents. Each has up to 27 bytes. A change with more waits for the
/// next consent once it has used these.
const MAX_CONSENTS: usize = 150;

/// Record of the running update or scale-down. Its size depends on neither nodes nor healthy
/// services.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServiceGuard {
    /// Number of tasks that each service may lack, because it did before the current wave. The keys
    /// are hashes of names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub excused: BTreeMap<String, u32>,
    /// True if an operator has allowed drains that may end a service permanently. It lasts until
    /// the cluster is up to date.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_end: bool,
    /// Data that an operator has given up. Each entry joins the hashes of an address, of an owner, and
    /// for a deletion of a machine. Before format 18 it had only the owner, which matches nothing.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub may_lose: BTreeSet<String>,
    /// Failed machines that Kit does not delete, with the services and containers whose data they
    /// have. Docker forgets the tasks of a node that stays down.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub kept: BTreeMap<MachineId, Vec<String>>,
    /// True while a service may have a [`crate::Pin`], so that each leader looks for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pinning: bool,
    /// True while a service may have Kit's temporary settings for a move, so that each leader looks
    /// for them and restores the service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub moving: bool,
    /// The harm that has stopped all voluntary disruptions. A resume or a new revision continues
    /// them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stopped: Option<ServiceHarm>,
}

/// Harm that an operator allows for one change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Consent {
    /// True if services may be left without a node, or end permanently.
    pub outage: bool,
    /// Services and containers whose data may be deleted or left behind.
    pub data_loss: BTreeSet<String>,
    /// The losses of those that the operator was shown. The consent covers no others.
    #[serde(skip)]
    pub losses: Vec<DataLoss>,
}

/// Loss of the data that one service or container has on one disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataLoss {
    /// Name of the service or container.
    pub owner: String,
    /// First address of the member, slot or data volume.
    pub address: Address,
    pub kind: LossKind,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LossKind {
    /// The root disk of this machine is deleted.
    Deleted(MachineId),
    /// The disk stays, and the owner starts on another node.
    LeftBehind,
    /// The member gets an empty or older volume, on which the owner starts.
    Replaced,
}

/// Service that did not recover in time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceHarm {
    /// Member or slot whose drain or update was waiting for it.
    pub address: Address,
    /// Its state at the end of that time.
    pub shortage: ServiceShortage,
}

/// Service that lacks tasks, or whose tasks fail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceShortage {
    /// Name of the service.
    pub service: String,
    /// Tasks that run, healthy, on a ready node.
    pub running: u32,
    /// Tasks that it should have.
    pub wanted: u32,
    /// Docker's reason. `None` while tasks only need time to start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}

impl Consent {
    /// True if it allows nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl ServiceGuard {
    /// True if it records nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the number of tasks that a service may lack. `None` if it was healthy before the
    /// wave.
    #[must_use]
    pub fn excused(&self, service: &str) -> Option<u32> {
        if self.excused.is_empty() {
            None
        } else {
            self.excused.get(&key_of(service)).copied()
        }
    }

    /// True if `owner` may start away from its data on `address`.
    #[must_use]
    pub fn may_leave(&self, owner: &str, address: &Address) -> bool {
        if self.may_lose.is_empty() {
            return false;
        }
        let key = consent_key(owner, address, None);
        self.may_lose.iter().any(|entry| entry.starts_with(&key))
    }

    /// Like [`Self::may_leave`], but a consent to the deletion of a disk does not count. It may be
    /// meant for the copy that a move leaves there.
    #[must_use]
    pub fn may_leave_behind(&self, owner: &str, address: &Address) -> bool {
        self.may_lose.contains(&consent_key(owner, address, None))
    }

    /// True if the data of `owner` may be deleted with this machine of `address`.
    #[must_use]
    pub fn may_delete(&self, owner: &str, address: &Address, machine: &MachineId) -> bool {
        !self.may_lose.is_empty()
            && self
                .may_lose
                .contains(&consent_key(owner, address, Some(machine)))
    }

    /// Ends the consents to delete data of `owner` with a machine of `address` other than these.
    pub fn end_used_consents<'a>(
        &mut self,
        owner: &str,
        address: &Address,
        machines: impl Iterator<Item = &'a MachineId>,
    ) {
        let key = consent_key(owner, address, None);
        let open =
            Vec::from_iter(machines.map(|machine| consent_key(owner, address, Some(machine))));
        self.may_lose
            .retain(|entry| !entry.starts_with(&key) || *entry == key || open.contains(entry));
    }

    /// Ends the consents for all members and slots except those that are `changing`.
    pub fn retain_consents(&mut self, changing: impl Iterator<Item = Address>) {
        let keys = BTreeSet::from_iter(changing.map(|address| key_of(address.as_str())));
        self.may_lose
            .retain(|entry| entry.get(..KEY_CHARS).is_some_and(|key| keys.contains(key)));
    }

    /// Records that a service may lack `tasks`, if there is space for it.
    pub fn excuse(&mut self, service: &str, tasks: u32) {
        let key = key_of(service);
        if self.excused.len() < MAX_EXCUSED || self.excused.contains_key(&key) {
            self.excused.insert(key, tasks);
        }
    }
}

impl ClusterState {
    /// Records the consent of an operator.
    pub fn allow(&mut self, consent: &Consent) {
        self.guard.may_end |= consent.outage;
        for DataLoss {
            owner,
            address,
            kind,
        } in &consent.losses
        {
            let machine = match kind {
                LossKind::Deleted(machine) => Some(machine),
                LossKind::LeftBehind => None,
                LossKind::Replaced => {
                    self.decide(address, owner);
                    continue;
                }
            };
            if self.guard.may_lose.len() < MAX_CONSENTS {
                self.guard
                    .may_lose
                    .insert(consent_key(owner, address, machine));
            }
        }
    }

    /// True if an operator has consented to `loss`.
    #[must_use]
    pub fn allows(&self, loss: &DataLoss) -> bool {
        let DataLoss {
            owner,
            address,
            kind,
        } = loss;
        match kind {
            LossKind::Deleted(machine) => self.guard.may_delete(owner, address, machine),
            LossKind::LeftBehind => self.guard.may_leave(owner, address),
            LossKind::Replaced => self
                .disks
                .get(address)
                .is_some_and(|record| record.decided.contains(owner)),
        }
    }
}

fn consent_key(owner: &str, address: &Address, machine: Option<&MachineId>) -> String {
    let names = [address.as_str(), owner].into_iter();
    names
        .chain(machine.map(MachineId::as_str))
        .map(key_of)
        .collect()
}

fn key_of(service: &str) -> String {
    ContentHash::of(&[service.as_bytes()])
        .as_str()
        .chars()
        .rev()
        .take(KEY_CHARS)
        .collect()
}

impl fmt::Display for ServiceShortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            service,
            running,
            wanted,
            why,
        } = self;
        match why {
            Some(why) if running >= wanted => write!(f, "service {service} runs, but {why}"),
            Some(why) => write!(
                f,
                "service {service} has {running} of {wanted} tasks ({why})"
            ),
            None => write!(f, "service {service} has {running} of {wanted} tasks"),
        }
    }
}
