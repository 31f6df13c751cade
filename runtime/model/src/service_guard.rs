//! The part of the cluster state with which any leader can tell whether an update harms a service.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::identity::{Address, ContentHash, MachineId};

/// Maximum number of services that are recorded as broken. Each has 13 bytes. An update waits for
/// further ones, and then stops.
const MAX_EXCUSED: usize = 100;

/// Length of the hash that replaces the name of a service.
const KEY_CHARS: usize = 8;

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
    /// Hashes of the names in [`Consent::data_loss`]. They last until the cluster is up to date.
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

    /// Records the consent of an operator.
    pub fn allow(&mut self, consent: &Consent) {
        self.may_end |= consent.outage;
        self.may_lose
            .extend(consent.data_loss.iter().map(|name| key_of(name)));
    }

    pub fn withdraw_consent(&mut self, name: &str) {
        self.may_lose.remove(&key_of(name));
    }

    /// True if an operator has given up the data of this service or container.
    #[must_use]
    pub fn may_lose_data_of(&self, name: &str) -> bool {
        !self.may_lose.is_empty() && self.may_lose.contains(&key_of(name))
    }

    /// Records that a service may lack `tasks`, if there is space for it.
    pub fn excuse(&mut self, service: &str, tasks: u32) {
        let key = key_of(service);
        if self.excused.len() < MAX_EXCUSED || self.excused.contains_key(&key) {
            self.excused.insert(key, tasks);
        }
    }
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
