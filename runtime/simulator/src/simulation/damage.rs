//! Members that a fault has hit, and until when. A check that makes an exception for a fault asks
//! here, so that the exception holds only for that member and that time.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use kit_model::{Address, Timestamp};

use super::Simulation;
use crate::fault::{Fault, FaultKind};

/// Pause before a controller repeats a request. Two stalls with less between them are one.
const BETWEEN_REQUESTS: Duration = Duration::from_secs(10);

/// Faults that have started.
#[derive(Debug, Clone, Default)]
pub(super) struct Damage {
    members: BTreeMap<Address, Hit>,
    /// End of the last fault of each kind.
    ends: BTreeMap<FaultKind, Timestamp>,
    /// Last time in which a controller planned nothing, because it waited for a lost answer.
    stall: Range<Timestamp>,
}

#[derive(Debug, Clone, Default)]
struct Hit {
    /// End of the fault, or the recovery if that came later.
    until: Timestamp,
    is_over: bool,
}

impl Damage {
    /// Records that a fault of this kind has effects until `end`.
    pub(super) fn note_kind(&mut self, kind: FaultKind, end: Timestamp) {
        let known = self.ends.entry(kind).or_default();
        *known = end.max(*known);
    }

    /// Records that a controller waits from `at` until `timeout` for an answer.
    pub(super) fn note_stall(&mut self, at: Timestamp, timeout: Timestamp) {
        let is_new = self.stall.end + BETWEEN_REQUESTS < at;
        self.stall = if is_new { at } else { self.stall.start }..timeout.max(self.stall.end);
    }

    /// True if a controller has waited for a lost answer after `time`.
    pub(super) fn has_stalled_since(&self, time: Timestamp) -> bool {
        self.stall.end > time
    }

    /// Returns `time`, or the start of a stall that lasted until then.
    pub(super) fn before_stall(&self, time: Timestamp) -> Timestamp {
        if self.stall.end >= time {
            time.min(self.stall.start)
        } else {
            time
        }
    }

    /// Records that `fault` starts on a member, if it can take its node or its tasks.
    pub(super) fn note_hit(&mut self, fault: &Fault, member: &Address, at: Timestamp) {
        let changes_node = matches!(
            fault.kind,
            FaultKind::Promote | FaultKind::RewriteDaemonJson
        );
        if fault.kind.breaks_machines() || changes_node {
            let hit = self.members.entry(member.clone()).or_default();
            (hit.until, hit.is_over) = (hit.until.max(at + fault.duration), false);
        }
    }

    /// Returns the members that have suffered from a fault at `since` or later.
    pub(super) fn hit_since(&self, since: Timestamp) -> impl Iterator<Item = &Address> {
        let hits = self.members.iter();
        hits.filter(move |(_, hit)| !hit.is_over || hit.until >= since)
            .map(|(member, _)| member)
    }

    pub(super) fn was_hit(&self, member: &Address, since: Timestamp) -> bool {
        self.hit_since(since).any(|other| other == member)
    }

    /// Returns the end of the last fault of this kind. One that waits for a request begins with that.
    pub(super) fn end_of(&self, kind: FaultKind) -> Option<Timestamp> {
        self.ends.get(&kind).copied()
    }

    /// True if a fault of one of these kinds has lasted until `since` or later.
    pub(super) fn had(&self, kinds: &[FaultKind], since: Timestamp) -> bool {
        kinds
            .iter()
            .any(|kind| self.ends.get(kind).is_some_and(|end| *end >= since))
    }
}

impl Simulation {
    /// Records the members that have recovered after the end of their faults.
    pub(super) fn track_damage(&mut self) {
        let mut members = std::mem::take(&mut self.damage.members);
        // The only manager keeps its quorum when it is cut off, and loses all other nodes.
        let leader = self
            .history
            .leader
            .as_ref()
            .and_then(|it| self.cloud.newest_machine(it));
        if leader.is_some_and(|machine| machine.is_cut_off()) {
            for machine in self.cloud.machines() {
                members
                    .entry(machine.ownership.address.clone())
                    .or_default()
                    .is_over = false;
            }
        }
        for (member, hit) in members.iter_mut().filter(|(_, hit)| !hit.is_over) {
            let is_gone = || {
                !self.wanted.contains(member)
                    && self.cloud.live_machines_at(member).next().is_none()
            };
            let is_promoted = self.history.promoted.contains(member)
                && (self.cloud.has_pending_role_change()
                    || self.cloud.voters().iter().any(|it| it.address == *member));
            if self.at >= hit.until && !is_promoted && (self.serves(member) || is_gone()) {
                (hit.until, hit.is_over) = (self.at, true);
            }
        }
        self.damage.members = members;
    }
}
