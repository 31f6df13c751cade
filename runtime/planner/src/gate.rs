//! The gate: all rules about harm. [`Gate::admit`] gives a [`Permit`] or the reason to wait, and
//! only `builder/permits.rs` builds the requests that need one.
//!
//! Kit may terminate a manager if each row of the table passes that has `Terminate` and its [`Cause`]:
//!
//! - Always: the other managers keep a majority of all voters. The provider reports that the machine
//!   is running, starting or stopped. It is not paused, and its host runs no script.
//! - If it may answer, because it is healthy or its state is unknown: no other voter has an operation
//!   or is paused, and each other manager is healthy, after a failure for 30 s. No address has a
//!   *stale voter*, a second entry in the Swarm.
//! - If it is down: only its own address may have a stale voter, and the repair of no other manager
//!   has begun before its own.
//! - It is not the leader, which hands over first. The operator's process terminates the only
//!   manager, after `--allow-outage`.
//! - `Update`, `Removal`: its traffic and its tasks have left, or their time is over.
//! - `Down`: the last election is a minute old, and at most one node or 40 % of the group is down,
//!   unless an operator has ordered it.
//! - `Update`, `Down`, `Broken`: it has failed fewer than three times in a row.
//! - `Removal`, if it has no node: a join that the quorum would depend on has had time to end.
//! - No data is lost without consent.
//!
//! A permit commits the termination. Each request for it asks again, with the cause `Decided`: the
//! rules about voters, tasks and joins apply once more, and those about data and failures do not.
//!
//! This file has the table. Each rule is a method of the same name in `gate/`, and none changes
//! anything. `docs/contributing/architecture.md` says in one line when each passes.

mod data;
mod data_moves;
pub(crate) mod ensembles;
mod groups;
mod images;
mod scaling;
mod service_edits;
mod services;
mod stops;
mod traffic;
mod voters;

use kit_model::{Condition, Machine, MachineState, Node, SwarmService};

use crate::decisions::Decisions;
use crate::facts::Facts;
use crate::facts::member::MemberContext;
use crate::repair::check_running;
use crate::step::{StepResult, Verdict, refuse};

/// Kind of a disruption.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Harm {
    /// Open an update or a removal. Unless a successor comes first, that includes [`Self::Withdraw`].
    Begin,
    /// Close its readiness port, and take it out of its load balancers. Phase `Drain` records that.
    Withdraw,
    /// Pause or drain its node.
    Drain,
    /// Give its node the role, the labels and the availability of the file, which stop no task.
    Settings,
    /// Give its node labels or an availability that stop tasks. Phase `Evict` records that.
    Evict,
    /// Take labels from its node, so that their data can move. A transfer records that.
    MoveData,
    Demote,
    /// Take it out of its ensemble, such as etcd.
    LeaveEnsemble,
    Reboot,
    Terminate,
    /// Leave the leader's own machine to another manager, or to the operator.
    HandOver,
    /// Take a slot out of a group with a range. Each later plan asks again with [`Cause::Decided`],
    /// before it drains or terminates anything, and a refusal gives the slot back.
    ScaleDown,
}

/// Reason for a disruption.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// It is outdated, its maintenance is due, or an operator wants a new machine.
    Update,
    /// The revision does not have this member, or a slot has a second machine.
    Removal,
    /// Its node is down or has not joined. The network may be the reason.
    Down,
    /// It cannot serve again, for example because its Swarm state is lost.
    Broken,
    /// The machine is already pending termination, or the provider will end it.
    Decided,
}

/// A proposal to the gate.
#[derive(Clone, Copy)]
pub(crate) struct Disruption<'m, 's> {
    pub(crate) harm: Harm,
    pub(crate) cause: Cause,
    pub(crate) member: &'m MemberContext<'s>,
    pub(crate) machine: Option<&'s Machine>,
    pub(crate) node: Option<&'s Node>,
    /// Number of slots of its wave that count against the budget of the group so far.
    pub(crate) wave_size: Option<u32>,
}

/// Proof that all rules allow a disruption in this plan.
#[must_use]
#[derive(derive_more::Deref)]
pub(crate) struct Permit<'m, 's>(Disruption<'m, 's>);

/// Kind of a change that Kit makes to the settings of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ServiceEdit {
    /// Tie it to the nodes with its data, before one of them loses its tasks.
    Pin,
    /// Remove a pin that has done its work.
    Unpin,
    /// Start its tasks on other nodes before a drain.
    Move,
    /// Correct or take back settings of Kit that would otherwise keep tasks from running.
    Correct,
}

/// Proof that all rules allow a change of this service in this plan.
#[must_use]
#[derive(derive_more::Deref)]
pub(crate) struct ServicePermit<'s>(&'s SwarmService);

/// Decides about harm. It reads the facts and the permits of this plan, and can change neither.
#[derive(Clone, Copy)]
pub(crate) struct Gate<'p, 's> {
    facts: &'s Facts<'s>,
    decisions: &'p Decisions<'s>,
}

impl<'p, 's> Gate<'p, 's> {
    pub(crate) const fn new(decisions: &'p Decisions<'s>) -> Self {
        Self {
            facts: decisions.facts,
            decisions,
        }
    }
}

impl<'m, 's> Disruption<'m, 's> {
    /// Proposes it for the member's newest machine and its node.
    pub(crate) fn new(harm: Harm, cause: Cause, member: &'m MemberContext<'s>) -> Self {
        let disruption = Self {
            harm,
            cause,
            member,
            machine: None,
            node: None,
            wave_size: None,
        };
        member
            .observed
            .newest()
            .map_or(disruption, |machine| disruption.of_machine(machine))
    }

    pub(crate) fn of_machine(self, machine: &'s Machine) -> Self {
        Self {
            machine: Some(machine),
            node: self.member.observed.node_of(machine),
            ..self
        }
    }

    pub(crate) const fn of_node(self, node: &'s Node) -> Self {
        Self {
            node: Some(node),
            ..self
        }
    }

    pub(crate) const fn in_wave(self, size: u32) -> Self {
        Self {
            wave_size: Some(size),
            ..self
        }
    }

    /// Returns the verdict about an obstacle that passes by itself. A member that has begun sits it
    /// out, and one that has not begun holds nothing.
    fn wait_if_begun(&self) -> Verdict {
        if self.harm == Harm::Begin {
            Verdict::GiveWay
        } else {
            Verdict::Wait
        }
    }

    /// True if it takes away a voter that may answer. An unknown state is never down.
    pub(crate) fn stops_voter(&self) -> bool {
        let may_answer = |node: &Node| {
            node.may_vote()
                && (node.is_healthy_voter()
                    || node.is_unknown()
                    || (node.is_ready() && node.manager.is_none()))
        };
        match self.harm {
            Harm::Demote => self.node.is_some_and(may_answer),
            _ => self
                .member
                .observed
                .nodes
                .iter()
                .any(|node| may_answer(node)),
        }
    }
}

impl<'s> Disruption<'_, 's> {
    pub(crate) const fn target_node(&self) -> &'s Node {
        self.node
            .expect("a change of a node is proposed with its node")
    }

    pub(crate) const fn target_machine(&self) -> &'s Machine {
        self.machine
            .expect("the end of a machine is proposed with its machine")
    }
}

impl<'s> Gate<'_, 's> {
    /// Applies each rule whose row matches the harm and the cause.
    ///
    /// # Errors
    /// The condition and the verdict of the first rule that refuses.
    pub(crate) fn admit<'m>(&self, disruption: Disruption<'m, 's>) -> StepResult<Permit<'m, 's>> {
        use Cause::{Broken, Decided, Down, Removal, Update};
        use Harm::{
            Begin, Demote, Drain, Evict, HandOver, LeaveEnsemble, MoveData, Reboot, ScaleDown,
            Settings, Terminate, Withdraw,
        };
        macro_rules! rules {
            ($($rule:ident: $harms:pat, $causes:pat,)*) => {$(
                if matches!((disruption.harm, disruption.cause), ($harms, $causes)) {
                    self.$rule(&disruption)?;
                }
            )*};
        }
        if (disruption.harm, disruption.cause) == (Drain, Decided) {
            // The machine ends in any case, and its tasks are better off with a drain.
            return Ok(Permit(disruption));
        }
        rules! {
            state_is_known:      Terminate,                     _,
            member_is_unpaused:  Begin | Reboot | Terminate | Evict, _,
            update_may_start:    Begin,                         Update,
            data_has_moved:      Begin | Withdraw | Drain | Demote | Terminate | Evict, _,
            move_is_alone:       MoveData,                      _,
            tasks_can_return:    MoveData,                      _,
            target_keeps_data:   MoveData,                      _,
            successor_is_likely: Begin,                         Update,
            successors_serve:    Begin,                         Removal,
            group_has_room:      Begin,                         Update | Removal,
            group_can_spare:     Withdraw,                      Update,
            successors_remain:   Drain | Terminate,             Update,
            failures_are_few:    Begin | Reboot | Terminate | Evict, Update | Down | Broken,
            node_is_unneeded:    ScaleDown,                     _,
            node_is_disposable:  ScaleDown,                     _,
            group_is_at_rest:    ScaleDown,                     Removal,
            failure_is_local:    Reboot | Terminate,            Down,
            host_is_idle:        Drain | Reboot | Terminate,    _,
            quorum_survives:     Begin | Drain | Demote | Reboot | Terminate | HandOver, _,
            one_voter_at_a_time: Begin | Drain | Demote | Reboot | Terminate | HandOver, _,
            election_is_over:    Reboot | Terminate,            Down,
            only_managers_vote:  Begin | Drain | Demote | Reboot | Terminate | HandOver, _,
            join_is_over:        Terminate,                     Removal | Decided,
            ensemble_is_healthy: LeaveEnsemble,                 _,
            join_script_is_over: LeaveEnsemble,                 _,
            no_service_harmed:   Begin | Drain | Evict,         Update | Removal,
            data_survives:       Begin | Drain | Demote | Settings | Terminate | Evict, _,
            standby_is_ready:    Begin | Withdraw | Drain | Terminate | HandOver | Evict, Update | Removal,
            new_place_is_ready:  Evict,                         _,
            one_wave_at_a_time:  Begin | Drain | Evict,         Update | Removal,
            tasks_fit_elsewhere: Withdraw | Drain,              Update,
            services_have_room:  Begin | Drain | Evict,         Update | Removal,
            services_survive:    Begin | Drain | Evict,         Update | Removal,
            rollouts_are_over:   Begin | Drain | Evict,         Update | Removal,
            stops_are_over:      Begin | Drain | Settings | Evict, Update | Removal,
            standby_is_known:    Begin | Withdraw | Drain | Terminate | HandOver | Evict, Update | Removal,
            images_are_ready:    Drain | Evict | MoveData,      Update | Removal,
            traffic_has_left:    Drain | Terminate | HandOver | Evict, Update | Removal,
            port_stays_closed:   Terminate,                     Decided,
            demotion_has_room:   Demote,                        Removal,
            election_is_safe:    Begin | Demote | HandOver,     Update | Removal,
            node_is_drained:     Terminate,                     Update | Removal | Decided,
            demotion_is_over:    Reboot | Terminate,            _,
            machine_is_not_own:  Reboot | Terminate,            _,
        }
        Ok(Permit(disruption))
    }

    /// Applies each rule whose row matches a change of a service.
    ///
    /// # Errors
    /// The condition and the verdict of the first rule that refuses.
    pub(crate) fn admit_edit(
        &self,
        edit: ServiceEdit,
        service: &'s SwarmService,
    ) -> StepResult<ServicePermit<'s>> {
        use ServiceEdit::{Move, Pin, Unpin};
        macro_rules! rules {
            ($($rule:ident: $edits:pat,)*) => {$(
                if matches!(edit, $edits) {
                    self.$rule(edit, service)?;
                }
            )*};
        }
        rules! {
            tasks_keep_nodes:    Pin,
            rollout_is_intact:   Pin | Unpin | Move,
        }
        Ok(ServicePermit(service))
    }

    /// Unknown is never dead (I22), and a machine that is shutting down needs no request.
    fn state_is_known(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let machine = disruption.machine.filter(|machine| {
            matches!(
                machine.state,
                MachineState::Unknown | MachineState::ShuttingDown
            )
        });
        Ok(machine.map_or(Ok(()), check_running)?)
    }

    /// After an election, the Swarm needs a minute to tell which nodes are down (I22).
    fn election_is_over(&self, _: &Disruption<'_, 's>) -> StepResult {
        self.facts.check_election()
    }

    /// A controller never stops the machine on which it runs (I20).
    fn machine_is_not_own(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        refuse(
            (disruption.member.address == *self.facts.me)
                .then_some(Condition::TransferringLeadership),
        )
    }
}
