//! Autoscaled groups, as `kitc status` shows them.

use std::fmt;
use std::time::Duration;

use kit_model::{GroupSpec, serde_millis, short_duration};
use serde::Serialize;

use crate::ClusterView;

/// State of one autoscaled group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AutoscaleReport {
    pub group: String,
    /// Its current count.
    pub count: u32,
    /// Minimum of its range.
    pub min: u32,
    /// Maximum of its range.
    pub max: u32,
    /// Last answer of its hook. None if it failed, or the leader's status is not visible.
    pub wanted: Option<u32>,
    /// Time until the count may fall again.
    #[serde(rename = "cooldown_left_ms", with = "serde_millis")]
    pub cooldown_left: Duration,
}

impl fmt::Display for AutoscaleReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Autoscaling {}: count {} ({} to {})",
            self.group, self.count, self.min, self.max
        )?;
        if let Some(wanted) = self.wanted {
            write!(f, ", the hook wants {wanted}")?;
        }
        match self.cooldown_left {
            Duration::ZERO => Ok(()),
            left => write!(f, ", cool-down ends in {}", short_duration(left)),
        }
    }
}

impl ClusterView {
    /// Returns the autoscaled groups of the committed revision.
    pub(crate) fn autoscaling(&self) -> Vec<AutoscaleReport> {
        let report = |group: &GroupSpec| {
            let autoscale = group.autoscale.as_ref()?;
            let scaling = self.state()?.scaling.get(&group.name);
            Some(AutoscaleReport {
                group: group.name.clone(),
                count: group.count,
                min: autoscale.min,
                max: autoscale.max,
                wanted: self
                    .leader_status()
                    .and_then(|status| status.groups.get(&group.name)?.wanted),
                cooldown_left: scaling.map_or(Duration::ZERO, |scaling| {
                    autoscale.cooldown_left(scaling, self.at.wall)
                }),
            })
        };
        self.committed()
            .into_iter()
            .flat_map(|spec| spec.groups.values())
            .filter_map(report)
            .collect()
    }
}
