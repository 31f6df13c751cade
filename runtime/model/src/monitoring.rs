//! Settings for notifications, metrics and unused images, and the record of sent notifications.
//! The planner uses none of them.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use kit_graph::Script;
use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// Maximum number of open alerts. Further ones are sent when others have ended.
pub const MAX_OPEN_ALERTS: usize = 300;

/// Maximum number of ended alerts that are kept. They correct the record of a manager that was off.
const MAX_ENDED_ALERTS: usize = 300;

/// Time for which an ended alert is kept.
const ENDED_ALERT_LIFETIME: Duration = Duration::from_hours(30 * 24);

/// Settings from the roles of a revision.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Monitoring {
    /// The managers' script `notify`.
    pub notify: Option<Arc<Script>>,
    pub(crate) metrics_port: Option<u16>,
    pub(crate) metrics_ip: Option<IpAddr>,
    /// Disk usage in percent above which machines remove unused images, by group.
    pub prune_images_above: BTreeMap<String, u32>,
    /// Readiness port of each group.
    pub readiness: BTreeMap<String, Option<crate::Readiness>>,
    /// Floating IPs of each group that has some.
    pub floating_ips: BTreeMap<String, Vec<crate::FloatingIp>>,
    /// Public SSH keys of operators, one line each.
    pub authorized_keys: Vec<String>,
    /// True if members ask for the settings of their backups.
    pub has_repository: bool,
}

impl Monitoring {
    /// Returns the hash by which a machine reports its [`Self::authorized_keys`].
    #[must_use]
    pub fn hash_of_keys(keys: &[String]) -> crate::ContentHash {
        crate::ContentHash::of(&Vec::from_iter(keys.iter().map(String::as_bytes)))
    }

    /// Returns the address at which the manager with the IP address `own` serves its metrics to
    /// other machines.
    #[must_use]
    pub fn metrics_address(&self, own: IpAddr) -> Option<SocketAddr> {
        Some((self.metrics_ip.unwrap_or(own), self.metrics_port?).into())
    }
}

/// A problem, and what a person can do about it. The end of its alert repeats only the problem.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{problem}{}{advice}", if advice.is_empty() { "" } else { ". " })]
pub struct Finding {
    pub problem: String,
    /// Empty if there is none.
    pub advice: String,
}

impl From<String> for Finding {
    fn from(problem: String) -> Self {
        Self {
            problem,
            advice: String::new(),
        }
    }
}

/// Last notification about one alert.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct SentAlert {
    /// Number of notifications about it. Of two copies, that with the higher number counts.
    count: u64,
    at: Timestamp,
    /// Its message, without advice. None once it has ended.
    message: Option<String>,
}

/// Record of the notifications that the managers have sent, by the key of the alert.
///
/// Managers exchange it directly, and not through the Swarm, because it must work without a quorum.
/// Copies can be merged in any order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SentAlerts(BTreeMap<String, SentAlert>);

impl SentAlerts {
    /// Returns the key and the message of each alert that was sent and has not ended.
    pub fn open(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.0.iter();
        all.filter_map(|(key, sent)| Some((key.as_str(), sent.message.as_deref()?)))
    }

    #[must_use]
    pub fn is_open(&self, key: &str) -> bool {
        self.0.get(key).is_some_and(|sent| sent.message.is_some())
    }

    /// Records the start of an alert with its message, or its end without one.
    pub fn record(&mut self, key: &str, message: Option<String>, at: Timestamp) {
        let count = self.0.get(key).map_or(0, |sent| sent.count);
        let count = count.saturating_add(1);
        self.0
            .insert(key.to_owned(), SentAlert { count, at, message });
    }

    /// Adds what another manager knows, and forgets the oldest ended alerts.
    pub fn merge(&mut self, other: Self, now: Timestamp) {
        for (key, theirs) in other.0 {
            if self.0.get(&key).is_none_or(|ours| *ours < theirs) {
                self.0.insert(key, theirs);
            }
        }
        let ended = self.0.iter().filter(|(_, sent)| sent.message.is_none());
        let mut ended: Vec<_> = ended.map(|(key, sent)| (sent.at, key.clone())).collect();
        ended.sort();
        for (newer, (at, key)) in ended.iter().rev().enumerate() {
            if newer >= MAX_ENDED_ALERTS || now - *at > ENDED_ALERT_LIFETIME {
                self.0.remove(key);
            }
        }
    }
}

/// Rank of a manager by its view of the cluster. The highest one sends the notifications.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NotifierRank {
    /// It has no script, or lacks the script's secrets.
    #[default]
    Unable,
    /// Its Docker knows no Swarm leader.
    WithoutLeader,
    Follower,
    Leader,
}

/// State of notifications on one manager, as the managers exchange it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotifierState {
    pub rank: NotifierRank,
    pub sent: SentAlerts,
    /// Error of the last run of the script, on the manager that sends.
    pub failure: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_millis(1000);

    #[test]
    fn merge_keeps_the_later_notification_in_any_order() {
        let mut was_off = SentAlerts::default();
        was_off.record("node workers.w1", Some("down".to_owned()), NOW);
        let mut leader = was_off.clone();
        // Its clock is behind.
        leader.record("node workers.w1", None, Timestamp::ZERO);
        was_off.record("no-leader", Some("no leader".to_owned()), NOW);

        let (mut one, mut other) = (leader.clone(), was_off.clone());
        one.merge(was_off, NOW);
        other.merge(leader, NOW);
        assert_eq!(one, other);
        assert_eq!(Vec::from_iter(one.open()), [("no-leader", "no leader")]);
    }

    #[test]
    fn ended_alerts_are_limited_and_open_ones_stay() {
        let mut sent = SentAlerts::default();
        sent.record("open", Some("down".to_owned()), Timestamp::ZERO);
        for number in 0..2 * MAX_ENDED_ALERTS {
            sent.record(&number.to_string(), None, NOW);
        }
        sent.merge(SentAlerts::default(), NOW);
        assert_eq!(sent.0.len(), MAX_ENDED_ALERTS + 1);
        sent.merge(SentAlerts::default(), NOW + 2 * ENDED_ALERT_LIFETIME);
        assert_eq!(Vec::from_iter(sent.0.keys()), ["open"]);
    }
}
