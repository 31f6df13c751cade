//! Groups with a range as their count. The revision has the bounds, and the cluster state has the
//! current count.

use std::sync::Arc;
use std::time::Duration;

use kit_graph::{Properties, Script};
use serde::{Deserialize, Serialize};

use crate::fields::{Parsed, duration, from_text, optional, required, script};
use crate::{ClusterState, DrainHazard, GroupSpec, Resources, SCALE_DOWN_LABEL, Spec, Timestamp};

/// Maximum time of one run of a hook.
pub const HOOK_TIMEOUT: Duration = Duration::from_secs(10);

/// Defaults of `swarm.Autoscale`, for a group without `autoscale`.
const INTERVAL: Duration = Duration::from_secs(30);
const COOLDOWN: Duration = Duration::from_mins(5);

/// Number of times that the cool-down of a removal can double: from 5 to 40 minutes.
const MAX_DOUBLINGS: u8 = 3;

/// Autoscaling settings of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Autoscale {
    /// Minimum number of machines.
    pub min: u32,
    /// Maximum number of machines.
    pub max: u32,
    /// Source of the wanted number. Without one, the tasks of the Swarm decide.
    pub hook: Option<Hook>,
    /// Time between two runs of the hook.
    pub interval: Duration,
    /// Time for which a node must be unneeded before it is removed. With a hook, the minimum time
    /// between two changes of the count.
    pub cooldown: Duration,
}

/// Source of the wanted number of machines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Hook {
    /// A script that prints it.
    Command(Script),
    /// A query with one value.
    Prometheus {
        /// URL of the server.
        url: String,
        /// PromQL expression.
        query: String,
    },
}

/// Input of one run of a hook.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HookRun {
    /// Name of the group.
    pub group: String,
    /// Its current count.
    pub count: u32,
    pub hook: Hook,
    /// Its settings.
    pub autoscale: Arc<Autoscale>,
}

/// Current count of an autoscaled group, in the cluster state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scaling {
    /// Number of machines.
    pub count: u32,
    /// Start of the cool-down by the clock of the controller: the time since which the group has an
    /// unneeded node, or the last change by its hook.
    #[serde(
        rename = "changed_wall_ms",
        default,
        skip_serializing_if = "Option::is_none"
    )]
    pub cooldown_from: Option<Timestamp>,
    /// Size of its nodes as they reported it last, for the time when it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<Resources>,
    /// Time of its last removal by the clock of the controller, unless it has grown since.
    #[serde(rename = "removed_wall_ms", skip_serializing_if = "Option::is_none")]
    pub removed_at: Option<Timestamp>,
    /// Number of removals in a row after which it has soon grown again, at most 3.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub undone: Option<u8>,
}

/// Reason why autoscaling keeps a node, although other nodes have room for its tasks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(rename_all = "kebab-case")]
pub enum KeepReason {
    /// `owner` is a service or a container.
    #[display("it has data of {owner}")]
    Data { owner: String },
    #[display("it has not reported its containers")]
    Unreported,
    #[display("it runs service {service}, which has the label {SCALE_DOWN_LABEL}")]
    Label { service: String },
    #[display("it runs the job {job}")]
    Job { job: String },
    #[display("it runs service {service}, and {hazard}")]
    Hazard {
        service: String,
        hazard: DrainHazard,
    },
    #[display("it runs service {service}, which a new node would not get")]
    Placement { service: String },
}

impl Autoscale {
    /// Reads the fields of `autoscale` of a group with the range `min..=max`.
    pub(crate) fn from_fields(min: u32, max: u32, fields: &Properties) -> Parsed<Self> {
        if min > max {
            return Err("the count must be a range of machines".into());
        }
        let hook = match optional(fields, "prometheus", from_text)? {
            Some(url) => Some(Hook::Prometheus {
                url,
                query: required(fields, "query", from_text)?,
            }),
            None => optional(fields, "command", script)?.map(Hook::Command),
        };
        Ok(Self {
            min,
            max,
            hook,
            interval: optional(fields, "interval", duration)?.unwrap_or(INTERVAL),
            cooldown: optional(fields, "cooldown", duration)?.unwrap_or(COOLDOWN),
        })
    }

    /// Returns the number within the bounds that is nearest to `count`.
    #[must_use]
    pub fn limit(&self, count: u32) -> u32 {
        count.clamp(self.min, self.max)
    }

    /// Returns the time until the count may fall again.
    #[must_use]
    pub fn cooldown_left(&self, scaling: &Scaling, now: Timestamp) -> Duration {
        let cooldown = self.removal_cooldown(scaling, now);
        scaling
            .cooldown_from
            .map_or(Duration::ZERO, |at| cooldown.saturating_sub(now - at))
    }

    /// Returns the cool-down of the next removal. Each one that was soon undone doubles it: two
    /// minutes of load in every ten once created and deleted six machines in an hour.
    #[must_use]
    pub fn removal_cooldown(&self, scaling: &Scaling, now: Timestamp) -> Duration {
        if self.has_removal_lasted(scaling, now) {
            self.cooldown
        } else {
            self.doubled(scaling)
        }
    }

    fn doubled(&self, scaling: &Scaling) -> Duration {
        let doublings = scaling.undone.unwrap_or(0).min(MAX_DOUBLINGS);
        self.cooldown.saturating_mul(1 << doublings)
    }

    /// True if the group has not grown for two cool-downs after its last removal.
    fn has_removal_lasted(&self, scaling: &Scaling, now: Timestamp) -> bool {
        let soon = self.doubled(scaling).saturating_mul(2);
        scaling.removed_at.is_some_and(|at| now - at > soon)
    }

    /// Returns the record after a change to `count`. It keeps the start of the cool-down.
    #[must_use]
    pub fn resized(&self, mut scaling: Scaling, count: u32, now: Timestamp) -> Scaling {
        if count == scaling.count {
            return scaling;
        }
        if self.has_removal_lasted(&scaling, now) {
            (scaling.removed_at, scaling.undone) = (None, None);
        }
        if count < scaling.count {
            scaling.removed_at = Some(now);
        } else if scaling.removed_at.take().is_some() {
            scaling.undone = Some(scaling.undone.unwrap_or(0).min(MAX_DOUBLINGS - 1) + 1);
        }
        Scaling { count, ..scaling }
    }
}

impl GroupSpec {
    /// Returns its range if the tasks of the Swarm decide its count.
    #[must_use]
    pub fn task_range(&self) -> Option<&Autoscale> {
        self.autoscale
            .as_deref()
            .filter(|range| range.hook.is_none())
    }
}

impl Spec {
    /// Returns the revision with the current counts of its autoscaled groups, and with its current
    /// slots. Only this function reads the counts from the cluster state.
    #[must_use]
    pub fn scaled(self: &Arc<Self>, state: &ClusterState) -> Arc<Self> {
        self.with_counts(|group| state.scaling.get(group).map_or(0, |scaling| scaling.count))
            .with_slots_of(state)
    }

    /// Returns the revision with the gaps that its slots have in `state`.
    #[must_use]
    pub fn with_slots_of(self: &Arc<Self>, state: &ClusterState) -> Arc<Self> {
        let mut spec = Arc::clone(self);
        for (name, group) in &self.groups {
            let skipped = state.skipped.get(name).cloned().unwrap_or_default();
            if skipped != group.skipped {
                Arc::make_mut(&mut spec)
                    .groups
                    .entry(name.clone())
                    .and_modify(|group| group.skipped = skipped);
            }
        }
        spec
    }

    /// Returns the revision with every slot that its autoscaled groups can have.
    #[must_use]
    pub fn at_maximum(self: &Arc<Self>) -> Arc<Self> {
        self.with_counts(|_| u32::MAX)
    }

    fn with_counts(self: &Arc<Self>, count_of: impl Fn(&str) -> u32) -> Arc<Self> {
        let mut spec = Arc::clone(self);
        for (name, group) in &self.groups {
            let count = group
                .autoscale
                .as_ref()
                .map_or(group.count, |autoscale| autoscale.limit(count_of(name)));
            if count != group.count {
                Arc::make_mut(&mut spec)
                    .groups
                    .entry(name.clone())
                    .and_modify(|group| group.count = count);
            }
        }
        spec
    }
}
