//! Hosts of a cluster with their public keys. Only operators add hosts and mark them as removed.
//! Each manager has a copy, so that it needs no quorum.

use std::collections::BTreeMap;
use std::fmt;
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct PublicKey(String);

impl TryFrom<String> for PublicKey {
    type Error = &'static str;

    fn try_from(line: String) -> Result<Self, Self::Error> {
        let mut words = line.split_ascii_whitespace();
        let is_type = |word: &str| {
            ["ssh-", "ecdsa-"].iter().any(|it| word.starts_with(it)) && is_plain(word, "@")
        };
        match (words.next(), words.next()) {
            (Some(kind), Some(key)) if is_type(kind) && is_plain(key, "+/=") => {
                Ok(Self(format!("{kind} {key}")))
            }
            _ => Err("expected a public SSH key"),
        }
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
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
pub(super) mod tests {
    use super::*;

    pub(crate) fn ip(last: u8) -> IpAddr {
        [10, 0, 0, last].into()
    }

    /// A manager at 10.0.0.1, and workers at 10.0.0.2 and 10.0.0.3.
    pub(crate) fn three_hosts() -> HostList {
        let key = |text: &str| PublicKey::try_from(format!("ssh-ed25519 {text}")).unwrap();
        let host = |(last, address): (u8, &str)| {
            let entry = HostEntry {
                address: address.into(),
                login: SshLogin::direct(&ip(last).to_string(), None, None).unwrap(),
                user: "admin".to_owned(),
                port: 22,
                host_keys: vec![key(&format!("HOST{last}"))],
                manager_key: address.starts_with("managers.").then(|| key("MANAGER")),
                power: Some("ipmitool".to_owned()),
                fenced_at: 0,
                is_removed: false,
            };
            (ip(last), entry)
        };
        let hosts = [(1, "managers.m1"), (2, "workers.w1"), (3, "workers.w2")]
            .map(host)
            .into();
        HostList {
            cluster: "shop".to_owned(),
            uid: "u".into(),
            version: 1,
            hosts,
        }
    }

    #[test]
    fn key_has_no_comment_option_or_second_line() {
        let parsed = |text: &str| {
            PublicKey::try_from(text.to_owned())
                .map(|key| key.to_string())
                .ok()
        };
        assert_eq!(
            parsed("ssh-ed25519 AAAA+/= root@m1\n* ssh-rsa BBBB").as_deref(),
            Some("ssh-ed25519 AAAA+/=")
        );
        assert_eq!(parsed("restrict ssh-ed25519 AAAA"), None);
        assert_eq!(parsed("ssh-ed25519"), None);
    }

    #[test]
    fn only_marked_hosts_are_removed_and_an_operator_wins_a_race() {
        let mut list = three_hosts();
        list.hosts
            .entry(ip(2))
            .and_modify(|host| host.is_removed = true);
        let (mut by_leader, mut by_operator) = (list.clone(), list.clone());
        by_leader.remove_hosts(|_, _| true);
        by_operator.raise_version();
        assert_eq!(
            Vec::from_iter(by_leader.hosts.keys().copied()),
            [ip(1), ip(3)]
        );
        assert!(list.version < by_leader.version && by_leader.version < by_operator.version);
    }

    #[test]
    fn worker_gets_no_other_worker_and_no_power_command() {
        let list = three_hosts();
        assert_eq!(list.copy_for(ip(1)), list);
        let copy = list.copy_for(ip(2));
        assert_eq!(Vec::from_iter(copy.hosts.keys().copied()), [ip(1), ip(2)]);
        assert!(copy.hosts.values().all(|host| host.power.is_none()));
    }

    #[test]
    fn list_with_a_jump_host_is_refused() {
        let mut list = serde_json::to_value(three_hosts()).unwrap();
        assert_eq!(
            serde_json::from_value::<HostList>(list.clone()).unwrap(),
            three_hosts()
        );
        list["hosts"]["10.0.0.2"]["login"]["jump"] = "a b".into();
        assert!(serde_json::from_value::<HostList>(list).is_err());
    }
}
