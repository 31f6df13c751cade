//! Changes of the voters: phase `Demote`, promotions, and the record that quorum recovery reads.

use kit_model::{
    Action, Address, Condition, Machine, Node, NodeId, NodeRole, OperationKind, Phase, Reachability,
};

use crate::plan::facts::wait_until;
use crate::plan::gate::{Cause, Disruption, Harm, Permit};
use crate::plan::{MemberContext, Planner, Progress, StepResult};
use crate::timers::Timer;

impl<'s> Planner<'s> {
    /// Records the managers with a vote, and ends the turn of one without an operation.
    pub(crate) fn record_voters(&mut self) {
        let input = self.input;
        let voters = || {
            input
                .swarm
                .nodes
                .iter()
                .filter(|node| node.manager.is_some())
                .map(|node| node.address.as_ref())
        };
        let state = &*self.next_state;
        let has_turn = state
            .voters
            .turn
            .as_ref()
            .is_some_and(|address| state.operations.contains_key(address));
        let record = &mut self.next_state.voters;
        record.turn.take_if(|_| !has_turn);
        // A voter that the listing does not identify may be any of them.
        record
            .members
            .retain(|member| voters().any(|voter| voter.is_none_or(|voter| voter == member)));
        record.members.extend(
            voters()
                .flatten()
                .filter(|address| input.is_manager(address))
                .cloned(),
        );
    }

    /// Asks the gate for the demotion of `node`, unless Docker has accepted that already.
    fn admit_demotion<'m>(
        &self,
        member: &'m MemberContext<'s>,
        node: &'s Node,
        cause: Cause,
    ) -> StepResult<Permit<'m, 's>> {
        if node.role == NodeRole::Worker {
            return Err(Condition::Demoting {
                node: node.id.clone(),
            });
        }
        if node.is_unknown() {
            return Err(Condition::NodeUnknown {
                node: node.id.clone(),
            });
        }
        self.admit(Disruption::new(Harm::Demote, cause, member).of_node(node))
    }

    /// Demotes a manager that the revision removes. The leader demotes itself, too.
    pub(crate) fn demote_removed(
        &mut self,
        member: &MemberContext<'s>,
        voter: &'s Node,
    ) -> StepResult {
        let (input, address) = (self.input, &member.address);
        if self.mark_formed(member, voter)?.is_sent() {
            return Ok(());
        }

        let permit = self.admit_demotion(member, voter, Cause::Removal)?;
        self.start(address, OperationKind::Remove, &input.spec.revision, 0)?;
        let operation = self.next_state.operation(address)?;
        if operation.kind == OperationKind::Create {
            // If it is added again, it must be stable before the next disruption, unlike a new one (I2).
            operation.kind = OperationKind::Remove;
        }
        operation.phase = Phase::Demote;
        if !voter.is_recorded_as(address) {
            // The member may be added again before its node is removed, and only recorded nodes are
            // promoted.
            return self.record_node(address, voter);
        }
        if voter.is_healthy_voter() {
            // Each standby reads the phase first, in case that the leader fails right after the request.
            let left = input.left(
                Timer::Demotion,
                address.as_str(),
                2 * input.policy.standby_every,
            );
            wait_until(left, |_| Condition::Demoting {
                node: voter.id.clone(),
            })?;
        }
        self.demote(permit, "no longer wanted")
    }

    /// Demotes a worker that a person has promoted. Returns the condition to wait for.
    pub(crate) fn demote_worker(&mut self, id: &NodeId) -> StepResult<Condition> {
        if let Some(node) = self.input.swarm.node(id)
            && let Some(address) = node
                .address
                .as_ref()
                .filter(|address| !self.has_step(address))
        {
            let worker = self.input.member(address);
            let permit = self.admit_demotion(&worker, node, Cause::Broken)?;
            self.check_wave_is_final(address)?;
            self.demote(
                permit,
                "it was promoted by hand, but is a worker in the file",
            )?;
        }
        Ok(Condition::Demoting { node: id.clone() })
    }

    /// Demotes the entry of a manager that has lost its state.
    pub(crate) fn demote_lost(&mut self, member: &MemberContext<'s>, node: &'s Node) -> StepResult {
        let permit = self.admit_demotion(member, node, Cause::Broken)?;
        self.demote(
            permit,
            format!(
                "node {} lost its state and still counts as a voter",
                node.id
            ),
        )
    }

    /// Demotes a manager entry at an address where another manager answers.
    pub(crate) fn demote_stale_voter(&mut self, address: &Address, node: &'s Node) -> StepResult {
        let member = self.input.member(address);
        // Until one of them stops answering, the stale one cannot be told from the new one.
        let is_down = !node.is_ready()
            && !node.is_unknown()
            && !node.manager.is_some_and(|status| status.leader);
        let Some(successor) = member
            .observed
            .nodes
            .iter()
            .find(|other| is_down && other.is_healthy_voter())
        else {
            return self.input.voters.check_stale();
        };
        let permit = self.admit_demotion(&member, node, Cause::Broken)?;
        if !successor.is_recorded_as(address) {
            // A person has joined it. Only a recorded node gets its vote back after a demotion.
            self.start_repair(address)?;
            return self.record_node(address, successor);
        }
        self.demote(
            permit,
            format!(
                "node {} was replaced at {address} and still counts as a voter",
                node.id
            ),
        )
    }

    /// Promotes the node of a manager. The entry that it replaces is demoted first.
    pub(crate) fn promote(
        &mut self,
        member: &MemberContext<'s>,
        node: &'s Node,
        machine: &Machine,
    ) -> StepResult {
        let address = &member.address;
        let mut others = member.observed.nodes.iter();
        if let Some(former) = others.find(|other| other.manager.is_some() && !other.is_ready()) {
            return self.demote_lost(member, former);
        }
        // A task that needs a worker may have moved here. The quorum must not depend on the list of tasks.
        match self.admit(Disruption::new(Harm::Settings, Cause::Update, member).of_node(node)) {
            Ok(_) | Err(Condition::TasksUnknown { why: Some(_) }) => {}
            Err(condition @ Condition::DataAtRisk { .. }) => {
                return self.undo(member).and(Err(condition));
            }
            Err(condition) => return Err(condition),
        }
        self.start_repair(address)?;
        self.next_state.advance(address, Some(Phase::Join));
        if node.role == NodeRole::Manager {
            return Err(Condition::Joining {
                machine: machine.id.clone(),
            });
        }
        let action = Action::SetRole {
            node: node.id.clone(),
            version: node.version,
            role: NodeRole::Manager,
        };
        self.add_step(address, action, "node is not a manager yet")
    }

    /// Tags the volume of a manager as soon as its node votes, which is before it is ready.
    pub(crate) fn mark_formed(
        &mut self,
        member: &MemberContext<'s>,
        node: &Node,
    ) -> StepResult<Progress> {
        let votes = node
            .manager
            .is_some_and(|status| status.reachability != Reachability::Unreachable);
        let Some(volume) = member
            .observed
            .volume()
            .filter(|volume| votes && !volume.formed)
        else {
            return Ok(Progress::Done);
        };
        if member.member.is_some() {
            self.start(
                &member.address,
                OperationKind::Create,
                &self.input.spec.revision,
                0,
            )?;
        }
        let action = Action::MarkFormed {
            volume: volume.id.clone(),
        };
        self.add_step(
            &member.address,
            action,
            self.input
                .words("volume has the state of a manager", "the host is a manager"),
        )
        .map(Progress::sent)
    }
}
