//! Forecast of what a change does to the quorum.

use std::fmt;

use kit_model::{Address, Condition, SwarmView};
use serde::Serialize;

use crate::quorum::Voters;

/// Forecast of the Swarm's quorum for a planned change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct QuorumForecast {
    /// Managers that answer now.
    pub now: u32,
    /// The fewest that answer during the change.
    pub during: u32,
    /// Managers after the change.
    pub after: u32,
    /// The majority of the voting managers.
    pub needed: u32,
    /// True just after an election, until the new leader has heard from each manager. `now` and
    /// `during` are then too low.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unknown: bool,
    /// Reason for which the gate refuses to stop a manager now.
    #[serde(skip)]
    pub refusal: Option<Condition>,
}

impl QuorumForecast {
    /// The change replaces or removes the `stopped` managers. Kit does that one at a time, and
    /// keeps a majority if there is one.
    pub(crate) fn of(swarm: &SwarmView, stopped: &[&Address], after: u32) -> Self {
        let voters = Voters::of(swarm);
        let (now, needed) = (voters.healthy(), voters.majority());
        let during = match (!stopped.is_empty(), voters.entries()) {
            (false, _) => now,
            // New managers join before the only one is replaced.
            (true, 0 | 1) if after > 1 => now,
            (true, 0 | 1) => 0,
            (true, _) => now.saturating_sub(1).max(needed).min(now),
        };
        let unknown = swarm
            .nodes
            .iter()
            .any(|node| node.manager.is_some() && node.is_unknown());
        // Managers that join or leave change the majority first.
        let refusal = stopped
            .iter()
            .filter(|_| after > 1 && after == voters.entries())
            .find_map(|address| voters.may_stop(address).err());
        Self {
            now,
            during,
            after,
            needed,
            unknown,
            refusal,
        }
    }
}

impl fmt::Display for QuorumForecast {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            now,
            during,
            after,
            needed,
            unknown,
            refusal,
        } = self;
        if *unknown {
            return write!(
                f,
                "Quorum: unknown (the new Swarm leader has not heard from all managers yet, {after} after)"
            );
        }
        let verdict = match () {
            () if now < needed => "at risk already",
            () if during < needed => "lost during the update",
            () => "safe",
        };
        let plural = if *now == 1 { "" } else { "s" };
        write!(
            f,
            "Quorum: {verdict} ({now} manager{plural} now, {during} during the update, {after} after)"
        )?;
        if let Some(refusal) = refusal {
            write!(f, ". The update waits, because {refusal}")?;
        }
        if *after < 3 {
            write!(f, ". Afterwards no failure is tolerated")
        } else {
            Ok(())
        }
    }
}
