//! Forecast of what a change does to the quorum.

use std::fmt;

use kit_model::SwarmView;
use serde::Serialize;

use crate::observation::quorum::Voters;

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
}

impl QuorumForecast {
    /// If the change `stops_voter`, Kit replaces or removes one manager at a time, and
    /// keeps a majority if there is one.
    pub(crate) fn of(swarm: &SwarmView, stops_voter: bool, after: u32) -> Self {
        let voters = Voters::of(swarm);
        let (now, needed) = (voters.healthy(), voters.majority());
        let during = match (stops_voter, voters.entries()) {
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
        Self {
            now,
            during,
            after,
            needed,
            unknown,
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
        if *after < 3 {
            write!(f, ". Afterwards no failure is tolerated")
        } else {
            Ok(())
        }
    }
}
