//! Simulated cloud: its state, its timers, and requests.

mod boot;
mod ensembles;
mod faults;
mod listing;
mod machines;
mod requests;
mod steps;
mod truth;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::time::Duration;

use kit_model::{Address, ClusterClaim, Generation, Timestamp, Token, millis};
use serde::{Deserialize, Serialize};

pub use ensembles::EnsembleDisk;
pub(crate) use faults::EXPIRED;
pub use faults::{CloudFault, InjectError};
pub use steps::CallStep;
pub use truth::{SimNode, Violation};

use crate::random::Random;
use crate::records::{
    IpHolder, Key, SimMachine, SimResource, SimSnapshot, SimVolume, TokenEnd, TokenUse, key,
};
use crate::settings::SimSettings;
use crate::swarm::Swarm;
use faults::CloudFaults;
use steps::Unfinished;
use truth::History;

/// Simulated cloud with one cluster and its Swarm.
///
/// It has no clock: only [`Self::advance`] lets time pass. The same seed and the same requests at
/// the same times give the same state.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct SimCloud {
    pub(crate) settings: SimSettings,
    pub(crate) random: Random,
    seed: u64,
    /// Number of created resources and nodes.
    #[serde(rename = "made")]
    created: u64,
    #[serde(rename = "now_ms")]
    pub(crate) now: Timestamp,
    changes: u64,
    timers: BTreeSet<(Timestamp, Timer)>,
    #[serde(rename = "anchors")]
    claims: BTreeMap<String, ClusterClaim>,
    pub(crate) machines: BTreeMap<Key, SimMachine>,
    /// Listed machines by address, the newest last.
    by_address: BTreeMap<Address, Vec<Key>>,
    live_machines: u32,
    #[serde(default)]
    created_machines: u64,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    unfinished: BTreeMap<Key, Unfinished>,
    /// Newest generation that has run at each address, if creations take several requests.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    generations: BTreeMap<Address, Generation>,
    pub(crate) volumes: BTreeMap<Key, SimVolume>,
    #[serde(default)]
    snapshots: BTreeMap<Key, SimSnapshot>,
    resources: BTreeMap<Address, SimResource>,
    ips: BTreeMap<IpAddr, IpHolder>,
    /// IP addresses of members.
    pinned_ips: BTreeSet<IpAddr>,
    /// Network partition of each network. Machines without a network are in partition 0.
    #[serde(default)]
    islands: BTreeMap<Address, u64>,
    /// Next IP address to try in each network.
    ip_cursor: BTreeMap<Address, u64>,
    tokens: BTreeMap<Token, TokenUse>,
    token_ends: VecDeque<TokenEnd>,
    #[serde(rename = "wounds")]
    faults: CloudFaults,
    pub(crate) swarm: Swarm,
    #[serde(skip)]
    pub(crate) history: History,
}

/// Event that happens without a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Timer {
    MachineRuns(Key),
    MachineBooted(Key, u32),
    MachineStopped(Key),
    MachineTerminated(Key),
    MachineForgotten(Key),
    VolumeSettles(Key, u32),
    Election(Timestamp),
    RoleSettles(Key),
    Join(Key),
    /// A resource is ready.
    Wake,
}

impl SimCloud {
    /// Creates an empty cloud.
    #[must_use]
    pub fn new(settings: SimSettings, seed: u64) -> Self {
        Self {
            settings,
            random: Random::new(seed),
            seed,
            ..Self::default()
        }
    }

    /// Settings of the cloud.
    #[must_use]
    pub const fn settings(&self) -> &SimSettings {
        &self.settings
    }

    /// Changes the settings. Running timers keep their times.
    pub fn set_settings(&mut self, settings: SimSettings) {
        if settings != self.settings {
            self.settings = settings;
            self.touch();
        }
    }

    /// Number of changes. While it stays the same, the state does not have to be written.
    #[must_use]
    pub const fn changes(&self) -> u64 {
        self.changes
    }

    pub(crate) const fn touch(&mut self) {
        self.changes += 1;
    }

    /// Returns the time of the next timer. Nodes that go down have none: their state is computed
    /// from the time.
    #[must_use]
    pub fn next_event_at(&self) -> Option<Timestamp> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Returns the first time at which a listing or an answer of the Swarm may differ from the
    /// present one, unless a request or a fault changes something before.
    #[must_use]
    pub fn next_change_at(&self) -> Timestamp {
        let mut next = self.next_event_at().unwrap_or(Timestamp::MAX);
        let mut note = |at: Timestamp| {
            if at > self.now {
                next = next.min(at);
            }
        };
        self.note_listing_changes(&mut note);
        self.note_swarm_changes(&mut note);
        next
    }

    /// Processes all timers until `now`. Time never goes back.
    pub fn advance(&mut self, now: Timestamp) {
        while let Some(&(at, timer)) = self.timers.first()
            && at <= now
        {
            self.timers.pop_first();
            self.now = self.now.max(at);
            self.touch();
            self.fire(timer);
        }
        self.now = self.now.max(now);
    }

    fn fire(&mut self, timer: Timer) {
        match timer {
            Timer::MachineRuns(machine) => self.machine_runs_now(machine),
            Timer::MachineBooted(machine, boots) => self.machine_booted(machine, boots),
            Timer::MachineStopped(machine) => self.machine_stopped(machine),
            Timer::MachineTerminated(machine) => self.machine_terminated(machine),
            Timer::MachineForgotten(machine) => self.machine_forgotten(machine),
            Timer::VolumeSettles(volume, turn) => self.volume_settles(volume, turn),
            Timer::Election(due) => self.election(due),
            Timer::RoleSettles(node) => self.role_settles(node),
            Timer::Join(machine) => self.try_join(machine),
            Timer::Wake => {}
        }
    }

    pub(crate) fn schedule(&mut self, delay: Duration, timer: Timer) {
        self.timers.insert((self.now + delay, timer));
        self.touch();
    }

    /// Schedules a timer after `base` with the jitter of the settings.
    pub(crate) fn schedule_with_jitter(&mut self, base: Duration, timer: Timer) {
        let delay = self.jitter(base);
        self.schedule(delay, timer);
    }

    /// Returns `base` with the jitter of the settings.
    pub(crate) fn jitter(&mut self, base: Duration) -> Duration {
        let most = millis(base) * u64::from(self.settings.jitter_percent) / 100;
        if most == 0 {
            base
        } else {
            base + Duration::from_millis(self.random.below(most + 1))
        }
    }

    /// Uses another seed from now on.
    pub fn reseed(&mut self, seed: u64) {
        self.random = Random::new(seed);
        self.touch();
    }

    pub(crate) fn next_key(&mut self) -> Key {
        self.created += 1;
        key(self.seed, self.created)
    }
}
