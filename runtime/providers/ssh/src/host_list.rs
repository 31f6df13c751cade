//! Hosts of a cluster with their public keys. Only operators add hosts and mark them as removed.
//! Each manager has a copy, so that it needs no quorum.

use std::collections::BTreeMap;
use std::net::IpAddr;

use kit_model::{Address, ClusterUid};
use kit_system::process::is_plain;
use kit_system::ssh::SshLogin;
use serde::{Deserialize, Serialize};

/// An operator's change gives the list the next multiple of this as its version. The versions in
/// between are for the removal of hosts.
const OPERATOR_STEP: u64 = 10_000;

/// Hosts of a cluster. It has no secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HostList {
    pub(super) cluster: String,
    pub(super) uid: ClusterUid,
    /// Grows with each change. The copy with the highest one counts.
    pub(super) version: u64,
    pub(super) hosts: BTreeMap<IpAddr, HostEntry>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HostEntry {
    pub(super) address: Address,
    /// Login of operators, for a host that is no longer in the file.
    pub(super) login: SshLogin,
    /// User and port with which the managers log in.
    pub(super) user: String,
    pub(super) port: u16,
    /// Keys of its SSH server, which an operator read after `ssh` had verified the host.
    pub(super) host_keys: Vec<PublicKey>,
    /// Key with which it logs in to the other hosts. Only managers have one.
    pub(super) manager_key: Option<PublicKey>,
    /// Shell script that restarts it.
    pub(super) power: Option<String>,
    /// Version of the list at which the Swarm was started again without this manager. A machine
    /// from before must stop: it has the former Swarm.
    pub(super) fenced_at: u64,
    /// True if the revision that an operator prepared last does not have it. Without this mark, a
    /// host that the committed revision does not have may be one that is about to be added.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_removed: bool,
}

/// Public SSH key as `TYPE BASE64`. It cannot contain options or a second line, because a host may
/// report anything.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(try_from = "String")]
pub(super) struct PublicKey(String);

/// Text that is no [`PublicKey`].
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a public SSH key")]
pub(super) struct InvalidKey;

impl TryFrom<String> for PublicKey {
    type Error = InvalidKey;

    fn try_from(line: String) -> Result<Self, Self::Error> {
        let mut words = line.split_ascii_whitespace();
        let is_type = |word: &str| {
            ["ssh-", "ecdsa-"].iter().any(|it| word.starts_with(it)) && is_plain(word, "@")
        };
        match (words.next(), words.next()) {
            (Some(kind), Some(key)) if is_type(kind) && is_plain(key, "+/=") => {
                Ok(Self(format!("{kind} {key}")))
            }
            _ => Err(InvalidKey),
        }
    }
}

impl HostEntry {
    pub(super) const fn is_manager(&self) -> bool {
        self.manager_key.is_some()
    }
}

impl HostList {
    /// Raises the version for a change by an operator. It replaces a list from which the leader
    /// removed hosts at the same time. The leader then removes them again.
    pub(super) const fn raise_version(&mut self) {
        self.version = (self.version / OPERATOR_STEP + 1) * OPERATOR_STEP;
    }

    /// Removes the hosts with the mark `is_removed` for which `has_left` is true. Each raises the
    /// version by one, so that the shorter one of two such lists counts.
    pub(super) fn remove_hosts(&mut self, has_left: impl Fn(IpAddr, &HostEntry) -> bool) {
        let before = self.hosts.len();
        self.hosts
            .retain(|ip, host| !(host.is_removed && has_left(*ip, host)));
        self.version += (before - self.hosts.len()) as u64;
    }

    /// Returns the host of a member.
    pub(super) fn find(&self, address: &Address) -> Option<(IpAddr, &HostEntry)> {
        self.hosts
            .iter()
            .find(|(_, host)| host.address == *address)
            .map(|(ip, host)| (*ip, host))
    }

    /// Returns the IP addresses of the managers.
    pub(super) fn managers(&self) -> Vec<IpAddr> {
        self.hosts
            .iter()
            .filter(|(_, host)| host.is_manager())
            .map(|(ip, _)| *ip)
            .collect()
    }

    /// Returns the copy for the host at `ip`. A worker gets only itself and the managers, without
    /// power commands.
    pub(super) fn copy_for(&self, ip: IpAddr) -> Self {
        let mut copy = self.clone();
        if !self.hosts.get(&ip).is_some_and(HostEntry::is_manager) {
            copy.hosts
                .retain(|other, host| *other == ip || host.is_manager());
            copy.hosts.values_mut().for_each(|host| host.power = None);
        }
        copy
    }

    /// Returns the file `known_hosts` of a manager. Each host has its IP address as its alias.
    pub(super) fn known_hosts(&self) -> String {
        let lines = self.hosts.iter().flat_map(|(ip, host)| {
            host.host_keys
                .iter()
                .map(move |key| format!("{ip} {key}\n"))
        });
        lines.collect()
    }
}

#[cfg(test)]
pub(super) mod tests;
