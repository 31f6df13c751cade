//! Autoscaled groups, as `kitc status` shows them.

use std::fmt;

use kit_model::{GroupSpec, short_duration};
use serde::Serialize;

use crate::view::ClusterView;

/// State of one autoscaled group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AutoscaleReport {
    /// The group.
    pub group: String,
    /// Its current count.
    pub count: u32,
    /// Minimum of its range.
    pub min: u32,
    /// Maximum of its range.
    pub max: u32,
    /// Last answer of its hook. None if it failed, or the leader's status is not visible.
    pub wanted: Option<u32>,
    /// Time until the count may change again.
    pub cooldown_left_ms: u64,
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
        match self.cooldown_left_ms {
            0 => Ok(()),
            left_ms => write!(f, ", cool-down ends in {}", short_duration(left_ms)),
        }
    }
}

impl ClusterView {
    /// Returns the autoscaled groups of the committed revision.
    pub(crate) fn autoscaling(&self) -> Vec<AutoscaleReport> {
        let leader = self.leader_status();
        let report = |group: &GroupSpec| {
            let autoscale = group.autoscale.as_ref()?;
            let scaling = self.cluster_state.as_ref()?.value.scaling.get(&group.name);
            Some(AutoscaleReport {
                group: group.name.clone(),
                count: group.count,
                min: autoscale.min,
                max: autoscale.max,
                wanted: leader.and_then(|leader| leader.status.groups.get(&group.name)?.wanted),
                cooldown_left_ms: scaling.map_or(0, |scaling| {
                    autoscale.cooldown_left_ms(scaling, self.at.wall_ms)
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
