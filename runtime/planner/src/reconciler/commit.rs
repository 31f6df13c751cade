//! From a plan to its results: commits the cluster state, sends the requests under its lease, and
//! handles their answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Address, Authority, BootInstant, Call, CallId, ClusterState, CommitResult, Condition, Effect,
    EffectError, EffectId, Epoch, Lease, LeaseState, Level, MAX_STATE_BYTES, Now, OperationKind,
    Outcome, Step, Versioned,
};

use crate::reconciler::hooks::count_changes;
use crate::reconciler::lease_guard::LeaseGuard;
use crate::reconciler::reports::report;
use crate::reconciler::{AfterCommit, PendingWrite, Reconciler, SeenState, SentRequests};

impl Reconciler {
    /// Commits the changes of the last plan. Without requests and changes, nothing is written.
    pub(super) fn commit_and_lease(
        &mut self,
        state: Versioned<Arc<ClusterState>>,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        let Versioned {
            version,
            value: state,
        } = state;
        let is_busy = !state.operations.is_empty() || !state.batches.is_empty();
        let plan = &mut self.last.plan;
        let changes = plan.cluster_state.is_some();
        // More observations do not help a hook that fails, or a task that fits no machine.
        let is_waiting = plan
            .blocked
            .iter()
            .any(|one| !one.reason.is_about_autoscaling());
        let is_idle = !changes && plan.steps.is_empty() && !is_busy && !is_waiting;
        self.last.converged = is_idle && plan.transfer_leadership.is_none();
        let then = if let Some(address) = &plan.transfer_leadership {
            AfterCommit::TransferLeadership(address.clone())
        } else if !plan.steps.is_empty() {
            AfterCommit::Send(plan.steps.clone())
        } else {
            AfterCommit::Nothing
        };
        let changed_state = plan.cluster_state.take();

        let closing_at = self.lease_closing_at(&state, is_busy);
        if then == AfterCommit::Nothing
            && !changes
            && closing_at.is_none_or(|closing_at| now.boot < closing_at)
        {
            self.schedule_observation(&state, is_idle, closing_at, now);
            return;
        }
        self.idle_until = BootInstant::ZERO;
        let mut next = changed_state.unwrap_or_else(|| Box::new(ClusterState::clone(&state)));
        self.take_lease(&mut next, state.epoch, matches!(then, AfterCommit::Send(_)));
        if let Err(error) = next.to_bytes() {
            out.push(report(Level::Error, "pending", None, error.to_string()));
            self.wait(
                Condition::StateFull {
                    bytes: next.size(),
                    limit: MAX_STATE_BYTES,
                },
                now,
                out,
            );
            return;
        }
        self.lease_guard = LeaseGuard::Closed;
        let effect = self.pending(now);
        out.push(Effect::CommitState {
            id: effect.id,
            base: version,
            cluster_state: next.clone(),
        });
        self.writing = Some(PendingWrite {
            effect,
            state: next,
            then,
        });
    }

    /// Sets the time of the next observation after a plan that writes nothing.
    fn schedule_observation(
        &mut self,
        state: &ClusterState,
        is_idle: bool,
        closing_at: Option<BootInstant>,
        now: Now,
    ) {
        let is_urgent = state
            .operations
            .keys()
            .any(|address| address.group() == self.identity.member.group());
        let every = if is_idle {
            self.policy.idle_every
        } else if state
            .data_moves
            .transfer
            .iter()
            .any(|it| it.stops_services())
        {
            // Each pause is part of an outage.
            self.policy.observe_every / 4
        } else if let Some(every) = self.policy.observe_changes_every
            && state
                .operations
                .values()
                .any(|it| matches!(it.kind, OperationKind::Create | OperationKind::Update))
        {
            every
        } else {
            self.policy.observe_every
        };
        self.observe_in(
            if is_urgent {
                every
            } else {
                every.max(self.listing_pause())
            },
            now,
        );
        self.idle_until = self.idle_until.min(closing_at.unwrap_or(BootInstant::MAX));
    }

    /// Makes this controller the holder in `next`. The lease is open only if it `sends` requests.
    fn take_lease(&self, next: &mut ClusterState, epoch: Epoch, sends: bool) {
        let batches = next.batches.iter().map(|batch| &batch.operation);
        let starts = next
            .operations
            .values()
            .chain(batches)
            .any(|operation| operation.generation.0 > epoch.0);
        if sends || starts {
            next.epoch.0 = epoch.0.saturating_add(1);
        }
        next.holder = Some(self.me());
        next.lease = if sends {
            LeaseState::Open
        } else {
            LeaseState::Closed
        };
    }

    /// Returns the time from which the lease of this controller is no longer needed, if it is open
    /// in the cluster state. With a closed lease, a successor does not have to wait.
    fn lease_closing_at(&self, state: &ClusterState, is_busy: bool) -> Option<BootInstant> {
        let is_halted = state.destroying || state.paused.is_some();
        let is_open = state.lease == LeaseState::Open && state.holder.as_ref() == Some(&self.me());
        let needed = self.last_state.as_ref().filter(|_| is_busy);
        (is_open && !is_halted).then(|| {
            needed.map_or(BootInstant::ZERO, |seen| {
                seen.first_seen_at + self.policy.lease_duration
            })
        })
    }

    pub(super) fn on_write_result(
        &mut self,
        id: EffectId,
        result: CommitResult,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        let Some(writing) = self.writing.take_if(|writing| writing.effect.id == id) else {
            return;
        };
        self.settled_at = now.boot;
        self.observe_in(Duration::ZERO, now);
        let version = match result {
            CommitResult::Committed(version) => version,
            CommitResult::Stale => {
                let text = "the cluster state has changed since it was read; reading it again";
                out.push(report(Level::Info, "stale", None, text));
                return;
            }
            CommitResult::Unknown(why) => {
                // A partitioned leader retries more and more slowly.
                self.unknown_writes = self.unknown_writes.saturating_add(1);
                self.tried_epoch = self.tried_epoch.max(writing.state.epoch);
                if let Some(reconcile_state) = &mut self.reconcile_state {
                    reconcile_state.suspect_election();
                }
                let wait = self
                    .policy
                    .observe_every
                    .saturating_mul(self.unknown_writes.min(8));
                self.observe_in(wait, now);
                let text = format!(
                    "cannot tell if the cluster state was written ({why}); reading it again"
                );
                out.push(report(Level::Warn, "unknown-write", None, text));
                return;
            }
        };
        self.unknown_writes = 0;
        let epoch = writing.state.epoch;
        let state = Versioned {
            version,
            value: Arc::from(writing.state),
        };
        out.extend(
            self.last_state
                .iter()
                .flat_map(|seen| count_changes(&seen.state.value, &state.value)),
        );
        self.last_state = Some(SeenState {
            state,
            first_seen_at: now.boot,
        });
        if let Some(reconcile_state) = &mut self.reconcile_state {
            reconcile_state.refused.clear();
        }
        // The lease lasts from the start of the write.
        let lease = Lease {
            epoch,
            not_after: writing.effect.started_at + self.policy.lease_duration,
        };
        match writing.then {
            AfterCommit::Nothing => {}
            AfterCommit::TransferLeadership(address) => {
                // After a longer write, the quorum may have changed.
                if now.boot < lease.not_after {
                    self.stop_engine(address, now, out);
                } else {
                    let text = "writing the cluster state took too long; checking the quorum again";
                    out.push(report(Level::Warn, "late", Some(address), text));
                }
            }
            AfterCommit::Send(steps) => {
                if now.boot + self.policy.lease_margin >= lease.not_after {
                    let text = "writing the cluster state took longer than the lease; trying again";
                    out.push(report(Level::Warn, "late", None, text));
                    return;
                }
                self.lease_guard = LeaseGuard::Lease(lease);
                self.send(steps, Authority::Lease(epoch), lease.not_after, now, out);
            }
        }
    }

    fn stop_engine(&mut self, address: Address, now: Now, out: &mut Vec<Effect>) {
        let effect = self.pending(now);
        self.stopping_engine = Some(effect);
        let text =
            "stopping its Docker Engine, so that another manager becomes leader and replaces it";
        out.push(report(Level::Info, "hand-over", Some(address), text));
        out.push(Effect::StopLocalEngine { id: effect.id });
    }

    /// Sends requests.
    pub(super) fn send(
        &mut self,
        steps: Vec<Step>,
        authority: Authority,
        not_after: BootInstant,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        let mut calls = BTreeMap::new();
        for step in steps {
            self.last_call += 1;
            let id = CallId(self.last_call);
            let text = format!("{}: {}", step.action.verb_in(self.wording()), step.why);
            out.push(report(
                Level::Info,
                "step",
                Some(step.address.clone()),
                text,
            ));
            let call = Call {
                id,
                address: step.address,
                authority,
                not_after,
                action: step.action,
            };
            if authority == Authority::Recovery {
                self.quorum_loss.retries.sent(&call, now, &self.policy);
            } else if let Some(reconcile_state) = &mut self.reconcile_state {
                reconcile_state.sent(&call, now, &self.policy);
            }
            out.push(Effect::Mutate(call.clone()));
            calls.insert(id, call);
        }
        if !calls.is_empty() {
            let deadline = not_after + self.timeout();
            let is_urgent = calls
                .values()
                .any(|call| call.address.group() == self.identity.member.group());
            self.requests = Some(SentRequests {
                calls,
                reported: BTreeSet::new(),
                deadline,
                is_urgent,
            });
        }
    }

    /// Handles the result of a request.
    pub(super) fn on_call_result(
        &mut self,
        id: CallId,
        outcome: &Outcome,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        let (wording, pace) = (self.wording(), self.pace());
        let Some(requests) = &mut self.requests else {
            return;
        };
        let Some(call) = requests.calls.remove(&id) else {
            return;
        };
        let verb = call.action.verb_in(wording);
        let (level, text) = match outcome {
            Outcome::Done => (Level::Debug, format!("{verb}: done")),
            Outcome::Begun(what) => (Level::Info, format!("{verb}: {what}")),
            Outcome::NotSent(why) => (Level::Info, format!("{verb}: not sent: {why}")),
            Outcome::Refused(error) => (Level::Warn, format!("{verb}: refused: {error}")),
            Outcome::Unknown(why) => (Level::Warn, format!("{verb}: result unknown: {why}")),
        };
        // The same result of many requests for a group is reported once.
        if requests
            .reported
            .insert((call.address.group().to_owned(), text.clone()))
        {
            out.push(report(level, "outcome", Some(call.address.clone()), text));
        }
        if call.authority == Authority::Recovery {
            self.quorum_loss
                .retries
                .answered(&call, outcome, now, &self.policy);
        } else if let Some(reconcile_state) = &mut self.reconcile_state {
            reconcile_state.answered(&call, outcome, now, &self.policy);
            if reconcile_state.pace.factor() < pace.factor() {
                // Thousands of further requests would only use up the provider's limit.
                self.lease_guard = LeaseGuard::Closed;
            }
            if requests.calls.is_empty() {
                reconcile_state.pace.end_lease(now);
            }
        }
        if requests.calls.is_empty() {
            // The time that the requests took counts as a pause.
            let elapsed = self
                .last
                .planned
                .map_or(Duration::ZERO, |planned| now.since(planned.boot));
            let has_more = self.last.plan.steps.len() >= pace.max_requests(&self.policy);
            let pause = if requests.is_urgent || has_more {
                Duration::ZERO
            } else {
                self.listing_pause().saturating_sub(elapsed)
            };
            self.requests = None;
            self.lease_guard = LeaseGuard::Closed;
            self.settled_at = now.boot;
            self.observe_in(pause, now);
        }
    }

    pub(super) fn on_engine_stopped(
        &mut self,
        id: EffectId,
        answer: Result<(), EffectError>,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        if self
            .stopping_engine
            .take_if(|stopping| stopping.id == id)
            .is_none()
        {
            return;
        }
        let (level, text) = match answer {
            Ok(()) => (Level::Info, "stopped the local Docker Engine".to_owned()),
            Err(why) => {
                self.observe_in(self.policy.backoff, now);
                (
                    Level::Warn,
                    format!("cannot stop the local Docker Engine: {why}"),
                )
            }
        };
        out.push(report(level, "engine-stopped", None, text));
    }
}
