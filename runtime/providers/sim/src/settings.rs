//! Settings of the simulated cloud and Swarm. The defaults are measurements of real ones where
//! available.

use kit_graph::{Instance, parse_duration_ms};
use serde::{Deserialize, Serialize};

use crate::random::Random;

/// Range of a random duration in milliseconds, both ends included.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// Minimum.
    pub from_ms: u64,
    /// Maximum.
    pub to_ms: u64,
}

impl Span {
    /// Creates the range from `from_ms` to `to_ms`.
    #[must_use]
    pub const fn new(from_ms: u64, to_ms: u64) -> Self {
        Self { from_ms, to_ms }
    }

    pub(crate) fn pick(self, random: &mut Random) -> u64 {
        self.from_ms + random.below(self.to_ms.saturating_sub(self.from_ms) + 1)
    }
}

/// Settings of the simulated cloud. Times are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimSettings {
    /// Region, as returned by data sources.
    pub region: String,
    /// Zones of the region.
    pub zones: Vec<String>,
    /// Time from the creation or start of a machine until it runs.
    pub pending_ms: u64,
    /// Time from running with its volume attached until Docker and the controller are up.
    pub boot_ms: u64,
    /// Time to stop a machine.
    pub stop_ms: u64,
    /// Time to terminate a machine and release its IP address.
    pub shutdown_ms: u64,
    /// Time that a terminated machine stays listed. On EC2, about an hour.
    pub forget_ms: u64,
    /// Time to create a volume.
    pub volume_ms: u64,
    /// Time to attach a volume.
    pub attach_ms: u64,
    /// Time to detach a volume.
    pub detach_ms: u64,
    /// Time to create a network.
    pub resource_ms: u64,
    /// Permille of terminated machines that release their volume. The other ones keep it until a
    /// forced detach.
    pub freed_permille: u32,
    /// Maximum random increase of these times, in percent.
    pub jitter_percent: u32,
    /// True if machines without a fixed IP address get a random free one, as on EC2, instead of the
    /// next one. Addresses that another machine requested before are preferred, because this rare
    /// case on EC2 causes conflicts.
    #[serde(default)]
    pub random_addresses: bool,
    /// Maximum number of machines.
    pub capacity: u32,
    /// Maximum delay of listings: new resources may be missing, and changed ones may show their
    /// previous state. At most half a minute, so that two listings a minute apart prove absence.
    pub listing_lag_ms: u64,
    /// True if listings are strongly consistent. Faults then cannot delay them.
    pub strong_listings: bool,
    /// Lifetime of idempotency tokens. On EC2, at least a day.
    pub token_ms: u64,
    /// True for a cloud without idempotency tokens; see [`Self::remove_tokens`].
    #[serde(default)]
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
    pub unknown_ms: u64,
    /// Time after an election in which the reachability of managers is unknown. 0 by default.
    pub reachability_unknown_ms: u64,
    /// Time from a node's first heartbeat until it is ready.
    pub ready_ms: u64,
    /// Time without heartbeats until a node is down.
    pub down: Span,
    /// Time until the leader reports a manager as unreachable.
    pub unreachable_ms: u64,
    /// Time until a changed role takes effect in the Raft group.
    pub role_ms: u64,
    /// Time until a new node tries to join again.
    pub join_ms: u64,
    /// Lifetime of a join ticket, from the commit of its operation.
    pub ticket_ms: u64,
    /// Permille of uncommitted writes of a partitioned leader that the next leader commits.
    pub late_commit_permille: u32,
    /// Tasks on each active node.
    pub tasks_per_node: u32,
    /// Time until the last task has left a drained node.
    pub task_stop_ms: u64,
}

impl Default for SimSettings {
    fn default() -> Self {
        Self {
            region: "sim-1".to_owned(),
            zones: ["sim-1a", "sim-1b", "sim-1c"].map(str::to_owned).to_vec(),
            pending_ms: 2_000,
            boot_ms: 1_000,
            stop_ms: 2_000,
            shutdown_ms: 3_000,
            forget_ms: 3_600_000,
            volume_ms: 500,
            attach_ms: 500,
            detach_ms: 500,
            resource_ms: 300,
            freed_permille: 700,
            jitter_percent: 20,
            random_addresses: false,
            capacity: 100_000,
            listing_lag_ms: 0,
            strong_listings: true,
            token_ms: 86_400_000,
            creates_in_steps: false,
            election: Span::new(11_000, 20_000),
            re_election: Span::new(2_000, 5_000),
            claim: Span::new(11_000, 20_000),
            belief: Span::new(200, 1_500),
            unknown_ms: 5_000,
            reachability_unknown_ms: 0,
            ready_ms: 1_000,
            down: Span::new(15_000, 30_000),
            unreachable_ms: 5_000,
            role_ms: 3_000,
            join_ms: 500,
            ticket_ms: 900_000,
            late_commit_permille: 500,
            tasks_per_node: 2,
            task_stop_ms: 8_000,
        }
    }
}

/// Maximum delay of listings in milliseconds: half of the interval between two listings that
/// together prove absence.
const MAX_LISTING_LAG_MS: u64 = 30_000;

impl SimSettings {
    /// Returns the settings of a `sim.Provider`. Missing fields have their default.
    ///
    /// # Errors
    /// When a field has an invalid value, which the standard library prevents.
    pub fn from_provider(provider: &Instance) -> Result<Self, String> {
        let mut settings = Self::default();
        let fields = &provider.properties;
        let duration = |name: &str, into: &mut u64| -> Result<(), String> {
            match fields.get(name) {
                None | Some(kit_graph::Value::Null) => Ok(()),
                Some(value) => {
                    let text = value
                        .as_str()
                        .ok_or_else(|| format!("{name}: expected a duration"))?;
                    *into = parse_duration_ms(text).map_err(|error| format!("{name}: {error}"))?;
                    Ok(())
                }
            }
        };
        duration("pending", &mut settings.pending_ms)?;
        duration("shutdown", &mut settings.shutdown_ms)?;
        duration("listing_lag", &mut settings.listing_lag_ms)?;
        if settings.listing_lag_ms > MAX_LISTING_LAG_MS {
            return Err(format!(
                "listing_lag: the maximum is {} s",
                MAX_LISTING_LAG_MS / 1000
            ));
        }
        settings.strong_listings = settings.listing_lag_ms == 0;
        if let Some(region) = fields.get("region").and_then(|value| value.as_str()) {
            settings.zones = ["a", "b", "c"]
                .map(|zone| format!("{region}{zone}"))
                .to_vec();
            region.clone_into(&mut settings.region);
        }
        if let Some(capacity) = fields.get("capacity").and_then(|value| value.as_int()) {
            settings.capacity =
                u32::try_from(capacity).map_err(|_| "capacity is out of range".to_owned())?;
        }
        Ok(settings)
    }

    /// Makes this a cloud like Docker or Incus: it has unique names instead of idempotency tokens,
    /// a creation takes several requests, deleted machines vanish, and listings never lag.
    pub const fn remove_tokens(&mut self) {
        (self.creates_in_steps, self.strong_listings) = (true, true);
        (self.token_ms, self.forget_ms, self.listing_lag_ms) = (0, 0, 0);
    }

    /// Returns the default settings with all times divided by 100, for tests on a real clock.
    #[must_use]
    pub fn fast() -> Self {
        let mut settings = Self::default();
        settings.scale(1, 100);
        settings
    }

    /// Scales all times except the lifetimes of tickets, tokens and terminated machines.
    pub fn scale(&mut self, times: u64, divided_by: u64) {
        let divided_by = divided_by.max(1);
        let scaled = |ms: &mut u64| *ms = (*ms * times / divided_by).max(1);
        for ms in [
            &mut self.pending_ms,
            &mut self.boot_ms,
            &mut self.stop_ms,
            &mut self.shutdown_ms,
            &mut self.volume_ms,
            &mut self.attach_ms,
            &mut self.detach_ms,
            &mut self.resource_ms,
            &mut self.unknown_ms,
            &mut self.ready_ms,
            &mut self.unreachable_ms,
            &mut self.role_ms,
            &mut self.join_ms,
            &mut self.task_stop_ms,
        ] {
            scaled(ms);
        }
        for span in [
            &mut self.election,
            &mut self.re_election,
            &mut self.claim,
            &mut self.belief,
            &mut self.down,
        ] {
            scaled(&mut span.from_ms);
            scaled(&mut span.to_ms);
        }
    }
}
