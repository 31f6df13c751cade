//! Groups with a range as their count. The revision has the bounds, and the cluster state has the
//! current count.

use std::sync::Arc;
use std::time::Duration;

use kit_graph::{Script, Value};
use serde::{Deserialize, Serialize};

use crate::fields::{Parsed, duration, from_text, optional, record, required, script};
use crate::{ClusterState, Spec, Timestamp};

/// Maximum time of one run of a hook.
pub const HOOK_TIMEOUT: Duration = Duration::from_secs(10);

/// Autoscaling settings of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Autoscale {
    /// Minimum number of machines.
    pub min: u32,
    /// Maximum number of machines.
    pub max: u32,
    /// Source of the wanted number.
    pub hook: Hook,
    /// Time between two runs of the hook.
    pub interval: Duration,
    /// Minimum time between two changes of the count.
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
    /// Its settings.
    pub autoscale: Arc<Autoscale>,
}

/// Current count of an autoscaled group, in the cluster state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scaling {
    /// Number of machines.
    pub count: u32,
    /// Time of the last change by the hook, in milliseconds since 1970 by the clock of the
    /// controller.
    #[serde(
        rename = "changed_wall_ms",
        default,
        skip_serializing_if = "Option::is_none"
    )]
    pub changed_at: Option<Timestamp>,
}

impl Autoscale {
    /// Reads the field `autoscale` of a group with the range `min..=max`.
    pub(crate) fn from_field(min: u32, max: u32, field: &Value) -> Parsed<Self> {
        if min > max {
            return Err("the count must be a range of machines".into());
        }
        let fields = record(field)?;
        let hook = match optional(fields, "command", script)? {
            Some(command) => Hook::Command(command),
            None => Hook::Prometheus {
                url: required(fields, "prometheus", from_text)?,
                query: required(fields, "query", from_text)?,
            },
        };
        Ok(Self {
            min,
            max,
            hook,
            interval: required(fields, "interval", duration)?,
            cooldown: required(fields, "cooldown", duration)?,
        })
    }

    /// Returns the number within the bounds that is nearest to `count`.
    #[must_use]
    pub fn limit(&self, count: u32) -> u32 {
        count.clamp(self.min, self.max)
    }

    /// Returns the time until the count may change again.
    #[must_use]
    pub fn cooldown_left(&self, scaling: &Scaling, now: Timestamp) -> Duration {
        scaling
            .changed_at
            .map_or(Duration::ZERO, |at| self.cooldown.saturating_sub(now - at))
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
