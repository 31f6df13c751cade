//! The gate: all rules about harm. [`Planner::admit`] gives a [`Permit`] or the reason to wait, and
//! only `gate/permit.rs` builds the requests that need one.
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
//! This file has the table and the rules about voters. `gate/` has those about groups, services,
//! traffic and data. No rule changes anything.

pub(crate) mod data;
pub(crate) mod groups;
pub(crate) mod permit;
pub(crate) mod services;
pub(crate) mod traffic;

use std::collections::BTreeSet;

use kit_model::{
    Address, Approval, Condition, Machine, MachineState, Node, NodeId, Operation, Phase, Role,
    ServiceStage,
};

use crate::observed::NodeHealth;
use crate::plan::facts::{is_being_demoted, wait_until};
use crate::plan::{MemberContext, Planner, StepResult};
use crate::quorum::{ServicePeers, majority};
use crate::repair::check_running;

/// Kind of a disruption.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Harm {
    /// Open an update or a removal, which takes the machine out of its load balancers.
    Begin,
    /// Pause or drain its node.
    Drain,
    /// Give its node the role, the labels and the availability of the file.
    Settings,
    Demote,
    Reboot,
    Terminate,
    /// Leave the leader's own machine to another manager, or to the operator.
    HandOver,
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
    harm: Harm,
    cause: Cause,
    member: &'m MemberContext<'s>,
    machine: Option<&'s Machine>,
    node: Option<&'s Node>,
    /// Number of slots that a new wave has so far.
    wave_size: Option<u32>,
}

/// Proof that all rules allow a disruption in this plan.
#[must_use]
pub(crate) struct Permit<'m, 's>(Disruption<'m, 's>);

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

    /// True if it takes away a voter that may answer. An unknown state is never down.
    fn stops_voter(&self) -> bool {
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

impl<'s> Planner<'s> {
    /// Applies each rule whose row matches the harm and the cause.
    ///
    /// # Errors
    /// The condition of the first rule that refuses.
    pub(crate) fn admit<'m>(&self, disruption: Disruption<'m, 's>) -> StepResult<Permit<'m, 's>> {
        use Cause::{Broken, Decided, Down, Removal, Update};
        use Harm::{Begin, Demote, Drain, HandOver, Reboot, Settings, Terminate};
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
            member_is_unpaused:  Begin | Reboot | Terminate,    _,
            update_may_start:    Begin,                         Update,
            successor_is_likely: Begin,                         Update,
            successors_serve:    Begin,                         Removal,
            group_has_room:      Begin,                         Update | Removal,
            failures_are_few:    Begin | Reboot | Terminate,    Update | Down | Broken,
            failure_is_local:    Reboot | Terminate,            Down,
            host_is_idle:        Drain | Reboot | Terminate,    _,
            quorum_survives:     Begin | Drain | Demote | Reboot | Terminate | HandOver, _,
            one_voter_at_a_time: Begin | Drain | Demote | Reboot | Terminate | HandOver, _,
            election_is_over:    Reboot | Terminate,            Down,
            only_managers_vote:  Begin | Drain | Demote | Reboot | Terminate | HandOver, _,
            join_is_over:        Terminate,                     Removal | Decided,
            no_service_harmed:   Begin | Drain,                 Update | Removal,
            data_survives:       Begin | Drain | Demote | Settings | Terminate, _,
            one_wave_at_a_time:  Begin | Drain,                 Update | Removal,
            services_have_room:  Begin | Drain,                 Update | Removal,
            services_survive:    Begin | Drain,                 Update | Removal,
            rollouts_are_over:   Begin | Drain,                 Update | Removal,
            standby_is_ready:    Begin,                         Update | Removal,
            traffic_has_left:    Drain | Terminate | HandOver,  Update | Removal,
            election_is_safe:    Begin | Demote | HandOver,     Update | Removal,
            node_is_drained:     Terminate,                     Update | Removal | Decided,
            machine_is_not_own:  Reboot | Terminate,            _,
        }
        Ok(Permit(disruption))
    }

    /// Unknown is never dead (I22), and a machine that is shutting down needs no request.
    fn state_is_known(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let machine = disruption.machine.filter(|machine| {
            matches!(
                machine.state,
                MachineState::Unknown | MachineState::ShuttingDown
            )
        });
        machine.map_or(Ok(()), check_running)
    }

    /// After an election, the Swarm needs a minute to tell which nodes are down (I22).
    fn election_is_over(&self, _: &Disruption<'_, 's>) -> StepResult {
        self.input.check_election()
    }

    /// A controller never stops the machine on which it runs (I20).
    fn machine_is_not_own(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        refuse(
            (disruption.member.address == *self.input.me)
                .then_some(Condition::TransferringLeadership),
        )
    }

    /// A majority remains, of the Swarm's voters (I1) or of a stateful service (I28).
    fn quorum_survives(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (input, member) = (self.input, disruption.member);
        let (address, voters) = (&member.address, &input.voters);
        if member.group.role == Role::Stateful {
            return self.check_service_quorum(disruption);
        }
        if !self.concerns_voter(disruption) {
            return Ok(());
        }
        if input.is_only_manager(address) {
            let is_approved = disruption.cause == Cause::Decided
                || self.is_approved(&Approval::Outage(address.clone()));
            return refuse((!is_approved).then_some(Condition::NeedsOutage));
        }
        let is_own = |id: &NodeId| member.observed.nodes.iter().any(|node| node.id == *id);
        if disruption.stops_voter()
            || (disruption.harm != Harm::Demote && !voters.stale().iter().all(is_own))
        {
            voters.check_stale()?;
        }
        let result = match disruption.harm {
            Harm::Demote => voters.may_demote(disruption.stops_voter().then_some(address)),
            _ => voters.may_stop(address),
        };
        if result.is_err()
            && input
                .swarm
                .nodes
                .iter()
                .any(|node| node.may_vote() && node.is_unknown())
        {
            input.check_election()?;
        }
        result
    }

    /// A worker with a vote is demoted before anything else happens to it.
    fn concerns_voter(&self, disruption: &Disruption<'_, 's>) -> bool {
        disruption.harm == Harm::Demote || self.input.is_manager(&disruption.member.address)
    }

    fn check_service_quorum(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (input, member) = (self.input, disruption.member);
        if !self.votes_in_service(disruption) {
            return Ok(());
        }
        let peers = ServicePeers::of(&member.address, &self.next_state, input.observed);
        if member.node_health() == NodeHealth::Down {
            return peers.check_started();
        }
        // A service that the file makes this small stops with each replacement.
        if peers.entries <= 2 && peers.entries == member.group.count {
            return Ok(());
        }
        peers.may_stop()
    }

    /// False for a member that has yet to join its service, or is known not to serve again.
    fn votes_in_service(&self, disruption: &Disruption<'_, 's>) -> bool {
        let member = disruption.member;
        let is_lost = || {
            matches!(disruption.cause, Cause::Broken | Cause::Decided)
                && !self.input.observed.is_healthy(&member.address)
                && self.gets_other_volume(&member.address)
        };
        self.service_member(member)
            .is_some_and(|own| own.stage != ServiceStage::Joining && !is_lost())
    }

    /// A voter that answers waits until all others are at rest. Those that are down take turns (I2).
    fn one_voter_at_a_time(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let member = disruption.member;
        if self.votes_in_service(disruption) && member.node_health() != NodeHealth::Down {
            let changing = self
                .service_peers(member)
                .find(|(_, peer)| peer.stage == ServiceStage::Joining || peer.removed_by.is_some());
            return wait_for(
                self.unhealthy_member(member)
                    .or(changing.map(|(address, _)| address))
                    .as_ref(),
            );
        }
        if !self.concerns_voter(disruption) {
            return Ok(());
        }
        if disruption.stops_voter() {
            return self.check_others_at_rest(member);
        }
        // A stale voter, and a promoted worker that is down, only raise the majority.
        if !member.is_manager() || member.observed.has_healthy_voter() {
            return Ok(());
        }
        wait_for(
            self.manager_in_turn()
                .filter(|first| **first != member.address),
        )
    }

    /// Checks that no other voter has an operation or is paused, and that each is healthy: after
    /// a failure, for a while.
    fn check_others_at_rest(&self, member: &MemberContext<'s>) -> StepResult {
        let (input, state) = (self.input, &*self.next_state);
        let voters = input.swarm.nodes.iter().filter(|node| node.may_vote());
        // A removed manager without a node may join at any time until its machine has stopped.
        let may_join = |address: &&Address| {
            let other = input.member(address);
            other.is_manager()
                && other.observed.nodes.is_empty()
                && other.observed.live().any(|machine| {
                    matches!(machine.state, MachineState::Pending | MachineState::Running)
                })
        };
        // A new manager may need the IP address of this worker.
        let wanted = input
            .spec
            .managers()
            .iter()
            .filter(|_| !input.is_in_the_way(member));
        let mut others = BTreeSet::from_iter(
            wanted
                .chain(voters.clone().filter_map(|node| node.address.as_ref()))
                .chain(input.observed.removed.iter().copied().filter(may_join)),
        );
        others.remove(&member.address);
        let others = || others.iter().copied();
        // Promoted workers, and managers that are back but must be replaced again, would wait for
        // each other. The first one with a step goes ahead.
        let phase = |address: &Address| state.operations.get(address).map(|open| open.phase);
        let is_back = |other: &Address| {
            phase(other) == Some(Phase::Join) && input.is_manager(other) && input.is_stable(other)
        };
        let may_pass = |other: &Address| match member.is_manager() {
            true => {
                matches!(phase(&member.address), Some(Phase::Join | Phase::Terminate))
                    && is_back(other)
            }
            false => !input.is_manager(other) || is_back(other),
        };
        wait_for(others().find(|other| {
            state.operations.contains_key(*other) && (self.has_step(other) || !may_pass(other))
        }))?;
        wait_for(others().find(|other| {
            state.paused_members.contains_key(*other)
                || !input.observed.member(other).has_healthy_voter()
                || (input.is_manager(other) && !input.observed.is_healthy(other))
        }))?;
        let mut demoted = voters.filter(|node| is_being_demoted(node));
        refuse(demoted.next().map(|node| Condition::Demoting {
            node: node.id.clone(),
        }))?;
        others()
            .filter(|other| input.is_manager(other) && input.reconcile_state.has_failed(other))
            .try_for_each(|other| input.check_stable(other))
    }

    /// Returns the manager whose operation continues while others are down.
    pub(crate) fn manager_in_turn(&self) -> Option<&Address> {
        let (input, state) = (self.input, &*self.next_state);
        let is_terminating =
            |address: &Address| self.pending_machine(&input.member(address)).is_some();
        let is_at_work = |(address, operation): &(&Address, &Operation)| {
            let nodes = &input.observed.member(address).nodes;
            // Docker delays a demotion while the quorum needs the vote.
            let is_demoted = nodes.iter().any(|node| is_being_demoted(node))
                && input.voters.may_demote(Some(address)).is_ok();
            input.is_manager(address)
                && !self.is_held_up(address)
                && (is_terminating(address)
                    || is_demoted
                    || operation.reboots()
                    || !input.is_stable(address))
        };
        let mut open = Vec::from_iter(state.operations.iter().filter(is_at_work));
        open.sort_by_key(|(_, operation)| operation.generation);
        // A termination may be on its way, and a repair that has begun ends before the next one.
        let first = open
            .iter()
            .find(|(address, _)| is_terminating(address))
            .or_else(|| {
                open.iter()
                    .find(|(address, _)| state.voters.turn.as_ref() == Some(address))
            })
            .or_else(|| open.iter().find(|(_, operation)| operation.stops_machine()));
        first.or(open.first()).map(|(address, _)| *address)
    }

    /// True if a member has no machine, and this plan could not request one. That may last for days,
    /// so other members do not wait for it.
    fn is_held_up(&self, address: &Address) -> bool {
        self.input.inventory.complete
            && !self.input.observed.member(address).has_machine()
            && !self.input.reconcile_state.is_unconfirmed(address)
            && !self.has_step(address)
            && self
                .blocked
                .iter()
                .any(|blocked| blocked.address.as_ref() == Some(address))
    }

    /// A worker that a person has promoted loses its vote before it is stopped. It also does before
    /// the leadership moves, because it has no controller, and before a manager is removed.
    fn only_managers_vote(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (input, member) = (self.input, disruption.member);
        let promoted = match (member.is_manager(), disruption.harm) {
            (false, Harm::Begin | Harm::Demote) => None,
            (false, _) => member
                .observed
                .nodes
                .iter()
                .copied()
                .find(|node| node.may_vote()),
            (true, harm)
                if member.address == *input.me
                    || (harm == Harm::Demote && disruption.stops_voter()) =>
            {
                input.swarm.nodes.iter().find(|node| {
                    node.may_vote()
                        && node
                            .address
                            .iter()
                            .any(|address| !input.is_manager(address))
                })
            }
            (true, _) => None,
        };
        refuse(promoted.map(|node| Condition::PromotedByHand {
            node: node.id.clone(),
        }))
    }

    /// A manager without a node must not get a vote while it is terminated. The new generation of
    /// its operation voids its ticket, and a join that has begun gets time to end.
    fn join_is_over(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (input, member) = (self.input, disruption.member);
        let address = &member.address;
        let may_join = member.is_manager()
            && member.observed.nodes.is_empty()
            && disruption
                .machine
                .is_some_and(|machine| machine.is_running());
        // The vote of a member that stays only matters if the quorum would then need it.
        let matters = match member.member {
            Some(_) => input.voters.healthy() < majority(input.voters.entries() + 1),
            None => input.state.operations.contains_key(address),
        };
        if !may_join || !matters {
            return Ok(());
        }
        let is_new = self
            .operation(address)
            .is_some_and(|operation| operation.generation == self.next_state.generation());
        let limit = input.policy.stable_for;
        wait_until(
            if is_new {
                limit
            } else {
                input.operation_left(address, limit)
            },
            |left| Condition::LateRequest { left },
        )
    }
}

/// Fails with the condition, if there is one.
pub(crate) fn refuse(condition: Option<Condition>) -> StepResult {
    condition.map_or(Ok(()), Err)
}

/// Fails if there is another member or group to wait for.
pub(crate) fn wait_for(other: Option<&Address>) -> StepResult {
    refuse(other.map(|other| Condition::AnotherDisrupted {
        address: other.clone(),
    }))
}
