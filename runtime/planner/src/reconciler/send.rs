//! From a plan to its results: commits the cluster state, sends the requests under its lease, and handles their answers.

use std::collections::{BTreeMap, BTreeSet};

use kit_model::{
    Address, Authority, BlockedCondition, Call, CallId, ClusterState, CommitResult, Condition, Effect, EffectId, Lease,
    LeaseState, Level, Now, Outcome, Plan, Step, Versioned,
};

use super::hooks::count_changes;
use super::{Pending, Reconciler, SeenState, SentRequests, Then, Writing, report};
use crate::lease_guard::LeaseGuard;

impl Reconciler {
    /// Commits the changes of a plan. Without requests and changes, nothing is written.
    pub(super) fn commit(&mut self, state: Versioned<ClusterState>, plan: Plan, now: Now, out: &mut Vec<Effect>) {
        let Versioned { version, value: state } = state;
        let is_busy = !state.operations.is_empty() || !state.batches.is_empty();
        let changes = plan.cluster_state.is_some();
        // More observations do not help a hook that fails.
        let is_waiting = plan.blocked.iter().any(|one| !matches!(one.reason, Condition::HookFailed { .. }));
        let is_idle = !changes && plan.steps.is_empty() && !is_busy && !is_waiting;
        self.last.converged = is_idle && plan.transfer_leadership.is_none();
        let then = if let Some(address) = &plan.transfer_leadership {
            Then::TransferLeadership(address.clone())
        } else if !plan.steps.is_empty() {
            Then::Send(plan.steps.clone())
        } else {
            Then::Nothing
        };
        let mut next = plan.cluster_state.clone().unwrap_or_else(|| Box::new(state.clone()));
        self.last.plan = plan;
        if then == Then::Nothing && !changes && !self.closes_lease(&state, is_busy, now) {
            self.observe_in(if is_idle { self.policy.idle_every_ms } else { self.policy.observe_every_ms }, now);
            return;
        }
        let sends = matches!(then, Then::Send(_));
        let epoch = state.epoch;
        let starts = next.operations.values().any(|operation| operation.generation.0 > epoch.0)
            || next.batches.iter().any(|batch| batch.generation.0 > epoch.0);
        if sends || starts {
            next.epoch.0 = epoch.0.saturating_add(1);
        }
        next.holder = Some(self.me());
        next.lease = if sends { LeaseState::Open } else { LeaseState::Closed };
        if let Err(error) = next.to_bytes() {
            out.push(report(Level::Error, "pending", None, error.to_string()));
            let blocked = BlockedCondition { address: None, reason: Condition::TooManyOperations };
            self.report_conditions(vec![blocked], out);
            return;
        }
        self.lease_guard = LeaseGuard::closed();
        let effect = Pending { id: self.effect_id(), started_ms: now.boot_ms };
        out.push(Effect::CommitState { id: effect.id, base: version, cluster_state: next.clone() });
        self.writing = Some(Writing { effect, state: next, then });
    }

    /// True if the lease of this controller is still open in the cluster state and no longer needed. With a closed lease, a successor
    /// does not have to wait.
    fn closes_lease(&self, state: &ClusterState, is_busy: bool, now: Now) -> bool {
        let is_halted = state.destroying || state.paused.is_some();
        let is_expired = self.seen.as_ref().is_none_or(|seen| now.since(seen.first_ms) >= self.policy.lease_ms);
        state.holder.as_ref() == Some(&self.me())
            && state.lease == LeaseState::Open
            && !is_halted
            && (!is_busy || is_expired)
    }

    pub(super) fn committed(&mut self, id: EffectId, result: CommitResult, now: Now, out: &mut Vec<Effect>) {
        let Some(writing) = self.writing.take_if(|writing| writing.effect.id == id) else { return };
        self.settled_ms = now.boot_ms;
        self.observe_in(0, now);
        let version = match result {
            CommitResult::Committed(version) => version,
            CommitResult::Stale => {
                let text = "another controller changed the cluster state first; reading it again".to_owned();
                out.push(report(Level::Info, "stale", None, text));
                return;
            }
            CommitResult::Unknown(why) => {
                // A partitioned leader retries more and more slowly.
                self.unknown_writes = self.unknown_writes.saturating_add(1);
                self.tried_epoch = self.tried_epoch.max(writing.state.epoch);
                let wait_ms = self.policy.observe_every_ms.saturating_mul(u64::from(self.unknown_writes.min(8)));
                self.observe_in(wait_ms, now);
                let text = format!("cannot tell if the cluster state was written ({why}); reading it again");
                out.push(report(Level::Warn, "unknown-write", None, text));
                return;
            }
        };
        self.unknown_writes = 0;
        let epoch = writing.state.epoch;
        let state = Versioned { version, value: *writing.state };
        out.extend(self.seen.iter().flat_map(|seen| count_changes(&seen.state.value, &state.value)));
        self.seen = Some(SeenState { state, first_ms: now.boot_ms });
        if let Some(reconcile_state) = &mut self.reconcile_state {
            reconcile_state.forget_refused();
        }
        // The lease lasts from the start of the write.
        let lease = Lease { epoch, not_after_boot_ms: writing.effect.started_ms.saturating_add(self.policy.lease_ms) };
        match writing.then {
            Then::Nothing => {}
            Then::TransferLeadership(address) => {
                // After a longer write, the quorum may have changed.
                if now.boot_ms < lease.not_after_boot_ms {
                    self.stop_engine(address, now, out);
                } else {
                    let text = "writing the cluster state took too long; checking the quorum again".to_owned();
                    out.push(report(Level::Warn, "late", Some(address), text));
                }
            }
            Then::Send(steps) => {
                if now.boot_ms.saturating_add(self.policy.lease_margin_ms) >= lease.not_after_boot_ms {
                    let text = "writing the cluster state took longer than the lease; trying again".to_owned();
                    out.push(report(Level::Warn, "late", None, text));
                    return;
                }
                self.lease_guard = LeaseGuard::lease(lease);
                self.send(steps, Authority::Lease(epoch), lease.not_after_boot_ms, now, out);
            }
        }
    }

    fn stop_engine(&mut self, address: Address, now: Now, out: &mut Vec<Effect>) {
        let id = self.effect_id();
        self.stopping_engine = Some(Pending { id, started_ms: now.boot_ms });
        let text = "stopping its Docker Engine, so that another manager becomes leader and replaces it".to_owned();
        out.push(report(Level::Info, "hand-over", Some(address), text));
        out.push(Effect::StopLocalEngine { id });
    }

    /// Sends requests.
    pub(super) fn send(
        &mut self,
        steps: Vec<Step>,
        authority: Authority,
        not_after_boot_ms: u64,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        let mut calls = BTreeMap::new();
        for step in steps {
            let id = CallId(self.next_call);
            self.next_call += 1;
            let text = format!("{}: {}", step.action.verb(), step.why);
            out.push(report(Level::Info, "step", Some(step.address.clone()), text));
            let call = Call { id, address: step.address, authority, not_after_boot_ms, action: step.action };
            if authority == Authority::Recovery {
                self.quorum_loss.retries.sent(&call, now, &self.policy);
            } else if let Some(reconcile_state) = &mut self.reconcile_state {
                reconcile_state.sent(&call, now, &self.policy);
            }
            out.push(Effect::Mutate(call.clone()));
            calls.insert(id, call);
        }
        if !calls.is_empty() {
            let timeout_ms = not_after_boot_ms.saturating_add(self.timeout_ms());
            let is_recovery = authority == Authority::Recovery;
            self.requests = Some(SentRequests { calls, reported: BTreeSet::new(), timeout_ms, is_recovery });
        }
    }

    /// Handles the result of a request.
    pub(super) fn answered(&mut self, id: CallId, outcome: &Outcome, now: Now, out: &mut Vec<Effect>) {
        let Some(requests) = &mut self.requests else { return };
        let Some(call) = requests.calls.remove(&id) else { return };
        let verb = call.action.verb();
        let (level, text) = match outcome {
            Outcome::Done => (Level::Debug, format!("{verb}: done")),
            Outcome::NotSent(why) => (Level::Info, format!("{verb}: not sent: {why}")),
            Outcome::Refused(error) => (Level::Warn, format!("{verb}: refused: {error}")),
            Outcome::Unknown(why) => (Level::Warn, format!("{verb}: result unknown: {why}")),
        };
        // The same result of many requests for a group is reported once.
        if requests.reported.insert((call.address.group().to_owned(), text.clone())) {
            out.push(report(level, "outcome", Some(call.address.clone()), text));
        }
        if requests.is_recovery {
            self.quorum_loss.retries.answered(&call, outcome, now, &self.policy);
        } else if let Some(reconcile_state) = &mut self.reconcile_state {
            reconcile_state.answered(&call, outcome, now, &self.policy);
        }
        if requests.calls.is_empty() {
            self.requests = None;
            self.lease_guard = LeaseGuard::closed();
            self.settled_ms = now.boot_ms;
            self.observe_in(0, now);
        }
    }

    pub(super) fn engine_stopped(&mut self, id: EffectId, answer: Result<(), String>, now: Now, out: &mut Vec<Effect>) {
        if self.stopping_engine.take_if(|stopping| stopping.id == id).is_none() {
            return;
        }
        let (level, text) = match answer {
            Ok(()) => (Level::Info, "stopped the local Docker Engine".to_owned()),
            Err(why) => {
                self.observe_in(self.policy.backoff_ms, now);
                (Level::Warn, format!("cannot stop the local Docker Engine: {why}"))
            }
        };
        out.push(report(level, "engine-stopped", None, text));
    }
}
