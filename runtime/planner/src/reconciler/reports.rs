//! Entries of the controller's log.

use kit_model::{
    Address, Approval, BlockedCondition, ClusterState, Condition, Effect, Level, MaintenanceCause,
    Now, Plan, Report,
};

use crate::reconciler::Reconciler;

impl Reconciler {
    /// Keeps a plan for the status, and reports each new condition once. Members of a group with the
    /// same condition share one report. Steps resolve nothing yet, because they may be refused again.
    pub(super) fn record_plan(&mut self, plan: Plan, now: Now, out: &mut Vec<Effect>) {
        let Plan { blocked, steps, .. } = &plan;
        let key = |blocked: &BlockedCondition| {
            (
                blocked.address.clone(),
                blocked.reason.code(),
                blocked.reason.needs_action(),
            )
        };
        let mut new: Vec<(&BlockedCondition, usize)> = Vec::new();
        for one in blocked
            .iter()
            .filter(|one| !self.reported.contains(&key(one)))
        {
            let is_same = |other: &BlockedCondition| {
                !one.reason.needs_action()
                    && other.reason.code() == one.reason.code()
                    && other.address.as_ref().map(Address::group)
                        == one.address.as_ref().map(Address::group)
            };
            match new.iter_mut().find(|(first, _)| is_same(first)) {
                Some((_, others)) => *others += 1,
                None => new.push((one, 0)),
            }
        }
        for (one, others) in new {
            let kind = if one.reason.needs_action() {
                "action-required"
            } else {
                "pending"
            };
            let more = if others > 0 {
                format!(" (and {others} more of the group)")
            } else {
                String::new()
            };
            out.push(Effect::Report(Report {
                level: level_of(&one.reason),
                kind: kind.to_owned(),
                address: one.address.clone(),
                message: format!("{}{more}", one.reason.message_in(self.wording())),
                reason: Some(one.reason.clone()),
            }));
        }
        if !blocked.is_empty() {
            self.reported = blocked.iter().map(key).collect();
        } else if steps.is_empty() && !self.reported.is_empty() {
            self.reported.clear();
            out.push(report(Level::Info, "resolved", None, "nothing is pending"));
        }
        self.last.plan = plan;
        self.last.planned = Some(now);
        self.last.converged = false;
    }
}

pub(super) fn report(
    level: Level,
    kind: &str,
    address: Option<Address>,
    message: impl Into<String>,
) -> Effect {
    Effect::Report(Report {
        level,
        kind: kind.to_owned(),
        address,
        message: message.into(),
        reason: None,
    })
}

/// Log level of a condition.
fn level_of(condition: &Condition) -> Level {
    match condition {
        condition if condition.needs_action() => Level::Error,
        Condition::WouldLoseQuorum { .. }
        | Condition::StaleVoter { .. }
        | Condition::TwoMachines { .. }
        | Condition::NoQuorum { .. }
        | Condition::RecoveryPending { .. }
        | Condition::TooManyOperations
        | Condition::CannotReproduce
        | Condition::OperatorTerminates { .. }
        | Condition::ListingFailed { .. }
        | Condition::SwarmUnreadable { .. }
        | Condition::AutoscalingOnHold { .. }
        | Condition::NoRoom { .. }
        | Condition::NoSurge { .. }
        | Condition::NoSuccessor { .. }
        | Condition::Backoff { .. }
        | Condition::OutcomeUnknown { .. } => Level::Warn,
        _ => Level::Info,
    }
}

/// Returns a log entry for each change that an operator made between two cluster states.
pub(super) fn operator_changes(before: &ClusterState, now: &ClusterState) -> Vec<Effect> {
    let mut entries = Vec::new();
    let mut add = |kind: &str, address, message: &str| {
        entries.push(report(Level::Info, kind, address, message))
    };
    // A commit, and a rollback too, puts the revision that it replaces into the history.
    if before.history.contains(&now.revision)
        && now.revision != before.revision
        && !now.history.contains(&before.revision)
    {
        let (earlier, lost) = (now.revision.short(), before.revision.short());
        let text = format!(
            "the Swarm's state is from before revision {lost}, as after a restore; Kit returns to revision {earlier}"
        );
        return vec![report(Level::Warn, "restored", None, text)];
    }
    if now.revision != before.revision {
        let by = now
            .commits
            .get(&now.revision)
            .map_or_else(String::new, |commit| format!("{} committed ", commit.by));
        let text = format!(
            "{by}revision {}, replacing {}",
            now.revision.short(),
            before.revision.short()
        );
        add("committed", None, &text);
    }
    match (&before.paused, &now.paused) {
        (Some(_), None) => add("resumed", None, "the cluster is no longer paused"),
        (was, Some(why)) if was.as_ref() != Some(why) => add("paused", None, why),
        _ => {}
    }
    for (address, why) in &now.paused_members {
        if before.paused_members.get(address) != Some(why) {
            add("paused", Some(address.clone()), why);
        }
    }
    for address in before.paused_members.keys() {
        if !now.paused_members.contains_key(address) {
            add("resumed", Some(address.clone()), "it is no longer paused");
        }
    }
    for (target, order) in &now.maintenance {
        if before.maintenance.get(target) != Some(order)
            && let MaintenanceCause::Operator(_) = order.cause
        {
            add(
                "approved",
                Some(target.clone()),
                "an operator wants a reboot",
            );
        }
    }
    for approval in now.approvals.difference(&before.approvals) {
        let text = match approval {
            Approval::ReplaceVolume(_) => "replacing its volume with an empty one was approved",
            Approval::Outage(_) => {
                "replacing it was approved, although the Swarm has no leader until it is back"
            }
            Approval::Rejoin(_) => {
                "rejoining as a new node with the data on its volume was approved"
            }
            Approval::Replace { .. } => "an operator wants a new machine for it",
            Approval::ReturnVolume { volume, .. } => {
                &format!("an operator wants its retired volume {volume} back")
            }
            Approval::Restore { snapshot, .. } => {
                &format!("an operator wants its volume restored from {snapshot}")
            }
        };
        add("approved", Some(approval.address().clone()), text);
    }
    if now.destroying && !before.destroying {
        add(
            "destroying",
            None,
            "the cluster is being destroyed; repairs have ended",
        );
    }
    entries
}
