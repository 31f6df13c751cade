//! The commands that create the cluster. They may be killed, and several may run at once.

use std::mem::{swap, take};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kit_model::{Address, CallId, CreationKey, Inventory, Timestamp};
use kit_planner::RetryTracker;

use super::{Operator, Simulation};
use crate::fault::{FaultKind, Origin};
use crate::history::Purpose;
use crate::run::TimelineActor;
use crate::search::Moment;

/// A further `kitc apply`.
#[derive(Debug, Clone, Default)]
pub(super) struct Apply {
    /// Number of its computer, each of which has its own key. The first command runs on number 0.
    computer: u8,
    retries: RetryTracker,
    /// Numbers of its last requests.
    calls: Range<u64>,
}

impl Operator {
    /// Returns the memory of the command that has sent a request.
    pub(super) fn retries_of(&mut self, call: CallId) -> &mut RetryTracker {
        let sender = self
            .other_applies
            .iter_mut()
            .find(|apply| apply.calls.contains(&call.0));
        sender.map_or(&mut self.retries, |apply| &mut apply.retries)
    }
}

impl Simulation {
    /// Continues `kitc apply` for a new cluster.
    pub(super) fn create_cluster(&mut self) {
        let runs = self.at >= self.operator.applies_again_at;
        if !runs && self.operator.other_applies.is_empty() {
            return;
        }
        let cluster = self.cluster.spec().cluster.clone();
        if self.cloud.cluster_claim(&cluster).is_none() {
            self.cloud.claim_cluster(&cluster, self.uid.clone());
            self.log(
                TimelineActor::Operator,
                "claim",
                None,
                format!("claims the cluster name {cluster}"),
            );
        }
        let Some(inventory) = self.list_as_operator() else {
            return;
        };
        if inventory.complete && kit_planner::is_formed(&inventory) {
            self.operator.is_formed = true;
            return self.log(
                TimelineActor::Operator,
                "formed",
                None,
                "the Swarm leader continues",
            );
        }
        if self.operator.requests_in_flight > 0 {
            return;
        }
        // All commands act on the same listing, which is the closest race.
        if runs {
            self.send_creations(0, &inventory);
        }
        for mut apply in take(&mut self.operator.other_applies) {
            let first_call = self.operator.calls + 1;
            swap(&mut self.operator.retries, &mut apply.retries);
            self.send_creations(apply.computer, &inventory);
            swap(&mut self.operator.retries, &mut apply.retries);
            apply.calls = first_call..self.operator.calls + 1;
            self.operator.other_applies.push(apply);
        }
    }

    fn send_creations(&mut self, computer: u8, inventory: &Arc<Inventory>) {
        let spec = Arc::clone(self.cluster.spec());
        let key = self
            .cluster
            .has_creation_key()
            .then(|| CreationKey::new([computer; 32]));
        let plan = self.planner(&spec, inventory).bootstrap(key.as_ref());
        self.send_as_operator(plan, inventory, Purpose::Bootstrap);
    }

    /// Records the moment of a request for the search. False if the command is killed before.
    pub(super) fn apply_sends(&mut self, address: &Address, at: Timestamp) -> bool {
        let is_killed = self.faults.iter().any(|fault| {
            (fault.kind, fault.from) == (FaultKind::KillApply, Origin::Boot)
                && (self.at..at).contains(&(Timestamp::ZERO + fault.at))
        });
        if !is_killed && let Some(first) = self.cluster.managers().first() {
            self.moments.push(Moment {
                at,
                actor: first.clone(),
                subject: Some(address.clone()),
            });
        }
        !is_killed
    }

    pub(in crate::simulation) fn kill_apply(&mut self, pause: Duration) {
        self.operator.retries = RetryTracker::default();
        self.operator.applies_again_at = self.at + pause;
    }

    pub(in crate::simulation) fn start_apply(&mut self, kind: FaultKind) {
        self.operator.other_applies.push(Apply {
            computer: u8::from(kind == FaultKind::OtherApply),
            ..Apply::default()
        });
    }
}
