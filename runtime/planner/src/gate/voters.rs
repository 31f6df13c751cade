//! Rules of the gate about voters: the managers of the Swarm, and the members of an ensemble.

use std::collections::BTreeSet;

use kit_model::{
    Address, Approval, Condition, EnsembleStage, MachineState, Node, NodeId, NodeState, Operation,
    Phase, Role,
};

use crate::facts::member::{MemberContext, is_being_demoted};
use crate::gate::{Cause, Disruption, Gate, Harm};
use crate::observation::members::NodeHealth;
use crate::observation::quorum::{EnsemblePeers, majority};
use crate::reconcile_state::timers::Timer;
use crate::step::{Refusal, StepResult, Verdict, refuse, wait_for, wait_until};

impl<'s> Gate<'_, 's> {
    /// A majority remains, of the Swarm's voters (I1) or of an ensemble (I28).
    pub(super) fn quorum_survives(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (facts, member) = (self.facts, disruption.member);
        let (address, voters) = (&member.address, &facts.voters);
        if member.group.role == Role::Stateful {
            return self.check_ensemble_quorum(disruption);
        }
        if !self.concerns_voter(disruption) {
            return Ok(());
        }
        if facts.is_only_manager(address) {
            // Its outage follows the removal of the others, which its open update could hold up.
            let mut removed = facts.observed.removed.iter().copied();
            let is_left = |other: &&Address| {
                other.group() == address.group() && facts.observed.member(other).has_machine()
            };
            wait_for(
                removed
                    .find(is_left)
                    .filter(|_| disruption.harm == Harm::Begin),
            )?;
            let is_approved = disruption.cause == Cause::Decided
                || self
                    .decisions
                    .is_approved(&Approval::Outage(address.clone()));
            return Verdict::AskPerson.refuse((!is_approved).then_some(Condition::NeedsOutage));
        }
        let is_own = |id: &NodeId| member.observed.nodes.iter().any(|node| node.id == *id);
        if disruption.stops_voter()
            || (disruption.harm != Harm::Demote && !voters.stale().iter().all(is_own))
        {
            disruption
                .wait_if_begun()
                .refuse(voters.check_stale().err())?;
        }
        let result = match disruption.harm {
            Harm::Demote => voters.may_demote(disruption.stops_voter().then_some(address)),
            _ => voters.may_stop(address),
        };
        if result.is_err()
            && facts
                .swarm
                .nodes
                .iter()
                .any(|node| node.may_vote() && node.is_unknown())
        {
            facts.check_election()?;
        }
        result.map_err(lacks_quorum)
    }

    /// A worker with a vote is demoted before anything else happens to it.
    fn concerns_voter(&self, disruption: &Disruption<'_, 's>) -> bool {
        disruption.harm == Harm::Demote || self.facts.is_manager(&disruption.member.address)
    }

    fn check_ensemble_quorum(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (facts, member) = (self.facts, disruption.member);
        if !self.votes_in_ensemble(disruption) {
            return Ok(());
        }
        let peers = EnsemblePeers::of(&member.address, &self.decisions.next_state, facts.observed);
        if member.node_health() == NodeHealth::Down {
            return peers.check_started().map_err(lacks_quorum);
        }
        // An ensemble that the file makes this small stops with each replacement.
        if peers.entries <= 2 && peers.entries == member.group.count {
            return Ok(());
        }
        peers.may_stop().map_err(lacks_quorum)
    }

    /// False for a member that has yet to join its ensemble, or is known not to serve again.
    fn votes_in_ensemble(&self, disruption: &Disruption<'_, 's>) -> bool {
        let member = disruption.member;
        let is_lost = || {
            matches!(disruption.cause, Cause::Broken | Cause::Decided)
                && !self.facts.observed.is_healthy(&member.address)
                && self.decisions.gets_other_volume(&member.address)
        };
        self.decisions
            .ensemble_member(member)
            .is_some_and(|own| own.stage != EnsembleStage::Joining && !is_lost())
    }

    /// A voter that answers waits until all others are at rest. Those that are down take turns (I2).
    pub(super) fn one_voter_at_a_time(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let member = disruption.member;
        if self.votes_in_ensemble(disruption) && member.node_health() != NodeHealth::Down {
            let changing = self.decisions.ensemble_peers(member).find(|(_, peer)| {
                peer.stage == EnsembleStage::Joining || peer.removed_by.is_some()
            });
            return self.wait_for_voter(
                disruption,
                self.unhealthy_member(member)
                    .or(changing.map(|(address, _)| address))
                    .as_ref(),
            );
        }
        if !self.concerns_voter(disruption) {
            return Ok(());
        }
        if disruption.stops_voter() {
            return self.check_others_at_rest(disruption);
        }
        // A stale voter, and a promoted worker that is down, only raise the majority.
        if !member.is_manager() || member.observed.has_healthy_voter() {
            return Ok(());
        }
        self.wait_for_voter(
            disruption,
            self.manager_in_turn()
                .filter(|first| **first != member.address),
        )
    }

    /// Refuses if there is an `other` voter to wait for. Two voters must not wait for each other, so
    /// this one gives way, unless the other one is about to finish or its state is unknown.
    fn wait_for_voter(
        &self,
        disruption: &Disruption<'_, 's>,
        other: Option<&Address>,
    ) -> StepResult {
        let (facts, member) = (self.facts, disruption.member);
        let Some(other) = other else { return Ok(()) };
        let is_voter = facts.is_manager(&member.address) || member.group.role == Role::Stateful;
        let is_ending = self
            .decisions
            .operation(other)
            .is_some_and(|other| matches!(other.phase, Phase::Join | Phase::Undo))
            && facts.spec.managers().contains(other)
            && facts.observed.is_healthy(other);
        let may_last = !is_ending && facts.member(other).check_nodes_known().is_ok();
        let verdict = if is_voter && may_last {
            Verdict::GiveWay
        } else {
            disruption.wait_if_begun()
        };
        let address = other.clone();
        Err(verdict
            .because(Condition::AnotherDisrupted { address })
            .for_group())
    }

    /// Checks that no other voter has an operation or is paused, and that each is healthy: after
    /// a failure, for a while.
    fn check_others_at_rest(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let member = disruption.member;
        let (facts, state) = (self.facts, &*self.decisions.next_state);
        let voters = facts.swarm.nodes.iter().filter(|node| node.may_vote());
        // A removed manager without a node may join at any time until its machine has stopped.
        let may_join = |address: &&Address| {
            let other = facts.member(address);
            other.is_manager()
                && other.observed.nodes.is_empty()
                && other.observed.live().any(|machine| {
                    matches!(machine.state, MachineState::Pending | MachineState::Running)
                })
        };
        // A new manager may need the IP address of this worker.
        let wanted = facts
            .spec
            .managers()
            .iter()
            .filter(|_| !facts.is_in_the_way(member));
        let mut others = BTreeSet::from_iter(
            wanted
                .chain(voters.clone().filter_map(|node| node.address.as_ref()))
                .chain(facts.observed.removed.iter().copied().filter(may_join)),
        );
        others.remove(&member.address);
        let others = || others.iter().copied();
        // Promoted workers, and managers that are back but must be replaced again, would wait for
        // each other. The first one with a step goes ahead.
        let phase = |address: &Address| state.operations.get(address).map(|open| open.phase);
        let is_back = |other: &Address| {
            phase(other) == Some(Phase::Join) && facts.is_manager(other) && facts.is_stable(other)
        };
        let may_pass = |other: &Address| match member.is_manager() {
            true => {
                matches!(phase(&member.address), Some(Phase::Join | Phase::Terminate))
                    && is_back(other)
            }
            false => !facts.is_manager(other) || is_back(other),
        };
        self.wait_for_voter(
            disruption,
            others().find(|other| {
                state.operations.contains_key(*other)
                    && (self.decisions.has_step(other) || !may_pass(other))
            }),
        )?;
        self.wait_for_voter(
            disruption,
            others().find(|other| {
                state.paused_members.contains_key(*other)
                    || !facts.observed.member(other).has_healthy_voter()
                    || (facts.is_manager(other) && !facts.observed.is_healthy(other))
            }),
        )?;
        let mut demoted = voters.filter(|node| is_being_demoted(node));
        refuse(demoted.next().map(|node| Condition::Demoting {
            node: node.id.clone(),
        }))?;
        others()
            .filter(|other| facts.is_manager(other) && facts.reconcile_state.has_failed(other))
            .try_for_each(|other| facts.check_stable(other))
    }

    /// Returns the manager whose operation continues while others are down.
    pub(crate) fn manager_in_turn(&self) -> Option<&Address> {
        let (facts, state) = (self.facts, &*self.decisions.next_state);
        let is_terminating = |address: &Address| {
            self.decisions
                .pending_machine(&facts.member(address))
                .is_some()
        };
        let is_at_work = |(address, operation): &(&Address, &Operation)| {
            let nodes = &facts.observed.member(address).nodes;
            // Docker delays a demotion while the quorum needs the vote.
            let is_demoted = nodes.iter().any(|node| is_being_demoted(node))
                && facts.voters.may_demote(Some(address)).is_ok();
            facts.is_manager(address)
                && !self.decisions.is_held_up(address)
                && (is_terminating(address)
                    || is_demoted
                    || operation.reboots()
                    || !facts.is_stable(address))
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

    /// A worker that a person has promoted loses its vote before it is stopped. It also does before
    /// the leadership moves, because it has no controller, and before a manager is removed.
    pub(super) fn only_managers_vote(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (facts, member) = (self.facts, disruption.member);
        let promoted = match (member.is_manager(), disruption.harm) {
            (false, Harm::Begin | Harm::Demote) => None,
            (false, _) => member
                .observed
                .nodes
                .iter()
                .copied()
                .find(|node| node.may_vote()),
            (true, harm)
                if member.address == *facts.me
                    || (harm == Harm::Demote && disruption.stops_voter()) =>
            {
                facts.swarm.nodes.iter().find(|node| {
                    node.may_vote()
                        && node
                            .address
                            .iter()
                            .any(|address| !facts.is_manager(address))
                })
            }
            (true, _) => None,
        };
        // A manager gives up its turn, because the demotion needs that.
        let verdict = if facts.is_manager(&member.address) {
            Verdict::GiveWay
        } else {
            Verdict::Wait
        };
        verdict.refuse(promoted.map(|node| Condition::PromotedByHand {
            node: node.id.clone(),
        }))
    }

    /// A demoted node erases its Raft state before it renews its certificate, and cannot return if
    /// Docker stops in between. The API shows neither step. An idle engine needed 2 s, and SwarmKit
    /// forces the renewal after 16 s.
    pub(super) fn demotion_is_over(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (facts, member) = (self.facts, disruption.member);
        let may_renew = |node: &&Node| !node.may_vote() && node.state != NodeState::Down;
        let node = disruption.node.filter(may_renew);
        let Some(node) = node.filter(|_| member.observed.volume().is_some()) else {
            return Ok(());
        };
        let limit = facts.policy.stable_for;
        match facts.elapsed(Timer::Demoted, node.id.as_str()) {
            Some(elapsed) => wait_until(facts.timer(limit, elapsed), |left| {
                Condition::RenewingCertificate { left }
            }),
            // The former leader may have demoted it.
            None => wait_until(
                facts.timer(limit, facts.reconcile_state.elected_for(facts.now)),
                |left| Condition::AfterElection { left },
            ),
        }
    }

    /// A manager without a node must not get a vote while it is terminated. The new generation of
    /// its operation voids its ticket, and a join that has begun gets time to end.
    pub(super) fn join_is_over(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (facts, member) = (self.facts, disruption.member);
        let address = &member.address;
        let may_join = member.is_manager()
            && member.observed.nodes.is_empty()
            && disruption
                .machine
                .is_some_and(|machine| machine.is_running());
        // The vote of a member that stays only matters if the quorum would then need it.
        let matters = match member.member {
            Some(_) => facts.voters.healthy() < majority(facts.voters.entries() + 1),
            None => facts.state.operations.contains_key(address),
        };
        if !may_join || !matters {
            return Ok(());
        }
        let is_new = self.decisions.operation(address).is_some_and(|operation| {
            operation.generation == self.decisions.next_state.generation()
        });
        let limit = facts.policy.stable_for;
        wait_until(
            if is_new {
                limit
            } else {
                facts.operation_left(address, limit)
            },
            |left| Condition::LateRequest { left },
        )
    }

    /// Another member of the ensemble that is not healthy, or is paused: its operator may stop it.
    pub(crate) fn unhealthy_member(&self, member: &MemberContext<'s>) -> Option<Address> {
        let mut peers = self
            .decisions
            .ensemble_peers(member)
            .map(|(address, _)| address);
        peers.find(|peer| {
            !self.facts.observed.is_healthy(peer) || self.check_not_paused(peer).is_err()
        })
    }
}

/// The repair that restores the quorum may need the turn of this member.
const fn lacks_quorum(condition: Condition) -> Refusal {
    Verdict::GiveWay.because(condition).for_group()
}
