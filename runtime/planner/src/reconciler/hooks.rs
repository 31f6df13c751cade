//! Runs of autoscaling hooks. No observation, plan or request waits for one.

use std::sync::Arc;
use std::time::Duration;

use kit_model::{
    Address, BootInstant, ClusterState, Effect, EffectError, EffectId, HookRun, Level, Now,
    RevisionId,
};

use crate::reconcile_state::ReconcileState;
use crate::reconciler::Reconciler;
use crate::reconciler::reports::report;
use crate::reconciler::status::ControllerRole;

/// A hook that has not answered yet.
#[derive(Debug, Clone)]
pub(super) struct RunningHook {
    group: String,
    revision: RevisionId,
    count: u32,
}

impl Reconciler {
    /// Starts the hooks that are due, if this controller manages the cluster. Returns the time when
    /// the next one is due.
    pub(super) fn start_hooks(&mut self, now: Now, out: &mut Vec<Effect>) -> Option<BootInstant> {
        let state = &self.last_state.as_ref()?.state.value;
        if self.role != ControllerRole::LeaseHolder || state.paused.is_some() || state.destroying {
            return None;
        }
        let (spec, answers) = (self.specs.committed(state)?, self.reconcile_state.as_ref()?);
        let (mut due, mut next) = (Vec::new(), None);
        for group in spec.groups.values() {
            let is_idle = || {
                !self
                    .hooks
                    .values()
                    .any(|running| running.group == group.name)
            };
            let Some(autoscale) = group.autoscale.as_ref().filter(|_| is_idle()) else {
                continue;
            };
            let Some(hook) = &autoscale.hook else {
                continue;
            };
            let answer = answers.hook_answer(&group.name, &spec.revision);
            match answer.map(|answer| answer.at + autoscale.interval) {
                Some(due_at) if now.boot < due_at => {
                    next = Some(due_at.min(next.unwrap_or(BootInstant::MAX)))
                }
                _ => due.push(HookRun {
                    group: group.name.clone(),
                    count: group.count,
                    hook: hook.clone(),
                    autoscale: Arc::clone(autoscale),
                }),
            }
        }
        for run in due {
            let id = self.effect_id();
            let running = RunningHook {
                group: run.group.clone(),
                revision: spec.revision.clone(),
                count: run.count,
            };
            self.hooks.insert(id, running);
            out.push(Effect::RunHook { id, run });
        }
        next
    }

    /// Stores the answer of a hook. A new one is planned at once.
    pub(super) fn on_hook_result(
        &mut self,
        id: EffectId,
        value: Result<String, EffectError>,
        now: Now,
    ) {
        let (Some(hook), Some(answers)) = (self.hooks.remove(&id), &mut self.reconcile_state)
        else {
            return;
        };
        let wanted = |answers: &ReconcileState| {
            Some(
                answers
                    .hook_answer(&hook.group, &hook.revision)?
                    .wanted
                    .clone(),
            )
        };
        let before = wanted(answers);
        answers.record_hook_answer(&hook.group, hook.revision.clone(), hook.count, value, now);
        if wanted(answers) != before {
            self.observe_in(Duration::ZERO, now);
        }
    }
}

/// Returns a log entry for each autoscaled group with another count than before.
pub(super) fn count_changes(before: &ClusterState, now: &ClusterState) -> Vec<Effect> {
    let changes = now.scaling.iter().filter_map(|(group, scaling)| {
        let before = before
            .scaling
            .get(group)
            .filter(|before| before.count != scaling.count)?;
        let text = format!("count changed from {} to {}", before.count, scaling.count);
        Some(report(
            Level::Info,
            "scaled",
            Some(Address::from(group.as_str())),
            text,
        ))
    });
    changes.collect()
}
