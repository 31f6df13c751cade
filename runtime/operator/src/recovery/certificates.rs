//! Recovery of managers that cannot elect a leader, because their certificates expired while they
//! were off.

use std::collections::BTreeMap;
use std::time::Duration;

use kit_graph::format_duration;
use kit_model::{Address, Inventory, Kitc, ManagerState};
use kit_planner::ForceNewCluster;
use kit_system::{OperatorError, codes};
use tokio::time::Instant;

use super::RecoveryRun;
use crate::{Recovered, Result};

const HOUR_S: u64 = 3600;
const DAY_S: u64 = 24 * HOUR_S;

/// Time after which managers decide without one that runs but does not answer. Its certificate may
/// be valid.
const SILENT_TIMEOUT: Duration = Duration::from_secs(60);

/// Ability of the running managers to elect a leader.
pub(crate) enum ElectionAbility {
    /// Not known yet, because too few managers answered. The error of one of them.
    Unknown(Option<String>),
    /// They can elect one.
    Able,
    /// They have elected one, or one of them started the Swarm again.
    Done(Recovered),
}

impl RecoveryRun<'_> {
    /// Checks the certificates of the managers in `inventory`, which have run `since` then without
    /// a leader. If a majority expired, the chosen manager starts the Swarm again.
    ///
    /// # Errors
    /// If no manager is chosen, another one has a newer state, clocks are wrong, or the Swarm
    /// does not start.
    pub(super) async fn check_certificates(
        &self,
        inventory: &Inventory,
        since: Instant,
    ) -> Result<ElectionAbility> {
        let voters = inventory.joined_managers(self.driver.spec);
        let (mut states, mut silent) = (BTreeMap::new(), None);
        for member in &voters {
            match self.managers.state_of(member).await {
                Ok(state) => drop(states.insert((*member).clone(), state)),
                Err(why) => silent = Some(format!("{member}: {why}")),
            }
        }
        if states.values().any(|state| state.has_leader) {
            return Ok(ElectionAbility::Done(Recovered::Answers));
        }
        if silent.is_some() && since.elapsed() < SILENT_TIMEOUT {
            return Ok(ElectionAbility::Unknown(silent));
        }
        let now_s = self.driver.operator.now().wall.since_epoch().as_secs();
        let count = u32::try_from(voters.len()).unwrap_or(u32::MAX);
        let newest = match kit_planner::force_new_cluster(count, &states, now_s) {
            ForceNewCluster::TooFewAnswer => return Ok(ElectionAbility::Unknown(silent)),
            ForceNewCluster::NotNeeded => return Ok(ElectionAbility::Able),
            ForceNewCluster::WrongClocks(members) => {
                return Err(wrong_clocks(&members, &states, now_s));
            }
            ForceNewCluster::From(newest) => newest,
        };
        let Some(member) = self.chosen else {
            return Err(expired(&newest, &states));
        };
        if !newest.contains(member) {
            return Err(expired(&newest, &states).about(format!(
                "{member} does not have the newest state of the Swarm"
            )));
        }
        self.force_new_cluster(member).await?;
        states.retain(|other, state| other != member && state.is_expired());
        Ok(ElectionAbility::Done(Recovered::StartedAgain(
            states.into_keys().collect(),
        )))
    }
}

/// Error for a Swarm that can start again only if the operator chooses one of the managers in
/// `newest`.
fn expired(newest: &[Address], states: &BTreeMap<Address, ManagerState>) -> OperatorError {
    let lines = states.iter().map(|(member, state)| {
        let time = shown(state.expires_s.abs_diff(state.clock_s));
        let left = if state.expires_s > state.clock_s {
            format!("is valid for {time}")
        } else {
            format!("expired {time} ago")
        };
        let log = state.committed.map_or_else(
            || "is lost".to_owned(),
            |last| format!("has {last} committed entries"),
        );
        format!("{member}: its certificate {left}; its Raft log {log}")
    });
    let why = "the managers cannot elect a leader, because their certificates expired while they were off";
    let named = newest.first().map(ToString::to_string).unwrap_or_default();
    OperatorError::new(codes::EXPIRED, why)
        .with_causes(lines.collect())
        .with_help(format!(
            "`{}` starts the Swarm again from the newest state, with its services and secrets; the \
         other managers rejoin as new nodes and keep their volumes",
            Kitc::ForceNewCluster(named.as_str().into())
        ))
}

fn wrong_clocks(
    members: &[Address],
    states: &BTreeMap<Address, ManagerState>,
    now_s: u64,
) -> OperatorError {
    let lines = members.iter().filter_map(|member| {
        let ahead_s = states.get(member)?.clock_s.checked_sub(now_s)?;
        Some(format!(
            "{member}: its clock is {} ahead of this machine's",
            shown(ahead_s)
        ))
    });
    let why = "the managers' clocks are wrong, so their certificates count as expired; nothing was changed";
    OperatorError::new(codes::EXPIRED, why)
        .with_causes(lines.collect())
        .with_help("correct the clocks; the managers then start by themselves within a minute")
}

/// Formats seconds as whole days or hours.
fn shown(seconds: u64) -> String {
    let unit_s = if seconds < DAY_S { HOUR_S } else { DAY_S };
    format_duration(Duration::from_secs(seconds / unit_s * unit_s))
}
