//! The options of `docker swarm update`, which change while a Swarm runs.

use std::time::Duration;

use kit_graph::{Properties, format_duration};

use crate::fields::{Parsed, duration, number, optional};

/// Docker's default time between two heartbeats of a node.
pub const DOCKER_HEARTBEAT: Duration = Duration::from_secs(5);

/// Options of a file or of a Swarm, with the names of Docker's flags. Kit leaves one alone that is
/// `None` in the file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SwarmOptions {
    pub dispatcher_heartbeat: Option<Duration>,
    /// Number of tasks of each replica. A negative one keeps all.
    pub task_history_limit: Option<i64>,
    pub cert_expiry: Option<Duration>,
    /// Number of entries of the Raft log.
    pub snapshot_interval: Option<u64>,
    /// Number of snapshots besides the newest one.
    pub max_snapshots: Option<u64>,
}

/// An option that a Swarm has with another value than the wanted one. Values are as in a file.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{field} {actual} -> {wanted}")]
pub struct OptionChange {
    pub field: &'static str,
    pub actual: String,
    pub wanted: String,
}

impl SwarmOptions {
    /// The options of a new Swarm.
    const DOCKER: Self = Self {
        dispatcher_heartbeat: Some(DOCKER_HEARTBEAT),
        task_history_limit: Some(5),
        cert_expiry: Some(Duration::from_hours(90 * 24)),
        snapshot_interval: Some(10_000),
        max_snapshots: Some(0),
    };

    /// Reads the fields of the managers' role.
    pub(crate) fn from_fields(fields: &Properties) -> Parsed<Self> {
        Ok(Self {
            dispatcher_heartbeat: optional(fields, "dispatcher_heartbeat", duration)?,
            task_history_limit: optional(fields, "task_history_limit", number)?,
            cert_expiry: optional(fields, "cert_expiry", duration)?,
            snapshot_interval: optional(fields, "snapshot_interval", number)?,
            max_snapshots: optional(fields, "max_snapshots", number)?,
        })
    }

    /// Returns the options to set in place of the `committed` ones. One that the file no longer has
    /// returns to Docker's default.
    #[must_use]
    pub fn replacing(self, committed: Self) -> Self {
        let docker = Self::DOCKER;
        Self {
            dispatcher_heartbeat: self.dispatcher_heartbeat.or(committed
                .dispatcher_heartbeat
                .and(docker.dispatcher_heartbeat)),
            task_history_limit: self
                .task_history_limit
                .or(committed.task_history_limit.and(docker.task_history_limit)),
            cert_expiry: self
                .cert_expiry
                .or(committed.cert_expiry.and(docker.cert_expiry)),
            snapshot_interval: self
                .snapshot_interval
                .or(committed.snapshot_interval.and(docker.snapshot_interval)),
            max_snapshots: self
                .max_snapshots
                .or(committed.max_snapshots.and(docker.max_snapshots)),
        }
    }

    /// Returns what a Swarm with the options `actual` must change to have these.
    #[must_use]
    pub fn changes_from(self, actual: Self) -> Vec<OptionChange> {
        let pairs = self.texts().into_iter().zip(actual.texts());
        let changes = pairs.filter_map(|((field, wanted), (_, actual))| {
            let (wanted, actual) = (wanted?, actual.unwrap_or_else(|| "none".to_owned()));
            (wanted != actual).then_some(OptionChange {
                field,
                actual,
                wanted,
            })
        });
        changes.collect()
    }

    fn texts(self) -> [(&'static str, Option<String>); 5] {
        [
            (
                "dispatcher_heartbeat",
                self.dispatcher_heartbeat.map(format_duration),
            ),
            (
                "task_history_limit",
                self.task_history_limit.map(|it| it.to_string()),
            ),
            ("cert_expiry", self.cert_expiry.map(format_duration)),
            (
                "snapshot_interval",
                self.snapshot_interval.map(|it| it.to_string()),
            ),
            ("max_snapshots", self.max_snapshots.map(|it| it.to_string())),
        ]
    }

    /// Extends a time that depends on Docker's default heartbeat. Half of it is a reserve, and half
    /// grows with the heartbeat. So 30 s become three heartbeats and 15 s: SwarmKit's dispatcher
    /// reports a node as down after three, and after six if an election has made it unknown.
    #[must_use]
    pub fn for_heartbeat(&self, time: Duration) -> Duration {
        match self.dispatcher_heartbeat {
            Some(heartbeat) if heartbeat > DOCKER_HEARTBEAT => {
                let [half, own, usual] = [time / 2, heartbeat, DOCKER_HEARTBEAT].map(crate::millis);
                Duration::from_millis(half + half.saturating_mul(own) / usual)
            }
            _ => time,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_option_returns_to_the_default_and_others_stay() {
        let committed = SwarmOptions {
            task_history_limit: Some(2),
            ..SwarmOptions::default()
        };
        let actual = SwarmOptions {
            max_snapshots: Some(3),
            ..committed
        };
        let changes = SwarmOptions::default()
            .replacing(committed)
            .changes_from(actual);
        assert_eq!(
            Vec::from_iter(changes.iter().map(ToString::to_string)),
            ["task_history_limit 2 -> 5"]
        );
    }
}
