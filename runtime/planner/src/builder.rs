//! [`PlanBuilder`]: the only writer of a plan's requests, cluster state and conditions.

mod permits;

use std::cell::OnceCell;
use std::collections::BTreeSet;

use kit_model::{
    Address, BlockedCondition, Condition, ImagePulls, NodeId, OperationKind, Plan, RevisionId,
    TrafficPlan,
};
use rustc_hash::FxHashSet;

use crate::decisions::Decisions;
use crate::decisions::state_update::StateUpdate;
use crate::facts::Facts;
use crate::gate::Gate;
use crate::scheduling::wave::Wave;
use crate::step::{Refusal, StepResult};

/// Number of operations that creations, updates and reboots of workers leave free for removals and
/// small repairs, which they may wait for.
pub(crate) const RESERVED_OPERATIONS: usize = 8;

/// Number of slots of a group that report their own conditions. For more of them, the group reports
/// how many are ready.
pub(crate) const MAX_REPORTED_SLOTS: usize = 16;

/// Plan under construction. A request that does harm needs a permit from [`Self::gate`].
#[derive(derive_more::Deref)]
pub(crate) struct PlanBuilder<'s> {
    #[deref]
    decisions: Decisions<'s>,
    transfer_leadership: Option<Address>,
    /// The conditions for which members, groups and the cluster wait.
    pub(crate) blocked: Vec<BlockedCondition>,
    /// Paused nodes that this plan wants to be active again.
    pub(crate) staying: BTreeSet<&'s NodeId>,
    /// Services whose pins the steps of this plan rely on.
    pub(crate) pinned: BTreeSet<&'s str>,
    /// Orders for the images of tasks that are about to move.
    pub(crate) pulls: ImagePulls,
}

impl<'s> PlanBuilder<'s> {
    pub(crate) fn new(facts: &'s Facts<'s>) -> Self {
        let next_state = StateUpdate::new(
            facts.state,
            facts.spec.leader.as_deref(),
            facts.inventory,
            facts.policy,
            facts.now.wall,
        );
        Self {
            decisions: Decisions {
                facts,
                next_state,
                steps: Vec::new(),
                addressed: FxHashSet::default(),
                wave: Wave::default(),
                withdrawn: BTreeSet::new(),
                scaled_down: Vec::new(),
                waiting_managers: BTreeSet::new(),
                unready_successor: OnceCell::new(),
            },
            transfer_leadership: None,
            blocked: Vec::new(),
            staying: BTreeSet::new(),
            pinned: BTreeSet::new(),
            pulls: ImagePulls::default(),
        }
    }

    /// Returns the gate, which counts the permits that this plan has used so far.
    pub(crate) const fn gate(&self) -> Gate<'_, 's> {
        Gate::new(&self.decisions)
    }

    /// Returns the cluster state that this plan will commit.
    pub(crate) const fn state_mut(&mut self) -> &mut StateUpdate<'s> {
        &mut self.decisions.next_state
    }

    /// Returns the plan, with the orders for the ports of the nodes.
    pub(crate) fn build(mut self, traffic: TrafficPlan) -> Plan {
        let facts = self.facts;
        if !self.steps.is_empty()
            && let Some(address) = self.transfer_leadership.take()
            && !self
                .blocked
                .iter()
                .any(|blocked| blocked.reason == Condition::TransferringLeadership)
        {
            // A leader that steps down can send nothing more, so its requests go first.
            self.wait(Some(&address), Condition::TransferringLeadership);
        }
        self.blocked
            .sort_by(|one, other| one.address.cmp(&other.address));

        Plan {
            traffic,
            cluster_state: self.decisions.next_state.finish(facts.state),
            steps: self.decisions.steps,
            blocked: self.blocked,
            transfer_leadership: self.transfer_leadership,
            next_timer: facts.next_timer.get(),
            reads_tasks: facts.reads_tasks.get(),
        }
    }

    pub(crate) fn wait(&mut self, address: Option<&Address>, reason: impl Into<Refusal>) {
        let reason = reason.into().condition;
        if let Some(manager) = address.filter(|it| self.facts.spec.is_in_manager_group(it)) {
            self.decisions.waiting_managers.insert(manager.clone());
        }
        self.blocked.push(BlockedCondition {
            address: address.cloned(),
            reason,
        });
    }

    pub(crate) fn report(&mut self, address: &Address, result: StepResult) {
        let Err(Refusal { condition, .. }) = result else {
            return;
        };
        let hides_failure = matches!(
            condition,
            Condition::Rebooting { .. } | Condition::MassFailure { .. }
        );
        self.wait(Some(address), condition);
        let service = self
            .facts
            .observed
            .member(address)
            .ensemble
            .filter(|_| hides_failure);
        if let Some(why) = service.and_then(|service| service.failure.clone()) {
            self.wait(
                Some(address),
                Condition::EnsembleMemberDown {
                    why,
                    grace_left: None,
                },
            );
        }
    }

    /// Starts the next attempt to give `address` a machine, in a new generation.
    pub(crate) fn restart(
        &mut self,
        address: &Address,
        kind: OperationKind,
        revision: &RevisionId,
    ) -> StepResult {
        // A removal that was taken back would give the new machine no join ticket.
        let kind = if kind == OperationKind::Remove {
            OperationKind::Repair
        } else {
            kind
        };
        self.decisions.next_state.start(address, kind, revision, 0)
    }

    /// Makes sure that the cluster state has an operation for `address`.
    pub(crate) fn start(
        &mut self,
        address: &Address,
        kind: OperationKind,
        revision: &RevisionId,
        reserved: usize,
    ) -> StepResult {
        if self.operation(address).is_some() {
            return Ok(());
        }
        self.decisions
            .next_state
            .start(address, kind, revision, reserved)
    }

    /// Makes sure that the cluster state has an operation for the repair of `address`.
    pub(crate) fn start_repair(&mut self, address: &Address) -> StepResult {
        self.start(
            address,
            OperationKind::Repair,
            self.facts.revision_of(address),
            0,
        )
    }

    /// Ends the operation of `address`, unless this plan has a request for it.
    pub(crate) fn end(&mut self, address: &Address) {
        if !self.has_step(address) {
            self.decisions.next_state.end(address);
        }
    }

    /// Shortens the conditions from the index `first` on, so that a wave of thousands of slots has
    /// a readable status.
    pub(crate) fn limit_conditions(&mut self, first: usize) {
        let excess = self
            .blocked
            .split_off(self.blocked.len().min(first + MAX_REPORTED_SLOTS));
        self.blocked.extend(
            excess
                .into_iter()
                .filter(|blocked| blocked.reason.needs_action())
                .take(MAX_REPORTED_SLOTS),
        );
    }
}
