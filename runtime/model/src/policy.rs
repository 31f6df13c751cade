//! Times and limits of the runtime.

use std::time::Duration;

use crate::spec::{GroupSpec, START_TIMEOUT};

/// Times and limits of planning. Scenarios and simulated clouds may shorten them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Policy {
    /// Duration of a lease, from the start of its write: enough for a batch of requests.
    pub lease_duration: Duration,
    /// Part of the lease that must be left when a request is sent, because the request needs time
    /// to leave the machine.
    pub lease_margin: Duration,
    /// Waiting time of a new leader from when it first saw the previous lease: the lease and a
    /// reserve for clocks of different speeds.
    pub takeover_wait: Duration,
    /// Interval at which a standby reads the cluster state.
    pub standby_every: Duration,
    /// Interval of observations while there is work.
    pub observe_every: Duration,
    /// A shorter one while a member is created or updated. `None` in a cloud, which limits the listings.
    pub observe_changes_every: Option<Duration>,
    /// Interval of observations while there is none.
    pub idle_every: Duration,
    /// Interval between two complete listings that together prove that a machine is gone. EC2
    /// listings lag by up to a minute.
    pub absence_interval: Duration,
    /// Time in which a request without an answer may still take effect. Signed requests expire
    /// after 5 minutes.
    pub settle_time: Duration,
    /// Time until a request counts as unanswered.
    pub call_timeout: Duration,
    /// Time after a change of the leader in which node states are not reliable.
    pub after_election: Duration,
    /// Time that a voter must be healthy after a failure, before another one may be disrupted. It is
    /// the longest time in which the Swarm reports a dead node as ready, with Docker's default
    /// heartbeat; see [`crate::SwarmOptions::for_heartbeat`].
    pub stable_for: Duration,
    /// Time that the tasks of a service must run before an update continues: the default of Docker's
    /// `update_config.monitor`.
    pub monitor_tasks_for: Duration,
    /// Time for the report of a node that Kit waits for. A node of an earlier version sends none.
    pub report_timeout: Duration,
    /// Time for the published ports to answer on a new node. Docker synchronizes its tables of
    /// services every 30 s.
    pub ports_timeout: Duration,
    /// Time after which the failures of a healthy member are reset.
    pub reset_failures_after: Duration,
    /// Time for a new machine to start and join, in a group without `start_timeout`.
    pub join_timeout: Duration,
    /// Time for a node to return after a reboot.
    pub reboot_timeout: Duration,
    /// Time for a host to answer after a restart. The self-test of a server takes minutes.
    pub host_boot_timeout: Duration,
    /// Shortest lifetime of a join ticket; see [`crate::Spec::ticket_lifetime`].
    pub ticket_lifetime: Duration,
    /// Number of failures in a row after which replacements of a member are paused.
    pub max_failures: u32,
    /// Percentage of unhealthy members in a group above which replacements are paused.
    pub mass_failure_percent: u32,
    /// Time without a leader before a quorum recovery.
    pub recovery_after: Duration,
    /// Interval between the turns of several controllers in a quorum recovery.
    pub recovery_stagger: Duration,
    /// Maximum number of open operations of workers, so that they fit into the cluster state.
    pub max_open_operations: usize,
    /// Maximum number of open batches, so that they fit into the cluster state.
    pub max_batches: usize,
    /// Maximum number of requests in one lease. At 100 ms each and ten at a time, they need half of
    /// it. A leader raises both numbers while its provider accepts all requests.
    pub max_requests: usize,
    /// First pause after a temporary error.
    pub backoff: Duration,
    /// Longest pause after temporary errors.
    pub backoff_max: Duration,
}

impl Policy {
    /// Returns the time for a new machine of `group` to start and join.
    #[must_use]
    pub fn start_timeout(&self, group: &GroupSpec) -> Duration {
        group.start_timeout.unwrap_or(self.join_timeout)
    }
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            lease_duration: Duration::from_secs(10),
            lease_margin: Duration::from_secs(1),
            takeover_wait: Duration::from_secs(15),
            standby_every: Duration::from_secs(2),
            observe_every: Duration::from_secs(2),
            observe_changes_every: None,
            idle_every: Duration::from_secs(5),
            absence_interval: Duration::from_mins(1),
            settle_time: Duration::from_mins(5),
            call_timeout: Duration::from_secs(30),
            after_election: Duration::from_mins(1),
            stable_for: Duration::from_secs(30),
            monitor_tasks_for: Duration::from_secs(5),
            report_timeout: Duration::from_secs(30),
            ports_timeout: Duration::from_secs(90),
            reset_failures_after: Duration::from_mins(10),
            join_timeout: START_TIMEOUT,
            reboot_timeout: Duration::from_mins(3),
            host_boot_timeout: Duration::from_mins(10),
            ticket_lifetime: Duration::from_mins(15),
            max_failures: 3,
            mass_failure_percent: 40,
            recovery_after: Duration::from_mins(1),
            recovery_stagger: Duration::from_mins(1),
            max_open_operations: 24,
            max_batches: 24,
            max_requests: 500,
            backoff: Duration::from_secs(5),
            backoff_max: Duration::from_mins(2),
        }
    }
}
