//! Rules of the gate about data that follows its label (I32).

use kit_model::{Availability, Condition, TransferPhase};

use crate::gate::data::check_none_at_risk;
use crate::gate::{Cause, Disruption, Gate, Harm};
use crate::observation::members::ObservedState;
use crate::scheduling::data::DataView;
use crate::scheduling::data_moves::DataMove;
use crate::scheduling::packing::Load;
use crate::scheduling::placement::runs_with_data_on;
use crate::step::{StepResult, Verdict, refuse, wait_for};

impl<'s> Gate<'_, 's> {
    /// A member stays as it is until its data has left, and so does the target of a transfer. No
    /// other change begins during the outage.
    pub(super) fn data_has_moved(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let (facts, address) = (self.facts, &disruption.member.address);
        let is_voluntary = matches!(disruption.cause, Cause::Update | Cause::Removal);
        let begins = is_voluntary && self.decisions.operation(address).is_none();
        let is_removal = is_voluntary && !facts.spec.contains(address);
        // That consent is for the old copy.
        let deletes = |data: &DataMove<'_>| {
            disruption.harm == Harm::Terminate
                && disruption.cause != Cause::Decided
                && data
                    .services
                    .iter()
                    .any(|it| facts.state.guard.may_leave(&it.name, address))
        };

        let must_wait = is_removal || (begins && facts.moves_data_first(address));
        let leaving = facts
            .data_moves
            .iter()
            .find(|data| data.home == address && data.is_leaving() && (must_wait || deletes(data)));
        let transfer = self.decisions.next_state.data_moves.transfer.as_ref();
        let transfer = transfer
            .filter(|it| begins && (it.involves(address) || it.phase != TransferPhase::Copy));
        let from = leaving.map(|it| it.home).or(transfer.map(|it| &it.from));
        Verdict::GiveWay.refuse(from.map(|from| Condition::WaitingForMove { from: from.clone() }))
    }

    /// The services stop only after the last wave has ended. Its wait for their tasks would fail.
    pub(super) fn move_is_alone(&self, _: &Disruption<'_, 's>) -> StepResult {
        self.check_not_stopped()?;
        self.facts.check_nodes_known()?;
        wait_for(self.facts.open_wave(false).as_ref())
    }

    /// The labels take no service with a `!=` constraint away from its data on the target (I29).
    pub(super) fn target_keeps_data(&self, _: &Disruption<'_, 's>) -> StepResult {
        let facts = self.facts;
        let transfer = facts.state.data_moves.transfer.as_ref();
        let Some((transfer, node)) =
            transfer.and_then(|it| Some((it, facts.swarm.node(&it.nodes[1])?)))
        else {
            return Ok(());
        };
        let spec = facts
            .spec
            .with_labels_at(transfer.labels.iter().map(|label| (label, &transfer.to)));
        let observed = &ObservedState::new(&spec, facts.inventory, facts.swarm);
        let later = DataView {
            observed,
            specs: facts.specs,
        };
        let evicted = facts.swarm.workload.services().iter().filter(|it| {
            runs_with_data_on(it, node) && later.moves_away(it, node) && !facts.may_leave(it, node)
        });
        check_none_at_risk(evicted.map(|it| it.name.clone()).collect())
    }

    /// Docker will start the stopped tasks on the target, as far as the file allows that.
    pub(super) fn tasks_can_return(&self, disruption: &Disruption<'_, 's>) -> StepResult {
        let facts = self.facts;
        let Some(transfer) = &facts.state.data_moves.transfer else {
            return Ok(());
        };
        let target = facts.member(&transfer.to);
        let is_open = target.ready_node().is_some_and(|node| {
            node.availability == Availability::Active
                || target.group.availability_of(&transfer.to) != Availability::Active
        });
        refuse((!is_open).then(|| Condition::WaitingForSuccessor {
            successor: transfer.to.clone(),
        }))?;
        let load = Load::new(facts.swarm.workload.services());
        let mut free = target
            .ready_node()
            .map(|node| load.free_on(node, node.resources))
            .unwrap_or_default();
        for health in facts.services()? {
            let (own, service) = (health.service, health.service.name.clone());
            if !transfer.labels.iter().any(|label| label.is_needed_by(own)) {
                continue;
            }
            if own.stop.is_some() {
                return Err(Condition::ServiceStopped { service }.into());
            }
            let tasks = health.tasks_on(&disruption.target_node().id);
            if free.room_for(own.reserved) < tasks && !facts.state.guard.may_end {
                return Err(Verdict::AskPerson.because(Condition::WaitingForRoom {
                    service,
                    tasks,
                    is_overdue: true,
                }));
            }
            free = (0..tasks).fold(free, |free, _| free.without(own.reserved));
            if own.is_updating && health.unplaced == 0 {
                return Err(Condition::RolloutRunning { service }.into());
            }
            if let Some(hazard) = own.hazard
                && health.is_guarded()
                && own.has_task_on(&disruption.target_node().id)
                && !facts.state.guard.may_end
            {
                return Err(Verdict::AskPerson.because(Condition::ServiceWouldEnd {
                    service,
                    why: hazard.to_string(),
                }));
            }
        }
        Ok(())
    }
}
