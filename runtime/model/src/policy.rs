//! Times and limits of the runtime.

use crate::spec::{GroupSpec, START_TIMEOUT_MS};

/// Times and limits of planning. Scenarios and simulated clouds may shorten them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Policy {
    /// Duration of a lease, from the start of its write: enough for a batch of requests.
    pub lease_ms: u64,
    /// Part of the lease that must be left when a request is sent, because the request needs time
    /// to leave the machine.
    pub lease_margin_ms: u64,
    /// Waiting time of a new leader from when it first saw the previous lease: the lease and a
    /// reserve for clocks of different speeds.
    pub takeover_ms: u64,
    /// Interval at which a standby reads the cluster state.
    pub standby_every_ms: u64,
    /// Interval of observations while there is work.
    pub observe_every_ms: u64,
    /// Interval of observations while there is none.
    pub idle_every_ms: u64,
    /// Interval between two complete listings that together prove that a machine is gone. EC2
    /// listings lag by up to a minute.
    pub absence_ms: u64,
    /// Time in which a request without an answer may still take effect. Signed requests expire
    /// after 5 minutes.
    pub settle_ms: u64,
    /// Time until a request counts as unanswered.
    pub call_timeout_ms: u64,
    /// Time after a change of the leader in which node states are not reliable.
    pub after_election_ms: u64,
    /// Time that a member must be healthy before another one may be disrupted.
    pub stable_ms: u64,
    /// Time after which the failures of a healthy member are reset.
    pub reset_failures_ms: u64,
    /// Time for a new machine to start and join, in a group without `start_timeout`.
    pub join_ms: u64,
    /// Time for a node to return after a reboot.
    pub reboot_ms: u64,
    /// Time for a host to answer after a restart. The self-test of a server takes minutes.
    pub host_boot_ms: u64,
    /// Shortest lifetime of a join ticket; see [`crate::Spec::ticket_lifetime_ms`].
    pub ticket_ms: u64,
    /// Number of failures in a row after which replacements of a member are paused.
    pub max_failures: u32,
    /// Percentage of unhealthy members in a group above which replacements are paused.
    pub mass_failure_percent: u32,
    /// Time without a leader before a quorum recovery.
    pub recovery_after_ms: u64,
    /// Interval between the turns of several controllers in a quorum recovery.
    pub recovery_stagger_ms: u64,
    /// Maximum number of open operations of workers, so that they fit into the cluster state.
    pub max_open_operations: usize,
    /// Maximum number of open batches, so that they fit into the cluster state.
    pub max_batches: usize,
    /// Maximum number of requests in one lease. At 100 ms each and ten at a time, they need half of
    /// it.
    pub max_requests: usize,
    /// First pause after a temporary error.
    pub backoff_ms: u64,
    /// Longest pause after temporary errors.
    pub backoff_max_ms: u64,
}

impl Policy {
    /// Returns the time for a new machine of `group` to start and join.
    #[must_use]
    pub fn start_timeout_ms(&self, group: &GroupSpec) -> u64 {
        group.start_timeout_ms.unwrap_or(self.join_ms)
    }
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            lease_ms: 10_000,
            lease_margin_ms: 1_000,
            takeover_ms: 15_000,
            standby_every_ms: 2_000,
            observe_every_ms: 2_000,
            idle_every_ms: 5_000,
            absence_ms: 60_000,
            settle_ms: 300_000,
            call_timeout_ms: 30_000,
            after_election_ms: 60_000,
            stable_ms: 30_000,
            reset_failures_ms: 600_000,
            join_ms: START_TIMEOUT_MS,
            reboot_ms: 180_000,
            host_boot_ms: 600_000,
            ticket_ms: 900_000,
            max_failures: 3,
            mass_failure_percent: 40,
            recovery_after_ms: 60_000,
            recovery_stagger_ms: 60_000,
            max_open_operations: 24,
            max_batches: 24,
            max_requests: 500,
            backoff_ms: 5_000,
            backoff_max_ms: 120_000,
        }
    }
}
