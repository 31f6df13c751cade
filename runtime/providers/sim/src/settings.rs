//! Settings of the simulated cloud and Swarm. The defaults are measurements of real ones where
//! available.

use std::time::Duration;

use kit_graph::{Instance, Value, parse_duration};
use kit_model::{millis, serde_millis};
use serde::{Deserialize, Serialize};

use crate::random::Random;

/// Range of a random duration in milliseconds, both ends included.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    #[serde(rename = "from_ms", with = "serde_millis")]
    pub min: Duration,
    #[serde(rename = "to_ms", with = "serde_millis")]
    pub max: Duration,
}

impl Span {
    /// Creates the range from `min` to `max` milliseconds.
    #[must_use]
    pub const fn from_millis(min: u64, max: u64) -> Self {
        Self {
            min: Duration::from_millis(min),
            max: Duration::from_millis(max),
        }
    }

    pub(crate) fn pick(self, random: &mut Random) -> Duration {
        let spread = millis(self.max.saturating_sub(self.min));
        self.min + Duration::from_millis(random.below(spread + 1))
    }
}

/// Settings of the simulated cloud.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SimSettings {
    /// Region, as returned by data sources.
    pub region: String,
    /// Time from the creation or start of a machine until it runs.
    pub pending_time: Duration,
    /// Time from running with its volume attached until Docker and the controller are up.
    pub boot_time: Duration,
    /// Time to stop a machine.
    pub stop_time: Duration,
    /// Time to terminate a machine and release its IP address.
    pub shutdown_time: Duration,
    /// Time that a terminated machine stays listed. On EC2, about an hour.
    pub forget_after: Duration,
    pub volume_time: Duration,
    /// Time to attach a volume.
    pub attach_time: Duration,
    /// Time to detach a volume.
    pub detach_time: Duration,
    /// Time to create a network.
    pub resource_time: Duration,
    /// Permille of terminated machines that release their volume. The other ones keep it until a
    /// forced detach.
    pub freed_permille: u32,
    /// Maximum random increase of these times, in percent.
    pub jitter_percent: u32,
    /// True if machines without a fixed IP address get a random free one, as on EC2, instead of the
    /// next one. Addresses that another machine requested before are preferred, because this rare
    /// case on EC2 causes conflicts.
    pub random_addresses: bool,
    /// Maximum number of machines.
    pub capacity: u32,
    /// Maximum delay of listings: new resources may be missing, and changed ones may show their
    /// previous state. At most half a minute, so that two listings a minute apart prove absence.
    pub listing_lag: Duration,
    /// True if listings are strongly consistent. Faults then cannot delay them.
    pub strong_listings: bool,
    /// Lifetime of idempotency tokens. On EC2, at least a day.
    pub token_lifetime: Duration,
    /// True for a cloud without idempotency tokens; see [`Self::remove_tokens`].
    pub creates_in_steps: bool,
    /// Time from the loss of the leader to the next election. Measured on Docker Engines: 10 to 20
    /// s.
    pub election: Span,
    /// Time from the return of a majority to an election.
    pub re_election: Span,
    /// Time that a partitioned leader continues to report itself as leader. Measured: 11 to 20 s.
    pub claim: Span,
    /// Time that a thawed leader, or a partitioned follower, uses its outdated state.
    pub belief: Span,
    /// Time after an election until a responding node is no longer unknown.
    pub unknown_for: Duration,
    /// Time after an election in which the reachability of managers is unknown. 0 by default.
    pub reachability_unknown_for: Duration,
    /// Time from a node's first heartbeat until it is ready.
    pub ready_after: Duration,
    /// Time without heartbeats until a node is down.
    pub down: Span,
    /// Time until the leader reports a manager as unreachable.
    pub unreachable_after: Duration,
    /// Time until a changed role takes effect in the Raft group.
    pub role_time: Duration,
    /// Time until a new node tries to join again.
    pub join_time: Duration,
    /// Lifetime of a join ticket, from the commit of its operation.
    pub ticket_lifetime: Duration,
    /// Permille of uncommitted writes of a partitioned leader that the next leader commits.
    pub late_commit_permille: u32,
    /// Tasks on each active node.
    pub tasks_per_node: u32,
    /// Time until the last task has left a drained node.
    pub task_stop_time: Duration,
}

impl Default for SimSettings {
    fn default() -> Self {
        Self {
            region: "sim-1".to_owned(),
            pending_time: Duration::from_secs(2),
            boot_time: Duration::from_secs(1),
            stop_time: Duration::from_secs(2),
            shutdown_time: Duration::from_secs(3),
            forget_after: Duration::from_hours(1),
            volume_time: Duration::from_millis(500),
            attach_time: Duration::from_millis(500),
            detach_time: Duration::from_millis(500),
            resource_time: Duration::from_millis(300),
            freed_permille: 700,
            jitter_percent: 20,
            random_addresses: false,
            capacity: 100_000,
            listing_lag: Duration::ZERO,
            strong_listings: true,
            token_lifetime: Duration::from_hours(24),
            creates_in_steps: false,
            election: Span::from_millis(11_000, 20_000),
            re_election: Span::from_millis(2_000, 5_000),
            claim: Span::from_millis(11_000, 20_000),
            belief: Span::from_millis(200, 1_500),
            unknown_for: Duration::from_secs(5),
            reachability_unknown_for: Duration::ZERO,
            ready_after: Duration::from_secs(1),
            down: Span::from_millis(15_000, 30_000),
            unreachable_after: Duration::from_secs(5),
            role_time: Duration::from_secs(3),
            join_time: Duration::from_millis(500),
            ticket_lifetime: Duration::from_mins(15),
            late_commit_permille: 500,
            tasks_per_node: 2,
            task_stop_time: Duration::from_secs(8),
        }
    }
}

/// Maximum delay of listings: half of the interval between two listings that
/// together prove absence.
const MAX_LISTING_LAG: Duration = Duration::from_secs(30);

/// Invalid field of a `sim.Provider`.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    #[error("{0}: {1}")]
    Duration(&'static str, kit_graph::QuantityError),
    #[error("listing_lag: the maximum is {} s", MAX_LISTING_LAG.as_secs())]
    ListingLag,
    #[error("capacity {0} is out of range")]
    Capacity(i64),
}

impl SimSettings {
    /// Returns the settings of a `sim.Provider`. Missing fields have their default.
    ///
    /// # Errors
    /// When a field has an invalid value, which the standard library prevents.
    pub fn from_provider(provider: &Instance) -> Result<Self, SettingsError> {
        let mut settings = Self::default();
        let fields = &provider.properties;
        for (name, time) in [
            ("pending", &mut settings.pending_time),
            ("shutdown", &mut settings.shutdown_time),
            ("listing_lag", &mut settings.listing_lag),
        ] {
            if let Some(value) = fields.get(name).filter(|value| **value != Value::Null) {
                let text = value.as_str().unwrap_or_default();
                *time =
                    parse_duration(text).map_err(|error| SettingsError::Duration(name, error))?;
            }
        }
        if settings.listing_lag > MAX_LISTING_LAG {
            return Err(SettingsError::ListingLag);
        }
        settings.strong_listings = settings.listing_lag.is_zero();
        if let Some(region) = fields.get("region").and_then(|value| value.as_str()) {
            region.clone_into(&mut settings.region);
        }
        if let Some(capacity) = fields.get("capacity").and_then(|value| value.as_int()) {
            settings.capacity =
                u32::try_from(capacity).map_err(|_| SettingsError::Capacity(capacity))?;
        }
        Ok(settings)
    }

    /// Makes this a cloud like Docker or Incus: it has unique names instead of idempotency tokens,
    /// a creation takes several requests, deleted machines vanish, and listings never lag.
    pub const fn remove_tokens(&mut self) {
        (self.creates_in_steps, self.strong_listings) = (true, true);
        [self.token_lifetime, self.forget_after, self.listing_lag] = [Duration::ZERO; 3];
    }

    /// Divides all times by `pace`, except lifetimes: of tickets, tokens and terminated machines.
    pub fn speed_up(&mut self, pace: u32) {
        let shorten = |time: &mut Duration| {
            *time = Duration::from_millis(millis(*time / pace).max(1));
        };
        for time in [
            &mut self.pending_time,
            &mut self.boot_time,
            &mut self.stop_time,
            &mut self.shutdown_time,
            &mut self.volume_time,
            &mut self.attach_time,
            &mut self.detach_time,
            &mut self.resource_time,
            &mut self.unknown_for,
            &mut self.ready_after,
            &mut self.unreachable_after,
            &mut self.role_time,
            &mut self.join_time,
            &mut self.task_stop_time,
        ] {
            shorten(time);
        }
        for span in [
            &mut self.election,
            &mut self.re_election,
            &mut self.claim,
            &mut self.belief,
            &mut self.down,
        ] {
            shorten(&mut span.min);
            shorten(&mut span.max);
        }
    }
}
